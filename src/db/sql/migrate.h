/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQL_MIGRATE_H
#define DB_SQL_MIGRATE_H

#include "db/sql/driver.h"
#include "db/sql/md5.h"

/* The parts of skein_db_migrate, which is in migrate.c. */

/* ---- migrate_lock.c: one process at a time ---- */

/*
 * Where a connection has a session of its own on a server, the session holds the lock for the whole
 * run. On SQLite and behind a pooler, each file's transaction holds it. A file that commits on its
 * own would then be seen half done, so a second connection, the guard, holds a lock meanwhile.
 */
struct migrate_lock {
    struct skein_db *db, *guard;
    uint64_t deadline_ns;
    bool in_session;
    char digest[DB_MD5_TEXT_BYTES]; /* on MySQL, of the database's name */
    bool lasts;                     /* a COMMIT does not release it */
};

/* migrate_lock_session - take the session's lock, if the connection can have one. */
int migrate_lock_session(struct migrate_lock *lock) SKEIN_MUST_CHECK;
/* migrate_lock_begin - begin a transaction that has the lock. */
int migrate_lock_begin(struct migrate_lock *lock) SKEIN_MUST_CHECK;
/* migrate_lock_guard - make the lock last. No transaction may be open. */
int migrate_lock_guard(struct migrate_lock *lock) SKEIN_MUST_CHECK;
/* migrate_lock_release - **Returns** 0, or an error if the session may still hold the lock. */
int migrate_lock_release(struct migrate_lock *lock, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- migrate_session.c: what a file may change, and the runner depends on ---- */

/* A setting that a file mentions, with its value from before the files as a literal. */
struct migrate_setting {
    char *name, *literal;
};

struct migrate_session {
    struct skein_db *db;
    uint64_t deadline_ns;
    char *table;    /* the records, as SQL names them; NULL: not found yet */
    char *settings; /* a script that restores them */
    /* The settings that this script cannot cover, because the server does not list them, or because
     * restoring them needs a right that most users lack. */
    struct migrate_setting *mentioned;
    size_t mentioned_count, mentioned_capacity;
    char *schema; /* PostgreSQL's current_schema() before the files; NULL: none */
    /* SQLite's foreign keys are checked after the file instead of during it. */
    bool defers_keys;
    int64_t orphan_count; /* before the file */
};

/* migrate_session_open - note the settings, and find or create the table. It needs the lock. */
int migrate_session_open(struct migrate_session *session) SKEIN_MUST_CHECK;
/* migrate_session_prepare - adapt the connection to @text. No transaction may be open. */
int migrate_session_prepare(struct migrate_session *session, const char *text) SKEIN_MUST_CHECK;
/* migrate_session_settle - after a file and before its COMMIT: undo its settings, and check it. */
int migrate_session_settle(struct migrate_session *session) SKEIN_MUST_CHECK;
/* migrate_session_restore - undo a file's settings. */
int migrate_session_restore(struct migrate_session *session) SKEIN_MUST_CHECK;
void migrate_session_deinit(struct migrate_session *session);

/* ---- migrate_settings.c: the settings that a file mentions ---- */

/* migrate_settings_save - note the value of each setting that @text may change. */
int migrate_settings_save(struct migrate_session *session, const char *text) SKEIN_MUST_CHECK;
/* migrate_settings_restore - put back those that have changed. Within a transaction, it leaves out
 * those that the server lets change only outside one. */
int migrate_settings_restore(struct migrate_session *session) SKEIN_MUST_CHECK;

#endif
