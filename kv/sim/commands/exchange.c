/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replies are read up to a token and parsed only then. A reply that lacks an element is thereby
 * distinguished from one that is late.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "db/redis/client.h"
#include "db/redis/reply.h"
#include "kv/sim/commands/client.h"
#include "kv/sim/workload/workload.h"
#include "skein/socket.h"

#define CONNECT_NS (400 * MS_NS)
#define PIECE_BYTES 4096
#define TOKEN_BYTES 40

bool
line_open(struct command_client *client, struct line *line, uint32_t node)
{
    *line = (struct line){
        .node = node ? node : 1 + (uint32_t)client_below(client, client->cluster->plan.node_count)};
    struct skein_addr addr = sim_group_addr(client->cluster, line->node, client->group);
    int handle = skein_socket_connect(&addr, skein_deadline_in(CONNECT_NS));
    if (handle >= 0)
        line->stream = skein_stream_from_socket(handle);
    return handle >= 0;
}

void
line_close(struct line *line)
{
    if (line->stream)
        skein_stream_close(line->stream);
    line->stream = NULL;
}

struct sim_request *
exchange_next(struct exchange *exchange)
{
    skein_assert(exchange->count < EXCHANGE_COUNT_MAX);
    return &exchange->requests[exchange->count++];
}

void
exchange_add(struct exchange *exchange, const char *const *words)
{
    for (struct sim_request *request = exchange_next(exchange); *words; words++)
        sim_request_word(request, *words);
}

void
exchange_deinit(struct exchange *exchange)
{
    for (uint32_t i = 0; i < exchange->count; i++)
        sim_request_deinit(&exchange->requests[i]);
    for (size_t i = 0; i < exchange->reply_count; i++)
        skein_redis_reply_deinit(&exchange->replies[i]);
    mem_free(exchange->replies);
    *exchange = (struct exchange){0};
}

static void
trace_request(struct command_client *client, const struct sim_request *request)
{
    char text[160];
    size_t at = 0;
    for (uint32_t i = 0; i < request->argc && at < sizeof(text) - 32; i++) {
        for (size_t j = 0; j < request->argv[i].count && j < 24; j++) {
            uint8_t byte = request->argv[i].data[j];
            text[at++] = (char)(byte < ' ' || byte > '~' ? '?' : byte);
        }
        text[at++] = ' ';
    }
    text[at ? at - 1 : 0] = '\0';
    sim_trace_line(&client->cluster->world.trace, client->number, "command", text);
}

static size_t
format_token(const struct command_client *client, const struct exchange *exchange,
             char out[TOKEN_BYTES])
{
    return (size_t)snprintf(out, TOKEN_BYTES, "end-%u-%" PRIu64, client->number,
                            exchange->begun_ns);
}

static bool
kills_scripts(const struct exchange *exchange)
{
    for (uint32_t i = 0; i < exchange->count; i++) {
        const struct sim_request *request = &exchange->requests[i];
        if ((sim_request_is(request, 0, "script") || sim_request_is(request, 0, "function")) &&
            sim_request_is(request, 1, "kill"))
            return true;
    }
    return false;
}

bool
exchange_send(struct command_client *client, struct line *line, struct exchange *exchange)
{
    struct wire_writer out = {0};
    char token[TOKEN_BYTES];
    if (!line->stream)
        return false;
    exchange->begun_ns = client->cluster->world.now_ns;
    if (kills_scripts(exchange))
        client->kills_until_ns = SKEIN_NEVER;
    for (uint32_t i = 0; i < exchange->count; i++) {
        trace_request(client, &exchange->requests[i]);
        kv_client_encode(&out, exchange->requests[i].argv, exchange->requests[i].argc);
    }
    const struct kv_arg ping[] = {{(const uint8_t *)"PING", 4},
                                  {(const uint8_t *)token, format_token(client, exchange, token)}};
    kv_client_encode(&out, ping, 2);
    int rc = skein_stream_write(line->stream, out.data, out.count,
                                skein_deadline_in(client->cluster->plan.client_timeout_ns));
    wire_writer_deinit(&out);
    if (rc < 0)
        line_close(line);
    return rc >= 0;
}

/* **Returns** the length of @in up to the end of the token's line, or 0. */
static size_t
read_to_token(struct command_client *client, struct line *line, const struct exchange *exchange,
              struct wire_writer *in)
{
    uint64_t deadline_ns = skein_deadline_in(client->cluster->plan.client_timeout_ns);
    char token[TOKEN_BYTES + 2];
    uint8_t piece[PIECE_BYTES];
    size_t bytes = format_token(client, exchange, token) + 2;
    memcpy(token + bytes - 2, "\r\n", 2);
    for (ssize_t n; (n = skein_stream_read(line->stream, piece, sizeof(piece), deadline_ns)) > 0;) {
        size_t from = in->count > bytes ? in->count - bytes : 0;
        wire_put_raw(in, piece, (size_t)n);
        const uint8_t *found = memmem(in->data + from, in->count - from, token, bytes);
        if (found)
            return (size_t)(found - in->data) + bytes;
    }
    return 0;
}

bool
exchange_receive(struct command_client *client, struct line *line, struct exchange *exchange)
{
    struct wire_writer in = {0};
    size_t end = line->stream ? read_to_token(client, line, exchange, &in) : 0, at = 0;
    while (at < end) {
        struct kv_reply_scan scan = {0};
        const char *data = (const char *)in.data + at;
        mem_grow(&exchange->replies, &exchange->reply_capacity, exchange->reply_count,
                 sizeof(exchange->replies[0]));
        if (redis_scan(&scan, data, end - at, KV_REPLY_BYTES_MAX) != 1 ||
            redis_build(&scan, data, &exchange->replies[exchange->reply_count]) < 0) {
            sim_violation(client->cluster, SIM_SAFETY,
                          "node %u sent client %u a malformed reply: %.*s", line->node,
                          client->number, (int)strcspn(data, "\r\n"), data);
            break;
        }
        exchange->reply_count++;
        at += scan.position;
    }
    bool is_complete = end > 0 && at == end;
    if (is_complete)
        skein_redis_reply_deinit(&exchange->replies[--exchange->reply_count]);
    if (is_complete && kills_scripts(exchange))
        client->kills_until_ns = client->cluster->world.now_ns;
    /* What follows the token is dropped here, so the line would go on in the middle of a reply. */
    if (!is_complete || end < in.count)
        line_close(line);
    wire_writer_deinit(&in);
    return is_complete;
}

bool
exchange_run(struct command_client *client, struct exchange *exchange)
{
    if (!exchange_send(client, &client->line, exchange) ||
        !exchange_receive(client, &client->line, exchange))
        return false;
    if (exchange->reply_count != exchange->count) {
        sim_violation(client->cluster, SIM_SAFETY,
                      "node %u sent client %u %zu replies for %u commands", client->line.node,
                      client->number, exchange->reply_count, exchange->count);
        return false;
    }
    for (uint32_t i = 0; i < exchange->count; i++) {
        const struct skein_redis_reply *reply = &exchange->replies[i];
        if (reply->type == SKEIN_REDIS_ERROR)
            sim_trace_text(&client->cluster->world.trace, client->number, "command.error", "%.120s",
                           reply->data);
        /* Another node may serve better. */
        if (reply_is_trouble(reply) && client_below(client, 2))
            line_close(&client->line);
    }
    return true;
}

bool
reply_is(const struct skein_redis_reply *reply, const char *text)
{
    return reply->type == SKEIN_REDIS_STRING && strcmp(reply->data, text) == 0;
}

bool
reply_is_trouble(const struct skein_redis_reply *reply)
{
    return reply->type == SKEIN_REDIS_ERROR &&
           workload_error_kind(bytes_borrow(reply->data, reply->bytes)) &
               (WORKLOAD_OUTAGE | WORKLOAD_DETOUR);
}
