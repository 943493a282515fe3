/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <string.h>

#include "base/mem.h"
#include "base/usage.h"
#include "base/units.h"
#include "core/backend/socket/socket_linger.h"
#include "core/backoff.h"
#include "core/io/await.h"
#include "core/io/file.h"
#include "core/io/path.h"
#include "core/io/piece.h"
#include "core/io/space.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/error.h"

/* The most bytes in one transfer. The kernel's own limit is a little under 2 GiB. */
#define TRANSFER_BYTES_MAX ((size_t)0x7fff0000)

/* The most I/O vector elements in one transfer, which is the kernel's limit (UIO_MAXIOV). */
#define IOV_COUNT_MAX 1024

/* The longest tick of a file system's clock, unless it counts whole seconds. */
#define TICK_NS_MAX (50 * MS_NS)

/*
 * A cancelled fiber starts no file operation, but an operation that has started runs to completion.
 */
static int64_t
file_op(struct backend_op *op)
{
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    return await_op_to_end(op);
}

int
skein_file_open(const char *path, uint32_t flags, uint32_t mode)
{
    USAGE_REQUIRE(path != NULL, "`path` is NULL; pass a file name");
    USAGE_REQUIRE(flags & (SKEIN_FILE_RDONLY | SKEIN_FILE_RDWR),
                  "the flags have no access mode; add SKEIN_FILE_RDONLY or SKEIN_FILE_RDWR");
    struct backend_op op = {.kind = BACKEND_OPEN, .path = path, .flags = flags, .mode = mode};
    return (int)file_op(&op);
}

/* Waits for up to LINGER_S until the peer has acknowledged all data. No event tells of that, so
 * this polls. Like the close itself, it ignores cancellation. */
static void
linger(int handle)
{
    uint64_t begun_ns = skein_now_ns();
    skein_shield(true);
    for (;;) {
        struct skein_socket_option wait_s = {.name = SOCKET_CLOSE_WAIT_S};
        struct backend_op op = {
            .kind = BACKEND_GET_OPTION, .handle = handle, .options = &wait_s, .option_count = 1};
        if (await_op_to_end(&op) < 0 ||
            skein_now_ns() - begun_ns >= (uint64_t)wait_s.value * SECOND_NS)
            break;
        (void)skein_sleep(skein_deadline_in(backoff_since(begun_ns, MS_NS, 100 * MS_NS)));
    }
    skein_shield(false);
}

int
skein_close(int handle)
{
    USAGE_REQUIRE(handle >= 0, "the handle is negative, so it is an error code; check the result "
                               "of the call that opened it");
    if (socket_linger_is_used())
        linger(handle);
    struct backend_op op = {.kind = BACKEND_CLOSE, .handle = handle};
    return (int)await_op_to_end(&op);
}

int
skein_wait_readable(int handle, uint64_t deadline_ns)
{
    struct backend_op op = {.kind = BACKEND_POLL, .handle = handle, .flags = SKEIN_READABLE};
    return (int)await_op(&op, deadline_ns);
}

/*
 * Reads or writes all of @iov, which it consumes. A cancellation that comes after the start is
 * ignored. Returns the bytes that moved, which are fewer only if a read meets the end of the file.
 */
static ssize_t
transfer(enum backend_op_kind kind, int handle, struct iovec *iov, int iov_count, uint64_t offset,
         uint32_t flags)
{
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    size_t done = 0;
    bool is_short = false;
    for (int first = iov_advance(iov, iov_count, 0, 0); first < iov_count;) {
        struct iovec most = {iov[first].iov_base, TRANSFER_BYTES_MAX};
        struct backend_op op = {.kind = kind,
                                .handle = handle,
                                .flags = flags,
                                .iov = iov + first,
                                .iov_count = iov_count - first,
                                .offset = offset + done};
        if (op.iov_count > IOV_COUNT_MAX)
            op.iov_count = IOV_COUNT_MAX;
        if (op.iov_count == 1 && op.iov->iov_len > most.iov_len)
            op.iov = &most;
        bool was_short = is_short;
        int64_t rc = piece_await(&op, done > 0, &is_short);
        /* With O_DIRECT, a read that continues at the unaligned end of a file fails with EINVAL. */
        if (kind == BACKEND_READ && (rc == 0 || (rc == -EINVAL && was_short)))
            break;
        if (rc <= 0)
            return rc < 0 ? (ssize_t)rc : -EIO;
        done += (size_t)rc;
        first = iov_advance(iov, iov_count, first, (size_t)rc);
    }
    return (ssize_t)done;
}

ssize_t
skein_file_pread(int handle, void *data, size_t count, uint64_t offset)
{
    return transfer(BACKEND_READ, handle, &(struct iovec){data, count}, 1, offset, 0);
}

int
skein_file_pwrite(int handle, const void *data, size_t count, uint64_t offset, uint32_t flags)
{
    USAGE_REQUIRE((flags & ~SKEIN_FILE_DSYNC) == 0,
                  "a flag is unknown; pass 0 or SKEIN_FILE_DSYNC");
    struct iovec iov = {(void *)(uintptr_t)data, count};
    ssize_t n = transfer(BACKEND_WRITE, handle, &iov, 1, offset, flags);
    return n < 0 ? (int)n : 0;
}

ssize_t
skein_file_preadv(int handle, struct iovec *iov, int iov_count, uint64_t offset)
{
    USAGE_REQUIRE(iov_count >= 0, "`iov_count` is negative; pass the number of buffers");
    return transfer(BACKEND_READ, handle, iov, iov_count, offset, 0);
}

int
skein_file_pwritev(int handle, struct iovec *iov, int iov_count, uint64_t offset, uint32_t flags)
{
    USAGE_REQUIRE(iov_count >= 0, "`iov_count` is negative; pass the number of buffers");
    USAGE_REQUIRE((flags & ~SKEIN_FILE_DSYNC) == 0,
                  "a flag is unknown; pass 0 or SKEIN_FILE_DSYNC");
    ssize_t n = transfer(BACKEND_WRITE, handle, iov, iov_count, offset, flags);
    return n < 0 ? (int)n : 0;
}

int
skein_file_sync(int handle, uint32_t flags)
{
    USAGE_REQUIRE((flags & ~SKEIN_FILE_DATA_ONLY) == 0,
                  "a flag is unknown; pass 0 or SKEIN_FILE_DATA_ONLY");
    struct backend_op op = {.kind = BACKEND_SYNC, .handle = handle, .flags = flags};
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    piece_admit_sync();
    return (int)await_op_to_end(&op);
}

static int
allocate(int handle, uint64_t offset, uint64_t bytes, uint32_t flags)
{
    struct backend_op op = {.kind = BACKEND_ALLOCATE,
                            .handle = handle,
                            .flags = flags,
                            .offset = offset,
                            .bytes = bytes};
    return (int)file_op(&op);
}

int
skein_file_allocate(int handle, uint64_t offset, uint64_t bytes)
{
    return allocate(handle, offset, bytes, 0);
}

int
skein_file_reserve(int handle, uint64_t offset, uint64_t bytes)
{
    return allocate(handle, offset, bytes, SKEIN_FILE_RESERVE);
}

int
skein_file_punch(int handle, uint64_t offset, uint64_t bytes)
{
    return allocate(handle, offset, bytes, SKEIN_FILE_PUNCH);
}

int
skein_file_zero(int handle, uint64_t offset, uint64_t bytes)
{
    int rc = allocate(handle, offset, bytes, SKEIN_FILE_ZERO);
    if (rc != -EOPNOTSUPP)
        return rc;
    /*
     * The file system cannot zero a range, so punch a hole and allocate it again. This is needed on
     * tmpfs, such as Debian 13's /tmp.
     */
    rc = skein_file_punch(handle, offset, bytes);
    if (rc < 0)
        return rc;
    skein_shield(true); /* the data is gone, so it is too late to cancel */
    rc = skein_file_allocate(handle, offset, bytes);
    skein_shield(false);
    return rc;
}

int
skein_file_truncate(int handle, uint64_t bytes)
{
    struct backend_op op = {.kind = BACKEND_TRUNCATE, .handle = handle, .bytes = bytes};
    return (int)file_op(&op);
}

int
skein_file_stat(const char *path, struct skein_stat *out_stat)
{
    struct skein_stat stat = {0};
    struct backend_op op = {.kind = BACKEND_STAT, .path = path, .stat = &stat};
    int rc = (int)file_op(&op);
    if (rc >= 0)
        *out_stat = stat;
    return rc;
}

static int
read_version(int handle, const char *path, struct storage_version *out_version)
{
    *out_version = (struct storage_version){0};
    struct backend_op op = {.kind = BACKEND_STAT,
                            .handle = handle,
                            .path = path,
                            .flags = STORAGE_VERSION,
                            .stat = &out_version->stat};
    return (int)file_op(&op);
}

int
file_version_read(int handle, struct storage_version *out_version)
{
    return read_version(handle, NULL, out_version);
}

int
file_version_of(const char *path, struct storage_version *out_version)
{
    return read_version(0, path, out_version);
}

/* The clock of a file system moves in ticks, which on some are whole seconds. */
bool
file_version_has_settled(const struct storage_version *version)
{
    uint64_t tick_ns = version->changed_ns % SECOND_NS == 0 ? 2 * SECOND_NS : TICK_NS_MAX;
    return version->inode != 0 && version->changed_ns + tick_ns < skein_wall_ns();
}

ssize_t
file_read_buffered(int handle, void *data, size_t count, uint64_t offset)
{
    return transfer(BACKEND_READ, handle, &(struct iovec){data, count}, 1, offset,
                    STORAGE_BUFFERED);
}

void
file_close_read(int handle, const struct storage_version *version)
{
    bool is_quick =
        version->inode != 0 && version->stat.size_bytes <= STORAGE_QUICK_CLOSE_BYTES_MAX;
    struct backend_op op = {
        .kind = BACKEND_CLOSE, .handle = handle, .flags = is_quick ? STORAGE_QUICK_CLOSE : 0};
    (void)await_op_to_end(&op);
}

int
skein_file_size(int handle, uint64_t *out_bytes)
{
    struct storage_version version;
    int rc = file_version_read(handle, &version);
    if (rc >= 0)
        *out_bytes = version.stat.size_bytes;
    return rc;
}

int
skein_file_alignment(int handle, struct skein_file_alignment *out_alignment)
{
    struct skein_file_alignment alignment = {0};
    struct backend_op op = {.kind = BACKEND_ALIGNMENT, .handle = handle, .alignment = &alignment};
    int rc = (int)file_op(&op);
    if (rc >= 0)
        *out_alignment = alignment;
    return rc;
}

char *
file_directory_of(const char *path)
{
    size_t bytes = strlen(path);
    while (bytes > 1 && path[bytes - 1] == '/') /* "a/b/" is an entry of "a" too */
        bytes--;
    while (bytes > 0 && path[bytes - 1] != '/')
        bytes--;
    if (bytes == 0)
        return mem_strdup(".");
    if (bytes > 1)
        bytes--;
    char *directory = mem_alloc(bytes + 1);
    memcpy(directory, path, bytes);
    directory[bytes] = '\0';
    return directory;
}

int
skein_file_rename_durable(const char *from, const char *to)
{
    int rc = skein_file_rename(from, to);
    if (rc < 0)
        return rc;
    char *source = file_directory_of(from), *target = file_directory_of(to);
    skein_shield(true); /* the name has changed, so it is too late to cancel */
    rc = skein_file_sync_directory(target);
    if (rc == 0 && strcmp(source, target) != 0)
        rc = skein_file_sync_directory(source);
    skein_shield(false);
    mem_free(source);
    mem_free(target);
    return rc;
}

int
skein_file_rename(const char *from, const char *to)
{
    struct backend_op op = {.kind = BACKEND_RENAME, .path = from, .path2 = to};
    return (int)file_op(&op);
}

int
file_link(const char *from, const char *to)
{
    struct backend_op op = {.kind = BACKEND_LINK, .path = from, .path2 = to};
    return (int)file_op(&op);
}

int
file_space(const char *path, struct backend_space *out_space)
{
    struct backend_op op = {.kind = BACKEND_SPACE, .path = path, .space = out_space};
    return (int)file_op(&op);
}

int
skein_file_unlink(const char *path, uint32_t flags)
{
    USAGE_REQUIRE((flags & ~SKEIN_FILE_DIRECTORY) == 0,
                  "a flag is unknown; pass 0 or SKEIN_FILE_DIRECTORY");
    struct backend_op op = {.kind = BACKEND_UNLINK, .path = path, .flags = flags};
    return (int)file_op(&op);
}

int
skein_file_mkdir(const char *path, uint32_t mode)
{
    struct backend_op op = {.kind = BACKEND_MKDIR, .path = path, .mode = mode};
    return (int)file_op(&op);
}

int
skein_file_list(const char *path, struct skein_names *out_names)
{
    struct skein_names names = {0};
    struct backend_op op = {.kind = BACKEND_LIST, .path = path, .names = &names};
    int rc = (int)file_op(&op);
    if (rc >= 0)
        *out_names = names;
    else
        skein_names_deinit(&names);
    return rc;
}

void
skein_names_deinit(struct skein_names *names)
{
    for (size_t i = 0; i < names->count; i++)
        mem_free(names->names[i]);
    mem_free(names->names);
    *names = (struct skein_names){0};
}

int
skein_file_lock(int handle)
{
    struct backend_op op = {.kind = BACKEND_LOCK, .handle = handle};
    return (int)file_op(&op);
}

int
skein_file_sync_directory(const char *path)
{
    int handle = skein_file_open(path, SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECTORY, 0);
    if (handle < 0)
        return handle;
    int rc = skein_file_sync(handle, 0);
    int close_rc = skein_close(handle);
    return rc < 0 ? rc : close_rc;
}
