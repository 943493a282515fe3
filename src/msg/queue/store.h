/* SPDX-License-Identifier: Apache-2.0 */
#ifndef MSG_QUEUE_STORE_H
#define MSG_QUEUE_STORE_H

#include "base/list.h"
#include "skein/msg.h"

/*
 * Whole messages that are kept for later, oldest first and optionally indexed by topic: the backlog
 * of a slow subscriber, the last-value cache, and the replies that answer repeated requests.
 */

struct msg_entry {
    struct skein_list link;
    struct msg_entry *next; /* the next entry in the same hash bucket */
    uint64_t hash;
    size_t bytes; /* the memory that the entry keeps alive */
    uint64_t stamp_us;
    uint64_t serial; /* at a proxy: the serial of a subscription */
    uint32_t id;
    uint32_t ref_count; /* for a last value: the number of subscribers that have it queued */
    union {
        struct skein_msg message; /* only body, topic, parts, status and flags are set */
        /* A stored message does not use `internal`, so that space holds the link for the socket's
         * `cache_by_peer`. A larger entry would reduce how many messages fit in each budget. */
        struct {
            char before_internal[offsetof(struct skein_msg, internal)];
            struct skein_list peer_link;
        };
    };
};

struct msg_store {
    struct skein_list entries;
    size_t count, bytes;
    bool keyed;
    uint64_t seed; /* a secret hash seed, so that a peer cannot choose keys that collide */
    struct msg_entry **buckets;
    size_t bucket_count;
};

/* msg_entry_open - copy @message into a new entry. Large parts in reference-counted buffers are
 * shared instead of copied. **Returns** NULL without memory. */
struct msg_entry *msg_entry_open(const struct skein_msg *message);
/* msg_entry_open_cached - like msg_entry_open, for a cache entry, which outlasts the delivery. It
 * copies the buffers that the application has lent, because the cache might never give them
 * back. */
struct msg_entry *msg_entry_open_cached(const struct skein_msg *message);
/* msg_entry_close - free an entry that is in no store. @entry may be NULL. */
void msg_entry_close(struct msg_entry *entry);

void msg_store_init(struct msg_store *store, bool keyed, uint64_t seed);
/* msg_store_clear - free every entry and the index. The store stays usable. */
void msg_store_clear(struct msg_store *store);

/* msg_store_hash - a hash of @key that depends on the store's seed. */
uint64_t msg_store_hash(const struct msg_store *store, struct skein_bytes key);

/* msg_store_push - append @entry. In a keyed store no other entry may have its topic. */
void msg_store_push(struct msg_store *store, struct msg_entry *entry);
/* msg_store_find - the entry of a keyed store with this topic, or NULL. */
struct msg_entry *msg_store_find(const struct msg_store *store, struct skein_bytes topic);
/* msg_store_remove - remove @entry without freeing it. */
void msg_store_remove(struct msg_store *store, struct msg_entry *entry);
/* msg_store_delete - remove and free @entry. */
void msg_store_delete(struct msg_store *store, struct msg_entry *entry);
/* msg_store_trim - delete the oldest entries until at most @bytes_max remain. */
void msg_store_trim(struct msg_store *store, size_t bytes_max);

/* msg_store_oldest - the oldest entry. The store must not be empty. */
static inline struct msg_entry *
msg_store_oldest(const struct msg_store *store)
{
    return LIST_ENTRY(store->entries.next, struct msg_entry, link);
}

#endif
