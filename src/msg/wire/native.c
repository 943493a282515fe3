/* SPDX-License-Identifier: Apache-2.0 */
/* The msg dialect: the frames of msg-rs, and how two Skein peers agree on extensions. */
#include <errno.h>

#include "msg/pattern.h"
#include "msg/peer/control.h"
#include "msg/stats.h"
#include "msg/codec/error.h"
#include "msg/codec/trace.h"
#include "msg/transport/inproc.h"
#include "msg/codec/compress.h"

/*
 * A dialer offers the extensions in a frame that msg-rs accepts and ignores: a health check with a
 * particular id, or the cancellation of a subscription that cannot exist.
 */
#define OFFER_ID UINT32_C(0x534b4e31) /* "SKN1" */
#define OFFER_FILTER "MSG.SKEIN.1"
#define OFFER_PREFIX_FILTER "MSG.SKEIN.1.prefix"
/* A flag in the offer's sequence number: the subscriber understands FRAME_FLAG_IN_BODY and
 * FRAME_FLAG_EMPTY. The HELLO has the same flag, but arrives after the subscriptions, when the
 * publisher may already be sending. */
#define OFFER_TAKES_SHAPES 1u
/* A proxy announces itself by cancelling this filter. Other publishers ignore that, so it can be
 * sent before the proxy knows whether its publisher answers fetches. */
#define PROXY_FILTER "MSG.SKEIN.1.proxy"
#define SUBSCRIBE "MSG.SUB."
#define UNSUBSCRIBE "MSG.UNSUB."

#define CONTROL_BYTES_MAX 4096
#define PART_HEADER_BYTES ((size_t)4)
#define DEADLINE_FRAME_BYTES (FRAME_DATA_HEADER_BYTES + DEADLINE_BYTES)
#define EXTENSION_FLAGS \
    (FRAME_FLAG_PARTS | FRAME_FLAG_ERROR | FRAME_FLAG_TRACE | FRAME_FLAG_IN_BODY | FRAME_FLAG_EMPTY)
#define SHAPE_FLAGS (SKEIN_MSG_TOPIC_IN_BODY | SKEIN_MSG_TOPIC_EMPTY)

static bool
equals(const uint8_t *data, size_t count, const char *text)
{
    return count == strlen(text) && memcmp(data, text, count) == 0;
}

static bool
starts_with(const uint8_t *data, size_t count, const char *text)
{
    return count >= strlen(text) && memcmp(data, text, strlen(text)) == 0;
}

/* ---- sending ---- */

/* **Returns** the position after the frame. */
static __attribute__((noinline)) uint8_t *
put_deadline(uint8_t *at, uint64_t deadline_ns)
{
    frame_put_data(at, FRAME_CONTROL, CONTROL_DEADLINE, 0, DEADLINE_BYTES);
    return frame_store(frame_store(at + FRAME_DATA_HEADER_BYTES, skein_now_ns(), 8), deadline_ns,
                       8);
}

void
msg_native_put_clock(struct msg_peer *peer)
{
    uint8_t *frame = msg_peer_reserve(peer, DEADLINE_FRAME_BYTES);
    if (frame)
        put_deadline(frame, 0);
    peer->worker.needs_clock = true;
}

/* A deadline's frame counts as part of the header, so that the two stay together if the message
 * goes to another peer (pattern/leftover.c). */
static inline size_t
header_bytes_of(const struct msg_peer *peer, const struct msg_outgoing *out)
{
    if (peer->role == ROLE_PUBLISH)
        return FRAME_TOPIC_HEADER_BYTES + out->message->topic.count;
    return FRAME_DATA_HEADER_BYTES + (out->deadline_ns != 0 ? DEADLINE_FRAME_BYTES : 0);
}

static inline __attribute__((always_inline)) void
put_header(struct msg_peer *peer, uint8_t *at, const struct msg_outgoing *out, unsigned flags,
           size_t body_bytes)
{
    const struct skein_bytes *topic = &out->message->topic;
    if (peer->role == ROLE_PUBLISH)
        frame_copy(
            frame_put_topic(at, flags, topic->count, out->stamp_us, peer->sequence++, body_bytes),
            topic->data, topic->count);
    else
        frame_put_data(at, FRAME_DATA, flags, out->id, body_bytes);
}

static inline uint8_t *
put_any_deadline(uint8_t *at, const struct msg_outgoing *out)
{
    return out->deadline_ns != 0 ? put_deadline(at, out->deadline_ns) : at;
}

static inline int
put_frame(struct msg_peer *peer, const struct msg_outgoing *out, unsigned flags,
          const struct skein_bytes *body)
{
    uint8_t *header = msg_peer_append(peer, header_bytes_of(peer, out), body, true);
    if (MSG_UNLIKELY(!header))
        return -SKEIN_ENOMEM;
    put_header(peer, put_any_deadline(header, out), out, flags, body->count);
    return 0;
}

static int
put_parts(struct msg_peer *peer, const struct msg_outgoing *out, unsigned flags,
          const struct skein_msg *message)
{
    size_t header_bytes = header_bytes_of(peer, out);
    size_t sizes_bytes = PART_HEADER_BYTES * (1 + message->part_count);
    uint8_t *at = msg_parts_begin(peer, message, header_bytes + sizes_bytes);
    if (!at)
        return -SKEIN_ENOMEM;
    put_header(peer, put_any_deadline(at, out), out, flags | FRAME_FLAG_PARTS,
               sizes_bytes + msg_payload_bytes(message));
    at += header_bytes;
    for (uint32_t i = 0; i <= message->part_count; i++) {
        at = frame_store(at, msg_part_at(message, i).count, PART_HEADER_BYTES);
        at = msg_parts_put(peer, at, message, i);
    }
    msg_parts_end(peer, at);
    return 0;
}

static struct skein_bytes
join_parts(struct msg_peer *peer, const struct skein_msg *message)
{
    size_t header_bytes = peer->extended ? PART_HEADER_BYTES : 0;
    size_t bytes = msg_payload_bytes(message) + header_bytes * (1 + message->part_count);
    struct skein_bytes joined = msg_buffer_alloc(peer->queue.buffers, bytes);
    if (!joined.buf)
        return joined;
    uint8_t *at = msg_writable(joined);
    for (uint32_t i = 0; i <= message->part_count; i++) {
        const struct skein_bytes *part = i == 0 ? &message->body : &message->parts[i - 1];
        if (peer->extended)
            at = frame_store(at, part->count, PART_HEADER_BYTES);
        at = frame_copy(at, part->data, part->count);
    }
    joined.count = bytes;
    return joined;
}

static inline bool
changes_audience(const struct msg_peer *peer, const struct msg_outgoing *out)
{
    return peer->feed.is_proxy && out->id != peer->feed.audience;
}

/* Queues a control frame that describes what follows it. Without memory it returns an error,
 * whereas other control frames fail the peer. */
static __attribute__((noinline)) int
put_description(struct msg_peer *peer, enum control_type type, uint32_t flags)
{
    uint8_t *frame =
        msg_peer_append(peer, FRAME_DATA_HEADER_BYTES, &(struct skein_bytes){0}, false);
    if (!frame)
        return -SKEIN_ENOMEM;
    frame_put_data(frame, FRAME_CONTROL, type, flags, 0);
    return 0;
}

/* Tells a proxy which subscriptions the following publications are for. */
static int
put_audience(struct msg_peer *peer, uint32_t audience)
{
    int rc = put_description(peer, CONTROL_FEED, FEED_AUDIENCE | audience);
    if (rc == 0)
        peer->feed.audience = (uint8_t)audience;
    return rc;
}

static __attribute__((noinline)) int
put_unusual(struct msg_peer *peer, struct msg_outgoing *out)
{
    static const uint8_t snappy_ping[] = {4, 3 << 2, 'P', 'I', 'N', 'G'};
    const struct skein_msg_options *options = &peer->socket->options;
    const struct skein_msg *message = out->message;
    unsigned flags = out->is_error && peer->extended ? FRAME_FLAG_ERROR : 0;
    struct skein_bytes body = message->body, joined = {0};
    struct skein_msg traced;
    if (changes_audience(peer, out) && put_audience(peer, out->id) < 0)
        return -SKEIN_ENOMEM;
    if ((flags & FRAME_FLAG_ERROR) &&
        put_description(peer, CONTROL_ERROR, 0u - (uint32_t)skein_msg_error(message)) < 0)
        return -SKEIN_ENOMEM;
    /* Pass on how the topic was framed, so that a later proxy gives ZeroMQ peers the same parts
     * that were published. */
    if (peer->role == ROLE_PUBLISH && peer->control.takes_shapes)
        flags |= (message->flags & SKEIN_MSG_TOPIC_IN_BODY ? FRAME_FLAG_IN_BODY : 0) |
                 (message->flags & SKEIN_MSG_TOPIC_EMPTY ? FRAME_FLAG_EMPTY : 0);
    if ((message->flags & MSG_TRACE_TO_SEND) && peer->control.takes_traces) {
        traced = *message;
        traced.part_count++;
        message = &traced;
        flags |= FRAME_FLAG_TRACE;
    }
    if (message->part_count > 0) {
        /* A compressor, and the reader of inproc://, need the body in one piece. */
        if (peer->extended && !options->compression && !msg_inproc_is(peer->stream))
            return put_parts(peer, out, flags, message);
        body = joined = join_parts(peer, message);
        if (!joined.buf)
            return -SKEIN_ENOMEM;
        flags |= peer->extended ? FRAME_FLAG_PARTS : 0;
        /* Drop the cached compressed body. It may have been made for a peer that joins the parts
         * differently. */
        msg_unref(&out->compressed);
        out->compress_tried = false;
    }
    if (options->compression && body.count > options->compress_bytes_min && !out->compress_tried) {
        out->compress_tried = true;
        if (compress_encode(options->compression, options->compression_level, body.data, body.count,
                            &out->compressed) < 0)
            out->compressed = (struct skein_bytes){0};
    }
    if (out->compressed.buf) {
        body = out->compressed;
        flags |= options->compression;
    } else if (peer->role == ROLE_ASK && !peer->extended && equals(body.data, body.count, "PING")) {
        /* Wrap this body in Snappy, because an msg-rs server would otherwise mistake its four bytes
         * for a health check. */
        body = skein_bytes_static(snappy_ping, sizeof(snappy_ping));
        flags = COMPRESS_SNAPPY;
    }
    int rc = put_frame(peer, out, flags, &body);
    msg_unref(&joined);
    if (flags & FRAME_FLAG_TRACE) {
        /* Drop the cached compressed body, because it includes the trace context, which the next
         * peer may not accept. */
        msg_unref(&out->compressed);
        out->compress_tried = false;
    }
    return rc;
}

/* Whether the message can take the fast path: a single frame without flags, with a body small
 * enough to copy. A body of four bytes is excluded, because it might be mistaken for a health
 * check. */
static inline bool
is_plain(const struct skein_msg *message)
{
    return (message->part_count | (message->flags & (MSG_TRACE_TO_SEND | SHAPE_FLAGS))) == 0 &&
           message->body.count < SKEIN_MSG_NO_COPY_BYTES && message->body.count != 4;
}

/* Does the accounting of msg_peer_append, for messages that the caller writes directly into the
 * send queue's current chunk after checking that they fit. */
static inline void
count_appended(struct msg_peer *peer, size_t bytes, size_t message_count)
{
    peer->queue.at += bytes;
    peer->queue.bytes += bytes;
    peer->queue.open_count += message_count;
    msg_peer_count_queued(peer, bytes);
}

/* The fast path copies a plain message straight into the send queue's current chunk. All other
 * cases go through put_unusual. */
int
msg_native_put(struct msg_peer *peer, struct msg_outgoing *out)
{
    const struct skein_msg *message = out->message;
    size_t header_bytes = header_bytes_of(peer, out), body_bytes = message->body.count;
    uint8_t *at = peer->queue.at;
    if (MSG_UNLIKELY(!is_plain(message) || out->is_error || out->deadline_ns != 0 ||
                     changes_audience(peer, out) || peer->socket->options.compression ||
                     (uintptr_t)peer->queue.end - (uintptr_t)at < header_bytes + body_bytes))
        return put_unusual(peer, out);
    count_appended(peer, header_bytes + body_bytes, 1);
    put_header(peer, at, out, 0, body_bytes);
    frame_copy(at + header_bytes, message->body.data, body_bytes);
    return 0;
}

size_t
msg_native_send_run(struct msg_peer *peer, const struct skein_msg *messages, size_t count)
{
    struct skein_msg_socket *socket = peer->socket;
    skein_assert(peer->role == ROLE_PLAIN && peer->writing);
    if (count == 0 || !is_plain(messages) || socket->options.compression)
        return 0;
    size_t spare_bytes = msg_peer_spare_bytes(peer), bytes = 0, sent_count = 0;
    uint8_t *start = peer->queue.at;
    for (; sent_count < count && is_plain(&messages[sent_count]); sent_count++) {
        const struct skein_bytes *body = &messages[sent_count].body;
        if (body->count > socket->options.message_bytes_max ||
            bytes + body->count + MSG_FRAMING_BYTES > spare_bytes)
            break;
        uint8_t *at = start + bytes;
        bytes += FRAME_DATA_HEADER_BYTES + body->count;
        frame_put_data(at, FRAME_DATA, 0, 0, body->count);
        frame_copy(at + FRAME_DATA_HEADER_BYTES, body->data, body->count);
    }
    if (sent_count > 0)
        count_appended(peer, bytes, sent_count);
    peer->traffic.sent_count += sent_count;
    socket->stats.traffic.sent_count += sent_count;
    return sent_count;
}

static void
put_health_check(struct msg_peer *peer, uint32_t id, const char *text)
{
    uint8_t *frame = msg_peer_reserve(peer, FRAME_DATA_HEADER_BYTES + 4);
    if (!frame)
        return;
    frame_put_data(frame, FRAME_DATA, 0, id, 4);
    frame_copy(frame + FRAME_DATA_HEADER_BYTES, text, 4);
}

void
msg_native_put_ping(struct msg_peer *peer)
{
    put_health_check(peer, 0, "PING");
}

static void
put_filter(struct msg_peer *peer, bool add, const void *filter, size_t count, uint32_t sequence)
{
    const char *verb = add ? SUBSCRIBE : UNSUBSCRIBE;
    size_t topic_bytes = strlen(verb) + count;
    uint8_t *frame = msg_peer_reserve(peer, FRAME_TOPIC_HEADER_BYTES + topic_bytes);
    if (!frame)
        return;
    uint8_t *topic =
        frame_put_topic(frame, 0, topic_bytes, msg_stamp_us(peer->socket), sequence, 0);
    frame_copy(frame_copy(topic, verb, strlen(verb)), filter, count);
}

void
msg_native_put_filter(struct msg_peer *peer, bool add, const void *filter, size_t count)
{
    put_filter(peer, add, filter, count, 0);
}

void
msg_native_put_proxy_notice(struct msg_peer *peer)
{
    put_filter(peer, false, PROXY_FILTER, strlen(PROXY_FILTER), 0);
}

int
msg_native_greet(struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    bool asks = socket->pattern == SKEIN_MSG_REQ;
    if (!asks && socket->pattern != SKEIN_MSG_SUB) {
        /* The listener must be Skein, since msg-rs has no listener for this pattern. */
        msg_control_put_hello(peer);
        msg_peer_wake_writer(peer);
        return peer->error;
    }
    if (msg_peer_meet(peer, asks ? SKEIN_MSG_REP : SKEIN_MSG_PUB) < 0)
        return peer->error;
    if (peer->endpoint->options.no_extensions)
        return msg_peer_ready(peer);
    const char *filter = socket->options.prefix_topics ? OFFER_PREFIX_FILTER : OFFER_FILTER;
    peer->control.offered = true;
    if (asks)
        put_health_check(peer, OFFER_ID, "PING");
    else
        put_filter(peer, false, filter, strlen(filter), OFFER_TAKES_SHAPES);
    msg_peer_wake_writer(peer);
    /* A REQ that resends or has a routing id becomes ready only when the server has answered the
     * offer. The server needs this side's HELLO before the first request, to recognize repeated
     * requests or to learn the routing id. */
    bool needs_hello = socket->options.resend || msg_peer_own_routing_id(peer).count > 0;
    return asks && needs_hello ? peer->error : msg_peer_ready(peer);
}

/* ---- receiving ---- */

/* Handles the first frame of a dialer that may be msg-rs. **Returns** whether the frame was an
 * offer of Skein's extensions. */
static bool
on_first_frame(struct msg_peer *peer, const struct frame *frame, const uint8_t *body)
{
    bool asks = frame->type == FRAME_DATA;
    bool prefixes =
        !asks && equals(frame->topic, frame->topic_bytes, UNSUBSCRIBE OFFER_PREFIX_FILTER);
    bool offer =
        asks ? frame->id == OFFER_ID && equals(body, frame->body_bytes, "PING")
             : prefixes || equals(frame->topic, frame->topic_bytes, UNSUBSCRIBE OFFER_FILTER);
    bool agreed = offer && !peer->endpoint->options.no_extensions;
    peer->control.takes_last_word = agreed;
    if (msg_peer_meet(peer, asks ? SKEIN_MSG_REQ : SKEIN_MSG_SUB) < 0)
        return false;
    if (agreed) {
        peer->extended = true;
        peer->control.prefixes = prefixes;
        peer->control.takes_shapes = !asks && (frame->id & OFFER_TAKES_SHAPES);
        msg_control_put_hello(peer);
        msg_peer_wake_writer(peer);
    }
    return msg_peer_ready(peer) == 0 && peer->extended;
}

static void
on_filter(struct msg_peer *peer, const struct frame *frame)
{
    bool add = starts_with(frame->topic, frame->topic_bytes, SUBSCRIBE);
    if (frame->body_bytes > 0 ||
        (!add && !starts_with(frame->topic, frame->topic_bytes, UNSUBSCRIBE)))
        return; /* ignore the frame, as msg-rs does */
    size_t skip = strlen(add ? SUBSCRIBE : UNSUBSCRIBE), count = frame->topic_bytes - skip;
    enum topic_kind kind = peer->control.prefixes || count == 0 ? TOPIC_PREFIX : TOPIC_DOTTED;
    if (peer->extended && equals(frame->topic, frame->topic_bytes, UNSUBSCRIBE PROXY_FILTER))
        msg_publisher_on_proxy(peer);
    else
        msg_publisher_on_filter(peer, add, kind, frame->topic + skip, count);
    peer->control.filter_count++;
    msg_publisher_acknowledge(peer);
}

/* **Returns** whether the frame was a health check or its answer. */
static bool
on_health_check(struct msg_peer *peer, const struct frame *frame, const uint8_t *body)
{
    /* An idle Skein REQ may also send a health check, before it has seen the HELLO. Its id is 0,
     * which no request has. */
    if (peer->role == ROLE_ANSWER && (!peer->extended || frame->id == 0) &&
        equals(body, frame->body_bytes, "PING")) {
        put_health_check(peer, 0, "PONG");
        msg_peer_wake_writer(peer);
        return true;
    }
    if (peer->role != ROLE_ASK || frame->id != 0 || !equals(body, frame->body_bytes, "PONG"))
        return false;
    msg_control_on_pong(peer);
    peer->control.offer_declined = !peer->extended;
    if (peer->state == PEER_HANDSHAKE)
        (void)!msg_peer_ready(peer);
    msg_requests_pump(peer->socket);
    return true;
}

/* **Returns** whether the frame is a message for the application. */
static __attribute__((noinline)) bool
on_unusual(struct msg_peer *peer, const struct frame *frame, const uint8_t *body)
{
    if (frame->type == FRAME_CONTROL) {
        if (!peer->endpoint->place.listens || peer->state == PEER_HANDSHAKE || peer->extended)
            msg_control_on_frame(peer, frame, body);
        else
            msg_peer_fail(peer, -SKEIN_EPROTO,
                          "the peer sent a control frame without having offered extensions");
        return false;
    }
    if (peer->state == PEER_HANDSHAKE && peer->endpoint->place.listens &&
        on_first_frame(peer, frame, body))
        return false;
    if (peer->state == PEER_FAILED)
        return false;
    bool topical = peer->role == ROLE_PUBLISH || peer->role == ROLE_SUBSCRIBE;
    if ((frame->type == FRAME_TOPIC) != topical || peer->socket->pattern == SKEIN_MSG_PUSH) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a frame of another pattern");
        return false;
    }
    if (on_health_check(peer, frame, body))
        return false;
    if (peer->state == PEER_HANDSHAKE) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a message before its HELLO");
        return false;
    }
    if (peer->role == ROLE_PUBLISH)
        on_filter(peer, frame);
    return peer->role != ROLE_PUBLISH;
}

static int
split_parts(const struct skein_msg_socket *socket, struct skein_msg *message, size_t extra_bytes)
{
    const uint8_t *begin = message->body.data, *end = begin + message->body.count;
    size_t count = 0;
    for (const uint8_t *at = begin; at < end || count == 0; count++) {
        size_t left = (size_t)(end - at);
        if (left < PART_HEADER_BYTES || frame_load(at, 4) > left - PART_HEADER_BYTES)
            return -SKEIN_ECORRUPT;
        if (count == SKEIN_MSG_PART_COUNT_MAX)
            return -SKEIN_ETOOBIG;
        at += PART_HEADER_BYTES + frame_load(at, 4);
    }
    if (message->body.count - count * PART_HEADER_BYTES >
        socket->options.message_bytes_max + extra_bytes)
        return -SKEIN_ETOOBIG;
    if (!msg_parts_open(message, count))
        return -SKEIN_ENOMEM;
    message->body.data = begin + PART_HEADER_BYTES;
    message->body.count = frame_load(begin, 4);
    for (const uint8_t *at = message->body.data + message->body.count; at < end;) {
        size_t bytes = frame_load(at, 4);
        msg_parts_add(message, message->body.buf, at + PART_HEADER_BYTES, bytes);
        at += PART_HEADER_BYTES + bytes;
    }
    return 0;
}

static size_t
body_bytes_max(const struct msg_peer *peer, unsigned flags)
{
    return peer->socket->options.message_bytes_max +
           (flags & FRAME_FLAG_PARTS ? PART_HEADER_BYTES * SKEIN_MSG_PART_COUNT_MAX : 0);
}

static int
decode(struct msg_peer *peer, unsigned flags, struct skein_msg *message)
{
    unsigned kind = peer->extended ? flags & ~EXTENSION_FLAGS : flags;
    if (kind != COMPRESS_NONE) {
        struct skein_bytes plain;
        int decoded = compress_decode(kind, message->body.data, message->body.count,
                                      body_bytes_max(peer, flags), &plain);
        if (decoded < 0)
            return decoded == -SKEIN_EFORMAT ? -SKEIN_ECORRUPT : decoded;
        msg_unref(&message->body);
        message->body = plain;
        message->internal.queued_bytes = (uint32_t)(sizeof(*message) + plain.count);
    }
    if ((flags & FRAME_FLAG_ERROR) && (peer->role == ROLE_ASK || peer->role == ROLE_PLAIN))
        msg_error_attach(message, peer->control.error_code);
    if (peer->role == ROLE_SUBSCRIBE)
        message->flags |= (flags & FRAME_FLAG_IN_BODY ? SKEIN_MSG_TOPIC_IN_BODY : 0) |
                          (flags & FRAME_FLAG_EMPTY ? SKEIN_MSG_TOPIC_EMPTY : 0);
    size_t trace_bytes = flags & FRAME_FLAG_TRACE ? TRACE_CONTEXT_BYTES : 0;
    int rc = flags & FRAME_FLAG_PARTS ? split_parts(peer->socket, message, trace_bytes) : 0;
    return rc == 0 && trace_bytes ? msg_trace_detach(message) : rc;
}

/* Decodes the body. If that fails, only this message is dropped, and the connection continues.
 * **Returns** whether the body was decoded. */
static __attribute__((noinline)) bool
decode_or_drop(struct msg_peer *peer, const struct frame *frame, struct skein_msg *message)
{
    int rc = decode(peer, frame->flags, message);
    if (rc == 0)
        return true;
    msg_peer_refuse(peer, message,
                    rc == -SKEIN_ECORRUPT ? SKEIN_MSG_DROP_MALFORMED : SKEIN_MSG_DROP_TOO_BIG);
    if (rc == -SKEIN_ETOOBIG)
        msg_refuse(peer, REFUSAL_LIMIT, "a message: it exceeds message_bytes_max or 1,024 parts");
    else if (rc == -SKEIN_ENOMEM)
        msg_refuse(peer, REFUSAL_FULL, "a message: there is no memory to decode it");
    else
        msg_refuse(peer, REFUSAL_MALFORMED, "a message: it cannot be decoded");
    if (peer->role == ROLE_ASK)
        msg_requests_on_bad_reply(peer, frame->id, rc);
    else if (peer->role == ROLE_ANSWER)
        msg_replies_on_bad_request(peer, frame->id, rc);
    else if (peer->role == ROLE_SUBSCRIBE && peer->gap_count < UINT32_MAX)
        peer->gap_count++;
    return false;
}

static inline void
note_latency(struct msg_peer *peer, const struct frame *frame, uint64_t now_us)
{
    msg_stats_latency(peer, now_us > frame->stamp_us ? (now_us - frame->stamp_us) * 1000 : 0);
}

/* Takes over the reference of @body. */
static inline __attribute__((always_inline)) void
on_message(struct msg_peer *peer, const struct frame *frame, struct skein_bytes body,
           uint64_t now_us)
{
    peer->control.read_count++;
    if (peer->role == ROLE_SUBSCRIBE && peer->extended) {
        if (MSG_UNLIKELY(frame->id != peer->sequence))
            msg_subscriber_on_sequence(peer, frame->id);
        peer->sequence++;
    }
    struct skein_msg *message = msg_inbox_begin(peer->lane, body);
    if (MSG_UNLIKELY(peer->sender.deadline_ns != 0)) {
        message->deadline_ns = peer->sender.deadline_ns;
        peer->sender.deadline_ns = 0;
    }
    if (MSG_UNLIKELY(frame->flags != 0)) {
        struct frame copy = *frame; /* passing a copy lets the caller's frame stay in registers */
        if (!decode_or_drop(peer, &copy, message))
            return;
    }
    if (peer->role == ROLE_PLAIN) {
        msg_peer_commit(peer, message);
    } else if (peer->role == ROLE_SUBSCRIBE) {
        message->topic = msg_view(peer->input.buffer.buf, frame->topic, frame->topic_bytes);
        note_latency(peer, frame, now_us);
        msg_subscriber_deliver(peer, message);
    } else if (peer->role == ROLE_ASK) {
        msg_requests_on_reply(peer, message, frame->id);
    } else {
        message->internal.route_bytes_or_id = frame->id;
        if (MSG_UNLIKELY(peer->control.resends))
            msg_replies_on_resendable(peer, message);
        else
            msg_peer_commit(peer, message);
    }
}

static inline __attribute__((always_inline)) void
on_frame(struct msg_peer *peer, const struct frame *frame, struct skein_bytes_buf *buf,
         const uint8_t *body, uint64_t now_us)
{
    bool usual = peer->state == PEER_READY && frame->body_bytes != 4 &&
                 frame->type == (peer->role == ROLE_SUBSCRIBE ? FRAME_TOPIC : FRAME_DATA) &&
                 peer->role != ROLE_PUBLISH && peer->socket->pattern != SKEIN_MSG_PUSH;
    if (MSG_UNLIKELY(!usual)) {
        struct frame copy = *frame;
        if (!on_unusual(peer, &copy, body))
            return;
    }
    on_message(peer, frame, msg_view(buf, body, frame->body_bytes), now_us);
}

static __attribute__((cold)) void
on_bad_header(struct msg_peer *peer, uint8_t type, uint64_t body_bytes)
{
    if (type == FRAME_DATA || type == FRAME_TOPIC)
        msg_peer_too_big(peer, body_bytes);
    else if (type == FRAME_TOKEN)
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a token frame; it may require a token");
    else if (type == 0x00 || type == 0xff)
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer seems to speak the %s dialect",
                      type == 0 ? "sp" : "zmtp");
    else
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a malformed frame of type 0x%02x", type);
}

/* Whether on_frame would only add the next plain message to the peer's lane, and count it. */
static inline bool
may_take_run(const struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    if (peer->role == ROLE_SUBSCRIBE && (!peer->extended || peer->gap_count || peer->next_flags ||
                                         socket->options.authorize || peer->source.is_announced))
        return false;
    return peer->state == PEER_READY && socket->pattern != SKEIN_MSG_PUSH &&
           !peer->control.resends && peer->sender.deadline_ns == 0 && peer->lane->count > 0 &&
           !peer->lane->conflates && list_is_empty(&socket->inbox.readable.waiters) &&
           msg_peer_may_read(peer);
}

/* Delivers the complete plain messages at the start of the input as on_frame would, but checks the
 * peer's state and updates the counters only once. Any other frame is left to the caller. */
static inline __attribute__((always_inline)) void
take_run_as(struct msg_peer *peer, enum msg_role role, uint64_t now_us)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_input *input = &peer->input;
    struct msg_lane *lane = peer->lane;
    uint64_t spare_bytes =
        msg_min(peer->recv_bytes_max - peer->traffic.recv_queue_bytes,
                socket->partials.inbox_bytes_max - socket->stats.traffic.recv_queue_bytes);
    uint64_t bytes = 0, count = 0;
    uint8_t *at = input->at;
    for (; bytes < spare_bytes && lane->count < lane->capacity; count++, lane->count++) {
        struct frame frame = {0};
        size_t left_bytes = (size_t)(input->end - at);
        if (left_bytes == 0 || *at != (role == ROLE_SUBSCRIBE ? FRAME_TOPIC : FRAME_DATA) ||
            frame_parse_msg(at, left_bytes, &frame) != FRAME_PARSED || frame.flags != 0 ||
            frame.body_bytes > body_bytes_max(peer, 0) ||
            frame.header_bytes + frame.body_bytes > left_bytes ||
            (role == ROLE_ANSWER && frame.body_bytes == 4) ||
            (role == ROLE_SUBSCRIBE && frame.id != peer->sequence))
            break;
        struct skein_bytes_buf *buf = input->buffer.buf;
        struct skein_msg *message =
            msg_inbox_begin(lane, msg_view(buf, at + frame.header_bytes, frame.body_bytes));
        message->peer = peer->id;
        message->identity = &peer->identity;
        if (role == ROLE_ANSWER)
            message->internal.route_bytes_or_id = frame.id;
        if (role == ROLE_SUBSCRIBE) {
            peer->sequence++;
            message->topic = msg_view(buf, frame.topic, frame.topic_bytes);
            message->internal.queued_bytes += (uint32_t)frame.topic_bytes;
            note_latency(peer, &frame, now_us);
        }
        bytes += message->internal.queued_bytes;
        input->message_bytes = frame.header_bytes + frame.body_bytes;
        at += input->message_bytes;
    }
    input->at = at;
    peer->refs += count;
    peer->control.read_count += count;
    peer->traffic.received_count += count;
    peer->traffic.recv_queue_bytes += bytes;
    socket->stats.traffic.received_count += count;
    socket->stats.traffic.recv_queue_bytes += bytes;
    socket->inbox.count += count;
}

/* Passes the role as a constant, so that the compiler makes a separate loop for each role, without
 * checks of the role inside it. */
static __attribute__((noinline)) void
take_run(struct msg_peer *peer, uint64_t now_us)
{
    if (peer->role == ROLE_PLAIN)
        take_run_as(peer, ROLE_PLAIN, now_us);
    else if (peer->role == ROLE_ANSWER)
        take_run_as(peer, ROLE_ANSWER, now_us);
    else if (peer->role == ROLE_SUBSCRIBE)
        take_run_as(peer, ROLE_SUBSCRIBE, now_us);
}

void
msg_native_consume(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    uint64_t now_us = peer->role == ROLE_SUBSCRIBE ? msg_stamp_us(peer->socket) : 0;
    input->need_bytes = 0;
    while (peer->state != PEER_FAILED && msg_peer_may_read(peer)) {
        struct frame frame = {0};
        const uint8_t *at = input->at;
        size_t count = (size_t)((uintptr_t)input->end - (uintptr_t)at);
        enum frame_result result = frame_parse_msg(at, count, &frame);
        if (MSG_UNLIKELY(result == FRAME_MALFORMED ||
                         frame.body_bytes > (frame.type == FRAME_CONTROL
                                                 ? CONTROL_BYTES_MAX
                                                 : body_bytes_max(peer, frame.flags)))) {
            on_bad_header(peer, frame.type, frame.body_bytes);
            return;
        }
        size_t bytes = frame.header_bytes + frame.body_bytes;
        if (count < bytes) {
            input->need_bytes = bytes;
            input->body_offset = frame.flags == 0 ? frame.header_bytes : 0;
            return;
        }
        input->at += bytes;
        input->message_bytes = bytes;
        on_frame(peer, &frame, input->buffer.buf, at + frame.header_bytes, now_us);
        if (peer->role != ROLE_ASK && frame.flags == 0 && count > bytes && may_take_run(peer))
            take_run(peer, now_us);
    }
}

bool
msg_native_consume_split(struct msg_peer *peer, struct skein_bytes body)
{
    struct msg_input *input = &peer->input;
    struct frame frame = {0};
    size_t count = (size_t)(input->end - input->at);
    if (frame_parse_msg(input->at, count, &frame) != FRAME_PARSED || frame.header_bytes != count ||
        frame.body_bytes != body.count)
        return false;
    input->at = input->end;
    on_frame(peer, &frame, body.buf, body.data, msg_stamp_us(peer->socket));
    msg_unref(&body);
    return true;
}
