/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: background work hurries, slows writes down and gives up, in that order, and a checkpoint is
 * written when it frees something (docs/design/storage.md). The scenarios set the size of
 * the machine's tables.
 */
#include "tests/scenario/fixture/replicas.h"

#include <errno.h>

#include "base/arena.h"
#include "core/io/space.h"
#include "replica/snapshot/backup.h"
#include "sim/world/disk.h"
#include "table/size.h"

#define MEGA (UINT64_C(1) << 20)

static struct table_size tables;
static struct account *account;

static bool
measure(void *machine, struct table_size *size)
{
    *size = tables;
    return true;
}

static void
pause_for_ms(uint64_t ms)
{
    EXPECT(skein_sleep(skein_deadline_in(ms * MS_NS)) == 0);
}

static void
set_free(uint64_t memory_bytes, uint64_t disk_bytes)
{
    struct sim_host *host = fixture_host();
    host->memory_bytes_max = arena_used_bytes(host->arena) + memory_bytes;
    sim_disk_faults(host->disk)->size_bytes = sim_disk_file_bytes(host->disk) + disk_bytes;
    pause_for_ms(20);
    if (account)
        account_refresh(account);
}

/* A follower, if there is one, with an account. */
static struct replica *
begin(struct test_cluster *cluster)
{
    tables = (struct table_size){.stream_bytes = 100 * MEGA};
    cluster->checkpoint_log_bytes = 64 * MEGA;
    test_start_all(cluster);
    test_write_ids(cluster, test_leader(cluster), 0, 5);
    uint32_t node = test_leader(cluster) % cluster->count + 1;
    struct replica *replica = fixture_replica(cluster, node);
    account = NULL;
    set_free(100 * MEGA, 1000 * MEGA);
    room_withdraw(replica);
    account = replica->host->options.account = account_open("/", 4 * MEGA);
    account_refresh(account);
    cluster->machine_ops[node - 1].measure = measure;
    room_post(replica);
    return replica;
}

static void
end(struct test_cluster *cluster)
{
    test_stop_all(cluster);
    account_close(account);
}

static uint64_t
time_writes(struct test_cluster *cluster)
{
    pause_for_ms(300);
    uint64_t begun_ns = skein_now_ns();
    test_write_ids(cluster, test_leader(cluster), 0, 50);
    return skein_now_ns() - begun_ns;
}

REPLICA_SCENARIO(a_followers_backup_slows_writes_and_then_fails, 3)
{
    char why[512];
    struct replica_pin pin;
    pin_begin(&pin, begin(cluster), "backup");
    uint64_t usual_ns = time_writes(cluster);
    EXPECT(pin_check(&pin, MEGA, NULL, 0) == 0 && !pin_is_urgent(&pin));

    tables.old_memory_bytes = 50 * MEGA;
    set_free(50 * MEGA, 1000 * MEGA);
    uint64_t slow_ns = time_writes(cluster);
    EXPECT(slow_ns > 2 * usual_ns);
    EXPECT(pin_check(&pin, 10 * MEGA, NULL, 0) == 0 && pin_is_urgent(&pin));
    pin.is_optional = true;
    EXPECT(time_writes(cluster) < slow_ns / 2);
    pin.is_optional = false;

    tables.old_memory_bytes = 80 * MEGA;
    set_free(20 * MEGA, 1000 * MEGA);
    EXPECT(pin_check(&pin, 50 * MEGA, why, sizeof why) == -SKEIN_ENOMEM);
    EXPECT(strstr(why, "MiB of memory") && strstr(why, "backup"));
    pause_for_ms(300);
    pin_end(&pin);
    EXPECT(time_writes(cluster) < slow_ns / 2);
    end(cluster);
}

REPLICA_SCENARIO(a_pin_leaves_room_for_the_next_flush, 1)
{
    struct replica_pin pin;
    cluster->persists = true;
    struct replica *replica = begin(cluster);
    set_free(100 * MEGA, 60 * MEGA);
    EXPECT(replica_backup(replica, skein_deadline_in(9 * SECOND_NS),
                          &(struct replica_backup_file){0}) == -ENOSPC);
    tables.tree_bytes = 100 * MEGA;
    pin_begin(&pin, replica, "backup");
    test_write_ids(cluster, 1, 5, 10);
    tables.flush_count++;
    EXPECT(pin_check(&pin, 0, NULL, 0) == 0);
    tables.changed_bytes = 2 * MEGA;
    tables.page_bytes = 64 * MEGA;
    EXPECT(pin_check(&pin, 0, NULL, 0) == -ENOSPC);
    pin_end(&pin);
    end(cluster);
}

REPLICA_SCENARIO(a_backup_that_inflates_the_file_only_hurries, 1)
{
    struct replica_pin pin;
    cluster->persists = true;
    cluster->snapshot_bytes_per_second = MEGA;
    struct replica *replica = begin(cluster);
    set_free(100 * MEGA, 100000 * MEGA);
    pin_begin(&pin, replica, "backup");
    test_write_ids(cluster, 1, 5, 10);
    for (uint64_t mib = 20; mib < 1000; mib *= 2) {
        tables.unused_bytes = mib * MEGA;
        tables.file_bytes = (100 + mib) * MEGA;
        uint64_t begun_ns = skein_now_ns();
        EXPECT(pin_check(&pin, 0, NULL, 0) == 0 && pin_write_rate(&pin, begun_ns) == 0);
        EXPECT(replica_backup_pause(replica, 3 * MEGA) == 0);
        EXPECT(pin_is_urgent(&pin) == (mib > 25));
        EXPECT((skein_now_ns() - begun_ns < SECOND_NS) == (mib > 25));
    }
    pin_end(&pin);
    end(cluster);
}

REPLICA_SCENARIO(a_held_log_gives_way_before_writes_do, 1)
{
    struct replica *replica = begin(cluster);
    set_free(100 * MEGA, 200 * MEGA);
    EXPECT(room_may_hold_log(replica, 50 * MEGA));
    EXPECT(room_expect_snapshot(replica, 220 * MEGA) == 0 &&
           !room_may_hold_log(replica, 50 * MEGA));
    EXPECT(room_expect_snapshot(replica, 300 * MEGA) >= 50 * MEGA);
    EXPECT(room_expect_snapshot(replica, 0) == 0 && room_may_hold_log(replica, 50 * MEGA));
    set_free(100 * MEGA, 122 * MEGA);
    EXPECT(!room_may_hold_log(replica, 50 * MEGA) && account_disk(account).room_bytes > 0);
    end(cluster);
}

REPLICA_SCENARIO(checkpoints_follow_what_is_obsolete, 1)
{
    static const struct {
        uint64_t file, log, state, memory, disk; /* in MiB; the last two are free */
        bool is_due;
    } rows[] = {{0, 400, 400, 9000, 9000, false},   /* a fill */
                {400, 190, 400, 9000, 9000, false}, /* overwrites */
                {400, 210, 400, 9000, 9000, true},  /* more of them */
                {0, 2100, 2100, 9000, 9000, true},  /* the time of a start */
                {3000, 2100, 5100, 9000, 9000, false},
                {0, 400, 400, 700, 9000, true},    /* its memory */
                {400, 30, 400, 9000, 440, true},   /* a small disk */
                {400, 30, 430, 9000, 470, false},  /* where it would free nothing */
                {400, 30, 400, 9000, 300, false}}; /* or would not fit */
    struct replica *replica = begin(cluster);
    uint64_t log_bytes = replica->checkpoint.log_bytes;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        set_free(rows[i].memory * MEGA, rows[i].disk * MEGA);
        replica->checkpoint.file_bytes = rows[i].file * MEGA;
        replica->checkpoint.log_bytes = rows[i].log * MEGA;
        tables.stream_bytes = rows[i].state * MEGA;
        room_post(replica);
        EXPECT(checkpoint_is_time(replica) == rows[i].is_due);
        replica->checkpoint.log_bytes = log_bytes;
    }
    end(cluster);
}

/* As a base of the history has. */
REPLICA_SCENARIO(a_checkpoint_with_a_second_name_keeps_its_bytes, 1)
{
    struct replica *replica = begin(cluster);
    struct replica_backup_file file;
    struct checkpoint_reader *reader;
    struct checkpoint_info info;
    char path[4096], why[512];
    uint64_t index = replica->applied_index;
    replica->host->options.checkpoint_spare_bytes_min = 1;
    checkpoint_path(replica->dir, index, path, sizeof path);
    for (uint32_t i = 0; i < 3; i++) {
        /* Impatient callers share one checkpoint. */
        while (replica_backup(replica, skein_deadline_in(MS_NS), &file) < 0)
            continue;
        EXPECT(i > 0 || file_link(path, "/base") == 0);
        replica_backup_close(replica, &file);
        pause_for_ms(500);
        EXPECT(replica->counters.checkpoints_taken == i + 1);
        test_write_ids(cluster, 1, 0, 5);
    }
    EXPECT(checkpoint_open(&reader, "/base", NULL, &info, why) == 0);
    EXPECT(info.snapshot.index == index && checkpoint_verify(reader) == 0);
    checkpoint_close(reader);
    end(cluster);
}
