/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the holder of a pooled connection gets the session that a new connection would have, and a
 * cached statement behaves as a new one would. */
#include <sys/stat.h>

#include "db/sql/md5.h"
#include "tests/db/sql.h"

static struct skein_db_pool *pool;

static void
open_pool_at(const char *address, const char *setup_sql, bool skips_reset)
{
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    options.db.skips_reset = skips_reset;
    options.conn_count_max = 1;
    options.connect_ns_max = options.db.cleanup_ns = 60000 * MS_NS;
    options.setup_sql = setup_sql;
    OK(skein_db_pool_open_why(&pool, address, &options, NULL));
}

static void
open_pool_of_one(const char *setup_sql)
{
    open_pool_at(url, setup_sql, false);
}

static struct skein_db *
acquire(void)
{
    struct skein_db *db;
    OK(skein_db_acquire(pool, &db, NULL, patient()));
    failure_context = skein_db_last_error(db)->text;
    return db;
}

static void
release(struct skein_db *db)
{
    failure_context = NULL;
    skein_db_release(db);
}

static struct skein_db_pool_stats
stats(void)
{
    struct skein_db_pool_stats read;
    skein_db_pool_stats_read(pool, &read);
    return read;
}

static const char *
first_text(struct skein_db *db, const char *sql)
{
    struct skein_db_row row;
    EQUAL(skein_db_get(db, sql, NULL, 0, &row, patient()), 1);
    return row.values[0].data;
}

#define NO_TENANT "SELECT coalesce(current_setting('app.tenant', true), '') = ''"
#define NO_LOCK "SELECT count(*) = 0 FROM pg_locks WHERE locktype = 'advisory'"
#define NO_TEMP "SELECT to_regclass('own') IS NULL"

static void
nothing_reaches_the_next_holder(void)
{
    static const struct {
        enum skein_db_kind kind;
        const char *change, *is_clean;
    } rows[] = {
        {SKEIN_DB_POSTGRES, "SET app.tenant = 'ann'", NO_TENANT},
        {SKEIN_DB_POSTGRES, "SELECT set_config('app.tenant', 'ann', false)", NO_TENANT},
        {SKEIN_DB_POSTGRES, "SELECT set_tenant(true)", NO_TENANT},
        {SKEIN_DB_POSTGRES, "INSERT INTO t SELECT count(*), \"public\".set_tenant(true) FROM t",
         NO_TENANT},
        {SKEIN_DB_POSTGRES, "SELECT pg_advisory_lock(7)", NO_LOCK},
        {SKEIN_DB_POSTGRES, "SELECT 1 INTO TEMP own", NO_TEMP},
        {SKEIN_DB_POSTGRES, "DO 'BEGIN CREATE TEMP TABLE own (); END'", NO_TEMP},
        {SKEIN_DB_POSTGRES, "SET ROLE app", "SELECT current_setting('role') = 'none'"},
        {SKEIN_DB_POSTGRES, "SET work_mem = 99", "SELECT current_setting('work_mem') = '77kB'"},
        {SKEIN_DB_POSTGRES, "DECLARE c CURSOR WITH HOLD FOR SELECT 1",
         "SELECT count(*) = 0 FROM pg_cursors WHERE name = 'c'"},
        {SKEIN_DB_POSTGRES, "PREPARE p AS SELECT 1",
         "SELECT count(*) = 0 FROM pg_prepared_statements WHERE from_sql"},
        {SKEIN_DB_POSTGRES, "SELECT prepare_own()",
         "SELECT count(*) = 0 FROM pg_prepared_statements WHERE from_sql"},
        {SKEIN_DB_POSTGRES, "SET default_transaction_read_only = on",
         "SELECT current_setting('transaction_read_only') = 'off'"},
        {SKEIN_DB_POSTGRES, "DISCARD ALL", "SELECT current_setting('work_mem') = '77kB'"},
        {SKEIN_DB_MYSQL, "SELECT LAST_INSERT_ID(5)", "SELECT LAST_INSERT_ID() = 0"},
        {SKEIN_DB_MYSQL, "SET @tenant = 1", "SELECT @tenant IS NULL"},
        {SKEIN_DB_MYSQL, "SELECT @tenant := 1", "SELECT @tenant IS NULL"},
        {SKEIN_DB_MYSQL, "SELECT 1 INTO @tenant", "SELECT @tenant IS NULL"},
        {SKEIN_DB_MYSQL, "CALL set_tenant()", "SELECT @tenant IS NULL"},
        {SKEIN_DB_MYSQL, "SELECT GET_LOCK('own', 0)", "SELECT IS_FREE_LOCK('own')"},
        {SKEIN_DB_MYSQL, "SET time_zone = '+03:00'", "SELECT NOW() = UTC_TIMESTAMP()"},
        {SKEIN_DB_MYSQL, "SET NAMES latin1", "SELECT @@character_set_client = 'utf8mb4'"},
        {SKEIN_DB_MYSQL, "SET @set_up = 0", "SELECT @set_up = 77"},
        {SKEIN_DB_MYSQL, "CREATE TEMPORARY TABLE t AS SELECT 1 AS id",
         "SELECT count(*) = 0 FROM t"},
        {SKEIN_DB_MYSQL, "USE information_schema", "SELECT DATABASE() = 'app'"},
        {SKEIN_DB_SQLITE, "PRAGMA foreign_keys = OFF", "PRAGMA foreign_keys"},
        {SKEIN_DB_SQLITE, "PRAGMA cache_size(5)", "SELECT cache_size = 77 FROM pragma_cache_size"},
        {SKEIN_DB_SQLITE, "CREATE TEMP TABLE t AS SELECT 1", "SELECT count(*) = 0 FROM t"},
        {SKEIN_DB_SQLITE, "CREATE TABLE \"temp\".t AS SELECT 1", "SELECT count(*) = 0 FROM t"},
        {SKEIN_DB_SQLITE, "INSERT INTO scratch VALUES (1)", "SELECT count(*) = 0 FROM scratch"},
        {SKEIN_DB_SQLITE, "INSERT INTO kept VALUES (1)",
         "SELECT last_insert_rowid() + changes() + total_changes() = 0"},
        {SKEIN_DB_SQLITE, "ATTACH ':memory:' AS own",
         "SELECT count(*) = 0 FROM pragma_database_list WHERE name = 'own'"},
    };
    static const char *const setups[] = {[SKEIN_DB_POSTGRES] = "SET work_mem = 77",
                                         [SKEIN_DB_MYSQL] = "SET @set_up = 77",
                                         [SKEIN_DB_SQLITE] =
                                             "PRAGMA cache_size = 77; CREATE TEMP TABLE scratch "
                                             "(i); CREATE TABLE IF NOT EXISTS kept (i)"};
    if (pooled)
        return;
    struct skein_db *db = fresh_table();
    if (kind != SKEIN_DB_SQLITE)
        run_sql(db, kind == SKEIN_DB_MYSQL ? "CREATE PROCEDURE set_tenant() SET @tenant = 1"
                                           : "CREATE FUNCTION set_tenant(bool) RETURNS int RETURN "
                                             "length(set_config('app.tenant', 'ann', false))");
    if (kind == SKEIN_DB_POSTGRES)
        run_sql(db, "CREATE FUNCTION prepare_own() RETURNS void LANGUAGE plpgsql AS "
                    "'BEGIN EXECUTE ''PREPARE p AS SELECT 1''; END'");
    disconnect_db(db);
    open_pool_of_one(setups[kind]);
    OK(skein_db_pool_share(pool, NULL));
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(rows); i++) {
        const char *change = rows[i / 2].change, *is_clean = rows[i / 2].is_clean;
        if (rows[i / 2].kind != kind)
            continue;
        if (i % 2) {
            MUST(skein_db_pool_query(pool, change, NULL, 0, NULL, NULL, NULL, patient()) >= 0);
        } else {
            db = acquire();
            run_sql(db, change);
            MUST(number(db, is_clean) == 0);
            release(db);
        }
        db = acquire();
        failure_context = change;
        EQUAL(number(db, is_clean), 1);
        release(db);
    }
    MUST(kind == SKEIN_DB_SQLITE || stats().pool.connect_count == (kind == SKEIN_DB_MYSQL ? 3 : 1));
    skein_db_pool_close(pool);
}

/* The statement's text shows no change, and the trigger is younger than the pool's connections. */
static void
a_trigger_leaves_nothing_behind(void)
{
    const char *is_clean = kind == SKEIN_DB_MYSQL ? "SELECT @tenant IS NULL" : NO_TENANT;
    if (kind == SKEIN_DB_SQLITE)
        return;
    disconnect_db(fresh_table());
    /* Only an administrator may create a trigger on a MariaDB with a binary log. */
    if (kind == SKEIN_DB_MYSQL) {
        struct skein_db *admin = connect_admin(setting.port);
        run_sql(admin, "CREATE TRIGGER mark BEFORE INSERT ON t FOR EACH ROW SET @tenant = 1");
        disconnect_db(admin);
    }
    open_pool_of_one(NULL);
    OK(skein_db_pool_share(pool, NULL));
    EQUAL(skein_db_pool_query(pool, is_clean, NULL, 0, NULL, NULL, NULL, patient()), 1);
    struct skein_db *db = connect_db();
    if (kind == SKEIN_DB_POSTGRES)
        run_sql(
            db,
            "CREATE OR REPLACE FUNCTION choose() RETURNS void LANGUAGE plpgsql AS 'BEGIN /**/ SET "
            "app.tenant = 1; END'; CREATE OR REPLACE FUNCTION mark() RETURNS trigger LANGUAGE "
            "plpgsql "
            "AS 'BEGIN PERFORM choose(); RETURN NEW; END'; CREATE TRIGGER mark BEFORE "
            "INSERT ON t FOR EACH ROW EXECUTE FUNCTION mark()");
    disconnect_db(db);
    for (int i = 0; i < 2; i++) {
        EQUAL(skein_db_pool_query(pool, "INSERT INTO t VALUES ($1, 0)", PARAMS(skein_db_int(i)),
                                  NULL, NULL, NULL, patient()),
              1);
        EQUAL(skein_db_pool_query(pool, text("SELECT 1 FROM t WHERE id = 0 AND (%s)", is_clean),
                                  NULL, 0, NULL, NULL, NULL, patient()),
              1);
    }
    EQUAL(stats().pool.connect_count, 1);
    skein_db_pool_close(pool);
    disconnect_db(fresh_table());
}

/* Neither a failure nor a rollback frees such a lock, and nobody takes the connection again. */
static void
a_release_frees_the_locks(void)
{
    const char *take = kind == SKEIN_DB_MYSQL ? "SELECT GET_LOCK('own', 0)"
                                              : "SELECT 1 / length(pg_advisory_lock(7)::text)";
    const char *is_free = kind == SKEIN_DB_MYSQL ? "SELECT IS_FREE_LOCK('own')" : NO_LOCK;
    const int result = kind == SKEIN_DB_MYSQL ? 1 : -SKEIN_EREFUSED;
    if (kind == SKEIN_DB_SQLITE || pooled)
        return;
    struct skein_db *other = connect_db();
    open_pool_of_one(NULL);
    struct skein_db *db = acquire();
    EQUAL(skein_db_exec(db, take, NULL, 0, patient()), result);
    EQUAL(number(other, is_free), 0);
    release(db);
    EVENTUALLY(number(other, is_free) == 1);
    EQUAL(skein_db_pool_query(pool, take, NULL, 0, NULL, NULL, NULL, patient()), result);
    EVENTUALLY(number(other, is_free) == 1);
    EQUAL(stats().pool.connect_count, 1);
    skein_db_pool_close(pool);
    disconnect_db(other);
}

/* The second run of this setup waits for the other connection's lock, and then fails. */
static void
nobody_gets_a_session_before_its_reset(void)
{
    if (kind != SKEIN_DB_POSTGRES || pooled)
        return;
    struct skein_db *other = fresh_table(), *db;
    open_pool_of_one("SELECT 1 / (1 - count(*)) FROM t");
    db = acquire();
    run_sql(db, "SET app.tenant = 'ann'");
    run_sql(other, "BEGIN; LOCK t; INSERT INTO t VALUES (1, 0)");
    release(db);
    EQUAL(skein_db_acquire(pool, &db, NULL, skein_deadline_in(20 * MS_NS)), -SKEIN_ETIMEDOUT);
    run_sql(other, "COMMIT");
    EQUAL(skein_db_acquire(pool, &db, NULL, patient()), -SKEIN_EREFUSED);
    run_sql(other, "DELETE FROM t");
    db = acquire();
    EQUAL(number(db, NO_TENANT), 1);
    release(db);
    skein_db_pool_close(pool);
    disconnect_db(other);
}

/* The server's reset keeps the role, and does not run init_connect. */
static void
the_server_is_asked_what_its_reset_leaves(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *admin = connect_admin(setting.port);
    run_sql(admin, "CREATE ROLE auditor; GRANT auditor TO app@'%'; "
                   "SET GLOBAL init_connect = 'SET @initial = 77'");
    run_sql(admin, "CREATE PROCEDURE audit() SQL SECURITY INVOKER SET ROLE auditor");
    open_pool_of_one(NULL);
    for (int i = 0; i < 4; i++) {
        struct skein_db *db = acquire();
        EQUAL(number(db, "SELECT @initial = 77 AND coalesce(CURRENT_ROLE(), 'NONE') = 'NONE'"), 1);
        run_sql(db, i == 2 ? "CALL audit()" : "SET @initial = 0");
        release(db);
        EQUAL(stats().pool.connect_count, i < 3 ? 1 : 2);
    }
    skein_db_pool_close(pool);
    open_pool_at(login_at("admin:word", text("127.0.0.1:%u", setting.port)), NULL, false);
    for (int i = 0; i < 2; i++) {
        struct skein_db *db = acquire();
        EQUAL(number(db, "SELECT @initial IS NULL"), 1);
        release(db);
    }
    skein_db_pool_close(pool);
    run_sql(admin, "SET GLOBAL init_connect = ''; DROP ROLE auditor; DROP PROCEDURE audit");
    disconnect_db(admin);
}

/* RESET ALL leaves both of these. The login's own role must come back too. */
static void
a_reset_restores_the_user_and_the_role(void)
{
    if (kind != SKEIN_DB_POSTGRES || pooled)
        return;
    const char *login = login_at("admin:word", text("127.0.0.1:%u", setting.port));
    open_pool_at(text("%s%coptions=-crole%%3Dscram", login, strchr(login, '?') ? '&' : '?'), NULL,
                 false);
    for (int i = 0; i < 3; i++) {
        struct skein_db *db = acquire();
        EQUAL(number(db, "SELECT session_user = 'admin' AND current_user = 'scram'"), 1);
        run_sql(db, i ? "SET ROLE NONE" : "SET SESSION AUTHORIZATION app");
        release(db);
    }
    EQUAL(stats().pool.connect_count, 1);
    skein_db_pool_close(pool);
}

static void
a_pooler_keeps_the_settings_of_the_login(void)
{
    if (!pooled)
        return;
    const char *end = strstr(url, "/app?");
    for (int i = 0; i < 2; i++) {
        open_pool_at(text("%.*s/%s%s&application_name=own", (int)(end - url), url,
                          i ? "session" : "app", end + 4),
                     "SET TIME ZONE 'America/Lima'; SELECT 1", false);
        for (int k = 0; k < 3; k++) {
            struct skein_db *db = acquire();
            MUST(strcmp(first_text(db, "SHOW TimeZone"), "America/Lima") == 0);
            MUST(strcmp(first_text(db, "SHOW application_name"), "own") == 0);
            run_sql(db, "SET TIME ZONE 'Europe/Rome'; SET application_name = other");
            MUST(strcmp(first_text(db, "SHOW TimeZone"), "Europe/Rome") == 0);
            release(db);
        }
        EQUAL(stats().pool.connect_count, 1);
        skein_db_pool_close(pool);
    }
}

static void
a_reset_keeps_the_collation(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    open_pool_of_one(NULL);
    for (int i = 0; i < 2; i++) {
        struct skein_db *db = acquire();
        MUST(strcmp(first_text(db, "SELECT @@collation_connection"), "utf8mb4_general_ci") == 0);
        run_sql(db, "SET @own = 1");
        release(db);
    }
    skein_db_pool_close(pool);
}

static ssize_t
give_one_line(void *is_given, void *out_data, size_t capacity, uint64_t deadline_ns)
{
    if (*(bool *)is_given)
        return 0;
    *(bool *)is_given = true;
    memcpy(out_data, "1\n", 2);
    return 2;
}

/* The locks of a session that the pooler has closed end a moment later, and nobody inherits them.
 */
static void
is_left_clean(struct skein_db *other)
{
    EQUAL(number(other, "SELECT (" NO_TENANT ") AND (" NO_TEMP ") AND (" NO_LOCK
                        " AND pid = pg_backend_pid())"),
          1);
    EVENTUALLY(number(other, NO_LOCK) == 1);
}

/* The database "narrow" has one session, which the other client gets while the first holds on. */
static void
nothing_reaches_another_client_of_a_pooler(void)
{
    static const char *const useless[] = {
        "SET app.tenant = 'ann'", "SELECT set_config('app.tenant', 'ann', false)",
        "SELECT pg_advisory_lock(7)", "CREATE TEMP TABLE own ()", "PREPARE p AS SELECT 1"};
    const char *call = "SELECT take_tenant()";
    const char *is_clean = "SELECT (" NO_TENANT ") AND (" NO_LOCK ") AND (" NO_TEMP ")";
    if (!pooled)
        return;
    const char *end = strstr(url, "/app?");
    struct skein_db *db = connect_to(text("%.*s/narrow%s", (int)(end - url), url, end + 4));
    struct skein_db *other = connect_to(text("%.*s/narrow%s", (int)(end - url), url, end + 4));
    run_sql(db, "CREATE FUNCTION take_tenant() RETURNS void LANGUAGE plpgsql AS 'BEGIN SET "
                "app.tenant = 1; PERFORM pg_advisory_lock(7); CREATE TEMP TABLE own (); END'");
    run_sql(db, "SET TIME ZONE 'America/Lima'");
    for (size_t i = 0; i < BASE_COUNT_OF(useless); i++) {
        EQUAL(skein_db_script(db, useless[i], patient()), -SKEIN_EINVALID);
        EQUAL(skein_db_exec(db, useless[i], NULL, 0, patient()), -SKEIN_EINVALID);
    }
    for (int way = 0; way < 8; way++) {
        if (way >= 4 && way < 7)
            OK(skein_db_begin(db, 0, patient()));
        if (way == 0 || way == 4 || way == 5)
            EQUAL(skein_db_exec(db, call, NULL, 0, patient()), 1);
        else if (way == 1)
            OK(skein_db_batch(db, &(struct skein_db_step){call}, 1, NULL, NULL, patient()));
        else if (way == 2)
            run_sql(db, call);
        else if (way == 3)
            run_sql(db, text("BEGIN; %s; COMMIT -- done", call));
        else
            run_sql(db, text("%sSET app.tenant = 'ann'", way == 7 ? "BEGIN; " : ""));
        MUST(way < 4 || number(db, NO_TENANT) == 0);
        if (way == 5)
            skein_db_rollback(db);
        else if (way == 7)
            OK(skein_db_exec(db, "COMMIT", NULL, 0, patient()));
        else if (way >= 4)
            OK(skein_db_commit(db, patient()));
        EQUAL(number(other, is_clean), 1);
        MUST(strcmp(first_text(db, "SHOW TimeZone"), "America/Lima") == 0);
    }
    const char *fails = "SELECT 1 / length(take_tenant()::text)";
    EQUAL(skein_db_exec(db, fails, NULL, 0, patient()), -SKEIN_EREFUSED);
    EQUAL(number(other, is_clean), 1);
    EQUAL(skein_db_batch(db, &(struct skein_db_step){fails}, 1, NULL, NULL, patient()),
          -SKEIN_EREFUSED);
    EQUAL(number(other, is_clean), 1);
    EQUAL(skein_db_script(db, text("SELECT 1; %s", fails), patient()), -SKEIN_EREFUSED);
    EQUAL(number(other, is_clean), 1);
    run_sql(db, "CREATE PROCEDURE half() LANGUAGE plpgsql AS 'BEGIN PERFORM take_tenant(); COMMIT; "
                "RAISE ''no''; END'");
    static const char *const unwrapped[] = {
        "DO 'BEGIN PERFORM take_tenant(); RAISE ''no''; END'", "CALL half()",
        "CREATE TABLE made AS SELECT 1 / length(take_tenant()::text)",
        "BEGIN; SELECT take_tenant(); COMMIT; SELECT 1 / 0",
        "SELECT take_tenant(); COMMIT; SELECT 1 / 0; BEGIN"};
    for (size_t i = 0; i < BASE_COUNT_OF(unwrapped) + 2 * 3; i++) {
        struct skein_db_step step = {unwrapped[i < 6 ? i / 2 : i - 6]};
        EQUAL(i >= 6  ? skein_db_script(db, step.sql, patient())
              : i % 2 ? skein_db_batch(db, &step, 1, NULL, NULL, patient())
                      : skein_db_exec(db, step.sql, NULL, 0, patient()),
              -SKEIN_EREFUSED);
        is_left_clean(other);
        MUST(strcmp(first_text(db, "SHOW TimeZone"), "America/Lima") == 0);
    }
    EQUAL(skein_db_exec(db, "DO 'BEGIN PERFORM take_tenant(); COMMIT; PERFORM pg_sleep(60); END'",
                        NULL, 0, skein_deadline_in(500 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    is_left_clean(other);
    /* A failure within a script's own transaction leaves that open, as on a direct connection. */
    EQUAL(skein_db_script(db, text("BEGIN; SAVEPOINT s; %s; COMMIT", fails), patient()),
          -SKEIN_EREFUSED);
    run_sql(db, "ROLLBACK TO s; COMMIT");
    run_sql(db, "VACUUM pg_am");
    EQUAL(number(other, is_clean), 1);
    run_sql(db, "EXPLAIN ANALYZE SELECT take_tenant()");
    EQUAL(number(other, is_clean), 1);
    run_sql(db, "CREATE TABLE copied (i int UNIQUE INITIALLY DEFERRED, taken text DEFAULT "
                "take_tenant()::text)");
    for (int i = 0; i < 2; i++) {
        EQUAL(skein_db_copy_in(db, "COPY copied (i) FROM STDIN", give_one_line, &(bool){false},
                               patient()),
              i ? -SKEIN_EEXIST : 1);
        EQUAL(number(other, is_clean), 1);
    }
    OK(skein_db_begin(db, 0, patient()));
    run_sql(db, "INSERT INTO copied VALUES (1)");
    EQUAL(skein_db_commit(db, patient()), -SKEIN_EEXIST);
    is_left_clean(other);
    /* Each transaction writes what the other has read, so the second commit fails. */
    struct skein_db *rival = connect_db();
    for (int i = 0; i < 2; i++) {
        OK(skein_db_begin(i ? db : rival, SKEIN_DB_SERIALIZABLE, patient()));
        run_sql(i ? db : rival,
                text("INSERT INTO copied SELECT count(*) + %d, '' FROM copied", i + 1));
    }
    run_sql(db, "SET LOCAL TIME ZONE 'Europe/Rome'; SELECT take_tenant()");
    OK(skein_db_commit(rival, patient()));
    EQUAL(skein_db_commit(db, patient()), -SKEIN_EBUSY);
    MUST(skein_db_last_error(db)->retry_safe);
    is_left_clean(other);
    MUST(strcmp(first_text(db, "SHOW TimeZone"), "America/Lima") == 0);
    disconnect_db(rival);
    disconnect_db(other);
    disconnect_db(db);

    db = connect_to(text("%.*s/session%s", (int)(end - url), url, end + 4));
    run_sql(db, useless[0]);
    EQUAL(number(db, NO_TENANT), 0);
    disconnect_db(db);
}

/* The escape form of these bytes would pass for base64. The URL's own options must stay. */
static void
bytes_in_json_are_in_hex(void)
{
    const char *sql = "SELECT to_json('abcd'::bytea)";
    if (kind != SKEIN_DB_POSTGRES)
        return;
    if (pooled) {
        const char *end = strstr(url, "/app?");
        struct skein_db *db = connect_to(text("%.*s/escape%s", (int)(end - url), url, end + 4));
        for (int i = 0; i < 2; i++)
            EQUAL(skein_db_exec(db, sql, NULL, 0, patient()), -SKEIN_EINVALID);
        disconnect_db(db);
        return;
    }
    open_pool_at(text("%s&options=-cbytea_output%%3Descape%%20-cwork_mem%%3D77", url), NULL, false);
    for (int i = 0; i < 2; i++) {
        struct skein_db *db = acquire();
        MUST(strcmp(first_text(db, sql), "\"\\\\x61626364\"") == 0);
        MUST(strcmp(first_text(db, "SHOW work_mem"), "77kB") == 0);
        release(db);
    }
    skein_db_pool_close(pool);
}

/* The old types would give other answers without an error. */
static void
queries_follow_their_columns(void)
{
    static const struct {
        const char *before, *after, *stored, *asked;
    } rows[] = {{"timestamptz", "date", "2020-01-01", "2020-01-01 12:00:00"},
                {"timestamp", "timestamptz", "2020-01-01 00:00+00", "2020-01-01 05:00+05"},
                {"numeric", "real", "0.1", "0.1"},
                {"date", "text", "soon", "soon"}};
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = connect_db();
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        char sql[64];
        const struct skein_db_value first = skein_db_text(i == 2 ? "1.0" : "1999-01-01");
        snprintf(sql, sizeof(sql), "SELECT 1 FROM retyped WHERE x = $1 -- %zu", i);
        run_sql(db, text("CREATE TABLE retyped (x %s)", rows[i].before));
        for (int k = 0; k < 3; k++)
            EQUAL(skein_db_exec(db, sql, &first, 1, patient()), 0);
        MUST(pooled || number(db, text("SELECT generic_plans + custom_plans FROM "
                                       "pg_prepared_statements WHERE statement = '%s'",
                                       sql)) == 3);
        run_sql(db, text("ALTER TABLE retyped ALTER x TYPE %s USING NULL; INSERT INTO retyped "
                         "VALUES ('%s')",
                         rows[i].after, rows[i].stored));
        EQUAL(skein_db_exec(db, sql, PARAMS(skein_db_text(rows[i].asked)), patient()), 1);
        run_sql(db, "DROP TABLE retyped");
    }
    disconnect_db(db);
}

static int
use_local_settings(struct skein_db *db, void *arg)
{
    if (kind == SKEIN_DB_POSTGRES)
        run_sql(db, "SET LOCAL work_mem = 99; SELECT set_config('app.tenant', lower('A'), true), "
                    "pg_advisory_xact_lock(7)");
    run_sql(db, "UPDATE t SET n = coalesce(n, 0) + 1 WHERE id IN (SELECT abs(1) AS temp)");
    return (int)skein_db_exec(db, "INSERT INTO t (id, n) SELECT count(*), 0 FROM t", NULL, 0,
                              SKEIN_NEVER);
}

/* Each run of the setup leaves a row. SQLite has nothing to set up again. */
static void
only_the_option_skips_the_reset(void)
{
    for (int skips = 0; skips < 2; skips++) {
        struct skein_db *db = fresh_table();
        open_pool_at(url, "INSERT INTO t SELECT -1 - count(*), 0 FROM t", skips);
        for (int i = 0; i < 3; i++)
            EQUAL(skein_db_transact(pool, i ? SKEIN_DB_SERIALIZABLE : 0, use_local_settings, NULL,
                                    NULL, patient()),
                  1);
        release(acquire());
        release(acquire());
        EQUAL(number(db, "SELECT count(*) FROM t WHERE id < 0"),
              skips || pooled || kind == SKEIN_DB_SQLITE ? 1 : 4);
        EQUAL(stats().pool.connect_count, 1);
        skein_db_pool_close(pool);
        disconnect_db(db);
    }
}

static const char *
write_migration(const char *name, const char *content)
{
    const char *directory = text("%s/settings", setting.folder);
    (void)mkdir(directory, 0700);
    FILE *file = fopen(text("%s/%s", directory, name), "w");
    MUST(file && fputs(content, file) >= 0 && fclose(file) == 0);
    return directory;
}

static void
a_migration_leaves_nothing_behind(void)
{
    static const struct {
        const char *change, *is_clean, *leftover, *is_gone;
    } rows[] = {[SKEIN_DB_POSTGRES] =
                    {"SET app.tenant = 'ann'; DO $$ BEGIN PERFORM set_config('app.own', "
                     "'1', false); IF current_setting('transaction_timeout', true) IS NOT "
                     "NULL THEN SET transaction_timeout = '1h'; END IF; END $$",
                     "(" NO_TENANT " AND coalesce(current_setting('app.own', true), '') "
                     "= '' AND coalesce(current_setting('transaction_timeout', true), "
                     "'0') = '0')::int",
                     "CREATE TEMP TABLE own ()", NO_TEMP},
                [SKEIN_DB_MYSQL] =
                    {"SET sql_log_bin = 0, @@SESSION.lock_wait_timeout := 7, sql_select_limit "
                     "= 9; BEGIN; UPDATE t SET n = 1 -- port = 1",
                     "@@sql_log_bin AND @@lock_wait_timeout <> 7 AND @@sql_select_limit > 9",
                     "SET @own = 1", "SELECT @own IS NULL"},
                [SKEIN_DB_SQLITE] = {
                    "PRAGMA synchronous = OFF; BEGIN; PRAGMA recursive_triggers(1)",
                    "(SELECT synchronous = 2 AND NOT recursive_triggers FROM "
                    "pragma_synchronous, pragma_recursive_triggers)",
                    "CREATE TEMP TABLE own (i)", "SELECT count(*) = 0 FROM sqlite_temp_master"}};
    char why[SKEIN_WHY_BYTES_MAX];
    if (pooled)
        return;
    struct skein_db *db = fresh_table();
    run_sql(db, "DROP TABLE IF EXISTS skein_migrations");
    write_migration("1_change.sql", text("-- no transaction\n%s", rows[kind].change));
    const char *directory =
        write_migration("2_look.sql", text("INSERT INTO t VALUES (1, %s); %s", rows[kind].is_clean,
                                           rows[kind].leftover));
    /* Only an administrator may set sql_log_bin. */
    const char *address = url;
    if (kind == SKEIN_DB_MYSQL)
        address = login_at("admin:word", text("127.0.0.1:%u", setting.port));
    OK(skein_db_pool_open_why(&pool, address, NULL, NULL));
    failure_context = why;
    EQUAL(skein_db_pool_migrate(pool, directory, why, patient()), 2);
    EQUAL(number(db, "SELECT n FROM t"), 1);
    disconnect_db(db);
    db = acquire();
    EQUAL(number(db, rows[kind].is_gone), 1);
    release(db);
    skein_db_pool_close(pool);
}

/* Programs of 0.9.0 let the server compute the name. The lengths lie around a block's end. */
static void
the_migration_lock_keeps_its_name(void)
{
    char name[131], digest[DB_MD5_TEXT_BYTES];
    if (kind == SKEIN_DB_SQLITE)
        return;
    struct skein_db *db = connect_db(), *other = connect_db();
    for (size_t bytes = 0; bytes < sizeof(name) && !is_oracle; bytes++) {
        name[bytes] = 0;
        db_md5(name, bytes, digest);
        MUST(strcmp(first_text(db, text("SELECT md5('%s')", name)), digest) == 0);
        name[bytes] = (char)('a' + bytes % 26);
    }
    if (kind == SKEIN_DB_MYSQL) {
        EQUAL(number(other,
                     "SELECT GET_LOCK('skein_migrations.d2a57dc1d883fd21fb9951699df71cc7', 0)"),
              1);
        EQUAL(skein_db_migrate(db, write_migration("README", ""), skein_deadline_in(300 * MS_NS)),
              -SKEIN_ETIMEDOUT);
    }
    disconnect_db(other);
    disconnect_db(db);
}

static void
parameters_forget_earlier_types(void)
{
    const char *find = "SELECT 1 FROM words WHERE word = $1",
               *add = "INSERT INTO words VALUES ($1)";
    const char *sum = "SELECT 1 FROM t WHERE id + 0 = $1";
    struct skein_db *db = fresh_table();
    run_sql(db, "CREATE TABLE words (word VARCHAR(40)); INSERT INTO words VALUES ('abc'), ('12');"
                "INSERT INTO t VALUES (9007199254740992, 0), (9007199254740993, 0)");
    EQUAL(skein_db_exec(db, find, PARAMS(skein_db_int(12)), patient()), 1);
    EQUAL(skein_db_exec(db, find, PARAMS(skein_db_null()), patient()), 0);
    EQUAL(skein_db_exec(db, find, PARAMS(skein_db_text("unknown")), patient()), 0);
    EQUAL(skein_db_exec(db, add, PARAMS(skein_db_int(8080)), patient()), 1);
    EQUAL(skein_db_exec(db, add, PARAMS(skein_db_text("01234")), patient()), 1);
    EQUAL(skein_db_exec(db, add, PARAMS(skein_db_real(0.5)), patient()), 1);
    EQUAL(skein_db_exec(db, add, PARAMS(skein_db_text("1.10")), patient()), 1);
    EQUAL(number(db, "SELECT count(*) FROM words WHERE word IN ('01234', '1.10')"), 2);
    const struct skein_db_value id = skein_db_text("9007199254740993");
    int64_t fresh_count = skein_db_exec(db, sum, &id, 1, patient());
    MUST(skein_db_exec(db, sum, PARAMS(skein_db_text("1e300")), patient()) <= 0);
    EQUAL(skein_db_exec(db, sum, &id, 1, patient()), fresh_count);
    disconnect_db(db);
}

static void
writes_follow_their_columns(void)
{
    const struct {
        const char *before, *after;
        struct skein_db_value value;
        const char *stored;
    } rows[] = {{"bytea", "text", skein_db_text("hello"), "hello"},
                {"bytea", "text", skein_db_blob("a\\b \xc3\xa9", 6), "a\\b \xc3\xa9"},
                {"bytea", "int", skein_db_text("1234"), "1234"},
                {"text", "bytea", skein_db_blob("\\x41", 4), "\\x5c783431"},
                {"text", "bytea", skein_db_blob("a\0", 2), "\\x6100"},
                {"boolean", "text", skein_db_int(1), "1"},
                {"float8", "numeric", skein_db_real(0.1 + 0.2), "0.30000000000000004"}};
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = connect_db();
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        char sql[64];
        snprintf(sql, sizeof(sql), "INSERT INTO retyped VALUES ($1) -- %zu", i);
        run_sql(db, text("CREATE TABLE retyped (x %s)", rows[i].before));
        EQUAL(skein_db_exec(db, sql, PARAMS(skein_db_null()), patient()), 1);
        run_sql(db, text("DELETE FROM retyped; ALTER TABLE retyped ALTER x TYPE %s USING NULL",
                         rows[i].after));
        EQUAL(skein_db_exec(db, sql, &rows[i].value, 1, patient()), 1);
        failure_context = first_text(db, "SELECT x::text FROM retyped");
        MUST(strcmp(failure_context, rows[i].stored) == 0);
        run_sql(db, "DROP TABLE retyped");
    }
    for (int hour = 0; hour < 2; hour++) {
        OK(skein_db_begin(db, 0, patient()));
        run_sql(db, text("SET LOCAL TIME ZONE %d", -hour));
        EQUAL(number(db, "SELECT extract(epoch FROM timestamptz '1970-01-01')::int"),
              hour * 3600LL);
        skein_db_rollback(db);
    }
    disconnect_db(db);
}

static void
plain_sql_cannot_nest_a_transaction(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *db = fresh_table();
    for (int i = 0; i < 2; i++) {
        OK(skein_db_begin(db, 0, patient()));
        EQUAL(insert(db, 1), 1);
        EQUAL(i ? skein_db_script(db, "DO 1; BEGIN", patient())
                : skein_db_exec(db, "START TRANSACTION", NULL, 0, patient()),
              -SKEIN_EINVALID);
        skein_db_rollback(db);
    }
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);
    disconnect_db(db);
}

static int
run_endlessly(struct skein_db *db, void *arg)
{
    return (int)skein_db_exec(db, endless_sql, NULL, 0, SKEIN_NEVER);
}

static void
a_shielded_transaction_ends_at_its_deadline(void)
{
    open_pool_of_one(NULL);
    release(acquire());
    skein_shield(true);
    EQUAL(skein_db_transact(pool, 0, run_endlessly, NULL, NULL, skein_deadline_in(200 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    skein_shield(false);
    skein_db_pool_close(pool);
}

/* No caller waits as long as a login takes, and no login is begun twice. */
static void
a_login_outlasts_its_callers(void)
{
    struct skein_db *db;
    disconnect_db(fresh_table());
    open_pool_of_one("INSERT INTO t SELECT count(*), 0 FROM t");
    EVENTUALLY(skein_db_acquire(pool, &db, NULL, skein_now_ns() + 1) == 0);
    EQUAL(number(db, "SELECT count(*) FROM t"), 1);
    skein_db_close(db);
    /* Closing the pool ends a login that nobody waits for. */
    if (skein_db_acquire(pool, &db, NULL, skein_now_ns() + 1) == 0)
        release(db);
    skein_db_pool_close(pool);
}

void
test_sessions(void)
{
    static const struct test_case cases[] = {
        CASE(nothing_reaches_the_next_holder),
        CASE(a_trigger_leaves_nothing_behind),
        CASE(a_release_frees_the_locks),
        CASE(nobody_gets_a_session_before_its_reset),
        CASE(the_server_is_asked_what_its_reset_leaves),
        CASE(a_reset_restores_the_user_and_the_role),
        CASE(a_pooler_keeps_the_settings_of_the_login),
        CASE(a_reset_keeps_the_collation),
        CASE(nothing_reaches_another_client_of_a_pooler),
        CASE(bytes_in_json_are_in_hex),
        CASE(queries_follow_their_columns),
        CASE(only_the_option_skips_the_reset),
        CASE(a_migration_leaves_nothing_behind),
        CASE(the_migration_lock_keeps_its_name),
        CASE(parameters_forget_earlier_types),
        CASE(writes_follow_their_columns),
        CASE(plain_sql_cannot_nest_a_transaction),
        CASE(a_shielded_transaction_ends_at_its_deadline),
        CASE(a_login_outlasts_its_callers),
    };
    run_cases(cases, BASE_COUNT_OF(cases));
}
