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
 * Threads are started when there is more work than idle ones, up to helper_count. They take no
 * signals.
 */

#define HELPER_COUNT_MAX 64

struct helper_pool {
    pthread_mutex_t lock; /* of all up to stop */
    pthread_cond_t some;
    struct skein_list queue;    /* ops to run */
    struct skein_list finished; /* ops that ran, for the shard's thread */
    unsigned queued_count;
    unsigned idle_count; /* those that were woken and do not run yet, too */
    bool stop;
    unsigned started_count; /* the shard's thread only, as the rest */
    unsigned helper_count;
    pthread_t threads[HELPER_COUNT_MAX];
    int event_fd;
};

/* helper_init - @helper_count: 1 to HELPER_COUNT_MAX. @event_fd: borrowed; it is written to. */
void helper_init(struct helper_pool *pool, unsigned helper_count, int event_fd);
/* helper_deinit - waits for what runs. */
void helper_deinit(struct helper_pool *pool);
/* helper_submit - **Returns** 0; -EAGAIN: no thread could be started. */
int helper_submit(struct helper_pool *pool, struct backend_op *op) SKEIN_MUST_CHECK;
/* Flag of BACKEND_WORK: a cancellation may take the op back until a thread has begun it. */
#define HELPER_WITHDRAWABLE 1u
/* helper_withdraw - take back such an op. **Returns** false if it must be waited for. */
bool helper_withdraw(struct helper_pool *pool, struct backend_op *op);
/* helper_collect - move the finished ops to the end of @done. */
void helper_collect(struct helper_pool *pool, struct skein_list *done);

/* helper_announce - make @event_fd readable. From any thread. */
void helper_announce(int event_fd);

#endif
