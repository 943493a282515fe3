/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_URING_H
#define CORE_URING_H

#include <stdint.h>

#include "base/assert.h"

struct skein_backend;

/*
 * The io_uring backend. It has one ring, with SINGLE_ISSUER and DEFER_TASKRUN where the kernel
 * supports them, and submits the ops of a turn of the shard with one io_uring_enter. A few helper
 * threads do what the ring cannot, such as listing directories and running work ops.
 */

/*
 * uring_open - open a ring for the calling thread.
 * @helper_count: helper threads, 1 to 64, started when first needed.
 * **Returns** 0; -ENOSYS or -EPERM: the kernel refuses io_uring (io_uring_disabled, seccomp);
 * -ENOMEM, -EMFILE: limits of this process.
 */
int uring_open(struct skein_backend **out_backend, unsigned helper_count) SKEIN_MUST_CHECK;
/*
 * uring_set_gather - set how long a sleep may wait to batch completions (see
 * skein_backend_options). The default is 40 us.
 */
void uring_set_gather(struct skein_backend *backend, uint64_t gather_ns);
/* uring_close - every op must be complete. Joins the helpers. */
void uring_close(struct skein_backend *backend);

#endif
