/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "testkit/load/load.h"

struct skein_histogram *
load_histogram_open(void)
{
    const struct skein_histogram_options options = {
        .lowest = 1, .highest = UINT64_C(1) << 50, .digits = 2};
    struct skein_histogram *histogram;
    if (skein_histogram_open(&histogram, &options) < 0)
        mem_exhausted("out of memory for a load's latencies");
    return histogram;
}

void
load_histogram_summarize(const struct skein_histogram *histogram, struct skein_load_stats *stats)
{
    if (skein_histogram_count(histogram) == 0)
        return;
    stats->mean_ns = skein_histogram_sum(histogram) / skein_histogram_count(histogram);
    stats->p50_ns = skein_histogram_quantile(histogram, 0.5);
    stats->p90_ns = skein_histogram_quantile(histogram, 0.9);
    stats->p99_ns = skein_histogram_quantile(histogram, 0.99);
    stats->p999_ns = skein_histogram_quantile(histogram, 0.999);
    stats->max_ns = skein_histogram_max(histogram);
}

uint64_t
skein_load_percentile_ns(const struct skein_load_result *result, double percent)
{
    return skein_histogram_quantile(result->histogram->latencies, percent / 100);
}
