/* SPDX-License-Identifier: Apache-2.0 */
/* Opening and closing connections, and the cache of prepared statements. */
#include <errno.h>

#include "base/options.h"
#include "core/failure.h"
#include "core/owner.h"
#include "core/backend.h"
#include "core/process/plugin.h"
#include "core/stand_in.h"
#include "core/why.h"
#include "db/sql/driver.h"
#include "db/url.h"

#ifdef HAVE_POSTGRES
static struct plugin postgres = PLUGIN("postgres", db_postgres_driver);
#define POSTGRES &postgres
#else
#define POSTGRES NULL
#endif
#ifdef HAVE_MYSQL
static struct plugin mysql = PLUGIN("mysql", db_mysql_driver);
#define MYSQL &mysql
#else
#define MYSQL NULL
#endif
#ifdef HAVE_SQLITE
static struct plugin sqlite = PLUGIN("sqlite", db_sqlite_driver);
#define SQLITE &sqlite
#else
#define SQLITE NULL
#endif

static const struct {
    const char *prefix, *feature;
    struct plugin *driver;
} schemes[] = {
    {"postgresql://", "postgres", POSTGRES},
    {"postgres://", "postgres", POSTGRES},
    {"mysql://", "mysql", MYSQL},
    {"mariadb://", "mysql", MYSQL},
    {"sqlite:", "sqlite", SQLITE},
};

struct skein_db_options
db_options_complete(const struct skein_db_options *options)
{
    static const struct skein_db_options usual = SKEIN_DB_OPTIONS_INIT;
    struct skein_db_options own = options ? *options : usual;
    OPTION_DEFAULT(statement_count_max);
    OPTION_DEFAULT(cleanup_ns);
    return own;
}

int
db_check_target(const char *url, const struct db_driver **out_driver,
                struct skein_db_error *out_error)
{
    for (size_t i = 0; i < BASE_COUNT_OF(schemes); i++) {
        if (strncmp(url, schemes[i].prefix, strlen(schemes[i].prefix)) != 0)
            continue;
        bool is_simulated = skein_shard_current() && skein_shard_backend()->ops->virtual_time;
        if (is_simulated && !(stand_in && strcmp(schemes[i].feature, "sqlite") == 0))
            return db_error_set(out_error, -EOPNOTSUPP,
                                "this database's client does its own I/O, which would escape the "
                                "simulation; use a URL such as sqlite:test.db there");
        if (schemes[i].driver) {
            char why[256];
            *out_driver = plugin_load(schemes[i].driver, why, sizeof(why));
            return *out_driver ? 0 : db_error_set(out_error, -EOPNOTSUPP, "%s", why);
        }
        return db_error_set(out_error, -EOPNOTSUPP,
                            "this build of Skein lacks that database; build with -D%s=enabled",
                            schemes[i].feature);
    }
    return db_error_set(
        out_error, -SKEIN_EINVALID,
        "a database URL must begin with postgresql://, mysql://, mariadb:// or sqlite:");
}

static void
destroy(struct skein_stream *stream)
{
    struct skein_db *db = BASE_CONTAINER_OF(stream, struct skein_db, stream);
    skein_assert(!db->busy);
    db->deadline_ns = skein_deadline_in(db->options.cleanup_ns);
    /* Break the connection if a statement is running, because a graceful close would first have to
     * read the rest of the result. */
    if (db->running)
        db_break(db);
    db->driver->close(db);
    db_leave(db, 0);
    db_span_end(db, 0); /* end the span of a query whose rows were not all read */
    db_free_columns(db);
    mem_free(db->kept);
    mem_free(db->detached);
    mem_free(db->url);
    OBJECT_CLOSE(db);
    mem_free(db);
}

static const struct skein_stream_ops close_only = {.close = destroy};

struct skein_db *
db_create(const struct db_driver *driver, char *url, const struct skein_db_options *options)
{
    struct skein_db *db = mem_zalloc(driver->db_bytes);
    OBJECT_OPEN(db);
    db->stream = (struct skein_stream){&close_only, skein_shard_current()};
    db->driver = driver;
    db->options = *options;
    db->url = url;
    db->socket = -1;
    db->counts = &db->own_counts;
    list_init(&db->statements);
    return db;
}

int
db_connect(struct skein_db *db, struct skein_db_error *out_error, uint64_t deadline_ns)
{
    db_resume(db, deadline_ns);
    db_span_begin(db, "CONNECT", NULL);
    struct failures *paused = failure_pause();
    int rc = db->driver->connect(db);
    failure_resume(paused);
    if (rc < 0)
        db_break(db);
    rc = db_leave(db, rc);
    if (rc == 0)
        return 0;
    if (out_error)
        *out_error = db->error;
    skein_stream_close(&db->stream);
    return rc;
}

uint64_t
db_host_deadline(const struct skein_db *db, int64_t timeout_s, size_t left_count)
{
    uint64_t now_ns = skein_now_ns(), until_ns = db->deadline_ns;
    if (left_count > 1 && db->hurry_ns > now_ns && db->hurry_ns < until_ns)
        until_ns = db->hurry_ns;
    if (until_ns != SKEIN_NEVER && until_ns > now_ns && left_count > 1)
        until_ns = now_ns + (until_ns - now_ns) / 2;
    if (timeout_s <= 0 || timeout_s > INT32_MAX)
        return until_ns;
    uint64_t timeout_ns = skein_deadline_in((uint64_t)timeout_s * 1000000000);
    return timeout_ns < until_ns ? timeout_ns : until_ns;
}

bool
db_tries_next_host(int rc)
{
    return rc < 0 && rc != -SKEIN_EINVALID && rc != -SKEIN_ECANCELED && rc != -SKEIN_ENOMEM;
}

void
db_keep_refusal(const struct skein_db *db, int rc, struct skein_db_error *kept)
{
    if (!kept->code && db->error.code == rc && (rc == -SKEIN_EIDENTITY || rc == -SKEIN_EREFUSED))
        *kept = db->error;
}

int
db_open(struct skein_db **out_db, const char *url, const struct skein_db_options *options,
        struct skein_db_error *out_error, uint64_t deadline_ns)
{
    const struct skein_db_options own = db_options_complete(options);
    options = &own;
    const struct db_driver *driver = NULL;
    char *trimmed = db_url_trim(url ? url : "");
    int rc = db_check_target(trimmed, &driver, out_error);
    if (!driver) {
        mem_free(trimmed);
        return failure_of(rc, 0, "the URL of a database");
    }
    struct skein_db *db = db_create(driver, trimmed, options);
    rc = db_connect(db, out_error, deadline_ns);
    if (rc == 0)
        *out_db = db;
    return rc;
}

int
skein_db_open_why(struct skein_db **out_db, const char *url, const struct skein_db_options *options,
                  char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    OPTIONS_CHECK(db_options, options, out_why);
    struct skein_db_error error;
    int rc = db_open(out_db, url, options, &error, deadline_ns);
    /* Pause the recording of failures, so that why_fail does not replace the record of
     * db_open, which distinguishes a refusal from an outage. */
    struct failures *paused = failure_pause();
    if (rc < 0)
        why_fail(out_why, rc, "%s", error.text);
    failure_resume(paused);
    return rc;
}

void
skein_db_close(struct skein_db *db)
{
    OBJECT_CHECK_OR_NULL(db);
    if (!db)
        return;
    OWNER_CHECK(db->stream.shard);
    if (!db->pool) {
        skein_stream_close(&db->stream);
        return;
    }
    db_break(db);
    skein_db_release(db);
}

enum skein_db_kind
skein_db_dialect(const struct skein_db *db)
{
    OBJECT_CHECK(db);
    return db->driver->kind;
}

const struct skein_db_error *
skein_db_last_error(const struct skein_db *db)
{
    OBJECT_CHECK(db);
    return &db->error;
}

void
db_set_columns(struct skein_db *db, size_t count)
{
    if (count > db->column_capacity) {
        db->values = mem_realloc(db->values, count * sizeof(db->values[0]));
        db->names = mem_realloc(db->names, count * sizeof(db->names[0]));
        db->forms = memset(mem_realloc(db->forms, count), DB_FORM_PLAIN, count);
        db->column_capacity = count;
    }
    db->column_count = count;
}

void
db_free_columns(struct skein_db *db)
{
    mem_free(db->values);
    mem_free(db->names);
    mem_free(db->forms);
}

/* ---- the cache ---- */

void
db_statement_free(struct skein_db *db, struct db_statement *statement)
{
    skein_assert(!list_is_linked(&statement->link));
    db->driver->unprepare(db, statement);
    mem_free(statement->sql);
    mem_free(statement);
}

static void
forget(struct skein_db *db, struct db_statement *statement)
{
    list_remove(&statement->link);
    db->statement_count--;
    db_statement_free(db, statement);
}

void
db_forget_statements(struct skein_db *db)
{
    struct skein_list *link;
    while ((link = list_pop_front(&db->statements)))
        forget(db, LIST_ENTRY(link, struct db_statement, link));
}

void
db_outdate_statements(struct skein_db *db)
{
    list_for_each (link, &db->statements)
        LIST_ENTRY(link, struct db_statement, link)->outdated = true;
}

struct db_statement *
db_statement_lookup(struct skein_db *db, const char *sql)
{
    size_t bytes = strlen(sql);
    list_for_each (link, &db->statements) {
        struct db_statement *statement = LIST_ENTRY(link, struct db_statement, link);
        if (statement->sql_bytes != bytes || memcmp(statement->sql, sql, bytes) != 0)
            continue;
        if (statement->outdated) {
            forget(db, statement);
            return NULL;
        }
        list_remove(link);
        list_push_front(&db->statements, link);
        return statement;
    }
    return NULL;
}

struct db_statement *
db_statement_create(struct skein_db *db, const char *sql)
{
    struct db_statement *statement = mem_zalloc(db->driver->statement_bytes);
    statement->sql = mem_strdup(sql);
    statement->sql_bytes = strlen(sql);
    statement->may_commit[false] = db_text_may_commit(db, sql, false);
    statement->may_commit[true] = db_text_may_commit(db, sql, true);
    return statement;
}

void
db_statement_cache(struct skein_db *db, struct db_statement *statement)
{
    if (db->statement_count == db->options.statement_count_max)
        forget(db, LIST_ENTRY(db->statements.prev, struct db_statement, link));
    list_push_front(&db->statements, &statement->link);
    db->statement_count++;
}

int
db_find_statement(struct skein_db *db, const char *sql, struct db_statement **out_statement)
{
    struct db_statement *statement = db_statement_lookup(db, sql);
    if (statement) {
        *out_statement = statement;
        return 0;
    }
    statement = db_statement_create(db, sql);
    db_statement_cache(db, statement);
    int rc = db->driver->prepare(db, statement);
    if (rc < 0) {
        forget(db, statement);
        return rc;
    }
    *out_statement = statement;
    return db->interruption;
}
