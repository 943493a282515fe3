/* SPDX-License-Identifier: Apache-2.0 */
/* Changing part of a string. A large one is changed where it lies, if the table allows that. */
#include "kv/machine/rows.h"

/* Below this, a copy costs no more than the further lookup. */
#define IN_PLACE_BYTES_MIN 1024

bool
kv_keyspace_edit(struct keyspace *keys, struct kv_arg key, struct keyspace_entry *old, size_t bytes,
                 struct keyspace_edit *out_edit)
{
    const struct store_ops *ops = keys->table->ops;
    size_t old_bytes = old->value_bytes;
    *out_edit = (struct keyspace_edit){.count = bytes > old_bytes ? bytes : old_bytes,
                                       .expiry_ms = old->expiry_ms};
    if (ops->edit && old->version > 0 && old_bytes >= IN_PLACE_BYTES_MIN) {
        size_t key_bytes = kv_keyspace_table_key(keys, key, keys->scratch, STORE_KEY_BYTES_MAX);
        uint8_t *row;
        kv_keyspace_entry_deinit(old);
        int rc = ops->edit(keys->table, keys->scratch, key_bytes,
                           ROW_TYPED_HEAD_BYTES + out_edit->count, &row);
        if (rc < 0) {
            kv_row_note(keys, rc == -SKEIN_ENOTFOUND ? -SKEIN_ECORRUPT : rc);
            return false;
        }
        out_edit->data = row + ROW_TYPED_HEAD_BYTES;
        out_edit->in_place = true;
    } else {
        out_edit->data = mem_try_alloc(out_edit->count);
        if (!out_edit->data) {
            kv_row_note(keys, -SKEIN_ENOMEM);
            return false;
        }
        if (old_bytes)
            memcpy(out_edit->data, old->value, old_bytes);
        kv_keyspace_entry_deinit(old);
    }
    memset(out_edit->data + old_bytes, 0, out_edit->count - old_bytes);
    return true;
}

void
kv_keyspace_commit(struct keyspace *keys, struct kv_arg key, const struct keyspace_edit *edit)
{
    if (!edit->in_place) {
        kv_keyspace_put(keys, key, (struct kv_arg){edit->data, edit->count}, (struct kv_arg){0},
                        edit->expiry_ms);
        mem_free(edit->data);
        return;
    }
    wire_store(edit->data - 8, kv_row_stamp(keys, KV_STRING), 8);
    /* The frozen interpreter's step count must not depend on the store. */
    keys->worked_bytes += edit->count;
    if (keys->observer)
        keys->observer->changed(keys->observer, keys->db, &key);
}
