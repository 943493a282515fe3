/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/since.h"

#include "kv/command/reply.h"
#include "kv/machine/exec_commands.h"
#include "kv/machine/txn_commands.h"

/* ---- expired keys ---- */

static uint64_t *
expiry_slot(struct keyspace *keys, struct kv_arg key)
{
    return &keys->expiries.totals[kv_keyspace_hash(key) % KEYSPACE_EXPIRIES];
}

/* The record is not in snapshots. After a load, the totals differ, and any key may have expired. */
static uint64_t
unrecorded_total(const struct keyspace *keys)
{
    return keys->expiries.noted_total == keys->expired_total ? keys->expiries.unrecorded_total
                                                             : keys->expired_total;
}

void
kv_since_note_expiry(struct keyspace *keys, struct kv_arg key)
{
    keys->expiries.unrecorded_total = unrecorded_total(keys);
    keys->expiries.noted_total = *expiry_slot(keys, key) = keys->expired_total + 1;
}

/* ---- reads ---- */

static bool
may_have_changed(struct keyspace *keys, struct kv_arg key, const struct keyspace_entry *stored)
{
    const struct keyspace_since *since = &keys->since;
    if (!stored)
        return kv_keyspace_last_deletion(keys, key) > since->command_count ||
               (keys->expired_total > since->expired_total &&
                (unrecorded_total(keys) > since->expired_total ||
                 *expiry_slot(keys, key) > since->expired_total));
    /* A key or a field that has expired is invisible before its row changes. */
    return stored->version > since->command_count ||
           kv_entry_next_expiry_ms(stored, since->time_ms) <= keys->time_ms;
}

void
kv_since_note_read(struct keyspace *keys, struct kv_arg key, const struct keyspace_entry *stored)
{
    skein_assert(keys->since.is_on);
    keys->since.has_changed |= keys->since.knows_nothing || may_have_changed(keys, key, stored);
}

void
kv_since_mark_reply(struct kv_exec *exec, size_t reply_at)
{
    struct wire_writer *out = exec->out;
    exec->keys->since.has_changed = false;
    if (!out || out->count == reply_at)
        return;
    size_t bytes = out->count - reply_at;
    /* The server must recognize this error, which says nothing about the key. */
    if (out->data[reply_at] == '-' &&
        kv_reply_has_no_room(bytes_borrow(out->data + reply_at, bytes), exec->limits))
        return;
    (void)wire_put_space(out, KV_SINCE_CHANGED_BYTES);
    memmove(out->data + reply_at + KV_SINCE_CHANGED_BYTES, out->data + reply_at, bytes);
    memcpy(out->data + reply_at, KV_SINCE_CHANGED, KV_SINCE_CHANGED_BYTES);
}

KV_EXEC_COMMAND(since)
{
    struct keyspace *keys = exec->keys;
    struct keyspace_since *since = &keys->since;
    uint8_t stamp[KV_STAMP_BYTES] = {!kv_plain_lacks_versions(keys)};
    if (exec->is_logged || !exec->out)
        return;
    *since = (struct keyspace_since){.is_on = true, .knows_nothing = true};
    if (argc == 2 && argv[1].count == KV_STAMP_BYTES) {
        since->command_count = wire_load(argv[1].data + 1, 8);
        since->expired_total = wire_load(argv[1].data + 9, 8);
        since->time_ms = wire_load(argv[1].data + 17, 8);
        /* A flush or a swap changes keys without their versions, and so does any write while rows
         * have none. */
        since->knows_nothing = since->command_count != keys->command_count &&
                               (!argv[1].data[0] || since->command_count > keys->command_count ||
                                kv_partition_version(keys) > since->command_count);
    }
    wire_store(stamp + 1, keys->command_count, 8);
    wire_store(stamp + 9, keys->expired_total, 8);
    wire_store(stamp + 17, keys->time_ms, 8);
    kv_reply_bulk(exec->out, stamp, sizeof(stamp));
}
