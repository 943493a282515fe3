/* SPDX-License-Identifier: Apache-2.0 */
/* The replicated state of the ticket service. Whatever a command does beyond its event is a
 * message: the end of a hold, a payment, a buyer's ticket, and the report of a change. */
#include "tickets.h"

SKEIN_TABLE(events, event_key, event)
SKEIN_TABLE(seats, seat_key, seat)
SKEIN_TABLE(vacant, seat_key, seat)
SKEIN_TABLE(issued, seat_key, ticket)
SKEIN_TABLE(orders, order_key, order)
SKEIN_TABLE(waiting, waiting_key, order)
SKEIN_TABLE(transfers, order_key, transfer)
SKEIN_TABLE(tickets, ticket_key, ticket) /* in the buyer's partition */

/* ---- seats and tickets ---- */

static void
set_seat(struct skein_step *step, struct seat_key key, enum state state)
{
    struct seat seat;
    struct event event;
    seats_get(step, key, &seat);
    events_get(step, (struct event_key){key.owner}, &event);
    event.free += (state == FREE) - (seat.state == FREE);
    seat.state = state;
    seats_put(step, key, &seat);
    events_put(step, (struct event_key){key.owner}, &event);
    if (state == FREE)
        vacant_put(step, key, &seat);
    else
        vacant_remove(step, key);
    struct change change = {.value = state};
    snprintf(change.key, sizeof change.key, "seat/%s/%u", key.owner, key.seat);
    skein_step_emit(step, change.key, SKEIN_AS(change, &change));
}

static struct ticket
ticket_of(struct seat_key key, const char *buyer)
{
    struct ticket ticket = {.seat = key.seat};
    int tenant_bytes = (int)strcspn(key.owner, "/");
    snprintf(ticket.owner, sizeof ticket.owner, "%.*s/@%s", tenant_bytes, key.owner, buyer);
    snprintf(ticket.event, sizeof ticket.event, "%s", key.owner);
    return ticket;
}

static void
sell_seat(struct skein_step *step, struct seat_key key, const char *buyer)
{
    struct ticket ticket = ticket_of(key, buyer);
    set_seat(step, key, SOLD);
    issued_put(step, key, &ticket);
    skein_step_send(step, SKEIN_AS(ticket, &ticket));
}

/* An event's messages reach a buyer in order, so a revocation never overtakes its ticket. */
static int
receive(struct skein_step *step, const struct ticket *ticket)
{
    struct ticket_key key = {ticket->owner, ticket->event, ticket->seat};
    if (ticket->is_revoked)
        tickets_remove(step, key);
    else
        tickets_put(step, key, ticket);
    return 0;
}

/* ---- orders ---- */

/* A client that confirms again after a restore causes a new message, with a new id. So the provider
 * gets the order's id instead, for which it charges once and refunds once. */
static void
request_payment(struct skein_step *step, const struct order *order)
{
    struct payment payment = {order->owner, order->id, order->cents, order->state == REFUNDING};
    char key[OWNER_BYTES + NAME_BYTES];
    snprintf(key, sizeof key, "%s/%s", order->owner, order->id);
    struct skein_send_options options = SKEIN_SEND_OPTIONS_INIT;
    options.idempotency_key = key;
    skein_step_send_with(step, &options, SKEIN_AS(payment, &payment));
}

/* Stores the order in its new state, and sends all that follows from that. */
static void
change(struct skein_step *step, struct order *order, enum state state)
{
    bool was_held = order->state == HELD || order->state == PAYING;
    bool is_held = state == HELD || state == PAYING;
    order->state = state;
    orders_put(step, (struct order_key){order->owner, order->id}, order);
    for (uint32_t i = 0; was_held != is_held && i < order->seat_count; i++) {
        struct seat_key key = {order->owner, order->seats[i]};
        if (state == SOLD)
            sell_seat(step, key, order->buyer);
        else
            set_seat(step, key, is_held ? HELD : FREE);
    }

    struct advance expiry = {order->owner, order->id, EXPIRED};
    if (state == HELD)
        skein_step_schedule(step, order->id, step->now_ms + order->ttl_ms,
                            SKEIN_AS(advance, &expiry));
    else if (was_held && !is_held)
        skein_step_cancel(step, order->id);

    if (state == PAYING || state == REFUNDING)
        request_payment(step, order);

    struct report report = {.order = *order};
    skein_step_send(step, SKEIN_AS(report, &report));
}

static int
hold(struct skein_step *step, struct order *order)
{
    struct seat seat;
    for (uint32_t i = 0; i < order->seat_count; i++) {
        if (!vacant_get(step, (struct seat_key){order->owner, order->seats[i]}, &seat))
            return skein_step_refuse(step, 409, "seat %u is not free", order->seats[i]);
        if (i > 0 && order->seats[i] <= order->seats[i - 1])
            return skein_step_refuse(step, 400, "give each seat once, in ascending order");
        order->cents += seat.cents;
    }
#if VERSION >= 2
    if (order->promo[0])
        order->cents /= 2;
#endif
    change(step, order, HELD);
    return 0;
}

static void
serve_waiting(struct skein_step *step, const char *owner)
{
    struct waiting_row first;
    while (waiting_first(step, (struct waiting_key){owner}, 1, &first)) {
        struct order *order = &first.value;
        struct seat *found;
        if (vacant_page(step, (struct seat_key){owner}, 1, NULL, order->wait_for, &found) <
            order->wait_for)
            return;
        for (; order->seat_count < order->wait_for; order->seat_count++)
            order->seats[order->seat_count] = found[order->seat_count].seat;
        waiting_remove(step, first.key);
        hold(step, order);
    }
}

static int
get_order(struct skein_step *step, const struct order_key *key, struct order *order)
{
    return orders_get(step, *key, order) ? 0
                                         : skein_step_refuse(step, 404, "there is no such order");
}

static int
place(struct skein_step *step, const struct order *wanted, struct order *order)
{
    struct order_key key = {wanted->owner, wanted->id};
    struct event event;
    if (orders_get(step, key, order) && strcmp(order->buyer, wanted->buyer) != 0)
        return skein_step_refuse(step, 409, "another buyer's order has this id");
    if (order->state != FREE)
        return 0;
    if (!events_get(step, (struct event_key){key.owner}, &event))
        return skein_step_refuse(step, 404, "there is no such event");
    *order = *wanted;
    if (order->seat_count > 0)
        return hold(step, order);
    change(step, order, WAITING);
    waiting_put(step, (struct waiting_key){key.owner, step->now_ms, key.id}, order);
    serve_waiting(step, key.owner);
    return get_order(step, &key, order);
}

/* Anything that the table lacks comes too late or twice, and leaves the order as it is. */
static int
advance(struct skein_step *step, const struct advance *wanted, struct order *order)
{
    static const enum state next[STATE_COUNT][STATE_COUNT] = {
        [HELD] = {[PAYING] = PAYING, [EXPIRED] = EXPIRED, [CANCELLED] = CANCELLED},
        [PAYING] = {[SOLD] = SOLD, [DECLINED] = DECLINED, [EXPIRED] = LATE},
        [LATE] = {[SOLD] = REFUNDING, [DECLINED] = DECLINED},
        [REFUNDING] = {[REFUNDED] = REFUNDED}};
    int status = get_order(step, &(struct order_key){wanted->owner, wanted->id}, order);
    if (status == 0 && next[order->state][wanted->to] != FREE) {
        change(step, order, next[order->state][wanted->to]);
        serve_waiting(step, wanted->owner);
    }
    return status;
}

/* ---- events and transfers ---- */

/* The first tenth of the seats costs twice as much. */
static int
create(struct skein_step *step, const struct create *wanted, struct event *event)
{
    if (events_get(step, (struct event_key){wanted->owner}, event))
        return event->seats == wanted->seats ? 0 : skein_step_refuse(step, 409, "the event exists");
    snprintf(event->event, sizeof event->event, "%s", wanted->owner);
    event->seats = event->free = wanted->seats;
    events_put(step, (struct event_key){wanted->owner}, event);
    for (uint32_t n = 1; n <= wanted->seats; n++) {
        struct seat seat = {n, n <= wanted->seats / 10 ? 2 * wanted->cents : wanted->cents, FREE};
        seats_put(step, (struct seat_key){wanted->owner, n}, &seat);
        vacant_put(step, (struct seat_key){wanted->owner, n}, &seat);
    }
    return 0;
}

/* The event decides who has a seat, so the two buyers' partitions need no transaction. */
static int
transfer(struct skein_step *step, const struct transfer *wanted, struct transfer *made)
{
    struct order_key id = {wanted->owner, wanted->id};
    struct seat_key key = {wanted->owner, wanted->seat};
    struct ticket ticket;
    if (transfers_get(step, id, made))
        return 0;
    issued_get(step, key, &ticket);
    if (strcmp(ticket.owner, ticket_of(key, wanted->from).owner) != 0)
        return skein_step_refuse(step, 404, "%s has no ticket for this seat", wanted->from);
    *made = *wanted;
    transfers_put(step, id, made);
    ticket.is_revoked = true;
    skein_step_send(step, SKEIN_AS(ticket, &ticket));
    sell_seat(step, key, wanted->to);

    struct report report = {.order = {.state = SOLD, .seat_count = 1, .seats = {key.seat}}};
    strcpy(report.order.owner, wanted->owner);
    strcpy(report.order.id, wanted->id);
    strcpy(report.order.buyer, wanted->to);
    skein_step_send(step, SKEIN_AS(report, &report));
    return 0;
}

/* ---- listings ---- */

static int
list_seats(struct skein_step *step, const struct seat_key *after, struct seat_page *page)
{
    page->count = seats_page(step, *after, 1, after, PAGE_ITEMS, &page->items);
    return 0;
}

static int
list_orders(struct skein_step *step, const struct list_orders *list, struct order_page *page)
{
    struct order_key after = {list->owner, list->after};
    page->count = orders_page(step, after, 1, &after, PAGE_ITEMS, &page->items);
    return 0;
}

static int
list_tickets(struct skein_step *step, const struct ticket_key *after, struct ticket_page *page)
{
    page->count = tickets_page(step, *after, 1, after, PAGE_ITEMS, &page->items);
    return 0;
}

/* The page may run on into the events of later tenants, which the caller must not see. */
static int
list_events(struct skein_step *step, const struct event_key *after, struct event_page *page)
{
    page->count = events_page(step, *after, 0, after, PAGE_ITEMS, &page->items);
    size_t bytes = strcspn(after->owner, "/") + 1;
    while (page->count > 0 && strncmp(page->items[page->count - 1].event, after->owner, bytes) != 0)
        page->count--;
    return 0;
}

const struct skein_typed_machine ticket_machine = {
    .name = "tickets",
    .requests = SKEIN_REQUESTS(
        SKEIN_COMMAND(create, event, create), SKEIN_COMMAND(order, order, place),
        SKEIN_COMMAND(advance, order, advance), SKEIN_COMMAND(transfer, transfer, transfer),
        SKEIN_ACTION(ticket, receive), SKEIN_QUERY(ticket_key, ticket_page, list_tickets),
        SKEIN_QUERY(order_key, order, get_order), SKEIN_QUERY(list_orders, order_page, list_orders),
        SKEIN_QUERY(seat_key, seat_page, list_seats),
        SKEIN_QUERY(event_key, event_page, list_events)),
    .handlers = SKEIN_HANDLERS(SKEIN_HANDLER(payment, advance, pay), SKEIN_EXPORT(report, notify)),
    .tables =
        SKEIN_TABLES(&events, &seats, &vacant, &issued, &orders, &waiting, &transfers, &tickets),
    .routed_by = "owner",
    .record = SKEIN_RECORD(change),
    .outbox_edition = 1};
