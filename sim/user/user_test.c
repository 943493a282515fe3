/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a user's program runs in the simulator as it promises: bad options are refused, a failure
 * and a workload that never ends are told apart, faults stop when it is calm, and the same options
 * give the same run.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "base/assert.h"
#include "base/units.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/listener.h"
#include "skein/memory.h"
#include "skein/net.h"
#include "skein/shard.h"
#include "skein/sim.h"

static int
idle_node(struct skein_sim *sim, uint32_t node, void *arg)
{
    return skein_sleep(SKEIN_NEVER);
}

static int
ending_node(struct skein_sim *sim, uint32_t node, void *arg)
{
    (void)skein_sleep(skein_deadline_in(SECOND_NS));
    return 0;
}

static int
until_calm(struct skein_sim *sim, void *arg)
{
    while (!skein_sim_calm(sim))
        (void)skein_sleep(skein_deadline_in(SECOND_NS));
    return 0;
}

static int
failing(struct skein_sim *sim, void *arg)
{
    skein_sim_fail(sim, "the %s reason", "first");
    skein_sim_fail(sim, "another one");
    return 0;
}

static int
five(struct skein_sim *sim, void *arg)
{
    return 5;
}

static int
never(struct skein_sim *sim, void *arg)
{
    return skein_sleep(SKEIN_NEVER);
}

static struct skein_sim_options
options_of(int (*workload)(struct skein_sim *sim, void *arg))
{
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    options.seed = 7;
    options.node_main = idle_node;
    options.workload_main = workload;
    return options;
}

static void
bad_options_are_refused(void **state)
{
    const uint64_t long_ns = SKEIN_SIM_TIME_NS_MAX + 1;
    const struct {
        const char *why; /* begins so */
        struct skein_sim_options options;
    } rows[] = {
        {"node_count", {.node_count = 0}},
        {"node_count", {.node_count = SKEIN_SIM_NODES_MAX + 1}},
        {"faults ", {.node_count = 3, .faults = SKEIN_SIM_FAULTS_ALL + 1u}},
        {"shard_count", {.node_count = 3, .shard_count = SKEIN_SIM_SHARDS_MAX + 1}},
        {"a weight", {.node_count = 3, .weights = {[5] = SKEIN_SIM_WEIGHT_MAX + 1}}},
        {"a rate", {.node_count = 3, .always.torn = 1001}},
        {"time_ns_max", {.node_count = 3, .time_ns_max = SECOND_NS}},
        /* These ran, and ended as stuck or in circles. */
        {"fault_gap_ns_max", {.node_count = 3, .fault_gap_ns_max = 1}},
        {"a time", {.node_count = 3, .fault_gap_ns_max = long_ns}},
        {"a time", {.node_count = 3, .latency_ns_max = long_ns}},
        {"a time", {.node_count = 3, .time_ns_max = UINT64_MAX}},
        {"a time", {.node_count = 3, .faults_ns = UINT64_MAX}},
    };
    struct skein_sim_result result;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct skein_sim_options options = rows[i].options;
        options.node_main = idle_node;
        options.workload_main = until_calm;
        assert_int_equal(skein_sim_run(&options, &result), -SKEIN_EINVALID);
        assert_memory_equal(result.why, rows[i].why, strlen(rows[i].why));
    }
    struct skein_sim_options options = options_of(NULL);
    assert_int_equal(skein_sim_run(&options, &result), -SKEIN_EINVALID);
    assert_string_equal(result.why, "workload_main is missing");
    options = options_of(until_calm);
    options.node_main = NULL;
    assert_int_equal(skein_sim_run(&options, &result), -SKEIN_EINVALID);
    assert_string_equal(result.why, "node_main is missing");
}

static void
verdicts_are_told_apart(void **state)
{
    struct skein_sim_result result;
    struct skein_sim_options options = options_of(until_calm);
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
    options = options_of(failing);
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_SAFETY);
    assert_string_equal(result.why, "the first reason");
    options = options_of(five);
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_SAFETY);
    options = options_of(never);
    options.time_ns_max = 40 * SECOND_NS;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_LIVENESS);
    assert_true(result.simulated_ns == 40 * SECOND_NS);
}

static int
yielding_node(struct skein_sim *sim, uint32_t node, void *arg)
{
    while (!skein_sim_calm(sim))
        skein_yield();
    return 0;
}

static int
a_fifth_of_a_second(struct skein_sim *sim, void *arg)
{
    return skein_sleep(skein_deadline_in(SECOND_NS / 5));
}

/* Its time goes on as if yielding took some: the run ends, instead of going on for hours. */
static void
who_only_yields_does_not_stop_time(void **state)
{
    struct skein_sim_result result;
    struct skein_sim_options options = options_of(a_fifth_of_a_second);
    options.node_main = yielding_node;
    options.node_count = 1;
    options.faults = 0;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
    assert_true(result.event_count < 10000);
}

static void
every_fault_comes_and_runs_repeat(void **state)
{
    uint64_t hash = 0;
    for (uint64_t seed = 1; seed <= 10; seed++) {
        struct skein_sim_result first, second;
        struct skein_sim_options options = options_of(until_calm);
        options.seed = seed;
        options.node_count = SKEIN_SIM_NODES_MAX;
        options.faults = SKEIN_SIM_FAULTS_ALL;
        options.node_main = seed % 2 ? idle_node : ending_node;
        assert_int_equal(skein_sim_run(&options, &first), 0);
        assert_int_equal(skein_sim_run(&options, &second), 0);
        assert_int_equal(first.verdict, SKEIN_SIM_PASSED);
        assert_true(first.trace_hash == second.trace_hash);
        assert_true(first.trace_hash != hash);
        assert_true(first.crashes > 0);
        assert_true(seed % 2 ? first.exits == 0 : first.exits > 100);
        hash = first.trace_hash;
    }
}

static void
without_faults_nothing_breaks(void **state)
{
    struct skein_sim_result result;
    struct skein_sim_options options = options_of(until_calm);
    options.faults = 0;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
    assert_true(result.crashes == 0);
    assert_true(result.faults == 0);
}

#define SHARDS 3

static int64_t
where(void *arg)
{
    (void)arg;
    return skein_shard_index();
}

static int64_t
sum(int64_t so_far, int64_t result)
{
    return so_far + result;
}

/* Says which shard serves it, and what all of them say. */
static void
serve(void *arg, int handle, const struct skein_addr *peer)
{
    int64_t all = 0;
    char text[2];
    (void)arg;
    (void)peer;
    if (skein_map_reduce(where, NULL, sum, 0, &all, SKEIN_NEVER) < 0)
        return;
    text[0] = (char)('0' + skein_shard_index());
    text[1] = (char)('0' + all);
    (void)!skein_socket_send(handle, text, sizeof(text), SKEIN_NEVER);
}

static int
sharded_node(struct skein_sim *sim, uint32_t node, void *arg)
{
    struct skein_listener *listener;
    struct skein_listener_options options = {.serve = serve};
    (void)sim;
    (void)arg;
    options.endpoint.addr = skein_sim_addr(node, 7);
    int rc = skein_listener_start_why(&listener, &options, NULL);
    if (rc < 0)
        return rc;
    rc = skein_sleep(SKEIN_NEVER);
    skein_listener_stop(listener);
    return rc;
}

/* Asks until it is calm, and a while longer: by then every shard has served. */
static int
ask_shards(struct skein_sim *sim, void *arg)
{
    struct skein_addr addr = skein_sim_addr(1, 7);
    unsigned *served = arg;
    for (int calm_count = 0; calm_count < 100; calm_count += skein_sim_calm(sim)) {
        char text[2] = "??";
        int handle = skein_socket_connect(&addr, skein_deadline_in(SECOND_NS));
        ssize_t n =
            handle < 0 ? 0 : skein_socket_recv(handle, text, 2, skein_deadline_in(SECOND_NS));
        if (n == 2 && text[1] != '0' + 0 + 1 + 2)
            skein_sim_fail(sim, "the shards are %c together", text[1]);
        if (n == 2 && text[0] >= '0' && text[0] < '0' + SHARDS)
            served[text[0] - '0']++;
        if (handle >= 0)
            (void)skein_close(handle);
        (void)skein_sleep(skein_deadline_in(SECOND_NS / 10));
    }
    return skein_shard_count() == 1 && skein_call(0, where, NULL, SKEIN_NEVER) == 0 ? 0 : 1;
}

static void
nodes_have_shards(void **state)
{
    for (uint64_t seed = 1; seed <= 5; seed++) {
        unsigned served[SHARDS] = {0}, again[SHARDS] = {0};
        struct skein_sim_result first, second;
        struct skein_sim_options options = options_of(ask_shards);
        options.seed = seed;
        options.node_main = sharded_node;
        options.shard_count = SHARDS;
        options.arg = served;
        assert_int_equal(skein_sim_run(&options, &first), 0);
        assert_string_equal(first.why, "");
        options.arg = again;
        assert_int_equal(skein_sim_run(&options, &second), 0);
        assert_true(first.trace_hash == second.trace_hash);
        assert_memory_equal(served, again, sizeof(served));
        for (int i = 0; i < SHARDS; i++)
            assert_true(served[i] > 0);
    }
}

static void
what_is_set_is_in_the_options(void **state)
{
    struct skein_sim_options options = options_of(until_calm);
    char why[SKEIN_WHY_BYTES_MAX] = "";
    assert_int_equal(skein_sim_set(&options, "crash=40,loss=5.5%,clock=off,rot=on", why), 0);
    assert_int_equal(options.weights[0], 40);
    assert_int_equal(options.always.loss, 55);
    assert_true((options.faults & SKEIN_SIM_LOSS) != 0);
    assert_true((options.faults & SKEIN_SIM_CLOCK) == 0);
    assert_true((options.faults & SKEIN_SIM_ROT) != 0);
    assert_int_equal(skein_sim_set(&options, "loss=off,fault-gap-ms=20", why), 0);
    assert_int_equal(options.always.loss, 0);
    assert_true((options.faults & SKEIN_SIM_LOSS) == 0);
    assert_true(options.fault_gap_ns_max == SECOND_NS / 50);
    static const char *const bad[] = {"flood=on",      "crash",        "crash=1001",
                                      "crash=5%",      "late=101%",    "late=7",
                                      "faults-ms=0",   "faults-ms=on", "memory=0.1%,torn=x",
                                      "memory=1% and", "=on",          "CRASH=on"};
    const struct skein_sim_options before = options;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        why[0] = '\0';
        assert_int_equal(skein_sim_set(&options, bad[i], why), -SKEIN_EINVALID);
        assert_true(why[0] != '\0');
        assert_memory_equal(&options, &before, sizeof(options));
    }
    assert_int_equal(skein_sim_set(&options, "flood=on", why), -SKEIN_EINVALID);
    assert_string_equal(why, "there is no setting \"flood\"");
}

static void
a_plan_is_read(void **state)
{
    static char text[] = "# a bad disk\n\n rot = 30 # often\nread-error = 2%\n";
    static char wrong[] = "rot = on\nsnow = on\n";
    struct skein_sim_options options = options_of(until_calm);
    char why[SKEIN_WHY_BYTES_MAX] = "";
    FILE *file = fmemopen(text, sizeof(text) - 1, "r");
    assert_int_equal(skein_sim_plan(&options, file, why), 0);
    fclose(file);
    assert_int_equal(options.always.read_error, 20);
    assert_int_equal(options.weights[14], 30);
    file = fmemopen(wrong, sizeof(wrong) - 1, "r");
    assert_int_equal(skein_sim_plan(&options, file, why), -SKEIN_EINVALID);
    fclose(file);
    assert_non_null(strstr(why, "line 2"));
}

#define BLOCK 4096
#define BLOCKS 64

/* What a node whose disk lies to it has seen. */
struct seen {
    bool noise, torn, unread, no_memory;
};

/* Each block holds its own number in every byte; a second file is written anew again and again. */
static int
write_blocks(int file, uint8_t mark, uint32_t flags)
{
    uint8_t block[BLOCK];
    int rc = 0;
    for (uint64_t i = 0; i < BLOCKS && rc == 0; i++) {
        memset(block, (int)(i ^ mark), sizeof(block));
        rc = skein_file_pwrite(file, block, sizeof(block), i * BLOCK, flags);
    }
    return rc;
}

static void
look_at_blocks(int file, struct seen *seen)
{
    uint8_t block[BLOCK];
    for (uint64_t i = 0; i < BLOCKS; i++) {
        ssize_t n = skein_file_pread(file, block, sizeof(block), i * BLOCK);
        seen->unread |= n == -EIO;
        if (n != BLOCK)
            continue;
        bool even = true, equal = true;
        for (size_t at = 0; at < BLOCK; at += 512) {
            even = even && memcmp(block + at, block + at + 1, 511) == 0;
            equal = equal && block[at] == block[0];
        }
        seen->noise |= !even;
        seen->torn |= even && !equal;
    }
}

static int
looking_node(struct skein_sim *sim, uint32_t node, void *arg)
{
    struct seen *seen = arg;
    struct skein_budget budget;
    (void)sim;
    (void)node;
    int file = skein_file_open("/f", SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0644);
    if (file < 0)
        return file;
    look_at_blocks(file, seen);
    skein_budget_init(&budget, NULL, 1 << 20);
    for (uint8_t mark = 0; write_blocks(file, mark, 0) == 0; mark++) {
        void *object = NULL;
        if (mark % 2 == 0)
            (void)!skein_file_sync(file, 0);
        int rc = skein_budget_alloc(&budget, 100, &object);
        seen->no_memory |= rc == -ENOMEM;
        if (rc == 0)
            skein_budget_free(&budget, object);
        if (skein_sleep(skein_deadline_in(SECOND_NS / 100)) < 0)
            break;
    }
    skein_budget_deinit(&budget);
    skein_close(file);
    return 0;
}

/* Each of the new kinds is what it says, and nothing else is. */
static void
disks_and_memory_fail(void **state)
{
    static const struct {
        const char *set;
        struct seen seen;
    } cases[] = {
        {"power-loss=on", {false, false, false, false}},
        {"torn=on", {false, true, false, false}},
        {"power-loss=on,torn=60%", {false, true, false, false}},
        {"rot=on", {true, false, false, false}},
        {"crash=on,read-error=on", {false, false, true, false}},
        {"crash=on,read-error=5%", {false, false, true, false}},
        {"memory=on", {false, false, false, true}},
        {"crash=on,memory=5%", {false, false, false, true}},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct skein_sim_result result;
        struct seen seen = {false, false, false, false};
        struct skein_sim_options options = options_of(until_calm);
        char why[SKEIN_WHY_BYTES_MAX];
        options.seed = 3;
        options.faults = 0;
        options.node_main = looking_node;
        options.arg = &seen;
        assert_int_equal(skein_sim_set(&options, cases[i].set, why), 0);
        assert_int_equal(skein_sim_run(&options, &result), 0);
        assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
        assert_int_equal(seen.noise, cases[i].seen.noise);
        assert_int_equal(seen.torn, cases[i].seen.torn);
        assert_int_equal(seen.unread, cases[i].seen.unread);
        assert_int_equal(seen.no_memory, cases[i].seen.no_memory);
    }
}

/* @arg counts how often the point has fired. */
static int
visit_marks(struct skein_sim *sim, void *arg)
{
    SKEIN_SOMETIMES("test.always");
    while (!skein_sim_calm(sim) && skein_sleep(skein_deadline_in(SECOND_NS / 10)) == 0)
        *(int *)arg += SKEIN_BUGGIFY("test.point");
    for (int i = 0; i < 100 && skein_sleep(skein_deadline_in(SECOND_NS / 10)) == 0; i++)
        if (SKEIN_BUGGIFY("test.point"))
            SKEIN_SOMETIMES("test.fired_when_calm");
    return 0;
}

static int
count_firings(uint64_t seed, uint32_t faults)
{
    struct skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    struct skein_sim_result result;
    int count = 0;
    options.seed = seed;
    options.faults = faults;
    options.node_count = 1;
    options.node_main = idle_node;
    options.workload_main = visit_marks;
    options.arg = &count;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    return count;
}

static void
marks_are_counted_and_some_seeds_fire_points(void **state)
{
    char report[512] = "";
    uint64_t armed_count = 0;
    assert_false(skein_sim_visit("test.outside", false));
    for (uint64_t seed = 1; seed <= 20; seed++) {
        int count = count_firings(seed, SKEIN_SIM_DELAY);
        assert_int_equal(count_firings(seed, SKEIN_SIM_DELAY), count);
        assert_int_equal(count_firings(seed, 0), 0);
        armed_count += count > 0;
    }
    assert_in_range(armed_count, 1, 19);
    assert_int_equal(skein_sim_reached("test.point"), 2 * armed_count);
    assert_int_equal(skein_sim_reached("test.outside"), 0);
    FILE *file = fmemopen(report, sizeof report, "w");
    assert_int_equal(skein_sim_report(file, NULL, NULL), 0);
    assert_int_equal(SKEIN_SIM_REPORT(file), 1);
    fclose(file);
    assert_non_null(strstr(report, "  test.always=60  test.point="));
    assert_non_null(strstr(report, "no seed reached:\n  test.fired_when_calm\n"));
}

#define ECHO_PORT 7

static int
open_port(uint32_t node)
{
    const struct skein_endpoint local = {.addr = skein_sim_addr(node, ECHO_PORT)};
    return skein_datagram_open(&local, NULL, NULL);
}

static int
echo_node(struct skein_sim *sim, uint32_t node, void *arg)
{
    char data[1000];
    int handle = open_port(node);
    for (;;) {
        struct skein_datagram message = {.iov = &(struct iovec){data, sizeof data}, .iov_count = 1};
        int rc = skein_datagram_recv(handle, &message, 1, SKEIN_NEVER);
        if (rc < 0 || (rc = skein_datagram_send(handle, &message, 1, SKEIN_NEVER)) < 0)
            return rc;
    }
}

/* Sends @count datagrams to node 1 at once. **Returns** how many come back. */
static int
count_echoes(int handle, int count)
{
    char data[1000] = "";
    struct skein_datagram message = {.iov = &(struct iovec){data, sizeof data},
                                     .iov_count = 1,
                                     .has_addr = true,
                                     .addr = skein_sim_addr(1, ECHO_PORT)};
    int echo_count = 0;
    for (int i = 0; i < count; i++)
        (void)!skein_datagram_send(handle, &message, 1, SKEIN_NEVER);
    while (skein_datagram_recv(handle, &message, 1, skein_deadline_in(SECOND_NS)) > 0)
        echo_count++;
    return echo_count;
}

static int
at_home(struct skein_sim *sim, void *arg)
{
    int *counts = arg, handle = open_port(4);
    struct skein_sim_line line = SKEIN_SIM_LINE_INIT;
    const struct skein_sim_router options = SKEIN_SIM_ROUTER_INIT;
    (void)skein_sleep(skein_deadline_in(SECOND_NS));
    line.up_bits_per_second = 500000;
    skein_sim_set_line(sim, SKEIN_SIM_WORKLOAD, &line);
    counts[0] = count_echoes(handle, 200);
    skein_sim_set_line(sim, SKEIN_SIM_WORKLOAD, NULL);
    uint32_t router = skein_sim_add_router(sim, &options);
    skein_sim_move(sim, 1, router);
    counts[1] = count_echoes(handle, 1);
    skein_sim_move(sim, 1, 0);
    skein_sim_move(sim, SKEIN_SIM_WORKLOAD, router);
    skein_sim_reset_router(sim, router, true);
    skein_sim_block_udp(sim, router, true);
    counts[3] = count_echoes(handle, 1);
    skein_sim_block_udp(sim, router, false);
    counts[2] = count_echoes(handle, 150);
    return 0;
}

static void
lines_and_routers_drop_datagrams(void **state)
{
    struct skein_sim_options options = options_of(at_home);
    struct skein_sim_result result;
    int counts[4];
    options.node_main = echo_node;
    options.faults = 0;
    options.arg = counts;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
    assert_in_range(counts[0], 120, 125); /* the queue holds 125,000 bytes */
    assert_int_equal(counts[1], 0);
    assert_int_equal(counts[2], 150);
    assert_int_equal(counts[3], 0);
}

static int
open_shared(uint32_t node, uint16_t port, const struct skein_addr *peer)
{
    const struct skein_socket_option option = {SKEIN_SOCKET_REUSEPORT, 1};
    const struct skein_net_options options = {.options = &option, .option_count = 1};
    const struct skein_endpoint local = {.addr = skein_sim_addr(node, port)};
    return skein_datagram_open(&local, peer ? &(struct skein_endpoint){.addr = *peer} : NULL,
                               &options);
}

static void
send_to(int handle, struct skein_addr addr)
{
    struct skein_datagram message = {
        .iov = &(struct iovec){&handle, 1}, .iov_count = 1, .has_addr = true, .addr = addr};
    (void)!skein_datagram_send(handle, &message, 1, SKEIN_NEVER);
}

/* **Returns** how many datagrams arrive until a second passes without one, or an error. */
static int
count_arrivals(int handle)
{
    char byte;
    struct skein_datagram message = {.iov = &(struct iovec){&byte, 1}, .iov_count = 1};
    int count = 0, rc;
    while ((rc = skein_datagram_recv(handle, &message, 1, skein_deadline_in(SECOND_NS))) > 0)
        count++;
    return rc == -SKEIN_ETIMEDOUT ? count : rc;
}

static const struct skein_addr group = {{[10] = 0xff, 0xff, 239, 1, 1, 1}, ECHO_PORT};

/* Connects to the first sender, and then echoes only to that peer. */
static int
connecting_node(struct skein_sim *sim, uint32_t node, void *arg)
{
    char byte;
    struct skein_datagram message = {.iov = &(struct iovec){&byte, 1}, .iov_count = 1};
    int handle = open_port(node);
    if (skein_datagram_join(handle, &group, 0) < 0 ||
        skein_datagram_recv(handle, &message, 1, SKEIN_NEVER) < 0)
        return 1;
    skein_close(handle);
    const struct skein_addr peer = message.addr;
    handle = open_shared(node, ECHO_PORT, &peer);
    do
        send_to(handle, peer);
    while (skein_datagram_recv(handle, &message, 1, SKEIN_NEVER) > 0);
    return 1;
}

static int
behind_a_router(struct skein_sim *sim, void *arg)
{
    int *counts = arg, handle = open_port(4);
    const struct skein_sim_router options = SKEIN_SIM_ROUTER_INIT;
    uint32_t router = skein_sim_add_router(sim, &options);
    (void)skein_sleep(skein_deadline_in(SECOND_NS));
    skein_sim_move(sim, SKEIN_SIM_WORKLOAD, router);
    skein_sim_move(sim, 2, router);
    send_to(handle, group);
    counts[0] = count_arrivals(handle);
    counts[1] = count_echoes(handle, 1);
    counts[2] = count_echoes(handle, 3);
    return 0;
}

static void
routers_stop_multicast_and_serve_connected_sockets(void **state)
{
    struct skein_sim_options options = options_of(behind_a_router);
    struct skein_sim_result result;
    int counts[3];
    options.node_main = connecting_node;
    options.faults = 0;
    options.arg = counts;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
    assert_int_equal(counts[0], 1); /* only node 2 is behind the same router */
    assert_int_equal(counts[1], 1);
    assert_int_equal(counts[2], 3);
}

/* Sockets 0 and 3 are connected, and only the peer of socket 3 exists. */
static int
share_a_port(struct skein_sim *sim, void *arg)
{
    const struct skein_addr shared = skein_sim_addr(4, 99), absent = skein_sim_addr(4, 98),
                            present = skein_sim_addr(4, 100);
    const struct skein_addr *peers[] = {&absent, NULL, NULL, &present};
    int *counts = arg, handles[4];
    for (int i = 0; i < 4; i++)
        handles[i] = open_shared(4, shared.port, peers[i]);
    for (uint16_t port = 100; port <= 140; port++) {
        int sender = open_shared(4, port, NULL);
        send_to(sender, shared);
        send_to(sender, shared);
        skein_close(sender);
    }
    for (int i = 0; i < 4; i++)
        counts[i] = count_arrivals(handles[i]);
    send_to(handles[3], present);
    counts[4] = count_arrivals(handles[3]);
    return 0;
}

static void
sockets_share_a_port_as_on_linux(void **state)
{
    struct skein_sim_options options = options_of(share_a_port);
    struct skein_sim_result result;
    int counts[5];
    options.node_main = echo_node;
    options.faults = 0;
    options.arg = counts;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_int_equal(result.verdict, SKEIN_SIM_PASSED);
    assert_int_equal(counts[0], 0);
    assert_in_range(counts[1], 20, 60);
    assert_int_equal(counts[1] + counts[2], 80);
    assert_int_equal(counts[3], 2);
    assert_int_equal(counts[4], -ECONNREFUSED);
}

static int
expect_doubled_echoes(struct skein_sim *sim, void *arg)
{
    int handle = open_port(4);
    (void)skein_sleep(skein_deadline_in(SECOND_NS));
    for (int i = 0; i < 5; i++) {
        /* A late echo can take longer than one call waits. */
        int count = count_echoes(handle, 10);
        count += count_echoes(handle, 0);
        count += count_echoes(handle, 0);
        if (count != 40)
            skein_sim_fail(sim, "%d echoes instead of 40", count);
    }
    return 0;
}

/* Every datagram is doubled on its way there and back, also during a fault with its own rate. */
static void
faults_add_to_the_base_rates(void **state)
{
    struct skein_sim_options options = options_of(expect_doubled_echoes);
    struct skein_sim_result result;
    options.node_main = echo_node;
    options.faults = SKEIN_SIM_DELAY;
    options.always.duplicate = 1000;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
}

static unsigned start_counts[3];

/* The spared machine also notices a pause, a wrong clock, and a failing disk. */
static int
watchful_node(struct skein_sim *sim, uint32_t node, void *arg)
{
    const uint64_t offset_ns = skein_wall_ns() - skein_now_ns();
    start_counts[node]++;
    for (uint64_t due_ns; skein_sleep(due_ns = skein_deadline_in(50 * MS_NS)) == 0;) {
        bool is_late = skein_now_ns() > due_ns + 9 * MS_NS;
        bool is_off = skein_wall_ns() - skein_now_ns() - offset_ns + 99 * MS_NS > 199 * MS_NS;
        if (node == 1 && (is_late || is_off || skein_file_store("file", "x", 1, 0600) < 0))
            skein_sim_fail(sim, "the spared machine has met a fault");
    }
    return 0;
}

static void
one_machine_can_be_spared(void **state)
{
    struct skein_sim_options options = options_of(until_calm);
    struct skein_sim_setup setup = {{"provider:"}, .spared = "provider"};
    struct skein_sim_result result;
    options.node_main = watchful_node;
    options.fault_gap_ns_max = 300 * MS_NS;
    options.always.sync_error = 100;
    assert_int_equal(skein_sim_run_with(&options, &setup, &result), -SKEIN_EINVALID);
    assert_non_null(strstr(result.why, "the only machine"));
    setup.machines[1] = "shop:";
    setup.spared = "bank";
    assert_int_equal(skein_sim_run_with(&options, &setup, &result), -SKEIN_EINVALID);
    assert_non_null(strstr(result.why, "names no machine"));
    setup.spared = "provider";
    assert_int_equal(skein_sim_run_with(&options, &setup, &result), 0);
    assert_string_equal(result.why, "");
    assert_true(start_counts[1] == 1 && start_counts[2] > 1);
    setup.spared = "shop";
    assert_int_equal(skein_sim_run_with(&options, &setup, &result), 0);
    assert_string_equal(result.why, "the spared machine has met a fault");
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bad_options_are_refused),
        cmocka_unit_test(verdicts_are_told_apart),
        cmocka_unit_test(every_fault_comes_and_runs_repeat),
        cmocka_unit_test(who_only_yields_does_not_stop_time),
        cmocka_unit_test(without_faults_nothing_breaks),
        cmocka_unit_test(nodes_have_shards),
        cmocka_unit_test(what_is_set_is_in_the_options),
        cmocka_unit_test(a_plan_is_read),
        cmocka_unit_test(marks_are_counted_and_some_seeds_fire_points),
        cmocka_unit_test(disks_and_memory_fail),
        cmocka_unit_test(lines_and_routers_drop_datagrams),
        cmocka_unit_test(routers_stop_multicast_and_serve_connected_sockets),
        cmocka_unit_test(sockets_share_a_port_as_on_linux),
        cmocka_unit_test(faults_add_to_the_base_rates),
        cmocka_unit_test(one_machine_can_be_spared),
    };
    return cmocka_run_group_tests_name("sim/user", tests, NULL, NULL);
}
