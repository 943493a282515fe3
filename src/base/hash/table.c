/* SPDX-License-Identifier: Apache-2.0 */
#include "base/hash/table.h"

#include "base/mem.h"
#include "base/wire.h"

#define BUCKET_COUNT_MIN 4

static uint64_t
mix(uint64_t value)
{
    __uint128_t product = (__uint128_t)value * UINT64_C(0x9e3779b97f4a7c15);
    return (uint64_t)product ^ (uint64_t)(product >> 64);
}

uint64_t
hash_bytes(uint64_t seed, const void *data, size_t count)
{
    const uint8_t *at = data;
    uint64_t hash = seed ^ count;
    for (; count >= 8; count -= 8, at += 8)
        hash = mix(hash ^ wire_load(at, 8));
    return count > 0 ? mix(hash ^ wire_load(at, count)) : hash;
}

static struct skein_list *
link_of(const struct hash_table *table, void *object)
{
    return (struct skein_list *)((char *)object + table->link_offset);
}

static uint64_t
key_of(const struct hash_table *table, const struct skein_list *link)
{
    return *(const uint64_t *)((const char *)link - table->link_offset + table->key_offset);
}

static struct skein_list *
bucket_of(const struct hash_table *table, uint64_t key)
{
    return &table->buckets[mix(key ^ table->seed) & (table->bucket_count - 1)];
}

static void
grow(struct hash_table *table)
{
    skein_assert(table->link_offset != table->key_offset); /* it comes from HASH_TABLE_OF */
    struct hash_table old = *table;
    table->bucket_count = old.bucket_count ? 2 * old.bucket_count : BUCKET_COUNT_MIN;
    table->buckets = mem_alloc(table->bucket_count * sizeof(table->buckets[0]));
    for (size_t i = 0; i < table->bucket_count; i++)
        list_init(&table->buckets[i]);
    for (size_t i = 0; i < old.bucket_count; i++)
        for (struct skein_list *link; (link = list_pop_front(&old.buckets[i]));)
            list_push_back(bucket_of(table, key_of(table, link)), link);
    mem_free(old.buckets);
}

void
hash_table_deinit(struct hash_table *table)
{
    mem_free(table->buckets);
    table->buckets = NULL;
    table->bucket_count = table->count = 0;
}

void
hash_table_add(struct hash_table *table, void *object)
{
    struct skein_list *link = link_of(table, object);
    if (table->count++ == table->bucket_count)
        grow(table);
    list_push_back(bucket_of(table, key_of(table, link)), link);
}

void
hash_table_remove(struct hash_table *table, void *object)
{
    struct skein_list *link = link_of(table, object);
    table->count -= list_is_linked(link);
    list_remove(link);
}

void *
hash_table_find(const struct hash_table *table, uint64_t key, void *after)
{
    if (table->count == 0)
        return NULL;
    struct skein_list *bucket = bucket_of(table, key);
    struct skein_list *link = after ? link_of(table, after)->next : bucket->next;
    while (link != bucket && key_of(table, link) != key)
        link = link->next;
    return link != bucket ? (char *)link - table->link_offset : NULL;
}

void *
hash_table_next(const struct hash_table *table, void *after)
{
    if (table->count == 0)
        return NULL;
    struct skein_list *link = after ? link_of(table, after) : table->buckets;
    struct skein_list *bucket = after ? bucket_of(table, key_of(table, link)) : table->buckets;
    while (link->next == bucket) {
        if (++bucket == table->buckets + table->bucket_count)
            return NULL;
        link = bucket;
    }
    return (char *)link->next - table->link_offset;
}
