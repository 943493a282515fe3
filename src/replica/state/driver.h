/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_DRIVER_H
#define REPLICA_STATE_DRIVER_H

#include "base/list.h"
#include "replica/state/members.h"
#include "replica/state/outcomes.h"
#include "replica/state/requests.h"
#include "replica/texts.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/* The queues of the driver. */

/* ---- driver/driver.h ---- */

struct driver {
    struct skein_scope fibers;
    struct skein_waitq wake;
    uint32_t idle_count; /* the number of fibers that are not running a round */
    bool is_woken;       /* an idle fiber has been woken, and will check `due` */
    bool is_closing;
    uint64_t yield_count;

    uint32_t host_count, dormant_count, group_count;
    uint64_t dormant_ns;    /* when a host last became dormant or left */
    struct skein_list due;  /* signalled hosts */
    struct skein_list held; /* groups with a write that did not fit into the log's queue */
    struct wave wave, read_wave;
    struct peer_table *nodes;      /* the table of nodes, in a shared driver; may be NULL */
    struct peer_table *peer_table; /* that table, if it has a failure detector; else NULL */
    uint64_t timing_warning_ns;    /* the earliest time for the next warning (peer/status_msg.c) */
    struct host_keys keys;         /* empty in a shared driver, because partitions have no keys */
    struct forward_attempts attempts;
    struct outcomes outcomes;
    struct last_replies_pool *last_replies; /* session/last_replies.h; may be NULL */
    struct texts texts; /* the text cache for forwarded commands, in both directions */
};

/* One host's scheduling state in its driver. */
struct host_schedule {
    struct skein_list due_link;
    struct skein_timer timer;
    bool is_attached, is_signalled, is_in_round;
    bool is_dormant;      /* all its groups sleep, and it is rarely ticked */
    uint64_t yield_count; /* its next round waits until the driver's yield_count reaches this */
    struct skein_waitq awakened; /* signalled when the host stops being dormant, or fails */
    struct skein_waitq left;     /* signalled when the round of a detached host has ended */

    struct skein_list ready; /* Raft groups with work, in the order of their turns */
    struct skein_list awake; /* groups that are ticked */
    uint64_t next_tick_ns;
    /* When the next batch of writes must be proposed; 0 if no Raft group is batching. */
    uint64_t batch_end_ns;
    /* When a Raft group that this node leads last had its whole log committed. */
    uint64_t all_committed_ns;

    /* A round visits the following parts only if they have work. Whoever gives them work notes it
     * here, and the simulator checks that in driver/round_audit.c. */
    bool has_dropped_messages; /* the flag of that name is set for some peer */
    bool has_forwards;         /* some peer has unsent requests or replies */
    uint64_t outbox_due_ns; /* when Raft's messages must be sent; SKEIN_NEVER if there are none */
};

/* ---- send/commit_notice.c ---- */

struct commit_notice {
    bool is_owed;    /* entries were appended since the last notice */
    bool is_lone;    /* those entries followed a pause */
    uint64_t due_ns; /* 0 until they are committed */
};

/* ---- driver/ready.h ---- */

/* One Raft group's writes to the log. */
struct replica_writes {
    struct skein_list durable;   /* completed writes, in order */
    struct durable_write *held;  /* a write that waits because the log's queue was full */
    struct skein_list held_link; /* in driver.held */
    uint64_t pending_count;      /* submitted, and not completed yet */
    uint64_t pending_since_ns;   /* the start of the current wait for a pending write to complete */
    uint64_t ahead;              /* writes with entries that are in flight */
    /* When the oldest write in flight began, or the write before it became durable. */
    uint64_t moved_ns;
};

/* Once this many log writes with entries are in flight, new proposals are batched instead of
 * proposed at once (propose.c). */
#define REPLICA_WRITES_AHEAD 2u

#endif
