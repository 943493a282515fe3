/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a partition's replica gets its shard's part of the node's limits, follows a reload and the
 * policy's rate, is reported, and counts for the node's readiness. A poll of the root brings only
 * what is new. */
#include "cluster/partition/map/directory.h"
#include "cluster/partition/split/delta.h"
#include "raft/internal.h"
#include "replica/white_box.h"
#include "tests/scenario/fixture/partitions.h"

#define MIB (UINT64_C(1) << 20)

/* ---- limits ---- */

static uint64_t node_rate;

static void
reload(struct skein_partitions *node)
{
    struct partition_host *host = partition_api_shard(node)->host;
    struct replica_options options = host->options.replica;
    options.keep_log_bytes = 16 * MIB;
    options.snapshot_bytes_per_second = node_rate;
    partition_host_update(host, &options);
}

static void
set_move_rate(uint64_t rate)
{
    t.policy.move_bytes_per_second = rate;
    EXPECT(skein_partitions_set_policy(t.node, &t.policy, soon(), t.why) == 0);
    increment_all();
    sleep_ms(300);
}

PARTITION_SCENARIO(follow_limits, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0];
    const struct replica *replica = replica_on(holder, id);
    const struct host *host = replica->host;
    unsigned shard_count = partitions_of(holder)->shard_count;
    EXPECT(host->options.checkpoint_log_bytes >> 10 == 8 / shard_count);
    for (node_rate = 40 * MIB; node_rate >= 20 * MIB; node_rate /= 2) {
        (void)run_on(holder, reload);
        set_move_rate(0);
        EXPECT(host->options.keep_log_bytes == 16 * MIB / shard_count);
        EXPECT(host->snapshot_throttle.bytes_per_second == node_rate);
    }
    EXPECT(replica->raft->pace_tick_bytes == 0);

    /* While it moves, the log is replayed at the policy's rate, and at most at 10 MiB/s. */
    set_running(9 - holder, false);
    EXPECT(skein_partitions_move(t.node, id, holder, 9 - holder, soon(), t.why) == 0);
    for (uint64_t rate = 5 * MIB; rate <= 20 * MIB; rate *= 4) {
        set_move_rate(rate);
        uint64_t replayed = replica->raft->pace_tick_bytes * (SECOND_NS / host->options.tick_ns);
        EXPECT(host->snapshot_throttle.bytes_per_second == rate);
        EXPECT(replayed / MIB == (rate < 10 * MIB ? rate : 10 * MIB) / MIB);
    }
    set_move_rate(1);
    EXPECT(replica->raft->pace_tick_bytes > 0); /* 0 would mean no limit */
}

/* A leader that was just elected probably replaces one that is failing, so it keeps the lead for a
 * second. */
PARTITION_SCENARIO(hand_back_slowly, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t leader = move_away(NODE_COUNT), id = t.all[0].id;
    for (int i = 0; i < 6; i++, sleep_ms(50))
        increment_all();

    /* Heartbeats have a connection of their own, in case the first is congested. */
    EXPECT(mesh_peer(shard_of(leader), t.all[0].nodes[1])->diallers[1].conn.is_up);
    uint64_t begun_ns = skein_now_ns();
    set_running(leader, false);
    EXPECT(leader_of(id) != 0);
    set_running(leader, true);
    /* The simulator restarts a node after a random delay, which may be several seconds. */
    for (uint64_t restarted_ns = skein_now_ns(); leader_of(id) != leader; sleep_ms(10))
        EXPECT(ms_since(restarted_ns) < 2500);
    EXPECT(ms_since(begun_ns) > 700);
}

/* ---- readiness ---- */

static void
await_ready(uint32_t number)
{
    for (uint64_t begun_ns = skein_now_ns(); !is_ready(number); sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 5000);
}

/* A replica counts once it has caught up, also if it loses its leader later. */
PARTITION_SCENARIO(become_ready, {2, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5);
    set_running(6, true);
    (void)settle(6);
    await_ready(4);
    set_running(5, false);
    sleep_ms(2000);
    EXPECT(is_ready(4));
    set_running(4, false);
    set_running(4, true);
    sleep_ms(1000);
    EXPECT(!is_ready(4) && strstr(t.why, "only 0 of its 1 replicas have caught up"));

    /* During a move, the replicas that leave and arrive do not count, and the others do. */
    EXPECT(skein_partitions_move(t.node, id, 5, 6, soon(), t.why) == 0);
    sleep_ms(500);
    EXPECT(!is_ready(4) && is_ready(6));
    set_running(5, true);
    (void)settle(6);
    await_ready(4);
    await_ready(6);
}

/* Of a partition that moves, only the replicas that came last may be arriving. */
static void
try_ages(struct skein_partitions *node)
{
    static const struct {
        int others[2]; /* how much later than this node's replica they came */
        bool is_needed;
    } cases[] = {{{-1, -1}, false}, {{-1, 0}, false}, {{0, 0}, true}, {{-1, 1}, true}};
    struct partition_shard *shard = partition_api_shard(node);
    struct partition *partition = partition_map_find(shard->map, t.all[0].id), kept = *partition;
    uint32_t since = partition_holder(partition, shard->node)->since;
    partition_host_note_lost_files(shard->host);
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        const int *later = cases[i].others;
        partition->moving = true;
        for (uint32_t k = 0; k < partition->holder_count; k++)
            if (partition->holders[k].node != shard->node)
                partition->holders[k].since = (uint32_t)((int)since + *later++);
        EXPECT(partition_is_ready(shard, t.why) == !cases[i].is_needed);
        *partition = kept;
    }
}

/* The replicas still count as current, as they do if one fails while the probe waits for another.
 */
static void
fail_while_ready(struct skein_partitions *node)
{
    struct partition_shard *shard = partition_api_shard(node);
    atomic_store(&shard->host->failing, true);
    EXPECT(!partition_is_ready(shard, t.why) && strstr(t.why, "has failed"));
    atomic_store(&shard->host->failing, false);
}

static void
time_readiness(struct skein_partitions *node)
{
    uint64_t begun_ns = skein_now_ns();
    EXPECT(!partition_is_ready(partition_api_shard(node), t.why) && ms_since(begun_ns) < 50);
}

PARTITION_SCENARIO(judge_readiness, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_to_data_nodes(NODE_COUNT);
    uint32_t follower = t.all[0].nodes[1];
    await_ready(follower);
    (void)run_on(follower, fail_while_ready);
    (void)run_on(follower, try_ages);

    /* A replica without a leader has no barrier that is worth waiting for. */
    set_running(follower, false);
    isolate(follower);
    set_running(follower, true);
    sleep_ms(500);
    (void)run_on(follower, time_readiness);
}

/* A replica that has lost its leader learns from the map which other nodes to ask. */
PARTITION_SCENARIO(introduce_a_holder, {2, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t id = move_to_data_nodes(5), leader = t.all[0].nodes[0], follower = 9 - leader;
    const struct roster *hinted = &replica_on(follower, id)->host->hint.nodes;
    set_running(6, true);
    (void)settle(6);
    isolate(leader);
    EXPECT(skein_partitions_move(t.node, id, leader, 6, soon(), t.why) == 0);
    for (uint64_t begun_ns = skein_now_ns(); !roster_find(hinted, 6); sleep_ms(100))
        EXPECT(ms_since(begun_ns) < 10000);
}

/* ---- reports on replicas ---- */

/* As if the root's last answer to node 1 were out of date. */
static void
take_for_silent(uint32_t number)
{
    partitions_of(1)->silent[0] = (uint16_t)number;
    partitions_of(1)->silent_count = 1;
}

/* Status asks each node that it has a connection to, and waits for no member that is gone. */
PARTITION_SCENARIO(ask_whoever_is_up, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    take_for_silent(move_away(NODE_COUNT));
    EXPECT(count_replicas(REPLICA_REPORT_CURRENT) == 3);
    set_running(3, false);
    sleep_ms(50);
    uint64_t begun_ns = skein_now_ns();
    EXPECT(count_replicas(REPLICA_REPORT_CURRENT) == 3 && ms_since(begun_ns) < 700);
}

PARTITION_SCENARIO(report_replicas, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t leader = move_away(NODE_COUNT), id = t.all[0].id;
    struct replica_report replica_report = replica_report_of(id, leader, REPLICA_REPORT_CURRENT);
    EXPECT(replica_report.applied_index > 0 &&
           replica_report.commit_index >= replica_report.applied_index);
    EXPECT(replica_report.member_count == 3 && !replica_report.has_other_map);

    /* A recovery must not miss a node that has just returned, so its inquiry waits for a
     * connection to each node, but no longer than it must. */
    uint64_t begun_ns = skein_now_ns();
    (void)replica_report_of(id, leader, REPLICA_REPORT_CURRENT);
    EXPECT(ms_since(begun_ns) < 200);
    set_running(leader, false);
    sleep_ms(8000);
    set_running(leader, true);
    struct partition_shard *shard = partition_api_shard(t.node);
    struct partition_map *map = partition_map_ref(shard->map);
    struct replica_reports replica_reports;
    take_for_silent(leader);
    begun_ns = skein_now_ns();
    replica_reports_collect(shard, map, id, &replica_reports);
    EXPECT(replica_reports.count == 3 && ms_since(begun_ns) < 590);
    for (size_t i = 0; i < replica_reports.count; i++)
        EXPECT(replica_reports.list[i].last_index > 0);
    replica_reports_deinit(&replica_reports);
    EXPECT(!replica_reports.list && replica_reports.count == 0);

    /* To a map that lists another directory, a node's open replica is an unlisted one. */
    struct partition_holder *holder = partition_holder(partition_map_find(map, id), leader);
    struct wire_writer out = {0};
    holder->since--;
    partition_map_encode(&out, map);
    holder->since++;
    partition_map_unref(map);
    map = partition_map_decode(bytes_borrow(out.data, out.count));
    replica_reports_collect(shard, map, id, &replica_reports);
    EXPECT(replica_reports.count == 4);
    for (const struct replica_report *one = replica_reports.list; one < replica_reports.list + 4;
         one++) {
        EXPECT(one->has_other_map == (one->state == REPLICA_REPORT_UNLISTED));
        EXPECT(!one->has_other_map ||
               (one[1].node == leader && one[1].state == REPLICA_REPORT_EMPTY));
    }
    replica_reports_deinit(&replica_reports);
    partition_map_unref(map);

    /* A report with more members than a Raft group can have is malformed. */
    for (size_t count = RAFT_MEMBERS_MAX; count <= RAFT_MEMBERS_MAX + 1; count++) {
        out.count = 0;
        memset(wire_put_space(&out, 58 + 3 * count), 0, 58 + 3 * count);
        out.data[57] = (uint8_t)count;
        EXPECT(local_report_decode(bytes_borrow(out.data, out.count), 1, &replica_reports) ==
               (count == RAFT_MEMBERS_MAX));
    }
    replica_reports_deinit(&replica_reports);
    wire_writer_deinit(&out);
}

/* ---- polls ---- */

static struct {
    uint32_t epoch;
    uint8_t flags;
    int status;
    bool has_delta;
    uint32_t silent_count, silent_node;
    size_t map_bytes;
    uint64_t took_ms;
} poll;

static void
poll_the_root(struct skein_partitions *node)
{
    struct partition_shard *shard = partition_api_shard(node);
    struct wire_writer out = {0};
    uint64_t begun_ns = skein_now_ns();
    wire_put_u32(&out, poll.epoch);
    partition_node_encode(&out, &shard->host->options.self);
    wire_put_u8(&out, poll.flags);
    measure_put_partitions(shard->host, true, &out);
    wire_put_u16(&out, 0); /* its rank, and that it has not just started */
    measure_put_space(shard->host, &out);
    const struct peer_call call = {PEER_POLL, bytes_borrow(out.data, out.count), soon(),
                                   .patience = TIMEOUT_EXCHANGE};
    struct peer_reply reply = directory_call_member(shard, (struct member_call){call, true});
    poll.status = reply.status;
    wire_writer_deinit(&out);
    if (poll.status < 0)
        return;
    struct wire_reader in = wire_reader_of(reply.body.data, reply.body.count);
    EXPECT(wire_get_u16(&in) == reply.node); /* the leader */
    EXPECT(wire_get_u8(&in) == (poll.flags | 1));
    poll.silent_count = wire_get_u16(&in);
    for (uint32_t i = 0; i < poll.silent_count; i++)
        poll.silent_node = wire_get_u16(&in);
    if (poll.flags)
        EXPECT(wire_get_u32(&in) != 0); /* the root's edition */
    poll.map_bytes = wire_left(&in);
    poll.has_delta = delta_is(bytes_borrow(in.at, wire_left(&in)));
    poll.took_ms = ms_since(begun_ns);
    bytes_unref(&reply.body);
}

static void
poll_from(uint32_t epoch, bool takes_delta)
{
    poll.epoch = epoch;
    poll.flags = takes_delta ? 3 : 0; /* a delta and the edition, or neither */
    (void)run_on(4, poll_the_root);
    EXPECT_IS(poll.status, 0);
}

static void
ask_about_node_5(struct skein_partitions *node)
{
    t.result = partition_node_is_up(partition_api_shard(node), 5);
}

PARTITION_SCENARIO(answer_polls, {3, .partition_count = 4, .manual = true})
{
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    set_running(5, true);
    (void)settle(5);
    sleep_ms(1500);
    uint32_t epoch = (uint32_t)t.status.epoch;
    poll_from(epoch, true);
    EXPECT(poll.map_bytes == 0 && poll.silent_count == 0 && poll.took_ms / 100 == 10);
    poll.flags = 1; /* as release 0.9.0 polls */
    (void)run_on(4, poll_the_root);
    EXPECT_IS(poll.status, -SKEIN_EFORMAT);
    set_move_rate(MIB);
    poll_from(epoch, false);
    size_t whole_bytes = poll.map_bytes;
    EXPECT(!poll.has_delta && whole_bytes > 0 && poll.took_ms < 100);
    poll_from(epoch, true);
    EXPECT(poll.has_delta && poll.map_bytes < whole_bytes / 3);

    /* The root's word counts, also for a node that this one has never needed to reach. */
    struct partition_shard *shard = partition_api_shard(t.node);
    EXPECT(partitions_of(4)->owner_recorded);
    cut(4, 5);
    for (int i = 0; i < 2; i++, sleep_ms(1500))
        EXPECT(run_on(4, ask_about_node_5));
    heal();
    set_running(5, false);
    sleep_ms(6000);
    EXPECT(!run_on(4, ask_about_node_5));
    poll_from(0, true);
    EXPECT(!poll.has_delta && poll.silent_count == 1 && poll.silent_node == 5);
    EXPECT(!partition_node_is_up(shard, 5) && partition_node_is_up(shard, 4));
    set_running(5, true);
    sleep_ms(2500);
    EXPECT(partition_node_is_up(shard, 5));
}

static void
ask_for_a_whole_map(struct skein_partitions *node)
{
    struct partition_host *host = partition_api_shard(node)->host;
    host->wants_whole_map = true;
    sleep_ms(3000);
    EXPECT(!host->wants_whole_map);
}

static void
install_map_of_node_1(struct skein_partitions *node)
{
    struct wire_writer out = {0};
    partition_map_encode(&out, partitions_of(1)->shards[0]->map);
    partition_install(partition_api_shard(node), bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
}

/* A shard routes by a map that it has stored or read without waiting for the next poll. */
static int64_t
store_and_read(void *host)
{
    struct partition_shard *shard = partition_host_shard(host);
    struct partition_map *map;
    uint32_t epoch = shard->map->epoch;
    for (int turn = 0; turn < 8; turn++) {
        EXPECT(partition_update(shard, change_nothing, NULL, soon()) == 0);
        EXPECT(shard->map->epoch == ++epoch);
    }
    sleep_ms(100);
    shard->map->epoch--;
    EXPECT(partition_read_map(shard, soon(), &map) == 0 && shard->map->epoch == epoch);
    partition_map_unref(map);
    return 0;
}

static void
use_second_shard(struct skein_partitions *node)
{
    partition_on_shard(1, store_and_read, partition_api_shard(node)->host);
}

PARTITION_SCENARIO(take_maps, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_to_data_nodes(4);

    (void)run_on(4, use_second_shard);

    /* A node whose delta did not fit asks for one whole map, and then for deltas again. */
    t.nodes[4].job = ask_for_a_whole_map;
    sleep_ms(1500);
    set_move_rate(MIB);
    sleep_ms(1500);

    /* A map that the first shard has learnt from a call of its own reaches the others too. */
    isolate(4);
    EXPECT(skein_partitions_set_policy(t.node, &t.policy, soon(), t.why) == 0);
    (void)run_on(4, install_map_of_node_1);
    sleep_ms(20);
    EXPECT(partitions_of(4)->shards[1]->map->epoch == partition_api_shard(t.node)->map->epoch);
}
