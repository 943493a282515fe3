/* SPDX-License-Identifier: Apache-2.0 */
/* Statements on MySQL and MariaDB, through libmariadb's non-blocking calls. */
#include <errmsg.h>
#include <strings.h>
#include <unistd.h>

#include "core/backend/quiet.h"
#include "db/mysql/internal.h"

/*
 * Calls @function's _start and then its _cont until it is done. A call that has started must reach
 * its end, so a failed wait only shuts the socket down, which makes the call fail. OpenSSL writes
 * without MSG_NOSIGNAL, hence the guard against SIGPIPE.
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
    if (my->tls)
        quiet_begin(quiet);
}

/* **Returns** whether the call goes on. */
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

static unsigned
server_status(struct mariadb *my)
{
    unsigned status = 0;
    mariadb_get_infov(my->conn, MARIADB_CONNECTION_SERVER_STATUS, &status);
    return status;
}

/* With autocommit off the session is always in a transaction, so a pool must not reuse it. */
static bool
in_transaction(struct skein_db *db)
{
    unsigned status = server_status(mariadb_of(db));
    return (status & SERVER_STATUS_IN_TRANS) || !(status & SERVER_STATUS_AUTOCOMMIT);
}

static int
discard_rows(struct mariadb *my)
{
    MYSQL_RES *result = mysql_use_result(my->conn);
    MYSQL_ROW row = NULL;
    if (!result)
        return fail_connection(my);
    do
        CALL(my, mysql_fetch_row, &row, result);
    while (row);
    int rc = mysql_errno(my->conn) ? fail_connection(my) : 0;
    mysql_free_result(result);
    return rc;
}

static int
script(struct skein_db *db, const char *sql)
{
    struct mariadb *my = mariadb_of(db);
    int failed;
    CALL(my, mysql_real_query, &failed, my->conn, sql, strlen(sql));
    while (!failed) {
        int rc = mysql_field_count(my->conn) ? discard_rows(my) : 0;
        if (rc < 0 || !mysql_more_results(my->conn))
            return rc;
        CALL(my, mysql_next_result, &failed, my->conn);
    }
    return fail_connection(my);
}

static int
prepare(struct skein_db *db, struct db_statement *base)
{
    struct mariadb *my = mariadb_of(db);
    struct mariadb_statement *statement = statement_of(base);
    statement->stmt = mysql_stmt_init(my->conn);
    if (!statement->stmt)
        return -SKEIN_ENOMEM;
    char *sql =
        db_mysql_rewrite(statement, !(server_status(my) & SERVER_STATUS_NO_BACKSLASH_ESCAPES));
    if (!sql)
        return db_fail(db, -SKEIN_EINVALID, "the statement has both $N and ? as parameters");
    int failed;
    CALL(my, mysql_stmt_prepare, &failed, statement->stmt, sql, strlen(sql));
    mem_free(sql);
    if (failed)
        return fail_statement(my, statement->stmt);
    if (mysql_stmt_param_count(statement->stmt) != statement->mark_count)
        return db_fail(db, -SKEIN_EINVALID, "the server found %lu parameters instead of %zu",
                       mysql_stmt_param_count(statement->stmt), statement->mark_count);
    return 0;
}

static void
unprepare(struct skein_db *db, struct db_statement *base)
{
    struct mariadb_statement *statement = statement_of(base);
    my_bool failed;
    if (statement->stmt && mariadb_of(db)->conn)
        CALL(mariadb_of(db), mysql_stmt_close, &failed, statement->stmt);
    else if (statement->stmt)
        mysql_stmt_close(statement->stmt);
    mem_free(statement->numbers);
}

static bool
is_select(const char *sql)
{
    sql += strspn(sql, " \t\r\n(");
    return strncasecmp(sql, "SELECT", 6) == 0 || strncasecmp(sql, "WITH", 4) == 0;
}

static int
start(struct skein_db *db, struct db_statement *base, const struct skein_db_value *params)
{
    struct mariadb *my = mariadb_of(db);
    MYSQL_STMT *stmt = statement_of(base)->stmt;
    MYSQL_BIND *binds = db_mysql_bind_params(statement_of(base), params);
    int failed = mysql_stmt_bind_param(stmt, binds) != 0;
    if (!failed)
        CALL(my, mysql_stmt_execute, &failed, stmt);
    mem_free(binds);
    /* The library cannot read a result whose columns have changed in number. The statement has run,
     * so only a SELECT may be prepared again and repeated. */
    if (failed && mysql_stmt_errno(stmt) == CR_NEW_STMT_METADATA && is_select(base->sql)) {
        db->stale = true;
        return db_fail_server(db, -SKEIN_EREFUSED, NULL, CR_NEW_STMT_METADATA,
                              "the columns of the result have changed");
    }
    if (failed || !db_mysql_bind_columns(my, stmt))
        return fail_statement(my, stmt);
    db->changed_count = my->column_count ? 0 : (int64_t)mysql_stmt_affected_rows(stmt);
    return 0;
}

/* A stored procedure's results are read as one sequence of rows. */
static int
fetch(struct skein_db *db)
{
    struct mariadb *my = mariadb_of(db);
    MYSQL_STMT *stmt = statement_of(db->running)->stmt;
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

static void
close_connection(struct skein_db *db)
{
    struct mariadb *my = mariadb_of(db);
    my->cancellable = false;
    if (my->conn) {
        struct quiet quiet;
        guard(my, &quiet);
        int events = mysql_close_start(my->conn);
        while (resume(my, &quiet, events))
            events = mysql_close_cont(my->conn, events);
    }
    my->conn = NULL;
    db_forget_statements(db);
    db_mysql_free_columns(my);
    if (db->socket >= 0)
        close(db->socket);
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
    .begin_sql = {"START TRANSACTION", "START TRANSACTION READ ONLY",
                  "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; START TRANSACTION",
                  "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; START TRANSACTION READ ONLY"},
};
