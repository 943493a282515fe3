/* SPDX-License-Identifier: Apache-2.0 */
#include "table/overlay.h"

#include <string.h>

#include "base/mem.h"
#include "base/wire.h"
#include "skein/error.h"
#include "table/gaps.h"

/* The overlay's own changes. A row in `written` or in `removed` hides the base's row with the same
 * key. */
struct layer {
    struct table *written, *removed;
    bool cleared; /* the whole base is hidden */
};

/* Beyond this many undo records, each row is recorded only once, so that the records do not outgrow
 * the data. */
#define REPEATED_UNDOS_MAX 256u
/* The largest value that an edit may copy from a read-only base. */
#define COPIED_BYTES_MAX ((size_t)64 << 10)

/* A record of how to undo one change. Its key and the bytes of a patch are in the journal's
 * `text`. */
struct undo {
    enum { UNDO_REMOVE, UNDO_PUT, UNDO_PATCH, UNDO_CLEAR } kind;
    struct table *table;
    size_t key_begin, key_bytes;
    union {
        struct bytes value;
        struct {
            size_t value_bytes, offset, count, text_begin;
        } patch;
        struct layer layer;
    };
};

struct journal {
    struct undo *undos;
    size_t count, capacity;
    struct wire_writer text;
};

struct overlay {
    struct table table;
    struct table *base;
    struct layer layer;
    struct table_gaps gaps; /* known runs of hidden rows in the base */
    int failure;            /* an error of `clear`, which cannot return it */

    /* The number of rows visible through the overlay. It must be exact, because the key-value store
     * reads it to learn whether a put has added a key. */
    uint64_t row_count;

    struct journal of_base;  /* undoes the edits of the base since the overlay was opened */
    struct journal of_layer; /* undoes the layer's changes since table_overlay_savepoint */
    /* The journal whose last record undoes the last edit; NULL if that edit needs no record. */
    struct journal *edited;
    /* The keys in `written` whose old rows are already saved in of_layer, so that further changes
     * to them need no undo record. It may be NULL. */
    struct table *kept;
    bool has_savepoint;
    /* The layer was empty at table_overlay_savepoint, so emptying it undoes all its changes. */
    bool was_empty;
    uint64_t savepoint_row_count;
    size_t savepoint_base_count;

    uint64_t bytes_max; /* 0: no limit */
    bool is_full;
    uint64_t undo_bytes;     /* the size of the values and layers that only of_layer holds */
    uint64_t extended_bytes; /* what edits have added to values of the base */
    uint64_t copied_bytes;   /* the memory that the edits of the base would take as copies */
    struct table *copied; /* Maps each edited key to its u64 share of copied_bytes; may be NULL. */
};

struct side {
    struct table *table;
    struct table_cursor *cursor;
    struct bytes key, value;
    bool taken, ended;
};

struct merge {
    struct overlay *overlay;
    struct side own, base;
};

static struct overlay *
overlay_of(struct table *table)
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
}

static int
open_layer(struct layer *layer, bool cleared)
{
    *layer = (struct layer){.cleared = cleared};
    int rc = table_memtable_open(&layer->written);
    if (rc == 0)
        rc = table_memtable_open(&layer->removed);
    if (rc < 0)
        close_layer(layer);
    return rc;
}

static uint64_t
table_bytes(struct table *table)
{
    struct table_stats stats = {0};
    if (table)
        table->ops->stats(table, &stats);
    return stats.memory_bytes;
}

static uint64_t
layer_bytes(const struct layer *layer)
{
    return table_bytes(layer->written) + table_bytes(layer->removed);
}

/* Returns the journal's memory, counted twice because its arrays grow by doubling. */
static uint64_t
journal_bytes(const struct journal *journal)
{
    return 2 * (journal->count * sizeof(struct undo) + journal->text.count);
}

uint64_t
table_overlay_bytes(struct table *table)
{
    const struct overlay *overlay = overlay_of(table);
    return layer_bytes(&overlay->layer) + table_bytes(overlay->kept) + overlay->undo_bytes +
           journal_bytes(&overlay->of_layer) + journal_bytes(&overlay->of_base) +
           overlay->copied_bytes;
}

uint64_t
table_overlay_growth(struct table *table)
{
    const struct overlay *overlay = overlay_of(table);
    return table_bytes(overlay->layer.written) + overlay->extended_bytes;
}

void
table_overlay_limit(struct table *table, uint64_t bytes_max)
{
    overlay_of(table)->bytes_max = bytes_max;
    overlay_of(table)->is_full = false;
}

static bool
has_room(struct overlay *overlay, uint64_t bytes)
{
    if (overlay->bytes_max && !overlay->is_full)
        overlay->is_full = table_overlay_bytes(&overlay->table) + bytes > overlay->bytes_max;
    return !overlay->is_full;
}

/* Returns the memory that the copy of an edited value takes, including a quarter of spare space. */
static uint64_t
copy_bytes(size_t value_bytes)
{
    return value_bytes + value_bytes / 4;
}

/* Counts an edit of a value in the base against the memory limit as if the value were copied, once
 * for each key. The overlay edits in place, but a replica whose table is on disk, or is being
 * saved, will have to make that copy. */
static int
count_copy(struct overlay *overlay, const void *key, size_t key_bytes, size_t value_bytes)
{
    struct bytes counted = {0};
    if (!overlay->bytes_max)
        return 0;
    if (!overlay->copied && table_memtable_open(&overlay->copied) < 0)
        return -SKEIN_ENOMEM;
    uint64_t before = 0, bytes = copy_bytes(value_bytes);
    if (overlay->copied->ops->get(overlay->copied, key, key_bytes, &counted) == 0)
        before = wire_load(counted.data, 8);
    bytes_unref(&counted);
    if (!has_room(overlay, bytes > before ? bytes - before : 0))
        return -SKEIN_ENOMEM;
    if (bytes <= before)
        return 0;
    overlay->copied_bytes += bytes - before;
    return overlay->copied->ops->put(overlay->copied, key, key_bytes,
                                     bytes_borrow(&bytes, sizeof(bytes)));
}

static bool
is_hidden(const struct overlay *overlay, const void *key, size_t key_bytes)
{
    struct table *removed = overlay->layer.removed;
    struct bytes value = {0};
    bool hidden = overlay->layer.cleared || removed->ops->get(removed, key, key_bytes, &value) == 0;
    bytes_unref(&value);
    return hidden;
}

static int
get_from_base(struct overlay *overlay, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct table *base = overlay->base;
    if (is_hidden(overlay, key, key_bytes))
        return -SKEIN_ENOTFOUND;
    return base->ops->get(base, key, key_bytes, out_value);
}

static int
overlay_get(struct table *table, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct overlay *overlay = overlay_of(table);
    struct table *written = overlay->layer.written;
    if (overlay->is_full)
        return -SKEIN_ENOMEM;
    int rc =
        overlay->failure ? overlay->failure : written->ops->get(written, key, key_bytes, out_value);
    return rc == -SKEIN_ENOTFOUND ? get_from_base(overlay, key, key_bytes, out_value) : rc;
}

static struct undo *
add_undo(struct journal *journal, struct table *table, const void *key, size_t key_bytes)
{
    mem_grow(&journal->undos, &journal->capacity, journal->count, sizeof(struct undo));
    struct undo *undo = &journal->undos[journal->count++];
    *undo = (struct undo){.table = table, .key_begin = journal->text.count, .key_bytes = key_bytes};
    wire_put_raw(&journal->text, key, key_bytes);
    return undo;
}

static bool
needs_undo(const struct overlay *overlay, struct table *table, const void *key, size_t key_bytes)
{
    struct table *kept = table == overlay->layer.written ? overlay->kept : NULL;
    struct bytes marker = {0};
    bool is_kept = kept && kept->ops->get(kept, key, key_bytes, &marker) == 0;
    bytes_unref(&marker);
    return overlay->has_savepoint && !overlay->was_empty && !is_kept;
}

static void
forget_kept(struct overlay *overlay)
{
    if (overlay->kept)
        overlay->kept->ops->close(overlay->kept);
    overlay->kept = NULL;
}

static void
record(struct overlay *overlay, struct table *table, const void *key, size_t key_bytes)
{
    if (!needs_undo(overlay, table, key, key_bytes))
        return;
    struct undo *undo = add_undo(&overlay->of_layer, table, key, key_bytes);
    undo->kind = table->ops->get(table, key, key_bytes, &undo->value) == 0 ? UNDO_PUT : UNDO_REMOVE;
    overlay->undo_bytes += undo->value.count;
    /* Remember that the row is recorded. A lack of memory is harmless here, because the row is then
     * just recorded again. */
    if (overlay->of_layer.count > REPEATED_UNDOS_MAX && table == overlay->layer.written &&
        (overlay->kept || table_memtable_open(&overlay->kept) == 0))
        (void)overlay->kept->ops->put(overlay->kept, key, key_bytes, (struct bytes){0});
}

static int
copy_from_base(struct overlay *overlay, const void *key, size_t key_bytes, struct bytes *out_value)
{
    int rc = get_from_base(overlay, key, key_bytes, out_value);
    if (rc < 0)
        return rc;
    if (out_value->count > COPIED_BYTES_MAX)
        return -SKEIN_ENOMEM;
    return overlay->table.ops->put(&overlay->table, key, key_bytes,
                                   bytes_borrow(out_value->data, out_value->count));
}

static int
overlay_edit(struct table *table, const void *key, size_t key_bytes, size_t value_bytes,
             uint8_t **out_data)
{
    struct overlay *overlay = overlay_of(table);
    struct table *holder = overlay->layer.written;
    struct bytes old = {0};
    int rc = holder->ops->get(holder, key, key_bytes, &old);
    if (rc == -SKEIN_ENOTFOUND && !overlay->base->ops->edit)
        rc = copy_from_base(overlay, key, key_bytes, &old);
    overlay->edited = needs_undo(overlay, holder, key, key_bytes) ? &overlay->of_layer : NULL;
    if (rc == -SKEIN_ENOTFOUND) {
        rc = get_from_base(overlay, key, key_bytes, &old);
        holder = overlay->base;
        overlay->edited = &overlay->of_base;
    }
    size_t old_bytes = old.count;
    bytes_unref(&old);
    skein_assert(value_bytes >= old_bytes || !overlay->edited);
    if (rc == 0 && holder == overlay->base)
        rc = count_copy(overlay, key, key_bytes, value_bytes);
    else if (rc == 0 && value_bytes >= old_bytes &&
             !has_room(overlay, copy_bytes(value_bytes) - old_bytes))
        rc = -SKEIN_ENOMEM;
    if (rc == 0)
        rc = holder->ops->edit(holder, key, key_bytes, value_bytes, out_data);
    if (rc == 0 && holder == overlay->base)
        overlay->extended_bytes += value_bytes - old_bytes;
    if (rc == 0 && overlay->edited) {
        struct undo *undo = add_undo(overlay->edited, holder, key, key_bytes);
        undo->kind = UNDO_PATCH;
        undo->patch.value_bytes = old_bytes;
        undo->patch.offset = undo->patch.count = undo->patch.text_begin = 0;
    }
    return rc;
}

/* Returns a value for changing in place, but only if the row is in the overlay's own layer and
 * needs no undo record. The overlay does not see such changes, so it could not undo them. */
static uint8_t *
overlay_peek(struct table *table, const void *key, size_t key_bytes, size_t *out_value_bytes)
{
    struct overlay *overlay = overlay_of(table);
    struct table *written = overlay->layer.written;
    if (overlay->is_full || overlay->failure || needs_undo(overlay, written, key, key_bytes))
        return NULL;
    return written->ops->peek(written, key, key_bytes, out_value_bytes);
}

/* Saves bytes that are about to change. Each range gets its own undo record, which shares the key
 * of the preceding record. */
static void
overlay_preserve(struct table *table, const uint8_t *data, size_t offset, size_t count)
{
    struct journal *journal = overlay_of(table)->edited;
    if (!journal)
        return;
    struct undo last = journal->undos[journal->count - 1];
    if (offset >= last.patch.value_bytes)
        return;
    struct undo *undo = add_undo(journal, last.table, NULL, 0);
    *undo = last;
    undo->patch.text_begin = journal->text.count;
    undo->patch.offset = offset;
    undo->patch.count =
        count < last.patch.value_bytes - offset ? count : last.patch.value_bytes - offset;
    wire_put_raw(&journal->text, data + offset, undo->patch.count);
}

static int
overlay_put(struct table *table, const void *key, size_t key_bytes, struct bytes value)
{
    struct overlay *overlay = overlay_of(table);
    struct table *written = overlay->layer.written;
    struct bytes old = {0};
    if (!has_room(overlay, key_bytes + value.count))
        return -SKEIN_ENOMEM;
    if (overlay->failure)
        return overlay->failure;
    struct table_stats before, after;
    record(overlay, written, key, key_bytes);
    written->ops->stats(written, &before);
    int rc = written->ops->put(written, key, key_bytes, value);
    written->ops->stats(written, &after);
    if (rc < 0 || after.key_count == before.key_count)
        return rc;
    rc = get_from_base(overlay, key, key_bytes, &old);
    bytes_unref(&old);
    overlay->row_count += rc == -SKEIN_ENOTFOUND;
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static int
overlay_remove(struct table *table, const void *key, size_t key_bytes)
{
    struct overlay *overlay = overlay_of(table);
    struct table *written = overlay->layer.written, *removed = overlay->layer.removed;
    struct bytes value = {0};
    if (!has_room(overlay, key_bytes))
        return -SKEIN_ENOMEM;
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
overlay_clear(struct table *table)
{
    struct overlay *overlay = overlay_of(table);
    struct layer empty;
    int rc = open_layer(&empty, true);
    if (rc < 0) {
        overlay->failure = rc;
        return;
    }
    if (overlay->has_savepoint) {
        struct undo *undo = add_undo(&overlay->of_layer, NULL, NULL, 0);
        undo->kind = UNDO_CLEAR;
        undo->layer = overlay->layer;
        overlay->undo_bytes += layer_bytes(&overlay->layer);
    } else {
        close_layer(&overlay->layer);
    }
    forget_kept(overlay);
    overlay->layer = empty;
    overlay->row_count = 0;
}

static void
overlay_stats(struct table *table, struct table_stats *out_stats)
{
    *out_stats = (struct table_stats){.key_count = overlay_of(table)->row_count};
}

static struct table_cursor *
overlay_cursor_open(struct table *table, struct table_snapshot *snapshot, const void *key,
                    size_t key_bytes)
{
    struct overlay *overlay = overlay_of(table);
    struct table *written = overlay->layer.written, *base = overlay->base;
    struct merge *merge = mem_alloc(sizeof(*merge));
    skein_assert(!snapshot);
    *merge = (struct merge){
        .overlay = overlay,
        .own = {written, written->ops->cursor_open(written, NULL, key, key_bytes), .taken = true},
        .base = {base, base->ops->cursor_open(base, NULL, key, key_bytes), .taken = true,
                 .ended = overlay->layer.cleared}};
    return (struct table_cursor *)merge;
}

/* Advances one side of the merge if its row was returned. That is delayed until the next call,
 * because the returned row points into the side's cursor. */
static int
advance(struct side *side)
{
    if (!side->taken || side->ended)
        return 0;
    int rc = side->table->ops->cursor_next(side->cursor, &side->key, &side->value);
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

/* Handles a hidden row of the base. If more hidden rows are known to follow, it moves the base's
 * cursor to the last of them. */
static void
skip_hidden(struct merge *merge, struct table_gap_run *run)
{
    struct side *base = &merge->base;
    struct bytes target;
    if (!table_gap_run_add(run, base->key) || !table_gaps_find(&merge->overlay->gaps, run, &target))
        return;
    base->table->ops->cursor_close(base->cursor);
    base->cursor = base->table->ops->cursor_open(base->table, NULL, target.data, target.count);
}

static int
overlay_cursor_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    struct merge *merge = (struct merge *)cursor;
    struct side *own = &merge->own, *base = &merge->base;
    struct table_gap_run run = {0};
    int rc = merge->overlay->is_full ? -SKEIN_ENOMEM : advance(own);
    while (rc == 0 && (rc = advance(base)) == 0) {
        if (own->ended && base->ended) {
            rc = -SKEIN_ENOTFOUND;
            break;
        }
        int order = own->ended ? 1 : base->ended ? -1 : compare(own->key, base->key);
        own->taken = order <= 0;
        base->taken = order >= 0;
        if (order > 0 && is_hidden(merge->overlay, base->key.data, base->key.count)) {
            skip_hidden(merge, &run);
            continue;
        }
        *out_key = order <= 0 ? own->key : base->key;
        *out_value = order <= 0 ? own->value : base->value;
        break;
    }
    table_gap_run_end(&run, &merge->overlay->gaps);
    return rc;
}

static void
overlay_cursor_close(struct table_cursor *cursor)
{
    struct merge *merge = (struct merge *)cursor;
    merge->own.table->ops->cursor_close(merge->own.cursor);
    merge->base.table->ops->cursor_close(merge->base.cursor);
    mem_free(merge);
}

bool
table_overlay_unwrap(struct table **table, struct table_cursor **cursor)
{
    if ((*table)->ops->cursor_open != overlay_cursor_open)
        return false;
    *table = overlay_of(*table)->base;
    *cursor = ((struct merge *)*cursor)->base.cursor;
    return true;
}

bool
table_overlay_has_edited_base(struct table *table)
{
    return overlay_of(table)->of_base.count > 0;
}

static bool
is_empty(struct table *table)
{
    struct table_stats stats;
    table->ops->stats(table, &stats);
    return stats.key_count == 0;
}

void
table_overlay_savepoint(struct table *table)
{
    struct overlay *overlay = overlay_of(table);
    skein_assert(!overlay->has_savepoint && overlay->of_layer.text.count == 0 && !overlay->kept);
    overlay->has_savepoint = true;
    overlay->was_empty = is_empty(overlay->layer.written) && is_empty(overlay->layer.removed);
    overlay->savepoint_row_count = overlay->row_count;
    overlay->savepoint_base_count = overlay->of_base.count;
}

void
table_overlay_keep(struct table *table)
{
    struct overlay *overlay = overlay_of(table);
    struct journal *journal = &overlay->of_layer;
    while (journal->count > 0) {
        struct undo *undo = &journal->undos[--journal->count];
        if (undo->kind == UNDO_PUT)
            bytes_unref(&undo->value);
        else if (undo->kind == UNDO_CLEAR)
            close_layer(&undo->layer);
    }
    journal->text.count = 0;
    overlay->undo_bytes = 0;
    forget_kept(overlay);
    overlay->has_savepoint = false;
}

static int
take_back(struct overlay *overlay, const struct journal *journal, struct undo *undo)
{
    struct table *table = undo->table;
    if (undo->kind == UNDO_CLEAR) {
        close_layer(&overlay->layer);
        overlay->layer = undo->layer;
        return 0;
    }
    const uint8_t *key = journal->text.data + undo->key_begin;
    uint8_t *data;
    int rc;
    if (undo->kind == UNDO_PATCH) {
        rc = table->ops->edit(table, key, undo->key_bytes, undo->patch.value_bytes, &data);
        if (rc == 0)
            memcpy(data + undo->patch.offset, journal->text.data + undo->patch.text_begin,
                   undo->patch.count);
        return rc;
    }
    rc = undo->kind == UNDO_PUT ? table->ops->put(table, key, undo->key_bytes, undo->value)
                                : table->ops->remove(table, key, undo->key_bytes);
    bytes_unref(&undo->value);
    return rc == -SKEIN_ENOTFOUND ? 0 : rc;
}

static int
roll_back(struct overlay *overlay, struct journal *journal, size_t count)
{
    int rc = 0;
    while (journal->count > count && rc == 0)
        rc = take_back(overlay, journal, &journal->undos[--journal->count]);
    return rc;
}

static void
empty_out(struct table *table)
{
    table->ops->clear(table);
    (void)table_memtable_reclaim(table, SIZE_MAX);
}

int
table_overlay_undo(struct table *table)
{
    struct overlay *overlay = overlay_of(table);
    skein_assert(overlay->has_savepoint);
    overlay->row_count = overlay->savepoint_row_count;
    table_gaps_clear(&overlay->gaps);
    int rc = roll_back(overlay, &overlay->of_layer, 0);
    if (overlay->was_empty) {
        empty_out(overlay->layer.written);
        empty_out(overlay->layer.removed);
    }
    if (rc == 0)
        rc = roll_back(overlay, &overlay->of_base, overlay->savepoint_base_count);
    table_overlay_keep(table);
    return rc;
}

static void
free_journal(struct journal *journal)
{
    wire_writer_deinit(&journal->text);
    mem_free(journal->undos);
}

static void
overlay_close(struct table *table)
{
    struct overlay *overlay = overlay_of(table);
    table_overlay_keep(table);
    close_layer(&overlay->layer);
    /* A failed rollback ends the process, because the base would keep a change that is in no log
     * entry. */
    if (roll_back(overlay, &overlay->of_base, 0) < 0)
        mem_exhausted("no memory to roll back the trial run of a script");
    table_gaps_clear(&overlay->gaps);
    if (overlay->copied)
        overlay->copied->ops->close(overlay->copied);
    free_journal(&overlay->of_base);
    free_journal(&overlay->of_layer);
    mem_free(overlay);
}

int
table_overlay_open(struct table **out_table, struct table *base)
{
    static const struct table_ops ops = {.name = "overlay",
                                         .close = overlay_close,
                                         .get = overlay_get,
                                         .put = overlay_put,
                                         .edit = overlay_edit,
                                         .peek = overlay_peek,
                                         .preserve = overlay_preserve,
                                         .remove = overlay_remove,
                                         .clear = overlay_clear,
                                         .stats = overlay_stats,
                                         .cursor_open = overlay_cursor_open,
                                         .cursor_next = overlay_cursor_next,
                                         .cursor_close = overlay_cursor_close};
    struct table_stats stats;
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
