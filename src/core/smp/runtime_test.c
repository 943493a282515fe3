/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: what is said once, to skein_runtime_run or on the thread that calls it, holds on every
 * shard: where logs go, from which level on, and whether stacks are measured.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "tests/support/check.h"
#include "core/sched/internal.h"
#include "skein/log.h"
#include "skein/runtime.h"

#define SHARDS 3

/* Lines by the number at their end. */
struct lines {
    unsigned counts[SHARDS], others;
};

static uint64_t
wall_ns(void *owner)
{
    return 0;
}

static void
count_line(void *owner, const char *line, uint64_t line_bytes)
{
    struct lines *lines = owner;
    if (memmem(line, line_bytes, " stall ", 7)) /* on a busy machine, any turn can take long */
        return;
    unsigned shard = (unsigned)(line[line_bytes - 2] - '0');
    __atomic_add_fetch(shard < SHARDS ? &lines->counts[shard] : &lines->others, 1,
                       __ATOMIC_RELAXED);
}

static int64_t
speak(void *arg)
{
    skein_log(SKEIN_LOG_DEBUG, "test", "too quiet", "shard=%u", skein_shard_index());
    skein_log(SKEIN_LOG_WARN, "test", "spoken", "shard=%u", skein_shard_index());
    return 0;
}

static int64_t
high_water_bytes(void *arg)
{
    struct skein_stack_stats stats;
    skein_stack_pool_stats(fiber_self()->shard->stacks, SKEIN_STACK_SMALL, &stats);
    return (int64_t)stats.high_water_bytes;
}

static int
main_fiber(void *arg)
{
    const bool *measured = arg;
    int64_t depths[SHARDS];
    int failed_count = skein_call_all(speak, NULL, NULL, SKEIN_NEVER) != 0;
    failed_count += skein_call_all(high_water_bytes, NULL, depths, SKEIN_NEVER) != 0;
    for (int i = 0; i < SHARDS; i++)
        failed_count += (depths[i] > 0) != *measured;
    return failed_count;
}

static void
run(bool measured)
{
    struct skein_runtime_options options = {.shard_count = SHARDS, .measure_stacks = measured};
    char why[SKEIN_WHY_BYTES_MAX];
    int failed_count = -1;
    assert_int_equal(skein_runtime_run(&options, main_fiber, &measured, &failed_count, why), 0);
    assert_int_equal(failed_count, 0);
}

static void
shards_log_as_their_caller_does(void **state)
{
    struct lines lines = {.others = 0};
    struct skein_log_sink sink = {
        .owner = &lines, .level = SKEIN_LOG_INFO, .wall_ns = wall_ns, .write = count_line};
    assert_null(skein_log_set_sink(&sink));
    run(false);
    assert_ptr_equal(skein_log_set_sink(NULL), &sink);
    for (int i = 0; i < SHARDS; i++)
        assert_int_equal(lines.counts[i], 1);
    assert_int_equal(lines.others, 0);
    run(false); /* without a sink */
    assert_int_equal(lines.counts[0], 1);
}

/* Points standard error at a non-blocking pipe. Returns the descriptor that it had. */
static int
capture_errors(int ends[2])
{
    int saved = dup(STDERR_FILENO);
    assert_int_equal(pipe2(ends, O_NONBLOCK), 0);
    assert_int_equal(dup2(ends[1], STDERR_FILENO), STDERR_FILENO);
    return saved;
}

static void
end_capture(int saved, int ends[2], char out_text[4096])
{
    dup2(saved, STDERR_FILENO);
    ssize_t count = read(ends[0], out_text, 4095);
    out_text[count > 0 ? count : 0] = '\0';
    close(saved);
    close(ends[0]);
    close(ends[1]);
}

static void
warnings_need_no_sink(void **state)
{
    char text[4096];
    int ends[2], saved = capture_errors(ends);
    run(false);
    end_capture(saved, ends, text);
    assert_non_null(strstr(text, " warn test spoken shard=2\n"));
    assert_null(strstr(text, "too quiet"));
    assert_null(skein_log_set_sink(NULL));
}

static void
a_program_outlives_the_reader_of_its_log(void **state)
{
    char text[4096];
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    int ends[2], saved = capture_errors(ends);
    signal(SIGPIPE, SIG_DFL);
    close(ends[0]);
    skein_log_set_sink(&sink);
    skein_log(SKEIN_LOG_WARN, "test", "lost", NULL);
    dup2(saved, STDERR_FILENO);
    close(saved);
    close(ends[1]);
    saved = capture_errors(ends);
    skein_log(SKEIN_LOG_WARN, "test", "kept", NULL);
    skein_log_set_sink(NULL);
    end_capture(saved, ends, text);
    assert_non_null(strstr(text, " warn log \"lines were lost\" count=1\n"));
}

static void
lost_lines_are_reported(void **state)
{
    char text[4096] = "";
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    int ends[2], saved = capture_errors(ends);
    skein_log_set_sink(&sink);
    while (write(ends[1], text, sizeof(text)) > 0)
        continue;
    for (int i = 0; i < 3; i++)
        skein_log(SKEIN_LOG_WARN, "test", "lost", NULL);
    while (read(ends[0], text, sizeof(text)) > 0)
        continue;
    skein_log(SKEIN_LOG_WARN, "test", "kept", NULL);
    skein_log_set_sink(NULL);
    end_capture(saved, ends, text);
    assert_non_null(strstr(text, " warn log \"lines were lost\" count=3\n"));
    assert_non_null(strstr(text, " warn test kept\n"));
}

static void
stacks_are_measured_when_asked_for(void **state)
{
    run(true);
}

static void
the_outputs_may_be_null(void **state)
{
    struct skein_runtime_options options = {.shard_count = 100000};
    bool measured = false;
    assert_int_equal(skein_runtime_run(&options, main_fiber, &measured, NULL, NULL),
                     -SKEIN_EINVALID);
    options.shard_count = SHARDS;
    assert_int_equal(skein_runtime_run(&options, main_fiber, &measured, NULL, NULL), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_outputs_may_be_null),
        cmocka_unit_test(shards_log_as_their_caller_does),
        cmocka_unit_test(warnings_need_no_sink),
        cmocka_unit_test(lost_lines_are_reported),
        cmocka_unit_test(a_program_outlives_the_reader_of_its_log),
        cmocka_unit_test(stacks_are_measured_when_asked_for),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
