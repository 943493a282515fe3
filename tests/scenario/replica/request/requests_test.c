/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a request keeps its outcome and its memory through long work, costs no more rounds and
 * messages than it needs, and gets a reply that comes in pieces exactly once (src/replica/request).
 */
#include "tests/scenario/fixture/replicas.h"

#include "replica/control.h"
#include "replica/replica.h"

#define LONG_ID 1
#define LONG_MS 300
#define PIECE_BYTES (4 << 20)

/* A query of LONG_ID gives up at first, and then works until LONG_MS are over or it is interrupted.
 * It replies whether it was. Any other id is the length of the reply. */
static bool has_given_up;
static uint64_t query_ms;

static void
query(void *machine, const struct replica_command *command, struct wire_writer *reply)
{
    uint64_t id = wire_load(command->data.data, 4), end_ms = clock_ms() + LONG_MS;
    bool is_interrupted = false;
    has_given_up = id == LONG_ID && !command->is_long;
    while (command->is_long && !is_interrupted && clock_ms() < end_ms)
        is_interrupted = command->pause(command->pause_owner);
    fixture_compute(query_ms);
    memset(wire_put_space(reply, id), is_interrupted, id);
}

static bool
gave_up(void *machine)
{
    return has_given_up;
}

static bool
is_never_needed(struct bytes command, uint16_t edition)
{
    return false;
}

static bool
has_no_original(struct bytes command, bool is_borrowed, uint32_t *out_checksum)
{
    return false;
}

/* What the machine of node 1 was last asked to prepare for, and what it answers. */
static struct {
    void *machine;
    size_t bytes;
    uint32_t id;
    bool wants_persist;
} prepared;

static bool
prepare(void *machine, const struct bytes *commands, size_t count)
{
    EXPECT(count > 0);
    if (machine != prepared.machine)
        return false;
    prepared.bytes = commands[count - 1].count;
    prepared.id = prepared.bytes < 4 ? 0 : (uint32_t)wire_load(commands[count - 1].data, 4);
    return prepared.wants_persist;
}

static void
tune(struct replica_options *options)
{
    static const struct replica_resolver_ops resolver = {
        LONG_MS, is_never_needed, .gave_up = gave_up, .original_checksum = has_no_original};
    struct test_cluster *cluster = options->machine_config;
    struct replica_machine_ops *ops = &cluster->machine_ops[options->node - 1];
    ops->query = query;
    ops->prepare = prepare;
    ops->resolver = &resolver;
    options->pending_bytes_max = 1 << 20;
}

/* Node 1 leads, and has given node 2 its token. */
static struct replica *
start(struct test_cluster *cluster)
{
    fixture.tune = tune;
    fixture_start_led_by(cluster, 1);
    EXPECT(test_write(cluster, 2, 1) == 0);
    EXPECT(!fixture_replica(cluster, 2)->awaits);
    prepared.machine = fixture_replica(cluster, 1)->machine;
    return fixture_replica(cluster, 1);
}

struct call {
    uint32_t id;
    bool is_done;
    int status;
    size_t reply_bytes;
    uint8_t last_byte;
};

static void
on_done(void *arg, int status, struct bytes reply, const struct trace_stages *stages)
{
    struct call *call = arg;
    EXPECT(!call->is_done);
    *call = (struct call){call->id, true, status, reply.count,
                          reply.count ? reply.data[reply.count - 1] : 0};
}

static struct request *
enqueue(struct replica *replica, enum replica_kind kind, uint32_t id, struct call *out_call)
{
    *out_call = (struct call){id};
    const struct replica_call call = {replica, kind, .command = bytes_borrow(&out_call->id, 4)};
    EXPECT(replica_start(&call, skein_deadline_in(60 * SECOND_NS), on_done, out_call) == 0);
    return LIST_ENTRY(replica->queue.prev, struct request, link);
}

static void
begin(struct replica *replica, enum replica_kind kind, uint32_t id, struct call *out_call)
{
    (void)enqueue(replica, kind, id, out_call);
    sleep_ms(5);
}

static bool
has_replied(const struct call *call, size_t bytes, uint8_t last_byte)
{
    return call->is_done && call->status == 0 && call->reply_bytes == bytes &&
           call->last_byte == last_byte;
}

/* Any node can interrupt it while it runs, and only then. The leader stays the leader. */
REPLICA_SCENARIO(long_read, 3)
{
    struct replica *leader = start(cluster);
    const struct peer *known = host_peer(fixture_replica(cluster, 2)->host, 1);
    uint64_t term = raft_term(leader->raft);
    for (uint32_t interrupter = 0; interrupter <= 3; interrupter++) {
        struct call slow, quick;
        uint64_t begun_ns = skein_now_ns();
        EXPECT(!replica_interrupt(leader) && !replica_interrupt(fixture_replica(cluster, 2)));
        begin(leader, REPLICA_READ, LONG_ID, &slow);
        begin(leader, REPLICA_READ, 8, &quick);
        sleep_ms(LONG_MS - 2 * FIXTURE_TICK_MS);
        EXPECT(known->pauses && known->busy_until_ns > skein_now_ns() && !quick.is_done);
        EXPECT(!interrupter || replica_interrupt(fixture_replica(cluster, interrupter)));
        sleep_ms(interrupter ? 5 : 2 * FIXTURE_TICK_MS);
        EXPECT(has_replied(&slow, 1, interrupter != 0) && has_replied(&quick, 8, 0));
        /* The time does not count against the disk. */
        EXPECT(!known->pauses && leader->writes.moved_ns > begun_ns);
        sleep_ms(4 * FIXTURE_TICK_MS);
        EXPECT(known->busy_until_ns <= skein_now_ns());
    }
    EXPECT(raft_term(leader->raft) == term && replica_leads(leader));
}

static void
read_long(void *replica)
{
    const uint32_t id = LONG_ID;
    struct bytes reply;
    uint64_t begun_ms = clock_ms();
    EXPECT(replica_submit(replica, REPLICA_READ, bytes_borrow(&id, 4),
                          skein_deadline_in(LONG_MS / 2 * MS_NS), &reply) == 0);
    EXPECT_IN(clock_ms() - begun_ms, LONG_MS, LONG_MS + 5);
    bytes_unref(&reply);
}

/* The paused driver is using the request, so its deadline, a cancellation and an end all wait. */
REPLICA_SCENARIO(pause_holds_requests, 3)
{
    struct replica *leader = start(cluster);
    struct skein_scope scope;
    struct call slow, write;
    read_long(leader);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "read", read_long, leader, SKEIN_STACK_LARGE) == 0);
    sleep_ms(10);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    begin(leader, REPLICA_READ, LONG_ID, &slow);
    begin(leader, REPLICA_WRITE, 1, &write);
    replica_end_started(leader);
    EXPECT(has_replied(&slow, 1, 0) && write.is_done && write.status < 0);
}

/* Only a write that has left the queue has an unknown outcome, and other nodes' requests go on. */
REPLICA_SCENARIO(started_calls_end, 3)
{
    struct replica *leader = start(cluster);
    struct call read, write, forwarded;
    fixture_delay(BACKEND_WRITE, ".wal", 50);
    begin(leader, REPLICA_WRITE, 1, &write);
    begin(fixture_replica(cluster, 2), REPLICA_WRITE, 1, &forwarded);
    fixture_mute(1);
    begin(leader, REPLICA_READ, 8, &read);
    replica_end_started(leader);
    EXPECT(write.status == -SKEIN_EUNKNOWN && read.status == -SKEIN_ECLOSED);
    fixture_mute(0);
    sleep_ms(FIXTURE_TIMEOUT_MS);
    EXPECT(has_replied(&forwarded, 8, 0));
}

REPLICA_SCENARIO(limits, 2)
{
    struct replica *leader = start(cluster);
    struct call call;
    for (uint32_t node = 1; node <= 2; node++) {
        struct replica *replica = fixture_replica(cluster, node);
        for (uint32_t over = 0; over < 2; over++) {
            int rc = over ? -SKEIN_EBUSY : 0;
            EXPECT(fixture_write(replica, 1, (1 << 20) - REPLICA_REQUEST_BYTES + over) == rc);
            replica_refuse_long_replies(replica, true);
            begin(replica, REPLICA_READ, REPLICA_LONG_REPLY_BYTES + over, &call);
            EXPECT(call.is_done && call.status == rc);
            replica_refuse_long_replies(replica, false);
        }
    }
    /* A longer command than the leader takes may still pass its origin. */
    leader->host->options.command_bytes_max = 100;
    EXPECT(fixture_write(fixture_replica(cluster, 2), 1, 100) == 0);
    EXPECT(fixture_write(fixture_replica(cluster, 2), 1, 101) == -SKEIN_EBUSY);
}

/* ---- replies in pieces ---- */

static bool
is_not_forwarded(uint32_t from, uint32_t to, struct bytes message)
{
    return message.data[0] != ENVELOPE_FORWARD && message.data[0] != ENVELOPE_FORWARD_REPLY;
}

/* The origin takes only the piece that comes next, and each piece renews its patience. */
REPLICA_SCENARIO(pieces_arrive, 2)
{
    static const struct {
        uint64_t offset, total_bytes, bytes;
        bool is_taken;
    } rows[] = {{0, 30, 0},   {10, 30, 10},       {0, 30, 10, true}, {0, 30, 10},      {20, 30, 10},
                {10, 30, 21}, {10, 30, 10, true}, {20, 30, 0},       {20, 30, 9, true}};
    const uint64_t *asked_count = &fixture.sent[2][ENVELOPE_FORWARD].count;
    uint8_t piece[16 + 30] = {[16] = 7};
    struct call call;
    start(cluster);
    struct replica *origin = fixture_replica(cluster, 2);
    fixture.passes = is_not_forwarded;
    begin(origin, REPLICA_WRITE, 1, &call);
    struct request *request = LIST_ENTRY(origin->forwarded.next, struct request, link);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        uint64_t before = *asked_count;
        wire_store(piece, rows[i].offset, 8);
        wire_store(piece + 8, rows[i].total_bytes, 8);
        forward_long_on_piece(&request->attempt, bytes_borrow(piece, 16 + rows[i].bytes));
        EXPECT(*asked_count == before + rows[i].is_taken && !call.is_done);
        sleep_ms(rows[i].is_taken ? 6000 : 0);
    }
    wire_store(piece, 29, 8);
    forward_long_on_piece(&request->attempt, bytes_borrow(piece, 16 + 1));
    EXPECT(has_replied(&call, 30, 7) && list_is_empty(&origin->host->forwarding.long_replies));

    /* A reply that finds no room ends the write at once, and not at its deadline. */
    begin(origin, REPLICA_WRITE, 1, &call);
    request = LIST_ENTRY(origin->forwarded.next, struct request, link);
    wire_store(piece, 0, 8);
    wire_store(piece + 8, UINT64_C(1) << 32, 8);
    forward_long_on_piece(&request->attempt, bytes_borrow(piece, 16 + 10));
    EXPECT(call.is_done && call.status == -SKEIN_EUNKNOWN);
}

/* The leader sends ahead of what has arrived, by four pieces at most. */
REPLICA_SCENARIO(pieces_leave, 2)
{
    static const uint64_t sent_counts[] = {1, 3, 6, 7, 8};
    static uint8_t reply[7 * PIECE_BYTES + 1];
    struct host *host = start(cluster)->host;
    const struct fixture_traffic *sent = &fixture.sent[1][ENVELOPE_FORWARD_REPLY];
    const struct request request = {.origin = 2, .origin_session = 5, .origin_id = 6};
    const struct envelope_items items = {.session = 5};
    fixture.passes = is_not_forwarded;
    host->options.pending_bytes_max = 64 << 20;
    uint64_t before = sent->count;
    EXPECT(forward_long_begin(host, &request, bytes_borrow(reply, sizeof reply)));
    for (uint64_t count = 1, offset = PIECE_BYTES; count <= 4; count++, offset += PIECE_BYTES) {
        const struct envelope_forward more = {.id = 6, .command = bytes_borrow(&offset, 8)};
        sleep_ms(6000);
        forward_long_on_more(host, 3, &items, &more);
        EXPECT(sent->count == before + sent_counts[count - 1]);
        forward_long_on_more(host, 2, &items, &more);
        forward_long_on_more(host, 2, &items, &more);
        EXPECT(sent->count == before + sent_counts[count]);
    }
    EXPECT_IN(sent->bytes, sizeof reply, sizeof reply + 1000);
    EXPECT(list_is_empty(&host->forwarding.long_replies));
}

/* Replies share a message only if they are for the same process, and fit. */
REPLICA_SCENARIO(replies_share_messages, 2)
{
    static const uint8_t reply[ENVELOPE_FORWARD_BYTES_MAX / 2];
    static const struct {
        uint64_t second_session, bytes, message_count;
    } rows[] = {{5, 100, 1}, {6, 100, 2}, {5, sizeof reply, 2}};
    struct replica *leader = start(cluster);
    const uint64_t *sent_count = &fixture.sent[1][ENVELOPE_FORWARD_REPLY].count;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct request request = {leader, .state = REQUEST_DONE, .origin = 2, .origin_session = 5,
                                  .origin_id = 1};
        uint64_t before = *sent_count;
        forward_answer(leader->host, &request, 0, reply, rows[i].bytes);
        request.origin_session = rows[i].second_session;
        forward_answer(leader->host, &request, 0, reply, rows[i].bytes);
        sleep_ms(1);
        EXPECT(*sent_count == before + rows[i].message_count);
    }
}

/* ---- forwarding ---- */

static struct envelope_items answered;
static struct envelope_reply answer;

static bool
notes_answer(uint32_t from, uint32_t to, struct bytes message)
{
    if (message.data[0] == ENVELOPE_FORWARD_REPLY)
        EXPECT(envelope_open_items(&answered, message) == 0 &&
               envelope_next_reply(&answered, &answer) == 0);
    return is_not_forwarded(from, to, message);
}

/* @to gets a read from a process of the other node. **Returns** the token of its answer. */
static uint64_t
ask(struct test_cluster *cluster, uint32_t to, uint64_t session, uint64_t token)
{
    static uint64_t last_id;
    const uint32_t bytes = 8;
    struct wire_writer out = {0};
    envelope_begin_items(&out, ENVELOPE_FORWARD, session, token);
    envelope_add_forward(&out, &(struct envelope_forward){0, ++last_id, ENVELOPE_READ,
                                                          .left_ns = SECOND_NS,
                                                          .command = bytes_borrow(&bytes, 4)});
    answered.session = 0;
    fixture_inject(cluster, 3 - to, to, &out);
    sleep_ms(5);
    EXPECT(answered.session == session);
    return answered.token;
}

/* A node keeps the tokens of the four processes of a peer that it has heard last. */
REPLICA_SCENARIO(tokens, 2)
{
    uint64_t given[7];
    start(cluster);
    fixture.passes = notes_answer;
    for (uint64_t session = 1; session <= 6; session++) {
        given[session] = ask(cluster, 1, session, 0);
        EXPECT(answer.outcome == ENVELOPE_SESSION && given[session] != 0);
        EXPECT(ask(cluster, 1, 1, given[1]) == given[1] && answer.outcome == ENVELOPE_DONE);
    }
    for (uint64_t session = 6; session >= 2; session--) {
        EXPECT((ask(cluster, 1, session, given[session]) == given[session]) == (session > 3));
        EXPECT(answer.outcome == (session > 3 ? ENVELOPE_DONE : ENVELOPE_SESSION));
    }
    /* A follower hands nothing back to its leader. */
    (void)ask(cluster, 2, 1, ask(cluster, 2, 1, 0));
    EXPECT(answer.outcome == ENVELOPE_NOT_LEADER);
}

/* A node that refuses a request is not asked in a loop, and the request's deadline goes along. */
REPLICA_SCENARIO(refusals_and_deadlines, 2)
{
    struct replica *leader = start(cluster), *follower = fixture_replica(cluster, 2);
    uint64_t before = follower->counters.forwarded;
    struct call call;
    leader->host->stopping = true;
    begin(follower, REPLICA_WRITE, 1, &call);
    sleep_ms(5 * FIXTURE_TICK_MS);
    EXPECT_IN(follower->counters.forwarded - before, 3, 12);
    leader->host->stopping = false;
    sleep_ms(2 * FIXTURE_TICK_MS);
    EXPECT(has_replied(&call, 8, 0));
    fixture_mute(1);
    EXPECT(replica_submit(follower, REPLICA_READ, bytes_borrow(&call.id, 4),
                          skein_deadline_in(2 * FIXTURE_TICK_MS * MS_NS),
                          &(struct bytes){0}) == -SKEIN_ENOLEADER);
    sleep_ms(FIXTURE_TICK_MS + 1);
    EXPECT(leader->host->requests.pending_bytes == 0 && replica_leads(leader));
    EXPECT(follower->counters.proposals == 2 && follower->counters.reads == 1);
}

/* A reply that fits no message and cannot be sent in pieces is reported as such. */
REPLICA_SCENARIO(reply_is_too_long, 2)
{
    static uint8_t reply[REPLICA_MESSAGE_BYTES_MAX];
    struct replica *leader = start(cluster);
    fixture.passes = notes_answer;
    for (uint32_t reads = 0; reads < 2; reads++) {
        struct request request = {leader,         .kind = reads ? REPLICA_READ : REPLICA_WRITE,
                                  .origin = 2,    .origin_session = 5,
                                  .origin_id = 1, .state = REQUEST_DONE};
        (void)mem_fail_at(!reads); /* there is no memory to keep the write's reply */
        forward_answer(leader->host, &request, 0, reply, sizeof reply);
        sleep_ms(1);
        EXPECT(answer.outcome == (reads ? ENVELOPE_TOO_BIG : ENVELOPE_UNKNOWN));
    }
}

REPLICA_SCENARIO(target_is_forgotten, 3)
{
    struct call call;
    start(cluster);
    struct replica *follower = fixture_replica(cluster, 2);
    struct request *request = enqueue(follower, REPLICA_READ, 8, &call);
    EXPECT(forward_request(follower, request, 3));
    forward_flush(follower->host);
    host_peer(follower->host, 3)->leaving_ns = skein_now_ns();
    members_tick(follower->host, skein_now_ns());
    EXPECT(request->state == REQUEST_QUEUED);
    sleep_ms(5);
    EXPECT(has_replied(&call, 8, 0));
}

/* A write in a session is repeated when its node leads no more. A refusal of the second attempt
 * says nothing about the first. */
REPLICA_SCENARIO(repeated_write_is_doubtful, 3)
{
    struct call call = {1};
    start(cluster);
    struct replica *follower = fixture_replica(cluster, 2);
    const struct replica_call write = {follower, REPLICA_WRITE, .session = 9, .sequence = 1,
                                       .command = bytes_borrow(&call.id, 4)};
    fixture_mute(3);
    host_peer(follower->host, 3)->token = 1; /* without one, the attempt could have no effect */
    EXPECT(replica_start(&write, SKEIN_NEVER, on_done, &call) == 0);
    EXPECT(forward_request(follower, LIST_ENTRY(follower->queue.next, struct request, link), 3));
    sleep_ms(FIXTURE_TIMEOUT_MS + 2 * FIXTURE_TICK_MS);
    EXPECT(call.is_done && call.status == -SKEIN_EUNKNOWN);
}

/* ---- reads ---- */

/* All at the same instant. **Returns** the microseconds until the last reply. */
static uint64_t
read_together(struct replica *replica, uint32_t count, uint32_t reply_bytes, int status)
{
    struct replica_call calls[40];
    uint64_t begun_ns = skein_now_ns();
    for (uint32_t i = 0; i < count; i++)
        calls[i] =
            (struct replica_call){replica, REPLICA_READ, .command = bytes_borrow(&reply_bytes, 4)};
    replica_submit_all(calls, count, skein_deadline_in(5 * SECOND_NS));
    for (uint32_t i = 0; i < count; i++) {
        EXPECT(calls[i].status == status);
        bytes_unref(&calls[i].reply);
    }
    return (skein_now_ns() - begun_ns) / 1000;
}

/* Heartbeats go out between slow reads, and the rest follow without waiting for a tick. */
REPLICA_SCENARIO(reads_take_turns, 2)
{
    struct replica *leader = start(cluster);
    const uint64_t *sent_count = &fixture.sent[1][ENVELOPE_RAFT].count;
    EXPECT_IN(read_together(leader, 40, 1 << 20, 0), 0, 5000);
    uint64_t before = *sent_count;
    query_ms = 10;
    EXPECT_IN(read_together(leader, 12, 8, 0), 120000, 125000);
    EXPECT_IN(*sent_count - before, 4, 8);
    /* Turns of half an election timeout are announced. */
    sleep_ms(FIXTURE_TIMEOUT_MS);
    query_ms = FIXTURE_TIMEOUT_MS / 2;
    (void)read_together(leader, 2, 8, 0);
    EXPECT(fixture.sent[1][ENVELOPE_BEAT].count > 0);
    query_ms = 0;
}

static uint64_t question_count;

static bool
loses_questions(uint32_t from, uint32_t to, struct bytes message)
{
    uint32_t count = fixture_raft_count(message, RAFT_READ_INDEX);
    question_count += count;
    return count == 0;
}

/* A follower repeats its question every half election timeout, and begins anew after three. */
REPLICA_SCENARIO(questions_are_repeated, 2)
{
    struct call call = {8};
    start(cluster);
    struct replica *follower = fixture_replica(cluster, 2);
    const struct replica_call read = {follower, REPLICA_READ, REPLICA_FOLLOWER,
                                      .command = bytes_borrow(&call.id, 4)};
    uint64_t context = follower->reads.next_context;
    fixture.passes = loses_questions;
    EXPECT(replica_start(&read, SKEIN_NEVER, on_done, &call) == 0);
    sleep_ms(FIXTURE_TIMEOUT_MS / 4);
    for (uint64_t count = 1; count <= 5; count++, sleep_ms(FIXTURE_TIMEOUT_MS / 2))
        EXPECT(question_count == count && follower->reads.next_context == context + 1 + count / 5);
    fixture.passes = NULL;
    sleep_ms(FIXTURE_TIMEOUT_MS / 2);
    EXPECT(has_replied(&call, 8, 0));
}

static void
read_until_cancelled(void *replica)
{
    EXPECT_IN(read_together(replica, 3, 8, -SKEIN_ECANCELED), 10000, 11000);
}

REPLICA_SCENARIO(cancellation_ends_all, 2)
{
    struct replica *leader = start(cluster);
    struct skein_scope scope;
    fixture_mute(1);
    skein_scope_init(&scope);
    EXPECT(skein_spawn(&scope, "read", read_until_cancelled, leader, SKEIN_STACK_LARGE) == 0);
    sleep_ms(11);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
}

static uint64_t
expects_long_work(void *machine, const struct bytes *commands, size_t count)
{
    return LONG_MS;
}

/* The machine sees its own commands beforehand, without the heads of sessions and metadata. */
REPLICA_SCENARIO(machine_reads_ahead, 2)
{
    const struct skein_proposal_metadata metadata = {.origin = "test"};
    const uint32_t id = 13;
    uint64_t session, total;
    struct bytes reply;
    cluster->persists = true;
    struct replica *leader = start(cluster);
    EXPECT(fixture_write(leader, 11, 20) == 0 && prepared.id == 11 && prepared.bytes == 20);
    EXPECT(replica_session_open(leader, 60000, SKEIN_NEVER, &session) == 0);
    EXPECT(test_write_once(cluster, 1, session, 1, 12, &total) == 0);
    EXPECT(prepared.id == 12 && prepared.bytes == 260);
    EXPECT(replica_submit_once(leader, session, 2, (struct bytes){0}, SKEIN_NEVER, &reply) == 0);
    bytes_unref(&reply);
    EXPECT(prepared.bytes == 0);
    EXPECT(control_write(leader, &metadata, bytes_borrow(&id, 4), SKEIN_NEVER, &reply) == 0);
    bytes_unref(&reply);
    EXPECT(prepared.id == 13 && prepared.bytes == 4 && cluster->persist_count == 0);
    prepared.wants_persist = true;
    (void)read_together(leader, 1, 14, 0);
    sleep_ms(10);
    EXPECT(prepared.id == 14 && cluster->persist_count == 1);
    EXPECT(leader->host->ahead.count == 0);
    /* What it expects to take long is announced. */
    cluster->machine_ops->expected_ms = expects_long_work;
    uint64_t before = fixture.sent[1][ENVELOPE_BEAT].count;
    (void)read_together(leader, 1, 8, 0);
    EXPECT(fixture.sent[1][ENVELOPE_BEAT].count > before);
}

/* A message has one token in its head, so it leaves before the token changes. */
REPLICA_SCENARIO(tokens_end_messages, 2)
{
    struct replica *leader = start(cluster), *follower = fixture_replica(cluster, 2);
    const uint64_t *reply_count = &fixture.sent[1][ENVELOPE_FORWARD_REPLY].count;
    struct request request = {leader, .state = REQUEST_DONE, .origin = 2, .origin_session = 5,
                              .origin_id = 1};
    struct wire_writer out = {0};
    uint64_t before = *reply_count;
    forward_answer(leader->host, &request, 0, "", 0);
    envelope_begin_items(&out, ENVELOPE_FORWARD, 5, 0);
    forward_on_request(leader->host, 2, bytes_borrow(out.data, out.count));
    wire_writer_deinit(&out);
    EXPECT(*reply_count == before + 2);

    struct call call;
    struct peer *peer = host_peer(follower->host, 1);
    EXPECT(forward_request(follower, enqueue(follower, REPLICA_READ, 8, &call), 1));
    forward_forget_token(follower->host, peer);
    EXPECT(peer->token == 0 && peer->forwards.count == 0);
    sleep_ms(5);
    EXPECT(has_replied(&call, 8, 0));
}

static bool
holds(struct last_replies *replies, uint64_t session)
{
    struct bytes reply = {0};
    bool is_found = last_replies_find(replies, session, 1, &reply);
    bytes_unref(&reply);
    return is_found;
}

/* Two replicas share a shard, and the rest of the node's count is on other shards. */
REPLICA_SCENARIO(bound_the_held_replies_of_a_node, 1)
{
    static const struct replica_machine_ops ops;
    static const uint8_t data[1000];
    const struct bytes reply = bytes_borrow(data, sizeof data);
    const size_t elsewhere_bytes = LAST_REPLIES_BYTES_MAX - 2 * sizeof data;
    _Atomic size_t node_bytes = elsewhere_bytes;
    struct last_replies_pool *pool = NULL;
    struct last_replies *first = last_replies_open(&pool, &node_bytes);
    struct last_replies *second = last_replies_open(&pool, &node_bytes);
    last_replies_add(first, &ops, NULL, 1, 1, reply);
    last_replies_add(first, &ops, NULL, 2, 1, reply);
    last_replies_add(second, &ops, NULL, 3, 1, reply);
    EXPECT(!holds(first, 1) && holds(first, 2) && holds(second, 3) && !holds(first, 3));
    EXPECT(node_bytes == LAST_REPLIES_BYTES_MAX);

    /* The newest stays even if the other shards have taken everything. */
    node_bytes += 2 * sizeof data;
    last_replies_add(second, &ops, NULL, 4, 1, reply);
    EXPECT(!holds(first, 2) && !holds(second, 3) && holds(second, 4));
    node_bytes -= 2 * sizeof data;
    last_replies_add(first, &ops, NULL, 5, 1, reply);
    last_replies_close(second);
    EXPECT(holds(first, 5) && node_bytes == elsewhere_bytes + sizeof data);
    last_replies_close(first);
    EXPECT(!pool && node_bytes == elsewhere_bytes);
}
