/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: where guards split mappings the limit of stacks is an answer and none is lost; a stack that
 * becomes cold loses its pages and keeps its guard; depth is measured, for each fiber anew.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include <cmocka.h>

#include "tests/support/check.h"
#include "tests/support/clock_world.h"
#include "core/stack/stack.h"
#include "skein/log.h"
#include "skein/metrics.h"

#define COUNT_MAX 32765 /* two mappings each, of the kernel's default */

static size_t
exhaust(struct skein_stack_pool *pool, struct core_stack **out_stacks)
{
    size_t count = 0;
    while (count < COUNT_MAX && (out_stacks[count] = stack_acquire(pool, SKEIN_STACK_TINY)))
        count++;
    return count;
}

static size_t
count_mappings(void)
{
    size_t count = 0;
    FILE *file = fopen("/proc/self/maps", "re");
    if (!file)
        return 0;
    for (int c; (c = getc_unlocked(file)) != EOF;)
        count += c == '\n';
    fclose(file);
    return count;
}

static void
note_remedy(void *is_named, const char *line, uint64_t bytes)
{
    *(bool *)is_named |= memmem(line, bytes, "vm.max_map_count", 16) != NULL;
}

static void
pools_share_the_mappings_of_the_process(void **state)
{
    static struct core_stack *first[COUNT_MAX], *second[COUNT_MAX];
    const struct skein_stack_pool_options options = {.guard = SKEIN_STACK_GUARD_SPLIT};
    struct skein_stack_pool *one = skein_stack_pool_open_with(&options);
    struct skein_stack_pool *other = skein_stack_pool_open_with(&options);
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    bool is_named = false;
    sink.owner = &is_named;
    sink.write = note_remedy;
    skein_log_set_sink(&sink);
    size_t first_count = exhaust(one, first), second_count = exhaust(other, second);
    bool is_limited = first_count < COUNT_MAX; /* some systems have raised the sysctl */
    if (is_limited) {
        assert_true(is_named && first_count > 29000);
        assert_null(stack_acquire(one, SKEIN_STACK_LARGE));
        assert_in_range(second_count, 1, 100); /* enough for a shard to start */
        assert_true(count_mappings() < 62000);
    }
    while (second_count > 0)
        stack_release(second[--second_count], "any");

    /* A few fibers that live on, all over the first pool, do not keep the rest from the other. */
    for (size_t i = 0; i < first_count; i++)
        if (i % 50 != 0)
            stack_release(first[i], "any");
    second_count = exhaust(other, second);
    assert_true(second_count > 26000);
    assert_true(!is_limited || count_mappings() < 62000);
    while (second_count > 0)
        stack_release(second[--second_count], "any");
    for (size_t i = 0; i < first_count; i += 50)
        stack_release(first[i], "any");
    struct skein_stack_stats stats;
    skein_stack_pool_stats(other, SKEIN_STACK_TINY, &stats);
    assert_int_equal(stats.used_count, 0);
    assert_true(stats.mapped_count < COUNT_MAX / 2); /* whole slabs went back */
    skein_log_set_sink(NULL);
    skein_stack_pool_close(one);
    skein_stack_pool_close(other);
}

/* Whether the byte can be written: the kernel tells without a fault of ours. */
static bool
writable(char *at)
{
    int ends[2];
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(write(ends[1], "x", 1), 1);
    bool ok = read(ends[0], at, 1) == 1;
    close(ends[0]);
    close(ends[1]);
    return ok;
}

static void
check_cold_stack(enum skein_stack_guard guard)
{
    struct skein_stack_pool_options options = {.guard = guard, .free_count_max = 1};
    struct skein_stack_pool *pool = skein_stack_pool_open_with(&options);
    struct core_stack *stacks[3];
    for (int i = 0; i < 3; i++) {
        stacks[i] = stack_acquire(pool, SKEIN_STACK_SMALL);
        assert_non_null(stacks[i]);
        assert_true(writable(stacks[i]->low));
        assert_false(writable(stacks[i]->low - 1));
        assert_true(stack_guards(stacks[i], stacks[i]->low - 1));
        assert_false(stack_guards(stacks[i], stacks[i]->low));
        assert_int_equal(stack_used_bytes(stacks[i]), stacks[i]->usable_bytes);
    }
    char *low = stacks[1]->low;
    stack_release(stacks[0], "hot");
    stack_release(stacks[1], "cold");
    stacks[0] = stack_acquire(pool, SKEIN_STACK_SMALL);
    stacks[1] = stack_acquire(pool, SKEIN_STACK_SMALL);
    assert_ptr_equal(stacks[1]->low, low);
    assert_int_equal(stack_used_bytes(stacks[1]), 0);
    assert_false(writable(low - 1));
    for (int i = 0; i < 3; i++)
        stack_release(stacks[i], "any");
    skein_stack_pool_close(pool);
}

static void
a_cold_stack_is_clean_and_guarded(void **state)
{
    check_cold_stack(SKEIN_STACK_GUARD_AUTO);
    check_cold_stack(SKEIN_STACK_GUARD_SPLIT);
}

static void
deep(void *arg)
{
    volatile char frame[20000];
    for (size_t i = 0; i < sizeof(frame); i++)
        frame[i] = 1;
    skein_yield();
    *(char *)arg = frame[5];
}

static void
shallow(void *arg)
{
    *(char *)arg = 1;
}

struct text {
    char bytes[32768];
    size_t count;
};

static int
put(void *owner, const char *bytes, size_t count)
{
    struct text *text = owner;
    if (count >= sizeof(text->bytes) - text->count)
        return -SKEIN_ETOOBIG;
    memcpy(text->bytes + text->count, bytes, count);
    text->count += count;
    return 0;
}

static const char *
metrics_text(struct text *text)
{
    struct skein_snapshot *snapshot = skein_metrics_snapshot_open();
    uint64_t cursor = 0;
    while (skein_metrics_snapshot(skein_shard_metrics(), snapshot, &cursor, 100, 0))
        ;
    int rc = skein_snapshot_write(snapshot, SKEIN_FORMAT_PROMETHEUS, 0, put, text);
    skein_snapshot_close(snapshot);
    return rc == 0 ? text->bytes : "";
}

static int
measured_main(void *arg)
{
    struct skein_stack_pool *pool = arg;
    struct skein_stack_stats stats;
    struct skein_scope scope;
    struct check check = {0};
    char value = 0;
    skein_scope_init(&scope);
    skein_stack_pool_stats(pool, SKEIN_STACK_SMALL, &stats);
    CHECK(&check, stats.high_water_bytes == 0);
    CHECK(&check, skein_spawn(&scope, "shallow", shallow, &value, SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
    skein_stack_pool_stats(pool, SKEIN_STACK_SMALL, &stats);
    CHECK(&check, stats.high_water_bytes > 0 && stats.high_water_bytes < 15000);
    CHECK(&check, strcmp(stats.high_water_name, "shallow") == 0);
    CHECK(&check, skein_spawn(&scope, "a deep fiber with a very long name indeed", deep, &value,
                              SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
    CHECK(&check, skein_spawn(&scope, "shallow", shallow, &value, SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
    skein_stack_pool_stats(pool, SKEIN_STACK_SMALL, &stats);
    CHECK(&check, stats.high_water_bytes >= 20000 && stats.high_water_bytes < 60000);
    CHECK(&check, strcmp(stats.high_water_name, "a deep fiber with a very long n") == 0);
    CHECK(&check, stats.free_count == 1);
    static struct text buffer;
    const char *text = metrics_text(&buffer);
    CHECK(&check, strstr(text, "skein_stacks_used{class=\"large\"} 1\n") != NULL);
    CHECK(&check, strstr(text, "skein_stacks_high_water_bytes{class=\"tiny\"} 0\n") != NULL);
    CHECK(&check, strstr(text, "skein_stacks_high_water_bytes{class=\"small\"} 2") != NULL);
    return (int)check.failed_count;
}

static void
depth_is_measured(void **state)
{
    struct clock_world world;
    struct skein_stack_pool_options options = {.measure = true};
    struct skein_stack_pool *pool = skein_stack_pool_open_with(&options);
    clock_world_open(&world);
    struct skein_shard_options shard_options = {.stacks = pool};
    assert_int_equal(clock_world_run(&world, shard_options, measured_main, pool), 0);
    clock_world_close(&world);
    skein_stack_pool_close(pool);
}

static void
a_free_huge_stack_gives_its_pages_back(void **state)
{
    const size_t deep_bytes = 8000 << 10;
    struct skein_stack_pool *pool = skein_stack_pool_open();
    struct core_stack *stack = stack_acquire(pool, SKEIN_STACK_HUGE);
    assert_true(stack->usable_bytes >= deep_bytes);
    memset(stack->low + stack->usable_bytes - deep_bytes, 1, deep_bytes);
    assert_int_equal(stack_used_bytes(stack), deep_bytes);
    stack_release(stack, "deep");
    assert_ptr_equal(stack_acquire(pool, SKEIN_STACK_HUGE), stack);
#ifdef __linux__ /* other kernels take the pages only when they need them */
    assert_in_range(stack_used_bytes(stack), 1, deep_bytes / 16);
#endif
    stack_release(stack, "shallow");
    skein_stack_pool_close(pool);
}

static void
end_at_once(void *unused)
{
}

static int
burst_main(void *pool)
{
    enum { FIBER_COUNT = 2000 };
    struct skein_stack_stats after_burst, later;
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (int i = 0; i < FIBER_COUNT; i++)
        skein_assert(skein_spawn(&scope, "burst", end_at_once, NULL, SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
    skein_stack_pool_stats(pool, SKEIN_STACK_SMALL, &after_burst);
    int rc = skein_sleep(skein_deadline_in(UINT64_C(5000000000)));
    skein_stack_pool_stats(pool, SKEIN_STACK_SMALL, &later);
    return rc == 0 && after_burst.free_count == FIBER_COUNT && later.free_count == 1024 ? 0 : -1;
}

static void
the_stacks_of_a_burst_are_kept_for_a_while(void **state)
{
    struct clock_world world;
    struct skein_stack_pool *pool = skein_stack_pool_open();
    clock_world_open(&world);
    struct skein_shard_options shard_options = {.stacks = pool};
    assert_int_equal(clock_world_run(&world, shard_options, burst_main, pool), 0);
    clock_world_close(&world);
    skein_stack_pool_close(pool);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(pools_share_the_mappings_of_the_process),
        cmocka_unit_test(a_cold_stack_is_clean_and_guarded),
        cmocka_unit_test(depth_is_measured),
        cmocka_unit_test(the_stacks_of_a_burst_are_kept_for_a_while),
        cmocka_unit_test(a_free_huge_stack_gives_its_pages_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
