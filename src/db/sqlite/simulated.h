/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQLITE_SIMULATED_H
#define DB_SQLITE_SIMULATED_H

#include <sqlite3.h>

/* sqlite_simulated_open - sqlite3_open_v2 on the disk of the running simulated machine. A crash of
 * the machine closes the connection, until forget_crash of core/stand_in.h is called for it. */
int sqlite_simulated_open(const char *uri, sqlite3 **out_conn, int flags);

#endif
