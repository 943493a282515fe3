/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How many moves run at once. A move loads the node that sends the copy and the one that receives
 * it, so the limit is one for each node, and a larger cluster repairs itself faster. A number in
 * the policy replaces that with a limit for the whole cluster.
 */
#include "base/amount.h"
#include "cluster/partition/planner/planner.h"

/* In each direction. The second keeps a node busy while the first changes its Raft members. */
#define NODE_MOVE_COUNT_MAX 2u

const struct partition_holder *
planner_newcomer(const struct partition *partition)
{
    const struct partition_holder *newest = partition->holders;
    bool has_elder = false;
    for (uint32_t i = 1; partition->moving && i < partition->holder_count; i++) {
        has_elder |= partition->holders[i].since != newest->since;
        if (partition->holders[i].since > newest->since)
            newest = &partition->holders[i];
    }
    return has_elder && newest->role != PARTITION_LEAVING ? newest : NULL;
}

/* The leader sends the copy. The map does not name it, but lists the preferred leader first. */
static uint32_t
sender_of(const struct planner *p, const struct partition *partition)
{
    const struct partition_holder *newcomer = planner_newcomer(partition);
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        const struct partition_holder *holder = partition_holder_at(partition, i);
        uint32_t place = place_of(p, holder->node);
        if (holder != newcomer && partition_holder_may_vote(holder) && is_up(p, place))
            return place;
    }
    return place_of(p, partition_holder_at(partition, 0)->node);
}

void
planner_count_moves(struct planner *p)
{
    const struct partition_map *map = p->map;
    uint32_t active_count = 0, up_count = 0, limit = map->policy.move_count_max;
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        p->moves.count += one->moving;
        /* Moves that wait for a majority must not keep other partitions from being repaired. */
        if (!one->moving || !planner_has_majority(p, one))
            continue;
        active_count++;
        const struct partition_holder *newcomer = planner_newcomer(one);
        if (!newcomer)
            continue;
        uint32_t place = place_of(p, newcomer->node);
        p->moves.received[place]++;
        if (is_up(p, place))
            p->moves.sent[sender_of(p, one)]++;
    }
    for (uint32_t i = 0; i < map->node_count; i++)
        up_count += has_storage(p, i) && is_up(p, i);
    p->moves.may_begin = active_count < (limit ? limit : amount_max(up_count, NODE_MOVE_COUNT_MAX));
}

bool
planner_may_send(const struct planner *p, const struct partition *partition, uint32_t place)
{
    /* A move that needs another destination has its turn already. */
    if (partition->moving)
        return true;
    if (!p->moves.may_begin || p->map->policy.move_count_max)
        return p->moves.may_begin;
    return p->moves.received[place] < NODE_MOVE_COUNT_MAX &&
           p->moves.sent[sender_of(p, partition)] < NODE_MOVE_COUNT_MAX;
}
