/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The types of parameters, where the description of a prepared statement does not give them. The
 * driver needs them because a bytea must be sent in binary, while everything else is sent as text.
 */
#include <inttypes.h>
#include <stdio.h>

#include "db/number.h"
#include "db/postgres/internal.h"

/* Lower OIDs belong to built-in types, none of which is a domain. */
#define USER_OID_MIN 16384
/* The protocol counts parameters in 16 bits. */
#define PARAM_COUNT_MAX UINT16_MAX

/* ---- statements with many parameters ---- */

int64_t
postgres_param_count(struct skein_db *db, const char *sql)
{
    int64_t count = 0;
    for (const char *at = sql; *at; at += db_text_token(db, at)) {
        int64_t number;
        if (*at == '$' && db_parse_int(at + 1, db_text_token(db, at) - 1, &number) &&
            number > count)
            count = number;
    }
    return count;
}

/* Only one result of the pipeline has rows, one for each parameter. */
static int
take_types(struct postgres *pg, PGresult *result, void *arg)
{
    struct postgres_statement *statement = arg;
    int count = PQntuples(result);
    if (count == 0)
        return 0;
    statement->base.param_count = (size_t)count;
    statement->param_types = mem_realloc(statement->param_types, (size_t)count * sizeof(Oid));
    for (int i = 0; i < count; i++) {
        int64_t type;
        if (!db_parse_int(PQgetvalue(result, i, 0), (size_t)PQgetlength(result, i, 0), &type))
            return -SKEIN_EPROTO;
        statement->param_types[i] = (Oid)type;
    }
    return 0;
}

/*
 * The types are read from the catalog instead. The statement is prepared with SQL's PREPARE and is
 * dropped before the same Sync, so that this also works through a pooler, which may rename the
 * protocol's prepared statements and change the session after a Sync.
 */
int
postgres_describe_wide(struct postgres *pg, struct postgres_statement *statement)
{
    if (postgres_param_count(&pg->base, statement->base.sql) > PARAM_COUNT_MAX)
        return db_fail(&pg->base, -SKEIN_EINVALID,
                       "PostgreSQL takes at most %d parameters; use skein_db_batch, an array or "
                       "COPY",
                       PARAM_COUNT_MAX);
    char name[sizeof(statement->name)], select[256], deallocate[80];
    snprintf(name, sizeof(name), "skein_%" PRIx64 "_%" PRIu64, pg->name_prefix,
             ++pg->prepared_count);
    snprintf(select, sizeof(select),
             "SELECT pg_catalog.unnest(parameter_types)::pg_catalog.oid "
             "FROM pg_catalog.pg_prepared_statements WHERE name = '%s'",
             name);
    snprintf(deallocate, sizeof(deallocate), "DEALLOCATE %s", name);
    size_t bytes = sizeof("PREPARE  AS ") + strlen(name) + statement->base.sql_bytes;
    char *prepare = mem_alloc(bytes);
    snprintf(prepare, bytes, "PREPARE %s AS %s", name, statement->base.sql);
    bool is_queued = postgres_enter_pipeline(pg) && postgres_send_text(pg, prepare) &&
                     postgres_send_text(pg, select) && postgres_send_text(pg, deallocate);
    mem_free(prepare);
    return is_queued ? postgres_read_pipeline(pg, take_types, statement) : postgres_lose(pg);
}

/* ---- domains ---- */

bool
postgres_needs_base_type(const struct postgres_statement *statement,
                         const struct skein_db_value *params, size_t index)
{
    return params[index].type == SKEIN_DB_BLOB && statement->param_types[index] >= USER_OID_MIN &&
           !(statement->base_types && statement->base_types[index]);
}

static int
take_column_type(struct postgres *pg, PGresult *result, void *out_type)
{
    if (PQnfields(result) == 1)
        *(Oid *)out_type = PQftype(result, 0);
    return 0;
}

/* The server describes a parameter by its domain, but a column by the type beneath all domains. So
 * describing "SELECT $1" gives the base type, and needs no right to read the catalog. */
static int
resolve(struct postgres *pg, struct postgres_statement *statement, Oid type)
{
    Oid base_type = type;
    if (!postgres_enter_pipeline(pg) || !PQsendPrepare(pg->conn, "", "SELECT $1", 1, &type) ||
        !PQsendDescribePrepared(pg->conn, ""))
        return postgres_lose(pg);
    int rc = postgres_read_pipeline(pg, take_column_type, &base_type);
    if (rc < 0)
        return rc;
    if (!statement->base_types)
        statement->base_types = mem_zalloc(statement->base.param_count * sizeof(Oid));
    for (size_t i = 0; i < statement->base.param_count; i++)
        if (statement->param_types[i] == type)
            statement->base_types[i] = base_type;
    return pg->base.interruption;
}

int
postgres_resolve_domains(struct postgres *pg, struct postgres_statement *statement,
                         const struct skein_db_value *params)
{
    for (size_t i = 0; i < statement->base.param_count; i++) {
        if (!postgres_needs_base_type(statement, params, i))
            continue;
        int rc = resolve(pg, statement, statement->param_types[i]);
        if (rc < 0) {
            /* The statement was not sent. Its type may have been dropped since it was prepared. */
            pg->base.exposed = false;
            statement->base.outdated = true;
            return rc;
        }
    }
    return 0;
}
