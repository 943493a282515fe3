/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A node's report on its links: which nodes it cannot reach and, on the root's leader, which voters
 * will remain after a running membership change. This part ends a report that asks for it
 * (local_report.c):
 *
 *   u32 LOCAL_LINKS_TAG | u8 leads the root | u8 count x u16 future voter |
 *   to the end: u16 node | u8 whether it is the root's link that fails
 *
 * Before that comes one record for each link that only nodes of the cluster can relay:
 *
 *   u32 LOCAL_RELAYED_TAG | u16 node | u8 count x u16 relaying node
 *
 * Followers exchange no messages until their leader is gone, so a partition's links must be probed.
 * The service for that, PEER_PRESENCE, also tells which process answers:
 *
 *   request: u8 asks for readiness
 *   reply:   u64 process | u64 uptime in ns | u8 is ready
 */
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "cluster/partition/node_list.h"
#include "peer/call.h"
#include "replica/control.h"
#include "peer/conn/link_relay.h"
#include "replica/reconfig/steer.h"
#include "replica/replica.h"

/* ---- presence ---- */

int
local_presence_serve(void *arg, const struct peer_request *request, struct wire_writer *reply)
{
    struct partition_host *host = arg;
    bool asks_readiness = request->body.count > 0 && request->body.data[0] != 0;
    char why[256];
    bool is_ready = asks_readiness && partition_is_ready(host->shards[0], why);
    wire_put_u64(reply, host->stops.process);
    wire_put_u64(reply, skein_now_ns() - host->stops.started_ns);
    wire_put_u8(reply, is_ready);
    return 0;
}

int
local_presence_ask(struct partition_shard *shard, uint32_t node, bool asks_readiness,
                   struct presence *out_presence)
{
    const uint8_t body = asks_readiness;
    const struct peer_call call = {PEER_PRESENCE, bytes_borrow(&body, 1),
                                   timeouts_deadline(partition_timeouts(shard), TIMEOUT_BARRIER)};
    struct peer_reply reply = peer_call(partition_peer_node(shard), node, &call);
    struct wire_reader in = wire_reader_of(reply.body.data, reply.body.count);
    out_presence->process = wire_get_u64(&in);
    out_presence->uptime_ns = wire_get_u64(&in);
    out_presence->is_ready = wire_get_u8(&in) != 0;
    bytes_unref(&reply.body);
    if (reply.status == 0 && !in.failed)
        return 0;
    *out_presence = (struct presence){0};
    return -SKEIN_ENOLEADER;
}

/* ---- links ---- */

static void
put_cut(struct wire_writer *out, uint32_t node, bool is_root)
{
    wire_put_u16(out, (uint16_t)node);
    wire_put_u8(out, is_root);
}

static bool
may_vote_in(struct partition *partition, uint32_t node)
{
    const struct partition_holder *holder = partition_holder(partition, node);
    return holder && partition_holder_may_vote(holder);
}

/*
 * Flags each node that votes in the same partition as this node. @out_is_neighbour is indexed like
 * the map's nodes.
 */
static void
find_neighbours(struct partition_shard *shard, bool out_is_neighbour[SKEIN_PARTITION_NODES_MAX])
{
    struct partition_map *map = shard->map;
    for (uint32_t i = 0; i < map->count + map->split.pending; i++) {
        struct partition *one = i < map->count ? partition_at(map, i) : &map->split.child;
        for (uint32_t h = 0; may_vote_in(one, shard->node) && h < one->holder_count; h++)
            if (one->holders[h].node != shard->node && partition_holder_may_vote(&one->holders[h]))
                out_is_neighbour[partition_map_node(map, one->holders[h].node) - map->nodes] = true;
    }
}

void
local_links_try(struct partition_shard *shard, struct wire_writer *out_cuts)
{
    bool is_neighbour[SKEIN_PARTITION_NODES_MAX] = {false};
    struct node_list nodes = {0};
    const uint8_t asks_readiness = false;
    if (!shard->map)
        return;
    find_neighbours(shard, is_neighbour);
    for (uint32_t i = 0; i < shard->map->node_count; i++) {
        uint32_t node = shard->map->nodes[i].peer.node;
        if (!is_neighbour[i])
            continue;
        /* A report must not wait for a node that is known to be down. */
        if (mesh_connected(shard, node) || partition_node_is_up(shard, node))
            node_list_add(&nodes, node);
        else
            put_cut(out_cuts, node, false);
    }
    /* This timeout equals that of the report's read barriers, which run at the same time. */
    const struct peer_call call = {PEER_PRESENCE, bytes_borrow(&asks_readiness, 1),
                                   timeouts_deadline(partition_timeouts(shard), TIMEOUT_BARRIER)};
    struct peer_replies replies =
        peer_call_all(partition_peer_node(shard), nodes.numbers, nodes.count, &call);
    /* Only a missing answer counts as a cut link. An error reply proves that the link works. */
    for (uint32_t i = 0; i < replies.count; i++)
        if (replies.list[i].status == -SKEIN_ETIMEDOUT)
            put_cut(out_cuts, replies.list[i].node, false);
    peer_replies_deinit(&replies);
}

void
local_links_put(const struct partition_host *host, const struct wire_writer *cuts,
                struct wire_writer *reply)
{
    const struct replica *root = host->shards[0]->stopping ? NULL : host->options.root;
    bool leads = root && replica_leads(root);
    uint16_t future[REPLICA_NODES_MAX];
    uint32_t future_count = leads ? replica_future_voters(root, future) : 0;
    wire_put_u32(reply, LOCAL_LINKS_TAG);
    wire_put_u8(reply, leads);
    wire_put_u8(reply, (uint8_t)future_count);
    for (uint32_t i = 0; i < future_count; i++)
        wire_put_u16(reply, future[i]);
    for (uint32_t i = 0; root && i < replica_roster(root)->count; i++)
        if (!replica_hears(root, replica_roster(root)->peers[i].node))
            put_cut(reply, replica_roster(root)->peers[i].node, true);
    if (cuts->count > 0)
        wire_put_raw(reply, cuts->data, cuts->count);
}

void
local_links_decode(struct wire_reader *in, uint32_t node, bool is_current,
                   struct replica_context *context)
{
    bool leads = wire_get_u8(in) != 0;
    uint32_t future_count = wire_get_u8(in);
    uint16_t future[REPLICA_NODES_MAX];
    in->failed |= future_count > REPLICA_NODES_MAX ||
                  wire_left(in) > 3 * (size_t)(SKEIN_PARTITION_NODES_MAX + 2 * REPLICA_NODES_MAX);
    for (uint32_t i = 0; !in->failed && i < future_count; i++)
        future[i] = wire_get_u16(in);
    /* Prefer the report of a leader that has passed a read barrier, because a deposed leader may
     * still believe that it leads. */
    if (!in->failed && leads && (is_current || !context->has_leader)) {
        context->has_leader = is_current;
        context->future_count = future_count;
        memcpy(context->future_voters, future, future_count * sizeof *future);
    }
    while (!in->failed && wire_left(in) > 0) {
        struct replica_cut cut = {.from = (uint16_t)node, .to = wire_get_u16(in)};
        cut.is_root = wire_get_u8(in) != 0;
        mem_grow(&context->cuts, &context->cut_capacity, context->cut_count, sizeof cut);
        context->cuts[context->cut_count] = cut;
        context->cut_count += !in->failed;
    }
}

/* ---- relayed links ---- */

/* The node that has @key, or 0. */
static uint32_t
node_with(struct partition_shard *shard, const struct node_list *nodes,
          const struct skein_public_key *key)
{
    for (uint32_t i = 0; i < nodes->count; i++) {
        uint32_t node = node_list_at(nodes, i);
        if (peer_table_has_key(shard->mesh.table, PEER_CLUSTER, node, key))
            return node;
    }
    return 0;
}

static void
put_relayed(struct partition_shard *shard, const struct node_list *nodes,
            const struct replica_peer *peer, struct wire_writer *reply)
{
    const struct replica_link *link = shard->host->options.link;
    const struct replica_relays *relays = link_relays(link);
    const struct link_path path = link_path_to(link, &peer->key);
    uint32_t relaying[REPLICA_RELAYS_MAX], count = 0;
    for (uint32_t i = 0; i < relays->count; i++) {
        if (!(path.relay_mask & 1u << i))
            continue;
        relaying[count] = node_with(shard, nodes, &relays->list[i].key);
        if (relaying[count++] == 0)
            return; /* this relay is not a node, so no node's failure cuts the link */
    }
    if (count == 0)
        return;
    wire_put_u32(reply, LOCAL_RELAYED_TAG);
    wire_put_u16(reply, (uint16_t)peer->node);
    wire_put_u8(reply, (uint8_t)count);
    for (uint32_t i = 0; i < count; i++)
        wire_put_u16(reply, (uint16_t)relaying[i]);
}

void
local_relayed_put(struct partition_host *host, struct wire_writer *reply)
{
    struct partition_shard *shard = host->shards[0];
    struct node_list nodes = {0};
    if (shard->stopping || !link_relays(host->options.link))
        return;
    node_list_add_cluster(&nodes, host->options.root, shard->map, 0);
    for (uint32_t i = 0; i < nodes.count; i++) {
        struct replica_peer peer;
        if (peer_table_listing(shard->mesh.table, PEER_CLUSTER, node_list_at(&nodes, i), &peer))
            put_relayed(shard, &nodes, &peer, reply);
    }
}

void
local_relayed_decode(struct wire_reader *in, uint32_t node, struct replica_context *context)
{
    struct replica_cut cut = {.from = (uint16_t)node, .to = wire_get_u16(in)};
    cut.relay_count = wire_get_u8(in);
    in->failed |= cut.relay_count == 0 || cut.relay_count > REPLICA_RELAYS_MAX;
    for (uint32_t i = 0; !in->failed && i < cut.relay_count; i++)
        cut.relays[i] = wire_get_u16(in);
    if (in->failed)
        return;
    mem_grow(&context->cuts, &context->cut_capacity, context->cut_count, sizeof cut);
    context->cuts[context->cut_count++] = cut;
}
