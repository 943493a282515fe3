/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_GROUP_H
#define SKEIN_GROUP_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/error.h"
#include "skein/fiber.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Scheduling groups, which divide a shard's CPU time among its fibers.
 *
 * Every fiber is in a scheduling group, initially that of the fiber that spawned it. A call to
 * another shard (skein/call.h) runs in the group of the same name, or in "normal". Groups with
 * ready fibers get CPU time in proportion to their shares, and an idle group leaves its time to the
 * others. Within a group, fibers run in FIFO order. Groups can nest one level deep:
 *
 *     shard --+-- normal      1000 shares
 *             +-- background   100 --+-- compaction  300      of background's part
 *             |                      +-- scrubbing   100
 *             +-- critical    4000
 *
 * The group with the least virtual run time (run time divided by shares) runs next. A group that
 * wakes up runs at once, but earns no credit for having been idle. A group runs for at most one
 * quota (500 us) before the shard polls for completions and timers. There is no preemption, so a
 * fiber that computes for long must check skein_should_yield regularly.
 *
 * Groups belong to a shard. While a shard has only its initial group, "normal", scheduling groups
 * cost nothing and all fibers run in FIFO order.
 *
 * In the simulator no time passes while code runs, so a quota never expires. Each run of a fiber is
 * charged 0.1 us, and the order is deterministic.
 *
 * Groups also divide the time of the helper threads, although a job can wait for one that has
 * started. Choosing whose turn it is takes time in proportion to the number of groups, so keep at
 * most a few hundred open on a shard. A group with nested groups cannot run fibers, so do not use a
 * preset as a parent.
 */

struct skein_group;

#define SKEIN_GROUP_QUOTA_NS 500000u
#define SKEIN_GROUP_SHARES_MAX 1000000u
#define SKEIN_GROUP_NAME_BYTES_MAX 31

struct skein_group_options {
    const char *name; /* 1 to SKEIN_GROUP_NAME_BYTES_MAX bytes; copied; unique on the shard */
    uint32_t shares;  /* up to SKEIN_GROUP_SHARES_MAX; 0 means 1000 */
    struct skein_group *parent; /* or NULL; a parent must be top-level and have no fibers */
    uint64_t reserved[4];
};

#define SKEIN_GROUP_OPTIONS_INIT       \
    {                                  \
        NULL, 1000, NULL, SKEIN_ZEROED \
    }

/*
 * skein_group_open_why - create a scheduling group on the current shard.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID for a bad option or parent; -SKEIN_EEXIST if the name is taken;
 * -SKEIN_EAGAIN at the shard's group_count_max.
 */
int skein_group_open_why(struct skein_group **out_group, const struct skein_group_options *options,
                         char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_group_open_all - create a top-level group on every shard of the runtime, so that calls
 * between shards stay in it. Each shard gets its own with skein_group_find. It suspends, and
 * ignores cancellation. @out_why may be NULL.
 * **Returns** 0, or an error of skein_group_open_why or skein_call, in which case no shard has a
 * new group.
 */
int skein_group_open_all(const char *name, uint32_t shares,
                         char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_group_close - free a group that has no fibers or nested groups and is not a preset.
 * Remaining groups are freed with their shard.
 */
void skein_group_close(struct skein_group *group);

/* The preset groups, which each shard creates on first use. */
enum skein_priority {
    SKEIN_PRIORITY_IDLE,    /* 10 shares: runs mainly when nothing else does */
    SKEIN_PRIORITY_LOW,     /* 200: background work */
    SKEIN_PRIORITY_NORMAL,  /* 1000: the initial group */
    SKEIN_PRIORITY_HIGH,    /* 2000 */
    SKEIN_PRIORITY_CRITICAL /* 8000: short, urgent work */
};
#define SKEIN_PRIORITY_COUNT 5

/*
 * skein_group_preset - get the preset group of @priority, named "idle", "low" and so on.
 * **Returns** the group, or NULL at the shard's limit of groups (never for NORMAL).
 */
struct skein_group *skein_group_preset(enum skein_priority priority);

/* skein_group_find - find a group of the current shard by name. **Returns** the group, or NULL. */
struct skein_group *skein_group_find(const char *name);

/* skein_group_self - get the running fiber's group. */
struct skein_group *skein_group_self(void);

/* skein_group_name - get a group's name. */
const char *skein_group_name(const struct skein_group *group);

/* skein_group_set_data - attach a value of yours to a group. The group does not own it. */
void skein_group_set_data(struct skein_group *group, void *data);

/* skein_group_data - get the value of skein_group_set_data, or NULL. */
void *skein_group_data(const struct skein_group *group);

/* skein_group_set_shares - change a group's shares, starting with its next time slice. */
void skein_group_set_shares(struct skein_group *group, uint32_t shares);

/*
 * skein_group_switch - move the running fiber to @group, without suspending. The time that it has
 * run so far is charged to its old group, and the time from now on to @group. The fiber keeps the
 * processor until it next suspends, so to isolate the work that follows, call skein_yield after it.
 * **Returns** the old group.
 */
struct skein_group *skein_group_switch(struct skein_group *group);

/* skein_spawn_in - like skein_spawn, in the scheduling group @group. */
int skein_spawn_in(struct skein_group *group, struct skein_scope *scope, const char *name,
                   void (*fn)(void *arg), void *arg, enum skein_stack_class stack) SKEIN_MUST_CHECK;

/*
 * skein_spawn_at - like skein_spawn, in the preset group of @priority. If the shard's limit of
 * groups leaves no room for the preset, the fiber runs in the caller's group.
 */
int skein_spawn_at(enum skein_priority priority, struct skein_scope *scope, const char *name,
                   void (*fn)(void *arg), void *arg, enum skein_stack_class stack) SKEIN_MUST_CHECK;

/*
 * skein_should_yield - check whether the running fiber has used its quota and should call
 * skein_yield. The check reads the monotonic clock. In the simulator it is false, unless the run
 * has SKEIN_SIM_YIELD, as it does by default.
 */
bool skein_should_yield(void);

struct skein_group_stats {
    uint64_t run_ns;    /* CPU time of the group's fibers */
    uint64_t wait_ns;   /* from becoming ready to running, after a pause */
    uint64_t starve_ns; /* still ready after a time slice, but not running */
    uint64_t slices;    /* time slices received */
    uint64_t switches;  /* fibers run */
    uint32_t fibers;    /* live fibers */
    uint32_t shares;
    uint64_t reserved[8];
};
/* skein_group_stats - get the statistics behind the skein_group_* metrics. */
void skein_group_stats(const struct skein_group *group, struct skein_group_stats *out_stats);

#ifdef __cplusplus
}
#endif

#endif
