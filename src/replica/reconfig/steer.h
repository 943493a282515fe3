/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STEER_H
#define REPLICA_STEER_H

#include "raft/raft.h"
#include "replica/membership/roster.h"

/*
 * Membership control for code that chooses the members of a Raft group itself, as the partition map
 * does. An operator's changes go through member_change.h, which checks them.
 *
 * Everything runs on the replica's shard and does not suspend. Results are as of the last applied
 * entry, and are borrowed until the caller suspends.
 */

struct replica;

const struct raft_config *replica_config(const struct replica *replica);
/* replica_roster - the members with their addresses. */
const struct roster *replica_roster(const struct replica *replica);

struct replica_assignment {
    uint8_t roles; /* Bits of enum raft_member; 0 if no replica of the node is a member. */
    uint8_t rank;  /* the election rank that the node last reported */
    bool is_witness;
    bool is_leaving; /* the change in flight removes it */
    bool answers;    /* it was heard within an election timeout, or is this node */
};
struct replica_assignment replica_assignment(const struct replica *replica, uint32_t node);

/* replica_hears - whether this node is connected to @node, and has heard it in the last 3 s. */
bool replica_hears(const struct replica *replica, uint32_t node);
/*
 * replica_future_voters - on the leader, list the nodes that will be voters once the running change
 * of members has finished.
 * **Returns** their number, or 0 if no change runs.
 */
uint32_t replica_future_voters(const struct replica *replica,
                               uint16_t out_nodes[REPLICA_NODES_MAX]);

/* The members that a Raft group is to have. */
struct replica_goal {
    struct roster roster;
    uint8_t roles[REPLICA_NODES_MAX]; /* RAFT_VOTER or RAFT_LEARNER, parallel to roster.peers */
};

enum replica_goal_state {
    REPLICA_GOAL_OPEN, /* not reached, and no change toward it is running */
    /* A change toward the goal is running, or a joint configuration must be left first. */
    REPLICA_GOAL_PENDING,
    REPLICA_GOAL_REACHED
};
enum replica_goal_state replica_goal_state(const struct replica *replica,
                                           const struct replica_goal *goal);
/* replica_goal_begin - on the leader, begin a change of members toward @goal, whose state must be
 * REPLICA_GOAL_OPEN. It replaces any running change. */
void replica_goal_begin(struct replica *replica, const struct replica_goal *goal);

/* replica_introduce - if the replica has long been without a leader, also connect to @nodes. */
void replica_introduce(struct replica *replica, const struct roster *nodes);

/* replica_watch_leader - if the Raft group sleeps, wake it, so that a leader that is gone is
 * replaced. */
void replica_watch_leader(struct replica *replica);

/* replica_add_contacts - add @nodes to the peers in the options, or update their keys. It is only
 * for a joining replica, whose initial list may lack the current leader. */
void replica_add_contacts(struct replica *replica, const struct roster *nodes);

/* How fast new members are brought up to date. A rate of 0 means no limit. */
struct replica_pace {
    uint64_t snapshot_bytes_per_second;
    uint32_t learner_bytes_per_tick; /* see raft_pace_learners for both learner limits */
    uint64_t learner_bytes_max;
    /* Replicas that share this clock also share the rate, even across shards. The clock must start
     * at 0. The pointer may be NULL. */
    _Atomic uint64_t *shared_clock_ns;
};
void replica_pace(struct replica *replica, struct replica_pace pace);

#endif
