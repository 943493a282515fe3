/* SPDX-License-Identifier: Apache-2.0 */
/* The operator's changes to the partition map. */
#include <string.h>

#include "kv/sim/operator/operator.h"

/* Each partition costs the run its heartbeats. */
#define PARTITIONS_MAX 7u

static uint32_t
below(uint32_t limit)
{
    return (uint32_t)(skein_random() % limit);
}

bool
sim_operator_may_change_map(const struct sim_cluster *cluster)
{
    const struct sim_plan *plan = &cluster->plan;
    uint64_t until_ns = SIM_TIME_START + plan->safety_ns / (plan->hot ? 4 : 2);
    return cluster->faults_on && !(plan->calm && cluster->world.now_ns > until_ns);
}

static void
count(struct sim_operator *admin, enum sim_task task, const char *reply)
{
    admin->counts[task] += strcmp(reply, "STARTED") == 0;
}

static void
start_node(void *arg)
{
    struct sim_node *node = arg;
    node->spare = node->held_down = false;
    sim_node_start(node);
}

/* A data node is started first, and attached until the map lists it. */
static bool
attach(struct sim_operator *admin, const struct partition_map *map)
{
    struct sim_cluster *cluster = admin->cluster;
    char peer[SIM_PEER_TEXT_BYTES], reply[OPERATOR_REPLY_BYTES];
    for (uint32_t i = sim_plan_member_count(&cluster->plan); i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (partition_map_node(map, i + 1) || admin->detaching == i + 1 ||
            (node->spare && (!sim_operator_may_change_map(cluster) || below(2))))
            continue;
        if (node->spare)
            operator_act(admin, start_node, node);
        sim_keys_format_peer(node, peer);
        operator_ask(admin, reply, "SKEIN ATTACH %s", peer);
        count(admin, SIM_TASK_ATTACH, reply);
        return true;
    }
    return false;
}

/* At a key of the ledger, so that the new partition has one. */
static void
split(struct sim_operator *admin, const struct partition_map *map)
{
    char reply[OPERATOR_REPLY_BYTES];
    uint32_t slot = operator_ledger_slot(below(ORACLE_LEDGER_KEYS));
    struct partition_bound at = partition_bound_of_number((uint64_t)slot << PARTITION_SLOT_SHIFT);
    uint32_t id = partition_map_owner(map, &at)->id;
    if (below(2))
        operator_ask(admin, reply, "SKEIN SPLIT %u", id);
    else
        operator_ask(admin, reply, "SKEIN SPLIT %u %u", id, slot);
    count(admin, SIM_TASK_SPLIT, reply);
}

/* Whether moving the replica on @from to @to would put a second voter into the zone of @to. */
static bool
crowds_zone(struct partition_map *map, struct partition *one, uint32_t from, uint32_t to)
{
    const char *zone = partition_map_node(map, to)->zone;
    for (uint32_t i = 0; i < one->holder_count; i++) {
        const struct partition_holder *holder = &one->holders[i];
        const struct partition_node *node = partition_map_node(map, holder->node);
        if (holder->node != from && holder->role == PARTITION_VOTER && node &&
            strcmp(node->zone, zone) == 0)
            return partition_holder(one, from)->role == PARTITION_VOTER;
    }
    return false;
}

static void
move(struct sim_operator *admin, struct partition_map *map)
{
    char reply[OPERATOR_REPLY_BYTES];
    struct partition *one = &map->partitions[below(map->count)];
    uint32_t to = 0;
    for (int i = 0; i < 4 && (!to || partition_holder(one, to)); i++)
        to = map->nodes[below(map->node_count)].peer.node;
    if (one->holder_count == 0)
        return;
    uint32_t from = one->holders[below(one->holder_count)].node;
    bool crowds = crowds_zone(map, one, from, to);
    operator_ask(admin, reply, "SKEIN MOVE %u %u %u", one->id, from, to);
    if (crowds && strcmp(reply, "STARTED") == 0)
        admin->crowding_nodes |= UINT64_C(1) << to;
    count(admin, SIM_TASK_MOVE, reply);
}

static void
drain(struct sim_operator *admin, const struct partition_map *map)
{
    char reply[OPERATOR_REPLY_BYTES];
    const struct partition_node *node = &map->nodes[below(map->node_count)];
    if (node->peer.node == admin->detaching)
        return;
    operator_ask(admin, reply, "SKEIN %s %u",
                 node->flags & PARTITION_NODE_DRAINING ? "UNDRAIN" : "DRAIN", node->peer.node);
    count(admin, SIM_TASK_DRAIN, reply);
}

/* Never below the first number of replicas, by which the faults know what they may destroy. */
static void
scale(struct sim_operator *admin, const struct partition_map *map)
{
    char reply[OPERATOR_REPLY_BYTES];
    uint32_t replicas = admin->cluster->plan.replica_count + below(2), readers = below(2);
    uint32_t partitions = map->policy.partition_count;
    partitions += partitions < PARTITIONS_MAX / 2;
    operator_ask(admin, reply,
                 "SKEIN REBALANCE PARTITIONS %u REPLICAS %u READ-REPLICAS %u MOVES %u", partitions,
                 replicas, readers, 1 + below(3));
    count(admin, SIM_TASK_SCALE, reply);
}

static void
take_turn(struct sim_operator *admin)
{
    const struct sim_plan *plan = &admin->cluster->plan;
    struct partition_map *map = sim_newest_map(admin->cluster); /* until this fiber suspends */
    char reply[OPERATOR_REPLY_BYTES];
    uint32_t dice = below(plan->splits ? 4 : 10);
    if (plan->splits && admin->cluster->world.now_ns < plan->faults_from_ns)
        return;
    if (!map && !plan->partitions_by_flag)
        operator_ask(admin, reply, "SKEIN REBALANCE PARTITIONS %u REPLICAS %u READ-REPLICAS %u%s",
                     plan->partition_count, plan->replica_count, plan->read_replica_count,
                     plan->witness && !plan->careless ? " FORCE true" : "");
    if (!map || attach(admin, map) || !sim_operator_may_change_map(admin->cluster) ||
        admin->holds_layout)
        return;
    if (dice < 4 && partition_map_owning_count(map) < PARTITIONS_MAX)
        split(admin, map);
    else if (dice < 7)
        move(admin, map);
    else if (dice < 9)
        drain(admin, map);
    else
        scale(admin, map);
}

void
operator_layout_main(void *arg)
{
    struct sim_operator *admin = arg;
    while (admin->cluster->plan.partitions && !admin->stopping) {
        operator_rest(admin, admin->cluster->plan.layout_gap_ns_max);
        if (!admin->stopping)
            take_turn(admin);
    }
    admin->fiber_count--;
}
