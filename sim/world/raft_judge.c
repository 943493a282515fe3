/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A leader writes its term's entries one after another. So the entry before each term's first
 * describes all logs that can exist, and the judge's memory grows only with the elections.
 */
#include "sim/world/raft_judge.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/audit_raft.h"
#include "base/mem.h"

/* A term that has had a leader. */
struct reign {
    uint64_t term, leader, last_index;
    uint64_t commit;              /* by its own leader, or 0 */
    struct audit_position before; /* its first entry */
    bool is_handed_over;
};

struct vote {
    uint64_t term, candidate;
};

/* One disk of a node. An emptied disk has another id, and has promised nothing. */
struct member {
    uint64_t id;
    struct vote *votes; /* that it has sent */
    size_t vote_count, vote_capacity;
    struct vote durable_vote;
    struct audit_position durable;
    uint64_t ack_term, ack_index; /* its latest acknowledgement */
    struct audit_position kept;   /* the last entry that it has acknowledged and is committed */
    uint64_t promise_term, promise_end_ns;
    /* At its previous event. */
    struct vote vote;
    struct audit_position last;
    uint64_t leading_term, commit, config_hash;
};

struct group {
    uint64_t cluster, newest_term;
    uint32_t number;
    struct audit_position committed;
    struct reign *reigns;
    size_t reign_count, reign_capacity;
    struct member *members;
    size_t member_count, member_capacity;
};

/* What an event is about. */
struct subject {
    const struct audit_core *core;
    struct group *group;
    struct member *member;
    uint64_t now_ns;
};

static __thread struct raft_judge {
    const struct sim_judge *judge;
    struct group *groups;
    size_t group_count, group_capacity;
} current;

static __attribute__((format(printf, 2, 3))) void
complain(const struct subject *s, const char *format, ...)
{
    char text[192], why[256];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    snprintf(why, sizeof(why), "node %u, Raft group %u, term %" PRIu64 ": %s", s->core->node,
             s->core->group, s->core->term, text);
    current.judge->on_violation(current.judge->owner, why);
}

/* ---- what is known ---- */

static struct group *
get_group(const struct audit_core *core)
{
    for (size_t i = 0; i < current.group_count; i++)
        if (current.groups[i].cluster == core->cluster && current.groups[i].number == core->group)
            return &current.groups[i];
    mem_grow(&current.groups, &current.group_capacity, current.group_count, sizeof(struct group));
    current.groups[current.group_count] = (struct group){core->cluster, .number = core->group};
    return &current.groups[current.group_count++];
}

static struct member *
find_member(const struct group *group, uint64_t id)
{
    for (size_t i = 0; i < group->member_count; i++)
        if (group->members[i].id == id)
            return &group->members[i];
    return NULL;
}

static struct member *
get_member(struct group *group, uint64_t id)
{
    struct member *member = find_member(group, id);
    if (member)
        return member;
    mem_grow(&group->members, &group->member_capacity, group->member_count, sizeof(*member));
    group->members[group->member_count] = (struct member){id};
    return &group->members[group->member_count++];
}

/* The entries with which a cluster is founded or restored have none. */
static struct reign *
find_reign(const struct group *group, uint64_t term)
{
    for (size_t i = group->reign_count; i-- > 0;)
        if (group->reigns[i].term == term)
            return &group->reigns[i];
    return NULL;
}

/* The entry at @index in the log of the leader of @term. Its term is 0 if it is not known. */
static struct audit_position
entry_of(const struct group *group, uint64_t term, uint64_t index)
{
    const struct reign *reign = find_reign(group, term);
    while (reign && index < reign->before.index)
        reign = find_reign(group, reign->before.term);
    if (reign && index == reign->before.index)
        return reign->before;
    return (struct audit_position){index, reign ? reign->term : 0};
}

static bool
terms_differ(uint64_t a, uint64_t b)
{
    return a != 0 && b != 0 && a != b;
}

static bool
is_behind(struct audit_position a, struct audit_position b)
{
    return a.term != b.term ? a.term < b.term : a.index < b.index;
}

static bool
has_entry(const struct audit_core *core, struct audit_position entry)
{
    return entry.index <= core->last.index &&
           !terms_differ(core->term_at(core->log, entry.index), entry.term);
}

typedef bool agrees_fn(const struct subject *s, const struct member *member);

static bool
most_agree(const struct subject *s, const struct audit_voters *voters, agrees_fn *agrees)
{
    uint64_t count = 0;
    for (uint64_t i = 0; i < voters->count; i++) {
        const struct member *member = find_member(s->group, voters->ids[i]);
        count += member && agrees(s, member);
    }
    return count > voters->count / 2;
}

static bool
has_quorum(const struct subject *s, agrees_fn *agrees)
{
    return most_agree(s, &s->core->voters, agrees) &&
           (s->core->outgoing.count == 0 || most_agree(s, &s->core->outgoing, agrees));
}

static uint64_t
config_hash(const struct audit_core *core)
{
    uint64_t hash = core->outgoing.count;
    for (uint64_t i = 0; i < core->voters.count; i++)
        hash = hash * 31 + core->voters.ids[i];
    return hash;
}

/* ---- votes ---- */

static uint64_t
candidate_of(const struct member *member, uint64_t term)
{
    for (size_t i = member->vote_count; i-- > 0;)
        if (member->votes[i].term == term)
            return member->votes[i].candidate;
    return 0;
}

static bool
includes_vote(struct vote state, struct vote vote)
{
    return state.term > vote.term || (state.term == vote.term && state.candidate == vote.candidate);
}

static void
on_vote_sent(const struct subject *s, struct vote vote)
{
    struct member *member = s->member;
    uint64_t earlier = candidate_of(member, vote.term);
    if (earlier == vote.candidate)
        return;
    if (earlier)
        complain(s, "it has voted for two candidates in term %" PRIu64, vote.term);
    if (!includes_vote(member->durable_vote, vote))
        complain(s, "its vote of term %" PRIu64 " counts before it is durable", vote.term);
    mem_grow(&member->votes, &member->vote_capacity, member->vote_count, sizeof(vote));
    member->votes[member->vote_count++] = vote;
}

/* A promise does not bind against its own leader, nor once that has given up its lease. */
static void
check_promise(const struct subject *s)
{
    const struct audit_core *core = s->core;
    const struct reign *reign = find_reign(s->group, s->member->promise_term);
    bool is_alone = core->voters.count == 1 && core->vote == core->id;
    if (!reign || reign->is_handed_over || reign->term < s->group->newest_term ||
        reign->leader == core->vote || reign->term == core->term || is_alone)
        return;
    if (core->promise_ns > 0 && s->now_ns + core->drift_ns < s->member->promise_end_ns)
        complain(s, "it votes %" PRIu64 " us before its promise for the leader's lease ends",
                 (s->member->promise_end_ns - s->now_ns) / 1000);
}

/* No candidate need ask. A node that starts cannot know how long it was down. */
static void
check_bound(const struct subject *s, bool starts)
{
    uint64_t end_ns = s->member->promise_end_ns;
    if (s->core->is_unbound && s->core->promise_ns > 0 && end_ns > 0 &&
        (starts || s->now_ns + s->core->drift_ns < end_ns))
        complain(s, "it has dropped its promise for the leader's lease");
}

static void
on_vote_cast(const struct subject *s, const struct audit_raft_event *event)
{
    const struct audit_core *core = s->core;
    check_promise(s);
    if (event->kind == AUDIT_RAFT_ASKED && event->peer == core->vote &&
        (is_behind(event->at, core->last) || is_behind(event->at, core->lost)))
        complain(s, "it votes for a log that is behind its own");
    if (core->vote == core->id && core->lost.index > 0)
        complain(s, "it campaigns with a damaged log");
}

/* ---- leaders ---- */

static bool
has_elected(const struct subject *s, const struct member *member)
{
    return candidate_of(member, s->core->term) == s->core->id;
}

static void
on_elected(const struct subject *s)
{
    const struct audit_core *core = s->core;
    struct group *group = s->group;
    struct reign reign = {core->term, core->id, .before = core->last};
    if (find_reign(group, core->term))
        complain(s, "it is the second leader of this term");
    on_vote_sent(s, (struct vote){core->term, core->id});
    if (!has_quorum(s, has_elected))
        complain(s, "it leads without a majority of votes");
    /* Its votes may come so late that a later term has committed more. */
    for (size_t i = 0; i < group->reign_count; i++) {
        const struct audit_position entry = {group->reigns[i].commit, group->reigns[i].term};
        if (entry.index > 0 && entry.term < core->term && !has_entry(core, entry))
            complain(s, "it leads without the committed index %" PRIu64, entry.index);
    }
    while (reign.before.term >= core->term && reign.before.index > 0)
        reign.before.term = core->term_at(core->log, --reign.before.index);
    mem_grow(&group->reigns, &group->reign_capacity, group->reign_count, sizeof(reign));
    group->reigns[group->reign_count++] = reign;
    if (core->term > group->newest_term)
        group->newest_term = core->term;
}

/* What a member had acknowledged before its latest term is not remembered. */
static bool
has_stored_commit(const struct subject *s, const struct member *member)
{
    return member->ack_term > s->core->term ||
           (member->ack_term == s->core->term && member->ack_index >= s->core->commit);
}

static void
on_leader_commit(const struct subject *s, struct reign *reign)
{
    uint64_t commit = s->core->commit;
    if (commit <= reign->before.index)
        complain(s, "it commits index %" PRIu64 " of an earlier term by counting", commit);
    /* If the voters have changed since the last event, it is not known which of them decided. */
    if (s->member->config_hash == config_hash(s->core) && !has_quorum(s, has_stored_commit))
        complain(s, "it commits index %" PRIu64 ", which is durable on no majority", commit);
    reign->commit = commit;
}

static bool
backs_lease(const struct subject *s, const struct member *member)
{
    return member == s->member || member->promise_end_ns >= s->now_ns + s->core->lease_left_ns;
}

static void
check_leader(const struct subject *s)
{
    const struct audit_core *core = s->core;
    struct member *member = s->member;
    bool is_new = member->leading_term != core->term;
    if (is_new)
        on_elected(s);
    struct reign *reign = find_reign(s->group, core->term);
    if (core->last.index < reign->last_index || !has_entry(core, reign->before))
        complain(s, "it leads, and has removed entries from its log");
    reign->last_index = core->last.index;
    /* A leader acknowledges to itself. */
    if (member->durable.term == core->term) {
        member->ack_term = core->term;
        member->ack_index = member->durable.index;
    }
    if (!is_new && core->commit > member->commit)
        on_leader_commit(s, reign);
    if (core->lease_left_ns == 0)
        return;
    if (reign->is_handed_over || core->term < s->group->newest_term)
        complain(s, "it keeps its lease although it has a successor");
    if (!has_quorum(s, backs_lease))
        complain(s, "its lease of %" PRIu64 " us outlasts the promises of a majority",
                 core->lease_left_ns / 1000);
}

/* It may have appended entries between its previous event and stepping down. */
static void
on_stepped_down(const struct subject *s)
{
    struct reign *reign = find_reign(s->group, s->member->leading_term);
    if (s->core->last.term == reign->term && s->core->last.index > reign->last_index)
        reign->last_index = s->core->last.index;
}

/* ---- logs ---- */

static void
check_entries(const struct subject *s, uint64_t first_index)
{
    const struct audit_core *core = s->core;
    uint64_t term = core->last.term;
    for (uint64_t index = core->last.index; index >= first_index && term != 0; index--) {
        const struct reign *reign = find_reign(s->group, term);
        uint64_t previous = core->term_at(core->log, index - 1);
        if (reign && (index <= reign->before.index || index > reign->last_index ||
                      terms_differ(previous, entry_of(s->group, term, index - 1).term)))
            complain(s, "the logs differ before index %" PRIu64 " of term %" PRIu64, index, term);
        term = previous;
    }
}

static void
on_ack_sent(const struct subject *s, uint64_t term, uint64_t index)
{
    struct member *member = s->member;
    const struct reign *reign = find_reign(s->group, term);
    /* The disk may still hold an earlier leader's entry at that index. */
    bool is_stored = member->durable.index >= index &&
                     !terms_differ(entry_of(s->group, member->durable.term, index).term,
                                   entry_of(s->group, term, index).term);
    if (member->durable_vote.term < term || (member->durable_vote.term == term && !is_stored))
        complain(s, "it acknowledges index %" PRIu64 " before it is durable", index);
    if (reign && s->core->term == term &&
        (index > reign->last_index || !has_entry(s->core, entry_of(s->group, term, index))))
        complain(s, "it acknowledges index %" PRIu64 ", where its log is not the leader's", index);
    if (term > member->ack_term || (term == member->ack_term && index > member->ack_index)) {
        member->ack_term = term;
        member->ack_index = index;
    }
}

/* Only a later leader may replace an acknowledged entry, and only one that is not committed. A
 * damaged log keeps its promise by how it votes. */
static void
check_kept(const struct subject *s)
{
    const struct audit_core *core = s->core;
    struct member *member = s->member;
    const struct reign *reign = find_reign(s->group, member->ack_term);
    if (!reign)
        return;
    uint64_t index = member->ack_index < reign->commit ? member->ack_index : reign->commit;
    if (index > member->kept.index)
        member->kept = entry_of(s->group, reign->term, index);
    struct audit_position due = member->kept;
    if (core->term == reign->term && member->ack_index > due.index)
        due = entry_of(s->group, reign->term, member->ack_index);
    if (core->lost.index > 0 ? is_behind(core->lost, due) : !has_entry(core, due))
        complain(s, "it has forgotten index %" PRIu64 ", which it had acknowledged", due.index);
}

/* Entries go only if they conflict with the leader's, and then another takes their place. */
static void
check_not_shortened(const struct subject *s)
{
    const struct audit_position last = s->core->last, before = s->member->last;
    if (last.index < before.index && last.term > 0 &&
        entry_of(s->group, before.term, last.index).term == last.term)
        complain(s, "it drops the entries after index %" PRIu64 " without a conflict", last.index);
}

static void
check_commit(const struct subject *s)
{
    struct group *group = s->group;
    uint64_t commit = s->core->commit;
    struct audit_position earlier = {commit, s->core->term_at(s->core->log, commit)};
    if (commit > group->committed.index) {
        const struct audit_position later = earlier;
        earlier = group->committed;
        group->committed = later;
    }
    if (terms_differ(earlier.term, entry_of(group, group->committed.term, earlier.index).term))
        complain(s, "two different entries are committed at index %" PRIu64, earlier.index);
}

/* ---- events ---- */

static void
on_open(const struct subject *s)
{
    struct member *member = s->member;
    const struct vote stored = {s->core->term, s->core->vote};
    if (stored.term < member->ack_term ||
        (member->vote_count > 0 && !includes_vote(stored, member->votes[member->vote_count - 1])))
        complain(s, "it has forgotten its term or its vote");
    member->vote = member->durable_vote = stored;
    member->last = member->durable = s->core->last;
    member->commit = 0;
}

static void
check_state(const struct subject *s, const struct audit_raft_event *event)
{
    const struct audit_core *core = s->core;
    struct member *member = s->member;
    const struct vote vote = {core->term, core->vote};
    if (core->vote && !includes_vote(member->vote, vote))
        on_vote_cast(s, event);
    if (core->leads)
        check_leader(s);
    else if (member->leading_term)
        on_stepped_down(s);
    if (core->commit != member->commit)
        check_commit(s);
    check_kept(s);
    check_not_shortened(s);
    check_bound(s, event->kind == AUDIT_RAFT_OPEN);
    member->last = core->last;
    member->vote = vote;
    member->leading_term = core->leads ? core->term : 0;
    member->commit = core->commit;
    member->config_hash = config_hash(core);
}

static void
dispatch(const struct subject *s, const struct audit_raft_event *event)
{
    struct member *member = s->member;
    struct reign *reign;
    if (event->kind == AUDIT_RAFT_OPEN)
        on_open(s);
    if (event->kind == AUDIT_RAFT_HAND_OVER && (reign = find_reign(s->group, event->term)))
        reign->is_handed_over = true;
    check_state(s, event);
    switch (event->kind) {
    case AUDIT_RAFT_OPEN:
        check_entries(s, 1);
        break;
    case AUDIT_RAFT_WRITE:
        check_entries(s, event->at.index);
        break;
    case AUDIT_RAFT_HEARD:
        member->promise_term = s->core->term;
        if (s->now_ns + s->core->promise_ns > member->promise_end_ns)
            member->promise_end_ns = s->now_ns + s->core->promise_ns;
        break;
    case AUDIT_RAFT_SYNCED:
        member->durable_vote = (struct vote){event->term, event->peer};
        if (event->at.index > 0)
            member->durable = event->at;
        break;
    case AUDIT_RAFT_VOTE:
        on_vote_sent(s, (struct vote){event->term, event->peer});
        break;
    case AUDIT_RAFT_ACK:
        on_ack_sent(s, event->term, event->at.index);
        break;
    case AUDIT_RAFT_STATE:
    case AUDIT_RAFT_ASKED:
    case AUDIT_RAFT_HAND_OVER:
        break;
    }
}

static void
on_event(const struct audit_core *core, const struct audit_raft_event *event)
{
    struct mem_arena *previous = mem_arena_set_current(NULL);
    struct group *group = get_group(core);
    dispatch(&(struct subject){core, group, get_member(group, core->id), *current.judge->now_ns},
             event);
    mem_arena_set_current(previous);
}

void
sim_raft_judge_start(const struct sim_judge *judge)
{
    current.judge = judge;
    audit_raft_hook = on_event;
}

bool
sim_raft_judge_has_seen_leader(uint64_t cluster, uint32_t group, uint64_t term)
{
    for (size_t i = 0; i < current.group_count; i++)
        if (current.groups[i].cluster == cluster && current.groups[i].number == group)
            return find_reign(&current.groups[i], term) != NULL;
    return false;
}

void
sim_raft_judge_stop(void)
{
    audit_raft_hook = NULL;
    for (size_t i = 0; i < current.group_count; i++) {
        struct group *group = &current.groups[i];
        for (size_t k = 0; k < group->member_count; k++)
            mem_free(group->members[k].votes);
        mem_free(group->members);
        mem_free(group->reigns);
    }
    mem_free(current.groups);
    current = (struct raft_judge){0};
}
