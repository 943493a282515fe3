/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connection poolers such as PgBouncer. In transaction mode, a pooler gives our session to another
 * client as soon as the server is ready outside a transaction, so a later reset would come too late
 * and might reach another session. A change is therefore undone before the server says that it is
 * ready, and a statement whose only purpose is such a change is refused outside a transaction.
 */
#include <stdio.h>

#include "base/hash/crc32c.h"
#include "base/units.h"
#include "core/failure.h"
#include "db/postgres/internal.h"
#include "db/sql/pool.h"

#define PID_SQL "SELECT pg_catalog.pg_backend_pid()"
/* In session mode, a second client waits for as long as all of the pooler's sessions are taken. */
#define TRIAL_NS SECOND_NS
#define VERDICT_NS (60 * SECOND_NS)

/* ---- detection ---- */

/* The latest trial's verdict, which spares the other connections of a pool a second login. */
static _Thread_local struct {
    uint32_t url_sum;
    uint64_t until_ns;
    bool loses_session;
} verdict;

/* Whether a second client of the pooler gets the session @pid. */
static bool
is_given_away(struct postgres *pg, int64_t pid)
{
    const struct skein_db *db = &pg->base;
    uint64_t now_ns = skein_now_ns(), left_ns = 0;
    if (db->deadline_ns > now_ns)
        left_ns = db->deadline_ns - now_ns;
    uint64_t until_ns = now_ns + (left_ns / 2 < TRIAL_NS ? left_ns / 2 : TRIAL_NS);
    struct skein_db_options options = db->options;
    options.cleanup_ns = 1; /* its query is not worth waiting for */
    struct skein_db *other = db_create(db->driver, mem_strdup(db->url), &options);
    if (db_connect(other, NULL, until_ns) < 0)
        return false;
    int64_t other_pid = -1;
    db_resume(other, until_ns);
    (void)postgres_ask_number(postgres_of(other), PID_SQL, &other_pid);
    db_leave(other, 0);
    skein_db_close(other);
    return other_pid == pid;
}

/* A pooler does not tell its mode. One that takes its sessions in turn gives us another, and one
 * that takes the last used gives ours to a second client. Neither happens in session mode. */
static int
try_mode(struct postgres *pg, int64_t pid)
{
    for (int i = 0; i < 3 && !pg->loses_session; i++) {
        int64_t next_pid = pid;
        int rc = postgres_ask_number(pg, PID_SQL, &next_pid);
        if (rc < 0 || pg->base.interruption)
            return rc;
        pg->loses_session = next_pid != pid;
        if (i == 0 && !pg->loses_session) {
            struct failures *paused = failure_pause();
            pg->loses_session = is_given_away(pg, pid);
            failure_resume(paused);
        }
    }
    return 0;
}

/* A pooler reports a made-up process id at the login, because it has to route cancellations. */
int
postgres_probe_pooler(struct postgres *pg)
{
    struct skein_db *db = &pg->base;
    int64_t pid = -1;
    int rc = postgres_ask_number(pg, PID_SQL, &pid);
    db->shares_sessions = pid == -1 || pid != PQbackendPID(pg->conn);
    uint32_t url_sum = crc32c(0, db->url, strlen(db->url));
    if (verdict.url_sum == url_sum && skein_now_ns() < verdict.until_ns) {
        pg->loses_session = db->shares_sessions && verdict.loses_session;
    } else if (db->shares_sessions && pid != -1 && !db->interruption) {
        rc = try_mode(pg, pid);
        if (rc == 0 && !db->interruption) {
            verdict.url_sum = url_sum;
            verdict.until_ns = skein_deadline_in(VERDICT_NS);
            verdict.loses_session = pg->loses_session;
        }
    }
    pg->probed = !db->interruption;
    return rc;
}

/* ---- undoing changes ---- */

static void
put(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

/* The pooler carries these settings from session to session, so the undo keeps them. It is written
 * outside a transaction, where no SET LOCAL is in force. Deferred triggers run first, because they
 * may read a setting. */
static void
write_undo(struct postgres *pg)
{
    static const char *const carried[] = {"client_encoding", "DateStyle", "TimeZone",
                                          "standard_conforming_strings", "application_name"};
    pg->undo.count = 0;
    put(&pg->undo, "DO $skein_undo$ BEGIN SET CONSTRAINTS ALL IMMEDIATE; "
                   "SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; EXECUTE 'CLOSE ALL'; "
                   "DISCARD TEMP; PERFORM pg_catalog.pg_advisory_unlock_all()");
    for (size_t i = 0; i < BASE_COUNT_OF(carried); i++) {
        const char *value = PQparameterStatus(pg->conn, carried[i]);
        if (!value)
            continue;
        put(&pg->undo, ", pg_catalog.set_config('");
        put(&pg->undo, carried[i]);
        put(&pg->undo, "', E'");
        for (char escape[8]; *value; value++) {
            snprintf(escape, sizeof(escape), "\\%03o", (unsigned char)*value);
            put(&pg->undo, escape);
        }
        put(&pg->undo, "', false)");
    }
    put(&pg->undo, "; END $skein_undo$");
    wire_put_u8(&pg->undo, 0);
}

/* Whether the statement at @at, which may change the session, certainly does. */
static bool
leaves_state(struct skein_db *db, const char *at)
{
    const char *second = db_text_next(db, at);
    if (db_text_is_among(at, "SET")) {
        if (db_text_is_among(second, "SESSION"))
            second = db_text_next(db, second);
        return !db_text_is_among(second, "TIME TIMEZONE DATESTYLE NAMES CLIENT_ENCODING "
                                         "STANDARD_CONFORMING_STRINGS APPLICATION_NAME");
    }
    if (db_text_is_among(at, "CREATE"))
        return db_text_is_among(second, "TEMP TEMPORARY LOCAL GLOBAL");
    if (db_text_is_among(at, "PREPARE"))
        return !db_text_is_among(second, "TRANSACTION");
    if (db_text_is_among(at, "DECLARE"))
        return db_text_has(db, at, "HOLD");
    return db_text_begins(db, at, "SELECT") &&
           (db_text_has(db, at,
                        "PG_ADVISORY_LOCK PG_ADVISORY_LOCK_SHARED PG_TRY_ADVISORY_LOCK "
                        "PG_TRY_ADVISORY_LOCK_SHARED") ||
            (db_text_has(db, at, "SET_CONFIG") && db_text_has(db, at, "FALSE")));
}

static bool
ends_transaction(struct skein_db *db, const char *at)
{
    return db_text_is_among(at, "COMMIT END ROLLBACK ABORT") &&
           !db_text_has(db, at, "TO PREPARED") &&
           (!db_text_has(db, at, "CHAIN") || db_text_has(db, at, "NO"));
}

int
postgres_plan_undo(struct postgres *pg, const char *sql)
{
    struct skein_db *db = &pg->base;
    bool was_inside = db->driver->in_transaction(db), is_inside = was_inside;
    bool is_tainted = pg->is_tainted && was_inside;
    bool is_doubtful = db->pool && db->pool->hides_changes;
    for (const char *at = sql, *end; *(at = db_text_skip(db, at)); at = end) {
        end = db_text_end(db, at);
        bool may_change = *at != ';' && db_statement_change(db, at, end) != DB_CHANGE_NONE;
        if (may_change && leaves_state(db, at)) {
            is_tainted = true;
            if (is_inside || db->is_migrating)
                continue;
            db->exposed = false;
            return db_fail(db, -SKEIN_EINVALID,
                           "the pooler is in transaction mode, so this change of the session would "
                           "reach another client instead of the next statement; make it within a "
                           "transaction, or use ALTER ROLE ... SET or the pooler's session mode");
        }
        /* Other statements run no function, or would fail in a transaction with the undo. */
        is_tainted |=
            (may_change || is_doubtful) &&
            db_text_begins(db, at, "SELECT INSERT UPDATE DELETE MERGE WITH VALUES TABLE CALL DO");
        is_inside = db_text_is_among(at, "BEGIN START") || (is_inside && !ends_transaction(db, at));
    }
    if ((!was_inside || pg->undo.count == 0) && (is_inside || is_tainted))
        write_undo(pg);
    pg->is_tainted = is_tainted;
    pg->undo_is_apart = was_inside;
    return is_tainted && !is_inside;
}
