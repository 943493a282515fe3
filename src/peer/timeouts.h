/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_TIMEOUTS_H
#define PEER_TIMEOUTS_H

#include <stdbool.h>
#include <stdint.h>

/*
 * How long a node waits for another node (docs/design/nodes.md). Callers name the kind of
 * their wait instead of hard-coding a duration.
 *
 * The kinds from TIMEOUT_EXCHANGE to TIMEOUT_ABANDON are multiples of one unit, which is the
 * longest of a second, the election timeout, and eight round trips. They therefore keep their order
 * at every distance: a caller that waits with a later kind outlasts a callee that waits with an
 * earlier one. The election timeout counts because the peer may in turn wait for a more distant
 * node, but only up to 32 round trips, so that a long election timeout slows nothing else on a LAN.
 *
 * These timeouts affect only timing, and safety never depends on them. Raft's own timer and the
 * leases are not derived here, because all nodes must agree on those.
 */

struct replica;
struct txn_coordinator;

enum timeout {
    /* The first three kinds are the failure detector's, and use the round trip to the peer in
     * question. A number at the start of a later kind's comment is its length in units. */
    TIMEOUT_PING,    /* the pause between pings to a peer that is overdue */
    TIMEOUT_SILENCE, /* a peer that leaves pings unanswered for this long is silent */
    TIMEOUT_OUTAGE,  /* a longer delay is an outage, even on a busy machine */

    TIMEOUT_EXCHANGE, /* 1/4: a request and its reply, on a connection that is open */
    TIMEOUT_BARRIER,  /* 1/2, or five round trips if that is longer: a follower's read barrier */
    TIMEOUT_ROUND,    /* 3/4: quorum rounds at several leaders, some of which may have moved */
    TIMEOUT_ANSWER,   /* 1: any one question, for which a connection may have to be opened */
    TIMEOUT_COMMIT,   /* 2: finding the leader, connecting to it, and committing an entry */
    /* 3: a commit plus an election. After this long, a report that is sent each second has
     * expired. */
    TIMEOUT_FAILOVER,
    TIMEOUT_OPERATION, /* 5: several such steps, as in a change of members */
    TIMEOUT_ABANDON,   /* 10: the other side has given up, so what it began can be dropped */

    /* A transaction that is not stuck releases its locks within this time, which is short on a LAN
     * and takes several rounds elsewhere. */
    TIMEOUT_LOCKS,
    /* The default of --command-timeout-ms. Clients rely on it, so no measurement changes it. */
    TIMEOUT_COMMAND,
};

/* timeout_for - the length of a wait of this @kind. @round_trip_ns is the measured round trip to
 * the peer, or the longest to any peer if several may be involved. It is 0 if it is unknown. */
uint64_t timeout_for(enum timeout kind, uint64_t election_ns, uint64_t round_trip_ns);

/* The current inputs of a node's timeouts. All zeros give the timeouts of a LAN. */
struct timeouts {
    uint64_t election_ns;
    uint64_t round_trip_ns; /* the longest round trip to any peer, or 0 */
};

/* replica_timeouts - the current inputs for the replica's node. It runs on any shard. */
struct timeouts replica_timeouts(const struct replica *replica);

static inline uint64_t
timeouts_ns(struct timeouts timeouts, enum timeout kind)
{
    return timeout_for(kind, timeouts.election_ns, timeouts.round_trip_ns);
}

/* timeouts_deadline - the end of a wait of this @kind that begins now. */
uint64_t timeouts_deadline(struct timeouts timeouts, enum timeout kind);

/* timeouts_differ_much - whether two nodes' election timeouts are so far apart that one node takes
 * the other's normal delays for failures. */
bool timeouts_differ_much(uint64_t election_ns, uint64_t other_election_ns);

/* timeout_keep_alive_ns - how often an idle node repeats its status and keeps its paths open. That
 * is once a second, or every 15 s if the heartbeat interval @tick_ns is a second or more. */
uint64_t timeout_keep_alive_ns(uint64_t tick_ns);

/* txn_timeout_ms - the length of a wait of this @kind in a transaction. */
uint32_t txn_timeout_ms(struct txn_coordinator *coordinator, enum timeout kind);

#endif
