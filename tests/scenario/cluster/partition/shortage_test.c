/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a node that is short of fibers, memory or files says so, reports nothing that is wrong,
 * leaves nothing behind, and works again afterwards. */
#include "core/sched/internal.h"
#include "tests/scenario/fixture/partitions.h"
#include "sim/world/disk.h"

/* ---- fibers ---- */

/* The node fails for lack of each of its fibers in turn. */
static void
start_with_few_fibers(uint32_t number)
{
    struct fixture_node *node = &t.nodes[number];
    set_running(number, false);
    node->may_fail = true;
    for (node->spare_fiber_count = 1; !node->running; node->spare_fiber_count++) {
        set_running(number, true);
        sleep_ms(100);
        while (node->failure && node->running)
            sleep_ms(20);
        snprintf(t.why, sizeof t.why, "%u fibers: %.200s", node->spare_fiber_count, node->why);
        EXPECT(node->spare_fiber_count < 100 &&
               (node->running || (node->why[0] && strcmp(node->why, UNTOUCHED) != 0)));
    }
    node->spare_fiber_count = 0;
    set_running(number, false);
    node->may_fail = false;
    set_running(number, true);
}

PARTITION_SCENARIO(start_short_of_fibers, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)settle(ROOT_COUNT);
    start_with_few_fibers(2);
    set_running(4, true);
    (void)settle(4);
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        drain(number);
    (void)settle(4);
    sleep_ms(200);
    start_with_few_fibers(4);
    EXPECT(logged_count("cannot start the fiber of another partition") > 0);
    increment_all();
}

static int
probe(uint32_t id)
{
    struct partition_call call = {PARTITION_GENERATION, id, 0, {.kind = REPLICA_READ}};
    int rc = call_one(partition_api_shard(t.node), &call, in_ms(1000));
    bytes_unref(&call.call.reply);
    return rc;
}

/* A reply of more than 4 MiB is sent by a fiber. */
static ssize_t
ask_for_much(bool writes)
{
    uint8_t command[5] = {1};
    wire_store(command + 1, 4 << 20, 4);
    struct skein_partition_request request = {command, command, 1, sizeof command, writes};
    t.counts[1] += writes;
    return skein_partitions_request(t.node, &request, NULL, 0, soon());
}

/* Plain commands need no fiber, and all other calls are refused at once. */
PARTITION_SCENARIO(serve_without_fibers, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(4);
    increment_all();
    EXPECT(probe(id) == 0);
    leave_fibers(4, 0);
    increment_all();
    uint64_t begun_ns = skein_now_ns();
    EXPECT(probe(id) == -SKEIN_EBUSY && ms_since(begun_ns) < 50);
    EXPECT(ask_for_much(false) == -SKEIN_EBUSY && ask_for_much(true) == -SKEIN_EUNKNOWN);
    (void)replica_report_of(id, 4, REPLICA_REPORT_UNKNOWN);

    /* A replica that could not be examined is not taken for a current one. */
    leave_fibers(4, FIBERS_PLENTY);
    sleep_ms(100);
    for (uint32_t count = 1; count <= 3; count++) {
        leave_fibers(4, count);
        (void)count_replicas(REPLICA_REPORT_CURRENT);
    }
    leave_fibers(4, FIBERS_PLENTY);
    sleep_ms(100);
    EXPECT(probe(id) == 0 && count_replicas(REPLICA_REPORT_CURRENT) == 1);
    increment_all();
}

/* A split begins once the parent's shard has room for its fiber. */
PARTITION_SCENARIO(split_without_fibers, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(4);
    EXPECT(shard_of(4)->index == 0);
    leave_fibers(4, 0);
    host_of(4)->others[0].shard->fiber_count_max = FIBERS_PLENTY; /* for the child */
    EXPECT(skein_partitions_split(t.node, id, "\4", 1, soon(), t.why) == 0);
    sleep_ms(600);
    list();
    EXPECT(t.all[0].splitting);
    leave_fibers(4, FIBERS_PLENTY);
    (void)settle(4);
    EXPECT(t.status.partition_count == 2);
}

/* ---- memory and files ---- */

static uint32_t operations_left;

static int
fail_one_operation(void *owner, const struct backend_op *op)
{
    bool needs_file = op->kind == BACKEND_OPEN || op->kind == BACKEND_LIST;
    return needs_file && operations_left > 0 && --operations_left == 0 ? -EMFILE : 0;
}

static int
fail_listing(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_LIST && strcmp(op->path, "data/partitions") == 0 ? -EMFILE : 0;
}

/* **Returns** whether node 4 has reported its replica, which it must do in full or not at all. */
static bool
reports(const struct replica_report *expected)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    struct partition_map *map = partition_map_ref(shard->map);
    struct replica_reports replica_reports;
    replica_reports_collect(shard, map, expected->partition, &replica_reports);
    const struct replica_report *best = replica_reports_best(&replica_reports, 0);
    bool has_reported = best != NULL;
    EXPECT(replica_reports.failed_node == (best ? 0 : 4));
    EXPECT(!best || (best->last_index == expected->last_index &&
                     best->last_term == expected->last_term && best->lineage == expected->lineage));
    replica_reports_deinit(&replica_reports);
    partition_map_unref(map);
    return has_reported;
}

static void
fail_each_operation(const struct replica_report *expected)
{
    uint32_t failure_count = 0;
    sim_disk_faults(disk_of(4))->intercept = fail_one_operation;
    for (uint32_t nth = 1; operations_left == 0; nth++) {
        operations_left = nth;
        failure_count += !reports(expected);
    }
    EXPECT(failure_count >= 3);
    operations_left = 0;
}

/* The only replica that is left is a closed one on node 4, which has to read it for each report. */
PARTITION_SCENARIO(report_while_short, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint64_t counts[SIM_COUNTER_COUNT];
    uint32_t id = move_to_data_nodes(4), failure_count = 0;
    for (int turn = 0; turn < 20; turn++) /* so that it has a checkpoint too */
        increment_all();
    memcpy(counts, t.counts, sizeof counts);
    set_running(4, false);
    set_running(5, true);
    EXPECT(recover_from(id, 0) == 0);
    memset(t.counts, 0, sizeof t.counts);
    (void)settle(5);
    await_verdicts();
    set_running(5, false);
    set_running(4, true);
    sleep_ms(3000);
    const struct replica_report closed = replica_report_of(id, 4, REPLICA_REPORT_UNLISTED);

    fail_each_operation(&closed);

    /* Without its log, a directory has come as far as its checkpoint. */
    put_path(4, path_of(id, closed.since, "/wal"), "data/wal.saved", true);
    const struct replica_report older = replica_report_of(id, 4, REPLICA_REPORT_UNLISTED);
    EXPECT(older.last_index > 0 && older.last_index <= closed.last_index && older.last_term > 0);
    fail_each_operation(&older);
    put_path(4, "data/wal.saved", path_of(id, closed.since, "/wal"), true);
    host_of(4)->fails_once = true;
    for (uint32_t nth = 1; host_of(4)->failing_in == 0; nth++) {
        host_of(4)->failing_in = nth;
        failure_count += !reports(&closed);
    }
    host_of(4)->failing_in = 0;
    EXPECT(failure_count > 0);

    sim_disk_faults(disk_of(4))->intercept = fail_listing;
    const uint32_t sources[] = {0, 4, PARTITION_BEST};
    for (size_t i = 0; i < BASE_COUNT_OF(sources); i++)
        EXPECT_REFUSED(recover_from(id, sources[i]), "node 4 could not read what it holds");

    /* Nor does the node that was chosen start empty because it cannot find its directory. */
    struct partition_map *map = NULL;
    sim_disk_faults(disk_of(4))->intercept = NULL;
    EXPECT(recover_from(id, PARTITION_BEST) == 0);
    sim_disk_faults(disk_of(4))->intercept = fail_listing;
    sleep_ms(3000);
    EXPECT(partition_read_map(partition_api_shard(t.node), soon(), &map) == 0);
    EXPECT(partition_map_find(map, id)->recovering && logged_count("cannot choose among") > 0);
    EXPECT(logged_count("cannot choose among") <= 3); /* it pauses between attempts */
    partition_map_unref(map);
    sim_disk_faults(disk_of(4))->intercept = NULL;
    memcpy(t.counts, counts, sizeof counts);
    increment_all();
}
