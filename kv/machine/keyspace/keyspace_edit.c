/* SPDX-License-Identifier: Apache-2.0 */
/* Changes part of a string. A large string is changed in place, if the table allows that. */
#include "kv/machine/changes.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/cost/trial.h"

/* Below this size, copying a string costs no more than the extra lookup of an in-place edit. */
#define IN_PLACE_BYTES_MIN 1024

void
kv_row_put_head(const struct keyspace *keys, uint8_t *row, enum kv_type type, uint64_t expiry_ms)
{
    if (kv_plain_put_head(keys->plain, row, type == KV_STRING, expiry_ms))
        return;
    wire_store(row, expiry_ms | ROW_TYPED, 8);
    wire_store(row + 8, kv_row_version_and_type(keys, type), 8);
}

bool
kv_row_is_reusable(const struct keyspace *keys, const struct keyspace_entry *entry)
{
    return keys->table->ops->edit && entry->value_bytes >= IN_PLACE_BYTES_MIN &&
           entry->held.count - entry->value_bytes == kv_row_head_bytes(keys);
}

static void
preserve(struct keyspace *keys, const uint8_t *row, size_t offset, size_t count)
{
    if (keys->table->ops->preserve)
        keys->table->ops->preserve(keys->table, row, offset, count);
}

uint8_t *
kv_row_edit(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *entry,
            size_t value_bytes, uint64_t expiry_ms)
{
    size_t key_bytes = kv_keyspace_table_key(keys, key, keys->scratch, TABLE_KEY_BYTES_MAX);
    size_t head_bytes = kv_row_head_bytes(keys);
    enum kv_type type = entry->type;
    uint8_t *row;
    skein_assert(kv_row_is_reusable(keys, entry) && value_bytes >= entry->value_bytes);
    /* Count the bytes as if they had been copied. Scripts in the interpreter of release 0.1.0 are
     * charged steps for them, and must get the same count whether or not the table edits in
     * place. */
    keys->worked_bytes += value_bytes;
    keys->spared_bytes += entry->value_bytes;
    kv_keyspace_entry_deinit(entry);
    int rc = keys->table->ops->edit(keys->table, keys->scratch, key_bytes, head_bytes + value_bytes,
                                    &row);
    if (rc < 0) {
        kv_row_note(keys, rc == -SKEIN_ENOTFOUND ? -SKEIN_ECORRUPT : rc);
        return NULL;
    }
    preserve(keys, row, 0, head_bytes);
    kv_row_put_head(keys, row, type, expiry_ms);
    kv_row_note_length(keys, ROW_KEY, bytes_borrow(row, head_bytes + value_bytes));
    return row;
}

bool
kv_keyspace_edit(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *old, size_t bytes,
                 struct keyspace_edit *out_edit)
{
    size_t old_bytes = old->value_bytes;
    *out_edit = (struct keyspace_edit){.count = bytes > old_bytes ? bytes : old_bytes,
                                       .expiry_ms = old->expiry_ms};
    if (kv_row_is_reusable(keys, old)) {
        out_edit->head_bytes = kv_row_head_bytes(keys);
        out_edit->row = kv_row_edit(keys, key, old, out_edit->count, out_edit->expiry_ms);
        if (!out_edit->row)
            return false;
    } else {
        out_edit->row =
            kv_keyspace_reserve(keys, out_edit->count) ? mem_try_alloc(out_edit->count) : NULL;
        if (!out_edit->row) {
            kv_row_note(keys, -SKEIN_ENOMEM);
            return false;
        }
        if (old_bytes)
            memcpy(out_edit->row, old->value, old_bytes);
        kv_keyspace_entry_deinit(old);
    }
    out_edit->data = out_edit->row + out_edit->head_bytes;
    memset(out_edit->row + out_edit->head_bytes + old_bytes, 0, out_edit->count - old_bytes);
    return true;
}

uint8_t *
kv_keyspace_write(struct keyspace *keys, const struct keyspace_edit *edit, size_t offset,
                  size_t count)
{
    skein_assert(offset + count <= edit->count);
    if (edit->head_bytes)
        preserve(keys, edit->row, edit->head_bytes + offset, count);
    return edit->row + edit->head_bytes;
}

void
kv_keyspace_commit(struct keyspace *keys, struct kv_arg key, const struct keyspace_edit *edit)
{
    if (edit->head_bytes) {
        kv_changes_report(keys, &key);
        return;
    }
    kv_keyspace_put(keys, key, (struct kv_arg){edit->data, edit->count}, (struct kv_arg){0},
                    edit->expiry_ms);
    mem_free(edit->row);
}
