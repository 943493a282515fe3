/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/audit.h"

#include "replica/state/replica.h"
#include "replica/submit.h"

struct audit_replica
audit_replica_of(const struct replica *replica)
{
    const struct replica_options *options = &replica->host->options;
    const struct raft_config *config = &replica->config;
    return (struct audit_replica){
        .cluster = audit_hash(replica->host->identity.map.cluster,
                              sizeof(replica->host->identity.map.cluster)),
        .index = replica->applied_index,
        .index_term = replica->applied_term,
        .time_ms = replica->log_time_ms,
        .term = replica->raft ? raft_term(replica->raft) : 0,
        .election_ns = options->election_ticks * options->tick_ns,
        .node = options->node,
        .group = options->is_partition ? options->partition : replica->group,
        .voter_count = raft_config_joint(config) ? 0 : raft_config_count(config, RAFT_VOTER),
        .leads = replica->raft && raft_role(replica->raft) == RAFT_LEADER};
}

void
audit_note(struct replica *replica, enum audit_kind kind, bool is_heartbeat)
{
    struct audit_event event = {kind, audit_replica_of(replica), .is_heartbeat = is_heartbeat};
    if (replica->host->options.witness) /* it has no log time */
        event.replica.index = 0;
    (void)audit_hook(&event);
    const struct replica_upgrade_ops *upgrade = replica->host->options.machine_ops->upgrade;
    if (upgrade && upgrade->audit_state && replica->machine &&
        (kind == AUDIT_APPLY || kind == AUDIT_STEP))
        upgrade->audit_state(replica->machine, replica, kind == AUDIT_APPLY);
}

static enum audit_promise
promise_of(const struct replica_call *call)
{
    if (call->kind == REPLICA_WRITE)
        return AUDIT_WRITE;
    if (call->is_unconfirmed)
        return AUDIT_UNCONFIRMED;
    if (call->level == REPLICA_LEASE)
        return AUDIT_LEASED;
    return call->level == REPLICA_STALE ? AUDIT_BOUNDED : AUDIT_CONFIRMED;
}

struct audit_request
audit_request_of(const struct replica_call *call)
{
    bool in_session = call->kind == REPLICA_WRITE && call->session != 0;
    return (struct audit_request){.promise = promise_of(call),
                                  .stale_ns = call->stale_ns,
                                  .session = in_session ? call->session : 0,
                                  .sequence = in_session ? call->sequence : 0,
                                  .command = audit_hash(call->command.data, call->command.count),
                                  .generation = call->generation,
                                  .is_keyless = call->command.count == 0};
}

void
audit_offer(const struct replica_call *call, bool has_ended)
{
    struct audit_event event = {has_ended ? AUDIT_WITHDRAW : AUDIT_OFFER,
                                .request = {.session = call->session, .sequence = call->sequence}};
    bool is_refused = has_ended && call->status < 0 && audit_end_of(call->status) == AUDIT_REFUSAL;
    if (call->kind == REPLICA_WRITE && call->session && (!has_ended || is_refused))
        (void)audit_hook(&event);
}

uint64_t
audit_number_of(struct order_stamp stamp)
{
    const uint64_t words[] = {stamp.origin, stamp.number};
    return stamp.number ? audit_hash(words, sizeof words) : 0;
}

void
audit_numbered(const struct replica *replica, struct order_stamp stamp, uint32_t ordinal,
               struct bytes reply)
{
    struct audit_event event = {AUDIT_NUMBERED, audit_replica_of(replica), .ordinal = ordinal};
    event.request.number = audit_number_of(stamp);
    event.request.reply = audit_hash(reply.data, reply.count);
    (void)audit_hook(&event);
}

void
audit_void(struct order_stamp stamp)
{
    (void)audit_hook(&(struct audit_event){AUDIT_VOID, .request.number = audit_number_of(stamp)});
}

void
audit_recover(struct audit_request write, struct order_stamp stamp, struct bytes reply)
{
    write.number = audit_number_of(stamp);
    write.reply = audit_hash(reply.data, reply.count);
    (void)audit_hook(&(struct audit_event){AUDIT_RECOVER, .request = write});
}
