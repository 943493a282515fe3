/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: what an event can start does not wait for a timer, and a node with nothing to do wakes and
 * sends no more than it must.
 */
#include "tests/scenario/fixture/replicas.h"

#include "peer/durations.h"
#include "replica/replica.h"

static struct skein_scope scope;

static void
stop_ticking(struct replica *replica)
{
    replica->host->options.tick_ns = 60 * SECOND_NS;
    sleep_ms(FIXTURE_TICK_MS + 1);
}

static void
write_once(void *replica)
{
    EXPECT(fixture_write(replica, 1, 4) == 0);
}

/* One write to each of the three groups. **Returns** how often the log of @origin was synced. */
static uint64_t
syncs_of_wave(struct replica *origin, uint64_t patience_ms, struct replica_call calls[3])
{
    struct wal_stats before, after;
    wal_stats(origin->host->wal, &before);
    for (uint32_t i = 0; i < 3; i++)
        calls[i] = (struct replica_call){replica_group(origin, i), REPLICA_WRITE,
                                         .command = bytes_borrow("x", 1)};
    replica_submit_any(calls, 3, skein_deadline_in(patience_ms * MS_NS));
    sleep_ms(2);
    wal_stats(origin->host->wal, &after);
    for (uint32_t i = 0; i < 3; i++)
        bytes_unref(&calls[i].reply);
    return after.writes - before.writes;
}

static struct wire_writer late_append;
static struct test_cluster *late_cluster;

static void
deliver_late(void *unused)
{
    EXPECT(skein_sleep(skein_deadline_in(MS_NS / 2)) == 0);
    fixture_inject(late_cluster, 3, 1, &late_append);
    fixture.passes = NULL;
}

/* The next entry of node 3 reaches node 1 later than the others. */
static bool
delay_append(uint32_t from, uint32_t to, struct bytes message)
{
    if (from != 3 || to != 1 || fixture_raft_count(message, RAFT_APPEND) == 0)
        return true;
    if (late_append.count > 0) /* on a connection, its commit notice could not overtake it */
        return false;
    wire_put_raw(&late_append, message.data, message.count);
    EXPECT(skein_spawn(&scope, "late", deliver_late, NULL, SKEIN_STACK_LARGE) == 0);
    return false;
}

/* The origin of a wave logs the entries of all leaders with one sync, but does not wait long. */
REPLICA_SCENARIO(wave_shares_a_sync, 3)
{
    struct replica_call calls[3];
    cluster->group_count = 3;
    fixture_start_all(cluster);
    struct replica *origin = fixture_replica(cluster, 1);
    for (uint32_t group = 0; group < 3; group++) {
        for (uint32_t leader; (leader = replica_leader(replica_group(origin, group))) != group + 1;
             sleep_ms(FIXTURE_TICK_MS))
            if (leader)
                (void)!replica_transfer(replica_group(fixture_replica(cluster, leader), group),
                                        group + 1, fixture_why);
    }
    (void)syncs_of_wave(origin, 100, calls); /* the first forwards only fetch a token */
    late_cluster = cluster;
    /* The simulated machine now and then delays an entry by more than the origin waits. */
    uint32_t shared_count = 0;
    for (uint32_t i = 0; i < 10; i++) {
        sleep_ms(3 * FIXTURE_TICK_MS + i);
        skein_scope_init(&scope);
        fixture.passes = delay_append;
        shared_count += syncs_of_wave(origin, 100, calls) == 1;
        skein_scope_join(&scope);
    }
    EXPECT_IN(shared_count, 5, 10);
    wire_writer_deinit(&late_append);
    sleep_ms(3 * FIXTURE_TICK_MS);
    fixture_mute(3);
    (void)syncs_of_wave(origin, 5, calls);
    EXPECT(calls[0].status == 0 && calls[1].status == 0 && calls[2].status < 0);
    fixture_mute(0);
}

static void
stop_first(void *cluster)
{
    test_stop(cluster, 1);
}

REPLICA_SCENARIO(stop_hands_over, 3)
{
    fixture_start_led_by(cluster, 1);
    stop_ticking(fixture_replica(cluster, 1));
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "stop", stop_first, cluster, SKEIN_STACK_LARGE) == 0);
    sleep_ms(5);
    EXPECT(fixture_leads(cluster, 2) || fixture_leads(cluster, 3));
    skein_scope_join(&scope);
}

/* A split or a move waits for it, so a partition takes each step when the last one is applied. */
REPLICA_SCENARIO(partition_changes_members, 3)
{
    const struct replica_change change = test_change_of(cluster, REPLICA_DEMOTE, TEST_NODES(3));
    fixture_start_led_by(cluster, 1);
    struct replica *leader = fixture_replica(cluster, 1);
    leader->host->options.is_partition = true;
    stop_ticking(leader);
    (void)test_begin(cluster, 1, &change);
    sleep_ms(10);
    EXPECT(leader->change.status.state == REPLICA_CHANGE_DONE);
}

static void
tune_long_timeout(struct replica_options *options)
{
    options->election_ticks = 100;
}

/* While all its groups sleep, a host is ticked only for its beats. */
REPLICA_SCENARIO(sleeping_host, 1)
{
    fixture.tune = tune_long_timeout;
    cluster->quiesce_ticks = 2;
    fixture_start_all(cluster);
    sleep_ms(2000);
    const uint64_t turns = fixture_host()->turns;
    sleep_ms(100 * FIXTURE_TICK_MS);
    EXPECT_IN(fixture_host()->turns - turns, 1, 30);
}

static struct driver *driver;

static void
tune_shared_driver(struct replica_options *options)
{
    options->driver = driver;
    options->no_metrics = true;
}

/* Dormant hosts send no beats, so it is a waiting request that has a silent leader replaced. */
REPLICA_SCENARIO(request_wakes_a_dormant_follower, 3)
{
    uint64_t times;
    driver = replica_driver_open();
    fixture.tune = tune_shared_driver;
    cluster->quiesce_ticks = 2;
    fixture_start_led_by(cluster, 1);
    sleep_ms(2000);
    EXPECT(replica_driver_is_dormant(fixture_replica(cluster, 2)));
    fixture_mute(1);
    const uint64_t begun_ms = clock_ms();
    EXPECT(test_read(cluster, 2, 1, &times) == 0);
    EXPECT_IN(clock_ms() - begun_ms, FIXTURE_TIMEOUT_MS, 10 * FIXTURE_TIMEOUT_MS);
    test_stop_all(cluster);
    replica_driver_close(driver);
}

/* Nodes that started at different times still have one exchange of status messages in a period,
 * also after the clock was set back. */
REPLICA_SCENARIO(dormant_nodes_keep_one_rhythm, 3)
{
    const struct fixture_traffic *sent = &fixture.sent[1][ENVELOPE_STATUS_MSG];
    struct driver *drivers[3];
    fixture.tune = tune_shared_driver;
    cluster->quiesce_ticks = 2;
    for (uint32_t i = 0; i < 3; i++, sleep_ms(3000)) {
        driver = drivers[i] = replica_driver_open();
        fixture_start(cluster, i + 1);
    }
    struct replica *leader = fixture_replica(cluster, fixture_start_all(cluster));
    const uint64_t seen_ns = skein_now_ns();
    for (uint32_t i = 0; i < 2; i++) {
        const uint64_t count = sent->count;
        sleep_ms(10 * PEER_DORMANT_NS / MS_NS);
        EXPECT_IN(sent->count - count, 2 * 9, 2 * 11);
        fixture_host()->wall_offset_ns -= (int64_t)(3604 * SECOND_NS);
    }
    EXPECT(replica_driver_was_dormant(leader, seen_ns));
    test_stop_all(cluster);
    for (uint32_t i = 0; i < 3; i++)
        replica_driver_close(drivers[i]);
}

/* In each tick, all groups share one message of heartbeats and one of answers. */
REPLICA_SCENARIO(heartbeats_share_messages, 2)
{
    const struct fixture_traffic *sent = &fixture.sent[1][ENVELOPE_RAFT];
    cluster->group_count = 6;
    fixture_start_all(cluster);
    const uint64_t count = sent->count;
    fixture_host()->sink.level = OBS_DEBUG;
    sleep_ms(50 * FIXTURE_TICK_MS);
    EXPECT(logged_count("message dropped") == 0);
    EXPECT_IN(sent->count - count, 49, 2 * 51);
}

/* The connections of a leader that falls silent may stay open. */
REPLICA_SCENARIO(silence_wakes_followers, 3)
{
    cluster->quiesce_ticks = 2;
    fixture_start_led_by(cluster, 1);
    sleep_ms(2000);
    EXPECT(!fixture_replica(cluster, 2)->awake && !fixture_replica(cluster, 3)->awake);
    fixture_mute(1);
    sleep_ms(8 * FIXTURE_TIMEOUT_MS);
    EXPECT(fixture_leads(cluster, 2) || fixture_leads(cluster, 3));
}

static int
refuse_send(struct replica_link *link, uint32_t to, struct bytes message)
{
    return -SKEIN_EAGAIN;
}

/* Raft hears at once that the link has dropped an append, and does not send further ones. */
REPLICA_SCENARIO(dropped_append_is_reported, 2)
{
    fixture_start_led_by(cluster, 1);
    struct replica_link *link = fixture_replica(cluster, 1)->host->link;
    struct replica_link_ops *ops = (struct replica_link_ops *)(uintptr_t)link->ops;
    const struct replica_link_ops working = *ops;
    ops->send = ops->send_ahead = refuse_send;
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "write", write_once, fixture_replica(cluster, 1),
                       SKEIN_STACK_SMALL) == 0);
    sleep_ms(2 * FIXTURE_TICK_MS);
    const struct raft_status status = test_status(cluster, 1).raft;
    const uint64_t follower = fixture_replica(cluster, 2)->host->raft_id;
    EXPECT(raft_status_peer(&status, follower)->state == RAFT_PROBE);
    *ops = working;
    skein_scope_join(&scope);
}

#define PIECE_ENTRY_BYTES 2500
static uint32_t piece_count;

static bool
counts_pieces(uint32_t from, uint32_t to, struct bytes message)
{
    if (message.count >= PIECE_ENTRY_BYTES && fixture_raft_count(message, RAFT_APPEND) > 0) {
        struct envelope_rafts items;
        struct bytes encoded;
        uint32_t group, large_count = 0;
        EXPECT(envelope_open_raft(&items, message) == 0);
        for (uint32_t left = fixture_raft_count(message, RAFT_APPEND); left > 0; left--) {
            EXPECT(envelope_next_raft(&items, &group, &encoded) >= 0);
            large_count += encoded.count >= PIECE_ENTRY_BYTES;
        }
        EXPECT(large_count == 1);
        piece_count++;
    }
    return true;
}

/* A piece of a catch-up is acknowledged without waiting for the next one to cross the line. */
REPLICA_SCENARIO(catch_up_pieces_travel_apart, 3)
{
    uint32_t leader = fixture_start_all(cluster), follower = leader % 3 + 1;
    test_stop(cluster, follower);
    for (uint32_t id = 0; id < 20; id++)
        EXPECT(fixture_write(fixture_replica(cluster, leader), id, PIECE_ENTRY_BYTES) == 0);
    sleep_ms(2 * FIXTURE_TICK_MS);
    piece_count = 0;
    fixture.passes = counts_pieces;
    fixture_start(cluster, follower);
    fixture_await(cluster, fixture_has_caught_up, follower);
    EXPECT(piece_count > 2);
}
