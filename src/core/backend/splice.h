/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SPLICE_H
#define CORE_SPLICE_H

#include "core/backend.h"

/*
 * BACKEND_SPLICE for the real backends, as non-blocking system calls on the shard's thread.
 *
 *     many bytes:  source --splice--> pipe --splice--> handle
 *     few bytes:   source --recv--> memory --send--> handle; the unsent rest goes into the pipe
 *
 * The kernel can splice only through a pipe. A backend_passage keeps its pipe only while that holds
 * bytes, and returns an empty pipe to the pool, so idle connections need no pipe.
 */

/*
 * Flag of the op: the caller also receives from the source between splices, without
 * BACKEND_RELEASE. The backend permanently stops reading ahead on the source, and returns -EBUSY
 * until a receive has taken the data that it has read already.
 */
#define SPLICE_NO_READ_AHEAD 1u

#define SPLICE_IDLE_MAX 8
/*
 * The size of a pipe. This size halves the CPU time per byte compared with the default of 64 KiB. 1
 * MiB would gain little more, and would soon exhaust the user's limit on pipe memory.
 */
#define SPLICE_HELD_BYTES_MAX (256 << 10)
/* Below this size, copying is cheaper than splicing. */
#define SPLICE_COPY_BYTES (32 << 10)

/* A copy buffer and a pool of empty pipes. A zeroed struct is an empty pool. */
struct splice_pipes {
    char data[SPLICE_COPY_BYTES];
    int idle[SPLICE_IDLE_MAX][2];
    unsigned idle_count;
};

/* splice_now - **Returns** the op's result, see core/backend.h. */
int64_t splice_now(struct splice_pipes *pipes, const struct backend_op *op) SKEIN_MUST_CHECK;
void splice_deinit(struct splice_pipes *pipes);

#endif
