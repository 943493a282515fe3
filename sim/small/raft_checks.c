/* SPDX-License-Identifier: Apache-2.0 */
/* Judges applied entries, reads, snapshots, witnesses and changes of members. */
#include <inttypes.h>
#include <string.h>

#include "raft/inspect.h"
#include "sim/small/raft.h"
#include "sim/small/raft_recount.h"

static bool
require(const struct core *core, bool holds, const char *otherwise)
{
    return small_require(holds, "node %" PRIu64 " %s", core->id, otherwise);
}

static bool
has_unapplied_change(const struct core *core, uint64_t last_index)
{
    for (uint64_t index = core->applied_index + 1; index <= last_index; index++) {
        const struct raft_entry *entry = raft_entry_at(core->raft, index);
        if (entry && raft_entry_is_config(entry->type))
            return true;
    }
    return false;
}

void
core_check_state(struct core *core)
{
    uint64_t commit = raft_figures(core->raft).commit, term = raft_term(core->raft);
    enum raft_role role = raft_role(core->raft);
    require(core, term >= core->seen_term && commit >= core->seen_commit,
            "goes back in its term or its commit index");
    if (role != RAFT_FOLLOWER && core->seen_role == RAFT_FOLLOWER) {
        require(core, core->id != core->group->witness, "campaigns although it is a witness");
        require(core, !has_unapplied_change(core, commit) && !raft_snapshot_pending(core->raft),
                "campaigns before it has applied a committed change of members or a snapshot");
    }
    /* A wrong count stays wrong for a while, and a recount costs more than a step. */
    if (role != core->seen_role || small_one_in(16)) {
        const char *fault = raft_recount_fault(core->raft);
        if (fault)
            small_fail(SMALL_UNSAFE, "node %" PRIu64 ": %s", core->id, fault);
    }
    core->seen_term = term;
    core->seen_commit = commit;
    core->seen_role = role;
    if (commit > core->group->commit_index)
        core->group->commit_index = commit;
}

void
core_check_sent(const struct core *core, const struct raft_message *message)
{
    if (message->type != RAFT_APPEND || message->to != core->group->witness ||
        message->term != raft_term(core->raft))
        return;
    for (size_t i = 0; i < message->entry_count; i++) {
        require(core, message->entries[i].type != RAFT_ENTRY_NORMAL, "sends data to a witness");
        require(core, message->entries[i].index <= core_durable_index(core),
                "tells a witness of an entry that is not on its own disk");
    }
}

/* ---- entries and reads ---- */

static bool
has_same_data(const struct raft_entry *a, const struct raft_entry *b)
{
    return a->type == b->type && a->data.count == b->data.count &&
           (a->data.count == 0 || memcmp(a->data.data, b->data.data, a->data.count) == 0);
}

static void
check_committed(struct core *core, const struct raft_entry *entry)
{
    struct core_group *group = core->group;
    bool has_data = entry->type != RAFT_ENTRY_WITNESSED;
    if (!require(core, entry->index == ++core->handed_index && entry->index <= group->commit_count,
                 "applies entries out of order"))
        return;
    require(core, entry->index <= core_durable_index(core), "applies an entry that is not durable");
    require(core, has_data || core->id == group->witness, "applies an entry without its data");
    if (entry->index == group->commit_count) {
        mem_grow(&group->commits, &group->commit_capacity, group->commit_count,
                 sizeof(*group->commits));
        group->commits[group->commit_count++] =
            (struct core_commit){{entry->term, entry->index, RAFT_ENTRY_WITNESSED}};
        if (!raft_entry_is_config(entry->type))
            group->commits[entry->index].voters = group->commits[entry->index - 1].voters;
    }
    struct raft_entry *first = &group->commits[entry->index].entry;
    if (first->type == RAFT_ENTRY_WITNESSED && has_data) {
        first->type = entry->type;
        first->data = bytes_ref(entry->data);
    }
    require(core, first->term == entry->term && (!has_data || has_same_data(first, entry)),
            "applies another entry than its peers did at that index");
}

/* While the members change, it is not known which of them had to confirm a read. */
static void
check_read(const struct core *core, const struct raft_read_state *read)
{
    const struct core_group *group = core->group;
    uint32_t heard_count = 0;
    for (uint32_t i = 0; i < group->count; i++)
        heard_count += group->cores[i].beat_read_count >= (uint32_t)read->context;
    require(core, read->index >= read->context >> 32, "confirms a stale read");
    require(core, 2 * heard_count > group->count || group->count == 1 || group->changes_members,
            "confirms a read although no majority has heard a leader since it began");
}

void
core_check_ready(struct core *core, const struct raft_ready *ready)
{
    const struct core_group *group = core->group;
    uint64_t index = ready->snapshot.index;
    require(core, ready->must_sync || (!ready->response_count && !ready->entry_count && !index),
            "asks for no sync of a write that needs one");
    if (index > 0 && require(core,
                             index > core->handed_index && index < group->commit_count &&
                                 ready->snapshot.term == group->commits[index].entry.term,
                             "installs a snapshot that is old or not committed")) {
        core->handed_index = core->applied_index = index;
        core_check_voters(core);
    }
    for (size_t i = 0; i < ready->apply_count; i++)
        check_committed(core, &ready->apply[i]);
    for (size_t i = 0; i < ready->read_state_count; i++)
        check_read(core, &ready->read_states[i]);
}

/* The upper half of a read's context is what had been committed anywhere when the read began. */
void
core_check_reads(struct core *core)
{
    struct core_group *group = core->group;
    uint64_t index;
    if (raft_read_lease(core->raft, core_now_ns(core), &index) == 0)
        require(core, index >= group->commit_index, "serves a stale read by its lease");
    (void)!raft_read_index(core->raft, group->commit_index << 32 | ++group->read_count);
}

/* ---- members ---- */

static bool
is_majority(uint32_t mask, uint32_t of_mask)
{
    return of_mask == 0 || 2 * __builtin_popcount(mask & of_mask) > __builtin_popcount(of_mask);
}

static bool
is_quorum(uint32_t mask, struct core_voters voters)
{
    return is_majority(mask, voters.incoming_mask) && is_majority(mask, voters.outgoing_mask);
}

static bool
quorums_meet(struct core_voters a, struct core_voters b)
{
    for (uint32_t mask = 0; mask < 2u << CORE_COUNT_MAX; mask += 2)
        if (is_quorum(mask, a) && is_quorum(~mask, b))
            return false;
    return true;
}

void
core_check_voters(struct core *core)
{
    struct core_commit *commit = &core->group->commits[core->applied_index], *earlier = commit;
    struct core_voters voters = {0};
    struct raft_status status;
    raft_status(core->raft, &status);
    for (uint32_t i = 0; i < status.config.count; i++) {
        if (status.config.roles[i] & RAFT_VOTER)
            voters.incoming_mask |= 1u << status.config.ids[i];
        if (status.config.roles[i] & RAFT_OUTGOING)
            voters.outgoing_mask |= 1u << status.config.ids[i];
    }
    while (earlier->voters.incoming_mask == 0)
        earlier--;
    if (earlier != commit && raft_entry_is_config(commit->entry.type))
        require(core, quorums_meet(earlier->voters, voters),
                "changes to voters whose quorum need not meet that of the voters before");
    else
        require(core, memcmp(&earlier->voters, &voters, sizeof(voters)) == 0,
                "has other voters than its peers had at that index");
    require(core, voters.incoming_mask & ~(1u << core->group->witness), "has no voter with data");
    commit->voters = voters;
}

void
core_check_change(const struct core *core, uint64_t index)
{
    require(core, !has_unapplied_change(core, index - 1), "accepts two changes of members at once");
    require(core, raft_entry_term(core->raft, core->seen_commit) == raft_term(core->raft),
            "accepts a change of members before it has committed in its term");
}
