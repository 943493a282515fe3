/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: requests get the outcome that skein/replica.h names, on the leader and through a follower,
 * when single messages between the two are lost, repeated, changed or malformed.
 */
#include "core/trace/trace.h"
#include "replica/api/api.h"
#include "replica/white_box.h"
#include "replica/wire/envelope.h"
#include "tests/scenario/fixture/counter.h"
#include "sim/world/disk.h"

#define KIND_END (ENVELOPE_READ_REPORT + 1)
#define WINDOW_IDS UINT64_C(16384) /* docs/design/replication.md */

/* What a node sends to another. */
struct path {
    uint32_t dropped_kinds; /* bits */
    bool is_down;           /* the sender knows that */
    uint32_t refusals_left; /* of forwarded requests, as if the link's queue were full */
    size_t bytes_max;
    uint32_t counts[KIND_END];
    struct wire_writer last[KIND_END];
};

static struct path paths[4][4];
static struct replica_link_ops plain_ops, tapped_ops;

static struct host *
host_of(uint32_t node)
{
    return replicas[node]->replica->host;
}

static bool
is_probe_or_its_answer(struct bytes message)
{
    const uint8_t *item = message.data + ENVELOPE_FORWARD_HEADER_BYTES;
    if (message.data[0] == ENVELOPE_FORWARD_REPLY)
        return wire_load(item, 8) == FORWARD_PROBE_TOKEN && item[8] == ENVELOPE_SESSION;
    return message.data[0] == ENVELOPE_FORWARD && message.count == ENVELOPE_FORWARD_HEADER_BYTES;
}

static bool
passes(struct replica_link *link, uint32_t to, struct bytes message)
{
    struct path *path = &paths[link->listen_port - 7100][to];
    uint8_t kind = message.data[0];
    EXPECT_IS(envelope_check(message), 0);
    if (is_probe_or_its_answer(message))
        return !(path->dropped_kinds >> kind & 1);
    path->counts[kind]++;
    path->bytes_max = message.count > path->bytes_max ? message.count : path->bytes_max;
    path->last[kind].count = 0;
    wire_put_raw(&path->last[kind], message.data, message.count);
    return !(path->dropped_kinds >> kind & 1);
}

static int
send_tapped(struct replica_link *link, uint32_t to, struct bytes message)
{
    struct path *path = &paths[link->listen_port - 7100][to];
    if (path->refusals_left > 0 && message.data[0] == ENVELOPE_FORWARD) {
        path->refusals_left--;
        return -SKEIN_EAGAIN;
    }
    return passes(link, to, message) ? plain_ops.send(link, to, message) : 0;
}

static int
send_ahead_tapped(struct replica_link *link, uint32_t to, struct bytes message)
{
    return passes(link, to, message) ? plain_ops.send_ahead(link, to, message) : 0;
}

static bool
is_connected_tapped(struct replica_link *link, uint32_t to)
{
    return !paths[link->listen_port - 7100][to].is_down && plain_ops.connected(link, to);
}

static void
tap(uint32_t node)
{
    struct replica_link *link = host_of(node)->link;
    tapped_ops = plain_ops = *link->ops;
    tapped_ops.send = send_tapped;
    tapped_ops.send_ahead = send_ahead_tapped;
    tapped_ops.connected = is_connected_tapped;
    link->ops = &tapped_ops;
}

static void
inject(uint32_t from, uint32_t to, const void *data, size_t count)
{
    const struct replica_link_handler *handler = &host_of(to)->handler;
    struct bytes message = bytes_copy(data, count);
    handler->on_message(handler->owner, from, message);
    bytes_unref(&message);
    sleep_ns(MS_NS / 10);
}

static void
repeat_last(uint32_t from, uint32_t to, enum envelope_kind kind)
{
    inject(from, to, paths[from][to].last[kind].data, paths[from][to].last[kind].count);
}

static void
start(struct skein_replica_options options)
{
    memset(paths, 0, sizeof paths);
    replicas_found(3, options);
    for (uint32_t i = 1; i <= 3; i++)
        tap(i);
}

static void
stop(void)
{
    for (uint32_t i = 1; i <= 3; i++)
        EXPECT(!replicas[i] || host_of(i)->counters.undecodable_dropped == 0);
    replicas_stop_all();
    for (size_t i = 0; i < 4 * 4 * KIND_END; i++)
        wire_writer_deinit(&paths[i / KIND_END / 4][i / KIND_END % 4].last[i % KIND_END]);
}

static void
cut_off(uint32_t node, uint32_t kinds)
{
    for (uint32_t other = 1; other <= 3; other++)
        paths[node][other].dropped_kinds = paths[other][node].dropped_kinds = kinds;
}

static int64_t
read_at(uint32_t node, enum skein_read_level level, uint64_t stale_ns, uint64_t ns)
{
    int64_t count = 0;
    ssize_t n = skein_replica_read_at(replicas[node], level, stale_ns, "", 0, &count, sizeof count,
                                      skein_deadline_in(ns));
    return n < 0 ? n : count;
}

static int64_t
write_once(uint32_t node, uint64_t session, uint64_t sequence, uint32_t reply_bytes, uint64_t ns)
{
    int64_t count = 0;
    ssize_t n =
        skein_session_write(replicas[node], session, sequence, &reply_bytes, sizeof reply_bytes,
                            &count, sizeof count, skein_deadline_in(ns));
    EXPECT(n < 0 || n == reply_bytes);
    return n < 0 ? n : count;
}

static uint64_t
open_session(uint32_t node, uint64_t ttl_ms)
{
    uint64_t session = 0;
    EXPECT_IS(skein_session_open(replicas[node], ttl_ms, &session, skein_deadline_in(SOON)), 0);
    return session;
}

/* ---- a request in a fiber of its own ---- */

enum call_kind { WRITE, READ, SESSION_WRITE, CALL_KIND_COUNT };

static struct call {
    struct skein_scope scope;
    enum call_kind kind;
    uint64_t session, sequence;
    int64_t result;
    bool is_done;
} calls[CALL_KIND_COUNT];

static void
run_call(void *arg)
{
    struct call *call = arg;
    call->result = call->kind == WRITE ? replicas_write(2, 20 * SECOND_NS)
                   : call->kind == READ
                       ? read_at(2, SKEIN_READ_LINEARIZABLE, 0, 20 * SECOND_NS)
                       : write_once(2, call->session, call->sequence, 8, 20 * SECOND_NS);
    call->is_done = true;
}

/* On node 2, which has handed it on when this returns. */
static void
begin_call(enum call_kind kind, uint64_t session)
{
    struct call *call = &calls[kind];
    *call = (struct call){.kind = kind, .session = session, .sequence = call->sequence + 1};
    skein_scope_init(&call->scope);
    EXPECT_IS(skein_spawn(&call->scope, "call", run_call, call, SKEIN_STACK_LARGE), 0);
    sleep_ns(SOON);
}

static int64_t
end_call(enum call_kind kind, uint64_t ns)
{
    AWAIT(calls[kind].is_done, ns);
    skein_scope_join(&calls[kind].scope);
    return calls[kind].result;
}

HOST_SCENARIO(sessions)
{
    start(OPTIONS(.checkpoint_entries = 10, .keep_log_bytes = 1));
    uint64_t session = open_session(2, 604800000), brief = open_session(1, 8000);
    int64_t count = 0;
    /* The newest 32 sequences are remembered, in whatever order they come. */
    for (uint64_t sequence = 33; sequence >= 2; sequence--)
        EXPECT_IS(write_once(1 + sequence % 3, session, sequence, 8, SOON), ++count);
    EXPECT(write_once(2, session, 2, 8, SOON) == 32 && write_once(2, session, 33, 8, SOON) == 1);
    EXPECT_IS(write_once(2, session, 34, 8, SOON), ++count);
    for (uint32_t node = 1; node <= 2; node++) {
        EXPECT_IS(write_once(node, session, 1, 8, SOON), -SKEIN_EREPEATED);
        EXPECT_IS(write_once(node, session, 2, 8, SOON), -SKEIN_EREPEATED);
        EXPECT_IS(write_once(node, session, 3, 8, SOON), 31);
        EXPECT_IS(write_once(node, session, 3, 9, SOON), -SKEIN_EINVALID);
        EXPECT_IS(write_once(node, session + 1, 3, 8, SOON), -SKEIN_ESESSION);
        EXPECT_IS(write_once(node, 0, 3, 8, SOON), -SKEIN_EINVALID);
        EXPECT_IS(write_once(node, session, UINT64_MAX, 8, SOON), -SKEIN_EINVALID);
        EXPECT_IS(skein_session_close(replicas[node], 0, SKEIN_NEVER), -SKEIN_EINVALID);
    }

    /* 64 KiB of replies are kept, also across a snapshot and a restart of all. */
    replicas_stop(3);
    EXPECT_IS(write_once(2, session, 35, 64 << 10, SOON), ++count);
    EXPECT_IS(write_once(2, session, 36, (64 << 10) + 1, SOON), ++count);
    for (int i = 0; i < 30; i++)
        EXPECT_IS(replicas_write(1, SOON), ++count);
    replicas_stop_all();
    replicas_found(3, OPTIONS(0));
    replicas_lead(3);
    EXPECT(write_once(2, session, 35, 64 << 10, SOON) == 34 &&
           write_once(2, session, 34, 8, SOON) == -SKEIN_EREPEATED);
    EXPECT_IS(write_once(2, session, 36, (64 << 10) + 1, SOON), -SKEIN_EREPEATED);
    EXPECT_IS(skein_session_close(replicas[2], session, SKEIN_NEVER), 0);
    EXPECT_IS(skein_session_close(replicas[2], session, SKEIN_NEVER), 0);
    EXPECT_IS(write_once(2, session, 37, 8, SOON), -SKEIN_ESESSION);

    /* A session lives for its ttl after each use, even a repeat, and at most an eighth longer. */
    for (int i = 0; i < 20; i++)
        (void)open_session(1, 1000);
    uint64_t other = open_session(1, 8000);
    for (int i = 0; i < 3; i++) {
        EXPECT_IS(write_once(1, other, 1, 8, SOON), count + 1);
        sleep_ns(i < 2 ? 7900 * MS_NS : 9100 * MS_NS);
    }
    EXPECT(write_once(1, other, 2, 8, SOON) == -SKEIN_ESESSION &&
           write_once(1, brief, 1, 8, SOON) == -SKEIN_ESESSION);
    struct sessions_stats stats;
    sessions_stats(replicas[3]->replica->sessions, &stats);
    EXPECT(stats.count == 0 && stats.reply_bytes == 0 && stats.opened >= 21 &&
           stats.expired == 22 && stats.repeated >= 5);
    stop();
}

HOST_SCENARIO(reads)
{
    start(OPTIONS(0));
    EXPECT_IS(read_at(1, SKEIN_READ_LEASE, 0, SOON), -SKEIN_EREFUSED);
    stop();
    start(OPTIONS(.lease_drift_ppm = 1000));
    EXPECT_IS(replicas_write(1, SOON), 1);
    sleep_ns(100 * MS_NS); /* one follower may get the entry only with the next tick */
    for (int level = SKEIN_READ_LINEARIZABLE; level <= SKEIN_READ_STALE; level++) {
        uint32_t before = paths[2][1].counts[ENVELOPE_FORWARD];
        for (int i = 0; i < 10; i++)
            EXPECT_IS(read_at(2, level, 0, 5 * MS_NS), 1);
        EXPECT_IS(paths[2][1].counts[ENVELOPE_FORWARD] > before, level < SKEIN_READ_FOLLOWER);
    }

    /* A round asks a bare majority, and the other follower if that one falls silent. */
    uint32_t before = paths[1][2].counts[ENVELOPE_RAFT] + paths[1][3].counts[ENVELOPE_RAFT];
    for (int i = 0; i < 100; i++)
        EXPECT_IS(read_at(1, SKEIN_READ_LINEARIZABLE, 0, 5 * MS_NS), 1);
    EXPECT_IN(paths[1][2].counts[ENVELOPE_RAFT] + paths[1][3].counts[ENVELOPE_RAFT] - before, 100,
              120);
    for (uint32_t silent = 2; silent <= 3; silent++) {
        cut_off(silent, UINT32_MAX);
        EXPECT_IS(read_at(1, SKEIN_READ_LINEARIZABLE, 0, 60 * MS_NS), 1);
        sleep_ns(110 * MS_NS);
        EXPECT_IS(read_at(1, SKEIN_READ_LINEARIZABLE, 0, 5 * MS_NS), 1);
        cut_off(silent, 0);
        sleep_ns(200 * MS_NS);
    }

    /* A reader of stale state never waits, because each proof is renewed in time. */
    EXPECT_IS(read_at(2, SKEIN_READ_STALE, 100 * MS_NS, 5 * MS_NS), 1);
    for (int i = 0; i < 30; i++) {
        uint64_t stale_reads = replicas[2]->replica->counters.stale_reads;
        sleep_ns(20 * MS_NS);
        EXPECT(read_at(2, SKEIN_READ_STALE, 100 * MS_NS, 5 * MS_NS) == 1 &&
               replicas[2]->replica->counters.stale_reads == stale_reads + 1);
    }

    /* Without its peers, a node answers only as far as a lease or a proof reaches. */
    cut_off(1, 1u << ENVELOPE_RAFT);
    EXPECT(read_at(1, SKEIN_READ_LEASE, 0, 5 * MS_NS) == 1 &&
           read_at(2, SKEIN_READ_LEASE, 0, 5 * MS_NS) == 1);
    EXPECT_IS(read_at(1, SKEIN_READ_LINEARIZABLE, 0, SOON), -SKEIN_ENOLEADER);
    EXPECT_IS(read_at(2, SKEIN_READ_STALE, 200 * MS_NS, 5 * MS_NS), 1);
    EXPECT_IS(read_at(2, SKEIN_READ_STALE, 30 * MS_NS, SOON), -SKEIN_ESTALE);
    cut_off(1, 0);
    EXPECT_IS(read_at(2, SKEIN_READ_FOLLOWER, 0, 400 * MS_NS),
              1); /* a lost question is asked again */
    stop();
}

HOST_SCENARIO(lost_messages)
{
    start(OPTIONS(0));
    uint64_t session = open_session(2, 600000);
    EXPECT_IS(replicas_write(2, SOON), 1);
    repeat_last(2, 1, ENVELOPE_FORWARD);
    repeat_last(1, 2, ENVELOPE_FORWARD_REPLY);
    paths[1][2].dropped_kinds = 1u << ENVELOPE_FORWARD_REPLY;
    EXPECT_IS(replicas_write(2, SOON), -SKEIN_EUNKNOWN);
    EXPECT_IS(write_once(2, session, 100, 8, SOON), -SKEIN_EUNKNOWN);
    EXPECT_IS(read_at(2, SKEIN_READ_LINEARIZABLE, 0, SOON), -SKEIN_ENOLEADER);
    begin_call(WRITE, 0);
    inject(3, 2, paths[1][2].last[ENVELOPE_FORWARD_REPLY].data,
           paths[1][2].last[ENVELOPE_FORWARD_REPLY].count);
    sleep_ns(SOON);
    EXPECT(!calls[WRITE].is_done); /* only the node that was asked can answer */
    repeat_last(1, 2, ENVELOPE_FORWARD_REPLY);
    EXPECT_IS(end_call(WRITE, 2 * MS_NS), 4);
    begin_call(WRITE, 0);
    skein_scope_cancel(&calls[WRITE].scope);
    EXPECT_IS(end_call(WRITE, 2 * MS_NS), -SKEIN_ECANCELED);

    /* What can be repeated goes to the next leader at once. That leader also has the reply to a
     * plain write. */
    for (int kind = WRITE; kind < CALL_KIND_COUNT; kind++)
        begin_call(kind, session);
    replicas_lead(3);
    EXPECT(end_call(READ, 0) == 7 && end_call(SESSION_WRITE, 0) == 7);
    EXPECT_IS(end_call(WRITE, 200 * MS_NS), 6);

    paths[1][2].dropped_kinds = 0;
    EXPECT_IS(replicas_write(2, SOON), 8);

    /* A node that stops ends its requests, and takes no new ones. */
    paths[1][2].dropped_kinds = paths[3][2].dropped_kinds = 1u << ENVELOPE_FORWARD_REPLY;
    for (int kind = WRITE; kind < CALL_KIND_COUNT; kind++)
        begin_call(kind, session);
    replicas_stop(2);
    EXPECT(end_call(WRITE, 2 * MS_NS) == -SKEIN_EUNKNOWN &&
           end_call(SESSION_WRITE, 0) == -SKEIN_EUNKNOWN);
    EXPECT_IS(end_call(READ, 0), -SKEIN_ECLOSED);
    stop();
}

/* Answers the last request of node 2 in the place of node 1. */
static void
answer(enum envelope_outcome outcome, uint64_t new_token)
{
    const struct wire_writer *last = &paths[2][1].last[ENVELOPE_FORWARD];
    struct envelope_items items;
    struct envelope_forward item;
    struct wire_writer out = {0};
    EXPECT(envelope_open_items(&items, bytes_borrow(last->data, last->count)) == 0 &&
           envelope_next_forward(&items, &item) == 0);
    EXPECT_IN(item.left_ns, 19 * SECOND_NS, 20 * SECOND_NS + SOON);
    envelope_begin_items(&out, ENVELOPE_FORWARD_REPLY, items.session,
                         new_token ? new_token : items.token);
    envelope_add_reply(&out, &(struct envelope_reply){new_token ? items.token : item.id, outcome});
    inject(1, 2, out.data, out.count);
    wire_writer_deinit(&out);
}

HOST_SCENARIO(outcomes)
{
    /* 1: it is handed on again, and then succeeds. */
    static const struct {
        enum envelope_outcome outcome;
        int64_t results[CALL_KIND_COUNT];
    } rows[] = {{ENVELOPE_NOT_LEADER, {1, 1, 1}},
                {ENVELOPE_LOST, {1, 1, 1}},
                {ENVELOPE_UNKNOWN, {1, 1, 1}},
                {ENVELOPE_SESSION, {1, 1, 1}},
                {ENVELOPE_BUSY, {-SKEIN_EBUSY, -SKEIN_EBUSY, -SKEIN_EBUSY}},
                {ENVELOPE_TOO_BIG, {-SKEIN_ETOOBIG, -SKEIN_ETOOBIG, -SKEIN_ETOOBIG}},
                {ENVELOPE_MOVED, {-SKEIN_EMOVED, -SKEIN_EMOVED, -SKEIN_EMOVED}}};
    start(OPTIONS(0));
    uint64_t session = open_session(2, 600000);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        for (int kind = WRITE; kind < CALL_KIND_COUNT; kind++) {
            EXPECT(read_at(2, SKEIN_READ_LINEARIZABLE, 0, SECOND_NS) >= 0);
            paths[2][1].dropped_kinds = 1u << ENVELOPE_FORWARD;
            begin_call(kind, session);
            paths[2][1].dropped_kinds = 0;
            answer(rows[i].outcome, rows[i].outcome == ENVELOPE_SESSION ? 3 : 0);
            int64_t result = end_call(kind, 200 * MS_NS);
            EXPECT_IS(result < 0 ? result : 1, rows[i].results[kind]);
        }
    }

    /* A write that finds no leader for its repeat is "not applied" only if the first try was. */
    for (int is_unknown = 0; is_unknown < 2; is_unknown++) {
        paths[2][1].dropped_kinds = 1u << ENVELOPE_FORWARD;
        paths[2][1].is_down = false;
        begin_call(SESSION_WRITE, session);
        paths[2][1].is_down = paths[2][3].is_down = true;
        answer(is_unknown ? ENVELOPE_UNKNOWN : ENVELOPE_LOST, 0);
        EXPECT_IS(end_call(SESSION_WRITE, 21 * SECOND_NS),
                  is_unknown ? -SKEIN_EUNKNOWN : -SKEIN_ENOLEADER);
    }
    stop();
}

/* The first leader's reply comes when the request is already with the second, or back in its queue.
 * Its result still ends the request, whereas a refusal would speak only of the first attempt. */
HOST_SCENARIO(late_replies)
{
    start(OPTIONS(0));
    uint64_t session = open_session(2, 600000);
    int64_t count = 0;
    for (int is_queued = 0; is_queued < 2; is_queued++) {
        for (int kind = READ; kind <= SESSION_WRITE; kind++) {
            EXPECT_IS(read_at(2, SKEIN_READ_LINEARIZABLE, 0, 2 * SECOND_NS), count);
            paths[1][2].dropped_kinds = 1u << ENVELOPE_FORWARD_REPLY;
            begin_call(kind, session);
            paths[2][1].is_down = true;
            paths[2][3].is_down = is_queued;
            paths[2][3].dropped_kinds = 1u << ENVELOPE_FORWARD;
            replicas_lead(3);
            sleep_ns(SOON);
            answer(ENVELOPE_BUSY, 0);
            EXPECT(!calls[kind].is_done);
            repeat_last(1, 2, ENVELOPE_FORWARD_REPLY);
            EXPECT_IS(end_call(kind, 2 * MS_NS), count += kind == SESSION_WRITE);
            cut_off(2, 0);
            paths[2][1].is_down = paths[2][3].is_down = false;
            replicas_lead(1);
            sleep_ns(5 * SECOND_NS); /* any detour ends */
        }
    }
    stop();
}

HOST_SCENARIO(limits)
{
    static char command[3 << 20];
    start(OPTIONS(.command_bytes_max = 2 << 20, .pending_bytes_max = 1 << 20));
    for (uint32_t node = 1; node <= 2; node++) {
        EXPECT_IS(skein_replica_write(replicas[node], command, (2 << 20) + 1, NULL, 0, SKEIN_NEVER),
                  -SKEIN_ETOOBIG);
        EXPECT_IS(skein_replica_write(replicas[node], command, 2 << 20, NULL, 0, SKEIN_NEVER),
                  -SKEIN_EBUSY);
        EXPECT_IS(skein_replica_read(replicas[node], command, 1000 << 10, NULL, 0, SKEIN_NEVER), 8);
    }

    static const uint64_t ttls_ms[] = {SESSIONS_TTL_MS_MIN - 1, SESSIONS_TTL_MS_MIN,
                                       SESSIONS_TTL_MS_MAX, SESSIONS_TTL_MS_MAX + UINT64_C(1)};
    for (size_t i = 0; i < BASE_COUNT_OF(ttls_ms); i++) {
        uint64_t session;
        EXPECT_IS(replica_session_open_all(replicas[1]->replica, ttls_ms[i], SKEIN_NEVER, &session),
                  i == 1 || i == 2 ? 0 : -SKEIN_EINVALID);
    }

    /* The leader's limits hold for what is handed to it, too. */
    replicas_stop(2);
    EXPECT_IS(replicas_open(2, 3, 0, OPTIONS(0)), 0);
    EXPECT_IS(replicas_write(2, 2 * SECOND_NS), 1);
    EXPECT_IS(skein_replica_write(replicas[2], command, 1 << 20, NULL, 0, SKEIN_NEVER),
              -SKEIN_EBUSY);
    EXPECT_IS(replicas_write(2, SOON), 2);

    /* Each process of a node has its own ids, so none of its requests passes for a repeat. */
    for (int64_t count = 3; count < 10; count++) {
        replicas_stop(2);
        EXPECT_IS(replicas_open(2, 3, 0, OPTIONS(0)), 0);
        EXPECT_IS(replicas_write(2, 2 * SECOND_NS), count);
    }
    const struct skein_proposal_metadata metadata = {.origin = "test"};
    EXPECT_IS(skein_replica_propose(replicas[1], &metadata, "x", 1, NULL, 0, SKEIN_NEVER), 8);
    stop();
}

/* A long reply that nobody fetches is kept for 10 s, or until the node stops. */
HOST_SCENARIO(abandoned_replies)
{
    static char reply[5 << 20];
    start(OPTIONS(0));
    const struct skein_list *kept = &host_of(1)->forwarding.long_replies;
    for (uint64_t id = 1; id <= 3; id++) {
        const struct request request = {
            .origin = 2, .origin_session = 1, .origin_token = 1, .origin_id = id};
        EXPECT(forward_long_begin(host_of(1), &request, bytes_borrow(reply, sizeof reply)));
        sleep_ns(id == 2 ? 9 * SECOND_NS : SOON);
        EXPECT(!list_is_empty(kept));
        if (id == 2)
            AWAIT(list_is_empty(kept), 2 * SECOND_NS);
    }
    stop();
}

/* A leader that has not committed an entry of its own term changes no members. */
HOST_SCENARIO(new_leader)
{
    uint64_t id;
    start(OPTIONS(.election_ticks = 40));
    sim_disk_faults(fixture_host()->disk)->slow_factor = 100;
    EXPECT_IS(skein_members_transfer(replicas[1], 2, replicas_why), 0);
    AWAIT(replica_is_leader(replicas[2]->replica), 2 * SECOND_NS);
    EXPECT_IS(
        skein_members_change(replicas[2], SKEIN_MEMBERS_REMOVE, "3", false, &id, replicas_why),
        -SKEIN_ENOTLEADER);
    EXPECT(strstr(replicas_why, "the leader is new"));
    sim_disk_faults(fixture_host()->disk)->slow_factor = 1;
    stop();
}

/* Node 2 passes on a write that another process has numbered, as for a call to a partition. */
static void
run_foreign_write(void *arg)
{
    struct call *call = arg;
    struct replica *replica = replicas[2]->replica;
    const uint32_t reply_bytes = 8;
    const struct order_stamp stamp = {
        .origin = 7, .term = order_term(replica), .number = call->sequence};
    struct replica_call write = {.replica = replica,
                                 .kind = REPLICA_WRITE,
                                 .command = bytes_copy(&reply_bytes, sizeof reply_bytes),
                                 .stamp = &stamp};
    replica_submit_any(&write, 1, skein_deadline_in(20 * SECOND_NS));
    bytes_unref(&write.command);
    bytes_unref(&write.reply);
    call->result = write.status;
    call->is_done = true;
}

/* Such a write waits for a former leader that still answers, but only for an election timeout. */
HOST_SCENARIO(foreign_write_outlasts_a_handover)
{
    start(OPTIONS(.election_ticks = 40));
    uint64_t tick_ns = host_of(2)->options.tick_ns;
    for (uint32_t is_lost = 0; is_lost < 2; is_lost++) {
        struct call *call = &calls[WRITE];
        EXPECT(replicas_write(2, SECOND_NS) > 0);
        paths[1][2].dropped_kinds = 1u << ENVELOPE_FORWARD_REPLY;
        *call = (struct call){.sequence = 1 + is_lost};
        skein_scope_init(&call->scope);
        EXPECT_IS(skein_spawn(&call->scope, "call", run_foreign_write, call, SKEIN_STACK_LARGE), 0);
        sleep_ns(SOON);
        paths[1][2].dropped_kinds = 0;
        replicas_lead(3);
        sleep_ns(10 * tick_ns);
        EXPECT(!call->is_done);
        if (!is_lost)
            repeat_last(1, 2, ENVELOPE_FORWARD_REPLY);
        EXPECT_IS(end_call(WRITE, 35 * tick_ns), is_lost ? -SKEIN_EUNKNOWN : 0);
        replicas_lead(1);
        sleep_ns(5 * SECOND_NS);
    }
    stop();
}

/* A write that has waited for a leader leaves in the very turn in which the leader becomes known.
 * With the token of that node's former replica, its outcome would be in doubt. */
HOST_SCENARIO(new_leader_gets_no_old_token)
{
    start(OPTIONS(.election_ticks = 40));
    paths[2][1].is_down = paths[2][3].is_down = true;
    paths[1][2].dropped_kinds = paths[3][2].dropped_kinds = UINT32_MAX;
    begin_call(WRITE, 0);
    replicas_lead(3);
    host_peer(host_of(2), 3)->token = 12345;
    paths[2][3].is_down = false;
    repeat_last(3, 2, ENVELOPE_RAFT);
    EXPECT_IS(paths[2][3].counts[ENVELOPE_FORWARD], 1);
    EXPECT_IS(wire_load(paths[2][3].last[ENVELOPE_FORWARD].data + 9, 8), 0);
    paths[2][1].is_down = false;
    cut_off(2, 0);
    repeat_last(3, 2, ENVELOPE_FORWARD_REPLY);
    EXPECT_IS(end_call(WRITE, SECOND_NS), 1);
    stop();
}

static void
break_connection(uint32_t a, uint32_t b)
{
    host_of(a)->handler.on_lost(host_of(a), b);
    host_of(b)->handler.on_lost(host_of(b), a);
}

HOST_SCENARIO(broken_links)
{
    start(OPTIONS(0));
    uint64_t session = open_session(2, 600000);
    paths[2][1].dropped_kinds = 1u << ENVELOPE_FORWARD;
    for (int kind = WRITE; kind < CALL_KIND_COUNT; kind++)
        begin_call(kind, session);
    paths[2][1].dropped_kinds = 0;
    break_connection(2, 3);
    sleep_ns(SOON);
    EXPECT(!calls[READ].is_done && !calls[SESSION_WRITE].is_done);
    break_connection(2, 1);
    EXPECT(end_call(READ, 100 * MS_NS) >= 0 && end_call(SESSION_WRITE, 100 * MS_NS) == 1);
    EXPECT_IS(end_call(WRITE, 100 * MS_NS), 2);

    /* A read that the link refuses is asked again, without waiting for a timeout. */
    paths[2][1].refusals_left = 1;
    EXPECT(read_at(2, SKEIN_READ_LINEARIZABLE, 0, 200 * MS_NS) == 2 && !paths[2][1].refusals_left);

    /* Another process may be behind the next connection, so the old token is not used again. */
    break_connection(2, 1);
    sleep_ns(100 * MS_NS);
    paths[2][1].dropped_kinds = 1u << ENVELOPE_FORWARD;
    EXPECT_IS(read_at(2, SKEIN_READ_LINEARIZABLE, 0, SOON), -SKEIN_ENOLEADER);
    EXPECT_IS(wire_load(paths[2][1].last[ENVELOPE_FORWARD].data + 9, 8), 0);

    /* A node that is cut off from the leader goes by way of the third, until it has a way again. */
    paths[2][1].dropped_kinds = paths[1][2].dropped_kinds = UINT32_MAX;
    paths[2][1].is_down = paths[1][2].is_down = true;
    break_connection(2, 1);
    sleep_ns(2 * SECOND_NS);
    for (int64_t count = 3; count < 13; count++) {
        EXPECT(replicas_write(2, SECOND_NS) == count &&
               read_at(2, SKEIN_READ_LINEARIZABLE, 0, SECOND_NS) == count);
        sleep_ns(130 * MS_NS);
    }
    EXPECT(paths[2][3].counts[ENVELOPE_FORWARD] >= 20 && replicas_status(1).leads);

    /* If that one has no way either, it is not asked in a loop. */
    paths[3][1].is_down = true;
    paths[2][3].counts[ENVELOPE_FORWARD] = 0;
    EXPECT_IS(replicas_write(2, 3 * SECOND_NS), -SKEIN_ENOLEADER);
    EXPECT_IN(paths[2][3].counts[ENVELOPE_FORWARD], 1, 24); /* each time for its token too */
    paths[2][1].is_down = paths[1][2].is_down = paths[3][1].is_down = false;
    cut_off(2, 0);
    sleep_ns(SECOND_NS);
    paths[2][3].counts[ENVELOPE_FORWARD] = 0;
    EXPECT(replicas_write(2, SOON) == 13 && paths[2][3].counts[ENVELOPE_FORWARD] == 0);
    stop();
}

static void
read_large(void *arg)
{
    static char command[300 << 10];
    wire_store(command, sizeof command, 4);
    EXPECT_IS(skein_replica_read(replicas[2], command, sizeof command, NULL, 0, SKEIN_NEVER),
              sizeof command);
}

static void
write_five(void *arg)
{
    for (int i = 0; i < 5; i++)
        EXPECT(replicas_write(2, 100 * MS_NS) > 0 &&
               read_at(2, SKEIN_READ_LINEARIZABLE, 0, SOON) > 0);
}

/* They begin while node 2 has no way to anybody, so that their first requests meet in its queue. */
static void
run_together(void (*run)(void *arg), int count)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    paths[2][1].is_down = paths[2][3].is_down = true;
    for (int i = 0; i < count; i++)
        EXPECT_IS(skein_spawn(&scope, "client", run, NULL, SKEIN_STACK_LARGE), 0);
    sleep_ns(MS_NS);
    paths[2][1].is_down = paths[2][3].is_down = false;
    skein_scope_join(&scope);
}

/* Requests share messages up to their limit, and entries. */
HOST_SCENARIO(crowds)
{
    start(OPTIONS(0));
    EXPECT_IS(replicas_write(2, SOON), 1);
    uint64_t first = replicas_status(1).last_index;
    run_together(write_five, 100);
    EXPECT_IN(replicas_status(1).last_index - first, 5, 50);
    paths[2][1].counts[ENVELOPE_FORWARD] = 0;
    run_together(read_large, 10);
    EXPECT_IN(paths[2][1].counts[ENVELOPE_FORWARD], 4, 5);
    EXPECT_IN(paths[2][1].bytes_max, 900 << 10, ENVELOPE_FORWARD_BYTES_MAX);
    EXPECT_IN(paths[1][2].bytes_max, 300 << 10, ENVELOPE_FORWARD_BYTES_MAX);
    EXPECT_IS(read_at(3, SKEIN_READ_FOLLOWER, 0, 100 * MS_NS), 501);

    /* An id is taken once, and one that lies far back counts as taken. A write needs a stamp. */
    struct envelope_items items;
    const struct wire_writer *last = &paths[2][1].last[ENVELOPE_FORWARD];
    EXPECT_IS(envelope_open_items(&items, bytes_borrow(last->data, last->count)), 0);
    struct envelope_forward item;
    EXPECT(envelope_next_forward(&items, &item) == 0 && item.left_ns == SKEIN_NEVER);
    static const struct {
        uint64_t id;
        bool is_new, lacks_stamp;
    } rows[] = {{WINDOW_IDS, true},          {2, false},
                {WINDOW_IDS + 1, true},      {WINDOW_IDS + 9, true},
                {WINDOW_IDS + 2, true},      {WINDOW_IDS + 2, false},
                {WINDOW_IDS, false},         {4 * WINDOW_IDS + 1, true},
                {3 * WINDOW_IDS + 2, true},  {3 * WINDOW_IDS + 1, false},
                {2 * WINDOW_IDS + 5, false}, {5 * WINDOW_IDS, .lacks_stamp = true}};
    int64_t count = 501;
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct wire_writer out = {0};
        struct envelope_forward write = {.id = rows[i].id, .left_ns = SECOND_NS};
        if (!rows[i].lacks_stamp)
            write.stamp = (struct order_stamp){1, 0, order_term(replicas[1]->replica)};
        envelope_begin_items(&out, ENVELOPE_FORWARD, items.session, items.token);
        envelope_add_forward(&out, &write);
        inject(2, 1, out.data, out.count);
        wire_writer_deinit(&out);
        sleep_ns(SOON);
        EXPECT_IS(read_at(1, SKEIN_READ_LINEARIZABLE, 0, SOON), count += rows[i].is_new);
    }
    stop();
}

static struct trace_stages
time_request(uint32_t node, bool writes)
{
    struct trace_stages stages = {0};
    uint64_t begun_ns = skein_now_ns(), sum_ns = 0;
    trace_watch_stages(&stages);
    (void)(writes ? replicas_write(node, 200 * MS_NS)
                  : read_at(node, SKEIN_READ_LINEARIZABLE, 0, 200 * MS_NS));
    trace_watch_stages(NULL);
    for (int i = 0; i < TRACE_STAGE_COUNT; i++)
        sum_ns += stages.ns[i];
    EXPECT_IN(stages.total_ns + MS_NS, skein_now_ns() - begun_ns,
              skein_now_ns() - begun_ns + 2 * MS_NS);
    EXPECT_IS(sum_ns, stages.total_ns);
    return stages;
}

static bool
is_mostly(struct trace_stages stages, enum trace_stage stage)
{
    return stages.ns[stage] > stages.total_ns / 2;
}

/* The time of a slow request is put down to the stage that has caused it. */
HOST_SCENARIO(stages)
{
    struct sim_disk_faults *disk = sim_disk_faults(fixture_host()->disk);
    start(OPTIONS(.election_ticks = 40));
    sleep_ns(2 * SECOND_NS);
    EXPECT_IS(replicas_write(2, SOON), 1);
    disk->slow_factor = 50;
    for (uint32_t node = 1; node <= 2; node++) {
        const struct trace_stages slow = time_request(node, true);
        EXPECT(slow.ns[TRACE_SYNC] + slow.ns[TRACE_REPLICATE] > slow.total_ns / 2 &&
               slow.ns[TRACE_SYNC] > 0);
        EXPECT((slow.ns[TRACE_FORWARD] > 0) == (node == 2) &&
               time_request(node, false).ns[TRACE_SYNC] == 0);
    }
    disk->slow_factor = 1;
    sleep_ns(SECOND_NS);
    paths[1][2].dropped_kinds = 1u << ENVELOPE_FORWARD_REPLY;
    EXPECT(is_mostly(time_request(2, true), TRACE_FORWARD));
    cut_off(1, 1u << ENVELOPE_RAFT);
    EXPECT(is_mostly(time_request(1, true), TRACE_REPLICATE) &&
           is_mostly(time_request(1, false), TRACE_REPLICATE));
    paths[2][1].is_down = paths[2][3].is_down = true;
    EXPECT(is_mostly(time_request(2, true), TRACE_QUEUE));
    stop();
}

/* **Returns** whether node 2 finds it malformed, as the decoder alone does. */
static bool
is_dropped(const uint8_t *data, size_t count)
{
    uint64_t *dropped = &host_of(2)->counters.undecodable_dropped;
    *dropped = 0;
    inject(1, 2, data, count);
    bool is_counted = *dropped == 1;
    *dropped = 0;
    EXPECT_IS(envelope_check(bytes_borrow(data, count)) < 0, is_counted);
    return is_counted;
}

static void
check_cuts(struct wire_writer *message)
{
    bool is_raft = message->data[0] == ENVELOPE_RAFT;
    uint32_t accepted = 0;
    for (size_t count = 1; count < message->count; count++)
        accepted += !is_dropped(message->data, count);
    EXPECT_IN(accepted, 0, is_raft ? 4 : 0); /* it may end after any item */
    wire_put_u8(message, 0);
    EXPECT(is_dropped(message->data, message->count--) &&
           !is_dropped(message->data, message->count));
}

static void
expect_field(const struct wire_writer *message, size_t at, size_t bytes, uint64_t good,
             uint64_t bad)
{
    uint64_t before = wire_load(message->data + at, bytes);
    wire_store(message->data + at, good, bytes);
    EXPECT(!is_dropped(message->data, message->count));
    wire_store(message->data + at, bad, bytes);
    EXPECT(is_dropped(message->data, message->count));
    wire_store(message->data + at, before, bytes);
}

/* The offsets are those of replica/wire/envelope.h. Messages that are made here name no cluster. */
HOST_SCENARIO(bad_messages)
{
    static const uint8_t nobody[16];
    struct wire_writer *last = paths[1][2].last, out = {0};
    struct roster roster = {
        .count = 2, .peers = {{.node = 1, .host = "a", .ticket = 1, .key = {{1}}}, {.node = 2}}};
    uint64_t id;
    start(OPTIONS(0));
    replicas_lead(2);
    EXPECT_IS(replicas_write(1, SOON), 1);
    replicas_lead(1);
    EXPECT(replicas_write(2, SOON) == 2 &&
           skein_members_change(replicas[1], SKEIN_MEMBERS_PROMOTE, "2", false, &id,
                                replicas_why) == 0);
    sleep_ns(2 * SECOND_NS);
    static const uint8_t kinds[] = {ENVELOPE_RAFT, ENVELOPE_FORWARD, ENVELOPE_FORWARD_REPLY,
                                    ENVELOPE_STATUS_MSG, ENVELOPE_PENDING_CHANGE};
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++)
        check_cuts(&last[kinds[i]]);
    expect_field(&last[ENVELOPE_FORWARD], 25, 8, 1, 0);
    expect_field(&last[ENVELOPE_FORWARD], 33, 1, 0x18 | ENVELOPE_MORE, 0x18 | ENVELOPE_REQUEST_END);
    expect_field(&last[ENVELOPE_FORWARD_REPLY], 29, 1, 0x80 | ENVELOPE_PIECE,
                 0x80 | ENVELOPE_OUTCOME_END);
    expect_field(&last[ENVELOPE_STATUS_MSG], 1, 1, UINT8_MAX, 0);
    expect_field(&last[ENVELOPE_STATUS_MSG], 2, 1, RAFT_RANK_MAX, RAFT_RANK_MAX + 1);
    expect_field(&last[ENVELOPE_PENDING_CHANGE], 1, 1, 1, 2);
    expect_field(&last[ENVELOPE_PENDING_CHANGE], 26, 8, 1, 0);
    expect_field(&last[ENVELOPE_PENDING_CHANGE], 35, 4, INT32_MAX, 1u + INT32_MAX);
    expect_field(&last[ENVELOPE_PENDING_CHANGE], 40, 1, ' ', ' ' - 1);
    envelope_put_recovered(&out, (const uint8_t[16]){1}, (const uint8_t[16]){2});
    check_cuts(&out);
    out.count = 0;
    envelope_put_ack(&out, &(struct envelope_ack){0, 1});
    check_cuts(&out);
    expect_field(&out, 21, 1, ENVELOPE_ACK_BUSY, ENVELOPE_ACK_BUSY + 1);
    out.count = 0;
    envelope_put_roster_at(&out, nobody, 1, &roster);
    check_cuts(&out);
    out.count = 0;
    envelope_put_roster(&out, nobody, &roster);
    check_cuts(&out);
    expect_field(&out, 17, 1, 2, 3);
    expect_field(&out, 19, 4, 1, 0);
    expect_field(&out, 19, 4, 1, 2);
    expect_field(&out, 41, 1, 7, 11);
    expect_field(&out, 83, 1, 'b', '/');
    expect_field(&out, 84, 4, UINT16_MAX, UINT16_MAX + 1);
    EXPECT(is_dropped((const uint8_t[]){KIND_END}, 1) &&
           !is_dropped((const uint8_t[]){ENVELOPE_BEAT}, 1));
    wire_writer_deinit(&out);
    EXPECT_IS(replicas_write(2, SECOND_NS), 3);
    stop();
}
