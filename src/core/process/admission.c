/* SPDX-License-Identifier: Apache-2.0 */
#include "core/process/admission.h"

#include <stdbool.h>

#include "base/amount.h"
#include "base/assert.h"

#define RESERVE_DIVISOR 6u
#define RESERVE_BYTES_MAX (UINT64_C(512) << 20)

/*
 * How much memory each kind of use must leave free, in eighths of the reserve. A use with
 * may_be_throttled may exceed the cgroup's memory.high, which only slows the process down. That
 * flag is set for the uses that a process needs in order to restart and delete its data.
 */
static const struct {
    unsigned eighths;
    bool may_be_throttled;
} rules[MEMORY_USE_COUNT] = {
    /*
     * Splitting a partition must leave the most memory free. The partition's next log entry was
     * admitted before the split, so that check did not allow for the copy of the data that the
     * split makes.
     */
    [MEMORY_FOR_SPLIT] = {12, false},
    /*
     * A cache must leave more memory free than a large write, so that a full cache still accepts
     * such writes.
     */
    [MEMORY_FOR_CACHE] = {10, false},
    [MEMORY_FOR_LARGE_WRITE] = {8, false},
    /*
     * Snapshots and other background work must leave more memory free than a small write, so that
     * they are refused first.
     */
    [MEMORY_FOR_SNAPSHOT] = {4, false},
    [MEMORY_FOR_BUFFER] = {4, true},
    [MEMORY_FOR_SMALL_WRITE] = {2, false},
    /* Stacks are refused last, because deleting data needs fibers too. */
    [MEMORY_FOR_STACK] = {1, true},
};

uint64_t
admission_reserve_bytes(uint64_t limit_bytes)
{
    return amount_min(limit_bytes / RESERVE_DIVISOR, RESERVE_BYTES_MAX);
}

int64_t
admission_available(struct memory_figures figures, enum memory_use use)
{
    skein_assert(use < MEMORY_USE_COUNT && figures.reserve_bytes <= RESERVE_BYTES_MAX);
    skein_assert(figures.headroom_bytes <= INT64_MAX);
    uint64_t kept_bytes = figures.reserve_bytes * rules[use].eighths / 8;
    if (!rules[use].may_be_throttled)
        kept_bytes += figures.throttled_bytes;
    return (int64_t)figures.headroom_bytes - (int64_t)kept_bytes;
}

enum admission
admission_decide(int64_t available_bytes, uint64_t reclaimable_bytes, uint64_t bytes)
{
    if (available_bytes >= 0 && bytes <= (uint64_t)available_bytes)
        return ADMISSION_ADMIT;
    uint64_t missing_bytes = amount_min(bytes, INT64_MAX) - (uint64_t)available_bytes;
    return missing_bytes <= reclaimable_bytes ? ADMISSION_WAIT : ADMISSION_REFUSE;
}
