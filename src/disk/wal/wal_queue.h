/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_WAL_QUEUE_H
#define DISK_WAL_QUEUE_H

#include "disk/wal/wal_group.h"
#include "skein/timer.h"

/* A write without sync, which only advances the commit index, waits for a synced write. The writer
 * flushes such lazy writes by themselves once there are this many, or after this long. */
#define WAL_LAZY_COUNT_MAX 64u
#define WAL_LAZY_NS_MAX 1000000000ull

/* The writes that are submitted and not yet durable. */
struct wal_queue {
    struct skein_list waiting;     /* not yet encoded; linked by wal_write.link */
    struct skein_list encoded;     /* their frames end in the current batch */
    uint64_t bytes;                /* of the frames in both lists */
    uint64_t urgent_count;         /* waiting writes with sync */
    uint64_t lingering_count;      /* urgent writes that may be delayed (wal_write.linger_ns) */
    uint64_t linger_end_ns;        /* when the earliest such delay ends */
    uint64_t lazy_count;           /* waiting writes without sync */
    bool lazy_due;                 /* they have waited for WAL_LAZY_NS_MAX, or the queue is full */
    struct skein_timer lazy_timer; /* armed while writes without sync wait and are not yet due */
    struct skein_list compacts;    /* groups whose new log start is still to be written */
    uint64_t group_count_max;
};

void wal_queue_init(struct wal_queue *queue, uint64_t segment_bytes);
/* wal_compact_queue - queue a new log start of @group, which wal_starts_put writes. */
void wal_compact_queue(struct wal *wal, struct wal_group *group, uint64_t index, uint64_t term);
/* wal_queue_on_durable - complete the encoded writes, because their batch is durable. */
void wal_queue_on_durable(struct wal *wal);
/* wal_writer - the writer fiber; @arg is the log. */
void wal_writer(void *arg);

#endif
