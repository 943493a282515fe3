/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A JSON service as the manual teaches it: /one returns a random row, and /page twenty rows.
 *
 *     bench_items ADDRESS:PORT DATABASE_URL [reset]
 *
 * With `reset`, the pool has its default options. Without, it skips the reset and shares
 * connections.
 */
#include "skein/db.h"
#include "skein/http_main.h"
#include "skein/json.h"

#define TIMEOUT_NS UINT64_C(5000000000)

static bool resets;

static int
get_one(struct skein_http_exchange *x, void *arg)
{
    struct skein_db_pool **pool = skein_http_main_state();
    struct skein_db_value id = skein_db_int((int64_t)(1 + skein_random() % 10000));
    struct skein_json json;
    skein_http_begin_json(x, &json);
    int rc = skein_db_pool_json_row(*pool, &json, NULL,
                                    "SELECT id, name, price FROM items WHERE id = $1", &id, 1, NULL,
                                    skein_deadline_in(TIMEOUT_NS));
    return rc < 0 ? rc : skein_http_end_json(x, 200, &json);
}

static int
get_page(struct skein_http_exchange *x, void *arg)
{
    struct skein_db_pool **pool = skein_http_main_state();
    struct skein_db_value id = skein_db_int((int64_t)(1 + skein_random() % 9900));
    struct skein_json json;
    skein_http_begin_json(x, &json);
    int64_t rc = skein_db_pool_json_rows(
        *pool, &json, NULL, "SELECT id, name, price FROM items WHERE id >= $1 ORDER BY id LIMIT 20",
        &id, 1, NULL, skein_deadline_in(TIMEOUT_NS));
    return rc < 0 ? (int)rc : skein_http_end_json(x, 200, &json);
}

static int
start(void *state, struct skein_scope *scope, void *url, char why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_db_pool **pool = state;
    struct skein_db_pool_options options = SKEIN_DB_POOL_OPTIONS_INIT;
    options.db.skips_reset = !resets;
    int rc = skein_db_pool_open_why(pool, url, &options, why);
    return rc < 0 || resets ? rc : skein_db_pool_share(*pool, NULL);
}

static void
stop(void *state, void *url)
{
    skein_db_pool_close(*(struct skein_db_pool **)state);
}

int
main(int argc, char **argv)
{
    static const struct skein_http_route_row routes[] = {
        {"GET", "/one", get_one}, {"GET", "/page", get_page}, {NULL}};
    struct skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    resets = argc == 4 && strcmp(argv[3], "reset") == 0;
    if (argc != 3 && !resets)
        return 2;
    options.server.listen = argv[1];
    options.routes = routes;
    options.state_bytes = sizeof(struct skein_db_pool *);
    options.start = start;
    options.stop = stop;
    options.arg = argv[2];
    return skein_http_main_with(&options);
}
