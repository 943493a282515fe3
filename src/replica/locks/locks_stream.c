/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A participant's state in a checkpoint, in the terms of protocol.h:
 *
 *   u8 version | u64 floor | u64 last record number | records
 *   record: id | u8 state | u64 number | u32 step | u32 patience ms |
 *           list of locks | list of commands | list of participants | list with its once
 *           | from version 2 on: u64 time of the commit | from version 3 on: list with its trial
 *
 * The lowest version that holds the state is written, so that the releases of the edition in force
 * can read it.
 */
#include "replica/locks/locks.h"

enum version { VERSION_PLAIN = 1, VERSION_TIMED, VERSION_TRIED };

static enum version
version_for(const struct txn_locks *locks)
{
    list_for_each (link, &locks->holding)
        if (LIST_ENTRY(link, struct txn_record, link)->trial.count > 0)
            return VERSION_TRIED;
    list_for_each (link, &locks->committed)
        if (LIST_ENTRY(link, struct txn_record, link)->time_ms)
            return VERSION_TIMED;
    return VERSION_PLAIN;
}

static void
save_records(const struct skein_list *head, enum version version, struct wire_writer *out)
{
    list_for_each (link, head) {
        const struct txn_record *record = LIST_ENTRY(link, struct txn_record, link);
        txn_put_id(out, record->id);
        wire_put_u8(out, (uint8_t)record->state);
        wire_put_u64(out, record->number);
        wire_put_u32(out, record->step);
        wire_put_u32(out, record->patience_ms);
        txn_put_list(out, record->locks.data, record->locks.count);
        txn_put_list(out, record->commands.data, record->commands.count);
        txn_put_list(out, record->participants.data, record->participants.count);
        txn_put_list(out, record->once.data, record->once.count);
        if (version >= VERSION_TIMED)
            wire_put_u64(out, record->time_ms);
        if (version >= VERSION_TRIED)
            txn_put_list(out, record->trial.data, record->trial.count);
    }
}

void
txn_locks_save(const struct txn_locks *locks, struct wire_writer *out)
{
    if (locks->floor == 0 && locks->last_record_number == 0)
        return;
    enum version version = version_for(locks);
    wire_put_u8(out, (uint8_t)version);
    wire_put_u64(out, locks->floor);
    wire_put_u64(out, locks->last_record_number);
    save_records(&locks->holding, version, out);
    save_records(&locks->committed, version, out);
}

static bool
load_record(struct txn_locks *locks, enum version version, struct wire_reader *in)
{
    struct txn_id id = txn_get_id(in);
    uint8_t state = wire_get_u8(in);
    if (id.random == 0 || state > TXN_STATE_COMMITTED || txn_record_find(locks, id))
        return false;
    struct txn_record *record = txn_record_add(locks, id, wire_get_u64(in));
    record->step = wire_get_u32(in);
    record->patience_ms = wire_get_u32(in);
    struct bytes held = txn_get_list(in);
    if (!txn_locks_are_sorted(held) || txn_record_lock(locks, record, held))
        return false;
    if (state == TXN_STATE_COMMITTED)
        txn_record_commit(locks, record);
    record->state = state;
    txn_record_store(locks, record, txn_get_list(in));
    struct bytes participants = txn_get_list(in), once = txn_get_list(in);
    wire_put_raw(&record->participants, participants.data, participants.count);
    wire_put_raw(&record->once, once.data, once.count);
    if (version >= VERSION_TIMED)
        record->time_ms = wire_get_u64(in);
    if (version >= VERSION_TRIED)
        txn_append(&record->trial, txn_get_list(in));
    return !in->failed && participants.count % TXN_PARTICIPANT_BYTES == 0;
}

bool
txn_locks_load(struct txn_locks *locks, struct bytes data)
{
    struct wire_reader in = wire_reader_of(data.data, data.count);
    if (data.count == 0)
        return true;
    uint8_t version = wire_get_u8(&in);
    bool is_valid = version >= VERSION_PLAIN && version <= VERSION_TRIED;
    locks->floor = wire_get_u64(&in);
    locks->last_record_number = wire_get_u64(&in);
    while (is_valid && !in.failed && wire_left(&in) > 0)
        is_valid = locks->record_count < TXN_RECORDS_MAX && load_record(locks, version, &in);
    return is_valid && !in.failed;
}
