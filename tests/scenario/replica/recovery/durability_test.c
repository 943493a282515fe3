/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: nothing is built on a name or a byte that a power loss could still take away, and a disk
 * operation that fails during a start is reported with its path.
 */
#include "tests/scenario/fixture/log.h"

#include "disk/checkpoint/checkpoint_block.h"
#include "disk/wal/wal_int.h"
#include "disk/wal/wal_reference.h"
#include "disk/wal/wal_shared.h"
#include "replica/recovery/quorum_rescue.h"
#include "replica/replica.h"
#include "sim/world/disk_internal.h"

/* Unlike EXPECT_DURABLE, this also sees names that were removed. */
static bool
are_names_durable(void)
{
    return fixture_host()->disk->change_count == 0;
}

static void
touch(const char *path)
{
    int handle = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    EXPECT(handle >= 0);
    skein_close(handle);
}

REPLICA_SCENARIO(removals, 1)
{
    char path[CHECKPOINT_PATH_BYTES];
    uint64_t index;
    EXPECT(skein_file_sync_directory("/") == 0);
    checkpoint_spare_path("/test", path);
    touch(path);
    EXPECT(checkpoint_find("/test", path, sizeof path, &index) == -SKEIN_ENOTFOUND);
    EXPECT(are_names_durable());
    EXPECT(wal_reference_write(LOG_DIR, &(struct wal_reference){.token = 1}, fixture_why) == 0);
    touch(log_path(1));
    EXPECT(wal_reference_clear(LOG_DIR, fixture_why) == 0 && are_names_durable());
    EXPECT(wal_reference_remove(LOG_DIR, fixture_why) == 0 && are_names_durable());
    EXPECT(fixture_file_count(LOG_DIR, "") == 0);
}

/* ---- the log ---- */

static void
expect_log_refused(enum backend_op_kind kind, const char *word, const char *text)
{
    struct wal_recovery recovery;
    fixture_break(kind, word, -EIO);
    EXPECT(log_recover(&recovery) == -EIO);
    EXPECT_HAS(fixture_why, text);
    fixture_break(kind, "", 0);
}

REPLICA_SCENARIO(opening_the_log, 1)
{
    log_begin(100);
    expect_log_refused(BACKEND_SYNC, "/test", "cannot sync the parent of the log's directory");
    /* A file system need not be able to reserve space. */
    fixture_break(BACKEND_ALLOCATE, "", -EOPNOTSUPP);
    log_open();
    log_append(0, 3);
    const struct wal_position end = log_fixture.wal->end;
    log_close();
    /* A process that was killed may have left its last batch in the page cache. */
    expect_log_refused(BACKEND_SYNC, "00000001.wal", "cannot write the log in " LOG_DIR);
    touch(LOG_DIR "/00000007.wal.free");
    expect_log_refused(BACKEND_STAT, ".free", "unused segment " LOG_DIR "/00000007.wal.free");
    log_open();
    EXPECT(log_fixture.wal->segments.items[0].used_blocks == end.block);
    log_close();

    log_begin(100);
    log_fixture.options.dir = "/wal";
    log_open();
    EXPECT_DURABLE("/wal");
    log_close();
}

/* Segments go one at a time, so that no gap appears, and a batch follows only what is durable. */
static int
require_durable_names(void *owner, const struct backend_op *op)
{
    const bool removes = (op->kind == BACKEND_UNLINK || op->kind == BACKEND_RENAME) &&
                         strcmp(op->path + strlen(op->path) - strlen(".wal"), ".wal") == 0;
    if (removes || (op->kind == BACKEND_WRITE && (op->flags & SKEIN_FILE_DSYNC)))
        EXPECT(are_names_durable());
    return 0;
}

static void
recover_in_order(void)
{
    struct wal_recovery recovery;
    EXPECT(skein_file_sync_directory("/") == 0);
    sim_disk_faults(fixture_host()->disk)->intercept = require_durable_names;
    EXPECT(log_recover(&recovery) == 0);
    sim_disk_faults(fixture_host()->disk)->intercept = NULL;
    wal_recovery_deinit(&recovery);
}

/* All blank segments after the spare are removed. */
REPLICA_SCENARIO(blank_segments, 1)
{
    uint8_t raw[WAL_BLOCK_BYTES];
    log_start(100);
    log_append(0, 1);
    sleep_ms(5);
    log_close();
    for (uint32_t number = 3; number <= 6; number++) {
        wal_header_encode(raw, &(struct wal_header){.identity = log_fixture.options.identity,
                                                    .segment = number,
                                                    .generation = number,
                                                    .segment_bytes = LOG_SEGMENT_BYTES});
        log_write_block((struct wal_position){number, 0}, raw);
        memset(raw, 0, sizeof raw);
        log_write_block((struct wal_position){number, LOG_SEGMENT_BYTES / sizeof raw - 1}, raw);
    }
    recover_in_order();
    EXPECT(!test_exists(log_path(4)) && !test_exists(log_path(6)));
    log_close_and_verify();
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
    log_fixture.options.on_damage = accept_damage;
    EXPECT(log_recover(&recovery) == 0);
    uint64_t start_index = recovery.group_count ? recovery.groups->start_index : 0;
    wal_recovery_deinit(&recovery);
    log_close();
    return start_index;
}

/* A compaction that was logged after the damage still counts, also if the oldest carry is lost. */
REPLICA_SCENARIO(repair_after_compaction, 1)
{
    for (uint32_t segment = 1; segment <= 2; segment++) {
        const uint64_t start_index = segment == 1 ? 1 : 9;
        log_start(6000);
        log_append(0, segment == 1 ? 4 : 10);
        log_compact(0, start_index);
        sleep_ms(10);
        log_close();
        test_flip(log_path(segment), (segment == 1 ? 6 : 1) * WAL_BLOCK_BYTES + 100);
        EXPECT(reopen_log() == start_index);
        log_fixture.options.on_damage = NULL;
        EXPECT(reopen_log() == start_index);
        test_remove(LOG_DIR);
    }
}

REPLICA_SCENARIO(order_of_a_repair, 1)
{
    log_start(6000);
    log_append(0, 20);
    sleep_ms(10);
    log_close();
    test_flip(log_path(1), 6 * WAL_BLOCK_BYTES + 100);
    log_fixture.options.on_damage = accept_damage;
    recover_in_order();
    EXPECT(fixture_file_count(LOG_DIR, ".damaged") == 3);
    log_close();
}

/* A start that fails after it has quarantined the newest segments does not miss them later. */
REPLICA_SCENARIO(interrupted_repair, 1)
{
    log_start(6000);
    log_append(0, 20);
    log_close();
    test_flip(log_path(1), 6 * WAL_BLOCK_BYTES + 100);
    log_fixture.options.on_damage = accept_damage;
    expect_log_refused(BACKEND_OPEN, ".wal.tmp", "cannot write the log in");
    (void)reopen_log();
}

/* ---- a node ---- */

static void
expect_birth_fails(struct test_cluster *cluster, const char *text)
{
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 0, 100);
    EXPECT_HAS(fixture_why, text);
    fixture_break(BACKEND_OPEN, "", 0);
    test_stop(cluster, 1);
    test_empty(cluster, 1);
}

REPLICA_SCENARIO(failing_starts, 1)
{
    fixture_start(cluster, 1);
    fixture_break(BACKEND_RENAME, "identity", -EIO);
    expect_birth_fails(cluster, "/test/1/identity: cannot be written");
    fixture_break(BACKEND_MKDIR, "/wal", -EIO);
    fixture_start(cluster, 1);
    expect_birth_fails(cluster, "cannot create the log's directory /test/1/wal");
    fixture_delay(BACKEND_MKDIR, "/wal", 50);
    fixture_start(cluster, 1);
    sleep_ms(25);
    fixture_break(BACKEND_RENAME, "identity", -EIO);
    expect_birth_fails(cluster, "/test/1/identity: cannot be written");

    EXPECT(fixture_replica(cluster, fixture_start_all(cluster))->host->identity.log_begun);
    EXPECT(fixture_try_start(cluster, 1) == -SKEIN_EBUSY);
    EXPECT_HAS(fixture_why, "/test/1: another process uses this data directory");
    test_stop(cluster, 1);
    fixture_break(BACKEND_SYNC, "/test/1", -EIO);
    EXPECT(fixture_try_start(cluster, 1) == -EIO);
    EXPECT_HAS(fixture_why, "/test/1: cannot be synced");
    fixture_break(BACKEND_SYNC, "", 0);
    test_remove("/test/1/wal");
    EXPECT(fixture_try_start(cluster, 1) == -SKEIN_ECORRUPT);
    EXPECT_HAS(fixture_why, "/test/1/wal: the log is gone");
}

/* The names that an earlier process has left in the groups' directories are synced at a start. */
REPLICA_SCENARIO(group_directories, 1)
{
    cluster->group_count = 3;
    struct host *host = fixture_replica(cluster, fixture_start_all(cluster))->host;
    touch("/test/1/left");
    touch("/test/1/groups/1/left");
    EXPECT(recover_make_directories(host, fixture_why) == 0);
    EXPECT_DURABLE("/test/1/left");
    EXPECT_DURABLE("/test/1/groups");
}

/* The identity tells older programs that the log has moved into a shared one. */
REPLICA_SCENARIO(moving_into_a_shared_log, 1)
{
    const struct wal_shared_options shared = {"/test", 0, 2, LOG_SEGMENT_BYTES};
    struct identity identity;
    test_write_ids(cluster, fixture_start_all(cluster), 0, 3);
    test_stop(cluster, 1);
    struct replica_options options = fixture_options(cluster, 1);
    EXPECT(wal_shared_open(&options.log, &shared, fixture_why) == 0);
    options.driver = replica_driver_open();
    EXPECT(fixture_open(cluster, &options) == 0);
    EXPECT(identity_read("/test/1", &identity, fixture_why) == 0 && identity.shares_log);
    test_expect_once(cluster, fixture_start_all(cluster), 0, 3);
    /* A stop does not wait until the commit index is written by itself. */
    test_write_ids(cluster, 1, 3, 4);
    const uint64_t begun_ms = clock_ms();
    test_cut(cluster, 1);
    EXPECT_IN(clock_ms() - begun_ms, 0, 5);
    wal_shared_close(options.log);
    replica_driver_close(options.driver);
}

/* A recovery of a lost quorum can be cut off at each step, and finishes when it is run again. */
REPLICA_SCENARIO(steps_of_a_recovery, 1)
{
    struct rescue_options options = {"/test/1", cluster->machine_ops, cluster, true};
    struct rescue_report report;
    uint32_t seen = 0;
    test_write_ids(cluster, fixture_start_all(cluster), 0, 3);
    test_stop(cluster, 1);
    test_copy("/test/1", "/test/good");
    for (uint32_t steps = 1, rc = 1; rc != 0; steps++) {
        test_copy("/test/good", "/test/1");
        options.steps_max = steps;
        rc = rescue_run(&options, &report, fixture_why) != 0;
        rescue_report_deinit(&report);
        const bool is_staged = test_exists("/test/1/recovery/identity");
        const bool is_marked = test_exists("/test/1/recovery/moved");
        const bool has_identity = test_exists("/test/1/identity");
        seen |= rc << (is_staged * 4 + is_marked * 2 + has_identity);
        /* The identity moves only when the state is durably in its place. */
        if (is_staged && is_marked && fixture_file_count("/test/1/recovery", "") == 2)
            EXPECT_DURABLE("/test/1/checkpoint-");
        options.steps_max = 0;
        EXPECT(rc == 0 || rescue_run(&options, &report, fixture_why) == 0);
        rescue_report_deinit(&report);
    }
    /* It was cut off before and after each move of an identity, and each change of the marker. */
    EXPECT(seen == (1u << 5 | 1u << 4 | 1u << 6 | 1u << 3 | 1u << 1));
    test_expect_once(cluster, fixture_start_all(cluster), 0, 3);
}

static bool
is_repaired(struct test_cluster *cluster, uint64_t node)
{
    return !fixture_replica(cluster, (uint32_t)node)->repairing;
}

/* A promise that came back after a power loss would keep the node from voting. */
REPLICA_SCENARIO(end_of_a_repair, 3)
{
    test_write_ids(cluster, fixture_start_all(cluster), 0, 30);
    fixture_await(cluster, fixture_has_caught_up, 1);
    test_stop(cluster, 1);
    test_flip("/test/1/wal/00000001.wal", 8 * WAL_BLOCK_BYTES + 100);
    fixture_start(cluster, 1);
    EXPECT(!is_repaired(cluster, 1));
    fixture_await(cluster, is_repaired, 1);
    const struct sim_disk *disk = fixture_host()->disk;
    for (size_t i = 0; i < disk->change_count; i++)
        EXPECT(strcmp(disk->changes[i].name, "repair") != 0);
}

static struct replica_options
shared_options(struct test_cluster *cluster, struct wal_shared *log, struct driver *driver)
{
    struct replica_options options = fixture_options(cluster, 1);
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
    EXPECT(wal_shared_open(&log, &shared, fixture_why) == 0);
    struct replica_options options = shared_options(cluster, log, driver);
    EXPECT(fixture_open(cluster, &options) == 0);
    test_write_ids(cluster, fixture_start_all(cluster), 0, 2);
    fixture_await(cluster, fixture_has_caught_up, 1);
    fixture_checkpoint(cluster, 1);
    test_write_ids(cluster, 1, 2, 5);
    fixture_await(cluster, fixture_has_caught_up, 1);
    if (is_checkpoint_gone)
        test_remove(fixture_checkpoint_path(cluster, 1));
    else
        test_flip(fixture_checkpoint_path(cluster, 1), 5000);
    test_stop(cluster, 1);
    options = shared_options(cluster, log, driver);
    EXPECT(fixture_open(cluster, &options) == 0);
    EXPECT(fixture_replica(cluster, 1)->host->identity.rejoined);
    EXPECT(fixture_file_count("/test/1/wal.damaged", ".wal") > 0);
    test_cut(cluster, 1);
    wal_shared_close(log);
    replica_driver_close(driver);
}

REPLICA_SCENARIO(quarantine_of_a_shared_log, 3)
{
    quarantine_shared(cluster, false);
}

/* That is noticed only once the replica has joined the log. */
REPLICA_SCENARIO(shared_log_without_checkpoint, 3)
{
    quarantine_shared(cluster, true);
}
