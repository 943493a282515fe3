/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PREEMPT_H
#define CORE_PREEMPT_H

#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>

/*
 * Preemption of foreign code that may not return for a long time, such as one instruction of an
 * interpreter. It uses the ticks of the stall detector (core/sched/watch.h), so a simulated shard
 * has none.
 *
 * The detector's signal runs on the alternate stack, because it may hit a small fiber. It raises
 * PREEMPT_SIGNAL, whose handler runs on the interrupted stack and blocks no signal. The handler may
 * therefore switch to another stack, and need not return. This is safe only while the interrupted
 * code takes no lock, does not call malloc, and touches nothing that other fibers use.
 */

#define PREEMPT_SIGNAL SIGVTALRM

/* The preemption state of one shard. */
struct preempt {
    void (*volatile handler)(void *owner); /* NULL: the running code must not be preempted */
    void *volatile owner;
    volatile bool has_checked; /* the code has read the clock itself since the last tick */
    bool is_installed;
};

/*
 * preempt_of_shard - install the signal's handler, and return the current shard's state. Returns
 * NULL if the thread has no shard, or the shard has no stall detector to provide ticks.
 */
struct preempt *preempt_of_shard(void);
/*
 * preempt_tick - raise PREEMPT_SIGNAL if preemption is allowed and `has_checked` is not set. The
 * stall detector's signal handler calls this at each tick.
 */
void preempt_tick(struct preempt *preempt);

/*
 * preempt_allow - let the running code be preempted until preempt_forbid. @handler is called at
 * each timer tick, unless the code has set `has_checked` since the previous tick. The fiber must
 * not suspend before preempt_forbid.
 */
static inline void
preempt_allow(struct preempt *preempt, void (*handler)(void *owner), void *owner)
{
    atomic_signal_fence(memory_order_seq_cst);
    preempt->owner = owner;
    preempt->handler = handler;
}

static inline void
preempt_forbid(struct preempt *preempt)
{
    preempt->handler = NULL;
    atomic_signal_fence(memory_order_seq_cst);
}

#endif
