/* SPDX-License-Identifier: Apache-2.0 */
#include "base/assert.h"
#include "base/usage.h"
#include "core/sched/internal.h"
#include "skein/fiber.h"
#include "skein/sync.h"

struct each {
    int (*fn)(void *arg, size_t index);
    void *arg;
    size_t next, count;
    int rc; /* the first failure */
    const struct skein_fiber *caller;
    uint64_t deadline_ns; /* the caller's */
    struct skein_scope scope;
    struct skein_waitgroup workers;
};

static void
fail(struct each *each, int rc)
{
    if (each->rc < 0)
        return;
    each->rc = rc;
    skein_scope_cancel(&each->scope);
}

/*
 * Checks for the caller's cancellation and deadline. The caller notices both itself, but only when
 * it runs again, and calls that never suspend do not let it run.
 */
static int
check_caller(const struct each *each)
{
    if (each->caller->cancelled && each->caller->shield_depth == 0)
        return -SKEIN_ECANCELED;
    if (each->deadline_ns != SKEIN_NEVER && skein_now_ns() >= each->deadline_ns)
        return -SKEIN_ETIMEDOUT;
    return 0;
}

static void
worker(void *arg)
{
    struct each *each = arg;
    while (each->next < each->count && each->rc == 0) {
        int rc = check_caller(each);
        if (rc == 0)
            rc = each->fn(each->arg, each->next++);
        if (rc < 0)
            fail(each, rc);
    }
    skein_waitgroup_done(&each->workers);
}

int
skein_for_each(size_t count, size_t at_once, int (*fn)(void *arg, size_t index), void *arg)
{
    USAGE_REQUIRE(at_once > 0, "`at_once` is 0; pass at least 1");
    struct each each = {.fn = fn,
                        .arg = arg,
                        .count = count,
                        .caller = fiber_self(),
                        .deadline_ns = skein_deadline_ns()};
    size_t worker_count = count < at_once ? count : at_once;
    int rc = 0;
    skein_scope_init(&each.scope);
    skein_waitgroup_init(&each.workers);
    for (size_t i = 0; i < worker_count && rc == 0; i++) {
        rc = skein_spawn(&each.scope, "each", worker, &each, SKEIN_STACK_SMALL);
        if (rc == 0)
            skein_waitgroup_add(&each.workers, 1);
        else if (i > 0)
            break; /* continue with the workers that have started */
        else
            return rc;
    }
    rc = skein_waitgroup_wait(&each.workers, SKEIN_NEVER);
    if (rc < 0)
        fail(&each, rc);
    skein_scope_join(&each.scope);
    return each.rc;
}
