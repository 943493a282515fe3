/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/chaos.h"
#include "core/sched/internal.h"

static void
check_intact(const struct skein_task *task)
{
    if (task->fiber != fiber_self())
        usage_fail("skein_task_spawn",
                   "the struct of task \"%s\" was freed, overwritten or reused while the task ran; "
                   "call skein_task_join before its memory goes away",
                   fiber_self()->name);
}

static void
task_main(void *arg)
{
    struct skein_task *task = arg;
    check_intact(task);
    task->result = task->fn(task->arg);
    check_intact(task);
    task->fiber = NULL;
    skein_wake_all(&task->joiners);
}

int
skein_task_spawn(struct skein_task *task, struct skein_scope *scope, const char *name,
                 int (*fn)(void *arg), void *arg, enum skein_stack_class stack_class)
{
    USAGE_NOT_NULL(task);
    USAGE_INITIALIZED(scope, fibers.next, "skein_scope_init");
    struct skein_shard *shard = shard_self();
    *task = (struct skein_task){.fn = fn, .arg = arg};
    skein_waitq_init(&task->joiners);
    int rc = fiber_spawn(shard, scope, name, task_main, task, stack_class);
    if (rc < 0)
        return rc;
    /* Record the new fiber now, so that the task can be cancelled before it first runs. */
    task->fiber = LIST_ENTRY(scope->fibers.prev, struct skein_fiber, scope_link);
    return 0;
}

int
skein_task_join(struct skein_task *task, uint64_t deadline_ns, int *out_result)
{
    USAGE_NOT_NULL(task);
    chaos_point();
    USAGE_REQUIRE(task->fiber != fiber_self(), "a task joins itself; join it from another fiber");
    while (task->fiber) {
        int rc = skein_wait(&task->joiners, deadline_ns);
        if (rc < 0)
            return rc;
    }
    if (out_result)
        *out_result = task->result;
    return 0;
}

void
skein_task_cancel(struct skein_task *task)
{
    USAGE_NOT_NULL(task);
    if (task->fiber)
        fiber_cancel(task->fiber);
}
