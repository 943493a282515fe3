/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An inventory on partitions, with reservations that lapse and transactions between shops. An item
 * is named SHOP/PRODUCT, and is routed as {SHOP}PRODUCT, so that a shop stays in one partition.
 *
 *   cc -o inventory 11_transactions.c $(pkg-config --cflags --libs skein)
 *   ./inventory --node 1 --peers 1=127.0.0.1:7101 --data inventory-1 --partitions 4 &
 *   curl -X POST 'localhost:7001/add?item=oslo/tea&count=9'
 *   curl -X POST 'localhost:7001/reserve?item=oslo/tea&count=2&ms=60000'    prints its END
 *   curl -X POST 'localhost:7001/sell?item=oslo/tea&count=2&ms=END'
 *   curl -X POST 'localhost:7001/relabel?item=oslo/tea&to=oslo/chai&count=1'
 *   curl -X POST 'localhost:7001/transfer?item=oslo/tea&to=rome/tea&count=3'
 *   curl localhost:7001/stock                        prints each item: free, reserved
 *
 * A write is safe to repeat with &session=S&sequence=N, where POST /session gives S.
 */
#include <endian.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/http.h"
#include "skein/node.h"
#include "skein/table.h"

#define NAME_BYTES 32
#define COUNT_MAX 1000000
#define LAPSE_COUNT_MAX 100 /* for one timer command, which must be brief */

/* ---- the machine: it knows nothing of partitions or transactions ---- */

enum kind { ADD, RESERVE, SELL, RELABEL, TRANSFER, LAPSE, GET, LIST };

struct order {
    uint64_t kind, ms;
    int64_t count;
    char item[NAME_BYTES], from[NAME_BYTES];
};

struct stock {
    int64_t free, reserved;
};

/* The key of an entry. An item's stock has the end 0. Its reservations follow all stocks, in the
 * order in which they lapse. */
struct row {
    uint64_t end_ms; /* big-endian */
    char item[NAME_BYTES];
};

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    if (count != sizeof(struct order))
        return 0;
    const char *item = (const char *)command + offsetof(struct order, item);
    *out_key = item[0] ? item : NULL;
    return strnlen(item, NAME_BYTES);
}

static size_t
routing_key(const void *row, size_t count, const void **out_key)
{
    if (count != sizeof(struct row))
        return 0;
    *out_key = (const char *)row + offsetof(struct row, item);
    return strnlen(*out_key, NAME_BYTES);
}

static struct row
row_of(const char item[NAME_BYTES], uint64_t end_ms)
{
    struct row row = {htobe64(end_ms)};
    memcpy(row.item, item, NAME_BYTES);
    return row;
}

static struct stock
get(void *table, struct row row)
{
    struct stock stock = {0};
    skein_table_read(table, &row, sizeof row, &stock, sizeof stock);
    return stock;
}

static void
add(void *table, struct row row, int64_t free_count, int64_t reserved_count)
{
    struct stock stock = get(table, row);
    stock.free += free_count;
    stock.reserved += reserved_count;
    if (row.end_ms != 0 && stock.reserved == 0)
        (void)!skein_table_remove(table, &row, sizeof row);
    else
        skein_table_write(table, &row, sizeof row, &stock, sizeof stock);
}

/* Without any reservation, the result ends at UINT64_MAX. */
static struct row
first_reservation(void *table)
{
    struct row start = {htobe64(1)}, first = {UINT64_MAX};
    struct skein_table_cursor *cursor = skein_table_cursor_open(table, &start, sizeof start);
    struct skein_bytes key;
    if (skein_table_cursor_next(cursor, &key, NULL) == 0)
        memcpy(&first, key.data, sizeof first);
    skein_table_cursor_close(cursor);
    return first;
}

static uint64_t
next_timer_ms(void *table)
{
    return be64toh(first_reservation(table).end_ms);
}

static void
lapse(void *table, uint64_t now_ms)
{
    for (int i = 0; i < LAPSE_COUNT_MAX && next_timer_ms(table) <= now_ms; i++) {
        struct row reservation = first_reservation(table);
        int64_t count = get(table, reservation).reserved;
        add(table, reservation, 0, -count);
        add(table, row_of(reservation.item, 0), count, -count);
    }
}

static struct order
order_of(const struct skein_command *command)
{
    struct order order = {GET};
    if (command->count == sizeof order)
        memcpy(&order, command->data, sizeof order);
    return order;
}

/* The reply is 0 if there are too few pieces, the end of a new reservation, or else 1. */
static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const struct order o = order_of(command);
    const struct row item = row_of(o.item, 0), from = row_of(o.from, 0);
    uint64_t result = 1;
    if (o.kind == LAPSE) {
        lapse(table, command->time_ms);
    } else if (o.kind == ADD) {
        add(table, item, o.count, 0);
    } else if (o.kind == RESERVE && get(table, item).free >= o.count) {
        result = command->time_ms + o.ms;
        add(table, item, -o.count, o.count);
        add(table, row_of(o.item, result), 0, o.count);
    } else if (o.kind == SELL && o.ms > command->time_ms &&
               get(table, row_of(o.item, o.ms)).reserved >= o.count) {
        add(table, item, 0, -o.count);
        add(table, row_of(o.item, o.ms), 0, -o.count);
    } else if (o.kind == RELABEL && get(table, from).free >= o.count) {
        add(table, from, -o.count, 0); /* both items have one {tag}, so one command may do this */
        add(table, item, o.count, 0);
    } else {
        result = 0;
    }
    skein_reply_put(reply, &result, sizeof result);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const struct order order = order_of(command);
    struct stock stock = get(table, row_of(order.item, 0));
    if (order.kind == GET) {
        skein_reply_put(reply, &stock, sizeof stock);
        return;
    }
    struct skein_table_cursor *cursor = skein_table_cursor_open(table, "", 0);
    for (struct skein_bytes key, value; skein_table_cursor_next(cursor, &key, &value) == 0;) {
        struct row row;
        char line[NAME_BYTES + 48];
        memcpy(&row, key.data, sizeof row);
        memcpy(&stock, value.data, sizeof stock);
        if (row.end_ms != 0)
            break;
        snprintf(line, sizeof line, "%.30s %" PRId64 " %" PRId64 "\n", row.item + 1, stock.free,
                 stock.reserved);
        line[strcspn(line, "}\n")] = '/';
        skein_reply_put(reply, line, strlen(line));
    }
    skein_table_cursor_close(cursor);
}

/* ---- the transaction, which may run several times ---- */

static int
transfer(struct skein_transaction *transaction, void *arg)
{
    struct order credit = *(const struct order *)arg, debit = {GET, .count = -credit.count};
    struct stock stock = {0};
    memcpy(debit.item, credit.from, NAME_BYTES);
    ssize_t n = skein_transaction_read(transaction, &debit, sizeof debit, &stock, sizeof stock);
    if (n < 0 || stock.free < credit.count)
        return n < 0 ? (int)n : 0;
    debit.kind = credit.kind = ADD;
    int rc = skein_transaction_write(transaction, &debit, sizeof debit);
    if (rc == 0)
        rc = skein_transaction_write(transaction, &credit, sizeof credit);
    return rc < 0 ? rc : 1;
}

/* ---- the port ---- */

static uint64_t
soon(void)
{
    return skein_deadline_in(5 * SKEIN_SECOND);
}

static uint64_t
number(struct skein_http_exchange *x, const char *name)
{
    const char *text = skein_http_query(x, name);
    return text ? strtoull(text, NULL, 10) : 0;
}

static bool
read_item(const char *text, char out_item[NAME_BYTES])
{
    char shop[15], product[15], rest;
    return text && sscanf(text, "%14[a-z0-9]/%14[a-z0-9]%c", shop, product, &rest) == 2 &&
           snprintf(out_item, NAME_BYTES, "{%s}%s", shop, product) > 0;
}

static bool
read_order(struct skein_http_exchange *x, struct order *order)
{
    order->count = (int64_t)number(x, "count");
    order->ms = number(x, "ms");
    if (order->count < 1 || order->count > COUNT_MAX || order->ms > INT64_MAX)
        return false;
    if (order->kind < RELABEL)
        return read_item(skein_http_query(x, "item"), order->item);
    if (!read_item(skein_http_query(x, "item"), order->from) ||
        !read_item(skein_http_query(x, "to"), order->item))
        return false;
    return order->kind == TRANSFER ||
           memcmp(order->from, order->item, strcspn(order->item, "}") + 1) == 0;
}

static int
submit(struct skein_node *node, struct order *order, uint64_t session, uint64_t sequence,
       uint64_t *out_result)
{
    struct skein_partitions *partitions = skein_node_partitions(node);
    if (order->kind == TRANSFER) {
        int rc = session ? skein_partitions_transact_once(partitions, session, sequence, transfer,
                                                          order, soon())
                         : skein_partitions_transact(partitions, transfer, order, soon());
        *out_result = rc > 0;
        return rc;
    }
    const struct skein_partition_request request = {order->item,         order,
                                                    strlen(order->item), sizeof *order,
                                                    .write = true,       .session = session,
                                                    .sequence = sequence};
    return (int)skein_partitions_request(partitions, &request, out_result, sizeof *out_result,
                                         soon());
}

struct listing {
    char *text;
    size_t bytes;
    bool lacks_memory;
};

static void
collect(void *arg, const void *lines, size_t bytes)
{
    struct listing *listing = arg;
    char *text = realloc(listing->text, listing->bytes + bytes + 1);
    listing->lacks_memory |= !text;
    if (!text)
        return;
    if (bytes > 0)
        memcpy(text + listing->bytes, lines, bytes);
    listing->text = text;
    listing->bytes += bytes;
}

static int
list_stock(struct skein_http_exchange *x, struct skein_node *node)
{
    const struct order order = {LIST};
    struct listing listing = {0};
    int rc = skein_partitions_read_all(skein_node_partitions(node), &order, sizeof order, collect,
                                       &listing, soon());
    if (rc == 0 && listing.lacks_memory)
        rc = -SKEIN_ENOMEM;
    if (rc == 0)
        rc = skein_http_reply(x, 200, "text/plain", listing.text, listing.bytes);
    free(listing.text);
    return rc;
}

static int
handle(struct skein_http_exchange *x, void *node)
{
    static const char *const paths[] = {"/add", "/reserve", "/sell", "/relabel", "/transfer"};
    const char *path = skein_http_path(x);
    struct order order = {ADD};
    uint64_t result = 0;
    char text[32];
    int rc;
    if (strcmp(path, "/stock") == 0)
        return list_stock(x, node);
    if (strcmp(skein_http_method(x), "POST") != 0)
        return skein_http_reply_text(x, 405, "use POST, or GET /stock\n");
    while (order.kind <= TRANSFER && strcmp(path, paths[order.kind]) != 0)
        order.kind++;
    if (strcmp(path, "/session") == 0)
        rc = skein_node_session_open(node, 3600000, &result, soon());
    else if (order.kind > TRANSFER)
        return skein_http_reply_text(x, 404, "there is no such action\n");
    else if (read_order(x, &order))
        rc = submit(node, &order, number(x, "session"), number(x, "sequence"), &result);
    else
        return skein_http_reply_text(
            x, 400,
            "give a count up to a million and items like oslo/tea, and relabel within one shop\n");
    if (rc < 0)
        return rc;
    snprintf(text, sizeof text, "%" PRIu64 "\n", result);
    return skein_http_reply_text(x, result ? 200 : 409, result ? text : "too few pieces\n");
}

static int
start(void *arg, struct skein_node *node, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct skein_http_server **server = arg;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = listen;
    options.handler = handle;
    options.arg = node;
    int rc = skein_http_server_start(server, &options, out_why);
    return rc < 0 ? rc : skein_http_server_port(*server);
}

static void
stop(void *server, uint64_t deadline_ns)
{
    skein_http_server_stop(*(struct skein_http_server **)server, deadline_ns);
}

static void
describe(struct skein_node_options *options, struct skein_machine_extras *extras,
         struct skein_http_server **server)
{
    static const struct skein_machine_ops machine = {
        .name = "inventory", .apply = apply, .query = query};
    static const struct order timer_command = {LAPSE};
    options->machine = &machine;
    options->arg = server;
    options->start = start;
    options->stop = stop;
    options->key_of = key_of;
    options->transaction_edition = 1;
    extras->routing_key = routing_key;
    extras->next_timer_ms = next_timer_ms;
    extras->timer_command = &timer_command;
    extras->timer_command_bytes = sizeof timer_command;
}

int
main(int argc, char **argv)
{
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_http_server *server = NULL;
    describe(&options, &extras, &server);
    options.extras = &extras;
    return skein_node_main(&options, argc, argv);
}
