/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the changes that commands have made in a remote keyspace into writes for the partitions
 * (kv/server/txn/remote.h). */
#include "kv/machine/types/page.h"
#include "kv/server/txn/remote.h"
#include "replica/locks/locks.h"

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
    return object->sub && !object->has_left && object->space == space &&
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
 * this key, only its changed pages are sent. */
static void
emit_value(struct kv_remote *remote, struct wire_writer *writes, uint8_t db, struct kv_arg key,
           const struct keyspace_entry *entry)
{
    struct kv_arg value = {entry->value, entry->value_bytes};
    struct wire_writer pages = {0};
    uint64_t id = kv_tree_id(entry->type, value);
    bool keeps_pages = id && id < remote->object_count &&
                       is_at_its_key(&remote->objects[id], remote->keys.dbs[db].space, key);
    if (id && !keeps_pages)
        kv_remote_sweep(remote, id);
    if (id)
        put_pages(remote, keeps_pages ? remote->dirty : remote->rows, id, &pages);
    if (kv_remote_spend(remote, key.count + value.count + pages.count))
        add_puts(remote, writes, db, key, entry, (struct kv_arg){pages.data, pages.count},
                 keeps_pages);
    wire_writer_deinit(&pages);
}

/* All changes are emitted before a database is flushed, so every changed space still belongs to a
 * database. */
static void
emit_key(struct kv_remote *remote, struct bytes name, uint64_t space, struct kv_arg key)
{
    struct keyspace_entry entry;
    struct bytes row = {0};
    uint8_t db = 0;
    while (db < KV_DB_COUNT && remote->keys.dbs[db].space != space)
        db++;
    skein_assert(db < KV_DB_COUNT);
    struct kv_sub_batch *sub = kv_attempt_sub_of(remote->attempt, key);
    struct wire_writer *writes = kv_attempt_writes(remote->attempt, sub);
    txn_want(sub->txn, txn_key_hash(key.data, key.count), true);
    if (remote->rows->ops->get(remote->rows, name.data, name.count, &row) == 0 &&
        kv_row_decode(row, &entry))
        emit_value(remote, writes, db, key, &entry);
    else
        kv_attempt_add(remote->attempt, writes, db, KV_INTERNAL_INSTALL, KV_INSTALL_DELETE, &key,
                       1);
    bytes_unref(&row);
    kv_remote_fail(remote, kv_attempt_limit_writes(remote->attempt, sub));
    kv_remote_limit(remote, writes->count);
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
        kv_batch_add(kv_attempt_writes(attempt, sub), argv, exists ? 3 : 2);
    }
    bytes_unref(&value);
}

/* The partition drops the pages of a collection that has left its key. If the collection returns
 * there later in the transaction, all its pages must be sent again. */
static void
note_moved_collections(struct kv_remote *remote)
{
    for (size_t id = 0; id < remote->object_count; id++) {
        struct kv_remote_object *object = &remote->objects[id];
        struct keyspace_entry entry;
        struct bytes row = {0};
        if (!object->sub || object->has_left)
            continue;
        struct bytes name = kv_remote_name_key(
            remote, object->space, (struct kv_arg){object->key.data, object->key.count});
        object->has_left =
            remote->rows->ops->get(remote->rows, name.data, name.count, &row) < 0 ||
            !kv_row_decode(row, &entry) ||
            kv_tree_id(entry.type, (struct kv_arg){entry.value, entry.value_bytes}) != id;
        bytes_unref(&row);
    }
}

void
kv_remote_emit(struct kv_remote *remote)
{
    struct kv_attempt *attempt = remote->attempt;
    struct table *dirty = remote->dirty;
    struct table_cursor *cursor = dirty->ops->cursor_open(dirty, NULL, "", 0);
    struct bytes name, unused;
    struct kv_arg key;
    uint64_t space;
    if (kv_remote_has_guessed(remote)) /* nothing that rests on a guess may reach a partition */
        kv_remote_discard(remote);
    while (!kv_remote_is_stopped(remote) && dirty->ops->cursor_next(cursor, &name, &unused) == 0) {
        if (kv_remote_split(name, &space, &key))
            emit_key(remote, name, space, key);
        else if (name.data[0] == ROW_META)
            emit_meta(remote, name);
    }
    dirty->ops->cursor_close(cursor);
    dirty->ops->clear(dirty);
    note_moved_collections(remote);
    for (uint32_t i = 0; i < attempt->used_count; i++) {
        struct kv_sub_batch *sub = attempt->used[i];
        if (sub->events.count > 0 && kv_remote_spend(remote, sub->events.count))
            kv_batch_append(kv_attempt_writes(attempt, sub), txn_view(&sub->events));
        sub->events.count = 0;
    }
}
