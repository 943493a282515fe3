/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SOCKET_UNACKED_H
#define CORE_SOCKET_UNACKED_H

#include "skein/net.h"

/*
 * A private, read-only option: the bytes that were written to a TCP socket, and that the peer has
 * not acknowledged yet. It fails once the connection is broken. Only Linux and the simulator have
 * it.
 */
#define SOCKET_UNACKED_BYTES ((enum skein_socket_option_name)1010)
/* Likewise, the bytes that the peer has acknowledged so far. Some kernels always report 0. */
#define SOCKET_ACKED_BYTES ((enum skein_socket_option_name)1012)

#endif
