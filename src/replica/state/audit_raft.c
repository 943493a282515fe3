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
    struct audit_raft_event event = {
        AUDIT_RAFT_STATE, message->term, message->from, {message->index, message->log_term}};
    if (message->type == RAFT_VOTE)
        event.kind = AUDIT_RAFT_ASKED;
    if (message->type == RAFT_HEARTBEAT && message->term == raft_term(replica->raft) &&
        message->from == raft_leader(replica->raft))
        event.kind = AUDIT_RAFT_HEARD;
    emit(replica, event);
}

void
audit_raft_sends(const struct replica *replica, const struct raft_message *message)
{
    uint64_t term = message->term;
    if (message->reject)
        return;
    if (message->type == RAFT_VOTE)
        emit(replica, (struct audit_raft_event){AUDIT_RAFT_VOTE, term, message->from});
    else if (message->type == RAFT_VOTE_RESPONSE)
        emit(replica, (struct audit_raft_event){AUDIT_RAFT_VOTE, term, message->to});
    else if (message->type == RAFT_APPEND_RESPONSE && message->index > 0)
        emit(replica, (struct audit_raft_event){AUDIT_RAFT_ACK, term, .at.index = message->index});
    else if (message->type == RAFT_TIMEOUT_NOW)
        emit(replica, (struct audit_raft_event){AUDIT_RAFT_HAND_OVER, term});
    else if (message->type == RAFT_HEARTBEAT && message->index > 0) /* it may have a lease */
        emit(replica, (struct audit_raft_event){AUDIT_RAFT_STATE});
}

void
audit_raft_taken(const struct replica *replica, const struct raft_ready *ready)
{
    struct audit_raft_event event = {AUDIT_RAFT_STATE};
    if (ready->entry_count > 0)
        event = (struct audit_raft_event){AUDIT_RAFT_WRITE, .at.index = ready->entries[0].index};
    emit(replica, event);
}

void
audit_raft_synced(const struct replica *replica, const struct raft_ready *ready)
{
    struct audit_position end = {ready->snapshot.index, ready->snapshot.term};
    if (ready->entry_count > 0) {
        const struct raft_entry *last = &ready->entries[ready->entry_count - 1];
        end = (struct audit_position){last->index, last->term};
    }
    emit(replica, (struct audit_raft_event){AUDIT_RAFT_SYNCED, ready->hard_state.term,
                                            ready->hard_state.vote, end});
}
