/* SPDX-License-Identifier: Apache-2.0 */
/* A cluster that calls itself healthy survives the loss of any one voter, and a cluster in which
 * nothing has gone wrong calls itself healthy. */
#include <string.h>

#include "base/amount.h"
#include "cluster/admin/health/health.h"
#include "kv/sim/distances.h"
#include "kv/sim/operator/operator.h"
#include "kv/sim/oracle/oracle.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"

#define PAUSE_NS_MAX (6 * SECOND_NS)
/* Nodes are assigned to the zones round-robin, by their numbers (kv/sim/node.c). */
#define ZONE_COUNT 3u

/* A Raft group that one more failure would stop. It has no padding, and is compared as a whole. */
struct weakness {
    uint64_t group, voter_count, running_count;
    uint64_t running_ids, life_count, map_epoch; /* sums that change with the situation */
};

/* Whether @node runs the replica of @group with @raft_id. A process that is starting or stopping
 * counts as running, because it may answer although the simulator cannot inspect it. */
static bool
runs(const struct sim_node *node, uint32_t group, uint64_t raft_id)
{
    const struct replica *replica = sim_node_group(node, group);
    if (!sim_node_up(node) || !node->kv)
        return sim_node_up(node);
    return replica && replica->host->raft_id == raft_id;
}

/* Returns all zeros unless one more failure would stop @group. */
static struct weakness
weakness_of(struct sim_cluster *cluster, uint32_t group)
{
    const struct sim_node *leader = sim_leader_of(cluster, group);
    const struct raft_config *config = leader ? &sim_node_group(leader, group)->config : NULL;
    struct weakness found = {.group = group};
    for (uint32_t i = 0; config && i < config->count; i++) {
        const struct sim_node *node = &cluster->nodes[replica_raft_node(config->ids[i]) - 1];
        if (!(config->roles[i] & RAFT_VOTER))
            continue;
        found.voter_count++;
        found.life_count += node->crashes + node->exits;
        if (runs(node, group, config->ids[i])) {
            found.running_count++;
            found.running_ids += config->ids[i];
        }
    }
    bool is_weak = config && 2 * found.running_count <= found.voter_count + 2;
    return is_weak ? found : (struct weakness){0};
}

static struct weakness
find_weakness(struct sim_node *judge)
{
    struct sim_cluster *cluster = judge->cluster;
    const struct partition_map *map = sim_node_map(judge);
    struct weakness found = {0};
    for (uint32_t group = 0; group < cluster->plan.group_count && !found.voter_count; group++)
        found = weakness_of(cluster, group);
    for (uint32_t i = 0; map && i < map->count && !found.voter_count; i++)
        found = weakness_of(cluster, map->partitions[i].id);
    found.map_epoch = map ? map->epoch : 0;
    return found;
}

/* Whether some partition has a read replica in a zone where it has no voter. The operator may have
 * put the read replica on the zone's only undrained node. The zone then cannot get a voter, and the
 * health report is right to warn. */
static bool
has_zone_with_only_reader(const struct partition_map *map)
{
    for (uint32_t i = 0; map && i < map->count; i++) {
        const struct partition *partition = &map->partitions[i];
        uint32_t voting = 0, reading = 0;
        for (uint32_t k = 0; k < partition->holder_count; k++) {
            const struct partition_holder *holder = &partition->holders[k];
            uint32_t zone = 1u << holder->node % ZONE_COUNT;
            voting |= holder->role == PARTITION_VOTER ? zone : 0;
            reading |= holder->role == PARTITION_LEARNER ? zone : 0;
        }
        if (reading & ~voting)
            return true;
    }
    return false;
}

/* The operator may also move a voter into a zone that has one, and the cluster obeys. Returns
 * whether some zone has the majority of a partition, and such a move explains every case. */
static bool
are_zones_crowded_by_hand(const struct sim_operator *admin, const struct partition_map *map)
{
    bool is_crowded = false;
    for (uint32_t i = 0; admin && i < map->count; i++) {
        const struct partition *partition = &map->partitions[i];
        uint32_t counts[ZONE_COUNT] = {0}, voter_count = 0;
        uint64_t nodes[ZONE_COUNT] = {0};
        for (uint32_t k = 0; k < partition->holder_count; k++) {
            const struct partition_holder *holder = &partition->holders[k];
            if (holder->role != PARTITION_VOTER)
                continue;
            voter_count++;
            counts[holder->node % ZONE_COUNT]++;
            nodes[holder->node % ZONE_COUNT] |= UINT64_C(1) << holder->node;
        }
        for (uint32_t zone = 0; voter_count >= ZONE_COUNT && zone < ZONE_COUNT; zone++) {
            if (2 * counts[zone] <= voter_count)
                continue;
            if (!(nodes[zone] & admin->crowding_nodes))
                return false;
            is_crowded = true;
        }
    }
    return is_crowded;
}

static uint32_t
count_possible_voters(const struct partition_map *map)
{
    const uint32_t unfit = PARTITION_NODE_DRAINING | PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA |
                           PARTITION_NODE_LEARNER;
    uint32_t count = 0;
    for (uint32_t i = 0; i < map->node_count; i++)
        count += !(map->nodes[i].flags & unfit);
    return count;
}

/* Whether the operator has chosen a layout that deserves the warning @code. For example, it may ask
 * for more replicas than there are nodes to hold them. */
static bool
is_due_to_layout(struct sim_node *node, const char *code)
{
    const struct partition_map *map = sim_node_map(node);
    if (!map)
        return false;
    if (strcmp(code, "missing_copies") == 0)
        return count_possible_voters(map) < map->policy.replica_count;
    if (strcmp(code, "no_redundancy") == 0)
        return count_possible_voters(map) < 3 || map->policy.replica_count < 3;
    return strcmp(code, "zone_majority") == 0 &&
           (has_zone_with_only_reader(map) || are_zones_crowded_by_hand(node->cluster->admin, map));
}

/* A crash in the last step of a split leaves a quarantined copy, until an operator deletes it. */
static bool
is_due_to_outage(const struct sim_node *node, const char *code)
{
    return strcmp(code, "quarantined") == 0 && sim_outage_has_begun(node->cluster);
}

static void
expect_ok(struct sim_node *node, const struct health *health)
{
    for (size_t i = 0; i < json_array_size(health->problems); i++) {
        const json_t *problem = json_array_get(health->problems, i);
        const char *severity = json_string_value(json_object_get(problem, "severity"));
        const char *code = json_string_value(json_object_get(problem, "code"));
        if (strcmp(severity, "notice") == 0 || is_due_to_layout(node, code) ||
            is_due_to_outage(node, code))
            continue;
        sim_violation(node->cluster, SIM_LIVENESS,
                      "without any fault, node %u calls the cluster %s: %s", node->host->number,
                      health_verdict(health),
                      json_string_value(json_object_get(problem, "message")));
        return;
    }
}

/* How long a failure can remain unknown to @node. The store asks every replica when it judges.
 * Without the partitions' transport, as in a program that uses only skein/replica.h, a node has to
 * wait until the last message of the failed member has arrived and expired. */
static uint64_t
unaware_ns(const struct sim_node *node)
{
    const struct sim_plan *plan = &node->cluster->plan;
    uint64_t lapse_ns = 0;
    if (sim_plan_has_operator(plan) || !sim_node_group(node, 0))
        return 0;
    for (uint32_t number = 1; number <= plan->node_count; number++)
        if (number != node->host->number)
            lapse_ns = amount_max(lapse_ns, replica_lapse_ns(sim_node_group(node, 0), number));
    return plan->round_trip_ns_max + lapse_ns;
}

/* A health report takes time, so only a weakness that lasts from its start to its end counts. */
void
sim_oracle_health(struct sim_node *node, struct skein_admin *admin)
{
    uint64_t pause_ns_max = sim_stretch_ns(&node->cluster->plan, PAUSE_NS_MAX);
    while (skein_sleep(skein_deadline_in(skein_random() % pause_ns_max)) == 0) {
        const struct weakness before = find_weakness(node);
        uint64_t wait_ns = before.voter_count ? unaware_ns(node) : 0;
        if (wait_ns > 0 && skein_sleep(skein_deadline_in(wait_ns)) != 0)
            return;
        bool was_calm = oracle_is_calm(node->cluster);
        struct health *health = health_open(admin);
        const struct weakness after = find_weakness(node);
        uint32_t voter_count = 0;
        for (uint32_t i = 0; i < health->members.count; i++)
            voter_count += (health->members.items[i].roles & RAFT_VOTER) != 0;
        bool is_healthy = health->figures.problem_count == 0 && voter_count > 1;
        if (was_calm && oracle_is_calm(node->cluster) && !skein_cancelled())
            expect_ok(node, health);
        health_close(health);
        if (is_healthy && before.voter_count && memcmp(&before, &after, sizeof before) == 0)
            sim_violation(node->cluster, SIM_SAFETY,
                          "node %u calls the cluster healthy, though group %" PRIu64
                          " has only %" PRIu64 " running voters of %" PRIu64,
                          node->host->number, before.group, before.running_count,
                          before.voter_count);
    }
}
