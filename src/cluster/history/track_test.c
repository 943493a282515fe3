/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a replay waits for a recovered partition's part of a transaction that began after the
 * recovery. Taking that part as lost would tear the transaction. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "base/units.h"
#include "cluster/history/track.h"

#define RECOVERED_MS (10 * HOUR_MS)

static bool
may_be_lost(enum track_state state, uint64_t begun_ms, uint64_t moment_ms)
{
    struct archive_item items[] = {{.block.since_ms = 0}, {.block.since_ms = RECOVERED_MS}};
    const struct track track = {.start.chain = {.first = items, .end = items + 2}, .state = state};
    struct replay result = {.time_ms = moment_ms};
    const struct replaying replaying = {.result = &result};
    return track_may_have_lost(&replaying, &track, begun_ms);
}

static void
a_late_part_is_not_lost(void **state)
{
    const uint64_t before_ms = RECOVERED_MS - HOUR_MS, after_ms = RECOVERED_MS + HOUR_MS;
    assert_false(may_be_lost(TRACK_AT_TIME, after_ms, after_ms));
    assert_false(may_be_lost(TRACK_RUNNING, before_ms, after_ms));
    assert_true(may_be_lost(TRACK_AT_TIME, before_ms, after_ms));
    assert_true(may_be_lost(TRACK_AT_END, after_ms, after_ms));
    /* Clocks differ a little, and a wrong one may have been far ahead. */
    assert_true(may_be_lost(TRACK_AT_TIME, RECOVERED_MS + 1, after_ms));
    assert_true(may_be_lost(TRACK_AT_TIME, after_ms, RECOVERED_MS));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_late_part_is_not_lost)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
