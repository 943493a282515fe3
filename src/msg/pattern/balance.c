/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sender's side of a pool of workers: choosing the least busy worker, and sending deadlines.
 *
 * A job is outstanding until its worker reports it as finished. A request is outstanding until it
 * is answered or skipped. It stays outstanding after its timeout, because a hung worker would
 * otherwise get a new request after each timeout. A worker may also choose not to answer, so its
 * requests are written off (no longer counted) once they have all expired and it has asked for
 * more.
 */
#include "base/sometimes.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

/* **Returns** the time from which the unanswered requests of @peer no longer count as
 * outstanding. */
static uint64_t
write_off_ns(const struct msg_peer *peer)
{
    const struct msg_worker *worker = &peer->worker;
    /* If the worker sends no reports, wait an extra heartbeat timeout, because a hung worker then
     * looks like a worker that chose not to reply. */
    if (!peer->control.reports_work)
        return msg_after(worker->due_ns, peer->socket->options.heartbeat_timeout_ns);
    return worker->finished_count == peer->traffic.sent_count ? worker->due_ns : SKEIN_NEVER;
}

static uint64_t
outstanding_count(struct msg_peer *peer)
{
    struct msg_worker *worker = &peer->worker;
    uint64_t sent_count = peer->traffic.sent_count;
    if (peer->role != ROLE_ASK)
        return sent_count - worker->finished_count;
    uint64_t unanswered_count = sent_count - msg_min(worker->reply_count, sent_count);
    if (unanswered_count <= worker->written_off_count || write_off_ns(peer) <= skein_now_ns())
        worker->written_off_count = unanswered_count;
    return unanswered_count - worker->written_off_count;
}

/* Whether @peer can take a message now. If any option for worker pools is set, a replier gets no
 * work before it has answered the offer of Skein's extensions. Until then it cannot be sent
 * deadlines, and it may be a hung process whose kernel has accepted the connection. */
static bool
is_available(const struct msg_peer *peer, size_t bytes)
{
    const struct msg_settings *settings = &peer->socket->settings;
    bool is_unknown = peer->control.offered && !peer->extended && !peer->control.offer_declined;
    if (is_unknown && (settings->outstanding_max > 0 || settings->send_deadlines))
        return false;
    return !peer->worker.is_leaving && msg_peer_has_room(peer, bytes);
}

struct msg_peer *
msg_balance_next_peer(struct skein_msg_socket *socket, size_t bytes)
{
    struct msg_peers *peers = &socket->peers;
    struct msg_peer *best = NULL;
    uint64_t count_max = socket->settings.outstanding_max;
    uint64_t best_count = count_max, retry_ns = SKEIN_NEVER;
    for (size_t i = 0; i < peers->count; i++) {
        struct msg_peer *peer = peers->ready[(peers->next + i) % peers->count];
        if (!is_available(peer, bytes))
            continue;
        /* A peer whose load is unknown is chosen in its round-robin turn, or if the peers before it
         * are all at their limit. */
        if (count_max == 0 || (peer->role != ROLE_ASK && !peer->control.reports_work)) {
            best = best ? best : peer;
            break;
        }
        uint64_t count = outstanding_count(peer);
        if (count < best_count) {
            best = peer;
            best_count = count;
        }
        if (count == 0)
            break;
        if (peer->role == ROLE_ASK)
            retry_ns = msg_min(retry_ns, write_off_ns(peer));
    }
    if (best)
        peers->next = best->ready_index + 1;
    else if (retry_ns != SKEIN_NEVER)
        skein_timer_arm(&socket->pool.timer, retry_ns);
    return best;
}

void
msg_balance_resume(void *arg)
{
    struct skein_msg_socket *socket = arg;
    msg_leftovers_pump(socket);
    msg_requests_pump(socket);
    msg_wake_all(&socket->room);
}

/* ---- deadlines ---- */

int
msg_balance_send(struct msg_peer *peer, struct msg_outgoing *out, uint64_t deadline_ns)
{
    const struct skein_msg_socket *socket = peer->socket;
    uint64_t due_ns = deadline_ns;
    if (due_ns == 0)
        due_ns = msg_after(skein_coarse_now_ns(), socket->options.timeout_ns);
    /* Restart `due_ns` if nothing is outstanding, so that the distant deadline of an answered
     * request does not delay writing off later requests. */
    bool is_first = outstanding_count(peer) == 0;
    peer->worker.due_ns = is_first ? due_ns : msg_max(peer->worker.due_ns, due_ns);
    bool travels = socket->settings.send_deadlines && peer->control.reports_work &&
                   deadline_ns != 0 && deadline_ns != SKEIN_NEVER;
    out->deadline_ns = travels ? deadline_ns : 0;
    peer->worker.needs_clock |= travels;
    return msg_peer_send(peer, out);
}

/* ---- hearing from a worker ---- */

void
msg_balance_on_leave(struct msg_peer *peer)
{
    if (peer->worker.is_leaving || !msg_socket_deals(peer->socket))
        return;
    sometimes("msg.worker_leaves");
    peer->worker.is_leaving = peer->socket->pool.chooses = true;
    msg_control_put(peer, CONTROL_WORK, WORK_LAST, 0);
    msg_peer_wake_writer(peer);
}

void
msg_balance_on_report(struct msg_peer *peer, const uint8_t *body)
{
    struct msg_worker *worker = &peer->worker;
    uint64_t finished_count = frame_load(body, 8), skipped_count = frame_load(body + 8, 8);
    if (finished_count > peer->traffic.sent_count || skipped_count > peer->traffic.sent_count ||
        skipped_count < worker->skipped_count) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer reported work that it was not given");
        return;
    }
    worker->finished_count = msg_max(worker->finished_count, finished_count);
    worker->written_off_count += skipped_count - worker->skipped_count;
    worker->skipped_count = skipped_count;
}
