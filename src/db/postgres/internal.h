/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_POSTGRES_INTERNAL_H
#define DB_POSTGRES_INTERNAL_H

#include <libpq-fe.h>

#include "db/postgres/zone.h"
#include "db/sql/driver.h"

/* libpq closes the connection if a statement's description exceeds 30,000 bytes, which it does with
 * more parameters than this. */
#define POSTGRES_DESCRIBED_COUNT_MAX 7498

struct postgres {
    struct skein_db base;
    PGconn *conn;
    /* SSL_pending of the OpenSSL that libpq loaded; NULL without TLS. */
    int (*ssl_pending)(const void *ssl);
    PGresult *row; /* holds the bytes of base.values */
    /* A prepared statement's name consists of this random prefix and this counter. */
    uint64_t name_prefix, prepared_count;
    bool probed;        /* the probe for a pooler has run, so base.shares_sessions is known */
    bool doomed_commit; /* the running statement is a COMMIT of a transaction that has failed */
    struct wire_writer deallocates; /* a script that drops evicted statements */
    struct wire_writer scratch;     /* the parameters of one statement, as libpq wants them */
    struct postgres_zone zone;
    /* See pooler.c. */
    uint64_t retrial_ns; /* when to try again to learn the pooler's mode; 0 if it is known */
    struct wire_writer undo, carried; /* both were written before the current transaction */
    /* What surrounds the statements of the current pipeline; see reset.c. */
    struct postgres_flight {
        bool has_undo, has_reset, is_wrapped;
        bool is_inside;        /* a transaction is open after its statements */
        bool is_held;          /* its Sync has not been sent */
        bool ends_transaction; /* which was open before the flight */
        bool fails_inside;     /* a failure of the current statement leaves a transaction open */
    } flight;
    char *login_options; /* in place of the URL's `options`; or NULL */
    bool is_reset_prepared;
    bool has_loaded;                  /* LOAD has run since the login and setup_sql */
    const char *setup_sql;            /* the pool's, or NULL */
    struct wire_writer clean_carried; /* postgres_write_carried after setup_sql */
};

struct postgres_statement {
    struct db_statement base;
    char name[48];
    bool exists; /* the statement is prepared on the server under that name */
    bool is_query;
    /* If the text has a string, postgres_literal_settings at the time of parsing; otherwise 0. */
    uint32_t literal_settings;
    bool names_present; /* it has a string such as 'now', so each run needs a plan of its own */
    uint64_t run_count;
    Oid *param_types;
    /* For each parameter, the type beneath its domain, or 0 until a blob has needed it. */
    Oid *base_types;
    bool has_binary_rows; /* it has a bytea column, and all of its columns can come in binary */
    bool is_repeatable;   /* running it twice does no harm */
    /* See current_types.c. */
    char stamp_name[56]; /* empty until a stamp has been tried */
    bool stamp_exists;
    uint64_t stamp;                    /* 0 if there is none */
    uint64_t counted_ns, recent_count; /* the runs since that time */
};

static inline struct postgres *
postgres_of(struct skein_db *db)
{
    return BASE_CONTAINER_OF(db, struct postgres, base);
}

static inline struct postgres_statement *
postgres_statement_of(struct db_statement *statement)
{
    return BASE_CONTAINER_OF(statement, struct postgres_statement, base);
}

/* The hosts that are left to try, as libpq's comma-separated lists. A zeroed struct means all hosts
 * of the URL. */
struct postgres_hosts {
    char *names, *addresses, *ports;
};

/* hosts.c */
/* postgres_option - the value of @keyword, or NULL if it is absent or empty. */
char *postgres_option(PQconninfoOption *options, const char *keyword);
/* postgres_hosts_are_local - whether each host of @conn is a Unix socket or on loopback. */
bool postgres_hosts_are_local(PGconn *conn);
/*
 * postgres_hosts_read - return the most hosts that @conn has left to try, including the current
 * one, and store its connect_timeout, or 0, in @out_timeout_s.
 */
size_t postgres_hosts_read(PGconn *conn, int64_t *out_timeout_s);
/* postgres_hosts_skip - set @hosts to the hosts of @conn, without the address that it is trying. It
 * blocks to resolve a name. **Returns** whether any hosts are left. */
bool postgres_hosts_skip(struct postgres_hosts *hosts, PGconn *conn);
void postgres_hosts_deinit(struct postgres_hosts *hosts);

/* connect.c */
int postgres_connect(struct skein_db *db);
int postgres_reconnect(struct postgres *pg) SKEIN_MUST_CHECK;
int postgres_cancel(struct skein_db *db);

/* driver.c */
/* postgres_lose - give up the connection, with libpq's message. **Returns** -SKEIN_ECLOSED. */
int postgres_lose(struct postgres *pg);
/* postgres_receive - wait like db_wait, and let libpq read what has come. */
int postgres_receive(struct postgres *pg, uint32_t what) SKEIN_MUST_CHECK;
/* postgres_flush - wait until libpq has sent its output, which it would otherwise buffer without
 * limit. It reads meanwhile, because the server may be blocked in sending to us. */
int postgres_flush(struct postgres *pg) SKEIN_MUST_CHECK;
/* postgres_read_pipeline - end a pipeline with postgres_close_flight, and read up to its Sync.
 * @take gets each statement's successful result. */
int postgres_read_pipeline(struct postgres *pg,
                           int (*take)(struct postgres *pg, PGresult *result, void *arg),
                           void *arg) SKEIN_MUST_CHECK;
/* postgres_enter_pipeline - use this instead of PQenterPipelineMode. **Returns** success. */
bool postgres_enter_pipeline(struct postgres *pg) SKEIN_MUST_CHECK;
/* postgres_discard_pipeline - read up to the Sync after the failure @rc. **Returns** @rc, unless
 * the connection is lost. */
int postgres_discard_pipeline(struct postgres *pg, int rc);
/* postgres_next_result - send what is queued, and wait for the next result, which is NULL after a
 * statement's last. */
int postgres_next_result(struct postgres *pg, PGresult **out_result) SKEIN_MUST_CHECK;
/* postgres_drain - read to the end of the statement or script. @rc is its first failure so far, or
 * 0. */
int postgres_drain(struct postgres *pg, int rc) SKEIN_MUST_CHECK;
/* postgres_send_text - queue one statement without parameters. **Returns** success. */
bool postgres_send_text(struct postgres *pg, const char *sql) SKEIN_MUST_CHECK;
/* postgres_send_singly - queue each statement of the script @sql. **Returns** success. */
bool postgres_send_singly(struct postgres *pg, const char *sql) SKEIN_MUST_CHECK;
/* postgres_ask_number - run a query for one integer. Without such a result, *@out_number is
 * unchanged. */
int postgres_ask_number(struct postgres *pg, const char *sql, int64_t *out_number);
/* postgres_start_copy - send @sql, and wait until the server copies in that @direction. */
int postgres_start_copy(struct postgres *pg, const char *sql,
                        ExecStatusType direction) SKEIN_MUST_CHECK;
int postgres_fetch(struct skein_db *db);
/* postgres_note_tag - take note of a successful statement that has effects beyond a reset's. */
void postgres_note_tag(struct postgres *pg, PGresult *result);
/* postgres_check_result - record and return the error that @result stands for, or 0. */
int postgres_check_result(struct postgres *pg, PGresult *result) SKEIN_MUST_CHECK;
int64_t postgres_changed_count(PGresult *result);
bool postgres_has_decrypted_input(const struct postgres *pg);
/* postgres_send_prepare - name @statement, and queue its preparation and its description in
 * pipeline mode. **Returns** success. */
bool postgres_send_prepare(struct postgres *pg,
                           struct postgres_statement *statement) SKEIN_MUST_CHECK;
/* postgres_describe - store the description that postgres_send_prepare has asked for. */
void postgres_describe(struct postgres_statement *statement, const PGresult *result);

/* current_types.c */
/* postgres_is_repeatable - whether running the query @sql twice does no harm. */
bool postgres_is_repeatable(struct skein_db *db, const char *sql);
/* postgres_start_with_plan - start a repeatable query for which postgres_needs_current_types holds.
 * **Returns** 0; 1 if its types may have changed, so that it must be sent as text. */
int postgres_start_with_plan(struct postgres *pg, struct postgres_statement *statement,
                             const struct skein_db_value *params) SKEIN_MUST_CHECK;

/* param_types.c */
/* postgres_param_count - the highest N of the placeholders $N in @sql. */
int64_t postgres_param_count(struct skein_db *db, const char *sql);
/* postgres_describe_wide - learn the types of more than POSTGRES_DESCRIBED_COUNT_MAX parameters.
 * The statement does not stay prepared on the server. */
int postgres_describe_wide(struct postgres *pg,
                           struct postgres_statement *statement) SKEIN_MUST_CHECK;
/* postgres_needs_base_type - whether parameter @index is a blob for a type that may be a domain
 * over bytea, and postgres_resolve_domains has not looked at it yet. */
bool postgres_needs_base_type(const struct postgres_statement *statement,
                              const struct skein_db_value *params, size_t index);
/* postgres_resolve_domains - ask the server for the base types that @params need, if any. */
int postgres_resolve_domains(struct postgres *pg, struct postgres_statement *statement,
                             const struct skein_db_value *params) SKEIN_MUST_CHECK;

/* pooler.c */
/* postgres_probe_pooler - set `probed`, `shares_sessions` and `loses_session`. */
int postgres_probe_pooler(struct postgres *pg);
/* postgres_plan_undo - call this before the statements of @sql are sent, if `loses_session` is set.
 * **Returns** 1 if they may leave the session idle; 0; -SKEIN_EINVALID if one of them is of no use
 * without a lasting session. */
int postgres_plan_undo(struct postgres *pg, const char *sql) SKEIN_MUST_CHECK;
/* postgres_is_inside_after - whether a transaction is open once the statement at @at succeeds. */
bool postgres_is_inside_after(struct skein_db *db, const char *at, bool is_inside);
/* postgres_write_carried - write a query that gives the settings which a pooler carries from
 * session to session their present values. */
void postgres_write_carried(struct postgres *pg, struct wire_writer *out);

/* reset.c */
int postgres_note_session(struct skein_db *db, const char *setup_sql);
enum db_session postgres_begin_reset(struct skein_db *db);
int postgres_end_reset(struct skein_db *db);
/* postgres_plan_flight - set `flight` for @sql. A batch calls this for each of its texts, and sets
 * @is_first for the first. **Returns** 1 if the flight needs a pipeline; 0; an error of
 * postgres_plan_undo. */
int postgres_plan_flight(struct postgres *pg, const char *sql, bool is_first) SKEIN_MUST_CHECK;
/* postgres_open_flight, postgres_close_flight - queue what precedes the statements in their
 * pipeline, and what follows them, with the Sync. **Return** success. */
bool postgres_open_flight(struct postgres *pg) SKEIN_MUST_CHECK;
bool postgres_close_flight(struct postgres *pg) SKEIN_MUST_CHECK;
/* postgres_end_flight - do what remains after the statements' results have been read, and leave
 * pipeline mode. A failure there does not change their outcome. */
void postgres_end_flight(struct postgres *pg);
/* postgres_send_joined - send @sql and its flight as one text, without a pipeline. **Returns**
 * success. */
bool postgres_send_joined(struct postgres *pg, const char *sql) SKEIN_MUST_CHECK;
/* postgres_cork - have the kernel gather the writes to a TCP @socket, or send them. */
void postgres_cork(int socket, bool on);

/* shared_call.c */
struct db_sharing *postgres_share_open(struct skein_db_pool *pool,
                                       const struct skein_db_share_options *options);
bool postgres_share_run(struct db_sharing *sharing, const struct db_request *request,
                        int64_t *out_result, struct skein_db_error *out_error,
                        uint64_t deadline_ns);
void postgres_share_close(struct db_sharing *sharing);

/* copy.c */
int postgres_copy(struct skein_db *db, const struct db_copy *copy);

/* values.c */
/* postgres_literal_settings - a checksum, never 0, of the settings by which the server reads a time
 * in a statement's text. */
uint32_t postgres_literal_settings(const struct postgres *pg);
/* postgres_check - refuse parameters that PostgreSQL cannot take. It sets `stale` if the types that
 * it has judged by may be outdated. */
int postgres_check(struct postgres *pg, const struct postgres_statement *statement,
                   const struct skein_db_value *params) SKEIN_MUST_CHECK;
/* postgres_send - queue a prepared statement with checked parameters. **Returns** success. */
bool postgres_send(struct postgres *pg, const struct postgres_statement *statement,
                   const struct skein_db_value *params) SKEIN_MUST_CHECK;
/* postgres_needs_current_types - whether only a doubt about its parameters' types keeps
 * postgres_send from using the statement's plan. */
bool postgres_needs_current_types(const struct postgres *pg,
                                  const struct postgres_statement *statement,
                                  const struct skein_db_value *params);
/* postgres_send_by_name - like postgres_send, for a caller that checks those types itself. */
bool postgres_send_by_name(struct postgres *pg, const struct postgres_statement *statement,
                           const struct skein_db_value *params) SKEIN_MUST_CHECK;
/* postgres_prefers_binary - whether the rows that @description describes should come in binary. */
bool postgres_prefers_binary(const PGresult *description);
/* postgres_decode - put row number @row of @result, which came from @session, into the values of
 * @db. Row 0 comes first, and also sets the columns. It may suspend. */
int postgres_decode(struct postgres *session, PGresult *result, int row,
                    struct skein_db *db) SKEIN_MUST_CHECK;

/* date_style.c */
/* postgres_add_iso - give @value, which is a date, a timestamp or an array of them, the form that
 * skein_db_as_iso returns. The memory belongs to @result. It may suspend. */
int postgres_add_iso(struct postgres *session, PGresult *result, bool has_zone,
                     struct skein_db_value *value) SKEIN_MUST_CHECK;

#endif
