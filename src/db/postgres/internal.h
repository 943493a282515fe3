/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_POSTGRES_INTERNAL_H
#define DB_POSTGRES_INTERNAL_H

#include <libpq-fe.h>

#include "db/sql/driver.h"

struct postgres {
    struct skein_db base;
    PGconn *conn;
    int (*ssl_pending)(const void *ssl);  /* of the OpenSSL that libpq loaded; NULL: no TLS */
    PGresult *row;                        /* holds the bytes of base.values */
    uint64_t name_prefix, prepared_count; /* name the statements; the prefix is random */
    bool probed;                          /* base.shares_sessions is known */
    bool doomed_commit; /* the running statement is a COMMIT of a transaction that has failed */
    struct wire_writer deallocates; /* a script that drops evicted statements */
    struct wire_writer scratch;     /* the parameters of one statement, as libpq wants them */
};

struct postgres_statement {
    struct db_statement base;
    char name[48];
    bool exists; /* on the server, under that name */
    uint64_t run_count;
    Oid *param_types;
};

static inline struct postgres *
postgres_of(struct skein_db *db)
{
    return BASE_CONTAINER_OF(db, struct postgres, base);
}

/* The hosts that are left to try, as libpq's lists with commas. Zeroed: those of the URL. */
struct postgres_hosts {
    char *names, *addresses, *ports;
};

/* hosts.c */
/* postgres_hosts_read - the number of hosts that @conn was given, and its connect_timeout or 0. */
size_t postgres_hosts_read(PGconn *conn, int64_t *out_timeout_s);
/* postgres_hosts_skip - make @hosts those of @conn, without the address that it is trying. It
 * blocks to resolve a name. **Returns** whether any are left. */
bool postgres_hosts_skip(struct postgres_hosts *hosts, PGconn *conn);
void postgres_hosts_deinit(struct postgres_hosts *hosts);

/* connect.c */
int postgres_connect(struct skein_db *db);
int postgres_cancel(struct skein_db *db);

/* driver.c */
/* postgres_lose - give up the connection, with libpq's message. **Returns** -SKEIN_ECLOSED. */
int postgres_lose(struct postgres *pg);
/* postgres_receive - wait like db_wait, and let libpq read what has come. */
int postgres_receive(struct postgres *pg, uint32_t what) SKEIN_MUST_CHECK;
/* postgres_start_copy - send @sql, and wait until the server copies in that @direction. */
int postgres_start_copy(struct postgres *pg, const char *sql,
                        ExecStatusType direction) SKEIN_MUST_CHECK;
int postgres_fetch(struct skein_db *db);

/* copy.c */
int postgres_copy(struct skein_db *db, const struct db_copy *copy);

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
