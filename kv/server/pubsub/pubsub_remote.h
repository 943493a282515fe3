/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_PUBSUB_REMOTE_H
#define KV_PUBSUB_REMOTE_H

#include "base/bytes.h"
#include "kv/server/pubsub/pubsub.h"

/*
 * The subscriptions of the other nodes, for the counts of PUBLISH and PUBSUB. Delivery does not
 * depend on them. Unless kv_fanout_is_on, there are none and these functions do nothing.
 */

/* kv_pubsub_announce - a client of this node has subscribed (+1) or unsubscribed (-1). */
void kv_pubsub_announce(struct kv_server *server, enum kv_topic_kind kind, struct kv_arg name,
                        int32_t change);
/* kv_pubsub_await_announced - wait until the other nodes know of all that. Suspends. */
void kv_pubsub_await_announced(struct kv_server *server);

/* kv_pubsub_must_refresh - whether this node has yet to ask for what it missed before it started.
 * kv_pubsub_refresh asks if so, and suspends. */
bool kv_pubsub_must_refresh(const struct kv_server *server);
void kv_pubsub_refresh(struct kv_server *server);

/* kv_pubsub_remote_count - the subscribers of exactly this topic. */
uint64_t kv_pubsub_remote_count(struct kv_pubsub *pubsub, enum kv_topic_kind kind,
                                struct kv_arg name);
/* kv_pubsub_remote_receivers - how often a message on @channel would be delivered. */
uint64_t kv_pubsub_remote_receivers(struct kv_pubsub *pubsub, bool sharded, struct kv_arg channel);
/* kv_pubsub_each_remote_topic - visit once each topic that only other nodes subscribe to. */
void kv_pubsub_each_remote_topic(struct kv_pubsub *pubsub, enum kv_topic_kind kind,
                                 kv_topic_visit_fn *visit, void *arg);

/* kv_pubsub_serve_update - answer a KV_FANOUT_SUBSCRIPTIONS. Suspends. */
void kv_pubsub_serve_update(struct kv_server *server, uint32_t from, struct bytes update,
                            struct wire_writer *out_answer);
void kv_pubsub_remote_close(struct kv_pubsub *pubsub);

#endif
