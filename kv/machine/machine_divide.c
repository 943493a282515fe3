/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Distributes the store's rows when a partition splits (replica/divide.h). A key, its index entries
 * and its pages go to the child that owns the key's slot. Every child gets the function libraries
 * and the list of garbage, and also the parent's counters, which are encoded as these fields:
 *
 *   u8 has the plain layout | u64 log time | u64 command count | as kv_keyspace_save
 */
#include <string.h>

#include "kv/machine/machine_internal.h"
#include "kv/machine/keyspace/rows.h"
#include "kv/machine/keyspace/watched.h"
#include "kv/machine/types/tree.h"
#include "replica/divide.h"

#define PAGE_PREFIX_BYTES (1 + ROW_ID_BYTES)

static struct table *
table_of(void *machine)
{
    return kv_machine_of(machine)->keys.table;
}

/* Whether @row is of @kind, in any space. */
static bool
is_of(struct bytes row, uint8_t kind)
{
    return row.count > ROW_PREFIX_BYTES_MAX && (row.data[0] == kind || row.data[0] == kind + 1);
}

static size_t
prefix_bytes_of(struct bytes row)
{
    return row.data[0] == ROW_KEY || row.data[0] == ROW_INDEX ? 1 : ROW_PREFIX_BYTES_MAX;
}

static enum divide_row
locate(void *machine, struct bytes row, struct bytes *out_by)
{
    size_t at = SIZE_MAX;
    if (row.count == ROW_PAGE_KEY_BYTES && row.data[0] == ROW_PAGE) {
        *out_by = bytes_borrow(row.data, PAGE_PREFIX_BYTES);
        return DIVIDE_OWNED;
    }
    if (is_of(row, ROW_KEY))
        at = prefix_bytes_of(row) + KEYSPACE_HASH_BYTES;
    else if (is_of(row, ROW_INDEX) || is_of(row, ROW_FIELDS))
        at = prefix_bytes_of(row) + sizeof(uint64_t);
    if (at > row.count)
        return DIVIDE_SHARED;
    *out_by = bytes_borrow(row.data + at, row.count - at);
    return DIVIDE_ROUTED;
}

static size_t
owned_prefix(struct bytes row, struct bytes value, uint8_t out_prefix[DIVIDE_PREFIX_BYTES_MAX])
{
    struct keyspace_entry entry;
    if (!is_of(row, ROW_KEY) || !kv_row_decode(value, &entry))
        return 0;
    uint64_t id = kv_tree_id(entry.type, (struct kv_arg){entry.value, entry.value_bytes});
    out_prefix[0] = ROW_PAGE;
    kv_store_big_endian(out_prefix + 1, id, ROW_ID_BYTES);
    return id ? PAGE_PREFIX_BYTES : 0;
}

static void
put_fields(void *machine, struct wire_writer *out)
{
    const struct keyspace *keys = &kv_machine_of(machine)->keys;
    wire_put_u8(out, keys->plain.is_on);
    wire_put_u64(out, keys->time_ms);
    wire_put_u64(out, keys->command_count);
    kv_keyspace_save(keys, out);
}

static struct keyspace_db *
db_with(struct keyspace_db dbs[KV_DB_COUNT], uint64_t space)
{
    for (size_t i = 0; i < KV_DB_COUNT; i++)
        if (dbs[i].space == space)
            return &dbs[i];
    return NULL;
}

/* Starts to fill a split's child. The child takes the parent's counters from @fields, but keeps its
 * own row counts. Those are matched to databases by space number, because SWAPDB or FLUSHDB may
 * have changed which space a database uses. */
static void
begin(void *machine, struct bytes fields, bool clears)
{
    struct keyspace *keys = &kv_machine_of(machine)->keys;
    struct wire_reader in = wire_reader_of(fields.data, fields.count);
    struct keyspace_db before[KV_DB_COUNT];
    if (clears) {
        keys->table->ops->clear(keys->table);
        kv_row_reset_dbs(keys);
    }
    uint64_t garbage_count = keys->garbage_count;
    memcpy(before, keys->dbs, sizeof before);
    (void)wire_get_u8(&in);
    keys->time_ms = wire_get_u64(&in);
    keys->command_count = wire_get_u64(&in);
    if (!kv_keyspace_restore(keys, &in))
        kv_row_note(keys, -SKEIN_EFORMAT);
    keys->garbage_count = garbage_count;
    keys->evicted_total = 0; /* the parent keeps reporting the earlier evictions */
    for (struct keyspace_db *db = keys->dbs; db < keys->dbs + KV_DB_COUNT; db++) {
        const struct keyspace_db *own = db_with(before, db->space);
        db->key_count = own ? own->key_count : 0;
        db->expiring_count = own ? own->expiring_count : 0;
    }
    kv_row_put(keys, &(uint8_t){ROW_UNFINISHED}, 1, (struct bytes){0});
}

/* The count that includes @row, or NULL. */
static uint64_t *
count_of(struct keyspace *keys, struct bytes row)
{
    if (row.count > 0 && row.data[0] == ROW_GARBAGE)
        return &keys->garbage_count;
    if (!is_of(row, ROW_KEY) && !is_of(row, ROW_INDEX))
        return NULL;
    uint64_t space =
        prefix_bytes_of(row) > 1 ? kv_load_big_endian(row.data + 1, ROW_SPACE_BYTES) : 0;
    struct keyspace_db *db = db_with(keys->dbs, space);
    if (!db)
        return NULL;
    db->counted = db->counted_ms = 0; /* @row may outdate this cache */
    return is_of(row, ROW_KEY) ? &db->key_count : &db->expiring_count;
}

static void
set_row(void *machine, struct bytes row, const struct bytes *value)
{
    struct keyspace *keys = &kv_machine_of(machine)->keys;
    struct table *table = keys->table;
    struct table_stats before, after;
    keys->may_have_marks |= kv_watched_is_mark(row);
    table->ops->stats(table, &before);
    if (value)
        kv_row_put(keys, row.data, row.count, *value);
    else
        kv_row_note(keys, table->ops->remove(table, row.data, row.count));
    table->ops->stats(table, &after);
    uint64_t *count = count_of(keys, row);
    if (count)
        *count = *count + after.key_count - before.key_count;
}

static void
end(void *opaque, struct bytes fields, bool is_consistent)
{
    struct machine *machine = kv_machine_of(opaque);
    if (is_consistent)
        kv_row_remove(&machine->keys, &(uint8_t){ROW_UNFINISHED}, 1);
    if (is_consistent && fields.count > 0 && fields.data[0])
        kv_plain_begin(&machine->keys);
    if (machine->tap)
        machine->tap->on_load(machine->tap, &machine->keys, &machine->tap_word);
}

const struct replica_divide_ops kv_machine_divide_ops = {
    table_of, locate, owned_prefix, put_fields, begin, set_row, end};
