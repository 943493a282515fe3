/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/snapshot/pipe.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* /tmp is often kept in memory. */
#define DISCARD_STEP_BYTES (UINT64_C(4) << 20)

static bool is_stdin_a_copy;

const char *
snapshot_pipe_dir(void)
{
    const char *dir = getenv("TMPDIR");
    return dir && dir[0] ? dir : "/var/tmp";
}

static void
explain_temporary_file(void)
{
    fprintf(stderr,
            "skein snapshot: cannot write a temporary file in %s: %s; set TMPDIR to a folder with "
            "room for the backup\n",
            snapshot_pipe_dir(), strerror(errno));
}

static int
open_temporary_file(void)
{
    char path[4096];
    snprintf(path, sizeof path, "%.4000s/skein-backup.XXXXXX", snapshot_pipe_dir());
    int file = mkstemp(path);
    if (file >= 0 && unlink(path) == 0)
        return file;
    explain_temporary_file();
    return -1;
}

/* Whether to repeat a read or write that has failed. An inherited pipe may be non-blocking. */
static bool
may_retry(int file, short event)
{
    if (errno == EAGAIN)
        return poll(&(struct pollfd){file, event}, 1, -1) >= 0 || errno == EINTR;
    return errno == EINTR;
}

enum copy_result { COPY_DONE, COPY_READ_FAILED, COPY_WRITE_FAILED };

static enum copy_result
copy(int from, int to)
{
    char piece[64 << 10];
    ssize_t count;
    while ((count = read(from, piece, sizeof piece)) != 0) {
        if (count < 0 && !may_retry(from, POLLIN))
            return COPY_READ_FAILED;
        for (ssize_t at = 0; at < count;) {
            ssize_t written = write(to, piece + at, (size_t)(count - at));
            if (written >= 0)
                at += written;
            else if (!may_retry(to, POLLOUT))
                return COPY_WRITE_FAILED;
        }
    }
    return COPY_DONE;
}

const char *
snapshot_pipe_read(const char *path)
{
    struct stat status;
    bool is_stdin = strcmp(path, "-") == 0 || strcmp(path, "/dev/stdin") == 0;
    if (!is_stdin && (stat(path, &status) < 0 || !S_ISFIFO(status.st_mode)))
        return path;
    const char *name = is_stdin ? "standard input" : path;
    int from = is_stdin ? dup(STDIN_FILENO) : open(path, O_RDONLY);
    if (from < 0 || isatty(from)) {
        fprintf(stderr, "skein snapshot: cannot read %s: %s\n", name,
                from < 0 ? strerror(errno) : "it is a terminal; pipe the backup into this command");
        return NULL;
    }
    int file = open_temporary_file();
    if (file < 0)
        return NULL;
    enum copy_result result = copy(from, file);
    path = NULL;
    if (result == COPY_WRITE_FAILED)
        explain_temporary_file();
    else if (result == COPY_READ_FAILED || dup2(file, STDIN_FILENO) < 0)
        fprintf(stderr, "skein snapshot: cannot read %s: %s\n", name, strerror(errno));
    else if (lseek(file, 0, SEEK_END) == 0)
        fprintf(stderr, "skein snapshot: %s is empty; check the command that feeds it\n", name);
    else
        path = "/dev/stdin"; /* a name that means something in a message */
    close(file);
    close(from);
    is_stdin_a_copy = path != NULL;
    return path;
}

void
snapshot_pipe_discard(uint64_t bytes)
{
    static uint64_t discarded_bytes;
    for (; is_stdin_a_copy && discarded_bytes + DISCARD_STEP_BYTES <= bytes;
         discarded_bytes += DISCARD_STEP_BYTES)
        (void)!fallocate(STDIN_FILENO, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE,
                         (off_t)discarded_bytes, DISCARD_STEP_BYTES);
}

bool
snapshot_pipe_shares_disk(const char *dir)
{
    struct stat copy, other;
    return is_stdin_a_copy && fstat(STDIN_FILENO, &copy) == 0 && stat(dir, &other) == 0 &&
           copy.st_dev == other.st_dev;
}

bool
snapshot_pipe_open(struct snapshot_pipe *out_pipe)
{
    if (isatty(STDOUT_FILENO)) {
        fprintf(stderr, "skein snapshot: standard output is a terminal; pipe it into a command, or "
                        "name a file\n");
        return false;
    }
    out_pipe->output = dup(STDOUT_FILENO);
    if (out_pipe->output < 0 || dup2(STDERR_FILENO, STDOUT_FILENO) < 0) {
        fprintf(stderr, "skein snapshot: cannot use standard output: %s\n", strerror(errno));
        return false;
    }
    out_pipe->file = open_temporary_file();
    snprintf(out_pipe->path, sizeof out_pipe->path, "/dev/fd/%d", out_pipe->file);
    return out_pipe->file >= 0;
}

bool
snapshot_pipe_send(const struct snapshot_pipe *pipe)
{
    if (copy(pipe->file, pipe->output) == COPY_DONE && close(pipe->output) == 0)
        return true;
    fprintf(stderr, "skein snapshot: cannot write the backup to standard output: %s\n",
            strerror(errno));
    return false;
}
