/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A majority loses its disks, and the operator follows docs/store/by-hand.md. The disaster waits
 * for an instant at which a survivor has every committed entry, so nothing may be lost.
 *
 * The operator also makes mistakes. A lost node returns with its disk, the emptied nodes are first
 * started as founders, and the recovery runs under a slow clock.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "raft/internal.h"
#include "replica/recovery/quorum_rescue.h"
#include "kv/sim/operator/operator.h"
#include "replica/replica.h"
#include "skein/file.h"

#define POLL_NS (200 * MS_NS)
#define SETTLE_NS (6 * SECOND_NS)
#define LOST_MAX 32u

struct disaster {
    struct sim_operator *admin;
    uint32_t victims;                    /* bits, by number */
    uint32_t learners;                   /* those of them that had no vote in the root */
    uint32_t lost[LOST_MAX], lost_count; /* partitions without a majority */
    uint64_t lineages[LOST_MAX];
    struct sim_node *survivor; /* of the root */
    bool empties_founders;     /* the recovery has not begun yet */
};

/* Otherwise a node that is down might have led in a later term. */
static bool
all_are_up(const struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        if (!node->spare && (!sim_node_up(node) || !node->kv || node->host->dying))
            return false;
    }
    return true;
}

/* Whether the disk of @node has everything that is committed in @group. */
static bool
has_everything(const struct sim_node *node, uint32_t group)
{
    struct sim_cluster *cluster = node->cluster;
    const struct sim_node *leading = sim_leader_of(cluster, group);
    const struct replica *own = sim_node_group(node, group);
    if (!leading || !own || own->phase != REPLICA_RUNNING || own->repairing || own->load ||
        witness_is_self(own) || raft_snapshot_pending(own->raft))
        return false;
    const struct raft *leader = sim_node_group(leading, group)->raft;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct replica *other = sim_node_group(&cluster->nodes[i], group);
        if (other && other->raft && raft_term(other->raft) > raft_term(leader))
            return false;
    }
    uint64_t commit = leader->log.commit;
    return own->raft->log.stable >= commit &&
           raft_entry_term(own->raft, commit) == raft_term(leader);
}

static bool
await_disaster(struct disaster *disaster, void (*strike)(void *arg), uint64_t patience_ns)
{
    uint64_t end_ns = skein_deadline_in(patience_ns);
    while (!disaster->victims && disaster->admin->cluster->faults_on && skein_now_ns() < end_ns) {
        operator_nap(20 * MS_NS);
        operator_act(disaster->admin, strike, disaster);
    }
    return disaster->victims != 0;
}

static void
await_rejoined(const struct sim_operator *admin)
{
    while (sim_faults_lost_count(admin->cluster) > 0)
        operator_nap(POLL_NS);
}

/* ---- the root ---- */

/* skein cluster recover --accept-loss */
static int
rescue(struct sim_node *node)
{
    struct kv_machine_config machine = {
        .store = node->store, .data_dir = node->data_dir, .out_why = node->why};
    const struct rescue_options options = {
        .data_dir = node->data_dir,
        .machine_ops = node->store == KV_STORE_LMDB ? &kv_machine_disk_ops : &kv_machine_ops,
        .machine_config = &machine,
        .confirmed = true};
    struct rescue_report report;
    int rc = rescue_run(&options, &report, node->why);
    rescue_report_deinit(&report);
    if (rc == 0)
        operator_set_clock(node, 0);
    return rc;
}

/* Everything goes but the folder "partitions". */
static int
empty_root(struct sim_node *node)
{
    struct skein_names names = {0};
    char path[300];
    int rc = skein_file_list(node->data_dir, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        snprintf(path, sizeof path, "%s/%.256s", node->data_dir, names.names[i]);
        if (strcmp(names.names[i], "partitions") != 0)
            rc = skein_file_remove_tree(path);
    }
    skein_names_deinit(&names);
    if (rc == 0)
        rc = skein_file_sync_directory(node->data_dir);
    if (rc < 0)
        snprintf(node->why, sizeof node->why, "the operator cannot empty the directory");
    return rc;
}

static bool
makes_mistake(struct sim_cluster *cluster, enum sim_task task)
{
    bool makes = sim_chance(&cluster->world, cluster->plan.task_per_mille[task]);
    cluster->admin->counts[task] += makes;
    return makes;
}

/* Stops all members, recovers the survivor, and empties the others except @returning. */
static void
recover(struct disaster *disaster, const struct sim_node *returning)
{
    struct sim_cluster *cluster = disaster->admin->cluster;
    /* A recovery takes a person longer than any message is on its way. */
    sim_links_forget(&cluster->links);
    disaster->admin->recovers = true;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (!(disaster->victims >> (i + 1) & 1))
            continue;
        sim_node_crash(node, true, sim_faults_restart_ns(cluster));
        node->replaced = node != disaster->survivor;
        node->late = true;
        node->ticket_bytes = 0;
        if (node == returning)
            node->stray_remedy = empty_root;
        else
            node->tool = node == disaster->survivor ? rescue : empty_root;
    }
    /* The faults spread a clock that is ahead to other nodes, so this one is only ever behind. */
    if (makes_mistake(cluster, SIM_TASK_WRONG_CLOCK))
        operator_set_clock(disaster->survivor, -OPERATOR_CLOCK_ERROR_NS);
}

static void
recover_at_last(void *disaster)
{
    recover(disaster, NULL);
}

/* The emptied nodes start with their usual flags, and must neither found a cluster nor join one. */
static void
empty_founders(struct disaster *disaster)
{
    struct sim_cluster *cluster = disaster->admin->cluster;
    disaster->empties_founders = true;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (!(disaster->victims >> (i + 1) & 1) || node == disaster->survivor)
            continue;
        sim_node_crash(node, true, sim_faults_restart_ns(cluster));
        node->tool = empty_root;
        node->replaced = true;
    }
}

static void
strike_root(void *arg)
{
    struct disaster *disaster = arg;
    struct sim_cluster *cluster = disaster->admin->cluster;
    uint32_t member_count = sim_plan_member_count(&cluster->plan);
    struct sim_node *survivor = &cluster->nodes[sim_draw(&cluster->world, 0, member_count - 1)];
    bool possible = cluster->faults_on && all_are_up(cluster);
    for (uint32_t group = 0; possible && group < cluster->plan.group_count; group++)
        possible = has_everything(survivor, group);
    if (!possible)
        return;
    const struct roster members = *members_roster(sim_node_group(survivor, 0));
    /* A machine that is on its way in or out would miss the recovery. */
    for (uint32_t i = 0; i < member_count; i++)
        if (cluster->nodes[i].older || cluster->nodes[i].spare == !!roster_find(&members, i + 1))
            return;
    const struct raft_config *config = &sim_node_group(survivor, 0)->config;
    for (uint32_t i = 0; i < config->count; i++)
        if (config->roles[i] == RAFT_LEARNER)
            disaster->learners |= 1u << replica_raft_node(config->ids[i]);
    sim_trace_text(&cluster->world.trace, survivor->host->number, "fault", "the root's survivor");
    disaster->survivor = survivor;
    for (uint32_t i = 0; i < members.count; i++)
        disaster->victims |= 1u << members.peers[i].node;
    /* A majority that returns would serve until it meets its successor, and founders that do not
     * list the survivor would found a cluster while it is down. */
    const struct sim_node *other =
        &cluster->nodes[members.peers[sim_draw(&cluster->world, 0, members.count - 1)].node - 1];
    bool has_three =
        raft_config_count(config, RAFT_VOTER) >= 3 && raft_config_count(config, RAFT_OUTGOING) == 0;
    if (has_three && other != survivor && makes_mistake(cluster, SIM_TASK_LOST_RETURN))
        recover(disaster, other);
    else if (has_three && !cluster->plan.discovery &&
             survivor->host->number <= cluster->plan.founder_count &&
             makes_mistake(cluster, SIM_TASK_EMPTY_FOUNDERS))
        empty_founders(disaster);
    else
        recover(disaster, NULL);
}

/* The nodes, as bits, that have one of @roles at the root's leader. None while a change runs. */
static uint32_t
members_with(struct sim_cluster *cluster, uint8_t roles)
{
    const struct sim_node *leader = sim_leader_of(cluster, 0);
    const struct replica *root = leader ? sim_node_group(leader, 0) : NULL;
    uint32_t nodes = 0;
    if (!root || root->change.status.state == REPLICA_CHANGE_RUNNING)
        return 0;
    for (uint32_t i = 0; i < root->config.count; i++)
        if (root->config.roles[i] & roles)
            nodes |= 1u << replica_raft_node(root->config.ids[i]);
    return nodes;
}

/* Learners return as learners, by a record that follows a change of roles a moment later. So a node
 * that was promoted just before the disaster may have to be promoted again. */
static void
gather_members(const struct disaster *disaster, const char *peers)
{
    struct sim_operator *admin = disaster->admin;
    struct sim_cluster *cluster = admin->cluster;
    char reply[OPERATOR_REPLY_BYTES];
    for (;; operator_nap(2 * POLL_NS)) {
        uint32_t members = members_with(cluster, RAFT_VOTER | RAFT_LEARNER);
        uint32_t voteless =
            disaster->victims & ~disaster->learners & ~members_with(cluster, RAFT_VOTER);
        bool has_all = members == disaster->victims;
        if (has_all && !voteless && sim_faults_lost_count(cluster) == 0)
            return;
        /* With discovery the others join by themselves. */
        if (!members || cluster->plan.discovery)
            continue;
        if (has_all && voteless)
            operator_ask(admin, reply, "SKEIN PROMOTE %d", __builtin_ctz(voteless));
        else
            operator_ask(admin, reply, "SKEIN SET%s", peers);
    }
}

/* A recovered node looks for a foreign cluster first, so its cluster may grow before it serves. */
static bool
oracles_know_the_root(struct sim_cluster *cluster)
{
    for (uint32_t group = 0; group < cluster->plan.group_count; group++) {
        const struct sim_node *leader = sim_leader_of(cluster, group);
        if (!leader ||
            oracle_lineage(sim_node_group(leader, group)) != oracle_known(cluster, group)->lineage)
            return false;
    }
    return true;
}

bool
operator_recover_root(struct sim_operator *admin)
{
    struct sim_cluster *cluster = admin->cluster;
    struct disaster disaster = {.admin = admin};
    char peers[REPLICA_NODES_MAX * SIM_PEER_TEXT_BYTES] = "";
    if (!await_disaster(&disaster, strike_root, POLL_NS))
        return false;
    if (disaster.empties_founders) {
        operator_nap(SETTLE_NS);
        operator_act(admin, recover_at_last, &disaster);
    }
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        size_t at = strlen(peers);
        if (!(disaster.victims >> (i + 1) & 1))
            continue;
        peers[at] = ' ';
        sim_keys_format_peer(&cluster->nodes[i], peers + at + 1);
    }
    gather_members(&disaster, peers);
    while (!oracles_know_the_root(cluster))
        operator_nap(POLL_NS);
    admin->recovers = false;
    return true;
}

/* ---- partitions ---- */

/* Two nodes, of which at most one is a member, so that the root keeps its majority. */
static uint32_t
draw_victims(struct sim_cluster *cluster)
{
    const struct sim_plan *plan = &cluster->plan;
    const struct sim_node *leader = sim_leader_of(cluster, 0);
    uint64_t first = sim_draw(&cluster->world, sim_plan_member_count(plan) + 1, plan->node_count);
    uint64_t second = sim_draw(&cluster->world, 1, plan->node_count);
    const struct sim_node *other = &cluster->nodes[second - 1];
    if (!leader || cluster->nodes[first - 1].spare || other->spare)
        return 0;
    const struct replica *root = sim_node_group(leader, 0);
    /* A node with a ticket joins at any time, and gets its vote in one Raft group after another. */
    bool may_lose_member = !plan->witness && operator_root_is_steady(cluster) &&
                           raft_config_count(&root->config, RAFT_VOTER) >= 3 &&
                           roster_find(members_roster(root), (uint32_t)second);
    return 1u << first | (sim_node_is_data_node(other) || may_lose_member ? 1u << second : 0);
}

/* A removed member runs on for a moment, and then exits with the replicas that it still has. */
static bool
is_removed(struct sim_cluster *cluster, uint32_t number)
{
    const struct replica *root = sim_node_group(sim_leader_of(cluster, 0), 0);
    return !sim_node_is_data_node(&cluster->nodes[number - 1]) &&
           !roster_find(members_roster(root), number);
}

/* False if a write would be lost, or if it is not certain who votes. */
static bool
assess(struct disaster *disaster, const struct partition *partition, uint32_t victims)
{
    struct sim_cluster *cluster = disaster->admin->cluster;
    uint32_t voter_count = 0, victim_count = 0;
    bool has_copy = false, is_hit = false, has_removed = false;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        const struct partition_holder *holder = &partition->holders[i];
        bool is_victim = victims >> holder->node & 1, votes = holder->role == PARTITION_VOTER;
        voter_count += votes;
        victim_count += votes && is_victim;
        is_hit |= is_victim;
        has_removed |= is_removed(cluster, holder->node);
        has_copy |= !is_victim && has_everything(&cluster->nodes[holder->node - 1], partition->id);
    }
    if (!is_hit)
        return true;
    if (!has_copy || has_removed || !sim_partition_is_whole(cluster, partition))
        return false;
    if (2 * victim_count >= voter_count) {
        skein_assert(disaster->lost_count < LOST_MAX);
        disaster->lineages[disaster->lost_count] = oracle_known(cluster, partition->id)->lineage;
        disaster->lost[disaster->lost_count++] = partition->id;
    }
    return true;
}

static void
strike_partitions(void *arg)
{
    struct disaster *disaster = arg;
    struct sim_cluster *cluster = disaster->admin->cluster;
    const struct partition_map *map = sim_newest_map(cluster);
    uint32_t victims = draw_victims(cluster);
    bool possible = cluster->faults_on && victims && map && !map->split.pending &&
                    all_are_up(cluster) &&
                    fence_map(sim_node_group(sim_leader_of(cluster, 0), 0), NULL) == map->epoch;
    disaster->lost_count = 0;
    for (uint32_t i = 0; possible && i < map->count; i++)
        possible = assess(disaster, &map->partitions[i], victims);
    if (!possible || disaster->lost_count == 0)
        return;
    disaster->victims = victims;
    disaster->admin->recovers = true;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (!(victims >> (i + 1) & 1))
            continue;
        sim_trace_text(&cluster->world.trace, i + 1, "fault", "a disk is lost");
        sim_node_lose_disk(node);
    }
}

/* As the manual says: look at what every node holds, and then name the best. */
static void
recover_partition(struct sim_operator *admin, uint32_t id, uint64_t lost_lineage)
{
    char reply[OPERATOR_REPLY_BYTES];
    for (;; operator_nap(POLL_NS)) {
        struct partition_map *map = sim_newest_map(admin->cluster);
        if (!map || !partition_map_find(map, id) || partition_map_find(map, id)->recovering)
            continue;
        if (oracle_known(admin->cluster, id)->lineage != lost_lineage)
            return;
        operator_ask(admin, reply, "SKEIN PARTITIONS %u", id);
        const char *best = strstr(reply, "best_replica:");
        if (best && !strstr(reply, "state=unknown") && !strstr(reply, "state=recovering"))
            operator_ask(admin, reply, "SKEIN RECOVER %u %lu", id,
                         strtoul(best + strlen("best_replica:"), NULL, 10));
    }
}

static bool
has_data_node(const struct sim_cluster *cluster)
{
    const struct partition_map *map = sim_newest_map(cluster);
    bool has = false;
    for (uint32_t i = sim_plan_member_count(&cluster->plan); i < cluster->plan.node_count; i++)
        has |= map && partition_map_holds(map, i + 1) > 0;
    return has;
}

bool
operator_recover_partitions(struct sim_operator *admin)
{
    struct disaster disaster = {.admin = admin};
    if (!has_data_node(admin->cluster))
        return false;
    admin->holds_layout = true;
    bool struck = await_disaster(&disaster, strike_partitions, SETTLE_NS);
    admin->holds_layout = false;
    if (!struck)
        return false;
    admin->lost_count = disaster.lost_count;
    for (uint32_t i = 0; i < disaster.lost_count; i++)
        recover_partition(admin, disaster.lost[i], disaster.lineages[i]);
    admin->lost_count = 0;
    await_rejoined(admin);
    admin->recovers = false;
    return true;
}
