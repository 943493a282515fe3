/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQL_DRIVER_H
#define DB_SQL_DRIVER_H

#include "base/list.h"
#include "base/wire.h"
#include "db/sql/text.h"
#include "skein/db.h"
#include "skein/trace.h"

/*
 * The state of a connection, and the functions that each database's driver implements. src/db/sql
 * keeps the statement cache and the transaction state, and decides what a failure means for a
 * retry. A driver only talks to its client library: it waits with db_wait and reports errors with
 * db_fail.
 */

/* A fiber yields after this many rows. Reading buffered rows never suspends, so a large result
 * would otherwise starve other fibers. */
#define DB_ROWS_PER_TURN 256

struct db_request;
struct db_sharing;

/* What a column holds, if the type of its values does not show that. JSON output needs this. */
enum db_form {
    DB_FORM_PLAIN,
    DB_FORM_BOOL,
    DB_FORM_NUMBER,
    DB_FORM_JSON,
    DB_FORM_TIME,      /* a date or a timestamp */
    DB_FORM_BYTEA,     /* only in an array, whose items are text */
    DB_FORM_BOX,       /* only in an array, whose items are separated by semicolons */
    DB_FORM_ARRAY = 8, /* a flag for an array of one of the forms above */
};

/* Drivers allocate this as the first member of a larger struct. */
struct db_statement {
    struct skein_list link; /* in the cache, most recently used first */
    char *sql;
    size_t sql_bytes;
    uint64_t batch_number; /* the number of the last batch that used the statement */
    size_t param_count;
    bool may_commit[2]; /* db_text_may_commit, outside and inside a transaction */
    bool outdated;      /* set by the driver: prepare it anew before its next use */
};

/* The arguments of a COPY. `source` is set for FROM STDIN, and `sink` for TO STDOUT. */
struct db_copy {
    const char *sql;
    skein_db_source_fn *source;
    skein_db_sink_fn *sink;
    void *arg;
};

/* A batch's steps, and how far they have run. */
struct db_batch {
    struct skein_db_step *steps;
    size_t count;
    skein_db_row_fn *on_row;
    void *arg;
    size_t index;      /* of the next step */
    size_t single_end; /* the steps before this one run singly */
};

/* The state of a pooled connection's session. */
enum db_session {
    DB_SESSION_CLEAN,     /* it is as a new connection's is after setup_sql */
    DB_SESSION_USED,      /* a holder has made a call, which may have changed anything */
    DB_SESSION_RESETTING, /* the reset has been sent, and its reply is unread */
    DB_SESSION_SPENT,     /* only a new connection is clean again */
};

struct db_driver {
    enum skein_db_kind kind;
    /* The sizes of the driver's connection and statement structs. */
    size_t db_bytes, statement_bytes;
    /* Connects to db->url. `close` is called also after a failure. */
    int (*connect)(struct skein_db *db);
    void (*close)(struct skein_db *db);
    /* Sets param_count. `unprepare` is called also after a failure. */
    int (*prepare)(struct skein_db *db, struct db_statement *statement);
    void (*unprepare)(struct skein_db *db, struct db_statement *statement);
    /* Starts a statement, and copies what it still needs of @params. */
    int (*start)(struct skein_db *db, struct db_statement *statement,
                 const struct skein_db_value *params);
    /* Fetches the next row. **Returns** 1 if a row is in db->values, or 0 if the statement has
     * ended and db->changed_count is set. A failure also ends the statement. */
    int (*fetch)(struct skein_db *db);
    int (*script)(struct skein_db *db, const char *sql);
    /* Runs prepared steps atomically. If this is NULL, the steps run one by one in a
     * transaction. */
    int (*pipeline)(struct skein_db *db, struct db_statement **statements,
                    struct skein_db_step *steps, size_t count, skein_db_row_fn *on_row, void *arg);
    /* Whether a transaction is open, according to the server's last reply. */
    bool (*in_transaction)(struct skein_db *db);
    /* Asks the server to stop the running statement, by db->deadline_ns. **Returns** 0 once the
     * request cannot hit a later statement any more. Only for drivers that call db_wait. */
    int (*cancel)(struct skein_db *db);
    /* Records what a reset has to restore. A pool calls this after its @setup_sql, or NULL. */
    int (*note_session)(struct skein_db *db, const char *setup_sql);
    /* Begins to reset a used session outside a transaction, and waits for no reply. **Returns** the
     * session's new state. */
    enum db_session (*begin_reset)(struct skein_db *db);
    /* Reads the reply to a reset. **Returns** 0 if the session is clean; 1 if it still needs
     * setup_sql; an error if the connection has to be replaced. */
    int (*end_reset)(struct skein_db *db);
    /* The remaining functions may be NULL. `escapes` tells whether a backslash is an escape
     * character in an ordinary string. */
    bool (*escapes)(struct skein_db *db);
    /* Asks the server whether its commits wait for a replica. True if that cannot be learned. */
    bool (*commits_wait)(struct skein_db *db);
    /* Asks whether the failed statement or its transaction has made changes that no rollback
     * undoes. True if that cannot be learned. */
    bool (*keeps_changes)(struct skein_db *db);
    /* Brings `in_transaction` up to date after a failure, if the server's error replies do not.
     * **Returns** success. */
    bool (*refresh_status)(struct skein_db *db);
    /* Runs a COPY to its end, and sets db->changed_count. */
    int (*copy)(struct skein_db *db, const struct db_copy *copy);
    /* Waits for input on an idle connection, and passes what came to db->on_notification. */
    int (*read_notifications)(struct skein_db *db, uint64_t deadline_ns);
    /* The shared connections of skein_db_pool_share. `share_run` returns false, with nothing done,
     * if the statement needs a connection to itself. `share_close` waits for its calls. */
    struct db_sharing *(*share_open)(struct skein_db_pool *pool,
                                     const struct skein_db_share_options *options);
    bool (*share_run)(struct db_sharing *sharing, const struct db_request *request,
                      int64_t *out_result, struct skein_db_error *out_error, uint64_t deadline_ns);
    void (*share_close)(struct db_sharing *sharing);
    const char *begin_sql[4]; /* indexed by the flags of skein_db_begin */
    /* Without `pipeline`: runs several of the next steps at once, in the open transaction. It takes
     * only steps that read or write rows, and raises `index` or `single_end`. */
    int (*run_steps)(struct skein_db *db, struct db_batch *batch);
    /* Gives up the block with the bytes of the fetched row, if that is cheaper than copying them.
     * **Returns** it, for mem_free; or NULL. */
    void *(*detach_row)(struct skein_db *db);
};

struct db_counts {
    uint64_t statement_count, error_count, cancel_count, abandoned_count, retry_count;
    uint64_t shared_count;
};

/* Drivers allocate this as the first member of a larger struct. */
struct skein_db {
    uint64_t magic;             /* base/usage.h */
    struct skein_stream stream; /* how a pool holds and closes the connection */
    const struct db_driver *driver;
    struct skein_db_options options;
    char *url;
    int socket;  /* the client library's socket; -1 if there is none */
    bool broken; /* the connection is lost, permanently */
    /* Whether the connection may lead through a pooler such as PgBouncer, which can run each
     * transaction in a different session of the server. */
    bool shares_sessions;
    bool loses_session; /* that pooler is in transaction mode, or may be */
    /* The server has refused a write as read-only, as a former primary does after a failover. */
    bool demoted;
    enum db_session session;
    uint64_t reset_due_ns; /* when to give up waiting for the reply to a reset */
    /* The holder releases the connection after this statement, so the reset may travel with it. */
    bool is_last;
    /* The deadline of skein_db_transact, which a shielded fiber would not inherit; or 0. */
    uint64_t limit_ns;
    /* While connecting: the deadline of a caller that waits for this attempt; or 0. */
    uint64_t hurry_ns;
    struct skein_db_error error;

    /* The call in progress. */
    bool busy;
    struct skein_span span; /* lasts until the last row of a query */
    uint64_t deadline_ns;
    /* The error code of the timeout or cancellation that has interrupted the call, or 0. While it
     * is set, the fiber ignores cancellation, and deadline_ns is the end of the cleanup period
     * (cleanup_ns). */
    int interruption;
    bool exposed;   /* the server may commit something without hearing from us again */
    bool stale;     /* set by the driver: the statement failed because it must be prepared anew */
    bool misplaced; /* set by the driver: the statement failed because the server takes no writes */
    bool callback_failed; /* set by the driver: a COPY was stopped by its source or sink */
    bool unconfirmed;     /* set by the driver: a commit has stopped waiting for its replicas */
    /* Part of the call, or of its transaction, may be committed even if the rest fails. */
    bool partial;
    /* The server has got parameters or COPY data in this call or its transaction. */
    bool has_values;

    /* The result that is being read. */
    struct db_statement *running;
    bool row_pending; /* skein_db_query has fetched the first row */
    uint64_t row_count;
    int64_t changed_count;
    size_t column_count, column_capacity;
    struct skein_db_value *values;
    const char **names;
    uint8_t *forms; /* enum db_form; a driver that never sets them has only plain columns */
    char *kept;     /* the strings of the row that skein_db_get returned */
    size_t kept_bytes;
    void *detached; /* the bytes of that row's values, if the driver has given them up */

    struct skein_list statements;
    uint32_t statement_count;
    uint64_t batch_number;

    unsigned depth; /* the nesting depth of transactions and savepoints */
    bool failed;    /* the innermost level can only be rolled back */
    bool read_only;
    struct skein_db_error failure; /* why that level has failed */

    /* The callback for notifications, which is set only on a listener's connection. It does not
     * suspend. */
    void (*on_notification)(void *listener, const char *channel, const char *payload, int pid);
    void *listener;

    struct skein_db_pool *pool; /* NULL if the connection is not pooled */
    uint64_t pool_generation;
    struct skein_pool_conn lease;
    struct db_counts *counts, own_counts;

    bool is_migrating;
};

extern const struct db_driver db_postgres_driver, db_mysql_driver, db_sqlite_driver;

/* ---- for drivers ---- */

/* db_fail - record an error of the connection. **Returns** @code. */
int db_fail(struct skein_db *db, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* db_fail_server - like db_fail, with the server's codes. @state may be NULL. */
int db_fail_server(struct skein_db *db, int code, const char *state, int server_code,
                   const char *text);
/* db_lose - give up the connection. **Returns** -SKEIN_ECLOSED. */
int db_lose(struct skein_db *db, const char *why);
/* db_break - like db_lose, without recording an error. The socket then fails every call at once. */
void db_break(struct skein_db *db);

/*
 * db_wait - wait for the socket while a statement runs. At the deadline, it cancels the statement
 * and returns 0, so that the driver goes on to read the server's verdict. It may return 0 early.
 * **Returns** 0; -SKEIN_ECLOSED if the server did not react and the connection was given up.
 */
int db_wait(struct skein_db *db, uint32_t what) SKEIN_MUST_CHECK;
/* db_interrupt - note that the call timed out or was cancelled, and begin its cleanup period. */
void db_interrupt(struct skein_db *db, int reason);
/* db_create - a connection that is not connected yet. It takes over @url, from mem_alloc. */
struct skein_db *db_create(const struct db_driver *driver, char *url,
                           const struct skein_db_options *options);
/* db_open - skein_db_open_why, with the whole error in @out_error, which may be NULL. */
int db_open(struct skein_db **out_db, const char *url, const struct skein_db_options *options,
            struct skein_db_error *out_error, uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* db_connect - connect @db, or free it. **Returns** like db_open. */
int db_connect(struct skein_db *db, struct skein_db_error *out_error,
               uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* db_host_deadline - when to give up on one host and try the next. If @left_count shows that
 * other hosts remain, a silent host gets only half the time. @timeout_s is the URL's
 * connect_timeout, or 0. */
uint64_t db_host_deadline(const struct skein_db *db, int64_t timeout_s, size_t left_count);
/* db_tries_next_host - whether the next host of a URL is worth trying after the failure @rc. */
bool db_tries_next_host(int rc);
/* db_keep_refusal - remember in @kept the first failure to connect that is no mere outage, because
 * it says more than those of later hosts. @kept starts zeroed. */
void db_keep_refusal(const struct skein_db *db, int rc, struct skein_db_error *kept);
/* db_outdate_statements - have every cached statement prepared anew before its next use. */
void db_outdate_statements(struct skein_db *db);
/* db_set_columns - make room for a row of @count columns. */
void db_set_columns(struct skein_db *db, size_t count);
void db_free_columns(struct skein_db *db);
/* db_is_closed_by_server - whether the server has closed an idle connection. A statement that is
 * sent on such a connection would have an unknown outcome. */
bool db_is_closed_by_server(const struct skein_db *db);
/* db_check_params - refuse parameters that do not fit @statement, or are not initialized. */
int db_check_params(struct skein_db *db, const struct db_statement *statement,
                    const struct skein_db_value *params, size_t count) SKEIN_MUST_CHECK;

/* The steps of db_find_statement, for a driver that prepares several statements at a time. */
/* db_statement_lookup - the cached statement for @sql, or NULL. It drops one that is outdated. */
struct db_statement *db_statement_lookup(struct skein_db *db, const char *sql);
/* db_statement_create - a statement that is neither prepared nor cached. */
struct db_statement *db_statement_create(struct skein_db *db, const char *sql);
/* db_statement_cache - add @statement to the cache, which may evict another. */
void db_statement_cache(struct skein_db *db, struct db_statement *statement);
/* db_statement_free - unprepare and free a statement that is not in the cache. */
void db_statement_free(struct skein_db *db, struct db_statement *statement);

/* A name within a server's message. A zeroed struct means that there is no name. */
struct db_name {
    const char *data;
    size_t bytes;
};
/* db_name_between - what follows the last @before in @text, up to @after. */
struct db_name db_name_between(const char *text, const char *before, const char *after);
/* db_error_set_names - add the names that skein_db_error_table and its relatives return to
 * @error, whose text must be set. */
void db_error_set_names(struct skein_db_error *error, struct db_name table, struct db_name column,
                        struct db_name constraint);

/* db_value_large_uint - get the integer above INT64_MAX that skein_db_uint has made into @param.
 * **Returns** 0 for any other parameter, including a text of digits. */
uint64_t db_value_large_uint(const struct skein_db_value *param);

/* ---- within src/db/sql ---- */

/* db_value_bytes - how many bytes at `data` belong to a row's @value. */
size_t db_value_bytes(const struct skein_db_value *value);
/* db_error_set - fill in @error, which may be NULL. **Returns** @code. */
int db_error_set(struct skein_db_error *error, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* db_error_format_fields - write the codes and names of @error as the fields of a log line, in up
 * to REJECTION_BYTES. */
void db_error_format_fields(const struct skein_db_error *error, char *out_fields);
/* db_check_target - find the driver for a trimmed @url, and check @options. */
int db_check_target(const char *url, const struct db_driver **out_driver,
                    struct skein_db_error *out_error) SKEIN_MUST_CHECK;
/* A released connection stays open in its pool, so checking its magic cannot detect this misuse. */
#define DB_CHECK_HELD(db)                           \
    USAGE_REQUIRE(!(db)->pool || (db)->lease.owned, \
                  "the connection was released to its pool; get another with skein_db_acquire")

/* db_options_complete - @options, which may be NULL, with defaults in place of zeros. */
struct skein_db_options db_options_complete(const struct skein_db_options *options);
/* db_span_begin - begin the span of a call. Its name is @operation, or the first word of @sql if
 * @operation is NULL. @sql may be NULL if @operation is given. */
void db_span_begin(struct skein_db *db, const char *operation, const char *sql);
/* db_span_begin_for - begin a span that belongs to no connection. **Returns** if it is recorded. */
bool db_span_begin_for(const struct db_driver *driver, struct skein_span *span, const char *name);
/* db_span_end - end the call's span, if there is one. */
void db_span_end(struct skein_db *db, int rc);
/* db_enter - begin a call and its span. Unless it fails, it is paired with db_leave. */
int db_enter(struct skein_db *db, const char *operation, const char *sql,
             uint64_t deadline_ns) SKEIN_MUST_CHECK;
/* db_limit - the earlier of a caller's @deadline_ns and that of its skein_db_transact. */
static inline uint64_t
db_limit(const struct skein_db *db, uint64_t deadline_ns)
{
    return db->limit_ns && db->limit_ns < deadline_ns ? db->limit_ns : deadline_ns;
}
/* db_resume - like db_enter, for a call that continues the running statement. */
void db_resume(struct skein_db *db, uint64_t deadline_ns);
/* db_leave - end a call, and classify its failure. **Returns** the code for the caller. */
int db_leave(struct skein_db *db, int rc);
/* db_ask_aside - call @question, which queries the server, in the middle of another call. It cannot
 * be cancelled, and gets `cleanup_ns`. The other call's deadline and error are restored. */
bool db_ask_aside(struct skein_db *db, bool (*question)(struct skein_db *db));
/* db_confirm - check a statement or commit that the server has reported as successful.
 * **Returns** 0; -SKEIN_EUNKNOWN if a cancellation may have ended its wait for a replica. */
int db_confirm(struct skein_db *db) SKEIN_MUST_CHECK;
/* db_due - **Returns** -SKEIN_ECANCELED or -SKEIN_ETIMEDOUT if the call should stop, else 0. */
int db_due(const struct skein_db *db);
/* db_find_statement - get @sql from the cache, or prepare it. */
int db_find_statement(struct skein_db *db, const char *sql,
                      struct db_statement **out_statement) SKEIN_MUST_CHECK;
/* db_forget_statements - empty the cache. */
void db_forget_statements(struct skein_db *db);
/* db_end_chain - call this after the library's own COMMIT or ROLLBACK. With MySQL's completion_type
 * CHAIN they begin a new transaction, which nobody would commit. */
void db_end_chain(struct skein_db *db);
/* db_reset - end the query and every transaction. **Returns** whether the connection is usable. */
bool db_reset(struct skein_db *db);

#endif
