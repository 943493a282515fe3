/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/types/page.h"
#include "kv/sim/oracle/oracle.h"
#include "kv/sim/rules/record.h"

/*
 * Checks that each child of a split starts with exactly its share of the parent's state. When the
 * parent applies the split's fence, this judge hashes each child's share. When a child reaches the
 * fence's generation, the judge hashes the child's real state. The map may commit the split only if
 * the hashes are equal. The judge finds a key's rows by itself, and not through replica/divide.h.
 */

enum aspect { KEYS, PAGES, INDEXES, SHARED_ROWS, COUNTERS, EDITION, SESSIONS, LOG_TIME };

static const char *const equal_aspects[] = {[KEYS] = "keys",
                                            [PAGES] = "pages of collections",
                                            [INDEXES] = "indexes of expiries",
                                            [SHARED_ROWS] = "libraries or garbage",
                                            [COUNTERS] = "counters",
                                            [EDITION] = "editions"};

static struct partition_slots
slots_of_child(struct partition_map *map, uint32_t place)
{
    struct skein_partition_range range =
        partition_range(map, partition_map_find(map, map->split.parent));
    range.start = partition_child_at(map, place)->start;
    if (place + 1 < partition_child_count(map)) {
        range.end = partition_child_at(map, place + 1)->start;
        range.endless = false;
    }
    return partition_range_slots(range);
}

/* Whether the key in @row hashes to one of @slots. The key follows the row's prefix and
 * @middle_bytes further bytes. The prefix is a single byte in the first key space, and also holds
 * the space's number in all others (kv/machine/keyspace). */
static bool
is_in(struct partition_slots slots, struct bytes row, size_t middle_bytes)
{
    size_t at = row.data[0] == ROW_KEY || row.data[0] == ROW_INDEX ? 1 : ROW_PREFIX_BYTES_MAX;
    at += middle_bytes;
    uint32_t slot = kv_slot((struct kv_arg){row.data + at, row.count - at});
    return slot >= slots.first && slot < slots.end;
}

static void
add_row(uint64_t *hash, struct bytes row, struct bytes value)
{
    *hash = rules_hash_bytes(rules_hash_bytes(*hash, row), value);
}

static void
add_pages(uint64_t *hash, struct table *table, struct bytes stored)
{
    uint8_t prefix[1 + ROW_ID_BYTES] = {ROW_PAGE};
    struct keyspace_entry entry;
    struct bytes row, value;
    if (!kv_row_decode(stored, &entry))
        return;
    uint64_t id = kv_tree_id(entry.type, (struct kv_arg){entry.value, entry.value_bytes});
    if (id == 0)
        return;
    kv_store_big_endian(prefix + 1, id, ROW_ID_BYTES);
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, prefix, sizeof prefix);
    while (table->ops->cursor_next(cursor, &row, &value) == 0 && row.count > sizeof prefix &&
           memcmp(row.data, prefix, sizeof prefix) == 0)
        add_row(hash, row, value);
    table->ops->cursor_close(cursor);
}

static void
add_rows(uint64_t *hashes, struct table *table, struct partition_slots slots)
{
    struct table_cursor *cursor = table->ops->cursor_open(table, NULL, "", 0);
    struct bytes row, value;
    while (table->ops->cursor_next(cursor, &row, &value) == 0) {
        uint8_t kind = row.data[0];
        if (kind == ROW_KEY || kind == ROW_KEY + 1) {
            if (!is_in(slots, row, KEYSPACE_HASH_BYTES))
                continue;
            add_row(&hashes[KEYS], row, value);
            add_pages(&hashes[PAGES], table, value);
        } else if (kind == ROW_INDEX || kind == ROW_INDEX + 1 || kind == ROW_FIELDS) {
            if (is_in(slots, row, sizeof(uint64_t)))
                add_row(&hashes[INDEXES], row, value);
        } else if (kind != ROW_PAGE) {
            add_row(&hashes[SHARED_ROWS], row, value);
        }
    }
    table->ops->cursor_close(cursor);
}

static void
note_part(const struct rules_act *act, enum rules_fact fact, uint32_t place)
{
    const struct replica *replica = act->replica;
    const struct keyspace *keys = kv_machine_keys(replica->machine);
    const uint64_t counters[] = {keys->time_ms, keys->command_count, keys->space_count,
                                 keys->object_count};
    uint64_t values[] = {[EDITION] = edition_pack(replica->edition),
                         [SESSIONS] = sessions_checksum(replica->sessions),
                         [LOG_TIME] = replica->log_time_ms};
    add_row(&values[COUNTERS], bytes_borrow(counters, sizeof counters),
            bytes_borrow(keys->deletions, sizeof keys->deletions));
    for (size_t i = 0; i < KV_DB_COUNT; i++)
        values[COUNTERS] = rules_hash(values[COUNTERS], keys->dbs[i].space);
    add_rows(values, keys->table, slots_of_child(act->rules->map, place));
    for (size_t i = 0; i < BASE_COUNT_OF(values); i++)
        rules_set(act, KEY(fact, partition_child_at(act->rules->map, place)->id, i), values[i]);
}

static void
on_fenced_parent(const struct rules_act *act, bool is_fence)
{
    const struct partition_map *map = act->rules->map;
    /* Record every state of the parent's sessions from the fence on, because a child may inherit
     * any of them. Sessions still open and close after the fence, and the split's last delta may
     * copy them at any time. */
    rules_set(
        act,
        KEY(FACT_FENCED_SESSIONS, map->split.child.id, sessions_checksum(act->replica->sessions)),
        true);
    if (!is_fence)
        return;
    if (act->replica->sessions->locks.held_count > 0)
        rules_broken(act, "the fence of a split divides a transaction's locks");
    for (uint32_t i = 0; i < partition_child_count(map); i++)
        note_part(act, FACT_OWED, i);
}

static void
on_child(const struct rules_act *act, uint32_t place, bool is_fence)
{
    if (is_fence)
        note_part(act, FACT_GOT, place);
    if (!is_fence && fence_is_unfinished(act->replica))
        return;
    const char *fault = oracle_store_fault(kv_machine_keys(act->replica->machine));
    if (fault)
        rules_broken(act, "a split's child counts as consistent, but %s", fault);
}

void
splits_on_applied(const struct rules_act *act)
{
    const struct partition_map *map = act->rules->map;
    uint32_t generation = fence_offline_generation(act->replica);
    if (generation < act->log->generation)
        rules_broken(act, "its generation goes back to %u", generation);
    if (!map || !map->split.pending)
        return;
    bool is_fenced = generation == map->split.child.generation + 1;
    bool is_fence = is_fenced && generation != act->log->generation;
    if (is_fenced && act->log->partition == map->split.parent)
        on_fenced_parent(act, is_fence);
    for (uint32_t i = 0; i < partition_child_count(map); i++)
        if (partition_child_at(map, i)->id == act->log->partition)
            on_child(act, i, is_fence);
}

static void
compare_child(const struct rules_act *act, uint32_t child)
{
    if (!rules_get(act, KEY(FACT_OWED, child, COUNTERS)) ||
        !rules_get(act, KEY(FACT_GOT, child, COUNTERS)))
        rules_broken(act, "a split commits before partition %u and its parent are fenced", child);
    for (size_t i = 0; i < BASE_COUNT_OF(equal_aspects); i++)
        if (rules_get(act, KEY(FACT_OWED, child, i)) != rules_get(act, KEY(FACT_GOT, child, i)))
            rules_broken(act, "partition %u begins with other %s than its parent had at the fence",
                         child, equal_aspects[i]);
    if (!rules_get(act, KEY(FACT_FENCED_SESSIONS, act->rules->map->split.child.id,
                            rules_get(act, KEY(FACT_GOT, child, SESSIONS)))))
        rules_broken(act, "partition %u lacks its parent's sessions or transactions", child);
    if (rules_get(act, KEY(FACT_GOT, child, LOG_TIME)) <
        rules_get(act, KEY(FACT_OWED, child, LOG_TIME)))
        rules_broken(act, "the log time of partition %u begins before its parent's fence", child);
}

void
splits_on_commit(const struct rules_act *act)
{
    const struct partition_map *map = act->rules->map;
    if (!map->split.begun)
        rules_broken(act, "a split commits that no source has claimed");
    for (uint32_t i = 0; i < partition_child_count(map); i++) {
        uint32_t child = partition_child_at(map, i)->id;
        compare_child(act, child);
        rules_set(act, KEY(FACT_PARENT, child), map->split.parent + 1);
    }
}
