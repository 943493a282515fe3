/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LATENCY_H
#define KV_LATENCY_H

#include <stdint.h>

/* LATENCY (local/local_latency.c): for each second in which a command reached the threshold, the
 * longest that one took. There is one event, "command", which is measured as for SLOWLOG. */

#define KV_LATENCY_SAMPLES_MAX 160u /* as in Redis */

/* Zeroed memory has no samples. */
struct kv_latency {
    struct kv_latency_sample {
        uint64_t unix_s, took_ms;
    } samples[KV_LATENCY_SAMPLES_MAX]; /* oldest first */
    uint32_t count;
    uint64_t longest_ms; /* also of samples that have been dropped */
};

void kv_latency_add(struct kv_latency *latency, struct kv_latency_sample sample);
/* kv_latency_move - merge the samples of @from into @to, and empty @from. */
void kv_latency_move(struct kv_latency *to, struct kv_latency *from);

#endif
