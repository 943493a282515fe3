/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/sync_meter.h"

/* A healthy hard disk takes 10 to 30 ms. */
#define SLOW_US 50000u
#define PERSISTENT_NS UINT64_C(5000000000)
#define OLD_NS UINT64_C(30000000000)
#define FASTER_FACTOR 5u
/* A larger write counts by its rate, because nodes batch the same entries differently. */
#define SAMPLE_BYTES (UINT64_C(1) << 20)

void
sync_meter_record(struct sync_meter *meter, uint64_t bytes, uint64_t took_ns, uint64_t now_ns)
{
    if (now_ns - took_ns > meter->last_ns + OLD_NS)
        *meter = (struct sync_meter){0};
    uint32_t *sample_us = &meter->samples_us[meter->count++ % SYNC_METER_SAMPLES];
    uint64_t us = took_ns / 1000 / (1 + bytes / SAMPLE_BYTES) + 1;
    meter->slow_count -= *sample_us >= SLOW_US;
    *sample_us = us < UINT32_MAX ? (uint32_t)us : UINT32_MAX;
    meter->slow_count += *sample_us >= SLOW_US;
    meter->last_ns = now_ns;
    if (meter->slow_count <= SYNC_METER_SAMPLES / 2)
        meter->slow_since_ns = 0;
    else if (meter->slow_since_ns == 0)
        meter->slow_since_ns = now_ns;
}

struct sync_speed
sync_meter_read(const struct sync_meter *meter, uint64_t now_ns)
{
    uint32_t sorted[SYNC_METER_SAMPLES];
    if (meter->count < SYNC_METER_SAMPLES || now_ns > meter->last_ns + OLD_NS)
        return (struct sync_speed){0};
    for (uint32_t i = 0; i < SYNC_METER_SAMPLES; i++) {
        uint32_t at = i;
        for (; at > 0 && sorted[at - 1] > meter->samples_us[i]; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = meter->samples_us[i];
    }
    return (struct sync_speed){.median_us = sorted[SYNC_METER_SAMPLES / 2],
                               .is_slow = meter->slow_since_ns &&
                                          meter->last_ns >= meter->slow_since_ns + PERSISTENT_NS};
}

struct sync_speed
sync_speed_slower(struct sync_speed a, struct sync_speed b)
{
    if (a.is_slow != b.is_slow)
        return a.is_slow ? a : b;
    return a.median_us > b.median_us ? a : b;
}

bool
sync_is_much_faster(uint64_t median_us, uint64_t other_us)
{
    return median_us > 0 && median_us <= other_us / FASTER_FACTOR;
}
