/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_MAP_H
#define PARTITION_MAP_H

#include "base/wire.h"
#include "replica/membership/peers.h"
#include "skein/partition.h"

/*
 * The partition map: which partition owns which keys, and which nodes hold it
 * (docs/design/partitions.md). Everything here is pure.
 *
 * A scheme turns a key into a position, and a partition owns the positions from its start up to the
 * next partition's. Partitions below home_count are the Raft groups of the root, the cluster that
 * also stores the map. Every other partition is a Raft cluster with members of its own.
 */

#define PARTITION_HOLDERS_MAX REPLICA_NODES_MAX
#define PARTITION_MAP_BYTES_MAX (256u << 10)
#define PARTITION_SLOT_SHIFT 50
#define PARTITION_SPLIT_CHILDREN_MAX 16u

/* Positions compare as byte strings. Those of the hashed schemes are 8 bytes, big-endian. */
struct partition_bound {
    uint8_t count;
    uint8_t data[SKEIN_PARTITION_BOUND_BYTES];
};

struct skein_partition_range {
    enum skein_partition_scheme scheme;
    struct partition_bound start, end;
    bool endless;
};

enum partition_role { PARTITION_VOTER, PARTITION_LEARNER, PARTITION_LEAVING };

/* A node that has or may have a replica. Only a recovery takes it back from LEAVING. */
struct partition_holder {
    uint16_t node;
    uint8_t role;
    uint32_t since;  /* the epoch at which it was added, which names its directory */
    bool is_demoted; /* the present move takes this learner's vote; at most one in a partition */
};

/* partition_holder_may_vote - whether Raft may count it as a voter now. */
static inline bool
partition_holder_may_vote(const struct partition_holder *holder)
{
    return holder->role != PARTITION_LEARNER || holder->is_demoted;
}

struct partition {
    uint32_t id;
    uint32_t generation; /* rises whenever its range may have changed (replica/fence.h) */
    uint16_t lane;       /* modulo a node's shard count: the shard that runs it */
    bool moving;         /* its Raft members are not yet the holders that are wanted */
    bool pruning;        /* it still has data outside its range */
    bool recovering;     /* it lost its majority, and restarts from its first holder; also moving */
    bool starts_empty;   /* that recovery must not fall back on an unlisted directory */
    struct partition_bound start;
    uint8_t holder_count;                                   /* 0 for a group of the root */
    struct partition_holder holders[PARTITION_HOLDERS_MAX]; /* the first one should lead */
};

enum partition_node_flag {
    PARTITION_NODE_ROOT = 1,     /* a member of the root */
    PARTITION_NODE_DRAINING = 2, /* its replicas are to move elsewhere */
    PARTITION_NODE_GONE = 4,     /* removed: it is refused, and listed only while it is a holder */
    PARTITION_NODE_NO_DATA = 8,  /* it offers no storage, like a witness */
    PARTITION_NODE_LEARNER = 16 /* a member without a vote in the root, which gets none elsewhere */
};

struct partition_node {
    struct replica_peer peer;
    uint8_t flags;
    uint16_t shard_count; /* 0 until it has reported */
    char zone[SKEIN_PARTITION_ZONE_BYTES];
    char client[REPLICA_PLACE_BYTES]; /* where its clients connect; may be empty */
};

/* partition_node_may_vote - whether it may be given voting replicas. */
static inline bool
partition_node_may_vote(const struct partition_node *node)
{
    return (node->flags & ~PARTITION_NODE_ROOT) == 0;
}

/* At most one split is in progress. */
struct partition_split {
    bool pending;
    bool begun; /* claimed by the source replica, which aborts if it finds this set */
    uint32_t parent;
    /* Its first holder also has the source replica of the parent, and performs the split. */
    struct partition child;
    /* Further children, with ascending starts and the same holders. */
    uint32_t sibling_count;
    struct partition siblings[PARTITION_SPLIT_CHILDREN_MAX - 1];
    bool is_seeding; /* the holders are writing the children's first states, so none opens yet */
};

struct partition_map {
    uint32_t refs;
    uint64_t id; /* random; tells the maps of different clusters apart */
    uint32_t epoch;
    enum skein_partition_scheme scheme;
    struct skein_partition_policy policy;
    uint32_t count_max; /* of partitions that own keys */
    bool rebalancing;
    /* An operator has chosen the leaders. Otherwise the rebalancing that follows each change of the
     * root's leader would undo that. It ends when a node starts, or at an operator's next order. */
    bool has_chosen_leaders;
    /* A learner was promoted, so partitions have more copies than the policy asks for. They stay,
     * because a demotion that needs them usually follows. It ends at an operator's next order, or
     * after a time (controller.c). */
    bool keeps_spare_copies;
    uint32_t home_count, next_id;
    struct partition_split split;
    uint32_t node_count, count;
    struct partition_node *nodes; /* by number */
    struct partition *partitions; /* by start; one that equals its successor's owns nothing */
    /* By id: where the partition was when the map was decoded. */
    uint16_t places[SKEIN_PARTITION_COUNT_MAX];
};

/* ---- scheme.c ---- */
struct partition_bound partition_position(enum skein_partition_scheme scheme, const void *key,
                                          size_t count);
struct partition_bound partition_bound_of_number(uint64_t number);
uint64_t partition_bound_number(const struct partition_bound *bound);
struct partition_bound partition_bound_of_slot(uint64_t slot);
struct partition_slots {
    uint16_t first, end; /* `end` is not included */
};
struct partition_slots partition_range_slots(struct skein_partition_range range);
int partition_bound_compare(const struct partition_bound *a, const struct partition_bound *b);

/* ---- map.c ---- */
/* partition_map_create - epoch 0, no nodes, and the positions divided among the root's groups. */
struct partition_map *partition_map_create(uint64_t id, enum skein_partition_scheme scheme,
                                           uint32_t home_count);
struct partition_map *partition_map_ref(struct partition_map *map);
/* partition_map_unref - @map may be NULL. */
void partition_map_unref(struct partition_map *map);

/* partition_has_other_voters - whether others than @node can replace its replica. */
bool partition_has_other_voters(const struct partition *partition, uint32_t node);
/* partition_map_owner - the partition that owns @position. */
struct partition *partition_map_owner(const struct partition_map *map,
                                      const struct partition_bound *position);
/* partition_map_find - also finds the child of a pending split. NULL if there is none. */
struct partition *partition_map_find(struct partition_map *map, uint32_t id);
struct partition_node *partition_map_node(const struct partition_map *map, uint32_t node);
/* partition_map_add_node - the node's entry, new if need be; NULL if the table is full. */
struct partition_node *partition_map_add_node(struct partition_map *map, uint32_t node);
/* partition_map_holds - how many partitions list @node. */
uint32_t partition_map_holds(const struct partition_map *map, uint32_t node);
/* partition_map_votes - whether any partition wants @node as a voter. */
bool partition_map_votes(const struct partition_map *map, uint32_t node);
/* partition_map_is_settled - no split, move, pruning or rebalancing is in progress. */
bool partition_map_is_settled(const struct partition_map *map);
/* partition_map_continues - whether @map can have come from @old, which has a lower epoch. It has
 * not if the root was recovered from a member that had missed a split or move. */
bool partition_map_continues(const struct partition_map *map, const struct partition_map *old);
/* partition_map_owning_count - the number of partitions that own keys. */
uint32_t partition_map_owning_count(const struct partition_map *map);

/* These three take an element of map->partitions. */
struct skein_partition_range partition_range(const struct partition_map *map,
                                             const struct partition *partition);
bool partition_is_empty(const struct partition_map *map, const struct partition *partition);
/* partition_share - its part of all positions; with key ranges, 1 / the number of partitions. */
double partition_share(const struct partition_map *map, const struct partition *partition);

static inline bool
partition_is_home(const struct partition_map *map, const struct partition *partition)
{
    return partition->id < map->home_count;
}
/* Elements by their place, for loops. What lies past the last is stale, and would look valid. */

static inline struct partition *
partition_at(const struct partition_map *map, uint32_t place)
{
    skein_assert(place < map->count);
    return &map->partitions[place];
}

static inline struct partition_node *
partition_node_at(const struct partition_map *map, uint32_t place)
{
    skein_assert(place < map->node_count);
    return &map->nodes[place];
}

static inline const struct partition_holder *
partition_holder_at(const struct partition *partition, uint32_t place)
{
    skein_assert(place < partition->holder_count);
    return &partition->holders[place];
}

/* The children of the pending split, which divide the top of its parent's range. */

static inline uint32_t
partition_child_count(const struct partition_map *map)
{
    return map->split.pending ? 1 + map->split.sibling_count : 0;
}

struct partition *partition_child_at(const struct partition_map *map, uint32_t place);
/* partition_map_child - NULL unless partition @id is one of them. */
struct partition *partition_map_child(const struct partition_map *map, uint32_t id);
/* partition_is_child - @partition may be NULL. */
bool partition_is_child(const struct partition_map *map, const struct partition *partition);
/* partition_map_add_child - begin a split of @parent, or extend it. It gives the copy of @child its
 * id and generation. */
void partition_map_add_child(struct partition_map *map, const struct partition *parent,
                             const struct partition *child);

/* partition_holder - NULL if @node is not listed. */
struct partition_holder *partition_holder(struct partition *partition, uint32_t node);

/* partition_map_commit_split, partition_map_abort_split - the two ends of a pending split. */
void partition_map_commit_split(struct partition_map *map);
void partition_map_abort_split(struct partition_map *map);

/* What a completed split adds to a generation, and what an abort or a recovery adds. The latter
 * skip the generation of a split's fence, whether or not that has been or will be written. */
enum { PARTITION_GENERATION_SPLIT = 1, PARTITION_GENERATION_SKIP = 2 };
/* partition_is_split_fence - whether one log entry that raises a generation @from @to is the fence
 * of a split. Otherwise it only catches up with aborts and recoveries. */
bool partition_is_split_fence(uint32_t from, uint32_t to);

/* ---- map_codec.c ---- */
void partition_map_encode(struct wire_writer *out, const struct partition_map *map);
/* partition_map_is_known - whether @data encodes @map or an earlier epoch of it. */
bool partition_map_is_known(const struct partition_map *map, struct bytes data);
/* partition_map_decode - any bytes. NULL if they are not a valid map. */
struct partition_map *partition_map_decode(struct bytes data);
void partition_node_encode(struct wire_writer *out, const struct partition_node *node);
bool partition_node_decode(struct wire_reader *in, struct partition_node *out_node);
/* partition_policy_objection - what is wrong with @policy, or NULL. */
const char *partition_policy_objection(const struct skein_partition_policy *policy);

#endif
