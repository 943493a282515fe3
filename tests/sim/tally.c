/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service of service_test.c: counters behind HTTPS and tls://. A command is a counter's name, a
 * space and any label.
 *
 *   POST /NAME, GET /NAME   add one, or read; the body is the label
 *   POST /events            send the body back as a stream of events, one byte at a time
 *   GET /resumed            send the event "after ID", where ID is the Last-Event-ID
 *   POST /whose             the name and scopes of the token that is the body
 *   POST /stale/NAME        read stale data, if the body is an operator's token
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "skein/core.h"
#include "skein/http.h"
#include "skein/node.h"
#include "skein/node_cluster.h"
#include "skein/table.h"
#include "skein/token.h"

static size_t
name_of(const void *bytes, size_t count, const void **out_key)
{
    const char *space = memchr(bytes, ' ', count);
    *out_key = bytes;
    return space ? (size_t)(space - (const char *)bytes) : count;
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const void *name;
    uint64_t count = 0;
    char text[32];
    size_t name_bytes = name_of(command->data, command->count, &name);
    skein_table_read(table, name, name_bytes, &count, sizeof(count));
    skein_reply_put(reply, text, (size_t)snprintf(text, sizeof(text), "%" PRIu64, count));
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const void *name;
    uint64_t count = 0;
    size_t name_bytes = name_of(command->data, command->count, &name);
    skein_table_read(table, name, name_bytes, &count, sizeof(count));
    count++;
    /* Skein has a module of this name too, whose routine lines the story leaves out. */
    skein_log(SKEIN_LOG_INFO, "service", "counted", "count=%" PRIu64, count);
    skein_table_write(table, name, name_bytes, &count, sizeof(count));
    query(table, command, reply);
}

static int
submit(const void *command, size_t count, bool write, struct skein_bytes *out_reply)
{
    struct skein_partition_request request = {.command = command, .command_bytes = count};
    request.write = write;
    return skein_node_request(skein_node_current(), &request, out_reply,
                              skein_deadline_in(SKEIN_SECOND));
}

static int
send_bytewise(struct skein_http_exchange *x, const char *text)
{
    int rc = skein_http_set_header(x, "Content-Type", "text/event-stream; charset=utf-8");
    for (; rc == 0 && *text; text++)
        if ((rc = skein_http_write(x, text, 1, SKEIN_NEVER)) == 0)
            rc = skein_sleep(skein_deadline_in(3 * SKEIN_MS));
    return rc;
}

static int
describe_token(struct skein_http_exchange *x, const char *secret)
{
    struct skein_token token;
    char text[SKEIN_TOKEN_NAME_BYTES + SKEIN_TOKEN_SCOPES_BYTES];
    int rc = skein_token_check(skein_node_current(), secret, &token, SKEIN_NEVER);
    snprintf(text, sizeof(text), "%s %s", token.name, token.scopes);
    return rc < 0 ? rc : skein_http_reply_text(x, 200, text);
}

static int
read_stale(struct skein_http_exchange *x, const char *name, const char *secret)
{
    const struct skein_partition_request request = {.command = name,
                                                    .command_bytes = strlen(name),
                                                    .level = SKEIN_READ_STALE,
                                                    .stale_ns = 3600 * SKEIN_SECOND};
    struct skein_bytes reply;
    enum skein_role role;
    int rc = skein_node_token_role(skein_node_current(), secret, false, &role);
    if (rc < 0 || role == SKEIN_ROLE_NONE)
        return rc < 0 ? rc : skein_http_reply_error(x, 401);
    if ((rc = skein_node_request(skein_node_current(), &request, &reply, SKEIN_NEVER)) < 0)
        return rc;
    rc = skein_http_reply(x, 200, "text/plain", reply.data, reply.count);
    skein_bytes_unref(&reply);
    return rc;
}

static int
handle(struct skein_http_exchange *x, void *unused)
{
    const char *name = skein_http_path(x) + 1, *last_id = skein_http_header(x, "last-event-id");
    const char *body;
    char text[256];
    struct skein_bytes reply;
    int rc = skein_http_body(x, &body, NULL, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    if (strcmp(name, "events") == 0)
        return send_bytewise(x, body);
    if (strcmp(name, "whose") == 0)
        return describe_token(x, body);
    if (strncmp(name, "stale/", 6) == 0)
        return read_stale(x, name + 6, body);
    if (strcmp(name, "resumed") == 0) {
        snprintf(text, sizeof(text), "after %s", last_id ? last_id : "nothing");
        rc = skein_http_send_retry(x, SKEIN_MS + 1, SKEIN_NEVER);
        return rc < 0 ? rc : skein_http_send_event(x, NULL, NULL, text, SKEIN_NEVER);
    }
    snprintf(text, sizeof(text), "%s %s", name, body);
    if ((rc = submit(text, strlen(text), strcmp(skein_http_method(x), "POST") == 0, &reply)) < 0)
        return rc;
    rc = skein_http_reply(x, 200, "text/plain", reply.data, reply.count);
    skein_bytes_unref(&reply);
    return rc;
}

static int
on_message(struct skein_msg_socket *socket, const struct skein_msg *request,
           struct skein_bytes *out_reply, void *unused)
{
    return submit(request->body.data, request->body.count, true, out_reply);
}

int
main(int argc, char **argv)
{
    static const struct skein_machine_ops machine = {
        .name = "tally", .apply = apply, .query = query};
    static const struct skein_option rows[] = {{"messaging", .fallback = "tls://127.0.0.1:7500"}};
    struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    struct skein_http_server_options http = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    http.handler = handle;
    options.machine = &machine;
    options.extras = &extras;
    options.key_of = extras.routing_key = name_of;
    options.http = &http;
    options.on_message = on_message;
    options.options = rows;
    options.option_count = 1;
    return skein_node_main(&options, argc, argv);
}
