/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_NEWS_H
#define PARTITION_NEWS_H

#include "replica/control.h"

/*
 * Brings changes of leaders and checkpoints from this node's partition replicas to shard 0, where
 * they become events. Each replica posts its own, so dormant partitions cost nothing.
 */

struct part_replica;
struct partition_shard;

struct partition_news {
    uint32_t partition;
    struct control_figures before, now;
};

/* It has at most one item for each partition, into which later changes are merged. */
struct news_queue {
    struct partition_news *list;
    size_t count, capacity;
};

/* news_take - on shard 0. **Returns** false if there is none. */
bool news_take(struct partition_shard *shard, struct partition_news *out_news);

/* news_is_due, news_post - for an open replica, in its own fiber. The second suspends. */
bool news_is_due(const struct part_replica *part_replica);
void news_post(struct part_replica *part_replica);

#endif
