/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: timeouts, cancellation, conflicts and crashes give the right verdict, and lose nothing. */
#include <signal.h>

#include "skein/file.h"
#include "skein/timer.h"
#include "tests/db/sql.h"

static void
timeout(void)
{
    struct skein_db *db = fresh_table();
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    MUST(skein_db_last_error(db)->retry_safe);
    MUST(kind == SKEIN_DB_SQLITE || endless_count(db) == 0);
    EQUAL(skein_db_script(db, endless_sql, skein_deadline_in(20 * MS_NS)), -SKEIN_ETIMEDOUT);
    /* These cancellations race with the start of the statement. */
    for (uint64_t i = 0; i < 8; i++)
        EQUAL(skein_db_exec(db, endless_sql, NULL, 0, skein_deadline_in(i * 20000)),
              -SKEIN_ETIMEDOUT);

    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 1), 1);
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, skein_deadline_in(20 * MS_NS)), -SKEIN_ETIMEDOUT);
    EQUAL(skein_db_commit(db, patient()), -SKEIN_ETIMEDOUT);
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);

    /* A write that waits for a lock is withdrawn, and does not happen later. */
    struct skein_db *holder = connect_db();
    OK(skein_db_begin(holder, 0, patient()));
    EQUAL(insert(holder, 2), 1);
    EQUAL(skein_db_exec(db, "INSERT INTO t VALUES (2, 0)", NULL, 0, skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    MUST(skein_db_last_error(db)->retry_safe);
    skein_db_rollback(holder);
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);
    disconnect_db(holder);
    disconnect_db(db);
}

/* On SQLite, a statement that has been quick begins on the shard. */
static const char counting_sql[] =
    "WITH RECURSIVE r(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM r WHERE i <> $1) "
    "INSERT INTO t (n) SELECT max(i) FROM r";

static struct skein_db *
connect_counter(void)
{
    struct skein_db *db = connect_db();
    OK(skein_db_begin(db, 0, patient()));
    for (int i = 0; i < 20; i++)
        EQUAL(skein_db_exec(db, counting_sql, PARAMS(skein_db_int(3)), patient()), 1);
    return db;
}

static void
count_endlessly(void *db)
{
    EQUAL(skein_db_exec(db, counting_sql, PARAMS(skein_db_int(0)), SKEIN_NEVER), -SKEIN_ECANCELED);
}

static void
occupy_helper(void *db)
{
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, SKEIN_NEVER), -SKEIN_ECANCELED);
}

static void
quick_statement_may_turn_slow(void)
{
    if (kind != SKEIN_DB_SQLITE)
        return;
    struct skein_db *others[] = {fresh_table(), connect_db()}, *db = connect_counter();
    struct skein_scope scope;
    EQUAL(skein_db_exec(db, counting_sql, PARAMS(skein_db_int(100000)), patient()), 1);
    EQUAL(number(db, "SELECT sum(n) FROM t"), 100060);
    disconnect_db(db);

    /* Only another fiber can end this statement. With busy helper threads, it never gets one. */
    for (size_t busy_count = 0; busy_count <= BASE_COUNT_OF(others); busy_count++) {
        db = connect_counter();
        skein_scope_init(&scope);
        for (size_t i = 0; i < busy_count; i++)
            OK(skein_spawn(&scope, "busy", occupy_helper, others[i], SKEIN_STACK_SMALL));
        OK(skein_spawn(&scope, "counter", count_endlessly, db, SKEIN_STACK_SMALL));
        pause_ms(10);
        skein_scope_cancel(&scope);
        skein_scope_join(&scope);
        skein_db_rollback(db);
        EQUAL(number(db, "SELECT count(*) FROM t"), 0);
        disconnect_db(db);
    }
    disconnect_db(others[0]);
    disconnect_db(others[1]);
}

static void
batch_endlessly(void *db)
{
    struct skein_db_step steps[] = {{counting_sql, PARAMS(skein_db_int(3))},
                                    {counting_sql, PARAMS(skein_db_int(0))}};
    EQUAL(skein_db_batch(db, steps, 2, NULL, NULL, SKEIN_NEVER), -SKEIN_ECANCELED);
}

static void
quick_batch_may_turn_slow(void)
{
    if (kind != SKEIN_DB_SQLITE)
        return;
    disconnect_db(fresh_table());
    struct skein_db *db = connect_counter();
    struct skein_scope scope;
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "counter", batch_endlessly, db, SKEIN_STACK_SMALL));
    pause_ms(10);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    skein_db_rollback(db);
    EQUAL(number(db, "SELECT count(*) FROM t"), 0);

    struct skein_db_step partial = {"INSERT OR FAIL INTO t (id) VALUES (1), (2), (1)"};
    EQUAL(skein_db_batch(db, &partial, 1, NULL, NULL, patient()), -SKEIN_EEXIST);
    EQUAL(partial.row_count, 2);
    partial.sql = "INSERT INTO t (id) VALUES (1), (2), (1)";
    EQUAL(skein_db_batch(db, &partial, 1, NULL, NULL, patient()), -SKEIN_EEXIST);
    EQUAL(partial.row_count, 0);
    disconnect_db(db);
}

static void
set_flag(void *flag)
{
    *(bool *)flag = true;
}

/* Nothing can interrupt a function, so one whose time its caller can choose stays off the shard. */
static void
searches_never_begin_on_the_shard(void)
{
    static const char *const searches[] = {"SELECT $1 LIKE $1", "SELECT instr($1, $1)",
                                           "SELECT replace($1, 'a', $1)", "SELECT trim($1, $1)"};
    if (kind != SKEIN_DB_SQLITE)
        return;
    struct skein_db *db = connect_db();
    struct skein_scope scope;
    for (size_t i = 0; i < 10 * BASE_COUNT_OF(searches); i++) {
        bool has_run = false;
        skein_scope_init(&scope);
        OK(skein_spawn(&scope, "other", set_flag, &has_run, SKEIN_STACK_SMALL));
        EQUAL(skein_db_exec(db, searches[i / 10], PARAMS(skein_db_text("a")), patient()), 1);
        MUST(has_run);
        skein_scope_join(&scope);
    }
    disconnect_db(db);
}

/* The rows exceed SQLite's cache, and another connection changes them between the reads. */
static void
quick_statements_take_turns_and_see_commits(void)
{
    if (kind != SKEIN_DB_SQLITE)
        return;
    struct skein_db *db = fresh_table(), *writer = connect_db();
    struct skein_db_row row;
    struct skein_scope scope;
    bool has_run = false;
    run_sql(db, "ALTER TABLE t ADD filler; WITH RECURSIVE r(i) AS (SELECT 0 UNION ALL SELECT i + 1 "
                "FROM r LIMIT 2000) INSERT INTO t SELECT i, i, zeroblob(2000) FROM r");
    for (int64_t round = 0; round < 4; round++) {
        for (int64_t i = 0; i < 2000; i++) {
            struct skein_db_value id = skein_db_int(i * 7 % 2000);
            EQUAL(skein_db_get(db, "SELECT n FROM t WHERE id = $1", &id, 1, &row, patient()), 1);
            EQUAL(row.values[0].integer, id.integer + round);
        }
        run_sql(writer, round == 1
                            ? "UPDATE t SET n = n + 1; PRAGMA wal_checkpoint(TRUNCATE)"
                            : "UPDATE t SET n = n + 1; CREATE INDEX IF NOT EXISTS n ON t (n)");
    }
    for (int i = 0; i < 20; i++)
        EQUAL(number(db, "SELECT 1"), 1);
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "other", set_flag, &has_run, SKEIN_STACK_SMALL));
    for (uint64_t until_ns = patient(); !has_run;)
        MUST(number(db, "SELECT 1") == 1 && skein_now_ns() < until_ns);
    skein_scope_join(&scope);
    disconnect_db(writer);
    disconnect_db(db);
}

enum { WAITER_COUNT = 100 };
static struct skein_db *waiters[WAITER_COUNT];
static unsigned waiting_count;

static int
connect_waiter(void *arg, size_t index)
{
    waiters[index] = connect_db();
    return 0;
}

static void
wait_endlessly(void *db)
{
    waiting_count++;
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, SKEIN_NEVER), -SKEIN_ECANCELED);
    waiting_count--;
}

static void
count_tick(void *arg)
{
    ++*(unsigned *)arg;
}

static void
timer_fires_among_100_slow_queries(void)
{
    struct skein_db *db = connect_db();
    struct skein_scope scope;
    struct skein_timer timer;
    unsigned tick_count = 0;
    OK(skein_for_each(WAITER_COUNT, kind == SKEIN_DB_SQLITE ? 1 : 10, connect_waiter, NULL));
    skein_scope_init(&scope);
    for (size_t i = 0; i < WAITER_COUNT; i++)
        OK(skein_spawn(&scope, "waiter", wait_endlessly, waiters[i], SKEIN_STACK_SMALL));
    EVENTUALLY(waiting_count == WAITER_COUNT &&
               (kind == SKEIN_DB_SQLITE || endless_count(db) == WAITER_COUNT));
    skein_timer_init(&timer, count_tick, &tick_count);
    skein_timer_arm_periodic(&timer, skein_deadline_in(MS_NS), MS_NS);
    EVENTUALLY(tick_count >= 50);
    skein_timer_cancel(&timer);
    /* On SQLite every helper thread is taken, and a deadline must hold all the same. */
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, skein_deadline_in(20 * MS_NS)), -SKEIN_ETIMEDOUT);
    printf("   the timer fired %u times while %u fibers waited\n", tick_count, waiting_count);
    EQUAL(waiting_count, WAITER_COUNT);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    MUST(kind == SKEIN_DB_SQLITE || endless_count(db) == 0);
    for (size_t i = 0; i < WAITER_COUNT; i++) {
        EQUAL(number(waiters[i], "SELECT 1"), 1);
        disconnect_db(waiters[i]);
    }
    disconnect_db(db);
}

/* SQLite's server is the process itself. A small cache makes it write uncommitted pages. */
void
test_sqlite_crash(void)
{
    snprintf(url, sizeof(url), "sqlite:%s/app.db", setting.folder);
    struct skein_db *db = connect_db();
    OK(skein_db_script(db, "PRAGMA cache_size = 5", patient()));
    OK(skein_db_begin(db, 0, patient()));
    OK(skein_db_script(
        db,
        "WITH RECURSIVE r(i) AS (SELECT 2 UNION ALL SELECT i + 1 FROM r LIMIT 20000) "
        "INSERT INTO t SELECT i, i FROM r",
        patient()));
    raise(SIGKILL);
}

static void
crash_sqlite_writer(void)
{
    struct skein_child_status status;
    struct skein_child *child =
        start_process((const char *[]){setting.program, "sqlite-crash", setting.folder, "0", NULL});
    OK(skein_child_wait(child, &status, patient()));
    MUST(!status.exited && status.code == SIGKILL);
    skein_child_close(child);
}

static void
lose_running_statement(void *db)
{
    EQUAL(skein_db_exec(db, endless_sql, NULL, 0, SKEIN_NEVER), -SKEIN_EUNKNOWN);
    MUST(!skein_db_last_error(db)->retry_safe);
}

static void
crash_server_under_clients(struct skein_db *db)
{
    struct skein_db *committer = connect_db(), *runner = connect_db(), *idle = connect_db();
    struct skein_db_pool *pool;
    struct skein_db *lent;
    struct skein_scope scope;
    OK(skein_db_pool_open_why(&pool, url, NULL, NULL));
    OK(skein_db_acquire(pool, &lent, NULL, patient()));
    skein_db_release(lent);
    skein_scope_init(&scope);
    OK(skein_spawn(&scope, "runner", lose_running_statement, runner, SKEIN_STACK_SMALL));
    EVENTUALLY(endless_count(db) == 1);
    OK(skein_db_begin(db, 0, patient()));
    EQUAL(insert(db, 2), 1);
    OK(skein_db_begin(committer, 0, patient()));
    EQUAL(insert(committer, 3), 1);

    restart_server();
    skein_scope_join(&scope);
    EQUAL(insert(db, 4), -SKEIN_ECLOSED);
    MUST(skein_db_last_error(db)->retry_safe);
    EQUAL(skein_db_commit(db, patient()), -SKEIN_ECLOSED);
    EQUAL(insert(db, 5), -SKEIN_ECLOSED);
    EQUAL(skein_db_commit(committer, patient()), -SKEIN_EUNKNOWN);
    MUST(!skein_db_last_error(committer)->retry_safe);

    /* The pool notices that its idle connection is dead before anybody uses it. */
    OK(skein_db_acquire(pool, &lent, NULL, patient()));
    EQUAL(number(lent, "SELECT 1"), 1);
    skein_db_release(lent);
    /* So does a plain connection, and nothing is sent on it. */
    EQUAL(skein_db_script(idle, "DELETE FROM t", patient()), -SKEIN_ECLOSED);
    MUST(skein_db_last_error(idle)->retry_safe);
    disconnect_db(idle);
    skein_db_pool_close(pool);
    disconnect_db(committer);
    disconnect_db(runner);
}

static void
restart_in_mid_transaction(void)
{
    struct skein_db *db = fresh_table();
    EQUAL(insert(db, 1), 1);
    if (kind == SKEIN_DB_SQLITE)
        crash_sqlite_writer();
    else
        crash_server_under_clients(db);
    disconnect_db(db);
    db = connect_db();
    EQUAL(number(db, "SELECT count(*) FROM t"), 1);
    EQUAL(insert(db, 2), 1);
    disconnect_db(db);
}

/* A server that takes connections and says nothing. */
static void
silent_server(void)
{
    if (kind == SKEIN_DB_SQLITE || pooled)
        return;
    struct skein_addr addr = {.ip = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1}};
    struct skein_db *db;
    int listener = skein_socket_listen(&addr, 4);
    OK(skein_socket_local_addr(listener, &addr));
    EQUAL(skein_db_open_why(&db, text("%s://app@127.0.0.1:%u/app", setting.subject, addr.port),
                            NULL, NULL, skein_deadline_in(100 * MS_NS)),
          -SKEIN_ETIMEDOUT);
    OK(skein_close(listener));
}

/* The cancellation is never confirmed, so the connection is given up. */
static void
frozen_server(void)
{
    if (kind == SKEIN_DB_SQLITE || pooled)
        return;
    struct skein_db_options options = SKEIN_DB_OPTIONS_INIT;
    struct skein_db *db;
    options.cleanup_ns = 200 * MS_NS;
    OK(skein_db_open_why(&db, url, &options, NULL, patient()));
    pid_t pid =
        kind == SKEIN_DB_POSTGRES ? (pid_t)number(db, "SELECT pg_backend_pid()") : server_pid();
    EQUAL(skein_db_prepare(db, "SELECT 1", patient()), 0);
    OK(kill(pid, SIGSTOP));
    EVENTUALLY(is_stopped(pid));
    int64_t rc = skein_db_exec(db, "SELECT 1", NULL, 0, skein_deadline_in(500 * MS_NS));
    OK(kill(pid, SIGCONT));
    EQUAL(rc, -SKEIN_EUNKNOWN);
    EQUAL(insert(db, 1), -SKEIN_ECLOSED);
    skein_db_close(db);
}

void
test_failures(void)
{
    static const struct test_case cases[] = {
        CASE(timeout),
        CASE(quick_statement_may_turn_slow),
        CASE(quick_batch_may_turn_slow),
        CASE(searches_never_begin_on_the_shard),
        CASE(quick_statements_take_turns_and_see_commits),
        CASE(timer_fires_among_100_slow_queries),
        CASE(silent_server),
        CASE(frozen_server),
        CASE(restart_in_mid_transaction),
    };
    run_cases(cases, BASE_COUNT_OF(cases));
}
