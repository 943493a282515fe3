/* SPDX-License-Identifier: Apache-2.0 */
#include "table/watch.h"

#include "base/mem.h"

static struct table_watch *
watch_of(const struct table *table)
{
    return BASE_CONTAINER_OF(table->ops, struct table_watch, ops);
}

void
table_watch_mark(struct table_watch *watch, struct bytes key)
{
    if (watch->failure == 0)
        watch->failure =
            watch->changed->ops->put(watch->changed, key.data, key.count, (struct bytes){0});
}

static const struct table_ops *
mark(struct table *table, const void *key, size_t key_bytes)
{
    table_watch_mark(watch_of(table), bytes_borrow(key, key_bytes));
    return watch_of(table)->inner;
}

static int
watch_put(struct table *table, const void *key, size_t key_bytes, struct bytes value)
{
    return mark(table, key, key_bytes)->put(table, key, key_bytes, value);
}

static int
watch_edit(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
           uint8_t **out_data)
{
    return mark(table, key, key_bytes)->edit(table, key, key_bytes, value_bytes, out_data);
}

static uint8_t *
watch_peek(struct table *table, const void *key, size_t key_bytes, size_t *out_value_bytes)
{
    return mark(table, key, key_bytes)->peek(table, key, key_bytes, out_value_bytes);
}

static int
watch_remove(struct table *table, const void *key, size_t key_bytes)
{
    return mark(table, key, key_bytes)->remove(table, key, key_bytes);
}

static void
watch_clear(struct table *table)
{
    struct table_watch *watch = watch_of(table);
    watch->was_cleared = true;
    watch->changed->ops->clear(watch->changed);
    watch->inner->clear(table);
}

void
table_watch_init(struct table_watch *watch, struct table *table)
{
    skein_assert(table->ops->put != watch_put);
    *watch = (struct table_watch){.ops = *table->ops, .inner = table->ops, .table = table};
    int rc = table_memtable_open(&watch->changed);
    skein_assert(rc == 0);
    watch->ops.put = watch->ops.append = watch_put;
    watch->ops.remove = watch_remove;
    watch->ops.clear = watch_clear;
    if (!watch->inner->append)
        watch->ops.append = NULL;
    if (watch->inner->edit)
        watch->ops.edit = watch_edit;
    if (watch->inner->peek)
        watch->ops.peek = watch_peek;
    table->ops = &watch->ops;
}

void
table_watch_stop(struct table_watch *watch)
{
    watch->table->ops = watch->inner;
}

void
table_watch_deinit(struct table_watch *watch)
{
    if (!watch->table)
        return;
    table_watch_stop(watch);
    watch->changed->ops->close(watch->changed);
    watch->table = NULL;
}
