/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TELEMETRY_H
#define SKEIN_TELEMETRY_H

#include "skein/error.h"
#include "skein/metrics.h"
#include "skein/trace.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Export of traces and metrics, to an OpenTelemetry collector or through an exporter of your own.
 *
 *     rc = skein_telemetry_open_otlp(&telemetry, "shop", NULL, 0, why);
 *     ...
 *     skein_telemetry_close(telemetry, deadline_ns);
 *
 * Open one on each shard that makes spans. Finished spans wait in a bounded queue, and background
 * fibers export them, so a slow exporter never delays a request. Spans that do not fit, or whose
 * export fails, are counted in skein_telemetry_spans_dropped_total. Only shard 0 exports metrics,
 * and it gathers those of all shards.
 *
 * The functions that open and close run in a fiber, and may suspend.
 */

/* ---- exporters ---- */

struct skein_attribute {
    const char *key;
    const char *text; /* NULL if the value is `number` */
    int64_t number;
};

/* A finished span. Its strings are valid UTF-8. */
struct skein_span_data {
    struct skein_trace_context context;
    uint8_t parent_id[8]; /* all zeros for the root of a trace */
    const char *name;
    enum skein_span_kind kind;
    uint64_t start_wall_ns, end_wall_ns;
    const char *error; /* NULL unless the span failed */
    const struct skein_attribute *attributes;
    uint32_t attribute_count, dropped_attribute_count;
    uint64_t reserved[2];
};

/* One series of a metrics snapshot. Divide its values by 10 to the power of metric->decimals. */
struct skein_series {
    const struct skein_metric *metric;
    struct skein_label labels[SKEIN_LABELS_MAX];
    size_t label_count;
    uint64_t value; /* of a counter; of a gauge, to be cast to int64_t */
    /* All values of a histogram, or the recent ones of a summary; otherwise NULL. */
    const struct skein_histogram *histogram;
    uint64_t count, sum; /* of all values of a histogram or a summary */
    uint64_t reserved[2];
};

/*
 * skein_snapshot_visit - call @visit for each series, ordered by name. @visit may suspend.
 * **Returns** 0, or the first negative result of @visit, which ends the walk.
 */
int skein_snapshot_visit(const struct skein_snapshot *snapshot,
                         int (*visit)(void *owner, const struct skein_series *series),
                         void *owner) SKEIN_MUST_CHECK;

/*
 * A destination for telemetry. The export functions run in two fibers with large stacks, one call
 * of each at a time. They may suspend, and must return at @deadline_ns or when they are cancelled.
 * They borrow their data for the call, and return 0 or a negative code. Nothing is sent again after
 * a failure.
 */
struct skein_exporter {
    /* NULL turns tracing off. */
    int (*export_spans)(void *arg, const struct skein_span_data *const *spans, size_t count,
                        uint64_t deadline_ns);
    /* NULL exports no metrics. Counters and histograms are cumulative. */
    int (*export_metrics)(void *arg, const struct skein_snapshot *snapshot, uint64_t deadline_ns);
    void (*close)(void *arg); /* called last; may be NULL */
    void *arg;
    uint64_t reserved[4];
};

struct skein_telemetry;

struct skein_telemetry_options {
    struct skein_exporter exporter;
    double sample_ratio;      /* the share of new traces that is recorded, 0 to 1 */
    bool follow_parent;       /* a span with a parent is recorded exactly if its parent is */
    uint32_t queue_spans_max; /* 1 to 1048576; a span takes about 1.3 KiB */
    uint32_t batch_spans_max; /* in one export; at least 1 */
    uint64_t span_delay_ns;   /* how long spans may wait for a batch to fill */
    uint64_t span_timeout_ns;
    uint64_t metric_interval_ns;
    uint64_t metric_timeout_ns;
    uint64_t reserved[8];
};

/* The defaults of the OpenTelemetry specification. */
#define SKEIN_TELEMETRY_OPTIONS_INIT                                                           \
    {                                                                                          \
        {NULL, NULL, NULL, NULL, SKEIN_ZEROED}, 1.0, true, 2048, 512, 5000000000, 30000000000, \
            60000000000, 30000000000, SKEIN_ZEROED                                             \
    }

/*
 * skein_telemetry_open_why - start exporting from this shard.
 * **Ownership**: takes the exporter, and closes it also on failure.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range; -SKEIN_EEXIST if the shard already
 * exports traces; an error of skein_spawn.
 */
int skein_telemetry_open_why(struct skein_telemetry **out_telemetry,
                             const struct skein_telemetry_options *options,
                             char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_telemetry_open_otlp - start exporting by OTLP, as the standard OTEL_* variables say. Unless
 * they name an endpoint or an exporter, nothing is exported, and *@out_telemetry is NULL. A value
 * that cannot be read is logged and replaced by its default. See docs/library/tracing.md.
 * @service_name, @resource: describe this process, unless the variables override them; copied.
 *
 * OTEL_EXPORTER_OTLP_ENDPOINT is the collector's URL, to which /v1/traces or /v1/metrics is
 * appended over HTTP. OTEL_EXPORTER_OTLP_PROTOCOL is http/protobuf unless it says grpc.
 * OTEL_EXPORTER_OTLP_HEADERS has percent-encoded name=value pairs, and
 * OTEL_EXPORTER_OTLP_COMPRESSION may be gzip. OTEL_EXPORTER_OTLP_TIMEOUT (10000) limits a request
 * with its retries. Times are in milliseconds, and a timeout of 0 means no limit.
 *
 * OTEL_EXPORTER_OTLP_CERTIFICATE, OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and
 * OTEL_EXPORTER_OTLP_CLIENT_KEY name PEM files. OTEL_EXPORTER_OTLP_INSECURE makes a gRPC endpoint
 * without a scheme plaintext. Each variable OTEL_EXPORTER_OTLP_X also exists as
 * OTEL_EXPORTER_OTLP_TRACES_X and OTEL_EXPORTER_OTLP_METRICS_X, which override it.
 *
 * OTEL_TRACES_EXPORTER and OTEL_METRICS_EXPORTER take none, or otlp, which without an endpoint uses
 * localhost. OTEL_SDK_DISABLED=true turns everything off. OTEL_SERVICE_NAME and
 * OTEL_RESOURCE_ATTRIBUTES add to host.name and service.instance.id. OTEL_TRACES_SAMPLER takes
 * always_on, always_off or traceidratio, each also after parentbased_; the default is
 * parentbased_always_on.
 *
 * The other variables are OTEL_BSP_MAX_QUEUE_SIZE (2048 spans of about 1.3 KiB, on each shard),
 * OTEL_BSP_MAX_EXPORT_BATCH_SIZE (512), OTEL_BSP_SCHEDULE_DELAY (5000), OTEL_BSP_EXPORT_TIMEOUT
 * (30000), OTEL_METRIC_EXPORT_INTERVAL (60000) and OTEL_METRIC_EXPORT_TIMEOUT (30000). A bad number
 * or sampler is logged and replaced by its default.
 *
 * An export is split into requests of less than 1 MiB, and a collector that asks for a pause gets
 * one of up to an hour. Every series has the exporter's start time, so a receiver can detect a
 * reset only by a falling value.
 *
 * **Returns** 0; an error with a line in @out_why if an endpoint, a protocol, the headers or the
 * TLS files are unusable; or an error of skein_telemetry_open_why.
 */
int skein_telemetry_open_otlp(struct skein_telemetry **out_telemetry, const char *service_name,
                              const struct skein_label *resource, size_t resource_count,
                              char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_telemetry_close - export the queued spans and the final metrics, giving up at @deadline_ns,
 * and free everything. Spans that end later are discarded. @telemetry may be NULL.
 */
void skein_telemetry_close(struct skein_telemetry *telemetry, uint64_t deadline_ns);

/* ---- host and process metrics ---- */

struct skein_host_metrics;

/*
 * skein_host_metrics_open - add the use of CPU, memory, network and disk, by this process and by
 * its host, to the shard's metrics. A helper thread reads them every two seconds. Open it once per
 * process, and not in the simulator.
 * @directory: the disk metrics describe its file system; copied. NULL leaves them out.
 * **Returns** 0, or an error of skein_spawn.
 */
int skein_host_metrics_open(struct skein_host_metrics **out_metrics,
                            const char *directory) SKEIN_MUST_CHECK;

/* skein_host_metrics_close - remove those metrics. @metrics may be NULL. */
void skein_host_metrics_close(struct skein_host_metrics *metrics);

#ifdef __cplusplus
}
#endif

#endif
