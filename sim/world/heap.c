/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/heap.h"

#include <stdint.h>
#include <sys/mman.h>

#include "sim/world/world.h"

void *
sim_heap_map(void)
{
    size_t twice = 2 * ARENA_REGION_BYTES;
    char *raw = mmap(NULL, twice, PROT_READ | PROT_WRITE,
                     MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (raw == MAP_FAILED)
        base_die(__FILE__, __LINE__, "no address space for a simulated host");
    char *aligned =
        (char *)(((uintptr_t)raw + ARENA_REGION_BYTES - 1) & ~(uintptr_t)(ARENA_REGION_BYTES - 1));
    if (aligned != raw)
        munmap(raw, (size_t)(aligned - raw));
    char *end = aligned + ARENA_REGION_BYTES;
    if (raw + twice != end)
        munmap(end, (size_t)(raw + twice - end));
    return aligned;
}

void
sim_heap_enter(void)
{
    static void *region;
    if (!region)
        region = sim_heap_map();
    struct mem_arena *outer = mem_arena_set_current(arena_init(region, SIM_ARENA_LIMIT_BYTES));
    skein_assert(!outer);
}

size_t
sim_heap_leave(void)
{
    struct mem_arena *arena = mem_arena_set_current(NULL);
    size_t used_bytes = arena_used_bytes(arena);
    arena_deinit(arena);
    return used_bytes;
}

extern void lsan_ignore(const void *p) __asm__("__lsan_ignore_object") __attribute__((weak));

__attribute__((no_sanitize("address"))) void
sim_heap_excuse(const void *begin, const void *end)
{
    uintptr_t at = ((uintptr_t)begin + sizeof at - 1) & ~(sizeof at - 1);
    for (; lsan_ignore && at + sizeof at <= (uintptr_t)end; at += sizeof at) {
        uint64_t word = *(const volatile uintptr_t *)at;
        /* Most words are zeros, small numbers or junk, and each call takes a lock. */
        if (word >> 20 != 0 && word >> 48 == 0)
            lsan_ignore((const void *)(uintptr_t)word);
    }
}
