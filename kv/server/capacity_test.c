/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a cache gives up keys for its process's memory only when, and only while, that helps. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/amount.h"
#include "base/units.h"
#include "kv/server/capacity.h"

struct cache {
    struct kv_capacity capacity;
    struct kv_capacity_sample sample;
    uint64_t now_ns;
    bool is_scattered; /* eviction makes nothing available */
};

/* Lets the cache evict down to its capacity for @ms, and returns the data that is left. */
static uint64_t
run(struct cache *cache, int64_t available_bytes, uint64_t ms)
{
    cache->sample.available_bytes = available_bytes;
    for (uint64_t i = 0; i < ms; i++) {
        kv_capacity_step(&cache->capacity, &cache->sample, cache->now_ns += MS_NS);
        uint64_t evicted_bytes = amount_less(cache->sample.data_bytes, cache->capacity.bytes);
        cache->sample.data_bytes -= evicted_bytes;
        if (!cache->is_scattered)
            cache->sample.available_bytes += (int64_t)evicted_bytes;
    }
    return cache->sample.data_bytes;
}

static void
a_peak_or_a_split_evicts_nothing(void **state)
{
    struct cache cache = {.sample = {.data_bytes = 8000, .reserve_bytes = 2000}};
    for (int i = 0; i < 20; i++) {
        assert_int_equal(run(&cache, -2000, 400), 8000);
        assert_int_equal(run(&cache, 100, 30), 8000);
    }
    cache.sample.is_pinned = true;
    assert_int_equal(run(&cache, -2000, 60000), 8000);
    cache.sample.is_pinned = false;
    assert_int_equal(run(&cache, -2000, 400), 8000);
}

static void
it_evicts_what_is_missing_and_grows_back(void **state)
{
    struct cache cache = {.sample = {.data_bytes = 8000, .reserve_bytes = 2000}};
    assert_int_equal(run(&cache, -5000, 60000), 3000);
    assert_false(cache.capacity.is_stuck);
    assert_int_equal(run(&cache, 6000, 1), 3000);
    assert_int_equal(cache.capacity.bytes, 9000);
}

static void
it_stops_if_eviction_frees_nothing(void **state)
{
    struct cache cache = {.sample = {.data_bytes = 8000, .reserve_bytes = 2000},
                          .is_scattered = true};
    assert_int_equal(run(&cache, -300, 60000), 7000);
    assert_true(cache.capacity.is_stuck);
    cache.is_scattered = false;
    assert_int_equal(run(&cache, -2000, 60000), 5000);
    assert_false(cache.capacity.is_stuck);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_peak_or_a_split_evicts_nothing),
                                       cmocka_unit_test(it_evicts_what_is_missing_and_grows_back),
                                       cmocka_unit_test(it_stops_if_eviction_frees_nothing)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
