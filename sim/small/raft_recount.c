/* SPDX-License-Identifier: Apache-2.0 */
/* Raft recovers from most mistakes in its bookkeeping by sending again, so they show only here. */
#include "sim/small/raft_recount.h"

#include "raft/internal.h"

#define HOLDS(condition)                        \
    do {                                        \
        if (!(condition))                       \
            return "a core breaks " #condition; \
    } while (0)

static const char *
log_fault(const struct raft *raft)
{
    const struct raft_log *log = &raft->log;
    uint64_t last = raft_log_last(log), applying_bytes = 0, unapplied_bytes = 0;
    HOLDS(log->base_index <= log->applied && log->applied <= log->applying);
    HOLDS(log->applying <= log->commit && log->commit <= last);
    HOLDS(log->base_index <= log->stable && log->stable <= log->taken && log->taken <= last);
    HOLDS(raft_log_last_term(log) <= raft->term && raft->config_index <= log->applying);
    for (uint64_t i = log->applied + 1; i <= last; i++) {
        applying_bytes += i <= log->applying ? raft_entry_size(false, raft_log_at(log, i)) : 0;
        unapplied_bytes += raft_entry_charge(raft, raft_log_at(log, i));
    }
    HOLDS(log->applying_bytes == applying_bytes);
    HOLDS(!log->applying_paused || applying_bytes > 0);
    HOLDS(raft->uncommitted_bytes == (raft->role == RAFT_LEADER ? unapplied_bytes : 0));
    return NULL;
}

static const char *
progress_fault(const struct raft *raft, const struct raft_progress *p)
{
    const struct raft_inflights *window = &p->inflights;
    uint64_t bytes = 0, index = p->match;
    HOLDS(p->match < p->next && p->next <= raft_log_last(&raft->log) + 1);
    HOLDS(p->sent_commit <= raft->log.commit && p->read_seq <= raft->read_seq_last);
    HOLDS((p->pending_snapshot > 0) == (p->state == RAFT_SNAPSHOTTING));
    HOLDS(window->count <= (p->state == RAFT_REPLICATE ? raft->options.inflight_count_max : 0));
    for (uint32_t i = 0; i < window->count; i++) {
        const struct raft_inflight *slot = &window->slots[(window->start + i) % window->capacity];
        HOLDS(slot->index > index);
        index = slot->index;
        bytes += slot->bytes;
    }
    HOLDS(window->bytes == bytes);
    HOLDS(p->state != RAFT_REPLICATE || index == p->next - 1);
    return NULL;
}

const char *
raft_recount_fault(const struct raft *raft)
{
    const struct raft_config *config = &raft->config;
    bool leads = raft->role == RAFT_LEADER;
    const char *fault = log_fault(raft);
    HOLDS(leads == (raft->leader == raft->id));
    HOLDS(raft->role == RAFT_FOLLOWER ||
          raft_config_is(config, raft->id, RAFT_VOTER | RAFT_OUTGOING));
    HOLDS(raft->role < RAFT_CANDIDATE || raft->vote == raft->id);
    HOLDS(leads || (raft->transferee == RAFT_NONE && !raft->lease_void && raft->read_count == 0));
    HOLDS(!raft->transferee ||
          raft_config_is(config, raft->transferee, RAFT_VOTER | RAFT_OUTGOING));
    for (uint32_t i = 0; i < RAFT_MEMBERS_MAX && !fault; i++) {
        const struct raft_progress *p = &raft->peers[i];
        HOLDS(p->id == config->ids[i] && (i < config->count || (!p->id && !config->roles[i])));
        HOLDS(p->learner == !!(config->roles[i] & RAFT_LEARNER));
        HOLDS(p->witness == !!(config->roles[i] & RAFT_WITNESS));
        HOLDS(i < config->count || raft->ballots[i] == RAFT_BALLOT_NONE);
        if (leads && i < config->count && p->id != raft->id)
            fault = progress_fault(raft, p);
    }
    return fault;
}
