/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs three unchanged nodes of the ticket service while they crash, are cut off, split into
 * partitions, are upgraded and are restored from a backup. docs/tutorials/tickets.md builds it.
 *
 * Every hold must end, and no seat may be sold twice. The provider's ledger, the buyers' tickets
 * and the reports, which this test receives itself, must agree with the orders.
 */
#include "tickets.h"

#include <skein/sim_http.h>

#define FLAGS                                                                             \
    " --listen 0.0.0.0:7001 --preset testing --provider http://provider:9000 --reporter " \
    "http://10.0.0.5:9001"

enum {
    ORDER_COUNT_MAX = 200,
    EVENT_COUNT = 3,
    SEAT_COUNT = 40,
    BUYER_COUNT = 5,
    REPLY_BYTES = 32768
};

/* Order n has the id "order-n", and belongs to the event n % EVENT_COUNT. */
static struct known {
    bool is_placed;
    bool is_older; /* than the restore, which may have undone what others have seen of it */
    enum state reported;
    char report_ids[STATE_COUNT][64]; /* an order has each state at most once */
} known[ORDER_COUNT_MAX];

static struct skein_sim *sim;
static char bearer[256];
static int order_count;
static bool is_operating = true;

static void
sleep_ms(uint64_t ms)
{
    skein_sleep(skein_deadline_in(ms * SKEIN_MS));
}

/* Repeats a request on random nodes until one answers, and reads a successful reply. */
static int
http(const char *method, const char *path, const char *body, const struct skein_type *type,
     void *out_value, struct skein_arena *arena)
{
    char url[160], reply[REPLY_BYTES];
    struct skein_http_field headers[] = {{"authorization", bearer},
                                         {"content-type", "application/json"}};
    struct skein_http_request request = {method, url, headers, 2, body, strlen(body)};
    int status;
    do {
        snprintf(url, sizeof url, "https://node%d:7001/v1/acme/%s", (int)(skein_random() % 3) + 1,
                 path);
        status = skein_sim_fetch(&request, reply, sizeof reply);
    } while ((status < 0 || status >= 500) && !skein_cancelled());
    if (status >= 400 && status != 404 && status != 409)
        skein_sim_fail(sim, "%s is answered with %d: %s", path, status, reply);
    if (status / 100 == 2 && type &&
        skein_struct_read(type, out_value, SKEIN_ENCODING_JSON, reply, strlen(reply), arena, NULL) <
            0)
        skein_sim_fail(sim, "%s is answered with %s", path, reply);
    return status;
}

/* ---- buyers, the reporter and the operator ---- */

static void
buy(void *arg)
{
    while (order_count < ORDER_COUNT_MAX && (is_operating || !skein_sim_calm(sim))) {
        int n = order_count++, seat = (int)(skein_random() % SEAT_COUNT) + 1;
        char path[96], body[128], seats[32] = "\"wait_for\":2";
        if (n % 11 != 0)
            snprintf(seats, sizeof seats, "\"seats\":[%d]", seat);
        snprintf(path, sizeof path, "events/e%d/orders/order-%d", n % EVENT_COUNT, n);
        snprintf(body, sizeof body, "{\"buyer\":\"b%d\",\"ttl_ms\":%d,\"promo\":\"%s\",%s}",
                 n % BUYER_COUNT, 300 + n % 7 * 500, n % 13 == 12 ? "half" : "", seats);
        known[n].is_placed = http("PUT", path, body, NULL, NULL, NULL) == 201;
        if (known[n].is_placed && n % 8 != 0)
            http("POST", strcat(path, n % 8 == 4 ? "/cancel" : "/confirm"), "", NULL, NULL, NULL);
        sleep_ms(skein_random() % 600);
        snprintf(path, sizeof path, "events/e%d/transfers/transfer-%d", n % EVENT_COUNT, n);
        snprintf(body, sizeof body, "{\"from\":\"b%d\",\"to\":\"b%d\",\"seat\":%d}",
                 n % BUYER_COUNT, (int)(skein_random() % BUYER_COUNT), seat);
        if (http("PUT", path, body, NULL, NULL, NULL) == 200)
            SKEIN_SOMETIMES("tickets.transferred");
    }
}

/* An order passes through its states in the order of their enum. */
static void
judge_report(const struct report *report)
{
    if (strncmp(report->order.id, "order-", strlen("order-")) != 0)
        return;
    struct known *order = &known[strtol(report->order.id + strlen("order-"), NULL, 10)];
    enum state state = report->order.state;
    if (order->is_older || strcmp(order->report_ids[state], report->id) == 0)
        return;
    if (order->report_ids[state][0] || state < order->reported)
        skein_sim_fail(sim, "%s is reported twice or out of order", report->order.id);
    order->reported = state;
    snprintf(order->report_ids[state], sizeof order->report_ids[state], "%s", report->id);
}

static int
receive_reports(struct skein_http_exchange *x, void *arg)
{
    struct report_page page;
    int rc = skein_http_read_struct(x, SKEIN_AS(report_page, &page), SKEIN_NEVER);
    for (size_t i = 0; rc == 0 && i < page.count; i++)
        judge_report(&page.items[i]);
    return rc < 0 ? rc : skein_http_reply_text(x, skein_random() % 8 ? 200 : 503, "");
}

/* This is refused while a node is down. The simulator then splits the partitions further. */
static void
partition_sometimes(void)
{
    if (skein_random() % 4 == 0)
        return;
    while (skein_sim_manage(sim, "rebalance", "{\"partitions\":4}", NULL) < 0)
        sleep_ms(100);
}

static void
operate(void *arg)
{
    bool restores = skein_random() % 3 == 0;
    partition_sometimes();
    sleep_ms(skein_random() % 3000);
    if (restores)
        skein_sim_backup(sim);
    for (uint32_t node = 1; node <= 3; node++) {
        sleep_ms(skein_random() % 1000);
        skein_sim_set_command(sim, node, "./tickets2.so" FLAGS);
        skein_sim_restart(sim, node);
    }
    if (restores) {
        for (int n = 0; n < order_count; n++)
            known[n].is_older = true;
        skein_sim_restore(sim);
        SKEIN_SOMETIMES("tickets.restored");
        partition_sometimes();
    }
    sleep_ms(2000);
    is_operating = false;
}

/* ---- the end ---- */

/* Returns false if there is no such order. */
static bool
await_order(int n, struct order *out_order)
{
    char path[96];
    snprintf(path, sizeof path, "events/e%d/orders/order-%d", n % EVENT_COUNT, n);
    while (http("GET", path, "", SKEIN_AS(order, out_order), NULL) == 200) {
        enum state state = out_order->state;
        if (state != HELD && state != PAYING && state != LATE && state != REFUNDING &&
            (known[n].is_older || known[n].reported == state))
            return true;
        sleep_ms(200);
    }
    if (known[n].is_placed && !known[n].is_older)
        skein_sim_fail(sim, "order-%d is lost", n);
    return false;
}

static void
check_payment(int n, enum state state)
{
    static const char due[STATE_COUNT] = {[SOLD] = 'c', [DECLINED] = 'd', [REFUNDED] = 'r'};
    char ledger[REPLY_BYTES], key[32];
    struct skein_http_request request = {"GET", "http://provider:9000/ledger"};
    while (skein_sim_fetch(&request, ledger, sizeof ledger) != 200)
        continue;
    snprintf(key, sizeof key, "/order-%d ", n);
    const char *line = strstr(ledger, key);
    int entry = line ? line[strlen(key)] : 0;
    /* The provider remembers the charges and refunds that a restore has made the service forget. */
    bool is_forgotten =
        known[n].is_older && entry != '!' && (!due[state] || (state == SOLD && entry == 'r'));
    if (entry != due[state] && !is_forgotten)
        skein_sim_fail(sim, "the ledger has '%c' for order-%d, which is %s", entry ? entry : '-', n,
                       SKEIN_TYPE(state)->enumerators[state]);
    if (state == REFUNDED)
        SKEIN_SOMETIMES("tickets.refunded");
}

/* Whether the buyers have one ticket for each sold seat, and no others. */
static bool
have_tickets(int sales[EVENT_COUNT][SEAT_COUNT + 1])
{
    SKEIN_LOCAL_ARENA(arena);
    int tickets[EVENT_COUNT][SEAT_COUNT + 1] = {{0}};
    for (int buyer = 0; buyer < BUYER_COUNT; buyer++) {
        struct ticket_page page = {0};
        char path[32];
        snprintf(path, sizeof path, "buyers/b%d/tickets", buyer);
        http("GET", path, "", SKEIN_AS(ticket_page, &page), &arena);
        for (size_t i = 0; i < page.count; i++)
            tickets[page.items[i].event[strlen("acme/e")] - '0'][page.items[i].seat]++;
    }
    return memcmp(tickets, sales, sizeof tickets) == 0;
}

static void
check_end(void)
{
    int sales[EVENT_COUNT][SEAT_COUNT + 1] = {{0}};
    struct order order;
    for (int n = 0; n < order_count; n++) {
        if (!await_order(n, &order))
            continue;
        check_payment(n, order.state);
        for (uint32_t i = 0; order.state == SOLD && i < order.seat_count; i++)
            if (sales[n % EVENT_COUNT][order.seats[i]]++ > 0)
                skein_sim_fail(sim, "a seat of order-%d is sold twice", n);
    }
    while (!have_tickets(sales))
        sleep_ms(500);
}

static int
workload(struct skein_sim *run, void *arg)
{
    char why[SKEIN_WHY_BYTES_MAX], path[32];
    struct skein_http_server *server;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = "0.0.0.0:9001";
    options.handler = receive_reports;
    sim = run;
    int rc = skein_http_server_start(&server, &options, why);
    if (rc < 0)
        return rc;
    snprintf(bearer, sizeof bearer, "Bearer %s",
             skein_sim_token(sim, "acme", "admin:acme/,sell:acme/"));
    for (int event = 0; event < EVENT_COUNT; event++) {
        snprintf(path, sizeof path, "events/e%d", event);
        http("PUT", path, "{\"seats\":40,\"cents\":1000}", NULL, NULL, NULL);
    }
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (int i = 0; i < 5 && rc == 0; i++)
        rc = skein_spawn(&scope, "client", i == 0 ? operate : buy, NULL, SKEIN_STACK_LARGE);
    skein_scope_join(&scope);
    check_end();
    skein_http_server_stop(server, 0);
    return rc;
}

int
main(int argc, char **argv)
{
    struct skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    struct skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
    setup.cluster = "./tickets.so" FLAGS;
    setup.machines[0] = "provider: ./provider.so 0.0.0.0:9000 800";
    setup.spared = "provider";
    program.options.workload_main = workload;
    program.options.faults_ns = 6 * SKEIN_SECOND;
    return skein_sim_main_with(&program, &setup, argc, argv);
}
