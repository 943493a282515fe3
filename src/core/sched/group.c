/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/group.h"

#include <string.h>

#include "base/mem.h"
#include "base/options.h"
#include "core/sched/run_queue.h"
#include "core/sched/internal.h"
#include "core/stand_in.h"
#include "core/why.h"
#include "skein/metrics.h"

static const struct {
    const char *name;
    uint32_t shares;
} presets[SKEIN_PRIORITY_COUNT] = {
    [SKEIN_PRIORITY_IDLE] = {"idle", 10},           [SKEIN_PRIORITY_LOW] = {"low", 200},
    [SKEIN_PRIORITY_NORMAL] = {"normal", 1000},     [SKEIN_PRIORITY_HIGH] = {"high", 2000},
    [SKEIN_PRIORITY_CRITICAL] = {"critical", 8000},
};

static int64_t
read_run_ns(const void *object)
{
    struct skein_group_stats stats;
    skein_group_stats(object, &stats);
    return (int64_t)stats.run_ns;
}

static const struct skein_metric rows[] = {
    {"skein_group_run_seconds_total", "Processor time of the group's fibers.", SKEIN_COUNTER,
     .read = read_run_ns, .decimals = 9},
    {"skein_group_wait_seconds_total",
     "Time that the group waited for the processor after it had been idle.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_group, stats.wait_ns), .decimals = 9},
    {"skein_group_starve_seconds_total", "Time in which the group was ready, but others ran.",
     SKEIN_COUNTER, SKEIN_FIELD(struct skein_group, stats.starve_ns), .decimals = 9},
    {"skein_group_slices_total", "Times the group was given the processor.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_group, stats.slices)},
    {"skein_group_switches_total", "Switches to a fiber of the group.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_group, stats.switches)},
    {"skein_group_fibers", "Live fibers of the group.", SKEIN_GAUGE,
     SKEIN_FIELD(struct skein_group, stats.fibers)},
    {"skein_io_class_operations_total", "Disk operations that a limit applied to, by group.",
     SKEIN_COUNTER, SKEIN_FIELD(struct skein_group, io.ops)},
    {"skein_io_class_bytes_total", "Bytes of the disk operations that a limit applied to.",
     SKEIN_COUNTER, SKEIN_FIELD(struct skein_group, io.bytes)},
    {"skein_io_class_waited_total", "Disk operations that had to wait for capacity.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_group, io.waited)},
    {"skein_io_class_wait_seconds_total", "Time that disk operations waited for capacity.",
     SKEIN_COUNTER, SKEIN_FIELD(struct skein_group, io.wait_ns), .decimals = 9},
    {"skein_group_shares", "The group's scheduling weight.", SKEIN_GAUGE,
     SKEIN_FIELD(struct skein_group, stats.shares), .merge = SKEIN_MERGE_MAX},
};

/* Hashes a group's name with FNV-1a. The tag 0 is reserved for the shard's first group. */
static uint32_t
tag_of(const char *name)
{
    uint32_t sum = 2166136261u;
    for (; *name; name++)
        sum = (sum ^ (uint8_t)*name) * 16777619u;
    return sum ? sum : 1;
}

static struct group_level *
level_of(struct skein_group *group)
{
    return group->parent ? &group->parent->children : &group->shard->sched.level;
}

static struct skein_group *
make(struct skein_shard *shard, const char *name, uint32_t shares, struct skein_group *parent)
{
    struct skein_group *group = mem_zalloc(sizeof(*group));
    group->magic = GROUP_MAGIC;
    group->shard = shard;
    group->parent = parent;
    group->id = shard->sched.id_next++;
    group->stats.shares = shares;
    const struct group_level *level = level_of(group);
    group->vruntime = share_debt_inherit(&level->debt, level->floor, shares);
    memcpy(group->name, name, strlen(name));
    group->tag = shard->sched.normal ? tag_of(group->name) : 0;
    list_init(&group->ready);
    list_init(&group->children.active);
    io_class_init(group);
    list_push_back(&shard->sched.groups, &group->link);
    shard->sched.group_count++;
    if (parent)
        parent->child_count++;
    struct skein_label label = {"group", group->name};
    /* Ignore a failure: a full metrics registry counts the refusal itself. */
    (void)!skein_metrics_add(shard->metrics, group, rows, BASE_COUNT_OF(rows), &label, 1);
    return group;
}

struct skein_group *
group_open_first(struct skein_shard *shard)
{
    struct skein_group *group = make(shard, presets[SKEIN_PRIORITY_NORMAL].name,
                                     presets[SKEIN_PRIORITY_NORMAL].shares, NULL);
    group->single = true;
    return group;
}

uint32_t
group_tag(const struct skein_shard *shard)
{
    return shard->running ? shard->running->group->tag : 0;
}

void
group_close_all(struct skein_shard *shard)
{
    struct skein_list *link;
    while ((link = list_pop_front(&shard->sched.groups))) {
        struct skein_group *group = LIST_ENTRY(link, struct skein_group, link);
        skein_metrics_remove(shard->metrics, group);
        group->magic = 0;
        mem_free(group);
    }
}

static void
enter_level(struct skein_group *group)
{
    struct group_level *level = level_of(group);
    if (group->vruntime < level->floor)
        group->vruntime = level->floor;
    list_push_back(&level->active, &group->active_link);
}

void
group_activate(struct skein_group *group)
{
    struct skein_group *parent = group->parent;
    const struct skein_shard *shard = group->shard;
    if (group->child_count > 0)
        usage_fail("skein_spawn_in", "the group has nested groups; run fibers in one of those");
    enter_level(group);
    if (parent && !list_is_linked(&parent->active_link))
        enter_level(parent);
    if (!group->running)
        group->ready_since_ns = shard->backend->ops->now_ns(shard->backend);
}

void
group_deactivate(struct skein_group *group)
{
    list_remove(&group->active_link);
    if (group->parent && list_is_empty(&group->parent->children.active))
        list_remove(&group->parent->active_link);
}

/*
 * Ends the fast path that a shard uses while it has only one scheduling group. From now on the
 * scheduler measures the run time of every group, including the first.
 */
static void
end_single(struct skein_shard *shard)
{
    struct skein_group *first = shard->sched.single;
    if (!first)
        return;
    struct skein_group_stats stats;
    skein_group_stats(first, &stats);
    first->stats.run_ns = stats.run_ns;
    first->single = false;
    shard->sched.single = NULL;
    shard->sched.charged_until_ns = shard->backend->ops->now_ns(shard->backend);
    if (!list_is_empty(&first->ready))
        group_activate(first);
}

static bool
parent_ok(const struct skein_group *parent)
{
    return !parent || (!parent->parent && parent->stats.fibers == 0);
}

static struct skein_group *
find(const struct skein_shard *shard, const char *name)
{
    list_for_each (link, &shard->sched.groups) {
        struct skein_group *group = LIST_ENTRY(link, struct skein_group, link);
        if (strcmp(group->name, name) == 0)
            return group;
    }
    return NULL;
}

static struct skein_shard *
current(void)
{
    struct skein_shard *shard = shard_self();
    return shard;
}

int
skein_group_open_why(struct skein_group **out_group, const struct skein_group_options *options,
                     char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(group_options, options, out_why);
    struct skein_shard *shard = current();
    size_t bytes = options->name ? strlen(options->name) : 0;
    OBJECT_CHECK_OR_NULL(options->parent);
    if (bytes == 0 || bytes > SKEIN_GROUP_NAME_BYTES_MAX)
        return why_fail(out_why, -SKEIN_EINVALID, "set the name of the group, with 1 to %d bytes",
                        SKEIN_GROUP_NAME_BYTES_MAX);
    if (options->shares > SKEIN_GROUP_SHARES_MAX)
        return why_fail(out_why, -SKEIN_EINVALID, "shares must be at most %u",
                        SKEIN_GROUP_SHARES_MAX);
    if (!parent_ok(options->parent))
        return why_fail(out_why, -SKEIN_EINVALID,
                        "the parent must be a top-level group without fibers");
    if (find(shard, options->name))
        return why_fail(out_why, -SKEIN_EEXIST, "cannot open the scheduling group %s: %s",
                        options->name, skein_error_text(-SKEIN_EEXIST));
    if (shard->sched.group_count >= shard->sched.group_count_max)
        return why_fail(out_why, -SKEIN_EAGAIN,
                        "the shard has too many groups; raise group_count_max");
    end_single(shard);
    *out_group = make(shard, options->name,
                      options->shares ? options->shares : presets[SKEIN_PRIORITY_NORMAL].shares,
                      options->parent);
    return 0;
}

void
skein_group_close(struct skein_group *group)
{
    OBJECT_CHECK_OR_NULL(group);
    if (!group)
        return;
    OWNER_CHECK(group->shard);
    USAGE_REQUIRE(
        group->stats.fibers == 0,
        "the group still has fibers; join them, or move them with skein_group_switch, first");
    USAGE_REQUIRE(group->child_count == 0, "the group has nested groups; close those first");
    if (group->running)
        group_deactivate(group);
    skein_assert(!list_is_linked(&group->active_link));
    USAGE_REQUIRE(
        group != group->shard->sched.normal,
        "the group is the initial one of its shard; close only groups from skein_group_open_why");
    struct skein_shard *shard = group->shard;
    share_debt_leave(&level_of(group)->debt, group->vruntime, group->stats.shares);
    if (group->parent)
        group->parent->child_count--;
    group->parent = NULL;
    io_class_close(shard, &group->io, shard->sched.normal);
    skein_metrics_remove(shard->metrics, group);
    list_remove(&group->link);
    shard->sched.group_count--;
    group->magic = 0;
    group->closed = true;
    if (!group->running)
        mem_free(group);
}

struct skein_group *
skein_group_preset(enum skein_priority priority)
{
    USAGE_REQUIRE((size_t)priority < SKEIN_PRIORITY_COUNT,
                  "`priority` is out of range; pass a value of its enum");
    struct skein_group *group = find(current(), presets[priority].name);
    const struct skein_group_options options = {.name = presets[priority].name,
                                                .shares = presets[priority].shares};
    return group || skein_group_open_why(&group, &options, NULL) == 0 ? group : NULL;
}

struct skein_group *
group_of_tag(struct skein_shard *shard, uint32_t tag)
{
    if (tag == 0)
        return shard->sched.normal;
    list_for_each (link, &shard->sched.groups) {
        struct skein_group *group = LIST_ENTRY(link, struct skein_group, link);
        if (group->tag == tag && group->child_count == 0)
            return group;
    }
    for (int i = 0; i < SKEIN_PRIORITY_COUNT; i++)
        if (tag_of(presets[i].name) == tag && !find(shard, presets[i].name)) {
            struct skein_group *preset = skein_group_preset((enum skein_priority)i);
            return preset ? preset : shard->sched.normal;
        }
    return shard->sched.normal;
}

struct skein_group *
group_of_id(const struct skein_shard *shard, uint32_t id)
{
    list_for_each (link, &shard->sched.groups) {
        struct skein_group *group = LIST_ENTRY(link, struct skein_group, link);
        if (group->id == id)
            return group;
    }
    return shard->sched.normal;
}

const struct skein_group *
group_submitting(void)
{
    const struct skein_shard *shard = shard_current;
    if (!shard)
        return NULL;
    if (shard->sched.submit_in)
        return shard->sched.submit_in;
    return shard->running ? shard->running->group : shard->sched.normal;
}

struct skein_group *
skein_group_find(const char *name)
{
    return find(current(), name);
}

struct skein_group *
skein_group_self(void)
{
    return fiber_self()->group;
}

const char *
skein_group_name(const struct skein_group *group)
{
    OBJECT_CHECK(group);
    return group->name;
}

void
skein_group_set_data(struct skein_group *group, void *data)
{
    OBJECT_CHECK(group);
    OWNER_CHECK(group->shard);
    group->data = data;
}

void *
skein_group_data(const struct skein_group *group)
{
    OBJECT_CHECK(group);
    return group->data;
}

void
skein_group_set_shares(struct skein_group *group, uint32_t shares)
{
    OBJECT_CHECK(group);
    OWNER_CHECK(group->shard);
    USAGE_REQUIRE(shares > 0 && shares <= SKEIN_GROUP_SHARES_MAX,
                  "`shares` is out of range; pass 1 to SKEIN_GROUP_SHARES_MAX");
    group->stats.shares = group->io.share.shares = shares;
}

struct skein_group *
skein_group_switch(struct skein_group *group)
{
    OBJECT_CHECK(group);
    struct skein_fiber *fiber = fiber_self();
    struct skein_group *before = fiber->group;
    OWNER_CHECK(group->shard);
    USAGE_REQUIRE(group->child_count == 0,
                  "the group has nested groups; run fibers in one of those");
    if (group != before)
        sched_switch(before, group);
    before->stats.fibers--;
    group->stats.fibers++;
    fiber->group = group;
    return before;
}

int
skein_spawn_in(struct skein_group *group, struct skein_scope *scope, const char *name,
               void (*fn)(void *arg), void *arg, enum skein_stack_class stack)
{
    OBJECT_CHECK(group);
    USAGE_INITIALIZED(scope, fibers.next, "skein_scope_init");
    OWNER_CHECK(group->shard);
    USAGE_REQUIRE(group->child_count == 0,
                  "the group has nested groups; run fibers in one of those");
    group->shard->sched.spawn_in = group;
    int rc = skein_spawn(scope, name, fn, arg, stack);
    group->shard->sched.spawn_in = NULL;
    return rc;
}

int
skein_spawn_at(enum skein_priority priority, struct skein_scope *scope, const char *name,
               void (*fn)(void *arg), void *arg, enum skein_stack_class stack)
{
    USAGE_INITIALIZED(scope, fibers.next, "skein_scope_init");
    struct skein_group *group = skein_group_preset(priority);
    return group ? skein_spawn_in(group, scope, name, fn, arg, stack)
                 : skein_spawn(scope, name, fn, arg, stack);
}

void
skein_group_stats(const struct skein_group *group, struct skein_group_stats *out_stats)
{
    OBJECT_CHECK(group);
    const struct skein_shard *shard = group->shard;
    *out_stats = group->stats;
    if (!group->single)
        return;
    /*
     * While a shard has only one group, the scheduler does not measure its run time. Derive it as
     * the shard's age minus the time that the shard slept.
     */
    uint64_t age_ns = shard->backend->ops->now_ns(shard->backend) - shard->stats.opened_ns;
    out_stats->run_ns = age_ns > shard->stats.sleep_ns ? age_ns - shard->stats.sleep_ns : 0;
}

bool
skein_should_yield(void)
{
    struct skein_shard *shard = shard_current;
    struct shard_watch *watch = &shard->watch;
    /*
     * Detect the end of the time slice by reading the clock. A flag set by a timer would be
     * cheaper, but the timer's signal would interrupt a later blocking call.
     */
    if (watch->used_up)
        return true;
    if (shard->backend->ops->virtual_time)
        return stand_in && stand_in->ops->ends_slice();
    uint64_t now_ns = shard->backend->ops->now_ns(shard->backend);
    if (watch->until_ns == 0)
        watch->until_ns = now_ns + SKEIN_GROUP_QUOTA_NS;
    watch->used_up = now_ns >= watch->until_ns;
    return watch->used_up;
}
