/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Looking up a key. A large table remembers the positions that recent lookups took on each level,
 * because a write usually follows a read of its key, and the upper pages of a collection are used
 * all the time. A hint counts only if it leads to the key, so no change has to invalidate it.
 */
#include <string.h>

#include "base/mem.h"
#include "store/memtable.h"

#define HINT_BITS 12
#define HINTED_KEY_COUNT_MIN 1024

static struct memtable_hint *
hint_of(const struct memtable *table, const uint8_t *key, size_t key_bytes, uint16_t *out_tag)
{
    uint64_t first = key_bytes, last = 0;
    if (key_bytes >= 8) {
        memcpy(&first, key, 8);
        memcpy(&last, key + key_bytes - 8, 8);
    }
    uint64_t hash = (first * UINT64_C(0x9e3779b97f4a7c15)) ^ __builtin_bswap64(last);
    hash *= UINT64_C(0x9e3779b97f4a7c15);
    *out_tag = (uint16_t)(hash >> 32);
    return &table->hints[hash >> (64 - HINT_BITS)];
}

static struct node *
follow(const struct memtable *table, const struct memtable_hint *hint, const uint8_t *key,
       size_t key_bytes, bool must_own, uint16_t *out_at)
{
    struct node *node = table->root;
    for (size_t depth = 0; depth < HINT_DEPTH_MAX; depth++) {
        uint16_t at = hint->at[depth];
        if (at >= node->count || (must_own && node->refs > 1))
            return NULL;
        if (node->is_leaf) {
            const struct record *record = node->records[at];
            *out_at = at;
            return record->key_bytes == key_bytes && !memcmp(record_key(record), key, key_bytes)
                       ? node
                       : NULL;
        }
        node = node->children[at];
    }
    return NULL;
}

struct node *
memtable_find_owned(const struct memtable *table, const void *key, size_t key_bytes,
                    uint16_t *out_at)
{
    uint16_t tag;
    if (!table->hints || key_bytes == 0)
        return NULL;
    const struct memtable_hint *hint = hint_of(table, key, key_bytes, &tag);
    return hint->tag == tag ? follow(table, hint, key, key_bytes, true, out_at) : NULL;
}

static bool
has_hints(struct memtable *table)
{
    if (!table->hints && table->key_count >= HINTED_KEY_COUNT_MIN)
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

const struct record *
memtable_find(struct memtable *table, const void *key, size_t key_bytes)
{
    struct memtable_hint taken = {0}, *hint = NULL;
    const struct node *node;
    uint16_t at;
    bool found;
    if (has_hints(table) && key_bytes > 0) {
        hint = hint_of(table, key, key_bytes, &taken.tag);
        if (hint->tag == taken.tag && (node = follow(table, hint, key, key_bytes, false, &at)))
            return node->records[at];
    }
    node = table->root;
    for (size_t depth = 0;; depth++, node = node->children[at]) {
        at = node->is_leaf ? node_search(node, 0, key, key_bytes, &found)
                           : node_child_index(node, key, key_bytes);
        if (depth < HINT_DEPTH_MAX)
            taken.at[depth] = (uint8_t)at;
        if (node->is_leaf)
            break;
    }
    if (found && hint)
        *hint = taken;
    return found ? node->records[at] : NULL;
}
