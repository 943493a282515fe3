/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: nothing is built on a name or a byte that a power loss could still take away, and a disk
 * operation that fails during a start is reported with its path.
 */
#include "sim/cases/log_fixture.h"

#include "disk/checkpoint/checkpoint_block.h"
#include "disk/wal/wal_int.h"
#include "disk/wal/wal_reference.h"
#include "disk/wal/wal_shared.h"
#include "replica/recovery/quorum_rescue.h"
#include "sim/world/disk_internal.h"

/* Unlike CASE_DURABLE, this also sees names that were removed. */
static bool
are_names_durable(void)
{
    return case_state.host->disk->change_count == 0;
}

static void
touch(const char *path)
{
    int handle = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    skein_assert(handle >= 0);
    skein_close(handle);
}

static void
removals(struct test_cluster *cluster)
{
    char path[CHECKPOINT_PATH_BYTES];
    uint64_t index;
    skein_assert(skein_file_sync_directory("/") == 0);
    checkpoint_spare_path("/test", path);
    touch(path);
    skein_assert(checkpoint_find("/test", path, sizeof path, &index) == -SKEIN_ENOTFOUND);
    skein_assert(are_names_durable());
    skein_assert(wal_reference_write(LOG_DIR, &(struct wal_reference){.token = 1}, case_why) == 0);
    touch(log_path(1));
    skein_assert(wal_reference_clear(LOG_DIR, case_why) == 0 && are_names_durable());
    skein_assert(wal_reference_remove(LOG_DIR, case_why) == 0 && are_names_durable());
    skein_assert(case_file_count(LOG_DIR, "") == 0);
}

/* ---- the log ---- */

static void
expect_log_refused(enum backend_op_kind kind, const char *word, const char *text)
{
    struct wal_recovery recovery;
    case_break(kind, word, -EIO);
    skein_assert(log_recover(&recovery) == -EIO);
    CASE_HAS(case_why, text);
    case_break(kind, "", 0);
}

static void
opening_the_log(struct test_cluster *cluster)
{
    log_begin(100);
    expect_log_refused(BACKEND_SYNC, "/test", "cannot sync the parent of the log's directory");
    /* A file system need not be able to reserve space. */
    case_break(BACKEND_ALLOCATE, "", -EOPNOTSUPP);
    log_open();
    log_append(0, 3);
    const struct wal_position end = log_case.wal->end;
    log_close();
    /* A process that was killed may have left its last batch in the page cache. */
    expect_log_refused(BACKEND_SYNC, "00000001.wal", "cannot write the log in " LOG_DIR);
    touch(LOG_DIR "/00000007.wal.free");
    expect_log_refused(BACKEND_STAT, ".free", "unused segment " LOG_DIR "/00000007.wal.free");
    log_open();
    skein_assert(log_case.wal->segments.items[0].used_blocks == end.block);
    log_close();

    log_begin(100);
    log_case.options.dir = "/wal";
    log_open();
    CASE_DURABLE("/wal");
    log_close();
}

/* Segments go one at a time, so that no gap appears, and a batch follows only what is durable. */
static int
require_durable_names(void *owner, const struct backend_op *op)
{
    const bool removes = (op->kind == BACKEND_UNLINK || op->kind == BACKEND_RENAME) &&
                         strcmp(op->path + strlen(op->path) - strlen(".wal"), ".wal") == 0;
    if (removes || (op->kind == BACKEND_WRITE && (op->flags & SKEIN_FILE_DSYNC)))
        skein_assert(are_names_durable());
    return 0;
}

static void
recover_in_order(void)
{
    struct wal_recovery recovery;
    skein_assert(skein_file_sync_directory("/") == 0);
    sim_disk_faults(case_state.host->disk)->intercept = require_durable_names;
    skein_assert(log_recover(&recovery) == 0);
    sim_disk_faults(case_state.host->disk)->intercept = NULL;
    wal_recovery_deinit(&recovery);
}

/* All blank segments after the spare are removed. */
static void
blank_segments(struct test_cluster *cluster)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    log_start(100);
    log_append(0, 1);
    case_sleep(5);
    log_close();
    for (uint32_t number = 3; number <= 6; number++) {
        wal_header_encode(raw, &(struct wal_header){.identity = log_case.options.identity,
                                                    .segment = number,
                                                    .generation = number,
                                                    .segment_bytes = LOG_SEGMENT_BYTES});
        log_write_block((struct wal_position){number, 0}, raw);
        memset(raw, 0, sizeof raw);
        log_write_block((struct wal_position){number, LOG_SEGMENT_BYTES / sizeof raw - 1}, raw);
    }
    recover_in_order();
    skein_assert(!test_exists(log_path(4)) && !test_exists(log_path(6)));
    log_close_and_verify();
}

static void
write_lingering(void *unused)
{
    skein_assert(wal_write_now(log_case.wal, (struct wal_write){.linger_ns = 50 * SIM_MS}) == 0);
}

/* Writes wait for another to share their sync, but none longer than it has said. */
static void
lingering(struct test_cluster *cluster)
{
    log_start(100);
    case_sleep(100);
    uint64_t begun_ms = case_now_ms(), write_count = log_stats().writes;
    write_lingering(NULL);
    CASE_IN(case_now_ms() - begun_ms, 50, 53);
    log_spawn(write_lingering, NULL);
    case_sleep(10);
    write_lingering(NULL);
    log_join();
    CASE_IN(case_now_ms() - begun_ms, 100, 106);
    log_spawn(write_lingering, NULL);
    case_sleep(10);
    skein_assert(wal_write_now(log_case.wal, (struct wal_write){.linger_ns = 5 * SIM_MS}) == 0);
    log_join();
    CASE_IN(case_now_ms() - begun_ms, 115, 124);
    skein_assert(log_stats().writes == write_count + 3);
    log_close();
}

static int
accept_damage(void *owner, const struct wal_damage *damage)
{
    return 0;
}

/* **Returns** the start index of the only group, or 0 if the log has none. */
static uint64_t
reopen_log(void)
{
    struct wal_recovery recovery;
    log_case.options.on_damage = accept_damage;
    skein_assert(log_recover(&recovery) == 0);
    uint64_t start_index = recovery.group_count ? recovery.groups->start_index : 0;
    wal_recovery_deinit(&recovery);
    log_close();
    return start_index;
}

/* A compaction that was logged after the damage still counts, also if the oldest carry is lost. */
static void
repair_after_compaction(struct test_cluster *cluster)
{
    for (uint32_t segment = 1; segment <= 2; segment++) {
        const uint64_t start_index = segment == 1 ? 1 : 9;
        log_start(6000);
        log_append(0, segment == 1 ? 4 : 10);
        log_compact(0, start_index);
        case_sleep(10);
        log_close();
        test_flip(log_path(segment), (segment == 1 ? 6 : 1) * WAL_BLOCK_BYTES + 100);
        skein_assert(reopen_log() == start_index);
        log_case.options.on_damage = NULL;
        skein_assert(reopen_log() == start_index);
        test_remove(LOG_DIR);
    }
}

static void
order_of_a_repair(struct test_cluster *cluster)
{
    log_start(6000);
    log_append(0, 20);
    case_sleep(10);
    log_close();
    test_flip(log_path(1), 6 * WAL_BLOCK_BYTES + 100);
    log_case.options.on_damage = accept_damage;
    recover_in_order();
    skein_assert(case_file_count(LOG_DIR, ".damaged") == 3);
    log_close();
}

/* A start that fails after it has quarantined the newest segments does not miss them later. */
static void
interrupted_repair(struct test_cluster *cluster)
{
    log_start(6000);
    log_append(0, 20);
    log_close();
    test_flip(log_path(1), 6 * WAL_BLOCK_BYTES + 100);
    log_case.options.on_damage = accept_damage;
    expect_log_refused(BACKEND_OPEN, ".wal.tmp", "cannot write the log in");
    (void)reopen_log();
}

/* ---- a node ---- */

static void
expect_birth_fails(struct test_cluster *cluster, const char *text)
{
    CASE_IN(case_await(cluster, case_has_failed, 1), 0, 100);
    CASE_HAS(case_why, text);
    case_break(BACKEND_OPEN, "", 0);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
}

static void
failing_starts(struct test_cluster *cluster)
{
    case_start(cluster, 1);
    case_break(BACKEND_RENAME, "identity", -EIO);
    expect_birth_fails(cluster, "/test/1/identity: cannot be written");
    case_break(BACKEND_MKDIR, "/wal", -EIO);
    case_start(cluster, 1);
    expect_birth_fails(cluster, "cannot create the log's directory /test/1/wal");
    case_delay(BACKEND_MKDIR, "/wal", 50);
    case_start(cluster, 1);
    case_sleep(25);
    case_break(BACKEND_RENAME, "identity", -EIO);
    expect_birth_fails(cluster, "/test/1/identity: cannot be written");

    skein_assert(case_replica(cluster, case_start_all(cluster))->host->identity.log_begun);
    skein_assert(case_try_start(cluster, 1) == -SKEIN_EBUSY);
    CASE_HAS(case_why, "/test/1: another process uses this data directory");
    test_stop(cluster, 1);
    case_break(BACKEND_SYNC, "/test/1", -EIO);
    skein_assert(case_try_start(cluster, 1) == -EIO);
    CASE_HAS(case_why, "/test/1: cannot be synced");
    case_break(BACKEND_SYNC, "", 0);
    test_remove("/test/1/wal");
    skein_assert(case_try_start(cluster, 1) == -SKEIN_ECORRUPT);
    CASE_HAS(case_why, "/test/1/wal: the log is gone");
}

/* The names that an earlier process has left in the groups' directories are synced at a start. */
static void
group_directories(struct test_cluster *cluster)
{
    cluster->group_count = 3;
    struct host *host = case_replica(cluster, case_start_all(cluster))->host;
    touch("/test/1/left");
    touch("/test/1/groups/1/left");
    skein_assert(recover_make_directories(host, case_why) == 0);
    CASE_DURABLE("/test/1/left");
    CASE_DURABLE("/test/1/groups");
}

/* The identity tells older programs that the log has moved into a shared one. */
static void
moving_into_a_shared_log(struct test_cluster *cluster)
{
    const struct wal_shared_options shared = {"/test", 0, 2, LOG_SEGMENT_BYTES};
    struct identity identity;
    test_write_ids(cluster, case_start_all(cluster), 0, 3);
    test_stop(cluster, 1);
    struct replica_options options = case_options(cluster, 1);
    skein_assert(wal_shared_open(&options.log, &shared, case_why) == 0);
    options.driver = replica_driver_open();
    skein_assert(case_open(cluster, &options) == 0);
    skein_assert(identity_read("/test/1", &identity, case_why) == 0 && identity.shares_log);
    test_expect_once(cluster, case_start_all(cluster), 0, 3);
    /* A stop does not wait until the commit index is written by itself. */
    test_write_ids(cluster, 1, 3, 4);
    const uint64_t begun_ms = case_now_ms();
    test_cut(cluster, 1);
    CASE_IN(case_now_ms() - begun_ms, 0, 5);
    wal_shared_close(options.log);
    replica_driver_close(options.driver);
}

/* A recovery of a lost quorum can be cut off at each step, and finishes when it is run again. */
static void
steps_of_a_recovery(struct test_cluster *cluster)
{
    struct rescue_options options = {"/test/1", cluster->machine_ops, cluster, true};
    struct rescue_report report;
    uint32_t seen = 0;
    test_write_ids(cluster, case_start_all(cluster), 0, 3);
    test_stop(cluster, 1);
    test_copy("/test/1", "/test/good");
    for (uint32_t steps = 1, rc = 1; rc != 0; steps++) {
        test_copy("/test/good", "/test/1");
        options.steps_max = steps;
        rc = rescue_run(&options, &report, case_why) != 0;
        rescue_report_deinit(&report);
        const bool is_staged = test_exists("/test/1/recovery/identity");
        const bool is_marked = test_exists("/test/1/recovery/moved");
        const bool has_identity = test_exists("/test/1/identity");
        seen |= rc << (is_staged * 4 + is_marked * 2 + has_identity);
        /* The identity moves only when the state is durably in its place. */
        if (is_staged && is_marked && case_file_count("/test/1/recovery", "") == 2)
            CASE_DURABLE("/test/1/checkpoint-");
        options.steps_max = 0;
        skein_assert(rc == 0 || rescue_run(&options, &report, case_why) == 0);
        rescue_report_deinit(&report);
    }
    /* It was cut off before and after each move of an identity, and each change of the marker. */
    skein_assert(seen == (1u << 5 | 1u << 4 | 1u << 6 | 1u << 3 | 1u << 1));
    test_expect_once(cluster, case_start_all(cluster), 0, 3);
}

static bool
is_repaired(struct test_cluster *cluster, uint64_t node)
{
    return !case_replica(cluster, (uint32_t)node)->repairing;
}

/* A promise that came back after a power loss would keep the node from voting. */
static void
end_of_a_repair(struct test_cluster *cluster)
{
    test_write_ids(cluster, case_start_all(cluster), 0, 30);
    case_await(cluster, case_has_caught_up, 1);
    test_stop(cluster, 1);
    test_flip("/test/1/wal/00000001.wal", 8 * WAL_BLOCK_BYTES + 100);
    case_start(cluster, 1);
    skein_assert(!is_repaired(cluster, 1));
    case_await(cluster, is_repaired, 1);
    const struct sim_disk *disk = case_state.host->disk;
    for (size_t i = 0; i < disk->change_count; i++)
        skein_assert(strcmp(disk->changes[i].name, "repair") != 0);
}

static struct replica_options
shared_options(struct test_cluster *cluster, struct wal_shared *log, struct driver *driver)
{
    struct replica_options options = case_options(cluster, 1);
    options.log = log;
    options.driver = driver;
    return options;
}

/* A directory that is quarantined takes its entries along from the shared log. */
static void
quarantine_shared(struct test_cluster *cluster, bool is_checkpoint_gone)
{
    const struct wal_shared_options shared = {"/test", 0, 2, LOG_SEGMENT_BYTES};
    struct driver *driver = replica_driver_open();
    struct wal_shared *log;
    skein_assert(wal_shared_open(&log, &shared, case_why) == 0);
    struct replica_options options = shared_options(cluster, log, driver);
    skein_assert(case_open(cluster, &options) == 0);
    test_write_ids(cluster, case_start_all(cluster), 0, 2);
    case_await(cluster, case_has_caught_up, 1);
    case_checkpoint(cluster, 1);
    test_write_ids(cluster, 1, 2, 5);
    case_await(cluster, case_has_caught_up, 1);
    if (is_checkpoint_gone)
        test_remove(case_checkpoint_path(cluster, 1));
    else
        test_flip(case_checkpoint_path(cluster, 1), 5000);
    test_stop(cluster, 1);
    options = shared_options(cluster, log, driver);
    skein_assert(case_open(cluster, &options) == 0);
    skein_assert(case_replica(cluster, 1)->host->identity.rejoined);
    skein_assert(case_file_count("/test/1/wal.damaged", ".wal") > 0);
    test_cut(cluster, 1);
    wal_shared_close(log);
    replica_driver_close(driver);
}

static void
quarantine_of_a_shared_log(struct test_cluster *cluster)
{
    quarantine_shared(cluster, false);
}

/* That is noticed only once the replica has joined the log. */
static void
shared_log_without_checkpoint(struct test_cluster *cluster)
{
    quarantine_shared(cluster, true);
}

CASE(removals, 1)
CASE(opening_the_log, 1)
CASE(blank_segments, 1)
CASE(lingering, 1)
CASE(repair_after_compaction, 1)
CASE(order_of_a_repair, 1)
CASE(interrupted_repair, 1)
CASE(failing_starts, 1)
CASE(group_directories, 1)
CASE(moving_into_a_shared_log, 1)
CASE(steps_of_a_recovery, 1)
CASE(end_of_a_repair, 3)
CASE(quarantine_of_a_shared_log, 3)
CASE(shared_log_without_checkpoint, 3)

int
cases_durability(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_removals),
        cmocka_unit_test(test_opening_the_log),
        cmocka_unit_test(test_blank_segments),
        cmocka_unit_test(test_lingering),
        cmocka_unit_test(test_repair_after_compaction),
        cmocka_unit_test(test_order_of_a_repair),
        cmocka_unit_test(test_interrupted_repair),
        cmocka_unit_test(test_failing_starts),
        cmocka_unit_test(test_group_directories),
        cmocka_unit_test(test_moving_into_a_shared_log),
        cmocka_unit_test(test_steps_of_a_recovery),
        cmocka_unit_test(test_end_of_a_repair),
        cmocka_unit_test(test_quarantine_of_a_shared_log),
        cmocka_unit_test(test_shared_log_without_checkpoint),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
