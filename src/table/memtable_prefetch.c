/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Prefetches for several lookups at once. A lookup misses the processor's caches first at the leaf
 * and then at the record. The misses of different keys are independent, so each step is made for
 * all keys before the next step, and the misses overlap.
 */
#include "base/amount.h"
#include "table/memtable.h"
#include "table/node_search.h"

#define AHEAD_COUNT 3u
/* The most bytes to prefetch of each value, which covers one page of a collection. */
#define VALUE_BYTES_MAX 1024u

static void
prefetch_some(struct memtable *table, const struct bytes *keys, size_t count)
{
    const struct node *nodes[MEMTABLE_TOGETHER_MAX];
    struct node_key wanted[MEMTABLE_TOGETHER_MAX];
    struct memtable_hint paths[MEMTABLE_TOGETHER_MAX] = {0};
    size_t at[MEMTABLE_TOGETHER_MAX];
    bool equal[MEMTABLE_TOGETHER_MAX];
    size_t depth = 0;
    skein_assert(count > 0);
    for (size_t i = 0; i < count; i++) {
        nodes[i] = table->root;
        wanted[i] = node_key_of(keys[i].data, keys[i].count);
    }
    /* Testing the first node is enough, because all leaves are equally deep. */
    for (; !nodes[0]->is_leaf; depth++) {
        for (size_t i = 0; i < count; i++) {
            at[i] = node_child_of(nodes[i], &wanted[i]);
            __builtin_prefetch(&node_children(nodes[i])[at[i]]);
        }
        for (size_t i = 0; i < count; i++) {
            if (depth < HINT_DEPTH_MAX)
                paths[i].at[depth] = (uint8_t)at[i];
            nodes[i] = node_children(nodes[i])[at[i]];
            node_prefetch(nodes[i]);
        }
    }
    for (size_t i = 0; i < count; i++) {
        /* Prefetch a later leaf again, because the processor drops some prefetches of a burst. */
        if (i + AHEAD_COUNT < count)
            node_prefetch(nodes[i + AHEAD_COUNT]);
        at[i] = node_search_heads(nodes[i], 0, &wanted[i], &equal[i]);
        if (equal[i])
            __builtin_prefetch(node_records(nodes[i]) + at[i]);
        else
            /* The key is absent, so prefetch the entries that inserting it would shift. */
            mem_prefetch(node_records(nodes[i]) + at[i],
                         (nodes[i]->count - at[i] + 1) * sizeof(struct record *));
    }
    /* Store hints, so that the real lookup need not search the branches again, nor the leaf if the
     * key is present. */
    for (size_t i = 0; i < count; i++) {
        if (equal[i])
            record_prefetch(node_records(nodes[i])[at[i]]);
        if (depth < HINT_DEPTH_MAX) {
            paths[i].at[depth] = equal[i] ? (uint8_t)at[i] : HINT_ABSENT;
            memtable_suggest(table, keys[i].data, keys[i].count, paths[i]);
        }
    }
    for (size_t i = 0; i < count; i++) {
        const struct record *record = equal[i] ? node_records(nodes[i])[at[i]] : NULL;
        if (record && !record_is_packed(record)) {
            struct bytes value = record_large_value(record);
            mem_prefetch(value.data, value.count < VALUE_BYTES_MAX ? value.count : VALUE_BYTES_MAX);
        }
    }
}

void
memtable_prefetch(struct table *base, const struct bytes *keys, size_t key_count)
{
    struct memtable *table = BASE_CONTAINER_OF(base, struct memtable, base);
    /* Skip a last single key, whose misses would have nothing to overlap with. */
    for (size_t i = 0; i + 1 < key_count; i += MEMTABLE_TOGETHER_MAX) {
        size_t count = amount_min(key_count - i, MEMTABLE_TOGETHER_MAX);
        if (!memtable_is_page(table, keys[i].data, keys[i].count) ||
            !memtable_has_one_version(table) || !memtable_prefetch_pages(table, keys + i, count))
            prefetch_some(table, keys + i, count);
    }
}
