/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_RUN_QUEUE_H
#define CORE_RUN_QUEUE_H

#include "core/sched/chaos.h"
#include "core/sched/group.h"
#include "core/sched/internal.h"

/*
 * Decides which ready fiber runs next. Code that makes a fiber ready passes it to sched_push and
 * touches no queue itself. The shard's loop calls sched_run_round repeatedly.
 */

/* sched_init - set up the scheduler with one empty group. sched_deinit frees all groups. */
void sched_init(struct skein_shard *shard);
void sched_deinit(struct skein_shard *shard);

/* sched_push - append @fiber, which must be in no queue, to the ready fibers of its group. */
static inline void
sched_push(struct skein_shard *shard, struct skein_fiber *fiber)
{
    struct skein_group *group = fiber->group;
    skein_assert_slow(fiber->state == FIBER_READY);
    skein_assert_slow(group->shard == shard);
    list_push_back(&group->ready, &fiber->link);
    chaos_pushed(shard, &group->ready, &fiber->link);
    if (!group->single && !list_is_linked(&group->active_link))
        group_activate(group);
}

/*
 * sched_is_plain - whether the shard has one group and no chaos scheduling, so that sched_push only
 * appends to a list.
 */
static inline bool
sched_is_plain(const struct skein_shard *shard)
{
    return shard->sched.single && !shard->chaos;
}

/* sched_is_idle - whether no fiber is ready. */
static inline bool
sched_is_idle(const struct skein_shard *shard)
{
    return list_is_empty(shard->sched.single ? &shard->sched.single->ready
                                             : &shard->sched.level.active);
}

/*
 * sched_run_round - run the ready fibers, after which the shard checks completions and timers. With
 * one group, each fiber that is ready now runs once, and fibers that become ready meanwhile wait
 * for the next round. With several groups, their slices follow each other until the quota is used
 * up or, in virtual time, until as many fibers have run as were ready.
 */
void sched_run_round(struct skein_shard *shard);

/* sched_switch - charge the running fiber's time so far to @from, and the rest of its run to @to.
 */
void sched_switch(struct skein_group *from, struct skein_group *to);

#endif
