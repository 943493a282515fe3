/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: skein_for_each executes every index once, so many at a time and no more; what fails, a
 * cancelled caller and a deadline end the rest, and nothing is left running.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "tests/support/check.h"
#include "tests/support/clock_world.h"
#include "skein/sync.h"

#define ITEMS 20u
#define EIO_AT 7u

struct fixture {
    struct check check;
    unsigned begun_count[ITEMS];
    unsigned running_count, running_max, all_count;
    bool fails;
    int cancelled_count;
    int rc;
    struct clock_world *world;
    struct skein_task caller;
};

static void
run(int (*main_fn)(void *arg), uint32_t fiber_count_max)
{
    struct clock_world world;
    struct fixture f = {.world = &world};
    clock_world_open(&world);
    struct skein_shard_options options = {.fiber_count_max = fiber_count_max};
    assert_int_equal(clock_world_run(&world, options, main_fn, &f), 42);
    clock_world_close(&world);
    assert_int_equal(f.check.failed_count, 0);
}

static int
item(void *arg, size_t index)
{
    struct fixture *f = arg;
    CHECK(&f->check, index < ITEMS && f->begun_count[index]++ == 0);
    CHECK(&f->check, index == 0 || f->begun_count[index - 1] == 1);
    f->all_count++;
    if (++f->running_count > f->running_max)
        f->running_max = f->running_count;
    int rc = skein_sleep(skein_deadline_in(100 + index % 3));
    f->running_count--;
    f->cancelled_count += rc == -SKEIN_ECANCELED;
    return rc < 0 ? rc : f->fails && index == EIO_AT ? -EIO : (int)index;
}

static int
every_index_main(void *arg)
{
    struct fixture *f = arg;
    CHECK(&f->check, skein_for_each(0, 3, item, f) == 0);
    CHECK(&f->check, f->all_count == 0);
    CHECK(&f->check, skein_for_each(ITEMS, 3, item, f) == 0);
    CHECK(&f->check, f->all_count == ITEMS && f->running_max == 3);
    memset(f->begun_count, 0, sizeof(f->begun_count));
    CHECK(&f->check, skein_for_each(ITEMS, SIZE_MAX, item, f) == 0);
    CHECK(&f->check, f->all_count == 2 * ITEMS && f->running_max == ITEMS);
    return 42;
}

static void
every_index_once(void **state)
{
    run(every_index_main, 0);
}

static int
failure_main(void *arg)
{
    struct fixture *f = arg;
    f->fails = true;
    CHECK(&f->check, skein_for_each(ITEMS, 4, item, f) == -EIO);
    CHECK(&f->check, f->running_count == 0 && f->cancelled_count == 3);
    CHECK(&f->check, f->all_count > EIO_AT && f->all_count < ITEMS);
    return 42;
}

static void
a_failure_ends_the_rest(void **state)
{
    run(failure_main, 0);
}

static void
each_of_a_cancelled(void *arg)
{
    struct fixture *f = arg;
    f->rc = skein_for_each(ITEMS, 2, item, f);
}

static int
interrupted_main(void *arg)
{
    struct fixture *f = arg;
    struct skein_scope scope;
    struct skein_deadline deadline;
    skein_scope_init(&scope);
    CHECK(&f->check, skein_spawn(&scope, "outer", each_of_a_cancelled, f, SKEIN_STACK_SMALL) == 0);
    CHECK(&f->check, skein_sleep(skein_deadline_in(150)) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(&f->check, f->rc == -SKEIN_ECANCELED && f->cancelled_count == 2 && f->all_count == 4);
    memset(f->begun_count, 0, sizeof(f->begun_count));
    skein_deadline_push(&deadline, skein_deadline_in(50));
    CHECK(&f->check, skein_for_each(ITEMS, 2, item, f) == -SKEIN_ETIMEDOUT);
    skein_deadline_pop(&deadline);
    CHECK(&f->check, f->all_count == 6 && f->running_count == 0);
    return 42;
}

static void
its_caller_takes_all_along(void **state)
{
    run(interrupted_main, 0);
}

/* Never suspends. The fourth call takes until the deadline. */
static int
computes(void *arg, size_t index)
{
    struct fixture *f = arg;
    f->all_count++;
    if (index == 3)
        f->world->now_ns += 50;
    return 0;
}

static int
cancels_the_caller(void *arg, size_t index)
{
    struct fixture *f = arg;
    f->all_count++;
    if (index == 3)
        skein_task_cancel(&f->caller);
    return 0;
}

static int
each_until_cancelled(void *arg)
{
    return skein_for_each(ITEMS, 2, cancels_the_caller, arg);
}

static int
never_waiting_main(void *arg)
{
    struct fixture *f = arg;
    struct skein_deadline deadline;
    skein_deadline_push(&deadline, skein_deadline_in(50));
    CHECK(&f->check, skein_for_each(ITEMS, 2, computes, f) == -SKEIN_ETIMEDOUT);
    CHECK(&f->check, f->all_count == 4);
    skein_shield(true);
    CHECK(&f->check, skein_for_each(ITEMS, 2, computes, f) == 0);
    skein_shield(false);
    skein_deadline_pop(&deadline);

    f->all_count = 0;
    CHECK(&f->check, skein_task_spawn(&f->caller, skein_shard_scope(), "caller",
                                      each_until_cancelled, f, SKEIN_STACK_SMALL) == 0);
    CHECK(&f->check, skein_task_join(&f->caller, SKEIN_NEVER, &f->rc) == 0);
    CHECK(&f->check, f->rc == -SKEIN_ECANCELED && f->all_count == 4);
    return 42;
}

static void
calls_that_never_wait_are_stopped_too(void **state)
{
    run(never_waiting_main, 0);
}

/* Three fibers at most, the main one among them. */
static int
no_room_main(void *arg)
{
    struct fixture *f = arg;
    CHECK(&f->check, skein_for_each(ITEMS, 10, item, f) == 0);
    CHECK(&f->check, f->all_count == ITEMS && f->running_max == 2);
    return 42;
}

static int
no_room_at_all_main(void *arg)
{
    struct fixture *f = arg;
    CHECK(&f->check, skein_for_each(ITEMS, 10, item, f) == -SKEIN_EAGAIN);
    CHECK(&f->check, f->all_count == 0);
    return 42;
}

static void
fewer_fibers_do_it_too(void **state)
{
    run(no_room_main, 3);
    run(no_room_at_all_main, 1);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_index_once),
        cmocka_unit_test(a_failure_ends_the_rest),
        cmocka_unit_test(its_caller_takes_all_along),
        cmocka_unit_test(calls_that_never_wait_are_stopped_too),
        cmocka_unit_test(fewer_fibers_do_it_too),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
