/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_OUTLOOK_H
#define PARTITION_OUTLOOK_H

#include "cluster/partition/planner/room.h"

/*
 * How much splitting and moving is left, and what holds it up. The root's leader knows most of it,
 * and the node that has aborted a split knows why. Each adds its part to its report on replicas:
 *
 *   u32 OUTLOOK_TAG | u64 left bytes | u32 aborts | u32 child | u8 count, lack | u8 count, reason
 */

#define OUTLOOK_TAG (UINT32_MAX - 1) /* takes the place of a partition id in a report */
/*
 * Aborted splits are reported only after this many in a row, because an ordinary restart of a node
 * can cause fewer.
 */
#define OUTLOOK_ABORT_COUNT_LISTED 3u

struct partition_outlook {
    uint64_t left_bytes; /* an estimate of the data that is still to be copied */
    /* Describes the memory or disk space that the next step waits for; may be empty. */
    char lack[PARTITION_REASON_BYTES];
    uint32_t abort_count; /* the splits aborted since the last completed split */
    /* The child of the aborted split; a higher id means a newer abort_reason. */
    uint32_t aborted_child;
    char abort_reason[PARTITION_REASON_BYTES];
};

struct partition_host;

/*
 * outlook_note_abort - record why this node aborts the split whose first child is @child. Only the
 * first reason for each split is kept. Runs on any shard, and may suspend.
 */
void outlook_note_abort(struct partition_host *host, uint32_t child, const char *why);
void outlook_put(const struct partition_host *host, struct wire_writer *reply);
/* outlook_merge - decode the fields after OUTLOOK_TAG from @in, and merge them into @outlook. */
void outlook_merge(struct partition_outlook *outlook, struct wire_reader *in);

#endif
