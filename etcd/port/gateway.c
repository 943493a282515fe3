/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The transport for JSON: POST /v3/kv/range and so on. A stream of requests is one object after
 * another in the body, and a stream of responses is lines of {"result":...}.
 */
#include <stdio.h>
#include <stdlib.h>

#include "etcd/api/server.h"
#include "etcd/port/port.h"
#include "etcd/wire/json.h"
#include "skein/fiber.h"
#include "skein/unstable/rpc.h"

#define READ_BYTES 4096

struct gateway {
    struct etcd_call call; /* first, for the transport's functions */
    struct skein_http_exchange *x;
    struct etcd_buffer input, request, output;
    size_t taken_bytes; /* of `input` */
    struct etcd_json_writer writer;
    bool is_within_response, has_sent;
    enum etcd_error error;
    enum etcd_error input_error, output_error; /* they explain why the call was cancelled */
    char why[ETCD_JSON_WHY_BYTES];             /* for ETCD_MALFORMED */
    /* For a call that may last. */
    bool has_input_ended, has_ended;
    struct skein_waitq changed;
};

/* ---- requests ---- */

/* Base64 adds a third, and names and spaces add more. */
static size_t
text_bytes_max(const struct gateway *gateway)
{
    return 2 * etcd_server_request_bytes_max(gateway->call.server);
}

static ssize_t
read_more(struct gateway *gateway)
{
    struct etcd_buffer *input = &gateway->input;
    if (gateway->taken_bytes > 0) {
        input->count -= gateway->taken_bytes;
        memmove(input->data, input->data + gateway->taken_bytes, input->count);
        gateway->taken_bytes = 0;
    }
    size_t count = input->count;
    if (count > text_bytes_max(gateway))
        return -SKEIN_ETOOBIG;
    uint8_t *to = etcd_buffer_extend(input, READ_BYTES);
    ssize_t n = to ? skein_http_read(gateway->x, to, READ_BYTES, SKEIN_NEVER) : -SKEIN_ENOMEM;
    input->count = count + (n > 0 ? (size_t)n : 0);
    return n;
}

/* Turns the result of reading a request into that of `receive`. */
static int
judge_input(struct gateway *gateway, const struct etcd_json_scan *scan, int rc)
{
    if (rc == 0 && scan->depth > 0) {
        snprintf(gateway->why, sizeof(gateway->why), "the body ends within a JSON object");
        rc = -SKEIN_EINVALID;
    }
    if (rc == -SKEIN_EINVALID)
        gateway->input_error = ETCD_MALFORMED;
    else if (rc == -SKEIN_ETOOBIG)
        gateway->input_error = ETCD_TOO_LARGE;
    else if (rc == -SKEIN_ENOMEM)
        gateway->input_error = ETCD_NO_MEMORY;
    return rc;
}

static int
receive_json(struct etcd_call *call, struct etcd_span *out_request)
{
    struct gateway *gateway = (struct gateway *)call;
    struct etcd_json_scan scan = {0};
    int rc = 0;
    etcd_buffer_clear(&gateway->request);
    do {
        struct etcd_span text = {NULL, gateway->input.count - gateway->taken_bytes};
        if (text.count > 0)
            text.data = gateway->input.data + gateway->taken_bytes;
        rc = etcd_json_read(&scan, call->method->request_type, text, &gateway->request,
                            gateway->why);
    } while (rc == 0 && (rc = (int)read_more(gateway)) > 0);
    gateway->taken_bytes += scan.count;
    *out_request = etcd_buffer_span(&gateway->request);
    if ((rc = judge_input(gateway, &scan, rc)) == 0) {
        gateway->has_input_ended = true;
        skein_wake_all(&gateway->changed);
    }
    return rc;
}

/* As in etcd, an empty body is an empty message, and what follows the object is ignored. */
static int
read_only_request(struct gateway *gateway)
{
    struct etcd_json_scan scan = {0};
    const char *body;
    size_t count;
    skein_http_limit_body(gateway->x, text_bytes_max(gateway), UINT64_C(30000000000));
    int rc = skein_http_body(gateway->x, &body, &count, SKEIN_NEVER);
    if (rc == 0)
        rc = etcd_json_read(&scan, gateway->call.method->request_type,
                            (struct etcd_span){(const uint8_t *)body, count}, &gateway->request,
                            gateway->why);
    gateway->call.request = etcd_buffer_span(&gateway->request);
    gateway->has_input_ended = true;
    return judge_input(gateway, &scan, rc);
}

/* ---- responses ---- */

static int
flush(struct gateway *gateway, bool is_last)
{
    struct etcd_buffer *out = &gateway->output;
    if (out->failed) {
        gateway->output_error = etcd_buffer_error(out, ETCD_RESPONSE_TOO_LARGE);
        return -SKEIN_ENOMEM;
    }
    struct etcd_span rest = etcd_buffer_span(out), step;
    int rc = 0;
    if (is_last && !gateway->has_sent && rest.count > ETCD_SEND_STEP_BYTES) {
        char length[24];
        snprintf(length, sizeof(length), "%zu", rest.count);
        rc = skein_http_set_header(gateway->x, "Content-Length", length);
    }
    gateway->has_sent = true;
    /* Each write is one chunk of HTTP/1.1, and clients such as etcd3gw parse each chunk of a stream
     * by itself. So such a line is not sent in steps. */
    const struct etcd_method *method = gateway->call.method;
    bool is_chunk = method && method->server_streams && skein_http_version(gateway->x) == 11;
    while (rc == 0 && !is_chunk && rest.count > ETCD_SEND_STEP_BYTES &&
           etcd_take_raw(&rest, ETCD_SEND_STEP_BYTES, &step))
        if ((rc = skein_http_write(gateway->x, step.data, step.count, SKEIN_NEVER)) == 0)
            etcd_stalls_note_progress(&gateway->call);
    if (rc == 0)
        rc = (is_last ? skein_http_end : skein_http_write)(gateway->x, rest.data, rest.count,
                                                           SKEIN_NEVER);
    etcd_buffer_deinit(out);
    return rc;
}

static int
send_json(struct etcd_call *call, struct etcd_span piece, size_t remaining_bytes)
{
    struct gateway *gateway = (struct gateway *)call;
    bool streams = call->method->server_streams, is_last = remaining_bytes == 0;
    if (streams && !gateway->is_within_response)
        etcd_json_put(&gateway->output, "{\"result\":");
    etcd_json_write(&gateway->writer, piece, is_last, &gateway->output);
    gateway->is_within_response = !is_last;
    if (streams && is_last)
        etcd_json_put(&gateway->output, "}\n");
    /* Some clients expect a line in one chunk. The end of a single response waits for its status.
     */
    return streams == is_last || gateway->output.failed ? flush(gateway, false) : 0;
}

static int
send_error(struct gateway *gateway, enum skein_rpc_code code, const char *text)
{
    /* By gRPC's code, as google/rpc/code.proto maps them. */
    static const int statuses[] = {200, 499, 500, 400, 504, 404, 409, 403, 429,
                                   400, 409, 400, 501, 500, 503, 500, 401};
    bool streams = gateway->call.method && gateway->call.method->server_streams;
    char head[48];
    if (gateway->has_sent && !streams)
        return -SKEIN_EUNKNOWN; /* which aborts the response */
    snprintf(head, sizeof(head), "%s{\"code\":%d,\"message\":", streams ? "{\"error\":" : "",
             (int)code);
    etcd_buffer_clear(&gateway->output);
    etcd_json_put(&gateway->output, head);
    etcd_json_put_string(&gateway->output, etcd_text(text));
    etcd_json_put(&gateway->output, streams ? "}}\n" : "}");
    /* Clients read a stream chunk by chunk, so it is chunked even if it has only this line. */
    skein_http_set_status(gateway->x, statuses[code]);
    return flush(gateway, !streams);
}

/* ---- calls ---- */

static int
run_call(void *arg)
{
    struct gateway *gateway = arg;
    gateway->error = etcd_call_run(&gateway->call);
    return (int)etcd_error_code(gateway->error);
}

static void
call_main(void *arg)
{
    struct gateway *gateway = arg;
    const struct etcd_method *method = gateway->call.method;
    /* etcd's gateway makes gRPC calls, so its requests count among them. */
    const struct skein_rpc_method counted = {.path = method->grpc_path,
                                             .client_streams = method->client_streams,
                                             .server_streams = method->server_streams};
    skein_rpc_measure(&counted, run_call, gateway);
    gateway->has_ended = true;
    skein_wake_all(&gateway->changed);
}

static void
await_departure(void *arg)
{
    struct gateway *gateway = arg;
    while (!gateway->has_input_ended)
        if (skein_wait(&gateway->changed, SKEIN_NEVER) < 0)
            return;
    gateway->has_ended |= skein_http_wait_gone(gateway->x, SKEIN_NEVER) == 0;
    skein_wake_all(&gateway->changed);
}

/* HTTP/1 does not cancel a handler whose client has gone. An idle watch would then stay for ever,
 * and a lock would be taken for nobody. */
static void
run_while_connected(struct gateway *gateway)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    gateway->error = ETCD_TOO_MANY_REQUESTS;
    int rc = skein_spawn(&scope, "etcd-departure", await_departure, gateway, SKEIN_STACK_SMALL);
    if (rc == 0)
        rc = skein_spawn(&scope, "etcd-json", call_main, gateway, SKEIN_STACK_SMALL);
    while (rc == 0 && !gateway->has_ended)
        rc = skein_wait(&gateway->changed, SKEIN_NEVER);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
}

static bool
may_last(const struct etcd_method *method)
{
    return method->server_streams || method->may_last;
}

static int
serve_method(struct gateway *gateway)
{
    const struct etcd_method *method = gateway->call.method;
    gateway->writer.type = method->response_type;
    if (method->client_streams)
        skein_http_limit_body(gateway->x, UINT64_MAX, SKEIN_NEVER);
    const char *length = skein_http_header(gateway->x, "content-length");
    /* run_while_connected starts two fibers. */
    enum etcd_error refusal = etcd_call_admit(
        &gateway->call, length ? strtoul(length, NULL, 10) : 0, may_last(method) ? 2 : 0);
    if (refusal)
        gateway->error = refusal;
    else if (!method->client_streams && read_only_request(gateway) < 0)
        gateway->error = ETCD_CANCELED;
    else if (may_last(method))
        run_while_connected(gateway);
    else
        call_main(gateway);
    enum etcd_error error = gateway->input_error ? gateway->input_error : gateway->error;
    if (error == ETCD_CANCELED && gateway->output_error)
        error = gateway->output_error;
    if (gateway->input_error == ETCD_MALFORMED)
        return send_error(gateway, SKEIN_RPC_INVALID_ARGUMENT, gateway->why);
    if (error)
        return send_error(gateway, etcd_error_code(error), etcd_error_text(error));
    etcd_stalls_begin_send(&gateway->call, gateway->output.capacity);
    int rc = flush(gateway, true);
    etcd_stalls_end_send(&gateway->call);
    return rc;
}

static const struct etcd_method *
find_method(const char *path)
{
    if (strncmp(path, "kv/lease/", 9) == 0)
        path += 3;
    for (size_t i = 0; i < etcd_method_count; i++)
        if (etcd_methods[i].json_path && strcmp(etcd_methods[i].json_path, path) == 0)
            return &etcd_methods[i];
    return NULL;
}

int
etcd_gateway_serve(struct skein_http_exchange *x, struct etcd_server *server)
{
    static const struct etcd_transport transport = {receive_json, send_json};
    const char *path = skein_http_path(x);
    if (strncmp(path, "/v3/", 4) != 0 && strncmp(path, "/v3beta/", 8) != 0)
        return etcd_probes_serve(x, server);
    const struct etcd_method *method = find_method(strchr(path + 1, '/') + 1);
    struct gateway gateway = {.call = {.transport = &transport, .server = server}, .x = x};
    struct skein_identity identity;
    int rc = skein_http_set_header(x, "content-type", "application/json");
    if (rc < 0)
        return rc;
    if (!method) {
        rc = send_error(&gateway, SKEIN_RPC_NOT_FOUND, "Not Found");
    } else if (strcmp(skein_http_method(x), "POST") != 0) {
        rc = send_error(&gateway, SKEIN_RPC_UNIMPLEMENTED, "Method Not Allowed");
    } else {
        gateway.call.method = method;
        gateway.input.pool = gateway.request.pool = gateway.output.pool = &server->memory.pool;
        skein_waitq_init(&gateway.changed);
        etcd_port_read_metadata(&gateway.call, x, &identity);
        rc = serve_method(&gateway);
    }
    etcd_buffer_deinit(&gateway.input);
    etcd_buffer_deinit(&gateway.request);
    etcd_buffer_deinit(&gateway.output);
    return rc;
}
