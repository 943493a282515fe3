/* SPDX-License-Identifier: Apache-2.0 */
/* A work folder holds unencrypted data, so a parent process removes it even if the work crashes. */
#include <dirent.h>
#include <fcntl.h>
#include <ftw.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/prctl.h>
#endif

#include "app/backup/bucket/tool.h"
#include "app/backup/snapshot/pipe.h"

#define PATH_BYTES_MAX 3500u /* which leaves space in a bucket_text for any name */
#define UNLOCKED_SECONDS 60  /* a new folder is not locked yet */
#define REMOVAL_COUNT 20
#define REMOVAL_PAUSE_US 50000
#define OPEN_FOLDERS_MAX 16

static int
remove_entry(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)remove(path);
    return 0;
}

/* The programs that a killed child had started may still be writing. */
static void
remove_folder(const char *path)
{
    for (int i = 0; i < REMOVAL_COUNT; i++) {
        (void)nftw(path, remove_entry, OPEN_FOLDERS_MAX, FTW_DEPTH | FTW_PHYS);
        if (access(path, F_OK) < 0)
            return;
        usleep(REMOVAL_PAUSE_US);
    }
}

/* **Returns** a descriptor, or -1. The lock tells a folder from one that a crash has left. */
static int
lock_folder(const char *path)
{
    int lock = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    if (lock < 0 || flock(lock, LOCK_EX | LOCK_NB) == 0)
        return lock;
    close(lock);
    return -1;
}

static void
remove_abandoned(const char *parent)
{
    DIR *dir = opendir(parent);
    if (!dir)
        return;
    for (const struct dirent *entry; (entry = readdir(dir));) {
        const struct bucket_text path = bucket_text("%s/%s", parent, entry->d_name);
        struct stat status;
        if (strncmp(entry->d_name, WORK_PREFIX, strlen(WORK_PREFIX)) != 0 ||
            lstat(path.text, &status) < 0 || status.st_uid != geteuid() ||
            status.st_mtime + UNLOCKED_SECONDS > time(NULL))
            continue;
        int lock = lock_folder(path.text);
        if (lock >= 0) {
            remove_folder(path.text);
            close(lock);
        }
    }
    closedir(dir);
}

/* Passes each of @signals on until the child has ended. */
static int
await_child(pid_t child, const sigset_t *signals)
{
    int status = 0, number;
    while (waitpid(child, &status, WNOHANG) == 0)
        if (sigwait(signals, &number) == 0 && number != SIGCHLD)
            kill(child, number);
    return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

int
work_run(const char *parent, int (*run)(void *arg, const char *folder), void *arg)
{
    static const int numbers[] = {SIGCHLD, SIGTERM, SIGINT, SIGHUP};
    static struct bucket_text folder;
    sigset_t signals, before;
    parent = parent ? parent : snapshot_pipe_dir();
    char *absolute = realpath(parent, NULL);
    folder = bucket_text("%s/" WORK_PREFIX "XXXXXX", absolute ? absolute : parent);
    free(absolute);
    if (strlen(folder.text) > PATH_BYTES_MAX)
        return tool_error(FLAGS_EXIT_USAGE, "TMPDIR is longer than %u bytes", PATH_BYTES_MAX);
    remove_abandoned(parent);
    if (!mkdtemp(folder.text))
        return tool_error(1, "cannot write to %s: %s; set TMPDIR to another folder", parent,
                          strerror(errno));
    int lock = lock_folder(folder.text);
    sigemptyset(&signals);
    for (size_t i = 0; i < BASE_COUNT_OF(numbers); i++)
        sigaddset(&signals, numbers[i]);
    sigprocmask(SIG_BLOCK, &signals, &before);
    fflush(stdout);
    pid_t child = fork();
    if (child == 0) {
#ifdef __linux__
        prctl(PR_SET_PDEATHSIG, SIGTERM); /* a shipper must not outlive a parent that was killed */
#endif
        sigprocmask(SIG_SETMASK, &before, NULL);
        return run(arg, folder.text);
    }
    int status = child > 0 ? await_child(child, &signals)
                           : tool_error(1, "cannot start a process: %s", strerror(errno));
    remove_folder(folder.text);
    if (lock >= 0)
        close(lock);
    return status;
}
