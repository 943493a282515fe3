/* SPDX-License-Identifier: Apache-2.0 */
/* A model of LMDB's pages and of the rows in lmdb/lmdb_int.h. It is outside the plug-in, because it
 * is needed before there is a table; lmdb_shrink_test.c compares it with real files. */
#include "table/disk_size.h"

#include <unistd.h>

#include "base/amount.h"
#include "base/wire.h"
#include "table/table_stream.h"

#define PAGE_BYTES_MAX 32768u
#define PAGE_HEAD_BYTES 16u
#define PAGE_NUMBER_BYTES 8u
/* The overhead of a row in an LMDB page: the node's header and offset, and the key's space
 * number. */
#define NODE_BYTES 18u
#define CRC_BYTES 4u
#define SEGMENT_BYTES 480u
#define LINK_BYTES (NODE_BYTES + SEGMENT_BYTES + 14)
#define LENGTH_BYTES 4u

void
table_disk_size_add_row(struct table_disk_size *size, uint64_t key_bytes, uint64_t value_bytes)
{
    uint64_t page_bytes = amount_min((uint64_t)getpagesize(), PAGE_BYTES_MAX);
    for (; key_bytes > SEGMENT_BYTES; key_bytes -= SEGMENT_BYTES) {
        size->bytes += LINK_BYTES * 3 / 2; /* allow for branches and half-empty pages */
        size->has_long_key = true;
    }
    uint64_t bytes = NODE_BYTES + key_bytes + CRC_BYTES + value_bytes;
    if (bytes > (page_bytes - PAGE_HEAD_BYTES) / 2) { /* the value gets pages of its own */
        size->bytes +=
            (PAGE_HEAD_BYTES + CRC_BYTES + value_bytes + page_bytes - 1) / page_bytes * page_bytes;
        bytes = NODE_BYTES + key_bytes + PAGE_NUMBER_BYTES;
    }
    bytes += bytes % 2;
    if (bytes > size->leaf_bytes) {
        /* The row does not fit, so count a new leaf and the entry for it in its parent branch. */
        size->bytes += page_bytes + (NODE_BYTES + key_bytes) * 5 / 4;
        /* The tail of a long key is stored in a key space that sorts after all ordinary rows
         * (lmdb/lmdb_int.h), so later rows are inserted instead of appended. LMDB then splits a
         * full page by moving its last row to the new leaf, where that row takes up space. */
        size->leaf_bytes =
            page_bytes - PAGE_HEAD_BYTES - (size->has_long_key ? size->last_bytes : 0);
    }
    size->leaf_bytes -= bytes;
    size->last_bytes = bytes;
}

/* Adds the rows of the stream chunk at @data to @size. **Returns** the chunk's length, or 0 if
 * @data is not a chunk that its rows fill exactly. */
static uint64_t
add_chunk(struct table_disk_size *size, const uint8_t *data, size_t count)
{
    uint64_t at = LENGTH_BYTES, end = count < at ? 0 : at + wire_load(data, LENGTH_BYTES);
    if (end <= at)
        return 0;
    while (at < end && at <= TABLE_STREAM_CHUNK_BYTES && at + 2 * LENGTH_BYTES <= count) {
        uint64_t key_bytes = wire_load(data + at, LENGTH_BYTES);
        uint64_t value_bytes = wire_load(data + at + LENGTH_BYTES, LENGTH_BYTES);
        if (key_bytes > TABLE_KEY_BYTES_MAX || value_bytes > TABLE_VALUE_BYTES_MAX ||
            (key_bytes == 0 && at > LENGTH_BYTES))
            return 0;
        table_disk_size_add_row(size, key_bytes, value_bytes);
        at += 2 * LENGTH_BYTES + key_bytes + value_bytes;
    }
    return at == end ? end : 0;
}

uint64_t
table_disk_size_add_state(struct table_disk_size *size, const uint8_t *data, size_t count)
{
    struct table_disk_size with_chunk = *size;
    uint64_t bytes = add_chunk(&with_chunk, data, count);
    if (bytes == 0) {
        size->bytes++;
        return 1;
    }
    *size = with_chunk;
    return bytes;
}
