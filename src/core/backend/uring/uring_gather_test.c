/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: sleeps gather completions only while many streams are busy, in proportion to them, within a
 * bound, and never in a hurry.
 */
#include <stdarg.h>
#include <stddef.h>
#include <setjmp.h>
#include <cmocka.h>

#include "base/units.h"
#include "core/backend/uring/uring.h"
#include "core/backend/uring/uring_internal.h"
#include "skein/backend.h"
#include "skein/shard.h"

#define STREAM_COUNT 200

static uint64_t windows[STREAM_COUNT];

/* What the first sleep after a window with @busy_count streams waits for. */
static unsigned
wanted_after(struct uring_gather *gather, uint64_t *now_ns, unsigned busy_count, uint64_t passed_ns)
{
    for (int round = 0; round < 3; round++)
        for (unsigned i = 0; i < busy_count; i++)
            gather_count(gather, &windows[i]);
    *now_ns += passed_ns;
    return gather_wanted(gather, *now_ns);
}

static void
test_few_busy_streams_are_not_waited_for(void **state)
{
    struct uring_gather gather;
    uint64_t now_ns = 5 * MS_NS;
    gather_open(&gather);
    gather_wanted(&gather, now_ns);
    assert_int_equal(wanted_after(&gather, &now_ns, 0, MS_NS), 0);
    assert_int_equal(wanted_after(&gather, &now_ns, 1, MS_NS), 0);
    assert_int_equal(wanted_after(&gather, &now_ns, 7, MS_NS), 1);
}

static void
test_many_are_in_proportion_and_bounded(void **state)
{
    struct uring_gather gather;
    uint64_t now_ns = 5 * MS_NS;
    gather_open(&gather);
    gather_wanted(&gather, now_ns);
    assert_int_equal(wanted_after(&gather, &now_ns, 8, MS_NS), 2);
    assert_int_equal(wanted_after(&gather, &now_ns, 47, MS_NS), 11);
    assert_int_equal(wanted_after(&gather, &now_ns, 52, MS_NS), 26);
    assert_int_equal(wanted_after(&gather, &now_ns, STREAM_COUNT, MS_NS), 32);
    /* Within a window the last one's figure stands. */
    assert_int_equal(wanted_after(&gather, &now_ns, 8, MS_NS / 2), 32);
}

static void
test_what_was_busy_long_ago_does_not_count(void **state)
{
    struct uring_gather gather;
    uint64_t now_ns = 5 * MS_NS;
    gather_open(&gather);
    gather_wanted(&gather, now_ns);
    assert_int_equal(wanted_after(&gather, &now_ns, 100, 2 * MS_NS), 0);
    assert_int_equal(wanted_after(&gather, &now_ns, 100, MS_NS), 32);
    assert_int_equal(wanted_after(&gather, &now_ns, 0, 10 * MS_NS), 0);
}

static void
test_never_is_never(void **state)
{
    struct uring_gather gather;
    uint64_t now_ns = 5 * MS_NS;
    gather_open(&gather);
    gather.gather_ns = SKEIN_GATHER_NEVER;
    gather_wanted(&gather, now_ns);
    assert_int_equal(wanted_after(&gather, &now_ns, 100, MS_NS), 0);
}

/* A sleep that gathers in vain has used up a part of the time that there was. */
static void
test_timers_are_not_late(void **state)
{
    struct skein_backend *backend;
    if (uring_open(&backend, 1) < 0)
        skip();
    struct uring_gather *gather = &((struct uring *)(void *)backend)->gather;
    uint64_t now_ns = backend->ops->now_ns(backend);
    gather->gather_ns = 300 * MS_NS;
    gather->wanted = 32;
    gather->begun_ns = now_ns;
    uint64_t deadline_ns = now_ns + 310 * MS_NS;
    backend->ops->wait(backend, deadline_ns);
    now_ns = backend->ops->now_ns(backend);
    assert_in_range(now_ns, deadline_ns, deadline_ns + 250 * MS_NS);
    uring_close(backend);
}

static void
test_a_hurry_ends_with_the_first_completion(void **state)
{
    struct skein_backend *backend;
    if (uring_open(&backend, 1) < 0)
        skip();
    struct uring_gather *gather = &((struct uring *)(void *)backend)->gather;
    uint64_t now_ns = backend->ops->now_ns(backend);
    gather->gather_ns = 10000 * MS_NS;
    gather->wanted = 32;
    gather->begun_ns = now_ns;
    backend->hurry_count = 1;
    backend->ops->wake(backend);
    backend->ops->wait(backend, SKEIN_NEVER);
    assert_true(backend->ops->now_ns(backend) < now_ns + gather->gather_ns);
    uring_close(backend);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_few_busy_streams_are_not_waited_for),
        cmocka_unit_test(test_many_are_in_proportion_and_bounded),
        cmocka_unit_test(test_what_was_busy_long_ago_does_not_count),
        cmocka_unit_test(test_never_is_never),
        cmocka_unit_test(test_timers_are_not_late),
        cmocka_unit_test(test_a_hurry_ends_with_the_first_completion),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
