/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: nothing new is held back, and figures that change all the time fill no screen. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "app/cluster/tell.h"

static void
test_tell(void **state)
{
    (void)state;
    struct tell tell = {0};
    uint64_t now_ns = 5;
    assert_false(tell_is_due(&tell, "", now_ns));
    assert_true(tell_is_due(&tell, "has begun", now_ns));
    assert_false(tell_is_due(&tell, "has begun", now_ns + 2 * TELL_NS));
    assert_true(tell_is_due(&tell, "node 4 is catching up: 0 of 90 entries", now_ns));
    uint32_t said = 0;
    for (uint32_t i = 1; i <= 1000; i++) {
        char note[64];
        snprintf(note, sizeof(note), "node 4 is catching up: %u of %u entries", i, 90 + i);
        said += tell_is_due(&tell, note, now_ns += TELL_NS / 200);
    }
    assert_int_equal(said, 5);
    assert_true(tell_is_due(&tell, "node 5 is catching up: 0 of 90 entries", now_ns));
    assert_true(tell_is_due(&tell, "node 5", now_ns));
    assert_true(tell_is_due(&tell, "the membership is as requested", now_ns));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_tell)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
