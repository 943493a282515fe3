/* SPDX-License-Identifier: Apache-2.0 */
/* The HTTP server, and the transport for gRPC. */
#include "etcd/port/port.h"

#include <sys/resource.h>

#include "etcd/api/server.h"
#include "etcd/wire/units.h"
#include "skein/log.h"
#include "skein/memory.h"
#include "skein/unstable/rpc.h"

#define GRPC_TYPE "application/grpc"
#define CLIENTS_DIVISOR 4u
/* The descriptors that clients cannot take. A node with two peers uses about half of them. */
#define OWN_DESCRIPTOR_COUNT 64u

struct route {
    struct skein_rpc_method rpc;
    const struct etcd_method *method;
    struct etcd_server *server;
};

struct etcd_port {
    struct etcd_server *server;
    struct skein_http_server *http;
    struct skein_rpc_server *rpc;
    uint64_t limit_bytes; /* the memory limit of which the clients have their share */
    struct route routes[];
};

struct grpc_call {
    struct etcd_call call; /* first, for the transport's functions */
    struct skein_rpc_call *rpc;
};

/* Cuts the common name out of a subject as in RFC 4514, where a backslash escapes a separator. */
static const char *
take_common_name(char *subject)
{
    while (*subject) {
        char *attribute = subject, *to = subject;
        for (; *subject && *subject != ',' && *subject != '+'; subject++) {
            if (*subject == '\\' && subject[1] && strchr(" \"#+,;<=>\\", subject[1]))
                subject++;
            *to++ = *subject;
        }
        subject += *subject != '\0';
        *to = '\0';
        if (strncmp(attribute, "CN=", 3) == 0)
            return attribute + 3;
    }
    return NULL;
}

void
etcd_port_read_metadata(struct etcd_call *call, struct skein_http_exchange *x,
                        struct skein_identity *identity)
{
    const struct skein_http_field *fields;
    call->x = x;
    for (size_t i = skein_http_headers(x, &fields); i-- > 0;) {
        const char *name = fields[i].name;
        if (strcmp(name, "token") == 0 || (!call->token && strcmp(name, "authorization") == 0))
            call->token = fields[i].value;
        else if (strcmp(name, "hasleader") == 0 || strcmp(name, "grpc-metadata-hasleader") == 0)
            call->requires_leader = strcmp(fields[i].value, "true") == 0;
    }
    /* Asking a plain socket would cost a system call. */
    if (!call->server->has_tls)
        return;
    skein_http_identity(x, identity);
    if (identity->kind == SKEIN_IDENTITY_CERTIFICATE)
        call->certificate_name = take_common_name(identity->name);
}

static struct etcd_span
span_of(const struct skein_rpc_bytes *message)
{
    return message ? (struct etcd_span){message->data, message->count} : (struct etcd_span){0};
}

static int
grpc_receive(struct etcd_call *call, struct etcd_span *out_request)
{
    void *message;
    int rc = skein_rpc_recv(((struct grpc_call *)call)->rpc, &message);
    *out_request = span_of(message);
    return rc;
}

static int
grpc_send(struct etcd_call *call, struct etcd_span piece, size_t remaining_bytes)
{
    struct skein_rpc_call *rpc = ((struct grpc_call *)call)->rpc;
    struct etcd_span step;
    while (piece.count > ETCD_SEND_STEP_BYTES &&
           etcd_take_raw(&piece, ETCD_SEND_STEP_BYTES, &step)) {
        int rc = skein_rpc_send_piece(rpc, step.data, step.count, piece.count + remaining_bytes);
        if (rc < 0)
            return rc;
        etcd_stalls_note_progress(call);
    }
    return skein_rpc_send_piece(rpc, piece.data, piece.count, remaining_bytes);
}

static int
grpc_wait_input(struct etcd_call *call, struct skein_waitq *queue, uint64_t deadline_ns)
{
    return skein_rpc_wait_input(((struct grpc_call *)call)->rpc, queue, deadline_ns);
}

static int
serve_grpc(struct skein_rpc_call *rpc, void *request, void *arg)
{
    static const struct etcd_transport transport = {grpc_receive, grpc_send, grpc_wait_input};
    const struct route *route = arg;
    struct grpc_call grpc = {.call = {.transport = &transport,
                                      .server = route->server,
                                      .method = route->method,
                                      .request = span_of(request)},
                             .rpc = rpc};
    /* This is on the heap, so that the stack of an idle stream fits into one page. */
    struct skein_identity *identity = NULL;
    enum etcd_error error = route->method->server_streams ? ETCD_MEMORY_IN_USE : ETCD_NO_MEMORY;
    if (!route->server->has_tls || (identity = skein_alloc(sizeof(*identity)))) {
        etcd_port_read_metadata(&grpc.call, skein_rpc_exchange(rpc), identity);
        error = etcd_call_admit(&grpc.call, grpc.call.request.count, 0);
    }
    if (!error)
        error = etcd_call_run(&grpc.call);
    skein_free(identity);
    return error ? skein_rpc_fail(rpc, etcd_error_code(error), "%s", etcd_error_text(error))
                 : SKEIN_RPC_OK;
}

static void
limit_clients(struct etcd_port *port)
{
    port->limit_bytes = port->server->memory.limit_bytes;
    skein_http_server_limit_clients(
        port->http, etcd_memory_share(port->limit_bytes, CLIENTS_DIVISOR, 0, UINT64_MAX));
}

static int
serve_http(struct skein_http_exchange *x, void *arg)
{
    struct etcd_port *port = arg;
    if (port->limit_bytes != port->server->memory.limit_bytes)
        limit_clients(port);
    const char *type = skein_http_header(x, "content-type");
    if (type && strncmp(type, GRPC_TYPE, strlen(GRPC_TYPE)) == 0)
        return skein_rpc_dispatch(x, port->rpc);
    return etcd_gateway_serve(x, port->server);
}

static int
add_routes(struct etcd_port *port)
{
    struct skein_rpc_server_options options = SKEIN_RPC_SERVER_OPTIONS_INIT;
    options.message_bytes_max = etcd_server_request_bytes_max(port->server);
    options.reflection = false;
    port->rpc = skein_rpc_server_open(&options);
    int rc = 0;
    for (size_t i = 0; i < etcd_method_count && rc == 0; i++) {
        const struct etcd_method *method = &etcd_methods[i];
        struct route *route = &port->routes[i];
        route->rpc = (struct skein_rpc_method){.path = method->grpc_path,
                                               .codec = &skein_rpc_bytes_codec,
                                               .client_streams = method->client_streams,
                                               .server_streams = method->server_streams};
        route->method = method;
        route->server = port->server;
        rc = skein_rpc_server_add(port->rpc, &route->rpc, serve_grpc, route);
    }
    return rc;
}

/* A node stops if its log cannot open the next segment, so clients must leave it descriptors. */
static uint32_t
fit_connections(uint32_t wanted_count)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 ||
        limit.rlim_cur >= (rlim_t)wanted_count + OWN_DESCRIPTOR_COUNT)
        return wanted_count;
    uint32_t total = (uint32_t)limit.rlim_cur;
    uint32_t count = total > 2 * OWN_DESCRIPTOR_COUNT ? total - OWN_DESCRIPTOR_COUNT : total / 2;
    skein_log(SKEIN_LOG_WARN, "etcd",
              "the file descriptor limit is too low for the permitted clients",
              "descriptors=%u clients_max=%u fix=\"raise ulimit -n\"", total, count);
    return count;
}

int
etcd_port_open(struct etcd_port **out_port, struct etcd_server *server, const char *listen,
               const struct skein_tls_options *tls, char out_why[SKEIN_WHY_BYTES_MAX])
{
    struct etcd_port *port = skein_zalloc(sizeof(*port) + etcd_method_count * sizeof(struct route));
    if (!port)
        return -SKEIN_ENOMEM;
    port->server = server;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = listen;
    options.handler = serve_http;
    options.arg = port;
    options.tls = tls;
    options.name = "etcd";
    options.all_shards = false;
    options.connection_count_max = fit_connections(options.connection_count_max);
    /* A client keeps one connection for all its calls and watches, through long idle spells. */
    options.stream_count_max = 16384;
    options.memory_bytes_max = etcd_memory_share(
        server->memory.bytes_max, 8, 4 * etcd_server_request_bytes_max(server), UINT64_C(1) << 30);
    options.idle_ns = 7200 * SECOND_NS;
    options.ping_ns = 120 * SECOND_NS;
    options.write_ns = 300 * SECOND_NS;
    int rc = add_routes(port);
    if (rc == 0)
        rc = skein_http_server_start(&port->http, &options, out_why);
    if (rc == 0)
        rc = skein_node_watch_tls(server->node, skein_http_server_tls(port->http));
    if (rc < 0) {
        etcd_port_close(port, 0);
        return rc;
    }
    limit_clients(port);
    *out_port = port;
    return skein_http_server_port(port->http);
}

void
etcd_port_close(struct etcd_port *port, uint64_t deadline_ns)
{
    if (!port)
        return;
    skein_http_server_stop(port->http, deadline_ns);
    skein_rpc_server_close(port->rpc);
    skein_free(port);
}
