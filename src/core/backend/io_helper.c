/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/io_helper.h"

#include <errno.h>
#include <unistd.h>

#include "base/units.h"
#include "core/backend/io_plain.h"
#include "core/backend/thread.h"

/* The longest that an op which blocks can hold up the others of its batch. */
#define BATCH_NS (250 * US_NS)
/* A brief op that takes longer than this has probably waited for a disk or a server. */
#define BRIEF_NS_MAX (30 * US_NS)

void
helper_announce(int event_fd)
{
    uint64_t one = 1;
    ssize_t n;
    do {
        n = write(event_fd, &one, sizeof(one));
    } while (n < 0 && errno == EINTR);
}

static struct helper_lane *
lane_of(struct helper_pool *pool, const struct backend_op *op)
{
    unsigned id = op->kind == BACKEND_WORK ? op->flags & HELPER_LANE_MASK : HELPER_LANE_OWN;
    skein_assert(id < HELPER_LANE_COUNT);
    return &pool->lanes[id];
}

static bool
is_brief(const struct backend_op *op)
{
    return op->kind == BACKEND_STAT || op->kind == BACKEND_OPEN || op->kind == BACKEND_CLOSE;
}

/* Ops of several scheduling groups form no batch, so that no group delays another's results. */
static bool
is_in_batch(const struct helper_lane *lane, const struct backend_op *op)
{
    return lane->has_batch && !lane->was_slow && is_brief(op) &&
           helper_queue_is_alone(&lane->queue, op);
}

/* Releases the lock first, because the shard needs it as soon as it wakes. */
static void
unlock_and_announce(struct helper_pool *pool)
{
    bool announces = pool->owes_announcement;
    pool->owes_announcement = false;
    pthread_mutex_unlock(&pool->lock);
    if (announces)
        helper_announce(pool->event_fd); /* the descriptor outlives the threads */
}

/* Like unlock_and_announce, and then wakes a thread if an op could start and none is on its way. */
static void
unlock_and_wake(struct helper_lane *lane)
{
    bool wakes = lane->idle_count > 0 && !lane->is_waking && helper_queue_is_ready(&lane->queue);
    if (wakes)
        lane->is_waking = true;
    unlock_and_announce(lane->pool);
    if (wakes)
        pthread_cond_signal(&lane->some);
}

/* Is called with the lock, and releases it while the op runs. */
static void
run_op(struct helper_lane *lane, struct helper_run *run)
{
    struct helper_pool *pool = lane->pool;
    struct backend_op *op = run->op;
    if (op->kind == BACKEND_WORK)
        op->flags &= ~HELPER_WITHDRAWABLE;
    if (is_in_batch(lane, op))
        pthread_mutex_unlock(&pool->lock);
    else
        unlock_and_wake(lane);
    uint64_t begun_ns = plain_monotonic_ns();
    op->result = plain_run(op);
    uint64_t now_ns = plain_monotonic_ns();
    pthread_mutex_lock(&pool->lock);
    if (is_brief(op))
        lane->was_slow = now_ns - begun_ns > BRIEF_NS_MAX;
    bool batch_continues = lane->queue.queued_count > 0 && is_in_batch(lane, op);
    helper_queue_end(&lane->queue, run, begun_ns, now_ns);
    if (list_is_empty(&pool->finished))
        pool->owes_announcement = true;
    list_push_back(&pool->finished, &op->link);
    if (batch_continues || !pool->owes_announcement)
        return;
    unlock_and_announce(pool);
    pthread_mutex_lock(&pool->lock);
}

static void *
helper_main(void *arg)
{
    struct helper_lane *lane = arg;
    struct helper_pool *pool = lane->pool;
    struct helper_run run;
    pthread_mutex_lock(&pool->lock);
    for (;;) {
        while (helper_queue_start(&lane->queue, &run))
            run_op(lane, &run);
        if (pool->stop)
            break;
        lane->idle_count++;
        pthread_cond_wait(&lane->some, &pool->lock);
        lane->idle_count--;
        lane->is_waking = false;
    }
    pthread_mutex_unlock(&pool->lock);
    return NULL;
}

void
helper_init(struct helper_pool *pool, unsigned helper_count, int event_fd)
{
    skein_assert(helper_count >= 1);
    skein_assert(helper_count <= HELPER_COUNT_MAX);
    *pool = (struct helper_pool){.event_fd = event_fd};
    int rc = pthread_mutex_init(&pool->lock, NULL);
    skein_assert(rc == 0);
    list_init(&pool->finished);
    for (struct helper_lane *lane = pool->lanes; lane < pool->lanes + HELPER_LANE_COUNT; lane++) {
        lane->pool = pool;
        lane->thread_count_max = helper_count;
        helper_queue_init(&lane->queue, helper_count);
        rc = pthread_cond_init(&lane->some, NULL);
        skein_assert(rc == 0);
    }
    /* The other lanes run the program's code, which may rely on the limit that it has set. */
    pool->lanes[HELPER_LANE_OWN].thread_count_max *= HELPER_OWN_FACTOR;
}

void
helper_deinit(struct helper_pool *pool)
{
    pthread_mutex_lock(&pool->lock);
    pool->stop = true;
    for (unsigned id = 0; id < HELPER_LANE_COUNT; id++)
        pthread_cond_broadcast(&pool->lanes[id].some);
    pthread_mutex_unlock(&pool->lock);
    for (struct helper_lane *lane = pool->lanes; lane < pool->lanes + HELPER_LANE_COUNT; lane++) {
        for (unsigned i = 0; i < lane->started_count; i++)
            pthread_join(lane->threads[i], NULL);
        helper_queue_deinit(&lane->queue);
        pthread_cond_destroy(&lane->some);
    }
    pthread_mutex_destroy(&pool->lock);
}

static int
start_thread(struct helper_lane *lane)
{
    int rc = thread_start(&lane->threads[lane->started_count], helper_main, lane);
    lane->started_count += rc == 0;
    return rc;
}

/*
 * Returns a lane that has a running thread, or NULL. If the process can start no more threads,
 * queueing behind another lane's work is better than failing.
 */
static struct helper_lane *
any_lane_with_threads(struct helper_pool *pool)
{
    for (unsigned id = HELPER_LANE_COUNT; id-- > 0;)
        if (pool->lanes[id].started_count > 0)
            return &pool->lanes[id];
    return NULL;
}

int
helper_submit(struct helper_pool *pool, struct backend_op *op)
{
    struct helper_lane *lane = lane_of(pool, op);
    if (lane->started_count == 0) {
        int rc = start_thread(lane);
        if (lane->started_count == 0 && !(lane = any_lane_with_threads(pool)))
            return rc;
    }
    /*
     * Record the lane in the op for helper_withdraw, because it may differ from the requested lane.
     */
    if (op->kind == BACKEND_WORK)
        op->flags = (op->flags & ~HELPER_LANE_MASK) | (unsigned)(lane - pool->lanes);
    pthread_mutex_lock(&pool->lock);
    helper_queue_push(&lane->queue, op);
    unsigned wanted_count = helper_queue_thread_count(&lane->queue, op);
    if (is_brief(op) && lane == &pool->lanes[HELPER_LANE_OWN]) {
        pool->needs_flush = true;
        pthread_mutex_unlock(&pool->lock);
    } else {
        unlock_and_wake(lane);
    }
    /* If this fails, the op waits for one of the threads that the lane has. */
    if (lane->started_count < wanted_count && lane->started_count < lane->thread_count_max)
        (void)start_thread(lane);
    return 0;
}

uint64_t
helper_flush(struct helper_pool *pool, uint64_t deadline_ns)
{
    struct helper_lane *lane = &pool->lanes[HELPER_LANE_OWN];
    /* Only this thread writes has_batch, so it needs no lock to read it. */
    if (!pool->needs_flush && !lane->has_batch)
        return deadline_ns;
    pthread_mutex_lock(&pool->lock);
    /* A shard that does not sleep here may sleep in the program's own loop, with no deadline. */
    lane->has_batch =
        pool->needs_flush && deadline_ns != 0 && lane->queue.queued_count > 1 && !lane->was_slow;
    pool->needs_flush = false;
    unlock_and_wake(lane);
    return lane->has_batch ? amount_min(deadline_ns, plain_monotonic_ns() + BATCH_NS) : deadline_ns;
}

bool
helper_withdraw(struct helper_pool *pool, struct backend_op *op)
{
    if (op->kind != BACKEND_WORK)
        return false;
    pthread_mutex_lock(&pool->lock);
    bool queued = op->flags & HELPER_WITHDRAWABLE;
    if (queued) {
        op->flags &= ~HELPER_WITHDRAWABLE;
        helper_queue_remove(&lane_of(pool, op)->queue, op);
    }
    pthread_mutex_unlock(&pool->lock);
    return queued;
}

void
helper_collect(struct helper_pool *pool, struct skein_list *done)
{
    struct skein_list *link;
    pthread_mutex_lock(&pool->lock);
    while ((link = list_pop_front(&pool->finished)))
        list_push_back(done, link);
    pool->owes_announcement = false;
    pthread_mutex_unlock(&pool->lock);
}
