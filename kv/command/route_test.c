/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: slots are Redis Cluster's, to the bit and with its rule of tags; groups share the slots
 * evenly; a command is routed by exactly its keys.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "cluster/partition/map/map.h"
#include "kv/command/command.h"
#include "kv/group/layout.h"

static struct kv_arg
arg(const char *text)
{
    return (struct kv_arg){(const uint8_t *)text, strlen(text)};
}

/* The specification's own value, and answers of CLUSTER KEYSLOT of Redis 7.0.15. */
static void
test_slots(void **state)
{
    (void)state;
    assert_int_equal(kv_slot(arg("123456789")), 0x31c3);
    assert_int_equal(kv_slot(arg("foo")), 12182);
    assert_int_equal(kv_slot(arg("bar")), 5061);
    assert_int_equal(kv_slot(arg("hello")), 866);
    assert_int_equal(kv_slot(arg("")), 0);
    assert_int_equal(kv_slot((struct kv_arg){NULL, 0}), 0);
}

static void
test_tags(void **state)
{
    (void)state;
    assert_int_equal(kv_slot(arg("{foo}.following")), kv_slot(arg("foo")));
    assert_int_equal(kv_slot(arg("a{foo}b{bar}")), kv_slot(arg("foo")));
    assert_int_equal(kv_slot(arg("x{{foo}}zap")), kv_slot(arg("{foo")));
    for (size_t count = 3; count <= 40; count++) {
        for (size_t at = 0; at + 3 <= count; at++) {
            uint8_t key[40];
            memset(key, 'x', sizeof(key));
            key[at] = '{';
            key[at + 2] = '}';
            assert_int_equal(kv_slot((struct kv_arg){key, count}), kv_slot(arg("x")));
        }
    }
    /* No tag: nothing in it, not closed, not opened. */
    assert_int_not_equal(kv_slot(arg("foo{}{bar}")), kv_slot(arg("bar")));
    assert_int_not_equal(kv_slot(arg("foo{bar")), kv_slot(arg("bar")));
    assert_int_not_equal(kv_slot(arg("foo}bar")), kv_slot(arg("bar")));
    assert_int_equal(kv_slot(arg("foo{")), kv_slot((struct kv_arg){(const uint8_t *)"foo{x", 4}));
}

static void
test_even(void **state)
{
    (void)state;
    for (uint32_t groups = 1; groups <= KV_GROUPS_MAX; groups++) {
        uint32_t counts[KV_GROUPS_MAX] = {0}, last = 0;
        for (uint32_t slot = 0; slot < KV_SLOT_COUNT; slot++) {
            uint32_t group = kv_slot_group(slot, groups);
            assert_true(group >= last && group < groups);
            last = group;
            counts[group]++;
        }
        for (uint32_t i = 0; i < groups; i++)
            assert_in_range(counts[i], KV_SLOT_COUNT / groups, KV_SLOT_COUNT / groups + 1);
    }
}

static struct kv_slots
route(uint32_t argc, const char *const *words)
{
    struct kv_arg argv[8];
    for (uint32_t i = 0; i < argc; i++)
        argv[i] = arg(words[i]);
    const struct kv_command *command = kv_command_find(argv[0]);
    assert_non_null(command);
    return kv_route(command, argv, argc);
}

#define ASSERT_ROUTE(first_, last_, ...)                                        \
    do {                                                                        \
        const char *const words[] = {__VA_ARGS__};                              \
        struct kv_slots slots = route(sizeof(words) / sizeof(words[0]), words); \
        assert_int_equal(slots.first, first_);                                  \
        assert_int_equal(slots.last, last_);                                    \
    } while (0)

static void
test_commands(void **state)
{
    (void)state;
    ASSERT_ROUTE(12182, 12182, "get", "foo");
    ASSERT_ROUTE(5061, 5061, "set", "bar", "foo", "px", "1");
    ASSERT_ROUTE(866, 12182, "mget", "foo", "bar", "hello");
    ASSERT_ROUTE(12182, 12182, "mset", "foo", "bar", "{foo}2", "hello");
    /* A pair that is not whole still names its key. */
    ASSERT_ROUTE(5061, 12182, "mset", "foo", "1", "bar");
    ASSERT_ROUTE(5061, 12182, "sort", "foo", "by", "{bar}*");
    ASSERT_ROUTE(0, KV_SLOT_COUNT - 1, "sort", "foo", "by", "w*");
    ASSERT_ROUTE(0, KV_SLOT_COUNT - 1, "dbsize");
    ASSERT_ROUTE(KV_SLOT_COUNT, 0, "eval", "return 1", "0");
    ASSERT_ROUTE(KV_SLOT_COUNT, 0, "publish", "foo", "1");
}

/* A cluster's first map must leave every key in the Raft group that has it. */
static void
test_layouts(void **state)
{
    (void)state;
    for (uint32_t groups = 1; groups <= KV_GROUPS_MAX; groups++) {
        struct partition_map *map = partition_map_create(1, SKEIN_PARTITION_SLOTS, groups);
        struct kv_layout *layouts[] = {kv_layout_of_groups(groups), kv_layout_of_map(map)};
        for (size_t i = 0; i < 2; i++) {
            for (uint32_t slot = 0; slot < KV_SLOT_COUNT; slot++)
                assert_int_equal(kv_layout_owner(layouts[i], slot)->id,
                                 kv_slot_group(slot, groups));
            assert_ptr_equal(kv_layout_find(layouts[i], KV_SLOTS_NONE), layouts[i]->parts);
            assert_int_equal(kv_layout_find(layouts[i], KV_SLOTS_ALL) != NULL, groups == 1);
            kv_layout_unref(layouts[i]);
        }
        partition_map_unref(map);
    }
}

/* kv_edition_of and the prefetching recognize GET and SET by their length and last letter. */
static void
test_short_names(void **state)
{
    (void)state;
    for (int first = 'a'; first <= 'z'; first++) {
        for (int second = 'a'; second <= 'z'; second++) {
            const struct kv_arg name = {(const uint8_t[]){(uint8_t)first, (uint8_t)second, 't'}, 3};
            bool is_get_or_set = (first == 'g' || first == 's') && second == 'e';
            assert_int_equal(kv_data_command_find(name) != NULL, is_get_or_set);
        }
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_slots),   cmocka_unit_test(test_tags),
        cmocka_unit_test(test_even),    cmocka_unit_test(test_commands),
        cmocka_unit_test(test_layouts), cmocka_unit_test(test_short_names),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
