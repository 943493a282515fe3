/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects a vanished machine where heartbeats cannot: when a backlog blocks them, and with peers of
 * other libraries.
 *
 * A slow program and a dead machine are equally silent, so this file asks the local kernel
 * (net/progress.h). It sends no data, because that could make a peer that has closed its socket
 * discard its last messages. A busy receiver has its kernel send the pulse.
 */
#include "msg/peer/watch.h"

#define PULSE_COUNT_MAX 127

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
    /* Expect no keepalives while this side does not read, because the peer may then have unsent
     * data, which stops its keepalives. */
    bool expects_pulse = peer->control.peer_is_busy && peer->control.pulses && !peer->paused;
    return net_has_vanished(&peer->watch.liveness, handle, expects_pulse,
                            peer->socket->options.heartbeat_timeout_ns);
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
        if (skein_sleep(skein_deadline_in(NET_PULSE_NS)) < 0)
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
