/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_DB_SQL_H
#define TESTS_DB_SQL_H

#include "skein/db.h"
#include "tests/db/harness.h"

/* The conformance suite of skein/db.h. Every case runs on every database. */

extern enum skein_db_kind kind;
extern char url[512];
/* A statement that runs until it is cancelled. */
extern const char *endless_sql;

/* A list of values as two arguments. */
#define PARAMS(...)                         \
    (struct skein_db_value[]){__VA_ARGS__}, \
        sizeof((struct skein_db_value[]){__VA_ARGS__}) / sizeof(struct skein_db_value)

struct skein_db *connect_db(void);
void disconnect_db(struct skein_db *db);
/* number - the integer that @sql selects. */
int64_t number(struct skein_db *db, const char *sql);
/* fresh_table - connect, and make t (id, n) empty. */
struct skein_db *fresh_table(void);
int64_t insert(struct skein_db *db, int64_t id);
/* restart_server - crash the server, and wait until it is back. */
void restart_server(void);
pid_t server_pid(void);
/* endless_count - how many endless statements the server is running. */
int64_t endless_count(struct skein_db *db);

void test_statements(void);
void test_failures(void);
void test_pools(void);
void test_migrations(void);

#endif
