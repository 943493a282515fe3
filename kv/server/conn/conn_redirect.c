/* SPDX-License-Identifier: Apache-2.0 */
/* MOVED and ASK, for clients that want to talk to each partition's leader themselves. Any node can
 * serve any command, so in case of doubt the command is served here instead. */
#include <string.h>

#include "base/text/host_port.h"
#include "cluster/partition/node.h"
#include "kv/command/command.h"
#include "kv/server/local.h"
#include "kv/server/timeouts.h"
#include "skein/shard.h"

static struct partition *
partition_of(const struct kv_server *server, const struct kv_part *part)
{
    return partition_map_find(partition_shard_map(server->partitions), part->id);
}

bool
kv_server_holds(const struct kv_server *server, const struct kv_part *part)
{
    struct partition *partition = server->layout->epoch ? partition_of(server, part) : NULL;
    if (!partition || partition->holder_count == 0)
        return server->options.is_member;
    return partition_holder(partition, server->options.node) != NULL;
}

static uint32_t
leader_of(const struct kv_server *server, const struct kv_part *part)
{
    const struct partition *partition = partition_of(server, part);
    return partition ? partition_leader(server->partitions, partition) : 0;
}

bool
kv_server_leads(const struct kv_server *server, const struct kv_part *part)
{
    return leader_of(server, part) == server->options.node;
}

/* The partition of the command's keys, or NULL unless they are all in one partition. */
static const struct kv_part *
part_of(const struct kv_conn *conn, const struct kv_command *command)
{
    struct kv_slots slots = kv_route(command, conn->parser.argv, conn->parser.argc);
    return kv_command_has_keys(command) && !kv_slots_is_empty(slots)
               ? kv_layout_find(conn->server->layout, slots)
               : NULL;
}

bool
kv_conn_is_misplaced(const struct kv_conn *conn, const struct kv_command *command)
{
    const struct kv_part *part = conn->redirect.asking ? NULL : part_of(conn, command);
    bool any_replica = command->kind == KV_READ && conn->reads.level >= REPLICA_FOLLOWER;
    return part && !kv_server_leads(conn->server, part) &&
           !(any_replica && kv_server_holds(conn->server, part));
}

/* Asks the partition who leads it. Otherwise two nodes with outdated knowledge would redirect a
 * client back and forth. */
static bool
refresh_leader(struct kv_server *server, uint32_t id)
{
    struct partition_call probe = {PARTITION_GENERATION, id, 0, {.kind = REPLICA_READ}};
    partition_call_all(server->partitions, &probe, 1,
                       timeouts_deadline(kv_server_timeouts(server), TIMEOUT_EXCHANGE));
    bytes_unref(&probe.call.reply);
    return probe.call.status == 0;
}

bool
kv_conn_redirect(struct kv_conn *conn, const struct kv_command *command)
{
    struct kv_server *server = conn->server;
    const struct kv_part *part = part_of(conn, command);
    if (!part || !refresh_leader(server, part->id) || !kv_conn_is_misplaced(conn, command))
        return false;
    part = part_of(conn, command);
    const struct partition_node *node =
        partition_map_node(partition_shard_map(server->partitions), leader_of(server, part));
    /* Redis writes IPv6 addresses without brackets. */
    struct host_port target = host_port_split(node ? node->client : "");
    if (target.port < 0)
        return false;
    struct kv_key_range keys = kv_command_keys(command, conn->parser.argv, conn->parser.argc);
    /* During a move the leader may change again, so the client should not update its map yet. */
    kv_reply_errorf(conn_buffer_out(conn), "%s %u %.*s:%d", part->moving ? "ASK" : "MOVED",
                    kv_slot(conn->parser.argv[kv_key_at(keys, 0)]), (int)target.host.count,
                    target.host.data, target.port);
    if (conn->multi.open)
        kv_conn_multi_spoil(conn);
    return true;
}

void
kv_local_asking(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    local->conn->redirect.asking = true;
    kv_reply_simple(local->out, "OK");
}
