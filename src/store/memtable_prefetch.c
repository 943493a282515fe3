/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A look-up misses the caches at the leaf and at the record, one miss after the other. For many
 * keys the misses of one step do not depend on each other: each step is made for all keys before
 * the next, so that they overlap.
 */
#include "store/memtable.h"

/* So many keys keep the memory busy and stay in the first cache. */
#define TOGETHER_MAX 16u

/* What a search of the node reads. */
static void
prefetch_node(const struct node *node)
{
    mem_prefetch(node, offsetof(struct node, records));
}

static void
prefetch_some(struct memtable *table, const struct bytes *keys, size_t count)
{
    const struct node *nodes[TOGETHER_MAX];
    struct memtable_hint paths[TOGETHER_MAX] = {0};
    uint16_t at[TOGETHER_MAX];
    bool equal[TOGETHER_MAX];
    size_t depth = 0;
    skein_assert(count > 0);
    for (size_t i = 0; i < count; i++)
        nodes[i] = table->root;
    /* All leaves are equally deep. */
    for (; !nodes[0]->is_leaf; depth++) {
        for (size_t i = 0; i < count; i++) {
            at[i] = node_child_index(nodes[i], keys[i].data, keys[i].count);
            __builtin_prefetch(&nodes[i]->children[at[i]]);
        }
        for (size_t i = 0; i < count; i++) {
            if (depth < HINT_DEPTH_MAX)
                paths[i].at[depth] = (uint8_t)at[i];
            nodes[i] = nodes[i]->children[at[i]];
            prefetch_node(nodes[i]);
        }
    }
    for (size_t i = 0; i < count; i++) {
        at[i] = node_search_heads(nodes[i], 0, keys[i].data, keys[i].count, &equal[i]);
        __builtin_prefetch(&nodes[i]->records[at[i] < NODE_MAX ? at[i] : 0]);
    }
    /* A key that is absent needs no record, and the others need not be searched for again. */
    for (size_t i = 0; i < count; i++) {
        if (!equal[i])
            continue;
        record_prefetch(nodes[i]->records[at[i]]);
        if (depth < HINT_DEPTH_MAX) {
            paths[i].at[depth] = (uint8_t)at[i];
            memtable_suggest(table, keys[i].data, keys[i].count, paths[i]);
        }
    }
}

void
memtable_prefetch(struct store_table *base, const struct bytes *keys, size_t key_count)
{
    struct memtable *table = BASE_CONTAINER_OF(base, struct memtable, base);
    /* One alone has nothing to overlap with. */
    for (size_t i = 0; i + 1 < key_count; i += TOGETHER_MAX) {
        size_t left = key_count - i;
        prefetch_some(table, keys + i, left < TOGETHER_MAX ? left : TOGETHER_MAX);
    }
}
