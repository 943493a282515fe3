/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_ORACLE_RAFT_H
#define SIM_ORACLE_RAFT_H

struct skein_raft;

/* oracle_raft_fault - the first invariant of the core that does not hold, or NULL. */
const char *oracle_raft_fault(const struct skein_raft *raft);

#endif
