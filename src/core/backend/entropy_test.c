/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: skein_random never repeats buffered bytes, neither within a process nor after a fork. */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

#include "skein/runtime.h"
#include "skein/shard.h"

#define DRAW_COUNT 1000

static void
draw(uint64_t *out_values)
{
    for (size_t i = 0; i < DRAW_COUNT; i++) {
        out_values[i] = skein_random();
        /* A draw of another size leaves an odd number of bytes in the buffer. */
        if (i % 7 == 0)
            skein_entropy((char[3]){0}, 3);
    }
}

static int
draw_in_both_processes(void *arg)
{
    uint64_t *values = arg;
    const ssize_t bytes = DRAW_COUNT * sizeof(values[0]);
    int ends[2], status = -1;
    draw(values);
    pid_t child = pipe(ends) == 0 ? fork() : -1;
    draw(values + DRAW_COUNT);
    if (child == 0)
        _exit(write(ends[1], values + DRAW_COUNT, bytes) != bytes);
    if (child < 0 || waitpid(child, &status, 0) != child || status != 0)
        return -1;
    ssize_t count = read(ends[0], values + (size_t)2 * DRAW_COUNT, bytes);
    close(ends[0]);
    close(ends[1]);
    return count == bytes ? 0 : -1;
}

static int
compare(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

static void
no_value_repeats(void **state)
{
    static uint64_t values[3 * DRAW_COUNT];
    const size_t count = sizeof(values) / sizeof(values[0]);
    struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    int result = -1;
    assert_int_equal(skein_runtime_run(&options, draw_in_both_processes, values, &result, why), 0);
    assert_int_equal(result, 0);
    qsort(values, count, sizeof(values[0]), compare);
    for (size_t i = 1; i < count; i++)
        assert_true(values[i] != values[i - 1]);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(no_value_repeats)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
