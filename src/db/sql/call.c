/* SPDX-License-Identifier: Apache-2.0 */
/* What every call on a connection shares: waiting, cancellation, and the meaning of a failure. */
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/socket.h>

#include "core/failure.h"
#include "core/owner.h"
#include "core/rejection.h"
#include "db/sql/driver.h"
#include "skein/shard.h"

/* A cancellation is repeated at this interval, because the server ignores a cancellation that
 * arrives before its statement. */
#define CANCEL_AGAIN_NS UINT64_C(200000000)

static int
set_error(struct skein_db_error *error, int code, const char *format, va_list args)
{
    struct skein_db_error made = {.code = code};
    vsnprintf(made.text, sizeof(made.text), format, args);
    /* Join the message into one line. libpq's messages span lines, and end with a line feed. */
    size_t end = 0;
    for (const char *c = made.text; *c; c++)
        if ((unsigned char)*c >= ' ')
            made.text[end++] = *c;
        else if (end > 0 && made.text[end - 1] != ' ' && c[1])
            made.text[end++] = ' ';
    made.text[end] = 0;
    if (error)
        *error = made;
    return code;
}

int
db_error_set(struct skein_db_error *error, int code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    set_error(error, code, format, args);
    va_end(args);
    return code;
}

/* Whether @error means that a healthy database has rejected the statement's values. Such values
 * usually come from the program's client, so this is not an outage. */
static bool
rejects_values(const struct skein_db *db, const struct skein_db_error *error)
{
    enum {
        SQLITE_CONSTRAINT = 19,
        MYSQL_AMBIGUOUS_COLUMN = 1052,
        MYSQL_WRONG_VALUE = 1366,
        MYSQL_CHECK_VIOLATED = 3819
    };
    /* Prefixes of SQLSTATE: a constraint; a value that is too long, out of range or malformed; and
     * the refusal of a trigger or a procedure. */
    static const char *const states[] = {"23",    "22001", "22003", "22007", "22008",
                                         "22021", "22P02", "P0001", "45000"};
    if (db->driver->kind == SKEIN_DB_SQLITE)
        return (error->server_code & 0xff) == SQLITE_CONSTRAINT;
    for (size_t i = 0; i < BASE_COUNT_OF(states); i++)
        if (strncmp(error->state, states[i], strlen(states[i])) == 0)
            return error->server_code != MYSQL_AMBIGUOUS_COLUMN;
    return error->server_code == MYSQL_CHECK_VIOLATED || error->server_code == MYSQL_WRONG_VALUE;
}

/* Whether @error is a normal answer and not an outage: the server has refused a login, or a
 * procedure has found no row. A missing password and a refusal by PgBouncer are recognized by their
 * text, because they have no such SQLSTATE, and a bad certificate gives the same error code. */
static bool
is_answer(const struct skein_db_error *error)
{
    if (error->code == -SKEIN_EIDENTITY &&
        (strstr(error->text, "no password") || strstr(error->text, "authentication failed")))
        return true;
    return strncmp(error->state, "28", 2) == 0 || strncmp(error->state, "02", 2) == 0 ||
           strcmp(error->state, "P0002") == 0;
}

/* Records db->error, and whose fault it is, for the request on whose behalf the call ran. */
static void
record_failure(const struct skein_db *db)
{
    int rc = db->error.code;
    bool is_refusal = rc == -SKEIN_EEXIST || rc == -SKEIN_EREFUSED;
    /* The source or the sink of a COPY has failed, and has recorded that failure itself. */
    if (rc == db->interruption && db->callback_failed)
        return;
    char fields[REJECTION_BYTES];
    if (is_refusal && (db->error.state[0] || db->error.server_code)) {
        db_error_format_fields(&db->error, fields);
        rejection_note(fields);
    }
    const struct skein_db_error *cause = db->failed ? &db->failure : &db->error;
    if (is_refusal && rejects_values(db, cause)) {
        failure_forget(rc);
        return;
    }
    bool may_have_acted = db->partial || (db->busy && db->exposed);
    unsigned flags = may_have_acted ? FAILURE_MAY_HAVE_ACTED : 0;
    if (is_refusal && cause->retry_safe)
        flags |= FAILURE_TEMPORARY;
    /* A refused login is recorded as a normal answer here, not as an outage. If a pool made the
     * connection, the pool records it again as an outage, because the program's own credentials are
     * then wrong. */
    if (is_answer(&db->error))
        flags |= FAILURE_ANSWER;
    if (db->error.may_quote_values) {
        db_error_format_fields(cause, fields);
        failure_record(rc, flags, "database: the statement was refused: %s", fields);
    } else {
        failure_record(rc, flags, "database: %s", db->error.text);
    }
}

int
db_fail(struct skein_db *db, int code, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    set_error(&db->error, code, format, args);
    va_end(args);
    if (!db->busy) /* during a call, db_leave records the failure */
        record_failure(db);
    return code;
}

int
db_fail_server(struct skein_db *db, int code, const char *state, int server_code, const char *text)
{
    db_fail(db, code, "%s", text);
    snprintf(db->error.state, sizeof(db->error.state), "%s", state ? state : "");
    db->error.server_code = server_code;
    return code;
}

void
db_break(struct skein_db *db)
{
    if (!db->broken && db->socket >= 0)
        shutdown(db->socket, SHUT_RDWR);
    db->broken = true;
}

int
db_lose(struct skein_db *db, const char *why)
{
    db_break(db);
    return db_fail(db, -SKEIN_ECLOSED, "the connection was lost: %s", why);
}

void
db_interrupt(struct skein_db *db, int reason)
{
    if (db->interruption)
        return;
    db->interruption = reason;
    db->counts->cancel_count++;
    skein_shield(true);
    db->deadline_ns = skein_deadline_in(db->options.cleanup_ns);
}

int
db_wait(struct skein_db *db, uint32_t what)
{
    if (db->broken)
        return -SKEIN_ECLOSED;
    uint64_t until_ns = db->deadline_ns;
    if (db->interruption && skein_deadline_in(CANCEL_AGAIN_NS) < until_ns)
        until_ns = skein_deadline_in(CANCEL_AGAIN_NS);
    int rc = skein_net_wait(db->socket, what, until_ns);
    if (rc != 0 && rc != -SKEIN_ETIMEDOUT && rc != -SKEIN_ECANCELED)
        return db_lose(db, skein_error_text(rc));
    if (rc != 0)
        db_interrupt(db, rc);
    if (db->interruption && (db_due(db) < 0 || (rc != 0 && db->driver->cancel(db) < 0)))
        return db_lose(db, "the server did not confirm a cancellation within cleanup_ns");
    return 0;
}

int
db_due(const struct skein_db *db)
{
    if (skein_cancelled())
        return -SKEIN_ECANCELED;
    return db->deadline_ns != SKEIN_NEVER && skein_now_ns() >= db->deadline_ns ? -SKEIN_ETIMEDOUT
                                                                               : 0;
}

void
db_resume(struct skein_db *db, uint64_t deadline_ns)
{
    if (db->busy)
        base_die(__FILE__, __LINE__,
                 "a database connection is used by two fibers at once, or from a row callback; "
                 "give each fiber its own with skein_db_acquire");
    db->busy = true;
    db->stale = db->misplaced = db->callback_failed = false;
    db->error.code = 0;
    db->deadline_ns = skein_deadline_nearest(deadline_ns);
}

bool
db_is_closed_by_server(const struct skein_db *db)
{
#ifdef POLLRDHUP
    struct pollfd entry = {.fd = db->socket, .events = POLLRDHUP};
#else
    struct pollfd entry = {.fd = db->socket, .events = POLLHUP};
#endif
    return db->socket >= 0 && poll(&entry, 1, 0) > 0;
}

int
db_enter(struct skein_db *db, const char *operation, const char *sql, uint64_t deadline_ns)
{
    if (db->running && !db->busy)
        return db_fail(db, -SKEIN_EINVALID,
                       "the previous query has unread rows; call skein_db_finish first");
    if (db->failed) {
        db_error_set(&db->error, db->failure.retry_safe ? db->failure.code : -SKEIN_EREFUSED,
                     "the transaction has failed and must be rolled back: %s", db->failure.text);
        db->error.retry_safe = db->failure.retry_safe;
        db->error.may_quote_values = db->failure.may_quote_values;
        record_failure(db);
        return db->error.code;
    }
    db_resume(db, db_limit(db, deadline_ns));
    db_span_begin(db, operation, sql);
    skein_assert(db->session != DB_SESSION_RESETTING);
    if (db->session == DB_SESSION_CLEAN)
        db->session = DB_SESSION_USED;
    db->exposed = db->unconfirmed = false;
    db->partial = db->partial && db->depth > 0;
    if (db->has_values && db->depth == 0 && !db->broken)
        db->has_values = db->driver->in_transaction(db);
    int rc = db->broken ? db_lose(db, "open a new one") : db_due(db);
    if (rc == 0 && db->depth == 0 && db_is_closed_by_server(db))
        rc = db_lose(db, "the server closed it while it was idle");
    return rc < 0 ? db_leave(db, rc) : 0;
}

bool
db_ask_aside(struct skein_db *db, bool (*question)(struct skein_db *db))
{
    const struct skein_db before = *db;
    skein_shield(true);
    db->interruption = 0;
    db->deadline_ns = skein_deadline_in(db->options.cleanup_ns);
    bool answer = question(db);
    if (db->interruption)
        skein_shield(false);
    skein_shield(false);
    db->interruption = before.interruption;
    db->deadline_ns = before.deadline_ns;
    db->error = before.error;
    db->stale = before.stale;
    db->misplaced = before.misplaced;
    return answer;
}

/* Do not trust a successful commit if it was cancelled and the server's commits wait for a
 * synchronous replica. The cancellation ends that wait, and the server still reports success.
 * PostgreSQL adds a warning, but the session may have turned warnings off. */
int
db_confirm(struct skein_db *db)
{
    bool cancelled_commit = db->interruption && db->exposed && db->driver->commits_wait &&
                            !db->driver->in_transaction(db);
    if (!db->unconfirmed && !(cancelled_commit && db_ask_aside(db, db->driver->commits_wait)))
        return 0;
    return db_fail(db, -SKEIN_EUNKNOWN,
                   "the server committed, but was cancelled while it may have been waiting for a "
                   "synchronous replica, so a failover can lose the change");
}

static void
add_to_error(struct skein_db *db, const char *text)
{
    size_t end = strlen(db->error.text);
    snprintf(db->error.text + end, sizeof(db->error.text) - end, "; %s", text);
}

/* Whether @error describes the state of the server or a missing right. Any other message may quote
 * a value, which can be cut short or reformatted, so searching for the value would not be safe. */
static bool
has_fixed_message(const struct skein_db *db, const struct skein_db_error *error)
{
    enum { SQLITE_ERROR = 1, SQLITE_CONSTRAINT = 19 };
    int primary = error->server_code & 0xff;
    if (!error->state[0] && !error->server_code)
        return true;
    if (db->driver->kind == SKEIN_DB_SQLITE)
        return primary != SQLITE_ERROR && primary != SQLITE_CONSTRAINT;
    if (error->code != -SKEIN_EREFUSED && error->code != -SKEIN_EEXIST)
        return true;
    return db->misplaced || strncmp(error->state, "53", 2) == 0 ||
           strcmp(error->state, "42501") == 0;
}

static int
classify(struct skein_db *db, int rc)
{
    struct skein_db_error *error = &db->error;
    bool late = rc == -SKEIN_ETIMEDOUT || rc == -SKEIN_ECANCELED;
    if (error->code != rc)
        db_fail(db, rc, "%s", skein_error_text(rc));
    error->may_quote_values =
        (db->has_values && !has_fixed_message(db, error)) || rejects_values(db, error);
    /* The outcome is also unknown after -SKEIN_ENOMEM, because the memory for a row runs out after
     * the server has acted. */
    if ((db->broken || rc == -SKEIN_ENOMEM) && (db->exposed || db->partial)) {
        add_to_error(db, "the outcome is unknown");
        return error->code = -SKEIN_EUNKNOWN;
    }
    if (db->interruption && (late || db->broken)) {
        late = true;
        rc = error->code = db->interruption;
        if (!db->broken)
            snprintf(error->text, sizeof(error->text), "%s", skein_error_text(rc));
    }
    db->demoted = db->demoted || db->misplaced;
    bool may_pass =
        late || rc == -SKEIN_EBUSY || rc == -SKEIN_ECLOSED || db->stale || db->misplaced;
    if (may_pass && !db->exposed && !db->partial && !db->broken && db->driver->keeps_changes)
        db->partial = db_ask_aside(db, db->driver->keeps_changes);
    if (may_pass && (db->partial || db->exposed))
        add_to_error(db, "part of the work may be committed");
    error->retry_safe = may_pass && !db->exposed && !db->partial;
    return rc;
}

/* A procedure or a script may begin a transaction and then fail, and a deadlock may end a
 * transaction of plain SQL. If that went unnoticed, a pool would hand the open transaction to its
 * next user. Within skein_db_begin, any other failure is followed by a rollback anyway. */
static void
refresh_status(struct skein_db *db)
{
    if (!db->driver->refresh_status || db->broken)
        return;
    bool may_have_changed =
        db->partial || db->exposed || (db->depth == 0 && db->driver->in_transaction(db));
    if (may_have_changed && !db_ask_aside(db, db->driver->refresh_status))
        db_break(db);
}

int
db_leave(struct skein_db *db, int rc)
{
    if (rc < 0) {
        rc = classify(db, rc);
        refresh_status(db);
        record_failure(db);
        db->running = NULL;
        db->counts->error_count++;
        if (db->depth > 0) {
            db->failed = true;
            db->failure = db->error;
        }
    }
    if (!db->running)
        db_span_end(db, rc);
    if (db->interruption)
        skein_shield(false);
    db->interruption = 0;
    db->busy = false;
    return rc;
}
