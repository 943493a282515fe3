/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_POLL_H
#define CORE_POLL_H

#include "core/backend.h"

/*
 * The poll backend needs only poll(2), but scans all the awaited descriptors on every turn. It
 * suits a handful of connections, and helps to find out whether a bug lies in the epoll backend or
 * in a higher layer. See core/backend/ready/io_ready.h.
 */

/* poll_open - as epoll_open. */
int poll_open(struct skein_backend **out_backend, unsigned helper_count) SKEIN_MUST_CHECK;

#endif
