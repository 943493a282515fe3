/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: when space is short, the oldest history goes first, also during a hold, and what a shipper
 * still needs goes last. Every chain gets the bases that let undo go on. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/mem.h"
#include "base/units.h"
#include "cluster/history/retention.h"

#define AT(minute) ((UINT64_C(1000) + (minute)) * MINUTE_MS)
#define FILE_OF(partition, kind, index, minute, bytes, last)              \
    {                                                                     \
        {{partition}, kind, index, AT(minute), {last}}, bytes, AT(minute) \
    }
#define BASE(partition, index, minute, bytes) \
    FILE_OF(partition, HISTORY_FILE_BASE, index, minute, bytes, AT(minute))
#define FIRST(partition, index, minute, bytes) \
    FILE_OF(partition, HISTORY_FILE_FIRST_BASE, index, minute, bytes, AT(minute))
/* Its run follows the index 10. */
#define LOG(partition, index, minute, bytes) \
    FILE_OF(partition, HISTORY_FILE_LOG, index, minute, bytes, 10)
#define FILES(list) (&(struct history_files){list, BASE_COUNT_OF(list)})

static bool
hosts_all(const struct retention *retention, uint32_t partition)
{
    return true;
}

/* It is minute 20 of a window of 60. */
static struct retention
retention_of(uint64_t limit_bytes, uint64_t room_bytes)
{
    return (struct retention){AT(20), HOUR_MS, limit_bytes, room_bytes, .is_hosted = hosts_all};
}

/* A letter for each file: x if it is doomed. */
static const char *
doom(const struct retention *retention, struct history_files *files)
{
    static char fates[16];
    for (size_t i = 0; i < files->count; i++)
        files->list[i].is_doomed = false;
    (void)retention_doom(retention, files);
    for (size_t i = 0; i < files->count; i++)
        fates[i] = files->list[i].is_doomed ? 'x' : '.';
    fates[files->count] = '\0';
    return fates;
}

static void
check_hold_gives_up_its_oldest(void **state)
{
    struct history_file list[] = {BASE(0, 10, 1, 100), LOG(0, 11, 2, 100), LOG(0, 21, 5, 100),
                                  BASE(0, 30, 6, 100), LOG(0, 31, 9, 100)};
    struct retention retention = retention_of(250, 500);
    retention.is_held = true;
    retention.now_ms += 5 * HOUR_MS;
    assert_string_equal(doom(&retention, FILES(list)), ".....");
    assert_int_equal(retention_doom(&retention, FILES(list)).crowded_out_bytes, 0);
    retention.room_bytes = 350;
    assert_int_equal(retention_doom(&retention, FILES(list)).crowded_out_bytes, 200);
    assert_string_equal(doom(&retention, FILES(list)), "xx...");
}

static void
check_hold_gets_bases_before_it_gives_way(void **state)
{
    struct history_file list[] = {BASE(0, 10, 1, 100), LOG(0, 11, 2, 400), BASE(1, 10, 1, 100),
                                  LOG(1, 11, 2, 400)};
    struct history_base_order order;
    struct retention retention = retention_of(800, 5000);
    retention.is_held = true;
    retention.state_bytes = 200;
    retention.now_ms += 5 * HOUR_MS;
    assert_false(retention_wants_base(&retention, FILES(list), 1, &order));
    retention.room_bytes = 1400;
    assert_true(retention_wants_base(&retention, FILES(list), 1, &order));
    assert_true(order.bytes_max >= 100);
}

/* Partition 1 has no base, and partition 3 has just been split off. */
static void
check_unshipped_files_go_last(void **state)
{
    struct history_file list[] = {LOG(1, 11, 15, 50), LOG(1, 21, 19, 50), BASE(2, 10, 1, 100),
                                  LOG(2, 11, 2, 700), FIRST(3, 10, 20, 300)};
    struct retention retention = retention_of(1000, 9000);
    assert_string_equal(doom(&retention, FILES(list)), "xxx..");
    retention.shipped_ms = AT(18);
    assert_string_equal(doom(&retention, FILES(list)), "x.xx.");
    retention.limit_bytes = 200;
    assert_string_equal(doom(&retention, FILES(list)), "x.xxx");
}

static void
check_stalled_shipper_leaves_an_undo(void **state)
{
    struct history_file list[] = {LOG(0, 11, 12, 300), LOG(0, 21, 14, 300), BASE(0, 30, 15, 400),
                                  LOG(0, 31, 19, 300)};
    struct retention retention = retention_of(1000, 9000);
    retention.shipped_ms = AT(10);
    assert_string_equal(doom(&retention, FILES(list)), "x...");
}

/* The parent's base is from before the split, and has all the data. */
static void
check_children_get_bases(void **state)
{
    struct history_file list[] = {BASE(0, 10, 1, 400), LOG(0, 11, 19, 10), LOG(1, 11, 19, 10)};
    struct history_base_order order;
    struct retention retention = retention_of(1000, 9000);
    retention.state_bytes = 400;
    assert_true(retention_wants_base(&retention, FILES(list), 1, &order) && order.bytes_max >= 200);
    /* If not all bases fit, only a shipper has a use for the child's. */
    retention.state_bytes = 800;
    assert_true(retention_wants_base(&retention, FILES(list), 1, &order) && order.bytes_max == 0);
    retention.shipped_ms = AT(18);
    assert_true(retention_wants_base(&retention, FILES(list), 1, &order) && order.bytes_max >= 200);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(check_hold_gives_up_its_oldest),
                                       cmocka_unit_test(check_hold_gets_bases_before_it_gives_way),
                                       cmocka_unit_test(check_unshipped_files_go_last),
                                       cmocka_unit_test(check_stalled_shipper_leaves_an_undo),
                                       cmocka_unit_test(check_children_get_bases)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
