/* SPDX-License-Identifier: Apache-2.0 */
#include "net/dialer.h"

#include "base/assert.h"
#include "base/mutation.h"
#include "core/failure.h"
#include "core/fiber/fiber.h"
#include "skein/group.h"

static void
attempt_main(void *arg)
{
    struct net_attempt *attempt = arg;
    attempt->fiber = skein_fiber_self();
    if (attempt->is_cancelled)
        fiber_recall(attempt->fiber);
    attempt->result = attempt->kind->connect(attempt, attempt->deadline_ns);
    skein_assert(attempt->result <= 0);
    attempt->fiber = NULL;
    attempt->is_running = false;
    skein_wake_all(&attempt->ended);
    if (attempt->kind->settle)
        attempt->kind->settle(attempt);
}

int
net_attempt_begin(struct net_attempt *attempt, const struct net_attempt_kind *kind,
                  struct skein_scope *scope, struct skein_group *group, uint64_t timeout_ns)
{
    skein_assert(!attempt->is_running);
    *attempt = (struct net_attempt){
        .kind = kind, .begun_ns = skein_now_ns(), .deadline_ns = skein_deadline_in(timeout_ns)};
    skein_waitq_init(&attempt->ended);
    struct failures *paused = failure_pause();
    attempt->result = skein_spawn_in(fiber_home_group(group), scope, kind->name, attempt_main,
                                     attempt, kind->stack);
    failure_resume(paused);
    attempt->is_running = attempt->result == 0;
    return attempt->result;
}

int
net_attempt_await(struct net_attempt *attempt, uint64_t deadline_ns)
{
    int rc = 0;
    while (rc == 0 && attempt->is_running)
        rc = skein_wait(&attempt->ended, deadline_ns);
    return attempt->is_running ? rc : 0;
}

void
net_attempt_cancel(struct net_attempt *attempt)
{
    attempt->is_cancelled = true;
    if (attempt->fiber)
        fiber_recall(attempt->fiber);
}

uint64_t
net_redial_at(struct net_redial *redial, bool was_useful)
{
    if (was_useful)
        backoff_reset(&redial->backoff);
    if (mutation_on(MUTATION_REDIAL_UNBOUNDED))
        redial->backoff.max_ns = 3600 * SKEIN_SECOND;
    return skein_deadline_in(backoff_jitter(backoff_next(&redial->backoff)));
}
