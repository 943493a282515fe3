/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_DRIVER_H
#define REPLICA_STATE_DRIVER_H

#include "base/list.h"
#include "replica/state/outcomes.h"
#include "replica/state/requests.h"
#include "replica/texts.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/* The queues of the driver. */

/* ---- driver/driver.h ---- */

#define PARTNER_COUNT 128u

/* Another node that leads one of a set of partitions (replica/driver/partner.h). */
struct partner {
    uint64_t members_hash, until_ns;
    uint32_t node;
};

struct driver {
    struct skein_scope fibers;
    struct skein_waitq wake;
    uint32_t idle_count; /* fibers that are in no round */
    bool is_woken;       /* one of them is about to look at `due` */
    bool is_closing;
    uint64_t yield_count;

    uint32_t host_count, dormant_count, group_count;
    uint64_t dormant_ns;    /* when a host last became dormant or left */
    struct skein_list due;  /* signalled hosts */
    struct skein_list held; /* groups with a write that did not fit into the log's queue */
    struct wave wave;
    struct peer_table *peer_table; /* of the node; may be NULL */
    uint64_t timing_warning_ns;    /* the next one is due no sooner (peer/status_msg.c) */
    struct outcomes outcomes;
    struct last_replies_pool *last_replies; /* session/last_replies.h; may be NULL */
    struct texts texts; /* of the commands that it forwards, or that are forwarded to it */
    struct partner partners[PARTNER_COUNT]; /* by the hash */
};

/* One host's place in its driver. */
struct host_schedule {
    struct skein_list due_link;
    struct skein_timer timer;
    bool is_attached, is_signalled, is_in_round;
    bool is_dormant;             /* all its groups sleep, and it is rarely ticked */
    uint64_t yield_count;        /* its next round waits until the driver has yielded so often */
    struct skein_waitq awakened; /* it is dormant no more, or has failed */
    struct skein_waitq left;     /* its round has ended */

    struct skein_list ready; /* groups with work, in turn */
    struct skein_list awake; /* groups that are ticked */
    uint64_t next_tick_ns;
    uint64_t batch_end_ns;     /* when a group that batches writes proposes them; 0: none does */
    uint64_t all_committed_ns; /* when a group that is led here last had its log committed */
};

/* ---- send/commit_notice.h ---- */

struct commit_notice {
    bool is_owed;    /* entries were appended since the last notice */
    bool is_lone;    /* and there was a pause before them */
    uint64_t due_ns; /* 0 until they are committed */
};

/* ---- driver/ready.h ---- */

/* One Raft group's writes to the log. */
struct replica_writes {
    struct skein_list durable;   /* completed writes, in order */
    struct durable_write *held;  /* the log's queue was full */
    struct skein_list held_link; /* driver.held */
    uint64_t pending_count;      /* submitted, and not completed yet */
    uint64_t pending_since_ns;   /* since when none of them has completed */
    uint64_t ahead;              /* writes with entries that are in flight */
    uint64_t moved_ns;           /* the first of them was begun, or the one before became durable */
};

/* Log writes with entries in flight before proposals are batched instead of proposed. */
#define REPLICA_WRITES_AHEAD 2u

#endif
