/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A rig's folder holds the file "owner", which is locked while the rig lives and contains its
 * token. A folder of this user whose file has a token and no lock belongs to a dead rig.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "testkit/rig/rig.h"
#include "testkit/system.h"

#define FOLDER_PREFIX "skein-rig-"
#define TOKEN_PREFIX "TESTKIT_RIG_"
#define TOKEN_LENGTH (sizeof(TOKEN_PREFIX) - 1 + 32 + 2) /* 128 bits, and "=1" */

void
rig_visit_numbers(const char *path, void (*visit)(pid_t pid, void *arg), void *arg)
{
    _Alignas(struct dirent64) char buffer[4096];
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    for (ssize_t count; fd >= 0 && (count = getdents64(fd, (void *)buffer, sizeof(buffer))) > 0;)
        for (ssize_t at = 0; at < count;) {
            const struct dirent64 *entry = (const void *)(buffer + at);
            if (entry->d_name[0] >= '0' && entry->d_name[0] <= '9')
                visit((pid_t)strtol(entry->d_name, NULL, 10), arg);
            at += entry->d_reclen;
        }
    system_close(&fd);
}

static int
remove_entry(const char *path, const struct stat *status, int type, struct FTW *where)
{
    return where->level == 0 || remove(path) == 0 ? 0 : -1;
}

int
rig_folder_empty(const char *path)
{
    return nftw(path, remove_entry, 16, FTW_DEPTH | FTW_PHYS | FTW_MOUNT) == 0 ? 0 : -errno;
}

static void
remove_folder(const char *path)
{
    if (rig_folder_empty(path) == 0)
        rmdir(path);
}

static bool
has_token(int process, const char *token)
{
    int fd = openat(process, "environ", O_RDONLY | O_CLOEXEC);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "r");
    char *entry = NULL;
    size_t capacity = 0;
    bool found = false;
    while (file && !found && getdelim(&entry, &capacity, '\0', file) > 0)
        found = strcmp(entry, token) == 0;
    free(entry);
    if (file)
        fclose(file);
    return found;
}

struct hunt {
    const char *token;
    bool found;
};

/* The descriptor pins the process: the one whose environment was read is the one that is killed. */
static void
kill_if_marked(pid_t pid, void *arg)
{
    struct hunt *hunt = arg;
    struct stat status;
    char path[32];
    snprintf(path, sizeof(path), "/proc/%d", (int)pid);
    int process = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (process >= 0 && pid != getpid() && fstat(process, &status) == 0 &&
        status.st_uid == geteuid() && has_token(process, hunt->token) &&
        syscall(SYS_pidfd_send_signal, process, SIGKILL, NULL, 0) == 0)
        hunt->found = true;
    system_close(&process);
}

/* Repeats until none is left, because they may be forking. */
static void
kill_marked(const char *token)
{
    struct hunt hunt = {token, true};
    for (int round = 0; hunt.found && round < 500; round++) {
        hunt.found = false;
        rig_visit_numbers("/proc", kill_if_marked, &hunt);
        poll(NULL, 0, hunt.found ? 10 : 0);
    }
}

static void
sweep_folder(const char *path)
{
    char token[RIG_TOKEN_BYTES] = "";
    struct stat status;
    int folder = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC), owner = -1;
    if (folder >= 0 && fstat(folder, &status) == 0 && status.st_uid == geteuid() &&
        (status.st_mode & (S_IWGRP | S_IWOTH)) == 0)
        owner = openat(folder, "owner", O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    /* The token is read first: it is written under the lock, so a rig that is still being created
     * is left alone. A file that was unlinked meanwhile belonged to a rig that keeps its folder. */
    if (owner >= 0 && read(owner, token, sizeof(token) - 1) == (ssize_t)TOKEN_LENGTH &&
        strncmp(token, TOKEN_PREFIX, strlen(TOKEN_PREFIX)) == 0 &&
        flock(owner, LOCK_EX | LOCK_NB) == 0 && fstat(owner, &status) == 0 && status.st_nlink > 0) {
        /* Twice, because a process shows no environment while it is in execve. */
        kill_marked(token);
        poll(NULL, 0, 20);
        kill_marked(token);
        remove_folder(path);
    }
    system_close(&owner);
    system_close(&folder);
}

static void
sweep(const char *parent)
{
    DIR *listing = opendir(parent);
    if (!listing)
        return;
    for (const struct dirent *entry; (entry = readdir(listing));) {
        char path[PATH_MAX];
        if (strncmp(entry->d_name, FOLDER_PREFIX, strlen(FOLDER_PREFIX)) == 0 &&
            snprintf(path, sizeof(path), "%s/%s", parent, entry->d_name) < (int)sizeof(path))
            sweep_folder(path);
    }
    closedir(listing);
}

static int
write_owner(struct rig_folder *folder)
{
    char path[PATH_MAX];
    uint64_t random[2];
    if (getrandom(random, sizeof(random), 0) < 0)
        return -errno;
    snprintf(folder->token, sizeof(folder->token), TOKEN_PREFIX "%016" PRIx64 "%016" PRIx64 "=1",
             random[0], random[1]);
    snprintf(path, sizeof(path), "%s/owner", folder->path);
    folder->lock = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (folder->lock < 0 || flock(folder->lock, LOCK_EX) < 0 ||
        write(folder->lock, folder->token, TOKEN_LENGTH) < 0)
        return -errno;
    return 0;
}

int
rig_folder_open(struct rig_folder *folder)
{
    char parent[PATH_MAX];
    const char *chosen = getenv("TMPDIR");
    *folder = (struct rig_folder){.lock = -1};
    if (!realpath(chosen && *chosen ? chosen : "/tmp", parent))
        return -errno;
    sweep(parent);
    if (snprintf(folder->path, sizeof(folder->path), "%s/" FOLDER_PREFIX "XXXXXX", parent) >=
        (int)sizeof(folder->path))
        return -ENAMETOOLONG;
    if (!mkdtemp(folder->path))
        return -errno;
    int rc = write_owner(folder);
    if (rc < 0)
        rig_folder_close(folder);
    return rc;
}

void
rig_folder_close(struct rig_folder *folder)
{
    char path[PATH_MAX];
    if (folder->lock >= 0) /* in case a supervisor was killed */
        kill_marked(folder->token);
    snprintf(path, sizeof(path), "%s/owner", folder->path);
    if (folder->keep)
        unlink(path);
    else
        remove_folder(folder->path);
    system_close(&folder->lock);
}
