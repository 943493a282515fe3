/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PAGE_H
#define KV_PAGE_H

#include "kv/machine/keyspace/rows.h"
#include "kv/machine/types/tree.h"

/*
 * A page of a collection's tree is a sequence of entries, which is searched from its start:
 *
 *   varint key_bytes | varint value_bytes | key | value
 *
 * In a branch the value is u48 child page | u48 entries below it, and the key is a lower bound of
 * that child's keys. The key of a branch's first entry has no meaning.
 */

#define PAGE_LINK_BYTES (2 * ROW_ID_BYTES)

/* page_get_varint - from offset *@at, which it advances. false: it is cut off or too long. */
static inline __attribute__((always_inline)) bool
page_get_varint(struct kv_arg page, size_t *at, size_t *out_value)
{
    size_t value = 0;
    for (unsigned shift = 0; *at < page.count && shift < 35; shift += 7) {
        uint8_t byte = page.data[(*at)++];
        value |= (size_t)(byte & 0x7f) << shift;
        if (byte < 0x80) {
            *out_value = value;
            return true;
        }
    }
    return false;
}

static inline void
page_put_varint(struct tree_buffer *out, size_t value)
{
    for (; value >= 0x80; value >>= 7)
        *tree_buffer_space(out, 1) = (uint8_t)(value | 0x80);
    *tree_buffer_space(out, 1) = (uint8_t)value;
}

/* page_read - the entry at offset @at. Returns the offset after it; 0 if there is no intact one. */
static inline __attribute__((always_inline)) size_t
page_read(struct kv_arg page, size_t at, struct tree_entry *out)
{
    size_t key_bytes, value_bytes;
    if (at + 2 > page.count)
        return 0;
    if (__builtin_expect((page.data[at] | page.data[at + 1]) < 0x80, 1)) {
        key_bytes = page.data[at];
        value_bytes = page.data[at + 1];
        at += 2;
    } else if (!page_get_varint(page, &at, &key_bytes) ||
               !page_get_varint(page, &at, &value_bytes)) {
        return 0;
    }
    size_t end = at + key_bytes + value_bytes;
    if (end > page.count)
        return 0;
    out->key = (struct kv_arg){page.data + at, key_bytes};
    out->value = (struct kv_arg){page.data + at + key_bytes, value_bytes};
    return end;
}

/* page_read_link - as page_read, in a branch. */
static inline __attribute__((always_inline)) size_t
page_read_link(struct kv_arg page, size_t at, struct tree_entry *out)
{
    size_t end = page_read(page, at, out);
    return end && out->value.count == PAGE_LINK_BYTES ? end : 0;
}

static inline uint64_t
page_link_child(const struct tree_entry *link)
{
    return wire_load(link->value.data, 8) & ((UINT64_C(1) << 48) - 1);
}

static inline uint64_t
page_link_count(const struct tree_entry *link)
{
    return wire_load(link->value.data + PAGE_LINK_BYTES - 8, 8) >> 16;
}

static inline void
page_put_entry(struct tree_buffer *out, struct kv_arg key, struct kv_arg value)
{
    page_put_varint(out, key.count);
    page_put_varint(out, value.count);
    tree_buffer_put(out, key.data, key.count);
    tree_buffer_put(out, value.data, value.count);
}

static inline void
page_row_key(uint8_t to[ROW_PAGE_KEY_BYTES], uint64_t id, uint64_t number)
{
    /* Two words that overlap, which is how the table reads them. */
    kv_store_big_endian(to, (uint64_t)ROW_PAGE << 56 | id << 16 >> 8 | (uint8_t)(number >> 40), 8);
    kv_store_big_endian(to + ROW_PAGE_KEY_BYTES - 8, id << 48 | number << 16 >> 16, 8);
}

static inline struct kv_arg
page_view(struct bytes page)
{
    return (struct kv_arg){page.data, page.count};
}

#define TREE_PATHS_MAX 16u
#define TREE_PATH_HEIGHT_MAX 8u

/* The offset of a key's link in each branch. It holds until a page is split, merged or dropped. */
struct tree_path {
    size_t at[TREE_PATH_HEIGHT_MAX];
};

/* kv_tree_find_paths - search for up to TREE_PATHS_MAX keys level by level, so that their cache
 * misses overlap. false: that would gain nothing, or the tree is damaged. */
bool kv_tree_find_paths(struct kv_object *object, const struct kv_arg *keys, size_t count,
                        struct tree_path *out_paths);
/* kv_tree_follow_to_write - as kv_tree_seek_to_write, given the key's path. */
bool kv_tree_follow_to_write(struct tree_cursor *cursor, struct kv_object *object,
                             struct kv_arg key, const struct tree_path *path);
/* kv_tree_delete_each - kv_tree_delete for up to TREE_PATHS_MAX keys, in their order. */
void kv_tree_delete_each(struct kv_object *object, const struct kv_arg *keys, size_t count);

/* kv_page_load - false: the keyspace has failed. **Ownership**: bytes_unref. */
bool kv_page_load(struct kv_object *object, uint64_t number, struct bytes *out_page);
/* kv_tree_at_leaf - open a cursor at the start of the leaf that has the entry @rank. */
void kv_tree_at_leaf(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank);
/* kv_tree_hold - turn a cursor that was opened to write into an ordinary one, with its rank. false:
 * the keyspace has failed, and the cursor is closed. */
bool kv_tree_hold(struct tree_cursor *cursor);
/* kv_object_writable_root - the root of a collection with pages, for a change that keeps its
 * length. NULL: the keyspace has failed. */
uint8_t *kv_object_writable_root(struct kv_object *object);
/* kv_tree_count - the entries in a collection's value, without opening it; 0 if it is malformed. */
uint64_t kv_tree_count(const struct keyspace_entry *entry);
/* kv_page_discard_all - turn all pages of the collection @id into garbage. */
void kv_page_discard_all(struct keyspace *keys, uint64_t id);

#endif
