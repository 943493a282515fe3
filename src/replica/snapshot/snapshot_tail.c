/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A follower may need entries that Raft no longer has in memory, after an absence or a slow
 * snapshot. This file reads them from the log on disk and sends them as ordinary appends. Raft sees
 * the follower's answers too, and takes over at the first entry that it has in memory.
 *
 * Invariants:
 * - Only applied entries are sent this way. They are committed, so they cannot conflict with what
 *   any leader sends. If the sender crashes, the next leader continues from its own log.
 * - Entries are sent again only if the follower has rejected an empty append that followed them.
 */
#include <inttypes.h>
#include <string.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "raft/inspect.h"
#include "replica/send/outbox.h"
#include "replica/snapshot/log_hold.h"
#include "replica/snapshot/send.h"
#include "replica/state/log.h"
#include "skein/shard.h"

#define MESSAGE_BYTES ((uint64_t)1 << 20)
/* The approximate overhead of an entry in a message. */
#define ENTRY_HEAD_BYTES 32u
/* The interval for polling Raft's own progress, which wakes no fiber. */
#define LOOK_NS (10 * MS_NS)

struct tail {
    struct snapshot_send *send;
    struct replica *replica;
    uint64_t index, term; /* the index and term of the entry that precedes `run` */
    struct wal_group_recovery run;
    size_t accepted, sent;    /* how many entries of `run` were accepted, and sent */
    uint64_t match, moved_ns; /* the match index, and when it last advanced */
    uint64_t asked_ns;        /* when the follower was last asked what it has; 0: never */
    bool is_resending;        /* send one message at a time until one is accepted */
    uint64_t count, bytes;    /* the number and size of the entries sent */
    struct link_flow flow;
};

/* ---- what the follower has ---- */

void
snapshot_send_on_response(struct replica *replica, uint32_t from,
                          const struct raft_message *message)
{
    struct peer_view *view = replica_view(replica, from);
    struct snapshot_send *send = view ? view->send : NULL;
    if (!send || send->done || send->is_copy || message->from != send->message.to ||
        message->term != send->message.term ||
        message->index > raft_figures(replica->raft).last_index)
        return;
    struct follower_log *follower = &send->follower;
    if (message->reject && message->context != RAFT_CONTEXT_NEEDS_SNAPSHOT) {
        if (message->context == 0 && message->index == snapshot_send_position(send))
            follower->lacks_position = true;
        if (message->context == 0 && follower->asked_index != 0 &&
            message->index == follower->asked_index)
            follower->lacks_asked = true;
        if (message->context == 0)
            follower->rejected_index = message->index;
        return;
    }
    if (!follower->has_answered || (!message->reject && follower->index < message->index))
        skein_wake_all(&send->wake);
    follower->has_answered = true;
    follower->takes_no_log = message->reject;
    if (!message->reject && follower->index < message->index) {
        follower->index = message->index;
        follower->lacks_position = false;
    }
    if (!message->reject && message->index == snapshot_send_position(send))
        follower->confirmed_ns = skein_now_ns();
}

static void
send_append(const struct snapshot_send *send, struct raft_message message)
{
    message.type = RAFT_APPEND;
    message.from = send->message.from;
    message.to = send->message.to;
    message.term = send->message.term;
    outbox_send_raft(send->replica, &message);
    driver_signal(send->replica->host);
}

/* Learns the follower's commit index by sending an empty append at index 0, which a follower
 * answers with that commit index. Raft's match index cannot be used instead: a new leader has none,
 * and a repaired log may have become shorter. */
int
snapshot_tail_ask(struct snapshot_send *send)
{
    uint64_t until_ns = skein_deadline_in(snapshot_send_timeout_ns(send, TIMEOUT_COMMIT));
    while (snapshot_send_is_wanted(send) && !skein_cancelled()) {
        if (send->follower.has_answered)
            return 0;
        if (skein_now_ns() >= until_ns)
            return -SKEIN_ETIMEDOUT;
        send_append(send, (struct raft_message){.index = 0});
        (void)!skein_wait(&send->wake, skein_deadline_in(send->replica->host->options.tick_ns));
    }
    return -SKEIN_ECANCELED;
}

/* ---- reading ---- */

/* The term of the applied entry @index, or 0 if only the disk knows it. */
static uint64_t
known_term(const struct tail *tail, uint64_t index)
{
    const struct replica *replica = tail->replica;
    const struct wal_group_recovery *run = &tail->run;
    const struct raft_snapshot *newest = raft_newest_snapshot(replica->raft);
    if (index == tail->index)
        return tail->term;
    if (index > tail->index && index - tail->index <= run->entry_count)
        return run->entries[index - tail->index - 1].term;
    if (index == newest->index)
        return newest->term;
    if (index == replica->hold.start_index)
        return replica->hold.start_term;
    return raft_entry_term(replica->raft, index);
}

/* Reads at most one segment's entries, from @from on and below @first_in_memory. */
static int
read_segment(struct tail *tail, uint64_t from, uint64_t first_in_memory,
             struct wal_group_recovery *out_run)
{
    int rc = wal_read(tail->replica->host->wal, tail->replica->log_group, from, out_run);
    while (rc == 0 && out_run->entry_count > 0 &&
           out_run->entries[out_run->entry_count - 1].index >= first_in_memory)
        bytes_unref(&out_run->entries[--out_run->entry_count].data);
    tail->moved_ns = skein_now_ns(); /* time spent reading the disk is not the follower's silence */
    return rc == 0 && out_run->entry_count == 0 ? -SKEIN_ENOTFOUND : rc;
}

/* Reads the next entries above @index, and the entry @index itself if its term is unknown. */
static int
read_run(struct tail *tail, uint64_t index, uint64_t first_in_memory)
{
    struct wal_group_recovery *run = &tail->run;
    uint64_t term = known_term(tail, index);
    size_t skipped = index > 0 && term == 0;
    wal_group_recovery_deinit(run);
    tail->index = index - skipped;
    tail->term = term;
    tail->accepted = tail->sent = skipped;
    return read_segment(tail, tail->index + 1, first_in_memory, run);
}

/* Adds the next segment's entries to the run, and drops the accepted ones. A segment may have
 * little of this Raft group, so waiting for the follower after each would leave a long link idle.
 */
static int
extend_run(struct tail *tail, uint64_t first_in_memory)
{
    struct wal_group_recovery *run = &tail->run, next = {0};
    skein_assert(tail->accepted < tail->sent && tail->sent == run->entry_count);
    uint64_t from = run->entries[run->entry_count - 1].index + 1;
    if (from >= first_in_memory)
        return 0;
    uint64_t moved_ns = tail->moved_ns;
    int rc = read_segment(tail, from, first_in_memory, &next);
    if (rc < 0) {
        /* A failed read is repeated at every poll, so it must not hide the follower's silence. */
        tail->moved_ns = moved_ns;
        wal_group_recovery_deinit(&next);
        return rc == -SKEIN_ENOTFOUND ? 0 : rc; /* read_run decides when they are due */
    }
    for (size_t i = 0; i < tail->accepted; i++) {
        tail->index = run->entries[i].index;
        tail->term = run->entries[i].term;
        bytes_unref(&run->entries[i].data);
    }
    size_t kept = run->entry_count - tail->accepted;
    struct raft_entry *entries = mem_alloc((kept + next.entry_count) * sizeof *entries);
    memcpy(entries, run->entries + tail->accepted, kept * sizeof *entries);
    memcpy(entries + kept, next.entries, next.entry_count * sizeof *entries);
    mem_free(run->entries);
    mem_free(next.entries);
    run->entries = entries;
    run->entry_count = kept + next.entry_count;
    tail->accepted = 0;
    tail->sent = kept;
    return 0;
}

/* ---- sending ---- */

static void
send_one(struct tail *tail, uint64_t commit, uint64_t bytes_max)
{
    const struct raft_entry *entries = tail->run.entries + tail->sent;
    size_t left = tail->run.entry_count - tail->sent, count = 0;
    uint64_t bytes = 0;
    for (; count < left; count++) {
        uint64_t size = entries[count].data.count + ENTRY_HEAD_BYTES;
        if (count > 0 && bytes + size > amount_min(bytes_max, MESSAGE_BYTES))
            break;
        bytes += size;
        tail->bytes += entries[count].data.count;
    }
    skein_assert(count > 0 && entries[count - 1].index <= commit);
    send_append(tail->send,
                (struct raft_message){.index = entries[0].index - 1,
                                      .log_term = tail->sent ? entries[-1].term : tail->term,
                                      .commit = commit,
                                      .entries = (struct raft_entry *)(uintptr_t)entries,
                                      .entry_count = count});
    tail->sent += count;
    tail->count += count;
    link_flow_send(&tail->flow, entries[count - 1].index, bytes, skein_now_ns());
}

/* Advances the window past the entries that the follower has accepted. */
static void
note_accepted(struct tail *tail, uint64_t now_ns)
{
    struct follower_log *follower = &tail->send->follower;
    if (follower->index > tail->match) {
        tail->match = follower->index;
        tail->is_resending = false;
        tail->moved_ns = now_ns;
    }
    if (tail->match >= follower->asked_index) {
        follower->asked_index = 0;
        follower->lacks_asked = false;
    }
    link_flow_ack(&tail->flow, tail->match, now_ns);
    for (; tail->accepted < tail->run.entry_count; tail->accepted++) {
        const struct raft_entry *entry = &tail->run.entries[tail->accepted];
        if (entry->index > tail->match)
            break;
        progress_add(&tail->send->task, entry->data.count);
    }
    /* Accepted entries may exceed the sent entries if they arrived before a resend, or if Raft
     * itself sent them. */
    tail->sent = amount_max(tail->sent, tail->accepted);
    skein_assert(tail->accepted < tail->sent || tail->flow.count == 0);
}

/* Asks the follower to confirm the snapshot or, without a snapshot, that it has the entry
 * @index. */
static int
ask_position(struct tail *tail, uint64_t index, const struct raft_status *status)
{
    struct snapshot_send *send = tail->send;
    if (send->snapshot.index > 0) {
        outbox_send_raft(tail->replica, &send->message);
        driver_signal(tail->replica->host);
        return 0;
    }
    int rc = known_term(tail, index) ? 0 : read_run(tail, index, status->first_index);
    if (rc == 0)
        send_append(send,
                    (struct raft_message){.index = index, .log_term = known_term(tail, index)});
    return rc;
}

/* Whether the follower has neither advanced nor been asked for a while. */
static bool
is_overdue(const struct tail *tail, uint64_t now_ns)
{
    return amount_less(now_ns, amount_max(tail->moved_ns, tail->asked_ns)) >=
           snapshot_send_timeout_ns(tail->send, TIMEOUT_ANSWER);
}

/* Whether the follower has rejected an append in flight, because an earlier one was lost or is
 * late. Raft's own probes do not count, since they follow entries that the tail has not sent. */
static bool
has_gap(const struct tail *tail)
{
    const struct follower_log *follower = &tail->send->follower;
    return follower->asked_index == 0 && tail->sent > tail->accepted &&
           follower->rejected_index > tail->match &&
           follower->rejected_index < tail->run.entries[tail->sent - 1].index;
}

static void
ask_for(struct tail *tail, uint64_t index)
{
    uint64_t term = known_term(tail, index);
    if (term != 0)
        send_append(tail->send, (struct raft_message){.index = index, .log_term = term});
}

static int
send_some(struct tail *tail, const struct raft_status *status, uint64_t now_ns)
{
    struct follower_log *follower = &tail->send->follower;
    uint64_t position = snapshot_send_position(tail->send), bytes;
    /* Trust a rejection only once any snapshot is confirmed, because until then the follower also
     * rejects Raft's own probes. */
    if (follower->lacks_position && tail->match >= tail->send->snapshot.index)
        return -SKEIN_ENOTFOUND;
    if (tail->match < position) {
        if (tail->asked_ns != 0 && !is_overdue(tail, now_ns))
            return 0;
        tail->asked_ns = now_ns;
        return ask_position(tail, position, status);
    }
    int rc =
        tail->accepted == tail->run.entry_count ? read_run(tail, position, status->first_index) : 0;
    if (follower->lacks_asked) {
        sometimes("snapshot.tail_resent");
        follower->asked_index = 0;
        follower->lacks_asked = false;
        follower->rejected_index = 0;
        tail->is_resending = true;
        tail->sent = tail->accepted;
        link_flow_restart(&tail->flow);
    }
    while (rc == 0 && follower->asked_index == 0 && !(tail->is_resending && tail->flow.count > 0) &&
           (bytes = link_flow_next_bytes(&tail->flow, now_ns)) > 0) {
        /* Reading suspends, so the caller looks at the term and the answers again afterwards. */
        if (tail->sent == tail->run.entry_count)
            return tail->accepted < tail->sent ? extend_run(tail, status->first_index) : 0;
        send_one(tail, status->hard_state.commit, bytes);
    }
    return rc;
}

/*
 * Probes a follower that is overdue or has a gap, and returns whether to keep waiting for it. A
 * follower drops entries while it is loading or far behind in applying, which can take minutes. The
 * wait continues while it answers empty appends, because releasing the held log would cost it
 * another snapshot. A quarantined follower is not waited for: it applies nothing until it gets a
 * copy, and that copy has to wait for this transfer.
 */
static bool
keeps_waiting(struct tail *tail, uint64_t now_ns)
{
    struct snapshot_send *send = tail->send;
    if (is_overdue(tail, now_ns) || has_gap(tail)) {
        tail->asked_ns = now_ns;
        send->follower.rejected_index = 0;
        ask_for(tail, tail->match);
        if (tail->sent > tail->accepted) {
            send->follower.asked_index = tail->run.entries[tail->sent - 1].index;
            ask_for(tail, send->follower.asked_index);
        }
    }
    uint64_t silence_ns = snapshot_send_silence_ns(send);
    if (amount_less(now_ns, tail->moved_ns) < silence_ns)
        return true;
    return amount_less(now_ns, send->follower.confirmed_ns) < silence_ns &&
           !quarantine_peer_is_unfit(tail->replica, send->node);
}

/*
 * Sends entries until Raft can take over. If any came from the disk, it then waits until the
 * follower has the entries that Raft had in memory at that point. Otherwise the held log would be
 * released while the follower could still fall behind Raft's memory.
 */
static int
follow(struct tail *tail)
{
    uint64_t target = 0;
    int rc = 0;
    while (rc == 0) {
        struct raft_status status;
        uint64_t now_ns = skein_now_ns();
        raft_status(tail->replica->raft, &status);
        if (!snapshot_send_is_wanted(tail->send) ||
            !raft_status_peer(&status, tail->send->message.to))
            return -SKEIN_ECANCELED;
        note_accepted(tail, now_ns);
        bool core_has_next =
            tail->match + 1 >= status.first_index && !tail->send->follower.takes_no_log;
        if (core_has_next && target == 0 && tail->count > 0)
            target = status.last_index;
        if (core_has_next && tail->match >= target)
            return 0;
        if (!core_has_next && (rc = send_some(tail, &status, now_ns)) < 0)
            return rc;
        if (!keeps_waiting(tail, now_ns))
            return -SKEIN_ETIMEDOUT;
        if (skein_wait(&tail->send->wake, skein_deadline_in(LOOK_NS)) == -SKEIN_ECANCELED)
            rc = -SKEIN_ECANCELED;
    }
    return rc;
}

int
snapshot_tail_send(struct snapshot_send *send)
{
    struct replica *replica = send->replica;
    uint64_t begun_ns = skein_now_ns();
    bool has_snapshot = send->snapshot.index > 0;
    struct tail tail = {.send = send,
                        .replica = replica,
                        .index = send->snapshot.index,
                        .term = send->snapshot.term,
                        .match = send->follower.index,
                        .moved_ns = begun_ns,
                        .asked_ns = has_snapshot ? begun_ns : 0};
    send->follower.lacks_position = send->follower.lacks_asked = false;
    send->follower.asked_index = send->follower.rejected_index = 0;
    progress_phase(&send->task, "sending the log",
                   log_hold_bytes_after(replica, snapshot_send_position(send)));
    int rc = follow(&tail);
    wal_group_recovery_deinit(&tail.run);
    bool is_gone = has_snapshot && rc == -SKEIN_ENOTFOUND;
    sometimes_if(is_gone, "snapshot.tail_gone");
    sometimes_if(has_snapshot && tail.count > 0, "snapshot.tail_from_disk");
    const char *text = "missed entries sent from the disk";
    if (is_gone)
        text = "a snapshot took so long that the log after it is gone; another snapshot follows "
               "(see --catchup-log-bytes)";
    else if (has_snapshot)
        text = "entries after a snapshot sent from the disk";
    if (tail.count > 0 || is_gone || rc == -SKEIN_ECORRUPT)
        replica_log(replica, rc == 0 ? OBS_INFO : OBS_WARN, text,
                    "to=%u result=%s entries=%" PRIu64 " bytes=%" PRIu64 " ms=%" PRIu64, send->node,
                    rc < 0 ? skein_error_name(rc) : "whole", tail.count, tail.bytes,
                    (skein_now_ns() - begun_ns) / MS_NS);
    return rc;
}
