/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_THREAD_H
#define CORE_THREAD_H

#include <pthread.h>

#include "skein/error.h"

/* A shard's pinning is its own. What it starts may use all that the program was given. */

/* thread_start - start a thread that is not pinned and takes no signals but those of faults.
 * **Returns** 0 or -errno. */
int thread_start(pthread_t *out_thread, void *(*run)(void *arg), void *arg) SKEIN_MUST_CHECK;

/* thread_unpin - undo the pinning of the calling thread. It makes only system calls, so a child may
 * call it between vfork and exec. */
void thread_unpin(void);

#endif
