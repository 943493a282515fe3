/* SPDX-License-Identifier: Apache-2.0 */
#include <math.h>

#include "base/assert.h"
#include "testkit/load/load.h"

#define SUB_COUNT (1u << HISTOGRAM_SUB_BITS)

static size_t
bucket_of(uint64_t ns)
{
    uint64_t limit = (UINT64_C(1) << HISTOGRAM_VALUE_BITS) - 1;
    ns = ns < limit ? ns : limit;
    unsigned shift = 63 - HISTOGRAM_SUB_BITS - (unsigned)__builtin_clzll(ns | SUB_COUNT);
    return (size_t)shift * SUB_COUNT + (ns >> shift);
}

static uint64_t
highest_in(size_t bucket)
{
    size_t shift = bucket < SUB_COUNT ? 0 : bucket / SUB_COUNT - 1;
    return ((uint64_t)(bucket - shift * SUB_COUNT + 1) << shift) - 1;
}

void
load_histogram_add(struct skein_load_histogram *histogram, uint64_t ns, uint64_t count)
{
    histogram->buckets[bucket_of(ns)] += count;
    histogram->count += count;
    histogram->sum_ns += (double)ns * (double)count;
    if (ns > histogram->max_ns)
        histogram->max_ns = ns;
}

void
load_histogram_merge(struct skein_load_histogram *to, const struct skein_load_histogram *from)
{
    for (size_t i = 0; i < BASE_COUNT_OF(to->buckets); i++)
        to->buckets[i] += from->buckets[i];
    to->count += from->count;
    to->sum_ns += from->sum_ns;
    if (from->max_ns > to->max_ns)
        to->max_ns = from->max_ns;
}

uint64_t
load_histogram_percentile(const struct skein_load_histogram *histogram, double percent)
{
    double rank = fmax(1, (double)histogram->count * percent / 100);
    uint64_t seen = 0;
    for (size_t i = 0; i < BASE_COUNT_OF(histogram->buckets); i++) {
        seen += histogram->buckets[i];
        if ((double)seen >= rank && highest_in(i) < histogram->max_ns)
            return highest_in(i);
    }
    return histogram->max_ns;
}

void
load_histogram_summarize(const struct skein_load_histogram *histogram,
                         struct skein_load_stats *stats)
{
    if (histogram->count == 0)
        return;
    stats->mean_ns = (uint64_t)(histogram->sum_ns / (double)histogram->count);
    stats->p50_ns = load_histogram_percentile(histogram, 50);
    stats->p90_ns = load_histogram_percentile(histogram, 90);
    stats->p99_ns = load_histogram_percentile(histogram, 99);
    stats->p999_ns = load_histogram_percentile(histogram, 99.9);
    stats->max_ns = histogram->max_ns;
}

uint64_t
skein_load_percentile_ns(const struct skein_load_result *result, double percent)
{
    return load_histogram_percentile(result->histogram, percent);
}
