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

/* A node's *level* is its data as a part of its capacity (partition_room_capacity). The first three
 * are the highest that a new replica may cause. The gaps keep replicas from moving back and forth.
 */
#define LEVEL_AMPLE 0.60    /* for a copy that shares a zone because its own zone is lost */
#define LEVEL_USUAL 0.80    /* so the data can still grow by a quarter */
#define LEVEL_DRAIN 0.90    /* an operator has asked for it */
#define LEVEL_RELIEVED 0.85 /* no more replicas leave a full node */
#define LEVEL_FULL 0.95     /* they begin to leave */

/* Why a node is to get a replica, which decides the level that it may reach. */
enum copy_reason {
    COPY_TO_REPAIR, /* also for the child of a split */
    COPY_FOR_LOST_ZONE,
    COPY_TO_DRAIN,
    COPY_TO_BALANCE,
    COPY_TO_RELIEVE
};

struct planner_copy {
    enum copy_reason reason;
    uint8_t role;
    uint32_t from;            /* the node whose replica it replaces, or 0 */
    struct partition *origin; /* the element of map->partitions that has the data */
    uint64_t bytes;
};

/* The moves in progress. The arrays are by place in map->nodes. */
struct planner_moves {
    uint32_t count;
    bool may_begin; /* the whole cluster has room for another */
    uint16_t sent[SKEIN_PARTITION_NODES_MAX], received[SKEIN_PARTITION_NODES_MAX];
};

struct planner_room {
    uint64_t leaving_bytes[SKEIN_PARTITION_NODES_MAX]; /* the part of the next that moves away */
    uint64_t listed_bytes[SKEIN_PARTITION_NODES_MAX];  /* of the measured partitions on a node */
    uint64_t held_bytes_max;
    double total_bytes; /* one copy of all data, if the unmeasured partitions are like the others */
    struct planner_fill {
        double level;
        uint64_t bytes;
    } median; /* of the node with the median level */
    bool has_lost_zone;
    uint16_t percents[2]; /* the highest that is reported, by is_on_disk */
    bool divides;         /* on every node that is up */
    bool takes_siblings;  /* every node can read a map that has a split into several parts */
};

struct planner_lacks {
    struct partition_lack last;      /* that planner_fits has found */
    struct partition_lack blocking;  /* of a step that is not optional */
    struct partition_lack relieving; /* of a move away from a node that refuses writes */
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
    struct planner_moves moves;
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

static inline bool
is_splitting(const struct partition_map *map, const struct partition *partition)
{
    return map->split.pending && map->split.parent == partition->id;
}

/* Such a node is likely to return. A dead one does not count, because it may stay listed for long.
 */
static inline bool
has_silent_holder(const struct planner *p, const struct partition *partition)
{
    for (uint32_t i = 0; p->health && i < partition->holder_count; i++)
        if (p->health[place_of(p, partition->holders[i].node)] == PARTITION_SILENT)
            return true;
    return false;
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
/* planner_zone_mates - how many holders of @role, apart from node @except, are in the zone of the
 * node at @place. */
uint32_t planner_zone_mates(const struct planner *p, const struct partition *partition,
                            uint8_t role, uint32_t place, uint32_t except);
/* planner_best_node - the place of the best node for a new replica that replaces the one on node
 * @from, which may be 0; -1 if there is none. */
int planner_best_node(const struct planner *p, struct partition *partition, uint8_t role,
                      uint32_t from, enum copy_reason reason);
/* planner_best_node_for - the same for any @copy, as for the child of a split. */
int planner_best_node_for(const struct planner *p, struct partition *partition,
                          struct planner_copy copy);
void planner_replace_holder(const struct partition_map *map, struct partition *partition,
                            struct partition_holder *holder, uint32_t to);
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
/* planner_takes - the same, but a node that gains the data must also keep room for its clients. */
bool planner_takes(const struct planner *p, uint32_t place, const struct planner_copy *copy);
/* planner_repair_reason - for replacing the replica on node @from, or with 0 for a missing one. */
enum copy_reason planner_repair_reason(const struct planner *p, uint32_t from);
/* planner_has_room_for - whether the partition's own nodes, and all whose room is unknown, could
 * take it twice more, since its log and checkpoint grow too. */
bool planner_has_room_for(const struct planner *p, const struct partition *partition);
/* planner_level_without - the node's level once its leaving replicas and @bytes more have gone. */
double planner_level_without(const struct planner *p, uint32_t place, uint64_t bytes);
/* planner_refuses_writes - whether the node has no room left for its clients. */
bool planner_refuses_writes(const struct planner *p, uint32_t place);

/* planner_bytes_to_move - about what the moves that run or are due still send. */
uint64_t planner_bytes_to_move(const struct planner *p);

/* Whether copies cost anything. */
static inline bool
planner_has_data(const struct planner *p)
{
    return p->room.held_bytes_max >= PARTITION_SMALL_BYTES;
}

/* ---- plan_moves.c ---- */
void planner_count_moves(struct planner *p);
/* planner_newcomer - the holder that a move is adding, or NULL. */
const struct partition_holder *planner_newcomer(const struct partition *partition);
/* planner_may_send - whether a copy of @partition to the node at @place may begin now. */
bool planner_may_send(const struct planner *p, const struct partition *partition, uint32_t place);

/* ---- plan_relief.c ---- */
/* planner_relieve - begin a move away from a full node. **Returns** whether it has. */
bool planner_relieve(const struct planner *p);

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
