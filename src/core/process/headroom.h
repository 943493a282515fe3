/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PROCESS_HEADROOM_H
#define CORE_PROCESS_HEADROOM_H

#include <stdbool.h>
#include <stdint.h>

#include "core/process/admission.h"

/*
 * Measures how much more memory this process can take. These functions run on any thread and do not
 * suspend. Once a second, one of the calls reads the limits again from the kernel's files.
 */

/*
 * The memory limit that is assumed if none is known. It is finite, so that the measured headroom
 * still falls as the process grows.
 */
#define HEADROOM_UNLIMITED (UINT64_C(1) << 62)

struct headroom_limits {
    uint64_t hard_bytes;  /* the lowest of memory.max and the resource limits; 0: none */
    uint64_t limit_bytes; /* the lower of hard_bytes and memory.high; 0: none */
    /* The lower of limit_bytes and the machine's memory, or 0 where the memory in use cannot be
     * measured.
     */
    uint64_t bound_bytes;
    uint64_t throttled_bytes; /* the headroom above memory.high, when last measured */
};

struct headroom_limits headroom_limits(void);
/* headroom_measure - return the bytes left below the hard limit. It takes a few microseconds. */
uint64_t headroom_measure(void);
/*
 * headroom_available - measure the headroom now, and return the bytes that @use may allocate. A
 * negative result is the shortfall.
 */
int64_t headroom_available(enum memory_use use);

/*
 * headroom_tool_bytes - return how much data an offline tool should hold in memory. It is only an
 * eighth of the usable memory (bound_bytes), because the tool's tables may take twice the size of
 * their data, and a node may run on the same machine.
 */
static inline uint64_t
headroom_tool_bytes(void)
{
    uint64_t bound_bytes = headroom_limits().bound_bytes;
    return (bound_bytes ? bound_bytes : HEADROOM_UNLIMITED) / 8;
}

/* headroom_counts_untouched - whether a limit also counts the pages that are mapped and have never
 * been used, as those of ulimit do. */
bool headroom_counts_untouched(void);

#endif
