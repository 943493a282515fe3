/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: nothing passes a delayed push that a client knows to be in the same partition. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <cmocka.h>

#include "kv/server/conn/turn_order.h"

static enum kv_phase
place(struct kv_turn_order *order, uint32_t partition, bool is_fixed, const char *name,
      const char *key)
{
    const struct kv_arg argv[] = {{(const uint8_t *)name, strlen(name)},
                                  {(const uint8_t *)key, strlen(key)},
                                  {(const uint8_t *)"v", 1}};
    return kv_turn_order_place(order, partition, is_fixed, kv_command_find(argv[0]), argv, 3);
}

static void
commands_after_a_delayed_push(void **state)
{
    for (int is_fixed = 0; is_fixed < 2; is_fixed++) {
        struct kv_turn_order order = {0};
        assert_int_equal(place(&order, 0, is_fixed, "set", "job"), KV_PHASE_EARLY);
        assert_int_equal(place(&order, 1, is_fixed, "lpush", "{q}"), KV_PHASE_LATE);
        assert_int_equal(place(&order, 0, is_fixed, "set", "next"), KV_PHASE_EARLY);
        assert_int_equal(place(&order, 1, is_fixed, "set", "{q}flag"), KV_PHASE_LATE);
        assert_int_equal(place(&order, 1, is_fixed, "set", "other"),
                         is_fixed ? KV_PHASE_LATE : KV_PHASE_EARLY);
        assert_int_equal(place(&order, 0, is_fixed, "lpush", "second"), KV_PHASE_NEXT_TURN);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(commands_after_a_delayed_push)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
