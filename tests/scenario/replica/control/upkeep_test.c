/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a replica's background work begins when it is due: waking a leader, checkpoints, backups
 * and the expiry of sessions.
 */
#include "skein/version.h"
#include "tests/scenario/fixture/replicas.h"

#include "replica/control.h"
#include "replica/snapshot/backup.h"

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
    envelope_put_status_msg(&out, &(struct envelope_status_msg){.edition = edition_known(host),
                                                                .release = SKEIN_VERSION_NUMBER});
    host->schedule.is_dormant = true;
    status_msg_on_message(host, 2, bytes_borrow(out.data, out.count));
    host->schedule.is_dormant = false;
    wire_writer_deinit(&out);
    EXPECT(!raft_asleep(leader->raft));
}

REPLICA_SCENARIO(key_is_missing, 1)
{
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    replica->roster = *members_roster(replica);
    memset(&replica->roster.peers->key, 1, sizeof replica->roster.peers->key);
    EXPECT_IN(fixture_await(cluster, fixture_has_failed, 1), 0, FIXTURE_TICK_MS + 1);
    EXPECT_HAS(fixture_why, "the member list has a key for node 1");
}

static bool
has_checkpoint(struct test_cluster *cluster, uint64_t index)
{
    return fixture_replica(cluster, 1)->checkpoint.index == index;
}

/* The first entry after a checkpoint is enough to start the wait for the next. */
REPLICA_SCENARIO(interval_begins, 1)
{
    cluster->checkpoint_interval_ns = 300 * MS_NS;
    struct replica *replica = fixture_replica(cluster, fixture_start_all(cluster));
    sleep_ms(1000);
    fixture_checkpoint(cluster, 1);
    sleep_ms(10);
    test_write_ids(cluster, 1, 0, 1);
    EXPECT_IN(fixture_await(cluster, has_checkpoint, replica->applied_index), 200, 350);
}

static void
claim(void *replica)
{
    EXPECT(replica_backup_claim(replica, skein_deadline_in(10 * MS_NS)) == 0);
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
has_one_original(struct bytes command, bool is_borrowed, uint32_t *out_checksum)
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
