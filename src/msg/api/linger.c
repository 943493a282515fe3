/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How long a closing socket waits for its peers. The first rule that applies decides:
 *
 *   1. A deadline, or a linger time that the program has chosen, is obeyed.
 *   2. The close goes on while a peer makes progress.
 *   3. A socket that never drops messages waits for a connected peer in another process, which may
 *      be a busy worker. SKEIN_MSG_CLOSE_GIVES_UP turns this rule off.
 *   4. The close gives up after the default linger time without progress. A peer in the same
 *      process gets no more than that, because it may be waiting for the code that closes.
 */
#include <inttypes.h>

#include "msg/peer/neighbour.h"
#include "obs/log.h"

#define CHECK_NS (100 * MS_NS)
/* A sample of the peers costs a system call for each. */
#define SAMPLE_NS SECOND_NS
#define FIRST_LOG_NS (10 * SECOND_NS)
#define LOG_NS (60 * SECOND_NS)

static bool
lacks_messages(const struct msg_peer *peer)
{
    /* A worker at its limit has confirmed everything, while further jobs wait for it. */
    return peer->traffic.send_queue_bytes > 0 ||
           (!peer->control.farewell_sent && !peer->worker.is_leaving) ||
           peer->control.confirmed_count < peer->control.written_count;
}

static bool
never_drops(const struct skein_msg_socket *socket)
{
    enum skein_msg_pattern pattern = socket->pattern;
    if (pattern == SKEIN_MSG_PUB || pattern == SKEIN_MSG_BUS)
        return socket->options.overflow == SKEIN_MSG_OVERFLOW_BLOCK;
    return pattern == SKEIN_MSG_PUSH || pattern == SKEIN_MSG_PAIR || pattern == SKEIN_MSG_DEALER;
}

/* **Returns** a peer that lacks messages, and if possible one in another process; or NULL. */
static const struct msg_peer *
awaited_peer(const struct skein_msg_socket *socket, bool *out_is_neighbour)
{
    const struct msg_peer *awaited = NULL;
    *out_is_neighbour = true;
    for (size_t i = 0; i < socket->peers.count && *out_is_neighbour; i++) {
        uint64_t taken_count;
        if (!lacks_messages(socket->peers.ready[i]))
            continue;
        awaited = socket->peers.ready[i];
        *out_is_neighbour = msg_neighbour_find(awaited, &taken_count);
    }
    return awaited;
}

/* Whether @peer has taken a message or a fair number of bytes since its last progress. Fewer bytes
 * may be heartbeats. This may suspend. */
static bool
has_peer_progressed(struct msg_peer *peer)
{
    struct msg_progress *last = &peer->progress;
    uint64_t count = 0;
    (void)msg_neighbour_find(peer, &count);
    count +=
        peer->control.confirmed_count + peer->control.progress_count + peer->worker.finished_count;
    /* A blocked write hides the progress of a slow reader, but TCP's acknowledgements show it. */
    uint64_t bytes = msg_max(net_acked_bytes(peer->stream), peer->traffic.sent_bytes);
    if (count == last->count && bytes < last->bytes + NET_PROGRESS_BYTES_MIN)
        return false;
    *last = (struct msg_progress){.count = count, .bytes = bytes};
    return true;
}

static bool
has_progressed(struct skein_msg_socket *socket, struct msg_linger *linger, uint64_t now_ns)
{
    bool result = socket->written_count != linger->written_count;
    linger->written_count = socket->written_count;
    if (now_ns < msg_min(linger->sample_ns, linger->until_ns))
        return result;
    bool is_first = !linger->has_sampled; /* which only sets the marks */
    linger->has_sampled = true;
    linger->sample_ns = now_ns + SAMPLE_NS;
    for (size_t i = 0; i < socket->peers.count; i++) {
        struct msg_peer *peer = socket->peers.ready[i];
        peer->refs++;
        if (lacks_messages(peer) && has_peer_progressed(peer) && !is_first)
            result = true;
        msg_peer_unref(peer);
    }
    return result;
}

static void
log_wait(const struct skein_msg_socket *socket, const struct msg_linger *linger, uint64_t now_ns)
{
    bool is_neighbour;
    const struct msg_peer *peer = awaited_peer(socket, &is_neighbour);
    obs_log(OBS_WARN, "msg", "closing a socket waits until its messages are delivered",
            "socket=%s peer=%s waited_s=%" PRIu64 " queued_bytes=%" PRIu64 " fix=\"%s\"",
            socket->name, peer ? peer->address : "none", (now_ns - linger->begun_ns) / SECOND_NS,
            socket->stats.traffic.send_queue_bytes,
            "let a peer receive them, or limit the wait with a linger time");
}

/* Applies the rules 3 and 4 once the linger time has passed. **Returns** whether to go on. */
static bool
outlasts_stall(const struct skein_msg_socket *socket, struct msg_linger *linger)
{
    bool is_neighbour;
    const struct msg_peer *peer = never_drops(socket) ? awaited_peer(socket, &is_neighbour) : NULL;
    if (!peer)
        return false;
    /* A peer whose machine has vanished is disconnected by the heartbeats, or by TCP. */
    if (!is_neighbour && !socket->given.close_gives_up)
        return true;
    if (!linger->has_logged_loss)
        obs_log(OBS_WARN, "msg", "closing a socket discards messages that its peer does not take",
                "socket=%s peer=%s queued_bytes=%" PRIu64 " fix=\"%s\"", socket->name,
                peer->address, socket->stats.traffic.send_queue_bytes,
                "receive the messages before closing their sender, or set a longer linger time");
    linger->has_logged_loss = true;
    return false;
}

uint64_t
msg_linger_next(struct skein_msg_socket *socket, struct msg_linger *linger, uint64_t deadline_ns)
{
    uint64_t now_ns = skein_now_ns();
    deadline_ns = skein_deadline_nearest(deadline_ns);
    if (deadline_ns <= now_ns || skein_cancelled())
        return 0;
    if (linger->until_ns == 0)
        *linger = (struct msg_linger){.begun_ns = now_ns,
                                      .until_ns = msg_after(now_ns, socket->options.linger_ns),
                                      .written_count = socket->written_count,
                                      .sample_ns = now_ns + CHECK_NS,
                                      .log_ns = now_ns + FIRST_LOG_NS};
    if (!socket->linger_chosen && (has_progressed(socket, linger, now_ns) ||
                                   (linger->until_ns <= now_ns && outlasts_stall(socket, linger))))
        linger->until_ns = msg_after(now_ns, socket->options.linger_ns);
    if (linger->until_ns <= now_ns)
        return 0;
    if (linger->log_ns <= now_ns) {
        log_wait(socket, linger, now_ns);
        linger->log_ns = now_ns + LOG_NS;
    }
    return msg_min(msg_min(deadline_ns, linger->until_ns), now_ns + CHECK_NS);
}
