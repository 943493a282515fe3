/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_HELPER_H
#define CORE_IO_HELPER_H

#include <pthread.h>
#include <signal.h>

#include "core/backend.h"

/*
 * The helper threads of a backend: they run ops that would hold the shard up.
 *
 *   helper_submit --> queue --> a helper thread runs it (plain_run) --> finished --> helper_collect
 *                                                         \-> the event descriptor becomes readable
 *
 * Each lane has its own queue and its own threads, so ops never wait behind those of another lane.
 * A lane starts a thread when it has more work than idle threads, up to helper_count. The threads
 * take no signals.
 */

#define HELPER_COUNT_MAX 64

/* The lane of a BACKEND_WORK is the low bits of its flags. All other ops are Skein's own. */
enum helper_lane_id {
    HELPER_LANE_OWN,       /* files, names and the steps of connecting */
    HELPER_LANE_USER,      /* skein_work */
    HELPER_LANE_STATEMENT, /* statements of an embedded database */
    HELPER_LANE_COUNT
};
#define HELPER_LANE_MASK 3u
/* Flag of BACKEND_WORK: a cancellation may take the op back. The thread that begins it clears it.
 */
#define HELPER_WITHDRAWABLE 4u

struct helper_lane {
    struct helper_pool *pool;
    pthread_cond_t some;
    struct skein_list queue; /* ops to run */
    unsigned queued_count;
    unsigned idle_count;    /* those that were woken and do not run yet, too */
    unsigned started_count; /* this and `threads` belong to the shard's thread */
    pthread_t threads[HELPER_COUNT_MAX];
};

struct helper_pool {
    pthread_mutex_t lock; /* of all up to stop, and of the flags of queued work */
    struct helper_lane lanes[HELPER_LANE_COUNT];
    struct skein_list finished; /* ops that ran, for the shard's thread */
    bool stop;
    unsigned helper_count; /* of each lane */
    int event_fd;
};

/* helper_init - @helper_count: 1 to HELPER_COUNT_MAX. @event_fd: borrowed; it is written to. */
void helper_init(struct helper_pool *pool, unsigned helper_count, int event_fd);
/* helper_deinit - waits for what runs. */
void helper_deinit(struct helper_pool *pool);
/* helper_submit - **Returns** 0; -EAGAIN: no thread could be started. */
int helper_submit(struct helper_pool *pool, struct backend_op *op) SKEIN_MUST_CHECK;
/* helper_withdraw - take back withdrawable work. **Returns** false if it must be waited for. */
bool helper_withdraw(struct helper_pool *pool, struct backend_op *op);
/* helper_collect - move the finished ops to the end of @done. */
void helper_collect(struct helper_pool *pool, struct skein_list *done);

/* helper_announce - make @event_fd readable. From any thread. */
void helper_announce(int event_fd);

#endif
