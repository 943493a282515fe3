/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PARTITION_API_FAILED_H
#define CLUSTER_PARTITION_API_FAILED_H

#include "cluster/partition/api/api_outbox.h"

/*
 * An operator's access to the messages that have failed, and to those that wait for a handler whose
 * attempts may keep failing. Each partition answers this query with the first such rows that have a
 * prefix, from a key on:
 *
 *   u8 COMMAND_FAILED | u32 count | list with the prefix | list with the key
 *     -> u8 COMMAND_FAILED | (u32 the length of its data | list with a key | list with a message)*
 */

#define PARTITION_FAILED_COUNT_MAX 200u
#define PARTITION_FAILED_DATA_BYTES 1024u /* longer data is cut */
#define PARTITION_FAILED_KEY_BYTES 4200u  /* no key of a message's row is longer */

struct partition_shard;

/* A page of the messages of all partitions, in the order of their rows. */
struct partition_failed {
    uint32_t count_max;
    struct wire_writer prefix; /* within OUTBOX_FAILED or OUTBOX_OUTSIDE */
    struct wire_writer from;   /* the key at which the page begins, and then the next page */

    /* The results, which begin as zeros. They include the placeholders of exports. */
    struct failed_message {
        struct bytes key, value;
        struct outbox_message message; /* points into `value` */
        uint32_t data_bytes;           /* before the cut */
        bool is_selected;              /* by the caller, for partition_settle_failed */
    } list[2 * (PARTITION_FAILED_COUNT_MAX + 1)];
    uint32_t count;
    bool has_more, is_refused;
};

/* partition_run_failed - answer a COMMAND_FAILED, without its first byte. */
void partition_run_failed(struct adapted *adapted, struct bytes body, struct wire_writer *reply);

/* partition_read_failed - fill @page, in place of its last results. Call
 * partition_failed_deinit in the end.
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
