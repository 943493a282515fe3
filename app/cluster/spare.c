/* SPDX-License-Identifier: Apache-2.0 */
/* The files of an old data directory that its last state does not need. A restore deletes them if
 * the disk is too small for both: first the spare checkpoints, and then the history. */
#include <fnmatch.h>
#include <inttypes.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "app/cluster/cluster.h"
#include "app/setup/folder/folder.h"
#include "base/mem.h"
#include "cluster/admin/health/health.h"
#include "disk/checkpoint/checkpoint.h"

#define BLOCK_BYTES 512u

enum spare_kind { SPARE_CHECKPOINT, SPARE_HISTORY, SPARE_NONE };

struct survey {
    const char *dir;
    enum spare_kind doomed;
    uint64_t bytes;
    ino_t *linked; /* each spare name of a file that has several */
    size_t linked_count, linked_capacity;
};

/* A new machine has no directory yet, so the nearest one above counts. */
uint64_t
cluster_free_bytes(const char *dir)
{
    struct folder_text path = folder_format("%s%s", dir[0] == '/' ? "/." : "./", dir);
    struct statvfs disk = {0};
    while (statvfs(path.text, &disk) < 0 && strrchr(path.text, '/'))
        *strrchr(path.text, '/') = '\0';
    return (uint64_t)disk.f_bavail * disk.f_frsize;
}

static enum spare_kind
kind_of(const struct survey *survey, const char *path)
{
    const char *inside = path + strlen(survey->dir), *name = strrchr(path, '/') + 1;
    struct folder_text newest;
    uint64_t index;
    if (fnmatch("/backups/*", inside, 0) == 0)
        return SPARE_NONE;
    if (strstr(inside, "/history/"))
        return SPARE_HISTORY;
    if (fnmatch("checkpoint-*.tmp", name, 0) == 0 || fnmatch("checkpoint-*.part", name, 0) == 0)
        return SPARE_CHECKPOINT;
    if (fnmatch("checkpoint-*.skc", name, 0) == 0 &&
        checkpoint_find(folder_format("%.*s", (int)(name - 1 - path), path).text, newest.text,
                        sizeof newest.text, &index) == 0 &&
        strcmp(name, strrchr(newest.text, '/') + 1) < 0)
        return SPARE_CHECKPOINT;
    return SPARE_NONE;
}

/* The history has hard links to checkpoints, whose space is freed only with their last name. */
static void
count_file(void *arg, const char *path, const struct stat *file)
{
    struct survey *survey = arg;
    nlink_t name_count = 1;
    if (kind_of(survey, path) == SPARE_NONE)
        return;
    if (file->st_nlink > 1) {
        for (size_t i = 0; i < survey->linked_count; i++)
            name_count += survey->linked[i] == file->st_ino;
        mem_grow(&survey->linked, &survey->linked_capacity, survey->linked_count, sizeof(ino_t));
        survey->linked[survey->linked_count++] = file->st_ino;
    }
    if (name_count == file->st_nlink)
        survey->bytes += (uint64_t)file->st_blocks * BLOCK_BYTES;
}

uint64_t
cluster_spare_bytes(const char *dir)
{
    const struct folder_text top = folder_format("%s/.", dir); /* which may be a link */
    struct survey survey = {top.text};
    replaced_walk(top.text, count_file, &survey);
    mem_free(survey.linked);
    return survey.bytes;
}

static void
delete_file(void *arg, const char *path, const struct stat *file)
{
    struct survey *survey = arg;
    const char *inside = path + strlen(survey->dir) + 1;
    if (replaced_is_name(folder_format("%.*s", (int)strcspn(inside, "/"), inside).text) &&
        kind_of(survey, path) == survey->doomed && unlink(path) == 0)
        survey->bytes += (uint64_t)file->st_size;
}

void
cluster_give_up_spare(const char *dir, uint64_t free_bytes)
{
    static const char *const names[] = {"spare checkpoints", "history"};
    const struct folder_text top = folder_format("%s/.", dir);
    for (size_t kind = 0; kind < SPARE_NONE && cluster_free_bytes(dir) < free_bytes; kind++) {
        struct survey survey = {top.text, (enum spare_kind)kind};
        replaced_walk(top.text, delete_file, &survey);
        if (survey.bytes > 0)
            printf("deleted the old %s in %s; %" PRIu64 " MiB are free\n", names[kind], dir,
                   cluster_free_bytes(dir) >> 20);
    }
}
