/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_MYSQL_INTERNAL_H
#define DB_MYSQL_INTERNAL_H

#include <mysql.h>

#include "db/sql/driver.h"
#include "db/url.h"

struct mariadb_column {
    enum skein_db_type type;
    union {
        int64_t integer;
        double real;
    } number;
    char *buffer;
    unsigned long capacity, bytes;
    my_bool is_null;
    bool is_unsigned;
    /*
     * is_bits: the column has the type BIT. is_computed: its value comes from an expression instead
     * of a table.
     */
    bool is_bits, is_computed;
    unsigned long bit_count; /* on Oracle's MySQL, the width of a BIT; otherwise 0 */
};

#define MARIADB_IDENTITY_BYTES 400

struct mariadb {
    struct skein_db base;
    MYSQL *conn;
    bool tls;                 /* in use; while connecting, it may come to be */
    bool requires_tls;        /* otherwise the server may decline it */
    bool verifies_by_default; /* the host is beyond loopback, and the URL has no sslmode */
    bool is_oracle;           /* the server is Oracle's MySQL */
    /* The server runs init_connect for each login, and not for a reset. */
    bool has_init_connect;
    bool is_translated; /* its messages are not in English by default */
    bool locks_tables;  /* a LOCK TABLES may be in force */
    /* See reset.c. Both are empty unless a pool resets the session. */
    struct wire_writer clean_login;  /* the user, the role and the database */
    struct wire_writer init_connect; /* with its NUL; empty if the server runs none for this user */
    /* The driver has begun a transaction around the running statement. */
    bool is_wrapped;
    /*
     * Whether the running statement can be cancelled. It is false while connecting or closing, and
     * on a connection that was opened to send a KILL.
     */
    bool cancellable;
    size_t host_index; /* the host's position in the URL */
    bool kills;        /* this connection sends a KILL, and so tries only the host at host_index */
    /*
     * Identifies the server process, and changes when the server restarts. It is "" if the server
     * did not provide that information.
     */
    char identity[MARIADB_IDENTITY_BYTES];
    int64_t packet_bytes_max; /* the session's max_allowed_packet; 0: unknown */
    const char *refusal;      /* why our own check refused the server's certificate; static */
    bool in_script;           /* the server is running a text that may hold several statements */
    const struct db_statement *write; /* the latest statement, unless it only reads; or NULL */
    /* The columns of the running statement. */
    MYSQL_BIND *binds;
    struct mariadb_column *columns;
    size_t column_count;
    char collation[SKEIN_DB_NAME_BYTES]; /* of the connection at its login, or "" */
};

struct mariadb_statement {
    struct db_statement base;
    MYSQL_STMT *stmt;
    bool is_text;      /* the server cannot prepare it, so each run sends the text */
    uint8_t *shapes;   /* on Oracle's MySQL, those of the parameters so far (shapes.c); or NULL */
    uint32_t *numbers; /* for each ? that the server sees, the index of its parameter */
    size_t placeholder_count;
};

static inline struct mariadb *
mariadb_of(struct skein_db *db)
{
    return BASE_CONTAINER_OF(db, struct mariadb, base);
}

/* error_names.c */
/*
 * db_mysql_set_names - extract the table, column and constraint names from the server's message
 * @text, and store them in @error.
 */
void db_mysql_set_names(struct skein_db_error *error, bool is_oracle, unsigned number,
                        const char *text);

/* connect.c */
int db_mysql_connect(struct skein_db *db);
/* db_mysql_fail - record an error of the library or the server. */
int db_mysql_fail(struct mariadb *my, unsigned number, const char *state, const char *text);

/* tls.c */
/* db_mysql_set_tls - apply the URL's TLS parameters to a connection to @host, which may be NULL. */
int db_mysql_set_tls(struct mariadb *my, const struct db_url *url,
                     const char *host) SKEIN_MUST_CHECK;
/* db_mysql_clear_tls_errors - call this before the library uses TLS on the current thread. */
void db_mysql_clear_tls_errors(void);

/* reset.c */
/* db_mysql_set_up - give a new session the settings that the driver relies on. */
int db_mysql_set_up(struct mariadb *my) SKEIN_MUST_CHECK;
int db_mysql_note_session(struct skein_db *db, const char *setup_sql);
enum db_session db_mysql_begin_reset(struct skein_db *db);
int db_mysql_end_reset(struct skein_db *db);

/* shapes.c */
/* db_mysql_note_shapes - record the shapes of @params. **Returns** whether the server may have
 * retyped a parameter for an earlier call, so that @statement must be prepared again. */
bool db_mysql_note_shapes(struct mariadb_statement *statement, const struct skein_db_value *params);

/* driver.c */
typedef void db_mysql_row_fn(void *arg, MYSQL_ROW row, unsigned count);
/* db_mysql_ask - send @sql as text, and pass the rows to @on_row, which may be NULL. */
int db_mysql_ask(struct mariadb *my, const char *sql, db_mysql_row_fn *on_row,
                 void *arg) SKEIN_MUST_CHECK;
/* db_mysql_post - send a short command while the server has nothing else to read, without waiting
 * for the reply. **Returns** success. */
bool db_mysql_post(struct mariadb *my, enum enum_server_command command,
                   const char *text) SKEIN_MUST_CHECK;
/* db_mysql_collect - read the reply to the oldest posted command, like db_mysql_ask. */
int db_mysql_collect(struct mariadb *my, db_mysql_row_fn *on_row, void *arg) SKEIN_MUST_CHECK;
/* db_mysql_disconnect - close the library's connection, if there is one. */
void db_mysql_disconnect(struct mariadb *my);

/* server.c */
/* db_mysql_identify - set `identity` and `packet_bytes_max`, and learn if writes are refused. */
int db_mysql_identify(struct mariadb *my, bool *out_read_only) SKEIN_MUST_CHECK;
int db_mysql_cancel(struct skein_db *db);
bool db_mysql_commits_wait(struct skein_db *db);
bool db_mysql_keeps_changes(struct skein_db *db);
bool db_mysql_refresh_status(struct skein_db *db);

/* delimiter.c */
struct mariadb_parts {
    const char *rest;       /* the part of the script that was not yet returned */
    const char *delimiter;  /* points into the script */
    size_t delimiter_bytes; /* 0 means that the delimiter is a semicolon */
};
/*
 * db_mysql_next_part - **Returns** the next part of the script to send to the server, or NULL at
 * the end. The caller frees it with mem_free.
 */
char *db_mysql_next_part(struct skein_db *db, struct mariadb_parts *parts);

/* placeholders.c */
/*
 * db_mysql_rewrite - replace each $N of the statement's text by ?, and set numbers,
 * placeholder_count and param_count.
 * **Returns** the new text, for mem_free; NULL if the text has both $N and ?.
 */
char *db_mysql_rewrite(struct skein_db *db, struct mariadb_statement *statement);

/* values.c */
/* db_mysql_bind_params - point the statement's bindings into @params. **Returns** further memory
 * that they need, for mem_free after the execution; or NULL. */
void *db_mysql_bind_params(const struct mariadb_statement *statement,
                           const struct skein_db_value *params);
/* db_mysql_execute_bytes - the size of the packet that executes @statement with @params. */
size_t db_mysql_execute_bytes(const struct mariadb_statement *statement,
                              const struct skein_db_value *params);
/* db_mysql_bind_columns - give the executed @stmt buffers for its rows. **Returns** success. */
bool db_mysql_bind_columns(struct mariadb *my, MYSQL_STMT *stmt) SKEIN_MUST_CHECK;
/* db_mysql_decode - put the fetched row into the connection's values. **Returns** success. */
bool db_mysql_decode(struct mariadb *my, MYSQL_STMT *stmt) SKEIN_MUST_CHECK;
void db_mysql_free_columns(struct mariadb *my);

#endif
