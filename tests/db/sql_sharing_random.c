/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: while 200 fibers mix quick, slow, failing and cancelled statements on shared connections,
 * and those are killed, every caller gets its own result, every acknowledged write exists, and no
 * write exists that was reported as not run.
 *
 * SEED chooses the statements, the deadlines and the kills, and SEED_COUNT runs further seeds. The
 * server's timing is not replayed.
 */
#include <inttypes.h>

#include "base/prng.h"
#include "tests/db/sql.h"

#define FIBER_COUNT 200
#define STEP_COUNT 20
#define ID_COUNT ((size_t)FIBER_COUNT * STEP_COUNT)

enum outcome { NO_WRITE, ACKNOWLEDGED, NOT_RUN, UNKNOWN, OUTCOME_COUNT };
enum action { READ, SLOW_READ, BAD_READ, WRITE, SLOW_WRITE, BAD_WRITE };

static struct {
    uint64_t seed;
    struct skein_db_pool *pool;
    enum outcome outcomes[ID_COUNT];
    size_t done_count, kill_count, lost_count;
    char replay[100];
} run;

struct call {
    enum action action;
    int64_t id;
    unsigned variant; /* of the text, so that the cache of statements overflows */
    uint64_t deadline_ns;
    struct skein_db_error error;
    int row_count;
};

static void
check_row(void *arg, size_t step, const struct skein_db_row *row)
{
    struct call *call = arg;
    EQUAL(row->values[0].integer, call->id);
    call->row_count++;
}

static int
send_statement(void *arg)
{
    static const char *const texts[] = {
        [READ] = "SELECT $1::bigint",
        [SLOW_READ] = "SELECT $1::bigint FROM pg_sleep(0.3)",
        [BAD_READ] = "SELECT ('<' || $1::bigint || '>')::int",
        [WRITE] = "INSERT INTO t VALUES ($1, 0) RETURNING id",
        [SLOW_WRITE] = "INSERT INTO t SELECT $1, 0 FROM pg_sleep(0.02) RETURNING id",
        [BAD_WRITE] = "INSERT INTO t VALUES ($1, 0), ($1, 1) RETURNING id",
    };
    struct call *call = arg;
    char sql[100];
    snprintf(sql, sizeof(sql), "%s -- %u", texts[call->action], call->variant);
    return (int)skein_db_pool_query(run.pool, sql, PARAMS(skein_db_int(call->id)), check_row, call,
                                    &call->error, call->deadline_ns);
}

static int
send_and_cancel(struct call *call, uint64_t delay_ns)
{
    struct skein_scope scope;
    struct skein_task task;
    int rc;
    skein_scope_init(&scope);
    OK(skein_task_spawn(&task, &scope, "cancelled", send_statement, call, SKEIN_STACK_SMALL));
    if (skein_task_join(&task, skein_deadline_in(delay_ns), NULL) < 0)
        skein_task_cancel(&task);
    OK(skein_task_join(&task, patient(), &rc));
    skein_scope_join(&scope);
    return rc;
}

static void
judge(const struct call *call, int rc, bool may_give_up)
{
    const struct skein_db_error *error = &call->error;
    bool is_bad = call->action == BAD_READ || call->action == BAD_WRITE;
    failure_context =
        text("%s\naction %d, id %" PRId64 ": %s", run.replay, call->action, call->id, error->text);
    if (rc >= 0) {
        MUST(rc == 1 && call->row_count == 1 && !is_bad);
    } else if (rc == -SKEIN_EREFUSED || rc == -SKEIN_EEXIST) {
        MUST(is_bad &&
             strstr(error->text,
                    text(call->action == BAD_READ ? "<%" PRId64 ">" : "=(%" PRId64 ")", call->id)));
    } else if (rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_ECANCELED) {
        MUST(may_give_up); /* or else another caller's cancellation has hit this statement */
    } else {
        MUST(rc == -SKEIN_EUNKNOWN ? !error->retry_safe
                                   : rc == -SKEIN_ECLOSED || rc == -SKEIN_EBUSY);
        run.lost_count += !may_give_up;
    }
    MUST(rc >= 0 || error->code == rc);
    if (call->action < WRITE)
        return;
    if (rc >= 0)
        run.outcomes[call->id] = ACKNOWLEDGED;
    else
        run.outcomes[call->id] = rc == -SKEIN_EUNKNOWN ? UNKNOWN : NOT_RUN;
}

static int
call_at_random(void *arg, size_t index)
{
    static const enum action usual[] = {READ, READ, READ, WRITE, WRITE, WRITE, BAD_READ, BAD_WRITE};
    struct prng prng;
    prng_init(&prng, run.seed * FIBER_COUNT + index);
    for (size_t step = 0; step < STEP_COUNT; step++, run.done_count++) {
        struct call call = {usual[prng_below(&prng, BASE_COUNT_OF(usual))],
                            (int64_t)(index * STEP_COUNT + step), .deadline_ns = patient()};
        if (prng_chance(&prng, 1, 100))
            call.action = prng_chance(&prng, 1, 5) ? SLOW_READ : SLOW_WRITE;
        if (prng_chance(&prng, 1, 20))
            call.variant = (unsigned)prng_below(&prng, 4);
        bool may_give_up = prng_chance(&prng, 1, call.action == SLOW_READ ? 2 : 5);
        uint64_t delay_ns = prng_below(&prng, (uint64_t)MS_NS << prng_below(&prng, 7));
        bool is_cancelled = prng_chance(&prng, 1, 2);
        if (may_give_up && !is_cancelled)
            call.deadline_ns = skein_deadline_in(delay_ns);
        int rc =
            may_give_up && is_cancelled ? send_and_cancel(&call, delay_ns) : send_statement(&call);
        judge(&call, rc, may_give_up);
    }
    return 0;
}

/* The kills follow the callers' progress, so that a slow machine sees as many. */
static void
kill_at_random(void *db)
{
    struct prng prng;
    prng_init(&prng, ~run.seed);
    for (size_t next = 0; (next += prng_range(&prng, 50, 500)) < ID_COUNT;) {
        while (run.done_count < next)
            pause_ms(1);
        run.kill_count += (size_t)number(
            db,
            text("SELECT count(pg_terminate_backend(pid)) FROM (SELECT pid FROM pg_stat_activity "
                 "WHERE usename = 'app' ORDER BY md5(pid || '%" PRIu64 "') LIMIT 3) chosen",
                 prng_next(&prng)));
    }
}

static void
compare_with_table(struct skein_db *db)
{
    size_t counts[OUTCOME_COUNT] = {0}, found[OUTCOME_COUNT] = {0};
    struct skein_db_row row;
    int rc = skein_db_query(db, "SELECT id FROM t", NULL, 0, patient());
    while (rc >= 0 && (rc = skein_db_next(db, &row, patient())) > 0)
        found[run.outcomes[row.values[0].integer]]++;
    for (size_t id = 0; id < ID_COUNT; id++)
        counts[run.outcomes[id]]++;
    printf("seed %" PRIu64
           ": %zu writes acknowledged, %zu not run, %zu unknown (%zu of them exist); "
           "%zu kills failed %zu calls\n",
           run.seed, counts[ACKNOWLEDGED], counts[NOT_RUN], counts[UNKNOWN], found[UNKNOWN],
           run.kill_count, run.lost_count);
    failure_context = run.replay;
    OK(rc);
    EQUAL(found[ACKNOWLEDGED], counts[ACKNOWLEDGED]);
    EQUAL(found[NOT_RUN] + found[NO_WRITE], 0);
    MUST(counts[ACKNOWLEDGED] > 0 && counts[NOT_RUN] > 0 && run.kill_count > 0);
}

static void
run_seed(uint64_t seed)
{
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    struct skein_db_share_options share = SKEIN_DB_SHARE_OPTIONS_INIT;
    struct skein_db_pool_stats stats;
    struct skein_scope killer;
    disconnect_db(fresh_table());
    struct skein_db *admin = connect_admin(setting.port);
    memset(&run, 0, sizeof(run));
    run.seed = seed;
    snprintf(run.replay, sizeof(run.replay),
             "SEED=%" PRIu64 " CASE=shared_at_random make test TEST=db/%s", seed, setting.subject);
    options.conn_count_max = 2;
    options.connect_ns_max = options.db.cleanup_ns = 60000 * MS_NS;
    options.db.statement_count_max = 12;
    options.db.skips_reset = true;
    share.slow_ns = (seed % 2 ? 100 : 10) * MS_NS;
    OK(skein_db_pool_open_why(&run.pool, url, &options, NULL));
    OK(skein_db_pool_share(run.pool, &share));
    skein_scope_init(&killer);
    OK(skein_spawn(&killer, "killer", kill_at_random, admin, SKEIN_STACK_SMALL));
    run_fibers(FIBER_COUNT, call_at_random, NULL);
    skein_scope_join(&killer);
    skein_db_pool_stats_read(run.pool, &stats);
    MUST(stats.statement_count > stats.pool.acquired_count); /* some were shared */
    skein_db_pool_close(run.pool);
    /* A statement that was wrongly reported as not run may still be on its way. */
    EVENTUALLY(number(admin, text("SELECT count(*) FROM pg_stat_activity WHERE usename = 'app'%s",
                                  pooled ? " AND state <> 'idle'" : "")) == 0);
    compare_with_table(admin);
    disconnect_db(admin);
    /* A pooler may still hand out a session that was killed. */
    if (pooled)
        restart_server();
}

static uint64_t
number_from(const char *variable)
{
    const char *value = getenv(variable);
    return value ? strtoull(value, NULL, 10) : 1;
}

static void
shared_at_random(void)
{
    for (uint64_t i = 0; i < number_from("SEED_COUNT"); i++)
        run_seed(number_from("SEED") + i);
}

void
test_sharing_random(void)
{
    static const struct test_case cases[] = {CASE(shared_at_random)};
    if (kind == SKEIN_DB_POSTGRES)
        run_cases(cases, BASE_COUNT_OF(cases));
}
