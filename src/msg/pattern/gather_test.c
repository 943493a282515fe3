/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: only a dense feed is delayed, and never a sender that waits for answers to its messages. */
#include "msg/pattern/gather.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "base/units.h"

#define WINDOW_NS MS_NS
#define BATCH_BYTES 65536

struct feed {
    struct msg_gather gather;
    uint64_t now_ns;
};

/* The sender has @count messages of @bytes every @gap_ns, but at most @count_max unanswered ones.
 * **Returns** the percentage of @duration_ns that was spent in pauses. */
static uint64_t
run(struct feed *feed, uint64_t duration_ns, uint64_t gap_ns, size_t count, size_t count_max,
    size_t bytes)
{
    uint64_t paused_ns = 0;
    bool pauses = false;
    for (uint64_t end_ns = feed->now_ns + duration_ns; feed->now_ns < end_ns;) {
        uint64_t step_ns = pauses && gap_ns < WINDOW_NS ? WINDOW_NS : gap_ns;
        size_t due_count = count * (size_t)(step_ns / gap_ns);
        feed->now_ns += step_ns;
        feed->gather.count = due_count < count_max ? due_count : count_max;
        feed->gather.bytes = feed->gather.count * bytes;
        pauses = msg_gather_end_turn(&feed->gather, WINDOW_NS, BATCH_BYTES, feed->now_ns);
        paused_ns += pauses ? WINDOW_NS : 0;
    }
    return paused_ns * 100 / duration_ns;
}

static void
a_dense_feed_gathers_until_it_ends(void **state)
{
    struct feed feed = {.now_ns = SECOND_NS};
    assert_int_equal(run(&feed, 7 * MS_NS, 50000, 1, SIZE_MAX, 64), 0);
    assert_in_range(run(&feed, SECOND_NS, 50000, 1, SIZE_MAX, 64), 98, 100);
    assert_int_equal(run(&feed, 20 * MS_NS, 2 * MS_NS, 1, SIZE_MAX, 64), 0);
    assert_in_range(run(&feed, SECOND_NS, 50000, 1, SIZE_MAX, 64), 98, 100);
}

static void
other_feeds_never_wait(void **state)
{
    assert_int_equal(run(&(struct feed){0}, SECOND_NS, 200000, 1, SIZE_MAX, 64), 0);
    /* One has gathered already, and the other fills its batches without waiting. */
    assert_int_equal(run(&(struct feed){0}, SECOND_NS, WINDOW_NS, 20, SIZE_MAX, 64), 0);
    assert_int_equal(run(&(struct feed){0}, SECOND_NS, 50000, 1, SIZE_MAX, 4096), 0);
}

static void
a_sender_that_waits_for_answers_keeps_its_rate(void **state)
{
    for (size_t count = 1; count <= 64; count *= 2)
        assert_int_equal(run(&(struct feed){0}, 10 * SECOND_NS, 100000, count, count, 16), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_dense_feed_gathers_until_it_ends),
        cmocka_unit_test(other_feeds_never_wait),
        cmocka_unit_test(a_sender_that_waits_for_answers_keeps_its_rate),
    };
    return cmocka_run_group_tests_name("msg gather", tests, NULL, NULL);
}
