/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Decides when a node may give up a corrupt replica of a partition, or a shard's corrupt log
 * (docs/design/recovery.md). The map is not enough, because it says only that other nodes should
 * have the data. The proof is a read barrier that succeeds on another node while this node's
 * replica is closed, and so cannot be part of the majority.
 */
#include <stdio.h>
#include <string.h>

#include "base/mutation.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "disk/wal/wal_shared.h"
#include "obs/log.h"
#include "skein/file.h"

#define RETRY_NS (100 * MS_NS)

static bool
passes_barrier(struct partition_shard *shard, uint32_t id)
{
    struct partition_call call = {PARTITION_GENERATION, id, .call.kind = REPLICA_READ};
    if (mutation_on(MUTATION_QUARANTINE_UNPROVEN))
        return true;
    int rc = call_one(shard, &call, timeouts_deadline(partition_timeouts(shard), TIMEOUT_COMMIT));
    bytes_unref(&call.call.reply);
    return rc == 0;
}

bool
damage_await_barrier(struct part_replica *part_replica, const char *why)
{
    struct partition_shard *shard = part_replica->shard;
    skein_assert(!part_replica->replica && !part_replica->handler);
    for (bool is_first = true;; is_first = false) {
        const struct partition *partition = part_replica_partition(part_replica, shard->map);
        if (!partition || partition->recovering)
            return false;
        if (passes_barrier(shard, part_replica->id))
            return true;
        if (skein_sleep(skein_deadline_in(RETRY_NS)) < 0)
            return false;
        if (is_first)
            obs_log(OBS_ERROR, "partition",
                    "the corrupt replica is kept until a majority serves without it",
                    "node=%u partition=%u why=\"%s\" fix=\"start the other nodes; if a majority is "
                    "lost, see skein cluster recover-partition\"",
                    shard->node, part_replica->id, why);
    }
}

static bool
uses_log(const struct partition_shard *shard, const char *dir)
{
    char log[4200];
    snprintf(log, sizeof log, "%.4000s/wal", dir);
    return wal_shared_may_hold(shard->part_replica_options.log, log);
}

/*
 * A partition that is being recovered needs no read barrier. The recovery has accepted the loss,
 * and may need this shard's log before any barrier can succeed. The child of a pending split needs
 * no barrier either, because its parent still has its keys.
 */
static bool
needs_barrier(struct partition_shard *shard, const struct part_replica_dir *dir)
{
    if (dir->kind != PART_REPLICA_DIR_PLAIN || !uses_log(shard, dir->path))
        return false;
    const struct partition *partition = partition_map_find(shard->map, dir->id);
    if (!partition)
        return dir->since > shard->map->epoch;
    return !partition->recovering && !partition_is_child(shard->map, partition);
}

static bool
is_log_dispensable(struct partition_shard *shard)
{
    struct skein_names names = {0};
    struct part_replica_dirs dirs;
    bool has_passed = skein_file_list(shard->host->data_dir, &names) == 0;
    part_replica_dirs_of(shard->host, &names, &dirs);
    for (size_t i = 0; i < dirs.count && has_passed; i++)
        has_passed = !needs_barrier(shard, &dirs.list[i]) || passes_barrier(shard, dirs.list[i].id);
    part_replica_dirs_deinit(&dirs);
    skein_names_deinit(&names);
    return has_passed;
}

int
damage_replace_log(struct part_replica *part_replica, char out_why[512])
{
    struct partition_shard *shard = part_replica->shard;
    struct wal_shared *log = shard->part_replica_options.log;
    if (wal_shared_is_damaged(log) && !part_replica->is_corrupt)
        part_replica->is_corrupt = uses_log(shard, part_replica->dir);
    if (!wal_shared_is_damaged(log) || shard->is_judging_log)
        return 0;
    shard->is_judging_log = true;
    int rc = is_log_dispensable(shard) ? wal_shared_quarantine(log, out_why) : 0;
    shard->is_judging_log = false;
    return rc;
}

struct search {
    struct partition_host *host;
    const struct part_replica_dir *dir;
    bool is_corrupt;
};

static int64_t
search_shard(void *arg)
{
    struct search *search = arg;
    const struct part_replica *part_replica =
        part_replica_find(partition_host_shard(search->host), search->dir->id);
    if (part_replica && part_replica->since == search->dir->since && part_replica->is_corrupt)
        search->is_corrupt = true;
    return 0;
}

bool
damage_is_known(struct partition_host *host, const struct part_replica_dir *dir)
{
    struct search search = {host, dir};
    if (dir->kind == PART_REPLICA_DIR_PLAIN)
        partition_on_all(search_shard, &search);
    return search.is_corrupt;
}
