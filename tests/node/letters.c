/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service of letters.h as a program, for letters_test.py. The body of POST / is a letter, and
 * GET / lists the counters. Handlers print each id that they get, and fail while $DOWN is set.
 * While $BUG is set, the arrival of a letter for later crashes the program.
 */
#include "tests/node/letters.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/wire.h"
#include "skein/http.h"
#include "skein/process.h"

static int
handle(void *arg, const struct skein_delivery *messages, size_t count,
       char out_why[SKEIN_WHY_BYTES_MAX], uint64_t deadline_ns)
{
    for (size_t i = 0; i < count; i++)
        fprintf(stderr, "handler got %s\n", messages[i].id);
    return getenv("DOWN") ? -SKEIN_EAGAIN : return_letters(messages, count);
}

static void
apply_or_crash(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    if (getenv("BUG") && command->count > 0 && *(const char *)command->data == 'l')
        skein_crash("a bug");
    apply_letter(table, command, reply);
}

static int
post_letter(struct skein_http_exchange *x, void *arg)
{
    struct skein_partition_request request = {.write = true};
    struct skein_bytes reply = {0};
    const char *body = NULL;
    int rc = skein_http_body(x, &body, &request.command_bytes, SKEIN_NEVER);
    request.command = body;
    if (rc == 0)
        rc = skein_node_request(skein_node_current(), &request, &reply, SKEIN_NEVER);
    skein_bytes_unref(&reply);
    return rc < 0 ? rc : skein_http_reply(x, 200, "text/plain", "", 0);
}

static void
append(void *out, const void *reply, size_t count)
{
    wire_put_raw(out, reply, count);
}

static int
get_counters(struct skein_http_exchange *x, void *arg)
{
    struct wire_writer all = {0};
    int rc = skein_partitions_read_all(skein_node_partitions(skein_node_current()), "", 0, append,
                                       &all, skein_deadline_in(20 * SKEIN_SECOND));
    if (rc == 0)
        rc = skein_http_reply(x, 200, "application/octet-stream", all.data, all.count);
    wire_writer_deinit(&all);
    return rc;
}

int
main(int argc, char **argv)
{
    static const struct skein_machine_ops machine = {"letters", .apply = apply_or_crash,
                                                     .query = list_counters};
    static const struct skein_handler handlers[] = {
        {"charge", handle}, {"export", handle, .batch_count = 8}, {0}};
    static const struct skein_http_route_row routes[] = {
        {"POST", "/", post_letter}, {"GET", "/", get_counters}, {0}};
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.routing_key = second_byte;
    extras.outbox_edition = 1;
    options.machine = &machine;
    options.extras = &extras;
    options.key_of = second_byte;
    options.routes = routes;
    options.handlers = handlers;
    return skein_node_main(&options, argc, argv);
}
