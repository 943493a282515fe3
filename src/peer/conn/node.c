/* SPDX-License-Identifier: Apache-2.0 */
/* Opens and closes a node's instance of this layer, and its part on each shard. */
#include "peer/node.h"

#include "base/mem.h"
#include "peer/table/entry.h"
#include "skein/call.h"
#include "peer/call.h"
#include "peer/reports.h"
#include "skein/shard.h"

static struct peer_shard *
add_shard(struct peer_node *node)
{
    struct peer_shard *shard = mem_zalloc(sizeof *shard);
    shard->node = node;
    shard->index = skein_shard_index();
    list_init(&shard->listeners);
    skein_assert(!node->shards[shard->index]);
    node->shards[shard->index] = shard;
    return shard;
}

static void
remove_shard(struct peer_shard *shard)
{
    skein_assert(shard->index == skein_shard_index());
    shard->node->shards[shard->index] = NULL;
    mem_free(shard);
}

void
peer_node_open(struct replica_link *link, struct peer_table *table)
{
    struct peer_node *node = mem_zalloc(sizeof *node);
    node->link = link;
    node->table = table;
    node->number = table->node;
    node->home = skein_shard_index();
    node->shard_count = skein_shard_count();
    node->shards = mem_zalloc(node->shard_count * sizeof(struct peer_shard *));
    link->node = node;
    (void)add_shard(node);
    peer_calls_open(node);
    node->reports = reports_open(node);
}

void
peer_node_close(struct peer_node *node)
{
    peer_calls_close(node);
    reports_close(node->reports);
    peer_table_close(node->table);
    remove_shard(node->shards[node->home]);
    for (unsigned i = 0; i < node->shard_count; i++)
        skein_assert(!node->shards[i]);
    node->link->node = NULL;
    mem_free(node->shards);
    mem_free(node);
}

struct peer_shard *
peer_shard_open(struct peer_node *node)
{
    return skein_shard_index() == node->home ? node->shards[node->home] : add_shard(node);
}

void
peer_shard_close(struct peer_shard *shard)
{
    if (shard->index != shard->node->home)
        remove_shard(shard);
}

struct peer_shard *
peer_shard_here(const struct peer_node *node)
{
    return node ? node->shards[skein_shard_index()] : NULL;
}
