/* SPDX-License-Identifier: Apache-2.0 */
/* The calls that send, and the patterns that give each message to one peer. */
#include <errno.h>

#include "base/mem.h"
#include "base/usage.h"
#include "core/failure.h"
#include "msg/pattern.h"
#include "msg/story.h"
#include "msg/codec/trace.h"

/* This is always inlined, because the compiler would otherwise emit a call, which costs a tenth of
 * a small send. */
static inline __attribute__((always_inline)) int
send_in_turn(struct skein_msg_socket *socket, struct msg_outgoing *out, uint64_t deadline_ns)
{
    struct msg_peer *peer;
    if (MSG_UNLIKELY(socket->options.raw))
        return msg_raw_deal(socket, out, deadline_ns);
    while (MSG_UNLIKELY(!(peer = msg_next_peer(socket, out->queued_bytes)))) {
        int rc = msg_stall_wait(socket, NULL, deadline_ns);
        if (rc < 0)
            return rc;
    }
    /* A peer that replies expects a request id, so make one up. A DEALER ignores the id in the
     * reply. */
    if (MSG_UNLIKELY(peer->role == ROLE_ASK))
        out->id = peer->sequence = peer->sequence % INT32_MAX + 1;
    return msg_peer_send_work(peer, out, out->message->deadline_ns);
}

int
msg_deal(struct skein_msg_socket *socket, struct msg_outgoing *out, uint64_t deadline_ns)
{
    return send_in_turn(socket, out, deadline_ns);
}

static inline int
dispatch(struct skein_msg_socket *socket, struct msg_outgoing *out, uint64_t deadline_ns)
{
    switch (socket->pattern) {
    case SKEIN_MSG_PUSH:
    case SKEIN_MSG_PAIR:
    case SKEIN_MSG_DEALER:
        return send_in_turn(socket, out, deadline_ns);
    case SKEIN_MSG_PUB:
        return msg_publish(socket, out, deadline_ns);
    case SKEIN_MSG_REQ:
    case SKEIN_MSG_SURVEYOR:
        return msg_requests_submit(socket, out, deadline_ns);
    case SKEIN_MSG_ROUTER:
        return socket->options.raw ? msg_raw_route(socket, out->message, deadline_ns)
                                   : msg_router_send(socket, out, deadline_ns);
    case SKEIN_MSG_SUB:
        return socket->is_xpub_or_xsub ? msg_xsub_send(socket, out) : -EOPNOTSUPP;
    case SKEIN_MSG_BUS: {
        int rc = msg_broadcast_wait(socket, out, deadline_ns);
        if (rc == 0)
            msg_broadcast(socket, out);
        return rc;
    }
    default:
        return -EOPNOTSUPP;
    }
}

/* A fast path that queues several of @messages at once, after the preceding message was sent
 * normally. It applies only if the socket has a single peer, so that no peer has to be chosen for
 * each message. **Returns** how many messages were queued. */
static __attribute__((noinline)) size_t
send_run(struct skein_msg_socket *socket, const struct skein_msg *messages, size_t count)
{
    if (socket->peers.count != 1 || socket->leftovers.go_first || socket->pool.chooses ||
        socket->options.raw || socket->closing || trace_may_be_on())
        return 0;
    struct msg_peer *peer = socket->peers.ready[0];
    if (peer->dialect != SKEIN_MSG_DIALECT_MSG || peer->role != ROLE_PLAIN || !peer->writing)
        return 0;
    count = msg_native_send_run(peer, messages, count);
    if (story_is_on())
        msg_story_sent(messages, count);
    return count;
}

int
skein_msg_send_batch(struct skein_msg_socket *socket, const struct skein_msg *messages,
                     size_t count, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    count = msg_min(count, INT32_MAX);
    bool has_runs = count > 1 && socket->peers.count == 1 &&
                    (socket->pattern == SKEIN_MSG_PUSH || socket->pattern == SKEIN_MSG_PAIR ||
                     socket->pattern == SKEIN_MSG_DEALER);
    for (size_t i = 0; i < count; i++) {
        struct msg_outgoing out;
        struct skein_msg *traced = trace_may_be_on() ? msg_trace_attach(&messages[i]) : NULL;
        int rc = socket->closing ? -SKEIN_ECLOSED
                                 : msg_outgoing_init(&out, socket, traced ? traced : &messages[i]);
        if (rc == 0) {
            rc = dispatch(socket, &out, deadline_ns);
            msg_outgoing_deinit(&out);
        }
        if (MSG_UNLIKELY(traced))
            mem_free(traced);
        if (MSG_UNLIKELY(rc < 0))
            return i > 0 ? (int)i : failure_of(rc, FAILURE_UPSTREAM, "sending a message");
        if (story_is_on())
            msg_story_sent(&messages[i], 1);
        if (MSG_UNLIKELY(socket->yield_due))
            msg_socket_yield(socket, deadline_ns);
        else if (has_runs)
            i += send_run(socket, &messages[i + 1], count - i - 1);
    }
    return (int)count;
}

/* Sets only the fields that sending reads. Clearing the whole struct would take longer than
 * queueing a small message does. */
static inline int
send_one(struct skein_msg_socket *socket, struct skein_bytes topic, const void *data, size_t count,
         uint64_t deadline_ns)
{
    struct skein_msg message;
    message.body = (struct skein_bytes){.data = data, .count = count};
    message.topic = topic;
    message.part_count = 0;
    message.status = 0;
    message.flags = 0;
    message.peer = message.tag = message.deadline_ns = 0;
    message.identity = NULL;
    message.internal.queued_bytes = 0;
    int rc = skein_msg_send_batch(socket, &message, 1, deadline_ns);
    return rc < 0 ? rc : 0;
}

int
skein_msg_send(struct skein_msg_socket *socket, const void *data, size_t count,
               uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    return send_one(socket, (struct skein_bytes){0}, data, count, deadline_ns);
}

int
skein_msg_publish(struct skein_msg_socket *socket, const char *topic, const void *data,
                  size_t count, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    if (socket->pattern != SKEIN_MSG_PUB)
        return -EOPNOTSUPP;
    struct skein_bytes view = {.data = (const uint8_t *)topic, .count = strlen(topic)};
    return send_one(socket, view, data, count, deadline_ns);
}

int
skein_msg_flush(struct skein_msg_socket *socket, uint64_t deadline_ns)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    int rc = 0;
    while (rc == 0 && (socket->stats.traffic.send_queue_bytes > socket->requests.kept_bytes ||
                       !list_is_empty(&socket->requests.unsent)))
        rc = msg_socket_wait(socket, &socket->room, deadline_ns);
    return rc;
}
