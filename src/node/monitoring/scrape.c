/* SPDX-License-Identifier: Apache-2.0 */
#include "node/monitoring/scrape.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "base/units.h"
#include "http/server/server.h"
#include "net/addr.h"
#include "net/listen.h"
#include "obs/log.h"
#include "skein/file.h"
#include "skein/http_middleware.h"
#include "skein/net.h"
#include "skein/group.h"

#define BACKLOG 16
#define READ_NS (5 * SECOND_NS)
#define SEND_NS (10 * SECOND_NS)
#define STATUS_VALUES_MAX 16

struct node_scrape {
    struct skein_addr addr;
    struct skein_http_server *server;
    struct skein_counter_set *responses;
    void (*prepare)(void *arg); /* may be NULL */
    void *prepare_arg;
};

static int64_t
read_refused(const void *object)
{
    const struct node_scrape *scrape = object;
    return (int64_t)http_front_of(scrape->server)->clients.stalled_count;
}

static const struct skein_metric refused_row = {
    "skein_scrape_refused_total", "Stalled scrape connections closed to admit new ones.",
    SKEIN_COUNTER, .read = read_refused};
static const struct skein_metric responses_row = {
    "skein_scrape_responses_total", "Answers to requests for metrics, by status.", SKEIN_COUNTER};

/* Every response is counted, and ends its connection. */
static void
begin_response(struct node_scrape *scrape, struct skein_http_exchange *x, int status)
{
    char text[12];
    snprintf(text, sizeof(text), "%d", status);
    if (scrape->responses)
        ++*skein_counter_set_at(scrape->responses, text);
    skein_http_set_header(x, "Connection", "close");
}

static int
refuse(struct skein_http_exchange *x, int status, void *arg)
{
    /* A slow client gets no answer, and neither does one whose metrics a shard did not deliver. */
    if (status == 408 || status == 500 || status == 503 || status == 504) {
        skein_http_abort(x, SKEIN_HTTP_RESET_INTERNAL_ERROR);
        return 0;
    }
    status = status == 414 ? 431 : status;
    begin_response(arg, x, status);
    if (status == 405)
        skein_http_set_header(x, "Allow", "GET, HEAD");
    skein_http_set_header(x, "Cache-Control", "no-store");
    return skein_http_reply_error(x, status);
}

static int
answer(struct skein_http_exchange *x, void *arg)
{
    const char *method = skein_http_method(x), *authority = skein_http_authority(x);
    const char *format = skein_http_query(x, "format");
    /* An authority that is not the Host header comes from a URL, and such requests are for proxies.
     */
    bool for_proxy = authority[0] && authority != skein_http_header(x, "host");
    if (for_proxy || strcmp(skein_http_path(x), "/metrics") != 0)
        return skein_http_reply_error(x, 404);
    if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0)
        return skein_http_reply_error(x, 405);
    if (format && skein_format_find(format) < 0)
        return skein_http_reply_error(x, 400);
    struct node_scrape *scrape = arg;
    if (scrape->prepare)
        scrape->prepare(scrape->prepare_arg);
    begin_response(scrape, x, 200);
    return skein_http_serve_metrics(x, NULL);
}

static int
start_server(struct node_scrape *scrape)
{
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.name = "metrics";
    options.handler = answer;
    options.on_error = refuse;
    options.arg = scrape;
    options.all_shards = options.http2 = false;
    options.lenient = true;
    options.connection_count_max = NODE_SCRAPE_CONNS;
    options.head_bytes_max = NODE_SCRAPE_REQUEST_BYTES;
    options.head_ns = READ_NS;
    options.write_ns = SEND_NS;
    return skein_http_server_start(&scrape->server, &options, NULL);
}

static void
metrics_open(struct node_scrape *scrape)
{
    struct skein_metrics *metrics = skein_shard_metrics();
    /* A registry that is full has counted it. */
    (void)!skein_metrics_add(metrics, scrape, &refused_row, 1, NULL, 0);
    (void)!skein_counter_set_open(&scrape->responses, metrics, &responses_row, "status",
                                  STATUS_VALUES_MAX);
}

int
node_scrape_open(struct node_scrape **out_scrape, const struct skein_addr *listen,
                 char out_why[512])
{
    char text[NET_ADDR_TEXT_BYTES];
    int handle = net_listen(listen, BACKLOG);
    if (handle < 0) {
        snprintf(out_why, 512, "cannot listen for scrapes on %s: %s%s",
                 net_addr_format(listen, text), skein_error_text(handle),
                 handle == -EADDRINUSE
                     ? "; stop the program that uses the port, or choose another --metrics"
                     : "");
        return handle;
    }
    struct node_scrape *scrape = mem_zalloc(sizeof(*scrape));
    int rc = skein_socket_local_addr(handle, &scrape->addr);
    if (rc == 0)
        rc = start_server(scrape);
    if (rc == 0) {
        metrics_open(scrape);
        rc = http_accept_on(scrape->server, handle, SKEIN_PRIORITY_LOW);
    } else {
        skein_close(handle);
    }
    if (rc < 0) {
        snprintf(out_why, 512, "cannot serve metrics: %s", skein_error_text(rc));
        node_scrape_stop(scrape);
        return rc;
    }
    *out_scrape = scrape;
    return 0;
}

void
node_scrape_prepare_with(struct node_scrape *scrape, void (*prepare)(void *arg), void *arg)
{
    scrape->prepare = prepare;
    scrape->prepare_arg = arg;
}

struct skein_addr
node_scrape_addr(const struct node_scrape *scrape)
{
    return scrape->addr;
}

void
node_scrape_stop(struct node_scrape *scrape)
{
    if (!scrape)
        return;
    skein_metrics_remove(skein_shard_metrics(), scrape);
    skein_http_server_stop(scrape->server, 0);
    skein_counter_set_close(scrape->responses);
    mem_free(scrape);
}
