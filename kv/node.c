/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/node.h"

#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "cluster/partition/transport/router.h"
#include "kv/server/access/acl_cache.h"
#include "kv/command/budget.h"
#include "kv/lua/vm.h"
#include "kv/directory.h"
#include "kv/node_parts.h"
#include "kv/server/nodes/fanout.h"
#include "kv/group/group.h"
#include "kv/group/long_read.h"
#include "kv/server/pubsub/feed/follower.h"
#include "kv/server/server.h"
#include "kv/partition/shards.h"
#include "kv/settings.h"
#include "net/addr.h"
#include "obs/log.h"
#include "replica/control.h"
#include "replica/options.h"
#include "replica/replica.h"
#include "skein/error.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define MIB (UINT64_C(1) << 20)
/* The memory that commands take, with their overhead, as a multiple of their size in the log. A
 * table on disk is persisted early when its changes exceed this multiple of
 * checkpoint_log_bytes. */
#define MEMORY_FOR_LOG 4
/* The least time that the replica gets to stop, even if the clients used up the timeout. */
#define REPLICA_STOP_NS_MIN (1 * SECOND_NS)

struct kv_node {
    struct kv_node_options options;
    /* The configured options, before they are lowered to the memory limit. */
    struct replica_options unfitted;
    struct skein_scope expirer_scope;
    struct node_replicas replicas;
    struct kv_shards *shards;
    struct kv_acl_cache *acl_cache;
    struct kv_server *server;
    struct kv_expirer expirer;
    /* Routes the recovery of transactions if the node has no `shards`. */
    struct partition_router router;
    struct kv_shortage shortage;
    struct kv_room room;
    struct kv_long_reads long_reads;
    struct kv_lua_pool script_pool;
};

static int
explain_spawn(int rc, char out_why[512])
{
    if (rc < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

/* This runs before the first client is accepted, and on a data node after its partitions start. */
static int
start_server_fibers(struct kv_node *node, char out_why[512])
{
    struct kv_server *server = node->server;
    int rc = kv_acl_cache_start(node->acl_cache, server);
    if (rc == 0 && server->options.shortage)
        rc = skein_spawn(&server->scope, "evictor", kv_evictor_run, server, SKEIN_STACK_SMALL);
    return explain_spawn(rc, out_why);
}

/* Passes the configured options to the replicas, lowered to the present memory limit. */
static void
update_replicas(struct kv_node *node)
{
    struct kv_resources resources = node->options.resources;
    struct replica_options *fitted = mem_alloc(sizeof *fitted);
    if (resources.is_watched)
        resources.process_bytes_max = node->shortage.memory.limits.limit_bytes;
    *fitted = node->unfitted;
    kv_resources_fit(&resources, fitted);
    if (node->replicas.root)
        replica_update(node->replicas.root, fitted);
    if (node->replicas.host)
        partition_host_update(node->replicas.host, fitted);
    /* The default of --maxmemory is derived from these sizes. */
    node->options.replica.checkpoint_log_bytes = fitted->checkpoint_log_bytes;
    node->options.replica.keep_log_bytes = fitted->keep_log_bytes;
    mem_free(fitted);
}

static void
on_limit(struct kv_shortage *shortage)
{
    struct kv_node *node = BASE_CONTAINER_OF(shortage, struct kv_node, shortage);
    uint64_t hard_bytes = shortage->memory.limits.hard_bytes;
    update_replicas(node);
    if (hard_bytes || node->script_pool.bytes_max)
        node->script_pool.bytes_max = kv_budget_bytes(hard_bytes, KV_BUDGET_SCRIPT_HEAP);
}

static int
open_server(struct kv_node *node, char out_why[512])
{
    const struct kv_node_options *options = &node->options;
    uint32_t group_count =
        options->route_keys && node->replicas.root ? replica_group_count(node->replicas.root) : 1;
    struct kv_server_options server = options->server;
    /* The machine's configuration lived on the stack of kv_node_open, so no pointer to it may
     * remain. */
    skein_assert(!options->replica.machine_config);
    server.replica = node->replicas.root;
    server.node = options->replica.node;
    server.is_member = node->replicas.root != NULL;
    server.is_witness = server.is_member && control_is_witness(node->replicas.root);
    server.cluster_name = options->replica.cluster_name;
    server.deferred = node->shards != NULL;
    server.sum_part_replicas = node->shards ? kv_shards_collect_stats : NULL;
    server.visit_part_replicas = node->shards ? kv_part_replicas_visit : NULL;
    server.on_close = node->shards ? kv_shards_forget_server : NULL;
    server.on_subscribe = node->shards ? kv_feed_expect_subscribers : NULL;
    server.owner = node->shards;
    server.group_count = group_count;
    server.listen = options->listen;
    server.command_timeout_ns = options->command_timeout_ns;
    server.send_timeout_ns = 60 * SECOND_NS;
    server.command_bytes_max = options->replica.command_bytes_max;
    server.tap = options->tap;
    server.room = options->resources.room;
    server.process_bytes_max = options->resources.process_bytes_max;
    server.script_pool = &node->script_pool;
    server.advertised = !options->route_keys || options->replica.group_count <= 1;
    server.allow_plaintext = options->allow_plaintext;
    server.client_descriptors_max = kv_resources_clients_max(&options->resources, group_count);
    kv_long_reads_init(&node->long_reads);
    server.link = options->replica.link;
    server.guard = options->guard;
    server.acl_cache = node->acl_cache = kv_acl_cache_open(&node->replicas.access);
    server.long_reads = &node->long_reads;
    server.shortage = options->resources.is_watched ? &node->shortage : NULL;
    int rc = server.shortage
                 ? kv_shortage_start(server.shortage, node->replicas.root, node->shards,
                                     &options->replica, &options->resources, &node->expirer_scope)
                 : 0;
    if (explain_spawn(rc, out_why) == 0)
        rc = kv_server_open(&node->server, &server, out_why);
    if (rc == 0)
        peer_serve(server.link->node, PEER_PROGRAM, kv_fanout_serve, node->server,
                   &node->server->scope);
    if (rc == 0 && !node->shards)
        rc = start_server_fibers(node, out_why);
    if (rc < 0 || !node->replicas.root)
        return rc;
    for (uint32_t i = 0; i < group_count; i++)
        kv_machine_place(replica_machine(replica_group(node->replicas.root, i)),
                         node->server->layout->parts[i].slots, skein_now_ns);
    node->expirer = (struct kv_expirer){.timer.replica = node->replicas.root,
                                        .timer.group_count = group_count,
                                        .limits = options->server.limits,
                                        .timer.command_timeout_ns = options->command_timeout_ns};
    rc = kv_expirer_start(&node->expirer, &node->expirer_scope);
    /* With shards, the partition library recovers the transactions of dead coordinators. */
    partition_router_init(&node->router, NULL, node->replicas.root);
    if (rc == 0 && !node->shards)
        rc = txn_recovery_start_all(&node->router.coordinator, node->replicas.root,
                                    &node->expirer_scope);
    return explain_spawn(rc, out_why);
}

/* Advertises the TLS port if only that port is reachable from the network. */
static void
advertise(struct kv_node *node)
{
    const struct kv_server *server = node->server;
    bool tls = server->access.tls && net_addr_is_loopback(&server->ports.addr) &&
               !net_addr_is_loopback(&server->ports.tls_addr) &&
               node->options.advertise.addr.port == 0;
    node_replicas_advertise(&node->replicas, &node->options.advertise,
                            tls ? &server->ports.tls_addr : &server->ports.addr);
}

static int
start_shards(struct kv_node *node, char out_why[512])
{
    struct kv_server *server = node->server;
    kv_server_open_workers(server);
    int rc = kv_shards_start(node->shards, server, &node->replicas, out_why);
    if (rc == 0)
        rc = start_server_fibers(node, out_why);
    return rc < 0 ? rc : kv_server_accept(server, out_why);
}

static enum root_guard
guard_of(const struct kv_access_options *access)
{
    if (kv_access_options_need_credentials(access))
        return ROOT_GUARDED;
    return access->is_open_node ? ROOT_OPEN : ROOT_UNGUARDED;
}

static int
check_options(const struct kv_node_options *options, char out_why[512])
{
    uint32_t groups = options->replica.group_count;
    if (!kv_limits_ok(&options->server.limits)) {
        snprintf(out_why, 512,
                 "the limits of keys, values or replies are above %u, %u and %u bytes",
                 KV_KEY_BYTES_MAX, KV_VALUE_BYTES_MAX, KV_REPLY_BYTES_MAX);
        return -SKEIN_EINVALID;
    }
    if (options->route_keys && groups > KV_GROUPS_MAX) {
        snprintf(out_why, 512, "%u groups: at most %u", groups, KV_GROUPS_MAX);
        return -SKEIN_EINVALID;
    }
    return 0;
}

/* The memory budget of a table on disk. The table holds up to twice this, and as much again
 * while it is being written. */
static uint64_t
table_memory_bytes(const struct kv_node_options *options)
{
    const struct kv_resources *resources = &options->resources;
    uint64_t bytes = MEMORY_FOR_LOG * options->replica.checkpoint_log_bytes;
    uint64_t limit = resources->maxmemory_bytes == KV_LIMIT_AUTO ? resources->process_bytes_max / 3
                                                                 : resources->maxmemory_bytes;
    return limit && limit / 4 < bytes ? limit / 4 + MIB : bytes;
}

int
kv_node_open(struct kv_node **out_node, const struct kv_node_options *options, char out_why[512])
{
    const struct node_partition_options *partitions = &options->partitions;
    int rc = check_options(options, out_why);
    if (rc == 0)
        rc = kv_directory_check(options, out_why);
    if (rc < 0) {
        options->replica.link->ops->stop(options->replica.link);
        return rc;
    }
    uint32_t groups = options->replica.group_count ? options->replica.group_count : 1;
    struct kv_node *node = mem_zalloc(sizeof(*node));
    node->options = *options;
    node->options.resources.on_limit = on_limit;
    node->unfitted = options->replica;
    struct kv_resources present = options->resources;
    if (present.read_limits)
        present.process_bytes_max = present.read_limits().limit_bytes;
    kv_resources_fit(&present, &node->options.replica);
    if (options->resources.process_bytes_max)
        node->script_pool.bytes_max =
            kv_budget_bytes(options->resources.process_bytes_max, KV_BUDGET_SCRIPT_HEAP);
    uint64_t machine_bytes = options->resources.machine_bytes;
    kv_room_init(&node->room, machine_bytes ? machine_bytes : options->resources.process_bytes_max,
                 options->resources.measure_headroom);
    node->options.resources.room = options->resources.measure_headroom ? &node->room : NULL;
    struct kv_machine_config machine = {
        .store = options->store,
        .data_dir = options->replica.data_dir,
        .memory_bytes_max = table_memory_bytes(&node->options) / groups,
        .process_bytes_max = options->resources.process_bytes_max,
        .script_pool = &node->script_pool,
        .room = node->options.resources.room,
        .edition_max = (uint8_t)options->replica.edition_max.machine,
        .tap = options->tap,
        .out_why = out_why};
    if (!options->replica.machine_ops) /* the simulator may supply another build's operations */
        node->options.replica.machine_ops =
            options->store == KV_STORE_LMDB ? &kv_machine_disk_ops : &kv_machine_ops;
    node->options.replica.machine_config = &machine;
    skein_scope_init(&node->expirer_scope);
    rc = node_replicas_open(&node->replicas, &node->options.replica, partitions, out_why);
    node->replicas.access.guard = guard_of(&options->server.access);
    node->options.replica.machine_config = NULL;
    node->options.resources.account = node->replicas.account;
    if (rc == 0 && partitions->enabled)
        node->shards = kv_shards_create(&node->options, &machine);
    if (node->replicas.root)
        kv_node_metrics_open(node->replicas.root);
    if (rc == 0)
        rc = open_server(node, out_why);
    if (rc == 0)
        advertise(node);
    if (rc == 0 && node->shards)
        rc = start_shards(node, out_why);
    if (rc < 0) {
        kv_node_stop(node);
        return rc;
    }
    *out_node = node;
    return 0;
}

void
kv_node_update(struct kv_node *node, const struct kv_node_options *options)
{
    if (!node->server) /* the node is stopping */
        return;
    struct kv_server_options *server = &node->server->options;
    kv_settings_copy_live(server, &options->server);
    server->command_timeout_ns = options->command_timeout_ns;
    skein_wake_one(&node->server->clients.reaper_q); /* the woken fiber closes idle clients */
    kv_slowlog_trim(&node->server->slowlog, server->slowlog.entries_max);
    node->server->pubsub.event_mask = server->event_mask;
    (void)kv_follower_start(node->server);
    node->expirer.timer.command_timeout_ns = options->command_timeout_ns;
    node->unfitted = options->replica;
    update_replicas(node);
    if (node->options.resources.is_watched)
        kv_shortage_set_limits(&node->shortage, &options->resources);
    kv_server_recall(node->server);
}

struct replica *
kv_node_replica(struct kv_node *node)
{
    return node->replicas.root;
}

struct partition_shard *
kv_node_partitions(struct kv_node *node)
{
    return node->shards ? node->shards->of[0]->partitions : NULL;
}

struct kv_server *
kv_node_server(struct kv_node *node)
{
    return node->server;
}

struct skein_addr
kv_node_addr(const struct kv_node *node)
{
    return node->server->ports.addr;
}

struct skein_addr
kv_node_tls_addr(const struct kv_node *node)
{
    return node->server->ports.tls_addr;
}

struct node_replicas *
kv_node_replicas(struct kv_node *node)
{
    return &node->replicas;
}

int
kv_node_wait(struct kv_node *node, char out_why[512])
{
    return node_replicas_wait(&node->replicas, out_why);
}

void
kv_node_stop_accepting(struct kv_node *node)
{
    if (node->server)
        kv_server_stop_accepting(node->server);
}

int
kv_node_drain(struct kv_node *node, uint64_t deadline_ns)
{
    struct kv_server *server = node->server;
    node->server = NULL;
    if (server && node_replicas_have_link(&node->replicas))
        peer_withdraw(server->options.link->node, PEER_PROGRAM);
    kv_server_stop(server, deadline_ns);
    return skein_now_ns() < deadline_ns ? 0 : -SKEIN_ETIMEDOUT;
}

void
kv_node_stop_timers(struct kv_node *node)
{
    skein_scope_cancel(&node->expirer_scope);
    skein_scope_join(&node->expirer_scope);
}

void
kv_node_stop_replica(struct kv_node *node, uint64_t deadline_ns)
{
    struct kv_shards *shards = node->shards;
    node->shards = NULL;
    kv_shards_close(shards, &node->replicas, deadline_ns);
    if (node->replicas.root)
        skein_metrics_remove(skein_shard_metrics(), node->replicas.root);
    node_replicas_stop(&node->replicas, deadline_ns);
}

void
kv_node_close(struct kv_node *node)
{
    skein_assert(!node->server && !node->shards && !node->replicas.root);
    skein_metrics_remove(skein_shard_metrics(), &node->shortage);
    kv_acl_cache_close(node->acl_cache);
    mem_free(node);
}

void
kv_node_stop(struct kv_node *node)
{
    if (!node)
        return;
    uint64_t deadline_ns = skein_deadline_in(node->options.shutdown_timeout_ns);
    skein_shield(true);
    skein_scope_cancel(&node->expirer_scope);
    (void)kv_node_drain(node, deadline_ns);
    kv_node_stop_timers(node);
    /* All users of the replicas have ended, and the replicas no longer refer to the server. */
    skein_assert(node->expirer_scope.live_count == 0);
    skein_assert(!node->shards || !node->shards->of[0]->server);
    uint64_t least_ns = skein_deadline_in(REPLICA_STOP_NS_MIN);
    kv_node_stop_replica(node, deadline_ns > least_ns ? deadline_ns : least_ns);
    skein_shield(false);
    kv_node_close(node);
}
