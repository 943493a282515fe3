/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"
#include "obs/metric.h"
#include "skein/unstable/metrics.h"

#define METRICS_MAGIC OBJECT_MAGIC(OBJECT_metrics)
#define SERIES_MAX_DEFAULT 10000
#define FAMILY_SERIES_MAX_DEFAULT 1000
#define CAPACITY_MIN 16
#define ROWS_MAX 64
#define NAME_BYTES_MAX 128

struct series {
    uint64_t sequence;              /* ascending in the array: a cursor stays valid over removals */
    const struct skein_metric *row; /* NULL once the series is removed */
    const void *object;
    struct metric_labels *labels;
    size_t next; /* in the chain of its object's bucket: an index plus 1, or 0 at the end */
};

struct family {
    struct skein_metric row; /* as the first of its series has it */
    uint32_t series_count;
};

struct alias {
    const char *name, *alias;
};

struct skein_metrics {
    uint64_t magic;
    struct skein_metrics_options options;
    /* A removed series leaves a gap, until the array is full and is rebuilt. */
    struct series *series;
    size_t count, gap_count, capacity;
    size_t *buckets;         /* `capacity` chains, which find the series of an object */
    struct family *families; /* ordered by name */
    size_t family_count, family_capacity;
    struct alias *aliases;
    size_t alias_count, alias_capacity;
    uint64_t sequence_next;
    uint64_t refused;
};

static const struct skein_metric own_rows[] = {
    {"skein_metrics_series", "Series registered.", SKEIN_GAUGE,
     SKEIN_FIELD(struct skein_metrics, count)},
    {"skein_metrics_refused_total",
     "Registrations refused because of the series limit or an invalid name.", SKEIN_COUNTER,
     SKEIN_FIELD(struct skein_metrics, refused)},
};

static size_t
series_end(const struct skein_metrics *metrics)
{
    return metrics->count + metrics->gap_count;
}

/* The series move when the array is rebuilt, so they are chained by index. With base/hash/table.h,
 * adding and removing a series takes a quarter more instructions. */
static size_t *
bucket_of(const struct skein_metrics *metrics, const void *object)
{
    return &metrics->buckets[metric_scatter((uintptr_t)object) % metrics->capacity];
}

/* Stores @series after the others, and chains it. The array must have space for it. */
static void
series_append(struct skein_metrics *metrics, struct series series)
{
    size_t *bucket = bucket_of(metrics, series.object), at = series_end(metrics);
    skein_assert(at < metrics->capacity);
    series.next = *bucket;
    *bucket = at + 1;
    metrics->series[at] = series;
    metrics->count++;
}

/* Moves the series, in their order and without gaps, to a new array. */
static void
series_rebuild(struct skein_metrics *metrics, size_t capacity)
{
    struct series *old = metrics->series;
    size_t old_end = series_end(metrics);
    metrics->capacity = capacity;
    metrics->series = mem_alloc(metrics->capacity * sizeof(metrics->series[0]));
    mem_free(metrics->buckets);
    metrics->buckets = mem_zalloc(metrics->capacity * sizeof(metrics->buckets[0]));
    metrics->count = metrics->gap_count = 0;
    for (size_t i = 0; i < old_end; i++)
        if (old[i].row)
            series_append(metrics, old[i]);
    mem_free(old);
}

struct skein_metrics *
skein_metrics_open(const struct skein_metrics_options *options)
{
    OPTIONS_REQUIRE(metrics_options, options);
    struct skein_metrics *metrics = mem_zalloc(sizeof(*metrics));
    metrics->magic = METRICS_MAGIC;
    if (options)
        metrics->options = *options;
    if (!metrics->options.series_max)
        metrics->options.series_max = SERIES_MAX_DEFAULT;
    if (!metrics->options.family_series_max)
        metrics->options.family_series_max = FAMILY_SERIES_MAX_DEFAULT;
    series_rebuild(metrics, CAPACITY_MIN);
    int rc = skein_metrics_add(metrics, metrics, own_rows, BASE_COUNT_OF(own_rows), NULL, 0);
    skein_assert(rc == 0 || metrics->options.series_max < BASE_COUNT_OF(own_rows));
    return metrics;
}

void
metric_reserve(struct skein_metrics *metrics, uint32_t series_count, uint32_t family_count)
{
    struct skein_metrics_options *limits = &metrics->options;
    if (limits->series_max < SERIES_MAX_DEFAULT + series_count)
        limits->series_max = SERIES_MAX_DEFAULT + series_count;
    if (limits->family_series_max < FAMILY_SERIES_MAX_DEFAULT + family_count)
        limits->family_series_max = FAMILY_SERIES_MAX_DEFAULT + family_count;
}

void
skein_metrics_close(struct skein_metrics *metrics)
{
    OBJECT_CHECK_OR_NULL(metrics);
    if (!metrics)
        return;
    for (size_t i = 0; i < series_end(metrics); i++)
        mem_free(metrics->series[i].labels);
    mem_free(metrics->buckets);
    mem_free(metrics->series);
    mem_free(metrics->families);
    mem_free(metrics->aliases);
    metrics->magic = 0;
    mem_free(metrics);
}

/* Where a family of that name is, or would be. */
static size_t
family_place(const struct skein_metrics *metrics, const char *name)
{
    size_t low = 0, high = metrics->family_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (strcmp(metrics->families[middle].row.name, name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static bool
family_is(const struct skein_metrics *metrics, size_t at, const char *name)
{
    return at < metrics->family_count && strcmp(metrics->families[at].row.name, name) == 0;
}

static struct family *
family_find(const struct skein_metrics *metrics, const char *name)
{
    size_t at = family_place(metrics, name);
    return family_is(metrics, at, name) ? &metrics->families[at] : NULL;
}

static void
family_join(struct skein_metrics *metrics, const struct skein_metric *row)
{
    size_t at = family_place(metrics, row->name);
    if (!family_is(metrics, at, row->name)) {
        mem_grow(&metrics->families, &metrics->family_capacity, metrics->family_count,
                 sizeof(metrics->families[0]));
        memmove(metrics->families + at + 1, metrics->families + at,
                (metrics->family_count - at) * sizeof(metrics->families[0]));
        metrics->families[at] = (struct family){.row = *row};
        metrics->family_count++;
    }
    metrics->families[at].series_count++;
}

static void
family_leave(struct skein_metrics *metrics, const struct skein_metric *row)
{
    struct family *family = family_find(metrics, row->name);
    skein_assert(family != NULL);
    if (--family->series_count > 0)
        return;
    size_t at = (size_t)(family - metrics->families);
    memmove(family, family + 1, (metrics->family_count - at - 1) * sizeof(*family));
    metrics->family_count--;
}

static bool
ends_with(const char *text, const char *end)
{
    size_t text_bytes = strlen(text), end_bytes = strlen(end);
    return text_bytes >= end_bytes && strcmp(text + text_bytes - end_bytes, end) == 0;
}

static bool
field_ok(const struct skein_metric *row)
{
    bool plain = row->kind == SKEIN_COUNTER || row->kind == SKEIN_GAUGE;
    if (!plain)
        return !row->read && row->field_bytes == sizeof(void *);
    return row->read || row->field_bytes == 1 || row->field_bytes == 4 || row->field_bytes == 8;
}

/* The reserved endings are those of the samples of histograms, summaries and counters. */
static bool
row_ok(const struct skein_metric *row)
{
    static const char *const reserved[] = {"_bucket", "_count", "_sum", "_created"};
    if (!row->name || !row->help || !metric_name_ok(row->name) || row->decimals > 18)
        return false;
    for (size_t i = 0; i < BASE_COUNT_OF(reserved); i++)
        if (ends_with(row->name, reserved[i]))
            return false;
    bool counter = row->kind == SKEIN_COUNTER;
    return ends_with(row->name, "_total") == counter && strcmp(row->name, "_total") != 0 &&
           field_ok(row);
}

/* OpenMetrics calls a counter's family by its name without _total: nothing else may have that,
 * neither a family nor one of the @before rows that are added with it. */
static bool
clashes(const struct skein_metrics *metrics, const struct skein_metric *row,
        const struct skein_metric *before, size_t before_count)
{
    static const char suffix[] = "_total";
    char other[NAME_BYTES_MAX + sizeof(suffix)];
    size_t bytes = strlen(row->name);
    skein_assert(bytes <= NAME_BYTES_MAX);
    memcpy(other, row->name, bytes);
    if (row->kind == SKEIN_COUNTER)
        other[bytes - (sizeof(suffix) - 1)] = '\0';
    else
        memcpy(other + bytes, suffix, sizeof(suffix));
    for (size_t i = 0; i < before_count; i++)
        if (strcmp(before[i].name, other) == 0)
            return true;
    return family_find(metrics, other) != NULL;
}

static int
check(const struct skein_metrics *metrics, const struct skein_metric *rows, size_t row_count)
{
    if (metrics->count + row_count > metrics->options.series_max)
        return -SKEIN_EAGAIN;
    for (size_t i = 0; i < row_count; i++) {
        const struct family *family = family_find(metrics, rows[i].name);
        /* The row that its family began with was looked at then. */
        bool same = family && memcmp(&family->row, &rows[i], sizeof(rows[i])) == 0;
        if (!same && (!row_ok(&rows[i]) || clashes(metrics, &rows[i], rows, i)))
            return -SKEIN_EINVALID;
        if (!family)
            continue;
        if (family->row.kind != rows[i].kind || family->row.decimals != rows[i].decimals ||
            family->row.merge != rows[i].merge)
            return -SKEIN_EINVALID;
        if (family->series_count >= metrics->options.family_series_max)
            return -SKEIN_EAGAIN;
    }
    return 0;
}

int
skein_metrics_add(struct skein_metrics *metrics, const void *object,
                  const struct skein_metric *rows, size_t row_count,
                  const struct skein_label *labels, size_t label_count)
{
    OBJECT_CHECK(metrics);
    struct metric_labels *packed = NULL;
    USAGE_REQUIRE(row_count <= ROWS_MAX, "there are too many rows; add them in several calls");
    int rc = check(metrics, rows, row_count);
    if (rc == 0)
        rc = metric_labels_pack(&packed, labels, label_count);
    if (rc < 0) {
        metrics->refused++;
        return rc;
    }
    for (size_t i = 0; i < row_count; i++) {
        /* A quarter of the array stays free for gaps, so that rebuilding is rare. */
        if (metrics->count >= metrics->capacity / 4 * 3)
            series_rebuild(metrics, 2 * metrics->capacity);
        else if (series_end(metrics) == metrics->capacity)
            series_rebuild(metrics, metrics->capacity);
        series_append(metrics, (struct series){.sequence = ++metrics->sequence_next,
                                               .row = &rows[i],
                                               .object = object,
                                               .labels = metric_labels_copy(packed)});
        family_join(metrics, &rows[i]);
    }
    mem_free(packed);
    return 0;
}

void
skein_metrics_remove(struct skein_metrics *metrics, const void *object)
{
    OBJECT_CHECK(metrics);
    for (size_t *link = bucket_of(metrics, object); *link != 0;) {
        struct series *series = &metrics->series[*link - 1];
        if (series->object != object) {
            link = &series->next;
            continue;
        }
        *link = series->next;
        family_leave(metrics, series->row);
        mem_free(series->labels);
        *series = (struct series){.sequence = series->sequence};
        metrics->count--;
        metrics->gap_count++;
    }
}

int
skein_metrics_alias(struct skein_metrics *metrics, const char *name, const char *alias)
{
    OBJECT_CHECK(metrics);
    if (!metric_name_ok(alias) || ends_with(name, "_total") != ends_with(alias, "_total"))
        return -SKEIN_EINVALID;
    if (strcmp(name, alias) == 0)
        return 0; /* a second export under the same name would double the values */
    for (size_t i = 0; i < metrics->alias_count; i++)
        if (strcmp(metrics->aliases[i].name, name) == 0 &&
            strcmp(metrics->aliases[i].alias, alias) == 0)
            return 0;
    mem_grow(&metrics->aliases, &metrics->alias_capacity, metrics->alias_count,
             sizeof(metrics->aliases[0]));
    metrics->aliases[metrics->alias_count++] = (struct alias){name, alias};
    return 0;
}

uint32_t
skein_metrics_series(const struct skein_metrics *metrics)
{
    OBJECT_CHECK(metrics);
    return (uint32_t)metrics->count;
}

/* The first series behind @sequence. */
static size_t
series_behind(const struct skein_metrics *metrics, uint64_t sequence)
{
    size_t low = 0, high = series_end(metrics);
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (metrics->series[middle].sequence <= sequence)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

bool
skein_metrics_snapshot(struct skein_metrics *metrics, struct skein_snapshot *snapshot,
                       uint64_t *cursor, uint32_t series_max, uint64_t now_ns)
{
    OBJECT_CHECK(metrics);
    OBJECT_CHECK(snapshot);
    USAGE_REQUIRE(series_max > 0, "`series_max` is 0; pass at least 1");
    size_t at = series_behind(metrics, *cursor);
    for (uint32_t i = 0; i < series_max && at < series_end(metrics); i++, at++) {
        const struct series *series = &metrics->series[at];
        *cursor = series->sequence;
        if (!series->row)
            continue;
        snapshot_add(snapshot, series->row, series->labels, series->object, now_ns);
        for (size_t k = 0; k < metrics->alias_count; k++) {
            struct skein_metric row = *series->row;
            if (strcmp(row.name, metrics->aliases[k].name) != 0)
                continue;
            row.name = metrics->aliases[k].alias;
            snapshot_add(snapshot, &row, series->labels, series->object, now_ns);
        }
    }
    return at < series_end(metrics);
}
