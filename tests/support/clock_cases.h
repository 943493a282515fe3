/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLOCK_CASES_H
#define CLOCK_CASES_H

#include "base/units.h"
#include "skein/log.h"
#include "skein/timer.h"
#include "tests/support/check.h"
#include "tests/support/checked_heap.h"
#include "tests/support/clock_world.h"

/*
 * For tests of one file whose neighbours are fakes. Each case runs in a fiber, in virtual time, and
 * on a checked heap that it must leave empty. It may log no warning that it does not take.
 */

#define EXPECT(condition) CHECK(&clock_cases.check, condition)
#define CLOCK_CASES_RUN(cases, around) clock_cases_run(cases, BASE_COUNT_OF(cases), around)

typedef void clock_case_fn(void);

static struct {
    struct check check;
    struct clock_world world;
    void (*around)(clock_case_fn *body);
    uint64_t lap_ns;
    uint32_t warning_count;
} clock_cases;

/* False if the fiber is cancelled. */
static inline bool
sleep_ms(uint64_t ms)
{
    return skein_sleep(skein_deadline_in(ms * MS_NS)) == 0;
}

/* The time since the last call, or since the case began. */
static inline uint64_t
lap_ms(void)
{
    uint64_t begun_ns = clock_cases.lap_ns;
    clock_cases.lap_ns = skein_now_ns();
    return (clock_cases.lap_ns - begun_ns) / MS_NS;
}

/* The number of warnings and errors that were logged since the last call. */
static inline uint32_t
take_warnings(void)
{
    uint32_t count = clock_cases.warning_count;
    clock_cases.warning_count = 0;
    return count;
}

static inline void
clock_case_log(void *owner, const char *line, uint64_t line_bytes)
{
    clock_cases.warning_count++;
}

static inline int
clock_case_main(void *body)
{
    clock_cases.lap_ns = skein_now_ns();
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    sink.write = clock_case_log;
    struct skein_log_sink *outer = skein_log_set_sink(&sink);
    clock_cases.around(*(clock_case_fn **)body);
    skein_log_set_sink(outer);
    EXPECT(take_warnings() == 0);
    return 0;
}

/* @around sets a case up, calls it and cleans up. **Returns** the program's exit status. */
static inline int
clock_cases_run(clock_case_fn **cases, size_t count, void (*around)(clock_case_fn *body))
{
    clock_cases.around = around;
    clock_world_open(&clock_cases.world);
    for (size_t i = 0; i < count; i++) {
        checked_heap_begin();
        EXPECT(clock_world_run(&clock_cases.world, (struct skein_shard_options){0}, clock_case_main,
                               (void *)&cases[i]) == 0);
        if (!EXPECT(checked_heap_end()))
            fprintf(stderr, "after case %zu\n", i + 1);
    }
    clock_world_close(&clock_cases.world);
    return clock_cases.check.failed_count > 0;
}

#endif
