/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_FEED_FOLLOWER_H
#define KV_FEED_FOLLOWER_H

#include "kv/command/route.h"
#include "kv/server/pubsub/pubsub.h"

/*
 * How a node hears of writes while it has subscribers or caching clients
 * (docs/design/services.md). The library makes the requests (cluster/partition/feed/fetch.h).
 * All of it runs on shard 0.
 *
 *   follower.c   the fiber that decides which partitions are followed, and watches over them
 *   stream.c     the position in one partition's feed, through splits and gaps
 *   catch_up.c   clients that wait for some partitions
 *   filter.c     the channels that this node wants
 */

struct kv_layout;

/* kv_follower_start - start following, unless that is in progress, and notice a change of what is
 * wanted. It ends by itself when nothing is. False: there is no memory. Does not suspend. */
bool kv_follower_start(struct kv_server *server);
/* kv_follower_on_map - the server has a new layout in place of @old. Does not suspend. */
void kv_follower_on_map(struct kv_server *server, const struct kv_layout *old);
/* kv_follower_on_leave - a subscription has ended, or has failed after kv_follower_join. */
void kv_follower_on_leave(struct kv_server *server);
/* kv_follower_misses_key - whether this node has lost touch with the partition of @key, so that no
 * client may cache that key. Reads may succeed nevertheless. */
bool kv_follower_misses_key(const struct kv_server *server, struct kv_arg key);
/* kv_follower_waiter_count - the clients that are in one of the following calls. */
uint32_t kv_follower_waiter_count(const struct kv_server *server);

/* kv_follower_catch_up - wait until the messages, events and invalidations of all acknowledged
 * writes to the partitions of @ranges are queued. It takes a second at most, and does not wait for
 * a partition that is down. **Returns** false if it has left one out. */
bool kv_follower_catch_up(struct kv_server *server, const struct kv_slots *ranges, size_t count);
/* kv_follower_catch_up_own - the same, but only for the writes that this node has acknowledged. A
 * leader has applied those, and so needs no barrier. It does need one for the writes of other
 * nodes' clients, because it may have been deposed without knowing it. */
bool kv_follower_catch_up_own(struct kv_server *server, const struct kv_slots *ranges,
                              size_t count);
/* kv_follower_join - ask for these topics, and catch up with the partitions that can send them. The
 * caller adds the subscriptions before it suspends. */
void kv_follower_join(struct kv_server *server, enum kv_topic_kind kind, const struct kv_arg *names,
                      uint32_t count);
/* kv_follower_drain - catch up with the partitions that can send these topics, or with @count 0
 * any topic. */
void kv_follower_drain(struct kv_server *server, enum kv_topic_kind kind,
                       const struct kv_arg *names, uint32_t count);

#endif
