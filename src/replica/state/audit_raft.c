/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/state/audit_raft.h"

#include "raft/audit.h"
#include "replica/audit.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

static void
emit(const struct replica *replica, struct audit_raft_event event)
{
    struct audit_core core;
    if (!audit_raft_hook || !replica->raft)
        return;
    const struct audit_replica described = audit_replica_of(replica);
    raft_describe(replica->raft, skein_boot_ns(), &core);
    core.cluster = described.cluster;
    core.node = described.node;
    core.group = described.group;
    audit_raft_hook(&core, &event);
}

void
audit_raft_opened(const struct replica *replica)
{
    emit(replica, (struct audit_raft_event){AUDIT_RAFT_OPEN});
}

void
audit_raft_stepped(const struct replica *replica, const struct raft_message *message)
{
    emit(replica, raft_event_stepped(replica->raft, message));
}

void
audit_raft_sends(const struct replica *replica, const struct raft_message *message)
{
    struct audit_raft_event event;
    if (raft_event_sent(message, &event))
        emit(replica, event);
}

void
audit_raft_taken(const struct replica *replica, const struct raft_ready *ready)
{
    emit(replica, raft_event_taken(ready));
}

void
audit_raft_synced(const struct replica *replica, const struct raft_ready *ready)
{
    emit(replica, raft_event_synced(ready));
}
