/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_TIMER_H
#define CORE_TIMER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "skein/timer.h"

/*
 * A shard's timers: a hierarchical wheel (Varghese and Lauck, scheme 7), with the exact order of a
 * sorted list.
 *
 *   tick = deadline / 1024 ns, in digits of 6 bits      level 0: 64 slots of one tick
 *   wheel->tick: everything before it has fired         level 1: 64 slots of 64 ticks
 *                                                       ...      9 levels are all of 64 bits
 *
 * A timer's level is the highest digit in which its tick differs from the wheel's, and its slot is
 * the value of that digit. Timers in a lower level are therefore due earlier, and the earliest
 * timer is in the first used slot of the lowest used level. When time reaches a slot, its timers
 * move to lower levels. The timers that are due are taken out and sorted by (deadline, order of
 * arming) before they fire.
 *
 * Arming and disarming are O(1), and each timer moves down at most 8 times in its life. The timers
 * within a slot are unordered. A zeroed node is disarmed, and disarming twice does nothing.
 */

#define TIMER_TICK_SHIFT 10
#define TIMER_DIGIT_BITS 6
#define TIMER_SLOT_COUNT 64
#define TIMER_LEVEL_COUNT 9

struct timer_wheel {
    uint64_t tick;
    uint64_t next_ns;                 /* no timer is due before this time */
    bool next_is_known;               /* timer_next_ns can return next_ns without a search */
    uint16_t levels_used;             /* bit l: a slot of level l is in use */
    uint64_t used[TIMER_LEVEL_COUNT]; /* bit s of used[l]: slot s of level l is in use */
    uint64_t sequence_next;
    size_t count;
    struct skein_list slots[TIMER_LEVEL_COUNT][TIMER_SLOT_COUNT];
};

/* timer_wheel_init - set up an empty wheel whose current time is @now_ns. */
void timer_wheel_init(struct timer_wheel *wheel, uint64_t now_ns);
/* timer_arm - arm @timer, which must be disarmed. timer_fire_due will call fire(@timer) once. */
void timer_arm(struct timer_wheel *wheel, struct skein_timer_node *timer, uint64_t deadline_ns,
               void (*fire)(struct skein_timer_node *timer));
void timer_disarm(struct timer_wheel *wheel, struct skein_timer_node *timer);
/* timer_deadline_ns - return when @timer will fire, or UINT64_MAX if it is not armed. */
static inline uint64_t
timer_deadline_ns(const struct skein_timer_node *timer)
{
    return list_is_linked(&timer->link) ? timer->deadline_ns : UINT64_MAX;
}
/*
 * timer_next_ns - return the earliest deadline, or UINT64_MAX if nothing is armed. If many timers
 * share the earliest slot and it is still far off, this returns the start of that slot, which is
 * never later than the true deadline.
 */
uint64_t timer_next_ns(struct timer_wheel *wheel);
/*
 * timer_fire_due - fire the timers that are due at @now_ns, in order. A callback may arm and disarm
 * timers. A timer that it arms fires no sooner than the next call, even if it is due already.
 */
void timer_fire_due(struct timer_wheel *wheel, uint64_t now_ns);

#endif
