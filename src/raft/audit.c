/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/audit.h"

#include "raft/internal.h"

_Static_assert(RAFT_MEMBERS_MAX <= AUDIT_VOTERS_MAX, "every voter fits");

static uint64_t
term_at(const void *log, uint64_t index)
{
    return raft_log_term(log, index);
}

static void
list_voters(const struct raft_config *config, enum raft_member role, struct audit_voters *out)
{
    out->count = 0;
    for (uint32_t i = 0; i < config->count; i++)
        if (config->roles[i] & role)
            out->ids[out->count++] = config->ids[i];
}

void
raft_describe(const struct raft *raft, uint64_t now_ns, struct audit_core *out)
{
    const struct raft_options *options = &raft->options;
    out->id = raft->id;
    out->term = raft->term;
    out->vote = raft->vote;
    out->commit = raft->log.commit;
    out->leads = raft->role == RAFT_LEADER;
    out->last = (struct audit_position){raft_log_last(&raft->log), raft_log_last_term(&raft->log)};
    out->lost = (struct audit_position){0};
    if (raft_repairing(raft))
        out->lost = (struct audit_position){options->promised_index, options->promised_term};
    out->term_at = term_at;
    out->log = &raft->log;
    out->promise_ns = options->lease_ns;
    out->is_unbound = raft->promise_ticks == 0;
    out->drift_ns = options->lease_ns / 1000000 * options->drift_ppm;
    out->lease_left_ns = raft_lease_left_ns(raft, now_ns);
    list_voters(&raft->config, RAFT_VOTER, &out->voters);
    list_voters(&raft->config, RAFT_OUTGOING, &out->outgoing);
}

struct audit_raft_event
raft_event_stepped(const struct raft *raft, const struct raft_message *message)
{
    struct audit_raft_event event = {
        AUDIT_RAFT_STATE, message->term, message->from, {message->index, message->log_term}};
    if (message->type == RAFT_VOTE)
        event.kind = AUDIT_RAFT_ASKED;
    if (message->type == RAFT_HEARTBEAT && message->term == raft_term(raft) &&
        message->from == raft_leader(raft))
        event.kind = AUDIT_RAFT_HEARD;
    return event;
}

bool
raft_event_sent(const struct raft_message *message, struct audit_raft_event *out_event)
{
    uint64_t term = message->term;
    if (message->reject)
        return false;
    if (message->type == RAFT_VOTE)
        *out_event = (struct audit_raft_event){AUDIT_RAFT_VOTE, term, message->from};
    else if (message->type == RAFT_VOTE_RESPONSE)
        *out_event = (struct audit_raft_event){AUDIT_RAFT_VOTE, term, message->to};
    else if (message->type == RAFT_APPEND_RESPONSE && message->index > 0)
        *out_event = (struct audit_raft_event){AUDIT_RAFT_ACK, term, .at.index = message->index};
    else if (message->type == RAFT_TIMEOUT_NOW)
        *out_event = (struct audit_raft_event){AUDIT_RAFT_HAND_OVER, term};
    else if (message->type == RAFT_HEARTBEAT && message->index > 0) /* it may have a lease */
        *out_event = (struct audit_raft_event){AUDIT_RAFT_STATE};
    else
        return false;
    return true;
}

struct audit_raft_event
raft_event_taken(const struct raft_ready *ready)
{
    struct audit_raft_event event = {AUDIT_RAFT_STATE};
    if (ready->entry_count > 0)
        event = (struct audit_raft_event){AUDIT_RAFT_WRITE, .at.index = ready->entries[0].index};
    return event;
}

struct audit_raft_event
raft_event_synced(const struct raft_ready *ready)
{
    struct audit_position end = {ready->snapshot.index, ready->snapshot.term};
    if (ready->entry_count > 0) {
        const struct raft_entry *last = &ready->entries[ready->entry_count - 1];
        end = (struct audit_position){last->index, last->term};
    }
    return (struct audit_raft_event){AUDIT_RAFT_SYNCED, ready->hard_state.term,
                                     ready->hard_state.vote, end};
}
