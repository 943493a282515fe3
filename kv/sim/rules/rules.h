/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_RULES_H
#define SIM_RULES_H

/*
 * Judges of the safety rules of whole nodes (docs/design/safety.md). A broken rule
 * seldom harms a client, because that takes further faults at the right moments. So each judge
 * checks the rule itself at the instant of an act (base/audit_act.h), against its own record of all
 * nodes.
 *
 *   copies.c     applied entries, checkpoints, snapshots, seeds and the history are all the same
 *   freshness.c  whatever counts as current has passed a read barrier since it was asked for
 *   order.c      the stamps of writes, and their outcomes
 *   commit.c     two-phase locking and two-phase commit
 *   splits.c     a child begins with exactly its part of the parent's state at the fence
 *   placement.c  changes of the partition map and of the members
 *   clocks.c     log time, and the failure detector
 *   pinned.c     a table's snapshot and a value that a reader holds never change
 *
 * A judge may read a node's fields and decode its formats, but calls nothing that decides a rule.
 */

struct replica;
struct sim_cluster;

/* sim_rules_start - judge all that runs on this thread, until sim_rules_stop. */
void sim_rules_start(struct sim_cluster *cluster);
void sim_rules_stop(void);

/* sim_rules_note_clocks - call it after a wall clock was set. */
void sim_rules_note_clocks(void);

/* sim_rules_pin - a fiber of the node that has @root, which ends with the faults. */
void sim_rules_pin(struct sim_cluster *cluster, struct replica *root);

#endif
