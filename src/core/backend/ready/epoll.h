/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_EPOLL_H
#define CORE_EPOLL_H

#include "core/backend.h"

/*
 * The epoll backend, for systems that refuse io_uring. Sockets are watched edge-triggered from
 * their first wait until they are closed, and file operations go to helper threads. See
 * core/backend/ready/io_ready.h.
 */

/*
 * epoll_open - open a backend for the calling thread, to be closed with ops->close. Up to
 * @helper_count (1 to 64) helper threads are started on demand.
 * **Returns** 0, or -EMFILE or -ENOMEM if the process has reached a limit.
 */
int epoll_open(struct skein_backend **out_backend, unsigned helper_count) SKEIN_MUST_CHECK;

#endif
