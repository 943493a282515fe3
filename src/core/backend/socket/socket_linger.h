/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SOCKET_LINGER_H
#define CORE_SOCKET_LINGER_H

#include "skein/net.h"

/*
 * A private, read-only option: the socket's LINGER_S if a close has to wait for the peer now, and
 * otherwise 0. Only Linux has it.
 */
#define SOCKET_CLOSE_WAIT_S ((enum skein_socket_option_name)1011)

/* socket_linger_is_used - whether this process has ever set LINGER_S above 0 on a socket of the
 * kernel. Until it has, a close need not read the option. */
bool socket_linger_is_used(void);

#endif
