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
