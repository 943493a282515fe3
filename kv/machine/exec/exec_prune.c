/* SPDX-License-Identifier: Apache-2.0 */
/* After a split both halves have all keys, and each removes the other's in steps. No client sees
 * these keys go, so there are no events. */
#include "kv/command/edition.h"
#include "kv/machine/exec.h"
#include "kv/command/route.h"

/* Keys that one step looks at in each database. This is part of the log's meaning. */
#define STEP_COUNT 1024u

/* Returns the hash of the first key that it has not looked at, or 0. */
static uint64_t
prune_database(struct keyspace *keys, struct kv_slots keep, uint64_t from, bool is_bounded)
{
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    struct wire_writer foreign = {0};
    uint64_t next = 0, last = 0;
    kv_keyspace_cursor_open(keys, &cursor, from);
    cursor.is_bounded = is_bounded;
    for (uint32_t count = 0; !next && kv_keyspace_cursor_next(&cursor, &item); count++) {
        if (count >= STEP_COUNT && item.hash != last) {
            next = item.hash;
        } else if (item.type != KV_NONE && !kv_slots_cover(keep, kv_slots_of(item.key))) {
            wire_put_u32(&foreign, (uint32_t)item.key.count);
            wire_put_raw(&foreign, item.key.data, item.key.count);
        }
        last = item.hash;
    }
    kv_keyspace_cursor_close(&cursor);
    for (struct wire_reader in = wire_reader_of(foreign.data, foreign.count); wire_left(&in);) {
        struct kv_arg key = {.count = wire_get_u32(&in)};
        key.data = wire_get_raw(&in, key.count);
        kv_keyspace_remove(keys, key);
    }
    wire_writer_deinit(&foreign);
    return next;
}

/* Every step covers the same hashes in all databases, so SWAPDB between steps does no harm. */
static uint64_t
step(struct keyspace *keys, struct kv_slots keep, uint64_t from, bool is_bounded)
{
    uint64_t next = 0;
    for (keys->db = 0; keys->db < KV_DB_COUNT; keys->db++) {
        uint64_t own = 0;
        if (keys->dbs[keys->db].key_count > 0 && kv_slots_is_empty(keep))
            kv_keyspace_flush(keys);
        else if (keys->dbs[keys->db].key_count > 0)
            own = prune_database(keys, keep, from, is_bounded);
        next = own && (!next || own < next) ? own : next;
    }
    keys->db = 0;
    return next;
}

void
kv_exec_cmd_prune(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    bool is_bounded = exec->edition >= KV_EDITION_BOUNDED;
    bool has_count = is_bounded && argv[1].count == KV_PRUNE_BYTES + 1;
    if ((argv[1].count != KV_PRUNE_BYTES && !has_count) ||
        wire_load(argv[1].data + 4, 8) > KEYSPACE_HASH_MAX) {
        kv_exec_syntax_error(exec);
        return;
    }
    struct kv_slots keep = {(uint16_t)wire_load(argv[1].data, 2),
                            (uint16_t)wire_load(argv[1].data + 2, 2)};
    uint64_t next = step(exec->keys, keep, wire_load(argv[1].data + 4, 8), is_bounded);
    for (uint32_t i = 1; has_count && next && i < argv[1].data[KV_PRUNE_BYTES]; i++)
        next = step(exec->keys, keep, next, is_bounded);
    if (exec->out)
        wire_put_u64(exec->out, next);
}
