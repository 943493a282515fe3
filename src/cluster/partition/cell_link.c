/* SPDX-License-Identifier: Apache-2.0 */
/*
 * replica/link.h for one cell, over its shard's mesh. The map has the addresses and keys.
 *
 *   message: u32 the epoch at which the sender became a holder | the replica's message
 */
#include "cluster/partition/internal.h"
#include "replica/wire/envelope.h"

/* A host's peers, and those that are on their way out. */
#define PEER_COUNT_MAX (2 * REPLICA_NODES_MAX)
#define SINCE_BYTES 4u

struct cell_link {
    struct replica_link base;
    struct cell *cell;
    uint32_t lane;
    const struct replica_link_handler *handler;
    uint32_t peers[PEER_COUNT_MAX]; /* 0: free */
    struct replica_link_stats stats;
};

static struct cell_link *
of_base(struct replica_link *base)
{
    return BASE_CONTAINER_OF(base, struct cell_link, base);
}

static uint32_t *
find(struct cell_link *link, uint32_t node)
{
    for (uint32_t i = 0; i < PEER_COUNT_MAX; i++)
        if (link->peers[i] == node)
            return &link->peers[i];
    return NULL;
}

/* A node with a stale map may run a directory that it is going to delete. That must not be admitted
 * in place of the one that the map lists now. */
static bool
is_superseded(const struct cell_link *link, uint32_t from, uint32_t since)
{
    struct partition *partition = partition_map_find(link->cell->shard->map, link->cell->id);
    const struct partition_holder *holder = partition ? partition_holder(partition, from) : NULL;
    return holder && holder->since > since;
}

void
cell_link_on_message(struct cell_link *link, uint32_t from, struct bytes message)
{
    if (message.count <= SINCE_BYTES || !find(link, from))
        return;
    uint32_t since = (uint32_t)wire_load(message.data, SINCE_BYTES);
    message.data += SINCE_BYTES;
    message.count -= SINCE_BYTES;
    if (message.data[0] == ENVELOPE_GENESIS && is_superseded(link, from, since))
        return;
    link->stats.received++;
    link->stats.received_bytes += message.count;
    link->handler->on_message(link->handler->owner, from, message);
}

void
cell_link_on_lost(struct cell_link *link, uint32_t node)
{
    if (find(link, node))
        link->handler->on_lost(link->handler->owner, node);
}

static int
start(struct replica_link *base, const struct replica_link_handler *handler)
{
    of_base(base)->handler = handler;
    of_base(base)->cell->peers = of_base(base);
    return 0;
}

static bool
connected(struct replica_link *base, uint32_t node)
{
    return mesh_connected(of_base(base)->cell->shard, node);
}

static int
put(struct cell_link *link, uint32_t node, struct bytes message, bool ahead)
{
    struct partition_shard *shard = link->cell->shard;
    struct mesh_head head = {MESH_RAFT, shard->node, link->lane, link->cell->id};
    if (!find(link, node))
        return -SKEIN_ENOTFOUND;
    if (!mesh_connected(shard, node)) {
        link->stats.dropped_unconnected++;
        return -SKEIN_EAGAIN;
    }
    uint8_t since[SINCE_BYTES];
    wire_store(since, link->cell->since, sizeof since);
    if (mesh_send(shard, node, &head, bytes_borrow(since, sizeof since), message, ahead) < 0) {
        link->stats.dropped_queue_full++;
        return -SKEIN_EAGAIN;
    }
    link->stats.sent++;
    link->stats.sent_bytes += message.count;
    return 0;
}

static int
send_in_turn(struct replica_link *base, uint32_t node, struct bytes message)
{
    return put(of_base(base), node, message, false);
}

static int
send_ahead(struct replica_link *base, uint32_t node, struct bytes message)
{
    return put(of_base(base), node, message, true);
}

static int
set_peer(struct replica_link *base, const struct replica_peer *peer)
{
    struct cell_link *link = of_base(base);
    if (peer->node == link->cell->shard->node || find(link, peer->node))
        return 0;
    uint32_t *slot = find(link, 0);
    if (!slot)
        return -SKEIN_EAGAIN;
    *slot = peer->node;
    (void)connected(base, peer->node);
    return 0;
}

static void
drop_peer(struct replica_link *base, uint32_t node)
{
    uint32_t *slot = find(of_base(base), node);
    if (slot)
        *slot = 0;
}

static void
stats(struct replica_link *base, struct replica_link_stats *out_stats)
{
    *out_stats = of_base(base)->stats;
}

static void
stop(struct replica_link *base)
{
    of_base(base)->cell->peers = NULL;
    mem_free(of_base(base));
}

struct replica_link *
cell_link_open(struct cell *cell, const struct replica_options *options)
{
    static const struct replica_link_ops ops = {.name = "mesh",
                                                .start = start,
                                                .send = send_in_turn,
                                                .send_ahead = send_ahead,
                                                .connected = connected,
                                                .set_peer = set_peer,
                                                .drop_peer = drop_peer,
                                                .stats = stats,
                                                .stop = stop};
    struct cell_link *link = mem_zalloc(sizeof *link);
    link->base.ops = &ops;
    link->cell = cell;
    link->lane = cell_partition(cell, cell->shard->map)->lane;
    for (uint32_t i = 0; i < options->peer_count; i++)
        (void)set_peer(&link->base, &options->peers[i]);
    return &link->base;
}
