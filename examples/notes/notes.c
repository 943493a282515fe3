/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A JSON service over HTTP on PostgreSQL, with a pool on each shard. Ends at SIGTERM or Ctrl-C.
 *
 *     cc notes.c -o notes $(pkg-config --cflags --libs skein)
 *     DATABASE_URL=postgresql://app@localhost/app ./notes 127.0.0.1:8080 migrations
 *
 *     curl localhost:8080/notes --json '{"title": "milk", "body": "two litres"}'
 *     curl localhost:8080/notes/1
 *     curl 'localhost:8080/notes?after=0'
 *     curl -X DELETE localhost:8080/notes/1
 */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "skein/db.h"
#include "skein/http_main.h"
#include "skein/http_middleware.h"

#define SECOND_NS UINT64_C(1000000000)

struct shard {
    struct skein_db_pool *pool;
};

static int
reply_problem(struct skein_http_exchange *x, int status, const char *text)
{
    return skein_http_reply_json(x, status, json_pack("{ss}", "error", text));
}

/* The details go to the log, since they may show other people's data. */
static int
reply_failure(struct skein_http_exchange *x, const struct skein_db_error *error)
{
    if (error->code == -SKEIN_EEXIST)
        return reply_problem(x, 409, "a note with that title exists");
    fprintf(stderr, "notes: %s\n", error->text);
    if (error->retry_safe)
        return reply_problem(x, 503, "nothing was changed; try again");
    return reply_problem(x, 500, "the database failed");
}

/* Runs one statement and replies with its rows: the only one, or with @many an array. */
static int
reply_rows(struct skein_http_exchange *x, int status, bool many, const char *sql,
           const struct skein_db_value *params, size_t param_count)
{
    struct shard *shard = skein_http_main_state();
    uint64_t deadline_ns = skein_deadline_in(5 * SECOND_NS);
    struct skein_db_error error;
    struct skein_db_row row;
    struct skein_db *db;
    if (skein_db_acquire(shard->pool, &db, &error, deadline_ns) < 0)
        return reply_failure(x, &error);
    json_t *notes = json_array();
    int rc = skein_db_query(db, sql, params, param_count, deadline_ns);
    while (rc >= 0 && (rc = skein_db_next(db, &row, deadline_ns)) > 0)
        json_array_append_new(notes,
                              json_pack("{sI ss ss?}", "id", (json_int_t)row.values[0].integer,
                                        "title", row.values[1].data, "body", row.values[2].data));
    error = *skein_db_last_error(db);
    /* Before the reply, so that a slow client does not hold a connection. */
    skein_db_release(db);
    json_t *result = json_incref(many ? notes : json_array_get(notes, 0));
    json_decref(notes);
    if (rc == 0 && result)
        return skein_http_reply_json(x, status, result);
    json_decref(result);
    return rc < 0 ? reply_failure(x, &error) : reply_problem(x, 404, "no such note");
}

static bool
parse_id(const char *text, struct skein_db_value *out_id)
{
    size_t digits = strspn(text, "0123456789");
    *out_id = skein_db_int(strtoll(text, NULL, 10));
    return digits > 0 && digits < 19 && !text[digits];
}

static int
list_notes(struct skein_http_exchange *x, void *arg)
{
    const char *after = skein_http_query(x, "after");
    struct skein_db_value id;
    if (!parse_id(after ? after : "0", &id))
        return reply_problem(x, 400, "after is the id of a note");
    return reply_rows(x, 200, true,
                      "SELECT id, title, body FROM notes WHERE id > $1 ORDER BY id LIMIT 100", &id,
                      1);
}

static int
with_id(struct skein_http_exchange *x, void *sql)
{
    struct skein_db_value id;
    if (!parse_id(skein_http_param(x, "id"), &id))
        return reply_problem(x, 404, "no such note");
    return reply_rows(x, 200, false, sql, &id, 1);
}

static int
create_note(struct skein_http_exchange *x, void *arg)
{
    json_t *note;
    const char *title, *body = NULL;
    int rc = skein_http_json(x, &note, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    if (json_unpack(note, "{ss s?s}", "title", &title, "body", &body) < 0 || strlen(title) > 200) {
        rc = reply_problem(x, 400, "a note has a title of at most 200 bytes, and may have a body");
    } else {
        struct skein_db_value params[] = {skein_db_text(title), skein_db_text(body)};
        rc = reply_rows(x, 201, false,
                        "INSERT INTO notes (title, body) VALUES ($1, $2) RETURNING id, title, body",
                        params, 2);
    }
    json_decref(note);
    return rc;
}

static char get_sql[] = "SELECT id, title, body FROM notes WHERE id = $1";
static char delete_sql[] = "DELETE FROM notes WHERE id = $1 RETURNING id, title, body";
static const struct skein_http_route_row routes[] = {
    {"GET", "/notes", list_notes},
    {"POST", "/notes", create_note},
    {"GET", "/notes/:id", with_id, get_sql},
    {"DELETE", "/notes/:id", with_id, delete_sql},
    {"GET", "/metrics", skein_http_serve_metrics},
    {NULL},
};

static int
start(void *state, struct skein_scope *scope, void *migrations, char why[SKEIN_WHY_BYTES_MAX])
{
    struct shard *shard = state;
    int rc = skein_db_pool_open_why(&shard->pool, getenv("DATABASE_URL"), NULL, why);
    if (rc == 0 && skein_shard_index() == 0)
        rc = skein_db_pool_migrate(shard->pool, migrations, why, skein_deadline_in(60 * SECOND_NS));
    return rc;
}

static void
stop(void *state, void *arg)
{
    struct shard *shard = state;
    skein_db_pool_close(shard->pool);
}

int
main(int argc, char **argv)
{
    struct skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    if (argc != 3 || !getenv("DATABASE_URL")) {
        fputs("usage: DATABASE_URL=postgresql://... notes ADDRESS:PORT MIGRATIONS\n", stderr);
        return 2;
    }
    options.server.name = "notes";
    options.server.listen = argv[1];
    options.server.body_bytes_max = 65536;
    options.routes = routes;
    options.state_bytes = sizeof(struct shard);
    options.start = start;
    options.stop = stop;
    options.arg = argv[2];
    return skein_http_main_with(&options);
}
