/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps SQLite from rounding an integer above INT64_MAX. Such a parameter is bound as text, which a
 * numeric column silently turns into a float. SQLite does not tell in advance where a parameter
 * goes, so a hook looks at the rows that the statement writes, and another prevents their commit.
 */
#define SQLITE_ENABLE_PREUPDATE_HOOK
#include <math.h>
#include <sqlite3.h>
#include <stdio.h>

#include "db/number.h"
#include "db/sqlite/internal.h"

/* SQLite's conversion of digits may differ from the C library's in the last bits. */
#define TOLERANCE 1e-15

struct watched {
    double rounded;
    size_t number;
    char digits[DB_NUMBER_BYTES];
};

#ifdef HAVE_SQLITE_PREUPDATE
static bool
is_rounded(sqlite3_value *value, const struct watched *param)
{
    return sqlite3_value_type(value) == SQLITE_FLOAT &&
           fabs(sqlite3_value_double(value) / param->rounded - 1) < TOLERANCE;
}

/* **Returns** the column that gets @param as a float, or -1 if none does or another keeps it. */
static int
find_rounding(sqlite3 *conn, int operation, const struct watched *param)
{
    int found = -1;
    for (int i = 0; i < sqlite3_preupdate_count(conn); i++) {
        sqlite3_value *value, *old;
        if (sqlite3_preupdate_new(conn, i, &value) != SQLITE_OK)
            continue;
        if (sqlite3_value_type(value) == SQLITE_TEXT &&
            (size_t)sqlite3_value_bytes(value) == strlen(param->digits) &&
            memcmp(sqlite3_value_blob(value), param->digits, strlen(param->digits)) == 0)
            return -1;
        if (!is_rounded(value, param))
            continue;
        if (operation == SQLITE_INSERT || sqlite3_preupdate_old(conn, i, &old) != SQLITE_OK ||
            !is_rounded(old, param))
            found = i;
    }
    return found;
}

static void
on_write(void *arg, sqlite3 *conn, int operation, const char *schema, const char *table,
         sqlite3_int64 old_id, sqlite3_int64 new_id)
{
    struct sqlite_rounding *rounding = arg;
    const struct watched *params = (const void *)rounding->watched.data;
    size_t count = operation == SQLITE_DELETE ? 0 : rounding->watched.count / sizeof(*params);
    for (size_t i = 0; i < count && !rounding->param_number; i++) {
        rounding->column_index = find_rounding(conn, operation, &params[i]);
        if (rounding->column_index >= 0) {
            rounding->param_number = params[i].number;
            snprintf(rounding->table, sizeof(rounding->table), "%s", table);
        }
    }
}
#endif

static int
forbids_commit(void *rounding)
{
    return ((struct sqlite_rounding *)rounding)->param_number != 0;
}

static void
set_hooks(sqlite3 *conn, struct sqlite_rounding *rounding)
{
#ifdef HAVE_SQLITE_PREUPDATE
    sqlite3_preupdate_hook(conn, rounding ? on_write : NULL, rounding);
#endif
    sqlite3_commit_hook(conn, rounding ? forbids_commit : NULL, rounding);
}

void
db_sqlite_rounding_watch(struct sqlite_rounding *rounding, sqlite3 *conn,
                         const struct skein_db_value *params, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        uint64_t large = db_value_large_uint(&params[i]);
        if (large == 0)
            continue;
        struct watched param = {.rounded = (double)large, .number = i + 1};
        memcpy(param.digits, params[i].data, params[i].bytes);
        wire_put_raw(&rounding->watched, &param, sizeof(param));
        set_hooks(conn, rounding);
    }
}

void
db_sqlite_rounding_name(struct sqlite_rounding *rounding, sqlite3 *conn)
{
    char sql[2 * sizeof(rounding->table) + 32];
    sqlite3_stmt *stmt = NULL;
    sqlite3_snprintf(sizeof(sql), sql, "SELECT * FROM \"%w\"", rounding->table);
    const char *name = NULL;
    if (sqlite3_prepare_v2(conn, sql, -1, &stmt, NULL) == SQLITE_OK)
        name = sqlite3_column_name(stmt, rounding->column_index);
    snprintf(rounding->column, sizeof(rounding->column), "%s", name ? name : "");
    sqlite3_finalize(stmt);
}

int
db_sqlite_rounding_end(struct sqlite_rounding *rounding, sqlite3 *conn, struct skein_db *db, int rc)
{
    if (rounding->watched.count == 0)
        return rc;
    if (rounding->param_number) {
        rc = db_fail(db, -SKEIN_EREFUSED,
                     "parameter $%zu is above 2^63 - 1, so SQLite would round it in %s.%s; declare "
                     "that column as TEXT",
                     rounding->param_number, rounding->table, rounding->column);
        db->error.server_code = SQLITE_CONSTRAINT;
        db_error_set_names(&db->error, (struct db_name){rounding->table, strlen(rounding->table)},
                           (struct db_name){rounding->column, strlen(rounding->column)},
                           (struct db_name){0});
    }
    set_hooks(conn, NULL);
    wire_writer_deinit(&rounding->watched);
    rounding->param_number = 0;
    return rc;
}
