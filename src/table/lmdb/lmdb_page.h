/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_LMDB_PAGE_H
#define TABLE_LMDB_PAGE_H

#include <string.h>

#include "base/wire.h"
#include "table/lmdb/lmdb_int.h"

/* The pages of version 1 of LMDB's file format, on a little-endian machine. They are read to
 * foresee what LMDB will touch, and may be damaged. */

#define PAGE_IS_BRANCH 1u
#define PAGE_IS_LEAF 2u
#define NODE_HAS_OWN_PAGES 1u

struct page {
    size_t number;
    uint16_t unused, flags, offsets_end, nodes_begin;
    uint16_t offsets[]; /* the nodes' offsets, in key order */
};

struct page_node {
    /* In a branch, these hold the child's page number. In a leaf, they hold the value's size (two
     * words) and the flags. */
    uint16_t words[3];
    uint16_t key_bytes;
    /* A branch's first key is ignored. In a leaf, the key is followed by the value, or by the
     * number of the value's first page. */
    uint8_t key[];
};

/* Returns the number of nodes in @page, or 0 if it is neither a valid branch nor a valid leaf. */
static inline size_t
node_count_of(const struct lmdb_pages *pages, const struct page *page)
{
    if (!(page->flags & (PAGE_IS_BRANCH | PAGE_IS_LEAF)) || page->offsets_end < sizeof(*page) ||
        page->offsets_end > pages->page_bytes)
        return 0;
    return (page->offsets_end - sizeof(*page)) / sizeof(page->offsets[0]);
}

/* Returns the node at @index, or NULL if there is none or it does not lie within the page. */
static inline const struct page_node *
node_at(const struct lmdb_pages *pages, const struct page *page, size_t index)
{
    if (index >= node_count_of(pages, page))
        return NULL;
    size_t offset = page->offsets[index], key_offset = offset + sizeof(struct page_node);
    if (offset % 2 != 0 || key_offset > pages->page_bytes)
        return NULL;
    const struct page_node *node = (const void *)((const uint8_t *)page + offset);
    return key_offset + node->key_bytes <= pages->page_bytes ? node : NULL;
}

static inline const struct page *
page_at(const struct lmdb_pages *pages, uint64_t number)
{
    return number <= pages->last ? (const void *)(pages->map + number * pages->page_bytes) : NULL;
}

static inline uint64_t
child_number_of(const struct page_node *node)
{
    return node->words[0] | (uint64_t)node->words[1] << 16 | (uint64_t)node->words[2] << 32;
}

/* Returns the child page at @index, or NULL if there is none. It does not touch the child. */
static inline const struct page *
child_at(const struct lmdb_pages *pages, const struct page *page, size_t index)
{
    const struct page_node *node = node_at(pages, page, index);
    if (!node || !(page->flags & PAGE_IS_BRANCH))
        return NULL;
    return page_at(pages, child_number_of(node));
}

static inline int
compare_node(const struct page_node *node, MDB_val key)
{
    bool is_longer = node->key_bytes > key.mv_size;
    size_t common = is_longer ? key.mv_size : node->key_bytes, at = 0;
    const uint8_t *other = key.mv_data;
    for (; at + 8 <= common; at += 8) {
        uint64_t a = wire_load(node->key + at, 8), b = wire_load(other + at, 8);
        if (a != b)
            return __builtin_bswap64(a) < __builtin_bswap64(b) ? -1 : 1;
    }
    int order = memcmp(node->key + at, other + at, common - at);
    return order ? order : is_longer - (node->key_bytes < key.mv_size);
}

/* Returns the index of the last node that is not above @key, or else 0. */
static inline size_t
index_of(const struct lmdb_pages *pages, const struct page *page, MDB_val key)
{
    size_t low = 0, high = node_count_of(pages, page);
    while (low + 1 < high) {
        size_t middle = (low + high) / 2;
        const struct page_node *node = node_at(pages, page, middle);
        if (!node || compare_node(node, key) > 0)
            high = middle;
        else
            low = middle;
    }
    return low;
}

#endif
