/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/reconfig.h"

#include <inttypes.h>
#include <stdio.h>

#include "replica/fence.h"
#include "replica/membership/indexes.h"
#include "replica/reconfig/guard.h"
#include "replica/reconfig/join_wait.h"
#include "replica/reconfig/members.h"
#include "replica/replica.h"
#include "replica/state/reach.h"

/* A learner that dials the leader keeps up even if nobody can dial it. As a voter, it would be
 * unable to reach another node of its kind. */
static bool
is_unreachable(const struct replica *first, const struct replica_peer *peer, char out_why[512])
{
    char place[REPLICA_PLACE_BYTES];
    if (!members_answers(first, peer->node))
        snprintf(out_why, 512, "it does not answer; start it, or run skein cluster remove %u",
                 peer->node);
    else if (reach_dialling(first->host, peer->node) != REACH_UNDIALLED)
        return false;
    else if (peer->addr.port == 0)
        snprintf(out_why, 512, "the leader cannot dial it; give both nodes the same --relay");
    else
        snprintf(
            out_why, 512,
            "the leader cannot dial it at %s; open that port, give the nodes a --relay, or run "
            "skein cluster remove %u",
            replica_place_format(peer, place), peer->node);
    return true;
}

static bool
is_behind(struct replica *first, uint32_t place, uint64_t id, char out_why[512])
{
    struct raft_status status;
    raft_status(first->raft, &status);
    const struct raft_peer_status *peer = raft_status_peer(&status, id);
    /* A change that runs has the rounds of catching up to itself. */
    bool has_rounds = first->change.status.state != REPLICA_CHANGE_RUNNING;
    if (peer && peer->state == RAFT_REPLICATE &&
        (!has_rounds || members_is_caught_up(first, place, peer, status.last_index)))
        return false;
    snprintf(out_why, 512, "it is catching up, and has %" PRIu64 " of %" PRIu64 " log entries",
             peer ? peer->match : 0, status.last_index);
    return true;
}

/* @target has the node at @place as a voter. */
static bool
has_obstacle(struct replica *first, const struct guard_target *target, uint32_t place,
             char out_why[512])
{
    const struct replica_peer *peer = roster_at(target->roster, place);
    uint32_t absent = members_without_disk(first, target->roster);
    if (absent) {
        snprintf(out_why, 512, "node %u has no data directory yet; start or remove it", absent);
        return true;
    }
    int at = members_find(first, peer->node);
    skein_assert(at >= 0);
    /* A witness has voted from the start, and only its flag is cleared. */
    struct raft_config next = first->config;
    if (next.roles[at] == RAFT_LEARNER) {
        if (is_unreachable(first, peer, out_why) || is_behind(first, place, next.ids[at], out_why))
            return true;
        next.roles[at] = RAFT_VOTER;
    }
    struct fence_guard *guard = first->fence.guard;
    return guard_objects_to_step(first, target, &next, target->roster, out_why) ||
           (guard && guard->objects(guard, target->roster, target->roles, out_why));
}

/* Whether the running change already promotes, demotes or removes @node. */
static bool
is_being_changed(const struct replica *first, uint32_t node)
{
    const struct replica_peer *wanted = roster_find(&first->change.target, node);
    return first->change.status.state == REPLICA_CHANGE_RUNNING && !(wanted && wanted->to_promote);
}

bool
promotion_choose(struct replica *first, bool may_begin, struct roster *target,
                 uint8_t roles[REPLICA_NODES_MAX])
{
    const struct guard_target judged = {target, roles};
    char why[512];
    skein_assert(replica_leads(first));
    for (uint32_t i = 0; i < target->count; i++) {
        struct replica_peer *peer = roster_at(target, i);
        const uint8_t role = roles[i];
        if (!peer->to_promote)
            continue;
        roles[i] = RAFT_VOTER;
        if (has_obstacle(first, &judged, i, why)) {
            join_wait_note(first->host, peer->node, "%s", why);
        } else if (may_begin && !is_being_changed(first, peer->node)) {
            peer->to_promote = false;
            return true;
        } else {
            join_wait_note(first->host, peer->node, "a change of members is in progress (%s)",
                           first->change.status.note);
        }
        roles[i] = role;
    }
    return false;
}
