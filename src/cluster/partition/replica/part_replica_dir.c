/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directories of partition replicas, named partitions/ID-EPOCH after the partition and the map
 * epoch that added the holder. A suffix gives the state:
 *
 *   (none)        in use, or waiting for retire.c
 *   .copy         the temporary checkpoint file of a split
 *   .seed         the first state of a split's child, until its replica opens
 *   .gone         being deleted
 *   .quarantined  may have writes that no other replica has; only an operator deletes it
 *   .damaged      corrupt, and replaced from other nodes
 *
 * A directory changes its state by one rename, so a crash leaves it in the old state or the new
 * one. part_replicas_sweep deletes *.copy, *.seed and *.gone at the next start.
 */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/sometimes.h"
#include "cluster/partition/internal.h"
#include "disk/checkpoint/checkpoint.h"
#include "disk/explain.h"
#include "disk/wal/wal_inspect.h"
#include "disk/wal/wal_shared.h"
#include "obs/log.h"
#include "obs/log_fields.h"
#include "replica/membership/identity.h"
#include "skein/file.h"

#define PATH_BYTES 4096u
#define QUARANTINED ".quarantined"

char *
partition_replica_dir(const char *data_dir, uint32_t id, uint32_t since)
{
    size_t bytes = strlen(data_dir) + 64;
    char *dir = mem_alloc(bytes);
    snprintf(dir, bytes, "%s/partitions/%u-%u", data_dir, id, since);
    return dir;
}

/* Renames the directory first. Otherwise a node that crashes and restarts with a stale map could
 * open a half-deleted replica. */
void
part_replica_dir_remove(const char *dir)
{
    char gone[PATH_BYTES], parent[PATH_BYTES];
    snprintf(gone, sizeof gone, "%.4000s.gone", dir);
    snprintf(parent, sizeof parent, "%.4000s.gone/..", dir);
    (void)!skein_file_remove_tree(gone);
    if (skein_file_rename(dir, gone) == 0 && skein_file_sync_directory(parent) == 0)
        (void)!skein_file_remove_tree(gone);
}

bool
part_replica_dir_parse(const char *name, struct part_replica_dir *out_dir)
{
    static const char *const suffixes[] = {[PART_REPLICA_DIR_PLAIN] = "",
                                           [PART_REPLICA_DIR_QUARANTINED] = QUARANTINED,
                                           [PART_REPLICA_DIR_COPY] = ".copy",
                                           [PART_REPLICA_DIR_GONE] = ".gone",
                                           [PART_REPLICA_DIR_SEED] = PART_REPLICA_SEED,
                                           [PART_REPLICA_DIR_SEED_GONE] =
                                               PART_REPLICA_SEED ".gone"};
    char *end;
    out_dir->id = (uint32_t)strtoul(name, &end, 10);
    if (!isdigit((uint8_t)name[0]) || *end != '-' || !isdigit((uint8_t)end[1]))
        return false;
    out_dir->since = (uint32_t)strtoul(end + 1, &end, 10);
    for (size_t i = 0; i < BASE_COUNT_OF(suffixes); i++) {
        out_dir->kind = i;
        if (strcmp(end, suffixes[i]) == 0)
            return true;
    }
    return false;
}

void
part_replica_dirs_of(const struct partition_host *host, const struct skein_names *names,
                     struct part_replica_dirs *out_dirs)
{
    *out_dirs = (struct part_replica_dirs){0};
    for (size_t i = 0; i < names->count; i++) {
        char path[PATH_BYTES];
        struct part_replica_dir dir;
        if (!part_replica_dir_parse(names->names[i], &dir))
            continue;
        snprintf(path, sizeof path, "%.3700s/%.300s", host->data_dir, names->names[i]);
        dir.path = mem_strdup(path);
        mem_grow(&out_dirs->list, &out_dirs->capacity, out_dirs->count, sizeof dir);
        out_dirs->list[out_dirs->count++] = dir;
    }
}

/* **Returns** @rc if it is a cancellation or a lack of memory or file descriptors, else 0. */
static int
shortage_of(int rc)
{
    bool is_short = rc == -SKEIN_ENOMEM || rc == -ENOMEM || rc == -EMFILE || rc == -ENFILE;
    return is_short || rc == -SKEIN_ECANCELED ? rc : 0;
}

int
part_replica_dirs_list(const struct partition_host *host, struct part_replica_dirs *out_dirs)
{
    struct skein_names names = {0};
    int rc = skein_file_list(host->data_dir, &names);
    part_replica_dirs_of(host, &names, out_dirs);
    skein_names_deinit(&names);
    return shortage_of(rc);
}

void
part_replica_dirs_deinit(struct part_replica_dirs *dirs)
{
    for (size_t i = 0; i < dirs->count; i++)
        mem_free(dirs->list[i].path);
    mem_free(dirs->list);
}

bool
part_replica_dir_is_unlisted(const struct partition_host *host, struct partition_map *map,
                             const struct part_replica_dir *dir)
{
    struct partition *partition = partition_map_find(map, dir->id);
    const struct partition_holder *holder =
        partition ? partition_holder(partition, host->options.replica.node) : NULL;
    return dir->since <= map->epoch && !(holder && holder->since == dir->since);
}

enum part_replica_content
part_replica_dir_content(const struct partition_host *host, const char *dir, uint64_t *out_lineage)
{
    struct identity identity;
    struct skein_stat stat;
    char why[512], log[PATH_BYTES];
    int rc = identity_read(dir, &identity, why);
    snprintf(log, sizeof log, "%.4000s/wal", dir);
    *out_lineage = rc == 0 ? wire_load(identity.map.cluster, 8) : 0;
    if (rc == -SKEIN_EFORMAT || (rc == 0 && identity.node != host->options.replica.node))
        return PART_REPLICA_FOREIGN;
    if (rc == 0)
        return identity.state == BOOTSTRAP_UNINITIALIZED ? PART_REPLICA_NOTHING : PART_REPLICA_DATA;
    return rc == -ENOENT && skein_file_stat(log, &stat) == -ENOENT ? PART_REPLICA_NOTHING
                                                                   : PART_REPLICA_DATA;
}

static void
note_position(struct replica_report *replica_report, uint64_t term, uint64_t index)
{
    if (index <= replica_report->last_index)
        return;
    replica_report->last_term = term;
    replica_report->last_index = index;
}

/* **Returns** @rc if it says nothing about the directory's content, else 0. */
static int
obstacle_of(int rc)
{
    return rc == -SKEIN_EFORMAT ? -EOPNOTSUPP : shortage_of(rc); /* EFORMAT means an older node */
}

/* Reads the last index and term of a closed directory. It takes no lock, so the replica may open
 * meanwhile. **Returns** 0, even for corrupt files, or the obstacle that cut the reading short. */
static int
read_position(const struct partition_host *host, const char *dir,
              struct replica_report *replica_report)
{
    struct wal_inspect log = {0};
    struct skein_names names = {0};
    struct identity identity;
    char path[PATH_BYTES], why[512];
    int rc = identity_read(dir, &identity, why);
    if (rc < 0)
        return obstacle_of(rc);
    if (identity.node != host->options.replica.node || identity.state == BOOTSTRAP_UNINITIALIZED)
        return 0;
    replica_report->lineage = wire_load(identity.map.cluster, 8);
    snprintf(path, sizeof path, "%.4000s/wal", dir);
    rc = wal_inspect(path, &log, why);
    int obstacle = obstacle_of(rc);
    if (rc == 0 && log.log.group_count > 0) {
        const struct wal_group_recovery *group = &log.log.groups[0];
        note_position(replica_report, group->start_term, group->start_index);
        if (group->entry_count > 0)
            note_position(replica_report, group->entries[group->entry_count - 1].term,
                          group->entries[group->entry_count - 1].index);
    }
    wal_inspect_deinit(&log);
    /* A checkpoint that was just received or recovered is ahead of the log. */
    if ((rc = skein_file_list(dir, &names)) < 0)
        return obstacle_of(rc);
    for (size_t i = 0; i < names.count; i++) {
        const char *suffix = strrchr(names.names[i], '.');
        struct checkpoint_reader *reader;
        struct checkpoint_info info;
        snprintf(path, sizeof path, "%.3700s/%.300s", dir, names.names[i]);
        if (!suffix || strcmp(suffix, ".skc") != 0)
            continue;
        rc = checkpoint_open(&reader, path, identity.map.cluster, &info, why);
        obstacle = obstacle ? obstacle : obstacle_of(rc);
        if (rc < 0)
            continue;
        note_position(replica_report, info.snapshot.term, info.snapshot.index);
        checkpoint_close(reader);
    }
    skein_names_deinit(&names);
    return obstacle;
}

bool
part_replica_dir_is_empty(struct partition_host *host, const struct part_replica_dir *dir)
{
    struct identity identity;
    struct replica_report position = {0};
    char why[512];
    return identity_read(dir->path, &identity, why) == 0 && identity.state == BOOTSTRAP_JOINING &&
           !identity.let_in_index && !damage_is_known(host, dir) &&
           read_position(host, dir->path, &position) == 0 && position.last_index == 0;
}

static bool
is_open(const struct replica_reports *found, const struct part_replica_dir *dir)
{
    for (size_t i = 0; dir->kind == PART_REPLICA_DIR_PLAIN && i < found->count; i++)
        if (found->list[i].partition == dir->id && found->list[i].since == dir->since &&
            found->list[i].state != REPLICA_REPORT_QUARANTINED)
            return true;
    return false;
}

int
part_replica_dirs_describe(struct partition_host *host, uint32_t partition,
                           struct replica_reports *found)
{
    struct part_replica_dirs dirs = {0};
    int rc = host->shards[0]->map ? part_replica_dirs_list(host, &dirs) : 0;
    for (size_t i = 0; i < dirs.count && rc == 0; i++) {
        const struct part_replica_dir *dir = &dirs.list[i];
        if (dir->kind > PART_REPLICA_DIR_QUARANTINED || is_open(found, dir) ||
            (partition != REPLICA_REPORTS_ALL && dir->id != partition))
            continue;
        struct replica_report *replica_report =
            replica_reports_add(found, dir->id, host->options.replica.node);
        replica_report->since = dir->since;
        if (dir->kind == PART_REPLICA_DIR_QUARANTINED)
            replica_report->state = REPLICA_REPORT_QUARANTINED;
        else if (part_replica_dir_is_unlisted(host, host->shards[0]->map, dir))
            replica_report->state = REPLICA_REPORT_UNLISTED;
        else
            replica_report->state = REPLICA_REPORT_CLOSED;
        /* A recovery must not choose a replica that it cannot load. */
        if (partition != REPLICA_REPORTS_ALL && !damage_is_known(host, dir))
            rc = read_position(host, dir->path, replica_report);
    }
    part_replica_dirs_deinit(&dirs);
    /* A report on all partitions may omit closed directories, because no recovery relies on it. */
    return partition == REPLICA_REPORTS_ALL ? 0 : rc;
}

void
part_replica_dir_quarantine(const struct partition_host *host, uint32_t id, const char *dir,
                            const char *why)
{
    char renamed[PATH_BYTES];
    snprintf(renamed, sizeof renamed, "%.4000s" QUARANTINED, dir);
    int rc = skein_file_rename(dir, renamed);
    if (rc == 0)
        rc = skein_file_sync_directory(host->data_dir);
    obs_log(
        OBS_WARN, "partition", rc == 0 ? "replica quarantined" : "cannot quarantine a replica",
        "node=%u partition=%u dir=\"%s\" why=\"%s\" fix=\"delete it once you are sure that no key "
        "is missing\"",
        host->options.replica.node, id, renamed, why);
}

void
part_replicas_sweep(struct partition_host *host, struct partition_map *map)
{
    struct part_replica_dirs dirs;
    uint64_t lineage;
    (void)part_replica_dirs_list(host, &dirs);
    for (size_t i = 0; i < dirs.count; i++) {
        const struct part_replica_dir *dir = &dirs.list[i];
        sometimes_if(dir->kind == PART_REPLICA_DIR_SEED, "split.copy_left_by_crash");
        sometimes_if(dir->kind == PART_REPLICA_DIR_GONE, "move.deletion_interrupted");
        if (dir->kind == PART_REPLICA_DIR_COPY)
            (void)!skein_file_unlink(dir->path, 0);
        else if (dir->kind == PART_REPLICA_DIR_SEED)
            part_replica_dir_remove(dir->path);
        else if (dir->kind == PART_REPLICA_DIR_GONE || dir->kind == PART_REPLICA_DIR_SEED_GONE)
            (void)!skein_file_remove_tree(dir->path);
        if (dir->kind != PART_REPLICA_DIR_PLAIN || dir->since > map->epoch ||
            partition_map_find(map, dir->id))
            continue;
        enum part_replica_content content = part_replica_dir_content(host, dir->path, &lineage);
        if (content == PART_REPLICA_NOTHING)
            part_replica_dir_remove(dir->path);
        else if (content == PART_REPLICA_DATA)
            part_replica_dir_quarantine(host, dir->id, dir->path, "the map has no such partition");
    }
    part_replica_dirs_deinit(&dirs);
}

static int
rescue(const struct part_replica *part_replica, bool confirmed, struct rescue_report *out_report,
       char why[512])
{
    const struct partition_options *given = &part_replica->shard->host->options;
    struct rescue_options options = {part_replica->dir, given->replica.machine_ops,
                                     given->replica.machine_config, .confirmed = confirmed};
    struct skein_stat stat;
    options.crash_log = given->replica.crash_log;
    options.partition = part_replica->id;
    int rc = skein_file_stat(part_replica->dir, &stat);
    if (rc < 0)
        return rc == -ENOENT ? -SKEIN_ENOTFOUND : rc;
    return given->hooks->rescue ? given->hooks->rescue(given->owner, &options, out_report, why)
                                : rescue_run(&options, out_report, why);
}

/* A child without the fence has accepted no writes, and is deleted. A child with the fence is
 * quarantined, because it may have served: a root that was recovered from an outdated member can
 * abort a split that had already committed. */
void
part_replica_dir_drop_copy(struct part_replica *part_replica)
{
    struct rescue_report report = {0};
    char why[512] = "";
    int rc = part_replica->is_unfenced ? 0 : rescue(part_replica, false, &report, why);
    if (rc == -SKEIN_ENOTFOUND || (rc == 0 && report.generation < part_replica->fence_generation))
        part_replica_dir_remove(part_replica->dir);
    /* If it is busy, split.c removes it. */
    else if (rc != -SKEIN_EBUSY && rc != -SKEIN_EFORMAT && !skein_cancelled())
        part_replica_dir_quarantine(part_replica->shard->host, part_replica->id, part_replica->dir,
                                    "its split was aborted in the last step");
    rescue_report_deinit(&report);
}

static int
explain_corrupt(const struct part_replica *part_replica, const char *fix, char why[512])
{
    struct log_text quoted = {0};
    log_put_fields(&quoted, "\"%s\"", why);
    snprintf(why, 512, "%.150s: partition %u is corrupt (%.200s); %s", part_replica->dir,
             part_replica->id, quoted.text, fix);
    return -SKEIN_ECORRUPT;
}

int
part_replica_dir_check_replaceable(const struct part_replica *part_replica, char why[512])
{
    const struct partition *partition =
        part_replica_partition(part_replica, part_replica->shard->map);
    if (partition && !partition_has_other_voters(partition, part_replica->shard->node))
        return explain_corrupt(part_replica,
                               "no other node has it; put missing files back, or give up its keys: "
                               "move the directory away and recover the partition",
                               why);
    if (part_replica->shard->host->options.replica.refuse_damaged)
        return explain_corrupt(part_replica, "move the directory away to get a new copy", why);
    return 0;
}

int
part_replica_dir_quarantine_corrupt(struct part_replica *part_replica, char why[512])
{
    const struct partition_host *host = part_replica->shard->host;
    char renamed[PATH_BYTES], log[PATH_BYTES], cause[512];
    struct skein_stat stat;
    snprintf(renamed, sizeof renamed, "%.4000s.damaged", part_replica->dir);
    if (skein_file_stat(renamed, &stat) == 0)
        return explain_corrupt(
            part_replica,
            "it was corrupt before; check the disk, and remove the copy named *.damaged", why);
    snprintf(cause, sizeof cause, "%s", why);
    /* The directory takes its entries along, so that it can be put back. */
    snprintf(log, sizeof log, "%.4000s/wal", part_replica->dir);
    int rc = wal_shared_export(part_replica->shard->part_replica_options.log, log, why);
    if (rc < 0)
        return rc;
    obs_log(OBS_ERROR, "partition", "corrupt replica quarantined; the others will replace it",
            "node=%u partition=%u why=\"%s\"", part_replica->shard->node, part_replica->id, cause);
    rc = skein_file_rename(part_replica->dir, renamed);
    return rc < 0 ? rc : skein_file_sync_directory(host->data_dir);
}

/* If the replica's own directory is empty, renames the best unlisted or quarantined directory into
 * its place. The ranking is that of replica_reports_best, which chose this node. */
static int
adopt_unlisted(struct part_replica *part_replica)
{
    struct partition_host *host = part_replica->shard->host;
    struct replica_report own = {0}, best = {0};
    struct part_replica_dirs dirs;
    const char *path = NULL;
    /* A directory that could not be examined must not pass for an empty one. */
    int rc = part_replica->is_corrupt ? 0 : read_position(host, part_replica->dir, &own);
    if (rc < 0 || own.last_index > 0)
        return own.last_index > 0 ? 0 : rc;
    rc = part_replica_dirs_list(host, &dirs);
    for (size_t i = 0; i < dirs.count && rc == 0; i++) {
        const struct part_replica_dir *dir = &dirs.list[i];
        struct replica_report other = {0};
        bool is_own = dir->kind == PART_REPLICA_DIR_PLAIN && dir->since == part_replica->since;
        if (dir->id == part_replica->id && dir->kind <= PART_REPLICA_DIR_QUARANTINED && !is_own)
            rc = read_position(host, dir->path, &other);
        if (replica_reports_better(&other, path ? &best : NULL)) {
            best = other;
            path = dir->path;
        }
    }
    path = rc == 0 ? path : NULL;
    if (path &&
        part_replica_dir_content(host, part_replica->dir, &own.lineage) == PART_REPLICA_NOTHING)
        part_replica_dir_remove(part_replica->dir);
    else if (path)
        part_replica_dir_quarantine(host, part_replica->id, part_replica->dir,
                                    "no entry of it can be read");
    if (path && (rc = skein_file_rename(path, part_replica->dir)) == 0) {
        part_replica->is_corrupt = false;
        rc = skein_file_sync_directory(host->data_dir);
    }
    part_replica_dirs_deinit(&dirs);
    return rc;
}

int
part_replica_dir_recover(struct part_replica *part_replica)
{
    struct rescue_report report = {0};
    char why[512] = "", log[PATH_BYTES];
    bool starts_empty =
        part_replica_partition(part_replica, part_replica->shard->map)->starts_empty;
    int rc = starts_empty ? 0 : adopt_unlisted(part_replica);
    if (rc < 0)
        (void)disk_explain(rc, "cannot choose among the copies of", part_replica->dir, why);
    /* If the disk was full when the directory was closed, its entries are still in the shard's
     * log. */
    snprintf(log, sizeof log, "%.4000s/wal", part_replica->dir);
    if (rc == 0)
        rc = wal_shared_export(part_replica->shard->part_replica_options.log, log, why);
    if (rc == 0)
        rc = rescue(part_replica, true, &report, why);
    if (rc == 0)
        rescue_log_lost_writes(&report);
    rescue_report_deinit(&report);
    /* The operator has given up its keys. The next attempt finds no directory. */
    if (rc == -SKEIN_ECORRUPT && starts_empty)
        part_replica_dir_quarantine(part_replica->shard->host, part_replica->id, part_replica->dir,
                                    "it is corrupt, and the partition starts empty");
    /* A directory that never joined opens as it is, and founds an empty partition. */
    bool is_empty = rc == -SKEIN_ENOTFOUND;
    if (rc < 0 && !is_empty) {
        obs_log(OBS_ERROR, "partition", "cannot recover from this replica",
                "node=%u partition=%u error=%s why=\"%s\"", part_replica->shard->node,
                part_replica->id, skein_error_name(rc), why);
        return rc;
    }
    obs_log(OBS_WARN, "partition", is_empty ? "recovered without data" : "recovered",
            "node=%u partition=%u", part_replica->shard->node, part_replica->id);
    return 0;
}
