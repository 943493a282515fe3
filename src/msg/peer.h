/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_PEER_PEER_H
#define MSG_PEER_PEER_H

#include "msg/queue/send_queue.h"
#include "msg/socket.h"
#include "msg/codec/curve.h"
#include "msg/codec/frame.h"
#include "net/guard.h"
#include "net/progress.h"

/*
 * One connection. Its fiber runs the handshake and then reads. A second fiber exists only while
 * there is something to write. The struct lives on while received messages refer to its identity.
 *
 *   HANDSHAKE --msg_peer_ready--> READY --a write fails--> DRAINING --> FAILED
 *       \----------------------------\------ msg_peer_fail ------------/
 *
 * A peer that cannot be written to is still read to its end, because it may have closed the
 * connection after sending its last messages. So is a publisher's connection that was replaced.
 */

enum msg_peer_state { PEER_HANDSHAKE, PEER_READY, PEER_DRAINING, PEER_FAILED };

/* How this side frames its messages. The role follows from the patterns of both sides. */
enum msg_role {
    ROLE_PLAIN,  /* messages without an envelope */
    ROLE_ASK,    /* sends an id with each message and gets it back */
    ROLE_ANSWER, /* receives an id or a route and returns it */
    ROLE_PUBLISH,
    ROLE_SUBSCRIBE,
};

/* From this size on, avoiding a copy is worth an extra system call. */
#define MSG_BULK_BYTES ((size_t)32 << 10)

/* The receive buffer. at..end has not been consumed, and end..limit is free. */
/* A WebSocket joins a message before it hands it on. Its read returns -SKEIN_EAGAIN when that
 * message exceeds this size and whenever it has doubled, so that the reader can reserve the memory.
 */
#define MSG_LAYER_BYTES_FIRST ((size_t)128 << 10)

struct msg_input {
    struct skein_bytes buffer;
    uint8_t *at, *end, *limit;
    size_t need_bytes;     /* the bytes that are needed from `at` on before parsing can continue */
    size_t message_bytes;  /* the size of the last message, with its framing */
    size_t buffer_bytes;   /* the size of the next buffer */
    size_t reserved_bytes; /* the share of the socket's budget for the large message at `at` */
    size_t layer_bytes;    /* how far a message may grow in the stream (MSG_LAYER_BYTES_FIRST) */
    uint64_t read_ns;      /* when the messages that are being parsed arrived */
    /* The offset from `at` of the incomplete message's body, if that body can be read straight into
     * the application's buffer: nothing follows it, and it needs no decoding. Otherwise 0. */
    size_t body_offset;
    /* The reader has already tried to read the current message into the application's buffer
     * (peer/target.h). */
    bool has_tried_target;
    size_t repeat_count; /* reads in a row that ended with a message of the same size */
    /* ZMTP: runs of complete parts that precede `at` in the current message. */
    struct skein_bytes *runs;
    size_t run_count, run_capacity, run_bytes;
};

/* Consecutive equal latencies are recorded together. They are common, because all messages in one
 * turn of the event loop have the same timestamp. */
struct msg_latency_run {
    uint64_t value_ns, count;
    struct skein_histogram *histogram;
};

/* The state of Skein's extensions and of heartbeats (peer/control.c). */
struct msg_control {
    /* The dialer's previous connection, and how many messages the dialer has read from it. */
    uint64_t previous_id, previous_read_count;
    struct skein_list connection_link, previous_link; /* in the socket's indexes of peers */
    bool offered, hello_sent, hello_received;
    /* The replier lacks the extensions: it answered their offer as a health check. */
    bool offer_declined;
    bool resends;      /* the peer repeats requests after a reconnect */
    bool prefixes;     /* the peer's filters are prefixes */
    bool takes_traces; /* the peer reads FRAME_FLAG_TRACE */
    bool takes_shapes; /* the peer reads FRAME_FLAG_IN_BODY and FRAME_FLAG_EMPTY */
    bool takes_busy;   /* the peer accepts silence after STATUS_BUSY */
    bool takes_feeds;  /* the peer reads FEED frames, and answers a fetch */
    bool reports_work; /* the peer reads DEADLINE frames, and sends reports if it is asked to */
    bool pulses;       /* while the peer is busy, its kernel sends keepalives (peer/watch.c) */
    bool is_busy;      /* this side has sent STATUS_BUSY, and sends no heartbeats */
    bool has_paused;   /* the reader has paused since the last heartbeat */
    bool peer_is_busy;
    bool wants_progress; /* the peer's close needs to know that the application takes messages */
    bool progress_due;   /* the next status frame says so */
    uint64_t told_taken_count; /* msg_neighbour_taken_count when the peer was last told */
    uint64_t progress_count;   /* how often the peer has reported such progress */
    /* The peer may be sent a final REFUSAL: it is Skein, and has sent none itself. */
    bool takes_last_word;
    /* A bit (1 << reason) for each kind of refusal that has been sent to the peer. */
    unsigned told_mask;
    /* The code for the next error reply, from the ERROR frame that precedes it. */
    uint32_t error_code;
    int filter_error;      /* why the publisher last refused a subscription */
    bool status_due;       /* the writer sends a status frame first */
    bool farewell_sent;    /* the socket is closing and nothing more will be queued */
    uint64_t announced_id; /* the peer's socket id; remote_id also depends on its identity */
    uint64_t remote_id, connection_id;
    uint64_t written_count, confirmed_count, read_count; /* messages */
    uint32_t filter_count;     /* the number of subscription changes that were sent or read */
    uint32_t filter_ack_count; /* how many of those changes are in effect */
    uint32_t denied_count;
    uint64_t heartbeat_ns;
    uint64_t silent_ns; /* for how long nothing was read */
    /* The value of read_count when this side last answered a request for a status, plus 1; 0 if it
     * has answered none. */
    uint64_t answered_count;
    bool probing; /* a probe is unanswered */
    /* The value of traffic.sent_count at the last heartbeat, at the last probe, and at the last
     * answered probe. */
    uint64_t idle_at_count, probe_at_count, caught_up_count;
    uint64_t probe_written_count; /* the written_count that an answer to the probe confirms */
    /* traffic.received_bytes at the last heartbeat, and that heartbeat's time. */
    uint64_t heard_bytes, ticked_ns;
    uint64_t last_write_count; /* messages in the last write */
};

/* The latest sample of the kernel's TCP statistics, from which peer/watch.c decides whether the
 * peer's machine is alive. */
struct msg_watch {
    bool is_running, is_impossible;
    struct net_liveness liveness;
};

struct msg_zmtp {
    bool has_commands; /* the peer speaks ZMTP 3.1, which has commands */
    bool encrypted;
    struct curve_session curve;
    /* Progress through a message whose last part has not arrived. */
    size_t scanned_bytes, part_count;
};

/* The envelope of a REQ's unanswered requests, as a ROUTER remembers it. The application can then
 * reply with a plain send, which has no request to take the envelope from. */
struct msg_asked {
    uint64_t count;
    bool is_known; /* all unanswered requests share the envelope below */
    uint32_t route_bytes_or_id;
    uint8_t route[96];
};

/* How far a throttled peer's send queue may exceed its budget (peer/stall.c). It is zeroed
 * whenever the queue is within the budget again. */
struct msg_throttle {
    uint64_t extra_bytes;
    size_t lent_bytes; /* this peer's part of the socket's lent_bytes */
    uint64_t raised_ns;
    unsigned raise_count;
};

/* The state of a peer that has stopped reading (peer/stall.c). */
struct msg_stall {
    bool blocks_sender;      /* a send has waited for this peer */
    bool is_reported;        /* an event has named the peer since its last write */
    size_t extra_recv_bytes; /* how much of the peer's recv_bytes_max was added for that reason */
};

/* What a raw DEALER knows of the requests that it has sent to one REP (pattern/raw.c). */
struct msg_envelopes {
    size_t count;
    uint32_t answered_id; /* the latest request that was answered */
    uint64_t answered_ns;
};

/* How far a peer had come at its last progress, while the socket closes (api/linger.c). */
struct msg_progress {
    uint64_t count, bytes;
};

/* What a hook keeps about the proof of a peer's identity, for as long as the connection or any of
 * its messages exists. */
struct msg_credential {
    void (*release)(struct msg_credential *credential);
};

struct msg_peer {
    struct skein_msg_socket *socket;
    /* Unlike the pointer above, this id is never reused after the socket has closed. */
    uint64_t socket_id;
    size_t refs;
    uint64_t id;
    enum msg_peer_state state;
    enum msg_role role;
    enum skein_msg_dialect dialect;
    bool extended;
    bool writing, shut_down;
    bool within_frame; /* the bytes written so far may end in the middle of a frame */
    bool dismissed;    /* skein_msg_disconnect has ended it, so its queue goes to no other peer */
    bool paused;       /* the reader waits for a budget */
    bool throttled;    /* the peer is not read from while its send queue is full */
    /* The peer is not read from until the same sender's earlier connection has ended. */
    bool is_held;
    bool sp_ipc, sp_hops, sp_websocket;
    bool has_metrics;
    bool keeps_envelopes; /* a raw DEALER has sent requests to this peer */
    /* The number of the next publication in either direction, or a DEALER's last id. */
    uint32_t sequence;
    uint32_t gap_count;  /* missed publications, to be reported with the next message */
    uint32_t next_flags; /* flags to be set on the next message */
    size_t burst_bytes;
    size_t recv_bytes_max;
    struct skein_msg_traffic traffic;
    struct msg_send_queue queue;
    struct msg_input input;
    struct msg_lane *lane;
    /* Messages that can still be dropped; they are sent after the send queue. */
    struct msg_store backlog;
    struct msg_feed feed;
    struct topic_subscriber subscriber;
    struct msg_latency_run latency;
    struct msg_control control;
    struct msg_zmtp *zmtp;
    struct skein_bytes routing_id; /* set at a ROUTER; the peer owns the bytes */
    struct skein_list route_link;  /* in a ROUTER's `routes` */
    uint64_t route_key;

    struct msg_endpoint *endpoint;
    struct skein_list endpoint_link; /* in the endpoint's `peers` */
    struct skein_stream *stream;
    struct skein_fiber *reader;
    struct skein_scope writer;
    struct skein_waitq resumed;
    struct skein_timer timer; /* times the handshake, then the heartbeats, and finally the close */
    struct skein_list link;   /* in the socket's list `draining` */
    struct net_guard_entry handshake;
    struct skein_timer writer_retry; /* starts the writer again if no fiber was available for it */
    size_t ready_index;
    size_t in_flight_count; /* messages in the write that is in progress */
    uint64_t ready_ns, sample_due_ns, wrote_ns;
    uint64_t tcp_rtt_ns, tcp_retransmit_count;
    int error;
    char *why;
    char address[SKEIN_ENDPOINT_TEXT_BYTES];
    struct skein_identity identity;
    struct msg_credential *credential; /* may be NULL */
    struct msg_recent_refusals refusals;
    struct msg_asked asked;
    struct msg_source source;
    struct msg_worker worker;
    struct msg_sender sender;
    struct msg_watch watch;
    struct msg_throttle throttle;
    struct msg_stall stall;
    struct msg_envelopes envelopes;
    struct msg_progress progress;
    struct skein_list requests; /* at a REQ: the requests that this peer has not answered */
};

/* ---- peer.c ---- */

/* msg_peer_start - run a connection in a new fiber. A dialer passes no @stream.
 * **Returns** 0; an error of skein_spawn, after which @stream is still the caller's. */
int msg_peer_start(struct msg_endpoint *endpoint, struct skein_stream *stream) SKEIN_MUST_CHECK;

/* msg_peer_meet - check the other side's pattern and choose the role. **Returns** 0, or the error
 * with which the peer has failed. */
int msg_peer_meet(struct msg_peer *peer, enum skein_msg_pattern remote) SKEIN_MUST_CHECK;

void msg_peers_guard_init(struct skein_msg_socket *socket);
/* msg_peer_ready - end the handshake and start sending. **Returns** as msg_peer_meet. */
int msg_peer_ready(struct msg_peer *peer) SKEIN_MUST_CHECK;

/* msg_peer_fail - end the connection; only the first cause counts. The peer stays allocated and
 * subscribed until its fiber runs. @format may be NULL. **Returns** the first error. */
int msg_peer_fail(struct msg_peer *peer, int error, const char *format, ...)
    __attribute__((format(printf, 3, 4), cold));

/* msg_peer_deny - drop the messages of @peer that the application has not taken yet. The connection
 * must have ended, and its socket may have closed. */
void msg_peer_deny(struct msg_peer *peer);

/* msg_peer_check_count - fail the connection if the socket already has peer_count_max peers.
 * **Returns** as msg_peer_meet. */
int msg_peer_check_count(struct msg_peer *peer) SKEIN_MUST_CHECK;

/* msg_peer_note_error - make @why, with the peer's address, the socket's last error. */
void msg_peer_note_error(const struct msg_peer *peer, const char *why);

/* msg_peer_report - give the application an event, and note its error. */
void msg_peer_report(struct msg_peer *peer, enum skein_msg_event_kind kind, int error,
                     const char *why);

/* msg_peer_too_big - fail the peer because of a message that announces @bytes. */
int msg_peer_too_big(struct msg_peer *peer, uint64_t bytes) __attribute__((cold));

/* msg_peer_stop_sending - take a ready peer out of service, and keep or drop its queue. */
void msg_peer_stop_sending(struct msg_peer *peer);

/* msg_peer_has_predecessor - whether an earlier connection of the same sender is still read. */
bool msg_peer_has_predecessor(const struct msg_peer *peer);

/* msg_peer_find - the ready peer with this id, or NULL. */
struct msg_peer *msg_peer_find(const struct skein_msg_socket *socket, uint64_t id);

/* msg_peer_origin - a number that is the same for the peer's next connection; 0 if unknown. */
uint64_t msg_peer_origin(const struct msg_peer *peer);

/* msg_peer_own_routing_id - what this side calls itself on the connection; it may be empty. */
struct skein_bytes msg_peer_own_routing_id(const struct msg_peer *peer);

/* msg_peer_set_loan - set the peer's lent_bytes, and divide the socket's send budget again. */
void msg_peer_set_loan(struct msg_peer *peer, size_t bytes);

void msg_peer_free(struct msg_peer *peer);

static inline void
msg_peer_unref(struct msg_peer *peer)
{
    if (MSG_UNLIKELY(--peer->refs == 0))
        msg_peer_free(peer);
}

/* msg_peer_of - the sender of a received message whose identity is not NULL. */
static inline struct msg_peer *
msg_peer_of(const struct skein_msg *message)
{
    return BASE_CONTAINER_OF((uintptr_t)message->identity, struct msg_peer, identity);
}

static inline void
msg_peer_count_drop(struct msg_peer *peer, enum skein_msg_drop reason, uint64_t count)
{
    peer->traffic.drop_counts[reason] += count;
    peer->socket->stats.traffic.drop_counts[reason] += count;
}

static inline void
msg_peer_count_sent(struct msg_peer *peer)
{
    peer->traffic.sent_count++;
    peer->socket->stats.traffic.sent_count++;
}

/* ---- handshake.c ---- */

/* msg_handshake - connect if need be, run the hook and greet. In the msg dialect the peer may
 * become ready only with its first frame. **Returns** as msg_peer_meet. */
int msg_handshake(struct msg_peer *peer, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- reader.c ---- */

/* msg_reader_run - read and deliver until the peer has failed. */
void msg_reader_run(struct msg_peer *peer);

/* msg_reader_unread - put back the byte that was read to detect the dialect. **Returns** as
 * msg_peer_meet. */
int msg_reader_unread(struct msg_peer *peer, uint8_t byte) SKEIN_MUST_CHECK;

void msg_input_drop_runs(struct msg_input *input);

/* ---- stall.c ---- */

/* msg_stall_wait - wait until a ROUTER or DEALER may try again to send to @peer. If @peer is NULL,
 * no peer could take the message. **Returns** as msg_socket_wait. */
int msg_stall_wait(struct skein_msg_socket *socket, struct msg_peer *peer,
                   uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* msg_stall_relieve - raise the budget that keeps @peer from being read, if that is allowed.
 * **Returns** 0 if it was raised, or else when to try again. */
uint64_t msg_stall_relieve(struct msg_peer *peer);

/* msg_stall_report - raise an event if @peer has been stuck for long. **Returns** when to call this
 * again. */
uint64_t msg_stall_report(struct msg_peer *peer);

/* msg_stall_on_write - call this when a write to @peer has completed. */
void msg_stall_on_write(struct msg_peer *peer);

/* A peer whose send queue exceeds its budget gets only this much of the inbox, because each of its
 * requests may add a much larger reply. */
#define MSG_THROTTLED_RECV_BYTES ((size_t)64 << 10)

static inline bool
msg_peer_is_throttled(const struct msg_peer *peer)
{
    size_t budget = peer->socket->options.peer_send_bytes_max;
    if (!peer->throttled || peer->traffic.send_queue_bytes < budget)
        return false;
    return peer->traffic.send_queue_bytes >= budget + peer->throttle.extra_bytes ||
           peer->traffic.recv_queue_bytes >=
               MSG_THROTTLED_RECV_BYTES + peer->stall.extra_recv_bytes;
}

/* msg_peer_may_read - whether the budgets allow another message from @peer. */
static inline bool
msg_peer_may_read(const struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    return peer->traffic.recv_queue_bytes < peer->recv_bytes_max &&
           socket->stats.traffic.recv_queue_bytes < socket->partials.inbox_bytes_max &&
           !peer->is_held && !msg_peer_is_throttled(peer);
}

/* ---- writer.c ---- */

void msg_writer_start(struct msg_peer *peer);
void msg_writer_on_retry(void *peer);

/* msg_peer_wake_writer - have the queue written. This may fail the peer, which frees the queue. */
static inline void
msg_peer_wake_writer(struct msg_peer *peer)
{
    if (!peer->writing)
        msg_writer_start(peer);
}

/* msg_peer_has_backlog - whether messages or last values wait behind the send queue. */
static inline bool
msg_peer_has_backlog(const struct msg_peer *peer)
{
    return (peer->backlog.count | peer->feed.values.count) != 0;
}

/* msg_peer_shared_bytes - the total of the socket's send queues up to which @peer may use the
 * shared budget. What the socket has lent to other peers comes on top of the shared half. */
static inline size_t
msg_peer_shared_bytes(const struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    return socket->options.send_bytes_max / 2 + socket->peers.lent_bytes -
           peer->throttle.lent_bytes;
}

/* msg_peer_has_room - whether the budgets allow @bytes more in the peer's send queue. */
static inline bool
msg_peer_has_room(const struct msg_peer *peer, size_t bytes)
{
    const struct skein_msg_socket *socket = peer->socket;
    uint64_t after = peer->traffic.send_queue_bytes + bytes;
    if (after <= socket->options.peer_send_bytes_max &&
        (after <= socket->peers.share_bytes ||
         socket->stats.traffic.send_queue_bytes + bytes <= msg_peer_shared_bytes(peer)))
        return true;
    return peer->traffic.send_queue_bytes == 0;
}

/* How much a sender queues for all peers together before it yields. A full batch for each of a
 * thousand subscribers would not fit the buffer cache, and allocating fresh memory costs more than
 * the additional writes. */
#define MSG_BURST_BYTES_MAX ((size_t)14 << 20)

/* From this size on, a message belongs to a batch of bulk_batch_bytes. */
#define MSG_LARGE_BYTES ((size_t)8 << 10)

/* msg_peer_count_burst - count @bytes toward the current batch, and ask the sender to yield once
 * the batch is full. Dropped messages count too. A batch of large messages is larger, because each
 * would otherwise get a write of its own. */
static inline void
msg_peer_count_burst(struct msg_peer *peer, size_t bytes)
{
    struct skein_msg_socket *socket = peer->socket;
    peer->burst_bytes += bytes;
    socket->burst_bytes += bytes;
    if (MSG_UNLIKELY((peer->burst_bytes >= socket->batch_bytes &&
                      (bytes < MSG_LARGE_BYTES || peer->burst_bytes >= socket->bulk_batch_bytes)) ||
                     socket->burst_bytes >= MSG_BURST_BYTES_MAX)) {
        peer->burst_bytes = socket->burst_bytes = 0;
        socket->yield_due = true;
    }
}

static inline uint64_t
msg_bytes_left(uint64_t used_bytes, uint64_t bytes_max)
{
    return used_bytes < bytes_max ? bytes_max - used_bytes : 0;
}

/* msg_peer_spare_bytes - how much can be queued before a budget of msg_peer_has_room, the current
 * burst or the queue's chunk is used up. */
static inline size_t
msg_peer_spare_bytes(const struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    uint64_t queued_bytes = peer->traffic.send_queue_bytes;
    uint64_t bytes = msg_max(
        msg_bytes_left(queued_bytes, socket->peers.share_bytes),
        msg_bytes_left(socket->stats.traffic.send_queue_bytes, msg_peer_shared_bytes(peer)));
    bytes = msg_min(bytes, msg_bytes_left(queued_bytes, socket->options.peer_send_bytes_max));
    bytes = msg_min(bytes, msg_bytes_left(peer->burst_bytes, socket->batch_bytes));
    bytes = msg_min(bytes, msg_bytes_left(socket->burst_bytes, MSG_BURST_BYTES_MAX));
    return msg_min(bytes, (uintptr_t)peer->queue.end - (uintptr_t)peer->queue.at);
}

static inline void
msg_peer_count_queued(struct msg_peer *peer, size_t bytes)
{
    peer->traffic.send_queue_bytes += bytes;
    peer->socket->stats.traffic.send_queue_bytes += bytes;
    msg_peer_count_burst(peer, bytes);
}

static inline void
msg_peer_count_dequeued(struct msg_peer *peer, size_t bytes)
{
    peer->traffic.send_queue_bytes -= bytes;
    peer->socket->stats.traffic.send_queue_bytes -= bytes;
}

/*
 * msg_peer_append - queue @head_bytes for the caller to fill, followed by @body. The caller wakes
 * the writer afterwards. **Returns** the head; NULL without memory, and then nothing was queued.
 */
static inline uint8_t *
msg_peer_append(struct msg_peer *peer, size_t head_bytes, const struct skein_bytes *body,
                bool is_message)
{
    bool shared = body->count >= SKEIN_MSG_NO_COPY_BYTES && body->buf;
    uint8_t *head = msg_send_queue_reserve(&peer->queue, head_bytes + (shared ? 0 : body->count));
    if (MSG_UNLIKELY(!head))
        return NULL;
    peer->queue.open_count += is_message;
    if (shared)
        msg_send_queue_attach(&peer->queue, head + head_bytes, *body);
    else
        frame_copy(head + head_bytes, body->data, body->count);
    msg_peer_count_queued(peer, head_bytes + body->count);
    return head;
}

/* msg_peer_reserve - queue space for a frame that does not count as a message, for the caller to
 * fill. **Returns** NULL if the peer cannot be written to, or if there is no memory, which fails
 * the peer. */
uint8_t *msg_peer_reserve(struct msg_peer *peer, size_t bytes);

#endif
