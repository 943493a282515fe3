/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/node.h"

#include <stdio.h>
#include <string.h>

#include "cluster/partition/holdings.h"
#include "kv/directory.h"
#include "kv/expire.h"
#include "kv/long_read.h"
#include "kv/server/face.h"
#include "kv/node_metrics.h"
#include "kv/partition/shards.h"
#include "kv/server/scrape.h"
#include "net/addr.h"
#include "obs/log.h"
#include "replica/options.h"
#include "skein/error.h"
#include "skein/file.h"
#include "skein/metrics.h"
#include "skein/shard.h"

#define MS_NS UINT64_C(1000000)
#define SECOND_NS UINT64_C(1000000000)
#define MIB (UINT64_C(1) << 20)
/* replica.h has no call to wait for a failure; the failed replica serves nothing meanwhile. */
#define FAILURE_CHECK_NS (200 * MS_NS)
#define EVICT_NS (10 * MS_NS)
/* Commands of so many bytes in the log are held in memory with what stands around them; a table on
 * disk is persisted sooner when its changes take more than this many times that. */
#define MEMORY_FOR_LOG 4
/* What the replica gets for its own stop even when the clients used up the whole time. */
#define REPLICA_STOP_NS_MIN (1 * SECOND_NS)

struct kv_node {
    struct kv_node_options options;
    struct skein_scope expirer_scope;
    struct replica *replica;
    int lock;                  /* of a data node's directory; else -1 */
    struct replica_link *link; /* a data node's, until the shards take it */
    struct kv_shards *shards;
    struct kv_face *face;
    struct kv_expirer expirer;
    struct kv_shortage shortage;
    struct kv_long_reads long_reads;
    struct kv_scrape *scrape;
};

void
kv_node_options_init(struct kv_node_options *options)
{
    *options = (struct kv_node_options){
        .replica = {.cluster_name = "skein",
                    .scrub_period_ns = 24 * 3600 * SECOND_NS,
                    .balance_load = 100},
        .route_keys = true,
        .resources = {.maxmemory_bytes = KV_LIMIT_AUTO, .disk_reserve_bytes = KV_LIMIT_AUTO},
        .limits = {.key_bytes_max = 64 << 10,
                   .value_bytes_max = 16 * MIB,
                   .reply_bytes_max = 64 * MIB},
        .command_timeout_ns = 5 * SECOND_NS,
        .client_count_max = 10000,
        .slowlog = {.threshold_ns = 10 * MS_NS, .entries_max = 128},
        .query_bytes_max = 32 * MIB,
        .keepalive_ns = 60 * SECOND_NS,
        .shutdown_timeout_ns = 5 * SECOND_NS,
    };
    replica_options_default(&options->replica);
}

static int
open_face(struct kv_node *node, char out_why[512])
{
    const struct kv_node_options *options = &node->options;
    const struct kv_partition_options *partitions = &options->partitions;
    uint32_t group_count =
        options->route_keys && node->replica ? replica_group_count(node->replica) : 1;
    struct kv_face_options face = {.replica = node->replica,
                                   .node = options->replica.node,
                                   .is_member = node->replica != NULL,
                                   .redirects = partitions->redirects,
                                   .redis_mode = options->redis_mode,
                                   .cluster_name = options->replica.cluster_name,
                                   .sentinel_names = options->sentinel_names,
                                   .deferred = node->shards != NULL,
                                   .gather_cells = node->shards ? kv_shards_gather : NULL,
                                   .interrupt_cells = node->shards ? kv_cells_interrupt : NULL,
                                   .on_close = node->shards ? kv_shards_forget_face : NULL,
                                   .owner = node->shards,
                                   .config = options->config,
                                   .slowlog = options->slowlog,
                                   .event_mask = options->event_mask,
                                   .group_count = group_count,
                                   .listen = options->listen,
                                   .access = options->access,
                                   .limits = options->limits,
                                   .command_timeout_ns = options->command_timeout_ns,
                                   .send_timeout_ns = 60 * SECOND_NS,
                                   .keepalive_ns = options->keepalive_ns,
                                   .idle_ns = options->idle_ns,
                                   .client_count_max = options->client_count_max,
                                   .query_bytes_max = options->query_bytes_max,
                                   .command_bytes_max = options->replica.command_bytes_max,
                                   .advertised =
                                       !options->route_keys || options->replica.group_count <= 1,
                                   .allow_plaintext = options->allow_plaintext};
    face.client_descriptors_max = kv_resources_clients_max(&options->resources, group_count);
    kv_long_reads_init(&node->long_reads);
    face.guard = options->guard;
    face.long_reads = &node->long_reads;
    face.shortage = options->resources.measure_disk ? &node->shortage : NULL;
    int rc = face.shortage
                 ? kv_shortage_start(face.shortage, node->replica, node->shards, &options->replica,
                                     &options->resources, &node->expirer_scope)
                 : 0;
    if (rc == 0)
        rc = kv_face_open(&node->face, &face, out_why);
    if (rc < 0 || !node->replica)
        return rc;
    for (uint32_t i = 0; i < group_count; i++)
        kv_machine_place(replica_machine(replica_group(node->replica, i)),
                         node->face->layout->parts[i].slots, skein_now_ns);
    node->expirer = (struct kv_expirer){.replica = node->replica,
                                        .group_count = group_count,
                                        .limits = options->limits,
                                        .command_timeout_ns = options->command_timeout_ns};
    rc = kv_expirer_start(&node->expirer, &node->expirer_scope);
    if (rc < 0)
        snprintf(out_why, 512, "cannot start the expirer: %s", skein_error_text(rc));
    return rc;
}

static struct skein_addr
client_addr(const struct kv_node *node)
{
    struct skein_addr addr = node->options.advertise;
    const struct kv_face *face = node->face;
    /* Where only the TLS port faces the network, that is the one that clients can use. */
    bool tls = face->access.tls && net_addr_is_loopback(&face->addr) &&
               !net_addr_is_loopback(&face->tls_addr);
    if (addr.port == 0)
        addr = tls ? face->tls_addr : face->addr;
    if (node->options.advertise_host[0]) /* nodes of the first release report only addresses */
        memcpy(addr.ip, face->addr.ip, sizeof addr.ip);
    return addr;
}

static void
advertise(struct kv_node *node)
{
    struct skein_addr addr = client_addr(node);
    if (node->options.advertise_host[0])
        replica_advertise_host(node->replica, node->options.advertise_host);
    if (node->options.advertise_host[0] || !net_addr_is_unspecified(&addr))
        replica_advertise(node->replica, &addr);
}

/* A node that listens on every address is most likely reached where its peers reach it. */
static void
format_client(const struct kv_node *node, char out[REPLICA_PLACE_BYTES])
{
    const struct replica_options *replica = &node->options.replica;
    struct replica_peer place = {.addr = client_addr(node)};
    uint16_t port = place.addr.port;
    memcpy(place.host, node->options.advertise_host, sizeof(place.host));
    for (uint32_t i = 0; i < replica->peer_count; i++)
        if (replica->peers[i].node == replica->node && !place.host[0] &&
            net_addr_is_unspecified(&place.addr))
            place = replica->peers[i];
    place.addr.port = port;
    replica_place_format(&place, out);
}

/* With a map, this node also stores what the clients of other nodes write. */
static void
evict_for_others(void *arg)
{
    struct kv_face *face = arg;
    bool evicts = false;
    while (skein_sleep(skein_deadline_in(evicts ? EVICT_NS : FAILURE_CHECK_NS)) == 0)
        if ((evicts = face->layout->epoch && face->options.shortage->evicts))
            kv_face_evict(face);
}

static int
start_shards(struct kv_node *node, char out_why[512])
{
    struct kv_face *face = node->face;
    char client[REPLICA_PLACE_BYTES];
    format_client(node, client);
    kv_face_open_workers(face);
    node->link = NULL;
    int rc = kv_shards_start(node->shards, face, client, out_why);
    if (rc == 0 && face->options.shortage &&
        (rc = skein_spawn(&face->scope, "evictor", evict_for_others, face, SKEIN_STACK_SMALL)) < 0)
        snprintf(out_why, 512, "no room for another fiber: %s", skein_error_text(rc));
    return rc < 0 ? rc : kv_face_accept(face, out_why);
}

static int
lock_data_node(struct kv_node *node, char out_why[512])
{
    node->link = node->options.replica.link;
    node->lock = partition_lock_directory(&node->options.replica, out_why);
    return node->lock < 0 ? node->lock : 0;
}

/* The face waits for its callers, and closes before the partitions. */
static bool
is_ready(void *arg)
{
    struct kv_node *node = arg;
    struct kv_face *face = node->face;
    char why[256];
    if (!face)
        return false;
    face->caller_count++;
    bool ready = partition_is_ready(face->partitions, why);
    face->caller_count--;
    skein_wake_all(&face->empty_q);
    return ready;
}

static int
check_options(const struct kv_node_options *options, char out_why[512])
{
    uint32_t groups = options->replica.group_count;
    if (!kv_limits_ok(&options->limits)) {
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
    const struct kv_partition_options *partitions = &options->partitions;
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
        .out_why = out_why};
    node->options.replica.machine_ops =
        options->store == KV_STORE_LMDB ? &kv_machine_disk_ops : &kv_machine_ops;
    node->options.replica.machine_config = &machine;
    skein_scope_init(&node->expirer_scope);
    node->lock = -1;
    rc = partitions->is_data_node ? lock_data_node(node, out_why)
                                  : replica_open(&node->replica, &node->options.replica, out_why);
    node->options.replica.machine_config = NULL;
    if (rc == 0 && partitions->enabled)
        node->shards = kv_shards_create(&node->options, &machine);
    if (node->replica)
        kv_node_metrics_open(node->replica);
    if (rc == 0)
        rc = open_face(node, out_why);
    if (rc == 0 && node->replica)
        advertise(node);
    if (rc == 0 && node->shards)
        rc = start_shards(node, out_why);
    if (rc == 0 && options->metrics)
        rc = kv_scrape_open(&node->scrape, &options->metrics_listen, out_why);
    if (node->scrape && partitions->is_data_node)
        kv_scrape_serve_readiness(node->scrape, is_ready, node);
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
    face->limits.reply_bytes_max = options->limits.reply_bytes_max;
    face->command_timeout_ns = options->command_timeout_ns;
    face->client_count_max = options->client_count_max;
    face->keepalive_ns = options->keepalive_ns;
    face->idle_ns = options->idle_ns;
    skein_wake_one(&node->face->reaper_q); /* it closes idle clients */
    face->slowlog = options->slowlog;
    kv_slowlog_trim(&node->face->slowlog, options->slowlog.entries_max);
    node->face->pubsub.event_mask = options->event_mask;
    node->expirer.command_timeout_ns = options->command_timeout_ns;
    if (node->options.resources.measure_disk)
        kv_shortage_set_limits(&node->shortage, &options->resources);
    struct replica_options fitted = options->replica;
    kv_resources_fit(&node->options.resources, &fitted);
    if (node->replica)
        replica_update(node->replica, &fitted);
    if (node->shards)
        atomic_store(&node->shards->event_mask, options->event_mask);
    kv_face_recall(node->face);
}

struct replica *
kv_node_replica(struct kv_node *node)
{
    return node->replica;
}

enum skein_role
kv_node_anonymous_role(const struct kv_node *node)
{
    return node->shards ? node->shards->anonymous_role : SKEIN_ROLE_NONE;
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

struct skein_addr
kv_node_metrics_addr(const struct kv_node *node)
{
    return node->scrape ? kv_scrape_addr(node->scrape) : (struct skein_addr){0};
}

int
kv_node_wait(struct kv_node *node, char out_why[512])
{
    for (;;) {
        int rc = node->replica ? replica_failure(node->replica, out_why) : 0;
        if (rc == 0 && node->shards)
            rc = partition_host_failure(node->shards->host, out_why);
        if (rc < 0)
            return rc;
        rc = skein_sleep(skein_deadline_in(FAILURE_CHECK_NS));
        if (rc < 0)
            return rc;
    }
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
kv_node_stop_metrics(struct kv_node *node)
{
    struct kv_scrape *scrape = node->scrape;
    node->scrape = NULL;
    kv_scrape_stop(scrape);
}

void
kv_node_stop_replica(struct kv_node *node, uint64_t deadline_ns)
{
    struct kv_shards *shards = node->shards;
    node->shards = NULL;
    kv_shards_close(shards, deadline_ns);
    if (node->replica)
        replica_stop(node->replica, deadline_ns);
    if (node->link)
        node->link->ops->stop(node->link);
    if (node->lock >= 0)
        skein_close(node->lock);
    node->replica = NULL;
}

void
kv_node_close(struct kv_node *node)
{
    skein_assert(!node->face && !node->scrape && !node->replica);
    skein_metrics_remove(skein_shard_metrics(), &node->shortage);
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
    kv_node_stop_accepting(node);
    (void)kv_node_drain(node, deadline_ns);
    kv_node_stop_timers(node);
    uint64_t least_ns = skein_deadline_in(REPLICA_STOP_NS_MIN);
    kv_node_stop_replica(node, deadline_ns > least_ns ? deadline_ns : least_ns);
    kv_node_stop_metrics(node);
    skein_shield(false);
    kv_node_close(node);
}
