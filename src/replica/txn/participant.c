/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A participant of two-phase commit. Every request is a log entry, so all replicas of the partition
 * hold the same records, and a crash loses none. A record has these states:
 *
 *   (none) --LOCK--> OPEN --COMMIT--------------------------> COMMITTED --FORGET--> (none)
 *                    OPEN --FREEZE--> FROZEN --forced COMMIT--> COMMITTED
 *                    OPEN or FROZEN --ABORT--> (none)
 *
 * An open record is *prepared* once the final LOCK has given it the list of participants.
 * Requests may arrive late or twice, and these invariants hold nevertheless:
 *
 * 1. A record keeps its locks until it is committed or aborted.
 * 2. After a FREEZE the coordinator can neither lock nor decide here, so the answer to the FREEZE
 *    stays true. If there is no record, the floor prevents its creation.
 * 3. The commands are applied at most once. A late copy of a LOCK can create the record again
 *    after it was forgotten, but with a new record number, which no COMMIT names.
 * 4. Only FORGET removes a committed record, which is the evidence that recovery looks for.
 */
#include "replica/txn/participant.h"

#include "base/audit_act.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/spare.h"
#include "replica/audit.h"
#include "replica/control.h"
#include "replica/edition.h"
#include "replica/fence.h"
#include "replica/pruning.h"
#include "replica/replica.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* A commit keeps replies up to this size, for a coordinator that has lost them with a leader. */
#define KEPT_BYTES_MAX ((size_t)16 << 10)
/* The blocker of a command that waits for replica/pruning.h, and not for a transaction. */
#define PRUNING_BLOCKER UINT64_MAX
/* The first log edition in which a service without transactions takes the locks of a backup. */
#define BACKUP_LOCKS_EDITION REPLICA_EDITION_TRIALS

static struct txn_locks *
locks_of(const struct replica *replica)
{
    return &replica->sessions->locks;
}

void
txn_status(const struct replica *replica, struct txn_status *out_status)
{
    *out_status = (struct txn_status){.lock_count = locks_of(replica)->held_count,
                                      .record_count = locks_of(replica)->record_count,
                                      .recovered = replica->parking.recovered_count,
                                      .waits = replica->parking.order_count};
    list_for_each (link, &replica->parking.parked)
        out_status->parked_count++;
}

const struct txn_locks *
txn_held_locks(const struct replica *replica)
{
    return locks_of(replica)->held_count ? locks_of(replica) : NULL;
}

static struct bytes
body_of(struct bytes command)
{
    return bytes_borrow(command.data + SESSIONS_HEAD_BYTES, command.count - SESSIONS_HEAD_BYTES);
}

static bool
has_edition(const struct replica *replica, uint16_t edition)
{
    return edition && replica->edition.machine >= edition;
}

/* Whether @request takes no more than a shared lock on the whole partition (txn_snapshot.h). */
static bool
suits_backup(const struct txn_request *request)
{
    if (request->queries.count > 0 || request->commands.count > 0)
        return false;
    if (request->locks.count != TXN_LOCK_BYTES)
        return request->locks.count == 0;
    const struct txn_lock lock = txn_lock_at(request->locks, 0);
    return lock.hash == TXN_ALL && !lock.is_exclusive;
}

/* Whether a service takes the locks of a backup, which it needs even without transactions: a
 * message, or a client's next write, may depend on a write to another partition. */
static bool
locks_for_backups(const struct replica *replica)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    return has_edition(replica, ops->outbox_edition) ||
           (ops->upgrade && ops->blocker && replica->edition.log >= BACKUP_LOCKS_EDITION);
}

bool
txn_decode(const struct replica *replica, struct bytes command, struct txn_request *out_request)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    bool has_transactions = has_edition(replica, ops->txn_edition);
    if (!txn_is_request(command) || !(has_transactions || locks_for_backups(replica)) ||
        !txn_request_decode(body_of(command), out_request))
        return false;
    if (!has_transactions && (!suits_backup(out_request) || mutation_on(MUTATION_OUTBOX_UNLOCKED)))
        return false;
    return !(out_request->flags & TXN_TIMED) || has_edition(replica, ops->txn_time_edition);
}

bool
txn_has_op(struct bytes command, enum txn_op op)
{
    return command.count > SESSIONS_HEAD_BYTES && command.data[SESSIONS_HEAD_BYTES] == op;
}

/* ---- what waits ---- */

static uint64_t
machine_blocker(struct replica *replica, struct bytes command, bool writes)
{
    const struct replica_machine_ops *ops = replica->host->options.machine_ops;
    const struct txn_locks *locks = locks_of(replica);
    if (ops->is_keyless && pruning_holds_keyless(replica) &&
        ops->is_keyless(replica->machine, command, writes))
        return PRUNING_BLOCKER;
    if ((writes ? locks->held_count : locks->exclusive_count) == 0)
        return 0;
    return ops->blocker(replica->machine, locks, command, writes);
}

uint64_t
txn_read_blocker(struct replica *replica, struct bytes query)
{
    if (mutation_on(MUTATION_READ_IGNORES_LOCKS))
        return 0;
    return machine_blocker(replica, query, false);
}

bool
txn_blocks_query(struct replica *replica, struct bytes query)
{
    return txn_read_blocker(replica, query) != 0;
}

/* The fence of a split waits for all locks, so that the split divides no transaction. The fence
 * that follows an aborted split or recovers a lost partition has one extra byte and does not wait,
 * because the other participants may be down or lost. */
static uint64_t
control_blocker(struct replica *replica, struct bytes command)
{
    struct bytes body = body_of(command), tagged;
    if (control_untag(command, NULL, &tagged))
        return machine_blocker(replica, tagged, true);
    bool is_split = body.count == 4 || body.count == 4 + PRUNING_RULE_BYTES;
    if (wire_load(command.data + 8, 8) != CONTROL_FENCE || !is_split ||
        wire_load(body.data, 4) <= fence_offline_generation(replica))
        return 0;
    if (mutation_on(MUTATION_SPLIT_DROPS_LOCKS))
        list_for_each (link, &locks_of(replica)->holding)
            txn_record_unlock(locks_of(replica), LIST_ENTRY(link, struct txn_record, link));
    sometimes("txn.split_waits_for_locks");
    return txn_locks_blocker(locks_of(replica), TXN_ALL, true);
}

uint64_t
txn_write_blocker(struct replica *replica, struct bytes command, bool in_session)
{
    const struct txn_locks *locks = locks_of(replica);
    struct txn_request request;
    if ((locks->held_count == 0 && !pruning_holds_keyless(replica)) ||
        (in_session && command.count < SESSIONS_HEAD_BYTES))
        return 0;
    if (!in_session)
        return machine_blocker(replica, command, true);
    if (control_is(command))
        return control_blocker(replica, command);
    if (txn_has_op(command, TXN_LOCK) && txn_decode(replica, command, &request)) {
        bool waits = request.flags & TXN_WAIT && !txn_record_find(locks, request.id);
        return waits ? txn_locks_list_blocker(locks, request.locks) : 0;
    }
    uint64_t session = wire_load(command.data, 8), sequence = wire_load(command.data + 8, 8);
    if (sequence == SESSIONS_OPEN || sequence == SESSIONS_CLOSE)
        return 0;
    /* Another copy of this write may be on its way as a transaction. */
    uint64_t blocker = txn_locks_blocker(locks, txn_once_hash(session, sequence), false);
    return blocker ? blocker : machine_blocker(replica, body_of(command), true);
}

/* Returns NULL unless the machine tries transactions under the edition in force. */
static const struct replica_trial_ops *
trial_ops(const struct replica *replica)
{
    if (replica->edition.log < REPLICA_EDITION_TRIALS)
        return NULL;
    return replica->host->options.machine_ops->trial;
}

uint64_t
txn_apply_blocker(struct replica *replica, const struct replica_command *command, bool in_session)
{
    uint64_t blocker = txn_write_blocker(replica, command->data, in_session);
    if (blocker || !command->locks || command->locks->stored_bytes == 0 || !trial_ops(replica))
        return blocker;
    struct replica_command own = *command;
    if (in_session) {
        if (own.data.count < SESSIONS_HEAD_BYTES || control_is(own.data))
            return 0;
        uint64_t sequence = wire_load(own.data.data + 8, 8);
        if (sequence == SESSIONS_OPEN || sequence == SESSIONS_CLOSE)
            return 0;
        own.data = body_of(own.data);
    }
    return trial_ops(replica)->blocker(replica->machine, &own);
}

/* ---- applying ---- */

struct applying {
    struct replica *replica;
    const struct txn_request *request;
    struct replica_command command;
    bool is_awaited;
    struct txn_record *record; /* NULL: there is none */
    struct wire_writer list;   /* of the reply */
    struct txn_reply reply;
};

/* Runs each element of @list, and appends its reply to the reply's list. */
static void
run_each(struct applying *a, struct bytes list,
         void (*run)(void *, const struct replica_command *, struct wire_writer *))
{
    struct wire_reader in = wire_reader_of(list.data, list.count);
    a->command.locks = txn_held_locks(a->replica);
    a->command.record = a->record;
    while (wire_left(&in) > 0 && !in.failed) {
        size_t length_at = a->list.count;
        a->command.data = txn_get_list(&in);
        wire_put_u32(&a->list, 0);
        if (!in.failed)
            run(a->replica->machine, &a->command, &a->list);
        wire_store(a->list.data + length_at, a->list.count - length_at - 4, 4);
    }
}

/* Returns TXN_HELD if the write @once is new. **Ownership**: bytes_unref the reply's list. */
static struct txn_reply
check_once(const struct applying *a, const struct txn_once *once)
{
    struct txn_reply reply = {TXN_HELD};
    int rc = sessions_take_checked(a->replica->sessions, once->session, once->sequence,
                                   once->checksum, a->command.time_ms, &reply.list);
    sometimes_if(rc == 0, "txn.session_repeated");
    if (rc <= 0)
        reply.verdict = rc == 0 ? TXN_REPEATED : TXN_NO_SESSION;
    if (rc < 0)
        reply.session_error = rc;
    return reply;
}

static void
put_refusals(struct applying *a)
{
    struct bytes list = a->request->once_list;
    struct wire_reader in = wire_reader_of(list.data, list.count);
    for (struct txn_once once; txn_next_once(&in, &once);) {
        struct txn_reply reply = check_once(a, &once);
        if (reply.verdict != TXN_HELD)
            txn_put_refusal(&a->list, &once, &reply);
        bytes_unref(&reply.list);
    }
}

/* All refusals of a list are reported at once, so that one more attempt suffices for the rest. */
static enum txn_verdict
check_sessions(struct applying *a)
{
    const struct txn_request *request = a->request;
    if (request->flags & TXN_ONCE) {
        struct txn_reply reply = check_once(a, &request->once);
        wire_put_raw(&a->list, reply.list.data, reply.list.count);
        bytes_unref(&reply.list);
        a->reply.session_error = reply.session_error;
        if (reply.verdict != TXN_HELD)
            return reply.verdict;
    }
    if (request->participants.count > 0)
        put_refusals(a);
    return a->list.count > 0 ? TXN_ONCE_REFUSED : TXN_HELD;
}

static enum txn_waits
waits_of(const struct txn_request *first_lock)
{
    if (first_lock->flags & TXN_QUEUE)
        return TXN_WAITS_FOR_OLDER;
    return first_lock->flags & TXN_WAIT ? TXN_WAITS_FOR_ANY : TXN_WAITS_FOR_NONE;
}

/* Grants all locks of a new LOCK, or none. */
static enum txn_verdict
take_step(struct applying *a)
{
    const struct txn_request *request = a->request;
    struct txn_locks *locks = locks_of(a->replica);
    skein_assert(!a->record || a->record->state == TXN_STATE_OPEN);
    if (request->generation != fence_offline_generation(a->replica)) {
        sometimes("txn.lock_after_split");
        return TXN_MOVED;
    }
    if (locks->stored_bytes + request->commands.count > TXN_STORED_BYTES_MAX)
        return TXN_CONFLICT;
    if (!a->record && locks->record_count == TXN_RECORDS_MAX)
        return TXN_CONFLICT;
    if (!a->record && txn_locks_list_blocker(locks, request->locks))
        return TXN_CONFLICT;
    enum txn_verdict verdict = check_sessions(a);
    if (verdict != TXN_HELD)
        return verdict;
    if (!a->record) {
        a->record = txn_record_add(locks, request->id, ++locks->last_record_number);
        a->record->waits = waits_of(request);
        skein_wake_all(&a->replica->parking.begun);
    }
    if (txn_record_lock(locks, a->record, request->locks))
        return TXN_CONFLICT;
    a->record->step = request->step;
    a->record->patience_ms = request->patience_ms;
    a->record->due_ns = 0;
    txn_record_store(
        locks, a->record,
        (struct bytes){a->command.data.buf, request->commands.data, request->commands.count});
    txn_append(&a->record->participants, request->participants);
    if (request->flags & TXN_ONCE)
        txn_put_once(&a->record->once, &request->once);
    if (request->participants.count > 0)
        txn_append(&a->record->once, request->once_list);
    txn_append(&a->record->receipts, request->receipts);
    const struct replica_trial_ops *trial = trial_ops(a->replica);
    bool is_prepared = request->participants.count > 0 && a->record->commands.count > 0;
    if (trial && is_prepared && a->record->trial.count == 0)
        trial->prepare(a->replica->machine, &a->command, locks, a->record);
    audit_act(AUDIT_ACT_LOCKED, a->replica, request, 0);
    return TXN_HELD;
}

static enum txn_verdict
apply_lock(struct applying *a)
{
    const struct txn_request *request = a->request;
    struct replica *replica = a->replica;
    a->reply.floor = locks_of(replica)->floor;
    if (a->record && a->record->state != TXN_STATE_OPEN) {
        sometimes_if(a->record->state == TXN_STATE_FROZEN, "txn.lock_after_freeze");
        return TXN_ABSENT;
    }
    if (!a->record && request->step != 1) { /* the locks of the earlier steps are lost */
        sometimes("txn.lock_after_abort");
        return TXN_ABSENT;
    }
    if (!a->record && request->id.timestamp <= a->reply.floor) { /* invariant 2 */
        sometimes("txn.lock_below_floor");
        return TXN_ABSENT;
    }
    /* A copy of a step that was granted only gets its answer again. */
    bool is_copy = a->record && request->step <= a->record->step;
    enum txn_verdict verdict = is_copy ? TXN_HELD : take_step(a);
    if (verdict == TXN_CONFLICT && a->is_awaited) {
        a->reply.blocked_hash =
            txn_locks_first_blocked(locks_of(replica), a->record, request->locks);
        if (request->flags & TXN_QUEUE)
            a->reply.rival_timestamp = TXN_RIVAL_UNKNOWN;
    }
    if (verdict != TXN_HELD)
        return verdict;
    if (request->step == 0 &&
        a->record->due_ns != SKEIN_NEVER) /* a renewal, before recovery began */
        a->record->due_ns = 0;
    if (request->flags & TXN_TIMED)
        a->reply.time_ms = a->command.time_ms;
    if (request->flags & TXN_ASKS_ORDER) /* only the reply of the leader that proposed it is used */
        a->reply.order_version = order_version(replica);
    sometimes_if(is_copy && request->step > 0, "txn.lock_repeated");
    skein_assert(a->record && a->record->step >= request->step);
    a->reply.record_number = a->record->number;
    /* Every replica asks the sessions, because that renews them. */
    if (request->flags & TXN_ONCE_LIST && request->participants.count == 0) {
        wire_put_u32(&a->list, 0);
        put_refusals(a);
        wire_store(a->list.data, a->list.count - 4, 4);
    }
    if (a->is_awaited && request->queries.count > 0) {
        a->command.now_ms = replica_now_ms(replica);
        a->command.term = replica->applied_term;
        a->command.edition = replica->edition.machine;
        run_each(a, request->queries, replica->host->options.machine_ops->query);
    }
    if (request->participants.count > 0 && mutation_on(MUTATION_LOCK_RELEASED_EARLY))
        txn_record_unlock(locks_of(replica), a->record);
    return TXN_HELD;
}

/* Tells the simulator of the record's end (base/audit.h), and of the other records of a commit. */
static __attribute__((cold, noinline)) void
audit_record(const struct applying *a, enum audit_kind kind)
{
    struct bytes participants = a->request->participants;
    struct audit_event event = {kind, audit_replica_of(a->replica)};
    if (!a->replica->raft) /* a tool replays the log */
        return;
    event.txn.id = a->request->id.timestamp ^ a->request->id.random;
    event.txn.time_ms = a->request->time_ms;
    event.txn.partition = event.replica.group;
    event.txn.record = a->record->number;
    (void)audit_hook(&event);
    struct wire_reader in = wire_reader_of(a->record->once.data, a->record->once.count);
    for (struct txn_once once; kind == AUDIT_COMMIT && txn_next_once(&in, &once);) {
        event.request = (struct audit_request){.session = once.session, .sequence = once.sequence};
        (void)audit_hook(&event);
    }
    for (size_t i = 0; kind == AUDIT_COMMIT && i < participants.count / TXN_PARTICIPANT_BYTES;
         i++) {
        event.txn.partition = txn_participant_at(participants, i).partition;
        event.txn.record = txn_participant_at(participants, i).record_number;
        (void)audit_hook(&event);
    }
}

/* Records the reply in the client's session. A session that has been dropped since the LOCK needs
 * none, because it refuses every retry. One whose time is merely over does, because a renewal can
 * revive it. */
static void
keep_in_session(struct applying *a, struct txn_once once)
{
    struct sessions *sessions = a->replica->sessions;
    struct bytes kept = {0};
    int rc = sessions_take_checked(sessions, once.session, once.sequence, once.checksum,
                                   a->command.time_ms, &kept);
    /* At time 0 no session has expired, and none is renewed. */
    if (rc == -SKEIN_ESESSION && a->replica->edition.log >= REPLICA_EDITION_RENEWALS)
        rc = sessions_take_checked(sessions, once.session, once.sequence, once.checksum, 0, &kept);
    if (rc == 1)
        sessions_keep(sessions, once.reply.data, once.reply.count);
    bytes_unref(&kept);
}

static void
record_receipts(struct applying *a)
{
    struct wire_reader in = wire_reader_of(a->record->receipts.data, a->record->receipts.count);
    const struct bytes replies = txn_view(&a->list);
    struct txn_receipt receipt;
    /* A tool that replays the log has no Raft core, and records no outcomes. */
    while (a->replica->raft && txn_next_receipt(&in, &receipt))
        outcomes_record(a->replica, (struct order_stamp){receipt.origin, .number = receipt.number},
                        0, receipt.note.count > 0 ? &receipt.note : &replies);
}

/* Log time catches up with the transaction's, so that no later command here has an earlier time. */
static void
adopt_time(struct applying *a)
{
    uint64_t time_ms = a->request->time_ms;
    if (mutation_on(MUTATION_TXN_TIME_IGNORED))
        return;
    a->record->time_ms = a->command.txn_time_ms = time_ms;
    if (time_ms <= a->replica->log_time_ms)
        return;
    sometimes("txn.commit_advances_log_time");
    a->replica->log_time_ms = a->command.time_ms = time_ms;
    log_clock_see(&a->replica->clock, time_ms, skein_now_ns());
}

static void
run_commands(struct applying *a)
{
    const struct replica_trial_ops *trial = trial_ops(a->replica);
    a->command.record = a->record;
    if (!trial || !trial->commit(a->replica->machine, &a->command, locks_of(a->replica), a->record))
        run_each(a, a->record->commands, a->replica->host->options.machine_ops->apply);
}

static enum txn_verdict
apply_commit(struct applying *a)
{
    struct txn_locks *locks = locks_of(a->replica);
    struct txn_record *record = a->record;
    if (!record) {
        sometimes("txn.commit_without_record");
        return TXN_ABSENT;
    }
    if (record->state == TXN_STATE_COMMITTED) {
        wire_put_raw(&a->list, record->replies.data, record->replies.count);
        a->reply.has_replies = record->has_replies;
        sometimes("txn.commit_repeated");
        return TXN_COMMITTED;
    }
    if (record->number != a->request->record_number && !mutation_on(MUTATION_COMMIT_OF_LATE_LOCK)) {
        sometimes("txn.commit_meets_late_lock"); /* invariant 3 */
        txn_record_remove(locks, record);
        return TXN_ABSENT;
    }
    if (record->state == TXN_STATE_FROZEN && !(a->request->flags & TXN_FORCED) &&
        !mutation_on(MUTATION_COMMIT_OF_FROZEN)) {
        sometimes("txn.commit_after_freeze"); /* invariant 2 */
        return TXN_FROZEN;
    }
    audit_act(AUDIT_ACT_COMMITS, a->replica, a->request, 0);
    adopt_time(a);
    /* The commands run before the locks are released, so that expiry cannot remove their keys. */
    run_commands(a);
    struct wire_reader in = wire_reader_of(record->once.data, record->once.count);
    for (struct txn_once once; txn_next_once(&in, &once);)
        keep_in_session(a, once);
    record_receipts(a);
    if (audit_is_on())
        audit_record(a, AUDIT_COMMIT);
    txn_record_commit(locks, record);
    skein_assert(record->locks.count == 0 && record->commands.count == 0);
    record->due_ns = 0;
    record->participants.count = 0;
    wire_put_raw(&record->participants, a->request->participants.data,
                 a->request->participants.count);
    record->has_replies = a->list.count <= KEPT_BYTES_MAX;
    if (record->has_replies)
        txn_append(&record->replies, txn_view(&a->list));
    if (mutation_on(MUTATION_DECISION_LOST))
        txn_record_remove(locks, record);
    a->reply.has_replies = true;
    return TXN_COMMITTED;
}

static enum txn_verdict
apply_abort(struct applying *a)
{
    if (!a->record)
        return TXN_ABSENT;
    if (a->record->state == TXN_STATE_COMMITTED) /* invariant 4 */
        return TXN_COMMITTED;
    if (audit_is_on())
        audit_record(a, AUDIT_ABORT);
    audit_act(AUDIT_ACT_ABORTS, a->replica, a->request, 0);
    txn_record_remove(locks_of(a->replica), a->record);
    return TXN_HELD;
}

/* A LOCK may still be on its way, and would create a record that is not frozen. The floor refuses
 * it, at the price that other old transactions must try again with a new id. */
static enum txn_verdict
apply_freeze(struct applying *a)
{
    struct txn_locks *locks = locks_of(a->replica);
    if (a->request->id.timestamp > locks->floor && !mutation_on(MUTATION_FREEZE_WITHOUT_FLOOR))
        locks->floor = a->request->id.timestamp;
    if (!a->record)
        return TXN_ABSENT;
    a->reply.time_ms = a->record->time_ms;
    wire_put_raw(&a->list, a->record->participants.data, a->record->participants.count);
    if (a->record->state == TXN_STATE_COMMITTED)
        return TXN_COMMITTED;
    a->record->state = TXN_STATE_FROZEN;
    return TXN_FROZEN;
}

static void
forget(struct replica *replica, struct bytes ids)
{
    struct txn_locks *locks = locks_of(replica);
    for (struct wire_reader in = wire_reader_of(ids.data, ids.count); wire_left(&in) > 0;) {
        struct txn_record *record = txn_record_find(locks, txn_get_id(&in));
        if (!record || record->state != TXN_STATE_COMMITTED)
            continue;
        audit_act(AUDIT_ACT_FORGETS, replica, record, 0);
        txn_record_remove(locks, record);
    }
}

static enum txn_verdict
apply_op(struct applying *a)
{
    switch (a->request->op) {
    case TXN_LOCK:
        return apply_lock(a);
    case TXN_COMMIT:
        return apply_commit(a);
    case TXN_ABORT:
        return apply_abort(a);
    case TXN_FREEZE:
        return apply_freeze(a);
    case TXN_FORGET: /* any request can list commits to forget, and this one does nothing else */
        break;
    }
    return TXN_ABSENT;
}

enum txn_verdict
txn_apply(struct replica *replica, const struct txn_request *request,
          const struct replica_command *command, struct wire_writer *out)
{
    struct txn_locks *locks = locks_of(replica);
    uint64_t held_count = locks->held_count;
    forget(replica, request->forgotten);
    struct applying a = {replica, request, *command, out != NULL,
                         txn_record_find(locks, request->id)};
    a.reply.verdict = apply_op(&a);
    audit_act_if(request->op == TXN_FREEZE, AUDIT_ACT_FROZE, replica, request, 0);
    a.reply.list = txn_view(&a.list);
    skein_assert(request->op == TXN_LOCK || locks->held_count <= held_count);
    /* The commit stands without its replies. Those of queries have been limited by the machine. */
    if (out && a.reply.has_replies && !spare_reserve(out, a.list.count)) {
        a.reply.has_replies = false;
        a.reply.list = (struct bytes){0};
    }
    if (out)
        txn_reply_encode(out, &a.reply);
    wire_writer_deinit(&a.list);
    replica->parking.has_released |= locks->held_count < held_count;
    return a.reply.verdict;
}

struct bytes
txn_lock_queries(const struct replica *replica, struct bytes command)
{
    struct txn_request request;
    bool locks = txn_has_op(command, TXN_LOCK) && txn_decode(replica, command, &request);
    return locks ? request.queries : (struct bytes){0};
}

struct bytes
txn_stored_commands(const struct replica *replica, struct bytes command)
{
    struct txn_request request;
    bool commits = txn_has_op(command, TXN_COMMIT) && txn_decode(replica, command, &request);
    const struct txn_record *record =
        commits ? txn_record_find(locks_of(replica), request.id) : NULL;
    return record ? bytes_borrow(record->commands.data, record->commands.count) : (struct bytes){0};
}
