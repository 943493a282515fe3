/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_RUNS_H
#define TABLE_RUNS_H

#include "table/table.h"

/* A table in memory can copy or remove neighbouring rows a leaf at a time, without a search for
 * each row. A *run* is a sequence of consecutive rows whose keys have the same prefix and the same
 * length, such as the pages of a collection. It begins at the first row with that prefix. */

#define TABLE_RUN_KEY_BYTES_MAX 32u

struct table_run {
    const uint8_t *prefix;
    size_t prefix_bytes, key_bytes;
};

bool table_has_runs(const struct table *table);
/* table_remove_run - remove at most the first @count_max rows, and return how many. */
uint64_t table_remove_run(struct table *table, struct table_run run, uint64_t count_max);
/* table_copy_run - copy each row of @run to a key with @new_prefix, which must differ from the
 * run's prefix and have the same length. Returns the number of rows, or -SKEIN_ENOMEM after copying
 * some of them. */
int64_t table_copy_run(struct table *table, struct table_run run, const uint8_t *new_prefix);

#endif
