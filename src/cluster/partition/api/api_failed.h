/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_FAILED_H
#define CLUSTER_PARTITION_API_FAILED_H

#include "cluster/partition/api/api_outbox.h"

/*
 * An operator's access to the messages that have failed. Each partition answers this query with its
 * first such messages, from an id on:
 *
 *   u8 COMMAND_FAILED | u32 count | u64 number | u64 lineage
 *     -> u8 COMMAND_FAILED | (u32 the length of its data | list with a message)*
 */

#define PARTITION_FAILED_COUNT_MAX 200u
#define PARTITION_FAILED_DATA_BYTES 1024u /* longer data is cut */

struct partition_shard;

/* A page of the failed messages of all partitions, ordered by id. */
struct partition_failed {
    uint32_t count_max;
    struct outbox_id from; /* where the page begins, and then the next page */

    /* The results, which begin as zeros. */
    struct failed_message {
        struct bytes value;
        struct outbox_message message; /* points into `value` */
        uint32_t data_bytes;           /* before the cut */
        bool is_selected;              /* by the caller, for partition_settle_failed */
    } list[2 * (PARTITION_FAILED_COUNT_MAX + 1)];
    uint32_t count;
    bool has_more, is_refused;
};

/* partition_run_failed - answer a COMMAND_FAILED, without its first byte. */
void partition_run_failed(struct adapted *adapted, struct bytes body, struct wire_writer *reply);

/* partition_read_failed - fill @page. Call partition_failed_deinit in any case.
 * **Returns** as partition_route_all; -SKEIN_EFORMAT while a partition's nodes are too old. */
int partition_read_failed(struct partition_shard *shard, struct partition_failed *page,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* partition_settle_failed - retry or drop the selected messages of @page, and add the number of
 * those that were still there to @count. **Returns** as partition_route; -SKEIN_EBUSY while a
 * backup is being loaded. */
int partition_settle_failed(struct partition_shard *shard, struct partition_failed *page,
                            enum outbox_op op, uint64_t *count,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;
void partition_failed_deinit(struct partition_failed *page);

#endif
