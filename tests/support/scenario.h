/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_SCENARIO_H
#define TESTS_SCENARIO_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "base/prng.h"
#include "skein/fiber.h"

/*
 * The runner and the checks of scenario tests. A program holds one or more files of scenarios:
 *
 *     REPLICA_SCENARIO(a_write_commits, 3)
 *     {
 *         uint32_t leader = fixture_start_all(cluster);
 *         EXPECT_IS(test_write(cluster, leader, 7), 0);
 *     }
 *
 *     PROGRAM [--log] [FILE.c] [SCENARIO] [FIRST_SEED [COUNT]]
 *
 * FILE.c chooses the files whose paths end with it.
 *
 * Each scenario runs in a process of its own, so it finds all static variables fresh. A failed
 * check ends that process. Unlike cmocka's checks, which jump, these therefore work in any fiber.
 */

/* SCENARIO - define a scenario without a fixture. */
#define SCENARIO(name) SCENARIO_IN(name(), name, void)

/* SCENARIO_IN - for a fixture's macro. @call runs the function @name, which takes @parameter. */
#define SCENARIO_IN(call, name, parameter)                             \
    static void name(parameter);                                       \
    static void scenario_run_##name(void)                              \
    {                                                                  \
        call;                                                          \
    }                                                                  \
    __attribute__((constructor)) static void scenario_add_##name(void) \
    {                                                                  \
        scenario_add(__FILE__, #name, scenario_run_##name);            \
    }                                                                  \
    static void name(parameter)
void scenario_add(const char *file, const char *name, void (*run)(void));

/* The scenario in progress. */
extern struct scenario {
    uint64_t seed;
    struct prng random; /* derived from the seed */
    bool shows_log;
    const char *detail; /* a failure also prints this text; may be NULL */
} scenario;

/* ---- checks ---- */

#define EXPECT(holds) EXPECT_THAT(holds, "expected %s", #holds)
/* The further arguments are those of printf, and are evaluated only on a failure. */
#define EXPECT_THAT(holds, ...) ((holds) ? (void)0 : scenario_fail(__FILE__, __LINE__, __VA_ARGS__))
/* For integers of any type. Both bounds are inclusive. */
#define EXPECT_IS(value, wanted) \
    scenario_expect_is(__FILE__, __LINE__, #value, (int64_t)(value), (int64_t)(wanted))
#define EXPECT_IN(value, least, most)                                                  \
    scenario_expect_in(__FILE__, __LINE__, #value, (int64_t)(value), (int64_t)(least), \
                       (int64_t)(most))
/* Whether @text contains @part. */
#define EXPECT_HAS(text, part) scenario_expect_text(__FILE__, __LINE__, text, part, true)
#define EXPECT_LACKS(text, part) scenario_expect_text(__FILE__, __LINE__, text, part, false)
/* Look every millisecond until @holds, and fail after @ns. */
#define AWAIT(holds, ns)                                                   \
    for (uint64_t until_ns = skein_deadline_in(ns); !(holds); sleep_ms(1)) \
    EXPECT_THAT(skein_now_ns() < until_ns, "timed out waiting for %s", #holds)

_Noreturn void scenario_fail(const char *file, int line, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
void scenario_expect_text(const char *file, int line, const char *text, const char *part,
                          bool is_there);
void scenario_expect_in(const char *file, int line, const char *what, int64_t value, int64_t least,
                        int64_t most);

/* It is inline so that compilers and linters know what holds afterwards. */
static inline void
scenario_expect_is(const char *file, int line, const char *what, int64_t value, int64_t wanted)
{
    if (value != wanted)
        scenario_fail(file, line, "%s is %jd, not %jd", what, (intmax_t)value, (intmax_t)wanted);
}

/* ---- the log ---- */

/* scenario_log - the `write` of a fixture's log sink. */
void scenario_log(void *owner, const char *line, uint64_t bytes);
/* logged_count - how many lines with @text were logged since the start or the last forget_log. */
uint32_t logged_count(const char *text);
void forget_log(void);

/* ---- time, in a fiber ---- */

/* A sleep ends early if the fiber is cancelled. */
void sleep_ns(uint64_t ns);
void sleep_ms(uint64_t ms);
uint64_t clock_ms(void);
/* in_ms - **Returns** a deadline. */
uint64_t in_ms(uint64_t ms);
uint64_t ms_since(uint64_t begun_ns);

#endif
