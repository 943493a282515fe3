/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_HASH_TABLE_H
#define BASE_HASH_TABLE_H

#include <stdint.h>

#include "base/list.h"

/*
 * An intrusive hash table, which finds objects by a 64-bit key that several of them may share. Each
 * object contains its link, which starts zeroed, and its key, which must not change while the
 * object is in the table. An object with a longer name uses the name's hash_bytes as its key, and
 * the caller compares the names of the objects that it finds.
 *
 * Zeroed memory is an empty table, but only one from HASH_TABLE_OF can be added to.
 */
struct hash_table {
    struct skein_list *buckets;
    size_t bucket_count, count;
    uint32_t link_offset, key_offset;
    uint64_t seed; /* must be secret if a peer could choose keys that collide */
};

/* HASH_TABLE_OF - an empty table of objects of @type, whose member @key is a uint64_t. */
#define HASH_TABLE_OF(type, link, key, secret) \
    ((struct hash_table){                      \
        .link_offset = offsetof(type, link), .key_offset = offsetof(type, key), .seed = (secret)})

/* hash_table_deinit - free the buckets, but not the objects. The table is then empty. */
void hash_table_deinit(struct hash_table *table);
void hash_table_add(struct hash_table *table, void *object);

/* hash_table_remove - remove @object if it is in the table. */
void hash_table_remove(struct hash_table *table, void *object);

/* hash_table_find - the next object with @key in the order of adding, or NULL. @after is the
 * previous result, or NULL to start. */
void *hash_table_find(const struct hash_table *table, uint64_t key, void *after);

/* hash_table_next - like hash_table_find for all objects, in no particular order. */
void *hash_table_next(const struct hash_table *table, void *after);

/* The body may remove or free `object`, but must not otherwise change the table. */
#define hash_table_for_each(type, object, table)                      \
    for (type *object = hash_table_next(table, NULL), *object##_next; \
         object && (object##_next = hash_table_next(table, object), true); object = object##_next)

/* hash_bytes - a key for @count bytes, which depends on @seed. */
uint64_t hash_bytes(uint64_t seed, const void *data, size_t count);

#endif
