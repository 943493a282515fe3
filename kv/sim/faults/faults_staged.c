/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Faults of several stages, for schedules that independent random faults hardly ever produce. Each
 * is a function that is polled until it returns true. No other fault begins meanwhile.
 */
#include "replica/replica.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"

#define POLL_NS (5 * MS_NS)
#define DURATION_NS_MAX (4 * SECOND_NS)

static void
next_stage(struct sim_cluster *cluster, uint64_t after_ns)
{
    cluster->staged.stage++;
    cluster->staged.not_before_ns = cluster->world.now_ns + after_ns;
}

/* The node that leads in a later term than the fault's target did; NULL if there is none yet. */
static struct sim_node *
successor(struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct replica *replica = sim_node_group(&cluster->nodes[i], cluster->staged.group);
        if (replica && replica_leads(replica) && raft_term(replica->raft) > cluster->staged.term)
            return &cluster->nodes[i];
    }
    return NULL;
}

/* An isolated leader keeps receiving replies to its earlier rounds, so it does not step down while
 * the others elect a successor. It must not take them as proof that it still leads. */
static bool
late_replies(struct sim_cluster *cluster)
{
    struct sim_staged *staged = &cluster->staged;
    if (staged->stage == 0)
        sim_faults_isolate(cluster, staged->leader, true, true);
    sim_links_repeat_replies(&cluster->links, staged->leader);
    next_stage(cluster, cluster->plan.tick_ns);
    return staged->stage > 8 * cluster->plan.election_ticks;
}

/* Appends @count empty entries to the log of @node, if it still leads. */
static void
append_empty_entries(struct sim_node *node, uint32_t group, uint64_t count)
{
    struct replica *replica = sim_node_group(node, group);
    uint64_t index, term;
    if (!replica || sim_host_paused(node->host) || replica->phase != REPLICA_RUNNING)
        return;
    struct sim_context context = sim_host_enter(node->host);
    while (count > 0 && raft_propose(replica->raft, (struct bytes){0}, &index, &term) == 0)
        count--;
    replica_signal(replica);
    sim_host_leave(context);
    sim_node_turn(node);
}

/* An isolated leader appends many entries that never commit, and returns just after its successor
 * was elected. Either the successor overwrites them, perhaps while they are still being written, or
 * the successor is lost and the longest log is the stale one. */
static bool
stale_suffix(struct sim_cluster *cluster)
{
    struct sim_world *world = &cluster->world;
    struct sim_staged *staged = &cluster->staged;
    struct sim_node *old = &cluster->nodes[staged->leader - 1], *next = successor(cluster);
    if (staged->stage == 0) {
        sim_faults_isolate(cluster, staged->leader, true, true);
        if (sim_chance(world, 500))
            sim_disk_faults(old->host->disk)->slow_factor = (uint32_t)sim_draw(world, 300, 3000);
        append_empty_entries(old, staged->group, sim_draw(world, 5, 100));
        next_stage(cluster, 0);
    } else if (staged->stage == 1 && next) {
        next_stage(cluster, sim_draw(world, 0, 100 * MS_NS));
    } else if (staged->stage == 2) {
        sim_net_heal(world->net);
        if (next && sim_chance(world, 500))
            sim_faults_isolate(cluster, next->host->number, true, true);
        next_stage(cluster, 4 * cluster->plan.election_ticks * cluster->plan.tick_ns);
    } else if (staged->stage == 3) {
        sim_faults_disk_calm(old);
        return true;
    }
    return false;
}

/* The node @places after the leader, in a ring. */
static struct sim_node *
after_leader(struct sim_cluster *cluster, uint32_t places)
{
    return &cluster->nodes[(cluster->staged.leader - 1 + places) % cluster->plan.node_count];
}

/* A bare quorum commits entries. One of its members then loses them to corruption, and is left with
 * the nodes that never had them. It must vote for none of those. */
static bool
election_in_repair(struct sim_cluster *cluster)
{
    struct sim_world *world = &cluster->world;
    uint32_t count = cluster->plan.node_count, quorum = count / 2 + 1;
    if (cluster->staged.stage == 0) {
        for (uint32_t place = quorum; place < count; place++)
            sim_faults_isolate(cluster, after_leader(cluster, place)->host->number, true, true);
        next_stage(cluster, sim_draw(world, 100 * MS_NS, SECOND_NS));
        return false;
    }
    if (cluster->staged.stage > 1 || !sim_faults_on_disk(after_leader(cluster, 1), SIM_FAULT_ROT))
        return true;
    sim_net_heal(world->net);
    for (uint32_t place = 0; place < quorum; place++)
        if (place != 1)
            sim_faults_isolate(cluster, after_leader(cluster, place)->host->number, true, true);
    next_stage(cluster, 4 * cluster->plan.election_ticks * cluster->plan.tick_ns);
    return false;
}

static void
on_poll(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    struct sim_staged *staged = &cluster->staged;
    uint64_t now_ns = cluster->world.now_ns;
    if (staged->poll(cluster) || now_ns >= staged->end_ns)
        return;
    sim_event_at(&cluster->world, event,
                 staged->not_before_ns > now_ns ? staged->not_before_ns : now_ns + POLL_NS);
}

bool
sim_faults_begin_staged(struct sim_node *leader, uint32_t group, enum sim_fault fault)
{
    struct sim_cluster *cluster = leader->cluster;
    skein_assert(!sim_faults_staged_running(cluster));
    if (cluster->plan.node_count < 3 || (fault == SIM_FAULT_LATE_REPLIES && cluster->plan.link_tcp))
        return false;
    cluster->staged =
        (struct sim_staged){.event = {.fire = on_poll, .owner = cluster},
                            .poll = fault == SIM_FAULT_LATE_REPLIES   ? late_replies
                                    : fault == SIM_FAULT_STALE_SUFFIX ? stale_suffix
                                                                      : election_in_repair,
                            .leader = leader->host->number,
                            .group = group,
                            .term = raft_term(sim_node_group(leader, group)->raft),
                            .end_ns = cluster->world.now_ns + DURATION_NS_MAX};
    sim_net_heal(cluster->world.net);
    sim_event_at(&cluster->world, &cluster->staged.event, cluster->world.now_ns);
    return true;
}

bool
sim_faults_staged_running(const struct sim_cluster *cluster)
{
    return cluster->staged.event.slot != 0;
}
