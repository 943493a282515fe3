/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PROCESS_ADMISSION_H
#define CORE_PROCESS_ADMISSION_H

#include <stdint.h>

/*
 * Admission control: decides whether work may allocate memory (docs/design/storage.md). These
 * functions are pure.
 *
 *   0 |---------- in use ----------|-- available --|-- the use's part of the reserve --| limit
 *                                  |--------------------- headroom --------------------|
 *
 * Memory is *available* if it can be allocated now, and *reclaimable* if the node will free it by
 * itself: by eviction, by compaction, or at the end of a snapshot. Applying a log entry is never
 * subject to admission.
 */

/* The uses of memory, in the order in which they are refused as memory runs out. */
enum memory_use {
    MEMORY_FOR_SPLIT,       /* the copy of a partition */
    MEMORY_FOR_CACHE,       /* keys that may be evicted */
    MEMORY_FOR_LARGE_WRITE, /* a large write, or the working memory of a command */
    MEMORY_FOR_SNAPSHOT,    /* a snapshot, or other background work */
    MEMORY_FOR_BUFFER,      /* requests, replies and messages in transit */
    MEMORY_FOR_SMALL_WRITE,
    MEMORY_FOR_STACK,
    MEMORY_USE_COUNT
};

struct memory_figures {
    uint64_t headroom_bytes; /* what is left until the kernel refuses memory or kills the process */
    uint64_t throttled_bytes; /* the part of the headroom that lies above memory.high */
    uint64_t reserve_bytes;
};

/* The possible decisions, ordered from the best to the worst. */
enum admission { ADMISSION_ADMIT, ADMISSION_WAIT, ADMISSION_REFUSE };

/*
 * admission_reserve_bytes - return the part of a limit that is reserved for allocations that cannot
 * be refused.
 */
uint64_t admission_reserve_bytes(uint64_t limit_bytes);
/*
 * admission_available - return the bytes that @use may allocate. A negative result is the
 * shortfall.
 */
int64_t admission_available(struct memory_figures figures, enum memory_use use);
/*
 * admission_decide - decide whether work that needs @bytes is admitted, waits or is refused. For
 * work that cannot wait, pass 0 as @reclaimable_bytes.
 */
enum admission admission_decide(int64_t available_bytes, uint64_t reclaimable_bytes,
                                uint64_t bytes);

/* admission_amount - return @available_bytes, or 0 if it is negative. */
static inline uint64_t
admission_amount(int64_t available_bytes)
{
    return available_bytes > 0 ? (uint64_t)available_bytes : 0;
}

#endif
