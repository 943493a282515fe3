/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looking up a key. A large table remembers the positions that recent lookups took on each level,
 * because a write usually follows a read of its key, and the upper pages of a collection are used
 * all the time. A hint counts only if it leads to the key, or to a leaf with keys on both sides of
 * it, so no change has to invalidate it.
 */
#include "base/wire.h"
#include "store/memtable.h"

#define PAGE_BYTES 896u /* most are shorter */
#define HINT_BITS 12
#define HINTED_KEY_COUNT_MIN 1024
#define HINTED_BYTES_MIN (256u << 10)

static inline struct memtable_hint *
hint_of(const struct memtable *table, const uint8_t *key, size_t key_bytes, uint16_t *out_tag)
{
    uint64_t first = key_bytes, last = 0;
    if (key_bytes >= 8) {
        first = wire_load(key, 8);
        last = wire_load(key + key_bytes - 8, 8);
    }
    uint64_t hash = (first * UINT64_C(0x9e3779b97f4a7c15)) ^ __builtin_bswap64(last);
    hash *= UINT64_C(0x9e3779b97f4a7c15);
    *out_tag = (uint16_t)(hash >> 32);
    return &table->hints[hash >> (64 - HINT_BITS)];
}

static inline bool
has_key(const struct record *record, const uint8_t *key, size_t key_bytes)
{
    const uint8_t *own = record_key(record);
    if (record_key_bytes(record) != key_bytes)
        return false;
    if (key_bytes < 8 || key_bytes > 32)
        return key_bytes == 0 || memcmp(own, key, key_bytes) == 0;
    for (size_t at = 0; at + 8 < key_bytes; at += 8)
        if (wire_load(own + at, 8) != wire_load(key + at, 8))
            return false;
    return wire_load(own + key_bytes - 8, 8) == wire_load(key + key_bytes - 8, 8);
}

/* The key is a cache miss, which the value need not wait for. */
static inline __attribute__((always_inline)) void
prefetch_page(const struct record *record)
{
#pragma GCC unroll 16
    for (size_t at = MEM_LINE_BYTES; at <= PAGE_BYTES; at += MEM_LINE_BYTES)
        __builtin_prefetch((const uint8_t *)record + at);
}

static inline bool
follow(struct memtable *table, struct memtable_hint *hint, const uint8_t *key, size_t key_bytes,
       bool is_page, struct memtable_place *out_place)
{
    struct node **slot = &table->root, *node = *slot;
    uint8_t *at = hint->at;
    uint32_t refs = node->refs;
    for (; !node->is_leaf; at++) {
        if (*at >= node->count || at == hint->at + HINT_DEPTH_MAX - 1)
            return false;
        slot = &node_children(node)[*at];
        node = *slot;
        refs |= node->refs;
    }
    out_place->leaf = slot;
    out_place->is_owned = refs == 1;
    if (is_page && *at < node->count)
        prefetch_page(node_records(node)[*at]);
    if (*at < node->count && has_key(node_records(node)[*at], key, key_bytes)) {
        out_place->at = *at;
        out_place->found = true;
        return true;
    }
    out_place->at = node_search(node, 0, key, key_bytes, &out_place->found);
    if (out_place->found)
        *at = (uint8_t)out_place->at;
    return out_place->found || (out_place->at > 0 && out_place->at < node->count);
}

static bool
has_hints(struct memtable *table)
{
    if (!table->hints &&
        (table->key_count >= HINTED_KEY_COUNT_MIN || table->data_bytes >= HINTED_BYTES_MIN))
        table->hints = mem_zalloc(sizeof(*table->hints) << HINT_BITS);
    return table->hints;
}

void
memtable_suggest(struct memtable *table, const void *key, size_t key_bytes,
                 struct memtable_hint path)
{
    if (!has_hints(table))
        return;
    struct memtable_hint *hint = hint_of(table, key, key_bytes, &path.tag);
    *hint = path;
}

static __attribute__((noinline)) struct record *
search(struct memtable *table, const void *key, size_t key_bytes, bool is_page,
       struct memtable_place *out_place)
{
    struct memtable_hint taken = {0};
    struct node **slot = &table->root, *node = *slot;
    uint32_t refs = node->refs;
    size_t depth = 0;
    for (; !node->is_leaf; depth++) {
        size_t at = node_child_index(node, key, key_bytes);
        if (depth < HINT_DEPTH_MAX)
            taken.at[depth] = (uint8_t)at;
        slot = &node_children(node)[at];
        node = *slot;
        /* A leaf's header, heads and records would be three misses in a row. */
#pragma GCC unroll 16
        for (size_t offset = MEM_LINE_BYTES; offset < NODE_LEAF_BYTES_MAX; offset += MEM_LINE_BYTES)
            __builtin_prefetch((const uint8_t *)node + offset);
        refs |= node->refs;
    }
    out_place->leaf = slot;
    out_place->is_owned = refs == 1;
    out_place->at = node_search_heads(node, key, key_bytes, &out_place->found);
    if (out_place->found) {
        const struct record *record = node_records(node)[out_place->at];
        if (is_page)
            prefetch_page(record);
        if (!has_key(record, key, key_bytes))
            out_place->at = node_search(node, 0, key, key_bytes, &out_place->found);
    }
    if (depth < HINT_DEPTH_MAX) {
        taken.at[depth] = out_place->found ? (uint8_t)out_place->at : HINT_ABSENT;
        memtable_suggest(table, key, key_bytes, taken);
    }
    return out_place->found ? node_records(node)[out_place->at] : NULL;
}

struct record *
memtable_find(struct memtable *table, const void *key, size_t key_bytes, bool is_page,
              struct memtable_place *out_place)
{
    if (table->hints) {
        uint16_t tag;
        struct memtable_hint *hint = hint_of(table, key, key_bytes, &tag);
        if (hint->tag == tag && follow(table, hint, key, key_bytes, is_page, out_place))
            return out_place->found ? node_records(*out_place->leaf)[out_place->at] : NULL;
    }
    return search(table, key, key_bytes, is_page, out_place);
}
