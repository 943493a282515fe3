/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a call to a partition on other nodes takes the shortest way, goes around a node that has
 * failed as soon as that is safe, and carries a reply of any length. A node takes nothing that is
 * malformed or comes from a stranger. */
#include "tests/scenario/fixture/partitions.h"
#include "base/audit.h"
#include "core/sched/internal.h"
#include "peer/link_frame.h"
#include "peer/rotation.h"
#include "sim/world/net/net.h"
#include "skein/dial.h"
#include "skein/stream.h"

#define HOP_MS UINT64_C(10)

static uint64_t
sent_by(uint32_t number)
{
    return host_of(number)->sent_bytes;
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
    call_padded((struct skein_partition_request){.level = level, .stale_ns = 60 * SECOND_NS},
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

/* A session that is used in one partition stays open in the others. */
PARTITION_SCENARIO(renew_sessions, {3, .partition_count = 4})
{
    uint64_t value;
    uint8_t key = 0;
    struct skein_partition_request request = {&key, &key, 1, 1, .write = true};
    settle(ROOT_COUNT);
    EXPECT(t.status.partition_count > 1);
    EXPECT(skein_partitions_session_open(t.node, 2000, &request.session, soon()) == 0);
    for (uint32_t i = 0; i < 8 + SIM_COUNTER_COUNT; i++) {
        sleep_ms(i < 8 ? 1000 : 0);
        key = (uint8_t)(i < 8 ? 0 : i - 8);
        request.sequence++;
        EXPECT(skein_partitions_request(t.node, &request, &value, 8, soon()) == 8);
        EXPECT(value == ++t.counts[key]);
    }
    sleep_ms(3000);
    request.sequence++;
    EXPECT(skein_partitions_request(t.node, &request, &value, 8, soon()) == -SKEIN_ESESSION);
}

PARTITION_SCENARIO(go_around_failures, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t leader = move_away(NODE_COUNT);
    uint64_t session, ms, begun_ns;
    EXPECT(skein_partitions_session_open(t.node, 600000, &session, soon()) == 0);
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader);

    /* A call that its node does not answer goes through another replica. */
    cut(1, leader);
    begun_ns = skein_now_ns();
    EXPECT(read_counter(1) == t.counts[1] && ms_since(begun_ns) < 400);
    EXPECT(write_once(0, soon(), &ms) == 8 && ms < 100); /* the leader is still suspect */
    /* It stays passed over while it answers no probe. */
    sleep_ms(1100);
    EXPECT(write_once(session, soon(), &ms) == 8 && ms < 300);
    sleep_ms(1100);
    EXPECT(write_once(0, soon(), &ms) == 8 && ms < 300);
    heal();
    sleep_ms(3000);
    /* A write that is lost in the link is sent again, and its first copy stays void. */
    EXPECT(write_once(0, soon(), &ms) == 8 && read_counter(1) == t.counts[1]);
    cut(1, leader);
    EXPECT(write_once(0, in_ms(1000), &ms) == 8 && ms < 700);
    heal();
    sleep_ms(3000);
    EXPECT(read_counter(1) == t.counts[1]);

    /* A closed connection is noticed at once, and the new leader is remembered. */
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader);
    set_running(leader, false);
    sleep_ms(20);
    EXPECT(write_once(0, soon(), &ms) == 8 && ms < 300);
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader_of(t.all[0].id));
    EXPECT(partition_leader(partition_api_shard(t.node), owner_of(1)) == leader_of(t.all[0].id));

    /* Without a majority nothing is applied, and the caller is told so. Stale reads go on. */
    set_running(leader_of(t.all[0].id), false);
    sleep_ms(3000);
    ssize_t n;
    for (int turn = 0; (n = write_once(0, in_ms(700), &ms)) == -SKEIN_EUNKNOWN; turn++)
        EXPECT(turn < 5); /* the deadline has met an attempt in flight */
    EXPECT(n == -SKEIN_ENOLEADER && ms == 700);
    EXPECT(who_answers(SKEIN_READ_STALE) > ROOT_COUNT);
    struct skein_partition_request stale = {
        "\1", "\1", 1, 1, .level = SKEIN_READ_STALE, .stale_ns = MS_NS};
    EXPECT(skein_partitions_request(t.node, &stale, NULL, 0, in_ms(300)) < 0);
    EXPECT_REFUSED(skein_partitions_move(t.node, t.all[0].id, 4, leader, soon(), t.why), "is down");
    EXPECT(logged_count("partition \"cannot connect\"") > 0);
    for (uint32_t number = ROOT_COUNT + 1; number <= NODE_COUNT; number++)
        set_running(number, true);
    increment_all();
    await_leaders();
}

static void
increment_briefly(struct skein_partitions *node)
{
    t.result = (int)skein_partitions_write(node, "\1", 1, "\1", 1, &t.counts[1], 8, in_ms(80));
}

/* A service's write waits in a leader that pauses, and that would relay it when it wakes. */
static void
expect_no_overtaking(uint32_t origin, uint32_t leader)
{
    EXPECT_IS(run_on(origin, increment_briefly), 8);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_host_pause(host_of(leader), 8 * SECOND_NS);
    mem_arena_set_current(arena);
    EXPECT_IS(run_on(origin, increment_briefly), -SKEIN_EUNKNOWN);
    for (int turn = 0; run_on(origin, increment_briefly) != 8; turn++)
        EXPECT(turn < 80);
    sleep_ms(12000);
    EXPECT_IS(read_counter(1), t.counts[1]);
}

/* And one waits in a link that is down, while later ones go around it. */
static void
expect_no_late_arrival(uint32_t origin, uint32_t leader)
{
    EXPECT_IS(run_on(origin, increment_briefly), 8);
    cut(origin, leader);
    EXPECT_IS(run_on(origin, increment_briefly), -SKEIN_EUNKNOWN);
    for (int turn = 0; run_on(origin, increment_briefly) != 8; turn++)
        EXPECT(turn < 80);
    heal();
    sleep_ms(10000);
    EXPECT_IS(read_counter(1), t.counts[1]);
}

PARTITION_SCENARIO(abandon_on_a_follower, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t leader = move_away(NODE_COUNT), follower = t.all[0].nodes[1];
    expect_no_late_arrival(follower, leader);
    await_leaders();
    expect_no_overtaking(follower, leader);
}

PARTITION_SCENARIO(abandon_without_a_replica, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t leader = move_away(NODE_COUNT);
    expect_no_late_arrival(2, leader);
    await_leaders();
    expect_no_overtaking(2, leader);
}

/* A long command takes longer to send, so it is given more time before it goes elsewhere. */
PARTITION_SCENARIO(wait_for_long_commands, {3, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t leader = move_away(NODE_COUNT);
    uint8_t *query = mem_zalloc(3 << 20);
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader);
    cut(1, leader);
    uint64_t begun_ns = skein_now_ns();
    EXPECT(skein_partitions_read(t.node, query, 1, query, 3 << 20, NULL, 0, soon()) == 8);
    EXPECT(ms_since(begun_ns) >= 750);
    mem_free(query);
}

static void
expect_hops(struct skein_partition_request request, uint64_t hop_count)
{
    call_padded(request, 0);
    sleep_ms(5 * HOP_MS);
    uint64_t begun_ns = skein_now_ns();
    struct trace_stages stages = {0};
    trace_watch_stages(&stages);
    call_padded(request, 0);
    trace_watch_stages(NULL);
    snprintf(t.why, sizeof t.why, "%u ms, of which %u are accounted for, %u on the way",
             (unsigned)ms_since(begun_ns), (unsigned)(stages.total_ns / MS_NS),
             (unsigned)(stages.ns[TRACE_FORWARD] / MS_NS));
    EXPECT(ms_since(begun_ns) / HOP_MS == hop_count);
    /* The slow log shows where the time went. Two hops are between this node and the replica. */
    EXPECT(stages.total_ns / MS_NS / HOP_MS == hop_count);
    EXPECT(hop_count == 0 || request.level == SKEIN_READ_FOLLOWER ||
           stages.ns[TRACE_FORWARD] / MS_NS / HOP_MS == 2);
}

PARTITION_SCENARIO(take_the_shortest_way, {2, 1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t leader = move_away(NODE_COUNT), reader = t.all[0].nodes[2];
    struct sim_net_options *net = sim_net_options(t.sim->world.net);
    EXPECT(t.all[0].voter_count == 2 && t.all[0].node_count == 3);
    sleep_ms(100);
    (void)who_answers(SKEIN_READ_FOLLOWER); /* it connects */
    sleep_ms(100);
    EXPECT(who_answers(SKEIN_READ_FOLLOWER) == reader && who_answers(SKEIN_READ_STALE) == reader);
    net->latency_ns_min = net->latency_ns_max = HOP_MS * MS_NS;
    expect_hops((struct skein_partition_request){.write = true}, 4);
    expect_hops((struct skein_partition_request){0}, 4);
    expect_hops((struct skein_partition_request){.level = SKEIN_READ_FOLLOWER}, 6);
    struct skein_partition_request stale = {.level = SKEIN_READ_STALE, .stale_ns = 9 * SECOND_NS};
    expect_hops(stale, 2);
    EXPECT(who_answers(SKEIN_READ_LINEARIZABLE) == leader);

    /* This node comes before a read replica. */
    EXPECT(skein_partitions_set_use(t.node, 1, SKEIN_PARTITION_USE, soon(), t.why) == 0);
    EXPECT(skein_partitions_move(t.node, t.all[0].id, t.all[0].nodes[1], 1, soon(), t.why) == 0);
    (void)settle(NODE_COUNT);
    sleep_ms(300);
    EXPECT(who_answers(SKEIN_READ_FOLLOWER) == 1);
    expect_hops(stale, 0);
}

/* The first reply is one byte too long for a message, and so comes in pieces. */
PARTITION_SCENARIO(carry_long_replies, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    const uint32_t fitting = MESH_MESSAGE_BYTES_MAX - PEER_HEAD_BYTES - REPLY_HEAD_BYTES - 8;
    uint32_t holder = move_away(ROOT_COUNT + 1);
    uint64_t sent = sent_by(holder);
    call_padded((struct skein_partition_request){.write = true}, fitting + 1);
    EXPECT(sent_by(holder) - sent < fitting + (1u << 20));
    call_padded((struct skein_partition_request){0}, 5u << 20);
    increment_all();
}

/* ---- long reads ---- */

static struct {
    uint64_t takes_ms; /* 0: no read is long */
    uint32_t begun_count;
} slow;

static bool
is_long_read(const struct replica_call *call)
{
    return slow.takes_ms > 0;
}

static void
read_long(void *owner, struct replica_call *call, uint64_t deadline_ns)
{
    slow.begun_count++;
    if ((call->status = skein_sleep(in_ms(slow.takes_ms))) == 0)
        replica_submit_any(call, 1, soon());
}

static void
slow_down(uint32_t number, uint64_t takes_ms)
{
    struct partition_hooks *hooks = own_hooks(number);
    hooks->is_long_read = is_long_read;
    hooks->read_long = read_long;
    slow.takes_ms = takes_ms;
    slow.begun_count = 0;
}

/* A command on counter 1 that only @node may answer. **Ownership**: drop_call. */
static struct partition_call
call_for(uint32_t node, enum replica_kind kind)
{
    return (struct partition_call){PARTITION_SUBMIT,
                                   owner_of(1)->id,
                                   node,
                                   {.kind = kind,
                                    .generation = owner_of(1)->generation,
                                    .command = partition_api_wrap("\1", 1)}};
}

static void
drop_call(struct partition_call *call)
{
    bytes_unref(&call->call.command);
    bytes_unref(&call->call.reply);
}

struct caller {
    struct partition_call call;
    uint64_t patience_ms, id, took_ms;
    bool is_done;
    struct skein_scope scope;
};

static void
caller_main(void *arg)
{
    struct caller *caller = arg;
    struct partition_shard *shard = partition_api_shard(t.node);
    uint64_t begun_ns = skein_now_ns();
    caller->id = shard->calls.last_id + 1;
    (void)call_one(shard, &caller->call, in_ms(caller->patience_ms));
    caller->took_ms = ms_since(begun_ns);
    caller->is_done = true;
}

static void
begin_call(struct caller *caller, struct partition_call call, uint64_t patience_ms)
{
    *caller = (struct caller){call, patience_ms};
    /* A write would wait for the answer to a probe. */
    if (call.node)
        peer_mesh_on_heard(&partition_api_shard(t.node)->mesh, call.node);
    skein_scope_init(&caller->scope);
    EXPECT(skein_spawn(&caller->scope, "caller", caller_main, caller, SKEIN_STACK_LARGE) == 0);
    sleep_ms(1);
}

/* **Returns** its status. If that is 0, @reply is NULL or what it must have got. */
static int
end_call(struct caller *caller, const char *reply)
{
    const struct replica_call *call = &caller->call.call;
    skein_scope_join(&caller->scope);
    snprintf(t.why, sizeof t.why, "status %d after %u ms", call->status, (unsigned)caller->took_ms);
    EXPECT(call->status < 0 || !reply ||
           (call->reply.count == strlen(reply) && !memcmp(call->reply.data, reply, strlen(reply))));
    drop_call(&caller->call);
    return call->status;
}

PARTITION_SCENARIO(wait_for_long_reads, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    struct caller caller;
    slow_down(holder, 5000);

    /* It outlasts its deadline, and is not sent again. A write is never long. */
    begin_call(&caller, call_for(0, REPLICA_READ), 1000);
    increment_all();
    EXPECT(end_call(&caller, NULL) == 0 && caller.took_ms / 100 == 50 && slow.begun_count == 1);

    /* Its time does not count against the calls that are made with it. */
    struct partition_call calls[] = {call_for(0, REPLICA_READ), call_for(NODE_COUNT, REPLICA_READ)};
    uint64_t begun_ns = skein_now_ns();
    partition_call_all(partition_api_shard(t.node), calls, 2, in_ms(1000));
    EXPECT(calls[0].call.status == 0 && wire_load(calls[0].call.reply.data, 8) == t.counts[1]);
    EXPECT(calls[1].call.status == -SKEIN_ENOLEADER && ms_since(begun_ns) / 100 == 60);
    drop_call(&calls[0]);
    drop_call(&calls[1]);

    /* A node that falls silent is given up, and so is one that stops. */
    begin_call(&caller, call_for(0, REPLICA_READ), 500);
    sleep_ms(1100);
    cut(1, holder);
    EXPECT(end_call(&caller, NULL) == -SKEIN_ENOLEADER && caller.took_ms / 500 == 6);
    heal();
    sleep_ms(5000);
    increment_all();
    slow_down(holder, 60000);
    begin_call(&caller, call_for(0, REPLICA_READ), 500);
    sleep_ms(1000);
    set_running(holder, false);
    EXPECT(end_call(&caller, NULL) == -SKEIN_ENOLEADER && caller.took_ms < 3500);
}

/* The slow log also shows where the time of a call with a fiber of its own went. */
PARTITION_SCENARIO(time_long_reads, {2, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct sim_net_options *net = sim_net_options(t.sim->world.net);
    slow_down(move_away(ROOT_COUNT + 2), 1);
    net->latency_ns_min = net->latency_ns_max = HOP_MS * MS_NS;
    expect_hops((struct skein_partition_request){0}, 4);
}

/* ---- the scenario as the other side ---- */

static void
give_piece(const struct caller *caller, uint64_t tag, uint64_t at, uint64_t total, const char *text)
{
    const struct peer_head head = {MESH_PIECE, caller->call.node};
    uint8_t body[64];
    wire_store(body, caller->id, 8);
    wire_store(body + 8, tag, 8);
    wire_store(body + 16, at, 8);
    wire_store(body + 24, total, 8);
    memcpy(body + 32, text, strlen(text) + 1);
    call_on_piece(partition_api_shard(t.node), &head, bytes_borrow(body, 32 + strlen(text)));
    sleep_ms(1);
}

static void
give_status(const struct caller *caller, uint32_t from, int status, size_t count)
{
    const struct peer_head head = {MESH_REPLY, from};
    uint8_t body[REPLY_HEAD_BYTES] = {0};
    wire_store(body, caller->id, 8);
    wire_store(body + 8, (uint64_t)-status, 2);
    call_on_reply(partition_api_shard(t.node), &head, bytes_borrow(body, count));
    sleep_ms(1);
}

/* The node that is asked never gets the call, and the scenario answers for it. */
PARTITION_SCENARIO(put_pieces_together, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    struct caller caller;
    cut(1, holder);
    audit_hook = NULL; /* the judge would rightly say that no replica has made these replies */

    /* A later reply replaces an earlier one, whose remaining pieces and status are ignored. */
    begin_call(&caller, call_for(holder, REPLICA_READ), 300);
    give_piece(&caller, 1, 3, 6, "LD.");
    give_piece(&caller, 1, 0, 6, "OLD");
    give_piece(&caller, 2, 0, 8, "the");
    give_piece(&caller, 1, 3, 6, "ER.");
    give_status(&caller, holder, -SKEIN_ETOOBIG, REPLY_HEAD_BYTES);
    give_piece(&caller, 2, 4, 8, "gap.");
    give_piece(&caller, 2, 3, 8, "excess");
    give_piece(&caller, 2, 3, 8, " ne");
    sleep_ms(1000); /* pieces are a sign of life */
    EXPECT(!caller.is_done);
    give_piece(&caller, 2, 6, 8, "w.");
    EXPECT(caller.is_done && end_call(&caller, "the new.") == 0);
    begin_call(&caller, call_for(holder, REPLICA_READ), 300);
    give_piece(&caller, 1, 0, 0, "");
    EXPECT(caller.is_done && end_call(&caller, "") == 0);

    /* Half a reply is none, and neither is one of an impossible length. */
    begin_call(&caller, call_for(holder, REPLICA_WRITE), 300);
    give_piece(&caller, 1, 0, 6, "one");
    give_piece(&caller, 2, 0, UINT64_C(1) << 32 | 3, "two");
    EXPECT(end_call(&caller, NULL) == -SKEIN_EUNKNOWN && caller.took_ms == 300);

    /* Only a whole refusal by the node that was asked counts. */
    begin_call(&caller, call_for(holder, REPLICA_WRITE), 300);
    give_status(&caller, 2, -SKEIN_EBUSY, REPLY_HEAD_BYTES);
    give_status(&caller, holder, -SKEIN_EBUSY, REPLY_HEAD_BYTES - 1);
    EXPECT(!caller.is_done);
    give_status(&caller, holder, -SKEIN_ETOOBIG, REPLY_HEAD_BYTES);
    EXPECT(caller.is_done && end_call(&caller, NULL) == -SKEIN_ETOOBIG);
}

/* The first attempt has timed out and a second is in progress, when the first is answered. */
PARTITION_SCENARIO(take_late_replies, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    struct caller caller;
    cut(1, holder);
    audit_hook = NULL; /* the judge would rightly say that no replica has made these replies */
    for (int is_write = 0; is_write < 2; is_write++) {
        struct partition_call call = call_for(holder, is_write ? REPLICA_WRITE : REPLICA_READ);
        call.call.session = call.call.sequence = is_write ? 7 : 0;
        begin_call(&caller, call, 4000);
        sleep_ms(is_write ? 2600 : 600); /* a write may be waiting for a slow commit */
        give_status(&caller, holder, -SKEIN_EMOVED, REPLY_HEAD_BYTES);
        EXPECT(!caller.is_done);
        give_piece(&caller, 1, 0, 4, "late");
        EXPECT(caller.is_done && end_call(&caller, "late") == 0);
        EXPECT(caller.call.call.is_doubtful == is_write); /* the second copy is still out there */
    }
}

/* The second attempt finds the write applied and its reply gone, while the first is unanswered. */
PARTITION_SCENARIO(await_the_result_of_a_repeated_write, {1, .manual = true},
                   SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    struct caller caller;
    audit_hook = NULL; /* the judge would rightly say that no replica has made these replies */
    for (int comes = 1; comes >= 0; comes--) {
        heal(); /* so that the connection outlasts both attempts */
        sleep_ms(5000);
        (void)read_counter(0);
        cut(1, holder);
        struct partition_call call = call_for(holder, REPLICA_WRITE);
        call.call.session = call.call.sequence = 7;
        begin_call(&caller, call, 60000);
        sleep_ms(2600);
        const struct caller second = {.id = caller.id | UINT64_C(1) << 52};
        give_status(&second, holder, -SKEIN_EREPEATED, REPLY_HEAD_BYTES);
        sleep_ms(1500);
        EXPECT(!caller.is_done);
        if (comes)
            give_piece(&caller, 1, 0, 4, "late");
        EXPECT_IS(end_call(&caller, "late"), comes ? 0 : -SKEIN_EREPEATED);
        EXPECT(caller.took_ms < 10000);
    }
}

/* A write that ends in doubt raises its node's serial, even if it gets only one attempt. */
PARTITION_SCENARIO(abandon_after_one_attempt, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    const struct order_origin *origin = partition_api_shard(t.node)->host->options.replica.origin;
    struct caller caller;
    cut(1, holder);
    for (int is_write = 0; is_write < 2; is_write++) {
        struct partition_call call = call_for(holder, is_write ? REPLICA_WRITE : REPLICA_READ);
        uint64_t serial = origin->serial;
        call.fails_fast = true;
        begin_call(&caller, call, 300);
        EXPECT_IS(end_call(&caller, NULL), is_write ? -SKEIN_EUNKNOWN : -SKEIN_ENOLEADER);
        EXPECT_IS(origin->serial, is_write ? (serial + 1) | ORDER_HAS_EPOCH : serial);
    }
}

/* A call that makes no sense gets no answer, and one that is not served there an error. */
PARTITION_SCENARIO(refuse_wrong_calls, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    static const struct {
        enum partition_op op;
        enum replica_kind kind;
        enum replica_level level;
        uint64_t session;
        int status;
    } cases[] = {{PARTITION_OP_END, REPLICA_READ, .status = -SKEIN_ENOLEADER},
                 {PARTITION_SUBMIT, REPLICA_READ, REPLICA_STALE + 1, .status = -SKEIN_ENOLEADER},
                 {PARTITION_SUBMIT, REPLICA_READ, .session = 7, .status = -SKEIN_ENOLEADER},
                 {PARTITION_SUBMIT, REPLICA_WRITE, REPLICA_STALE, .status = -SKEIN_EUNKNOWN},
                 {PARTITION_SUBMIT, REPLICA_READ + 1, .status = -SKEIN_EUNKNOWN},
                 {PARTITION_SERVE, REPLICA_READ, .status = -SKEIN_EPROTO},
                 {PARTITION_REPLAY, REPLICA_WRITE, .status = -SKEIN_EPROTO},
                 {PARTITION_MAP_READ, REPLICA_READ, .status = -SKEIN_EPROTO}};
    uint32_t holder = move_away(ROOT_COUNT + 1);
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct partition_call call = call_for(holder, cases[i].kind);
        struct caller caller;
        call.op = cases[i].op;
        call.call.level = cases[i].level;
        call.call.session = cases[i].session;
        begin_call(&caller, call, 300);
        EXPECT(end_call(&caller, NULL) == cases[i].status);
        EXPECT((caller.took_ms < 100) == (cases[i].status == -SKEIN_EPROTO));
    }
    increment_all();
}

static uint64_t served_ms;

static int
note_deadline(void *owner, uint32_t id, struct replica *replica, struct bytes request,
              struct wire_writer *reply, uint64_t deadline_ns)
{
    served_ms = (deadline_ns - skein_now_ns()) / MS_NS;
    return 0;
}

PARTITION_SCENARIO(end_in_time, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    struct partition_call call = call_for(holder, REPLICA_READ);
    struct caller caller, in_session;

    /* The other side gives up an eighth earlier, so that its refusal still arrives. */
    uint64_t sent_bytes = partition_sent_bytes(partition_api_shard(t.node));
    own_hooks(holder)->serve = note_deadline;
    call.op = PARTITION_SERVE;
    begin_call(&caller, call, 800);
    EXPECT(end_call(&caller, "") == 0 && served_ms > 650 && served_ms <= 700);
    EXPECT(partition_sent_bytes(partition_api_shard(t.node)) > sent_bytes);

    /* The shard hurries only while it waits for a reply. */
    uint32_t hurry_count = shard_self()->backend->hurry_count;
    increment_all();
    EXPECT(shard_self()->backend->hurry_count <= hurry_count + 2);

    /* A call that is too late is not sent, and keeps nothing of an earlier result. */
    call = call_for(holder, REPLICA_WRITE);
    call.call.reply = bytes_borrow("old", 3);
    begin_call(&caller, call, 0);
    EXPECT(caller.call.call.reply.count == 0 && end_call(&caller, NULL) == -SKEIN_ENOLEADER);
    EXPECT(read_counter(1) == t.counts[1]);

    /* A write with a read level gets no answer. It ends with its connection, and in a session it
     * stays in doubt although no later attempt is sent. */
    call = call_for(holder, REPLICA_WRITE);
    call.call.level = REPLICA_STALE;
    begin_call(&caller, call, 8000);
    call.call.command = partition_api_wrap("\1", 1);
    call.call.session = call.call.sequence = 7;
    begin_call(&in_session, call, 4000);
    set_running(holder, false);
    EXPECT(end_call(&caller, NULL) == -SKEIN_EUNKNOWN && caller.took_ms < 3000);
    EXPECT(end_call(&in_session, NULL) == -SKEIN_EUNKNOWN && in_session.took_ms >= 4000);
}

/* Makes the table of nodes follow a map that was changed in place, and so kept its epoch. */
static void
list_again(struct partition_shard *shard)
{
    peer_table_set_cluster(shard->mesh.table, &(struct peer_cluster){0});
    partition_list_nodes(shard);
}

static int64_t
dial_a_moved_member(void *arg)
{
    struct partition_shard *shard = partition_host_shard(arg);
    partition_map_node(shard->map, 3)->peer.addr.port++;
    list_again(shard);
    EXPECT(!mesh_connected(shard, 3));
    sleep_ms(500);
    EXPECT(mesh_connected(shard, 3));
    return 0;
}

static void
dial_from_second_shard(struct skein_partitions *node)
{
    partition_on_shard(1, dial_a_moved_member, partition_api_shard(node)->host);
}

/* A data node that does not find a member where its map says also tries its seed's address. */
PARTITION_SCENARIO(dial_the_seeds, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)settle(ROOT_COUNT);
    set_running(4, true);
    (void)settle(4);
    sleep_ms(500);
    (void)run_on(4, dial_from_second_shard);
}

/* The hello of release 0.10.0 (peer/previous/handshake.c). */
enum { MESH_VERSION = 1, MESH_ADMITTED = 1, MESH_UNLISTED };
enum mesh_greeting { MESH_PLAINTEXT, MESH_KEYED, MESH_KEY_HISTORY };

struct hello {
    uint8_t version;
    uint16_t from, to;
    enum mesh_greeting greeting;
    uint64_t map_id;
    const char *name;
    bool is_for_first_shard;
};

static void
send_frame(struct skein_stream *stream, struct wire_writer *body)
{
    uint8_t header[LINK_FRAME_HEADER_BYTES];
    link_frame_header(header, body->data, body->count);
    EXPECT(skein_stream_write(stream, header, sizeof header, soon()) == 0);
    EXPECT(skein_stream_write(stream, body->data, body->count, soon()) == 0);
    wire_writer_deinit(body);
}

/* Greets node 1 or else the data node 4, which must answer exactly @answer. **Ownership**:
 * skein_stream_close. */
static struct skein_stream *
greet(struct hello hello, const void *answer, size_t count)
{
    const struct skein_addr addr = skein_sim_addr(hello.to == 1 ? 1 : 4, SIM_COUNTERS_PORT);
    struct wire_writer out = {0};
    uint8_t got[8];
    int handle = skein_dial_any(&addr, 1, NULL, NULL, soon());
    EXPECT(handle >= 0);
    struct skein_stream *stream = skein_stream_from_socket(handle);
    wire_put_u64(&out, LINK_PREFACE_MAGIC);
    wire_put_u8(&out, hello.version);
    wire_put_u16(&out, hello.from);
    wire_put_u16(&out, hello.to);
    wire_put_u16(&out, !hello.is_for_first_shard);
    wire_put_u8(&out, (uint8_t)hello.greeting);
    wire_put_u64(&out, hello.map_id);
    wire_put_raw(&out, hello.name, strlen(hello.name));
    send_frame(stream, &out);
    EXPECT(count == 0 || skein_stream_read_all(stream, got, count, in_ms(200)) == 0);
    EXPECT(memcmp(got, answer, count) == 0);
    return stream;
}

static void
expect_closed(struct skein_stream *stream, uint64_t within_ms)
{
    uint8_t byte;
    ssize_t n = skein_stream_read(stream, &byte, 1, in_ms(within_ms));
    EXPECT(n <= 0 && n != -SKEIN_ETIMEDOUT);
    skein_stream_close(stream);
}

PARTITION_SCENARIO(admit_only_listed_nodes, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    (void)move_away(ROOT_COUNT + 1);
    sleep_ms(1000);
    own_hooks(4)->admit = NULL;
    const struct partition_map *map = partition_api_shard(t.node)->map;
    const uint64_t id = map->id;
    uint8_t unlisted[6] = {2, MESH_UNLISTED}, byte;
    wire_store(unlisted + 2, map->epoch, 4);
    const struct hello strangers[] = {{MESH_VERSION + 2, 2, 4, MESH_PLAINTEXT, id, "simulated"},
                                      {MESH_VERSION, 0, 4, MESH_PLAINTEXT, id, "simulated"},
                                      {MESH_VERSION, 2, 5, MESH_PLAINTEXT, id, "simulated"},
                                      {MESH_VERSION, 2, 4, MESH_PLAINTEXT, id, "simulate"},
                                      {MESH_VERSION, 2, 4, MESH_PLAINTEXT, id, "simulates"},
                                      {MESH_VERSION, 4, 4, MESH_PLAINTEXT, id ^ 1, "simulated"}};
    for (size_t i = 0; i < BASE_COUNT_OF(strangers); i++)
        expect_closed(greet(strangers[i], "", 0), 200);

    /* A twin, a node with a key, another cluster, and a node that is unknown. */
    forget_log();
    struct hello hello = {MESH_VERSION, 4, 4, MESH_PLAINTEXT, id, "simulated"};
    expect_closed(greet(hello, "\2", 1), 200);
    hello = (struct hello){MESH_VERSION, 2, 4, MESH_KEYED, id, "simulated"};
    expect_closed(greet(hello, "\2", 1), 200);
    hello = (struct hello){MESH_VERSION, 2, 4, MESH_PLAINTEXT, id ^ 1, "simulated"};
    expect_closed(greet(hello, "", 0), 200);
    EXPECT(logged_count("node=4 from=2 why=\"it belongs to another cluster\"") == 1);
    hello = (struct hello){MESH_VERSION, 9, 4, MESH_PLAINTEXT, id, "simulated"};
    struct skein_stream *stream = greet(hello, unlisted, sizeof unlisted);
    EXPECT(skein_stream_read(stream, &byte, 1, in_ms(200)) == -SKEIN_ETIMEDOUT);
    expect_closed(stream, 1000);
    EXPECT(logged_count("from=9 why=\"the partition map does not list it\"") == 1);

    /* Those that have not been admitted hold at most 256 of a shard's fibers. */
    struct sim_net_options *net = sim_net_options(t.sim->world.net);
    struct skein_stream *crowd[256];
    net->latency_ns_min = net->latency_ns_max = 10000;
    for (size_t i = 0; i < BASE_COUNT_OF(crowd); i++)
        crowd[i] = greet(hello, unlisted, sizeof unlisted);
    /* A newcomer replaces the oldest of those that are not spared. */
    stream = greet(hello, unlisted, sizeof unlisted);
    expect_closed(crowd[BASE_COUNT_OF(crowd) / 2], 10);
    crowd[BASE_COUNT_OF(crowd) / 2] = stream;
    for (size_t i = 0; i < BASE_COUNT_OF(crowd); i++)
        expect_closed(crowd[i], 1000);

    /* A listed node may send types that are unknown, but only under its own number. */
    hello.from = 2;
    stream = greet(hello, (uint8_t[]){2, MESH_ADMITTED}, 2);
    for (uint16_t sender = 2; sender <= 3; sender++) {
        struct wire_writer out = {0};
        wire_put_u8(&out, MESH_TYPE_END);
        wire_put_u16(&out, sender);
        wire_put_u64(&out, 0);
        send_frame(stream, &out);
        EXPECT(sender == 3 || skein_stream_read(stream, &byte, 1, in_ms(200)) == -SKEIN_ETIMEDOUT);
    }
    expect_closed(stream, 200);
    increment_all();
}

PARTITION_SCENARIO(end_inbound_connections, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    const uint64_t id = partition_api_shard(t.node)->map->id;
    struct key_history history;

    /* The first shard tells the history of the node's key, which is empty here, and hangs up. */
    struct hello hello = {MESH_VERSION, 2, 4, MESH_KEY_HISTORY, 0, "simulated", true};
    struct skein_stream *stream = greet(hello, "\2", 1);
    EXPECT(skein_stream_read_all(stream, &history, offsetof(struct key_history, list), soon()) ==
           0);
    EXPECT(history.count == 0);
    expect_closed(stream, 200);

    /* A connection that ends within a message may have lost the reply to a call. */
    struct partition_call call = call_for(holder, REPLICA_WRITE);
    struct caller caller;
    uint8_t frame[LINK_FRAME_HEADER_BYTES + 100] = {0};
    call.call.level = REPLICA_STALE; /* so that it gets no answer */
    begin_call(&caller, call, 5000);
    hello = (struct hello){MESH_VERSION, 4, 1, MESH_PLAINTEXT, id, "simulated", true};
    stream = greet(hello, (uint8_t[]){2, MESH_ADMITTED}, 2);
    link_frame_header(frame, frame + LINK_FRAME_HEADER_BYTES, 100);
    EXPECT(skein_stream_write(stream, frame, sizeof frame - 1, soon()) == 0);
    skein_stream_close(stream);
    EXPECT(end_call(&caller, NULL) == -SKEIN_EUNKNOWN && caller.took_ms < 200);
}

/* A node that the map no longer lists loses its connection, and calls to it end at once. */
PARTITION_SCENARIO(end_outbound_connections, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    struct partition_shard *shard = partition_api_shard(t.node);
    uint32_t holder = move_away(ROOT_COUNT + 1);
    const struct peer_dialler *dialler = mesh_peer(shard, holder)->diallers;
    struct partition_call call = call_for(holder, REPLICA_WRITE);
    struct caller caller;
    call.call.level = REPLICA_STALE; /* so that it gets no answer */
    begin_call(&caller, call, 5000);
    EXPECT(dialler->conn.is_up && dialler->failing_since_ns == 0);
    partition_map_node(shard->map, holder)->flags = PARTITION_NODE_GONE;
    list_again(shard);
    (void)mesh_send(shard, holder, &(struct peer_head){MESH_NOTE, shard->node},
                    bytes_borrow("note", 4), (struct bytes){0}, false);
    sleep_ms(5);
    EXPECT(caller.is_done && end_call(&caller, NULL) == -SKEIN_EUNKNOWN && !dialler->conn.stream);
    partition_map_node(shard->map, holder)->flags = 0;
    list_again(shard);
    increment_all();
}

/* A node's stop gives the calls that it serves a second, unless its deadline is earlier. */
PARTITION_SCENARIO(stop_while_serving, {1, .manual = true}, SKEIN_PARTITION_RANGES)
{
    uint32_t holder = move_away(ROOT_COUNT + 1);
    struct caller caller;
    for (int at_once = 0; at_once <= 1; at_once++) {
        t.nodes[holder].stops_at_once = at_once;
        slow_down(holder, 60000);
        begin_call(&caller, call_for(0, REPLICA_READ), 100);
        sleep_ms(50);
        set_running(holder, false);
        EXPECT(end_call(&caller, NULL) < 0 && t.nodes[holder].stop_ms / 500 == (at_once ? 0 : 2));
        set_running(holder, true);
        increment_all();
    }
}
