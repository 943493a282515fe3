/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TIMER_H
#define SKEIN_TIMER_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/error.h"
#include "skein/list.h"
#include "skein/shard.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * One-shot and periodic timers that call a function. In a fiber, skein_sleep and deadlines are
 * simpler. Timers suit objects without a fiber, even millions of them: you provide the memory, and
 * arming and cancelling take O(1).
 *
 *     skein_timer_init(&conn->idle, on_idle, conn);
 *     skein_timer_arm(&conn->idle, skein_deadline_in(30 * SKEIN_SECOND));
 *     ...
 *     skein_timer_arm(&conn->idle, ...);    again: the deadline moves
 *     skein_timer_cancel(&conn->idle);      idempotent; before the record's memory goes
 *
 * The function runs between fibers, so it must not suspend. It may wake and spawn fibers, and arm
 * or cancel any timer, including its own.
 *
 * Deadlines use the clock of skein_now_ns, and a timer never fires early. Timers that are due
 * together fire in order of deadline, and then in order of arming. A timer armed for the past fires
 * in the shard's next turn.
 */

/* Internal. */
struct skein_timer_node {
    struct skein_list link;
    uint64_t deadline_ns;
    uint64_t sequence;
    void (*fire)(struct skein_timer_node *node);
};

struct skein_timer {
    struct skein_timer_node node;
    void (*fn)(void *arg);
    void *arg;
    uint64_t period_ns; /* 0: once */
    uint64_t missed_count;
    struct skein_shard *shard; /* where it was last armed */
};

/* skein_timer_init - initialize an unarmed timer that will call @fn(@arg). */
void skein_timer_init(struct skein_timer *timer, void (*fn)(void *arg), void *arg);

/* skein_timer_arm - fire once at @deadline_ns, replacing any earlier setting. */
void skein_timer_arm(struct skein_timer *timer, uint64_t deadline_ns);

/*
 * skein_timer_arm_periodic - fire at @first_ns and then every @period_ns (at least 1), without
 * drift. If several periods are due at once, the function is called once and the others are added
 * to timer->missed_count, which starts at 0.
 */
void skein_timer_arm_periodic(struct skein_timer *timer, uint64_t first_ns, uint64_t period_ns);

/* skein_timer_cancel - disarm the timer. Idempotent. Call it before freeing the timer's memory. */
void skein_timer_cancel(struct skein_timer *timer);

/* skein_timer_is_armed - check whether the timer is armed. */
bool skein_timer_is_armed(const struct skein_timer *timer);

/*
 * skein_timer_deadline_ns - get the time of the next call, or SKEIN_NEVER if the timer is not
 * armed.
 */
uint64_t skein_timer_deadline_ns(const struct skein_timer *timer);

/*
 * skein_coarse_now_ns - get monotonic time, cached from its first use in this turn of the shard. It
 * avoids reading the clock, and lags by as long as the turn has run, normally at most 500 us.
 */
uint64_t skein_coarse_now_ns(void);

#ifdef __cplusplus
}
#endif

#endif
