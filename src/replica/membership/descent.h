/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_DESCENT_H
#define REPLICA_DESCENT_H

#include "replica/membership/cluster_id.h"

/*
 * What a node does when it meets another cluster of the same name. The decision is a pure function
 * and reads no clock (docs/design/membership.md).
 *
 * Invariants:
 * - A cluster never yields to its own ancestor, or to a copy of itself.
 * - Of two clusters that meet, at most one yields.
 * - No verdict deletes data.
 */

enum descent_relation {
    DESCENT_UNRELATED, /* also for siblings, such as two recoveries of one cluster */
    DESCENT_SUCCESSOR, /* the other cluster has replaced ours */
    DESCENT_ANCESTOR,  /* ours has replaced the other */
    DESCENT_ORIGINAL,  /* ours is a copy of the other */
    DESCENT_COPY,      /* the other is a copy of ours */
};

/* descent_relation - what @other is to @own, by their ids. */
enum descent_relation descent_relation(const uint8_t own[CLUSTER_ID_BYTES],
                                       const uint8_t other[CLUSTER_ID_BYTES]);

struct descent_meeting {
    enum descent_relation relation;
    /* The successor comes from a recovery, but our cluster has never lacked its majority since it
     * last heard from the recovered node. That recovery may be a mistake, or a trial on a copy. */
    bool has_kept_majority;
    bool is_alone;          /* our cluster has only ever had this node */
    bool is_unused;         /* as far as this node knows, it has never had a leader or any data */
    bool other_serves;      /* the other cluster has a leader */
    bool other_has_members; /* it has more than one node */
    bool other_lists_us;    /* its node has addressed this node as a member */
    bool we_list_other;
    bool has_higher_number; /* than the other's node */
};

enum descent_verdict {
    DESCENT_STAY,      /* the other cluster must stop, or serves nothing */
    DESCENT_YIELD,     /* our cluster stops, and keeps its data */
    DESCENT_UNDECIDED, /* both go on, and the operator must choose */
};

enum descent_verdict descent_judge(struct descent_meeting meeting);

#endif
