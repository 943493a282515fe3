/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "base/mem.h"
#include "base/options.h"
#include "core/sched/internal.h"
#include "core/owner.h"
#include "core/io/io_file_stream.h"

struct skein_file_reader {
    uint64_t magic; /* detects misuse; see base/usage.h */
    struct skein_shard *shard;
    struct stream_blocks blocks;
    uint64_t block_number; /* the block being consumed, in blocks[block_number % block_count] */
    uint64_t block_number_next; /* the next block for which to start a read */
    uint64_t first_offset;      /* the file offset of block 0 */
    uint32_t at;                /* the read position within the current block */
    bool no_more;               /* a block was short, so the file ends there */
};

static struct stream_block *
block_of(struct skein_file_reader *reader, uint64_t number)
{
    return &reader->blocks.blocks[number % reader->blocks.block_count];
}

/*
 * Starts a read into every free block. A file that reports no size gets one read at a time, because
 * the kernel generates a file of /proc from its start for each read that is out of order.
 */
static void
read_ahead(struct skein_file_reader *reader)
{
    uint32_t count = reader->blocks.lacks_size ? 1 : reader->blocks.block_count;
    uint64_t end = reader->block_number + count;
    for (; !reader->no_more && reader->block_number_next < end; reader->block_number_next++) {
        struct stream_block *block = block_of(reader, reader->block_number_next);
        block->offset =
            reader->first_offset + reader->block_number_next * reader->blocks.block_bytes;
        stream_block_begin(block, BACKEND_READ, reader->blocks.block_bytes);
    }
}

struct skein_file_reader *
skein_file_reader_open(int handle, const struct skein_file_stream_options *options)
{
    OPTIONS_REQUIRE(file_stream_options, options);
    struct skein_file_reader *reader = mem_zalloc(sizeof(*reader));
    OBJECT_OPEN(reader);
    reader->shard = skein_shard_current();
    uint64_t offset = options ? options->offset : 0;
    stream_blocks_open(&reader->blocks, handle, options);
    /*
     * Do not read ahead on a pipe. Bytes that this reader took but never used would be lost to
     * whoever reads the pipe next.
     */
    if (reader->blocks.lacks_offsets)
        return reader;
    reader->at = (uint32_t)(offset % STREAM_ALIGN_BYTES);
    reader->first_offset = offset - reader->at;
    read_ahead(reader);
    return reader;
}

void
skein_file_reader_close(struct skein_file_reader *reader)
{
    OBJECT_CHECK_OR_NULL(reader);
    if (!reader)
        return;
    OWNER_CHECK(reader->shard);
    stream_blocks_close(&reader->blocks);
    OBJECT_CLOSE(reader);
    mem_free(reader);
}

ssize_t
skein_file_reader_peek(struct skein_file_reader *reader, const void **out_data,
                       uint64_t deadline_ns)
{
    OBJECT_CHECK(reader);
    OWNER_CHECK(reader->shard);
    for (;;) {
        struct stream_block *block = block_of(reader, reader->block_number);
        while (block->busy) {
            int rc = wait_counted(&reader->blocks.changed, WAIT_READ_AHEAD, deadline_ns);
            if (rc < 0)
                return rc;
        }
        bool last = block->done < block->wanted;
        reader->no_more = reader->no_more || last;
        if (reader->at < block->done) {
            *out_data = block->data + reader->at;
            return (ssize_t)(block->done - reader->at);
        }
        if (block->result < 0)
            return block->result;
        if (reader->blocks.lacks_offsets) {
            /* On a pipe, only a read of 0 bytes means the end. Every read reuses the same block. */
            if (block->wanted > 0 && block->done == 0)
                return 0;
            reader->at = 0;
            stream_block_begin(block, BACKEND_READ, reader->blocks.block_bytes);
            continue;
        }
        if (last)
            return 0;
        reader->block_number++;
        reader->at = 0;
        read_ahead(reader);
    }
}

void
skein_file_reader_skip(struct skein_file_reader *reader, size_t count)
{
    OBJECT_CHECK(reader);
    OWNER_CHECK(reader->shard);
    /* A peek that gave nothing may have left a read in flight, or the position past the end. */
    if (count == 0)
        return;
    const struct stream_block *block = block_of(reader, reader->block_number);
    skein_assert(!block->busy);
    USAGE_REQUIRE(
        reader->at + count <= block->done,
        "`count` exceeds what was peeked; skip at most the result of skein_file_reader_peek");
    reader->at += (uint32_t)count;
}

ssize_t
skein_file_reader_read(struct skein_file_reader *reader, void *data, size_t count,
                       uint64_t deadline_ns)
{
    OBJECT_CHECK(reader);
    const void *from;
    ssize_t n = skein_file_reader_peek(reader, &from, deadline_ns);
    if (n <= 0)
        return n;
    size_t taken = (size_t)n < count ? (size_t)n : count;
    memcpy(data, from, taken);
    skein_file_reader_skip(reader, taken);
    return (ssize_t)taken;
}
