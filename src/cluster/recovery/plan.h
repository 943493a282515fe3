/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_PLAN_H
#define CLUSTER_PLAN_H

#include "cluster/gossip/formation/placement.h"

/* The next membership change of automatic recovery, as a pure function. */

/* A Raft member, or a spare node that gossip knows. */
struct plan_node {
    struct placement placement; /* `eligible`: it is healthy and offers itself as a voter */
    bool is_member;
    bool is_dead;    /* a member that is gone, and is to be replaced */
    bool wants_data; /* a spare that asks to be a learner */
};

struct plan {
    enum { PLAN_NOTHING, PLAN_REMOVE, PLAN_REPLACE, PLAN_ADD_VOTER, PLAN_ADD_LEARNER } action;
    size_t old, new; /* indexes; REMOVE has only the first, and the two ADDs only the second */
};

/* plan_next - the number of voters never falls below @voter_count by a plan. */
struct plan plan_next(const struct plan_node *nodes, size_t count, uint32_t voter_count);

#endif
