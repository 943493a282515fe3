/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The sender's side of a pool of workers: choosing the least busy worker, and sending deadlines.
 *
 * A job is outstanding until its worker reports it as finished. A request is outstanding until it
 * is answered or skipped. It stays outstanding after its timeout, because a hung worker would
 * otherwise get a new request after each timeout. A worker may also choose not to answer, so its
 * requests are written off (no longer counted) once they have all expired and it has asked for
 * more, except for those that its application still holds (held.c).
 *
 * A worker that neither replies nor reports is "unmeasured". It gets one message for each round of
 * the measured workers, so it works at their average pace.
 */
#include "base/sometimes.h"
#include "msg/pattern.h"
#include "msg/peer/control.h"

/* If no measured worker takes a message, they may have long jobs, or they may all hang. The
 * unmeasured workers then get this many extra turns at intervals, and after that all the work. */
#define EXTRA_TURN_COUNT 3
#define EXTRA_TURN_DEFAULT_NS (2500 * MS_NS)
/* Without a limit, a request compares only this many peers, which bounds its cost. */
#define COMPARED_COUNT_MAX 32

/* **Returns** the time from which the unanswered requests of @peer no longer count as
 * outstanding. */
static uint64_t
write_off_ns(const struct msg_peer *peer)
{
    const struct msg_worker *worker = &peer->worker;
    /* If the worker sends no reports, wait an extra heartbeat timeout, because a hung worker then
     * looks like a worker that chose not to reply. */
    if (!peer->control.reports_work || peer->socket->settings.outstanding_max == 0)
        return msg_after(worker->due_ns, peer->socket->options.heartbeat_timeout_ns);
    return worker->finished_count == peer->traffic.sent_count ? worker->due_ns : SKEIN_NEVER;
}

static uint64_t
outstanding_count(struct msg_peer *peer, uint64_t now_ns)
{
    struct msg_worker *worker = &peer->worker;
    uint64_t sent_count = peer->traffic.sent_count;
    if (peer->role != ROLE_ASK)
        return sent_count - worker->finished_count;
    uint64_t unanswered_count = sent_count - msg_min(worker->reply_count, sent_count);
    if (unanswered_count <= worker->written_off_count)
        worker->written_off_count = unanswered_count;
    else if (unanswered_count - worker->written_off_count > worker->held_count &&
             write_off_ns(peer) <= now_ns)
        worker->written_off_count = unanswered_count - worker->held_count;
    return unanswered_count - worker->written_off_count;
}

static bool
is_unknown(const struct msg_peer *peer)
{
    return peer->control.offered && !peer->extended && !peer->control.offer_declined;
}

/* A DEALER's own messages need not be requests, so their replies say nothing about a peer's load.
 */
static bool
sends_requests(const struct skein_msg_socket *socket)
{
    return socket->pattern == SKEIN_MSG_REQ ||
           (socket->pattern == SKEIN_MSG_DEALER && socket->is_proxied);
}

/* Whether @peer can take a message now. If any option for worker pools is set, a replier gets no
 * work before it has answered the offer of Skein's extensions. Until then it cannot be sent
 * deadlines, and it may be a hung process whose kernel has accepted the connection. */
static bool
is_available(const struct msg_peer *peer, size_t bytes)
{
    const struct msg_settings *settings = &peer->socket->settings;
    if (is_unknown(peer) && (settings->outstanding_max > 0 || settings->send_deadlines))
        return false;
    return !peer->worker.is_leaving && msg_peer_has_room(peer, bytes);
}

static struct msg_peer *
worker_of(struct skein_list *link)
{
    return BASE_CONTAINER_OF(link, struct msg_peer, worker.link);
}

static void
move_to_back(struct msg_peer *peer, struct skein_list *list)
{
    list_remove(&peer->worker.link);
    list_push_back(list, &peer->worker.link);
    peer->worker.is_full = list == &peer->socket->pool.full;
}

void
msg_balance_update(struct skein_msg_socket *socket)
{
    socket->pool.chooses |= socket->peers.count > 1 && sends_requests(socket);
}

void
msg_balance_add(struct msg_peer *peer)
{
    struct msg_pool *pool = &peer->socket->pool;
    struct msg_worker *worker = &peer->worker;
    msg_balance_update(peer->socket);
    if (peer->socket->settings.outstanding_max == 0 || worker->is_leaving)
        return;
    worker->is_measured = peer->role == ROLE_ASK || peer->control.reports_work;
    pool->measured_count += worker->is_measured;
    pool->least_count = 0;
    if (worker->is_measured)
        list_push_back(&pool->open, &worker->link);
    else
        list_push_front(&pool->unmeasured, &worker->link);
}

void
msg_balance_remove(struct msg_peer *peer)
{
    peer->socket->pool.measured_count -= peer->worker.is_measured;
    peer->worker.is_measured = false;
    list_remove(&peer->worker.link);
}

/* **Returns** the measured worker with the fewest outstanding messages, if one is below the limit.
 */
static struct msg_peer *
next_measured(struct skein_msg_socket *socket, size_t bytes, uint64_t now_ns)
{
    struct msg_pool *pool = &socket->pool;
    struct msg_peer *best = NULL;
    uint64_t best_count = UINT64_MAX;
    if (pool->write_off_ns <= now_ns) {
        pool->write_off_ns = SKEIN_NEVER;
        pool->least_count = 0;
        while (!list_is_empty(&pool->full))
            move_to_back(worker_of(pool->full.next), &pool->open);
    }
    list_for_each_safe (link, &pool->open) {
        struct msg_peer *peer = worker_of(link);
        uint64_t count = outstanding_count(peer, now_ns);
        if (count >= socket->settings.outstanding_max) {
            move_to_back(peer, &pool->full);
            if (peer->role == ROLE_ASK && write_off_ns(peer) > now_ns)
                pool->write_off_ns = msg_min(pool->write_off_ns, write_off_ns(peer));
        } else if (count < best_count && is_available(peer, bytes)) {
            best = peer;
            best_count = count;
        }
        if (best_count <= pool->least_count)
            break;
    }
    if (!best)
        return NULL;
    pool->least_count = best_count;
    move_to_back(best, &pool->open);
    pool->clock++;
    pool->blocked_ns = pool->extra_turn_count = 0;
    return best;
}

/* **Returns** the next unmeasured worker, if its turn has come. */
static struct msg_peer *
next_unmeasured(struct msg_pool *pool, size_t bytes)
{
    list_for_each (link, &pool->unmeasured) {
        struct msg_peer *peer = worker_of(link);
        struct msg_worker *worker = &peer->worker;
        if (peer->traffic.sent_count > 0 && pool->clock - worker->turn_clock < pool->measured_count)
            return NULL;
        if (is_available(peer, bytes)) {
            worker->turn_clock = pool->clock;
            move_to_back(peer, &pool->unmeasured);
            return peer;
        }
    }
    return NULL;
}

/* **Returns** when the unmeasured workers get their next extra turn. The interval exceeds the
 * recent waits for a measured worker, so jobs that are always long cause no extra turns. */
static uint64_t
extra_turn_ns(const struct skein_msg_socket *socket)
{
    const struct msg_pool *pool = &socket->pool;
    uint64_t timeout_ns = socket->options.timeout_ns, due_ns = pool->blocked_ns;
    uint64_t interval_ns = timeout_ns == SKEIN_NEVER ? EXTRA_TURN_DEFAULT_NS : timeout_ns / 2;
    for (unsigned i = 0; i <= pool->extra_turn_count; i++)
        due_ns = msg_after(due_ns, msg_max(interval_ns, 2 * pool->longest_ns));
    return due_ns;
}

/* Without a limit, the peers take turns, but a request goes to the one with the fewest outstanding.
 * A peer that has not answered the offer may be a paused process, and counts as having one more. */
static struct msg_peer *
next_in_turn(struct skein_msg_socket *socket, size_t bytes)
{
    struct msg_peers *peers = &socket->peers;
    struct msg_peer *best = NULL;
    uint64_t best_count = UINT64_MAX, now_ns = skein_coarse_now_ns();
    bool compares = sends_requests(socket);
    for (size_t i = 0; i < peers->count && best_count > 0 && !(best && i >= COMPARED_COUNT_MAX);
         i++) {
        struct msg_peer *peer = peers->ready[(peers->next + i) % peers->count];
        if (!is_available(peer, bytes))
            continue;
        uint64_t count = 0;
        if (compares && peer->role == ROLE_ASK)
            count = outstanding_count(peer, now_ns) + is_unknown(peer);
        if (count < best_count) {
            best = peer;
            best_count = count;
        }
    }
    if (best)
        peers->next = best->ready_index + 1;
    return best;
}

struct msg_peer *
msg_balance_next_peer(struct skein_msg_socket *socket, size_t bytes)
{
    struct msg_pool *pool = &socket->pool;
    if (socket->settings.outstanding_max == 0)
        return next_in_turn(socket, bytes);
    uint64_t now_ns = skein_now_ns();
    struct msg_peer *peer = next_unmeasured(pool, bytes);
    if (peer || (peer = next_measured(socket, bytes, now_ns)))
        return peer;
    if (pool->blocked_ns == 0 && pool->measured_count > 0)
        pool->blocked_ns = now_ns;
    uint64_t turn_ns = SKEIN_NEVER;
    if (pool->measured_count > 0 && !list_is_empty(&pool->unmeasured))
        turn_ns = extra_turn_ns(socket);
    if (turn_ns <= now_ns) {
        pool->extra_turn_count += pool->extra_turn_count < EXTRA_TURN_COUNT;
        pool->clock += pool->measured_count;
        peer = next_unmeasured(pool, bytes);
        turn_ns = SKEIN_NEVER; /* if none of them has room, its next write wakes the sender */
    }
    if (!peer && msg_min(turn_ns, pool->write_off_ns) != SKEIN_NEVER)
        skein_timer_arm(&pool->timer, msg_min(turn_ns, pool->write_off_ns));
    return peer;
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

/* The worker needs a sample of the clock that has not waited behind jobs, or else it would take
 * each deadline to be later by that wait. A proxy cannot know whether deadlines will come. */
void
msg_balance_send_clock(struct msg_peer *peer)
{
    const struct skein_msg_socket *socket = peer->socket;
    if (!peer->control.reports_work || peer->worker.needs_clock ||
        !(socket->given.send_deadlines || (socket->is_proxied && msg_socket_deals(socket))))
        return;
    peer->worker.needs_clock = true;
    msg_native_put_clock(peer);
    msg_peer_wake_writer(peer);
}

int
msg_balance_send(struct msg_peer *peer, struct msg_outgoing *out, uint64_t deadline_ns)
{
    const struct skein_msg_socket *socket = peer->socket;
    uint64_t due_ns = deadline_ns;
    if (due_ns == 0)
        due_ns = msg_after(skein_coarse_now_ns(), socket->options.timeout_ns);
    /* Restart `due_ns` if nothing is outstanding, so that the distant deadline of an answered
     * request does not delay writing off later requests. */
    bool is_first = outstanding_count(peer, skein_coarse_now_ns()) == 0;
    peer->worker.due_ns = is_first ? due_ns : msg_max(peer->worker.due_ns, due_ns);
    bool travels = socket->settings.send_deadlines && peer->control.reports_work &&
                   deadline_ns != 0 && deadline_ns != SKEIN_NEVER;
    out->deadline_ns = travels ? deadline_ns : 0;
    peer->worker.needs_clock |= travels;
    return msg_peer_send(peer, out);
}

/* ---- hearing from a worker ---- */

void
msg_balance_on_input(struct msg_peer *peer)
{
    struct msg_pool *pool = &peer->socket->pool;
    if (peer->worker.is_measured) {
        uint64_t count = outstanding_count(peer, skein_coarse_now_ns());
        /* A worker that is now the least busy of all goes first, so that no search is needed. */
        if (count < pool->least_count) {
            list_remove(&peer->worker.link);
            list_push_front(&pool->open, &peer->worker.link);
            pool->least_count = count;
        } else if (peer->worker.is_full) {
            move_to_back(peer, &pool->open);
        }
        peer->worker.is_full = false;
        if (pool->blocked_ns != 0 && count < peer->socket->settings.outstanding_max &&
            peer->traffic.sent_count > 0 && peer->traffic.send_queue_bytes == 0) {
            pool->longest_ns = msg_max(skein_now_ns() - pool->blocked_ns, pool->longest_ns / 8 * 7);
            pool->blocked_ns = pool->extra_turn_count = 0;
        }
    }
    msg_balance_resume(peer->socket);
}

void
msg_balance_on_leave(struct msg_peer *peer)
{
    if (peer->worker.is_leaving || !msg_socket_deals(peer->socket))
        return;
    sometimes("msg.worker_leaves");
    peer->worker.is_leaving = peer->socket->pool.chooses = true;
    msg_balance_remove(peer);
    msg_control_put(peer, CONTROL_WORK, WORK_LAST, 0);
    msg_peer_wake_writer(peer);
}

void
msg_balance_on_report(struct msg_peer *peer, struct skein_bytes body)
{
    struct msg_worker *worker = &peer->worker;
    uint64_t finished_count = frame_load(body.data, 8),
             skipped_count = frame_load(body.data + 8, 8);
    if (finished_count > peer->traffic.sent_count || skipped_count > peer->traffic.sent_count ||
        skipped_count < worker->skipped_count) {
        msg_peer_fail(peer, -SKEIN_EPROTO, "the peer reported work that it was not given");
        return;
    }
    worker->finished_count = msg_max(worker->finished_count, finished_count);
    worker->written_off_count += skipped_count - worker->skipped_count;
    worker->skipped_count = skipped_count;
    if (body.count >= WORK_REPORT_BYTES + WORK_HELD_BYTES)
        worker->held_count = frame_load(body.data + WORK_REPORT_BYTES, WORK_HELD_BYTES);
}
