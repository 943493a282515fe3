/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/distances.h"

#include <inttypes.h>

#include "base/amount.h"
#include "kv/sim/cluster.h"
#include "kv/sim/routers.h"
#include "kv/sim/run.h"

/* This value is chosen so that the first 21 seeds stay on the LAN, because tests count the events
 * in those runs. */
#define DISTANCES_SEED UINT64_C(0x6469737400003300)
#define DISTANT_ONE_IN 4
#define ROUND_TRIP_NS_MIN (MS_NS / 10)
/* The manual's advice for distant nodes (docs/store/by-hand.md), and the defaults that it starts
 * from. */
#define ROUND_TRIPS_PER_ELECTION 5u
#define ELECTIONS_PER_COMMAND 5u
#define DEFAULT_TICK_NS (50 * MS_NS)
#define DEFAULT_ELECTION_NS (500 * MS_NS)
#define DEFAULT_COMMAND_TIMEOUT_NS (5 * SECOND_NS)
#define FORMING_NS (3 * SECOND_NS)
#define FORMED_NS (4 * SECOND_NS)
/* Nodes with discovery must first find each other, and agree on the founders. */
#define DISCOVERY_NS (8 * SECOND_NS)
/* An outage lasts this many election timeouts at most. */
#define OUTAGE_ELECTIONS_MAX 4u
/* The time that the link may need to reconnect after the network is healed. CATCH_UP_NS is added to
 * it, and grows with the distance. */
#define REDIAL_NS (12 * SECOND_NS)
#define CATCH_UP_NS (2 * SECOND_NS)
/* Transactions across partitions take turns on the workload's few keys. Each holds its locks for
 * several round trips, so as the manual says, a client's timeout must allow for the transactions
 * ahead of it. */
#define CONTENTION_FACTOR 4u
/* A hiccup is a brief pause of a machine, as under a CPU quota. It lasts at most the election
 * timeout divided by this number. */
#define HICCUP_DIVISOR 10u

uint64_t
sim_stretch_ns(const struct sim_plan *plan, uint64_t lan_ns)
{
    return lan_ns * (1 + plan->round_trip_ns_max / (100 * MS_NS));
}

uint64_t
sim_formed_ns(const struct sim_plan *plan)
{
    return sim_stretch_ns(plan, FORMED_NS) + (plan->discovery ? DISCOVERY_NS : 0);
}

static uint64_t
outage_ns_max(const struct sim_plan *plan)
{
    return OUTAGE_ELECTIONS_MAX * plan->tick_ns * plan->election_ticks;
}

static uint64_t
recovery_ns(const struct sim_plan *plan)
{
    return REDIAL_NS + sim_stretch_ns(plan, CATCH_UP_NS);
}

/* ---- the plan ---- */

/* These runs stay on the LAN, because they test something else or have their own timing. */
static bool
stays_on_lan(const struct sim_plan *plan, const struct sim_run_options *options)
{
    static const char *const names[] = {"tick-ms", "election-ticks", "latency-min-us",
                                        "latency-max-us"};
    struct sim_plan set = *plan;
    set.gentle &= !sim_settings_exclude_gentle(&options->settings) && !options->members;
    sim_settings_apply(&options->settings, &set);
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        if (sim_settings_have(&options->settings, names[i]))
            return true;
    return set.dense || set.large || set.copies || set.gentle || set.calm ||
           options->faults_off != 0;
}

void
sim_distances_draw(struct sim_plan *plan, const struct sim_run_options *options)
{
    static const uint64_t limits_ms[] = {1, 10, 100, 300, 500, 700};
    struct prng random;
    prng_init(&random, plan->seed ^ DISTANCES_SEED);
    bool is_drawn = prng_chance(&random, 1, DISTANT_ONE_IN) && !stays_on_lan(plan, options);
    uint64_t at = 1 + prng_below(&random, BASE_COUNT_OF(limits_ms) - 1);
    uint64_t round_trip_ns = prng_range(&random, limits_ms[at - 1], limits_ms[at]) * MS_NS;
    bool is_calm = prng_chance(&random, 1, 3), has_quic = prng_chance(&random, 1, 3);
    bool has_firewall = prng_chance(&random, 2, 3), has_outage = prng_chance(&random, 1, 2);
    struct sim_plan set = *plan;
    set.distant = is_drawn;
    sim_settings_apply(&options->settings, &set);
    if (!set.distant)
        return;
    plan->distant = true;
    plan->round_trip_ns_max = round_trip_ns;
    plan->firewall = has_firewall;
    plan->outage = has_outage;
    /* A feature that the options ask for takes precedence over a calm run, which would leave it
     * out. */
    plan->calm = is_calm && options->everything && !options->members &&
                 !sim_settings_exclude_gentle(&options->settings);
    set = *plan;
    sim_settings_apply(&options->settings, &set);
    /* Encryption is expensive, so a run with faults gets QUIC only in place of TLS. */
    plan->quic = has_quic && !set.discovery && (set.calm || (set.keys && set.link_tcp));
}

static void
advise_election_timeout(struct sim_plan *plan)
{
    uint64_t advised_ns = ROUND_TRIPS_PER_ELECTION * plan->round_trip_ns_max;
    if (plan->calm)
        advised_ns = amount_max(advised_ns, DEFAULT_ELECTION_NS);
    if (plan->tick_ns * plan->election_ticks >= advised_ns)
        return;
    /* Either the number of ticks or their length may be raised. Most seeds lengthen the ticks,
     * because many short ticks mean many heartbeats to simulate. */
    if (plan->seed % 4 == 0) {
        plan->tick_ns = DEFAULT_TICK_NS;
        plan->election_ticks = (uint32_t)amount_max(5, (advised_ns - 1) / plan->tick_ns + 1);
    } else {
        plan->election_ticks = plan->seed % 4 == 1 ? 3 : 10;
        plan->tick_ns = ((advised_ns - 1) / plan->election_ticks / MS_NS + 1) * MS_NS;
    }
}

void
sim_distances_fit(struct sim_plan *plan)
{
    plan->outage &= plan->distant && plan->calm;
    if (!plan->distant) {
        plan->round_trip_ns_max = 0;
        plan->safety_ns += plan->calm ? sim_formed_ns(plan) - FORMED_NS : 0;
        return;
    }
    advise_election_timeout(plan);
    uint64_t command_ns = ELECTIONS_PER_COMMAND * plan->tick_ns * plan->election_ticks;
    if (plan->calm) {
        plan->command_timeout_ns = amount_max(command_ns, DEFAULT_COMMAND_TIMEOUT_NS);
        if (sim_plan_has_operator(plan)) {
            plan->command_timeout_ns *= CONTENTION_FACTOR;
            plan->client_count = (uint32_t)amount_min(plan->client_count, CONTENTION_FACTOR);
        }
        plan->client_timeout_ns = 2 * plan->command_timeout_ns;
        plan->replica_count = 3; /* health reports fewer replicas as a problem */
    } else {
        plan->command_timeout_ns = amount_max(plan->command_timeout_ns, command_ns);
        plan->client_timeout_ns = amount_max(plan->client_timeout_ns, command_ns);
    }
    /* Lengthen the run only by the extra time that the cluster needs to form, because a simulated
     * second costs as much to compute at any distance. A distant run therefore has fewer faults. A
     * calm run is checked for as long as on a LAN. */
    if (plan->calm)
        plan->safety_ns += sim_formed_ns(plan) - FORMED_NS;
    else
        plan->safety_ns += sim_stretch_ns(plan, FORMING_NS) - FORMING_NS;
    if (plan->outage)
        plan->safety_ns += outage_ns_max(plan) + recovery_ns(plan);
    plan->faults_from_ns += (sim_stretch_ns(plan, FORMING_NS) - FORMING_NS) / 3;
    plan->liveness_ns = sim_stretch_ns(plan, plan->liveness_ns);
    plan->fault_gap_ns_max = sim_stretch_ns(plan, plan->fault_gap_ns_max);
    plan->layout_gap_ns_max = sim_stretch_ns(plan, plan->layout_gap_ns_max);
    plan->scrub_period_ns = sim_stretch_ns(plan, plan->scrub_period_ns);
    plan->checkpoint_interval_ns = sim_stretch_ns(plan, plan->checkpoint_interval_ns);
}

/* ---- the network ---- */

static void
set_round_trip(struct sim_cluster *cluster, uint32_t a, uint32_t b, uint64_t round_trip_ns)
{
    /* A relayed path has two legs, so each leg gets half of the delay. */
    uint64_t way_ns = round_trip_ns / (cluster->plan.routers ? 4 : 2);
    sim_net_rule(cluster->world.net, a, b)->delay_ns = way_ns;
    sim_net_rule(cluster->world.net, b, a)->delay_ns = way_ns;
    sim_trace_text(&cluster->world.trace, a, "distance", "%" PRIu64 " us to %u and back",
                   2 * way_ns / 1000, b);
}

/* The delay of a node's line. Half of the nodes have a long delay, and the others a delay of any
 * order of magnitude. */
static uint64_t
access_ns(uint64_t dice, uint32_t node, uint64_t round_trip_ns)
{
    uint64_t digit = dice >> (4 * node) & 15;
    return round_trip_ns / 2 >> (digit < 8 ? 0 : digit - 6);
}

/* Sets the round trips between the nodes, in one of three topologies: all nodes are far apart, they
 * are at two sites, or each has its own line to a common core. */
static void
place_nodes(struct sim_cluster *cluster)
{
    struct prng *random = &cluster->distances.random;
    uint64_t longest_ns = cluster->plan.round_trip_ns_max;
    uint64_t shape = prng_below(random, 3), sites = prng_next(random);
    uint32_t relay = sim_routers_relay_host(cluster);
    for (uint32_t a = 1; a <= cluster->plan.node_count; a++) {
        for (uint32_t b = a + 1; b <= cluster->plan.node_count; b++) {
            uint64_t round_trip_ns = prng_range(random, longest_ns / 4 * 3, longest_ns);
            if (shape == 1 && (sites >> a & 1) == (sites >> b & 1))
                round_trip_ns = 0;
            else if (shape == 2)
                round_trip_ns =
                    access_ns(sites, a, round_trip_ns) + access_ns(sites, b, round_trip_ns);
            set_round_trip(cluster, a, b, amount_max(round_trip_ns, ROUND_TRIP_NS_MIN));
        }
        if (relay)
            set_round_trip(cluster, a, relay, prng_range(random, ROUND_TRIP_NS_MIN, longest_ns));
    }
}

/* Turns on a firewall that drops TCP or UDP between the nodes, if nothing in this run needs that
 * protocol. Partitions and the operator's tasks need TCP with any link, gossip needs UDP, and
 * relays may need either. */
static void
on_firewall(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    const struct sim_plan *plan = &cluster->plan;
    bool drops_tcp = plan->quic && !plan->routers && !sim_plan_has_operator(plan);
    bool drops_udp = !plan->quic && !plan->routers && !plan->discovery;
    for (uint32_t a = 1; a <= plan->node_count; a++) {
        for (uint32_t b = 1; b <= plan->node_count; b++) {
            sim_net_rule(cluster->world.net, a, b)->drops_tcp = drops_tcp && a != b;
            sim_net_rule(cluster->world.net, a, b)->drops_udp = drops_udp && a != b;
        }
    }
    sim_trace_text(&cluster->world.trace, 0, "firewall", "drops %s",
                   drops_tcp   ? "TCP"
                   : drops_udp ? "UDP"
                               : "nothing");
}

/* Pauses a machine briefly. No real machine is always punctual, and only a late heartbeat exercises
 * the failure detector. */
static void
on_hiccup(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    struct prng *random = &cluster->distances.random;
    uint64_t election_ns = cluster->plan.tick_ns * cluster->plan.election_ticks;
    uint64_t pause_ns = prng_range(random, 1, election_ns / HICCUP_DIVISOR);
    struct sim_node *leader = sim_leader_of(cluster, 0);
    if (!cluster->faults_on)
        return;
    if (leader)
        sim_host_pause(leader->host, pause_ns);
    sim_event_at(&cluster->world, event,
                 cluster->world.now_ns + prng_range(random, election_ns, 4 * election_ns));
}

/* ---- the outage ---- */

bool
sim_outage_has_begun(const struct sim_cluster *cluster)
{
    return cluster->world.now_ns >= cluster->distances.outage_ns;
}

/* The victim is the root's leader in about half of the runs, and any founder in the others. */
static void
begin_outage(struct sim_cluster *cluster, uint64_t length_ns)
{
    struct prng *random = &cluster->distances.random;
    uint32_t count = cluster->plan.founder_count;
    struct sim_node *victim = sim_leader_of(cluster, 0);
    if (!victim || prng_chance(random, 1, 2))
        victim = &cluster->nodes[prng_below(random, count)];
    uint32_t number = victim->host->number, neighbour = 1 + number % count;
    enum { CRASH, POWER_LOSS, HANG, ISOLATE, DEAFEN, MUTE, CUT_LINK, KIND_COUNT } kind;
    kind = prng_below(random, KIND_COUNT);
    sim_trace_text(&cluster->world.trace, number, "outage", "kind %d for %" PRIu64 " ms", (int)kind,
                   (uint64_t)(length_ns / MS_NS));
    if (kind == CRASH || kind == POWER_LOSS) {
        sim_node_crash(victim, kind == POWER_LOSS, length_ns);
    } else if (kind == HANG) {
        sim_host_pause(victim->host, length_ns);
    } else if (kind != CUT_LINK) {
        sim_faults_isolate(cluster, number, kind != MUTE, kind != DEAFEN);
    } else if (neighbour != number) {
        sim_net_block(cluster->world.net, number, neighbour, true);
        sim_net_block(cluster->world.net, neighbour, number, true);
    }
}

static void
on_outage(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    const struct sim_distances *distances = &cluster->distances;
    if (cluster->world.now_ns >= distances->healed_ns) {
        sim_net_heal(cluster->world.net);
        return;
    }
    begin_outage(cluster, distances->healed_ns - cluster->world.now_ns);
    sim_event_at(&cluster->world, event, distances->healed_ns);
}

/* The outage begins early in the period that is checked, so that a part of that period follows
 * it. */
static void
schedule_outage(struct sim_cluster *cluster)
{
    struct sim_distances *distances = &cluster->distances;
    const struct sim_plan *plan = &cluster->plan;
    uint64_t formed_ns = sim_formed_ns(plan);
    uint64_t judged_ns =
        amount_less(plan->safety_ns, formed_ns + outage_ns_max(plan) + recovery_ns(plan));
    distances->outage_ns =
        SIM_TIME_START + formed_ns + prng_range(&distances->random, 0, judged_ns / 2);
    distances->healed_ns =
        distances->outage_ns + prng_range(&distances->random, MS_NS, outage_ns_max(plan));
    distances->recovered_ns = distances->healed_ns + recovery_ns(plan);
    sim_event_at(&cluster->world, &distances->outage_event, distances->outage_ns);
}

void
sim_distances_start(struct sim_cluster *cluster)
{
    struct sim_distances *distances = &cluster->distances;
    const struct sim_plan *plan = &cluster->plan;
    *distances = (struct sim_distances){.firewall_event = {.fire = on_firewall, .owner = cluster},
                                        .hiccup_event = {.fire = on_hiccup, .owner = cluster},
                                        .outage_event = {.fire = on_outage, .owner = cluster}};
    distances->outage_ns = distances->healed_ns = distances->recovered_ns = SKEIN_NEVER;
    prng_init(&distances->random, ~(plan->seed ^ DISTANCES_SEED));
    if (!plan->distant)
        return;
    place_nodes(cluster);
    /* The firewall either exists from the start, or is turned on while connections are open. */
    uint64_t firewall_ns = prng_below(&distances->random, plan->safety_ns / 2);
    if (plan->firewall)
        sim_event_at(&cluster->world, &distances->firewall_event,
                     SIM_TIME_START + (prng_chance(&distances->random, 1, 4) ? 0 : firewall_ns));
    if (!plan->calm)
        return;
    sim_net_options(cluster->world.net)->loss_per_mille = 0;
    sim_event_at(&cluster->world, &distances->hiccup_event, SIM_TIME_START + SECOND_NS);
    if (plan->outage)
        schedule_outage(cluster);
}

void
sim_distances_stop(struct sim_cluster *cluster)
{
    sim_event_cancel(&cluster->world, &cluster->distances.firewall_event);
    sim_event_cancel(&cluster->world, &cluster->distances.hiccup_event);
    sim_event_cancel(&cluster->world, &cluster->distances.outage_event);
}
