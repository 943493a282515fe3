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
 * A snapshot is a reference of the root: O(1). What nobody refers to any more goes on the *pending*
 * list, linked through next_free, and every later operation works off one node of it (at most
 * NODE_MAX records), so neither clear nor the release of a snapshot stalls the shard.
 *
 * Invariants: every node but the root has at least one entry, every branch but the root NODE_MIN
 * children; a pending node has refs 0; memory_bytes is the sum over all nodes and records, pending
 * ones included.
 */

/* So many prefetched keys keep the memory busy and stay in the first cache. */
#define MEMTABLE_TOGETHER_MAX 16u
#define HINT_DEPTH_MAX 6
/* In place of a position in the leaf. */
#define HINT_ABSENT UINT8_MAX

/* The position that a key's lookup took on each level (table/memtable_find.c). */
struct memtable_hint {
    uint16_t tag;
    uint8_t at[HINT_DEPTH_MAX];
};

/* Records by their keys, for values that are peeked at (table/memtable_find.c). */
struct memtable_shortcuts {
    struct record **slots; /* each is NULL or a large record that has not been freed */
    size_t slot_count, used_count;
    /* Of the latest key that got one. */
    size_t key_bytes;
    uint8_t first_byte;
};

/* A smaller table takes its memory from malloc. */
#define MEMTABLE_HEAP_BYTES_MIN (256u << 10)

struct memtable;

/* What table/compactor.c does for a table. A table without one needs no shard. */
struct memtable_keeper {
    void (*start)(struct memtable *table); /* gives it a heap */
    void (*stop)(struct memtable *table);  /* before that heap is closed */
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
    uint64_t version; /* of the current tree: a cursor on it notices that it has become invalid */
    struct memtable_hint *hints; /* NULL while the table is small */
    struct bytes_buf *loan;      /* the last copy of a packed value, reused once it is released */
    struct memtable *lender;     /* these two are for table/lend.h, and usually NULL */
    struct record *offered;
    const struct memtable_keeper *keeper; /* may be NULL */
    struct skein_shard *shard;            /* the keeper's */
    bool wakes_keeper;                    /* it rests, and must hear when something is dropped */
    struct {
        uint64_t heap_bytes;    /* its size then */
        uint64_t removed_bytes; /* since then; overwritten rows do not count */
    } last_snapshot;
    struct skein_list shared; /* of struct record_listing; valid once there is a heap */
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

/* memtable_node_drop - one reference less; the last one makes the node pending. */
void memtable_node_drop(struct memtable *table, struct node *node);
void memtable_record_drop(struct memtable *table, struct record *record);
/* memtable_reclaim - free at most @node_count_max pending nodes. */
void memtable_reclaim(struct memtable *table, size_t node_count_max);

/* memtable_reclaim_step - an operation's share of the pending nodes. */
static inline void
memtable_reclaim_step(struct memtable *table)
{
    if (table->pending)
        memtable_reclaim(table, 1);
}

/* memtable_has_one_version - every record that is not freed belongs to the current version alone.
 * A cursor keeps the version of its snapshot alive. */
static inline bool
memtable_has_one_version(const struct memtable *table)
{
    return table->snapshot_count == 0 && table->cursor_count == 0 && !table->pending;
}

/* memtable_is_page - a guess, for speed: @key looks like those that have shortcuts. */
static inline bool
memtable_is_page(const struct memtable *table, const uint8_t *key, size_t key_bytes)
{
    return key_bytes == table->shortcuts.key_bytes && key_bytes > 0 &&
           key[0] == table->shortcuts.first_byte;
}

/* The tree's changes (table/memtable_change.c). */
/* memtable_own - the node behind @slot, which is cloned if another version shares it. */
struct node *memtable_own(struct memtable *table, struct node **slot);
int memtable_put(struct table *base, const void *key, size_t key_bytes, struct bytes value);
/* memtable_put_shared - as memtable_put, but a table with a heap also shares a large value. Later
 * calls copy it into the heap once nobody else holds it. */
int memtable_put_shared(struct table *base, const void *key, size_t key_bytes, struct bytes value);
int memtable_append(struct table *base, const void *key, size_t key_bytes, struct bytes value);
int memtable_edit(struct table *base, const void *key, size_t key_bytes, size_t value_bytes,
                  uint8_t **out_data);
int memtable_remove(struct table *base, const void *key, size_t key_bytes);

/* table/memtable_find.c */
/* memtable_find - NULL if @key is absent. @is_page: about 1 KiB of the value will be read. */
struct record *memtable_find(struct memtable *table, const void *key, size_t key_bytes,
                             bool is_page, struct memtable_place *out_place);
uint8_t *memtable_peek(struct table *base, const void *key, size_t key_bytes,
                       size_t *out_value_bytes);
/* memtable_find_page - as memtable_find, if memtable_is_page. */
struct record *memtable_find_page(struct memtable *table, const void *key, size_t key_bytes);
/* memtable_prefetch_pages - if memtable_is_page. False: too few of the keys have shortcuts. */
bool memtable_prefetch_pages(const struct memtable *table, const struct bytes *keys, size_t count);
/* memtable_owned_page - if memtable_is_page, the owned record that a shortcut gives, or NULL. */
struct record *memtable_owned_page(const struct memtable *table, const void *key, size_t key_bytes);
/* memtable_remember - give a record of the current version a shortcut, if it is large. */
void memtable_remember(struct memtable *table, struct record *record);
/* memtable_forget - the large @record is about to be freed. */
void memtable_forget(struct memtable *table, const struct record *record);
/* memtable_move_shortcut - the large record @to takes the place of @from. */
void memtable_move_shortcut(struct memtable *table, const struct record *from, struct record *to);
/* memtable_suggest - @key is probably at the positions in @path. */
void memtable_suggest(struct memtable *table, const void *key, size_t key_bytes,
                      struct memtable_hint path);

/* table/memtable_move.c. Both need memtable_has_one_version, and return their cost as the number of
 * bytes that could be copied in the same time. */
/* memtable_merge_slabs - as slabs_evacuate. */
size_t memtable_merge_slabs(struct memtable *table);
/* memtable_move - move a block of the table's heap, unless a reader holds it. 0: no memory. */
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
