/* SPDX-License-Identifier: Apache-2.0 */
/* The gRPC target: unary calls whose message is the request's body, already encoded. */
#include <string.h>

#include "base/mem.h"
#include "skein/rpc.h"
#include "skein/tls.h"
#include "testkit/load/load.h"

struct rpc_target {
    struct skein_load_target base;
    char address[WHY_BYTES];
    struct skein_rpc_method method;
    struct skein_rpc_bytes message;
    struct skein_http_field metadata[LOAD_HEADER_COUNT_MAX];
    size_t metadata_count;
    struct skein_dns *dns;
    bool secure;
    struct skein_tls_options tls;
};

struct connection {
    struct rpc_target *target;
    struct skein_rpc_channel *channel;
};

static int
call_method(struct connection *c, const struct skein_rpc_method *method,
            const struct skein_rpc_bytes *message, uint64_t deadline_ns, char out_why[WHY_BYTES])
{
    struct skein_rpc_call *call = skein_rpc_open(c->channel, method, deadline_ns);
    void *response;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < c->target->metadata_count; i++) {
        const struct skein_http_field *field = &c->target->metadata[i];
        if ((rc = skein_rpc_add_metadata(call, field->name, field->value, strlen(field->value))) <
            0)
            snprintf(out_why, WHY_BYTES, "%.64s is not valid gRPC metadata", field->name);
    }
    if (rc == 0 && skein_rpc_request(call, message, &response) < 0) {
        rc = skein_rpc_status(call);
        snprintf(out_why, WHY_BYTES, "%s: %.200s", skein_rpc_code_name(rc),
                 skein_rpc_status_message(call));
    }
    skein_rpc_close(call);
    return rc;
}

static int
rpc_call(void *connection, uint64_t deadline_ns, char out_why[WHY_BYTES])
{
    struct connection *c = connection;
    int rc = call_method(c, &c->target->method, &c->target->message, deadline_ns, out_why);
    if (rc == SKEIN_RPC_UNAVAILABLE || skein_cancelled())
        return -SKEIN_ECLOSED;
    return rc < 0 ? rc : rc != SKEIN_RPC_OK;
}

static void
rpc_disconnect(void *connection)
{
    struct connection *c = connection;
    skein_rpc_channel_close(c->channel);
    mem_free(c);
}

/* A channel dials on demand. A health check makes it connect now, and UNIMPLEMENTED is an answer.
 */
static int
rpc_connect(struct skein_load_target *base, void **out_connection, uint64_t deadline_ns,
            char out_why[WHY_BYTES])
{
    static const struct skein_rpc_method check = {"/grpc.health.v1.Health/Check",
                                                  &skein_rpc_bytes_codec};
    struct connection *c = mem_zalloc(sizeof(*c));
    struct skein_rpc_channel_options options = SKEIN_RPC_CHANNEL_OPTIONS_INIT;
    c->target = (struct rpc_target *)base;
    options.message_bytes_max = LOAD_MESSAGE_BYTES_MAX;
    options.http = load_http_options(c->target->dns);
    options.http.tls = c->target->secure ? &c->target->tls : NULL;
    int rc = skein_rpc_channel_open_why(&c->channel, c->target->address, &options, NULL);
    if (rc < 0 && c->target->tls.ca_file)
        snprintf(out_why, WHY_BYTES, "%.100s: %s", c->target->tls.ca_file, skein_error_text(rc));
    rc = rc < 0 ? rc
                : call_method(c, &check, &(struct skein_rpc_bytes){"", 0}, deadline_ns, out_why);
    if (rc < 0 || rc == SKEIN_RPC_UNAVAILABLE || rc == SKEIN_RPC_DEADLINE_EXCEEDED) {
        rpc_disconnect(c);
        return rc < 0 ? rc : -SKEIN_ECLOSED;
    }
    out_why[0] = '\0';
    *out_connection = c;
    return 0;
}

static void
rpc_close(struct skein_load_target *base)
{
    struct rpc_target *target = (struct rpc_target *)base;
    if (target->dns)
        skein_dns_close(target->dns);
    load_headers_free(target->metadata);
    mem_free(target);
}

int
load_open_rpc(struct skein_load_target **out_target, const struct skein_load_request *request,
              char out_why[WHY_BYTES])
{
    const char *address = strstr(request->url, "://") + 3, *path = strchr(address, '/');
    if (!path || !strchr(path + 1, '/') || path - address >= WHY_BYTES)
        return FAIL_WITH(-SKEIN_EINVALID, out_why,
                         "the URL must be grpc[s]://HOST:PORT/package.Service/Method");
    struct rpc_target *target = mem_zalloc(sizeof(*target));
    target->base =
        (struct skein_load_target){request->url, rpc_connect, rpc_call, rpc_disconnect, rpc_close};
    memcpy(target->address, address, (size_t)(path - address));
    target->method = (struct skein_rpc_method){path, &skein_rpc_bytes_codec};
    target->message = (struct skein_rpc_bytes){request->body, request->body_bytes};
    target->secure = strncasecmp(request->url, "grpcs", 5) == 0;
    target->tls.ca_file = request->ca_file;
    target->metadata_count = request->header_count;
    int rc = load_headers_split(request, target->metadata, out_why);
    rc = rc < 0 ? rc : load_open_dns(&target->dns, out_why);
    if (rc < 0)
        rpc_close(&target->base);
    else
        *out_target = &target->base;
    return rc;
}
