/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a call survives lost, repeated, late and long messages, keeps its limits, and speaks the
 * formats of release 0.10.0. The test plays the connections of node 1, and the nodes 2 and 3. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/mem.h"
#include "peer/liveness/peer_path.h"
#include "peer/previous/internal.h"
#include "peer/table/entry.h"
#include "tests/support/clock_cases.h"

#define TEXT(literal) bytes_borrow(literal, sizeof(literal) - 1)
#define NOTHING ((struct bytes){0})
#define CLUSTER "sixteen bytes id"
#define SIDE "\15" CLUSTER
#define SIDE_TYPE 0xee
#define PATIENCE_MS 2000u

static struct {
    struct replica_link link;
    struct peer_node self;
    struct peer_shard shard;
    struct skein_scope scope, serving;
    peer_handler *handlers[2];
    struct peer_listener *listener;
    struct {
        enum peer_way way;
        bool is_mute;
        struct path_evidence evidence;
    } nodes[4];
    size_t queue_bytes; /* a longer message is refused */

    /* The last message that node 1 has sent. */
    uint32_t sent_count, to;
    struct peer_head head;
    bool was_apart;
    struct wire_writer sent;

    struct peer_call call;
    uint32_t node_count;
    struct peer_replies replies;
    bool has_ended;
    uint32_t run_count;
    uint32_t told_by; /* the last one-way message that node 1 has served */
    struct wire_writer told;
} t;

/* ---- the connections ---- */

struct peer_shard *
peer_shard_here(const struct peer_node *node)
{
    return &t.shard;
}

void
peer_handle(struct peer_shard *shard, uint8_t type, peer_handler *handler, void *arg)
{
    t.handlers[type == PEER_TYPE_REPLY] = handler;
}

void
peer_listen(struct peer_shard *shard, struct peer_listener *listener)
{
    t.listener = listener;
}

void
peer_unlisten(struct peer_listener *listener)
{
}

enum peer_way
peer_way_to(struct peer_shard *shard, uint32_t node)
{
    return t.nodes[node].way;
}

enum peer_way
peer_way_apart(struct peer_shard *shard, uint32_t node)
{
    return t.nodes[node].way;
}

int
peer_send(struct peer_shard *shard, uint32_t node, const struct peer_head *head, struct bytes first,
          struct bytes rest, bool ahead)
{
    if (first.count + rest.count > t.queue_bytes)
        return -SKEIN_EAGAIN;
    t.sent_count++;
    t.to = node;
    t.head = *head;
    t.was_apart = false;
    t.sent.count = 0;
    wire_put_raw(&t.sent, first.data, first.count);
    wire_put_raw(&t.sent, rest.data, rest.count);
    return 0;
}

int
peer_send_apart(struct peer_shard *shard, uint32_t node, const struct peer_head *head,
                struct bytes first, struct bytes rest, bool ahead)
{
    int rc = peer_send(shard, node, head, first, rest, ahead);
    t.was_apart = true;
    return rc;
}

static void
send_probe(void *owner, uint32_t node)
{
    struct peer_path path;
    if (!t.nodes[node].is_mute && t.nodes[node].way != PEER_WAY_NONE &&
        peer_path_to(&t.shard, node, &path))
        peer_path_on_answer(&path, true, skein_now_ns());
}

bool
peer_path_to(struct peer_shard *shard, uint32_t node, struct peer_path *out_path)
{
    *out_path = (struct peer_path){.evidence = &t.nodes[node].evidence,
                                   .tick_ns = 50 * MS_NS,
                                   .election_ticks = 10,
                                   .node = node,
                                   .send_probe = send_probe};
    return true;
}

bool
peer_path_apart(struct peer_shard *shard, uint32_t node, struct peer_path *out_path)
{
    return peer_path_to(shard, node, out_path);
}

static int
link_send(struct replica_link *link, uint32_t node, struct bytes message)
{
    return peer_send(&t.shard, node, &(struct peer_head){SIDE_TYPE}, message, NOTHING, false);
}

/* Node 3 is a data node. */
static bool
link_connected(struct replica_link *link, uint32_t node)
{
    return node == 2;
}

/* ---- the other nodes ---- */

static bool
is(struct bytes one, struct bytes other)
{
    return one.count == other.count &&
           (one.count == 0 || memcmp(one.data, other.data, one.count) == 0);
}

static struct bytes
sent_from(size_t at)
{
    return at <= t.sent.count ? bytes_borrow(t.sent.data + at, t.sent.count - at) : TEXT("short");
}

static bool
was_told(uint32_t by, struct bytes body)
{
    return t.told_by == by && is(bytes_borrow(t.told.data, t.told.count), body);
}

static uint64_t
sent_id(void)
{
    return wire_load(t.sent.data, 8);
}

static void
deliver(uint32_t from, enum peer_type type, uint32_t service, struct wire_writer *message)
{
    t.handlers[type == PEER_TYPE_REPLY](t.self.calls, &(struct peer_head){type, from, 0, service},
                                        bytes_borrow(message->data, message->count));
    wire_writer_deinit(message);
}

static void
reply(uint32_t from, uint64_t id, int status, struct bytes body)
{
    struct wire_writer out = {0};
    wire_put_u64(&out, id);
    wire_put_u16(&out, (uint16_t)-status);
    wire_put_raw(&out, body.data, body.count);
    deliver(from, PEER_TYPE_REPLY, t.call.service, &out);
    EXPECT(sleep_ms(1));
}

static void
request(uint32_t service, uint64_t id, struct bytes body)
{
    struct wire_writer out = {0};
    wire_put_u64(&out, id);
    wire_put_u32(&out, 8000);
    wire_put_raw(&out, body.data, body.count);
    deliver(2, PEER_TYPE_CALL, service, &out);
}

/* **Returns** the status of the reply to a request of node 2. */
static int
status_of(uint32_t service, struct bytes body)
{
    const uint32_t before = t.sent_count;
    request(service, 7, body);
    EXPECT(sleep_ms(1) && t.sent_count == before + 1 && sent_id() == 7 && t.to == 2);
    return -(int)wire_load(t.sent.data + 8, 2);
}

static void
lose(uint32_t node, enum peer_way way)
{
    t.nodes[node].way = way;
    t.listener->on_lost(t.listener, node);
}

static struct bytes
zeros(size_t count)
{
    struct skein_bytes_buf *buf = bytes_new(count);
    memset(buf->data, 0, count);
    return bytes_of(buf, count);
}

/* ---- node 1 ---- */

static void
call_main(void *unused)
{
    t.replies = peer_call_all(&t.self, (uint32_t[]){2, 3}, t.node_count, &t.call);
    t.has_ended = true;
}

/* Calls node 2, and also node 3 if @node_count is 2. */
static void
begin_with(uint32_t node_count, struct peer_call call)
{
    peer_replies_deinit(&t.replies);
    t.call = call;
    t.call.deadline_ns = skein_deadline_in(10 * SECOND_NS);
    t.call.patience = TIMEOUT_COMMIT;
    t.node_count = node_count;
    t.has_ended = false;
    t.sent_count = 0;
    (void)lap_ms();
    EXPECT(skein_spawn(&t.scope, "call", call_main, NULL, SKEIN_STACK_LARGE) == 0);
    EXPECT(sleep_ms(1));
}

static void
begin(enum peer_service service, struct bytes body)
{
    begin_with(1, (struct peer_call){service, body});
}

/* Waits for the call's end. **Returns** the status of node 2. */
static int
end(void)
{
    skein_scope_join(&t.scope);
    return t.replies.list[0].status;
}

static bool
has_got(struct bytes body)
{
    return t.has_ended && end() == 0 && is(t.replies.list[0].body, body);
}

/* Answers "long" with too much, waits after "wait", and otherwise echoes. */
static int
handle(void *arg, const struct peer_request *asked, struct wire_writer *out)
{
    t.run_count++;
    if (call_delivery(asked->service) == PEER_ONE_WAY) {
        t.told_by = asked->from;
        t.told.count = 0;
        wire_put_raw(&t.told, asked->body.data, asked->body.count);
        return 0;
    }
    if (asked->body.count > 4096 || is(asked->body, TEXT("wait")))
        return skein_sleep(asked->deadline_ns);
    if (is(asked->body, TEXT("long")))
        memset(wire_put_space(out, PEER_CALL_BYTES_MAX + 1), 0, PEER_CALL_BYTES_MAX + 1);
    wire_put_raw(out, asked->body.data, asked->body.count);
    return 0;
}

static void
serve(enum peer_service service)
{
    peer_serve(&t.self, service, handle, NULL, &t.serving);
}

/* ---- serving ---- */

static void
bad_messages_are_refused(void)
{
    serve(PEER_ROOM);
    serve(PEER_NEWS);
    for (size_t count = 0; count < CALL_HEAD_BYTES; count++)
        for (int i = 0; i < 2; i++)
            t.handlers[i](t.self.calls, &(struct peer_head){.from = 2, .subject = PEER_ROOM},
                          bytes_borrow(CLUSTER, count));
    request(PEER_ROOM, 0, TEXT("a call that wants no reply"));
    request(UINT32_MAX, 0, NOTHING);
    EXPECT(sleep_ms(1) && t.sent_count == 0);
    EXPECT(status_of(PEER_SERVICE_END, NOTHING) == -SKEIN_EPROTO);
    EXPECT(status_of(UINT32_MAX, NOTHING) == -SKEIN_EPROTO);
    EXPECT(status_of(PEER_NEWS, NOTHING) == -SKEIN_EPROTO);
    EXPECT(status_of(PEER_DIGEST, NOTHING) == -ESHUTDOWN && t.run_count == 0);
    EXPECT(status_of(PEER_ROOM, TEXT("hi")) == 0 && is(sent_from(10), TEXT("hi")));
    peer_withdraw(&t.self, PEER_ROOM);
    EXPECT(status_of(PEER_ROOM, NOTHING) == -ESHUTDOWN && t.run_count == 1);
}

static void
sizes_have_limits(void)
{
    struct bytes data = zeros(PEER_CALL_BYTES_MAX + 1);
    const struct bytes most = bytes_borrow(data.data, PEER_CALL_BYTES_MAX);
    serve(PEER_PROGRAM);
    serve(PEER_NEWS);
    EXPECT(status_of(PEER_PROGRAM, data) == -SKEIN_ETOOBIG && t.run_count == 0);
    EXPECT(status_of(PEER_PROGRAM, TEXT("long")) == -SKEIN_ETOOBIG && t.sent.count == 10);
    t.queue_bytes = 20;
    EXPECT(status_of(PEER_PROGRAM, TEXT(CLUSTER)) == -SKEIN_EUNKNOWN);
    t.queue_bytes = SIZE_MAX;

    begin(PEER_PROGRAM, data);
    EXPECT(end() == -SKEIN_ETOOBIG && t.sent_count == 0);
    begin(PEER_PROGRAM, most);
    reply(2, sent_id(), 0, data);
    EXPECT(end() == -SKEIN_ETOOBIG);
    begin(PEER_PROGRAM, NOTHING);
    reply(2, sent_id(), 0, most);
    EXPECT(has_got(most));
    begin(PEER_HISTORY, data);
    reply(2, sent_id(), 0, data);
    EXPECT(has_got(data) && t.was_apart);

    t.run_count = 0;
    for (size_t extra = 0; extra < 2; extra++) {
        const struct bytes news = bytes_borrow(data.data, PEER_TELL_BYTES_MAX + extra);
        EXPECT(peer_tell(&t.self, 2, PEER_NEWS, news) == (extra == 0));
        request(PEER_NEWS, 0, news);
        EXPECT(sleep_ms(1) && t.run_count == 1);
    }
    bytes_unref(&data);
}

static void
requests_in_progress_have_limits(void)
{
    struct bytes most = zeros(PEER_CALL_BYTES_MAX);
    serve(PEER_PROGRAM);
    for (size_t i = 0; i < PEER_SERVING_BYTES_MAX / most.count; i++)
        request(PEER_PROGRAM, 1, most);
    EXPECT(status_of(PEER_PROGRAM, TEXT("x")) == -SKEIN_EBUSY);
    /* The handlers' deadline leaves time for the replies. */
    EXPECT(sleep_ms(7100) && status_of(PEER_PROGRAM, TEXT("x")) == 0);
    for (uint32_t i = 0; i < PEER_SERVING_COUNT_MAX; i++)
        request(PEER_PROGRAM, 1, TEXT("wait"));
    EXPECT(status_of(PEER_PROGRAM, NOTHING) == -SKEIN_EBUSY);
    bytes_unref(&most);
}

/* Only a request that has not run, or may run again, is turned away with -ESHUTDOWN. */
static void
a_stop_ends_the_handlers(void)
{
    static const int statuses[] = {[PEER_ROOM] = ESHUTDOWN, [PEER_PROGRAM] = SKEIN_EUNKNOWN};
    for (int i = 0; i < 2; i++) {
        const enum peer_service service = i ? PEER_ROOM : PEER_PROGRAM;
        skein_scope_init(&t.serving);
        serve(service);
        request(service, 9, TEXT("wait"));
        EXPECT(sleep_ms(1));
        skein_scope_cancel(&t.serving);
        skein_scope_join(&t.serving);
        EXPECT(sent_id() == 9 && (int)wire_load(t.sent.data + 8, 2) == statuses[service]);
        EXPECT(status_of(service, NOTHING) == -ESHUTDOWN && t.run_count == 1u + (uint32_t)i);
    }
}

static void
a_node_calls_itself(void)
{
    const struct peer_call call = {PEER_PROGRAM, TEXT("me"), SKEIN_NEVER,
                                   .patience = TIMEOUT_ANSWER};
    EXPECT(peer_call(&t.self, 1, &call).status == -ESHUTDOWN);
    serve(PEER_PROGRAM);
    struct peer_reply own = peer_call(&t.self, 1, &call);
    EXPECT(own.status == 0 && is(own.body, TEXT("me")) && t.sent_count == 0);
    bytes_unref(&own.body);
}

/* ---- calling ---- */

static void
a_call_takes_one_reply_from_each_node(void)
{
    begin(PEER_PROGRAM, NOTHING);
    const uint64_t earlier_id = sent_id();
    reply(3, earlier_id, 0, TEXT("was not asked"));
    EXPECT(end() == -SKEIN_ETIMEDOUT);

    begin_with(2, (struct peer_call){PEER_PROGRAM});
    const uint64_t id = sent_id();
    reply(2, earlier_id, 0, TEXT("late"));
    reply(2, id, 0, TEXT("first"));
    reply(2, id, 0, TEXT("repeated"));
    EXPECT(!t.has_ended);
    reply(3, id, -SKEIN_EBUSY, TEXT("an error has no body"));
    EXPECT(has_got(TEXT("first")) && t.sent_count == 2);
    const struct peer_reply *third = peer_replies_find(&t.replies, 3);
    EXPECT(third->status == -SKEIN_EBUSY && third->body.count == 0);
    EXPECT(!peer_replies_find(&t.replies, 1));
    reply(2, id, 0, TEXT("after the end"));
}

static void
count_reply(void *count, struct bytes body)
{
    *(size_t *)count += body.count;
}

static void
a_slow_node_delays_no_other_reply(void)
{
    size_t count = 0;
    begin_with(2, (struct peer_call){PEER_ROOM, .on_reply = count_reply, .arg = &count});
    reply(3, sent_id(), 0, TEXT("abc"));
    EXPECT(count == 3 && !t.has_ended);
    skein_scope_cancel(&t.scope);
    EXPECT(end() == -SKEIN_ECANCELED && t.replies.list[1].status == 0);
}

static void
an_idempotent_call_is_repeated_only_after_a_loss(void)
{
    t.nodes[2].way = PEER_WAY_NONE;
    begin(PEER_ROOM, TEXT("x"));
    EXPECT(sleep_ms(3000) && t.sent_count == 0);
    t.nodes[2].way = PEER_WAY_CURRENT;
    EXPECT(sleep_ms(3000) && t.sent_count == 1 && is(sent_from(CALL_HEAD_BYTES), TEXT("x")));

    /* The node restarts. */
    lose(2, PEER_WAY_NONE);
    EXPECT(sleep_ms(500) && t.sent_count == 1);
    t.nodes[2].way = PEER_WAY_CURRENT;
    EXPECT(sleep_ms(100) && t.sent_count == 2);

    /* A slow line delays everything for a while, and a copy would only add to its queue. */
    t.nodes[2].is_mute = true;
    EXPECT(sleep_ms(2000));
    t.nodes[2].is_mute = false;
    EXPECT(sleep_ms(300) && t.sent_count == 2);
    reply(2, sent_id(), 0, TEXT("y"));
    EXPECT(has_got(TEXT("y")));

    begin(PEER_ROOM, NOTHING);
    EXPECT(end() == -SKEIN_ETIMEDOUT && lap_ms() == 10000 && t.sent_count == 1);
}

static void
another_call_is_never_repeated(void)
{
    /* A full queue has sent nothing. */
    t.queue_bytes = 0;
    begin(PEER_PROGRAM, NOTHING);
    t.queue_bytes = SIZE_MAX;
    EXPECT(sleep_ms(100) && t.sent_count == 1);
    lose(2, PEER_WAY_CURRENT);
    EXPECT(end() == -SKEIN_ETIMEDOUT && lap_ms() == PATIENCE_MS && t.sent_count == 1);

    begin(PEER_PROGRAM, NOTHING);
    lose(2, PEER_WAY_CURRENT);
    reply(2, sent_id(), 0, TEXT("on a new connection"));
    EXPECT(has_got(TEXT("on a new connection")));

    begin(PEER_PROGRAM, NOTHING);
    lose(2, PEER_WAY_NONE);
    EXPECT(end() == -SKEIN_ETIMEDOUT && lap_ms() < 10);
    begin(PEER_PROGRAM, NOTHING);
    EXPECT(end() == -ENOTCONN && t.sent_count == 0);
}

static void
a_silent_node_delays_one_call(void)
{
    t.nodes[2].is_mute = true;
    begin(PEER_PROGRAM, NOTHING);
    EXPECT(end() == -SKEIN_ETIMEDOUT && lap_ms() == PATIENCE_MS);
    /* However long it stays so, a later call waits only for a few probes. */
    for (int i = 0; i < 5; i++) {
        begin(PEER_PROGRAM, NOTHING);
        EXPECT(end() == -SKEIN_ETIMEDOUT && lap_ms() < PATIENCE_MS / 10);
        EXPECT(sleep_ms(7000));
    }
}

static bool
is_before(void *until_ns, uint32_t node)
{
    return skein_now_ns() < *(uint64_t *)until_ns;
}

static void
an_awaited_node_gets_more_time(void)
{
    uint64_t until_ns = skein_deadline_in(5 * SECOND_NS);
    const struct peer_call call = {PEER_PROGRAM, .arg = &until_ns, .is_awaited = is_before};
    begin_with(1, call);
    EXPECT(end() == -SKEIN_ETIMEDOUT && (lap_ms() + 200) / 1000 == 5 + PATIENCE_MS / 1000);
    t.nodes[2].way = PEER_WAY_NONE;
    begin_with(1, call);
    EXPECT(t.has_ended && end() == -ENOTCONN);
}

static void
a_held_reply_is_not_overdue(void)
{
    const struct peer_call call = {PEER_PROGRAM, .hold_ns = 2 * SECOND_NS};
    t.nodes[2].is_mute = true;
    begin_with(1, call);
    EXPECT(end() == -SKEIN_ETIMEDOUT);
    EXPECT(lap_ms() == 2000 + PATIENCE_MS);
    /* The caller need not sit out the hold if the reply may be lost. */
    begin_with(1, call);
    lose(2, PEER_WAY_CURRENT);
    EXPECT(end() == -SKEIN_ETIMEDOUT && lap_ms() < 10);
}

/* ---- a peer of release 0.10.0 ---- */

#define ID "\7\0\0\0\0\0\0\0"
#define ZEROS_22 "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"
/* From its shard 3, with about a second. */
#define OLD_CALL(op)                            \
    ID "\3\0" op "\1" ZEROS_22 "\0\0\0\0\0\0\0" \
       "\0\0\0\100\0\0\0\0"
#define FRAME(kind, bytes, offset) "\xff" kind ID bytes "\0\0\0" offset "\0\0\0"
#define ASK (UINT32_MAX - 1)

static bool
take_old(uint8_t type, uint32_t subject, struct bytes body)
{
    bool is_taken = previous_call_take(&t.self, &(struct peer_head){type, 2, 0, subject}, body);
    EXPECT(sleep_ms(1));
    return is_taken;
}

static void
take_side(struct bytes message)
{
    previous_side_take(&t.self, 2, message);
    EXPECT(sleep_ms(1));
}

static void
a_previous_node_calls(void)
{
    serve(PEER_HISTORY);
    serve(PEER_OPERATION);
    for (size_t count = 0; count < sizeof OLD_CALL("\1"); count++)
        EXPECT(!take_old(1, ASK, bytes_borrow(OLD_CALL("\1"), count)));
    EXPECT(take_old(1, ASK, TEXT(OLD_CALL("\1") "\xa0hi")));
    EXPECT(is(sent_from(0), TEXT(ID "\0\0" ZEROS_22 "hi")) && t.was_apart);
    EXPECT(t.head.type == 2 && t.head.lane == 3 && t.head.subject == ASK);
    EXPECT(take_old(1, ASK, TEXT(OLD_CALL("\1") "\0")));
    EXPECT(wire_load(t.sent.data + 8, 2) == SKEIN_EPROTO);
    EXPECT(take_old(1, ASK, TEXT(OLD_CALL("\1") "\x82")));
    EXPECT(wire_load(t.sent.data + 8, 2) == SKEIN_ENOTLEADER);
    /* The directory's other requests stay with the partitions. */
    EXPECT(!take_old(1, UINT32_MAX, TEXT(OLD_CALL("\5") "\2")));
    EXPECT(!take_old(1, ASK, TEXT(OLD_CALL("\6") "\2")));
    EXPECT(take_old(1, UINT32_MAX, TEXT(OLD_CALL("\1") "\2{}")) && is(sent_from(32), TEXT("{}")));
    EXPECT(t.head.subject == UINT32_MAX && t.run_count == 2);
    serve(PEER_POLL);
    EXPECT(take_old(1, UINT32_MAX, TEXT(OLD_CALL("\6") "\2\0map")));
    EXPECT(is(sent_from(32), TEXT("map")) && wire_load(t.sent.data + 10, 2) == 2);
    serve(PEER_REGISTRY);
    EXPECT(take_old(1, UINT32_MAX, TEXT(OLD_CALL("\1") "\1x")) && is(sent_from(32), TEXT("\1x")));
    EXPECT(t.head.subject == UINT32_MAX && wire_load(t.sent.data + 10, 2) == 2);
}

static void
a_previous_node_sends_side_messages(void)
{
    static const char whole[] = SIDE FRAME("\4", "\2", "\0") "ab";
    serve(PEER_PROGRAM);
    for (size_t count = 0; count < sizeof whole - 1; count++)
        take_side(bytes_borrow(whole, count));
    take_side(TEXT(SIDE FRAME("\4", "\1", "\0") "ab"));
    take_side(TEXT(SIDE FRAME("\4", "\3", "\2") "c"));
    take_side(TEXT("\15another cluster!" FRAME("\4", "\0", "\0")));
    EXPECT(t.sent_count == 0);
    take_side(TEXT(SIDE FRAME("\4", "\2", "\0") "a"));
    EXPECT(take_old(3, UINT32_MAX, TEXT(FRAME("\4", "\2", "\1") "b")));
    EXPECT(is(sent_from(0), TEXT(SIDE FRAME("\0", "\3", "\0") "\4ab")));
    EXPECT(!take_old(3, UINT32_MAX, TEXT("\1a note of a shortage")));

    serve(PEER_OPERATION_STEP);
    take_side(TEXT(SIDE "{\"ask\":12,\"a\":1}\n"));
    EXPECT(is(sent_from(0), TEXT(SIDE "{\"ask\":12,\"a\":1,\"answer\":12}\n")));
    serve(PEER_NEWS);
    take_side(TEXT(SIDE "{\"event\":{}}\n"));
    EXPECT(was_told(2, TEXT("{\"event\":{}}")));
    serve(PEER_DEPARTURE);
    take_side(TEXT(SIDE "\xff\2"));
    EXPECT(was_told(2, TEXT("\2")));
}

static void
old_reply(int status, struct bytes body)
{
    struct wire_writer out = {0};
    wire_put_u64(&out, sent_id());
    wire_put_u16(&out, (uint16_t)-status);
    wire_put_raw(&out, ZEROS_22, 22);
    wire_put_raw(&out, body.data, body.count);
    (void)take_old(2, t.head.subject, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
}

static void
a_previous_node_is_called(void)
{
    char text[128];
    /* The node goes back to that release during the call. */
    begin(PEER_RULES, TEXT("x"));
    lose(2, PEER_WAY_PREVIOUS);
    EXPECT(sleep_ms(10) && t.was_apart && t.head.type == 1 && t.head.subject == ASK);
    EXPECT(t.sent.data[10] == 1 && t.sent.data[11] == 1 && is(sent_from(49), TEXT("\xacx")));
    old_reply(0, TEXT("y"));
    EXPECT(has_got(TEXT("y")));

    begin(PEER_OPERATION, TEXT("{}"));
    EXPECT(t.head.subject == UINT32_MAX && t.sent.data[11] == 0 && is(sent_from(49), TEXT("\2{}")));
    old_reply(-SKEIN_ENOTLEADER, NOTHING);
    EXPECT(end() == -ESHUTDOWN);

    begin(PEER_REGISTRY, TEXT("\1x"));
    EXPECT(t.sent.data[10] == 1 && t.sent.data[11] == 0 && is(sent_from(49), TEXT("\1x")));
    old_reply(0, TEXT("y"));
    EXPECT(has_got(TEXT("y")));
    begin(PEER_POLL, TEXT("\1x"));
    EXPECT(t.sent.data[10] == 6 && t.sent.data[11] == 1 && is(sent_from(49), TEXT("\1x")));
    old_reply(0, TEXT("y"));
    EXPECT(has_got(TEXT("\0\0y")));

    begin(PEER_OPERATION_STEP, TEXT("{\"a\":1}\n"));
    const uint64_t id = t.self.calls->pending.last_id;
    int count = snprintf(text, sizeof text, SIDE "{\"ask\":%" PRIu64 ",\"a\":1}\n", id);
    EXPECT(is(sent_from(0), bytes_borrow(text, (size_t)count)));
    count = snprintf(text, sizeof text, SIDE "{\"status\":200,\"answer\":%" PRIu64 "}\n", id);
    take_side(TEXT(SIDE "{\"status\":"));
    take_side(bytes_borrow(text, (size_t)count));
    EXPECT(has_got(bytes_borrow(text + 17, (size_t)count - 17)));

    EXPECT(peer_tell(&t.self, 2, PEER_DEPARTURE, TEXT("\1")) && is(sent_from(17), TEXT("\xff\1")));
    EXPECT(peer_tell(&t.self, 2, PEER_NEWS, TEXT("{}")) && is(sent_from(0), TEXT(SIDE "{}")));
}

#define EVENT "{\"event\":1}"
#define RELAYED(node, message) SIDE "{\"relayed\":{\"node\":" node ",\"message\":" message "}}\n"

/* A data node's event reaches each member once, whichever releases they run. */
static void
previous_nodes_relay_news(void)
{
    static const char whole[] = RELAYED("8", EVENT);
    t.self.table = peer_table_open(1, "", 0, NULL, false);
    peer_table_set_member(t.self.table, &(struct replica_peer){.node = 2});
    serve(PEER_NEWS);
    for (size_t count = 0; count < sizeof whole - 2; count++)
        take_side(bytes_borrow(whole, count));
    take_side(TEXT(RELAYED("8", "{\"direct\":true,\"event\":1}")));
    EXPECT(t.run_count == 0);
    take_side(TEXT(RELAYED("8", EVENT)));
    EXPECT(was_told(8, TEXT(EVENT)));

    /* A node that takes no operations, such as a witness, sends the data node elsewhere. */
    const struct bytes news = TEXT(OLD_CALL("\1") "\2{\"news\":[" EVENT "]}\n");
    EXPECT(take_old(1, UINT32_MAX, news) && wire_load(t.sent.data + 8, 2) == SKEIN_ENOTLEADER);
    serve(PEER_OPERATION);
    t.sent_count = 0;
    EXPECT(take_old(1, UINT32_MAX, news) && was_told(2, TEXT(EVENT)) && t.sent_count == 2);
    EXPECT(is(sent_from(0), TEXT(ID "\0\0" ZEROS_22)) && t.run_count == 2);
    previous_news_relay(&t.self, 9, TEXT("{\"news\":[" EVENT "]}"));
    EXPECT(t.to == 2 && is(sent_from(0), TEXT(RELAYED("9", EVENT))));

    /* Node 1 is now a data node, whose poll node 2 has answered. */
    t.self.cluster_id = NULL;
    t.nodes[2].way = t.nodes[3].way = PEER_WAY_PREVIOUS;
    previous_news_use_member(&t.self, 2);
    t.sent_count = 0;
    for (uint32_t event_count = 1; event_count <= 2; event_count++) {
        for (uint32_t node = 3; node >= 2; node--)
            EXPECT(peer_tell(&t.self, node, PEER_NEWS, TEXT(EVENT)));
        EXPECT(t.sent_count == event_count && t.to == 2);
    }
    EXPECT(is(sent_from(49), TEXT("\2{\"news\":[{\"direct\":true,\"event\":1}]}")));
    peer_table_close(t.self.table);
}

static void
a_previous_node_gets_pieces(void)
{
    uint8_t answer[] = FRAME("\0", "\1", "\0") "!";
    struct bytes body = zeros(1 + (60 << 10) + 5);
    body.buf->data[0] = 4;
    t.nodes[2].way = t.nodes[3].way = PEER_WAY_PREVIOUS;
    begin_with(2, (struct peer_call){PEER_PROGRAM, body});
    EXPECT(t.sent_count == 4 && t.to == 3 && t.head.type == 3 && t.sent.count == 18 + 5);
    EXPECT(t.sent.data[1] == 4 && wire_load(t.sent.data + 14, 4) == 60 << 10);
    memcpy(answer + 2, t.sent.data + 2, 8);
    EXPECT(take_old(3, UINT32_MAX, bytes_borrow(answer, sizeof answer - 1)));
    EXPECT(end() == 0 && is(t.replies.list[0].body, TEXT("!")));
    bytes_unref(&body);
}

static void
with_node(clock_case_fn *body)
{
    static const struct replica_link_ops ops = {.send = link_send, .connected = link_connected};
    memset(&t, 0, sizeof t);
    t.link.ops = &ops;
    t.self = (struct peer_node){.link = &t.link, .number = 1};
    t.shard.node = &t.self;
    t.nodes[1].way = t.nodes[2].way = t.nodes[3].way = PEER_WAY_CURRENT;
    t.queue_bytes = SIZE_MAX;
    skein_scope_init(&t.scope);
    skein_scope_init(&t.serving);
    peer_calls_open(&t.self);
    t.self.cluster_id = (const uint8_t *)CLUSTER;
    body();
    skein_scope_cancel(&t.serving);
    skein_scope_join(&t.serving);
    skein_scope_join(&t.scope);
    peer_calls_close(&t.self);
    peer_replies_deinit(&t.replies);
    wire_writer_deinit(&t.sent);
    wire_writer_deinit(&t.told);
}

int
main(void)
{
    static clock_case_fn *cases[] = {bad_messages_are_refused,
                                     sizes_have_limits,
                                     requests_in_progress_have_limits,
                                     a_stop_ends_the_handlers,
                                     a_node_calls_itself,
                                     a_call_takes_one_reply_from_each_node,
                                     a_slow_node_delays_no_other_reply,
                                     an_idempotent_call_is_repeated_only_after_a_loss,
                                     another_call_is_never_repeated,
                                     a_silent_node_delays_one_call,
                                     an_awaited_node_gets_more_time,
                                     a_held_reply_is_not_overdue,
                                     a_previous_node_calls,
                                     a_previous_node_sends_side_messages,
                                     a_previous_node_is_called,
                                     previous_nodes_relay_news,
                                     a_previous_node_gets_pieces};
    return CLOCK_CASES_RUN(cases, with_node);
}
