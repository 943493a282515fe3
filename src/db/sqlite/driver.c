/* SPDX-License-Identifier: Apache-2.0 */
/* The SQLite driver. Each call into SQLite (run.c) copies a chunk of rows. */
#include <math.h>
#include <sqlite3.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/callback.h"
#include "base/surplus.h"
#include "core/io/work.h"
#include "core/stand_in.h"
#include "db/number.h"
#include "db/sql/driver.h"
#include "db/sqlite/connection.h"
#include "skein/file.h"
#include "skein/shard.h"

#define CHUNK_BYTES ((size_t)64 << 10)
#define CHUNK_BYTES_KEPT (4 * CHUNK_BYTES)
/* One instruction can take milliseconds, as when a function parses a large value. */
#define INSTRUCTIONS_PER_CHECK 32
/* Their time depends on a number, or on the product of their arguments' lengths. */
#define UNBOUNDED_FUNCTIONS                                                                   \
    "RANDOMBLOB ZEROBLOB PRINTF FORMAT LIKE GLOB MATCH INSTR REPLACE TRIM LTRIM RTRIM UNHEX " \
    "JSON_PATCH JSONB_PATCH"

/* Precedes the bytes of each value in a chunk. */
struct sqlite_cell {
    uint32_t type, bytes;
    union {
        int64_t integer;
        double real;
    };
};

/* Precedes the values of each row in the chunk of a run. */
struct sqlite_run_row {
    size_t step;
    sqlite3_stmt *stmt;
};

static struct sqlite *
sqlite_of(struct skein_db *db)
{
    return BASE_CONTAINER_OF(db, struct sqlite, base);
}

static struct sqlite_statement *
statement_of(struct db_statement *statement)
{
    return BASE_CONTAINER_OF(statement, struct sqlite_statement, base);
}

/* ---- callbacks and errors ---- */

/* SQLite may also call this after a statement has ended and committed. It would then report an
 * interruption, although it undoes nothing. */
static int
on_progress(void *arg)
{
    struct sqlite *lite = arg;
    db_sqlite_leave_shard_if_late();
    return atomic_load_explicit(&lite->stop, memory_order_relaxed) &&
           (!lite->stepping || sqlite3_stmt_busy(lite->stepping));
}

static int
on_busy(void *arg, int attempt_count)
{
    ((struct sqlite *)arg)->may_wait = true;
    return 0;
}

/* Whether @action changes what belongs to the connection instead of a database's file. Creating a
 * temporary object is among these, because it inserts into the temporary schema. */
static bool
alters_session(sqlite3 *conn, int action, const char *argument, const char *schema)
{
    if (action == SQLITE_PRAGMA)
        return argument != NULL;
    if (action != SQLITE_INSERT && action != SQLITE_UPDATE && action != SQLITE_DELETE)
        return action == SQLITE_ATTACH || action == SQLITE_DETACH;
    if (!schema || strcmp(schema, "main") == 0)
        return false;
    const char *file = sqlite3_db_filename(conn, schema);
    return !file || !*file;
}

/* SQLite calls this while it compiles, also for the triggers and views of a statement. */
static int
on_action(void *arg, int action, const char *first, const char *second, const char *schema,
          const char *trigger)
{
    struct sqlite *lite = arg;
    db_sqlite_leave_shard();
    lite->is_altered |= alters_session(lite->conn, action, second, schema);
    /* A URI may choose another VFS. There is no name here if it is computed. */
    if (action == SQLITE_ATTACH && (!first || strchr(first, '?')))
        lite->has_own_vfs = false;
    if (action == SQLITE_FUNCTION && db_text_is_among(second, UNBOUNDED_FUNCTIONS))
        lite->has_seen_unbounded = true;
    return SQLITE_OK;
}

static bool
in_transaction(struct skein_db *db)
{
    return !sqlite3_get_autocommit(sqlite_of(db)->conn);
}

static int
fail(struct sqlite *lite, int status)
{
    struct skein_db *db = &lite->base;
    if (status < 0)
        return status;
    int code = -SKEIN_EREFUSED, primary = status & 0xff;
    if (db->interruption && (primary == SQLITE_INTERRUPT || primary == SQLITE_BUSY))
        code = db->interruption;
    else if (primary == SQLITE_BUSY || primary == SQLITE_LOCKED)
        code = -SKEIN_EBUSY;
    else if (primary == SQLITE_NOMEM)
        code = -SKEIN_ENOMEM;
    else if (status == SQLITE_CONSTRAINT_UNIQUE || status == SQLITE_CONSTRAINT_PRIMARYKEY ||
             status == SQLITE_CONSTRAINT_ROWID)
        code = -SKEIN_EEXIST;
    bool own = sqlite3_extended_errcode(lite->conn) == status;
    const char *message = own ? sqlite3_errmsg(lite->conn) : sqlite3_errstr(status);
    db_fail_server(db, code, NULL, status, message);
    db_sqlite_set_names(&db->error, message);
    return code;
}

static int
secure_log(struct sqlite *lite)
{
    int status = db_sqlite_secure_log(lite->conn);
    lite->log = status == SQLITE_OK ? LOG_SECURE : LOG_DOUBTFUL;
    if (status == SQLITE_BUSY)
        lite->may_wait = true; /* a checkpoint ends without our help */
    return status;
}

static int
advance(struct sqlite *lite, sqlite3_stmt *stmt)
{
    lite->stepping = stmt;
    int status = sqlite3_step(stmt);
    lite->stepping = NULL;
    return status;
}

/* Like sqlite3_step. If a full disk kept the connection from securing the log when it was opened,
 * that is made up for before the first write. */
static int
step(struct sqlite *lite, sqlite3_stmt *stmt)
{
    bool is_early = lite->log == LOG_DOUBTFUL && !sqlite3_stmt_readonly(stmt);
    int status = is_early ? secure_log(lite) : SQLITE_OK;
    return status == SQLITE_OK ? advance(lite, stmt) : status;
}

/* ---- scripts ---- */

/* Whether @stmt would write in a read-only transaction. SQLite does not refuse that, but turns the
 * transaction into a write transaction. */
static bool
is_forbidden_write(const struct sqlite *lite, sqlite3_stmt *stmt)
{
    return lite->base.read_only && !sqlite3_stmt_readonly(stmt);
}

static int64_t
continue_script(void *arg)
{
    struct sqlite *lite = arg;
    while (lite->script_stmt || *lite->sql) {
        int status = SQLITE_OK;
        if (!lite->script_stmt) {
            const char *rest;
            status = on_progress(lite)
                         ? SQLITE_INTERRUPT
                         : sqlite3_prepare_v2(lite->conn, lite->sql, -1, &lite->script_stmt, &rest);
            if (status != SQLITE_OK)
                return status;
            lite->sql = rest;
            continue;
        }
        if (is_forbidden_write(lite, lite->script_stmt))
            return SQLITE_READONLY;
        while ((status = step(lite, lite->script_stmt)) == SQLITE_ROW)
            continue;
        if (status != SQLITE_DONE)
            return status;
        sqlite3_finalize(lite->script_stmt);
        lite->script_stmt = NULL;
    }
    return SQLITE_OK;
}

static int
script(struct skein_db *db, const char *sql)
{
    struct sqlite *lite = sqlite_of(db);
    lite->sql = sql;
    int status = db_sqlite_run(lite, continue_script);
    int rc = status == SQLITE_OK ? 0 : fail(lite, status);
    sqlite3_finalize(lite->script_stmt);
    lite->script_stmt = NULL;
    return rc;
}

/* ---- statements ---- */

/* **Returns** the caller's number for the parameter at SQLite's @index. They can differ, because
 * SQLite numbers names such as $2 in the order of their first appearance. It takes PostgreSQL's
 * cast in $2::text for a part of the name. */
static size_t
param_number(sqlite3_stmt *stmt, int index)
{
    const char *name = sqlite3_bind_parameter_name(stmt, index);
    int64_t number;
    if (name && name[0] == '$' && db_parse_int(name + 1, strcspn(name + 1, ":"), &number) &&
        number > 0)
        return (size_t)number;
    return (size_t)index;
}

/* **Returns** an SQLite code; SQLITE_DONE if a second statement follows. That statement is not
 * compiled, because compiling a PRAGMA already applies it. */
static int64_t
compile(void *arg)
{
    struct sqlite *lite = arg;
    struct sqlite_statement *statement = lite->statement;
    const char *rest;
    lite->has_seen_unbounded = false;
    int status = sqlite3_prepare_v3(lite->conn, statement->base.sql, -1, SQLITE_PREPARE_PERSISTENT,
                                    &statement->stmt, &rest);
    if (status != SQLITE_OK)
        return status;
    while (*(rest = db_text_skip(&lite->base, rest)) == ';')
        rest++;
    if (*rest)
        return SQLITE_DONE;
    statement->is_plain = db_text_begins(&lite->base, statement->base.sql,
                                         "SELECT INSERT UPDATE DELETE REPLACE WITH VALUES");
    statement->is_unbounded = lite->has_seen_unbounded;
    int count = sqlite3_bind_parameter_count(statement->stmt);
    statement->numbers = mem_try_alloc((size_t)count * sizeof(statement->numbers[0]));
    if (!statement->numbers)
        return SQLITE_NOMEM;
    for (int i = 0; i < count; i++) {
        statement->numbers[i] = param_number(statement->stmt, i + 1);
        if (statement->numbers[i] > statement->base.param_count)
            statement->base.param_count = statement->numbers[i];
    }
    return SQLITE_OK;
}

static int
prepare(struct skein_db *db, struct db_statement *base)
{
    struct sqlite *lite = sqlite_of(db);
    lite->statement = statement_of(base);
    int status = db_sqlite_run(lite, compile);
    if (status == SQLITE_DONE)
        return db_fail(db, -SKEIN_EREFUSED, "there are several statements; use skein_db_script");
    return status == SQLITE_OK ? 0 : fail(lite, status);
}

static void
unprepare(struct skein_db *db, struct db_statement *statement)
{
    sqlite3_finalize(statement_of(statement)->stmt);
    mem_free(statement_of(statement)->numbers);
}

static int
bind_value(sqlite3_stmt *stmt, int index, const struct skein_db_value *value,
           sqlite3_destructor_type lifetime)
{
    /* A NULL pointer would bind SQL's NULL instead of an empty value. */
    const char *data = value->bytes ? value->data : "";
    switch (value->type) {
    case SKEIN_DB_INT:
        return sqlite3_bind_int64(stmt, index, value->integer);
    case SKEIN_DB_REAL:
        return sqlite3_bind_double(stmt, index, value->real);
    case SKEIN_DB_TEXT:
        return sqlite3_bind_text64(stmt, index, data, value->bytes, lifetime, SQLITE_UTF8);
    case SKEIN_DB_BLOB:
        return sqlite3_bind_blob64(stmt, index, data, value->bytes, lifetime);
    default:
        return sqlite3_bind_null(stmt, index);
    }
}

static int
start(struct skein_db *db, struct db_statement *base, const struct skein_db_value *params)
{
    struct sqlite *lite = sqlite_of(db);
    sqlite3_stmt *stmt = statement_of(base)->stmt;
    if (is_forbidden_write(lite, stmt))
        return fail(lite, SQLITE_READONLY);
    size_t param_bytes = 0;
    for (int i = 1, count = sqlite3_bind_parameter_count(stmt); i <= count; i++) {
        const struct skein_db_value *value = &params[statement_of(base)->numbers[i - 1] - 1];
        if (value->type == SKEIN_DB_REAL && isnan(value->real))
            return db_fail(db, -SKEIN_EINVALID,
                           "parameter $%td is NaN, which SQLite would turn into NULL; pass "
                           "skein_db_null() if that is meant",
                           value - params + 1);
        int status = bind_value(stmt, i, value, SQLITE_TRANSIENT);
        if (status != SQLITE_OK)
            return fail(lite, status);
        param_bytes += value->bytes;
    }
    /* A transaction of plain SQL goes on after a failure, so it would keep a refused row. */
    if (db->depth > 0 || !in_transaction(db))
        db_sqlite_rounding_watch(&lite->rounding, lite->conn, params, base->param_count);
    lite->statement = statement_of(base);
    lite->begins_on_shard = lite->statement->was_quick && param_bytes <= CHUNK_BYTES;
    lite->statement->was_quick = lite->statement->is_plain && !lite->statement->is_unbounded;
    lite->status = stmt ? SQLITE_ROW : SQLITE_DONE;
    lite->chunk.count = lite->chunk_read = 0;
    lite->total_changes_before = sqlite3_total_changes64(lite->conn);
    return 0;
}

static bool
copy_column(struct sqlite *lite, sqlite3_stmt *stmt, int i)
{
    sqlite3_value *column = sqlite3_column_value(stmt, i);
    int type = sqlite3_value_type(column);
    const void *data = NULL;
    size_t bytes = 0;
    if (type == SQLITE_TEXT || type == SQLITE_BLOB) {
        data = type == SQLITE_TEXT ? sqlite3_column_text(stmt, i) : sqlite3_column_blob(stmt, i);
        bytes = (size_t)sqlite3_value_bytes(column);
        if (!data && (bytes > 0 || sqlite3_errcode(lite->conn) == SQLITE_NOMEM))
            return false;
    }
    struct sqlite_cell cell = {.type = SKEIN_DB_NULL, .bytes = (uint32_t)bytes};
    if (type == SQLITE_INTEGER) {
        cell.type = SKEIN_DB_INT;
        cell.integer = sqlite3_value_int64(column);
    } else if (type == SQLITE_FLOAT) {
        cell.type = SKEIN_DB_REAL;
        cell.real = sqlite3_value_double(column);
    } else if (type != SQLITE_NULL) {
        cell.type = type == SQLITE_TEXT ? SKEIN_DB_TEXT : SKEIN_DB_BLOB;
    }
    uint8_t *at = wire_put_space(&lite->chunk, sizeof(cell) + bytes + 1);
    memcpy(at, &cell, sizeof(cell));
    if (bytes > 0)
        memcpy(at + sizeof(cell), data, bytes);
    at[sizeof(cell) + bytes] = 0;
    return true;
}

static int64_t
fill_chunk(void *arg)
{
    struct sqlite *lite = arg;
    sqlite3_stmt *stmt = lite->statement->stmt;
    int status = SQLITE_ROW;
    while (lite->chunk.count < CHUNK_BYTES && (status = step(lite, stmt)) == SQLITE_ROW) {
        size_t row_begin = lite->chunk.count;
        for (int i = 0, count = sqlite3_column_count(stmt); i < count; i++)
            if (!copy_column(lite, stmt, i)) {
                lite->chunk.count = row_begin;
                return SQLITE_NOMEM;
            }
    }
    /* Without a write-ahead log, a reader can block the commit that follows the rows of RETURNING.
     * SQLite has then rolled the statement back. */
    if ((status & 0xff) == SQLITE_BUSY)
        lite->chunk.count = 0;
    if (lite->rounding.param_number) {
        lite->chunk.count = 0;
        while (status == SQLITE_ROW)
            status = advance(lite, stmt);
        db_sqlite_rounding_name(&lite->rounding, lite->conn);
    }
    return status;
}

/* Abandons the statement. A reset would commit what an INSERT ... RETURNING has done so far, but a
 * step that is interrupted rolls it back. */
static int64_t
abandon(void *arg)
{
    struct sqlite *lite = arg;
    db_sqlite_ask_to_stop(lite);
    sqlite3_progress_handler(lite->conn, 1, on_progress, lite);
    int status = SQLITE_INTERRUPT;
    if (sqlite3_stmt_busy(lite->statement->stmt))
        while ((status = advance(lite, lite->statement->stmt)) == SQLITE_ROW)
            continue;
    sqlite3_progress_handler(lite->conn, INSTRUCTIONS_PER_CHECK, on_progress, lite);
    atomic_store_explicit(&lite->stop, false, memory_order_relaxed);
    return status;
}

static void
set_columns(struct sqlite *lite, sqlite3_stmt *stmt)
{
    db_set_columns(&lite->base, (size_t)sqlite3_column_count(stmt));
    for (int i = 0; i < sqlite3_column_count(stmt); i++) {
        const char *name = sqlite3_column_name(stmt, i);
        const char *type = sqlite3_column_decltype(stmt, i);
        bool is_time = type && db_text_is_among(type, "TIMESTAMP TIMESTAMPTZ DATETIME");
        lite->base.names[i] = name ? name : "";
        lite->base.forms[i] = is_time ? DB_FORM_TIME : DB_FORM_PLAIN;
    }
}

static void
empty_chunk(struct sqlite *lite)
{
    if (lite->chunk.capacity > CHUNK_BYTES_KEPT) {
        surplus_give(lite->chunk.data, lite->chunk.capacity);
        lite->chunk = (struct wire_writer){0};
    }
    lite->chunk.count = lite->chunk_read = 0;
}

static void
refill(struct sqlite *lite)
{
    sqlite3_stmt *stmt = lite->statement->stmt;
    empty_chunk(lite);
    /* Only the shard has a surplus, from which a large row gets memory without page faults. */
    size_t bytes = lite->statement->chunk_bytes;
    void *block = bytes > CHUNK_BYTES_KEPT && !stand_in ? surplus_take(bytes) : NULL;
    if (block) {
        wire_writer_deinit(&lite->chunk);
        lite->chunk = (struct wire_writer){block, 0, bytes};
    }
    lite->status = lite->base.interruption ? -1 : db_sqlite_run_chunk(lite, fill_chunk);
    if (lite->chunk.count > 0)
        lite->statement->chunk_bytes = lite->chunk.count;
    if (lite->status < 0 && !lite->base.interruption) { /* no helper thread could be started */
        abandon(lite);
        return;
    }
    /* Abandon a statement that is still running because a row could not be copied. A plain reset
     * would commit it. */
    if (lite->status == SQLITE_NOMEM && sqlite3_stmt_busy(stmt) && work_own(abandon, lite) < 0)
        abandon(lite);
    if (lite->status < 0)
        lite->status = sqlite3_stmt_busy(stmt) ? (int)work_own(abandon, lite) : SQLITE_INTERRUPT;
    /* The first step may have prepared the statement again, with other columns. */
    set_columns(lite, stmt);
}

/* Moves the chunk's next row to the connection's values. */
static void
take_row(struct sqlite *lite)
{
    for (size_t i = 0; i < lite->base.column_count; i++) {
        struct skein_db_value *value = &lite->base.values[i];
        const char *at = (const char *)lite->chunk.data + lite->chunk_read;
        struct sqlite_cell cell;
        memcpy(&cell, at, sizeof(cell));
        *value = (struct skein_db_value){.type = cell.type, .bytes = cell.bytes};
        if (cell.type == SKEIN_DB_INT)
            value->integer = cell.integer;
        else if (cell.type == SKEIN_DB_REAL)
            value->real = cell.real;
        else if (cell.type != SKEIN_DB_NULL)
            value->data = at + sizeof(cell);
        lite->chunk_read += sizeof(cell) + cell.bytes + 1;
    }
}

static int
fetch(struct skein_db *db)
{
    struct sqlite *lite = sqlite_of(db);
    if (lite->chunk_read == lite->chunk.count && lite->status == SQLITE_ROW)
        refill(lite);
    if (lite->chunk_read < lite->chunk.count) {
        take_row(lite);
        return 1;
    }
    empty_chunk(lite);
    int rc = lite->status == SQLITE_DONE ? 0 : fail(lite, lite->status);
    /* Use sqlite3_changes64 only if this statement has changed rows and is not DDL. That function
     * keeps its old value after a statement without changes, and also counts the internal writes of
     * DDL. */
    if (sqlite3_total_changes64(lite->conn) != lite->total_changes_before &&
        !db_text_begins(db, lite->statement->base.sql, "CREATE DROP ALTER"))
        db->changed_count = sqlite3_changes64(lite->conn);
    if (lite->statement->stmt) {
        sqlite3_reset(lite->statement->stmt);
        sqlite3_clear_bindings(lite->statement->stmt);
    }
    return db_sqlite_rounding_end(&lite->rounding, lite->conn, db, rc);
}

/* A row that has outgrown the chunk is its last. */
static void *
detach_row(struct skein_db *db)
{
    struct sqlite *lite = sqlite_of(db);
    void *block = lite->chunk.data;
    if (lite->chunk_read < lite->chunk.count || lite->chunk.count <= CHUNK_BYTES_KEPT)
        return NULL;
    lite->chunk = (struct wire_writer){0};
    lite->chunk_read = 0;
    return block;
}

/* ---- batches ---- */

/* Binds the batch's next step. **Returns** false if that step needs the checks of `start`. */
static bool
begin_step(struct sqlite *lite)
{
    struct sqlite_run *run = &lite->run;
    const struct skein_db_step *next = &run->batch->steps[run->batch->index];
    /* The batch has cached all of its statements, and SQLite's are never outdated. */
    if (!run->statement || next->sql != next[-1].sql)
        run->statement = statement_of(db_statement_lookup(&lite->base, next->sql));
    sqlite3_stmt *stmt = run->statement->stmt;
    if (!run->statement->is_plain || is_forbidden_write(lite, stmt))
        return false;
    size_t param_bytes = 0;
    for (int i = 0, count = sqlite3_bind_parameter_count(stmt); i < count; i++) {
        const struct skein_db_value *value = &next->params[run->statement->numbers[i] - 1];
        param_bytes += value->bytes;
        if ((value->type == SKEIN_DB_REAL && isnan(value->real)) || value->is_large_uint ||
            bind_value(stmt, i + 1, value, SQLITE_STATIC) != SQLITE_OK) {
            sqlite3_clear_bindings(stmt);
            return false;
        }
    }
    if (!run->statement->was_quick || param_bytes > CHUNK_BYTES)
        db_sqlite_leave_shard();
    run->has_begun = true;
    run->row_count = 0;
    lite->total_changes_before = sqlite3_total_changes64(lite->conn);
    return true;
}

static void
end_step(struct sqlite_run *run)
{
    sqlite3_reset(run->statement->stmt);
    sqlite3_clear_bindings(run->statement->stmt);
    run->has_begun = false;
}

static bool
copy_run_row(struct sqlite *lite, sqlite3_stmt *stmt)
{
    size_t row_begin = lite->chunk.count;
    const struct sqlite_run_row row = {lite->run.batch->index, stmt};
    wire_put_raw(&lite->chunk, &row, sizeof(row));
    for (int i = 0; i < sqlite3_column_count(stmt); i++)
        if (!copy_column(lite, stmt, i)) {
            lite->chunk.count = row_begin;
            return false;
        }
    return true;
}

/* **Returns** an SQLite code, which is SQLITE_ROW if the chunk is full. */
static int64_t
continue_run(void *arg)
{
    struct sqlite *lite = arg;
    struct sqlite_run *run = &lite->run;
    struct db_batch *batch = run->batch;
    for (; batch->index < batch->count; batch->index++) {
        batch->steps[batch->index].row_count = 0;
        if (on_progress(lite))
            return SQLITE_INTERRUPT;
        if (!run->has_begun && !begin_step(lite)) {
            batch->single_end = batch->index + 1;
            break;
        }
        sqlite3_stmt *stmt = run->statement->stmt;
        int status;
        while ((status = step(lite, stmt)) == SQLITE_ROW) {
            run->row_count++;
            if (batch->on_row && !copy_run_row(lite, stmt))
                return SQLITE_NOMEM;
            if (lite->chunk.count >= CHUNK_BYTES)
                return SQLITE_ROW;
        }
        if (status != SQLITE_DONE) {
            /* OR FAIL keeps the rows before the failure. */
            if (sqlite3_total_changes64(lite->conn) != lite->total_changes_before)
                batch->steps[batch->index].row_count = sqlite3_changes64(lite->conn);
            return status;
        }
        if (run->row_count == 0 && !sqlite3_stmt_readonly(stmt))
            run->row_count = sqlite3_changes64(lite->conn);
        batch->steps[batch->index].row_count = run->row_count;
        end_step(run);
    }
    return SQLITE_DONE;
}

static void
deliver_run_rows(struct sqlite *lite)
{
    struct skein_db *db = &lite->base;
    const struct db_batch *batch = lite->run.batch;
    const sqlite3_stmt *described = NULL;
    for (size_t count = 1; lite->chunk_read < lite->chunk.count; count++) {
        struct sqlite_run_row row;
        memcpy(&row, lite->chunk.data + lite->chunk_read, sizeof(row));
        lite->chunk_read += sizeof(row);
        if (row.stmt != described)
            set_columns(lite, row.stmt);
        described = row.stmt;
        take_row(lite);
        const struct skein_db_row values = {db->column_count, db->values, db->names};
        CALLBACK(batch->on_row(batch->arg, row.step, &values));
        if (count % DB_ROWS_PER_TURN == 0)
            skein_yield();
    }
    empty_chunk(lite);
}

static int
run_steps(struct skein_db *db, struct db_batch *batch)
{
    struct sqlite *lite = sqlite_of(db);
    int status;
    lite->run = (struct sqlite_run){.batch = batch};
    lite->statement = statement_of(db_statement_lookup(db, batch->steps[batch->index].sql));
    lite->begins_on_shard = lite->statement->was_quick;
    /* The first statement gets the verdict on the whole run. */
    lite->statement->was_quick = lite->statement->is_plain && !lite->statement->is_unbounded;
    empty_chunk(lite);
    do {
        status = db_sqlite_run_chunk(lite, continue_run);
        deliver_run_rows(lite);
    } while (status == SQLITE_ROW && !db->interruption);
    if (status == SQLITE_ROW)
        status = SQLITE_INTERRUPT;
    int rc = status == SQLITE_DONE ? 0 : fail(lite, status);
    /* A transaction is open, so this commits nothing. */
    if (lite->run.has_begun)
        end_step(&lite->run);
    return rc;
}

/* ---- pooled sessions ---- */

static void
count_total_changes(sqlite3_context *call, int count, sqlite3_value **arguments)
{
    const struct sqlite *lite = sqlite3_user_data(call);
    sqlite3_result_int64(call, sqlite3_total_changes64(lite->conn) - lite->earlier_count);
}

static void
count_changes(sqlite3_context *call, int count, sqlite3_value **arguments)
{
    const struct sqlite *lite = sqlite3_user_data(call);
    bool is_own = sqlite3_total_changes64(lite->conn) != lite->earlier_count;
    sqlite3_result_int64(call, is_own ? sqlite3_changes64(lite->conn) : 0);
}

/* SQLite cannot set its counts of changes back, so the functions that read them are replaced. */
static int
note_session(struct skein_db *db, const char *setup_sql)
{
    struct sqlite *lite = sqlite_of(db);
    const int flags = SQLITE_UTF8 | SQLITE_INNOCUOUS;
    lite->is_altered = false;
    lite->clean_rowid = sqlite3_last_insert_rowid(lite->conn);
    lite->earlier_count = sqlite3_total_changes64(lite->conn);
    int status =
        sqlite3_create_function(lite->conn, "changes", 0, flags, lite, count_changes, NULL, NULL);
    if (status == SQLITE_OK)
        status = sqlite3_create_function(lite->conn, "total_changes", 0, flags, lite,
                                         count_total_changes, NULL, NULL);
    return status == SQLITE_OK ? 0 : fail(lite, status);
}

static enum db_session
begin_reset(struct skein_db *db)
{
    struct sqlite *lite = sqlite_of(db);
    sqlite3_set_last_insert_rowid(lite->conn, lite->clean_rowid);
    lite->earlier_count = sqlite3_total_changes64(lite->conn);
    return lite->is_altered ? DB_SESSION_SPENT : DB_SESSION_CLEAN;
}

/* ---- connections ---- */

static int64_t
open_file(void *arg)
{
    struct sqlite *lite = arg;
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX |
                SQLITE_OPEN_EXRESCODE;
    if (stand_in)
        return sqlite_simulated_open(lite->sql, &lite->conn, flags);
    const char *vfs = db_sqlite_vfs_for(lite->sql);
    lite->has_own_vfs = vfs != NULL;
    return sqlite3_open_v2(lite->sql, &lite->conn, vfs ? flags | SQLITE_OPEN_PRIVATECACHE : flags,
                           vfs);
}

/* Refuses a path with a # if its file does not exist, but a file named like the part before the #
 * does. Skein 0.2.0 did not escape the #, at which SQLite ends a URI, so it created the database
 * under the shorter name. That database must not be silently replaced by an empty one. */
static int
check_cut_name(struct skein_db *db, const char *path)
{
    size_t bytes = strcspn(path, "#?");
    struct skein_stat stat;
    if (path[bytes] != '#')
        return 0;
    char *name = mem_strdup(path);
    name[strcspn(name, "?")] = 0;
    bool exists = skein_file_stat(name, &stat) == 0;
    name[bytes] = 0;
    int rc = 0;
    if (!exists && skein_file_stat(name, &stat) == 0 && !stat.is_directory)
        rc = db_fail(db, -SKEIN_EINVALID,
                     "%s exists, and may be the database that is meant; remove the # and what "
                     "follows from the URL, or write it as %%23 for a new file",
                     name);
    mem_free(name);
    return rc;
}

/* **Returns** a text for sqlite3_free, or NULL. */
static char *
make_uri(const char *path)
{
    sqlite3_str *uri = sqlite3_str_new(NULL);
    sqlite3_str_appendall(uri, "file:");
    for (size_t name_bytes = strcspn(path, "?"), i = 0; path[i]; i++)
        sqlite3_str_appendf(uri, path[i] == '#' && i < name_bytes ? "%%%X" : "%c", path[i]);
    return sqlite3_str_finish(uri);
}

/* Secures the log before anything is read from it. The checkpoint spares the next connection from
 * writing the same frames again. */
static int64_t
settle_log(void *arg)
{
    struct sqlite *lite = arg;
    int status = lite->log == LOG_SECURE ? SQLITE_OK : secure_log(lite);
    if (status == SQLITE_OK)
        status =
            sqlite3_wal_checkpoint_v2(lite->conn, "main", SQLITE_CHECKPOINT_PASSIVE, NULL, NULL);
    return status == SQLITE_FULL ? SQLITE_OK : status; /* a full disk must not prevent reading */
}

static int
open_log(struct sqlite *lite)
{
    int rc = script(&lite->base, "PRAGMA journal_mode = WAL");
    if (rc < 0)
        return rc;
    int status = db_sqlite_run(lite, settle_log);
    return status == SQLITE_OK ? lite->base.interruption : fail(lite, status);
}

static int
open_connection(struct skein_db *db)
{
    struct sqlite *lite = sqlite_of(db);
    const char *path = db->url + strlen("sqlite:");
    if (!*path || strcmp(path, "//") == 0)
        return db_fail(db, -SKEIN_EINVALID, "write sqlite:FILE, or sqlite::memory:");
    if (strncmp(path, "//", 2) == 0)
        path += 2;
    int rc = check_cut_name(db, path);
    if (rc < 0)
        return rc;
    char *uri = make_uri(path);
    if (!uri)
        return -SKEIN_ENOMEM;
    lite->sql = uri;
    int status = db_sqlite_run(lite, open_file);
    sqlite3_free(uri);
    rc = status == SQLITE_OK ? db->interruption : fail(lite, status);
    if (rc == 0) {
        lite->task = lite->has_own_vfs ? db_sqlite_task_open() : NULL;
        sqlite3_set_authorizer(lite->conn, on_action, lite);
        sqlite3_busy_handler(lite->conn, on_busy, lite);
        sqlite3_progress_handler(lite->conn, INSTRUCTIONS_PER_CHECK, on_progress, lite);
        rc = script(db,
                    "PRAGMA foreign_keys = ON; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON");
    }
    if (rc == 0 && !sqlite3_db_readonly(lite->conn, "main"))
        rc = open_log(lite);
    if (rc == -SKEIN_EREFUSED) {
        struct skein_db_error cause = db->error;
        snprintf(db->error.text, sizeof(db->error.text), "%.300s: %.200s", path, cause.text);
    }
    return rc;
}

/* Closes the connection. This runs on a helper thread if possible, because SQLite then rolls back
 * and checkpoints, which takes disk I/O. */
static int64_t
close_file(void *arg)
{
    struct sqlite *lite = arg;
    if (lite->base.running && lite->statement->stmt)
        abandon(lite);
    db_forget_statements(&lite->base);
    if (stand_in)
        stand_in->ops->forget_crash(lite->conn);
    if (lite->log != LOG_SECURE)
        sqlite3_db_config(lite->conn, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, NULL);
    return sqlite3_close(lite->conn);
}

static void
close_connection(struct skein_db *db)
{
    struct sqlite *lite = sqlite_of(db);
    if (lite->conn && work_own(close_file, lite) < 0)
        close_file(lite);
    db_sqlite_task_close(lite->task);
    wire_writer_deinit(&lite->chunk);
    wire_writer_deinit(&lite->rounding.watched);
}

const struct db_driver db_sqlite_driver = {
    .kind = SKEIN_DB_SQLITE,
    .db_bytes = sizeof(struct sqlite),
    .statement_bytes = sizeof(struct sqlite_statement),
    .connect = open_connection,
    .close = close_connection,
    .prepare = prepare,
    .unprepare = unprepare,
    .start = start,
    .fetch = fetch,
    .detach_row = detach_row,
    .script = script,
    .run_steps = run_steps,
    .in_transaction = in_transaction,
    .note_session = note_session,
    .begin_reset = begin_reset,
    /* Taking the write lock at once avoids the conflicts of upgrading a read transaction. */
    .begin_sql = {"BEGIN IMMEDIATE", "BEGIN", "BEGIN IMMEDIATE", "BEGIN"},
};
