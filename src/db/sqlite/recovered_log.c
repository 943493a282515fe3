/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Makes the write-ahead log that SQLite has recovered durable. After a failed sync and a crash, the
 * log can end with a commit that is only in the page cache, and that no later sync covers. SQLite
 * takes it for committed, but a power loss would cut the log there. A checkpoint is no remedy,
 * because the shortened log would then be replayed over the newer database. So the log is written
 * again, with the same bytes.
 *
 * SQLite has no call that tells the log's length without a checkpoint, so this reads the index of
 * the log (NAME-shm), whose format all versions of SQLite share.
 */
#include "db/sqlite/internal.h"

#include "base/amount.h"

#define LOG_HEADER_BYTES 32
#define FRAME_HEADER_BYTES 24
#define INDEX_REGION_BYTES 32768
#define CHECKPOINT_LOCK 1
#define COPY_BYTES 65536

struct index_header {
    uint8_t before[14];
    uint16_t page_bytes; /* 1 stands for 65536 */
    uint32_t frame_count;
    uint8_t between[76];
    uint32_t checkpointed_count;
};

_Static_assert(sizeof(struct index_header) == 100, "the layout is SQLite's");

static int
write_again(sqlite3_file *log, uint64_t bytes)
{
    void *data = sqlite3_malloc(COPY_BYTES);
    int status = data ? SQLITE_OK : SQLITE_NOMEM;
    for (uint64_t at = 0; status == SQLITE_OK && at < bytes; at += COPY_BYTES) {
        int count = (int)amount_min(COPY_BYTES, bytes - at);
        status = log->pMethods->xRead(log, data, count, (sqlite3_int64)at);
        if (status == SQLITE_OK)
            status = log->pMethods->xWrite(log, data, count, (sqlite3_int64)at);
    }
    sqlite3_free(data);
    return status == SQLITE_OK ? log->pMethods->xSync(log, SQLITE_SYNC_FULL) : status;
}

/*
 * The caller holds the checkpoint lock. SQLite overwrites committed frames only after it has
 * checkpointed them all, so while none is checkpointed, writers can only append, and need not be
 * waited for. If one is checkpointed, an earlier connection has done this work.
 */
static int
secure_frames(sqlite3_file *file, sqlite3_file *log)
{
    volatile void *region = NULL;
    int status = file->pMethods->xShmMap(file, 0, INDEX_REGION_BYTES, 0, &region);
    const volatile struct index_header *index = region;
    if (status != SQLITE_OK || !index || index->checkpointed_count > 0)
        return status;
    /* A writer that starts a new log clears the two counts in the opposite order. */
    file->pMethods->xShmBarrier(file);
    uint64_t frame_count = index->frame_count;
    if (frame_count == 0)
        return SQLITE_OK;
    uint64_t page_bytes = index->page_bytes == 1 ? 65536 : index->page_bytes;
    return write_again(log, LOG_HEADER_BYTES + frame_count * (FRAME_HEADER_BYTES + page_bytes));
}

int
db_sqlite_secure_log(sqlite3 *conn)
{
    sqlite3_file *file = NULL, *log = NULL;
    sqlite3_file_control(conn, "main", SQLITE_FCNTL_FILE_POINTER, &file);
    sqlite3_file_control(conn, "main", SQLITE_FCNTL_JOURNAL_POINTER, &log);
    if (!file || !file->pMethods || !log || !log->pMethods)
        return SQLITE_OK; /* the database is new, in memory, or cannot have a log */
    const sqlite3_io_methods *io = file->pMethods;
    if (io->iVersion < 2 || !io->xShmMap)
        return SQLITE_OK;
    int status = io->xShmLock(file, CHECKPOINT_LOCK, 1, SQLITE_SHM_LOCK | SQLITE_SHM_EXCLUSIVE);
    if (status != SQLITE_OK)
        return status;
    status = secure_frames(file, log);
    io->xShmLock(file, CHECKPOINT_LOCK, 1, SQLITE_SHM_UNLOCK | SQLITE_SHM_EXCLUSIVE);
    return status;
}
