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

/* What the requests of all Raft groups of a host count against. */
struct host_requests {
    bool refuses_long_replies;
    uint64_t pending_bytes;
    uint64_t local_count;
    struct skein_waitq idle_wake; /* replica_stop */
};

/* ---- request/forward.h ---- */

#define REPLICA_FORWARD_BUCKETS 1024u

/* The requests of all Raft groups that were forwarded to a leader and wait for its reply. */
struct host_forwarding {
    struct skein_list buckets[REPLICA_FORWARD_BUCKETS]; /* by attempt */
    struct skein_list long_replies;                     /* forward_long.c */
    uint64_t next_attempt;
    uint64_t session;           /* of this process */
    struct order_origin origin; /* unless replica_options has one */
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

/* Who is likely to ask again soon (group_commit.c). */
struct returning {
    uint32_t count;  /* so many requests are then queued ... */
    uint64_t end_ns; /* ... before that, or they are not waited for */
    bool in_halves;  /* that is one half of them, which need not wait for the other's answers */
    /* Of those who were answered last: when, how many are timed, how many are back, the last. */
    uint64_t answered_ns;
    uint32_t awaited_count, back_count;
    uint64_t last_ns;
    uint64_t round_ns, pace_ns; /* smoothed: a round takes so long; one comes back every so often */
};

/* ---- request/reads.h ---- */

/* What reads need in order to wait for log time (request/read_time.h). */
struct read_time {
    struct log_timer *timer; /* NULL: reads never wait */
    bool is_wanted;          /* reads wait for the timer's next command */
    uint64_t advanced_ns;    /* a command that was submitted then has been applied here; or 0 */
    uint64_t next_ms, next_index; /* the machine's earliest timer, as of that applied index */
};

/* What the leader has yet to hear of a follower's reads (request/read_report.h). */
struct read_report {
    struct wire_writer marks;
    uint64_t load_bytes; /* as in struct group_load */
};

/* The reads of one Raft group, and the rounds of heartbeats that confirm them. */
struct replica_reads {
    struct skein_list batches;
    /* It starts at a random number, so that a reply to an earlier process' read matches none. */
    uint64_t next_context;
    /* The state holds what was committed before this time, by the boot clock; 0: unknown. */
    uint64_t fresh_ns;
    bool proof_wanted;
    bool more;         /* apply_reads had enough for this turn */
    bool beat_for_all; /* this round's heartbeats are a tick's */
    uint32_t beat_answer_count;
    struct read_time time;
    struct read_report report;
    /* A read was forwarded because this index was not applied in time (request/follower_reads.h).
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
    /* A bit for each node, modulo 64, to which the last wave forwarded a write; and those of them
     * from which no entry has come since. */
    uint64_t asked, awaited;
    uint64_t linger_end_ns; /* when they are awaited no longer */
};

/* ---- peer/balance.h ---- */

/* So many bytes of a command and its reply count as one more request. */
#define BALANCE_REQUEST_BYTES 1024u

/* What a leader has to do. */
struct group_load {
    uint64_t bytes; /* since from_ns */
    uint64_t from_ns;
    uint64_t faded_bytes, span_ms;       /* before */
    uint64_t own_bytes, faded_own_bytes; /* of those, in writes submitted on this node */
};

/* ---- control/internal.h ---- */

struct fence {
    uint64_t proposed_index, proposed_term; /* of the last fence that this node proposed */
    bool holds_writes;                      /* until more is applied */
    /* Below this generation the group is the copy in a split, and takes no writes of its own. */
    uint32_t least_generation;
    bool is_disposable; /* see fence_set_disposable */
    bool is_shrinking;  /* see fence_set_shrinking */
    bool has_pruned;    /* and has put off the checkpoint that would free the keys */
    struct fence_tap *tap;
    struct fence_guard *guard;
    struct skein_waitq *map_changed; /* woken when a new map is applied; may be NULL */
};

/* ---- propose/sequence.h ---- */

struct replica_sequence {
    struct replica_sequencer *sequencer; /* may be NULL */
    struct skein_list held;              /* writes that wait for others to be logged first */
};

/* ---- txn/participant.h ---- */

/* Nothing of this is replicated. */
struct txn_parking {
    struct skein_list parked; /* in their order */
    uint64_t order_count, recovered_count;
    /* Until then, transactions behind the request of that order are held back. */
    uint64_t starved_until_ns, starved_order;
    bool has_released;        /* since txn_unpark */
    struct skein_waitq begun; /* woken by a new record */
};

#endif
