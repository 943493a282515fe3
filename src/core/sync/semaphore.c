/* SPDX-License-Identifier: Apache-2.0 */
#include "base/usage.h"
#include "core/sched/chaos.h"
#include "skein/sync.h"

/* A waiter's request. The fiber is in the semaphore's queue, and its interrupt_arg points here. */
struct request {
    struct skein_semaphore *semaphore;
    uint64_t units;
};

void
skein_semaphore_init(struct skein_semaphore *semaphore, uint64_t units)
{
    USAGE_NOT_NULL(semaphore);
    *semaphore = (struct skein_semaphore){.units = units};
    list_init(&semaphore->waiters);
}

/* Grants units to the waiters in order, for as long as there are enough for the first one. */
static void
hand_out(struct skein_semaphore *semaphore)
{
    while (!list_is_empty(&semaphore->waiters)) {
        struct skein_fiber *fiber = LIST_ENTRY(semaphore->waiters.next, struct skein_fiber, link);
        const struct request *request = fiber->interrupt_arg;
        if (request->units > semaphore->units || semaphore->debt > 0)
            return;
        semaphore->units -= request->units;
        fiber_ready(fiber, 0);
    }
}

static void
give_up(struct skein_fiber *fiber, int reason)
{
    const struct request *request = fiber->interrupt_arg;
    fiber_ready(fiber, reason);
    hand_out(request->semaphore); /* this waiter may have held back a smaller request */
}

bool
skein_semaphore_try_acquire(struct skein_semaphore *semaphore, uint64_t units)
{
    USAGE_INITIALIZED(semaphore, waiters.next, "skein_semaphore_init");
    if (semaphore->closed || !list_is_empty(&semaphore->waiters) || units > semaphore->units ||
        semaphore->debt > 0)
        return false;
    semaphore->units -= units;
    return true;
}

void
skein_semaphore_consume(struct skein_semaphore *semaphore, uint64_t units)
{
    USAGE_INITIALIZED(semaphore, waiters.next, "skein_semaphore_init");
    uint64_t paid = units < semaphore->units ? units : semaphore->units;
    USAGE_REQUIRE(units - paid <= UINT64_MAX - semaphore->debt,
                  "the count of units overflows; release what was consumed");
    semaphore->units -= paid;
    semaphore->debt += units - paid;
}

int
skein_semaphore_acquire(struct skein_semaphore *semaphore, uint64_t units, uint64_t deadline_ns)
{
    USAGE_INITIALIZED(semaphore, waiters.next, "skein_semaphore_init");
    chaos_point();
    struct request request = {semaphore, units};
    if (semaphore->closed)
        return -SKEIN_ECLOSED;
    if (skein_semaphore_try_acquire(semaphore, units))
        return 0;
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    list_push_back(&semaphore->waiters, &fiber_self()->link);
    return fiber_park_counted(WAIT_SEMAPHORE, deadline_ns, give_up, &request);
}

void
skein_semaphore_release(struct skein_semaphore *semaphore, uint64_t units)
{
    USAGE_INITIALIZED(semaphore, waiters.next, "skein_semaphore_init");
    USAGE_REQUIRE(units <= UINT64_MAX - semaphore->units,
                  "the count of units overflows; release only what was acquired");
    uint64_t repaid = units < semaphore->debt ? units : semaphore->debt;
    semaphore->debt -= repaid;
    semaphore->units += units - repaid;
    hand_out(semaphore);
}

void
skein_semaphore_close(struct skein_semaphore *semaphore)
{
    USAGE_INITIALIZED(semaphore, waiters.next, "skein_semaphore_init");
    semaphore->closed = true;
    while (!list_is_empty(&semaphore->waiters))
        fiber_ready(LIST_ENTRY(semaphore->waiters.next, struct skein_fiber, link), -SKEIN_ECLOSED);
}

int64_t
skein_semaphore_available(const struct skein_semaphore *semaphore)
{
    USAGE_INITIALIZED(semaphore, waiters.next, "skein_semaphore_init");
    if (semaphore->debt > 0)
        return semaphore->debt > INT64_MAX ? INT64_MIN : -(int64_t)semaphore->debt;
    return semaphore->units > INT64_MAX ? INT64_MAX : (int64_t)semaphore->units;
}

size_t
skein_semaphore_waiter_count(const struct skein_semaphore *semaphore)
{
    USAGE_INITIALIZED(semaphore, waiters.next, "skein_semaphore_init");
    size_t count = 0;
    list_for_each (link, &semaphore->waiters)
        count++;
    return count;
}
