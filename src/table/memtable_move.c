/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Moving a table's records, slabs and nodes to other addresses. The table has only one version
 * meanwhile, so exactly one node refers to each of them, and a search for a key finds that node.
 */
#include "table/memtable.h"

/* A search of the tree takes about as long as copying so many bytes. */
#define SEARCH_BYTES 2048u

/* A record is a row of a leaf or a separator, and either way on the path to its key. */
static void
on_record_moved(void *owner, const struct record *from, struct record *to)
{
    const struct memtable *table = owner;
    skein_assert(to->node_refs == 1);
    skein_assert(table->snapshot_count == 0 && table->cursor_count == 0 && !table->pending);
    for (struct node *node = table->root;;) {
        bool found;
        size_t at = node_search(node, !node->is_leaf, record_key(to), record_key_bytes(to), &found);
        if (found && node_records(node)[at] == from) {
            node_records(node)[at] = to;
            return;
        }
        skein_assert(!node->is_leaf);
        node = node_children(node)[found ? at : at - 1];
    }
}

static void
on_node_moved(struct memtable *table, const struct node *from, struct node *to)
{
    struct node **slot = &table->root;
    skein_assert(from->refs == 1);
    while (*slot != from) {
        skein_assert(!(*slot)->is_leaf);
        const struct record *last = node_records(from)[from->count - 1];
        size_t at = node_child_index(*slot, record_key(last), record_key_bytes(last));
        slot = &node_children(*slot)[at];
    }
    *slot = to;
}

static struct record *
record_in(void *block)
{
    return (struct record *)((struct skein_bytes_buf *)block)->data;
}

size_t
memtable_merge_slabs(struct memtable *table)
{
    skein_assert(memtable_has_one_version(table));
    return slabs_evacuate(&table->slabs, on_record_moved, table) * SEARCH_BYTES;
}

size_t
memtable_move(struct memtable *table, void *from)
{
    enum heap_kind kind = heap_block_of(from)->kind;
    size_t bytes = heap_block_bytes(from), search_count = 1;
    skein_assert(memtable_has_one_version(table));
    if (kind == HEAP_ORPHAN || (kind == HEAP_RECORD && record_buf(record_in(from))->refs > 1))
        return SEARCH_BYTES;
    void *to = heap_acquire(table->slabs.heap, kind, bytes);
    if (!to)
        return 0;
    memcpy(to, from, bytes);
    if (kind == HEAP_SLAB) {
        search_count = slabs_adopt_copy(&table->slabs, from, to, on_record_moved, table);
    } else if (kind == HEAP_NODE) {
        on_node_moved(table, from, to);
    } else {
        skein_assert(kind == HEAP_RECORD && record_buf(record_in(from))->refs <= 1);
        on_record_moved(table, record_in(from), record_in(to));
        if (record_large(record_in(to))->has_shortcut)
            memtable_move_shortcut(table, record_in(from), record_in(to));
    }
    heap_release(from);
    return bytes + search_count * SEARCH_BYTES;
}
