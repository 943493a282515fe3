/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_WRITE_TARGET_H
#define KV_WRITE_TARGET_H

#include "kv/server/server.h"
#include "kv/server/shortage.h"

/*
 * The nodes that a write needs room on: those that hold the partitions of its keys. A write is
 * judged as a whole before any part of it is submitted, so one full node refuses all of it.
 * Without a partition map, or without keys, a write needs every node. Nothing here suspends.
 */

/* One command, or without one the commands of a transaction. It borrows them. */
struct kv_write_target {
    const struct kv_command *command;
    const struct kv_arg *argv;
    uint32_t argc;
    const struct wire_writer *batch;
};

/* kv_server_shortage - the node's, also for the server of another shard. It may be NULL. */
static inline struct kv_shortage *
kv_server_shortage(const struct kv_server *server)
{
    return (server->worker.main ? server->worker.main : server)->options.shortage;
}

static inline bool
kv_server_is_short_by_partition(const struct kv_server *server)
{
    const struct kv_shortage *shortage = kv_server_shortage(server);
    return shortage && atomic_load_explicit(&shortage->is_by_partition, memory_order_relaxed);
}

/* kv_target_shortage - the worst among those nodes. Other shards than the first learn only of a
 * shortage by partition, because in any other their connections have no allowance. */
struct short_node kv_target_shortage(const struct kv_server *server,
                                     const struct kv_write_target *target);
/* kv_target_lack - the same as a script is told it. */
enum kv_lack kv_target_lack(const struct kv_server *server, const struct kv_write_target *target);
/* kv_target_room - kv_room_least, of this node and those. */
uint64_t kv_target_room(struct kv_room *room, const struct kv_write_target *target);

#endif
