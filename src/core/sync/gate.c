/* SPDX-License-Identifier: Apache-2.0 */
#include "base/usage.h"
#include "core/sched/chaos.h"
#include "skein/sync.h"

void
skein_gate_init(struct skein_gate *gate)
{
    USAGE_NOT_NULL(gate);
    *gate = (struct skein_gate){0};
    skein_waitq_init(&gate->closers);
}

int
skein_gate_enter(struct skein_gate *gate)
{
    USAGE_NOT_NULL(gate);
    if (gate->closed)
        return -SKEIN_ECLOSED;
    gate->inside_count++;
    return 0;
}

void
skein_gate_leave(struct skein_gate *gate)
{
    USAGE_NOT_NULL(gate);
    USAGE_REQUIRE(
        gate->inside_count > 0,
        "nothing is inside the gate; leave once for each skein_gate_enter that returned 0");
    if (--gate->inside_count == 0 && gate->closed)
        skein_wake_all(&gate->closers);
}

int
skein_gate_check(const struct skein_gate *gate)
{
    USAGE_NOT_NULL(gate);
    return gate->closed ? -SKEIN_ECLOSED : 0;
}

uint64_t
skein_gate_count(const struct skein_gate *gate)
{
    USAGE_NOT_NULL(gate);
    return gate->inside_count;
}

int
skein_gate_close(struct skein_gate *gate, uint64_t deadline_ns)
{
    USAGE_NOT_NULL(gate);
    chaos_point();
    /* Require initialization only if this call has to wait. A zeroed gate works otherwise. */
    if (gate->inside_count > 0)
        USAGE_INITIALIZED(gate, closers.waiters.next, "skein_gate_init");
    gate->closed = true;
    return gate->inside_count == 0 ? 0 : wait_counted(&gate->closers, WAIT_GATE, deadline_ns);
}
