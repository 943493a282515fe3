/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The coordinator of two-phase locking and two-phase commit. Each attempt has a new id:
 *
 *   READING -> LOCKING -> PREPARED -> COMMITTING -> SUCCEEDED
 *
 * 1. COMMIT is sent only after every participant has granted its final LOCK.
 * 2. The first participant that commits decides the transaction. After sending COMMIT, the
 *    coordinator therefore aborts only if every participant has refused it.
 * 3. A participant may forget a commit only after all participants have confirmed it.
 * 4. An attempt's LOCKs either all queue, and then wait only for older transactions
 *    (request/lock_queue.c), or none does. Only a LOCK that is sent while no lock is held may wait
 *    for any transaction. There is thus no deadlock.
 * 5. A round ends before the deadline only with answers, or because the failure detector finds a
 *    partition without a live leader. Another attempt would not make a slow commit faster.
 *
 * The coordinator stores nothing. A crash while READING leaves nothing behind. A later crash leaves
 * records, which control/txn_recovery.c commits if a COMMIT has arrived anywhere, and else aborts.
 */
#include "replica/txn/coordinator.h"

#include "base/amount.h"
#include "base/audit.h"
#include "base/audit_act.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "base/units.h"
#include "replica/session/sessions.h"
#include "replica/locks/locks.h"
#include "peer/timeouts.h"
#include "replica/txn/parts.h"
#include "skein/error.h"
#include "skein/shard.h"

#define WHOLE_AFTER_CHASES 4u
#define STACK_CALL_COUNT 4u
#define MANY_ROUNDS 32u
/* A large request exists in three copies: encoded, wrapped for its session, and in a log entry. */
#define REQUEST_COPY_COUNT 3u
#define PAUSE_NS (5 * MS_NS)
/* How long a COMMIT or an ABORT continues in a cancelled fiber. Both together must fit in the one
 * second that a shutdown grants to a step that it has cancelled. */
#define CANCEL_GRACE_NS (400 * MS_NS)
/* Limits, for each partition, the list of committed transactions that it will be told to forget.
 * The records of transactions that do not fit in the list are removed by recovery instead. */
#define FINISHED_BYTES_MAX (4096u * TXN_ID_BYTES)

struct txn_finished {
    uint32_t partition;
    struct wire_writer ids;
};

void
txn_coordinator_deinit(struct txn_coordinator *coordinator)
{
    for (size_t i = 0; i < coordinator->finished_count; i++)
        wire_writer_deinit(&coordinator->finished[i].ids);
    mem_free(coordinator->finished);
    coordinator->finished = NULL;
    coordinator->finished_count = coordinator->finished_capacity = 0;
    mem_free(coordinator->silent);
    coordinator->silent = NULL;
    coordinator->silent_count = coordinator->silent_capacity = 0;
}

static struct wire_writer *
finished_of(struct txn_coordinator *coordinator, uint32_t partition)
{
    for (size_t i = 0; i < coordinator->finished_count; i++)
        if (coordinator->finished[i].partition == partition)
            return &coordinator->finished[i].ids;
    mem_grow(&coordinator->finished, &coordinator->finished_capacity, coordinator->finished_count,
             sizeof(struct txn_finished));
    coordinator->finished[coordinator->finished_count] = (struct txn_finished){partition};
    return &coordinator->finished[coordinator->finished_count++].ids;
}

/* ---- rounds ---- */

struct round {
    struct txn_request request; /* the fields that are the same for all participants */
    bool is_read;               /* the queries go as plain reads */
    bool outlasts_silence; /* it waits until its deadline even for a partition without a leader */
};

static void
note_lost_locks(struct txn *txn)
{
    txn->has_lost_locks = true;
    txn->loss_count++;
}

static struct replica_call
call_of(struct txn *txn, const struct round *round, struct txn_part *part)
{
    if (round->is_read) {
        struct wire_reader in = wire_reader_of(part->queries.data, part->queries.count);
        struct bytes query = txn_get_list(&in);
        skein_assert(wire_done(&in));
        return (struct replica_call){.kind = REPLICA_READ,
                                     .level = txn->level,
                                     .is_unconfirmed = txn->skips_confirmation,
                                     .generation = part->generation,
                                     .command = bytes_copy(query.data, query.count)};
    }
    struct wire_writer locks = {0}, *finished = finished_of(txn->coordinator, part->partition);
    struct txn_request request = round->request;
    request.id = txn->id;
    if (txn->is_timed)
        request.flags |= TXN_TIMED;
    request.record_number = part->record_number;
    request.forgotten = txn_view(finished);
    if (request.op == TXN_LOCK) {
        txn_sort_wanted(part);
        txn_reserve(&locks, (part->lock_count - part->held_count) * TXN_LOCK_BYTES);
        for (size_t i = part->held_count; i < part->lock_count; i++)
            txn_put_lock(&locks, part->locks[i]);
        request.generation = part->generation;
        request.step = ++part->step;
        request.patience_ms = txn_asked_patience_ms(txn);
        request.locks = txn_view(&locks);
        request.queries = txn_view(&part->queries);
        request.commands = part->stored;
        request.once_list = txn_view(&part->once_queries);
        if (request.participants.count > 0) { /* the final LOCK */
            skein_assert(part->once_queries.count == 0);
            request.commands = txn_view(&part->commands);
            if (part->once.session)
                request.flags |= TXN_ONCE;
            request.receipts = txn_view(&part->receipts);
            if (request.receipts.count > 0)
                request.flags |= TXN_RECEIPTS;
            request.once_list = txn_view(&part->once_list);
            if (txn->asks_order)
                request.flags |= TXN_ASKS_ORDER;
        }
        request.once = part->once;
        if (request.once_list.count > 0)
            request.flags |= TXN_ONCE_LIST;
    }
    struct replica_call call = {.kind = REPLICA_WRITE,
                                .session = TXN_SESSION,
                                .sequence = SESSIONS_OPEN,
                                .command = txn_request_encode(&request)};
    finished->count = 0;
    wire_writer_deinit(&locks);
    return call;
}

static void
take_answer(const struct round *round, struct txn_part *part, const struct replica_call *call)
{
    bytes_unref(&part->answer);
    part->answer = call->status == 0 ? call->reply : (struct bytes){0};
    part->status = call->status;
    part->reply = (struct txn_reply){TXN_HELD, .list = part->answer};
    part->replies = (struct wire_reader){0};
    if (part->status == 0 && !round->is_read) {
        if (!txn_reply_decode(part->answer, &part->reply))
            part->status = -SKEIN_EUNKNOWN;
        part->replies = wire_reader_of(part->reply.list.data, part->reply.list.count);
        part->reply.list = (struct bytes){0};
    }
    part->queries.count = 0;
}

/* Returns whether this node has the memory for a round of reads or LOCKs at the chosen parts. */
static bool
can_spare_round(const struct txn *txn, size_t first, size_t count)
{
    size_t bytes = 0;
    for (size_t i = first; i < first + count; i++) {
        const struct txn_part *part = txn->parts[i];
        if (part->is_chosen)
            bytes += part->queries.count + part->commands.count + part->stored.count +
                     part->once.reply.count + part->once_list.count + part->receipts.count +
                     (part->lock_count - part->held_count) * TXN_LOCK_BYTES;
    }
    return spare_allows(REQUEST_COPY_COUNT * bytes);
}

/* Runs one round: calls the chosen parts among the @count from index @first, in parallel. */
static void
call_chosen(struct txn *txn, const struct round *round, size_t first, size_t count,
            uint64_t deadline_ns)
{
    struct txn_call on_stack[STACK_CALL_COUNT];
    struct txn_call *calls =
        count <= STACK_CALL_COUNT ? on_stack : mem_alloc(count * sizeof(*calls));
    struct txn_part **parts = count ? txn->parts + first : NULL;
    uint32_t call_count = 0;
    txn->round_begun_ns = skein_now_ns();
    uint64_t silent_after_ns =
        round->outlasts_silence ? 0 : txn->round_begun_ns + txn_trusted_ms(txn) * MS_NS;
    for (size_t i = 0; i < count; i++) {
        if (!parts[i]->is_chosen)
            continue;
        calls[call_count] = (struct txn_call){parts[i]->partition, call_of(txn, round, parts[i])};
        calls[call_count++].call.silent_after_ns = silent_after_ns;
    }
    txn->round_count += call_count > 0;
    if (call_count > 0)
        txn->coordinator->call_all(txn->coordinator, calls, call_count, deadline_ns);
    for (size_t i = 0, at = 0; at < call_count; i++) {
        if (!parts[i]->is_chosen)
            continue;
        take_answer(round, parts[i], &calls[at].call);
        if (parts[i]->status == 0)
            txn_set_silent(txn->coordinator, parts[i]->partition, false);
        bytes_unref(&calls[at++].call.command);
    }
    if (calls != on_stack)
        mem_free(calls);
}

bool
txn_part_is_older(const struct txn_part *part)
{
    return part->status == -SKEIN_EINVALID;
}

/* Whether @part has missed @deadline_ns although it has a live leader. */
static bool
is_late(const struct txn *txn, const struct txn_part *part, uint64_t deadline_ns)
{
    struct txn_coordinator *coordinator = txn->coordinator;
    return (part->status == -SKEIN_ENOLEADER || part->status == -SKEIN_EUNKNOWN) &&
           skein_now_ns() >= deadline_ns && coordinator->has_live_leader &&
           coordinator->has_live_leader(coordinator, part->partition);
}

/* Translates a failed read or LOCK into the code that the body returns. */
static int
judge_failure(struct txn *txn, struct txn_part *part)
{
    if (txn_part_is_older(part))
        return -SKEIN_EFORMAT;
    if (part->status != -SKEIN_ENOLEADER && part->status != -SKEIN_EUNKNOWN)
        return part->status;
    /* Report a timeout if many rounds have used up the time: this partition is not at fault. */
    if (txn->round_count > MANY_ROUNDS &&
        txn->round_begun_ns + txn_first_round_ms(txn) * MS_NS > txn->deadline_ns)
        return -SKEIN_ETIMEDOUT;
    if (is_late(txn, part, amount_min(txn->deadline_ns, skein_deadline_ns()))) {
        part->is_late = true; /* invariant 5 */
        return -SKEIN_EAGAIN;
    }
    sometimes("txn.participant_silent");
    part->is_silent = true;
    txn_set_silent(txn->coordinator, part->partition, true);
    return -SKEIN_EAGAIN;
}

static int
judge_lock(struct txn *txn, struct txn_part *part)
{
    /* A LOCK without an answer may have been granted. */
    part->may_hold |= part->status == -SKEIN_EUNKNOWN || part->status == -SKEIN_ECANCELED;
    if (part->status < 0)
        return judge_failure(txn, part);
    switch (part->reply.verdict) {
    case TXN_HELD:
        txn_note_granted(part);
        if (part->once_queries.count > 0)
            txn_append(&txn->refusals, txn_get_list(&part->replies));
        part->once_queries.count = 0;
        if (part->reply.time_ms > txn->locked_ms)
            txn->locked_ms = part->reply.time_ms;
        part->may_hold = part->has_replies = true;
        part->is_stuck = false;
        part->record_number = part->reply.record_number;
        part->order_version = part->reply.order_version;
        return 0;
    case TXN_MOVED:
        return -SKEIN_EMOVED;
    case TXN_REPEATED:
        txn->repeated = bytes_copy(part->replies.at, wire_left(&part->replies));
        return -SKEIN_EEXIST;
    case TXN_NO_SESSION:
        return part->reply.session_error;
    case TXN_ONCE_REFUSED:
        wire_put_raw(&txn->refusals, part->replies.at, wire_left(&part->replies));
        return -SKEIN_EAGAIN;
    case TXN_CONFLICT:
        txn_note_refusal(txn, part);
        return -SKEIN_EAGAIN;
    default:
        /* Recovery has ended this transaction, or its id is too old for the participant's floor,
         * which recovery raised to end another transaction. The next attempt gets an id above the
         * floor. */
        if (part->reply.floor > txn->coordinator->timestamp)
            txn->coordinator->timestamp = part->reply.floor;
        if (part->step > 1)
            note_lost_locks(txn);
        return -SKEIN_EAGAIN;
    }
}

/* The action that a call's result requires, from the mildest to the most severe. */
enum remedy { REMEDY_NONE, REMEDY_RETRY, REMEDY_NEW_MAP, REMEDY_GIVE_UP };

static enum remedy
remedy_of(int rc)
{
    switch (rc) {
    case 0:
        return REMEDY_NONE;
    case -SKEIN_EAGAIN:
        return REMEDY_RETRY;
    case -SKEIN_EMOVED:
        return REMEDY_NEW_MAP;
    default:
        return REMEDY_GIVE_UP;
    }
}

static int
worse(int a, int b)
{
    return remedy_of(b) > remedy_of(a) ? b : a;
}

/* Returns whether the transaction needs a partition that is not answering, and so is unlikely to
 * commit. The attempt then fails before it takes or keeps a lock, and await_silent waits without
 * holding any lock. */
static bool
needs_silent_partition(struct txn *txn)
{
    if (txn->coordinator->silent_count == 0)
        return false;
    for_each_part (part, txn)
        part->is_silent |= txn_is_silent(txn->coordinator, part->partition);
    sometimes_if(txn_has_silent_part(txn), "txn.doomed_takes_no_lock");
    return txn_has_silent_part(txn);
}

/* Returns how long the last round took. That is capped, so that an outage counts little. */
static uint64_t
round_ns(const struct txn *txn)
{
    uint64_t took_ns = amount_less(skein_coarse_now_ns(), txn->round_begun_ns);
    return amount_min(took_ns, amount_max(2 * txn->coordinator->commit_ns, SECOND_NS));
}

/* Two slow rounds in a row raise commit_ns at once, because the first conflicts on a slow disk must
 * already be handled differently. A single one may be due to a pause. */
static void
note_round(struct txn_coordinator *coordinator, uint64_t took_ns)
{
    uint64_t shorter_ns = amount_min(took_ns, coordinator->last_round_ns);
    if (shorter_ns > 2 * coordinator->commit_ns)
        coordinator->commit_ns = shorter_ns;
    coordinator->last_round_ns = took_ns;
}

/* Sends LOCK with @flags to the chosen parts among the @count from index @first, all at once. */
static int
lock_parts(struct txn *txn, uint8_t flags, struct bytes participants, size_t first, size_t count)
{
    const struct round round = {{TXN_LOCK, .flags = flags, .participants = participants}};
    int rc = 0;
    if (needs_silent_partition(txn))
        return -SKEIN_EAGAIN;
    if (!can_spare_round(txn, first, count))
        return -SKEIN_ENOMEM;
    txn_start_renewal(txn);
    call_chosen(txn, &round, first, count, txn->deadline_ns);
    for (size_t i = first; i < first + count; i++) {
        if (!txn->parts[i]->is_chosen)
            continue;
        txn->phase = TXN_PHASE_LOCKING;
        rc = worse(rc, judge_lock(txn, txn->parts[i]));
    }
    /* Such a LOCK waits for no other, but a leader may refuse it without a commit. */
    if (flags == 0 && !txn_has_silent_part(txn) && round_ns(txn) > txn->coordinator->commit_ns)
        note_round(txn->coordinator, round_ns(txn));
    return rc;
}

/* A part that has not let the last attempt queue comes first and alone, so that this wait blocks
 * nobody. */
static int
lock_at_once(struct txn *txn, struct bytes participants)
{
    for (size_t i = 0; txn->queues && txn->phase == TXN_PHASE_READING && i < txn->part_count; i++) {
        if (!txn->parts[i]->is_chosen || !txn->parts[i]->is_stuck)
            continue;
        int rc = lock_parts(txn, TXN_WAIT | TXN_QUEUE, participants, i, 1);
        if (rc < 0)
            return rc;
        txn->parts[i]->is_chosen = false;
        buggify_pause("txn.between_locks");
    }
    return lock_parts(txn, txn->queues ? TXN_QUEUE : 0, participants, 0, txn->part_count);
}

/* Sends LOCK to the chosen parts. @participants is empty except in the final LOCK. */
static int
lock_chosen(struct txn *txn, struct bytes participants)
{
    int rc = lock_at_once(txn, participants);
    if (!txn->renews_locks)
        txn_stop_renewal(txn);
    txn->has_first_locks |= rc == 0 && txn->phase == TXN_PHASE_LOCKING;
    return rc;
}

int
txn_lock(struct txn *txn)
{
    txn_begin_locking(txn);
    for_each_part (part, txn)
        part->is_chosen = part->lock_count > part->held_count || part->queries.count > 0 ||
                          part->stored.count > 0;
    return lock_chosen(txn, (struct bytes){0});
}

int
txn_store(struct txn *txn, struct txn_part *part, struct bytes command)
{
    struct wire_writer list = {0};
    if (!spare_reserve(&list, command.count))
        return -SKEIN_ENOMEM;
    txn_put_list(&list, command.data, command.count);
    part->stored = txn_view(&list);
    txn->command_bytes = list.count;
    int rc = txn_lock(txn);
    part->stored = (struct bytes){0};
    wire_writer_deinit(&list);
    return rc;
}

/* Takes the wanted locks before a read. Under an exclusive lock the queries go with the LOCK,
 * because a plain read would wait for that very lock. The other queries are kept for a plain read,
 * which can run long without blocking the replica. */
static int
lock_for_reads(struct txn *txn)
{
    struct wire_writer *deferred = mem_zalloc((txn->part_count + 1) * sizeof(*deferred));
    for (size_t i = 0; i < txn->part_count; i++) {
        struct txn_part *part = txn->parts[i];
        if (!txn_wants_exclusive(part)) {
            deferred[i] = part->queries;
            part->queries = (struct wire_writer){0};
        }
    }
    int rc = txn_lock(txn);
    struct wire_writer *next = deferred;
    for_each_part (part, txn) {
        if (part->queries.count > 0) {
            wire_put_raw(&part->queries, next->data, next->count);
            wire_writer_deinit(next++);
        } else {
            wire_writer_deinit(&part->queries);
            part->queries = *next++;
        }
    }
    mem_free(deferred);
    return rc;
}

int
txn_read(struct txn *txn)
{
    int rc = txn->locks_first ? lock_for_reads(txn) : 0;
    return rc < 0 ? rc : txn_peek(txn);
}

int
txn_peek(struct txn *txn)
{
    uint64_t begun_ns = skein_now_ns();
    int rc = 0;
    if (txn->phase != TXN_PHASE_READING && needs_silent_partition(txn))
        return -SKEIN_EAGAIN;
    for_each_part (part, txn)
        part->is_chosen = part->queries.count > 0;
    if (!can_spare_round(txn, 0, txn->part_count))
        return -SKEIN_ENOMEM;
    /* A read needs no commit. If it takes several, other transactions keep locking its keys, and
     * only a place in their queue gets it through. */
    uint64_t deadline_ns = txn->deadline_ns;
    if (!txn->locks_first && txn->phase == TXN_PHASE_READING)
        deadline_ns = amount_min(deadline_ns, begun_ns + txn_first_round_ms(txn) * MS_NS +
                                                  2 * txn->coordinator->commit_ns);
    call_chosen(txn, &(struct round){.is_read = true}, 0, txn->part_count, deadline_ns);
    for_each_part (part, txn) {
        if (!part->is_chosen || part->status == 0)
            continue;
        bool is_starved = deadline_ns < txn->deadline_ns && is_late(txn, part, deadline_ns);
        rc = worse(rc, is_starved ? -SKEIN_EAGAIN : judge_failure(txn, part));
    }
    if (rc == 0)
        txn_allow(txn, skein_now_ns() - begun_ns);
    return rc;
}

/* Chooses every part for the next round, and appends the list of participants to @out. */
static void
choose_all(const struct txn *txn, bool with_record_numbers, struct wire_writer *out)
{
    txn_reserve(out, txn->part_count * TXN_PARTICIPANT_BYTES);
    for_each_part (part, txn) {
        wire_put_u32(out, part->partition);
        wire_put_u64(out, with_record_numbers ? part->record_number : 0);
        part->is_chosen = true;
    }
}

static __attribute__((cold, noinline)) void
audit_attempt(const struct txn *txn, enum audit_kind kind)
{
    (void)audit_hook(&(struct audit_event){kind, .txn.id = txn->id.timestamp ^ txn->id.random});
}

int
txn_prepare(struct txn *txn)
{
    struct wire_writer participants = {0};
    txn_begin_locking(txn);
    if (audit_is_on())
        audit_attempt(txn, AUDIT_PREPARE);
    txn->command_bytes = 0;
    for_each_part (part, txn)
        txn->command_bytes += part->commands.count;
    choose_all(txn, false, &participants);
    txn->lapse_ns = skein_deadline_in(txn_asked_patience_ms(txn) * MS_NS);
    int rc = lock_chosen(txn, txn_view(&participants));
    if (rc == 0)
        txn->phase = TXN_PHASE_PREPARED;
    wire_writer_deinit(&participants);
    return rc;
}

/* ---- the end of an attempt ---- */

/* The rounds of a COMMIT or an ABORT. Both requests are safe to repeat. */
struct ending {
    struct txn *txn;
    /* Calls the chosen parts, and leaves those chosen that need another round. */
    void (*run_round)(struct txn *txn, struct round *round, uint64_t deadline_ns);
    struct round round;
    uint64_t deadline_ns;
};

static bool
has_chosen(const struct txn *txn)
{
    for_each_part (part, txn)
        if (part->is_chosen)
            return true;
    return false;
}

static bool
was_interrupted(const struct txn_part *part)
{
    return part->status < 0 && skein_cancelled();
}

/* COMMIT and ABORT wait for no lock, so they show how long a commit takes. This is an exponential
 * moving average with alpha 1/4. */
static void
measure_commit(const struct txn *txn)
{
    uint64_t *commit_ns = &txn->coordinator->commit_ns;
    uint64_t took_ns = round_ns(txn);
    note_round(txn->coordinator, took_ns);
    *commit_ns = *commit_ns ? *commit_ns - *commit_ns / 4 + took_ns / 4 : took_ns;
}

static void
run_rounds(void *arg)
{
    struct ending *ending = arg;
    while (!skein_cancelled()) {
        ending->run_round(ending->txn, &ending->round, ending->deadline_ns);
        measure_commit(ending->txn);
        if (!has_chosen(ending->txn) || skein_now_ns() >= ending->deadline_ns)
            return;
        if (skein_sleep(skein_deadline_in(PAUSE_NS)) < 0)
            return;
    }
}

/* Ends the attempt at the chosen parts. A cancelled caller goes on briefly, so that healthy
 * participants release their locks at once, and then leaves the others to recovery. */
static void
end_chosen(struct ending *ending)
{
    if (!has_chosen(ending->txn))
        return;
    /* The calling fiber's own deadline must not cut the rounds short. A new fiber has none, and the
     * join still passes a cancellation on. */
    struct skein_scope scope;
    skein_scope_init(&scope);
    if (skein_deadline_ns() < ending->deadline_ns &&
        skein_spawn(&scope, "txn-end", run_rounds, ending, SKEIN_STACK_LARGE) == 0)
        skein_scope_join(&scope);
    else
        run_rounds(ending);
    if (!skein_cancelled() || !has_chosen(ending->txn))
        return;
    ending->deadline_ns = amount_min(ending->deadline_ns, skein_deadline_in(CANCEL_GRACE_NS));
    skein_shield(true);
    run_rounds(ending);
    skein_shield(false);
}

static void
abort_chosen(struct txn *txn, struct round *round, uint64_t deadline_ns)
{
    call_chosen(txn, round, 0, txn->part_count, deadline_ns);
    for_each_part (part, txn)
        part->is_chosen &= was_interrupted(part);
}

/* Aborts at all participants, and returns whether all locks were still held. Recovery releases the
 * locks of participants that cannot be reached. */
static bool
abort_all(struct txn *txn)
{
    bool were_held = true;
    txn_stop_renewal(txn);
    for_each_part (part, txn)
        part->is_chosen = part->may_hold;
    if (!has_chosen(txn))
        return true;
    uint64_t deadline_ns =
        amount_max(skein_deadline_in(txn_first_round_ms(txn) * MS_NS), txn->deadline_ns);
    end_chosen(&(struct ending){txn, abort_chosen, {{TXN_ABORT}}, deadline_ns});
    for_each_part (part, txn) {
        were_held &= !part->may_hold || (part->status == 0 && part->reply.verdict == TXN_HELD);
        part->may_hold = false;
    }
    return were_held;
}

int
txn_release(struct txn *txn)
{
    skein_assert(txn->phase <= TXN_PHASE_PREPARED);
    if (!abort_all(txn)) {
        sometimes("txn.reader_lost_locks");
        note_lost_locks(txn);
        return -SKEIN_EAGAIN;
    }
    audit_act(AUDIT_ACT_RELEASED, NULL, txn, 0);
    txn->phase = TXN_PHASE_SUCCEEDED;
    return 0;
}

/* Runs one round of COMMIT, and chooses the parts that need another round. A participant refuses
 * COMMIT if recovery has frozen the transaction there. Once any other participant has committed,
 * the next round forces it to commit, as recovery would. */
static void
commit_chosen(struct txn *txn, struct round *round, uint64_t deadline_ns)
{
    call_chosen(txn, round, 0, txn->part_count, deadline_ns);
    for_each_part (part, txn) {
        if (!part->is_chosen)
            continue;
        part->is_committed = part->status == 0 && part->reply.verdict == TXN_COMMITTED;
        part->has_replies = part->is_committed && part->reply.has_replies;
        if (part->is_committed)
            txn->phase = TXN_PHASE_SUCCEEDED;
    }
    for_each_part (part, txn) {
        bool is_frozen = part->status == 0 && part->reply.verdict == TXN_FROZEN;
        part->is_chosen = part->status == -SKEIN_EBUSY || part->status == -SKEIN_EMOVED ||
                          was_interrupted(part) || (is_frozen && txn->phase == TXN_PHASE_SUCCEEDED);
        sometimes_if(is_frozen && part->is_chosen, "txn.coordinator_forces_commit");
    }
    round->request.flags = txn->phase == TXN_PHASE_SUCCEEDED ? TXN_FORCED : 0;
}

static uint64_t
commit_deadline_ns(const struct txn *txn)
{
    uint64_t wait_ns =
        (txn_first_round_ms(txn) + txn_commands_ms(txn)) * MS_NS + txn->coordinator->commit_ns;
    return amount_max(skein_deadline_in(wait_ns), txn->deadline_ns);
}

int
txn_commit(struct txn *txn)
{
    skein_assert(txn->phase == TXN_PHASE_PREPARED); /* invariant 1 */
    txn_stop_renewal(txn);
    /* A COMMIT that finds no record cannot tell an abort from a forgotten commit. So after a pause
     * of this node or its links, the attempt first asks, while it can still be repeated. */
    if (skein_now_ns() >= txn->lapse_ns && !txn_renew(txn, commit_deadline_ns(txn))) {
        sometimes("txn.locks_lapsed_before_commit");
        note_lost_locks(txn);
        return -SKEIN_EAGAIN;
    }
    txn->lapse_ns = SKEIN_NEVER; /* a caller that repeats the COMMIT must not abort (invariant 2) */
    buggify_pause("txn.before_commit");
    txn->phase = TXN_PHASE_COMMITTING;
    audit_act(AUDIT_ACT_DECIDES, NULL, txn, 0);
    struct wire_writer participants = {0};
    bool are_frozen = true, are_committed = true;
    choose_all(txn, true, &participants);
    struct round round = {{TXN_COMMIT, .participants = txn_view(&participants)},
                          .outlasts_silence = true};
    round.request.time_ms = txn->time_ms ? txn->time_ms : txn->locked_ms;
    end_chosen(&(struct ending){txn, commit_chosen, round, commit_deadline_ns(txn)});
    wire_writer_deinit(&participants);
    for_each_part (part, txn) {
        are_frozen &= part->status == 0 && part->reply.verdict == TXN_FROZEN;
        are_committed &= part->is_committed;
    }
    if (are_frozen) { /* no participant can commit any more (invariant 2) */
        sometimes("txn.commit_refused_by_all");
        note_lost_locks(txn);
        return -SKEIN_EAGAIN;
    }
    for_each_part (part, txn) {
        struct wire_writer *finished = finished_of(txn->coordinator, part->partition);
        part->may_hold = false; /* the part may have committed, so only recovery may abort it */
        if (are_committed && finished->count < FINISHED_BYTES_MAX) {
            skein_assert(part->is_committed); /* invariant 3 */
            txn_put_id(finished, txn->id);
        }
    }
    if (txn->phase != TXN_PHASE_SUCCEEDED) {
        sometimes("txn.outcome_unknown");
        return -SKEIN_EUNKNOWN;
    }
    sometimes_if(!are_committed, "txn.commit_left_to_recovery");
    return 0;
}

/* ---- attempts ---- */

/* Aborts what the attempt still holds. The next attempt inherits the list of wanted locks. */
static void
end_attempt(struct txn *txn)
{
    (void)abort_all(txn);
    for_each_part (part, txn) {
        wire_writer_deinit(&part->queries);
        wire_writer_deinit(&part->commands);
        wire_writer_deinit(&part->receipts);
        wire_writer_deinit(&part->once_list);
        wire_writer_deinit(&part->once_queries);
        bytes_unref(&part->answer);
        *part = (struct txn_part){part->partition,
                                  part->generation,
                                  .locks = part->locks,
                                  .lock_count = part->lock_count,
                                  .lock_capacity = part->lock_capacity,
                                  .is_silent = part->is_silent,
                                  .is_late = part->is_late,
                                  .is_stuck = part->is_stuck};
    }
    bytes_unref(&txn->repeated);
    wire_writer_deinit(&txn->refusals);
    txn->locked_ms = txn->time_ms = 0;
    txn->blocked_hash = TXN_ALL;
    txn->round_count = 0;
    txn->has_stuck_rival = false;
}

/* Waits until the silent partitions answer an empty request. No lock is held meanwhile. */
static int
await_silent(struct txn *txn)
{
    bool has_silent = false;
    txn->is_late = false;
    for_each_part (part, txn) {
        has_silent |= part->is_chosen = part->is_silent;
        txn->is_late |= part->is_late;
        part->is_silent = part->is_late = false;
    }
    txn->timeout_count += has_silent || txn->is_late;
    if (skein_now_ns() >= amount_min(txn->deadline_ns, skein_deadline_ns())) {
        if (txn->has_met_lock || !(has_silent || txn->is_late))
            return -SKEIN_EBUSY;
        return has_silent ? -SKEIN_ENOLEADER : -SKEIN_ETIMEDOUT;
    }
    txn->is_late = false;
    call_chosen(txn, &(struct round){{TXN_FORGET}, .outlasts_silence = true}, 0, txn->part_count,
                txn->deadline_ns);
    int rc = 0;
    for_each_part (part, txn) {
        bytes_unref(&part->answer);
        if (!part->is_chosen)
            continue;
        if (part->status == 0 || part->status == -SKEIN_EMOVED || txn_part_is_older(part))
            txn_set_silent(txn->coordinator, part->partition, false);
        if (part->status < 0 && part->status != -SKEIN_EMOVED)
            rc = part->status == -SKEIN_ECANCELED ? part->status : -SKEIN_ENOLEADER;
    }
    return rc;
}

int
txn_await_partition(struct txn_coordinator *coordinator, uint32_t partition, uint64_t deadline_ns)
{
    struct txn txn = {coordinator, deadline_ns};
    txn_draw_id(&txn, 0);
    txn_part(&txn, partition, 0)->is_silent = true;
    int rc = await_silent(&txn);
    txn_free_parts(&txn);
    return rc;
}

/* A transaction that touches different keys in each attempt might never hold all of them in time,
 * so in the end it locks whole partitions. */
static void
note_conflict(struct txn *txn)
{
    txn->chase_count += txn->locks_first && txn->has_first_locks;
    txn->overtaken_count += txn->is_overtaken;
    txn->conflict_count++;
    txn->locks_first = true;
    if (txn->chase_count < WHOLE_AFTER_CHASES &&
        !(txn->conflict_count > 1 && buggify("load.conflicts_persist")))
        return;
    sometimes("txn.locks_whole_partitions");
    for_each_part (part, txn) {
        bool is_exclusive = txn_wants_exclusive(part);
        part->lock_count = 0;
        txn_want(part, TXN_ALL, is_exclusive);
    }
}

static int
prepare_retry(struct txn *txn, int why)
{
    if (why == -SKEIN_EMOVED) {
        txn_free_parts(txn);
        return txn->coordinator->await_map(txn->coordinator, txn->deadline_ns);
    }
    bool has_answers = true;
    for_each_part (part, txn)
        has_answers &= !part->is_silent && !part->is_late;
    txn->coordinator->stats.conflicts++;
    if (has_answers) /* a missing answer is no conflict */
        note_conflict(txn);
    return skein_cancelled() ? -SKEIN_ECANCELED : await_silent(txn);
}

int
txn_run(struct txn *txn, int (*body)(struct txn *txn, void *arg), void *arg)
{
    struct txn_stats ignored = {0};
    struct txn_stats *stats = txn->is_uncounted ? &ignored : &txn->coordinator->stats;
    int rc;
    stats->started++;
    for (;;) {
        txn->phase = TXN_PHASE_READING;
        txn->is_overtaken = txn->has_first_locks = false;
        txn_draw_id(txn, 0);
        rc = body(txn, arg);
        end_attempt(txn);
        if (txn->phase == TXN_PHASE_SUCCEEDED || (rc != -SKEIN_EAGAIN && rc != -SKEIN_EMOVED))
            break;
        if (audit_is_on())
            audit_attempt(txn, AUDIT_RETRY);
        if ((rc = prepare_retry(txn, rc)) < 0)
            break;
    }
    txn_free_parts(txn);
    if (txn->phase == TXN_PHASE_SUCCEEDED)
        stats->committed++;
    else if (rc == -SKEIN_EUNKNOWN)
        stats->unknown++;
    else
        stats->aborted++;
    return rc;
}
