/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: control commands wait for the edition that brings them, fences and maps take effect as
 * replica/fence.h says, and a backup refuses a partitioned cluster.
 */
#include "skein/version.h"
#include "tests/scenario/fixture/replicas.h"

#include "raft/inspect.h"
#include "replica/control.h"
#include "replica/replica.h"
#include "replica/snapshot/backup.h"
#include "replica/wire/entry.h"

#define SOON_NS skein_deadline_in(10 * MS_NS)

static uint8_t zeros[FENCE_MAP_BYTES_MAX + 1];

static void
raise_until_stopped(void *replica)
{
    EXPECT(fence_raise(replica, 1, SKEIN_NEVER) == -SKEIN_ECLOSED);
}

static void
tune_third_is_older(struct replica_options *options)
{
    if (options->node == 3)
        options->edition_max = (struct replica_edition){REPLICA_EDITION_CONTROL - 1, 1};
}

/* They wait for a member whose edition is unknown, and not for one that is known to be older. */
REPLICA_SCENARIO(edition_is_awaited, 3)
{
    struct skein_scope scope;
    fixture.tune = tune_third_is_older;
    fixture_start_led_by(cluster, 1);
    test_stop(cluster, 3);
    sleep_ms(FIXTURE_TICK_MS);
    struct replica *leader = fixture_replica(cluster, 1);
    uint64_t begun_ms = clock_ms();
    EXPECT(fence_raise(leader, 1, skein_deadline_in(SECOND_NS)) == -SKEIN_EFORMAT);
    EXPECT_IN(clock_ms() - begun_ms, 1000, 1011);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "raise", raise_until_stopped, fixture_replica(cluster, 2),
                       SKEIN_STACK_LARGE) == 0);
    sleep_ms(100);
    begun_ms = clock_ms();
    test_stop(cluster, 2);
    EXPECT_IN(clock_ms() - begun_ms, 0, 2 * FIXTURE_TICK_MS);
    skein_scope_join(&scope);
    sleep_ms(3 * FIXTURE_TIMEOUT_MS);
    EXPECT(fence_raise(leader, 1, SOON_NS) == -SKEIN_ENOLEADER);
    fixture_start(cluster, 2);
    fixture_start_all(cluster);
    begun_ms = clock_ms();
    for (uint32_t node = 1; node <= 3; node++)
        EXPECT(fence_raise(fixture_replica(cluster, node), 1, SKEIN_NEVER) == -SKEIN_EFORMAT);
    EXPECT(clock_ms() == begun_ms);
}

/* The news that the last member is upgraded wakes the leader. */
REPLICA_SCENARIO(edition_rises_in_sleep, 3)
{
    cluster->quiesce_ticks = 2;
    cluster->editions[0] = cluster->editions[1] = 2;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    struct wire_writer out = {0};
    sleep_ms(FIXTURE_TIMEOUT_MS);
    EXPECT(!leader->awake && replica_edition(leader).machine == 1);
    envelope_put_status_msg(&out, &(struct envelope_status_msg){.edition = {REPLICA_EDITION_LOG, 2},
                                                                .release = SKEIN_VERSION_NUMBER});
    fixture_inject(cluster, 3, 1, &out);
    sleep_ms(2 * FIXTURE_TICK_MS);
    EXPECT(replica_edition(leader).machine == 2);
}

static int
submit_in(struct replica *replica, enum replica_kind kind, uint32_t generation, size_t bytes)
{
    struct replica_call call = {replica, kind, .generation = generation,
                                .command = bytes_borrow(zeros, bytes)};
    replica_submit_all(&call, 1, skein_deadline_in(SECOND_NS));
    bytes_unref(&call.reply);
    return call.status;
}

REPLICA_SCENARIO(fences, 2)
{
    uint64_t index, session;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1), *follower = fixture_replica(cluster, 2);
    EXPECT(fence_raise(follower, 2, SKEIN_NEVER) == 0);
    EXPECT(fence_raise(follower, 1, SOON_NS) == 0 && fence_generation(leader) == 2);
    EXPECT(!fence_is_missing(leader, 2) && fence_is_missing(leader, 3));
    for (uint32_t generation = 1; generation <= 3; generation++) {
        int rc = generation == 2 ? 0 : -SKEIN_EMOVED;
        EXPECT(submit_in(follower, REPLICA_WRITE, generation, 4) == rc);
        EXPECT(submit_in(follower, REPLICA_READ, generation, 4) == rc);
        EXPECT(submit_in(leader, REPLICA_READ, generation, 0) == 0);
    }
    /* A session belongs to no generation, but its writes do, even empty ones. */
    EXPECT(replica_session_open(leader, 1000, SOON_NS, &session) == 0);
    EXPECT(replica_submit_once(leader, session, 1, (struct bytes){0}, SOON_NS,
                               &(struct bytes){0}) == -SKEIN_EMOVED);
    EXPECT(replica_session_close(leader, session, SOON_NS) == 0);

    /* The copy in a split takes only its parent's entries, until its fence is among them. */
    fence_await(leader, 3);
    EXPECT(submit_in(leader, REPLICA_WRITE, 2, 4) == -SKEIN_EMOVED);
    uint64_t term = raft_term(leader->raft);
    struct bytes entry = entry_of_edition(leader->edition, replica_stamp(leader));
    EXPECT(fence_replay(leader, term + 1, entry, &index) == -SKEIN_ENOTLEADER);
    EXPECT(fence_replay(leader, term, entry, &index) == 0 && !fence_is_missing(leader, 3));
    bytes_unref(&entry);
    sleep_ms(3);
    EXPECT(leader->applied_index == index && fence_raise(leader, 3, SOON_NS) == 0);
    EXPECT(submit_in(leader, REPLICA_WRITE, 3, 4) == 0);
}

static void
await_map(void *map_changed)
{
    EXPECT(skein_wait(map_changed, skein_deadline_in(SECOND_NS)) == 0);
}

static void
tune_large_segments(struct replica_options *options)
{
    options->segment_bytes = 1 << 20;
}

REPLICA_SCENARIO(maps, 1)
{
    struct skein_waitq map_changed;
    struct skein_scope scope;
    struct bytes map = bytes_borrow(zeros, FENCE_MAP_BYTES_MAX + 1);
    fixture.tune = tune_large_segments;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    skein_waitq_init(&map_changed);
    skein_scope_init(&scope);
    fence_watch(replica, NULL, &map_changed);
    EXPECT(skein_spawn(&scope, "watch", await_map, &map_changed, SKEIN_STACK_LARGE) == 0);
    EXPECT(fence_store_map(replica, 1, map, SKEIN_NEVER) == -SKEIN_ETOOBIG);
    map.count--;
    EXPECT(fence_store_map(replica, 2, map, SKEIN_NEVER) == -SKEIN_EAGAIN);
    EXPECT(fence_store_map(replica, 1, map, SKEIN_NEVER) == 0);
    EXPECT(fence_store_map(replica, 1, map, SKEIN_NEVER) == -SKEIN_EAGAIN);
    skein_scope_join(&scope);
    fixture_checkpoint(cluster, 1);
    test_stop(cluster, 1);
    fixture_start(cluster, 1);
    EXPECT(fence_map(fixture_replica(cluster, 1), &map) == 1);
    EXPECT(map.count == FENCE_MAP_BYTES_MAX);
    bytes_unref(&map);
}

/* A generation or a map in any Raft group shows it, also in a checkpoint file. */
REPLICA_SCENARIO(no_backup_of_partitions, 1)
{
    cluster->group_count = 2;
    for (uint32_t has_map = 0; has_map < 2; has_map++) {
        struct replica *first = fixture_replica(cluster, fixture_start_all(cluster));
        struct replica *last = replica_group(first, 1 - has_map);
        const struct registry_update note = {.note = bytes_borrow("n", 1)};
        EXPECT(control_update(first, &note, SKEIN_NEVER) == 0);
        EXPECT(replica_backup_save(first, "/test/good", SKEIN_NEVER, fixture_why) == 0);
        EXPECT(backup_check_unpartitioned("/test/good", fixture_why) == 0);
        EXPECT((has_map ? fence_store_map(last, 1, (struct bytes){0}, SKEIN_NEVER)
                        : fence_raise(last, 1, SKEIN_NEVER)) == 0);
        EXPECT(replica_backup_save(first, "/test/bad", SKEIN_NEVER, fixture_why) == -SKEIN_EMOVED);
        EXPECT_HAS(fixture_why, "the cluster is partitioned");
        EXPECT(first->host->checkpoints.backups_open == 0 && !test_exists("/test/bad"));
        char path[512];
        checkpoint_path(last->dir, last->checkpoint.file_index, path, sizeof path);
        EXPECT(backup_check_unpartitioned(path, fixture_why) == -SKEIN_EREFUSED);
        EXPECT_HAS(fixture_why, "is a checkpoint of one part of a partitioned cluster");
        test_stop(cluster, 1);
        test_empty(cluster, 1);
    }
}

static void
raise_to_two(void *replica)
{
    EXPECT(fence_raise(replica, 2, SKEIN_NEVER) == 0);
}

/* A write of the old generation must not enter the log after a fence that is not yet applied. */
REPLICA_SCENARIO(fence_in_flight, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    struct skein_scope scope;
    EXPECT(fence_raise(replica, 1, SKEIN_NEVER) == 0);
    fixture_delay(BACKEND_WRITE, ".wal", 100);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "raise", raise_to_two, replica, SKEIN_STACK_LARGE) == 0);
    sleep_ms(10);
    EXPECT(submit_in(replica, REPLICA_WRITE, 1, 4) == -SKEIN_EMOVED);
    skein_scope_join(&scope);
    EXPECT(test_machine(cluster, 1)->total == 0);

    /* Without locks, a fence has the form that members without transactions can read. */
    const size_t bytes = raft_entry_at(replica->raft, replica->applied_index)->data.count;
    EXPECT(fence_raise_past_locks(replica, 3, SKEIN_NEVER) == 0);
    EXPECT(raft_entry_at(replica->raft, replica->applied_index)->data.count == bytes);
}

static void
tune_first_with_control(struct replica_options *options)
{
    options->edition_max = (struct replica_edition){REPLICA_EDITION_CONTROL, 1};
}

/* Once their edition is in force, control commands need no entry but their own. */
REPLICA_SCENARIO(edition_is_probed_once, 1)
{
    fixture.tune = tune_first_with_control;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    EXPECT(fence_raise(replica, 1, SKEIN_NEVER) == 0);
    const uint64_t index = replica->applied_index;
    EXPECT(fence_raise(replica, 2, SKEIN_NEVER) == 0 && replica->applied_index == index + 1);
}

/* Whichever edition the log has reached, that of the machine can still rise. */
REPLICA_SCENARIO(machine_edition_rises, 1)
{
    static const uint16_t editions[] = {REPLICA_EDITION_KEYS, REPLICA_EDITION_CONTROL};
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    for (size_t i = 0; i < BASE_COUNT_OF(editions); i++) {
        replica->edition.log = editions[i];
        cluster->machine_ops->edition = replica->edition.machine + 1;
        sleep_ms(2000);
        EXPECT(replica->edition.machine == cluster->machine_ops->edition);
    }
}
