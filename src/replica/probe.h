/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PROBE_H
#define REPLICA_PROBE_H

#include "replica/replica.h"

/*
 * Whether a peer answers on the path that requests take. While a request is overdue, its sender
 * probes the peer once a tick, and a peer that leaves several probes unanswered is *mute*. Probes
 * are counted instead of timed, so a stall of the sender accuses nobody.
 *
 * The evidence may be false. It decides when a request takes another route, and never whether that
 * is safe (docs/design/0095-writes.md).
 */

/* A long command takes longer to send and to commit. */
#define PROBE_NS_PER_BYTE 250u
#define PROBE_SLOW_NS UINT64_C(60000000000)

struct peer_probe {
    uint64_t last_ns;       /* of the last probe or answer */
    uint64_t slow_until_ns; /* the peer is distant or busy, and gets more time */
    uint32_t unanswered_count;
};

static inline uint32_t
probe_patience_ticks(const struct replica_options *options)
{
    return (options->election_ticks * 2 + 4) / 5;
}

/* Probes can be lost, so those that nobody has followed up prove nothing any more. */
static inline bool
probe_has_lapsed(const struct peer_probe *probe, const struct replica_options *options,
                 uint64_t now_ns)
{
    return now_ns > probe->last_ns + 2 * options->election_ticks * options->tick_ns;
}

/* probe_take_turn - whether the caller is to send a probe now. Ticks are not evenly spaced. */
static inline bool
probe_take_turn(struct peer_probe *probe, const struct replica_options *options, uint64_t now_ns)
{
    if (now_ns < probe->last_ns + options->tick_ns / 4 * 3)
        return false;
    if (probe_has_lapsed(probe, options, now_ns))
        probe->unanswered_count = 0;
    probe->unanswered_count++;
    probe->last_ns = now_ns;
    return true;
}

/* probe_on_answer - the peer has replied to a probe or to any request. */
static inline void
probe_on_answer(struct peer_probe *probe, const struct replica_options *options, uint64_t now_ns)
{
    uint32_t count = probe->unanswered_count;
    if (count > 0 && count >= probe_patience_ticks(options) && count <= options->election_ticks &&
        now_ns <= probe->last_ns + 2 * options->tick_ns)
        probe->slow_until_ns = now_ns + PROBE_SLOW_NS;
    probe->unanswered_count = 0;
    probe->last_ns = now_ns;
}

static inline bool
probe_is_mute(const struct peer_probe *probe, const struct replica_options *options,
              uint64_t now_ns)
{
    if (probe->unanswered_count == 0 || probe_has_lapsed(probe, options, now_ns))
        return false;
    if (now_ns < probe->slow_until_ns)
        return probe->unanswered_count > options->election_ticks;
    return probe->unanswered_count > probe_patience_ticks(options);
}

/* probe_grace_ns - how long a request of @bytes stays with a mute peer, if it has already left
 * @suspicion_count of them. The time doubles, so that a request also gets through a slow link. */
static inline uint64_t
probe_grace_ns(const struct replica_options *options, uint64_t bytes, uint32_t suspicion_count)
{
    uint32_t doublings = suspicion_count < 10 ? suspicion_count : 10;
    return (options->tick_ns / 2 + bytes * PROBE_NS_PER_BYTE) << doublings;
}

#endif
