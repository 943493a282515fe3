/* SPDX-License-Identifier: Apache-2.0 */
/* For LD_PRELOAD: the process is killed at the change of a file that has the number $KILL_AT,
 * or finds the disk full from $FULL_AT on. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define EXPORT __attribute__((visibility("default")))

static bool
is_due(const char *variable, atomic_long *count)
{
    const char *text = getenv(variable);
    return text && ++*count >= strtol(text, NULL, 10);
}

static void
perhaps_die(void)
{
    static atomic_long count;
    if (is_due("KILL_AT", &count))
        kill(getpid(), SIGKILL);
}

static bool
has_space(void)
{
    static atomic_long count;
    if (!is_due("FULL_AT", &count))
        return true;
    errno = ENOSPC;
    return false;
}

/* A ring would bypass the functions below. */
int io_uring_queue_init_params(unsigned entry_count, void *ring, void *params);
EXPORT int
io_uring_queue_init_params(unsigned entry_count, void *ring, void *params)
{
    return -ENOSYS;
}

EXPORT ssize_t
pwritev2(int file, const struct iovec *parts, int count, off_t offset, int flags)
{
    perhaps_die();
    return has_space() ? pwritev(file, parts, count, offset) : -1;
}

/* The machine stays up, so nothing has to reach the disk. */
EXPORT int
fsync(int file)
{
    return has_space() ? 0 : -1;
}

EXPORT int
fdatasync(int file)
{
    return 0;
}

EXPORT int
mkdir(const char *path, mode_t mode)
{
    perhaps_die();
    return has_space() ? mkdirat(AT_FDCWD, path, mode) : -1;
}

EXPORT int
rename(const char *from, const char *to)
{
    int rc = renameat(AT_FDCWD, from, AT_FDCWD, to);
    if (rc == 0)
        perhaps_die();
    return rc;
}

EXPORT int
unlinkat(int dir, const char *path, int flags)
{
    perhaps_die();
    return (int)syscall(SYS_unlinkat, dir, path, flags);
}
