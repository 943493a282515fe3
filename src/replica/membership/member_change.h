/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_MEMBERS_H
#define REPLICA_MEMBERS_H

#include "raft/raft.h"
#include "peer/link.h"
#include "replica/membership/peers.h"

/* Membership changes (docs/design/membership.md). A change is given to the leader and
 * names the target membership. The leader then proposes one configuration entry at a time until the
 * target is reached (reconfig/member_change.c). If the leader is lost, repeat the request on the
 * next leader, which continues where the first stopped. */

struct replica;

enum replica_change_kind {
    REPLICA_ADD,         /* the nodes become voters; new nodes catch up as learners first */
    REPLICA_ADD_LEARNER, /* the new nodes become permanent learners */
    REPLICA_REMOVE,
    REPLICA_PROMOTE, /* learners become voters, when they have caught up */
    REPLICA_DEMOTE,  /* voters become learners */
    REPLICA_REPLACE, /* the second node takes the place of the first one */
    REPLICA_SET,     /* the nodes become the voters, and all other members are removed */
    REPLICA_MOVE     /* members get new addresses, possibly each other's */
};

struct replica_change {
    enum replica_change_kind kind;
    struct replica_peer peers[REPLICA_NODES_MAX]; /* only added and moved nodes need addresses */
    uint32_t peer_count;
    bool force; /* proceed even if the cluster may lose its quorum */
    /* The caller replaces members that stay away, so it may remove all that one of them knows. */
    bool replaces_absent;
};

/*
 * replica_change_begin - start a change. @out_id identifies it in the status. Only one change runs
 * at a time, but a new one replaces a change that has made no progress for 5 s.
 * **Returns** 0, also if there is nothing to do; or with a message in @out_why:
 *   -SKEIN_ENOTLEADER  this node is not the leader, or has not yet committed in its term
 *   -SKEIN_EBUSY       another change is running
 *   -SKEIN_ENOTFOUND   a named node is not a member
 *   -SKEIN_EINVALID    the change is impossible
 *   -SKEIN_EREFUSED    it might cost the quorum, or lock a member out; `force` overrides this
 */
int replica_change_begin(struct replica *replica, const struct replica_change *change,
                         uint64_t *out_id, char out_why[512]) SKEIN_MUST_CHECK;

enum replica_change_state {
    REPLICA_CHANGE_NONE,
    REPLICA_CHANGE_RUNNING,
    REPLICA_CHANGE_DONE,
    REPLICA_CHANGE_FAILED
};
const char *replica_change_state_name(enum replica_change_state state);

/* The last change that was begun on this node since it started, or of which it has heard since. */
struct replica_change_status {
    uint64_t id;
    enum replica_change_state state;
    int failure;    /* if FAILED; after -SKEIN_ENOTLEADER, repeat it on the next leader */
    char note[256]; /* what it waits for, or why it failed */
};
void replica_change_status(const struct replica *replica, struct replica_change_status *out_status);

/* replica_ask_before_removal - as the leader, postpone an unforced removal of a node that answers
 * until @may_remove agrees. It is called on each tick, must not suspend, and may be NULL. */
void replica_ask_before_removal(struct replica *replica,
                                bool (*may_remove)(void *arg, uint32_t node), void *arg);

/* replica_transfer - hand leadership to @node; 0: to the voter that is best up to date. Given up
 * after an election timeout. **Returns** 0: begun; -SKEIN_ENOTLEADER; -SKEIN_EINVALID with
 * @out_why. */
int replica_transfer(struct replica *replica, uint32_t node, char out_why[512]) SKEIN_MUST_CHECK;

/* A member as this node sees it. */
struct replica_member {
    uint32_t node;
    uint64_t raft_id; /* 0 if the node is in the roster but not in the Raft configuration */
    uint8_t roles;    /* of enum raft_member */
    struct skein_addr addr;
    char place[REPLICA_PLACE_BYTES]; /* as text: the host name if it has one, else the address */
    struct skein_public_key key;     /* all zero: none is recorded */
    bool answers;                    /* heard within an election timeout; on the leader */
    uint64_t match;
    enum raft_progress_state state; /* set only on the leader */
};
/* replica_members - list the members in the order of their numbers. **Returns** their count. */
uint32_t replica_members(const struct replica *replica,
                         struct replica_member out_members[RAFT_MEMBERS_MAX]);

#endif
