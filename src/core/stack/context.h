/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_CONTEXT_H
#define CORE_CONTEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Switching between stacks, with the annotations that the sanitizers need.
 *
 * The main cost of a switch comes from the processor's return predictor, which tracks only one
 * stack. After a switch, each return is mispredicted and costs about 10 ns. So on x86-64:
 *
 *  - The scheduler's side (context_resume) is inlined into the loop that picks fibers, and needs
 *    no call and no return.
 *  - The fiber's side (context_suspend, switch_x86_64.S) is tail-called by the function that
 *    parks. A resumed fiber jumps straight to that function's caller, with the result in the
 *    return register. The branch predictor learns that jump.
 *
 * On aarch64, a function of ours switches stacks in both directions. Other architectures, and
 * builds with -DSKEIN_UCONTEXT, use swapcontext.
 *
 * A switch does not save the floating-point modes, which Skein never changes. It does not save
 * errno either, which core/sched/internal.h saves for each fiber.
 */

#if defined(__SANITIZE_ADDRESS__)
#define CONTEXT_ASAN 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define CONTEXT_ASAN 1
#endif
#endif
#if defined(__SANITIZE_THREAD__)
#define CONTEXT_TSAN 1
#elif defined(__has_feature)
#if __has_feature(thread_sanitizer)
#define CONTEXT_TSAN 1
#endif
#endif
#if defined(__x86_64__) && !defined(SKEIN_UCONTEXT) && !defined(CONTEXT_ASAN) && \
    !defined(CONTEXT_TSAN)
#define CONTEXT_TAIL 1
#endif
#if (!defined(__x86_64__) && !defined(__aarch64__)) || defined(SKEIN_UCONTEXT)
#define CONTEXT_UCONTEXT 1
#include <ucontext.h>
#endif
#ifdef CONTEXT_ASAN
#include <sanitizer/common_interface_defs.h>
#endif
#ifdef CONTEXT_TSAN
#include <sanitizer/tsan_interface.h>
#endif

/* tools/gdb/skein-gdb.py reads the first three fields. */
struct context {
    void *sp;
    void *fp;  /* only on x86-64 */
    void *ip;  /* only on x86-64 */
    int value; /* what context_suspend returns; set before the context is resumed */
#ifdef CONTEXT_ASAN
    const void *stack_low;
    size_t stack_bytes;
    void *fake_stack;
#endif
#ifdef CONTEXT_TSAN
    void *tsan_fiber;
#endif
#ifdef CONTEXT_UCONTEXT
    ucontext_t saved;
#endif
};

/*
 * context_init_self - prepare @context to save the state of the running code when that code
 * switches away.
 */
void context_init_self(struct context *context);
/*
 * context_init - prepare @context to run @fn(@arg) on the stack [@low, @low + @bytes), whose end
 * must be aligned to 16. @fn must call context_entered first, and never return.
 */
void context_init(struct context *context, void *low, size_t bytes, void (*fn)(void *arg),
                  void *arg);
/* context_deinit - release a context that will not run again. */
void context_deinit(struct context *context);
/* context_forget_stack - clear ASan's poisoning of a stack, so that the memory can be reused. */
void context_forget_stack(void *low, size_t bytes);

/*
 * context_entered - must be the first call on a new stack. @from is the context that switched here.
 */
static inline void
context_entered(struct context *from)
{
#ifdef CONTEXT_ASAN
    __sanitizer_finish_switch_fiber(NULL, &from->stack_low, &from->stack_bytes);
#endif
}

#if defined(CONTEXT_UCONTEXT)
void context_machine_switch(struct context *from, struct context *to);
#elif defined(__x86_64__)
#define CONTEXT_CLOBBERS                                                                           \
    "rbx", "rcx", "rdx", "r8", "r9", "r10", "r11", "r12", "r13", "r14", "r15", "xmm0", "xmm1",     \
        "xmm2", "xmm3", "xmm4", "xmm5", "xmm6", "xmm7", "xmm8", "xmm9", "xmm10", "xmm11", "xmm12", \
        "xmm13", "xmm14", "xmm15", CONTEXT_CLOBBERS_512 "memory", "cc"
#ifdef __AVX512F__
#define CONTEXT_CLOBBERS_512                                                                      \
    "xmm16", "xmm17", "xmm18", "xmm19", "xmm20", "xmm21", "xmm22", "xmm23", "xmm24", "xmm25",     \
        "xmm26", "xmm27", "xmm28", "xmm29", "xmm30", "xmm31", "k1", "k2", "k3", "k4", "k5", "k6", \
        "k7",
#else
#define CONTEXT_CLOBBERS_512
#endif

static inline __attribute__((always_inline)) void
context_machine_switch(struct context *from, struct context *to)
{
    _Static_assert(offsetof(struct context, sp) == 0, "the assembly below knows the offsets");
    _Static_assert(offsetof(struct context, fp) == 8, "the assembly below knows the offsets");
    _Static_assert(offsetof(struct context, ip) == 16, "the assembly below knows the offsets");
    /*
     * Declare copies of the pointers as in-out operands, so that the compiler does not rely on rdi
     * and rsi afterwards. The context that switches back here overwrites both registers.
     */
    struct context *save = from;
    struct context *load = to;
    __asm__ volatile("leaq 1f(%%rip), %%rax\n\t"
                     "movq %%rsp, (%0)\n\t"
                     "movq %%rbp, 8(%0)\n\t"
                     "movq %%rax, 16(%0)\n\t"
                     "movq (%1), %%rsp\n\t"
                     "movq 8(%1), %%rbp\n\t"
                     "jmpq *16(%1)\n"
                     "1:\n\t"
                     : "+D"(save), "+S"(load)
                     :
                     : "rax", CONTEXT_CLOBBERS);
}
#else
/*
 * Pushes the callee-saved registers, stores sp in *@save_sp, loads @load_sp, pops the registers and
 * returns. It is defined in switch_aarch64.S.
 */
void context_stack_switch(void **save_sp, void *load_sp);

static inline void
context_machine_switch(struct context *from, struct context *to)
{
    context_stack_switch(&from->sp, to->sp);
}
#endif

/*
 * context_switch - save the running code in @from, and run @to. It returns when another context
 * switches back. Pass @ends if @from will never be resumed.
 */
static inline __attribute__((always_inline)) void
context_switch(struct context *from, struct context *to, bool ends)
{
#ifdef CONTEXT_ASAN
    __sanitizer_start_switch_fiber(ends ? NULL : &from->fake_stack, to->stack_low, to->stack_bytes);
#else
    (void)ends;
#endif
#ifdef CONTEXT_TSAN
    __tsan_switch_to_fiber(to->tsan_fiber, 0);
#endif
    context_machine_switch(from, to);
#ifdef CONTEXT_ASAN
    /*
     * Record the previous stack's bounds in @to. Fibers switch only to and from their scheduler, so
     * the context that has just switched back here must be @to.
     */
    __sanitizer_finish_switch_fiber(from->fake_stack, &to->stack_low, &to->stack_bytes);
#endif
}

/* context_prefetch - prefetch the innermost stack frames of @context, which will run soon. */
static inline void
context_prefetch(const struct context *context)
{
    const char *frames = context->sp;
    for (int i = 0; i < 5; i++)
        __builtin_prefetch(frames + i * 64, 1);
}

#ifdef CONTEXT_TAIL
int context_machine_suspend(struct context *from, struct context *to);
#endif

/*
 * context_resume - run @to, which is suspended or new, until it suspends back to @from. The
 * context_suspend call in @to returns @to->value.
 */
static inline __attribute__((always_inline)) void
context_resume(struct context *from, struct context *to)
{
#ifdef CONTEXT_TAIL
    _Static_assert(offsetof(struct context, value) == 24, "the assembly below knows the offsets");
    struct context *save = from;
    struct context *load = to;
    __asm__ volatile("leaq 1f(%%rip), %%rcx\n\t"
                     "movq %%rsp, (%0)\n\t"
                     "movq %%rbp, 8(%0)\n\t"
                     "movq %%rcx, 16(%0)\n\t"
                     "movl 24(%1), %%eax\n\t"
                     "movq (%1), %%rsp\n\t"
                     "movq 8(%1), %%rbp\n\t"
                     "jmpq *16(%1)\n"
                     "1:\n\t"
                     : "+D"(save), "+S"(load)
                     :
                     : "rax", CONTEXT_CLOBBERS);
#else
    context_switch(from, to, false);
#endif
}

/*
 * context_suspend - switch to @to. When @from is resumed, this returns @from->value. Call it as a
 * tail call.
 */
static inline __attribute__((always_inline)) int
context_suspend(struct context *from, struct context *to, bool ends)
{
#ifdef CONTEXT_TAIL
    (void)ends;
    return context_machine_suspend(from, to);
#else
    context_switch(from, to, ends);
    return from->value;
#endif
}

#endif
