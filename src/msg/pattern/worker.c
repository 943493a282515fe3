/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The worker's side of a pool: reporting finished work, skipping expired messages, and leaving.
 *
 * A message is finished when the application has taken it and asks for more. To leave, a worker
 * tells each sender, which answers after its last message. Nothing is given back or sent twice.
 */
#include <errno.h>

#include "base/sometimes.h"
#include "base/usage.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

#define OFFSET_WINDOW_NS SECOND_NS
/* A peer's timestamps from this value on are invalid, and would overflow the offset. */
#define CLOCK_NS_MAX ((uint64_t)1 << 62)

static void
become_worker(struct skein_msg_socket *socket)
{
    if (socket->pool.is_worker)
        return;
    socket->pool.is_worker = true;
    msg_wake_all(&socket->changed);
}

/* ---- reports ---- */

void
msg_worker_put_report(struct msg_peer *peer)
{
    struct msg_sender *sender = &peer->sender;
    sender->report_due = false;
    /* Finished messages are those read minus those still open, so a message that was dropped on
     * arrival also counts as finished. */
    uint64_t read_count = peer->control.read_count;
    uint64_t open_count = (peer->lane ? peer->lane->count : 0) + sender->taken_count;
    uint8_t *at =
        msg_control_put(peer, CONTROL_WORK, WORK_REPORT, WORK_REPORT_BYTES + WORK_HELD_BYTES);
    if (!at)
        return;
    sender->reported_count = msg_held_count(peer);
    at = frame_store(at, read_count - msg_min(open_count, read_count), 8);
    at = frame_store(at, sender->skipped_count, 8);
    frame_store(at, sender->reported_count, WORK_HELD_BYTES);
}

static void
report(struct msg_peer *peer)
{
    if (!peer->sender.wants_reports || peer->state != PEER_READY)
        return;
    peer->sender.report_due = true;
    msg_peer_wake_writer(peer);
}

void
msg_worker_on_return(struct skein_msg_socket *socket)
{
    for (struct skein_list *link; (link = list_pop_front(&socket->pool.holders));) {
        struct msg_peer *peer = BASE_CONTAINER_OF(link, struct msg_peer, sender.link);
        peer->sender.taken_count = 0;
        report(peer);
    }
}

void
msg_worker_skip(struct skein_msg *message)
{
    struct msg_peer *peer = msg_peer_of(message);
    sometimes("msg.expired_message_skipped");
    peer->sender.skipped_count++;
    report(peer);
    msg_peer_count_drop(peer, SKEIN_MSG_DROP_LATE, 1);
    skein_msg_release(message, 1); /* this may free the peer */
}

void
msg_peer_deny(struct msg_peer *peer)
{
    skein_assert(peer->state == PEER_FAILED);
    /* Unread messages show that the socket still exists. Replies stay, because each of our own
     * requests needs its outcome. */
    if (peer->traffic.recv_queue_bytes == 0 || peer->role == ROLE_ASK)
        return;
    peer->sender.is_denied = true;
    become_worker(peer->socket); /* only a worker looks at the sender of each message */
}

bool
msg_worker_on_taken(struct skein_msg_socket *socket, struct skein_msg *message)
{
    if (!message->identity)
        return true;
    struct msg_peer *peer = msg_peer_of(message);
    if (peer->sender.is_denied) {
        msg_peer_count_drop(peer, SKEIN_MSG_DROP_DENIED, 1);
        skein_msg_release(message, 1);
        return false;
    }
    uint64_t grace_ns =
        socket->pool.owes_message && socket->inbox.count == 0 ? MSG_POLL_GRACE_NS : 0;
    peer->sender.discarded_bytes = 0;
    if (message->deadline_ns != 0 && message->deadline_ns + grace_ns <= skein_now_ns()) {
        msg_worker_skip(message);
        return false;
    }
    socket->pool.owes_message = false;
    msg_held_add(peer, message);
    if (peer->state == PEER_READY && peer->sender.taken_count++ == 0)
        list_push_back(&socket->pool.holders, &peer->sender.link);
    return true;
}

/* ---- deadlines ---- */

/*
 * Estimates the offset between the two clocks. A deadline is sent on the sender's clock, so that
 * its time in queues counts. Each sample is too large by its frame's transit time, so the smallest
 * sample is the best, and a converted deadline is never early. Old samples expire because clocks
 * drift. They are kept if the reader has paused, because then all recent samples may be late.
 */
static void
add_sample(struct msg_clock_offset *offset, int64_t sample_ns, uint64_t now_ns)
{
    bool is_first = offset->window_start_ns == 0;
    if (is_first || sample_ns < offset->window_ns)
        offset->window_ns = sample_ns;
    if (is_first || sample_ns < offset->ns)
        offset->ns = sample_ns;
    if (!is_first && now_ns - offset->window_start_ns < OFFSET_WINDOW_NS)
        return;
    if (!offset->has_paused)
        offset->ns = offset->window_ns;
    offset->window_ns = sample_ns;
    offset->window_start_ns = msg_max(now_ns, 1);
    offset->has_paused = false;
}

void
msg_worker_on_deadline(struct msg_peer *peer, const uint8_t *body)
{
    struct msg_sender *sender = &peer->sender;
    uint64_t sent_ns = frame_load(body, 8), deadline_ns = frame_load(body + 8, 8);
    uint64_t now_ns = skein_now_ns();
    sender->deadline_ns = 0;
    if (sent_ns >= CLOCK_NS_MAX || deadline_ns >= CLOCK_NS_MAX || !msg_socket_works(peer->socket))
        return;
    add_sample(&sender->offset, (int64_t)now_ns - (int64_t)sent_ns, now_ns);
    if (deadline_ns == 0)
        return;
    int64_t local_ns = (int64_t)deadline_ns + sender->offset.ns;
    sender->deadline_ns = local_ns > 0 ? (uint64_t)local_ns : 1;
    become_worker(peer->socket);
}

/* ---- leaving ---- */

void
msg_worker_set_awaited(struct msg_peer *peer, bool is_awaited)
{
    struct skein_msg_socket *socket = peer->socket;
    if (peer->sender.is_awaited == is_awaited)
        return;
    peer->sender.is_awaited = is_awaited;
    if (is_awaited)
        socket->pool.awaited_count++;
    else if (--socket->pool.awaited_count == 0 && socket->pool.is_leaving)
        skein_wake_all(&socket->inbox.readable);
}

void
msg_worker_dismiss(struct msg_peer *peer)
{
    struct msg_sender *sender = &peer->sender;
    if (!peer->socket->pool.is_leaving)
        return;
    if (sender->takes_leave) {
        msg_control_put(peer, CONTROL_WORK, WORK_LEAVE, 0);
        msg_peer_wake_writer(peer);
    } else if (!sender->is_awaited && peer->role != ROLE_ASK && !peer->socket->closing) {
        sender->is_muted = true;
        peer->recv_bytes_max = 0;
    }
}

void
msg_worker_on_hello(struct msg_peer *peer)
{
    if (!msg_socket_works(peer->socket))
        return;
    if (peer->sender.wants_reports)
        become_worker(peer->socket);
    msg_worker_set_awaited(peer, peer->sender.takes_leave);
    msg_worker_dismiss(peer);
}

void
msg_worker_on_peer_end(struct msg_peer *peer)
{
    list_remove(&peer->sender.link);
    msg_held_clear(peer);
    msg_worker_set_awaited(peer, false);
}

/* Resumes the peers that were muted by leaving, because closing reads each connection to its
 * end. */
void
msg_worker_on_close(struct skein_msg_socket *socket)
{
    for (size_t i = 0; i < socket->peers.count; i++) {
        struct msg_peer *peer = socket->peers.ready[i];
        if (!peer->sender.is_muted)
            continue;
        peer->recv_bytes_max = socket->options.peer_recv_bytes_max;
        skein_wake_all(&peer->resumed);
    }
}

int
skein_msg_leave(struct skein_msg_socket *socket)
{
    OBJECT_CHECK(socket);
    OWNER_CHECK(socket->shard);
    if (!msg_socket_works(socket))
        return -EOPNOTSUPP;
    if (socket->pool.is_leaving)
        return 0;
    socket->pool.is_leaving = true;
    become_worker(socket);
    for (size_t i = socket->peers.count; i-- > 0;)
        msg_worker_dismiss(socket->peers.ready[i]);
    skein_wake_all(&socket->inbox.readable);
    return 0;
}
