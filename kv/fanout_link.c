/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/node_parts.h"

#include "cluster/partition/node.h"
#include "cluster/partition/node_list.h"
#include "cluster/partition/transport/ask.h"
#include "kv/server/server.h"
#include "replica/control.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"

_Static_assert(KV_FANOUT_TAG == CONTROL_SIDE_SERVICE, "the root passes these frames to the server");

static void
list_members(struct replica *root, struct wire_writer *out)
{
    struct replica_node nodes[REPLICA_NODES_MAX + 1];
    uint32_t count = replica_nodes(root, nodes);
    for (uint32_t i = 1; i < count; i++)
        if (nodes[i].is_up && !nodes[i].is_witness)
            wire_put_u32(out, nodes[i].node);
}

static void
list_nodes_of_map(const struct kv_server *server, struct wire_writer *out)
{
    struct node_list nodes = {0};
    node_list_add_cluster(&nodes, NULL, partition_shard_map(server->partitions),
                          PARTITION_NODE_NO_DATA);
    for (uint32_t i = 0; i < nodes.count; i++) {
        uint32_t node = node_list_at(&nodes, i);
        if (node != server->options.node && partition_node_is_up(server->partitions, node))
            wire_put_u32(out, node);
    }
}

static void
list_nodes(struct kv_server *server, struct wire_writer *out)
{
    if (server->layout->epoch)
        list_nodes_of_map(server, out);
    else if (server->options.replica)
        list_members(server->options.replica, out);
}

static bool
send_frame(struct kv_server *server, uint32_t node, struct bytes frame)
{
    struct replica *root = server->options.replica;
    if (!server->layout->epoch)
        return root && control_side_send(root, node, frame.data, frame.count);
    partition_note(server->partitions, node, frame, (struct bytes){0});
    return true;
}

static bool
path_to(struct kv_server *server, uint32_t node, struct peer_path *out_path)
{
    struct replica *root = server->options.replica;
    if (!server->layout->epoch)
        return root && replica_peer_path(root, node, out_path);
    *out_path = partition_peer_path(server->partitions, node);
    return true;
}

static struct peer_table *
table_of(const struct kv_server *server)
{
    if (server->layout->epoch)
        return link_peer_table(partition_shard_options(server->partitions)->link);
    return server->options.replica ? replica_peer_table(server->options.replica) : NULL;
}

const struct kv_fanout_link kv_fanout_link = {list_nodes, send_frame, path_to, table_of};
