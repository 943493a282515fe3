/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQLITE_CONNECTION_H
#define DB_SQLITE_CONNECTION_H

#include <stdatomic.h>

#include "db/sqlite/internal.h"

/* The state of a connection, which driver.c and run.c share. */

struct sqlite_statement {
    struct db_statement base;
    sqlite3_stmt *stmt; /* NULL if the text has no statement */
    /* The param_number of each of SQLite's parameters. They are kept because SQLite searches all
     * names to find one, which would make every execution quadratic. */
    size_t *numbers;
    bool is_plain; /* it only reads or writes rows */
    /* It calls a function whose time can differ greatly between small arguments. */
    bool is_unbounded;
    bool was_quick;     /* no chunk of its latest execution took more than a time slice */
    size_t chunk_bytes; /* of its latest chunk that had rows */
};

/* A run of a batch's steps, which a helper thread executes without returning after each. */
struct sqlite_run {
    struct db_batch *batch;
    struct sqlite_statement *statement; /* of the batch's next step; or NULL */
    bool has_begun;                     /* that step is bound, and may have given rows */
    int64_t row_count;                  /* of that step */
};

struct sqlite {
    struct skein_db base;
    sqlite3 *conn;
    atomic_bool stop;
    bool may_wait; /* SQLite called the busy handler, so waiting cannot deadlock */
    enum { LOG_UNOPENED, LOG_DOUBTFUL, LOG_SECURE } log; /* see recovered_log.c */
    struct sqlite_task *task; /* NULL: everything runs on helper threads */
    bool has_own_vfs;         /* all of its files use vfs.c, as a task needs */
    bool begins_on_shard;     /* the next chunk does */

    /* What a pool has to undo. SQLite has no reset, so an altered connection is replaced. */
    bool is_altered;
    int64_t clean_rowid;   /* last_insert_rowid() after setup_sql */
    int64_t earlier_count; /* the rows that earlier holders have changed */

    /* The remaining fields are the input and output of a helper thread. */
    struct sqlite_statement *statement;
    const char *sql;           /* the rest of a script */
    sqlite3_stmt *script_stmt; /* the script's current statement */
    sqlite3_stmt *stepping;    /* the statement that sqlite3_step is running, or NULL */

    /* The copied rows. Each value is a cell, followed by its bytes and a NUL. */
    struct wire_writer chunk;
    size_t chunk_read;
    int status;       /* what follows the chunk: SQLITE_ROW, SQLITE_DONE or an error */
    uint64_t work_ns; /* how long it took to fill the chunk */
    int64_t (*timed_work)(void *arg); /* the function that fills it */
    bool has_seen_unbounded;
    int64_t total_changes_before;
    struct sqlite_rounding rounding;
    struct sqlite_run run;
};

/* db_sqlite_run - run @work(@lite) on a helper thread, until it is not blocked by a lock.
 * **Returns** its SQLite code, or a negative code. */
int db_sqlite_run(struct sqlite *lite, int64_t (*work)(void *arg));
/* db_sqlite_run_chunk - the same for the next rows of `statement`, which may begin on the shard. */
int db_sqlite_run_chunk(struct sqlite *lite, int64_t (*work)(void *arg));
/* db_sqlite_ask_to_stop - have the running statement interrupted at its next check. */
void db_sqlite_ask_to_stop(void *lite);

#endif
