/* SPDX-License-Identifier: Apache-2.0 */
#include "peer/liveness/peer_path.h"

#include "base/amount.h"
#include "base/mutation.h"
#include "base/units.h"
#include "peer/durations.h"
#include "peer/liveness/internal.h"
#include "peer/liveness/peer_table.h"
#include "skein/fiber.h"

#define GRACE_DOUBLINGS_MAX 10u
/* After a pause in the probing, this many probes must confirm that the path is still mute
 * (peer/liveness/peer_path.h). */
#define CONFIRMING_COUNT 3u

static uint64_t
election_ns(const struct peer_path *path)
{
    return path->election_ticks * path->tick_ns;
}

static uint64_t
round_trip_ns(const struct peer_path *path)
{
    return peer_table_round_trip_ns(path->table, path->node);
}

/* Returns whether the last probe was sent so long ago that the unanswered probes no longer count. A
 * few probes may simply be lost, so they are evidence only while probing continues. */
static bool
has_lapsed(const struct peer_path *path, uint64_t now_ns)
{
    return now_ns > path->evidence->last_ns + 2 * election_ns(path);
}

uint32_t
peer_path_patience_ticks(uint32_t election_ticks)
{
    return (election_ticks * 2 + 4) / 5;
}

uint64_t
peer_path_grace_ns(uint64_t tick_ns, uint64_t bytes, uint32_t suspicion_count)
{
    return (tick_ns / 2 + bytes * PEER_PATH_NS_PER_BYTE)
           << amount_min(suspicion_count, GRACE_DOUBLINGS_MAX);
}

/* ---- evidence ---- */

/*
 * Flags the peer as slow if the answer that has just arrived was late, so that is_mute waits longer
 * for it. The measured round trip cannot show this, because it is sampled every few seconds,
 * whereas a slow link's queue fills within a few ticks. With a full queue, one retransmission would
 * make a working path look mute, and a detour would only pass through the same queue.
 */
static void
note_delay(const struct peer_path *path, uint64_t now_ns)
{
    struct path_evidence *evidence = path->evidence;
    uint32_t count = evidence->unanswered_count;
    if (count == 0 || count > path->election_ticks ||
        now_ns > evidence->last_ns + 2 * path->tick_ns)
        return;
    if (count >= peer_path_patience_ticks(path->election_ticks))
        evidence->slow_until_ns = now_ns + PEER_SLOW_NS;
    else if (count > 1 + round_trip_ns(path) / path->tick_ns)
        evidence->slow_until_ns =
            amount_max(evidence->slow_until_ns, now_ns + PEER_QUEUED_TIMEOUTS * election_ns(path));
}

void
peer_path_on_heard(struct path_evidence *evidence, struct peer_table *table, uint32_t node,
                   uint64_t now_ns)
{
    evidence->heard_ns = now_ns;
    peer_table_on_heard(table, node, now_ns);
}

void
peer_path_on_answer(const struct peer_path *path, bool is_probe, uint64_t now_ns)
{
    struct path_evidence *evidence = path->evidence;
    note_delay(path, now_ns);
    if (is_probe && evidence->is_timed) {
        evidence->is_timed = false;
        peer_table_on_round_trip(path->table, path->node,
                                 amount_less(now_ns, evidence->checked_ns));
    }
    evidence->unanswered_count = 0;
    evidence->asked_ns = 0;
    evidence->last_ns = now_ns;
    peer_table_on_answer(path->table, path->node, now_ns);
}

void
peer_path_forget(struct path_evidence *evidence)
{
    evidence->unanswered_count = 0;
    evidence->asked_ns = 0;
    evidence->is_timed = false;
}

void
peer_path_probe(const struct peer_path *path, uint64_t now_ns)
{
    struct path_evidence *evidence = path->evidence;
    /* Probe about once per tick. The threshold is lower than a tick, because ticks are not evenly
     * spaced. */
    if (now_ns < evidence->last_ns + path->tick_ns / 4 * 3)
        return;
    if (has_lapsed(path, now_ns)) {
        evidence->unanswered_count = 0;
        if (evidence->heard_ns >= evidence->asked_ns)
            evidence->asked_ns = 0;
    }
    if (evidence->asked_ns == 0)
        evidence->asked_ns = now_ns;
    evidence->unanswered_count++;
    evidence->last_ns = now_ns;
    evidence->is_timed = false;
    path->send_probe(path->owner, path->node);
}

static uint64_t
earliest_check_ns(const struct peer_path *path)
{
    return path->evidence->checked_ns + 2 * timeout_for(TIMEOUT_PING, election_ns(path), 0);
}

uint64_t
peer_path_check_ns(const struct peer_path *path)
{
    uint64_t doubt_ns = peer_table_doubt_ns(path->table, path->node);
    return doubt_ns == SKEIN_NEVER ? doubt_ns : amount_max(doubt_ns, earliest_check_ns(path));
}

/* Returns whether a probe sent now can measure the round trip. Probes have no ids, so an answer can
 * be matched only to a probe that follows a pause. */
static bool
can_time_probe(const struct peer_path *path, uint64_t now_ns)
{
    const struct path_evidence *evidence = path->evidence;
    uint64_t pause_ns = timeout_for(TIMEOUT_ANSWER, election_ns(path), round_trip_ns(path));
    return evidence->unanswered_count == 0 && now_ns >= evidence->checked_ns + pause_ns;
}

/* Returns whether the round trip must be measured again. If the keepalive interval is above one
 * second, a sample stays valid for PEER_SAMPLE_KEEP_ALIVES more intervals, so that measuring adds
 * little traffic to a cluster that is configured to send little. */
static bool
needs_round_trip(const struct peer_path *path, uint64_t now_ns)
{
    uint64_t keep_alive_ns = timeout_keep_alive_ns(path->tick_ns);
    uint64_t extra_ns =
        keep_alive_ns > PEER_KEEP_ALIVE_NS ? PEER_SAMPLE_KEEP_ALIVES * keep_alive_ns : 0;
    return peer_table_needs_round_trip(path->table, path->node, amount_less(now_ns, extra_ns));
}

void
peer_path_check(const struct peer_path *path, uint64_t now_ns)
{
    bool is_doubted = peer_table_is_silent(path->table, path->node)
                          ? now_ns >= earliest_check_ns(path)
                          : now_ns >= peer_path_check_ns(path);
    bool is_timed = !is_doubted && needs_round_trip(path, now_ns) && can_time_probe(path, now_ns);
    if (!is_timed && (!is_doubted || mutation_on(MUTATION_DOUBT_UNPROBED)))
        return;
    path->evidence->checked_ns = now_ns;
    path->evidence->is_timed = is_timed;
    path->send_probe(path->owner, path->node);
}

/* ---- verdicts ---- */

static bool
is_mute(const struct peer_path *path, uint64_t now_ns)
{
    const struct path_evidence *evidence = path->evidence;
    if (evidence->unanswered_count == 0 || has_lapsed(path, now_ns) ||
        mutation_on(MUTATION_MUTE_UNNOTICED))
        return false;
    if (mutation_on(MUTATION_SLOW_IS_MUTE))
        return evidence->unanswered_count > peer_path_patience_ticks(path->election_ticks);
    uint64_t patience_ticks = now_ns < evidence->slow_until_ns
                                  ? path->election_ticks
                                  : peer_path_patience_ticks(path->election_ticks);
    return evidence->unanswered_count > patience_ticks + 2 * round_trip_ns(path) / path->tick_ns;
}

bool
peer_path_is_silent(const struct peer_path *path, uint64_t now_ns)
{
    return is_mute(path, now_ns) || peer_table_is_silent(path->table, path->node);
}

enum peer_reach
peer_path_reach(const struct peer_path *path, uint64_t now_ns)
{
    const struct path_evidence *evidence = path->evidence;
    uint64_t quiet_ns = evidence->heard_ns ? amount_less(now_ns, evidence->heard_ns) : UINT64_MAX;
    peer_path_check(path, now_ns);
    if (peer_table_is_silent(path->table, path->node))
        return PEER_SILENT;
    if (is_mute(path, now_ns)) {
        peer_path_probe(path, now_ns);
        return PEER_SILENT;
    }
    if (quiet_ns < election_ns(path))
        return PEER_ANSWERS;
    peer_path_probe(path, now_ns);
    /* Also judge by elapsed time, because infrequent requests send too few probes for is_mute. */
    uint64_t patience_ns = election_ns(path) / 2 + PEER_PROBE_ROUND_TRIPS * round_trip_ns(path);
    if (evidence->asked_ns > evidence->heard_ns && now_ns >= evidence->asked_ns + patience_ns)
        return PEER_SILENT;
    /* The peer still counts as answering until it has been quiet for two election timeouts, which
     * is also how long a follower may trust its leader. */
    return quiet_ns < 2 * election_ns(path) ? PEER_ANSWERS : PEER_ASKED;
}

uint64_t
peer_path_unanswered_ns(const struct peer_path *path, uint64_t now_ns)
{
    const struct path_evidence *evidence = path->evidence;
    uint64_t since_ns = peer_table_silent_since_ns(path->table, path->node);
    uint64_t confirming_count =
        CONFIRMING_COUNT + PEER_PROBE_ROUND_TRIPS * round_trip_ns(path) / path->tick_ns;
    if (evidence->unanswered_count >= confirming_count && !has_lapsed(path, now_ns))
        since_ns = amount_min(since_ns, evidence->asked_ns);
    return amount_less(now_ns, since_ns);
}
