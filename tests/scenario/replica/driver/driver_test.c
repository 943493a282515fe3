/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: the driver batches what it can, waits for nothing longer than it must, and lets others run
 * between long pieces of work. Checkpoints come when they are due, and keep the promised log.
 */
#include "tests/scenario/fixture/replicas.h"

#include "replica/control.h"
#include "replica/options.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"

#define FILE_BYTES 536576 /* of the test machine */

static uint64_t
last_index(struct test_cluster *cluster, uint32_t node)
{
    return test_status(cluster, node).raft.last_index;
}

static void
tune_slow_ticks(struct replica_options *options)
{
    options->tick_ns = 10 * SECOND_NS;
    options->segment_bytes = 1 << 20;
}

struct writer {
    struct replica *replica;
    uint32_t count;
    int result;
};

static void
write_one(void *arg)
{
    struct writer *writer = arg;
    int rc = fixture_write(writer->replica, 1, 4);
    writer->count++;
    writer->result = rc < 0 ? rc : writer->result;
}

static void
spawn_write(struct skein_scope *scope, struct writer *writer)
{
    EXPECT(skein_spawn(scope, "write", write_one, writer, SKEIN_STACK_SMALL) == 0);
}

/* While the log is busy with two entries, later writes share the third. On a slow disk, that entry
 * does not miss the second one's sync. */
REPLICA_SCENARIO(group_commit, 1)
{
    struct writer writer = {fixture_replica(cluster, fixture_start_all(cluster))};
    struct skein_scope scope;
    uint64_t before = last_index(cluster, 1);
    fixture_delay(BACKEND_WRITE, ".wal", 300);
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < 10; i++, sleep_ms(2))
        spawn_write(&scope, &writer);
    EXPECT(last_index(cluster, 1) == before + 2 && writer.count == 0);
    sleep_ms(730);
    EXPECT(writer.count == 10);
    skein_scope_join(&scope);
    EXPECT(last_index(cluster, 1) == before + 3 && writer.result == 0);
}

static void
apply_slowly(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    fixture_compute(1);
    test_machine_ops.apply(machine, command, reply);
}

/* A long log is applied in turns, between which replies leave. */
REPLICA_SCENARIO(long_log, 1)
{
    test_write_ids(cluster, fixture_start_all(cluster), 0, 40);
    test_stop(cluster, 1);
    fixture.tune = tune_slow_ticks;
    struct replica_options options = fixture_options(cluster, 1);
    cluster->machine_ops->apply = apply_slowly;
    EXPECT(fixture_open(cluster, &options) == 0);
    EXPECT_IN(fixture_await(cluster, fixture_leads, 1), 0, 60);
    EXPECT(test_machine(cluster, 1)->total == 40);
    EXPECT_IN(fixture_replica(cluster, 1)->host->driver->yield_count, 39, 60);
}

static const char *
log_of(uint32_t node)
{
    static const char *const logs[] = {"/1/wal/", "/2/wal/", "/3/wal/"};
    return logs[node - 1];
}

static bool
has_stepped_down(struct test_cluster *cluster, uint64_t node)
{
    return !fixture_leads(cluster, node);
}

static bool
has_no_transfer(uint32_t from, uint32_t to, struct bytes message)
{
    struct envelope_rafts items;
    struct bytes body;
    uint32_t group;
    if (message.data[0] != ENVELOPE_RAFT || envelope_open_raft(&items, message) < 0)
        return true;
    while (envelope_next_raft(&items, &group, &body) == 0)
        if (body.data[0] == RAFT_TIMEOUT_NOW)
            return false;
    return true;
}

/* After four election timeouts it hands over, and tries again after each further one. */
REPLICA_SCENARIO(stalled_disk, 3)
{
    uint32_t leader = fixture_start_all(cluster);
    struct writer writer = {fixture_replica(cluster, leader)};
    struct skein_scope scope;
    fixture_delay(BACKEND_WRITE, log_of(leader), 3000);
    fixture.passes = has_no_transfer;
    skein_scope_init(&scope);
    spawn_write(&scope, &writer);
    sleep_ms(3 * FIXTURE_TIMEOUT_MS + FIXTURE_TIMEOUT_MS / 2);
    for (uint32_t i = 0; i < 3; i++, sleep_ms(FIXTURE_TIMEOUT_MS))
        EXPECT(logged_count("the disk does not answer") == i);
    fixture.passes = NULL;
    EXPECT_IN(fixture_await(cluster, has_stepped_down, leader), 0, 3 * FIXTURE_TIMEOUT_MS);
    fixture_delay(BACKEND_WRITE, "", 0);
    skein_scope_join(&scope);
    EXPECT(writer.result == 0);
}

static uint64_t
time_stop(struct test_cluster *cluster, uint32_t node, uint64_t deadline_ms)
{
    uint64_t begun_ms = clock_ms();
    replica_stop(fixture_replica(cluster, node), skein_deadline_in(deadline_ms * MS_NS));
    cluster->nodes[node - 1].replica = NULL;
    return clock_ms() - begun_ms;
}

REPLICA_SCENARIO(stops, 3)
{
    struct skein_scope scope;
    EXPECT_IN(time_stop(cluster, fixture_start_all(cluster) % 3 + 1, 5000), 0, 3);
    /* A leader answers the write in flight, hands over, and waits a tick for forwarded ones. */
    uint32_t leader = fixture_start_all(cluster);
    struct writer writer = {fixture_replica(cluster, leader)};
    skein_scope_init(&scope);
    fixture_delay(BACKEND_WRITE, log_of(leader), 100);
    spawn_write(&scope, &writer);
    sleep_ms(1);
    fixture_delay(BACKEND_WRITE, "", 0);
    EXPECT_IN(time_stop(cluster, leader, 5000), 100 + FIXTURE_TICK_MS, 100 + 2 * FIXTURE_TICK_MS);
    skein_scope_join(&scope);
    EXPECT(writer.result == 0);
    EXPECT(fixture_leads(cluster, leader % 3 + 1) || fixture_leads(cluster, (leader + 1) % 3 + 1));
    /* A handover that fails costs an election timeout at most, and never passes the deadline. */
    leader = fixture_start_all(cluster);
    fixture.passes = has_no_transfer;
    EXPECT_IN(time_stop(cluster, leader, 5000), FIXTURE_TIMEOUT_MS,
              FIXTURE_TIMEOUT_MS + 2 * FIXTURE_TICK_MS);
    EXPECT_IN(time_stop(cluster, fixture_start_all(cluster), 50), 50, 60);
}

REPLICA_SCENARIO(failing_log, 1)
{
    struct writer writer = {fixture_replica(cluster, fixture_start_all(cluster))};
    struct skein_scope scope;
    fixture_break(BACKEND_WRITE, ".wal", -EIO);
    fixture_delay(BACKEND_WRITE, ".wal", 100);
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < 3; i++, sleep_ms(25))
        spawn_write(&scope, &writer);
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 20, 30);
    EXPECT_HAS(fixture_why, "a write failed in /test/1/wal: the disk reports an error");
    sleep_ms(1);
    EXPECT(writer.count == 3 && writer.result < 0 && test_machine(cluster, 1)->total == 0);
    skein_scope_join(&scope);
    EXPECT(test_write(cluster, 1, 1) == -SKEIN_ELATCHED);
    EXPECT(logged_count("replica failed") == 1);
    uint64_t turns = fixture_host()->turns;
    sleep_ms(10000);
    EXPECT_IN(fixture_host()->turns - turns, 0, 5);
}

/* ---- hosts that share a driver ---- */

static bool
prepare_slowly(void *machine, const struct bytes *commands, size_t count)
{
    sleep_ms(100);
    return false;
}

static void
start_alone(struct test_cluster *cluster, uint32_t node, struct driver *driver)
{
    struct replica_options options = fixture_options(cluster, node);
    options.link->ops->drop_peer(options.link, node % 3 + 1);
    options.link->ops->drop_peer(options.link, (node + 1) % 3 + 1);
    options.peers += node - 1;
    options.peer_count = 1;
    options.driver = driver;
    options.quiesce_ticks = 2;
    options.no_metrics = true;
    EXPECT(fixture_open(cluster, &options) == 0);
}

REPLICA_SCENARIO(shared_driver, 3)
{
    struct driver *driver = replica_driver_open();
    struct skein_scope scope;
    for (uint32_t node = 1; node <= 3; node++)
        start_alone(cluster, node, driver);
    struct replica *third = fixture_replica(cluster, 3);
    sleep_ms(2000);
    uint64_t turns = fixture_host()->turns;
    sleep_ms(5000);
    EXPECT_IN(fixture_host()->turns - turns, 0, 30);
    EXPECT(replica_driver_is_dormant(third) && replica_dormancy(third));
    uint64_t seen_ns = skein_now_ns();
    EXPECT(replica_driver_was_dormant(third, seen_ns));
    /* Two rounds that suspend hold up no third, and a stop waits for its host's round. */
    struct writer writers[] = {{fixture_replica(cluster, 1)}, {fixture_replica(cluster, 2)}};
    skein_scope_init(&scope);
    for (uint32_t i = 0; i < 2; i++) {
        cluster->machine_ops[i].prepare = prepare_slowly;
        spawn_write(&scope, &writers[i]);
        sleep_ms(5);
    }
    uint64_t begun_ms = clock_ms();
    EXPECT(fixture_write(third, 1, 4) == 0 && !replica_dormancy(third));
    EXPECT_IN(clock_ms() - begun_ms, 0, 2);
    EXPECT(!replica_driver_is_dormant(third));
    EXPECT_IN(time_stop(cluster, 1, 0), 80, 100);
    skein_scope_join(&scope);
    skein_scope_init(&scope);
    /* Nor does one hold up a host that was due at the same moment. */
    struct writer quick = {third};
    spawn_write(&scope, &writers[1]);
    spawn_write(&scope, &quick);
    sleep_ms(5);
    EXPECT(quick.count == 1 && writers[1].count == 1);
    skein_scope_join(&scope);
    sleep_ms(2000);
    EXPECT_IN(driver->idle_count, 1, 2);
    seen_ns = skein_now_ns();
    EXPECT(fixture_write(third, 1, 4) == 0);
    sleep_ms(2000);
    EXPECT(replica_driver_is_dormant(third));
    /* What was seen before a write, or before a host left, is outdated. */
    EXPECT(!replica_driver_was_dormant(third, seen_ns));
    seen_ns = skein_now_ns();
    test_stop(cluster, 2);
    EXPECT(replica_driver_is_dormant(third) && driver->group_count == 1);
    EXPECT(!replica_driver_was_dormant(third, seen_ns));
    test_stop(cluster, 3);
    replica_driver_close(driver);
}

/* ---- checkpoints ---- */

static uint64_t
taken(struct test_cluster *cluster)
{
    return test_status(cluster, 1).checkpoints_taken;
}

static bool
has_taken(struct test_cluster *cluster, uint64_t count)
{
    return taken(cluster) >= count;
}

/* Each of four groups gets a quarter of both limits. */
REPLICA_SCENARIO(shares_of_the_log, 1)
{
    cluster->group_count = 4;
    cluster->checkpoint_log_bytes = 4 * 300000;
    cluster->keep_log_bytes = 4 * 100000;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    for (uint32_t id = 1; id <= 60; id++, sleep_ms(30)) {
        EXPECT(taken(cluster) == (id - 1) / 30);
        EXPECT(fixture_write(replica, id, 10000) == 0);
        if (id > 12)
            EXPECT_IN(test_status(cluster, 1).raft.log_bytes, 90000, 115000);
    }
    struct replica_options options = replica->host->options;
    options.keep_log_bytes = 4 * 30000;
    options.checkpoint_interval_ns = SECOND_NS;
    EXPECT(fixture_write(replica, 1, 10000) == 0);
    replica_update(replica, &options);
    EXPECT_IN(fixture_await(cluster, has_taken, 3), 950, 1010);
    EXPECT_IN(test_status(cluster, 1).raft.log_bytes, 20000, 35000);
    control_compact(replica);
    EXPECT(test_status(cluster, 1).raft.log_bytes == 0);
    sleep_ms(3000);
    EXPECT(taken(cluster) == 3);
}

/* A file that nobody waits for is written at 32 MiB/s, except the first. */
REPLICA_SCENARIO(pace, 1)
{
    cluster->checkpoint_entries = 10;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    for (uint64_t count = 1; count <= 2; count++) {
        while (replica->applied_index < 10 * count)
            test_write_ids(cluster, 1, 0, 1);
        EXPECT_IN(fixture_await(cluster, has_taken, count), count == 1 ? 2 : 16,
                  count == 1 ? 5 : 19);
        sleep_ms(100);
    }
    replica_want_checkpoint(replica);
    EXPECT_IN(fixture_await(cluster, has_taken, 3), 2, 5);
    /* A failed one is tried again each second, and reported once. */
    fixture_break(BACKEND_RENAME, ".skc.tmp", -ENOSPC);
    replica_want_checkpoint(replica);
    sleep_ms(3500);
    EXPECT(control_figures(replica).checkpoint_failure_count == 4);
    EXPECT(logged_count("no checkpoint can be written") == 1);
    fixture_break(BACKEND_RENAME, "", 0);
    EXPECT_IN(fixture_await(cluster, has_taken, 4), 400, 600);
}

static void
tune_spare(struct replica_options *options)
{
    options->checkpoint_spare_bytes_min = FILE_BYTES;
}

static void
resize(const char *path, uint64_t bytes)
{
    int handle = skein_file_open(path, SKEIN_FILE_RDWR, 0);
    EXPECT(handle >= 0 && skein_file_truncate(handle, bytes) == 0);
    skein_close(handle);
}

/* An old file is overwritten by the next but one, unless it is being read or is very large. */
REPLICA_SCENARIO(old_files, 1)
{
    struct replica_backup_file file;
    fixture.tune = tune_spare;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    for (uint32_t id = 0; id < 4; id++) {
        test_write_ids(cluster, 1, id, id + 1);
        fixture_checkpoint(cluster, 1);
        EXPECT(fixture_file_count("/test/1", ".skc") == 1);
        EXPECT(fixture_file_count("/test/1", ".tmp") == (id > 0));
        EXPECT_DURABLE("/test/1/checkpoint-");
    }
    EXPECT(replica_backup(replica, SKEIN_NEVER, &file) == 0);
    test_write_ids(cluster, 1, 4, 5);
    fixture_checkpoint(cluster, 1);
    EXPECT(fixture_file_count("/test/1", ".tmp") == 0);
    replica_backup_close(replica, &file);

    resize(fixture_checkpoint_path(cluster, 1), 300 << 20);
    test_write_ids(cluster, 1, 5, 6);
    fixture_delay(BACKEND_TRUNCATE, "", 2);
    uint64_t begun_ms = clock_ms();
    fixture_checkpoint(cluster, 1);
    EXPECT_IN(clock_ms() - begun_ms, 2 * 299, 2 * 299 + 50); /* a mebibyte at a time */
    EXPECT(fixture_file_count("/test/1", ".tmp") + fixture_file_count("/test/1", ".skc") == 1);
    /* A stop does not wait for that. */
    resize(fixture_checkpoint_path(cluster, 1), 300 << 20);
    test_write_ids(cluster, 1, 6, 7);
    replica_want_checkpoint(replica);
    sleep_ms(50);
    EXPECT_IN(time_stop(cluster, 1, 0), 0, 10);
    test_expect_once(cluster, fixture_start_all(cluster), 0, 7);
}

static bool
has_found(struct test_cluster *cluster, uint64_t count)
{
    return test_status(cluster, 1).scrub_findings >= count;
}

REPLICA_SCENARIO(scrubbing, 1)
{
    cluster->scrub_period_ns = 2 * SECOND_NS;
    test_write_ids(cluster, fixture_start_all(cluster), 0, 3);
    fixture_checkpoint(cluster, 1);
    sleep_ms(15000);
    /* A pass takes a period, and half a period lies between two. */
    EXPECT_IN(test_status(cluster, 1).scrubbed_bytes / FILE_BYTES, 4, 5);
    EXPECT(!has_found(cluster, 1) && taken(cluster) == 1);
    for (uint64_t count = 1; count <= 3; count++) {
        if (count == 1)
            test_flip(fixture_checkpoint_path(cluster, 1), 500000);
        if (count == 2)
            test_remove(fixture_checkpoint_path(cluster, 1));
        fixture_break(BACKEND_READ, ".skc", count == 3 ? -EIO : 0);
        EXPECT_IN(fixture_await(cluster, has_found, count), 0, 5000);
        EXPECT_IN(fixture_await(cluster, has_taken, 1 + count), 0, 10);
    }
    EXPECT(logged_count("the checkpoint is damaged") == 3);
}

/* ---- a machine that keeps its own state ---- */

static struct {
    uint8_t note[8192];
    size_t bytes;
    int persist_result, note_result;
} table;

static int
table_persist(void *machine, struct bytes note)
{
    EXPECT(note.count < sizeof table.note);
    memcpy(table.note, note.data, table.bytes = note.count);
    return table.persist_result;
}

static int
table_note(void *machine, struct bytes *out_note)
{
    if (table.bytes > 0 && table.note_result == 0)
        *out_note = bytes_copy(table.note, table.bytes);
    return table.bytes > 0 ? table.note_result : -SKEIN_ENOTFOUND;
}

static int
open_table(struct test_cluster *cluster, uint16_t edition)
{
    cluster->editions[0] = edition;
    const struct replica_options options = fixture_options(cluster, 1);
    cluster->machine_ops->persist = table_persist;
    cluster->machine_ops->note = table_note;
    return fixture_open(cluster, &options);
}

REPLICA_SCENARIO(own_state, 1)
{
    struct replica_backup_file file;
    EXPECT(open_table(cluster, 2) == 0);
    test_write_ids(cluster, fixture_start_all(cluster), 0, 3);
    /* It has a file only while somebody needs one. */
    EXPECT(replica_backup(fixture_replica(cluster, 1), SKEIN_NEVER, &file) == 0);
    replica_backup_close(fixture_replica(cluster, 1), &file);
    EXPECT(fixture_file_count("/test/1", ".skc") == 1);
    test_stop(cluster, 1);
    EXPECT(open_table(cluster, 2) == 0);
    const struct replica_checkpoint *checkpoint = &fixture_replica(cluster, 1)->checkpoint;
    EXPECT(checkpoint->file_index == file.index && checkpoint->file_bytes == 0); /* unread */
    test_write_ids(cluster, fixture_start_all(cluster), 3, 6);
    fixture_checkpoint(cluster, 1);
    sleep_ms(100);
    EXPECT(fixture_file_count("/test/1", ".skc") == 0 && taken(cluster) == 1);
    uint64_t index = last_index(cluster, 1);
    test_stop(cluster, 1);

    EXPECT(open_table(cluster, 1) == -SKEIN_EFORMAT);
    EXPECT_HAS(fixture_why, "start this node with the newer version");
    const size_t bytes = table.bytes, wrong_bytes[] = {100, bytes + 1};
    for (size_t i = 0; i < BASE_COUNT_OF(wrong_bytes); i++) {
        table.bytes = wrong_bytes[i];
        EXPECT(open_table(cluster, 2) == -SKEIN_ECORRUPT);
        EXPECT_HAS(fixture_why, "cannot read the table's metadata in /test/1");
    }
    table.bytes = bytes;
    table.note_result = -EIO;
    EXPECT(open_table(cluster, 2) == -EIO);
    table.note_result = 0;
    EXPECT(open_table(cluster, 2) == 0 && test_status(cluster, 1).checkpoint_index == index);
    table.persist_result = -ENOSPC;
    replica_want_checkpoint(fixture_replica(cluster, fixture_start_all(cluster)));
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 0, 2);
    EXPECT_HAS(fixture_why, "the state cannot be written any more in /test/1: the disk is full");
    test_stop(cluster, 1);

    const size_t foreign_bytes = table.bytes;
    table.bytes = 0;
    test_empty(cluster, 1);
    fixture_start_all(cluster);
    test_stop(cluster, 1);
    table.bytes = foreign_bytes;
    EXPECT(open_table(cluster, 2) == -SKEIN_EIDENTITY);
    EXPECT_HAS(fixture_why, "the table belongs to a different cluster");
}

/* ---- clocks, and disks that have gone back ---- */

REPLICA_SCENARIO(clock_set_back, 1)
{
    test_write_ids(cluster, fixture_start_all(cluster), 0, 1);
    sleep_ms(11000);
    EXPECT(logged_count("log time is ahead") == 0);
    test_write_ids(cluster, 1, 1, 2);
    uint64_t time_ms = test_status(cluster, 1).log_time_ms;
    fixture_checkpoint(cluster, 1);
    test_stop(cluster, 1);
    fixture_host()->wall_offset_ns -= (int64_t)(100 * SECOND_NS);
    fixture_start(cluster, 1);
    sleep_ms(25600);
    EXPECT(logged_count("log time is ahead") == 1 && logged_count("ahead_s=99 ") == 1);
    test_write_ids(cluster, 1, 2, 3);
    EXPECT_IN(test_status(cluster, 1).log_time_ms - time_ms, 25190, 25220); /* at 63/64 */
}

/* Nodes 2 and 3 are set back to older copies, and node 1 keeps the writes that they have lost. */
REPLICA_SCENARIO(majority_set_back, 3)
{
    fixture_start_all(cluster);
    test_stop_all(cluster);
    test_copy("/test/2", "/test/old2");
    test_copy("/test/3", "/test/old3");
    test_write_ids(cluster, fixture_start_all(cluster), 0, 10);
    sleep_ms(1500);
    test_stop_all(cluster);
    test_copy("/test/old2", "/test/2");
    test_copy("/test/old3", "/test/3");
    for (uint32_t life = 0; life < 4; life++) { /* until their term is the higher one */
        test_stop_all(cluster);
        fixture_start(cluster, 2);
        fixture_start(cluster, 3);
        test_write_ids(cluster, test_leader(cluster), 20 + life, 21 + life);
    }
    fixture_start(cluster, 1);
    fixture_await(cluster, fixture_has_failed, 1);
    EXPECT_HAS(fixture_why, "leads without writes that were acknowledged and are in /test/1");
}

REPLICA_SCENARIO(follower_set_back, 3)
{
    uint32_t leader = fixture_start_all(cluster), follower = leader % 3 + 1;
    test_copy(fixture_path(follower, ""), "/test/old");
    test_write_ids(cluster, leader, 0, 10);
    sleep_ms(100);
    test_stop(cluster, follower);
    test_copy("/test/old", fixture_path(follower, ""));
    EXPECT(logged_count("has forgotten") == 0);
    fixture_start(cluster, follower);
    fixture_await(cluster, fixture_has_caught_up, follower);
    EXPECT_IN(logged_count("this disk has lost writes that it had acknowledged"), 1, 2);
}

/* A backup that has its claim and finds the node failed leaves no checkpoint in progress. */
REPLICA_SCENARIO(fails_after_claim, 1)
{
    struct replica_backup_file file;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    EXPECT(replica_backup_claim(replica, SKEIN_NEVER) == 0);
    host_fail(replica->host, -EIO, "a test");
    int rc = replica_backup_begin(replica);
    if (rc == 0)
        rc = replica_backup_finish(replica, skein_deadline_in(SECOND_NS), &file);
    replica_backup_unclaim(replica);
    sleep_ms(1);
    EXPECT(rc < 0 && rc != -SKEIN_ETIMEDOUT && !replica->checkpoint.busy);
}

static void
on_read(void *is_done, int status, struct bytes reply, const struct trace_stages *stages)
{
    *(bool *)is_done = true;
}

/* A round that suspends at once does not hold up a host that was signalled with it. */
REPLICA_SCENARIO(signalled_together, 3)
{
    struct driver *driver = replica_driver_open();
    bool is_done[2] = {false, false};
    for (uint32_t node = 1; node <= 2; node++)
        start_alone(cluster, node, driver);
    sleep_ms(2000);
    cluster->machine_ops->prepare = prepare_slowly;
    for (uint32_t i = 0; i < 2; i++) {
        const struct replica_call call = {fixture_replica(cluster, 1 + i), REPLICA_READ,
                                          .command = bytes_borrow("\1\0\0", 4)};
        EXPECT(replica_start(&call, SKEIN_NEVER, on_read, &is_done[i]) == 0);
    }
    sleep_ms(1);
    EXPECT(!is_done[0] && is_done[1]);
    test_stop_all(cluster);
    replica_driver_close(driver);
}
