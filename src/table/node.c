/* SPDX-License-Identifier: Apache-2.0 */
#include "table/node.h"

#include "table/node_search.h"

static size_t
node_bytes(bool is_leaf, size_t capacity)
{
    return sizeof(struct node) + capacity * (sizeof(uint32_t) + sizeof(struct record *) +
                                             (is_leaf ? 0 : sizeof(struct node *)));
}

struct node *
node_new(struct heap *heap, bool is_leaf, size_t count)
{
    size_t capacity = is_leaf ? (count + NODE_STEP - 1) / NODE_STEP * NODE_STEP : NODE_MAX;
    skein_assert(count <= capacity && capacity <= NODE_MAX);
    struct node *node = heap_alloc(heap, HEAP_NODE, node_bytes(is_leaf, capacity));
    *node = (struct node){.refs = 1, .capacity = (uint8_t)capacity, .is_leaf = is_leaf};
    return node;
}

size_t
node_memory_bytes(const struct node *node)
{
    return node_bytes(node->is_leaf, node->capacity);
}

struct node *
node_copy(struct heap *heap, const struct node *node, size_t count)
{
    struct node *copy = node_new(heap, node->is_leaf, count);
    skein_assert(node->count <= copy->capacity);
    copy->count = node->count;
    copy->prefix_bytes = node->prefix_bytes;
    memcpy(copy->prefix, node->prefix, sizeof(node->prefix));
    mem_copy(copy->heads, node->heads, node->count * sizeof(node->heads[0]));
    mem_copy(node_records(copy), node_records(node), node->count * sizeof(struct record *));
    if (!node->is_leaf)
        mem_copy(node_children(copy), node_children(node), node->count * sizeof(struct node *));
    return copy;
}

static int
compare(const uint8_t *a, size_t a_bytes, const uint8_t *b, size_t b_bytes)
{
    size_t common = a_bytes < b_bytes ? a_bytes : b_bytes;
    int order = common ? memcmp(a, b, common) : 0;
    if (order)
        return order;
    return a_bytes < b_bytes ? -1 : a_bytes > b_bytes;
}

static size_t
common_prefix(const struct record *a, const struct record *b)
{
    const uint8_t *a_key = record_key(a), *b_key = record_key(b);
    size_t a_bytes = record_key_bytes(a), b_bytes = record_key_bytes(b), i = 0;
    while (i < a_bytes && i < b_bytes && a_key[i] == b_key[i])
        i++;
    return i;
}

/* The entries from @low on whose heads equal the key's are compared in full. */
static size_t
search_equal_heads(const struct node *node, size_t low, const uint8_t *key, size_t key_bytes,
                   bool *out_found)
{
    uint32_t head = node->heads[low];
    size_t high = low + 1;
    if (node->heads[node->count - 1] == head)
        high = node->count;
    while (high < node->count && node->heads[high] == head)
        high++;
    while (low < high) {
        size_t middle = (low + high) / 2;
        const struct record *record = node_records(node)[middle];
        int order = compare(record_key(record), record_key_bytes(record), key, key_bytes);
        if (order == 0) {
            *out_found = true;
            return middle;
        }
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

size_t
node_search(const struct node *node, size_t first, const uint8_t *key, size_t key_bytes,
            bool *out_found)
{
    const struct node_key wanted = node_key_of(key, key_bytes);
    bool equal;
    size_t at = node_search_heads(node, first, &wanted, &equal);
    *out_found = false;
    return equal ? search_equal_heads(node, at, key, key_bytes, out_found) : at;
}

__attribute__((noinline)) size_t
node_child_among_equal_heads(const struct node *branch, size_t at, const uint8_t *key,
                             size_t key_bytes)
{
    bool found = false;
    at = search_equal_heads(branch, at, key, key_bytes, &found);
    return found ? at : at - 1;
}

size_t
node_child_index(const struct node *node, const uint8_t *key, size_t key_bytes)
{
    const struct node_key wanted = node_key_of(key, key_bytes);
    return node_child_of(node, &wanted);
}

static void
set_heads(struct node *node)
{
    for (size_t i = 0; i < node->count; i++) {
        const struct record *record = node_records(node)[i];
        node->heads[i] =
            record ? node_head_of(record_key(record), record_key_bytes(record), node->prefix_bytes)
                   : 0;
    }
}

/* The prefix becomes the first @count bytes of @record's key, or as many as a node keeps. */
static void
set_prefix(struct node *node, const struct record *record, size_t count)
{
    node->prefix_bytes = (uint8_t)(count < NODE_PREFIX_MAX ? count : NODE_PREFIX_MAX);
    for (size_t i = 0; i < BASE_COUNT_OF(node->prefix); i++)
        node->prefix[i] = node_word_at(record_key(record), record_key_bytes(record), 8 * i);
}

void
node_insert(struct node *node, size_t at, struct record *record, struct node *child)
{
    const uint8_t *key = record_key(record);
    size_t key_bytes = record_key_bytes(record), behind = node->count - at;
    const struct node_key added = node_key_of(key, key_bytes);
    struct record **records = node_records(node);
    skein_assert(node->count < node->capacity);
    skein_assert(at <= node->count);
    /* A prefix only shrinks until the node is split, so it begins as long as it can be. */
    if (node->count == (node->is_leaf ? 0 : 1)) {
        set_prefix(node, record, key_bytes);
    } else if (node_compare_prefix(node, &added) != 0) {
        do
            node->prefix_bytes--;
        while (node_compare_prefix(node, &added) != 0);
        set_heads(node);
    }
    memmove(node->heads + at + 1, node->heads + at, behind * sizeof(node->heads[0]));
    memmove(records + at + 1, records + at, behind * sizeof(struct record *));
    node->heads[at] = node_head_of(key, key_bytes, node->prefix_bytes);
    records[at] = record;
    if (!node->is_leaf) {
        struct node **children = node_children(node);
        memmove(children + at + 1, children + at, behind * sizeof(struct node *));
        children[at] = child;
    }
    node->count++;
}

void
node_erase(struct node *node, size_t at)
{
    skein_assert(at < node->count);
    size_t behind = node->count - at - 1;
    memmove(node->heads + at, node->heads + at + 1, behind * sizeof(node->heads[0]));
    memmove(node_records(node) + at, node_records(node) + at + 1, behind * sizeof(struct record *));
    if (!node->is_leaf)
        memmove(node_children(node) + at, node_children(node) + at + 1,
                behind * sizeof(struct node *));
    node->count--;
}

void
node_fill(struct node *node, struct record *const *records, struct node *const *children,
          size_t count)
{
    skein_assert(count <= node->capacity);
    /* Each record is a cache miss, and these overlap. */
    for (size_t i = 0; i < count; i++)
        __builtin_prefetch(records[i]);
    mem_copy(node_records(node), records, count * sizeof(struct record *));
    if (children)
        mem_copy(node_children(node), children, count * sizeof(struct node *));
    node->count = (uint8_t)count;
    node->prefix_bytes = 0;
    size_t first = node->is_leaf ? 0 : 1;
    if (count > first)
        set_prefix(node, records[first], common_prefix(records[first], records[count - 1]));
    set_heads(node);
}

size_t
node_separator_bytes(const struct record *left, const struct record *right)
{
    size_t common = common_prefix(left, right);
    skein_assert(common < record_key_bytes(right));
    return common + 1;
}
