/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_TABLE_STREAM_H
#define TABLE_TABLE_STREAM_H

#include "table/table.h"

/*
 * Saves and loads a table as a stream of bytes, for checkpoints and for the snapshots sent to
 * followers.
 *
 *   chunk*  u32 chunk_bytes > 0 | ( u32 key_bytes | u32 value_bytes | key | value )*
 *   end     u32 0 | u64 key count
 *
 * Numbers are little-endian, keys strictly ascending. A chunk is closed when it reaches
 * TABLE_STREAM_CHUNK_BYTES, so it is longer only by its last entry. The stream has no checksum of
 * its own, because the checkpoint or the frames that carry it have checksums.
 */

#define TABLE_STREAM_CHUNK_BYTES (64u << 10)

/* The write and read callbacks may suspend the fiber. The write callback returns 0, or an error
 * that ends the save. */
typedef int (*table_stream_write_fn)(void *context, const void *data, size_t count);
/* The read callback reads exactly @count bytes, or returns an error that ends the load, such as
 * -SKEIN_EEOF or -SKEIN_ECORRUPT. */
typedef int (*table_stream_read_fn)(void *context, void *data, size_t count);
/* The check callback is called for each entry after it was put, in key order. It returns 0, or an
 * error that ends the load. */
typedef int (*table_stream_check_fn)(void *context, struct bytes key, struct bytes value);

/*
 * table_stream_save - write all of @snapshot, which cannot be read again afterwards (cursor_drain).
 * The caller must still release it. The table may be changed meanwhile. **Runs on**: a fiber;
 * suspends only inside @write, and while a table on disk reads ahead. **Returns** 0; an error of
 * @write or of the cursor; -SKEIN_ECORRUPT if the number of keys differs from the table's count.
 */
int table_stream_save(struct table *table, struct table_snapshot *snapshot,
                      table_stream_write_fn write, void *context) SKEIN_MUST_CHECK;

/* The position of a reader that saves rows in rounds, with a new snapshot for each round. Zero it
 * to initialize it. The first table that exceeds bytes_max is the divided table, whose rows are
 * spread over the rounds. */
struct table_range {
    uint64_t bytes_max;   /* Set this before each round, and reset table_count and has_more to 0. */
    uint32_t table_count; /* the number of tables saved in this round */
    uint32_t divided_table; /* the divided table's position, from 1; 0 if there is none */
    bool has_more;
    uint64_t row_bytes; /* the bytes saved from the divided table in this round */
    /* How many more rows may be saved. Without this limit, the rounds might never end for a table
     * that keeps growing. */
    uint64_t rows_left;
    /* The key at which the next round starts. Release it with bytes_unref at the end. */
    struct bytes next_key;
};

/* table_stream_save_mapped - like table_stream_save, but save only the next rows of @range, and
 * replace each value by the result of @map. That result must stay valid until the next call of
 * @map. @range and @map may each be NULL. */
typedef struct bytes (*table_stream_map_fn)(void *context, struct bytes key, struct bytes value);
int table_stream_save_mapped(struct table *table, struct table_snapshot *snapshot,
                             struct table_range *range, table_stream_map_fn map,
                             table_stream_write_fn write, void *context) SKEIN_MUST_CHECK;

/* table_stream_save_except - like table_stream_save, without the rows for which @omits is true. */
typedef bool (*table_stream_omit_fn)(void *context, struct bytes key);
int table_stream_save_except(struct table *table, struct table_snapshot *snapshot,
                             table_stream_omit_fn omits, table_stream_write_fn write,
                             void *context) SKEIN_MUST_CHECK;

struct table_stream_limits {
    size_t key_bytes_max;   /* at most TABLE_KEY_BYTES_MAX */
    size_t value_bytes_max; /* at most TABLE_VALUE_BYTES_MAX */
};

/*
 * table_stream_load - put every entry of a stream into @table. Holds one chunk in memory.
 * Either @table or @check may be NULL.
 * **Returns** 0; -SKEIN_ECORRUPT: the stream is malformed or exceeds a limit;
 * -SKEIN_EEOF: the source ended early; -SKEIN_ENOMEM; @read's and @check's codes. After a failure
 * the table holds some of the rows, so clear it.
 */
int table_stream_load(struct table *table, const struct table_stream_limits *limits,
                      table_stream_read_fn read, table_stream_check_fn check,
                      void *context) SKEIN_MUST_CHECK;

#endif
