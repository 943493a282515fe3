/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The addresses and keys in the table of nodes. The table's lock guards them all, and is never held
 * while a signature is checked or another layer is called, apart from peer_cluster.at.
 *
 * Invariant: a listing's successor has been endorsed by that listing's key. A change of the listed
 * key therefore drops the successor, so an operator can revoke both by replacing the key.
 */
#include "peer/table.h"

#include <string.h>

#include "peer/place.h"
#include "peer/rotation.h"
#include "peer/table/entry.h"
#include "skein/call.h"

/* ---- listing nodes ---- */

static void
set_listing(struct peer_listing *listing, const struct replica_peer *peer)
{
    skein_assert(peer->node != 0);
    if (!skein_public_key_equal(&listing->peer.key, &peer->key))
        *listing = (struct peer_listing){0};
    listing->peer = *peer;
}

/* Ends a change of a list, and releases the lock. Connections for pings are checked at once,
 * because no fiber reads them that could compare the version. */
static void
publish(struct peer_table *table)
{
    atomic_fetch_add(&table->version, 1);
    peer_table_unlock(table);
    if (skein_shard_index() == table->shard)
        peer_table_review_keys(table);
}

void
peer_table_give(struct peer_table *table, const struct replica_peer *peer)
{
    peer_table_lock(table);
    set_listing(&peer_table_add(table, peer->node)->given, peer);
    publish(table);
}

void
peer_table_use_seeds(struct peer_table *table, bool uses_seeds)
{
    peer_table_lock(table);
    table->uses_seeds = uses_seeds;
    publish(table);
}

void
peer_table_set_member(struct peer_table *table, const struct replica_peer *peer)
{
    skein_assert(skein_shard_index() == table->shard && peer->node != table->node);
    peer_table_lock(table);
    set_listing(&peer_table_add(table, peer->node)->listed[PEER_MEMBERS], peer);
    publish(table);
}

void
peer_table_drop_member(struct peer_table *table, uint32_t node)
{
    struct peer_entry *entry = peer_table_entry(table, node);
    skein_assert(skein_shard_index() == table->shard);
    if (!entry)
        return;
    peer_table_lock(table);
    entry->listed[PEER_MEMBERS] = (struct peer_listing){0};
    publish(table);
}

static void
replace_cluster(struct peer_table *table, const struct peer_cluster *cluster)
{
    table->cluster_epoch = cluster->epoch;
    for (uint32_t i = 0; i < cluster->count; i++) {
        bool is_removed = false;
        const struct replica_peer *peer = cluster->at(cluster->arg, i, &is_removed);
        struct peer_entry *entry = peer_table_add(table, peer->node);
        entry->cluster_epoch = cluster->epoch;
        entry->is_removed = is_removed;
        set_listing(&entry->listed[PEER_CLUSTER], peer);
    }
    for (struct peer_entry *entry = peer_table_first(table); entry;
         entry = peer_entry_next(entry)) {
        if (entry->cluster_epoch == cluster->epoch)
            continue;
        entry->listed[PEER_CLUSTER] = (struct peer_listing){0};
        entry->cluster_epoch = 0;
        entry->is_removed = false;
    }
}

void
peer_table_set_cluster(struct peer_table *table, const struct peer_cluster *cluster)
{
    skein_assert(cluster->epoch != 0 || cluster->count == 0);
    peer_table_lock(table);
    if (cluster->epoch == 0 || cluster->epoch > table->cluster_epoch)
        replace_cluster(table, cluster);
    publish(table);
}

void
peer_table_on_announced(struct peer_table *table, uint32_t node, const struct skein_addr *addr)
{
    peer_table_lock(table);
    peer_table_add(table, node)->announced = *addr;
    peer_table_unlock(table);
}

/* ---- looking nodes up ---- */

static bool
is_listed(const struct peer_listing *listing)
{
    return listing->peer.node != 0;
}

/* Returns the listing of @entry that counts in @scope, or NULL. The caller holds the lock. */
static struct peer_listing *
listing_in(struct peer_entry *entry, enum peer_scope scope)
{
    if (!entry)
        return NULL;
    const struct peer_table *table = entry->table;
    struct peer_listing *member = &entry->listed[PEER_MEMBERS];
    if (scope == PEER_MEMBERS)
        return is_listed(member) ? member : NULL;
    if (is_listed(&entry->listed[PEER_CLUSTER]))
        return entry->is_removed ? NULL : &entry->listed[PEER_CLUSTER];
    if (table->cluster_epoch == 0 && is_listed(member))
        return member;
    return table->uses_seeds && is_listed(&entry->given) ? &entry->given : NULL;
}

static bool
copy_listing(struct peer_table *table, enum peer_scope scope, uint32_t node,
             struct peer_listing *out_listing)
{
    peer_table_lock(table);
    const struct peer_listing *listing = listing_in(peer_table_entry(table, node), scope);
    if (listing)
        *out_listing = *listing;
    peer_table_unlock(table);
    return listing != NULL;
}

uint32_t
peer_table_version(const struct peer_table *table)
{
    return atomic_load(&table->version);
}

bool
peer_table_listing(struct peer_table *table, enum peer_scope scope, uint32_t node,
                   struct replica_peer *out_peer)
{
    struct peer_listing listing;
    if (!copy_listing(table, scope, node, &listing))
        return false;
    if (out_peer)
        *out_peer = listing.peer;
    return true;
}

bool
peer_table_is_keyed(struct peer_table *table, const struct replica_peer *peer)
{
    struct replica_peer self;
    if (!table->keys || !replica_key_is_set(&peer->key))
        return false;
    return !peer_table_listing(table, PEER_CLUSTER, table->node, &self) ||
           replica_key_is_set(&self.key);
}

/* ---- keys ---- */

static bool
has_key(const struct peer_listing *listing, const struct skein_public_key *key)
{
    return listing && replica_key_is_set(key) &&
           (skein_public_key_equal(&listing->peer.key, key) ||
            skein_public_key_equal(&listing->successor, key));
}

/* Records that @known has endorsed @key, in each listing of @node that still has @known. */
static void
note_successor(struct peer_table *table, uint32_t node, const struct skein_public_key *known,
               const struct skein_public_key *key)
{
    peer_table_lock(table);
    for (enum peer_scope scope = PEER_MEMBERS; scope < PEER_SCOPE_END; scope++) {
        struct peer_listing *listing = listing_in(peer_table_entry(table, node), scope);
        if (!listing || !skein_public_key_equal(&listing->peer.key, known))
            continue;
        /* The node has its listed key again if it has given its rotation up. */
        listing->expects_successor = !skein_public_key_equal(known, key);
        listing->successor = listing->expects_successor ? *key : (struct skein_public_key){{0}};
    }
    peer_table_unlock(table);
}

/* Returns whether @scope has @key for @node, and if so makes the next dial expect that key. */
static bool
take_proof(struct peer_table *table, enum peer_scope scope, uint32_t node,
           const struct skein_public_key *key)
{
    peer_table_lock(table);
    struct peer_listing *listing = listing_in(peer_table_entry(table, node), scope);
    bool is_admitted = has_key(listing, key);
    if (is_admitted)
        listing->expects_successor = skein_public_key_equal(&listing->successor, key);
    peer_table_unlock(table);
    return is_admitted;
}

bool
peer_table_admits(struct peer_table *table, enum peer_scope scope, uint32_t node,
                  const struct skein_public_key *key, struct bytes credential)
{
    struct replica_peer listed;
    if (!table->keys || !peer_table_listing(table, scope, node, &listed))
        return false;
    if (rotation_endorses(table->keys, table->cluster_name, node, &listed.key, key, credential))
        note_successor(table, node, &listed.key, key);
    return take_proof(table, scope, node, key);
}

void
peer_table_on_history(struct peer_table *table, uint32_t node, const struct key_history *history)
{
    struct replica_peer listed;
    if (!table->keys || history->count > SUCCESSION_COUNT_MAX)
        return;
    for (enum peer_scope scope = PEER_MEMBERS; scope < PEER_SCOPE_END; scope++)
        if (peer_table_listing(table, scope, node, &listed) &&
            rotation_leads_from(table->keys, table->cluster_name, node, &listed.key, history))
            note_successor(table, node, &listed.key, &history->current);
}

bool
peer_table_has_key(struct peer_table *table, enum peer_scope scope, uint32_t node,
                   const struct skein_public_key *key)
{
    struct peer_listing listing;
    return copy_listing(table, scope, node, &listing) && has_key(&listing, key);
}

bool
peer_table_knows_key(struct peer_table *table, const struct skein_public_key *key)
{
    peer_table_lock(table);
    struct peer_entry *entry = peer_table_first(table);
    while (entry && !has_key(listing_in(entry, PEER_MEMBERS), key) &&
           !has_key(listing_in(entry, PEER_CLUSTER), key))
        entry = peer_entry_next(entry);
    peer_table_unlock(table);
    return entry != NULL;
}

/* ---- dialling ---- */

/* The other addresses at which a node may be found. The port is 0 in one that is unknown. */
struct alternatives {
    struct replica_peer given;
    struct skein_addr announced;
};

/*
 * Returns the alternatives that are worth trying in @scope. Members try only the address in the
 * options, and so recover after all of them have moved. The other connections leave that to them,
 * but a node that is not a member has only its options by which to reach a member that has moved.
 */
static struct alternatives
alternatives_in(const struct peer_entry *entry, enum peer_scope scope)
{
    struct alternatives found = {0};
    if (scope == PEER_MEMBERS || !is_listed(&entry->listed[PEER_MEMBERS]))
        found.given = entry->given.peer;
    if (scope == PEER_CLUSTER)
        found.announced = entry->announced;
    return found;
}

/* Changes the address of @peer to the alternative whose @turn it is. Any of them may be outdated:
 * gossip while the nodes have different secrets, and an announcement after a restart. So the given
 * address and the learned ones get two turns each, in which announcement and gossip alternate. */
static void
choose_alternative(const struct peer_table *table, enum peer_scope scope,
                   const struct alternatives *alternatives, uint32_t turn,
                   struct replica_peer *peer)
{
    const struct replica_peer *given = &alternatives->given;
    struct skein_addr learned = alternatives->announced;
    bool may_ask_gossip = scope == PEER_CLUSTER && skein_shard_index() == table->shard;
    if (may_ask_gossip && (learned.port == 0 || turn % 2 == 1))
        peer_table_locate(table, &peer->key, &learned);
    bool has_given = given->node != 0 && !peer_same_place(given, peer);
    if (has_given && (learned.port == 0 || turn % 4 < 2)) {
        peer->addr = given->addr;
        memcpy(peer->host, given->host, sizeof peer->host);
    } else if (learned.port != 0) {
        peer->addr = learned;
        peer->host[0] = '\0';
    }
}

bool
peer_table_route(struct peer_table *table, enum peer_scope scope, uint32_t node,
                 uint32_t failure_count, struct peer_route *out_route)
{
    struct peer_listing listing;
    if (!copy_listing(table, scope, node, &listing))
        return false;
    out_route->peer = listing.peer;
    if (failure_count % 2 == 1) {
        peer_table_lock(table);
        const struct alternatives found = alternatives_in(peer_table_entry(table, node), scope);
        peer_table_unlock(table);
        choose_alternative(table, scope, &found, failure_count / 2, &out_route->peer);
    }
    out_route->is_listed_address = peer_same_place(&out_route->peer, &listing.peer);
    out_route->is_keyed = peer_table_is_keyed(table, &listing.peer);
    if (listing.expects_successor)
        out_route->peer.key = listing.successor;
    return true;
}

void
peer_table_on_wrong_key(struct peer_table *table, enum peer_scope scope, uint32_t node)
{
    peer_table_lock(table);
    struct peer_listing *listing = listing_in(peer_table_entry(table, node), scope);
    if (listing && replica_key_is_set(&listing->successor))
        listing->expects_successor = !listing->expects_successor;
    peer_table_unlock(table);
}

void
peer_table_locate(const struct peer_table *table, const struct skein_public_key *key,
                  struct skein_addr *addr)
{
    skein_assert(skein_shard_index() == table->shard);
    if (table->locate)
        table->locate(table->locate_arg, key, addr);
}
