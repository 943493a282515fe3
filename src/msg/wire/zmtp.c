/* SPDX-License-Identifier: Apache-2.0 */
/* The frames of ZMTP 3.0 and 3.1 after the handshake, plain or encrypted with CURVE. */
#include "base/mem.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

/* How far a received message may exceed message_bytes_max, to allow for its envelope or topic. */
#define ENVELOPE_BYTES_MAX ((size_t)66 << 10)
#define PING_CONTEXT_BYTES_MAX 16

/* ---- sending ---- */

static size_t
frame_bytes(const struct msg_peer *peer, size_t payload_bytes)
{
    size_t body_bytes = payload_bytes + (peer->zmtp->encrypted ? CURVE_OVERHEAD_BYTES : 0);
    return frame_zmtp_header_bytes(body_bytes) + body_bytes;
}

/* Writes one frame of @head and @tail. **Returns** the position after it. */
static uint8_t *
put_joined(struct msg_peer *peer, uint8_t *at, unsigned flags, struct skein_bytes head,
           struct skein_bytes tail)
{
    size_t count = head.count + tail.count;
    bool encrypted = peer->zmtp->encrypted;
    size_t overhead = encrypted ? CURVE_OVERHEAD_BYTES : 0;
    uint8_t *body = frame_put_zmtp(at, encrypted ? 0 : flags, overhead + count);
    at = frame_copy(frame_copy(body + overhead, head.data, head.count), tail.data, tail.count);
    if (encrypted)
        curve_seal(&peer->zmtp->curve,
                   (flags & ZMTP_FLAG_MORE ? CURVE_FLAG_MORE : 0) |
                       (flags & ZMTP_FLAG_COMMAND ? CURVE_FLAG_COMMAND : 0),
                   body, count);
    return at;
}

static uint8_t *
put_part(struct msg_peer *peer, uint8_t *at, bool more, struct skein_bytes part)
{
    return put_joined(peer, at, more ? ZMTP_FLAG_MORE : 0, part, (struct skein_bytes){0});
}

/* A frame that has been received, and decrypted if need be. */
struct part {
    struct skein_bytes bytes; /* borrowed */
    unsigned flags;
};

/* Returns the next message part at *@at and advances past it, skipping command frames. The bytes
 * must already be known to hold valid frames. */
static struct part
next_part(const struct msg_peer *peer, const uint8_t **at)
{
    struct part part;
    do {
        struct frame frame = {0};
        frame_parse_zmtp(*at, SIZE_MAX, &frame);
        size_t overhead = peer->zmtp->encrypted ? CURVE_OVERHEAD_BYTES : 0;
        part.bytes = (struct skein_bytes){.data = *at + frame.header_bytes + overhead,
                                          .count = frame.body_bytes - overhead};
        part.flags = frame.flags;
        *at += frame.header_bytes + frame.body_bytes;
    } while (part.flags & ZMTP_FLAG_COMMAND);
    return part;
}

bool
msg_zmtp_route_is_valid(const struct msg_peer *peer, const uint8_t *route, size_t route_bytes)
{
    size_t overhead = peer->zmtp->encrypted ? CURVE_OVERHEAD_BYTES : 0, count = 0;
    struct frame frame = {0};
    for (size_t at = 0; at < route_bytes; at += frame.header_bytes + frame.body_bytes) {
        if (frame_parse_zmtp(route + at, route_bytes - at, &frame) != FRAME_PARSED ||
            frame.body_bytes < overhead || frame.body_bytes > route_bytes - at - frame.header_bytes)
            return false;
        count += !(frame.flags & ZMTP_FLAG_COMMAND);
    }
    return count <= MSG_ENVELOPE_PART_COUNT_MAX && !(frame.flags & ZMTP_FLAG_COMMAND) &&
           frame.body_bytes == overhead;
}

size_t
msg_zmtp_route_split(const struct msg_peer *peer, const uint8_t *route, size_t route_bytes,
                     struct skein_bytes out_parts[MSG_ENVELOPE_PART_COUNT_MAX])
{
    size_t count = 0;
    for (const uint8_t *at = route; (uintptr_t)at - (uintptr_t)route < route_bytes;)
        out_parts[count++] = next_part(peer, &at).bytes;
    return count;
}

/* Encodes @parts as a route, in the layout of received frames. On an encrypted connection, each
 * frame therefore has unused space for the CURVE overhead before its payload. */
struct skein_bytes
msg_zmtp_route_join(const struct msg_peer *peer, const struct skein_bytes *parts, size_t count)
{
    size_t overhead = peer->zmtp->encrypted ? CURVE_OVERHEAD_BYTES : 0, bytes = 0;
    for (size_t i = 0; i < count; i++)
        bytes += frame_bytes(peer, parts[i].count);
    struct skein_bytes route = msg_buffer_alloc(peer->queue.buffers, bytes);
    uint8_t *at = msg_writable(route);
    for (size_t i = 0; route.buf && i < count; i++) {
        at = frame_put_zmtp(at, ZMTP_FLAG_MORE, overhead + parts[i].count);
        at = frame_copy(at + overhead, parts[i].data, parts[i].count);
    }
    route.count = bytes;
    return route;
}

/* Fills @out_frames with the envelope or topic frames that precede the body. **Returns** their
 * number. */
static size_t
list_envelope(const struct msg_peer *peer, const struct msg_outgoing *out, uint8_t id[4],
              struct skein_bytes *out_frames)
{
    const struct skein_msg *message = out->message;
    size_t count = 0;
    if (peer->role == ROLE_ASK) { /* as ZMQ_REQ_CORRELATE does */
        frame_store(id, out->id, 4);
        out_frames[count++] = skein_bytes_static(id, 4);
        out_frames[count++] = (struct skein_bytes){0};
    } else if (peer->role == ROLE_ANSWER) {
        count = msg_zmtp_route_split(peer, out->route, out->id, out_frames);
    } else if (peer->role == ROLE_PUBLISH && msg_topic_is_separate(message)) {
        out_frames[count++] = message->topic;
    }
    return count;
}

int
msg_zmtp_put(struct msg_peer *peer, const struct msg_outgoing *out)
{
    static const struct skein_bytes nothing;
    const struct skein_msg *message = out->message;
    uint8_t id[4];
    struct skein_bytes envelope[MSG_ENVELOPE_PART_COUNT_MAX];
    size_t count = list_envelope(peer, out, id, envelope);
    bool simple = message->part_count == 0 && !peer->zmtp->encrypted;
    size_t bytes = frame_bytes(peer, message->body.count) - (simple ? message->body.count : 0);
    for (size_t i = 0; i < count; i++)
        bytes += frame_bytes(peer, envelope[i].count);
    for (uint32_t i = 0; i < message->part_count; i++)
        bytes += frame_bytes(peer, message->parts[i].count);
    /* Encryption works in place, so the parts must be copied into the queue and cannot be
     * shared. */
    bool sealed = peer->zmtp->encrypted;
    uint8_t *at;
    if (simple || sealed)
        at = msg_peer_append(peer, bytes, simple ? &message->body : &nothing, true);
    else
        at = msg_parts_begin(peer, message, bytes - msg_payload_bytes(message));
    if (!at)
        return -SKEIN_ENOMEM;
    for (size_t i = 0; i < count; i++)
        at = put_part(peer, at, true, envelope[i]);
    if (simple) {
        frame_put_zmtp(at, 0, message->body.count);
        return 0;
    }
    for (uint32_t i = 0; i <= message->part_count; i++) {
        struct skein_bytes part = msg_part_at(message, i);
        bool more = i < message->part_count;
        if (sealed) {
            at = put_part(peer, at, more, part);
        } else {
            at = frame_put_zmtp(at, more ? ZMTP_FLAG_MORE : 0, part.count);
            at = msg_parts_put(peer, at, message, i);
        }
    }
    msg_parts_end(peer, at);
    return 0;
}

static void
put_control(struct msg_peer *peer, unsigned flags, const char *head, size_t head_bytes,
            struct skein_bytes tail)
{
    uint8_t *at = msg_peer_reserve(peer, frame_bytes(peer, head_bytes + tail.count));
    if (at)
        put_joined(peer, at, flags, skein_bytes_static(head, head_bytes), tail);
}

void
msg_zmtp_put_filter(struct msg_peer *peer, bool add, const void *prefix, size_t count)
{
    const char *command = add ? "\x09SUBSCRIBE" : "\006CANCEL";
    struct skein_bytes tail = skein_bytes_static(prefix, count);
    if (peer->zmtp->has_commands)
        put_control(peer, ZMTP_FLAG_COMMAND, command, strlen(command), tail);
    else
        put_control(peer, 0, add ? "\1" : "\0", 1, tail);
}

void
msg_zmtp_put_ping(struct msg_peer *peer)
{
    put_control(peer, ZMTP_FLAG_COMMAND, "\4PING\0\0", 7, (struct skein_bytes){0});
}

/* ---- receiving ---- */

/* If @command has this name, removes the name from it. */
static bool
take_name(struct skein_bytes *command, const char *name)
{
    size_t count = strlen(name);
    if (command->count <= count || command->data[0] != count ||
        memcmp(command->data + 1, name, count) != 0)
        return false;
    *command = skein_bytes_static(command->data + 1 + count, command->count - 1 - count);
    return true;
}

static void
on_command(struct msg_peer *peer, struct skein_bytes command)
{
    if (take_name(&command, "PING")) {
        /* Send no PONG if the peer's send queue is full. The queued data will show the peer that
         * this side is alive. */
        if (command.count < 2 || !msg_peer_has_room(peer, MSG_FRAMING_BYTES))
            return;
        size_t count = msg_min(command.count - 2, PING_CONTEXT_BYTES_MAX);
        put_control(peer, ZMTP_FLAG_COMMAND, "\4PONG", 5,
                    skein_bytes_static(command.data + 2, count));
        msg_peer_wake_writer(peer);
    } else if (take_name(&command, "PONG")) {
        msg_control_on_pong(peer);
    } else if (take_name(&command, "ERROR")) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent an ERROR command");
    } else if (peer->role == ROLE_PUBLISH) {
        bool add = take_name(&command, "SUBSCRIBE");
        if (add || take_name(&command, "CANCEL"))
            msg_publisher_on_filter(peer, add, TOPIC_PREFIX, command.data, command.count);
    }
}

/* Skips the envelope, including its empty delimiter. **Returns** the number of skipped parts; 0 if
 * there is no delimiter, or no body after it. */
static size_t
skip_envelope(const struct msg_peer *peer, const uint8_t **at, size_t part_count)
{
    for (size_t count = 1; count < part_count && count <= MSG_ENVELOPE_PART_COUNT_MAX; count++)
        if (next_part(peer, at).bytes.count == 0)
            return count;
    return 0;
}

static void
on_too_many_parts(struct msg_peer *peer)
{
    msg_peer_count_drop(peer, SKEIN_MSG_DROP_TOO_BIG, 1);
    msg_peer_fail(peer, -SKEIN_ETOOBIG, "the peer sent a message of more than %d parts",
                  SKEIN_MSG_PART_COUNT_MAX);
}

/* Builds the message from its last @part_count parts. **Returns** NULL if the peer has failed. */
static struct skein_msg *
begin_message(struct msg_peer *peer, const uint8_t *at, size_t part_count)
{
    const struct msg_input *input = &peer->input;
    const struct skein_bytes last_run = {input->buffer.buf, input->at, peer->zmtp->scanned_bytes};
    struct skein_bytes run = input->run_count > 0 ? input->runs[0] : last_run;
    struct skein_bytes body = next_part(peer, &at).bytes;
    struct skein_msg *message =
        msg_inbox_begin(peer->lane, msg_view(run.buf, body.data, body.count));
    if (part_count > 1 && !msg_parts_open(message, part_count - 1)) {
        skein_msg_release(message, 1);
        msg_peer_fail(peer, -SKEIN_ENOMEM, NULL);
        return NULL;
    }
    for (size_t i = 1, run_index = 0; i < part_count; i++) {
        if (at == run.data + run.count) {
            run = ++run_index < input->run_count ? input->runs[run_index] : last_run;
            at = run.data;
        }
        struct skein_bytes part = next_part(peer, &at).bytes;
        msg_parts_add(message, run.buf, part.data, part.count);
    }
    size_t bytes = msg_payload_bytes(message);
    if (bytes <= peer->socket->options.message_bytes_max && part_count <= SKEIN_MSG_PART_COUNT_MAX)
        return message;
    skein_msg_release(message, 1);
    if (part_count > SKEIN_MSG_PART_COUNT_MAX)
        on_too_many_parts(peer);
    else
        msg_peer_too_big(peer, bytes);
    return NULL;
}

static void
on_message(struct msg_peer *peer, const uint8_t *begin, size_t part_count)
{
    const uint8_t *at = begin, *second = begin;
    struct skein_bytes first = next_part(peer, &second).bytes;
    size_t skipped = 0;
    if (peer->role == ROLE_PUBLISH && first.count > 0 && first.data[0] <= 1) { /* as in ZMTP 3.0 */
        msg_publisher_on_filter(peer, first.data[0], TOPIC_PREFIX, first.data + 1, first.count - 1);
        return;
    }
    if (peer->role == ROLE_PUBLISH && !peer->socket->is_xpub_or_xsub) {
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_FILTERED, 1);
        return;
    }
    if (peer->socket->pattern == SKEIN_MSG_PUSH) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a message, but may only receive");
        return;
    }
    if (peer->role == ROLE_ASK || peer->role == ROLE_ANSWER) {
        skipped = skip_envelope(peer, &at, part_count);
        if (skipped == 0 || (peer->role == ROLE_ASK && (skipped != 2 || first.count != 4))) {
            msg_peer_count_drop(peer, SKEIN_MSG_DROP_MALFORMED, 1);
            msg_refuse(peer, REFUSAL_MALFORMED,
                       "a message: its envelope is missing, malformed or above 32 parts");
            return;
        }
    } else if (peer->role == ROLE_SUBSCRIBE && part_count > 1) {
        at = second;
        skipped = 1;
    }
    struct skein_msg *message = begin_message(peer, at, part_count - skipped);
    if (!message)
        return;
    if (peer->role == ROLE_ASK) {
        msg_requests_on_reply(peer, message, (uint32_t)frame_load(first.data, 4));
    } else if (peer->role == ROLE_SUBSCRIBE) {
        if (skipped > 0)
            message->topic = msg_view(message->body.buf, first.data, first.count);
        if (skipped > 0 && first.count == 0)
            message->flags = SKEIN_MSG_TOPIC_EMPTY;
        msg_subscriber_on_unfiltered(peer, message, skipped > 0);
    } else {
        message->internal.route = begin;
        message->internal.route_bytes_or_id = (uint32_t)(at - begin);
        message->internal.queued_bytes += (uint32_t)(at - begin);
        msg_peer_commit(peer, message);
    }
}

/* Decrypts a frame in place, and writes the decrypted flags into its header, so that it can later
 * be parsed without the key. **Returns** the flags, or the error with which the peer has failed. */
static int
open_frame(struct msg_peer *peer, uint8_t *at, const struct frame *frame)
{
    int flags = curve_open(&peer->zmtp->curve, at + frame->header_bytes, frame->body_bytes);
    if (flags < 0)
        return msg_peer_fail(peer, flags, "the peer sent a forged or replayed CURVE frame");
    *at =
        (uint8_t)((frame->flags & ZMTP_FLAG_LONG) | (flags & CURVE_FLAG_MORE ? ZMTP_FLAG_MORE : 0) |
                  (flags & CURVE_FLAG_COMMAND ? ZMTP_FLAG_COMMAND : 0));
    return *at;
}

/* Whether the first @part_count parts at the input include the body. */
static bool
has_body(const struct msg_peer *peer, size_t part_count)
{
    const uint8_t *at = peer->input.at;
    if (peer->role == ROLE_ASK || peer->role == ROLE_ANSWER)
        return skip_envelope(peer, &at, part_count) > 0;
    return part_count > (peer->role == ROLE_SUBSCRIBE ? 1 : 0);
}

/* Sets the complete parts of an unfinished message aside as a "run", so that they need not be
 * copied if the next part requires another buffer. ZMTP does not announce a message's total size,
 * so the buffer cannot be sized in advance. The first run always includes envelope, topic and
 * body. */
static void
end_run(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    size_t bytes = peer->zmtp->scanned_bytes;
    if (input->run_count == 0 && !has_body(peer, peer->zmtp->part_count))
        return;
    mem_grow(&input->runs, &input->run_capacity, input->run_count, sizeof(input->runs[0]));
    input->runs[input->run_count++] = msg_view(input->buffer.buf, input->at, bytes);
    input->run_bytes += bytes;
    input->at += bytes;
    input->message_bytes = bytes;
    peer->zmtp->scanned_bytes = 0;
}

/* **Returns** msg_input.body_offset for an incomplete @frame. */
static size_t
body_offset_of(const struct msg_peer *peer, const struct frame *frame)
{
    const struct msg_zmtp *zmtp = peer->zmtp;
    if (frame->flags != ZMTP_FLAG_LONG || zmtp->encrypted || peer->input.run_count > 0 ||
        has_body(peer, zmtp->part_count) || !has_body(peer, zmtp->part_count + 1))
        return 0;
    return zmtp->scanned_bytes + frame->header_bytes;
}

/* Parses the next frame, and delivers the message if that frame is its last part. Earlier parts
 * stay in the input until then, and commands may come between them. **Returns** whether a complete
 * frame was handled. */
static bool
scan_frame(struct msg_peer *peer)
{
    struct msg_input *input = &peer->input;
    struct msg_zmtp *zmtp = peer->zmtp;
    size_t count = (size_t)((uintptr_t)input->end - (uintptr_t)input->at) - zmtp->scanned_bytes;
    uint8_t *at = count > 0 ? input->at + zmtp->scanned_bytes : NULL;
    size_t bytes_max = peer->socket->options.message_bytes_max + ENVELOPE_BYTES_MAX +
                       (size_t)MSG_FRAMING_BYTES * zmtp->part_count;
    struct frame frame = {0};
    if (frame_parse_zmtp(at, count, &frame) == FRAME_MALFORMED) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a ZMTP frame with unknown flags");
        return false;
    }
    uint64_t total_bytes = input->run_bytes + zmtp->scanned_bytes + frame.body_bytes;
    if (frame.body_bytes > bytes_max || total_bytes > bytes_max) {
        msg_peer_too_big(peer, msg_max(frame.body_bytes, total_bytes));
        return false;
    }
    size_t bytes = frame.header_bytes + frame.body_bytes;
    if (count < bytes) {
        input->need_bytes = zmtp->scanned_bytes + bytes;
        input->body_offset = body_offset_of(peer, &frame);
        return false;
    }
    int flags = zmtp->encrypted ? open_frame(peer, at, &frame) : frame.flags;
    if (flags < 0)
        return false;
    zmtp->scanned_bytes += bytes;
    if (flags & ZMTP_FLAG_COMMAND) {
        size_t skip = frame.header_bytes + (zmtp->encrypted ? CURVE_OVERHEAD_BYTES : 0);
        on_command(peer, skein_bytes_static(at + skip, bytes - skip));
        if (zmtp->part_count > 0)
            return true;
    } else if (++zmtp->part_count > SKEIN_MSG_PART_COUNT_MAX + MSG_ENVELOPE_PART_COUNT_MAX) {
        on_too_many_parts(peer);
        return false;
    } else if (flags & ZMTP_FLAG_MORE) {
        if (zmtp->scanned_bytes >= MSG_BULK_BYTES)
            end_run(peer);
        return true;
    } else if (MSG_UNLIKELY(input->run_count > 0)) {
        on_message(peer, input->runs[0].data, zmtp->part_count);
        msg_input_drop_runs(input);
    } else {
        on_message(peer, input->at, zmtp->part_count);
    }
    input->at += zmtp->scanned_bytes;
    input->message_bytes = zmtp->scanned_bytes;
    zmtp->scanned_bytes = zmtp->part_count = 0;
    return true;
}

void
msg_zmtp_consume(struct msg_peer *peer)
{
    peer->input.need_bytes = 0;
    while (peer->state != PEER_FAILED && msg_peer_may_read(peer) && scan_frame(peer))
        continue;
}
