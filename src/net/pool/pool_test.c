/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: pools keep to their bounds, reuse what lives, fail over, serve in order and leave nothing
 * behind, on the kernel's sockets. The same cases in virtual time: tests/net. */
#include "tests/support/net_fixture.h"

#include <time.h>

#include "base/mem.h"
#include "net/pool/pool_internal.h"
#include "tests/support/pool_cases.h"

static void
run_cases(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    net_test_run(pool_cases);
    assert_int_equal(net_test_descriptor_count(), before_count);
}

/* Connections without descriptors, and the processor time from their first check to the last. */
struct crowd {
    uint32_t count, checked_count;
    clock_t first, last;
};

static void
trace_nothing(void *arg, struct skein_span *span)
{
}

static int
open_pipe(void *arg, struct skein_stream **out_stream, uint64_t hurry_ns, uint64_t deadline_ns)
{
    struct skein_stream *ends[2];
    skein_assert(skein_stream_pipe(ends, 1) == 0);
    skein_stream_close(ends[1]);
    *out_stream = ends[0];
    return 0;
}

static bool
count_check(void *arg, struct skein_stream *stream, bool check, uint64_t deadline_ns)
{
    struct crowd *crowd = arg;
    if (++crowd->checked_count == 1)
        crowd->first = clock();
    if (crowd->checked_count == crowd->count)
        crowd->last = clock();
    return true;
}

static clock_t
time_of_checks(struct check *check, uint32_t count)
{
    static const struct pool_connector connector = {open_pipe, trace_nothing, count_check};
    struct crowd crowd = {.count = count};
    struct skein_pool_options options = SKEIN_POOL_OPTIONS_INIT;
    struct skein_pool_conn *conns = mem_alloc(count * sizeof(*conns));
    struct skein_pool *pool;
    options.conn_count_max = count;
    options.check_ns = 1;
    options.arg = &crowd;
    skein_assert(skein_pool_open_why(&pool, &options, NULL) == 0);
    pool->connector = &connector;
    CHECK(check, skein_pool_add(pool, (struct skein_target_id){0}, &net_test_loopback, 1) == 0);
    for (uint32_t i = 0; i < count; i++)
        skein_assert(skein_pool_acquire(pool, NULL, &conns[i], SKEIN_NEVER) == 0);
    for (uint32_t i = 0; i < count; i++)
        skein_pool_release(pool, &conns[i], SKEIN_OUTCOME_OK);
    while (crowd.checked_count < count)
        CHECK(check, skein_sleep(skein_deadline_in(MS_NS)) == 0);
    skein_pool_close(pool);
    mem_free(conns);
    return crowd.last - crowd.first;
}

/* Quadratic work would take 1,600 times as long. */
static int
checks_take_linear_time(void *check)
{
    clock_t few = time_of_checks(check, 500), many = time_of_checks(check, 20000);
    CHECK(check, many < 400 * few + CLOCKS_PER_SEC / 50);
    return 0;
}

static void
run_checks_take_linear_time(void **state)
{
    net_test_run(checks_take_linear_time);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases),
                                       cmocka_unit_test(run_checks_take_linear_time)};
    return cmocka_run_group_tests_name("pool", tests, NULL, NULL);
}
