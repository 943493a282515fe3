/* SPDX-License-Identifier: Apache-2.0 */
#include "core/sched/sanitizer.h"

#include "core/sched/internal.h"
#include "core/sched/sanitizer_visit.h"

/* The weak references are used only on ELF, because other formats require them to be defined. */
#if defined(__ELF__) && !defined(CONTEXT_ASAN) && !defined(CONTEXT_TSAN)

#define WEAK(result, name, symbol, ...) \
    result name(__VA_ARGS__) __asm__(#symbol) __attribute__((weak))

WEAK(void, asan_start_switch, __sanitizer_start_switch_fiber, void **, const void *, size_t);
WEAK(void, asan_finish_switch, __sanitizer_finish_switch_fiber, void *, const void **, size_t *);
WEAK(void, asan_unpoison, __asan_unpoison_memory_region, const void *, size_t);
WEAK(void, lsan_add_root, __lsan_register_root_region, const void *, size_t);
WEAK(void, lsan_remove_root, __lsan_unregister_root_region, const void *, size_t);
WEAK(void *, tsan_current, __tsan_get_current_fiber, void);
WEAK(void *, tsan_create, __tsan_create_fiber, unsigned);
WEAK(void, tsan_destroy, __tsan_destroy_fiber, void *);
WEAK(void, tsan_switch, __tsan_switch_to_fiber, void *, unsigned);
WEAK(void, tsan_release, __tsan_release, const void *);
WEAK(void, tsan_acquire, __tsan_acquire, const void *);

bool sanitizer_present;

__attribute__((constructor)) static void
find_sanitizer(void)
{
    sanitizer_present = asan_unpoison || lsan_add_root || tsan_switch;
}

struct stack_bounds {
    const void *low;
    size_t bytes;
};

/*
 * Announces both halves of a switch to ASan from the scheduler's side. That is enough, because no
 * instrumented code runs between the announcement and the switch. Returns the bounds of the stack
 * that is being left.
 */
static struct stack_bounds
asan_announce(void **out_left_state, void *state, struct stack_bounds to)
{
    struct stack_bounds left;
    asan_start_switch(out_left_state, to.low, to.bytes);
    asan_finish_switch(state, &left.low, &left.bytes);
    return left;
}

static void
resume_for_asan(struct skein_shard *shard, struct skein_fiber *fiber)
{
    static __thread bool thread_is_root;
    struct stack_bounds to = {fiber->stack->low, fiber->stack->usable_bytes};
    void *own_state;
    struct stack_bounds own = asan_announce(&own_state, fiber->sanitizer.state, to);
    /*
     * Register the thread's own stack as a root for the leak check. If a fiber calls exit, the
     * check runs on the fiber's stack, and would miss the pointers on the thread's stack.
     */
    if (!thread_is_root && lsan_add_root)
        lsan_add_root(own.low, own.bytes);
    thread_is_root = true;
    context_resume(&shard->scheduler, &fiber->context);
    asan_announce(&fiber->sanitizer.state, own_state, own);
}

void
sanitizer_resume(struct skein_shard *shard, struct skein_fiber *fiber)
{
    if (!fiber->sanitizer.has_run) {
        fiber->sanitizer.has_run = true;
        if (lsan_add_root)
            lsan_add_root(fiber->stack->low, fiber->stack->usable_bytes + STACK_ROOM_BYTES);
        if (tsan_switch)
            fiber->sanitizer.state = tsan_create(0);
    }
    if (asan_unpoison) {
        resume_for_asan(shard, fiber);
        return;
    }
    void *own = tsan_switch ? tsan_current() : NULL;
    if (own)
        tsan_switch(fiber->sanitizer.state, 0);
    context_resume(&shard->scheduler, &fiber->context);
    if (own)
        tsan_switch(own, 0);
}

void
sanitizer_visit(struct context *from, struct context *to, const void *low, size_t bytes,
                void **state)
{
    void *own_state = NULL;
    struct stack_bounds own = {0};
    if (asan_unpoison)
        own = asan_announce(&own_state, *state, (struct stack_bounds){low, bytes});
    context_switch(from, to, false);
    if (asan_unpoison)
        asan_announce(state, own_state, own);
}

void
sanitizer_drop(struct skein_fiber *fiber)
{
    struct stack_bounds stack = {fiber->stack->low, fiber->stack->usable_bytes};
    if (!fiber->sanitizer.has_run)
        return;
    if (lsan_remove_root)
        lsan_remove_root(stack.low, stack.bytes + STACK_ROOM_BYTES);
    if (tsan_switch)
        tsan_destroy(fiber->sanitizer.state);
    if (!asan_unpoison)
        return;
    /*
     * Unpoison the stack, because an abandoned fiber leaves ASan's red zones of its frames behind.
     */
    asan_unpoison(stack.low, stack.bytes);
    /* Switch to the fiber's fake stack and leave it without saving it, which makes ASan free it. */
    void *own_state;
    struct stack_bounds own = asan_announce(&own_state, fiber->sanitizer.state, stack);
    asan_announce(NULL, own_state, own);
}

void
sanitizer_release(const void *address)
{
    if (tsan_release)
        tsan_release(address);
}

void
sanitizer_acquire(const void *address)
{
    if (tsan_acquire)
        tsan_acquire(address);
}

#else

bool sanitizer_present = false;

void
sanitizer_resume(struct skein_shard *shard, struct skein_fiber *fiber)
{
    skein_unreachable();
}

void
sanitizer_visit(struct context *from, struct context *to, const void *low, size_t bytes,
                void **state)
{
    skein_unreachable();
}

void
sanitizer_drop(struct skein_fiber *fiber)
{
}

void
sanitizer_release(const void *address)
{
}

void
sanitizer_acquire(const void *address)
{
}

#endif
