/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/queue/index.h"

#include "base/mem.h"

#define BUCKET_COUNT_MIN 4

static struct skein_list *
link_of(const struct msg_index *index, void *object)
{
    return (struct skein_list *)((char *)object + index->link_offset);
}

static uint64_t
key_of(const struct msg_index *index, const struct skein_list *link)
{
    return *(const uint64_t *)((const char *)link - index->link_offset + index->key_offset);
}

static struct skein_list *
bucket_of(const struct msg_index *index, uint64_t key)
{
    __uint128_t product = (__uint128_t)(key ^ index->seed) * UINT64_C(0x9e3779b97f4a7c15);
    return &index->buckets[(uint64_t)(product ^ product >> 64) & (index->bucket_count - 1)];
}

static void
grow(struct msg_index *index)
{
    struct msg_index old = *index;
    index->bucket_count = old.bucket_count ? 2 * old.bucket_count : BUCKET_COUNT_MIN;
    index->buckets = mem_alloc(index->bucket_count * sizeof(index->buckets[0]));
    for (size_t i = 0; i < index->bucket_count; i++)
        list_init(&index->buckets[i]);
    for (size_t i = 0; i < old.bucket_count; i++)
        for (struct skein_list *link; (link = list_pop_front(&old.buckets[i]));)
            list_push_back(bucket_of(index, key_of(index, link)), link);
    mem_free(old.buckets);
}

void
msg_index_deinit(struct msg_index *index)
{
    mem_free(index->buckets);
}

void
msg_index_add(struct msg_index *index, void *object)
{
    struct skein_list *link = link_of(index, object);
    if (index->count++ == index->bucket_count)
        grow(index);
    list_push_back(bucket_of(index, key_of(index, link)), link);
}

void
msg_index_remove(struct msg_index *index, void *object)
{
    struct skein_list *link = link_of(index, object);
    index->count -= list_is_linked(link);
    list_remove(link);
}

void *
msg_index_find(const struct msg_index *index, uint64_t key, void *after)
{
    if (index->count == 0)
        return NULL;
    struct skein_list *bucket = bucket_of(index, key);
    struct skein_list *link = after ? link_of(index, after)->next : bucket->next;
    while (link != bucket && key_of(index, link) != key)
        link = link->next;
    return link != bucket ? (char *)link - index->link_offset : NULL;
}
