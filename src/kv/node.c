/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/node.h"

#include <stdio.h>
#include <string.h>

#include "cluster/partition/router.h"
#include "core/housekeeping.h"
#include "kv/server/rulebook.h"
#include "kv/directory.h"
#include "kv/group/expire.h"
#include "kv/group/long_read.h"
#include "kv/server/face.h"
#include "kv/group/node_metrics.h"
#include "kv/partition/shards.h"
#include "kv/settings.h"
#include "net/addr.h"
#include "obs/log.h"
#include "replica/options.h"
#include "skein/error.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define MS_NS UINT64_C(1000000)
#define SECOND_NS UINT64_C(1000000000)
#define MIB (UINT64_C(1) << 20)
#define IDLE_EVICT_NS (200 * MS_NS)
#define EVICT_NS (10 * MS_NS)
/* Commands of so many bytes in the log are held in memory with what stands around them; a table on
 * disk is persisted sooner when its changes take more than this many times that. */
#define MEMORY_FOR_LOG 4
/* What the replica gets for its own stop even when the clients used up the whole time. */
#define REPLICA_STOP_NS_MIN (1 * SECOND_NS)

struct kv_node {
    struct kv_node_options options;
    struct skein_scope expirer_scope;
    struct node_replicas replicas;
    struct kv_shards *shards;
    struct kv_rulebook *rulebook;
    struct kv_face *face;
    struct kv_expirer expirer;
    struct partition_router router; /* for the recovery of transactions, without shards */
    struct kv_shortage shortage;
    struct kv_long_reads long_reads;
};

static int
explain_spawn(int rc, char out_why[512])
{
    if (rc < 0)
        snprintf(out_why, 512, "no room for another fiber: %s", skein_error_text(rc));
    return rc;
}

/* Before the first client, and on a data node after its partitions have started. */
static int
follow_users(struct kv_node *node, char out_why[512])
{
    return explain_spawn(kv_rulebook_start(node->rulebook, node->face), out_why);
}

static int
open_face(struct kv_node *node, char out_why[512])
{
    const struct kv_node_options *options = &node->options;
    uint32_t group_count =
        options->route_keys && node->replicas.root ? replica_group_count(node->replicas.root) : 1;
    struct kv_face_options face = options->server;
    skein_assert(!options->replica.machine_config); /* it was on the stack of kv_node_open */
    face.replica = node->replicas.root;
    face.node = options->replica.node;
    face.is_member = node->replicas.root != NULL;
    face.cluster_name = options->replica.cluster_name;
    face.deferred = node->shards != NULL;
    face.gather_cells = node->shards ? kv_shards_gather : NULL;
    face.visit_cells = node->shards ? kv_cells_visit : NULL;
    face.on_close = node->shards ? kv_shards_forget_face : NULL;
    face.on_subscribe = node->shards ? kv_feed_expect_subscribers : NULL;
    face.owner = node->shards;
    face.group_count = group_count;
    face.listen = options->listen;
    face.command_timeout_ns = options->command_timeout_ns;
    face.send_timeout_ns = 60 * SECOND_NS;
    face.command_bytes_max = options->replica.command_bytes_max;
    face.advertised = !options->route_keys || options->replica.group_count <= 1;
    face.allow_plaintext = options->allow_plaintext;
    face.client_descriptors_max = kv_resources_clients_max(&options->resources, group_count);
    kv_long_reads_init(&node->long_reads);
    face.guard = options->guard;
    face.rulebook = node->rulebook =
        kv_rulebook_open(&node->replicas.access, options->replica.data_dir);
    face.long_reads = &node->long_reads;
    face.shortage = options->resources.measure_disk ? &node->shortage : NULL;
    int rc = face.shortage
                 ? kv_shortage_start(face.shortage, node->replicas.root, node->shards,
                                     &options->replica, &options->resources, &node->expirer_scope)
                 : 0;
    if (explain_spawn(rc, out_why) == 0)
        rc = kv_face_open(&node->face, &face, out_why);
    if (rc == 0 && !node->shards)
        rc = follow_users(node, out_why);
    if (rc < 0 || !node->replicas.root)
        return rc;
    for (uint32_t i = 0; i < group_count; i++)
        kv_machine_place(replica_machine(replica_group(node->replicas.root, i)),
                         node->face->layout->parts[i].slots, skein_now_ns);
    node->expirer = (struct kv_expirer){.replica = node->replicas.root,
                                        .group_count = group_count,
                                        .limits = options->server.limits,
                                        .command_timeout_ns = options->command_timeout_ns};
    rc = kv_expirer_start(&node->expirer, &node->expirer_scope);
    /* Otherwise the partition library looks after the transactions of dead coordinators. */
    partition_router_init(&node->router, NULL, node->replicas.root);
    if (rc == 0 && !node->shards)
        rc = txn_recovery_start_all(&node->router.coordinator, node->replicas.root,
                                    &node->expirer_scope);
    return explain_spawn(rc, out_why);
}

/* Where only the TLS port faces the network, that is the one that clients can use. */
static void
advertise(struct kv_node *node)
{
    const struct kv_face *face = node->face;
    bool tls = face->access.tls && net_addr_is_loopback(&face->addr) &&
               !net_addr_is_loopback(&face->tls_addr) && node->options.advertise.addr.port == 0;
    node_replicas_advertise(&node->replicas, &node->options.advertise,
                            tls ? &face->tls_addr : &face->addr);
}

/* With a map, this node also stores what the clients of other nodes write. */
static void
evict_for_others(void *arg)
{
    struct kv_face *face = arg;
    bool evicts = false;
    while (skein_sleep(housekeeping_deadline(evicts ? EVICT_NS : IDLE_EVICT_NS)) == 0)
        if ((evicts = face->layout->epoch && face->options.shortage->evicts))
            kv_face_evict(face);
}

static int
start_shards(struct kv_node *node, char out_why[512])
{
    struct kv_face *face = node->face;
    kv_face_open_workers(face);
    int rc = kv_shards_start(node->shards, face, &node->replicas, out_why);
    if (rc == 0 && face->options.shortage)
        rc = explain_spawn(
            skein_spawn(&face->scope, "evictor", evict_for_others, face, SKEIN_STACK_SMALL),
            out_why);
    if (rc == 0)
        rc = follow_users(node, out_why);
    return rc < 0 ? rc : kv_face_accept(face, out_why);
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

/* A table on disk holds up to twice this, and as much again while it is written. */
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
    kv_resources_fit(&options->resources, &node->options.replica);
    struct kv_machine_config machine = {
        .store = options->store,
        .data_dir = options->replica.data_dir,
        .memory_bytes_max = table_memory_bytes(&node->options) / groups,
        .map_bytes = options->resources.address_bytes / 4 / groups,
        .edition_max = (uint8_t)options->replica.edition_max.machine,
        .tap = options->tap,
        .out_why = out_why};
    node->options.replica.machine_ops =
        options->store == KV_STORE_LMDB ? &kv_machine_disk_ops : &kv_machine_ops;
    node->options.replica.machine_config = &machine;
    skein_scope_init(&node->expirer_scope);
    rc = node_replicas_open(&node->replicas, &node->options.replica, partitions, out_why);
    node->options.replica.machine_config = NULL;
    if (rc == 0 && partitions->enabled)
        node->shards = kv_shards_create(&node->options, &machine);
    if (node->replicas.root)
        kv_node_metrics_open(node->replicas.root);
    if (rc == 0)
        rc = open_face(node, out_why);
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
    if (!node->face) /* it is stopping */
        return;
    struct kv_face_options *face = &node->face->options;
    kv_settings_copy_live(face, &options->server);
    face->command_timeout_ns = options->command_timeout_ns;
    skein_wake_one(&node->face->reaper_q); /* it closes idle clients */
    kv_slowlog_trim(&node->face->slowlog, face->slowlog.entries_max);
    node->face->pubsub.event_mask = face->event_mask;
    (void)kv_follower_start(node->face);
    node->expirer.command_timeout_ns = options->command_timeout_ns;
    if (node->options.resources.measure_disk)
        kv_shortage_set_limits(&node->shortage, &options->resources);
    struct replica_options fitted = options->replica;
    kv_resources_fit(&node->options.resources, &fitted);
    if (node->replicas.root)
        replica_update(node->replicas.root, &fitted);
    if (node->replicas.host)
        partition_host_update(node->replicas.host, &fitted);
    if (node->shards)
        atomic_store(&node->shards->event_mask, face->event_mask);
    kv_face_recall(node->face);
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

struct kv_face *
kv_node_face(struct kv_node *node)
{
    return node->face;
}

struct skein_addr
kv_node_addr(const struct kv_node *node)
{
    return node->face->addr;
}

struct skein_addr
kv_node_tls_addr(const struct kv_node *node)
{
    return node->face->tls_addr;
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
    if (node->face)
        kv_face_stop_accepting(node->face);
}

int
kv_node_drain(struct kv_node *node, uint64_t deadline_ns)
{
    struct kv_face *face = node->face;
    node->face = NULL;
    kv_face_stop(face, deadline_ns);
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
    skein_assert(!node->face && !node->shards && !node->replicas.root);
    skein_metrics_remove(skein_shard_metrics(), &node->shortage);
    kv_rulebook_close(node->rulebook);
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
    /* Whatever uses the replicas has ended, and they no longer know the server. */
    skein_assert(node->expirer_scope.live_count == 0);
    skein_assert(!node->shards || !node->shards->of[0]->face);
    uint64_t least_ns = skein_deadline_in(REPLICA_STOP_NS_MIN);
    kv_node_stop_replica(node, deadline_ns > least_ns ? deadline_ns : least_ns);
    skein_shield(false);
    kv_node_close(node);
}
