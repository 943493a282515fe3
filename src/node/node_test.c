/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a stop frees nothing that a stuck step of the service may still use, and a step that is
 * only late, or is not the service's, holds nothing back. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/units.h"
#include "node/node.h"
#include "skein/timer.h"
#include "tests/support/clock_world.h"

struct fixture {
    struct node node; /* first */
    bool is_drain_stuck, is_extra_stuck;
    uint64_t extra_grace_ns;
    unsigned freed_count;
    unsigned late_turn_count; /* if not 0, the drain returns so many turns after the flush */
    struct skein_waitq flushed;
};

static int
hang(bool ignores_deadline)
{
    if (ignores_deadline)
        skein_shield(true);
    int rc = skein_sleep(skein_deadline_in(60 * SECOND_NS));
    if (ignores_deadline)
        skein_shield(false);
    return rc;
}

static int
drain(void *arg, uint64_t deadline_ns)
{
    struct fixture *fixture = arg;
    if (!fixture->late_turn_count)
        return hang(fixture->is_drain_stuck);
    skein_shield(true);
    int rc = skein_wait(&fixture->flushed, SKEIN_NEVER);
    for (unsigned turn = 1; turn < fixture->late_turn_count; turn++)
        skein_yield();
    skein_shield(false);
    return rc;
}

static int
flush(void *arg, uint64_t deadline_ns)
{
    struct fixture *fixture = arg;
    int rc = hang(fixture->is_extra_stuck);
    skein_wake_all(&fixture->flushed);
    return rc;
}

static int
free_part(void *fixture, uint64_t deadline_ns)
{
    ((struct fixture *)fixture)->freed_count++;
    return 0;
}

static int
stop_main(void *arg)
{
    static const struct node_stop stops[] = {{SKEIN_SHUTDOWN_DRAIN, "clients", drain},
                                             {SKEIN_SHUTDOWN_SHARDS, "replica", free_part},
                                             {SKEIN_SHUTDOWN_CLEAN_UP, "node", free_part}};
    static const struct node_stop extra = {SKEIN_SHUTDOWN_METRICS, "telemetry", flush};
    static const struct node_service service = {.stops = stops, .stop_count = 3};
    static struct node_settings settings = {.shutdown_timeout_ns = SECOND_NS};
    struct fixture *fixture = arg;
    fixture->node = (struct node){.service = &service, .settings = &settings, .is_open = true};
    skein_waitq_init(&fixture->flushed);
    node_init(&fixture->node);
    fixture->node.extra_grace_ns = fixture->extra_grace_ns;
    return node_stop(&fixture->node, &extra, fixture);
}

static void
expect_stop(struct fixture fixture, int rc, unsigned freed_count)
{
    struct clock_world world;
    clock_world_open(&world);
    assert_int_equal(clock_world_run(&world, (struct skein_shard_options){0}, stop_main, &fixture),
                     rc);
    clock_world_close(&world);
    assert_int_equal(fixture.freed_count, freed_count);
}

static void
only_a_stuck_service_holds_the_rest_back(void **state)
{
    expect_stop((struct fixture){0}, 0, 2);
    expect_stop((struct fixture){.is_extra_stuck = true}, -SKEIN_EBUSY, 2);
    expect_stop((struct fixture){.is_drain_stuck = true}, -SKEIN_EBUSY, 0);
}

static void
a_stall_within_the_extra_grace_is_waited_out(void **state)
{
    struct fixture fixture = {.is_drain_stuck = true, .is_extra_stuck = true};
    fixture.extra_grace_ns = 59 * SECOND_NS;
    expect_stop(fixture, 0, 2);
    fixture.is_extra_stuck = false;
    fixture.extra_grace_ns = 30 * SECOND_NS;
    expect_stop(fixture, -SKEIN_EBUSY, 0);
}

static void
a_step_that_returns_late_frees_all_or_nothing(void **state)
{
    for (unsigned turns = 1; turns < 10; turns++) {
        struct fixture fixture = {.late_turn_count = turns};
        struct clock_world world;
        clock_world_open(&world);
        int rc = clock_world_run(&world, (struct skein_shard_options){0}, stop_main, &fixture);
        clock_world_close(&world);
        assert_int_equal(fixture.freed_count, rc == 0 ? 2 : 0);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_stuck_service_holds_the_rest_back),
        cmocka_unit_test(a_stall_within_the_extra_grace_is_waited_out),
        cmocka_unit_test(a_step_that_returns_late_frees_all_or_nothing)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
