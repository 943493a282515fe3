/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The second replay of skein undo. When a write of the mistake changes a key, the key's old value
 * is appended to an RDB file. The replay then goes on to the end of the history, to learn which of
 * those keys a client has written since, and what the others hold now.
 *
 * - A key's old value is the one just before the mistake reached that key, and not the one before
 *   the mistake began, so the other clients' writes in between are kept.
 * - If the mistake changed only a key's expiry, later writes that leave that expiry alone count as
 *   part of the old value. That needs a wrong expiry by which to recognize the key, so it does not
 *   hold after a PERSIST.
 * - Saving a value after each of those later writes would take space and time in proportion to
 *   their number. It is saved once: at the end of the history or, if the key has lost that value by
 *   then, in another replay that knows the last write.
 * - A key may be in the file several times, and its record names the value that counts.
 * - Every other change of a selected key near the mistake is counted, and its key is noted in the
 *   index, under its database's number plus KV_DB_COUNT.
 */
#include <stdio.h>
#include <stdlib.h>

#include "app/backup/history/left_out.h"
#include "app/backup/history/writes.h"
#include "app/backup/snapshot/clock.h"
#include "app/backup/snapshot/staging.h"
#include "base/amount.h"
#include "base/units.h"
#include "disk/explain.h"
#include "kv/machine/machine.h"
#include "kv/rdb/rdb.h"
#include "skein/file.h"
#include "skein/shard.h"

#define FLUSH_BYTES ((size_t)256 << 10)
/* Keys that are created up to this long after a burst's end may still belong to it, because the
 * recorded end is only the last write that harmed an existing key. */
#define CREATION_SLACK_MS 100u
/* A larger value is never compared or overwritten, because a node computes a value's digest without
 * yielding. */
#define COMPARED_BYTES_MAX ((size_t)16 << 20)
/* The limit on extra replays. Each may find one more command of a faulty loop (companions.c). */
#define EXTRA_REPLAYS_MAX 12u

struct record {
    uint64_t offset; /* where the old value begins in the file */
    uint64_t old_expiry_ms;
    uint64_t unsaved_write; /* the identity of the last write, if the file lacks its result */
    /* If the key was created in the mistake's first millisecond, this is write_count at that time.
     * Otherwise it is 0. */
    uint64_t early_count;
    struct kv_key_state wrong;   /* the key's state just after the mistake */
    struct kv_probe wrong_probe; /* a probe of that state; set only with has_gap */
    uint64_t seen_index;         /* the log index of the key's last write in the replay */
    /* For a key with omitted changes: their number, and the element of damage.omitted that counts
     * the last one. `wrong` is then the state before that change. */
    uint32_t omitted_count;
    struct burst *omitted_in;
    bool is_created, exists;
    bool has_unseen_write; /* a client has written the key after the end of the replay */
    bool is_unsure;        /* the old value may take back a client's write too */
    struct snapshot_guard guard;
};

static void
note_failure(struct damage *damage, int rc)
{
    if (rc < 0 && damage->failure == 0)
        damage->failure = rc;
}

/* ---- the index ---- */

static void
set_row_key(struct damage *damage, uint8_t db, struct kv_arg key)
{
    damage->row_key.count = 0;
    wire_put_u8(&damage->row_key, db);
    wire_put_raw(&damage->row_key, key.data, key.count);
}

static bool
get_record(struct damage *damage, uint8_t db, struct kv_arg key, struct record *out_record)
{
    struct bytes value;
    set_row_key(damage, db, key);
    int rc =
        damage->index->ops->get(damage->index, damage->row_key.data, damage->row_key.count, &value);
    if (rc < 0) {
        note_failure(damage, rc == -SKEIN_ENOTFOUND ? 0 : rc);
        return false;
    }
    skein_assert(value.count == sizeof *out_record);
    memcpy(out_record, value.data, sizeof *out_record);
    bytes_unref(&value);
    return true;
}

/* Stores the record of the key that was looked up last. */
static void
put_record(struct damage *damage, const struct record *record)
{
    struct table *index = damage->index;
    note_failure(damage, index->ops->put(index, damage->row_key.data, damage->row_key.count,
                                         bytes_borrow(record, sizeof *record)));
    if (index->ops->disk)
        note_failure(damage, index->ops->disk->relieve(index));
}

/* Advances row_key, which is empty at first, to the next record. No cursor stays open, so the
 * caller may change the index. */
static bool
next_record(struct damage *damage, struct kv_arg *out_key, struct record *out_record)
{
    const struct table_ops *ops = damage->index->ops;
    struct wire_writer *row_key = &damage->row_key;
    struct bytes key, value;
    if (row_key->count > 0)
        wire_put_u8(row_key, 0);
    struct table_cursor *cursor = ops->cursor_open(
        damage->index, NULL, row_key->count ? (const void *)row_key->data : "", row_key->count);
    int rc = ops->cursor_next(cursor, &key, &value);
    if (rc == 0) {
        row_key->count = 0;
        wire_put_raw(row_key, key.data, key.count);
        memcpy(out_record, value.data, sizeof *out_record);
        *out_key = (struct kv_arg){row_key->data + 1, row_key->count - 1};
    }
    ops->cursor_close(cursor);
    note_failure(damage, rc == -SKEIN_ENOTFOUND ? 0 : rc);
    snapshot_yield();
    return rc == 0 && damage->failure == 0;
}

/* ---- the file ---- */

static bool
flush(struct rdb_writer *writer)
{
    struct damage *damage = BASE_CONTAINER_OF(writer, struct damage, writer);
    if (damage->failure == 0 && writer->out.count > 0)
        note_failure(damage, skein_file_pwrite(damage->handle, writer->out.data, writer->out.count,
                                               damage->file_bytes, 0));
    damage->file_bytes += writer->out.count;
    rdb_writer_take(writer);
    return damage->failure == 0;
}

static void
save_value(struct damage *damage, struct keyspace *keys, const struct kv_change *change,
           struct record *record)
{
    struct keyspace_entry entry;
    uint8_t selected = keys->db;
    keys->db = change->db;
    record->unsaved_write = 0;
    record->offset = damage->file_bytes + damage->writer.out.count;
    if (damage->path && kv_keyspace_get(keys, change->key, &entry)) {
        const struct keyspace_item item = {.key = change->key,
                                           .value = {entry.value, entry.value_bytes},
                                           .expiry_ms = record->old_expiry_ms,
                                           .type = entry.type};
        rdb_write_key(&damage->writer, keys, &item, damage->file_db != change->db);
        damage->file_db = change->db;
        (void)rdb_goes_on(&damage->writer);
        kv_keyspace_entry_deinit(&entry);
    }
    keys->db = selected;
}

/* ---- comparing values ---- */

static struct kv_probe
probe_of(struct keyspace *keys, uint8_t db, struct kv_arg key, size_t bytes_max)
{
    uint8_t selected = keys->db;
    keys->db = db;
    const struct kv_probe probe = kv_probe_of(keys, key, bytes_max);
    keys->db = selected;
    return probe;
}

/* ---- the replay ---- */

static bool
may_be_wrong(const struct damage *damage, uint64_t time_ms)
{
    return time_ms >= damage->wrong_from_ms && time_ms <= damage->wrong_until_ms;
}

/* Whether the next wrong write to the key of @record finds the value that should return. That holds
 * again if the mistake had left the key absent and a client has written it since. Any other value
 * that a client wrote may be derived from the wrong value, so it is not saved. */
static bool
was_recreated(const struct record *record)
{
    return record->guard.is_superseded && record->wrong.type == KV_NONE;
}

/* Once a key's old value is saved, most later writes to it need no earlier state. */
static bool
needs_before(struct kv_write_visitor *visitor, uint64_t time_ms, uint8_t db,
             const struct kv_arg *key)
{
    struct damage *damage = BASE_CONTAINER_OF(visitor, struct damage, visitor);
    struct record record;
    if (!may_be_wrong(damage, time_ms))
        return false;
    if (!key)
        return true;
    return mistake_selects(damage->search, db, *key) &&
           (!get_record(damage, db, *key, &record) || was_recreated(&record) ||
            record.early_count != 0 || record.guard.has_only_expiry);
}

static void
on_wrong_change(void *arg, const struct kv_write *write, const struct kv_change *change)
{
    struct damage *damage = arg;
    struct record record;
    if (!mistake_selects(damage->search, change->db, change->key))
        return;
    bool is_known = get_record(damage, change->db, change->key, &record);
    bool keeps_expiry = change->before.expiry_ms == change->after.expiry_ms;
    if (!is_known && keeps_expiry && kv_write_keeps_value(write, change))
        return;
    bool is_first = !is_known || was_recreated(&record);
    /* Start over if the key was created in the mistake's first millisecond, long before this write.
     * That creation was probably one of the last valid writes that filled the keys. */
    is_first |= is_known && record.early_count != 0 &&
                record.early_count + FOLLOW_WRITES < damage->write_count;
    if (is_first) {
        record = (struct record){.old_expiry_ms = change->before.expiry_ms,
                                 .is_created = change->before.type == KV_NONE,
                                 .guard.has_only_expiry = true};
        if (!record.is_created)
            save_value(damage, write->before, change, &record);
    }
    bool is_early = record.is_created && !damage->mistake->has_all_writes &&
                    write->time_ms <= damage->mistake->span.first.time_ms;
    record.early_count = is_first && is_early ? damage->write_count : 0;
    record.guard.has_only_expiry = record.guard.has_only_expiry && !keeps_expiry &&
                                   change->after.expiry_ms != 0 &&
                                   kv_write_keeps_value(write, change);
    record.guard.left.expiry_ms = change->after.expiry_ms;
    record.wrong = change->after;
    record.seen_index = write->id.index;
    struct mistake *mistake = damage->mistake;
    unsigned size = row_size(&damage->row);
    bool is_shared =
        mistake->is_shared[size] ||
        (mistake->companions.count > 0 && numbers_has(&mistake->ongoing, row_family(&damage->row)));
    record.is_unsure |= is_shared && mistake->touched_min[size] == 0;
    record.is_unsure |= write->is_mixed && !mistake->has_all_writes;
    /* A write is never split, so the stated selection grows to cover all of its keys. */
    struct burst *span = &mistake->span;
    if (damage->search->is_exact && !mistake->has_all_writes &&
        !selection_covers(span, change->db, change->key)) {
        span->first.prefix_bytes =
            row_shared_bytes(&span->first, change->key.data, change->key.count);
        span->db_mask |= 1u << change->db;
        damage->has_widened = true;
    }
    if (damage->has_gap)
        record.wrong_probe = probe_of(write->after, change->db, change->key, FLUSH_BYTES);
    put_record(damage, &record);
}

static void
on_other_change(void *arg, const struct kv_write *write, const struct kv_change *change)
{
    struct damage *damage = arg;
    struct record record;
    if (!get_record(damage, change->db, change->key, &record))
        return;
    struct snapshot_guard *guard = &record.guard;
    if (change->before.type == KV_NONE || change->after.type == KV_NONE ||
        change->after.expiry_ms != guard->left.expiry_ms)
        guard->has_only_expiry = false;
    record.seen_index = write->id.index;
    guard->is_superseded |= !guard->has_only_expiry;
    if (!guard->is_superseded)
        record.unsaved_write = write->identity;
    if (!guard->is_superseded && numbers_has(&damage->last_writes, write->identity))
        save_value(damage, write->after, change, &record);
    put_record(damage, &record);
}

/* Whether @change brings back the value and the expiry that @record has noted. */
static bool
returns_to(const struct record *record, const struct kv_change *change)
{
    return record->wrong.expiry_ms == change->after.expiry_ms &&
           kv_change_keeps_row(
               &(struct kv_change){.before = record->wrong, .after = change->after});
}

/* Handles a write that an earlier skein undo made, which does not count as a client's write. If it
 * brings back the value that this mistake had left, the key is wrong again. If it takes back an
 * omitted change, that change does not remain, and so is not reported. */
static void
on_undone_change(void *damage, const struct kv_write *write, const struct kv_change *change)
{
    struct record record;
    if (get_record(damage, change->db, change->key, &record) && returns_to(&record, change) &&
        change->after.is_summed_whole) {
        record.guard.is_superseded = false;
        put_record(damage, &record);
    }
    if (get_record(damage, (uint8_t)(change->db + KV_DB_COUNT), change->key, &record) &&
        record.omitted_in && returns_to(&record, change)) {
        record.omitted_in->key_count--;
        put_record(damage, &(struct record){.omitted_count = record.omitted_count - 1});
    }
}

static void
on_late_change(void *arg, const struct kv_write *write, const struct kv_change *change)
{
    struct damage *damage = arg;
    struct record record;
    if (get_record(damage, change->db, change->key, &record))
        on_other_change(damage, write, change);
    else if (change->before.type == KV_NONE &&
             mistake_selects(damage->search, change->db, change->key))
        put_record(damage, &(struct record){.is_created = true});
}

static void
on_omitted_change(void *arg, const struct kv_write *write, const struct kv_change *change)
{
    struct damage *damage = arg;
    const struct mistake *mistake = damage->mistake;
    if (snapshot_is_staging(change->key) ||
        !mistake_selects(damage->search, change->db, change->key))
        return;
    enum omitted_place place = write->time_ms < mistake->from_ms ? OMITTED_BEFORE : OMITTED_WITHIN;
    if (write->time_ms > mistake->until_ms)
        place = OMITTED_AFTER;
    bool is_covered = selection_covers(&mistake->span, change->db, change->key);
    if (change->before.type == KV_NONE ||
        (!is_covered &&
         !numbers_has(&mistake->nearby, row_family(&damage->row) & mistake->family_mask))) {
        /* The history does not say who wrote, so even a write that looks routine may be the
         * mistake's. */
        damage->routine_count += place == OMITTED_WITHIN;
        return;
    }
    if (!is_covered)
        place = OMITTED_BESIDE;
    const struct burst one = {damage->row, write->time_ms, 1, .db_mask = 1u << change->db};
    burst_join(&damage->omitted[place], &one);
    /* A later write to a key of the mistake is reported with that key, if it affects the undo. */
    if (write->time_ms > mistake->until_ms &&
        get_record(damage, change->db, change->key, &(struct record){0}))
        return;
    struct record record = {0};
    (void)get_record(damage, (uint8_t)(change->db + KV_DB_COUNT), change->key, &record);
    put_record(damage, &(struct record){.wrong = change->before,
                                        .omitted_count = record.omitted_count + 1,
                                        .omitted_in = &damage->omitted[place]});
}

/* A client that deletes an absent key wants it gone. Within the span, the mistake itself may have
 * named the key twice. A later flush may be a second mistake, so it only casts doubt. So does the
 * deletion of a member, which would return with the key. */
static void
on_absent(struct kv_write_visitor *visitor, const struct kv_write *write, uint8_t db,
          const struct kv_arg *key, bool is_whole)
{
    struct damage *damage = BASE_CONTAINER_OF(visitor, struct damage, visitor);
    const struct mistake *mistake = damage->mistake;
    bool is_later =
        write->time_ms > mistake->until_ms && !numbers_has(&mistake->identities, write->identity);
    struct record record;
    if (!key && is_later)
        damage->unsure_dbs |= 1u << db;
    if (!key || (!is_whole && !is_later) || !get_record(damage, db, *key, &record))
        return;
    record.guard.is_superseded |= is_later && is_whole;
    record.is_unsure |= !mistake->has_all_writes || !is_whole;
    record.seen_index = write->id.index;
    put_record(damage, &record);
}

static void
on_write(struct kv_write_visitor *visitor, const struct kv_write *write)
{
    struct damage *damage = BASE_CONTAINER_OF(visitor, struct damage, visitor);
    struct mistake *mistake = damage->mistake;
    bool is_near =
        write->time_ms >= mistake->near_from_ms && write->time_ms <= mistake->near_until_ms;
    if (damage->failure)
        return;
    bool is_candidate = may_be_wrong(damage, write->time_ms);
    damage->row = is_candidate || is_near ? mistake_row_of(damage->search, write) : (struct row){0};
    bool is_wrong = is_candidate && mistake_has(mistake, write, &damage->row, 0);
    is_wrong = companions_see(damage->companions, write, &damage->row, is_wrong);
    damage->omits_transaction |= (is_near || (is_candidate && mistake->has_all_writes)) &&
                                 !is_wrong && write->is_transaction;
    if (is_near && !is_wrong && !write->is_signed && damage->search->is_exact)
        kv_write_each_change(write, on_omitted_change, damage);
    if (write->is_signed)
        kv_write_each_change(write, on_undone_change, damage);
    if (is_wrong) {
        damage->write_count++;
        mistake->has_earlier &= !damage->path || write->identity != mistake->earlier.first.identity;
        if (write->is_transaction)
            numbers_add(&mistake->identities, write->identity);
        kv_write_each_change(write, on_wrong_change, damage);
    } else if (is_candidate && mistake_has(mistake, write, &damage->row, CREATION_SLACK_MS)) {
        kv_write_each_change(write, on_late_change, damage);
    } else if (damage->write_count > 0 && !write->is_signed) {
        kv_write_each_change(write, on_other_change, damage);
    }
}

static void
on_begin(struct kv_write_visitor *visitor)
{
    struct damage *damage = BASE_CONTAINER_OF(visitor, struct damage, visitor);
    damage->index->ops->clear(damage->index);
    mem_free(damage->companions);
    damage->companions = companions_open(damage->mistake, damage->search);
    memset(damage->omitted, 0, sizeof damage->omitted);
    damage->omits_transaction = damage->has_widened = false;
    damage->unsure_dbs = 0;
    damage->routine_count = 0;
    damage->write_count = damage->file_bytes = damage->writer.checksum = 0;
    damage->writer.out.count = 0;
    damage->file_db = -1;
    if (!damage->path)
        return;
    if (damage->handle >= 0)
        skein_close(damage->handle);
    damage->handle =
        skein_file_open(damage->path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    note_failure(damage, damage->handle);
    rdb_write_head(&damage->writer);
}

/* Whether a key whose final state is @left may have been written in a gap of the history. */
static bool
may_have_changed(const struct record *record, const struct kv_probe *left)
{
    const struct kv_probe *wrong = &record->wrong_probe;
    if (left->type == KV_NONE)
        return wrong->type != KV_NONE && !staging_has_expired(wrong);
    if (left->type != wrong->type || left->expiry_ms != wrong->expiry_ms)
        return true;
    return !record->guard.has_only_expiry &&
           (wrong->is_length || memcmp(left->digest, wrong->digest, SHA1_BYTES) != 0);
}

static int
on_end(struct kv_write_visitor *visitor, struct keyspace *const *by_slot, char out_why[512])
{
    struct damage *damage = BASE_CONTAINER_OF(visitor, struct damage, visitor);
    struct record record;
    struct kv_arg key;
    for (damage->row_key.count = 0; next_record(damage, &key, &record);) {
        struct keyspace *keys = by_slot[kv_slot(key)];
        const struct kv_change change = {damage->row_key.data[0], key};
        if (change.db >= KV_DB_COUNT)
            break;
        const struct kv_probe left = probe_of(keys, change.db, key, COMPARED_BYTES_MAX);
        if (damage->has_gap && may_have_changed(&record, &left)) {
            record.guard.is_superseded = true;
            record.guard.has_only_expiry = false;
            put_record(damage, &record);
        }
        bool has_old_value = left.type != KV_NONE && record.guard.has_only_expiry &&
                             left.expiry_ms == record.guard.left.expiry_ms;
        if (record.unsaved_write && !has_old_value && !record.is_created)
            numbers_add(&damage->last_writes, record.unsaved_write);
        if (left.type == KV_NONE)
            continue;
        if (has_old_value && (record.unsaved_write || damage->has_gap))
            save_value(damage, keys, &change, &record);
        record.exists = true;
        record.guard.left = left;
        put_record(damage, &record);
    }
    if (damage->path) {
        rdb_write_end(&damage->writer);
        (void)flush(&damage->writer);
    }
    if (damage->failure)
        return disk_explain(damage->failure, "cannot write the old values beside",
                            damage->search->dir, out_why);
    return 0;
}

static int
replay(struct damage *damage, char out_why[512])
{
    const struct mistake *mistake = damage->mistake;
    const char *history = damage->search->listing->history;
    /* Allow for clock skew, because each part of a transaction has its own partition's time. */
    bool may_have_parts = mistake->has_all_writes || mistake->span.first.is_transaction ||
                          mistake->identities.count > 1;
    uint64_t skew_ms = may_have_parts ? HISTORY_SKEW_MS : 0;
    damage->wrong_from_ms = amount_less(mistake->from_ms, skew_ms);
    damage->wrong_until_ms = mistake->until_ms + skew_ms + CREATION_SLACK_MS;
    damage->visitor = (struct kv_write_visitor){
        amount_min(amount_less(damage->wrong_from_ms, FOLLOW_MS), mistake->near_from_ms),
        needs_before,
        on_begin,
        on_write,
        on_end,
        damage->search->is_exact ? on_absent : NULL,
        history_warn_of_memory};
    struct moment until = {MOMENT_LATEST};
    int rc = kv_writes_replay(history, &until, damage->search->dir, &damage->visitor, out_why);
    /* If the replay to the end of the history has failed or missed the mistake, a gap may lie in
     * between. Then replay only as far as the search went. */
    if ((rc < 0 || damage->visitor.seen_from_ms > mistake->from_ms) && !damage->failure) {
        until = (struct moment){MOMENT_TIME, mistake->searched_ms};
        rc = kv_writes_replay(history, &until, damage->search->dir, &damage->visitor, out_why);
        damage->unsure_dbs = UINT32_MAX;
    }
    const struct kv_write_visitor *seen = &damage->visitor;
    bool is_in_gap =
        mistake->from_ms < seen->gap_until_ms && mistake->until_ms >= seen->gap_from_ms;
    if (rc < 0 || (seen->seen_from_ms <= mistake->from_ms && !is_in_gap))
        return rc;
    char time[MOMENT_TEXT_BYTES];
    snprintf(out_why, 512, "the history of some partition lacks the writes before %s",
             moment_format_time(is_in_gap ? seen->gap_until_ms : seen->seen_from_ms, time));
    return -SKEIN_ENOTFOUND;
}

/* Whether the last replay has learnt something that it needed from its beginning. */
static bool
needs_replay(struct damage *damage)
{
    bool may_have_split = numbers_sort(&damage->mistake->identities) && damage->omits_transaction;
    bool has_unsaved = numbers_sort(&damage->last_writes);
    return companions_adopt(damage->companions) || may_have_split || damage->has_widened ||
           has_unsaved;
}

int
damage_find(struct damage *damage, char out_why[512])
{
    damage->writer = (struct rdb_writer){.flush = flush, .flush_bytes = FLUSH_BYTES};
    damage->handle = -1;
    int rc = snapshot_open_scratch(&damage->scratch, 1, out_why);
    if (rc < 0)
        return rc;
    damage->index = kv_machine_keys(damage->scratch.machines[0])->table;
    rc = replay(damage, out_why);
    damage->has_gap = damage->visitor.gap_until_ms > damage->mistake->from_ms;
    if (rc == 0 && damage->path && damage->has_gap) {
        printf("The history lacks some writes just after a split. Keys that differ from what the "
               "mistake left are kept, but a key that was written and deleted again then would "
               "return.\n");
        rc = replay(damage, out_why);
    }
    for (unsigned round = 0; rc == 0 && damage->path && needs_replay(damage); round++) {
        if (round == EXTRA_REPLAYS_MAX) {
            snprintf(out_why, 512,
                     "too many kinds of writes go with the mistake to tell which belong to it; "
                     "give its times with --at and --until");
            return -SKEIN_EREFUSED;
        }
        rc = replay(damage, out_why);
    }
    return rc;
}

void
damage_deinit(struct damage *damage)
{
    mem_free(damage->companions);
    mem_free(damage->last_writes.list);
    if (damage->index && damage->handle >= 0)
        skein_close(damage->handle);
    kv_scratch_close(&damage->scratch);
    wire_writer_deinit(&damage->row_key);
    wire_writer_deinit(&damage->writer.out);
    *damage = (struct damage){0};
}

/* ---- the writes since the replay ---- */

/* Notes a key that the mistake's command has reached only after the end of the replay. */
static void
note_continuation(struct damage *damage, const struct write *write, struct kv_arg key)
{
    const struct mistake *mistake = damage->mistake;
    if (mistake->families.count > 0 && write->row.time_ms <= mistake->near_until_ms &&
        strcmp(write->row.name, mistake->span.first.name) == 0 &&
        !kv_command_is_signed(write->argv[0]) && !snapshot_is_staging(key) &&
        selection_covers(&mistake->span, write->row.db, key) &&
        mistake_selects(damage->search, write->row.db, key) &&
        !get_record(damage, (uint8_t)(write->row.db + KV_DB_COUNT), key, &(struct record){0}))
        put_record(damage, &(struct record){.omitted_count = 1});
}

static void
on_unseen_write(void *arg, const struct write *write)
{
    struct damage *damage = arg;
    struct record record;
    bool is_later = write->row.time_ms > damage->visitor.seen_until_ms;
    if (write->affects_all_keys && is_later)
        damage->unsure_dbs |=
            strcmp(write->row.name, "flushdb") == 0 ? 1u << write->row.db : UINT32_MAX;
    for (uint32_t i = 0; i < kv_key_count(write->keys) && strcmp(write->row.name, "evict") != 0;
         i++) {
        struct kv_arg key = write->argv[kv_key_at(write->keys, i)];
        bool is_known = get_record(damage, write->row.db, key, &record);
        if (!is_known && (is_later || (damage->mistake->is_running &&
                                       write->row.time_ms >= damage->mistake->until_ms)))
            note_continuation(damage, write, key);
        /* A write that was in flight during the fetch has an earlier time, but a later index. */
        if (!is_known || (!is_later && write->row.id.index <= record.seen_index))
            continue;
        if (!kv_command_is_signed(write->argv[0])) {
            if (record.has_unseen_write && !write->deletes_keys)
                continue;
            record.has_unseen_write = true;
            record.guard.is_superseded |=
                is_later && write->deletes_keys && !record.exists && !damage->is_loaded;
        } else if (is_later && strcmp(write->row.name, "persist") != 0 &&
                   strcmp(write->row.name, "pexpireat") != 0) {
            record.is_unsure |= record.has_unseen_write;
        }
        put_record(damage, &record);
    }
}

void
damage_follow(struct damage *damage, uint64_t reach_ms)
{
    struct api_source source = api_source_of(damage->search->listing->timeout_ns);
    struct write_scan scan = {.visit = on_unseen_write, .arg = damage};
    uint64_t seen_ms = damage->visitor.seen_until_ms;
    char why[512] = "", time[MOMENT_TEXT_BYTES];
    int rc = history_fetch_entries(&source.base, amount_less(seen_ms, HISTORY_SKEW_MS), INT64_MAX,
                                   scan.machine, write_scan_block, &scan, why);
    write_scan_deinit(&scan);
    if (rc == 0 && !why[0] && reach_ms != 0 && reach_ms <= seen_ms)
        return;
    damage->unsure_dbs = UINT32_MAX;
    printf("Writes after %s may be unknown: %s.\n", moment_format_time(seen_ms, time),
           why[0] ? why : "the nodes' history does not reach back that far");
}

/* ---- the results ---- */

bool
damage_guard(void *damage, uint8_t db, struct kv_arg key, size_t offset,
             struct snapshot_guard *out_guard)
{
    struct record record;
    if (!get_record(damage, db, key, &record) || record.is_created || offset <= record.offset)
        return false;
    *out_guard = record.guard;
    return true;
}

void
damage_report(struct damage *damage, struct left_out *left_out)
{
    uint64_t now_ms = snapshot_now_ms();
    struct record record;
    struct kv_arg key;
    for (damage->row_key.count = 0; damage->index && next_record(damage, &key, &record);) {
        bool has_expired = record.old_expiry_ms != 0 && record.old_expiry_ms <= now_ms;
        uint8_t db = damage->row_key.data[0] % KV_DB_COUNT;
        bool is_unsure = record.is_unsure || (damage->unsure_dbs >> db & 1) ||
                         (damage->has_gap && !record.exists);
        bool has_value = db == damage->row_key.data[0] && !record.is_created && !has_expired;
        if (record.omitted_count > 0)
            left_out_add(left_out, LEFT_OUT_OMITTED, db, key);
        else if (record.exists && !has_value)
            left_out_add(left_out, record.is_created ? LEFT_OUT_CREATED : LEFT_OUT_EXPIRED, db,
                         key);
        else if (is_unsure && has_value && !record.guard.is_superseded && damage->search->is_exact)
            left_out_add(left_out, LEFT_OUT_UNSURE, db, key);
    }
}
