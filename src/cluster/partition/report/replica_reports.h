/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_REPLICA_REPORTS_H
#define PARTITION_REPLICA_REPORTS_H

#include "cluster/partition/node.h"
#include "cluster/partition/report/outlook.h"
#include "disk/sync_meter.h"
#include "replica/membership/relays.h"
#include "replica/reconfig/reservations.h"

/*
 * The nodes' reports of what their replicas really hold. The map says only what the replicas should
 * hold, so status, recovery and deletion rely on these reports (docs/design/partitions.md).
 * The root's Raft groups are included, also in a cluster without a map. Everything runs on shard 0.
 *
 *   local_report.c  a node's report on itself, and its readiness
 *   local_links.c   the part of it that says which nodes it reaches
 *   replica_reports.c   asking all nodes, and what follows for a recovery
 *   redundancy.c    which nodes the cluster can do without
 */

#define REPLICA_REPORTS_ALL UINT32_MAX

/* The values are sent between nodes. */
enum replica_report_state {
    REPLICA_REPORT_UNKNOWN,    /* the node has not answered */
    REPLICA_REPORT_EMPTY,      /* the replica has none of the partition's data yet */
    REPLICA_REPORT_CLOSED,     /* its directory is listed, but is not open, as during a recovery */
    REPLICA_REPORT_LEADERLESS, /* the replica knows no leader, so it cannot tell what it lacks */
    REPLICA_REPORT_BEHIND,     /* the replica has a leader, but has not caught up */
    REPLICA_REPORT_CURRENT,    /* it has applied all writes acknowledged before it was asked */
    REPLICA_REPORT_UNLISTED, /* the map no longer lists it; it is kept until others have its data */
    REPLICA_REPORT_QUARANTINED,
    REPLICA_REPORT_STATE_END
};

static inline const char *
replica_report_state_name(enum replica_report_state state)
{
    static const char *const names[REPLICA_REPORT_STATE_END] = {
        "unknown", "empty", "closed", "leaderless", "behind", "current", "unlisted", "quarantined"};
    return names[state];
}

struct replica_report {
    uint32_t partition, node, since;
    enum replica_report_state state;
    bool is_root;       /* `partition` is a Raft group of the root */
    bool has_other_map; /* the root's map does not list the replica, but its node's map does */
    bool is_moving;     /* its partition is changing its members */
    bool will_vote;     /* the replica will be a voter once its partition has moved */
    uint64_t lineage;   /* from the Raft cluster's id, which a recovery changes; 0: unknown */
    uint64_t last_term, last_index, commit_index, applied_index; /* 0: unknown or none */
    int64_t key_count;                                           /* -1: unknown */
    int64_t lag_entries;                                         /* -1: unknown */
    uint64_t proven_ns; /* as in struct currency; known only on its own node */
    /* The Raft members as of its last applied entry, with bits of enum raft_member. */
    uint8_t member_count;
    struct replica_report_member {
        uint16_t node;
        uint8_t roles;
    } members[RAFT_MEMBERS_MAX];
};

/* Whether the map or the root's member list expects this replica. */
static inline bool
replica_report_is_listed(const struct replica_report *replica_report)
{
    return replica_report->state < REPLICA_REPORT_UNLISTED;
}

/*
 * The facts other than the replicas' states that decide whether a Raft group is available. The
 * context is empty if reports were collected for only one partition.
 */
struct replica_context {
    struct replica_cut {
        uint16_t from, to; /* `from` cannot reach `to` */
        /* The cut is in the root's link, not in the partitions' own connections. */
        bool is_root;
        /* If relay_count is not 0, the link works, but is cut once all these relaying nodes are
         * lost. */
        uint8_t relay_count;
        uint16_t relays[REPLICA_RELAYS_MAX];
    } * cuts;
    size_t cut_count, cut_capacity;
    struct reservations reservations;
    struct partition_split split;
    struct partition_outlook outlook;
    bool has_leader; /* the root's leader has reported, and has passed a read barrier */
    /* The voters that every Raft group of the root is to have. */
    uint32_t future_count;
    uint16_t future_voters[REPLICA_NODES_MAX];
};

/* Ordered by partition, and then by node. */
struct replica_reports {
    struct replica_report *list;
    size_t count, capacity;
    struct replica_context *context; /* NULL unless the reports were collected from the nodes */
    /* A node that is up but has failed to report, and so may have the best replica; 0: none. */
    uint32_t failed_node;
};
static inline struct replica_report *
replica_reports_at(const struct replica_reports *replica_reports, size_t place)
{
    skein_assert(place < replica_reports->count);
    return &replica_reports->list[place];
}

void replica_reports_deinit(struct replica_reports *replica_reports);
/*
 * replica_reports_add - append a report whose figures are unknown. The pointer is valid until the
 * next report is added.
 */
struct replica_report *replica_reports_add(struct replica_reports *replica_reports,
                                           uint32_t partition, uint32_t node);
/*
 * replica_reports_group - return the reports of one Raft group, starting at index @first. The
 * result borrows from @all.
 */
struct replica_reports replica_reports_group(const struct replica_reports *all, size_t first);
/* replica_report_note_members - fill in the applied index of @replica, and its members. */
void replica_report_note_members(struct replica_report *report, const struct replica *replica);
/* replica_report_votes - whether the replica is a voter according to its own report. */
bool replica_report_votes(const struct replica_report *report);

/*
 * replica_reports_collect - ask the nodes for their replicas of @partition, or for
 * REPLICA_REPORTS_ALL. There is an element for every expected replica, and one for each directory
 * that is kept unlisted. The logs of closed directories are read only for a single partition. @map
 * is NULL if the cluster has none. Suspends for up to about one second, or three seconds for a
 * single partition. **Ownership**: replica_reports_deinit.
 */
void replica_reports_collect(struct partition_shard *shard, struct partition_map *map,
                             uint32_t partition, struct replica_reports *out);

/* replica_reports_discount_removed - set the replicas of a member that the root has removed to
 * REPLICA_REPORT_UNKNOWN. Such a node still answers, and @map still lists it, but it is about to
 * exit. @replica_reports must cover all partitions. */
void replica_reports_discount_removed(struct replica_reports *replica_reports,
                                      const struct partition_map *map);

/*
 * replica_report_awaits_vote - whether the replica's own report shows that it is still being
 * admitted. That is so if its node's former disk is still a member, if the members are changing, or
 * if @should_vote is set and the replica does not vote yet.
 */
bool replica_report_awaits_vote(const struct replica_report *replica_report, bool should_vote);

/* replica_reports_better - whether a recovery should prefer @a to @b, which may be NULL. */
bool replica_reports_better(const struct replica_report *a, const struct replica_report *b);
/* replica_reports_best - the replica that a recovery would use on @node, or with 0 the best on any
 * node. NULL if none has data. @replica_reports are those of one partition. */
const struct replica_report *replica_reports_best(const struct replica_reports *replica_reports,
                                                  uint32_t node);

/* replica_reports_listed_on - the first expected replica on @node, or NULL. */
const struct replica_report *replica_reports_listed_on(const struct replica_reports *reports,
                                                       uint32_t node);
/* replica_reports_reference - the members of @group, as its most advanced replica knows them. If
 * none has reported, all listed replicas are assumed to vote. */
struct replica_report replica_reports_reference(const struct replica_reports *group);
/* replica_report_disk_count - how often @report lists @node as a member: twice while its new disk
 * takes the place of the former one. */
uint32_t replica_report_disk_count(const struct replica_report *report, uint32_t node);

/* partition_is_ready - whether each of this node's replicas has caught up since it was opened.
 * Replicas that a move or split is still adding or removing do not count. Suspends briefly. */
bool partition_is_ready(struct partition_shard *shard, char out_why[256]);

/*
 * This node's non-voting replicas: its read replicas, or all its replicas if the node is a learner.
 */
struct partition_copies {
    bool exist;
    uint64_t proven_ns; /* they have every write acknowledged before this time; 0 if unknown */
    uint64_t next_ns;
};
/*
 * partition_measure_copies - record which read barriers have passed on the non-voting replicas, and
 * begin the next barriers. Call it every second. It uses only this node's monotonic clock. Suspends
 * briefly.
 */
void partition_measure_copies(struct partition_shard *shard, struct partition_copies *copies);

struct partition_disk_state {
    uint64_t stall_ns;      /* the longest replica_disk_stall_ns */
    int checkpoint_failure; /* the checkpoint error of any replica, or 0 */
    bool is_damaged;        /* a replica waits for a peer's state in place of a damaged table */
    struct sync_speed sync; /* the sync speed of the slowest log */
};
/* partition_disk_state_add - add what @replica says about the disk now. */
void partition_disk_state_add(struct partition_disk_state *disk, const struct replica *replica);
/* partition_disk_state - the state of the disk as partition_is_ready last found it. */
struct partition_disk_state partition_disk_state(const struct partition_shard *shard);

#endif
