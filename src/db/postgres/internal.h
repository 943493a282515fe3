/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_POSTGRES_INTERNAL_H
#define DB_POSTGRES_INTERNAL_H

#include <libpq-fe.h>

#include "db/sql/driver.h"

struct postgres {
    struct skein_db base;
    PGconn *conn;
    int (*ssl_pending)(const void *ssl); /* of the OpenSSL that libpq loaded; NULL: no TLS */
    PGresult *row;                       /* holds the bytes of base.values */
    uint64_t prepared_count;             /* names the statements */
    struct wire_writer deallocates;      /* a script that drops evicted statements */
    struct wire_writer scratch;          /* the parameters of one statement, as libpq wants them */
};

struct postgres_statement {
    struct db_statement base;
    char name[32];
    bool exists; /* on the server */
    Oid *param_types;
};

static inline struct postgres *
postgres_of(struct skein_db *db)
{
    return BASE_CONTAINER_OF(db, struct postgres, base);
}

/* connect.c */
int postgres_connect(struct skein_db *db);
int postgres_cancel(struct skein_db *db);

/* values.c */
/* postgres_check - refuse parameters that PostgreSQL cannot take. */
int postgres_check(struct postgres *pg, const struct postgres_statement *statement,
                   const struct skein_db_value *params) SKEIN_MUST_CHECK;
/* postgres_send - queue a prepared statement with checked parameters. **Returns** success. */
bool postgres_send(struct postgres *pg, const struct postgres_statement *statement,
                   const struct skein_db_value *params) SKEIN_MUST_CHECK;
/* postgres_decode - put row number @row of @result into the connection's values. */
int postgres_decode(struct postgres *pg, PGresult *result, int row) SKEIN_MUST_CHECK;

#endif
