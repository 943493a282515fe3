/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a checkpoint that somebody waits for is taken in the end, whatever stands in its way at
 * first; one that cannot be written costs nothing but itself; and what the log keeps behind one is
 * what was asked for.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include <cmocka.h>

#include "disk/checkpoint/checkpoint.h"
#include "replica/recovery/scrub.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/checkpoint.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

#define SECOND_NS UINT64_C(1000000000)

static struct replica *
start_with(struct test_cluster *cluster, uint32_t count)
{
    test_start_all(cluster);
    skein_assert(test_leader(cluster) == 1);
    test_write_ids(cluster, 1, 0, count);
    return cluster->nodes[0].replica;
}

static bool
has_begun(struct test_cluster *cluster, uint64_t arg)
{
    (void)arg;
    return cluster->nodes[0].replica->checkpoint.busy;
}

static bool
has_file(struct test_cluster *cluster, uint64_t index)
{
    return cluster->nodes[0].replica->checkpoint.file_index >= index;
}

/* A directory stands where the next file is to be written. */
static void
obstacle_of(const struct replica *replica, char out_path[4100])
{
    char path[4000];
    checkpoint_path(replica->dir, replica->applied_index, path, sizeof path);
    snprintf(out_path, 4100, "%s.tmp", path);
}

static void
wanted_and_failed(struct test_cluster *cluster)
{
    char path[4100];
    struct replica *replica = start_with(cluster, 10);
    obstacle_of(replica, path);
    skein_assert(skein_file_mkdir(path, 0755) == 0);
    scrub_on_rot(replica->host, 0);
    test_wait(cluster, has_begun, 0);
    skein_assert(replica->checkpoint.file_index == 0);
    skein_assert(test_write(cluster, 1, 10) == 0); /* it goes on, and the next file is another */
    test_wait(cluster, has_file, 1);
    test_remove(path);
    test_cut(cluster, 1);
    (void)start_with(cluster, 0);
    skein_assert(test_machine(cluster, 1)->total == 11);
}

struct seen {
    uint64_t done_bytes, all_bytes;
    uint32_t count;
};

static void
see(void *owner, const char *what, uint64_t done_bytes, uint64_t all_bytes)
{
    struct seen *seen = owner;
    skein_assert(strcmp(what, "verified") == 0);
    skein_assert(done_bytes > seen->done_bytes && done_bytes < all_bytes);
    *seen = (struct seen){done_bytes, all_bytes, seen->count + 1};
}

/* Whoever waits for a backup gets it, or is told at its deadline. */
static void
backup_waits(struct test_cluster *cluster)
{
    char path[4100], why[512];
    struct replica_backup_file file;
    struct checkpoint_info info;
    struct replica *replica = start_with(cluster, 10);
    obstacle_of(replica, path);
    skein_assert(skein_file_mkdir(path, 0755) == 0);
    int rc = replica_backup(replica, skein_deadline_in(SECOND_NS / 10), &file);
    skein_assert(rc == -SKEIN_ETIMEDOUT);
    test_remove(path);
    skein_assert(replica_backup(replica, skein_deadline_in(20 * SECOND_NS), &file) == 0);
    skein_assert(file.index == replica->applied_index);
    /* The next one takes its place, and this one can be read all the same. */
    skein_assert(test_write(cluster, 1, 10) == 0);
    struct replica_backup_file next;
    skein_assert(replica_backup(replica, skein_deadline_in(20 * SECOND_NS), &next) == 0);
    skein_assert(next.index > file.index);
    uint64_t bytes = 0;
    skein_assert(skein_file_size(file.handle, &bytes) == 0 && bytes == file.bytes);
    checkpoint_path(replica->dir, file.index, path, sizeof path);
    skein_assert(!test_exists(path));
    checkpoint_path(replica->dir, next.index, path, sizeof path);
    struct seen seen = {0};
    struct backup_progress progress = {see, &seen};
    uint32_t group_count = 0;
    rc = backup_verify(path, &progress, &info, &group_count, why);
    skein_assert(rc == 0 && group_count == 1 && info.snapshot.index == next.index);
    skein_assert(seen.count > 1 && seen.all_bytes == next.bytes);
    skein_assert(seen.done_bytes > sizeof(struct test_machine));
    replica_backup_close(replica, &file);
    replica_backup_close(replica, &next);
    skein_assert(replica->host->checkpoints.backups_open == 0);
}

static void
log_is_kept(struct test_cluster *cluster)
{
    cluster->keep_log_bytes = 3000;
    struct replica *replica = start_with(cluster, 100);
    uint64_t end = replica->applied_index, bytes = replica->checkpoint.log_bytes;
    uint64_t from = checkpoint_keep_from(replica, end, bytes);
    skein_assert(from < end && from > end - 30); /* an entry has some 350 bytes */
    skein_assert(checkpoint_keep_from(replica, end, bytes + 3000) == end + 1);
    checkpoint_forget_marks(replica, end + 1);
    skein_assert(replica->checkpoint.mark_count == 0);
    skein_assert(checkpoint_keep_from(replica, end, bytes) == end + 1);
    skein_assert(!checkpoint_is_time(replica));
    skein_assert(checkpoint_interval_end_ns(replica) == SKEIN_NEVER);
}

static bool
is_sending(struct test_cluster *cluster, uint64_t leader)
{
    return cluster->nodes[leader - 1].replica->host->sends.active == 1;
}

static bool
has_cut(struct test_cluster *cluster, uint64_t index)
{
    return cluster->nodes[test_leader(cluster) - 1].replica->checkpoint.index >= index;
}

/* While a snapshot is being sent the log is not cut, up to what may stay for its receiver; what is
 * persisted meanwhile is so all the same, and not again before more has come. */
static void
persisted_while_sending(struct test_cluster *cluster)
{
    char why[512];
    cluster->persists = true;
    cluster->checkpoint_entries = 10;
    cluster->catchup_log_bytes = 30000; /* some 90 entries */
    cluster->snapshot_bytes_per_second = 50000;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), away = leader == 3 ? 2 : 3;
    test_write_ids(cluster, leader, 0, 20);
    test_cut(cluster, away);
    test_empty(cluster, away);
    skein_assert(test_start(cluster, away, why) == 0);
    test_wait(cluster, is_sending, leader);
    test_write_ids(cluster, leader, 20, 50);
    const struct replica *replica = cluster->nodes[leader - 1].replica;
    uint64_t cut_index = replica->checkpoint.index, persisted = cluster->persist_count;
    skein_assert(skein_sleep(skein_deadline_in(SECOND_NS / 5)) == 0);
    skein_assert(is_sending(cluster, leader) && cluster->persist_count <= persisted + 4);
    skein_assert(replica->checkpoint.index == cut_index);
    test_write_ids(cluster, leader, 50, 200);
    test_wait(cluster, has_cut, replica->applied_index - 20);
    skein_assert(is_sending(cluster, leader));
}

/* A gigabyte is not written again for each little bit of log. */
static void
large_state(struct test_cluster *cluster)
{
    cluster->checkpoint_log_bytes = 1 << 20;
    struct replica *replica = start_with(cluster, 10);
    const uint64_t log_bytes = replica->checkpoint.log_bytes, gigabyte = UINT64_C(1) << 30;
    replica->checkpoint.log_bytes += gigabyte / 8;
    skein_assert(checkpoint_is_time(replica));
    replica->checkpoint.file_bytes = gigabyte;
    skein_assert(!checkpoint_is_time(replica));
    replica->checkpoint.log_bytes += gigabyte / 8;
    skein_assert(checkpoint_is_time(replica));
    replica->checkpoint.log_bytes = log_bytes;
}

/* The pause after a step of @step_ns, during which the log was written if @is_busy. */
static uint64_t
pause_after(struct checkpoint_pace *pace, uint64_t step_ns, bool is_busy, uint64_t written_bytes)
{
    pace->disk.log_write_count -= is_busy;
    pace->disk.step_begun_ns += step_ns;
    uint64_t now_ns = pace->disk.step_begun_ns + step_ns;
    return written_bytes ? checkpoint_pace_write_ns(pace, written_bytes, now_ns)
                         : checkpoint_pace_remove_ns(pace, now_ns);
}

/* A checkpoint yields to a busy log by as much as the disk is slow, but not once the log would
 * outgrow its bound. The clock is the test's own. */
static void
paced(struct test_cluster *cluster)
{
    const uint64_t ms = SECOND_NS / 1000, gigabyte = UINT64_C(1) << 30;
    struct replica *replica = start_with(cluster, 10);
    const uint64_t log_bytes = replica->checkpoint.log_bytes;
    struct checkpoint_pace pace;
    replica->host->options.checkpoint_log_bytes = 1 << 20;
    replica->checkpoint.file_bytes = gigabyte;
    checkpoint_pace_init(&pace, replica, 0);
    skein_assert(pause_after(&pace, 3 * ms, false, 1) == 8 * ms);
    pace.is_wanted = true;
    skein_assert(pause_after(&pace, 3 * ms, false, 1) == ms);
    skein_assert(pause_after(&pace, 3 * ms, false, 0) == 0);
    skein_assert(pause_after(&pace, ms, true, 1) == DISK_PACE_FACTOR * ms);
    skein_assert(pause_after(&pace, 3 * ms, false, 1) == DISK_PACE_FACTOR * 3 * ms);
    skein_assert(pause_after(&pace, SECOND_NS, true, 1) == DISK_PACE_PAUSE_NS_MAX);
    skein_assert(pause_after(&pace, 2 * SECOND_NS, false, 1) == ms);
    /* Half of the log's allowance is used, so half of the file has to be written. */
    replica->checkpoint.log_bytes += 3 * gigabyte / 16;
    skein_assert(pause_after(&pace, ms, true, gigabyte / 2) == DISK_PACE_FACTOR * ms);
    skein_assert(pause_after(&pace, ms, true, gigabyte / 2 - 1) == ms);
    skein_assert(pause_after(&pace, ms, true, 0) == DISK_PACE_FACTOR * ms);
    /* The allowance grows with a file that is longer than the previous one. */
    replica->checkpoint.log_bytes += gigabyte / 4;
    skein_assert(pause_after(&pace, ms, true, gigabyte + 1) == ms);
    skein_assert(pause_after(&pace, ms, true, 2 * gigabyte) == DISK_PACE_FACTOR * ms);
    skein_assert(pause_after(&pace, ms, true, 0) == ms);
    replica->checkpoint.log_bytes = log_bytes;
}

static bool
has_dropped(struct test_cluster *cluster, uint64_t node)
{
    /* A follower looks only when it applies an entry. */
    skein_assert(test_write(cluster, test_leader(cluster), TEST_IDS - 1) == 0);
    return test_status(cluster, (uint32_t)node).raft.log_bytes <= 2 * cluster->keep_log_bytes;
}

static uint32_t
start_and_drop(struct test_cluster *cluster)
{
    cluster->keep_log_bytes = 3000;
    cluster->checkpoint_log_bytes = UINT64_C(1) << 30;
    test_start_all(cluster);
    test_write_ids(cluster, test_leader(cluster), 0, 100);
    for (uint32_t node = 1; node <= cluster->count; node++) {
        test_wait(cluster, has_dropped, node);
        skein_assert(cluster->nodes[node - 1].replica->checkpoint.index == 0);
    }
    return test_leader(cluster);
}

/* Every node frees what all members have, and keeps what one of them lacks. */
static void
replicated_entries_leave_memory(struct test_cluster *cluster)
{
    char why[512];
    uint32_t away = start_and_drop(cluster) % 3 + 1;
    test_cut(cluster, away);
    test_write_ids(cluster, test_leader(cluster), 100, 200);
    for (uint32_t node = 1; node <= 3; node++)
        skein_assert(node == away || !has_dropped(cluster, node));
    skein_assert(test_start(cluster, away, why) == 0);
    for (uint32_t node = 1; node <= 3; node++)
        test_wait(cluster, has_dropped, node);
    skein_assert(test_status(cluster, away).snapshots_installed == 0);
    /* The disks still have everything. */
    test_stop_all(cluster);
    test_start_all(cluster);
    test_expect_once(cluster, test_leader(cluster), 0, 200);
}

static bool
has_installed(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).snapshots_installed > 0;
}

static bool
has_seen(struct test_cluster *cluster, uint64_t node)
{
    return has_installed(cluster, node) && test_machine(cluster, (uint32_t)node)->seen[199] == 1;
}

/* The leader's memory does not reach back to its checkpoint, so a new member gets a new one. */
static void
new_member_after_drop(struct test_cluster *cluster)
{
    char why[512];
    struct replica_backup_file file;
    uint32_t leader = start_and_drop(cluster), away = leader % 3 + 1;
    struct replica *replica = cluster->nodes[leader - 1].replica;
    skein_assert(replica_backup(replica, skein_deadline_in(60 * SECOND_NS), &file) == 0);
    uint64_t old_index = file.index;
    replica_backup_close(replica, &file);
    test_write_ids(cluster, leader, 100, 200);
    test_wait(cluster, has_dropped, leader);
    test_cut(cluster, away);
    test_empty(cluster, away);
    skein_assert(test_start(cluster, away, why) == 0);
    test_wait(cluster, has_seen, away);
    skein_assert(cluster->nodes[away - 1].replica->checkpoint.index > old_index);
    for (uint32_t id = 0; id < 200; id++)
        skein_assert(test_machine(cluster, away)->seen[id] == 1);
}

/* A log that a missing member keeps in memory may grow less while a file is written. */
static void
hurried_by_memory(struct test_cluster *cluster)
{
    const uint64_t ms = SECOND_NS / 1000, file_bytes = 1 << 20;
    uint32_t away = start_and_drop(cluster) % 3 + 1;
    for (uint32_t is_missing = 0; is_missing < 2; is_missing++) {
        struct replica *replica = cluster->nodes[test_leader(cluster) - 1].replica;
        struct checkpoint_pace pace;
        checkpoint_pace_init(&pace, replica, 0);
        pace.begun_log_bytes -= 8000;
        replica->checkpoint.file_bytes = file_bytes;
        replica->host->options.checkpoint_log_bytes = 20000;
        uint64_t pause_ns = pause_after(&pace, 3 * ms, true, file_bytes / 2);
        skein_assert(pause_ns == (is_missing ? ms : DISK_PACE_FACTOR * 3 * ms));
        replica->host->options.checkpoint_log_bytes = cluster->checkpoint_log_bytes;
        if (is_missing)
            return;
        test_cut(cluster, away);
        test_write_ids(cluster, test_leader(cluster), 100, 200);
    }
}

/* Otherwise the first checkpoint after a restart would come early and in a hurry. */
static void
size_survives_restart(struct test_cluster *cluster)
{
    struct replica_backup_file file;
    struct replica *replica = start_with(cluster, 10);
    skein_assert(replica_backup(replica, skein_deadline_in(60 * SECOND_NS), &file) == 0);
    replica_backup_close(replica, &file);
    uint64_t bytes = replica->checkpoint.file_bytes;
    test_cut(cluster, 1);
    skein_assert(bytes > 0 && start_with(cluster, 0)->checkpoint.file_bytes == bytes);
}

/* One program, one thread: its own. */
static uint32_t saved_count;

static int
save_slowly(void *machine, struct replica_sink *sink)
{
    saved_count++;
    skein_assert(skein_sleep(skein_deadline_in(SECOND_NS / 5)) == 0); /* nobody writes meanwhile */
    return test_machine_ops.snapshot_save(machine, sink);
}

static bool
has_all_at_leader(struct test_cluster *cluster, uint64_t node)
{
    struct raft_status status = test_status(cluster, test_leader(cluster)).raft;
    uint64_t raft_id = cluster->nodes[node - 1].replica->host->raft_id;
    return raft_status_peer(&status, raft_id)->match == status.last_index;
}

/* A follower asks again and again while the file that it needs is being written: one is enough, and
 * stays as long as it is needed. */
static void
written_once(struct test_cluster *cluster)
{
    cluster->persists = true;
    cluster->checkpoint_entries = 10;
    test_start_all(cluster);
    uint32_t leader = test_leader(cluster), away = leader % 3 + 1;
    test_write_ids(cluster, leader, 0, 50);
    test_wait(cluster, has_all_at_leader, away); /* or its old disk needs a file, too */
    test_cut(cluster, away);
    test_empty(cluster, away);
    cluster->machine_ops[leader - 1].snapshot_save = save_slowly;
    char why[512];
    skein_assert(test_start(cluster, away, why) == 0);
    test_wait(cluster, has_installed, away);
    skein_assert(skein_sleep(skein_deadline_in(SECOND_NS / 2)) == 0);
    skein_assert(saved_count == 1);
}

CASE(backup_waits, 1)
CASE(large_state, 1)
CASE(paced, 1)
CASE(size_survives_restart, 1)
CASE(written_once, 3)
CASE(log_is_kept, 1)
CASE(persisted_while_sending, 3)
CASE(replicated_entries_leave_memory, 3)
CASE(new_member_after_drop, 3)
CASE(hurried_by_memory, 3)
CASE(wanted_and_failed, 1)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_backup_waits),
        cmocka_unit_test(test_large_state),
        cmocka_unit_test(test_log_is_kept),
        cmocka_unit_test(test_persisted_while_sending),
        cmocka_unit_test(test_wanted_and_failed),
        cmocka_unit_test(test_written_once),
        cmocka_unit_test(test_paced),
        cmocka_unit_test(test_size_survives_restart),
        cmocka_unit_test(test_replicated_entries_leave_memory),
        cmocka_unit_test(test_new_member_after_drop),
        cmocka_unit_test(test_hurried_by_memory),
    };
    test_prepare();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
