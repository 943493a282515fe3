/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: entries of a newer edition come to be written when, and only when, every node reads them; a
 * node that does not, and meets them, stops and says which version it needs, from the log as well
 * as from a checkpoint.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "replica/apply/apply.h"
#include "replica/control/edition_raise.h"
#include "replica/replica.h"
#include "replica/wire/entry.h"
#include "tests/support/replica_cluster.h"
#include "skein/error.h"
#include "skein/shard.h"

static bool
is_edition(struct test_cluster *cluster, uint64_t machine)
{
    for (uint32_t node = 1; node <= cluster->count; node++)
        if (cluster->nodes[node - 1].replica &&
            test_status(cluster, node).edition.machine != machine)
            return false;
    return true;
}

static bool
has_failed(struct test_cluster *cluster, uint64_t node)
{
    char why[512];
    return replica_failure(cluster->nodes[node - 1].replica, why) == -SKEIN_EFORMAT;
}

static bool
has_checkpoint(struct test_cluster *cluster, uint64_t node)
{
    return test_status(cluster, (uint32_t)node).checkpoint_index > 0;
}

static void
restart(struct test_cluster *cluster, uint32_t node, uint16_t edition)
{
    char why[512];
    test_stop(cluster, node);
    cluster->editions[node - 1] = edition;
    skein_assert(test_start(cluster, node, why) == 0);
}

/* Two nodes of three are newer; then all; then one goes back, with its directory and without. */
static void
all_have_to_read_it(struct test_cluster *cluster)
{
    char why[512];
    cluster->editions[0] = cluster->editions[1] = 2;
    cluster->editions[2] = 1;
    test_start_all(cluster);
    test_write_ids(cluster, test_leader(cluster), 1, 20);
    /* Longer than it takes a leader to look. */
    skein_assert(skein_sleep(skein_deadline_in(UINT64_C(2500000000))) == 0);
    skein_assert(is_edition(cluster, 1));
    restart(cluster, 3, 2);
    test_wait(cluster, is_edition, 2);
    test_write_ids(cluster, 1, 20, 40);
    restart(cluster, 3, 1);
    test_wait(cluster, has_failed, 3);
    skein_assert(replica_failure(cluster->nodes[2].replica, why) == -SKEIN_EFORMAT);
    skein_assert(strstr(why, ".2, which a newer version brought"));
    test_stop(cluster, 3);
    test_empty(cluster, 3);
    skein_assert(test_start(cluster, 3, why) == 0);
    skein_assert(skein_sleep(skein_deadline_in(UINT64_C(2500000000))) == 0);
    skein_assert(replica_failure(cluster->nodes[2].replica, why) == 0);
    skein_assert(test_status(cluster, 3).phase == REPLICA_JOINING);
    restart(cluster, 3, 2);
    test_write_ids(cluster, 3, 40, 60);
    test_expect_once(cluster, 3, 1, 60);
}

static void
stops_at_the_entry(struct test_cluster *cluster)
{
    char why[512] = "";
    test_start_all(cluster);
    test_leader(cluster);
    struct bytes data = entry_of_edition((struct replica_edition){1, 9}, 1);
    const struct raft_entry entry = {.index = 1000, .data = data};
    edition_apply(cluster->nodes[0].replica, &entry);
    bytes_unref(&data);
    skein_assert(replica_failure(cluster->nodes[0].replica, why) == -SKEIN_EFORMAT);
    skein_assert(strstr(why, "1.9, which a newer version brought"));
}

/* The log no longer tells what edition it is: the checkpoint does. */
static void
checkpoints_carry_it(struct test_cluster *cluster)
{
    char why[512] = "";
    cluster->editions[0] = 3;
    cluster->checkpoint_entries = 10;
    test_start_all(cluster);
    test_wait(cluster, is_edition, 3);
    test_write_ids(cluster, 1, 1, 60);
    test_wait(cluster, has_checkpoint, 1);
    restart(cluster, 1, 3);
    skein_assert(is_edition(cluster, 3));
    test_stop(cluster, 1);
    cluster->editions[0] = 2;
    skein_assert(test_start(cluster, 1, why) == -SKEIN_EFORMAT);
    skein_assert(strstr(why, ".3, which a newer version brought"));
}

static void
test_entry(void **state)
{
    (void)state;
    struct replica_edition back;
    struct entry_reader reader;
    struct bytes data = entry_of_edition((struct replica_edition){2, 7}, 99);
    assert_true(entry_is_word(data));
    assert_int_equal(entry_time_ms(data), 99);
    assert_int_equal(entry_open(&reader, data), -SKEIN_EPROTO);
    assert_int_equal(entry_edition(data, &back), 0);
    assert_int_equal(back.log, 2);
    assert_int_equal(back.machine, 7);
    for (size_t count = 0; count < data.count; count++)
        assert_int_equal(entry_edition(bytes_borrow(data.data, count), &back), -SKEIN_EPROTO);
    data.buf->data[8] ^= 2; /* another word */
    assert_true(entry_is_word(data));
    assert_int_equal(entry_edition(data, &back), -SKEIN_EPROTO);
    data.buf->data[8] ^= 2;
    data.buf->data[12] = 0; /* no edition */
    assert_int_equal(entry_edition(data, &back), -SKEIN_EPROTO);
    bytes_unref(&data);
}

static void
test_pack(void **state)
{
    (void)state;
    assert_int_equal(edition_pack(REPLICA_EDITION_FIRST), 0);
    assert_true(edition_covers(edition_unpack(0), REPLICA_EDITION_FIRST));
    struct replica_edition back = edition_unpack(edition_pack((struct replica_edition){1, 9}));
    assert_int_equal(back.log, 1);
    assert_int_equal(back.machine, 9);
    assert_false(edition_covers((struct replica_edition){2, 1}, back));
    assert_false(edition_covers(back, (struct replica_edition){2, 1}));
}

CASE(all_have_to_read_it, 3)
CASE(stops_at_the_entry, 1)
CASE(checkpoints_carry_it, 1)

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_entry),
        cmocka_unit_test(test_pack),
        cmocka_unit_test(test_all_have_to_read_it),
        cmocka_unit_test(test_stops_at_the_entry),
        cmocka_unit_test(test_checkpoints_carry_it),
    };
    test_prepare();
    return cmocka_run_group_tests(tests, NULL, NULL);
}
