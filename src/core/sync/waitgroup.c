/* SPDX-License-Identifier: Apache-2.0 */
#include "base/usage.h"
#include "core/sched/chaos.h"
#include "skein/sync.h"

void
skein_waitgroup_init(struct skein_waitgroup *group)
{
    USAGE_NOT_NULL(group);
    skein_waitq_init(&group->q);
    group->count = 0;
}

void
skein_waitgroup_add(struct skein_waitgroup *group, uint64_t count)
{
    USAGE_INITIALIZED(group, q.waiters.next, "skein_waitgroup_init");
    USAGE_REQUIRE(count <= UINT64_MAX - group->count,
                  "the count overflows; pass the number of tasks");
    group->count += count;
}

void
skein_waitgroup_done(struct skein_waitgroup *group)
{
    USAGE_INITIALIZED(group, q.waiters.next, "skein_waitgroup_init");
    USAGE_REQUIRE(group->count > 0,
                  "the count is 0; call skein_waitgroup_add once for each task first");
    if (--group->count == 0)
        skein_wake_all(&group->q);
}

int
skein_waitgroup_wait(struct skein_waitgroup *group, uint64_t deadline_ns)
{
    USAGE_NOT_NULL(group);
    chaos_point();
    return group->count == 0 ? 0 : wait_counted(&group->q, WAIT_WAITGROUP, deadline_ns);
}
