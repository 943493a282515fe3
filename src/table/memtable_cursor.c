/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "skein/error.h"
#include "table/lend.h"
#include "table/memtable.h"

#define AHEAD_COUNT 8u

struct table_cursor {
    struct memtable *table;
    struct node *root; /* a reference to the snapshot's root; NULL for the current version */
    uint64_t version;  /* the table's version when the cursor was opened */
    size_t depth;      /* levels above the leaf */
    /* The cursor owns the branches on its path, and drops the children that it has passed. */
    bool is_draining;
    bool has_left_leaf;
    const struct node *nodes[NODE_DEPTH_MAX];
    /* The cursor's position on each level. In the leaf, it is the next entry to return. */
    size_t at[NODE_DEPTH_MAX];
    uint8_t unpacked[RECORD_UNPACKED_BYTES];
};

static void
descend_first(struct table_cursor *cursor, struct node **slot)
{
    while (!(*slot)->is_leaf) {
        const struct node *node = cursor->is_draining ? memtable_own(cursor->table, slot) : *slot;
        skein_assert(cursor->depth < NODE_DEPTH_MAX - 1);
        cursor->nodes[cursor->depth] = node;
        cursor->at[cursor->depth++] = 0;
        slot = &node_children(node)[0];
    }
    cursor->nodes[cursor->depth] = *slot;
    cursor->at[cursor->depth] = 0;
}

struct table_cursor *
memtable_cursor_open(struct table *base, struct table_snapshot *snapshot, const void *key,
                     size_t key_bytes)
{
    struct memtable *table = BASE_CONTAINER_OF(base, struct memtable, base);
    struct table_cursor *cursor = mem_alloc(sizeof(*cursor));
    skein_assert(!snapshot || snapshot->table == table);
    cursor->table = table;
    cursor->root = snapshot ? snapshot->root : NULL;
    cursor->version = table->version;
    cursor->depth = 0;
    cursor->is_draining = cursor->has_left_leaf = false;
    skein_assert(!snapshot || snapshot->root);
    if (snapshot)
        cursor->root->refs++;
    table->cursor_count++;

    bool found;
    const struct node *node = snapshot ? snapshot->root : table->root;
    while (!node->is_leaf) {
        skein_assert(cursor->depth < NODE_DEPTH_MAX - 1);
        size_t at = node_child_index(node, key, key_bytes);
        cursor->nodes[cursor->depth] = node;
        cursor->at[cursor->depth++] = at;
        node = node_children(node)[at];
    }
    cursor->nodes[cursor->depth] = node;
    cursor->at[cursor->depth] = node_search(node, 0, key, key_bytes, &found);
    return cursor;
}

struct table_cursor *
memtable_cursor_drain(struct table_snapshot *snapshot)
{
    skein_assert(snapshot->root);
    struct table_cursor *cursor = mem_alloc(sizeof(*cursor));
    *cursor = (struct table_cursor){
        .table = snapshot->table, .root = snapshot->root, .is_draining = true};
    snapshot->root = NULL;
    cursor->table->cursor_count++;
    descend_first(cursor, &cursor->root);
    return cursor;
}

/* Drops a node that a draining cursor has passed. If the current version has replaced the node, it
 * is freed now, while its records are in the processor's cache. Otherwise it again belongs to the
 * current version alone, so a write need not clone it. */
static void
drop_behind(struct memtable *table, struct node **slot)
{
    memtable_node_drop(table, *slot);
    *slot = NULL;
    memtable_reclaim(table, 1);
}

/* Prefetches all records of a leaf during a long scan. Nearly every record misses the TLB, and the
 * processor overlaps page table walks only for prefetches that come close together. */
static void
prefetch_leaf(struct table_cursor *cursor)
{
    const struct node *leaf = cursor->nodes[cursor->depth];
    const struct node *branch = cursor->nodes[cursor->depth - 1];
    size_t next = cursor->at[cursor->depth - 1] + 1;
    if (!cursor->has_left_leaf) {
        cursor->has_left_leaf = true;
        return;
    }
    if (next < branch->count)
        mem_prefetch(node_children(branch)[next], NODE_LEAF_BYTES_MAX);
    for (size_t i = 0; i < leaf->count; i++)
        mem_prefetch(node_records(leaf)[i], MEM_LINE_BYTES * 3 / 4);
}

/* Advances to the next leaf. Returns false if there is none. */
static bool
next_leaf(struct table_cursor *cursor)
{
    while (cursor->depth > 0) {
        cursor->depth--;
        const struct node *branch = cursor->nodes[cursor->depth];
        size_t at = cursor->at[cursor->depth] + 1;
        if (cursor->is_draining)
            drop_behind(cursor->table, &node_children(branch)[at - 1]);
        if (at >= branch->count)
            continue;
        cursor->at[cursor->depth++] = at;
        descend_first(cursor, &node_children(branch)[at]);
        prefetch_leaf(cursor);
        return true;
    }
    return false;
}

/* Prefetches a later record while the caller works on entry @at, because records are scattered in
 * memory. */
static inline __attribute__((always_inline)) void
prefetch_ahead(const struct table_cursor *cursor, const struct node *leaf, size_t at)
{
    /* Size the prefetch by the current record, because each cache line costs memory bandwidth, and
     * neighbouring records tend to have the same size. */
    const struct record *own = node_records(leaf)[at];
    size_t ahead = at + AHEAD_COUNT, bytes = (size_t)2 * MEM_LINE_BYTES;
    if (record_is_packed(own))
        bytes = sizeof(*own) + own->key_bytes + own->stored_bytes;
    if (ahead < leaf->count)
        mem_prefetch(node_records(leaf)[ahead], bytes);
    if (cursor->depth == 0)
        return;
    const struct node *branch = cursor->nodes[cursor->depth - 1];
    size_t next_at = cursor->at[cursor->depth - 1] + 1;
    if (next_at == branch->count)
        return;
    const struct node *next = node_children(branch)[next_at];
    if (at == 0)
        mem_prefetch(next, NODE_LEAF_BYTES_MAX);
    else if (ahead >= leaf->count && ahead - leaf->count < next->count)
        mem_prefetch(node_records(next)[ahead - leaf->count], bytes);
}

int
memtable_cursor_next(struct table_cursor *cursor, struct bytes *out_key, struct bytes *out_value)
{
    skein_assert(cursor->root || cursor->version == cursor->table->version);
    const struct node *leaf = cursor->nodes[cursor->depth];
    while (!leaf->is_leaf || cursor->at[cursor->depth] >= leaf->count) {
        if (!next_leaf(cursor))
            return -SKEIN_ENOTFOUND;
        leaf = cursor->nodes[cursor->depth];
    }
    size_t at = cursor->at[cursor->depth]++;
    const struct record *record = node_records(leaf)[at];
    prefetch_ahead(cursor, leaf, at);
    /* Assign field by field, because copying a struct through the stack stalls the processor on its
     * own recent stores. */
    out_key->buf = out_value->buf = NULL;
    out_key->data = record_key(record);
    out_key->count = record_key_bytes(record);
    if (record_is_packed(record)) {
        out_value->data = cursor->unpacked;
        out_value->count = record_unpack(record, cursor->unpacked);
    } else {
        out_value->data = record_large_value(record).data;
        out_value->count = record_large_value(record).count;
    }
    return 0;
}

void
memtable_cursor_close(struct table_cursor *cursor)
{
    if (!cursor)
        return;
    cursor->table->cursor_count--;
    if (cursor->root)
        memtable_node_drop(cursor->table, cursor->root);
    mem_free(cursor);
}

bool
table_can_lend(const struct table *from, const struct table *to)
{
    return from->ops->cursor_next == memtable_cursor_next && to->ops->put == memtable_put;
}

void
table_lend_row(struct table_cursor *cursor, struct table *to)
{
    struct memtable *table = BASE_CONTAINER_OF(to, struct memtable, base);
    table->offered = NULL;
    if (!cursor)
        return;
    if (!table->lender) {
        table->lender = cursor->table;
        /* Count the borrower as a cursor, because it keeps the lender's old records alive just as a
         * cursor does. */
        table->lender->cursor_count++;
    }
    skein_assert(table->lender == cursor->table && table != cursor->table &&
                 !cursor->table->lender);
    table->offered = node_records(cursor->nodes[cursor->depth])[cursor->at[cursor->depth] - 1];
}
