/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A collection as the value of a key:
 *
 *   u8 encoding | u8 height | u48 entries | [u48 id | u48 pages numbered] | u8 meta_bytes | meta |
 *   root page
 *
 * The two numbers in brackets are present if the height is above 0.
 */
#include "kv/machine/changes.h"
#include "kv/machine/types/page.h"
#include "table/runs.h"

#define META_BYTES_MAX 255
#define HEAD_BYTES_MAX (3 + 3 * ROW_ID_BYTES + META_BYTES_MAX)
/* The memory that the table needs for a row beside its value. */
#define ROW_OVERHEAD_BYTES 80
#define SAMPLE_COUNT 8
/* Rows with longer keys are not changed in place. */
#define IN_PLACE_KEY_BYTES_MAX 256

static bool
decode(struct kv_object *object, const struct keyspace_entry *entry)
{
    const uint8_t *value = entry->value;
    size_t at = 2 + ROW_ID_BYTES;
    if (entry->value_bytes <= at || (value[1] && entry->value_bytes <= at + PAGE_LINK_BYTES))
        return false;
    uint8_t encoding = value[0];
    object->encoding = (enum kv_encoding)encoding;
    object->height = value[1];
    object->count = wire_load(value, 8) >> 16;
    if (object->height) {
        object->id = wire_load(value + at - 2, 8) >> 16;
        object->page_count = wire_load(value + at + ROW_ID_BYTES - 2, 8) >> 16;
        at += PAGE_LINK_BYTES;
    }
    object->meta = (struct kv_arg){value + at + 1, value[at]};
    at += 1 + object->meta.count;
    if (at > entry->value_bytes)
        return false;
    object->root = (struct kv_arg){value + at, entry->value_bytes - at};
    object->first_expiry_ms = entry->field_expiry_ms;
    object->expiring_count =
        entry->field_expiry_ms ? wire_load(object->meta.data, ROW_ID_BYTES) : 0;
    if (entry->field_expiry_ms && (encoding != KV_PAGED || object->expiring_count == 0 ||
                                   object->expiring_count > object->count / 3))
        return false;
    return encoding <= KV_INTEGERS &&
           object->height <= (encoding == KV_PAGED ? TREE_HEIGHT_MAX : 0);
}

uint64_t
kv_row_field_expiry(enum kv_type type, struct kv_arg value)
{
    if (type != KV_HASH || value.count < 2)
        return 0;
    size_t at = 2 + ROW_ID_BYTES + (value.data[1] ? PAGE_LINK_BYTES : 0);
    if (value.count <= at + ROW_FIELDS_META_BYTES || value.data[at] != ROW_FIELDS_META_BYTES)
        return 0;
    return wire_load(value.data + at + 1 + ROW_ID_BYTES, 8);
}

void
kv_object_create(struct kv_object *object, struct keyspace *keys, struct kv_arg key,
                 enum kv_type type)
{
    memset(object, 0, offsetof(struct kv_object, buffer));
    object->keys = keys;
    object->key = key;
    object->db = keys->db;
    object->type = type;
    object->encoding = type == KV_SET                       ? KV_INTEGERS
                       : type == KV_HASH || type == KV_ZSET ? KV_FLAT
                                                            : KV_PAGED;
    tree_buffer_init(&object->buffer);
    object->root = tree_buffer_view(&object->buffer);
}

bool
kv_object_open(struct kv_object *object, struct keyspace *keys, struct kv_arg key,
               enum kv_type type)
{
    kv_object_create(object, keys, key, type);
    if (!kv_keyspace_get(keys, key, &object->stored))
        return true;
    object->expiry_ms = object->stored.expiry_ms;
    if (object->stored.type == type && decode(object, &object->stored))
        return true;
    if (object->stored.type == type)
        kv_row_note(keys, -SKEIN_ECORRUPT);
    kv_keyspace_entry_deinit(&object->stored);
    return false;
}

/* Whether the root page can be changed inside its row. It must still be the stored root, and the
 * row's other fields must keep their offsets. A table that can undo changes is excluded, because it
 * would have to be told of each change. */
static bool
may_stay_in_row(const struct kv_object *object)
{
    return object->height > 0 && object->root.data != object->buffer.data &&
           object->stored.type != KV_NONE && object->type != KV_STREAM && object->meta.count == 0 &&
           object->key.count <= IN_PLACE_KEY_BYTES_MAX && object->keys->table->ops->peek &&
           !object->keys->table->ops->preserve;
}

/* Makes the key's row writable. Returns false, and leaves the object empty, if the keyspace has
 * failed. */
static bool
open_row(struct kv_object *object)
{
    struct keyspace *keys = object->keys;
    uint8_t key[KEYSPACE_KEY_HEAD_BYTES_MAX + IN_PLACE_KEY_BYTES_MAX], selected = keys->db;
    size_t row_bytes = object->stored.held.count;
    if (object->row)
        return true;
    skein_assert(row_bytes == ROW_TYPED_HEAD_BYTES + object->stored.value_bytes);
    keys->db = object->db;
    size_t key_bytes = kv_keyspace_table_key(keys, object->key, key, sizeof(key));
    keys->db = selected;
    /* Drop our reference first, or the table would have to copy the row. */
    bytes_unref(&object->stored.held);
    int rc = keys->table->ops->edit(keys->table, key, key_bytes, row_bytes, &object->row);
    if (rc == 0) {
        object->root.data = object->row + row_bytes - object->root.count;
        return true;
    }
    kv_row_note(keys, rc == -SKEIN_ENOTFOUND ? -SKEIN_ECORRUPT : rc);
    object->row = NULL;
    object->height = 0;
    object->root = (struct kv_arg){object->buffer.data, 0};
    return false;
}

uint8_t *
kv_object_writable_root(struct kv_object *object)
{
    if (may_stay_in_row(object))
        return open_row(object) ? object->row + (object->root.data - object->row) : NULL;
    if (object->root.data != object->buffer.data) {
        object->buffer.count = 0;
        tree_buffer_put(&object->buffer, object->root.data, object->root.count);
        object->root = tree_buffer_view(&object->buffer);
    }
    return object->buffer.data;
}

/* Like kv_keyspace_update, but rewrites only the header inside the existing row. The root page must
 * already be in that row, and the expiry times must be unchanged. */
static void
update_in_row(struct kv_object *object, struct kv_arg head)
{
    struct keyspace *keys = object->keys;
    if (!open_row(object))
        return;
    skein_assert(object->row + ROW_TYPED_HEAD_BYTES + head.count == object->root.data);
    kv_row_put_head(keys, object->row, object->type, object->expiry_ms);
    mem_copy(object->row + ROW_TYPED_HEAD_BYTES, head.data, head.count);
    keys->worked_bytes += head.count + object->root.count;
    kv_changes_report(keys, &object->key);
}

static void
save(struct kv_object *object)
{
    uint8_t head[HEAD_BYTES_MAX], fields[ROW_FIELDS_META_BYTES];
    size_t at = 2 + ROW_ID_BYTES;
    struct kv_arg meta = object->meta;
    if (object->type == KV_HASH) {
        wire_store(fields, object->expiring_count, ROW_ID_BYTES);
        wire_store(fields + ROW_ID_BYTES, object->first_expiry_ms, 8);
        meta = (struct kv_arg){fields, object->expiring_count ? sizeof(fields) : 0};
    }
    skein_assert(meta.count <= META_BYTES_MAX);
    head[0] = (uint8_t)object->encoding;
    head[1] = object->height;
    wire_store(head + 2, object->count, ROW_ID_BYTES);
    if (object->height) {
        wire_store(head + at, object->id, ROW_ID_BYTES);
        wire_store(head + at + ROW_ID_BYTES, object->page_count, ROW_ID_BYTES);
        at += PAGE_LINK_BYTES;
    }
    head[at++] = (uint8_t)meta.count;
    if (meta.count)
        memcpy(head + at, meta.data, meta.count);
    if (meta.count == 0 && object->expiry_ms == object->stored.expiry_ms &&
        may_stay_in_row(object)) {
        update_in_row(object, (struct kv_arg){head, at});
        return;
    }
    /* Drop our reference first, so that the table can reuse the row's memory. */
    if (object->root.data == object->buffer.data)
        bytes_unref(&object->stored.held);
    kv_keyspace_update(object->keys, object->key, &object->stored, object->type,
                       (struct kv_arg){head, at + meta.count}, object->root, object->expiry_ms);
}

void
kv_object_close_with(struct kv_object *object, char kind, const char *event)
{
    struct keyspace *keys = object->keys;
    uint8_t selected = keys->db;
    bool exists = object->count > 0 || object->type == KV_STREAM;
    bool deleted = object->changed && !exists && object->stored.type != KV_NONE;
    keys->db = object->db;
    if (object->changed && exists)
        save(object);
    if (deleted)
        kv_keyspace_unlink(keys, object->key, &object->stored);
    if (object->changed && event)
        kv_keyspace_event(keys, kind, event, object->key);
    if (deleted)
        kv_keyspace_event(keys, 'g', "del", object->key);
    keys->db = selected;
    kv_keyspace_entry_deinit(&object->stored);
    tree_buffer_deinit(&object->buffer);
}

void
kv_object_close(struct kv_object *object)
{
    kv_object_close_with(object, 0, NULL);
}

void
kv_object_abandon(struct kv_object *object)
{
    skein_assert(object->stored.type == KV_NONE);
    kv_tree_remove_range(object, 0, object->count);
    tree_buffer_deinit(&object->buffer);
}

void
kv_page_discard_all(struct keyspace *keys, uint64_t id)
{
    uint8_t key[ROW_PAGE_KEY_BYTES];
    page_row_key(key, id, 0);
    kv_row_add_garbage(keys, key, 1 + ROW_ID_BYTES);
}

void
kv_tree_discard(struct keyspace *keys, const struct keyspace_entry *entry)
{
    struct kv_object object;
    if (entry->type != KV_STRING && decode(&object, entry) && object.height > 0)
        kv_page_discard_all(keys, object.id);
}

uint64_t
kv_tree_id(enum kv_type type, struct kv_arg value)
{
    bool has_pages = type != KV_STRING && value.count >= 2 + 2 * ROW_ID_BYTES && value.data[1] > 0;
    return has_pages ? wire_load(value.data + 2 + ROW_ID_BYTES, ROW_ID_BYTES) : 0;
}

uint64_t
kv_tree_count(const struct keyspace_entry *entry)
{
    struct kv_object object;
    return decode(&object, entry) ? object.count : 0;
}

void
kv_tree_set_id(uint8_t *value, uint64_t id)
{
    wire_store(value + 2 + ROW_ID_BYTES, id, ROW_ID_BYTES);
}

bool
kv_tree_page_ok(struct kv_arg page)
{
    struct tree_entry entry;
    size_t at = 0;
    while (at < page.count && (at = page_read(page, at, &entry)))
        ;
    return at == page.count;
}

bool
kv_tree_root_ok(const struct keyspace_entry *entry)
{
    struct kv_object object;
    return decode(&object, entry) && kv_tree_page_ok(object.root);
}

/* Copies the pages below @branch, which is @height levels above the leaves, to the object @id. */
static void
copy_pages(struct kv_object *from, struct kv_arg branch, uint8_t height, uint64_t id)
{
    uint8_t key[ROW_PAGE_KEY_BYTES];
    struct tree_entry link;
    struct bytes page;
    for (size_t at = 0; height > 0 && (at = page_read_link(branch, at, &link));) {
        if (!kv_page_load(from, page_link_child(&link), &page))
            return;
        page_row_key(key, id, page_link_child(&link));
        kv_row_put(from->keys, key, sizeof(key), bytes_borrow(page.data, page.count));
        from->keys->new_page_count++;
        copy_pages(from, page_view(page), (uint8_t)(height - 1), id);
        bytes_unref(&page);
    }
}

/* The number of pages below @branch. It reads no leaf. */
static uint64_t
count_pages(struct kv_object *object, struct kv_arg branch, uint8_t height)
{
    struct tree_entry link;
    struct bytes page;
    uint64_t count = 0;
    for (size_t at = 0; (at = page_read_link(branch, at, &link)); count++) {
        if (height == 1)
            continue;
        if (!kv_page_load(object, page_link_child(&link), &page))
            break;
        count += count_pages(object, page_view(page), (uint8_t)(height - 1));
        bytes_unref(&page);
    }
    return count;
}

/* Like copy_pages for the whole tree, but in the table's order. Returns false if nothing was
 * copied, for example because the rows are not those that the branches list. */
static bool
copy_run(struct kv_object *from, uint64_t id)
{
    struct table *table = from->keys->table;
    uint8_t old_key[ROW_PAGE_KEY_BYTES], new_key[ROW_PAGE_KEY_BYTES];
    struct table_run run = {old_key, 1 + ROW_ID_BYTES, ROW_PAGE_KEY_BYTES};
    if (from->height == 0 || !table_has_runs(table))
        return false;
    page_row_key(old_key, from->id, 0);
    page_row_key(new_key, id, 0);
    uint64_t count = count_pages(from, from->root, from->height);
    if (table_copy_run(table, run, new_key) != (int64_t)count) {
        run.prefix = new_key;
        (void)table_remove_run(table, run, UINT64_MAX);
        return false;
    }
    from->keys->new_page_count += count;
    return true;
}

void
kv_object_copy(struct kv_object *from, struct kv_arg key)
{
    struct kv_object to;
    kv_object_create(&to, from->keys, key, from->type);
    to.encoding = from->encoding;
    to.expiry_ms = from->expiry_ms;
    to.height = from->height;
    to.count = from->count;
    to.page_count = from->page_count;
    to.root = from->root;
    to.meta = from->meta;
    to.expiring_count = from->expiring_count;
    to.first_expiry_ms = from->first_expiry_ms;
    to.changed = true;
    if (to.height > 0)
        to.id = ++from->keys->object_count;
    if (!copy_run(from, to.id))
        copy_pages(from, from->root, from->height, to.id);
    kv_object_close(&to);
}

uint64_t
kv_object_bytes(struct kv_object *object)
{
    struct tree_cursor cursor;
    struct tree_entry entry;
    uint64_t bytes = 0, count = 0;
    for (uint64_t i = 0; i < SAMPLE_COUNT && object->height > 0; i++) {
        kv_tree_at_leaf(&cursor, object, object->count * i / SAMPLE_COUNT);
        if (cursor.depth > 0) {
            const struct tree_level *branch = &cursor.levels[cursor.depth - 2];
            bytes += cursor.levels[cursor.depth - 1].page.count + ROW_OVERHEAD_BYTES;
            if (page_read_link(page_view(branch->page), branch->at, &entry))
                count += page_link_count(&entry);
        }
        kv_tree_close(&cursor);
    }
    return count ? (uint64_t)((double)bytes / (double)count * (double)object->count) : 0;
}

uint64_t
kv_object_measure(struct kv_object *object)
{
    struct table *table = object->keys->table;
    uint64_t bytes = object->stored.value_bytes;
    uint8_t first[ROW_PAGE_KEY_BYTES];
    struct bytes key, page;
    if (object->height == 0)
        return bytes;
    page_row_key(first, object->id, 0);
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, first, sizeof(first));
    while (kv_row_next(object->keys, cursor, (struct kv_arg){first, 1 + ROW_ID_BYTES}, &key, &page))
        bytes += page.count + ROW_OVERHEAD_BYTES;
    table->ops->cursor_close(cursor);
    return bytes;
}
