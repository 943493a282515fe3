/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a replica's background work begins when it is due and leaves its records right: raising the
 * edition, status messages, keys, checkpoints, backups and the expiry of sessions.
 */
#include "sim/cases/cases.h"

#include "replica/control.h"
#include "replica/snapshot/backup.h"

/* The edition of control commands comes only on demand, and then at once, even in a group that
 * sleeps. */
static void
edition_on_demand(struct test_cluster *cluster)
{
    cluster->quiesce_ticks = 5;
    case_start_led_by(cluster, 1);
    struct replica *leader = case_replica(cluster, 1);
    case_sleep(2000);
    skein_assert(raft_asleep(leader->raft));
    leader->edition.log = REPLICA_EDITION_KEYS;
    leader->next_edition_ns = 0;
    edition_tick(leader, skein_now_ns());
    skein_assert(!case_take_signal(leader) && leader->next_edition_ns > skein_now_ns());
    control_want_edition(leader);
    skein_assert(case_take_signal(leader) && !raft_asleep(leader->raft));
    edition_tick(leader, skein_now_ns());
    skein_assert(leader->ready);
    case_sleep(CASE_TICK_MS);
    skein_assert(leader->edition.log == REPLICA_EDITION_CONTROL);
}

/* A peer that has restarted learns of a dormant leader without an election. */
static void
restart_wakes_leader(struct test_cluster *cluster)
{
    struct wire_writer out = {0};
    cluster->quiesce_ticks = 5;
    case_start_led_by(cluster, 1);
    struct replica *leader = case_replica(cluster, 1);
    struct host *host = leader->host;
    case_sleep(2000);
    skein_assert(raft_asleep(leader->raft) && !host->schedule.is_dormant);
    host_peer(host, 2)->has_status_msg = false;
    envelope_put_status_msg(&out, &(struct envelope_status_msg){.edition = edition_known(host)});
    host->schedule.is_dormant = true;
    status_msg_on_message(host, 2, bytes_borrow(out.data, out.count));
    host->schedule.is_dormant = false;
    wire_writer_deinit(&out);
    skein_assert(!raft_asleep(leader->raft));
}

/* Status messages carry the clock and a shortage. A leader looks for a node of higher priority once
 * in an election timeout. */
static void
status_messages(struct test_cluster *cluster)
{
    cluster->ranks[0] = cluster->ranks[1] = 2;
    case_start_led_by(cluster, 1);
    struct replica *leader = case_replica(cluster, 1);
    struct host *host = leader->host;
    struct peer *peer = host_peer(host, 2);
    CASE_IN((uint64_t)(peer->clock_offset_ms - host->steady_clock.offset_ms + 10), 0, 20);
    replica_report_shortage(leader, 1);
    skein_assert(host->schedule.is_signalled);
    uint64_t later_ns = skein_now_ns() + SIM_SECOND;
    status_msg_yield(leader, later_ns);
    peer->rank = 1;
    status_msg_yield(leader, later_ns + (CASE_TIMEOUT_MS - 1) * SIM_MS);
    skein_assert(test_log_count("higher priority") == 0);
    (void)case_take_signal(leader);
    status_msg_yield(leader, later_ns + CASE_TIMEOUT_MS * SIM_MS);
    skein_assert(test_log_count("higher priority") == 1 && leader->ready);
}

static void
key_is_missing(struct test_cluster *cluster)
{
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    replica->roster = *members_roster(replica);
    memset(&replica->roster.peers->key, 1, sizeof replica->roster.peers->key);
    CASE_IN(case_await(cluster, case_has_failed, 1), 0, CASE_TICK_MS + 1);
    CASE_HAS(case_why, "the member list has a key for node 1");
}

/* A leader that has a new key records it, and leaves time for reading the result of that change. */
static void
own_key_is_rotated(struct test_cluster *cluster)
{
    static const struct replica_keys own = {{{1}}, {{2}}};
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    struct host *host = replica->host;
    struct roster peers = {0};
    host->link->keys = &own;
    host->options.ticket = bytes_borrow("lent", 4);
    keys_init(host);
    skein_assert(host->options.ticket.count == 0 && host->keys.ticket.count == 4);
    skein_assert(skein_public_key_equal(&host->keys.given.peers->key, &own.key));
    replica->roster = host->configured;
    replica->edition.log = REPLICA_EDITION_KEYS;
    keys_tick(host, skein_now_ns());
    skein_assert(skein_public_key_equal(&replica->change.target.peers->key, &own.key));
    keys_tick(host, skein_now_ns());
    replica->change.status.state = REPLICA_CHANGE_DONE;
    skein_assert(!keys_may_change(host));
    /* A node that is catching up keeps the peers of its options. */
    replica->phase = REPLICA_JOINING;
    replica->removal.was_member = false;
    keys_complete(host, &peers);
    replica->phase = REPLICA_RUNNING;
    skein_assert(peers.count == 1);
    test_cut(cluster, 1);
}

static bool
has_checkpoint(struct test_cluster *cluster, uint64_t index)
{
    return case_replica(cluster, 1)->checkpoint.index == index;
}

/* The first entry after a checkpoint is enough to start the wait for the next. */
static void
interval_begins(struct test_cluster *cluster)
{
    cluster->checkpoint_interval_ns = 300 * SIM_MS;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    case_sleep(1000);
    case_checkpoint(cluster, 1);
    case_sleep(10);
    test_write_ids(cluster, 1, 0, 1);
    CASE_IN(case_await(cluster, has_checkpoint, replica->applied_index), 200, 350);
}

/* Neighbors on one driver take their checkpoints after half to three halves of the growth, and the
 * pace of a file begins with the log's present count of writes. */
static void
checkpoints_are_spread(struct test_cluster *cluster)
{
    struct checkpoint_pace pace;
    struct wal_stats stats;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    struct host *host = replica->host;
    const struct replica_checkpoint before = replica->checkpoint;
    uint64_t raft_id = host->raft_id, due_counts[4] = {0};
    host->driver->host_count++;
    for (uint64_t i = 0; i < 4; i++) {
        replica->checkpoint.log_bytes =
            before.covered_log_bytes + host->options.checkpoint_log_bytes / 8 * (1 + i * 4);
        for (host->raft_id = 1; host->raft_id <= 100; host->raft_id++)
            due_counts[i] += checkpoint_is_time(replica);
    }
    host->raft_id = raft_id;
    host->driver->host_count--;
    replica->checkpoint.log_bytes = before.log_bytes;
    skein_assert(due_counts[0] == 0 && due_counts[1] < due_counts[2] && due_counts[3] == 100);
    checkpoint_pace_init(&pace, replica, skein_now_ns());
    wal_stats(host->wal, &stats);
    skein_assert(pace.disk.log_write_count == stats.writes);
}

/* It restarts the count of bytes and of time, and makes an older file useless. */
static void
machine_persists(struct test_cluster *cluster)
{
    struct checkpoint_info info;
    cluster->persists = true;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    const struct replica_checkpoint *checkpoint = &replica->checkpoint;
    replica->checkpoint.wanted = true;
    case_checkpoint(cluster, 1);
    test_write_ids(cluster, 1, 0, 1);
    uint64_t begun_ns = skein_now_ns();
    checkpoint_describe(replica, &info);
    skein_assert(persist_take(replica, &info) == 0 && checkpoint->begun_ns >= begun_ns);
    skein_assert(checkpoint->covered_log_bytes == checkpoint->log_bytes);
    skein_assert(checkpoint->file_index != 0);
    case_checkpoint(cluster, 1);
    skein_assert(checkpoint->file_index == 0 && case_file_count(case_path(1, ""), ".skc") == 0);
}

/* The marks of the log's size go with their entries. */
static void
marks_are_dropped(struct test_cluster *cluster)
{
    cluster->keep_log_bytes = 1 << 20;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    case_checkpoint(cluster, 1);
    skein_assert(replica->checkpoint.mark_count > 0);
    control_compact(replica);
    skein_assert(replica->checkpoint.mark_count == 0);
}

/* The identity remembers a shared log, and the usual absence of a mark leaves no message. */
static void
small_files(struct test_cluster *cluster)
{
    const struct host *host = case_replica(cluster, case_start_all(cluster))->host;
    struct identity identity = host->identity, stored;
    identity.shares_log = true;
    skein_assert(identity_write("/test", &identity) == 0);
    skein_assert(identity_read("/test", &stored, case_why) == 0 && stored.shares_log);
    skein_assert(foreign_cluster_check_yield("/test", identity.map.cluster, case_why) == 0 &&
                 !case_why[0]);
}

static void
claim(void *replica)
{
    skein_assert(replica_backup_claim(replica, skein_deadline_in(10 * SIM_MS)) == 0);
    replica_backup_unclaim(replica);
}

/* Each backup captures the state of its own beginning, and the next one follows without a delay. */
static void
backups_take_turns(struct test_cluster *cluster)
{
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    for (uint32_t id = 0; id < 2; id++) {
        struct skein_scope scope;
        test_write_ids(cluster, 1, id, id + 1);
        skein_assert(replica_backup_claim(replica, SKEIN_NEVER) == 0);
        skein_assert(replica_backup_begin(replica) == 0);
        skein_assert(replica->checkpoint.claimed_index == replica->applied_index);
        case_sleep(CASE_TIMEOUT_MS);
        skein_scope_init(&scope);
        skein_assert(skein_spawn(&scope, "claim", claim, replica, SKEIN_STACK_LARGE) == 0);
        case_sleep(1);
        replica_backup_unclaim(replica);
        skein_scope_join(&scope);
    }
}

static int
take(struct sessions *sessions, uint64_t id, uint64_t sequence, uint64_t body, uint64_t time_ms)
{
    struct bytes command, kept, data = sessions_encode(id, sequence, &body, sizeof body);
    int rc = sessions_take(sessions, data, time_ms, &command, &kept);
    bytes_unref(&data);
    bytes_unref(&kept);
    return rc;
}

static bool
has_one_original(struct bytes command, uint32_t *out_checksum)
{
    *out_checksum = 7;
    return true;
}

/* Repeated and late commands leak nothing, and no command searches before the next expiry. */
static void
sessions_expire(struct test_cluster *cluster)
{
    static const struct replica_resolver_ops resolver = {.original_checksum = has_one_original};
    struct sessions *one, *other;
    struct bytes kept;
    skein_assert(sessions_open(&one) == 0 && sessions_open(&other) == 0);
    for (uint32_t copy = 0; copy < 2; copy++)
        skein_assert(take(one, 1, SESSIONS_OPEN, 8000, 0) == 0);
    skein_assert(take(other, 2, SESSIONS_OPEN, 8000, 0) == 0);
    skein_assert(sessions_checksum(one) != sessions_checksum(other) && one->soonest_ms == 9000);
    skein_assert(sessions_take_checked(one, 1, 1, 1, 9000, &kept) == -SKEIN_ESESSION);
    skein_assert(take(one, 1, 1, 0, 9000) == -SKEIN_ESESSION && one->soonest_ms == UINT64_MAX);

    /* Two copies of a write may have been resolved differently. */
    sessions_compare(other, 0);
    sessions_set_resolver(other, &resolver);
    skein_assert(take(other, 2, 1, 5, 0) == 1);
    sessions_keep(other, "", 0);
    skein_assert(take(other, 2, 1, 6, 0) == 0);
    uint32_t sum = sessions_checksum(other);
    (void)txn_record_add(&other->locks, (struct txn_id){1, 1}, ++other->locks.ticket_count);
    skein_assert(sessions_checksum(other) != sum);
    sessions_close(one);
    sessions_close(other);
}

CASE(edition_on_demand, 3)
CASE(status_messages, 2)
CASE(key_is_missing, 1)
CASE(interval_begins, 1)
CASE(machine_persists, 1)
CASE(marks_are_dropped, 1)
CASE(backups_take_turns, 1)
CASE(sessions_expire, 1)
CASE(own_key_is_rotated, 1)
CASE(checkpoints_are_spread, 1)
CASE(small_files, 1)
CASE(restart_wakes_leader, 2)

int
cases_upkeep(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_edition_on_demand),  cmocka_unit_test(test_status_messages),
        cmocka_unit_test(test_key_is_missing),     cmocka_unit_test(test_interval_begins),
        cmocka_unit_test(test_machine_persists),   cmocka_unit_test(test_marks_are_dropped),
        cmocka_unit_test(test_backups_take_turns), cmocka_unit_test(test_sessions_expire),
        cmocka_unit_test(test_own_key_is_rotated), cmocka_unit_test(test_checkpoints_are_spread),
        cmocka_unit_test(test_small_files),        cmocka_unit_test(test_restart_wakes_leader)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
