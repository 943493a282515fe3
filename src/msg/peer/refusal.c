/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/refusal.h"

#include <errno.h>
#include <stdio.h>

#include "base/callback.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

#define REASON_MASK 0xffu
#define FLAG_SUBSCRIPTION 0x100u
#define FLAG_FINAL 0x200u
#define FLAG_FILTER_CUT 0x400u

#define WHY_BYTES_MAX 200
#define FILTER_BYTES_MAX 2048
#define QUOTED_FILTER_BYTES 48
#define LAST_WRITE_NS (100 * MS_NS)
/* Repeated refusals take only this fraction of a send queue, so that they displace no messages. */
#define QUEUE_DIVISOR 16

static const int errors[REFUSAL_COUNT] = {
    [REFUSAL_OTHER] = -ECONNABORTED,  [REFUSAL_DENIED] = -EACCES,
    [REFUSAL_LIMIT] = -SKEIN_ETOOBIG, [REFUSAL_MALFORMED] = -SKEIN_EINVALID,
    [REFUSAL_FULL] = -ENOBUFS,        [REFUSAL_PATTERN] = -EPROTOTYPE};

/* Makes @bytes safe to print, because filters and reasons come from peers and end up in logs and on
 * terminals. */
static const char *
printable(struct skein_bytes bytes, char *out_text, size_t capacity)
{
    size_t count = msg_min(bytes.count, capacity - 1);
    for (size_t i = 0; i < count; i++)
        out_text[i] = (char)(bytes.data[i] >= ' ' && bytes.data[i] <= '~' ? bytes.data[i] : '?');
    out_text[count] = '\0';
    return out_text;
}

/* ---- telling the application ---- */

static bool
is_news(struct msg_recent_refusals *recent, enum msg_refusal reason)
{
    uint64_t now_ns = skein_coarse_now_ns();
    if (now_ns >= recent->until_ns)
        *recent = (struct msg_recent_refusals){.until_ns = now_ns + SECOND_NS};
    bool news = !(recent->reason_mask & 1u << reason);
    recent->reason_mask |= 1u << reason;
    return news;
}

/* Reports a refusal to the application. @filter is NULL unless a subscription was refused.
 * **Returns** whether an event was raised, which happens at most once a second for each reason. */
static bool
report(struct msg_peer *peer, const char *verb, enum msg_refusal reason,
       const struct skein_bytes *filter, const char *why)
{
    char text[MSG_ERROR_BYTES], quoted[QUOTED_FILTER_BYTES];
    if (filter)
        snprintf(text, sizeof(text), "%s the subscription \"%s\": %s", verb,
                 printable(*filter, quoted, sizeof(quoted)), why);
    else
        snprintf(text, sizeof(text), "%s %s", verb, why);
    bool news = is_news(&peer->refusals, reason);
    if (news)
        msg_peer_report(peer, SKEIN_MSG_REFUSED, errors[reason], text);
    else
        msg_peer_note_error(peer, text);
    return news;
}

void
msg_refuse_own(struct skein_msg_socket *socket, enum msg_refusal reason, const char *why)
{
    msg_socket_note_error(socket, why);
    struct skein_msg_event event = {
        .kind = SKEIN_MSG_REFUSED, .endpoint = -1, .error = errors[reason], .text = why};
    if (is_news(&socket->refusals, reason) && socket->options.on_event)
        CALLBACK(socket->options.on_event(socket->options.arg, &event));
}

/* ---- telling the peer ---- */

static size_t
frame_bytes(const char *why, struct skein_bytes filter)
{
    return FRAME_DATA_HEADER_BYTES + 1 + strnlen(why, WHY_BYTES_MAX) + filter.count;
}

static void
encode(uint8_t *frame, uint32_t flags, const char *why, struct skein_bytes filter)
{
    size_t why_bytes = strnlen(why, WHY_BYTES_MAX);
    frame_put_data(frame, FRAME_CONTROL, CONTROL_REFUSAL, flags, 1 + why_bytes + filter.count);
    uint8_t *at = frame_store(frame + FRAME_DATA_HEADER_BYTES, why_bytes, 1);
    frame_copy(frame_copy(at, why, why_bytes), filter.data, filter.count);
}

static void
tell(struct msg_peer *peer, uint32_t flags, const char *why, struct skein_bytes filter)
{
    /* The first refusal for each reason is sent even if the queue is full. */
    unsigned bit = 1u << (flags & REASON_MASK);
    size_t bytes_max = peer->socket->options.peer_send_bytes_max / QUEUE_DIVISOR;
    if (!peer->extended || !peer->control.hello_sent ||
        ((peer->control.told_mask & bit) && peer->traffic.send_queue_bytes > bytes_max))
        return;
    peer->control.told_mask |= bit;
    if (filter.count > FILTER_BYTES_MAX) {
        filter.count = FILTER_BYTES_MAX;
        flags |= FLAG_FILTER_CUT;
    }
    uint8_t *frame = msg_peer_reserve(peer, frame_bytes(why, filter));
    if (frame)
        encode(frame, flags, why, filter);
    msg_peer_wake_writer(peer);
}

void
msg_refuse(struct msg_peer *peer, enum msg_refusal reason, const char *why)
{
    if (report(peer, "refused", reason, NULL, why))
        tell(peer, reason, why, (struct skein_bytes){0});
}

void
msg_refuse_subscription(struct msg_peer *peer, enum msg_refusal reason, struct skein_bytes filter,
                        const char *why)
{
    peer->socket->stats.denied_count++;
    peer->control.denied_count++;
    report(peer, "refused", reason, &filter, why);
    /* Tell the peer of each refused subscription, not just one per second, so that a proxy can pass
     * each refusal on to its subscriber. */
    tell(peer, reason | FLAG_SUBSCRIPTION, why, filter);
    msg_control_send_status(peer);
}

static enum msg_refusal
final_reason_of(int error)
{
    switch (error) {
    case -SKEIN_ETOOBIG:
        return REFUSAL_LIMIT;
    case -SKEIN_EBUSY:
    case -ENOBUFS:
        return REFUSAL_FULL;
    case -EPROTOTYPE:
        return REFUSAL_PATTERN;
    default:
        return REFUSAL_OTHER;
    }
}

void
msg_refusal_write_last(struct msg_peer *peer)
{
    static const struct skein_bytes no_filter;
    enum msg_refusal reason = final_reason_of(peer->error);
    if (reason == REFUSAL_OTHER || !peer->why || !peer->control.takes_last_word ||
        peer->within_frame || peer->shut_down)
        return;
    uint8_t frame[FRAME_DATA_HEADER_BYTES + 1 + WHY_BYTES_MAX];
    struct iovec iov = {frame, frame_bytes(peer->why, no_filter)};
    encode(frame, reason | FLAG_FINAL, peer->why, no_filter);
    skein_shield(true); /* msg_peer_fail has cancelled this fiber */
    (void)!skein_stream_writev(peer->stream, &iov, 1, skein_deadline_in(LAST_WRITE_NS));
    skein_shield(false);
}

/* ---- hearing from the peer ---- */

void
msg_refusal_on_frame(struct msg_peer *peer, uint32_t flags, struct skein_bytes body)
{
    if (body.count == 0 || body.data[0] >= body.count) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer sent a malformed REFUSAL");
        return;
    }
    enum msg_refusal reason = REFUSAL_OTHER;
    if ((flags & REASON_MASK) < REFUSAL_COUNT)
        reason = flags & REASON_MASK;
    char why[WHY_BYTES_MAX + 1];
    size_t why_bytes = body.data[0];
    printable(skein_bytes_static(body.data + 1, why_bytes), why, sizeof(why));
    struct skein_bytes filter =
        skein_bytes_static(body.data + 1 + why_bytes, body.count - 1 - why_bytes);
    if ((flags & FLAG_FINAL) || peer->state == PEER_HANDSHAKE) {
        peer->control.takes_last_word = false;
        msg_peer_fail(peer, errors[reason], "the other side ended the connection, saying \"%s\"",
                      why);
    } else if ((flags & FLAG_SUBSCRIPTION) && peer->role == ROLE_SUBSCRIBE) {
        peer->control.filter_error = errors[reason];
        report(peer, "the publisher refused", reason, &filter, why);
        if (!(flags & FLAG_FILTER_CUT))
            msg_xsub_on_refusal(peer->socket, reason, filter, why);
    } else {
        report(peer, "the peer refused", reason, NULL, why);
    }
}
