/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_GROUP_H
#define CORE_GROUP_H

#include "base/list.h"
#include "base/usage.h"
#include "core/sched/io_class.h"
#include "skein/group.h"

/*
 * The internals of scheduling groups.
 *
 * Groups form two levels: the top-level groups of a shard, and the groups nested in a parent. Each
 * level has a list of its active groups, which are those that contain a ready fiber. It also has a
 * floor, the virtual time of the group that ran last. A group that becomes active starts no lower
 * than the floor, so it gains no credit while idle.
 *
 *     level of the shard:   active: normal, background        floor
 *     level of background:  active: compaction                floor
 */

#define GROUP_MAGIC OBJECT_MAGIC(OBJECT_group)
#define GROUP_COUNT_MAX_DEFAULT 256u
/*
 * Each run of a fiber is charged to its group as at least this long. Without a minimum, runs would
 * be free in the simulator, where time stands still while code runs.
 */
#define GROUP_RUN_NS_MIN 100u

struct group_level {
    struct skein_list active; /* the active groups, linked by skein_group.active_link */
    uint64_t floor;
    struct share_debt debt;
};

struct skein_group {
    uint64_t magic;
    struct skein_shard *shard;
    struct skein_group *parent;
    struct skein_list ready;       /* fibers, FIFO */
    struct skein_list active_link; /* in its level's active list; unlinked when nothing is ready */
    bool single;                   /* the shard's only group, so active_link is not maintained */
    bool running;                  /* its slice is in progress */
    /*
     * Set if the group was closed during its own time slice, by a fiber that had switched to
     * another group. The group is freed when the slice ends.
     */
    bool closed;
    uint32_t id;  /* ascending in the order of opening; breaks scheduling ties */
    uint32_t tag; /* a hash of the name, equal on all shards; 0 for the first group */
    uint32_t child_count;
    uint64_t vruntime; /* nanoseconds run * 1024 / shares */
    struct group_level children;
    uint64_t ready_since_ns;   /* when it became active, if it has not run since; else 0 */
    uint64_t starved_since_ns; /* when its last slice ended, if it is still active; else 0 */
    struct io_class io;
    void *data; /* set by skein_group_set_data */
    struct skein_group_stats stats;
    struct skein_list link; /* in the shard's list of all groups */
    char name[SKEIN_GROUP_NAME_BYTES_MAX + 1];
};

/* group_open_first - create the shard's first group, which is named "normal". */
struct skein_group *group_open_first(struct skein_shard *shard);
void group_close_all(struct skein_shard *shard);
/*
 * group_tag - return the tag of the running fiber's group, to send with a call to another shard.
 * Returns 0 if no fiber is running.
 */
uint32_t group_tag(const struct skein_shard *shard);
/*
 * group_of_tag - return the group with @tag on @shard, which must be the current shard. A preset
 * group is created if necessary. If no group matches, it returns the first group.
 */
struct skein_group *group_of_tag(struct skein_shard *shard, uint32_t tag);
/* group_of_id - return the group with @id, or the shard's first group if that has been closed. */
struct skein_group *group_of_id(const struct skein_shard *shard, uint32_t id);
/* group_submitting - return the group whose op is being submitted, or NULL outside a shard. */
const struct skein_group *group_submitting(void);
/*
 * group_activate - add @group to its level's active list, because a fiber in it has become ready.
 */
void group_activate(struct skein_group *group);
/*
 * group_deactivate - remove @group from its level's active list, because no fiber is ready in it or
 * in its nested groups.
 */
void group_deactivate(struct skein_group *group);

#endif
