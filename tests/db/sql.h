/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_DB_SQL_H
#define TESTS_DB_SQL_H

#include "skein/db.h"
#include "tests/db/harness.h"

/* The conformance suite of skein/db.h. Every case runs on every database. */

extern enum skein_db_kind kind;
extern char url[512];
/* Whether `url` leads through PgBouncer in transaction mode, where no session state lasts. */
extern bool pooled;
/* Whether the server of the kind SKEIN_DB_MYSQL is Oracle's, and not MariaDB. */
extern bool is_oracle;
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
/* url_at - the URL of the server at @hosts, such as "127.0.0.1:5432". */
const char *url_at(const char *hosts);
/* login_at - like url_at, with another @login of the form user:password, and no sslmode. */
const char *login_at(const char *login, const char *hosts);
/* connect_to - waits until the server is up. */
struct skein_db *connect_to(const char *address);
/* connect_admin - as a superuser, to the server on @port. */
struct skein_db *connect_admin(unsigned port);
/* start_other_server - a second one, on @port. */
struct skein_child *start_other_server(unsigned port);
void run_sql(struct skein_db *db, const char *sql);
/* endless_count - how many endless statements the server is running. */
int64_t endless_count(struct skein_db *db);

void test_statements(void);
void test_streams(void);
void test_failures(void);
void test_pools(void);
void test_json(void);
void test_sharing(void);
void test_sharing_random(void);
void test_migrations(void);
void test_verdicts(void);
void test_failovers(void);
void test_sessions(void);
void test_servers(void);

#endif
