/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_THREAD_H
#define CORE_THREAD_H

#include <pthread.h>
#include <sched.h>
#include <stdbool.h>

#include "base/have.h"
#include "skein/error.h"

/*
 * Threads and processes that a pinned shard starts do not inherit its pinning. They may use all the
 * CPUs and memory nodes that the program was given.
 */

#define THREAD_MEMORY_NODE_MAX 64u

struct thread_affinity {
#if HAVE_AFFINITY
    cpu_set_t cpus;
#endif
    bool known;
    int memory_mode;
    unsigned long memory_nodes[THREAD_MEMORY_NODE_MAX / 64];
    bool memory_known;
};

void thread_affinity_save(struct thread_affinity *affinity);
void thread_affinity_restore(const struct thread_affinity *affinity);
/*
 * thread_note_unpinned - set the affinity that thread_unpin restores on this thread. @affinity is
 * borrowed, and may be NULL.
 */
void thread_note_unpinned(const struct thread_affinity *affinity);

/*
 * thread_start - start a thread that is not pinned, and that blocks all signals except fault
 * signals. **Returns** 0 or -errno.
 */
int thread_start(pthread_t *out_thread, void *(*run)(void *arg), void *arg) SKEIN_MUST_CHECK;

/* thread_unpin - undo the pinning of the calling thread. It makes only system calls, so a child may
 * call it between vfork and exec. */
void thread_unpin(void);

#endif
