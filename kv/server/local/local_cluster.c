/* SPDX-License-Identifier: Apache-2.0 */
/* CLUSTER, READONLY, READWRITE and WAIT. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/host_port.h"
#include "cluster/partition/operator.h"
#include "kv/server/nodes/census.h"
#include "kv/server/local.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "resp/resp.h"
#include "kv/command/route.h"
#include "net/addr.h"

/*
 * The view of an unpartitioned cluster, which local_slots.c formats like that of a map.
 *
 * Cluster-aware clients see one shard with all slots. Its master is the leader of Raft group 0, and
 * the other nodes are its replicas, which a client asks for the new master after a failover.
 *
 * The leaders of the other Raft groups are not listed as masters. Every node answers DBSIZE, SCAN
 * and KEYS for all keys, and clients add up the answers of all masters.
 *
 * Every node accepts every command, so a stale map costs one forwarding hop and MOVED is never
 * sent. While the leader or its client address is unknown, this node is listed as the master.
 */

/* The host without brackets and port. It is empty for a wildcard address, and the client then uses
 * the host that it has connected to. */
static void
put_host(char out[NET_ADDR_TEXT_BYTES], const struct skein_addr *addr)
{
    char text[NET_ADDR_TEXT_BYTES];
    host_port_copy_host(net_addr_format(addr, text), out, NET_ADDR_TEXT_BYTES);
    if (strcmp(out, "0.0.0.0") == 0 || strcmp(out, "::") == 0)
        out[0] = 0;
}

static void
add_place(const struct kv_server *server, struct kv_places *shard, const struct replica_node *node,
          bool is_self)
{
    struct kv_place *place = &shard->places[shard->count++];
    *place = (struct kv_place){
        .node = node->node, .port = node->client.port, .is_self = is_self, .is_up = node->is_up};
    snprintf(place->id, sizeof place->id, "%0*" PRIx32, KV_PLACE_ID_DIGITS, node->node);
    snprintf(place->host, sizeof place->host, "%s",
             server->options.replica ? replica_client_host(server->options.replica, node->node)
                                     : "");
    if (!place->host[0])
        put_host(place->host, &node->client);
    shard->up_count += node->is_up;
}

void
kv_local_places(const struct kv_server *server, struct kv_places *shard)
{
    struct replica_status status = {0};
    struct replica_node nodes[REPLICA_NODES_MAX + 1] = {
        {.node = server->options.node, .is_up = true}};
    uint32_t count = 1, master = 0;
    if (server->options.replica) {
        replica_status(server->options.replica, &status);
        count = replica_nodes(server->options.replica, nodes);
    }
    if (nodes[0].client.port == 0)
        nodes[0].client = server->ports.addr;
    for (uint32_t i = 1; i < count; i++)
        if (nodes[i].node == status.leader_node && nodes[i].client.port && nodes[i].is_up)
            master = i;
    shard->count = shard->up_count = 0;
    shard->term = status.raft.hard_state.term;
    shard->has_leader = nodes[master].node == status.leader_node;
    add_place(server, shard, &nodes[master], master == 0);
    for (uint32_t i = 0; i < count; i++)
        if (i != master && nodes[i].client.port && !nodes[i].is_witness)
            add_place(server, shard, &nodes[i], i == 0);
}

static void
cluster_info(struct kv_local *local)
{
    struct wire_writer text = {0};
    struct replica_status status;
    replica_status(local->server->options.replica, &status);
    uint32_t ok = status.leader_node ? KV_SLOT_COUNT : 0;
    kv_local_printf(&text,
                    "cluster_state:%s\r\ncluster_slots_assigned:%u\r\ncluster_slots_ok:%u\r\n"
                    "cluster_slots_pfail:0\r\ncluster_slots_fail:%u\r\ncluster_known_nodes:%u\r\n"
                    "cluster_size:1\r\n",
                    ok ? "ok" : "fail", KV_SLOT_COUNT, ok, KV_SLOT_COUNT - ok,
                    status.raft.config.count);
    kv_local_text(local, &text);
    wire_writer_deinit(&text);
}

/* One range, of which the places are the holders. */
static void
reply_unpartitioned(struct kv_local *local, const struct kv_arg *subcommand)
{
    struct kv_places shard;
    kv_local_places(local->server, &shard);
    struct partition_summary range = {.last_slot = KV_SLOT_COUNT - 1, .leader = shard.places->node};
    struct partition_map_status status = {.epoch = (uint32_t)shard.term,
                                          .count = 1,
                                          .node_count = shard.count,
                                          .partitions = &range,
                                          .nodes = mem_zalloc(shard.count * sizeof(*status.nodes))};
    status.node = local->server->options.node;
    for (uint32_t i = 0; i < shard.count; i++) {
        const struct kv_place *place = &shard.places[i];
        status.nodes[i].node = place->node;
        status.nodes[i].is_up = place->is_up;
        status.nodes[i].client_port = place->port;
        snprintf(status.nodes[i].client_host, REPLICA_HOST_BYTES, "%s", place->host);
        if (i > 0)
            range.holders[range.holder_count++].node = (uint16_t)place->node;
    }
    kv_local_slots(local, subcommand, &status);
    mem_free(status.nodes);
}

static void
reply_view(struct kv_local *local, const struct kv_arg *subcommand)
{
    struct partition_map_status status;
    if (kv_local_is_partitioned(local->server)) {
        if (kv_local_is(subcommand, "myid"))
            partition_map_status(local->server->partitions, 0, &status);
        else
            kv_census_map_status(local->server, &status);
        kv_local_slots(local, subcommand, &status);
        partition_map_status_deinit(&status);
    } else if (kv_local_is(subcommand, "info")) {
        cluster_info(local); /* it also counts the members that clients cannot reach */
    } else {
        reply_unpartitioned(local, subcommand);
    }
}

static const char *const help[] = {
    "CLUSTER <subcommand> [<arg> ...]. Subcommands are:",
    "INFO",
    "    Return whether there is a leader, and how many slots and nodes there are.",
    "KEYSLOT <key>",
    "    Return the hash slot for <key>.",
    "MYID",
    "    Return the node id.",
    "NODES",
    "    Return the nodes, their roles and their slots.",
    "SHARDS",
    "    Return information about slot range mappings and the nodes that serve them.",
    "SLOTS",
    "    Return information about slots range mappings.",
    "HELP",
    "    Print this help.",
};

void
kv_local_cluster(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    static const char *const views[] = {"slots", "shards", "nodes", "info", "myid"};
    bool keyslot = kv_local_is(&argv[1], "keyslot");
    if (local->server->options.redis_mode == KV_REDIS_STANDALONE) {
        kv_reply_error(local->out, "ERR This instance has cluster support disabled");
        return;
    }
    for (size_t i = 0; i < BASE_COUNT_OF(views); i++) {
        if (!kv_local_is(&argv[1], views[i]))
            continue;
        if (argc == 2)
            reply_view(local, &argv[1]);
        else
            kv_local_wrong_arity(local, "cluster", views[i]);
        return;
    }
    if (keyslot && argc == 3)
        kv_reply_integer(local->out, kv_slot(argv[2]));
    else if (keyslot)
        kv_local_wrong_arity(local, "cluster", "keyslot");
    else if (kv_local_is(&argv[1], "help"))
        kv_local_help(local, help, BASE_COUNT_OF(help));
    else
        kv_local_unknown_subcommand(local, &argv[1], "CLUSTER");
}

const char *
kv_local_mode(const struct kv_server *server)
{
    return server->options.redis_mode == KV_REDIS_CLUSTER ? "cluster" : "standalone";
}

/* Cluster clients send READONLY to a replica, which may then answer reads itself. */
void
kv_local_readonly(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    local->conn->reads.level = REPLICA_FOLLOWER;
    kv_reply_simple(local->out, "OK");
}

void
kv_local_readwrite(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    local->conn->reads = (struct kv_read_mode){0};
    kv_reply_simple(local->out, "OK");
}

static uint32_t
root_voter_count(const struct kv_server *server, const struct partition_map *map)
{
    struct replica_status status;
    uint32_t count = 0;
    if (server->options.replica) {
        replica_status(server->options.replica, &status);
        return raft_config_count(&status.raft.config, RAFT_VOTER);
    }
    for (uint32_t i = 0; map && i < map->node_count; i++)
        count += (map->nodes[i].flags & ~PARTITION_NODE_DRAINING) == PARTITION_NODE_ROOT;
    return count;
}

/* Of the partition that has the fewest. It does not suspend, because a script may ask. */
static uint32_t
voter_count(const struct kv_server *server)
{
    if (!server->layout->epoch)
        return root_voter_count(server, NULL);
    const struct partition_map *map = partition_shard_map(server->partitions);
    uint32_t fewest = UINT32_MAX;
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++) {
        uint32_t count = partition_is_home(map, one) ? root_voter_count(server, map) : 0;
        for (uint32_t i = 0; i < one->holder_count; i++)
            count += one->holders[i].role == PARTITION_VOTER;
        if (!partition_is_empty(map, one) && count < fewest)
            fewest = count;
    }
    return fewest;
}

static bool
is_timeout(struct kv_local *local, struct kv_arg arg)
{
    int64_t timeout_ms;
    if (!kv_resp_integer(arg.data, arg.count, &timeout_ms))
        kv_reply_error(local->out, "ERR timeout is not an integer or out of range");
    else if (timeout_ms < 0)
        kv_reply_error(local->out, "ERR timeout is negative");
    else
        return true;
    return false;
}

/* A witness votes only in the Raft groups that the cluster began with. */
static bool
has_keys_at_home(const struct kv_server *server)
{
    if (!server->layout->epoch)
        return true;
    const struct partition_map *map = partition_shard_map(server->partitions);
    for (const struct partition *one = map->partitions; one < map->partitions + map->count; one++)
        if (partition_is_home(map, one) && !partition_is_empty(map, one))
            return true;
    return false;
}

/* The voters with data that keep up. A leader knows them, and a follower whom it hears. */
static uint32_t
full_voter_count(struct replica *group, const struct raft_status *raft)
{
    struct replica_node nodes[REPLICA_NODES_MAX + 1];
    uint32_t node_count = replica_nodes(group, nodes), count = 0;
    for (uint32_t i = 0; i < raft->config.count; i++) {
        uint64_t id = raft->config.ids[i];
        if ((raft->config.roles[i] & (RAFT_VOTER | RAFT_WITNESS)) != RAFT_VOTER)
            continue;
        if (raft->role == RAFT_LEADER) {
            const struct raft_peer_status *peer = raft_status_peer(raft, id);
            count += id == raft->id || (peer && peer->match >= raft->hard_state.commit);
            continue;
        }
        for (uint32_t k = 0; k < node_count; k++)
            count += nodes[k].node == replica_raft_node(id) && nodes[k].is_up;
    }
    return count;
}

/* An acknowledged write is on a majority already, so WAIT returns the size of that majority
 * without its leader, and does not wait. A witness, which is no copy, completes a majority only
 * while a voter with data is down or lags. */
void
kv_local_wait(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    const struct kv_server *server = local->server;
    struct replica_status status;
    int64_t wanted;
    if (!kv_resp_integer(argv[1].data, argv[1].count, &wanted)) {
        kv_reply_error(local->out, "ERR value is not an integer or out of range");
        return;
    }
    if (!is_timeout(local, argv[2]))
        return;
    uint32_t copy_count = voter_count(server) / 2 + 1;
    bool uses_root = server->options.replica && has_keys_at_home(server);
    for (uint32_t i = 0; uses_root && i < server->group_count; i++) {
        replica_status(kv_server_group(server, i), &status);
        if (raft_config_count(&status.raft.config, RAFT_WITNESS) == 0)
            continue;
        uint32_t full_count = full_voter_count(kv_server_group(server, i), &status.raft);
        if (full_count < copy_count)
            copy_count = full_count;
    }
    kv_reply_integer(local->out, copy_count > 0 ? copy_count - 1 : 0);
}

/* Each voter of that majority has synced the write, but a witness only without its data. Beyond
 * those, only the leader knows who has everything that is committed. */
static uint32_t
synced_copy_count(const struct kv_server *server)
{
    struct replica_status status;
    uint32_t majority = voter_count(server) / 2 + 1, known_count = 0;
    if (!server->options.replica || !has_keys_at_home(server))
        return majority;
    replica_status(server->options.replica, &status);
    const struct raft_status *raft = &status.raft;
    uint32_t witness_count = raft_config_count(&raft->config, RAFT_WITNESS);
    bool leads_all =
        raft->role == RAFT_LEADER && server->group_count == 1 && !server->layout->epoch;
    for (uint32_t i = 0; i < raft->peer_count && leads_all; i++)
        known_count += !raft->peers[i].witness && !raft->peers[i].learner &&
                       raft->peers[i].match >= raft->hard_state.commit;
    uint32_t count = majority > witness_count ? majority - witness_count : 1;
    if (known_count > count)
        count = known_count < majority ? known_count : majority;
    return count;
}

/* One of the copies counts as the local one. */
void
kv_local_waitaof(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    int64_t own, wanted;
    if (!kv_resp_integer(argv[1].data, argv[1].count, &own)) {
        kv_reply_error(local->out, "ERR value is not an integer or out of range");
    } else if (own < 0 || own > 1) {
        kv_reply_error(local->out, "ERR value is out of range, value must between 0 and 1");
    } else if (!kv_resp_integer(argv[2].data, argv[2].count, &wanted) || wanted < 0) {
        kv_reply_error(local->out, "ERR value is out of range, must be positive");
    } else if (is_timeout(local, argv[3])) {
        kv_reply_array(local->out, 2);
        kv_reply_integer(local->out, 1);
        kv_reply_integer(local->out, synced_copy_count(local->server) - 1);
    }
}
