/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_REQUEST_H
#define CORE_FIBER_REQUEST_H

#include "core/failure.h"
#include "core/sched/internal.h"

/*
 * A server runs many requests on one fiber, and they may come from different clients. Whatever a
 * request sets on the fiber between fiber_request_begin and fiber_request_end is undone.
 * Fiber-local values from before stay visible; a request can hide them, but never changes or
 * destroys them.
 */

/* The fiber's state before the request. */
struct fiber_request {
    struct skein_fiber *fiber;
    struct fiber_local *outer_locals;
    struct failures *failures;
    struct skein_group *group;
    const char *name;
    struct skein_deadline *deadlines;
    uint64_t deadline_ns;
    uint32_t shield_depth;
};

/* fiber_request_undo - the slow path of fiber_request_end. */
void fiber_request_undo(const struct fiber_request *request);

/* fiber_locals_borrow - let the running fiber, which has no values yet, see those of @owner. That
 * fiber must outlive this one, and must not change its values meanwhile. */
void fiber_locals_borrow(const struct skein_fiber *owner);

static inline void
fiber_request_begin(struct fiber_request *request)
{
    struct skein_fiber *fiber = shard_current->running;
    request->fiber = fiber;
    request->outer_locals = fiber->outer_locals;
    request->group = fiber->group;
    request->name = fiber->name;
    request->deadlines = fiber->deadlines;
    request->deadline_ns = fiber->deadline_ns;
    request->shield_depth = fiber->shield_depth;
    request->failures = fiber->failures;
    fiber->failures = &failures_empty;
    fiber->outer_locals = fiber->locals;
}

/*
 * fiber_request_end - restore the fiber's state. This runs the destructors of the request's
 * fiber-local values, and so may suspend.
 */
static inline void
fiber_request_end(const struct fiber_request *request)
{
    struct skein_fiber *fiber = request->fiber;
    if (fiber->locals != fiber->outer_locals || fiber->group != request->group ||
        fiber->deadlines != request->deadlines)
        fiber_request_undo(request);
    fiber->outer_locals = request->outer_locals;
    if (fiber->failures != &failures_empty)
        failures_release(fiber->failures);
    fiber->failures = request->failures;
    fiber->name = request->name;
    fiber->shield_depth = request->shield_depth;
}

#endif
