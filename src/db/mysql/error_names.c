/* SPDX-License-Identifier: Apache-2.0 */
/* Extracts the table, column and constraint of an error from the server's English message, because
 * the protocol has no fields for them. A message may also quote a value, but never after the name
 * that is extracted. */
#include <mysqld_error.h>

#include "db/mysql/internal.h"

enum { MYSQL_CHECK_VIOLATED = 3819 };

void
db_mysql_set_names(struct skein_db_error *error, bool is_oracle, unsigned number, const char *text)
{
    struct db_name table = {0}, column = {0}, constraint = {0};
    const char *dot;
    switch (number) {
    case ER_DUP_ENTRY:
        constraint = db_name_between(text, " for key '", "'");
        /* Oracle's MySQL writes table.key. */
        dot = is_oracle && constraint.data ? memchr(constraint.data, '.', constraint.bytes) : NULL;
        if (dot) {
            table = (struct db_name){constraint.data, (size_t)(dot - constraint.data)};
            constraint = (struct db_name){dot + 1, constraint.bytes - table.bytes - 1};
        }
        break;
    case ER_ROW_IS_REFERENCED_2:
    case ER_NO_REFERENCED_ROW_2:
        table = db_name_between(text, "`.`", "`, CONSTRAINT");
        column = db_name_between(text, "FOREIGN KEY (`", "`");
        constraint = db_name_between(text, "CONSTRAINT `", "`");
        break;
    case ER_CONSTRAINT_FAILED:
        table = db_name_between(text, "`.`", "`");
        constraint = db_name_between(text, "CONSTRAINT `", "`");
        break;
    case MYSQL_CHECK_VIOLATED:
        constraint = db_name_between(text, "constraint '", "'");
        break;
    case ER_BAD_NULL_ERROR:
        column = db_name_between(text, "Column '", "'");
        break;
    case ER_NO_DEFAULT_FOR_FIELD:
        column = db_name_between(text, "Field '", "'");
        break;
    case ER_DATA_TOO_LONG:
    case ER_WARN_DATA_OUT_OF_RANGE:
        column = db_name_between(text, "column '", "'");
        break;
    default:
        return;
    }
    db_error_set_names(error, table, column, constraint);
}
