/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "raft/internal.h"

const char *
raft_role_name(enum raft_role role)
{
    switch (role) {
    case RAFT_FOLLOWER:
        return "follower";
    case RAFT_PRE_CANDIDATE:
        return "pre-candidate";
    case RAFT_CANDIDATE:
        return "candidate";
    case RAFT_LEADER:
        return "leader";
    }
    return "?";
}

static void
peer_status(const struct raft *raft, struct raft_status *out)
{
    for (uint32_t i = 0; i < raft->config.count; i++) {
        const struct raft_progress *p = &raft->peers[i];
        out->peers[out->peer_count++] = (struct raft_peer_status){
            .id = p->id,
            .match = p->match,
            .next = p->next,
            .state = p->state,
            .recent_active = p->recent_active,
            .learner = p->learner,
            .witness = p->witness,
            .paused = raft_progress_is_paused(p),
            .pending_snapshot = p->pending_snapshot,
            .inflight_count = p->inflights.count,
            .inflight_full = raft_inflights_full(&p->inflights, &raft->options),
        };
    }
}

void
raft_status(const struct raft *raft, struct raft_status *out)
{
    skein_assert(raft->magic == RAFT_MAGIC);
    out->id = raft->id;
    out->leader = raft->leader;
    out->role = raft->role;
    out->transferee = raft->transferee;
    out->hard_state = (struct raft_hard_state){raft->term, raft->vote, raft->log.commit};
    out->applied = raft->log.applied;
    out->first_index = raft->log.base_index + 1;
    out->last_index = raft_log_last(&raft->log);
    out->last_term = raft_log_last_term(&raft->log);
    out->log_bytes = raft->log.bytes;
    out->dropped = raft->dropped;
    out->config = raft->config;
    out->wants_checkpoint = raft_wants_checkpoint(raft);
    out->peer_count = 0;
    if (raft->role == RAFT_LEADER)
        peer_status(raft, out);
}

bool
raft_wants_checkpoint(const struct raft *raft)
{
    skein_assert(raft->magic == RAFT_MAGIC);
    if (raft->role != RAFT_LEADER || raft_has_usable_snapshot(raft))
        return false;
    for (const struct raft_progress *p = raft->peers; p < raft->peers + raft->config.count; p++)
        if (p->id != raft->id && (p->needs_snapshot || p->next <= raft->log.base_index))
            return true;
    return false;
}

struct raft_figures
raft_figures(const struct raft *raft)
{
    skein_assert(raft->magic == RAFT_MAGIC);
    return (struct raft_figures){.commit = raft->log.commit,
                                 .last_index = raft_log_last(&raft->log),
                                 .log_bytes = raft->log.bytes,
                                 .dropped = raft->dropped};
}

const struct raft_peer_status *
raft_status_peer(const struct raft_status *status, uint64_t id)
{
    for (uint32_t i = 0; i < status->peer_count; i++)
        if (status->peers[i].id == id)
            return &status->peers[i];
    return NULL;
}

uint64_t
raft_leader(const struct raft *raft)
{
    return raft->leader;
}

enum raft_role
raft_role(const struct raft *raft)
{
    return raft->role;
}

uint64_t
raft_term(const struct raft *raft)
{
    return raft->term;
}

uint64_t
raft_entry_term(const struct raft *raft, uint64_t index)
{
    return raft_log_term(&raft->log, index);
}

void
raft_prefetch(const struct raft *raft)
{
    mem_prefetch(raft, offsetof(struct raft, options.hard_state));
    __builtin_prefetch(raft->config.ids);
    __builtin_prefetch(&raft->config.count);
    __builtin_prefetch(&raft->restored);
}

void
raft_prefetch_rest(const struct raft *raft)
{
    bool leads = raft->role == RAFT_LEADER;
    if (raft->messages.items)
        mem_prefetch(raft->messages.items, (leads ? 2 : 1) * sizeof(struct raft_message));
    if (leads)
        mem_prefetch(raft->peers, raft->config.count * sizeof(raft->peers[0]));
}
