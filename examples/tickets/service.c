/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the ticket service does outside of its replicated state: the HTTP API, and the calls of the
 * payment provider and of the reporter.
 *
 *     cc -O2 -o tickets machine.c service.c $(pkg-config --cflags --libs skein)
 */
#include "tickets.h"

#include <skein/http_client.h>
#include <skein/http_middleware.h>
#include <skein/token.h>

static struct settings {
    const char *provider, *reporter;
} settings;

/* ---- the handlers of messages, which Skein repeats until they succeed ---- */

/* Returns the response's status, or an error. Each shard's state is its HTTP client. */
static int
post(struct skein_attempt *attempt, const char *url, const struct skein_type *type,
     const void *value)
{
    struct skein_http_client **client = skein_http_main_state();
    struct skein_http_field headers[] = {{"content-type", "application/json"},
                                         {"idempotency-key", attempt->messages->id}};
    struct skein_http_exchange *x = NULL;
    struct skein_bytes body;
    const char *reply;
    int rc = skein_struct_write(type, value, SKEIN_ENCODING_JSON, attempt->arena, &body, NULL);
    if (rc < 0)
        return rc;
    struct skein_http_request request = {"POST", url, headers, 2, body.data, body.count};
    rc = skein_http_fetch(*client, &request, &x, attempt->deadline_ns);
    if (rc == 0)
        rc = skein_http_body(x, &reply, NULL, attempt->deadline_ns);
    if (rc == 0)
        rc = skein_http_status(x);
    skein_http_close(x);
    return rc;
}

int
pay(struct skein_attempt *attempt, const struct payment *payment, struct advance *result)
{
    char url[512];
    snprintf(url, sizeof url, "%s/%s", settings.provider,
             payment->is_refund ? "refunds" : "charges");
    int status = post(attempt, url, SKEIN_AS(payment, payment));
    *result = (struct advance){payment->owner, payment->id, payment->is_refund ? REFUNDED : SOLD};
    if (status != 402 || payment->is_refund)
        return status;
    result->to = DECLINED;
    return 0;
}

int
notify(struct skein_attempt *attempt, struct report *reports, size_t count)
{
    struct report_page page = {reports, count};
    for (size_t i = 0; i < count; i++)
        reports[i].id = attempt->messages[i].id;
    return post(attempt, settings.reporter, SKEIN_AS(report_page, &page));
}

/* ---- the HTTP API ---- */

struct request {
    struct skein_caller caller;
    char owner[OWNER_BYTES];
    const char *id, *after;
};

/* What a route does, and the scope that a token needs for it. */
struct action {
    const char *scope;
    int (*run)(struct skein_http_exchange *x, struct request *request);
};

static const char *
or_empty(const char *text)
{
    return text ? text : "";
}

static bool
is_name(const char *text)
{
    return strlen(text) < NAME_BYTES &&
           !text[strspn(text, "abcdefghijklmnopqrstuvwxyz0123456789-")];
}

static int
serve(struct skein_http_exchange *x, void *arg)
{
    const struct action *action = arg;
    const char *tenant = skein_http_param(x, "tenant"), *buyer = skein_http_param(x, "buyer");
    const char *name = buyer ? buyer : or_empty(skein_http_param(x, "event"));
    struct request request = {.caller = {&ticket_machine, x},
                              .id = or_empty(skein_http_param(x, "id")),
                              .after = or_empty(skein_http_query(x, "after"))};
    if (!is_name(tenant) || !is_name(name) || !is_name(request.id) || !is_name(request.after))
        return skein_http_reply_problem(x, 400, "a name has up to 23 of a-z, 0-9 and -");
    snprintf(request.owner, sizeof request.owner, "%s/%s%s", tenant, buyer ? "@" : "", name);
    if (!skein_token_allows(skein_token_of_request(x), action->scope, request.owner,
                            strlen(tenant) + 1))
        return skein_http_reply_problem(x, 403, "the token lacks the scope for this tenant");
    return action->run(x, &request);
}

static int
put_event(struct skein_http_exchange *x, struct request *request)
{
    struct create create;
    int rc = skein_http_read_struct(x, SKEIN_AS(create, &create), SKEIN_NEVER);
    if (rc < 0)
        return rc;
    if (create.seats < 1 || create.seats > 50000 || create.cents < 1 || create.cents > 1000000)
        return skein_http_reply_problem(x, 400, "give 1 to 50000 seats, and 1 to 1000000 cents");
    create.owner = request->owner;
    return skein_typed_reply(&request->caller, 201, SKEIN_AS(create, &create));
}

static int
put_order(struct skein_http_exchange *x, struct request *request)
{
    struct order order;
    int rc = skein_http_read_struct(x, SKEIN_AS(order, &order), SKEIN_NEVER);
    if (rc < 0)
        return rc;
    if (!order.buyer[0] || !is_name(order.buyer) || order.ttl_ms < 1 || order.ttl_ms > 3600000)
        return skein_http_reply_problem(x, 400, "give a buyer's name, and a ttl_ms up to 3600000");
    if ((order.seat_count > 0) == (order.wait_for > 0) || order.wait_for > ORDER_SEATS_MAX)
        return skein_http_reply_problem(x, 400, "give either seats or a wait_for of 1 to 8");
    strcpy(order.owner, request->owner);
    strcpy(order.id, request->id);
    order.state = FREE;
    order.cents = 0;
    return skein_typed_reply(&request->caller, 201, SKEIN_AS(order, &order));
}

static int
get_order(struct skein_http_exchange *x, struct request *request)
{
    struct order_key key = {request->owner, request->id};
    return skein_typed_reply(&request->caller, 200, SKEIN_AS(order_key, &key));
}

static int
confirm_order(struct skein_http_exchange *x, struct request *request)
{
    struct advance advance = {request->owner, request->id, PAYING};
    return skein_typed_reply(&request->caller, 200, SKEIN_AS(advance, &advance));
}

#if VERSION >= 2
static int
cancel_order(struct skein_http_exchange *x, struct request *request)
{
    struct advance advance = {request->owner, request->id, CANCELLED};
    return skein_typed_reply(&request->caller, 200, SKEIN_AS(advance, &advance));
}
#endif

static int
put_transfer(struct skein_http_exchange *x, struct request *request)
{
    struct transfer transfer;
    int rc = skein_http_read_struct(x, SKEIN_AS(transfer, &transfer), SKEIN_NEVER);
    if (rc < 0)
        return rc;
    if (!transfer.to[0] || !is_name(transfer.to))
        return skein_http_reply_problem(x, 400, "give a buyer's name as `to`");
    strcpy(transfer.owner, request->owner);
    strcpy(transfer.id, request->id);
    return skein_typed_reply(&request->caller, 200, SKEIN_AS(transfer, &transfer));
}

/* A browser that follows from the cursor of the first page misses no change. */
static int
get_seats(struct skein_http_exchange *x, struct request *request)
{
    struct seat_key after = {request->owner, (uint32_t)strtoul(request->after, NULL, 10)};
    struct seat_page page;
    request->caller.wants_cursor = true;
    int rc = skein_typed_call(&request->caller, SKEIN_AS(seat_key, &after),
                              SKEIN_AS(seat_page, &page), SKEIN_NEVER);
    page.cursor = request->caller.cursor;
    return rc < 0 ? rc : skein_http_reply_struct(x, 200, SKEIN_AS(seat_page, &page));
}

static int
follow_seats(struct skein_http_exchange *x, struct request *request)
{
    char prefix[OWNER_BYTES + sizeof "seat//"];
    snprintf(prefix, sizeof prefix, "seat/%s/", request->owner);
    return skein_typed_stream(&request->caller, prefix, skein_http_query(x, "cursor"));
}

static int
get_orders(struct skein_http_exchange *x, struct request *request)
{
    struct list_orders list = {request->owner, request->after};
    return skein_typed_reply(&request->caller, 200, SKEIN_AS(list_orders, &list));
}

static int
get_tickets(struct skein_http_exchange *x, struct request *request)
{
    struct ticket_key after = {request->owner, or_empty(skein_http_query(x, "event")),
                               (uint32_t)strtoul(request->after, NULL, 10)};
    return skein_typed_reply(&request->caller, 200, SKEIN_AS(ticket_key, &after));
}

/* A tenant's events lie in all partitions. */
static int
get_events(struct skein_http_exchange *x, struct request *request)
{
    struct event_key after = {strcat(request->owner, request->after)};
    struct event_page page;
    int rc = skein_typed_list(&request->caller, SKEIN_AS(event_key, &after),
                              SKEIN_AS(event_page, &page), 1, PAGE_ITEMS, SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_reply_struct(x, 200, SKEIN_AS(event_page, &page));
}

#define EVENT "/v1/:tenant/events/:event"

static const struct skein_http_route_row routes[] = {
    {SKEIN_HTTP_USE, "/v1", skein_http_measure},
    {SKEIN_HTTP_USE, "/v1", skein_token_http},
    {"GET", "/v1/:tenant/events", serve, &(struct action){"admin", get_events}},
    {"GET", "/v1/:tenant/buyers/:buyer/tickets", serve, &(struct action){"admin", get_tickets}},
    {"PUT", EVENT, serve, &(struct action){"admin", put_event}},
    {"GET", EVENT "/seats", serve, &(struct action){"watch", get_seats}},
    {"GET", EVENT "/live", serve, &(struct action){"watch", follow_seats}},
    {"GET", EVENT "/orders", serve, &(struct action){"admin", get_orders}},
    {"PUT", EVENT "/orders/:id", serve, &(struct action){"sell", put_order}},
    {"GET", EVENT "/orders/:id", serve, &(struct action){"sell", get_order}},
    {"POST", EVENT "/orders/:id/confirm", serve, &(struct action){"sell", confirm_order}},
#if VERSION >= 2
    {"POST", EVENT "/orders/:id/cancel", serve, &(struct action){"sell", cancel_order}},
#endif
    {"PUT", EVENT "/transfers/:id", serve, &(struct action){"sell", put_transfer}},
    {NULL},
};

/* ---- the program ---- */

static int
start_shard(void *client, struct skein_scope *scope, void *arg, char why[SKEIN_WHY_BYTES_MAX])
{
    return skein_http_client_open_why(client, NULL, why);
}

static void
stop_shard(void *client, void *arg)
{
    skein_http_client_close(*(struct skein_http_client **)client);
}

int
main(int argc, char **argv)
{
    static const struct skein_option rows[] = {
        {"provider", "URL", "http://127.0.0.1:9000", "The payment provider.", skein_option_text,
         SKEIN_OPTION_FIELD(struct settings, provider)},
        {"reporter", "URL", "http://127.0.0.1:9001/reports", "Where each change of an order goes.",
         skein_option_text, SKEIN_OPTION_FIELD(struct settings, reporter)}};
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    options.routes = routes;
    options.authenticates = true;
    options.state_bytes = sizeof(struct skein_http_client *);
    options.start_shard = start_shard;
    options.stop_shard = stop_shard;
    SKEIN_NODE_SETTINGS(options, rows, settings);
    return skein_typed_main(&ticket_machine, &options, argc, argv);
}
