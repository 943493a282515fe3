/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a checkpoint that somebody waits for is taken in the end, whatever stands in its way at
 * first; one that cannot be written costs nothing but itself; and what the log keeps behind one is
 * what was asked for.
 */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/units.h"
#include "disk/checkpoint/checkpoint.h"
#include "replica/recovery/recovery.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/checkpoint.h"
#include "tests/support/replica_cluster.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/shard.h"

static bool
has_raised_edition(struct test_cluster *cluster, uint64_t arg)
{
    return replica_edition(cluster->nodes[0].replica).log > 1;
}

static struct replica *
start_with(struct test_cluster *cluster, uint32_t count)
{
    test_start_all(cluster);
    EXPECT(test_leader(cluster) == 1);
    /* That entry would otherwise move the index of the next checkpoint at any moment. */
    test_wait(cluster, has_raised_edition, 0);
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

REPLICA_SCENARIO(wanted_and_failed, 1)
{
    char path[4100];
    struct replica *replica = start_with(cluster, 10);
    obstacle_of(replica, path);
    EXPECT(skein_file_mkdir(path, 0755) == 0);
    scrub_on_rot(replica->host, 0);
    test_wait(cluster, has_begun, 0);
    EXPECT(replica->checkpoint.file_index == 0);
    EXPECT(test_write(cluster, 1, 10) == 0); /* it goes on, and the next file is another */
    test_wait(cluster, has_file, 1);
    test_remove(path);
    test_cut(cluster, 1);
    (void)start_with(cluster, 0);
    EXPECT(test_machine(cluster, 1)->total == 11);
}

struct seen {
    uint64_t done_bytes, all_bytes;
    uint32_t count;
};

static void
see(void *owner, const char *what, uint64_t done_bytes, uint64_t all_bytes)
{
    struct seen *seen = owner;
    EXPECT(strcmp(what, "verified") == 0);
    EXPECT(done_bytes > seen->done_bytes && done_bytes < all_bytes);
    *seen = (struct seen){done_bytes, all_bytes, seen->count + 1};
}

/* Whoever waits for a backup gets it, or is told at its deadline. */
REPLICA_SCENARIO(backup_waits, 1)
{
    char path[4100], why[512];
    struct replica_backup_file file;
    struct checkpoint_info info;
    struct replica *replica = start_with(cluster, 10);
    obstacle_of(replica, path);
    EXPECT(skein_file_mkdir(path, 0755) == 0);
    int rc = replica_backup(replica, skein_deadline_in(SECOND_NS / 10), &file);
    EXPECT(rc == -SKEIN_ETIMEDOUT);
    test_remove(path);
    EXPECT(replica_backup(replica, skein_deadline_in(20 * SECOND_NS), &file) == 0);
    EXPECT(file.index == replica->applied_index);
    /* The next one takes its place, and this one can be read all the same. */
    EXPECT(test_write(cluster, 1, 10) == 0);
    struct replica_backup_file next;
    EXPECT(replica_backup(replica, skein_deadline_in(20 * SECOND_NS), &next) == 0);
    EXPECT(next.index > file.index);
    uint64_t bytes = 0;
    EXPECT(skein_file_size(file.handle, &bytes) == 0 && bytes == file.bytes);
    checkpoint_path(replica->dir, file.index, path, sizeof path);
    EXPECT(!test_exists(path));
    checkpoint_path(replica->dir, next.index, path, sizeof path);
    struct seen seen = {0};
    struct backup_progress progress = {see, &seen};
    uint32_t group_count = 0;
    rc = backup_verify(path, &progress, &info, &group_count, why);
    EXPECT(rc == 0 && group_count == 1 && info.snapshot.index == next.index);
    EXPECT(seen.count > 1 && seen.all_bytes == next.bytes);
    EXPECT(seen.done_bytes > sizeof(struct test_machine));
    replica_backup_close(replica, &file);
    replica_backup_close(replica, &next);
    EXPECT(replica->host->checkpoints.backups_open == 0);
}

REPLICA_SCENARIO(log_is_kept, 1)
{
    cluster->keep_log_bytes = 3000;
    struct replica *replica = start_with(cluster, 100);
    uint64_t end = replica->applied_index, bytes = replica->checkpoint.log_bytes;
    uint64_t from = checkpoint_keep_from(replica, end, bytes);
    EXPECT(from < end && from > end - 30); /* an entry has some 350 bytes */
    EXPECT(checkpoint_keep_from(replica, end, bytes + 3000) == end + 1);
    checkpoint_forget_samples(replica, end + 1);
    EXPECT(replica->checkpoint.sample_count == 0);
    EXPECT(checkpoint_keep_from(replica, end, bytes) == end + 1);
    EXPECT(!checkpoint_is_time(replica));
    EXPECT(checkpoint_interval_end_ns(replica) == SKEIN_NEVER);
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
REPLICA_SCENARIO(persisted_while_sending, 3)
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
    EXPECT(test_start(cluster, away, why) == 0);
    test_wait(cluster, is_sending, leader);
    test_write_ids(cluster, leader, 20, 50);
    const struct replica *replica = cluster->nodes[leader - 1].replica;
    uint64_t cut_index = replica->checkpoint.index, persisted = cluster->persist_count;
    EXPECT(skein_sleep(skein_deadline_in(SECOND_NS / 5)) == 0);
    EXPECT(is_sending(cluster, leader) && cluster->persist_count <= persisted + 4);
    EXPECT(replica->checkpoint.index == cut_index);
    test_write_ids(cluster, leader, 50, 200);
    test_wait(cluster, has_cut, replica->applied_index - 20);
    EXPECT(is_sending(cluster, leader));
}

/* A gigabyte is not written again for each little bit of log. */
REPLICA_SCENARIO(large_state, 1)
{
    cluster->checkpoint_log_bytes = 1 << 20;
    struct replica *replica = start_with(cluster, 10);
    const uint64_t log_bytes = replica->checkpoint.log_bytes, gigabyte = UINT64_C(1) << 30;
    replica->checkpoint.log_bytes += gigabyte / 8;
    EXPECT(checkpoint_is_time(replica));
    replica->checkpoint.file_bytes = gigabyte;
    EXPECT(!checkpoint_is_time(replica));
    replica->checkpoint.log_bytes += gigabyte / 8;
    EXPECT(checkpoint_is_time(replica));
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
REPLICA_SCENARIO(paced, 1)
{
    const uint64_t ms = SECOND_NS / 1000, gigabyte = UINT64_C(1) << 30;
    struct replica *replica = start_with(cluster, 10);
    const uint64_t log_bytes = replica->checkpoint.log_bytes;
    struct checkpoint_pace pace;
    replica->host->options.checkpoint_log_bytes = 1 << 20;
    replica->checkpoint.file_bytes = gigabyte;
    checkpoint_pace_init(&pace, replica, 0);
    EXPECT(pause_after(&pace, 3 * ms, false, 1) == 8 * ms);
    pace.is_wanted = true;
    EXPECT(pause_after(&pace, 3 * ms, false, 1) == ms);
    EXPECT(pause_after(&pace, 3 * ms, false, 0) == 0);
    EXPECT(pause_after(&pace, ms, true, 1) == DISK_PACE_FACTOR * ms);
    EXPECT(pause_after(&pace, 3 * ms, false, 1) == DISK_PACE_FACTOR * 3 * ms);
    EXPECT(pause_after(&pace, SECOND_NS, true, 1) == DISK_PACE_PAUSE_NS_MAX);
    EXPECT(pause_after(&pace, 2 * SECOND_NS, false, 1) == ms);
    /* Half of the log's allowance is used, so half of the file has to be written. */
    replica->checkpoint.log_bytes += 3 * gigabyte / 16;
    EXPECT(pause_after(&pace, ms, true, gigabyte / 2) == DISK_PACE_FACTOR * ms);
    EXPECT(pause_after(&pace, ms, true, gigabyte / 2 - 1) == ms);
    EXPECT(pause_after(&pace, ms, true, 0) == DISK_PACE_FACTOR * ms);
    /* The allowance grows with a file that is longer than the previous one. */
    replica->checkpoint.log_bytes += gigabyte / 4;
    EXPECT(pause_after(&pace, ms, true, gigabyte + 1) == ms);
    EXPECT(pause_after(&pace, ms, true, 2 * gigabyte) == DISK_PACE_FACTOR * ms);
    EXPECT(pause_after(&pace, ms, true, 0) == ms);
    replica->checkpoint.log_bytes = log_bytes;
}

static bool
has_dropped(struct test_cluster *cluster, uint64_t node)
{
    /* A follower looks only when it applies an entry. */
    EXPECT(test_write(cluster, test_leader(cluster), TEST_IDS - 1) == 0);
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
        EXPECT(cluster->nodes[node - 1].replica->checkpoint.index == 0);
    }
    return test_leader(cluster);
}

/* Every node frees what all members have, and keeps what one of them lacks. */
REPLICA_SCENARIO(replicated_entries_leave_memory, 3)
{
    char why[512];
    uint32_t away = start_and_drop(cluster) % 3 + 1;
    test_cut(cluster, away);
    test_write_ids(cluster, test_leader(cluster), 100, 200);
    for (uint32_t node = 1; node <= 3; node++)
        EXPECT(node == away || !has_dropped(cluster, node));
    EXPECT(test_start(cluster, away, why) == 0);
    for (uint32_t node = 1; node <= 3; node++)
        test_wait(cluster, has_dropped, node);
    EXPECT(test_status(cluster, away).snapshots_installed == 0);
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

/* The leader's memory does not reach back to its checkpoint, so a new member gets the rest from the
 * disk. */
REPLICA_SCENARIO(new_member_after_drop, 3)
{
    char why[512];
    struct replica_backup_file file;
    uint32_t leader = start_and_drop(cluster), away = leader % 3 + 1;
    struct replica *replica = cluster->nodes[leader - 1].replica;
    EXPECT(replica_backup(replica, skein_deadline_in(60 * SECOND_NS), &file) == 0);
    uint64_t old_index = file.index;
    replica_backup_close(replica, &file);
    test_write_ids(cluster, leader, 100, 200);
    test_wait(cluster, has_dropped, leader);
    test_cut(cluster, away);
    test_empty(cluster, away);
    EXPECT(test_start(cluster, away, why) == 0);
    test_wait(cluster, has_seen, away);
    EXPECT(cluster->nodes[away - 1].replica->checkpoint.index == old_index);
    for (uint32_t id = 0; id < 200; id++)
        EXPECT(test_machine(cluster, away)->seen[id] == 1);
}

/* A log that a missing member keeps in memory may grow less while a file is written. */
REPLICA_SCENARIO(hurried_by_memory, 3)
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
        EXPECT(pause_ns == (is_missing ? ms : DISK_PACE_FACTOR * 3 * ms));
        replica->host->options.checkpoint_log_bytes = cluster->checkpoint_log_bytes;
        if (is_missing)
            return;
        test_cut(cluster, away);
        test_write_ids(cluster, test_leader(cluster), 100, 200);
    }
}

/* Otherwise the first checkpoint after a restart would come early and in a hurry. */
REPLICA_SCENARIO(size_survives_restart, 1)
{
    struct replica_backup_file file;
    struct replica *replica = start_with(cluster, 10);
    EXPECT(replica_backup(replica, skein_deadline_in(60 * SECOND_NS), &file) == 0);
    replica_backup_close(replica, &file);
    uint64_t bytes = replica->checkpoint.file_bytes;
    test_cut(cluster, 1);
    EXPECT(bytes > 0 && start_with(cluster, 0)->checkpoint.file_bytes == bytes);
}

/* One program, one thread: its own. */
static uint32_t saved_count;

static int
save_slowly(void *machine, struct replica_sink *sink)
{
    saved_count++;
    EXPECT(skein_sleep(skein_deadline_in(SECOND_NS / 5)) == 0); /* nobody writes meanwhile */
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
REPLICA_SCENARIO(written_once, 3)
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
    EXPECT(test_start(cluster, away, why) == 0);
    test_wait(cluster, has_installed, away);
    EXPECT(skein_sleep(skein_deadline_in(SECOND_NS / 2)) == 0);
    EXPECT(saved_count == 1);
}
