/* SPDX-License-Identifier: Apache-2.0 */
/* Statements on MySQL and MariaDB, through libmariadb's non-blocking calls. */
#include <mysqld_error.h>
#include <stdio.h>
#include <unistd.h>

#include "core/backend/quiet.h"
#include "db/mysql/internal.h"

/*
 * Runs a non-blocking libmariadb call: it calls @function's _start variant, and then its _cont
 * variant until the call is done. A call cannot be abandoned, so if a wait fails, the socket is
 * shut down to make the call fail. With TLS, guard() suppresses SIGPIPE, because OpenSSL writes
 * without MSG_NOSIGNAL.
 */
#define CALL(my, function, out_result, object, ...)                       \
    do {                                                                  \
        struct quiet quiet;                                               \
        guard(my, &quiet);                                                \
        int events = function##_start(out_result, object, ##__VA_ARGS__); \
        while (resume(my, &quiet, events))                                \
            events = function##_cont(out_result, object, events);         \
    } while (0)

static void
guard(const struct mariadb *my, struct quiet *quiet)
{
    if (!my->tls)
        return;
    db_mysql_clear_tls_errors();
    quiet_begin(quiet);
}

/*
 * Waits for the socket @events that the library has asked for. **Returns** false if there are none,
 * which means that the library's call has finished.
 */
static bool
resume(struct mariadb *my, struct quiet *quiet, int events)
{
    if (my->tls)
        quiet_end(quiet, true);
    if (!events)
        return false;
    (void)!db_wait(&my->base, (events & MYSQL_WAIT_READ ? SKEIN_READABLE : 0) |
                                  (events & MYSQL_WAIT_WRITE ? SKEIN_WRITABLE : 0));
    guard(my, quiet);
    return true;
}

static struct mariadb_statement *
statement_of(struct db_statement *statement)
{
    return BASE_CONTAINER_OF(statement, struct mariadb_statement, base);
}

static int
fail_connection(struct mariadb *my)
{
    return db_mysql_fail(my, mysql_errno(my->conn), mysql_sqlstate(my->conn),
                         mysql_error(my->conn));
}

static int
fail_statement(struct mariadb *my, MYSQL_STMT *stmt)
{
    if (mysql_stmt_errno(stmt) == 0)
        return mysql_errno(my->conn) ? fail_connection(my) : db_lose(&my->base, "out of memory");
    return db_mysql_fail(my, mysql_stmt_errno(stmt), mysql_stmt_sqlstate(stmt),
                         mysql_stmt_error(stmt));
}

/*
 * Refuses a statement that is too large for the server's max_allowed_packet. If it were sent, the
 * server would close the connection, and the caller would take that for a failure worth retrying.
 */
static int
check_packet(struct mariadb *my, size_t bytes)
{
    char text[160];
    if (my->packet_bytes_max <= 0 || bytes < (uint64_t)my->packet_bytes_max)
        return 0;
    snprintf(text, sizeof(text),
             "the statement takes %zu bytes, but must stay below the server's max_allowed_packet "
             "of %lld; send less, or raise that setting",
             bytes, (long long)my->packet_bytes_max);
    return db_fail_server(&my->base, -SKEIN_EREFUSED, "08S01", ER_NET_PACKET_TOO_LARGE, text);
}

static unsigned
server_status(struct mariadb *my)
{
    unsigned status = 0;
    mariadb_get_infov(my->conn, MARIADB_CONNECTION_SERVER_STATUS, &status);
    return status;
}

/*
 * Returns whether the session is in a transaction. A session with autocommit off always counts as
 * being in one, so that a pool does not reuse it.
 */
static bool
in_transaction(struct skein_db *db)
{
    unsigned status = server_status(mariadb_of(db));
    return (status & SERVER_STATUS_IN_TRANS) || !(status & SERVER_STATUS_AUTOCOMMIT);
}

static bool
escapes(struct skein_db *db)
{
    return !(server_status(mariadb_of(db)) & SERVER_STATUS_NO_BACKSLASH_ESCAPES);
}

static int
read_rows(struct mariadb *my, db_mysql_row_fn *on_row, void *arg)
{
    MYSQL_RES *result = mysql_use_result(my->conn);
    MYSQL_ROW row = NULL;
    if (!result)
        return fail_connection(my);
    do {
        CALL(my, mysql_fetch_row, &row, result);
        if (row && on_row)
            on_row(arg, row, mysql_num_fields(result));
    } while (row);
    int rc = mysql_errno(my->conn) ? fail_connection(my) : 0;
    mysql_free_result(result);
    return rc;
}

/* Reads the results of a text whose first reply has been read. */
static int
read_results(struct mariadb *my, int failed, db_mysql_row_fn *on_row, void *arg)
{
    while (!failed) {
        int rc = mysql_field_count(my->conn) ? read_rows(my, on_row, arg) : 0;
        if (rc < 0 || !mysql_more_results(my->conn))
            return rc;
        CALL(my, mysql_next_result, &failed, my->conn);
    }
    return fail_connection(my);
}

static int
run_text(struct mariadb *my, const char *sql, size_t bytes, db_mysql_row_fn *on_row, void *arg)
{
    int failed = check_packet(my, 1 + bytes);
    if (failed)
        return failed;
    CALL(my, mysql_real_query, &failed, my->conn, sql, bytes);
    return read_results(my, failed, on_row, arg);
}

/* The library has no function that sends a reset without reading its reply, but its table of
 * methods has. The command fits the socket's empty buffer, so the write does not block. */
bool
db_mysql_post(struct mariadb *my, enum enum_server_command command, const char *text)
{
    struct quiet quiet;
    guard(my, &quiet);
    int failed = my->conn->methods->db_command(my->conn, command, text, strlen(text), true, NULL);
    resume(my, &quiet, 0);
    return !failed;
}

int
db_mysql_collect(struct mariadb *my, db_mysql_row_fn *on_row, void *arg)
{
    my_bool failed;
    CALL(my, mysql_read_query_result, &failed, my->conn);
    return read_results(my, failed, on_row, arg);
}

/*
 * Returns whether the statement at @sql certainly ends at the semicolon before @end. The answer is
 * false if it may be a compound statement or has a versioned comment, because only the server can
 * parse those.
 */
static bool
ends_at_semicolon(struct skein_db *db, const char *sql, const char *end)
{
    size_t bytes = (size_t)(end - sql);
    if (memmem(sql, bytes, "/*!", 3) || memmem(sql, bytes, "/*M!", 4))
        return false;
    if (db_text_begins(db, sql, "BEGIN"))
        return *db_text_next(db, sql) == ';';
    if (db_text_begins(db, sql, "CREATE ALTER SET"))
        return !db_text_has(db, sql, "PROCEDURE FUNCTION TRIGGER EVENT PACKAGE STATEMENT");
    return db_text_begins(db, sql,
                          "SELECT WITH INSERT UPDATE DELETE REPLACE DO CALL USE SHOW DROP RENAME "
                          "TRUNCATE LOCK UNLOCK START COMMIT ROLLBACK SAVEPOINT RELEASE PREPARE "
                          "EXECUTE DEALLOCATE GRANT REVOKE ANALYZE OPTIMIZE");
}

/*
 * Returns whether @sql may report success although it was interrupted. A DO statement ignores all
 * errors in its expressions, and the functions below return early instead of failing.
 */
static bool
hides_interruption(struct skein_db *db, const char *sql)
{
    if (db_text_begins(db, sql, "DO"))
        return true;
    if (!db_text_begins(db, sql, "SELECT WITH SET INSERT UPDATE DELETE REPLACE"))
        return false;
    /* This runs for each write, so it looks for a part of the names before it parses. */
    if (!strcasestr(sql, "_LOCK") && !strcasestr(sql, "SLEEP") && !strcasestr(sql, "WAIT") &&
        !strcasestr(sql, "BENCHMARK"))
        return false;
    return db_text_has(db, sql,
                       "GET_LOCK SLEEP BENCHMARK MASTER_GTID_WAIT MASTER_POS_WAIT SOURCE_POS_WAIT "
                       "WAIT_FOR_EXECUTED_GTID_SET");
}

int
db_mysql_ask(struct mariadb *my, const char *sql, db_mysql_row_fn *on_row, void *arg)
{
    return run_text(my, sql, strlen(sql), on_row, arg);
}

/* Does what must precede the statement @sql. Unless it fails, it is paired with end_statement. */
static int
begin_statement(struct mariadb *my, const char *sql)
{
    struct skein_db *db = &my->base;
    if (in_transaction(db)) {
        if (db->depth == 0 || !db_text_begins(db, sql, "START BEGIN") ||
            db_text_has(db, sql, "ATOMIC"))
            return 0;
        return db_fail(db, -SKEIN_EINVALID,
                       "the statement would commit the open transaction; nest transactions with "
                       "skein_db_begin");
    }
    /* A write that hides its interruption would commit with the function's early result, so it gets
     * a transaction that can still be rolled back. That would end a LOCK TABLES. */
    if (my->in_script || my->locks_tables ||
        !db_text_begins(db, sql, "INSERT UPDATE DELETE REPLACE") || !hides_interruption(db, sql))
        return 0;
    int rc = db_mysql_ask(my, "START TRANSACTION", NULL, NULL);
    my->is_wrapped = rc == 0;
    return rc;
}

/* **Returns** the result of the statement @sql, for which the server has reported @rc. */
static int
end_statement(struct mariadb *my, const char *sql, int rc)
{
    struct skein_db *db = &my->base;
    bool is_cut_short = rc == 0 && db->interruption && hides_interruption(db, sql);
    if (!my->is_wrapped && is_cut_short && !in_transaction(db) &&
        db_text_begins(db, sql, "INSERT UPDATE DELETE REPLACE"))
        return db_fail(db, -SKEIN_EUNKNOWN, "the statement was interrupted, but has committed");
    if (!my->is_wrapped)
        return is_cut_short ? db->interruption : rc;
    my->is_wrapped = false;
    if (rc == 0 && !is_cut_short)
        return db_mysql_ask(my, "COMMIT AND NO CHAIN NO RELEASE", NULL, NULL);
    if (is_cut_short)
        rc = db_mysql_fail(my, ER_QUERY_INTERRUPTED, "70100", "the statement was interrupted");
    struct skein_db_error cause = db->error;
    if (!db->broken && db_mysql_ask(my, "ROLLBACK AND NO CHAIN NO RELEASE", NULL, NULL) < 0)
        db_break(db);
    db->error = cause;
    return rc;
}

/*
 * Records how @sql changes the session. LOCK and FLUSH may take table locks, which outlast the
 * transaction. A change of the database, sql_mode or character set outdates the cached prepared
 * statements, because each keeps the settings under which it was parsed.
 */
static void
note_session_change(struct skein_db *db, const char *sql)
{
    struct mariadb *my = mariadb_of(db);
    /* A trigger or a function gets a sql_mode of its own. */
    if (db_text_begins(db, sql, "SELECT INSERT UPDATE DELETE COMMIT START ROLLBACK"))
        return;
    if (db_text_begins(db, sql, "LOCK FLUSH UNLOCK"))
        my->locks_tables = !db_text_begins(db, sql, "UNLOCK");
    if (db_text_begins(db, sql, "USE") ||
        (db_text_begins(db, sql, "SET") &&
         db_text_has(db, sql, "SQL_MODE NAMES CHARSET CHARACTER COLLATION_CONNECTION") &&
         !db_text_has(db, sql, "STATEMENT")))
        db_outdate_statements(db);
}

/*
 * Runs a script, sending each statement separately wherever its end is certain. A script that is
 * sent whole cannot be cancelled reliably, because after KILL QUERY the server may continue with
 * the next statement.
 */
static int
run_statements(struct skein_db *db, const char *sql)
{
    struct mariadb *my = mariadb_of(db);
    my->write = NULL;
    for (;;) {
        const char *end = db_text_end(db, sql), *rest = end;
        while (*(rest = db_text_skip(db, rest)) == ';')
            rest++;
        my->in_script = *rest && !ends_at_semicolon(db, sql, end);
        if (my->in_script)
            rest = end = sql + strlen(sql);
        for (const char *at = sql; at < end; at = db_text_end(db, at))
            note_session_change(db, at);
        int rc = begin_statement(my, sql);
        if (rc == 0)
            rc = end_statement(my, sql, run_text(my, sql, (size_t)(end - sql), NULL, NULL));
        my->in_script = false;
        if (rc < 0 || !*rest)
            return rc;
        rc = db->interruption ? db->interruption : db_due(db);
        if (rc < 0)
            return rc;
        sql = rest;
    }
}

/*
 * Runs a script that may contain DELIMITER lines, which the server does not understand. Such a
 * script is split at the delimiters that those lines define, and each part is sent separately.
 */
static int
script(struct skein_db *db, const char *sql)
{
    struct mariadb_parts parts = {.rest = sql};
    if (!strcasestr(sql, "DELIMITER"))
        return run_statements(db, sql);
    int rc = 0;
    for (char *part; rc == 0 && (part = db_mysql_next_part(db, &parts)); mem_free(part)) {
        rc = db->interruption ? db->interruption : db_due(db);
        if (rc == 0)
            rc = run_statements(db, part);
    }
    return rc;
}

static int
prepare(struct skein_db *db, struct db_statement *base)
{
    struct mariadb *my = mariadb_of(db);
    struct mariadb_statement *statement = statement_of(base);
    statement->stmt = mysql_stmt_init(my->conn);
    if (!statement->stmt)
        return -SKEIN_ENOMEM;
    my->write = NULL;
    char *sql = db_mysql_rewrite(db, statement);
    if (!sql)
        return db_fail(db, -SKEIN_EINVALID, "the statement has both $N and ? as parameters");
    int failed = 0, rc = check_packet(my, 1 + strlen(sql));
    if (rc == 0)
        CALL(my, mysql_stmt_prepare, &failed, statement->stmt, sql, strlen(sql));
    mem_free(sql);
    if (rc < 0)
        return rc;
    /* Oracle's MySQL cannot prepare these, none of which has rows. */
    statement->is_text = failed && mysql_stmt_errno(statement->stmt) == ER_UNSUPPORTED_PS &&
                         base->param_count == 0 &&
                         db_text_begins(db, base->sql,
                                        "LOCK UNLOCK START BEGIN SAVEPOINT RELEASE ROLLBACK USE "
                                        "CREATE ALTER DROP SIGNAL PREPARE DEALLOCATE");
    if (failed)
        return statement->is_text ? 0 : fail_statement(my, statement->stmt);
    if (mysql_stmt_param_count(statement->stmt) != statement->placeholder_count)
        return db_fail(db, -SKEIN_EINVALID, "the server found %lu parameters instead of %zu",
                       mysql_stmt_param_count(statement->stmt), statement->placeholder_count);
    return 0;
}

static void
unprepare(struct skein_db *db, struct db_statement *base)
{
    struct mariadb_statement *statement = statement_of(base);
    my_bool failed;
    if (mariadb_of(db)->write == base)
        mariadb_of(db)->write = NULL;
    if (statement->stmt && mariadb_of(db)->conn)
        CALL(mariadb_of(db), mysql_stmt_close, &failed, statement->stmt);
    else if (statement->stmt)
        mysql_stmt_close(statement->stmt);
    mem_free(statement->numbers);
    mem_free(statement->shapes);
}

/* Gives the statement's parameters the types that they would have on a new connection. */
static int
prepare_again(struct skein_db *db, struct mariadb_statement *statement)
{
    uint8_t *shapes = statement->shapes;
    statement->shapes = NULL;
    unprepare(db, &statement->base);
    *statement = (struct mariadb_statement){.base = statement->base, .shapes = shapes};
    statement->base.param_count = 0;
    int rc = prepare(db, &statement->base);
    statement->base.outdated |= rc < 0;
    if (rc == 0)
        rc = db->interruption;
    if (rc < 0)
        db->exposed = false;
    return rc;
}

static int
execute(struct mariadb *my, struct db_statement *base, const struct skein_db_value *params)
{
    struct skein_db *db = &my->base;
    MYSQL_STMT *stmt = statement_of(base)->stmt;
    void *bound = db_mysql_bind_params(statement_of(base), params);
    my->write = db_text_begins(db, base->sql, "SELECT WITH") ? NULL : base;
    int failed = mysql_stmt_bind_param(stmt, NULL) != 0;
    /*
     * After a schema change, the server describes the result's columns anew. libmariadb takes that
     * description only for a statement without columns. Otherwise it keeps the old names, and fails
     * if their number has changed. It has no function for this, but resets the count in the same
     * way between the results of a procedure.
     */
    stmt->field_count = 0;
    if (!failed)
        CALL(my, mysql_stmt_execute, &failed, stmt);
    mem_free(bound);
    if (failed || !db_mysql_bind_columns(my, stmt))
        return fail_statement(my, stmt);
    db->changed_count = my->column_count ? 0 : (int64_t)mysql_stmt_affected_rows(stmt);
    return 0;
}

static int
start(struct skein_db *db, struct db_statement *base, const struct skein_db_value *params)
{
    struct mariadb *my = mariadb_of(db);
    struct mariadb_statement *statement = statement_of(base);
    const char *sql = base->sql;
    int rc = check_packet(my, db_mysql_execute_bytes(statement, params));
    if (rc == 0 && my->is_oracle && base->param_count && db_mysql_note_shapes(statement, params))
        rc = prepare_again(db, statement);
    if (rc == 0)
        rc = begin_statement(my, sql);
    if (rc < 0)
        return rc;
    note_session_change(db, sql);
    my->write = NULL;
    rc = statement->is_text ? db_mysql_ask(my, base->sql, NULL, NULL) : execute(my, base, params);
    return rc < 0 ? end_statement(my, sql, rc) : 0;
}

/* A stored procedure's results are read as one sequence of rows. */
static int
fetch_row(struct mariadb *my, MYSQL_STMT *stmt)
{
    struct skein_db *db = &my->base;
    for (;;) {
        int status = MYSQL_NO_DATA;
        if (my->column_count)
            CALL(my, mysql_stmt_fetch, &status, stmt);
        if (status == 0 || status == MYSQL_DATA_TRUNCATED)
            return db_mysql_decode(my, stmt) ? 1 : db_lose(db, "out of memory for a row");
        if (status != MYSQL_NO_DATA)
            return fail_statement(my, stmt);
        if (!mysql_stmt_more_results(stmt))
            return 0;
        CALL(my, mysql_stmt_next_result, &status, stmt);
        if (status != 0 || !db_mysql_bind_columns(my, stmt))
            return fail_statement(my, stmt);
    }
}

static int
fetch(struct skein_db *db)
{
    const struct mariadb_statement *statement = statement_of(db->running);
    int rc = statement->is_text ? 0 : fetch_row(mariadb_of(db), statement->stmt);
    return rc > 0 ? rc : end_statement(mariadb_of(db), statement->base.sql, rc);
}

void
db_mysql_disconnect(struct mariadb *my)
{
    my->cancellable = false;
    if (my->conn) {
        struct quiet quiet;
        guard(my, &quiet);
        int events = mysql_close_start(my->conn);
        while (resume(my, &quiet, events))
            events = mysql_close_cont(my->conn, events);
    }
    my->conn = NULL;
    if (my->base.socket >= 0)
        close(my->base.socket);
    my->base.socket = -1;
}

static void
close_connection(struct skein_db *db)
{
    db_mysql_disconnect(mariadb_of(db));
    db_forget_statements(db);
    db_mysql_free_columns(mariadb_of(db));
    wire_writer_deinit(&mariadb_of(db)->clean_login);
    wire_writer_deinit(&mariadb_of(db)->init_connect);
}

const struct db_driver db_mysql_driver = {
    .kind = SKEIN_DB_MYSQL,
    .db_bytes = sizeof(struct mariadb),
    .statement_bytes = sizeof(struct mariadb_statement),
    .connect = db_mysql_connect,
    .close = close_connection,
    .prepare = prepare,
    .unprepare = unprepare,
    .start = start,
    .fetch = fetch,
    .script = script,
    .in_transaction = in_transaction,
    .cancel = db_mysql_cancel,
    .escapes = escapes,
    .commits_wait = db_mysql_commits_wait,
    .keeps_changes = db_mysql_keeps_changes,
    .note_session = db_mysql_note_session,
    .begin_reset = db_mysql_begin_reset,
    .end_reset = db_mysql_end_reset,
    .refresh_status = db_mysql_refresh_status,
    .begin_sql = {"START TRANSACTION", "START TRANSACTION READ ONLY",
                  "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; START TRANSACTION",
                  "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; START TRANSACTION READ ONLY"},
};
