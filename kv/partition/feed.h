/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PARTITION_FEED_H
#define KV_PARTITION_FEED_H

#include "cluster/partition/feed/serve.h"
#include "kv/server/pubsub/feed.h"

/* Recording and serving the feeds of one shard's replicas. kv/server/pubsub/feed.h has the formats.
 */

struct kv_part_replica;
struct kv_shard;

struct kv_feed {
    struct feed_ring ring;
    bool is_attached;  /* a group of the root has no feed before there is a map */
    uint64_t asked_ns; /* for changed keys; 0: they are not recorded */
};

/* What the feeds of a shard share. */
struct kv_feeds {
    struct feed_pool pool;
    struct feed_server server;
    struct kv_part_replica *found[256]; /* a cache, by partition number */
};

void kv_feeds_init(struct kv_feeds *feeds);
void kv_feed_init(struct kv_part_replica *part_replica);
/* kv_feed_attach - record what the partition replica's machine reports from now on. */
void kv_feed_attach(struct kv_part_replica *part_replica);
/* kv_feed_release - end the shared requests that use a closing replica. Suspends if there are any.
 */
void kv_feed_release(struct kv_part_replica *part_replica);
void kv_feed_clear(struct kv_part_replica *part_replica);
/* kv_feed_expect_subscribers - from now on, record events even if this is the only node. */
void kv_feed_expect_subscribers(void *shards);

#endif
