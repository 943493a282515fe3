/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/state/log_clock.h"

#include "base/sometimes.h"
#include "base/units.h"

void
log_clock_see(struct log_clock *clock, uint64_t time_ms, uint64_t now_ns)
{
    if (time_ms <= clock->time_ms)
        return;
    clock->time_ms = clock->from_ms = time_ms;
    clock->at_ns = now_ns;
}

uint64_t
log_clock_stamp(struct log_clock *clock, uint64_t wall_ms, uint64_t now_ns)
{
    uint64_t passed_ns = now_ns > clock->at_ns ? now_ns - clock->at_ns : 0;
    uint64_t on_ms = clock->from_ms + (passed_ns - passed_ns / 64) / MS_NS;
    sometimes_if(wall_ms < clock->time_ms, "clock.behind_log_time");
    if (clock->time_ms == 0 || wall_ms >= on_ms)
        log_clock_see(clock, wall_ms, now_ns);
    else if (on_ms > clock->time_ms)
        clock->time_ms = on_ms;
    return clock->time_ms;
}
