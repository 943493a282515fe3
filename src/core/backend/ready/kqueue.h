/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_KQUEUE_H
#define CORE_KQUEUE_H

#include "core/backend.h"

/*
 * The kqueue backend, for macOS and the BSDs. Like epoll, it watches sockets edge-triggered until
 * they are closed, and gives files to helper threads. See core/backend/ready/io_ready.h.
 */

/* kqueue_open - like epoll_open. */
int kqueue_open(struct skein_backend **out_backend, unsigned helper_count) SKEIN_MUST_CHECK;

#endif
