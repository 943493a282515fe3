/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/fork.h"

#include <pthread.h>

#include "base/usage.h"
#include "core/sched/internal.h"

#define FORK_TEXT                                                                             \
    "a forked child went on using its parent's shard; call only exec or _exit in the child, " \
    "start "                                                                                  \
    "programs with skein_child_open_why, or fork before the shard runs"

/*
 * `entered` is the shard that this thread ran last. In a forked child, `inherited` is the shard
 * that it ran before the fork. Either may have been closed, so they are only compared and never
 * dereferenced.
 */
static __thread const struct skein_shard *entered, *inherited;

static void
refuse_op(struct skein_backend *backend, struct backend_op *op)
{
    usage_fail("fork", FORK_TEXT);
}

static void
refuse_wait(struct skein_backend *backend, uint64_t deadline_ns)
{
    usage_fail("fork", FORK_TEXT);
}

/*
 * Replaces the backend's functions in the child, so that an op ends the process before it is
 * written to the parent's ring. The clocks still work.
 */
static void
after_fork_in_child(void)
{
    static struct backend_ops refusing;
    struct skein_shard *shard = shard_current;
    inherited = entered;
    if (!shard || shard->backend->ops->virtual_time || shard->backend->ops == &refusing)
        return;
    refusing = *shard->backend->ops;
    refusing.try_now = NULL;
    refusing.submit = refuse_op;
    refusing.cancel = refuse_op;
    refusing.wait = refuse_wait;
    shard->backend->ops = &refusing;
    shard->suspend_forbidden = FORK_TEXT;
}

static void
watch_forks(void)
{
    /*
     * Ignore a failure for lack of memory. The only consequence is that a forked child gets no
     * error message if it misuses the shard.
     */
    (void)pthread_atfork(NULL, NULL, after_fork_in_child);
}

void
fork_check_entry(const struct skein_shard *shard)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    if (shard == inherited)
        usage_fail("fork", FORK_TEXT);
    /*
     * Do not track a simulated shard. It has no kernel resources to share with the parent, so a
     * forked child can safely use its copy.
     */
    if (shard == entered || shard->backend->ops->virtual_time)
        return;
    pthread_once(&once, watch_forks);
    entered = shard;
}

void
fork_forget(const struct skein_shard *shard)
{
    if (shard == entered)
        entered = NULL;
    if (shard == inherited)
        inherited = NULL;
}
