/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replicated counters in a table, which the library saves, stores on disk, splits and merges.
 *
 *   cc -o counters counters.c $(pkg-config --cflags --libs skein)
 *   ./counters --node 1 --peers 1=127.0.0.1:7101 --data counters-1 --store lmdb --partitions 8 &
 *   curl -X POST localhost:7001/apples      adds one, and prints the count
 *   curl localhost:7001/apples              prints the count
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "skein/table.h"
#include "skein/typed.h"

struct counter {
    const char *name;
};
SKEIN_STRUCT(counter, SKEIN_MEMBER(name))

struct increment {
    const char *name;
};
SKEIN_STRUCT(increment, SKEIN_MEMBER(name))

struct count {
    uint64_t value;
};
SKEIN_WRAPPER(count, SKEIN_MEMBER(value))

SKEIN_TABLE(counts, counter, count)

static int
add_one(struct skein_step *step, const struct increment *increment, struct count *count)
{
    struct counter counter = {increment->name};
    counts_get(step, counter, count);
    count->value++;
    counts_put(step, counter, count);
    return 0;
}

static int
read_count(struct skein_step *step, const struct counter *counter, struct count *count)
{
    counts_get(step, *counter, count);
    return 0;
}

static const struct skein_untyped first_edition;

static const struct skein_typed_machine counters = {
    .name = "counters",
    .requests = SKEIN_REQUESTS(SKEIN_COMMAND(increment, count, add_one),
                               SKEIN_QUERY(counter, count, read_count)),
    .tables = SKEIN_TABLES(&counts),
    .routed_by = "name",
    .untyped = &first_edition,
    .edition = 2};

static bool
is_post(struct skein_http_exchange *x)
{
    return strcmp(skein_http_method(x), "POST") == 0;
}

static int
serve(struct skein_http_exchange *x, void *arg)
{
    struct skein_caller caller = {&counters, x};
    struct counter counter;
    struct count count;
    int rc = skein_http_read_params(x, SKEIN_AS(counter, &counter));
    if (rc < 0)
        return rc;
    struct increment increment = {counter.name};
    if (is_post(x))
        rc = skein_typed_call(&caller, SKEIN_AS(increment, &increment), SKEIN_AS(count, &count),
                              SKEIN_NEVER);
    else
        rc = skein_typed_call(&caller, SKEIN_AS(counter, &counter), SKEIN_AS(count, &count),
                              SKEIN_NEVER);
    if (rc < 0)
        return rc;
    char text[32];
    snprintf(text, sizeof text, "%" PRIu64 "\n", count.value);
    return skein_http_reply_text(x, 200, text);
}

/* ---- the first edition, which was an untyped table; a new service needs none of this ---- */

/* A command is a counter's name, and so is the key of its entry. */
static size_t
name_of(const void *bytes, size_t count, const void **out_key)
{
    *out_key = bytes;
    return count;
}

static void
query(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    uint64_t count = 0;
    char text[32];
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    snprintf(text, sizeof text, "%" PRIu64 "\n", count);
    skein_reply_put(reply, text, strlen(text));
}

static void
apply(void *table, const struct skein_command *name, struct skein_reply *reply)
{
    uint64_t count = 0;
    skein_table_read(table, name->data, name->count, &count, sizeof count);
    count++;
    skein_table_write(table, name->data, name->count, &count, sizeof count);
    query(table, name, reply);
}

static void
convert(struct skein_step *step, struct skein_bytes name, struct skein_bytes value)
{
    struct count count;
    memcpy(&count.value, value.data, sizeof count.value);
    counts_put(step, (struct counter){(const char *)name.data}, &count);
}

static const struct skein_untyped first_edition = {
    .machine = &(const struct skein_machine_ops){.apply = apply, .query = query},
    .extras = &(const struct skein_machine_extras){.routing_key = name_of},
    .key_of = name_of,
    .convert = convert};

/* This keeps a node serving until all the others run this version too. */
static int
serve_untyped(struct skein_http_exchange *x, void *arg)
{
    const char *name = skein_http_path(x) + 1;
    struct skein_partition_request request = {.command = name, .command_bytes = strlen(name)};
    struct skein_bytes reply;
    request.write = is_post(x);
    if (!skein_untyped_may_send(skein_node_current(), name, request.command_bytes))
        return skein_http_next(x);
    int rc = skein_node_request(skein_node_current(), &request, &reply, SKEIN_NEVER);
    if (rc < 0)
        return rc == -SKEIN_EFORMAT ? skein_http_next(x) : rc;
    rc = skein_http_reply(x, 200, "text/plain; charset=utf-8", reply.data, reply.count);
    skein_bytes_unref(&reply);
    return rc;
}

/* ---- the program ---- */

int
main(int argc, char **argv)
{
    static const struct skein_http_route_row routes[] = {{SKEIN_HTTP_USE, "/", serve_untyped},
                                                         {"GET", "/*name", serve},
                                                         {"POST", "/*name", serve},
                                                         {0}};
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    options.routes = routes;
    return skein_typed_main(&counters, &options, argc, argv);
}
