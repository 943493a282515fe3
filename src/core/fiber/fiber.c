/* SPDX-License-Identifier: Apache-2.0 */
#include "base/callback.h"
#include "core/fiber/fiber.h"
#include "skein/fiber.h"

#include <errno.h>

#include "core/failure.h"
#include "core/sched/internal.h"
#include "core/sched/run_queue.h"
#include "core/stack/stack_slab.h"
#include "skein/error.h"

static void
fiber_main(void *arg)
{
    struct skein_fiber *fiber = arg;
    context_entered(&fiber->shard->scheduler);
    fiber->fn(fiber->arg);
    skein_assert(fiber->state == FIBER_RUNNING);
    if (fiber->deadlines)
        usage_fail(
            "skein_deadline_push",
            "fiber \"%s\" returned with a deadline pushed; call skein_deadline_pop on every path",
            fiber->name);
    if (fiber->locals)
        fiber_locals_destroy(fiber);
    if (fiber->failures)
        failures_release(fiber->failures);
    if (fiber->mutex_count > 0)
        usage_warn("skein_mutex_lock",
                   "fiber \"%s\" returned with a mutex locked, which nobody can unlock now; call "
                   "skein_mutex_unlock on every path",
                   fiber->name);
    if (fiber->hosted_count > 0)
        owner_check_scopes();
    fiber->state = FIBER_DONE;
    (void)fiber_suspend(fiber, true);
    skein_unreachable();
}

static struct skein_group *
group_for_new(const struct skein_shard *shard)
{
    if (shard->sched.spawn_in)
        return shard->sched.spawn_in;
    return shard->running ? shard->running->group : shard->sched.normal;
}

int
fiber_spawn(struct skein_shard *shard, struct skein_scope *scope, const char *name,
            void (*fn)(void *arg), void *arg, enum skein_stack_class stack_class)
{
    skein_assert(shard->magic == SHARD_MAGIC);
    if (!fn || !name)
        usage_fail("skein_spawn", "the function or the name is NULL; pass both");
    if (shard->fiber_count >= shard->fiber_count_max)
        return shard->fiber_count_max > 0 ? -SKEIN_EAGAIN : -SKEIN_ECLOSED;
    struct core_stack *stack = stack_acquire(shard->stacks, stack_class);
    if (!stack)
        return -ENOMEM;
    struct skein_fiber *fiber = stack->room;
    *fiber = (struct skein_fiber){
        .magic = FIBER_MAGIC,
        .shard = shard,
        .group = group_for_new(shard),
        .stack = stack,
        .name = name,
        .fn = fn,
        .arg = arg,
        .state = FIBER_READY,
        .deadline_ns = scope->deadline_ns,
        .cancelled = scope->cancelled,
    };
    if (shard->running && shard->running->failures)
        fiber->failures = failures_share(&shard->running->failures);
    context_init(&fiber->context, stack->low, stack->usable_bytes, fiber_main, fiber);
    shard->fiber_count++;
    shard->stats.spawns++;
    fiber->group->stats.fibers++;
    list_push_back(&shard->fibers, &fiber->shard_link);
    scope_enter(scope, fiber);
    sched_push(shard, fiber);
    return 0;
}

int
fiber_admit(struct skein_scope *scope, const char *name, void (*fn)(void *arg), void *arg,
            enum skein_stack_class stack_class)
{
    if (!stack_pool_admits(shard_current->stacks))
        return -ENOMEM;
    return skein_spawn(scope, name, fn, arg, stack_class);
}

void
fiber_drop(struct skein_fiber *fiber)
{
    struct skein_shard *shard = fiber->shard;
    skein_assert(fiber->magic == FIBER_MAGIC);
    skein_assert(shard->fiber_count > 0);
    shard->fiber_count--;
    fiber->group->stats.fibers--;
    list_remove(&fiber->shard_link);
    context_deinit(&fiber->context);
    if (sanitizer_present)
        sanitizer_drop(fiber);
    fiber->magic = 0;
    stack_release(fiber->stack, fiber->name);
}

void
fiber_end(struct skein_fiber *fiber)
{
    skein_assert(!list_is_linked(&fiber->link));
    scope_leave(fiber);
    fiber_drop(fiber);
}

int
fiber_suspend_slowly(struct skein_fiber *fiber, bool ends)
{
    struct skein_shard *shard = fiber->shard;
    if (shard->suspend_forbidden)
        base_die(__FILE__, __LINE__, shard->suspend_forbidden);
    struct exceptions mine = exceptions_take(shard->exceptions);
    int rc = context_suspend(&fiber->context, &shard->scheduler, ends);
    *shard->exceptions = mine;
    return rc;
}

static void
timer_fired(struct skein_timer_node *timer)
{
    struct skein_fiber *fiber = BASE_CONTAINER_OF(timer, struct skein_fiber, timer);
    skein_assert(fiber->state == FIBER_PARKED);
    fiber->shard->stats.timers_fired++;
    fiber->interrupt(fiber, -SKEIN_ETIMEDOUT);
}

int
fiber_park_alone(uint64_t deadline_ns, void (*interrupt)(struct skein_fiber *fiber, int reason),
                 void *interrupt_arg)
{
    struct skein_fiber *fiber = fiber_self();
    skein_assert(fiber->state == FIBER_RUNNING);
    skein_assert_slow(!fiber->shard->future_working); /* callbacks of futures must not park */
    chaos_suspends(fiber);
    if (deadline_ns != SKEIN_NEVER)
        timer_arm(&fiber->shard->timers, &fiber->timer, deadline_ns, timer_fired);
    fiber->interrupt = interrupt;
    fiber->interrupt_arg = interrupt_arg;
    fiber->state = FIBER_PARKED;
    return fiber_suspend(fiber, false);
}

int
fiber_park(uint64_t deadline_ns, void (*interrupt)(struct skein_fiber *fiber, int reason),
           void *interrupt_arg)
{
    return fiber_park_alone(skein_deadline_nearest(deadline_ns), interrupt, interrupt_arg);
}

void
fiber_expire(struct skein_fiber *fiber)
{
    skein_assert(fiber->deadlines != NULL);
    fiber->deadline_ns = fiber->deadlines->own_ns = 0;
    if (timer_deadline_ns(&fiber->timer) == SKEIN_NEVER)
        return; /* the fiber has no timer armed: it is not waiting, or has just timed out */
    timer_disarm(&fiber->shard->timers, &fiber->timer);
    timer_arm(&fiber->shard->timers, &fiber->timer, 0, timer_fired);
}

bool
fiber_is_reusable(const struct skein_scope *scope, const struct skein_group *group,
                  const char *name)
{
    const struct skein_fiber *fiber = fiber_self();
    return fiber->scope == scope && fiber->group == group && fiber->name == name &&
           !fiber->cancelled && fiber->shield_depth == 0 && !fiber->deadlines && !fiber->span &&
           !fiber->stages && fiber->locals == fiber->outer_locals && fiber->hosted_count == 0 &&
           fiber->mutex_count == 0 && (sched_is_plain(fiber->shard) || !skein_should_yield());
}

void
fiber_run_newest_next(void)
{
    struct skein_shard *shard = shard_self();
    if (!sched_is_plain(shard))
        return;
    struct skein_list *ready = &shard->sched.single->ready, *newest = ready->prev;
    skein_assert(newest != ready);
    list_remove(newest);
    list_push_front(ready, newest);
}

/* Handles the wake-up of a fiber whose shard is not the current one. */
static __attribute__((noinline, cold)) void
wake_from_outside(struct skein_shard *shard)
{
    if (shard_current)
        owner_violated("a function that wakes a fiber (of a channel, lock, scope or wait queue)");
    /* The simulator completes operations outside any shard, and schedules the next turn itself. */
    if (!shard->backend->ops->may_rest)
        return;
    /*
     * Each thread has its own errno, so this address identifies the shard's thread. Another thread
     * gets only a warning, because it may hold a lock that keeps the shard from running.
     */
    static bool warned;
    if (shard->errno_at != &errno && !__atomic_exchange_n(&warned, true, __ATOMIC_RELAXED))
        usage_warn("a function that wakes a fiber",
                   "it was called outside the fiber's thread, and may race with the scheduler; "
                   "call it from another thread through skein_thread_call or skein_thread_post");
    /* The event loop that hosts the shard must learn that a turn is due. */
    shard->backend->ops->wake(shard->backend);
}

void
fiber_ready(struct skein_fiber *fiber, int result)
{
    skein_assert(fiber->magic == FIBER_MAGIC);
    /*
     * A fiber may be woken only from its own shard. Checking that here catches a wait queue, lock,
     * channel or scope that is used from another shard, since those objects do not record their
     * shard.
     */
    if (fiber->shard != shard_current)
        wake_from_outside(fiber->shard);
    skein_assert(fiber->state == FIBER_PARKED);
    list_remove(&fiber->link);
    timer_disarm(&fiber->shard->timers, &fiber->timer);
    fiber->context.value = result;
    fiber->interrupt = NULL;
    fiber->state = FIBER_READY;
    sched_push(fiber->shard, fiber);
}

void
fiber_not_interruptible(struct skein_fiber *fiber, int reason)
{
}

void
fiber_cancel(struct skein_fiber *fiber)
{
    skein_assert(fiber->magic == FIBER_MAGIC);
    if (fiber->cancelled)
        return;
    fiber->cancelled = true;
    if (fiber->state == FIBER_PARKED && fiber->shield_depth == 0)
        fiber->interrupt(fiber, -SKEIN_ECANCELED);
}

struct skein_fiber *
skein_fiber_self(void)
{
    return fiber_self();
}

const char *
skein_fiber_name(const struct skein_fiber *fiber)
{
    OBJECT_CHECK_LENT(fiber);
    return fiber->name;
}

void
skein_fiber_set_name(const char *name)
{
    USAGE_REQUIRE(name != NULL, "`name` is NULL; it is required, so set it");
    fiber_self()->name = name;
}

void
skein_fibers_visit(void (*visit)(void *arg, const struct skein_fiber_info *info), void *arg)
{
    static const char *const states[] = {[FIBER_READY] = "ready",
                                         [FIBER_RUNNING] = "running",
                                         [FIBER_PARKED] = "parked",
                                         [FIBER_DONE] = "done"};
    struct skein_shard *shard = shard_self();
    list_for_each (link, &shard->fibers) {
        const struct skein_fiber *fiber = LIST_ENTRY(link, struct skein_fiber, shard_link);
        struct skein_fiber_info info = {
            .name = fiber->name,
            .state = states[fiber->state],
            .cancelled = fiber->cancelled,
            .deadline_ns = timer_deadline_ns(&fiber->timer),
            .stack_bytes = fiber->stack->usable_bytes,
            .stack_used_bytes = stack_used_bytes(fiber->stack),
        };
        CALLBACK(visit(arg, &info));
    }
}

bool
skein_cancelled(void)
{
    const struct skein_fiber *fiber = fiber_self();
    return fiber->cancelled && fiber->shield_depth == 0;
}

void
skein_shield(bool on)
{
    struct skein_fiber *fiber = fiber_self();
    if (on) {
        fiber->shield_depth++;
        return;
    }
    USAGE_REQUIRE(fiber->shield_depth > 0,
                  "the fiber is not shielded; match each false with an earlier true");
    fiber->shield_depth--;
}

void
skein_deadline_push(struct skein_deadline *deadline, uint64_t deadline_ns)
{
    USAGE_NOT_NULL(deadline);
    struct skein_fiber *fiber = fiber_self();
    *deadline = (struct skein_deadline){.outer = fiber->deadlines,
                                        .before_ns = fiber->deadline_ns,
                                        .own_ns = deadline_ns,
                                        .shield_depth = fiber->shield_depth};
    fiber->deadlines = deadline;
    if (deadline_ns < fiber->deadline_ns)
        fiber->deadline_ns = deadline_ns;
}

void
skein_deadline_pop(struct skein_deadline *deadline)
{
    USAGE_NOT_NULL(deadline);
    struct skein_fiber *fiber = fiber_self();
    USAGE_REQUIRE(fiber->deadlines == deadline, "that deadline was not pushed last; pop deadlines "
                                                "in the reverse order of skein_deadline_push");
    fiber->deadlines = deadline->outer;
    fiber->deadline_ns = deadline->before_ns;
}

/* The nearest of the deadlines that were pushed inside the fiber's innermost shield. */
static uint64_t
deadline_inside_shield(const struct skein_fiber *fiber)
{
    uint64_t nearest_ns = SKEIN_NEVER;
    for (const struct skein_deadline *deadline = fiber->deadlines;
         deadline && deadline->shield_depth >= fiber->shield_depth; deadline = deadline->outer)
        if (deadline->own_ns < nearest_ns)
            nearest_ns = deadline->own_ns;
    return nearest_ns;
}

uint64_t
skein_deadline_ns(void)
{
    const struct skein_fiber *fiber = fiber_self();
    return fiber->shield_depth > 0 ? deadline_inside_shield(fiber) : fiber->deadline_ns;
}

uint64_t
skein_deadline_nearest(uint64_t deadline_ns)
{
    uint64_t limit_ns = skein_deadline_ns();
    return deadline_ns < limit_ns ? deadline_ns : limit_ns;
}

/*
 * The slow path of skein_yield. It is kept out of line, so that the fast path needs no stack frame.
 */
static __attribute__((noinline, cold)) void
yield_otherwise(void)
{
    struct skein_fiber *fiber = fiber_self();
    fiber->state = FIBER_READY;
    sched_push(fiber->shard, fiber);
    (void)fiber_suspend(fiber, false);
}

void
skein_yield(void)
{
    struct skein_shard *shard = shard_current;
    if (!shard || !shard->running || !sched_is_plain(shard)) {
        yield_otherwise();
        return;
    }
    struct skein_fiber *fiber = shard->running;
    fiber->state = FIBER_READY;
    list_push_back(&shard->sched.single->ready, &fiber->link);
    (void)fiber_suspend(fiber, false);
}

int
skein_sleep(uint64_t deadline_ns)
{
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    bool own = deadline_ns <= skein_deadline_ns();
    int rc = fiber_park(deadline_ns, fiber_ready, NULL);
    return rc == -SKEIN_ETIMEDOUT && own ? 0 : rc;
}

void
fiber_trim_stack(void)
{
    stack_trim(fiber_self()->stack);
    stack_trim_free(fiber_self()->stack, 2);
}

void
fiber_trim_free_stacks(void)
{
    stack_trim_free(fiber_self()->stack, SIZE_MAX);
}
