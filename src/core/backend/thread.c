/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/thread.h"

#include <sys/resource.h>
#include <unistd.h>

#include "base/amount.h"
#include "base/page.h"
#include "core/fiber/fiber.h"

#if HAVE_MEMPOLICY
#include <sys/syscall.h>
#endif

#define STACK_BYTES_MIN ((size_t)1 << 20)
#define STACK_SHARE 1024

void
thread_affinity_save(struct thread_affinity *affinity)
{
#if HAVE_AFFINITY
    affinity->known = sched_getaffinity(0, sizeof(affinity->cpus), &affinity->cpus) == 0;
#endif
#if HAVE_MEMPOLICY
    affinity->memory_known =
        syscall(SYS_get_mempolicy, &affinity->memory_mode, affinity->memory_nodes,
                sizeof(affinity->memory_nodes) * 8, NULL, 0) == 0;
#endif
}

void
thread_affinity_restore(const struct thread_affinity *affinity)
{
#if HAVE_AFFINITY
    if (affinity->known)
        (void)sched_setaffinity(0, sizeof(affinity->cpus), &affinity->cpus);
#endif
#if HAVE_MEMPOLICY
    if (affinity->memory_known)
        (void)!syscall(SYS_set_mempolicy, affinity->memory_mode, affinity->memory_nodes,
                       sizeof(affinity->memory_nodes) * 8);
#endif
}

/* This thread's affinity before it became a pinned shard, or NULL on other threads. */
static __thread const struct thread_affinity *unpinned;

void
thread_note_unpinned(const struct thread_affinity *affinity)
{
    unpinned = affinity;
}

void
thread_unpin(void)
{
    if (unpinned)
        thread_affinity_restore(unpinned);
}

/*
 * Chooses a thread's stack size. Under a resource limit (RLIMIT_DATA or RLIMIT_AS), a stack gets
 * only a small share of the limit, because the whole stack, usually 8 MiB, counts against it even
 * if untouched. There is also a minimum, because the default on musl and macOS is too small for
 * some libraries.
 */
static void
fit_stack(pthread_attr_t *attributes)
{
    struct rlimit data, mapped;
    size_t bytes = 0;
    (void)pthread_attr_getstacksize(attributes, &bytes);
    if (getrlimit(RLIMIT_DATA, &data) == 0 && getrlimit(RLIMIT_AS, &mapped) == 0)
        bytes = amount_min(bytes, amount_min(data.rlim_cur, mapped.rlim_cur) / STACK_SHARE);
    (void)pthread_attr_setstacksize(attributes, bytes < STACK_BYTES_MIN ? STACK_BYTES_MIN
                                                                        : page_round_up(bytes));
}

int
thread_start(pthread_t *out_thread, void *(*run)(void *arg), void *arg)
{
    struct thread_affinity own = {0};
    sigset_t before;
    pthread_attr_t attributes;
    int rc = pthread_attr_init(&attributes);
    if (rc != 0)
        return -rc;
    fit_stack(&attributes);
    /*
     * Change this thread's affinity and signal mask temporarily, because the new thread inherits
     * both.
     */
    if (unpinned)
        thread_affinity_save(&own);
    thread_unpin();
    signals_block(&before);
    rc = pthread_create(out_thread, &attributes, run, arg);
    pthread_attr_destroy(&attributes);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    thread_affinity_restore(&own);
    return -rc;
}
