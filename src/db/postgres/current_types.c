/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a query with its cached plan, although an outdated type could alter a parameter. In the same
 * round trip, the server first shows that the types are current, and locks the query's tables. The
 * rows are used only then. There are two ways to show that:
 *
 * - The server parses the text anew, which costs much less than planning it, and gives the types.
 * - A frequent query gets a stamp, which is cheaper still. That is a second prepared statement,
 *   which depends on the same tables but does not read them, and returns the time at which it was
 *   parsed. The server parses it again after any change of those tables or of search_path.
 *
 * A stamp also changes for no reason, as after an ANALYZE, and the query then runs a second time.
 * A view or a policy may hide a write in it. So a changed stamp makes its transaction read-only,
 * which is why no stamp is used within the caller's transaction.
 */
#include <stdio.h>

#include "base/units.h"
#include "db/postgres/internal.h"
#include "skein/shard.h"

/* A query gets a stamp after this many runs within a second. It is then also short enough to run
 * twice when its stamp changes for no reason, as after an ANALYZE. */
#define FREQUENT_COUNT 64

/* A function may have effects, so any name before a parenthesis counts against the query, apart
 * from a few keywords and built-in functions. Such a query is merely planned for each run. */
bool
postgres_is_repeatable(struct skein_db *db, const char *sql)
{
    static const char pure[] =
        "SELECT FROM JOIN ON USING WHERE AND OR NOT IN ANY ALL EXISTS BETWEEN AS BY OVER FILTER "
        "HAVING WHEN THEN ELSE UNION LATERAL VALUES CAST COALESCE NULLIF GREATEST LEAST EXTRACT "
        "COUNT SUM MIN MAX AVG NOW LOWER UPPER LENGTH ABS ROUND DATE_TRUNC";
    const char *previous = "";
    for (const char *at = db_text_skip(db, sql), *next; *at; previous = at, at = next) {
        next = db_text_next(db, at);
        bool is_call = *next == '(' && !strchr("(,=<>+-*/|", *at);
        if (is_call && (*previous == '.' || !db_text_is_among(at, pure)))
            return false;
    }
    return db_text_is_query(db, sql) && !db_text_has(db, sql, "INTO");
}

static bool
has_other_types(const PGresult *description, const struct postgres_statement *statement)
{
    bool differs = (size_t)PQnparams(description) != statement->base.param_count;
    for (int i = 0; i < PQnparams(description) && !differs; i++)
        differs = PQparamtype(description, i) != statement->param_types[i];
    return differs;
}

static bool
send_parse(struct postgres *pg, const struct postgres_statement *statement)
{
    return PQsendPrepare(pg->conn, "", statement->base.sql, 0, NULL) &&
           PQsendDescribePrepared(pg->conn, "");
}

static void
forget_failure(struct skein_db *db)
{
    db->stale = db->misplaced = false;
    db->error.code = 0;
}

/* ---- stamps ---- */

/* It comes in binary, which no setting affects. **Returns** 0 if @result has none. */
static uint64_t
stamp_of(const PGresult *result)
{
    bool is_present = PQntuples(result) == 1 && PQgetlength(result, 0, 0) == sizeof(uint64_t);
    return is_present ? wire_load(PQgetvalue(result, 0, 0), sizeof(uint64_t)) : 0;
}

static bool
send_stamp(struct postgres *pg, const struct postgres_statement *statement)
{
    /* Without values, all parameters are NULL. */
    return PQsendQueryPrepared(pg->conn, statement->stamp_name, (int)statement->base.param_count,
                               NULL, NULL, NULL, 1);
}

struct stamping {
    struct postgres_statement *statement;
    enum { STAMP_PARSED, STAMP_READ, QUERY_PARSED, QUERY_DESCRIBED } next;
    uint64_t stamp;
};

static int
take_stamp(struct postgres *pg, PGresult *result, void *arg)
{
    struct stamping *stamping = arg;
    if (stamping->next == STAMP_PARSED)
        stamping->statement->stamp_exists = true;
    else if (stamping->next == STAMP_READ)
        stamping->stamp = stamp_of(result);
    else if (stamping->next == QUERY_DESCRIBED && !has_other_types(result, stamping->statement))
        stamping->statement->stamp = stamping->stamp;
    stamping->next++;
    return 0;
}

/* This needs a transaction of its own, because 'now' stays the same within one, and because the
 * server may refuse the text. The query then stays without a stamp. */
static int
make_stamp(struct postgres *pg, struct postgres_statement *statement)
{
    static const char lead[] = "WITH skein AS (";
    static const char rest[] =
        "\n) SELECT 'now'::pg_catalog.timestamptz, CASE WHEN 'now' OPERATOR(pg_catalog.=) "
        "pg_catalog.now() THEN pg_catalog.set_config('transaction_read_only', 'on', true) END";
    struct skein_db *db = &pg->base;
    const char *sql = statement->base.sql, *end = db_text_end(db, sql);
    struct wire_writer text = {0};
    wire_put_raw(&text, lead, strlen(lead));
    wire_put_raw(&text, sql, (size_t)(end - sql) - (end[-1] == ';'));
    wire_put_raw(&text, rest, sizeof(rest));
    snprintf(statement->stamp_name, sizeof(statement->stamp_name), "%s_stamp", statement->name);
    bool is_queued = postgres_enter_pipeline(pg) &&
                     PQsendPrepare(pg->conn, statement->stamp_name, (const char *)text.data,
                                   (int)statement->base.param_count, statement->param_types) &&
                     send_stamp(pg, statement) && send_parse(pg, statement);
    wire_writer_deinit(&text);
    int rc = is_queued ? postgres_read_pipeline(pg, take_stamp, &(struct stamping){statement})
                       : postgres_lose(pg);
    if (db->broken || db->interruption) {
        db->exposed = false;
        return db->broken ? rc : db->interruption;
    }
    forget_failure(db);
    return 0;
}

static bool
needs_stamp(struct postgres *pg, struct postgres_statement *statement)
{
    if (statement->stamp_name[0])
        return false;
    uint64_t now_ns = skein_now_ns();
    if (now_ns - statement->counted_ns > SECOND_NS) {
        statement->counted_ns = now_ns;
        statement->recent_count = 0;
    }
    return ++statement->recent_count > FREQUENT_COUNT &&
           PQtransactionStatus(pg->conn) == PQTRANS_IDLE &&
           db_text_begins(&pg->base, statement->base.sql, "SELECT WITH");
}

/* ---- running the query ---- */

/* Reads the results that precede the query's. **Returns** 1 if its types may be outdated; 0. */
static int
read_check(struct postgres *pg, const struct postgres_statement *statement, bool uses_stamp)
{
    PGresult *result = NULL;
    int rc = uses_stamp ? 0 : postgres_drain(pg, 0);
    if (rc == 0)
        rc = postgres_next_result(pg, &result);
    if (rc < 0)
        return rc;
    bool differs =
        uses_stamp ? stamp_of(result) != statement->stamp : has_other_types(result, statement);
    rc = postgres_check_result(pg, result);
    PQclear(result);
    /* Unlike a drain, this lets libpq parse nothing of the next result, whose mode is not set. */
    if (rc == 0)
        rc = postgres_next_result(pg, &result);
    return rc < 0 ? rc : differs;
}

int
postgres_start_with_plan(struct postgres *pg, struct postgres_statement *statement,
                         const struct skein_db_value *params)
{
    int rc = needs_stamp(pg, statement) ? make_stamp(pg, statement) : 0;
    if (rc == 0)
        rc = postgres_plan_flight(pg, statement->base.sql, true);
    if (rc < 0)
        return rc;
    skein_assert(!pg->flight.has_undo); /* no plan is kept behind a pooler */
    bool uses_stamp = statement->stamp && PQtransactionStatus(pg->conn) == PQTRANS_IDLE;
    if (!postgres_enter_pipeline(pg) ||
        !(uses_stamp ? send_stamp(pg, statement) : send_parse(pg, statement)) ||
        !postgres_send_by_name(pg, statement, params) || !postgres_close_flight(pg))
        return postgres_lose(pg);
    rc = read_check(pg, statement, uses_stamp);
    if (rc == 0)
        return PQsetSingleRowMode(pg->conn) ? 0
                                            : db_lose(&pg->base, "libpq cannot stream the rows");
    /* The old types may be why the server refuses a stamp. */
    bool is_stamp_refused = rc == -SKEIN_EREFUSED && uses_stamp;
    if (rc < 0 && !is_stamp_refused)
        return postgres_discard_pipeline(pg, rc);
    statement->base.outdated = true;
    rc = postgres_discard_pipeline(pg, -SKEIN_EREFUSED);
    if (pg->base.broken)
        return -SKEIN_ECLOSED;
    if (pg->base.interruption)
        return pg->base.interruption;
    if (PQtransactionStatus(pg->conn) != PQTRANS_INERROR) {
        forget_failure(&pg->base);
        return 1;
    }
    pg->base.stale = true;
    return db_fail_server(&pg->base, rc, "42804", 0,
                          "the type of a parameter has changed since the statement was prepared");
}
