/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>

#include "db/sql/migrate.h"

#define TABLE "skein_migrations"
#define COLUMNS                                                                                \
    "(version BIGINT PRIMARY KEY, name VARCHAR(255) NOT NULL, checksum VARCHAR(40) NOT NULL, " \
    "applied_at BIGINT NOT NULL, finished INTEGER NOT NULL)"
/* Whether the connection has chosen its search path, instead of getting its role's. */
#define PATH_IS_CHOSEN \
    "(SELECT source IN ('client', 'session') FROM pg_settings WHERE name = 'search_path')"
/* The comment on a table that such a connection might otherwise not find again. */
#define CLAIM                                                                                \
    "CASE WHEN " PATH_IS_CHOSEN " THEN 'The migrations of the schema ' || current_schema() " \
    "ELSE 'The migrations of the role ' || current_user END"

/* Each query writes the script that restores today's settings. */
static const char *const settings_sql[] = {
    /* A setting that returns to its default is reset, so that pg_settings.source stays true. */
    [SKEIN_DB_POSTGRES] =
        "SELECT format('SELECT pg_catalog.set_config(''session_authorization'', %1$L, false) "
        "WHERE session_user <> %1$L; SELECT pg_catalog.set_config(''role'', %2$L, false) WHERE "
        "pg_catalog.current_setting(''role'') <> %2$L; SELECT pg_catalog.set_config(name, "
        "nullif(value, reset_val), false) FROM pg_catalog.pg_settings JOIN "
        "pg_catalog.json_each_text(%3$L) ON key = name WHERE setting <> value', session_user, "
        "current_setting('role'), json_object_agg(name, setting)) FROM pg_settings WHERE context "
        "IN ('user', 'superuser') AND name NOT IN ('transaction_isolation', "
        "'transaction_read_only', 'transaction_deferrable', 'temp_buffers')",
    [SKEIN_DB_MYSQL] =
        "SELECT CONCAT('SET character_set_client = ', @@character_set_client, "
        "', character_set_results = ', IFNULL(@@character_set_results, 'NULL'), "
        "', collation_connection = ', @@collation_connection, "
        "', sql_mode = ', QUOTE(@@sql_mode), ', time_zone = ', QUOTE(@@time_zone), "
        "', foreign_key_checks = ', @@foreign_key_checks + 0, "
        "', unique_checks = ', @@unique_checks + 0, ', autocommit = 1; UNLOCK TABLES; USE `', "
        "REPLACE(DATABASE(), '`', '``'), '`')",
    [SKEIN_DB_SQLITE] =
        "SELECT printf('PRAGMA foreign_keys = %d; PRAGMA legacy_alter_table = %d; "
        "PRAGMA ignore_check_constraints = %d', foreign_keys, legacy_alter_table, "
        "ignore_check_constraints) FROM pragma_foreign_keys, pragma_legacy_alter_table, "
        "pragma_ignore_check_constraints",
};

/*
 * The table belongs in the first schema of the search path, so that tenants which choose a path
 * each have their own. But a migration can change which schema is first, by creating one or by
 * altering the role or the database. So a table elsewhere counts if it has the claim, or if the
 * connection has not chosen its path and the table is ours and where a default path puts it.
 */
static const char postgres_find_sql[] =
    "SELECT format('%I." TABLE "', nspname) FROM pg_class c JOIN pg_namespace n ON n.oid = "
    "relnamespace WHERE relname = '" TABLE "' AND relpersistence <> 't' AND (nspname = "
    "current_schema() OR obj_description(c.oid, 'pg_class') = " CLAIM " OR (NOT " PATH_IS_CHOSEN
    " AND pg_has_role(relowner, 'USAGE') AND (nspname = ANY (current_schemas(false)) OR nspname "
    "IN ('public', current_user)))) ORDER BY array_position(current_schemas(false), nspname), "
    "nspname = 'public' LIMIT 1";

/* Writes the COMMENT that the table $1 needs, if any. $2: the first schema before the files. */
static const char postgres_claim_sql[] =
    "SELECT format('COMMENT ON TABLE %s IS %L', $1::text, " CLAIM ") FROM pg_class c JOIN "
    "pg_namespace n ON n.oid = relnamespace WHERE c.oid = $1::text::regclass AND "
    "pg_has_role(relowner, 'USAGE') AND CASE WHEN " PATH_IS_CHOSEN " THEN current_schema() <> "
    "$2::text ELSE nspname NOT IN ('public', current_user) END";

/* Sets *@out_text to a copy of the first value, or to NULL if there is none. */
static int
get_text(struct migrate_session *session, const char *sql, char **out_text)
{
    struct skein_db_row row;
    int rc = skein_db_get(session->db, sql, NULL, 0, &row, session->deadline_ns);
    *out_text = rc > 0 && row.values[0].data ? mem_strdup(row.values[0].data) : NULL;
    return rc < 0 ? rc : 0;
}

static int
find_table(struct migrate_session *session)
{
    struct skein_db *db = session->db;
    if (db->driver->kind != SKEIN_DB_POSTGRES) {
        session->table = mem_strdup(db->driver->kind == SKEIN_DB_SQLITE ? "main." TABLE : TABLE);
        return skein_db_script(db, "CREATE TABLE IF NOT EXISTS " TABLE COLUMNS,
                               session->deadline_ns);
    }
    int rc = get_text(session, "SELECT current_schema()", &session->schema);
    if (rc == 0)
        rc = get_text(session, postgres_find_sql, &session->table);
    if (rc < 0 || session->table)
        return rc;
    rc = skein_db_script(db, "CREATE TABLE " TABLE COLUMNS, session->deadline_ns);
    if (rc == 0)
        rc = get_text(session, postgres_find_sql, &session->table);
    if (rc == 0 && !session->table)
        return db_fail(db, -SKEIN_EINVALID, "search_path must begin with a permanent schema");
    return rc;
}

int
migrate_session_open(struct migrate_session *session)
{
    int rc = get_text(session, settings_sql[session->db->driver->kind], &session->settings);
    return rc < 0 ? rc : find_table(session);
}

int
migrate_session_restore(struct migrate_session *session)
{
    if (!session->settings)
        return 0;
    int rc = skein_db_script(session->db, session->settings, session->deadline_ns);
    return rc < 0 ? rc : migrate_settings_restore(session);
}

/* ---- SQLite's foreign keys ---- */

/* With foreign keys on, DROP TABLE first deletes the rows, which cascades. Other files keep them
 * on, because their DELETEs may rely on the cascades. */
static bool
needs_keys_off(struct skein_db *db, const char *text)
{
    for (; *text; text = db_text_end(db, text))
        if ((db_text_begins(db, text, "DROP") &&
             db_text_begins(db, db_text_next(db, text), "TABLE")) ||
            (db_text_begins(db, text, "PRAGMA") && db_text_has(db, text, "FOREIGN_KEYS") &&
             !db_text_has(db, text, "ON 1 TRUE YES")))
            return true;
    return false;
}

static int64_t
count_orphans(struct migrate_session *session)
{
    return skein_db_exec(session->db, "SELECT 1 FROM pragma_foreign_key_check", NULL, 0,
                         session->deadline_ns);
}

/* The pragma has no effect in a transaction, so a file cannot do this itself. */
int
migrate_session_prepare(struct migrate_session *session, const char *text)
{
    struct skein_db *db = session->db;
    struct skein_db_row row;
    session->defers_keys = false;
    int rc = migrate_settings_save(session, text);
    if (rc < 0 || db->driver->kind != SKEIN_DB_SQLITE || !needs_keys_off(db, text))
        return rc;
    rc = skein_db_get(db, "SELECT * FROM pragma_foreign_keys", NULL, 0, &row, session->deadline_ns);
    if (rc <= 0 || row.values[0].integer == 0)
        return rc < 0 ? rc : 0;
    session->defers_keys = true;
    /* Old faults are not the file's, and it may be the repair of a key that cannot be checked. */
    session->orphan_count = count_orphans(session);
    if (session->orphan_count == -SKEIN_EREFUSED)
        session->orphan_count = 0;
    if (session->orphan_count < 0)
        return (int)session->orphan_count;
    return skein_db_script(db, "PRAGMA foreign_keys = OFF", session->deadline_ns);
}

static int
check_keys(struct migrate_session *session)
{
    int64_t count = count_orphans(session);
    if (count <= session->orphan_count)
        return count < 0 ? (int)count : 0;
    return db_fail(session->db, -SKEIN_EREFUSED,
                   "it leaves %" PRId64 " rows whose foreign key has no parent; cascades are off "
                   "in a file that drops a table or turns foreign keys off, so delete or update "
                   "those rows in the file",
                   count - session->orphan_count);
}

/* ---- after a file ---- */

static int
claim_schema(struct migrate_session *session)
{
    struct skein_db_row row;
    const struct skein_db_value params[] = {skein_db_text(session->table),
                                            skein_db_text(session->schema)};
    int rc = skein_db_get(session->db, postgres_claim_sql, params, 2, &row, session->deadline_ns);
    if (rc <= 0)
        return rc;
    char *sql = mem_strdup(row.values[0].data);
    rc = skein_db_script(session->db, sql, session->deadline_ns);
    mem_free(sql);
    return rc;
}

int
migrate_session_settle(struct migrate_session *session)
{
    int rc = migrate_session_restore(session);
    if (rc == 0 && session->defers_keys)
        rc = check_keys(session);
    return rc == 0 && session->schema ? claim_schema(session) : rc;
}

void
migrate_session_deinit(struct migrate_session *session)
{
    for (size_t i = 0; i < session->mentioned_count; i++) {
        mem_free(session->mentioned[i].name);
        mem_free(session->mentioned[i].literal);
    }
    mem_free(session->mentioned);
    mem_free(session->table);
    mem_free(session->settings);
    mem_free(session->schema);
}
