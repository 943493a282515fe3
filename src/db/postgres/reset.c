/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets a session for its next holder. The reset is DISCARD ALL without the loss of the prepared
 * statements, followed by setup_sql, in one pipeline. It has a Sync of its own, so it runs whether
 * or not the holder's statement fails, and cannot change that statement's outcome.
 *
 * A flight is what is sent together with a caller's statements:
 *
 *     the holder's last statement:      statement, Sync, reset, Sync
 *     a pooler in transaction mode:     statements, undo, Sync
 *     the same for reads and writes:    BEGIN, statements, undo, COMMIT, Sync
 *     the same for a COMMIT:            SET CONSTRAINTS, COMMIT, undo, Sync
 *
 * A failure skips the undo, and does not free the session's advisory locks. The first statement of
 * the last two, the guard, makes the failure happen within a transaction. That keeps the session
 * from the pooler's other clients until a ROLLBACK and the undo have followed.
 */
#include <inttypes.h>
#include <stdio.h>

#include "db/postgres/internal.h"

/* RESET ALL comes first, because it ends the holder's statement_timeout. The last one also asks
 * whether the holder has left statements of SQL's PREPARE. */
static const char *const reset_sql[] = {
    "RESET ALL",
    "SET SESSION AUTHORIZATION DEFAULT",
    "RESET ROLE",
    "CLOSE ALL",
    "UNLISTEN *",
    "DISCARD TEMP",
    "DISCARD SEQUENCES",
    ("SELECT EXISTS (SELECT FROM pg_catalog.pg_prepared_statement() WHERE from_sql), "
     "pg_catalog.pg_advisory_unlock_all()"),
};

/* The first column stands for the answer to the reset's question, in a flight without that. */
static void
write_carried(struct postgres *pg, struct wire_writer *out)
{
    out->count = 0;
    wire_put_raw(out, "SELECT ", strlen("SELECT "));
    postgres_put_carried(pg, out);
    wire_put_u8(out, 0);
}

int
postgres_note_session(struct skein_db *db, const char *setup_sql)
{
    struct postgres *pg = postgres_of(db);
    pg->has_loaded = false;
    pg->setup.count = 0;
    for (const char *at = setup_sql, *end; at && *(at = db_text_skip(db, at)); at = end) {
        end = db_text_end(db, at);
        wire_put_raw(&pg->setup, at, (size_t)(end - at));
        wire_put_u8(&pg->setup, 0);
    }
    write_carried(pg, &pg->clean_carried);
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
    const char *setup = (const char *)pg->setup.data;
    bool is_queued = true;
    for (size_t i = 0; i < BASE_COUNT_OF(reset_sql) && !pg->loses_session; i++)
        is_queued = is_queued && queue_fixed(pg, i);
    pg->is_reset_prepared = !pg->base.shares_sessions;
    if (pg->base.shares_sessions)
        is_queued = is_queued && postgres_send_text(pg, (const char *)pg->clean_carried.data);
    for (size_t at = 0; at < pg->setup.count && !pg->loses_session; at += strlen(setup + at) + 1)
        is_queued = is_queued && postgres_send_text(pg, setup + at);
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
    if (pg->loses_session) {
        write_carried(pg, &pg->scratch);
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

/* Whether the statements of @sql act within a transaction as they do outside one. */
static bool
may_wrap(struct skein_db *db, const char *sql)
{
    bool may_commit =
        strcasestr(sql, "COMMIT") || strcasestr(sql, "ROLLBACK") || strcasestr(sql, "CALL");
    for (const char *at = sql; *(at = db_text_skip(db, at)); at = db_text_end(db, at))
        if (!db_text_begins(db, at,
                            "SELECT INSERT UPDATE DELETE MERGE WITH VALUES TABLE COPY EXPLAIN "
                            "TRUNCATE REFRESH") &&
            (may_commit || !db_text_begins(db, at, "DO")))
            return false;
    return true;
}

int
postgres_plan_flight(struct postgres *pg, const char *sql, bool is_first)
{
    struct skein_db *db = &pg->base;
    struct postgres_flight *flight = &pg->flight;
    int rc = pg->loses_session ? postgres_plan_undo(pg, sql) : 0;
    bool was_wrapped = is_first || flight->is_wrapped;
    *flight = (struct postgres_flight){.has_undo = rc > 0};
    if (rc < 0)
        return rc;
    flight->is_wrapped = rc > 0 && was_wrapped && !pg->undo_is_apart && may_wrap(db, sql);
    if (flight->is_wrapped)
        flight->guard = "BEGIN";
    else if (rc > 0 && is_first && PQtransactionStatus(pg->conn) == PQTRANS_INTRANS &&
             db_text_begins(db, sql, "COMMIT END"))
        flight->guard = "SET CONSTRAINTS ALL IMMEDIATE";
    /* Nothing is pipelined behind a Sync through a pooler; see shared.h. */
    flight->has_reset = db->is_last && !db->options.skips_reset && !db->shares_sessions;
    return flight->has_undo || flight->has_reset;
}

bool
postgres_open_flight(struct postgres *pg)
{
    return postgres_enter_pipeline(pg) &&
           (!pg->flight.guard || postgres_send_text(pg, pg->flight.guard));
}

/* libpq writes at each Sync, and a second packet would cost more than the reset's statements. */
bool
postgres_close_flight(struct postgres *pg)
{
    const struct postgres_flight *flight = &pg->flight;
    if (!flight->has_reset)
        return (!flight->has_undo || postgres_send_text(pg, (const char *)pg->undo.data)) &&
               (!flight->is_wrapped || postgres_send_text(pg, "COMMIT")) &&
               PQpipelineSync(pg->conn);
    skein_assert(!flight->has_undo);
    postgres_cork(PQsocket(pg->conn), true);
    bool is_sent = PQpipelineSync(pg->conn) && queue_reset(pg);
    postgres_cork(PQsocket(pg->conn), false);
    return is_sent;
}

bool
postgres_send_joined(struct postgres *pg, const char *sql)
{
    const struct postgres_flight *flight = &pg->flight;
    pg->flight.has_reset = false;
    if (!flight->has_undo)
        return PQsendQuery(pg->conn, sql);
    const char *parts[] = {flight->guard ? flight->guard : "", sql, (const char *)pg->undo.data,
                           flight->is_wrapped ? "COMMIT" : ""};
    struct wire_writer joined = {0};
    for (size_t i = 0; i < BASE_COUNT_OF(parts); i++) {
        wire_put_raw(&joined, parts[i], strlen(parts[i]));
        wire_put_raw(&joined, "\n;", 2);
    }
    wire_put_u8(&joined, 0);
    bool is_sent = PQsendQuery(pg->conn, (const char *)joined.data);
    wire_writer_deinit(&joined);
    return is_sent;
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
    if (!db->broken && !PQexitPipelineMode(pg->conn))
        db_break(db);
    if (flight.guard && !db->broken && db->driver->in_transaction(db) &&
        !(postgres_enter_pipeline(pg) && postgres_send_text(pg, "ROLLBACK") &&
          postgres_send_text(pg, (const char *)pg->undo.data) && PQpipelineSync(pg->conn) &&
          read_own(pg) && PQexitPipelineMode(pg->conn)))
        db_break(db);
}
