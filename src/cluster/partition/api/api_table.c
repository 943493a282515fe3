/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/partition/api/api_table.h"

#include "replica/divide.h"
#include "table/api.h"

/*
 * The number of rows that one drop command examines. It must never change, because it determines
 * the effect of a log entry.
 */
#define DROP_VISIT_COUNT 512u

struct slot_rule {
    const struct adapter *adapter;
    uint32_t slot;
};

static struct bytes
routing_key_of(const struct adapter *adapter, const void *row_key, size_t count)
{
    const void *key = NULL;
    size_t key_bytes = adapter->extras.routing_key(row_key, count, &key);
    return key ? bytes_borrow(key, key_bytes) : bytes_borrow("", 0);
}

/*
 * Refuses a write to a row outside the hash slot of the command's key. This applies even without
 * partitions, so that the mistake shows before a split loses the row.
 */
static const char *
refuse_other_slots(const void *arg, const void *row_key, size_t count)
{
    const struct slot_rule *rule = arg;
    if (!row_key)
        return "a command with a key may not clear the entries of all keys";
    struct bytes key = routing_key_of(rule->adapter, row_key, count);
    if (skein_partition_slot(key.data, key.count) == rule->slot)
        return NULL;
    return "the entry's routing_key is in another hash slot than the command's key_of; give both "
           "the same {tag}, or use a transaction";
}

void
partition_table_apply(struct adapted *adapted, const struct replica_command *command,
                      const void *key, size_t key_bytes, struct wire_writer *reply)
{
    const struct slot_rule rule = {adapted->adapter,
                                   key ? skein_partition_slot(key, key_bytes) : 0};
    struct table_guard guard = {.refusal = key ? refuse_other_slots : NULL, .arg = &rule};
    adapter_apply_guarded(adapted, command, &guard, reply);
}

void
partition_table_drop(struct adapted *adapted, const struct skein_partition_range *keep,
                     struct bytes from, struct wire_writer *reply)
{
    struct skein_table *table = adapted->user;
    /* Iterate over a snapshot, because its cursor stays valid while rows are removed. */
    struct skein_table *snapshot = skein_table_snapshot(table);
    struct skein_table_cursor *cursor = skein_table_cursor_open(snapshot, from.data, from.count);
    struct skein_bytes row_key = {0}, value;
    int rc = skein_table_cursor_next(cursor, &row_key, &value);
    for (unsigned count = 0; rc == 0 && count < DROP_VISIT_COUNT; count++) {
        struct bytes key = routing_key_of(adapted->adapter, row_key.data, row_key.count);
        if (!skein_partition_contains(keep, key.data, key.count))
            rc = skein_table_remove(table, row_key.data, row_key.count);
        if (rc == 0)
            rc = skein_table_cursor_next(cursor, &row_key, &value);
    }
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && adapted->failure == 0)
        adapted->failure = rc;
    if (reply)
        wire_put_u8(reply, rc == -SKEIN_ENOTFOUND);
    if (reply && rc == 0)
        wire_put_raw(reply, row_key.data, row_key.count);
    skein_table_cursor_close(cursor);
    skein_table_close(snapshot);
}

/* ---- splits (replica/divide.h) ---- */

static struct table *
table_of(void *machine)
{
    return ((struct skein_table *)((struct adapted *)machine)->user)->inner;
}

static enum divide_row
locate(void *machine, struct bytes key, struct bytes *out_by)
{
    *out_by = routing_key_of(((struct adapted *)machine)->adapter, key.data, key.count);
    return DIVIDE_ROUTED;
}

static void
begin_rows(void *machine, struct bytes fields, bool clears)
{
    if (clears)
        skein_table_clear(((struct adapted *)machine)->user);
}

static void
set_row(void *machine, struct bytes key, const struct bytes *value)
{
    struct adapted *adapted = machine;
    struct table *table = table_of(machine);
    int rc = value ? table->ops->put(table, key.data, key.count, *value)
                   : table->ops->remove(table, key.data, key.count);
    if (rc < 0 && rc != -SKEIN_ENOTFOUND && adapted->failure == 0)
        adapted->failure = rc;
}

static void
end_rows(void *machine, struct bytes fields, bool is_consistent)
{
    struct adapted *adapted = machine;
    ((struct skein_table *)adapted->user)->version++;
    adapted->change_count++;
    skein_wake_all(&adapted->changed);
    if (is_consistent && adapted->alarm)
        skein_wake_one(adapted->alarm);
}

const struct replica_divide_ops partition_table_divide_ops = {
    .table = table_of, .locate = locate, .begin = begin_rows, .set_row = set_row, .end = end_rows};
