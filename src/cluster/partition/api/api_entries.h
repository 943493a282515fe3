/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_ENTRIES_H
#define CLUSTER_PARTITION_API_ENTRIES_H

#include "base/bytes.h"

/* An operator's access to the entries of a service. The functions with a deadline or a timeout
 * suspend, and return -SKEIN_EFORMAT while a partition's nodes are too old. */

struct adapter;
struct partition_shard;

#define PARTITION_STRAY_KEY_BYTES 512u

/* A search through all partitions, which begins as zeros. */
struct partition_strays {
    /* The position. `slot` is SKEIN_PARTITION_SLOT_COUNT at the end. */
    uint32_t slot;
    uint8_t from[PARTITION_STRAY_KEY_BYTES];
    size_t from_bytes;

    uint64_t count;
    uint32_t first_partition;
    char first_key[128]; /* escaped, and perhaps shortened */
};

/* partition_find_strays - examine some hundred more entries. **Returns** as partition_route. */
int partition_find_strays(struct partition_shard *shard, struct partition_strays *strays,
                          bool removes, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* These numbers are stored. CHECK_EMPTY and CHECK are queries. */
enum partition_load_step {
    PARTITION_LOAD_CHECK_EMPTY,
    PARTITION_LOAD_CHECK,
    PARTITION_LOAD_BEGIN,
    PARTITION_LOAD_ENTRIES,
    PARTITION_LOAD_END
};

enum partition_load_verdict {
    PARTITION_LOAD_OK,
    PARTITION_LOAD_NOT_EMPTY,
    PARTITION_LOAD_OTHER_EDITION,
    PARTITION_LOAD_NOT_BEGUN,
    PARTITION_LOAD_MALFORMED,
    /* CHECK: the load may go on, but will mix its messages with entries that are in use. */
    PARTITION_LOAD_MIXES
};

struct partition_entries {
    const struct adapter *adapter;
    enum partition_load_step step;
    uint16_t edition;     /* of the backup's state machine */
    struct bytes entries; /* (u32 count | key | u32 count | value)* */
};

/* partition_load_entries - take one step in all partitions, with @timeout_ns for each. It is safe
 * to repeat. **Returns** a verdict, or an error of partition_route. */
int partition_load_entries(struct partition_shard *shard, const struct partition_entries *load,
                           uint64_t timeout_ns) SKEIN_MUST_CHECK;

#define PARTITION_ROW_COUNT_MAX 200u
#define PARTITION_ROW_KEY_BYTES 2048u

/* A page of the rows of any table's machine whose keys begin with `prefix`, in their order. */
struct partition_rows {
    struct bytes prefix;
    uint32_t count_max, value_bytes_max; /* a longer value is cut */
    /* Where the page begins after the prefix, and then the next page. Empty after the last. */
    uint8_t from[PARTITION_ROW_KEY_BYTES];
    size_t from_bytes;

    /* The results begin as zeros. A key lacks the prefix, and is cut like `from`. */
    struct partition_row {
        struct bytes key, value;
    } rows[2 * (PARTITION_ROW_COUNT_MAX + 1)];
    uint32_t count;
    bool skips; /* `from` lies after further rows, whose cut keys equal that of the last */
    bool is_refused;
};

/* partition_read_rows - fill @page from all partitions. Call partition_rows_deinit in any case.
 * **Returns** as partition_route_all. */
int partition_read_rows(struct partition_shard *shard, struct partition_rows *page,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;
void partition_rows_deinit(struct partition_rows *page);

#endif
