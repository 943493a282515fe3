/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_STACK_H
#define CORE_STACK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "base/page.h"
#include "core/stack/context.h"
#include "skein/shard.h"

/*
 * A fiber's stack and its bookkeeping share one piece of memory:
 *
 *   low                                                                      high
 *   | guard | ....... usable, grows down <---- | room for the fiber | struct core_stack | colour |
 *
 * The fiber's struct (in `room`), the core_stack and the first frames share the topmost page, so a
 * parked fiber with small frames costs one page and its part of a page table. The colour is
 * padding, a multiple of 128 bytes that differs between neighbouring stacks. It spreads the structs
 * over the processor's cache sets, for which the hot lines of all fibers would otherwise compete.
 *
 * Stacks are cut from slabs, one mapping for a few dozen of them. A stack is
 *
 *      cold --acquire--> used --release--> hot (the pool's free list, pages kept)
 *        ^                                  |
 *        +--- beyond the hot limit: its pages go back to the kernel; a slab that is all cold is
 *             unmapped
 *
 * No stack is in an arena, so a pool never points into a simulated node that has ended. The guard
 * is installed with MADV_GUARD_INSTALL where the kernel has it, so that a million stacks need only
 * a few mappings. Otherwise it uses mprotect, which splits the mapping, and stack_budget.h then
 * limits the number of stacks.
 */

/*
 * -fstack-clash-protection probes only frames that are larger than the guard which the compiler
 * assumes. That is 4 KiB on x86-64 and 64 KiB on aarch64, also in the distribution's libraries.
 */
#ifdef __aarch64__
#define STACK_GUARD_BYTES page_round_up(65536)
#else
#define STACK_GUARD_BYTES page_round_up(16384)
#endif
/* Bytes above the usable stack, for the fiber's own record. */
#ifdef CONTEXT_UCONTEXT
#define STACK_ROOM_BYTES ((size_t)2048)
#else
#define STACK_ROOM_BYTES ((size_t)640)
#endif

struct skein_metrics;
struct stack_slab;

struct core_stack {
    struct skein_list link; /* in the pool's free list */
    struct stack_slab *slab;
    char *low; /* first usable byte */
    size_t usable_bytes;
    void *room; /* STACK_ROOM_BYTES, aligned to 64 */
};

/* stack_acquire - return a stack, or NULL if memory or guards have run out. */
struct core_stack *stack_acquire(struct skein_stack_pool *pool, enum skein_stack_class stack_class);
/*
 * stack_release - return a stack, on which nothing may be running, to its pool. If the pool
 * measures stacks, it records the fiber's @name with a new high watermark.
 */
void stack_release(struct core_stack *stack, const char *name);
/* stack_guards - whether @address lies in the guard below the stack. */
bool stack_guards(const struct core_stack *stack, const void *address);
/*
 * stack_used_bytes - return the deepest use of the stack since it was last zeroed, by finding its
 * lowest non-zero word. It costs a system call and a scan. Returns 0 under valgrind, which forbids
 * reading that memory.
 */
size_t stack_used_bytes(const struct core_stack *stack);
/*
 * stack_trim - drop the pages below the caller's frames, unless the pool measures stack use. The
 * caller must run on @stack.
 */
void stack_trim(struct core_stack *stack);
/*
 * stack_trim_free - drop the pages of up to @count free stacks that have the same pool and class as
 * @like. A few free stacks always keep their pages.
 */
void stack_trim_free(const struct core_stack *like, size_t count);
/* stack_pool_sweep - release some of the pool's surplus (base/surplus.h). **Returns** whether any
 * is left. */
bool stack_pool_sweep(struct skein_stack_pool *pool);
/*
 * stack_metrics_add - register the pool's metrics, with a series for each stack class. Returns the
 * same as skein_metrics_add.
 */
int stack_metrics_add(struct skein_stack_pool *pool,
                      struct skein_metrics *metrics) SKEIN_MUST_CHECK;

#endif
