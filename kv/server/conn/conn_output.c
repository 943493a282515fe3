/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Sending replies (docs/design/store.md).
 *
 * Many clients write a whole pipeline before they read a reply. So a second fiber, the sender,
 * writes the replies, and the connection goes on to its next commands. It waits only:
 *
 * - while a client that is far behind keeps reading, because running ahead would gain nothing;
 * - while the unsent replies of all clients exceed the budget;
 * - before something else uses the stream: a backup, another shard, or closing.
 *
 * Short replies nearly always fit into the socket's buffer, so the connection offers them to the
 * socket itself, and starts the sender only for what the socket does not take at once.
 *
 * Invariants:
 * 1. The sender runs exactly while there are unsent replies, and counts in conn->sending, so no
 *    push passes a reply.
 * 2. A connection that waits reads ahead, so that its client can finish writing.
 * 3. A client is closed only if its connection waits, and it neither reads nor writes.
 */
#include <inttypes.h>
#include <string.h>

#include "base/amount.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "core/io/await.h"
#include "kv/command/room.h"
#include "kv/server/conn.h"
#include "kv/server/conn/lent.h"
#include "net/addr.h"
#include "obs/log.h"
#include "skein/error.h"
#include "skein/timer.h"

#define PIECE_BYTES ((size_t)256 << 10)
#define SHORT_BYTES_MAX ((size_t)16 << 10)
#define IOV_COUNT 32
#define FAR_BEHIND_BYTES ((size_t)4 << 20)
/* A client that has taken nothing for so long is not reading now. */
#define PAUSE_NS (10 * MS_NS)
/* And for so long at the budget, where it holds up the other clients, not at all. */
#define STALL_NS (15000 * MS_NS)
/* Nobody announces that the budget has room again. */
#define POLL_NS (200 * MS_NS)

struct kv_unsent {
    struct kv_unsent *next;
    struct bytes single; /* one of the two is empty, as in struct kv_conn_output */
    struct kv_outgoing joined;
    size_t promised_bytes; /* see enqueue_lent */
};

/* Replicas refuse long replies from half of the limit on, and one more reply must fit below it. */
static bool
is_at_budget(const struct kv_server *server)
{
    return server->buffers.reply_bytes > kv_server_reply_bytes_max(server) / 8 * 3;
}

void
conn_output_charge(struct kv_server *server, uint64_t more, uint64_t less)
{
    server->buffers.reply_bytes += more - less;
    if (server->options.replica)
        replica_refuse_long_replies(server->options.replica,
                                    server->buffers.reply_bytes >
                                        kv_server_reply_bytes_max(server) / 2);
}

static void
count_unsent(struct kv_conn *conn, uint64_t more, uint64_t less)
{
    conn->sender.unsent_bytes += more - less;
    conn_output_charge(conn->server, more, less);
}

/* ---- the sender ---- */

/* The kernel wakes a writer only when a third of its buffer is free, which can be megabytes. */
static void
pace(struct kv_conn *conn)
{
    int handle = skein_stream_socket(conn->stream);
    conn->sender.is_paced = true;
    if (handle >= 0)
        (void)!skein_net_set(handle, SKEIN_SOCKET_UNSENT_BYTES, 2 * PIECE_BYTES);
}

/* Writes about PIECE_BYTES from the front of @views, which @rest follows, and removes them. If
 * *@failure is or becomes negative, it only discards them. **Returns** their number. */
static size_t
write_some(struct kv_conn *conn, struct skein_chain *views, struct bytes *rest,
           uint64_t deadline_ns, int *failure)
{
    struct iovec iov[IOV_COUNT];
    size_t left = views->bytes + rest->count, count = 0;
    /* A short remainder is not worth a write of its own. */
    size_t count_max = left <= PIECE_BYTES + SHORT_BYTES_MAX ? left : PIECE_BYTES;
    int filled = views->bytes > 0 ? skein_chain_iov(views, iov, IOV_COUNT - 1) : 0, used = 0;
    if ((size_t)filled == views->view_count && rest->count > 0)
        iov[filled++] = (struct iovec){(void *)(uintptr_t)rest->data, rest->count};
    for (; used < filled && count < count_max; used++) {
        iov[used].iov_len = amount_min(iov[used].iov_len, count_max - count);
        count += iov[used].iov_len;
    }
    if (*failure == 0)
        *failure = skein_stream_writev(conn->stream, iov, used, deadline_ns);
    if (count > views->bytes) {
        rest->data += count - views->bytes;
        rest->count -= count - views->bytes;
    }
    if (views->bytes > 0)
        skein_chain_drop(views, count);
    return count;
}

static void
write_piece(struct kv_conn *conn, struct kv_unsent *piece)
{
    struct kv_conn_sender *sender = &conn->sender;
    struct bytes rest = piece->single;
    if (rest.count == 0)
        rest = bytes_borrow(piece->joined.tail.data, piece->joined.tail.count);
    while (piece->joined.views.bytes + rest.count > 0) {
        if (sender->unsent_bytes > 2 * PIECE_BYTES && !sender->is_paced)
            pace(conn);
        size_t count = write_some(conn, &piece->joined.views, &rest, SKEIN_NEVER, &sender->failure);
        if (sender->failure == 0)
            conn->server->stats.output_bytes += count;
        sender->progress_ns = skein_coarse_now_ns();
        count_unsent(conn, 0, count);
        skein_wake_one(&sender->progress);
    }
}

static void
sender_main(void *arg)
{
    struct kv_conn *conn = arg;
    struct kv_conn_sender *sender = &conn->sender;
    conn->sending--; /* the next call counts it again */
    sender->failure = kv_conn_push_pause(conn);
    for (struct kv_unsent *piece; (piece = sender->first);) {
        sender->first = piece->next;
        write_piece(conn, piece);
        bytes_unref(&piece->single);
        kv_outgoing_deinit(&piece->joined);
        if (piece->promised_bytes > 0)
            kv_room_settle(conn->server->options.room, piece->promised_bytes);
        mem_free(piece);
    }
    skein_assert(sender->unsent_bytes == 0); /* invariant 1 */
    kv_conn_push_resume(conn);
    if (sender->failure < 0)
        kv_conn_end(conn);
}

static void
start_sender(struct kv_conn *conn)
{
    struct kv_conn_sender *sender = &conn->sender;
    struct skein_deadline deadline;
    skein_scope_init(&sender->scope);
    skein_waitq_init(&sender->progress);
    sender->progress_ns = skein_coarse_now_ns();
    conn->sending++;
    if (skein_spawn(&sender->scope, "client output", sender_main, conn, SKEIN_STACK_SMALL) == 0)
        return;
    /* A shard that has no more fibers still answers its clients. */
    skein_deadline_push(&deadline, skein_deadline_in(conn->server->options.send_timeout_ns));
    sender_main(conn);
    skein_deadline_pop(&deadline);
}

/* ---- a subscriber's fiber ---- */

int
conn_output_write_pushes(struct kv_conn *conn, struct kv_outgoing *pushes)
{
    struct bytes rest = bytes_borrow(pushes->tail.data, pushes->tail.count);
    int rc = 0;
    skein_assert(!pushes->has_gap);
    if (kv_outgoing_bytes(pushes) > 2 * PIECE_BYTES && !conn->sender.is_paced)
        pace(conn);
    while (pushes->views.bytes + rest.count > 0) {
        (void)write_some(conn, &pushes->views, &rest,
                         skein_coarse_now_ns() + conn->server->options.send_timeout_ns, &rc);
        if (rc < 0)
            return rc;
        /* Replies may be waiting for these pushes, and their client is not stalled. */
        conn->sender.progress_ns = skein_coarse_now_ns();
    }
    return 0;
}

/* ---- the connection's own fiber ---- */

static void
count_queued(struct kv_conn *conn, size_t bytes)
{
    count_unsent(conn, bytes, 0);
    conn->sender.peak_bytes = amount_max(conn->sender.peak_bytes, conn->sender.unsent_bytes);
    conn->server->buffers.has_sent_long_reply |= bytes >= KV_LENT_BYTES_MIN;
}

static void
add_piece(struct kv_conn *conn, struct kv_unsent content)
{
    struct kv_conn_sender *sender = &conn->sender;
    bool is_running = sender->unsent_bytes > 0;
    struct kv_unsent *piece = mem_alloc(sizeof(*piece));
    *piece = content;
    count_queued(conn, piece->single.count + kv_outgoing_bytes(&piece->joined));
    *(sender->first ? &sender->last->next : &sender->first) = piece;
    sender->last = piece;
    if (!is_running)
        start_sender(conn);
}

/* Short replies that have to wait are joined, so that they take no more memory than is counted. */
static void
enqueue(struct kv_conn *conn)
{
    struct kv_conn_sender *sender = &conn->sender;
    struct kv_conn_output *output = &conn->output;
    size_t bytes = conn_buffer_pending(conn);
    if (bytes == 0) {
        kv_conn_push_wake(conn);
        return;
    }
    if (sender->unsent_bytes > 0 && bytes < PIECE_BYTES)
        (void)conn_buffer_out(conn);
    if (sender->first && sender->last->single.count == 0 &&
        sender->last->joined.tail.count + bytes < PIECE_BYTES) {
        count_queued(conn, bytes);
        wire_put_raw(&sender->last->joined.tail, output->joined.data, bytes);
        output->joined.count = 0;
        return;
    }
    const struct kv_unsent content = {.single = output->single, .joined.tail = output->joined};
    output->single = (struct bytes){0};
    output->joined = (struct wire_writer){0};
    add_piece(conn, content);
}

/* A lent value takes memory of its own only when its key is written, and that write cannot fail.
 * So the memory counts as used from now on, as a copy would. */
static void
enqueue_lent(struct kv_conn *conn, struct kv_outgoing *reply)
{
    struct kv_unsent content = {.joined = *reply};
    *reply = (struct kv_outgoing){0};
    if (kv_room_is_limited(conn->server->options.room)) {
        content.promised_bytes = kv_outgoing_bytes(&content.joined);
        kv_room_promise(conn->server->options.room, content.promised_bytes);
    }
    add_piece(conn, content);
}

static bool
may_run_ahead(const struct kv_conn *conn)
{
    const struct kv_conn_sender *sender = &conn->sender;
    if (conn->unauthenticated.until_ns || is_at_budget(conn->server))
        return false;
    return sender->unsent_bytes <= FAR_BEHIND_BYTES ||
           skein_coarse_now_ns() >= sender->progress_ns + PAUSE_NS;
}

/* Invariant 3. */
static int
close_if_stalled(struct kv_conn *conn, uint64_t begun_ns)
{
    const struct kv_server *server = conn->server;
    uint64_t timeout_ns = server->options.send_timeout_ns, quiet_ns = begun_ns;
    char addr[NET_ADDR_TEXT_BYTES];
    if (is_at_budget(server) && timeout_ns > STALL_NS)
        timeout_ns = STALL_NS;
    quiet_ns = conn->sender.progress_ns > quiet_ns ? conn->sender.progress_ns : quiet_ns;
    quiet_ns = conn->active_ns > quiet_ns ? conn->active_ns : quiet_ns;
    if (conn->sender.unsent_bytes == 0 || skein_coarse_now_ns() < quiet_ns + timeout_ns)
        return 0;
    obs_log(OBS_WARN, "kv", "closing a client that does not read its replies",
            "client=%s unsent_bytes=%zu all_unsent_bytes=%" PRIu64 " waited_ms=%" PRIu64,
            net_addr_format(&conn->peer, addr), conn->sender.unsent_bytes,
            server->buffers.reply_bytes, timeout_ns / MS_NS);
    kv_conn_kill(conn);
    return -SKEIN_ETIMEDOUT;
}

static __attribute__((noinline)) int
await_client(struct kv_conn *conn, bool drains)
{
    struct kv_conn_sender *sender = &conn->sender;
    uint64_t begun_ns = skein_coarse_now_ns();
    int rc = 0;
    while (rc == 0 && sender->unsent_bytes > 0 && (drains || !may_run_ahead(conn))) {
        bool is_held_up = skein_coarse_now_ns() >= begun_ns + PAUSE_NS &&
                          (drains || is_at_budget(conn->server)) && !conn->unauthenticated.until_ns;
        if (is_held_up) /* invariant 2 */
            conn_input_read_ahead(conn, true);
        rc = skein_wait(&sender->progress, skein_deadline_in(is_held_up ? POLL_NS : PAUSE_NS));
        if (rc == -SKEIN_ETIMEDOUT)
            rc = close_if_stalled(conn, begun_ns);
    }
    conn_input_stop_reading(conn);
    if (rc < 0) {
        skein_scope_cancel(&sender->scope);
        skein_scope_join(&sender->scope);
    }
    return rc < 0 ? rc : sender->failure;
}

/* Writes as much of short pending replies as the socket takes without waiting. The sender gets the
 * rest, and also finds any error again. A subscriber is excepted, because a push may be half
 * written. */
static void
offer_to_socket(struct kv_conn *conn)
{
    struct kv_conn_output *output = &conn->output;
    size_t bytes = conn_buffer_pending(conn);
    int handle = conn->tls ? -1 : skein_stream_socket(conn->stream);
    if (bytes == 0 || bytes > SHORT_BYTES_MAX || conn->sender.unsent_bytes > 0 ||
        conn->subscriber || handle < 0)
        return;
    const uint8_t *data = output->single.count ? output->single.data : output->joined.data;
    struct iovec iov = {(void *)(uintptr_t)data, bytes};
    if (buggify("output.socket_takes_a_part"))
        iov.iov_len = (bytes + 1) / 2;
    struct backend_op op;
    backend_op_init(&op, BACKEND_SEND, handle);
    op.iov = &iov;
    op.iov_count = 1;
    conn_output_charge(conn->server, bytes, 0);
    int64_t sent = await_op(&op, 0);
    conn_output_charge(conn->server, 0, bytes);
    skein_assert(conn_buffer_pending(conn) == bytes && sent <= (int64_t)bytes);
    if (sent <= 0)
        return;
    conn->server->stats.output_bytes += (uint64_t)sent;
    conn->sender.progress_ns = skein_coarse_now_ns();
    if ((size_t)sent == bytes) {
        bytes_unref(&output->single);
        wire_writer_deinit(&output->joined);
    } else if (output->single.count) {
        output->single.data += sent;
        output->single.count -= (size_t)sent;
    } else {
        output->joined.count -= (size_t)sent;
        memmove(output->joined.data, data + sent, output->joined.count);
    }
}

static bool
is_open(const struct kv_conn *conn)
{
    return conn->sender.failure == 0 && !conn->killed;
}

static void
queue_pending(struct kv_conn *conn, bool is_last)
{
    if (conn->has_unconfirmed_reads) {
        kv_conn_confirm_reads(conn);
        conn->has_unconfirmed_reads = !is_last;
    }
    if (is_open(conn)) {
        conn_buffer_finish(conn);
        if (is_last)
            offer_to_socket(conn);
    }
    if (is_open(conn))
        enqueue(conn);
}

static int
keep_pace(struct kv_conn *conn)
{
    if (conn->sender.unsent_bytes > 0 && !may_run_ahead(conn))
        return await_client(conn, false);
    return conn->killed ? -SKEIN_ECANCELED : conn->sender.failure;
}

int
conn_output_send(struct kv_conn *conn)
{
    queue_pending(conn, false);
    return keep_pace(conn);
}

int
conn_output_send_last(struct kv_conn *conn)
{
    queue_pending(conn, true);
    return keep_pace(conn);
}

int
conn_output_send_lent(struct kv_conn *conn, struct kv_outgoing *reply)
{
    size_t bytes = kv_outgoing_bytes(reply);
    if (reply->has_gap)
        kv_conn_kill(conn);
    conn_output_charge(conn->server, bytes, 0); /* the next call may suspend */
    queue_pending(conn, false);
    conn_output_charge(conn->server, 0, bytes);
    if (is_open(conn))
        enqueue_lent(conn, reply);
    kv_outgoing_deinit(reply);
    return keep_pace(conn);
}

int
conn_output_drain(struct kv_conn *conn)
{
    return await_client(conn, true);
}

int
conn_output_flush(struct kv_conn *conn)
{
    int rc = conn_output_send(conn), drained = conn_output_drain(conn);
    return rc < 0 ? rc : drained;
}

bool
conn_output_is_done_soon(struct kv_conn *conn)
{
    uint64_t deadline_ns = skein_deadline_in(PAUSE_NS);
    while (conn->sender.unsent_bytes > 0)
        if (skein_wait(&conn->sender.progress, deadline_ns) < 0)
            return false;
    return true;
}
