/* SPDX-License-Identifier: Apache-2.0 */
#include "table/memtable.h"

#include "base/mem.h"
#include "skein/error.h"

/* The average memory that the tree's nodes take for each key. */
#define INDEX_BYTES_PER_KEY 15u

static struct memtable *
memtable_of(struct table *base)
{
    return BASE_CONTAINER_OF(base, struct memtable, base);
}

static void
wake_keeper(const struct memtable *table)
{
    if (table->wakes_keeper)
        table->slabs.heap->options.on_change(table->slabs.heap->options.arg);
}

void
memtable_record_drop(struct memtable *table, struct record *record)
{
    if (!record)
        return;
    skein_assert(record->node_refs > 0);
    if (--record->node_refs > 0)
        return;
    if (table->lender && !record_is_packed(record) && record_large(record)->was_lent)
        table = table->lender;
    table->memory_bytes -= record_memory_bytes(record);
    if (!record_is_packed(record) && record_large(record)->has_shortcut)
        memtable_forget(table, record);
    record_free(&table->slabs, record);
    wake_keeper(table);
}

void
memtable_node_drop(struct memtable *table, struct node *node)
{
    skein_assert(node->refs > 0);
    if (--node->refs > 0)
        return;
    node->next_free = table->pending;
    table->pending = node;
    wake_keeper(table);
}

void
memtable_reclaim(struct memtable *table, size_t node_count_max)
{
    for (size_t i = 0; i < node_count_max && table->pending; i++) {
        struct node *node = table->pending;
        table->pending = node->next_free;
        for (size_t k = 0; k < node->count; k++)
            __builtin_prefetch(node_records(node)[k], 1);
        for (size_t k = 0; k < node->count; k++) {
            memtable_record_drop(table, node_records(node)[k]);
            /* A draining cursor leaves NULL children behind. */
            if (!node->is_leaf && node_children(node)[k])
                memtable_node_drop(table, node_children(node)[k]);
        }
        table->memory_bytes -= node_memory_bytes(node);
        heap_release(node);
    }
}

bool
table_memtable_reclaim(struct table *base, size_t node_count)
{
    struct memtable *table = memtable_of(base);
    memtable_reclaim(table, node_count);
    return table->pending != NULL;
}

static void
set_empty_root(struct memtable *table)
{
    table->root = node_new(table->slabs.heap, true, 1);
    table->memory_bytes += node_memory_bytes(table->root);
    table->key_count = 0;
    table->data_bytes = 0;
    table->record_bytes = 0;
    table->version++;
}

static void
memtable_close(struct table *base)
{
    struct memtable *table = memtable_of(base);
    skein_assert(table->snapshot_count == 0);
    skein_assert(table->cursor_count == 0);
    memtable_node_drop(table, table->root);
    memtable_reclaim(table, SIZE_MAX);
    if (table->lender)
        table->lender->cursor_count--;
    skein_assert(table->memory_bytes == 0);
    skein_assert(table->slabs.used_bytes == 0 && table->slabs.free_bytes == 0);
    bytes_unref(&(struct bytes){.buf = table->loan});
    skein_assert(table->shortcuts.used_count == 0);
    if (table->keeper && table->slabs.heap)
        table->keeper->stop(table);
    heap_close(table->slabs.heap);
    mem_free(table->hints);
    mem_free(table);
}

/* Returns a copy of a packed value in a reusable buffer. Most readers release one value before they
 * get the next, so a single buffer serves them all. */
static inline __attribute__((always_inline)) struct bytes
lend_copy(struct memtable *table, const struct record *record)
{
    if (!table->loan || table->loan->refs > 1) {
        bytes_unref(&(struct bytes){.buf = table->loan});
        table->loan = bytes_new(RECORD_UNPACKED_BYTES);
    }
    struct skein_bytes_buf *loan = table->loan;
    loan->refs++;
    return (struct bytes){
        .buf = loan, .data = loan->data, .count = record_unpack(record, loan->data)};
}

static int
memtable_get(struct table *base, const void *key, size_t key_bytes, struct bytes *out_value)
{
    struct memtable *table = memtable_of(base);
    struct memtable_place place;
    memtable_reclaim_step(table);
    const struct record *record = memtable_is_page(table, key, key_bytes)
                                      ? memtable_find_page(table, key, key_bytes)
                                      : memtable_find(table, key, key_bytes, false, &place);
    if (!record)
        return -SKEIN_ENOTFOUND;
    *out_value =
        record_is_packed(record) ? lend_copy(table, record) : bytes_ref(record_large_value(record));
    return 0;
}

static int
memtable_snapshot_get(struct table_snapshot *snapshot, const void *key, size_t key_bytes,
                      struct bytes *out_value)
{
    const struct node *node = snapshot->root;
    bool found;
    while (!node->is_leaf)
        node = node_children(node)[node_child_index(node, key, key_bytes)];
    size_t at = node_search(node, 0, key, key_bytes, &found);
    if (!found)
        return -SKEIN_ENOTFOUND;
    const struct record *record = node_records(node)[at];
    *out_value = record_is_packed(record) ? lend_copy(snapshot->table, record)
                                          : bytes_ref(record_large_value(record));
    return 0;
}

static void
memtable_clear(struct table *base)
{
    struct memtable *table = memtable_of(base);
    memtable_node_drop(table, table->root);
    set_empty_root(table);
    memtable_reclaim(table, 1);
}

static void
memtable_stats(struct table *base, struct table_stats *out_stats)
{
    const struct memtable *table = memtable_of(base);
    size_t shortcut_bytes = table->shortcuts.slot_count * sizeof(struct record *);
    *out_stats = (struct table_stats){.key_count = table->key_count,
                                      .data_bytes = table->data_bytes,
                                      .memory_bytes = table->memory_bytes + shortcut_bytes,
                                      .snapshot_count = table->snapshot_count,
                                      .change_count = table->version,
                                      .current_bytes = table->record_bytes +
                                                       table->key_count * INDEX_BYTES_PER_KEY};
}

static struct table_snapshot *
memtable_snapshot_take(struct table *base)
{
    struct memtable *table = memtable_of(base);
    struct table_snapshot *snapshot = mem_alloc(sizeof(*snapshot));
    table->root->refs++;
    *snapshot =
        (struct table_snapshot){.table = table, .root = table->root, .key_count = table->key_count};
    table->snapshot_count++;
    const struct heap *heap = table->slabs.heap;
    table->last_snapshot.heap_bytes = heap ? heap->used_bytes + heap->free_bytes : 0;
    table->last_snapshot.removed_bytes = 0;
    memtable_reclaim(table, 1);
    return snapshot;
}

static void
memtable_snapshot_release(struct table_snapshot *snapshot)
{
    struct memtable *table = snapshot->table;
    skein_assert(table->snapshot_count > 0);
    table->snapshot_count--;
    if (snapshot->root)
        memtable_node_drop(table, snapshot->root);
    memtable_reclaim(table, 1);
    mem_free(snapshot);
}

static uint64_t
memtable_snapshot_key_count(const struct table_snapshot *snapshot)
{
    return snapshot->key_count;
}

static const struct table_ops memtable_ops = {
    .name = "memtable",
    .close = memtable_close,
    .get = memtable_get,
    .put = memtable_put,
    .append = memtable_append,
    .edit = memtable_edit,
    .peek = memtable_peek,
    .prefetch = memtable_prefetch,
    .remove = memtable_remove,
    .clear = memtable_clear,
    .stats = memtable_stats,
    .snapshot_take = memtable_snapshot_take,
    .snapshot_release = memtable_snapshot_release,
    .snapshot_key_count = memtable_snapshot_key_count,
    .snapshot_get = memtable_snapshot_get,
    .cursor_open = memtable_cursor_open,
    .cursor_next = memtable_cursor_next,
    .cursor_close = memtable_cursor_close,
    .cursor_drain = memtable_cursor_drain,
};

int
table_memtable_open(struct table **out_table)
{
    struct memtable *table = mem_zalloc(sizeof(*table));
    table->base.ops = &memtable_ops;
    set_empty_root(table);
    *out_table = &table->base;
    return 0;
}
