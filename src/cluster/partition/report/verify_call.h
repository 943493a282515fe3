/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_VERIFY_CALL_H
#define PARTITION_VERIFY_CALL_H

#include "cluster/partition/node.h"
#include "replica/digest.h"

/* The functions of replica/digest.h, called on the replicas of other nodes
 * (docs/design/recovery.md). Every action may be repeated. Everything runs on shard 0. */

/* These values are part of the protocol between nodes, so they must not change. */
enum verify_action {
    VERIFY_BEGIN,  /* `number` limits the bytes read per second; 0 means no limit */
    VERIFY_RESULT, /* here and in VERIFY_REPLACE, `number` is the digest's log index */
    VERIFY_FLAG_ODD,
    VERIFY_UNFLAG,
    VERIFY_REPLACE,
    VERIFY_BEGIN_RANGE, /* like VERIFY_BEGIN, for one range of the data */
    /* The rest needs REPLICA_EDITION_ROUNDS. */
    VERIFY_BEGIN_ROUND, /* like VERIFY_BEGIN_RANGE, without spared_node */
    VERIFY_GIVE_TURN,   /* like VERIFY_RESULT, with digest_give_turn */
    VERIFY_LEND,        /* digest_lend; `number` is 1 or 0 */
    VERIFY_TRANSFER,    /* if it leads, hand the leadership to the node `number` */
    VERIFY_ACTION_END
};

struct verify_request {
    enum verify_action action;
    uint32_t group; /* a Raft group of the root, or a partition */
    uint64_t number;
    uint32_t distrusted_count; /* for VERIFY_REPLACE */
    uint16_t distrusted[RAFT_MEMBERS_MAX];
    uint64_t index; /* from here on, the arguments of digest_begin_range */
    uint32_t range;
    uint16_t spared_node;
};

struct verify_reply {
    bool is_answered; /* the node has the replica, and has performed the action */
    uint64_t index;   /* the log index of the digest that was begun */
    struct digest_result result;
};

/* verify_call - send @request to at most RAFT_MEMBERS_MAX @nodes at once, and fill in a reply for
 * each. Suspends for a few seconds at most. */
void verify_call(struct partition_shard *shard, const struct verify_request *request,
                 const uint16_t *nodes, uint32_t count, struct verify_reply *out_replies);

#endif
