/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps a ROUTER and a DEALER from waiting for each other while their sockets have memory to spare.
 * A peer's budget gives way to the socket's in two cases, unless the application has set it:
 *
 * - A ROUTER goes on reading from a DEALER whose send queue is full, because that may be a worker
 *   which must send a result before it takes the next job.
 * - A socket that waits in a send reads ahead from the stuck peer, which may wait in a send too.
 *
 * Both leave an eighth of the socket's budget to the other peers, and to the replies that are still
 * due. An event reports a connection that remains blocked in both directions.
 *
 * A DEALER's send queue never gives way. If its ROUTER's program does not receive, that is ordinary
 * back-pressure, by which programs pace themselves and notice a server that hangs.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/sometimes.h"
#include "msg/peer.h"

/* A peer is stuck if no write to it has completed for this long. */
#define STUCK_NS (100 * MS_NS)
#define REPORT_NS SECOND_NS
/* relieve_throttle explains these limits. */
#define RAISE_COUNT_MAX 24
#define PROGRESS_RAISE_COUNT_MAX 4

static bool
has_spare(uint64_t used_bytes, size_t bytes_max)
{
    return used_bytes < bytes_max - bytes_max / 8;
}

uint64_t
msg_stall_report(struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    if (peer->stall.is_reported || socket->closing)
        return SKEIN_NEVER;
    if (skein_now_ns() < peer->wrote_ns + REPORT_NS)
        return peer->wrote_ns + REPORT_NS;
    const char *other = "";
    if (msg_peer_is_throttled(peer))
        other = ", and meanwhile the peer's sends wait for this socket";
    else if (!msg_peer_may_read(peer))
        other = ", and the peer's sends wait for this program to receive";
    bool is_shared_full =
        !has_spare(socket->stats.traffic.send_queue_bytes, socket->options.send_bytes_max / 2);
    char why[SKEIN_WHY_BYTES_MAX];
    snprintf(why, sizeof(why),
             "this %s waits for the peer to receive %" PRIu64
             " queued bytes%s; receive between sends, or raise %s",
             skein_msg_pattern_name(socket->pattern), peer->traffic.send_queue_bytes, other,
             is_shared_full ? "send_bytes_max" : "peer_send_bytes_max");
    peer->stall.is_reported = true;
    msg_peer_report(peer, SKEIN_MSG_REFUSED, -ENOBUFS, why);
    return SKEIN_NEVER;
}

void
msg_stall_on_write(struct msg_peer *peer)
{
    size_t budget = peer->socket->options.peer_send_bytes_max;
    uint64_t excess_bytes = msg_bytes_left(budget, peer->traffic.send_queue_bytes);
    if (peer->throttle.lent_bytes > excess_bytes)
        msg_peer_set_loan(peer, excess_bytes);
    if (peer->traffic.send_queue_bytes < budget)
        peer->throttle = (struct msg_throttle){0};
    peer->stall.is_reported = false;
    /* The stall lasts until both sides have caught up, or else each write would cost another wait.
     */
    if (peer->stall.blocks_sender && peer->traffic.send_queue_bytes == 0 &&
        peer->traffic.recv_queue_bytes < peer->socket->options.peer_recv_bytes_max) {
        if (peer->state == PEER_READY && !peer->sender.is_muted)
            peer->recv_bytes_max -= peer->stall.extra_recv_bytes;
        peer->stall = (struct msg_stall){0};
    }
    if (peer->paused && peer->throttled)
        msg_wake_all(&peer->resumed);
}

/* ---- sending ---- */

/* Notes that a send waits for @peer. **Returns** when to look at the peer again. */
static uint64_t
watch(struct msg_peer *peer, uint64_t now_ns)
{
    if (peer->traffic.send_queue_bytes == 0)
        return SKEIN_NEVER;
    if (now_ns < peer->wrote_ns + STUCK_NS)
        return peer->wrote_ns + STUCK_NS;
    if (!peer->stall.blocks_sender)
        msg_wake_all(&peer->resumed);
    peer->stall.blocks_sender = true;
    /* Waiting for a slow peer is ordinary back-pressure, and programs take the event for a loss. */
    return msg_peer_may_read(peer) ? now_ns + REPORT_NS : msg_stall_report(peer);
}

int
msg_stall_wait(struct skein_msg_socket *socket, struct msg_peer *peer, uint64_t deadline_ns)
{
    if (deadline_ns == SKEIN_MSG_NOW ||
        (socket->pattern != SKEIN_MSG_ROUTER && socket->pattern != SKEIN_MSG_DEALER))
        return msg_socket_wait(socket, &socket->room, deadline_ns);
    uint64_t now_ns = skein_coarse_now_ns(), until_ns = SKEIN_NEVER;
    if (peer) {
        until_ns = watch(peer, now_ns);
    } else if (socket->settings.outstanding_max == 0) {
        for (size_t i = 0; i < socket->peers.count; i++)
            until_ns = msg_min(until_ns, watch(socket->peers.ready[i], now_ns));
    }
    int rc = msg_socket_wait(socket, &socket->room, msg_min(until_ns, deadline_ns));
    return rc == -SKEIN_ETIMEDOUT && until_ns < skein_deadline_nearest(deadline_ns) ? 0 : rc;
}

/* ---- reading ---- */

/*
 * Lets a ROUTER read on from a DEALER until that peer's send queue has grown by another quarter of
 * its budget. This happens at once if the budget is the default and the socket has memory to spare.
 * The peer's excess is then a loan from the reserved half of the socket's budget, so that a client
 * which never reads does not use up the shared half that the other peers need for their bursts.
 *
 * Otherwise the queue of a client that never reads has to stay near the limit, and a worker that
 * waits in a send looks just like such a client. So each step follows a wait that doubles, up to
 * 1.6 s if writes complete. It also allows for as much as the queue grew during the wait, because
 * the application's next job could otherwise stop the reading at once.
 */
static uint64_t
relieve_throttle(struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    struct msg_throttle *throttle = &peer->throttle;
    size_t budget = socket->options.peer_send_bytes_max;
    uint64_t excess_bytes = peer->traffic.send_queue_bytes - budget, step_bytes = budget / 4;
    if (socket->peer_send_chosen ||
        !has_spare(socket->stats.traffic.send_queue_bytes, socket->options.send_bytes_max / 2)) {
        if (peer->wrote_ns >= throttle->raised_ns &&
            throttle->raise_count > PROGRESS_RAISE_COUNT_MAX)
            throttle->raise_count = PROGRESS_RAISE_COUNT_MAX;
        uint64_t due_ns =
            msg_max(peer->wrote_ns, throttle->raised_ns) + (STUCK_NS << throttle->raise_count);
        if (skein_now_ns() < due_ns)
            return msg_min(due_ns, msg_stall_report(peer));
        sometimes("msg.throttle_raised");
        step_bytes += excess_bytes - throttle->extra_bytes;
        throttle->raised_ns = skein_coarse_now_ns();
        throttle->raise_count += throttle->raise_count < RAISE_COUNT_MAX;
    } else if (peer->state == PEER_READY) {
        msg_peer_set_loan(peer, excess_bytes);
    }
    /* The steps shrink as the shared half fills, because replies beyond it would be dropped. A send
     * that already waits for the peer needs the whole step. */
    uint64_t left_bytes =
        msg_bytes_left(socket->stats.traffic.send_queue_bytes, msg_peer_shared_bytes(peer));
    if (!socket->peer_send_chosen && !peer->stall.blocks_sender)
        step_bytes = msg_min(step_bytes, left_bytes / 8);
    throttle->extra_bytes = excess_bytes + step_bytes + 1;
    return 0;
}

uint64_t
msg_stall_relieve(struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    if (msg_peer_is_throttled(peer)) {
        bool is_awaited = peer->role == ROLE_PLAIN && peer->traffic.recv_queue_bytes == 0;
        return is_awaited ? relieve_throttle(peer) : SKEIN_NEVER;
    }
    /* A DEALER with a limit may wait for a reply or a report that lies behind unread messages. */
    bool has_limit = socket->settings.outstanding_max > 0 && socket->pattern == SKEIN_MSG_DEALER;
    if (socket->peer_recv_chosen || socket->is_proxied || peer->sender.is_muted ||
        !has_spare(socket->stats.traffic.recv_queue_bytes, socket->options.recv_bytes_max))
        return SKEIN_NEVER;
    peer->stall.blocks_sender |= has_limit && socket->pool.blocked_ns != 0;
    if (!peer->stall.blocks_sender)
        return has_limit ? skein_deadline_in(STUCK_NS) : SKEIN_NEVER;
    skein_assert(peer->traffic.recv_queue_bytes >=
                 peer->recv_bytes_max); /* nothing else pauses it */
    size_t bytes = peer->traffic.recv_queue_bytes - peer->recv_bytes_max + socket->read_bytes_max;
    peer->stall.extra_recv_bytes += bytes;
    peer->recv_bytes_max += bytes;
    return 0;
}
