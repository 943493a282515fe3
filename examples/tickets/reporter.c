/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The destination of the ticket service's export. It stores each change of an order once, in SQLite
 * or PostgreSQL, and numbers the changes of each event. It also prints each change that it stores.
 *
 *     ./reporter ADDRESS:PORT DATABASE_URL
 */
#include "tickets.h"

#include <skein/db.h>

struct batch {
    struct report_page page;
    struct skein_arena arena;
};

/* A batch comes again if its answer was lost, so a known id is skipped. */
static int
store(struct skein_db *db, void *arg)
{
    static const char sql[] =
        "INSERT INTO changes VALUES ($1, $2, (SELECT COALESCE(MAX(serial), 0) + 1 FROM changes "
        "WHERE event = $2), $3) ON CONFLICT (id) DO NOTHING";
    struct batch *batch = arg;
    for (size_t i = 0; i < batch->page.count; i++) {
        const struct report *report = &batch->page.items[i];
        struct skein_bytes json;
        int64_t rc = skein_struct_write(SKEIN_AS(order, &report->order), SKEIN_ENCODING_JSON,
                                        &batch->arena, &json, NULL);
        if (rc < 0)
            return (int)rc;
        struct skein_db_value values[] = {skein_db_text(report->id),
                                          skein_db_text(report->order.owner),
                                          skein_db_text((const char *)json.data)};
        if ((rc = skein_db_exec(db, sql, values, 3, SKEIN_NEVER)) < 0)
            return (int)rc;
        if (rc > 0)
            printf("%s %s %s\n", report->order.owner, report->order.id,
                   SKEIN_TYPE(state)->enumerators[report->order.state]);
    }
    fflush(stdout);
    return 0;
}

static int
post_reports(struct skein_http_exchange *x, void *arg)
{
    struct skein_db_pool **pool = skein_http_main_state();
    struct batch batch = {.arena = skein_http_arena(x)};
    int rc = skein_http_read_struct(x, SKEIN_AS(report_page, &batch.page), SKEIN_NEVER);
    if (rc == 0)
        rc = skein_db_transact(*pool, 0, store, &batch, NULL, skein_deadline_in(10 * SKEIN_SECOND));
    return rc < 0 ? rc : skein_http_reply_text(x, 200, "");
}

static int
create_table(struct skein_db *db, void *arg)
{
    return skein_db_script(db,
                           "CREATE TABLE IF NOT EXISTS changes (id TEXT PRIMARY KEY, event TEXT, "
                           "serial BIGINT, change TEXT, UNIQUE (event, serial))",
                           SKEIN_NEVER);
}

static int
start(void *state, struct skein_scope *scope, void *url, char why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_db_pool **pool = state;
    struct skein_db_error error;
    int rc = skein_db_pool_open_why(pool, url, NULL, why);
    if (rc == 0 && (rc = skein_db_transact(*pool, 0, create_table, NULL, &error,
                                           skein_deadline_in(10 * SKEIN_SECOND))) < 0)
        snprintf(why, SKEIN_WHY_BYTES_MAX, "cannot create the table: %.400s", error.text);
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
    static const struct skein_http_route_row routes[] = {{"POST", "/reports", post_reports},
                                                         {NULL}};
    if (argc != 3) {
        fputs("usage: reporter ADDRESS:PORT DATABASE_URL\n", stderr);
        return 64;
    }
    struct skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    options.server.listen = argv[1];
    options.routes = routes;
    options.shard_count = 1;
    options.state_bytes = sizeof(struct skein_db_pool *);
    options.start = start;
    options.stop = stop;
    options.arg = argv[2];
    return skein_http_main_with(&options);
}
