/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A mock of a payment provider, which charges and refunds once for each idempotency key. With
 * SLOWEST_MS above 0 it is slow, declines some cards, and fails before or after it has acted.
 *
 *     ./provider ADDRESS:PORT SLOWEST_MS
 *
 * GET /ledger has a line for each key, with c for charged, d for declined, r for refunded, or ! for
 * a refund without a charge.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/core.h>
#include <skein/http_main.h>
#include <skein/table.h>

static struct skein_table *ledger;
static uint64_t slowest_ms;

static int
pay(struct skein_http_exchange *x, void *is_refund)
{
    enum { FAIL_BEFORE, FAIL_AFTER, DECLINE, WORK, LUCK_COUNT = 20 };
    const char *key = skein_http_header(x, "idempotency-key");
    uint64_t luck = slowest_ms > 0 ? skein_random() % LUCK_COUNT : WORK;
    if (!key)
        return skein_http_reply_text(x, 400, "give the header Idempotency-Key\n");
    if (slowest_ms > 0)
        skein_sleep(skein_deadline_in(skein_random() % (slowest_ms * SKEIN_MS)));
    if (luck == FAIL_BEFORE)
        return skein_http_reply_error(x, 503);
    char state = 0;
    skein_table_read(ledger, key, strlen(key), &state, 1);
    if (is_refund)
        state = state == 'c' || state == 'r' ? 'r' : '!';
    else if (!state)
        state = luck == DECLINE ? 'd' : 'c';
    if (skein_table_write(ledger, key, strlen(key), &state, 1) < 0 || luck == FAIL_AFTER)
        return skein_http_reply_error(x, 500);
    return skein_http_reply_text(x, state == 'd' ? 402 : 200, "");
}

static int
show_ledger(struct skein_http_exchange *x, void *arg)
{
    struct skein_table *snapshot = skein_table_snapshot(ledger);
    struct skein_table_cursor *cursor = skein_table_cursor_open(snapshot, "", 0);
    struct skein_bytes key, state;
    int rc = 0;
    while (rc == 0 && skein_table_cursor_next(cursor, &key, &state) == 0) {
        char line[256];
        snprintf(line, sizeof line, "%.*s %c\n", (int)key.count, key.data, state.data[0]);
        rc = skein_http_write(x, line, strlen(line), SKEIN_NEVER);
    }
    skein_table_cursor_close(cursor);
    skein_table_close(snapshot);
    return rc < 0 ? rc : skein_http_end(x, "", 0, SKEIN_NEVER);
}

static int
start(void *state, struct skein_scope *scope, void *arg, char why[SKEIN_WHY_BYTES_MAX])
{
    return skein_table_open(&ledger, NULL, why);
}

static void
stop(void *state, void *arg)
{
    skein_table_close(ledger);
}

int
main(int argc, char **argv)
{
    static bool is_refund = true;
    static const struct skein_http_route_row routes[] = {{"POST", "/charges", pay},
                                                         {"POST", "/refunds", pay, &is_refund},
                                                         {"GET", "/ledger", show_ledger},
                                                         {NULL}};
    if (argc != 3) {
        fputs("usage: provider ADDRESS:PORT SLOWEST_MS\n", stderr);
        return 64;
    }
    slowest_ms = strtoull(argv[2], NULL, 10);
    struct skein_http_main_options options = SKEIN_HTTP_MAIN_OPTIONS_INIT;
    options.server.listen = argv[1];
    options.routes = routes;
    options.shard_count = 1;
    options.start = start;
    options.stop = stop;
    return skein_http_main_with(&options);
}
