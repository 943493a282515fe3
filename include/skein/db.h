/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_DB_H
#define SKEIN_DB_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/types.h>

#include "skein/error.h"
#include "skein/pool.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * PostgreSQL, MySQL or MariaDB, and SQLite for fibers, behind one interface.
 *
 *     rc = skein_db_open_why(&db, "postgresql://app@localhost/shop", NULL, why, deadline_ns);
 *     struct skein_db_value params[] = {skein_db_int(100)};
 *     rc = skein_db_query(db, "SELECT name FROM items WHERE price < $1", params, 1, deadline_ns);
 *     while (rc >= 0 && (rc = skein_db_next(db, &row, deadline_ns)) > 0)
 *         puts(row.values[0].data);
 *     if (rc < 0)
 *         fprintf(stderr, "%s\n", skein_db_last_error(db)->text);
 *     skein_db_close(db);
 *
 * Parameters are written $1, $2 ... for every database, and are bound, never pasted into the SQL.
 * Each connection prepares a statement on first use and caches it under its text.
 *
 * A connection belongs to one shard, and one fiber uses it at a time. Every function runs in a
 * fiber with at least 64 KiB of stack, and suspends unless it says otherwise. When the deadline
 * passes or the fiber is cancelled, the statement is cancelled on the server, and the call waits up
 * to cleanup_ns for that. In the simulator SQLite runs on the simulated disk, and the other
 * databases are refused.
 *
 * After a failure skein_db_last_error has the details. The codes are:
 * - -SKEIN_EEXIST: a unique constraint was violated.
 * - -SKEIN_EBUSY: a deadlock, a serialization failure, a lock timeout or an overloaded server.
 * - -SKEIN_EREFUSED: any other error of the server, or the transaction has already failed.
 * - -SKEIN_EINVALID: the call is wrong, such as in the number of parameters.
 * - -SKEIN_ECLOSED: the connection is lost, and the statement or its transaction had no effect.
 * - -SKEIN_EUNKNOWN: the statement or commit has or may have taken effect. The connection was lost;
 *   a write ended before its rows could be delivered; or a commit was cancelled while it may have
 *   been waiting for a synchronous replica.
 * - -SKEIN_ETIMEDOUT, -SKEIN_ECANCELED, -SKEIN_ENOMEM.
 *
 * A statement may have 65,535 parameters, or as many as SQLite's build allows. Above 7,498,
 * PostgreSQL parses it anew for each call, and it must be a query, INSERT, UPDATE, DELETE or MERGE.
 * An UPDATE counts the rows that it matches, also on MariaDB. The results of a MariaDB procedure
 * arrive as one sequence of rows.
 *
 * While a fiber has a current span, each call gets a span below it. Its db.query.text has the first
 * 255 bytes of the statement, without comments and with ? in place of literals. Parameters are
 * never recorded.
 */

struct skein_db;
struct skein_db_pool;
struct skein_json;

/* ---- values and errors ---- */

enum skein_db_type {
    SKEIN_DB_NULL,
    SKEIN_DB_INT,  /* also booleans, as 0 and 1 */
    SKEIN_DB_REAL, /* floating point */
    SKEIN_DB_TEXT, /* also every type that has no exact C form: decimals, dates, JSON ... */
    SKEIN_DB_BLOB
};

struct skein_db_value {
    enum skein_db_type type;
    int64_t integer;  /* INT */
    double real;      /* REAL */
    const char *data; /* TEXT and BLOB; in a row, a NUL follows the last byte */
    size_t bytes;
    /* Skein sets the rest. */
    uint32_t iso_bytes; /* in a row, of the ISO form with its NUL, after the text's NUL; or 0 */
    bool is_large_uint; /* in a parameter, skein_db_uint has made the text */
};

/* These make parameters, which borrow their bytes. skein_db_text(NULL) is SQL's NULL. */
static inline struct skein_db_value
skein_db_null(void)
{
    struct skein_db_value value = {SKEIN_DB_NULL, 0, 0, NULL, 0, 0, false};
    return value;
}
static inline struct skein_db_value
skein_db_int(int64_t integer)
{
    struct skein_db_value value = {SKEIN_DB_INT, integer, 0, NULL, 0, 0, false};
    return value;
}
static inline struct skein_db_value
skein_db_real(double real)
{
    struct skein_db_value value = {SKEIN_DB_REAL, 0, real, NULL, 0, 0, false};
    return value;
}
static inline struct skein_db_value
skein_db_text_bytes(const char *text, size_t bytes)
{
    struct skein_db_value value = {SKEIN_DB_TEXT, 0, 0, text, bytes, 0, false};
    return value;
}
static inline struct skein_db_value
skein_db_text(const char *text)
{
    return text ? skein_db_text_bytes(text, strlen(text)) : skein_db_null();
}
static inline struct skein_db_value
skein_db_blob(const void *data, size_t bytes)
{
    struct skein_db_value value = {SKEIN_DB_BLOB, 0, 0, (const char *)data, bytes, 0, false};
    return value;
}

/*
 * skein_db_uint - make a parameter of an unsigned integer. Above INT64_MAX it is text, which is
 * written to @digits and borrowed. SQLite refuses to store it in a column that would round it,
 * except in a transaction that was begun with plain SQL.
 */
struct skein_db_value skein_db_uint(uint64_t integer, char digits[20]);

/*
 * skein_db_as_iso - get a row's @value with PostgreSQL's dates and timestamps in the ISO style, as
 * in 2026-11-20 21:00:00+01:00, whatever the session's DateStyle is. That includes arrays of them.
 * Other values stay as they are, and so does a time whose zone this machine cannot resolve. The
 * result is borrowed from the row. Does not suspend.
 */
struct skein_db_value skein_db_as_iso(const struct skein_db_value *value);

/* A row is borrowed from its connection, until the next call on that connection. */
struct skein_db_row {
    size_t count;
    const struct skein_db_value *values;
    const char *const *names;
};

#define SKEIN_DB_NAME_BYTES 65 /* the longest identifier of PostgreSQL and MySQL, with a NUL */

struct skein_db_error {
    int code;        /* what the call returned */
    char state[6];   /* the server's SQLSTATE, or "" */
    int server_code; /* MySQL's error number or SQLite's extended result code; otherwise 0 */
    /* The failure may be temporary, and nothing took effect. Repeat the statement, or the whole
     * transaction if there was one, on a new connection if this one is lost. */
    bool retry_safe;
    char text[512];
    /* What the error concerns, or "" if the server does not say. */
    char table[SKEIN_DB_NAME_BYTES];
    char column[SKEIN_DB_NAME_BYTES];
    char constraint[SKEIN_DB_NAME_BYTES];
    /* The text may quote a parameter or a row, so Skein keeps it out of its logs. */
    bool may_quote_values;
    uint64_t reserved[8];
};

/*
 * skein_db_error_constraint - get the name of the constraint or unique index that the statement has
 * violated, or "". It is borrowed from @error, and goes with a copy of the struct. SQLite calls a
 * unique constraint by its columns, as in "users.email", and does not name a foreign key.
 */
const char *skein_db_error_constraint(const struct skein_db_error *error);

/* skein_db_error_table - get the table that the error concerns, or "" if the server names none. */
const char *skein_db_error_table(const struct skein_db_error *error);

/* skein_db_error_column - get the column that the error concerns, or "" if the server names none.
 */
const char *skein_db_error_column(const struct skein_db_error *error);

/* ---- PostgreSQL's arrays, which are text in parameters and rows; none of this suspends ---- */

/*
 * skein_db_array_format - write @items as the text of an array, for skein_db_text_bytes. It writes
 * at most @capacity bytes, and no NUL. **Returns** the whole length, which may exceed @capacity.
 */
size_t skein_db_array_format(const struct skein_db_value *items, size_t count, char *out_text,
                             size_t capacity);

/* A reader of an array's text. All fields are internal. */
struct skein_db_array {
    char *at;
    size_t depth;
    bool has_item;
};

/* skein_db_array_init - begin to read @text, which is changed in place, so copy it from its row. */
void skein_db_array_init(struct skein_db_array *array, char *text);

/*
 * skein_db_array_next - get the next item, which is NULL or text within the array's text.
 * **Returns** 1; 0 after the last; -SKEIN_EFORMAT unless the text is an array of one dimension with
 * commas between its items, so cast a box[] to text[].
 */
int skein_db_array_next(struct skein_db_array *array,
                        struct skein_db_value *out_item) SKEIN_MUST_CHECK;

/* skein_db_bytea_decode - turn the text of a bytea, such as an item of a bytea[], into its bytes in
 * place. **Returns** their number; -SKEIN_EFORMAT if the text is malformed. */
ssize_t skein_db_bytea_decode(char *text, size_t bytes) SKEIN_MUST_CHECK;

/* ---- connections ---- */

enum skein_db_kind { SKEIN_DB_POSTGRES, SKEIN_DB_MYSQL, SKEIN_DB_SQLITE };

struct skein_db_options {
    uint32_t statement_count_max; /* cached prepared statements */
    /* The wait for a cancellation or a rollback, after which the connection is dropped. */
    uint64_t cleanup_ns;
    /* Promises that no statement, function or trigger leaves anything in its session, such as a
     * setting, a lock or a temporary table. A pool then passes sessions on without a reset, and so
     * does a pooler in transaction mode. skein_db_pool_share takes effect only with this. */
    bool skips_reset;
    uint64_t reserved[3];
};

#define SKEIN_DB_OPTIONS_INIT                    \
    {                                            \
        128, 5000000000ull, false, SKEIN_ZEROED, \
    }

/*
 * skein_db_open_why - connect to the database at @url. @options may be NULL.
 *
 *     postgresql://user:password@host:5432/name?sslmode=verify-full&sslrootcert=ca.pem
 *     mysql://user:password@host:3306/name?sslmode=verify-full&sslrootcert=ca.pem
 *     sqlite:data/app.db
 *
 * The default sslmode is verify-full, which trusts the system's authorities unless sslrootcert or
 * libpq's root.crt names others. Only for a Unix socket, localhost or a loopback address without
 * sslrootcert is it prefer, which accepts any server, with or without TLS. PostgreSQL has one mode
 * for all hosts of a URL, and obeys PGSSLMODE. sslmode=require accepts any server that has TLS, and
 * sslmode=disable turns TLS off. Percent-encode ? and % in an SQLite path. Several hosts are tried
 * in order, and a silent one is given up after connect_timeout seconds, or after half the time
 * until the deadline if that is shorter.
 *
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID for a malformed URL or option; -EOPNOTSUPP if the build lacks that
 * database; -SKEIN_EIDENTITY if the login or the server's certificate is refused; -SKEIN_EREFUSED
 * if the database cannot be opened; -SKEIN_ECLOSED if the server cannot be reached; -SKEIN_EBUSY;
 * -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED.
 */
int skein_db_open_why(struct skein_db **out_db, const char *url,
                      const struct skein_db_options *options, char out_why[SKEIN_WHY_BYTES_MAX],
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_close - close a connection, which rolls back its transaction. @db may be NULL. */
void skein_db_close(struct skein_db *db);

/* skein_db_dialect - get the kind of the database. Does not suspend. */
enum skein_db_kind skein_db_dialect(const struct skein_db *db);

/* skein_db_last_error - describe the connection's latest failure. Does not suspend. */
const struct skein_db_error *skein_db_last_error(const struct skein_db *db);

/* ---- statements ---- */

/*
 * skein_db_exec - run one statement and discard its rows.
 * **Returns** the number of rows that it inserted, updated, deleted or returned.
 */
int64_t skein_db_exec(struct skein_db *db, const char *sql, const struct skein_db_value *params,
                      size_t param_count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_get - run one statement to its end, and get its first row.
 * **Returns** 1; 0 if there is no row.
 */
int skein_db_get(struct skein_db *db, const char *sql, const struct skein_db_value *params,
                 size_t param_count, struct skein_db_row *out_row,
                 uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_query - start one statement whose rows are streamed, so that memory does not grow with
 * their number. Call skein_db_next until it returns 0 or fails, or call skein_db_finish. Only then
 * has the statement succeeded, and only then can another start. **Returns** 0.
 */
int skein_db_query(struct skein_db *db, const char *sql, const struct skein_db_value *params,
                   size_t param_count, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_next - get the next row. A failure ends the query. **Returns** 1; 0 after the last. */
int skein_db_next(struct skein_db *db, struct skein_db_row *out_row,
                  uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_finish - read and discard the remaining rows, if there are any. **Returns** 0. */
int skein_db_finish(struct skein_db *db, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_prepare - have the server check a statement now, and cache it for later calls with the
 * same text. **Returns** the number of its parameters.
 */
int skein_db_prepare(struct skein_db *db, const char *sql, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_script - run statements that are separated by semicolons and have no parameters, up to
 * the first failure. **Returns** 0.
 */
int skein_db_script(struct skein_db *db, const char *sql, uint64_t deadline_ns) SKEIN_MUST_CHECK;

struct skein_db_step {
    const char *sql;
    const struct skein_db_value *params;
    size_t param_count;
    int64_t row_count; /* set to what skein_db_exec would return */
};

/* Receives a row of step number @step. It must not suspend or use the connection. */
typedef void skein_db_row_fn(void *arg, size_t step, const struct skein_db_row *row);

/*
 * skein_db_batch - run @count statements atomically: in the open transaction, or else in one of
 * their own. PostgreSQL gets them in one round trip (pipeline mode), and each step's rows are
 * buffered. MySQL gets them one by one. No step runs after one that has failed.
 * @on_row may be NULL, and its rows count only if the call succeeds.
 * All statements are prepared before the first runs, so none can use a table that another creates.
 * **Returns** 0; -SKEIN_ETOOBIG if there are more than statement_count_max different statements.
 */
int skein_db_batch(struct skein_db *db, struct skein_db_step *steps, size_t count,
                   skein_db_row_fn *on_row, void *arg, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * ---- transactions ----
 *
 * On every database, a statement that fails in a transaction makes later statements fail too, until
 * skein_db_rollback. To survive a failure, put the statement in a nested transaction.
 */

#define SKEIN_DB_READ_ONLY 1u
#define SKEIN_DB_SERIALIZABLE 2u

/*
 * skein_db_begin - begin a transaction, or a savepoint inside one. A savepoint takes no @flags.
 * After success, call skein_db_commit or skein_db_rollback once.
 *
 * On MariaDB, DDL commits the open transaction, which is reported as an error, and START
 * TRANSACTION is refused. A transaction that is begun with plain SQL follows the database's own
 * rules: MariaDB and SQLite go on after most failures. A MariaDB procedure that fails in a
 * transaction of its own leaves it open, until you run ROLLBACK or release the connection.
 *
 * **Returns** 0.
 */
int skein_db_begin(struct skein_db *db, uint32_t flags, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_commit - commit the innermost transaction or savepoint. If it has failed or cannot be
 * committed, it is rolled back and the error is returned. **Returns** 0.
 */
int skein_db_commit(struct skein_db *db, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_rollback - undo the innermost transaction or savepoint, if there is one, also in a
 * cancelled fiber. It leaves skein_db_last_error unchanged. If the server has given up the whole
 * transaction, as MySQL does after a deadlock, the outer levels stay failed.
 */
void skein_db_rollback(struct skein_db *db);

/* skein_db_depth - get the number of open transactions and savepoints. Does not suspend. */
unsigned skein_db_depth(const struct skein_db *db);

/*
 * ---- pools ----
 *
 * A pool is a skein_pool (skein/pool.h) of database connections, and belongs to one shard. It
 * connects on demand, pings idle connections and replaces lost ones.
 */

struct skein_db_pool_options {
    const char *name;        /* in the metrics: pool="NAME" */
    uint32_t conn_count_min; /* kept open even when idle */
    uint32_t conn_count_max;
    uint32_t waiter_count_max;
    uint64_t idle_ns_max;     /* close after idling this long, down to conn_count_min */
    uint64_t lifetime_ns_max; /* close an older connection once it is idle */
    uint64_t connect_ns_max;  /* the timeout of one connection attempt or ping */
    uint64_t check_ns;        /* the interval between pings of an idle connection */
    const char *setup_sql;    /* a script for each new or reset session, or NULL */
    struct skein_db_options db;
    uint64_t reserved[8];
};

#define SKEIN_DB_POOL_OPTIONS_INIT                                                            \
    {                                                                                         \
        "db", 0, 10, 1024, 600000000000ull, 3600000000000ull, 10000000000ull, 10000000000ull, \
            NULL, SKEIN_DB_OPTIONS_INIT, SKEIN_ZEROED,                                        \
    }

/*
 * skein_db_pool_open_why - create a pool without connecting. Strings are copied, and @options may
 * be NULL.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID for a bad option, an unknown kind of URL
 * or an in-memory database; -EOPNOTSUPP; or an error of skein_pool_open_why.
 */
int skein_db_pool_open_why(struct skein_db_pool **out_pool, const char *url,
                           const struct skein_db_pool_options *options,
                           char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_db_pool_dialect - get the kind of the database. Does not suspend. */
enum skein_db_kind skein_db_pool_dialect(const struct skein_db_pool *pool);

/* skein_db_pool_close - wait for all connections to be released, and free the pool or NULL. */
void skein_db_pool_close(struct skein_db_pool *pool);

/*
 * skein_db_acquire - take a connection from the pool, in FIFO order. @out_error may be NULL.
 * **Returns** 0; -SKEIN_EAGAIN if waiter_count_max fibers are waiting; an error of
 * skein_db_open_why.
 */
int skein_db_acquire(struct skein_db_pool *pool, struct skein_db **out_db,
                     struct skein_db_error *out_error, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_release - return a connection to its pool, also in a cancelled fiber. An unfinished
 * query is ended and an open transaction is rolled back, even one that was begun with plain SQL.
 * Unless skips_reset is set, the session is reset and gets setup_sql again before its next use, or
 * the connection is replaced. The call does not wait for the reset, so the server may free the
 * session's locks a moment later. @db may be NULL.
 */
void skein_db_release(struct skein_db *db);

/*
 * skein_db_transact - run @fn in a transaction on a pooled connection, and commit unless it returns
 * a negative code. If the failure is retry_safe, it backs off and starts over, up to 10 times, so
 * @fn must have no effects outside the database. The deadline also limits the statements of @fn.
 * @out_error may be NULL.
 * **Returns** the result of @fn, or an error of skein_db_acquire, skein_db_begin or
 * skein_db_commit.
 */
int skein_db_transact(struct skein_db_pool *pool, uint32_t flags,
                      int (*fn)(struct skein_db *db, void *arg), void *arg,
                      struct skein_db_error *out_error, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_pool_query - run one statement on a pooled connection, and pass each of its rows to
 * @on_row as step 0. The rows count only if the call succeeds, and nothing is retried. @on_row and
 * @out_error may be NULL.
 * **Returns** the number of rows, or without @on_row what skein_db_exec returns; an error of
 * skein_db_acquire or of the statement.
 */
int64_t skein_db_pool_query(struct skein_db_pool *pool, const char *sql,
                            const struct skein_db_value *params, size_t param_count,
                            skein_db_row_fn *on_row, void *arg, struct skein_db_error *out_error,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;

struct skein_db_share_options {
    uint32_t conn_count_max; /* of shared connections, in addition to the pool's conn_count_max */
    /* New statements avoid a connection on which one has been in flight for this long, plus two
     * round trips. */
    uint64_t slow_ns;
    uint64_t reserved[4];
};

#define SKEIN_DB_SHARE_OPTIONS_INIT   \
    {                                 \
        4, 10000000ull, SKEIN_ZEROED, \
    }

/*
 * skein_db_pool_share - let skein_db_pool_query and the pool's JSON calls send the statements of
 * many fibers down one PostgreSQL connection, in a pipeline. That suits short statements with small
 * results, which are buffered. A shared session cannot be reset between its callers, so the call
 * changes nothing unless the pool has db.skips_reset, or on other databases. @options may be NULL.
 *
 * Each statement is still a transaction of its own, but waits for those before it. Only queries,
 * INSERT, UPDATE, DELETE and MERGE are shared. Other statements, large ones, and those that find
 * every shared connection slow or full get a connection to themselves. Behind a pooler such as
 * PgBouncer, a shared connection carries one statement at a time.
 *
 * At its deadline or a cancellation the call returns at once, and a statement that was sent may
 * still run. The error is then not retry_safe, and for a write it is -SKEIN_EUNKNOWN.
 * Does not suspend. **Returns** 0; -SKEIN_EINVALID if @options was not initialized;
 * -SKEIN_EEXIST if the pool shares already.
 */
int skein_db_pool_share(struct skein_db_pool *pool,
                        const struct skein_db_share_options *options) SKEIN_MUST_CHECK;

/*
 * skein_db_pool_migrate - run skein_db_migrate on a pooled connection, with the cause of an error
 * in @out_why, which may be NULL. **Returns** as that function, or an error of skein_db_acquire.
 */
int skein_db_pool_migrate(struct skein_db_pool *pool, const char *directory,
                          char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_pool_check - a check for skein_health_watch, which passes if the database of @pool
 * answers. **Returns** 0; an error of skein_db_pool_query. */
int skein_db_pool_check(void *pool, char out_detail[256]);

struct skein_db_pool_stats {
    struct skein_pool_stats pool;
    uint64_t statement_count;
    uint64_t error_count;
    uint64_t cancel_count;    /* statements that were interrupted on the server */
    uint64_t abandoned_count; /* connections released inside a transaction */
    uint64_t retry_count;     /* transactions that skein_db_transact started over */
    uint64_t reserved[8];
};

/* skein_db_pool_stats_read - get the pool's statistics. Does not suspend. */
void skein_db_pool_stats_read(const struct skein_db_pool *pool,
                              struct skein_db_pool_stats *out_stats);

/*
 * ---- rows as JSON ----
 *
 * These run one statement, and write its result to @json under @key (skein/json.h). A row becomes
 * an object whose keys are the names of its columns. Decimals become numbers, timestamps take the
 * form of RFC 3339, and blobs become base64. PostgreSQL's booleans, json, jsonb and arrays of
 * built-in types keep their structure. After a failure, @json is as it was before the call.
 */

/*
 * skein_db_json_rows - write all rows as an array.
 *
 * NaN and infinity become null. Other types than those above become strings, so cast an array of an
 * enum to text[]. The whole text may be nested 128 levels deep.
 *
 * **Returns** their number; -SKEIN_EINVALID if two columns have the same name.
 */
int64_t skein_db_json_rows(struct skein_db *db, struct skein_json *json, const char *key,
                           const char *sql, const struct skein_db_value *params, size_t param_count,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_json_row - write the first row. **Returns** 0; -SKEIN_ENOTFOUND if there is none, which
 * does not fail a transaction, and which a handler can return to answer 404. */
int skein_db_json_row(struct skein_db *db, struct skein_json *json, const char *key,
                      const char *sql, const struct skein_db_value *params, size_t param_count,
                      uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_pool_json_rows - skein_db_json_rows, run as by skein_db_pool_query. */
int64_t skein_db_pool_json_rows(struct skein_db_pool *pool, struct skein_json *json,
                                const char *key, const char *sql,
                                const struct skein_db_value *params, size_t param_count,
                                struct skein_db_error *out_error,
                                uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_pool_json_row - skein_db_json_row, run as by skein_db_pool_query. */
int skein_db_pool_json_row(struct skein_db_pool *pool, struct skein_json *json, const char *key,
                           const char *sql, const struct skein_db_value *params, size_t param_count,
                           struct skein_db_error *out_error, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * ---- PostgreSQL's COPY ----
 *
 * The data is streamed in the format that the statement names. A source or a sink may suspend
 * until the deadline that it is given, and must not use the connection. If it returns a negative
 * code, the COPY is stopped and the call returns that code.
 */

/* Writes up to @count bytes, which need not end at a row's boundary, and returns their number, or 0
 * at the end. */
typedef ssize_t skein_db_source_fn(void *arg, void *data, size_t count, uint64_t deadline_ns);
/* Receives one row, borrowed for the call, and returns 0. */
typedef int skein_db_sink_fn(void *arg, const void *data, size_t count, uint64_t deadline_ns);

/*
 * skein_db_copy_in - run one COPY ... FROM STDIN, which stores all rows of @source or none.
 * **Returns** the number of rows; -SKEIN_EINVALID for another statement; -EOPNOTSUPP on another
 * database.
 */
int64_t skein_db_copy_in(struct skein_db *db, const char *sql, skein_db_source_fn *source,
                         void *arg, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_db_copy_out - run one COPY ... TO STDOUT. @sink has seen all rows only if the call
 * succeeds. Outside a transaction it runs in a transaction of its own, which commits after @sink
 * has taken the last row. **Returns** as skein_db_copy_in.
 */
int64_t skein_db_copy_out(struct skein_db *db, const char *sql, skein_db_sink_fn *sink, void *arg,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * ---- PostgreSQL's LISTEN ----
 *
 * A listener has a connection of its own, which it replaces when it is lost. It belongs to one
 * shard. One fiber receives, and others may change the channels meanwhile.
 */

struct skein_db_listener;

struct skein_db_listener_options {
    uint64_t ping_ns;       /* silence until the connection is checked */
    uint64_t timeout_ns;    /* for each answer of the server, and each attempt to reconnect */
    size_t queue_bytes_max; /* of notifications that wait; further ones become a gap */
    uint64_t reserved[4];
};

#define SKEIN_DB_LISTENER_OPTIONS_INIT                         \
    {                                                          \
        10000000000ull, 5000000000ull, 16777216, SKEIN_ZEROED, \
    }

/* The strings are borrowed until the next skein_db_listener_recv. */
struct skein_db_notification {
    /* This marks a gap instead of a notification: some notifications may have been lost here. Every
     * channel is being listened to, so read the state that you follow from the database again
     * now. */
    bool gap;
    const char *channel, *payload;
    int sender_pid; /* the pg_backend_pid() of the session that sent it */
    uint64_t reserved[4];
};

/*
 * skein_db_listener_open - connect a listener to @url. @options and @out_why may be NULL.
 * **Returns** 0; -EOPNOTSUPP on another database, or behind a pooler in transaction mode;
 * -SKEIN_EREFUSED on a standby; an error of skein_db_open_why.
 */
int skein_db_listener_open(struct skein_db_listener **out_listener, const char *url,
                           const struct skein_db_listener_options *options,
                           char out_why[SKEIN_WHY_BYTES_MAX],
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_listener_close - free a listener on which no call is in progress, or NULL. */
void skein_db_listener_close(struct skein_db_listener *listener);

/*
 * skein_db_listen - add a channel, and wait until the server listens on it. The name is taken
 * literally, as by pg_notify. The channel stays added if only the wait fails.
 * **Returns** 0; -SKEIN_EINVALID unless @channel is 1 to 63 bytes of UTF-8; an error of
 * skein_db_listener_recv.
 */
int skein_db_listen(struct skein_db_listener *listener, const char *channel,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_unlisten - remove a channel. Notifications that are in flight still arrive. Does not
 * suspend. */
void skein_db_unlisten(struct skein_db_listener *listener, const char *channel);

/*
 * skein_db_listener_recv - wait for the next notification or gap. A failure loses nothing, and the
 * listener keeps reconnecting. **Returns** 0; -SKEIN_EIDENTITY or -SKEIN_EREFUSED if the server
 * refuses the login or LISTEN during the wait; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED.
 */
int skein_db_listener_recv(struct skein_db_listener *listener,
                           struct skein_db_notification *out_notification,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_db_listener_error - why the listener is disconnected; the code is 0 if it is not. Does not
 * suspend. */
const struct skein_db_error *skein_db_listener_error(const struct skein_db_listener *listener);

/* ---- migrations ---- */

/*
 * skein_db_migrate - apply the files NUMBER_name.sql of @directory that the database has not seen,
 * in numeric order. Each runs in a transaction, unless its first line is "-- no transaction", and
 * is recorded with its checksum in the table skein_migrations. A lock in the database lets several
 * processes call this at once. The connection's settings are restored after each file.
 * **Returns** the number of files applied; -SKEIN_ECORRUPT if an applied file has changed or is
 * missing, or an earlier attempt was left half done; -SKEIN_EINVALID if a file is misnamed, is not
 * text, has a ROLLBACK, a command of psql or COPY FROM stdin, or is numbered below an applied one,
 * or if it has a section that undoes the migration; -SKEIN_EREFUSED if it breaks SQLite's foreign
 * keys; an error of reading the files or running them.
 */
int skein_db_migrate(struct skein_db *db, const char *directory,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
