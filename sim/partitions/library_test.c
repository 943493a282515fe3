/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a program on skein/partition.h, with every scheme, keeps its data under the faults of
 * skein/sim.h while its partitions split, move and drain. Clients on every shard increment and read
 * counters. No value is returned twice, none is older than what was acknowledged before its call,
 * and none counts more increments than may have been applied. That holds for transactions too,
 * which increment two counters together.
 *
 *   sim_library_test [SEEDS]
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/library_tests.h"
#include "sim/partitions/partitions.h"
#include "sim/user/user.h"
#include "sim/world/disk.h"
#include "skein/call.h"

#define ROOT_COUNT 3u
#define VALUE_MAX 65536u
#define SHARD_COUNT_MAX 3u
#define PARTITIONS_MAX 16u
#define CALL_NS (3 * SECOND_NS)
#define SESSION_TTL_MS 600000u

struct counter {
    uint64_t acknowledged; /* the highest value that any call has returned */
    uint64_t possible;     /* increments that were sent and are not known to have failed */
    uint8_t returned[VALUE_MAX / 8];
};

/* Outside the nodes, so that it survives their crashes. */
struct ledger {
    struct skein_sim *sim;
    uint32_t node_count;
    enum skein_partition_scheme scheme;
    struct skein_partition_policy policy;
    uint64_t think_ns_max;
    bool settled, may_lose_disk;
    uint32_t verified; /* nodes, a bit each */
    uint64_t checked_count;
    struct counter counters[SIM_COUNTER_COUNT];
};

static uint64_t
below(uint64_t limit)
{
    return skein_random() % limit;
}

static bool
nap(uint64_t ns_max)
{
    return skein_sleep(skein_deadline_in(1 + below(ns_max))) == 0;
}

static void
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
    ledger->checked_count++;
}

/* A node returns with any number of shards, and once in a run with a disk that has lost data. */
static void
before_restart(struct user_node *node)
{
    struct ledger *ledger = node->sim->options.arg;
    struct sim_world *world = &node->sim->world;
    if (sim_chance(world, 300))
        node->host->shard_count = (unsigned)sim_draw(world, 1, SHARD_COUNT_MAX);
    if (!ledger->may_lose_disk || ledger->checked_count == 0 || !sim_chance(world, 300))
        return;
    ledger->may_lose_disk = false;
    if (sim_chance(world, 500))
        sim_disk_wipe(node->host->disk);
    else
        sim_partitions_corrupt(node->host->disk);
}

static void
ledger_attach(struct ledger *ledger, struct skein_sim *sim)
{
    ledger->sim = sim;
    sim->before_restart = before_restart;
}

/* Now and then it tells a node to stop in an orderly way. */
static bool
ledger_keeps_running(struct ledger *ledger)
{
    return nap(200 * MS_NS) && !(!skein_sim_calm(ledger->sim) && below(1000) == 0);
}

struct process {
    struct ledger *ledger;
    uint32_t number;
    struct skein_partitions *node;
};

/* ---- clients ---- */

static bool
read_counter(struct process *process, uint8_t key, enum skein_read_level level)
{
    struct ledger *ledger = process->ledger;
    struct skein_partition_request request = {&key, &key, 1, 1, .level = level};
    uint64_t value, least = ledger->counters[key].acknowledged;
    if (skein_partitions_request(process->node, &request, &value, 8, skein_deadline_in(CALL_NS)) !=
        8)
        return false;
    ledger_judge(ledger, key, false, least, value);
    return true;
}

/* In a session, the write is repeated until its outcome is known, and still counts once. */
static void
increment(struct process *process, uint8_t key, uint64_t session, uint64_t sequence)
{
    struct ledger *ledger = process->ledger;
    struct skein_partition_request request = {
        &key, &key, 1, 1, true, .session = session, .sequence = sequence};
    uint64_t value, least = ledger->counters[key].acknowledged;
    bool doubtful = false;
    ssize_t n;
    ledger->counters[key].possible++;
    do {
        n = skein_partitions_request(
            process->node, &request, &value, 8,
            skein_deadline_in(session && below(4) == 0 ? below(20 * MS_NS) : CALL_NS));
        doubtful |= n == -SKEIN_EUNKNOWN || n == -SKEIN_ECANCELED;
    } while (n < 0 && n != -SKEIN_ESESSION && doubtful && session && nap(20 * MS_NS));
    if (n == -SKEIN_ESESSION || n == -SKEIN_EINVALID || n == -SKEIN_EREPEATED || n == -SKEIN_EMOVED)
        skein_sim_fail(ledger->sim, "a write to counter %u ended with %s", key,
                       skein_error_name((int)n));
    if (n != 8) {
        ledger->counters[key].possible -= !doubtful;
        return;
    }
    ledger_judge(ledger, key, true, least, value);
}

/* **Returns** both new values, which a repeat in a session gets too. */
static int
increment_both(struct skein_transaction *transaction, void *arg)
{
    const uint8_t *keys = arg;
    uint64_t values[2] = {0};
    ssize_t n = 0;
    for (int i = 0; i < 2 && n >= 0; i++)
        if ((n = skein_transaction_read(transaction, &keys[i], 1, &values[i], 8)) >= 0)
            n = skein_transaction_write(transaction, &keys[i], 1);
    skein_assert(values[0] + 1 < VALUE_MAX / 2);
    return n < 0 ? (int)n : (int)((values[0] + 1) * VALUE_MAX + values[1] + 1);
}

static void
transact(struct process *process, uint8_t key, uint64_t session, uint64_t sequence)
{
    struct ledger *ledger = process->ledger;
    uint8_t keys[2] = {key,
                       (uint8_t)((key + 1 + below(SIM_COUNTER_COUNT - 1)) % SIM_COUNTER_COUNT)};
    uint64_t least[2];
    bool doubtful = false;
    int rc;
    for (int i = 0; i < 2; i++) {
        least[i] = ledger->counters[keys[i]].acknowledged;
        ledger->counters[keys[i]].possible++;
    }
    do {
        uint64_t deadline_ns = skein_deadline_in(CALL_NS);
        rc = session ? skein_partitions_transact_once(process->node, session, sequence,
                                                      increment_both, keys, deadline_ns)
                     : skein_partitions_transact(process->node, increment_both, keys, deadline_ns);
        doubtful |= rc == -SKEIN_EUNKNOWN || rc == -SKEIN_ECANCELED;
    } while (session && rc != -SKEIN_ESESSION && (rc < 0 ? doubtful : (doubtful = below(3) == 0)) &&
             nap(20 * MS_NS));
    for (int i = 0; i < 2; i++) {
        if (rc >= 0)
            ledger_judge(ledger, keys[i], true, least[i],
                         i ? (uint64_t)rc % VALUE_MAX : (uint64_t)rc / VALUE_MAX);
        else
            ledger->counters[keys[i]].possible -= !doubtful;
    }
}

struct census {
    uint64_t present, twice;
};

static void
count_present(void *arg, const void *reply, size_t reply_bytes)
{
    struct census *census = arg;
    uint64_t present = wire_load(reply, 8);
    census->twice |= census->present & present;
    census->present |= present;
}

static bool
read_everything(struct process *process)
{
    struct census census = {0};
    uint64_t expected = 0;
    for (uint32_t i = 0; i < SIM_COUNTER_COUNT; i++)
        expected |= (uint64_t)(process->ledger->counters[i].acknowledged > 0) << i;
    if (skein_partitions_read_all(process->node, &(uint8_t){SIM_COUNTERS_PRESENT}, 1, count_present,
                                  &census, skein_deadline_in(CALL_NS)) < 0)
        return false;
    if (census.twice || (expected & ~census.present))
        skein_sim_fail(process->ledger->sim,
                       "a read of all partitions saw the counters %#" PRIx64 " twice and %#" PRIx64
                       " never",
                       census.twice, expected & ~census.present);
    return true;
}

static int64_t
client_main(void *arg)
{
    struct process *process = arg;
    uint64_t session = 0, sequence = 0;
    while (!process->ledger->settled && nap(process->ledger->think_ns_max)) {
        /* Half of the calls meet on a few counters, where a fault shows soonest. */
        uint8_t key = (uint8_t)below(below(2) ? 4 : SIM_COUNTER_COUNT);
        uint64_t dice = below(100);
        if (dice < 30)
            (void)read_counter(process, key,
                               dice < 20 ? SKEIN_READ_LINEARIZABLE : SKEIN_READ_FOLLOWER);
        else if (dice < 32)
            (void)read_everything(process);
        else if (dice < 40)
            transact(process, key, dice < 36 ? 0 : session, ++sequence);
        else if (dice < 70)
            increment(process, key, 0, 0);
        else if (session)
            increment(process, key, session, ++sequence);
        else if (skein_partitions_session_open(process->node, SESSION_TTL_MS, &session,
                                               skein_deadline_in(CALL_NS)) < 0)
            session = 0;
    }
    return 0;
}

static void
clients_main(void *arg)
{
    (void)!skein_call_all(client_main, arg, NULL, SKEIN_NEVER);
}

/* ---- operators ---- */

static void
change_something(struct process *process)
{
    struct ledger *ledger = process->ledger;
    struct skein_partition_info all[PARTITIONS_MAX];
    struct skein_partitions_status status;
    uint64_t deadline_ns = skein_deadline_in(CALL_NS), dice = below(10);
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_partitions_list(process->node, &status, all, PARTITIONS_MAX, deadline_ns) < 0 ||
        status.partition_count > PARTITIONS_MAX)
        return;
    const struct skein_partition_info *one = &all[below(status.partition_count)];
    uint32_t other = 1 + (uint32_t)below(ledger->node_count);
    uint8_t key = (uint8_t)below(SIM_COUNTER_COUNT);
    if (dice < 5)
        (void)!skein_partitions_split(process->node, one->id,
                                      ledger->scheme == SKEIN_PARTITION_RANGES ? &key : NULL, 1,
                                      deadline_ns, why);
    else if (dice < 8)
        (void)!skein_partitions_move(process->node, one->id, one->nodes[below(one->node_count)],
                                     other, deadline_ns, why);
    else
        (void)!skein_partitions_set_use(process->node, other,
                                        dice < 9 ? SKEIN_PARTITION_DRAIN : SKEIN_PARTITION_USE,
                                        deadline_ns, why);
}

static bool
has_settled(struct process *process)
{
    struct ledger *ledger = process->ledger;
    struct skein_partition_info all[PARTITIONS_MAX];
    struct skein_partitions_status status;
    if (skein_partitions_list(process->node, &status, all, PARTITIONS_MAX,
                              skein_deadline_in(CALL_NS)) < 0)
        return false;
    bool settled = status.settled && status.node_count == ledger->node_count;
    for (uint32_t i = 0; i < status.partition_count && i < PARTITIONS_MAX; i++)
        settled &= all[i].voter_count == ledger->policy.replica_count;
    return settled;
}

static void
operator_main(void *arg)
{
    struct process *process = arg;
    struct ledger *ledger = process->ledger;
    while (nap(2 * SECOND_NS * ledger->node_count) && !skein_sim_calm(ledger->sim))
        change_something(process);
    while (!ledger->settled && nap(SECOND_NS))
        ledger->settled |= has_settled(process);
    for (uint8_t key = 0; key < SIM_COUNTER_COUNT && !skein_cancelled();)
        key += read_counter(process, key, SKEIN_READ_LINEARIZABLE);
    while (!skein_cancelled() && !read_everything(process))
        continue;
    ledger->verified |= (uint32_t)!skein_cancelled() << process->number;
}

/* ---- processes ---- */

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct process process = {arg, number, NULL};
    struct skein_scope scope;
    char why[SKEIN_WHY_BYTES_MAX];
    ledger_attach(process.ledger, sim);
    struct skein_partitions_options options = {.scheme = process.ledger->scheme,
                                               .policy = process.ledger->policy};
    if (sim_partitions_open(&process.node, number, ROOT_COUNT, options) < 0)
        return 1;
    skein_scope_init(&scope);
    int rc = skein_spawn(&scope, "clients", clients_main, &process, SKEIN_STACK_LARGE);
    if (rc == 0)
        rc = skein_spawn(&scope, "operator", operator_main, &process, SKEIN_STACK_LARGE);
    while (rc == 0 && ledger_keeps_running(process.ledger))
        rc = skein_partitions_failure(process.node, why);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_partitions_close(process.node, skein_deadline_in(SECOND_NS));
    return 1;
}

static int
workload_main(struct skein_sim *sim, void *arg)
{
    const struct ledger *ledger = arg;
    while (ledger->verified != (2u << ledger->node_count) - 2 && nap(SECOND_NS))
        continue;
    return 0;
}

static bool
passes(uint64_t seed)
{
    struct ledger *ledger = mem_zalloc(sizeof *ledger);
    struct skein_sim_result result;
    struct prng random;
    prng_init(&random, seed);
    ledger->node_count = (uint32_t)prng_range(&random, 4, 6);
    ledger->scheme = (enum skein_partition_scheme)prng_below(&random, 3);
    ledger->policy.replica_count =
        prng_chance(&random, 1, 8) ? (uint32_t)prng_range(&random, 1, 2) : 3;
    ledger->policy.read_replica_count = prng_chance(&random, 1, 4);
    ledger->policy.down_ns = prng_chance(&random, 1, 3) ? 4 * SECOND_NS : 0;
    ledger->policy.manual = prng_chance(&random, 1, 4);
    ledger->think_ns_max = prng_range(&random, 30, 200) * MS_NS;
    ledger->may_lose_disk = ledger->policy.replica_count == 3 && ledger->policy.down_ns == 0;
    struct skein_sim_options world = {.seed = seed,
                                      .node_count = ledger->node_count,
                                      .shard_count =
                                          (uint32_t)prng_range(&random, 1, SHARD_COUNT_MAX),
                                      .node_main = node_main,
                                      .workload_main = workload_main,
                                      .arg = ledger,
                                      .faults = SKEIN_SIM_FAULTS_USUAL,
                                      .faults_ns = 30 * SECOND_NS,
                                      .time_ns_max = 180 * SECOND_NS};
    world.fault_gap_ns_max = prng_range(&random, 1, 8) * SECOND_NS;
    int rc = skein_sim_run(&world, &result);
    skein_assert(rc == 0);
    bool passed = result.verdict == SKEIN_SIM_PASSED && ledger->checked_count > 0;
    printf("seed %" PRIu64 ": %s %s\n", seed, passed ? "passed" : "FAILED", result.why);
    mem_free(ledger);
    return passed;
}

int
main(int argc, char **argv)
{
    return sim_run_seeds(argc, argv, 8, passes);
}
