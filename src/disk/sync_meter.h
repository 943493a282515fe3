/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_SYNC_METER_H
#define DISK_SYNC_METER_H

#include <stdbool.h>
#include <stdint.h>

/* How long a log's syncs usually take, and whether they are persistently slow. It is pure, and
 * zeroed memory is a meter. */

#define SYNC_METER_SAMPLES 7u

struct sync_meter {
    uint32_t samples_us[SYNC_METER_SAMPLES];
    uint64_t count, last_ns;
    uint32_t slow_count;    /* among the samples */
    uint64_t slow_since_ns; /* since when most of them have been slow; 0 if they are not */
};

struct sync_speed {
    uint32_t median_us; /* of the last syncs; 0 if they are too few or too old */
    bool is_slow;       /* it has been at least 50 ms for 5 s */
};

void sync_meter_record(struct sync_meter *meter, uint64_t bytes, uint64_t took_ns, uint64_t now_ns);
struct sync_speed sync_meter_read(const struct sync_meter *meter, uint64_t now_ns);
struct sync_speed sync_speed_slower(struct sync_speed a, struct sync_speed b);
/* sync_is_much_faster - whether a known median is at most a fifth of another. */
bool sync_is_much_faster(uint64_t median_us, uint64_t other_us);

#endif
