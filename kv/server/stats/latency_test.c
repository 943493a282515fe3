/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: LATENCY keeps the right samples when several shards report them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "kv/server/stats/latency.h"

/* Samples come late and from two shards. The latest seconds remain, each with its longest one. */
static void
latency_samples(void **state)
{
    enum { SECOND_COUNT = 2 * KV_LATENCY_SAMPLES_MAX };
    struct kv_latency shards[2] = {0};
    /* The longest of all is in the first second, which neither shard keeps. */
    kv_latency_add(&shards[1], (struct kv_latency_sample){.unix_s = 1, .took_ms = 9000});
    for (uint32_t i = 0; i < SECOND_COUNT; i++) {
        uint32_t second = 2 + (i ^ 3);
        for (uint32_t k = 0; k < 3; k++)
            kv_latency_add(&shards[k == 0 ? 0 : 1],
                           (struct kv_latency_sample){.unix_s = second,
                                                      .took_ms = 3 * second + (second + k) % 3});
    }
    kv_latency_add(&shards[0], (struct kv_latency_sample){.unix_s = 1, .took_ms = 1});
    kv_latency_move(&shards[0], &shards[1]);
    assert_int_equal(shards[1].count + shards[1].longest_ms, 0);
    assert_int_equal(shards[0].longest_ms, 9000);
    assert_int_equal(shards[0].count, KV_LATENCY_SAMPLES_MAX);
    for (uint32_t i = 0; i < KV_LATENCY_SAMPLES_MAX; i++) {
        uint32_t second = 2 + SECOND_COUNT - KV_LATENCY_SAMPLES_MAX + i;
        assert_int_equal(shards[0].samples[i].unix_s, second);
        assert_int_equal(shards[0].samples[i].took_ms, 3 * second + 2);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(latency_samples),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
