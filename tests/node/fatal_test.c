/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a simulated service whose `apply` crashes on one command halts there and stays up, and each
 * way past that entry keeps every acknowledged write. Crashes for other reasons halt nothing.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/units.h"
#include "replica/api/api.h"
#include "replica/control.h"
#include "replica/fatal.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "skein/fiber.h"
#include "skein/http_client.h"
#include "skein/log.h"
#include "skein/memory.h"
#include "skein/node.h"
#include "skein/process.h"
#include "skein/sim.h"
#include "tests/support/node_calls.h"

#define NODE_COUNT 3u
#define KEY_COUNT 8u
#define COUNTERS_BYTES (KEY_COUNT * sizeof(uint64_t))
#define ALL_NODES 0x0eu /* a bit for each number */
#define CRASHED (-1000)

/* A node runs the workload's orders, one at a time. */
struct site {
    uint32_t number, start_count;
    struct skein_node *node;
    int (*order)(struct site *site);
    bool is_running, wants_recovery;
    int result;
};

static struct world {
    struct skein_sim *sim;
    struct site sites[NODE_COUNT + 1];
    const char *flags;
    unsigned buggy_nodes;
    uint64_t acknowledged[KEY_COUNT], attempted[KEY_COUNT], fatal_index;
    /* The arguments and results of orders. */
    uint8_t key, other_key;
    uint64_t value;
    uint32_t partition;
    uint8_t cluster[16];
    const char *method, *path;
    char body[16384];
} world;

/* ---- counters: a command is a counter's number, and whether it meets the bug ---- */

struct counters {
    uint64_t values[KEY_COUNT];
    uint32_t node;
};

static int
counters_open(void **out_machine, void *config)
{
    struct counters *counters = *out_machine = skein_zalloc(sizeof *counters);
    if (!counters)
        return -SKEIN_ENOMEM;
    counters->node = ((const struct site *)config)->number;
    return 0;
}

static void
counters_apply(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    struct counters *counters = machine;
    const uint8_t *data = command->data;
    if (data[1] && (world.buggy_nodes >> counters->node & 1)) {
        world.fatal_index = command->index;
        skein_crash("the planted bug");
    }
    counters->values[data[0]]++;
}

static void
counters_query(void *machine, const struct skein_command *command, struct skein_reply *reply)
{
    skein_reply_put(reply, (uint64_t *)machine + *(const uint8_t *)command->data, 8);
}

static int
counters_save(void *machine, struct skein_sink *sink)
{
    return skein_sink_put(sink, machine, COUNTERS_BYTES);
}

static int
counters_load(void *machine, struct skein_source *source)
{
    return skein_source_get(source, machine, COUNTERS_BYTES);
}

static int
counters_merge(void *machine, struct skein_source *source)
{
    return -EOPNOTSUPP; /* no backup is restored here */
}

static bool
counters_drop(void *machine, const struct skein_partition_range *keep)
{
    for (uint8_t key = 0; key < KEY_COUNT; key++)
        if (!skein_partition_contains(keep, &key, 1))
            ((uint64_t *)machine)[key] = 0;
    return true;
}

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    *out_key = command;
    return 1;
}

static const struct skein_machine_ops counters_ops = {"counters",     counters_open, counters_apply,
                                                      counters_query, counters_save, counters_load,
                                                      skein_free};

/* ---- the nodes ---- */

static void
pause_briefly(void)
{
    (void)skein_sleep(skein_deadline_in(SECOND_NS / 50));
}

/* The map counts a node as up once it has a client address. */
static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return 7001;
}

static int
node_main(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct site *site = &world.sites[number];
    const struct skein_node_options options = {.machine = &counters_ops,
                                               .machine_config = site,
                                               .start = start,
                                               .drop = counters_drop,
                                               .merge = counters_merge,
                                               .key_of = key_of,
                                               .transaction_edition = 1};
    char flags[256], *argv[16], *rest, why[SKEIN_WHY_BYTES_MAX];
    int argc = 0, rc;
    site->number = number;
    site->start_count++;
    if (site->is_running)
        *site = (struct site){number, site->start_count, .result = CRASHED};
    if (site->wants_recovery && (rc = skein_node_recover(&options, "a", why)) < 0)
        return rc;
    site->wants_recovery = false;
    snprintf(flags, sizeof flags,
             "--allow-plaintext --preset=testing --data=a --http=7201 --node=%u "
             "--peers=1=10.0.0.1:7101,2=10.0.0.2:7101,3=10.0.0.3:7101 %s",
             number, world.flags);
    for (char *word = strtok_r(flags, " ", &rest); word; word = strtok_r(NULL, " ", &rest))
        argv[argc++] = word;
    if ((rc = skein_node_open(&site->node, &options, argc, argv, why)) < 0)
        return rc;
    for (; !site->wants_recovery; pause_briefly()) {
        if (!site->order)
            continue;
        site->is_running = true;
        site->result = site->order(site);
        site->is_running = false;
        site->order = NULL;
    }
    skein_node_close(site->node);
    return 0;
}

static int
add(struct site *site)
{
    const uint8_t command[] = {world.key, false};
    return (int)write_at_node(site->node, command, 1, command, 2, NULL, 0);
}

static int
add_fatally(struct site *site)
{
    const uint8_t command[] = {world.key, true};
    return (int)write_at_node(site->node, command, 1, command, 2, NULL, 0);
}

static int
write_both(struct skein_transaction *transaction, void *arg)
{
    int rc = skein_transaction_write(transaction, (uint8_t[]){world.key, true}, 2);
    return rc < 0 ? rc
                  : skein_transaction_write(transaction, (uint8_t[]){world.other_key, false}, 2);
}

static int
transact_fatally(struct site *site)
{
    return skein_partitions_transact(skein_node_partitions(site->node), write_both, NULL,
                                     skein_deadline_in(5 * SECOND_NS));
}

static int
get(struct site *site)
{
    ssize_t n = read_at_node(site->node, &world.key, 1, &world.key, 1, &world.value, 8);
    return n < 0 ? (int)n : 0;
}

static int
fetch(struct site *site)
{
    struct skein_http_client *client = NULL;
    struct skein_http_exchange *x;
    uint64_t deadline_ns = skein_deadline_in(10 * SECOND_NS);
    const char *body = "";
    char url[128];
    snprintf(url, sizeof url, "http://127.0.0.1:7201/api/v1/%s", world.path);
    int rc = skein_http_client_open_why(&client, NULL, NULL);
    if (rc == 0)
        rc = skein_http_fetch(client, &(struct skein_http_request){world.method, url}, &x,
                              deadline_ns);
    if (rc == 0) {
        rc = skein_http_body(x, &body, NULL, deadline_ns);
        snprintf(world.body, sizeof world.body, "%s", rc == 0 ? body : "");
        rc = skein_http_status(x) < 300 ? rc : -EPROTO;
        skein_http_close(x);
    }
    skein_http_client_close(client);
    return rc;
}

static int
recover_partition(struct site *site)
{
    return skein_partitions_recover(skein_node_partitions(site->node), world.partition, 1,
                                    skein_deadline_in(20 * SECOND_NS), world.body);
}

static int
note_cluster(struct site *site)
{
    struct replica_status status;
    replica_status(skein_node_replica(site->node)->replica, &status);
    memcpy(world.cluster, status.cluster_id, sizeof world.cluster);
    return 0;
}

static int
find_failure(struct site *site)
{
    return replica_failure(skein_node_replica(site->node)->replica, world.body);
}

static int
find_left_out(struct site *site)
{
    struct table *registry = control_registry(skein_node_replica(site->node)->replica);
    struct left_out found;
    if (left_out_find(registry, world.cluster, 0, world.fatal_index - 1, &found))
        return -EEXIST;
    return left_out_find(registry, world.cluster, 0, world.fatal_index, &found) ? 0 : -ENOENT;
}

/* ---- the workload ---- */

/* After a failure the run ends with this turn. */
#define REQUIRE(condition)                                                  \
    do {                                                                    \
        if (!(condition)) {                                                 \
            fprintf(stderr, "last body: %s\n", world.body);                 \
            skein_sim_fail(world.sim, "line %d: %s", __LINE__, #condition); \
            (void)skein_sleep(SKEIN_NEVER);                                 \
        }                                                                   \
    } while (0)

#define AWAIT(condition)                                                       \
    for (uint64_t end_ns = skein_deadline_in(60 * SECOND_NS); !(condition);) { \
        REQUIRE(skein_now_ns() < end_ns && #condition);                        \
        (void)skein_sleep(skein_deadline_in(SECOND_NS / 4));                   \
    }

static int
on_node(uint32_t number, int (*order)(struct site *site))
{
    for (world.sites[number].order = order; world.sites[number].order;)
        pause_briefly();
    return world.sites[number].result;
}

static bool
call(uint32_t number, const char *method, const char *path)
{
    world.method = method;
    world.path = path;
    return on_node(number, fetch) == 0;
}

/* How often @text is in the answer to a GET; -1 if there is none. */
static int
count_in(uint32_t number, const char *path, const char *text)
{
    int count = 0;
    if (!call(number, "GET", path))
        return -1;
    for (const char *at = world.body; (at = strstr(at, text)); at++)
        count++;
    return count;
}

static int
halted_count(void)
{
    return count_in(1, "cluster", "\"fatal_entry\"");
}

static bool
try_add(uint32_t number, uint8_t key)
{
    world.key = key;
    world.attempted[key]++;
    bool is_acknowledged = on_node(number, add) == 0;
    world.acknowledged[key] += is_acknowledged;
    return is_acknowledged;
}

static uint64_t
value_of(uint32_t number, uint8_t key)
{
    world.key = key;
    AWAIT(on_node(number, get) == 0);
    return world.value;
}

/* A read first finds the leader, so that no write's outcome stays unknown. */
static void
add_to_all(uint32_t number)
{
    for (uint8_t key = 0; key < KEY_COUNT; key++) {
        (void)value_of(number, key);
        REQUIRE(try_add(number, key));
    }
}

static void
expect_acknowledged(uint32_t number)
{
    for (uint8_t key = 0; key < KEY_COUNT; key++)
        REQUIRE(value_of(number, key) == world.acknowledged[key]);
}

static uint32_t
start_count(void)
{
    return world.sites[1].start_count + world.sites[2].start_count + world.sites[3].start_count;
}

/* All three nodes end up halted, and stay up. */
static void
halt_all(int (*order)(struct site *site))
{
    world.buggy_nodes = ALL_NODES;
    REQUIRE(on_node(2, order) != 0);
    AWAIT(halted_count() == 3);
    uint32_t before = start_count();
    (void)skein_sleep(skein_deadline_in(40 * SECOND_NS));
    REQUIRE(start_count() == before && before == 3 * NODE_COUNT);
    char entry[64];
    snprintf(entry, sizeof entry, "at the fatal entry %llu,",
             (unsigned long long)world.fatal_index);
    REQUIRE(count_in(3, "cluster", entry) == 3);
}

static int
recovery_leaves_the_entry_out(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    add_to_all(1);
    REQUIRE(on_node(1, note_cluster) == 0);
    halt_all(add_fatally);
    REQUIRE(count_in(2, "cluster", "\"crash\"") == 3 && strstr(world.body, "the planted bug"));
    REQUIRE(count_in(2, "events?types=node.crashed&node=2", "the planted bug") > 0);
    REQUIRE(count_in(2, "events?types=entry.fatal&node=2", "entry.fatal") == 1);
    for (uint32_t number = 1; number <= NODE_COUNT; number++) {
        /* The outcome is unknown if the deadline falls while a peer's refusal is on its way. */
        int rc = on_node(number, add);
        REQUIRE(rc == -SKEIN_ENOLEADER || rc == -SKEIN_EUNKNOWN);
        REQUIRE(count_in(number, "cluster", "there is no leader") == 1);
    }
    world.sites[1].wants_recovery = true;
    AWAIT(!world.sites[1].wants_recovery);
    expect_acknowledged(1);
    add_to_all(1);
    REQUIRE(on_node(1, find_left_out) == 0);
    /* The others were never stopped, and must give way. */
    AWAIT(on_node(2, find_failure) == -SKEIN_EREMOVED && on_node(3, find_failure) < 0);
    expect_acknowledged(1);
    return 0;
}

static int
retries_until_it_is_mended(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    add_to_all(1);
    halt_all(add_fatally);
    REQUIRE(call(1, "POST", "fatal-entries/retry"));
    AWAIT(start_count() == 4 * NODE_COUNT && count_in(1, "cluster", "process 3 times") == 3);
    world.buggy_nodes = 0;
    REQUIRE(call(3, "POST", "fatal-entries/retry"));
    world.acknowledged[world.key]++;
    expect_acknowledged(2);
    AWAIT(halted_count() == 0);
    REQUIRE(start_count() == 4 * NODE_COUNT);
    return 0;
}

/* The node waits for the one that is cut off for longer than a retry takes to crash it. */
static int
a_retry_is_answered_before_it_begins(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    add_to_all(1);
    halt_all(add_fatally);
    skein_sim_cut(sim, 1, 3);
    REQUIRE(call(1, "POST", "fatal-entries/retry"));
    REQUIRE(strstr(world.body, "\"node\":1") && strstr(world.body, "\"node\":2"));
    AWAIT(world.sites[1].start_count == 4 && world.sites[2].start_count == 4);
    return 0;
}

/* The one healthy replica needs the votes of the two that have halted. */
static int
halted_replicas_copy_a_peer(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    add_to_all(1);
    world.buggy_nodes = ALL_NODES & ~(1u << 3);
    (void)on_node(1, add_fatally);
    world.acknowledged[world.key]++;
    AWAIT(start_count() == NODE_COUNT + 4 && count_in(3, "cluster", "\"health\":\"ok\"") == 1);
    add_to_all(2);
    for (uint32_t number = 1; number <= NODE_COUNT; number++)
        expect_acknowledged(number);
    REQUIRE(start_count() == NODE_COUNT + 4);
    return 0;
}

static int
a_partition_is_recovered_alone(struct skein_sim *sim, void *arg)
{
    char text[64];
    world.sim = sim;
    AWAIT(count_in(1, "partitions", "\"stable\"") >= 2 && strstr(world.body, "\"settled\":true"));
    add_to_all(1);
    /* The first and the last slot are never in one partition. */
    uint8_t low = 0, high = 0;
    for (uint8_t key = 0; key < KEY_COUNT; key++) {
        low = skein_partition_slot(&key, 1) < skein_partition_slot(&low, 1) ? key : low;
        high = skein_partition_slot(&key, 1) > skein_partition_slot(&high, 1) ? key : high;
    }
    world.key = low;
    world.other_key = high;
    world.buggy_nodes = ALL_NODES;
    (void)on_node(2, transact_fatally);
    AWAIT(halted_count() == 3);
    const char *group = strstr(world.body, "recover-partition ");
    for (; group && (group[18] < '0' || group[18] > '9');)
        group = strstr(group + 1, "recover-partition ");
    REQUIRE(group);
    world.partition = (uint32_t)strtoul(group + 18, NULL, 10);
    REQUIRE(count_in(2, "fatal-entries", "A TRANSACTION IS TORN") == 3);
    snprintf(text, sizeof text, "\\\\x%02x\\\\x01", low);
    REQUIRE(strstr(world.body, text));

    AWAIT(on_node(3, recover_partition) == 0);
    world.acknowledged[high]++;
    expect_acknowledged(3);
    add_to_all(2);
    AWAIT(halted_count() == 0 && count_in(1, "partitions", "\"settled\":true") == 1);
    expect_acknowledged(1);
    return 0;
}

static int
other_crashes_raise_no_alarm(struct skein_sim *sim, void *arg)
{
    world.sim = sim;
    for (uint32_t i = 0; !skein_sim_calm(sim); i++) {
        (void)try_add(1 + i % NODE_COUNT, i % KEY_COUNT);
        REQUIRE(i % 16 != 0 || halted_count() <= 0);
    }
    AWAIT(count_in(1, "cluster", "\"problems\":[]") == 1);
    REQUIRE(start_count() > 3 * NODE_COUNT);
    for (uint8_t key = 0; key < KEY_COUNT; key++)
        REQUIRE(value_of(2, key) >= world.acknowledged[key] && world.value <= world.attempted[key]);
    return 0;
}

struct trial {
    int (*workload)(struct skein_sim *sim, void *arg);
    const char *flags;
    uint32_t faults;
};

static void
run_seeds(void **state)
{
    const struct trial *trial = *state;
    const char *count = getenv("SEED_COUNT");
    for (uint64_t seed = 1; seed <= (count ? strtoull(count, NULL, 10) : 2); seed++) {
        struct skein_sim_result result;
        const struct skein_sim_options options = {.seed = seed,
                                                  .node_count = NODE_COUNT,
                                                  .shard_count = 1 + seed % 2,
                                                  .node_main = node_main,
                                                  .workload_main = trial->workload,
                                                  .faults = trial->faults,
                                                  .faults_ns = trial->faults ? 20 * SECOND_NS : 1,
                                                  .allowed = SKEIN_SIM_ALLOW_CRASHES};
        world = (struct world){.flags = trial->flags};
        assert_int_equal(skein_sim_run(&options, &result), 0);
        if (result.verdict != SKEIN_SIM_PASSED)
            fail_msg("seed %llu: %s", (unsigned long long)seed, result.why);
    }
}

#define TRIAL(workload, ...)                              \
    {                                                     \
#workload, run_seeds, NULL, NULL, &(struct trial) \
        {                                                 \
            workload, __VA_ARGS__                         \
        }                                                 \
    }

int
main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TRIAL(recovery_leaves_the_entry_out, ""),
        TRIAL(retries_until_it_is_mended, ""),
        TRIAL(a_retry_is_answered_before_it_begins, ""),
        TRIAL(halted_replicas_copy_a_peer, ""),
        TRIAL(a_partition_is_recovered_alone, "--partitions=2 --replicas=3"),
        TRIAL(other_crashes_raise_no_alarm, "", SKEIN_SIM_CRASH | SKEIN_SIM_POWER_LOSS)};
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_INFO);
    if (getenv("SHOW_LOG"))
        skein_log_set_sink(&sink);
    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
