/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQLITE_INTERNAL_H
#define DB_SQLITE_INTERNAL_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "db/sql/driver.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- error_names.c ---- */

/* db_sqlite_set_names - find the names of the table, column and constraint in SQLite's @message,
 * and store them in @error. */
void db_sqlite_set_names(struct skein_db_error *error, const char *message);

/* ---- recovered_log.c ---- */

/* db_sqlite_secure_log - make all commits in the write-ahead log durable, on a helper thread.
 * @conn must have read the database, and neither written nor checkpointed it. **Returns** an SQLite
 * code, which is SQLITE_BUSY during another connection's checkpoint. */
int db_sqlite_secure_log(sqlite3 *conn);

/* ---- simulated.c ---- */

/* sqlite_simulated_open - sqlite3_open_v2 on the disk of the running simulated machine. A crash of
 * the machine closes the connection, until forget_crash of core/stand_in.h is called for it. */
int sqlite_simulated_open(const char *uri, sqlite3 **out_conn, int flags);

/* ---- task.c ---- */

struct sqlite_task;

/* db_sqlite_task_open - **Returns** NULL if this process cannot have tasks. */
struct sqlite_task *db_sqlite_task_open(void);
/* db_sqlite_task_close - @task may be NULL. */
void db_sqlite_task_close(struct sqlite_task *task);
/* db_sqlite_task_begin - run @work on the shard, until about @until_ns. **Returns** true if it has
 * ended. Otherwise db_sqlite_task_finish must follow. */
bool db_sqlite_task_begin(struct sqlite_task *task, int64_t (*work)(void *arg), void *arg,
                          int64_t *out_result, uint64_t until_ns);
/* db_sqlite_task_finish - run the rest of the work, on any thread. **Returns** its result. */
int64_t db_sqlite_task_finish(struct sqlite_task *task);

/* db_sqlite_is_on_shard - whether the caller is a task that has not left the shard. */
bool db_sqlite_is_on_shard(void);
/* db_sqlite_leave_shard - in such a task, return on the thread that finishes it. */
void db_sqlite_leave_shard(void);
/* db_sqlite_leave_shard_if_late - the same, if the task's time on the shard is over. */
void db_sqlite_leave_shard_if_late(void);

/* ---- vfs.c ---- */

/* db_sqlite_vfs_for - **Returns** the name of the VFS that tasks need; NULL if @uri or the program
 * chooses another VFS, or if @uri may share a cache. It blocks. */
const char *db_sqlite_vfs_for(const char *uri);

/* ---- rounding.c ---- */

struct sqlite_rounding {
    struct wire_writer watched; /* the running statement's large parameters from skein_db_uint */
    size_t param_number;        /* the parameter that was rounded, or 0 */
    int column_index;
    char table[64], column[64];
};

/* db_sqlite_rounding_watch - watch the statement that is about to run with @params. */
void db_sqlite_rounding_watch(struct sqlite_rounding *rounding, sqlite3 *conn,
                              const struct skein_db_value *params, size_t count);
/* db_sqlite_rounding_name - look up the name of the rounded column, on a helper thread. */
void db_sqlite_rounding_name(struct sqlite_rounding *rounding, sqlite3 *conn);
/* db_sqlite_rounding_end - stop watching. **Returns** an error after a rounding, and else @rc. */
int db_sqlite_rounding_end(struct sqlite_rounding *rounding, sqlite3 *conn, struct skein_db *db,
                           int rc);

#endif
