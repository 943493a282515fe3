/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/peer/target.h"

#include "msg/inbox.h"

/* How long a reader waits for the application's next buffer. */
#define EXPECT_NS (50 * MS_NS)
/* How long other messages wait for a body that is being read into the application's buffer. */
#define PRIORITY_NS (100 * MS_NS)
/* A read cannot be interrupted from outside, so it ends at this interval to check whether the
 * application wants its buffer back. */
#define SLICE_NS (10 * MS_NS)

static bool
has_other_message(const struct skein_msg_socket *socket)
{
    /* Always return true for a worker of a pool, which rules out reading into the application's
     * buffer. A worker must check each message before the application gets it. */
    return socket->inbox.count > 0 || socket->target.is_overtaken || socket->pool.is_worker ||
           socket->stats.traffic.received_count != socket->target.received_count;
}

void
msg_target_expect(struct skein_msg_socket *socket)
{
    socket->target.expected_until_ns = skein_deadline_in(EXPECT_NS);
}

int
msg_target_recv(struct skein_msg_socket *socket, void *data, size_t capacity,
                struct skein_msg *out_message, uint64_t deadline_ns)
{
    struct msg_target *target = &socket->target;
    skein_assert(!target->data && !socket->inbox.common.conflates);
    *target = (struct msg_target){.data = data,
                                  .capacity = capacity,
                                  .out_message = out_message,
                                  .received_count = socket->stats.traffic.received_count};
    skein_wake_all(&socket->changed);
    msg_socket_enter(socket);
    int rc = 0;
    while (rc == 0 && !target->is_filled && (target->peer || !has_other_message(socket)))
        rc = msg_socket_wait(socket, &socket->changed, deadline_ns);
    /* The kernel may be writing to the buffer, so the caller cannot have it back yet. */
    target->is_withdrawn = true;
    skein_shield(true);
    while (target->peer)
        (void)!skein_wait(&socket->changed, SKEIN_NEVER);
    skein_shield(false);
    target->data = NULL;
    msg_socket_leave(socket);
    return target->is_filled ? 1 : rc;
}

/* Whether the application's buffer can be claimed. No other message may be waiting, because the
 * claiming message would overtake it. */
static bool
is_free(const struct skein_msg_socket *socket)
{
    const struct msg_target *target = &socket->target;
    return target->data && !target->peer && !target->is_withdrawn && !target->is_filled &&
           !has_other_message(socket);
}

bool
msg_target_claim(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_target *target = &socket->target;
    struct msg_input *input = &peer->input;
    size_t offset = input->body_offset, count = (size_t)(input->end - input->at);
    if (!msg_target_is_expected(socket) || peer->state != PEER_READY || input->has_tried_target ||
        offset == 0 || count < offset || input->need_bytes - offset < MSG_BULK_BYTES)
        return false;
    input->has_tried_target = true;
    uint64_t until_ns = target->data ? skein_deadline_in(EXPECT_NS) : target->expected_until_ns;
    while (!is_free(socket))
        if (skein_wait(&socket->changed, until_ns) < 0)
            return false;
    if (input->need_bytes - offset > target->capacity)
        return false;
    target->peer = peer;
    target->hole = input->at + offset;
    target->count = count - offset;
    frame_copy(target->data, target->hole, target->count);
    return true;
}

static void
release(struct skein_msg_socket *socket)
{
    struct msg_target *target = &socket->target;
    if (!target->is_filled)
        frame_copy(target->hole, target->data, target->count);
    target->peer = NULL;
    skein_wake_all(&socket->changed);
}

ssize_t
msg_target_read(struct msg_peer *peer, size_t *out_count)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_target *target = &socket->target;
    size_t body_bytes = peer->input.need_bytes - peer->input.body_offset;
    uint64_t priority_ns = skein_deadline_in(PRIORITY_NS);
    ssize_t result = 1;
    *out_count = 0;
    while (result > 0 && target->count < body_bytes && !target->is_withdrawn) {
        bool is_in_the_way =
            has_other_message(socket) || !list_is_empty(&socket->partials.released.waiters);
        if (is_in_the_way && skein_now_ns() >= priority_ns)
            break;
        ssize_t n = skein_stream_read(peer->stream, target->data + target->count,
                                      body_bytes - target->count, skein_deadline_in(SLICE_NS));
        if (n > 0) {
            target->count += (size_t)n;
            *out_count += (size_t)n;
            peer->control.silent_ns = 0;
        } else if (n != -SKEIN_ETIMEDOUT) {
            result = n;
        }
    }
    peer->input.end += *out_count;
    if (target->count < body_bytes || peer->state == PEER_FAILED)
        release(socket);
    return result;
}

void
msg_target_finish(struct msg_peer *peer)
{
    struct skein_msg_socket *socket = peer->socket;
    struct msg_target *target = &socket->target;
    struct msg_lane *lane = peer->lane;
    if (!socket->options.raw && !socket->pool.is_worker && lane->count > 0 &&
        msg_lane_at(lane, 0)->body.data == target->hole) {
        list_remove(&lane->link);
        list_push_front(&socket->inbox.turns, &lane->link);
        int rc = skein_msg_recv(socket, target->out_message, SKEIN_MSG_NOW);
        skein_assert(rc == 0 && target->out_message->body.count == target->count);
        target->out_message->body.data = target->data;
        target->is_filled = true;
    }
    release(socket);
}
