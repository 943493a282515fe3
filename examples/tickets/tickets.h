/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A ticket service for several tenants, with holds, a waiting list, payments, refunds, transfers, a
 * live view and an export. docs/tutorials/tickets.md runs it. An order passes through these states:
 *
 *     waiting -> held -> paying -> sold
 *                 |        |  \--> declined
 *              expired    late --> refunding -> refunded      if the hold ends during the payment
 *
 * Every request is safe to repeat, so a client that gets no answer asks another node. -DVERSION=2
 * builds the next version, which adds promotions and lets a buyer cancel a hold.
 */
#ifndef TICKETS_H
#define TICKETS_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <skein/typed.h>

#ifndef VERSION
#define VERSION 1
#endif

enum { NAME_BYTES = 24, OWNER_BYTES = 2 * NAME_BYTES + 1, ORDER_SEATS_MAX = 8, PAGE_ITEMS = 200 };

enum state {
    FREE,
    WAITING,
    HELD,
    PAYING,
    LATE,
    SOLD,
    DECLINED,
    EXPIRED,
    REFUNDING,
    REFUNDED,
    CANCELLED,
    STATE_COUNT
};

/* ---- rows; `owner` selects the partition, and is "tenant/event" or "tenant/@buyer" ---- */

struct event {
    char event[OWNER_BYTES];
    uint32_t seats, free;
};

struct seat {
    uint32_t seat, cents;
    enum state state;
};

/* It is also the command that places it. Without seats, it waits for `wait_for` free ones. */
struct order {
    char owner[OWNER_BYTES], id[NAME_BYTES], buyer[NAME_BYTES];
    enum state state;
    uint32_t cents, ttl_ms, wait_for, seat_count, seats[ORDER_SEATS_MAX];
#if VERSION >= 2
    char promo[NAME_BYTES];
#endif
};

/* It is also the message that tells a buyer's partition of it. */
struct ticket {
    char owner[OWNER_BYTES], event[OWNER_BYTES];
    uint32_t seat;
    bool is_revoked;
};

/* ---- keys, of which most are also the query for that row, or for the rows after it ---- */

struct event_key {
    const char *owner;
};

struct seat_key {
    const char *owner;
    uint32_t seat;
};

struct order_key {
    const char *owner, *id;
};

struct waiting_key {
    const char *owner;
    uint64_t since_ms;
    const char *id;
};

struct ticket_key {
    const char *owner, *event;
    uint32_t seat;
};

/* ---- the other requests and replies ---- */

struct create {
    const char *owner;
    uint32_t seats, cents;
};

/* A client, the end of a hold or the provider's answer wants an order to reach a state. */
struct advance {
    const char *owner, *id;
    enum state to;
};

struct transfer {
    char owner[OWNER_BYTES], id[NAME_BYTES], from[NAME_BYTES], to[NAME_BYTES];
    uint32_t seat;
};

struct list_orders {
    const char *owner, *after;
};

struct seat_page {
    struct seat *items;
    size_t count;
    const char *cursor;
};

/* ---- what leaves the service: for browsers, for the provider and for the reporter ---- */

struct change {
    char key[OWNER_BYTES + NAME_BYTES];
    enum state value;
};

struct payment {
    const char *owner, *id;
    uint32_t cents;
    bool is_refund;
};

struct report {
    const char *id; /* of the message, by which the reporter recognizes a repetition */
    struct order order;
};

SKEIN_ENUM(state, "free", "waiting", "held", "paying", "late", "sold", "declined", "expired",
           "refunding", "refunded", "cancelled")
SKEIN_STRUCT(event, SKEIN_MEMBER(event), SKEIN_MEMBER(seats), SKEIN_MEMBER(free))
SKEIN_STRUCT(seat, SKEIN_MEMBER(seat), SKEIN_MEMBER(cents), SKEIN_MEMBER_OF(state, state))
SKEIN_STRUCT(order, SKEIN_MEMBER(owner, SKEIN_OR_ZERO), SKEIN_MEMBER(id, SKEIN_OR_ZERO),
#if VERSION >= 2
             SKEIN_MEMBER(promo, SKEIN_OR_ZERO),
#endif
             SKEIN_MEMBER(buyer), SKEIN_MEMBER_OF(state, state, SKEIN_OR_ZERO),
             SKEIN_MEMBER(cents, SKEIN_OR_ZERO), SKEIN_MEMBER(ttl_ms),
             SKEIN_MEMBER(wait_for, SKEIN_OR_ZERO), SKEIN_ARRAY(seats, seat_count, SKEIN_OR_ZERO))
SKEIN_STRUCT(ticket, SKEIN_MEMBER(owner), SKEIN_MEMBER(event), SKEIN_MEMBER(seat),
             SKEIN_MEMBER(is_revoked))
SKEIN_STRUCT(event_key, SKEIN_MEMBER(owner))
SKEIN_STRUCT(seat_key, SKEIN_MEMBER(owner), SKEIN_MEMBER(seat))
SKEIN_STRUCT(order_key, SKEIN_MEMBER(owner), SKEIN_MEMBER(id))
SKEIN_STRUCT(waiting_key, SKEIN_MEMBER(owner), SKEIN_MEMBER(since_ms), SKEIN_MEMBER(id))
SKEIN_STRUCT(ticket_key, SKEIN_MEMBER(owner), SKEIN_MEMBER(event), SKEIN_MEMBER(seat))
SKEIN_STRUCT(create, SKEIN_MEMBER(owner, SKEIN_OR_ZERO), SKEIN_MEMBER(seats), SKEIN_MEMBER(cents))
SKEIN_STRUCT(advance, SKEIN_MEMBER(owner), SKEIN_MEMBER(id), SKEIN_MEMBER_OF(to, state))
SKEIN_STRUCT(transfer, SKEIN_MEMBER(owner, SKEIN_OR_ZERO), SKEIN_MEMBER(id, SKEIN_OR_ZERO),
             SKEIN_MEMBER(from), SKEIN_MEMBER(to), SKEIN_MEMBER(seat))
SKEIN_STRUCT(list_orders, SKEIN_MEMBER(owner), SKEIN_MEMBER(after))
SKEIN_STRUCT(seat_page, SKEIN_ARRAY_OF(items, count, seat), SKEIN_MEMBER(cursor))
SKEIN_STRUCT(change, SKEIN_MEMBER(key), SKEIN_MEMBER_OF(value, state))
SKEIN_STRUCT(payment, SKEIN_MEMBER(owner), SKEIN_MEMBER(id), SKEIN_MEMBER(cents),
             SKEIN_MEMBER(is_refund))
SKEIN_STRUCT(report, SKEIN_MEMBER(id), SKEIN_MEMBER_OF(order, order))
SKEIN_PAGE(event_page, event)
SKEIN_PAGE(order_page, order)
SKEIN_PAGE(ticket_page, ticket)
SKEIN_PAGE(report_page, report)

/* machine.c */
extern const struct skein_typed_machine ticket_machine;

/* service.c */
int pay(struct skein_attempt *attempt, const struct payment *payment, struct advance *result);
int notify(struct skein_attempt *attempt, struct report *reports, size_t count);

#endif
