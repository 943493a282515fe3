/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PROCESS_HEADROOM_H
#define CORE_PROCESS_HEADROOM_H

#include <stdint.h>

/* How much more memory this process can take. These run on any thread and do not suspend, but the
 * first call reads some small files. */

/* A process without any known bound counts as having this one, so that its growth still shows. */
#define HEADROOM_UNLIMITED (UINT64_C(1) << 62)

/* headroom_bound_bytes - the process's memory limit, or the machine's memory if that is lower; 0
 * where the memory in use cannot be measured. */
uint64_t headroom_bound_bytes(void);
/* headroom_measure - what is left of that. It takes some microseconds. */
uint64_t headroom_measure(void);

/* headroom_reserve_bytes - the part of a bound that is kept for what cannot be refused. */
static inline uint64_t
headroom_reserve_bytes(uint64_t bound_bytes)
{
    const uint64_t bytes_max = UINT64_C(512) << 20;
    return bound_bytes / 6 < bytes_max ? bound_bytes / 6 : bytes_max;
}

/* headroom_tool_bytes - how much data an offline tool holds in memory. Its tables may take twice
 * that, and a node may run beside it. */
static inline uint64_t
headroom_tool_bytes(void)
{
    return (headroom_bound_bytes() ? headroom_bound_bytes() : HEADROOM_UNLIMITED) / 8;
}

#endif
