/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/health/health.h"

#include <dirent.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"

/* A recovery names its folder after the new incarnation (quorum_rescue_switch.c). */
#define RECOVERED_PREFIX "before-"
#define INCARNATION_DIGITS 12u
#define BLOCK_BYTES 512u

bool
replaced_is_name(const char *name)
{
    if (strncmp(name, RECOVERED_PREFIX, strlen(RECOVERED_PREFIX)) != 0)
        return strncmp(name, REPLACED_PREFIX, strlen(REPLACED_PREFIX)) == 0;
    name += strlen(RECOVERED_PREFIX);
    return strspn(name, "0123456789abcdef") == INCARNATION_DIGITS && !name[INCARNATION_DIGITS];
}

static bool
is_child(const char *name)
{
    return strcmp(name, ".") != 0 && strcmp(name, "..") != 0;
}

static void
walk_folder(const char *path, bool (*wants)(const char *name), replaced_visit_fn *visit, void *arg)
{
    DIR *dir = opendir(path);
    if (!dir)
        return;
    for (const struct dirent *entry; (entry = readdir(dir));) {
        if (!wants(entry->d_name))
            continue;
        size_t bytes = strlen(path) + strlen(entry->d_name) + sizeof "/";
        char *child = mem_alloc(bytes);
        snprintf(child, bytes, "%s/%s", path, entry->d_name);
        replaced_walk(child, visit, arg);
        mem_free(child);
    }
    closedir(dir);
}

void
replaced_walk(const char *path, replaced_visit_fn *visit, void *arg)
{
    struct stat file;
    if (lstat(path, &file) < 0)
        return;
    if (S_ISDIR(file.st_mode))
        walk_folder(path, is_child, visit, arg);
    else if (S_ISREG(file.st_mode) && file.st_nlink > 0)
        visit(arg, path, &file);
}

/* The history has hard links to checkpoints. */
static void
add_share(void *bytes, const char *path, const struct stat *file)
{
    *(uint64_t *)bytes += (uint64_t)file->st_blocks * BLOCK_BYTES / file->st_nlink;
}

uint64_t
replaced_bytes_of(const char *data_dir, bool (*wants)(const char *name))
{
    uint64_t bytes = 0;
    walk_folder(data_dir, wants, add_share, &bytes);
    return bytes;
}

uint64_t
replaced_bytes(const char *data_dir)
{
    return replaced_bytes_of(data_dir, replaced_is_name);
}
