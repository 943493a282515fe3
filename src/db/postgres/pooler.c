/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Connection poolers such as PgBouncer. In transaction mode, a pooler gives our session to another
 * client as soon as the server is ready outside a transaction, so a later reset would come too late
 * and might reach another session. Each transaction is therefore followed by an undo before the
 * server says that it is ready. A statement whose only purpose is a change of the session would be
 * useless outside a transaction, and is refused there.
 */
#include <stdio.h>

#include "base/amount.h"
#include "base/hash/crc32c.h"
#include "base/units.h"
#include "core/failure.h"
#include "db/number.h"
#include "db/postgres/internal.h"

#define PID_SQL "SELECT pg_catalog.pg_backend_pid()"
#define HEX_SQL "SELECT (pg_catalog.current_setting('bytea_output') = 'hex')::int"
/* In session mode, a second client waits for as long as all of the pooler's sessions are taken. */
#define ANSWER_NS SECOND_NS
#define TRIAL_NS (3 * SECOND_NS)
/* Other clients' traffic can hide transaction mode in one round, by chance. */
#define ROUND_COUNT_MIN 3
#define ROUND_COUNT_MAX 20
#define VERDICT_NS (60 * SECOND_NS)
#define DOUBT_NS (10 * SECOND_NS)

/* ---- detection ---- */

enum mode { MODE_UNKNOWN, MODE_SESSION, MODE_TRANSACTION };

/* The latest trial's verdict, which spares the other connections of a pool a second login. */
static _Thread_local struct {
    uint32_t url_sum;
    uint64_t until_ns;
    enum mode mode;
} verdict;

/* Asks for the session of @other, unless an earlier question is still open, which is not awaited
 * again. **Returns** its process id; 0 without an answer; -1 after a failure. */
static int64_t
poll_session(struct postgres *other, uint64_t until_ns)
{
    if (PQtransactionStatus(other->conn) == PQTRANS_ACTIVE)
        until_ns = 0;
    else if (!PQsendQuery(other->conn, PID_SQL))
        return -1;
    if (!PQconsumeInput(other->conn))
        return -1;
    int64_t pid = -1;
    while (PQtransactionStatus(other->conn) == PQTRANS_ACTIVE) {
        if (PQisBusy(other->conn)) {
            int rc = other->base.driver->read_notifications(&other->base, until_ns);
            if (rc < 0)
                return rc == -SKEIN_ETIMEDOUT ? 0 : -1;
            continue;
        }
        PGresult *result = PQgetResult(other->conn);
        if (PQntuples(result) == 1 && PQnfields(result) == 1)
            (void)db_parse_int(PQgetvalue(result, 0, 0), (size_t)PQgetlength(result, 0, 0), &pid);
        PQclear(result);
    }
    return pid;
}

/*
 * A pooler does not tell its mode, so we and a second client take turns at asking for our sessions.
 * In transaction mode, the second client soon gets our session @pid, or we get another. In session
 * mode neither happens, and we are served even while the second client waits for a session. If
 * @other is NULL or fails, keeping our session proves nothing.
 */
static int
take_turns(struct postgres *pg, struct postgres *other, int64_t pid, uint64_t until_ns,
           enum mode *out_mode)
{
    *out_mode = MODE_UNKNOWN;
    for (int i = 0; i < ROUND_COUNT_MAX; i++) {
        if (i >= ROUND_COUNT_MIN && (!other || skein_now_ns() >= until_ns))
            break;
        int64_t other_pid = -1, own_pid = pid;
        if (other) {
            struct failures *paused = failure_pause();
            other_pid = poll_session(other, amount_min(skein_deadline_in(ANSWER_NS), until_ns));
            failure_resume(paused);
        }
        if (other_pid < 0)
            other = NULL;
        int rc = other_pid == pid ? 0 : postgres_ask_number(pg, PID_SQL, &own_pid);
        if (rc < 0 || pg->base.interruption)
            return rc;
        if (other_pid == pid || own_pid != pid) {
            *out_mode = MODE_TRANSACTION;
            return 0;
        }
    }
    *out_mode = other ? MODE_SESSION : MODE_UNKNOWN;
    return 0;
}

/* The trial leaves half of the caller's time to its statement. */
static int
try_mode(struct postgres *pg, int64_t pid, enum mode *out_mode)
{
    const struct skein_db *db = &pg->base;
    uint64_t now_ns = skein_now_ns();
    uint64_t left_ns = db->deadline_ns > now_ns ? db->deadline_ns - now_ns : 0;
    uint64_t until_ns = now_ns + amount_min(left_ns / 2, TRIAL_NS);
    struct skein_db *other = db_create(db->driver, mem_strdup(db->url), &db->options);
    struct failures *paused = failure_pause();
    if (db_connect(other, NULL, until_ns) < 0)
        other = NULL;
    failure_resume(paused);
    int rc = take_turns(pg, other ? postgres_of(other) : NULL, pid, until_ns, out_mode);
    skein_db_close(other);
    return rc;
}

static int
renew_verdict(struct postgres *pg, int64_t pid)
{
    uint32_t url_sum = crc32c(0, pg->base.url, strlen(pg->base.url));
    if (verdict.url_sum == url_sum && skein_now_ns() < verdict.until_ns)
        return 0;
    enum mode mode;
    int rc = try_mode(pg, pid, &mode);
    if (rc < 0 || pg->base.interruption)
        return rc;
    if (mode != MODE_UNKNOWN || verdict.url_sum != url_sum)
        verdict.mode = mode;
    verdict.url_sum = url_sum;
    verdict.until_ns = skein_deadline_in(mode == MODE_UNKNOWN ? DOUBT_NS : VERDICT_NS);
    return 0;
}

/* In JSON, the escape form of a bytea such as "abcd" cannot be told from base64. A setting of the
 * login outlasts every reset, but a pooler does not pass it on. */
static int
require_hex(struct postgres *pg)
{
    static const char option[] = " -c bytea_output=hex";
    struct skein_db *db = &pg->base;
    int64_t is_hex = 1;
    int rc = postgres_ask_number(pg, HEX_SQL, &is_hex);
    if (rc < 0 || is_hex || db->interruption)
        return rc;
    if (db->shares_sessions || pg->login_options)
        return db_fail(db, -SKEIN_EINVALID,
                       "with bytea_output = escape, bytes in JSON would be misread; behind a "
                       "pooler, use ALTER ROLE ... SET bytea_output = hex");
    pg->login_options = mem_alloc(strlen(PQoptions(pg->conn)) + sizeof(option));
    memcpy(stpcpy(pg->login_options, PQoptions(pg->conn)), option, sizeof(option));
    return postgres_reconnect(pg);
}

/* A pooler reports a made-up process id at the login, because it has to route cancellations. Until
 * a trial has shown session mode, we act as in transaction mode, which leaks nothing in either. */
int
postgres_probe_pooler(struct postgres *pg)
{
    struct skein_db *db = &pg->base;
    int64_t pid = -1;
    int rc = postgres_ask_number(pg, PID_SQL, &pid);
    db->shares_sessions = pid == -1 || pid != PQbackendPID(pg->conn);
    if (db->shares_sessions && pid != -1 && !db->interruption) {
        rc = renew_verdict(pg, pid);
        enum mode mode = rc < 0 || db->interruption ? MODE_UNKNOWN : verdict.mode;
        db->loses_session = mode != MODE_SESSION;
        pg->retrial_ns = mode == MODE_UNKNOWN ? skein_deadline_in(DOUBT_NS) : 0;
    }
    if (!db->broken && !db->interruption)
        rc = require_hex(pg);
    pg->probed = !db->interruption && rc != -SKEIN_EINVALID;
    return rc;
}

/* ---- undoing changes ---- */

static void
put(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

void
postgres_write_carried(struct postgres *pg, struct wire_writer *out)
{
    static const char *const carried[] = {"client_encoding", "DateStyle", "TimeZone",
                                          "standard_conforming_strings", "application_name"};
    out->count = 0;
    put(out, "SELECT NULL"); /* in place of the answer to the reset's question */
    for (size_t i = 0; i < BASE_COUNT_OF(carried); i++) {
        const char *value = PQparameterStatus(pg->conn, carried[i]);
        if (!value)
            continue;
        put(out, ", pg_catalog.set_config('");
        put(out, carried[i]);
        put(out, "', E'");
        for (char escape[8]; *value; value++) {
            snprintf(escape, sizeof(escape), "\\%03o", (unsigned char)*value);
            put(out, escape);
        }
        put(out, "', false)");
    }
    wire_put_u8(out, 0);
}

/* Whether the statement at @at sets or resets one of those settings. */
static bool
changes_carried(struct skein_db *db, const char *at)
{
    const char *name = db_text_next(db, at);
    if (db_text_is_among(name, "SESSION"))
        name = db_text_next(db, name);
    return db_text_is_among(at, "SET RESET") &&
           db_text_is_among(name, "TIME TIMEZONE DATESTYLE NAMES CLIENT_ENCODING "
                                  "STANDARD_CONFORMING_STRINGS APPLICATION_NAME ALL");
}

bool
postgres_is_inside_after(struct skein_db *db, const char *at, bool is_inside)
{
    if (db_text_is_among(at, "PREPARE"))
        return is_inside && !db_text_is_among(db_text_next(db, at), "TRANSACTION");
    if (!db_text_is_among(at, "COMMIT END ROLLBACK ABORT"))
        return is_inside || db_text_is_among(at, "BEGIN START");
    return is_inside && (db_text_has(db, at, "TO PREPARED") ||
                         (db_text_has(db, at, "CHAIN") && !db_text_has(db, at, "NO")));
}

/* The undo keeps the settings that the pooler carries, and repeats the statements of @sql that
 * change them. It is written outside a transaction, where no SET LOCAL is in force. Deferred
 * triggers run first, because they may read a setting. */
static void
write_undo(struct postgres *pg, const char *sql)
{
    struct skein_db *db = &pg->base;
    pg->undo.count = 0;
    put(&pg->undo,
        "DO $skein_undo$ DECLARE own pg_catalog.text; BEGIN SET CONSTRAINTS ALL IMMEDIATE; "
        "SET SESSION AUTHORIZATION DEFAULT; RESET ROLE; RESET ALL; EXECUTE 'CLOSE ALL'; "
        "UNLISTEN *; DISCARD TEMP; DISCARD SEQUENCES; FOR own IN SELECT name FROM "
        "pg_catalog.pg_prepared_statement() WHERE from_sql LOOP EXECUTE "
        "pg_catalog.format('DEALLOCATE %I', own); END LOOP; "
        "PERFORM pg_catalog.pg_advisory_unlock_all(), ");
    postgres_write_carried(pg, &pg->carried);
    put(&pg->undo, (const char *)pg->carried.data + strlen("SELECT "));
    for (const char *at = sql, *end; *(at = db_text_skip(db, at)); at = end) {
        end = db_text_end(db, at);
        if (db_text_is_among(at, "BEGIN START"))
            break;
        if (changes_carried(db, at)) {
            put(&pg->undo, "\n;");
            wire_put_raw(&pg->undo, at, (size_t)(end - at) - (end[-1] == ';'));
        }
    }
    put(&pg->undo, "\n; END $skein_undo$");
    wire_put_u8(&pg->undo, 0);
}

/* Whether the statement at @at calls set_config, and has FALSE as a last argument after that. */
static bool
sets_config_for_session(struct skein_db *db, const char *at)
{
    bool is_called = false;
    const char *previous = "", *end = db_text_end(db, at);
    for (; at < end; previous = at, at = db_text_next(db, at)) {
        is_called |= db_text_is_among(at, "SET_CONFIG");
        if (is_called && *previous == ',' && db_text_is_among(at, "FALSE") &&
            *db_text_next(db, at) == ')')
            return true;
    }
    return false;
}

/* Whether the statement at @at is meant to change the session. This only gives its author an error
 * in place of a statement without effect. The undo does not depend on it. */
static bool
leaves_state(struct skein_db *db, const char *at)
{
    const char *second = db_text_next(db, at);
    if (db_text_is_among(at, "SET"))
        return !changes_carried(db, at) &&
               !db_text_is_among(second, "LOCAL TRANSACTION CONSTRAINTS");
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
            sets_config_for_session(db, at));
}

int
postgres_plan_undo(struct postgres *pg, const char *sql)
{
    struct skein_db *db = &pg->base;
    bool is_inside = pg->flight.is_inside, may_idle = false;
    for (const char *at = sql; *(at = db_text_skip(db, at)); at = db_text_end(db, at)) {
        if (!is_inside && !db->is_migrating && leaves_state(db, at)) {
            db->exposed = false;
            return db_fail(db, -SKEIN_EINVALID,
                           "the pooler %s transaction mode, so this change of the session would "
                           "reach another client instead of the next statement; make it within a "
                           "transaction, or use ALTER ROLE ... SET or the pooler's session mode",
                           pg->retrial_ns ? "did not serve a second connection and may be in"
                                          : "is in");
        }
        is_inside = postgres_is_inside_after(db, at, is_inside);
        may_idle |= !is_inside || db_text_is_among(at, "COMMIT END");
    }
    if (db->options.skips_reset && !db->is_migrating)
        return 0;
    if (!db->driver->in_transaction(db) || pg->undo.count == 0)
        write_undo(pg, sql);
    pg->flight.is_inside = is_inside;
    return may_idle;
}
