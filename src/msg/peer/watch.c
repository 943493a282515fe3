/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects a vanished machine where heartbeats cannot: when a backlog blocks them, and with peers of
 * other libraries.
 *
 * A slow program and a dead machine are equally silent, but the slow program's kernel still
 * acknowledges segments. So this file asks the local kernel whether TCP's retransmissions and
 * probes go unanswered. It sends no data, because that could make a peer that has closed its socket
 * discard its last messages.
 *
 * TCP probes a full window at growing intervals, of up to two minutes. A busy Skein receiver
 * therefore has its kernel send a keepalive each second, called the pulse. The sender relies on the
 * pulse only after it has seen it, because a middlebox that terminates TCP does not pass it on.
 */
#include "msg/peer/watch.h"

#include "core/backend/socket_health.h"

#define PULSE_NS SECOND_NS
#define PULSE_COUNT_MAX 127
/* The peer's machine counts as gone only if at least this many TCP retransmissions or probes are
 * unanswered, because the answer to a single one may still be on its way. */
#define UNANSWERED_COUNT_MIN 2

static const enum skein_socket_option_name keepalive_names[] = {
    SKEIN_SOCKET_KEEPALIVE_COUNT, SKEIN_SOCKET_KEEPALIVE_INTERVAL_S, SKEIN_SOCKET_KEEPALIVE_IDLE_S,
    SKEIN_SOCKET_KEEPALIVE};

struct pulse {
    bool is_on;
    int64_t saved[BASE_COUNT_OF(keepalive_names)];
};

static void
pulse_start(struct pulse *pulse, int handle)
{
    for (size_t i = 0; i < BASE_COUNT_OF(keepalive_names); i++)
        if (skein_net_get(handle, keepalive_names[i], &pulse->saved[i]) < 0)
            return;
    pulse->is_on = true;
    for (size_t i = 0; i < BASE_COUNT_OF(keepalive_names); i++)
        (void)!skein_net_set(handle, keepalive_names[i], i == 0 ? PULSE_COUNT_MAX : 1);
}

static void
pulse_stop(struct pulse *pulse, int handle)
{
    for (size_t i = 0; pulse->is_on && i < BASE_COUNT_OF(keepalive_names); i++)
        (void)!skein_net_set(handle, keepalive_names[i], pulse->saved[i]);
    pulse->is_on = false;
}

/* **Returns** 1 if the machine has vanished; 0 if not; an error if this is no TCP connection. */
static int
has_vanished(struct msg_peer *peer, int handle)
{
    struct msg_watch *watch = &peer->watch;
    int64_t packed = 0;
    int rc = skein_net_get(handle, SOCKET_HEALTH, &packed);
    if (rc < 0)
        return rc;
    struct socket_health health = socket_health_unpack(packed);
    uint64_t now_ns = skein_now_ns(), quiet_ns = health.quiet_ms * MS_NS;
    uint64_t timeout_ns = peer->socket->options.heartbeat_timeout_ns;
    bool was_suspect = watch->is_suspect;
    uint64_t elapsed_ns = now_ns - watch->sampled_ns;
    watch->sampled_ns = now_ns;
    watch->is_suspect = health.unanswered_count > 0;
    /* Expect no keepalives while this side does not read, because the peer may then have unsent
     * data, which stops its keepalives. */
    bool expects_pulse = peer->control.peer_is_busy && peer->control.pulses && !peer->paused;
    if (health.segment_count != watch->segment_count || !expects_pulse)
        watch->pulse_ns = now_ns;
    if (health.segment_count != watch->segment_count) {
        /* A segment has arrived since the last sample. If the kernel has seen neither data nor an
         * acknowledgement in that time (quiet_ns), the segment was a keepalive, which shows that
         * the peer's keepalives reach this side. */
        watch->has_pulse |= expects_pulse && quiet_ns > elapsed_ns + PULSE_NS / 10;
        watch->segment_count = health.segment_count;
        return 0;
    }
    if (watch->has_pulse && now_ns - watch->pulse_ns >= timeout_ns)
        return 1;
    return was_suspect && health.unanswered_count >= UNANSWERED_COUNT_MIN && quiet_ns >= timeout_ns;
}

static void
give_up(struct msg_peer *peer, int handle)
{
    peer->socket->stats.heartbeat_failure_count++;
    if (!peer->paused) {
        msg_peer_fail(peer, -SKEIN_ETIMEDOUT, "the peer's machine has stopped answering");
        return;
    }
    /* The reader is paused, so keep the connection until the messages that have arrived are
     * delivered. The timeout makes the kernel report an error after them. */
    msg_peer_note_error(peer, "the peer's machine has stopped answering");
    msg_peer_stop_sending(peer);
    (void)!skein_net_set(handle, SKEIN_SOCKET_USER_TIMEOUT_MS, 1);
}

static void
watch_main(void *arg)
{
    struct msg_peer *peer = arg;
    const struct msg_control *control = &peer->control;
    int handle = skein_stream_socket(peer->stream);
    struct pulse pulse = {0};
    for (;;) {
        int rc = has_vanished(peer, handle);
        peer->watch.is_impossible = rc < 0;
        if (rc < 0 || peer->state != PEER_READY)
            break;
        if (rc == 1 && peer->socket->options.heartbeat_ns != SKEIN_NEVER) {
            give_up(peer, handle);
            break;
        }
        if (control->is_busy && !pulse.is_on)
            pulse_start(&pulse, handle);
        else if (!control->is_busy)
            pulse_stop(&pulse, handle);
        if (!control->is_busy && !control->peer_is_busy)
            break;
        if (skein_sleep(skein_deadline_in(PULSE_NS)) < 0)
            break;
    }
    peer->watch.is_running = false;
}

void
msg_watch_start(struct msg_peer *peer)
{
    struct msg_watch *watch = &peer->watch;
    if (watch->is_running || watch->is_impossible || peer->state != PEER_READY ||
        skein_stream_socket(peer->stream) < 0)
        return;
    watch->is_running =
        skein_spawn(&peer->writer, "msg-watch", watch_main, peer, SKEIN_STACK_LARGE) == 0;
}

void
msg_watch_by_keepalive(struct msg_peer *peer)
{
    static const int64_t values[BASE_COUNT_OF(keepalive_names)] = {3, 5, 5, 1};
    int handle = skein_stream_socket(peer->stream);
    for (size_t i = 0; handle >= 0 && i < BASE_COUNT_OF(keepalive_names); i++)
        if (skein_net_set(handle, keepalive_names[i], values[i]) < 0)
            return; /* it is no TCP connection */
}
