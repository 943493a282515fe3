/* SPDX-License-Identifier: Apache-2.0 */
/* Statements on PostgreSQL, through libpq in non-blocking mode. */
#include <inttypes.h>
#include <stdio.h>

#include "db/number.h"
#include "db/postgres/internal.h"

static struct postgres_statement *
statement_of(struct db_statement *statement)
{
    return BASE_CONTAINER_OF(statement, struct postgres_statement, base);
}

static int
lose(struct postgres *pg)
{
    /* libpq may have closed the descriptor, and its number may be somebody else's by now. */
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

/* **Returns** the error that @result stands for, or 0. */
static int
check_result(struct postgres *pg, const PGresult *result)
{
    struct skein_db *db = &pg->base;
    ExecStatusType status = PQresultStatus(result);
    if (status == PGRES_COPY_IN || status == PGRES_COPY_OUT || status == PGRES_COPY_BOTH) {
        db_break(db);
        db->exposed = false;
        return db_fail(db, -SKEIN_EINVALID,
                       "COPY with STDIN or STDOUT is not supported; the connection was closed");
    }
    if (status != PGRES_FATAL_ERROR && status != PGRES_BAD_RESPONSE)
        return 0;
    const char *state = field(result, PG_DIAG_SQLSTATE);
    if (!state[0])
        return lose(pg);
    int code = code_of_state(db, state);
    if (strcmp(field(result, PG_DIAG_SEVERITY_NONLOCALIZED), "ERROR") != 0)
        code = lose(pg);
    db->stale = strcmp(state, "26000") == 0 ||
                (strcmp(state, "0A000") == 0 &&
                 strcmp(field(result, PG_DIAG_SOURCE_FUNCTION), "RevalidateCachedQuery") == 0);
    char text[sizeof(db->error.text)];
    const char *detail = field(result, PG_DIAG_MESSAGE_DETAIL);
    snprintf(text, sizeof(text), "%s%s%s", field(result, PG_DIAG_MESSAGE_PRIMARY),
             detail[0] ? ": " : "", detail);
    return db_fail_server(db, code, state, 0, text);
}

/* libpq may take only part of a TLS record, and the socket does not show the rest. */
static bool
has_decrypted_input(const struct postgres *pg)
{
    const void *ssl = pg->ssl_pending ? PQsslStruct(pg->conn, "OpenSSL") : NULL;
    return ssl && pg->ssl_pending(ssl) > 0;
}

/* Sends what is queued and waits for the next result, which is NULL after a statement's last. It
 * reads while it sends, because the server may be blocked in sending to us. */
static int
next_result(struct postgres *pg, PGresult **out_result)
{
    if (pg->base.broken)
        return -SKEIN_ECLOSED;
    while (PQisBusy(pg->conn)) {
        int unsent = PQflush(pg->conn);
        if (unsent < 0)
            return lose(pg);
        /* A flush may have read input. */
        if (!PQisBusy(pg->conn))
            break;
        uint32_t what = SKEIN_READABLE | (unsent ? SKEIN_WRITABLE : 0);
        int rc = has_decrypted_input(pg) ? 0 : db_wait(&pg->base, what);
        if (rc < 0)
            return rc;
        if (!PQconsumeInput(pg->conn) && PQisBusy(pg->conn))
            return lose(pg);
    }
    *out_result = PQgetResult(pg->conn);
    pg->base.socket = PQsocket(pg->conn);
    return 0;
}

static int64_t
changed_count(PGresult *result)
{
    const char *text = PQcmdTuples(result);
    int64_t count;
    return db_parse_int(text, strlen(text), &count) ? count : 0;
}

/* Notifications would pile up in libpq, since nothing delivers them. */
static void
drop_notifications(struct postgres *pg)
{
    PGnotify *notification;
    while ((notification = PQnotifies(pg->conn)))
        PQfreemem(notification);
}

/* Reads to the end of the statement or script, whose first failure so far is @rc. */
static int
drain(struct postgres *pg, int rc)
{
    while (!pg->base.broken) {
        PGresult *result = NULL;
        int lost = next_result(pg, &result);
        if (lost < 0)
            return lost;
        if (!result)
            break;
        if (rc == 0)
            rc = check_result(pg, result);
        PQclear(result);
    }
    drop_notifications(pg);
    return rc == 0 && pg->base.broken ? -SKEIN_ECLOSED : rc;
}

static int
fetch(struct skein_db *db)
{
    struct postgres *pg = postgres_of(db);
    PQclear(pg->row);
    pg->row = NULL;
    int rc = next_result(pg, &pg->row);
    if (rc < 0 || !pg->row)
        return rc;
    if (PQresultStatus(pg->row) == PGRES_SINGLE_TUPLE) {
        rc = postgres_decode(pg, pg->row, 0);
        return rc < 0 ? drain(pg, rc) : 1;
    }
    db->changed_count = changed_count(pg->row);
    return drain(pg, check_result(pg, pg->row));
}

/* Reads a pipeline up to its sync point. @take gets each statement's successful result. */
static int
read_pipeline(struct postgres *pg, int (*take)(struct postgres *pg, PGresult *result, void *arg),
              void *arg)
{
    int rc = PQpipelineSync(pg->conn) ? 0 : lose(pg);
    for (bool synced = false; !synced;) {
        PGresult *result = NULL;
        if (pg->base.broken)
            return rc < 0 ? rc : -SKEIN_ECLOSED;
        int lost = next_result(pg, &result);
        if (lost < 0)
            return lost;
        if (!result && PQstatus(pg->conn) == CONNECTION_BAD)
            return lose(pg);
        if (!result)
            continue;
        synced = PQresultStatus(result) == PGRES_PIPELINE_SYNC;
        if (rc == 0)
            rc = check_result(pg, result);
        if (rc == 0 && !synced)
            rc = take(pg, result, arg);
        PQclear(result);
    }
    drop_notifications(pg);
    return PQexitPipelineMode(pg->conn) ? rc : lose(pg);
}

/* ---- statements ---- */

static bool
in_transaction(struct skein_db *db)
{
    PGTransactionStatusType status = PQtransactionStatus(postgres_of(db)->conn);
    return status == PQTRANS_INTRANS || status == PQTRANS_INERROR;
}

static int
run_script(struct postgres *pg, const char *sql)
{
    if (!PQsendQuery(pg->conn, sql))
        return lose(pg);
    PQsetSingleRowMode(pg->conn);
    return drain(pg, 0);
}

/* Evicted statements are dropped between transactions, where it does no harm that DISCARD ALL may
 * have dropped them already. */
static int
deallocate_evicted(struct postgres *pg)
{
    struct skein_db *db = &pg->base;
    if (pg->deallocates.count == 0 || in_transaction(db))
        return 0;
    wire_put_u8(&pg->deallocates, 0);
    int rc = run_script(pg, (const char *)pg->deallocates.data);
    wire_writer_deinit(&pg->deallocates);
    if (db->broken || db->interruption) {
        db->exposed = false;
        return db->broken ? rc : db->interruption;
    }
    db->stale = false;
    db->error.code = 0;
    return 0;
}

static int
script(struct skein_db *db, const char *sql)
{
    int rc = deallocate_evicted(postgres_of(db));
    return rc < 0 ? rc : run_script(postgres_of(db), sql);
}

/* The first result is that of the preparation, and the second is the description. */
static int
take_description(struct postgres *pg, PGresult *result, void *arg)
{
    struct postgres_statement *statement = arg;
    statement->exists = true;
    statement->base.param_count = (size_t)PQnparams(result);
    statement->param_types =
        mem_realloc(statement->param_types, statement->base.param_count * sizeof(Oid));
    for (int i = 0; i < PQnparams(result); i++)
        statement->param_types[i] = PQparamtype(result, i);
    return 0;
}

static int
prepare(struct skein_db *db, struct db_statement *base)
{
    struct postgres *pg = postgres_of(db);
    struct postgres_statement *statement = statement_of(base);
    int rc = deallocate_evicted(pg);
    if (rc < 0)
        return rc;
    snprintf(statement->name, sizeof(statement->name), "skein_%" PRIu64, ++pg->prepared_count);
    if (!PQenterPipelineMode(pg->conn) ||
        !PQsendPrepare(pg->conn, statement->name, base->sql, 0, NULL) ||
        !PQsendDescribePrepared(pg->conn, statement->name))
        return lose(pg);
    return read_pipeline(pg, take_description, statement);
}

static void
unprepare(struct skein_db *db, struct db_statement *base)
{
    struct postgres_statement *statement = statement_of(base);
    char sql[64];
    int bytes = snprintf(sql, sizeof(sql), "DEALLOCATE %s;", statement->name);
    if (statement->exists)
        wire_put_raw(&postgres_of(db)->deallocates, sql, (size_t)bytes);
    mem_free(statement->param_types);
}

static int
start(struct skein_db *db, struct db_statement *statement, const struct skein_db_value *params)
{
    struct postgres *pg = postgres_of(db);
    int rc = postgres_check(pg, statement_of(statement), params);
    if (rc == 0 && !postgres_send(pg, statement_of(statement), params))
        rc = lose(pg);
    if (rc == 0)
        PQsetSingleRowMode(pg->conn);
    return rc;
}

struct progress {
    struct skein_db_step *steps;
    size_t index;
    skein_db_row_fn *on_row;
    void *arg;
};

static int
take_step(struct postgres *pg, PGresult *result, void *arg)
{
    struct progress *progress = arg;
    size_t index = progress->index++;
    int row_count = PQntuples(result);
    progress->steps[index].row_count = row_count ? row_count : changed_count(result);
    for (int i = 0; progress->on_row && i < row_count; i++) {
        int rc = postgres_decode(pg, result, i);
        if (rc < 0)
            return rc;
        struct skein_db_row row = {pg->base.column_count, pg->base.values, pg->base.names};
        progress->on_row(progress->arg, index, &row);
    }
    return 0;
}

/* Statements before one sync point form one implicit transaction. */
static int
pipeline(struct skein_db *db, struct db_statement **statements, struct skein_db_step *steps,
         size_t count, skein_db_row_fn *on_row, void *arg)
{
    struct postgres *pg = postgres_of(db);
    for (size_t i = 0; i < count; i++) {
        int rc = postgres_check(pg, statement_of(statements[i]), steps[i].params);
        if (rc < 0)
            return rc;
    }
    if (!PQenterPipelineMode(pg->conn))
        return lose(pg);
    for (size_t i = 0; i < count; i++)
        if (!postgres_send(pg, statement_of(statements[i]), steps[i].params))
            return lose(pg);
    return read_pipeline(pg, take_step, &(struct progress){steps, 0, on_row, arg});
}

static void
close_connection(struct skein_db *db)
{
    struct postgres *pg = postgres_of(db);
    db_forget_statements(db);
    PQclear(pg->row);
    PQfinish(pg->conn);
    wire_writer_deinit(&pg->deallocates);
    wire_writer_deinit(&pg->scratch);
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
    .fetch = fetch,
    .script = script,
    .pipeline = pipeline,
    .in_transaction = in_transaction,
    .cancel = postgres_cancel,
    .begin_sql = {"BEGIN", "BEGIN READ ONLY", "BEGIN ISOLATION LEVEL SERIALIZABLE",
                  "BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY"},
};
