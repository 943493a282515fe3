/* SPDX-License-Identifier: Apache-2.0 */
#include "base/amount.h"
#include "base/link_window.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "raft/catch_up.h"
#include "raft/internal.h"

/* The size limit of a probe. It is small because a probe is repeated at each heartbeat until it is
 * answered. */
#define PROBE_BYTES_MAX 1024u

static void
put(struct raft_messages *list, struct raft_message message)
{
    mem_grow(&list->items, &list->capacity, list->count, sizeof(*list->items));
    list->items[list->count++] = message;
}

/* Returns whether @m makes a promise about this node's disk, and so must wait for the log write. */
static bool
waits_for_append(const struct raft *raft, const struct raft_message *m)
{
    switch (m->type) {
    case RAFT_VOTE_RESPONSE:
        return !mutation_on(MUTATION_VOTE_BEFORE_SYNC) || m->to == raft->id;
    case RAFT_APPEND_RESPONSE:
        return !mutation_on(MUTATION_ACK_BEFORE_SYNC) || m->to == raft->id;
    case RAFT_PRE_VOTE_RESPONSE:
        return true;
    /* A vote request waits too. A candidate that lost its term in a crash would ask again in the
     * same term with a shorter log, and a vote granted to the longer log would count for it. */
    case RAFT_VOTE:
        return !raft->options.etcd_rules;
    case RAFT_APPEND:
    case RAFT_PRE_VOTE:
    case RAFT_SNAPSHOT:
    case RAFT_HEARTBEAT:
    case RAFT_HEARTBEAT_RESPONSE:
    case RAFT_TIMEOUT_NOW:
    case RAFT_STORAGE_APPENDED:
    case RAFT_PROPOSE:
    case RAFT_READ_INDEX:
    case RAFT_READ_INDEX_RESPONSE:
    case RAFT_TRANSFER_LEADER:
    case RAFT_MESSAGE_TYPE_END:
        break;
    }
    return false;
}

void
raft_send(struct raft *raft, struct raft_message message)
{
    skein_assert(message.to != RAFT_NONE);
    if (message.from == RAFT_NONE)
        message.from = raft->id;
    bool termless = message.type == RAFT_PROPOSE || message.type == RAFT_READ_INDEX;
    if (!message.term && !termless)
        message.term = raft->term;
    put(waits_for_append(raft, &message) ? &raft->after_append : &raft->messages, message);
}

void
raft_send_heartbeats(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->config.count; i++) {
        struct raft_progress *p = &raft->peers[i];
        if (p->id == raft->id)
            continue;
        bool unbounded = mutation_on(MUTATION_COMMIT_BEYOND_APPEND) || raft->log.commit < p->match;
        uint64_t commit = unbounded ? raft->log.commit : p->match;
        /* Do not lower sent_commit while the peer has a backlog. That would cause another append
         * with the commit index, which would only lengthen the backlog. */
        if (commit > p->sent_commit || !raft_progress_has_backlog(p))
            p->sent_commit = commit;
        /* Without this, a follower that gets no entries would take the group for idle. */
        bool is_left_behind = commit < raft->log.commit && !raft->options.etcd_rules;
        raft_send(raft, (struct raft_message){.type = RAFT_HEARTBEAT,
                                              .to = p->id,
                                              .index = raft->options.lease_ns ? raft->now_ns : 0,
                                              .commit = commit,
                                              .reject_hint = raft->replicated_index,
                                              .reject = is_left_behind,
                                              .context = raft_reads_seq(raft)});
    }
    raft->read_round_wanted = false;
}

bool
raft_has_usable_snapshot(const struct raft *raft)
{
    if (raft->options.caller_catches_up)
        return true;
    return raft->snapshot.index > 0 && raft->snapshot.index >= raft->log.base_index;
}

static bool
send_snapshot(struct raft *raft, struct raft_progress *p)
{
    if (!p->recent_active || !raft_has_usable_snapshot(raft))
        return false;
    sometimes("raft.snapshot_sent");
    uint64_t base = raft->log.base_index;
    raft_progress_become_snapshot(p, raft->snapshot.index > base ? raft->snapshot.index : base);
    raft_send(raft, (struct raft_message){.type = RAFT_SNAPSHOT,
                                          .to = p->id,
                                          .snapshot = raft_snapshot_copy(&raft->snapshot)});
    return true;
}

/* Strips the data from entries for a witness. Configuration entries stay intact, because the
 * witness must know the members. */
static void
strip(struct raft_entry *entries, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (raft_entry_is_config(entries[i].type))
            continue;
        bytes_unref(&entries[i].data);
        entries[i].type = RAFT_ENTRY_WITNESSED;
    }
}

/* Returns the highest match index among the other full voters that do not lag, or UINT64_MAX if
 * there is no such voter or witnesses_trail is off. */
static uint64_t
second_copy_end(const struct raft *raft)
{
    uint64_t end = UINT64_MAX;
    for (uint32_t i = 0; raft->options.witnesses_trail && i < raft->config.count; i++) {
        const struct raft_progress *q = &raft->peers[i];
        if (q->id != raft->id && (raft->config.roles[i] & RAFT_VOTER) && !q->witness && !q->lags &&
            (end == UINT64_MAX || q->match > end))
            end = q->match;
    }
    return end;
}

/*
 * Returns the last index that may be sent to @p. A witness never votes for a log shorter than its
 * own, so its entries must first be on the disk of a member that may lead. Otherwise a crash of
 * this node could leave the Raft group permanently unable to elect a leader.
 */
static uint64_t
end_for(const struct raft *raft, const struct raft_progress *p)
{
    if (!p->witness)
        return raft_log_last(&raft->log);
    if (!raft->leaving_index) {
        uint64_t second = second_copy_end(raft);
        return second < raft->log.stable ? second : raft->log.stable;
    }
    uint64_t end = raft->leaving_index - 1;
    for (uint32_t i = 0; i < raft->config.count; i++) {
        const struct raft_progress *q = &raft->peers[i];
        bool stays = q->id != raft->id && (raft->config.roles[i] & RAFT_VOTER) && !q->witness;
        if (stays && q->match > end)
            end = q->match;
    }
    return end < raft->log.stable ? end : raft->log.stable;
}

void
raft_pace_learners(struct raft *raft, uint32_t tick_bytes, uint64_t bytes_max)
{
    skein_assert(raft->magic == RAFT_MAGIC);
    raft->pace_tick_bytes = tick_bytes;
    raft->pace_bytes_max = bytes_max;
}

static bool
is_paced(const struct raft *raft, const struct raft_progress *p)
{
    return raft->pace_tick_bytes && p->learner && p->state == RAFT_REPLICATE &&
           p->paced_bytes < raft->pace_bytes_max;
}

void
raft_pace_tick(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->config.count; i++) {
        struct raft_progress *p = raft_peer_at(raft, i);
        if (!is_paced(raft, p) || p->credit_bytes > 0)
            continue;
        p->credit_bytes += raft->pace_tick_bytes;
        p->paced_bytes += raft->pace_tick_bytes;
    }
}

void
raft_pace_append(struct raft *raft, uint64_t bytes)
{
    for (uint32_t i = 0; i < raft->config.count; i++)
        if (is_paced(raft, raft_peer_at(raft, i)))
            raft->peers[i].credit_bytes += (int64_t)bytes;
}

void
raft_time_answer(struct raft *raft, uint64_t now_ns)
{
    raft->answer_ns = now_ns;
}

/* Returns whether appends to @p are under congestion control. A witness is exempt, because it gets
 * no data and its appends are small. */
static bool
is_catching_up(const struct raft *raft, const struct raft_progress *p)
{
    return raft->answer_ns != 0 && p->state == RAFT_REPLICATE && p->next <= raft->log.commit &&
           !p->witness;
}

static uint64_t
probe_room_for(const struct raft *raft, const struct raft_progress *p)
{
    if (!raft->options.caller_catches_up || p->witness || p->next > raft_log_last(&raft->log))
        return UINT64_MAX;
    return raft_log_at(&raft->log, p->next)->data.count > PROBE_BYTES_MAX ? 0 : PROBE_BYTES_MAX;
}

/* How many bytes of entries the next append may carry. */
static uint64_t
room_for(const struct raft *raft, struct raft_progress *p)
{
    uint64_t bytes = raft->options.append_bytes_max;
    if (p->state == RAFT_PROBE)
        return amount_min(bytes, probe_room_for(raft, p));
    if (is_catching_up(raft, p)) {
        if (!p->catch_up)
            p->catch_up = mem_zalloc(sizeof *p->catch_up);
        bytes = amount_min(bytes, link_flow_next_bytes(p->catch_up, raft->answer_ns));
    }
    if (!is_paced(raft, p))
        return bytes;
    /* Grant the first tick's credit in advance, so that a short log is sent without waiting. */
    int64_t credit = p->credit_bytes + (p->paced_bytes ? 0 : raft->pace_tick_bytes);
    return credit <= 0 ? 0 : (uint64_t)credit < bytes ? (uint64_t)credit : bytes;
}

/* Sends one append, or a snapshot if the peer needs it. Returns whether anything was sent. */
static bool
send_append(struct raft *raft, struct raft_progress *p, bool even_empty)
{
    if (raft_progress_is_paused(p))
        return false;
    uint64_t previous = p->next - 1;
    if (previous < raft->log.base_index || p->needs_snapshot)
        return send_snapshot(raft, p);
    if (!even_empty && previous >= raft_log_last(&raft->log))
        return false;

    size_t count = 0;
    struct raft_entry *entries = NULL;
    uint64_t room = room_for(raft, p);
    /* A probe may be sent without entries, and the simulator sometimes forces that. Such a probe
     * does not make the follower truncate its conflicting entries. */
    bool has_room = room && !raft_inflights_full(&p->inflights, &raft->options);
    if (p->state == RAFT_PROBE)
        has_room = (room || !raft->options.caller_catches_up) &&
                   !(even_empty && buggify("raft.empty_probe"));
    if (has_room)
        entries = raft_log_copy(&raft->log, p->next, end_for(raft, p), room, &count);
    if (!count && !even_empty)
        return false;
    if (p->witness)
        strip(entries, count);
    uint64_t bytes = 0;
    for (size_t i = 0; i < count; i++)
        bytes += raft_entry_charge(raft, &entries[i]);
    raft_send(raft, (struct raft_message){.type = RAFT_APPEND,
                                          .to = p->id,
                                          .index = previous,
                                          .log_term = raft_log_term(&raft->log, previous),
                                          .commit = raft->log.commit,
                                          .entries = entries,
                                          .entry_count = count});
    if (is_paced(raft, p))
        p->credit_bytes -= (int64_t)bytes;
    if (count > 0 && is_catching_up(raft, p))
        link_flow_send(p->catch_up, previous + count, bytes, raft->answer_ns);
    raft_progress_sent(p, count, bytes, &raft->options);
    p->sent_commit = raft->log.commit;
    return true;
}

static void
mark(struct raft *raft, struct raft_progress *p, enum raft_send send)
{
    if (p->send < send)
        p->send = send;
    raft->flush_wanted = true;
}

void
raft_send_append(struct raft *raft, struct raft_progress *p)
{
    if (p->id == raft->id)
        return;
    if (raft->options.eager_sends)
        send_append(raft, p, true);
    else
        mark(raft, p, RAFT_SEND_ALWAYS);
}

void
raft_send_appends(struct raft *raft)
{
    for (uint32_t i = 0; i < raft->config.count; i++) {
        struct raft_progress *p = &raft->peers[i];
        if (p->id == raft->id)
            continue;
        if (raft->options.eager_sends)
            send_append(raft, p, true);
        else
            mark(raft, p, RAFT_SEND_ENTRIES);
    }
}

void
raft_send_commit(struct raft *raft)
{
    skein_assert(raft->magic == RAFT_MAGIC);
    for (uint32_t i = 0; raft->role == RAFT_LEADER && i < raft->config.count; i++) {
        struct raft_progress *p = raft_peer_at(raft, i);
        if (p->state == RAFT_REPLICATE && !p->witness &&
            raft_progress_can_bump_commit(p, raft->log.commit))
            raft_send_append(raft, p);
    }
}

void
raft_send_one(struct raft *raft, struct raft_progress *p)
{
    if (p->id == raft->id)
        return;
    if (raft->options.eager_sends)
        send_append(raft, p, false);
    else
        mark(raft, p, RAFT_SEND_ENTRIES);
}

void
raft_send_rest(struct raft *raft, struct raft_progress *p)
{
    if (p->id == raft->id)
        return;
    if (!raft->options.eager_sends)
        mark(raft, p, RAFT_SEND_ENTRIES);
    else
        while (send_append(raft, p, false))
            ;
}

/*
 * Returns whether @p needs an append just for the commit index. Normally that index travels with
 * the next entries or heartbeat. A committed configuration is announced at once, because it decides
 * what members may do, and a removed member gets no more heartbeats.
 */
static bool
tells_commit_now(const struct raft *raft, const struct raft_progress *p)
{
    return p->state == RAFT_REPLICATE && raft_progress_can_bump_commit(p, raft->log.commit) &&
           p->sent_commit < raft->pending_config_index &&
           raft->pending_config_index <= raft->log.commit;
}

void
raft_flush(struct raft *raft)
{
    if (!raft->flush_wanted)
        return;
    raft->flush_wanted = false;
    skein_assert(raft->role == RAFT_LEADER);
    for (uint32_t i = 0; i < raft->config.count; i++) {
        struct raft_progress *p = raft_peer_at(raft, i);
        enum raft_send send = p->send;
        p->send = RAFT_SEND_NOTHING;
        if (p->id == raft->id || send == RAFT_SEND_NOTHING)
            continue;
        if (!send_append(raft, p, send == RAFT_SEND_ALWAYS || tells_commit_now(raft, p)))
            continue;
        while (send_append(raft, p, false))
            ;
    }
}
