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

#include "base/hash/sha1.h"
#include "core/io/text_file.h"
#include "core/owner.h"
#include "db/number.h"
#include "db/sql/migrate.h"
#include "skein/file.h"
#include "skein/shard.h"

#define FILE_BYTES_MAX ((size_t)64 << 20)
#define NO_TRANSACTION "-- no transaction"
#define SQL_BYTES 256 /* of a statement on the records */

struct migration {
    int64_t version;
    const char *name;
    char *text;
    /* The file's own comes first. The others are those that it may have had when it was applied,
     * with other line ends or in Windows-1252. */
    char checksums[4][2 * SHA1_BYTES + 1];
    uint32_t foreign_line; /* the first that is not UTF-8, or 0 */
    bool applied;
};

struct run {
    struct skein_db *db;
    const char *directory;
    uint64_t deadline_ns;
    struct skein_names names;
    struct migration *list;
    size_t count;
    struct migrate_lock lock;
    struct migrate_session session;
    bool saw_unfinished; /* a record with finished = 0 */
};

/* ---- the files ---- */

/* Converts the UTF-8 character at *@at, and moves on. **Returns** its byte in Windows-1252, or 0.
 */
static char
to_windows_1252(const char **at)
{
    static const uint16_t from_0x80[] = {
        0x20ac, 0x81,   0x201a, 0x192,  0x201e, 0x2026, 0x2020, 0x2021, 0x2c6,  0x2030, 0x160,
        0x2039, 0x152,  0x8d,   0x17d,  0x8f,   0x90,   0x2018, 0x2019, 0x201c, 0x201d, 0x2022,
        0x2013, 0x2014, 0x2dc,  0x2122, 0x161,  0x203a, 0x153,  0x9d,   0x17e,  0x178};
    const unsigned char *c = (const unsigned char *)*at;
    if (c[0] >= 0xf0)
        return 0;
    unsigned point = (c[0] & 0x1fu) << 6 | (c[1] & 0x3fu);
    if (c[0] >= 0xe0)
        point = point << 6 | (c[2] & 0x3fu);
    *at += c[0] >= 0xe0 ? 3 : 2;
    if (point >= 0xa0 && point <= 0xff)
        return (char)point;
    for (size_t i = 0; i < BASE_COUNT_OF(from_0x80); i++)
        if (from_0x80[i] == point)
            return (char)(0x80 + i);
    return 0;
}

/* Sums @text as it would be saved. @out_checksum stays empty if the encoding lacks a character. */
static void
sum_as(const char *text, char line_end, bool is_windows_1252, char *out_checksum)
{
    char *copy = mem_strdup(text), *to = copy;
    bool is_possible = true;
    while (*text && is_possible) {
        char c = is_windows_1252 && (*text & 0x80) ? to_windows_1252(&text) : *text++;
        *to++ = c == '\n' ? line_end : c;
        is_possible = c != 0;
    }
    uint8_t digest[SHA1_BYTES];
    sha1(copy, (size_t)(to - copy), digest);
    for (size_t i = 0; i < SHA1_BYTES && is_possible; i++)
        snprintf(out_checksum + 2 * i, 3, "%02x", digest[i]);
    mem_free(copy);
}

/* A byte order mark, CRLF and white space at the end depend on the editor or the checkout, so they
 * do not count. A file whose lines end in CR is recorded with those, as every release has done. */
static void
sum(struct migration *file, struct text_file *source)
{
    while (source->bytes > 0 && strchr(" \t\r\n", source->text[source->bytes - 1]))
        source->text[--source->bytes] = 0;
    file->foreign_line = text_file_require_utf8(source) < 0 ? source->line : 0;
    const char *line_ends = source->had_cr_lines ? "\r\n" : "\n\r";
    for (size_t i = 0; i < (file->foreign_line ? 2 : 4); i++)
        sum_as(source->text, line_ends[i % 2], i >= 2, file->checksums[i]);
}

static bool
has_checksum(const struct migration *file, const char *checksum)
{
    for (size_t i = 0; i < BASE_COUNT_OF(file->checksums) && checksum && *checksum; i++)
        if (strcmp(file->checksums[i], checksum) == 0)
            return true;
    return false;
}

static bool
is_bare(const struct migration *file)
{
    return strncasecmp(file->text, NO_TRANSACTION, strlen(NO_TRANSACTION)) == 0;
}

/* Whether the statement at @at is one of @verbs, without options such as an isolation level. */
static bool
is_plain(struct skein_db *db, const char *at, const char *verbs)
{
    if (!db_text_begins(db, at, verbs))
        return false;
    do
        at = db_text_next(db, at);
    while (db_text_begins(db, at, "TRANSACTION WORK DEFERRED IMMEDIATE EXCLUSIVE"));
    return *at == ';' || !*at;
}

static void
blank_statement(struct skein_db *db, char *text, const char *at)
{
    for (const char *end = db_text_end(db, at); at < end; at++)
        if (*at != '\n')
            text[at - text] = ' ';
}

/* Other tools need BEGIN and COMMIT around a file. Here the file's own transaction stands in for
 * them: SQLite would refuse the BEGIN, and on MySQL it would commit the unfinished record. */
static void
unwrap(struct skein_db *db, char *text)
{
    const char *at = db_text_skip(db, text), *commit = NULL;
    while (db_text_begins(db, at, "PRAGMA"))
        at = db_text_skip(db, db_text_end(db, at));
    if (!is_plain(db, at, "BEGIN START"))
        return;
    blank_statement(db, text, at);
    for (; *(at = db_text_skip(db, at)); at = db_text_end(db, at))
        if (is_plain(db, at, db->driver->kind == SKEIN_DB_MYSQL ? "COMMIT" : "COMMIT END"))
            commit = at;
        else if (!db_text_begins(db, at, "PRAGMA"))
            commit = NULL;
    if (commit)
        blank_statement(db, text, commit);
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
    struct text_file source;
    int rc = text_file_load(&source, path, FILE_BYTES_MAX, TEXT_FILE_SOURCE);
    if (rc < 0)
        rc = db_fail(run->db, rc == -SKEIN_EFORMAT ? -SKEIN_EINVALID : rc, "%s: %s", path,
                     source.why);
    mem_free(path);
    if (rc < 0)
        return rc;
    sum(file, &source);
    file->text = mem_strdup(source.text);
    text_file_deinit(&source);
    if (!is_bare(file))
        unwrap(run->db, file->text);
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
    run->saw_unfinished = !record[3].integer;
    if (run->saw_unfinished)
        return db_error_set(error, -SKEIN_ECORRUPT,
                            "%s was left half done; undo it by hand and delete version %" PRId64
                            " from skein_migrations, or complete it and set finished to 1",
                            name, key.version);
    if (!file && run->count > 0 && key.version < run->list[run->count - 1].version)
        return db_error_set(error, -SKEIN_ECORRUPT, "%s was applied, but is not in %s", name,
                            run->directory);
    if (file && !has_checksum(file, record[2].data))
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
    char sql[SQL_BYTES];
    snprintf(sql, sizeof(sql), "SELECT version, name, checksum, finished FROM %s ORDER BY version",
             run->session.table);
    int rc = skein_db_query(db, sql, NULL, 0, run->deadline_ns);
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

/* ---- applying a file ---- */

/* It would undo the file's record, and let the statements after it commit without one. */
static bool
has_rollback(struct skein_db *db, const char *text)
{
    for (; *text; text = db_text_end(db, text)) {
        if (db_text_begins(db, text, "ROLLBACK ABORT") && !db_text_has(db, text, "TO"))
            return true;
        /* On MySQL the rest may be a procedure's body. */
        if (db->driver->kind == SKEIN_DB_MYSQL &&
            db_text_begins(db, text, "CREATE ALTER BEGIN DELIMITER"))
            return false;
    }
    return false;
}

static size_t
line_of(const char *text, const char *at)
{
    size_t line = 1;
    for (; text < at; text++)
        line += *text == '\n';
    return line;
}

/* Whether an editor shows a line's end within the @bytes of @comment, and more text after it. */
static bool
hides_line(const char *comment, size_t bytes)
{
    static const char *const ends[] = {"\r", "\xc2\x85", "\xe2\x80\xa8", "\xe2\x80\xa9"};
    while (bytes > 0 && strchr(" \t\r", comment[bytes - 1]))
        bytes--;
    for (size_t i = 0; i < BASE_COUNT_OF(ends); i++)
        if (memmem(comment, bytes, ends[i], strlen(ends[i])))
            return true;
    return false;
}

/* Only a new file is refused for this, because an applied one must still be recognized. */
static int
refuse_misreading(struct skein_db *db, const struct migration *file)
{
    if (file->foreign_line)
        return db_fail(db, -SKEIN_EINVALID, "line %" PRIu32 " is not UTF-8; save the file as UTF-8",
                       file->foreign_line);
    for (const char *at = file->text; *at; at += db_text_token(db, at))
        if ((*at == '#' || *at == '-') && hides_line(at, db_text_token(db, at)))
            return db_fail(db, -SKEIN_EINVALID,
                           "line %zu has a comment that ends in neither LF nor CRLF, so the text "
                           "after it would not run; save the file with one kind of line end",
                           line_of(file->text, at));
    return 0;
}

/* Whether @comment is where another migration tool begins the undoing half of a file. */
static bool
marks_undo(const char *comment)
{
    static const char *const marks[] = {"+goosedown", "+migratedown", "migrate:down",
                                        "//@undo",    "!downs",       "createabove/dropbelow"};
    comment += strspn(comment, "-# \t");
    for (size_t i = 0; i < BASE_COUNT_OF(marks); i++) {
        const char *mark = marks[i], *at = comment;
        for (; *mark && strncasecmp(at, mark, 1) == 0; mark++)
            at += 1 + strspn(at + 1, " \t");
        if (!*mark)
            return true;
    }
    return false;
}

/* To the database such marks are comments, so it would run both halves, and drop the data. */
static int
refuse_undo(struct skein_db *db, const struct migration *file)
{
    if (strcasestr(file->name, ".down.") || strcasestr(file->name, ".undo."))
        return db_fail(db, -SKEIN_EINVALID, "it undoes a migration; move it to another directory");
    for (const char *at = file->text; *at; at += db_text_token(db, at))
        if ((*at == '#' || strncmp(at, "--", 2) == 0) && marks_undo(at))
            return db_fail(db, -SKEIN_EINVALID,
                           "line %zu begins a section that undoes the migration, and it would run "
                           "too; remove that section",
                           line_of(file->text, at));
    return 0;
}

/* pg_dump writes for psql. Its \restrict lines only turn psql's other commands off, so they are
 * blanked out. */
static int
adapt_dump(struct skein_db *db, char *text)
{
    for (const char *at = text; *(at = db_text_skip(db, at));) {
        if (*at == '\\' && db_text_begins(db, at + 1, "RESTRICT UNRESTRICT"))
            memset(text + (at - text), ' ', strcspn(at, "\n"));
        else if (*at == '\\')
            return db_fail(db, -SKEIN_EINVALID,
                           "line %zu: %.*s is a command of psql, not SQL; remove it",
                           line_of(text, at), (int)strcspn(at, " \t\n"), at);
        else if (db_text_begins(db, at, "COPY") && db_text_has(db, at, "STDIN"))
            return db_fail(db, -SKEIN_EINVALID,
                           "line %zu: COPY FROM stdin is not supported; use INSERT, as pg_dump "
                           "--inserts does",
                           line_of(text, at));
        else
            at = db_text_end(db, at);
    }
    return 0;
}

static int
end_transaction(struct run *run)
{
    struct skein_db *db = run->db;
    return db->driver->in_transaction(db) ? skein_db_script(db, "COMMIT", run->deadline_ns) : 0;
}

/* PostgreSQL makes one transaction of the statements that it gets in one text. */
static int
run_one_by_one(struct run *run, char *text)
{
    int rc = 0;
    while (rc == 0 && *text) {
        char *end = text + (db_text_end(run->db, text) - text), after = *end;
        *end = 0;
        rc = skein_db_script(run->db, text, run->deadline_ns);
        *end = after;
        text = end;
    }
    return rc;
}

static int
run_text(struct run *run, const struct migration *file)
{
    struct skein_db *db = run->db;
    int rc = is_bare(file) ? end_transaction(run) : 0;
    if (rc < 0 || !*db_text_skip(db, file->text))
        return rc;
    if (is_bare(file) && db->driver->kind == SKEIN_DB_POSTGRES)
        return run_one_by_one(run, file->text);
    return skein_db_script(db, file->text, run->deadline_ns);
}

static int
insert_record(struct run *run, const struct migration *file)
{
    const struct skein_db_value record[] = {skein_db_int(file->version), skein_db_text(file->name),
                                            skein_db_text(file->checksums[0]),
                                            skein_db_int((int64_t)(skein_wall_ns() / 1000000000))};
    char sql[SQL_BYTES];
    snprintf(sql, sizeof(sql), "INSERT INTO %s VALUES ($1, $2, $3, $4, 0)", run->session.table);
    int64_t rc = skein_db_exec(run->db, sql, record, 4, run->deadline_ns);
    return rc < 0 ? (int)rc : 0;
}

static int
finish_record(struct run *run, const struct migration *file)
{
    const struct skein_db_value version = skein_db_int(file->version);
    char sql[SQL_BYTES];
    snprintf(sql, sizeof(sql), "UPDATE %s SET finished = 1 WHERE version = $1", run->session.table);
    int64_t count = skein_db_exec(run->db, sql, &version, 1, run->deadline_ns);
    if (count != 0)
        return count < 0 ? (int)count : 0;
    /* Without a record the file would run again, so it gets an unfinished one. That goes with the
     * file's changes if they are still to be rolled back. */
    int rc = insert_record(run, file);
    return rc < 0 ? rc
                  : db_fail(run->db, -SKEIN_ECORRUPT,
                            "it undid or deleted its own record in skein_migrations");
}

static int
apply(struct run *run, const struct migration *file)
{
    struct skein_db *db = run->db;
    /* A file can leave more in its session than settings, so a pool replaces the connection. */
    db->session = DB_SESSION_SPENT;
    int rc = refuse_misreading(db, file);
    if (rc == 0)
        rc = refuse_undo(db, file);
    if (rc == 0 && db->driver->kind == SKEIN_DB_POSTGRES)
        rc = adapt_dump(db, file->text);
    if (rc == 0 && !is_bare(file) && has_rollback(db, file->text))
        rc = db_fail(db, -SKEIN_EINVALID,
                     "ROLLBACK would end the file's transaction; use a savepoint, or begin the "
                     "file with \"" NO_TRANSACTION "\"");
    if (rc == 0)
        rc = insert_record(run, file);
    if (rc == 0)
        rc = run_text(run, file);
    /* The file may have deallocated them, which a transaction could not recover from. */
    db_forget_statements(db);
    if (rc == 0)
        rc = migrate_session_settle(&run->session);
    if (rc == 0)
        rc = finish_record(run, file);
    if (rc == 0)
        rc = end_transaction(run);
    if (rc == 0 && run->session.defers_keys)
        return migrate_session_restore(&run->session);
    if (rc == 0)
        return migrate_settings_restore(&run->session);
    struct skein_db_error cause = db->error;
    snprintf(db->error.text, sizeof(db->error.text), "%.100s: %.400s", file->name, cause.text);
    return rc;
}

/* ---- the run ---- */

/* Begins a transaction with the lock, and finds the next file. The records are read again each
 * time, because another process may get its turn between two transactions. */
static int
look(struct run *run, struct migration **out_file)
{
    run->saw_unfinished = false;
    int rc = migrate_lock_begin(&run->lock);
    if (rc == 0 && !run->session.table)
        rc = migrate_session_open(&run->session);
    return rc < 0 ? rc : find_next(run, out_file);
}

/* An unfinished record may be that of a process that is still at work, and holds the guard. */
static bool
needs_guard(const struct run *run, const struct migration *file)
{
    return !run->lock.lasts &&
           (run->saw_unfinished ||
            (file && (is_bare(file) || db_text_may_commit(run->db, file->text, true))));
}

/* A file is looked up twice, because what it needs has to be set up outside a transaction. */
static int
apply_all(struct run *run)
{
    const struct migration *prepared = NULL;
    for (int applied_count = 0;;) {
        struct migration *file = NULL;
        int rc = look(run, &file);
        if (needs_guard(run, file)) {
            rc = end_transaction(run);
            rc = rc < 0 ? rc : migrate_lock_guard(&run->lock);
        } else if (rc == 0 && file && file == prepared) {
            rc = apply(run, file);
            applied_count++;
        } else if (rc == 0) {
            rc = end_transaction(run);
            if (rc == 0 && run->session.defers_keys)
                rc = migrate_session_restore(&run->session);
            if (rc == 0 && !file)
                return applied_count;
            rc = rc < 0 ? rc : migrate_session_prepare(&run->session, file->text);
            prepared = file;
        }
        if (rc < 0)
            return rc;
    }
}

/* A connection that cannot be put back as it was is given up. */
static void
clean_up(struct run *run, bool failed)
{
    struct skein_db *db = run->db;
    struct skein_db_error before = db->error;
    skein_shield(true);
    uint64_t deadline_ns = run->session.deadline_ns = skein_deadline_in(db->options.cleanup_ns);
    if ((db->driver->in_transaction(db) && skein_db_script(db, "ROLLBACK", deadline_ns) < 0) ||
        (failed && migrate_session_restore(&run->session) < 0))
        db_break(db);
    db_end_chain(db);
    if (migrate_lock_release(&run->lock, deadline_ns) < 0)
        db_break(db);
    skein_shield(false);
    db->error = before;
}

int
skein_db_migrate(struct skein_db *db, const char *directory, uint64_t deadline_ns)
{
    OBJECT_CHECK(db);
    OWNER_CHECK(db->stream.shard);
    if (db->depth > 0 || db->running || db->driver->in_transaction(db))
        return db_fail(db, -SKEIN_EINVALID, "migrations cannot run inside a transaction or query");
    deadline_ns = skein_deadline_nearest(deadline_ns);
    struct run run = {.db = db,
                      .directory = directory,
                      .deadline_ns = deadline_ns,
                      .lock = {.db = db, .deadline_ns = deadline_ns},
                      .session = {.db = db, .deadline_ns = deadline_ns}};
    int rc = load_all(&run);
    if (rc == 0) {
        db->is_migrating = true;
        rc = migrate_lock_session(&run.lock);
        if (rc == 0)
            rc = apply_all(&run);
        clean_up(&run, rc < 0);
        db->is_migrating = false;
    }
    migrate_session_deinit(&run.session);
    for (size_t i = 0; i < run.count; i++)
        mem_free(run.list[i].text);
    mem_free(run.list);
    skein_names_deinit(&run.names);
    return rc;
}
