/* SPDX-License-Identifier: Apache-2.0 */
#ifndef OBS_METRIC_H
#define OBS_METRIC_H

#include "skein/metrics.h"

/*
 * What the files of the metrics share.
 *
 *   metric_registry.c   rows and objects of a shard       metric_histogram.c   log-linear counts
 *   metric_labels.c     labels, checked and packed        metric_summary.c     two windows of them
 *   metric_snapshot.c   values, merged                    metric_set.c         counters by a label
 *   metric_text.c       Prometheus, OpenMetrics           metric_data.c        JSON, CSV, Influx
 */

/* Labels of one series: sorted by name, as name\0value\0name\0value\0. One allocation. */
struct metric_labels {
    uint32_t count;
    uint32_t bytes;
    char data[];
};

/* metric_labels_pack - **Returns** 0, -SKEIN_EINVALID. **Ownership**: mem_free. */
int metric_labels_pack(struct metric_labels **out_packed, const struct skein_label *labels,
                       size_t count) SKEIN_MUST_CHECK;
struct metric_labels *metric_labels_copy(const struct metric_labels *labels);
/* metric_labels_compare - as memcmp, total. */
int metric_labels_compare(const struct metric_labels *a, const struct metric_labels *b);
/* metric_labels_next - walk: @at begins as data; false behind the last. */
bool metric_labels_next(const struct metric_labels *labels, const char **at,
                        struct skein_label *out_label);
/* metric_name_ok - [a-zA-Z_:][a-zA-Z0-9_:]*, at most 128 bytes. */
bool metric_name_ok(const char *name);
bool metric_label_name_ok(const char *name);

/* metric_scatter - hash a number, with the finalizer of SplitMix64. */
static inline uint64_t
metric_scatter(uint64_t number)
{
    number = (number ^ number >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    number = (number ^ number >> 27) * UINT64_C(0x94d049bb133111eb);
    return number ^ number >> 31;
}

#define SNAPSHOT_LEVELS 10

struct snapshot_series {
    struct metric_labels *labels;
    uint64_t value;                    /* counter; a gauge's as int64_t */
    struct skein_histogram *histogram; /* histogram; a summary's window */
    uint64_t count, sum;               /* of a summary, all time */
    struct snapshot_series *next[];    /* one link for each level that the series is on */
};

struct snapshot_family {
    struct skein_metric row; /* one of those that have this name */
    /* A skip list (Pugh, 1990), ordered by labels. Level 0 links all series, and each further level
     * about a quarter of those on the level below. */
    struct snapshot_series *first[SNAPSHOT_LEVELS];
    size_t count;
};

struct skein_snapshot {
    uint64_t magic;                   /* base/usage.h */
    struct snapshot_family *families; /* ordered by name */
    size_t count, capacity;
};

/* The quantiles that a summary prints, and how; JSON, CSV and Influx give them for histograms too.
 */
struct metric_quantile {
    double quantile;
    const char *text;  /* "0.99" */
    const char *field; /* "p99" */
};
#define METRIC_QUANTILES 4
extern const struct metric_quantile metric_quantiles[METRIC_QUANTILES];

/* histogram_add_below - add skein_histogram_below of each of @count rising limits to @sums, in one
 * pass over the slots. */
void histogram_add_below(const struct skein_histogram *histogram, const uint64_t *limits,
                         size_t count, uint64_t *sums);
#define HISTOGRAM_BUCKETS_MAX 64
/* histogram_buckets - get the buckets that are exported: each power of two in the histogram's
 * range, and the number of values below it. **Returns** the number of buckets. */
size_t histogram_buckets(const struct skein_histogram *histogram,
                         uint64_t out_limits[HISTOGRAM_BUCKETS_MAX],
                         uint64_t out_counts[HISTOGRAM_BUCKETS_MAX]);
/* histogram_copy - an own copy of the same options and values. */
struct skein_histogram *histogram_copy(const struct skein_histogram *histogram);
/* summary_window - add the values that count at @now_ns to *@histogram, which is made when NULL. */
void summary_window(const struct skein_summary *summary, struct skein_histogram **histogram,
                    uint64_t now_ns);

/* snapshot_add - merge one value in. */
void snapshot_add(struct skein_snapshot *snapshot, const struct skein_metric *row,
                  const struct metric_labels *labels, const void *object, uint64_t now_ns);

/* snapshot_move - merge up to @series_max series of @from into @to, and free them. After that,
 * @from can only be moved further or closed. **Returns** true if series may remain. */
bool snapshot_move(struct skein_snapshot *to, struct skein_snapshot *from, uint32_t series_max);

/* Text under construction: handed to `put` whenever it is long enough. */
struct metric_text {
    char *data;
    size_t count, capacity;
    int (*put)(void *owner, const char *text, size_t bytes);
    void *owner;
    int rc; /* the first failure; nothing is put behind it */
};

void metric_put(struct metric_text *text, const char *plain);
void metric_put_bytes(struct metric_text *text, const char *data, size_t count);
void metric_put_u64(struct metric_text *text, uint64_t value);
/* metric_put_decimal - @value with the point @decimals places from its end, without zeros at the
 * end. @point: also a whole number gets one (1.0). */
void metric_put_decimal(struct metric_text *text, uint64_t value, bool negative, uint8_t decimals,
                        bool point);
/* metric_put_value - a counter's or gauge's. */
void metric_put_value(struct metric_text *text, const struct skein_metric *row, uint64_t value);
/* metric_put_escaped - each byte of @from in @specials gets a backslash; \n becomes \n in letters.
 */
void metric_put_escaped(struct metric_text *text, const char *from, const char *specials);
/* metric_put_labels - a="b",c="d" with Prometheus' escapes. */
void metric_put_labels(struct metric_text *text, const struct metric_labels *labels);
/* metric_flush - hand over what is there when there is much; with @all, whatever there is. */
void metric_flush(struct metric_text *text, bool all);

/* metric_reserve - raise the limits, so that @series_count series, of which @family_count have one
 * name, leave as much room as an empty registry has by default. */
void metric_reserve(struct skein_metrics *metrics, uint32_t series_count, uint32_t family_count);

void metric_write_prometheus(struct metric_text *text, const struct skein_snapshot *snapshot,
                             bool openmetrics);
void metric_write_json(struct metric_text *text, const struct skein_snapshot *snapshot);
void metric_write_csv(struct metric_text *text, const struct skein_snapshot *snapshot);
void metric_write_influx(struct metric_text *text, const struct skein_snapshot *snapshot,
                         uint64_t wall_ns);

#endif
