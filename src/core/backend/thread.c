/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/thread.h"

#include <unistd.h>

#include "core/fiber/overflow.h"

#if HAVE_MEMPOLICY
#include <sys/syscall.h>
#endif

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

/* What this thread had before it became a pinned shard; NULL on other threads. */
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

int
thread_start(pthread_t *out_thread, void *(*run)(void *arg), void *arg)
{
    struct thread_affinity own = {0};
    sigset_t before;
    /* A thread inherits both from its creator. */
    if (unpinned)
        thread_affinity_save(&own);
    thread_unpin();
    signals_block(&before);
    int rc = pthread_create(out_thread, NULL, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    thread_affinity_restore(&own);
    return -rc;
}
