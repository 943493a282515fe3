/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATE_AUDIT_RAFT_H
#define REPLICA_STATE_AUDIT_RAFT_H

#include "base/audit_raft.h"
#include "raft/raft.h"

/* What a replica tells the simulator about its Raft core. Call these only if audit_is_on. */

struct replica;

__attribute__((cold)) void audit_raft_opened(const struct replica *replica);
__attribute__((cold)) void audit_raft_stepped(const struct replica *replica,
                                              const struct raft_message *message);
__attribute__((cold)) void audit_raft_sends(const struct replica *replica,
                                            const struct raft_message *message);
/* audit_raft_taken, audit_raft_synced - @ready has left the core, or its write is durable. */
__attribute__((cold)) void audit_raft_taken(const struct replica *replica,
                                            const struct raft_ready *ready);
__attribute__((cold)) void audit_raft_synced(const struct replica *replica,
                                             const struct raft_ready *ready);

#endif
