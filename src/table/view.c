/* SPDX-License-Identifier: Apache-2.0 */
#include "table/view.h"

#include "base/mem.h"
#include "skein/error.h"
#include "skein/fiber.h"
#include "table/cold.h"

/* A view yields the shard after each slice of this many bytes read. Each row counts as its size
 * plus ROW_BYTES, so a slice is about a thousand small rows. */
#define SLICE_BYTES (128u << 10)
#define ROW_BYTES 96u
/* A dry run ends after this many slices without a miss, which is about half a million small rows.
 * Work that has read so many rows from memory is likely to find the rest there too, so its dry run
 * would only double its time. */
#define FRUITLESS_SLICES_MAX 512u

struct view {
    struct table base;
    struct table *table;
    struct table_snapshot *snapshot;
    struct table_stats stats;
    uint64_t read_bytes; /* the bytes read since the view last yielded */
    bool is_limited;
    uint64_t warm_total;      /* the table's warm_total at the last slice */
    uint32_t fruitless_count; /* the number of slices since warm_total last rose */
};

struct view_cursor {
    struct view *view;
    struct table_cursor *inner;
};

static struct view *
view_of(struct table *base)
{
    return BASE_CONTAINER_OF(base, struct view, base);
}

static bool
is_fruitless(struct view *view)
{
    struct table_disk_stats stats;
    if (view->fruitless_count >= FRUITLESS_SLICES_MAX)
        return true;
    view->table->ops->disk->stats(view->table, &stats);
    view->fruitless_count = stats.warm_total == view->warm_total ? view->fruitless_count + 1 : 0;
    view->warm_total = stats.warm_total;
    return false;
}

static int
yield_if_due(struct view *view)
{
    if (view->read_bytes < SLICE_BYTES)
        return 0;
    if (view->is_limited && is_fruitless(view))
        return -SKEIN_ECANCELED;
    table_pulse_beat(0);
    skein_yield();
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    view->read_bytes = 0;
    return 0;
}

static int
view_get(struct table *base, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct view *view = view_of(base);
    int rc = yield_if_due(view);
    if (rc == 0)
        rc = view->table->ops->snapshot_get(view->snapshot, key, key_bytes, out_value);
    view->read_bytes += ROW_BYTES + (rc == 0 ? key_bytes + out_value->count : 0);
    return rc;
}

static struct table_cursor *
view_cursor_open(struct table *base, struct table_snapshot *snapshot, const void *key,
                 size_t key_bytes)
{
    struct view *view = view_of(base);
    struct view_cursor *cursor = mem_alloc(sizeof *cursor);
    skein_assert(!snapshot);
    cursor->view = view;
    cursor->inner = view->table->ops->cursor_open(view->table, view->snapshot, key, key_bytes);
    return (struct table_cursor *)cursor;
}

static int
view_cursor_next(struct table_cursor *opaque, struct bytes *out_key, struct bytes *out_value)
{
    struct view_cursor *cursor = (struct view_cursor *)opaque;
    struct view *view = cursor->view;
    int rc = yield_if_due(view);
    if (rc == 0)
        rc = view->table->ops->cursor_next(cursor->inner, out_key, out_value);
    view->read_bytes += ROW_BYTES + (rc == 0 ? out_key->count + out_value->count : 0);
    return rc;
}

static void
view_cursor_close(struct table_cursor *opaque)
{
    struct view_cursor *cursor = (struct view_cursor *)opaque;
    cursor->view->table->ops->cursor_close(cursor->inner);
    mem_free(cursor);
}

static void
view_stats(struct table *base, struct table_stats *out_stats)
{
    *out_stats = view_of(base)->stats;
}

static void
view_close(struct table *base)
{
    struct view *view = view_of(base);
    view->table->ops->snapshot_release(view->snapshot);
    mem_free(view);
}

struct table *
table_view_open(struct table *table)
{
    static const struct table_ops ops = {.name = "view",
                                         .close = view_close,
                                         .get = view_get,
                                         .stats = view_stats,
                                         .cursor_open = view_cursor_open,
                                         .cursor_next = view_cursor_next,
                                         .cursor_close = view_cursor_close};
    struct view *view = mem_alloc(sizeof *view);
    *view = (struct view){
        .base.ops = &ops, .table = table, .snapshot = table->ops->snapshot_take(table)};
    table->ops->stats(table, &view->stats);
    table_snapshot_may_wait(table, view->snapshot);
    return &view->base;
}

struct table_snapshot *
table_view_snapshot(struct table *view)
{
    return view_of(view)->snapshot;
}

void
table_view_limit(struct table *view)
{
    skein_assert(view_of(view)->table->ops->disk);
    view_of(view)->is_limited = true;
    view_of(view)->fruitless_count = 0;
}

bool
table_view_unwrap(struct table **table, struct table_cursor **cursor)
{
    if ((*table)->ops->cursor_open != view_cursor_open)
        return false;
    *table = view_of(*table)->table;
    *cursor = ((struct view_cursor *)*cursor)->inner;
    return true;
}
