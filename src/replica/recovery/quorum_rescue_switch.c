/* SPDX-License-Identifier: Apache-2.0 */
/* Replaces the old state with the new one by renames. Each step can be repeated after a crash. */
#include "replica/recovery/quorum_rescue_internal.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "disk/explain.h"
#include "replica/recovery/recovery.h"
#include "replica/recovery/put_back.h"
#include "skein/error.h"
#include "skein/file.h"

/* The depth of the deepest path below recovery/, which is groups/N/file. */
#define TREE_DEPTH 3

static int
path_in(char out[RESCUE_PATH_BYTES], const char *dir, const char *name)
{
    int count = snprintf(out, RESCUE_PATH_BYTES, "%s/%s", dir, name);
    return count < (int)RESCUE_PATH_BYTES ? 0 : -ENAMETOOLONG;
}

/* **Returns** 1 if @name exists in @dir, 0 if it does not, or an error. The caller must not treat
 * an error as absence, because that would skip a step of the recovery. */
static int
look_for(const char *dir, const char *name)
{
    char path[RESCUE_PATH_BYTES];
    struct skein_stat stat;
    int rc = path_in(path, dir, name);
    if (rc == 0)
        rc = skein_file_stat(path, &stat);
    return rc == -ENOENT || rc == -ENOTDIR ? 0 : rc < 0 ? rc : 1;
}

int
rescue_check(const char *data_dir, char out_why[512])
{
    int rc = look_for(data_dir, PUT_BACK_NAME);
    if (rc > 0) {
        snprintf(
            out_why, 512,
            "%.300s: its quarantined state is only partly put back; run skein cluster put-back "
            "again",
            data_dir);
        return -SKEIN_EIDENTITY;
    }
    if (rc == 0)
        rc = look_for(data_dir, RESCUE_NAME);
    if (rc <= 0)
        return rc < 0 ? disk_explain(rc, "cannot look into", data_dir, out_why) : 0;
    snprintf(
        out_why, 512,
        "%.150s: a recovery of this directory was begun and not finished; finish it with: skein "
        "cluster recover --data %.150s --accept-loss",
        data_dir, data_dir);
    return -SKEIN_EIDENTITY;
}

int
rescue_progress(struct rescue *rescue, enum rescue_progress *out_progress)
{
    struct identity identity;
    char why[512];
    const char *data_dir = rescue->options->data_dir;
    *out_progress = RESCUE_NONE;
    int rc = look_for(data_dir, RESCUE_NAME);
    if (rc <= 0)
        return rc;
    *out_progress = RESCUE_PARTLY;
    if ((rc = look_for(rescue->dir, "identity")) != 0) {
        *out_progress = RESCUE_COMPLETE;
        return rc < 0 ? rc : 0;
    }
    /* recovery/ lacks an identity file in two cases: the new state is not complete yet, or it has
     * already been moved into place. The marker file "moved" exists only in the second case. */
    struct skein_names names = {0};
    rc = skein_file_list(rescue->dir, &names);
    if (rc < 0)
        return rc;
    bool empty = names.count == 0, moved = false;
    for (size_t i = 0; i < names.count; i++)
        moved |= strcmp(names.names[i], "moved") == 0;
    skein_names_deinit(&names);
    /* An empty folder is a run's first trace or its last. A node that has run since it was
     * recovered owes its state to an earlier recovery, so this one has only begun. */
    bool in_place =
        identity_read(data_dir, &identity, why) == 0 && identity.recovered && !identity.log_begun;
    if (moved || (empty && in_place))
        *out_progress = RESCUE_DONE;
    return 0;
}

static int
remove_tree(const char *path, int depth)
{
    struct skein_names names = {0};
    char inner[RESCUE_PATH_BYTES];
    int rc = skein_file_list(path, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++) {
        rc = path_in(inner, path, names.names[i]);
        if (rc == 0)
            rc = skein_file_unlink(inner, 0);
        if (rc == -EISDIR && depth > 0)
            rc = remove_tree(inner, depth - 1);
    }
    skein_names_deinit(&names);
    return rc == 0 ? skein_file_unlink(path, SKEIN_FILE_DIRECTORY) : rc;
}

int
rescue_discard(struct rescue *rescue)
{
    int rc = remove_tree(rescue->dir, TREE_DEPTH);
    return rc < 0 ? disk_explain(rc, "cannot remove", rescue->dir, rescue->why) : 0;
}

static int
step(struct rescue *rescue)
{
    rescue->steps++;
    return rescue->options->steps_max && rescue->steps > rescue->options->steps_max
               ? -SKEIN_ECANCELED
               : 0;
}

static int
move(struct rescue *rescue, const char *from_dir, const char *to_dir, const char *name)
{
    char from[RESCUE_PATH_BYTES], to[RESCUE_PATH_BYTES];
    int rc = path_in(from, from_dir, name);
    if (rc == 0)
        rc = path_in(to, to_dir, name);
    if (rc == 0)
        rc = step(rescue);
    return rc == 0 ? skein_file_rename(from, to) : rc;
}

static int
sync_both(const char *a, const char *b)
{
    int rc = skein_file_sync_directory(a);
    return rc == 0 ? skein_file_sync_directory(b) : rc;
}

static int
mark_moved(struct rescue *rescue)
{
    char path[RESCUE_PATH_BYTES];
    int rc = path_in(path, rescue->dir, "moved");
    if (rc == 0)
        rc = step(rescue);
    int file = rc == 0 ? skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600) : rc;
    if (file < 0)
        return file;
    rc = skein_file_sync(file, 0);
    skein_close(file);
    return rc == 0 ? skein_file_sync_directory(rescue->dir) : rc;
}

/* Moves the old state out of the data directory, its identity last. */
static int
move_old(struct rescue *rescue)
{
    const char *data_dir = rescue->options->data_dir;
    struct skein_names names = {0};
    char former[RESCUE_PATH_BYTES];
    int rc = path_in(former, data_dir, rescue->report->former_dir);
    if (rc == 0)
        rc = skein_file_mkdir(former, 0700);
    if (rc == 0 || rc == -EEXIST)
        rc = skein_file_list(data_dir, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++)
        if (aside_is_state(rescue->options->machine_ops, names.names[i]))
            rc = move(rescue, data_dir, former, names.names[i]);
    skein_names_deinit(&names);
    if (rc == 0 && (rc = look_for(data_dir, "identity")) > 0)
        rc = move(rescue, data_dir, former, "identity");
    if (rc == 0)
        rc = sync_both(former, data_dir);
    return rc == 0 ? mark_moved(rescue) : rc;
}

/* Moves the new state into the data directory, its identity last. */
static int
move_new(struct rescue *rescue)
{
    const char *data_dir = rescue->options->data_dir;
    struct skein_names names = {0};
    int rc = skein_file_list(rescue->dir, &names);
    for (size_t i = 0; rc == 0 && i < names.count; i++)
        if (aside_is_state(rescue->options->machine_ops, names.names[i]))
            rc = move(rescue, rescue->dir, data_dir, names.names[i]);
    skein_names_deinit(&names);
    if (rc == 0)
        rc = sync_both(data_dir, rescue->dir);
    if (rc == 0 && (rc = look_for(rescue->dir, "identity")) > 0)
        rc = move(rescue, rescue->dir, data_dir, "identity");
    return rc == 0 ? sync_both(data_dir, rescue->dir) : rc;
}

static int
clean_up(struct rescue *rescue)
{
    char path[RESCUE_PATH_BYTES];
    int rc = path_in(path, rescue->dir, "moved");
    if (rc == 0)
        rc = step(rescue);
    if (rc == 0)
        rc = skein_file_unlink(path, 0);
    if (rc == -ENOENT)
        rc = 0;
    if (rc == 0)
        rc = step(rescue);
    if (rc == 0)
        rc = skein_file_unlink(rescue->dir, SKEIN_FILE_DIRECTORY);
    return rc == 0 ? skein_file_sync_directory(rescue->options->data_dir) : rc;
}

int
rescue_switch(struct rescue *rescue)
{
    struct rescue_report *report = rescue->report;
    struct identity next;
    int staged = look_for(rescue->dir, "identity"), moved = look_for(rescue->dir, "moved");
    if (staged < 0 || moved < 0)
        return disk_explain(staged < 0 ? staged : moved, "cannot look into", rescue->dir,
                            rescue->why);
    int rc = identity_read(staged ? rescue->dir : rescue->options->data_dir, &next, rescue->why);
    if (rc < 0)
        return rc;
    /* Name the directory for the old state after the new incarnation, so that a run that resumes
     * after a crash uses the same name. */
    snprintf(report->former_dir, sizeof report->former_dir, "before-%012" PRIx64, next.incarnation);
    memcpy(report->new_cluster, next.map.cluster, sizeof report->new_cluster);
    memcpy(report->cluster_name, next.name, sizeof report->cluster_name);
    report->node = next.node;
    if (staged && !moved)
        rc = move_old(rescue);
    if (rc == 0)
        rc = move_new(rescue);
    if (rc == 0)
        rc = clean_up(rescue);
    return rc < 0 ? disk_explain(rc, "cannot install the recovered state in",
                                 rescue->options->data_dir, rescue->why)
                  : 0;
}
