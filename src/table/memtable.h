/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_MEMTABLE_H
#define TABLE_MEMTABLE_H

#include "table/node.h"
#include "table/slab.h"
#include "table/table.h"

/*
 * The in-memory table: a copy-on-write B+tree (table/node.h) and the versions of it.
 *
 *     current root --+--> nodes with refs 1: changed in place
 *                    |
 *     snapshot ------+--> shared nodes (refs > 1): cloned on the way of a change
 *
 * A snapshot is a reference to the root, so it takes O(1). A node without references goes on the
 * *pending* list, linked through next_free, and every later operation frees one node of that list
 * (at most NODE_MAX records), so neither clear nor the release of a snapshot stalls the shard.
 *
 * Invariants: every node but the root has at least one entry, every branch but the root NODE_MIN
 * children; a pending node has refs 0; memory_bytes is the sum over all nodes and records, pending
 * ones included.
 */

/* The most keys to prefetch together. This many keep the memory bus busy, and still fit in the L1
 * cache. */
#define MEMTABLE_TOGETHER_MAX 16u
#define HINT_DEPTH_MAX 6
/* In a hint, this replaces the position in the leaf if the key was absent. */
#define HINT_ABSENT UINT8_MAX

/* The position that a key's lookup took on each level (table/memtable_find.c). */
struct memtable_hint {
    uint16_t tag;
    uint8_t at[HINT_DEPTH_MAX];
};

/* A hash table that leads from a key straight to its record, for values that `peek` has returned
 * (table/memtable_find.c). */
struct memtable_shortcuts {
    struct record **slots; /* each is NULL or a large record that has not been freed */
    size_t slot_count, used_count;
    /* The length and the first byte of the last key that got a shortcut. */
    size_t key_bytes;
    uint8_t first_byte;
};

/* A table below this size takes its memory from malloc instead of a heap of its own. */
#define MEMTABLE_HEAP_BYTES_MIN (256u << 10)

struct memtable;

/* The callbacks with which table/compactor.c maintains a table. A table without them needs no
 * shard. */
struct memtable_keeper {
    void (*start)(struct memtable *table); /* gives the table a heap */
    void (*stop)(struct memtable *table);  /* called before that heap is closed */
};

struct memtable {
    struct table base;
    struct node *root;
    struct node *pending;
    uint64_t key_count;
    uint64_t data_bytes;
    uint64_t memory_bytes;
    uint64_t record_bytes; /* the memory of the records in the leaves of the current version */
    uint64_t snapshot_count;
    uint64_t cursor_count;
    /* Incremented when the current tree changes, to invalidate the cursors on it. */
    uint64_t version;
    struct memtable_hint *hints;    /* NULL while the table is small */
    struct memtable_hint last_hint; /* used while there is no array of hints */
    struct skein_bytes_buf *loan; /* the last copy of a packed value, reused once it is released */
    /* The table whose records this table shares, and the record that table_lend_row currently
     * offers (table/lend.h). Both are usually NULL. */
    struct memtable *lender;
    struct record *offered;
    const struct memtable_keeper *keeper; /* may be NULL */
    struct skein_shard *shard;            /* the shard on which the keeper runs */
    /* The compactor's timer is stopped, so dropping a node or a record must restart it. */
    bool wakes_keeper;
    struct {
        uint64_t heap_bytes; /* the heap's size when the snapshot was taken */
        /* The bytes removed since the snapshot. Overwritten rows do not count. */
        uint64_t removed_bytes;
    } last_snapshot;
    /* A list of struct record_listing, for the records that share their values. It is valid once
     * the table has a heap. */
    struct skein_list shared;
    struct memtable_shortcuts shortcuts;
    struct slabs slabs;
};

/* Where a key is, or would be inserted. Valid until the table changes. */
struct memtable_place {
    struct node **leaf;
    size_t at;
    bool found;
    bool is_owned; /* no snapshot shares the leaf */
};

struct table_snapshot {
    struct memtable *table;
    struct node *root; /* NULL once a draining cursor has taken it over */
    uint64_t key_count;
};

/* memtable_node_drop - drop one reference to @node. Dropping the last reference puts it on the
 * pending list. */
void memtable_node_drop(struct memtable *table, struct node *node);
void memtable_record_drop(struct memtable *table, struct record *record);
/* memtable_reclaim - free at most @node_count_max pending nodes. */
void memtable_reclaim(struct memtable *table, size_t node_count_max);

/* memtable_reclaim_step - free one operation's share of the pending nodes. */
static inline void
memtable_reclaim_step(struct memtable *table)
{
    if (table->pending)
        memtable_reclaim(table, 1);
}

/* memtable_has_one_version - whether all allocated records belong to the current version alone.
 * Open cursors rule that out, because a cursor may keep a released snapshot's version alive. */
static inline bool
memtable_has_one_version(const struct memtable *table)
{
    return table->snapshot_count == 0 && table->cursor_count == 0 && !table->pending;
}

/* memtable_is_page - guess whether @key is a page of a collection, because it resembles the keys
 * that have shortcuts. The result affects only speed. */
static inline bool
memtable_is_page(const struct memtable *table, const uint8_t *key, size_t key_bytes)
{
    return key_bytes == table->shortcuts.key_bytes && key_bytes > 0 &&
           key[0] == table->shortcuts.first_byte;
}

/* The tree's changes (table/memtable_change.c). */
/* memtable_own - return the node that @slot points to, after cloning it if another version shares
 * it. */
struct node *memtable_own(struct memtable *table, struct node **slot);
int memtable_put(struct table *base, const void *key, size_t key_bytes, struct bytes value);
/* memtable_put_watched - like memtable_put, but first show the row's record, or NULL, to @watcher,
 * which then needs no lookup of its own. It must not use the table. */
struct memtable_watcher {
    void (*before_put)(struct memtable_watcher *watcher, const struct record *old);
};
int memtable_put_watched(struct table *base, const void *key, size_t key_bytes,
                         const struct bytes *value, struct memtable_watcher *watcher);
/* memtable_put_shared - like memtable_put, but reference a large value even where memtable_put
 * would copy it into the table's heap. Later calls of this function move the value into the heap,
 * once the row holds the only reference to it. */
int memtable_put_shared(struct table *base, const void *key, size_t key_bytes, struct bytes value);
int memtable_append(struct table *base, const void *key, size_t key_bytes, struct bytes value);
int memtable_edit(struct table *base, const void *key, size_t key_bytes, size_t value_bytes,
                  uint8_t **out_data);
int memtable_remove(struct table *base, const void *key, size_t key_bytes);

/* table/memtable_find.c */
/* memtable_find - return the record of @key, or NULL. Set @is_page if about 1 KiB of the value will
 * be read, so that it is prefetched. */
struct record *memtable_find(struct memtable *table, const void *key, size_t key_bytes,
                             bool is_page, struct memtable_place *out_place);
uint8_t *memtable_peek(struct table *base, const void *key, size_t key_bytes,
                       size_t *out_value_bytes);
/* memtable_find_page - like memtable_find, but use the shortcuts. memtable_is_page must be true for
 * @key. */
struct record *memtable_find_page(struct memtable *table, const void *key, size_t key_bytes);
/* memtable_prefetch_pages - prefetch the records of keys for which memtable_is_page is true.
 * Returns false if too few of the keys have shortcuts. */
bool memtable_prefetch_pages(const struct memtable *table, const struct bytes *keys, size_t count);
/* memtable_owned_page - return the record that a shortcut gives for @key if no other version shares
 * it, or else NULL. memtable_is_page must be true for @key. */
struct record *memtable_owned_page(const struct memtable *table, const void *key, size_t key_bytes);
/* memtable_remember - give a record of the current version a shortcut, if it is large. */
void memtable_remember(struct memtable *table, struct record *record);
/* memtable_forget - drop the shortcut of the large @record, which is about to be freed. */
void memtable_forget(struct memtable *table, const struct record *record);
/* memtable_move_shortcut - redirect the shortcut of the large record @from to its replacement
 * @to. */
void memtable_move_shortcut(struct memtable *table, const struct record *from, struct record *to);
/* memtable_suggest - store a hint that @key is probably at the positions in @path. */
void memtable_suggest(struct memtable *table, const void *key, size_t key_bytes,
                      struct memtable_hint path);

/* table/memtable_move.c. Both functions require memtable_has_one_version, and return their cost as
 * the number of bytes that could be copied in the same time. */
/* memtable_merge_slabs - free one sparse slab of the table, as slabs_evacuate does. */
size_t memtable_merge_slabs(struct memtable *table);
/* memtable_move - move a block of the table's heap, unless a reader holds it. Returns 0 if memory
 * is short. */
size_t memtable_move(struct memtable *table, void *from);

/* table/memtable_prefetch.c */
void memtable_prefetch(struct table *base, const struct bytes *keys, size_t key_count);

/* table/memtable_cursor.c */
struct table_cursor *memtable_cursor_open(struct table *base, struct table_snapshot *snapshot,
                                          const void *key, size_t key_bytes);
struct table_cursor *memtable_cursor_drain(struct table_snapshot *snapshot);
int memtable_cursor_next(struct table_cursor *cursor, struct bytes *out_key,
                         struct bytes *out_value);
void memtable_cursor_close(struct table_cursor *cursor);

#endif
