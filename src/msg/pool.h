/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_POOL_H
#define MSG_POOL_H

#include "base/list.h"
#include "skein/timer.h"

/* The state of a pool of workers: pattern/balance.c is the sender's side, and pattern/worker.c the
 * worker's. */

/* The flags of a WORK frame. */
#define WORK_REPORT 1u /* from a worker: the body counts its finished and skipped messages */
#define WORK_LEAVE 2u  /* from a worker: send no more */
#define WORK_LAST 4u   /* the sender's answer to WORK_LEAVE, after its last message */
#define WORK_REPORT_BYTES 16
#define DEADLINE_BYTES 16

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
    uint64_t held_count; /* messages that the application has taken since it last asked for more */
    uint64_t skipped_count;
    struct skein_list link; /* in the socket's `holders` list */
    uint64_t deadline_ns;   /* the deadline of the next message, or 0 */
    struct msg_clock_offset offset;
};

struct msg_pool {
    /* The fields of a sender. */
    bool chooses;             /* balance.c picks the peer, instead of plain round robin */
    struct skein_timer timer; /* for writing off requests that were never answered */

    /* The fields of a worker. */
    bool is_worker; /* each received message passes through worker.c */
    bool is_leaving;
    bool is_pumped; /* the socket serves threads, so its receive pump reports finished work */
    size_t awaited_count;
    struct skein_list holders;
};

#endif
