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
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "skein/db.h"
#include "skein/http.h"
#include "skein/http_middleware.h"
#include "skein/process.h"

#define SECOND_NS UINT64_C(1000000000)

static const char *database_url, *address, *migrations;
static struct skein_db_pool *pools[256]; /* by shard */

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
    uint64_t deadline_ns = skein_deadline_in(5 * SECOND_NS);
    struct skein_db_error error;
    struct skein_db_row row;
    struct skein_db *db;
    if (skein_db_acquire(pools[skein_shard_index()], &db, &error, deadline_ns) < 0)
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

static bool
add_routes(struct skein_http_router *router)
{
    static char get[] = "SELECT id, title, body FROM notes WHERE id = $1";
    static char remove[] = "DELETE FROM notes WHERE id = $1 RETURNING id, title, body";
    return skein_http_route(router, "GET", "/notes", list_notes, NULL) == 0 &&
           skein_http_route(router, "POST", "/notes", create_note, NULL) == 0 &&
           skein_http_route(router, "GET", "/notes/:id", with_id, get) == 0 &&
           skein_http_route(router, "DELETE", "/notes/:id", with_id, remove) == 0 &&
           skein_http_route(router, "GET", "/metrics", skein_http_serve_metrics, NULL) == 0;
}

static int64_t
open_pool(void *arg)
{
    char why[SKEIN_WHY_BYTES];
    int rc = skein_db_pool_open_why(&pools[skein_shard_index()], database_url, NULL, why);
    if (rc < 0)
        fprintf(stderr, "notes: %s\n", why);
    return rc;
}

static int64_t
close_pool(void *arg)
{
    skein_db_pool_close(pools[skein_shard_index()]);
    return 0;
}

static int
migrate(void)
{
    uint64_t deadline_ns = skein_deadline_in(60 * SECOND_NS);
    char why[SKEIN_WHY_BYTES];
    struct skein_db *db = NULL;
    int rc = skein_db_open_why(&db, database_url, NULL, why, deadline_ns);
    if (rc == 0)
        rc = skein_db_migrate(db, migrations, deadline_ns);
    if (rc < 0)
        fprintf(stderr, "notes: %s\n", db ? skein_db_last_error(db)->text : why);
    skein_db_close(db);
    return rc;
}

static int
serve(struct skein_http_router *router, struct skein_signals *signals)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_server *server;
    struct skein_signal signal;
    char why[SKEIN_WHY_BYTES];
    options.listen = address;
    options.handler = skein_http_dispatch;
    options.arg = router;
    options.body_bytes_max = 65536;
    int rc = skein_http_server_start(&server, &options, why);
    if (rc < 0) {
        fprintf(stderr, "notes: %s\n", why);
        return rc;
    }
    rc = skein_signals_next(signals, &signal, SKEIN_NEVER);
    skein_http_server_stop(server, skein_deadline_in(10 * SECOND_NS));
    return rc;
}

static int
run(void *router)
{
    static const int stop_signals[] = {SIGINT, SIGTERM};
    struct skein_signals *signals;
    if (migrate() < 0 || skein_signals_open(&signals, stop_signals, 2) < 0)
        return 1;
    int rc = skein_call_all(open_pool, NULL, NULL, SKEIN_NEVER);
    if (rc == 0)
        rc = serve(router, signals);
    (void)!skein_call_all(close_pool, NULL, NULL, SKEIN_NEVER);
    skein_signals_close(signals);
    return rc < 0;
}

int
main(int argc, char **argv)
{
    const struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES];
    int status = 1;
    database_url = getenv("DATABASE_URL");
    if (argc != 3 || !database_url) {
        fputs("usage: DATABASE_URL=postgresql://... notes ADDRESS:PORT MIGRATIONS\n", stderr);
        return 2;
    }
    address = argv[1];
    migrations = argv[2];
    struct skein_http_router *router = skein_http_router_open();
    if (add_routes(router) && skein_runtime_run(&options, run, router, &status, why) < 0)
        fprintf(stderr, "notes: %s\n", why);
    skein_http_router_close(router);
    return status;
}
