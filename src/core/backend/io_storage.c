/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/io_storage.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/have.h"
#include "core/backend/io_plain.h"

int
storage_sync(int fd, bool data_only)
{
#ifdef F_FULLFSYNC
    /* On macOS, fsync leaves the data in the drive's cache. A file system that cannot flush that
     * cache fails the call, since anything weaker could lose an acknowledged write. */
    return fcntl(fd, F_FULLFSYNC) < 0 ? -errno : 0;
#else
    return (data_only ? fdatasync(fd) : fsync(fd)) < 0 ? -errno : 0;
#endif
}

/* What cannot be positioned, such as a pipe, is read and written in order. */
int64_t
storage_transfer(const struct backend_op *op)
{
    off_t offset = (off_t)op->offset;
    bool writes = op->kind == BACKEND_WRITE, durable = op->flags & SKEIN_FILE_DSYNC;
    if (!backend_op_in_range(op))
        return -EINVAL;
#if HAVE_PWRITEV2
    ssize_t n = writes
                    ? pwritev2(op->handle, op->iov, op->iov_count, offset, durable ? RWF_DSYNC : 0)
                    : preadv2(op->handle, op->iov, op->iov_count, offset, 0);
#else
    ssize_t n = writes ? pwritev(op->handle, op->iov, op->iov_count, offset)
                       : preadv(op->handle, op->iov, op->iov_count, offset);
    int rc = writes && durable && n > 0 ? storage_sync(op->handle, true) : 0;
    if (rc < 0)
        return rc;
#endif
    if (n < 0 && errno == ESPIPE)
        n = writes ? writev(op->handle, op->iov, op->iov_count)
                   : readv(op->handle, op->iov, op->iov_count);
    return n < 0 ? -errno : n;
}

#if HAVE_FALLOCATE

#ifndef FALLOC_FL_ZERO_RANGE /* musl */
#define FALLOC_FL_ZERO_RANGE 0x10
#endif

int
plain_allocate_mode(uint32_t flags)
{
    if (flags & SKEIN_FILE_PUNCH)
        return FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE;
    if (flags & SKEIN_FILE_ZERO)
        return FALLOC_FL_ZERO_RANGE;
    return flags & SKEIN_FILE_RESERVE ? FALLOC_FL_KEEP_SIZE : 0;
}

int
storage_allocate(const struct backend_op *op)
{
    int rc =
        fallocate(op->handle, plain_allocate_mode(op->flags), (off_t)op->offset, (off_t)op->bytes);
    return rc < 0 ? -errno : 0;
}

#else

static int
write_zeros(int fd, uint64_t from, uint64_t to)
{
    static const char zeros[64 << 10];
    while (from < to) {
        ssize_t n =
            pwrite(fd, zeros, to - from < sizeof(zeros) ? to - from : sizeof(zeros), (off_t)from);
        if (n < 0 && errno != EINTR)
            return -errno;
        from += n > 0 ? (uint64_t)n : 0;
    }
    return 0;
}

/* Writing zeros gives the contents and the size that fallocate would. Space is neither freed by a
 * punch nor reserved beyond the end of the file. */
int
storage_allocate(const struct backend_op *op)
{
    struct stat st;
    if (op->bytes == 0 || op->offset > INT64_MAX || op->bytes > INT64_MAX - op->offset)
        return -EINVAL;
    if (fstat(op->handle, &st) < 0)
        return -errno;
    if ((fcntl(op->handle, F_GETFL) & O_ACCMODE) == O_RDONLY)
        return -EBADF;
    uint64_t size = (uint64_t)st.st_size, end = op->offset + op->bytes;
    if (op->flags & SKEIN_FILE_PUNCH)
        return write_zeros(op->handle, op->offset, end < size ? end : size);
    if (op->flags & SKEIN_FILE_ZERO)
        return write_zeros(op->handle, op->offset, end);
    if (op->flags & SKEIN_FILE_RESERVE)
        return 0;
    return write_zeros(op->handle, op->offset > size ? op->offset : size, end);
}

#endif
