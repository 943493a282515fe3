/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/report/news.h"

#include <string.h>

#include "cluster/partition/internal.h"

struct posting {
    struct news_queue *queue;
    struct partition_news news;
};

static int64_t
enqueue(void *arg)
{
    const struct posting *posting = arg;
    struct news_queue *queue = posting->queue;
    for (size_t i = 0; i < queue->count; i++) {
        if (queue->list[i].partition == posting->news.partition) {
            queue->list[i].now = posting->news.now;
            return 0;
        }
    }
    mem_grow(&queue->list, &queue->capacity, queue->count, sizeof *queue->list);
    queue->list[queue->count++] = posting->news;
    return 0;
}

bool
news_take(struct partition_shard *shard, struct partition_news *out_news)
{
    struct news_queue *queue = &shard->host->news;
    skein_assert(shard->index == 0);
    if (queue->count == 0)
        return false;
    *out_news = queue->list[0];
    memmove(queue->list, queue->list + 1, --queue->count * sizeof *queue->list);
    return true;
}

/* The root's Raft groups are watched directly, and a split's child is no partition yet. */
bool
news_is_due(const struct part_replica *part_replica)
{
    if (part_replica->is_home || partition_map_child(part_replica->shard->map, part_replica->id))
        return false;
    const struct control_figures *before = &part_replica->posted;
    const struct control_figures now = control_figures(part_replica->replica);
    return now.leader != before->leader || (now.leader && now.term != before->term) ||
           now.checkpoint_count != before->checkpoint_count ||
           now.checkpoint_failure != before->checkpoint_failure;
}

void
news_post(struct part_replica *part_replica)
{
    if (!news_is_due(part_replica) ||
        !part_replica_partition(part_replica, part_replica->shard->map))
        return;
    struct posting posting = {
        &part_replica->shard->host->news,
        {part_replica->id, part_replica->posted, control_figures(part_replica->replica)}};
    part_replica->posted = posting.news.now;
    partition_on_shard(0, enqueue, &posting);
}
