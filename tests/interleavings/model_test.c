/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: for the classic small programs, the checker finds exactly the outcomes that ARM allows,
 * and its pruning loses no execution.
 */
#include <linux/membarrier.h>
#include <stdio.h>
#include <sys/syscall.h>

#include "base/assert.h"
#include "tests/interleavings/checker.h"

enum between { NOTHING, BARRIER, FENCE, MEMBARRIER };

static const struct program {
    const char *name;
    void *(*run)(void *side);
    int store_order, load_order;
    enum between between[2];
    const char *outcomes; /* of results[0] and results[1] */
} * program;

static uint32_t words[2], results[2];
static bool was_seen[3][3];

static void
separate(size_t side)
{
    if (program->between[side] == BARRIER)
        __atomic_signal_fence(__ATOMIC_SEQ_CST);
    if (program->between[side] == FENCE)
        __atomic_thread_fence(__ATOMIC_SEQ_CST);
    if (program->between[side] == MEMBARRIER)
        syscall(SYS_membarrier, MEMBARRIER_CMD_PRIVATE_EXPEDITED);
}

/* The compiler would take an order that is no constant for the strongest. */
static void
store(uint32_t *word, uint32_t value)
{
    if (program->store_order == __ATOMIC_RELAXED)
        __atomic_store_n(word, value, __ATOMIC_RELAXED);
    else if (program->store_order == __ATOMIC_RELEASE)
        __atomic_store_n(word, value, __ATOMIC_RELEASE);
    else
        __atomic_store_n(word, value, __ATOMIC_SEQ_CST);
}

static uint32_t
load(uint32_t *word)
{
    if (program->load_order == __ATOMIC_RELAXED)
        return __atomic_load_n(word, __ATOMIC_RELAXED);
    if (program->load_order == __ATOMIC_ACQUIRE)
        return __atomic_load_n(word, __ATOMIC_ACQUIRE);
    return __atomic_load_n(word, __ATOMIC_SEQ_CST);
}

static void *
store_then_load(void *arg)
{
    size_t side = (size_t)arg;
    store(&words[side], 1);
    separate(side);
    results[side] = load(&words[!side]);
    return NULL;
}

static void *
pass_message(void *side)
{
    for (size_t i = 0; i < 2; i++) {
        if (side)
            store(&words[i], 1);
        else
            results[i] = load(&words[!i]);
    }
    return NULL;
}

static void *
store_twice(void *arg)
{
    size_t side = (size_t)arg;
    store(&words[side], 1);
    separate(side);
    store(&words[!side], 2);
    return NULL;
}

static void *
count_by_comparing(void *side)
{
    uint32_t old = load(words);
    while (!__atomic_compare_exchange_n(words, &old, old + 1, true, __ATOMIC_RELAXED,
                                        __ATOMIC_RELAXED))
        continue;
    results[(size_t)side] = old;
    return NULL;
}

static void
run(void)
{
    words[0] = words[1] = 0;
    unsigned other = checker_start(program->run, (void *)1);
    program->run(NULL);
    checker_join(other);
    const uint32_t *outcome = program->run == store_twice ? words : results;
    was_seen[outcome[0]][outcome[1]] = true;
}

#define RELAXED __ATOMIC_RELAXED, __ATOMIC_RELAXED
#define PAIRED __ATOMIC_RELEASE, __ATOMIC_ACQUIRE
#define SEQUENTIAL __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST

int
main(void)
{
    static const struct program programs[] = {
        {"a load passes a store", store_then_load, PAIRED, {NOTHING}, "00 01 10 11 "},
        {"one fence is too few", store_then_load, RELAXED, {FENCE}, "00 01 10 11 "},
        {"a barrier is no fence", store_then_load, RELAXED, {FENCE, BARRIER}, "00 01 10 11 "},
        {"two fences", store_then_load, RELAXED, {FENCE, FENCE}, "01 10 11 "},
        {"membarrier", store_then_load, RELAXED, {BARRIER, MEMBARRIER}, "01 10 11 "},
        {"membarrier alone", store_then_load, RELAXED, {NOTHING, MEMBARRIER}, "00 01 10 11 "},
        {"sequential accesses", store_then_load, SEQUENTIAL, {NOTHING}, "01 10 11 "},
        {"a flag passes its data", pass_message, RELAXED, {NOTHING}, "00 01 10 11 "},
        {"release and acquire", pass_message, PAIRED, {NOTHING}, "00 01 11 "},
        {"a store passes a store", store_twice, RELAXED, {NOTHING}, "11 12 21 22 "},
        {"fences between stores", store_twice, RELAXED, {FENCE, FENCE}, "12 21 22 "},
        {"updates are atomic", count_by_comparing, RELAXED, {NOTHING}, "01 10 "},
    };
    for (program = programs; program < programs + BASE_COUNT_OF(programs); program++) {
        char outcomes[32] = "", *end = outcomes;
        __builtin_memset(was_seen, 0, sizeof(was_seen));
        uint64_t count = checker_explore(run, true);
        for (int i = 0; i < 9; i++)
            if (was_seen[i / 3][i % 3])
                end += snprintf(end, 4, "%c%c ", '0' + i / 3, '0' + i % 3);
        printf("%s: %s\n", program->name, outcomes);
        CHECK(__builtin_strcmp(outcomes, program->outcomes) == 0);
        CHECK(checker_explore(run, false) == count);
    }
    return 0;
}
