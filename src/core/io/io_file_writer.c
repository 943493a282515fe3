/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "base/mem.h"
#include "base/options.h"
#include "core/sched/internal.h"
#include "core/io/io_file_stream.h"
#include "skein/file.h"
#include "core/owner.h"
#include "skein/shard.h"

struct skein_file_writer {
    uint64_t magic; /* detects misuse; see base/usage.h */
    struct owner_hold hold;
    struct skein_shard *shard;
    struct stream_blocks blocks;
    uint64_t offset; /* the file offset of the block being filled */
    uint32_t current, fill;
    int failure;
    uint32_t flushed_bytes; /* how much of the current block a flush has written */
};

struct skein_file_writer *
skein_file_writer_open(int handle, const struct skein_file_stream_options *options)
{
    OPTIONS_REQUIRE(file_stream_options, options);
    struct skein_file_writer *writer = mem_zalloc(sizeof(*writer));
    OBJECT_OPEN(writer);
    owner_hold_acquire(&writer->hold, "skein_file_writer_close");
    writer->hold.buffers = true;
    writer->shard = skein_shard_current();
    stream_blocks_open(&writer->blocks, handle, options);
    writer->offset = options ? options->offset : 0;
    USAGE_REQUIRE(!(writer->blocks.flags & SKEIN_FILE_DIRECT) ||
                      writer->offset % STREAM_ALIGN_BYTES == 0,
                  "the offset is not aligned for direct I/O; use a multiple of 4096");
    return writer;
}

/* Returns the first error of any finished write. Once set, the error is permanent. */
static int
failure_of(struct skein_file_writer *writer)
{
    for (uint32_t i = 0; i < writer->blocks.block_count && writer->failure == 0; i++)
        if (!writer->blocks.blocks[i].busy)
            writer->failure = writer->blocks.blocks[i].result;
    return writer->failure;
}

/*
 * Returns whether another write may start. On a pipe or with O_APPEND only one may be in flight,
 * which keeps the blocks in order.
 */
static bool
may_begin(const struct skein_file_writer *writer)
{
    const struct stream_blocks *blocks = &writer->blocks;
    return blocks->busy_count == 0 || !(blocks->lacks_offsets || blocks->appends);
}

static void
begin_current(struct skein_file_writer *writer, uint32_t bytes)
{
    struct stream_block *block = &writer->blocks.blocks[writer->current];
    block->offset = writer->offset;
    stream_block_begin(block, BACKEND_WRITE, bytes);
}

/* Moves on to the next block, after the write of the current one has started. */
static void
advance(struct skein_file_writer *writer)
{
    writer->offset += writer->fill;
    writer->fill = writer->flushed_bytes = 0;
    writer->current = (writer->current + 1) % writer->blocks.block_count;
}

int
skein_file_writer_write(struct skein_file_writer *writer, const void *data, size_t count,
                        size_t *out_taken, uint64_t deadline_ns)
{
    OBJECT_CHECK(writer);
    OWNER_CHECK(writer->shard);
    size_t taken = 0;
    int rc = failure_of(writer);
    while (rc == 0 && taken < count) {
        struct stream_block *block = &writer->blocks.blocks[writer->current];
        size_t room = writer->blocks.block_bytes - writer->fill;
        if (block->busy || (count - taken >= room && !may_begin(writer))) {
            rc = wait_counted(&writer->blocks.changed, WAIT_WRITE_BEHIND, deadline_ns);
            rc = rc == 0 ? failure_of(writer) : rc;
            continue;
        }
        size_t n = count - taken < room ? count - taken : room;
        memcpy(block->data + writer->fill, (const char *)data + taken, n);
        writer->fill += (uint32_t)n;
        taken += n;
        if (writer->fill == writer->blocks.block_bytes) {
            begin_current(writer, writer->blocks.block_bytes);
            advance(writer);
        }
    }
    if (out_taken)
        *out_taken = taken;
    return rc;
}

/*
 * Waits for all ops in flight. The wait is shielded, because after a cancellation the caller could
 * not know how much was written.
 */
static void
wait_all(struct skein_file_writer *writer)
{
    skein_shield(true);
    while (writer->blocks.busy_count > 0) {
        int rc = wait_counted(&writer->blocks.changed, WAIT_WRITE_BEHIND, SKEIN_NEVER);
        skein_assert(rc == 0);
    }
    skein_shield(false);
}

int
skein_file_writer_flush(struct skein_file_writer *writer)
{
    OBJECT_CHECK(writer);
    OWNER_CHECK(writer->shard);
    wait_all(writer);
    int rc = failure_of(writer);
    if (rc < 0 || writer->fill == writer->flushed_bytes)
        return rc;
    begin_current(writer, writer->fill);
    wait_all(writer);
    /* Direct writes begin at aligned offsets. So a block that ends elsewhere stays the current one,
     * and is written again once it has more data. */
    writer->flushed_bytes = writer->fill;
    if (writer->fill % STREAM_ALIGN_BYTES == 0 || !(writer->blocks.flags & SKEIN_FILE_DIRECT))
        advance(writer);
    return failure_of(writer);
}

int
skein_file_writer_close(struct skein_file_writer *writer)
{
    OBJECT_CHECK_OR_NULL(writer);
    if (!writer)
        return 0;
    OWNER_CHECK(writer->shard);
    int rc = skein_file_writer_flush(writer);
    stream_blocks_close(&writer->blocks);
    owner_hold_release(&writer->hold);
    OBJECT_CLOSE(writer);
    mem_free(writer);
    return rc;
}
