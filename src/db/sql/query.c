/* SPDX-License-Identifier: Apache-2.0 */
/* Statements, rows and batches. */
#include <errno.h>

#include "base/callback.h"
#include "base/surplus.h"
#include "core/owner.h"
#include "db/sql/driver.h"
#include "skein/shard.h"

int
db_check_params(struct skein_db *db, const struct db_statement *statement,
                const struct skein_db_value *params, size_t count)
{
    if (count != statement->param_count)
        return db_fail(db, -SKEIN_EINVALID, "the statement has %zu parameters, but %zu were given",
                       statement->param_count, count);
    for (size_t i = 0; i < count; i++) {
        bool has_bytes = params[i].type == SKEIN_DB_TEXT || params[i].type == SKEIN_DB_BLOB;
        if (params[i].type > SKEIN_DB_BLOB || (has_bytes && params[i].bytes && !params[i].data))
            return db_fail(db, -SKEIN_EINVALID, "parameter $%zu is not initialized", i + 1);
        if (has_bytes && params[i].bytes > 1000000000)
            return db_fail(db, -SKEIN_EINVALID, "parameter $%zu is larger than 1 GB", i + 1);
    }
    return 0;
}

/* Records, before @statement is sent, whether a failure could leave changes committed. `exposed` is
 * set outside skein_db_begin, where the server commits by itself. `partial` is set if the statement
 * may commit something and then still fail. The caller's own COMMIT outside skein_db_begin is not
 * partial, because it succeeds or fails as a whole. */
static void
expose(struct skein_db *db, const struct db_statement *statement)
{
    bool inside = db->depth > 0 || db->driver->in_transaction(db);
    db->exposed = db->depth == 0;
    db->has_values |= statement->param_count > 0;
    if (statement->may_commit[inside])
        db->partial = db->depth > 0 || !db_text_begins(db, statement->sql, "COMMIT END");
}

/* Clears `exposed` if the server itself has reported the failure @rc. The statement then had no
 * effect, unless `partial` is set. **Returns** @rc. */
static int
note_verdict(struct skein_db *db, int rc)
{
    if (rc < 0 && !db->broken && (db->error.state[0] || db->error.server_code) && db->error.code)
        db->exposed = false;
    return rc;
}

/* Fails if the statement ended our transaction, as a plain COMMIT or DDL on MySQL does. Later
 * statements would otherwise be committed one by one. */
static int
check_success(struct skein_db *db)
{
    if (db->depth == 0 || db->driver->in_transaction(db))
        return db_confirm(db);
    return db_fail(
        db, -SKEIN_EINVALID,
        "the statement ended the transaction that skein_db_begin had begun, and may have "
        "committed it; use skein_db_commit, and on MySQL keep DDL out of transactions");
}

static int
fetch(struct skein_db *db)
{
    int rc = db->driver->fetch(db);
    if (rc > 0)
        db->row_count++;
    else
        db->running = NULL;
    return rc == 0 ? check_success(db) : note_verdict(db, rc);
}

/* **Returns** the error for a statement that the server has completed, but whose rows the caller
 * did not get because of @cause. That is @cause if nothing stays changed: @sql only reads, or its
 * transaction of skein_db_begin now fails. Otherwise it is -SKEIN_EUNKNOWN. */
static int
lose_rows(struct skein_db *db, const char *sql, int cause)
{
    if (db->depth > 0 || db_text_is_query(db, sql))
        return cause;
    return db_fail(db, -SKEIN_EUNKNOWN, "the statement %s, but its rows were lost: %s",
                   db->driver->in_transaction(db) ? "has run in the open transaction"
                                                  : "has ended, and any change is committed",
                   skein_error_text(cause));
}

/* Fetches the next row. After a timeout or cancellation, the remaining rows are dropped, so the
 * call fails even if the statement succeeds. If there are no rows to drop, and the statement
 * completes before the cancellation takes effect, the call succeeds. */
static int
next_row(struct skein_db *db)
{
    const struct db_statement *statement = db->running;
    if (db->row_count % DB_ROWS_PER_TURN == DB_ROWS_PER_TURN - 1) {
        skein_yield();
        int due = db_due(db);
        if (due < 0) {
            db_interrupt(db, due);
            if (db->driver->cancel && db->driver->cancel(db) < 0)
                db_break(db);
        }
    }
    int rc = fetch(db);
    if (!db->interruption || rc <= 0)
        return rc;
    while ((rc = fetch(db)) > 0)
        if (db->row_count % DB_ROWS_PER_TURN == 0)
            skein_yield();
    return rc < 0 ? rc : lose_rows(db, statement->sql, db->interruption);
}

/* Starts a statement and fetches its first row. **Returns** like next_row. */
static int
start_once(struct skein_db *db, const char *sql, const struct skein_db_value *params, size_t count)
{
    struct db_statement *statement;
    int rc = db_find_statement(db, sql, &statement);
    if (rc == 0)
        rc = db_check_params(db, statement, params, count);
    if (rc < 0)
        return rc;
    db->counts->statement_count++;
    db->row_count = 0;
    db->changed_count = 0;
    expose(db, statement);
    db->running = statement;
    rc = db->driver->start(db, statement, params);
    if (rc == 0)
        return next_row(db);
    db->running = NULL;
    return note_verdict(db, rc);
}

/* Empties the statement cache if the statement failed because it was stale, as after a schema
 * change. **Returns** whether to run it again, which is done only outside a transaction. */
static bool
recover_from_stale(struct skein_db *db, bool was_in_transaction)
{
    if (!db->stale)
        return false;
    db_forget_statements(db);
    if (was_in_transaction || db->interruption)
        return false;
    db->stale = false;
    db->error.code = 0;
    return true;
}

static int
start(struct skein_db *db, const char *sql, const struct skein_db_value *params, size_t count)
{
    bool in_transaction = db->driver->in_transaction(db);
    int rc = start_once(db, sql, params, count);
    if (rc < 0 && recover_from_stale(db, in_transaction))
        rc = start_once(db, sql, params, count);
    return rc;
}

static struct skein_db_row
current_row(const struct skein_db *db)
{
    return (struct skein_db_row){db->column_count, db->values, db->names};
}

static int64_t
affected_count(const struct skein_db *db)
{
    return db->row_count ? (int64_t)db->row_count : db->changed_count;
}

int64_t
skein_db_exec(struct skein_db *db, const char *sql, const struct skein_db_value *params,
              size_t param_count, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    int rc = db_enter(db, NULL, sql, deadline_ns);
    if (rc < 0)
        return rc;
    for (rc = start(db, sql, params, param_count); rc > 0;)
        rc = next_row(db);
    rc = db_leave(db, rc);
    return rc < 0 ? rc : affected_count(db);
}

/* Copies the current row into one block, since the next fetch reuses the driver's buffers. */
static int
keep_row(struct skein_db *db, struct skein_db_row *out_row)
{
    size_t count = db->column_count;
    size_t bytes = count * (sizeof(struct skein_db_value) + sizeof(char *));
    surplus_give(db->kept, db->kept_bytes);
    surplus_give(db->detached, SIZE_MAX);
    db->detached = db->driver->detach_row ? db->driver->detach_row(db) : NULL;
    for (size_t i = 0; i < count; i++)
        bytes += strlen(db->names[i]) + 1 + (db->detached ? 0 : db_value_bytes(&db->values[i]));
    char *block = db->kept = mem_try_alloc(db->kept_bytes = bytes);
    if (!block)
        return -SKEIN_ENOMEM;
    struct skein_db_value *values = (void *)block;
    const char **names = (void *)(values + count);
    char *at = (char *)(names + count);
    for (size_t i = 0; i < count; i++) {
        names[i] = at;
        at = stpcpy(at, db->names[i]) + 1;
        values[i] = db->values[i];
        if (values[i].data && !db->detached) {
            values[i].data = memcpy(at, values[i].data, db_value_bytes(&values[i]));
            at += db_value_bytes(&values[i]);
        }
    }
    *out_row = (struct skein_db_row){count, values, names};
    return 1;
}

int
skein_db_get(struct skein_db *db, const char *sql, const struct skein_db_value *params,
             size_t param_count, struct skein_db_row *out_row, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    int rc = db_enter(db, NULL, sql, deadline_ns);
    if (rc < 0)
        return rc;
    rc = start(db, sql, params, param_count);
    int found = rc > 0 ? keep_row(db, out_row) : 0;
    while (rc > 0)
        rc = next_row(db);
    return db_leave(db, rc < 0 ? rc : found);
}

int
skein_db_query(struct skein_db *db, const char *sql, const struct skein_db_value *params,
               size_t param_count, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    int rc = db_enter(db, NULL, sql, deadline_ns);
    if (rc < 0)
        return rc;
    rc = start(db, sql, params, param_count);
    db->row_pending = rc > 0;
    return db_leave(db, rc < 0 ? rc : 0);
}

int
skein_db_next(struct skein_db *db, struct skein_db_row *out_row, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    OWNER_CHECK(db->stream.shard);
    if (!db->running)
        return 0;
    db_resume(db, db_limit(db, deadline_ns));
    int rc = db->row_pending ? 1 : next_row(db);
    db->row_pending = false;
    if (rc > 0)
        *out_row = current_row(db);
    return db_leave(db, rc);
}

int
skein_db_finish(struct skein_db *db, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    struct skein_db_row row;
    int rc;
    while ((rc = skein_db_next(db, &row, deadline_ns)) > 0)
        continue;
    return rc;
}

int
skein_db_prepare(struct skein_db *db, const char *sql, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    struct db_statement *statement;
    int rc = db_enter(db, "PREPARE", sql, deadline_ns);
    if (rc < 0)
        return rc;
    rc = db_find_statement(db, sql, &statement);
    return db_leave(db, rc < 0 ? rc : (int)statement->param_count);
}

int
skein_db_script(struct skein_db *db, const char *sql, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    int rc = db_enter(db, NULL, sql, deadline_ns);
    if (rc < 0)
        return rc;
    db->counts->statement_count++;
    db->exposed = db->depth == 0;
    db->partial = db->partial || (db->depth > 0 && db_text_may_commit(db, sql, true));
    rc = db->driver->script(db, sql);
    return db_leave(db, rc < 0 ? rc : check_success(db));
}

/* ---- COPY ---- */

static int
check_copy(struct skein_db *db, const struct db_copy *copy)
{
    if (!db_text_begins(db, copy->sql, "COPY") ||
        !db_text_has(db, copy->sql, copy->source ? "STDIN" : "STDOUT") ||
        *db_text_skip(db, db_text_end(db, copy->sql)))
        return db_fail(db, -SKEIN_EINVALID, "this call takes one statement, COPY ... %s",
                       copy->source ? "FROM STDIN" : "TO STDOUT");
    return 0;
}

static int64_t
run_copy(struct skein_db *db, const struct db_copy *copy, uint64_t deadline_ns)
{
    int rc = db_enter(db, NULL, copy->sql, deadline_ns);
    if (rc < 0)
        return rc;
    if (!db->driver->copy)
        return db_leave(db,
                        db_fail(db, -EOPNOTSUPP, "only PostgreSQL has COPY; use skein_db_batch"));
    rc = check_copy(db, copy);
    if (rc == 0) {
        db->counts->statement_count++;
        db->exposed = db->depth == 0;
        db->has_values = true;
        rc = note_verdict(db, db->driver->copy(db, copy));
    }
    if (rc < 0 && copy->sink && db->interruption && db->exposed && !db->broken)
        rc = lose_rows(db, copy->sql, rc);
    rc = db_leave(db, rc < 0 ? rc : check_success(db));
    return rc < 0 ? rc : db->changed_count;
}

int64_t
skein_db_copy_in(struct skein_db *db, const char *sql, skein_db_source_fn *source, void *arg,
                 uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    USAGE_REQUIRE(source != NULL, "the source is NULL; pass a function");
    return run_copy(db, &(struct db_copy){sql, .source = source, .arg = arg}, deadline_ns);
}

int64_t
skein_db_copy_out(struct skein_db *db, const char *sql, skein_db_sink_fn *sink, void *arg,
                  uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    USAGE_REQUIRE(sink != NULL, "the sink is NULL; pass a function");
    const struct db_copy copy = {sql, .sink = sink, .arg = arg};
    if (!db->driver->copy || db->depth > 0 || db->driver->in_transaction(db))
        return run_copy(db, &copy, deadline_ns);
    /* Use a transaction, or a DELETE ... RETURNING would commit before the sink stores its rows. */
    int rc = skein_db_begin(db, 0, deadline_ns);
    if (rc < 0)
        return rc;
    int64_t row_count = run_copy(db, &copy, deadline_ns);
    if (row_count < 0) {
        skein_db_rollback(db);
        return row_count;
    }
    rc = skein_db_commit(db, deadline_ns);
    return rc < 0 ? rc : row_count;
}

/* ---- batches ---- */

static int
prepare_steps(struct skein_db *db, const struct db_batch *batch, struct db_statement **statements)
{
    uint32_t distinct_count = 0;
    db->batch_number++;
    for (size_t i = 0; i < batch->count; i++) {
        const struct skein_db_step *step = &batch->steps[i];
        int rc = 0;
        if (i > 0 && step->sql == step[-1].sql)
            statements[i] = statements[i - 1];
        else
            rc = db_find_statement(db, step->sql, &statements[i]);
        if (rc == 0)
            rc = db_check_params(db, statements[i], step->params, step->param_count);
        if (rc < 0)
            return rc;
        db->has_values |= step->param_count > 0;
        distinct_count += statements[i]->batch_number != db->batch_number;
        statements[i]->batch_number = db->batch_number;
        /* Refuse a batch with more distinct statements than the cache holds, because the cache
         * would evict and free a statement that the batch still needs. */
        if (distinct_count > db->options.statement_count_max)
            return db_fail(db, -SKEIN_ETOOBIG,
                           "the batch has more than %u different statements; raise "
                           "statement_count_max",
                           db->options.statement_count_max);
    }
    return 0;
}

static int
run_step(struct skein_db *db, struct db_batch *batch)
{
    struct skein_db_step *step = &batch->steps[batch->index];
    int rc = start_once(db, step->sql, step->params, step->param_count);
    for (; rc > 0; rc = next_row(db)) {
        struct skein_db_row row = current_row(db);
        if (batch->on_row)
            CALLBACK(batch->on_row(batch->arg, batch->index, &row));
    }
    step->row_count = affected_count(db);
    batch->index++;
    return rc;
}

static int
run_steps(struct skein_db *db, struct db_batch *batch)
{
    size_t first = batch->index;
    db->exposed = db->depth == 0;
    int rc = note_verdict(db, db->driver->run_steps(db, batch));
    skein_assert(rc < 0 || batch->index > first || batch->single_end > first);
    db->counts->statement_count += batch->index - first + (rc < 0);
    return rc;
}

static int
run_prepared(struct skein_db *db, struct db_batch *batch, struct db_statement **statements)
{
    int rc = prepare_steps(db, batch, statements);
    if (rc < 0)
        return rc;
    if (db->driver->pipeline) {
        db->counts->statement_count += batch->count;
        for (size_t i = 0; i < batch->count; i++) {
            expose(db, statements[i]);
            db->partial = db->partial || statements[i]->may_commit[true];
        }
        rc = db->driver->pipeline(db, statements, batch->steps, batch->count, batch->on_row,
                                  batch->arg);
        return rc < 0 ? note_verdict(db, rc) : check_success(db);
    }
    while (batch->index < batch->count && rc == 0) {
        rc = db->interruption ? db->interruption : db_due(db);
        if (rc < 0)
            return rc;
        bool is_single = !db->driver->run_steps || batch->index < batch->single_end ||
                         !db->driver->in_transaction(db);
        rc = is_single ? run_step(db, batch) : run_steps(db, batch);
    }
    return rc;
}

static int
run_batch(struct skein_db *db, struct db_batch *batch, uint64_t deadline_ns)
{
    int rc = db_enter(db, "BATCH", batch->count > 0 ? batch->steps[0].sql : NULL, deadline_ns);
    if (rc < 0)
        return rc;
    struct db_statement **statements = mem_try_alloc(batch->count * sizeof(struct db_statement *));
    rc = statements ? run_prepared(db, batch, statements) : -SKEIN_ENOMEM;
    mem_free(statements);
    /* Drop the stale statements, but leave the retry to the caller, because on_row may already have
     * seen rows. */
    if (db->stale)
        db_forget_statements(db);
    return db_leave(db, rc);
}

int
skein_db_batch(struct skein_db *db, struct skein_db_step *steps, size_t count,
               skein_db_row_fn *on_row, void *arg, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    DB_CHECK_HELD(db);
    OWNER_CHECK(db->stream.shard);
    struct db_batch batch = {steps, count, on_row, arg};
    if (db->driver->pipeline || db->depth > 0 || db->driver->in_transaction(db))
        return run_batch(db, &batch, deadline_ns);
    int rc = skein_db_begin(db, 0, deadline_ns);
    if (rc < 0)
        return rc;
    rc = run_batch(db, &batch, deadline_ns);
    if (rc == 0)
        return skein_db_commit(db, deadline_ns);
    skein_db_rollback(db);
    return rc;
}
