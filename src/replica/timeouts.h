/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TIMEOUTS_H
#define REPLICA_TIMEOUTS_H

#include <stdint.h>

/*
 * How long a node waits for another node (docs/design/0098-silence.md). Code that waits names the
 * kind of its wait, and has no duration of its own.
 *
 * All kinds from TIMEOUT_EXCHANGE on are multiples of one unit, which is the longest of a second,
 * the election timeout, and five round trips. They therefore keep their order at every distance: a
 * caller that waits with a later kind outlasts a callee that waits with an earlier one. The
 * election timeout counts even if the measured round trip is short, because the peer may in turn be
 * waiting for a distant node.
 *
 * A timeout decides when something happens, and never whether it is safe. Raft's own timer and the
 * leases are not derived here, because all nodes must agree on those.
 */

/* The manual advises an election timeout of at least this many round trips. */
#define TIMEOUT_ROUND_TRIPS_PER_ELECTION 5u

enum timeout {
    /* The failure detector's kinds, which take the round trip to the one peer in question. */
    TIMEOUT_PING,    /* the pause between pings to a peer that is overdue */
    TIMEOUT_SILENCE, /* a peer that leaves pings unanswered for this long is silent */
    TIMEOUT_OUTAGE,  /* a longer delay is an outage, even on a busy machine */

    TIMEOUT_EXCHANGE,  /* 1/2: a request and its reply, on a connection that is open */
    TIMEOUT_ANSWER,    /* 1: also connecting first, or a round of the peer with its majority */
    TIMEOUT_COMMIT,    /* 2: finding the leader, connecting to it, and committing an entry */
    TIMEOUT_FAILOVER,  /* 3: also an election. A report that is repeated each second has lapsed. */
    TIMEOUT_OPERATION, /* 5: several such steps, as in a change of members */
    TIMEOUT_ABANDON,   /* 10: the other side has given up, so what it began can be dropped */
};

/* timeout_for - the length of a wait of this @kind. @round_trip_ns is the measured round trip to
 * the peer, or the longest to any peer if several may be involved. It is 0 if it is unknown. */
uint64_t timeout_for(enum timeout kind, uint64_t election_ns, uint64_t round_trip_ns);

/* timeout_advised_election_ns - the shortest election timeout that suits @round_trip_ns. */
uint64_t timeout_advised_election_ns(uint64_t round_trip_ns);

/* timeout_keep_alive_ns - how often an idle node repeats its status and keeps its paths open. That
 * is once a second, unless a heartbeat interval of a second or more asks for a quiet cluster. */
uint64_t timeout_keep_alive_ns(uint64_t tick_ns);

#endif
