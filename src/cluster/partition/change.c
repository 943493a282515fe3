/* SPDX-License-Identifier: Apache-2.0 */
/* An operator's changes to the map. */
#include <stdio.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/plan.h"

/* A partition that answers within this time needs no recovery. */
#define PROBE_NS (2 * PARTITION_SECOND)

struct edit {
    const struct partition_change *change;
    const char *objection;
    uint32_t asking; /* this node */
    /* What an earlier round tried to store, with unknown outcome. */
    bool tried;
    struct partition_bound tried_at;
    uint32_t tried_generation;
};

static const char *
set_use(struct partition_map *map, uint32_t number, enum skein_partition_use use)
{
    struct partition_node *node = partition_map_node(map, number);
    uint32_t others = 0;
    if (!node || (node->flags & PARTITION_NODE_GONE))
        return use == SKEIN_PARTITION_FORGET ? NULL : "the partition map has no such node";
    for (uint32_t i = 0; i < map->node_count; i++)
        others += &map->nodes[i] != node && !(map->nodes[i].flags & ~PARTITION_NODE_ROOT);
    if (use != SKEIN_PARTITION_USE && (others == 0 || others < map->policy.replica_count))
        return "too few nodes would remain for the replicas; add a node or lower their number";
    if (use == SKEIN_PARTITION_FORGET && (node->flags & PARTITION_NODE_ROOT))
        return "this node keeps the partition map; remove it as a member";
    if (use == SKEIN_PARTITION_FORGET && partition_map_holds(map, number) > 0)
        return "this node still has replicas; drain it first";
    node->flags &= (uint8_t)~PARTITION_NODE_DRAINING;
    node->flags |= use == SKEIN_PARTITION_DRAIN    ? PARTITION_NODE_DRAINING
                   : use == SKEIN_PARTITION_FORGET ? PARTITION_NODE_GONE
                                                   : 0;
    map->rebalancing |= use == SKEIN_PARTITION_DRAIN || !map->policy.manual;
    return NULL;
}

static const char *
set_policy(struct partition_map *map, const struct skein_partition_policy *policy)
{
    const char *objection = partition_policy_objection(policy);
    if (objection || policy->partition_count > map->count_max)
        return objection ? objection : "this cluster cannot have so many partitions";
    map->policy = *policy;
    map->rebalancing |= !policy->manual;
    return NULL;
}

static bool
has_bound(const struct partition_map *map, const struct partition_bound *at)
{
    return partition_bound_compare(&partition_map_owner(map, at)->start, at) == 0 ||
           (map->split.pending && partition_bound_compare(&map->split.child.start, at) == 0);
}

static int
apply(struct partition_map *map, void *arg)
{
    struct edit *edit = arg;
    const struct partition_change *change = edit->change;
    struct partition *partition = partition_map_find(map, change->partition);
    if (change->kind == PARTITION_REBALANCE) {
        map->rebalancing = true;
    } else if (change->kind == PARTITION_USE) {
        edit->objection = set_use(map, change->node, change->use);
    } else if (change->kind == PARTITION_POLICY) {
        edit->objection = set_policy(map, &change->policy);
    } else if (!partition || partition == &map->split.child) {
        edit->objection = "there is no such partition";
    } else if (change->kind == PARTITION_RECOVER) {
        if (edit->tried && partition->generation != edit->tried_generation)
            return 0;
        edit->tried_generation = partition->generation;
        edit->objection = partition_plan_recover(map, partition, change->node, edit->asking);
    } else if (change->kind == PARTITION_MOVE) {
        if (edit->tried && partition_holder(partition, change->to))
            return 0;
        edit->objection = partition_plan_move(map, partition, change->node, change->to);
    } else {
        if (edit->tried && has_bound(map, &edit->tried_at))
            return 0;
        edit->objection = partition_plan_split(map, NULL, partition, change->at);
        edit->tried_at = map->split.child.start;
    }
    edit->tried = true;
    return edit->objection ? -SKEIN_EREFUSED : 1;
}

/* **Returns** 0 if the partition does not answer although the root does. */
static int
probe(struct partition_shard *shard, struct edit *edit, uint64_t deadline_ns)
{
    struct partition_call call = {
        PARTITION_GENERATION, edit->change->partition, 0, {.kind = REPLICA_READ}};
    struct partition_map *map;
    int rc = partition_read_map(shard, deadline_ns, &map);
    if (rc < 0)
        return rc;
    bool exists = partition_map_find(map, call.partition) != NULL;
    partition_map_unref(map);
    uint64_t until_ns = skein_deadline_in(PROBE_NS);
    if (!exists)
        return 0;
    if ((rc = call_one(shard, &call, until_ns < deadline_ns ? until_ns : deadline_ns)) < 0)
        return rc == -SKEIN_ENOLEADER && until_ns < deadline_ns ? 0 : rc;
    bytes_unref(&call.call.reply);
    edit->objection = "this partition has a leader and needs no recovery";
    return -SKEIN_EREFUSED;
}

int
partition_change(struct partition_shard *shard, const struct partition_change *change,
                 uint64_t deadline_ns, char out_why[512])
{
    struct edit edit = {.change = change, .asking = shard->node};
    int rc = change->kind == PARTITION_RECOVER ? probe(shard, &edit, deadline_ns) : 0;
    if (rc == 0)
        rc = partition_update(shard, apply, &edit, deadline_ns);
    if (rc == -SKEIN_EFORMAT)
        edit.objection =
            "a node is down or runs an older version; upgrade and start all nodes first";
    if (rc < 0 && edit.objection)
        snprintf(out_why, 512, "%s", edit.objection);
    else if (rc < 0)
        snprintf(out_why, 512, "the partition map may not have been updated: %s",
                 skein_error_text(rc));
    return rc;
}
