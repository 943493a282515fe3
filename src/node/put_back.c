/* SPDX-License-Identifier: Apache-2.0 */
#include "node/process.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "cluster/partition/replica/owner.h"
#include "disk/explain.h"
#include "disk/wal/wal_shared.h"
#include "replica/recovery/put_back.h"
#include "skein/file.h"

#define PATH_BYTES 4400u

struct job {
    const char *program;
    bool force, json;
    char folder[PATH_BYTES]; /* of the partitions */
    char why[512];
    unsigned done_count, failed_count;
};

/* @rc is as put_back_replica's. */
static void
report(struct job *job, const char *path, int rc)
{
    job->done_count += rc > 0;
    job->failed_count += rc < 0;
    if (rc < 0)
        fprintf(stderr, "%s: %s\n", job->program, job->why);
    else if (rc > 0 && !job->json)
        printf("put back: %s\n", path);
}

static bool
is_absent(const char *path)
{
    struct skein_stat stat;
    return skein_file_stat(path, &stat) == -ENOENT;
}

static int
change_suffix(struct job *job, const char *path, const char *old_suffix, const char *new_suffix)
{
    char from[PATH_BYTES + 32], to[PATH_BYTES + 32];
    snprintf(from, sizeof from, "%s%s", path, old_suffix);
    snprintf(to, sizeof to, "%s%s", path, new_suffix);
    if (!is_absent(to)) {
        snprintf(job->why, sizeof job->why, "%.400s is in the way; move it elsewhere", to);
        return -EEXIST;
    }
    int rc = skein_file_rename(from, to);
    if (rc == 0)
        rc = skein_file_sync_directory(job->folder);
    return rc < 0 ? disk_explain(rc, "cannot rename", from, job->why) : 1;
}

/* A shard begins a new log only when one of its new replicas asks to be admitted. */
static int
put_back_log(struct job *job, const char *path)
{
    if (is_absent(path))
        return change_suffix(job, path, ASIDE_SUFFIX, "");
    snprintf(
        job->why, sizeof job->why,
        "%.250s: nothing was changed, because it holds replacement replicas that may have been "
        "admitted. If a partition has lost its majority, see skein cluster recover-partition",
        path);
    return -SKEIN_EREFUSED;
}

/* A replica that was quarantined as a whole. After a crash between the two renames, the successor
 * is judged in its new place. */
static int
put_back_directory(struct job *job, const char *path)
{
    char moved[PATH_BYTES + 32];
    snprintf(moved, sizeof moved, "%s.successor", path);
    bool has_moved = is_absent(path) && !is_absent(moved);
    int rc = put_back_check_successor(has_moved ? moved : path, job->force, job->why);
    if (rc == 0 && !has_moved)
        rc = change_suffix(job, path, "", ".successor");
    return rc < 0 ? rc : change_suffix(job, path, ASIDE_SUFFIX, "");
}

static void
put_back_partitions(struct job *job)
{
    struct skein_names names = {0};
    char path[PATH_BYTES];
    int rc = skein_file_list(job->folder, &names);
    if (rc < 0 && rc != -ENOENT)
        report(job, job->folder, disk_explain(rc, "cannot list", job->folder, job->why));
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        const char *name = names.names[i];
        bool is_replica = isdigit((unsigned char)name[0]);
        snprintf(path, sizeof path, "%.4100s/%.255s", job->folder, name);
        if (is_replica && !strchr(name, '.'))
            report(job, path, put_back_replica(path, job->force, job->why));
        if (!aside_has_suffix(name))
            continue;
        path[strlen(path) - strlen(ASIDE_SUFFIX)] = '\0';
        if (is_replica)
            report(job, path, put_back_directory(job, path));
        else if (strncmp(name, WAL_SHARED_PREFIX, strlen(WAL_SHARED_PREFIX)) == 0)
            report(job, path, put_back_log(job, path));
    }
    skein_names_deinit(&names);
}

int
node_put_back(const char *program, const char *data_dir, bool force, bool json)
{
    struct job job = {.program = program, .force = force, .json = json};
    char path[PATH_BYTES];
    snprintf(job.folder, sizeof job.folder, "%.4000s/" PARTITION_FOLDER, data_dir);
    snprintf(path, sizeof path, "%.4000s/LOCK", data_dir);
    /* Every node has left this file, so a mistaken path is refused. */
    int lock = skein_file_open(path, SKEIN_FILE_RDWR, 0);
    int rc = lock < 0 ? lock : skein_file_lock(lock);
    if (rc < 0) {
        report(&job, data_dir, disk_explain(rc, "cannot lock", path, job.why));
    } else {
        report(&job, data_dir, put_back_replica(data_dir, force, job.why));
        put_back_partitions(&job);
    }
    if (lock >= 0)
        skein_close(lock);
    if (json)
        printf("{\"put_back\": %u, \"failed\": %u}\n", job.done_count, job.failed_count);
    else if (job.done_count > 0)
        printf("Nothing was deleted. Remove the cause of the quarantine, and start the node.\n");
    else if (job.failed_count == 0)
        printf("%s has nothing to put back\n", data_dir);
    return job.failed_count > 0;
}
