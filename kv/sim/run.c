/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/run.h"

#include <inttypes.h>
#include <string.h>

#include "cluster/partition/map/map.h"
#include "replica/white_box.h"
#include "kv/sim/commands/commands.h"
#include "kv/sim/faults/faults.h"
#include "kv/sim/inspection.h"
#include "kv/sim/lines.h"
#include "kv/sim/routers.h"
#include "kv/sim/tables.h"
#include "sim/small/small.h"
#include "kv/sim/transactions/transactions.h"

#define PHASE_SECONDS 30
/* The budget of events per simulated second, which detects storms of messages. A normal run has
 * about 5000 events a second, and a storm has millions. */
#define EVENTS_PER_SECOND_MAX 60000
/* The time allowed for elections, timeouts of commands in flight and reconnects, before a client
 * must make progress. */
#define SETTLE_NS (15 * SECOND_NS)
/* In one seed in this many, the liveness phase runs its full length with a minority of nodes still
 * faulty, instead of ending once the clients have recovered. */
#define LONG_LIVENESS_EVERY 16
/* With an operator, one seed in this many has hardly any fault but stale leaders. */
#define STALE_LEADERS_EVERY 7
#define GROUPS_SEED UINT64_C(0x67726f757073)
#define UPGRADE_SEED UINT64_C(0x75706772616465)
#define BALANCE_SEED UINT64_C(0x62616c616e6365)
#define FEATURES_SEED UINT64_C(0x66656174757265)
#define CARELESS_SEED UINT64_C(0x736c697073)
#define SHUTDOWN_NS (30 * SECOND_NS)
#define CONVERGE_NS (60 * SECOND_NS)
/* A split takes about 15 round trips and a move about 22, if the root's leader is far away. */
#define ROUND_TRIPS_PER_PARTITION 40

static uint64_t
pick(struct prng *random, const uint64_t *values, size_t count)
{
    return values[prng_below(random, count)];
}

/* Draws how likely each kind of fault is. Some seeds get mostly elections, some disk faults, some
 * network faults, and some a mix of all. */
static void
draw_weights(struct sim_plan *plan, struct prng *random)
{
    static const uint32_t flavours[][SIM_FAULT_COUNT] = {
        /* crash all stop pause split 1way isol link err full slow flip wipe clock misd clog tr rot
           mem late stale repair stale-leader reset */
        {10, 2, 4, 6, 6, 6, 8, 8, 3, 1, 3, 1, 2, 3, 1, 4, 3, 1, 1, 2, 2, 2, 6, 5},
        {30, 6, 4, 2, 1, 1, 3, 3, 0, 0, 2, 1, 1, 1, 1, 1, 2, 1, 0, 1, 1, 2, 2, 2},
        {4, 0, 2, 8, 12, 12, 20, 12, 0, 0, 1, 0, 1, 2, 0, 12, 20, 0, 1, 6, 6, 0, 16, 12},
        {8, 2, 2, 2, 1, 1, 2, 2, 12, 4, 8, 3, 4, 1, 3, 1, 1, 3, 4, 0, 2, 5, 0, 0},
        {12, 1, 3, 10, 2, 4, 12, 20, 1, 0, 4, 0, 0, 4, 0, 6, 3, 0, 1, 4, 2, 0, 6, 6},
        {20, 0, 1, 4, 2, 4, 30, 2, 0, 0, 12, 0, 0, 0, 0, 2, 8, 0, 0, 0, 3, 0, 4, 4},
    };
    size_t flavour = (size_t)prng_below(random, BASE_COUNT_OF(flavours));
    memcpy(plan->weights, flavours[flavour], sizeof(flavours[flavour]));
    if (flavour == BASE_COUNT_OF(flavours) - 1) {
        /* This mix tests snapshots that replace a longer log. Leaders change before they have
         * committed their entries, and keep no log before their checkpoints. So a node that returns
         * with a longer log of its own is sent a snapshot. */
        plan->fault_gap_ns_max = prng_range(random, 150, 800) * MS_NS;
        plan->checkpoint_log_bytes = 256;
        plan->keep_log_bytes = 0;
        plan->client_count = SIM_TEAM_CLIENTS;
        plan->think_ns_max = 30 * MS_NS;
    }
    static const uint64_t aimed[] = {0, 0, 100, 300, 600};
    plan->aimed_per_mille = (uint32_t)pick(random, aimed, BASE_COUNT_OF(aimed));
    static const uint64_t torn[] = {0, 0, 300, 800};
    plan->always.torn = (uint32_t)pick(random, torn, BASE_COUNT_OF(torn));
    static const uint64_t aimed_writes[] = {0, 0, 3, 10};
    plan->aimed_write_per_mille = (uint32_t)pick(random, aimed_writes, BASE_COUNT_OF(aimed_writes));
}

/* Plans a run in which nodes come and go. It has no disks that lose synced data, because how many
 * disks may do so at a time depends on who is a voter at that moment. */
static void
change_members(struct sim_plan *plan)
{
    plan->founder_count = 3;
    plan->node_count = plan->partitions || plan->replaces ? 5 : 6;
    plan->weights[SIM_FAULT_FLIP] = plan->weights[SIM_FAULT_WIPE] = 0;
    plan->weights[SIM_FAULT_MISDIRECT] = plan->weights[SIM_FAULT_ROT] = 0;
    plan->weights[SIM_FAULT_REPAIR_ELECTION] = 0;
}

/* Draws whether the run has an upgrade, from a separate random stream. */
static bool
draw_upgrade(const struct sim_plan *plan)
{
    struct prng random;
    prng_init(&random, plan->seed ^ UPGRADE_SEED);
    return prng_chance(&random, 1, 2) && plan->link_tcp;
}

static uint64_t
draw_balance(const struct sim_plan *plan)
{
    static const uint64_t loads[] = {0, 1, 1, 5};
    struct prng random;
    prng_init(&random, plan->seed ^ BALANCE_SEED);
    return pick(&random, loads, BASE_COUNT_OF(loads));
}

/* Draws the features from a separate random stream. Each seed gets a different combination, because
 * some features exclude others (sim_settings_apply), and a run with all the rest would exercise
 * each of them too little. */
static void
draw_features(struct sim_plan *plan, const struct sim_run_options *options)
{
    static const uint64_t midways[] = {0, 50, 200, 500}, stale_tails[] = {600, 800, 900};
    static const uint64_t buggifies[] = {0, 250, 500, 750};
    static const uint64_t replicas[] = {1, 2, 3, 3, 3, 3, 3, 3}, lmdbs[] = {0, 0, 500, 1000};
    struct prng random;
    prng_init(&random, plan->seed ^ FEATURES_SEED);
    plan->midway_per_mille = (uint32_t)pick(&random, midways, BASE_COUNT_OF(midways));
    plan->stale_tail_per_mille = (uint32_t)pick(&random, stale_tails, BASE_COUNT_OF(stale_tails));
    plan->replica_count = (uint32_t)pick(&random, replicas, BASE_COUNT_OF(replicas));
    plan->read_replica_count = prng_chance(&random, 1, 4);
    plan->partition_count = (uint32_t)prng_range(&random, 1, 3);
    plan->partitions_by_flag = prng_chance(&random, 1, 3);
    plan->data_node_count = (uint32_t)prng_range(&random, 1, 2);
    plan->task_per_mille[SIM_TASK_DETACH] = options->everything ? 500 : 50;
    plan->task_per_mille[SIM_TASK_EMPTY_DISK] = 700;
    plan->task_per_mille[SIM_TASK_WRONG_FLAGS] = 300;
    plan->task_per_mille[SIM_TASK_LONE_START] = 700;
    plan->task_per_mille[SIM_TASK_RESTORE_BESIDE] = 700;
    plan->task_per_mille[SIM_TASK_RECOVER_ROOT] = 150;
    plan->task_per_mille[SIM_TASK_LOST_RETURN] = 500;
    plan->task_per_mille[SIM_TASK_EMPTY_FOUNDERS] = 500;
    plan->task_per_mille[SIM_TASK_WRONG_CLOCK] = 500;
    plan->task_per_mille[SIM_TASK_RECOVER_PARTITION] = 1000;
    if (options->everything) {
        plan->upkeep = true;
        plan->partitions = prng_chance(&random, 2, 3);
        plan->members = prng_chance(&random, 1, 3);
        plan->witness = prng_chance(&random, 1, 6);
        plan->discovery = prng_chance(&random, 1, 8);
        plan->keys = prng_chance(&random, 1, 6);
        plan->lmdb_per_mille = (uint32_t)pick(&random, lmdbs, BASE_COUNT_OF(lmdbs));
        plan->commands = prng_chance(&random, 1, 3);
        plan->partitions &= !(plan->discovery && plan->members);
    }
    plan->buggify_per_mille = (uint32_t)pick(&random, buggifies, BASE_COUNT_OF(buggifies));
    plan->members |= options->members;
    plan->partitions |= options->partitions;
}

/* Draws the plan for a run with operators who make mistakes, from a separate random stream. Half of
 * these runs have no faults, so that only the operators can cause what goes wrong. */
static void
draw_careless(struct sim_plan *plan)
{
    struct prng random;
    prng_init(&random, plan->seed ^ CARELESS_SEED);
    plan->partitions |= prng_chance(&random, 1, 3);
    plan->keys |= prng_chance(&random, 1, 3);
    plan->witness |= prng_chance(&random, 1, 4);
    plan->api |= prng_chance(&random, 1, 16);
    if (prng_chance(&random, 1, 2))
        return;
    memset(plan->weights, 0, sizeof plan->weights);
    plan->aimed_per_mille = plan->aimed_write_per_mille = 0;
    plan->midway_per_mille = plan->stale_tail_per_mille = plan->buggify_per_mille = 0;
}

/* The founders come first, then the spare members, then the data nodes. */
static void
count_nodes(struct sim_plan *plan, const struct sim_run_options *options)
{
    if (!plan->partitions || plan->discovery)
        plan->data_node_count = 0;
    if (plan->members || plan->replaces) {
        change_members(plan);
        plan->node_count += plan->data_node_count;
    } else if (plan->data_node_count) {
        plan->node_count = options->node_count ? options->node_count : 3 + plan->data_node_count;
        plan->founder_count = plan->node_count < 3 ? plan->node_count : 3;
        plan->data_node_count = plan->node_count - plan->founder_count;
    }
    plan->witness &=
        plan->founder_count >= 3 && (!plan->members || plan->careless) && !plan->replaces;
}

/* Spaces the faults further apart, because partitions split and move, and an operator makes
 * progress, only between faults. */
static void
leave_time_for_operator(struct sim_plan *plan)
{
    plan->fault_gap_ns_max *= plan->partitions ? 3 : 2;
    plan->aimed_write_per_mille /= 3;
    /* With many fault points armed, make other faults rarer still. Fault points provoke races,
     * which occur only while the cluster is serving requests. */
    if (plan->buggify_per_mille > 500) {
        plan->fault_gap_ns_max *= 3;
        plan->aimed_write_per_mille = 0;
        plan->midway_per_mille /= 20;
    }
    if (plan->seed % STALE_LEADERS_EVERY == 0) {
        plan->weights[SIM_FAULT_STALE_LEADER] = 400;
        plan->fault_gap_ns_max = SECOND_NS;
        plan->aimed_write_per_mille = plan->midway_per_mille = 0;
    }
    if (plan->partitions && plan->checkpoint_log_bytes < 2 << 10)
        plan->checkpoint_log_bytes = 2 << 10;
    /* Keep enough log for catching up, or every split would be aborted. */
    if (plan->partitions && plan->catchup_log_bytes < 64 << 10)
        plan->catchup_log_bytes = 64 << 10;
}

/* Applies the command line's options to the drawn plan. The settings are applied first to a copy,
 * from which other parts of the plan are derived. They are applied again at the end, so that they
 * override those derived values. */
static void
apply_options(struct sim_plan *plan, const struct sim_run_options *options)
{
    /* Cancel a gentle run (one without failures) if the options ask for a feature, because a gentle
     * run would turn that feature off. */
    plan->gentle &= !sim_settings_exclude_gentle(&options->settings) && !options->members;
    struct sim_plan set = *plan;
    sim_settings_apply(&options->settings, &set);
    if (set.careless) {
        draw_careless(plan);
        set = *plan;
        sim_settings_apply(&options->settings, &set);
    }
    plan->partitions = set.partitions;
    plan->transactions = sim_plan_has_operator(&set);
    if (sim_plan_has_operator(&set))
        leave_time_for_operator(plan);
    if (set.dense) {
        plan->members = set.members;
        plan->careless = set.careless;
        plan->splits = set.splits;
        plan->spells = false;
        sim_dense_draw(plan);
        plan->safety_ns = options->seconds ? options->seconds * SECOND_NS : plan->safety_ns;
        plan->node_count = plan->founder_count = options->node_count ? options->node_count : 3;
    }
    /* Let jobs exceed 1 MiB, and in one seed of eight let them exceed 8 MiB. */
    if (set.gentle)
        plan->job_bytes_max = plan->seed % 8 ? 1100 << 10 : 8300 << 10;
    /* In odd seeds, make the timeout so long that even the slowest commit meets it. */
    if (set.gentle && plan->seed % 2)
        plan->command_timeout_ns = 20 * SECOND_NS;
    if (set.large)
        sim_large_draw(plan);
    if (set.routers) {
        plan->weights[SIM_FAULT_NAT] = 30;
        plan->weights[SIM_FAULT_RELAY] = 12;
    }
    /* With QUIC the pings and the link use different protocols, so a filter matters most there. */
    if (set.link_tcp && !set.dense && (set.quic || plan->seed % 5 == 0))
        plan->weights[SIM_FAULT_FILTER] = 20;
    sim_settings_apply(&options->settings, plan);
    count_nodes(plan, options);
    if (options->client_count)
        plan->client_count = options->client_count;
    plan->fault_steps_max = options->fault_steps_max;
    plan->faults_none = true;
    for (int fault = 0; fault < SIM_FAULT_COUNT; fault++) {
        if (options->faults_off >> fault & 1)
            plan->weights[fault] = 0;
        plan->faults_none = plan->faults_none && plan->weights[fault] == 0;
    }
    if (options->faults_off >> SIM_FAULT_COUNT & 1) {
        plan->aimed_per_mille = plan->aimed_write_per_mille = 0;
        plan->midway_per_mille = plan->stale_tail_per_mille = plan->buggify_per_mille = 0;
        plan->strike_per_mille = plan->strike_after_count = 0;
    } else {
        plan->aimed_errors = plan->weights[SIM_FAULT_DISK_ERRORS] > 0;
    }
}

static void
draw_plan(struct sim_plan *plan, const struct sim_run_options *options, struct prng *random)
{
    static const uint64_t segments[] = {64 << 10, 128 << 10, 256 << 10};
    static const uint64_t checkpoints[] = {256, 2 << 10, 8 << 10, 32 << 10, 128 << 10};
    static const uint64_t keeps[] = {0, 4 << 10, 32 << 10};
    static const uint64_t appends[] = {1, 2000, 1 << 20, 1 << 20};
    static const uint64_t chunks[] = {4 << 10, 5000, 16 << 10, 256 << 10};
    uint64_t seconds = options->seconds ? options->seconds : PHASE_SECONDS;
    *plan = (struct sim_plan){.seed = options->seed};
    plan->node_count = prng_chance(random, 1, 5) ? 5 : 3;
    if (options->node_count)
        plan->node_count = options->node_count;
    plan->founder_count = plan->node_count;
    plan->client_count = (uint32_t)prng_range(random, 3, SIM_TEAM_CLIENTS);
    plan->link_tcp = prng_chance(random, 1, 5);
    plan->tick_ns = prng_range(random, 20, 50) * MS_NS;
    plan->election_ticks = (uint32_t)prng_range(random, 5, 10);
    plan->segment_bytes = pick(random, segments, BASE_COUNT_OF(segments));
    plan->checkpoint_log_bytes = pick(random, checkpoints, BASE_COUNT_OF(checkpoints));
    plan->keep_log_bytes = pick(random, keeps, BASE_COUNT_OF(keeps));
    plan->scrub_period_ns = 2 * SECOND_NS;
    plan->append_bytes_max = pick(random, appends, BASE_COUNT_OF(appends));
    plan->command_timeout_ns = prng_range(random, 500, 3000) * MS_NS;
    plan->client_timeout_ns = prng_range(random, 500, 4000) * MS_NS;
    plan->think_ns_max = prng_range(random, 20, 200) * MS_NS;
    plan->faults_from_ns = SIM_TIME_START + prng_range(random, 0, 2000) * MS_NS;
    plan->fault_gap_ns_max = prng_range(random, 300, 2500) * MS_NS;
    plan->layout_gap_ns_max = 2 * SECOND_NS;
    plan->safety_ns = seconds * SECOND_NS;
    plan->liveness_ns = (seconds > PHASE_SECONDS ? seconds : PHASE_SECONDS) * SECOND_NS;
    static const uint64_t catchups[] = {0, 2 << 10, 64 << 10, 64 << 20};
    plan->catchup_log_bytes = pick(random, catchups, BASE_COUNT_OF(catchups));
    plan->checkpoint_entries = prng_chance(random, 1, 4) ? prng_range(random, 1, 50) : 0;
    plan->checkpoint_interval_ns =
        prng_chance(random, 1, 4) ? prng_range(random, 50, 2000) * MS_NS : 0;
    plan->checkpoints_kept = (uint32_t)prng_range(random, 1, 3);
    plan->snapshot_chunk_bytes = pick(random, chunks, BASE_COUNT_OF(chunks));
    static const uint64_t pieces[] = {100, 500, 65536, 65536};
    static const uint64_t shapes[] = {SIM_NET_UNIFORM, SIM_NET_UNIFORM,   SIM_NET_FIXED,
                                      SIM_NET_HEAVY,   SIM_NET_TWO_PEAKS, SIM_NET_EXPONENTIAL};
    plan->latency_ns_min = prng_range(random, 20000, 500000);
    plan->latency_ns_max = plan->latency_ns_min + prng_range(random, 50000, 5 * MS_NS);
    plan->latency_shape = (enum sim_net_shape)pick(random, shapes, BASE_COUNT_OF(shapes));
    plan->piece_bytes_max = pick(random, pieces, BASE_COUNT_OF(pieces));
    draw_weights(plan, random);
    plan->recycles = prng_chance(random, 1, 3);
    plan->upgrade = draw_upgrade(plan);
    plan->balance_load = draw_balance(plan);
    sim_lines_draw(plan);
    draw_features(plan, options);
    sim_spells_draw(plan, options->everything);
    sim_distances_draw(plan, options);
    sim_tables_draw(plan);
    apply_options(plan, options);
    sim_distances_fit(plan);
    sim_hot_fit(plan);
    sim_tables_fit(plan);
}

/* Draws the Raft groups from a separate random stream, so that a run with one group is unaffected.
 * The first group decides which nodes are members, and the other groups adopt its choice
 * (docs/design/partitions.md). */
static void
draw_groups(struct sim_plan *plan, const struct sim_run_options *options)
{
    static const uint64_t counts[] = {2, 2, 3, 4, 5, 8};
    struct prng random;
    prng_init(&random, options->seed ^ GROUPS_SEED);
    plan->group_count = 1;
    if (prng_chance(&random, 1, 4))
        plan->group_count = (uint32_t)pick(&random, counts, BASE_COUNT_OF(counts));
    /* Use few Raft groups here, because each becomes a partition. */
    if ((plan->partitions || plan->dense) && plan->group_count > 3)
        plan->group_count = 3;
    if ((plan->dense && plan->partitions) || plan->large || plan->copies)
        plan->group_count = 1;
    bool quiesce = prng_chance(&random, 1, 4);
    uint32_t ticks = (uint32_t)prng_range(&random, 2, 12);
    if (options->group_count)
        plan->group_count = options->group_count;
    plan->quiesce_ticks = quiesce || options->quiesce ? ticks : 0;
    plan->ranks = prng_chance(&random, 1, 4);
    plan->leases = prng_chance(&random, 1, 2);
    struct sim_plan set = *plan;
    sim_settings_apply(&options->settings, &set);
    plan->leases = set.leases;
}

static void
open_cluster(struct sim_cluster *cluster, const struct sim_run_options *options)
{
    struct prng random;
    *cluster = (struct sim_cluster){0};
    prng_init(&random, options->seed * 2 + 1);
    draw_plan(&cluster->plan, options, &random);
    draw_groups(&cluster->plan, options);
    sim_world_open(&cluster->world, options->seed, options->trace);
    cluster->world.owner = cluster;
    cluster->world.log = options->log;
    cluster->world.shuffle = options->shuffle;
    uint64_t team_count = (cluster->plan.client_count + SIM_TEAM_CLIENTS - 1) / SIM_TEAM_CLIENTS;
    /* Allow more events where careless operators change the partitioning. If they ask for one
     * replica the cluster makes 32 partitions, and if they then ask for a copy on every node those
     * get 200 replicas. */
    uint64_t layout_factor = cluster->plan.careless && cluster->plan.partitions ? 3 : 1;
    cluster->world.event_count_max =
        EVENTS_PER_SECOND_MAX * team_count * layout_factor *
        ((cluster->plan.safety_ns + cluster->plan.liveness_ns) / SECOND_NS);
    struct sim_net_options *net = sim_net_options(cluster->world.net);
    net->shape = cluster->plan.latency_shape;
    net->latency_ns_min = cluster->plan.latency_ns_min;
    net->latency_ns_max = cluster->plan.latency_ns_max;
    net->piece_bytes_max = cluster->plan.piece_bytes_max;
    sim_links_init(&cluster->links, &cluster->world, cluster->plan.node_count);
    cluster->links.forge_per_mille = 4;
    for (uint32_t i = 1; i <= cluster->plan.node_count; i++)
        sim_node_init(cluster, i);
    sim_commands_open(cluster);
    sim_transactions_open(cluster);
    sim_upgrade_open(cluster);
    sim_keys_open(cluster);
    sim_routers_open(cluster);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        node->late = i >= cluster->plan.founder_count;
        node->spare = node->held_down = node->late && !cluster->plan.replaces;
        if (!node->spare)
            sim_node_start(node);
    }
    if (cluster->plan.members)
        sim_members_open(cluster);
    sim_workload_start(cluster);
    sim_operator_start(cluster);
    sim_lines_open(cluster);
    sim_oracle_start(cluster);
    sim_distances_start(cluster);
}

static void
run_until(struct sim_cluster *cluster, uint64_t until_ns)
{
    if (cluster->verdict == SIM_PASSED && !sim_world_run(&cluster->world, until_ns))
        sim_violation(cluster, SIM_LIVENESS,
                      "more than %" PRIu64 " events: something goes round in circles",
                      cluster->world.event_count_max);
}

/* Runs the safety phase, which normally has a fixed length. With plan->large it lasts until the
 * operator's tasks are done, and with plan->copies until the data has been copied. The tasks and
 * the copy have their own time limits. */
static void
run_safety(struct sim_cluster *cluster)
{
    const struct sim_plan *plan = &cluster->plan;
    bool has_tasks = plan->large || plan->copies;
    run_until(cluster, SIM_TIME_START + (has_tasks ? SECOND_NS : plan->safety_ns));
    while (has_tasks && cluster->verdict == SIM_PASSED &&
           (sim_operator_is_busy(cluster) || sim_lines_is_copying(cluster)))
        run_until(cluster, cluster->world.now_ns + SECOND_NS);
    if (has_tasks)
        cluster->plan.safety_ns = cluster->world.now_ns - SIM_TIME_START;
}

static bool
have_clients_recovered(const struct sim_cluster *cluster)
{
    /* A distant client completes fewer operations in the same time. */
    uint64_t count = SIM_CALM_OPS * SECOND_NS / sim_stretch_ns(&cluster->plan, SECOND_NS);
    return !sim_workload_stuck_client(cluster, count) && !sim_workload_unwritten_client(cluster) &&
           !sim_operator_is_busy(cluster);
}

static void
retry_if_out_of_memory(struct sim_node *node, uint32_t group)
{
    struct replica *replica = sim_node_group(node, group);
    if (!replica || !replica->fatal.halted_index || replica->fatal.retry_ns != SKEIN_NEVER)
        return;
    replica->fatal.retry_ns = 0;
}

/* Acts as an operator who runs retry-entry after the faults are healed, as the manual advises. This
 * is needed only for a replica that has halted permanently, because injected lack of memory failed
 * the same entry twice. A replica that halted after kills must resume without help. */
static void
retry_halted_replicas(struct sim_cluster *cluster)
{
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        const struct partition_map *map = sim_node_map(node);
        for (uint32_t group = 0; group < cluster->plan.group_count; group++)
            retry_if_out_of_memory(node, group);
        for (uint32_t at = 0; map && at < map->count; at++)
            retry_if_out_of_memory(node, map->partitions[at].id);
    }
}

/* Continues the liveness phase until it has lasted @healed_ns. A healthy cluster does the most work
 * and shows the fewest bugs, so with @may_end_early it stops once the clients have recovered. */
static void
run_healed(struct sim_cluster *cluster, uint64_t healed_ns, bool may_end_early)
{
    while (cluster->verdict == SIM_PASSED && cluster->healed_ns < healed_ns &&
           !(may_end_early && have_clients_recovered(cluster))) {
        retry_halted_replicas(cluster);
        run_until(cluster, cluster->world.now_ns + 100 * MS_NS);
        cluster->healed_ns += 100 * MS_NS;
    }
}

/* Runs the liveness phase with all nodes healed, and not only a majority. No single majority serves
 * every partition, or suffices for an operator's task. */
static void
run_calm(struct sim_cluster *cluster)
{
    uint64_t recovery_ns = sim_operator_needs_ns(cluster);
    sim_faults_stop(cluster);
    sim_faults_heal_all(cluster);
    sim_workload_set_baseline(cluster);
    run_healed(cluster, sim_stretch_ns(&cluster->plan, SIM_PROGRESS_NS) + recovery_ns, true);
    sim_oracle_all_wrote(cluster, cluster->healed_ns);
    run_healed(cluster, cluster->plan.liveness_ns + recovery_ns, true);
}

/* With a majority healed, every client must complete an operation in each period of SETTLE_NS. */
static void
run_liveness(struct sim_cluster *cluster)
{
    bool may_end_early = cluster->plan.seed % LONG_LIVENESS_EVERY != 0 || cluster->plan.dense ||
                         cluster->plan.distant;
    uint32_t majority = UINT32_MAX;
    sim_faults_stop(cluster);
    /* Heal all nodes where a majority is not enough: while the members change it is unknown which
     * nodes form one, a bootstrap needs all founders, and nodes behind routers need their relay. */
    uint32_t founders = (1u << cluster->plan.founder_count) - 1;
    if (cluster->members || cluster->plan.replaces || cluster->plan.witness ||
        sim_routers_is_only_relay(&cluster->nodes[0]) ||
        (cluster->bootstrapped & founders) != founders)
        sim_faults_heal_all(cluster);
    else
        majority = sim_faults_heal_majority(cluster);
    uint64_t settle_ns = sim_stretch_ns(&cluster->plan, SETTLE_NS);
    for (uint64_t end_ns = settle_ns; end_ns <= cluster->plan.liveness_ns; end_ns += settle_ns) {
        sim_workload_set_baseline(cluster);
        run_healed(cluster, end_ns, may_end_early);
        sim_oracle_progress(cluster, majority);
        if (end_ns >= sim_stretch_ns(&cluster->plan, SIM_PROGRESS_NS))
            sim_oracle_all_wrote(cluster, end_ns);
        if (cluster->healed_ns < end_ns)
            return;
    }
}

/* The time that a rebalancing may add. It splits off and moves the partitions one after another,
 * and the planner decides how many there are, so at a distance no fixed time is enough. */
static uint64_t
rebalancing_ns(const struct sim_cluster *cluster)
{
    const struct partition_map *map = sim_newest_map(cluster);
    return map ? cluster->plan.round_trip_ns_max * ROUND_TRIPS_PER_PARTITION * map->count : 0;
}

static void
run_convergence(struct sim_cluster *cluster)
{
    /* A longer run gets more time, because it has written more keys, and each is read once more. */
    uint64_t longer_ns =
        cluster->plan.liveness_ns - sim_stretch_ns(&cluster->plan, PHASE_SECONDS * SECOND_NS);
    uint64_t until_ns =
        cluster->world.now_ns + sim_stretch_ns(&cluster->plan, CONVERGE_NS) + longer_ns / 4;
    sim_faults_heal_all(cluster);
    sim_members_stop(cluster);
    sim_workload_stop(cluster);
    sim_operator_stop(cluster);
    while (cluster->verdict == SIM_PASSED &&
           cluster->world.now_ns < until_ns + rebalancing_ns(cluster)) {
        run_until(cluster, cluster->world.now_ns + 100 * MS_NS);
        if (sim_workload_done(cluster) && sim_commands_done(cluster) &&
            !sim_operator_doing(cluster) && sim_transactions_are_over(cluster, false) &&
            sim_oracle_converged(cluster))
            break;
    }
    if (sim_operator_doing(cluster))
        sim_violation(cluster, SIM_LIVENESS, "the operator could not %s after all was healed",
                      sim_operator_doing(cluster));
    else if (!sim_workload_done(cluster))
        sim_violation(cluster, SIM_LIVENESS,
                      "the clients could not read every key after all was healed");
    else if (sim_transactions_are_over(cluster, true) && !sim_oracle_converged(cluster))
        sim_violation(cluster, SIM_LIVENESS,
                      "the members did not come to the same state after all was healed");
    if (cluster->verdict == SIM_PASSED)
        sim_oracle_ownership(cluster);
    /* Run a little longer, so that the replicas' states are checked once more now that all are at
     * the same index. */
    run_until(cluster, cluster->world.now_ns + 200 * MS_NS);
}

/* The history is checked even after a failure to make progress, because a history that is not
 * linearizable is the more informative failure. */
static void
check_history_too(struct sim_cluster *cluster, FILE *report)
{
    enum sim_verdict before = cluster->verdict;
    char reason[sizeof(cluster->reason)];
    memcpy(reason, cluster->reason, sizeof(reason));
    cluster->verdict = SIM_PASSED;
    sim_transactions_check(cluster, report);
    sim_oracle_history(cluster, report);
    if (before == SIM_PASSED || cluster->verdict == SIM_SAFETY)
        return;
    cluster->verdict = before;
    memcpy(cluster->reason, reason, sizeof(reason));
}

static void
collect_features(const struct sim_cluster *cluster, struct sim_run_result *result)
{
    const struct sim_plan *plan = &cluster->plan;
    const struct partition_map *map = sim_newest_map(cluster);
    const struct {
        const char *name;
        bool on;
    } features[] = {{"partitions", plan->partitions},
                    {"upkeep", plan->upkeep},
                    {"history", plan->history},
                    {"careless", plan->careless},
                    {"members", plan->members || plan->replaces},
                    {"witness", plan->witness},
                    {"discovery", plan->discovery},
                    {"keys", plan->keys},
                    {"routers", plan->routers},
                    {"lines", cluster->lines != NULL},
                    {"upgrade", plan->upgrade},
                    {"lmdb", plan->lmdb_per_mille > 0},
                    {"transactions", plan->transactions},
                    {"commands", plan->commands},
                    {"gentle", plan->gentle},
                    {"calm", plan->calm},
                    {"hot", plan->hot},
                    {"distant", plan->distant},
                    {"quic", plan->quic},
                    {"tcp", plan->link_tcp}};
    size_t at = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(features); i++)
        if (features[i].on)
            at += (size_t)snprintf(result->features + at, sizeof result->features - at, "%s%s",
                                   at ? "," : "", features[i].name);
    result->group_count = map ? partition_map_owning_count(map) : plan->group_count;
    result->map_epoch = map ? map->epoch : 0;
    result->midway_elections = cluster->midway_elections;
    result->stale_tails = cluster->stale_tails;
    sim_operator_count(cluster, result->tasks);
}

static void
collect(struct sim_cluster *cluster, struct sim_run_result *result)
{
    collect_features(cluster, result);
    result->checked_ops = skein_linear_checked_count(cluster->history);
    result->compared_count = sim_commands_checked_count(cluster);
    result->transaction_count = sim_transactions_answered_count(cluster);
    result->failed_ops = cluster->failed_count;
    result->unknown_ops = cluster->unknown_count;
    result->once_ops = cluster->once_count;
    result->once_attempts = cluster->once_attempts;
    memcpy(result->reads, cluster->level_counts, sizeof(result->reads));
    result->elections = cluster->elections;
    result->joins = cluster->joins;
    result->upgrades = cluster->upgrades;
    result->rotations = cluster->keys.rotations;
    result->tickets_redeemed = cluster->keys.redeemed_count;
    result->tickets_refused = cluster->keys.tickets_refused;
    result->impostors_refused = cluster->links.impostors_refused;
    result->cas_ops = cluster->cas_count;
    result->slept = cluster->slept;
    result->repairs = cluster->repairs;
    result->quarantined = cluster->quarantined;
    result->member_changes = cluster->member_changes;
    result->write_gap_ns_max = cluster->write_gap_ns_max;
    result->write_ns_max = cluster->write_ns_max;
    if (cluster->led_load)
        result->busiest_per_mille = (uint32_t)(cluster->led_most * 1000 / cluster->led_load);
    for (uint32_t i = 0; i < cluster->plan.node_count; i++) {
        struct sim_node *node = &cluster->nodes[i];
        result->crashes += node->crashes;
        result->exits += node->exits;
        result->lost_blocks += sim_disk_stats(node->host->disk)->lost_blocks;
        for (uint32_t group = 0; group < cluster->plan.group_count; group++) {
            const struct replica *replica = sim_node_group(node, group);
            if (!replica)
                continue;
            result->leaders_moved += group == 0 ? replica->host->balance.leaders_moved : 0;
            result->checkpoints += replica->counters.checkpoints_taken;
            result->snapshots += replica->counters.snapshots_installed;
            result->forged_dropped += group == 0 ? replica->host->counters.forged_dropped : 0;
        }
    }
    for (uint32_t i = 0; i < cluster->world.host_count; i++) {
        struct sim_host *host = cluster->world.hosts[i];
        size_t bytes = host->arena ? arena_touched_bytes(host->arena) : 0;
        bytes = bytes > host->arena_bytes_max ? bytes : host->arena_bytes_max;
        if (bytes > result->memory_bytes_max)
            result->memory_bytes_max = bytes;
    }
}

/* Every node gets SIGTERM, and must end. */
static void
run_shutdown(struct sim_cluster *cluster)
{
    uint64_t until_ns = cluster->world.now_ns + sim_stretch_ns(&cluster->plan, SHUTDOWN_NS);
    uint32_t running = 1;
    while (running && cluster->verdict == SIM_PASSED && cluster->world.now_ns < until_ns) {
        running = 0;
        for (struct sim_node *node = cluster->nodes;
             node < cluster->nodes + cluster->plan.node_count; node++) {
            node->held_down = true;
            running = node->stop_asked && sim_node_up(node) ? node->host->number : running;
            if (!node->stop_asked && sim_node_up(node) && node->kv) {
                running = node->host->number;
                sim_node_stop(node);
            }
        }
        run_until(cluster, cluster->world.now_ns + 100 * MS_NS);
    }
    if (running)
        sim_violation(cluster, SIM_LIVENESS, "node %u does not stop", running);
}

static void
run_cluster(const struct sim_run_options *options, struct sim_run_result *out_result)
{
    struct sim_cluster cluster;
    *out_result = (struct sim_run_result){0};
    open_cluster(&cluster, options);
    sim_sites_start(&cluster, &out_result->marks, &out_result->contention);
    sim_faults_start(&cluster);
    run_safety(&cluster);
    sim_dense_calm_down(&cluster.plan);
    sim_tables_widen(&cluster.plan);
    if (cluster.verdict == SIM_PASSED &&
        (cluster.admin || cluster.plan.copies || cluster.plan.calm || cluster.plan.gentle))
        run_calm(&cluster);
    else if (cluster.verdict == SIM_PASSED)
        run_liveness(&cluster);
    if (cluster.verdict == SIM_PASSED)
        run_convergence(&cluster);
    if (cluster.verdict != SIM_PASSED && options->log)
        sim_describe_replicas(&cluster);
    collect(&cluster, out_result);
    if (cluster.verdict == SIM_PASSED && cluster.plan.api)
        sim_inspect(&cluster, options->log ? stderr : NULL);
    if (cluster.plan.leaks || cluster.plan.small_tables)
        sim_tables_check_baseline(&cluster);
    if (cluster.plan.leaks) {
        sim_oracle_idle(&cluster);
        run_shutdown(&cluster);
        sim_inspect_disks(&cluster);
    }
    if (cluster.verdict != SIM_SAFETY)
        check_history_too(&cluster, options->report);
    sim_oracle_memory(&cluster, out_result->memory_bytes_max);
    out_result->verdict = cluster.verdict;
    memcpy(out_result->reason, cluster.reason, sizeof(cluster.reason));
    out_result->simulated_ns = cluster.world.now_ns - SIM_TIME_START;
    out_result->event_count = cluster.world.event_count;
    out_result->trace_hash = cluster.world.trace.hash;
    if (options->history)
        skein_linear_write(cluster.history, options->history);
    sim_sites_stop();
    sim_distances_stop(&cluster);
    sim_upgrade_close(&cluster);
    sim_keys_close(&cluster);
    sim_routers_close(&cluster);
    sim_lines_close(&cluster);
    sim_members_close(&cluster);
    sim_oracle_close(&cluster);
    sim_links_forget(&cluster.links);
    for (uint32_t i = 0; i < cluster.plan.node_count; i++) {
        sim_event_cancel(&cluster.world, &cluster.nodes[i].restart_event);
        sim_event_cancel(&cluster.world, &cluster.nodes[i].exit_event);
    }
    sim_operator_close(&cluster);
    sim_world_close(&cluster.world);
    sim_commands_close(&cluster);
    sim_transactions_close(&cluster);
    skein_linear_close(cluster.history);
    mem_free(cluster.clients);
    mem_free(cluster.event_times);
}

static void
run_small(const struct sim_run_options *options, struct sim_run_result *out_result)
{
    static const enum sim_verdict verdicts[] = {
        [SMALL_PASSED] = SIM_PASSED, [SMALL_UNSAFE] = SIM_SAFETY, [SMALL_STUCK] = SIM_LIVENESS};
    struct small_result result;
    (void)sim_sites_table(); /* this assigns numbers to the marks */
    small_run(options->world, options->seed, options->trace, options->log, &result);
    *out_result = (struct sim_run_result){.verdict = verdicts[result.verdict],
                                          .marks = result.marks,
                                          .checked_ops = result.checked_count,
                                          .simulated_ns = result.simulated_ns,
                                          .event_count = result.event_count,
                                          .trace_hash = result.trace_hash};
    snprintf(out_result->reason, sizeof(out_result->reason), "%s", result.reason);
}

void
sim_run(const struct sim_run_options *options, struct sim_run_result *out_result)
{
    if (options->world)
        run_small(options, out_result);
    else
        run_cluster(options, out_result);
}
