/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_PLANNER_H
#define PARTITION_PLANNER_H

#include "cluster/partition/planner/plan.h"

/* What plan.c, which places replicas, shares with the other plan_*.c. A `place` is one
 * in map->nodes. */

#define SHARD_COUNT_MAX 64u
/* With the most voters and read replicas, this leaves a partition one holder for a move. */
#define LEARNER_COPY_COUNT_MAX \
    (PARTITION_HOLDERS_MAX - SKEIN_PARTITION_REPLICAS_MAX - SKEIN_PARTITION_READ_REPLICAS_MAX - 1)
#define EPSILON 1e-9
/* Measurements vary, so a move must gain this part of a node's mean load: while the map is
 * rebalancing, and otherwise. */
#define REBALANCE_GAIN 0.1
#define FOLLOW_GAIN 0.25

struct planner_room {
    uint64_t listed_bytes[SKEIN_PARTITION_NODES_MAX]; /* of the measured partitions on a node */
    uint64_t held_bytes_max;
    double total_bytes; /* one copy of all data, if the unmeasured partitions are like the others */
    uint16_t percents[2]; /* the highest that is reported, by is_on_disk */
    bool divides;         /* on every node that is up */
    bool takes_siblings;  /* every node can read a map that has a split into several parts */
};

struct planner_lacks {
    struct partition_lack last;     /* that planner_fits has found */
    struct partition_lack blocking; /* of a step that is not optional */
};

struct planner {
    struct partition_map *map;
    const uint8_t *health, *ranks; /* each may be NULL */
    const struct partition_load *load;
    double *held_parts, *led_parts; /* by place in map->partitions; partition_load_weigh */
    bool is_measured, has_learners, has_spare_copies;
    bool is_held_back; /* a voter is to go, but waits for a node that is silent or reserved */
    uint32_t eligible_count;
    uint32_t wanted[2];                      /* replicas of a partition, by role */
    double loads[SKEIN_PARTITION_NODES_MAX]; /* by place in map->nodes */
    bool votes[SKEIN_PARTITION_NODES_MAX];
    uint32_t led[SKEIN_PARTITION_NODES_MAX];
    struct shard_load {
        uint16_t held, led;
    } shards[SKEIN_PARTITION_NODES_MAX][SHARD_COUNT_MAX];
    struct planner_room room;
    struct planner_lacks *lacks;
};

static inline uint32_t
place_of(const struct planner *p, uint32_t node)
{
    return (uint32_t)(partition_map_node(p->map, node) - p->map->nodes);
}

static inline uint32_t
shard_of(const struct planner *p, uint32_t place, uint32_t lane)
{
    uint32_t count = p->map->nodes[place].shard_count;
    return count ? lane % count % SHARD_COUNT_MAX : 0;
}

static inline bool
is_up(const struct planner *p, uint32_t place)
{
    return !p->health || p->health[place] == PARTITION_UP;
}

/* How many replicas the node at @place has on the shard that runs @lane. */
static inline int
held_beside(const struct planner *p, uint32_t place, uint32_t lane)
{
    return p->shards[place][shard_of(p, place, lane)].held;
}

/* Whether the node may hold replicas of any kind. */
static inline bool
has_storage(const struct planner *p, uint32_t place)
{
    uint8_t barred = PARTITION_NODE_DRAINING | PARTITION_NODE_GONE | PARTITION_NODE_NO_DATA;
    return !(partition_node_at(p->map, place)->flags & barred) &&
           (!p->health || p->health[place] != PARTITION_DEAD);
}

static inline bool
is_learner(const struct planner *p, uint32_t place)
{
    return partition_node_at(p->map, place)->flags & PARTITION_NODE_LEARNER;
}

/* Whether the node takes a share of the policy's replicas. A learner has its own copies instead. */
static inline bool
is_eligible(const struct planner *p, uint32_t place)
{
    return has_storage(p, place) && !is_learner(p, place);
}

/* The load that each eligible node has once the shares are equal. */
static inline double
mean_load(const struct planner *p)
{
    return (double)(p->wanted[PARTITION_VOTER] + p->wanted[PARTITION_LEARNER]) /
           (p->eligible_count ? p->eligible_count : 1);
}

static inline void
make_first(struct partition *partition, struct partition_holder *holder)
{
    struct partition_holder first = partition->holders[0];
    partition->holders[0] = *holder;
    *holder = first;
}

/* ---- plan.c ---- */
struct planner *planner_open(struct partition_map *map, const uint8_t *health,
                             const struct partition_load *load);
void planner_close(struct planner *p);
bool planner_has_majority(const struct planner *p, const struct partition *partition);
bool planner_has_room_for(const struct planner *p, const struct partition *partition);
int planner_best_node(const struct planner *p, struct partition *partition, uint8_t role,
                      uint32_t except);
/* planner_best_node_for - the same for a @partition that gets @bytes of the data of @origin. */
int planner_best_node_for(const struct planner *p, struct partition *partition, uint8_t role,
                          uint32_t except, struct partition *origin, uint64_t bytes);
void planner_add_holder(const struct partition_map *map, struct partition *partition, uint32_t node,
                        uint8_t role);

/* ---- plan_room.c; a partition is an element of map->partitions ---- */
void planner_count_room(struct planner *p);
bool planner_node_has(const struct planner *p, uint32_t place, struct partition *partition);
bool planner_is_measured(const struct planner *p, const struct partition *partition);
/* planner_bytes_of - its data, or without a measure the most that it can have. */
uint64_t planner_bytes_of(const struct planner *p, struct partition *partition);
/* planner_lack - of the node at @place, for @count copies of parts of @partition, which together
 * have @bytes. */
struct partition_lack planner_lack(const struct planner *p, uint32_t place,
                                   struct partition *partition, uint64_t bytes, uint32_t count);
/* planner_fits - whether there is no such lack. It notes one in p->lacks->last. */
bool planner_fits(const struct planner *p, uint32_t place, struct partition *partition,
                  uint64_t bytes);

/* planner_bytes_to_move - about what the moves that run or are due still send. */
uint64_t planner_bytes_to_move(const struct planner *p);

/* Whether copies cost anything. */
static inline bool
planner_has_data(const struct planner *p)
{
    return p->room.held_bytes_max >= PARTITION_SMALL_BYTES;
}

/* ---- plan_split.c ---- */
/* planner_next_to_split - the partition that rebalancing should split next, or NULL. */
struct partition *planner_next_to_split(const struct planner *p);
/* planner_divide - begin that split. **Returns** whether it could. */
bool planner_divide(const struct planner *p, struct partition *parent);
/* planner_bytes_to_split - about what the splits that run or are due still copy. */
uint64_t planner_bytes_to_split(const struct planner *p);
/* planner_split - like partition_plan_split. */
const char *planner_split(const struct planner *p, struct partition *parent,
                          const struct partition_bound *at);
/* planner_split_by_load - **Returns** whether it has begun a split. */
bool planner_split_by_load(const struct planner *p);

/* ---- plan_leaders.c; the last three return whether they have changed the map ---- */
int64_t planner_count_leader(struct planner *p, const struct partition *partition, bool adds);
bool planner_balance_leaders(struct planner *p);
bool planner_lead_by_load(struct planner *p);
bool planner_lead_by_priority(struct planner *p);

#endif
