/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A thread's mapping, from low to high:
 *
 *   | guard | signal stack | guard | the stack | struct deep_stack |
 *
 * The mapping belongs to no arena, because in the simulator it serves all nodes and outlives them.
 */
#include "core/fiber/fiber.h"

#include <pthread.h>
#include <signal.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/callback.h"
#include "base/die.h"
#include "core/sched/internal.h"
#include "core/sched/sanitizer_visit.h"

#ifdef SKEIN_VALGRIND
#include <valgrind/valgrind.h>
#endif

/* Each of these sizes is a multiple of any page size. */
#define GUARD_BYTES ((size_t)1 << 20)
#define SIGNAL_STACK_BYTES ((size_t)256 << 10)
#define RECORD_BYTES ((size_t)64 << 10)
#define MAPPING_BYTES (2 * GUARD_BYTES + SIGNAL_STACK_BYTES + DEEP_STACK_BYTES + RECORD_BYTES)

#define OVERFLOW_TEXT "stack overflow in a callback of the service, which has 8 MiB"

struct deep_stack {
    struct context own, caller;
    char *mapping, *low;
    bool is_watched; /* the handler that reports an overflow is installed */
    stack_t signal_stack_before;
    void *sanitizer_state;
    void (*fn)(void *arg); /* NULL between calls */
    void *arg;
};

_Static_assert(sizeof(struct deep_stack) <= RECORD_BYTES, "it fits above the stack");

static _Thread_local struct deep_stack *of_thread;
static pthread_key_t cleanup_key;
static struct sigaction fault_action_before;

/*
 * Reports an overflow of the deep stack, and passes other faults to the previous handler. The
 * handler of the application's language, such as Rust's, cannot report it, because that handler
 * knows only the guard of the thread's own stack.
 */
static void
on_fault(int number, siginfo_t *info, void *machine)
{
    static const char line[] = "skein: " OVERFLOW_TEXT "; limit its recursion\n";
    const struct sigaction *before = &fault_action_before;
    const struct deep_stack *deep = of_thread;
    if (deep && (uintptr_t)deep->low - (uintptr_t)info->si_addr - 1 < GUARD_BYTES) {
        (void)!write(STDERR_FILENO, line, sizeof line - 1);
        base_abort(OVERFLOW_TEXT);
    }
    if (before->sa_flags & SA_SIGINFO) {
        before->sa_sigaction(number, info, machine);
    } else if (before->sa_handler != SIG_DFL && before->sa_handler != SIG_IGN) {
        before->sa_handler(number);
    } else {
        signal(number, SIG_DFL);
        raise(number);
    }
}

static void
close_stack(void *arg)
{
    struct deep_stack *deep = arg;
    stack_t now;
    if (deep->fn) /* the thread is exiting from within a call, so the stack is still in use */
        return;
    if (sigaltstack(NULL, &now) == 0 && now.ss_sp == deep->mapping + GUARD_BYTES)
        (void)sigaltstack(&deep->signal_stack_before, NULL);
    of_thread = NULL;
    context_deinit(&deep->own);
    context_forget_stack(deep->low, DEEP_STACK_BYTES);
    munmap(deep->mapping, MAPPING_BYTES);
}

static void
prepare_process(void)
{
    if (pthread_key_create(&cleanup_key, close_stack) != 0)
        base_die(__FILE__, __LINE__, "cannot prepare the stacks for callbacks");
}

static void
catch_faults(void)
{
    struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO | SA_ONSTACK};
    sigemptyset(&action.sa_mask);
    if (sigaction(SIGSEGV, NULL, &fault_action_before) < 0 || sigaction(SIGSEGV, &action, NULL) < 0)
        base_die(__FILE__, __LINE__, "cannot prepare the stacks for callbacks");
}

static void
watch_for_overflow(struct deep_stack *deep)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, catch_faults);
    /*
     * Install a large signal stack, because the signal stack that another language's runtime may
     * have installed is too small for writing a crash record.
     */
    const stack_t stack = {.ss_sp = deep->mapping + GUARD_BYTES, .ss_size = SIGNAL_STACK_BYTES};
    (void)sigaltstack(&stack, &deep->signal_stack_before);
    deep->is_watched = true;
}

static void
serve_calls(void *arg)
{
    struct deep_stack *deep = arg;
    context_entered(&deep->caller);
    for (;;) {
        deep->fn(deep->arg);
        context_switch(&deep->own, &deep->caller, false);
    }
}

static struct deep_stack *
open_stack(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, prepare_process);
    char *mapping = mmap(NULL, MAPPING_BYTES, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (mapping == MAP_FAILED)
        base_die(__FILE__, __LINE__, "no memory for the stack of a callback");
    char *low = mapping + 2 * GUARD_BYTES + SIGNAL_STACK_BYTES;
    if (mprotect(mapping + GUARD_BYTES, SIGNAL_STACK_BYTES, PROT_READ | PROT_WRITE) < 0 ||
        mprotect(low, DEEP_STACK_BYTES + RECORD_BYTES, PROT_READ | PROT_WRITE) < 0)
        base_die(__FILE__, __LINE__, "no memory for the stack of a callback");
    struct deep_stack *deep = (struct deep_stack *)(void *)(low + DEEP_STACK_BYTES);
    deep->mapping = mapping;
    deep->low = low;
    context_init(&deep->own, low, DEEP_STACK_BYTES, serve_calls, deep);
#ifdef SKEIN_VALGRIND
    (void)VALGRIND_STACK_REGISTER(low, low + DEEP_STACK_BYTES);
#endif
    (void)pthread_setspecific(cleanup_key, deep);
    of_thread = deep;
    return deep;
}

void
deep_stack_visit(void (*fn)(void *arg), void *arg, const char *if_suspended)
{
    struct deep_stack *deep = of_thread ? of_thread : open_stack();
    if (deep->fn) {
        CALLBACK(fn(arg));
        return;
    }
    struct skein_shard *shard = shard_current;
    const char *forbidden_before = shard ? shard->suspend_forbidden : NULL;
    if (shard)
        shard->suspend_forbidden = if_suspended;
    deep->fn = fn;
    deep->arg = arg;
    context_init_self(&deep->caller);
    if (sanitizer_present)
        sanitizer_visit(&deep->caller, &deep->own, deep->low, DEEP_STACK_BYTES,
                        &deep->sanitizer_state);
    else
        context_switch(&deep->caller, &deep->own, false);
    deep->fn = NULL;
    if (shard)
        shard->suspend_forbidden = forbidden_before;
}

void
deep_stack_call(void (*fn)(void *arg), void *arg)
{
    struct deep_stack *deep = of_thread ? of_thread : open_stack();
    if (!deep->is_watched)
        watch_for_overflow(deep);
    deep_stack_visit(
        fn, arg,
        "a callback of skein/unstable/binding.h suspended; do not sleep, wait or do I/O in it");
}
