/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/pace.h"

#include "base/assert.h"

struct disk_pace
disk_pace_begin(uint64_t log_write_count, uint64_t now_ns)
{
    return (struct disk_pace){.log_write_count = log_write_count, .step_begun_ns = now_ns};
}

uint64_t
disk_pace_pause_ns(struct disk_pace *pace, uint64_t log_write_count, uint64_t now_ns)
{
    skein_assert(now_ns >= pace->step_begun_ns);
    if (log_write_count != pace->log_write_count)
        pace->log_busy_until_ns = now_ns + DISK_PACE_BUSY_NS;
    pace->log_write_count = log_write_count;
    if (now_ns >= pace->log_busy_until_ns)
        return 0;
    uint64_t pause_ns = DISK_PACE_FACTOR * (now_ns - pace->step_begun_ns);
    return pause_ns < DISK_PACE_PAUSE_NS_MAX ? pause_ns : DISK_PACE_PAUSE_NS_MAX;
}
