/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_FEED_RING_H
#define REPLICA_FEED_RING_H

#include "base/list.h"
#include "replica/feed/format.h"
#include "skein/fiber.h"

/* The records of one replica's feed, in chunks of memory of which the oldest are dropped. */

/* An owner may divide its records into classes, whose gaps are tracked separately. Class 0 wakes
 * every request that waits, and the others only those with `wants_any`. */
#define FEED_CLASSES 3u
#define FEED_CHUNK_BYTES ((size_t)32 << 10)

struct replica;

/* A chunk holds the records of one or more whole entries. Only a ring's newest chunk changes. */
struct feed_chunk {
    struct skein_list link, pool_link;
    struct feed_ring *ring;
    uint32_t refs;
    struct feed_position last, last_of[FEED_CLASSES];
    struct wire_writer records;
    uint64_t retired_ns; /* for replica/feed/log.h */
};

/* The rings that share a memory limit. */
struct feed_pool {
    struct skein_list chunks; /* least recently written first */
    size_t chunk_bytes;
    uint64_t bytes, used_bytes; /* the chunks' memory, and the records in it */
};

/* What a request for many rings of one shard waits for. */
struct feed_signals {
    struct skein_waitq grown[2]; /* as in struct feed_ring, for any of them */
    uint64_t recorded_bytes;     /* all the memory that they have ever taken */
};

struct feed_ring {
    struct replica *replica;
    struct feed_pool *pool;
    struct feed_signals *signals; /* may be NULL */
    struct skein_list chunks;
    struct feed_position lacked[FEED_CLASSES]; /* it has every record after these */
    struct skein_waitq grown[2];               /* by class 0, and by anything */
    bool is_closing;
    uint32_t user_count; /* shared requests that point to it */
};

struct feed_request {
    uint8_t flags;
    uint32_t mask; /* its meaning is the owner's */
    uint32_t reply_bytes;
    const void *filter;            /* the owner's; may be NULL */
    struct feed_position position; /* it advances as the feed is read */
    bool has_filtered;             /* set once the filter has left out a record */
    /* The owner derives these from the flags. */
    bool wants_any, needs_leader;
    uint64_t filtered_bytes_max; /* a poll that has filtered ends once the rings grow this much */
};

void feed_pool_init(struct feed_pool *pool, size_t chunk_bytes);
/* feed_pool_oldest - NULL if @pool is empty. */
struct feed_chunk *feed_pool_oldest(const struct feed_pool *pool);
/* feed_chunk_drop - remove @chunk from its ring, which lacks its records from then on. */
void feed_chunk_drop(struct feed_chunk *chunk);
void feed_chunk_unref(struct feed_chunk *chunk);

void feed_signals_init(struct feed_signals *signals);
/* feed_signals_wake - make all waiting requests look at their rings again. */
void feed_signals_wake(struct feed_signals *signals);

void feed_ring_init(struct feed_ring *ring, struct feed_pool *pool, struct replica *replica);
/* feed_ring_restart - drop all records, and be complete from @position on. */
void feed_ring_restart(struct feed_ring *ring, struct feed_position position);
void feed_ring_wake(struct feed_ring *ring, bool concerns_all);

static inline struct feed_chunk *
feed_ring_newest(const struct feed_ring *ring)
{
    if (list_is_empty(&ring->chunks))
        return NULL;
    return LIST_ENTRY(ring->chunks.prev, struct feed_chunk, link);
}

/* feed_ring_begin_entry - the records that are appended next have @position. */
void feed_ring_begin_entry(struct feed_ring *ring, struct feed_position position);
/* feed_ring_append - **Returns** whether it is the entry's first record of @class. */
bool feed_ring_append(struct feed_ring *ring, unsigned class, const struct feed_record *record);

/* feed_ring_collect - append the records after the request's position and up to @end for which
 * @is_wanted, which may be NULL, returns true. It moves that position to @end.
 * **Returns** false if the reply fills up first. */
bool feed_ring_collect(const struct feed_ring *ring, struct feed_request *request,
                       struct feed_position end,
                       bool (*is_wanted)(struct feed_request *request,
                                         const struct feed_record *record),
                       struct wire_writer *out);

void feed_put_record(struct wire_writer *out, const struct feed_record *record);
/* feed_put_entry - append the record that gives those after it their @position. */
void feed_put_entry(struct wire_writer *out, struct feed_position position);

#endif
