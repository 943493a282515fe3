/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Detects a truncated data file. An intact file may also be shorter than its last page number
 * implies, because LMDB does not write pages that a transaction allocated at the end and freed
 * again. It only lists them as free. Any other missing page means that the file was truncated.
 */
#include <unistd.h>

#include "core/stand_in.h"
#include "skein/error.h"
#include "table/lmdb/lmdb_int.h"

/* Resizes LMDB's file. That file is real even in the simulator, so the call must not be reported as
 * real I/O by the simulated program. */
static int
resize(int file, uint64_t bytes)
{
    struct stand_in *left = stand_in_leave();
    int rc = ftruncate(file, (off_t)bytes);
    stand_in_return(left);
    return rc;
}

/* LMDB's own tree of free pages, which maps a transaction's number to the pages that it freed. */
#define FREE_TREE 0u

/* Counts the page numbers in @stored that are at least @first. @stored holds a count, followed by
 * the numbers. */
static uint64_t
count_from(MDB_val stored, size_t first)
{
    const size_t *numbers = stored.mv_data;
    uint64_t found = 0;
    if (stored.mv_size < sizeof(size_t) || stored.mv_size / sizeof(size_t) - 1 < numbers[0])
        return 0;
    for (size_t i = 1; i <= numbers[0]; i++)
        found += numbers[i] >= first;
    return found;
}

/* Counts the free pages from page @first on. It looks up each transaction separately, because
 * stepping a cursor onto a damaged page would end the process. */
static int
count_free(MDB_env *env, size_t first, uint64_t *out_count)
{
    MDB_txn *txn;
    MDB_cursor *cursor;
    MDB_val key = {0, NULL}, stored;
    int rc = mdb_txn_begin(env, NULL, MDB_RDONLY, &txn);
    if (rc)
        return lmdb_code(rc);
    rc = mdb_cursor_open(txn, FREE_TREE, &cursor);
    if (rc) {
        mdb_txn_abort(txn);
        return lmdb_code(rc);
    }
    rc = mdb_cursor_get(cursor, &key, &stored, MDB_FIRST);
    size_t number = rc == 0 && key.mv_size == sizeof(number) ? *(size_t *)key.mv_data : SIZE_MAX;
    for (*out_count = 0; number <= mdb_txn_id(txn); number++) {
        key = (MDB_val){sizeof(number), &number};
        rc = mdb_cursor_get(cursor, &key, &stored, MDB_SET);
        if (rc == 0)
            *out_count += count_from(stored, first);
        else if (rc != MDB_NOTFOUND)
            break;
    }
    mdb_cursor_close(cursor);
    mdb_txn_abort(txn);
    return rc == MDB_NOTFOUND ? 0 : lmdb_code(rc);
}

int
lmdb_length_check(MDB_env *env, uint64_t file_bytes)
{
    MDB_envinfo info;
    MDB_stat stat_now;
    int file, rc = mdb_env_info(env, &info);
    if (rc == 0)
        rc = mdb_env_stat(env, &stat_now);
    if (rc == 0)
        rc = mdb_env_get_fd(env, &file);
    if (rc)
        return lmdb_code(rc);
    uint64_t page_count = (uint64_t)info.me_last_pgno + 1, free_count = 0;
    uint64_t first = file_bytes / stat_now.ms_psize;
    if (first >= page_count)
        return 0;
    /* Extend the file with zeros first, because reading a mapping beyond the end of its file kills
     * the process. */
    if (resize(file, page_count * stat_now.ms_psize) < 0)
        return -SKEIN_ECORRUPT;
    rc = count_free(env, first, &free_count);
    if (rc == 0 && free_count == page_count - first)
        return 0;
    /* Restore the file's original size, so that the next open detects the truncation too. */
    return resize(file, file_bytes) < 0 || rc == 0 ? -SKEIN_ECORRUPT : rc;
}
