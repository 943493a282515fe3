/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_NODE_H
#define PEER_NODE_H

#include "peer/message.h"

/* A node's one instance of this layer. The node's link opens and closes it. */

struct peer_node {
    struct replica_link *link;
    struct peer_table *table; /* the link opens it, and the node closes it */
    uint32_t number;
    unsigned home; /* the shard of the link */
    /* The home shard's part exists as long as the node. The others are NULL unless they are open.
     */
    struct peer_shard **shards;
    unsigned shard_count;
    bool accepts_shards; /* every shard has a mesh that runs */
    /* The 16 bytes that the link's messages carry, so that another cluster of the same name drops
     * them. The link's owner sets it. While it is NULL, the link carries no typed messages. */
    const uint8_t *cluster_id;
    /* The link's owner sets these two together with `cluster_id`. */
    void *link_owner;
    bool (*link_path_to)(void *owner, uint32_t node, struct peer_path *out_path);

    struct peer_calls *calls;
    struct previous_calls *previous_calls;
    struct reports *reports;
};

/* The part of a node that belongs to one shard. */
struct peer_shard {
    struct peer_node *node;
    unsigned index;
    struct {
        peer_handler *fn;
        void *arg;
    } handlers[PEER_TYPE_END];
    struct skein_list listeners;

    struct mesh *mesh; /* the shard's own connections (peer/conn/mesh.h), or NULL */
};

/* peer_node_open - create `link->node` on the link's shard. It takes @table. */
void peer_node_open(struct replica_link *link, struct peer_table *table);
/* peer_node_close - free @node, once the link delivers nothing more. Suspends. */
void peer_node_close(struct peer_node *node);

/* peer_shard_open, peer_shard_close - begin or end the use of the current shard. On the home shard
 * they create and free nothing. */
struct peer_shard *peer_shard_open(struct peer_node *node);
void peer_shard_close(struct peer_shard *shard);

/* peer_deliver - pass a message that has reached its shard to its handler. */
void peer_deliver(struct peer_shard *shard, const struct peer_head *head, struct bytes body);
void peer_on_lost(struct peer_shard *shard, uint32_t node);

#endif
