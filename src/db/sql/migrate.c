/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Migrations. A file's record is inserted with finished = 0 before its statements, and set to 1
 * after them, all in one transaction. Where the statements commit by themselves (DDL on MySQL, or
 * "-- no transaction"), a failure leaves the unfinished record, which stops later runs.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/sha1.h"
#include "core/owner.h"
#include "db/number.h"
#include "db/sql/driver.h"
#include "skein/file.h"
#include "skein/memory.h"
#include "skein/shard.h"

#define FILE_BYTES_MAX ((size_t)64 << 20)
#define LOCK_POLL_NS UINT64_C(50000000)
#define NO_TRANSACTION "-- no transaction"

struct migration {
    int64_t version;
    const char *name;
    void *text;
    char checksum[2 * SHA1_BYTES + 1];
    bool applied;
};

struct run {
    struct skein_db *db;
    const char *directory;
    uint64_t deadline_ns;
    struct skein_names names;
    struct migration *list;
    size_t count;
};

/* The locks are polled: on PostgreSQL, a session that waits for one holds a snapshot, and CREATE
 * INDEX CONCURRENTLY in the holder would wait for that. SQLite's write transaction is its lock. */
static const struct {
    const char *lock, *unlock, *begin;
} dialects[] = {
    [SKEIN_DB_POSTGRES] = {"SELECT pg_try_advisory_lock(495756011886)",
                           "SELECT pg_advisory_unlock(495756011886)", "BEGIN"},
    [SKEIN_DB_MYSQL] = {"SELECT GET_LOCK(CONCAT('skein_migrations.', MD5(DATABASE())), 0)",
                        "SELECT RELEASE_LOCK(CONCAT('skein_migrations.', MD5(DATABASE())))",
                        "BEGIN"},
    [SKEIN_DB_SQLITE] = {NULL, NULL, "BEGIN IMMEDIATE"},
};

/* ---- the files ---- */

/* A byte order mark, CRLF and white space at the end depend on the editor or the checkout, so they
 * do not count. */
static void
normalize(char *text)
{
    char *to = text;
    for (const char *c = text + (strncmp(text, "\xef\xbb\xbf", 3) == 0 ? 3 : 0); *c; c++)
        if (c[0] != '\r' || c[1] != '\n')
            *to++ = *c;
    while (to > text && strchr(" \t\r\n", to[-1]))
        to--;
    *to = 0;
}

static int
load(struct run *run, struct migration *file)
{
    size_t digits = strspn(file->name, "0123456789");
    if (!db_parse_int(file->name, digits, &file->version) || !strchr("_-.", file->name[digits]))
        return db_fail(run->db, -SKEIN_EINVALID, "%s/%s: name a migration like 001_users.sql",
                       run->directory, file->name);
    size_t bytes = strlen(run->directory) + strlen(file->name) + 2;
    char *path = mem_alloc(bytes);
    snprintf(path, bytes, "%s/%s", run->directory, file->name);
    int rc = skein_file_load(path, FILE_BYTES_MAX, &file->text, &bytes);
    if (rc < 0)
        db_fail(run->db, rc, "%s: %s", path,
                rc == -SKEIN_ETOOBIG ? "larger than 64 MiB" : skein_error_text(rc));
    else if (strlen(file->text) != bytes)
        rc = db_fail(run->db, -SKEIN_EINVALID, "%s has NUL bytes; save it as UTF-8, not UTF-16",
                     path);
    mem_free(path);
    if (rc < 0)
        return rc;
    uint8_t digest[SHA1_BYTES];
    normalize(file->text);
    sha1(file->text, strlen(file->text), digest);
    for (size_t i = 0; i < SHA1_BYTES; i++)
        snprintf(file->checksum + 2 * i, 3, "%02x", digest[i]);
    return 0;
}

static int
by_version(const void *a, const void *b)
{
    const struct migration *x = a, *y = b;
    return (x->version > y->version) - (x->version < y->version);
}

static int
load_all(struct run *run)
{
    int rc = skein_file_list(run->directory, &run->names);
    if (rc < 0)
        return db_fail(run->db, rc, "%s: %s", run->directory, skein_error_text(rc));
    run->list = mem_zalloc(run->names.count * sizeof(run->list[0]));
    for (size_t i = 0; i < run->names.count; i++) {
        const char *name = run->names.names[i], *suffix = strrchr(name, '.');
        if (name[0] == '.' || !suffix || strcasecmp(suffix, ".sql") != 0)
            continue;
        run->list[run->count].name = name;
        rc = load(run, &run->list[run->count++]);
        if (rc < 0)
            return rc;
    }
    qsort(run->list, run->count, sizeof(run->list[0]), by_version);
    for (size_t i = 1; i < run->count; i++)
        if (run->list[i].version == run->list[i - 1].version)
            return db_fail(run->db, -SKEIN_EINVALID, "%s and %s have the same number",
                           run->list[i - 1].name, run->list[i].name);
    return 0;
}

/* ---- the records ---- */

/* A record beyond the last file is fine: during a rolling upgrade, older programs still start. */
static int
check_record(struct run *run, const struct skein_db_value *record, struct skein_db_error *error)
{
    struct migration key = {.version = record[0].integer};
    const char *name = record[1].data ? record[1].data : "";
    struct migration *file = bsearch(&key, run->list, run->count, sizeof(key), by_version);
    if (!record[3].integer)
        return db_error_set(error, -SKEIN_ECORRUPT,
                            "%s was left half done; undo it by hand and delete version %" PRId64
                            " from skein_migrations, or complete it and set finished to 1",
                            name, key.version);
    if (!file && run->count > 0 && key.version < run->list[run->count - 1].version)
        return db_error_set(error, -SKEIN_ECORRUPT, "%s was applied, but is not in %s", name,
                            run->directory);
    if (file && (!record[2].data || strcmp(file->checksum, record[2].data) != 0))
        return db_error_set(error, -SKEIN_ECORRUPT,
                            "%s has changed since it was applied; restore it, and put the change "
                            "in a new file",
                            file->name);
    if (file)
        file->applied = true;
    return 0;
}

/* Checks all records, and finds the first file to apply, or NULL. */
static int
find_next(struct run *run, struct migration **out_file)
{
    struct skein_db *db = run->db;
    struct skein_db_error error = {0};
    struct skein_db_row row;
    int64_t newest = -1;
    int rc = skein_db_query(
        db, "SELECT version, name, checksum, finished FROM skein_migrations ORDER BY version", NULL,
        0, run->deadline_ns);
    while (rc >= 0 && (rc = skein_db_next(db, &row, run->deadline_ns)) > 0) {
        newest = row.values[0].integer;
        if (!error.code)
            check_record(run, row.values, &error);
    }
    if (rc < 0)
        return rc;
    if (error.code)
        return db_fail(db, error.code, "%s", error.text);
    size_t i = 0;
    while (i < run->count && run->list[i].applied)
        i++;
    if (i < run->count && run->list[i].version < newest)
        return db_fail(db, -SKEIN_EINVALID,
                       "%s is new, but version %" PRId64 " is already applied; renumber it",
                       run->list[i].name, newest);
    *out_file = i < run->count ? &run->list[i] : NULL;
    return 0;
}

static int
apply(struct run *run, const struct migration *file)
{
    struct skein_db *db = run->db;
    const char *text = file->text;
    size_t first_line = strcspn(text, "\n");
    bool bare = first_line >= strlen(NO_TRANSACTION) &&
                strncasecmp(text, NO_TRANSACTION, strlen(NO_TRANSACTION)) == 0;
    const struct skein_db_value record[] = {skein_db_int(file->version), skein_db_text(file->name),
                                            skein_db_text(file->checksum),
                                            skein_db_int((int64_t)(skein_wall_ns() / 1000000000))};
    int64_t rc = skein_db_exec(db, "INSERT INTO skein_migrations VALUES ($1, $2, $3, $4, 0)",
                               record, 4, run->deadline_ns);
    if (rc >= 0 && bare)
        rc = skein_db_script(db, "COMMIT", run->deadline_ns);
    if (rc >= 0 && *text)
        rc = skein_db_script(db, text, run->deadline_ns);
    if (rc >= 0)
        rc = skein_db_exec(db, "UPDATE skein_migrations SET finished = 1 WHERE version = $1",
                           record, 1, run->deadline_ns);
    if (rc >= 0 && db->driver->in_transaction(db))
        rc = skein_db_script(db, "COMMIT", run->deadline_ns);
    if (rc >= 0)
        return 0;
    struct skein_db_error cause = db->error;
    snprintf(db->error.text, sizeof(db->error.text), "%.100s: %.400s", file->name, cause.text);
    return (int)rc;
}

/* Leaves a transaction open. The records are read again for each file, because on SQLite another
 * process may get its turn in between. */
static int
apply_all(struct run *run)
{
    int rc = skein_db_script(run->db,
                             "CREATE TABLE IF NOT EXISTS skein_migrations (version BIGINT PRIMARY "
                             "KEY, name VARCHAR(255) NOT NULL, checksum VARCHAR(40) NOT NULL, "
                             "applied_at BIGINT NOT NULL, finished INTEGER NOT NULL)",
                             run->deadline_ns);
    for (int applied_count = 0; rc == 0; applied_count++) {
        struct migration *file = NULL;
        rc = skein_db_script(run->db, dialects[run->db->driver->kind].begin, run->deadline_ns);
        if (rc == 0)
            rc = find_next(run, &file);
        if (rc == 0 && !file)
            return applied_count;
        if (rc == 0)
            rc = apply(run, file);
    }
    return rc;
}

static int
lock(struct run *run)
{
    const char *sql = dialects[run->db->driver->kind].lock;
    while (sql) {
        struct skein_db_row row;
        int rc = skein_db_get(run->db, sql, NULL, 0, &row, run->deadline_ns);
        if (rc <= 0 || row.values[0].integer == 1)
            return rc < 0 ? rc : 0;
        if (row.values[0].type == SKEIN_DB_NULL)
            return db_fail(run->db, -SKEIN_EINVALID, "the URL names no database");
        rc = skein_sleep(skein_deadline_in(LOCK_POLL_NS));
        if (rc == 0 && skein_now_ns() >= run->deadline_ns)
            rc = -SKEIN_ETIMEDOUT;
        if (rc < 0)
            return db_fail(run->db, rc, "another process holds the migration lock: %s",
                           skein_error_text(rc));
    }
    return 0;
}

/* Also after a failed attempt to lock, which may have been granted just as it was interrupted. */
static void
unlock(struct skein_db *db)
{
    const char *sql = dialects[db->driver->kind].unlock;
    struct skein_db_error before = db->error;
    uint64_t deadline_ns = skein_deadline_in(db->options.cleanup_ns);
    skein_shield(true);
    if ((db->driver->in_transaction(db) && skein_db_script(db, "ROLLBACK", deadline_ns) < 0) ||
        (sql && skein_db_exec(db, sql, NULL, 0, deadline_ns) < 0))
        db_break(db);
    skein_shield(false);
    db->error = before;
}

int
skein_db_migrate(struct skein_db *db, const char *directory, uint64_t deadline_ns)
{
    OWNER_CHECK(db->stream.shard);
    if (db->depth > 0 || db->running || db->driver->in_transaction(db))
        return db_fail(db, -SKEIN_EINVALID, "migrations cannot run inside a transaction or query");
    struct run run = {.db = db, .directory = directory, .deadline_ns = deadline_ns};
    int rc = load_all(&run);
    if (rc == 0) {
        rc = lock(&run);
        if (rc == 0)
            rc = apply_all(&run);
        unlock(db);
    }
    for (size_t i = 0; i < run.count; i++)
        skein_free(run.list[i].text);
    mem_free(run.list);
    skein_names_deinit(&run.names);
    return rc;
}
