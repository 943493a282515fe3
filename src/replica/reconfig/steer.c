/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/steer.h"

#include <string.h>

#include "raft/quiesce.h"
#include "replica/reconfig/reconfig.h"
#include "replica/reconfig/members.h"
#include "replica/state/reach.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

const struct raft_config *
replica_config(const struct replica *replica)
{
    return &replica->config;
}

const struct roster *
replica_roster(const struct replica *replica)
{
    return members_roster(replica);
}

static bool
is_changing(const struct replica *replica)
{
    return replica->change.status.state == REPLICA_CHANGE_RUNNING;
}

struct replica_assignment
replica_assignment(const struct replica *replica, uint32_t node)
{
    struct replica_assignment assignment = {.answers = members_answers(replica, node)};
    int at = members_find(replica, node);
    if (at < 0)
        return assignment;
    const struct peer *peer = host_peer(replica->host, node);
    if (node == replica->host->options.node)
        assignment.rank = (uint8_t)replica->host->options.election_rank;
    else if (peer)
        assignment.rank = (uint8_t)peer->rank;
    assignment.roles = replica->config.roles[at];
    assignment.is_witness = witness_is(replica->config.ids[at]);
    assignment.is_leaving = assignment.roles == RAFT_OUTGOING ||
                            (is_changing(replica) && !roster_find(&replica->change.target, node));
    return assignment;
}

bool
replica_hears(const struct replica *replica, uint32_t node)
{
    return reach_hears(replica->host, node);
}

uint32_t
replica_future_voters(const struct replica *replica, uint16_t out_nodes[REPLICA_NODES_MAX])
{
    const struct member_change *change = &replica->change;
    uint32_t count = 0;
    for (uint32_t i = 0; is_changing(replica) && i < change->target.count; i++)
        if (change->target_roles[i] == RAFT_VOTER)
            out_nodes[count++] = (uint16_t)change->target.peers[i].node;
    return count;
}

enum replica_goal_state
replica_goal_state(const struct replica *replica, const struct replica_goal *goal)
{
    const struct member_change *change = &replica->change;
    const struct raft_config *config = &replica->config;
    uint32_t count = goal->roster.count;
    if (raft_config_joint(config) ||
        (is_changing(replica) && roster_equal(&change->target, &goal->roster) &&
         memcmp(change->target_roles, goal->roles, count) == 0))
        return REPLICA_GOAL_PENDING;
    bool reached =
        !is_changing(replica) && config->count == count && members_roster(replica)->count == count;
    for (uint32_t i = 0; reached && i < count; i++) {
        int at = members_find(replica, goal->roster.peers[i].node);
        reached = at >= 0 && config->roles[at] == goal->roles[i];
    }
    return reached ? REPLICA_GOAL_REACHED : REPLICA_GOAL_OPEN;
}

void
replica_goal_begin(struct replica *replica, const struct replica_goal *goal)
{
    skein_assert(replica_is_leader(replica) && !raft_config_joint(&replica->config));
    (void)members_begin(replica, &goal->roster, goal->roles, false);
}

void
replica_introduce(struct replica *replica, const struct roster *nodes)
{
    if (members_lonely(replica, skein_now_ns()))
        hint_offer(replica->host, *nodes);
}

void
replica_watch_leader(struct replica *replica)
{
    if (!replica->raft || !raft_asleep(replica->raft))
        return;
    raft_wake_with_leader(replica->raft);
    replica_signal(replica);
}

void
replica_add_contacts(struct replica *replica, const struct roster *nodes)
{
    members_add_contacts(replica->host, nodes);
}

void
replica_pace(struct replica *replica, struct replica_pace pace)
{
    struct throttle *throttle = &replica->host->snapshot_throttle;
    if (pace.snapshot_bytes_per_second != throttle->bytes_per_second)
        throttle_init(throttle, pace.snapshot_bytes_per_second, skein_now_ns());
    throttle->shared_clock_ns = pace.shared_clock_ns;
    if (replica->raft)
        raft_pace_learners(replica->raft, pace.learner_bytes_per_tick, pace.learner_bytes_max);
}
