/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQLITE_INTERNAL_H
#define DB_SQLITE_INTERNAL_H

#include <sqlite3.h>
#include <stdbool.h>
#include <stdint.h>

#include "skein/db.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- error_names.c ---- */

/* db_sqlite_set_names - find the names of the table, column and constraint in SQLite's @message,
 * and store them in @error. */
void db_sqlite_set_names(struct skein_db_error *error, const char *message);

/* ---- simulated.c ---- */

/* sqlite_simulated_open - sqlite3_open_v2 on the disk of the running simulated machine. A crash of
 * the machine closes the connection, until forget_crash of core/stand_in.h is called for it. */
int sqlite_simulated_open(const char *uri, sqlite3 **out_conn, int flags);

#endif
