/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FEED_H
#define KV_FEED_H

#include "cluster/partition/feed/protocol.h"

/*
 * With a partition map a node does not apply every log. So each replica keeps a feed of what its
 * latest entries have caused: messages, keyspace events and changed keys (kv/partition/feed.c). A
 * node with subscribers or caching clients follows the feeds that they need (feed/follower.h).
 *
 * The requests are KV_SERVE_FEED and KV_SERVE_FEEDS in the format of protocol.h. Their mask selects
 * keyspace events, and their filter is that of feed/filter.h. The index of a position is a log
 * index. The store's part of a reply is:
 *
 *   for each class, the last position that the replica lacks | records
 */

/* Flags of a request. */
#define KV_FEED_CHANGES 1u    /* include changed keys */
#define KV_FEED_SUBSCRIBED 2u /* include messages, and the events of the mask */

/* Any other kind is the letter of a keyspace event, whose name and key follow. */
enum kv_feed_kind {
    KV_FEED_MESSAGE = FEED_ENTRY + 1,
    KV_FEED_SHARD_MESSAGE,
    KV_FEED_CHANGE, /* the name is the u64 origin, and the text a key */
    KV_FEED_CHANGE_OF_ALL
};
enum kv_feed_class { KV_FEED_OF_MESSAGES, KV_FEED_OF_EVENTS, KV_FEED_OF_CHANGES, KV_FEED_CLASSES };

#endif
