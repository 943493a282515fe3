/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_TABLE_H
#define PEER_TABLE_H

#include "peer/link.h"

/*
 * A node's one table of the other nodes (docs/design/nodes.md). It has an entry for each
 * node, which says
 *
 *   where to dial the node, and which key it must prove    this header
 *   which new key the node's listed key has endorsed       peer/rotation.h
 *   what the node has said about itself                    peer/profile.h
 *   what it has last reported                              peer/reports.h
 *   whether the node answers                               peer/liveness/peer_table.h
 *
 * The table does not decide who belongs to the cluster. The layers above *list* nodes in it, and
 * every connection looks its peer up here. An address is only a hint, and the key is the name.
 *
 * The shard that opens the table owns it. The functions here run on any shard unless they say
 * otherwise, and none suspends. They copy values under a lock, so they are for opening and checking
 * connections, and not for each message.
 */

struct peer_table;

/* The lists are kept apart, because they change at different moments, and because a connection
 * between members must not admit the other nodes of the cluster. */
enum peer_scope {
    /* The nodes that this node always keeps a connection to. */
    PEER_MEMBERS,
    /* All nodes of the cluster. Until that list exists, the members stand in for it. */
    PEER_CLUSTER,
    PEER_SCOPE_END
};

/* link_peer_table - the table of the node that has @link; NULL for the link of a partition. */
struct peer_table *link_peer_table(const struct replica_link *link);

/* ---- listing nodes ---- */

/* peer_table_give - record what this node's options say about @peer. A dial falls back on that
 * address, and a node that is not a member finds the cluster there (peer_table_use_seeds). */
void peer_table_give(struct peer_table *table, const struct replica_peer *peer);
/* peer_table_use_seeds - set whether the given nodes count as part of PEER_CLUSTER. A node that is
 * not a member needs that while its list of the cluster may be outdated. */
void peer_table_use_seeds(struct peer_table *table, bool uses_seeds);

/* peer_table_set_member - list @peer as a member, or change its address or key.
 * **Runs on** the table's shard, as does peer_table_drop_member. */
void peer_table_set_member(struct peer_table *table, const struct replica_peer *peer);
void peer_table_drop_member(struct peer_table *table, uint32_t node);

/* The nodes of the cluster, as of one version of that list. */
struct peer_cluster {
    uint32_t epoch; /* rises with each version; 0 withdraws the list */
    uint32_t count;
    /* Returns the node at @index, and sets *@out_is_removed if it was removed permanently. */
    const struct replica_peer *(*at)(const void *arg, uint32_t index, bool *out_is_removed);
    const void *arg;
};

/* peer_table_set_cluster - replace the list of PEER_CLUSTER, unless the table has a newer version.
 * Each shard calls this as it learns of a version, so the table lags behind none of them. */
void peer_table_set_cluster(struct peer_table *table, const struct peer_cluster *cluster);

/* peer_table_on_announced - record the address at which an admitted @node says that it listens. */
void peer_table_on_announced(struct peer_table *table, uint32_t node,
                             const struct skein_addr *addr);

/* ---- looking nodes up ---- */

/* peer_table_version - a number that changes whenever a list does. It takes no lock. An open
 * connection compares it to learn when its peer must be looked up again. */
uint32_t peer_table_version(const struct peer_table *table);

/* peer_table_listing - copy the listed address and key of @node. **Returns** false if @scope lacks
 * it. @out_peer may be NULL. */
bool peer_table_listing(struct peer_table *table, enum peer_scope scope, uint32_t node,
                        struct replica_peer *out_peer);

/* peer_table_is_keyed - whether connections with the listed @peer use keys. While a cluster
 * migrates to keys, two nodes use them only once its list has the keys of both. */
bool peer_table_is_keyed(struct peer_table *table, const struct replica_peer *peer);

/* peer_table_has_key - whether @key is the listed key of @node in @scope, or a key that the listed
 * key is known to have endorsed (peer/rotation.h). */
bool peer_table_has_key(struct peer_table *table, enum peer_scope scope, uint32_t node,
                        const struct skein_public_key *key);
/* peer_table_admits - the same for a dialler that has just proved @key. An endorsement in the
 * @credential of its hello counts too, and is recorded. */
bool peer_table_admits(struct peer_table *table, enum peer_scope scope, uint32_t node,
                       const struct skein_public_key *key, struct bytes credential);
/* peer_table_knows_key - whether any scope has @key for some node. */
bool peer_table_knows_key(struct peer_table *table, const struct skein_public_key *key);

/* ---- dialling ---- */

/* One attempt to connect to a node. */
struct peer_route {
    struct replica_peer peer; /* the address to dial, and the key to expect there */
    bool is_keyed;            /* as from peer_table_is_keyed */
    bool is_listed_address;
};

/* peer_table_route - choose how to dial @node after @failure_count failed attempts in a row. Every
 * second attempt tries another address than the listed one, in case the node has moved.
 * **Returns** false if @scope lacks the node. */
bool peer_table_route(struct peer_table *table, enum peer_scope scope, uint32_t node,
                      uint32_t failure_count, struct peer_route *out_route);
/* peer_table_on_wrong_key - record that a dial has met another key than that of its route. If
 * @node has begun a rotation, the next route has its other key. */
void peer_table_on_wrong_key(struct peer_table *table, enum peer_scope scope, uint32_t node);
/* peer_table_locate - replace *@addr if gossip knows where the holder of @key is.
 * **Runs on** the table's shard. */
void peer_table_locate(const struct peer_table *table, const struct skein_public_key *key,
                       struct skein_addr *addr);

#endif
