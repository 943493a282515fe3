/* SPDX-License-Identifier: Apache-2.0 */
/* Calls that take a connection from a pool, use it once and return it. */
#include <stdio.h>

#include "base/callback.h"
#include "core/owner.h"
#include "db/sql/pool.h"
#include "net/pool/pool_internal.h"

int64_t
db_run_request(struct skein_db *db, const struct db_request *request, uint64_t deadline_ns)
{
    if (!request->on_row)
        return skein_db_exec(db, request->sql, request->params, request->param_count, deadline_ns);
    struct skein_db_row row;
    int64_t row_count = 0;
    int rc = skein_db_query(db, request->sql, request->params, request->param_count, deadline_ns);
    for (; rc >= 0 && (rc = skein_db_next(db, &row, deadline_ns)) > 0; row_count++)
        request->on_row(request->arg, db);
    return rc < 0 ? rc : row_count;
}

int64_t
db_pool_run_request(struct skein_db_pool *pool, const struct db_request *request,
                    struct skein_db_error *out_error, uint64_t deadline_ns)
{
    OWNER_CHECK(pool->pool->shard);
    int64_t rc;
    if (pool->sharing &&
        pool->driver->share_run(pool->sharing, request, &rc, out_error, deadline_ns))
        return rc;
    struct skein_db *db;
    rc = skein_db_acquire(pool, &db, out_error, deadline_ns);
    if (rc < 0)
        return rc;
    db->is_last = true;
    rc = db_run_request(db, request, deadline_ns);
    if (rc < 0 && out_error)
        *out_error = *skein_db_last_error(db);
    skein_db_release(db);
    return rc;
}

struct receiver {
    skein_db_row_fn *on_row;
    void *arg;
};

static void
pass_row(void *arg, const struct skein_db *db)
{
    const struct receiver *receiver = arg;
    const struct skein_db_row row = {db->column_count, db->values, db->names};
    CALLBACK(receiver->on_row(receiver->arg, 0, &row));
}

int64_t
skein_db_pool_query(struct skein_db_pool *pool, const char *sql,
                    const struct skein_db_value *params, size_t param_count,
                    skein_db_row_fn *on_row, void *arg, struct skein_db_error *out_error,
                    uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    struct receiver receiver = {on_row, arg};
    const struct db_request request = {sql, params, param_count, on_row ? pass_row : NULL,
                                       &receiver};
    return db_pool_run_request(pool, &request, out_error, deadline_ns);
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
