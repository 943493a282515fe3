/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_METRICS_H
#define SKEIN_METRICS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Counters, gauges, histograms and summaries, and their export as text.
 *
 * A value is a plain integer in the object that it describes, and the hot path just increments it.
 * A registry holds pointers to such objects, and rows that name their fields. Each shard has its
 * own registry (skein_shard_metrics), so there are no atomics or locks.
 *
 *     struct pump { uint64_t strokes; struct skein_histogram *latency; };
 *     static const struct skein_metric rows[] = {
 *         {"pump_strokes_total", "Strokes done.", SKEIN_COUNTER,
 *          SKEIN_FIELD(struct pump, strokes)},
 *         {"pump_stroke_seconds", "Length of a stroke.", SKEIN_HISTOGRAM,
 *          SKEIN_FIELD(struct pump, latency), .decimals = 9},
 *     };
 *     rc = skein_metrics_add(metrics, pump, rows, 2, NULL, 0);
 *     ...
 *     skein_metrics_remove(metrics, pump);
 *
 * A scrape has two steps, so that it never stalls a shard. First each shard copies its values into
 * a metrics snapshot, a few series at a time (skein_metrics_gather). Then skein_snapshot_write
 * formats the snapshot. Series with the same name and labels are summed, across shards too.
 *
 * Names follow Prometheus: they match [a-zA-Z_:][a-zA-Z0-9_:]*, end with a base unit such as
 * seconds or bytes, and only counters add `_total`. A name has at most 128 bytes, and must not end
 * in `_bucket`, `_count`, `_sum` or `_created`, which the formats append themselves. Store an
 * integer in any convenient unit, and set `decimals` to shift the decimal point exactly; 9 prints
 * nanoseconds as seconds.
 */

enum skein_metric_kind { SKEIN_COUNTER, SKEIN_GAUGE, SKEIN_HISTOGRAM, SKEIN_SUMMARY };

/* How gauges with the same name and labels are combined. */
enum skein_metric_merge { SKEIN_MERGE_SUM, SKEIN_MERGE_MAX };

/*
 * A row, which names one field of an object. The row is borrowed while it is registered. Its
 * strings are borrowed permanently, so use literals.
 */
struct skein_metric {
    const char *name;
    const char *help;
    enum skein_metric_kind kind;
    /* The field is an integer of 1, 4 or 8 bytes (unsigned, except for an 8-byte gauge), or a
     * pointer to a histogram or summary, which may be NULL. */
    uint32_t field_offset;
    uint32_t field_bytes;
    uint8_t decimals; /* 0 to 18 */
    enum skein_metric_merge merge;
    /* For counters and gauges, replaces the field. Each scrape calls it, so it must be cheap and
     * must not suspend. */
    int64_t (*read)(const void *object);
};

/* Expands to the field_offset and field_bytes of a positional row initializer. */
#define SKEIN_FIELD(type, member) (uint32_t) offsetof(type, member), sizeof(((type *)0)->member)

/* ---- the registry ---- */

struct skein_metrics;

/*
 * A label of a series. Its name matches [a-zA-Z_][a-zA-Z0-9_]*, is not "le" or "quantile", and does
 * not start with two underscores. Its value may be any text: invalid UTF-8 is replaced, and it is
 * truncated to SKEIN_LABEL_BYTES_MAX.
 */
struct skein_label {
    const char *name;
    const char *value;
};
#define SKEIN_LABELS_MAX 8
#define SKEIN_LABEL_BYTES_MAX 128

struct skein_metrics_options {
    uint32_t series_max;        /* in the registry; 0 means 10000 */
    uint32_t family_series_max; /* with one name; 0 means 1000 */
    uint64_t reserved[4];
};

#define SKEIN_METRICS_OPTIONS_INIT SKEIN_ZEROED

/* skein_metrics_open - create a registry. @options may be NULL. */
struct skein_metrics *skein_metrics_open(const struct skein_metrics_options *options);

/* skein_metrics_close - free a registry and its registrations. @metrics may be NULL. */
void skein_metrics_close(struct skein_metrics *metrics);

/*
 * skein_metrics_add - register one series per row, all with the same labels. @object is borrowed
 * until skein_metrics_remove, and @labels are copied. One call takes at most 64 rows.
 * **Returns** 0; -SKEIN_EINVALID if a name is malformed, or is registered with another kind or
 * decimals (a counter also claims its name without _total); -SKEIN_EAGAIN at a limit of series, in
 * which case no row is added and skein_metrics_refused_total is incremented.
 */
int skein_metrics_add(struct skein_metrics *metrics, const void *object,
                      const struct skein_metric *rows, size_t row_count,
                      const struct skein_label *labels, size_t label_count) SKEIN_MUST_CHECK;

/*
 * skein_metrics_remove - remove all series of @object, if there are any. A counter that is shared
 * with other objects then decreases, which scrapers take for a restart, so give short-lived objects
 * their own labels.
 */
void skein_metrics_remove(struct skein_metrics *metrics, const void *object);

/* skein_metrics_series - get the number of registered series. */
uint32_t skein_metrics_series(const struct skein_metrics *metrics);

/* A set of counters for a label whose values are not known in advance. */
struct skein_counter_set;

/*
 * skein_counter_set_open - register a counter set. @row is a SKEIN_COUNTER whose field is ignored.
 * The first @values_max label values each get a series, and the rest share the value "other". So
 * do new values once the registry has reached a limit. Each shard's set has its own first values.
 * **Returns** 0, or an error of skein_metrics_add.
 */
int skein_counter_set_open(struct skein_counter_set **out_set, struct skein_metrics *metrics,
                           const struct skein_metric *row, const char *label_name,
                           uint32_t values_max) SKEIN_MUST_CHECK;

/*
 * skein_counter_set_at - get the counter for @value, in O(1). It allocates for a new value. The
 * pointer is valid until the set is closed.
 */
uint64_t *skein_counter_set_at(struct skein_counter_set *set, const char *value);

/* skein_counter_set_close - unregister and free a counter set. */
void skein_counter_set_close(struct skein_counter_set *set);

/* ---- histograms ---- */

/*
 * A log-linear histogram of integers, like HdrHistogram. Each power of two from @lowest to @highest
 * is divided into equal steps, giving @digits significant decimal digits. Its memory is fixed at
 * open: from 1 us to 60 s, 2 digits take 21 KiB and 3 digits take 168 KiB.
 */
struct skein_histogram;

struct skein_histogram_options {
    uint64_t lowest;  /* the finest resolution; at least 1 */
    uint64_t highest; /* at least 2 * lowest; larger values are clamped and counted */
    uint8_t digits;   /* 1 to 4 */
    uint64_t reserved[4];
};

#define SKEIN_HISTOGRAM_OPTIONS_INIT         \
    {                                        \
        1, 3600000000000ull, 2, SKEIN_ZEROED \
    }

/*
 * skein_histogram_open - create a histogram.
 * **Returns** 0; -SKEIN_EINVALID for a bad option; -SKEIN_ENOMEM.
 */
int skein_histogram_open(struct skein_histogram **out_histogram,
                         const struct skein_histogram_options *options) SKEIN_MUST_CHECK;

/* skein_histogram_close - free a histogram. */
void skein_histogram_close(struct skein_histogram *histogram);

/*
 * skein_histogram_record, skein_histogram_record_n - record @value once, or @count times, in O(1).
 */
void skein_histogram_record(struct skein_histogram *histogram, uint64_t value);
void skein_histogram_record_n(struct skein_histogram *histogram, uint64_t value, uint64_t count);

/* skein_histogram_reset - discard all recorded values. */
void skein_histogram_reset(struct skein_histogram *histogram);

/*
 * skein_histogram_merge - add the values of @from to @to. Different options cost precision, but
 * lose no values.
 */
void skein_histogram_merge(struct skein_histogram *to, const struct skein_histogram *from);

/*
 * skein_histogram_quantile - get the value at @quantile (0 to 1), rounded up to the histogram's
 * precision. It is 0 for an empty histogram.
 */
uint64_t skein_histogram_quantile(const struct skein_histogram *histogram, double quantile);

/*
 * skein_histogram_below - count the values below @limit. The count is exact for a power of two, and
 * otherwise covers the steps that end below @limit. Values above `highest` are never counted.
 */
uint64_t skein_histogram_below(const struct skein_histogram *histogram, uint64_t limit);

/* skein_histogram_count - get the number of recorded values. */
uint64_t skein_histogram_count(const struct skein_histogram *histogram);

/* skein_histogram_sum - get the sum of the values. It saturates instead of overflowing. */
uint64_t skein_histogram_sum(const struct skein_histogram *histogram);

/* skein_histogram_min - get the smallest value, or 0 for an empty histogram. */
uint64_t skein_histogram_min(const struct skein_histogram *histogram);

/* skein_histogram_max - get the largest value, as it was recorded. */
uint64_t skein_histogram_max(const struct skein_histogram *histogram);

/* skein_histogram_saturated - get the number of values that exceeded `highest`. */
uint64_t skein_histogram_saturated(const struct skein_histogram *histogram);

/* skein_histogram_bytes - get the histogram's size in memory. */
size_t skein_histogram_bytes(const struct skein_histogram *histogram);

/*
 * A summary has the quantiles of the last one to two windows, and the count and sum of all values.
 * It is exported with the quantiles 0.5, 0.9, 0.99 and 0.999.
 */
struct skein_summary;

/*
 * skein_summary_open - create a summary in which a value counts for at least @window_ns.
 * **Returns** the same as skein_histogram_open.
 */
int skein_summary_open(struct skein_summary **out_summary,
                       const struct skein_histogram_options *options,
                       uint64_t window_ns) SKEIN_MUST_CHECK;

/* skein_summary_close - free a summary. */
void skein_summary_close(struct skein_summary *summary);

/* skein_summary_record - record a value. @now_ns is monotonic time, and must never decrease. */
void skein_summary_record(struct skein_summary *summary, uint64_t value, uint64_t now_ns);

/*
 * skein_summary_quantile - get a quantile of the values that are recent at @now_ns, or 0 if none
 * is.
 */
uint64_t skein_summary_quantile(const struct skein_summary *summary, double quantile,
                                uint64_t now_ns);

/* skein_summary_count, skein_summary_sum - get the count or the sum of all values ever recorded. */
uint64_t skein_summary_count(const struct skein_summary *summary);
uint64_t skein_summary_sum(const struct skein_summary *summary);

/* ---- scraping ---- */

struct skein_snapshot;

/* skein_metrics_snapshot_open - create an empty metrics snapshot. */
struct skein_snapshot *skein_metrics_snapshot_open(void);

/* skein_snapshot_close - free a metrics snapshot. */
void skein_snapshot_close(struct skein_snapshot *snapshot);

/*
 * skein_metrics_snapshot - copy up to @series_max series into @snapshot. Call it on the registry's
 * shard; it does not suspend. Its cost is proportional to @series_max and the histograms' sizes.
 * @cursor: start at 0 and pass it to each call. A series that is added or removed between calls may
 * be missed, but none is copied twice.
 * @now_ns: the current time on the summaries' clock, so that expired values are left out.
 * **Returns** true if series remain.
 */
bool skein_metrics_snapshot(struct skein_metrics *metrics, struct skein_snapshot *snapshot,
                            uint64_t *cursor, uint32_t series_max,
                            uint64_t now_ns) SKEIN_MUST_CHECK;

/* skein_snapshot_merge - add the snapshot @from, such as another shard's, to @to. */
void skein_snapshot_merge(struct skein_snapshot *to, const struct skein_snapshot *from);

/*
 * skein_metrics_gather - add the metrics of every shard to @snapshot. Each shard copies its own, a
 * few series at a time. Suspends.
 * **Returns** 0, or an error of skein_call, with @snapshot unchanged.
 */
int skein_metrics_gather(struct skein_snapshot *snapshot, uint64_t deadline_ns) SKEIN_MUST_CHECK;

enum skein_metric_format {
    SKEIN_FORMAT_PROMETHEUS, /* text format 0.0.4 */
    SKEIN_FORMAT_OPENMETRICS,
    SKEIN_FORMAT_JSON,
    SKEIN_FORMAT_CSV,   /* name,kind,labels,field,value; RFC 4180 */
    SKEIN_FORMAT_INFLUX /* line protocol */
};
#define SKEIN_FORMAT_COUNT 5
/* skein_format_name - get a format's name, such as "prometheus". */
const char *skein_format_name(enum skein_metric_format format);

/* skein_format_find - look up a format by name. **Returns** the format, or -1. */
int skein_format_find(const char *name);

/* skein_format_content_type - get a format's HTTP Content-Type. */
const char *skein_format_content_type(enum skein_metric_format format);

/*
 * skein_snapshot_write - format a metrics snapshot as text, in pieces of a few KiB.
 * @put: receives each piece and may suspend. A negative result stops the writing.
 * @wall_ns: the timestamp, for the Influx format; 0 omits it.
 *
 * Histograms have one bucket for each power of two. In the Influx format, a metric is a measurement
 * and its labels are tags. A counter or gauge has the field "value". A histogram or summary has
 * count and sum, and unless it is empty also min, max, p50, p90, p99 and p999. An empty label is
 * omitted, and a final backslash gets a "_". InfluxDB refuses a label named "time", and a number
 * from 2^63 on in a field that has held integers.
 *
 * **Returns** 0, or the error of @put.
 */
int skein_snapshot_write(const struct skein_snapshot *snapshot, enum skein_metric_format format,
                         uint64_t wall_ns, int (*put)(void *owner, const char *text, size_t bytes),
                         void *owner) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
