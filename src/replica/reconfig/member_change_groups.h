/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_MEMBERS_GROUPS_H
#define REPLICA_MEMBERS_GROUPS_H

#include "raft/membership/confchange.h"
#include "replica/membership/roster.h"

/*
 * Members of hosts with several groups (docs/design/membership.md).
 *
 * A change is given to the leader of the first Raft group. The leader of every other group compares
 * its members with its local replica of the first group, and runs its own change if they differ.
 * The first group's log thus records the remaining work, which survives any crash.
 *
 *   first group   +4 learner ---> 4 voter, 3 learner ---------------------> -3
 *                     |                |                   ^                 |
 *   every other one   +---> +4 learner +--> 4 voter, 3 learner (all of them) +--> -3
 *
 * Invariant: a node leaves the first group only when it votes in no other group. Otherwise it would
 * stop while another group still needs its vote.
 */

struct host;
struct replica;

/* members_follow - on the leader of a later group, begin a change if its members differ from the
 * first group's. **Runs on** the driver, each tick. */
void members_follow(struct replica *replica, uint64_t now_ns);
/* members_must_follow - whether this leader's members differ from the first group's. If so, the
 * group must not go dormant. */
bool members_must_follow(struct replica *replica);
/* members_wake_followers - wake the groups led here, after the first group's members changed. */
void members_wake_followers(struct host *host);

/* members_take_stage - reduce @changes to those that the first group may make now: a departing
 * voter is first demoted. @roster is the target on entry, and this stage's roster on return.
 * **Returns** 0, or the number of a group that must catch up first. */
uint32_t members_take_stage(struct replica *first, struct raft_change *changes, uint32_t *count,
                            struct roster *roster, uint64_t now_ns);

#endif
