/* SPDX-License-Identifier: Apache-2.0 */
#include "base/callback.h"
#include "base/usage.h"
#include "core/sched/chaos.h"
#include "skein/sync.h"

void
skein_once_init(struct skein_once *once)
{
    USAGE_NOT_NULL(once);
    *once = (struct skein_once){0};
    skein_waitq_init(&once->q);
}

int
skein_once_run(struct skein_once *once, int (*fn)(void *arg), void *arg, uint64_t deadline_ns)
{
    USAGE_INITIALIZED(once, q.waiters.next, "skein_once_init");
    chaos_point();
    if (once->running) {
        int rc = wait_counted(&once->q, WAIT_ONCE, deadline_ns);
        if (rc < 0)
            return rc;
        /* Either the function has succeeded, or it has failed and this fiber is next to try. */
        skein_assert(once->done != once->running);
    }
    if (once->done)
        return 0;
    once->running = true;
    int rc = CALLBACK(fn(arg));
    once->done = rc >= 0;
    once->running = !once->done && !list_is_empty(&once->q.waiters);
    if (once->done)
        skein_wake_all(&once->q);
    else
        skein_wake_one(&once->q);
    return rc < 0 ? rc : 0;
}
