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
#include <string.h>
#include <cmocka.h>

#include "tests/support/check.h"
#include "base/assert.h"
#include "base/mem.h"
#include "base/units.h"
#include "skein/call.h"
#include "skein/fiber.h"
#include "skein/runtime.h"
#include "skein/service.h"

#define SHARDS 3u

static void
run_with(int (*main_fn)(void *arg), struct skein_runtime_options options)
{
    struct check check = {0};
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 0;
    assert_int_equal(skein_runtime_run(&options, main_fn, &check, &result, why), 0);
    assert_int_equal(result, 42);
    assert_int_equal(check.failed_count, 0);
}

static void
run(int (*main_fn)(void *arg), uint32_t fiber_count_max)
{
    run_with(main_fn, (struct skein_runtime_options){.shard_count = SHARDS,
                                                     .fiber_count_max = fiber_count_max});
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
    int64_t results[SHARDS];
    int other_count = 0;
    CHECK(arg, skein_call_others(count_up, &other_count, results, SKEIN_NEVER) == -SKEIN_EAGAIN);
    CHECK(arg, results[0] == 0 && results[1] == -SKEIN_EAGAIN && results[2] == 1);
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
    CHECK(arg, results[0] == -SKEIN_ECANCELED && results[2] == -SKEIN_ECANCELED);
    CHECK(arg, skein_call_others(count_up, &count, results, SKEIN_NEVER) == -SKEIN_ECANCELED);
    CHECK(arg, count == 0 && results[0] == 0 && results[1] == -SKEIN_ECANCELED);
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

static int64_t
beyond_an_int(void *arg)
{
    return -(INT64_C(1) << 32);
}

static int
results_main(void *arg)
{
    int64_t results[SHARDS] = {0}, value = 77;
    CHECK(arg, skein_call_all(fails_but_on_0, NULL, results, SKEIN_NEVER) == -100);
    CHECK(arg, results[0] == 5 && results[1] == -100 && results[2] == -200);
    CHECK(arg, skein_call_all(fails_but_on_0, NULL, NULL, SKEIN_NEVER) == -100);
    CHECK(arg, skein_map_reduce(fails_but_on_0, NULL, as_digits, 0, &value, SKEIN_NEVER) == -100);
    CHECK(arg, skein_map_reduce(beyond_an_int, NULL, as_digits, 0, &value, SKEIN_NEVER) < 0);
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
    CHECK(arg, skein_sharded_service_start(&service, &ops, &stopped_count) == 0);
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

/* ---- a service whose owner stops it when the run ends ---- */

static struct {
    unsigned shard;
    struct skein_service *service;
    unsigned stopped_count;
} owned;

static void
owned_stop(void *local)
{
    __atomic_add_fetch(&owned.stopped_count, 1, __ATOMIC_RELAXED);
}

static void
own_service(void *arg)
{
    stay(NULL);
    skein_service_stop(owned.service);
}

static int64_t
start_owner(void *arg)
{
    static const struct skein_service_ops ops = {
        .bytes = sizeof(struct tenant), .start = tenant_start, .stop = owned_stop};
    CHECK(arg, skein_sharded_service_start(&owned.service, &ops, NULL) == 0);
    return skein_spawn(skein_shard_scope(), "owner", own_service, NULL, SKEIN_STACK_SMALL);
}

static int
owner_main(void *arg)
{
    CHECK(arg, skein_call(owned.shard, start_owner, arg, SKEIN_NEVER) == 0);
    return 42;
}

static void
a_cancelled_owner_stops_its_service(void **state)
{
    for (owned.shard = 0; owned.shard < SHARDS; owned.shard++) {
        owned.stopped_count = 0;
        run(owner_main, 0);
        assert_int_equal(owned.stopped_count, SHARDS);
    }
}

/* ---- invocations that outlast their service ---- */

#define BACKLOG_COUNT 10000

/* It does not suspend, so the calls behind it cannot begin meanwhile. */
static int64_t
compute_briefly(void *arg)
{
    for (uint64_t end_ns = skein_deadline_in(2 * MS_NS); skein_now_ns() < end_ns;)
        continue;
    return 0;
}

static void
fill_backlog(void *arg)
{
    int64_t result = skein_call(1, compute_briefly, NULL, SKEIN_NEVER);
    CHECK(arg, result == 0 || result == -SKEIN_ECANCELED);
}

struct latecomer {
    struct check *check;
    struct skein_service *service;
};

static int64_t
never_invoked(void *local, void *arg)
{
    return 1;
}

static void
invoke_late(void *arg)
{
    const struct latecomer *late = arg;
    CHECK(late->check, skein_service_invoke_on(late->service, 1, never_invoked, NULL,
                                               SKEIN_NEVER) == -SKEIN_ECLOSED);
}

static void
invoke_others_late(void *arg)
{
    const struct latecomer *late = arg;
    CHECK(late->check, skein_service_invoke_others(late->service, never_invoked, NULL, NULL,
                                                   SKEIN_NEVER) == -SKEIN_ECLOSED);
}

static int
outlasting_main(void *arg)
{
    static const struct skein_service_ops ops = {.bytes = sizeof(struct tenant),
                                                 .start = tenant_start};
    struct latecomer late = {.check = arg};
    struct skein_scope occupants, invokers;
    skein_scope_init(&occupants);
    skein_scope_init(&invokers);
    CHECK(arg, skein_sharded_service_start(&late.service, &ops, NULL) == 0);
    for (int i = 0; i < BACKLOG_COUNT; i++)
        CHECK(arg, skein_spawn(&occupants, "occupy", fill_backlog, arg, SKEIN_STACK_SMALL) == 0);
    CHECK(arg, skein_spawn(&invokers, "one", invoke_late, &late, SKEIN_STACK_SMALL) == 0);
    CHECK(arg, skein_spawn(&invokers, "others", invoke_others_late, &late, SKEIN_STACK_SMALL) == 0);
    skein_yield();
    skein_service_stop(late.service);
    /* Overwrite whatever the stop has freed, so that a use of it fails without a sanitizer too. */
    void *blocks[256];
    for (size_t bytes = BASE_COUNT_OF(blocks); bytes > 0; bytes--)
        blocks[bytes - 1] = memset(mem_alloc(bytes), 0x5a, bytes);
    skein_scope_cancel(&occupants);
    skein_scope_join(&invokers);
    skein_scope_join(&occupants);
    for (size_t i = 0; i < BASE_COUNT_OF(blocks); i++)
        mem_free(blocks[i]);
    return 42;
}

static void
an_invocation_that_arrives_after_the_stop_is_refused(void **state)
{
    run_with(outlasting_main,
             (struct skein_runtime_options){.shard_count = SHARDS, .call_count_max = 1});
}

/* ---- many fibers that wait for room ---- */

#define SENDERS 4000u

struct senders {
    int arrived_count;
    unsigned wait_count;
};

static void
arrive(void *arg)
{
    count_up(arg);
}

static void
send_one(void *arg)
{
    struct senders *senders = arg;
    while (skein_post(0, arrive, &senders->arrived_count) < 0 &&
           skein_wait_room(0, SKEIN_NEVER) == 0)
        senders->wait_count++;
}

/* Takes no room when it is offered, which must not keep the waiters after it asleep. */
static void
wait_only(void *arg)
{
    (void)!skein_wait_room(0, SKEIN_NEVER);
}

static int
senders_main(void *arg)
{
    struct senders senders = {0};
    struct skein_scope scope;
    skein_scope_init(&scope);
    for (unsigned i = 0; i < SENDERS; i++)
        CHECK(arg, skein_spawn(&scope, "sender", i / 500 == 1 ? wait_only : send_one, &senders,
                               SKEIN_STACK_SMALL) == 0);
    skein_scope_join(&scope);
    CHECK(arg, skein_call(0, count_up, &senders.arrived_count, SKEIN_NEVER) == SENDERS - 500 + 1);
    CHECK(arg, senders.wait_count <= 2 * SENDERS);
    return 42;
}

static void
waiting_for_room_takes_linear_time(void **state)
{
    run(senders_main, 0);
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

static struct {
    int accepted_count, finished_count, late_rc;
} last_posts;

static void
finish_job(void *arg)
{
    last_posts.finished_count++;
}

static void
start_job(void *arg)
{
    (void)!skein_spawn(skein_shard_scope(), "job", finish_job, NULL, SKEIN_STACK_SMALL);
}

/* Keeps coming back, so that it also runs after the shard's last fiber has ended. */
static void
spawn_and_post_again(void *arg)
{
    last_posts.late_rc = skein_spawn(skein_shard_scope(), "late", nothing, NULL, SKEIN_STACK_SMALL);
    (void)!skein_post(0, spawn_and_post_again, NULL);
}

static int
endless_posts_main(void *arg)
{
    return skein_post(0, spawn_and_post_again, NULL);
}

static int
posting_main(void *arg)
{
    while (skein_post(0, start_job, NULL) == 0)
        last_posts.accepted_count++;
    while (skein_thread_post(skein_runtime_self(), 0, start_job, NULL) == 0)
        last_posts.accepted_count++;
    return 42;
}

static void
the_last_posts_run_and_may_spawn(void **state)
{
    struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 0;
    assert_int_equal(skein_runtime_run(&options, posting_main, NULL, &result, why), 0);
    assert_true(last_posts.accepted_count > 1000);
    assert_int_equal(last_posts.finished_count, last_posts.accepted_count);
    assert_int_equal(skein_runtime_run(&options, endless_posts_main, NULL, &result, why), 0);
    assert_int_equal(last_posts.late_rc, -SKEIN_ECLOSED);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_full_shard_refuses_and_serves_again),
        cmocka_unit_test(what_runs_there_is_waited_for),
        cmocka_unit_test(the_lowest_failure_counts),
        cmocka_unit_test(a_service_stops_on_full_shards),
        cmocka_unit_test(a_cancelled_owner_stops_its_service),
        cmocka_unit_test(an_invocation_that_arrives_after_the_stop_is_refused),
        cmocka_unit_test(waiting_for_room_takes_linear_time),
        cmocka_unit_test(a_shard_that_stops_refuses_calls),
        cmocka_unit_test(the_last_posts_run_and_may_spawn),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
