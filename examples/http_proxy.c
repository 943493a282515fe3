/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A reverse proxy on all cores. It balances requests over HTTP/1.1 backends, avoids those that
 * fail, and streams bodies with backpressure. Ends at SIGTERM or Ctrl-C.
 *
 *     http_proxy 127.0.0.1:8080 127.0.0.1:8081 127.0.0.1:8082
 */
#include <signal.h>
#include <stdio.h>
#include <string.h>

#include "skein/http_client.h"
#include "skein/process.h"
#include "skein/service.h"

#define WAIT_NS 30000000000ull

static struct skein_signals *signals;
static struct skein_service *clients; /* a client belongs to one shard, so each shard has one */

/* Headers that describe one connection are not passed on (RFC 9110, section 7.6.1). */
static void
copy_headers(struct skein_http_exchange *to, struct skein_http_exchange *from)
{
    static const char *const local[] = {
        "connection", "keep-alive",       "transfer-encoding",   "te",
        "upgrade",    "proxy-connection", "proxy-authorization", "expect",
        "forwarded"};
    const struct skein_http_field *fields;
    for (size_t i = 0, count = skein_http_headers(from, &fields); i < count; i++) {
        bool skip = skein_http_header_has(from, "connection", fields[i].name);
        for (size_t k = 0; k < sizeof(local) / sizeof(local[0]); k++)
            skip |= strcmp(fields[i].name, local[k]) == 0;
        if (!skip)
            skein_http_add_header(to, fields[i].name, fields[i].value);
    }
}

/* Sets *@read_failed if the fault lies with @from. */
static int
copy_body(struct skein_http_exchange *to, struct skein_http_exchange *from, bool *read_failed)
{
    char piece[16384];
    const struct skein_http_field *trailers;
    ssize_t n;
    while ((n = skein_http_read(from, piece, sizeof(piece), skein_deadline_in(WAIT_NS))) > 0) {
        int rc = skein_http_write(to, piece, (size_t)n, skein_deadline_in(WAIT_NS));
        if (rc < 0)
            return rc;
    }
    *read_failed = n < 0;
    for (size_t i = 0, count = skein_http_trailers(from, &trailers); i < count; i++)
        skein_http_add_trailer(to, trailers[i].name, trailers[i].value);
    return n < 0 ? (int)n : skein_http_end(to, NULL, 0, skein_deadline_in(WAIT_NS));
}

static int
forward(struct skein_http_exchange *x, void *arg)
{
    char url[8192], text[SKEIN_ENDPOINT_TEXT_BYTES], peer_text[sizeof(text) + 8];
    struct skein_http_client **client = skein_service_local(clients);
    struct skein_http_request request = {.method = skein_http_method(x), .url = url};
    struct skein_http_exchange *backend;
    struct skein_endpoint peer;
    bool read_failed = false;
    if (snprintf(url, sizeof(url), "http://backend%s", skein_http_target(x)) >= (int)sizeof(url))
        return skein_http_reply_error(x, 414);
    if (skein_http_begin(*client, &request, &backend, skein_deadline_in(WAIT_NS)) < 0)
        return skein_http_reply_error(x, 502);
    skein_http_limit_body(x, UINT64_MAX, WAIT_NS);
    skein_http_limit_body(backend, UINT64_MAX, SKEIN_NEVER);
    copy_headers(backend, x);
    skein_http_set_header(backend, "Host", skein_http_authority(x));
    if (skein_http_peer(x, &peer) == 0) {
        snprintf(peer_text, sizeof(peer_text), "for=\"%s\"", skein_net_format(&peer, text));
        skein_http_set_header(backend, "Forwarded", peer_text);
    }
    /* A backend may answer without taking the whole body, so a failed write is not the end. */
    int rc = copy_body(backend, x, &read_failed);
    if (!read_failed && (rc = skein_http_await(backend, skein_deadline_in(WAIT_NS))) < 0) {
        rc = skein_http_reply_error(x, rc == -SKEIN_ETIMEDOUT ? 504 : 502);
    } else if (!read_failed) {
        skein_http_set_status(x, rc);
        copy_headers(x, backend);
        if ((rc = copy_body(x, backend, &read_failed)) < 0 && read_failed)
            skein_http_abort(x, SKEIN_HTTP_RESET_INTERNAL_ERROR);
    }
    skein_http_close(backend);
    return rc;
}

static int
client_start(void *local, struct skein_scope *scope, void *options)
{
    char why[SKEIN_WHY_BYTES];
    int rc = skein_http_client_open_why(local, options, why);
    if (rc < 0)
        fprintf(stderr, "http_proxy: %s\n", why);
    return rc;
}

static void
client_stop(void *local)
{
    skein_http_client_close(*(struct skein_http_client **)local);
}

static int
serve_until_signal(void *arg)
{
    static const struct skein_service_ops ops = {sizeof(void *), client_start, client_stop, NULL};
    const char *const *addresses = arg;
    struct skein_http_client_options backends = SKEIN_HTTP_CLIENT_OPTIONS_INIT;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    struct skein_http_server *server = NULL;
    struct skein_signal signal;
    char why[SKEIN_WHY_BYTES] = "give 1 to 64 backends, each as HOST:PORT or unix:PATH";
    options.listen = addresses[0];
    options.handler = forward;
    for (backends.backends = addresses + 1; backends.backends[backends.backend_count];)
        backends.backend_count++;
    backends.pool.conn_count_max = 1024;
    int rc = skein_service_start(&clients, &ops, &backends);
    if (rc == 0 && (rc = skein_http_server_start(&server, &options, why)) == 0) {
        printf("listening on port %u\n", (unsigned)skein_http_server_port(server));
        fflush(stdout);
        rc = skein_signals_next(signals, &signal, SKEIN_NEVER);
    } else {
        fprintf(stderr, "http_proxy: %s\n", why);
    }
    skein_http_server_stop(server, skein_deadline_in(WAIT_NS));
    skein_service_stop(clients);
    return rc < 0;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    char why[SKEIN_WHY_BYTES] = "usage: http_proxy ADDRESS:PORT BACKEND...";
    int result = 1;
    if (argc < 3 || skein_signals_open(&signals, (int[]){SIGTERM, SIGINT}, 2) < 0 ||
        skein_runtime_run(&options, serve_until_signal, argv + 1, &result, why) < 0)
        fprintf(stderr, "http_proxy: %s\n", why);
    skein_signals_close(signals);
    return result;
}
