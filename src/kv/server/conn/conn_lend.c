/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Lending a busy connection to another shard (docs/design/0046-the-store-on-partitions.md).
 *
 * A connection always belongs to shard 0, which has the users, subscriptions, scripts and the list
 * of clients. While it sends only plain data commands, a copy of it on another shard takes over its
 * socket, buffers and parser, and its own fiber waits for them to come back.
 */
#include "kv/server/rulebook.h"
#include "kv/server/conn.h"
#include "kv/server/shortage.h"
#include "net/tls/transport.h"
#include "skein/call.h"
#include "skein/shard.h"
#include "skein/socket.h"

/* A move costs about as much as this many reads would save. */
#define PLAIN_COUNT_MIN 16u
/* With fewer clients waiting, shard 0 has time, and a hop would only add latency. */
#define WAITING_COUNT_MIN 2u
/* A loan is short, so that CLIENT LIST and the room for writes stay current. */
#define LOAN_NS UINT64_C(1000000000)
#define ALLOWANCE_BYTES_MIN (UINT64_C(1) << 20)
#define AHEAD_BYTES ((size_t)64 << 10)

static unsigned
shard_for(const struct kv_conn *conn)
{
    unsigned count = conn->face->worker_count;
    /* Without a map, shard 0 has all the Raft groups to run. */
    return conn->face->layout->epoch ? (unsigned)(conn->id % (count + 1))
                                     : 1 + (unsigned)(conn->id % count);
}

/* The loans together take at most half of the room that the last measurement granted. */
static uint64_t
allowance_for(const struct kv_face *face)
{
    const struct kv_shortage *shortage = face->options.shortage;
    return shortage ? shortage->allowance_bytes / 2 / face->conn_count : UINT64_MAX;
}

bool
kv_conn_may_lend(const struct kv_conn *conn)
{
    const struct kv_face *face = conn->face;
    const struct kv_rulebook *book = face->options.rulebook;
    return conn->plain_count >= PLAIN_COUNT_MIN &&
           (!book || book->is_settled || conn->user.proof != KV_BY_DEFAULT) &&
           face->worker_count > 0 && (conn->was_busy || face->waiting_count >= WAITING_COUNT_MIN) &&
           shard_for(conn) != 0 && !conn->guest_until_ns && !conn->user.token_id &&
           !conn->subscriber && !conn->multi.open && !conn->watch &&
           conn->replies == KV_REPLIES_ON && !conn->closing && !conn->is_internal &&
           !face->stopping && !face->pubsub.monitors && !face->pause.until_ns &&
           allowance_for(face) >= ALLOWANCE_BYTES_MIN;
}

/* Detaches the socket from this shard, and keeps what the shard has received ahead. */
static int
release_stream(struct kv_conn *conn)
{
    struct wire_writer cipher = {0}, *to = conn->tls ? &cipher : &conn->ahead;
    ssize_t n = -SKEIN_ETOOBIG;
    int handle = skein_stream_socket(conn->stream);
    for (size_t room = 1; n == -SKEIN_ETOOBIG; room = room == 1 ? AHEAD_BYTES : 4 * room) {
        size_t count = to->count;
        n = skein_socket_release(handle, wire_put_space(to, room), room);
        to->count = count + (n > 0 ? (size_t)n : 0);
    }
    if (cipher.count > 0)
        n = tls_stream_take_input(conn->stream, cipher.data, cipher.count);
    wire_writer_deinit(&cipher);
    return n < 0 ? (int)n : 0;
}

static void
adopt_stream(struct kv_conn *conn)
{
    conn->stream->shard = skein_shard_current();
    if (conn->tls)
        tls_stream_transport(conn->stream)->shard = skein_shard_current();
}

static void
move_input(struct kv_conn *to, struct kv_conn *from)
{
    to->stream = from->stream;
    to->parser = from->parser;
    to->in = from->in;
    to->in_begin = from->in_begin;
    to->in_end = from->in_end;
    to->in_capacity = from->in_capacity;
    to->ahead = from->ahead;
    to->out = from->out;
    to->is_parsed = from->is_parsed;
    to->plain_count = from->plain_count;
    to->was_busy = from->was_busy;
    to->commands = from->commands;
    to->last = from->last;
    to->active_ns = from->active_ns;
    from->in = NULL;
    from->in_begin = from->in_end = from->in_capacity = 0;
    from->ahead = from->out = (struct wire_writer){0};
}

struct lending {
    struct kv_conn copy;
    struct kv_loan loan;
    struct kv_face_options options;
    uint32_t edition;
    int status;
};

static int64_t
borrow(void *arg)
{
    struct lending *lending = arg;
    struct kv_conn *conn = &lending->copy;
    struct kv_face *face = conn->face;
    face->options.limits = lending->options.limits;
    face->options.command_timeout_ns = lending->options.command_timeout_ns;
    face->options.slowlog = lending->options.slowlog;
    face->edition.known = lending->edition;
    face->query_bytes += conn->in_capacity;
    adopt_stream(conn);
    lending->status = kv_conn_serve_loan(conn);
    face->query_bytes -= conn->in_capacity;
    bytes_unref(&conn->reply);
    int rc = release_stream(conn);
    if (rc < 0) {
        lending->status = rc;
        skein_stream_close(conn->stream);
        conn->stream = NULL;
    }
    return 0;
}

int
kv_conn_lend(struct kv_conn *conn)
{
    struct kv_face *face = conn->face;
    unsigned shard = shard_for(conn);
    uint64_t allowance_bytes = allowance_for(face);
    conn->was_busy = false;
    conn->plain_count = PLAIN_COUNT_MIN;
    int rc = release_stream(conn);
    if (rc < 0)
        return rc;
    struct lending *lending = mem_alloc(sizeof(*lending));
    *lending = (struct lending){
        .copy = {.face = face->workers[shard - 1], .id = conn->id, .peer = conn->peer},
        .loan = {skein_deadline_in(LOAN_NS), allowance_bytes, atomic_load(&face->recall_count)},
        .options = face->options,
        .edition = kv_face_edition(face)};
    struct kv_conn *copy = &lending->copy;
    copy->loan = &lending->loan;
    copy->user = conn->user;
    copy->level = conn->level;
    copy->stale_ns = conn->stale_ns;
    copy->db = conn->db;
    copy->tls = conn->tls;
    copy->resp3 = conn->resp3;
    copy->wants_redirects = conn->wants_redirects;
    memcpy(copy->name, conn->name, sizeof(copy->name));
    if (face->options.shortage)
        face->options.shortage->allowance_bytes -= allowance_bytes;
    face->query_bytes -= conn->in_capacity;
    move_input(copy, conn);
    conn->is_lent = true;
    face->stats.loans++;
    if (skein_call(shard, borrow, lending, SKEIN_NEVER) < 0)
        copy->plain_count = 0; /* it never left */
    conn->is_lent = false;
    move_input(conn, copy);
    face->query_bytes += conn->in_capacity;
    conn->closing |= copy->closing;
    if (conn->stream)
        adopt_stream(conn);
    int status = lending->status;
    explicit_bzero(&copy->user, sizeof(copy->user));
    mem_free(lending);
    return status;
}
