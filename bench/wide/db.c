/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein/db.h beside each database's own library, which prepares the statement once and converts the
 * same values. The words are a URL, a statement and, for a read, perhaps its second parameter. The
 * first is a random number below 100,000. SIZE is the number of rows that are read or written.
 */
#include <libpq-fe.h>
#include <mysql.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/wide/turns.h"
#include "skein/db.h"
#include "skein/fiber.h"

#define URL wide_words[0]
#define SQL wide_words[1]
#define SECOND wide_words[2]
#define COLUMN_COUNT 3
#define VALUE_BYTES_MAX (16 << 20)

static const char title[] = "the title of an article";

static int64_t
random_id(void)
{
    return random() % 100000;
}

static double
price_of(size_t id)
{
    return (double)id / 100;
}

static struct skein_db *
open_ours(void)
{
    struct skein_db *db;
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_db_open_why(&db, URL, NULL, why, SKEIN_NEVER) < 0)
        wide_fail(why, 0);
    return db;
}

static void
ours_script(void)
{
    struct skein_db *db = open_ours();
    if (skein_db_script(db, SQL, SKEIN_NEVER) < 0)
        wide_fail(skein_db_last_error(db)->text, 0);
    skein_db_close(db);
}

static void
ours_read(void)
{
    struct skein_db *db = open_ours();
    while (wide_next(wide_size)) {
        struct skein_db_value values[] = {skein_db_int(random_id()),
                                          skein_db_text(SECOND ? SECOND : "")};
        struct skein_db_row row;
        size_t count = 0;
        if (wide_size == 1) {
            count = wide_check(skein_db_get(db, SQL, values, SECOND ? 2 : 1, &row, SKEIN_NEVER));
        } else {
            wide_check(skein_db_query(db, SQL, values, 1, SKEIN_NEVER));
            while (wide_check(skein_db_next(db, &row, SKEIN_NEVER)) > 0)
                count++;
        }
        wide_require(count == wide_size);
    }
}

static void
fill_row(struct skein_db_value row[COLUMN_COUNT], size_t id)
{
    row[0] = skein_db_int((int64_t)id);
    row[1] = skein_db_text(title);
    row[2] = skein_db_real(price_of(id));
}

static void
ours_insert(void)
{
    struct skein_db *db = open_ours();
    struct skein_db_value row[COLUMN_COUNT];
    while (wide_next(wide_size)) {
        wide_check(skein_db_begin(db, 0, SKEIN_NEVER));
        for (size_t i = 0; i < wide_size; i++) {
            fill_row(row, i);
            wide_check(skein_db_exec(db, SQL, row, COLUMN_COUNT, SKEIN_NEVER));
        }
        wide_check(skein_db_commit(db, SKEIN_NEVER));
    }
}

static void
ours_batch(void)
{
    struct skein_db *db = open_ours();
    struct skein_db_step *steps = calloc(wide_size, sizeof *steps);
    struct skein_db_value(*rows)[COLUMN_COUNT] = calloc(wide_size, sizeof *rows);
    while (wide_next(wide_size)) {
        for (size_t i = 0; i < wide_size; i++) {
            fill_row(rows[i], i);
            steps[i] = (struct skein_db_step){SQL, rows[i], COLUMN_COUNT};
        }
        wide_check(skein_db_batch(db, steps, wide_size, NULL, NULL, SKEIN_NEVER));
    }
}

/* It syncs as Skein does. The file remembers its journal mode. */
static sqlite3_stmt *
prepare_sqlite(void)
{
    sqlite3 *db;
    sqlite3_stmt *statement;
    int flags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOMUTEX;
    wide_require(sqlite3_open_v2(strchr(URL, ':') + 1, &db, flags, NULL) == SQLITE_OK);
    wide_require(sqlite3_exec(db, "PRAGMA synchronous = FULL", NULL, NULL, NULL) == SQLITE_OK);
    wide_require(sqlite3_prepare_v2(db, SQL, -1, &statement, NULL) == SQLITE_OK);
    return statement;
}

static void
sqlite_read(void)
{
    sqlite3_stmt *statement = prepare_sqlite();
    int column_count = sqlite3_column_count(statement);
    while (wide_next(wide_size)) {
        size_t count = 0;
        sqlite3_bind_int64(statement, 1, random_id());
        for (; sqlite3_step(statement) == SQLITE_ROW; count++) {
            if (column_count == 1) {
                wide_sink = (size_t)sqlite3_column_blob(statement, 0);
                continue;
            }
            wide_sink = (size_t)sqlite3_column_int64(statement, 0);
            wide_sink = (size_t)sqlite3_column_text(statement, 1);
            wide_sink = (size_t)sqlite3_column_double(statement, 2);
        }
        wide_require(sqlite3_reset(statement) == SQLITE_OK && count == wide_size);
    }
}

static void
sqlite_write(void)
{
    sqlite3_stmt *statement = prepare_sqlite();
    sqlite3 *db = sqlite3_db_handle(statement);
    while (wide_next(wide_size)) {
        wide_require(sqlite3_exec(db, "BEGIN IMMEDIATE", NULL, NULL, NULL) == SQLITE_OK);
        for (size_t i = 0; i < wide_size; i++) {
            sqlite3_bind_int64(statement, 1, (int64_t)i);
            sqlite3_bind_text(statement, 2, title, sizeof title - 1, SQLITE_STATIC);
            sqlite3_bind_double(statement, 3, price_of(i));
            wide_require(sqlite3_step(statement) == SQLITE_DONE);
            sqlite3_reset(statement);
        }
        wide_require(sqlite3_exec(db, "COMMIT", NULL, NULL, NULL) == SQLITE_OK);
    }
}

static PGconn *
prepare_postgres(void)
{
    PGconn *db = PQconnectdb(URL);
    wide_require(PQresultStatus(PQprepare(db, "", SQL, 0, NULL)) == PGRES_COMMAND_OK);
    return db;
}

/* A single column is a blob, and comes in the binary format. */
static void
postgres_read(void)
{
    PGconn *db = prepare_postgres();
    int is_binary = PQnfields(PQdescribePrepared(db, "")) == 1;
    char id[24];
    const char *values[] = {id, SECOND};
    while (wide_next(wide_size)) {
        snprintf(id, sizeof id, "%d", (int)random_id());
        PGresult *result = PQexecPrepared(db, "", SECOND ? 2 : 1, values, NULL, NULL, is_binary);
        wide_require(PQntuples(result) == (int)wide_size);
        for (int row = 0; !is_binary && row < (int)wide_size; row++) {
            wide_sink = strtoul(PQgetvalue(result, row, 0), NULL, 10);
            wide_sink = (size_t)PQgetlength(result, row, 1);
            wide_sink = (size_t)strtod(PQgetvalue(result, row, 2), NULL);
        }
        PQclear(result);
    }
}

static void
postgres_write(void)
{
    PGconn *db = prepare_postgres();
    char id[24], price[32];
    const char *values[] = {id, title, price};
    wide_require(PQenterPipelineMode(db));
    while (wide_next(wide_size)) {
        for (size_t i = 0; i < wide_size; i++) {
            snprintf(id, sizeof id, "%zu", i);
            snprintf(price, sizeof price, "%.17g", price_of(i));
            wide_require(PQsendQueryPrepared(db, "", COLUMN_COUNT, values, NULL, NULL, 0));
        }
        wide_require(PQpipelineSync(db));
        for (size_t i = 0; i < wide_size; i++) {
            PGresult *result = PQgetResult(db);
            wide_require(PQresultStatus(result) == PGRES_COMMAND_OK && !PQgetResult(db));
            PQclear(result);
        }
        PQclear(PQgetResult(db)); /* the sync */
    }
}

/* The account is that of tests/db/server. */
static MYSQL_STMT *
prepare_mariadb(void)
{
    MYSQL *db = mysql_init(NULL);
    unsigned port = (unsigned)strtoul(strrchr(URL, ':') + 1, NULL, 10);
    wide_require(mysql_real_connect(db, "127.0.0.1", "app", "p@ss/word", "app", port, NULL, 0));
    MYSQL_STMT *statement = mysql_stmt_init(db);
    wide_require(mysql_stmt_prepare(statement, SQL, strlen(SQL)) == 0);
    return statement;
}

static void
mariadb_read(void)
{
    MYSQL_STMT *statement = prepare_mariadb();
    int64_t id;
    double price;
    MYSQL_BIND columns[] = {{.buffer_type = MYSQL_TYPE_LONGLONG, .buffer = &id},
                            {.buffer_type = MYSQL_TYPE_BLOB,
                             .buffer = malloc(VALUE_BYTES_MAX),
                             .buffer_length = VALUE_BYTES_MAX},
                            {.buffer_type = MYSQL_TYPE_DOUBLE, .buffer = &price}};
    MYSQL_BIND *results = mysql_stmt_field_count(statement) == 1 ? &columns[1] : columns;
    while (wide_next(wide_size)) {
        size_t count = 0;
        id = random_id();
        wide_require(!mysql_stmt_bind_param(statement, columns) && !mysql_stmt_execute(statement));
        wide_require(!mysql_stmt_bind_result(statement, results));
        while (mysql_stmt_fetch(statement) == 0)
            count++;
        wide_require(count == wide_size);
    }
}

/* Each row is a statement of its own, because an execution with arrays gives all rows one time. */
static void
mariadb_write(void)
{
    MYSQL_STMT *statement = prepare_mariadb();
    int64_t id;
    double price;
    MYSQL_BIND columns[] = {{.buffer_type = MYSQL_TYPE_LONGLONG, .buffer = &id},
                            {.buffer_type = MYSQL_TYPE_STRING,
                             .buffer = (void *)title,
                             .buffer_length = sizeof title - 1},
                            {.buffer_type = MYSQL_TYPE_DOUBLE, .buffer = &price}};
    wide_require(!mysql_stmt_bind_param(statement, columns));
    while (wide_next(wide_size)) {
        wide_require(!mysql_query(statement->mysql, "START TRANSACTION"));
        for (size_t i = 0; i < wide_size; i++) {
            id = (int64_t)i;
            price = price_of(i);
            wide_require(!mysql_stmt_execute(statement));
        }
        wide_require(!mysql_query(statement->mysql, "COMMIT"));
    }
}

const struct wide_case wide_cases[] = {
    {"script", ours_script, NULL, 1},
    {"sqlite-read", ours_read, sqlite_read, 1},
    {"sqlite-insert", ours_insert, sqlite_write, 1},
    {"sqlite-batch", ours_batch, sqlite_write, 1},
    {"postgres-read", ours_read, postgres_read, 1},
    {"postgres-batch", ours_batch, postgres_write, 1},
    {"mysql-read", ours_read, mariadb_read, 1},
    {"mysql-batch", ours_batch, mariadb_write, 1},
    {NULL},
};
