/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The checker's threads, which are coroutines, and its depth-first search. Each execution replays
 * the choices of the one before, except that the last choice with an untried option moves on.
 *
 * The schedule itself is no choice: a thread runs until it must wait. Other orders come from reads,
 * which may take an older store, or wait for one that does not exist yet. So orders that differ
 * only in steps which do not affect each other run once.
 */
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "core/sched/internal.h"
#include "core/stack/context.h"
#include "core/stack/symbol.h"
#include "tests/interleavings/internal.h"

#define STEP_COUNT_MAX 20000
#define SHOWN_STEP_COUNT 120
#define SLOW_DETOUR_COUNT 3 /* what --slow adds */
#define STACK_BYTES (512 << 10)

enum state { UNUSED, READY, BLOCKED, DELAYED, SETTLING, ENDED };

struct thread {
    enum state state;
    const void *key;
    struct context context;
    void *(*run)(void *arg);
    void *arg;
    uint32_t ended;
    bool is_joined;
    struct skein_shard *shard; /* its value of the thread-local variable shard_current */
};

struct choice {
    unsigned taken, count;
    bool may_delay;
};

struct step {
    unsigned thread;
    const char *what;
    const void *address;
    uint64_t value;
    void *caller;
};

bool checker_is_running;
unsigned checker_thread;

static struct thread threads[CHECKER_THREAD_COUNT_MAX];
static struct context scheduler;

static struct {
    struct choice choices[2 * STEP_COUNT_MAX];
    int count, at;
    bool prunes, branches;
    /* A delayed read has waited in vain, so this execution repeats another. It still runs to its
     * end, because the case has to free what it has opened. */
    bool is_repeat;
    unsigned detour_count_max;
    uint64_t execution_count;
} search;

static struct step steps[STEP_COUNT_MAX];
static size_t step_count;
static const char *case_name = "", *expected_text, *program;

/* ---- reporting ---- */

static void
show_steps(void)
{
    size_t first = step_count > SHOWN_STEP_COUNT ? step_count - SHOWN_STEP_COUNT : 0;
    for (const struct step *step = steps + first; step < steps + step_count; step++) {
        char place[200] = "";
        if (step->caller)
            symbol_list_within_limits(&step->caller, 1, place, sizeof(place));
        printf("  thread %u  %-12s %14p %-8" PRIx64 " %s\n", step->thread, step->what,
               step->address, step->value, place);
    }
}

void
checker_fail(const char *format, ...)
{
    char text[400];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    checker_is_running = false;
    bool is_expected = expected_text && strstr(text, expected_text);
    if (!is_expected)
        show_steps();
    printf("%s %s, in execution %" PRIu64 ": %s\n", is_expected ? "found by" : "FAILED", case_name,
           search.execution_count + 1, text);
    if (!is_expected && program)
        printf("repeat it with: %s %s\n", program, case_name);
    fflush(stdout);
    _Exit(!is_expected);
}

void
checker_note(const char *what, const void *address, uint64_t value, void *caller)
{
    if (step_count == STEP_COUNT_MAX)
        checker_fail("livelock: thread %u does not come to rest", checker_thread);
    steps[step_count++] = (struct step){checker_thread, what, address, value, caller};
}

/* ---- choices ---- */

unsigned
checker_choose_or_delay(unsigned count, int *out_choice)
{
    *out_choice = -1;
    if (!search.branches || search.is_repeat)
        return 0;
    skein_assert(search.at < (int)BASE_COUNT_OF(search.choices));
    struct choice *choice = &search.choices[search.at];
    if (search.at == search.count) {
        *choice = (struct choice){.count = count};
        search.count++;
    }
    if (choice->count != count)
        checker_fail("the case is not deterministic");
    *out_choice = search.at++;
    choice->may_delay |= !search.prunes;
    return choice->taken;
}

unsigned
checker_choose(unsigned count)
{
    int choice = -1;
    unsigned taken = count > 1 ? checker_choose_or_delay(count, &choice) : 0;
    if (choice >= 0)
        search.choices[choice].may_delay = false;
    return taken;
}

void
checker_allow_delay(int choice)
{
    if (choice >= 0)
        search.choices[choice].may_delay = true;
}

static bool
advance(void)
{
    unsigned detour_count = 0;
    for (int i = 0; i < search.count; i++)
        detour_count += search.choices[i].taken > 0;
    for (; search.count > 0; search.count--) {
        struct choice *last = &search.choices[search.count - 1];
        detour_count -= last->taken > 0;
        if (search.detour_count_max > 0 && detour_count == search.detour_count_max)
            continue;
        if (++last->taken < last->count + last->may_delay)
            return true;
    }
    return false;
}

/* ---- threads ---- */

static void
leave(enum state state)
{
    struct thread *self = &threads[checker_thread];
    self->state = state;
    context_switch(&self->context, &scheduler, state == ENDED);
}

bool
checker_park(const void *key, bool is_delayed)
{
    threads[checker_thread].key = key;
    leave(is_delayed ? DELAYED : BLOCKED);
    return !search.is_repeat;
}

void
checker_unpark(const void *key)
{
    for (struct thread *thread = threads; thread < threads + BASE_COUNT_OF(threads); thread++)
        if ((thread->state == BLOCKED || thread->state == DELAYED) && thread->key == key)
            thread->state = READY;
}

bool
checker_is_alone(void)
{
    for (unsigned i = 0; i < BASE_COUNT_OF(threads); i++)
        if (i != checker_thread && threads[i].state != UNUSED && !threads[i].is_joined)
            return false;
    return true;
}

static void
thread_main(void *arg)
{
    struct thread *self = arg;
    self->run(self->arg);
    checker_event_set(&self->ended);
    leave(ENDED);
}

static struct thread *
find_thread(enum state state)
{
    for (struct thread *thread = threads; thread < threads + BASE_COUNT_OF(threads); thread++)
        if (thread->state == state)
            return thread;
    return NULL;
}

unsigned
checker_start(void *(*run)(void *arg), void *arg)
{
    static _Alignas(16) char stacks[CHECKER_THREAD_COUNT_MAX][STACK_BYTES];
    struct thread *thread = find_thread(UNUSED);
    skein_assert(thread);
    unsigned number = (unsigned)(thread - threads);
    *thread = (struct thread){.state = READY, .run = run, .arg = arg};
    context_init(&thread->context, stacks[number], STACK_BYTES, thread_main, thread);
    atomics_start_thread(number);
    return number;
}

void
checker_join(unsigned thread)
{
    checker_event_wait(&threads[thread].ended);
    threads[thread].is_joined = true;
}

void
checker_settle(void)
{
    leave(SETTLING);
}

void
checker_branch(bool branches)
{
    checker_settle();
    search.branches = branches;
}

static struct thread *
next_thread(void)
{
    struct thread *thread = find_thread(READY);
    if (!thread && (thread = find_thread(DELAYED)))
        search.is_repeat = true;
    if (!thread)
        thread = find_thread(SETTLING);
    if (!thread && (thread = find_thread(BLOCKED))) {
        /* The last such thread is the most likely cause, because the first usually joins it. */
        for (struct thread *other = thread; other < threads + BASE_COUNT_OF(threads); other++)
            thread = other->state == BLOCKED ? other : thread;
        checker_fail("deadlock: thread %td sleeps for ever", thread - threads);
    }
    return thread;
}

static void *
run_case(void *run)
{
    (*(void (**)(void))run)();
    return NULL;
}

static void
execute(void (*run)(void))
{
    memset(threads, 0, sizeof(threads));
    step_count = checker_thread = 0;
    search.at = 0;
    search.branches = true;
    search.is_repeat = false;
    atomics_reset();
    waiting_reset();
    context_init_self(&scheduler);
    checker_start(run_case, &run);
    checker_is_running = true;
    for (struct thread *thread; (thread = next_thread());) {
        checker_thread = (unsigned)(thread - threads);
        thread->state = READY;
        shard_set_current(thread->shard);
        context_switch(&scheduler, &thread->context, false);
        thread->shard = shard_set_current(NULL);
    }
    checker_is_running = false;
    races_reset();
}

uint64_t
checker_explore(void (*run)(void), bool prunes)
{
    search.prunes = prunes;
    search.execution_count = 0;
    do {
        execute(run);
        search.execution_count += !search.is_repeat;
    } while (advance());
    return search.execution_count;
}

int
checker_main(const struct checker_case *cases, size_t count, int argc, char **argv)
{
    program = *argv++;
    bool is_slow = *argv && strcmp(*argv, "--slow") == 0;
    argv += is_slow;
    if (argv[0] && strcmp(argv[0], "--expect") == 0 && (expected_text = argv[1]))
        argv += 2;
    size_t run_count = 0;
    for (const struct checker_case *one = cases; one < cases + count; one++) {
        bool is_wanted = !*argv && (!is_slow || one->detour_count_max > 0);
        for (char **name = argv; *name; name++)
            is_wanted |= strcmp(*name, one->name) == 0;
        if (!is_wanted)
            continue;
        case_name = one->name;
        search.detour_count_max = one->detour_count_max;
        if (is_slow && search.detour_count_max > 0)
            search.detour_count_max += SLOW_DETOUR_COUNT;
        uint64_t execution_count = checker_explore(one->run, true);
        printf("ok %s: %" PRIu64 " executions, ", one->name, execution_count);
        if (search.detour_count_max > 0)
            printf("with up to %u detours\n", search.detour_count_max);
        else
            puts("which are all");
        fflush(stdout);
        run_count++;
    }
    if (run_count == 0)
        puts("FAILED: there is no such case");
    else if (expected_text)
        printf("FAILED: no execution ended with \"%s\"\n", expected_text);
    return run_count == 0 || expected_text;
}
