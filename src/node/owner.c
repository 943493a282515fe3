/* SPDX-License-Identifier: Apache-2.0 */
/* The directory's owner controls its contents, so this works on descriptors and follows no link. */
#include "node/process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Deeper than anything that a node creates. */
#define DEPTH_MAX 16

/* Closes @file. **Returns** 0 or -errno. */
static int
hand_over(int file, const struct stat *owner, unsigned depth)
{
    struct stat status;
    int rc = fstat(file, &status) < 0 ? -errno : 0;
    bool is_dir = rc == 0 && S_ISDIR(status.st_mode);
    /* A file with a second name may belong elsewhere. */
    if (rc == 0 && status.st_uid == 0 && (is_dir || status.st_nlink == 1) &&
        fchown(file, owner->st_uid, owner->st_gid) < 0)
        rc = -errno;
    DIR *dir = is_dir && depth < DEPTH_MAX ? fdopendir(file) : NULL;
    if (!dir) {
        close(file);
        return rc;
    }
    for (const struct dirent *entry; rc == 0 && (entry = readdir(dir));) {
        if (entry->d_name[0] == '.' || strcmp(entry->d_name, "lost+found") == 0)
            continue;
        int inner = openat(file, entry->d_name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
        if (inner >= 0)
            rc = hand_over(inner, owner, depth + 1);
        else if (errno != ELOOP && errno != ENXIO && errno != ENOENT) /* a link, a socket, gone */
            rc = -errno;
    }
    closedir(dir);
    return rc;
}

int
node_restore_owner(const char *program, const char *data_dir, int status)
{
    struct stat owner;
    int dir = geteuid() == 0 ? open(data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (dir < 0)
        return status;
    /* A directory without an identity is no node's, and may have been named by mistake. */
    if (fstat(dir, &owner) < 0 || owner.st_uid == 0 || faccessat(dir, "identity", F_OK, 0) < 0) {
        close(dir);
        return status;
    }
    int rc = hand_over(dir, &owner, 0);
    if (rc == 0)
        return status;
    fprintf(stderr,
            "%s: cannot give the new files to the directory's owner (%s); run: chown -R %u:%u %s\n",
            program, strerror(-rc), (unsigned)owner.st_uid, (unsigned)owner.st_gid, data_dir);
    return 1;
}
