/* SPDX-License-Identifier: Apache-2.0 */
#include "core/io/io_file_stream.h"

#include <errno.h>

#include "base/mem.h"
#include "core/backend/descriptor.h"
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
    }
    /* Direct I/O pads the last block and later rewrites or truncates it, which is impossible
     * without offsets.
     */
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
    struct backend *backend = blocks->shard->backend;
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
    shard->backend->ops->submit(shard->backend, &block->op);
}

static void
admitted(struct io_waiter *waiter)
{
    submit(BASE_CONTAINER_OF(waiter, struct stream_block, waiter));
}

/*
 * Prepares the block's next op after one has ended with @result. Returns false if the block is
 * finished.
 */
static bool
prepare_next(struct stream_block *block, int64_t result)
{
    bool lacks_offsets = block->blocks->lacks_offsets, more;
    if (lacks_offsets && block->blocks->closing)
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
completed(struct backend_op *op)
{
    struct stream_block *block = op->waiter;
    int64_t result = op->result;
    bool reads = block->kind == BACKEND_READ;
    shard_count_result(block->blocks->shard, op);
    if (result > 0)
        block->done += (uint32_t)result;
    skein_assert(block->done <= block->wanted);
    /* With O_DIRECT, a read that continues at the unaligned end of a file fails with EINVAL. Treat
     * that as the end of the file.
     */
    bool odd_end = reads && result == -EINVAL && block->done > 0;
    if (prepare_next(block, result)) {
        submit(block);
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
    /* A pipe bypasses the disk's I/O scheduler, since it uses none of the disk's capacity. */
    if (!blocks->shard->io || blocks->lacks_offsets ||
        io_enter(blocks->shard, &block->op, &block->waiter))
        submit(block);
}
