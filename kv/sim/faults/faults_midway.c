/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Two schedules that hide many bugs, and that independent faults seldom produce: a leader that is
 * lost between the steps of an operation, and a follower that hears its leader's heartbeats while
 * its log still has a stale tail beyond the matched index.
 */
#include "cluster/partition/map/map.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"
#include "kv/sim/sites.h"

#define POLL_NS (10 * MS_NS)

bool
sim_is_midway(const struct sim_node *node, uint32_t group, const struct replica *leader)
{
    struct partition_map *map = sim_node_map(node);
    const struct partition *partition = map ? partition_map_find(map, group) : NULL;
    bool midway = leader->change.status.state == REPLICA_CHANGE_RUNNING;
    for (uint32_t i = 0; i < leader->host->peer_count; i++)
        midway |= leader->views[i].send != NULL;
    if (!partition)
        return midway;
    /* The root's first group stores every step of a split. */
    bool splits = map->split.pending &&
                  (group == 0 || group == map->split.parent || partition_is_child(map, partition));
    return midway || splits || partition->moving || partition->pruning;
}

bool
sim_has_stale_tail(const struct replica *follower, const struct replica *leader)
{
    if (!follower || !follower->raft || !leader || !leader->raft || !replica_is_leader(leader))
        return false;
    uint64_t last = raft_figures(follower->raft).last_index;
    uint64_t own = raft_entry_term(follower->raft, last);
    uint64_t leaders = raft_entry_term(leader->raft, last);
    if (own >= raft_term(leader->raft))
        return false;
    return leaders ? leaders != own : last > raft_figures(leader->raft).last_index;
}

static bool
loses(void *owner, uint32_t from, uint32_t to, struct bytes message)
{
    struct sim_cluster *cluster = owner;
    struct envelope_rafts items;
    struct bytes body;
    uint32_t group;
    if (!cluster->faults_on || message.count == 0 || message.data[0] != ENVELOPE_RAFT ||
        envelope_open_raft(&items, message) < 0 || envelope_next_raft(&items, &group, &body) < 0)
        return false;
    return body.count > 0 && body.data[0] == RAFT_APPEND &&
           sim_has_stale_tail(sim_node_group(&cluster->nodes[to - 1], group),
                              sim_node_group(&cluster->nodes[from - 1], group)) &&
           sim_chance(&cluster->world, cluster->plan.stale_tail_per_mille);
}

static void
depose(struct sim_node *leader, uint32_t group)
{
    struct sim_cluster *cluster = leader->cluster;
    struct sim_world *world = &cluster->world;
    uint32_t number = leader->host->number;
    uint64_t way = sim_draw(world, 0, 2);
    sim_trace_text(&world->trace, number, "fault", "deposed midway in group %u", group);
    sim_sites_on_fault("midway");
    if (way == 0) {
        (void)sim_faults_transfer(leader, group);
    } else if (way == 1) {
        sim_node_crash(leader, true, sim_faults_span_ns(cluster, MS_NS, SECOND_NS));
    } else {
        /* For longer than an election takes, and then all that it has said arrives. */
        uint64_t until_ns =
            world->now_ns + 3 * cluster->plan.election_ticks * cluster->plan.tick_ns;
        for (uint32_t other = 1; other <= cluster->plan.node_count; other++)
            if (other != number)
                sim_net_clog(world->net, number, other, until_ns);
    }
}

static bool
strike(struct sim_node *node)
{
    struct sim_replica replicas[SIM_NODE_GROUPS_MAX];
    for (uint32_t i = 0, count = sim_node_replicas(node, replicas); i < count; i++) {
        const struct sim_replica *one = &replicas[i];
        if (replica_leads(one->replica) && sim_is_midway(node, one->group, one->replica) &&
            sim_chance(&node->cluster->world, node->cluster->plan.midway_per_mille)) {
            depose(node, one->group);
            return true;
        }
    }
    return false;
}

/* After a strike it rests, so that operations also come to their end. */
static void
on_poll(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    struct sim_world *world = &cluster->world;
    bool struck = false;
    for (uint32_t i = 0; i < cluster->plan.node_count && !struck; i++)
        struck = !sim_faults_staged_running(cluster) && !cluster->nodes[i].host->dying &&
                 strike(&cluster->nodes[i]);
    sim_event_at(world, event,
                 world->now_ns +
                     (struck ? sim_draw(world, 2 * SECOND_NS, 8 * SECOND_NS) : POLL_NS));
}

void
sim_faults_start_midway(struct sim_cluster *cluster)
{
    cluster->midway_event = (struct sim_event){.fire = on_poll, .owner = cluster};
    if (cluster->plan.stale_tail_per_mille)
        cluster->links.loses = loses;
    if (cluster->plan.midway_per_mille)
        sim_event_at(&cluster->world, &cluster->midway_event, cluster->plan.faults_from_ns);
}
