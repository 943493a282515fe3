/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_REQUESTS_H
#define REPLICA_STATE_REQUESTS_H

#include "base/list.h"
#include "base/wire.h"
#include "core/group_commit.h"
#include "replica/order.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/* The parts of a host and of a Raft group that track requests. */

/* ---- request/request.h ---- */

/* The totals of the pending requests of all Raft groups of a host, and the limits on them. */
struct host_requests {
    bool refuses_long_replies;
    uint64_t pending_bytes;
    uint64_t local_count;
    struct skein_waitq idle_wake; /* replica_stop waits here for the requests to end */
};

/* ---- request/forward.h ---- */

#define REPLICA_FORWARD_BUCKETS 1024u

/* The requests of all hosts of a driver that were forwarded to a leader and wait for its reply. */
struct forward_attempts {
    struct skein_list buckets[REPLICA_FORWARD_BUCKETS]; /* a hash table, keyed by attempt id */
};

struct host_forwarding {
    struct skein_list long_replies; /* forward_long.c */
    uint64_t next_attempt;
    uint64_t session;           /* this process's forwarding session */
    struct order_origin origin; /* used unless replica_options supplies an origin */
};

/* ---- order.h ---- */

struct replica_order {
    uint64_t term;
    struct order_seen *seen; /* each origin's highest serial, sorted by origin */
    size_t count, capacity;
    uint64_t use_count;
    uint32_t raise_count;
};

/* ---- request/group_commit.h ---- */

/* Group commit's estimate of the clients that were just answered and will soon send their next
 * request (group_commit.c). */
struct returning {
    uint32_t count;         /* the next batch waits until this many requests are queued */
    uint64_t end_ns;        /* the time at which it stops waiting for them */
    uint64_t answered_ns;   /* when the last batch was answered */
    uint32_t awaited_count; /* how many of its clients are expected to send again */
    uint64_t round_ns;      /* a moving average of the time that a batch takes */
};

/* ---- request/reads.h ---- */

/* What reads need in order to wait for log time (request/internal.h). */
struct read_time {
    struct log_timer *timer; /* NULL: reads never wait */
    bool is_wanted;          /* reads wait for the timer's next command */
    /* When a timer command was submitted that has since been applied here; or 0. */
    uint64_t advanced_ns;
    uint64_t next_ms, next_index; /* the machine's earliest timer, as of that applied index */
};

/* The data about a follower's reads that it has not yet reported to the leader
 * (request/internal.h). */
struct read_report {
    struct wire_writer usage_records;
    uint64_t load_bytes; /* as in struct group_load */
};

/* The reads of one Raft group, and the rounds of heartbeats that confirm them. */
struct replica_reads {
    struct skein_list batches;
    /* The id of the next ReadIndex request. It starts at a random number, so that a late reply to
     * an earlier process's read matches no read of this process. */
    uint64_t next_context;
    /* The state holds what was committed before this time, by the boot clock; 0: unknown. */
    uint64_t fresh_ns;
    bool proof_wanted;
    bool more;         /* more reads may be ready to answer in the next turn */
    bool beat_for_all; /* this round's heartbeats come from a tick, so all peers get them */
    uint32_t beat_answer_count;
    struct read_time time;
    struct read_report report;
    /* A read was forwarded because this index was not applied in time (request/internal.h).
     */
    uint64_t missed_index;
    struct returning returning;
};

/* ---- request/detour.h ---- */

struct replica_detour {
    uint32_t node;               /* the follower that was last chosen for a detour */
    bool active;                 /* requests go through that follower, which has not refused */
    uint64_t after_ns, pause_ns; /* the end and the length of the pause after a refusal */
    uint32_t avoided; /* a leader that was mute, and is bypassed for a while even if it answers */
    uint64_t avoided_until_ns;
};

/* ---- request/wave.h ---- */

struct wave {
    struct group_commit commit; /* held requests are also in their groups' queues */
    struct skein_timer timer;
    /* Sets of nodes, with one bit per node number modulo 64. `asked` has the nodes to which the
     * last wave forwarded a write, and `awaited` has those of them that have sent no entry
     * since. */
    uint64_t asked, awaited;
    uint64_t linger_end_ns; /* when the wave stops waiting for those nodes */
    uint64_t joined_ns;     /* the coarse time at which the last read joined */
    uint64_t shared_until;  /* the waves before this number wait for returning readers */
};

/* ---- peer/balance.h ---- */

/* In the load of a Raft group, this many bytes of commands and replies weigh as much as one
 * request. */
#define BALANCE_REQUEST_BYTES 1024u

/* The load on a Raft group's leader, in bytes (see BALANCE_REQUEST_BYTES). */
struct group_load {
    uint64_t bytes; /* the load since from_ns */
    uint64_t from_ns;
    uint64_t faded_bytes, span_ms;       /* the decayed load before from_ns, and its time span */
    uint64_t own_bytes, faded_own_bytes; /* the part caused by this node's own clients' writes */
};

/* ---- control/internal.h ---- */

struct fence {
    uint64_t proposed_index, proposed_term; /* of the last fence that this node proposed */
    bool holds_writes;                      /* writes wait until more entries are applied */
    /* While its generation is below this, the Raft group is the child of an unfinished split, and
     * refuses clients' writes. */
    uint32_t least_generation;
    bool is_disposable; /* see fence_set_disposable */
    bool is_shrinking;  /* see fence_set_shrinking */
    bool has_pruned;    /* keys were dropped, and the checkpoint that frees them is postponed */
    struct fence_tap *tap;
    struct fence_guard *guard;
    struct skein_waitq *map_changed; /* woken when a new map is applied; may be NULL */
};

/* ---- propose/sequence.c ---- */

struct replica_sequence {
    struct replica_sequencer *sequencer; /* may be NULL */
    struct skein_list held;              /* writes that wait for others to be logged first */
};

/* ---- txn/participant.h ---- */

/* The requests that wait for the locks of transactions. This state is not replicated. */
struct txn_parking {
    struct skein_list parked; /* the waiting requests, by their wait.order */
    uint64_t order_count, recovered_count;
    /* Until starved_until_ns, new transactions may not overtake the waiting request whose
     * wait.order is starved_order, so that it does not starve. */
    uint64_t starved_until_ns, starved_order;
    bool has_released;        /* a lock was released since the last txn_unpark */
    struct skein_waitq begun; /* woken when a transaction's record is created */
    uint32_t claim_count;     /* the requests that have a claim, wherever they are */
};

#endif
