/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_AUDIT_H
#define RAFT_AUDIT_H

#include "base/audit_raft.h"
#include "raft/raft.h"

/* The simulator's view of a core. @now_ns is as for raft_read_lease. */

/* raft_describe - fill all of @out but its cluster, node and group. */
void raft_describe(const struct raft *raft, uint64_t now_ns, struct audit_core *out);

/* raft_lease_left_ns - for how long raft_read_lease would succeed without further answers. */
uint64_t raft_lease_left_ns(const struct raft *raft, uint64_t now_ns);

#endif
