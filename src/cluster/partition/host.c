/* SPDX-License-Identifier: Apache-2.0 */
/* Opening and stopping a node on all its shards. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/replica/owner.h"
#include "cluster/partition/timeouts.h"
#include "core/io/path.h"
#include "disk/explain.h"
#include "disk/wal/wal_shared.h"
#include "obs/log.h"
#include "obs/metric.h"
#include "peer/node.h"
#include "peer/liveness/peer_table.h"
#include "replica/replica.h"
#include "skein/file.h"

/*
 * How long a request that was refused with -SKEIN_EMOVED waits for a newer map. The wait is short,
 * because no newer map may come: the partition may be lagging behind this node's map instead.
 */
#define MAP_WAIT_NS (20 * MS_NS)
/* The metric series reserved for each replica and its machine, so that they do not crowd out the
 * application's. */
#define SERIES_PER_REPLICA_MAX 16u

void
partition_on_shard(unsigned shard, int64_t (*fn)(void *arg), void *arg)
{
    peer_on_shard(shard, fn, arg);
}

void
partition_on_all(int64_t (*fn)(void *arg), void *arg)
{
    for (unsigned i = 0; i < skein_shard_count(); i++)
        partition_on_shard(i, fn, arg);
}

struct replica_visit {
    struct partition_host *host;
    uint32_t id;
    void (*fn)(void *arg, struct replica *replica);
    void *arg;
    struct replica *replica; /* valid until `fn` has returned */
    struct skein_waitq ended;
    int rc;
};

static void
visit_main(void *arg)
{
    struct replica_visit *visit = arg;
    visit->fn(visit->arg, visit->replica);
    visit->replica = NULL;
    skein_wake_all(&visit->ended);
}

static int64_t
visit_here(void *arg)
{
    struct replica_visit *visit = arg;
    struct partition_shard *shard = partition_host_shard(visit->host);
    if (!(visit->replica = partition_local(shard, visit->id)))
        return 0;
    skein_waitq_init(&visit->ended);
    visit->rc = partition_spawn(shard, visit->id, "partition-visit", visit_main, visit);
    skein_shield(true);
    while (visit->rc == 0 && visit->replica)
        (void)!skein_wait(&visit->ended, SKEIN_NEVER);
    skein_shield(false);
    return 0;
}

int
partition_visit(struct partition_host *host, uint32_t id,
                void (*fn)(void *arg, struct replica *replica), void *arg)
{
    struct replica_visit visit = {host, id, fn, arg, .rc = -SKEIN_ENOTFOUND};
    for (unsigned i = 0; i < host->shard_count && visit.rc == -SKEIN_ENOTFOUND; i++)
        partition_on_shard(i, visit_here, &visit);
    return visit.rc;
}

void
partition_visit_all(struct partition_host *host, void (*fn)(void *arg, struct replica *replica),
                    void *arg)
{
    struct partition_map *map = partition_host_shard(host)->map;
    if (!map)
        return;
    partition_map_ref(map);
    for (uint32_t i = 0; i < map->count; i++)
        (void)!partition_visit(host, partition_at(map, i)->id, fn, arg);
    partition_map_unref(map);
}

struct partition_shard *
partition_host_shard(struct partition_host *host)
{
    return host->shards[skein_shard_index()];
}

struct partition_host *
partition_shard_host(const struct partition_shard *shard)
{
    return shard->host;
}

struct partition_map *
partition_shard_map(struct partition_shard *shard)
{
    return shard ? shard->map : NULL;
}

const struct partition_options *
partition_shard_options(const struct partition_shard *shard)
{
    return &shard->host->options;
}

struct timeouts
partition_timeouts(const struct partition_shard *shard)
{
    const struct partition_options *options = &shard->host->options;
    return (struct timeouts){options->replica.election_ticks * options->replica.tick_ns,
                             peer_table_round_trip_max_ns(link_peer_table(options->link))};
}

uint64_t
partition_sent_bytes(const struct partition_shard *shard)
{
    return shard->mesh.conns.stats.sent_bytes;
}

static const struct replica_peer *
node_at(const void *map, uint32_t index, bool *out_is_removed)
{
    const struct partition_node *node = &((const struct partition_map *)map)->nodes[index];
    *out_is_removed = node->flags & PARTITION_NODE_GONE;
    return &node->peer;
}

void
partition_list_nodes(struct partition_shard *shard)
{
    const struct partition_map *map = shard->map;
    peer_table_set_cluster(shard->mesh.table,
                           &(struct peer_cluster){map->epoch, map->node_count, node_at, map});
    if (shard->index == 0 && !shard->host->options.root)
        peer_table_use_seeds(shard->mesh.table, mesh_uses_seeds(shard));
}

void
partition_install(struct partition_shard *shard, struct bytes encoded)
{
    const struct partition_options *options = &shard->host->options;
    if (shard->map && partition_map_is_known(shard->map, encoded))
        return;
    struct partition_map *map = partition_map_decode(encoded);
    if (map && shard->map && map->id != shard->map->id && map->epoch > 0)
        partition_fail(
            shard->host, -SKEIN_EIDENTITY,
            "the folder \"partitions\" in the data directory belongs to another cluster; "
            "empty the whole data directory to join again");
    if (!map || map->epoch <= (shard->map ? shard->map->epoch : 0) ||
        (shard->map && map->id != shard->map->id)) {
        partition_map_unref(map);
        return;
    }
    /*
     * Refuse a map that lacks a split or move that this node has seen. Following it would delete
     * replicas that have the only copy of their keys.
     */
    if (shard->map && !partition_map_continues(map, shard->map)) {
        partition_fail(shard->host, -SKEIN_EIDENTITY,
                       "the cluster's partition map lacks a split or move that this node has seen, "
                       "so the root was recovered from an outdated member; this node's replicas "
                       "are untouched: recover from a later member, or restore a backup");
        partition_map_unref(map);
        return;
    }
    /* Dial newly attached nodes, because the connection tells them that they are no longer
     * refused. */
    for (uint32_t i = 0; shard->map && shard->index == 0 && i < map->node_count; i++)
        if (!partition_map_node(shard->map, map->nodes[i].peer.node))
            (void)mesh_connected(shard, map->nodes[i].peer.node);
    partition_map_unref(shard->map);
    shard->map = map;
    partition_list_nodes(shard);
    peer_mesh_redial(&shard->mesh, 0);
    part_replicas_follow_map(shard);
    skein_wake_all(&shard->map_changed);
    if (options->hooks->on_map)
        options->hooks->on_map(options->owner, shard);
}

int
partition_await_map(struct partition_shard *shard, uint32_t epoch, uint64_t deadline_ns)
{
    uint64_t until_ns = skein_deadline_in(MAP_WAIT_NS);
    if (skein_now_ns() >= deadline_ns)
        return -SKEIN_ENOLEADER;
    if (shard->map && shard->map->epoch > epoch)
        return 0;
    int rc = skein_wait(&shard->map_changed, until_ns < deadline_ns ? until_ns : deadline_ns);
    return rc == -SKEIN_ECANCELED ? rc : 0;
}

int
partition_make_dir(struct partition_host *host)
{
    int rc = skein_file_mkdir(host->data_dir, 0700);
    return rc < 0 && rc != -EEXIST ? rc : skein_file_sync_directory(host->root_dir);
}

/* Writes the owner record only for a new folder. Only the cluster can confirm who owns an existing
 * folder that has no record (agent.c). */
static int
claim_if_new(const struct replica_options *options)
{
    struct partition_owner owner = partition_owner_of(options, false);
    struct skein_stat stat;
    char path[4096];
    snprintf(path, sizeof path, "%.4000s/" PARTITION_FOLDER, options->data_dir);
    return skein_file_stat(path, &stat) == 0 ? 0 : partition_owner_write(options->data_dir, &owner);
}

int
partition_lock_directory(const struct replica_options *options, char out_why[512])
{
    const char *dir = options->data_dir;
    char path[4096];
    int rc = file_make_path_unsynced(dir, 0700);
    if (rc > 1) /* its parents are new too */
        rc = skein_file_make_path(dir, 0700);
    snprintf(path, sizeof path, "%.4000s/..", dir);
    if (rc >= 0 && (rc = skein_file_sync_directory(path)) == -EACCES)
        rc = 0; /* if the parent is unreadable, this process did not create the directory */
    snprintf(path, sizeof path, "%.4000s/LOCK", dir);
    if (rc == 0)
        rc = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    if (rc >= 0 && skein_file_lock(rc) < 0) {
        skein_close(rc);
        rc = -SKEIN_EBUSY;
    }
    if (rc < 0)
        snprintf(out_why, 512, "%.300s: cannot be locked: %s", dir, skein_error_text(rc));
    int claimed = rc < 0 ? 0 : claim_if_new(options);
    if (claimed < 0) {
        skein_close(rc);
        return disk_explain(claimed, "cannot write to", dir, out_why);
    }
    return rc;
}

void
partition_fail(struct partition_host *host, int code, const char *why)
{
    if (atomic_exchange(&host->failing, true))
        return;
    snprintf(host->why, sizeof host->why, "%s", why);
    obs_log(OBS_ERROR, "partition", "failed", "node=%u error=%s why=\"%s\"",
            host->options.replica.node, skein_error_name(code), why);
    atomic_store(&host->failure, code);
}

int
partition_host_failure(struct partition_host *host, char out_why[512])
{
    int rc = atomic_load(&host->failure);
    if (rc < 0)
        snprintf(out_why, 512, "%s", host->why);
    return rc;
}

void
partition_host_note_lost_files(struct partition_host *host)
{
    atomic_store(&host->has_lost_files, true);
}

static int64_t
open_shard(void *arg)
{
    struct partition_host *host = arg;
    struct partition_shard *shard = mem_zalloc(sizeof *shard);
    shard->host = host;
    shard->index = skein_shard_index();
    shard->node = host->options.replica.node;
    shard->peers = peer_shard_open(host->options.link->node);
    pending_init(&shard->calls);
    metric_reserve(skein_shard_metrics(), SKEIN_PARTITION_COUNT_MAX * SERIES_PER_REPLICA_MAX,
                   SKEIN_PARTITION_COUNT_MAX);
    skein_waitq_init(&shard->map_changed);
    list_init(&shard->part_replicas);
    partition_router_init(&shard->router, shard, host->options.root);
    skein_scope_init(&shard->part_replica_fibers);
    skein_scope_init(&shard->serving);
    for (uint32_t i = 0; i < PARTITION_REPLICA_BUCKETS; i++)
        list_init(&shard->part_replicas_by_id[i]);
    if (host->options.root && !host->options.creates_map)
        shard->fixed_map =
            partition_map_create(0, host->options.scheme, replica_group_count(host->options.root));
    shard->part_replica_options = host->options.replica;
    shard->part_replica_options.driver = replica_driver_open();
    replica_driver_use_peer_table(shard->part_replica_options.driver,
                                  link_peer_table(host->options.link));
    part_replicas_update(shard, &host->options.replica);
    host->shards[shard->index] = shard;
    int rc = mesh_init(shard);
    if (rc < 0)
        partition_fail(host, rc, "cannot use this node's key for TLS");
    return 0;
}

/*
 * On a node that is not a member of the root, the root's link refuses all peers. It exists there
 * only to provide the listening port.
 */
static enum link_verdict
refuse(void *owner, uint32_t node, const struct skein_public_key *key, struct bytes credential)
{
    return LINK_WRONG_NODE;
}

static int
open_folder(struct partition_host *host, char out_why[512])
{
    struct partition_map *map = NULL;
    char why[512];
    int found = partition_saved_map(host->root_dir, &map, why);
    /*
     * A missing or corrupt map is fetched again, but a map that another version wrote must not be
     * replaced.
     */
    if (found == -SKEIN_EFORMAT) {
        memcpy(out_why, why, sizeof why);
        return found;
    }
    int rc = found == 0 && !host->options.root ? admission_check(host, map, out_why) : 0;
    if (rc == 0)
        rc = shard_logs_open(host, map, out_why);
    partition_map_unref(map);
    return rc;
}

struct peer_node *
partition_peer_node(const struct partition_shard *shard)
{
    return shard->host->options.link->node;
}

static const struct {
    enum peer_service service;
    peer_service_fn *handler;
} services[] = {{PEER_REPLICAS, local_report_serve},   {PEER_DIGEST, verify_serve},
                {PEER_PRESENCE, local_presence_serve}, {PEER_ROOM, measure_serve},
                {PEER_HALTED, halted_serve},           {PEER_HALTED_WRITES, halted_serve},
                {PEER_HALTED_RETRY, halted_serve},     {PEER_POLL, agent_serve_poll}};

static int
start(struct partition_host *host, char out_why[512])
{
    struct replica_link *link = host->options.link;
    partition_on_all(open_shard, host);
    int rc = partition_host_failure(host, out_why);
    if (rc == 0)
        rc = open_folder(host, out_why);
    if (rc < 0)
        return rc;
    host->link_handler.admit = refuse;
    for (size_t i = 0; i < BASE_COUNT_OF(services); i++)
        peer_serve(link->node, services[i].service, services[i].handler, host,
                   &host->shards[0]->serving);
    link->node->accepts_shards = true;
    if (!host->options.root && (rc = link->ops->start(link, &host->link_handler)) < 0) {
        snprintf(out_why, 512, "cannot listen for peers on port %u: %s", link->listen_port,
                 skein_error_text(rc));
        return rc;
    }
    if ((rc = agent_start(host)) < 0)
        snprintf(out_why, 512, "cannot start another fiber: %s", skein_error_text(rc));
    return rc;
}

/* The link of a data node has no peers, so only this tells the table where to find the cluster. */
static void
give_seeds(const struct partition_host *host)
{
    struct peer_table *table = link_peer_table(host->options.link);
    if (host->options.root)
        return;
    for (uint32_t i = 0; i < host->options.seeds.count; i++)
        peer_table_give(table, &host->options.seeds.list[i]);
    peer_table_use_seeds(table, true);
}

int
partition_host_open(struct partition_host **out_host, const struct partition_options *options,
                    char out_why[512])
{
    struct partition_host *host = mem_zalloc(sizeof *host);
    size_t dir_bytes = strlen(options->replica.data_dir) + sizeof "/partitions";
    skein_assert(skein_shard_index() == 0);
    host->options = *options;
    snprintf(host->cluster_name, sizeof host->cluster_name, "%s", options->replica.cluster_name);
    host->options.replica.data_dir = host->root_dir = mem_strdup(options->replica.data_dir);
    host->data_dir = mem_alloc(dir_bytes);
    snprintf(host->data_dir, dir_bytes, "%s/partitions", host->root_dir);
    if (options->key) {
        host->key = *options->key;
        host->options.key = &host->key;
    }
    give_seeds(host);
    host->stops = (struct stop_watch){.process = skein_random() | 1, .started_ns = skein_now_ns()};
    host->own_origin.id = host->stops.process;
    host->options.replica.origin =
        options->root ? order_origin_of(options->root) : &host->own_origin;
    if (options->root) {
        host->options.self.peer = part_replica_peer(options->replica.node);
        host->options.self.flags |= PARTITION_NODE_ROOT;
        host->root_currency =
            mem_zalloc(replica_group_count(options->root) * sizeof *host->root_currency);
    }
    host->shard_count = skein_shard_count();
    host->options.self.shard_count = (uint16_t)host->shard_count;
    host->shards = mem_zalloc(host->shard_count * sizeof(struct partition_shard *));
    skein_scope_init(&host->agent);
    skein_waitq_init(&host->root_changed);
    skein_waitq_init(&host->admission.refused);
    int rc = start(host, out_why);
    if (rc == 0 && options->root &&
        (rc = txn_recovery_start_all(partition_coordinator(host->shards[0]), options->root,
                                     &host->agent)) < 0)
        snprintf(out_why, 512, "cannot start a fiber: %s", skein_error_text(rc));
    if (rc < 0)
        partition_host_stop(host, 0);
    else
        *out_host = host;
    return rc;
}

struct update {
    struct partition_host *host;
    const struct replica_options *options;
};

static int64_t
update_shard(void *arg)
{
    const struct update *update = arg;
    part_replicas_update(partition_host_shard(update->host), update->options);
    return 0;
}

/* This runs in a fiber of the agent's scope, so that stopping the host waits for it. */
static void
update_main(void *arg)
{
    struct partition_host *host = arg;
    while (host->has_update) {
        struct replica_options options = host->update;
        host->has_update = false;
        partition_on_all(update_shard, &(struct update){host, &options});
    }
    host->is_updating = false;
}

void
partition_host_update(struct partition_host *host, const struct replica_options *options)
{
    skein_assert(skein_shard_index() == 0);
    host->update = *options;
    host->has_update = true;
    /*
     * Reset the snapshot rate limiter, because a backlog from a much lower rate would delay
     * transfers at the new rate.
     */
    atomic_store(&host->snapshot_clock_ns, 0);
    if (!host->is_updating)
        host->is_updating = skein_spawn(&host->agent, "partition-update", update_main, host,
                                        SKEIN_STACK_LARGE) == 0;
}

struct stop {
    struct partition_host *host;
    uint64_t deadline_ns;
};

static int64_t
begin_stop(void *arg)
{
    const struct stop *stop = arg;
    struct partition_shard *shard = partition_host_shard(stop->host);
    shard->stopping = true;
    shard->stop_deadline_ns = stop->deadline_ns;
    skein_scope_cancel(&shard->part_replica_fibers);
    skein_scope_cancel(&shard->serving);
    return 0;
}

static int64_t
await_part_replicas(void *arg)
{
    struct partition_shard *shard = partition_host_shard(arg);
    struct replica *root = shard->index == 0 ? shard->host->options.root : NULL;
    skein_scope_join(&shard->part_replica_fibers);
    for (uint32_t i = 0; root && i < replica_group_count(root); i++)
        replica_end_started(replica_group(root, i));
    skein_scope_join(&shard->serving);
    /*
     * No call may remain, because the root outlives this shard's state and would write its reply
     * into freed memory.
     */
    skein_assert(shard->serving.cancelled && shard->served_count == 0);
    if (shard->part_replica_options.log)
        wal_shared_close(shard->part_replica_options.log);
    return 0;
}

static int64_t
stop_mesh(void *arg)
{
    mesh_stop(partition_host_shard(arg));
    return 0;
}

static int64_t
free_shard(void *arg)
{
    struct partition_shard *shard = partition_host_shard(arg);
    skein_assert(shard->stopping && list_is_empty(&shard->part_replicas));
    for (uint32_t i = 0; i < PARTITION_REPLICA_BUCKETS; i++)
        skein_assert(list_is_empty(&shard->part_replicas_by_id[i]));
    /* The driver outlives its replicas, because calls for other shards wait in its waves. */
    replica_driver_close(shard->part_replica_options.driver);
    peer_mesh_deinit(&shard->mesh);
    texts_deinit(&shard->texts);
    peer_shard_close(shard->peers);
    partition_map_unref(shard->map);
    partition_map_unref(shard->fixed_map);
    txn_coordinator_deinit(&shard->router.coordinator);
    renewals_deinit(&shard->renewals);
    mem_free(shard);
    return 0;
}

void
partition_host_stop(struct partition_host *host, uint64_t deadline_ns)
{
    /*
     * Stop in phases, because partition replicas need every shard's mesh to transfer their
     * leadership.
     */
    int64_t (*const phases[])(void *) = {await_part_replicas, stop_mesh, free_shard};
    struct replica *root = host->options.root;
    skein_scope_cancel(&host->agent);
    skein_scope_join(&host->agent);
    skein_assert(host->agent.live_count == 0 && !host->is_updating);
    if (root)
        fence_watch(root, NULL, NULL);
    for (size_t i = 0; i < BASE_COUNT_OF(services); i++)
        peer_withdraw(host->options.link->node, services[i].service);
    partition_on_all(begin_stop, &(struct stop){host, deadline_ns});
    for (size_t phase = 0; phase < BASE_COUNT_OF(phases); phase++) {
        if (phases[phase] == stop_mesh)
            host->options.link->node->accepts_shards = false;
        partition_on_all(phases[phase], host);
    }
    peer_table_set_cluster(link_peer_table(host->options.link), &(struct peer_cluster){0});
    if (!root)
        host->options.link->ops->stop(host->options.link);
    for (size_t i = 0; i < BASE_COUNT_OF(host->sent_maps); i++)
        partition_map_unref(host->sent_maps[i]);
    explicit_bzero(&host->key, sizeof host->key);
    controller_close(host);
    mem_free(host->news.list);
    mem_free(host->root_currency);
    mem_free(host->shards);
    mem_free(host->data_dir);
    mem_free(host->root_dir);
    mem_free(host);
}
