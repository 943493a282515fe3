/* SPDX-License-Identifier: Apache-2.0 */
/* Runs one statement on a connection that many fibers share. shared.h has the invariants. */
#include "core/fiber/fiber.h"
#include "db/number.h"
#include "db/postgres/shared.h"
#include "skein/timer.h"

/* The most bytes that the protocol adds to a statement's text, and to each parameter. */
#define STATEMENT_OVERHEAD_BYTES 100
#define PARAM_OVERHEAD_BYTES (10 + DB_NUMBER_BYTES)
/* The most attempts to run one statement. It is retried only if it has had no effect. */
#define ATTEMPT_COUNT_MAX 4
#define INLINE_COLUMN_COUNT 16

/* The results of an attempt, besides 0 and errors. */
enum { TRY_AGAIN = 1, DECLINED };

struct call {
    /* A stand-in for a private connection. It holds the error, the span and the current row, so
     * that src/db/sql judges a failure as it does on any connection. Its `conn` is valid only
     * while a shared connection is held. */
    struct postgres own;
    struct db_sharing *sharing;
    const struct db_request *request;
    size_t bytes;
    bool was_stale;
    struct skein_db_value values[INLINE_COLUMN_COUNT];
    const char *names[INLINE_COLUMN_COUNT];
    uint8_t forms[INLINE_COLUMN_COUNT];
};

/* ---- choosing a connection ---- */

static size_t
bytes_of(const struct db_request *request)
{
    size_t bytes = strlen(request->sql) + STATEMENT_OVERHEAD_BYTES;
    for (size_t i = 0; i < request->param_count && bytes <= SHARED_WINDOW_BYTES; i++) {
        const struct skein_db_value *value = &request->params[i];
        bytes += PARAM_OVERHEAD_BYTES;
        if (value->type == SKEIN_DB_TEXT || value->type == SKEIN_DB_BLOB)
            bytes += value->bytes < SHARED_WINDOW_BYTES ? value->bytes : SHARED_WINDOW_BYTES;
    }
    return bytes;
}

static int
wait_for_opening(struct call *call)
{
    struct db_sharing *sharing = call->sharing;
    sharing->waiter_count++;
    int rc = skein_wait(&sharing->opened, call->own.base.deadline_ns);
    sharing->waiter_count--;
    if (rc < 0)
        return db_fail(&call->own.base, rc, "no connection of the pool \"%s\" is ready: %s",
                       sharing->pool->name, skein_error_text(rc));
    return TRY_AGAIN;
}

static bool
has_waiters(const struct skein_db_pool *pool)
{
    struct skein_pool_stats stats;
    skein_pool_stats_read(pool->pool, &stats);
    return stats.waiting_count > 0;
}

/*
 * Chooses a connection for the call. It prefers the oldest free shared connection, so that
 * statements gather on as few connections as possible. Otherwise it opens another, and uses a busy
 * one or waits meanwhile. If none can be opened, it returns DECLINED, so that the caller uses one
 * of the pool's ordinary connections, unless those have waiters and a busy shared one exists. After
 * a failure to connect, an ordinary connection thus either works or reports the failure.
 */
static int
choose(struct call *call, struct shared_conn **out_conn)
{
    struct db_sharing *sharing = call->sharing;
    struct shared_conn *least_busy = NULL;
    bool is_opening = false;
    list_for_each (link, &sharing->conns) {
        struct shared_conn *conn = LIST_ENTRY(link, struct shared_conn, link);
        enum shared_load load = shared_conn_load(conn, call->bytes);
        if (load == SHARED_FREE) {
            *out_conn = conn;
            return 0;
        }
        if (load == SHARED_BUSY && (!least_busy || conn->sent_bytes < least_busy->sent_bytes))
            least_busy = conn;
        is_opening = is_opening || conn->state == SHARED_CONNECTING;
    }
    if (!is_opening && sharing->conn_count < sharing->options.conn_count_max &&
        skein_coarse_now_ns() >= sharing->reopen_ns)
        is_opening = shared_conn_open(sharing) == 0;
    if (least_busy && (is_opening || has_waiters(sharing->pool))) {
        *out_conn = least_busy;
        return 0;
    }
    if (!is_opening || sharing->waiter_count >= sharing->pool->options.waiter_count_max)
        return DECLINED;
    return wait_for_opening(call);
}

/* Whether @sql is one transaction. */
static bool
is_shareable(struct skein_db *db, const char *sql)
{
    return db_text_begins(db, sql, "SELECT INSERT UPDATE DELETE MERGE WITH VALUES TABLE") &&
           postgres_param_count(db, sql) <= POSTGRES_DESCRIBED_COUNT_MAX;
}

/* ---- preparing ---- */

static int
give_up(struct call *call, int reason, const char *what)
{
    call->own.base.counts->cancel_count++;
    return db_fail(&call->own.base, reason, "%s, and %s", skein_error_text(reason), what);
}

/*
 * Prepares the call's statement on @conn and caches it. If several callers miss the cache at once,
 * each prepares its own copy, so that none depends on another's deadline. Only the first copy is
 * kept.
 */
static int
prepare(struct call *call, struct shared_conn *conn, struct db_statement **out_statement)
{
    struct skein_db *db = &conn->pg->base;
    struct db_statement *base = db_statement_create(db, call->request->sql);
    struct postgres_statement *statement = postgres_statement_of(base);
    struct shared_reply reply = {0};
    int rc = shared_conn_exchange(conn, postgres_send_prepare(conn->pg, statement), call->bytes,
                                  &reply, call->own.base.deadline_ns);
    if (rc < 0) {
        /*
         * The wait has failed, but the server will still prepare the statement if the connection
         * survives. Flag it as existing, so that it gets deallocated.
         */
        statement->exists = statement->name[0] != 0;
        shared_conn_forget(conn, base);
        return rc == -SKEIN_ECLOSED ? TRY_AGAIN : give_up(call, rc, "the statement was not sent");
    }
    rc = postgres_check_result(&call->own, reply.result);
    if (rc == 0)
        postgres_describe(statement, reply.result);
    PQclear(reply.result);
    *out_statement = rc == 0 ? db_statement_lookup(db, base->sql) : NULL;
    if (rc < 0 || *out_statement) {
        shared_conn_forget(conn, base);
        return rc;
    }
    db_statement_cache(db, base);
    *out_statement = base;
    return 0;
}

/* ---- running ---- */

static int
fail_without_reply(struct call *call, struct shared_conn *conn, int rc)
{
    struct skein_db *db = &call->own.base;
    if (rc == -SKEIN_ECLOSED) {
        db->broken = true;
        return db_fail(db, rc, "%s", conn->pg->base.error.text);
    }
    rc = give_up(call, rc, "the statement may still run on its shared connection");
    /* As on any connection, the outcome is unknown unless the statement looks read-only. */
    if (!db_text_is_query(db, call->request->sql))
        rc = db->error.code = -SKEIN_EUNKNOWN;
    return rc;
}

/* A change of the schema concerns every connection, and the next attempt may use any of them. */
static void
outdate_all(struct db_sharing *sharing)
{
    list_for_each (link, &sharing->conns) {
        struct shared_conn *conn = LIST_ENTRY(link, struct shared_conn, link);
        if (conn->state == SHARED_OPEN)
            db_outdate_statements(&conn->pg->base);
    }
}

static int
check_reply(struct call *call, struct shared_conn *conn, uint64_t run_count,
            const struct shared_reply *reply)
{
    struct skein_db *db = &call->own.base, *shared = &conn->pg->base;
    ExecStatusType status = PQresultStatus(reply->result);
    db->unconfirmed = reply->is_unconfirmed;
    if (status == PGRES_TUPLES_OK || status == PGRES_COMMAND_OK)
        return db_confirm(db);
    /* Judge the statement as it was sent. Other callers may have evicted or replaced it since. */
    struct postgres_statement sent = {.run_count = run_count};
    db->running = &sent.base;
    int rc = postgres_check_result(&call->own, reply->result);
    db->running = NULL;
    struct db_statement *cached = db_statement_lookup(shared, call->request->sql);
    if (cached && sent.base.outdated)
        cached->outdated = true;
    if (rc == 0 || db->broken)
        return rc;
    db->exposed = false;
    if (db->misplaced && shared->pool_generation == call->sharing->pool->generation)
        call->sharing->pool->generation++;
    if (!db->stale)
        return rc;
    outdate_all(call->sharing);
    if (call->was_stale)
        return rc;
    call->was_stale = true;
    db->stale = false;
    return TRY_AGAIN;
}

static int
deliver_rows(struct call *call, struct shared_conn *conn, PGresult *result)
{
    struct skein_db *db = &call->own.base;
    const struct db_request *request = call->request;
    int row_count = PQntuples(result);
    db->changed_count = row_count || request->on_row ? row_count : postgres_changed_count(result);
    if (PQnfields(result) <= INLINE_COLUMN_COUNT) {
        db->values = call->values;
        db->names = call->names;
        db->forms = call->forms;
        db->column_capacity = INLINE_COLUMN_COUNT;
    }
    int rc = 0;
    for (int i = 0; request->on_row && i < row_count && rc == 0; i++) {
        if (i % DB_ROWS_PER_TURN == DB_ROWS_PER_TURN - 1)
            skein_yield();
        rc = postgres_decode(conn->pg, result, i, db);
        if (rc == 0)
            request->on_row(request->arg, db);
    }
    if (db->values != call->values)
        db_free_columns(db);
    return rc;
}

static int
execute(struct call *call, struct shared_conn *conn, struct postgres_statement *statement)
{
    struct skein_db *db = &call->own.base;
    const struct db_request *request = call->request;
    int rc = db_check_params(db, &statement->base, request->params, request->param_count);
    if (rc < 0)
        return rc;
    /* Only an ordinary connection can ask the server for the type beneath a domain. */
    for (size_t i = 0; i < request->param_count; i++)
        if (postgres_needs_base_type(statement, request->params, i))
            return DECLINED;
    rc = postgres_check(&call->own, statement, request->params);
    if (rc < 0 && db->stale) {
        statement->base.outdated = true;
        db->stale = false;
        return TRY_AGAIN;
    }
    if (rc < 0)
        return rc;
    db->counts->statement_count++;
    db->counts->shared_count++;
    db->exposed = true;
    db->has_values = request->param_count > 0;
    uint64_t run_count = ++statement->run_count;
    /* A second attempt sends the statement's text, which no further change can outdate. */
    struct postgres_statement unnamed;
    if (call->was_stale) {
        unnamed = *statement;
        unnamed.exists = false;
        statement = &unnamed;
    }
    struct shared_reply reply = {0};
    rc = shared_conn_exchange(conn, postgres_send(conn->pg, statement, request->params),
                              call->bytes, &reply, db->deadline_ns);
    if (rc < 0)
        return fail_without_reply(call, conn, rc);
    rc = check_reply(call, conn, run_count, &reply);
    if (rc == 0)
        rc = deliver_rows(call, conn, reply.result);
    PQclear(reply.result);
    return rc;
}

static int
run_on(struct call *call, struct shared_conn *conn)
{
    struct skein_db *db = &call->own.base;
    const char *sql = call->request->sql;
    struct db_statement *statement = db_statement_lookup(&conn->pg->base, sql);
    if (!statement && !is_shareable(db, sql))
        return DECLINED;
    if (!skein_span_is_recording(&db->span))
        db_span_begin(db, NULL, sql);
    if (!statement) {
        int rc = prepare(call, conn, &statement);
        if (rc != 0)
            return rc;
        if (db_due(db) < 0 || shared_conn_load(conn, call->bytes) == SHARED_BLOCKED)
            return TRY_AGAIN;
    }
    return execute(call, conn, postgres_statement_of(statement));
}

static int
attempt(struct call *call)
{
    struct shared_conn *conn = NULL;
    skein_assert(!call->own.base.exposed);
    call->own.base.error.code = 0;
    int rc = db_due(&call->own.base);
    if (rc == 0)
        rc = choose(call, &conn);
    if (!conn)
        return rc;
    shared_conn_hold(conn);
    call->own.conn = conn->pg->conn;
    rc = run_on(call, conn);
    call->own.conn = NULL;
    shared_conn_release(conn);
    return rc;
}

bool
postgres_share_run(struct db_sharing *sharing, const struct db_request *request,
                   int64_t *out_result, struct skein_db_error *out_error, uint64_t deadline_ns)
{
    struct call call;
    struct skein_db *db = &call.own.base;
    call.bytes = bytes_of(request);
    if (call.bytes > SHARED_WINDOW_BYTES || skein_gate_enter(&sharing->calls) < 0)
        return false;
    call.own = (struct postgres){
        .base = {.driver = &db_postgres_driver, .socket = -1, .counts = &sharing->pool->counts}};
    call.sharing = sharing;
    call.request = request;
    call.was_stale = false;
    list_init(&db->statements);
    db_resume(db, deadline_ns);
    int rc = TRY_AGAIN;
    for (int i = 0; i < ATTEMPT_COUNT_MAX && rc == TRY_AGAIN; i++)
        rc = attempt(&call);
    skein_gate_leave(&sharing->calls);
    bool has_run = rc <= 0;
    rc = db_leave(db, has_run ? rc : 0);
    if (rc < 0 && out_error)
        *out_error = db->error;
    *out_result = rc < 0 ? rc : db->changed_count;
    return has_run;
}

/* ---- the pool's side ---- */

struct db_sharing *
postgres_share_open(struct skein_db_pool *pool, const struct skein_db_share_options *options)
{
    struct db_sharing *sharing = mem_zalloc(sizeof(*sharing));
    sharing->pool = pool;
    sharing->options = *options;
    sharing->redial = net_redial_of(SHARED_PAUSE_NS_MIN, SHARED_PAUSE_NS_MAX);
    sharing->group = fiber_current_group();
    list_init(&sharing->conns);
    skein_waitq_init(&sharing->opened);
    skein_gate_init(&sharing->calls);
    skein_scope_init(&sharing->keepers);
    return sharing;
}

void
postgres_share_close(struct db_sharing *sharing)
{
    skein_shield(true);
    int rc = skein_gate_close(&sharing->calls, SKEIN_NEVER);
    skein_assert(rc == 0);
    list_for_each (link, &sharing->conns)
        shared_conn_drain(LIST_ENTRY(link, struct shared_conn, link));
    skein_scope_cancel(&sharing->keepers);
    skein_scope_join(&sharing->keepers);
    skein_assert(sharing->conn_count == 0);
    mem_free(sharing);
    skein_shield(false);
}
