/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: in virtual time, the generator sends exactly the load that was asked for, and an open loop
 * shows a stall that a closed loop hides. tests/kit/ drives real servers. */
#include <errno.h>

#include "base/units.h"
#include "skein/test/property.h"
#include "testkit/load/load.h"
#include "testkit/tests.h"
#include "tests/support/clock_world.h"

/* Answers in 1 ms, except between two times, when it stalls or is down. */
struct server {
    struct skein_load_target base;
    uint64_t from_ns, until_ns;
    bool down;
    bool blocks; /* its calls take their time without suspending */
    int open_count;
    struct skein_load_options options;
    struct skein_load_result result;
    char why[WHY_BYTES];
};

static bool
is_troubled(const struct server *server)
{
    return skein_now_ns() >= server->from_ns && skein_now_ns() < server->until_ns;
}

static int
server_connect(struct skein_load_target *target, void **out_connection, uint64_t deadline_ns,
               char out_why[WHY_BYTES])
{
    struct server *server = *out_connection = target;
    if (server->down && is_troubled(server))
        return -ECONNREFUSED;
    server->open_count++;
    return 0;
}

static int
server_call(void *connection, uint64_t deadline_ns, char out_why[WHY_BYTES])
{
    struct server *server = connection;
    if (server->down && is_troubled(server))
        return -ECONNRESET;
    if (server->blocks) {
        ((struct clock_world *)(void *)skein_shard_backend())->now_ns += MS_NS;
        return 0;
    }
    return skein_sleep((is_troubled(server) ? server->until_ns : skein_now_ns()) + MS_NS);
}

static void
server_disconnect(void *connection)
{
    ((struct server *)connection)->open_count--;
}

static int
load_server(void *arg)
{
    struct server *server = arg;
    return skein_load_run(&server->base, &server->options, &server->result, server->why);
}

static int
run(struct server *server)
{
    struct clock_world world;
    server->base =
        (struct skein_load_target){"fake", server_connect, server_call, server_disconnect};
    skein_load_result_deinit(&server->result);
    clock_world_open(&world);
    int rc = clock_world_run(&world, (struct skein_shard_options){0}, load_server, server);
    clock_world_close(&world);
    assert_int_equal(server->open_count, 0);
    return rc;
}

static void
test_open_loop_shows_a_pause(void **state)
{
    struct server s = {.from_ns = 2 * SECOND_NS,
                       .until_ns = 3 * SECOND_NS,
                       .options = {5 * SECOND_NS, .connection_count = 4, .rate = 200}};
    assert_int_equal(run(&s), 0);
    assert_int_equal(s.result.total.ok_count, 1000);
    assert_in_range(s.result.total.p50_ns, MS_NS, MS_NS + MS_NS / 100);
    assert_in_range(s.result.total.p90_ns, 500 * MS_NS, 550 * MS_NS);
    assert_in_range(s.result.total.p99_ns, 950 * MS_NS, 970 * MS_NS);
    s.options.rate = 0;
    assert_int_equal(run(&s), 0);
    assert_in_range(s.result.total.p999_ns, MS_NS, MS_NS + MS_NS / 100);
    assert_in_range(s.result.total.max_ns, SECOND_NS, SECOND_NS + MS_NS);
    skein_load_result_deinit(&s.result);
}

static void
test_a_blocking_target_keeps_the_intervals(void **state)
{
    struct server s = {.blocks = true, .options = {SECOND_NS, .connection_count = 2}};
    assert_int_equal(run(&s), 0);
    assert_int_equal(s.result.interval_count, 20);
    for (size_t i = 0; i < 20; i++)
        assert_in_range(s.result.intervals[i].ok_count, 45, 55);
    skein_load_result_deinit(&s.result);
}

static void
test_shapes(void **state)
{
    /* Ten connections that take 1 ms make 10,000 a second, as the open loop is told to. */
    for (uint64_t rate = 0; rate <= 10000; rate += 10000) {
        struct server s = {.options = {SECOND_NS, rate ? 20 : 10, rate, SKEIN_LOAD_SPIKE,
                                       .interval_ns = 200 * MS_NS}};
        assert_int_equal(run(&s), 0);
        assert_int_equal(s.result.interval_count, 5);
        for (size_t i = 0; i < 5; i++)
            assert_in_range(s.result.intervals[i].ok_count, i == 2 ? 1980 : 190,
                            i == 2 ? 2020 : 220);
        s.options.shape = SKEIN_LOAD_RAMP;
        assert_int_equal(run(&s), 0);
        for (size_t i = 0; i < 5; i++)
            assert_in_range(s.result.intervals[i].ok_count, 360 + 360 * i, 510 + 360 * i);
        skein_load_result_deinit(&s.result);
    }
}

static void
test_failures_are_counted(void **state)
{
    struct server s = {.from_ns = SECOND_NS,
                       .until_ns = 2 * SECOND_NS,
                       .down = true,
                       .options = {3 * SECOND_NS, .connection_count = 2, .rate = 100}};
    assert_int_equal(run(&s), 0);
    assert_int_equal(s.result.total.error_count, 100);
    assert_int_equal(s.result.total.ok_count, 200);
    assert_string_equal(s.result.first_error, skein_error_text(-ECONNRESET));
    s.from_ns = 0;
    assert_int_equal(run(&s), -ECONNREFUSED);

    /* Ten times what the server can do: every request is accounted for, and the run ends. */
    s = (struct server){.options = {SECOND_NS, 1, 10000, .timeout_ns = 100 * MS_NS}};
    assert_int_equal(run(&s), 0);
    assert_int_equal(s.result.total.ok_count + s.result.total.error_count, 10000);
    assert_in_range(s.result.total.end_ns, SECOND_NS, 1102 * MS_NS);
    s.options.low_percent = 101;
    assert_int_equal(run(&s), -SKEIN_EINVALID);
}

static void
percentiles_are_close(struct skein_prop *t, void *arg)
{
    uint64_t ns = (uint64_t)skein_prop_int(t, "ns", 0, INT64_C(1) << 49);
    struct skein_histogram *histogram = load_histogram_open();
    skein_histogram_record_n(histogram, ns, 99);
    skein_histogram_record(histogram, UINT64_MAX);
    uint64_t p99_ns = skein_histogram_quantile(histogram, 0.99);
    skein_histogram_close(histogram);
    SKEIN_PROP_ASSERT(t, p99_ns >= ns && p99_ns <= ns + ns / 100);
}

static void
test_histogram(void **state)
{
    struct skein_prop_options options = {1};
    assert_int_equal(skein_prop_check("percentiles", percentiles_are_close, NULL, &options), 0);
}

int
load_tests(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_open_loop_shows_a_pause), cmocka_unit_test(test_shapes),
        cmocka_unit_test(test_failures_are_counted), cmocka_unit_test(test_histogram),
        cmocka_unit_test(test_a_blocking_target_keeps_the_intervals)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
