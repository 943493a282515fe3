/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_TABLE_STREAM_H
#define TABLE_TABLE_STREAM_H

#include "table/table.h"

/*
 * A table as a stream of bytes: what checkpoints and snapshots for followers consist of.
 *
 *   chunk*  u32 chunk_bytes > 0 | ( u32 key_bytes | u32 value_bytes | key | value )*
 *   end     u32 0 | u64 key count
 *
 * Numbers are little-endian, keys strictly ascending. A chunk is closed when it reaches
 * TABLE_STREAM_CHUNK_BYTES, so it is longer only by its last entry. The stream has no checksum of
 * its own: what carries it (a checkpoint, a peer's frames) has.
 */

#define TABLE_STREAM_CHUNK_BYTES (64u << 10)

/* Both may suspend the fiber. write: 0 or a code that ends the saving. */
typedef int (*table_stream_write_fn)(void *context, const void *data, size_t count);
/* read: exactly @count bytes, or a code that ends the loading (-SKEIN_EEOF, -SKEIN_ECORRUPT ...).
 */
typedef int (*table_stream_read_fn)(void *context, void *data, size_t count);
/* check: called for each entry after it was put, in key order; 0, or a code that ends the loading.
 */
typedef int (*table_stream_check_fn)(void *context, struct bytes key, struct bytes value);

/*
 * table_stream_save - write all of @snapshot, which is used up by it (cursor_drain) and which the
 * caller releases afterwards; the table may be changed meanwhile. **Runs on**: a fiber; suspends
 * only inside @write, and while a table on disk reads ahead. **Returns** 0 or @write's code; the
 * cursor's; -SKEIN_ECORRUPT: there were fewer or more keys than the table knows.
 */
int table_stream_save(struct table *table, struct table_snapshot *snapshot,
                      table_stream_write_fn write, void *context) SKEIN_MUST_CHECK;

/* The place of a reader that takes a new snapshot for each round of rows. It starts zeroed. Of the
 * tables that are saved in a round, the first one that exceeds bytes_max is divided. */
struct table_range {
    uint64_t bytes_max;     /* set before each round, and table_count and has_more to 0 */
    uint32_t table_count;   /* saved in this round */
    uint32_t divided_table; /* its place among them, from 1; 0: none */
    bool has_more;
    uint64_t row_bytes;    /* of that table, in this round */
    uint64_t rows_left;    /* so that a table which keeps growing has an end */
    struct bytes next_key; /* bytes_unref at the end */
};

/* table_stream_save_mapped - the same for the next rows of @range, with what @map returns in place
 * of each value, which must last until its next call. Either may be NULL. */
typedef struct bytes (*table_stream_map_fn)(void *context, struct bytes value);
int table_stream_save_mapped(struct table *table, struct table_snapshot *snapshot,
                             struct table_range *range, table_stream_map_fn map,
                             table_stream_write_fn write, void *context) SKEIN_MUST_CHECK;

struct table_stream_limits {
    size_t key_bytes_max;   /* at most TABLE_KEY_BYTES_MAX */
    size_t value_bytes_max; /* at most TABLE_VALUE_BYTES_MAX */
};

/*
 * table_stream_load - put every entry of a stream into @table. Holds one chunk in memory.
 * @check: may be NULL. **Returns** 0; -SKEIN_ECORRUPT: the bytes contradict themselves or a limit;
 * -SKEIN_EEOF: the source ended early; -SKEIN_ENOMEM; @read's and @check's codes. After a failure
 * the table holds a part: clear it.
 */
int table_stream_load(struct table *table, const struct table_stream_limits *limits,
                      table_stream_read_fn read, table_stream_check_fn check,
                      void *context) SKEIN_MUST_CHECK;

#endif
