/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/run_queue.h"

#include "base/mem.h"
#include "core/sched/watch.h"

void
sched_init(struct skein_shard *shard)
{
    list_init(&shard->sched.groups);
    list_init(&shard->sched.level.active);
    shard->sched.single = shard->sched.normal = group_open_first(shard);
}

void
sched_deinit(struct skein_shard *shard)
{
    group_close_all(shard);
}

static void
charge(struct skein_group *group, uint64_t run_ns)
{
    uint64_t scaled = (run_ns << 10) / group->stats.shares;
    group->vruntime += scaled > 0 ? scaled : 1;
}

/* Charges the time since the last charge to @group, which need not be the one whose slice it is. */
static void
charge_until_now(struct skein_group *group)
{
    struct skein_shard *shard = group->shard;
    uint64_t run_ns = shard->backend->ops->now_ns(shard->backend) - shard->sched.charged_until_ns;
    shard->sched.charged_until_ns += run_ns;
    group->stats.run_ns += run_ns;
    for (; group; group = group->parent) {
        /* An inactive group may lie below the floor, where the charge would be forgotten. */
        uint64_t floor = group->parent ? group->parent->children.floor : shard->sched.level.floor;
        if (group->vruntime < floor)
            group->vruntime = floor;
        charge(group, run_ns);
    }
}

void
sched_switch(struct skein_group *from, struct skein_group *to)
{
    if (from->shard->backend->ops->virtual_time)
        return;
    charge_until_now(from);
    from->shard->sched.switched_to = to;
}

/* Charges the end of a run to the group to which the fiber has switched, if it has. */
static void
settle_switch(struct skein_shard *shard)
{
    if (!shard->sched.switched_to)
        return;
    charge_until_now(shard->sched.switched_to);
    shard->sched.switched_to = NULL;
}

static void
run_one(struct skein_shard *shard, struct skein_group *group)
{
    struct skein_list *link = list_pop_front(&group->ready);
    fiber_run(shard, LIST_ENTRY(link, struct skein_fiber, link));
    settle_switch(shard);
}

static void
run_round_single(struct skein_shard *shard)
{
    struct skein_group *group = shard->sched.single;
    struct skein_list *last = group->ready.prev;
    struct skein_list *link;
    uint64_t count = 0;
    watch_slice(&shard->watch, 0);
    do {
        link = list_pop_front(&group->ready);
        if (!link)
            break;
        fiber_run(shard, LIST_ENTRY(link, struct skein_fiber, link));
        count++;
    } while (link != last && group->single);
    settle_switch(shard); /* the last fiber may have opened a second group */
    shard->running = NULL;
    shard->stats.switches += count;
    group->stats.switches += count;
}

/*
 * The scheduling order: the lower virtual time goes first, then the larger shares, then the older
 * group.
 */
static bool
goes_before(const struct skein_group *a, const struct skein_group *b)
{
    if (a->vruntime != b->vruntime)
        return a->vruntime < b->vruntime;
    if (a->stats.shares != b->stats.shares)
        return a->stats.shares > b->stats.shares;
    return a->id < b->id;
}

static struct skein_group *
pick(struct group_level *level)
{
    struct skein_group *best = NULL;
    list_for_each (link, &level->active) {
        struct skein_group *group = LIST_ENTRY(link, struct skein_group, active_link);
        if (!best || goes_before(group, best))
            best = group;
    }
    if (!best)
        return NULL;
    level->floor = best->vruntime;
    return best->child_count > 0 ? pick(&best->children) : best;
}

static void
slice_begins(struct skein_shard *shard, struct skein_group *group, uint64_t now_ns)
{
    if (group->ready_since_ns)
        group->stats.wait_ns += now_ns - group->ready_since_ns;
    else if (group->starved_since_ns)
        group->stats.starve_ns += now_ns - group->starved_since_ns;
    group->ready_since_ns = group->starved_since_ns = 0;
    group->stats.slices++;
    group->running = true;
    shard->sched.charged_until_ns = now_ns;
    watch_slice(&shard->watch, now_ns + SKEIN_GROUP_QUOTA_NS);
}

static void
slice_ends(struct skein_group *group, uint64_t run_ns, uint64_t runs, uint64_t now_ns)
{
    if (group->closed) {
        mem_free(group);
        return;
    }
    uint64_t least_ns = runs * GROUP_RUN_NS_MIN;
    uint64_t charged_ns = run_ns > least_ns ? run_ns : least_ns;
    group->running = false;
    group->stats.run_ns += run_ns;
    group->stats.switches += runs;
    charge(group, charged_ns);
    if (group->parent)
        charge(group->parent, charged_ns);
    if (!list_is_empty(&group->ready))
        group->starved_since_ns = now_ns;
    /* Deactivate a group without ready fibers, unless it now has an active nested group. */
    else if (list_is_empty(&group->children.active))
        group_deactivate(group);
}

static uint64_t
count_ready(const struct group_level *level)
{
    uint64_t count = 0;
    list_for_each (link, &level->active) {
        const struct skein_group *group = LIST_ENTRY(link, struct skein_group, active_link);
        if (group->child_count > 0)
            count += count_ready(&group->children);
        list_for_each (fiber, &group->ready)
            count++;
    }
    return count;
}

static void
run_round_shared(struct skein_shard *shard)
{
    const struct backend_ops *ops = shard->backend->ops;
    uint64_t begun_ns = ops->now_ns(shard->backend), now_ns = begun_ns;
    uint64_t left = ops->virtual_time ? count_ready(&shard->sched.level) : UINT64_MAX;
    struct skein_group *group;
    while (left > 0 && now_ns - begun_ns < SKEIN_GROUP_QUOTA_NS &&
           (group = pick(&shard->sched.level)) != NULL) {
        uint64_t slice_ns = now_ns, runs = 0;
        slice_begins(shard, group, now_ns);
        /*
         * Run the group's fibers until its time slice expires. Simulated time does not advance
         * here, so in the simulator the slice ends after one fiber. Otherwise the groups' shares
         * would have no effect there.
         */
        do {
            run_one(shard, group);
            runs++;
            now_ns = ops->virtual_time ? now_ns : ops->now_ns(shard->backend);
        } while (!ops->virtual_time && !list_is_empty(&group->ready) &&
                 now_ns - slice_ns < SKEIN_GROUP_QUOTA_NS);
        shard->running = NULL;
        slice_ends(group, now_ns - shard->sched.charged_until_ns, runs, now_ns);
        shard->stats.switches += runs;
        left -= runs;
    }
}

void
sched_run_round(struct skein_shard *shard)
{
    if (shard->sched.single)
        run_round_single(shard);
    else
        run_round_shared(shard);
}
