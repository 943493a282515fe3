/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The settings that a migration's text mentions: PostgreSQL's custom settings such as app.tenant,
 * which pg_settings does not list, MySQL's session variables, and SQLite's pragmas. The raw text is
 * searched, because a procedure's body or a versioned comment may set them too. A name that turns
 * out to be something else keeps its value, and so is never written.
 */
#include <ctype.h>
#include <stdio.h>
#include <strings.h>

#include "db/number.h"
#include "db/sql/migrate.h"

#define NAME_BYTES 128
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_"

enum { MYSQL_WRONG_SCOPE = 1238 };

/* Sets *@out_literal to the value of the setting @name, for mem_free, or to NULL if it has none. */
static int
read_setting(struct migrate_session *session, const char *name, char **out_literal)
{
    struct skein_db *db = session->db;
    struct skein_db_row row;
    char sql[4 * NAME_BYTES + 64], digits[DB_NUMBER_BYTES];
    if (db->driver->kind == SKEIN_DB_POSTGRES)
        snprintf(
            sql, sizeof(sql),
            "SELECT pg_catalog.quote_literal(coalesce(pg_catalog.current_setting('%s', true), ''))",
            name);
    else if (db->driver->kind == SKEIN_DB_MYSQL)
        snprintf(sql, sizeof(sql),
                 "SELECT IF(CONCAT(@@SESSION.%s) REGEXP '^[0-9.]+$', CONCAT(@@SESSION.%s), "
                 "QUOTE(@@SESSION.%s))",
                 name, name, name);
    else
        snprintf(sql, sizeof(sql), "PRAGMA %s", name);
    *out_literal = NULL;
    int rc = skein_db_get(db, sql, NULL, 0, &row, session->deadline_ns);
    if (rc <= 0)
        return rc < 0 && db->error.server_code != MYSQL_WRONG_SCOPE ? rc : 0;
    db_format_int(digits, row.values[0].integer);
    if (row.values[0].type != SKEIN_DB_NULL)
        *out_literal = mem_strdup(row.values[0].type == SKEIN_DB_INT ? digits : row.values[0].data);
    return 0;
}

static int
write_setting(struct migrate_session *session, const struct migrate_setting *setting)
{
    enum skein_db_kind kind = session->db->driver->kind;
    size_t bytes = strlen(setting->name) + strlen(setting->literal) + 64;
    char *sql = mem_alloc(bytes);
    if (kind == SKEIN_DB_POSTGRES)
        snprintf(sql, bytes, "SELECT pg_catalog.set_config('%s', %s, false)", setting->name,
                 setting->literal);
    else
        snprintf(sql, bytes, "%s %s = %s", kind == SKEIN_DB_MYSQL ? "SET SESSION" : "PRAGMA",
                 setting->name, setting->literal);
    int rc = skein_db_script(session->db, sql, session->deadline_ns);
    mem_free(sql);
    return rc;
}

static void
add_name(struct migrate_session *session, const char *name, size_t bytes)
{
    for (size_t i = 0; i < session->mentioned_count; i++)
        if (strlen(session->mentioned[i].name) == bytes &&
            strncasecmp(session->mentioned[i].name, name, bytes) == 0)
            return;
    if (bytes >= NAME_BYTES)
        return;
    mem_grow(&session->mentioned, &session->mentioned_capacity, session->mentioned_count,
             sizeof(session->mentioned[0]));
    char *copy = memcpy(mem_zalloc(bytes + 1), name, bytes);
    session->mentioned[session->mentioned_count++] = (struct migrate_setting){copy, NULL};
}

/* **Returns** the first word at or after @at, or the end of the text. */
static const char *
find_word(const char *at)
{
    while (*at && !isalnum((unsigned char)*at) && *at != '_')
        at++;
    return at;
}

/* Adds the names with a dot that follow SET or set_config. */
static void
add_custom_settings(struct migrate_session *session, const char *text)
{
    bool follows_set = false;
    for (size_t bytes; *(text = find_word(text)); text += bytes ? bytes : 1) {
        bytes = strspn(text, NAME_CHARACTERS ".");
        if (follows_set && memchr(text, '.', bytes))
            add_name(session, text, bytes);
        follows_set = db_text_is_among(text, "SET RESET SET_CONFIG") ||
                      (follows_set && db_text_is_among(text, "SESSION LOCAL"));
    }
}

/* Adds the words of @text that are among @names and are assigned a value. */
static void
add_assigned(struct migrate_session *session, const char *text, const char *names)
{
    for (size_t bytes; *(text = find_word(text)); text += bytes ? bytes : 1) {
        bytes = strspn(text, NAME_CHARACTERS);
        char after = text[bytes + strspn(text + bytes, "` \t\r\n")];
        if ((after == '=' || after == ':' || after == '(') && db_text_is_among(text, names))
            add_name(session, text, bytes);
    }
}

static int
add_mysql_variables(struct migrate_session *session, const char *text)
{
    /* These change by themselves, or migrate_session_restore covers them. */
    static const char left_out[] = "TIMESTAMP IDENTITY INSERT_ID LAST_INSERT_ID LAST_GTID "
                                   "IN_TRANSACTION WARNING_COUNT ERROR_COUNT AUTOCOMMIT";
    struct wire_writer names = {0};
    struct skein_db_row row;
    int rc = skein_db_query(session->db, "SHOW SESSION VARIABLES", NULL, 0, session->deadline_ns);
    while (rc >= 0 && (rc = skein_db_next(session->db, &row, session->deadline_ns)) > 0) {
        if (!row.values[0].data || db_text_is_among(row.values[0].data, left_out))
            continue;
        wire_put_raw(&names, row.values[0].data, row.values[0].bytes);
        wire_put_u8(&names, ' ');
    }
    wire_put_u8(&names, 0);
    if (rc == 0)
        add_assigned(session, text, (const char *)names.data);
    wire_writer_deinit(&names);
    return rc;
}

int
migrate_settings_save(struct migrate_session *session, const char *text)
{
    static const char pragmas[] =
        "AUTOMATIC_INDEX CACHE_SIZE CACHE_SPILL CELL_SIZE_CHECK FULLFSYNC LOCKING_MODE MMAP_SIZE "
        "QUERY_ONLY RECURSIVE_TRIGGERS REVERSE_UNORDERED_SELECTS SECURE_DELETE SYNCHRONOUS "
        "TEMP_STORE TRUSTED_SCHEMA WAL_AUTOCHECKPOINT WRITABLE_SCHEMA";
    enum skein_db_kind kind = session->db->driver->kind;
    size_t first = session->mentioned_count;
    int rc = 0;
    if (kind == SKEIN_DB_POSTGRES)
        add_custom_settings(session, text);
    else if (kind == SKEIN_DB_MYSQL)
        rc = add_mysql_variables(session, text);
    else
        add_assigned(session, text, pragmas);
    for (size_t i = first; rc == 0 && i < session->mentioned_count; i++)
        rc = read_setting(session, session->mentioned[i].name, &session->mentioned[i].literal);
    return rc;
}

int
migrate_settings_restore(struct migrate_session *session)
{
    struct skein_db *db = session->db;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < session->mentioned_count; i++) {
        const struct migrate_setting *setting = &session->mentioned[i];
        char *now = NULL;
        rc = setting->literal ? read_setting(session, setting->name, &now) : 0;
        if (now && setting->literal && strcmp(now, setting->literal) != 0)
            rc = write_setting(session, setting);
        mem_free(now);
        /* Such as sql_log_bin. Only PostgreSQL's transaction would have failed with the call. */
        if (rc == -SKEIN_EREFUSED && db->driver->kind != SKEIN_DB_POSTGRES &&
            db->driver->in_transaction(db))
            rc = 0;
    }
    return rc;
}
