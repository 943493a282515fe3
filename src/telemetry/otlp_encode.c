/* SPDX-License-Identifier: Apache-2.0 */
/* Spans and metrics as protobuf. The field numbers are those of opentelemetry-proto, version 1. */
#include "obs/metric.h"
#include "skein/fiber.h"
#include "skein/shard.h"
#include "skein/version.h"
#include "telemetry/otlp.h"

#define ITEMS_PER_TURN 64
/* A request ends with the span or series that passes this size. By default, nginx refuses a
 * body above 1 MiB, and a gRPC server a message above 4 MiB. */
#define REQUEST_BYTES 1000000

enum wire_type { VARINT = 0, FIXED64 = 1, DELIMITED = 2, FIXED32 = 5 };

/* The frame around the items is the same for both signals. */
enum { REQUEST_GROUPS = 1, GROUP_RESOURCE = 1, GROUP_SCOPED = 2, RESOURCE_ATTRIBUTES = 1 };
enum { SCOPED_SCOPE = 1, SCOPED_ITEMS = 2, SCOPE_NAME = 1, SCOPE_VERSION = 2 };
enum { PAIR_KEY = 1, PAIR_VALUE = 2, ANY_STRING = 1, ANY_INT = 3 };
enum {
    SPAN_TRACE_ID = 1,
    SPAN_ID = 2,
    SPAN_PARENT_ID = 4,
    SPAN_NAME = 5,
    SPAN_KIND = 6,
    SPAN_START = 7,
    SPAN_END = 8,
    SPAN_ATTRIBUTES = 9,
    SPAN_DROPPED_ATTRIBUTES = 10,
    SPAN_STATUS = 15,
    SPAN_FLAGS = 16
};
enum { STATUS_MESSAGE = 2, STATUS_CODE = 3, STATUS_CODE_ERROR = 2 };
enum {
    METRIC_NAME = 1,
    METRIC_DESCRIPTION = 2,
    METRIC_UNIT = 3,
    METRIC_GAUGE = 5,
    METRIC_SUM = 7,
    METRIC_HISTOGRAM = 9,
    METRIC_SUMMARY = 11
};
enum { DATA_POINTS = 1, DATA_TEMPORALITY = 2, DATA_IS_MONOTONIC = 3, TEMPORALITY_CUMULATIVE = 2 };
enum { POINT_START = 2, POINT_TIME = 3, POINT_ATTRIBUTES = 7, POINT_COUNT = 4, POINT_SUM = 5 };
enum { NUMBER_DOUBLE = 4, NUMBER_INT = 6 };
enum { HISTOGRAM_COUNTS = 6, HISTOGRAM_BOUNDS = 7, HISTOGRAM_ATTRIBUTES = 9 };
enum { SUMMARY_QUANTILES = 6, QUANTILE_RANK = 1, QUANTILE_VALUE = 2 };

static size_t
store_varint(uint8_t *to, uint64_t value)
{
    size_t count = 0;
    for (; value >= 0x80; value >>= 7)
        to[count++] = (uint8_t)(value | 0x80);
    to[count] = (uint8_t)value;
    return count + 1;
}

/* A tag and a varint, which is the value or the length. */
static void
put_head(struct wire_writer *out, unsigned field, enum wire_type type, uint64_t number)
{
    uint8_t bytes[11] = {(uint8_t)(field << 3 | type)};
    skein_assert(field < 16);
    wire_put_raw(out, bytes, 1 + store_varint(bytes + 1, number));
}

static void
put_bytes(struct wire_writer *out, unsigned field, const void *data, size_t count)
{
    put_head(out, field, DELIMITED, count);
    wire_put_raw(out, data, count);
}

static void
put_text(struct wire_writer *out, unsigned field, const char *text)
{
    put_bytes(out, field, text, strlen(text));
}

static void
put_fixed(struct wire_writer *out, unsigned field, uint64_t value)
{
    wire_put_u8(out, (uint8_t)(field << 3 | FIXED64));
    wire_put_u64(out, value);
}

static void
put_double(struct wire_writer *out, unsigned field, double value)
{
    put_fixed(out, field, wire_load(&value, sizeof(value)));
}

/* Begin a nested message. Returns where its contents start, for `end`. */
static size_t
begin(struct wire_writer *out, unsigned field)
{
    put_head(out, field, DELIMITED, 0);
    return out->count;
}

/* One byte was left for the length. A longer one moves the contents. */
static void
end(struct wire_writer *out, size_t start)
{
    uint8_t length[10];
    size_t count = out->count - start, bytes = store_varint(length, count);
    if (bytes > 1) {
        (void)wire_put_space(out, bytes - 1);
        memmove(out->data + start + bytes - 1, out->data + start, count);
    }
    memcpy(out->data + start - 1, length, bytes);
}

static void
put_attribute(struct wire_writer *out, unsigned field, struct skein_attribute attribute)
{
    size_t pair = begin(out, field);
    put_text(out, PAIR_KEY, attribute.key);
    size_t value = begin(out, PAIR_VALUE);
    if (attribute.text)
        put_text(out, ANY_STRING, attribute.text);
    else
        put_head(out, ANY_INT, VARINT, (uint64_t)attribute.number);
    end(out, value);
    end(out, pair);
}

struct frame {
    size_t group, scoped;
};

static struct frame
begin_request(struct wire_writer *out, const struct otlp_pairs *resource)
{
    struct frame frame = {.group = begin(out, REQUEST_GROUPS)};
    size_t inner = begin(out, GROUP_RESOURCE);
    for (size_t i = 0; i < resource->count; i++)
        put_attribute(out, RESOURCE_ATTRIBUTES,
                      (struct skein_attribute){resource->list[i].name, resource->list[i].value});
    end(out, inner);
    frame.scoped = begin(out, GROUP_SCOPED);
    inner = begin(out, SCOPED_SCOPE);
    put_text(out, SCOPE_NAME, "skein");
    put_text(out, SCOPE_VERSION, SKEIN_VERSION_STRING);
    end(out, inner);
    return frame;
}

static void
end_request(struct wire_writer *out, struct frame frame)
{
    end(out, frame.scoped);
    end(out, frame.group);
}

/* A refusal may concern only one request, but other failures would happen again. */
static bool
may_continue(int failure)
{
    return failure == 0 || failure == -SKEIN_EREFUSED;
}

/* ---- spans ---- */

static void
put_span(struct wire_writer *out, const struct skein_span_data *span)
{
    size_t item = begin(out, SCOPED_ITEMS);
    put_bytes(out, SPAN_TRACE_ID, span->context.trace_id, sizeof(span->context.trace_id));
    put_bytes(out, SPAN_ID, span->context.span_id, sizeof(span->context.span_id));
    if (wire_load(span->parent_id, sizeof(span->parent_id)) != 0)
        put_bytes(out, SPAN_PARENT_ID, span->parent_id, sizeof(span->parent_id));
    put_text(out, SPAN_NAME, span->name);
    put_head(out, SPAN_KIND, VARINT, span->kind);
    put_fixed(out, SPAN_START, span->start_wall_ns);
    put_fixed(out, SPAN_END, span->end_wall_ns);
    for (uint32_t i = 0; i < span->attribute_count; i++)
        put_attribute(out, SPAN_ATTRIBUTES, span->attributes[i]);
    if (span->dropped_attribute_count)
        put_head(out, SPAN_DROPPED_ATTRIBUTES, VARINT, span->dropped_attribute_count);
    if (span->error) {
        size_t status = begin(out, SPAN_STATUS);
        put_text(out, STATUS_MESSAGE, span->error);
        put_head(out, STATUS_CODE, VARINT, STATUS_CODE_ERROR);
        end(out, status);
    }
    uint8_t tag[10];
    wire_put_raw(out, tag, store_varint(tag, SPAN_FLAGS << 3 | FIXED32));
    wire_put_u32(out, span->context.flags);
    end(out, item);
}

int
otlp_encode_spans(const struct otlp_pairs *resource, const struct skein_span_data *const *spans,
                  size_t count, otlp_send_fn *send, void *owner)
{
    struct wire_writer out = {0};
    int failure = 0;
    for (size_t done = 0; done < count && may_continue(failure); out.count = 0) {
        struct frame frame = begin_request(&out, resource);
        do {
            put_span(&out, spans[done]);
            if (++done % ITEMS_PER_TURN == 0)
                skein_yield();
        } while (done < count && out.count < REQUEST_BYTES);
        end_request(&out, frame);
        int rc = send(owner, &out);
        if (rc < 0)
            failure = rc;
    }
    wire_writer_deinit(&out);
    return failure;
}

/* ---- metrics ---- */

struct metrics_encoder {
    struct wire_writer *out;
    uint64_t start_wall_ns, wall_ns;
    const struct otlp_pairs *resource;
    otlp_send_fn *send;
    void *owner;
    int failure; /* of the latest request that failed, or 0 */
    struct frame frame;
    const struct skein_metric *metric; /* whose points are being written */
    size_t item, data;                 /* its two open messages */
    double divisor;
    size_t series_count;
};

static void
end_metric(struct metrics_encoder *encoder)
{
    if (!encoder->metric)
        return;
    end(encoder->out, encoder->data);
    end(encoder->out, encoder->item);
    encoder->metric = NULL;
}

/* Names stay as Prometheus has them, so that one dashboard serves both paths. */
static void
begin_metric(struct metrics_encoder *encoder, const struct skein_metric *metric)
{
    static const unsigned data_fields[] = {[SKEIN_COUNTER] = METRIC_SUM,
                                           [SKEIN_GAUGE] = METRIC_GAUGE,
                                           [SKEIN_HISTOGRAM] = METRIC_HISTOGRAM,
                                           [SKEIN_SUMMARY] = METRIC_SUMMARY};
    static const char *const units[][2] = {
        {"_seconds", "s"}, {"_seconds_total", "s"}, {"_bytes", "By"}, {"_bytes_total", "By"}};
    struct wire_writer *out = encoder->out;
    size_t length = strlen(metric->name);
    encoder->metric = metric;
    encoder->divisor = 1;
    for (unsigned i = 0; i < metric->decimals; i++)
        encoder->divisor *= 10;
    encoder->item = begin(out, SCOPED_ITEMS);
    put_text(out, METRIC_NAME, metric->name);
    put_text(out, METRIC_DESCRIPTION, metric->help);
    for (size_t i = 0; i < BASE_COUNT_OF(units); i++) {
        size_t bytes = strlen(units[i][0]);
        if (length > bytes && strcmp(metric->name + length - bytes, units[i][0]) == 0)
            put_text(out, METRIC_UNIT, units[i][1]);
    }
    encoder->data = begin(out, data_fields[metric->kind]);
    if (metric->kind == SKEIN_COUNTER || metric->kind == SKEIN_HISTOGRAM)
        put_head(out, DATA_TEMPORALITY, VARINT, TEMPORALITY_CUMULATIVE);
    if (metric->kind == SKEIN_COUNTER)
        put_head(out, DATA_IS_MONOTONIC, VARINT, 1);
}

/* The same buckets as in the Prometheus text: one for each power of two. */
static void
put_buckets(struct metrics_encoder *encoder, const struct skein_series *series)
{
    struct wire_writer *out = encoder->out;
    double bounds[HISTOGRAM_BUCKETS_MAX];
    uint64_t limits[HISTOGRAM_BUCKETS_MAX], counts[HISTOGRAM_BUCKETS_MAX + 1], below = 0;
    size_t count = histogram_buckets(series->histogram, limits, counts);
    for (size_t i = 0; i < count; i++) {
        bounds[i] = (double)(limits[i] - 1) / encoder->divisor;
        counts[i] -= below;
        below += counts[i];
    }
    counts[count] = series->count - below;
    put_bytes(out, HISTOGRAM_COUNTS, counts, (count + 1) * sizeof(counts[0]));
    put_bytes(out, HISTOGRAM_BOUNDS, bounds, count * sizeof(bounds[0]));
}

static void
put_quantiles(struct metrics_encoder *encoder, const struct skein_histogram *recent)
{
    for (size_t i = 0; i < METRIC_QUANTILES && skein_histogram_count(recent) > 0; i++) {
        double rank = metric_quantiles[i].quantile;
        size_t quantile = begin(encoder->out, SUMMARY_QUANTILES);
        put_double(encoder->out, QUANTILE_RANK, rank);
        put_double(encoder->out, QUANTILE_VALUE,
                   (double)skein_histogram_quantile(recent, rank) / encoder->divisor);
        end(encoder->out, quantile);
    }
}

/* Sends the series that are encoded so far. */
static void
send_request(struct metrics_encoder *encoder)
{
    end_metric(encoder);
    end_request(encoder->out, encoder->frame);
    int rc = encoder->send(encoder->owner, encoder->out);
    if (rc < 0)
        encoder->failure = rc;
    encoder->out->count = 0;
}

static int
put_series(void *owner, const struct skein_series *series)
{
    struct metrics_encoder *encoder = owner;
    struct wire_writer *out = encoder->out;
    enum skein_metric_kind kind = series->metric->kind;
    if (out->count >= REQUEST_BYTES) {
        send_request(encoder);
        if (!may_continue(encoder->failure))
            return encoder->failure;
        encoder->frame = begin_request(out, encoder->resource);
    }
    if (series->metric != encoder->metric) {
        end_metric(encoder);
        begin_metric(encoder, series->metric);
    }
    size_t point = begin(out, DATA_POINTS);
    for (size_t i = 0; i < series->label_count; i++)
        put_attribute(out, kind == SKEIN_HISTOGRAM ? HISTOGRAM_ATTRIBUTES : POINT_ATTRIBUTES,
                      (struct skein_attribute){series->labels[i].name, series->labels[i].value});
    put_fixed(out, POINT_START, encoder->start_wall_ns);
    put_fixed(out, POINT_TIME, encoder->wall_ns);
    if (series->histogram) {
        put_fixed(out, POINT_COUNT, series->count);
        put_double(out, POINT_SUM, (double)series->sum / encoder->divisor);
    } else if (series->metric->decimals == 0 &&
               (kind == SKEIN_GAUGE || series->value <= INT64_MAX)) {
        /* OTLP's integers are signed, so a larger counter has to be a double. */
        put_fixed(out, NUMBER_INT, series->value);
    } else {
        double value = kind == SKEIN_GAUGE ? (double)(int64_t)series->value : (double)series->value;
        put_double(out, NUMBER_DOUBLE, value / encoder->divisor);
    }
    if (kind == SKEIN_HISTOGRAM)
        put_buckets(encoder, series);
    else if (kind == SKEIN_SUMMARY)
        put_quantiles(encoder, series->histogram);
    end(out, point);
    if (++encoder->series_count % ITEMS_PER_TURN == 0 || series->histogram)
        skein_yield();
    return 0;
}

int
otlp_encode_metrics(const struct otlp_pairs *resource, const struct skein_snapshot *snapshot,
                    uint64_t start_wall_ns, otlp_send_fn *send, void *owner)
{
    struct wire_writer out = {0};
    struct metrics_encoder encoder = {&out, start_wall_ns, skein_wall_ns(), resource, send, owner};
    encoder.frame = begin_request(&out, resource);
    if (skein_snapshot_visit(snapshot, put_series, &encoder) == 0)
        send_request(&encoder);
    wire_writer_deinit(&out);
    return encoder.failure;
}
