/* SPDX-License-Identifier: Apache-2.0 */
#include "core/stack/stack.h"

#include <string.h>
#include <sys/mman.h>

#include "base/amount.h"
#include "base/mem.h"
#include "base/options.h"
#include "base/surplus.h"
#include "base/usage.h"
#include "core/stack/context.h"
#include "core/stack/stack_slab.h"

#ifdef SKEIN_VALGRIND
#include <valgrind/valgrind.h>
#endif

#define STACK_POOL_MAGIC OBJECT_MAGIC(OBJECT_stack_pool)
#define FREE_COUNT_MAX_DEFAULT 1024
#define FREE_COUNT_TRIMMED 64
/* Releasing this many stacks takes about a millisecond. A sweep releases more only if so many are
 * free that returning them would otherwise take minutes. */
#define SWEPT_COUNT_MIN 512
#define SWEPT_SHARE 256
/*
 * stack_trim does not release this many bytes below its frame address, because its own frame and
 * its call of madvise still use them.
 */
#define TRIM_MARGIN_BYTES ((size_t)512)
#define SCAN_PAGE_COUNT 256 /* the pages that one call of mincore covers */
/*
 * A free stack of the huge class keeps no more pages than a stack of the large class. Otherwise a
 * burst of deep calls would leave gigabytes in the pool.
 */
#define HUGE_KEPT_BYTES ((size_t)256 << 10)

struct skein_stack_pool *
skein_stack_pool_open(void)
{
    return skein_stack_pool_open_with(&(struct skein_stack_pool_options){0});
}

struct skein_stack_pool *
skein_stack_pool_open_with(const struct skein_stack_pool_options *options)
{
    OPTIONS_REQUIRE(stack_pool_options, options);
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct skein_stack_pool *pool = mem_zalloc(sizeof(*pool));
    mem_arena_set_current(arena);
    pool->magic = STACK_POOL_MAGIC;
    pool->options = *options;
    if (pool->options.free_count_max == 0)
        pool->options.free_count_max = FREE_COUNT_MAX_DEFAULT;
    stack_budget_init(&pool->budget, pool->options.free_count_max);
    if (options->free_count_max == 0)
        pool->budget.surplus_count_max = SIZE_MAX;
    for (int i = 0; i < SKEIN_STACK_CLASS_COUNT; i++) {
        pool->classes[i].class = (enum skein_stack_class)i;
        list_init(&pool->classes[i].free);
        list_init(&pool->classes[i].slabs);
    }
    return pool;
}

void
skein_stack_pool_close(struct skein_stack_pool *pool)
{
    OBJECT_CHECK_OR_NULL(pool);
    if (!pool)
        return;
    for (int i = 0; i < SKEIN_STACK_CLASS_COUNT; i++) {
        struct skein_list *link;
        USAGE_REQUIRE(
            pool->classes[i].used_count == 0,
            "fibers still use its stacks; finish their shards and call skein_shard_close first");
        while ((link = list_pop_front(&pool->classes[i].free)))
            slab_give(LIST_ENTRY(link, struct core_stack, link));
        /* Close any remaining slabs. A slab is left over if installing its first guard failed. */
        while (!list_is_empty(&pool->classes[i].slabs))
            slab_close(LIST_ENTRY(pool->classes[i].slabs.next, struct stack_slab, link));
    }
    skein_assert(pool->slab_count == 0);
    stack_budget_deinit(&pool->budget);
    pool->magic = 0;
    mem_free(pool);
}

static struct core_stack *
acquire_cold(struct skein_stack_pool *pool, enum skein_stack_class stack_class)
{
    struct stack_class_state *state = &pool->classes[stack_class];
    if (list_is_empty(&state->slabs) && !slab_open(pool, stack_class))
        return NULL;
    return slab_take(LIST_ENTRY(state->slabs.next, struct stack_slab, link));
}

struct core_stack *
stack_acquire(struct skein_stack_pool *pool, enum skein_stack_class stack_class)
{
    skein_assert(pool->magic == STACK_POOL_MAGIC);
    skein_assert(stack_class < SKEIN_STACK_CLASS_COUNT);
    struct stack_class_state *state = &pool->classes[stack_class];
    struct skein_list *link = list_pop_front(&state->free);
    struct core_stack *stack;
    if (link) {
        stack = LIST_ENTRY(link, struct core_stack, link);
        state->free_count--;
    } else {
        stack = acquire_cold(pool, stack_class);
        if (!stack)
            return NULL;
    }
    state->used_count++;
    return stack;
}

bool
stack_pool_admits(struct skein_stack_pool *pool)
{
    /*
     * Guard pages made with mprotect are limited (stack_budget.h). If few are left, release cached
     * stacks to get their guards back, and refuse the client only if that is not enough.
     */
    struct stack_class_state *state = pool->classes;
    while (stack_budget_is_low(&pool->budget)) {
        struct skein_list *link = list_pop_front(&state->free);
        if (link) {
            state->free_count--;
            slab_give(LIST_ENTRY(link, struct core_stack, link));
        } else if (++state == pool->classes + SKEIN_STACK_CLASS_COUNT) {
            stack_budget_note_refusal(&pool->budget);
            return false;
        }
    }
    return true;
}

/* Records how deep the stack was used, and zeroes it for the next fiber's measurement. */
static void
measure(struct stack_class_state *state, struct core_stack *stack, const char *name)
{
    size_t used_bytes = stack_used_bytes(stack);
    char *high = stack->low + stack->usable_bytes;
    memset(high - used_bytes, 0, used_bytes);
    if (used_bytes <= state->high_water_bytes)
        return;
    state->high_water_bytes = used_bytes;
    size_t bytes = strlen(name);
    if (bytes >= sizeof(state->high_water_name))
        bytes = sizeof(state->high_water_name) - 1;
    memcpy(state->high_water_name, name, bytes);
    state->high_water_name[bytes] = '\0';
}

/* Whether to keep a free stack beyond the lasting limit, for the next burst. */
static bool
keeps_surplus(const struct skein_stack_pool *pool, const struct stack_class_state *state)
{
    if (state->class != SKEIN_STACK_SMALL || state->free_count >= pool->budget.surplus_count_max ||
        !surplus_is_ample())
        return false;
    surplus_needs_sweep = true;
    return true;
}

void
stack_release(struct core_stack *stack, const char *name)
{
    struct skein_stack_pool *pool = stack->slab->pool;
    struct stack_class_state *state = &pool->classes[stack->slab->class];
    skein_assert(pool->magic == STACK_POOL_MAGIC);
    skein_assert(state->used_count > 0);
    state->used_count--;
    /*
     * Unpoison the stack, because a fiber that ended or was abandoned leaves ASan's red zones
     * behind.
     */
    context_forget_stack(stack->low, stack->usable_bytes + STACK_ROOM_BYTES);
    if (pool->options.measure)
        measure(state, stack, name);
    if ((state->free_count >= pool->budget.free_count_max && !keeps_surplus(pool, state)) ||
        stack_budget_is_low(&pool->budget)) {
        slab_give(stack);
        return;
    }
    if (state->class == SKEIN_STACK_HUGE)
        madvise(stack->low, page_round_up(stack->usable_bytes - HUGE_KEPT_BYTES), MADV_DONTNEED);
    state->free_count++;
    list_push_front(&state->free, &stack->link);
}

bool
stack_guards(const struct core_stack *stack, const void *address)
{
    const char *at = address;
    return at < stack->low && at >= stack->low - STACK_GUARD_BYTES;
}

/* The lowest word of [@low, @high) that is not zero, or @high. */
__attribute__((no_sanitize("address"))) static const char *
first_not_zero(const char *low, const char *high)
{
    const uint64_t *word = (const uint64_t *)(const void *)low;
    while ((const char *)word < high && *word == 0)
        word++;
    return (const char *)word;
}

static void
release_oldest(struct stack_class_state *state, size_t count, size_t kept_count)
{
    for (; count > 0 && state->free_count > kept_count; count--, state->free_count--) {
        struct core_stack *oldest = LIST_ENTRY(state->free.prev, struct core_stack, link);
        list_remove(&oldest->link);
        slab_give(oldest);
    }
}

void
stack_trim_free(const struct core_stack *like, size_t count)
{
    release_oldest(&like->slab->pool->classes[like->slab->class], count, FREE_COUNT_TRIMMED);
}

bool
stack_pool_sweep(struct skein_stack_pool *pool)
{
    struct stack_class_state *state = &pool->classes[SKEIN_STACK_SMALL];
    size_t count = amount_max(SWEPT_COUNT_MIN, state->free_count / SWEPT_SHARE);
    release_oldest(state, count, pool->budget.free_count_max);
    return state->free_count > pool->budget.free_count_max;
}

__attribute__((noinline)) void
stack_trim(struct core_stack *stack)
{
    size_t free_bytes = (size_t)((char *)__builtin_frame_address(0) - stack->low);
    if (stack->slab->pool->options.measure || free_bytes > stack->usable_bytes ||
        free_bytes < TRIM_MARGIN_BYTES)
        return;
    madvise(stack->low, (free_bytes - TRIM_MARGIN_BYTES) & ~(page_bytes() - 1), MADV_DONTNEED);
}

size_t
stack_used_bytes(const struct core_stack *stack)
{
    unsigned char resident[SCAN_PAGE_COUNT];
    const char *high = stack->low + stack->usable_bytes;
    size_t page_count = (stack->usable_bytes + page_bytes() - 1) / page_bytes();
#ifdef SKEIN_VALGRIND
    if (RUNNING_ON_VALGRIND)
        return 0;
#endif
    for (size_t i = 0; i < page_count; i++) {
        char *low = stack->low + i * page_bytes();
        size_t scan_count = page_count - i < SCAN_PAGE_COUNT ? page_count - i : SCAN_PAGE_COUNT;
        if (i % SCAN_PAGE_COUNT == 0 &&
            mincore(low, scan_count * page_bytes(), (void *)resident) < 0)
            return 0;
        const char *end = low + page_bytes() < high ? low + page_bytes() : high;
        const char *found = resident[i % SCAN_PAGE_COUNT] & 1 ? first_not_zero(low, end) : end;
        if (found < end)
            return (size_t)(high - found);
    }
    return 0;
}

void
skein_stack_pool_stats(const struct skein_stack_pool *pool, enum skein_stack_class stack_class,
                       struct skein_stack_stats *out_stats)
{
    OBJECT_CHECK(pool);
    USAGE_REQUIRE(stack_class < SKEIN_STACK_CLASS_COUNT,
                  "`stack_class` is out of range; pass a value of its enum");
    const struct stack_class_state *state = &pool->classes[stack_class];
    *out_stats = (struct skein_stack_stats){
        .used_count = state->used_count,
        .free_count = state->free_count,
        .mapped_count = state->mapped_count,
        .mapped_bytes = state->mapped_count * slab_class_bytes(stack_class),
        .high_water_bytes = state->high_water_bytes,
    };
    memcpy(out_stats->high_water_name, state->high_water_name, SKEIN_STACK_NAME_BYTES);
}
