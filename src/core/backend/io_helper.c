/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/io_helper.h"

#include <errno.h>
#include <unistd.h>

#include "core/backend/io_plain.h"
#include "core/backend/thread.h"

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

static void *
helper_main(void *arg)
{
    struct helper_lane *lane = arg;
    struct helper_pool *pool = lane->pool;
    pthread_mutex_lock(&pool->lock);
    for (;;) {
        struct skein_list *link = list_pop_front(&lane->queue);
        if (!link && pool->stop)
            break;
        if (!link) {
            lane->idle_count++;
            pthread_cond_wait(&lane->some, &pool->lock);
            lane->idle_count--;
            continue;
        }
        struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
        lane->queued_count--;
        if (op->kind == BACKEND_WORK)
            op->flags &= ~HELPER_WITHDRAWABLE;
        pthread_mutex_unlock(&pool->lock);
        op->result = plain_run(op);
        pthread_mutex_lock(&pool->lock);
        list_push_back(&pool->finished, &op->link);
        /* Signal under the lock, which guarantees that the descriptor is still open. */
        helper_announce(pool->event_fd);
    }
    pthread_mutex_unlock(&pool->lock);
    return NULL;
}

void
helper_init(struct helper_pool *pool, unsigned helper_count, int event_fd)
{
    skein_assert(helper_count >= 1);
    skein_assert(helper_count <= HELPER_COUNT_MAX);
    *pool = (struct helper_pool){.helper_count = helper_count, .event_fd = event_fd};
    int rc = pthread_mutex_init(&pool->lock, NULL);
    skein_assert(rc == 0);
    list_init(&pool->finished);
    for (struct helper_lane *lane = pool->lanes; lane < pool->lanes + HELPER_LANE_COUNT; lane++) {
        lane->pool = pool;
        list_init(&lane->queue);
        rc = pthread_cond_init(&lane->some, NULL);
        skein_assert(rc == 0);
    }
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
    pthread_mutex_lock(&pool->lock);
    bool busy = lane->idle_count <= lane->queued_count;
    pthread_mutex_unlock(&pool->lock);
    if (busy && lane->started_count < pool->helper_count) {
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
    list_push_back(&lane->queue, &op->link);
    lane->queued_count++;
    pthread_cond_signal(&lane->some);
    pthread_mutex_unlock(&pool->lock);
    return 0;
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
        list_remove(&op->link);
        lane_of(pool, op)->queued_count--;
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
    pthread_mutex_unlock(&pool->lock);
}
