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

static void *
helper_main(void *arg)
{
    struct helper_pool *pool = arg;
    pthread_mutex_lock(&pool->lock);
    for (;;) {
        struct skein_list *link = list_pop_front(&pool->queue);
        if (!link && pool->stop)
            break;
        if (!link) {
            pool->idle_count++;
            pthread_cond_wait(&pool->some, &pool->lock);
            pool->idle_count--;
            continue;
        }
        pool->queued_count--;
        pthread_mutex_unlock(&pool->lock);
        struct backend_op *op = LIST_ENTRY(link, struct backend_op, link);
        op->result = plain_run(op);
        pthread_mutex_lock(&pool->lock);
        list_push_back(&pool->finished, &op->link);
        /* Under the lock, so that the descriptor is still open while a helper may write to it. */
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
    int lock_rc = pthread_mutex_init(&pool->lock, NULL);
    int some_rc = pthread_cond_init(&pool->some, NULL);
    skein_assert(lock_rc == 0);
    skein_assert(some_rc == 0);
    list_init(&pool->queue);
    list_init(&pool->finished);
}

void
helper_deinit(struct helper_pool *pool)
{
    pthread_mutex_lock(&pool->lock);
    pool->stop = true;
    pthread_cond_broadcast(&pool->some);
    pthread_mutex_unlock(&pool->lock);
    for (unsigned i = 0; i < pool->started_count; i++)
        pthread_join(pool->threads[i], NULL);
    pthread_cond_destroy(&pool->some);
    pthread_mutex_destroy(&pool->lock);
}

static int
start_thread(struct helper_pool *pool)
{
    int rc = thread_start(&pool->threads[pool->started_count], helper_main, pool);
    pool->started_count += rc == 0;
    return rc;
}

int
helper_submit(struct helper_pool *pool, struct backend_op *op)
{
    pthread_mutex_lock(&pool->lock);
    bool busy = pool->idle_count <= pool->queued_count;
    pthread_mutex_unlock(&pool->lock);
    if (busy && pool->started_count < pool->helper_count) {
        int rc = start_thread(pool);
        if (rc < 0 && pool->started_count == 0)
            return rc;
    }
    pthread_mutex_lock(&pool->lock);
    list_push_back(&pool->queue, &op->link);
    pool->queued_count++;
    pthread_cond_signal(&pool->some);
    pthread_mutex_unlock(&pool->lock);
    return 0;
}

bool
helper_withdraw(struct helper_pool *pool, struct backend_op *op)
{
    if (op->kind != BACKEND_WORK || !(op->flags & HELPER_WITHDRAWABLE))
        return false;
    bool queued = false;
    pthread_mutex_lock(&pool->lock);
    list_for_each (link, &pool->queue)
        queued = queued || link == &op->link;
    if (queued) {
        list_remove(&op->link);
        pool->queued_count--;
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
