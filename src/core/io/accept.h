/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_ACCEPT_H
#define CORE_ACCEPT_H

#include "skein/socket.h"

/*
 * socket_accept_within - like skein_socket_accept, for a caller that can take only @wanted_count
 * more connections, including this one. The backend then does not accept ahead beyond that number.
 * 0 means no limit. The count reaches the backend in the `bytes` of BACKEND_ACCEPT.
 */
int socket_accept_within(int handle, uint32_t wanted_count, struct skein_addr *out_peer,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
