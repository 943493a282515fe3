/* SPDX-License-Identifier: Apache-2.0 */
/* Metrics and the access log. */
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "core/smp/call.h"
#include "http/form/remote.h"
#include "http/server/server.h"
#include "http/trace.h"
#include "skein/http_middleware.h"
#include "skein/log.h"
#include "skein/metrics.h"
#include "obs/log_fields.h"

#define CLASS_COUNT 5
#define STATUS_CLIENT_LEFT 499 /* as nginx logs it */
#define GATHER_NS (10 * SECOND_NS)

static const char *const classes[CLASS_COUNT] = {"1xx", "2xx", "3xx", "4xx", "5xx"};

static const struct skein_metric front_rows[] = {
    {"skein_http_connections", "HTTP connections being served.", SKEIN_GAUGE,
     SKEIN_FIELD(struct http_front, stats.connection_count)},
    {"skein_http_requests_in_flight", "Requests whose handler is running.", SKEIN_GAUGE,
     SKEIN_FIELD(struct http_front, stats.request_count)},
    {"skein_http_aborted_total", "Requests that got no complete response.", SKEIN_COUNTER,
     SKEIN_FIELD(struct http_front, stats.aborted_count)},
    {"skein_http_reset_floods_total", "HTTP/2 connections closed for resetting too many streams.",
     SKEIN_COUNTER, SKEIN_FIELD(struct http_front, stats.flood_count)},
    {"skein_http_client_refusals_total",
     "Connections and requests refused by the limit on the memory of clients.", SKEIN_COUNTER,
     SKEIN_FIELD(struct http_front, stats.client_refused_count)},
    {"skein_http_handshake_failures_total", "Connections whose TLS handshake failed.",
     SKEIN_COUNTER, SKEIN_FIELD(struct http_front, stats.handshake_failed_count)},
    {"skein_http_buffered_bytes",
     "Memory used by headers and bodies, which is limited by memory_bytes_max.", SKEIN_GAUGE,
     SKEIN_FIELD(struct http_front, budget.used_bytes)},
    {"skein_http_memory_refusals_total", "Allocations refused by memory_bytes_max.", SKEIN_COUNTER,
     SKEIN_FIELD(struct http_front, budget.refused_count)},
};

static const struct skein_metric responses_row = {
    "skein_http_responses_total", "Responses, by the class of their status.", SKEIN_COUNTER, 0, 8};

struct http_route_stats {
    uint64_t response_counts[CLASS_COUNT];
    struct skein_histogram *duration;
    const char *pattern;
    struct http_route_stats *next;
};

static const struct skein_metric duration_row = {
    "skein_http_route_duration_seconds",
    "Time from the arrival of a request's headers to the end of its response.", SKEIN_HISTOGRAM,
    SKEIN_FIELD(struct http_route_stats, duration), .decimals = 9};
static const struct skein_metric route_responses_row = {
    "skein_http_route_responses_total", "Responses, by route and by the class of their status.",
    SKEIN_COUNTER, 0, 8};

/* Failures to register a metric are ignored in this file, because a full registry counts the series
 * that it refuses. */
static void
add_classes(const uint64_t *counts, const struct skein_metric *row, struct skein_label *labels,
            size_t label_count)
{
    for (size_t i = 0; i < CLASS_COUNT; i++) {
        labels[label_count - 1] = (struct skein_label){"status", classes[i]};
        (void)!skein_metrics_add(skein_shard_metrics(), &counts[i], row, 1, labels, label_count);
    }
}

static void
remove_classes(const uint64_t *counts)
{
    for (size_t i = 0; i < CLASS_COUNT; i++)
        skein_metrics_remove(skein_shard_metrics(), &counts[i]);
}

void
http_metrics_open(struct http_front *front)
{
    struct skein_label labels[2] = {{"server", front->options->name}};
    (void)!skein_metrics_add(skein_shard_metrics(), front, front_rows, BASE_COUNT_OF(front_rows),
                             labels, 1);
    add_classes(front->stats.response_counts, &responses_row, labels, 2);
}

void
http_metrics_close(struct http_front *front)
{
    skein_metrics_remove(skein_shard_metrics(), front);
    remove_classes(front->stats.response_counts);
    while (front->route_stats) {
        struct http_route_stats *stats = front->route_stats;
        front->route_stats = stats->next;
        skein_metrics_remove(skein_shard_metrics(), stats);
        remove_classes(stats->response_counts);
        skein_histogram_close(stats->duration);
        mem_free(stats);
    }
}

/* The label is the pattern and not the path, so that clients cannot create series. */
static struct http_route_stats *
stats_of(struct http_front *front, const char *pattern)
{
    struct http_route_stats *stats = front->route_stats;
    while (stats && stats->pattern != pattern)
        stats = stats->next;
    if (stats)
        return stats;
    const struct skein_histogram_options range = {10000, 100 * SECOND_NS, 1};
    struct skein_label labels[3] = {{"server", front->options->name},
                                    {"route", pattern ? pattern : "none"}};
    stats = mem_zalloc(sizeof(*stats));
    stats->pattern = pattern;
    stats->next = front->route_stats;
    front->route_stats = stats;
    (void)!skein_histogram_open(&stats->duration, &range);
    (void)!skein_metrics_add(skein_shard_metrics(), stats, &duration_row, 1, labels, 2);
    add_classes(stats->response_counts, &route_responses_row, labels, 3);
    return stats;
}

/* An aborted response counts as an error of the side that caused it, whatever status was sent. */
static int
effective_status(const struct skein_http_exchange *x)
{
    if (!x->aborted)
        return x->status;
    return x->blame == HTTP_BLAME_CLIENT ? STATUS_CLIENT_LEFT : 500;
}

int
skein_http_measure(struct skein_http_exchange *x, void *unused)
{
    OBJECT_CHECK(x);
    uint64_t begun_ns = skein_now_ns();
    int rc = skein_http_next(x);
    skein_http_finish(x, rc);
    struct http_route_stats *stats = stats_of(x->front, http_route_pattern(x));
    stats->response_counts[effective_status(x) / 100 - 1]++;
    if (stats->duration)
        skein_histogram_record(stats->duration, skein_now_ns() - begun_ns);
    return rc;
}

/* Formats the client's address. Returns NULL unless the options ask for it. */
static const char *
client_of(struct skein_http_exchange *x, const struct skein_http_access_log_options *options,
          const struct skein_endpoint *peer, char out[INET6_ADDRSTRLEN])
{
    struct http_remote remote;
    if (!options->proxies.trusted)
        return NULL;
    bool is_known = peer && http_remote_find(x, &options->proxies, peer, &remote) == 0;
    return http_remote_format(is_known ? &remote.endpoint : NULL, out);
}

/* Returns NULL if the request belongs to no trace. */
static const char *
trace_id_of(const struct skein_http_exchange *x, char out[SKEIN_TRACE_TEXT_BYTES])
{
    char state[HTTP_TRACE_STATE_BYTES_MAX + 1] = "";
    struct skein_trace_context parent;
    const struct skein_trace_context *context = skein_trace_current();
    if (!context && !http_trace_read_headers(x, &parent, state))
        return NULL;
    /* The id is the second field of a traceparent, after "00-". */
    skein_trace_format(context ? context : &parent, out);
    out[3 + 2 * sizeof(parent.trace_id)] = '\0';
    return out + 3;
}

/* The query is left out because it often carries secrets. */
static __attribute__((noinline)) void
log_request(struct skein_http_exchange *x, const struct skein_http_access_log_options *options,
            const struct skein_endpoint *peer, uint64_t took_ns)
{
    char client_text[INET6_ADDRSTRLEN], trace_text[SKEIN_TRACE_TEXT_BYTES];
    const char *client = client_of(x, options, peer, client_text);
    const char *trace_id = options->trace_id ? trace_id_of(x, trace_text) : NULL;
    char address[SKEIN_ENDPOINT_TEXT_BYTES];
    const char *from = peer ? skein_net_format(peer, address) : "";
    int status = x->out.head_sent ? x->status : effective_status(x);
    struct log_text fields = {0};
    log_put_fields(&fields,
                   "peer=\"%s\" method=%.32s path=\"%.*s\" version=%d.%d status=%d bytes=%" PRIu64
                   " duration_us=%" PRIu64,
                   from, x->method, (int)strcspn(x->target, "?"), x->target, x->version / 10,
                   x->version % 10, status, x->out.bytes, took_ns / 1000);
    if (x->rpc_status)
        log_put_fields(&fields, " grpc_status=%s", x->rpc_status);
    if (x->aborted)
        log_put_fields(&fields, " aborted=true by=%s",
                       x->blame == HTTP_BLAME_CLIENT ? "client" : "server");
    if (client)
        log_put_fields(&fields, " client=%s", client);
    if (trace_id) /* the quotes keep an id of only digits from becoming a number in JSON */
        log_put_fields(&fields, " trace_id=\"%s\"", trace_id);
    log_fields_line(SKEIN_LOG_INFO, "http", "request", &fields);
}

static int
serve_logged(struct skein_http_exchange *x, const struct skein_http_access_log_options *options)
{
    if (!skein_log_enabled(SKEIN_LOG_INFO))
        return skein_http_next(x);
    struct skein_endpoint peer;
    uint64_t begun_ns = skein_now_ns();
    bool has_peer = skein_http_peer(x, &peer) == 0;
    int rc = skein_http_next(x);
    skein_http_finish(x, rc);
    /* Bypass the log's rate limit. It protects against floods of one event, but an access log has
     * to be complete. */
    struct skein_log_sink *sink = skein_log_set_sink(NULL);
    skein_log_set_sink(sink);
    if (!sink)
        return rc;
    uint32_t lines_per_second = sink->lines_per_second;
    sink->lines_per_second = 0;
    log_request(x, options, has_peer ? &peer : NULL, skein_now_ns() - begun_ns);
    sink->lines_per_second = lines_per_second;
    return rc;
}

int
skein_http_access_log(struct skein_http_exchange *x, void *unused)
{
    static const struct skein_http_access_log_options usual = SKEIN_HTTP_ACCESS_LOG_OPTIONS_INIT;
    OBJECT_CHECK(x);
    return serve_logged(x, &usual);
}

int
skein_http_access_log_with(struct skein_http_exchange *x, void *access_log_options)
{
    const struct skein_http_access_log_options *options = access_log_options;
    OBJECT_CHECK(x);
    USAGE_NOT_NULL(options);
    OPTIONS_REQUIRE(http_access_log_options, options);
    return serve_logged(x, options);
}

struct page {
    struct skein_budget *budget;
    struct http_buffer text;
    uint64_t turn_end_ns;
};

static int
put(void *arg, const char *text, size_t bytes)
{
    struct page *page = arg;
    call_yield_own(&page->turn_end_ns);
    return http_buffer_append(&page->text, page->budget, text, bytes);
}

static bool
prefers_openmetrics(const char *accept)
{
    static const char type[] = "application/openmetrics-text";
    const char *plain = "text/plain";
    if (!http_list_find(accept, plain))
        plain = http_list_find(accept, "text/*") ? "text/*" : "*/*";
    unsigned weight = http_list_find(accept, type) ? http_list_weight(accept, type) : 0;
    return weight > 0 && weight >= http_list_weight(accept, plain);
}

int
skein_http_serve_metrics(struct skein_http_exchange *x, void *unused)
{
    OBJECT_CHECK(x);
    const char *name = skein_http_query(x, "format");
    int format = SKEIN_FORMAT_PROMETHEUS;
    if (name)
        format = skein_format_find(name);
    else if (prefers_openmetrics(skein_http_header(x, "accept")))
        format = SKEIN_FORMAT_OPENMETRICS;
    if (format < 0)
        return skein_http_reply_error(x, 400);
    /* Build the whole page before sending it, because a truncated page would look like missing
     * series. */
    struct page page = {x->budget};
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    int rc = skein_metrics_gather(snapshot, skein_deadline_in(GATHER_NS));
    if (rc == 0)
        rc = skein_snapshot_write(snapshot, (enum skein_metric_format)format, skein_wall_ns(), put,
                                  &page);
    skein_snapshot_close(snapshot);
    if (rc == 0)
        rc = skein_http_set_header(x, "Cache-Control", "no-store");
    if (rc == 0)
        rc = http_gzip_encode(x);
    if (rc == 0)
        rc = skein_http_reply(x, 200, skein_format_content_type((enum skein_metric_format)format),
                              page.text.data, page.text.end);
    http_buffer_deinit(&page.text, x->budget);
    return rc;
}
