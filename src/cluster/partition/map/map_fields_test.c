/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: every field of a map survives its encoding, and the questions that are asked of a map or of
 * the reports on it get the right answers at their edges. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/mem.h"
#include "cluster/partition/split/delta.h"
#include "cluster/partition/planner/plan.h"

/* The root's group keeps the keys before @start, and a partition replica on node 1 gets the others.
 */
static struct partition_map *
split_at(enum skein_partition_scheme scheme, struct partition_bound start)
{
    struct partition_map *map = partition_map_create(7, scheme, 1);
    char reason[128];
    assert_int_equal(
        replica_place_parse("db-1:7101", &partition_map_add_node(map, 1)->peer, reason), 0);
    map->split.pending = true;
    map->split.child =
        (struct partition){map->next_id++, .start = start, .holder_count = 1, .holders = {{1}}};
    partition_map_commit_split(map);
    return map;
}

static void
every_flag_and_key_is_stored(void **state)
{
    for (unsigned flags = 0; flags < 64; flags++) {
        struct partition_map *map = split_at(SKEIN_PARTITION_SLOTS, partition_bound_of_slot(9));
        struct partition *one = &map->partitions[1];
        struct wire_writer out = {0}, again = {0};
        one->moving = flags & 1;
        one->pruning = flags & 2;
        one->recovering = flags & 4;
        one->starts_empty = flags & 8;
        map->rebalancing = flags & 16;
        map->policy.manual = flags & 32;
        memset(map->nodes[0].peer.key.bytes, (int)flags, sizeof map->nodes[0].peer.key.bytes);
        partition_map_encode(&out, map);
        partition_map_unref(map);
        assert_non_null(map = partition_map_decode(bytes_borrow(out.data, out.count)));
        assert_int_equal(map->places[1], 1);
        partition_map_encode(&again, map);
        assert_int_equal(again.count, out.count);
        assert_memory_equal(again.data, out.data, out.count);
        wire_writer_deinit(&out);
        wire_writer_deinit(&again);
        partition_map_unref(map);
    }
}

/* These flags share their bytes with older ones, so their values are part of the format. */
static void
a_demoted_holder_and_spare_copies_are_stored(void **state)
{
    static const uint8_t end[] = {0x21, 8, 0, 0x24, 0, 0, 0, 0, 0, 0, 2, 1, 0,
                                  0,    0, 0, 0,    0, 2, 0, 1, 0, 0, 0, 0};
    struct partition_map *map = split_at(SKEIN_PARTITION_SLOTS, partition_bound_of_slot(9));
    struct partition *one = &map->partitions[1];
    struct wire_writer out = {0};
    char reason[128];
    assert_int_equal(
        replica_place_parse("db-2:7101", &partition_map_add_node(map, 2)->peer, reason), 0);
    one->holders[one->holder_count++] =
        (struct partition_holder){2, PARTITION_LEARNER, .is_demoted = true};
    one->moving = map->keeps_spare_copies = true;
    one->pruning = false;
    partition_map_encode(&out, map);
    partition_map_unref(map);
    assert_int_equal(out.data[14], 32);
    assert_memory_equal(out.data + out.count - sizeof end, end, sizeof end);
    assert_non_null(map = partition_map_decode(bytes_borrow(out.data, out.count)));
    assert_true(map->keeps_spare_copies && map->partitions[1].holders[1].is_demoted);
    /* Its vote is still needed, so its node cannot be removed. */
    assert_non_null(partition_plan_needs(map, (uint8_t[]){PARTITION_UP, PARTITION_SILENT}, 2));
    wire_writer_deinit(&out);
    partition_map_unref(map);
}

static void
a_stored_node_without_an_address_is_read(void **state)
{
    static const char stored[] =
        "\1\7\0\0\0\0\0\0\0\2\0\0\0\0\0"           /* version, id, epoch, scheme, flags */
        "\3\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"         /* the policy's counts */
        "\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"         /* its rate and time */
        "\0\4\0\0\1\0\0\0\1\0\0\0"                 /* count_max, home_count, next_id */
        "\1\0\5\0\0\5relay"                        /* one node */
        "0123456789abcdefghijklmnopqrstuv\4home\0" /* its key, zone and client address */
        "\1\0\0\0\0\0\1\0\0\0\0\0\0"               /* one partition */
        "\10\0\0\0\0\0\0\0\0\0";                   /* its start, and no holders */
    struct partition_map *map = partition_map_decode(bytes_borrow(stored, sizeof stored - 1));
    struct wire_writer out = {0};
    assert_non_null(map);
    const struct replica_peer *peer = &map->nodes[0].peer;
    assert_true(peer->node == 5 && peer->addr.port == 0 && peer->host[0] == '\0');
    assert_memory_equal(peer->key.bytes, "0123456789abcdefghijklmnopqrstuv", 32);
    partition_map_encode(&out, map);
    assert_int_equal(out.count, sizeof stored - 1);
    assert_memory_equal(out.data, stored, out.count);
    wire_writer_deinit(&out);
    partition_map_unref(map);
}

static void
both_halves_of_a_split_drop_the_keys_of_the_other(void **state)
{
    for (uint64_t slot = 0; slot <= 4096; slot += 4096) {
        struct partition_map *map = split_at(SKEIN_PARTITION_SLOTS, partition_bound_of_slot(slot));
        assert_true(map->partitions[0].pruning);
        assert_int_equal(map->partitions[1].pruning, slot > 0);
        assert_int_equal(partition_is_empty(map, &map->partitions[0]), slot == 0);
        assert_int_equal(4 * partition_share(map, &map->partitions[1]), slot ? 3 : 4);
        partition_map_unref(map);
    }
}

static void
key_ranges_have_equal_shares(void **state)
{
    struct partition_map *map = split_at(SKEIN_PARTITION_RANGES, (struct partition_bound){1, "a"});
    assert_true(partition_share(map, &map->partitions[0]) == 0.5);

    /* The last partition has no successor, whatever lies after it in memory. */
    map->partitions[1].start = map->partitions[0].start;
    map->count = 1;
    assert_false(partition_is_empty(map, &map->partitions[0]));
    partition_map_unref(map);
}

static void
a_range_of_the_ring_is_halved_exactly(void **state)
{
    const uint64_t end = UINT64_C(1) << 63;
    struct partition_map *map = split_at(SKEIN_PARTITION_RING, partition_bound_of_number(end));
    map->nodes[0].flags = PARTITION_NODE_ROOT;
    map->partitions[0].pruning = false;
    assert_null(partition_plan_split(map, NULL, &map->partitions[0], NULL));
    assert_int_equal(partition_bound_number(&map->split.child.start), end / 2);
    partition_map_unref(map);
}

static void
only_another_voter_can_replace_a_replica(void **state)
{
    struct partition one = {.holder_count = 2, .holders = {{1}, {2}}};
    for (int role = PARTITION_VOTER; role <= PARTITION_LEAVING; role++) {
        one.holders[1].role = (uint8_t)role;
        assert_int_equal(partition_has_other_voters(&one, 1), role != PARTITION_LEARNER);
        assert_true(partition_has_other_voters(&one, 2));
    }
    one.recovering = true;
    assert_false(partition_has_other_voters(&one, 2));
}

static void
a_delta_needs_no_base(void **state)
{
    const struct bytes base = bytes_borrow("", 0), target = bytes_borrow("0123456789abcdefg", 17);
    struct wire_writer delta = {0}, got = {0};
    delta_encode(&delta, base, target);
    assert_true(delta_apply(&got, base, bytes_borrow(delta.data, delta.count), target.count));
    assert_memory_equal(got.data, target.data, target.count);
    wire_writer_deinit(&delta);
    wire_writer_deinit(&got);
}

static void
an_empty_recovery_is_stored(void **state)
{
    struct partition_map *map = partition_map_create(1, SKEIN_PARTITION_SLOTS, 1);
    struct wire_writer out = {0};
    map->partitions[0].recovering = map->partitions[0].starts_empty = true;
    partition_map_encode(&out, map);
    partition_map_unref(map);
    /* The flags, the start of 8 bytes with its length, and the number of holders. */
    assert_int_equal(out.data[out.count - 11], 4 | 8);
    map = partition_map_decode(bytes_borrow(out.data, out.count));
    assert_true(map && map->partitions[0].starts_empty);
    partition_map_unref(map);
    wire_writer_deinit(&out);
}

static void
a_delta_stays_within_its_base(void **state)
{
    static const char text[] = "0123456789abcdefghijklmnopqrstuv";
    const struct bytes base = bytes_borrow(text, 32);
    for (size_t count = 0; count <= base.count; count++) {
        struct wire_writer delta = {0}, got = {0};
        delta_encode(&delta, base, bytes_borrow(text + base.count - count, count));
        struct bytes steps = bytes_borrow(delta.data, delta.count);
        assert_int_equal(delta_apply(&got, base, steps, count), count > 0);
        for (size_t offset = 32; count > 0 && offset <= 33; offset++) {
            wire_put_u32(&delta, 0);
            wire_put_u32(&delta, (uint32_t)offset);
            wire_put_u32(&delta, 0);
            got.count = 0;
            steps = bytes_borrow(delta.data, delta.count);
            assert_int_equal(delta_apply(&got, base, steps, count), offset == 32);
        }
        wire_writer_deinit(&delta);
        wire_writer_deinit(&got);
    }
}

/* Aborted splits leave reports on numbers that are never used again. */
static void
reports_do_not_pile_up(void **state)
{
    struct partition_reports reports = {0};
    for (uint32_t id = 0; id < 10 * SKEIN_PARTITION_COUNT_MAX; id++) {
        partition_reports_put(&reports, &(struct partition_measure){id});
        assert_in_range(reports.count, 1, 4 * SKEIN_PARTITION_COUNT_MAX);
        assert_int_equal(reports.list[reports.count - 1].id, id);
    }
    partition_reports_deinit(&reports);
}

static void
a_stored_split_into_several_parts_commits(void **state)
{
    static const char ending[] = "\1\0\0\0" /* the parent */
                                 "\2\0\0\0\1\0\0\0\0\0\0\1m\1\1\0\0\0\0\0\0"
                                 "\1" /* sibling */
                                 "\3\0\0\0\1\0\0\0\0\0\0\1t\1\1\0\0\0\0\0\0";
    struct partition_map *map = split_at(SKEIN_PARTITION_RANGES, (struct partition_bound){1, "c"});
    struct partition child = {.start = {1, "m"}, .holder_count = 1, .holders = {{1}}};
    struct wire_writer out = {0};
    partition_map_add_child(map, &map->partitions[1], &child);
    child.start.data[0] = 't';
    partition_map_add_child(map, &map->partitions[1], &child);
    map->split.begun = map->split.is_seeding = true;
    partition_map_encode(&out, map);
    partition_map_unref(map);
    assert_int_equal(out.data[14], 4 + 8 + 64 + 128);
    assert_memory_equal(out.data + out.count - (sizeof ending - 1), ending, sizeof ending - 1);
    for (size_t count = 0; count < out.count; count++)
        assert_null(partition_map_decode(bytes_borrow(out.data, count)));
    map = partition_map_decode(bytes_borrow(out.data, out.count));
    assert_true(map && map->split.is_seeding && partition_map_holds(map, 1) == 3);
    partition_map_commit_split(map);
    for (uint32_t id = 1; id <= 3; id++) {
        const struct partition *owner =
            partition_map_owner(map, &(struct partition_bound){1, {(uint8_t) "lst"[id - 1]}});
        assert_true(owner->id == id && owner->generation == 2);
    }
    out.data[out.count - 9] = 'm'; /* two children with one start */
    assert_null(partition_map_decode(bytes_borrow(out.data, out.count)));
    wire_writer_deinit(&out);
    partition_map_unref(map);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reports_do_not_pile_up),
        cmocka_unit_test(a_delta_stays_within_its_base),
        cmocka_unit_test(an_empty_recovery_is_stored),
        cmocka_unit_test(every_flag_and_key_is_stored),
        cmocka_unit_test(a_demoted_holder_and_spare_copies_are_stored),
        cmocka_unit_test(a_stored_node_without_an_address_is_read),
        cmocka_unit_test(both_halves_of_a_split_drop_the_keys_of_the_other),
        cmocka_unit_test(a_stored_split_into_several_parts_commits),
        cmocka_unit_test(key_ranges_have_equal_shares),
        cmocka_unit_test(a_range_of_the_ring_is_halved_exactly),
        cmocka_unit_test(only_another_voter_can_replace_a_replica),
        cmocka_unit_test(a_delta_needs_no_base),
    };
    return cmocka_run_group_tests_name("partition map fields", tests, NULL, NULL);
}
