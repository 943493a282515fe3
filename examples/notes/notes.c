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
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/db.h"
#include "skein/http_main.h"
#include "skein/http_middleware.h"
#include "skein/json.h"

/* Replies with the statement's only row. Errors become a status: 404 if there is no row, and 503 if
 * the database is down. */
static int
reply_row(struct skein_http_exchange *x, int status, const char *sql,
          const struct skein_db_value *params, size_t count)
{
    struct skein_db_pool **pool = skein_http_main_state();
    struct skein_db_error error;
    struct skein_json json;
    skein_http_begin_json(x, &json);
    int rc = skein_db_pool_json_row(*pool, &json, NULL, sql, params, count, &error,
                                    skein_deadline_in(5 * SKEIN_SECOND));
    if (rc < 0 && strcmp(skein_db_error_constraint(&error), "notes_title_key") == 0)
        return skein_http_reply_problem(x, 409, "a note with that title exists");
    return rc < 0 ? rc : skein_http_end_json(x, status, &json);
}

static bool
parse_id(const char *text, struct skein_db_value *out_id)
{
    size_t digits = strspn(text, "0123456789");
    *out_id = skein_db_int(strtoll(text, NULL, 10));
    return digits > 0 && digits < 19 && !text[digits];
}

static int
list_notes(struct skein_http_exchange *x, void *sql)
{
    struct skein_db_pool **pool = skein_http_main_state();
    const char *after = skein_http_query(x, "after");
    struct skein_db_value id;
    struct skein_json json;
    if (!parse_id(after ? after : "0", &id))
        return skein_http_reply_problem(x, 400, "after is the id of a note");
    skein_http_begin_json(x, &json);
    int64_t rc = skein_db_pool_json_rows(*pool, &json, NULL, sql, &id, 1, NULL,
                                         skein_deadline_in(5 * SKEIN_SECOND));
    return rc < 0 ? (int)rc : skein_http_end_json(x, 200, &json);
}

static int
with_id(struct skein_http_exchange *x, void *sql)
{
    struct skein_db_value id;
    return parse_id(skein_http_param(x, "id"), &id) ? reply_row(x, 200, sql, &id, 1)
                                                    : -SKEIN_ENOTFOUND;
}

/* Gets the string under @key, or NULL if there is no such key. Returns 0; -SKEIN_EINVALID for a
 * value of another kind; -SKEIN_ENOMEM. */
static int
get_text(struct skein_http_exchange *x, struct skein_json_value object, const char *key,
         const char **out_text)
{
    char *text = skein_http_alloc(x, object.bytes);
    *out_text = NULL;
    if (!text)
        return -SKEIN_ENOMEM;
    for (struct skein_json_value at = {0}; skein_json_next(object, &at);) {
        text[skein_json_unquote(at, text)] = 0;
        skein_json_next(object, &at); /* the key's value */
        if (strcmp(text, key) != 0)
            continue;
        if (at.text[0] != '"')
            return -SKEIN_EINVALID;
        text[skein_json_unquote(at, text)] = 0;
        *out_text = text;
        break;
    }
    return 0;
}

static int
create_note(struct skein_http_exchange *x, void *sql)
{
    struct skein_json_value note;
    const char *title = NULL, *body = NULL;
    int rc = skein_http_parse_json(x, &note, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    if (note.text[0] == '{' && (rc = get_text(x, note, "title", &title)) == 0)
        rc = get_text(x, note, "body", &body);
    if (rc == -SKEIN_ENOMEM)
        return rc;
    if (rc < 0 || !title || strlen(title) > 200)
        return skein_http_reply_problem(
            x, 400, "a note has a title of at most 200 bytes, and may have a body");
    struct skein_db_value params[] = {skein_db_text(title), skein_db_text(body)};
    return reply_row(x, 201, sql, params, 2);
}

static char list_sql[] = "SELECT * FROM notes WHERE id > $1 ORDER BY id LIMIT 100";
static char create_sql[] = "INSERT INTO notes (title, body) VALUES ($1, $2) RETURNING *";
static char get_sql[] = "SELECT * FROM notes WHERE id = $1";
static char delete_sql[] = "DELETE FROM notes WHERE id = $1 RETURNING *";
static const struct skein_http_route_row routes[] = {
    {"GET", "/notes", list_notes, list_sql},       {"POST", "/notes", create_note, create_sql},
    {"GET", "/notes/:id", with_id, get_sql},       {"DELETE", "/notes/:id", with_id, delete_sql},
    {"GET", "/metrics", skein_http_serve_metrics}, {NULL},
};

static int
start(void *state, struct skein_scope *scope, void *migrations, char why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_db_pool **pool = state;
    int rc = skein_db_pool_open_why(pool, getenv("DATABASE_URL"), NULL, why);
    if (rc == 0 && skein_shard_index() == 0)
        rc = skein_db_pool_migrate(*pool, migrations, why, skein_deadline_in(60 * SKEIN_SECOND));
    return rc;
}

static void
stop(void *state, void *arg)
{
    skein_db_pool_close(*(struct skein_db_pool **)state);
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
    options.server.on_error = skein_http_errors_as_json;
    options.routes = routes;
    options.state_bytes = sizeof(struct skein_db_pool *);
    options.start = start;
    options.stop = stop;
    options.arg = argv[2];
    return skein_http_main_with(&options);
}
