/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/overlay.h"

#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "skein/error.h"

/* A row of `written` hides the base's, and so does one of `removed`. */
struct layer {
    struct store_table *written, *removed;
    bool cleared; /* the whole base is hidden */
};

/* What a row of the layer was before a change. */
struct undo {
    struct store_table *table;
    size_t key_begin, key_bytes;
    bool existed;
    struct bytes value;
};

struct overlay {
    struct store_table table;
    struct store_table *base;
    struct layer layer;
    int failure; /* of clear, which cannot return it */

    uint64_t row_count; /* the keyspace learns from it whether a put has added a key */

    bool marked;
    uint64_t marked_row_count;
    struct undo *undos;
    size_t undo_count, undo_capacity;
    struct wire_writer undo_keys;
};

struct side {
    struct store_table *table;
    struct store_cursor *cursor;
    struct bytes key, value;
    bool taken, ended;
};

struct merge {
    struct overlay *overlay;
    struct side own, base;
};

static struct overlay *
overlay_of(struct store_table *table)
{
    return BASE_CONTAINER_OF(table, struct overlay, table);
}

static void
close_layer(struct layer *layer)
{
    if (layer->written)
        layer->written->ops->close(layer->written);
    if (layer->removed)
        layer->removed->ops->close(layer->removed);
    *layer = (struct layer){0};
}

static int
open_layer(struct layer *layer, bool cleared)
{
    *layer = (struct layer){.cleared = cleared};
    int rc = store_memtable_open(&layer->written);
    if (rc == 0)
        rc = store_memtable_open(&layer->removed);
    if (rc < 0)
        close_layer(layer);
    return rc;
}

static bool
is_hidden(const struct overlay *overlay, const void *key, size_t key_bytes)
{
    struct store_table *removed = overlay->layer.removed;
    struct bytes value = {0};
    bool hidden = overlay->layer.cleared || removed->ops->get(removed, key, key_bytes, &value) == 0;
    bytes_unref(&value);
    return hidden;
}

static int
get_from_base(struct overlay *overlay, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct store_table *base = overlay->base;
    if (is_hidden(overlay, key, key_bytes))
        return -SKEIN_ENOTFOUND;
    return base->ops->get(base, key, key_bytes, out_value);
}

static int
overlay_get(struct store_table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct overlay *overlay = overlay_of(table);
    struct store_table *written = overlay->layer.written;
    int rc =
        overlay->failure ? overlay->failure : written->ops->get(written, key, key_bytes, out_value);
    return rc == -SKEIN_ENOTFOUND ? get_from_base(overlay, key, key_bytes, out_value) : rc;
}

static void
record(struct overlay *overlay, struct store_table *table, const void *key, size_t key_bytes)
{
    if (!overlay->marked)
        return;
    mem_grow(&overlay->undos, &overlay->undo_capacity, overlay->undo_count, sizeof(struct undo));
    struct undo *undo = &overlay->undos[overlay->undo_count++];
    *undo = (struct undo){
        .table = table, .key_begin = overlay->undo_keys.count, .key_bytes = key_bytes};
    undo->existed = table->ops->get(table, key, key_bytes, &undo->value) == 0;
    wire_put_raw(&overlay->undo_keys, key, key_bytes);
}

static int
overlay_put(struct store_table *table, const void *key, size_t key_bytes, struct bytes value)
{
    struct overlay *overlay = overlay_of(table);
    struct store_table *written = overlay->layer.written;
    struct bytes old = {0};
    int rc = overlay_get(table, key, key_bytes, &old);
    bytes_unref(&old);
    if (rc < 0 && rc != -SKEIN_ENOTFOUND)
        return rc;
    overlay->row_count += rc < 0;
    record(overlay, written, key, key_bytes);
    return written->ops->put(written, key, key_bytes, value);
}

static int
overlay_remove(struct store_table *table, const void *key, size_t key_bytes)
{
    struct overlay *overlay = overlay_of(table);
    struct store_table *written = overlay->layer.written, *removed = overlay->layer.removed;
    struct bytes value = {0};
    record(overlay, written, key, key_bytes);
    int own = written->ops->remove(written, key, key_bytes);
    if (own < 0 && own != -SKEIN_ENOTFOUND)
        return own;
    int rc = get_from_base(overlay, key, key_bytes, &value);
    bytes_unref(&value);
    overlay->row_count -= own == 0 || rc == 0;
    if (rc < 0)
        return rc == -SKEIN_ENOTFOUND ? own : rc;
    record(overlay, removed, key, key_bytes);
    return removed->ops->put(removed, key, key_bytes, (struct bytes){0});
}

static void
overlay_clear(struct store_table *table)
{
    struct overlay *overlay = overlay_of(table);
    struct layer empty;
    int rc = open_layer(&empty, true);
    if (rc < 0) {
        overlay->failure = rc;
        return;
    }
    skein_assert(!overlay->marked);
    close_layer(&overlay->layer);
    overlay->layer = empty;
    overlay->row_count = 0;
}

static void
overlay_stats(struct store_table *table, struct store_stats *out_stats)
{
    *out_stats = (struct store_stats){.key_count = overlay_of(table)->row_count};
}

static struct store_cursor *
overlay_cursor_open(struct store_table *table, struct store_snapshot *snapshot, const void *key,
                    size_t key_bytes)
{
    struct overlay *overlay = overlay_of(table);
    struct store_table *written = overlay->layer.written, *base = overlay->base;
    struct merge *merge = mem_alloc(sizeof(*merge));
    skein_assert(!snapshot);
    *merge = (struct merge){
        .overlay = overlay,
        .own = {written, written->ops->cursor_open(written, NULL, key, key_bytes), .taken = true},
        .base = {base, base->ops->cursor_open(base, NULL, key, key_bytes), .taken = true,
                 .ended = overlay->layer.cleared}};
    return (struct store_cursor *)merge;
}

/* A side moves only at the call after its row was returned, because that row is a view. */
static int
advance(struct side *side)
{
    if (!side->taken || side->ended)
        return 0;
    int rc = side->table->ops->cursor_next(side->cursor, &side->key, &side->value);
    side->taken = false;
    side->ended = rc < 0;
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static int
compare(struct bytes a, struct bytes b)
{
    size_t common = a.count < b.count ? a.count : b.count;
    int order = common ? memcmp(a.data, b.data, common) : 0;
    return order ? order : (a.count > b.count) - (a.count < b.count);
}

static int
overlay_cursor_next(struct store_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    struct merge *merge = (struct merge *)cursor;
    struct side *own = &merge->own, *base = &merge->base;
    int rc = advance(own);
    while (rc == 0 && (rc = advance(base)) == 0) {
        if (own->ended && base->ended)
            return -SKEIN_ENOTFOUND;
        int order = own->ended ? 1 : base->ended ? -1 : compare(own->key, base->key);
        own->taken = order <= 0;
        base->taken = order >= 0;
        if (order > 0 && is_hidden(merge->overlay, base->key.data, base->key.count))
            continue;
        *out_key = order <= 0 ? own->key : base->key;
        *out_value = order <= 0 ? own->value : base->value;
        break;
    }
    return rc;
}

static void
overlay_cursor_close(struct store_cursor *cursor)
{
    struct merge *merge = (struct merge *)cursor;
    merge->own.table->ops->cursor_close(merge->own.cursor);
    merge->base.table->ops->cursor_close(merge->base.cursor);
    mem_free(merge);
}

void
kv_overlay_mark(struct store_table *table)
{
    struct overlay *overlay = overlay_of(table);
    overlay->marked = true;
    overlay->marked_row_count = overlay->row_count;
}

void
kv_overlay_keep(struct store_table *table)
{
    struct overlay *overlay = overlay_of(table);
    while (overlay->undo_count > 0)
        bytes_unref(&overlay->undos[--overlay->undo_count].value);
    overlay->undo_keys.count = 0;
    overlay->marked = false;
}

int
kv_overlay_undo(struct store_table *table)
{
    struct overlay *overlay = overlay_of(table);
    int rc = 0;
    overlay->row_count = overlay->marked_row_count;
    for (size_t i = overlay->undo_count; i-- > 0 && rc == 0;) {
        const struct undo *undo = &overlay->undos[i];
        const uint8_t *key = overlay->undo_keys.data + undo->key_begin;
        rc = undo->existed ? undo->table->ops->put(undo->table, key, undo->key_bytes, undo->value)
                           : undo->table->ops->remove(undo->table, key, undo->key_bytes);
        rc = rc == -SKEIN_ENOTFOUND ? 0 : rc;
    }
    kv_overlay_keep(table);
    return rc;
}

static void
overlay_close(struct store_table *table)
{
    struct overlay *overlay = overlay_of(table);
    kv_overlay_keep(table);
    close_layer(&overlay->layer);
    wire_writer_deinit(&overlay->undo_keys);
    mem_free(overlay->undos);
    mem_free(overlay);
}

int
kv_overlay_open(struct store_table **out_table, struct store_table *base)
{
    static const struct store_ops ops = {.name = "overlay",
                                         .close = overlay_close,
                                         .get = overlay_get,
                                         .put = overlay_put,
                                         .remove = overlay_remove,
                                         .clear = overlay_clear,
                                         .stats = overlay_stats,
                                         .cursor_open = overlay_cursor_open,
                                         .cursor_next = overlay_cursor_next,
                                         .cursor_close = overlay_cursor_close};
    struct store_stats stats;
    struct layer layer;
    base->ops->stats(base, &stats);
    int rc = open_layer(&layer, false);
    if (rc < 0)
        return rc;
    struct overlay *overlay = mem_alloc(sizeof(*overlay));
    *overlay = (struct overlay){
        .table = {&ops}, .base = base, .layer = layer, .row_count = stats.key_count};
    *out_table = &overlay->table;
    return 0;
}
