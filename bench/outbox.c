/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The service of the section `outbox` of bench/run, which takes the flags of a node.
 *
 *     POST /jobs/KEY       sends the body to a handler, whose result is a command for KEY
 *     GET  /results        waits until all jobs have their results, and gives their number
 *     POST /records/COUNT  stores records for an export whose destination is closed
 *     POST /export         opens the destination, and waits until all records are acknowledged
 *
 * The last three must go to the leader, which must have one shard.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "skein/core.h"
#include "skein/node.h"
#include "skein/outbox.h"
#include "skein/table.h"

#define PAYLOAD_BYTES 256
#define KEY_COUNT 1000u
#define RECORDS_PER_COMMAND 20u

struct command {
    char kind, key[15];
    char payload[PAYLOAD_BYTES]; /* a result ends before it */
};

/* These only tell the requests when to answer, and the replicated state does not depend on them. */
static uint64_t job_count, result_count, record_count, exported_count;
static bool is_open, is_exported;

static size_t
key_of(const void *command, size_t count, const void **out_key)
{
    *out_key = ((const struct command *)command)->key;
    return strlen(*out_key);
}

static size_t
routing_key(const void *row_key, size_t count, const void **out_key)
{
    *out_key = row_key;
    return count;
}

static void
apply(void *table, const struct skein_command *given, struct skein_reply *reply)
{
    const struct command *command = given->data;
    struct skein_outbox_message message = {skein_bytes_static(command->payload, PAYLOAD_BYTES)};
    uint64_t count = 0;
    skein_table_read(table, command->key, strlen(command->key), &count, sizeof count);
    count++;
    skein_table_write(table, command->key, strlen(command->key), &count, sizeof count);
    job_count += command->kind == 'j';
    result_count += command->kind == 'r';
    is_exported |= command->kind == 'e';
    message.handler = command->kind == 'j' ? "work" : "export";
    if (command->kind == 'j')
        skein_outbox_send(&message);
    for (unsigned i = 0; command->kind == 's' && i < RECORDS_PER_COMMAND; i++)
        skein_outbox_send(&message);
}

static void
query(void *table, const struct skein_command *command, struct skein_reply *reply)
{
}

static void
put_result(const struct skein_delivery *message, char kind)
{
    char result[offsetof(struct command, payload)] = {kind};
    memcpy(result + 1, message->key.data, message->key.count);
    skein_reply_put(message->result, result, sizeof result);
}

static int
work(void *arg, const struct skein_delivery *message, size_t count, char *out_why,
     uint64_t deadline_ns)
{
    put_result(message, 'r');
    return message->data.count == PAYLOAD_BYTES ? 0 : -SKEIN_EREFUSED;
}

static int
pause_briefly(void)
{
    return skein_sleep(skein_deadline_in(SKEIN_MS));
}

/* Only the last record has a result, which shows that all acknowledgements are committed. */
static int
export_records(void *arg, const struct skein_delivery *messages, size_t count, char *out_why,
               uint64_t deadline_ns)
{
    int rc = 0;
    while (!is_open && rc == 0)
        rc = pause_briefly();
    for (size_t i = 0; i < count && rc == 0; i++)
        exported_count += messages[i].data.count == PAYLOAD_BYTES;
    if (rc == 0 && exported_count == record_count)
        put_result(&messages[count - 1], 'e');
    return rc;
}

static int
submit(const struct command *command)
{
    const struct skein_partition_request request = {
        .command = command, .command_bytes = sizeof(*command), .write = true};
    struct skein_bytes reply = {0};
    int rc = skein_node_request(skein_node_current(), &request, &reply, SKEIN_NEVER);
    skein_bytes_unref(&reply);
    return rc;
}

static int
reply_count(struct skein_http_exchange *x, int rc, uint64_t count)
{
    char text[24];
    int bytes = snprintf(text, sizeof text, "%" PRIu64, count);
    return rc < 0 ? rc : skein_http_reply(x, 200, "text/plain", text, (size_t)bytes);
}

static int
post_job(struct skein_http_exchange *x, void *arg)
{
    struct command command = {'j'};
    const char *body;
    size_t body_bytes;
    int rc = skein_http_body(x, &body, &body_bytes, SKEIN_NEVER);
    if (rc < 0 || body_bytes != PAYLOAD_BYTES)
        return rc < 0 ? rc : -SKEIN_EINVALID;
    memcpy(command.payload, body, PAYLOAD_BYTES);
    snprintf(command.key, sizeof command.key, "%s", skein_http_param(x, "key"));
    return reply_count(x, submit(&command), 1);
}

static int
get_results(struct skein_http_exchange *x, void *arg)
{
    int rc = 0;
    while (result_count < job_count && rc == 0)
        rc = pause_briefly();
    return reply_count(x, rc, result_count);
}

static int
store_records(void *arg, size_t index)
{
    struct command command = {'s'};
    snprintf(command.key, sizeof command.key, "key%u", (unsigned)(index % KEY_COUNT));
    memset(command.payload, 'p', PAYLOAD_BYTES);
    return submit(&command);
}

static int
post_records(struct skein_http_exchange *x, void *arg)
{
    size_t command_count = strtoul(skein_http_param(x, "count"), NULL, 10) / RECORDS_PER_COMMAND;
    is_open = is_exported = false;
    exported_count = 0;
    record_count = command_count * RECORDS_PER_COMMAND;
    return reply_count(x, skein_for_each(command_count, 50, store_records, NULL), record_count);
}

static int
post_export(struct skein_http_exchange *x, void *arg)
{
    int rc = 0;
    is_open = true;
    while (!is_exported && rc == 0)
        rc = pause_briefly();
    return reply_count(x, rc, exported_count);
}

int
main(int argc, char **argv)
{
    static const struct skein_machine_ops machine = {"outbox", .apply = apply, .query = query};
    static const struct skein_handler handlers[] = {
        {"work", work}, {"export", export_records, .batch_count = 500}, {0}};
    static const struct skein_http_route_row routes[] = {{"POST", "/jobs/:key", post_job},
                                                         {"GET", "/results", get_results},
                                                         {"POST", "/records/:count", post_records},
                                                         {"POST", "/export", post_export},
                                                         {0}};
    struct skein_machine_extras extras = SKEIN_MACHINE_EXTRAS_INIT;
    extras.routing_key = routing_key;
    extras.outbox_edition = 1;
    const struct skein_node_options options = {&machine, .key_of = key_of, .extras = &extras,
                                               .routes = routes, .handlers = handlers};
    return skein_node_main(&options, argc, argv);
}
