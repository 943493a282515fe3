/* SPDX-License-Identifier: Apache-2.0 */
/*
 * For the section `sales` of bench/run: one event sells its seats, and each ticket also goes into
 * its buyer's index, either by a message or in one transaction with the sale.
 *
 *     bench_sales NODE-FLAG...
 *     GET /sell/message, GET /sell/transaction       sell the next seat
 *     GET /sold, GET /indexed                        count the event's sales, or the buyers'
 * tickets
 */
#include <stdatomic.h>
#include <stdio.h>

#include "skein/typed.h"

enum { BUYER_COUNT = 500 };

struct owner {
    const char *owner;
};
struct total {
    const char *owner;
    uint64_t count;
};
struct totals {
    bool of_buyers;
};
struct ticket {
    const char *owner;
    uint64_t seat;
};
struct sale {
    const char *owner, *buyer;
    uint64_t seat;
    bool sends;
};
SKEIN_STRUCT(owner, SKEIN_MEMBER(owner))
SKEIN_STRUCT(total, SKEIN_MEMBER(owner), SKEIN_MEMBER(count))
SKEIN_STRUCT(totals, SKEIN_MEMBER(of_buyers))
SKEIN_STRUCT(ticket, SKEIN_MEMBER(owner), SKEIN_MEMBER(seat))
SKEIN_STRUCT(sale, SKEIN_MEMBER(owner), SKEIN_MEMBER(buyer), SKEIN_MEMBER(seat),
             SKEIN_MEMBER(sends))
SKEIN_PAGE(total_page, total)
SKEIN_TABLE(events, owner, total)
SKEIN_TABLE(seats, ticket, owner)
SKEIN_TABLE(buyers, owner, total)
SKEIN_TABLE(tickets, ticket, owner)

static int
sell(struct skein_step *step, const struct sale *sale)
{
    struct ticket seat = {sale->owner, sale->seat}, ticket = {sale->buyer, sale->seat};
    struct owner buyer;
    struct total sold;
    if (seats_get(step, seat, &buyer))
        return 409;
    seats_put(step, seat, &(struct owner){sale->buyer});
    events_get(step, (struct owner){sale->owner}, &sold);
    events_put(step, (struct owner){sale->owner}, &(struct total){sale->owner, sold.count + 1});
    if (sale->sends)
        skein_step_send(step, SKEIN_AS(ticket, &ticket));
    return 0;
}

static int
grant(struct skein_step *step, const struct ticket *ticket)
{
    struct owner buyer = {ticket->owner};
    struct total held;
    tickets_put(step, *ticket, &(struct owner){"final"});
    buyers_get(step, buyer, &held);
    buyers_put(step, buyer, &(struct total){ticket->owner, held.count + 1});
    return 0;
}

static int
list_totals(struct skein_step *step, const struct totals *totals, struct total_page *page)
{
    page->count = (totals->of_buyers ? buyers_page : events_page)(step, (struct owner){0}, 0, NULL,
                                                                  BUYER_COUNT, &page->items);
    return 0;
}

static const struct skein_typed_machine machine = {
    .name = "sales",
    .requests = SKEIN_REQUESTS(SKEIN_ACTION(sale, sell), SKEIN_ACTION(ticket, grant),
                               SKEIN_QUERY(totals, total_page, list_totals)),
    .tables = SKEIN_TABLES(&events, &seats, &buyers, &tickets),
    .routed_by = "owner",
    .outbox_edition = 1};

/* A taken seat refuses the whole transaction, so that needs no read. */
static int
sell_and_grant(struct skein_caller *caller, void *arg)
{
    const struct sale *sale = arg;
    const struct ticket ticket = {sale->buyer, sale->seat};
    int rc = skein_typed_call(caller, SKEIN_AS(sale, sale), SKEIN_NO_REPLY, SKEIN_NEVER);
    return rc < 0
               ? rc
               : skein_typed_call(caller, SKEIN_AS(ticket, &ticket), SKEIN_NO_REPLY, SKEIN_NEVER);
}

static int
get_sale(struct skein_http_exchange *x, void *sends)
{
    static _Atomic uint64_t seat_count;
    struct skein_caller caller = {&machine, x};
    char buyer[24];
    struct sale sale = {"final", buyer, ++seat_count, sends != NULL};
    snprintf(buyer, sizeof buyer, "buyer-%u", (unsigned)(sale.seat % BUYER_COUNT));
    int rc = sends ? skein_typed_call(&caller, SKEIN_AS(sale, &sale), SKEIN_NO_REPLY, SKEIN_NEVER)
                   : skein_typed_transact(&caller, sell_and_grant, &sale, SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_reply_text(x, 200, "");
}

static int
get_total(struct skein_http_exchange *x, void *of_buyers)
{
    struct skein_caller caller = {&machine, x};
    struct totals totals = {of_buyers != NULL};
    struct total_page page;
    struct total sum = {0};
    int rc = skein_typed_list(&caller, SKEIN_AS(totals, &totals), SKEIN_AS(total_page, &page), 1,
                              BUYER_COUNT, SKEIN_NEVER);
    for (size_t i = 0; rc == 0 && i < page.count; i++)
        sum.count += page.items[i].count;
    return rc < 0 ? rc : skein_http_reply_struct(x, 200, SKEIN_AS(total, &sum));
}

int
main(int argc, char **argv)
{
    static bool yes = true;
    static const struct skein_http_route_row routes[] = {{"GET", "/sell/message", get_sale, &yes},
                                                         {"GET", "/sell/transaction", get_sale},
                                                         {"GET", "/sold", get_total},
                                                         {"GET", "/indexed", get_total, &yes},
                                                         {NULL}};
    const struct skein_node_options options = {.routes = routes, .transaction_edition = 1};
    return skein_typed_main(&machine, &options, argc, argv);
}
