/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_MEMBERS_H
#define SKEIN_MEMBERS_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/replica.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Change the membership of a skein/replica.h cluster while it serves.
 *
 * You give the leader the desired result, and it takes the steps: it adds new nodes as learners,
 * waits until they have caught up, and then changes the voters, by joint consensus if more than one
 * changes.
 *
 *     rc = skein_members_change(replica, SKEIN_MEMBERS_ADD, "4=127.0.0.1:7104", false, &id, why);
 *     skein_members_status(replica, &status);    repeat until it is DONE or FAILED
 *
 * Start a new node with skein_replica_options.join, and list it and the current members in its
 * peers option. After the first change, the members and their addresses are part of the replicated
 * state, so the other nodes need no new options and no restart.
 *
 * A change fails with -SKEIN_ENOTLEADER if its leader loses leadership. Submit it again to the new
 * leader, which does only the steps that remain.
 *
 * With several Raft groups, the leader of the first group takes the change and the other groups
 * follow. Only skein_members_invite suspends on the replica's shard, but all functions do in a
 * fiber of another shard. @replica is the handle from skein_replica_open, except that
 * skein_members_transfer takes any group's handle.
 */

enum skein_members_kind {
    SKEIN_MEMBERS_ADD,         /* add voters; new nodes are learners until they catch up */
    SKEIN_MEMBERS_ADD_LEARNER, /* add nodes that get the log but do not vote */
    SKEIN_MEMBERS_REMOVE,
    SKEIN_MEMBERS_PROMOTE, /* learners become voters once they have caught up */
    SKEIN_MEMBERS_DEMOTE,  /* voters become learners */
    SKEIN_MEMBERS_REPLACE, /* the second node replaces the first */
    SKEIN_MEMBERS_SET      /* these become the voters, and all others are removed */
};

/*
 * skein_members_change - start a membership change. A removed node stops serving, and its
 * skein_replica_failure returns -SKEIN_EREMOVED. To bring it back, empty its directory and add it.
 * @nodes: node numbers, with addresses for new nodes, as in "2,4=127.0.0.1:7104".
 * @force: proceed even if the change may leave the cluster without a reachable majority.
 * @out_id: identifies the change in skein_members_status.
 * **Returns** 0 if the change has started, or with a message in @out_why:
 * - -SKEIN_ENOTLEADER: another node leads (see skein_replica_status), or this node has not yet
 *   committed in its term and you should retry.
 * - -SKEIN_EBUSY: another change is in progress.
 * - -SKEIN_ENOTFOUND: a node is not a member.
 * - -SKEIN_EINVALID: @nodes is malformed, or the change is impossible.
 * - -SKEIN_EREFUSED: the change needs @force.
 */
int skein_members_change(struct skein_replica *replica, enum skein_members_kind kind,
                         const char *nodes, bool force, uint64_t *out_id,
                         char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

enum skein_members_state {
    SKEIN_MEMBERS_NONE,
    SKEIN_MEMBERS_RUNNING,
    SKEIN_MEMBERS_DONE,
    SKEIN_MEMBERS_FAILED
};

/* The state of a membership change. */
struct skein_members_status {
    uint64_t id;
    enum skein_members_state state;
    int failure;    /* if FAILED, the cause; resubmit after -SKEIN_ENOTLEADER */
    char note[256]; /* a message: what the change waits for, or why it failed */
    uint64_t reserved[4];
};

/*
 * skein_members_status - get the last change that this node has received or heard of since it
 * started.
 */
void skein_members_status(struct skein_replica *replica, struct skein_members_status *out_status);

/* A member, as this node sees it. */
struct skein_member {
    uint32_t node;
    char addr[64];        /* "127.0.0.1:7104" */
    bool votes;           /* false for a learner, or while a lost directory is replaced */
    bool answers;         /* responded within an election timeout; known on the leader */
    uint64_t match_index; /* its log reaches at least this index; known on the leader */
    uint64_t reserved[2];
};

/*
 * skein_members_list - list the members in order of their numbers.
 * **Returns** the number of members.
 */
uint32_t skein_members_list(struct skein_replica *replica,
                            struct skein_member out_members[SKEIN_REPLICA_NODES_MAX]);

/*
 * skein_members_transfer - transfer the leadership of @replica's Raft group to @node. With 0, the
 * most up-to-date voter is chosen. The transfer is abandoned after an election timeout;
 * skein_replica_status shows the result.
 * **Returns** 0 if it has started; -SKEIN_ENOTLEADER; -SKEIN_EINVALID, with a message in @out_why,
 * if @node is not a responding voter.
 */
int skein_members_transfer(struct skein_replica *replica, uint32_t node,
                           char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

#define SKEIN_TICKET_TEXT_BYTES 4608

/*
 * skein_members_invite - make a ticket with which one new node can join, within @valid_s seconds
 * (at most 30 days). Whoever holds it can become a member, so treat it as a secret.
 * @node is NULL for the next free number, or "4", or "4=db-4:7101" to choose its address too.
 * The node becomes a voter once it has caught up, unless @learner is set.
 * It suspends for at most 30 s, until the log has recorded the node's number, so that no leader
 * chooses it for another open ticket. A cluster's first record needs every member to answer, so
 * until then name the number in @node while a member is down.
 * **Returns** 0; -SKEIN_ENOTLEADER; -SKEIN_EINVALID if the cluster has no keys or is full, or an
 * argument is wrong; an error of skein_replica_write. Each has a line in @out_why, and no ticket is
 * made then.
 */
int skein_members_invite(struct skein_replica *replica, const char *node, bool learner,
                         uint64_t valid_s, char out_ticket[SKEIN_TICKET_TEXT_BYTES],
                         char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_members_key - get the public key that the member list has for @node.
 * **Returns** 0; -SKEIN_ENOTFOUND if @node is not a member or has no key. */
int skein_members_key(struct skein_replica *replica, uint32_t node,
                      struct skein_public_key *out_key) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif
#endif
