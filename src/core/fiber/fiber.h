/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_FIBER_H
#define CORE_FIBER_FIBER_H

#include <signal.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/fiber.h"
#include "skein/group.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- admission ---- */

/*
 * fiber_admit - like skein_spawn, for long-lived fibers that a server starts for its clients, who
 * can cause any number of them. It fails with -ENOMEM before the process runs out of stacks, so
 * that some remain for other work, such as the links to peers.
 */
int fiber_admit(struct skein_scope *scope, const char *name, void (*fn)(void *arg), void *arg,
                enum skein_stack_class stack_class) SKEIN_MUST_CHECK;

/* ---- deep_stack.c ---- */

/*
 * One large stack for each thread, for code that expects a thread's stack and must never be
 * suspended or abandoned (docs/design/services.md). It is mapped at its first use.
 */

#define DEEP_STACK_BYTES ((size_t)8 << 20)

/* deep_stack_call - run @fn(@arg) on that stack; from a fiber, or from outside any shard. Calls
 * nest. If @fn suspends or overflows the stack, the process aborts with a message. */
void deep_stack_call(void (*fn)(void *arg), void *arg);

/*
 * deep_stack_visit - like deep_stack_call, for code whose depth is bounded, so it installs no
 * signal handler. If @fn suspends, the process aborts with the message @if_suspended.
 */
void deep_stack_visit(void (*fn)(void *arg), void *arg, const char *if_suspended);

/* ---- expire ---- */

/*
 * fiber_expire - make the innermost deadline that @fiber has pushed expire now, so that its wait
 * ends with -SKEIN_ETIMEDOUT. Unlike a cancellation, the effect ends with skein_deadline_pop. An
 * object uses this to interrupt a user's fiber that waits in one of the object's functions. The
 * pushed deadline must not be SKEIN_NEVER.
 */
void fiber_expire(struct skein_fiber *fiber);

/* ---- home group ---- */

/*
 * The fibers of a client's shared connection run in the scheduling group that opened the client
 * (its home group), and not in the group of the first request. The client connects on demand, and
 * the connection then serves later requests too.
 */

/* fiber_current_group - return the running fiber's scheduling group, or NULL outside a fiber. */
struct skein_group *fiber_current_group(void);

/*
 * fiber_home_group - return the scheduling group @group if fibers can still run in it. Return the
 * shard's normal group if @group is NULL, has been closed, or now has child groups.
 */
struct skein_group *fiber_home_group(struct skein_group *group);

/* ---- overflow.c ---- */

/*
 * overflow_watch - install a SIGSEGV handler that names the fiber whose stack has overflowed.
 * Returns the signal stack to pass to overflow_unwatch, or NULL if other code handles the signal.
 */
void *overflow_watch(void);
void overflow_unwatch(void *signal_stack);
/*
 * signals_block - block signals in this thread, before it starts a thread that must get none. Fault
 * signals stay unblocked, because a blocked one ends the process without running its handler.
 * @out_before receives the mask to restore.
 */
void signals_block(sigset_t *out_before);

/* ---- recall ---- */

/*
 * A recall is a temporary cancellation. With it, a fiber can run interruptible work itself instead
 * of spawning a child fiber to be cancelled, which saves a stack. Use it only on a fiber that is
 * otherwise cancelled only through its scope. On a task, ending the recall could erase a
 * skein_task_cancel.
 */

/* fiber_recall - cancel @fiber until it calls fiber_end_recall. */
void fiber_recall(struct skein_fiber *fiber);

/* fiber_end_recall - clear the running fiber's cancellation, unless its scope is cancelled. */
void fiber_end_recall(void);

/* ---- reuse ---- */

/*
 * fiber_is_reusable - whether the running fiber is still in the state of a new fiber spawned into
 * @scope and @group as @name, and has not used up its turn. It may then run a user's function in
 * place of a new fiber, and the function cannot tell the difference.
 */
bool fiber_is_reusable(const struct skein_scope *scope, const struct skein_group *group,
                       const char *name);

/* fiber_run_newest_next - move the fiber that was just spawned ahead of the other ready ones, so
 * that it finds its input in the processor's cache. This is a hint, which shards with several
 * scheduling groups ignore. */
void fiber_run_newest_next(void);

/* ---- running ---- */

/* fiber_is_running - whether the caller is in a fiber, and so has fiber-local values. */
bool fiber_is_running(void);

/* ---- trim ---- */

/*
 * fiber_trim_stack - return the unused pages of the running fiber's stack to the kernel. Call it
 * when a fiber is about to wait for a long time, or to end for lack of work. It also releases up to
 * two free stacks from the shard's pool, so that the pool shrinks overall even if this fiber then
 * ends and adds its stack.
 */
void fiber_trim_stack(void);
/*
 * fiber_trim_free_stacks - return to the kernel most of the free stacks of the running fiber's
 * size.
 */
void fiber_trim_free_stacks(void);

#endif
