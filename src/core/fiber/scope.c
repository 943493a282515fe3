/* SPDX-License-Identifier: Apache-2.0 */
#include "core/fiber/fiber.h"
#include "core/sched/internal.h"
#include "skein/error.h"

static void
set_joiner(struct skein_scope *scope, struct skein_fiber *joiner)
{
    scope->joiner = joiner;
    scope->seal = ~(uintptr_t)joiner;
}

void
skein_scope_init(struct skein_scope *scope)
{
    USAGE_NOT_NULL(scope);
    *scope = (struct skein_scope){.deadline_ns = SKEIN_NEVER};
    list_init(&scope->fibers);
    set_joiner(scope, NULL);
}

/* Checks that the scope's fibers run on the current shard. Any shard may use an empty scope. */
static void
check_shard(const struct skein_scope *scope, const char *function)
{
    if (scope->live_count > 0 && shard_current &&
        LIST_ENTRY(scope->fibers.next, struct skein_fiber, scope_link)->shard != shard_current)
        owner_violated(function);
}

int
skein_spawn(struct skein_scope *scope, const char *name, void (*fn)(void *arg), void *arg,
            enum skein_stack_class stack_class)
{
    USAGE_INITIALIZED(scope, fibers.next, "skein_scope_init");
    struct skein_shard *shard = shard_self();
    check_shard(scope, __func__);
    return fiber_spawn(shard, scope, name, fn, arg, stack_class);
}

void
skein_scope_set_deadline(struct skein_scope *scope, uint64_t deadline_ns)
{
    USAGE_NOT_NULL(scope);
    scope->deadline_ns = deadline_ns;
}

void
skein_scope_cancel(struct skein_scope *scope)
{
    USAGE_INITIALIZED(scope, fibers.next, "skein_scope_init");
    check_shard(scope, __func__);
    scope->cancelled = true;
    list_for_each (link, &scope->fibers)
        fiber_cancel(LIST_ENTRY(link, struct skein_fiber, scope_link));
}

void
fiber_recall(struct skein_fiber *fiber)
{
    fiber_cancel(fiber);
}

void
fiber_end_recall(void)
{
    struct skein_fiber *fiber = fiber_self();
    fiber->cancelled = fiber->scope->cancelled;
}

void
scope_enter(struct skein_scope *scope, struct skein_fiber *fiber)
{
    struct skein_fiber *running = fiber->shard->running;
    if (scope->live_count > 0)
        fiber->host = LIST_ENTRY(scope->fibers.prev, struct skein_fiber, scope_link)->host;
    else if (running &&
             (uintptr_t)scope - (uintptr_t)running->stack->low < running->stack->usable_bytes)
        fiber->host = running;
    if (fiber->host)
        fiber->host->hosted_count++;
    fiber->scope = scope;
    scope->live_count++;
    list_push_back(&scope->fibers, &fiber->scope_link);
}

void
scope_leave(struct skein_fiber *fiber)
{
    struct skein_scope *scope = fiber->scope;
    const struct skein_list *link = &fiber->scope_link;
    if (scope->seal != ~(uintptr_t)scope->joiner || scope->live_count == 0 ||
        link->prev->next != link || link->next->prev != link)
        usage_fail(
            "skein_spawn",
            "the scope of fiber \"%s\" was freed, overwritten or initialized again while the "
            "fiber ran; call skein_scope_join before the scope's memory goes away",
            fiber->name);
    if (fiber->host)
        fiber->host->hosted_count--;
    fiber->host = NULL;
    list_remove(&fiber->scope_link);
    scope->live_count--;
    if (scope->live_count == 0 && scope->joiner && scope->joiner->state == FIBER_PARKED)
        fiber_ready(scope->joiner, 0);
}

void
skein_detach(struct skein_scope *to)
{
    USAGE_INITIALIZED(to, fibers.next, "skein_scope_init");
    struct skein_fiber *fiber = fiber_self();
    USAGE_REQUIRE(fiber->deadlines == NULL, "a deadline is pushed; call skein_deadline_pop first");
    USAGE_REQUIRE(to->joiner != fiber, "the fiber is joining that scope; detach it to another one");
    scope_leave(fiber);
    scope_enter(to, fiber);
    fiber->deadline_ns = to->deadline_ns;
    if (to->cancelled)
        fiber->cancelled = true;
}

void
skein_scope_join(struct skein_scope *scope)
{
    USAGE_NOT_NULL(scope);
    struct skein_fiber *self = fiber_self();
    check_shard(scope, __func__);
    USAGE_REQUIRE(self->scope != scope, "a fiber joins its own scope, and would wait for itself; "
                                        "join from the fiber that spawned it");
    USAGE_REQUIRE(scope->joiner == NULL, "another fiber is joining the scope; let one fiber join, "
                                         "or wait on a struct skein_waitgroup");
    set_joiner(scope, self);
    while (scope->live_count > 0) {
        bool cancelled = skein_cancelled();
        if (cancelled && !scope->cancelled)
            skein_scope_cancel(scope);
        /* If a cancellation wakes the joiner, the next iteration cancels the scope. Nested scopes
         * thus unwind one at a time, each on its own stack, and not recursively.
         */
        int rc =
            fiber_park_alone(SKEIN_NEVER, cancelled ? fiber_not_interruptible : fiber_ready, NULL);
        skein_assert(rc == 0 || rc == -SKEIN_ECANCELED);
    }
    set_joiner(scope, NULL);
}
