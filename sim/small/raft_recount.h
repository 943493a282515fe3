/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_SMALL_RAFT_RECOUNT_H
#define SIM_SMALL_RAFT_RECOUNT_H

struct raft;

/* raft_recount_fault - the first invariant of the core that does not hold, or NULL. */
const char *raft_recount_fault(const struct raft *raft);

#endif
