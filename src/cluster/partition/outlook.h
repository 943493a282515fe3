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

#define OUTLOOK_TAG (UINT32_MAX - 1) /* in place of a replica's partition */
/* Fewer aborts in a row are what a restart of a node causes. */
#define OUTLOOK_ABORT_COUNT_LISTED 3u

struct partition_outlook {
    uint64_t left_bytes;               /* an estimate of the data that is still to be copied */
    char lack[PARTITION_REASON_BYTES]; /* the room that the next step waits for, or empty */
    uint32_t abort_count;              /* of splits, since the last commit */
    uint32_t aborted_child;            /* ids rise, so this tells the newer of two reasons */
    char abort_reason[PARTITION_REASON_BYTES];
};

struct partition_host;

/* outlook_note_abort - this node aborts the split whose first child is @child. Its first reason
 * counts. Runs on any shard, and may suspend. */
void outlook_note_abort(struct partition_host *host, uint32_t child, const char *why);
void outlook_put(const struct partition_host *host, struct wire_writer *reply);
/* outlook_merge - add what follows the tag to @outlook. */
void outlook_merge(struct partition_outlook *outlook, struct wire_reader *in);

#endif
