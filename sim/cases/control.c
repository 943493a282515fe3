/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: control commands wait for the edition that brings them, fences and maps take effect as
 * replica/fence.h says, and a backup refuses a partitioned cluster.
 */
#include "sim/cases/cases.h"

#include "raft/inspect.h"
#include "replica/control.h"
#include "replica/snapshot/backup.h"
#include "replica/wire/entry.h"

#define SOON_NS skein_deadline_in(10 * SIM_MS)

static uint8_t zeros[FENCE_MAP_BYTES_MAX + 1];

static void
raise_until_stopped(void *replica)
{
    skein_assert(fence_raise(replica, 1, SKEIN_NEVER) == -SKEIN_ECLOSED);
}

static void
tune_third_is_older(struct replica_options *options)
{
    options->edition_max = (struct replica_edition){REPLICA_EDITION_CONTROL - 1, 1};
}

/* They wait for a member whose edition is unknown, and not for one that is known to be older. */
static void
edition_is_awaited(struct test_cluster *cluster)
{
    struct skein_scope scope;
    case_start_led_by(cluster, 1);
    test_stop(cluster, 3);
    case_sleep(CASE_TICK_MS);
    struct replica *leader = case_replica(cluster, 1);
    uint64_t begun_ms = case_now_ms();
    skein_assert(fence_raise(leader, 1, skein_deadline_in(SIM_SECOND)) == -SKEIN_EFORMAT);
    CASE_IN(case_now_ms() - begun_ms, 1000, 1011);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "raise", raise_until_stopped, case_replica(cluster, 2),
                             SKEIN_STACK_LARGE) == 0);
    case_sleep(100);
    begun_ms = case_now_ms();
    test_stop(cluster, 2);
    CASE_IN(case_now_ms() - begun_ms, 0, 2 * CASE_TICK_MS);
    skein_scope_join(&scope);
    case_sleep(3 * CASE_TIMEOUT_MS);
    skein_assert(fence_raise(leader, 1, SOON_NS) == -SKEIN_ENOLEADER);
    case_start(cluster, 2);
    case_state.tune = tune_third_is_older;
    case_start_all(cluster);
    begun_ms = case_now_ms();
    for (uint32_t node = 1; node <= 3; node++)
        skein_assert(fence_raise(case_replica(cluster, node), 1, SKEIN_NEVER) == -SKEIN_EFORMAT);
    skein_assert(case_now_ms() == begun_ms && !control_side_send(leader, 3, "", 0));
}

/* The news that the last member is upgraded wakes the leader. */
static void
edition_rises_in_sleep(struct test_cluster *cluster)
{
    cluster->quiesce_ticks = 2;
    cluster->editions[0] = cluster->editions[1] = 2;
    case_start_led_by(cluster, 1);
    struct replica *leader = case_replica(cluster, 1);
    struct wire_writer out = {0};
    case_sleep(CASE_TIMEOUT_MS);
    skein_assert(!leader->awake && replica_edition(leader).machine == 1);
    envelope_put_status_msg(&out,
                            &(struct envelope_status_msg){.edition = {REPLICA_EDITION_CONTROL, 2}});
    case_inject(cluster, 3, 1, &out);
    case_sleep(2 * CASE_TICK_MS);
    skein_assert(replica_edition(leader).machine == 2);
}

static void
count_bytes(void *sum, uint32_t from, struct bytes message)
{
    *(size_t *)sum += message.count;
}

static void
side_messages(struct test_cluster *cluster)
{
    size_t sum = 0;
    case_start_all(cluster);
    struct replica *first = case_replica(cluster, 1), *second = case_replica(cluster, 2);
    skein_assert(control_side_listen(second, count_bytes, &sum));
    skein_assert(!control_side_listen(second, count_bytes, NULL));
    skein_assert(control_side_send(first, 2, zeros, CONTROL_SIDE_BYTES_MAX));
    skein_assert(!control_side_send(first, 2, zeros, CONTROL_SIDE_BYTES_MAX + 1));
    case_sleep(5);
    skein_assert(sum == CONTROL_SIDE_BYTES_MAX && control_side_listen(second, NULL, NULL));
}

static int
submit_in(struct replica *replica, enum replica_kind kind, uint32_t generation, size_t bytes)
{
    struct replica_call call = {replica, kind, .generation = generation,
                                .command = bytes_borrow(zeros, bytes)};
    replica_submit_all(&call, 1, skein_deadline_in(SIM_SECOND));
    bytes_unref(&call.reply);
    return call.status;
}

static void
fences(struct test_cluster *cluster)
{
    uint64_t index, session;
    case_start_led_by(cluster, 1);
    struct replica *leader = case_replica(cluster, 1), *follower = case_replica(cluster, 2);
    skein_assert(fence_raise(follower, 2, SKEIN_NEVER) == 0);
    skein_assert(fence_raise(follower, 1, SOON_NS) == 0 && fence_generation(leader) == 2);
    skein_assert(!fence_is_missing(leader, 2) && fence_is_missing(leader, 3));
    for (uint32_t generation = 1; generation <= 3; generation++) {
        int rc = generation == 2 ? 0 : -SKEIN_EMOVED;
        skein_assert(submit_in(follower, REPLICA_WRITE, generation, 4) == rc);
        skein_assert(submit_in(follower, REPLICA_READ, generation, 4) == rc);
        skein_assert(submit_in(leader, REPLICA_READ, generation, 0) == 0);
    }
    /* A session belongs to no generation, but its writes do, even empty ones. */
    skein_assert(replica_session_open(leader, 1000, SOON_NS, &session) == 0);
    skein_assert(replica_submit_once(leader, session, 1, (struct bytes){0}, SOON_NS,
                                     &(struct bytes){0}) == -SKEIN_EMOVED);
    skein_assert(replica_session_close(leader, session, SOON_NS) == 0);

    /* The copy in a split takes only its parent's entries, until its fence is among them. */
    fence_await(leader, 3);
    skein_assert(submit_in(leader, REPLICA_WRITE, 2, 4) == -SKEIN_EMOVED);
    uint64_t term = raft_term(leader->raft);
    struct bytes entry = entry_of_edition(leader->edition, replica_stamp(leader));
    skein_assert(fence_feed(leader, term + 1, entry, &index) == -SKEIN_ENOTLEADER);
    skein_assert(fence_feed(leader, term, entry, &index) == 0 && !fence_is_missing(leader, 3));
    bytes_unref(&entry);
    case_sleep(3);
    skein_assert(leader->applied_index == index && fence_raise(leader, 3, SOON_NS) == 0);
    skein_assert(submit_in(leader, REPLICA_WRITE, 3, 4) == 0);
}

static void
await_map(void *map_changed)
{
    skein_assert(skein_wait(map_changed, skein_deadline_in(SIM_SECOND)) == 0);
}

static void
tune_large_segments(struct replica_options *options)
{
    options->segment_bytes = 1 << 20;
}

static void
maps(struct test_cluster *cluster)
{
    struct skein_waitq map_changed;
    struct skein_scope scope;
    struct bytes map = bytes_borrow(zeros, FENCE_MAP_BYTES_MAX + 1);
    case_state.tune = tune_large_segments;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    skein_waitq_init(&map_changed);
    skein_scope_init(&scope);
    fence_watch(replica, NULL, &map_changed);
    skein_assert(skein_spawn(&scope, "watch", await_map, &map_changed, SKEIN_STACK_LARGE) == 0);
    skein_assert(fence_store_map(replica, 1, map, SKEIN_NEVER) == -SKEIN_ETOOBIG);
    map.count--;
    skein_assert(fence_store_map(replica, 2, map, SKEIN_NEVER) == -SKEIN_EAGAIN);
    skein_assert(fence_store_map(replica, 1, map, SKEIN_NEVER) == 0);
    skein_assert(fence_store_map(replica, 1, map, SKEIN_NEVER) == -SKEIN_EAGAIN);
    skein_scope_join(&scope);
    case_checkpoint(cluster, 1);
    test_stop(cluster, 1);
    case_start(cluster, 1);
    skein_assert(fence_map(case_replica(cluster, 1), &map) == 1);
    skein_assert(map.count == FENCE_MAP_BYTES_MAX);
    bytes_unref(&map);
}

/* A generation or a map in any Raft group shows it, also in a checkpoint file. */
static void
no_backup_of_partitions(struct test_cluster *cluster)
{
    cluster->group_count = 2;
    for (uint32_t has_map = 0; has_map < 2; has_map++) {
        struct replica *first = case_replica(cluster, case_start_all(cluster));
        struct replica *last = replica_group(first, 1 - has_map);
        const struct registry_update note = {.note = bytes_borrow("n", 1)};
        skein_assert(control_update(first, &note, SKEIN_NEVER) == 0);
        skein_assert(replica_backup_save(first, "/test/good", SKEIN_NEVER, case_why) == 0);
        skein_assert(backup_check_unpartitioned("/test/good", case_why) == 0);
        skein_assert((has_map ? fence_store_map(last, 1, (struct bytes){0}, SKEIN_NEVER)
                              : fence_raise(last, 1, SKEIN_NEVER)) == 0);
        skein_assert(replica_backup_save(first, "/test/bad", SKEIN_NEVER, case_why) ==
                     -SKEIN_EMOVED);
        CASE_HAS(case_why, "the cluster is partitioned");
        skein_assert(first->host->checkpoints.backups_open == 0 && !test_exists("/test/bad"));
        char path[512];
        checkpoint_path(last->dir, last->checkpoint.file_index, path, sizeof path);
        skein_assert(backup_check_unpartitioned(path, case_why) == -SKEIN_EREFUSED);
        CASE_HAS(case_why, "is a checkpoint of one part of a partitioned cluster");
        test_stop(cluster, 1);
        test_empty(cluster, 1);
    }
}

static void
raise_to_two(void *replica)
{
    skein_assert(fence_raise(replica, 2, SKEIN_NEVER) == 0);
}

/* A write of the old generation must not enter the log after a fence that is not yet applied. */
static void
fence_in_flight(struct test_cluster *cluster)
{
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    struct skein_scope scope;
    skein_assert(fence_raise(replica, 1, SKEIN_NEVER) == 0);
    case_delay(BACKEND_WRITE, ".wal", 100);
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "raise", raise_to_two, replica, SKEIN_STACK_LARGE) == 0);
    case_sleep(10);
    skein_assert(submit_in(replica, REPLICA_WRITE, 1, 4) == -SKEIN_EMOVED);
    skein_scope_join(&scope);
    skein_assert(test_machine(cluster, 1)->total == 0);

    /* Without locks, a fence has the form that members without transactions can read. */
    const size_t bytes = raft_entry_at(replica->raft, replica->applied_index)->data.count;
    skein_assert(fence_raise_past_locks(replica, 3, SKEIN_NEVER) == 0);
    skein_assert(raft_entry_at(replica->raft, replica->applied_index)->data.count == bytes);
}

static void
tune_first_with_control(struct replica_options *options)
{
    options->edition_max = (struct replica_edition){REPLICA_EDITION_CONTROL, 1};
}

/* Once their edition is in force, control commands need no entry but their own. */
static void
edition_is_probed_once(struct test_cluster *cluster)
{
    case_state.tune = tune_first_with_control;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    skein_assert(fence_raise(replica, 1, SKEIN_NEVER) == 0);
    const uint64_t index = replica->applied_index;
    skein_assert(fence_raise(replica, 2, SKEIN_NEVER) == 0 && replica->applied_index == index + 1);
}

/* Whichever edition the log has reached, that of the machine can still rise. */
static void
machine_edition_rises(struct test_cluster *cluster)
{
    static const uint16_t editions[] = {REPLICA_EDITION_KEYS, REPLICA_EDITION_CONTROL};
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    for (size_t i = 0; i < BASE_COUNT_OF(editions); i++) {
        replica->edition.log = editions[i];
        cluster->machine_ops->edition = replica->edition.machine + 1;
        case_sleep(2000);
        skein_assert(replica->edition.machine == cluster->machine_ops->edition);
    }
}

CASE(edition_is_awaited, 3)
CASE(edition_rises_in_sleep, 3)
CASE(side_messages, 2)
CASE(fences, 2)
CASE(maps, 1)
CASE(no_backup_of_partitions, 1)
CASE(fence_in_flight, 1)
CASE(edition_is_probed_once, 1)
CASE(machine_edition_rises, 1)

int
cases_control(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_edition_is_awaited),
                                       cmocka_unit_test(test_edition_rises_in_sleep),
                                       cmocka_unit_test(test_side_messages),
                                       cmocka_unit_test(test_fences),
                                       cmocka_unit_test(test_maps),
                                       cmocka_unit_test(test_no_backup_of_partitions),
                                       cmocka_unit_test(test_fence_in_flight),
                                       cmocka_unit_test(test_edition_is_probed_once),
                                       cmocka_unit_test(test_machine_edition_rises)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
