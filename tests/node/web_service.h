/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_NODE_WEB_SERVICE_H
#define TESTS_NODE_WEB_SERVICE_H

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "skein/core.h"
#include "skein/feed.h"
#include "skein/node.h"
#include "skein/table.h"

/* A table behind routes and a messaging handler, for the simulator and for a real process. The
 * command "KEY=VALUE" writes a row, the command "KEY" removes it, and the query "KEY" reads it. */

struct web_settings {
    const char *zone, *data; /* the node has options of these names too */
    uint32_t low, high;
};

struct web_site {
    struct web_settings settings;
    _Atomic int live_count; /* shards between their start and stop hooks */
    _Atomic bool is_sick;   /* a check of the last shard fails */
    int start_result;       /* of the last shard */
};

struct web_shard {
    struct web_site *site;
};

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    const char *sign = count ? memchr(command, '=', count) : NULL;
    *out_key = command;
    return sign ? (size_t)(sign - (const char *)command) : count;
}

static void
apply(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    const void *key;
    size_t bytes = key_of(command->data, command->count, &key);
    if (bytes == command->count)
        (void)!skein_table_remove(table, key, bytes);
    else
        (void)skein_table_write(table, key, bytes, (const char *)key + bytes + 1,
                                command->count - bytes - 1);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    struct skein_bytes value;
    if (skein_table_get(table, command->data, command->count, &value) < 0)
        return;
    skein_reply_put(reply, value.data, value.count);
    skein_bytes_unref(&value);
}

static int
ask_node(const void *command, size_t count, bool write, struct skein_bytes *out_reply)
{
    const struct skein_partition_request request = {
        .command = command, .command_bytes = count, .write = write};
    return skein_node_request(skein_node_current(), &request, out_reply, SKEIN_NEVER);
}

/* The query "sleep" takes a second, and "doze" lasts until it is cancelled. */
static int
on_message(struct skein_msg_socket *socket, const struct skein_msg *request,
           struct skein_bytes *out_reply, void *site)
{
    struct skein_bytes body = request->body;
    int rc = ((struct web_shard *)skein_http_main_state())->site == site ? 0 : -SKEIN_EINVALID;
    if (rc == 0 && skein_bytes_equal(body, skein_bytes_static("sleep", 5)))
        rc = skein_sleep(skein_deadline_in(SKEIN_SECOND));
    if (rc == 0 && skein_bytes_equal(body, skein_bytes_static("doze", 4)))
        rc = skein_sleep(SKEIN_NEVER);
    return rc < 0 ? rc : ask_node(body.data, body.count, false, out_reply);
}

static int
post_command(struct skein_http_exchange *x, void *arg)
{
    struct skein_bytes reply = {0};
    const char *body;
    size_t count;
    int rc = skein_http_body(x, &body, &count, SKEIN_NEVER);
    if (rc == 0 && skein_http_query(x, "sleep"))
        rc = skein_sleep(skein_deadline_in(SKEIN_SECOND));
    if (rc == 0)
        rc = ask_node(body, count, true, &reply);
    skein_bytes_unref(&reply);
    return rc < 0 ? rc : skein_http_reply_text(x, 200, "");
}

/* Sends the value as it is, unless it is empty or long. The value "slow" takes ten seconds. */
static int
format_value(void *arg, const struct skein_feed_record *record, struct skein_bytes *out_data)
{
    if (skein_bytes_equal(record->value, skein_bytes_static("slow", 4)))
        (void)skein_sleep(skein_deadline_in(10 * SKEIN_SECOND));
    if (record->value.count > 1000)
        return 0;
    return skein_bytes_copy(record->value.data, record->value.count, out_data);
}

static int
get_events(struct skein_http_exchange *x, void *arg)
{
    const char *prefix = skein_http_query(x, "prefix");
    struct skein_node_stream_options options = SKEIN_NODE_STREAM_OPTIONS_INIT;
    options.prefix = prefix;
    options.prefix_bytes = prefix ? strlen(prefix) : 0;
    options.cursor = skein_http_query(x, "after");
    options.retry_ns = skein_http_query(x, "retry") ? 250 * SKEIN_MS : 0;
    options.format = skein_http_query(x, "plain") ? format_value : NULL;
    return skein_node_stream_feed(skein_node_current(), x, &options);
}

static int
check_shard(void *site, char out_detail[256])
{
    return ((struct web_site *)site)->is_sick ? -SKEIN_EAGAIN : 0;
}

static int
start_shard(void *state, struct skein_scope *scope, void *arg, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct web_site *site = ((struct web_shard *)state)->site = arg;
    site->live_count += skein_node_current() != NULL;
    if (skein_shard_index() + 1 < skein_shard_count())
        return 0;
    if (site->start_result < 0)
        return site->start_result;
    return skein_health_add(skein_http_main_health(), "shelf", SKEIN_HEALTH_READY, check_shard,
                            site);
}

static void
stop_shard(void *state, void *site)
{
    ((struct web_site *)site)->live_count -= skein_node_current() != NULL;
}

static void
check_settings(struct skein_config *config, void *arg)
{
    const struct web_settings *settings = arg;
    if (settings->low > settings->high)
        skein_config_complain(config, "--low exceeds --high");
}

static struct skein_node_options
web_options(struct web_site *site)
{
#define FIELD(member) SKEIN_OPTION_FIELD(struct web_settings, member)
    static const struct skein_option rows[] = {
        {"zone", "NAME", "UTC", "The time zone. It is not the node's.", skein_option_text,
         FIELD(zone)},
        {"low", "N", "1", "The lowest of all numbers that this service is willing to talk about.",
         skein_option_number, FIELD(low), 0, 9},
        {"high", "N", "5", "The highest.", skein_option_number, FIELD(high), 0, 9}};
#undef FIELD
    static const struct skein_http_route_row routes[] = {
        {"POST", "/", post_command},
        {"GET", "/events", get_events},
        {"GET", "/readyz", skein_http_serve_readyz},
        {NULL}};
    static const struct skein_machine_ops machine = {"web", .apply = apply, .query = query};
    static const struct skein_machine_extras extras = {
        .replies_on_all_nodes = true, .feed_edition = 1, .feed_rows = "", .feed_bytes = 64 << 10};
    return (struct skein_node_options){.machine = &machine,
                                       .extras = &extras,
                                       .arg = site,
                                       .options = rows,
                                       .option_count = sizeof rows / sizeof *rows,
                                       .settings = &site->settings,
                                       .settings_bytes = sizeof site->settings,
                                       .version = "1.2.3",
                                       .check = check_settings,
                                       .routes = routes,
                                       .state_bytes = sizeof(struct web_shard),
                                       .start_shard = start_shard,
                                       .stop_shard = stop_shard,
                                       .on_message = on_message};
}

#endif
