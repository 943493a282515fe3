/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_LISTEN_H
#define NET_LISTEN_H

#include "base/assert.h"
#include "core/backend.h"

/*
 * net_listen - like skein_socket_listen, for a server that may just have been killed and restarted.
 * The kernel releases a killed process's io_uring, and the listening socket in it, a moment after
 * the process is gone. So a port in use is retried for NET_LISTEN_PATIENCE_NS before it is an
 * error. **Returns** a handle; -EADDRINUSE; -SKEIN_ECANCELED; else as skein_socket_listen. **Runs
 * on** a fiber, suspends.
 */
int net_listen(const struct skein_addr *addr, int backlog) SKEIN_MUST_CHECK;

#define NET_LISTEN_PATIENCE_NS UINT64_C(1000000000)

/*
 * net_accept - accept a connection, and return an error if the process is out of descriptors. It is
 * for callers that handle that error and limit their connections themselves; a struct
 * skein_acceptor would only log the error and retry. @wanted_count is as for socket_accept_within.
 * **Returns** a handle; -EMFILE or the like, only if a connection is waiting; -SKEIN_ECANCELED.
 */
int net_accept(int listener, uint32_t wanted_count, struct skein_addr *out_peer) SKEIN_MUST_CHECK;

#endif
