/* SPDX-License-Identifier: Apache-2.0 */
/* Parses the table, column and constraint out of a message such as "UNIQUE constraint failed:
 * users.email", because SQLite reports them nowhere else. These messages never contain the rejected
 * values. */
#include "db/sqlite/internal.h"

#include <sqlite3.h>

#include "db/sql/driver.h"

void
db_sqlite_set_names(struct skein_db_error *error, const char *message)
{
    static const char lead[] = "constraint failed: ";
    const char *subject = strstr(message, lead);
    int status = error->server_code;
    bool is_unique = error->code == -SKEIN_EEXIST;
    if (!subject ||
        (!is_unique && status != SQLITE_CONSTRAINT_NOTNULL && status != SQLITE_CONSTRAINT_CHECK))
        return;
    subject += strlen(lead);
    struct db_name table = {0}, column = {0}, constraint = {subject, strlen(subject)};
    const char *dot = strchr(subject, '.');
    if (is_unique && strncmp(subject, "index '", 7) == 0) {
        constraint = db_name_between(subject, "index '", "'");
    } else if (status != SQLITE_CONSTRAINT_CHECK && dot) {
        table = (struct db_name){subject, (size_t)(dot - subject)};
        if (!strchr(dot, ','))
            column = (struct db_name){dot + 1, strlen(dot + 1)};
        if (!is_unique)
            constraint = (struct db_name){0};
    }
    db_error_set_names(error, table, column, constraint);
}
