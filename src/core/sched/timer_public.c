/* SPDX-License-Identifier: Apache-2.0 */
#include "base/callback.h"
#include "core/stand_in.h"
#include "core/housekeeping.h"
#include "core/sched/internal.h"

#define PHASE_NS_MAX UINT64_C(60000000000)

static void
fire(struct skein_timer_node *node)
{
    struct skein_timer *timer = BASE_CONTAINER_OF(node, struct skein_timer, node);
    if (timer->period_ns > 0) {
        uint64_t now_ns = skein_coarse_now_ns();
        uint64_t late_ns = now_ns > node->deadline_ns ? now_ns - node->deadline_ns : 0;
        uint64_t missed_count = late_ns / timer->period_ns;
        uint64_t next_ns;
        timer->missed_count += missed_count;
        /* If the next deadline overflows, the timer stays disarmed. */
        if (!__builtin_mul_overflow(missed_count + 1, timer->period_ns, &next_ns) &&
            !__builtin_add_overflow(next_ns, node->deadline_ns, &next_ns))
            timer_arm(&shard_current->timers, node, next_ns, fire);
    }
    CALLBACK(timer->fn(timer->arg));
}

void
skein_timer_init(struct skein_timer *timer, void (*fn)(void *arg), void *arg)
{
    USAGE_NOT_NULL(timer);
    USAGE_REQUIRE(fn != NULL, "`fn` is NULL; it is required, so set it");
    *timer = (struct skein_timer){.fn = fn, .arg = arg};
}

static void
arm(struct skein_timer *timer, uint64_t deadline_ns, uint64_t period_ns)
{
    skein_timer_cancel(timer);
    timer->shard = shard_self();
    timer->period_ns = period_ns;
    if (deadline_ns != SKEIN_NEVER)
        timer_arm(&shard_current->timers, &timer->node, deadline_ns, fire);
}

void
skein_timer_arm(struct skein_timer *timer, uint64_t deadline_ns)
{
    USAGE_INITIALIZED(timer, fn, "skein_timer_init");
    arm(timer, deadline_ns, 0);
}

void
skein_timer_arm_periodic(struct skein_timer *timer, uint64_t first_ns, uint64_t period_ns)
{
    USAGE_INITIALIZED(timer, fn, "skein_timer_init");
    USAGE_REQUIRE(period_ns > 0, "`period_ns` is 0; pass at least 1, or use skein_timer_arm");
    timer->missed_count = 0;
    arm(timer, first_ns, period_ns);
}

void
skein_timer_cancel(struct skein_timer *timer)
{
    USAGE_NOT_NULL(timer);
    if (!skein_timer_is_armed(timer))
        return;
    if (timer->shard != shard_current)
        owner_violated("a timer function");
    timer_disarm(&shard_self()->timers, &timer->node);
}

bool
skein_timer_is_armed(const struct skein_timer *timer)
{
    USAGE_NOT_NULL(timer);
    return list_is_linked(&timer->node.link);
}

uint64_t
skein_timer_deadline_ns(const struct skein_timer *timer)
{
    USAGE_NOT_NULL(timer);
    return timer_deadline_ns(&timer->node);
}

/* Not inlined, so that the other calls of a turn, about ten for each request, need no frame. */
static __attribute__((noinline)) uint64_t
read_coarse_clock(void)
{
    struct skein_shard *shard = shard_self();
    shard->coarse_now_ns = shard->backend->ops->now_ns(shard->backend);
    return shard->coarse_now_ns;
}

uint64_t
skein_coarse_now_ns(void)
{
    STAND_IN_NOTE_IMPURE();
    if (shard_current && shard_current->coarse_now_ns != 0)
        return shard_current->coarse_now_ns;
    return read_coarse_clock();
}

/*
 * Each shard's deadlines have a random offset, because Raft nodes that tick in step split their
 * votes more often.
 */
uint64_t
housekeeping_deadline(uint64_t period_ns)
{
    struct skein_shard *shard = shard_self();
    uint64_t now_ns = skein_now_ns();
    skein_assert(period_ns > 0);
    if (shard->phase_ns == 0)
        shard->phase_ns = 1 + skein_random() % PHASE_NS_MAX;
    return now_ns + period_ns - (now_ns + shard->phase_ns) % period_ns;
}
