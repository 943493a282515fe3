/* SPDX-License-Identifier: Apache-2.0 */
/* The API and the dashboard over HTTP. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/text/base64.h"
#include "base/text/host_port.h"
#include "base/text/url.h"
#include "cluster/admin/assets.h"
#include "cluster/admin/internal.h"
#include "cluster/partition/node.h"
#include "http/dashboard/dashboard.h"
#include "http/server/server.h"
#include "http/text.h"
#include "net/addr.h"
#include "peer/conn/bulk.h"
#include "replica/membership/member_change.h"
#include "skein/http.h"
#include "skein/net.h"
#include "skein/tls.h"

#define CONNECTION_COUNT_MAX 512

/*
 * The content security policy lets the dashboard query other members, but load nothing from
 * elsewhere.
 */
#define PAGE_POLICY                                                                            \
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src *; " \
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

static const struct http_asset *
find_asset(const char *path)
{
    static const struct http_asset own[] = {
        {"", "text/html; charset=utf-8", index_html, sizeof(index_html)},
        {"dashboard.js", "text/javascript; charset=utf-8", dashboard_js, sizeof(dashboard_js)},
        {"api.js", "text/javascript; charset=utf-8", api_js, sizeof(api_js)},
        {"keys.js", "text/javascript; charset=utf-8", keys_js, sizeof(keys_js)},
        {"login.js", "text/javascript; charset=utf-8", login_js, sizeof(login_js)},
        {"overview.js", "text/javascript; charset=utf-8", overview_js, sizeof(overview_js)},
    };
    if (path[0] != '/')
        return NULL;
    for (size_t i = 0; i < BASE_COUNT_OF(own); i++)
        if (strcmp(path + 1, own[i].name) == 0)
            return &own[i];
    return http_dashboard_asset(path + 1);
}

/* ---- requests ---- */

/* The target is matched as it was sent, because normalizing it would turn the key "a//b" into
 * another one. Returns what follows the fixed part of the path, or NULL. */
static const char *
match(const struct admin_operation *operation, const char *target)
{
    const struct admin_param *param = admin_path_param(operation);
    size_t fixed = strcspn(operation->path, "{");
    if (strncmp(target, operation->path, fixed) != 0)
        return NULL;
    return (strcspn(target + fixed, "?") > 0) == (param != NULL) ? target + fixed : NULL;
}

static bool
route(struct admin_call *call, struct skein_http_exchange *x)
{
    const char *method = skein_http_method(x);
    char allowed[64] = "";
    for (size_t i = 0; i < admin_operation_count; i++) {
        const struct admin_operation *operation = admin_operation_at(i);
        if (!match(operation, skein_http_target(x)))
            continue;
        if (strcmp(operation->method, strcmp(method, "HEAD") == 0 ? "GET" : method) == 0) {
            call->operation = operation;
            return true;
        }
        size_t at = strlen(allowed);
        snprintf(allowed + at, sizeof(allowed) - at, "%s%s", at ? ", " : "", operation->method);
    }
    if (allowed[0]) {
        skein_http_set_header(x, "Allow", allowed);
        admin_fail(call, 405, "method_not_allowed", "this path allows %s", allowed);
    } else {
        admin_fail(call, 404, "not_found", "there is no such path; /openapi.json lists them");
    }
    return false;
}

/* Percent-decodes into memory of the exchange. NULL for a bad escape or a NUL. */
static char *
decode(struct skein_http_exchange *x, const char *text, size_t count, bool is_query)
{
    char *decoded = skein_http_alloc(x, count + 1), *out = decoded;
    for (size_t i = 0; decoded && i < count; i++) {
        if (text[i] != '%') {
            *out++ = (char)(is_query && text[i] == '+' ? ' ' : text[i]);
            continue;
        }
        int byte = url_escaped_byte(text + i, count - i);
        if (byte <= 0)
            return NULL;
        *out++ = (char)byte;
        i += 2;
    }
    if (decoded)
        *out = '\0';
    return decoded;
}

static bool
add_argument(struct admin_call *call, const char *name, const char *text)
{
    if (name && json_object_get(call->args, name)) {
        admin_fail(call, 400, "invalid", "\"%.64s\" is given twice", name);
        return false;
    }
    json_t *value =
        name && text ? admin_argument_of_text(admin_param_find(call->operation, name), text) : NULL;
    if (value && json_object_set_new(call->args, name, value) == 0)
        return true;
    admin_fail(call, 400, "invalid", "the URL is not percent-encoded UTF-8");
    return false;
}

static bool
read_url(struct admin_call *call, struct skein_http_exchange *x)
{
    const struct admin_param *param = admin_path_param(call->operation);
    const char *at = match(call->operation, skein_http_target(x));
    size_t count = strcspn(at, "?");
    if (param && !add_argument(call, param->name, decode(x, at, count, false)))
        return false;
    for (at += count; *at; at += count) {
        count = strcspn(++at, "&");
        size_t name_bytes = strcspn(at, "=&"), skip = name_bytes + (name_bytes < count);
        if (count > 0 && admin_has_json_body(call->operation)) {
            admin_fail(call, 400, "invalid", "%s takes its arguments as JSON in the body",
                       call->operation->name);
            return false;
        }
        if (count > 0 && !add_argument(call, decode(x, at, name_bytes, true),
                                       decode(x, at + skip, count - skip, true)))
            return false;
    }
    return true;
}

/*
 * Any content type is accepted, because curl -d sends the wrong type. This is safe because the
 * origin check refuses requests from other web pages.
 */
static bool
read_body(struct admin_call *call, struct skein_http_exchange *x)
{
    bool is_value = call->operation->flags & ADMIN_TAKES_BYTES;
    uint64_t limit = is_value ? admin_value_bytes_max(call) : ADMIN_REQUEST_BYTES_MAX;
    json_error_t error;
    const char *body;
    size_t bytes;
    if (!is_value && !admin_has_json_body(call->operation))
        return true;
    skein_http_limit_body(x, limit, ADMIN_WRITE_NS);
    int rc = skein_http_body(x, &body, &bytes, SKEIN_NEVER);
    if (rc == -SKEIN_ETOOBIG)
        admin_fail(call, 413, "too_large", "the body may have at most %" PRIu64 " bytes", limit);
    else if (rc < 0)
        admin_fail(call, 400, "invalid", "cannot read the body: %s", skein_error_text(rc));
    else if (is_value)
        call->value = bytes_borrow(body, bytes);
    if (rc < 0 || is_value || bytes == 0)
        return rc == 0;
    json_decref(call->args);
    call->args = admin_json_parse(body, bytes, &error);
    if (!call->args)
        admin_fail(call, 400, "invalid", "the body is not a JSON object: %s", error.text);
    return call->args != NULL;
}

static bool
read_credentials(struct admin_call *call, struct skein_http_exchange *x)
{
    struct admin_caller *caller = &call->caller;
    const char *header = skein_http_header(x, "authorization"), *rest;
    caller->path = "http";
    caller->ceiling = admin_anonymous_ceiling(call, x);
    if (!header)
        return true;
    struct skein_endpoint client;
    if (skein_http_peer(x, &client) == 0)
        call->client = client.addr;
    if ((rest = http_skip_prefix(header, "Bearer "))) {
        caller->kind = ADMIN_BY_TOKEN;
        caller->secret = rest + strspn(rest, " ");
        return true;
    }
    rest = http_skip_prefix(header, "Basic ");
    char *pair = rest ? skein_http_alloc(x, strlen(rest) + 1) : NULL;
    ssize_t count = pair ? base64_decode(rest, strlen(rest), pair, strlen(rest)) : -1;
    char *colon =
        count > 0 && !memchr(pair, 0, (size_t)count) ? memchr(pair, ':', (size_t)count) : NULL;
    if (!colon) {
        admin_fail(call, 401, "unauthenticated", "Authorization is neither Bearer nor Basic");
        call->admin->audit.denied_count++;
        admin_count_failed_login(call);
        return false;
    }
    pair[count] = *colon = '\0';
    *caller = (struct admin_caller){ADMIN_BY_PASSWORD, "http", .secret = colon + 1, .user = pair};
    return true;
}

/* ---- responses ---- */

struct download {
    struct skein_http_exchange *x;
    struct bulk_writer writer;
};

static int
put(void *arg, const void *data, size_t count)
{
    struct download *download = arg;
    for (size_t at = 0; at < count;) {
        struct skein_stream *stream = download->x->ops->transport(download->x);
        if (!stream)
            return -ENOTCONN;
        ssize_t bytes = bulk_writer_await(&download->writer, stream, count - at,
                                          skein_deadline_in(ADMIN_WRITE_NS));
        if (bytes < 0)
            return (int)bytes;
        int rc =
            skein_http_write(download->x, (const uint8_t *)data + at, (size_t)bytes, SKEIN_NEVER);
        if (rc < 0)
            return rc;
        at += (size_t)bytes;
    }
    return 0;
}

static int
respond(struct admin_call *call, struct skein_http_exchange *x)
{
    char length[24];
    admin_seal_result(call);
    if (call->login_failed)
        http_count_failed_login(x, ACCESS_FAILED_LOGINS_MAX);
    /* Offer only Bearer, although Basic is accepted too, because a Basic challenge would make
     * browsers keep the password and send it unasked. */
    if (call->status == 401)
        skein_http_set_header(x, "WWW-Authenticate", "Bearer realm=\"skein\"");
    if (call->file < 0 && !call->produce)
        return skein_http_reply(x, call->status, call->content_type, call->bytes.data,
                                call->bytes.count);
    snprintf(length, sizeof(length), "%" PRIu64, call->file_bytes);
    skein_http_set_header(x, "Content-Type", call->content_type);
    skein_http_set_header(x, "Content-Length", call->produce ? NULL : length);
    return admin_send_result(call, put, &(struct download){x});
}

/* Sets the result and returns false for a CORS preflight, or for a request that a web page may not
 * make. */
static bool
admit_origin(struct admin_call *call, struct skein_http_exchange *x)
{
    const char *method = skein_http_method(x);
    enum admin_origin origin = admin_origin_of(call->admin, x);
    if (origin == ADMIN_ORIGIN_OWN)
        return true;
    if (origin == ADMIN_ORIGIN_MEMBER) {
        skein_http_set_header(x, "Access-Control-Allow-Origin", skein_http_header(x, "origin"));
        if (strcmp(method, "OPTIONS") == 0) {
            skein_http_set_header(x, "Access-Control-Allow-Headers", "Authorization");
            skein_http_set_header(x, "Access-Control-Max-Age", "600");
            call->status = 204;
            return false;
        }
        if (!route(call, x))
            return false;
        if (call->operation->role <= SKEIN_ROLE_OBSERVER)
            return true;
    }
    call->admin->audit.denied_count++;
    admin_fail(call, 403, "foreign_origin", "pages of other origins may not use this API");
    return false;
}

static int
serve_call(struct admin_call *call, struct skein_http_exchange *x)
{
    const char *accept = skein_http_header(x, "accept");
    call->wants_openmetrics = accept && strstr(accept, "application/openmetrics-text");
    if (!admit_origin(call, x) || !route(call, x) || !read_credentials(call, x) ||
        !admin_authorize(call) || !read_body(call, x) || !read_url(call, x))
        return respond(call, x);
    if (!(call->operation->flags & ADMIN_FOLLOWS) || !admin_http_wants_stream(x)) {
        admin_run(call);
        return respond(call, x);
    }
    const char *resume = skein_http_header(x, "last-event-id");
    if (resume && resume[0])
        json_object_set_new(call->args, "after", admin_json_format("%s", resume));
    return admin_may_follow(call) ? admin_http_follow(call, x) : respond(call, x);
}

/* A page whose origin this node refuses may still learn whether the node belongs to the page's
 * cluster, before it sends its user here. It proves that it knows the id, and can read only a file
 * that anybody may fetch. */
static bool
names_this_cluster(const struct skein_admin *admin, struct skein_http_exchange *x)
{
    const char *named = skein_http_query(x, "cluster");
    char id[ADMIN_CLUSTER_ID_BYTES];
    return named && admin->replica && strcmp(named, admin_cluster_id(admin, id)) == 0;
}

static int
serve(struct skein_http_exchange *x, void *admin)
{
    const char *method = skein_http_method(x);
    struct admin_call call;
    skein_http_set_header(x, "Cache-Control", "no-store");
    skein_http_set_header(x, "X-Content-Type-Options", "nosniff");
    skein_http_set_header(x, "Content-Security-Policy", PAGE_POLICY);
    const struct http_asset *asset = find_asset(skein_http_path(x));
    if (asset && names_this_cluster(admin, x))
        skein_http_set_header(x, "Access-Control-Allow-Origin", "*");
    if (asset && (strcmp(method, "GET") == 0 || strcmp(method, "HEAD") == 0))
        return skein_http_reply(x, 200, asset->type, asset->data, asset->bytes);
    admin_call_init(&call, admin);
    int rc = serve_call(&call, x);
    admin_call_deinit(&call);
    return rc;
}

static int
serve_error(struct skein_http_exchange *x, int status, void *admin)
{
    return skein_http_reply_json(
        x, status,
        json_pack("{s:s,s:s}", "error", status < 500 ? "invalid" : "failed", "message",
                  status == 400
                      ? "the request is malformed, or its path has a control character, a "
                        "bad escape or a \"..\" segment"
                      : skein_http_reason(status)));
}

/* ---- the server ---- */

/* Sets the server's URLs. If it listens on all addresses, its public URL uses the host of the
 * node's peer address. */
static void
name_server(struct skein_admin *admin, struct skein_addr addr)
{
    const char *scheme = admin->options.http_tls ? "https" : "http";
    struct member_list members;
    char text[NET_ADDR_TEXT_BYTES], place[REPLICA_PLACE_BYTES] = "";
    addr.port = skein_http_server_port(admin->http);
    snprintf(admin->url, sizeof(admin->url), "%s://%s", scheme, net_addr_format(&addr, text));
    memcpy(admin->public_url, admin->url, sizeof(admin->url));
    if (!admin->replica)
        replica_place_format(&partition_shard_options(admin->partitions)->self.peer, place);
    member_list_read(admin->replica, &members);
    const struct replica_member *self = member_list_find(&members, admin->node);
    if (self)
        snprintf(place, sizeof(place), "%s", self->place);
    struct host_port parts = host_port_split(place);
    if (parts.port_text.data && net_addr_is_unspecified(&addr))
        snprintf(admin->public_url, sizeof(admin->public_url), "%s://%.*s:%u", scheme,
                 (int)parts.written.count, place, addr.port);
}

int
admin_http_start(struct skein_admin *admin, char out_why[512])
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_endpoint endpoint;
    char why[SKEIN_WHY_BYTES_MAX] = "it must be an address and a port";
    options.name = "admin";
    options.listen = admin->options.http_listen;
    options.tls = admin->options.http_tls;
    options.handler = serve;
    options.on_error = serve_error;
    options.arg = admin;
    options.all_shards = false;
    options.stack = SKEIN_STACK_LARGE;
    options.connection_count_max = CONNECTION_COUNT_MAX;
    options.stream_count_max = 16;
    options.body_bytes_max = admin->options.value_bytes_max + ADMIN_REQUEST_BYTES_MAX;
    int rc = skein_net_parse(options.listen, &endpoint, why);
    if (rc == 0 && endpoint.is_unix)
        rc = -SKEIN_EINVALID;
    admin->http_is_loopback = rc == 0 && net_addr_is_loopback(&endpoint.addr);
    if (rc == 0)
        rc = skein_http_server_start(&admin->http, &options, why);
    if (rc == 0 && options.tls) {
        tls_watch_init(&admin->credentials.tls, skein_http_server_tls(admin->http), "admin",
                       "HTTP");
        rc = skein_spawn(&admin->reload_scope, "admin-tls", admin_reload_main, admin,
                         SKEIN_STACK_LARGE);
    }
    if (rc == 0)
        name_server(admin, endpoint.addr);
    else
        snprintf(out_why, 512, "cannot serve HTTP on %.100s: %.300s", options.listen, why);
    return rc;
}
