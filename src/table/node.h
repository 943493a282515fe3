/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_NODE_H
#define TABLE_NODE_H

#include "table/heap.h"
#include "table/record.h"

/*
 * The nodes of the in-memory table's copy-on-write B+tree.
 *
 *     branch  heads    |  -  | h1 | h2 |      Child i holds the keys from separator i up to
 *             records  |  -  | s1 | s2 |      separator i + 1. Separator 0 is not kept: it is below
 *             children |  *  |  * |  * |      every key.
 *                         |
 *     leaf    heads    | h0 | h1 | ...        A head is the 4 bytes after the node's prefix,
 *             records  | r0 | r1 | ...        big-endian and padded with zeros. Most comparisons
 *                                             touch nothing else.
 *
 * A node with refs 1, reached only through nodes with refs 1, belongs to the current version alone
 * and is changed in place; any other is cloned first.
 *
 * All keys of a node share its prefix (at most NODE_PREFIX_MAX bytes; longer common parts only make
 * more heads equal, and those compare in full).
 *
 * Leaves are on average two thirds full, so they are allocated in steps of NODE_STEP entries.
 */

#define NODE_MAX 64
#define NODE_MIN 16
#define NODE_STEP 8
#define NODE_PREFIX_MAX 24
/* Every branch but the root has at least NODE_MIN children, so 2^48 keys fit. */
#define NODE_DEPTH_MAX 14

struct node {
    uint32_t refs;
    uint8_t count;
    uint8_t capacity; /* always NODE_MAX in a branch */
    bool is_leaf;
    uint8_t prefix_bytes;
    union {
        /* Stored as big-endian numbers. The bytes after the prefix are undefined. */
        uint64_t prefix[NODE_PREFIX_MAX / 8];
        struct node *next_free; /* links the table's pending list once refs is 0 */
    };
    /* The heads are followed by the records and, in a branch, the children. Each array has
     * `capacity` elements. */
    uint32_t heads[];
};

#define NODE_LEAF_BYTES_MAX (sizeof(struct node) + NODE_MAX * (sizeof(uint32_t) + sizeof(void *)))

static inline struct record **
node_records(const struct node *node)
{
    return (struct record **)(uintptr_t)(node->heads + node->capacity);
}

static inline struct node **
node_children(const struct node *branch)
{
    return (struct node **)((struct record **)(uintptr_t)(branch->heads + NODE_MAX) + NODE_MAX);
}

/* node_prefetch - prefetch the memory that a search of the node reads. */
static inline void
node_prefetch(const struct node *node)
{
    mem_prefetch(node, sizeof(*node) + NODE_MAX * sizeof(node->heads[0]));
}

/* node_new - an empty node with room for at least @count entries. Free it with heap_release. */
struct node *node_new(struct heap *heap, bool is_leaf, size_t count);
size_t node_memory_bytes(const struct node *node);
/* node_copy - a copy with refs 1 and room for at least @count entries. The reference counts of the
 * records and the children are not changed. */
struct node *node_copy(struct heap *heap, const struct node *node, size_t count);
/* node_search - return the first position >= @first whose key is not below @key. @out_found says
 * whether that key equals @key. */
size_t node_search(const struct node *node, size_t first, const uint8_t *key, size_t key_bytes,
                   bool *out_found);
/* node_child_index - the child of a branch in which @key lies. */
size_t node_child_index(const struct node *node, const uint8_t *key, size_t key_bytes);
/* node_insert - insert @record, and in a branch @child, at position @at. The node must have space,
 * and takes ownership of both. */
void node_insert(struct node *node, size_t at, struct record *record, struct node *child);
/* node_erase - remove the entry at @at. The caller has taken ownership of the record and the
 * child. */
void node_erase(struct node *node, size_t at);
/* node_fill - set the node's content to @count entries (@children: NULL for leaves). */
void node_fill(struct node *node, struct record *const *records, struct node *const *children,
               size_t count);
/* node_separator_bytes - the length of the shortest prefix of @right's key that is above @left's.
 */
size_t node_separator_bytes(const struct record *left, const struct record *right);

#endif
