/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Serves a service's own protocols on the node's QUIC endpoint. The endpoint completes a handshake
 * with any key, because a new node must be able to present its ticket. This file therefore
 * authorizes the keys. It also limits the connections, so that the endpoint always has capacity
 * left for Raft.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/list.h"
#include "base/mem.h"
#include "base/units.h"
#include "cluster/partition/node.h"
#include "node/service.h"
#include "obs/log.h"
#include "peer/conn/link_relay.h"
#include "peer/table.h"
#include "peer/transport/link_tcp.h"
#include "replica/reconfig/steer.h"
#include "skein/dns.h"

#define CONNECTION_COUNT_MAX 64u
#define OUTSIDER_COUNT_MAX 32u
#define RESERVED_PREFIX "skein-"

struct served {
    struct skein_list link;
    const struct node_protocol *protocol;
    struct skein_quic_conn *conn;
    struct skein_public_key key;
    uint32_t from;
};

static struct replica_link *
link_of(const struct skein_node *node)
{
    return partition_shard_options(node->replicas.access.partitions)->link;
}

struct skein_quic *
skein_node_quic(struct skein_node *node)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    return link_secure_quic(link_of(node));
}

static bool
matches(const struct replica_peer *peer, uint32_t number, const struct skein_public_key *key)
{
    if (!replica_key_is_set(&peer->key))
        return false;
    return key ? skein_public_key_equal(&peer->key, key) : peer->node == number;
}

/*
 * Returns the member or data node that has @key, or that has @number if @key is NULL. The result is
 * valid until the caller suspends. If this node has the member list (the roster), it uses the
 * partition map only for data nodes, because the map lags behind membership changes.
 */
static const struct replica_peer *
find_node(const struct skein_node *node, uint32_t number, const struct skein_public_key *key)
{
    const struct roster *roster = node->replicas.root ? replica_roster(node->replicas.root) : NULL;
    const struct partition_map *map = partition_shard_map(node->replicas.access.partitions);
    const unsigned skipped = PARTITION_NODE_GONE | (roster ? PARTITION_NODE_ROOT : 0);
    for (uint32_t i = 0; roster && i < roster->count; i++)
        if (matches(&roster->peers[i], number, key))
            return &roster->peers[i];
    for (uint32_t i = 0; map && i < map->node_count; i++)
        if (!(map->nodes[i].flags & skipped) && matches(&map->nodes[i].peer, number, key))
            return &map->nodes[i].peer;
    return NULL;
}

/* ---- serving ---- */

/* Returns whether the connection is still authorized. A removed node loses its connection even if
 * its key has a sufficient role, because the handler may trust the node number in `from`. */
static bool
is_allowed(const struct served *served)
{
    struct skein_node *node = served->protocol->node;
    if (served->from != 0)
        return find_node(node, 0, &served->key) != NULL;
    return root_access_key_role(&node->replicas.access, &served->key) >= served->protocol->role;
}

static bool
has_room(const struct node_cluster *cluster, bool is_outsider)
{
    uint32_t count = 0, outsider_count = 0;
    list_for_each (link, &cluster->conns) {
        count++;
        outsider_count += LIST_ENTRY(link, struct served, link)->from == 0;
    }
    return count < CONNECTION_COUNT_MAX && (!is_outsider || outsider_count < OUTSIDER_COUNT_MAX);
}

static void
served_main(void *arg)
{
    struct served *served = arg;
    served->protocol->handler(served->protocol->arg, served->conn, served->from);
    list_remove(&served->link);
    if (skein_cancelled())
        skein_quic_conn_abort(served->conn, SKEIN_NODE_CLOSE_UNAVAILABLE);
    skein_quic_conn_close(served->conn);
    mem_free(served);
}

static void
refuse(struct served *served, uint64_t code, const char *why)
{
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    obs_log(OBS_WARN, "serve", "connection refused", "protocol=\"%s\" key=%s why=\"%s\"",
            served->protocol->name, skein_public_key_format(&served->key, key), why);
    skein_quic_conn_abort(served->conn, code);
    skein_quic_conn_close(served->conn);
    mem_free(served);
}

static void
take_connection(const struct node_protocol *protocol, struct skein_quic_conn *conn)
{
    struct node_cluster *cluster = &protocol->node->cluster;
    struct served *served = mem_alloc(sizeof *served);
    struct skein_quic_conn_info info;
    *served = (struct served){.protocol = protocol, .conn = conn};
    skein_quic_conn_info(conn, &info);
    memcpy(served->key.bytes, info.identity->key, sizeof served->key.bytes);
    const struct replica_peer *peer = find_node(protocol->node, 0, &served->key);
    served->from = peer ? peer->node : 0;
    if (!is_allowed(served))
        refuse(served, SKEIN_NODE_CLOSE_FORBIDDEN,
               "the key does not belong to a node, and lacks the required role");
    else if (!has_room(cluster, served->from == 0) ||
             skein_spawn(&cluster->waits, "protocol", served_main, served, SKEIN_STACK_LARGE) < 0)
        refuse(served, SKEIN_NODE_CLOSE_UNAVAILABLE, "the node has too many connections");
    else
        list_push_back(&cluster->conns, &served->link);
}

static void
end_revoked(const struct node_protocol *protocol)
{
    list_for_each (link, &protocol->node->cluster.conns) {
        const struct served *served = LIST_ENTRY(link, struct served, link);
        if (served->protocol == protocol && !is_allowed(served))
            skein_quic_conn_abort(served->conn, SKEIN_NODE_CLOSE_FORBIDDEN);
    }
}

static void
accept_main(void *arg)
{
    const struct node_protocol *protocol = arg;
    struct skein_quic *quic = skein_node_quic(protocol->node);
    uint64_t check_ns = 0;
    int rc = 0;
    while (rc == 0 || rc == -SKEIN_ETIMEDOUT) {
        struct skein_quic_conn *conn;
        if (skein_now_ns() >= check_ns) {
            end_revoked(protocol);
            check_ns = skein_deadline_in(SECOND_NS);
        }
        rc = skein_quic_accept(quic, protocol->name, &conn, check_ns);
        if (rc == 0)
            take_connection(protocol, conn);
    }
}

static const char *
explain(int rc)
{
    switch (rc) {
    case -EOPNOTSUPP:
        return "it needs a build with QUIC, and a node with --key, a ticket or --discover";
    case -SKEIN_EINVALID:
        return "a name must have 1 to 31 bytes, and must not begin with \"" RESERVED_PREFIX "\"";
    case -SKEIN_EEXIST:
        return "it is being served already";
    case -SKEIN_ETOOBIG:
        return "a node serves at most 4 protocols of your own";
    default:
        return skein_error_text(rc);
    }
}

static int
listen_for(struct skein_node *node, const char *protocol)
{
    if (node->cluster.phase == NODE_CLUSTER_STOPPING)
        return -SKEIN_ECLOSED;
    if (!skein_node_quic(node))
        return -EOPNOTSUPP;
    if (strncmp(protocol, RESERVED_PREFIX, strlen(RESERVED_PREFIX)) == 0)
        return -SKEIN_EINVALID;
    if (node->cluster.protocol_count == SKEIN_NODE_PROTOCOL_COUNT_MAX)
        return -SKEIN_ETOOBIG;
    return skein_quic_listen(skein_node_quic(node), protocol);
}

int
skein_node_serve(struct skein_node *node, const char *protocol, enum skein_role role,
                 skein_node_protocol_fn *handler, void *arg, char out_why[SKEIN_WHY_BYTES_MAX])
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    USAGE_REQUIRE(protocol && handler, "the protocol or the handler is NULL; both are required");
    struct node_cluster *cluster = &node->cluster;
    int rc = listen_for(node, protocol);
    if (rc == 0) {
        struct node_protocol *entry = &cluster->protocols[cluster->protocol_count++];
        *entry = (struct node_protocol){.node = node, .role = role, .handler = handler, .arg = arg};
        snprintf(entry->name, sizeof entry->name, "%s", protocol);
        rc = skein_spawn(&cluster->waits, "protocol-accept", accept_main, entry, SKEIN_STACK_LARGE);
    }
    if (rc < 0 && out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot serve the protocol \"%.64s\": %s", protocol,
                 explain(rc));
    return rc;
}

/* ---- dialling ---- */

enum skein_node_link
skein_node_link(struct skein_node *node, uint32_t number)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    struct replica_link *link = link_of(node);
    const struct replica_peer *peer = find_node(node, number, NULL);
    const struct link_path path = peer ? link_path_to(link, &peer->key) : (struct link_path){0};
    if (path.kind == LINK_PATH_RELAYED)
        return SKEIN_NODE_LINK_RELAYED;
    if (path.kind == LINK_PATH_DIRECT || link->ops->connected(link, number))
        return SKEIN_NODE_LINK_DIRECT;
    return SKEIN_NODE_LINK_DOWN;
}

struct dial {
    struct skein_node *node;
    uint32_t number;
    const char *protocol;
    struct skein_quic_conn **out_conn;
    uint64_t deadline_ns;
};

static int
dial_main(void *arg)
{
    const struct dial *dial = arg;
    struct skein_node *node = dial->node;
    struct skein_dns_addresses addresses;
    const struct replica_peer *found = find_node(node, dial->number, NULL);
    if (!skein_node_quic(node))
        return -EOPNOTSUPP;
    if (!found)
        return -SKEIN_ENOTFOUND;
    const struct replica_peer listed = *found;
    int rc = link_resolve(&node->cluster.dns, &listed, &addresses, dial->deadline_ns);
    if (rc < 0)
        return rc;
    if (addresses.count > 0)
        peer_table_locate(link_peer_table(link_of(node)), &listed.key, &addresses.list[0]);
    if (addresses.count > SKEIN_QUIC_ADDR_COUNT_MAX)
        addresses.count = SKEIN_QUIC_ADDR_COUNT_MAX;
    const struct skein_quic_peer peer = {
        .key = &listed.key, .addrs = addresses.list, .addr_count = addresses.count};
    return skein_quic_connect(skein_node_quic(node), &peer, dial->protocol, dial->out_conn, NULL,
                              dial->deadline_ns);
}

int
skein_node_connect(struct skein_node *node, uint32_t number, const char *protocol,
                   struct skein_quic_conn **out_conn, uint64_t deadline_ns)
{
    OBJECT_CHECK(node);
    OWNER_CHECK(node->shard);
    USAGE_NOT_NULL(protocol);
    struct dial dial = {node, number, protocol, out_conn, deadline_ns};
    if (number == node->node.settings->replica.node)
        return -SKEIN_EINVALID;
    return node_cluster_run(&node->cluster.calls, dial_main, &dial);
}
