/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PARTITION_FEED_H
#define KV_PARTITION_FEED_H

#include "base/list.h"
#include "kv/server/pubsub/feed.h"
#include "skein/fiber.h"

/* Recording and serving the feeds of one shard's replicas. kv/server/pubsub/feed.h has the formats.
 */

struct kv_feed_filter;
struct kv_part_replica;
struct kv_shard;

struct kv_feed {
    bool is_attached; /* a group of the root has no feed before there is a map */
    bool is_closing;
    uint32_t user_count; /* shared requests that point to it */
    struct skein_list chunks;
    struct kv_feed_position lacked[KV_FEED_CLASSES]; /* it has every record after these */
    uint64_t asked_ns;           /* for changed keys; 0: they are not recorded */
    struct skein_waitq grown[2]; /* by a message, and by anything */
};

/* What a shard keeps for shared requests. */
struct kv_feed_readers {
    struct skein_list list;
    struct skein_waitq grown[2];        /* as in struct kv_feed, for any feed of the shard */
    uint64_t recorded_bytes;            /* all the memory that those have ever taken */
    struct kv_part_replica *found[256]; /* a cache, by partition number */
};

struct kv_feed_request {
    uint8_t flags;
    uint32_t event_mask;
    uint32_t reply_bytes;
    const struct kv_feed_filter *filter; /* NULL: all channels */
    struct kv_feed_position position;    /* it advances as the feed is read */
    bool has_filtered;                   /* set once the filter has left out a record */
};

/* ---- feed.c ---- */

/* kv_feed_attach - record what the partition replica's machine reports from now on. */
void kv_feed_attach(struct kv_part_replica *part_replica);
void kv_feed_clear(struct kv_part_replica *part_replica);
/* kv_feed_expect_subscribers - from now on, record events even if this is the only node. */
void kv_feed_expect_subscribers(void *shards);
bool kv_feed_is_readable(const struct kv_part_replica *part_replica);
/* kv_feed_read - append the reply of a readable feed to @out.
 * **Returns** whether it is worth sending before the wait is over. */
bool kv_feed_read(struct kv_part_replica *part_replica, struct kv_feed_request *request,
                  struct wire_writer *out);
/* kv_feed_serve - answer a KV_SERVE_FEED. @in is past the first byte. Suspends. */
int kv_feed_serve(struct kv_part_replica *part_replica, struct wire_reader *in,
                  struct wire_writer *reply, uint64_t deadline_ns);

/* ---- feed_shared.c ---- */

void kv_feed_readers_init(struct kv_feed_readers *readers);
/* kv_feed_readers_clear - forget their filters, once the shard has no replica left. */
void kv_feed_readers_clear(struct kv_feed_readers *readers);
/* kv_feed_readers_wake - make all waiting requests look at their feeds again. */
void kv_feed_readers_wake(struct kv_feed_readers *readers);
/* kv_feed_release - end the shared requests that use a closing replica. Suspends if there are any.
 */
void kv_feed_release(struct kv_part_replica *part_replica);
/* kv_feed_serve_shared - answer a KV_SERVE_FEEDS. @in is past the first byte. Suspends. */
int kv_feed_serve_shared(struct kv_shard *shard, struct wire_reader *in, struct wire_writer *reply,
                         uint64_t deadline_ns);

#endif
