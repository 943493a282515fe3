/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The fiber that pings one peer. A peer is declared silent only if a ping on an established
 * connection goes unanswered while no other path completes a round trip. A failure to connect never
 * makes a peer silent, but a peer that is already silent stays so for a limited time.
 *
 * On one connection the answers come in the order of the pings, and never outnumber them. If the
 * peer has a key, an answer counts only if it is authenticated (sealed) with the secret that was
 * exchanged in a handshake with that key.
 */
#include "peer/table/entry.h"

#include <errno.h>
#include <inttypes.h>

#include "base/amount.h"
#include "base/audit_act.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "obs/log.h"
#include "peer/durations.h"
#include "peer/liveness/internal.h"
#include "peer/liveness/peer_table.h"
#include "peer/liveness/ping_meter.h"
#include "skein/shard.h"

struct line {
    struct peer_entry *peer;
    int handle;
    struct echo_seal seal;
    uint32_t loss_count;
    uint64_t sent_count, echoed_count;
    struct echo_record arriving; /* the bytes of the next answer received so far */

    /* The next fields describe the current wait for an answer. */
    uint64_t begun_ns, threshold_ns;
    uint64_t waited_ns; /* counts only the time in which this shard was running */
    bool has_stalled;   /* this shard stalled during the wait, so the wait is not a valid sample */
};

static bool
is_silent(const struct peer_entry *peer)
{
    return atomic_load(&peer->silent_since_ns) != 0;
}

static void
publish_meter(struct peer_entry *peer)
{
    atomic_store(&peer->unreliable_until_ns, ping_meter_unreliable_until_ns(&peer->meter));
    atomic_store(&peer->outage_ns, peer->meter.outage_ns);
}

static void
note_answer(struct peer_entry *peer, uint64_t waited_ns, uint64_t round_trip_ns)
{
    ping_meter_on_answer(&peer->meter, waited_ns, round_trip_ns, skein_now_ns());
    publish_meter(peer);
    atomic_store(&peer->verdict_ns, 0);
    peer_table_on_round_trip(peer->table, peer->node, round_trip_ns);
    peer_table_on_answer(peer->table, peer->node, skein_now_ns());
}

static void
note_losses(struct line *line)
{
    uint32_t count = echo_loss_count(line->handle);
    if (count > line->loss_count)
        ping_meter_on_loss(&line->peer->meter, skein_now_ns());
    line->loss_count = count;
}

/* ---- one wait for an answer ---- */

/*
 * Returns how much of the current wait counts as an outage. A slow link's queue can grow by
 * seconds, and delay a ping while the peer's other messages keep arriving. For a peer beyond the
 * LAN, the time during which it was still heard therefore does not count.
 */
static uint64_t
outage_ns(const struct line *line)
{
    const struct peer_entry *peer = line->peer;
    if (ping_meter_is_near(&peer->meter) || mutation_on(MUTATION_QUEUE_IS_OUTAGE))
        return line->waited_ns;
    uint64_t queue_ns = peer_table_timeout_ns(peer->table, peer->node, TIMEOUT_FAILOVER);
    uint64_t heard_ns = amount_min(atomic_load(&peer->heard_ns), line->begun_ns + queue_ns);
    return amount_min(line->waited_ns, amount_less(skein_now_ns(), heard_ns));
}

/* Returns how long the peer has answered nothing. An answer on another path shows that the peer is
 * alive, whatever happened to the ping. */
static uint64_t
unanswered_ns(const struct line *line)
{
    if (mutation_on(MUTATION_SILENCE_IGNORES_PATHS))
        return outage_ns(line);
    uint64_t answered_ns = atomic_load(&line->peer->answered_ns);
    return amount_min(outage_ns(line), amount_less(skein_now_ns(), answered_ns));
}

/* **Returns** 0, or -SKEIN_EPROTO for bytes that are not the answer to the next ping. */
static int
take_answers(struct line *line, const uint8_t *data, size_t count)
{
    struct echo_record *arriving = &line->arriving;
    for (size_t i = 0; i < count; i++) {
        arriving->bytes[arriving->count++] = data[i];
        if (arriving->count < echo_record_bytes(&line->seal))
            continue;
        const struct echo_record expected =
            echo_record(&line->seal, ECHO_ANSWER, line->echoed_count);
        if (line->echoed_count == line->sent_count || !echo_record_equal(arriving, &expected))
            return -SKEIN_EPROTO;
        line->echoed_count++;
        arriving->count = 0;
    }
    return 0;
}

/* **Returns** 0 once @count pings have been answered; -SKEIN_ETIMEDOUT; the connection's error. */
static int
await_echoes(struct line *line, uint64_t count, uint64_t wait_ns)
{
    uint64_t begun_ns = skein_now_ns();
    uint8_t data[256];
    int rc = 0;
    skein_assert(count <= line->sent_count && line->echoed_count <= line->sent_count);
    while (rc == 0 && line->echoed_count < count) {
        ssize_t n = skein_socket_recv(line->handle, data, sizeof data, begun_ns + wait_ns);
        if (n > 0)
            rc = take_answers(line, data, (size_t)n);
        else
            rc = n == 0 ? -SKEIN_EEOF : (int)n;
    }
    uint64_t elapsed_ns = skein_now_ns() - begun_ns;
    if (mutation_on(MUTATION_OWN_STALL_COUNTS))
        wait_ns = elapsed_ns;
    line->waited_ns += amount_min(elapsed_ns, wait_ns);
    /* Restart the wait after a local stall, because its cause may have stalled the peer too, as on
     * a shared machine. */
    if (elapsed_ns > wait_ns + PEER_STALL_PERIODS * line->peer->table->period_ns &&
        !is_silent(line->peer)) {
        line->waited_ns = 0;
        line->has_stalled = true;
    }
    return rc;
}

/* Sends one ping, and waits a period at most for the answer to ping number @first. */
static int
ping_once(struct line *line, uint64_t first)
{
    struct peer_entry *peer = line->peer;
    uint64_t wait_ns = peer->table->period_ns;
    uint64_t left_ns = amount_less(line->threshold_ns, unanswered_ns(line));
    if (left_ns > 0) {
        uint64_t verdict_ns = skein_deadline_in(left_ns + PEER_LAST_LOOK_NS);
        atomic_store(&peer->doubt_ns, amount_less(verdict_ns, line->threshold_ns / 2));
        atomic_store(&peer->verdict_ns, verdict_ns);
        wait_ns = amount_min(wait_ns, left_ns);
    }
    const struct echo_record ping = echo_record(&line->seal, ECHO_PING, line->sent_count);
    int rc = skein_socket_send(line->handle, ping.bytes, ping.count,
                               skein_deadline_in(PEER_PING_DIAL_NS));
    if (rc < 0)
        return rc == -SKEIN_ETIMEDOUT ? -ETIMEDOUT : rc;
    line->sent_count++;
    rc = await_echoes(line, first, wait_ns);
    /* Check once more before a verdict, because the timer may have fired ahead of an answer that
     * had already arrived. */
    if (rc == -SKEIN_ETIMEDOUT && unanswered_ns(line) >= line->threshold_ns && !is_silent(peer))
        rc = await_echoes(line, first, PEER_LAST_LOOK_NS);
    return rc;
}

static void
judge(const struct line *line)
{
    struct peer_entry *peer = line->peer;
    uint64_t now_ns = skein_now_ns(), silent_ns = unanswered_ns(line);
    skein_assert(atomic_load(&peer->is_connected) && line->echoed_count < line->sent_count);
    ping_meter_on_wait(&peer->meter, outage_ns(line), now_ns);
    publish_meter(peer);
    if (silent_ns >= line->threshold_ns && !is_silent(peer) &&
        !mutation_on(MUTATION_SILENCE_UNNOTICED)) {
        atomic_store(&peer->silent_since_ns, amount_max(now_ns - silent_ns, 1));
        obs_log(OBS_INFO, "link", "peer is silent", "node=%u peer=%u ms=%" PRIu64,
                peer->table->node, peer->node, silent_ns / MS_NS);
    }
    audit_act_if(is_silent(peer), AUDIT_ACT_SUSPECTS, NULL, NULL,
                 (now_ns - line->begun_ns) * 100 / peer->table->timeout_ns);
}

static int
ping_until_answered(struct line *line)
{
    struct peer_entry *peer = line->peer;
    const struct peer_table *table = peer->table;
    uint64_t first = line->sent_count + 1;
    int rc;
    line->begun_ns = skein_now_ns();
    line->threshold_ns = ping_meter_threshold_ns(&peer->meter, line->begun_ns);
    line->waited_ns = 0;
    line->has_stalled = false;
    while ((rc = ping_once(line, first)) == -SKEIN_ETIMEDOUT && !peer->must_redial) {
        judge(line);
        /* Dial again after a long outage. Once the network recovers, TCP's retransmission backoff
         * on the old connection could double the length of the outage. */
        if (outage_ns(line) >=
                amount_max(PEER_OUTAGE_TIMEOUTS_MAX * table->timeout_ns, line->threshold_ns) &&
            !mutation_on(MUTATION_PINGS_NOT_REDIALLED))
            return rc;
    }
    if (rc < 0)
        return rc;
    sometimes_if(is_silent(peer), "pulse.silent_peer_answers");
    /*
     * Distinguish a stalled peer from a distant peer. After a stall all answers arrive together,
     * whereas a distant peer's arrive one period apart. So each answer that is already here
     * shortens the sample of the round trip by one period.
     */
    skein_assert(line->echoed_count >= first);
    uint64_t waited_ns = line->waited_ns;
    rc = await_echoes(line, line->sent_count, PEER_LAST_LOOK_NS);
    uint64_t stalled_ns = amount_min(waited_ns, (line->echoed_count - first) * table->period_ns);
    if (line->sent_count > first)
        note_losses(line);
    uint64_t round_trip_ns = waited_ns - stalled_ns;
    if (line->has_stalled)
        round_trip_ns = peer_table_round_trip_ns(table, peer->node);
    note_answer(peer, waited_ns, round_trip_ns);
    return rc == -SKEIN_ETIMEDOUT ? 0 : rc;
}

/* ---- the connection ---- */

static int
await_next_ping(struct peer_entry *peer, uint64_t pinged_ns)
{
    const struct peer_table *table = peer->table;
    uint64_t outage_ns = peer->meter.outage_ns, pause_ns = PEER_IDLE_PING_NS;
    if (outage_ns != 0 && pinged_ns < outage_ns + PEER_PROBATION_TIMEOUTS * table->timeout_ns)
        pause_ns = PEER_PROBATION_PERIODS * table->period_ns;
    atomic_store(&peer->is_asked, false);
    if (skein_wait(&peer->wake, skein_deadline_in(pause_ns)) == -SKEIN_ECANCELED)
        return -SKEIN_ECANCELED;
    (void)peer_entry_ask(peer);
    uint64_t earliest_ns = pinged_ns + table->period_ns;
    return skein_now_ns() < earliest_ns ? skein_sleep(earliest_ns) : 0;
}

static int
keep_pinging(struct line *line)
{
    struct peer_entry *peer = line->peer;
    int rc = 0;
    atomic_store(&peer->is_connected, true);
    while (rc == 0 && !peer->must_redial) {
        uint64_t pinged_ns = skein_now_ns();
        rc = ping_until_answered(line);
        if (rc == 0 && !peer->must_redial)
            rc = await_next_ping(peer, pinged_ns);
    }
    atomic_store(&peer->is_connected, false);
    return rc;
}

static int
use_connection(struct line *line)
{
    struct peer_entry *peer = line->peer;
    skein_assert(atomic_load(&peer->handle) == -1 && !atomic_load(&peer->is_connected));
    link_watch(line->handle);
    peer->alarm = echo_record(&line->seal, ECHO_ALARM, 0);
    atomic_store(&peer->handle, line->handle);
    int rc = keep_pinging(line);
    /* Do not close the socket if a crashing thread has taken it, because its alarm must not go to a
     * reused descriptor. */
    if (atomic_exchange(&peer->handle, -1) == line->handle)
        skein_close(line->handle);
    return rc;
}

/* **Returns** 0 once the peer has accepted the connection, or an error. */
static int
dial(struct line *line, bool is_keyed, uint64_t *out_round_trip_ns)
{
    struct peer_entry *peer = line->peer;
    uint64_t begun_ns = skein_now_ns();
    uint64_t patience_ns =
        amount_max(peer->table->timeout_ns / 2, ping_meter_threshold_ns(&peer->meter, begun_ns));
    patience_ns =
        amount_max(patience_ns, peer_table_timeout_ns(peer->table, peer->node, TIMEOUT_SILENCE));
    const struct skein_addr addr = peer->addr;
    line->handle = skein_socket_connect(&addr, begun_ns + patience_ns);
    if (line->handle < 0)
        return line->handle;
    *out_round_trip_ns = amount_min(skein_now_ns() - begun_ns, patience_ns);
    int rc = ping_greet(peer, &line->handle, is_keyed, &line->seal);
    if (rc < 0)
        skein_close(line->handle);
    return rc;
}

/* **Returns** why the attempt has failed or the connection has ended. */
static int
connect_once(struct peer_entry *peer, bool *out_was_accepted)
{
    const struct skein_addr addr = peer->addr;
    const struct skein_public_key key = peer->key;
    struct line line = {.peer = peer};
    bool has_key = replica_key_is_set(&key);
    uint64_t round_trip_ns = 0;
    *out_was_accepted = false;
    if (peer_entry_is_revoked(peer))
        return -SKEIN_EIDENTITY;
    int rc = dial(&line, has_key, &round_trip_ns);
    *out_was_accepted = rc == 0;
    if (rc < 0)
        return rc;
    skein_assert((line.seal.mac != NULL) == has_key);
    /* The handshake has suspended, so the key may have been revoked or replaced meanwhile. */
    if (peer_entry_is_revoked(peer)) {
        peer->must_redial = true;
    } else if (skein_public_key_equal(&key, &peer->key)) {
        /* Use the time to connect as both samples of the round trip. That time may include this
         * shard's own work, but the first answer to a ping corrects it, because the lower sample
         * counts. */
        note_answer(peer, 0, round_trip_ns);
        note_answer(peer, 0, round_trip_ns);
        if (memcmp(addr.ip, peer->addr.ip, sizeof addr.ip) == 0 && addr.port == peer->addr.port)
            peer->must_redial = false;
    }
    return use_connection(&line);
}

/* Forgets the measurements of a peer whose process has ended. The link reports that event
 * separately. */
static void
forget(struct peer_entry *peer)
{
    peer->meter = (struct ping_meter){.timeout_ns = peer->table->timeout_ns};
    publish_meter(peer);
    atomic_store(&peer->silent_since_ns, 0);
}

void
ping_main(void *arg)
{
    struct peer_entry *peer = arg;
    uint64_t since_ns = skein_now_ns();
    skein_assert(peer->table->has_pings && peer->addr.port != 0);
    do {
        bool was_accepted;
        if (peer->must_redial)
            since_ns = skein_now_ns();
        peer->must_redial = false;
        /* Set is_asked so that requests for a ping do not wake this fiber. Only a new connection to
         * the peer should end the pause below. */
        (void)peer_entry_ask(peer);
        int rc = connect_once(peer, &was_accepted);
        if (was_accepted)
            since_ns = skein_now_ns();
        if (link_is_hang_up(rc))
            forget(peer);
        if (peer->must_redial)
            continue;
        if (rc == -ECONNREFUSED)
            break;
        /* Lengthen the pause between attempts, because a peer refuses pings until it has connected
         * to this node too. Keep the pause short for a silent peer, so that its return is
         * noticed quickly. */
        uint64_t pause_ns = peer->table->period_ns;
        if (!is_silent(peer))
            pause_ns += skein_now_ns() - since_ns;
        (void)!skein_wait(&peer->wake, skein_deadline_in(pause_ns));
    } while (!skein_cancelled() &&
             (peer->must_redial || skein_now_ns() < since_ns + PEER_PING_DIAL_NS));
    atomic_store(&peer->silent_since_ns, 0);
    atomic_store(&peer->is_asked, false);
    peer->gave_up_ns = skein_now_ns();
    peer->has_fiber = false;
}
