/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PARTITION_FEED_BATCH_H
#define PARTITION_FEED_BATCH_H

#include "base/bytes.h"
#include "base/list.h"
#include "replica/feed/format.h"

/*
 * The records of one reply, which all the readers of a shard share.
 *
 * A follower may keep its last record for any time, and must not keep a whole batch alive with it.
 * So it gets a copy of a small record, and a large record has a block of its own.
 */

#define FEED_SMALL_BYTES_MAX 2048u

struct feed_block {
    uint32_t refs;
    bool is_orphan;  /* its batch has been freed */
    uint64_t census; /* the last count of orphans that has included it */
    size_t bytes;
    uint8_t data[]; /* the record's name and text */
};

struct feed_item {
    struct feed_position position;
    struct feed_record record; /* its text follows its name */
};

/* All the records of one partition after `from`, and up to `to`. */
struct feed_batch {
    struct feed_batch *next, *previous; /* in the log */
    uint64_t number;                    /* rises along the log */
    struct skein_list link;             /* in the backlog */
    uint64_t used_ns;                   /* in the backlog */
    uint32_t refs, partition;
    struct feed_position from, to;
    size_t bytes, record_bytes; /* in memory, and in the partition's feed */
    uint32_t search_count, block_count;
    const struct feed_item **by_key; /* NULL until enough readers have searched it */
    size_t count;
    struct feed_item items[];
};

/* feed_batch_open - copy the records of a reply. **Returns** NULL if they are malformed, or there
 * is no memory for them. */
struct feed_batch *feed_batch_open(uint32_t partition, struct feed_position from,
                                   struct feed_position to, struct wire_reader records);
/* feed_batch_unref - @batch may be NULL. **Returns** the bytes of the blocks that outlive it. */
size_t feed_batch_unref(struct feed_batch *batch);

/* feed_batch_skip - the number of items up to and including @position. */
size_t feed_batch_skip(const struct feed_batch *batch, struct feed_position position);
/* feed_batch_search - the first item from @first on whose key begins with @prefix, or `count`. */
size_t feed_batch_search(struct feed_batch *batch, size_t first, struct bytes prefix);

static inline bool
feed_item_matches(const struct feed_item *item, struct bytes prefix)
{
    return item->record.name.count >= prefix.count &&
           (prefix.count == 0 || memcmp(item->record.name.data, prefix.data, prefix.count) == 0);
}

static inline bool
feed_record_is_large(const struct feed_record *record)
{
    return record->name.count + record->text.count > FEED_SMALL_BYTES_MAX;
}

/* feed_block_ref - take a reference to the block of a batch's large @record. */
struct feed_block *feed_block_ref(const struct feed_record *record);
/* feed_block_unref - @block may be NULL. */
void feed_block_unref(struct feed_block *block);

#endif
