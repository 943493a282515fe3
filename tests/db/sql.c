/* SPDX-License-Identifier: Apache-2.0 */
/* The servers and helpers of the SQL suite. */
#include "tests/db/sql.h"

#include <signal.h>
#include <sys/stat.h>
#include <unistd.h>

#define POOLER_OFFSET 10

enum skein_db_kind kind;
char url[512];
const char *endless_sql;
bool pooled, is_oracle;
static struct skein_child *server, *pooler;

struct skein_db *
connect_db(void)
{
    static struct skein_db_error error;
    struct skein_db_options options = SKEIN_DB_OPTIONS_INIT;
    struct skein_db *db;
    options.cleanup_ns = 60000 * MS_NS;
    options.statement_count_max = 8;
    failure_context = error.text;
    OK(skein_db_open_why(&db, url, &options, error.text, patient()));
    failure_context = skein_db_last_error(db)->text;
    return db;
}

void
disconnect_db(struct skein_db *db)
{
    if (failure_context == skein_db_last_error(db)->text)
        failure_context = NULL;
    skein_db_close(db);
}

int64_t
number(struct skein_db *db, const char *sql)
{
    struct skein_db_row row;
    EQUAL(skein_db_get(db, sql, NULL, 0, &row, patient()), 1);
    EQUAL(row.values[0].type, SKEIN_DB_INT);
    return row.values[0].integer;
}

struct skein_db *
fresh_table(void)
{
    struct skein_db *db = connect_db();
    OK(skein_db_script(
        db, "DROP TABLE IF EXISTS t; CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT)", patient()));
    return db;
}

int64_t
insert(struct skein_db *db, int64_t id)
{
    return skein_db_exec(db, "INSERT INTO t VALUES ($1, 0)", PARAMS(skein_db_int(id)), patient());
}

int64_t
endless_count(struct skein_db *db)
{
    return number(db, kind == SKEIN_DB_POSTGRES
                          ? "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'"
                          : "SELECT count(*) FROM information_schema.processlist WHERE state = "
                            "'User sleep'");
}

void
run_sql(struct skein_db *db, const char *sql)
{
    failure_context = skein_db_last_error(db)->text;
    OK(skein_db_script(db, sql, patient()));
}

static const char *
scheme(void)
{
    return kind == SKEIN_DB_POSTGRES ? "postgres" : "mysql";
}

const char *
login_at(const char *login, const char *hosts)
{
    return text("%s://%s@%s/app", scheme(), login, hosts);
}

const char *
url_at(const char *hosts)
{
    return text("%s?sslmode=%s", login_at("app:p%40ss%2Fword", hosts),
                setting.uses_tls ? "require" : "disable");
}

struct skein_db *
connect_to(const char *address)
{
    static struct skein_db_error error;
    struct skein_db_options options = SKEIN_DB_OPTIONS_INIT;
    struct skein_db *db;
    char copy[sizeof(url)];
    snprintf(copy, sizeof(copy), "%s", address);
    options.cleanup_ns = 60000 * MS_NS;
    failure_context = error.text;
    EVENTUALLY(skein_db_open_why(&db, copy, &options, error.text, patient()) == 0);
    failure_context = skein_db_last_error(db)->text;
    return db;
}

struct skein_db *
connect_admin(unsigned port)
{
    return connect_to(text("%s://admin:word@127.0.0.1:%u/app?sslmode=disable", scheme(), port));
}

static struct skein_child *
start_server_in(const char *folder, unsigned port)
{
    struct skein_child *child = start_process(
        (const char *[]){getenv("DB_SERVER"), scheme(), folder, text("%u", port), NULL});
    disconnect_db(connect_to(url_at(text("127.0.0.1:%u", port))));
    return child;
}

struct skein_child *
start_other_server(unsigned port)
{
    const char *folder = text("%s/other", setting.folder);
    static const char *const files[] = {"server.pem", "server.key"};
    OK(mkdir(folder, 0700));
    for (size_t i = 0; setting.uses_tls && i < BASE_COUNT_OF(files); i++)
        OK(link(text("%s/%s", setting.folder, files[i]), text("%s/%s", folder, files[i])));
    return start_server_in(folder, port);
}

/* PgBouncer pauses its logins after a failed one, so it starts after the server. The old one ends
 * first, or a client could reconnect through it and lose its connection a second time. */
static void
start_server(void)
{
    if (pooled)
        stop_process(&pooler, SIGKILL);
    server = start_server_in(setting.folder, setting.port);
    if (!pooled)
        return;
    pooler = start_process((const char *[]){getenv("DB_SERVER"), "pgbouncer", setting.folder,
                                            text("%u", setting.port + POOLER_OFFSET),
                                            text("%u", setting.port), NULL});
    disconnect_db(connect_to(url));
}

/* SIGQUIT is PostgreSQL's immediate shutdown, which takes its other processes along. */
static void
stop_server(void)
{
    stop_process(&server, kind == SKEIN_DB_POSTGRES ? SIGQUIT : SIGKILL);
}

void
restart_server(void)
{
    stop_server();
    start_server();
}

static void
test_everything(void)
{
    test_statements();
    test_streams();
    test_failures();
    test_pools();
    test_json();
    test_sharing();
    test_sharing_random();
    test_migrations();
    test_verdicts();
    test_failovers();
}

void
test_sql(void)
{
    if (strcmp(setting.subject, "sqlite") == 0) {
        kind = SKEIN_DB_SQLITE;
        snprintf(url, sizeof(url), "sqlite:%s/app.db", setting.folder);
        endless_sql = "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r) "
                      "SELECT count(*) FROM r";
    } else {
        kind = strcmp(setting.subject, "mysql") == 0 ? SKEIN_DB_MYSQL : SKEIN_DB_POSTGRES;
        pooled = strcmp(setting.subject, "pgbouncer") == 0;
        snprintf(url, sizeof(url), "%s",
                 url_at(text("127.0.0.1:%u", setting.port + (pooled ? POOLER_OFFSET : 0))));
        endless_sql = kind == SKEIN_DB_POSTGRES ? "SELECT pg_sleep(3600)" : "SELECT SLEEP(3600)";
        is_oracle = kind == SKEIN_DB_MYSQL && getenv("DB_BIN");
        /* There, a query that only sleeps takes an interruption for a result. */
        if (is_oracle)
            endless_sql = "SELECT 1 FROM (SELECT 1 UNION SELECT 2) two WHERE SLEEP(3600) = 0";
        start_server();
    }
    if (!setting.is_quick)
        test_everything();
    test_sessions();
    test_servers();
    stop_process(&pooler, SIGKILL);
    stop_server();
}

pid_t
server_pid(void)
{
    return skein_child_pid(server);
}
