/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_DURATIONS_H
#define PEER_DURATIONS_H

#include "base/units.h"

/*
 * The durations between nodes (docs/design/nodes.md). Five are chosen, and all others derive
 * from those. Each section ends by asserting the relations that the code relies on.
 *
 * A name that ends in _NS is fixed. A name that ends in _TIMEOUTS, _PERIODS or _ROUND_TRIPS counts
 * election timeouts, ping periods or measured round trips, so it follows the cluster's options and
 * its network. timeouts.h computes the waits that follow both.
 *
 * These durations decide only when something happens. Safety depends on none of them.
 */

/* ---- the five that are chosen ---- */

/* The default election timeout. Schedulers and CPU quotas can delay a healthy process for this
 * long, so the failure detector does not follow a shorter election timeout. */
#define PEER_ELECTION_NS (500 * MS_NS)
/* A longer round trip either leaves the LAN or includes time in a queue. */
#define PEER_NEAR_ROUND_TRIP_NS (5 * MS_NS)
/* The longest round trip that the fixed durations must allow for, as over a satellite. */
#define PEER_FAR_ROUND_TRIP_NS (700 * MS_NS)
/* Home routers forget an idle UDP mapping after this long. */
#define PEER_NAT_MEMORY_NS (30 * SECOND_NS)
/* How long what was learnt about a peer's delays still says something about its next answer. */
#define PEER_MEMORY_NS (300 * SECOND_NS)

/* ---- waiting for an answer ---- */

/* The shortest unit of timeouts.h. A peer needs time for its disk and its other work, however near
 * it is. */
#define PEER_UNIT_NS (2 * PEER_ELECTION_NS)
/* The manual advises an election timeout of at least this many round trips. */
#define PEER_ELECTION_ROUND_TRIPS 5u
/* Opening a connection takes one round trip each for TCP, for TLS and for the hello. */
#define PEER_HANDSHAKE_ROUND_TRIPS 3u
/* A follower's read barrier takes two round trips, and may wait as long for the one before it. The
 * fifth is for the work at both ends, and for a round trip that is longer than its estimate. */
#define PEER_BARRIER_ROUND_TRIPS 5u
/* A unit covers a new connection and a read barrier on it. */
#define PEER_UNIT_ROUND_TRIPS (PEER_HANDSHAKE_ROUND_TRIPS + PEER_BARRIER_ROUND_TRIPS)

_Static_assert((PEER_UNIT_ROUND_TRIPS * PEER_NEAR_ROUND_TRIP_NS) < PEER_UNIT_NS,
               "no measurement on a LAN lengthens a timeout");
_Static_assert(PEER_FAR_ROUND_TRIP_NS <= PEER_UNIT_NS,
               "a sample of the longest round trip is not capped as a stall");

/* ---- idle nodes ---- */

/* How often an idle node repeats its status and keeps its paths open. */
#define PEER_KEEP_ALIVE_NS PEER_UNIT_NS
/* The same in a quiet cluster, which is one whose heartbeats are at least PEER_KEEP_ALIVE_NS apart.
 * Half of a router's memory leaves time to repeat a lost packet. */
#define PEER_QUIET_KEEP_ALIVE_NS (PEER_NAT_MEMORY_NS / 2)
/* How often a dormant partition is ticked, and so repeats its status. */
#define PEER_DORMANT_NS (10 * PEER_KEEP_ALIVE_NS)
/* How long an idle member of a quiet cluster rests between two polls for the map. The leader waits
 * for longer than a keepalive, so the remainder is for a poll that is lost or late. */
#define PEER_REST_NS (2 * PEER_QUIET_KEEP_ALIVE_NS / 3)
/* A QUIC connection ends once this many keepalives in a row are missing. */
#define PEER_IDLE_KEEP_ALIVES 3u
/* In a quiet cluster, a sample of the round trip lasts this many keepalives longer. */
#define PEER_SAMPLE_KEEP_ALIVES 3u

_Static_assert(PEER_KEEP_ALIVE_NS < PEER_QUIET_KEEP_ALIVE_NS &&
                   PEER_QUIET_KEEP_ALIVE_NS + 2 * PEER_UNIT_NS < PEER_NAT_MEMORY_NS,
               "a keepalive that had to be repeated still finds the router's mapping");
_Static_assert(PEER_REST_NS + 2 * PEER_UNIT_NS < PEER_QUIET_KEEP_ALIVE_NS,
               "a member that rests does not seem silent");

/* ---- reports ---- */

/* A shortage holds up other nodes' writes, so it is repeated often and can expire soon. */
#define PEER_SHORTAGE_NS (PEER_KEEP_ALIVE_NS / 2)
/* A memory limit is repeated less often, because it lasts and every node tells it to every other.
 */
#define PEER_ROOM_NS (2 * PEER_KEEP_ALIVE_NS)
/* Quiet nodes repeat their status section after this many keepalives. That only updates the figures
 * that drift, because other messages show that the node is up. */
#define PEER_STATUS_KEEP_ALIVES 4u
/* Sections are offered by timers, which may fire this much before a repeat is due. */
#define PEER_REPORT_EARLY_NS (PEER_KEEP_ALIVE_NS / 10)

_Static_assert(2 * PEER_REPORT_EARLY_NS < PEER_SHORTAGE_NS,
               "not every offer of a shortage causes a message");

/* ---- connections ---- */

/* The limit for a handshake. It does not follow the round trip, because it also bounds what a
 * stranger can hold, and because nothing has been measured before the first connection. */
#define PEER_HANDSHAKE_NS (5 * PEER_UNIT_NS)
/* Looking up a peer's name may use the limit of its attempt divided by this number. */
#define PEER_LOOKUP_DIVISOR 2u
/* How long a dial waits for a relay if it also has remembered addresses to try. */
#define PEER_RELAY_WAIT_NS (PEER_UNIT_NS / 4)
/* The limit for each step of the search for a twin, which is another process with this node's key:
 * first for the relays to answer, and then for the twin. */
#define PEER_TWIN_NS (2 * PEER_UNIT_NS)
/* How long a node that stops waits for its last messages to be acknowledged. */
#define PEER_LINGER_NS (PEER_UNIT_NS / 10)

/* How often the addresses that were learnt are compared with their file, and the pause after that
 * file could not be written. Only the next start reads it, so neither is urgent. */
#define PEER_ADDRESSES_LOOK_NS PEER_UNIT_NS
#define PEER_ADDRESSES_RETRY_NS (PEER_MEMORY_NS / 10)

/* A connection is dead once it has delivered nothing for this long. The kernel probes an idle
 * connection from PEER_TCP_IDLE_NS on, at intervals of PEER_TCP_PROBE_NS. */
#define PEER_DEAD_NS (10 * PEER_UNIT_NS)
#define PEER_TCP_IDLE_NS (PEER_DEAD_NS / 2)
#define PEER_TCP_PROBE_NS (PEER_DEAD_NS / 5)

/* The pause between two attempts to connect doubles from the first of these to the second. */
#define PEER_BACKOFF_NS_MIN (PEER_ELECTION_NS / 10)
#define PEER_BACKOFF_NS_MAX PEER_UNIT_NS
/* Clients wait for a shard's connection, so it is dialled more often. Dialling ends once nothing
 * has needed that connection for PEER_UNWANTED_NS. */
#define PEER_SHARD_BACKOFF_NS_MIN (2 * PEER_ELECTION_NS / 25)
#define PEER_SHARD_BACKOFF_NS_MAX PEER_ELECTION_NS
#define PEER_UNWANTED_NS PEER_HANDSHAKE_NS
/* The longest time until a peer that keeps dialling reaches a node that has just started. A fifth
 * of a unit is for the attempt itself. It is longer with keys, because QUIC repeats a handshake
 * only after 1 s and 3 s. On loopback a closed port is dialled without a backoff, so that a first
 * start can be quick. */
#define PEER_REDIAL_NS (PEER_BACKOFF_NS_MAX + PEER_UNIT_NS / 5)
#define PEER_REDIAL_KEYED_NS (PEER_REDIAL_NS + 2 * PEER_UNIT_NS)
#define PEER_REDIAL_LOOPBACK_NS (PEER_BACKOFF_NS_MIN + PEER_UNIT_NS / 5)
/* Failures to connect get a warning once they have outlasted a peer's restart. */
#define PEER_RESTART_NS (3 * PEER_DEAD_NS)

_Static_assert(PEER_HANDSHAKE_NS / PEER_LOOKUP_DIVISOR +
                       PEER_HANDSHAKE_ROUND_TRIPS * PEER_FAR_ROUND_TRIP_NS <=
                   PEER_HANDSHAKE_NS,
               "the farthest peer can be connected to after the slowest lookup");
_Static_assert(2 * PEER_FAR_ROUND_TRIP_NS < PEER_TWIN_NS, "the farthest twin is found");
_Static_assert(PEER_TCP_IDLE_NS + 2 * PEER_TCP_PROBE_NS + PEER_FAR_ROUND_TRIP_NS <= PEER_DEAD_NS,
               "an idle connection survives two lost probes");
_Static_assert(PEER_TCP_IDLE_NS % SECOND_NS == 0 && PEER_TCP_PROBE_NS % SECOND_NS == 0,
               "the kernel takes whole seconds");
_Static_assert(PEER_REDIAL_LOOPBACK_NS < PEER_REDIAL_NS &&
                   PEER_REDIAL_KEYED_NS <= PEER_HANDSHAKE_NS,
               "a founder waits longest with keys, and never longer than a handshake may take");
_Static_assert(PEER_DEAD_NS + PEER_REDIAL_KEYED_NS + PEER_HANDSHAKE_NS < PEER_RESTART_NS,
               "replacing one dead connection causes no warning");

/* ---- pings and silence ---- */

/* An overdue peer is pinged this many times in an election timeout. The pause between two pings is
 * the ping period. */
#define PEER_PINGS_PER_TIMEOUT 25u
#define PEER_PING_PERIOD_NS (PEER_ELECTION_NS / PEER_PINGS_PER_TIMEOUT) /* the shortest */
/* A peer is silent once it has answered nothing for the longer of these two. */
#define PEER_SILENCE_PERIODS 5u
#define PEER_SILENCE_ROUND_TRIPS 4u
/* Recent delays raise that threshold up to this limit. An outage counts only up to this length too,
 * and the pings then get a new connection instead of waiting for TCP's backoff. */
#define PEER_OUTAGE_TIMEOUTS_MAX 2u
/* A lone delay of an otherwise prompt peer raises the threshold for only this long. */
#define PEER_LONE_DELAY_TIMEOUTS 10u
/* Other messages of a peer postpone its ping by at most this much, because a peer may be able to
 * send but not to receive. */
#define PEER_POSTPONE_PERIODS 4u
/* A timer that is this late shows that the observer itself has stalled. */
#define PEER_STALL_PERIODS 2u
/* The socket is read for this long before a verdict, because the timer may have overtaken an answer
 * that had already arrived. */
#define PEER_LAST_LOOK_NS (PEER_PING_PERIOD_NS / 20)
/* When a peer was last heard is recorded only this exactly. All shards read that time, and each
 * write would invalidate their copies of its cache line. */
#define PEER_GRAIN_NS (PEER_PING_PERIOD_NS / 10)

/* An idle peer is pinged this often, to renew its round trip and to notice that it has left. */
#define PEER_IDLE_PING_NS (PEER_MEMORY_NS / 5)
/* The pings keep dialling for this long, and then withdraw a verdict of silence. */
#define PEER_PING_DIAL_NS (PEER_DEAD_NS + PEER_HANDSHAKE_NS)
/* They then leave the peer alone for this long, unless another path connects to it. */
#define PEER_PING_RETRY_NS (2 * PEER_PING_DIAL_NS)

_Static_assert(2 * PEER_SILENCE_PERIODS < PEER_PINGS_PER_TIMEOUT,
               "silence is found long before the election timeout");
_Static_assert(PEER_SILENCE_ROUND_TRIPS < PEER_ELECTION_ROUND_TRIPS,
               "that also holds at the greatest distance that an election timeout suits");
_Static_assert(PEER_SILENCE_PERIODS > 4,
               "three more pings make TCP repeat a lost one, whose answer precedes the verdict");
_Static_assert(PEER_STALL_PERIODS < PEER_SILENCE_PERIODS,
               "a stall that goes unnoticed is too short to make a peer silent");
_Static_assert(PEER_GRAIN_NS + PEER_LAST_LOOK_NS + PEER_NEAR_ROUND_TRIP_NS < PEER_PING_PERIOD_NS,
               "a near peer's answer counts before the next ping is sent");
_Static_assert(PEER_PING_DIAL_NS > PEER_DEAD_NS,
               "a true verdict is withdrawn only after the other connections have ended");
_Static_assert(2 * PEER_IDLE_PING_NS < PEER_MEMORY_NS &&
                   (PEER_SAMPLE_KEEP_ALIVES + 1) * PEER_QUIET_KEEP_ALIVE_NS < PEER_MEMORY_NS,
               "the round trip of an idle peer is renewed before it is forgotten");

/* ---- unreliable peers ---- */

/* Outages collect in a leaky bucket of this capacity. A peer is unreliable while the bucket is
 * above the limit, until PEER_UNRELIABLE_TIMEOUTS after its last outage. */
#define PEER_BUCKET_TIMEOUTS (3 * PEER_OUTAGE_TIMEOUTS_MAX)
#define PEER_BUCKET_LIMIT_TIMEOUTS (PEER_BUCKET_TIMEOUTS - 1)
#define PEER_UNRELIABLE_TIMEOUTS 10u
/* After an outage a peer is on probation for this long, and is pinged at this interval. */
#define PEER_PROBATION_TIMEOUTS (2 * PEER_UNRELIABLE_TIMEOUTS)
#define PEER_PROBATION_PERIODS PEER_SILENCE_PERIODS
/* How long this node's decision not to lead counts as recent. A dormant partition must have had
 * time to repeat its complaint about an unreliable leader. */
#define PEER_DECLINED_NS (PEER_DORMANT_NS + PEER_UNIT_NS)

_Static_assert(2 * PEER_OUTAGE_TIMEOUTS_MAX < PEER_BUCKET_LIMIT_TIMEOUTS,
               "two outages never make a peer unreliable, however long they are");
_Static_assert(PEER_PROBATION_TIMEOUTS > PEER_UNRELIABLE_TIMEOUTS,
               "a peer counts as reliable again only after pings have had time to show otherwise");

/* ---- one path ---- */

/* A probe and its answer may each need a new connection first. */
#define PEER_PROBE_ROUND_TRIPS (2 * PEER_HANDSHAKE_ROUND_TRIPS)
/* A path gets a whole election timeout for its probes for this long after an answer that was just
 * too late, and for this many election timeouts after an answer that has waited in a queue. */
#define PEER_SLOW_NS (PEER_MEMORY_NS / 5)
#define PEER_QUEUED_TIMEOUTS 4u

/* ---- bulk data ---- */

/* No event reports an acknowledgement, so the stream is polled, at pauses that grow from the first
 * of these to the second. */
#define PEER_BULK_LOOK_NS_MIN (PEER_NEAR_ROUND_TRIP_NS / 50)
#define PEER_BULK_LOOK_NS_MAX PEER_NEAR_ROUND_TRIP_NS
/* If two polls are further apart than this, the arrival time of an acknowledgement is unknown. */
#define PEER_BULK_GAP_NS_MAX (4 * PEER_BULK_LOOK_NS_MAX)
/* A longer wait means that the reader has stalled, so polling slows down to save CPU. */
#define PEER_BULK_STALL_NS (2 * PEER_UNIT_NS)
#define PEER_BULK_STALL_LOOK_NS (PEER_UNIT_NS / 10)
/* Long messages are still paced for this long after bulk data. */
#define PEER_AFTER_BULK_NS PEER_UNIT_NS

_Static_assert(2 * PEER_FAR_ROUND_TRIP_NS < PEER_BULK_STALL_NS && PEER_BULK_STALL_NS < PEER_DEAD_NS,
               "a far reader has not stalled, and a stalled reader's connection is not yet dead");

#endif
