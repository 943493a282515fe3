/* SPDX-License-Identifier: Apache-2.0 */
/* Calls that take a connection from a pool, use it once and return it. */
#include <stdio.h>

#include "base/usage.h"
#include "skein/core.h"
#include "skein/db.h"

int64_t
skein_db_pool_query(struct skein_db_pool *pool, const char *sql,
                    const struct skein_db_value *params, size_t param_count,
                    skein_db_row_fn *on_row, void *arg, struct skein_db_error *out_error,
                    uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    struct skein_db *db;
    int64_t rc = skein_db_acquire(pool, &db, out_error, deadline_ns);
    if (rc < 0)
        return rc;
    if (on_row) {
        struct skein_db_row row;
        int64_t row_count = 0;
        rc = skein_db_query(db, sql, params, param_count, deadline_ns);
        for (; rc >= 0 && (rc = skein_db_next(db, &row, deadline_ns)) > 0; row_count++)
            on_row(arg, 0, &row);
        if (rc == 0)
            rc = row_count;
    } else {
        rc = skein_db_exec(db, sql, params, param_count, deadline_ns);
    }
    if (rc < 0 && out_error)
        *out_error = *skein_db_last_error(db);
    skein_db_release(db);
    return rc;
}

int
skein_db_pool_migrate(struct skein_db_pool *pool, const char *directory,
                      char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    struct skein_db_error error;
    struct skein_db *db;
    int rc = skein_db_acquire(pool, &db, &error, deadline_ns);
    if (rc == 0) {
        rc = skein_db_migrate(db, directory, deadline_ns);
        error = *skein_db_last_error(db);
        skein_db_release(db);
    }
    if (rc < 0 && out_why)
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "cannot migrate the database: %.480s", error.text);
    return rc;
}

int
skein_db_pool_check(void *pool, char out_detail[256])
{
    struct skein_db_error error;
    int64_t rc = skein_db_pool_query(pool, "SELECT 1", NULL, 0, NULL, NULL, &error, SKEIN_NEVER);
    if (rc >= 0)
        return 0;
    snprintf(out_detail, 256, "%.255s", error.text);
    return (int)rc;
}
