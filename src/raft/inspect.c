/* SPDX-License-Identifier: Apache-2.0 */
#include "raft/inspect.h"

#include "raft/internal.h"

const struct raft_entry *
raft_entry_at(const struct raft *raft, uint64_t index)
{
    if (index <= raft->log.base_index || index > raft_log_last(&raft->log))
        return NULL;
    return raft_log_at(&raft->log, index);
}

void
raft_log_base(const struct raft *raft, uint64_t *out_index, uint64_t *out_term)
{
    *out_index = raft->log.base_index;
    *out_term = raft->log.base_term;
}

void
raft_drop_entries(struct raft *raft, uint64_t keep_from)
{
    uint64_t covered =
        raft->snapshot.index < raft->log.applied ? raft->snapshot.index : raft->log.applied;
    raft_log_compact(&raft->log, keep_from <= covered ? keep_from : covered + 1);
}

static uint64_t
lowest_match(const struct raft *raft)
{
    uint64_t index = raft->log.applied;
    for (uint32_t i = 0; i < raft->config.count; i++) {
        const struct raft_progress *p = &raft->peers[i];
        bool is_abandoned = p->match > 0 && p->match < raft->abandoned_index;
        if (p->id != raft->id && !is_abandoned && p->match < index)
            index = p->match;
    }
    return index;
}

bool
raft_is_left_behind(const struct raft *raft)
{
    return raft->role != RAFT_LEADER && raft->is_left_behind;
}

uint64_t
raft_replicated_index(struct raft *raft, uint64_t abandoned_index)
{
    raft->abandoned_index = abandoned_index;
    if (raft->role == RAFT_LEADER)
        raft->replicated_index = lowest_match(raft);
    /* A group sleeps only when every member has all entries. */
    if (raft->asleep || raft->log.applied < raft->replicated_index)
        return raft->log.applied;
    return raft->replicated_index;
}

void
raft_drop_applied(struct raft *raft, uint64_t keep_from)
{
    skein_assert(raft->options.caller_catches_up);
    uint64_t applied = raft->log.applied;
    raft_log_compact(&raft->log, keep_from <= applied ? keep_from : applied + 1);
}

uint64_t
raft_drop_replicated(struct raft *raft, uint64_t keep_from)
{
    if (raft->role == RAFT_LEADER)
        raft->replicated_index = lowest_match(raft);
    uint64_t unneeded =
        raft->replicated_index < raft->log.applied ? raft->replicated_index : raft->log.applied;
    raft_log_compact(&raft->log, keep_from <= unneeded ? keep_from : unneeded + 1);
    return raft->log.base_index + 1;
}
