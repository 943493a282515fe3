/* SPDX-License-Identifier: Apache-2.0 */
/*
 * SQLite's VFS for the simulated disk. No function here suspends, so a simulated crash never
 * interrupts SQLite while it holds a mutex of the real process. Memory comes from SQLite's
 * allocator and not from the simulated machine, because the connections of a crashed machine are
 * closed from outside that machine.
 */
#include "db/sqlite/internal.h"

#include <errno.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/amount.h"
#include "base/units.h"
#include "core/backend.h"
#include "core/stand_in.h"

#define VFS_NAME "skein-simulated"
#define PATH_BYTES 512
#define REGION_COUNT_MAX 256
#define UNIX_EPOCH_JULIAN_MS INT64_C(210866760000000)

struct wal_index;

struct file {
    sqlite3_file base;
    struct file *next;
    struct stand_in *machine;
    int handle;
    char path[PATH_BYTES]; /* empty for a temporary file */
    bool needs_directory_sync;
    int lock;                               /* SQLITE_LOCK_NONE and so on */
    struct wal_index *index;                /* NULL until it is mapped */
    uint32_t shared_slots, exclusive_slots; /* this connection's locks in the index, as bits */
};

/* What the connections to one database would share through the file NAME-shm. */
struct wal_index {
    void *regions[REGION_COUNT_MAX];
    uint32_t user_count;
};

static __thread struct file *open_files;

/* Runs @op on the file's simulated disk, or fails if the machine that opened the file is not the
 * running one. That keeps a connection from reaching the disk while it is closed after a crash. */
static int64_t
perform(const struct file *file, struct backend_op op)
{
    op.handle = file->handle;
    return file->machine == stand_in ? stand_in->ops->perform(&op) : -EIO;
}

static int64_t
perform_on_path(enum backend_op_kind kind, const char *path, uint32_t flags,
                struct skein_stat *out_stat)
{
    struct backend_op op = {.kind = kind, .path = path, .flags = flags, .stat = out_stat};
    return stand_in ? stand_in->ops->perform(&op) : -EIO;
}

static bool
is_other_user(const struct file *file, const struct file *other)
{
    return other != file && other->machine == file->machine && file->path[0] &&
           strcmp(other->path, file->path) == 0;
}

static int64_t
sync_directory_of(const char *path)
{
    char directory[PATH_BYTES];
    snprintf(directory, sizeof(directory), "%.*s", (int)(strrchr(path, '/') - path) + 1, path);
    int64_t handle =
        perform_on_path(BACKEND_OPEN, directory, SKEIN_FILE_RDONLY | SKEIN_FILE_DIRECTORY, NULL);
    if (handle < 0)
        return handle;
    const struct file opened = {.machine = stand_in, .handle = (int)handle};
    int64_t rc = perform(&opened, (struct backend_op){BACKEND_SYNC});
    (void)perform(&opened, (struct backend_op){BACKEND_CLOSE});
    return rc;
}

/* ---- a file's contents ---- */

static int
file_close(sqlite3_file *base)
{
    struct file *file = (struct file *)base, **at = &open_files;
    (void)perform(file, (struct backend_op){BACKEND_CLOSE});
    while (*at != file)
        at = &(*at)->next;
    *at = file->next;
    return SQLITE_OK;
}

static int64_t
transfer(sqlite3_file *base, enum backend_op_kind kind, const void *data, int count,
         sqlite3_int64 offset)
{
    struct iovec iov = {(void *)(uintptr_t)data, (size_t)count};
    return perform((struct file *)base, (struct backend_op){kind, .iov = &iov, .iov_count = 1,
                                                            .offset = (uint64_t)offset});
}

static int
file_read(sqlite3_file *base, void *data, int count, sqlite3_int64 offset)
{
    int64_t got = transfer(base, BACKEND_READ, data, count, offset);
    if (got < 0)
        return SQLITE_IOERR_READ;
    memset((char *)data + got, 0, (size_t)(count - got));
    return got < count ? SQLITE_IOERR_SHORT_READ : SQLITE_OK;
}

static int
file_write(sqlite3_file *base, const void *data, int count, sqlite3_int64 offset)
{
    int64_t rc = transfer(base, BACKEND_WRITE, data, count, offset);
    if (rc == count)
        return SQLITE_OK;
    return rc >= 0 || rc == -ENOSPC ? SQLITE_FULL : SQLITE_IOERR_WRITE;
}

static int
file_truncate(sqlite3_file *base, sqlite3_int64 bytes)
{
    const struct backend_op op = {BACKEND_TRUNCATE, .bytes = (uint64_t)bytes};
    return perform((struct file *)base, op) < 0 ? SQLITE_IOERR_TRUNCATE : SQLITE_OK;
}

/* As on a real disk, the first sync of a journal also makes its name durable. */
static int
file_sync(sqlite3_file *base, int flags)
{
    struct file *file = (struct file *)base;
    if (perform(file, (struct backend_op){BACKEND_SYNC}) < 0)
        return SQLITE_IOERR_FSYNC;
    if (file->needs_directory_sync && sync_directory_of(file->path) < 0)
        return SQLITE_IOERR_DIR_FSYNC;
    file->needs_directory_sync = false;
    return SQLITE_OK;
}

static int
file_size(sqlite3_file *base, sqlite3_int64 *out_bytes)
{
    struct skein_stat stat = {0};
    int64_t rc = perform((struct file *)base, (struct backend_op){BACKEND_STAT, .stat = &stat});
    *out_bytes = (sqlite3_int64)stat.size_bytes;
    return rc < 0 ? SQLITE_IOERR_FSTAT : SQLITE_OK;
}

static int
file_control(sqlite3_file *base, int operation, void *arg)
{
    return SQLITE_NOTFOUND;
}

static int
file_sector_bytes(sqlite3_file *base)
{
    return 4096;
}

static int
file_characteristics(sqlite3_file *base)
{
    return SQLITE_IOCAP_POWERSAFE_OVERWRITE;
}

/* ---- locks ---- */

static int
strongest_other_lock(const struct file *file)
{
    int lock = SQLITE_LOCK_NONE;
    for (const struct file *other = open_files; other; other = other->next)
        if (is_other_user(file, other) && other->lock > lock)
            lock = other->lock;
    return lock;
}

static int
file_lock(sqlite3_file *base, int lock)
{
    struct file *file = (struct file *)base;
    int other = strongest_other_lock(file);
    if (lock <= file->lock)
        return SQLITE_OK;
    if (other >= (lock == SQLITE_LOCK_SHARED ? SQLITE_LOCK_PENDING : SQLITE_LOCK_RESERVED))
        return SQLITE_BUSY;
    /* A writer that must wait for readers takes the PENDING lock, which keeps new readers out. */
    bool waits = lock == SQLITE_LOCK_EXCLUSIVE && other == SQLITE_LOCK_SHARED;
    file->lock = waits ? SQLITE_LOCK_PENDING : lock;
    return waits ? SQLITE_BUSY : SQLITE_OK;
}

static int
file_unlock(sqlite3_file *base, int lock)
{
    struct file *file = (struct file *)base;
    if (lock < file->lock)
        file->lock = lock;
    return SQLITE_OK;
}

static int
file_is_reserved(sqlite3_file *base, int *out_is_reserved)
{
    const struct file *file = (struct file *)base;
    *out_is_reserved =
        file->lock >= SQLITE_LOCK_RESERVED || strongest_other_lock(file) >= SQLITE_LOCK_RESERVED;
    return SQLITE_OK;
}

/* ---- the WAL index ---- */

static void *
allocate_zeros(size_t bytes)
{
    void *data = sqlite3_malloc64(bytes);
    return data ? memset(data, 0, bytes) : NULL;
}

static int
index_map(sqlite3_file *base, int region, int bytes, int extends, void volatile **out_data)
{
    struct file *file = (struct file *)base;
    if (!file->index) {
        for (const struct file *other = open_files; other; other = other->next)
            if (is_other_user(file, other) && other->index)
                file->index = other->index;
        if (!file->index && !(file->index = allocate_zeros(sizeof(*file->index))))
            return SQLITE_NOMEM;
        file->index->user_count++;
    }
    if (region >= REGION_COUNT_MAX)
        return SQLITE_IOERR_SHMSIZE;
    void **data = &file->index->regions[region];
    if (!*data && extends && !(*data = allocate_zeros((size_t)bytes)))
        return SQLITE_NOMEM;
    *out_data = *data;
    return SQLITE_OK;
}

static int
index_lock(sqlite3_file *base, int first, int count, int flags)
{
    struct file *file = (struct file *)base;
    uint32_t slots = ((1u << count) - 1) << first;
    bool is_exclusive = flags & SQLITE_SHM_EXCLUSIVE;
    if (flags & SQLITE_SHM_UNLOCK) {
        file->shared_slots &= ~slots;
        file->exclusive_slots &= ~slots;
        return SQLITE_OK;
    }
    for (const struct file *other = open_files; other; other = other->next)
        if (is_other_user(file, other) &&
            (slots & (other->exclusive_slots | (is_exclusive ? other->shared_slots : 0))))
            return SQLITE_BUSY;
    *(is_exclusive ? &file->exclusive_slots : &file->shared_slots) |= slots;
    return SQLITE_OK;
}

static void
index_memory_barrier(sqlite3_file *base)
{
}

static int
index_unmap(sqlite3_file *base, int deletes)
{
    struct file *file = (struct file *)base;
    struct wal_index *index = file->index;
    file->index = NULL;
    file->shared_slots = file->exclusive_slots = 0;
    if (!index || --index->user_count > 0)
        return SQLITE_OK;
    for (size_t i = 0; i < REGION_COUNT_MAX; i++)
        sqlite3_free(index->regions[i]);
    sqlite3_free(index);
    return SQLITE_OK;
}

/* ---- names, time and entropy ---- */

static int
vfs_open(sqlite3_vfs *vfs, const char *path, sqlite3_file *base, int flags, int *out_flags)
{
    static const sqlite3_io_methods methods = {2,
                                               file_close,
                                               file_read,
                                               file_write,
                                               file_truncate,
                                               file_sync,
                                               file_size,
                                               file_lock,
                                               file_unlock,
                                               file_is_reserved,
                                               file_control,
                                               file_sector_bytes,
                                               file_characteristics,
                                               index_map,
                                               index_lock,
                                               index_memory_barrier,
                                               index_unmap};
    struct file *file = memset(base, 0, sizeof(*file));
    uint32_t how = flags & SQLITE_OPEN_READWRITE ? SKEIN_FILE_RDWR : SKEIN_FILE_RDONLY;
    if (flags & SQLITE_OPEN_CREATE)
        how |= SKEIN_FILE_CREATE;
    /* All temporary files can use one name, because each is unlinked as soon as it is opened. */
    const char *name = path ? path : "/.sqlite-temporary";
    int64_t handle = perform_on_path(BACKEND_OPEN, name, path ? how : how | SKEIN_FILE_TRUNC, NULL);
    if (handle < 0)
        return SQLITE_CANTOPEN;
    if (!path || (flags & SQLITE_OPEN_DELETEONCLOSE))
        (void)perform_on_path(BACKEND_UNLINK, name, 0, NULL);
    else
        snprintf(file->path, sizeof(file->path), "%s", path);
    file->base.pMethods = &methods;
    file->machine = stand_in;
    file->handle = (int)handle;
    file->needs_directory_sync =
        file->path[0] &&
        (flags & (SQLITE_OPEN_WAL | SQLITE_OPEN_MAIN_JOURNAL | SQLITE_OPEN_SUPER_JOURNAL));
    file->next = open_files;
    open_files = file;
    if (out_flags)
        *out_flags = flags;
    return SQLITE_OK;
}

static int
vfs_delete(sqlite3_vfs *vfs, const char *path, int syncs)
{
    int64_t rc = perform_on_path(BACKEND_UNLINK, path, 0, NULL);
    if (rc < 0)
        return rc == -ENOENT ? SQLITE_IOERR_DELETE_NOENT : SQLITE_IOERR_DELETE;
    return syncs && sync_directory_of(path) < 0 ? SQLITE_IOERR_DIR_FSYNC : SQLITE_OK;
}

/* An empty file counts as absent, because SQLite treats an empty journal as no journal. */
static int
vfs_access(sqlite3_vfs *vfs, const char *path, int flags, int *out_result)
{
    struct skein_stat stat = {0};
    int64_t rc = perform_on_path(BACKEND_STAT, path, 0, &stat);
    *out_result =
        rc == 0 && (flags != SQLITE_ACCESS_EXISTS || stat.is_directory || stat.size_bytes > 0);
    return rc == -EIO ? SQLITE_IOERR_ACCESS : SQLITE_OK;
}

/* A machine's working directory is the root of its disk. */
static int
vfs_full_path(sqlite3_vfs *vfs, const char *path, int capacity, char *out)
{
    while (path[0] == '/' || (path[0] == '.' && path[1] == '/'))
        path++;
    return snprintf(out, (size_t)capacity, "/%s", path) < capacity ? SQLITE_OK : SQLITE_CANTOPEN;
}

static int
vfs_sleep(sqlite3_vfs *vfs, int microseconds)
{
    return microseconds; /* do not sleep, because no other connection could run meanwhile */
}

static int
vfs_time(sqlite3_vfs *vfs, sqlite3_int64 *out_ms)
{
    if (!stand_in)
        return SQLITE_ERROR;
    *out_ms = UNIX_EPOCH_JULIAN_MS + (sqlite3_int64)(stand_in->ops->wall_ns() / MS_NS);
    return SQLITE_OK;
}

/* Replaces SQL's random(), because SQLite's own generator belongs to the real process and cannot
 * follow the simulation's seed. */
static void
sql_random(sqlite3_context *context, int count, sqlite3_value **values)
{
    sqlite3_int64 number;
    stand_in->ops->entropy(&number, sizeof(number));
    sqlite3_result_int64(context, number == INT64_MIN ? 0 : number); /* abs must not overflow */
}

static void
sql_random_blob(sqlite3_context *context, int count, sqlite3_value **values)
{
    sqlite3_int64 wanted = sqlite3_value_int64(values[0]);
    size_t bytes = wanted < 1 ? 1 : (size_t)wanted;
    void *data = sqlite3_malloc64(bytes);
    if (!data) {
        sqlite3_result_error_toobig(context);
        return;
    }
    stand_in->ops->entropy(data, bytes);
    sqlite3_result_blob64(context, data, bytes, sqlite3_free);
}

static void
register_vfs(void)
{
    static sqlite3_vfs vfs = {.iVersion = 2,
                              .szOsFile = sizeof(struct file),
                              .mxPathname = PATH_BYTES - 16, /* leave space for "-journal" */
                              .zName = VFS_NAME,
                              .xOpen = vfs_open,
                              .xDelete = vfs_delete,
                              .xAccess = vfs_access,
                              .xFullPathname = vfs_full_path,
                              .xSleep = vfs_sleep,
                              .xCurrentTimeInt64 = vfs_time};
    /* Make SQLite seed its random generator now, outside any simulated machine, because the
     * generator belongs to the whole process. SQLite takes the salts of its write-ahead log from
     * it. */
    struct stand_in *left = stand_in_leave();
    sqlite3_vfs_register(&vfs, 0);
    sqlite3_randomness(1, &(char){0});
    stand_in_return(left);
}

static void
abandon(void *conn)
{
    sqlite3_stmt *stmt;
    struct stand_in *left = stand_in_leave();
    /* Try to close first. That disconnects the virtual tables, which finalize their own
     * statements. */
    if (sqlite3_close(conn) != SQLITE_OK) {
        while ((stmt = sqlite3_next_stmt(conn, NULL)))
            sqlite3_finalize(stmt);
        sqlite3_close(conn);
    }
    stand_in_return(left);
}

int
sqlite_simulated_open(const char *uri, sqlite3 **out_conn, int flags)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    const int how = SQLITE_UTF8 | SQLITE_INNOCUOUS;
    pthread_once(&once, register_vfs);
    int status = sqlite3_open_v2(uri, out_conn, flags, VFS_NAME);
    if (*out_conn)
        stand_in->ops->on_crash(abandon, *out_conn);
    if (status == SQLITE_OK)
        status = sqlite3_create_function(*out_conn, "random", 0, how, NULL, sql_random, NULL, NULL);
    if (status == SQLITE_OK)
        status = sqlite3_create_function(*out_conn, "randomblob", 1, how, NULL, sql_random_blob,
                                         NULL, NULL);
    return status;
}
