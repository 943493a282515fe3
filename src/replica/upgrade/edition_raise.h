/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_EDITION_RAISE_H
#define REPLICA_EDITION_RAISE_H

#include "replica/edition.h"

/* How a Raft group raises its edition, and keeps out the nodes that cannot read it. */

struct host;
struct replica;

/* edition_explain - why a state or an entry of @edition cannot be taken; -SKEIN_EFORMAT. */
int edition_explain(const struct host *host, struct replica_edition edition, char out_why[512]);

/* edition_bars_names - the log cannot hold host names, and a member that is down or old keeps it
 * so. */
bool edition_bars_names(const struct replica *replica);
/* edition_of_log - the edition that is in force once the whole log is applied. */
struct replica_edition edition_of_log(const struct replica *replica);
/* edition_admits - may a disk of @node be admitted: has it said that it reads what is in the log?
 * One from before editions would not notice that it does not. */
bool edition_admits(const struct replica *replica, uint32_t node);
/* edition_heard - a node has said what it reads: groups that sleep, and might be raised, wake up.
 */
void edition_heard(struct host *host);
/* edition_tick - a leader raises the edition when all members read the next one. */
void edition_tick(struct replica *replica, uint64_t now_ns);
/* edition_drains_locks - whether the leader must begin no transaction, because a user's machine is
 * to change its rules. Once no lock is held, it must propose nothing until the edition's entry. */
bool edition_drains_locks(const struct replica *replica);
/* edition_holds_sessions - whether the leader must keep its queue back because a session write is
 * in it and the edition in which sessions compare commands is about to be set. A new cluster starts
 * at edition 1. The wait is bounded, because a member that is down keeps the edition low. */
bool edition_holds_sessions(struct replica *replica, uint64_t now_ns);
/* edition_await_control - have the edition of control commands set, and wait for it. **Returns** 0;
 * -SKEIN_EFORMAT if a member is too old or stays silent; else as control_submit. */
int edition_await_control(struct replica *replica, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* edition_await_log - the same for @log_edition, which is that edition or a later one. */
int edition_await_log(struct replica *replica, uint16_t log_edition,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
