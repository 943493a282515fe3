/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/partition/shards.h"

#include <stdio.h>

#include "base/units.h"
#include "core/housekeeping.h"
#include "kv/server/nodes/functions.h"
#include "replica/replica.h"
#include "skein/file.h"
#include "skein/shard.h"

#define SPARE_NS (5 * SECOND_NS)
/* The limit for all feeds of a node together. It is lowered to a 32nd of the node's memory. */
#define FEED_BYTES_MAX (UINT64_C(32) << 20)

/* ---- hooks ---- */

/* Saves the root's spare copy of the function libraries once each time that this node becomes the
 * root's leader. Until then the copy may lack libraries that were loaded under an older version, or
 * while the root had no leader. */
static void
keep_spare_functions(void *arg)
{
    struct kv_shards *shards = arg;
    struct partition_shard *partitions = shards->of[0]->partitions;
    const struct replica *root = partition_shard_options(partitions)->root;
    bool saved = false;
    while (skein_sleep(housekeeping_deadline(SPARE_NS)) == 0)
        saved = replica_leads(root) &&
                (saved || kv_functions_save_spare(partitions, &shards->options.server.limits));
}

static void
on_map(void *owner, struct partition_shard *partitions)
{
    struct kv_shard *shard = kv_shard_here(owner);
    shard->partitions = partitions;
    shard->is_alone = partition_shard_map(partitions)->node_count == 1;
    if (!shard->server)
        return;
    /* Set this now, because a saved map arrives while the host is still opening, and the server
     * then asks the partitions for their editions. */
    shard->server->partitions = partitions;
    if (shard->server->layout->epoch == 0) {
        /* From now on the root has a feed too, because data nodes do not see the root's log. */
        list_for_each (link, &shard->part_replicas)
            kv_feed_attach(LIST_ENTRY(link, struct kv_part_replica, link));
        if (skein_shard_index() == 0 && partition_shard_options(partitions)->root)
            (void)!skein_spawn(&shard->shards->scope, "spare-functions", keep_spare_functions,
                               shard->shards, SKEIN_STACK_LARGE);
    }
    kv_server_follow_map(shard->server, partition_shard_map(partitions));
}

static void
read_long(void *owner, struct replica_call *call, uint64_t deadline_ns)
{
    struct kv_long_reads *reads = &kv_shard_here(owner)->long_reads;
    reads->read(reads, call, deadline_ns);
}

static int
replenish(void *owner, struct replica *replica, uint64_t deadline_ns)
{
    const struct kv_shards *shards = owner;
    return kv_functions_replenish(kv_shard_here(shards)->partitions, replica,
                                  &shards->options.server.limits, deadline_ns);
}

static uint64_t
count_keys(struct replica *replica)
{
    struct kv_machine_stats stats;
    kv_machine_stats(replica_machine(replica), &stats);
    return stats.key_count;
}

static uint64_t
count_bytes(struct replica *replica)
{
    struct kv_machine_stats stats;
    kv_machine_stats(replica_machine(replica), &stats);
    return stats.table.data_bytes +
           (stats.on_disk ? 0 : stats.table.key_count * KV_MEMORY_BYTES_PER_ROW);
}

static uint64_t
count_stored_bytes(struct replica *replica)
{
    struct kv_machine_stats stats;
    kv_machine_stats(replica_machine(replica), &stats);
    return stats.on_disk ? stats.disk.used_bytes : stats.table.current_bytes;
}

static uint64_t
limit_bytes(void *owner)
{
    return ((const struct kv_shards *)owner)->limit_bytes;
}

static bool
evicts(void *owner)
{
    return ((const struct kv_shards *)owner)->evicts;
}

static uint64_t
room_bytes(void *owner)
{
    return ((const struct kv_shards *)owner)->room_bytes;
}

static bool
has_room(void *owner, uint64_t reply_bytes)
{
    return kv_room_takes_reply(((const struct kv_shards *)owner)->machine.room, reply_bytes);
}

static const struct partition_hooks hooks = {.open = kv_part_replica_open,
                                             .rescue = kv_part_replica_rescue,
                                             .close = kv_part_replica_close,
                                             .open_offline = kv_part_replica_open_offline,
                                             .prune = kv_part_replica_prune,
                                             .replenish = replenish,
                                             .count_keys = count_keys,
                                             .count_bytes = count_bytes,
                                             .room_bytes = room_bytes,
                                             .count_stored_bytes = count_stored_bytes,
                                             .limit_bytes = limit_bytes,
                                             .evicts = evicts,
                                             .has_room = has_room,
                                             .serve = kv_serve,
                                             .on_map = on_map,
                                             .is_long_read = kv_is_long_read,
                                             .read_long = read_long};

void
kv_shards_collect_stats(void *shards, bool may_reuse, struct kv_machine_stats *out_stats)
{
    struct kv_survey survey = {.may_reuse = may_reuse};
    kv_part_replicas_survey(shards, &survey);
    *out_stats = survey.stats;
}

void
kv_shards_forget_server(void *shards)
{
    kv_shard_here(shards)->server = NULL;
}

/* ---- opening and closing ---- */

static int64_t
open_shard(void *arg)
{
    struct kv_shards *shards = arg;
    struct kv_shard *shard = shards->of[skein_shard_index()] = mem_zalloc(sizeof(*shard));
    shard->shards = shards;
    list_init(&shard->part_replicas);
    kv_feeds_init(&shard->feeds);
    kv_long_reads_init(&shard->long_reads);
    transfer_sources_init(&shard->sources, &kv_source_ops);
    return 0;
}

struct kv_shards *
kv_shards_create(const struct kv_node_options *options, const struct kv_machine_config *machine)
{
    struct kv_shards *shards = mem_zalloc(sizeof(*shards));
    shards->options = *options;
    shards->machine = *machine;
    shards->count = skein_shard_count();
    uint64_t share_bytes = options->resources.process_bytes_max / 32;
    shards->feed_bytes_max =
        (share_bytes && share_bytes < FEED_BYTES_MAX ? share_bytes : FEED_BYTES_MAX) /
        shards->count;
    shards->room_bytes = options->resources.is_watched ? 0 : UINT64_MAX;
    shards->of = mem_zalloc(shards->count * sizeof(struct kv_shard *));
    shards->reports = reports_of(options->replica.link);
    skein_scope_init(&shards->scope);
    partition_on_all(open_shard, shards);
    if (machine->room) {
        machine->room->owner = shards;
        machine->room->holders_room = kv_holders_room;
    }
    return shards;
}

static int64_t
connect_shard(void *arg)
{
    struct kv_shards *shards = arg;
    struct kv_shard *shard = kv_shard_here(shards);
    shard->server->partitions = shard->partitions = partition_host_shard(shards->host);
    return 0;
}

int
kv_shards_start(struct kv_shards *shards, struct kv_server *server, struct node_replicas *replicas,
                char out_why[512])
{
    for (unsigned i = 0; i < shards->count; i++)
        shards->of[i]->server = i ? server->workers.servers[i - 1] : server;
    if (replicas->root)
        kv_part_replicas_adopt_root(shards->of[0], replicas->root);
    int rc = node_replicas_open_partitions(replicas, &shards->options.partitions, &hooks, shards,
                                           out_why);
    if (rc < 0)
        return rc;
    shards->host = replicas->host;
    partition_on_all(connect_shard, shards);
    return 0;
}

void
kv_shards_close(struct kv_shards *shards, struct node_replicas *replicas, uint64_t deadline_ns)
{
    if (!shards)
        return;
    /* Remove the callback into `shards`, because the root's machines go on using machine.room after
     * `shards` is freed. */
    if (shards->machine.room)
        shards->machine.room->holders_room = NULL;
    skein_scope_cancel(&shards->scope);
    skein_scope_join(&shards->scope);
    node_replicas_stop_partitions(replicas, deadline_ns);
    kv_part_replicas_release_root(shards->of[0]);
    for (unsigned i = 0; i < shards->count; i++) {
        struct kv_shard *shard = shards->of[i];
        skein_assert(list_is_empty(&shard->part_replicas) && list_is_empty(&shard->sources.list));
        skein_assert(!feed_pool_oldest(&shard->feeds.pool) && shard->feeds.pool.bytes == 0);
        skein_assert(shard->long_reads.running_count == 0);
        mem_free(shard);
    }
    mem_free(shards->of);
    mem_free(shards);
}
