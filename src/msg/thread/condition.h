/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_THREAD_CONDITION_H
#define MSG_THREAD_CONDITION_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

/* A condition variable whose wait a signal can interrupt, which POSIX forbids for its own. That
 * takes a futex, so other systems get the POSIX one. */
struct condition {
#ifdef __linux__
    atomic_uint sequence;
    atomic_bool has_waiters;
#else
    pthread_cond_t posix;
#endif
};

/* condition_deadline - a timeout as a time on CLOCK_MONOTONIC, which is also the shard's clock. */
uint64_t condition_deadline(int timeout_ms);

void condition_init(struct condition *condition);
void condition_deinit(struct condition *condition);

/* condition_wait - wait with @lock held. **Returns** 0, also spuriously; -SKEIN_ETIMEDOUT if the
 * deadline had passed; -EINTR after a signal handler without SA_RESTART. */
int condition_wait(struct condition *condition, pthread_mutex_t *lock, uint64_t deadline_ns);

/* condition_broadcast - wake every waiter, with or without the lock. */
void condition_broadcast(struct condition *condition);

#endif
