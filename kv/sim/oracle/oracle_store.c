/* SPDX-License-Identifier: Apache-2.0 */
/* Replicas that leak a page or miscount their keys do so alike, so no comparison finds it. This
 * checks one keyspace by itself, as fsck does a file system: a restart would accept its rows, its
 * counters add up, and every page is either in one collection's tree or listed as garbage. */
#include "kv/sim/faults/cold.h"
#include "kv/sim/oracle/oracle.h"

#include "kv/machine/types/page.h"

struct check {
    struct keyspace *keys;
    struct keyspace_tally tally;
    uint64_t due_counts[KV_DB_COUNT]; /* index entries up to the database's counted_ms */
    uint64_t linked_page_count, kept_page_count;
    const char *fault;
};

static void
require(struct check *check, bool holds, const char *fault)
{
    if (!holds && !check->fault)
        check->fault = fault;
}

static bool
is_garbage(struct check *check, struct bytes row, size_t prefix_bytes)
{
    uint8_t key[2 + ROW_ID_BYTES] = {ROW_GARBAGE};
    struct bytes value = {0};
    memcpy(key + 1, row.data, prefix_bytes);
    bool found = kv_row_get(check->keys, key, 1 + prefix_bytes, &value);
    bytes_unref(&value);
    return found;
}

/* **Returns** the number of entries below @page. */
static uint64_t
walk(struct check *check, uint64_t id, struct kv_arg page, /* NOLINT(misc-no-recursion) */
     uint8_t height)
{
    struct tree_entry entry;
    uint64_t count = 0;
    for (size_t at = 0; !check->fault && (at = page_read(page, at, &entry));) {
        uint8_t key[ROW_PAGE_KEY_BYTES];
        struct bytes child = {0};
        count += height > 0 ? page_link_count(&entry) : 1;
        if (height == 0)
            continue;
        page_row_key(key, id, page_link_child(&entry));
        require(check, kv_row_get(check->keys, key, sizeof key, &child), "a page is missing");
        require(check, walk(check, id, page_view(child), height - 1) == page_link_count(&entry),
                "a branch miscounts its entries");
        check->linked_page_count++;
        bytes_unref(&child);
    }
    return count;
}

/* The layout is that of kv/machine/types/tree_object.c. */
static void
check_collection(struct check *check, struct bytes stored)
{
    struct keyspace_entry entry;
    if (!kv_row_decode(stored, &entry) || entry.type == KV_STRING)
        return;
    uint8_t height = entry.value[1];
    uint64_t count = wire_load(entry.value + 2, ROW_ID_BYTES);
    uint64_t id = kv_tree_id(entry.type, (struct kv_arg){entry.value, entry.value_bytes});
    size_t at = 2 + ROW_ID_BYTES + (height > 0 ? PAGE_LINK_BYTES : 0);
    at += 1 + entry.value[at];
    const struct kv_arg root = {entry.value + at, entry.value_bytes - at};
    require(check, id <= check->keys->object_count, "a collection has a number yet to be given");
    require(check, count > 0 || entry.type == KV_STREAM, "a collection is empty");
    require(check, walk(check, id, root, height) == count, "a collection miscounts its entries");
}

static void
check_row_of_space(struct check *check, struct bytes row, struct bytes value)
{
    const struct keyspace *keys = check->keys;
    uint8_t kind = row.data[0], db = 0;
    size_t head = kind == ROW_KEY || kind == ROW_INDEX ? 1 : ROW_PREFIX_BYTES_MAX;
    while (db < KV_DB_COUNT && keys->dbs[db].space != kv_load_big_endian(row.data + 1, head - 1))
        db++;
    if (kind == ROW_KEY || kind == ROW_KEY + 1)
        check_collection(check, value);
    if (db == KV_DB_COUNT)
        require(check, is_garbage(check, row, head), "a flushed database's rows stay for ever");
    else if (kind == ROW_FIELDS)
        require(check, kv_load_big_endian(row.data + head, 8) >= keys->field_expiry_ms,
                "a field's expiry would be overlooked");
    else if (kind == ROW_INDEX || kind == ROW_INDEX + 1)
        check->due_counts[db] += kv_load_big_endian(row.data + head, 8) <= keys->dbs[db].counted_ms;
}

static void
check_totals(struct check *check)
{
    const struct keyspace *keys = check->keys;
    for (size_t i = 0; i < KV_DB_COUNT; i++) {
        const struct keyspace_db *db = &keys->dbs[i];
        require(check, db->key_count == check->tally.dbs[i].key_count, "keys are miscounted");
        require(check,
                db->expiring_count == check->tally.dbs[i].expiring_count &&
                    db->expiring_count == check->tally.dbs[i].index_count,
                "keys with an expiry are miscounted");
        require(check, db->counted == check->due_counts[i], "expired keys are miscounted");
        require(check, check->tally.dbs[i].hash_count == check->tally.dbs[i].hash_index_count,
                "the index of expiring fields lists a hash that has none");
    }
    require(check, keys->garbage_count == check->tally.garbage_count, "garbage is miscounted");
    require(check, check->kept_page_count == check->linked_page_count,
            "a page belongs to no collection, or to two");
}

const char *
oracle_store_fault(struct keyspace *keys)
{
    struct check check = {.keys = keys};
    struct table *table = keys->table;
    sim_cold_excuse(true);
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    struct bytes row, value;
    uint8_t selected = keys->db;
    while (!check.fault && table->ops->cursor_next(cursor, &row, &value) == 0) {
        if (kv_keyspace_check_entry(keys, row, value, &check.tally) < 0)
            check.fault = "a restart would refuse a row";
        else if (row.data[0] == ROW_PAGE)
            check.kept_page_count += !is_garbage(&check, row, 1 + ROW_ID_BYTES);
        else if (row.data[0] != ROW_META && row.data[0] != ROW_GARBAGE)
            check_row_of_space(&check, row, value);
    }
    table->ops->cursor_close(cursor);
    sim_cold_excuse(false);
    keys->db = selected;
    check_totals(&check);
    return keys->failure ? NULL : check.fault;
}
