/* SPDX-License-Identifier: Apache-2.0 */
#include "core/smp/poll_budget.h"

#include "base/assert.h"

#define WORK_DIVISOR 3u
/*
 * A shard earns polling time by working (poll_budget.h). It polls only while it has at least this
 * much saved, so that a single burst of work on a quiet shard does not start polling.
 */
#define THRESHOLD_NS UINT64_C(2000000)
/*
 * The largest balance of earned polling time. It is large enough to outlast a short stall, and
 * small enough that polling stops soon after the load ends.
 */
#define BALANCE_NS_MAX UINT64_C(10000000)
#define QUIET_NS UINT64_C(5000000)

static uint64_t
take_elapsed_ns(struct poll_budget *budget, uint64_t now_ns)
{
    skein_assert(now_ns >= budget->changed_ns);
    uint64_t elapsed_ns = budget->changed_ns ? now_ns - budget->changed_ns : 0;
    budget->changed_ns = now_ns;
    return elapsed_ns;
}

uint64_t
poll_budget_begin_wait(struct poll_budget *budget, uint64_t received_count, uint64_t now_ns)
{
    uint64_t balance_ns = budget->balance_ns + take_elapsed_ns(budget, now_ns) / WORK_DIVISOR;
    budget->balance_ns = balance_ns < BALANCE_NS_MAX ? balance_ns : BALANCE_NS_MAX;
    if (received_count != budget->received_count)
        budget->quiet_ns = now_ns + QUIET_NS;
    budget->received_count = received_count;
    return balance_ns >= THRESHOLD_NS && now_ns < budget->quiet_ns ? POLL_BUDGET_WINDOW_NS : 0;
}

void
poll_budget_charge(struct poll_budget *budget, uint64_t now_ns)
{
    uint64_t waited_ns = take_elapsed_ns(budget, now_ns);
    budget->balance_ns -= waited_ns < budget->balance_ns ? waited_ns : budget->balance_ns;
}
