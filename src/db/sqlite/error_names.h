/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQLITE_ERROR_NAMES_H
#define DB_SQLITE_ERROR_NAMES_H

#include "skein/db.h"

/* db_sqlite_set_names - find the names of the table, column and constraint in SQLite's @message,
 * and store them in @error. */
void db_sqlite_set_names(struct skein_db_error *error, const char *message);

#endif
