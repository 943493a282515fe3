/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_FEED_H
#define NODE_FEED_H

#include "cluster/partition/feed/service.h"

/* The life of a node's feed (skein/feed.h). Nothing here has any effect without a feed_edition. */

struct skein_feed;
struct skein_node;

/* node_feed_here - the calling shard's part, or NULL if the service has no feed. */
struct feed_shard *node_feed_here(struct skein_node *node);

/* node_feed_on_overstay - as `on_overstay` of struct hub_observer, for @feed. */
void node_feed_on_overstay(struct skein_feed *feed, void (*fn)(void *arg), void *arg);
/* node_feed_known_cursor - the latest cursor that this shard knows without asking anybody, which is
 * empty if it knows none. It is NUL-terminated. **Ownership**: skein_bytes_unref. */
struct skein_bytes node_feed_known_cursor(struct skein_node *node);

/* These run on shard 0 and suspend. The followers end before the clients are drained, the fetching
 * before the replicas stop, and the serving after that. */
void node_feed_drain(struct skein_node *node);
void node_feed_stop(struct skein_node *node);
void node_feed_deinit(struct skein_node *node);

#endif
