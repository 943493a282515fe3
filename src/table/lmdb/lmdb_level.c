/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "table/lmdb/lmdb_int.h"

struct lmdb_level *
lmdb_level_new(struct lmdb_table *table)
{
    struct lmdb_level *level = mem_zalloc(sizeof(*level));
    level->refs = 1;
    level->table = table;
    int rc = table_memtable_open(&level->puts);
    if (rc == 0)
        rc = table_memtable_open(&level->removed);
    skein_assert(rc == 0);
    list_push_back(&table->levels, &level->link);
    return level;
}

struct lmdb_level *
lmdb_level_ref(struct lmdb_level *level)
{
    if (level)
        level->refs++;
    return level;
}

void
lmdb_level_unref(struct lmdb_level *level)
{
    if (!level)
        return;
    skein_assert(level->refs > 0);
    if (--level->refs > 0)
        return;
    level->puts->ops->clear(level->puts);
    level->removed->ops->clear(level->removed);
    table_gaps_clear(&level->gaps);
    level->table->retired_count++;
}

bool
lmdb_levels_reclaim(struct lmdb_table *table, size_t node_count)
{
    if (table->retired_count == 0)
        return false;
    list_for_each_safe (link, &table->levels) {
        struct lmdb_level *level = LIST_ENTRY(link, struct lmdb_level, link);
        if (level->refs > 0)
            continue;
        if (table_memtable_reclaim(level->puts, node_count) ||
            table_memtable_reclaim(level->removed, node_count))
            return true;
        level->puts->ops->close(level->puts);
        level->removed->ops->close(level->removed);
        list_remove(&level->link);
        mem_free(level);
        table->retired_count--;
    }
    return false;
}

uint64_t
lmdb_level_memory_bytes(const struct lmdb_level *level)
{
    struct table_stats puts, removed;
    level->puts->ops->stats(level->puts, &puts);
    level->removed->ops->stats(level->removed, &removed);
    return puts.memory_bytes + removed.memory_bytes;
}

bool
lmdb_level_is_empty(const struct lmdb_level *level)
{
    struct table_stats puts, removed;
    level->puts->ops->stats(level->puts, &puts);
    level->removed->ops->stats(level->removed, &removed);
    return !level->hides && puts.key_count == 0 && removed.key_count == 0;
}

struct lmdb_changes
lmdb_changes_open(const struct lmdb_level *level)
{
    const struct table_ops *ops = level->puts->ops;
    return (struct lmdb_changes){ops, ops->cursor_open(level->puts, NULL, NULL, 0),
                                 ops->cursor_open(level->removed, NULL, NULL, 0)};
}

struct lmdb_change
lmdb_changes_next(struct lmdb_changes *changes)
{
    struct lmdb_change change = {0};
    if (changes->ops->cursor_next(changes->puts, &change.key, &change.value) == 0)
        return change;
    int rc = changes->ops->cursor_next(changes->removed, &change.key, &change.value);
    skein_assert(rc == 0);
    change.is_removal = true;
    change.may_be_absent = change.value.count > 0;
    change.value.count = 0;
    return change;
}

void
lmdb_changes_close(struct lmdb_changes *changes)
{
    if (!changes->ops)
        return;
    changes->ops->cursor_close(changes->puts);
    changes->ops->cursor_close(changes->removed);
    *changes = (struct lmdb_changes){0};
}
