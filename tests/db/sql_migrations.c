/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: migrations are applied once and lose no rows, whatever a file does to its session. */
#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "tests/db/sql.h"

static char directory[300];

/* NULL removes the file. */
static void
put_file(const char *name, const char *content)
{
    const char *path = text("%s/%s", directory, name);
    if (!content) {
        OK(unlink(path));
        return;
    }
    FILE *file = fopen(path, "w");
    MUST(file && fputs(content, file) >= 0 && fclose(file) == 0);
}

static int
migrate_concurrently(void *total, size_t index)
{
    struct skein_db *db = connect_db();
    int rc = skein_db_migrate(db, directory, patient());
    MUST(rc >= 0);
    *(int *)total += rc;
    disconnect_db(db);
    return 0;
}

static void
refused(struct skein_db *db, const char *name, const char *content, int code, const char *why)
{
    put_file(name, content);
    EQUAL(skein_db_migrate(db, directory, patient()), code);
    MUST(strstr(skein_db_last_error(db)->text, name) && strstr(skein_db_last_error(db)->text, why));
    if (content)
        put_file(name, NULL);
}

static void
migrations(void)
{
    snprintf(directory, sizeof(directory), "%s/migrations", setting.folder);
    struct skein_db *db = connect_db();
    EQUAL(skein_db_migrate(db, directory, patient()), -ENOENT);
    OK(mkdir(directory, 0700));
    put_file("README.md", "not SQL");
    put_file("1_create.sql", "CREATE TABLE m (i INT);\nINSERT INTO m VALUES (1);\n");
    put_file("9_double.sql", "UPDATE m SET i = i * 2; -- a comment at the end\n-- and another");
    put_file("10_add.sql", "UPDATE m SET i = i + 1");
    int total = 0;
    run_fibers(4, migrate_concurrently, &total);
    failure_context = skein_db_last_error(db)->text;
    MUST(total == 3 && number(db, "SELECT i FROM m") == 3);

    refused(db, "1_create.sql", "SELECT 1", -SKEIN_ECORRUPT, "has changed");
    put_file("1_create.sql", "\xef\xbb\xbf"
                             "CREATE TABLE m (i INT);\r\nINSERT INTO m VALUES (1);");
    OK(skein_db_migrate(db, directory, patient()));
    refused(db, "5_late.sql", "SELECT 1", -SKEIN_EINVALID, "renumber");
    refused(db, "010_again.sql", "SELECT 1", -SKEIN_EINVALID, "same number");
    refused(db, "users.sql", "SELECT 1", -SKEIN_EINVALID, "001_users.sql");
    static const char *const undo_marks[] = {"-- +goose Down", "-- +migrate Down notransaction",
                                             "-- migrate:down", "-- //@UNDO",
                                             "---- create above / drop below ----"};
    for (size_t i = 0; i < BASE_COUNT_OF(undo_marks); i++)
        refused(db, "11_both.sql",
                text("SELECT '\n-- +goose Down';\n%s\nDELETE FROM m", undo_marks[i]),
                -SKEIN_EINVALID, "line 3");
    refused(db, "11_m.down.sql", "DELETE FROM m", -SKEIN_EINVALID, "undoes");
    refused(db, "11_bad.sql", "UPDATE m SET i = 0; UPDATE nowhere SET i = 0", -SKEIN_EREFUSED,
            "nowhere");
    EQUAL(number(db, "SELECT i FROM m"), 3);

    put_file("11_index.sql",
             text("-- no transaction\n%s", kind == SKEIN_DB_POSTGRES
                                               ? "CREATE INDEX CONCURRENTLY mi ON m (i)"
                                           : kind == SKEIN_DB_SQLITE ? "VACUUM"
                                                                     : "OPTIMIZE TABLE m"));
    put_file("12_empty.sql", "-- nothing yet\n");
    EQUAL(skein_db_migrate(db, directory, patient()), 2);
    /* An older program still starts, but a hole in the history is an error. */
    put_file("12_empty.sql", NULL);
    OK(skein_db_migrate(db, directory, patient()));
    put_file("12_empty.sql", "-- nothing yet\n");
    refused(db, "10_add.sql", NULL, -SKEIN_ECORRUPT, "is not in");
    put_file("10_add.sql", "UPDATE m SET i = i + 1");

    const char *half = "CREATE TABLE half (i INT); UPDATE nowhere SET i = 0";
    refused(db, "13_half.sql", half, -SKEIN_EREFUSED, "nowhere");
    refused(db, "13_half.sql", half, kind == SKEIN_DB_MYSQL ? -SKEIN_ECORRUPT : -SKEIN_EREFUSED,
            kind == SKEIN_DB_MYSQL ? "half done" : "nowhere");
    disconnect_db(db);
}

/* **Returns** a connection to a database without records, for the new directory @name. */
static struct skein_db *
start_over(const char *name)
{
    struct skein_db *db = fresh_table();
    snprintf(directory, sizeof(directory), "%s/%s", setting.folder, name);
    OK(mkdir(directory, 0700));
    run_sql(db, "DROP TABLE IF EXISTS skein_migrations");
    return db;
}

static void
files_of_other_editors(void)
{
    struct skein_db *db = start_over("editors");
    put_file("1_cr.sql", "-- rows\rINSERT INTO t VALUES (1, 0);\r");
    EQUAL(skein_db_migrate(db, directory, patient()), 1);
    EQUAL(number(db, "SELECT count(*) FROM t"), 1);
    EQUAL(number(db, "SELECT count(*) FROM skein_migrations WHERE checksum = "
                     "'778a00bc443af1131114396d68e2eb3dc1042bf2'"),
          1);
    put_file("1_cr.sql", "-- rows\nINSERT INTO t VALUES (1, 0);\n");
    OK(skein_db_migrate(db, directory, patient()));

    const char *old = "SELECT 1;\r\nSELECT 'caf\xe9 \x80\x9f'";
    refused(db, "2_old.sql", old, -SKEIN_EINVALID, "line 2 is not UTF-8");
    refused(db, "2_wide.sql", "\xff\xfeS", -SKEIN_EINVALID, "UTF-16");
    refused(db, "2_lines.sql",
            "-- a\xe2\x80\xa8"
            "DELETE FROM t",
            -SKEIN_EINVALID, "line end");
    if (kind != SKEIN_DB_POSTGRES)
        refused(db, "2_mixed.sql", "-- a\rDELETE FROM t\n", -SKEIN_EINVALID, "line end");
    /* Release 0.10.0 has applied the file, which is recognized before and after its conversion. */
    run_sql(db, "INSERT INTO skein_migrations VALUES (2, '2_old.sql', "
                "'9fdbe6029900f86e8578669e0521634dbc40d727', 0, 1)");
    put_file("2_old.sql", old);
    OK(skein_db_migrate(db, directory, patient()));
    put_file("2_old.sql", "SELECT 1;\nSELECT 'café €Ÿ'");
    OK(skein_db_migrate(db, directory, patient()));
    refused(db, "2_old.sql", "SELECT 1;\nSELECT 'cafè €Ÿ'", -SKEIN_ECORRUPT, "has changed");
    disconnect_db(db);
}

/* What the next start of a program applies. */
static int
migrate_at(const char *address)
{
    struct skein_db *db = connect_to(address);
    int rc = skein_db_migrate(db, directory, patient());
    MUST(rc >= 0);
    disconnect_db(db);
    return rc;
}

static void
migration_changes_its_session(void)
{
    static const char *const changes[] = {
        [SKEIN_DB_POSTGRES] = "SELECT set_config('search_path', '', false); SET work_mem = 99; "
                              "SET ROLE app; CREATE TEMP TABLE skein_migrations () ON COMMIT DROP",
        [SKEIN_DB_MYSQL] = "SET autocommit = 0, foreign_key_checks = 0, sql_mode = 'ANSI'; "
                           "SET NAMES latin1; LOCK TABLES t WRITE; USE information_schema",
        [SKEIN_DB_SQLITE] =
            "CREATE TEMP TABLE skein_migrations (i); PRAGMA legacy_alter_table = 1"};
    static const char *const unchanged[] = {
        [SKEIN_DB_POSTGRES] = "SELECT count(*) = 0 FROM pg_settings WHERE source = 'session' "
                              "AND name IN ('search_path', 'work_mem')",
        [SKEIN_DB_MYSQL] = "SELECT @@autocommit AND @@foreign_key_checks AND @@sql_mode NOT LIKE "
                           "'%ANSI%' AND @@character_set_client = 'utf8mb4'",
        [SKEIN_DB_SQLITE] = "SELECT NOT legacy_alter_table FROM pragma_legacy_alter_table"};
    struct skein_db *db = start_over("session");
    put_file("1_dump.sql", text("INSERT INTO t VALUES (1, 0); %s", changes[kind]));
    put_file("2_commit.sql", "UPDATE t SET n = n + 1; COMMIT; BEGIN; UPDATE t SET n = n + 1");
    put_file("3_savepoint.sql", "SAVEPOINT s; UPDATE t SET n = 50; ROLLBACK TO s -- ; ROLLBACK");
    EQUAL(skein_db_migrate(db, directory, patient()), 3);
    EQUAL(number(db, unchanged[kind]), 1);
    EQUAL(migrate_at(url), 0);
    failure_context = skein_db_last_error(db)->text;
    refused(db, "4_undo.sql", "ROLLBACK; UPDATE t SET n = n + 1", -SKEIN_EINVALID, "savepoint");
    refused(db, "4_forget.sql",
            text("DELETE FROM %sskein_migrations WHERE version = 4; UPDATE t SET n = n + 1",
                 kind == SKEIN_DB_SQLITE ? "main." : ""),
            -SKEIN_ECORRUPT, "own record");
    EQUAL(number(db, "SELECT n FROM t"), 2);
    disconnect_db(db);
}

static void
migration_without_transaction(void)
{
    static const char *const slow[] = {
        [SKEIN_DB_POSTGRES] =
            "CREATE INDEX CONCURRENTLY t1 ON t (n); /* a /* nested; */ comment; */\n"
            "DO $x$ BEGIN PERFORM pg_sleep(0.3), '$$;'; END $x$; SELECT E'\\';', 'a\\', 1 \";\";"
            "CREATE FUNCTION two() RETURNS int BEGIN ATOMIC SELECT 1; SELECT CASE WHEN true THEN 2 "
            "END; END; CREATE INDEX CONCURRENTLY t2 ON t (n); DEALLOCATE ALL;",
        [SKEIN_DB_MYSQL] = "DO SLEEP(0.3); CREATE PROCEDURE undo_all() BEGIN DO 1; ROLLBACK; END;",
        [SKEIN_DB_SQLITE] = "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r LIMIT "
                            "1000000) SELECT count(*) FROM r;"};
    struct skein_db *db = start_over("bare");
    int total = 0;
    put_file("1_slow.sql", text("-- no transaction\n%s INSERT INTO t VALUES (1, 0)", slow[kind]));
    put_file("2_add.sql", "UPDATE t SET n = n + 1");
    run_fibers(4, migrate_concurrently, &total);
    MUST(total == 2 && number(db, "SELECT n FROM t") == 1);
    failure_context = skein_db_last_error(db)->text;
    refused(db, "3_half.sql", "-- no transaction\nUPDATE nowhere SET i = 0", -SKEIN_EREFUSED,
            "nowhere");
    refused(db, "3_half.sql", "-- no transaction\nSELECT 1", -SKEIN_ECORRUPT, "half done");
    disconnect_db(db);
}

static void
migration_from_a_dump(void)
{
    static const char *const dumps[] = {
        [SKEIN_DB_POSTGRES] = "--\n-- dump\n--\n\n\\restrict a1B\n\nINSERT INTO t VALUES (1, "
                              "length('\n\\restrict x'));\n\\unrestrict a1B\n",
        [SKEIN_DB_MYSQL] =
            "/*!40101 SET NAMES utf8mb4 */;\nCREATE TABLE d (i INT,\ndelimiter INT);\n"
            "-- DELIMITER !\ndelimiter $$\nDROP PROCEDURE IF EXISTS p$$ $$\n"
            "CREATE PROCEDURE p() BEGIN IF 0 THEN DO 1; ROLLBACK; END IF; /* $$ */ -- it's $$\n"
            "INSERT INTO t VALUES (1, length('$$;')); END$$\nDELIMITER ;;\n"
            "/*!50003 CREATE*/ /*!50003 PROCEDURE q() BEGIN CALL p(); UPDATE t SET n = n * 4; END "
            "*/;;\nDELIMITER ;\nCALL q(); DROP PROCEDURE p; DROP PROCEDURE q; DROP TABLE d"};
    if (kind == SKEIN_DB_SQLITE)
        return;
    struct skein_db *db = start_over("dump");
    put_file("1_dump.sql", dumps[kind]);
    EQUAL(skein_db_migrate(db, directory, patient()), 1);
    EQUAL(number(db, "SELECT n FROM t"), 12);
    EQUAL(migrate_at(url), 0);
    if (kind == SKEIN_DB_POSTGRES) {
        refused(db, "2_psql.sql", "DELETE FROM t;\n\\connect other\n", -SKEIN_EINVALID,
                "line 2: \\connect is");
        refused(db, "2_copy.sql", "COPY t FROM stdin;\n2\t0\n\\.\n", -SKEIN_EINVALID, "--inserts");
    } else {
        refused(db, "2_bad.sql", "DELIMITER //\nDO nothing()//\nDELETE FROM t//", -SKEIN_EREFUSED,
                "nothing");
    }
    EQUAL(number(db, "SELECT n FROM t"), 12);
    disconnect_db(db);
}

#define REBUILD                                                                                  \
    "CREATE TABLE new (id INTEGER PRIMARY KEY, name TEXT); INSERT INTO new (id) SELECT id FROM " \
    "users; DROP TABLE users; ALTER TABLE new RENAME TO users;"

static void
migration_rebuilds_a_table(void)
{
    if (kind != SKEIN_DB_SQLITE)
        return;
    struct skein_db *db = start_over("rebuild");
    put_file("1_create.sql",
             "CREATE TABLE users (id INTEGER PRIMARY KEY); INSERT INTO users VALUES (1), (2);"
             "CREATE TABLE orders (user INTEGER REFERENCES users ON DELETE CASCADE);"
             "INSERT INTO orders VALUES (1), (1), (2);"
             "CREATE TRIGGER noted AFTER DELETE ON t BEGIN SELECT 1; END;");
    put_file("2_recipe.sql", "PRAGMA foreign_keys=OFF; " REBUILD " PRAGMA foreign_keys=ON;");
    put_file("3_no_pragma.sql", REBUILD);
    put_file("4_bare.sql", "-- no transaction\nPRAGMA foreign_keys=OFF; BEGIN; " REBUILD " COMMIT");
    EQUAL(skein_db_migrate(db, directory, patient()), 4);
    EQUAL(number(db, "SELECT count(*) FROM orders"), 3);
    EQUAL(number(db, "SELECT * FROM pragma_foreign_keys"), 1);
    refused(db, "5_orphans.sql", "DROP TABLE users", -SKEIN_EREFUSED, "3 rows");
    EQUAL(number(db, "SELECT * FROM pragma_foreign_keys"), 1);
    put_file("5_cascade.sql", "DELETE FROM users WHERE id = 2");
    EQUAL(skein_db_migrate(db, directory, patient()), 1);
    EQUAL(number(db, "SELECT count(*) FROM orders"), 2);
    disconnect_db(db);
}

static void
migration_moves_the_search_path(void)
{
    if (kind != SKEIN_DB_POSTGRES || pooled)
        return;
    struct skein_db *db = start_over("path");
    char chosen[sizeof(url) + 64];
    put_file("1_schema.sql", "CREATE SCHEMA IF NOT EXISTS app; CREATE SCHEMA IF NOT EXISTS shop;"
                             "INSERT INTO public.t SELECT count(*), 0 FROM public.t");
    snprintf(chosen, sizeof(chosen), "%s&options=-csearch_path%%3Dshop,public", url);
    EQUAL(migrate_at(chosen), 1);
    EQUAL(migrate_at(chosen), 0);
    EQUAL(migrate_at(url), 0);
    put_file("2_role.sql", "CREATE SCHEMA IF NOT EXISTS own; ALTER ROLE app SET search_path = own");
    EQUAL(migrate_at(url), 1);
    EQUAL(migrate_at(url), 0);
    EQUAL(number(db, "SELECT count(*) FROM public.t"), 1);
    /* A tenant that chooses its schema has records of its own. */
    run_sql(db, "CREATE SCHEMA tenant");
    EQUAL(migrate_at(text("%s&options=-csearch_path%%3Dtenant,public", url)), 2);
    /* The table is in a schema that only the role's earlier path had. */
    run_sql(db, "DROP TABLE public.skein_migrations");
    put_file("3_role.sql", "ALTER ROLE app SET search_path = shop");
    EQUAL(migrate_at(url), 3);
    EQUAL(migrate_at(url), 0);
    run_sql(db, "ALTER ROLE app RESET search_path; DROP SCHEMA app, shop, own, tenant CASCADE");
    disconnect_db(db);
}

static void
migration_with_begin_and_commit(void)
{
    struct skein_db *db = start_over("wrapped");
    refused(db, "1_rows.sql",
            "-- rows\nBEGIN;\nINSERT INTO t VALUES (1, 0);\nINSERT INTO t VALUES (1, 0);\nCOMMIT;",
            -SKEIN_EEXIST, "1_rows.sql");
    put_file("1_rows.sql", "BEGIN; INSERT INTO t VALUES (1, 0); COMMIT; -- done");
    put_file("2_blocks.sql", "BEGIN; UPDATE t SET n = n + 1; COMMIT;"
                             "BEGIN; UPDATE t SET n = n + 1; COMMIT");
    put_file("3_other.sql", kind == SKEIN_DB_SQLITE
                                ? "PRAGMA foreign_keys=OFF; BEGIN TRANSACTION;"
                                  "UPDATE t SET n = n + 1; END; PRAGMA foreign_keys=ON"
                                : "START TRANSACTION; UPDATE t SET n = n + 1; COMMIT WORK");
    put_file("4_empty.sql", "BEGIN;\nCOMMIT;");
    EQUAL(skein_db_migrate(db, directory, patient()), 4);
    EQUAL(migrate_at(url), 0);
    EQUAL(number(db, "SELECT sum(n) = 3 FROM t"), 1);
    disconnect_db(db);
}

/* The pool has one server connection, so a lock that needed a second one would hang. */
static void
migration_in_a_narrow_pool(void)
{
    if (!pooled)
        return;
    disconnect_db(start_over("narrow"));
    put_file("1_insert.sql", "INSERT INTO t VALUES (1, 0)");
    EQUAL(migrate_at(text("%s&dbname=narrow", url)), 1);
    struct skein_db *db = connect_db();
    EQUAL(number(db, "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'"), 0);
    disconnect_db(db);
}

void
test_migrations(void)
{
    static const struct test_case cases[] = {
        CASE(migrations),
        CASE(files_of_other_editors),
        CASE(migration_changes_its_session),
        CASE(migration_without_transaction),
        CASE(migration_from_a_dump),
        CASE(migration_with_begin_and_commit),
        CASE(migration_rebuilds_a_table),
        CASE(migration_moves_the_search_path),
        CASE(migration_in_a_narrow_pool),
    };
    run_cases(cases, BASE_COUNT_OF(cases));
}
