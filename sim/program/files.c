/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/program/files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "sim/program/command.h"

#define DEPTH_MAX 128

static int
sync_path(struct sim_disk *disk, const char *path, uint32_t flags)
{
    struct sim_inode *inode;
    int rc = sim_disk_lookup(disk, path, SKEIN_FILE_RDONLY | flags, &inode);
    if (rc < 0)
        return rc;
    sim_disk_sync(disk, inode);
    sim_disk_release(disk, inode, false);
    return 0;
}

/* Creates the folders above @path if they are missing, and syncs them. */
static int
settle_parents(struct sim_disk *disk, const char *path)
{
    char parent[PATH_MAX];
    int rc = 0;
    for (const char *slash = strchr(path + 1, '/'); slash; slash = strchr(slash + 1, '/')) {
        snprintf(parent, sizeof(parent), "%.*s", (int)(slash - path), path);
        (void)sim_disk_mkdir(disk, parent); /* it may exist, and the sync finds any other error */
        if ((rc = sync_path(disk, parent, SKEIN_FILE_DIRECTORY)) < 0)
            return rc;
    }
    return sync_path(disk, "/", SKEIN_FILE_DIRECTORY);
}

static int
copy_file(struct sim_disk *disk, const char *path)
{
    char block[4 * SIM_BLOCK_BYTES];
    struct sim_inode *inode = NULL;
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    int64_t rc = fd < 0 ? -errno : 0;
    if (rc == 0 && disk)
        rc = sim_disk_lookup(disk, path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, &inode);
    for (uint64_t offset = 0; inode && rc >= 0; offset += (uint64_t)rc) {
        ssize_t count = pread(fd, block, sizeof(block), (off_t)offset);
        rc = count < 0 ? -errno : 0;
        if (count <= 0)
            break;
        rc = sim_disk_write(disk, inode, &(struct iovec){block, (size_t)count}, 1, offset, 0, 1000);
    }
    if (inode)
        sim_disk_release(disk, inode, false);
    if (fd >= 0)
        close(fd);
    return rc < 0 || !disk ? (int)rc : sync_path(disk, path, 0);
}

static int copy_tree(struct sim_disk *disk, const char *path, int depth);

static int
copy_folder(struct sim_disk *disk, const char *path, int depth)
{
    struct dirent **entries;
    char below[PATH_MAX];
    int count = scandir(path, &entries, NULL, alphasort), rc = 0;
    if (count < 0)
        return -errno;
    if (disk)
        (void)sim_disk_mkdir(disk, path); /* it may exist */
    for (int i = 0; i < count; i++) {
        const char *name = entries[i]->d_name;
        snprintf(below, sizeof(below), "%s/%s", path, name);
        if (rc == 0 && strcmp(name, ".") != 0 && strcmp(name, "..") != 0)
            rc = copy_tree(disk, below, depth + 1);
        free(entries[i]);
    }
    free((void *)entries);
    return rc;
}

static int
copy_tree(struct sim_disk *disk, const char *path, int depth)
{
    struct stat status;
    if (stat(path, &status) < 0)
        return -errno;
    if (depth > DEPTH_MAX)
        return -ELOOP;
    if (!S_ISDIR(status.st_mode) && !S_ISREG(status.st_mode))
        return -EINVAL;
    int rc = disk ? settle_parents(disk, path) : 0;
    if (rc == 0)
        rc = S_ISDIR(status.st_mode) ? copy_folder(disk, path, depth) : copy_file(disk, path);
    return rc < 0 || !disk ? rc : settle_parents(disk, path);
}

bool
sim_files_copy(struct sim_disk *disk, const char *list, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct sim_command command;
    bool is_copied = sim_command_init(&command, list ? list : "");
    if (!is_copied)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "files: a quote is not closed");
    for (char **path = command.words.items; is_copied && *path; path++) {
        int rc = copy_tree(disk, *path, 0);
        is_copied = rc == 0;
        if (!is_copied)
            snprintf(out_why, SKEIN_WHY_BYTES_MAX, "files: cannot copy %.150s: %s", *path,
                     strerror(-rc));
    }
    sim_command_deinit(&command);
    return is_copied;
}

int
sim_files_put(struct sim_disk *disk, const char *path, const void *data, size_t count)
{
    struct sim_disk_faults *faults = sim_disk_faults(disk), kept = *faults;
    const struct iovec whole = {(void *)(uintptr_t)data, count};
    struct sim_inode *inode;
    *faults = (struct sim_disk_faults){.slow_factor = 1};
    int64_t rc = settle_parents(disk, path);
    if (rc == 0)
        rc = sim_disk_lookup(disk, path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, &inode);
    if (rc == 0) {
        sim_disk_truncate(disk, inode, 0);
        rc = sim_disk_write(disk, inode, &whole, 1, 0, 0, 1000);
        sim_disk_sync(disk, inode);
        sim_disk_release(disk, inode, false);
    }
    if (rc >= 0)
        rc = settle_parents(disk, path);
    *faults = kept;
    return (int)rc;
}
