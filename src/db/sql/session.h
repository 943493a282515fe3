/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQL_SESSION_H
#define DB_SQL_SESSION_H

#include <stdbool.h>

/*
 * What a connection's holder may have left in its session: settings, locks, temporary tables and
 * the like. Asking the server would cost every holder a round trip, so the statements' texts
 * decide. A statement counts as a change unless it is known to be none.
 */

struct skein_db;

/* In ascending order of what it takes to undo the change. */
enum db_change {
    DB_CHANGE_NONE,
    DB_CHANGE_RESETTABLE,
    DB_CHANGE_LASTING, /* only a new connection is clean again */
};

/* db_session_change - the greatest change that the statements of @sql may make. */
enum db_change db_session_change(struct skein_db *db, const char *sql);

/* db_statement_change - the same for the one statement from the token @at to @end. */
enum db_change db_statement_change(struct skein_db *db, const char *at, const char *end);

/* db_session_note - record that a statement with @change is about to be sent. */
void db_session_note(struct skein_db *db, enum db_change change);

#endif
