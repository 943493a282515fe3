/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/partitions/partitions.h"

#include <inttypes.h>

#include "sim/world/disk.h"
#include "sim/partitions/partitions_ledger.h"
#include "sim/user/user.h"

#define SHARD_COUNT_MAX 3u

void
ledger_judge(struct ledger *ledger, uint8_t key, bool wrote, uint64_t least, uint64_t value)
{
    struct counter *counter = &ledger->counters[key];
    skein_assert(value < VALUE_MAX);
    bool twice = wrote && (counter->returned[value / 8] >> value % 8 & 1);
    if (twice || value < least + wrote || value > counter->possible)
        skein_sim_fail(
            ledger->sim,
            "a %s of counter %u returned %" PRIu64 "%s; it was between %" PRIu64 " and %" PRIu64,
            wrote ? "write" : "read", key, value, twice ? " again" : "", least, counter->possible);
    counter->returned[value / 8] |= (uint8_t)(wrote << value % 8);
    if (value > counter->acknowledged)
        counter->acknowledged = value;
    ledger->result->checked_ops++;
}

/* A node returns with any number of shards, and once in a run with a disk that has lost data. */
static void
before_restart(struct user_node *node)
{
    struct ledger *ledger = node->sim->options.arg;
    struct sim_world *world = &node->sim->world;
    if (sim_chance(world, 300))
        node->host->shard_count = (unsigned)sim_draw(world, 1, SHARD_COUNT_MAX);
    if (!ledger->may_lose_disk || ledger->result->checked_ops == 0 || !sim_chance(world, 300))
        return;
    ledger->may_lose_disk = false;
    if (sim_chance(world, 500))
        sim_disk_wipe(node->host->disk);
    else
        sim_partitions_corrupt(node->host->disk);
}

void
ledger_attach(struct ledger *ledger, struct skein_sim *sim)
{
    ledger->sim = sim;
    sim->before_restart = before_restart;
    if (ledger->options->log)
        user_log(sim);
}

bool
ledger_keeps_running(struct ledger *ledger, struct partition_shard *shard)
{
    struct skein_sim *sim = ledger->sim;
    uint32_t bit = 1u << partition_shard_options(shard)->replica.node;
    /* Shortly before a liveness failure, --log shows what is stuck. */
    if (sim->world.now_ns > sim->options.time_ns_max - 5 * SIM_SECOND &&
        !(ledger->described & bit)) {
        ledger->described |= bit;
        sim_partitions_log(shard);
    }
    ledger->mapped |= partition_shard_map(shard) ? bit : 0;
    bool may_stop = ledger->options->faults_off == 0 && !skein_sim_calm(sim);
    return nap(200 * SIM_MS) && !(may_stop && below(1000) == 0);
}

static void
draw_store(struct ledger *ledger, struct prng *random)
{
    ledger->group_count = prng_chance(random, 1, 2) ? 1 : (uint32_t)prng_range(random, 2, 4);
    if (ledger->options->group_count)
        ledger->group_count = ledger->options->group_count;
    ledger->partitioned_ns = prng_chance(random, 1, 4) ? 0 : prng_range(random, 2, 10) * SIM_SECOND;
    ledger->policy.partition_count = (uint32_t)prng_range(random, 1, 4);
    ledger->policy.manual = false;
    /* Until the data nodes hold their share, a witness leaves only two copies. */
    if (ledger->node_count > 4 && prng_chance(random, 1, 4)) {
        ledger->witness = ROOT_COUNT;
        ledger->may_lose_disk = false;
    }
}

void
sim_partitions_run(const struct sim_run_options *options, struct sim_run_result *out_result)
{
    struct ledger *ledger = mem_zalloc(sizeof *ledger);
    struct skein_sim_result result;
    struct prng random;
    prng_init(&random, options->seed);
    ledger->options = options;
    ledger->result = out_result;
    ledger->node_count = (uint32_t)prng_range(&random, 4, 6);
    if (options->node_count >= ROOT_COUNT)
        ledger->node_count = options->node_count;
    ledger->scheme = (enum skein_partition_scheme)prng_below(&random, 3);
    ledger->policy.replica_count =
        prng_chance(&random, 1, 8) ? (uint32_t)prng_range(&random, 1, 2) : 3;
    ledger->policy.read_replica_count = prng_chance(&random, 1, 4);
    ledger->policy.down_ns = prng_chance(&random, 1, 3) ? 4 * SIM_SECOND : 0;
    ledger->policy.manual = prng_chance(&random, 1, 4);
    ledger->think_ns_max = prng_range(&random, 30, 200) * SIM_MS;
    ledger->may_lose_disk = ledger->policy.replica_count == 3 && ledger->policy.down_ns == 0;
    bool is_store = options->seed % 2 == 0;
    if (is_store)
        draw_store(ledger, &random);
    struct skein_sim_options world = {
        .seed = options->seed,
        .node_count = ledger->node_count,
        .shard_count = (uint32_t)prng_range(&random, 1, SHARD_COUNT_MAX),
        .node_main = is_store ? sim_store_node : sim_library_node,
        .workload_main = is_store ? sim_store_workload : sim_library_workload,
        .arg = ledger,
        .faults = options->faults_off == (2u << SIM_FAULT_COUNT) - 1 ? 0 : SKEIN_SIM_FAULTS_USUAL,
        .faults_ns = options->seconds * SIM_SECOND,
        .fault_gap_ns_max = prng_range(&random, 1, 8) * SIM_SECOND,
        .time_ns_max = (options->seconds + 150) * SIM_SECOND,
        .trace = options->trace};
    int rc = skein_sim_run(&world, &result);
    skein_assert(rc == 0);
    out_result->verdict = (enum sim_verdict)result.verdict;
    snprintf(out_result->reason, sizeof out_result->reason, "%s", result.why);
    out_result->simulated_ns = result.simulated_ns;
    out_result->event_count = result.event_count;
    out_result->trace_hash = result.trace_hash;
    out_result->crashes = result.crashes;
    out_result->exits = result.exits;
    mem_free(ledger);
}
