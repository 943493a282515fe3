/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SOCKET_LOW_WATER_H
#define CORE_SOCKET_LOW_WATER_H

#include "skein/net.h"

/*
 * A private, write-only option (SO_RCVLOWAT): a waiting receive need not be woken before this many
 * bytes have arrived. It is 1 by default. It has an effect only on Linux.
 */
#define SOCKET_LOW_WATER_BYTES ((enum skein_socket_option_name)1013)

#endif
