/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/admin/footprint.h"

#include <time.h>

#include "base/amount.h"
#include "base/mem_trim.h"
#include "base/units.h"

#define MIB (UINT64_C(1) << 20)
/* The process counts as idle only after this long. A process that is busy, or between two bursts,
 * would soon touch the released pages again. */
#define IDLE_AFTER_NS (5 * SECOND_NS)
#define TRIM_IDLE_NS (4 * SECOND_NS)
#define TRIM_BUSY_NS (60 * SECOND_NS)
#define QUIET_CPU_DIVISOR 10u
#define TRIM_TIME_DIVISOR 500u
/* The largest heaps that are trimmed. Trimming holds malloc's lock, so clients would notice it on a
 * larger heap, and on a much larger heap it could outlast an election timeout. */
#define TRIM_BUSY_BYTES_MAX (512 * MIB)
#define TRIM_IDLE_BYTES_MAX (2048 * MIB)

/* The memory that the log, the clients and the program may use on top of twice the data. */
#define OVERHEAD_BYTES (256 * MIB)
/*
 * Memory use is not checked if the tables are smaller than this, because the node's state is then
 * probably on disk or in a service's own structures.
 */
#define JUDGED_BYTES_MIN (32 * MIB)
#define HIGH_FOR_NS (300 * SECOND_NS)

static uint64_t
clock_ns(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
}

static void
update_idle(struct footprint *footprint, uint64_t now_ns)
{
    uint64_t cpu_ns = clock_ns(CLOCK_PROCESS_CPUTIME_ID);
    if (footprint->looked_ns == 0)
        footprint->trimmed_ns = footprint->busy_ns = now_ns;
    if (cpu_ns - footprint->looked_cpu_ns >= (now_ns - footprint->looked_ns) / QUIET_CPU_DIVISOR)
        footprint->busy_ns = now_ns;
    footprint->looked_ns = now_ns;
    footprint->looked_cpu_ns = cpu_ns;
    bool was_idle = footprint->is_idle;
    footprint->is_idle = now_ns - footprint->busy_ns >= IDLE_AFTER_NS;
    /* Turn huge pages off while the process is idle, and on again afterwards. The call is repeated
     * while idle, because a growing heap turns them back on. */
    if (was_idle || footprint->is_idle)
        mem_set_idle(footprint->is_idle);
}

void
footprint_trim(struct footprint *footprint, const struct admin_resources *resources)
{
    uint64_t now_ns = clock_ns(CLOCK_MONOTONIC);
    update_idle(footprint, now_ns);
    uint64_t pause_ns = amount_max(footprint->is_idle ? TRIM_IDLE_NS : TRIM_BUSY_NS,
                                   TRIM_TIME_DIVISOR * footprint->trim_took_ns);
    uint64_t bytes_max = footprint->is_idle ? TRIM_IDLE_BYTES_MAX : TRIM_BUSY_BYTES_MAX;
    if (now_ns - footprint->trimmed_ns < pause_ns ||
        resources->anonymous_bytes > resources->table_bytes + resources->gap_bytes + bytes_max)
        return;
    uint64_t begun_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID);
    mem_trim();
    footprint->trimmed_ns = now_ns;
    footprint->trim_took_ns = clock_ns(CLOCK_THREAD_CPUTIME_ID) - begun_ns;
}

bool
footprint_stays_high(struct footprint *footprint, const struct admin_resources *resources,
                     uint64_t now_ns)
{
    if (resources->table_bytes + resources->gap_bytes < JUDGED_BYTES_MIN ||
        resources->anonymous_bytes <= 2 * resources->table_bytes + OVERHEAD_BYTES) {
        footprint->high_since_ns = 0;
        return false;
    }
    if (footprint->high_since_ns == 0)
        footprint->high_since_ns = now_ns;
    return now_ns - footprint->high_since_ns >= HIGH_FOR_NS;
}
