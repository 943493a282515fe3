/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_DISK_SIZE_H
#define TABLE_DISK_SIZE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Predicts the file size of an LMDB table that is filled in key order. The sum of the rows' sizes
 * is a poor estimate, because a value of 2,100 bytes takes a page of 4,096. Zero the struct to
 * initialize it. */
struct table_disk_size {
    uint64_t bytes;      /* the result so far */
    uint64_t leaf_bytes; /* the free space in the last leaf */
    uint64_t last_bytes; /* the size of the last row in that leaf */
    bool has_long_key;
};

/* A table's file is never more than this many times as large as the stream of its rows. */
#define TABLE_DISK_SIZE_FACTOR_MAX 4u
#define TABLE_DISK_SIZE_LOOKAHEAD_BYTES ((size_t)128 << 10)

void table_disk_size_add_row(struct table_disk_size *size, uint64_t key_bytes,
                             uint64_t value_bytes);

/* table_disk_size_add_state - add the next piece of a state machine's saved state to the estimate.
 * If @data begins with a chunk of table/table_stream.h, that chunk's rows are added. Otherwise one
 * byte is consumed, and counts as one byte of the file. @count must be at least
 * TABLE_DISK_SIZE_LOOKAHEAD_BYTES, unless the state ends sooner. **Returns** how many bytes of the
 * state were consumed, which exceeds @count if the chunk ends in a long value. */
uint64_t table_disk_size_add_state(struct table_disk_size *size, const uint8_t *data, size_t count);

#endif
