/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_BACKLOG_H
#define PARTITION_FEED_BACKLOG_H

#include "cluster/partition/feed/batch.h"

/*
 * The batches that a hub keeps beside its log, for the readers that are behind. Each is fetched
 * once for all of them, and the least recently used one goes when they exceed their budget.
 *
 * Invariants:
 * - A reader refers only to batches of the log or of the backlog, and gives a batch up when that is
 *   evicted. So a reader that stalls holds no part of the budget, and delays nobody.
 * - The batches of a shelf are in order, and do not overlap.
 * - A shelf has at most one fetch in progress, which is for the reader that has waited longest.
 */

struct feed_hub;
struct hub_observer;

/* The backlog of one partition. */
struct backlog_shelf {
    struct feed_batch **batches;
    size_t count, capacity;
    struct skein_list waiters, wanted_link;
    bool is_fetching;
};

struct backlog {
    struct skein_list batches; /* the least recently used comes first */
    struct skein_list wanted;  /* the shelves that have waiters, but no fetch */
    uint64_t bytes;
    uint32_t fetcher_count;
    uint64_t orphaned_bytes, census; /* since the last count of orphans, and that count's number */
};

void backlog_init(struct backlog *backlog);
/* backlog_clear - free all batches. The hub has no readers. */
void backlog_clear(struct feed_hub *hub);
/* backlog_expire - free the batches that nobody has used for a while. */
void backlog_expire(struct feed_hub *hub);
/* backlog_tend - begin the fetches that are due. **Returns** when to call it again. */
uint64_t backlog_tend(struct feed_hub *hub);

/* backlog_find - the batch that continues @position of @partition, or NULL. */
struct feed_batch *backlog_find(struct feed_hub *hub, uint32_t partition,
                                struct feed_position position);
/* backlog_await - fetch what continues the cursor of @observer in @partition. After the next
 * attempt for any reader of that partition, it gets `on_fetched`, or else the error
 * -SKEIN_ETRIMMED. */
void backlog_await(struct feed_hub *hub, struct hub_observer *observer, uint32_t partition);
/* backlog_adopt - take over the reference to a @batch that has left the log, and keep it within the
 * budget if a reader is still in it. */
void backlog_adopt(struct feed_hub *hub, struct feed_batch *batch);

#endif
