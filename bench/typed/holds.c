/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One request of a ticket service, written with skein/typed.h and by hand. Both versions read the
 * same JSON, read four rows, write five, and give the same reply. The one by hand stores its
 * structs as they are in memory.
 *
 *     bench_holds typed|plain NODE-FLAG...
 *     PUT /events/EVENT/orders/ID {"buyer": "ann", "ttl_ms": 60000, "seats": [17, 18]}
 */
#include <endian.h>
#include <stdio.h>
#include <string.h>

#include "skein/table.h"
#include "skein/typed.h"

enum { NAME_BYTES = 24, SEAT_COUNT_MAX = 8, CENTS = 2500 };
enum state { FREE, HELD };

struct event {
    uint32_t hold_count;
};
struct seat {
    uint32_t cents;
    enum state state;
    char buyer[NAME_BYTES];
};
struct order {
    char event[NAME_BYTES], id[NAME_BYTES], buyer[NAME_BYTES];
    enum state state;
    uint32_t cents, ttl_ms, seat_count, seats[SEAT_COUNT_MAX];
    uint64_t due_ms;
};

static void
take_seat(struct seat *seat, struct order *order)
{
    *seat = (struct seat){seat->cents ? seat->cents : CENTS, HELD};
    memcpy(seat->buyer, order->buyer, NAME_BYTES);
    order->cents += seat->cents;
}

static bool
copy_name(const char *name, char out[NAME_BYTES])
{
    return strlen(name) < NAME_BYTES && strcpy(out, name);
}

static bool
read_path(struct skein_http_exchange *x, struct order *order)
{
    return copy_name(skein_http_param(x, "event"), order->event) &&
           copy_name(skein_http_param(x, "id"), order->id);
}

/* ---- typed ---- */

struct event_key {
    const char *event;
};
struct seat_key {
    const char *event;
    uint32_t number;
};
struct order_key {
    const char *event, *id;
};
SKEIN_ENUM(state, [FREE] = "free", [HELD] = "held")
SKEIN_STRUCT(event, SKEIN_MEMBER(hold_count))
SKEIN_STRUCT(seat, SKEIN_MEMBER(cents), SKEIN_MEMBER_OF(state, state), SKEIN_MEMBER(buyer))
SKEIN_STRUCT(order, SKEIN_MEMBER(event, SKEIN_OR_ZERO), SKEIN_MEMBER(id, SKEIN_OR_ZERO),
             SKEIN_MEMBER(buyer), SKEIN_MEMBER_OF(state, state, SKEIN_OR_ZERO),
             SKEIN_MEMBER(cents, SKEIN_OR_ZERO), SKEIN_MEMBER(ttl_ms),
             SKEIN_ARRAY(seats, seat_count), SKEIN_MEMBER(due_ms, SKEIN_OR_ZERO))
SKEIN_STRUCT(event_key, SKEIN_MEMBER(event))
SKEIN_STRUCT(seat_key, SKEIN_MEMBER(event), SKEIN_MEMBER(number))
SKEIN_STRUCT(order_key, SKEIN_MEMBER(event), SKEIN_MEMBER(id))
SKEIN_TABLE(events, event_key, event)
SKEIN_TABLE(seats, seat_key, seat)
SKEIN_TABLE(orders, order_key, order)
SKEIN_TABLE(holds, order_key, order)

static int
hold(struct skein_step *step, const struct order *wanted, struct order *order)
{
    struct order_key key = {wanted->event, wanted->id};
    struct event event;
    struct seat seat;
    if (orders_get(step, key, order) && strcmp(order->buyer, wanted->buyer) != 0)
        return 409;
    *order = *wanted;
    order->state = HELD;
    order->due_ms = step->now_ms + order->ttl_ms;
    for (uint32_t i = 0; i < order->seat_count; i++) {
        seats_get(step, (struct seat_key){key.event, order->seats[i]}, &seat);
        take_seat(&seat, order);
        seats_put(step, (struct seat_key){key.event, order->seats[i]}, &seat);
    }
    events_get(step, (struct event_key){key.event}, &event);
    event.hold_count++;
    events_put(step, (struct event_key){key.event}, &event);
    orders_put(step, key, order);
    holds_put(step, key, order);
    return 0;
}

static const struct skein_typed_machine typed = {
    .name = "holds",
    .requests = SKEIN_REQUESTS(SKEIN_COMMAND(order, order, hold)),
    .tables = SKEIN_TABLES(&events, &seats, &orders, &holds),
    .routed_by = "event"};

static int
put_typed(struct skein_http_exchange *x, void *arg)
{
    struct skein_caller caller = {&typed, x};
    struct order order;
    int rc = skein_http_read_struct(x, SKEIN_AS(order, &order), SKEIN_NEVER);
    if (rc < 0 || !read_path(x, &order))
        return rc < 0 ? rc : -SKEIN_EINVALID;
    return skein_typed_reply(&caller, 201, SKEIN_AS(order, &order));
}

/* ---- by hand: a key is a letter, the event with its NUL, and a further part ---- */

struct key {
    size_t count;
    char data[1 + 2 * NAME_BYTES];
};

static struct key
key_for(char letter, const char *event, const void *part, size_t bytes)
{
    struct key key = {1 + strlen(event) + 1 + bytes, {letter}};
    memcpy(stpcpy(key.data + 1, event) + 1, part, bytes);
    return key;
}

static size_t
routing_key(const void *key, size_t count, const void **out_key)
{
    *out_key = (const char *)key + 1;
    return strnlen(*out_key, count - 1);
}

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    *out_key = command;
    return strnlen(command, NAME_BYTES);
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    struct order order, before;
    struct event event = {0};
    memcpy(&order, command->data, sizeof(order));
    struct key own = key_for('O', order.event, order.id, strlen(order.id)), key;
    if (skein_table_read(table, own.data, own.count, &before, sizeof(before)) > 0 &&
        strcmp(before.buyer, order.buyer) != 0)
        return;
    order.state = HELD;
    order.due_ms = command->time_ms + order.ttl_ms;
    for (uint32_t i = 0; i < order.seat_count; i++) {
        struct seat seat = {0};
        key = key_for('S', order.event, &(uint32_t){htobe32(order.seats[i])}, 4);
        skein_table_read(table, key.data, key.count, &seat, sizeof(seat));
        take_seat(&seat, &order);
        skein_table_write(table, key.data, key.count, &seat, sizeof(seat));
    }
    key = key_for('E', order.event, "", 0);
    skein_table_read(table, key.data, key.count, &event, sizeof(event));
    event.hold_count++;
    skein_table_write(table, key.data, key.count, &event, sizeof(event));
    skein_table_write(table, own.data, own.count, &order, sizeof(order));
    own.data[0] = 'H';
    skein_table_write(table, own.data, own.count, &order, sizeof(order));
    skein_reply_put(reply, &order, sizeof(order));
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static bool
read_number(struct skein_json_value value, uint32_t *out_number)
{
    *out_number = 0;
    for (size_t i = 0; i < value.bytes; i++) {
        if (i == 9 || value.text[i] < '0' || value.text[i] > '9')
            return false;
        *out_number = *out_number * 10 + (uint32_t)(value.text[i] - '0');
    }
    return true;
}

static bool
read_member(const char *name, struct skein_json_value value, struct order *order)
{
    if (strcmp(name, "ttl_ms") == 0)
        return read_number(value, &order->ttl_ms);
    if (strcmp(name, "buyer") == 0 && value.text[0] == '"' && value.bytes <= NAME_BYTES)
        return skein_json_unquote(value, order->buyer) > 0;
    if (strcmp(name, "seats") != 0 || value.text[0] != '[')
        return false;
    for (struct skein_json_value at = {0}; skein_json_next(value, &at);)
        if (order->seat_count == SEAT_COUNT_MAX ||
            !read_number(at, &order->seats[order->seat_count++]))
            return false;
    return true;
}

static int
reply_order(struct skein_http_exchange *x, const struct order *order)
{
    struct skein_json json;
    skein_http_begin_json(x, &json);
    skein_json_object(&json, NULL);
    skein_json_text(&json, "event", order->event);
    skein_json_text(&json, "id", order->id);
    skein_json_text(&json, "buyer", order->buyer);
    skein_json_text(&json, "state", order->state == HELD ? "held" : "free");
    skein_json_uint(&json, "cents", order->cents);
    skein_json_uint(&json, "ttl_ms", order->ttl_ms);
    skein_json_array(&json, "seats");
    for (uint32_t i = 0; i < order->seat_count; i++)
        skein_json_uint(&json, NULL, order->seats[i]);
    skein_json_end(&json);
    skein_json_uint(&json, "due_ms", order->due_ms);
    skein_json_end(&json);
    return skein_http_end_json(x, 201, &json);
}

static int
put_plain(struct skein_http_exchange *x, void *arg)
{
    struct order order;
    struct skein_json_value body;
    memset(&order, 0, sizeof(order)); /* its padding is replicated too */
    int rc = skein_http_parse_json(x, &body, SKEIN_NEVER);
    if (rc < 0 || body.text[0] != '{' || !read_path(x, &order))
        return rc < 0 ? rc : -SKEIN_EINVALID;
    for (struct skein_json_value at = {0}; skein_json_next(body, &at);) {
        char name[NAME_BYTES];
        name[at.bytes < sizeof(name) ? skein_json_unquote(at, name) : 0] = '\0';
        if (!skein_json_next(body, &at) || !read_member(name, at, &order))
            return -SKEIN_EINVALID;
    }
    const struct skein_partition_request request = {
        .command = &order, .command_bytes = sizeof(order), .write = true};
    struct skein_bytes reply;
    if ((rc = skein_node_request(skein_node_current(), &request, &reply, SKEIN_NEVER)) < 0)
        return rc;
    bool is_held = reply.count == sizeof(order);
    if (is_held)
        memcpy(&order, reply.data, sizeof(order));
    skein_bytes_unref(&reply);
    return is_held ? reply_order(x, &order) : -SKEIN_EREFUSED;
}

int
main(int argc, char **argv)
{
    if (argc < 2) {
        fprintf(stderr, "usage: %s typed|plain NODE-FLAG...\n", argv[0]);
        return 64;
    }
    const bool is_typed = strcmp(argv[1], "typed") == 0;
    const struct skein_http_route_row routes[] = {
        {"PUT", "/events/:event/orders/:id", is_typed ? put_typed : put_plain}, {0}};
    struct skein_node_options options = {.routes = routes};
    if (is_typed)
        return skein_typed_main(&typed, &options, argc - 1, argv + 1);
    static const struct skein_machine_ops plain = {"holds", .apply = apply, .query = query};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.routing_key = routing_key;
    options.machine = &plain;
    options.key_of = key_of;
    return skein_node_main_with(&options, &extras, argc - 1, argv + 1);
}
