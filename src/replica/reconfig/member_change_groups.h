/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_MEMBERS_GROUPS_H
#define REPLICA_MEMBERS_GROUPS_H

#include "raft/confchange.h"
#include "replica/membership/roster.h"

/*
 * Members of hosts with several groups (docs/design/0008-members-at-run-time.md).
 *
 * A change is given to the leader of the first group. Every other group follows that one: whoever
 * leads it compares its members with those of the first group, of which this process has a replica,
 * too, and where they differ takes the steps of a change (members.c) of its own. So what is left to
 * do is in the first group's log, and no leader's end stops it.
 *
 *   first group   +4 learner ---> 4 voter, 3 learner ---------------------> -3
 *                     |                |                   ^                 |
 *   every other one   +---> +4 learner +--> 4 voter, 3 learner (all of them) +--> -3
 *
 * Nobody leaves the first group who is a voter in another one: it would no longer hear what to
 * follow, and would stop while it is needed.
 */

struct host;
struct replica;

/* members_follow - the leader of a group behind the first begins a change when its members are not
 * as the first group's. **Runs on** the driver, each tick. */
void members_follow(struct replica *replica, uint64_t now_ns);
/* members_must_follow - it has to, or is at it: this group is not to sleep. */
bool members_must_follow(struct replica *replica);
/* members_wake_followers - the first group's members changed: groups led here look at them. */
void members_wake_followers(struct host *host);

/*
 * members_take_stage - what of @changes, which lead to the wanted members, the first group may do
 * now: who goes becomes a learner first. @roster: that is wanted; then as it is after this stage.
 * **Returns** 0, or the number of a group that has to follow before.
 */
uint32_t members_take_stage(struct replica *first, struct raft_change *changes, uint32_t *count,
                            struct roster *roster, uint64_t now_ns);

#endif
