/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SPLICE_H
#define CORE_SPLICE_H

#include "core/backend.h"

/*
 * BACKEND_SPLICE of the real backends: plain calls on the shard's thread that never wait.
 *
 *     much:    source --splice--> pipe --splice--> handle
 *                                  |
 *                                  empty: back to the idle ones; else it stays with the passage
 *                                  |
 *     little:  source --recv--> memory --send--> handle; to the pipe what that does not take
 *
 * The kernel only splices by way of a pipe. A passage has one while it holds bytes, so connections
 * on which nothing comes need none.
 */

/* Flag of the op: the caller also receives from the source between splices, and releases nothing.
 * The backend stops reading ahead on it for good, and answers -EBUSY until a receive has taken what
 * it holds. */
#define SPLICE_NO_READ_AHEAD 1u

#define SPLICE_IDLE_MAX 8
/* The size of a pipe. It takes half the CPU a byte of the 64 KiB that a pipe has by itself; 1 MiB
 * gains little more, and a user who has many such pipes gets no others. */
#define SPLICE_HELD_BYTES_MAX (256 << 10)
/* Up to here a copy costs less. */
#define SPLICE_COPY_BYTES (32 << 10)

/* Empty pipes; zeroed memory: none. */
struct splice_pipes {
    char data[SPLICE_COPY_BYTES];
    int idle[SPLICE_IDLE_MAX][2];
    unsigned idle_count;
};

/* splice_now - **Returns** the op's result, see core/backend.h. */
int64_t splice_now(struct splice_pipes *pipes, const struct backend_op *op) SKEIN_MUST_CHECK;
void splice_deinit(struct splice_pipes *pipes);

#endif
