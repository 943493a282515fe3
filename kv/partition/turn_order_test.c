/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: in every short pipeline, no push passes earlier data, and no command passes an earlier one
 * of its partition. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "kv/server/turn/turn_order.h"

#include "kv/command/command.h"

#define LENGTH 6
#define PARTITION_COUNT 3u
#define CHOICE_COUNT (2 * PARTITION_COUNT)

/* The digits of @number choose the commands and their partitions. */
static void
check_pipeline(uint32_t number)
{
    struct kv_turn_order order = {0};
    struct {
        uint32_t partition;
        bool pushes;
        enum kv_phase phase;
    } all[LENGTH], *own = all;
    bool has_late[PARTITION_COUNT] = {0};
    uint32_t queues = 0;
    for (; own < all + LENGTH; own++, number /= CHOICE_COUNT) {
        own->partition = number % CHOICE_COUNT / 2;
        own->pushes = number % 2;
        const struct kv_arg name = {(const uint8_t *)(own->pushes ? "zadd" : "hset"), 4};
        queues |= (uint32_t)own->pushes << own->partition;
        own->phase = kv_turn_order_place(&order, own->partition, has_late[own->partition],
                                         kv_command_find(name));
        if (own->phase == KV_PHASE_NEXT_TURN) {
            assert_true(__builtin_popcount(queues) > 1); /* one queue needs only one turn */
            return;
        }
        has_late[own->partition] |= own->phase == KV_PHASE_LATE;
        for (int i = 0; all + i < own; i++) {
            if (all[i].partition == own->partition)
                assert_true(all[i].phase <= own->phase);
            else if (own->pushes && !all[i].pushes)
                assert_true(all[i].phase < own->phase);
        }
    }
}

static void
all_short_pipelines(void **state)
{
    uint32_t count = 1;
    for (int i = 0; i < LENGTH; i++)
        count *= CHOICE_COUNT;
    for (uint32_t number = 0; number < count; number++)
        check_pipeline(number);
}

/* A command that stores a sorted set can wake BZPOPMIN. */
static void
stores_wait_for_data(void **state)
{
    static const char *const names[] = {"geosearchstore", "georadius",   "georadiusbymember",
                                        "zrangestore",    "zunionstore", "sort"};
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        struct kv_turn_order order = {0};
        const struct kv_arg set = {(const uint8_t *)"set", 3},
                            name = {(const uint8_t *)names[i], strlen(names[i])};
        assert_int_equal(kv_turn_order_place(&order, 0, false, kv_command_find(set)),
                         KV_PHASE_EARLY);
        assert_int_equal(kv_turn_order_place(&order, 1, false, kv_command_find(name)),
                         KV_PHASE_LATE);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(all_short_pipelines),
                                       cmocka_unit_test(stores_wait_for_data)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
