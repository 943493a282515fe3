/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/internal.h"

#include "base/amount.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "replica/log_timer.h"
#include "replica/request/request.h"
#include "replica/session/fence_record.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "replica/state/trusted_time.h"

/* A longer commit was an election or a stall, and says nothing about the next one. */
#define COMMIT_NS_MAX (100 * MS_NS)

/* A timer that has just missed a round waits for that commit, the gap and its own commit. */
static uint64_t
tolerance_ns(const struct log_timer *timer)
{
    return LOG_TIMER_GAP_NS + 2 * amount_min(timer->commit_ns, COMMIT_NS_MAX);
}

/* The rows of a split's unfinished child may contradict each other. */
static uint64_t
earliest_timer_ms(const struct replica *replica)
{
    if (fence_record_get(replica->sessions->table, FENCE_CHILD_KEY, NULL) == FENCE_CHILD_UNFINISHED)
        return UINT64_MAX;
    return replica->reads.time.timer->ops->next_ms(replica->machine);
}

static void
find_next_timer(struct replica *replica)
{
    struct read_time *time = &replica->reads.time;
    if (time->next_index == replica->applied_index)
        return;
    time->next_ms = earliest_timer_ms(replica);
    time->next_index = replica->applied_index;
}

bool
read_time_has_no_timer(struct replica *replica)
{
    const struct read_time *time = &replica->reads.time;
    if (!time->timer)
        return true;
    /* A machine that has had timers probably still has, and looking for them takes longer then. */
    if (time->next_index != 0 && time->next_ms != UINT64_MAX)
        return false;
    find_next_timer(replica);
    return time->next_ms == UINT64_MAX;
}

uint64_t
read_time_overdue_ns(struct replica *replica, uint64_t now_ms)
{
    const struct read_time *time = &replica->reads.time;
    if (!time->timer || (time->next_index == replica->applied_index && time->next_ms == UINT64_MAX))
        return 0;
    /* Until the other clocks are known, @now_ms leaves out the time for which the node was down. */
    uint64_t own_ms = trusted_own_ms(&replica->host->steady_clock);
    if (own_ms > now_ms && trusted_time_ms(replica) == 0)
        now_ms = own_ms;
    uint64_t due_ms = amount_less(now_ms, tolerance_ns(time->timer) / MS_NS);
    if (replica->log_time_ms >= due_ms)
        return 0;
    find_next_timer(replica);
    /* A timer that log time has passed is harmless, but it may conceal the next one. */
    return amount_less(due_ms, amount_max(time->next_ms, replica->log_time_ms)) * MS_NS;
}

bool
read_time_holds(struct replica *replica, const struct request *request, uint64_t overdue_ns,
                uint64_t now_ns)
{
    struct read_time *time = &replica->reads.time;
    skein_assert(request->kind == REPLICA_READ && overdue_ns > 0);
    if (!time->timer || request->is_barrier || request->command.count == 0)
        return false;
    /* The read may see the state of any moment since it began, or within its bound before that. */
    uint64_t age_ns = amount_less(now_ns, request->timing.sent_ns);
    if (request->level == REPLICA_STALE)
        age_ns = amount_max(age_ns, request->stale_ns);
    if (age_ns >= overdue_ns)
        return false;
    if (time->advanced_ns &&
        age_ns >= amount_less(now_ns, time->advanced_ns + tolerance_ns(time->timer)))
        return false;
    sometimes("reads.await_log_time");
    time->is_wanted = true;
    skein_wake_one(&time->timer->alarm);
    return true;
}
