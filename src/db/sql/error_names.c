/* SPDX-License-Identifier: Apache-2.0 */
/* The names of the table, column and constraint in a struct skein_db_error. */
#include <stdio.h>

#include "base/usage.h"
#include "core/rejection.h"
#include "db/sql/driver.h"
#include "obs/log_fields.h"

struct db_name
db_name_between(const char *text, const char *before, const char *after)
{
    const char *begin = NULL;
    for (const char *at = text; (at = strstr(at, before)); at++)
        begin = at + strlen(before);
    const char *end = begin ? strstr(begin, after) : NULL;
    return end ? (struct db_name){begin, (size_t)(end - begin)} : (struct db_name){0};
}

static void
copy_name(char out_name[SKEIN_DB_NAME_BYTES], struct db_name name)
{
    size_t bytes = name.bytes < SKEIN_DB_NAME_BYTES ? name.bytes : SKEIN_DB_NAME_BYTES - 1;
    if (bytes > 0)
        memcpy(out_name, name.data, bytes);
    out_name[bytes] = 0;
}

void
db_error_set_names(struct skein_db_error *error, struct db_name table, struct db_name column,
                   struct db_name constraint)
{
    copy_name(error->table, table);
    copy_name(error->column, column);
    copy_name(error->constraint, constraint);
}

const char *
skein_db_error_table(const struct skein_db_error *error)
{
    USAGE_NOT_NULL(error);
    return error->table;
}

const char *
skein_db_error_column(const struct skein_db_error *error)
{
    USAGE_NOT_NULL(error);
    return error->column;
}

const char *
skein_db_error_constraint(const struct skein_db_error *error)
{
    USAGE_NOT_NULL(error);
    return error->constraint;
}

void
db_error_format_fields(const struct skein_db_error *error, char *out_fields)
{
    struct log_text fields = {0};
    bool has_state = strspn(error->state, "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ") == 5;
    log_put_fields(&fields, has_state ? "sqlstate=%s" : "sqlstate=\"%.0s\"", error->state);
    if (error->server_code)
        log_put_fields(&fields, " server_code=%d", error->server_code);
    log_put_fields(&fields, " table=\"%s\" column=\"%s\" constraint=\"%s\"", error->table,
                   error->column, error->constraint);
    snprintf(out_fields, REJECTION_BYTES, "%.*s", REJECTION_BYTES - 1, fields.text);
}
