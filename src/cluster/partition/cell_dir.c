/* SPDX-License-Identifier: Apache-2.0 */
/* The directories of cells: naming, removing, quarantining and recovering them. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/partition/internal.h"
#include "obs/log.h"
#include "skein/file.h"

#define PATH_BYTES 4096u

char *
partition_cell_dir(const char *data_dir, uint32_t id, uint32_t since)
{
    size_t bytes = strlen(data_dir) + 64;
    char *dir = mem_alloc(bytes);
    snprintf(dir, bytes, "%s/partitions/%u-%u", data_dir, id, since);
    return dir;
}

/* Renamed first, because a stale map could otherwise reopen the remains after a crash. */
void
cell_dir_remove(const char *dir)
{
    char gone[PATH_BYTES], parent[PATH_BYTES];
    snprintf(gone, sizeof gone, "%.4000s.gone", dir);
    snprintf(parent, sizeof parent, "%.4000s.gone/..", dir);
    (void)!skein_file_remove_tree(gone);
    if (skein_file_rename(dir, gone) == 0 && skein_file_sync_directory(parent) == 0)
        (void)!skein_file_remove_tree(gone);
}

void
cells_sweep(struct partition_host *host, struct partition_map *map)
{
    struct skein_names names = {0};
    if (skein_file_list(host->data_dir, &names) < 0)
        return;
    for (size_t i = 0; i < names.count; i++) {
        char *end, path[4096];
        unsigned long id = strtoul(names.names[i], &end, 10);
        if (end == names.names[i] || *end != '-')
            continue;
        unsigned long since = strtoul(end + 1, &end, 10);
        struct partition *partition = partition_map_find(map, (uint32_t)id);
        const struct partition_holder *holder =
            partition ? partition_holder(partition, host->options.replica.node) : NULL;
        snprintf(path, sizeof path, "%.3700s/%.300s", host->data_dir, names.names[i]);
        if (strcmp(end, ".copy") == 0)
            (void)!skein_file_unlink(path, 0);
        else if (strcmp(end, ".gone") == 0)
            (void)!skein_file_remove_tree(path);
        else if (!*end && since <= map->epoch && !(holder && holder->since == since))
            cell_dir_remove(path);
    }
    skein_names_deinit(&names);
}

static bool
has_other_voters(const struct cell *cell)
{
    const struct partition *partition = cell_partition(cell, cell->shard->map);
    for (uint32_t i = 0; partition && i < partition->holder_count; i++)
        if (partition->holders[i].node != cell->shard->node &&
            partition->holders[i].role != PARTITION_LEARNER)
            return !partition->recovering;
    return !partition;
}

int
cell_dir_quarantine(struct cell *cell, char why[512])
{
    const struct partition_host *host = cell->shard->host;
    char aside[PATH_BYTES], quoted[600];
    struct skein_stat stat;
    snprintf(aside, sizeof aside, "%.4000s.damaged", cell->dir);
    obs_quote(quoted, sizeof quoted, why, strlen(why));
    const char *fix =
        !has_other_voters(cell) ? "no other node has it; move the directory away and recover it"
        : host->options.replica.refuse_damaged ? "move the directory away to get a new copy"
        : skein_file_stat(aside, &stat) == 0
            ? "it was corrupt before; check the disk, and remove the copy named *.damaged"
            : NULL;
    if (fix) {
        snprintf(why, 512, "%.150s: partition %u is corrupt (%.200s); %s", cell->dir, cell->id,
                 quoted, fix);
        return -SKEIN_ECORRUPT;
    }
    obs_log(OBS_ERROR, "partition", "corrupt replica quarantined; the others will replace it",
            "node=%u partition=%u why=%s", cell->shard->node, cell->id, quoted);
    int rc = skein_file_rename(cell->dir, aside);
    return rc < 0 ? rc : skein_file_sync_directory(host->data_dir);
}

int
cell_dir_recover(struct cell *cell)
{
    const struct partition_options *given = &cell->shard->host->options;
    const struct replica_options *replica = &given->replica;
    struct rescue_options options = {cell->dir, replica->machine_ops, replica->machine_config,
                                     .confirmed = true};
    struct rescue_report report = {0};
    struct skein_stat stat;
    char why[512] = "", quoted[600];
    int rc = skein_file_stat(cell->dir, &stat);
    if (rc == 0)
        rc = given->hooks->rescue ? given->hooks->rescue(given->owner, &options, &report, why)
                                  : rescue_run(&options, &report, why);
    else if (rc == -ENOENT)
        rc = -SKEIN_ENOTFOUND;
    rescue_report_deinit(&report);
    /* A directory that never joined opens as it is, and founds an empty partition. */
    bool is_empty = rc == -SKEIN_ENOTFOUND;
    if (rc < 0 && !is_empty) {
        obs_log(OBS_ERROR, "partition", "cannot recover from this replica",
                "node=%u partition=%u error=%s why=%s", cell->shard->node, cell->id,
                skein_error_name(rc), obs_quote(quoted, sizeof quoted, why, strlen(why)));
        return rc;
    }
    obs_log(OBS_WARN, "partition", is_empty ? "recovered without data" : "recovered",
            "node=%u partition=%u", cell->shard->node, cell->id);
    return 0;
}
