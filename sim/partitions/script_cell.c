/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a partition's replica gets its shard's part of the node's limits, follows a reload and the
 * policy's rate, and counts for the node's readiness. A poll of the root brings only what is new.
 */
#include "cluster/partition/delta.h"
#include "raft/internal.h"
#include "replica/white_box.h"
#include "sim/partitions/script.h"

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
    pause_ms(300);
}

static void
follow_limits(void)
{
    uint32_t id = move_to_data_nodes(5), holder = t.all[0].nodes[0];
    const struct replica *replica = replica_on(holder, id);
    const struct host *host = replica->host;
    unsigned shard_count = partitions_of(holder)->shard_count;
    EXPECT(host->options.checkpoint_log_bytes >> 10 == 8 / shard_count);
    for (node_rate = 40 * MIB; node_rate >= 20 * MIB; node_rate /= 2) {
        (void)script_on(holder, reload);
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
        uint64_t replayed = replica->raft->pace_tick_bytes * (SIM_SECOND / host->options.tick_ns);
        EXPECT(host->snapshot_throttle.bytes_per_second == rate);
        EXPECT(replayed / MIB == (rate < 10 * MIB ? rate : 10 * MIB) / MIB);
    }
}

/* ---- readiness ---- */

static void
await_ready(uint32_t number)
{
    for (uint64_t begun_ns = skein_now_ns(); !is_ready(number); pause_ms(100))
        EXPECT(ms_since(begun_ns) < 5000);
}

/* A replica counts once it has caught up, also if it loses its leader later. */
static void
become_ready(void)
{
    uint32_t id = move_to_data_nodes(5);
    set_running(6, true);
    (void)settle(6);
    await_ready(4);
    set_running(5, false);
    pause_ms(2000);
    EXPECT(is_ready(4));
    set_running(4, false);
    set_running(4, true);
    pause_ms(1000);
    EXPECT(!is_ready(4) && strstr(t.why, "only 0 of its 1 replicas have caught up"));

    /* During a move, the replicas that leave and arrive do not count, and the others do. */
    EXPECT(skein_partitions_move(t.node, id, 5, 6, soon(), t.why) == 0);
    pause_ms(500);
    EXPECT(!is_ready(4) && is_ready(6));
    set_running(5, true);
    (void)settle(6);
    await_ready(4);
    await_ready(6);
}

/* ---- polls ---- */

static struct {
    uint32_t epoch;
    bool takes_delta, has_delta;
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
    wire_put_u8(&out, poll.takes_delta);
    struct partition_call call = {
        PARTITION_POLL,
        PARTITION_DIRECTORY,
        0,
        {.kind = REPLICA_READ, .command = bytes_borrow(out.data, out.count)}};
    EXPECT(call_one(shard, &call, soon()) == 0);
    struct wire_reader in = wire_reader_of(call.call.reply.data, call.call.reply.count);
    EXPECT(wire_get_u8(&in) == 1);
    poll.silent_count = wire_get_u16(&in);
    for (uint32_t i = 0; i < poll.silent_count; i++)
        poll.silent_node = wire_get_u16(&in);
    poll.map_bytes = wire_left(&in);
    poll.has_delta = delta_is(bytes_borrow(in.at, wire_left(&in)));
    poll.took_ms = ms_since(begun_ns);
    bytes_unref(&call.call.reply);
    wire_writer_deinit(&out);
}

static void
poll_from(uint32_t epoch, bool takes_delta)
{
    poll.epoch = epoch;
    poll.takes_delta = takes_delta;
    (void)script_on(4, poll_the_root);
}

static void
answer_polls(void)
{
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    set_running(5, true);
    (void)settle(5);
    pause_ms(1500);
    uint32_t epoch = (uint32_t)t.status.epoch;
    poll_from(epoch, true);
    EXPECT(poll.map_bytes == 0 && poll.silent_count == 0 && poll.took_ms / 100 == 10);
    set_move_rate(MIB);
    poll_from(epoch, false);
    size_t whole_bytes = poll.map_bytes;
    EXPECT(!poll.has_delta && whole_bytes > 0 && poll.took_ms < 100);
    poll_from(epoch, true);
    EXPECT(poll.has_delta && poll.map_bytes < whole_bytes / 3);

    /* The root's word counts, also for a node that this one has never needed to reach. */
    struct partition_shard *shard = partition_api_shard(t.node);
    set_running(5, false);
    pause_ms(6000);
    poll_from(0, true);
    EXPECT(!poll.has_delta && poll.silent_count == 1 && poll.silent_node == 5);
    EXPECT(!partition_node_is_up(shard, 5) && partition_node_is_up(shard, 4));
    set_running(5, true);
    pause_ms(2500);
    EXPECT(partition_node_is_up(shard, 5));
}

const struct script cell_scripts[] = {
    {"cell-limits", follow_limits, {1, .manual = true}, SKEIN_PARTITION_RANGES},
    {"cell-ready", become_ready, {2, .manual = true}, SKEIN_PARTITION_RANGES},
    {"cell-polls", answer_polls, {3, .partition_count = 4, .manual = true}},
    {0}};
