/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_RAFT_JUDGE_H
#define SIM_RAFT_JUDGE_H

#include "sim/world/judge.h"

/*
 * Judges Raft's promises at the instant at which a node votes, changes its log or starts, from the
 * events of base/audit_raft.h. A broken promise seldom harms a client, because that takes further
 * faults at the right moments. The numbers are sections of the Raft paper.
 *
 *   votes    one in a term, durable before it is sent, and never for a log that is behind (5.2,
 *            5.4.1)
 *   leaders  one in a term, elected by a majority, with all that was committed before; they only
 *            append (5.2 to 5.4)
 *   logs     an entry has the same predecessor everywhere; what is acknowledged is the leader's, is
 *            durable, and stays (5.3)
 *   commits  of the leader's own term, durable on a majority, and the same everywhere (5.4.2)
 *   leases   a voter keeps its promise, and a lease ends before a majority's promises do, or with a
 *            hand-over (thesis section 6.4.1)
 */

/* sim_raft_judge_start - judge all that runs on this thread until sim_judge_stop, with the clock
 * and the callback of @judge. */
void sim_raft_judge_start(const struct sim_judge *judge);
/* sim_raft_judge_has_seen_leader - @cluster and @group are as in struct audit_core. */
bool sim_raft_judge_has_seen_leader(uint64_t cluster, uint32_t group, uint64_t term);
/* sim_raft_judge_stop - does nothing if it has not started. */
void sim_raft_judge_stop(void);

#endif
