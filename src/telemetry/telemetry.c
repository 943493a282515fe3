/* SPDX-License-Identifier: Apache-2.0 */
/* The fibers that hand spans and metrics to an exporter. */
#include "telemetry/telemetry.h"

#include <string.h>

#include "base/callback.h"
#include "base/mem.h"
#include "base/options.h"
#include "core/owner.h"
#include "core/trace/trace.h"
#include "core/why.h"
#include "skein/call.h"
#include "skein/log.h"
#include "skein/shard.h"

#define QUEUE_SPANS_MAX (1u << 20)

struct signal {
    const char *name;
    uint64_t failure_count;
    bool is_failing;
    struct why_collector why; /* collects the error of the export in progress */
};

struct skein_telemetry {
    uint64_t magic; /* base/usage.h */
    struct owner_hold hold;
    struct skein_shard *shard;
    struct skein_telemetry_options options;
    struct tracer tracer;
    struct signal traces, metrics;
    uint64_t exported_count, failed_count; /* spans */
    struct skein_scope scope;
    struct skein_waitq changed; /* woken when `closing` or `flushed` is set, or a fiber has ended */
    struct skein_snapshot *flushed; /* metrics that wait for their export, or NULL */
    void (*hurry)(void *arg);       /* see telemetry_on_finish; may be NULL */
    unsigned fiber_count;
    bool closing;
};

static void
add_counter(const uint64_t *counter, const struct skein_metric *row, const char *name,
            const char *value)
{
    /* Errors are ignored, because a full metrics registry counts the metrics that it refuses. */
    struct skein_label label = {name, value};
    (void)!skein_metrics_add(skein_shard_metrics(), counter, row, 1, &label, name != NULL);
}

static void
open_metrics(struct skein_telemetry *telemetry)
{
    static const struct skein_metric exported = {"skein_telemetry_spans_exported_total",
                                                 "Spans that the exporter has taken.",
                                                 SKEIN_COUNTER, 0, 8};
    static const struct skein_metric dropped = {"skein_telemetry_spans_dropped_total",
                                                "Spans that were lost, by reason.", SKEIN_COUNTER,
                                                0, 8};
    static const struct skein_metric failures = {"skein_telemetry_export_failures_total",
                                                 "Exports that failed, by signal.", SKEIN_COUNTER,
                                                 0, 8};
    add_counter(&telemetry->exported_count, &exported, NULL, NULL);
    add_counter(&telemetry->tracer.overflow_count, &dropped, "reason", "queue_full");
    add_counter(&telemetry->failed_count, &dropped, "reason", "export_failed");
    add_counter(&telemetry->traces.failure_count, &failures, "signal", "traces");
    add_counter(&telemetry->metrics.failure_count, &failures, "signal", "metrics");
}

static void
close_metrics(struct skein_telemetry *telemetry)
{
    const uint64_t *counters[] = {&telemetry->exported_count, &telemetry->tracer.overflow_count,
                                  &telemetry->failed_count, &telemetry->traces.failure_count,
                                  &telemetry->metrics.failure_count};
    for (size_t i = 0; i < BASE_COUNT_OF(counters); i++)
        skein_metrics_remove(skein_shard_metrics(), counters[i]);
}

/* Logs only when exports begin to fail or work again, because a collector may be down for days. */
static void
note_result(struct signal *signal, int rc)
{
    const char *why = why_collected(&signal->why, rc);
    why_collect(NULL);
    signal->failure_count += rc < 0;
    if (rc < 0 && !signal->is_failing)
        skein_log(SKEIN_LOG_WARN, "telemetry", "export fails", "signal=%s why=\"%s\"", signal->name,
                  why);
    else if (rc >= 0 && signal->is_failing)
        skein_log(SKEIN_LOG_INFO, "telemetry", "export works again", "signal=%s", signal->name);
    signal->is_failing = rc < 0;
}

static void
drop_oldest(struct tracer *tracer, size_t count)
{
    for (; count > 0; count--, tracer->count--) {
        struct skein_span_record *record = tracer->first;
        tracer->first = record->next;
        mem_free(record);
    }
}

/* Exports the oldest spans. They stay in the queue until the export ends, so that the queue's limit
 * also covers the spans being exported. */
static void
export_batch(struct skein_telemetry *telemetry, const struct skein_span_data **batch)
{
    const struct skein_telemetry_options *options = &telemetry->options;
    size_t count = 0;
    for (struct skein_span_record *record = telemetry->tracer.first;
         record && count < telemetry->tracer.wake_count; record = record->next)
        batch[count++] = &record->data;
    why_collect(&telemetry->traces.why);
    int rc = options->exporter.export_spans(options->exporter.arg, batch, count,
                                            skein_deadline_in(options->span_timeout_ns));
    *(rc < 0 ? &telemetry->failed_count : &telemetry->exported_count) += count;
    note_result(&telemetry->traces, rc);
    drop_oldest(&telemetry->tracer, count);
}

static void
end_fiber(struct skein_telemetry *telemetry)
{
    telemetry->fiber_count--;
    skein_wake_all(&telemetry->changed);
}

static void
run_spans(void *arg)
{
    struct skein_telemetry *telemetry = arg;
    struct tracer *tracer = &telemetry->tracer;
    const struct skein_span_data **batch = mem_alloc(tracer->wake_count * sizeof(void *));
    while (!skein_cancelled() && (!telemetry->closing || tracer->count > 0)) {
        if (!telemetry->closing && tracer->count < tracer->wake_count)
            (void)!skein_wait(&tracer->filled, skein_deadline_in(telemetry->options.span_delay_ns));
        if (tracer->count > 0)
            export_batch(telemetry, batch);
        skein_yield(); /* in case the exporter never suspends */
    }
    mem_free((void *)batch);
    end_fiber(telemetry);
}

static void
run_metrics(void *arg)
{
    struct skein_telemetry *telemetry = arg;
    const struct skein_telemetry_options *options = &telemetry->options;
    uint64_t due_ns = skein_deadline_in(options->metric_interval_ns);
    for (bool is_last = false; !is_last && !skein_cancelled();) {
        if (!telemetry->closing && !telemetry->flushed)
            (void)!skein_wait(&telemetry->changed, due_ns);
        struct skein_snapshot *snapshot = telemetry->flushed;
        telemetry->flushed = NULL;
        is_last = telemetry->closing && !snapshot;
        due_ns = skein_deadline_in(options->metric_interval_ns);
        uint64_t deadline_ns = skein_deadline_in(options->metric_timeout_ns);
        why_collect(&telemetry->metrics.why);
        int rc = 0;
        if (!snapshot) {
            snapshot = skein_metrics_snapshot_open();
            rc = skein_metrics_gather(snapshot, deadline_ns);
        }
        if (rc == 0)
            rc = options->exporter.export_metrics(options->exporter.arg, snapshot, deadline_ns);
        skein_snapshot_close(snapshot);
        note_result(&telemetry->metrics, rc);
    }
    end_fiber(telemetry);
}

static int
start(struct skein_telemetry *telemetry, const char *name, void (*run)(void *arg))
{
    int rc = skein_spawn(&telemetry->scope, name, run, telemetry, SKEIN_STACK_LARGE);
    telemetry->fiber_count += rc == 0;
    return rc;
}

static int
start_tracing(struct skein_telemetry *telemetry)
{
    const struct skein_telemetry_options *options = &telemetry->options;
    struct tracer *tracer = &telemetry->tracer;
    /* A batch is at most half of the queue, so that the other half stays free for the spans that
     * end during an export. */
    uint32_t half = (options->queue_spans_max + 1) / 2;
    if (!trace_install(tracer))
        return -SKEIN_EEXIST;
    prng_init(&tracer->ids, skein_random());
    tracer->threshold = (uint64_t)(options->sample_ratio * (double)(UINT64_C(1) << 56));
    tracer->follow_parent = options->follow_parent;
    tracer->count_max = options->queue_spans_max;
    tracer->wake_count = options->batch_spans_max < half ? options->batch_spans_max : half;
    return start(telemetry, "telemetry-spans", run_spans);
}

static int
check(const struct skein_telemetry_options *options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    if (!(options->sample_ratio >= 0 && options->sample_ratio <= 1))
        return why_fail(out_why, -SKEIN_EINVALID, "sample_ratio is 0 to 1");
    if (options->queue_spans_max > QUEUE_SPANS_MAX)
        return why_fail(out_why, -SKEIN_EINVALID, "queue_spans_max must be at most 1048576");
    return 0;
}

static struct skein_telemetry_options
telemetry_options_complete(const struct skein_telemetry_options *options)
{
    static const struct skein_telemetry_options usual = SKEIN_TELEMETRY_OPTIONS_INIT;
    struct skein_telemetry_options own = options ? *options : usual;
    /* A sample_ratio of 0 is valid, so replace it only if the caller did not start from
     * SKEIN_TELEMETRY_OPTIONS_INIT. A queue_spans_max of 0 indicates that. */
    if (!own.queue_spans_max) {
        OPTION_DEFAULT(sample_ratio);
    }
    OPTION_DEFAULT(queue_spans_max);
    OPTION_DEFAULT(batch_spans_max);
    OPTION_DEFAULT(span_delay_ns);
    OPTION_DEFAULT(span_timeout_ns);
    OPTION_DEFAULT(metric_interval_ns);
    OPTION_DEFAULT(metric_timeout_ns);
    return own;
}

int
skein_telemetry_open_why(struct skein_telemetry **out_telemetry,
                         const struct skein_telemetry_options *options,
                         char out_why[SKEIN_WHY_BYTES_MAX])
{
    OPTIONS_CHECK(telemetry_options, options, out_why);
    OPTIONS_CHECK(exporter, options ? &options->exporter : NULL, out_why);
    const struct skein_telemetry_options own = telemetry_options_complete(options);
    options = &own;
    int rc = check(options, out_why);
    if (rc < 0)
        return rc;
    struct skein_telemetry *telemetry = mem_alloc(sizeof(*telemetry));
    *telemetry = (struct skein_telemetry){.shard = skein_shard_current(),
                                          .options = *options,
                                          .traces.name = "traces",
                                          .metrics.name = "metrics"};
    OBJECT_OPEN(telemetry);
    skein_scope_init(&telemetry->scope);
    owner_hold_acquire(&telemetry->hold, "skein_telemetry_close");
    skein_waitq_init(&telemetry->changed);
    skein_waitq_init(&telemetry->tracer.filled);
    open_metrics(telemetry);
    if (options->exporter.export_spans)
        rc = start_tracing(telemetry);
    if (rc == 0 && options->exporter.export_metrics && skein_shard_index() == 0)
        rc = start(telemetry, "telemetry-metrics", run_metrics);
    if (rc < 0) {
        skein_telemetry_close(telemetry, 0);
        return why_fail_code(out_why, rc, "cannot start telemetry");
    }
    *out_telemetry = telemetry;
    return 0;
}

void
telemetry_on_finish(struct skein_telemetry *telemetry, void (*hurry)(void *arg))
{
    telemetry->hurry = hurry;
}

void
telemetry_flush_metrics(struct skein_telemetry *telemetry, uint64_t deadline_ns)
{
    if (!telemetry || !telemetry->options.exporter.export_metrics)
        return;
    skein_assert(!telemetry->flushed);
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    if (skein_metrics_gather(snapshot, deadline_ns) < 0) {
        skein_snapshot_close(snapshot);
        return;
    }
    telemetry->flushed = snapshot;
    skein_wake_all(&telemetry->changed);
}

void
telemetry_finish(struct skein_telemetry *telemetry, uint64_t deadline_ns)
{
    if (!telemetry || telemetry->closing)
        return;
    if (telemetry->tracer.count_max > 0)
        trace_install(NULL);
    telemetry->closing = true;
    if (telemetry->hurry)
        telemetry->hurry(telemetry->options.exporter.arg);
    skein_wake_all(&telemetry->changed);
    skein_wake_all(&telemetry->tracer.filled);
    skein_shield(true);
    while (telemetry->fiber_count > 0 && skein_wait(&telemetry->changed, deadline_ns) == 0)
        ;
    skein_scope_cancel(&telemetry->scope);
    skein_scope_join(&telemetry->scope);
    if (telemetry->options.exporter.close)
        CALLBACK(telemetry->options.exporter.close(telemetry->options.exporter.arg));
    skein_shield(false);
}

void
skein_telemetry_close(struct skein_telemetry *telemetry, uint64_t deadline_ns)
{
    OBJECT_CHECK_OR_NULL(telemetry);
    if (!telemetry)
        return;
    OWNER_CHECK(telemetry->shard);
    telemetry_finish(telemetry, deadline_ns);
    skein_snapshot_close(telemetry->flushed);
    drop_oldest(&telemetry->tracer, telemetry->tracer.count);
    close_metrics(telemetry);
    owner_hold_release(&telemetry->hold);
    OBJECT_CLOSE(telemetry);
    mem_free(telemetry);
}
