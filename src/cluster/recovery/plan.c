/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/recovery/plan.h"

#include "base/mem.h"
#include "peer/link.h"

enum kind { ANY, FULL, WITNESS };

/* The zone of a dead voter does not count. */
static int
choose(const struct plan_node *nodes, size_t count, uint32_t voter_count, enum kind kind)
{
    struct placement *placements = mem_alloc(count * sizeof placements[0]);
    for (size_t i = 0; i < count; i++) {
        placements[i] = nodes[i].placement;
        placements[i].votes &= !nodes[i].is_dead;
        placements[i].eligible &=
            !nodes[i].is_dead && (kind == ANY || placements[i].witness == (kind == WITNESS));
    }
    int chosen = placement_choose(placements, count, voter_count);
    mem_free(placements);
    return chosen;
}

/* A witness can take only a witness's place, or the cluster would lose a copy of its data. There it
 * goes first, so that a full spare is left for a full member. */
static int
choose_successor(const struct plan_node *nodes, size_t count, uint32_t voter_count, size_t dead)
{
    int chosen = nodes[dead].placement.witness ? choose(nodes, count, voter_count, WITNESS) : -1;
    return chosen >= 0 ? chosen : choose(nodes, count, voter_count, FULL);
}

struct plan
plan_next(const struct plan_node *nodes, size_t count, uint32_t voter_count)
{
    uint32_t members = 0, voters = 0, witnesses = 0;
    int chosen;
    for (size_t i = 0; i < count; i++) {
        members += nodes[i].is_member;
        voters += nodes[i].placement.votes;
        witnesses += nodes[i].placement.votes && nodes[i].placement.witness;
    }
    for (size_t i = 0; i < count; i++) {
        /* Witnesses must remain a minority. */
        bool is_surplus =
            voters > voter_count && (nodes[i].placement.witness || 2 * witnesses + 1 < voters);
        if (nodes[i].is_dead && (!nodes[i].placement.votes || is_surplus))
            return (struct plan){PLAN_REMOVE, i};
    }
    for (size_t i = 0; i < count; i++)
        if (nodes[i].is_dead && (chosen = choose_successor(nodes, count, voter_count, i)) >= 0)
            return (struct plan){PLAN_REPLACE, i, (size_t)chosen};
    if (voters < voter_count && (chosen = choose(nodes, count, voter_count, ANY)) >= 0)
        return (struct plan){PLAN_ADD_VOTER, 0, (size_t)chosen};
    /* One place stays free, because a replacement joins before the dead voter goes. */
    for (size_t i = 0; i < count && members + 1 < REPLICA_NODES_MAX; i++)
        if (!nodes[i].is_member && nodes[i].wants_data && nodes[i].placement.eligible &&
            !nodes[i].placement.witness)
            return (struct plan){PLAN_ADD_LEARNER, 0, i};
    return (struct plan){PLAN_NOTHING};
}
