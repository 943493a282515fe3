/* SPDX-License-Identifier: Apache-2.0 */
#include "rpc/metrics.h"

#include <stdio.h>
#include <string.h>

#include "base/callback.h"
#include "base/mem.h"
#include "base/units.h"
#include "core/sched/internal.h"
#include "skein/metrics.h"
#include "skein/unstable/rpc.h"

/* The most methods that get their own metrics, counted separately for clients and servers. All
 * further methods share one set of series, which also counts calls of methods that a server does
 * not have. */
#define METHOD_COUNT_MAX 256

/* The names of the status codes, as grpc-go spells them. */
static const char *const code_names[] = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};

struct status_metrics {
    uint64_t count;
    struct skein_histogram *durations; /* NULL if there was no memory for it */
};

/* A series is created by its first call, because most methods and codes never occur. */
struct rpc_method_metrics {
    uint64_t started_count;
    struct status_metrics statuses[BASE_COUNT_OF(code_names)];
    struct skein_histogram *durations; /* NULL if there was no memory for it */
    enum rpc_side side;
    const char *type;
    char *path; /* a copy, because a method need not outlive its calls */
};

struct method_table {
    struct rpc_method_metrics *sorted[METHOD_COUNT_MAX + 1]; /* by path */
    size_t count;
};

struct rpc_metrics {
    struct method_table sides[2];
};

static const struct skein_rpc_method other_method = {.path = "/other/other"};
static const struct skein_histogram_options range = {10000, 60 * SECOND_NS, 1};

static const struct skein_metric server_rows[] = {
    {"grpc_server_started_total", "Calls that servers have begun.", SKEIN_COUNTER,
     SKEIN_FIELD(struct rpc_method_metrics, started_count)},
    {"grpc_server_handling_seconds", "The duration of calls on servers.", SKEIN_HISTOGRAM,
     SKEIN_FIELD(struct rpc_method_metrics, durations), .decimals = 9},
};
static const struct skein_metric client_rows[] = {
    {"grpc_client_started_total", "Calls that channels have begun.", SKEIN_COUNTER,
     SKEIN_FIELD(struct rpc_method_metrics, started_count)},
    {"grpc_client_handling_seconds", "The duration of calls on channels.", SKEIN_HISTOGRAM,
     SKEIN_FIELD(struct rpc_method_metrics, durations), .decimals = 9},
};
/* The durations by status are named handled_seconds. They cannot be part of handling_seconds, which
 * matches etcd's metric of that name and so has no status label. */
static const struct skein_metric status_rows[][2] = {
    [RPC_SERVER] = {{"grpc_server_handled_total", "Calls that have ended on servers, by status.",
                     SKEIN_COUNTER, SKEIN_FIELD(struct status_metrics, count)},
                    {"grpc_server_handled_seconds", "The duration of calls on servers, by status.",
                     SKEIN_HISTOGRAM, SKEIN_FIELD(struct status_metrics, durations),
                     .decimals = 9}},
    [RPC_CLIENT] = {{"grpc_client_handled_total", "Calls that have ended on channels, by status.",
                     SKEIN_COUNTER, SKEIN_FIELD(struct status_metrics, count)},
                    {"grpc_client_handled_seconds", "The duration of calls on channels, by status.",
                     SKEIN_HISTOGRAM, SKEIN_FIELD(struct status_metrics, durations),
                     .decimals = 9}},
};

/* Registers the series of one method. @code may be NULL. Errors are ignored, because a full
 * registry counts the series that it refuses. */
static void
add_series(const struct rpc_method_metrics *metrics, const char *code, const void *object,
           const struct skein_metric *rows, size_t row_count)
{
    char service[SKEIN_LABEL_BYTES_MAX + 1];
    const char *path = metrics->path + strspn(metrics->path, "/");
    size_t service_bytes = strcspn(path, "/");
    snprintf(service, sizeof(service), "%.*s", (int)service_bytes, path);
    const struct skein_label labels[] = {
        {"grpc_service", service},
        {"grpc_method", path[service_bytes] ? path + service_bytes + 1 : ""},
        {"grpc_type", metrics->type},
        {"grpc_code", code}};
    (void)!skein_metrics_add(skein_shard_metrics(), object, rows, row_count, labels, code ? 4 : 3);
}

static struct rpc_method_metrics *
open_method(enum rpc_side side, const struct skein_rpc_method *method)
{
    static const char *const types[2][2] = {{"unary", "server_stream"},
                                            {"client_stream", "bidi_stream"}};
    struct rpc_method_metrics *metrics = mem_zalloc(sizeof(*metrics));
    metrics->side = side;
    metrics->type = types[method->client_streams][method->server_streams];
    metrics->path = mem_strdup(method->path);
    (void)!skein_histogram_open(&metrics->durations, &range);
    add_series(metrics, NULL, metrics, side == RPC_SERVER ? server_rows : client_rows,
               BASE_COUNT_OF(server_rows));
    return metrics;
}

/* The shard calls this after it has closed its registry. */
static void
close_all(struct rpc_metrics *all)
{
    for (size_t side = 0; side < BASE_COUNT_OF(all->sides); side++) {
        for (size_t i = 0; i < all->sides[side].count; i++) {
            struct rpc_method_metrics *metrics = all->sides[side].sorted[i];
            skein_histogram_close(metrics->durations);
            for (size_t code = 0; code < BASE_COUNT_OF(code_names); code++)
                skein_histogram_close(metrics->statuses[code].durations);
            mem_free(metrics->path);
            mem_free(metrics);
        }
    }
    mem_free(all);
}

static struct rpc_method_metrics *
metrics_of(enum rpc_side side, const struct skein_rpc_method *method)
{
    struct skein_shard *shard = shard_self();
    if (!shard->rpc_metrics) {
        shard->rpc_metrics = mem_zalloc(sizeof(*shard->rpc_metrics));
        shard->close_rpc_metrics = close_all;
    }
    struct method_table *table = &shard->rpc_metrics->sides[side];
    size_t low = 0, high = table->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        int order = strcmp(table->sorted[middle]->path, method->path);
        if (order == 0)
            return table->sorted[middle];
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    if (table->count >= METHOD_COUNT_MAX && method != &other_method)
        return metrics_of(side, &other_method);
    skein_assert(table->count <= METHOD_COUNT_MAX);
    for (size_t i = table->count++; i > low; i--)
        table->sorted[i] = table->sorted[i - 1];
    table->sorted[low] = open_method(side, method);
    return table->sorted[low];
}

struct rpc_method_metrics *
rpc_metrics_begin(enum rpc_side side, const struct skein_rpc_method *method)
{
    struct rpc_method_metrics *metrics = metrics_of(side, method ? method : &other_method);
    metrics->started_count++;
    return metrics;
}

void
rpc_metrics_end(struct rpc_method_metrics *metrics, int code, uint64_t took_ns)
{
    if ((unsigned)code >= BASE_COUNT_OF(code_names))
        code = SKEIN_RPC_UNKNOWN;
    struct status_metrics *status = &metrics->statuses[code];
    if (status->count++ == 0) {
        (void)!skein_histogram_open(&status->durations, &range);
        add_series(metrics, code_names[code], status, status_rows[metrics->side],
                   BASE_COUNT_OF(status_rows[0]));
    }
    if (status->durations)
        skein_histogram_record(status->durations, took_ns);
    if (metrics->durations)
        skein_histogram_record(metrics->durations, took_ns);
}

int
skein_rpc_measure(const struct skein_rpc_method *method, int (*serve)(void *arg), void *arg)
{
    USAGE_NOT_NULL(method);
    USAGE_REQUIRE(serve != NULL, "`serve` is NULL; pass a function");
    struct rpc_method_metrics *metrics = rpc_metrics_begin(RPC_SERVER, method);
    uint64_t begun_ns = skein_now_ns();
    int code = CALLBACK(serve(arg));
    rpc_metrics_end(metrics, code, skein_now_ns() - begun_ns);
    return code;
}
