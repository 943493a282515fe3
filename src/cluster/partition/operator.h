/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_OPERATOR_H
#define PARTITION_OPERATOR_H

#include "cluster/partition/report/replica_reports.h"
#include "replica/membership/member_change.h"

/*
 * What an operator sees of a cluster with hash slots, and asks of it. The RESP port and the
 * management API both use this. Everything runs on shard 0, and @shard may be NULL on a node that
 * runs without partitions.
 */

/* ---- map_status.c ---- */

/* A partition that owns keys. */
struct partition_summary {
    uint32_t id, first_slot, last_slot;
    uint32_t leader; /* 0 if it has not answered */
    /* stable, splitting, moving, recovering, dropping, root while the root has its keys, or
     * catching-up while it has a leader and a replica on a node that is up is not current, or
     * does not vote yet */
    const char *state;
    uint32_t holder_count;
    struct partition_holder holders[PARTITION_HOLDERS_MAX];
};

struct partition_node_summary {
    uint32_t node;
    bool is_member, is_up;
    /* active, draining, drained, removed, witness, or attached until its first start */
    const char *state;
    char address[REPLICA_PLACE_BYTES], zone[SKEIN_PARTITION_ZONE_BYTES];
    char client[REPLICA_PLACE_BYTES];     /* "host:port"; empty if it is unknown */
    char client_host[REPLICA_HOST_BYTES]; /* without brackets */
    uint16_t client_port;
    uint32_t slot_count, replica_count, leader_count;
};

struct partition_map_status {
    uint32_t node;  /* this one */
    uint32_t epoch; /* 0 if the cluster is not partitioned; the lists are then empty */
    bool current;   /* the root has confirmed that there is no newer map */
    bool settled;   /* nothing moves or splits, and no replica is catching up */
    struct skein_partition_policy policy;
    struct partition_split split;
    uint32_t count, node_count;
    struct partition_summary *partitions;   /* by slot */
    struct partition_node_summary *nodes;   /* by number */
    struct replica_reports replica_reports; /* with PARTITION_ASK_REPLICAS; also without a map */
    uint32_t best_node; /* of a single partition: whose replica a recovery would use; 0: none */
};

enum partition_map_status_flag {
    PARTITION_ASK_ROOT = 1,    /* for the newest map; this node's copy is used if that fails */
    PARTITION_ASK_LEADERS = 2, /* otherwise the leaders are this node's best guesses */
    PARTITION_ASK_REPLICAS = 4
};

/* partition_map_status - with any flag it suspends, for a second or two at most. **Ownership**:
 * partition_map_status_deinit. */
void partition_map_status(struct partition_shard *shard, unsigned flags,
                          struct partition_map_status *out);
/* partition_map_status_fully - partition_map_status with all flags. @partition is as for
 * replica_reports_collect.
 */
void partition_map_status_fully(struct partition_shard *shard, uint32_t partition,
                                struct partition_map_status *out);
void partition_map_status_deinit(struct partition_map_status *map_status);

/* partition_map_status_node - NULL if the map does not list @node. */
static inline struct partition_node_summary *
partition_map_status_node(const struct partition_map_status *map_status, uint32_t node)
{
    for (uint32_t i = 0; i < map_status->node_count; i++)
        if (map_status->nodes[i].node == node)
            return &map_status->nodes[i];
    return NULL;
}

/* ---- change.c, operator.c ---- */

#define PARTITION_BEST UINT32_MAX
#define PARTITION_UNCHANGED (-1)
#define PARTITION_RATE_MAX (INT64_C(1) << 40)

enum partition_order_kind {
    PARTITION_ORDER_REBALANCE,
    PARTITION_ORDER_DRAIN,
    PARTITION_ORDER_UNDRAIN,
    PARTITION_ORDER_SPLIT,
    PARTITION_ORDER_MOVE,
    PARTITION_ORDER_ATTACH,
    PARTITION_ORDER_DETACH,
    /* `partition` continues from its replica on `peer`, which may be PARTITION_BEST, or empty if
     * that is 0. */
    PARTITION_ORDER_RECOVER,
    /* Only skein/partition.h gives these. */
    PARTITION_ORDER_FORGET,
    PARTITION_ORDER_POLICY,
    PARTITION_ORDER_EVEN_OUT /* rebalance by the policy as it is */
};

struct partition_order {
    enum partition_order_kind kind;
    struct replica_peer peer; /* the node concerned; only ATTACH needs more than its number */
    uint32_t partition;
    const struct partition_bound *at; /* SPLIT: where the new partition starts; NULL: the middle */
    uint32_t to;                      /* MOVE */
    /* REBALANCE: fields of the policy, or PARTITION_UNCHANGED. */
    int64_t partitions, replicas, read_replicas, bytes_per_second, moves;
    bool force; /* REBALANCE: partition the cluster even if that costs its redundancy */
    const struct skein_partition_policy *policy; /* POLICY */
};

/* partition_change - store the change in the map, which it creates if need be; the cluster then
 * executes it. It takes any scheme, runs on any shard, and suspends. **Returns** 0, or with
 * @out_why -SKEIN_EREFUSED or as partition_update. */
int partition_change(struct partition_shard *shard, const struct partition_order *order,
                     uint64_t deadline_ns, char out_why[512]) SKEIN_MUST_CHECK;
/* partition_order - the same with a short deadline, and only REBALANCE creates a map. */
int partition_order(struct partition_shard *shard, const struct partition_order *order,
                    uint64_t deadline_ns, char out_why[512]) SKEIN_MUST_CHECK;

/* partition_steer_leaders - store partition_plan_leader in the map, if there is one. Suspends.
 * **Returns** the number of partitions whose leader is to change; -SKEIN_EREFUSED if @node is to
 * lead and is down; or as partition_update. */
int partition_steer_leaders(struct partition_shard *shard, uint32_t node, bool leads,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* partition_cannot_dial - whether all attempts to connect to @node have failed for some seconds. */
bool partition_cannot_dial(struct partition_shard *shard, uint32_t node);

/* partition_check_members - before a change of the root's members. Suspends. **Returns** 0; with
 * @out_why, -SKEIN_EINVALID if it names a data node, or -SKEIN_EREFUSED if it removes a node that a
 * partition needs while another replica is empty, or demotes one whose votes nobody can take. */
int partition_check_members(struct partition_shard *shard, const struct replica_change *change,
                            char out_why[512]) SKEIN_MUST_CHECK;

/* ---- reserve.c; all of these suspend ---- */

#define PARTITION_RESERVE_S_DEFAULT 600
#define PARTITION_RESERVE_S_MAX 604800

/* partition_can_stop - whether every Raft group would serve if @node stopped now (redundancy.h).
 * **Returns** 0; with @out_why, -SKEIN_EREFUSED, -SKEIN_ENOTFOUND for an unknown node, or
 * -SKEIN_ENOLEADER. */
int partition_can_stop(struct partition_shard *shard, uint32_t node,
                       char out_why[512]) SKEIN_MUST_CHECK;
/* partition_reserve_stop - the same on a member. After a yes, every guard counts @node as lost
 * until it has restarted and caught up, or for @valid_s seconds. Beside older nodes it only asks,
 * and @out_why then says why nothing is reserved. @is_exclusive refuses a node that is reserved. */
int partition_reserve_stop(struct partition_shard *shard, uint32_t node, uint32_t valid_s,
                           bool is_exclusive, bool *out_is_reserved,
                           char out_why[512]) SKEIN_MUST_CHECK;
/* partition_release_stop - on a member, end the reservations of @node. **Returns** 0; with
 * @out_why, -SKEIN_ENOTFOUND if it has none; as control_update. */
int partition_release_stop(struct partition_shard *shard, uint32_t node,
                           char out_why[512]) SKEIN_MUST_CHECK;

#endif
