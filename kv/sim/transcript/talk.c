/* SPDX-License-Identifier: Apache-2.0 */
/* Connections to the client port. Each has a letter, with which its statements begin. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "db/redis/client.h"
#include "db/redis/reply.h"
#include "kv/caller.h"
#include "kv/command/batch.h"
#include "peer/link_frame.h"
#include "kv/sim/transcript/transcript.h"
#include "sim/world/net/net.h"
#include "skein/fiber.h"
#include "skein/socket.h"
#include "skein/tls.h"

#define PIECE_BYTES 4096

bool
transcript_connect(struct transcript *transcript, struct transcript_connection *connection,
                   uint32_t node, uint16_t port)
{
    struct skein_addr addr = sim_host_addr(node, port);
    transcript_disconnect(connection);
    int handle = skein_socket_connect(&addr, skein_deadline_in(transcript->within_ns));
    if (handle >= 0)
        connection->stream = skein_stream_from_socket(handle);
    else
        transcript_print(transcript, "(unreachable)");
    transcript->is_error = handle < 0;
    return handle >= 0;
}

void
transcript_disconnect(struct transcript_connection *connection)
{
    if (connection->stream)
        skein_stream_close(connection->stream);
    skein_tls_close(connection->tls);
    wire_writer_deinit(&connection->in);
    *connection = (struct transcript_connection){0};
}

struct skein_tls *
transcript_open_tls(struct transcript *transcript)
{
    struct skein_tls_options options = {.ca_file = transcript_get(transcript, "trust")};
    const char *own = transcript_get(transcript, "certificate");
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_tls *tls = NULL;
    if (own && *own)
        options.certificate = (struct skein_tls_certificate){.chain_file = own, .key_file = own};
    if (options.ca_file && *options.ca_file && skein_tls_open_why(&tls, &options, why) < 0)
        transcript_fail(transcript, "%s", why);
    return tls;
}

ssize_t
transcript_receive(struct transcript_connection *connection, uint64_t deadline_ns)
{
    uint8_t piece[PIECE_BYTES];
    ssize_t n = connection->stream
                    ? skein_stream_read(connection->stream, piece, sizeof piece, deadline_ns)
                    : 0;
    if (n > 0)
        wire_put_raw(&connection->in, piece, (size_t)n);
    return n;
}

static struct transcript_connection *
connection_of(struct transcript *transcript, const struct transcript_words *words)
{
    return &transcript->connections[words->at[0][0] - 'a'];
}

static void
put_reply(struct transcript *transcript, /* NOLINT(misc-no-recursion) */
          const struct skein_redis_reply *reply)
{
    static const char *const marks[][2] = {
        [SKEIN_REDIS_NULL] = {"(nil)", ""}, [SKEIN_REDIS_STRING] = {"", ""},
        [SKEIN_REDIS_ERROR] = {"-", ""},    [SKEIN_REDIS_INTEGER] = {":", ""},
        [SKEIN_REDIS_ARRAY] = {"[", "]"},   [SKEIN_REDIS_DOUBLE] = {",", ""},
        [SKEIN_REDIS_BOOLEAN] = {"#", ""},  [SKEIN_REDIS_MAP] = {"{", "}"},
        [SKEIN_REDIS_SET] = {"~[", "]"},    [SKEIN_REDIS_PUSH] = {">[", "]"}};
    transcript_print(transcript, "%s", marks[reply->type][0]);
    if (reply->type == SKEIN_REDIS_INTEGER || reply->type == SKEIN_REDIS_BOOLEAN)
        transcript_print(transcript, "%" PRId64, reply->integer);
    else if (reply->type == SKEIN_REDIS_STRING && reply->bytes == 0)
        transcript_print(transcript, "''");
    else
        transcript_put(transcript, reply->data, reply->bytes);
    for (size_t i = 0; i < reply->count; i++) {
        transcript_put(transcript, " ", i > 0);
        put_reply(transcript, &reply->elements[i]);
    }
    transcript_print(transcript, "%s", marks[reply->type][1]);
}

static void
receive_on(struct transcript *transcript, struct transcript_connection *connection)
{
    struct wire_writer *in = &connection->in;
    uint64_t deadline_ns = skein_deadline_in(transcript->within_ns);
    struct kv_reply_scan scan = {0};
    struct skein_redis_reply reply;
    ssize_t n = 1;
    int rc = 0;
    while (n > 0 && (in->count == 0 || (rc = redis_scan(&scan, (const char *)in->data, in->count,
                                                        KV_REPLY_BYTES_MAX)) == 0))
        n = transcript_receive(connection, deadline_ns);
    if (rc != 1 || redis_build(&scan, (const char *)in->data, &reply) < 0) {
        transcript_print(transcript, rc                      ? "(malformed)"
                                     : n == -SKEIN_ETIMEDOUT ? "(silence)"
                                                             : "(closed)");
        transcript->is_error = true;
        return;
    }
    put_reply(transcript, &reply);
    transcript->is_error = reply.type == SKEIN_REDIS_ERROR;
    skein_redis_reply_deinit(&reply);
    memmove(in->data, in->data + scan.position, in->count -= scan.position);
}

static void
receive_reply(struct transcript *transcript, const struct transcript_words *words)
{
    receive_on(transcript, connection_of(transcript, words));
}

/* A failure shows at the next reply. */
static void
send_bytes(struct transcript *transcript, const struct transcript_words *words, const void *data,
           size_t count)
{
    struct skein_stream *stream = connection_of(transcript, words)->stream;
    if (stream)
        (void)!skein_stream_write(stream, data, count, skein_deadline_in(transcript->within_ns));
}

static void
encode_command(struct wire_writer *out, const struct transcript_words *words, uint32_t first)
{
    struct kv_arg argv[TRANSCRIPT_WORD_COUNT_MAX];
    for (uint32_t i = first; i < words->count; i++)
        argv[i - first] = (struct kv_arg){(const uint8_t *)words->at[i], words->bytes[i]};
    kv_client_encode(out, argv, words->count - first);
}

static void
send_command(struct transcript *transcript, const struct transcript_words *words)
{
    struct wire_writer out = {0};
    encode_command(&out, words, 1);
    send_bytes(transcript, words, out.data, out.count);
    wire_writer_deinit(&out);
}

static void
call(struct transcript *transcript, const struct transcript_words *words)
{
    send_command(transcript, words);
    receive_reply(transcript, words);
}

static void
send_raw(struct transcript *transcript, const struct transcript_words *words)
{
    send_bytes(transcript, words, words->at[1], words->bytes[1]);
}

static void
send_frame(struct transcript *transcript, const struct transcript_words *words)
{
    uint8_t header[LINK_FRAME_HEADER_BYTES];
    link_frame_header(header, words->at[1], words->bytes[1]);
    send_bytes(transcript, words, header, sizeof header);
    send_raw(transcript, words);
}

static void
receive_raw(struct transcript *transcript, const struct transcript_words *words)
{
    struct transcript_connection *connection = connection_of(transcript, words);
    uint64_t deadline_ns = skein_deadline_in(transcript->within_ns);
    ssize_t n;
    while ((n = transcript_receive(connection, deadline_ns)) > 0)
        continue;
    transcript_put(transcript, connection->in.data, connection->in.count);
    transcript_print(transcript, "%s", n == -SKEIN_ETIMEDOUT ? "" : "(closed)");
    connection->in.count = 0;
}

static void
open_connection(struct transcript *transcript, const struct transcript_words *words)
{
    uint64_t port = words->count > 2 ? transcript_number(transcript, words, 2, UINT16_MAX)
                                     : TRANSCRIPT_CLIENT_PORT;
    struct transcript_connection *connection = connection_of(transcript, words);
    uint32_t node = (uint32_t)transcript_number(transcript, words, 1, SIM_MACHINE_MAX);
    if (!transcript_connect(transcript, connection, node, (uint16_t)port) ||
        !(connection->tls = transcript_open_tls(transcript)))
        return;
    transcript->is_error = skein_tls_connect(connection->tls, &connection->stream,
                                             &(struct skein_tls_peer){.name = "localhost"}, NULL,
                                             skein_deadline_in(transcript->within_ns)) < 0;
    if (transcript->is_error)
        transcript_print(transcript, "(no handshake)");
}

static void
close_connection(struct transcript *transcript, const struct transcript_words *words)
{
    transcript_disconnect(connection_of(transcript, words));
}

static void
close_sending_side(struct transcript *transcript, const struct transcript_words *words)
{
    (void)!skein_stream_shutdown(connection_of(transcript, words)->stream, SKEIN_NEVER);
}

/* workers NODES COUNT: NODES are digits, which the workers use in rotation. */
static void
open_workers(struct transcript *transcript, const struct transcript_words *words)
{
    struct transcript_connection *workers = transcript->connections + TRANSCRIPT_LETTER_COUNT;
    for (size_t i = 0; i < transcript->worker_count; i++)
        transcript_disconnect(&workers[i]);
    transcript->worker_count = transcript_number(transcript, words, 2, TRANSCRIPT_WORKERS_MAX);
    for (size_t i = 0; i < transcript->worker_count && words->bytes[1] > 0; i++)
        if (!transcript_connect(transcript, &workers[i],
                                (uint32_t)(words->at[1][i % words->bytes[1]] - '0'),
                                TRANSCRIPT_CLIENT_PORT))
            return;
}

/* workers-send MS COMMAND...: each sends the command, so long after the one before. */
static void
send_by_workers(struct transcript *transcript, const struct transcript_words *words)
{
    struct transcript_connection *workers = transcript->connections + TRANSCRIPT_LETTER_COUNT;
    uint64_t apart_ns = strtoull(words->at[1], NULL, 10) * MS_NS;
    struct wire_writer out = {0};
    encode_command(&out, words, 2);
    for (size_t i = 0; i < transcript->worker_count && workers[i].stream; i++) {
        (void)!skein_stream_write(workers[i].stream, out.data, out.count,
                                  skein_deadline_in(transcript->within_ns));
        if (apart_ns > 0)
            (void)!skein_sleep(skein_deadline_in(apart_ns));
    }
    wire_writer_deinit(&out);
}

static void
receive_by_workers(struct transcript *transcript, const struct transcript_words *words)
{
    transcript->is_error = false;
    for (size_t i = 0; i < transcript->worker_count && !transcript->is_error; i++) {
        receive_on(transcript, &transcript->connections[TRANSCRIPT_LETTER_COUNT + i]);
        transcript_print(transcript, ",");
    }
}

static int
reject_first_node(struct skein_stream **stream, const struct skein_addr *addr, uint64_t deadline_ns)
{
    struct skein_addr first = sim_host_addr(1, 0);
    return memcmp(addr->ip, first.ip, sizeof first.ip) == 0 ? -EACCES : 0;
}

/* caller NODES LEVEL COMMAND...: as the program's own commands call. NODES are digits, and after a
 * "!" it does not accept node 1. LEVEL is "linearizable", or the bound of a stale read. */
static void
call_as_program(struct transcript *transcript, const struct transcript_words *words)
{
    struct skein_addr addrs[TRANSCRIPT_MACHINE_COUNT];
    struct kv_arg argv[TRANSCRIPT_WORD_COUNT_MAX];
    struct kv_caller *caller;
    struct kv_reply reply = {0};
    bool rejects = words->at[1][0] == '!';
    uint32_t count = 0;
    for (const char *at = words->at[1] + rejects; *at && count < TRANSCRIPT_MACHINE_COUNT; at++)
        addrs[count++] = sim_host_addr((uint32_t)(*at - '0'), TRANSCRIPT_CLIENT_PORT);
    for (uint32_t i = 3; i < words->count; i++)
        argv[i - 3] = (struct kv_arg){(const uint8_t *)words->at[i], words->bytes[i]};
    kv_caller_open(&caller, addrs, count, 60000);
    if (rejects)
        kv_caller_set_prepare(caller, reject_first_node);
    if (strcmp(words->at[2], "linearizable") != 0)
        kv_caller_read_level(caller, REPLICA_STALE,
                             transcript_number(transcript, words, 2, INT64_MAX));
    int rc = kv_caller_call(caller, argv, words->count - 3,
                            skein_deadline_in(transcript->within_ns), &reply);
    transcript->is_error = rc < 0 || reply.type == KV_REPLY_ERROR;
    if (rc < 0)
        transcript_print(transcript, "%s %s", skein_error_name(rc), kv_caller_why(caller));
    else if (reply.type == KV_REPLY_INTEGER)
        transcript_print(transcript, ":%" PRId64, reply.integer);
    else
        transcript_put(transcript, reply.text.data, reply.text.count);
    kv_reply_deinit(&reply);
    kv_caller_close(caller);
}

/* Replies that all connections have in common appear once. */
static void
run_on_each(struct transcript *transcript, const struct transcript_words *words,
            size_t letter_count, const char *verb)
{
    struct transcript_words own = *words;
    struct wire_writer all = {0}, *reply = &transcript->reply;
    size_t first_bytes = 0;
    bool is_error = false, are_equal = true;
    char name[4];
    own.at[0] = name;
    for (size_t i = 0; i < letter_count; i++) {
        snprintf(name, sizeof name, "%c%.2s", words->at[0][i], verb);
        transcript_execute(transcript, &own);
        is_error |= transcript->is_error;
        first_bytes = i == 0 ? reply->count : first_bytes;
        are_equal &= i == 0 || (reply->count == first_bytes &&
                                (!first_bytes || !memcmp(all.data, reply->data, first_bytes)));
        wire_put_raw(&all, " | ", i > 0 ? 3 : 0);
        wire_put_raw(&all, reply->data, reply->count);
    }
    reply->count = 0;
    wire_put_raw(reply, all.data, are_equal ? first_bytes : all.count);
    transcript->is_error = is_error;
    wire_writer_deinit(&all);
}

bool
transcript_talk_together(struct transcript *transcript, const struct transcript_words *words)
{
    size_t letter_count = strspn(words->at[0], "abcdefghijklmnopqrstuvwxyz");
    const char *verb = words->at[0] + letter_count;
    bool calls = strcmp(verb, ":") == 0;
    if (letter_count < 2 || !*verb || strlen(verb) > 2)
        return false;
    if (calls)
        run_on_each(transcript, words, letter_count, ">");
    run_on_each(transcript, words, letter_count, calls ? "<" : verb);
    return true;
}

const struct transcript_verb transcript_talk_verbs[] = {{".@", 2, open_connection},
                                                        {"..", 1, close_connection},
                                                        {".>.", 1, close_sending_side},
                                                        {".:", 2, call},
                                                        {".>", 2, send_command},
                                                        {".<", 1, receive_reply},
                                                        {".>>", 2, send_raw},
                                                        {".>|", 2, send_frame},
                                                        {".<<", 1, receive_raw},
                                                        {"caller", 4, call_as_program},
                                                        {"workers", 3, open_workers},
                                                        {"workers-send", 3, send_by_workers},
                                                        {"workers-receive", 1, receive_by_workers},
                                                        {0}};
