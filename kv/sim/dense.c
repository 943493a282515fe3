/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Dense runs. A usual run spends most of its processor time on heartbeats, on checkpoints and on
 * clients that do not meet. A dense one lasts a few seconds, in which many clients work on the
 * same keys without a pause, and brief faults follow each other so closely that most transactions
 * meet one. The oracles and the later phases are those of every run.
 */
#include <string.h>

#include "kv/sim/sites.h"
#include "kv/sim/transactions/transactions.h"

#define DENSE_SEED UINT64_C(0x64656e7365)
#define FAULTS_NS (4 * SECOND_NS)
/* By then the cluster has formed, or has also split into its first partitions. */
#define FORMED_NS (400 * MS_NS)
#define SPLIT_NS (900 * MS_NS)
#define IDLE_THINK_NS (200 * MS_NS)
#define BRIEF_GAP_NS_MAX (25 * MS_NS)
#define BRIEF_NS_MAX (6 * MS_NS)
/* So a cut lasts about as long as two elections. */
#define HEAL_PER_MILLE 50
#define CALM_THINK_NS (30 * MS_NS)

/* As work() in workload.c reads them. */
#define DICE_RECORDED 10u
#define DICE_TRANSACTION 15u

/* Mostly faults after which the cluster soon serves again. */
static const uint32_t weights[SIM_FAULT_COUNT] = {
    [SIM_FAULT_CRASH] = 6,          [SIM_FAULT_CRASH_ALL] = 1, [SIM_FAULT_STOP] = 1,
    [SIM_FAULT_PAUSE] = 6,          [SIM_FAULT_SPLIT] = 2,     [SIM_FAULT_ONE_WAY] = 2,
    [SIM_FAULT_ISOLATE_LEADER] = 3, [SIM_FAULT_LINK] = 2,      [SIM_FAULT_DISK_ERRORS] = 1,
    [SIM_FAULT_DISK_SLOW] = 2,      [SIM_FAULT_CLOCK] = 10,    [SIM_FAULT_CLOG] = 8,
    [SIM_FAULT_TRANSFER] = 14,      [SIM_FAULT_MEMORY] = 1,    [SIM_FAULT_STALE_SUFFIX] = 1,
    [SIM_FAULT_STALE_LEADER] = 10,  [SIM_FAULT_RESET] = 4,
};

static void
draw_partitions(struct sim_plan *plan, struct prng *random)
{
    memcpy(plan->weights, weights, sizeof(weights));
    plan->fault_gap_ns_max = prng_range(random, 1000, 8000) * MS_NS;
    plan->strike_after_count = 8u << prng_below(random, 4);
    plan->strike_per_mille /= 3;
    plan->client_count = 2 * SIM_TEAM_CLIENTS;
    plan->think_ns_max = prng_range(random, 1, 4) * MS_NS;
    plan->faults_from_ns = SIM_TIME_START + SPLIT_NS;
    plan->safety_ns = SPLIT_NS + 4 * FAULTS_NS; /* forming and settling cost more too */
    plan->partitions_by_flag = true;
    plan->partition_count = 3;
    plan->read_replica_count = plan->data_node_count = 0;
    plan->layout_gap_ns_max = 3 * FAULTS_NS;
    plan->checkpoint_log_bytes = prng_chance(random, 1, 4) ? 8 << 10 : 256 << 10;
    plan->checkpoint_entries = plan->checkpoint_interval_ns = 0;
    plan->aimed_per_mille /= 10;
    plan->aimed_write_per_mille = 0;
    plan->midway_per_mille /= 10;
    plan->piece_bytes_max = 65536;
    plan->buggify_per_mille =
        prng_chance(random, 1, 2) ? 0 : (uint32_t)prng_range(random, 200, 700);
}

/* The cluster begins without a map, so that its first split has data, clients and faults too. */
static void
draw_splits(struct sim_plan *plan, struct prng *random)
{
    plan->faults_from_ns = SIM_TIME_START + FORMED_NS;
    plan->safety_ns = FORMED_NS + FAULTS_NS;
    plan->partitions_by_flag = false;
    plan->partition_count = (uint32_t)prng_range(random, 2, 4);
    plan->layout_gap_ns_max = FORMED_NS;
    plan->client_count = SIM_TEAM_CLIENTS;
    plan->strike_after_count = 0;
}

void
sim_dense_draw(struct sim_plan *plan)
{
    struct prng random;
    prng_init(&random, plan->seed ^ DENSE_SEED);
    plan->safety_ns = FAULTS_NS;
    plan->faults_from_ns = SIM_TIME_START + FORMED_NS;
    plan->fault_gap_ns_max = prng_range(&random, 200, 1000) * MS_NS;
    plan->client_count = SIM_TEAM_CLIENTS;
    plan->think_ns_max = prng_range(&random, 2, 20) * MS_NS;
    plan->tick_ns = 20 * MS_NS;
    plan->election_ticks = 5;
    plan->command_timeout_ns = prng_range(&random, 500, 1000) * MS_NS;
    plan->client_timeout_ns = prng_range(&random, 500, 1200) * MS_NS;
    plan->latency_ns_max = plan->latency_ns_min + prng_range(&random, 50000, 2 * MS_NS);
    plan->upgrade = false;
    plan->strike_per_mille = (uint32_t)prng_range(&random, 0, 150);
    plan->loaded_per_mille = prng_chance(&random, 2, 3) ? 500 : 0;
    plan->aimed_write_per_mille /= 3;
    if (plan->partitions)
        draw_partitions(plan, &random);
    else if (prng_chance(&random, 1, 2))
        memcpy(plan->weights, weights, sizeof(weights));
    if (plan->partitions && plan->splits)
        draw_splits(plan, &random);
    if (!plan->careless)
        return;
    /* Here the operators' commands are what is dense, and a few clients show what they break. */
    plan->client_count = 2;
    plan->think_ns_max = IDLE_THINK_NS;
    plan->api = false;
}

/* A node or a path stalls for about a round trip. That changes the order of what is in flight, but
 * causes no election, after which the clients of a locked key would all wait for a timeout. */
static void
on_brief(struct sim_event *event)
{
    struct sim_cluster *cluster = event->owner;
    struct sim_world *world = &cluster->world;
    const struct sim_plan *plan = &cluster->plan;
    uint32_t from = (uint32_t)sim_draw(world, 1, plan->node_count);
    uint32_t to = (uint32_t)sim_draw(world, 1, plan->node_count);
    uint64_t span_ns = sim_draw(world, MS_NS / 2, BRIEF_NS_MAX);
    struct sim_node *node = &cluster->nodes[from - 1];
    enum sim_fault fault = from == to ? SIM_FAULT_PAUSE : SIM_FAULT_CLOG;
    cluster->plan.think_ns_max = cluster->busy_think_ns_max;
    if (plan->fault_steps_max && cluster->fault_steps > plan->fault_steps_max)
        return;
    sim_event_at(world, event, world->now_ns + sim_draw(world, MS_NS, BRIEF_GAP_NS_MAX));
    if (sim_faults_staged_running(cluster))
        return;
    if (sim_chance(world, HEAL_PER_MILLE)) {
        sim_net_heal(world->net);
        sim_faults_disk_calm(node);
    }
    if (plan->weights[fault] == 0 || !sim_node_up(node) || sim_host_paused(node->host) ||
        sim_net_clogged(world->net, from, to))
        return;
    if (fault == SIM_FAULT_PAUSE)
        sim_host_pause(node->host, span_ns);
    else
        sim_net_clog(world->net, from, to, world->now_ns + span_ns);
    sim_trace_event(&world->trace, from, "stall", to, span_ns, 0);
    sim_sites_on_fault("stall");
}

void
sim_dense_start(struct sim_cluster *cluster)
{
    cluster->brief_event = (struct sim_event){.fire = on_brief, .owner = cluster};
    if (!cluster->plan.dense)
        return;
    sim_event_at(&cluster->world, &cluster->brief_event, cluster->plan.faults_from_ns);
    /* Work before the first fault would be wasted. */
    cluster->busy_think_ns_max = cluster->plan.think_ns_max;
    cluster->plan.think_ns_max = IDLE_THINK_NS;
}

/* Recorded commands are cheap, and after the faults only they show that a client has recovered. */
uint64_t
sim_dense_turn(const struct sim_cluster *cluster, uint64_t dice)
{
    if (!cluster->plan.dense || transactions_below(cluster->plan.partitions ? 32 : 8) == 0)
        return dice;
    if (!cluster->faults_on || !cluster->plan.partitions || cluster->plan.splits)
        return cluster->faults_on ? dice : DICE_RECORDED;
    return cluster->world.now_ns < cluster->plan.faults_from_ns ? DICE_RECORDED : DICE_TRANSACTION;
}

/* The others would work at full speed for as long as one client waits for its timeouts. */
void
sim_dense_calm_down(struct sim_plan *plan)
{
    if (plan->dense && plan->think_ns_max < CALM_THINK_NS)
        plan->think_ns_max = CALM_THINK_NS;
}
