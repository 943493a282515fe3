/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Applies committed entries to the state machine, and passes the replies to the waiting requests.
 *
 * Invariants:
 * 1. Entries are applied once each, in the order of the log.
 * 2. An entry's effect depends only on its bytes and on the replicated state. Whether a request
 *    waits for it on this node decides only whether a reply is built.
 * 3. A request gets the reply of its own command, which its proposal's index and term and its own
 *    ordinal identify.
 */
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/mutation.h"
#include "replica/apply/apply.h"
#include "replica/apply/internal.h"
#include "replica/apply/fatal.h"
#include "replica/audit.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/upgrade/upgrade.h"
#include "replica/control/delta.h"
#include "replica/control/internal.h"
#include "replica/feed.h"
#include "replica/history/recorder.h"
#include "replica/propose/propose.h"
#include "replica/pruning.h"
#include "replica/reconfig/members.h"
#include "replica/request/answer.h"
#include "replica/request/parking.h"
#include "replica/request/request.h"
#include "replica/snapshot/checkpoint.h"
#include "replica/state/log.h"
#include "replica/txn/participant.h"
#include "skein/shard.h"
#include "raft/codec.h"
#include "raft/membership/confchange.h"
#include "replica/control.h"
#include "replica/session/sessions_internal.h"
#include "replica/wire/entry.h"
#include "replica/state/replica.h"
#include "skein/error.h"

#include <inttypes.h>

/* What sessions_take and control_take return for a command that the state machine must execute. */
#define MUST_EXECUTE 1
/* About what an entry takes in the log besides its data. */
#define ENTRY_OVERHEAD_BYTES 64u

/* Keeps a reply in memory if its session did not store it, for example because it is too long. Only
 * the key-value store needs this, because its blocked clients must get replies of any length. The
 * store is recognized by its sequencer, which other state machines lack. */
static void
hold_long_reply(struct replica *replica, struct bytes reply)
{
    struct sessions *sessions = replica->sessions;
    if (sessions->has_kept_reply || !replica->sequence.sequencer)
        return;
    if (!sessions->last_replies)
        sessions->last_replies = last_replies_open(&replica->host->driver->last_replies,
                                                   &order_origin_of(replica)->held_reply_bytes);
    last_replies_add(sessions->last_replies, replica->host->options.machine_ops, replica->machine,
                     sessions->taken_id, sessions->taken_sequence, reply);
}

/* Frees @proposal. Its requests that are still unanswered are tried again if that is safe. */
static void
finish_proposal(struct replica *replica, struct proposal *proposal, int status)
{
    while (!list_is_empty(&proposal->requests)) {
        struct request *request = LIST_ENTRY(proposal->requests.next, struct request, link);
        skein_assert(request->state == REQUEST_PROPOSED);
        if (delivery_is_repeatable(&request->delivery) && request->origin == 0)
            request_repeat(replica, request);
        else if (status == -SKEIN_ENOLEADER && !request->keeps_stamp)
            request_requeue(replica, request); /* another entry was committed in its place */
        else
            request_finish(replica, request, status, NULL, 0);
    }
    list_remove(&proposal->link);
    bytes_unref(&proposal->replayable);
    mem_free(proposal);
}

/*
 * Returns the proposal that became @entry, or NULL, and fails the proposals that can never be
 * applied. Those are proposals for the same index in another term, because an entry has only one
 * position, and proposals of an earlier term for a later index, because the terms in a log never
 * decrease.
 */
static struct proposal *
claim_proposal(struct replica *replica, const struct raft_entry *entry)
{
    struct proposal *found = NULL;
    list_for_each_safe (link, &replica->proposals) {
        struct proposal *proposal = LIST_ENTRY(link, struct proposal, link);
        if (proposal->term >= entry->term && proposal->index > entry->index)
            break;
        if (proposal->index < entry->index)
            continue;
        skein_assert(!found || proposal->term != entry->term);
        if (proposal->term == entry->term)
            found = proposal;
        else
            finish_proposal(replica, proposal, -SKEIN_ENOLEADER);
    }
    return found;
}

/* Returns the request that waits for command @ordinal, or NULL if its caller has given up. */
static struct request *
waiter_of(struct proposal *proposal, uint32_t ordinal)
{
    if (!proposal || list_is_empty(&proposal->requests))
        return NULL;
    struct request *first = LIST_ENTRY(proposal->requests.next, struct request, link);
    return first->ordinal == ordinal || mutation_on(MUTATION_REPLY_TO_NEXT) ? first : NULL;
}

/* Handles a command that is a transaction's request or is blocked by a lock. Returns false for any
 * other command. */
static bool
apply_locking(struct replica *replica, struct replica_command *command, bool in_session,
              struct request *waiter)
{
    struct wire_writer *out = &replica->host->reply;
    struct txn_request request;
    command->locks = txn_held_locks(replica);
    uint64_t blocker = txn_apply_blocker(replica, command, in_session);
    if (blocker && waiter) {
        waiter->wait.is_for_rows |= !txn_write_blocker(replica, command->data, in_session);
        txn_park(replica, waiter, blocker);
    }
    if (blocker || !in_session || !txn_decode(replica, command->data, &request))
        return blocker != 0;
    enum txn_verdict verdict = txn_apply(replica, &request, command, waiter ? out : NULL);
    bool has_failed = persist_machine_failed(replica);
    if (waiter && !has_failed &&
        !(verdict == TXN_CONFLICT && txn_take_conflict(replica, waiter, &request)))
        request_finish(replica, waiter, 0, out->data, out->count);
    out->count = 0;
    /* Answer parked requests now, because the entry's next command may lock the same keys again. */
    if (!has_failed && request.op != TXN_LOCK)
        txn_answer_parked(replica);
    return true;
}

/* Answers an inquiry into a write's outcome. An inquiry changes no state, so only the replica with
 * the waiting request evaluates it. */
static void
answer_inquiry(struct replica *replica, struct bytes command, struct request *waiter)
{
    struct wire_writer *out = &replica->host->reply;
    if (!waiter)
        return;
    outcomes_answer(
        replica,
        bytes_borrow(command.data + SESSIONS_HEAD_BYTES, command.count - SESSIONS_HEAD_BYTES), out);
    request_finish(replica, waiter, 0, out->data, out->count);
    out->count = 0;
}

/*
 * Takes a command that is flagged as being in a session. Control commands and renewals only share
 * that encoding, so @in_session is cleared for them. **Returns** MUST_EXECUTE, with the command
 * unwrapped; 0, with the reply in @out_kept, as for a retry; or the command's error.
 */
static int
take_session_command(struct replica *replica, struct replica_command *command, bool *in_session,
                     struct bytes *out_kept)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    struct sessions *sessions = replica->sessions;
    if (control_is(command->data)) {
        *in_session = false;
        return control_take(replica, command, out_kept);
    }
    if (replica->edition.log >= REPLICA_EDITION_RENEWALS && sessions_is_renewal(command->data)) {
        *in_session = false;
        *out_kept = sessions_renew(sessions, command->data, command->time_ms);
        return 0;
    }
    if (replica->edition.log >= REPLICA_EDITION_COMPARES) {
        sessions_compare(sessions, ops->head_bytes);
        sessions_set_resolver(sessions, ops->resolver);
    }
    return sessions_take(sessions, command->data, command->time_ms, &command->data, out_kept);
}

/* Applies one command of an entry, and replies to @waiter, if any. @stamp holds the number that was
 * logged with the command. */
static void
apply_one(struct replica *replica, struct replica_command *command, bool in_session,
          uint32_t ordinal, const struct order_stamp *stamp, struct request *waiter)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    struct wire_writer *out = &replica->host->reply;
    struct bytes kept = {0}, whole = command->data;
    /* An offline tool that replays the log has no Raft core, and records no outcomes. */
    bool records = stamp->number && replica->raft;
    if (in_session) {
        if (inquiry_is(command->data)) {
            answer_inquiry(replica, command->data, waiter);
            return;
        }
        replica->sessions->knows_serial = replica->edition.log >= REPLICA_EDITION_SERIAL;
        replica->sessions->knows_borrowed = replica->edition.log >= REPLICA_EDITION_BORROWED;
    }
    if ((in_session || replica->sessions->locks.held_count || ops->is_keyless) &&
        apply_locking(replica, command, in_session, waiter)) {
        if (records && mutation_on(MUTATION_OUTCOME_OF_SKIPPED))
            outcomes_record(replica, *stamp, ordinal, &kept);
        return;
    }
    int rc = in_session ? take_session_command(replica, command, &in_session, &kept) : MUST_EXECUTE;
    struct bytes reply = kept;
    bool has_reply = rc == 0;
    if (rc == MUST_EXECUTE) {
        /* Without a waiter, the reply is needed only for a retry or an inquiry. */
        command->is_spare = records && !waiter && !in_session && !ops->replies_only_to_callers;
        has_reply = waiter || in_session || command->is_spare;
        ops->apply(replica->machine, command, has_reply ? out : NULL);
        if (persist_machine_failed(replica)) {
            out->count = 0;
            return; /* the replica has halted, which ends this request along with all others */
        }
        rc = 0;
        reply = bytes_borrow(out->data, out->count);
        if (audit_is_on())
            audit_execute(replica, ordinal, whole, command->data, waiter, reply);
        if (in_session) {
            sessions_keep(replica->sessions, reply.data, reply.count);
            hold_long_reply(replica, reply);
        }
    }
    /* Record a write even if it has no reply. Otherwise an inquiry would find nothing, and the
     * write would be sent again. */
    if (records)
        outcomes_record(replica, *stamp, ordinal, has_reply ? &reply : NULL);
    if (waiter)
        request_finish(replica, waiter, rc, reply.data, reply.count);
    bytes_unref(&kept);
    out->count = 0;
}

void
apply_fail_unreadable(struct replica *replica, const struct raft_entry *entry)
{
    host_fail(replica->host, -SKEIN_EFORMAT,
              "%.300s: entry %" PRIu64
              " of the log is of a kind that this version does not know; start "
              "this node with the version that the others run",
              replica->host->data_dir, entry->index);
}

/* Log time never goes back, even if a leader's clock has. The log clock is behind the entry when
 * the log is replayed after a restart. */
static void
advance_log_time(struct replica *replica, uint64_t time_ms)
{
    if (time_ms > replica->log_time_ms)
        replica->log_time_ms = time_ms;
    if (time_ms > replica->clock.time_ms)
        log_clock_see(&replica->clock, time_ms, skein_now_ns());
    if (replica->sessions->stats.borrowed_count > 0)
        sessions_sweep(replica->sessions, replica->log_time_ms);
}

static void
apply_commands(struct replica *replica, const struct raft_entry *entry, struct proposal *proposal)
{
    struct entry_reader reader;
    if (entry->data.count == 0) /* a new leader's first entry */
        return;
    if (entry_is_word(entry->data)) {
        edition_apply(replica, entry);
        return;
    }
    if (entry_open(&reader, entry->data) < 0) {
        apply_fail_unreadable(replica, entry);
        return;
    }
    advance_log_time(replica, reader.time_ms);
    const struct replica_upgrade_ops *upgrade = replica->host->options.machine_ops->upgrade;
    bool has_timer = proposal && proposal->has_timer;
    uint64_t begun_ns = upgrade || has_timer ? skein_now_ns() : 0;
    for (uint32_t ordinal = 0; reader.left > 0 && !replica_is_halted(replica); ordinal++) {
        bool in_session;
        struct bytes data = entry_next(&reader, &in_session);
        struct replica_command command = {
            .index = entry->index, .time_ms = replica->log_time_ms, .data = data};
        if (mutation_on(MUTATION_LOCAL_CLOCK))
            command.time_ms = skein_wall_ns() / 1000000;
        const struct order_stamp stamp = entry_next_number(&reader, ordinal);
        struct request *waiter = waiter_of(proposal, ordinal);
        fatal_at_command(replica, ordinal, waiter);
        if (!replica->fatal.leaving || !left_out_takes(replica, ordinal, data, in_session))
            apply_one(replica, &command, in_session, ordinal, &stamp, waiter);
    }
    if (has_timer)
        replica->timer_work_ns += skein_now_ns() - begun_ns;
    if (upgrade)
        upgrade->on_applied(replica->machine, skein_now_ns() - begun_ns);
}

static void
apply_config(struct replica *replica, const struct raft_entry *entry)
{
    struct raft_status status;
    struct raft_conf_change change;
    const struct raft_config before = replica->config;
    if (raft_decode_conf_change(entry->type, entry->data, &change) < 0) {
        apply_fail_unreadable(replica, entry);
        return;
    }
    int rc = raft_apply_config(replica->raft, entry);
    raft_status(replica->raft, &status);
    replica->config = status.config;
    if (rc == 0) {
        members_apply_roster(replica, entry, &before);
        members_sync_group(replica);
    }
    replica_log(replica, OBS_INFO, "configuration changed",
                "index=%" PRIu64 " voters=%u members=%u result=%s", entry->index,
                raft_config_count(&replica->config, RAFT_VOTER), replica->config.count,
                rc < 0 ? skein_error_name(rc) : "applied");
    membership_refresh(replica);
}

/*
 * Lets the state machine prepare for @entry, which may suspend.
 * **Returns** false if the replica has failed meanwhile.
 */
static bool
prepare_entry(struct replica *replica, const struct raft_entry *entry)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    persist_prepare_entry(replica, entry);
    if (ops->persist && entry->type == RAFT_ENTRY_NORMAL)
        delta_read_ahead(replica, entry->data);
    /* A migration step has no commands, but it also fills the write buffer of a table on disk, so
     * it needs `prepare` too. */
    if (ops->upgrade && ops->prepare && entry->type == RAFT_ENTRY_NORMAL &&
        entry_is_word(entry->data) && ops->prepare(replica->machine, NULL, 0)) {
        replica->checkpoint.persist_wanted = true;
        checkpoint_signal(replica);
    }
    /* Record the entry in the crash log again. Preparing may have suspended, and all replicas of
     * the shard share one slot. */
    if (replica->fatal.slot)
        fatal_set_slot(replica, entry);
    return replica->phase != REPLICA_FAILED;
}

/* Tells everything that follows the log about an applied entry. */
static void
note_applied(struct replica *replica, const struct raft_entry *entry, struct proposal *proposal)
{
    replica->applied_index = entry->index;
    replica->applied_term = entry->term;
    replica->entries_applied++;
    if (audit_is_on())
        audit_note(replica, AUDIT_APPLY, false);
    audit_act(AUDIT_ACT_APPLIED, replica, entry, 0);
    raft_applied(replica->raft, entry->index);
    recorder_add(replica, entry);
    if (replica->fence.tap)
        replica->fence.tap->on_entry(replica->fence.tap, entry);
    if (proposal) {
        propose_answered(replica, proposal);
        finish_proposal(replica, proposal, -SKEIN_EUNKNOWN);
    }
    checkpoint_note_applied(replica, entry->index, entry->data.count + ENTRY_OVERHEAD_BYTES);
    if (replica->fatal.count > 0)
        fatal_forget_passed(replica);
}

enum entry_fate { ENTRY_APPLIED, ENTRY_POSTPONED, ENTRY_HALTED };

/* Applies @entry, or postpones it and the others of the @left_count to the backlog. A crash between
 * fatal_enter and fatal_leave is blamed on this entry (fatal.h). */
static enum entry_fate
apply_entry(struct replica *replica, const struct raft_entry *entry, size_t left_count,
            uint64_t turn_end_ns)
{
    if (fatal_watches(replica, entry))
        fatal_check(replica, entry);
    if (backlog_takes(replica, entry, left_count, turn_end_ns))
        return ENTRY_POSTPONED;
    fatal_enter(replica, entry);
    if (!prepare_entry(replica, entry)) {
        fatal_leave(replica);
        return ENTRY_HALTED;
    }
    /* Stop if the replica was quarantined, or a save began, while the entry was being prepared. No
     * part of the entry has been applied yet. */
    if ((replica_is_halted(replica) || replica_is_held(replica)) &&
        backlog_takes(replica, entry, left_count, turn_end_ns)) {
        fatal_leave(replica);
        return ENTRY_POSTPONED;
    }
    skein_assert(entry->index == replica->applied_index + 1); /* invariant 1 */
    skein_assert(entry->term >= replica->applied_term);
    struct proposal *proposal = claim_proposal(replica, entry);
    skein_assert(!proposal || proposal->index == entry->index); /* invariant 3 */
    if (raft_entry_is_config(entry->type))
        apply_config(replica, entry);
    else if (entry->type == RAFT_ENTRY_NORMAL && !replica->host->options.witness)
        apply_commands(replica, entry, proposal);
    fatal_leave(replica);
    /* A quarantined replica skips the remaining entries, because a copy will replace its state. */
    if (replica_is_halted(replica))
        return ENTRY_HALTED;
    note_applied(replica, entry, proposal);
    return ENTRY_APPLIED;
}

/* Resumes the requests that have waited for the log to be applied: writes behind a fence or a
 * script, the attempts of blocked clients, and reads. */
static void
resume_requests(struct replica *replica)
{
    bool has_held_writes = replica->fence.holds_writes || replica->resolve_waits;
    if ((has_held_writes && !list_is_empty(&replica->queue)) ||
        !list_is_empty(&replica->sequence.held))
        replica_signal(replica);
    apply_reads(replica);
}

void
apply_entries(struct replica *replica, const struct raft_entry *entries, size_t count)
{
    uint64_t turn_end_ns = count > 0 ? backlog_turn_end_ns(replica) : 0;
    for (size_t i = 0; i < count && replica->phase != REPLICA_FAILED; i++) {
        enum entry_fate fate = apply_entry(replica, &entries[i], count - i, turn_end_ns);
        if (fate == ENTRY_HALTED)
            return;
        if (fate == ENTRY_POSTPONED)
            break;
    }
    if (replica->parking.has_released && replica->phase != REPLICA_FAILED)
        txn_unpark(replica);
    /* Give back the memory that one long reply has taken. */
    if (replica->host->reply.capacity > ENVELOPE_FORWARD_BYTES_MAX)
        wire_writer_deinit(&replica->host->reply);
    if (count > 0)
        resume_requests(replica);
}

/* Applies a configuration entry without a Raft core, by the rules of apply_config: an undecodable
 * entry fails the replica, and an invalid change is skipped. */
static void
apply_config_alone(struct replica *replica, const struct raft_entry *entry)
{
    struct raft_conf_change change;
    struct raft_next next;
    if (raft_decode_conf_change(entry->type, entry->data, &change) < 0)
        apply_fail_unreadable(replica, entry);
    else if (raft_next(&replica->config, &change, &next) == RAFT_REFUSAL_NONE)
        replica->config = next.config;
}

void
apply_alone(struct replica *replica, const struct raft_entry *entry)
{
    skein_assert(entry->index == replica->applied_index + 1);
    fatal_enter(replica, entry);
    /* Do not prepare an entry whose commands are left out, because reading ahead for them may be
     * the very thing that crashes the process. */
    bool is_ready = left_out_begin(replica, entry) || prepare_entry(replica, entry);
    if (is_ready && entry->type == RAFT_ENTRY_NORMAL)
        apply_commands(replica, entry, NULL);
    else if (is_ready && raft_entry_is_config(entry->type))
        apply_config_alone(replica, entry);
    fatal_leave(replica);
    if (replica->fatal.leaving)
        left_out_end(replica);
    if (replica->phase == REPLICA_FAILED)
        return;
    replica->applied_index = entry->index;
    replica->applied_term = entry->term;
    outcomes_skip(replica);
}

void
apply_command_alone(struct replica *replica, struct bytes data, bool in_session)
{
    struct replica_command command = {replica->applied_index, replica->log_time_ms, data};
    apply_one(replica, &command, in_session, 0, &(struct order_stamp){0}, NULL);
}

/* Proposals up to @index end with an unknown outcome, because the installed snapshot may or may not
 * include them. */
void
apply_forget_proposals(struct replica *replica, uint64_t index)
{
    list_for_each_safe (link, &replica->proposals) {
        struct proposal *proposal = LIST_ENTRY(link, struct proposal, link);
        if (proposal->index <= index)
            finish_proposal(replica, proposal, -SKEIN_EUNKNOWN);
    }
}

void
edition_apply(struct replica *replica, const struct raft_entry *entry)
{
    struct replica_edition next;
    char why[512];
    if (entry_edition(entry->data, &next) < 0) {
        apply_fail_unreadable(replica, entry);
        return;
    }
    if (!edition_covers(edition_known(replica->host), next)) {
        int rc = edition_explain(replica->host, next, why);
        host_fail(replica->host, rc, "%s", why);
        return;
    }
    /* The entry would run a step of a migration, so skip it. The leader proposes it again. */
    if (pruning_holds_keyless(replica))
        return;
    const struct replica_edition before = replica->edition;
    if (edition_covers(next, replica->edition))
        replica->edition = next;
    /* Earlier editions do not record a transaction's commit in a session whose time is over. A
     * renewal would revive that session, and a retry would then be applied again. */
    if (before.log < REPLICA_EDITION_RENEWALS && replica->edition.log >= REPLICA_EDITION_RENEWALS)
        sessions_drop_expired(replica->sessions, replica->log_time_ms);
    if (before.log < REPLICA_EDITION_BORROWED && replica->edition.log >= REPLICA_EDITION_BORROWED)
        sessions_adopt_serial(replica->sessions);
    replica_feed_begin(replica, before.machine);
    migration_step(replica, entry, before.machine);
    if (edition_covers(before, replica->edition))
        return;
    replica_log(replica, OBS_INFO, "all nodes support this edition, so it takes effect",
                "index=%" PRIu64 " edition=%u log_edition=%u", entry->index,
                replica->edition.machine, replica->edition.log);
}
