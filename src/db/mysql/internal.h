/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_MYSQL_INTERNAL_H
#define DB_MYSQL_INTERNAL_H

#include <mysql.h>

#include "db/sql/driver.h"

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
};

struct mariadb {
    struct skein_db base;
    MYSQL *conn;
    bool tls;
    bool cancellable; /* false while connecting or closing, and for the sender of a KILL */
    /* The columns of the running statement. */
    MYSQL_BIND *binds;
    struct mariadb_column *columns;
    size_t column_count;
};

struct mariadb_statement {
    struct db_statement base;
    MYSQL_STMT *stmt;
    uint32_t *numbers; /* for each ? that the server sees, the index of its parameter */
    size_t mark_count;
};

static inline struct mariadb *
mariadb_of(struct skein_db *db)
{
    return BASE_CONTAINER_OF(db, struct mariadb, base);
}

/* connect.c */
int db_mysql_connect(struct skein_db *db);
int db_mysql_cancel(struct skein_db *db);
/* db_mysql_fail - record an error of the library or the server. */
int db_mysql_fail(struct mariadb *my, unsigned number, const char *state, const char *text);

/* placeholders.c */
/*
 * db_mysql_rewrite - replace each $N of the statement's text by ?, and set numbers, mark_count and
 * param_count. @escapes: whether a backslash escapes within strings.
 * **Returns** the new text, for mem_free; NULL if the text has both $N and ?.
 */
char *db_mysql_rewrite(struct mariadb_statement *statement, bool escapes);

/* values.c */
/* db_mysql_bind_params - **Returns** an array for mem_free, which borrows from @params. */
MYSQL_BIND *db_mysql_bind_params(const struct mariadb_statement *statement,
                                 const struct skein_db_value *params);
/* db_mysql_bind_columns - give the executed @stmt buffers for its rows. **Returns** success. */
bool db_mysql_bind_columns(struct mariadb *my, MYSQL_STMT *stmt) SKEIN_MUST_CHECK;
/* db_mysql_decode - put the fetched row into the connection's values. **Returns** success. */
bool db_mysql_decode(struct mariadb *my, MYSQL_STMT *stmt) SKEIN_MUST_CHECK;
void db_mysql_free_columns(struct mariadb *my);

#endif
