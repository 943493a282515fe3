/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_POOL_H
#define MSG_POOL_H

#include "base/list.h"
#include "base/units.h"
#include "msg/queue/store.h"
#include "skein/timer.h"

/* The state of a pool of workers: pattern/balance.c is the sender's side, and pattern/worker.c the
 * worker's. */

/* The flags of a WORK frame. */
#define WORK_REPORT 1u /* from a worker: the body counts its finished and skipped messages */
#define WORK_LEAVE 2u  /* from a worker: send no more */
#define WORK_LAST 4u   /* the sender's answer to WORK_LEAVE, after its last message */
#define WORK_REPORT_BYTES 16
#define WORK_HELD_BYTES 8 /* since 0.9.0 a report ends with the count of held requests */
#define DEADLINE_BYTES 16

/* A receive that follows a poll of the descriptor gets the last message for this long after it has
 * expired, because the poll may have reported it just before (thread/inbox.c). */
#define MSG_POLL_GRACE_NS (20 * MS_NS)

/* What a sender knows of one worker. */
struct msg_worker {
    bool is_leaving;
    /* This side's clock has been sent to the worker for converting deadlines, so each heartbeat
     * sends it again. */
    bool needs_clock;
    uint64_t finished_count, skipped_count; /* as the worker has reported them */
    uint64_t reply_count;                   /* includes late and malformed replies */
    uint64_t written_off_count;             /* requests that will get no reply */
    uint64_t due_ns;                        /* the latest deadline among the worker's requests */
    uint64_t held_count; /* requests that its application still has, as it has reported them */
    bool is_measured;    /* the worker is included in the pool's measured_count */
    bool is_full;
    uint64_t turn_clock;    /* for an unmeasured worker: the pool's clock at its last turn */
    struct skein_list link; /* in one of the pool's three lists of workers */
};

/* An estimate of this side's clock minus the sender's, as the minimum of recent samples. */
struct msg_clock_offset {
    int64_t ns, window_ns;
    uint64_t window_start_ns; /* 0 before the first sample */
    bool has_paused;          /* the reader has paused, so this window's samples may all be late */
};

/* What a worker knows of one sender. */
struct msg_sender {
    bool wants_reports, takes_leave;
    bool is_awaited; /* the sender may still send work, so a leaving worker has to wait for it */
    /* The sender does not know WORK_LEAVE, so a leaving worker stops reading from it. */
    bool is_muted;
    bool report_due;
    bool is_denied;       /* its credential was revoked, so its unread messages are dropped */
    uint64_t taken_count; /* messages that the application has taken since it last asked for more */
    uint64_t skipped_count;
    size_t discarded_bytes; /* by msg_inbox_discard_expired, since the application last received */
    struct skein_list link; /* in the socket's `holders` list */
    uint64_t deadline_ns;   /* the deadline of the next message, or 0 */
    struct msg_clock_offset offset;
    /* The requests that the application has neither answered nor released (pattern/held.c). */
    struct msg_store requests;
    uint64_t reported_count; /* how many of them the last report has counted */
    struct skein_timer timer;
    bool is_sweeping; /* the timer is armed */
};

struct msg_pool {
    /* The fields of a sender. */
    bool chooses;             /* balance.c picks the peer, instead of plain round robin */
    struct skein_timer timer; /* for writing requests off, and for extra turns */
    /* With a limit, each worker that is not leaving is in one of these lists, in the order of their
     * turns. A measured worker, whose load is known, is `full` from when it is found at its limit
     * until it is heard from, or until write_off_ns. Otherwise it is `open`. */
    struct skein_list open, full, unmeasured;
    uint64_t write_off_ns;
    size_t measured_count;
    uint64_t least_count;      /* no open worker was last seen with fewer outstanding messages */
    uint64_t clock;            /* advances with each message for a measured worker */
    uint64_t blocked_ns;       /* since when no measured worker could take a message, or 0 */
    uint64_t longest_ns;       /* the longest such wait of late */
    unsigned extra_turn_count; /* during the present wait */

    /* The fields of a worker. */
    bool is_worker; /* each received message passes through worker.c */
    bool is_leaving;
    bool is_pumped;      /* the socket serves threads, so its receive pump reports finished work */
    uint64_t ask_serial; /* advances whenever a thread may be asking for another message */
    bool owes_message;   /* a descriptor may have promised a message; see MSG_POLL_GRACE_NS */
    size_t awaited_count;
    struct skein_list holders;
};

#endif
