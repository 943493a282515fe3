/* SPDX-License-Identifier: Apache-2.0 */
/* Pools of database connections, on skein_pool. */
#include "db/sql/pool.h"

#include <poll.h>

#include "base/amount.h"
#include "base/callback.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/backoff.h"
#include "core/failure.h"
#include "core/why.h"
#include "db/url.h"
#include "net/pool/pool_internal.h"
#include "skein/metrics.h"
#include "skein/timer.h"

#define ATTEMPT_COUNT_MAX 10
#define BACKOFF_NS UINT64_C(8000000)
#define LOGIN_PAUSE_NS_MAX UINT64_C(250000000)

static const struct skein_metric metric_rows[] = {
    {"skein_db_statements_total", "Statements and scripts sent to the database.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_db_pool, counts.statement_count)},
    {"skein_db_shared_statements_total", "Statements sent on a shared connection.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_db_pool, counts.shared_count)},
    {"skein_db_errors_total", "Database calls that failed.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_db_pool, counts.error_count)},
    {"skein_db_cancels_total", "Statements interrupted by a deadline or a cancelled fiber.",
     SKEIN_COUNTER, SKEIN_FIELD(struct skein_db_pool, counts.cancel_count)},
    {"skein_db_abandoned_transactions_total",
     "Transactions rolled back because their connection was released.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_db_pool, counts.abandoned_count)},
    {"skein_db_transaction_retries_total", "Transactions that were started over.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_db_pool, counts.retry_count)},
};

static struct skein_db *
db_of(struct skein_stream *stream)
{
    return BASE_CONTAINER_OF(stream, struct skein_db, stream);
}

static int
set_up(struct skein_db_pool *pool, struct skein_db *db, uint64_t deadline_ns)
{
    int rc = pool->setup_sql ? skein_db_script(db, pool->setup_sql, deadline_ns) : 0;
    if (rc == 0 && db->driver->in_transaction(db))
        rc = db_fail(db, -SKEIN_EINVALID, "it leaves a transaction open, or autocommit off");
    if (rc == 0 && !db->options.skips_reset) {
        db_resume(db, deadline_ns);
        rc = db_leave(db, db->driver->note_session(db, pool->setup_sql));
    }
    db->session = DB_SESSION_CLEAN;
    return rc;
}

int
db_pool_connect(struct skein_db_pool *pool, struct skein_db **out_db,
                struct skein_db_error *out_error, uint64_t hurry_ns, uint64_t deadline_ns)
{
    struct skein_db *db = db_create(pool->driver, mem_strdup(pool->url), &pool->options.db);
    db->hurry_ns = hurry_ns;
    int rc = db_connect(db, out_error, deadline_ns);
    if (rc < 0)
        return rc;
    *out_db = db;
    rc = set_up(pool, db, deadline_ns);
    if (rc < 0)
        return db_error_set(out_error, rc, "%s failed: %s",
                            pool->setup_sql ? "setup_sql" : "the login", db->error.text);
    db->counts = &pool->counts;
    db->pool = pool;
    db->pool_generation = pool->generation;
    return 0;
}

static int
log_in(struct skein_db_pool *pool, struct skein_stream **out_stream,
       struct skein_db_error *out_error, uint64_t hurry_ns, uint64_t deadline_ns)
{
    struct skein_db *db = NULL;
    int rc = db_pool_connect(pool, &db, out_error, hurry_ns, deadline_ns);
    if (rc == 0)
        *out_stream = &db->stream;
    else if (db)
        skein_stream_close(&db->stream);
    return rc;
}

/* **Returns** 0 if the attempt may log in now, or else its result. */
static int
await_turn(struct skein_db_pool *pool, uint64_t hurry_ns, uint64_t deadline_ns)
{
    struct db_pacing *pacing = &pool->pacing;
    uint64_t failure_count = pacing->failure_count;
    /* A caller that cannot outlast the pause gets the real cause instead of a timeout. */
    if (pacing->due_ns > skein_now_ns() && pacing->due_ns >= amount_min(hurry_ns, deadline_ns))
        return pacing->failure;
    while (pacing->due_ns > skein_now_ns()) {
        int rc = skein_wait(&pacing->ended, amount_min(pacing->due_ns, deadline_ns));
        if (rc == -SKEIN_ECANCELED || skein_now_ns() >= skein_deadline_nearest(deadline_ns))
            return rc < 0 ? rc : -SKEIN_ETIMEDOUT;
        if (pacing->due_ns != 0 && pacing->failure_count != failure_count)
            return pacing->failure;
    }
    if (pacing->due_ns != 0)
        pacing->due_ns = net_redial_at(&pacing->redial, false);
    return 0;
}

/* A login that has timed out was a pause in itself. */
static void
note_login(struct db_pacing *pacing, int rc)
{
    if (rc == 0 || rc == -SKEIN_ETIMEDOUT || pool_is_own_failure(rc)) {
        pacing->due_ns = 0;
    } else {
        pacing->failure = rc;
        pacing->failure_count++;
        if (pacing->due_ns == 0)
            pacing->due_ns = net_redial_at(&pacing->redial, true);
    }
    skein_wake_all(&pacing->ended);
}

static int
open_connection(void *arg, struct skein_stream **out_stream, uint64_t hurry_ns,
                uint64_t deadline_ns)
{
    struct skein_db_pool *pool = arg;
    struct skein_db_error error;
    int rc = await_turn(pool, hurry_ns, deadline_ns);
    if (rc < 0)
        return rc;
    uint64_t begun_ns = skein_now_ns();
    rc = log_in(pool, out_stream, &error, hurry_ns, deadline_ns);
    /* In its caller's hurry, the attempt may have passed over a slow host that is the only one that
     * works. A host gets half of the time, so a failure before then has another cause. */
    uint64_t now_ns = skein_now_ns();
    if (rc < 0 && rc != -SKEIN_EIDENTITY && !skein_cancelled() && hurry_ns < deadline_ns &&
        now_ns < deadline_ns && now_ns + (now_ns - begun_ns) >= hurry_ns)
        rc = log_in(pool, out_stream, &error, 0, deadline_ns);
    if (rc < 0)
        pool->connect_error = error;
    note_login(&pool->pacing, rc);
    return rc;
}

static void
trace(void *arg, struct skein_span *span)
{
    db_span_begin_for(((struct skein_db_pool *)arg)->driver, span, "CONNECT");
}

/* ---- resetting sessions ----
 *
 * A release sends the reset at once, which frees the session's locks, and does not wait. The reply
 * is read when the connection is next needed, so no holder gets a session whose reset has failed.
 */

static void
begin_reset(struct skein_db *db)
{
    struct failures *paused = failure_pause();
    skein_shield(true);
    db->reset_due_ns = skein_deadline_in(db->options.cleanup_ns);
    db_resume(db, db->reset_due_ns);
    db->session = db->driver->begin_reset(db);
    db_leave(db, 0);
    skein_shield(false);
    failure_resume(paused);
}

/* Call this once the reply has begun to arrive. The rest is not held to the caller's deadline,
 * or impatient callers would use up the connections. **Returns** whether the session is clean. */
static bool
end_reset(struct skein_db *db)
{
    /* A failure here is no fault of the caller's request. */
    struct failures *paused = failure_pause();
    skein_shield(true);
    uint64_t deadline_ns = skein_deadline_in(db->options.cleanup_ns);
    db_resume(db, deadline_ns);
    int rc = db->driver->end_reset(db);
    if (db->interruption || db->broken)
        rc = -SKEIN_ECLOSED;
    db_leave(db, 0);
    db->session = DB_SESSION_CLEAN;
    if (rc > 0) {
        db->counts = &db->own_counts; /* as at a login */
        rc = set_up(db->pool, db, deadline_ns);
        db->counts = &db->pool->counts;
    }
    skein_shield(false);
    failure_resume(paused);
    return rc == 0;
}

static bool
is_readable(const struct skein_db *db)
{
    return db->socket >= 0 && poll(&(struct pollfd){db->socket, POLLIN, 0}, 1, 0) != 0;
}

/* **Returns** 0 once the reply to the reset has begun to arrive. */
static int
await_reply(const struct skein_db *db, uint64_t deadline_ns)
{
    if (is_readable(db))
        return 0;
    return skein_net_wait(db->socket, SKEIN_READABLE, amount_min(deadline_ns, db->reset_due_ns));
}

/* Whether an idle connection is still usable. A readable socket means that the server has either
 * closed the connection or sent a notice, so "SELECT 1" is run to find out which. @check forces
 * that query. */
static bool
lives(void *arg, struct skein_stream *stream, bool check, uint64_t deadline_ns)
{
    struct skein_db *db = db_of(stream);
    if (db->pool_generation != db->pool->generation)
        return false;
    if (db->session == DB_SESSION_RESETTING) {
        if (!check) /* skein_db_acquire waits for the reply, with its caller's deadline */
            return true;
        if (await_reply(db, deadline_ns) < 0 || !end_reset(db))
            return false;
    }
    if (db->socket < 0 || (!check && !is_readable(db)))
        return true;
    db_resume(db, deadline_ns);
    int rc = db->driver->script(db, "SELECT 1");
    db_leave(db, 0);
    return rc == 0 && !db->broken;
}

static const struct pool_connector connector = {open_connection, trace, lives};

static struct skein_pool_options
translate(struct skein_db_pool *pool, const struct skein_db_pool_options *options)
{
    struct skein_pool_options made = SKEIN_POOL_OPTIONS_INIT;
    made.name = pool->name;
    made.arg = pool;
    made.conn_count_min = options->conn_count_min;
    made.conn_count_max = options->conn_count_max;
    made.waiter_count_max = options->waiter_count_max;
    made.idle_ns_max = options->idle_ns_max;
    made.lifetime_ns_max = options->lifetime_ns_max;
    made.connect_ns_max = options->connect_ns_max;
    made.check_ns = options->check_ns;
    made.target_count_max = 1;
    made.trust_ns = 1000000;
    /* Disable the circuit breaker. With only one server, an open breaker would just prolong an
     * outage and hide its cause. */
    made.breaker.call_count_min = UINT32_MAX;
    made.breaker.failure_run = 0;
    return made;
}

static int
start(struct skein_db_pool *pool, const struct skein_db_pool_options *options,
      struct skein_db_error *out_error)
{
    const struct db_driver *driver = NULL;
    int rc = db_check_target(pool->url, &driver, out_error);
    if (!driver)
        return rc;
    pool->driver = driver;
    if (driver->kind == SKEIN_DB_SQLITE &&
        (strstr(pool->url, ":memory:") || strstr(pool->url, "mode=memory")))
        return db_error_set(out_error, -SKEIN_EINVALID,
                            "each connection would have its own in-memory database; use a file");
    struct skein_pool_options translated = translate(pool, options);
    rc = skein_pool_open_why(&pool->pool, &translated, NULL);
    if (rc == -SKEIN_EINVALID)
        return db_error_set(out_error, rc, "conn_count_min exceeds conn_count_max");
    if (rc == 0) {
        pool->pool->connector = &connector;
        rc =
            skein_pool_add(pool->pool, (struct skein_target_id){1}, &(struct skein_endpoint){0}, 1);
    }
    return rc < 0 ? db_error_set(out_error, rc, "%s", skein_error_text(rc)) : 0;
}

static struct skein_db_pool_options
db_pool_options_complete(const struct skein_db_pool_options *options)
{
    static const struct skein_db_pool_options usual = SKEIN_DB_POOL_OPTIONS_INIT;
    struct skein_db_pool_options own = options ? *options : usual;
    if (!own.check_ns) { /* the caller did not start from the _INIT value */
        OPTION_DEFAULT(waiter_count_max);
    }
    OPTION_DEFAULT(name);
    OPTION_DEFAULT(conn_count_max);
    OPTION_DEFAULT(idle_ns_max);
    OPTION_DEFAULT(lifetime_ns_max);
    OPTION_DEFAULT(connect_ns_max);
    OPTION_DEFAULT(check_ns);
    own.db = db_options_complete(&own.db);
    return own;
}

int
skein_db_pool_open_why(struct skein_db_pool **out_pool, const char *url,
                       const struct skein_db_pool_options *options,
                       char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(db_pool_options, options, out_why);
    OPTIONS_CHECK(db_options, options ? &options->db : NULL, out_why);
    const struct skein_db_pool_options own = db_pool_options_complete(options);
    options = &own;
    struct skein_db_pool *pool = mem_zalloc(sizeof(*pool));
    OBJECT_OPEN(pool);
    pool->url = db_url_trim(url ? url : "");
    pool->name = mem_strdup(options->name);
    pool->setup_sql = options->setup_sql ? mem_strdup(options->setup_sql) : NULL;
    pool->pacing.redial = net_redial_of(BACKOFF_NS, LOGIN_PAUSE_NS_MAX);
    skein_waitq_init(&pool->pacing.ended);
    pool->options = *options;
    pool->options.name = pool->name;
    pool->options.setup_sql = pool->setup_sql;
    struct skein_db_error error;
    int rc = start(pool, options, &error);
    if (rc < 0) {
        skein_db_pool_close(pool);
        return why_fail(out_why, rc, "%s", error.text);
    }
    struct skein_label label = {"pool", pool->name};
    (void)!skein_metrics_add(skein_shard_metrics(), pool, metric_rows, BASE_COUNT_OF(metric_rows),
                             &label, 1);
    *out_pool = pool;
    return 0;
}

enum skein_db_kind
skein_db_pool_dialect(const struct skein_db_pool *pool)
{
    OBJECT_CHECK(pool);
    return pool->driver->kind;
}

void
skein_db_pool_close(struct skein_db_pool *pool)
{
    OBJECT_CHECK_OR_NULL(pool);
    if (!pool)
        return;
    if (pool->sharing) {
        OWNER_CHECK(pool->pool->shard);
        pool->driver->share_close(pool->sharing);
        pool->sharing = NULL;
    }
    skein_pool_close(pool->pool);
    skein_metrics_remove(skein_shard_metrics(), pool);
    mem_free(pool->url);
    mem_free(pool->name);
    mem_free(pool->setup_sql);
    OBJECT_CLOSE(pool);
    mem_free(pool);
}

int
skein_db_pool_share(struct skein_db_pool *pool, const struct skein_db_share_options *options)
{
    static const struct skein_db_share_options usual = SKEIN_DB_SHARE_OPTIONS_INIT;
    OBJECT_CHECK(pool);
    OWNER_CHECK(pool->pool->shard);
    OPTIONS_CHECK(db_share_options, options, NULL);
    if (pool->wants_sharing)
        return -SKEIN_EEXIST;
    pool->wants_sharing = true;
    struct skein_db_share_options own = options ? *options : usual;
    OPTION_DEFAULT(conn_count_max);
    OPTION_DEFAULT(slow_ns);
    /* A shared statement is sent before the outcome of the previous one's reset could be known. */
    if (pool->driver->share_open && pool->options.db.skips_reset)
        pool->sharing = pool->driver->share_open(pool, &own);
    return 0;
}

static void
give_back(struct skein_db *db, bool is_usable)
{
    struct skein_pool_conn lease = db->lease;
    db->lease.owned = NULL;
    skein_pool_release(db->pool->pool, &lease, is_usable ? SKEIN_OUTCOME_OK : SKEIN_OUTCOME_NONE);
}

/* Takes a connection whose session is clean, and closes those whose reset has failed. */
static int
take_clean(struct skein_db_pool *pool, struct skein_db **out_db, uint64_t deadline_ns)
{
    for (;;) {
        struct skein_pool_conn lease;
        int rc = skein_pool_acquire(pool->pool, NULL, &lease, deadline_ns);
        if (rc < 0)
            return rc;
        struct skein_db *db = db_of(lease.stream);
        db->lease = lease;
        if (db->session == DB_SESSION_RESETTING) {
            rc = await_reply(db, deadline_ns);
            if (rc < 0 && skein_now_ns() < db->reset_due_ns) {
                give_back(db, true);
                return rc;
            }
            if (rc < 0 || !end_reset(db) || !lives(pool, lease.stream, false, deadline_ns)) {
                give_back(db, false);
                continue;
            }
        }
        skein_assert(db->session == DB_SESSION_CLEAN || db->options.skips_reset);
        db->error.code = 0;
        *out_db = db;
        return 0;
    }
}

int
skein_db_acquire(struct skein_db_pool *pool, struct skein_db **out_db,
                 struct skein_db_error *out_error, uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    uint64_t failed_count = pool->pool->stats.connect_failed_count;
    uint64_t left_count = pool->pool->left_count;
    int rc = take_clean(pool, out_db, deadline_ns);
    if (rc == 0)
        return 0;
    struct skein_db_error error = pool->connect_error;
    if (failed_count == pool->pool->stats.connect_failed_count || error.code != rc) {
        if (left_count != pool->pool->left_count)
            db_error_set(&error, rc, "the pool \"%s\" is still connecting: %s", pool->name,
                         skein_error_text(rc));
        else
            db_error_set(&error, rc, "no connection of the pool \"%s\" is free: %s", pool->name,
                         skein_error_text(rc));
        error.retry_safe = rc != -SKEIN_ECLOSED;
    }
    if (out_error)
        *out_error = error;
    failure_record(rc, 0, "database: %s", error.text);
    return rc;
}

void
skein_db_release(struct skein_db *db)
{
    OBJECT_CHECK_OR_NULL(db);
    if (!db)
        return;
    OWNER_CHECK(db->stream.shard);
    if (!db->pool || !db->lease.owned)
        base_die(__FILE__, __LINE__,
                 "skein_db_release: the connection was not acquired, or is released twice; a "
                 "connection from skein_db_open_why needs skein_db_close");
    db->pool->generation += db->demoted && db->pool_generation == db->pool->generation;
    db->is_last = false;
    bool is_usable = db_reset(db) && db->pool_generation == db->pool->generation;
    if (is_usable && db->session == DB_SESSION_USED && !db->options.skips_reset)
        begin_reset(db);
    give_back(db, is_usable && !db->broken && db->session != DB_SESSION_SPENT);
}

static int
transact_once(struct skein_db_pool *pool, uint32_t flags, int (*fn)(struct skein_db *db, void *arg),
              void *arg, struct skein_db_error *out_error, uint64_t deadline_ns)
{
    struct skein_db *db;
    int rc = skein_db_acquire(pool, &db, out_error, deadline_ns);
    if (rc != 0)
        return rc;
    rc = skein_db_begin(db, flags, deadline_ns);
    if (rc == 0) {
        struct skein_deadline limit;
        skein_deadline_push(&limit, deadline_ns);
        db->limit_ns = deadline_ns;
        rc = CALLBACK(fn(db, arg));
        db->limit_ns = 0;
        skein_deadline_pop(&limit);
    }
    if (rc >= 0 && db->depth != 1)
        rc = db_fail(db, -SKEIN_EINVALID, "the function's begins and commits are not paired");
    db->is_last = rc >= 0;
    int committed = rc >= 0 ? skein_db_commit(db, deadline_ns) : 0;
    rc = committed < 0 ? committed : rc;
    if (rc < 0 && db->error.code == rc)
        *out_error = db->error;
    else if (rc < 0)
        db_error_set(out_error, rc, "%s", skein_error_text(rc));
    while (db->depth > 0)
        skein_db_rollback(db);
    skein_db_release(db);
    return rc;
}

int
skein_db_transact(struct skein_db_pool *pool, uint32_t flags,
                  int (*fn)(struct skein_db *db, void *arg), void *arg,
                  struct skein_db_error *out_error, uint64_t deadline_ns)
{
    OBJECT_CHECK(pool);
    struct skein_db_error error = {0};
    deadline_ns = skein_deadline_nearest(deadline_ns);
    for (unsigned attempt = 0;; attempt++) {
        int rc = transact_once(pool, flags, fn, arg, &error, deadline_ns);
        if (rc >= 0)
            return rc;
        uint64_t pause_ns = backoff_doubled(BACKOFF_NS, attempt, SKEIN_NEVER);
        uint64_t again_ns = skein_deadline_in(backoff_jitter(pause_ns));
        /* Do not retry after -SKEIN_EAGAIN, because a full queue is backpressure, which a retry
         * would defeat. */
        if (!error.retry_safe || rc == -SKEIN_EAGAIN || attempt + 1 == ATTEMPT_COUNT_MAX ||
            again_ns >= deadline_ns || skein_sleep(again_ns) < 0) {
            if (out_error)
                *out_error = error;
            return rc;
        }
        pool->counts.retry_count++;
    }
}

void
skein_db_pool_stats_read(const struct skein_db_pool *pool, struct skein_db_pool_stats *out_stats)
{
    OBJECT_CHECK(pool);
    *out_stats = (struct skein_db_pool_stats){.statement_count = pool->counts.statement_count,
                                              .error_count = pool->counts.error_count,
                                              .cancel_count = pool->counts.cancel_count,
                                              .abandoned_count = pool->counts.abandoned_count,
                                              .retry_count = pool->counts.retry_count};
    skein_pool_stats_read(pool->pool, &out_stats->pool);
}
