/* SPDX-License-Identifier: Apache-2.0 */
/* Fits malloc to the process's memory limit, and judges large buffers by its headroom. */
#include "node/memory.h"

#include <malloc.h>
#include <stdlib.h>
#include <sys/resource.h>

#include "base/amount.h"
#include "base/spare.h"
#include "base/surplus.h"
#include "core/process/limits.h"

#define MIB (UINT64_C(1) << 20)
/* As mem_prefer_huge_pages has it. */
#define HEAP_STEP_BYTES_MAX (16 * MIB)
#define ONE_HEAP_BYTES_MAX (1024 * MIB)

/* The headroom counts free blocks of the heap, of which none may be large enough. */
static bool
can_allocate(size_t bytes)
{
    void *volatile block = malloc(bytes); /* or the compiler would drop both calls */
    bool is_there = block != NULL;
    free(block);
    return is_there;
}

static bool
can_spare(size_t bytes, enum spare_use use)
{
    static const enum memory_use uses[] = {[SPARE_FOR_BUFFER] = MEMORY_FOR_BUFFER,
                                           [SPARE_FOR_STACKS] = MEMORY_FOR_STACK,
                                           [SPARE_FOR_COPY] = MEMORY_FOR_SPLIT};
    return admission_decide(headroom_available(uses[use]), 0, bytes) == ADMISSION_ADMIT &&
           (use != SPARE_FOR_BUFFER || can_allocate(bytes));
}

/* Blocks that are large for this process get mappings of their own, which leave no gaps. */
static void
fit_malloc(uint64_t process_bytes_max)
{
#ifdef __GLIBC__
    uint64_t step_bytes = process_bytes_max / 256 > 2 * MIB ? process_bytes_max / 256 : 2 * MIB;
    if (process_bytes_max == 0 || step_bytes >= HEAP_STEP_BYTES_MAX)
        return;
    (void)mallopt(M_MMAP_THRESHOLD, (int)step_bytes);
    (void)mallopt(M_TOP_PAD, (int)step_bytes);
    (void)mallopt(M_TRIM_THRESHOLD, 2 * (int)step_bytes);
#endif
}

struct headroom_limits
node_memory_read_limits(void)
{
    static uint64_t fitted_bytes;
    const struct headroom_limits limits = headroom_limits();
    if (limits.limit_bytes != fitted_bytes)
        fit_malloc(limits.limit_bytes);
    fitted_bytes = limits.limit_bytes;
    return limits;
}

/* A resource limit counts each thread's heap at the largest size that it ever had, and no other
 * thread can use that memory. */
void
node_memory_prepare(void)
{
    limits_keep_memory();
    surplus_forbid();
#ifdef __GLIBC__
    struct rlimit data, mapped;
    if (getrlimit(RLIMIT_DATA, &data) == 0 && getrlimit(RLIMIT_AS, &mapped) == 0 &&
        amount_min(data.rlim_cur, mapped.rlim_cur) <= ONE_HEAP_BYTES_MAX)
        (void)mallopt(M_ARENA_MAX, 1);
#endif
}

void
node_memory_judge_buffers(void)
{
    surplus_forbid();
    spare_set_judge(can_spare);
}
