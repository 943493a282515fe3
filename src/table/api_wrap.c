/* SPDX-License-Identifier: Apache-2.0 */
/* Adapts a program's own table (struct skein_table_ops) to the interface of table/table.h. */
#include "base/mem.h"
#include "base/options.h"
#include "table/api.h"

struct wrapped {
    struct table base;
    struct table_ops base_ops;
    const struct skein_table_ops *ops;
    void *state;
};

/* In a snapshot and in a cursor, `state` is NULL if the program failed to create it. */
struct table_snapshot {
    const struct skein_table_ops *ops;
    void *state;
    uint64_t key_count;
};
struct table_cursor {
    const struct skein_table_ops *ops;
    void *state;
};

static struct wrapped *
wrapped_of(struct table *base)
{
    return BASE_CONTAINER_OF(base, struct wrapped, base);
}

static void
wrapped_close(struct table *base)
{
    struct wrapped *table = wrapped_of(base);
    table->ops->close(table->state);
    mem_free(table);
}

static int
wrapped_get(struct table *base, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct wrapped *table = wrapped_of(base);
    return table->ops->get(table->state, key, key_bytes, (struct skein_bytes *)out_value);
}

static int
wrapped_put(struct table *base, const void *key, size_t key_bytes, struct bytes value)
{
    struct wrapped *table = wrapped_of(base);
    return table->ops->put(table->state, key, key_bytes, bytes_to_public(value));
}

static int
wrapped_remove(struct table *base, const void *key, size_t key_bytes)
{
    struct wrapped *table = wrapped_of(base);
    return table->ops->remove(table->state, key, key_bytes);
}

static void
wrapped_clear(struct table *base)
{
    struct wrapped *table = wrapped_of(base);
    table->ops->clear(table->state);
}

static struct skein_table_stats
stats_of(struct table *base)
{
    struct wrapped *table = wrapped_of(base);
    struct skein_table_stats stats = {0};
    table->ops->stats(table->state, &stats);
    return stats;
}

static void
wrapped_stats(struct table *base, struct table_stats *out_stats)
{
    struct skein_table_stats stats = stats_of(base);
    *out_stats = (struct table_stats){.key_count = stats.key_count,
                                      .data_bytes = stats.data_bytes,
                                      .memory_bytes = stats.memory_bytes};
}

static struct table_snapshot *
snapshot_take(struct table *base)
{
    struct wrapped *table = wrapped_of(base);
    struct table_snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    snapshot->ops = table->ops;
    snapshot->state = table->ops->snapshot(table->state);
    snapshot->key_count = stats_of(base).key_count;
    return snapshot;
}

static void
snapshot_release(struct table_snapshot *snapshot)
{
    if (snapshot->state)
        snapshot->ops->close(snapshot->state);
    mem_free(snapshot);
}

static uint64_t
snapshot_key_count(const struct table_snapshot *snapshot)
{
    return snapshot->key_count;
}

static int
snapshot_get(struct table_snapshot *snapshot, const void *key, size_t key_bytes,
             struct bytes *out_value)
{
    if (!snapshot->state)
        return -SKEIN_ENOMEM;
    return snapshot->ops->get(snapshot->state, key, key_bytes, (struct skein_bytes *)out_value);
}

static struct table_cursor *
cursor_open(struct table *base, struct table_snapshot *snapshot, const void *key, size_t key_bytes)
{
    struct wrapped *table = wrapped_of(base);
    struct table_cursor *cursor = mem_zalloc(sizeof(*cursor));
    cursor->ops = table->ops;
    if (!snapshot)
        cursor->state = table->ops->cursor_open(table->state, key, key_bytes);
    else if (snapshot->state)
        cursor->state = table->ops->cursor_open(snapshot->state, key, key_bytes);
    return cursor;
}

static int
cursor_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    struct skein_bytes key = {0}, value = {0};
    if (!cursor->state)
        return -SKEIN_ENOMEM;
    int rc = cursor->ops->cursor_next(cursor->state, &key, &value);
    *out_key = bytes_borrow(key.data, key.count);
    *out_value = bytes_borrow(value.data, value.count);
    return rc;
}

static void
cursor_close(struct table_cursor *cursor)
{
    if (cursor->state)
        cursor->ops->cursor_close(cursor->state);
    mem_free(cursor);
}

static int
wrapped_persist(struct table *base, struct bytes note)
{
    struct wrapped *table = wrapped_of(base);
    return table->ops->persist(table->state, note.data, note.count);
}

static int
wrapped_note(struct table *base, struct bytes *out_note)
{
    struct wrapped *table = wrapped_of(base);
    return table->ops->note(table->state, (struct skein_bytes *)out_note);
}

static void
disk_stats(struct table *base, struct table_disk_stats *out_stats)
{
    struct skein_table_stats stats = stats_of(base);
    *out_stats =
        (struct table_disk_stats){.file_bytes = stats.file_bytes, .used_bytes = stats.used_bytes};
}

static int
go_on(struct table *base)
{
    return 0;
}

static bool
never(const struct table *base)
{
    return false;
}

/* A program's table has no backpressure, and is never read ahead. */
static const struct table_disk_ops disk_ops = {
    .persist = wrapped_persist,
    .note = wrapped_note,
    .stats = disk_stats,
    .relieve = go_on,
    .slow_down = go_on,
    .is_full = never,
    .is_cold = never,
};

struct skein_table *
skein_table_wrap(const struct skein_table_ops *ops, void *state)
{
    OPTIONS_REQUIRE(table_ops, ops);
    USAGE_NOT_NULL(ops);
    USAGE_REQUIRE(ops->close && ops->get && ops->put && ops->remove && ops->clear && ops->stats &&
                      ops->snapshot && ops->cursor_open && ops->cursor_next && ops->cursor_close &&
                      !ops->persist == !ops->note,
                  "a callback is NULL; set all of them, or all but persist and note");
    struct wrapped *table = mem_alloc(sizeof(*table));
    *table = (struct wrapped){.base.ops = &table->base_ops, .ops = ops, .state = state};
    table->base_ops = (struct table_ops){
        .name = "wrapped",
        .disk = ops->persist ? &disk_ops : NULL,
        .close = wrapped_close,
        .get = wrapped_get,
        .put = wrapped_put,
        .remove = wrapped_remove,
        .clear = wrapped_clear,
        .stats = wrapped_stats,
        .snapshot_take = snapshot_take,
        .snapshot_release = snapshot_release,
        .snapshot_key_count = snapshot_key_count,
        .snapshot_get = snapshot_get,
        .cursor_open = cursor_open,
        .cursor_next = cursor_next,
        .cursor_close = cursor_close,
    };
    return table_publish(&table->base);
}
