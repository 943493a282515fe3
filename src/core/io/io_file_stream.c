/* SPDX-License-Identifier: Apache-2.0 */
#include "core/io/io_file_stream.h"

#include <errno.h>

#include "base/mem.h"
#include "core/backend/descriptor.h"
#include "core/backend/io_storage.h"
#include "core/io/piece.h"
#include "core/sched/internal.h"
#include "skein/file.h"
#include "skein/shard.h"

#define BLOCK_BYTES_DEFAULT ((uint32_t)128 << 10)
#define BLOCK_BYTES_MAX ((uint32_t)16 << 20)
#define BLOCK_COUNT_DEFAULT 4

void
stream_blocks_open(struct stream_blocks *blocks, int handle,
                   const struct skein_file_stream_options *options)
{
    static const struct skein_file_stream_options defaults;
    options = options ? options : &defaults;
    blocks->shard = skein_shard_current();
    blocks->handle = handle;
    blocks->flags = options->flags;
    blocks->block_bytes = options->block_bytes ? options->block_bytes : BLOCK_BYTES_DEFAULT;
    blocks->block_count = options->block_count ? options->block_count : BLOCK_COUNT_DEFAULT;
    if (blocks->block_bytes % STREAM_ALIGN_BYTES != 0 || blocks->block_bytes > BLOCK_BYTES_MAX ||
        blocks->block_count < 2 || blocks->block_count > BASE_COUNT_OF(blocks->blocks) ||
        (blocks->flags & ~(SKEIN_FILE_DSYNC | SKEIN_FILE_DIRECT)))
        usage_fail(
            "skein_file_stream_options",
            "an option is out of range; block_bytes is a multiple of 4096 up to 16 MiB, "
            "block_count is 2 to 64, and the flags are SKEIN_FILE_DSYNC and SKEIN_FILE_DIRECT");
    /* Skip these checks in the simulator, whose handles are not kernel descriptors. */
    if (!blocks->shard->backend->ops->virtual_time) {
        blocks->lacks_offsets = descriptor_lacks_offsets(handle);
        blocks->appends = descriptor_appends(handle);
        blocks->lacks_size = storage_lacks_size(handle);
    }
    /* A direct writer writes a partial block again, which is impossible without offsets. */
    if (blocks->lacks_offsets || blocks->appends)
        blocks->flags &= ~SKEIN_FILE_DIRECT;
    if (blocks->lacks_offsets)
        blocks->flags &= ~SKEIN_FILE_DSYNC;
    skein_waitq_init(&blocks->changed);
    for (uint32_t i = 0; i < blocks->block_count; i++) {
        blocks->blocks[i].blocks = blocks;
        blocks->blocks[i].data = mem_alloc_aligned(STREAM_ALIGN_BYTES, blocks->block_bytes);
    }
}

void
stream_blocks_close(struct stream_blocks *blocks)
{
    struct skein_backend *backend = blocks->shard->backend;
    blocks->closing = true;
    for (uint32_t i = 0; i < blocks->block_count && blocks->lacks_offsets; i++)
        if (blocks->blocks[i].busy)
            backend->ops->cancel(backend, &blocks->blocks[i].op);
    skein_shield(true);
    while (blocks->busy_count > 0) {
        int rc = skein_wait(&blocks->changed, SKEIN_NEVER);
        skein_assert(rc == 0);
    }
    skein_shield(false);
    for (uint32_t i = 0; i < blocks->block_count; i++)
        mem_free(blocks->blocks[i].data);
}

static void completed(struct backend_op *op);

/* Prepares the op that transfers the rest of the block. */
static void
prepare_transfer(struct stream_block *block)
{
    const struct stream_blocks *blocks = block->blocks;
    block->iov = (struct iovec){.iov_base = block->data + block->done,
                                .iov_len = block->wanted - block->done};
    block->op = (struct backend_op){
        .kind = block->kind,
        .handle = blocks->handle,
        .flags = block->kind == BACKEND_WRITE ? blocks->flags & SKEIN_FILE_DSYNC : 0,
        .iov = &block->iov,
        .iov_count = 1,
        /*
         * Use the offset 0 on a pipe or socket, because io_uring refuses any other offset on a
         * socket.
         */
        .offset = blocks->lacks_offsets ? 0 : block->offset + block->done,
        .complete = completed,
        .waiter = block};
    if (blocks->lacks_offsets && block->kind == BACKEND_WRITE)
        block->op.flags |= STORAGE_CALLER_POLLS;
    if ((blocks->flags & SKEIN_FILE_DIRECT) && block->kind == BACKEND_WRITE &&
        block->wanted % STREAM_ALIGN_BYTES != 0)
        block->op.flags |= STORAGE_UNALIGNED;
}

/* Prepares a poll that waits until the transfer can make progress. */
static void
prepare_poll(struct stream_block *block)
{
    block->op =
        (struct backend_op){.kind = BACKEND_POLL,
                            .handle = block->blocks->handle,
                            .flags = block->kind == BACKEND_READ ? SKEIN_READABLE : SKEIN_WRITABLE,
                            .complete = completed,
                            .waiter = block};
}

static void
submit(struct stream_block *block)
{
    struct skein_shard *shard = block->blocks->shard;
    shard->stats.ops[block->op.kind]++;
    shard->sched.submit_in = group_of_id(shard, block->group_id);
    shard->backend->ops->submit(shard->backend, &block->op);
    shard->sched.submit_in = NULL;
}

static void
admitted(struct io_waiter *waiter)
{
    submit(BASE_CONTAINER_OF(waiter, struct stream_block, waiter));
}

/* Submits the prepared op, or under a limit its first piece, once the block's group has its turn.
 */
static void
submit_in_turn(struct stream_block *block)
{
    const struct skein_shard *shard = block->blocks->shard;
    /* A pipe bypasses the disk's I/O scheduler, since it uses none of the disk's capacity. */
    block->is_claimed = shard->io && !block->blocks->lacks_offsets;
    if (block->is_claimed) {
        block->waiter.claim = piece_claim(shard, &block->op, block->done > 0);
        block->iov.iov_len = (size_t)block->waiter.claim.bytes;
        if (!io_enter(group_of_id(shard, block->group_id), &block->waiter))
            return;
    }
    submit(block);
}

/*
 * Prepares the block's next op after one has ended with @result. Returns false if the block is
 * finished.
 */
static bool
prepare_next(struct stream_block *block, int64_t result)
{
    bool lacks_offsets = block->blocks->lacks_offsets, more;
    /* Closing does not wait for a pipe, nor for further turns to read what nobody wants. */
    if (block->blocks->closing && (lacks_offsets || block->is_claimed))
        return false;
    if (lacks_offsets && result == -EAGAIN) {
        prepare_poll(block);
        return true;
    }
    if (block->op.kind == BACKEND_POLL)
        more = result == 0;
    else if (lacks_offsets && block->kind == BACKEND_READ)
        more = false; /* return what the pipe had, since more may take long to arrive */
    else
        more = result > 0 && block->done < block->wanted;
    if (more)
        prepare_transfer(block);
    return more;
}

static void
advance(struct stream_block *block)
{
    const struct backend_op *op = &block->op;
    int64_t result = op->result;
    bool reads = block->kind == BACKEND_READ;
    shard_count_result(block->blocks->shard, op);
    if (block->is_claimed)
        io_settle(group_of_id(block->blocks->shard, block->group_id), block->waiter.claim, result);
    if (result > 0)
        block->done += (uint32_t)result;
    skein_assert(block->done <= block->wanted);
    /* With O_DIRECT, a read that continues at the unaligned end of a file fails with EINVAL. Treat
     * that as the end of the file.
     */
    bool odd_end = reads && result == -EINVAL && block->done > 0;
    if (prepare_next(block, result)) {
        submit_in_turn(block);
        return;
    }
    if (result < 0 && !odd_end)
        block->result = (int)result;
    else if (result == 0 && !reads)
        block->result = -EIO;
    block->busy = false;
    block->blocks->busy_count--;
    skein_wake_all(&block->blocks->changed);
}

/* The limiter's timer needs the shard to be current, which it is not when the simulator calls. */
static void
completed(struct backend_op *op)
{
    struct stream_block *block = op->waiter;
    struct skein_shard *previous = shard_set_current(block->blocks->shard);
    advance(block);
    shard_set_current(previous);
}

void
stream_block_begin(struct stream_block *block, enum backend_op_kind kind, uint32_t wanted)
{
    skein_assert(!block->busy);
    skein_assert(wanted > 0);
    skein_assert(wanted <= block->blocks->block_bytes);
    block->wanted = wanted;
    block->done = 0;
    block->result = 0;
    block->busy = true;
    block->blocks->busy_count++;
    block->kind = kind;
    block->group_id = group_submitting()->id;
    block->waiter.admitted = admitted;
    const struct stream_blocks *blocks = block->blocks;
    /*
     * On a pipe, poll for input before reading, because a read that blocks on a helper thread could
     * not be cancelled.
     */
    if (blocks->lacks_offsets && kind == BACKEND_READ && !descriptor_is_write_only(blocks->handle))
        prepare_poll(block);
    else
        prepare_transfer(block);
    submit_in_turn(block);
}
