/* SPDX-License-Identifier: Apache-2.0 */
#include "msg/queue/store.h"

#include <string.h>

#include "base/hash/table.h"
#include "base/mem.h"
#include "msg/queue/buffer.h"
#include "msg/codec/trace.h"

#define BUCKET_COUNT_MIN 16

static struct skein_bytes
copy_to(uint8_t **at, struct skein_bytes from)
{
    struct skein_bytes copy = {.data = *at, .count = from.count};
    if (from.count > 0)
        memcpy(*at, from.data, from.count);
    *at += from.count;
    return copy;
}

static bool
shares_part(const struct skein_msg *message, struct skein_bytes part, bool is_cached)
{
    return msg_may_share(message, part) && !(is_cached && msg_buffer_is_borrowed(part.buf));
}

static struct msg_entry *
open_entry(const struct skein_msg *message, bool is_cached)
{
    bool shared = message->body.buf && message->body.count >= SKEIN_MSG_NO_COPY_BYTES &&
                  !(is_cached && msg_buffer_is_borrowed(message->body.buf));
    uint32_t part_count = msg_stored_part_count(message);
    size_t bytes = sizeof(struct msg_entry) + message->topic.count + message->body.count;
    size_t shared_bytes = shared ? message->body.count : 0;
    for (uint32_t i = 0; i < part_count; i++) {
        bytes += sizeof(struct skein_bytes) + message->parts[i].count;
        if (shares_part(message, message->parts[i], is_cached))
            shared_bytes += message->parts[i].count;
    }
    struct msg_entry *entry = mem_try_alloc(bytes - shared_bytes);
    if (!entry)
        return NULL;
    struct skein_bytes *parts = (struct skein_bytes *)(entry + 1);
    uint8_t *at = (uint8_t *)(parts + part_count);
    *entry = (struct msg_entry){.bytes = bytes,
                                .message = {.parts = parts,
                                            .part_count = message->part_count,
                                            .status = message->status,
                                            .flags = message->flags}};
    entry->message.topic = copy_to(&at, message->topic);
    entry->message.body = shared ? skein_bytes_ref(message->body) : copy_to(&at, message->body);
    for (uint32_t i = 0; i < part_count; i++)
        parts[i] = shares_part(message, message->parts[i], is_cached)
                       ? skein_bytes_ref(message->parts[i])
                       : copy_to(&at, message->parts[i]);
    return entry;
}

struct msg_entry *
msg_entry_open(const struct skein_msg *message)
{
    return open_entry(message, false);
}

struct msg_entry *
msg_entry_open_cached(const struct skein_msg *message)
{
    return open_entry(message, true);
}

void
msg_entry_close(struct msg_entry *entry)
{
    if (!entry)
        return;
    skein_bytes_unref(&entry->message.body);
    struct skein_bytes *parts = (struct skein_bytes *)(entry + 1);
    for (uint32_t i = 0; i < entry->message.part_count; i++)
        msg_unref(&parts[i]);
    mem_free(entry);
}

uint64_t
msg_store_hash(const struct msg_store *store, struct skein_bytes key)
{
    return hash_bytes(store->seed, key.data, key.count);
}

/* The chains are singly linked, because the link of base/hash/table.h would make every entry
 * larger, and fewer messages would fit in each budget. */
static struct msg_entry **
bucket_of(const struct msg_store *store, uint64_t hash)
{
    return &store->buckets[hash & (store->bucket_count - 1)];
}

static void
index_entry(struct msg_store *store, struct msg_entry *entry)
{
    struct msg_entry **bucket = bucket_of(store, entry->hash);
    entry->next = *bucket;
    *bucket = entry;
}

static void
grow_index(struct msg_store *store)
{
    mem_free(store->buckets);
    store->bucket_count = store->bucket_count ? 2 * store->bucket_count : BUCKET_COUNT_MIN;
    store->buckets = mem_zalloc(store->bucket_count * sizeof(struct msg_entry *));
    list_for_each (link, &store->entries)
        index_entry(store, LIST_ENTRY(link, struct msg_entry, link));
}

void
msg_store_init(struct msg_store *store, bool keyed, uint64_t seed)
{
    *store = (struct msg_store){.keyed = keyed, .seed = seed};
    list_init(&store->entries);
}

void
msg_store_clear(struct msg_store *store)
{
    list_for_each_safe (link, &store->entries)
        msg_entry_close(LIST_ENTRY(link, struct msg_entry, link));
    mem_free(store->buckets);
    msg_store_init(store, store->keyed, store->seed);
}

void
msg_store_push(struct msg_store *store, struct msg_entry *entry)
{
    if (store->keyed) {
        if (store->count == store->bucket_count)
            grow_index(store);
        entry->hash = msg_store_hash(store, entry->message.topic);
        index_entry(store, entry);
    }
    list_push_back(&store->entries, &entry->link);
    store->count++;
    store->bytes += entry->bytes;
}

struct msg_entry *
msg_store_find(const struct msg_store *store, struct skein_bytes topic)
{
    if (store->bucket_count == 0)
        return NULL;
    uint64_t hash = msg_store_hash(store, topic);
    struct msg_entry *entry = *bucket_of(store, hash);
    while (entry && (entry->hash != hash || !skein_bytes_equal(entry->message.topic, topic)))
        entry = entry->next;
    return entry;
}

void
msg_store_remove(struct msg_store *store, struct msg_entry *entry)
{
    if (store->keyed) {
        struct msg_entry **place = bucket_of(store, entry->hash);
        while (*place != entry)
            place = &(*place)->next;
        *place = entry->next;
    }
    list_remove(&entry->link);
    store->count--;
    store->bytes -= entry->bytes;
}

void
msg_store_delete(struct msg_store *store, struct msg_entry *entry)
{
    msg_store_remove(store, entry);
    msg_entry_close(entry);
}

void
msg_store_trim(struct msg_store *store, size_t bytes_max)
{
    list_for_each_safe (link, &store->entries) {
        if (store->bytes <= bytes_max)
            break;
        msg_store_delete(store, LIST_ENTRY(link, struct msg_entry, link));
    }
}
