/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RECONFIG_MEMBERS_H
#define REPLICA_RECONFIG_MEMBERS_H

#include "replica/state/replica.h"

/* The steps of a change of members (replica/membership/member_change.h). */

/* members_sync_peers - talk to the nodes of the rosters and those that a change takes in. */
void members_sync_peers(struct host *host);
/* members_add_contacts - replica_add_contacts (steer.h). */
void members_add_contacts(struct host *host, const struct roster *nodes);
/* members_lonely - no leader for long: a learner, which asks nobody for votes, has to say something
 * to hear that nobody knows it any more; and who is still to be let in may have a snapshot of
 * before its leader was a member. */
bool members_lonely(const struct replica *replica, uint64_t now_ns);
/* members_tick - peers that are none any more; this node, when it is none any more. */
void members_tick(struct host *host, uint64_t now_ns);
void members_on_refused(void *owner, uint32_t node);
/* membership_refresh - phase by whether this disk is in the configuration. */
void membership_refresh(struct replica *replica);
/* members_present - the members as they are, with RAFT_VOTER or RAFT_LEARNER beside each. A node
 * without a disk among them has lost it and comes back a voter. */
void members_present(const struct replica *replica, struct roster *out_roster,
                     uint8_t out_roles[REPLICA_NODES_MAX]);
/* members_explain_silent - too few voters of @config's @half answer for a majority; says so. */
bool members_explain_silent(const struct replica *replica, const struct raft_config *config,
                            enum raft_member half, char out_why[512]);
/* members_begin - on the leader, start the change to @target and @roles. Returns its id. */
uint64_t members_begin(struct replica *replica, const struct roster *target,
                       const uint8_t roles[REPLICA_NODES_MAX], bool force);
/* members_turn - the next step of the change under way. */
void members_turn(struct replica *replica, uint64_t now_ns);
/* members_hasten - the same between two ticks, for a partition: each split needs several steps, and
 * splits run one after another. */
void members_hasten(struct replica *replica);
/* members_on_applicant - a disk asks to be let in. True: that is the change's business, or the node
 * is none of the cluster's. */
bool members_on_applicant(struct replica *replica, uint64_t applicant);
/* members_apply_roster - @entry changed the configuration, which was @before: the roster that came
 * with it counts; whoever went when a joint one was left is not in it any more. */
void members_apply_roster(struct replica *replica, const struct raft_entry *entry,
                          const struct raft_config *before);

#endif
