/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: success and retry_safe are claimed only where the server's rules guarantee them. */
#include "core/failure.h"
#include "tests/db/sql.h"

/* The server has the statement long before this, even on a busy machine, once it is prepared. */
static uint64_t
soon(void)
{
    return skein_deadline_in(400 * MS_NS);
}

static bool
retry_safe(const struct skein_db *db)
{
    return skein_db_last_error(db)->retry_safe;
}

static void
statements_stay_apart(void)
{
    struct skein_db *writer = fresh_table(), *reader = connect_db();
    for (int64_t id = 0; id < 6; id += 2) {
        MUST(insert(writer, id) == 1 && insert(writer, id + 1) == 1);
        OK(skein_db_begin(writer, 0, patient()));
        EQUAL(skein_db_exec(writer, "DELETE FROM t WHERE id = $1", PARAMS(skein_db_int(id)),
                            patient()),
              1);
        for (int round = 0; round < 4; round++) {
            EQUAL(skein_db_exec(reader, "SELECT * FROM t WHERE id = $1",
                                PARAMS(skein_db_int(id + 1)), patient()),
                  1);
            MUST(round > 0 || skein_db_commit(writer, patient()) == 0);
        }
    }
    EQUAL(number(reader, "SELECT count(*) FROM t"), 3);
    disconnect_db(reader);
    disconnect_db(writer);
}

static void
commit_within_a_transaction(void)
{
    struct skein_db *db = fresh_table();
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 1), 1);
    run_sql(db, "/* ; */ commit; BEGIN");
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, skein_deadline_in(20 * MS_NS)), -SKEIN_ETIMEDOUT);
    MUST(!retry_safe(db) && strstr(skein_db_last_error(db)->text, "may be committed"));
    MUST(skein_db_commit(db, patient()) < 0 && !retry_safe(db));
    EQUAL(number(db, "SELECT count(*) FROM t"), 1);

    /* The next transaction starts clean, and a word in a string is no statement. */
    OK(skein_db_begin(db, 0, patient()));
    run_sql(db, "SELECT '; COMMIT'");
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, skein_deadline_in(20 * MS_NS)), -SKEIN_ETIMEDOUT);
    MUST(retry_safe(db));
    skein_db_rollback(db);
    if (kind == SKEIN_DB_POSTGRES) {
        EQUAL(skein_db_script(db, "BEGIN; DELETE FROM t; SELECT 1 / 0", patient()),
              -SKEIN_EREFUSED);
        EQUAL(skein_db_exec(db, "COMMIT", NULL, 0, patient()), -SKEIN_EREFUSED);
        EQUAL(number(db, "SELECT count(*) FROM t"), 1);
    }
    disconnect_db(db);
}

static void
procedure_commits(void)
{
    if (kind == SKEIN_DB_SQLITE)
        return;
    struct skein_db *db = fresh_table();
    run_sql(db, kind == SKEIN_DB_POSTGRES
                    ? "CREATE PROCEDURE p() LANGUAGE plpgsql AS $$ BEGIN INSERT INTO t VALUES (1, "
                      "0); COMMIT; RAISE deadlock_detected; END $$"
                    : "CREATE PROCEDURE p() BEGIN INSERT INTO t VALUES (1, 0); SIGNAL SQLSTATE "
                      "'40001' SET MYSQL_ERRNO = 1213; END");
    EQUAL(skein_db_exec(db, "CALL p()", NULL, 0, patient()), -SKEIN_EBUSY);
    MUST(!retry_safe(db) && number(db, "SELECT count(*) FROM t") == 1);
    disconnect_db(db);
}

static void
mysql_commits_implicitly(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *holder = fresh_table(), *db = connect_db();
    run_sql(db, "CREATE TABLE held (i INT); CREATE TABLE plain (i INT) ENGINE = MyISAM;"
                "SET lock_wait_timeout = 0, innodb_lock_wait_timeout = 0");
    run_sql(holder, "BEGIN; INSERT INTO held VALUES (1); INSERT INTO t VALUES (9, 0)");
    failure_context = skein_db_last_error(db)->text;
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 1), 1);
    EQUAL(skein_db_exec(db, "ALTER TABLE held ADD j INT", NULL, 0, patient()), -SKEIN_EBUSY);
    MUST(!retry_safe(db));
    skein_db_rollback(db);
    EQUAL(number(db, "SELECT count(*) FROM t"), 1);

    /* No rollback undoes a change to a MyISAM table. */
    for (int touched = 0; touched < 2; touched++) {
        OK(skein_db_begin(db, 0, patient()));
        run_sql(db, touched ? "INSERT INTO plain VALUES (1)" : "SELECT * FROM plain");
        EQUAL(insert(db, 9), -SKEIN_EBUSY);
        EQUAL(retry_safe(db), !touched);
        skein_db_rollback(db);
    }
    const char *half = "INSERT INTO plain VALUES (2), (SLEEP(3600))";
    OK(skein_db_prepare(db, half, patient()));
    EQUAL(skein_db_exec(db, half, NULL, 0, soon()), -SKEIN_ETIMEDOUT);
    MUST(!retry_safe(db));
    MUST(insert(db, 9) == -SKEIN_EBUSY && retry_safe(db));
    disconnect_db(holder);
    disconnect_db(db);
}

/* The statement has no loop, so SQLite asks whether to stop only after it has ended. */
static void
late_write_has_a_true_verdict(void)
{
    if (kind != SKEIN_DB_SQLITE)
        return;
    char sql[8192], *at = stpcpy(sql, "UPDATE t SET n = n + 1 + 0 * length(randomblob(4000000))");
    for (int i = 0; i < 400; i++)
        at = stpcpy(at, " + (n - n)");
    strcpy(at, " WHERE id = 1");
    struct skein_db *db = fresh_table();
    int64_t count = 0;
    run_sql(db, "INSERT INTO t VALUES (1, 0)");
    OK(skein_db_prepare(db, sql, patient()));
    for (int i = 0; i < 5; i++) {
        int64_t rc = skein_db_exec(db, sql, NULL, 0, skein_deadline_in(SKEIN_SECOND / 500));
        MUST(rc == 1 || (rc == -SKEIN_ETIMEDOUT && retry_safe(db)));
        count += rc == 1;
        EQUAL(number(db, "SELECT n FROM t"), count);
    }
    disconnect_db(db);
}

static void
script_stops_at_its_deadline(void)
{
    struct skein_db *db = fresh_table();
    const char *wait = kind == SKEIN_DB_MYSQL ? "DO SLEEP(3600)" : endless_sql;
    EQUAL(skein_db_script(db, text("%s; INSERT INTO t VALUES (1, 0)", wait), soon()),
          -SKEIN_ETIMEDOUT);
    EQUAL(skein_db_exec(db, wait, NULL, 0, soon()), -SKEIN_ETIMEDOUT);
    if (kind == SKEIN_DB_MYSQL) {
        struct skein_db *other = connect_db();
        const char *lock = "SELECT 1 FROM DUAL WHERE GET_LOCK('held', 3600)";
        EQUAL(number(other, lock), 1);
        EQUAL(skein_db_script(db, "SELECT GET_LOCK('held', 3600)", soon()), -SKEIN_ETIMEDOUT);
        EQUAL(skein_db_exec(db, lock, NULL, 0, soon()), -SKEIN_ETIMEDOUT);
        int rc =
            skein_db_script(other, "/*! DO SLEEP(3600) */; INSERT INTO t VALUES (2, 0)", soon());
        MUST(rc == -SKEIN_EUNKNOWN || rc == -SKEIN_ETIMEDOUT);
        disconnect_db(other);
        EVENTUALLY(endless_count(db) == 0);
    }
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);
    disconnect_db(db);
}

static void
column_is_widened(void)
{
    if (kind != SKEIN_DB_POSTGRES)
        return;
    const char *sql = "INSERT INTO wide VALUES ($1, $2, $3)",
               *id = "SELECT 1 FROM wide WHERE u = $1";
    const char *uuid = "00000000-0000-0000-0000-000000000000";
    struct skein_db *db = connect_db();
    struct skein_db_row row;
    run_sql(db, "CREATE TABLE wide (i INT, r REAL, d DATE, u UUID)");
    EQUAL(skein_db_exec(db, sql, PARAMS(skein_db_int(1), skein_db_null(), skein_db_null()),
                        patient()),
          1);
    OK(skein_db_exec(db, id, PARAMS(skein_db_text(uuid)), patient()));
    run_sql(db, "ALTER TABLE wide ALTER i TYPE BIGINT, ALTER r TYPE FLOAT8, ALTER d TYPE "
                "TIMESTAMP, ALTER u TYPE TEXT; DELETE FROM wide");
    OK(skein_db_exec(db, id, PARAMS(skein_db_text(uuid)), patient()));
    EQUAL(skein_db_exec(db, sql, PARAMS(skein_db_int(3000000000), skein_db_null(), skein_db_null()),
                        patient()),
          1);
    EQUAL(skein_db_exec(
              db, sql,
              PARAMS(skein_db_int(2), skein_db_real(0.1), skein_db_text("2001-02-03 04:05:06")),
              patient()),
          1);
    EQUAL(skein_db_get(db, "SELECT r, d FROM wide WHERE i = 2", NULL, 0, &row, patient()), 1);
    MUST(row.values[0].real == 0.1 && strcmp(row.values[1].data, "2001-02-03 04:05:06") == 0);
    disconnect_db(db);
}

/* ---- synchronous replication without a replica ---- */

static struct skein_db *admin;
static int64_t last_id;

/* Cancels the fiber that commits, or only its statement, once the server waits. */
static void
disturb_commit(void *scope)
{
    const char *waiting =
        kind == SKEIN_DB_POSTGRES
            ? "FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
            : "FROM information_schema.processlist WHERE state LIKE '%semi-sync%'";
    EVENTUALLY(number(admin, text("SELECT count(*) %s", waiting)) == 1);
    if (scope)
        skein_scope_cancel(scope);
    else
        run_sql(admin, text("SELECT pg_cancel_backend(pid) %s", waiting));
}

static void
commit_transaction(void *db)
{
    OK(skein_db_begin(db, 0, patient()));
    if (kind == SKEIN_DB_POSTGRES && last_id == 0)
        run_sql(db, "SET LOCAL client_min_messages = error");
    EQUAL(insert(db, ++last_id), 1);
    EQUAL(skein_db_commit(db, patient()), -SKEIN_EUNKNOWN);
}

static void
commit_statement(void *db)
{
    EQUAL(insert(db, ++last_id), -SKEIN_EUNKNOWN);
}

static void
require_replica(bool required)
{
    if (kind == SKEIN_DB_MYSQL) {
        run_sql(admin, text("SET GLOBAL rpl_semi_sync_master_timeout = 3600000, "
                            "GLOBAL rpl_semi_sync_master_enabled = %d",
                            required));
        return;
    }
    run_sql(admin, text("ALTER SYSTEM SET synchronous_standby_names = '%s'", required ? "x" : ""));
    run_sql(admin, "SELECT pg_reload_conf()");
    EVENTUALLY(number(admin, "SELECT length(current_setting('synchronous_standby_names'))") ==
               required);
    /* It is the checkpointer that makes commits wait. */
    run_sql(admin, "CHECKPOINT");
}

static void
replica_is_absent(void)
{
    if (kind == SKEIN_DB_SQLITE || is_oracle) /* which needs a plug-in for that */
        return;
    admin = connect_admin(setting.port);
    struct skein_db *db = fresh_table();
    require_replica(true);
    for (int round = 0; round < (kind == SKEIN_DB_POSTGRES ? 4 : 2); round++) {
        struct skein_scope scope;
        skein_scope_init(&scope);
        failure_context = skein_db_last_error(db)->text;
        OK(skein_spawn(&scope, "commit", round % 2 ? commit_statement : commit_transaction, db,
                       SKEIN_STACK_LARGE));
        disturb_commit(round < 2 ? &scope : NULL);
        skein_scope_join(&scope);
        MUST(!retry_safe(db));
    }
    require_replica(false);
    EQUAL(insert(db, 100), 1);
    disconnect_db(db);
    disconnect_db(admin);
}

/* The write is small enough to end on the server before the deadline is noticed. */
static void
rows_of_a_write_are_dropped(void)
{
    enum { ROW_COUNT = 600 };
    if (is_oracle) /* it has no RETURNING */
        return;
    struct skein_db *db = fresh_table();
    OK(skein_db_begin(db, 0, patient()));
    for (int i = 0; i < ROW_COUNT; i++)
        EQUAL(insert(db, i), 1);
    OK(skein_db_commit(db, patient()));
    OK(skein_db_query(db, "DELETE FROM t RETURNING id", NULL, 0, patient()));
    int rc = skein_db_finish(db, skein_now_ns());
    MUST(rc == -SKEIN_EUNKNOWN || rc == -SKEIN_ETIMEDOUT);
    MUST(rc == -SKEIN_ETIMEDOUT || strstr(skein_db_last_error(db)->text, "is committed"));
    EQUAL(number(db, "SELECT count(*) FROM t"), rc == -SKEIN_EUNKNOWN ? 0 : ROW_COUNT);
    disconnect_db(db);
}

static bool
is_servers_fault(struct skein_db *db, const char *sql)
{
    int rc = (int)skein_db_exec(db, sql, NULL, 0, patient());
    MUST(rc < 0);
    return failure_find(rc) != NULL;
}

static ssize_t
stalled_upload(void *arg, void *data, size_t count, uint64_t deadline_ns)
{
    return -SKEIN_ETIMEDOUT;
}

static void
blame_and_spans(void)
{
    struct skein_db *db = fresh_table();
    EQUAL(insert(db, 1), 1);
    OK(skein_db_query(db, "WITH a AS (SELECT id FROM t) SELECT * FROM a", NULL, 0, patient()));
    MUST(!has_span("WITH", false));
    OK(skein_db_finish(db, patient()));
    MUST(has_span("WITH", false));
    MUST(is_servers_fault(db, "SELECT * FROM absent") && has_span("SELECT", true));
    MUST(is_servers_fault(db, "SELECT id FROM t a, t b"));
    MUST(!is_servers_fault(db, "INSERT INTO t (id) VALUES (1)"));
    if (kind != SKEIN_DB_SQLITE) {
        MUST(!is_servers_fault(db, "INSERT INTO t (id) VALUES (NULL)"));
        MUST(!is_servers_fault(db, "INSERT INTO t (id) VALUES ('ann')"));
    }
    if (kind == SKEIN_DB_POSTGRES) {
        EQUAL(skein_db_copy_in(db, "COPY t FROM STDIN", stalled_upload, NULL, patient()),
              -SKEIN_ETIMEDOUT);
        MUST(!failure_find(-SKEIN_ETIMEDOUT));
    }
    disconnect_db(db);
}

static void
end_reading(void *reader)
{
    pause_ms(50);
    run_sql(reader, "COMMIT");
}

/* An attached file has no write-ahead log, so its readers block a commit, which follows the rows of
 * RETURNING. */
static void
blocked_commit_repeats_no_rows(void)
{
    if (kind != SKEIN_DB_SQLITE)
        return;
    struct skein_db *reader = connect_db(), *db = connect_db();
    struct skein_scope scope;
    run_sql(db, text("ATTACH '%s/plain.db' AS plain; CREATE TABLE plain.ids (id)", setting.folder));
    run_sql(reader,
            text("ATTACH '%s/plain.db' AS plain; BEGIN; SELECT * FROM ids", setting.folder));
    /* So many rows reach the caller before the commit, which therefore cannot be tried again. */
    EQUAL(skein_db_exec(db,
                        "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT "
                        "10000) INSERT INTO ids SELECT i FROM r RETURNING id",
                        NULL, 0, patient()),
          -SKEIN_EBUSY);
    MUST(skein_db_last_error(db)->retry_safe);
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "reader", end_reading, reader, SKEIN_STACK_SMALL));
    EQUAL(skein_db_exec(db, "INSERT INTO ids VALUES (1) RETURNING id", NULL, 0, patient()), 1);
    skein_scope_join(&scope);
    EQUAL(number(db, "SELECT count(*) FROM ids"), 1);
    disconnect_db(reader);
    disconnect_db(db);
}

static void
commit_begins_no_hidden_transaction(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = fresh_table(), *reader = connect_db();
    run_sql(db, "SET completion_type = 'CHAIN'");
    OK(skein_db_begin(db, 0, patient()));
    OK(skein_db_commit(db, patient()));
    EQUAL(insert(db, 1), 1);
    EQUAL(number(reader, "SELECT count(*) FROM t"), 1);
    OK(skein_db_begin(db, 0, patient()));
    skein_db_rollback(db);
    EQUAL(insert(db, 2), 1);
    EQUAL(number(reader, "SELECT count(*) FROM t"), 2);
    disconnect_db(reader);
    disconnect_db(db);
}

/* The duplicate is handled, so it must not hide the later reason why the transaction has failed. */
static void
savepoint_is_lost_with_its_connection(void)
{
    if (kind == SKEIN_DB_SQLITE || pooled)
        return;
    bool mysql = kind == SKEIN_DB_MYSQL;
    struct skein_db *db = fresh_table(), *other = connect_db();
    long long id = number(db, mysql ? "SELECT CONNECTION_ID()" : "SELECT pg_backend_pid()");
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 1), 1);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 1), -SKEIN_EEXIST);
    run_sql(other, mysql ? text("KILL %lld", id) : text("SELECT pg_terminate_backend(%lld)", id));
    const char *sessions =
        mysql ? "information_schema.processlist WHERE id" : "pg_stat_activity WHERE pid";
    EVENTUALLY(number(other, text("SELECT count(*) FROM %s = %lld", sessions, id)) == 0);
    skein_db_rollback(db);
    EQUAL(skein_db_last_error(db)->code, -SKEIN_EEXIST);
    EQUAL(skein_db_commit(db, patient()), -SKEIN_ECLOSED);
    MUST(retry_safe(db));
    disconnect_db(other);
    disconnect_db(db);
}

/* These are the errors of a Galera node without a quorum, and of an account's limits. */
static void
mysql_refuses_for_a_while(void)
{
    static const struct {
        const char *text;
        int number, code;
        bool retry_safe;
    } errors[] = {
        {"WSREP has not yet prepared node for application use", 1047, -SKEIN_EREFUSED, true},
        {"Unknown command", 1047, -SKEIN_EREFUSED, false},
        {"User has exceeded the max_user_connections resource", 1226, -SKEIN_EBUSY, true},
        {"User has exceeded the max_queries_per_hour resource", 1226, -SKEIN_EREFUSED, false}};
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = connect_db();
    for (size_t i = 0; i < BASE_COUNT_OF(errors); i++) {
        const char *sql = text("SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = %d, MESSAGE_TEXT = '%s'",
                               errors[i].number, errors[i].text);
        EQUAL(skein_db_exec(db, sql, NULL, 0, patient()), errors[i].code);
        EQUAL(retry_safe(db), errors[i].retry_safe);
    }
    disconnect_db(db);
}

void
test_verdicts(void)
{
    static const struct test_case cases[] = {
        CASE(statements_stay_apart),
        CASE(commit_within_a_transaction),
        CASE(procedure_commits),
        CASE(mysql_commits_implicitly),
        CASE(late_write_has_a_true_verdict),
        CASE(script_stops_at_its_deadline),
        CASE(column_is_widened),
        CASE(replica_is_absent),
        CASE(rows_of_a_write_are_dropped),
        CASE(blame_and_spans),
        CASE(blocked_commit_repeats_no_rows),
        CASE(commit_begins_no_hidden_transaction),
        CASE(savepoint_is_lost_with_its_connection),
        CASE(mysql_refuses_for_a_while),
    };
    run_cases(cases, BASE_COUNT_OF(cases));
}
