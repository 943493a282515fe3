/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "db/sql/migrate.h"
#include "skein/shard.h"

#define POLL_NS UINT64_C(50000000)
/* PostgreSQL's session and transaction locks of one key exclude each other. */
#define POSTGRES_KEY "(495756011886)"
#define MYSQL_KEY "'skein_migrations.%s'"
#define SQL_BYTES 128

/* The locks are polled: on PostgreSQL, a session that waits for one holds a snapshot, and CREATE
 * INDEX CONCURRENTLY in the holder would wait for that. Behind a pooler, a waiting transaction
 * would also occupy a server connection that the holder may need. */
static int
poll_lock(struct skein_db *db, const char *sql, bool in_transaction, uint64_t deadline_ns)
{
    for (;;) {
        struct skein_db_row row;
        int rc = in_transaction
                     ? skein_db_script(db, "BEGIN ISOLATION LEVEL READ COMMITTED", deadline_ns)
                     : 0;
        if (rc == 0)
            rc = skein_db_get(db, sql, NULL, 0, &row, deadline_ns);
        if (rc <= 0 || row.values[0].integer == 1)
            return rc < 0 ? rc : 0;
        if (row.values[0].type == SKEIN_DB_NULL)
            return db_fail(db, -SKEIN_EREFUSED, "the server could not take the migration lock");
        if (in_transaction && (rc = skein_db_script(db, "ROLLBACK", deadline_ns)) < 0)
            return rc;
        rc = skein_sleep(skein_deadline_in(POLL_NS));
        if (rc == 0 && skein_now_ns() >= deadline_ns)
            rc = -SKEIN_ETIMEDOUT;
        if (rc < 0)
            return db_fail(db, rc, "another process holds the migration lock: %s",
                           skein_error_text(rc));
    }
}

/* MySQL's locks are those of a whole server, and their names are short. The client computes the
 * digest, because MySQL 9.6 has no function MD5 by default. */
static int
name_mysql_lock(struct migrate_lock *lock)
{
    struct skein_db_row row;
    int rc = skein_db_get(lock->db, "SELECT CAST(DATABASE() AS BINARY)", NULL, 0, &row,
                          lock->deadline_ns);
    if (rc < 0)
        return rc;
    if (rc == 0 || !row.values[0].data)
        return db_fail(lock->db, -SKEIN_EINVALID, "the URL names no database");
    db_md5(row.values[0].data, row.values[0].bytes, lock->digest);
    return 0;
}

int
migrate_lock_session(struct migrate_lock *lock)
{
    struct skein_db *db = lock->db;
    enum skein_db_kind kind = db->driver->kind;
    /* The driver finds out about a pooler with its first statement. */
    int rc = kind == SKEIN_DB_POSTGRES ? skein_db_script(db, "", lock->deadline_ns) : 0;
    if (kind == SKEIN_DB_MYSQL)
        rc = name_mysql_lock(lock);
    if (rc < 0 || kind == SKEIN_DB_SQLITE || db->shares_sessions)
        return rc;
    /* Also if the attempt fails: the lock may be granted just as it is interrupted. */
    lock->in_session = lock->lasts = true;
    char sql[SQL_BYTES] = "SELECT pg_try_advisory_lock" POSTGRES_KEY;
    if (kind == SKEIN_DB_MYSQL)
        snprintf(sql, sizeof(sql), "SELECT GET_LOCK(" MYSQL_KEY ", 0)", lock->digest);
    return poll_lock(db, sql, false, lock->deadline_ns);
}

static int
lock_transaction(struct skein_db *db, uint64_t deadline_ns)
{
    if (db->driver->kind == SKEIN_DB_SQLITE)
        return skein_db_script(db, "BEGIN IMMEDIATE", deadline_ns);
    return poll_lock(db, "SELECT pg_try_advisory_xact_lock" POSTGRES_KEY, true, deadline_ns);
}

int
migrate_lock_begin(struct migrate_lock *lock)
{
    /* PostgreSQL locks the transaction too, because DISCARD ALL releases the session's lock. */
    enum skein_db_kind kind = lock->db->driver->kind;
    if (kind == SKEIN_DB_MYSQL || (kind == SKEIN_DB_POSTGRES && lock->guard))
        return skein_db_script(lock->db, "BEGIN", lock->deadline_ns);
    return lock_transaction(lock->db, lock->deadline_ns);
}

/* SQLite's guard is the write lock of an empty database beside the real one. A database in memory
 * has no name, and needs no guard. */
static int
name_sqlite_guard(struct migrate_lock *lock, struct wire_writer *url)
{
    struct skein_db_row row;
    int rc = skein_db_get(lock->db, "SELECT file FROM pragma_database_list WHERE name = 'main'",
                          NULL, 0, &row, lock->deadline_ns);
    if (rc <= 0 || row.values[0].bytes == 0)
        return rc < 0 ? rc : 0;
    wire_put_raw(url, "sqlite:", strlen("sqlite:"));
    for (const char *c = row.values[0].data; *c; c++) {
        char piece[4];
        int bytes = snprintf(piece, sizeof(piece), strchr("%?#", *c) ? "%%%X" : "%c", *c);
        wire_put_raw(url, piece, (size_t)bytes);
    }
    wire_put_raw(url, "-migrate", sizeof("-migrate"));
    return 0;
}

static int
open_guard(struct migrate_lock *lock, const char *url)
{
    struct skein_db_error error;
    int rc = db_open(&lock->guard, url, &lock->db->options, &error, lock->deadline_ns);
    if (rc < 0)
        return db_fail(lock->db, rc, "cannot open the migration lock: %s", error.text);
    rc = lock_transaction(lock->guard, lock->deadline_ns);
    /* This script also ends the portal of the lock's query, which may hold a snapshot. */
    if (rc == 0 && lock->db->driver->kind == SKEIN_DB_POSTGRES)
        rc = skein_db_script(lock->guard, "SET LOCAL idle_in_transaction_session_timeout = 0",
                             lock->deadline_ns);
    if (rc < 0)
        return db_fail(lock->db, rc, "cannot take the migration lock: %s", lock->guard->error.text);
    return 0;
}

int
migrate_lock_guard(struct migrate_lock *lock)
{
    struct wire_writer url = {0};
    skein_assert(!lock->lasts);
    lock->lasts = true;
    if (lock->db->driver->kind != SKEIN_DB_SQLITE)
        return open_guard(lock, lock->db->url);
    int rc = name_sqlite_guard(lock, &url);
    if (rc == 0 && url.count > 0)
        rc = open_guard(lock, (const char *)url.data);
    wire_writer_deinit(&url);
    return rc;
}

int
migrate_lock_release(struct migrate_lock *lock, uint64_t deadline_ns)
{
    struct skein_db *db = lock->db;
    /* Closing would do, but a pooler then has to drop its connection to the server. */
    if (lock->guard)
        (void)db_reset(lock->guard);
    skein_db_close(lock->guard);
    if (!lock->in_session)
        return 0;
    char sql[SQL_BYTES] = "SELECT pg_advisory_unlock" POSTGRES_KEY;
    if (db->driver->kind == SKEIN_DB_MYSQL)
        snprintf(sql, sizeof(sql), "SELECT RELEASE_LOCK(" MYSQL_KEY ")", lock->digest);
    return skein_db_script(db, sql, deadline_ns);
}
