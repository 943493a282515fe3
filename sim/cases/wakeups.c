/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: what an event can start does not wait for a timer, and a node with nothing to do wakes and
 * sends no more than it must.
 */
#include "sim/cases/cases.h"

static struct skein_scope scope;

static void
stop_ticking(struct replica *replica)
{
    replica->host->options.tick_ns = 60 * SIM_SECOND;
    case_sleep(CASE_TICK_MS + 1);
}

static void
write_once(void *replica)
{
    skein_assert(case_write(replica, 1, 4) == 0);
}

static void
write_many(void *replica)
{
    struct replica_call calls[20];
    for (size_t i = 0; i < BASE_COUNT_OF(calls); i++)
        calls[i] = (struct replica_call){replica, REPLICA_WRITE, .command = bytes_borrow("x", 1)};
    replica_submit_all(calls, BASE_COUNT_OF(calls), SKEIN_NEVER);
    for (size_t i = 0; i < BASE_COUNT_OF(calls); i++)
        bytes_unref(&calls[i].reply);
}

/* The writes to several Raft groups go in waves. */
static void
waves(struct test_cluster *cluster)
{
    cluster->group_count = 2;
    struct replica *replica = case_replica(cluster, case_start_all(cluster));
    stop_ticking(replica);
    /* The next one leaves as soon as the writers of the last are back. */
    case_delay(BACKEND_WRITE, ".wal", 10);
    uint64_t begun_ms = case_now_ms();
    for (uint32_t i = 0; i < 20; i++)
        write_once(replica);
    CASE_IN(case_now_ms() - begun_ms, 200, 220);

    /* If they stay away, it waits as long as the last one took. */
    case_delay(BACKEND_WRITE, ".wal", 2);
    case_sleep(1500);
    begun_ms = case_now_ms();
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "many", write_many, replica, SKEIN_STACK_LARGE) == 0);
    case_sleep(1);
    write_once(replica);
    skein_scope_join(&scope);
    CASE_IN(case_now_ms() - begun_ms, 4, 8);
}

/* A wave of few but large writes takes long too, and the next one must not overtake it. */
static void
large_waves(struct test_cluster *cluster)
{
    struct group_commit commit;
    struct group_commit_write large = {0}, late = {0};
    group_commit_init(&commit);
    (void)group_commit_hold(&commit, &large, 200000);
    group_commit_release(&commit, 0, NULL);
    (void)group_commit_hold(&commit, &late, 1);
    CASE_IN(group_commit_due_ns(&commit), 6 * SIM_MS, 7 * SIM_MS);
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
    replica_submit_any(calls, 3, skein_deadline_in(patience_ms * SIM_MS));
    case_sleep(2);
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
    skein_assert(skein_sleep(skein_deadline_in(SIM_MS / 2)) == 0);
    case_inject(late_cluster, 3, 1, &late_append);
}

/* The next entry of node 3 reaches node 1 later than the others. */
static bool
delay_append(uint32_t from, uint32_t to, struct bytes message)
{
    if (from != 3 || to != 1 || case_raft_count(message, RAFT_APPEND) == 0)
        return true;
    wire_put_raw(&late_append, message.data, message.count);
    skein_assert(skein_spawn(&scope, "late", deliver_late, NULL, SKEIN_STACK_LARGE) == 0);
    case_state.passes = NULL;
    return false;
}

/* The origin of a wave logs the entries of all leaders with one sync, but does not wait long. */
static void
wave_shares_a_sync(struct test_cluster *cluster)
{
    struct replica_call calls[3];
    cluster->group_count = 3;
    case_start_all(cluster);
    struct replica *origin = case_replica(cluster, 1);
    for (uint32_t group = 0; group < 3; group++) {
        for (uint32_t leader; (leader = replica_leader(replica_group(origin, group))) != group + 1;
             case_sleep(CASE_TICK_MS))
            if (leader)
                (void)!replica_transfer(replica_group(case_replica(cluster, leader), group),
                                        group + 1, case_why);
    }
    (void)syncs_of_wave(origin, 100, calls); /* the first forwards only fetch a token */
    late_cluster = cluster;
    /* The simulated machine now and then delays an entry by more than the origin waits. */
    uint32_t shared_count = 0;
    for (uint32_t i = 0; i < 10; i++) {
        case_sleep(3 * CASE_TICK_MS + i);
        skein_scope_init(&scope);
        case_state.passes = delay_append;
        shared_count += syncs_of_wave(origin, 100, calls) == 1;
        skein_scope_join(&scope);
    }
    CASE_IN(shared_count, 5, 10);
    wire_writer_deinit(&late_append);
    case_sleep(3 * CASE_TICK_MS);
    case_mute(3);
    (void)syncs_of_wave(origin, 5, calls);
    skein_assert(calls[0].status == 0 && calls[1].status == 0 && calls[2].status < 0);
    case_mute(0);
}

static void
stop_first(void *cluster)
{
    test_stop(cluster, 1);
}

static void
stop_hands_over(struct test_cluster *cluster)
{
    case_start_led_by(cluster, 1);
    stop_ticking(case_replica(cluster, 1));
    skein_scope_init(&scope);
    skein_assert(skein_spawn(&scope, "stop", stop_first, cluster, SKEIN_STACK_LARGE) == 0);
    case_sleep(5);
    skein_assert(case_leads(cluster, 2) || case_leads(cluster, 3));
    skein_scope_join(&scope);
}

/* A split or a move waits for it, so a partition takes each step when the last one is applied. */
static void
partition_changes_members(struct test_cluster *cluster)
{
    const struct replica_change change = test_change_of(cluster, REPLICA_DEMOTE, TEST_NODES(3));
    case_start_led_by(cluster, 1);
    struct replica *leader = case_replica(cluster, 1);
    leader->host->options.is_partition = true;
    stop_ticking(leader);
    (void)test_begin(cluster, 1, &change);
    case_sleep(10);
    skein_assert(leader->change.status.state == REPLICA_CHANGE_DONE);
}

static void
tune_partition(struct replica_options *options)
{
    options->is_partition = options->node == 3;
}

static bool
loses_admission(uint32_t from, uint32_t to, struct bytes message)
{
    return to != 3 || message.data[0] != ENVELOPE_RAFT;
}

/* A partition's new replica asks often at first, and reports its edition each time. */
static void
partition_joins(struct test_cluster *cluster)
{
    const struct case_traffic *sent = case_state.sent[3];
    case_state.tune = tune_partition;
    case_start_led_by(cluster, 1);
    test_stop(cluster, 3);
    test_empty(cluster, 3);
    case_state.passes = loses_admission;
    case_start(cluster, 3);
    const struct host *host = case_replica(cluster, 3)->host;
    while (host->identity.state != BOOTSTRAP_JOINING)
        case_sleep(1);
    for (uint32_t round = 0; round < 2; round++) {
        case_sleep(1);
        const uint64_t due_ns = host->next_gossip_ns,
                       status_msg_count = sent[ENVELOPE_STATUS_MSG].count;
        skein_assert(due_ns < skein_deadline_in(250 * SIM_MS));
        skein_assert(skein_sleep(due_ns + 1000) == 0 &&
                     sent[ENVELOPE_STATUS_MSG].count > status_msg_count);
    }
}

static bool
loses_replies(uint32_t from, uint32_t to, struct bytes message)
{
    return message.data[0] != ENVELOPE_FORWARD_REPLY;
}

/* A shard polls while a request waits for a peer, and stops that once the caller has given up. */
static void
polling_ends(struct test_cluster *cluster)
{
    const uint32_t id = 1;
    struct bytes reply;
    case_start_led_by(cluster, 1);
    struct replica *follower = case_replica(cluster, 2);
    test_write_ids(cluster, 2, 0, 1);
    case_state.passes = loses_replies;
    skein_assert(replica_submit(follower, REPLICA_WRITE, bytes_borrow(&id, sizeof id),
                                skein_deadline_in(100 * SIM_MS), &reply) == -SKEIN_EUNKNOWN);
    case_sleep(CASE_TICK_MS + 1);
    skein_assert(!follower->awaits);
}

static void
tune_long_timeout(struct replica_options *options)
{
    options->election_ticks = 100;
}

/* While all its groups sleep, a host is ticked only for its beats. */
static void
sleeping_host(struct test_cluster *cluster)
{
    case_state.tune = tune_long_timeout;
    cluster->quiesce_ticks = 2;
    case_start_all(cluster);
    case_sleep(2000);
    const uint64_t turns = case_state.host->turns;
    case_sleep(100 * CASE_TICK_MS);
    CASE_IN(case_state.host->turns - turns, 1, 30);
}

static struct driver *driver;

static void
tune_shared_driver(struct replica_options *options)
{
    options->driver = driver;
    options->no_metrics = true;
}

/* Dormant hosts send no beats, so it is a waiting request that has a silent leader replaced. */
static void
request_wakes_a_dormant_follower(struct test_cluster *cluster)
{
    uint64_t times;
    driver = replica_driver_open();
    case_state.tune = tune_shared_driver;
    cluster->quiesce_ticks = 2;
    case_start_led_by(cluster, 1);
    case_sleep(2000);
    skein_assert(replica_driver_is_dormant(case_replica(cluster, 2)));
    case_mute(1);
    const uint64_t begun_ms = case_now_ms();
    skein_assert(test_read(cluster, 2, 1, &times) == 0);
    CASE_IN(case_now_ms() - begun_ms, CASE_TIMEOUT_MS, 10 * CASE_TIMEOUT_MS);
    test_stop_all(cluster);
    replica_driver_close(driver);
}

/* Nodes that started at different times still have one exchange of status messages in a period,
 * also after the clock was set back. */
static void
dormant_nodes_keep_one_rhythm(struct test_cluster *cluster)
{
    const struct case_traffic *sent = &case_state.sent[1][ENVELOPE_STATUS_MSG];
    struct driver *drivers[3];
    case_state.tune = tune_shared_driver;
    cluster->quiesce_ticks = 2;
    for (uint32_t i = 0; i < 3; i++, case_sleep(3000)) {
        driver = drivers[i] = replica_driver_open();
        case_start(cluster, i + 1);
    }
    struct replica *leader = case_replica(cluster, case_start_all(cluster));
    const uint64_t seen_ns = skein_now_ns();
    for (uint32_t i = 0; i < 2; i++) {
        const uint64_t count = sent->count;
        case_sleep(10 * BEAT_DORMANT_NS / SIM_MS);
        CASE_IN(sent->count - count, 2 * 9, 2 * 11);
        case_state.host->wall_offset_ns -= (int64_t)(3604 * SIM_SECOND);
    }
    skein_assert(replica_driver_was_dormant(leader, seen_ns));
    test_stop_all(cluster);
    for (uint32_t i = 0; i < 3; i++)
        replica_driver_close(drivers[i]);
}

/* In each tick, all groups share one message of heartbeats and one of answers. */
static void
heartbeats_share_messages(struct test_cluster *cluster)
{
    const struct case_traffic *sent = &case_state.sent[1][ENVELOPE_RAFT];
    cluster->group_count = 6;
    case_start_all(cluster);
    const uint64_t count = sent->count;
    case_state.host->sink.level = OBS_DEBUG;
    case_sleep(50 * CASE_TICK_MS);
    skein_assert(test_log_count("message dropped") == 0);
    CASE_IN(sent->count - count, 49, 2 * 51);
}

/* The connections of a leader that falls silent may stay open. */
static void
silence_wakes_followers(struct test_cluster *cluster)
{
    cluster->quiesce_ticks = 2;
    case_start_led_by(cluster, 1);
    case_sleep(2000);
    skein_assert(!case_replica(cluster, 2)->awake && !case_replica(cluster, 3)->awake);
    case_mute(1);
    case_sleep(8 * CASE_TIMEOUT_MS);
    skein_assert(case_leads(cluster, 2) || case_leads(cluster, 3));
}

static int
refuse_send(struct replica_link *link, uint32_t to, struct bytes message)
{
    return -SKEIN_EAGAIN;
}

/* Raft hears at once that the link has dropped an append, and does not send further ones. */
static void
dropped_append_is_reported(struct test_cluster *cluster)
{
    case_start_led_by(cluster, 1);
    struct replica_link *link = case_replica(cluster, 1)->host->link;
    struct replica_link_ops *ops = (struct replica_link_ops *)(uintptr_t)link->ops;
    const struct replica_link_ops working = *ops;
    ops->send = ops->send_ahead = refuse_send;
    skein_scope_init(&scope);
    skein_assert(
        skein_spawn(&scope, "write", write_once, case_replica(cluster, 1), SKEIN_STACK_SMALL) == 0);
    case_sleep(2 * CASE_TICK_MS);
    const struct raft_status status = test_status(cluster, 1).raft;
    const uint64_t follower = case_replica(cluster, 2)->host->raft_id;
    skein_assert(raft_status_peer(&status, follower)->state == RAFT_PROBE);
    *ops = working;
    skein_scope_join(&scope);
}

CASE(waves, 1)
CASE(large_waves, 1)
CASE(wave_shares_a_sync, 3)
CASE(stop_hands_over, 3)
CASE(partition_changes_members, 3)
CASE(partition_joins, 3)
CASE(polling_ends, 3)
CASE(sleeping_host, 1)
CASE(request_wakes_a_dormant_follower, 3)
CASE(dormant_nodes_keep_one_rhythm, 3)
CASE(heartbeats_share_messages, 2)
CASE(silence_wakes_followers, 3)
CASE(dropped_append_is_reported, 2)

int
cases_wakeups(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_waves),
                                       cmocka_unit_test(test_large_waves),
                                       cmocka_unit_test(test_wave_shares_a_sync),
                                       cmocka_unit_test(test_stop_hands_over),
                                       cmocka_unit_test(test_partition_changes_members),
                                       cmocka_unit_test(test_partition_joins),
                                       cmocka_unit_test(test_polling_ends),
                                       cmocka_unit_test(test_sleeping_host),
                                       cmocka_unit_test(test_request_wakes_a_dormant_follower),
                                       cmocka_unit_test(test_dormant_nodes_keep_one_rhythm),
                                       cmocka_unit_test(test_heartbeats_share_messages),
                                       cmocka_unit_test(test_silence_wakes_followers),
                                       cmocka_unit_test(test_dropped_append_is_reported)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
