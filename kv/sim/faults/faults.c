/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/faults/faults.h"

#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "cluster/partition/map/map.h"
#include "replica/replica.h"
#include "replica/wire/envelope.h"
#include "replica/white_box.h"
#include "kv/sim/cluster.h"
#include "kv/sim/routers.h"
#include "kv/sim/rules/rules.h"
#include "kv/sim/sites.h"
#include "skein/error.h"

/* If link faults are on, one seed in this many also delays and repeats the messages of rare
 * types. */
#define RARE_TROUBLE_EVERY 4

static const char *const names[SIM_FAULT_COUNT] = {"crash",
                                                   "crash-all",
                                                   "stop",
                                                   "pause",
                                                   "split",
                                                   "one-way",
                                                   "isolate-leader",
                                                   "link",
                                                   "disk-errors",
                                                   "disk-full",
                                                   "disk-slow",
                                                   "flip",
                                                   "wipe",
                                                   "clock",
                                                   "misdirect",
                                                   "clog",
                                                   "transfer",
                                                   "rot",
                                                   "memory",
                                                   "late-replies",
                                                   "stale-suffix",
                                                   "repair-election",
                                                   "stale-leader",
                                                   "reset",
                                                   "nat",
                                                   "relay",
                                                   "filter"};
_Static_assert(SIM_FAULT_COUNT <= SIM_FAULTS_MAX, "a plan has room for the weights");

const char *
sim_fault_name(enum sim_fault fault)
{
    return fault < SIM_FAULT_COUNT ? names[fault] : fault == SIM_FAULT_COUNT ? "aimed" : NULL;
}

int
sim_faults_parse(const char *list, uint32_t *out_off)
{
    uint32_t on = 0;
    while (*list) {
        size_t n = strcspn(list, ",");
        int fault = 0;
        while (fault <= SIM_FAULT_COUNT && (strlen(sim_fault_name((enum sim_fault)fault)) != n ||
                                            memcmp(sim_fault_name((enum sim_fault)fault), list, n)))
            fault++;
        if (fault <= SIM_FAULT_COUNT)
            on |= 1u << fault;
        else if (n != 4 || memcmp(list, "none", n) != 0)
            return -SKEIN_EINVALID;
        list += n + (list[n] == ',');
    }
    *out_off = ~on & ((1u << (SIM_FAULT_COUNT + 1)) - 1);
    return 0;
}

uint64_t
sim_faults_span_ns(struct sim_cluster *cluster, uint64_t ns_min, uint64_t ns_max)
{
    uint64_t divisor = cluster->plan.dense ? SIM_DENSE_DIVISOR : 1;
    return sim_draw(&cluster->world, ns_min / divisor, ns_max / divisor);
}

static struct sim_node *
draw_node(struct sim_cluster *cluster)
{
    return &cluster->nodes[sim_draw(&cluster->world, 0, cluster->plan.node_count - 1)];
}

/* Draws the Raft group whose leader the next fault targets. */
static uint32_t
draw_group(struct sim_cluster *cluster)
{
    const struct partition_map *map = sim_newest_map(cluster);
    uint32_t count = cluster->plan.group_count;
    if (map)
        return map->partitions[sim_draw(&cluster->world, 0, map->count - 1)].id;
    return count > 1 ? (uint32_t)sim_draw(&cluster->world, 0, count - 1) : 0;
}

static void
cut(struct sim_cluster *cluster, uint32_t a, uint32_t b, bool both)
{
    sim_net_block(cluster->world.net, a, b, true);
    if (both)
        sim_net_block(cluster->world.net, b, a, true);
}

static bool
split(struct sim_cluster *cluster)
{
    uint32_t count = cluster->plan.node_count;
    if (count < 2)
        return false;
    uint64_t side = sim_draw(&cluster->world, 1, (1u << count) - 2);
    for (uint32_t a = 1; a <= count; a++)
        for (uint32_t b = a + 1; b <= count; b++)
            if (((side >> (a - 1)) & 1) != ((side >> (b - 1)) & 1))
                cut(cluster, a, b, true);
    return true;
}

void
sim_faults_isolate(struct sim_cluster *cluster, uint32_t number, bool inbound, bool outbound)
{
    sim_routers_isolate(cluster, number, inbound, outbound);
    for (uint32_t other = 1; other <= cluster->plan.node_count; other++) {
        if (other == number)
            continue;
        if (outbound)
            sim_net_block(cluster->world.net, number, other, true);
        if (inbound)
            sim_net_block(cluster->world.net, other, number, true);
    }
}

static void
link_trouble(struct sim_cluster *cluster)
{
    struct sim_world *world = &cluster->world;
    uint64_t loss_max = sim_chance(world, 200) ? 300 : 100;
    const struct sim_rates *always = &cluster->plan.always;
    cluster->links.loss_per_mille = always->loss + (uint32_t)sim_draw(world, 0, loss_max);
    cluster->links.repeat_per_mille = always->repeat + (uint32_t)sim_draw(world, 0, 100);
    cluster->links.delay_per_mille = always->late + (uint32_t)sim_draw(world, 0, 300);
    cluster->links.delay_ns_max = sim_faults_span_ns(cluster, 1 * MS_NS, 2 * SECOND_NS);
    struct sim_net_options *net = sim_net_options(world->net);
    net->tail_per_mille = (uint32_t)sim_draw(world, 0, 50);
    net->tail_ns_max = sim_faults_span_ns(cluster, 1 * MS_NS, 500 * MS_NS);
}

static void
link_calm(struct sim_cluster *cluster)
{
    const struct sim_rates *always = &cluster->plan.always;
    cluster->links.loss_per_mille = always->loss;
    cluster->links.delay_per_mille = always->late;
    cluster->links.repeat_per_mille = cluster->plan.calm ? 0 : 5 + always->repeat;
    cluster->links.keeps_order = cluster->plan.calm;
    cluster->links.delay_ns_max = 100 * MS_NS;
    struct sim_net_options *net = sim_net_options(cluster->world.net);
    net->tail_per_mille = cluster->plan.calm ? 0 : 5;
    net->tail_ns_max = 20 * MS_NS;
}

static void
crash_all(struct sim_cluster *cluster)
{
    bool power_loss = sim_chance(&cluster->world, 800);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        sim_node_crash(&cluster->nodes[i], power_loss, sim_faults_restart_ns(cluster));
}

/* Each draw has its own statement, because compilers evaluate arguments in different orders. */
static void
crash_one(struct sim_cluster *cluster, struct sim_node *leader, struct sim_node *other)
{
    struct sim_node *node = sim_chance(&cluster->world, 500) ? leader : other;
    bool power_loss = sim_chance(&cluster->world, 700);
    sim_node_crash(node, power_loss, sim_faults_restart_ns(cluster));
}

uint32_t
sim_faults_begin_transfer(struct sim_node *leader, uint32_t group)
{
    struct raft_status status;
    struct replica *replica = sim_node_group(leader, group);
    if (sim_host_paused(leader->host) || replica->phase != REPLICA_RUNNING)
        return 0;
    struct sim_context context = sim_host_enter(leader->host);
    bool begun = raft_transfer(replica->raft, RAFT_NONE) == 0;
    replica_signal(replica);
    sim_host_leave(context);
    raft_status(replica->raft, &status);
    sim_node_turn(leader);
    return begun ? replica_raft_node(status.transferee) : 0;
}

/* The old leader hands over. Half of the time it is then cut off, and does not hear the result. */
bool
sim_faults_transfer(struct sim_node *leader, uint32_t group)
{
    bool begun = sim_faults_begin_transfer(leader, group) != 0;
    if (begun && sim_chance(&leader->cluster->world, 500))
        sim_faults_isolate(leader->cluster, leader->host->number, true, false);
    return begun;
}

static void
set_clock(struct sim_node *node, int64_t offset_ns)
{
    struct sim_cluster *cluster = node->cluster;
    node->host->wall_offset_ns = offset_ns;
    sim_rules_note_clocks();
    if (offset_ns > cluster->clock_ahead_ns)
        cluster->clock_ahead_ns = offset_ns;
    if (-offset_ns > cluster->clock_behind_ns)
        cluster->clock_behind_ns = -offset_ns;
}

/* Makes two nodes briefly act as leader, for less than a request's timeout. The leader hands over,
 * but its incoming traffic is delayed, so it does not learn the result. The successor's clock is
 * set ahead, so that even an answer about unchanged keys shows which node gave it. */
static bool
leave_leader_behind(struct sim_node *leader, uint32_t group)
{
    struct sim_cluster *cluster = leader->cluster;
    struct sim_world *world = &cluster->world;
    uint64_t until_ns = world->now_ns + sim_draw(world, 100 * MS_NS, 500 * MS_NS);
    uint32_t successor = sim_faults_begin_transfer(leader, group);
    int64_t latest_ns = 0;
    if (successor == 0 || successor > cluster->plan.node_count)
        return false;
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        const struct sim_host *host = cluster->nodes[i].host;
        if (host != leader->host)
            sim_net_clog(world->net, host->number, leader->host->number, until_ns);
        if (host->wall_offset_ns > latest_ns)
            latest_ns = host->wall_offset_ns;
    }
    set_clock(&cluster->nodes[successor - 1],
              latest_ns + (int64_t)sim_draw(world, 100 * MS_NS, SECOND_NS));
    return true;
}

/* Delays what a node sends to some other nodes, and half of the time also what it receives from
 * them. */
static bool
clog_paths(struct sim_cluster *cluster, uint32_t number)
{
    struct sim_world *world = &cluster->world;
    uint64_t until_ns = world->now_ns + sim_faults_span_ns(cluster, 10 * MS_NS, 3 * SECOND_NS);
    bool both = sim_chance(world, 500);
    for (uint32_t other = 1; other <= cluster->plan.node_count; other++) {
        if (other == number || !sim_chance(world, 600))
            continue;
        sim_net_clog(world->net, number, other, until_ns);
        if (both)
            sim_net_clog(world->net, other, number, until_ns);
    }
    return cluster->plan.node_count > 1;
}

/* Resets the connections between the leader and some other nodes. Half of the time the leader also
 * stays cut off from those nodes, and goes on trusting its lease. */
static bool
reset_connections(struct sim_cluster *cluster, uint32_t leader)
{
    bool stays_cut = sim_chance(&cluster->world, 500);
    for (uint32_t other = 1; other <= cluster->plan.node_count; other++) {
        if (other == leader || !sim_chance(&cluster->world, 750))
            continue;
        sim_net_reset(cluster->world.net, leader, other);
        sim_links_report_down(&cluster->links, leader, other);
        if (stays_cut)
            cut(cluster, leader, other, true);
    }
    return cluster->plan.node_count > 1;
}

/* Disturbs only some of the paths between a node and some others, so that pings, the link and the
 * partitions' connections disagree about whether a peer is alive. */
static bool
filter_paths(struct sim_cluster *cluster, uint32_t number)
{
    enum { DROPS_TCP, FORGETS, DROPS_UDP } kind;
    const struct sim_plan *plan = &cluster->plan;
    bool has_udp = plan->quic || plan->routers || plan->discovery;
    if (!plan->link_tcp)
        return false;
    kind = sim_draw(&cluster->world, DROPS_TCP, has_udp ? DROPS_UDP : FORGETS);
    for (uint32_t other = 1; other <= plan->node_count; other++) {
        if (other == number || !sim_chance(&cluster->world, 600))
            continue;
        if (kind == FORGETS)
            sim_net_forget(cluster->world.net, number, other);
        else
            sim_net_filter(cluster->world.net, number, other, kind == DROPS_TCP);
    }
    return plan->node_count > 1;
}

static bool
begin(struct sim_node *node, uint32_t group, enum sim_fault fault)
{
    struct sim_cluster *cluster = node->cluster;
    struct sim_world *world = &cluster->world;
    struct sim_node *leader = sim_leader_of(cluster, group);
    uint32_t number = node->host->number;
    switch (fault) {
    case SIM_FAULT_CRASH:
        crash_one(cluster, leader ? leader : node, node);
        return true;
    case SIM_FAULT_CRASH_ALL:
        crash_all(cluster);
        return true;
    case SIM_FAULT_STOP:
        sim_node_stop(leader && sim_chance(world, 500) ? leader : node);
        return true;
    case SIM_FAULT_PAUSE:
        node = leader && sim_chance(world, 600) ? leader : node;
        sim_host_pause(node->host, sim_faults_span_ns(cluster, 10 * MS_NS, 4 * SECOND_NS));
        return true;
    case SIM_FAULT_SPLIT:
        return split(cluster);
    case SIM_FAULT_ONE_WAY:
        if (cluster->plan.node_count < 2)
            return false;
        if (sim_chance(world, 500))
            cut(cluster, number, 1 + number % cluster->plan.node_count, false);
        else
            sim_faults_isolate(cluster, number, sim_chance(world, 500), true);
        return true;
    case SIM_FAULT_ISOLATE_LEADER:
        if (leader)
            sim_faults_isolate(cluster, leader->host->number, sim_chance(world, 700), true);
        return leader != NULL;
    case SIM_FAULT_LINK:
        link_trouble(cluster);
        return true;
    case SIM_FAULT_CLOCK:
        set_clock(node, (int64_t)sim_draw(world, 0, 20 * SECOND_NS) - (int64_t)(10 * SECOND_NS));
        sim_host_drift(node->host, (int64_t)sim_draw(world, 0, 1000) - 500);
        return true;
    case SIM_FAULT_DISK_ERRORS:
    case SIM_FAULT_DISK_FULL:
    case SIM_FAULT_DISK_SLOW:
    case SIM_FAULT_FLIP:
    case SIM_FAULT_WIPE:
    case SIM_FAULT_MISDIRECT:
    case SIM_FAULT_ROT:
    case SIM_FAULT_MEMORY:
        return sim_faults_on_disk(node, fault);
    case SIM_FAULT_CLOG:
        return clog_paths(cluster, number);
    case SIM_FAULT_TRANSFER:
        return leader && sim_faults_transfer(leader, group);
    case SIM_FAULT_LATE_REPLIES:
    case SIM_FAULT_STALE_SUFFIX:
    case SIM_FAULT_REPAIR_ELECTION:
        return leader && sim_faults_begin_staged(leader, group, fault);
    case SIM_FAULT_STALE_LEADER:
        return leader && leave_leader_behind(leader, group);
    case SIM_FAULT_RESET:
        return leader && reset_connections(cluster, leader->host->number);
    case SIM_FAULT_NAT:
        return sim_routers_disturb_nat(leader && sim_chance(world, 400) ? leader : node);
    case SIM_FAULT_RELAY:
        return sim_routers_disturb_relay(cluster);
    case SIM_FAULT_FILTER:
        return filter_paths(cluster,
                            (leader && sim_chance(world, 500) ? leader : node)->host->number);
    case SIM_FAULT_COUNT:
        break;
    }
    skein_unreachable();
}

static enum sim_fault
draw_fault(struct sim_cluster *cluster)
{
    uint64_t sum = 0;
    for (int i = 0; i < SIM_FAULT_COUNT; i++)
        sum += cluster->plan.weights[i];
    uint64_t pick = sim_draw(&cluster->world, 0, sum - 1);
    int fault = 0;
    while (pick >= cluster->plan.weights[fault])
        pick -= cluster->plan.weights[fault++];
    return (enum sim_fault)fault;
}

static void
inject(struct sim_node *node, uint32_t group, enum sim_fault fault)
{
    struct sim_cluster *cluster = node->cluster;
    bool done = begin(node, group, fault);
    if (done) {
        cluster->fault_counts[fault]++;
        sim_sites_on_fault(names[fault]);
    }
    sim_trace_text(&cluster->world.trace, 0, "fault", "%s%s", names[fault],
                   done ? "" : " (not now)");
}

/* If the node leads Raft groups, the fault targets one of those groups. */
static void
on_strike(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    struct sim_node *node = cluster->struck_node;
    struct sim_replica replicas[SIM_NODE_GROUPS_MAX];
    if (!sim_node_up(node) || node->host->dying || sim_faults_staged_running(cluster))
        return;
    uint32_t group = draw_group(cluster), led_count = 0;
    for (uint32_t i = 0, count = sim_node_replicas(node, replicas); i < count; i++)
        if (replica_leads(replicas[i].replica) && sim_draw(&cluster->world, 0, led_count++) == 0)
            group = replicas[i].group;
    inject(node, group, draw_fault(cluster));
}

void
sim_faults_strike(struct sim_node *node)
{
    struct sim_cluster *cluster = node->cluster;
    const struct sim_plan *plan = &cluster->plan;
    skein_assert(cluster->faults_on);
    if (plan->faults_none || cluster->world.now_ns < plan->faults_from_ns)
        return;
    cluster->struck_node = node;
    sim_mark_strike_at(&cluster->world, &cluster->strike_event);
}

static void
on_step(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    struct sim_world *world = &cluster->world;
    if (!cluster->faults_on)
        return;
    if (sim_faults_staged_running(cluster)) {
        sim_event_at(world, event, world->now_ns + 20 * MS_NS);
        return;
    }
    if (sim_chance(world, 500))
        sim_net_heal(world->net);
    if (sim_chance(world, 400))
        link_calm(cluster);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        if (sim_chance(world, 500))
            sim_faults_disk_calm(&cluster->nodes[i]);
    sim_faults_mend(cluster, 300);
    uint32_t steps_max = cluster->plan.fault_steps_max;
    if (steps_max && cluster->fault_steps++ >= steps_max) {
        cluster->plan.aimed_per_mille = cluster->plan.aimed_write_per_mille = 0;
        cluster->plan.midway_per_mille = cluster->plan.stale_tail_per_mille = 0;
        cluster->plan.buggify_per_mille = cluster->plan.strike_per_mille = 0;
        cluster->plan.strike_after_count = 0;
        cluster->plan.aimed_errors = false;
        return;
    }
    enum sim_fault fault = draw_fault(cluster);
    struct sim_node *node = draw_node(cluster);
    inject(node, draw_group(cluster), fault);
    sim_event_at(world, event,
                 world->now_ns + sim_draw(world, 20 * MS_NS, cluster->plan.fault_gap_ns_max));
}

/* Cuts the power of the node that an aimed fault has chosen, for example just after it has sent a
 * vote. This tests whether the node had made durable what it promised. */
static void
on_aimed(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    struct sim_node *node = &cluster->nodes[cluster->aimed_node - 1];
    if (!cluster->faults_on || !sim_node_up(node))
        return;
    sim_trace_text(&cluster->world.trace, node->host->number, "fault", "aimed crash");
    sim_sites_on_fault("aimed");
    sim_node_crash(node, true, sim_draw(&cluster->world, 1 * MS_NS, 60 * MS_NS));
}

static bool
aims(struct sim_cluster *cluster)
{
    return sim_chance(&cluster->world, cluster->plan.aimed_per_mille);
}

/* Injects faults at the worst moments of an election. Only some nodes hear a candidate, and a node
 * that has voted for it crashes just before or after the vote is durable. */
static void
trouble(struct sim_cluster *cluster, uint32_t from, uint32_t to, uint8_t type)
{
    struct sim_world *world = &cluster->world;
    if (type == RAFT_VOTE && aims(cluster)) {
        sim_trace_text(&world->trace, from, "fault", "not heard by %u", to);
        cut(cluster, from, to, false);
    }
    if (type == RAFT_VOTE && cluster->plan.weights[SIM_FAULT_LATE_REPLIES] && aims(cluster))
        sim_links_repeat_replies(&cluster->links, from);
    bool response =
        type == RAFT_VOTE_RESPONSE || (type == RAFT_APPEND_RESPONSE && sim_chance(world, 10));
    if (!response || cluster->aimed_event.slot != 0 || !aims(cluster))
        return;
    cluster->aimed_node = from;
    sim_event_at(world, &cluster->aimed_event, world->now_ns + sim_draw(world, 0, 150000));
    if (type == RAFT_VOTE_RESPONSE && sim_chance(world, 500))
        sim_faults_isolate(cluster, to, false, true);
}

/* Aims a crash at a durable write, because a randomly timed crash too seldom meets a write that it
 * could tear. */
static void
on_write(struct sim_host *host, uint64_t latency_ns)
{
    struct sim_cluster *cluster = host->world->owner;
    struct sim_world *world = host->world;
    if (!cluster->faults_on || host->number > cluster->plan.node_count)
        return;
    sim_faults_aim_at_write(&cluster->nodes[host->number - 1]);
    if (cluster->aimed_event.slot != 0 || !sim_chance(world, cluster->plan.aimed_write_per_mille))
        return;
    cluster->aimed_node = host->number;
    sim_event_at(world, &cluster->aimed_event, world->now_ns + sim_draw(world, 0, latency_ns));
}

static void
on_sent(void *owner, uint32_t from, uint32_t to, struct bytes message)
{
    struct sim_cluster *cluster = owner;
    struct envelope_rafts items;
    struct bytes body;
    uint32_t group;
    if (message.count == 0 || message.data[0] != ENVELOPE_RAFT ||
        envelope_open_raft(&items, message) < 0)
        return;
    while (envelope_next_raft(&items, &group, &body) == 0) {
        uint8_t type = body.count ? body.data[0] : 0;
        if (cluster->faults_on)
            trouble(cluster, from, to, type);
    }
    if (cluster->members && cluster->faults_on && cluster->plan.weights[SIM_FAULT_SPLIT] > 0)
        sim_members_on_sent(cluster, from);
}

void
sim_faults_start(struct sim_cluster *cluster)
{
    cluster->fault_event = (struct sim_event){.fire = on_step, .owner = cluster};
    cluster->aimed_event = (struct sim_event){.fire = on_aimed, .owner = cluster};
    cluster->strike_event = (struct sim_event){.fire = on_strike, .owner = cluster};
    cluster->links.on_sent = on_sent;
    cluster->links.owner = cluster;
    cluster->links.keeps_replies = cluster->plan.weights[SIM_FAULT_LATE_REPLIES] > 0;
    if (cluster->plan.weights[SIM_FAULT_LINK] > 0 && cluster->plan.seed % RARE_TROUBLE_EVERY == 0) {
        cluster->links.rare_per_mille = (uint32_t)sim_draw(&cluster->world, 100, 600);
        cluster->links.rare_delay_ns_max = sim_faults_span_ns(cluster, SECOND_NS, 4 * SECOND_NS);
    }
    cluster->world.on_write = on_write;
    cluster->faults_on = true;
    link_calm(cluster);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        sim_faults_disk_calm(&cluster->nodes[i]);
    sim_faults_start_midway(cluster);
    sim_dense_start(cluster);
    sim_spells_start(cluster);
    if (!cluster->plan.faults_none)
        sim_event_at(&cluster->world, &cluster->fault_event, cluster->plan.faults_from_ns);
}

void
sim_faults_stop(struct sim_cluster *cluster)
{
    cluster->faults_on = false;
    sim_spells_stop(cluster);
    cluster->links.rare_per_mille = 0;
    cluster->plan.always = (struct sim_rates){0};
    sim_event_cancel(&cluster->world, &cluster->fault_event);
    sim_event_cancel(&cluster->world, &cluster->aimed_event);
    sim_event_cancel(&cluster->world, &cluster->strike_event);
    sim_event_cancel(&cluster->world, &cluster->brief_event);
    sim_event_cancel(&cluster->world, &cluster->midway_event);
    sim_event_cancel(&cluster->world, &cluster->staged.event);
}

static void
heal_node(struct sim_cluster *cluster, struct sim_node *node)
{
    sim_faults_disk_calm(node);
    node->held_down = node->spare;
    sim_host_resume(node->host);
    if (node->host->state == SIM_HOST_DOWN && !node->spare)
        sim_node_start(node);
}

/* Healing also caps the heavy tail of latencies, because one very late segment stalls its whole
 * stream past an election timeout, and a healed cluster is expected to serve. */
static void
heal_network(struct sim_cluster *cluster)
{
    sim_net_heal(cluster->world.net);
    sim_routers_heal(cluster);
    link_calm(cluster);
    sim_net_options(cluster->world.net)->heavy_ns_max = 100 * MS_NS;
}

/* Keeps a node of the minority broken, in one of several ways. */
static void
keep_broken(struct sim_cluster *cluster, struct sim_node *node, uint32_t majority)
{
    struct sim_world *world = &cluster->world;
    uint32_t number = node->host->number;
    uint64_t way = sim_draw(world, 0, 3);
    if (way == 0) {
        node->held_down = true;
        sim_event_cancel(world, &node->restart_event);
        sim_node_crash(node, true, 0);
        return;
    }
    for (uint32_t other = 1; other <= cluster->plan.node_count; other++) {
        if (other == number || !((majority >> (other - 1)) & 1))
            continue;
        sim_net_block(world->net, number, other, way != 2);
        sim_net_block(world->net, other, number, way != 3);
    }
}

uint32_t
sim_faults_heal_majority(struct sim_cluster *cluster)
{
    struct sim_world *world = &cluster->world;
    uint32_t count = cluster->plan.node_count, quorum = count / 2 + 1, majority = 0, chosen = 0;
    while (chosen < quorum) {
        struct sim_node *node = draw_node(cluster);
        uint32_t bit = 1u << (node->host->number - 1);
        if ((majority & bit) || node->damaged || node->replaced)
            continue;
        majority |= bit;
        chosen++;
    }
    heal_network(cluster);
    sim_trace_text(&world->trace, 0, "heal", "majority %u", majority);
    for (uint32_t i = 0; i < count; i++) {
        if ((majority >> i) & 1)
            heal_node(cluster, &cluster->nodes[i]);
        else
            keep_broken(cluster, &cluster->nodes[i], majority);
    }
    return majority;
}

void
sim_faults_heal_all(struct sim_cluster *cluster)
{
    heal_network(cluster);
    sim_trace_text(&cluster->world.trace, 0, "heal", "all");
    sim_faults_mend(cluster, 1000);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++)
        heal_node(cluster, &cluster->nodes[i]);
}
