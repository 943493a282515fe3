/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_HELPER_H
#define CORE_IO_HELPER_H

#include <pthread.h>
#include <signal.h>

#include "core/backend.h"
#include "core/backend/helper_queue.h"

/*
 * The helper threads of a backend, which run the ops that would block the shard.
 *
 *   helper_submit --> queue --> a helper thread runs it (plain_run) --> finished --> helper_collect
 *                                                         \-> the event descriptor becomes readable
 *
 * A lane is a class of work with its own queue and its own threads, so ops never wait behind the
 * ops of another lane. A lane starts a thread when it has more work than idle threads, up to
 * helper_count. Skein's own lane may have four times as many, which only serve to overtake the ops
 * of scheduling groups with fewer shares (helper_queue.h). The threads block signals.
 *
 * Stats, opens and closes usually take less time than waking a thread. Those of one turn therefore
 * form a batch, which one thread runs without waking another, and announces only at its end. Any of
 * them may block after all, so a batch lasts for one short sleep of the shard. The next
 * helper_flush then announces what has finished, and wakes a thread for the rest.
 */

#define HELPER_COUNT_MAX 64
#define HELPER_OWN_FACTOR 4

/*
 * A BACKEND_WORK op selects its lane with the low bits of its flags. All other ops use
 * HELPER_LANE_OWN.
 */
enum helper_lane_id {
    HELPER_LANE_OWN,       /* Skein's own blocking calls, such as file ops and connecting */
    HELPER_LANE_USER,      /* the application's calls of skein_work */
    HELPER_LANE_STATEMENT, /* statements of an embedded database */
    HELPER_LANE_COUNT
};
#define HELPER_LANE_MASK 3u
/*
 * Flag of BACKEND_WORK: a cancellation may remove the op from the queue. The helper thread clears
 * the flag when it starts the op.
 */
#define HELPER_WITHDRAWABLE 4u

struct helper_lane {
    struct helper_pool *pool;
    pthread_cond_t some;
    struct helper_queue queue;
    unsigned idle_count; /* includes threads that were signalled but have not woken yet */
    bool is_waking;      /* a thread was signalled, and will wake the next if there is more to do */
    bool has_batch;
    bool was_slow; /* the last brief op was not, so threads are worth waking */
    unsigned thread_count_max;
    unsigned started_count; /* this and `threads` belong to the shard's thread */
    pthread_t threads[HELPER_OWN_FACTOR * HELPER_COUNT_MAX];
};

struct helper_pool {
    pthread_mutex_t lock; /* protects the fields up to `stop`, and the flags of queued work */
    struct helper_lane lanes[HELPER_LANE_COUNT];
    struct skein_list finished; /* completed ops that the shard's thread has not collected yet */
    bool owes_announcement;     /* the shard has not been told of them */
    bool stop;
    bool needs_flush; /* brief ops were submitted, and no thread was woken for them */
    int event_fd;
};

/*
 * helper_init - @helper_count is from 1 to HELPER_COUNT_MAX. The helpers write to @event_fd when an
 * op finishes, and the caller keeps owning it.
 */
void helper_init(struct helper_pool *pool, unsigned helper_count, int event_fd);
/* helper_deinit - stop the threads, after waiting for their work to finish. */
void helper_deinit(struct helper_pool *pool);
/* helper_submit - **Returns** 0; -EAGAIN: no thread could be started. */
int helper_submit(struct helper_pool *pool, struct backend_op *op) SKEIN_MUST_CHECK;
/*
 * helper_flush - call this before the shard waits until @deadline_ns. Brief ops may not start until
 * then. **Returns** the deadline to use instead, which is earlier during a batch.
 */
uint64_t helper_flush(struct helper_pool *pool, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/*
 * helper_withdraw - remove a HELPER_WITHDRAWABLE op from its queue.
 * **Returns** false if that is not possible, in which case the caller must wait for its completion.
 */
bool helper_withdraw(struct helper_pool *pool, struct backend_op *op);
/* helper_collect - move the finished ops to the end of @done. */
void helper_collect(struct helper_pool *pool, struct skein_list *done);

/* helper_announce - make @event_fd readable. From any thread. */
void helper_announce(int event_fd);

#endif
