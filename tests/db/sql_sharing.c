/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: statements that share a connection do not affect each other's results, and a caller that
 * gives up is told that its statement may still run. */
#include "tests/db/sql.h"

#define FIBER_COUNT 50

static struct skein_db_pool *pool;

static void
open_shared(const char *address, const char *setup_sql, uint32_t conn_count_max, uint64_t slow_ns)
{
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    struct skein_db_share_options share = SKEIN_DB_SHARE_OPTIONS_INIT;
    options.connect_ns_max = options.db.cleanup_ns = 60000 * MS_NS;
    options.db.statement_count_max = 4;
    options.db.skips_reset = true;
    options.setup_sql = setup_sql;
    share.conn_count_max = conn_count_max;
    share.slow_ns = slow_ns;
    OK(skein_db_pool_open_why(&pool, address, &options, NULL));
    OK(skein_db_pool_share(pool, &share));
}

static struct skein_db_pool_stats
stats(void)
{
    struct skein_db_pool_stats read;
    skein_db_pool_stats_read(pool, &read);
    return read;
}

struct call {
    struct skein_task task;
    const char *sql;
    struct skein_db_error error;
    int64_t last; /* the first column of the last row */
};

static void
keep_last(void *call, size_t step, const struct skein_db_row *row)
{
    ((struct call *)call)->last = row->values[0].integer;
}

static int
run_call(void *arg)
{
    struct call *call = arg;
    return (int)skein_db_pool_query(pool, call->sql, NULL, 0, keep_last, call, &call->error,
                                    patient());
}

static int64_t
ask(const char *sql)
{
    static struct call call;
    call = (struct call){.sql = sql};
    failure_context = call.error.text;
    MUST(run_call(&call) >= 0);
    return call.last;
}

/* Returns once the statement has been sent. */
static void
start_call(struct call *call, struct skein_scope *scope, const char *sql)
{
    uint64_t before = stats().statement_count;
    *call = (struct call){.sql = sql};
    OK(skein_task_spawn(&call->task, scope, "call", run_call, call, SKEIN_STACK_SMALL));
    EVENTUALLY(stats().statement_count > before);
}

static int
result_of(struct call *call)
{
    int rc;
    OK(skein_task_join(&call->task, patient(), &rc));
    failure_context = call->error.text;
    return rc;
}

static void
share_options_are_checked(void)
{
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    options.db.skips_reset = true;
    OK(skein_db_pool_open_why(&pool, url, &options, NULL));
    EQUAL(skein_db_pool_share(pool, &(struct skein_db_share_options){.reserved = {1}}),
          -SKEIN_EINVALID);
    OK(skein_db_pool_share(pool, NULL));
    EQUAL(skein_db_pool_share(pool, NULL), -SKEIN_EEXIST);
    struct skein_db_error error;
    EQUAL(skein_db_pool_query(pool, "SELECT $1", NULL, 0, NULL, NULL, &error, patient()),
          -SKEIN_EINVALID);
    EQUAL(skein_db_pool_query(pool, "SELECT $1", PARAMS(skein_db_text_bytes("a", 2)), NULL, NULL,
                              &error, patient()),
          -SKEIN_EINVALID);
    EQUAL(skein_db_pool_query(pool, "SELECT nonsense", NULL, 0, NULL, NULL, &error, patient()),
          -SKEIN_EREFUSED);
    MUST(strcmp(error.state, "42703") == 0 && has_span("SELECT", true));
    EQUAL(skein_db_pool_query(pool, "SELECT 1", NULL, 0, NULL, NULL, &error, 0), -SKEIN_ETIMEDOUT);
    MUST(error.retry_safe && stats().statement_count == 0);
    skein_db_pool_close(pool);
}

/* Odd fibers violate a constraint that is checked only at the commit, after their row has come. */
static int
insert_own_row(void *arg, size_t index)
{
    struct call call = {.last = -1};
    int64_t rc = skein_db_pool_query(
        pool, "INSERT INTO t VALUES ($1, $2) RETURNING id",
        PARAMS(skein_db_int((int64_t)index), skein_db_int(index % 2 ? -1 : (int64_t)index)),
        keep_last, &call, &call.error, patient());
    failure_context = call.error.text;
    EQUAL(rc, index % 2 ? -SKEIN_EEXIST : 1);
    MUST(rc < 0 ? strcmp(skein_db_error_constraint(&call.error), "late") == 0
                : call.last == (int64_t)index);
    return 0;
}

static void
each_shared_statement_is_a_transaction(void)
{
    struct skein_db *db = fresh_table();
    run_sql(db, "ALTER TABLE t ADD CONSTRAINT late UNIQUE (n) INITIALLY DEFERRED; "
                "INSERT INTO t VALUES (-1, -1)");
    open_shared(url, NULL, 1, SKEIN_NEVER);
    run_fibers(FIBER_COUNT, insert_own_row, NULL);
    EQUAL(number(db, "SELECT count(*) FROM t"), 1 + FIBER_COUNT / 2);
    EQUAL(skein_db_pool_query(pool, "DELETE FROM t", NULL, 0, NULL, NULL, NULL, patient()),
          1 + FIBER_COUNT / 2);
    MUST(has_span("DELETE", false));
    if (!pooled) {
        EQUAL(stats().pool.connect_count, 0);
        /* What was prepared twice, or has left the cache, is dropped on the server too. */
        for (int i = 0; i < 10; i++)
            EQUAL(ask(text("SELECT %d", i)), i);
        EVENTUALLY(ask("SELECT count(*) FROM pg_prepared_statements") == 4);
    }
    skein_db_pool_close(pool);
    disconnect_db(db);
}

static void
only_reads_and_writes_are_shared(void)
{
    static const char *const statements[] = {
        "BEGIN",
        "START TRANSACTION",
        "/* SELECT */ SET work_mem = '77kB'",
        "COPY t TO '/dev/null'",
        "-- a line may end like this\rSET work_mem = '77kB' /*\nSELECT */",
        "DO 'BEGIN END'"};
    if (pooled)
        return;
    open_shared(url, NULL, 1, SKEIN_NEVER);
    for (size_t i = 0; i < BASE_COUNT_OF(statements); i++) {
        (void)run_call(&(struct call){.sql = statements[i]});
        EQUAL(stats().pool.acquired_count, i + 1);
    }
    EQUAL(ask("SELECT current_setting('work_mem') = '77kB'"), 0);
    skein_db_pool_close(pool);
}

static void
a_shared_cancellation_spares_others(void)
{
    static const char update[] = "UPDATE t SET n = n + 1 RETURNING n";
    if (pooled) /* no statement waits behind another there */
        return;
    struct skein_db *db = fresh_table();
    struct skein_scope scope;
    struct call first, second, third;
    EQUAL(insert(db, 1), 1);
    open_shared(url, NULL, 1, SKEIN_NEVER);
    EQUAL(ask(update), 1);
    skein_scope_init(&scope);
    run_sql(db, "BEGIN; SELECT * FROM t FOR UPDATE");
    start_call(&first, &scope, update);
    start_call(&second, &scope, update);
    start_call(&third, &scope, update);
    skein_task_cancel(&first.task);
    skein_task_cancel(&third.task);
    EQUAL(result_of(&first), -SKEIN_EUNKNOWN);
    EQUAL(result_of(&third), -SKEIN_EUNKNOWN);
    MUST(!first.error.retry_safe && !third.error.retry_safe);
    pause_ms(400); /* a cancellation would have been sent by now */
    run_sql(db, "COMMIT");
    EQUAL(result_of(&second), 1);
    EQUAL(second.last, 3);
    skein_scope_join(&scope);
    skein_db_pool_close(pool);
    disconnect_db(db);
}

/* A pooler may give the session to another client between the statements of a pipeline. */
static void
nothing_is_pipelined_through_a_pooler(void)
{
    if (!pooled)
        return;
    struct skein_db *db = fresh_table();
    struct skein_scope scope;
    struct call blocked;
    EQUAL(insert(db, 1), 1);
    open_shared(url, NULL, 1, SKEIN_NEVER);
    skein_scope_init(&scope);
    run_sql(db, "BEGIN; SELECT * FROM t FOR UPDATE");
    start_call(&blocked, &scope, "DELETE FROM t");
    EQUAL(ask("SELECT 7"), 7);
    EQUAL(stats().pool.acquired_count, 1);
    skein_task_cancel(&blocked.task);
    EQUAL(result_of(&blocked), -SKEIN_EUNKNOWN);
    run_sql(db, "COMMIT");
    skein_scope_join(&scope);
    skein_db_pool_close(pool);
    disconnect_db(db);
}

static void
a_slow_shared_connection_is_avoided(void)
{
    struct skein_db *db = connect_db();
    for (uint32_t conn_count = 1; conn_count <= 2; conn_count++) {
        struct skein_scope scope;
        struct call slow;
        open_shared(url, NULL, conn_count, 50 * MS_NS);
        EQUAL(ask("SELECT 1"), 1);
        skein_scope_init(&scope);
        start_call(&slow, &scope, endless_sql);
        EVENTUALLY(endless_count(db) == 1);
        /* The first attempts may come before the statement counts as slow. */
        uint64_t wait_ns = 50 * MS_NS;
        EVENTUALLY(skein_db_pool_query(pool, "SELECT 1", NULL, 0, NULL, NULL, NULL,
                                       skein_deadline_in(wait_ns *= 2)) == 1);
        MUST(conn_count == 2 || stats().pool.acquired_count > 0);
        /* Once nobody waits for the connection, the server is told to stop. */
        skein_task_cancel(&slow.task);
        EQUAL(result_of(&slow), -SKEIN_ECANCELED);
        MUST(!slow.error.retry_safe);
        EVENTUALLY(endless_count(db) == 0);
        skein_scope_join(&scope);
        EQUAL(ask("SELECT 1"), 1);
        skein_db_pool_close(pool);
    }
    disconnect_db(db);
}

static void
shared_statements_follow_the_schema(void)
{
    struct skein_db *db = fresh_table();
    EQUAL(insert(db, 7), 1);
    open_shared(url, NULL, 1, SKEIN_NEVER);
    EQUAL(ask("SELECT * FROM t"), 7);
    run_sql(db, "ALTER TABLE t DROP id");
    EQUAL(ask("SELECT * FROM t"), 0);
    EQUAL(ask("SELECT i, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16 FROM "
              "generate_series(1, 999) i"),
          999);
    skein_db_pool_close(pool);
    disconnect_db(db);
}

static void
check_echo(void *sent, size_t step, const struct skein_db_row *row)
{
    const struct skein_db_value *value = sent;
    MUST(row->values[0].bytes == value->bytes &&
         memcmp(row->values[0].data, value->data, value->bytes) == 0);
}

/* The sizes lie on both sides of what a shared connection takes. */
static int
echo_blob(void *arg, size_t index)
{
    size_t bytes = index * 1500;
    char *data = memset(malloc(bytes + 1), (int)index, bytes);
    struct skein_db_value blob = skein_db_blob(data, bytes);
    EQUAL(
        skein_db_pool_query(pool, "SELECT $1::bytea", &blob, 1, check_echo, &blob, NULL, patient()),
        1);
    free(data);
    return 0;
}

static void
large_values_are_shared_or_not(void)
{
    for (int tls = 0; tls <= (setting.has_certificates && !pooled); tls++) {
        open_shared(tls ? text("%s&sslmode=require", url) : url, NULL, 2, SKEIN_NEVER);
        EQUAL(skein_db_pool_query(pool, "SELECT $1::bytea", PARAMS(skein_db_null()), NULL, NULL,
                                  NULL, patient()),
              1);
        run_fibers(FIBER_COUNT, echo_blob, NULL);
        MUST(stats().pool.acquired_count > 0 && stats().pool.acquired_count < FIBER_COUNT);
        skein_db_pool_close(pool);
    }
}

static void
a_shared_connection_is_replaced(void)
{
    struct skein_db *db = fresh_table();
    struct skein_scope scope;
    struct call first, second;
    if (pooled) {
        disconnect_db(db);
        return;
    }
    open_shared(url, "SET default_transaction_read_only = on", 2, SKEIN_NEVER);
    int64_t pid = ask("SELECT pg_backend_pid()");
    skein_scope_init(&scope);
    start_call(&first, &scope, endless_sql);
    start_call(&second, &scope, "SELECT pg_backend_pid()");
    run_sql(db, text("SELECT pg_terminate_backend(%lld)", (long long)pid));
    EQUAL(result_of(&first), -SKEIN_EUNKNOWN);
    EQUAL(result_of(&second), -SKEIN_EUNKNOWN);
    MUST(!first.error.retry_safe && !second.error.retry_safe);
    skein_scope_join(&scope);
    /* A server that refuses writes is taken for a former primary. */
    pid = ask("SELECT pg_backend_pid()");
    first.sql = "DELETE FROM t";
    EQUAL(run_call(&first), -SKEIN_EREFUSED);
    MUST(first.error.retry_safe && ask("SELECT pg_backend_pid()") != pid);
    skein_db_pool_close(pool);

    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    options.check_ns = options.idle_ns_max = 20 * MS_NS;
    options.db.skips_reset = true;
    OK(skein_db_pool_open_why(&pool, url, &options, NULL));
    OK(skein_db_pool_share(pool, NULL));
    pid = ask("SELECT pg_backend_pid()");
    EVENTUALLY(number(db, text("SELECT count(*) FROM pg_stat_activity WHERE pid = %lld",
                               (long long)pid)) == 0);
    skein_db_pool_close(pool);
    disconnect_db(db);
}

static void
a_shared_outage_is_retry_safe(void)
{
    struct call call = {.sql = "SELECT 1"};
    open_shared(url_at(text("127.0.0.1:%u", setting.port + 99)), NULL, 1, SKEIN_NEVER);
    EQUAL(run_call(&call), -SKEIN_ECLOSED);
    MUST(call.error.retry_safe);
    skein_db_pool_close(pool);
}

void
test_sharing(void)
{
    static const struct test_case cases[] = {
        CASE(share_options_are_checked),
        CASE(each_shared_statement_is_a_transaction),
        CASE(only_reads_and_writes_are_shared),
        CASE(a_shared_cancellation_spares_others),
        CASE(nothing_is_pipelined_through_a_pooler),
        CASE(a_slow_shared_connection_is_avoided),
        CASE(shared_statements_follow_the_schema),
        CASE(large_values_are_shared_or_not),
        CASE(a_shared_connection_is_replaced),
        CASE(a_shared_outage_is_retry_safe),
    };
    if (kind == SKEIN_DB_POSTGRES)
        run_cases(cases, BASE_COUNT_OF(cases));
}
