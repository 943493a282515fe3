/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes a transaction on a table commit whole (docs/design/services.md).
 *
 * Every replica tries the commands at the final LOCK, and keeps the result in the record:
 *
 *   u8 enum undo_cause | u8 whether they add data | for UNDO_NONE, their changes (table/changes.h)
 *
 * 1. The coordinator commits only if the trial has passed in every partition.
 * 2. Until the commit, nothing else changes a row that the trial has changed or looked up. With a
 *    routing_key the row's hash slot is locked, and without one each row gets a lock of its own.
 * 3. The commit runs the commands again, at its own log time and on the present state. If one of
 *    them is undone, all are, and the commit makes the trial's changes instead. By invariant 2,
 *    that loses no other command's change, and overrules none that the trial should have seen.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/audit.h"
#include "base/mem.h"
#include "core/story.h"
#include "replica/api/adapter.h"
#include "replica/locks/locks.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "skein/shard.h"
#include "table/api.h"
#include "table/changes.h"

#define TRIAL_HEAD_BYTES 2u

/* ---- the locks of rows ---- */

static bool
needs_row_locks(const struct adapted *adapted)
{
    return !adapted->adapter->extras.routing_key;
}

/* Gets the lock that the next change of a row needs. A row with the name of a key has that key's
 * lock, so most transactions need no further one. */
static bool
next_lock(struct wire_reader *in, uint64_t *out_hash)
{
    for (struct table_change change; table_change_next(in, &change);) {
        if (change.kind > TABLE_CHANGE_CLEAR) /* it changes no row */
            continue;
        *out_hash = TXN_ALL;
        if (change.kind != TABLE_CHANGE_CLEAR)
            *out_hash = txn_key_hash(change.key.data, change.key.count);
        return true;
    }
    return false;
}

/* Locks in any order, and with repetitions. */
struct wanted_locks {
    struct txn_lock *list;
    size_t count, capacity;
};

static void
want(struct wanted_locks *wanted, uint64_t hash, bool is_exclusive)
{
    mem_grow(&wanted->list, &wanted->capacity, wanted->count, sizeof *wanted->list);
    wanted->list[wanted->count++] = (struct txn_lock){hash, is_exclusive};
}

static void
want_changed_rows(struct wanted_locks *wanted, const struct wire_writer *changes)
{
    struct wire_reader in = wire_reader_of(changes->data, changes->count);
    for (uint64_t hash; next_lock(&in, &hash);)
        want(wanted, hash, true);
}

/* Orders locks by their hash, and the exclusive one first. */
static int
compare_locks(const void *a, const void *b)
{
    const struct txn_lock *first = a, *second = b;
    if (first->hash != second->hash)
        return first->hash < second->hash ? -1 : 1;
    return second->is_exclusive - first->is_exclusive;
}

/* Gives @record all the @wanted locks or none, and frees their list.
 * **Returns** false if another transaction is in the way. */
static bool
take_locks(struct txn_locks *locks, struct txn_record *record, struct wanted_locks wanted)
{
    struct wire_writer list = {0};
    if (wanted.count > 1)
        qsort(wanted.list, wanted.count, sizeof *wanted.list, compare_locks);
    for (size_t i = 0; i < wanted.count; i++)
        if (i == 0 || wanted.list[i].hash != wanted.list[i - 1].hash)
            txn_put_lock(&list, wanted.list[i]);
    bool is_granted = txn_record_lock(locks, record, txn_view(&list)) == 0;
    wire_writer_deinit(&list);
    mem_free(wanted.list);
    return is_granted;
}

static bool
lock_changed_rows(struct txn_locks *locks, struct txn_record *record,
                  const struct wire_writer *changes)
{
    struct wanted_locks wanted = {0};
    want_changed_rows(&wanted, changes);
    return take_locks(locks, record, wanted);
}

/* Locks the rows that the trial under @guard has used. **Returns** as take_locks. */
static bool
lock_trial_rows(struct adapted *adapted, struct txn_locks *locks, struct txn_record *record,
                const struct table_guard *guard, adapter_row_lock_fn *lock_of)
{
    struct wanted_locks wanted = {0};
    struct wire_reader in = wire_reader_of(guard->lookups->data, guard->lookups->count);
    while (wire_left(&in) > 0)
        want(&wanted, lock_of(adapted, txn_get_list(&in)), false);
    if (needs_row_locks(adapted))
        want_changed_rows(&wanted, guard->changes);
    return take_locks(locks, record, wanted);
}

uint64_t
adapter_row_blocker(struct adapted *adapted, const struct replica_command *command)
{
    struct wire_writer list = {0}, changes = {0};
    struct table_guard guard = {.changes = &changes, .drains = true};
    uint64_t blocker = 0;
    if (!needs_row_locks(adapted))
        return 0;
    txn_put_list(&list, command->data.data, command->data.count);
    enum undo_cause cause = adapter_try(adapted, command, txn_view(&list), false, &guard, NULL);
    if (guard.has_skipped_clear) { /* what the command did after that proves nothing */
        blocker = txn_locks_blocker(command->locks, TXN_ALL, true);
    } else if (cause == UNDO_NONE) {
        struct wire_reader in = wire_reader_of(changes.data, changes.count);
        for (uint64_t hash; !blocker && next_lock(&in, &hash);)
            blocker = txn_locks_blocker(command->locks, hash, true);
    }
    wire_writer_deinit(&changes);
    wire_writer_deinit(&list);
    return blocker;
}

/* ---- the trial ---- */

void
adapter_prepare_record(struct adapted *adapted, const struct replica_command *lock,
                       struct txn_locks *locks, struct txn_record *record,
                       struct table_guard *guard, adapter_aim_fn *aim, adapter_row_lock_fn *lock_of)
{
    struct wire_writer changes = {0}, lookups = {0};
    skein_assert(adapted->adapter->is_table && record->trial.count == 0);
    guard->changes = &changes;
    guard->lookups = &lookups;
    bool grows = adapter_dry_run(adapted, lock, record->commands,
                                 adapted->adapter->command_prefix.count, guard, aim, NULL);
    enum undo_cause cause = adapter_undo_cause(guard);
    if (cause == UNDO_NONE && !lock_trial_rows(adapted, locks, record, guard, lock_of))
        cause = UNDO_LOCKED_ROW;
    guard->changes = guard->lookups = NULL;
    wire_writer_deinit(&lookups);
    if (cause != UNDO_NONE)
        changes.count = 0;
    table_changes_condense(&changes);
    txn_reserve(&record->trial, TRIAL_HEAD_BYTES + changes.count);
    wire_put_u8(&record->trial, (uint8_t)cause);
    wire_put_u8(&record->trial, grows);
    wire_put_raw(&record->trial, changes.data, changes.count);
    wire_writer_deinit(&changes);
}

bool
adapter_recall_trial(const struct txn_record *record, bool must_not_grow,
                     enum undo_cause *out_cause)
{
    if (!record || record->trial.count < TRIAL_HEAD_BYTES)
        return false;
    *out_cause = record->trial.data[0];
    if (*out_cause == UNDO_NONE && must_not_grow && record->trial.data[1])
        *out_cause = UNDO_SHORTAGE;
    return true;
}

/* ---- the commit ---- */

/* Runs the record's commands as one unit. **Returns** false if that was undone. */
static bool
run_again(struct adapted *adapted, struct replica_command command, struct txn_locks *locks,
          struct txn_record *record, struct table_guard *guard, adapter_aim_fn *aim)
{
    struct wire_reader in = wire_reader_of(record->commands.data, record->commands.count);
    struct wire_writer changes = {0}, replies = {0};
    if (needs_row_locks(adapted))
        guard->changes = &changes;
    guard->drains = true;
    adapter_begin_unit(adapted, guard);
    while (adapter_may_go_on(guard) &&
           adapter_next_command(&in, adapted->adapter->command_prefix.count, &command.data)) {
        aim(adapted, command.data, guard);
        adapter_run_command(adapted, &command, guard, &replies);
    }
    /* The commands may have changed other rows than in their trial. */
    if (adapter_may_go_on(guard) && needs_row_locks(adapted) &&
        !lock_changed_rows(locks, record, &changes))
        guard->wants_undo = true;
    adapter_end_unit(adapted, &command, guard, &replies, 0);
    guard->changes = NULL;
    wire_writer_deinit(&replies);
    wire_writer_deinit(&changes);
    return adapter_undo_cause(guard) == UNDO_NONE;
}

/* The guard notes any error, so the results need no check. */
static void
make_change(struct adapted *adapted, const struct table_change *change)
{
    const struct bytes key = change->key, value = change->value;
    switch (change->kind) {
    case TABLE_CHANGE_PUT:
        (void)!skein_table_write(adapted->user, key.data, key.count, value.data, value.count);
        break;
    case TABLE_CHANGE_REMOVAL:
        (void)!skein_table_remove(adapted->user, key.data, key.count);
        break;
    case TABLE_CHANGE_CLEAR:
        skein_table_clear(adapted->user);
        break;
    case TABLE_CHANGE_RECORD:
        (void)adapter_feed_emit(adapted, key, value);
        break;
    case TABLE_CHANGE_MESSAGE:
    case TABLE_CHANGE_CANCEL:
        if (adapter_has_outbox(adapted))
            adapter_outbox_stage(adapted, change);
        break;
    default:
        break;
    }
}

static void
make_trial_changes(struct adapted *adapted, struct replica_command command,
                   const struct txn_record *record)
{
    static const char name[] = "the changes that the transaction has made in its trial";
    struct wire_reader in = wire_reader_of(record->trial.data + TRIAL_HEAD_BYTES,
                                           record->trial.count - TRIAL_HEAD_BYTES);
    struct table_guard guard = {0};
    command.data = bytes_borrow(name, sizeof name - 1);
    adapter_begin_unit(adapted, &guard);
    uint64_t line = adapter_count_command(adapted, &command);
    for (struct table_change change; guard.failure == 0 && table_change_next(&in, &change);)
        make_change(adapted, &change);
    if (line)
        adapter_story_reply(line, &guard, NULL, 0);
    adapter_end_unit(adapted, &command, &guard, NULL, 0);
}

bool
adapter_commit_record(struct adapted *adapted, const struct replica_command *commit,
                      struct txn_locks *locks, struct txn_record *record, struct table_guard *guard,
                      adapter_aim_fn *aim)
{
    struct replica_command revocable = *commit;
    enum undo_cause cause;
    if (!adapter_recall_trial(record, false, &cause) || cause != UNDO_NONE)
        return false;
    revocable.record = NULL; /* an undo in the first run tears nothing */
    if (!run_again(adapted, revocable, locks, record, guard, aim) && adapted->failure == 0)
        make_trial_changes(adapted, *commit, record);
    return true;
}

void
adapter_note_torn(struct adapted *adapted, const struct replica_command *command)
{
    struct adapter_upgrade *upgrade = &adapted->adapter->upgrade;
    upgrade->torn_index = command->index;
    upgrade->torn_group = replica_number(adapted->replica);
    upgrade->torn_ns = skein_now_ns();
    replica_log(adapted->replica, OBS_ERROR,
                "a command was undone in a commit, so its transaction is applied only in part",
                "index=%" PRIu64 " time_ms=%" PRIu64, command->index, command->time_ms);
    if (audit_is_on())
        adapter_audit_torn(adapted, command);
}
