/* SPDX-License-Identifier: Apache-2.0 */
#include "core/backend/io_storage.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/have.h"
#include "core/backend/descriptor.h"
#include "core/backend/io_plain.h"
#include "core/backend/under_valgrind.h"

#if HAVE_PWRITEV2 && defined(STATX_TYPE) && __has_include(<linux/magic.h>)
#define HAVE_DSYNC_FLAG 1
#include <linux/magic.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#if __has_include(<linux/openat2.h>)
#include <linux/openat2.h>
#endif
#endif

#define DIRECT_ALIGN_BYTES 4096u

int
storage_sync(int fd, bool data_only)
{
#ifdef F_FULLFSYNC
    /*
     * Use F_FULLFSYNC, because on macOS fsync leaves the data in the drive's cache. If the file
     * system does not support it, return the error and do not fall back to fsync, which could lose
     * an acknowledged write.
     */
    return fcntl(fd, F_FULLFSYNC) < 0 ? -errno : 0;
#else
    return (data_only ? fdatasync(fd) : fsync(fd)) < 0 ? -errno : 0;
#endif
}

#ifdef HAVE_DSYNC_FLAG

/*
 * The last device that was found to have ext4 or XFS, and the last that was not. They are cached
 * because fstatfs can be slow. No block device has the number 0.
 */
static _Atomic uint64_t trusted_device, distrusted_device;

/* Unlike fstat, this never waits for a FUSE daemon or a server. */
static bool
stat_without_waiting(int fd, unsigned mask, struct statx *out_file)
{
    return fd >= 0 && statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, mask, out_file) == 0;
}

static bool
is_on_ext4_or_xfs(int fd, const struct statx *file)
{
    struct statfs system;
    uint64_t device = (uint64_t)file->stx_dev_major << 32 | file->stx_dev_minor;
    if (file->stx_dev_major == 0 || device == distrusted_device)
        return false;
    if (device == trusted_device)
        return true;
    bool is_trusted = fstatfs(fd, &system) == 0 &&
                      (system.f_type == EXT4_SUPER_MAGIC || system.f_type == XFS_SUPER_MAGIC);
    atomic_store(is_trusted ? &trusted_device : &distrusted_device, device);
    return is_trusted;
}

bool
storage_honours_dsync(int fd)
{
    struct statx file;
    if (!stat_without_waiting(fd, STATX_TYPE, &file))
        return false;
    /* A pipe cannot be synced, and a block device honours the flag. */
    return !S_ISREG(file.stx_mode) || is_on_ext4_or_xfs(fd, &file);
}

/* On other file systems, the attributes in memory may be stale. */
static bool
stat_local_file(int fd, struct statx *out_file)
{
    return stat_without_waiting(fd, STATX_TYPE | STATX_SIZE | STATX_MTIME | STATX_CTIME | STATX_INO,
                                out_file) &&
           is_on_ext4_or_xfs(fd, out_file);
}

/* RESOLVE_CACHED makes the kernel fail instead of reading a directory or asking a server. */
static bool
stat_local_path(const char *path, struct statx *out_file)
{
#if defined(RESOLVE_CACHED) && defined(SYS_openat2)
    struct open_how how = {.flags = O_PATH | O_CLOEXEC, .resolve = RESOLVE_CACHED};
    int fd =
        RUNNING_ON_VALGRIND ? -1 : (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof(how));
    bool is_found = stat_local_file(fd, out_file);
    if (fd >= 0)
        close(fd);
    return is_found;
#else
    return false;
#endif
}

bool
storage_stat_cached(struct backend_op *op)
{
    struct statx file;
    if (op->path ? !stat_local_path(op->path, &file) : !stat_local_file(op->handle, &file))
        return false;
    op->stat->size_bytes = file.stx_size;
    op->stat->is_directory = S_ISDIR(file.stx_mode);
    op->stat->modified_ns = (uint64_t)file.stx_mtime.tv_sec * 1000000000u + file.stx_mtime.tv_nsec;
    op->result = 0;
    if (op->flags & STORAGE_VERSION) {
        struct storage_version *version = BASE_CONTAINER_OF(op->stat, struct storage_version, stat);
        version->device = (uint64_t)file.stx_dev_major << 32 | file.stx_dev_minor;
        version->inode = file.stx_ino;
        version->changed_ns =
            (uint64_t)file.stx_ctime.tv_sec * 1000000000u + file.stx_ctime.tv_nsec;
    }
    return true;
}

bool
storage_lacks_size(int fd)
{
    struct statx file;
    return stat_without_waiting(fd, STATX_TYPE | STATX_SIZE, &file) && S_ISREG(file.stx_mode) &&
           file.stx_size == 0;
}

bool
storage_is_slow_to_close(int fd)
{
    struct statx file;
    return stat_without_waiting(fd, STATX_TYPE | STATX_NLINK | STATX_SIZE, &file) &&
           S_ISREG(file.stx_mode) && file.stx_nlink == 0 &&
           file.stx_size > STORAGE_QUICK_CLOSE_BYTES_MAX;
}

bool
storage_is_buffered(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && !(flags & O_DIRECT);
}

bool
storage_read_cached(struct backend_op *op)
{
    struct statx file;
    if (!backend_op_in_range(op))
        return false;
    op->result = preadv2(op->handle, op->iov, op->iov_count, (off_t)op->offset, RWF_NOWAIT);
    /* With that flag, Linux 5.9 and 5.10 can return 0 before the end of the file. */
    if (op->result == 0)
        return stat_local_file(op->handle, &file) && op->offset >= file.stx_size;
    return op->result > 0;
}

static int64_t
write_with_dsync(const struct backend_op *op)
{
    ssize_t n = pwritev2(op->handle, op->iov, op->iov_count, (off_t)op->offset, RWF_DSYNC);
    return n < 0 ? -errno : n;
}

#else

bool
storage_lacks_size(int fd)
{
    return false;
}

bool
storage_is_slow_to_close(int fd)
{
    return false;
}

bool
storage_is_buffered(int fd)
{
    return false;
}

bool
storage_stat_cached(struct backend_op *op)
{
    return false;
}

bool
storage_read_cached(struct backend_op *op)
{
    return false;
}

bool
storage_honours_dsync(int fd)
{
    return false;
}

static int64_t
write_with_dsync(const struct backend_op *op)
{
    return -ENOSYS;
}

#endif

bool
storage_is_on_a_disk(int fd)
{
    struct stat st;
#ifdef HAVE_DSYNC_FLAG
    struct statx file;
    if (stat_without_waiting(fd, STATX_TYPE, &file))
        return S_ISREG(file.stx_mode) || S_ISDIR(file.stx_mode);
#endif
    return fstat(fd, &st) == 0 && (S_ISREG(st.st_mode) || S_ISDIR(st.st_mode));
}

bool
storage_is_refusal(int64_t result)
{
    return result == -EOPNOTSUPP || result == -ENOSYS || result == -EINVAL || result == -EPERM;
}

/* Turns O_DIRECT on or off. **Returns** whether that changed the descriptor. */
static bool
set_direct(int fd, bool is_direct)
{
#if HAVE_FALLOCATE /* otherwise storage_allocate makes unaligned writes, so avoid O_DIRECT */
    int flags = fcntl(fd, F_GETFL);
    int wanted = is_direct ? flags | O_DIRECT : flags & ~O_DIRECT;
    return flags >= 0 && wanted != flags && fcntl(fd, F_SETFL, wanted) == 0;
#else
    return false;
#endif
}

void
storage_on_opened(const struct backend_op *op, int fd)
{
    /* On a pipe, O_DIRECT means packet mode, in which a short read discards the packet's rest. */
    if ((op->flags & SKEIN_FILE_DIRECT) && !descriptor_lacks_offsets(fd))
        (void)set_direct(fd, true);
}

bool
storage_leave_direct(const struct backend_op *op, int64_t result)
{
    if (result != -EINVAL && result != -EOPNOTSUPP)
        return false;
    uint64_t bits = op->offset;
    for (int i = 0; i < op->iov_count; i++)
        bits |= (uintptr_t)op->iov[i].iov_base | op->iov[i].iov_len;
    if (bits % DIRECT_ALIGN_BYTES != 0)
        return false;
    /*
     * Have the caller retry even if set_direct changes nothing, because a concurrent transfer may
     * have turned O_DIRECT off already.
     */
    (void)set_direct(op->handle, false);
    return true;
}

static int64_t
transfer_at_offset(const struct backend_op *op)
{
    off_t offset = (off_t)op->offset;
#if HAVE_PWRITEV2
    ssize_t n = op->kind == BACKEND_WRITE ? pwritev2(op->handle, op->iov, op->iov_count, offset, 0)
                                          : preadv2(op->handle, op->iov, op->iov_count, offset, 0);
#else
    ssize_t n = op->kind == BACKEND_WRITE ? pwritev(op->handle, op->iov, op->iov_count, offset)
                                          : preadv(op->handle, op->iov, op->iov_count, offset);
#endif
    return n < 0 ? -errno : n;
}

/* Transfers without an offset, for a descriptor that cannot seek, such as a pipe. */
static int64_t
transfer_in_order(const struct backend_op *op)
{
#if HAVE_PWRITEV2 && defined(RWF_NOWAIT)
    if (op->flags & STORAGE_CALLER_POLLS) {
        ssize_t written = pwritev2(op->handle, op->iov, op->iov_count, -1, RWF_NOWAIT);
        /* Terminals and named pipes refuse the flag, as do all pipes on older kernels. */
        if (written >= 0 || !storage_is_refusal(-errno))
            return written < 0 ? -errno : written;
    }
#endif
    ssize_t n = op->kind == BACKEND_WRITE ? writev(op->handle, op->iov, op->iov_count)
                                          : readv(op->handle, op->iov, op->iov_count);
    return n < 0 ? -errno : n;
}

static int64_t
transfer(const struct backend_op *op)
{
    bool is_durable = op->kind == BACKEND_WRITE && (op->flags & SKEIN_FILE_DSYNC);
    int64_t n;
    if (!backend_op_in_range(op))
        return -EINVAL;
    if (is_durable && storage_honours_dsync(op->handle)) {
        n = write_with_dsync(op);
        if (n != -ESPIPE && !storage_is_refusal(n))
            return n;
    }
    n = transfer_at_offset(op);
    if (n == -ESPIPE)
        return transfer_in_order(op);
    if (storage_leave_direct(op, n))
        n = transfer_at_offset(op);
    int rc = is_durable && n > 0 ? storage_sync(op->handle, true) : 0;
    return rc < 0 ? rc : n;
}

/* For an unaligned write, the descriptor leaves direct I/O. Its other transfers go through the page
 * cache meanwhile, which the kernel keeps coherent. */
int64_t
storage_transfer(const struct backend_op *op)
{
    /* Without a lock, another such write could restore the flag too early. */
    static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    if (op->kind != BACKEND_WRITE || !(op->flags & STORAGE_UNALIGNED))
        return transfer(op);
    struct backend_op unsynced = *op;
    unsynced.flags = 0;
    pthread_mutex_lock(&lock);
    bool was_direct = set_direct(op->handle, false);
    int64_t n = transfer(&unsynced);
    if (was_direct)
        (void)set_direct(op->handle, true);
    pthread_mutex_unlock(&lock);
    int rc = n > 0 && (op->flags & SKEIN_FILE_DSYNC) ? storage_sync(op->handle, true) : 0;
    return rc < 0 ? rc : n;
}

#if HAVE_FALLOCATE

#ifndef FALLOC_FL_ZERO_RANGE /* musl lacks this constant */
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

/*
 * Without fallocate, this writes zeros, which gives the same contents and size. A punch then frees
 * no space, and no space is reserved beyond the end of the file.
 */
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
