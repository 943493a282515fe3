/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SQLite's VFS for a real disk. It passes everything on to SQLite's own VFS "unix", but first moves
 * a task that is on the shard (task.c) to a helper thread, unless the call cannot wait for a disk.
 * Those calls are all that a read of cached pages needs, and a write until its commit.
 */
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <sys/stat.h>

#include "core/backend/io_storage.h"
#include "db/sqlite/internal.h"

#define VFS_NAME "skein"

struct file {
    sqlite3_file base;
    int descriptor; /* -1 unless it is known, and its file system answers from memory */
    _Alignas(8) char inner[];
};

/* How the files of "unix" begin. SQLite has no call that gives the descriptor, and closing a second
 * one would drop the process's locks. */
struct unix_file {
    const void *methods, *vfs, *inode;
    int descriptor;
};

static sqlite3_vfs *unix_vfs;

/* SQLite holds the mutex of an index's locks while it extends the index's file. So no shard locks
 * while any thread maps an index: each side counts itself, and then looks at the other count. */
static atomic_uint mapping_count, locking_count;

static sqlite3_file *
inner_of(sqlite3_file *base)
{
    return (sqlite3_file *)(void *)BASE_CONTAINER_OF(base, struct file, base)->inner;
}

static int
descriptor_of(sqlite3_file *base)
{
    return BASE_CONTAINER_OF(base, struct file, base)->descriptor;
}

#define PASS(base, method, ...) inner_of(base)->pMethods->method(inner_of(base), ##__VA_ARGS__)
#define LEAVE_AND_PASS(...) (db_sqlite_leave_shard(), PASS(__VA_ARGS__))

/* ---- calls that may stay on the shard ---- */

static int
file_read(sqlite3_file *base, void *data, int bytes, sqlite3_int64 offset)
{
    db_sqlite_leave_shard_if_late();
    if (descriptor_of(base) >= 0 && db_sqlite_is_on_shard()) {
        struct iovec whole = {data, (size_t)bytes};
        struct backend_op op = {.kind = BACKEND_READ,
                                .handle = descriptor_of(base),
                                .iov = &whole,
                                .iov_count = 1,
                                .offset = (uint64_t)offset};
        if (storage_read_cached(&op) && op.result == bytes)
            return SQLITE_OK;
    }
    return LEAVE_AND_PASS(base, xRead, data, bytes, offset);
}

static int
file_size(sqlite3_file *base, sqlite3_int64 *out_bytes)
{
    if (descriptor_of(base) < 0)
        db_sqlite_leave_shard();
    return PASS(base, xFileSize, out_bytes);
}

/* An exclusive lock precedes a write to the index, which is a mapped file. */
static int
index_lock(sqlite3_file *base, int offset, int count, int flags)
{
    if (descriptor_of(base) >= 0 && (flags & SQLITE_SHM_SHARED) && db_sqlite_is_on_shard()) {
        locking_count++;
        bool is_free = mapping_count == 0;
        int status = is_free ? PASS(base, xShmLock, offset, count, flags) : SQLITE_OK;
        locking_count--;
        if (is_free)
            return status;
    }
    return LEAVE_AND_PASS(base, xShmLock, offset, count, flags);
}

/* "unix" would also take the mutex under which it opens and deletes files. */
static void
index_barrier(sqlite3_file *base)
{
    if (db_sqlite_is_on_shard())
        __sync_synchronize();
    else
        PASS(base, xShmBarrier);
}

static int
file_sector_bytes(sqlite3_file *base)
{
    return PASS(base, xSectorSize);
}

static int
file_characteristics(sqlite3_file *base)
{
    return PASS(base, xDeviceCharacteristics);
}

/* ---- calls that leave the shard ---- */

static int
file_close(sqlite3_file *base)
{
    return LEAVE_AND_PASS(base, xClose);
}

static int
file_write(sqlite3_file *base, const void *data, int bytes, sqlite3_int64 offset)
{
    return LEAVE_AND_PASS(base, xWrite, data, bytes, offset);
}

static int
file_truncate(sqlite3_file *base, sqlite3_int64 bytes)
{
    return LEAVE_AND_PASS(base, xTruncate, bytes);
}

static int
file_sync(sqlite3_file *base, int flags)
{
    return LEAVE_AND_PASS(base, xSync, flags);
}

static int
file_lock(sqlite3_file *base, int level)
{
    return LEAVE_AND_PASS(base, xLock, level);
}

static int
file_unlock(sqlite3_file *base, int level)
{
    return LEAVE_AND_PASS(base, xUnlock, level);
}

static int
file_is_reserved(sqlite3_file *base, int *out_result)
{
    return LEAVE_AND_PASS(base, xCheckReservedLock, out_result);
}

static int
file_control(sqlite3_file *base, int operation, void *arg)
{
    return LEAVE_AND_PASS(base, xFileControl, operation, arg);
}

static int
index_map(sqlite3_file *base, int region, int bytes, int extends, void volatile **out_data)
{
    db_sqlite_leave_shard();
    mapping_count++;
    while (locking_count > 0)
        sched_yield();
    int status = PASS(base, xShmMap, region, bytes, extends, out_data);
    mapping_count--;
    return status;
}

static int
index_unmap(sqlite3_file *base, int deletes)
{
    return LEAVE_AND_PASS(base, xShmUnmap, deletes);
}

static int
file_fetch(sqlite3_file *base, sqlite3_int64 offset, int bytes, void **out_data)
{
    return LEAVE_AND_PASS(base, xFetch, offset, bytes, out_data);
}

static int
file_unfetch(sqlite3_file *base, sqlite3_int64 offset, void *data)
{
    return LEAVE_AND_PASS(base, xUnfetch, offset, data);
}

/* ---- the VFS ---- */

static int
find_descriptor(const sqlite3_file *inner, const char *path)
{
    struct unix_file head;
    struct stat opened, named;
    struct skein_stat unused;
    memcpy(&head, inner, sizeof(head));
    struct backend_op op = {.kind = BACKEND_STAT, .handle = head.descriptor, .stat = &unused};
    bool is_usable = path && head.vfs == unix_vfs && storage_stat_cached(&op) &&
                     fstat(head.descriptor, &opened) == 0 && stat(path, &named) == 0 &&
                     opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
    return is_usable ? head.descriptor : -1;
}

static int
vfs_open(sqlite3_vfs *vfs, const char *path, sqlite3_file *base, int flags, int *out_flags)
{
#define METHODS(version, map)                                                              \
    {                                                                                      \
        version, file_close, file_read, file_write, file_truncate, file_sync, file_size,   \
            file_lock, file_unlock, file_is_reserved, file_control, file_sector_bytes,     \
            file_characteristics, map, index_lock, index_barrier, index_unmap, file_fetch, \
            file_unfetch                                                                   \
    }
    static const sqlite3_io_methods methods = METHODS(3, index_map), unshared = METHODS(3, NULL),
                                    basic = METHODS(1, NULL);
    struct file *file = BASE_CONTAINER_OF(base, struct file, base);
    sqlite3_file *inner = inner_of(base);
    db_sqlite_leave_shard();
    inner->pMethods = NULL;
    int status = unix_vfs->xOpen(unix_vfs, path, inner, flags, out_flags);
    if (!inner->pMethods)
        base->pMethods = NULL;
    else if (inner->pMethods->iVersion < 3)
        base->pMethods = &basic;
    else
        base->pMethods = inner->pMethods->xShmMap ? &methods : &unshared;
    file->descriptor = status == SQLITE_OK ? find_descriptor(inner, path) : -1;
    return status;
}

static int
vfs_delete(sqlite3_vfs *vfs, const char *path, int syncs)
{
    db_sqlite_leave_shard();
    return unix_vfs->xDelete(unix_vfs, path, syncs);
}

static int
vfs_access(sqlite3_vfs *vfs, const char *path, int flags, int *out_result)
{
    db_sqlite_leave_shard();
    return unix_vfs->xAccess(unix_vfs, path, flags, out_result);
}

static int
vfs_full_path(sqlite3_vfs *vfs, const char *path, int capacity, char *out)
{
    db_sqlite_leave_shard();
    return unix_vfs->xFullPathname(unix_vfs, path, capacity, out);
}

static int
vfs_sleep(sqlite3_vfs *vfs, int microseconds)
{
    db_sqlite_leave_shard();
    return unix_vfs->xSleep(unix_vfs, microseconds);
}

static void
register_vfs(void)
{
    static sqlite3_vfs vfs;
    unix_vfs = sqlite3_vfs_find("unix");
    if (!unix_vfs || unix_vfs->szOsFile < (int)sizeof(struct unix_file))
        return;
    vfs = *unix_vfs; /* its other functions ignore their VFS */
    vfs.szOsFile += (int)sizeof(struct file);
    vfs.zName = VFS_NAME;
    vfs.xOpen = vfs_open;
    vfs.xDelete = vfs_delete;
    vfs.xAccess = vfs_access;
    vfs.xFullPathname = vfs_full_path;
    vfs.xSleep = vfs_sleep;
    sqlite3_vfs_register(&vfs, 0);
    sqlite3_randomness(1, &(char){0}); /* the first use reads a file */
}

const char *
db_sqlite_vfs_for(const char *uri)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, register_vfs);
    const char *options = uri + strcspn(uri, "?");
    if (strstr(options, "vfs=") || strstr(options, "cache=") || strchr(options, '%'))
        return NULL;
    return sqlite3_vfs_find(NULL) == unix_vfs && sqlite3_vfs_find(VFS_NAME) ? VFS_NAME : NULL;
}
