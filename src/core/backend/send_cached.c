/* SPDX-License-Identifier: Apache-2.0 */
/*
 * sendfile on the shard's own thread. That call has no flag against waiting for the disk, so it is
 * used only for a range that the kernel reports to be in its cache. A page that is evicted right
 * after that check costs the shard one read from the disk.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <unistd.h>

#include "base/have.h"
#include "base/page.h"
#include "core/backend/io_plain.h"
#include "core/backend/quiet.h"
#include "core/backend/under_valgrind.h"

#if HAVE_SPLICE && HAVE_PWRITEV2 && (defined(__x86_64__) || defined(__aarch64__))
#include <sys/prctl.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>

#define SYSCALL_CACHESTAT 451 /* added in Linux 6.5; not in Debian 12's headers */

enum support { SUPPORT_UNKNOWN, SUPPORT_PRESENT, SUPPORT_ABSENT };
static _Atomic enum support support;

/* A seccomp filter may kill a process for a call that is newer than its list. */
static bool
may_call_cachestat(void)
{
    if (support == SUPPORT_UNKNOWN)
        support = !RUNNING_ON_VALGRIND && prctl(PR_GET_SECCOMP, 0, 0, 0, 0) == 0 ? SUPPORT_PRESENT
                                                                                 : SUPPORT_ABSENT;
    return support == SUPPORT_PRESENT;
}

/* Newer kernels answer only a process that owns the file or may write to it. */
static bool
has_all_pages(int fd, uint64_t offset, uint64_t bytes)
{
    const uint64_t range[2] = {offset, bytes};
    uint64_t page_counts[5] = {0}; /* the first one is of the cached pages */
    if (syscall(SYSCALL_CACHESTAT, fd, range, page_counts, 0) < 0) {
        if (errno == ENOSYS)
            support = SUPPORT_ABSENT;
        return false;
    }
    return page_counts[0] == (offset + bytes - 1) / page_bytes() - offset / page_bytes() + 1;
}

/* The cache also has the pages that are still being read. A read of the last byte rules those out,
 * and fails as well for a direct file, and on a file system that may have to ask a server. */
static bool
is_cached(int fd, uint64_t offset, uint64_t bytes)
{
    char last;
    return bytes > 0 && offset <= INT64_MAX - bytes && may_call_cachestat() &&
           has_all_pages(fd, offset, bytes) &&
           preadv2(fd, &(struct iovec){&last, 1}, 1, (off_t)(offset + bytes - 1), RWF_NOWAIT) == 1;
}

/* MSG_MORE lets the prefix share a packet with the start of the file. */
static int
send_prefix(int socket, struct iovec *prefix)
{
    ssize_t n =
        send(socket, prefix->iov_base, prefix->iov_len, MSG_NOSIGNAL | MSG_DONTWAIT | MSG_MORE);
    if (n < 0)
        return -errno;
    *prefix = (struct iovec){(char *)prefix->iov_base + n, prefix->iov_len - (size_t)n};
    return prefix->iov_len > 0 ? -EAGAIN : 0;
}

/* As in splice.c, the socket's mode decides whether the call waits, and it may raise SIGPIPE even
 * if it returns a count. */
static int64_t
send_range(const struct backend_op *op)
{
    struct quiet quiet;
    off_t offset = (off_t)op->offset;
    int mode = fcntl(op->handle, F_GETFL);
    if (mode < 0 || (!(mode & O_NONBLOCK) && fcntl(op->handle, F_SETFL, mode | O_NONBLOCK) < 0))
        return -errno;
    quiet_begin(&quiet);
    int64_t n = sendfile(op->handle, op->source, &offset, (size_t)op->bytes);
    if (n < 0)
        n = errno == EINVAL || errno == EINTR ? -EOPNOTSUPP : -errno;
    quiet_end(&quiet, n != -EAGAIN && n != (int64_t)op->bytes);
    if (!(mode & O_NONBLOCK))
        (void)fcntl(op->handle, F_SETFL, mode);
    return n;
}

int64_t
plain_send_cached(const struct backend_op *op)
{
    if (!is_cached(op->source, op->offset, op->bytes))
        return -EOPNOTSUPP;
    int rc = op->iov && op->iov->iov_len > 0 ? send_prefix(op->handle, op->iov) : 0;
    return rc < 0 ? rc : send_range(op);
}

#else

int64_t
plain_send_cached(const struct backend_op *op)
{
    return -EOPNOTSUPP;
}

#endif
