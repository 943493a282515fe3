/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Turns the changes that commands have made in a remote keyspace into writes for the partitions
 * (kv/server/txn/remote.h).
 *
 * Each unit's changes are emitted separately, so that the log shows who changed what
 * (kv/machine/unit.h). If many units change the same large value, logging all its versions would
 * cost more than sharing the transaction saves. Such a key is *deferred*: it is emitted once more,
 * at the end, in the name of the last unit that has changed it.
 */
#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/machine/types/page.h"
#include "kv/server/txn/remote.h"
#include "replica/locks/locks.h"

/* The writes for keys that were emitted before may take this much, and more for each unit. */
#define REPEATED_BYTES_MIN (UINT64_C(16) << 10)
#define REPEATED_BYTES_EACH UINT64_C(256)

/* What the partition has been sent for a key. */
struct emission {
    uint64_t bytes;    /* of the last writes; 0 if there were none */
    bool was_replaced; /* the partition has dropped the pages of the value that was fetched */
};

/* The event for a new key is not recorded here, because the partition reports it when it receives
 * the key. */
void
kv_remote_on_event(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    struct kv_remote *remote = owner;
    struct wire_writer text = {0};
    if (kind == 'n' || (!remote->attempt->writes && kind != 'x') || kv_remote_has_guessed(remote) ||
        kv_remote_is_stopped(remote))
        return;
    struct kv_sub_batch *sub = kv_attempt_sub_of(remote->attempt, key);
    wire_put_u8(&text, (uint8_t)kind);
    wire_put_raw(&text, name, strlen(name) + 1);
    kv_attempt_add(remote->attempt, &sub->events, db, KV_INTERNAL_INSTALL, KV_INSTALL_EVENT,
                   (const struct kv_arg[]){key, {text.data, text.count}}, 2);
    wire_writer_deinit(&text);
    kv_remote_limit(remote, sub->events.count);
}

/* Appends the pages of collection @id whose names are in @names. */
static void
put_pages(struct kv_remote *remote, struct table *names, uint64_t id, struct wire_writer *out)
{
    uint8_t first[ROW_PAGE_KEY_BYTES];
    struct bytes name, unused;
    page_row_key(first, id, 0);
    struct table_cursor *cursor = names->ops->cursor_open(names, NULL, first, sizeof(first));
    while (names->ops->cursor_next(cursor, &name, &unused) == 0 && name.count == sizeof(first) &&
           memcmp(name.data, first, 1 + ROW_ID_BYTES) == 0) {
        struct bytes page = {0};
        wire_put_u64(out, kv_load_big_endian(name.data + 1 + ROW_ID_BYTES, ROW_ID_BYTES));
        wire_put_u8(out, remote->rows->ops->get(remote->rows, name.data, name.count, &page) == 0);
        txn_put_list(out, page.data, kv_remote_spend(remote, page.count) ? page.count : 0);
        bytes_unref(&page);
    }
    names->ops->cursor_close(cursor);
}

static bool
is_at_its_key(const struct kv_remote_object *object, uint64_t space, struct kv_arg key)
{
    return object->sub && object->space == space &&
           kv_exec_same((struct kv_arg){object->key.data, object->key.count}, key);
}

/* Returns the size of as many leading pages of @pages as fit into @bytes_max. The first page is
 * included even if it does not fit. */
static size_t
measure_piece(struct kv_arg pages, size_t bytes_max)
{
    struct wire_reader in = wire_reader_of(pages.data, pages.count);
    size_t bytes = 0;
    while (wire_left(&in) > 0) {
        (void)wire_get_u64(&in);
        (void)wire_get_u8(&in);
        (void)txn_get_list(&in);
        if (bytes > 0 && pages.count - wire_left(&in) > bytes_max)
            break;
        bytes = pages.count - wire_left(&in);
    }
    return bytes;
}

/* A collection with many pages takes several PUTs, and each later PUT adds to the value that the
 * first has stored. Nobody sees the incomplete value, because the key stays locked until all are
 * applied. */
static void
add_puts(struct kv_remote *remote, struct wire_writer *writes, uint8_t db, struct kv_arg key,
         const struct keyspace_entry *entry, struct kv_arg pages, bool keeps_pages)
{
    const struct kv_arg value = {entry->value, entry->value_bytes};
    size_t bytes_max = pages.count ? kv_attempt_piece_bytes(remote->attempt, pages.count) : 0;
    uint8_t head[KV_INSTALL_HEAD_BYTES] = {(uint8_t)entry->type};
    wire_store(head + 1, entry->expiry_ms, 8);
    for (;;) {
        const struct kv_arg piece = {pages.data, measure_piece(pages, bytes_max)};
        head[9] = keeps_pages;
        kv_attempt_add(remote->attempt, writes, db, KV_INTERNAL_INSTALL, KV_INSTALL_PUT,
                       (const struct kv_arg[]){key, {head, sizeof(head)}, value, piece}, 4);
        if (piece.count == pages.count)
            return;
        pages = (struct kv_arg){pages.data + piece.count, pages.count - piece.count};
        keeps_pages = true;
    }
}

/* Adds the writes that store a key's new value. If the value is a collection that has stayed at
 * this key, only its pages in @changed are sent, and the result is true. If @changed is NULL, all
 * pages are sent. */
static bool
emit_value(struct kv_remote *remote, struct wire_writer *writes, uint8_t db, struct kv_arg key,
           const struct keyspace_entry *entry, struct table *changed)
{
    struct kv_arg value = {entry->value, entry->value_bytes};
    struct wire_writer pages = {0};
    uint64_t id = kv_tree_id(entry->type, value);
    bool keeps_pages = changed && id && id < remote->object_count &&
                       is_at_its_key(&remote->objects[id], remote->keys.dbs[db].space, key);
    if (id && !keeps_pages)
        kv_remote_sweep(remote, id);
    if (id)
        put_pages(remote, keeps_pages ? changed : remote->rows, id, &pages);
    if (kv_remote_spend(remote, key.count + value.count + pages.count))
        add_puts(remote, writes, db, key, entry, (struct kv_arg){pages.data, pages.count},
                 keeps_pages);
    wire_writer_deinit(&pages);
    return keeps_pages;
}

/* Copies the value of @name, which has @bytes, to @out_value. @table may be NULL. */
static bool
recall(struct table *table, struct bytes name, void *out_value, size_t bytes)
{
    struct bytes value = {0};
    if (!table || table->ops->get(table, name.data, name.count, &value) < 0)
        return false;
    skein_assert(value.count == bytes);
    memcpy(out_value, value.data, bytes);
    bytes_unref(&value);
    return true;
}

static void
remember(struct kv_remote *remote, struct table **table, struct bytes name, struct bytes value)
{
    if (!*table && table_memtable_open(table) < 0)
        mem_exhausted("no memory for a transaction");
    kv_remote_fail(remote, (*table)->ops->put(*table, name.data, name.count, value));
}

static void
forget(struct table **table)
{
    if (*table)
        (*table)->ops->close(*table);
    *table = NULL;
}

/* One pass over the rows that have changed. */
struct emitting {
    struct kv_remote *remote;
    struct table *changed;
    struct kv_unit unit;
    bool is_last;      /* no command runs after it */
    bool is_unchanged; /* the current key was only deleted while it was absent */
};

/* All changes are emitted before a database is flushed, so every changed space still belongs to a
 * database. */
static void
emit_key(const struct emitting *emitting, struct bytes name, uint64_t space, struct kv_arg key)
{
    struct kv_remote *remote = emitting->remote;
    struct keyspace_entry entry;
    struct emission earlier = {0}, own = {.was_replaced = true};
    struct bytes row = {0};
    uint8_t db = 0;
    while (db < KV_DB_COUNT && remote->keys.dbs[db].space != space)
        db++;
    skein_assert(db < KV_DB_COUNT);
    bool is_repeated = recall(remote->emitted.keys, name, &earlier, sizeof(earlier));
    struct kv_sub_batch *sub = kv_attempt_sub_of(remote->attempt, key);
    struct wire_writer *writes = kv_attempt_writes_of(remote->attempt, sub, &emitting->unit);
    size_t begin = writes->count;
    txn_want(sub->txn, txn_key_hash(key.data, key.count), true);
    if (remote->rows->ops->get(remote->rows, name.data, name.count, &row) == 0 &&
        kv_row_decode(row, &entry))
        own.was_replaced = !emit_value(remote, writes, db, key, &entry,
                                       earlier.was_replaced ? NULL : emitting->changed);
    else
        kv_attempt_add(remote->attempt, writes, db, KV_INTERNAL_INSTALL, KV_INSTALL_DELETE,
                       (const struct kv_arg[]){key, {key.data, 0}}, 1u + emitting->is_unchanged);
    bytes_unref(&row);
    own.bytes = writes->count - begin;
    if (is_repeated)
        remote->emitted.repeated_bytes += own.bytes;
    if (!emitting->is_last)
        remember(remote, &remote->emitted.keys, name, bytes_borrow(&own, sizeof(own)));
    kv_remote_fail(remote, kv_attempt_limit_writes(remote->attempt, sub));
    kv_remote_limit(remote, writes->count);
}

/* Defers the key if it is deferred already, or is too costly to emit again. Returns whether it did.
 */
static bool
defer_key(struct kv_remote *remote, struct bytes name)
{
    struct kv_emitted *emitted = &remote->emitted;
    const struct kv_units *units = &remote->attempt->units;
    struct kv_unit unit = units->current, waiting;
    struct emission earlier;
    if (!units->are_marked || !recall(emitted->keys, name, &earlier, sizeof(earlier)))
        return false;
    if (recall(emitted->deferred, name, &waiting, sizeof(waiting)))
        unit = (struct kv_unit){KV_UNIT_MIXED, unit.number};
    else if (emitted->repeated_bytes + earlier.bytes <=
                 REPEATED_BYTES_MIN + REPEATED_BYTES_EACH * units->count &&
             !buggify("txn.keys_deferred"))
        return false;
    remember(remote, &emitted->deferred, name, bytes_borrow(&unit, sizeof(unit)));
    return true;
}

/* A change to a function library goes to every partition, because each has all libraries. */
static void
emit_meta(struct kv_remote *remote, struct bytes name)
{
    static const uint8_t command = KV_INTERNAL_META;
    struct kv_attempt *attempt = remote->attempt;
    struct bytes value = {0};
    bool exists = remote->rows->ops->get(remote->rows, name.data, name.count, &value) == 0;
    const struct kv_arg argv[] = {
        {&command, 1}, {name.data + 1, name.count - 1}, {value.data, value.count}};
    for (uint32_t i = 0; i < attempt->layout->count && kv_remote_spend(remote, value.count); i++) {
        struct kv_sub_batch *sub = kv_attempt_sub(attempt, &attempt->layout->parts[i]);
        kv_attempt_lock_whole(attempt, sub);
        kv_batch_add(kv_attempt_writes_of(attempt, sub, &attempt->units.current), argv,
                     exists ? 3 : 2);
    }
    bytes_unref(&value);
}

/* Keys come before pages in a table, so a key that is deferred now finds its pages later. */
static void
emit_dirty(struct kv_remote *remote, bool is_last)
{
    struct table *dirty = remote->dirty;
    struct emitting emitting = {remote, dirty, remote->attempt->units.current, is_last};
    struct table_cursor *cursor = dirty->ops->cursor_open(dirty, NULL, "", 0);
    struct bytes name, origin;
    struct kv_arg key;
    uint64_t space, usual_origin = remote->attempt->origin;
    _Static_assert(ROW_KEY + 1 < ROW_PAGE, "keys come before pages");
    while (!kv_remote_is_stopped(remote) && dirty->ops->cursor_next(cursor, &name, &origin) == 0) {
        if (kv_remote_split(name, &space, &key)) {
            emitting.is_unchanged = origin.count == KV_REMOTE_UNCHANGED_BYTES;
            if (origin.count > 0 && !emitting.is_unchanged)
                remote->attempt->origin = wire_load(origin.data, origin.count);
            if (!defer_key(remote, name))
                emit_key(&emitting, name, space, key);
            remote->attempt->origin = usual_origin;
        } else if (name.data[0] == ROW_META) {
            emit_meta(remote, name);
        } else if (remote->emitted.deferred) {
            remember(remote, &remote->emitted.deferred, name, (struct bytes){0});
        }
    }
    dirty->ops->cursor_close(cursor);
    dirty->ops->clear(dirty);
}

static void
emit_deferred(struct kv_remote *remote, bool is_last)
{
    struct table *deferred = remote->emitted.deferred;
    struct emitting emitting = {remote, deferred, .is_last = is_last};
    struct table_cursor *cursor = deferred->ops->cursor_open(deferred, NULL, "", 0);
    struct bytes name, unit;
    struct kv_arg key;
    uint64_t space;
    while (!kv_remote_is_stopped(remote) && deferred->ops->cursor_next(cursor, &name, &unit) == 0 &&
           kv_remote_split(name, &space, &key)) {
        skein_assert(unit.count == sizeof(emitting.unit));
        memcpy(&emitting.unit, unit.data, unit.count);
        emit_key(&emitting, name, space, key);
    }
    deferred->ops->cursor_close(cursor);
    forget(&remote->emitted.deferred);
}

void
kv_remote_emit_unit(struct kv_remote *remote)
{
    if (!kv_remote_has_guessed(remote))
        emit_dirty(remote, false);
}

void
kv_remote_forget_emitted(struct kv_remote *remote)
{
    forget(&remote->emitted.keys);
    forget(&remote->emitted.deferred);
    remote->emitted.repeated_bytes = 0;
}

void
kv_remote_emit(struct kv_remote *remote, bool is_last)
{
    struct kv_attempt *attempt = remote->attempt;
    if (kv_remote_has_guessed(remote)) /* nothing that rests on a guess may reach a partition */
        kv_remote_discard(remote);
    emit_dirty(remote, is_last);
    if (remote->emitted.deferred)
        emit_deferred(remote, is_last);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        if (sub->events.count > 0 && kv_remote_spend(remote, sub->events.count))
            kv_batch_append(kv_attempt_writes(attempt, sub), txn_view(&sub->events));
        sub->events.count = 0;
    }
}
