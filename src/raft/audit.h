/* SPDX-License-Identifier: Apache-2.0 */
#ifndef RAFT_AUDIT_H
#define RAFT_AUDIT_H

#include "base/audit_raft.h"
#include "raft/raft.h"

/* The simulator's view of a core. @now_ns is as for raft_read_lease. */

/* raft_describe - fill all of @out but its cluster, node and group. */
void raft_describe(const struct raft *raft, uint64_t now_ns, struct audit_core *out);

/* The events for a @message that @raft has just stepped, and for a Ready that was taken or has
 * become durable. */
struct audit_raft_event raft_event_stepped(const struct raft *raft,
                                           const struct raft_message *message);
struct audit_raft_event raft_event_taken(const struct raft_ready *ready);
struct audit_raft_event raft_event_synced(const struct raft_ready *ready);
/* raft_event_sent - **Returns** false if @message promises nothing. */
bool raft_event_sent(const struct raft_message *message, struct audit_raft_event *out_event);

/* raft_lease_left_ns - for how long raft_read_lease would succeed without further answers. */
uint64_t raft_lease_left_ns(const struct raft *raft, uint64_t now_ns);

#endif
