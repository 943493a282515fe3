/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TABLE_NODE_SEARCH_H
#define TABLE_NODE_SEARCH_H

#include "base/wire.h"
#include "table/node.h"

/* The search within a node, inline for the descents that every lookup makes. */

#define NODE_INLINE static inline __attribute__((always_inline))

/* A key whose first bytes are in the form of a node's prefix, so that a descent loads them once. */
struct node_key {
    const uint8_t *data;
    size_t bytes;
    uint64_t words[NODE_PREFIX_MAX / 8];
};

/* node_word_at - the eight bytes from @at on as a big-endian number, padded with zeros. */
NODE_INLINE uint64_t
node_word_at(const uint8_t *key, size_t key_bytes, size_t at)
{
    if (__builtin_expect(at + 8 <= key_bytes, 1))
        return __builtin_bswap64(wire_load(key + at, 8));
    if (at >= key_bytes)
        return 0;
    if (key_bytes >= 8)
        return __builtin_bswap64(wire_load(key + key_bytes - 8, 8)) << 8 * (at + 8 - key_bytes);
    uint64_t word = 0;
    for (size_t i = at; i < key_bytes; i++)
        word |= (uint64_t)key[i] << (56 - 8 * (i - at));
    return word;
}

NODE_INLINE uint32_t
node_head_of(const uint8_t *key, size_t key_bytes, size_t prefix_bytes)
{
    return (uint32_t)(node_word_at(key, key_bytes, prefix_bytes) >> 32);
}

NODE_INLINE struct node_key
node_key_of(const uint8_t *key, size_t bytes)
{
    _Static_assert(NODE_PREFIX_MAX == 24, "a prefix has three words");
    return (struct node_key){
        key,
        bytes,
        {node_word_at(key, bytes, 0), node_word_at(key, bytes, 8), node_word_at(key, bytes, 16)}};
}

/* node_compare_prefix - the order of @key, padded with zeros, and the node's prefix. */
NODE_INLINE int
node_compare_prefix(const struct node *node, const struct node_key *key)
{
    /* The word that begins n bytes after the third one has its n highest bytes set. */
    static const uint64_t masks[] = {0, 0, 0, UINT64_MAX, UINT64_MAX, UINT64_MAX};
    const uint8_t *mask = (const uint8_t *)(masks + 2) + node->prefix_bytes;
    if ((key->words[0] ^ node->prefix[0]) & wire_load(mask, 8))
        return key->words[0] < node->prefix[0] ? -1 : 1;
    if ((key->words[1] ^ node->prefix[1]) & wire_load(mask - 8, 8))
        return key->words[1] < node->prefix[1] ? -1 : 1;
    if ((key->words[2] ^ node->prefix[2]) & wire_load(mask - 16, 8))
        return key->words[2] < node->prefix[2] ? -1 : 1;
    return 0;
}

/* node_count_below - the number of the @count sorted heads that are below @head. No branch depends
 * on a head, since it would be guessed wrong every other time. Each step waits for the one before,
 * so the steps divide by four. */
NODE_INLINE size_t
node_count_below(const uint32_t *heads, size_t count, uint32_t head)
{
    _Static_assert(NODE_MAX <= 64, "the first step leaves 32 heads");
#define BELOW(offset) (size_t)(heads[at + (offset)] < head)
    size_t at = 0;
    if (count >= 32) {
        at = (count - 32) & -BELOW(31);
        at += 8 * (BELOW(7) + BELOW(15) + BELOW(23));
    } else if (count >= 16) {
        at = (count - 16) & -BELOW(15);
        at += 8 * BELOW(7);
    } else if (count >= 8) {
        at = (count - 8) & -BELOW(7);
    } else {
        for (size_t i = 0; i < count; i++)
            at += heads[i] < head;
        return at;
    }
    at += 2 * (BELOW(1) + BELOW(3) + BELOW(5));
    return at + BELOW(0) + BELOW(1);
#undef BELOW
}

/* node_search_heads - like node_search, but compare only the heads, without reading any record.
 * @out_equal says whether the head at the result equals the key's head, in which case the full key
 * there may still be below @key. */
NODE_INLINE size_t
node_search_heads(const struct node *node, size_t first, const struct node_key *key,
                  bool *out_equal)
{
    *out_equal = false;
    if (node->count <= first)
        return first;
    int order = node_compare_prefix(node, key);
    if (order)
        return order < 0 ? first : node->count;
    uint32_t head = node_head_of(key->data, key->bytes, node->prefix_bytes);
    size_t at = first + node_count_below(node->heads + first, node->count - first, head);
    *out_equal = at < node->count && node->heads[at] == head;
    return at;
}

/* node_child_among_equal_heads - the child of @key, whose head equals the head at @at. */
size_t node_child_among_equal_heads(const struct node *branch, size_t at, const uint8_t *key,
                                    size_t key_bytes);

/* node_child_of - like node_child_index. */
NODE_INLINE size_t
node_child_of(const struct node *branch, const struct node_key *key)
{
    bool equal;
    size_t at = node_search_heads(branch, 1, key, &equal);
    return equal ? node_child_among_equal_heads(branch, at, key->data, key->bytes) : at - 1;
}

#endif
