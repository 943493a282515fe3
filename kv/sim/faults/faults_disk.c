/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/map/map.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"

uint32_t
sim_faults_lost_count(const struct sim_cluster *cluster)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        count += cluster->nodes[i].damaged || cluster->nodes[i].replaced;
    return count;
}

/* How many nodes may lack data at a time. A cluster with a witness allows one fewer, because the
 * witness acknowledges entries without keeping a copy. */
static uint32_t
lost_count_max(const struct sim_plan *plan)
{
    uint32_t count = (plan->founder_count - 1) / 2;
    count -= plan->witness && count > 0;
    if (plan->partitions && count > (plan->replica_count - 1) / 2)
        count = (plan->replica_count - 1) / 2;
    return count;
}

/* Whether all @replicas that have a configuration list @voter as a voter. In a joint configuration,
 * it must be a voter in both halves. */
static bool
votes_for_all(const struct replica *voter, const struct replica *const *replicas, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct raft_config *config = &replicas[i]->config;
        if (config->count > 0 && (!raft_config_is(config, voter->host->raft_id, RAFT_VOTER) ||
                                  (raft_config_count(config, RAFT_OUTGOING) > 0 &&
                                   !raft_config_is(config, voter->host->raft_id, RAFT_OUTGOING))))
            return false;
    }
    return voter->config.count > 0;
}

/* Whether a partition has too few actual voters. The map cannot always tell: for a moving partition
 * it lists the future voters, and it may list a member that was replaced and has lost its disk. In
 * these cases the voters are counted from the configurations of the open replicas. */
static bool
lacks_voters(const struct sim_cluster *cluster, const struct partition *partition)
{
    const struct replica *replicas[PARTITION_HOLDERS_MAX];
    uint32_t count = 0, voter_count = 0;
    if (partition->holder_count == 0 || !(partition->moving || cluster->plan.replaces))
        return false;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        const struct sim_node *node = &cluster->nodes[partition->holders[i].node - 1];
        replicas[count] = sim_node_group(node, partition->id);
        count += replicas[count] != NULL;
    }
    for (uint32_t i = 0; i < count; i++)
        voter_count += votes_for_all(replicas[i], replicas, count);
    return voter_count < cluster->plan.replica_count;
}

/* Whether a partition has too few voters, as it does after a recovery until the planner has added
 * replicas one by one. */
static bool
has_thin_partition(const struct sim_cluster *cluster)
{
    const struct partition_map *map = sim_newest_map(cluster);
    for (uint32_t i = 0; map && i < map->count; i++) {
        const struct partition *partition = &map->partitions[i];
        uint32_t count = 0;
        for (uint32_t h = 0; h < partition->holder_count; h++)
            count += partition->holders[h].role != PARTITION_LEARNER;
        if ((count > 0 && count < cluster->plan.replica_count) || lacks_voters(cluster, partition))
            return true;
    }
    return false;
}

bool
sim_faults_may_lose(const struct sim_node *node)
{
    const struct sim_cluster *cluster = node->cluster;
    return cluster->faults_on && !node->damaged && !node->replaced && !node->spare &&
           !sim_operator_is_busy(cluster) && !has_thin_partition(cluster) &&
           sim_faults_lost_count(cluster) < lost_count_max(&cluster->plan);
}

uint64_t
sim_faults_restart_ns(struct sim_cluster *cluster)
{
    return sim_chance(&cluster->world, 600)
               ? sim_draw(&cluster->world, 1 * MS_NS, 100 * MS_NS)
               : sim_faults_span_ns(cluster, 100 * MS_NS, 5 * SECOND_NS);
}

void
sim_faults_disk_calm(struct sim_node *node)
{
    const struct sim_rates *always = &node->cluster->plan.always;
    *sim_disk_faults(node->host->disk) =
        (struct sim_disk_faults){.slow_factor = 1,
                                 .is_steady = node->cluster->plan.calm,
                                 .read_error_per_mille = always->read_error,
                                 .write_error_per_mille = always->write_error,
                                 .sync_error_per_mille = always->sync_error};
    sim_disk_faults(node->host->disk)->sync_delay_ns =
        sim_spells_sync_delay_ns(node->cluster, node->host->number);
    node->host->memory_error_per_mille = always->memory_error;
}

/* The chance that a write of @replica fails. It is highest for the write that would complete a
 * repair. */
static uint32_t
aimed_error_per_mille(const struct replica *replica)
{
    if (!replica || !replica->raft)
        return 0;
    if (replica->repairing && !raft_repairing(replica->raft))
        return 600;
    return replica->repairing || raft_snapshot_pending(replica->raft) ? 50 : 0;
}

void
sim_faults_aim_at_write(struct sim_node *node)
{
    const struct sim_plan *plan = &node->cluster->plan;
    for (uint32_t group = 0; plan->aimed_errors && group < plan->group_count; group++) {
        uint32_t per_mille = aimed_error_per_mille(sim_node_group(node, group));
        if (per_mille > 0 && sim_chance(&node->cluster->world, per_mille))
            sim_disk_faults(node->host->disk)->next_write_fails = true;
    }
}

/* Corrupts the disk while the machine is off, by a flipped bit or a misdirected write. The node's
 * reaction is seen when it starts again. */
static bool
damage(struct sim_node *node, bool (*one)(struct sim_disk *disk, char *out_path, size_t path_bytes),
       uint64_t count)
{
    struct sim_cluster *cluster = node->cluster;
    char where[256];
    if (!sim_faults_may_lose(node))
        return false;
    sim_node_crash(node, true, sim_faults_restart_ns(cluster));
    if (node->host->state != SIM_HOST_DOWN)
        return false;
    for (uint64_t i = 0; i < count; i++) {
        if (!one(node->host->disk, where, sizeof(where)))
            return node->damaged;
        node->damaged = true;
        sim_trace_text(&cluster->world.trace, node->host->number, "flip", "%s", where);
    }
    return true;
}

/* Draws how many places of the disk are damaged: usually one, and sometimes many. */
static uint64_t
draw_places(struct sim_world *world)
{
    return sim_chance(world, 300) ? sim_draw(world, 2, 12) : 1;
}

static bool
wipe(struct sim_node *node)
{
    if (!sim_faults_may_lose(node) || !node->kv)
        return false;
    sim_node_lose_disk(node);
    return true;
}

void
sim_faults_mend(struct sim_cluster *cluster, uint32_t per_mille)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (!node->damaged || sim_node_repairing(node) || !sim_chance(&cluster->world, per_mille))
            continue;
        sim_node_crash(node, true, 0);
        sim_node_replace_disk(node);
        sim_event_at(&cluster->world, &node->restart_event,
                     cluster->world.now_ns + sim_faults_restart_ns(cluster));
    }
}

bool
sim_faults_on_disk(struct sim_node *node, enum sim_fault fault)
{
    struct sim_world *world = &node->cluster->world;
    struct sim_disk_faults *disk = sim_disk_faults(node->host->disk);
    if (fault == SIM_FAULT_FLIP)
        return damage(node, sim_disk_flip_bit, draw_places(world));
    if (fault == SIM_FAULT_MISDIRECT)
        return damage(node, sim_disk_misdirect, draw_places(world));
    if (fault == SIM_FAULT_ROT)
        return damage(node, sim_disk_rot, 1);
    if (fault == SIM_FAULT_WIPE)
        return wipe(node);
    if (fault == SIM_FAULT_DISK_ERRORS) {
        disk->write_error_per_mille += (uint32_t)sim_draw(world, 0, 30);
        disk->sync_error_per_mille += (uint32_t)sim_draw(world, 0, 100);
        disk->read_error_per_mille += (uint32_t)sim_draw(world, 0, 10);
    } else if (fault == SIM_FAULT_DISK_FULL) {
        disk->capacity_bytes = sim_disk_used_bytes(node->host->disk) + sim_draw(world, 0, 1 << 19);
    } else if (fault == SIM_FAULT_DISK_SLOW) {
        disk->slow_factor = (uint32_t)sim_draw(world, 5, 500);
    } else {
        skein_assert(fault == SIM_FAULT_MEMORY);
        node->host->memory_error_per_mille += (uint32_t)sim_draw(world, 1, 200);
    }
    return true;
}
