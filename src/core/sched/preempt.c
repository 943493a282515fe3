/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/preempt.h"

#include <errno.h>
#include <pthread.h>

#include "core/sched/internal.h"
#include "core/sched/watch.h"

/*
 * ThreadSanitizer defers signals and expects their handlers to return, so it rules out preemption.
 */
#ifdef CONTEXT_TSAN
#define IS_SUPPORTED false
#else
#define IS_SUPPORTED true
#endif

static struct preempt *
find(void)
{
    struct skein_shard *shard = skein_shard_current();
    if (!IS_SUPPORTED || !shard || !shard->watch.watch || shard->backend->ops->virtual_time)
        return NULL;
    return watch_preempt(shard->watch.watch);
}

static void
on_signal(int number, siginfo_t *info, void *machine)
{
    int saved_errno = errno;
    struct preempt *preempt = find();
    if (preempt && preempt->handler)
        preempt->handler(preempt->owner);
    errno = saved_errno;
}

struct preempt *
preempt_of_shard(void)
{
    struct preempt *preempt = find();
    if (!preempt || preempt->is_installed)
        return preempt;
    struct sigaction action = {.sa_sigaction = on_signal,
                               .sa_flags = SA_SIGINFO | SA_NODEFER | SA_RESTART};
    sigset_t set;
    sigemptyset(&action.sa_mask);
    sigemptyset(&set);
    sigaddset(&set, PREEMPT_SIGNAL);
    preempt->is_installed = sigaction(PREEMPT_SIGNAL, &action, NULL) == 0 &&
                            pthread_sigmask(SIG_UNBLOCK, &set, NULL) == 0;
    return preempt->is_installed ? preempt : NULL;
}

/*
 * This runs in the stall detector's signal handler, which blocks PREEMPT_SIGNAL. The raised signal
 * is therefore delivered only after that handler has returned to the interrupted code.
 */
void
preempt_tick(struct preempt *preempt)
{
    if (preempt->handler && !preempt->has_checked)
        raise(PREEMPT_SIGNAL);
    preempt->has_checked = false;
}
