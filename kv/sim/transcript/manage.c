/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The management API: through its client over HTTP or QUIC, as commands, and as bare HTTP. The
 * client's credentials are the variables token, user and password, and for QUIC client_key and
 * node_key. While the variable relay names one, QUIC dials by that key alone.
 */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/admin/transport/client.h"
#include "cluster/admin/transport/command.h"
#include "db/redis/client.h"
#include "replica/membership/relays.h"
#include "kv/sim/transcript/transcript.h"
#include "sim/world/net/net.h"
#include "skein/fiber.h"
#include "skein/quic.h"
#include "skein/tls.h"

#define PIECE_BYTES 4096
#define CROWD_COUNT_MAX 200

static const char *
credential(const struct transcript *transcript, const char *name)
{
    const char *value = transcript_get(transcript, name);
    return value && *value ? value : NULL;
}

static void
put_json(struct transcript *transcript, json_t *json, const char *schema)
{
    struct wire_writer text = {0};
    char name[ADMIN_NAME_MAX];
    if (sim_schema_misfit(json, schema, name))
        transcript_fail(transcript, "\"%s\" does not fit the schema %s", name, schema);
    admin_json_put(&text, json);
    transcript_put(transcript, text.data, text.count - 1);
    wire_writer_deinit(&text);
    json_decref(json);
}

static void
put_response(struct transcript *transcript, const struct admin_request *request, int status,
             struct admin_response *response, uint64_t deadline_ns)
{
    const char *schema = status >= 400 ? "Error" : request->operation->result;
    uint8_t piece[PIECE_BYTES];
    json_t *json = NULL;
    transcript_print(transcript, status == 204 ? "%d" : "%d ", status);
    if (status < 400 && request->follow) {
        while (admin_response_event(response, &json, deadline_ns) == 0)
            if (json)
                put_json(transcript, json, "Event");
    } else if (!schema || !isupper((unsigned char)*schema)) {
        for (ssize_t n; (n = admin_response_read(response, piece, sizeof piece, deadline_ns)) > 0;)
            transcript_put(transcript, piece, (size_t)n);
    } else if ((json = admin_response_json(response, deadline_ns))) {
        put_json(transcript, json, schema);
    } else {
        transcript_fail(transcript, "the response is no JSON object");
    }
}

/* The words are NODE OPERATION NAME=VALUE..., and then a value or "follow". */
static bool
read_request(struct transcript *transcript, const struct transcript_words *words,
             struct admin_request *request)
{
    uint32_t count = words->count;
    char why[512];
    *request = (struct admin_request){.operation = admin_operation_find(words->at[2])};
    if (!request->operation) {
        transcript_fail(transcript, "there is no such operation");
        return false;
    }
    json_set_alloc_funcs(mem_alloc, mem_free);
    request->args = json_object();
    if (request->operation->flags & ADMIN_TAKES_BYTES) {
        count--;
        request->value = bytes_borrow(words->at[count], words->bytes[count]);
    } else if (strcmp(words->at[count - 1], "follow") == 0) {
        count--;
        request->follow = true;
    }
    for (uint32_t i = 3; i < count; i++)
        if (!admin_argument_add(request->operation, request->args, words->at[i], why))
            transcript_fail(transcript, "%s", why);
    return true;
}

/* It frees the request and the response, which is NULL unless @status is positive. */
static void
finish_call(struct transcript *transcript, struct admin_request *request, int status,
            struct admin_response *response, const char *why, uint64_t deadline_ns)
{
    if (status > 0) {
        put_response(transcript, request, status, response, deadline_ns);
        admin_response_close(response);
    } else {
        transcript_print(transcript, "(%s)", why);
    }
    transcript->is_error = status != request->operation->status;
    json_decref(request->args);
}

static void
call_with(struct transcript *transcript, const struct transcript_words *words,
          const struct admin_target *target, bool is_quic, struct skein_tls *tls)
{
    const char *relay = credential(transcript, "relay");
    struct replica_relays relays = {.count = 0};
    const struct admin_client_options options = {.quic = is_quic,
                                                 .relays = relay ? &relays : NULL,
                                                 .token = credential(transcript, "token"),
                                                 .user = credential(transcript, "user"),
                                                 .password = credential(transcript, "password"),
                                                 .tls = tls};
    uint64_t deadline_ns = skein_deadline_in(transcript->within_ns);
    struct admin_request request;
    struct admin_response *response = NULL;
    char why[512];
    if (!read_request(transcript, words, &request))
        return;
    if (relay && replica_relays_parse(relay, &relays, why) < 0)
        transcript_fail(transcript, "$relay is not %s", why);
    struct admin_client *client = admin_client_open(&options);
    int status = admin_client_send(client, target, &request, &response, why, deadline_ns);
    finish_call(transcript, &request, status, response, why, deadline_ns);
    admin_client_close(client);
}

static struct admin_target
target_of(struct transcript *transcript, const struct transcript_words *words, uint16_t port)
{
    uint32_t node = (uint32_t)transcript_number(transcript, words, 1, SIM_MACHINE_MAX);
    return (struct admin_target){sim_host_addr(node, port), "localhost"};
}

static void
call_by_http(struct transcript *transcript, const struct transcript_words *words)
{
    const struct admin_target target = target_of(transcript, words, TRANSCRIPT_HTTP_PORT);
    struct skein_tls *tls = transcript_open_tls(transcript);
    call_with(transcript, words, &target, false, tls);
    skein_tls_close(tls);
}

/* **Returns** the credentials of $client_key, or NULL. @target gets $node_key. */
static struct skein_tls *
open_keys(struct transcript *transcript, struct admin_target *target)
{
    const char *path = credential(transcript, "client_key");
    const char *node_key = credential(transcript, "node_key");
    char why[SKEIN_WHY_BYTES_MAX];
    struct skein_tls *tls;
    struct skein_key key;
    if (path && node_key && skein_public_key_parse(&target->key, node_key, strlen(node_key)) == 0 &&
        skein_key_load_why(&key, path, NULL) == 0 &&
        skein_tls_open_why(&tls, &(struct skein_tls_options){.key = &key}, why) == 0)
        return tls;
    transcript_fail(transcript, "$client_key must be a key's file, and $node_key a public key");
    return NULL;
}

static void
call_by_quic(struct transcript *transcript, const struct transcript_words *words)
{
    struct admin_target target = target_of(transcript, words, TRANSCRIPT_PEER_PORT);
    struct skein_tls *tls = open_keys(transcript, &target);
    if (!tls)
        return;
    if (credential(transcript, "relay"))
        target.addr.port = 0;
    call_with(transcript, words, &target, true, tls);
    skein_tls_close(tls);
}

/* **Returns** as admin_client_send. */
static int
send_as_command(uint32_t node, const struct admin_request *request,
                struct admin_response **out_response, uint64_t deadline_ns)
{
    const struct skein_addr addr = sim_host_addr(node, TRANSCRIPT_CLIENT_PORT);
    bool as_api = !request->operation->syntax.words;
    const char *argv[1 + ADMIN_WORD_COUNT_MAX] = {"SKEIN"};
    struct kv_reply reply = {0};
    struct kv_client *client;
    int rc = kv_client_connect(&client, &addr, deadline_ns);
    if (rc < 0)
        return rc;
    json_t *words = admin_command_write(request->operation, request->args, as_api);
    for (size_t i = 0; i < json_array_size(words); i++)
        argv[1 + i] = json_string_value(json_array_get(words, i));
    rc = kv_client_call(client, &reply, deadline_ns, 1 + (int)json_array_size(words), argv);
    if (rc == 0)
        rc = admin_command_response(request->operation, as_api, reply.type == KV_REPLY_ERROR,
                                    reply.text, out_response);
    kv_reply_deinit(&reply);
    json_decref(words);
    kv_client_close(client);
    return rc;
}

/* As `skein cluster` does it: by the operation's own command, whose text becomes the result. */
static void
call_by_resp(struct transcript *transcript, const struct transcript_words *words)
{
    uint32_t node = (uint32_t)transcript_number(transcript, words, 1, SIM_MACHINE_MAX);
    uint64_t deadline_ns = skein_deadline_in(transcript->within_ns);
    struct admin_request request;
    struct admin_response *response = NULL;
    if (!read_request(transcript, words, &request))
        return;
    int status = send_as_command(node, &request, &response, deadline_ns);
    finish_call(transcript, &request, status, response, skein_error_text(status), deadline_ns);
}

/* The words are NODE METHOD TARGET [BODY [HEADER...]]. HTTP/1.0 keeps the body in one piece. */
static void
write_request(const struct transcript_words *words, struct wire_writer *out)
{
    size_t body_bytes = words->count > 4 ? words->bytes[4] : 0;
    bool has_host = false;
    char text[64];
    wire_put_raw(out, words->at[2], words->bytes[2]);
    wire_put_u8(out, ' ');
    wire_put_raw(out, words->at[3], words->bytes[3]);
    wire_put_raw(out, " HTTP/1.0\r\n", 11);
    for (uint32_t i = 5; i < words->count; i++) {
        has_host |= strncmp(words->at[i], "Host:", 5) == 0;
        wire_put_raw(out, words->at[i], words->bytes[i]);
        wire_put_raw(out, "\r\n", 2);
    }
    wire_put_raw(out, text,
                 (size_t)snprintf(text, sizeof text, "%sContent-Length: %zu\r\n\r\n",
                                  has_host ? "" : "Host: localhost\r\n", body_bytes));
    if (body_bytes > 0)
        wire_put_raw(out, words->at[4], body_bytes);
}

/* The reply is the head, which only "~" and "!" see, and then the status and the body. */
static void
request_bare(struct transcript *transcript, const struct transcript_words *words)
{
    uint64_t deadline_ns = skein_deadline_in(transcript->within_ns);
    struct transcript_connection connection = {0};
    struct wire_writer out = {0};
    if (!transcript_connect(transcript, &connection,
                            (uint32_t)transcript_number(transcript, words, 1, SIM_MACHINE_MAX),
                            TRANSCRIPT_HTTP_PORT))
        return;
    write_request(words, &out);
    (void)!skein_stream_write(connection.stream, out.data, out.count, deadline_ns);
    while (transcript_receive(&connection, deadline_ns) > 0)
        continue;
    size_t count = connection.in.count;
    wire_put_u8(&connection.in, 0);
    const char *head = (const char *)connection.in.data, *end = strstr(head, "\r\n\r\n");
    long status = end ? strtol(head + strcspn(head, " "), NULL, 10) : 0;
    size_t head_bytes = end ? (size_t)(end - head) + 4 : 0;
    transcript_put(transcript, head, head_bytes);
    transcript->body_at = transcript->reply.count;
    transcript_print(transcript, count > head_bytes ? "%ld " : "%ld", status);
    transcript_put(transcript, head + head_bytes,
                   count - head_bytes - (count > head_bytes && head[count - 1] == '\n'));
    transcript->is_error = status < 200 || status >= 400;
    wire_writer_deinit(&out);
    transcript_disconnect(&connection);
}

/* ---- many connections at once ---- */

/* Frees @answers. Equal neighbours are shown once, as in "3: text; 1: other text". */
static void
put_answers(struct transcript *transcript, struct wire_writer *answers, size_t count)
{
    for (size_t first = 0, end = 1; first < count; first = end++) {
        while (end < count && answers[end].count == answers[first].count &&
               (answers[end].count == 0 ||
                memcmp(answers[end].data, answers[first].data, answers[end].count) == 0))
            end++;
        transcript_print(transcript, "%s%zu: ", first ? "; " : "", end - first);
        transcript_put(transcript, answers[first].data, answers[first].count);
    }
    for (size_t i = 0; i < count; i++)
        wire_writer_deinit(&answers[i]);
}

/* The words are NODE COUNT BYTES. An answer is the first line of the response. */
static void
crowd_by_http(struct transcript *transcript, const struct transcript_words *words)
{
    uint32_t node = (uint32_t)transcript_number(transcript, words, 1, SIM_MACHINE_MAX);
    size_t count = transcript_number(transcript, words, 2, CROWD_COUNT_MAX);
    struct transcript_connection connections[CROWD_COUNT_MAX] = {{0}};
    struct wire_writer answers[CROWD_COUNT_MAX] = {{0}};
    for (size_t i = 0; i < count; i++) {
        struct transcript_connection *one = &connections[i];
        uint64_t deadline_ns = skein_deadline_in(transcript->within_ns);
        const uint8_t *end = NULL;
        if (!transcript_connect(transcript, one, node, TRANSCRIPT_HTTP_PORT))
            continue;
        (void)!skein_stream_write(one->stream, words->at[3], words->bytes[3], deadline_ns);
        while (!end && transcript_receive(one, deadline_ns) > 0)
            end = memchr(one->in.data, '\r', one->in.count);
        if (end)
            wire_put_raw(&answers[i], one->in.data, (size_t)(end - one->in.data));
    }
    put_answers(transcript, answers, count);
    for (size_t i = 0; i < count; i++)
        transcript_disconnect(&connections[i]);
}

/* Sends the word @at on a new stream, and replaces @answer with all that arrives in time. */
static void
exchange(struct transcript *transcript, const struct transcript_words *words, uint32_t at,
         struct skein_quic_conn *conn, struct wire_writer *answer)
{
    uint64_t deadline_ns = skein_deadline_in(transcript->within_ns);
    uint8_t piece[PIECE_BYTES];
    struct skein_stream *stream;
    answer->count = 0;
    if (skein_quic_stream_open(conn, &stream, deadline_ns) < 0)
        return;
    if (skein_stream_write(stream, words->at[at], words->bytes[at], deadline_ns) == 0)
        (void)!skein_stream_shutdown(stream, deadline_ns);
    for (ssize_t n; (n = skein_stream_read(stream, piece, sizeof piece, deadline_ns)) > 0;)
        wire_put_raw(answer, piece, (size_t)n);
    skein_stream_close(stream);
}

/* The words are NODE COUNT [BYTES [TIMES]]. An answer is the last response, or "(closed)" if the
 * node ends the connection within the time of a reply. Meanwhile no datagram is lost. */
static void
crowd_by_quic(struct transcript *transcript, const struct transcript_words *words)
{
    struct admin_target target = target_of(transcript, words, TRANSCRIPT_PEER_PORT);
    const struct skein_quic_peer peer = {
        .key = &target.key, .addrs = &target.addr, .addr_count = 1};
    const struct skein_addr local = sim_host_addr(TRANSCRIPT_MACHINE_COUNT + 1, 0);
    size_t count = transcript_number(transcript, words, 2, CROWD_COUNT_MAX);
    uint64_t times = words->count > 4 ? transcript_number(transcript, words, 4, CROWD_COUNT_MAX)
                                      : words->count > 3;
    struct skein_quic_conn *conns[CROWD_COUNT_MAX] = {0};
    struct wire_writer answers[CROWD_COUNT_MAX] = {{0}};
    const struct skein_quic_options options = {.tls = open_keys(transcript, &target)};
    struct skein_quic *quic;
    if (!options.tls)
        return;
    struct sim_net_options *net = sim_net_options(transcript->world->net);
    uint32_t loss_per_mille = net->loss_per_mille;
    net->loss_per_mille = 0;
    int rc = skein_quic_open_why(&quic, &local, &options, NULL);
    skein_assert(rc == 0);
    for (size_t i = 0; i < count; i++) {
        rc = skein_quic_connect(quic, &peer, ADMIN_PROTOCOL, &conns[i], NULL,
                                skein_deadline_in(transcript->within_ns));
        for (uint64_t k = 0; k < times && rc == 0; k++)
            exchange(transcript, words, 3, conns[i], &answers[i]);
    }
    (void)!skein_sleep(skein_deadline_in(transcript->within_ns));
    for (size_t i = 0; i < count; i++) {
        struct skein_quic_conn_info info = {.error = -SKEIN_ECLOSED};
        if (conns[i]) {
            skein_quic_conn_info(conns[i], &info);
            skein_quic_conn_close(conns[i]);
        }
        if (info.error < 0) {
            answers[i].count = 0;
            wire_put_raw(&answers[i], "(closed)", 8);
        }
    }
    put_answers(transcript, answers, count);
    skein_quic_close(quic, skein_deadline_in(transcript->within_ns));
    skein_tls_close(options.tls);
    net->loss_per_mille = loss_per_mille;
}

const struct transcript_verb transcript_manage_verbs[] = {{"api", 3, call_by_http},
                                                          {"quic", 3, call_by_quic},
                                                          {"resp", 3, call_by_resp},
                                                          {"http", 4, request_bare},
                                                          {"http-crowd", 4, crowd_by_http},
                                                          {"quic-crowd", 3, crowd_by_quic},
                                                          {0}};
