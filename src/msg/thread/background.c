/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/thread/background.h"

#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/mem.h"
#include "base/units.h"
#include "core/backend/thread.h"
#include "msg/queue/spare.h"
#include "msg/thread/socket.h"
#include "msg/transport/fork.h"
#include "skein/fiber.h"

/* The limit of concurrent calls. Each thread that waits in background_call uses one. */
#define CALL_COUNT_MAX 4096
/* How often an exiting thread tries to take the lock, a millisecond apart. */
#define EXIT_ATTEMPT_COUNT_MAX 500

struct background {
    pthread_t thread;
    size_t ref_count;  /* this struct is freed at 0 */
    size_t user_count; /* the thread is stopped at 0 */
    bool inherited;
    pthread_mutex_t start_lock;
    pthread_cond_t start_changed;
    bool started; /* `runtime`, or `failure` and `why`, are set */
    struct skein_runtime *runtime;
    int failure;
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_waitq stop;
    struct skein_list sockets;
    atomic_bool has_callbacks;
    /* The time of the unanswered probe; 0 once the thread has answered. */
    _Atomic uint64_t probed_ns;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct background *current;
static atomic_bool was_used;

static void
before_fork(void)
{
    pthread_mutex_lock(&lock);
    msg_fork_before();
}

static void
after_fork_in_parent(void)
{
    msg_fork_after_in_parent();
    pthread_mutex_unlock(&lock);
}

static void
after_fork_in_child(void)
{
    msg_fork_after_in_child();
    if (current)
        current->inherited = true;
    current = NULL;
    pthread_mutex_unlock(&lock);
}

static void
watch_forks(void)
{
    pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child);
}

/*
 * This is a destructor and no handler of atexit, so that it runs after the program's own handlers
 * and destructors, which may still use and close their sockets. The lock keeps the thread from
 * being stopped meanwhile. It is only tried, because a signal handler that calls exit may have
 * interrupted its holder.
 */
static __attribute__((destructor(101))) void
on_process_exit(void)
{
    if (!atomic_load(&was_used))
        return;
    for (unsigned count = 1; pthread_mutex_trylock(&lock) != 0; count++) {
        if (count == EXIT_ATTEMPT_COUNT_MAX)
            return;
        nanosleep(&(struct timespec){.tv_nsec = MS_NS}, NULL);
    }
    if (current)
        msgt_exit(current, pthread_equal(pthread_self(), current->thread));
    pthread_mutex_unlock(&lock);
}

static void
announce_start(struct background *background)
{
    pthread_mutex_lock(&background->start_lock);
    background->started = true;
    pthread_cond_signal(&background->start_changed);
    pthread_mutex_unlock(&background->start_lock);
}

static int
shard_main(void *arg)
{
    struct background *background = arg;
    msg_fork_watch_thread();
    skein_waitq_init(&background->stop);
    list_init(&background->sockets);
    background->runtime = skein_runtime_self();
    announce_start(background);
    return skein_wait(&background->stop, SKEIN_NEVER);
}

static void *
thread_main(void *arg)
{
    struct background *background = arg;
    /* Use neither pinning nor polling, because the processors belong to the program's own
     * threads. */
    struct skein_runtime_options options = {.shard_count = 1,
                                            .stall_ns = SKEIN_NEVER,
                                            .fiber_count_max = 1 << 20,
                                            .call_count_max = CALL_COUNT_MAX,
                                            .inbox_count_max = 2 * CALL_COUNT_MAX};
    int result;
#ifdef __linux__
    pthread_setname_np(pthread_self(), "skein-msg");
#endif
    int rc = skein_runtime_run(&options, shard_main, background, &result, background->why);
    if (rc < 0) {
        background->failure = rc;
        announce_start(background);
    }
    return NULL;
}

static int
start(struct background *background, char out_why[SKEIN_WHY_BYTES_MAX])
{
    int rc = thread_start(&background->thread, thread_main, background);
    if (rc < 0) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot start a thread: %s", skein_error_text(rc));
        return rc;
    }
    pthread_mutex_lock(&background->start_lock);
    while (!background->started)
        pthread_cond_wait(&background->start_changed, &background->start_lock);
    pthread_mutex_unlock(&background->start_lock);
    if (background->failure < 0) {
        pthread_join(background->thread, NULL);
        memcpy(out_why, background->why, SKEIN_WHY_BYTES_MAX);
    }
    return background->failure;
}

static void
discard(void)
{
    pthread_cond_destroy(&current->start_changed);
    pthread_mutex_destroy(&current->start_lock);
    if (current->ref_count == 0)
        mem_free(current);
    current = NULL;
    msg_spare_keep(false);
}

int
background_acquire(struct background **out_background, char out_why[SKEIN_WHY_BYTES_MAX])
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, watch_forks);
    atomic_store(&was_used, true);
    int rc = 0;
    pthread_mutex_lock(&lock);
    if (!current) {
        current = mem_zalloc(sizeof(*current));
        pthread_mutex_init(&current->start_lock, NULL);
        pthread_cond_init(&current->start_changed, NULL);
        msg_spare_keep(true);
        rc = start(current, out_why);
    }
    if (rc < 0) {
        discard();
    } else {
        current->ref_count++;
        current->user_count++;
    }
    *out_background = current;
    pthread_mutex_unlock(&lock);
    return rc;
}

static void
stop(void *arg)
{
    skein_wake_all(&((struct background *)arg)->stop);
}

void
background_leave(struct background *background)
{
    pthread_mutex_lock(&lock);
    skein_assert(background == current);
    if (--background->user_count == 0) {
        background_post(background, stop, background);
        pthread_join(background->thread, NULL);
        discard();
    }
    pthread_mutex_unlock(&lock);
}

void
background_release(struct background *background)
{
    pthread_mutex_lock(&lock);
    skein_assert(background->ref_count > background->user_count);
    if (--background->ref_count == 0)
        mem_free(background);
    pthread_mutex_unlock(&lock);
}

bool
background_inherited(const struct background *background)
{
    return background->inherited;
}

void
background_post(struct background *background, void (*fn)(void *arg), void *arg)
{
    int rc;
    while ((rc = skein_thread_post(background->runtime, 0, fn, arg)) == -SKEIN_EAGAIN)
        sched_yield();
    skein_assert(rc == 0);
}

bool
background_try_post(struct background *background, void (*fn)(void *arg), void *arg)
{
    return skein_thread_post(background->runtime, 0, fn, arg) == 0;
}

struct skein_list *
background_sockets(struct background *background)
{
    return &background->sockets;
}

void
background_note_callback(struct background *background)
{
    atomic_store(&background->has_callbacks, true);
}

bool
background_has_callbacks(struct background *background)
{
    return atomic_load(&background->has_callbacks);
}

static void
answer_probe(void *arg)
{
    atomic_store(&((struct background *)arg)->probed_ns, 0);
}

uint64_t
background_stalled_ns(struct background *background, uint64_t now_ns)
{
    uint64_t probed_ns = 0;
    if (!atomic_compare_exchange_strong(&background->probed_ns, &probed_ns, now_ns))
        return now_ns > probed_ns ? now_ns - probed_ns : 0;
    if (!background_try_post(background, answer_probe, background))
        answer_probe(background);
    return 0;
}

int
background_call(struct background *background, int64_t (*fn)(void *arg), void *arg)
{
    return (int)skein_thread_call(background->runtime, 0, fn, arg);
}

void
background_call_surely(struct background *background, int64_t (*fn)(void *arg), void *arg)
{
    while (background_call(background, fn, arg) < 0)
        sched_yield();
}
