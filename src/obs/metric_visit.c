/* SPDX-License-Identifier: Apache-2.0 */
/* Iterates over the series of a metrics snapshot, for exporters. */
#include "base/callback.h"
#include "base/usage.h"
#include "obs/metric.h"
#include "skein/telemetry.h"

int
skein_snapshot_visit(const struct skein_snapshot *snapshot,
                     int (*visit)(void *owner, const struct skein_series *series), void *owner)
{
    OBJECT_CHECK(snapshot);
    for (size_t f = 0; f < snapshot->count; f++) {
        const struct snapshot_family *family = &snapshot->families[f];
        for (const struct snapshot_series *kept = family->first[0]; kept; kept = kept->next[0]) {
            struct skein_series series = {.metric = &family->row,
                                          .value = kept->value,
                                          .histogram = kept->histogram,
                                          .count = kept->count,
                                          .sum = kept->sum};
            struct skein_label label;
            for (const char *at = kept->labels->data;
                 metric_labels_next(kept->labels, &at, &label);)
                series.labels[series.label_count++] = label;
            if (family->row.kind == SKEIN_HISTOGRAM) {
                series.count = skein_histogram_count(kept->histogram);
                series.sum = skein_histogram_sum(kept->histogram);
            }
            int rc = CALLBACK(visit(owner, &series));
            if (rc < 0)
                return rc;
        }
    }
    return 0;
}
