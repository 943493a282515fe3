/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_CHAOS_H
#define CORE_CHAOS_H

#include "base/prng.h"
#include "core/sched/internal.h"

/*
 * Chaos scheduling for tests (struct skein_chaos) produces schedules that are legal but rare. It is
 * off unless a program asks for it, and each of these hooks then costs one branch:
 *
 *   chaos_point     starts a call that may suspend but need not; it sometimes yields
 *   chaos_suspends  counts a fiber that is about to park, and cancels main at the chosen count
 *   chaos_pushed    moves a fiber that has become ready ahead of some others
 */

struct chaos_state {
    struct skein_chaos *options;
    struct prng random;
    struct skein_timer_node timer; /* cancels main in the next turn */
};

/* chaos_open - enable chaos scheduling on @shard, unless @options is NULL. */
void chaos_open(struct skein_shard *shard, struct skein_chaos *options);
void chaos_close(struct skein_shard *shard);

void chaos_maybe_yield(struct skein_shard *shard);
void chaos_count(struct skein_fiber *fiber);
void chaos_move(struct skein_shard *shard, struct skein_list *ready, struct skein_list *link);

static inline void
chaos_point(void)
{
    if (__builtin_expect(shard_current->chaos != NULL, 0))
        chaos_maybe_yield(shard_current);
}

static inline void
chaos_suspends(struct skein_fiber *fiber)
{
    if (__builtin_expect(fiber->shard->chaos != NULL, 0))
        chaos_count(fiber);
}

static inline void
chaos_pushed(struct skein_shard *shard, struct skein_list *ready, struct skein_list *link)
{
    if (__builtin_expect(shard->chaos != NULL, 0))
        chaos_move(shard, ready, link);
}

#endif
