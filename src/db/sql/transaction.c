/* SPDX-License-Identifier: Apache-2.0 */
/* Transactions and savepoints. */
#include <stdio.h>

#include "core/owner.h"
#include "db/sql/driver.h"
#include "skein/shard.h"

/* How long cleanup reads the rest of a result before it cancels the query. */
#define DRAIN_NS UINT64_C(50000000)

static int
savepoint_command(struct skein_db *db, const char *command, unsigned level)
{
    char sql[64];
    snprintf(sql, sizeof(sql), "%s skein_%u", command, level);
    return db->driver->script(db, sql);
}

/* Runs @sql, also in a cancelled fiber, and gives the connection up if that fails. */
static void
clean_up_with(struct skein_db *db, const char *operation, const char *sql)
{
    struct skein_db_error before = db->error;
    skein_shield(true);
    db_resume(db, skein_deadline_in(db->options.cleanup_ns));
    if (operation)
        db_span_begin(db, operation, NULL);
    if (db->driver->script(db, sql) < 0)
        db_break(db);
    db_leave(db, 0);
    skein_shield(false);
    db->error = before;
}

/* The clause is sent only where it is needed, because proxies recognize the plain statements. */
void
db_end_chain(struct skein_db *db)
{
    if (db->driver->kind == SKEIN_DB_MYSQL && !db->broken && db->driver->in_transaction(db))
        clean_up_with(db, NULL, "ROLLBACK AND NO CHAIN");
}

/* A failed BEGIN or COMMIT may leave the server inside the transaction. */
static void
abort_on_server(struct skein_db *db)
{
    if (db->broken || !db->driver->in_transaction(db))
        return;
    clean_up_with(db, "ROLLBACK", "ROLLBACK");
    db_end_chain(db);
    if (!db->broken && db->driver->in_transaction(db))
        db_break(db);
}

int
skein_db_begin(struct skein_db *db, uint32_t flags, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    if (flags >= BASE_COUNT_OF(db->driver->begin_sql) || (flags && db->depth > 0))
        return db_fail(db, -SKEIN_EINVALID, "unknown flags, or flags for a savepoint");
    int rc = db_enter(db, "BEGIN", NULL, deadline_ns);
    if (rc < 0)
        return rc;
    if (db->depth > 0) {
        rc = db_leave(db, savepoint_command(db, "SAVEPOINT", db->depth));
    } else if (db->driver->in_transaction(db)) {
        return db_leave(db, db_fail(db, -SKEIN_EINVALID,
                                    "a transaction that was begun with plain SQL is open"));
    } else {
        rc = db_leave(db, db->driver->script(db, db->driver->begin_sql[flags]));
        db->read_only = rc == 0 && (flags & SKEIN_DB_READ_ONLY);
        if (rc < 0)
            abort_on_server(db);
    }
    db->depth += rc == 0;
    return rc;
}

int
skein_db_commit(struct skein_db *db, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    if (db->depth == 0)
        return db_fail(db, -SKEIN_EINVALID, "there is no transaction to commit");
    int rc = db_enter(db, "COMMIT", NULL, deadline_ns);
    if (rc == 0 && db->depth > 1) {
        rc = db_leave(db, savepoint_command(db, "RELEASE SAVEPOINT", db->depth - 1));
    } else if (rc == 0) {
        db->exposed = !db->read_only;
        rc = db->driver->script(db, "COMMIT");
        if (rc == 0)
            rc = db_confirm(db);
        else
            db->exposed = db->exposed && db->broken;
        rc = db_leave(db, rc);
    }
    if (rc < 0) {
        skein_db_rollback(db);
        return rc;
    }
    db->depth--;
    db->read_only = db->read_only && db->depth > 0;
    if (db->depth == 0)
        db_end_chain(db);
    return 0;
}

static void
end_query(struct skein_db *db)
{
    struct skein_db_error before = db->error;
    skein_shield(true);
    (void)!skein_db_finish(db, skein_deadline_in(DRAIN_NS));
    skein_shield(false);
    db->error = before;
}

/* **Returns** whether the outer level can go on. */
static bool
roll_back_savepoint(struct skein_db *db)
{
    if (db->broken || !db->driver->in_transaction(db))
        return false;
    struct skein_db_error before = db->error;
    skein_shield(true);
    db_resume(db, skein_deadline_in(db->options.cleanup_ns));
    db_span_begin(db, "ROLLBACK", NULL);
    int rc = savepoint_command(db, "ROLLBACK TO SAVEPOINT", db->depth);
    if (rc == 0)
        rc = savepoint_command(db, "RELEASE SAVEPOINT", db->depth);
    /* The first failure says more than that the savepoint went with it. But a conflict or a lost
     * connection is the reason why the outer level cannot go on, and it allows a retry. */
    bool supersedes = (rc == -SKEIN_EBUSY || rc == -SKEIN_ECLOSED) && !db->partial;
    db_leave(db, db->failed && !supersedes ? 0 : rc);
    skein_shield(false);
    db->error = before;
    return rc == 0;
}

void
skein_db_rollback(struct skein_db *db)
{
    OBJECT_CHECK(db);
    OWNER_CHECK(db->stream.shard);
    if (db->depth == 0)
        return;
    if (db->running)
        end_query(db);
    if (--db->depth == 0) {
        db->failed = db->read_only = false;
        abort_on_server(db);
    } else if (roll_back_savepoint(db)) {
        db->failed = false;
    }
}

unsigned
skein_db_depth(const struct skein_db *db)
{
    OBJECT_CHECK(db);
    return db->depth;
}

bool
db_reset(struct skein_db *db)
{
    if (db->running)
        end_query(db);
    db->counts->abandoned_count += db->depth > 0 || (!db->broken && db->driver->in_transaction(db));
    db->depth = 0;
    db->failed = db->read_only = false;
    abort_on_server(db);
    return !db->broken;
}
