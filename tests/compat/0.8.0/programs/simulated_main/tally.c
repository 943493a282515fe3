/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An ordinary service with a count in SQLite, which ../simulated_main.c runs. `tally NAME` answers
 * with its name, its variable COLOUR, the stored count, the requests and the SIGHUPs of this
 * process, and the year of the C library's clock.
 */
#define SKEIN_NO_OLD_FORMS
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include <skein/core.h>
#include <skein/db.h>
#include <skein/http_main.h>

static struct skein_db_pool *pool;
static int request_count, reload_count;

static void
keep_count(void *out_count, size_t step, const struct skein_db_row *row)
{
    *(int *)out_count = (int)row->values[0].integer;
}

static int
serve(struct skein_http_exchange *x, void *name)
{
    const char *sql = strcmp(skein_http_method(x), "POST") == 0
                          ? "INSERT INTO marks VALUES (NULL, zeroblob(20000)) RETURNING id"
                          : "SELECT count(*) FROM marks";
    time_t now = time(NULL);
    char text[100];
    int count = 0;
    if (strcmp(skein_http_path(x), "/escape") == 0)
        fclose(fopen("escaped.txt", "w"));
    int64_t rc = skein_db_pool_query(pool, sql, NULL, 0, keep_count, &count, NULL, SKEIN_NEVER);
    snprintf(text, sizeof text, "%s %s %d %d %d %d", (char *)name, getenv("COLOUR") ?: "-", count,
             ++request_count, reload_count, 1900 + gmtime(&now)->tm_year);
    return rc < 0 ? (int)rc : skein_http_reply_text(x, 200, text);
}

static int
start(void *state, struct skein_scope *scope, void *arg, char why[SKEIN_WHY_BYTES_MAX])
{
    int rc = skein_db_pool_open_why(&pool, "sqlite:tally.db", NULL, why);
    return rc < 0 ? rc : skein_db_pool_migrate(pool, "migrations", why, SKEIN_NEVER);
}

static void
stop(void *state, void *arg)
{
    skein_db_pool_close(pool);
}

static void
reload(void *arg)
{
    reload_count++;
}

int
main(int argc, char **argv)
{
    struct skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    options.server.listen = "0.0.0.0:8080";
    options.server.handler = serve;
    options.server.arg = argv[1];
    options.shard_count = 1;
    options.start = start;
    options.stop = stop;
    options.reload = reload;
    return skein_http_main_with(&options);
}
