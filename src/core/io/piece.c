/* SPDX-License-Identifier: Apache-2.0 */
#include "core/io/piece.h"

#include "core/backend/descriptor.h"
#include "core/io/await.h"
#include "core/sched/internal.h"

/* Each durable write flushes the drive's cache, which would take much longer than a single piece.
 */
#define DURABLE_PIECE_COUNT 16

static uint64_t
bytes_of(const struct backend_op *op)
{
    return op->kind == BACKEND_SEND_FILE ? op->bytes : backend_op_bytes(op);
}

struct io_claim
piece_claim(const struct skein_shard *shard, const struct backend_op *op, bool continues)
{
    struct io_claim claim = {bytes_of(op), op->kind == BACKEND_WRITE, continues};
    uint64_t bytes_max = io_piece_bytes(shard->io, claim.writes);
    if (op->flags & SKEIN_FILE_DSYNC)
        bytes_max *= DURABLE_PIECE_COUNT;
    if (claim.bytes <= bytes_max)
        return claim;
    /* Other appends could land between the pieces of an append. The simulator has no O_APPEND. */
    if (claim.writes && !shard->backend->ops->virtual_time && descriptor_appends(op->handle))
        return claim;
    claim.bytes = bytes_max;
    return claim;
}

/* Runs @op on its first @bytes, and leaves the elements of its vector as they were. */
static int64_t
await_prefix(struct backend_op *op, uint64_t bytes)
{
    if (op->kind == BACKEND_SEND_FILE) {
        op->bytes = bytes;
        return await_op_to_end(op);
    }
    struct iovec *last = op->iov;
    for (; last->iov_len < bytes; last++)
        bytes -= last->iov_len;
    size_t whole_bytes = last->iov_len;
    last->iov_len = (size_t)bytes;
    op->iov_count = (int)(last - op->iov) + 1;
    int64_t result = await_op_to_end(op);
    last->iov_len = whole_bytes;
    return result;
}

int64_t
piece_await(struct backend_op *op, bool continues, bool *out_is_short)
{
    const struct skein_fiber *fiber = fiber_self();
    struct io_claim claim = {.bytes = bytes_of(op)};
    int64_t result;
    if (fiber->shard->io) {
        claim = piece_claim(fiber->shard, op, continues);
        io_admit(claim);
        result = await_prefix(op, claim.bytes);
        io_settle(fiber->group, claim, result);
    } else {
        result = await_op_to_end(op);
    }
    *out_is_short = result < (int64_t)claim.bytes;
    return result;
}

void
piece_admit_sync(void)
{
    if (shard_self()->io)
        io_admit((struct io_claim){.writes = true});
}
