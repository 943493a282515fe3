/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a replica's background work begins when it is due and leaves its records right: raising the
 * edition, status messages, keys, checkpoints, backups and the expiry of sessions.
 */
#include "tests/scenario/fixture/replicas.h"

#include "replica/control.h"
#include "replica/snapshot/backup.h"

/* The edition of control commands comes only on demand, and then at once, even in a group that
 * sleeps. */
REPLICA_SCENARIO(edition_on_demand, 3)
{
    cluster->quiesce_ticks = 5;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    sleep_ms(2000);
    EXPECT(raft_asleep(leader->raft));
    leader->edition.log = REPLICA_EDITION_KEYS;
    leader->next_edition_ns = 0;
    edition_tick(leader, skein_now_ns());
    EXPECT(!fixture_take_signal(leader) && leader->next_edition_ns > skein_now_ns());
    control_want_edition(leader);
    EXPECT(fixture_take_signal(leader) && !raft_asleep(leader->raft));
    edition_tick(leader, skein_now_ns());
    EXPECT(leader->ready);
    sleep_ms(FIXTURE_TICK_MS);
    EXPECT(leader->edition.log == REPLICA_EDITION_CONTROL);
}

/* A peer that has restarted learns of a dormant leader without an election. */
REPLICA_SCENARIO(restart_wakes_leader, 2)
{
    struct wire_writer out = {0};
    cluster->quiesce_ticks = 5;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    struct host *host = leader->host;
    sleep_ms(2000);
    EXPECT(raft_asleep(leader->raft) && !host->schedule.is_dormant);
    host_peer(host, 2)->has_status_msg = false;
    envelope_put_status_msg(&out, &(struct envelope_status_msg){.edition = edition_known(host)});
    host->schedule.is_dormant = true;
    status_msg_on_message(host, 2, bytes_borrow(out.data, out.count));
    host->schedule.is_dormant = false;
    wire_writer_deinit(&out);
    EXPECT(!raft_asleep(leader->raft));
}

/* Status messages carry the clock and a shortage. A leader looks for a node of higher priority once
 * in an election timeout. */
REPLICA_SCENARIO(status_messages, 2)
{
    cluster->ranks[0] = cluster->ranks[1] = 2;
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    struct host *host = leader->host;
    struct peer *peer = host_peer(host, 2);
    EXPECT_IN((uint64_t)(peer->clock_offset_ms - host->steady_clock.offset_ms + 10), 0, 20);
    replica_report_shortage(leader, 1);
    EXPECT(host->schedule.is_signalled);
    uint64_t later_ns = skein_now_ns() + SIM_SECOND;
    status_msg_yield(leader, later_ns);
    peer->rank = 1;
    status_msg_yield(leader, later_ns + (FIXTURE_TIMEOUT_MS - 1) * SIM_MS);
    EXPECT(logged_count("higher priority") == 0);
    (void)fixture_take_signal(leader);
    status_msg_yield(leader, later_ns + FIXTURE_TIMEOUT_MS * SIM_MS);
    EXPECT(logged_count("higher priority") == 1 && leader->ready);
}

REPLICA_SCENARIO(key_is_missing, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    replica->roster = *members_roster(replica);
    memset(&replica->roster.peers->key, 1, sizeof replica->roster.peers->key);
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 0, FIXTURE_TICK_MS + 1);
    EXPECT_HAS(fixture_why, "the member list has a key for node 1");
}

/* A leader that has a new key records it, and leaves time for reading the result of that change. */
REPLICA_SCENARIO(own_key_is_rotated, 1)
{
    static const struct replica_keys own = {{{1}}, {{2}}};
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    struct host *host = replica->host;
    struct roster peers = {0};
    host->link->keys = &own;
    host->options.ticket = bytes_borrow("lent", 4);
    keys_init(host);
    EXPECT(host->options.ticket.count == 0 && host->keys.ticket.count == 4);
    EXPECT(skein_public_key_equal(&host->keys.given.peers->key, &own.key));
    replica->roster = host->configured;
    replica->edition.log = REPLICA_EDITION_KEYS;
    keys_tick(host, skein_now_ns());
    EXPECT(skein_public_key_equal(&replica->change.target.peers->key, &own.key));
    keys_tick(host, skein_now_ns());
    replica->change.status.state = REPLICA_CHANGE_DONE;
    EXPECT(!keys_may_change(host));
    /* A node that is catching up keeps the peers of its options. */
    replica->phase = REPLICA_JOINING;
    replica->removal.was_member = false;
    keys_complete(host, &peers);
    replica->phase = REPLICA_RUNNING;
    EXPECT(peers.count == 1);
    test_cut(cluster, 1);
}

static bool
has_checkpoint(struct test_cluster *cluster, uint64_t index)
{
    return fixture_replica(cluster, 1)->checkpoint.index == index;
}

/* The first entry after a checkpoint is enough to start the wait for the next. */
REPLICA_SCENARIO(interval_begins, 1)
{
    cluster->checkpoint_interval_ns = 300 * SIM_MS;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    sleep_ms(1000);
    fixture_checkpoint(cluster, 1);
    sleep_ms(10);
    test_write_ids(cluster, 1, 0, 1);
    EXPECT_IN(fixture_await(cluster, has_checkpoint, replica->applied_index), 200, 350);
}

/* Neighbors on one driver take their checkpoints after half to three halves of the growth, and the
 * pace of a file begins with the log's present count of writes. */
REPLICA_SCENARIO(checkpoints_are_spread, 1)
{
    struct checkpoint_pace pace;
    struct wal_stats stats;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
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
    EXPECT(due_counts[0] == 0 && due_counts[1] < due_counts[2] && due_counts[3] == 100);
    checkpoint_pace_init(&pace, replica, skein_now_ns());
    wal_stats(host->wal, &stats);
    EXPECT(pace.disk.log_write_count == stats.writes);
}

/* It restarts the count of bytes and of time, and makes an older file useless. */
REPLICA_SCENARIO(machine_persists, 1)
{
    struct checkpoint_info info;
    cluster->persists = true;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    const struct replica_checkpoint *checkpoint = &replica->checkpoint;
    replica->checkpoint.wanted = true;
    fixture_checkpoint(cluster, 1);
    test_write_ids(cluster, 1, 0, 1);
    uint64_t begun_ns = skein_now_ns();
    checkpoint_describe(replica, &info);
    EXPECT(persist_take(replica, &info) == 0 && checkpoint->begun_ns >= begun_ns);
    EXPECT(checkpoint->covered_log_bytes == checkpoint->log_bytes);
    EXPECT(checkpoint->file_index != 0);
    fixture_checkpoint(cluster, 1);
    EXPECT(checkpoint->file_index == 0 && fixture_file_count(fixture_path(1, ""), ".skc") == 0);
}

/* The marks of the log's size go with their entries. */
REPLICA_SCENARIO(marks_are_dropped, 1)
{
    cluster->keep_log_bytes = 1 << 20;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    fixture_checkpoint(cluster, 1);
    EXPECT(replica->checkpoint.mark_count > 0);
    control_compact(replica);
    EXPECT(replica->checkpoint.mark_count == 0);
}

/* The identity remembers a shared log, and the usual absence of a mark leaves no message. */
REPLICA_SCENARIO(small_files, 1)
{
    const struct host *host = fixture_replica(cluster, fixture_start_all(cluster))->host;
    struct identity identity = host->identity, stored;
    identity.shares_log = true;
    EXPECT(identity_write("/test", &identity) == 0);
    EXPECT(identity_read("/test", &stored, fixture_why) == 0 && stored.shares_log);
    EXPECT(foreign_cluster_check_yield("/test", identity.map.cluster, fixture_why) == 0 &&
           !fixture_why[0]);
}

static void
claim(void *replica)
{
    EXPECT(replica_backup_claim(replica, skein_deadline_in(10 * SIM_MS)) == 0);
    replica_backup_unclaim(replica);
}

/* Each backup captures the state of its own beginning, and the next one follows without a delay. */
REPLICA_SCENARIO(backups_take_turns, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    for (uint32_t id = 0; id < 2; id++) {
        struct skein_scope scope;
        test_write_ids(cluster, 1, id, id + 1);
        EXPECT(replica_backup_claim(replica, SKEIN_NEVER) == 0);
        EXPECT(replica_backup_begin(replica) == 0);
        EXPECT(replica->checkpoint.claimed_index == replica->applied_index);
        sleep_ms(FIXTURE_TIMEOUT_MS);
        skein_scope_init(&scope);
        EXPECT(skein_spawn(&scope, "claim", claim, replica, SKEIN_STACK_LARGE) == 0);
        sleep_ms(1);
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
REPLICA_SCENARIO(sessions_expire, 1)
{
    static const struct replica_resolver_ops resolver = {.original_checksum = has_one_original};
    struct sessions *one, *other;
    struct bytes kept;
    EXPECT(sessions_open(&one) == 0 && sessions_open(&other) == 0);
    for (uint32_t copy = 0; copy < 2; copy++)
        EXPECT(take(one, 1, SESSIONS_OPEN, 8000, 0) == 0);
    EXPECT(take(other, 2, SESSIONS_OPEN, 8000, 0) == 0);
    EXPECT(sessions_checksum(one) != sessions_checksum(other) && one->soonest_ms == 9000);
    EXPECT(sessions_take_checked(one, 1, 1, 1, 9000, &kept) == -SKEIN_ESESSION);
    EXPECT(take(one, 1, 1, 0, 9000) == -SKEIN_ESESSION && one->soonest_ms == UINT64_MAX);

    /* Two copies of a write may have been resolved differently. */
    sessions_compare(other, 0);
    sessions_set_resolver(other, &resolver);
    EXPECT(take(other, 2, 1, 5, 0) == 1);
    sessions_keep(other, "", 0);
    EXPECT(take(other, 2, 1, 6, 0) == 0);
    uint32_t sum = sessions_checksum(other);
    (void)txn_record_add(&other->locks, (struct txn_id){1, 1}, ++other->locks.last_record_number);
    EXPECT(sessions_checksum(other) != sum);
    sessions_close(one);
    sessions_close(other);
}
