/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: calls between shards that cannot begin, or begin too late, say why and leave nothing
 * behind; of many results the lowest shard's failure counts, and the others are still there. What
 * works is in the suite of tests/conformance; here are its limits.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "tests/support/check.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "skein/service.h"

#define SHARDS 3u

static void
run(int (*main_fn)(void *arg), uint32_t fiber_count_max)
{
    struct skein_runtime_options options = {.shard_count = SHARDS,
                                            .fiber_count_max = fiber_count_max};
    struct check check = {0};
    char why[SKEIN_WHY_BYTES];
    int result = 0;
    assert_int_equal(skein_runtime_run(&options, main_fn, &check, &result, why), 0);
    assert_int_equal(result, 42);
    assert_int_equal(check.failed_count, 0);
}

static int64_t
count_up(void *arg)
{
    return ++*(int *)arg;
}

/* ---- no room for another fiber there ---- */

static int64_t
until_cancelled(void *arg)
{
    return skein_sleep(SKEIN_NEVER);
}

static void
occupy(void *arg)
{
    CHECK(arg, skein_call(1, until_cancelled, NULL, SKEIN_NEVER) == -SKEIN_ECANCELED);
}

static int
crowded_main(void *arg)
{
    struct skein_scope scope;
    int count = 0;
    skein_scope_init(&scope);
    /* Four fibers a shard: there the main one and three calls, here this one and who makes them. */
    for (int i = 0; i < 3; i++)
        CHECK(arg, skein_spawn(&scope, "occupy", occupy, arg, SKEIN_STACK_SMALL) == 0);
    skein_yield();
    CHECK(arg, skein_call(1, count_up, &count, SKEIN_NEVER) == -SKEIN_EAGAIN);
    CHECK(arg, count == 0);
    CHECK(arg, skein_call(2, count_up, &count, SKEIN_NEVER) == 1);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(arg, skein_call(1, count_up, &count, SKEIN_NEVER) == 2);
    return 42;
}

static void
a_full_shard_refuses_and_serves_again(void **state)
{
    run(crowded_main, 4);
}

/* ---- cancelled, and too late ---- */

static int64_t
goes_on_all_the_same(void *arg)
{
    skein_shield(true);
    int rc = skein_sleep(skein_deadline_in(2000000));
    skein_shield(false);
    return rc == 0 ? count_up(arg) : rc;
}

static void
call_cancelled(void *arg)
{
    int count = 0;
    int64_t results[SHARDS] = {7, 7, 7};
    CHECK(arg, skein_call(1, count_up, &count, SKEIN_NEVER) == -SKEIN_ECANCELED);
    CHECK(arg, skein_call_all(count_up, &count, results, SKEIN_NEVER) == -SKEIN_ECANCELED);
    CHECK(arg, count == 0 && results[0] == 7);
}

static int
interrupted_main(void *arg)
{
    struct skein_scope scope;
    int count = 0;
    skein_scope_init(&scope);
    CHECK(arg, skein_spawn(&scope, "cancelled", call_cancelled, arg, SKEIN_STACK_SMALL) == 0);
    skein_scope_cancel(&scope);
    skein_scope_join(&scope);
    CHECK(arg, skein_call(1, until_cancelled, NULL, skein_deadline_in(1000)) == -SKEIN_ETIMEDOUT);
    /* It is waited for, since it uses what is here; and a result beats the deadline. */
    CHECK(arg, skein_call(1, goes_on_all_the_same, &count, skein_deadline_in(1000)) == 1);
    CHECK(arg, count == 1);
    return 42;
}

static void
what_runs_there_is_waited_for(void **state)
{
    run(interrupted_main, 0);
}

/* ---- many results ---- */

static int64_t
fails_but_on_0(void *arg)
{
    return skein_shard_index() == 0 ? 5 : -(int64_t)skein_shard_index() * 100;
}

static int64_t
own_number(void *arg)
{
    return skein_shard_index();
}

static int64_t
as_digits(int64_t so_far, int64_t result)
{
    return so_far * 10 + result;
}

static int
results_main(void *arg)
{
    int64_t results[SHARDS] = {0}, value = 77;
    CHECK(arg, skein_call_all(fails_but_on_0, NULL, results, SKEIN_NEVER) == -100);
    CHECK(arg, results[0] == 5 && results[1] == -100 && results[2] == -200);
    CHECK(arg, skein_call_all(fails_but_on_0, NULL, NULL, SKEIN_NEVER) == -100);
    CHECK(arg, skein_map_reduce(fails_but_on_0, NULL, as_digits, 0, &value, SKEIN_NEVER) == -100);
    CHECK(arg, value == 77);
    CHECK(arg, skein_map_reduce(own_number, NULL, as_digits, 9, &value, SKEIN_NEVER) == 0);
    CHECK(arg, value == 9012);
    return 42;
}

static void
the_lowest_failure_counts(void **state)
{
    run(results_main, 0);
}

/* ---- services on shards that are full ---- */

struct tenant {
    struct skein_scope *scope;
    unsigned *stopped_count;
    unsigned fiber_count;
};

static int
tenant_start(void *local, struct skein_scope *scope, void *arg)
{
    *(struct tenant *)local = (struct tenant){scope, arg, 0};
    return 0;
}

static void
tenant_stop(void *local)
{
    const struct tenant *tenant = local;
    __atomic_add_fetch(tenant->stopped_count, tenant->fiber_count > 0, __ATOMIC_RELAXED);
}

static void
stay(void *arg)
{
    (void)!skein_sleep(SKEIN_NEVER);
}

/* Between two fibers, so that none is left over. */
static void
fill_shard(void *arg)
{
    struct tenant *tenant = skein_service_local(arg);
    while (skein_spawn(tenant->scope, "tenant", stay, NULL, SKEIN_STACK_SMALL) == 0)
        tenant->fiber_count++;
}

static int
full_service_main(void *arg)
{
    static const struct skein_service_ops ops = {
        .bytes = sizeof(struct tenant), .start = tenant_start, .stop = tenant_stop};
    struct skein_service *service;
    unsigned stopped_count = 0;
    int count = 0;
    CHECK(arg, skein_service_start(&service, &ops, &stopped_count) == 0);
    for (unsigned i = 0; i < SHARDS; i++)
        CHECK(arg, skein_post(i, fill_shard, service) == 0);
    while (skein_call(SHARDS - 1, count_up, &count, SKEIN_NEVER) != -SKEIN_EAGAIN)
        skein_yield();
    skein_service_stop(service);
    CHECK(arg, stopped_count == SHARDS);
    CHECK(arg, skein_call_all(own_number, NULL, NULL, SKEIN_NEVER) == 0);
    return 42;
}

static void
a_service_stops_on_full_shards(void **state)
{
    run(full_service_main, 20);
}

/* ---- the end ---- */

static struct {
    bool refused, also_posts;
} last_words;

static void
nothing(void *arg)
{
}

/* Calls on while the run ends: shard 0 is the last to stop, and waits for its detached fibers. */
static void
outlive_main(void *arg)
{
    int count = 0;
    int64_t rc;
    skein_shield(true);
    skein_detach(skein_shard_scope());
    do
        rc = skein_call(1, count_up, &count, SKEIN_NEVER);
    while (rc > 0);
    last_words.refused = rc == -SKEIN_ECLOSED;
    last_words.also_posts =
        skein_thread_post(skein_runtime_self(), 1, nothing, NULL) == -SKEIN_ECLOSED;
    skein_shield(false);
}

static int
ending_main(void *arg)
{
    struct skein_scope scope;
    skein_scope_init(&scope);
    CHECK(arg, skein_spawn(&scope, "last", outlive_main, arg, SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope); /* it has left */
    return 42;
}

static void
a_shard_that_stops_refuses_calls(void **state)
{
    run(ending_main, 0);
    assert_true(last_words.refused);
    assert_true(last_words.also_posts);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_shard_refuses_and_serves_again),
        cmocka_unit_test(what_runs_there_is_waited_for),
        cmocka_unit_test(the_lowest_failure_counts),
        cmocka_unit_test(a_service_stops_on_full_shards),
        cmocka_unit_test(a_shard_that_stops_refuses_calls),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
