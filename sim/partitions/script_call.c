/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a call to a partition on other nodes takes the shortest way, goes around a node that has
 * failed as soon as that is safe, and carries a reply of any length. */
#include "sim/partitions/script.h"
#include "sim/world/net.h"

#define HOP_MS UINT64_C(10)

/* One partition on the nodes from 4 on, so that node 1 has no replica. */
static uint32_t
move_away(uint32_t node_count)
{
    (void)settle(ROOT_COUNT);
    for (uint32_t number = ROOT_COUNT + 1; number <= node_count; number++)
        set_running(number, true);
    (void)settle(node_count);
    for (uint32_t number = 1; number <= ROOT_COUNT; number++)
        drain(number);
    (void)settle(node_count);
    await_leaders();
    await_verdicts();
    increment_all();
    EXPECT(t.status.partition_count == 1 && holds(1) == 0);
    return t.all[0].nodes[0];
}

static uint64_t
sent_by(uint32_t number)
{
    return t.sim->nodes[number - 1].host->sent_bytes;
}

/* The reply has @padding further bytes, and must have come whole. */
static void
call_padded(struct skein_partition_request request, uint32_t padding)
{
    uint8_t command[5] = {1}, *reply = mem_alloc(8 + (size_t)padding);
    wire_store(command + 1, padding, 4);
    request.key = request.command = command;
    request.key_bytes = 1;
    request.command_bytes = sizeof command;
    EXPECT(skein_partitions_request(t.node, &request, reply, 8 + (size_t)padding, soon()) ==
           8 + (ssize_t)padding);
    EXPECT(wire_load(reply, 8) == (t.counts[1] += request.write));
    for (size_t at = 0; at < padding; at += 997)
        EXPECT(reply[8 + at] == at % 251);
    EXPECT(padding == 0 || reply[7 + padding] == (padding - 1) % 251);
    mem_free(reply);
}

/* **Returns** the node that has sent the reply. */
static uint32_t
who_answers(enum skein_read_level level)
{
    uint64_t before[NODE_COUNT + 1];
    uint32_t sender = 1;
    for (uint32_t number = 2; number <= NODE_COUNT; number++)
        before[number] = sent_by(number);
    call_padded((struct skein_partition_request){.level = level, .stale_ns = 60 * SIM_SECOND},
                50000);
    for (uint32_t number = 2; number <= NODE_COUNT; number++) {
        if (sent_by(number) - before[number] < 50000)
            continue;
        EXPECT(sender == 1);
        sender = number;
    }
    return sender;
}

static ssize_t
write_once(uint64_t session, uint64_t deadline_ns, uint64_t *out_ms)
{
    static uint64_t sequence;
    struct skein_partition_request request = {
        "\1", "\1", 1, 1, true, .session = session, .sequence = ++sequence};
    uint64_t begun_ns = skein_now_ns(), value;
    ssize_t n = skein_partitions_request(t.node, &request, &value, 8, deadline_ns);
    EXPECT(n < 0 || value == ++t.counts[1]);
    *out_ms = ms_since(begun_ns);
    return n;
}

static void
cut(uint32_t from, uint32_t to)
{
    sim_net_block(t.sim->world.net, from, to, true);
    sim_net_block(t.sim->world.net, to, from, true);
}

static void
go_around_failures(void)
{
    uint32_t leader = move_away(NODE_COUNT);
    uint64_t session, ms, begun_ns;
    EXPECT(skein_partitions_session_open(t.node, 600000, &session, soon()) == 0);
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader);

    /* A write without a session is never repeated. What is safe goes through another replica. */
    cut(1, leader);
    begun_ns = skein_now_ns();
    EXPECT(read_counter(1) == t.counts[1] && ms_since(begun_ns) >= 500 &&
           ms_since(begun_ns) < 1200);
    EXPECT(write_once(0, soon(), &ms) == 8 && ms < 100); /* the leader is still suspect */
    pause_ms(1100);
    EXPECT(write_once(session, soon(), &ms) == 8 && ms >= 500 && ms < 1200);
    pause_ms(1100);
    EXPECT(write_once(0, in_ms(1000), &ms) == -SKEIN_EUNKNOWN && ms == 1000);
    heal();
    pause_ms(3000);
    t.counts[1] = read_counter(1);

    /* A closed connection is noticed at once, and the new leader is remembered. */
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader);
    set_running(leader, false);
    pause_ms(20);
    EXPECT(write_once(0, soon(), &ms) == 8 && ms < 300);
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader_of(t.all[0].id));
    EXPECT(partition_leader(partition_api_shard(t.node), owner_of(1)) == leader_of(t.all[0].id));

    /* Without a majority nothing is applied, and the caller is told so. Stale reads go on. */
    set_running(leader_of(t.all[0].id), false);
    pause_ms(3000);
    ssize_t n;
    for (int turn = 0; (n = write_once(0, in_ms(700), &ms)) == -SKEIN_EUNKNOWN; turn++)
        EXPECT(turn < 5); /* the deadline has met an attempt in flight */
    EXPECT(n == -SKEIN_ENOLEADER && ms == 700);
    EXPECT(who_answers(SKEIN_READ_STALE) > ROOT_COUNT);
    struct skein_partition_request stale = {
        "\1", "\1", 1, 1, .level = SKEIN_READ_STALE, .stale_ns = SIM_MS};
    EXPECT(skein_partitions_request(t.node, &stale, NULL, 0, in_ms(300)) < 0);
    EXPECT_REFUSED(skein_partitions_move(t.node, t.all[0].id, 4, leader, soon(), t.why), "is down");
    EXPECT(script_logged("cannot connect to a node") > 0);
    for (uint32_t number = ROOT_COUNT + 1; number <= NODE_COUNT; number++)
        set_running(number, true);
    increment_all();
    await_leaders();
}

static void
expect_hops(struct skein_partition_request request, uint64_t hop_count)
{
    call_padded(request, 0);
    pause_ms(5 * HOP_MS);
    uint64_t begun_ns = skein_now_ns();
    call_padded(request, 0);
    snprintf(t.why, sizeof t.why, "%u ms", (unsigned)ms_since(begun_ns));
    EXPECT(ms_since(begun_ns) / HOP_MS == hop_count);
}

static void
take_the_shortest_way(void)
{
    uint32_t leader = move_away(NODE_COUNT), reader = t.all[0].nodes[2];
    struct sim_net_options *net = sim_net_options(t.sim->world.net);
    EXPECT(t.all[0].voter_count == 2 && t.all[0].node_count == 3);
    pause_ms(100);
    (void)who_answers(SKEIN_READ_FOLLOWER); /* it connects */
    pause_ms(100);
    EXPECT(who_answers(SKEIN_READ_FOLLOWER) == reader && who_answers(SKEIN_READ_STALE) == reader);
    net->latency_ns_min = net->latency_ns_max = HOP_MS * SIM_MS;
    expect_hops((struct skein_partition_request){.write = true}, 4);
    expect_hops((struct skein_partition_request){0}, 4);
    expect_hops((struct skein_partition_request){.level = SKEIN_READ_FOLLOWER}, 6);
    struct skein_partition_request stale = {.level = SKEIN_READ_STALE, .stale_ns = 9 * SIM_SECOND};
    expect_hops(stale, 2);
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader);

    /* This node comes before a read replica. */
    EXPECT(skein_partitions_set_use(t.node, 1, SKEIN_PARTITION_USE, soon(), t.why) == 0);
    EXPECT(skein_partitions_move(t.node, t.all[0].id, t.all[0].nodes[1], 1, soon(), t.why) == 0);
    (void)settle(NODE_COUNT);
    pause_ms(300);
    EXPECT(who_answers(SKEIN_READ_FOLLOWER) == 1);
    expect_hops(stale, 0);
}

/* The first reply is one byte too long for a message, and so comes in pieces. */
static void
carry_long_replies(void)
{
    const uint32_t fitting = MESH_MESSAGE_BYTES_MAX - MESH_HEAD_BYTES - REPLY_HEAD_BYTES - 8;
    uint32_t holder = move_away(ROOT_COUNT + 1);
    uint64_t sent = sent_by(holder);
    call_padded((struct skein_partition_request){.write = true}, fitting + 1);
    EXPECT(sent_by(holder) - sent < fitting + (1u << 20));
    call_padded((struct skein_partition_request){0}, 5u << 20);
    increment_all();
}

const struct script call_scripts[] = {
    {"call-failures", go_around_failures, {3, .manual = true}, SKEIN_PARTITION_RANGES},
    {"call-hops", take_the_shortest_way, {2, 1, .manual = true}, SKEIN_PARTITION_RANGES},
    {"long-reply", carry_long_replies, {1, .manual = true}, SKEIN_PARTITION_RANGES},
    {0}};
