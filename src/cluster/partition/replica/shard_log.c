/* SPDX-License-Identifier: Apache-2.0 */
/* Opening the shards' logs when a node starts (docs/design/partitions.md). A replica
 * stays in a shard's log only if the saved map puts it on that shard. Every other replica is
 * exported to a log of its own before any replica opens. This also handles a changed shard
 * count. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/partition/internal.h"
#include "cluster/partition/replica/owner.h"
#include "core/smp/call.h"
#include "disk/wal/wal_shared.h"
#include "skein/file.h"

struct opening {
    struct partition_host *host;
    struct partition_map *map; /* the saved map, or NULL; it is not changed here */
    struct part_replica_dirs dirs;
    struct skein_names names;
};

static bool
is_listed_on(const struct opening *opening, const struct part_replica_dir *dir, uint32_t number)
{
    struct partition *partition = opening->map ? partition_map_find(opening->map, dir->id) : NULL;
    const struct partition_holder *holder =
        partition ? partition_holder(partition, opening->host->options.replica.node) : NULL;
    return dir->kind == PART_REPLICA_DIR_PLAIN && holder && holder->since == dir->since &&
           partition_shard_of(opening->host, partition->lane) == number;
}

/*
 * Whether a corrupt log may be quarantined. That requires the map to list other voters for every
 * partition on this node, because only then can damage.c prove that the log is not needed.
 */
static bool
is_replaceable(const struct opening *opening)
{
    uint32_t node = opening->host->options.replica.node;
    for (uint32_t i = 0; opening->map && i < opening->map->count; i++) {
        struct partition *partition = partition_at(opening->map, i);
        if (partition_holder(partition, node) && !partition_has_other_voters(partition, node))
            return false;
    }
    return opening->map && !opening->host->options.replica.refuse_damaged;
}

static struct wal_shared *
open_log(struct partition_shard *shard, const struct opening *opening, uint32_t number)
{
    const struct wal_shared_options options = {
        .folder = shard->host->data_dir,
        .number = number,
        .progress = shard->part_replica_options.progress,
        /* Leave extra slots, because a leaving replica may overlap with an arriving replica. */
        .member_count_max = SKEIN_PARTITION_COUNT_MAX + 64,
        .segment_bytes = shard->part_replica_options.segment_bytes,
        .scrub_period_ns = shard->part_replica_options.scrub_period_ns,
        .may_quarantine = is_replaceable(opening)};
    struct wal_shared *log = NULL;
    char why[512] = "", path[4096];
    int rc = wal_shared_open(&log, &options, why);
    if (rc == -SKEIN_ECORRUPT && !options.may_quarantine)
        snprintf(why + strlen(why), sizeof why - strlen(why),
                 "; nothing was changed; put missing files back, or move " WAL_SHARED_PREFIX
                 "%u away: its replicas that no other node has are then lost",
                 number);
    for (size_t i = 0; rc == 0 && i < opening->dirs.count; i++) {
        const struct part_replica_dir *dir = &opening->dirs.list[i];
        snprintf(path, sizeof path, "%.4000s/wal", dir->path);
        if (dir->kind <= PART_REPLICA_DIR_QUARANTINED)
            rc = wal_shared_keep(log, path, is_listed_on(opening, dir, number), why);
    }
    if (rc == 0)
        rc = wal_shared_sweep(log, why);
    if (rc < 0)
        partition_fail(shard->host, rc, why);
    return log;
}

static int64_t
open_here(void *arg)
{
    const struct opening *opening = arg;
    struct partition_shard *shard = partition_host_shard(opening->host);
    const size_t prefix = strlen(WAL_SHARED_PREFIX);
    skein_shield(true);
    for (size_t i = 0; i < opening->names.count; i++) {
        const char *name = opening->names.names[i];
        char *end;
        if (strncmp(name, WAL_SHARED_PREFIX, prefix) != 0)
            continue;
        uint32_t number = (uint32_t)strtoul(name + prefix, &end, 10);
        if (*end || number == shard->index || number % shard->host->shard_count != shard->index)
            continue;
        struct wal_shared *former = open_log(shard, opening, number);
        if (former)
            wal_shared_close(former);
    }
    shard->part_replica_options.log = open_log(shard, opening, shard->index);
    skein_shield(false);
    return 0;
}

int
shard_logs_open(struct partition_host *host, struct partition_map *map, char out_why[512])
{
    struct opening opening = {.host = host, .map = map};
    /* Make the renames of an earlier process durable. Otherwise a power failure could bring a
     * directory back after the logs have dropped its entries. */
    int rc = skein_file_sync_directory(host->data_dir);
    if (rc == 0)
        rc = skein_file_list(host->data_dir, &opening.names);
    part_replica_dirs_of(host, &opening.names, &opening.dirs);
    skein_shield(true);
    if (rc == 0 || rc == -ENOENT)
        rc = host->shard_count > 1 ? call_own_all(open_here, &opening, SKEIN_NEVER)
                                   : (int)open_here(&opening);
    skein_shield(false);
    if (rc < 0)
        snprintf(out_why, 512, "cannot open the logs in %.300s: %s", host->data_dir,
                 skein_error_text(rc));
    part_replica_dirs_deinit(&opening.dirs);
    skein_names_deinit(&opening.names);
    return rc < 0 ? rc : partition_host_failure(host, out_why);
}
