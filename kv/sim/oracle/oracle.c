/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/faults/cold.h"
#include "kv/sim/oracle/oracle.h"

#include "cluster/partition/map/map.h"
#include "core/sched/internal.h"
#include "kv/sim/rules/rules.h"
#include "replica/replica.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#define SAMPLE_NS (5 * MS_NS)
#define LOOK_EVERY 10

void
oracle_violation(const struct oracle_view *view, const char *format, ...)
{
    char text[512], group[32] = "";
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    if (view->group >= view->cluster->plan.group_count && view->group > 0)
        snprintf(group, sizeof(group), "partition %u: ", view->group);
    else if (view->cluster->plan.group_count > 1)
        snprintf(group, sizeof(group), "group %u: ", view->group);
    sim_violation(view->cluster, SIM_SAFETY, "%s%s", group, text);
}

struct oracle_group *
oracle_known(const struct sim_cluster *cluster, uint32_t group)
{
    struct sim_oracle *oracle = cluster->oracle;
    if (group < cluster->plan.group_count)
        return &oracle->groups[group];
    return group < oracle->part_replica_count ? oracle->part_replicas[group] : NULL;
}

static struct oracle_group *
get_known(struct sim_cluster *cluster, uint32_t group)
{
    struct sim_oracle *oracle = cluster->oracle;
    if (oracle_known(cluster, group))
        return oracle_known(cluster, group);
    while (oracle->part_replica_count <= group) {
        mem_grow(&oracle->part_replicas, &oracle->part_replica_capacity, oracle->part_replica_count,
                 sizeof(struct oracle_group *));
        oracle->part_replicas[oracle->part_replica_count++] = NULL;
    }
    return oracle->part_replicas[group] = mem_zalloc(sizeof(struct oracle_group));
}

void
oracle_group_deinit(struct oracle_group *known)
{
    mem_free(known->applied);
    *known = (struct oracle_group){0};
}

/* Switches to the node's host, and also to its shard, because a table on disk reads the shard's
 * clock. */
struct oracle_visit
oracle_enter(const struct sim_node *node)
{
    struct oracle_visit visit = {.context = sim_host_enter(node->host)};
    visit.shard = shard_set_current(node->host->shard);
    return visit;
}

void
oracle_leave(struct oracle_visit visit)
{
    (void)shard_set_current(visit.shard);
    sim_host_leave(visit.context);
}

/* A new disk has joined when every member knows it as a member, in every Raft group. Before that,
 * some majorities may still depend on the old disk, because a configuration takes effect only when
 * it is applied. */
static bool
has_joined(struct sim_cluster *cluster, const struct sim_node *node, uint32_t group)
{
    const struct replica *replica = sim_node_group(node, group);
    if (replica->phase != REPLICA_RUNNING)
        return false;
    for (uint32_t i = 0; i < sim_plan_member_count(&cluster->plan); i++) {
        const struct sim_node *other = &cluster->nodes[i];
        const struct replica *others = sim_node_group(other, group);
        if (cluster->members && members_find(replica, i + 1) < 0)
            continue;
        if (!others || other->exited)
            return false;
        uint64_t id = replica->host->raft_id;
        if (!raft_config_is(&others->config, id, RAFT_VOTER) &&
            !(cluster->members && raft_config_is(&others->config, id, RAFT_LEARNER) &&
              others->change.status.state != REPLICA_CHANGE_RUNNING))
            return false;
    }
    return true;
}

static bool
has_its_partitions(struct sim_cluster *cluster, const struct sim_node *node)
{
    const struct sim_node *leader = sim_leader_of(cluster, 0);
    struct partition_map *map = sim_newest_map(cluster);
    if (!cluster->plan.partitions)
        return true;
    if (!leader || fence_map(sim_node_group(leader, 0), NULL) != (map ? map->epoch : 0))
        return false;
    if (map && map->split.pending && partition_holder(&map->split.child, node->host->number))
        return false;
    for (uint32_t i = 0; map && i < map->count; i++)
        if (partition_holder(&map->partitions[i], node->host->number) &&
            !sim_partition_is_whole(cluster, &map->partitions[i]))
            return false;
    return true;
}

static void
note_joined(struct sim_cluster *cluster, struct sim_node *node)
{
    bool joined = node->replaced && !node->lone && !node->stray_remedy;
    uint32_t group_count = sim_node_is_data_node(node) ? 0 : cluster->plan.group_count;
    for (uint32_t group = 0; group < group_count && joined; group++)
        joined = has_joined(cluster, node, group);
    if (!joined || !has_its_partitions(cluster, node))
        return;
    node->replaced = false;
    cluster->joins++;
}

static bool
loads(const struct replica *replica)
{
    struct raft_status status;
    raft_status(replica->raft, &status);
    return status.first_index > replica->applied_index + 1;
}

/* Notes when a damaged log has been repaired. */
static void
note_repaired(struct sim_cluster *cluster, struct sim_node *node)
{
    uint64_t repairs = 0, last_index = 0;
    /* With partitions, only a new disk clears the flag, because the damage may also be in a
     * partition that is closed. */
    if (!node->damaged || cluster->plan.partitions || sim_node_repairing(node))
        return;
    for (uint32_t group = 0; group < cluster->plan.group_count; group++) {
        const struct replica *replica = sim_node_group(node, group);
        if (!replica->raft || loads(replica))
            return;
        repairs += replica->counters.repairs;
        if (last_index < replica->promise.last_index)
            last_index = replica->promise.last_index;
    }
    if (repairs == 0)
        return;
    node->damaged = false;
    cluster->repairs++;
    sim_trace_text(&cluster->world.trace, node->host->number, "repaired", "last %" PRIu64,
                   last_index);
}

/* Forgets what was seen of the replica before it was opened again. */
static void
begin_life(const struct oracle_view *view)
{
    struct oracle_group *known = view->known;
    uint32_t i = view->number - 1;
    if (view->node->last_boot != view->node->host->boot)
        view->oracle->forged[i] = 0;
    view->node->last_boot = view->node->host->boot;
    if (known->lives[i] == view->life)
        return;
    known->lives[i] = view->life;
    known->checked[i] = known->log_time_ms[i] = known->state_terms[i] = 0;
}

/* Counts two events that often reveal bugs: an election in the middle of a multi-step operation,
 * and a follower with a stale log tail. The counts show whether the runs produce these events often
 * enough. */
static void
count_events(const struct oracle_view *view)
{
    struct oracle_group *known = view->known;
    uint64_t term = view->status.hard_state.term;
    uint32_t leader = replica_raft_node(view->status.leader);
    if (view->status.role == RAFT_LEADER && term >= known->led_term) {
        view->cluster->midway_elections += term > known->led_term && known->is_midway;
        view->cluster->elections += term > known->led_term;
        known->led_term = term;
        known->is_midway = sim_is_midway(view->node, view->group, view->replica);
    } else if (leader != 0 && view->status.last_term < term &&
               known->stale_terms[view->number - 1] != term &&
               sim_has_stale_tail(view->replica,
                                  sim_node_group(&view->cluster->nodes[leader - 1], view->group))) {
        known->stale_terms[view->number - 1] = term;
        view->cluster->stale_tails++;
    }
}

static void
note_reign(const struct oracle_view *view)
{
    struct reign *reign = &view->known->reigns[view->number - 1];
    bool awaits_clock = view->reign.term && oracle_lacks_clock(view);
    *reign = (struct reign){0};
    if (view->status.role == RAFT_LEADER)
        *reign = (struct reign){.boot = view->life,
                                .clocks_known_ns = awaits_clock ? view->reign.clocks_known_ns
                                                                : view->cluster->world.now_ns,
                                .term = view->status.hard_state.term};
}

/* Writes the replica's role and term to the trace, for its readers and for the page that draws
 * it. */
static void
trace_state(const struct oracle_view *view)
{
    uint64_t *known = &view->known->state_terms[view->number - 1];
    uint64_t state = view->status.hard_state.term << 3 | (uint64_t)view->status.role;
    if (*known == state)
        return;
    *known = state;
    struct sim_trace *trace = &view->cluster->world.trace;
    if (view->group > 0)
        sim_trace_event(trace, view->number, "group", view->group, (uint64_t)view->status.role,
                        view->status.hard_state.term);
    else
        sim_trace_event(trace, view->number, "state", (uint64_t)view->status.role,
                        view->status.hard_state.term, view->status.hard_state.commit);
}

static bool
may_look(const struct sim_node *node)
{
    return sim_node_up(node) && node->kv && !node->exited && !node->host->dying;
}

/* Whether nothing that an oracle examines has changed since the last check. At every LOOK_EVERY-th
 * check, all oracles run anyway. */
static bool
is_as_seen(const struct sim_cluster *cluster, const struct sim_node *node,
           const struct sim_replica *one, struct oracle_group *known)
{
    const struct replica *replica = one->replica;
    uint32_t i = node->host->number - 1;
    struct raft_figures figures = raft_figures(replica->raft);
    const struct glance now = {
        .boot = one->life,
        .role = (uint64_t)raft_role(replica->raft),
        .term = raft_term(replica->raft),
        .commit = figures.commit,
        .last_index = figures.last_index,
        .last_term = raft_entry_term(replica->raft, figures.last_index),
        .log_bytes = figures.log_bytes,
        .applied = replica->applied_index,
        .log_time_ms = replica->log_time_ms,
        .repairing = replica->repairing,
        .applied_anywhere = known->applied_count,
        .led_anywhere = known->led_term,
    };
    bool same = memcmp(&now, &known->glances[i], sizeof(now)) == 0;
    known->glances[i] = now;
    return same && cluster->oracle->sample_count % LOOK_EVERY != 0;
}

static bool
serves(const struct sim_node *node, const struct replica *replica)
{
    return replica_leads(replica) &&
           !foreign_cluster_holds_requests(replica->host, sim_host_mono_ns(node->host));
}

static void
look_at_group(struct sim_cluster *cluster, struct sim_node *node, const struct sim_replica *one)
{
    struct replica *replica = one->replica;
    if (!replica->raft || replica->phase == REPLICA_FAILED)
        return;
    cluster->slept += raft_asleep(replica->raft);
    struct oracle_view view;
    view.known = get_known(cluster, one->group);
    if (is_as_seen(cluster, node, one, view.known))
        return;
    view.cluster = cluster;
    view.oracle = cluster->oracle;
    view.group = one->group;
    view.node = node;
    view.number = node->host->number;
    view.replica = replica;
    view.life = one->life;
    view.reign = (struct reign){0};
    if (!oracle_one_cluster(&view, serves(node, replica)))
        return;
    raft_status(replica->raft, &view.status);
    view.loading = view.status.first_index > view.replica->applied_index + 1;
    const struct reign *reign = &view.known->reigns[view.number - 1];
    if (reign->boot == view.life && reign->term == view.status.hard_state.term)
        view.reign = *reign;
    begin_life(&view);
    count_events(&view);
    oracle_state_machine(&view);
    oracle_state(&view);
    oracle_forgery(&view);
    oracle_members(&view);
    oracle_learner(&view);
    oracle_calm(&view);
    note_reign(&view);
    trace_state(&view);
}

/* Whether the node has not run since the last check, and so is unchanged. */
static bool
has_rested(struct sim_oracle *oracle, const struct sim_node *node)
{
    uint64_t *turns = &oracle->turns[node->host->number - 1];
    bool rested = *turns == node->host->turns && oracle->sample_count % LOOK_EVERY != 0;
    *turns = node->host->turns;
    return rested;
}

static void
look_at(struct sim_cluster *cluster, struct sim_node *node)
{
    uint64_t *slept = &cluster->oracle->slept[node->host->number - 1];
    if (!may_look(node))
        return;
    if (has_rested(cluster->oracle, node)) {
        cluster->slept += *slept;
        return;
    }
    uint64_t before = cluster->slept;
    struct sim_replica replicas[SIM_NODE_GROUPS_MAX];
    uint32_t count = sim_node_replicas(node, replicas);
    for (uint32_t i = 0; i < count && may_look(node); i++)
        look_at_group(cluster, node, &replicas[i]);
    *slept = cluster->slept - before;
    const struct replica *root = sim_node_group(node, 0);
    if (!may_look(node) || (root && (!root->raft || root->phase == REPLICA_FAILED)))
        return;
    cluster->bootstrapped |= 1u << (node->host->number - 1);
    note_repaired(cluster, node);
    note_joined(cluster, node);
}

/* Measures how the leaders' load is spread over the nodes while faults may happen. */
static void
look_at_load(struct sim_cluster *cluster)
{
    uint64_t most = 0;
    if (cluster->plan.group_count == 1 || cluster->plan.partitions || !cluster->faults_on)
        return;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct sim_node *node = &cluster->nodes[i];
        uint64_t load = 0;
        for (uint32_t group = 0; group < cluster->plan.group_count && may_look(node); group++)
            load += balance_of(sim_node_group(node, group));
        cluster->led_load += load;
        most = load > most ? load : most;
    }
    cluster->led_most += most;
}

static void
on_sample(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    cluster->oracle->sample_count++;
    look_at_load(cluster);
    oracle_calm_note_map(cluster);
    oracle_excuses_look(cluster);
    for (uint32_t i = 0; i < cluster->plan.node_count && cluster->verdict == SIM_PASSED; i++)
        look_at(cluster, &cluster->nodes[i]);
    sim_event_at(&cluster->world, event,
                 cluster->world.now_ns + sim_stretch_ns(&cluster->plan, SAMPLE_NS));
}

void
sim_oracle_start(struct sim_cluster *cluster)
{
    cluster->oracle = mem_zalloc(sizeof(*cluster->oracle));
    oracle_answers_start(cluster, &cluster->oracle->judge);
    sim_rules_start(cluster);
    cluster->links.on_forged = oracle_forgery_note;
    cluster->links.owner = cluster;
    cluster->sample_event = (struct sim_event){.fire = on_sample, .owner = cluster};
    sim_event_at(&cluster->world, &cluster->sample_event, cluster->world.now_ns + SAMPLE_NS);
}

void
sim_oracle_look_now(struct sim_cluster *cluster)
{
    if (cluster->oracle)
        sim_event_at(&cluster->world, &cluster->sample_event, cluster->world.now_ns);
}

void
sim_oracle_close(struct sim_cluster *cluster)
{
    if (!cluster->oracle)
        return;
    sim_event_cancel(&cluster->world, &cluster->sample_event);
    sim_cold_stop();
    sim_rules_stop();
    sim_judge_stop(&cluster->oracle->judge);
    for (uint32_t group = 0; group < SIM_GROUPS_MAX; group++)
        oracle_group_deinit(&cluster->oracle->groups[group]);
    for (size_t i = 0; i < cluster->oracle->part_replica_count; i++) {
        if (cluster->oracle->part_replicas[i])
            oracle_group_deinit(cluster->oracle->part_replicas[i]);
        mem_free(cluster->oracle->part_replicas[i]);
    }
    mem_free(cluster->oracle->part_replicas);
    mem_free(cluster->oracle);
    cluster->oracle = NULL;
}

static const struct replica *
leader_of(struct sim_cluster *cluster, uint32_t group)
{
    const struct sim_node *node = sim_leader_of(cluster, group);
    return node ? sim_node_group(node, group) : NULL;
}

/* Whether the Raft group of @leader has the same members as the first group, as every group
 * eventually must. */
static bool
has_same_members(struct sim_cluster *cluster, const struct replica *leader)
{
    const struct replica *first = leader_of(cluster, 0);
    struct roster roster, firsts;
    uint8_t roles[REPLICA_NODES_MAX], firsts_roles[REPLICA_NODES_MAX];
    if (!first || first->roster.count == 0)
        return first != NULL;
    members_present(leader, &roster, roles);
    members_present(first, &firsts, firsts_roles);
    return roster_equal(&roster, &firsts) && memcmp(roles, firsts_roles, roster.count) == 0;
}

static bool
converged(struct sim_cluster *cluster, uint32_t group)
{
    uint64_t applied = UINT64_MAX;
    bool has_leader = false;
    const struct replica *leader = leader_of(cluster, group);
    if (!leader || !has_same_members(cluster, leader))
        return false;
    const struct roster *roster = members_roster(leader); /* the nodes that must converge */
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        if (!roster_find(roster, node->host->number))
            continue;
        const struct replica *replica = sim_node_group(node, group);
        if (!replica || replica->phase != REPLICA_RUNNING)
            return false;
        if (applied != UINT64_MAX && applied != replica->applied_index)
            return false;
        applied = replica->applied_index;
        has_leader = has_leader || replica_leads(replica);
    }
    return has_leader;
}

static bool
part_replica_converged(struct sim_cluster *cluster, const struct partition *partition)
{
    const struct replica *leader = leader_of(cluster, partition->id);
    bool all = leader && sim_partition_is_whole(cluster, partition);
    for (uint32_t i = 0; i < partition->holder_count && all; i++) {
        const struct sim_node *node = &cluster->nodes[partition->holders[i].node - 1];
        all = sim_node_group(node, partition->id)->applied_index == leader->applied_index;
    }
    return all;
}

/* Whether the root's leader has the newest map, and no partition in it is splitting or moving. */
static bool
partitions_converged(struct sim_cluster *cluster)
{
    const struct partition_map *map = sim_newest_map(cluster);
    if (fence_map(leader_of(cluster, 0), NULL) != (map ? map->epoch : 0))
        return false;
    bool all = !map || (partition_map_is_settled(map) &&
                        (!cluster->plan.careless || sim_careless_has_copies(map)) &&
                        oracle_learners_have_no_votes(map, &leader_of(cluster, 0)->config));
    for (uint32_t i = 0; map && i < map->count && all; i++)
        all = partition_is_home(map, &map->partitions[i]) ||
              part_replica_converged(cluster, &map->partitions[i]);
    return all;
}

bool
sim_oracle_converged(struct sim_cluster *cluster)
{
    bool all = sim_members_settled(cluster);
    for (uint32_t group = 0; group < cluster->plan.group_count && all; group++)
        all = converged(cluster, group);
    return all && (!cluster->plan.partitions || partitions_converged(cluster));
}
