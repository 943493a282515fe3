/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resets a session for its next holder. The server's reset drops the prepared statements, skips
 * init_connect, and keeps the database and the role. So the driver repeats init_connect and its own
 * settings, and asks who and where the session is. After another answer than a new connection's,
 * the connection is replaced.
 */
#include <stdio.h>

#include "db/mysql/internal.h"

#define SQL_BYTES 384

/* The server runs no init_connect for an administrator. */
static const char init_connect_sql[] =
    "SELECT @@init_connect FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM "
    "information_schema.user_privileges WHERE privilege_type IN ('SUPER', 'CONNECTION ADMIN', "
    "'CONNECTION_ADMIN') AND BINARY REPLACE(grantee, '''', '') = BINARY CURRENT_USER())";

/* Appends each value with its NUL to the wire_writer @out. */
static void
take_values(void *out, MYSQL_ROW row, unsigned count)
{
    for (unsigned i = 0; i < count; i++)
        wire_put_raw(out, row[i] ? row[i] : "", (row[i] ? strlen(row[i]) : 0) + 1);
}

/* MySQL has had roles since version 8. The limit overrides the session's sql_select_limit. */
static const char *
login_sql(const struct mariadb *my)
{
    if (my->is_oracle && mysql_get_server_version(my->conn) < 80000)
        return "SELECT HEX(CURRENT_USER()), HEX(DATABASE()) LIMIT 1";
    return "SELECT HEX(CURRENT_USER()), HEX(DATABASE()), HEX(CURRENT_ROLE()) LIMIT 1";
}

/* In UTC, a TIMESTAMP means the same as a time that Skein sends. The names of an error can be found
 * only in its English message. Some servers fall back to their own character set and collation at
 * a reset. */
static void
format_settings(const struct mariadb *my, bool is_reset, char out_sql[SQL_BYTES])
{
    char names[SKEIN_DB_NAME_BYTES + 32] = "";
    if (is_reset)
        snprintf(names, sizeof(names), "NAMES utf8mb4%s%s, ", *my->collation ? " COLLATE " : "",
                 my->collation);
    snprintf(out_sql, SQL_BYTES, "SET %stime_zone = '+00:00', autocommit = 1%s%s%s", names,
             my->is_translated ? ", lc_messages = 'en_US'" : "", is_reset ? "; " : "",
             is_reset ? login_sql(my) : "");
}

int
db_mysql_set_up(struct mariadb *my)
{
    char sql[SQL_BYTES];
    format_settings(my, false, sql);
    return db_mysql_ask(my, sql, NULL, NULL);
}

/* If the server refuses a question, `clean_login` stays empty, and no session is used twice. */
int
db_mysql_note_session(struct skein_db *db, const char *setup_sql)
{
    struct mariadb *my = mariadb_of(db);
    if (my->clean_login.count > 0)
        return 0;
    my->init_connect.count = 0;
    int rc = my->has_init_connect
                 ? db_mysql_ask(my, init_connect_sql, take_values, &my->init_connect)
                 : 0;
    if (rc == 0)
        rc = db_mysql_ask(my, login_sql(my), take_values, &my->clean_login);
    return rc == -SKEIN_EREFUSED ? 0 : rc;
}

/* MariaDB takes a command before it has answered the previous one. Proxies, which call themselves
 * MySQL, may lose it. */
static bool
posts_settings(const struct mariadb *my)
{
    return !my->is_oracle && my->init_connect.count == 0;
}

enum db_session
db_mysql_begin_reset(struct skein_db *db)
{
    struct mariadb *my = mariadb_of(db);
    char sql[SQL_BYTES];
    format_settings(my, true, sql);
    /* The reset closes the statements on the server, so the library need not send anything. */
    my->conn->methods->invalidate_stmts(my->conn, "mysql_reset_connection()");
    db_forget_statements(db);
    my->locks_tables = false;
    if (my->clean_login.count == 0 || !db_mysql_post(my, COM_RESET_CONNECTION, "") ||
        (posts_settings(my) && !db_mysql_post(my, COM_QUERY, sql)))
        return DB_SESSION_SPENT;
    return DB_SESSION_RESETTING;
}

int
db_mysql_end_reset(struct skein_db *db)
{
    struct mariadb *my = mariadb_of(db);
    struct wire_writer login = {0};
    char sql[SQL_BYTES];
    format_settings(my, true, sql);
    int rc = db_mysql_collect(my, NULL, NULL);
    if (rc == 0 && my->init_connect.count > 1)
        rc = db_mysql_ask(my, (const char *)my->init_connect.data, NULL, NULL);
    if (rc == 0)
        rc = posts_settings(my) ? db_mysql_collect(my, take_values, &login)
                                : db_mysql_ask(my, sql, take_values, &login);
    bool is_same = rc == 0 && login.count == my->clean_login.count &&
                   memcmp(login.data, my->clean_login.data, login.count) == 0;
    wire_writer_deinit(&login);
    return is_same ? 1 : -SKEIN_ECLOSED;
}
