/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fiber that pings one peer. Only an unanswered ping on an established connection makes a peer
 * silent. A failure to connect merely prolongs that, and for a limited time.
 */
#include "replica/link/pulse_internal.h"

#include <errno.h>
#include <inttypes.h>

#include "base/amount.h"
#include "base/audit_act.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "core/io/echo.h"
#include "obs/log.h"
#include "skein/shard.h"

/* Longer than the link's and the mesh's connections take to time out. */
#define DIAL_NS (15 * SECOND_NS)
/* An idle peer is pinged this often, to notice that it has left the cluster. */
#define IDLE_NS (60 * SECOND_NS)
/* After an outage, a peer is pinged every so many periods, for so many election timeouts. */
#define PROBATION_PERIODS 5u
#define PROBATION_TIMEOUTS 20u
/* A timer that is this many periods late shows that the observer was stalled itself. */
#define STALL_PERIODS 2u
#define LAST_LOOK_NS MS_NS

struct line {
    struct pulse_peer *peer;
    int handle;
    uint32_t loss_count;
    uint64_t sent_count, echoed_count;
    uint64_t waited_ns; /* for the current answer, while this shard was running */
};

static void
publish_meter(struct pulse_peer *peer)
{
    atomic_store(&peer->unreliable_until_ns, pulse_meter_unreliable_until_ns(&peer->meter));
    atomic_store(&peer->round_trip_ns,
                 amount_min(peer->meter.round_trip_ns[0], peer->meter.round_trip_ns[1]));
    atomic_store(&peer->outage_ns, peer->meter.outage_ns);
}

static void
note_answer(struct pulse_peer *peer, uint64_t waited_ns, uint64_t round_trip_ns)
{
    pulse_meter_on_answer(&peer->meter, waited_ns, round_trip_ns, skein_now_ns());
    publish_meter(peer);
    atomic_store(&peer->answered_ns, skein_now_ns());
    atomic_store(&peer->verdict_ns, 0);
    if (atomic_exchange(&peer->is_silent, false))
        obs_log(OBS_INFO, "link", "peer answers again", "node=%u peer=%u", peer->pulse->node,
                peer->node);
}

static void
note_losses(struct line *line)
{
    uint32_t count = echo_loss_count(line->handle);
    if (count > line->loss_count)
        pulse_meter_on_loss(&line->peer->meter, skein_now_ns());
    line->loss_count = count;
}

/* **Returns** 0 once @count pings have been answered; -SKEIN_ETIMEDOUT; the connection's error. */
static int
await_echoes(struct line *line, uint64_t count, uint64_t wait_ns)
{
    uint64_t begun_ns = skein_now_ns();
    uint8_t echoes[64];
    ssize_t n = 1;
    while (n > 0 && line->echoed_count < count) {
        n = skein_socket_recv(line->handle, echoes, sizeof echoes, begun_ns + wait_ns);
        line->echoed_count += n > 0 ? (uint64_t)n : 0;
    }
    uint64_t elapsed_ns = skein_now_ns() - begun_ns;
    line->waited_ns += amount_min(elapsed_ns, wait_ns);
    /* What has stalled this node may have stalled the peer too, as on a shared machine. */
    if (elapsed_ns > wait_ns + STALL_PERIODS * line->peer->pulse->period_ns &&
        !atomic_load(&line->peer->is_silent))
        line->waited_ns = 0;
    if (n <= 0)
        return n == 0 ? -SKEIN_EEOF : (int)n;
    return line->echoed_count > line->sent_count ? -SKEIN_EPROTO : 0;
}

/* Sends one ping, and waits a period at most for the answer to ping number @first. */
static int
ping_once(struct line *line, uint64_t first, uint64_t threshold_ns)
{
    struct pulse_peer *peer = line->peer;
    uint64_t wait_ns = peer->pulse->period_ns;
    if (line->waited_ns < threshold_ns) {
        uint64_t left_ns = threshold_ns - line->waited_ns;
        atomic_store(&peer->verdict_ns, skein_deadline_in(left_ns + LAST_LOOK_NS));
        wait_ns = amount_min(wait_ns, left_ns);
    }
    int rc = skein_socket_send(line->handle, "", 1, skein_deadline_in(DIAL_NS));
    if (rc < 0)
        return rc == -SKEIN_ETIMEDOUT ? -ETIMEDOUT : rc;
    line->sent_count++;
    rc = await_echoes(line, first, wait_ns);
    /* The timer may have overtaken an answer that had already arrived. */
    if (rc == -SKEIN_ETIMEDOUT && line->waited_ns >= threshold_ns && !atomic_load(&peer->is_silent))
        rc = await_echoes(line, first, LAST_LOOK_NS);
    return rc;
}

static int
ping_until_answered(struct line *line)
{
    struct pulse_peer *peer = line->peer;
    const struct pulse *pulse = peer->pulse;
    uint64_t threshold_ns = pulse_meter_threshold_ns(&peer->meter, skein_now_ns());
    uint64_t first = line->sent_count + 1, begun_ns = skein_now_ns();
    int rc;
    line->waited_ns = 0;
    while ((rc = ping_once(line, first, threshold_ns)) == -SKEIN_ETIMEDOUT && !peer->must_redial) {
        pulse_meter_on_wait(&peer->meter, line->waited_ns, skein_now_ns());
        publish_meter(peer);
        if (line->waited_ns >= threshold_ns && !atomic_exchange(&peer->is_silent, true))
            obs_log(OBS_INFO, "link", "peer is silent", "node=%u peer=%u ms=%" PRIu64, pulse->node,
                    peer->node, line->waited_ns / MS_NS);
        audit_act_if(peer->is_silent, AUDIT_ACT_SUSPECTS, NULL, NULL,
                     (skein_now_ns() - begun_ns) * 100 / pulse->timeout_ns);
        /* After a cut, TCP's back-off would delay the answer for as long again. */
        if (line->waited_ns >= PULSE_TIMEOUTS_MAX * pulse->timeout_ns)
            return rc;
    }
    if (rc < 0)
        return rc;
    sometimes_if(atomic_load(&peer->is_silent), "pulse.silent_peer_answers");
    /* After a stall the answers come together, whereas distance delays each by the same time. */
    uint64_t waited_ns = line->waited_ns;
    rc = await_echoes(line, line->sent_count, LAST_LOOK_NS);
    uint64_t stalled_ns = amount_min(waited_ns, (line->echoed_count - first) * pulse->period_ns);
    if (line->sent_count > first)
        note_losses(line);
    note_answer(peer, waited_ns, waited_ns - stalled_ns);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

static int
await_next_ping(struct pulse_peer *peer, uint64_t pinged_ns)
{
    const struct pulse *pulse = peer->pulse;
    uint64_t outage_ns = peer->meter.outage_ns, pause_ns = IDLE_NS;
    if (outage_ns != 0 && pinged_ns < outage_ns + PROBATION_TIMEOUTS * pulse->timeout_ns)
        pause_ns = PROBATION_PERIODS * pulse->period_ns;
    atomic_store(&peer->is_asked, false);
    if (skein_wait(&peer->wake, skein_deadline_in(pause_ns)) == -SKEIN_ECANCELED)
        return -SKEIN_ECANCELED;
    atomic_store(&peer->is_asked, true);
    uint64_t earliest_ns = pinged_ns + pulse->period_ns;
    return skein_now_ns() < earliest_ns ? skein_sleep(earliest_ns) : 0;
}

static int
use_connection(struct pulse_peer *peer, int handle)
{
    struct line line = {.peer = peer, .handle = handle};
    int rc = 0;
    link_watch(handle);
    atomic_store(&peer->handle, handle);
    atomic_store(&peer->is_connected, true);
    while (rc == 0 && !peer->must_redial) {
        uint64_t pinged_ns = skein_now_ns();
        rc = ping_until_answered(&line);
        if (rc == 0 && !peer->must_redial)
            rc = await_next_ping(peer, pinged_ns);
    }
    atomic_store(&peer->is_connected, false);
    /* Another thread may be crashing, and its alarm must not go to a reused descriptor. */
    if (atomic_exchange(&peer->handle, -1) == handle)
        skein_close(handle);
    return rc;
}

/* The deadline is long, so that attempts do not fill the listen queue of a process that hangs. */
static int
greet(const struct pulse_peer *peer, int handle)
{
    const struct pulse *pulse = peer->pulse;
    uint64_t deadline_ns = skein_deadline_in(DIAL_NS / 3);
    struct wire_writer out = {0};
    uint8_t answer;
    wire_put_space(&out, LINK_FRAME_HEADER_BYTES);
    wire_put_u64(&out, LINK_GUEST_MAGIC);
    wire_put_u8(&out, PULSE_PROTOCOL);
    wire_put_u16(&out, (uint16_t)pulse->node);
    wire_put_u16(&out, (uint16_t)peer->node);
    wire_put_raw(&out, pulse->cluster_name, strlen(pulse->cluster_name));
    link_frame_header(out.data, out.data + LINK_FRAME_HEADER_BYTES,
                      out.count - LINK_FRAME_HEADER_BYTES);
    int rc = skein_socket_send(handle, out.data, out.count, deadline_ns);
    wire_writer_deinit(&out);
    if (rc < 0)
        return rc;
    ssize_t n = skein_socket_recv(handle, &answer, 1, deadline_ns);
    return n == 0 ? -SKEIN_EEOF : (int)n;
}

/* **Returns** the handle of a connection that the peer has accepted, or an error. */
static int
dial(struct pulse_peer *peer)
{
    const struct skein_addr addr = peer->addr;
    uint64_t begun_ns = skein_now_ns();
    uint64_t patience_ns =
        amount_max(peer->pulse->timeout_ns / 2, pulse_meter_threshold_ns(&peer->meter, begun_ns));
    int handle = skein_socket_connect(&addr, begun_ns + patience_ns);
    if (handle < 0)
        return handle;
    uint64_t round_trip_ns = amount_min(skein_now_ns() - begun_ns, patience_ns);
    int rc = greet(peer, handle);
    if (rc < 0) {
        skein_close(handle);
        return rc;
    }
    /* This sample may include this shard's own work, so it counts only until the first answer. */
    note_answer(peer, 0, round_trip_ns);
    note_answer(peer, 0, round_trip_ns);
    if (memcmp(addr.ip, peer->addr.ip, sizeof addr.ip) == 0 && addr.port == peer->addr.port)
        peer->must_redial = false;
    return handle;
}

/* The process that was measured has ended, which the link reports by itself. */
static void
forget(struct pulse_peer *peer)
{
    peer->meter = (struct pulse_meter){.timeout_ns = peer->pulse->timeout_ns};
    publish_meter(peer);
    atomic_store(&peer->is_silent, false);
}

void
pulse_ping_main(void *arg)
{
    struct pulse_peer *peer = arg;
    uint64_t since_ns = skein_now_ns();
    do {
        if (peer->must_redial)
            since_ns = skein_now_ns();
        peer->must_redial = false;
        atomic_store(&peer->is_asked, true); /* so only a meeting ends the pause below */
        int rc = dial(peer);
        if (rc >= 0) {
            rc = use_connection(peer, rc);
            since_ns = skein_now_ns();
        }
        if (link_is_hang_up(rc))
            forget(peer);
        if (peer->must_redial)
            continue;
        if (rc == -ECONNREFUSED)
            break;
        /* A peer hangs up until it has met this node too, and an older one always does. */
        uint64_t pause_ns = peer->pulse->period_ns;
        if (!atomic_load(&peer->is_silent))
            pause_ns += skein_now_ns() - since_ns;
        (void)!skein_wait(&peer->wake, skein_deadline_in(pause_ns));
    } while (!skein_cancelled() && (peer->must_redial || skein_now_ns() < since_ns + DIAL_NS));
    atomic_store(&peer->is_silent, false);
    atomic_store(&peer->is_asked, false);
    peer->gave_up_ns = skein_now_ns();
    peer->has_fiber = false;
}
