/* SPDX-License-Identifier: Apache-2.0 */
/* Statements on PostgreSQL, through libpq in non-blocking mode. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/callback.h"
#include "db/number.h"
#include "db/postgres/internal.h"
#include "skein/shard.h"

#define COPY_ADVICE "COPY with STDIN needs skein_db_copy_in, and with STDOUT skein_db_copy_out"
/* A batch is sent in parts of about this size. A step takes about STEP_BYTES without its values. */
#define BATCH_PART_BYTES ((size_t)64 << 10)
#define STEP_BYTES 64

int
postgres_lose(struct postgres *pg)
{
    /* Get the socket again, because libpq may have closed the descriptor, and its number may have
     * been reused. */
    pg->base.socket = PQsocket(pg->conn);
    return db_lose(&pg->base, PQerrorMessage(pg->conn));
}

/* ---- results ---- */

static int
code_of_state(const struct skein_db *db, const char *state)
{
    if (strcmp(state, "23505") == 0)
        return -SKEIN_EEXIST;
    if (strcmp(state, "40001") == 0 || strcmp(state, "40P01") == 0 || strcmp(state, "55P03") == 0)
        return -SKEIN_EBUSY;
    if (strcmp(state, "57014") == 0)
        return db->interruption ? db->interruption : -SKEIN_ETIMEDOUT;
    return -SKEIN_EREFUSED;
}

static const char *
field(const PGresult *result, int name)
{
    const char *text = PQresultErrorField(result, name);
    return text ? text : "";
}

static struct db_name
name_of(const PGresult *result, int name)
{
    return (struct db_name){field(result, name), strlen(field(result, name))};
}

/*
 * Flags a cached statement as outdated if its error suggests a schema change. A prepared statement
 * keeps its original parameter types, so after a column has changed its type, the server refuses
 * the values (SQLSTATE class 22) or reports a type mismatch (class 42). `stale` also requests a
 * retry. It is not set for an error with a context, which comes from within a function, after the
 * statement has begun to run.
 */
static void
note_outdated(struct skein_db *db, const PGresult *result, const char *state)
{
    bool reused = db->running && postgres_statement_of(db->running)->run_count > 1;
    bool mistyped = strcmp(state, "42804") == 0 || strcmp(state, "42883") == 0;
    bool replanned = strcmp(state, "0A000") == 0 &&
                     strcmp(field(result, PG_DIAG_SOURCE_FUNCTION), "RevalidateCachedQuery") == 0;
    db->stale = !field(result, PG_DIAG_CONTEXT)[0] &&
                (strcmp(state, "26000") == 0 || replanned || (reused && mistyped));
    /* The last two are what a type says to binary input that was meant for a bytea. */
    if (reused && (strncmp(state, "22", 2) == 0 || strcmp(state, "08P01") == 0 ||
                   strcmp(state, "XX000") == 0))
        db->running->outdated = true;
}

/*
 * After DISCARD ALL or DEALLOCATE ALL, flags all cached statements as no longer prepared. Waiting
 * for the error at their next use would be too late, because that error aborts the whole
 * transaction. No reset unloads a module.
 */
void
postgres_note_tag(struct postgres *pg, PGresult *result)
{
    const char *tag = PQcmdStatus(result);
    if (tag && strcmp(tag, "LOAD") == 0)
        pg->has_loaded = true;
    if (!tag || (strcmp(tag, "DISCARD ALL") != 0 && strcmp(tag, "DEALLOCATE ALL") != 0))
        return;
    list_for_each (link, &pg->base.statements)
        postgres_statement_of(LIST_ENTRY(link, struct db_statement, link))->exists = false;
    db_outdate_statements(&pg->base);
    pg->deallocates.count = 0;
    pg->is_reset_prepared = false;
}

int
postgres_check_result(struct postgres *pg, PGresult *result)
{
    struct skein_db *db = &pg->base;
    ExecStatusType status = PQresultStatus(result);
    if (status == PGRES_COPY_IN || status == PGRES_COPY_OUT || status == PGRES_COPY_BOTH) {
        db_break(db);
        return db_fail(db, -SKEIN_EINVALID, COPY_ADVICE "; the connection was closed");
    }
    postgres_note_tag(pg, result);
    bool doomed_commit = pg->doomed_commit;
    pg->doomed_commit = false;
    if (status != PGRES_FATAL_ERROR && status != PGRES_BAD_RESPONSE)
        return doomed_commit ? db_fail_server(db, -SKEIN_EREFUSED, "25P02", 0,
                                              "the transaction had failed, so COMMIT undid it")
                             : 0;
    const char *state = field(result, PG_DIAG_SQLSTATE);
    if (!state[0])
        return postgres_lose(pg);
    int code = code_of_state(db, state);
    /*
     * Give up the connection after an error of any severity but ERROR, such as FATAL. Do the same
     * for the SQLSTATEs 08007 and 40003, with which the server or a proxy says that it does not
     * know the statement's outcome.
     */
    if (strcmp(field(result, PG_DIAG_SEVERITY_NONLOCALIZED), "ERROR") != 0 ||
        strcmp(state, "08007") == 0 || strcmp(state, "40003") == 0)
        code = postgres_lose(pg);
    db->misplaced = strcmp(state, "25006") == 0 && !db->read_only;
    note_outdated(db, result, state);
    char text[sizeof(db->error.text)];
    const char *detail = field(result, PG_DIAG_MESSAGE_DETAIL);
    snprintf(text, sizeof(text), "%s%s%s", field(result, PG_DIAG_MESSAGE_PRIMARY),
             detail[0] ? ": " : "", detail);
    /* Append the context of a COPY error, because only the context says which line of the data is
     * wrong. */
    const char *context = field(result, PG_DIAG_CONTEXT);
    if (strncmp(context, "COPY ", 5) == 0)
        snprintf(text + strlen(text), sizeof(text) - strlen(text), " (%s)", context);
    db_fail_server(db, code, state, 0, text);
    db_error_set_names(&db->error, name_of(result, PG_DIAG_TABLE_NAME),
                       name_of(result, PG_DIAG_COLUMN_NAME),
                       name_of(result, PG_DIAG_CONSTRAINT_NAME));
    return code;
}

/* Whether OpenSSL holds decrypted input. libpq may take only part of a TLS record, and the rest
 * does not make the socket readable. */
bool
postgres_has_decrypted_input(const struct postgres *pg)
{
    const void *ssl = pg->ssl_pending ? PQsslStruct(pg->conn, "OpenSSL") : NULL;
    return ssl && pg->ssl_pending(ssl) > 0;
}

int
postgres_receive(struct postgres *pg, uint32_t what)
{
    int rc = postgres_has_decrypted_input(pg) ? 0 : db_wait(&pg->base, what);
    return rc < 0 || PQconsumeInput(pg->conn) ? rc : postgres_lose(pg);
}

int
postgres_flush(struct postgres *pg)
{
    int unsent;
    while ((unsent = PQflush(pg->conn)) > 0) {
        int rc = postgres_receive(pg, SKEIN_READABLE | SKEIN_WRITABLE);
        if (rc < 0)
            return rc;
    }
    return unsent < 0 ? postgres_lose(pg) : 0;
}

/* Without a listener, notifications are dropped, or they would pile up in libpq. */
static void
take_notifications(struct postgres *pg)
{
    PGnotify *next;
    while ((next = PQnotifies(pg->conn))) {
        if (pg->base.on_notification)
            pg->base.on_notification(pg->base.listener, next->relname, next->extra, next->be_pid);
        PQfreemem(next);
    }
}

static int
read_notifications(struct skein_db *db, uint64_t deadline_ns)
{
    struct postgres *pg = postgres_of(db);
    int rc = postgres_has_decrypted_input(pg)
                 ? 0
                 : skein_net_wait(db->socket, SKEIN_READABLE, deadline_ns);
    if (rc < 0)
        return db_fail(db, rc, "%s", skein_error_text(rc));
    rc = PQconsumeInput(pg->conn) ? 0 : postgres_lose(pg);
    take_notifications(pg);
    return rc;
}

/* It reads while it sends, because the server may be blocked in sending to us. */
int
postgres_next_result(struct postgres *pg, PGresult **out_result)
{
    if (pg->base.broken)
        return -SKEIN_ECLOSED;
    while (PQisBusy(pg->conn)) {
        int unsent = PQflush(pg->conn);
        if (unsent < 0)
            return postgres_lose(pg);
        /* Check again before waiting, because PQflush may also have read the result. */
        if (!PQisBusy(pg->conn))
            break;
        uint32_t what = SKEIN_READABLE | (unsent ? SKEIN_WRITABLE : 0);
        int rc = postgres_has_decrypted_input(pg) ? 0 : db_wait(&pg->base, what);
        if (rc < 0)
            return rc;
        if (!PQconsumeInput(pg->conn) && PQisBusy(pg->conn))
            return postgres_lose(pg);
        take_notifications(pg);
    }
    *out_result = PQgetResult(pg->conn);
    pg->base.socket = PQsocket(pg->conn);
    return 0;
}

int64_t
postgres_changed_count(PGresult *result)
{
    const char *text = PQcmdTuples(result);
    int64_t count;
    return db_parse_int(text, strlen(text), &count) ? count : 0;
}

int
postgres_drain(struct postgres *pg, int rc)
{
    while (!pg->base.broken) {
        PGresult *result = NULL;
        int lost = postgres_next_result(pg, &result);
        if (lost < 0)
            return lost;
        if (!result)
            break;
        if (rc == 0)
            rc = postgres_check_result(pg, result);
        PQclear(result);
    }
    take_notifications(pg);
    return rc == 0 && pg->base.broken ? -SKEIN_ECLOSED : rc;
}

static int
fetch_row(struct postgres *pg)
{
    struct skein_db *db = &pg->base;
    PQclear(pg->row);
    pg->row = NULL;
    int rc = postgres_next_result(pg, &pg->row);
    if (rc < 0 || !pg->row)
        return rc;
    if (PQresultStatus(pg->row) == PGRES_SINGLE_TUPLE) {
        rc = postgres_decode(pg, pg->row, 0, db);
        return rc < 0 ? postgres_drain(pg, rc) : 1;
    }
    db->changed_count = postgres_changed_count(pg->row);
    return postgres_drain(pg, postgres_check_result(pg, pg->row));
}

/* libpq would leave the previous statement's single-row mode on for the first one of a pipeline. It
 * has no call to turn that mode off, but does so before it refuses a query without a text. */
bool
postgres_enter_pipeline(struct postgres *pg)
{
    (void)PQsendQuery(pg->conn, NULL);
    return PQenterPipelineMode(pg->conn);
}

/* Reads up to a pipeline's Sync, and leaves that mode. It only discards the results unless @rc is
 * 0. @take may be NULL. */
static int
read_to_sync(struct postgres *pg, int rc,
             int (*take)(struct postgres *pg, PGresult *result, void *arg), void *arg)
{
    for (bool synced = false, had_result = true; !synced;) {
        PGresult *result = NULL;
        if (pg->base.broken)
            return rc < 0 ? rc : -SKEIN_ECLOSED;
        int lost = postgres_next_result(pg, &result);
        if (lost < 0)
            return lost;
        if (!result && PQstatus(pg->conn) == CONNECTION_BAD)
            return postgres_lose(pg);
        /* A NULL follows each statement's results, so a second one ends a held flight. */
        if (!result && !had_result && pg->flight.is_held) {
            if (PQpipelineStatus(pg->conn) == PQ_PIPELINE_ABORTED && !pg->flight.fails_inside)
                break;
            pg->flight.is_held = false;
            if (!PQpipelineSync(pg->conn))
                return postgres_lose(pg);
        }
        had_result = result != NULL;
        if (!result)
            continue;
        synced = PQresultStatus(result) == PGRES_PIPELINE_SYNC;
        if (rc == 0)
            rc = postgres_check_result(pg, result);
        if (rc == 0 && !synced && take)
            rc = take(pg, result, arg);
        PQclear(result);
    }
    take_notifications(pg);
    postgres_end_flight(pg);
    return rc;
}

int
postgres_read_pipeline(struct postgres *pg,
                       int (*take)(struct postgres *pg, PGresult *result, void *arg), void *arg)
{
    return read_to_sync(pg, postgres_close_flight(pg) ? 0 : postgres_lose(pg), take, arg);
}

int
postgres_discard_pipeline(struct postgres *pg, int rc)
{
    skein_assert(rc < 0);
    return read_to_sync(pg, rc, NULL, NULL);
}

/* Reads what follows a statement that has ended with @rc. */
static int
end_statement(struct postgres *pg, int rc)
{
    if (PQpipelineStatus(pg->conn) == PQ_PIPELINE_OFF) {
        postgres_end_flight(pg);
        return rc;
    }
    if (rc < 0 || !pg->flight.ends_transaction)
        return read_to_sync(pg, rc, NULL, NULL);
    /* The commit stands, whatever happens to the undo. */
    (void)read_to_sync(pg, -SKEIN_ECANCELED, NULL, NULL);
    return 0;
}

int
postgres_fetch(struct skein_db *db)
{
    int rc = fetch_row(postgres_of(db));
    return rc > 0 ? rc : end_statement(postgres_of(db), rc);
}

/* ---- statements ---- */

static bool
in_transaction(struct skein_db *db)
{
    PGTransactionStatusType status = PQtransactionStatus(postgres_of(db)->conn);
    return status == PQTRANS_INTRANS || status == PQTRANS_INERROR;
}

static bool
escapes(struct skein_db *db)
{
    const char *standard = PQparameterStatus(postgres_of(db)->conn, "standard_conforming_strings");
    return standard && strcmp(standard, "off") == 0;
}

/* Notes a COMMIT of a failed transaction, because the server answers it with a successful rollback
 * instead of an error. */
static void
note_doomed_commit(struct postgres *pg, const char *sql)
{
    pg->doomed_commit = PQtransactionStatus(pg->conn) == PQTRANS_INERROR &&
                        db_text_begins(&pg->base, sql, "COMMIT END");
}

int
postgres_ask_number(struct postgres *pg, const char *sql, int64_t *out_number)
{
    PGresult *result = NULL;
    int rc = PQsendQuery(pg->conn, sql) ? postgres_next_result(pg, &result) : postgres_lose(pg);
    if (rc < 0 || !result)
        return rc;
    if (PQntuples(result) == 1 && PQnfields(result) == 1)
        (void)db_parse_int(PQgetvalue(result, 0, 0), (size_t)PQgetlength(result, 0, 0), out_number);
    rc = postgres_check_result(pg, result);
    PQclear(result);
    return postgres_drain(pg, rc);
}

static bool
commits_wait(struct skein_db *db)
{
    int64_t bytes = 1;
    (void)postgres_ask_number(
        postgres_of(db), "SELECT length(pg_catalog.current_setting('synchronous_standby_names'))",
        &bytes);
    return bytes > 0;
}

static int
run_script(struct postgres *pg, const char *sql)
{
    if (!postgres_send_joined(pg, sql))
        return postgres_lose(pg);
    PQsetSingleRowMode(pg->conn);
    return end_statement(pg, postgres_drain(pg, 0));
}

static int
deallocate_evicted(struct postgres *pg)
{
    wire_put_u8(&pg->deallocates, 0);
    int rc = run_script(pg, (const char *)pg->deallocates.data);
    wire_writer_deinit(&pg->deallocates);
    return rc;
}

/*
 * Runs the driver's own statements: the probe for a connection pooler, or the DEALLOCATEs for
 * statements that were evicted from the cache. They run only between transactions, where a failure
 * does no harm. A DEALLOCATE can fail if a SQL function has already dropped the statement.
 */
static int
keep_house(struct postgres *pg)
{
    struct skein_db *db = &pg->base;
    bool must_probe = !pg->probed || (pg->retrial_ns && skein_now_ns() >= pg->retrial_ns);
    if ((!must_probe && pg->deallocates.count == 0) || in_transaction(db))
        return 0;
    int rc = must_probe ? postgres_probe_pooler(pg) : deallocate_evicted(pg);
    if (db->broken || db->interruption || !pg->probed) {
        db->exposed = false;
        return db->interruption && !db->broken ? db->interruption : rc;
    }
    db->stale = false;
    db->error.code = 0;
    return 0;
}

int
postgres_start_copy(struct postgres *pg, const char *sql, ExecStatusType direction)
{
    PGresult *result = NULL;
    int rc = keep_house(pg);
    if (rc == 0)
        rc = postgres_plan_flight(pg, sql, true);
    if (rc < 0)
        return rc;
    rc = postgres_send_joined(pg, sql) ? postgres_next_result(pg, &result) : postgres_lose(pg);
    if (rc == 0 && pg->flight.is_wrapped && PQresultStatus(result) == PGRES_COMMAND_OK) {
        PQclear(result); /* that of the BEGIN */
        result = NULL;
        rc = postgres_next_result(pg, &result);
    }
    if (rc == 0 && PQresultStatus(result) != direction) {
        rc = end_statement(pg, postgres_drain(pg, postgres_check_result(pg, result)));
        if (rc == 0)
            rc = db_fail(&pg->base, -SKEIN_EINVALID,
                         "the COPY has run, but it transferred no data to or from the client");
    }
    PQclear(result);
    return rc;
}

static bool
copies_with_client(struct skein_db *db, const char *sql)
{
    if (!db_text_begins(db, sql, "COPY"))
        return false;
    for (const char *at = sql, *end = db_text_end(db, sql); at < end; at = db_text_next(db, at))
        if (db_text_begins(db, at, "FROM TO") &&
            db_text_begins(db, db_text_next(db, at), "STDIN STDOUT"))
            return true;
    return false;
}

/*
 * Refuses LISTEN, and COPY with STDIN or STDOUT, because an ordinary call cannot deliver their
 * notifications or data. The check comes before sending, because the server would accept these
 * statements, and might commit.
 */
static int
refuse_streams(struct skein_db *db, const char *sql)
{
    for (const char *at = sql; *at && !db->on_notification; at = db_text_end(db, at)) {
        if (db_text_begins(db, at, "LISTEN"))
            return db_fail(db, -SKEIN_EINVALID,
                           "LISTEN needs a connection of its own; use skein_db_listener_open");
        if (copies_with_client(db, at))
            return db_fail(db, -SKEIN_EINVALID, COPY_ADVICE);
    }
    return 0;
}

bool
postgres_send_text(struct postgres *pg, const char *sql)
{
    return PQsendQueryParams(pg->conn, sql, 0, NULL, NULL, NULL, NULL, 0);
}

bool
postgres_send_singly(struct postgres *pg, const char *sql)
{
    for (const char *at = sql, *end; *(at = db_text_skip(&pg->base, at)); at = end) {
        end = db_text_end(&pg->base, at);
        pg->scratch.count = 0;
        wire_put_raw(&pg->scratch, at, (size_t)(end - at));
        wire_put_u8(&pg->scratch, 0);
        if (!postgres_send_text(pg, (const char *)pg->scratch.data))
            return false;
    }
    return true;
}

struct position {
    const char *at;
    bool is_inside;
};

static int
pass_statement(struct postgres *pg, PGresult *result, void *arg)
{
    struct position *next = arg;
    if (result) {
        next->is_inside = postgres_is_inside_after(&pg->base, next->at, next->is_inside);
        next->at = db_text_skip(&pg->base, db_text_end(&pg->base, next->at));
    }
    pg->flight.fails_inside = next->is_inside && !db_text_is_among(next->at, "COMMIT END PREPARE");
    return 0;
}

/* A held script goes in single statements, because the server ends a text with its own Sync. */
static int
script(struct skein_db *db, const char *sql)
{
    struct postgres *pg = postgres_of(db);
    int rc = refuse_streams(db, sql);
    if (rc == 0)
        rc = keep_house(pg);
    if (rc == 0)
        rc = postgres_plan_flight(pg, sql, true);
    if (rc < 0)
        return rc;
    note_doomed_commit(pg, sql);
    if (rc == 0 || pg->flight.is_wrapped)
        return run_script(pg, sql);
    struct position next = {db_text_skip(db, sql), in_transaction(db)};
    bool only_ends = pg->flight.ends_transaction && !*db_text_skip(db, db_text_end(db, sql));
    if (!postgres_open_flight(pg) || !postgres_send_singly(pg, sql))
        return postgres_lose(pg);
    pass_statement(pg, NULL, &next);
    rc = postgres_read_pipeline(pg, pass_statement, &next);
    return only_ends && !*next.at ? 0 : rc; /* the commit stands, whatever happens to the undo */
}

void
postgres_describe(struct postgres_statement *statement, const PGresult *result)
{
    statement->exists = statement->name[0] != 0;
    statement->has_binary_rows = postgres_prefers_binary(result);
    statement->base.param_count = (size_t)PQnparams(result);
    statement->param_types =
        mem_realloc(statement->param_types, statement->base.param_count * sizeof(Oid));
    for (int i = 0; i < PQnparams(result); i++)
        statement->param_types[i] = PQparamtype(result, i);
}

/*
 * Stores a statement's parameter types. This is called twice, for the results of the prepare and of
 * the describe, and the second call overwrites what the first has stored.
 */
static int
take_description(struct postgres *pg, PGresult *result, void *statement)
{
    postgres_describe(statement, result);
    return 0;
}

/* Whether @sql has a string such as 'now' or 'today 12:00', which the server turns into a fixed
 * time when it parses the text. */
static bool
names_present(struct skein_db *db, const char *sql)
{
    static const char *const words[] = {"now", "today", "tomorrow", "yesterday"};
    for (const char *at = db_text_skip(db, sql); *at; at = db_text_next(db, at)) {
        if (*at != '\'')
            continue;
        const char *word = at + 1 + strspn(at + 1, " [(,0123456789:");
        for (size_t i = 0; i < BASE_COUNT_OF(words); i++)
            if (strncasecmp(word, words[i], strlen(words[i])) == 0 &&
                !isalpha((unsigned char)word[strlen(words[i])]))
                return true;
    }
    return false;
}

bool
postgres_send_prepare(struct postgres *pg, struct postgres_statement *statement)
{
    /* If a pooler goes undetected, the random prefix keeps the clients' statement names apart. */
    if (!pg->base.shares_sessions)
        snprintf(statement->name, sizeof(statement->name), "skein_%" PRIx64 "_%" PRIu64,
                 pg->name_prefix, ++pg->prepared_count);
    statement->is_query = db_text_is_query(&pg->base, statement->base.sql);
    statement->is_repeatable = postgres_is_repeatable(&pg->base, statement->base.sql);
    if (strchr(statement->base.sql, '\''))
        statement->literal_settings = postgres_literal_settings(pg);
    statement->names_present = names_present(&pg->base, statement->base.sql);
    return PQsendPrepare(pg->conn, statement->name, statement->base.sql, 0, NULL) &&
           PQsendDescribePrepared(pg->conn, statement->name);
}

static int
prepare(struct skein_db *db, struct db_statement *base)
{
    struct postgres *pg = postgres_of(db);
    struct postgres_statement *statement = postgres_statement_of(base);
    int rc = refuse_streams(db, base->sql);
    if (rc == 0)
        rc = keep_house(pg);
    if (rc < 0)
        return rc;
    if (postgres_param_count(db, base->sql) > POSTGRES_DESCRIBED_COUNT_MAX)
        return postgres_describe_wide(pg, statement);
    if (!postgres_enter_pipeline(pg) || !postgres_send_prepare(pg, statement))
        return postgres_lose(pg);
    return postgres_read_pipeline(pg, take_description, statement);
}

static void
unprepare(struct skein_db *db, struct db_statement *base)
{
    struct postgres_statement *statement = postgres_statement_of(base);
    const char *names[] = {statement->name, statement->stamp_name};
    for (int i = 0; statement->exists && i < 1 + statement->stamp_exists; i++) {
        char sql[80];
        int bytes = snprintf(sql, sizeof(sql), "DEALLOCATE %s;", names[i]);
        wire_put_raw(&postgres_of(db)->deallocates, sql, (size_t)bytes);
    }
    mem_free(statement->param_types);
    mem_free(statement->base_types);
}

static int
check_params(struct postgres *pg, struct db_statement *base, const struct skein_db_value *params)
{
    int rc = postgres_resolve_domains(pg, postgres_statement_of(base), params);
    if (rc < 0)
        return rc;
    rc = postgres_check(pg, postgres_statement_of(base), params);
    if (rc < 0)
        pg->base.exposed = false;
    return rc;
}

static int
start(struct skein_db *db, struct db_statement *base, const struct skein_db_value *params)
{
    struct postgres *pg = postgres_of(db);
    struct postgres_statement *statement = postgres_statement_of(base);
    int rc = check_params(pg, base, params);
    if (rc < 0)
        return rc;
    statement->run_count++;
    note_doomed_commit(pg, base->sql);
    if (statement->is_repeatable && postgres_needs_current_types(pg, statement, params) &&
        (rc = postgres_start_with_plan(pg, statement, params)) <= 0)
        return rc;
    rc = postgres_plan_flight(pg, base->sql, true);
    if (rc < 0)
        return rc;
    if ((rc > 0 && !postgres_open_flight(pg)) || !postgres_send(pg, statement, params) ||
        (rc > 0 && !postgres_close_flight(pg)))
        return postgres_lose(pg);
    /* Unlike a drain, this lets libpq parse nothing of the next result, whose mode is not set. */
    for (int i = 0; pg->flight.is_wrapped && i < 2; i++) {
        PGresult *result = NULL;
        rc = postgres_next_result(pg, &result);
        if (result)
            rc = postgres_check_result(pg, result);
        PQclear(result);
        if (rc < 0)
            return postgres_discard_pipeline(pg, rc);
    }
    PQsetSingleRowMode(pg->conn);
    return 0;
}

struct progress {
    struct skein_db_step *steps;
    size_t index;
    skein_db_row_fn *on_row;
    void *arg;
    size_t count;
    bool awaits_begin;  /* the first result is that of a wrapped flight's BEGIN */
    size_t taken_count; /* of steps and rows */
};

/* libpq may have buffered all results while the batch was sent, so reading them never suspends. */
static void
count_taken(struct progress *progress)
{
    if (++progress->taken_count % DB_ROWS_PER_TURN == 0)
        skein_yield();
}

static int
take_step(struct postgres *pg, PGresult *result, void *arg)
{
    struct progress *progress = arg;
    if (progress->awaits_begin || progress->index == progress->count) { /* not a step's result */
        progress->awaits_begin = false;
        return 0;
    }
    size_t index = progress->index++;
    int row_count = PQntuples(result);
    count_taken(progress);
    progress->steps[index].row_count = row_count ? row_count : postgres_changed_count(result);
    for (int i = 0; progress->on_row && i < row_count; i++) {
        int rc = postgres_decode(pg, result, i, &pg->base);
        if (rc < 0)
            return rc;
        struct skein_db_row row = {pg->base.column_count, pg->base.values, pg->base.names};
        CALLBACK(progress->on_row(progress->arg, index, &row));
        count_taken(progress);
    }
    return 0;
}

/* Sends the steps part by part, and lets other fibers run in between. It stops early if the call is
 * interrupted. **Returns** the number of steps that were sent. */
static ssize_t
send_steps(struct postgres *pg, struct db_statement **statements, const struct skein_db_step *steps,
           size_t count)
{
    struct skein_db *db = &pg->base;
    size_t part_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        if (part_bytes >= BATCH_PART_BYTES) {
            part_bytes = 0;
            int rc = postgres_flush(pg);
            if (rc < 0)
                return rc;
            skein_yield();
            int due = db_due(db);
            if (due < 0)
                db_interrupt(db, due);
            if (db->interruption)
                return (ssize_t)i;
        }
        if (!postgres_send(pg, postgres_statement_of(statements[i]), steps[i].params))
            return postgres_lose(pg);
        part_bytes += STEP_BYTES + statements[i]->sql_bytes;
        for (size_t k = 0; k < steps[i].param_count; k++)
            part_bytes += steps[i].params[k].bytes;
    }
    return (ssize_t)count;
}

/*
 * Runs @count statements in one round trip. They share a single Sync message, so the server runs
 * them as one implicit transaction.
 */
static int
pipeline(struct skein_db *db, struct db_statement **statements, struct skein_db_step *steps,
         size_t count, skein_db_row_fn *on_row, void *arg)
{
    struct postgres *pg = postgres_of(db);
    int rc = 0;
    for (size_t i = 0; i < count && rc >= 0; i++)
        rc = check_params(pg, statements[i], steps[i].params);
    for (size_t i = 0; i < count && rc >= 0; i++)
        if (i == 0 || statements[i] != statements[i - 1])
            rc = postgres_plan_flight(pg, statements[i]->sql, i == 0);
    if (rc < 0)
        return rc;
    for (size_t i = 0; i < count; i++)
        postgres_statement_of(statements[i])->run_count++;
    if (!postgres_open_flight(pg))
        return postgres_lose(pg);
    ssize_t sent_count = send_steps(pg, statements, steps, count);
    if (sent_count < 0)
        return (int)sent_count;
    /* The Sync would commit the steps of an incomplete batch, and the server may ignore a
     * cancellation. So a statement that is certain to fail takes the place of the missing steps. */
    bool is_cut = (size_t)sent_count < count;
    if (is_cut && !postgres_send_text(pg, "the_batch_was_interrupted"))
        return postgres_lose(pg);
    struct progress progress = {steps, 0, on_row, arg, count, pg->flight.is_wrapped};
    rc = postgres_read_pipeline(pg, take_step, &progress);
    if (is_cut && rc == -SKEIN_EREFUSED && progress.index == (size_t)sent_count)
        return db_fail_server(db, db->interruption, "57014", 0, "the batch was interrupted");
    /*
     * Have the refused statement prepared again at its next use, because its parameter types may
     * date from before a schema change.
     */
    if (rc == -SKEIN_EREFUSED && progress.index < count)
        statements[progress.index]->outdated = true;
    return rc;
}

static void
close_connection(struct skein_db *db)
{
    struct postgres *pg = postgres_of(db);
    db_forget_statements(db);
    PQclear(pg->row);
    PQfinish(pg->conn);
    postgres_zone_deinit(&pg->zone);
    wire_writer_deinit(&pg->deallocates);
    wire_writer_deinit(&pg->scratch);
    wire_writer_deinit(&pg->undo);
    wire_writer_deinit(&pg->carried);
    mem_free(pg->login_options);
    wire_writer_deinit(&pg->clean_carried);
}

const struct db_driver db_postgres_driver = {
    .kind = SKEIN_DB_POSTGRES,
    .db_bytes = sizeof(struct postgres),
    .statement_bytes = sizeof(struct postgres_statement),
    .connect = postgres_connect,
    .close = close_connection,
    .prepare = prepare,
    .unprepare = unprepare,
    .start = start,
    .fetch = postgres_fetch,
    .script = script,
    .pipeline = pipeline,
    .in_transaction = in_transaction,
    .cancel = postgres_cancel,
    .escapes = escapes,
    .commits_wait = commits_wait,
    .note_session = postgres_note_session,
    .begin_reset = postgres_begin_reset,
    .end_reset = postgres_end_reset,
    .copy = postgres_copy,
    .read_notifications = read_notifications,
    .share_open = postgres_share_open,
    .share_run = postgres_share_run,
    .share_close = postgres_share_close,
    .begin_sql = {"BEGIN", "BEGIN READ ONLY", "BEGIN ISOLATION LEVEL SERIALIZABLE",
                  "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY"},
};
