/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/transport/client.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>

#include "base/text/base64.h"
#include "base/wire.h"
#include "http/json.h"
#include "net/addr.h"
#include "net/quic/relay.h"
#include "peer/conn/link_relay.h"
#include "replica/membership/peers.h"
#include "skein/http_client.h"
#include "skein/sync.h"

#define LINE_BYTES_MAX ((size_t)64 << 10)
#define JSON_BYTES_MAX ((size_t)64 << 20)
#define LINGER_NS UINT64_C(100000000)

struct admin_client {
    struct admin_client_options options;
    struct skein_quic *quic;
    struct skein_quic_pool *pool;
    struct skein_mutex opening; /* several fibers may send the first request */
};

struct admin_response {
    struct skein_stream body; /* reads from one of the three below */
    struct wire_reader rest;  /* of `whole` */
    struct skein_stream *stream;
    struct skein_http_exchange *x;
    struct skein_http_client *http;
    struct skein_stream *connection; /* until `http` takes it */
    struct bytes whole;
    json_t *result; /* in place of a body */
    struct skein_stream_reader reader;
    char buffer[LINE_BYTES_MAX];
};

struct admin_client *
admin_client_open(const struct admin_client_options *options)
{
    struct admin_client *client = mem_zalloc(sizeof(*client));
    client->options = *options;
    skein_mutex_init(&client->opening);
    return client;
}

void
admin_client_close(struct admin_client *client)
{
    if (!client)
        return;
    if (client->pool)
        skein_quic_pool_close(client->pool);
    skein_quic_close(client->quic, skein_deadline_in(LINGER_NS));
    mem_free(client);
}

static uint64_t
connect_deadline(const struct admin_request *request, uint64_t deadline_ns)
{
    uint64_t limit_ns = request->connect_ns ? skein_deadline_in(request->connect_ns) : SKEIN_NEVER;
    return limit_ns < deadline_ns ? limit_ns : deadline_ns;
}

static int
explain(int rc, const struct skein_tls_error *error, char out_why[512])
{
    skein_assert(rc < 0);
    bool by_tls = error && error->failure != SKEIN_TLS_OK &&
                  error->failure != SKEIN_TLS_TRANSPORT && error->failure != SKEIN_TLS_TIMEOUT;
    snprintf(out_why, 512, "%s", by_tls ? error->text : skein_error_text(rc));
    return by_tls ? -SKEIN_EIDENTITY : rc;
}

static int
no_answer(int rc, char out_why[512])
{
    snprintf(out_why, 512, "no answer: %s", skein_error_text(rc));
    return rc == -SKEIN_ECANCELED ? rc : -SKEIN_EUNKNOWN;
}

/* ---- QUIC ---- */

static int
open_endpoint(struct admin_client *client)
{
    /* A backup may come over a long link. */
    const struct skein_quic_options options = {.tls = client->options.tls,
                                               .stream_window_bytes = (size_t)16 << 20,
                                               .connection_window_bytes = (size_t)32 << 20};
    struct skein_addr any;
    char why[128];
    int rc = net_addr_parse("[::]:0", &any, why);
    if (rc == 0 && skein_quic_open_why(&client->quic, &any, &options, NULL) < 0 &&
        (rc = net_addr_parse("0.0.0.0:0", &any, why)) == 0) /* a host without IPv6 */
        rc = skein_quic_open_why(&client->quic, &any, &options, NULL);
    if (rc == 0)
        client->pool = skein_quic_pool_open(client->quic, NULL);
    if (rc == 0 && client->options.relays)
        rc = link_relay_use_for_tool(client->quic, client->options.relays);
    return rc;
}

static int
open_endpoint_once(struct admin_client *client, uint64_t deadline_ns)
{
    int rc = skein_mutex_lock(&client->opening, deadline_ns);
    if (rc < 0)
        return rc;
    rc = client->pool ? 0 : open_endpoint(client);
    skein_mutex_unlock(&client->opening);
    return rc;
}

/* A connection that has become direct needs no relay any more. */
static int
await_relay(struct admin_client *client, const struct admin_target *target, char out_why[512],
            uint64_t deadline_ns)
{
    char place[REPLICA_PLACE_BYTES];
    if (target->addr.port != 0 || !client->options.relays ||
        quic_paths_to(client->quic, &target->key, ADMIN_PROTOCOL).direct_count > 0)
        return 0;
    int rc = quic_relay_await(client->quic, deadline_ns);
    const char *trouble = quic_relay_trouble(client->quic, 0);
    if (rc == 0 || !trouble)
        return 0;
    snprintf(out_why, 512, "cannot use the relay %s: %s%s",
             replica_place_format(&client->options.relays->list[0], place), trouble,
             rc == -SKEIN_EIDENTITY ? "; check --relay and --client-key" : "");
    return rc;
}

static int
send_quic(struct admin_client *client, const struct admin_target *target,
          const struct admin_request *request, struct admin_response *response, char out_why[512],
          uint64_t deadline_ns)
{
    const struct skein_quic_peer peer = {
        .key = &target->key, .addrs = &target->addr, .addr_count = target->addr.port != 0};
    struct skein_tls_error error = {0};
    struct wire_writer out = {0};
    const char *line;
    uint64_t connect_ns = connect_deadline(request, deadline_ns);
    int rc = open_endpoint_once(client, connect_ns);
    if (rc == 0 && (rc = await_relay(client, target, out_why, connect_ns)) < 0)
        return rc;
    if (rc == 0)
        rc = skein_quic_pool_stream(client->pool, &peer, ADMIN_PROTOCOL, &response->stream, &error,
                                    connect_ns);
    if (rc < 0)
        return explain(rc, &error, out_why);
    json_t *head =
        json_pack("{s:s,s:O*,s:s*,s:b}", "operation", request->operation->name, "args",
                  request->args, "token", client->options.token, "follow", request->follow);
    admin_json_put(&out, head);
    json_decref(head);
    wire_put_raw(&out, request->value.data, request->value.count);
    /* A node that refuses the request stops reading it, and its answer says why. */
    if (skein_stream_write(response->stream, out.data, out.count, deadline_ns) == 0)
        (void)!skein_stream_shutdown(response->stream, deadline_ns);
    wire_writer_deinit(&out);
    ssize_t count = skein_stream_reader_until(&response->reader, '\n', &line, deadline_ns);
    head = count > 0 ? admin_json_parse(line, (size_t)count, NULL) : NULL;
    int64_t status = admin_integer(head, "status");
    json_decref(head);
    if (status < 200 || status > 599)
        return no_answer(count < 0 ? (int)count : -SKEIN_EPROTO, out_why);
    return (int)status;
}

/* ---- HTTP ---- */

static void
put_text(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

static void
put_argument(struct wire_writer *url, const json_t *value)
{
    char scalar[32] = "", escape[4];
    if (!json_is_string(value))
        http_json_format(scalar, sizeof(scalar), value);
    for (const char *c = json_is_string(value) ? json_string_value(value) : scalar; *c; c++) {
        snprintf(escape, sizeof(escape), isalnum((unsigned char)*c) ? "%c" : "%%%02X",
                 (unsigned char)*c);
        put_text(url, escape);
    }
}

/* Puts each argument where the operation has it: into the path, the query or the body. */
static void
make_url(const struct admin_target *target, const struct admin_request *request,
         struct wire_writer *url, struct wire_writer *body)
{
    const struct admin_operation *operation = request->operation;
    const struct admin_param *param = admin_path_param(operation);
    json_t *rest = request->args ? json_copy(request->args) : json_object();
    char origin[320];
    const char *separator = "?";
    snprintf(origin, sizeof(origin), "http://%s:%u", target->host, target->addr.port);
    put_text(url, origin);
    wire_put_raw(url, operation->path, strcspn(operation->path, "{"));
    if (param) {
        put_argument(url, json_object_get(rest, param->name));
        json_object_del(rest, param->name);
    }
    if (admin_has_json_body(operation)) {
        admin_json_put(body, rest);
        json_object_clear(rest);
    }
    for (void *at = json_object_iter(rest); at; at = json_object_iter_next(rest, at)) {
        put_text(url, separator);
        put_text(url, json_object_iter_key(at));
        put_text(url, "=");
        put_argument(url, json_object_iter_value(at));
        separator = "&";
    }
    wire_put_u8(url, '\0');
    wire_put_raw(body, request->value.data, request->value.count);
    json_decref(rest);
}

static void
make_authorization(const struct admin_client_options *options, char *out, size_t bytes)
{
    char pair[640];
    if (options->token) {
        snprintf(out, bytes, "Bearer %s", options->token);
    } else if (options->password) {
        snprintf(pair, sizeof(pair), "%s:%s", options->user, options->password);
        skein_assert(bytes > sizeof(pair) / 3 * 4 + 16);
        base64_encode(pair, strlen(pair), out + snprintf(out, bytes, "Basic "));
    }
}

static int
take_connection(void *arg, struct skein_stream **out_stream, uint64_t deadline_ns)
{
    struct admin_response *response = arg;
    *out_stream = response->connection;
    response->connection = NULL;
    return *out_stream ? 0 : -SKEIN_ECLOSED; /* so that nothing is ever sent twice */
}

static int
connect_http(struct admin_client *client, const struct admin_target *target,
             struct admin_response *response, char out_why[512], uint64_t deadline_ns)
{
    struct skein_http_client_options options = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    const struct skein_tls_peer peer = {.name = target->tls_name ? target->tls_name : target->host};
    const struct skein_endpoint endpoint = {.addr = target->addr};
    struct skein_tls_error error = {0};
    int rc = skein_stream_connect(&response->connection, &endpoint, NULL, deadline_ns);
    if (rc == 0 && client->options.tls)
        rc = skein_tls_connect(client->options.tls, &response->connection, &peer, &error,
                               deadline_ns);
    options.protocol = SKEIN_HTTP_1;
    options.connect = take_connection;
    options.arg = response;
    options.redirect_count_max = 0;
    options.body_bytes_max = UINT64_MAX;
    options.pool.retry.attempt_count_max = 1;
    if (rc == 0)
        rc = skein_http_client_open_why(&response->http, &options, NULL);
    return rc < 0 ? explain(rc, &error, out_why) : 0;
}

static int
send_http(struct admin_client *client, const struct admin_target *target,
          const struct admin_request *request, struct admin_response *response, char out_why[512],
          uint64_t deadline_ns)
{
    struct wire_writer url = {0}, body = {0};
    char authorization[1024] = "";
    int rc =
        connect_http(client, target, response, out_why, connect_deadline(request, deadline_ns));
    if (rc < 0)
        return rc;
    make_url(target, request, &url, &body);
    make_authorization(&client->options, authorization, sizeof(authorization));
    const struct skein_http_field headers[] = {
        {"Accept", request->follow ? "text/event-stream" : "*/*"},
        {"Content-Type", request->operation->flags & ADMIN_TAKES_BYTES ? "application/octet-stream"
                                                                       : "application/json"},
        {"Authorization", authorization}};
    const struct skein_http_request http = {.method = request->operation->method,
                                            .url = (const char *)url.data,
                                            .headers = headers,
                                            .header_count = authorization[0] ? 3 : 2,
                                            .body = body.data,
                                            .body_bytes = body.count};
    rc = skein_http_fetch(response->http, &http, &response->x, deadline_ns);
    wire_writer_deinit(&url);
    wire_writer_deinit(&body);
    return rc < 0 ? no_answer(rc, out_why) : skein_http_status(response->x);
}

/* ---- responses ---- */

static ssize_t
read_body(struct skein_stream *body, void *data, size_t count, uint64_t deadline_ns)
{
    struct admin_response *response = BASE_CONTAINER_OF(body, struct admin_response, body);
    if (!response->x && !response->stream) {
        count = count < wire_left(&response->rest) ? count : wire_left(&response->rest);
        if (count > 0)
            memcpy(data, wire_get_raw(&response->rest, count), count);
        return (ssize_t)count;
    }
    return response->x ? skein_http_read(response->x, data, count, deadline_ns)
                       : skein_stream_read(response->stream, data, count, deadline_ns);
}

static int
refuse_write(struct skein_stream *body, struct iovec *iov, int iov_count, uint64_t deadline_ns)
{
    return -EPIPE;
}

static int
refuse_shutdown(struct skein_stream *body, uint64_t deadline_ns)
{
    return -EPIPE;
}

static void
close_body(struct skein_stream *body)
{
    struct admin_response *response = BASE_CONTAINER_OF(body, struct admin_response, body);
    skein_http_close(response->x);
    skein_http_client_close(response->http);
    if (response->connection)
        skein_stream_close(response->connection);
    if (response->stream)
        skein_stream_close(response->stream);
    bytes_unref(&response->whole);
    json_decref(response->result);
    mem_free(response);
}

static struct admin_response *
create_response(void)
{
    static const struct skein_stream_ops ops = {.read = read_body,
                                                .writev = refuse_write,
                                                .shutdown = refuse_shutdown,
                                                .close = close_body};
    struct admin_response *response = mem_zalloc(sizeof(*response));
    skein_stream_init(&response->body, &ops);
    skein_stream_reader_init(&response->reader, &response->body, response->buffer,
                             sizeof(response->buffer));
    return response;
}

struct admin_response *
admin_response_of(json_t *result, struct bytes body)
{
    struct admin_response *response = create_response();
    response->result = result;
    if (!result)
        response->whole = bytes_copy(body.data, body.count);
    response->rest = wire_reader_of(response->whole.data, response->whole.count);
    return response;
}

int
admin_client_send(struct admin_client *client, const struct admin_target *target,
                  const struct admin_request *request, struct admin_response **out_response,
                  char out_why[512], uint64_t deadline_ns)
{
    struct admin_response *response = create_response();
    int rc = (client->options.quic ? send_quic : send_http)(client, target, request, response,
                                                            out_why, deadline_ns);
    if (rc < 0)
        admin_response_close(response);
    else
        *out_response = response;
    return rc;
}

ssize_t
admin_response_read(struct admin_response *response, void *data, size_t count, uint64_t deadline_ns)
{
    return skein_stream_reader_read(&response->reader, data, count, deadline_ns);
}

json_t *
admin_response_json(struct admin_response *response, uint64_t deadline_ns)
{
    struct wire_writer text = {0};
    char piece[4096];
    ssize_t count;
    if (response->result)
        return json_incref(response->result);
    while ((count = admin_response_read(response, piece, sizeof(piece), deadline_ns)) > 0 &&
           text.count < JSON_BYTES_MAX)
        wire_put_raw(&text, piece, (size_t)count);
    json_t *value = count == 0 && text.count ? admin_json_parse(text.data, text.count, NULL) : NULL;
    wire_writer_deinit(&text);
    return value;
}

int
admin_response_event(struct admin_response *response, json_t **out_event, uint64_t deadline_ns)
{
    const char *line;
    ssize_t count = skein_stream_reader_until(&response->reader, '\n', &line, deadline_ns);
    if (count <= 0)
        return count < 0 ? (int)count : -SKEIN_EEOF;
    /* Of server-sent events, only the data lines matter, and each is a whole event. */
    size_t skip = count > 5 && memcmp(line, "data:", 5) == 0 ? 5 : 0;
    *out_event = admin_json_parse(line + skip, (size_t)count - skip, NULL);
    return 0;
}

void
admin_response_close(struct admin_response *response)
{
    if (response)
        skein_stream_close(&response->body);
}
