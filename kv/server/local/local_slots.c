/* SPDX-License-Identifier: Apache-2.0 */
/*
 * CLUSTER SLOTS, SHARDS, NODES and INFO.
 *
 * The master of a range is its partition's leader. In Redis a node is either a master or a replica,
 * and CLUSTER NODES can say nothing else. There, a node that leads any partition is a master with
 * those slots, and any other node is a replica of the leader of one of its partitions.
 */
#include <stdio.h>

#include "cluster/partition/operator.h"
#include "kv/server/local.h"

#define ID_FORMAT "%040x"

static void
put_id(struct kv_local *local, uint32_t node)
{
    char id[48];
    snprintf(id, sizeof id, ID_FORMAT, node);
    kv_local_bulk(local, id);
}

static bool
takes_clients(const struct partition_node_summary *node)
{
    return node && node->is_up && node->client_port;
}

/* Every node forwards, so while the leader is unknown any other may stand in for it. */
static const struct partition_node_summary *
master_of(const struct partition_map_status *map_status, const struct partition_summary *partition)
{
    const struct partition_node_summary *node =
        partition_map_status_node(map_status, partition->leader);
    if (node && node->client_port)
        return node;
    for (uint32_t i = 0; !takes_clients(node) && i < partition->holder_count; i++)
        node = partition_map_status_node(map_status, partition->holders[i].node);
    for (uint32_t i = 0; !takes_clients(node) && i < map_status->node_count; i++)
        node = &map_status->nodes[i];
    return node && node->client_port ? node : NULL;
}

/* The master comes first. Replicas that are leaving are left out, and with @only_up those that are
 * down. */
static uint32_t
list_nodes(const struct partition_map_status *map_status, const struct partition_summary *partition,
           bool only_up, const struct partition_node_summary *out[PARTITION_HOLDERS_MAX + 1])
{
    uint32_t count = 1;
    if (!(out[0] = master_of(map_status, partition)))
        return 0;
    for (uint32_t i = 0; i < partition->holder_count; i++) {
        const struct partition_holder *holder = &partition->holders[i];
        const struct partition_node_summary *node =
            partition_map_status_node(map_status, holder->node);
        if (node != out[0] && node->client_port && holder->role != PARTITION_LEAVING &&
            (node->is_up || !only_up))
            out[count++] = node;
    }
    return count;
}

/* Ranges have no master only until the first node has reported its client address. */
static uint32_t
range_count(const struct partition_map_status *map_status)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < map_status->count; i++)
        count += master_of(map_status, &map_status->partitions[i]) != NULL;
    return count;
}

/* Clients keep one role for each node. One that they took for a replica would miss their SCRIPT
 * LOAD and SCAN, which go to every master. So a node that leads anything is nobody's replica here.
 */
static uint32_t
drop_masters(const struct partition_node_summary **nodes, uint32_t count)
{
    uint32_t kept = 1;
    for (uint32_t i = 1; i < count; i++)
        if (nodes[i]->leader_count == 0)
            nodes[kept++] = nodes[i];
    return kept;
}

static void
put_slots(struct kv_local *local, const struct partition_map_status *map_status)
{
    kv_reply_array(local->out, range_count(map_status));
    for (uint32_t i = 0; i < map_status->count; i++) {
        const struct partition_node_summary *nodes[PARTITION_HOLDERS_MAX + 1];
        uint32_t count = list_nodes(map_status, &map_status->partitions[i], true, nodes);
        if (count == 0)
            continue;
        count = drop_masters(nodes, count);
        kv_reply_array(local->out, 2 + count);
        kv_reply_integer(local->out, map_status->partitions[i].first_slot);
        kv_reply_integer(local->out, map_status->partitions[i].last_slot);
        for (uint32_t k = 0; k < count; k++) {
            kv_reply_array(local->out, 4);
            kv_local_bulk(local, nodes[k]->client_host);
            kv_reply_integer(local->out, nodes[k]->client_port);
            put_id(local, nodes[k]->node);
            kv_local_map(local, 0);
        }
    }
}

static void
put_shard_node(struct kv_local *local, const struct partition_node_summary *node, bool is_master)
{
    kv_local_map(local, 7);
    kv_local_bulk(local, "id");
    put_id(local, node->node);
    kv_local_bulk(local, "port");
    kv_reply_integer(local->out, node->client_port);
    kv_local_bulk(local, "ip");
    kv_local_bulk(local, node->client_host);
    kv_local_bulk(local, "endpoint");
    kv_local_bulk(local, node->client_host);
    kv_local_bulk(local, "role");
    kv_local_bulk(local, is_master ? "master" : "replica");
    kv_local_bulk(local, "replication-offset");
    kv_reply_integer(local->out, 0);
    kv_local_bulk(local, "health");
    kv_local_bulk(local, is_master || node->is_up ? "online" : "fail");
}

static void
put_shards(struct kv_local *local, const struct partition_map_status *map_status)
{
    kv_reply_array(local->out, range_count(map_status));
    for (uint32_t i = 0; i < map_status->count; i++) {
        const struct partition_node_summary *nodes[PARTITION_HOLDERS_MAX + 1];
        uint32_t count = list_nodes(map_status, &map_status->partitions[i], false, nodes);
        if (count == 0)
            continue;
        kv_local_map(local, 2);
        kv_local_bulk(local, "slots");
        kv_reply_array(local->out, 2);
        kv_reply_integer(local->out, map_status->partitions[i].first_slot);
        kv_reply_integer(local->out, map_status->partitions[i].last_slot);
        kv_local_bulk(local, "nodes");
        kv_reply_array(local->out, count);
        for (uint32_t k = 0; k < count; k++)
            put_shard_node(local, nodes[k], k == 0);
    }
}

/* A node's part in CLUSTER NODES. */
struct role {
    struct wire_writer slots;
    uint32_t follows;
};

/* **Returns** one role for each node of @map_status. */
static struct role *
find_roles(const struct partition_map_status *map_status)
{
    struct role *roles = mem_zalloc((map_status->node_count + 1) * sizeof *roles);
    for (uint32_t i = 0; i < map_status->count; i++) {
        const struct partition_summary *partition = &map_status->partitions[i];
        const struct partition_node_summary *nodes[PARTITION_HOLDERS_MAX + 1];
        uint32_t count = list_nodes(map_status, partition, false, nodes);
        if (count > 0)
            kv_local_printf(&roles[nodes[0] - map_status->nodes].slots, " %u-%u",
                            partition->first_slot, partition->last_slot);
        for (uint32_t k = 1; k < count; k++)
            roles[nodes[k] - map_status->nodes].follows = nodes[0]->node;
    }
    return roles;
}

static void
put_nodes(struct kv_local *local, const struct partition_map_status *map_status)
{
    struct wire_writer text = {0};
    struct role *roles = find_roles(map_status);
    for (uint32_t i = 0; i < map_status->node_count; i++) {
        const struct partition_node_summary *node = &map_status->nodes[i];
        bool is_master = roles[i].slots.count || !roles[i].follows;
        bool is_up = node->is_up || roles[i].slots.count;
        char master[48] = "-";
        if (!node->client_port)
            continue;
        if (!is_master)
            snprintf(master, sizeof master, ID_FORMAT, roles[i].follows);
        kv_local_printf(&text, ID_FORMAT " %s:%u@%u %s%s%s %s 0 0 %u %s", node->node,
                        node->client_host, node->client_port, node->client_port,
                        node->node == map_status->node ? "myself," : "",
                        is_master ? "master" : "slave", is_up ? "" : ",fail", master,
                        map_status->epoch, is_up ? "connected" : "disconnected");
        wire_put_raw(&text, roles[i].slots.data, roles[i].slots.count);
        wire_put_u8(&text, '\n');
        wire_writer_deinit(&roles[i].slots);
    }
    kv_local_text(local, &text);
    wire_writer_deinit(&text);
    mem_free(roles);
}

/* Clients such as ioredis refuse to connect while the state is "fail", so one partition that is
 * down must not cause it. Redis does the same without cluster-require-full-coverage. */
static void
put_info(struct kv_local *local, const struct partition_map_status *map_status)
{
    struct wire_writer text = {0};
    uint32_t assigned = map_status->count ? KV_SLOT_COUNT : 0, ok = 0, master_count = 0;
    for (uint32_t i = 0; i < map_status->count; i++)
        if (map_status->partitions[i].leader)
            ok += map_status->partitions[i].last_slot - map_status->partitions[i].first_slot + 1;
    for (uint32_t i = 0; i < map_status->node_count; i++)
        master_count += map_status->nodes[i].leader_count > 0;
    kv_local_printf(&text,
                    "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\n"
                    "cluster_slots_pfail:0\r\ncluster_slots_fail:%u\r\ncluster_known_nodes:%u\r\n"
                    "cluster_size:%u\r\ncluster_current_epoch:%u\r\n",
                    ok > 0 ? "ok" : "fail", assigned, ok, assigned - ok, map_status->node_count,
                    master_count, map_status->epoch);
    kv_local_text(local, &text);
    wire_writer_deinit(&text);
}

void
kv_local_slots(struct kv_local *local, const struct kv_arg *subcommand,
               const struct partition_map_status *map_status)
{
    if (kv_local_is(subcommand, "myid"))
        put_id(local, map_status->node);
    else if (kv_local_is(subcommand, "slots"))
        put_slots(local, map_status);
    else if (kv_local_is(subcommand, "shards"))
        put_shards(local, map_status);
    else if (kv_local_is(subcommand, "nodes"))
        put_nodes(local, map_status);
    else
        put_info(local, map_status);
}
