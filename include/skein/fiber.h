/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_FIBER_H
#define SKEIN_FIBER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/list.h"
#include "skein/shard.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Fibers and scopes.
 *
 * A fiber has its own stack and is scheduled cooperatively. It runs until it suspends, in a call
 * that waits or in skein_yield. Every fiber belongs to a scope, and a scope must be joined before
 * its memory goes away, so no fiber outlives its parent by accident:
 *
 *     struct skein_scope scope;
 *     skein_scope_init(&scope);
 *     rc = skein_spawn(&scope, "reader", reader, &arg, SKEIN_STACK_SMALL);
 *     ...
 *     skein_scope_cancel(&scope);      ask them all to end
 *     skein_scope_join(&scope);        wait until they have
 *
 * Cancellation is permanent. Once a fiber is cancelled, every call that would suspend returns
 * -SKEIN_ECANCELED at once, although a result that is already available is still returned. Use
 * skein_shield to wait during cleanup.
 */

struct skein_fiber;

struct skein_scope {
    struct skein_list fibers;
    struct skein_fiber *joiner;
    uint64_t live_count;
    uint64_t deadline_ns; /* see skein_scope_set_deadline */
    bool cancelled;       /* a fiber spawned into a cancelled scope starts cancelled */
    uintptr_t seal;       /* internal: shows that the scope's memory has not been reused */
};

/* skein_scope_init - initialize an empty scope. */
void skein_scope_init(struct skein_scope *scope);

/*
 * skein_scope_set_deadline - set a deadline for fibers that are spawned into the scope from now on.
 * It acts as if each of them began with skein_deadline_push.
 */
void skein_scope_set_deadline(struct skein_scope *scope, uint64_t deadline_ns);

/*
 * skein_spawn - start @fn(@arg) in a new fiber. It runs after the fibers that are ready now. @name
 * must outlive the fiber, so it is usually a literal.
 * **Returns** 0; -SKEIN_EAGAIN at the shard's fiber limit; -ENOMEM if no stack is available;
 * -SKEIN_ECLOSED in a callback that runs after the runtime has stopped the shard.
 * Without MADV_GUARD_INSTALL (Linux 6.13), a process is limited to about 30,000 stacks, because
 * each takes two of the mappings that the sysctl vm.max_map_count allows.
 */
int skein_spawn(struct skein_scope *scope, const char *name, void (*fn)(void *arg), void *arg,
                enum skein_stack_class stack) SKEIN_MUST_CHECK;

/* skein_scope_cancel - cancel every fiber in the scope, and those spawned into it later. */
void skein_scope_cancel(struct skein_scope *scope);

/*
 * skein_scope_join - suspend until every fiber of the scope has ended. If the caller is cancelled,
 * it cancels the scope and keeps waiting. Call it in a fiber on the scope's shard.
 */
void skein_scope_join(struct skein_scope *scope);

/*
 * skein_detach - move the running fiber to the scope @to. The fiber takes that scope's deadline,
 * and is cancelled if the scope is. Do not call it between skein_deadline_push and
 * skein_deadline_pop.
 */
void skein_detach(struct skein_scope *to);

/*
 * skein_shard_scope - get the scope that lives as long as the shard. It is cancelled when the
 * shard's main function returns.
 */
struct skein_scope *skein_shard_scope(void);

/* skein_yield - let the other ready fibers run first. */
void skein_yield(void);

/*
 * skein_sleep - suspend until @deadline_ns.
 * **Returns** 0; -SKEIN_ECANCELED; -SKEIN_ETIMEDOUT if one of the fiber's own deadlines came first.
 */
int skein_sleep(uint64_t deadline_ns);

/* ---- deadlines that nest ---- */

/* The record of a pushed deadline. The caller owns it, usually on the stack. */
struct skein_deadline {
    struct skein_deadline *outer;
    uint64_t before_ns, own_ns;
    uint32_t shield_depth;
};

/*
 * skein_deadline_push - limit all waits of the running fiber to @deadline_ns, until the matching
 * pop. A call that is still waiting then returns -SKEIN_ETIMEDOUT, whatever its own deadline. The
 * nearest of several deadlines applies. skein_scope_join and disk operations ignore these
 * deadlines, and a spawned fiber does not inherit them. skein_shield sets aside the deadlines that
 * were pushed before it, but one that is pushed inside the shield applies.
 */
void skein_deadline_push(struct skein_deadline *deadline, uint64_t deadline_ns);

/* skein_deadline_pop - remove @deadline, which must be the deadline that was pushed last. */
void skein_deadline_pop(struct skein_deadline *deadline);

/* skein_deadline_ns - get the running fiber's nearest deadline, or SKEIN_NEVER. */
uint64_t skein_deadline_ns(void);

/*
 * skein_deadline_nearest - get the earlier of @deadline_ns and the running fiber's deadline. Use it
 * in a function that passes its deadline to other fibers, or that retries after -SKEIN_ETIMEDOUT.
 */
uint64_t skein_deadline_nearest(uint64_t deadline_ns);

/* ---- fiber-local data and state ---- */

/*
 * The key of a fiber-local value, identified by its address:
 *
 *     static const struct skein_local trace_id = {free_trace_id};
 *     skein_local_set(&trace_id, value);
 *
 * When the fiber's function returns, destroy is called for each remaining value, newest first. It
 * runs shielded in that fiber, and may suspend. It is not called when a simulated node crashes.
 * skein_scope_join waits for it, but skein_task_join, a future and skein_call do not.
 */
struct skein_local {
    void (*destroy)(void *value); /* may be NULL */
};

/* skein_local_set - set a fiber-local value, without destroying the old one. NULL removes it. */
void skein_local_set(const struct skein_local *key, void *value);

/*
 * skein_local_get - get a fiber-local value, or NULL. The cost is linear in the number of keys set.
 */
void *skein_local_get(const struct skein_local *key);

/* skein_cancelled - check whether the running fiber is cancelled and not shielded. */
bool skein_cancelled(void);

/*
 * skein_shield - make the running fiber ignore cancellation, for cleanup. Calls nest: match each
 * true with a false.
 */
void skein_shield(bool on);

/* skein_fiber_self - get the running fiber. */
struct skein_fiber *skein_fiber_self(void);

/* skein_fiber_name - get a fiber's name. */
const char *skein_fiber_name(const struct skein_fiber *fiber);

/* skein_fiber_set_name - rename the running fiber. @name must outlive the fiber. */
void skein_fiber_set_name(const char *name);

struct skein_fiber_info {
    const char *name;
    const char *state; /* "ready", "running", "parked" */
    bool cancelled;
    uint64_t deadline_ns; /* when its current wait times out, or SKEIN_NEVER */
    size_t stack_bytes;   /* usable */
    /* The deepest use of the stack. It includes earlier fibers, unless the pool measures. */
    size_t stack_used_bytes;
    uint64_t reserved[4];
};

/*
 * skein_fibers_visit - call @visit for every live fiber of the shard, oldest first. @visit must not
 * suspend or spawn. Each fiber costs a system call.
 */
void skein_fibers_visit(void (*visit)(void *arg, const struct skein_fiber_info *info), void *arg);

/* ---- wait queues, the basis of the other primitives ---- */

/*
 * A FIFO queue of suspended fibers.
 *
 *     while (!condition)
 *         if ((rc = skein_wait(&q, deadline_ns)) < 0) return rc;
 *
 * A shard has one thread, so the test and the wait cannot race.
 */
struct skein_waitq {
    struct skein_list waiters;
};

/* skein_waitq_init - initialize a wait queue. A zeroed queue is not valid. */
void skein_waitq_init(struct skein_waitq *q);

/* skein_wait - suspend until woken. **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED. */
int skein_wait(struct skein_waitq *q, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_wake_one, skein_wake_all - wake the first waiter, or all waiters in order. Both also work
 * outside a fiber, on the thread of the queue's shard.
 */
void skein_wake_one(struct skein_waitq *q);
void skein_wake_all(struct skein_waitq *q);

/* ---- tasks ---- */

/*
 * A fiber that has a result, and can be joined or cancelled alone. The caller owns the struct,
 * which must stay valid until the task or its scope is joined. If several fibers join the task,
 * do not free or reuse the struct until all those calls have returned:
 *
 *     struct skein_task task;
 *     rc = skein_task_spawn(&task, &scope, "sum", sum, &arg, SKEIN_STACK_SMALL);
 *     ...
 *     rc = skein_task_join(&task, deadline_ns, &result);
 */
struct skein_task {
    struct skein_fiber *fiber; /* NULL once it has ended */
    struct skein_waitq joiners;
    int (*fn)(void *arg);
    void *arg;
    int result;
};

/* skein_task_spawn - like skein_spawn, and keep the result of @fn in @task. */
int skein_task_spawn(struct skein_task *task, struct skein_scope *scope, const char *name,
                     int (*fn)(void *arg), void *arg,
                     enum skein_stack_class stack) SKEIN_MUST_CHECK;

/*
 * skein_task_join - suspend until the task has ended. Several fibers may wait. @out_result receives
 * the task's result, and may be NULL.
 * **Returns** 0; -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED, in which case the task keeps running.
 */
int skein_task_join(struct skein_task *task, uint64_t deadline_ns,
                    int *out_result) SKEIN_MUST_CHECK;

/* skein_task_cancel - cancel the task's fiber, unless it has ended. */
void skein_task_cancel(struct skein_task *task);

/* ---- concurrent loops ---- */

/*
 * skein_for_each - call @fn(@arg, i) for each i below @count, with bounded concurrency. The calls
 * start in order, in up to @at_once (at least 1) fibers, or fewer if the shard has no room. After
 * the first failure, a cancellation or the caller's deadline, no new call starts and the running
 * ones are cancelled. The function always waits for them. The fibers have small stacks, and do not
 * yield between calls, so a @fn that only computes should check skein_should_yield.
 * **Returns** 0 if no call returned a negative code; the first failure; -SKEIN_ECANCELED;
 * -SKEIN_ETIMEDOUT; or an error of skein_spawn if nothing could start.
 */
int skein_for_each(size_t count, size_t at_once, int (*fn)(void *arg, size_t index),
                   void *arg) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
