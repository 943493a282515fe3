/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: pooled connections come back clean, and transactions survive conflicts. On PostgreSQL,
 * every case runs a second time on a pool that shares connections. */
#include <errno.h>

#include "core/failure.h"
#include "skein/file.h"
#include "skein/net.h"
#include "tests/db/sql.h"

static bool is_shared;

static struct skein_db_pool *
open_pool(uint32_t conn_count_max)
{
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    struct skein_db_pool *pool;
    options.conn_count_max = conn_count_max;
    options.connect_ns_max = options.db.cleanup_ns = 60000 * MS_NS;
    options.db.skips_reset = is_shared;
    options.setup_sql = pooled ? NULL : "CREATE TEMPORARY TABLE set_up (i INT)";
    OK(skein_db_pool_open_why(&pool, url, &options, NULL));
    if (is_shared)
        OK(skein_db_pool_share(pool, NULL));
    return pool;
}

static struct skein_db *
acquire(struct skein_db_pool *pool)
{
    struct skein_db *db;
    OK(skein_db_acquire(pool, &db, NULL, patient()));
    return db;
}

static struct skein_db_pool_stats
stats_of(struct skein_db_pool *pool)
{
    struct skein_db_pool_stats stats;
    skein_db_pool_stats_read(pool, &stats);
    return stats;
}

static void
release_when_cancelled(void *pool)
{
    struct skein_db *db = acquire(pool);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 3), 1);
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, SKEIN_NEVER), -SKEIN_ECANCELED);
    skein_db_release(db);
}

static void
never_returned_in_a_transaction(void)
{
    disconnect_db(fresh_table());
    struct skein_db_pool *pool = open_pool(1);
    struct skein_db_error error;
    struct skein_db *db = acquire(pool), *second;
    EQUAL(skein_db_acquire(pool, &second, &error, skein_deadline_in(MS_NS)), -SKEIN_ETIMEDOUT);
    MUST(error.retry_safe && strstr(error.text, "free"));
    OK(skein_db_begin(db, 0, patient()));
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 1), 1);
    OK(skein_db_query(db, "SELECT * FROM t", NULL, 0, patient()));
    skein_db_release(db);

    db = acquire(pool);
    OK(skein_db_script(db, "BEGIN; INSERT INTO t VALUES (2, 0)", patient()));
    skein_db_release(db);

    struct skein_scope scope;
    uint64_t before = stats_of(pool).statement_count;
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "user", release_when_cancelled, pool, SKEIN_STACK_SMALL));
    EVENTUALLY(stats_of(pool).statement_count == before + 2);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);

    db = acquire(pool);
    MUST(skein_db_depth(db) == 0 && number(db, "SELECT count(*) FROM t") == 0);
    MUST(pooled || number(db, "SELECT count(*) FROM set_up") == 0);
    MUST(stats_of(pool).abandoned_count == 3 && stats_of(pool).pool.connect_count == 1);
    if (kind == SKEIN_DB_MYSQL) {
        OK(skein_db_script(db, "SET autocommit = 0", patient()));
        skein_db_release(db);
        db = acquire(pool);
        EQUAL(number(db, "SELECT @@autocommit"), 1);
    }
    skein_db_close(db);
    EQUAL(stats_of(pool).pool.open_count, 0);
    skein_db_pool_close(pool);
}

static void
health_checks(void)
{
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    struct skein_db_pool *pool;
    struct skein_db_error error;
    struct skein_db *db;
    options.conn_count_min = 11;
    EQUAL(skein_db_pool_open_why(&pool, url, &options, error.text), -SKEIN_EINVALID);
    options.conn_count_min = 1;
    options.check_ns = 40 * MS_NS;
    options.setup_sql = "SELEKT";
    OK(skein_db_pool_open_why(&pool, url, &options, NULL));
    EQUAL(skein_db_acquire(pool, &db, &error, patient()), -SKEIN_EREFUSED);
    MUST(strstr(error.text, "setup_sql"));
    skein_db_pool_close(pool);
    options.setup_sql = NULL;
    if (kind == SKEIN_DB_SQLITE) {
        EQUAL(skein_db_pool_open_why(&pool, "sqlite::memory:", NULL, error.text), -SKEIN_EINVALID);
        return;
    }
    if (pooled)
        return;
    OK(skein_db_pool_open_why(&pool, url, &options, NULL));
    db = acquire(pool);
    bool postgres = kind == SKEIN_DB_POSTGRES;
    long long id = number(db, postgres ? "SELECT pg_backend_pid()" : "SELECT CONNECTION_ID()");
    skein_db_release(db);
    db = connect_db();
    OK(skein_db_script(
        db, postgres ? text("SELECT pg_terminate_backend(%lld)", id) : text("KILL %lld", id),
        patient()));
    disconnect_db(db);
    EVENTUALLY(stats_of(pool).pool.dead_count >= 1 && stats_of(pool).pool.idle_count >= 1);
    skein_db_pool_close(pool);
}

/* No caller waits as long as a login takes, so the pool has to connect by itself. */
static void
connects_for_impatient_callers(void)
{
    if (kind == SKEIN_DB_SQLITE || is_shared)
        return;
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    struct skein_db_pool *pool;
    struct skein_db *db;
    options.connect_ns_max = options.db.cleanup_ns = 60000 * MS_NS;
    options.check_ns = 400 * MS_NS;
    OK(skein_db_pool_open_why(&pool, url, &options, NULL));
    EQUAL(skein_db_acquire(pool, &db, NULL, skein_now_ns() + 1), -SKEIN_ETIMEDOUT);
    EVENTUALLY(stats_of(pool).pool.idle_count == 1);
    skein_db_pool_close(pool);
}

/* ---- the dialer's rules (tests/conformance/dialing_test.c), as the simulator has no drivers ----
 */

static struct {
    int listener;
    bool stalls;
    unsigned login_count;
    int handles[64];
} front;

static void
run_front(void *arg)
{
    for (int handle; (handle = skein_socket_accept(front.listener, NULL, SKEIN_NEVER)) >= 0;) {
        MUST(!front.stalls || front.login_count < BASE_COUNT_OF(front.handles));
        if (front.stalls)
            front.handles[front.login_count] = handle;
        else
            skein_close(handle);
        front.login_count++;
    }
    for (unsigned i = 0; front.stalls && i < front.login_count; i++)
        skein_close(front.handles[i]);
}

static int
call_in_vain(void *pool, size_t index)
{
    for (int i = 0; i < 100; i++) {
        struct skein_db *db;
        struct skein_db_error error;
        int rc = skein_db_acquire(pool, &db, &error, skein_deadline_in(5 * MS_NS));
        MUST(rc < 0 && error.code == rc);
        pause_ms(1);
    }
    return 0;
}

/* Returns how many logins a server gets that never admits one, from 800 calls. */
static unsigned
count_logins(bool stalls)
{
    struct skein_endpoint at = {.addr.ip = {[10] = 0xff, 0xff, 127, 0, 0, 1}};
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    struct skein_db_pool *pool;
    struct skein_scope scope;
    front.listener = skein_socket_listen(&at.addr, 64);
    front.stalls = stalls;
    front.login_count = 0;
    OK(skein_net_local(front.listener, &at));
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "front", run_front, NULL, SKEIN_STACK_SMALL));
    options.connect_ns_max = 60000 * MS_NS;
    OK(skein_db_pool_open_why(&pool, url_at(text("127.0.0.1:%u", at.addr.port)), &options, NULL));
    run_fibers(8, call_in_vain, pool);
    EVENTUALLY(front.login_count > 0);
    skein_db_pool_close(pool);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_close(front.listener);
    return front.login_count;
}

static void
stalled_server_is_not_flooded(void)
{
    MUST(kind == SKEIN_DB_SQLITE || is_shared || count_logins(true) <= 8);
}

/* The pauses soon last at least 125 ms, and a driver may connect twice for one login. */
static void
failing_server_is_dialed_with_pauses(void)
{
    if (kind == SKEIN_DB_SQLITE || is_shared)
        return;
    uint64_t begun_ns = skein_now_ns();
    unsigned login_count = count_logins(false);
    printf("   %u logins\n", login_count);
    MUST(login_count <= 2 * (16 + (skein_now_ns() - begun_ns) / (125 * MS_NS)));
}

/* ---- transactions and single calls ---- */

/* Read, then write: without retries, concurrent runs would lose updates or fail. */
static int
add_one(struct skein_db *db, void *arg)
{
    struct skein_db_row row;
    int rc = skein_db_get(db, "SELECT n FROM t", NULL, 0, &row, SKEIN_NEVER);
    if (rc <= 0)
        return rc;
    int64_t n = row.values[0].integer;
    pause_ms(1);
    return (int)skein_db_exec(db, "UPDATE t SET n = $1", PARAMS(skein_db_int(n + 1)), SKEIN_NEVER);
}

static int
add_five(void *pool, size_t index)
{
    for (int done = 0; done < 5;) {
        struct skein_db_error error;
        int rc = skein_db_transact(pool, SKEIN_DB_SERIALIZABLE, add_one, NULL, &error, patient());
        MUST(rc == 1 || (rc == -SKEIN_EBUSY && error.retry_safe));
        done += rc == 1;
    }
    return 0;
}

static int
change_mind(struct skein_db *db, void *arg)
{
    EQUAL(add_one(db, arg), 1);
    return -EDOM;
}

static void
conflicts_are_retried(void)
{
    struct skein_db *db = fresh_table();
    struct skein_db_pool *pool = open_pool(4);
    EQUAL(insert(db, 1), 1);
    run_fibers(6, add_five, pool);
    EQUAL(skein_db_transact(pool, 0, change_mind, NULL, NULL, patient()), -EDOM);
    EQUAL(number(db, "SELECT n FROM t"), 30);
    printf("   %llu retries\n", (unsigned long long)stats_of(pool).retry_count);
    skein_db_pool_close(pool);
    disconnect_db(db);
}

static void
table_locks_are_released(void)
{
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *other = fresh_table();
    struct skein_db_pool *pool = open_pool(1);
    run_sql(other, "SET lock_wait_timeout = 0");
    for (int i = 0; i < 2; i++) {
        struct skein_db *db = acquire(pool);
        if (i == 0)
            run_sql(db, "SELECT 1; LOCK TABLES t WRITE");
        else
            OK(skein_db_exec(db, "LOCK TABLES t READ", NULL, 0, patient()));
        EQUAL(insert(other, i), -SKEIN_EBUSY);
        skein_db_release(db);
        EVENTUALLY(insert(other, i) == 1);
    }
    skein_db_pool_close(pool);
    disconnect_db(other);
}

/* MariaDB's error replies do not say whether a transaction is open. */
static void
failed_procedure_leaves_no_transaction(void)
{
    static const char *const bodies[] = {"START TRANSACTION", "SET autocommit = 0",
                                         "SELECT 1; START TRANSACTION"};
    if (kind != SKEIN_DB_MYSQL)
        return;
    struct skein_db *other = fresh_table();
    struct skein_db_pool *pool = open_pool(1);
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(bodies); i++) {
        run_sql(other, text("DROP PROCEDURE IF EXISTS halfway; CREATE PROCEDURE halfway() BEGIN "
                            "%s; INSERT INTO t VALUES "
                            "(100, 0); SIGNAL SQLSTATE '45000'; END",
                            bodies[i / 2]));
        struct skein_db *db = acquire(pool);
        EQUAL(i % 2 ? skein_db_script(db, "CALL halfway()", patient())
                    : skein_db_exec(db, "CALL halfway()", NULL, 0, patient()),
              -SKEIN_EREFUSED);
        EQUAL(skein_db_last_error(db)->server_code, 1644);
        skein_db_release(db);
        db = acquire(pool);
        EQUAL(insert(db, (int64_t)i), 1);
        skein_db_release(db);
        EQUAL(number(other, "SELECT count(*) FROM t"), (long long)i + 1);
    }
    run_sql(other, "DROP PROCEDURE halfway");
    skein_db_pool_close(pool);
    disconnect_db(other);
}

static void
add_id(void *sum, size_t step, const struct skein_db_row *row)
{
    *(int64_t *)sum += row->values[0].integer;
}

/* The pool has one connection, so a call that kept it would stop the next one. */
static void
single_calls_return_their_connection(void)
{
    static const char add[] = "INSERT INTO t (id, n) VALUES ($1, 0), ($2, 0)";
    disconnect_db(fresh_table());
    struct skein_db_pool *pool = open_pool(1);
    const struct skein_db_value ids[] = {skein_db_int(3), skein_db_int(4)};
    struct skein_db_error error;
    char why[SKEIN_WHY_BYTES_MAX];
    int64_t sum = 0;
    EQUAL(skein_db_pool_migrate(pool, "absent", why, patient()), -ENOENT);
    MUST(strstr(why, "absent"));
    EQUAL(skein_db_pool_query(pool, "SELECT id FROM absent", NULL, 0, add_id, &sum, &error,
                              patient()),
          -SKEIN_EREFUSED);
    MUST(strstr(error.text, "absent"));
    EQUAL(skein_db_pool_query(pool, add, ids, 2, NULL, NULL, NULL, patient()), 2);
    EQUAL(skein_db_pool_query(pool, add, ids, 2, NULL, NULL, NULL, patient()), -SKEIN_EEXIST);
    EQUAL(skein_db_pool_query(pool, "SELECT id FROM t", NULL, 0, add_id, &sum, NULL, patient()), 2);
    EQUAL(sum, 7);
    OK(skein_db_pool_check(pool, why));
    skein_db_pool_close(pool);
}

/* The sleep makes a shared connection slow, so that the callers spread over several. */
static int
find_own_row(void *pool, size_t index)
{
    struct skein_db_error error;
    int64_t id = 0;
    pause_ms((unsigned)(index / 8 * 15));
    int64_t rc =
        skein_db_pool_query(pool, "SELECT t.* FROM t, pg_sleep(0.003) WHERE n = $1",
                            PARAMS(skein_db_int((int64_t)index)), add_id, &id, &error, patient());
    failure_context = rc < 0 ? text("%s", error.text) : NULL;
    MUST(rc == 1 && id == (int64_t)index);
    return 0;
}

static void
commit_once_awaited(void *db)
{
    EVENTUALLY(number(db, "SELECT count(*) FROM pg_locks WHERE NOT granted") > 0);
    run_sql(db, "COMMIT");
}

static void
single_calls_follow_the_schema(void)
{
    static const char *const changes[] = {"ADD a int", "ALTER n TYPE text", "DROP a",
                                          "ALTER n TYPE int USING n::int"};
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = fresh_table();
    struct skein_db_pool *pool = open_pool(4);
    run_sql(db, "INSERT INTO t SELECT i, i FROM generate_series(0, 39) i");
    for (size_t i = 0; i < 2 * BASE_COUNT_OF(changes); i++) {
        /* In the second half, the callers' statements wait for the change to commit. */
        struct skein_scope scope;
        skein_scope_init(&scope);
        run_sql(db, text("BEGIN; ALTER TABLE t %s", changes[i % BASE_COUNT_OF(changes)]));
        if (i < BASE_COUNT_OF(changes))
            run_sql(db, "COMMIT");
        else
            OK(skein_spawn(&scope, "commit", commit_once_awaited, db, SKEIN_STACK_LARGE));
        run_fibers(40, find_own_row, pool);
        skein_scope_join(&scope);
    }
    skein_db_pool_close(pool);
    disconnect_db(db);
}

static void
a_read_only_server_is_a_passing_failure(void)
{
    if (kind != SKEIN_DB_POSTGRES)
        return;
    struct skein_db *db = connect_db();
    struct skein_db_pool *pool = open_pool(1);
    struct skein_db_error error;
    run_sql(db, "CREATE OR REPLACE FUNCTION refuse(state text) RETURNS int LANGUAGE plpgsql AS "
                "'BEGIN RAISE USING errcode = state; END'");
    for (int is_read_only = 1; is_read_only >= 0; is_read_only--) {
        EQUAL(skein_db_pool_query(pool, "SELECT refuse($1)",
                                  PARAMS(skein_db_text(is_read_only ? "25006" : "XX000")), NULL,
                                  NULL, &error, patient()),
              -SKEIN_EREFUSED);
        EQUAL(error.retry_safe, is_read_only);
        EQUAL(failure_find(-SKEIN_EREFUSED)->flags, is_read_only ? FAILURE_TEMPORARY : 0);
    }
    skein_db_pool_close(pool);
    disconnect_db(db);
}

void
test_pools(void)
{
    static const struct test_case cases[] = {CASE(never_returned_in_a_transaction),
                                             CASE(table_locks_are_released),
                                             CASE(health_checks),
                                             CASE(connects_for_impatient_callers),
                                             CASE(stalled_server_is_not_flooded),
                                             CASE(failing_server_is_dialed_with_pauses),
                                             CASE(conflicts_are_retried),
                                             CASE(single_calls_return_their_connection),
                                             CASE(failed_procedure_leaves_no_transaction),
                                             CASE(single_calls_follow_the_schema),
                                             CASE(a_read_only_server_is_a_passing_failure)};
    run_cases(cases, BASE_COUNT_OF(cases));
    is_shared = kind == SKEIN_DB_POSTGRES;
    if (is_shared)
        run_cases(cases, BASE_COUNT_OF(cases));
}
