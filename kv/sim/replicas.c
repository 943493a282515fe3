/* SPDX-License-Identifier: Apache-2.0 */
/* The nodes' replicas, as the faults, the oracles and the operator see them from outside. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/partition/internal.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"

static bool
is_open(const struct sim_node *node)
{
    return sim_node_up(node) && node->kv;
}

static struct partition_host *
partitions_of(const struct sim_node *node)
{
    struct partition_shard *first = is_open(node) ? kv_node_partitions(node->kv) : NULL;
    return first ? first->host : NULL;
}

struct replica *
sim_node_group(const struct sim_node *node, uint32_t group)
{
    if (group < node->cluster->plan.group_count) {
        struct replica *root = is_open(node) ? kv_node_replica(node->kv) : NULL;
        return root ? replica_group(root, group) : NULL;
    }
    const struct partition_host *host = partitions_of(node);
    struct replica *replica = NULL;
    for (unsigned i = 0; host && i < host->shard_count && !replica; i++)
        replica = partition_local(host->shards[i], group);
    return replica;
}

uint32_t
sim_node_replicas(const struct sim_node *node, struct sim_replica out_replicas[SIM_NODE_GROUPS_MAX])
{
    const struct partition_host *host = partitions_of(node);
    uint32_t count = 0;
    for (; count < node->cluster->plan.group_count && sim_node_group(node, count); count++)
        out_replicas[count] =
            (struct sim_replica){sim_node_group(node, count), count, node->host->boot};
    for (unsigned i = 0; host && i < host->shard_count; i++) {
        list_for_each (link, &host->shards[i]->part_replicas) {
            const struct part_replica *part_replica = LIST_ENTRY(link, struct part_replica, link);
            /* An earlier replica of the partition may still be closing. */
            if (part_replica->is_home || !part_replica->replica ||
                part_replica_find(host->shards[i], part_replica->id) != part_replica)
                continue;
            skein_assert(count < SIM_NODE_GROUPS_MAX);
            out_replicas[count++] =
                (struct sim_replica){part_replica->replica, part_replica->id,
                                     part_replica->opened_ns + node->host->boot};
        }
    }
    return count;
}

struct partition_map *
sim_node_map(const struct sim_node *node)
{
    const struct partition_host *host = partitions_of(node);
    return host ? host->shards[0]->map : NULL;
}

struct partition_map *
sim_newest_map(const struct sim_cluster *cluster)
{
    struct partition_map *newest = NULL;
    for (uint32_t i = 0; cluster->plan.partitions && i < cluster->plan.node_count; i++) {
        struct partition_map *map = sim_node_map(&cluster->nodes[i]);
        if (map && (!newest || map->epoch > newest->epoch))
            newest = map;
    }
    return newest;
}

struct sim_node *
sim_leader_of(struct sim_cluster *cluster, uint32_t group)
{
    struct sim_node *leader = NULL;
    uint64_t term = 0;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct replica *replica = sim_node_group(&cluster->nodes[i], group);
        if (replica && !cluster->nodes[i].lone && replica_leads(replica) &&
            raft_term(replica->raft) > term) {
            leader = &cluster->nodes[i];
            term = raft_term(replica->raft);
        }
    }
    return leader;
}

bool
sim_partition_is_whole(const struct sim_cluster *cluster, const struct partition *partition)
{
    const struct replica *replicas[PARTITION_HOLDERS_MAX];
    uint32_t count = partition->holder_count;
    for (uint32_t i = 0; i < count; i++) {
        replicas[i] =
            sim_node_group(&cluster->nodes[partition->holders[i].node - 1], partition->id);
        if (!replicas[i] || replicas[i]->phase != REPLICA_RUNNING ||
            replicas[i]->config.count != count)
            return false;
    }
    for (uint32_t i = 0; i < count; i++) {
        bool votes = partition->holders[i].role == PARTITION_VOTER;
        for (uint32_t other = 0; other < count; other++)
            if (!raft_config_is(&replicas[other]->config, replicas[i]->host->raft_id,
                                votes ? RAFT_VOTER : RAFT_LEARNER))
                return false;
    }
    return !partition->moving;
}

static void
describe_partition(const struct partition *partition)
{
    fprintf(stderr, "partition %u: generation=%u moving=%d pruning=%d recovering=%d holders=",
            partition->id, partition->generation, partition->moving, partition->pruning,
            partition->recovering);
    for (uint32_t i = 0; i < partition->holder_count; i++)
        fprintf(stderr, "%u%c", partition->holders[i].node, "VRL"[partition->holders[i].role]);
    fprintf(stderr, "\n");
}

static void
describe_replica(const struct sim_replica *one)
{
    const struct replica *replica = one->replica;
    struct raft_status status = {0};
    if (replica->raft)
        raft_status(replica->raft, &status);
    fprintf(stderr,
            "  group %u: %s disk=%" PRIx64 " leader=%u term=%" PRIu64 " last=%" PRIu64
            " applied=%" PRIu64 " note=\"%s\" members=",
            one->group, replica_phase_name(replica->phase), replica->host->raft_id,
            replica_raft_node(status.leader), status.hard_state.term, status.last_index,
            replica->applied_index, replica->change.status.note);
    for (uint32_t i = 0; i < status.config.count; i++)
        fprintf(stderr, "%s%" PRIx64 "/%u", i ? "," : "", status.config.ids[i],
                status.config.roles[i]);
    fprintf(stderr, "\n");
}

void
sim_describe_replicas(const struct sim_cluster *cluster)
{
    const struct partition_map *map = sim_newest_map(cluster);
    struct sim_replica replicas[SIM_NODE_GROUPS_MAX];
    if (map)
        fprintf(stderr, "map: epoch=%u rebalancing=%d replicas=%u splits=%d\n", map->epoch,
                map->rebalancing, map->policy.replica_count, map->split.pending);
    for (uint32_t i = 0; map && i < map->count + partition_child_count(map); i++)
        describe_partition(i < map->count ? &map->partitions[i]
                                          : partition_child_at(map, i - map->count));
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        const struct partition_node *listed = map ? partition_map_node(map, i + 1) : NULL;
        fprintf(stderr, "node %u: open=%d spare=%d damaged=%d replaced=%d epoch=%u flags=%d %s\n",
                i + 1, is_open(node), node->spare, node->damaged, node->replaced,
                sim_node_map(node) ? sim_node_map(node)->epoch : 0, listed ? listed->flags : -1,
                node->why);
        for (uint32_t k = 0, count = sim_node_replicas(node, replicas); k < count; k++)
            describe_replica(&replicas[k]);
    }
}
