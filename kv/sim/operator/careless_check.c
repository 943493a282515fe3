/* SPDX-License-Identifier: Apache-2.0 */
/* The oracles of careless.h. The oracles of every other run apply too. */
#include <stdlib.h>
#include <string.h>

#include "replica/fence.h"
#include "kv/sim/operator/careless.h"
#include "replica/replica.h"

#define LOOK_NS (50 * MS_NS)
#define FOLLOW_NS (2 * SECOND_NS)
/* The other oracles' knowledge of a group's members may be this old, which is a few of their
 * checks. */
#define KNOWN_NS (300 * MS_NS)
/* The longest outage that is tolerated. It allows for an election, a client's timeout and a change
 * of members, one after another. */
#define OUTAGE_NS_MAX (12 * SECOND_NS)
/* The leader counts a node as down for some seconds after it has returned. */
#define STEADY_NS (5 * SECOND_NS)

/* ---- a change that is reported as done has taken effect ---- */

static bool
has_role(const struct replica *replica, uint32_t node, uint8_t role)
{
    int at = members_find(replica, node);
    return at >= 0 && (replica->config.roles[at] & role);
}

static bool
is_as_named(const struct replica *replica, const struct replica_peer *named)
{
    const struct replica_peer *listed = roster_find(members_roster(replica), named->node);
    return listed && (named->addr.port == 0 || peer_same_place(listed, named)) &&
           (!replica_key_is_set(&named->key) || skein_public_key_equal(&listed->key, &named->key));
}

static bool
is_done_for(const struct replica *replica, const struct replica_change *change, uint32_t place)
{
    const struct replica_peer *named = &change->peers[place];
    switch (change->kind) {
    case REPLICA_ADD:
    case REPLICA_PROMOTE:
        return is_as_named(replica, named) && has_role(replica, named->node, RAFT_VOTER);
    case REPLICA_ADD_LEARNER:
    case REPLICA_DEMOTE:
        return is_as_named(replica, named) && has_role(replica, named->node, RAFT_LEARNER);
    case REPLICA_REMOVE:
        return !roster_find(members_roster(replica), named->node);
    case REPLICA_REPLACE:
        return place == 0 ? !roster_find(members_roster(replica), named->node)
                          : is_as_named(replica, named);
    case REPLICA_SET:
        return is_as_named(replica, named) && has_role(replica, named->node, RAFT_VOTER) &&
               members_roster(replica)->count == change->peer_count;
    case REPLICA_MOVE:
        break;
    }
    skein_unreachable();
}

/* The replica that has begun the change @id, while it still leads and has begun no other. */
static const struct replica *
find_change(const struct sim_cluster *cluster, uint64_t id)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct replica *replica = sim_node_group(&cluster->nodes[i], 0);
        if (replica && replica->change.status.id == id && replica_leads(replica) &&
            replica->change.term == raft_term(replica->raft))
            return replica;
    }
    return NULL;
}

/* Updates the key in @named if that member has rotated its key during the change. The leader
 * records a rotation even while a change runs, and the old key has endorsed the new one. So the
 * change may correctly end with a key other than the one that the request named. */
static void
follow_rotation(const struct sim_cluster *cluster, const struct replica *replica,
                const struct roster *before, struct replica_peer *named)
{
    const struct replica_peer *old = roster_find(before, named->node);
    const struct replica_peer *listed = roster_find(members_roster(replica), named->node);
    if (!old || !listed || named->node > cluster->plan.node_count ||
        !replica_key_is_set(&named->key))
        return;
    const struct sim_node *node = &cluster->nodes[named->node - 1];
    if (skein_public_key_equal(&named->key, &old->key) &&
        skein_public_key_equal(&named->key, &node->previous_secret.public_key) &&
        skein_public_key_equal(&listed->key, &node->key))
        named->key = node->key;
}

void
careless_check_change(struct sim_operator *admin, const struct replica_change *change,
                      const struct roster *before, const char *reply)
{
    uint64_t until_ns = skein_deadline_in(sim_stretch_ns(&admin->cluster->plan, FOLLOW_NS));
    const struct replica *replica;
    if (strncmp(reply, "STARTED ", 8) != 0)
        return;
    uint64_t id = strtoull(reply + 8, NULL, 16);
    while ((replica = find_change(admin->cluster, id)) && skein_now_ns() < until_ns &&
           replica->change.status.state == REPLICA_CHANGE_RUNNING)
        operator_nap(LOOK_NS);
    if (!replica || replica->change.status.state != REPLICA_CHANGE_DONE)
        return;
    admin->cluster->member_changes++;
    struct replica_change meant = *change;
    for (uint32_t i = 0; i < meant.peer_count; i++)
        follow_rotation(admin->cluster, replica, before, &meant.peers[i]);
    for (uint32_t i = 0; i < change->peer_count; i++)
        if (!is_done_for(replica, &meant, i))
            sim_violation(admin->cluster, SIM_SAFETY,
                          "a change of members of kind %d is called done, but not for node %u",
                          (int)change->kind, change->peers[i].node);
}

static const struct replica *
newest_root(const struct sim_cluster *cluster)
{
    const struct replica *newest = NULL;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct replica *root = sim_node_group(&cluster->nodes[i], 0);
        if (root && (!newest || fence_map(root, NULL) > fence_map(newest, NULL)))
            newest = root;
    }
    return newest;
}

uint32_t
careless_stored_epoch(const struct sim_cluster *cluster)
{
    return newest_root(cluster) ? fence_map(newest_root(cluster), NULL) : 0;
}

/* Checks with @is_so that an operator's accepted command shows in the newest partition map. The
 * node that answered has installed the map that it stored, unless it has crashed since. */
void
careless_check_order(struct sim_operator *admin, uint32_t epoch, const char *order,
                     bool (*is_so)(struct partition_map *map, const uint32_t *numbers),
                     const uint32_t *numbers)
{
    struct partition_map *map = sim_newest_map(admin->cluster);
    bool is_complete = admin->cluster->plan.faults_none;
    for (uint32_t i = 0; i < admin->cluster->plan.node_count; i++)
        is_complete &=
            admin->cluster->world.now_ns >
            admin->careless->nodes[i].touched_ns + sim_stretch_ns(&admin->cluster->plan, FOLLOW_NS);
    uint32_t now_epoch = map ? map->epoch : 0;
    if (now_epoch > epoch + 1 || (now_epoch <= epoch && !is_complete))
        return;
    if (now_epoch == epoch + 1 && !is_complete &&
        careless_stored_epoch(admin->cluster) != now_epoch)
        return;
    if (!map || !is_so(map, numbers))
        sim_violation(admin->cluster, SIM_SAFETY, "%.100s was accepted, but the map lacks it",
                      order);
}

/* ---- the cluster serves ---- */

/* Whether an operator has stopped @node, long enough ago for the oracles' view of the members to be
 * current. The node must also still be held down, because the end of the faults starts every node,
 * even one that an operator means to keep down. */
static bool
is_stopped(const struct sim_operator *admin, uint32_t node)
{
    uint64_t stopped_ns = admin->careless->nodes[node - 1].stopped_ns;
    return stopped_ns &&
           admin->cluster->world.now_ns >
               stopped_ns + sim_stretch_ns(&admin->cluster->plan, KNOWN_NS) &&
           admin->cluster->nodes[node - 1].held_down;
}

/* Checks only that the operators' own stops leave enough voters, because faults may take any other
 * node away as well. */
static void
check_voters(struct sim_operator *admin, uint32_t group, const struct raft_config *config,
             enum raft_member half)
{
    uint32_t voter_count = 0, left_count = 0, copy_count = 0, stopped = 0;
    for (uint32_t i = 0; i < config->count; i++) {
        uint32_t node = replica_raft_node(config->ids[i]);
        if (!(config->roles[i] & half))
            continue;
        voter_count++;
        if (is_stopped(admin, node)) {
            stopped = node;
            continue;
        }
        left_count++;
        copy_count += !(config->roles[i] & RAFT_WITNESS);
    }
    if (stopped && (2 * left_count <= voter_count || copy_count == 0))
        sim_violation(admin->cluster, SIM_SAFETY,
                      "node %u was stopped under a reservation, and group %u has only %u of its %u "
                      "voters left, %u with data",
                      stopped, group, left_count, voter_count, copy_count);
}

/* Whether a Raft group with only one or two voters needs a voter that is restarting to rotate its
 * key. That can stall the group, because kv/sim/keys.c rotates keys without asking can-stop. */
static bool
needs_rotating_node(const struct sim_cluster *cluster, const struct raft_config *config)
{
    for (uint32_t i = 0; i < config->count && raft_config_count(config, RAFT_VOTER) < 3; i++)
        if ((config->roles[i] & RAFT_VOTER) &&
            cluster->nodes[replica_raft_node(config->ids[i]) - 1].rotates)
            return true;
    return false;
}

/* **Returns** whether the group is stalled by a key rotation. */
static bool
check_group(struct sim_operator *admin, uint32_t group, const struct oracle_group *known)
{
    check_voters(admin, group, &known->members, RAFT_VOTER);
    check_voters(admin, group, &known->members, RAFT_OUTGOING);
    return needs_rotating_node(admin->cluster, &known->members);
}

/* **Returns** as check_group, for any group. */
static bool
check_stops(struct sim_operator *admin)
{
    bool is_excused = false;
    const struct sim_oracle *oracle = admin->cluster->oracle;
    const struct partition_map *map = sim_newest_map(admin->cluster);
    for (uint32_t group = 0; group < admin->cluster->plan.group_count; group++)
        is_excused |= check_group(admin, group, &oracle->groups[group]);
    for (uint32_t i = 0; map && i < map->count; i++) {
        uint32_t id = map->partitions[i].id;
        if (id >= map->home_count && id < oracle->part_replica_count && oracle->part_replicas[id])
            is_excused |= check_group(admin, id, oracle->part_replicas[id]);
    }
    return is_excused;
}

/* Checks that the cluster keeps serving in a run without faults, by reading the ledger repeatedly.
 * Such a read needs a majority in each partition that has one of the ledger's keys. */
void
operator_careless_probe_main(void *arg)
{
    struct sim_operator *admin = arg;
    struct sim_cluster *cluster = admin->cluster;
    uint64_t values[ORACLE_LEDGER_KEYS];
    admin->careless->served_ns = cluster->world.now_ns;
    while (cluster->plan.faults_none && !admin->stopping) {
        uint64_t begun_ns = cluster->world.now_ns;
        struct kv_client *client = operator_connect(admin, 0);
        if (client && operator_read_ledger(admin, client, values)) {
            admin->careless->served_ns = begun_ns;
            admin->careless->excused_ns = 0;
        }
        if (client)
            kv_client_close(client);
        if (cluster->world.now_ns > admin->careless->served_ns + admin->careless->excused_ns +
                                        sim_stretch_ns(&admin->cluster->plan, OUTAGE_NS_MAX))
            sim_violation(
                cluster, SIM_LIVENESS,
                "without any fault, the operators have stopped the cluster for %u s",
                (unsigned)(sim_stretch_ns(&admin->cluster->plan, OUTAGE_NS_MAX) / SECOND_NS));
        operator_nap(10 * LOOK_NS);
    }
    admin->careless->served_ns = UINT64_MAX;
    admin->fiber_count--;
}

/* ---- the cluster keeps its number of replicas ---- */

static void
note_nodes(struct sim_operator *admin)
{
    struct sim_cluster *cluster = admin->cluster;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        struct careless_node *state = &admin->careless->nodes[i];
        if (!node->spare && (!sim_node_up(node) || !node->kv || state->is_claimed))
            state->touched_ns = cluster->world.now_ns;
    }
}

/* Checks that no command removes a working node which is needed for the configured number of
 * replicas. */
static void
check_copies(struct sim_operator *admin)
{
    struct careless *careless = admin->careless;
    const struct partition_map *map = sim_newest_map(admin->cluster);
    uint64_t now_ns = admin->cluster->world.now_ns;
    uint32_t mask = 0;
    if (!map)
        return;
    for (uint32_t i = 0; i < map->node_count; i++)
        if (partition_node_may_vote(&map->nodes[i]))
            mask |= 1u << map->nodes[i].peer.node;
    if (careless->replica_count != map->policy.replica_count || careless->voter_mask == 0)
        careless->policy_ns = now_ns;
    uint32_t dropped = careless->voter_mask & ~mask, count = (uint32_t)__builtin_popcount(mask);
    bool was_enough = (uint32_t)__builtin_popcount(careless->voter_mask) >= careless->replica_count;
    careless->voter_mask = mask;
    careless->replica_count = map->policy.replica_count;
    if (!dropped || !was_enough || count >= careless->replica_count ||
        now_ns < careless->policy_ns + sim_stretch_ns(&admin->cluster->plan, STEADY_NS))
        return;
    uint32_t node = (uint32_t)__builtin_ctz(dropped);
    if (now_ns > careless->nodes[node - 1].touched_ns +
                     sim_stretch_ns(&admin->cluster->plan, STEADY_NS) &&
        !admin->cluster->nodes[node - 1].is_misnamed)
        sim_violation(admin->cluster, SIM_SAFETY,
                      "node %u was taken away, and only %u nodes are left for %u replicas", node,
                      count, careless->replica_count);
}

bool
sim_careless_has_copies(const struct partition_map *map)
{
    uint32_t wanted = map->policy.replica_count, node_count = 0;
    for (uint32_t i = 0; i < map->node_count; i++)
        node_count += partition_node_may_vote(&map->nodes[i]);
    if (wanted == 0 || wanted > node_count)
        wanted = node_count;
    for (uint32_t i = 0; i < map->count; i++) {
        const struct partition *partition = &map->partitions[i];
        uint32_t count = 0;
        for (uint32_t h = 0; h < partition->holder_count; h++)
            count += partition->holders[h].role == PARTITION_VOTER;
        if (!partition_is_home(map, partition) && count < wanted)
            return false;
    }
    return true;
}

void
operator_careless_check_main(void *arg)
{
    struct sim_operator *admin = arg;
    while (!admin->stopping) {
        note_nodes(admin);
        uint64_t looked_ns = admin->cluster->world.now_ns;
        bool is_excused = check_stops(admin);
        /* Check this only without faults, because a node that is cut off or paused counts as down,
         * and may be removed. */
        if (admin->cluster->plan.faults_none)
            check_copies(admin);
        operator_nap(2 * LOOK_NS);
        if (is_excused)
            admin->careless->excused_ns += admin->cluster->world.now_ns - looked_ns;
    }
    admin->fiber_count--;
}
