/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the window fills a long link without a long queue, and stays small on a short or slow one.
 */
#include "base/link_window.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/units.h"

#define MIB (UINT64_C(1) << 20)

/* A sender that waits for each answer. **Returns** the share of the link that it uses, in percent.
 */
static uint64_t
run(struct link_window *window, uint64_t trip_ms, uint64_t bytes_per_ms)
{
    uint64_t busy_ns = 0, all_ns = 0;
    for (int round = 0; round < 100; round++) {
        uint64_t sending_ns = window->bytes * MS_NS / bytes_per_ms;
        busy_ns += sending_ns;
        all_ns += sending_ns + trip_ms * MS_NS;
        link_window_note(window, window->bytes, sending_ns + trip_ms * MS_NS);
        assert_in_range(window->bytes, window->bytes_min, window->bytes_max);
    }
    return busy_ns * 100 / all_ns;
}

static void
test_long_link(void **state)
{
    struct link_window window = link_window_of(MIB / 4, 64 * MIB);
    assert_in_range(run(&window, 40, 100000), 50, 75);
    /* The link becomes twenty times slower. */
    run(&window, 40, 5000);
    assert_true(window.bytes <= MIB / 2);
}

static void
test_no_reason_to_grow(void **state)
{
    struct link_window local = link_window_of(MIB, 64 * MIB), idle = local, slow = local;
    run(&local, 1, 1000000);
    run(&slow, 300, 500);
    for (int round = 0; round < 100; round++)
        link_window_note(&idle, 100, 40 * MS_NS);
    assert_true(local.bytes == MIB && idle.bytes == MIB && slow.bytes == MIB);
}

static void
test_loss(void **state)
{
    struct link_window window = link_window_of(MIB, 16 * MIB);
    run(&window, 300, 1000000);
    assert_int_equal(window.bytes, 16 * MIB);
    link_window_lose(&window);
    assert_int_equal(window.bytes, MIB);
    run(&window, 300, 1000000);
    assert_int_equal(window.bytes, 8 * MIB);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_long_link),
                                       cmocka_unit_test(test_no_reason_to_grow),
                                       cmocka_unit_test(test_loss)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
