/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets a session for its next holder. The reset is DISCARD ALL without the loss of the prepared
 * statements, followed by setup_sql, in one pipeline. It has a Sync of its own, so it runs whether
 * or not the holder's statement fails, and cannot change that statement's outcome.
 *
 * A flight is what is sent together with a caller's statements:
 *
 *     the holder's last statement:      statement, Sync, reset, Sync
 *     wrapped, behind a pooler:         BEGIN, statements, undo, COMMIT, Sync
 *     held, behind a pooler:            statements, BEGIN, undo, COMMIT, Flush ... Sync
 *
 * A failure skips the undo, and leaves advisory locks and whatever was committed before it. So the
 * pooler must not see the session become idle then. A wrapped flight fails within its transaction,
 * which stays open until the undo has run. A held flight works for any statements, but takes two
 * round trips: its Sync waits for their success. After a failure the driver logs in again instead,
 * and the pooler closes the session that was left unfinished.
 */
#include <inttypes.h>
#include <stdio.h>

#include "db/postgres/internal.h"

/* RESET ALL comes first, because it ends the holder's statement_timeout. Each statement has a fixed
 * cost, so the last does all that functions can do. It also asks for statements of SQL's PREPARE.
 */
static const char *const reset_sql[] = {
    "RESET ALL",
    "CLOSE ALL",
    "UNLISTEN *",
    "DISCARD TEMP",
    "DISCARD SEQUENCES",
    ("SELECT EXISTS (SELECT FROM pg_catalog.pg_prepared_statement() WHERE from_sql), "
     "pg_catalog.set_config('session_authorization', NULL, false), "
     "pg_catalog.set_config('role', NULL, false), pg_catalog.pg_advisory_unlock_all()"),
};

int
postgres_note_session(struct skein_db *db, const char *setup_sql)
{
    struct postgres *pg = postgres_of(db);
    pg->has_loaded = false;
    pg->setup_sql = setup_sql;
    postgres_write_carried(pg, &pg->clean_carried);
    return 0;
}

/* A pooler may not keep prepared statements. **Returns** success. */
static bool
queue_fixed(struct postgres *pg, size_t index)
{
    char name[48];
    if (pg->base.shares_sessions)
        return postgres_send_text(pg, reset_sql[index]);
    snprintf(name, sizeof(name), "skein_%" PRIx64 "_reset%zu", pg->name_prefix, index);
    return (pg->is_reset_prepared || PQsendPrepare(pg->conn, name, reset_sql[index], 0, NULL)) &&
           PQsendQueryPrepared(pg->conn, name, 0, NULL, NULL, NULL, 0);
}

/* A pooler applies our login's settings with SET, so RESET ALL undoes those too. In transaction
 * mode they are all that outlasts the undo. **Returns** success. */
static bool
queue_reset(struct postgres *pg)
{
    const struct skein_db *db = &pg->base;
    bool is_queued = true;
    for (size_t i = 0; i < BASE_COUNT_OF(reset_sql) && !db->loses_session; i++)
        is_queued = is_queued && queue_fixed(pg, i);
    pg->is_reset_prepared = !pg->base.shares_sessions;
    if (pg->base.shares_sessions)
        is_queued = is_queued && postgres_send_text(pg, (const char *)pg->clean_carried.data);
    if (pg->setup_sql && !db->loses_session)
        is_queued = is_queued && postgres_send_singly(pg, pg->setup_sql);
    return is_queued && PQpipelineSync(pg->conn);
}

/* Reads the results of the driver's own statements up to their Sync, without recording their
 * errors. **Returns** whether all have succeeded, and left nothing behind. */
static bool
read_own(struct postgres *pg)
{
    bool is_clean = true, has_answer = false, has_loaded = pg->has_loaded;
    for (ExecStatusType status = PGRES_COMMAND_OK; status != PGRES_PIPELINE_SYNC;) {
        PGresult *result = NULL;
        if (postgres_next_result(pg, &result) < 0)
            return false;
        if (!result && PQstatus(pg->conn) == CONNECTION_BAD)
            return postgres_lose(pg) == 0;
        if (!result)
            continue;
        status = PQresultStatus(result);
        if (status == PGRES_TUPLES_OK && !has_answer)
            is_clean &= PQntuples(result) == 1 && *PQgetvalue(result, 0, 0) != 't';
        has_answer |= status == PGRES_TUPLES_OK;
        is_clean &= status != PGRES_FATAL_ERROR && status != PGRES_BAD_RESPONSE;
        postgres_note_tag(pg, result);
        PQclear(result);
    }
    pg->has_loaded = has_loaded; /* setup_sql may load modules */
    return is_clean && !has_loaded && !pg->base.driver->in_transaction(&pg->base);
}

enum db_session
postgres_begin_reset(struct skein_db *db)
{
    struct postgres *pg = postgres_of(db);
    if (!pg->probed) /* the probe precedes every statement */
        return DB_SESSION_CLEAN;
    if (db->loses_session) {
        postgres_write_carried(pg, &pg->scratch);
        if (strcmp((const char *)pg->scratch.data, (const char *)pg->clean_carried.data) == 0)
            return DB_SESSION_CLEAN;
    }
    if (pg->has_loaded || !postgres_enter_pipeline(pg) || !queue_reset(pg) ||
        postgres_flush(pg) < 0)
        return DB_SESSION_SPENT;
    return DB_SESSION_RESETTING;
}

/* DISCARD ALL costs the prepared statements, but that is less than a login. */
int
postgres_end_reset(struct skein_db *db)
{
    struct postgres *pg = postgres_of(db);
    bool is_clean = read_own(pg);
    if (db->broken || !PQexitPipelineMode(pg->conn))
        return -SKEIN_ECLOSED;
    if (is_clean)
        return 0;
    return db->shares_sessions || db->driver->script(db, "DISCARD ALL") < 0 ? -SKEIN_ECLOSED : 1;
}

/* ---- flights ---- */

/* Whether the statements of @sql are sure to act within a transaction as they do outside one. */
static bool
may_wrap(struct skein_db *db, const char *sql)
{
    for (const char *at = sql; *(at = db_text_skip(db, at)); at = db_text_end(db, at))
        if (!db_text_begins(db, at, "SELECT INSERT UPDATE DELETE MERGE WITH VALUES TABLE COPY"))
            return false;
    return true;
}

int
postgres_plan_flight(struct postgres *pg, const char *sql, bool is_first)
{
    struct skein_db *db = &pg->base;
    struct postgres_flight *flight = &pg->flight;
    if (is_first)
        *flight = (struct postgres_flight){.is_inside = db->driver->in_transaction(db)};
    int rc = db->loses_session ? postgres_plan_undo(pg, sql) : 0;
    if (rc < 0) {
        *flight = (struct postgres_flight){0};
        return rc;
    }
    bool may_idle = rc > 0 || flight->is_wrapped || flight->is_held;
    flight->has_undo = may_idle && !flight->is_inside;
    flight->is_wrapped = flight->has_undo && (is_first || flight->is_wrapped) && may_wrap(db, sql);
    flight->is_held = may_idle && !flight->is_wrapped;
    flight->ends_transaction = flight->has_undo && db->driver->in_transaction(db);
    /* Nothing is pipelined behind a Sync through a pooler; see shared.h. */
    flight->has_reset = db->is_last && !db->options.skips_reset && !db->shares_sessions;
    return may_idle || flight->has_reset;
}

bool
postgres_open_flight(struct postgres *pg)
{
    return postgres_enter_pipeline(pg) &&
           (!pg->flight.is_wrapped || postgres_send_text(pg, "BEGIN"));
}

/* The transaction that @first begins stays open if the undo fails. */
static bool
queue_undo(struct postgres *pg, const char *first)
{
    return (!first || postgres_send_text(pg, first)) &&
           postgres_send_text(pg, (const char *)pg->undo.data) && postgres_send_text(pg, "COMMIT");
}

/* libpq writes at each Sync, and a second packet would cost more than the reset's statements. */
bool
postgres_close_flight(struct postgres *pg)
{
    const struct postgres_flight *flight = &pg->flight;
    if (!flight->has_reset)
        return (!flight->has_undo || queue_undo(pg, flight->is_held ? "BEGIN" : NULL)) &&
               (flight->is_held ? PQsendFlushRequest(pg->conn) : PQpipelineSync(pg->conn));
    skein_assert(!flight->has_undo);
    postgres_cork(PQsocket(pg->conn), true);
    bool is_sent = PQpipelineSync(pg->conn) && queue_reset(pg);
    postgres_cork(PQsocket(pg->conn), false);
    return is_sent;
}

bool
postgres_send_joined(struct postgres *pg, const char *sql)
{
    skein_assert(!pg->flight.is_held);
    pg->flight.has_reset = false;
    if (!pg->flight.is_wrapped)
        return PQsendQuery(pg->conn, sql);
    size_t bytes = strlen(sql) + pg->undo.count + sizeof("BEGIN;\n;;COMMIT");
    char *joined = mem_alloc(bytes);
    snprintf(joined, bytes, "BEGIN;%s\n;%s;COMMIT", sql, (const char *)pg->undo.data);
    bool is_sent = PQsendQuery(pg->conn, joined);
    mem_free(joined);
    return is_sent;
}

static bool
replace_session(struct skein_db *db)
{
    struct postgres *pg = postgres_of(db);
    int64_t ignored;
    return postgres_reconnect(pg) == 0 &&
           postgres_ask_number(pg, (const char *)pg->carried.data, &ignored) == 0;
}

void
postgres_end_flight(struct postgres *pg)
{
    struct skein_db *db = &pg->base;
    const struct postgres_flight flight = pg->flight;
    pg->flight = (struct postgres_flight){0};
    if (flight.has_reset) {
        skein_assert(db->session != DB_SESSION_SPENT);
        db->session = read_own(pg) ? DB_SESSION_CLEAN : DB_SESSION_USED;
    }
    if (db->broken)
        return;
    bool is_usable =
        flight.is_held ? db_ask_aside(db, replace_session) : PQexitPipelineMode(pg->conn);
    if (is_usable && flight.is_wrapped && db->driver->in_transaction(db))
        is_usable = postgres_enter_pipeline(pg) && queue_undo(pg, "ROLLBACK AND CHAIN") &&
                    PQpipelineSync(pg->conn) && read_own(pg) && PQexitPipelineMode(pg->conn);
    if (!is_usable)
        db_break(db);
}
