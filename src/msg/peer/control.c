/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/peer/control.h"

#include <errno.h>

#include "base/mem.h"
#include "msg/pattern.h"
#include "msg/peer/watch.h"
#include "msg/transport/quic.h"
#include "net/stream/socket.h"
#include "skein/socket.h"

#define VERSION 1
#define HELLO_BYTES 40
#define HELLO_RESENDS 1u
#define HELLO_PREFIXES 2u
#define HELLO_TRACES 4u
#define HELLO_SHAPES 8u
#define HELLO_BUSY 16u
#define HELLO_PULSES 32u
#define HELLO_FEEDS 64u
#define HELLO_WORKS 128u
#define HELLO_DEALS 256u
#define HELLO_WANTS_REPORTS 512u
#define HELLO_LEAVING 1024u
#define HELLO_WANTS_PROGRESS 2048u
#define STATUS_BYTES 20
#define STATUS_ANSWER 1u
#define STATUS_BUSY 2u
#define STATUS_PROGRESS 4u
#define SETTLE_BYTES 16

#define LEDGER_COUNT 256
/* The shortest heartbeat interval that a peer can ask for. */
#define HEARTBEAT_NS_MIN (10 * MS_NS)
/* Closing a socket with unread input resets the connection and discards what the kernel has not
 * sent. So even a peer whose confirmation is not awaited gets this long to close its side first. */
#define FAREWELL_NS (250 * MS_NS)
/* A peer with a round trip below this counts as local. If a local peer has closed its socket, the
 * TCP reset arrives before a write to it returns. */
#define REMOTE_RTT_NS (2 * MS_NS)
/* A connection that its dialer has replaced is read until it has been silent for this long. What
 * arrives later is lost, which SKEIN_MSG_RECONNECTED on the new connection's first message
 * reports. */
#define REPLACED_NS (100 * MS_NS)

uint8_t *
msg_control_put(struct msg_peer *peer, enum control_type type, uint32_t flags, size_t body_bytes)
{
    uint8_t *frame = msg_peer_reserve(peer, FRAME_DATA_HEADER_BYTES + body_bytes);
    if (!frame)
        return NULL;
    frame_put_data(frame, FRAME_CONTROL, type, flags, body_bytes);
    return frame + FRAME_DATA_HEADER_BYTES;
}

/* ---- counting the messages that a broken connection has lost ---- */

static struct msg_ledger *
find_ledger(struct skein_msg_socket *socket, uint64_t connection_id)
{
    size_t count = connection_id == 0 ? 0 : msg_min(socket->ledger_count, LEDGER_COUNT);
    for (size_t i = 0; i < count; i++)
        if (socket->ledgers[i].connection_id == connection_id)
            return &socket->ledgers[i];
    return NULL;
}

static uint64_t
url_hash_of(const struct msg_peer *peer)
{
    const char *url = peer->endpoint->url;
    if (peer->endpoint->place.listens)
        return 0;
    return msg_store_hash(&peer->socket->cache, skein_bytes_static(url, strlen(url)));
}

/* Finds the record of the previous connection. A publisher that has closed its endpoint and
 * connects to the same URL again continues the same feed, so the subscriber has to know which
 * connection comes first. */
static const struct msg_ledger *
find_previous(const struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    if (peer->endpoint->previous_connection_id != 0 || socket->pattern != SKEIN_MSG_PUB)
        return find_ledger(socket, peer->endpoint->previous_connection_id);
    uint64_t url_hash = url_hash_of(peer);
    for (size_t age = 1; age <= msg_min(socket->ledger_count, LEDGER_COUNT); age++) {
        const struct msg_ledger *ledger =
            &socket->ledgers[(socket->ledger_count - age) % LEDGER_COUNT];
        if (ledger->url_hash == url_hash)
            return ledger;
    }
    return NULL;
}

/* Whether the socket sends requests or surveys. Those need no confirmation of delivery, because the
 * application gets a reply or a timeout for each. */
static bool
has_outcomes(const struct msg_peer *peer)
{
    return peer->socket->pattern == SKEIN_MSG_REQ || peer->socket->pattern == SKEIN_MSG_SURVEYOR;
}

/*
 * Waits for the end of the TCP connection below a TLS or WebSocket stream that has ended. Those
 * layers announce their end before the socket is closed, even if it has unread input, so the reset
 * comes just after the announcement. **Returns** whether there was a reset.
 */
static bool
ends_with_reset(struct msg_peer *peer, int handle)
{
    /* Give the peer no further messages meanwhile. A closing socket sends none, and must go on
     * waiting for this peer. */
    if (!peer->socket->closing) {
        msg_peer_stop_sending(peer);
        msg_leftovers_pump(peer->socket);
    }
    uint64_t deadline_ns = skein_deadline_in(FAREWELL_NS);
    uint8_t ignored[256];
    ssize_t n = 1;
    while (n > 0 && skein_now_ns() < deadline_ns)
        n = skein_socket_recv(handle, ignored, sizeof(ignored), deadline_ns);
    /* The kernel reports a reset only once, so an unfinished write may have taken that error. */
    return n == -ECONNRESET || (n == 0 && peer->in_flight_count > 0);
}

/*
 * Counts the written messages as confirmed when a peer of another library ends the connection in
 * good order. Such peers do not report how many messages they have read. But a kernel resets the
 * connection if its socket is closed with unread input, or gets more input afterwards. So an end
 * without a reset proves that the peer has read everything.
 */
void
msg_control_on_eof(struct msg_peer *peer)
{
    struct msg_control *control = &peer->control;
    if (peer->extended || control->written_count == control->confirmed_count)
        return;
    int handle = skein_stream_socket(peer->stream);
    int64_t error = 0;
    if (handle >= 0 && skein_net_get(handle, SKEIN_SOCKET_ERROR, &error) == 0 && error != 0)
        return;
    if (peer->state != PEER_READY)
        return;
    /* Do not confirm a recent last write. The peer may have closed before that write arrived, and
     * its reset may still be on the way. */
    bool crossed = !peer->shut_down && peer->tcp_rtt_ns >= REMOTE_RTT_NS &&
                   skein_now_ns() - peer->wrote_ns < peer->tcp_rtt_ns / 2;
    uint64_t count =
        control->written_count - peer->in_flight_count - (crossed ? control->last_write_count : 0);
    uint64_t before = control->confirmed_count;
    if (count <= before)
        return;
    /* Confirm before waiting, because the application may close the socket during the wait. */
    control->confirmed_count = count;
    if (handle >= 0 && socket_stream_plain_handle(peer->stream) < 0 &&
        ends_with_reset(peer, handle))
        control->confirmed_count = before;
}

/*
 * The kernel resets a connection only for the input that it still holds. Messages that wait in the
 * reader's buffer, or in a TLS or WebSocket layer, would pass for delivered without a reset. So
 * would a refused message, and those behind it. A side that has written messages is never reset
 * here, because that would discard their unsent part.
 */
void
msg_control_reset_if_unread(struct msg_peer *peer)
{
    bool has_refused = peer->error == -SKEIN_EPROTO || peer->error == -SKEIN_ETOOBIG;
    msg_quic_abort_if_unread(peer->stream, has_refused);
    int handle = skein_stream_socket(peer->stream);
    if (handle < 0 || (peer->error != -SKEIN_ECLOSED && !has_refused) ||
        peer->control.written_count > 0)
        return;
    bool is_layered = socket_stream_plain_handle(peer->stream) < 0;
    uint8_t byte;
    skein_shield(true); /* msg_peer_fail has cancelled this fiber */
    if (has_refused || peer->input.at != peer->input.end ||
        (is_layered && skein_stream_read(peer->stream, &byte, 1, 0) > 0))
        (void)!skein_net_set(handle, SKEIN_SOCKET_LINGER_S, 0);
    skein_shield(false);
}

void
msg_control_on_end(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_control *control = &peer->control;
    hash_table_remove(&socket->peers.by_connection, peer);
    hash_table_remove(&socket->peers.by_previous, peer);
    /* Count all messages as confirmed once this side has shut down an SP WebSocket. nng may reset
     * such a connection even after an orderly close, so a reset does not indicate a loss. */
    if (peer->shut_down && peer->sp_websocket)
        control->confirmed_count = control->written_count;
    /* Each reply proves that a request has arrived, even before a STATUS frame confirms it. */
    uint64_t answered_count = msg_min(control->read_count, control->written_count);
    if (peer->role == ROLE_ASK && answered_count > control->confirmed_count)
        control->confirmed_count = answered_count;
    bool confirms = peer->extended && !peer->shut_down;
    uint64_t open_count = !peer->extended && has_outcomes(peer)
                              ? peer->in_flight_count
                              : control->written_count - control->confirmed_count;
    socket->stats.unconfirmed_count += open_count;
    /* For a REQ, the close report lists at most the unanswered requests as unconfirmed, because a
     * reply proves that its request has arrived. */
    uint64_t doubtful_count = open_count;
    if (socket->pattern == SKEIN_MSG_REQ)
        doubtful_count =
            msg_min(open_count, socket->stats.request_count + socket->stats.timeout_count);
    if (socket->closing)
        socket->report.unconfirmed_count += doubtful_count;
    if (!confirms || !control->hello_received)
        return;
    if (!socket->ledgers)
        socket->ledgers = mem_alloc(LEDGER_COUNT * sizeof(socket->ledgers[0]));
    socket->ledgers[socket->ledger_count++ % LEDGER_COUNT] =
        (struct msg_ledger){control->connection_id,
                            control->written_count,
                            control->confirmed_count,
                            control->read_count,
                            peer->id,
                            control->resends ? control->remote_id : 0,
                            url_hash_of(peer)};
    if (!peer->endpoint->place.listens)
        peer->endpoint->previous_connection_id = control->connection_id;
}

uint64_t
msg_control_resender_of(const struct skein_msg_socket *socket, uint64_t peer_id)
{
    for (size_t i = 0; i < msg_min(socket->ledger_count, LEDGER_COUNT); i++)
        if (socket->ledgers[i].peer_id == peer_id)
            return socket->ledgers[i].resender_id;
    return 0;
}

/* Counts the lost messages of an ended connection: the other side has read @read_count messages in
 * total, and the rest were lost. */
static void
settle(struct skein_msg_socket *socket, struct msg_ledger *ledger, uint64_t read_count)
{
    if (read_count < ledger->confirmed_count || read_count > ledger->written_count)
        return;
    socket->stats.unconfirmed_count -= ledger->written_count - ledger->confirmed_count;
    socket->stats.traffic.drop_counts[SKEIN_MSG_DROP_LOST] += ledger->written_count - read_count;
    ledger->written_count = ledger->confirmed_count = read_count;
}

static void
settle_previous(struct msg_peer *peer)
{
    const struct msg_control *control = &peer->control;
    struct msg_ledger *ledger = find_ledger(peer->socket, control->previous_id);
    if (!ledger)
        return;
    settle(peer->socket, ledger, control->previous_read_count);
    uint8_t *body = msg_control_put(peer, CONTROL_SETTLE, 0, SETTLE_BYTES);
    if (body)
        frame_store(frame_store(body, control->previous_id, 8), ledger->read_count, 8);
}

void
msg_control_settle_late(struct msg_peer *ended)
{
    const struct hash_table *index = &ended->socket->peers.by_previous;
    for (struct msg_peer *peer = NULL;
         (peer = hash_table_find(index, ended->control.connection_id, peer));) {
        /* Tell every successor, because the dialer may have abandoned some in their handshake. */
        if (peer->state == PEER_READY) {
            settle_previous(peer);
            msg_peer_wake_writer(peer);
        }
    }
}

/* Whether the socket may keep reading one more old connection whose dialer has reconnected. Such
 * connections count toward peer_count_max, because a sender could keep them alive. */
static bool
may_drain_another(struct skein_msg_socket *socket)
{
    return socket->peers.count + socket->peers.draining_count < socket->options.peer_count_max;
}

/* The dialer has abandoned its previous connection, which this side may not have noticed yet. A
 * subscriber still reads the publications that are in flight on it, and reads the new connection
 * only afterwards, to keep their order. */
static void
on_reconnected(struct msg_peer *peer, uint64_t previous_id, uint64_t read_count)
{
    struct skein_msg_socket *socket = peer->socket;
    peer->next_flags = SKEIN_MSG_RECONNECTED;
    struct msg_peer *old = hash_table_find(&socket->peers.by_connection, previous_id, NULL);
    if (old && old != peer && old->state == PEER_READY) {
        if (old->role == ROLE_SUBSCRIBE && may_drain_another(socket))
            msg_peer_stop_sending(old);
        else
            msg_peer_fail(old, -SKEIN_EEOF, "the peer has connected again");
    }
    if (old && old->state == PEER_DRAINING) {
        old->control.heard_bytes = 0;
        skein_timer_arm_periodic(&old->timer, skein_now_ns(), REPLACED_NS);
    }
    peer->control.previous_id = previous_id;
    peer->control.previous_read_count = read_count;
    hash_table_add(&socket->peers.by_previous, peer);
    settle_previous(peer);
}

/* ---- HELLO ---- */

/*
 * Whether the peer may stop its heartbeats while it is busy. It is then watched only through TCP
 * (watch.c), which does not reveal a frozen process. That is not enough for requests, nor for an
 * application that has chosen a heartbeat timeout. Over QUIC the peer has no need to stop:
 * heartbeats are a risk only over TCP, where they can make a closed socket discard its unsent data.
 */
static bool
accepts_busy(const struct msg_peer *peer)
{
    const char *scheme = peer->endpoint->options.transport->scheme;
    return !peer->socket->heartbeat_chosen && !has_outcomes(peer) &&
           !(scheme && strcmp(scheme, "quic") == 0);
}

static unsigned
hello_flags(const struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    return HELLO_TRACES | HELLO_SHAPES | HELLO_PULSES | HELLO_FEEDS |
           (accepts_busy(peer) ? HELLO_BUSY : 0) | (socket->options.resend ? HELLO_RESENDS : 0) |
           (socket->options.prefix_topics ? HELLO_PREFIXES : 0) |
           (msg_socket_works(socket) ? HELLO_WORKS : 0) |
           (msg_socket_deals(socket) ? HELLO_DEALS : 0) |
           (socket->settings.outstanding_max > 0 ? HELLO_WANTS_REPORTS : 0) |
           (socket->given.close_may_give_up && !socket->linger_chosen ? HELLO_WANTS_PROGRESS : 0) |
           (socket->pool.is_leaving ? HELLO_LEAVING : 0);
}

static void
on_hello_flags(struct msg_peer *peer, uint64_t flags)
{
    struct msg_control *control = &peer->control;
    control->prefixes = flags & HELLO_PREFIXES;
    control->takes_traces = flags & HELLO_TRACES;
    control->takes_shapes = flags & HELLO_SHAPES;
    control->takes_busy = flags & HELLO_BUSY;
    control->pulses = flags & HELLO_PULSES;
    control->takes_feeds = flags & HELLO_FEEDS;
    control->reports_work = flags & HELLO_WORKS;
    control->wants_progress = flags & HELLO_WANTS_PROGRESS;
    peer->sender.takes_leave = flags & HELLO_DEALS;
    peer->sender.wants_reports = (flags & HELLO_WANTS_REPORTS) && msg_socket_works(peer->socket);
}

void
msg_control_put_hello(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    const struct skein_msg_options *options = &socket->options;
    if (peer->control.hello_sent)
        return;
    peer->control.hello_sent = true;
    msg_worker_set_awaited(peer, msg_socket_works(socket));
    const struct msg_ledger *previous = NULL;
    if (!peer->endpoint->place.listens) {
        peer->control.connection_id = skein_random() | 1;
        previous = find_previous(peer);
    }
    struct skein_bytes name = msg_peer_own_routing_id(peer);
    uint8_t *at =
        msg_control_put(peer, CONTROL_HELLO, 0, HELLO_BYTES + (name.count > 0) + name.count);
    if (!at)
        return;
    *at++ = VERSION;
    *at++ = (uint8_t)socket->pattern;
    at = frame_store(at, hello_flags(peer), 2);
    at = frame_store(at, msg_min(options->heartbeat_ns / MS_NS, UINT32_MAX), 4);
    at = frame_store(at, socket->id, 8);
    at = frame_store(at, peer->control.connection_id, 8);
    at = frame_store(at, previous ? previous->connection_id : 0, 8);
    at = frame_store(at, previous ? previous->read_count : 0, 8);
    if (name.count > 0)
        frame_copy(frame_store(at, name.count, 1), name.data, name.count);
}

static void
on_hello(struct msg_peer *peer, const uint8_t *body, size_t body_bytes)
{
    struct msg_control *control = &peer->control;
    if (control->hello_received || body[0] < VERSION || body[1] >= SKEIN_MSG_PATTERN_COUNT) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a malformed HELLO");
        return;
    }
    control->takes_last_word = true;
    enum msg_role role = peer->role;
    if (msg_peer_meet(peer, body[1]) < 0)
        return;
    if (peer->state != PEER_HANDSHAKE && peer->role != role) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer changed its pattern");
        return;
    }
    uint64_t flags = frame_load(body + 2, 2), heartbeat_ms = frame_load(body + 4, 4);
    control->hello_received = peer->extended = true;
    control->resends = body[1] == SKEIN_MSG_REQ && (flags & HELLO_RESENDS);
    on_hello_flags(peer, flags);
    if (body_bytes > HELLO_BYTES && body[HELLO_BYTES] < body_bytes - HELLO_BYTES)
        msg_router_name(peer, skein_bytes_static(body + HELLO_BYTES + 1, body[HELLO_BYTES]));
    /* Mix the peer's id with its authenticated identity, so that no client can get another client's
     * replies by claiming that client's id. */
    struct skein_bytes name = skein_bytes_static(peer->identity.name, strlen(peer->identity.name));
    control->announced_id = frame_load(body + 8, 8);
    control->remote_id = control->announced_id ^ msg_store_hash(&peer->socket->cache, name);
    if (heartbeat_ms != UINT32_MAX) {
        uint64_t asked_ns = heartbeat_ms * MS_NS;
        control->heartbeat_ns = msg_min(control->heartbeat_ns,
                                        asked_ns > HEARTBEAT_NS_MIN ? asked_ns : HEARTBEAT_NS_MIN);
    }
    msg_control_put_hello(peer);
    if (peer->endpoint->place.listens && peer->state != PEER_FAILED) {
        control->connection_id = frame_load(body + 16, 8);
        hash_table_add(&peer->socket->peers.by_connection, peer);
        if (frame_load(body + 24, 8) != 0)
            on_reconnected(peer, frame_load(body + 24, 8), frame_load(body + 32, 8));
    }
    if (flags & HELLO_LEAVING)
        msg_balance_on_leave(peer);
    msg_balance_send_clock(peer);
    msg_worker_on_hello(peer);
    if (peer->state == PEER_HANDSHAKE && msg_peer_ready(peer) < 0)
        return;
    msg_control_start_heartbeats(peer);
    msg_peer_wake_writer(peer);
    msg_requests_pump(peer->socket);
}

/* ---- STATUS ---- */

void
msg_control_send_status(struct msg_peer *peer)
{
    if (!peer->extended)
        return;
    peer->control.status_due = true;
    msg_peer_wake_writer(peer);
}

static bool
may_say_farewell(const struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    return socket->closing && peer->state == PEER_READY && !peer->control.farewell_sent &&
           !msg_peer_has_backlog(peer) && !msg_socket_needs_peer(socket);
}

void
msg_control_before_write(struct msg_peer *peer)
{
    struct msg_control *control = &peer->control;
    bool farewell = may_say_farewell(peer);
    control->farewell_sent |= farewell;
    if (!peer->extended || !(farewell || control->status_due))
        return;
    control->status_due = false;
    uint32_t flags = (control->farewell_sent ? STATUS_ANSWER : 0) |
                     (control->is_busy ? STATUS_BUSY : 0) |
                     (control->progress_due ? STATUS_PROGRESS : 0);
    control->progress_due = false;
    uint8_t *at = msg_control_put(peer, CONTROL_STATUS, flags, STATUS_BYTES);
    if (!at)
        return;
    at = frame_store(at, control->read_count, 8);
    at = frame_store(at, peer->sequence, 4);
    at = frame_store(at, control->filter_ack_count, 4);
    frame_store(at, control->denied_count, 4);
    if (peer->worker.needs_clock)
        msg_native_put_clock(peer);
    peer->sender.report_due |= peer->sender.wants_reports;
}

static void
on_status(struct msg_peer *peer, uint32_t flags, const uint8_t *body)
{
    struct msg_control *control = &peer->control;
    uint64_t read_count = frame_load(body, 8);
    if (read_count < control->confirmed_count || read_count > control->written_count) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer confirmed messages that were not sent");
        return;
    }
    control->confirmed_count = read_count;
    control->progress_count += (flags & STATUS_PROGRESS) != 0;
    control->peer_is_busy = (flags & STATUS_BUSY) && accepts_busy(peer);
    if (control->peer_is_busy)
        msg_watch_start(peer);
    if (peer->role == ROLE_SUBSCRIBE) {
        uint32_t denied_count = (uint32_t)frame_load(body + 16, 4);
        msg_subscriber_on_sequence(peer, (uint32_t)frame_load(body + 8, 4));
        if (peer->gap_count > 0)
            msg_source_forget(peer);
        control->filter_ack_count = (uint32_t)frame_load(body + 12, 4);
        /* Before version 0.4.0 a publisher sent only this count, and no reason. */
        if (denied_count != control->denied_count)
            peer->socket->filters.error = control->filter_error ? control->filter_error : -EACCES;
        control->denied_count = denied_count;
        msg_wake_all(&peer->socket->changed);
    }
    /* Answer only once for each value of read_count. Two sides that both close would otherwise
     * answer each other's answers forever. */
    if ((flags & STATUS_ANSWER) && control->answered_count != control->read_count + 1) {
        control->answered_count = control->read_count + 1;
        control->status_due = true;
    }
    if (control->status_due || control->farewell_sent)
        msg_peer_wake_writer(peer);
}

static void
on_feed(struct msg_peer *peer, uint32_t flags, struct skein_bytes body)
{
    if (peer->role == ROLE_SUBSCRIBE)
        msg_source_on_frame(peer, flags, body);
    else if (peer->role == ROLE_PUBLISH && (flags & FEED_FETCH))
        msg_publisher_on_fetch(peer);
}

static void
on_work(struct msg_peer *peer, const struct frame *frame, const uint8_t *body)
{
    if ((frame->id & WORK_REPORT) && frame->body_bytes >= WORK_REPORT_BYTES)
        msg_balance_on_report(peer, skein_bytes_static(body, frame->body_bytes));
    if (frame->id & WORK_LEAVE)
        msg_balance_on_leave(peer);
    if (frame->id & WORK_LAST)
        msg_worker_set_awaited(peer, false);
}

void
msg_control_on_frame(struct msg_peer *peer, const struct frame *frame, const uint8_t *body)
{
    if (peer->endpoint->options.no_extensions) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer uses extensions, which are switched off here");
    } else if (frame->flags == CONTROL_HELLO && frame->body_bytes >= HELLO_BYTES) {
        on_hello(peer, body, frame->body_bytes);
    } else if (frame->flags == CONTROL_REFUSAL) { /* a refusal may come instead of a HELLO */
        msg_refusal_on_frame(peer, frame->id, skein_bytes_static(body, frame->body_bytes));
    } else if (!peer->extended) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a control frame before its HELLO");
    } else if (frame->flags == CONTROL_STATUS && frame->body_bytes >= STATUS_BYTES) {
        on_status(peer, frame->id, body);
    } else if (frame->flags == CONTROL_SETTLE && frame->body_bytes >= SETTLE_BYTES) {
        struct msg_ledger *ledger = find_ledger(peer->socket, frame_load(body, 8));
        if (ledger)
            settle(peer->socket, ledger, frame_load(body + 8, 8));
    } else if (frame->flags == CONTROL_FEED) {
        on_feed(peer, frame->id, skein_bytes_static(body, frame->body_bytes));
    } else if (frame->flags == CONTROL_WORK) {
        on_work(peer, frame, body);
    } else if (frame->flags == CONTROL_DEADLINE && frame->body_bytes >= DEADLINE_BYTES) {
        msg_worker_on_deadline(peer, body);
    } else if (frame->flags == CONTROL_ERROR) {
        peer->control.error_code = frame->id;
    } else if (frame->flags <= CONTROL_SETTLE) { /* the types of later versions are ignored */
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a malformed control frame");
    }
}

void
msg_control_on_drained(struct msg_peer *peer)
{
    struct msg_control *control = &peer->control;
    if (!control->farewell_sent || peer->shut_down || peer->state != PEER_READY)
        return;
    if (peer->extended && control->confirmed_count < control->written_count)
        return;
    /* Do not close at once after a peer without the extensions has sent messages. More may be on
     * the way, and must be counted as unread. */
    bool done = peer->extended || control->written_count + peer->traffic.received_count == 0;
    /* Wait without a deadline for a ZeroMQ or nng peer to close its side, which it does once it has
     * read everything. Closing earlier loses messages: the peer's next heartbeat causes a reset,
     * and on ipc:// libzmq stops reading. Do not wait for msg-rs, which does not notice the end of
     * a connection, nor for nng over a WebSocket, where it does not answer the close. */
    bool awaited = peer->dialect != SKEIN_MSG_DIALECT_MSG && !peer->sp_websocket &&
                   !has_outcomes(peer) && control->confirmed_count < control->written_count;
    uint64_t deadline_ns = skein_deadline_in(FAREWELL_NS);
    peer->shut_down = true;
    skein_timer_cancel(&peer->timer);
    if (awaited)
        msg_watch_by_keepalive(peer);
    if (skein_stream_shutdown(peer->stream, awaited ? SKEIN_NEVER : deadline_ns) < 0 || done)
        msg_peer_fail(peer, -SKEIN_ECLOSED, "the socket was closed");
    else if (peer->state == PEER_READY && !awaited)
        skein_timer_arm(&peer->timer, deadline_ns);
}

/* ---- heartbeats ---- */

void
msg_control_start_heartbeats(struct msg_peer *peer)
{
    uint64_t period_ns = peer->control.heartbeat_ns;
    if (peer->state != PEER_READY || peer->shut_down)
        return;
    peer->control.ticked_ns = skein_now_ns();
    if (period_ns == SKEIN_NEVER)
        skein_timer_cancel(&peer->timer);
    else
        skein_timer_arm_periodic(&peer->timer, skein_deadline_in(period_ns), period_ns);
}

/* Tells the sender that this side is behind with reading and stops its heartbeats. The sender may
 * give up on a slow receiver and close its socket. Its kernel then still delivers the remaining
 * data, but a heartbeat would make it reset the connection instead. */
void
msg_control_on_behind(struct msg_peer *peer)
{
    peer->control.is_busy = true;
    msg_control_send_status(peer);
    msg_watch_start(peer);
}

void
msg_control_tell_progress(struct msg_peer *peer, uint64_t taken_count)
{
    struct msg_control *control = &peer->control;
    if (taken_count == control->told_taken_count)
        return;
    control->told_taken_count = taken_count;
    control->progress_due = true;
    msg_control_send_status(peer);
}

void
msg_control_on_pong(struct msg_peer *peer)
{
    struct msg_control *control = &peer->control;
    if (control->probing && !peer->extended)
        control->confirmed_count = control->probe_written_count;
    control->probing = false;
    control->caught_up_count = control->probe_at_count;
    control->heard_bytes = peer->traffic.received_bytes;
}

/*
 * Whether a probe may be sent, which requires that this side was reading for a whole heartbeat
 * period and received nothing. A peer may have closed its socket while its kernel still holds
 * messages for us, and any byte from us would make that kernel discard them. A PULL or a SUB probes
 * only if the application has asked for heartbeats; otherwise watch.c checks its peers.
 */
static bool
is_safe_to_probe(struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    struct msg_control *control = &peer->control;
    uint64_t now_ns = skein_now_ns();
    bool was_listening =
        !peer->paused && now_ns - control->ticked_ns < control->heartbeat_ns / 4 * 5;
    bool quiet = peer->traffic.received_bytes == control->heard_bytes;
    control->heard_bytes = peer->traffic.received_bytes;
    control->ticked_ns = now_ns;
    bool only_receives = socket->pattern == SKEIN_MSG_PULL || socket->pattern == SKEIN_MSG_SUB;
    return was_listening && quiet && (socket->heartbeat_chosen || !only_receives);
}

/*
 * Probes an idle peer that lacks Skein's extensions. **Returns** whether its silence counts toward
 * the heartbeat timeout. That holds only if a probe is unanswered and no message was sent since the
 * last answered probe, because a slow consumer answers only after reading all earlier messages.
 */
static bool
probe(struct msg_peer *peer)
{
    struct msg_control *control = &peer->control;
    uint64_t sent_count = peer->traffic.sent_count;
    bool idle = is_safe_to_probe(peer) && sent_count == control->idle_at_count && !peer->writing;
    bool zmtp = peer->dialect == SKEIN_MSG_DIALECT_ZMTP && peer->zmtp->has_commands;
    bool native = peer->dialect == SKEIN_MSG_DIALECT_MSG && peer->role == ROLE_ASK &&
                  !peer->endpoint->options.no_extensions;
    control->idle_at_count = sent_count;
    if (control->probing)
        return control->caught_up_count == control->probe_at_count;
    if (idle && (zmtp || native)) {
        control->probing = true;
        control->probe_at_count = sent_count;
        control->probe_written_count = control->written_count;
        control->silent_ns = 0;
        (zmtp ? msg_zmtp_put_ping : msg_native_put_ping)(peer);
        msg_peer_wake_writer(peer);
    }
    return false;
}

void
msg_control_on_timer(void *arg)
{
    struct msg_peer *peer = arg;
    struct msg_control *control = &peer->control;
    const struct skein_msg_options *options = &peer->socket->options;
    if (peer->state == PEER_HANDSHAKE) {
        if (msg_peer_check_count(peer) == 0)
            msg_peer_fail(peer, -SKEIN_ETIMEDOUT, "the handshake timed out");
        return;
    }
    if (peer->state == PEER_DRAINING) {
        if (!peer->paused && control->heard_bytes == peer->traffic.received_bytes)
            msg_peer_fail(peer, -SKEIN_EEOF, "the peer has connected again");
        control->heard_bytes = peer->traffic.received_bytes;
        return;
    }
    if (peer->shut_down) {
        /* The peer has not closed its side in time. Its library sends no confirmations, so assume
         * that the written messages have arrived. */
        control->confirmed_count = control->written_count;
        msg_peer_fail(peer, -SKEIN_ECLOSED, "the socket was closed");
        return;
    }
    control->is_busy &= peer->paused || control->has_paused;
    control->has_paused = false;
    if (!control->is_busy)
        msg_control_send_status(peer);
    bool expected = peer->extended ? !control->peer_is_busy : probe(peer);
    if (options->heartbeat_ns == SKEIN_NEVER)
        return;
    if (!expected || peer->paused) {
        msg_watch_start(peer);
        return;
    }
    /* Silence is counted in heartbeat intervals and not by the clock, so that a pause of this
     * process does not look like a silent peer. */
    if (control->silent_ns >= options->heartbeat_timeout_ns) {
        peer->socket->stats.heartbeat_failure_count++;
        msg_peer_fail(peer, -SKEIN_ETIMEDOUT, "the peer has stopped sending heartbeats");
    }
    control->silent_ns += control->heartbeat_ns;
}
