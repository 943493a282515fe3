/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TREE_H
#define KV_TREE_H

#include "base/copy.h"
#include "kv/machine/keyspace/keyspace.h"

/*
 * A collection of any type is one counted B+tree of (key, value) entries, which can be found by key
 * or by rank in O(log n). The root is part of the collection's value, so a small collection is one
 * row. Other pages are rows of their own (docs/design/store.md).
 *
 *     struct kv_object list;
 *     if (kv_object_open(&list, keys, key, KV_LIST)) {
 *         kv_list_push(&list, KV_RIGHT, element);
 *         kv_object_close(&list);                    writes the key, or deletes it if empty
 *     }
 *
 * After a failure of the keyspace, reads find nothing and writes do nothing.
 */

/* A page splits above this size, unless it holds a single large entry. */
#define TREE_PAGE_BYTES 1024u
/* A branch splits into parts of at least two children, so this height needs 2^40 leaves. */
#define TREE_HEIGHT_MAX 40u

/* How a type lays out its entries (object.h). These numbers are stored. */
enum kv_encoding {
    KV_PAGED,    /* the tree grows freely */
    KV_FLAT,     /* the root never splits, and its entries may be in any order */
    KV_INTEGERS, /* as KV_FLAT: a set of integers in numeric order */
};

/* A buffer that usually needs no allocation. It must not be copied or moved. */
struct tree_buffer {
    uint8_t *data;
    size_t count, capacity;
    uint8_t small[TREE_PAGE_BYTES + 256];
};

/* An open collection. It must not be copied or moved, and a key is open for writing only once. */
struct kv_object {
    struct keyspace *keys;
    struct kv_arg key; /* borrowed */
    uint8_t db;
    struct keyspace_entry stored; /* type KV_NONE if the key was absent */
    enum kv_type type;
    enum kv_encoding encoding;
    uint64_t expiry_ms; /* may be set along with `changed` */
    bool changed;
    uint8_t height;                           /* levels below the root */
    uint64_t count;                           /* entries */
    uint64_t id;                              /* of its pages, if height > 0 */
    uint64_t page_count;                      /* pages numbered so far */
    uint64_t expiring_count, first_expiry_ms; /* of a hash's fields (fields.h) */
    struct kv_arg root;                       /* in `stored`, `row` or `buffer` */
    struct kv_arg meta; /* a stream's own fields, borrowed until the object is closed */
    uint8_t
        *row; /* the key's row in the table, once it is changed in place; replaces `stored.held` */
    struct tree_buffer buffer;
};

struct tree_entry {
    struct kv_arg key, value;
};

/* A position between two entries, with the path to it. Any change to the object invalidates it. */
struct tree_cursor {
    struct kv_object *object;
    uint64_t rank; /* entries before the position */
    uint8_t depth; /* levels in use; the last one is the leaf */
    bool to_write;
    struct tree_level {
        struct bytes page;
        uint64_t number;
        size_t at;           /* the offset of the entry that leads down, or of the position */
        uint8_t *in_place;   /* set if `page` is the table's own memory, without a reference */
        size_t found_at;     /* where kv_tree_seek_near last stopped in this page */
        uint64_t found_rank; /* the entries in or below this page before that */
    } levels[TREE_HEIGHT_MAX + 1];
};

/* ---- objects (tree_object.c) ---- */

/* kv_object_open - open @key of the current database; an absent key gives an empty collection.
 * false: the key holds another type, and there is nothing to close. */
bool kv_object_open(struct kv_object *object, struct keyspace *keys, struct kv_arg key,
                    enum kv_type type);
/* kv_object_create - an empty collection that replaces whatever @key holds once it is closed. If
 * it is still empty then, and no stream, the key is left as it is. */
void kv_object_create(struct kv_object *object, struct keyspace *keys, struct kv_arg key,
                      enum kv_type type);
/* kv_object_close - write the changes. A collection that became empty is deleted, with the event
 * "del", unless it is a stream. */
void kv_object_close(struct kv_object *object);
/* kv_object_close_with - the same, and report the event if there were changes. */
void kv_object_close_with(struct kv_object *object, char kind, const char *event);
/* kv_object_abandon - close an object from kv_object_create without storing it. */
void kv_object_abandon(struct kv_object *object);
/* kv_object_copy - store a copy of @from, with its expiry, as @key of the current database. */
void kv_object_copy(struct kv_object *from, struct kv_arg key);
/* kv_object_bytes - an estimate of the memory that its pages take, from a sample. */
uint64_t kv_object_bytes(struct kv_object *object);
/* kv_object_measure - the same from all pages and the root, so that no large element is missed. */
uint64_t kv_object_measure(struct kv_object *object);

/* kv_tree_discard - turn the pages of a value, if it has any, into garbage. */
void kv_tree_discard(struct keyspace *keys, const struct keyspace_entry *entry);
/* kv_tree_id - the number that the pages of a well-formed value have; 0 if it has none. */
uint64_t kv_tree_id(enum kv_type type, struct kv_arg value);
void kv_tree_set_id(uint8_t *value, uint64_t id);
/* Are a collection's value and a page well formed? */
bool kv_tree_root_ok(const struct keyspace_entry *entry);
bool kv_tree_page_ok(struct kv_arg page);

/* ---- reading (tree_read.c) ---- */

/* kv_tree_compare - the order of keys: by bytes, and then by length. */
int kv_tree_compare(struct kv_arg a, struct kv_arg b);
/* kv_tree_at - open a cursor before the entry @rank, which is at most the count. */
void kv_tree_at(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank);
/* kv_tree_seek - open a cursor before the first entry that is not below @key. Returns whether that
 * entry has @key, and then sets @out_value, if given. */
bool kv_tree_seek(struct tree_cursor *cursor, struct kv_object *object, struct kv_arg key,
                  struct kv_arg *out_value);
/* kv_tree_seek_near - as kv_tree_seek, with a cursor that is open for reading or that comes from
 * kv_tree_prepare. It keeps the pages that both paths share, and is quickest for ascending keys. */
bool kv_tree_seek_near(struct tree_cursor *cursor, struct kv_arg key, struct kv_arg *out_value);
/* kv_tree_prepare - a cursor without a position, which reads nothing yet. */
void kv_tree_prepare(struct tree_cursor *cursor, struct kv_object *object);
/* As kv_tree_at and kv_tree_seek, for a change that follows at once and can then be made in place.
 * The keyspace must not be written while such a cursor is open, and it cannot step. The second does
 * not count the rank. */
void kv_tree_at_to_write(struct tree_cursor *cursor, struct kv_object *object, uint64_t rank);
bool kv_tree_seek_to_write(struct tree_cursor *cursor, struct kv_object *object, struct kv_arg key,
                           struct kv_arg *out_value);
/* kv_tree_search - open a cursor before the first entry of a root without pages whose key, from
 * byte @skip on, is @wanted; or at the end. Returns whether there is one. */
bool kv_tree_search(struct tree_cursor *cursor, struct kv_object *object, size_t skip,
                    struct kv_arg wanted, struct tree_entry *out_entry);
/* kv_tree_rank - the number of entries below @key. */
uint64_t kv_tree_rank(struct kv_object *object, struct kv_arg key);
/* Step over the next or the previous entry, which stays valid until the cursor is used again. */
bool kv_tree_next(struct tree_cursor *cursor, struct tree_entry *out_entry);
bool kv_tree_previous(struct tree_cursor *cursor, struct tree_entry *out_entry);
void kv_tree_close(struct tree_cursor *cursor);

/* ---- writing (tree_write.c): each of these closes its cursor ---- */

/* kv_tree_insert - add an entry at the cursor. Trees that are searched by key need kv_tree_seek's
 * position. */
void kv_tree_insert(struct tree_cursor *cursor, struct kv_arg key, struct kv_arg value);
/* Replace the value of the entry after the cursor, or remove that entry. The cursor is as it was
 * opened. */
void kv_tree_replace(struct tree_cursor *cursor, struct kv_arg value);
void kv_tree_remove(struct tree_cursor *cursor);
/* kv_tree_remove_range - remove @count entries from @rank on, a page at a time. */
void kv_tree_remove_range(struct kv_object *object, uint64_t rank, uint64_t count);
/* kv_tree_put - insert or replace by key. Returns whether the key is new. */
bool kv_tree_put(struct kv_object *object, struct kv_arg key, struct kv_arg value);
/* kv_tree_delete - remove by key. Returns whether the key existed. */
bool kv_tree_delete(struct kv_object *object, struct kv_arg key);

/* ---- buffers ---- */

static inline void
tree_buffer_init(struct tree_buffer *buffer)
{
    buffer->data = buffer->small;
    buffer->count = 0;
    buffer->capacity = sizeof(buffer->small);
}

static inline void
tree_buffer_deinit(struct tree_buffer *buffer)
{
    if (buffer->data != buffer->small)
        mem_free(buffer->data);
    tree_buffer_init(buffer);
}

void tree_buffer_grow(struct tree_buffer *buffer, size_t count);

static inline uint8_t *
tree_buffer_space(struct tree_buffer *buffer, size_t count)
{
    if (buffer->capacity - buffer->count < count)
        tree_buffer_grow(buffer, count);
    buffer->count += count;
    return buffer->data + buffer->count - count;
}

static inline void
tree_buffer_put(struct tree_buffer *buffer, const void *data, size_t count)
{
    mem_copy(tree_buffer_space(buffer, count), data, count);
}

static inline struct kv_arg
tree_buffer_view(const struct tree_buffer *buffer)
{
    return (struct kv_arg){buffer->data, buffer->count};
}

#endif
