/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: an operation that the kernel cancels unasked is submitted again, but not for ever, and only
 * one that the caller cancelled is reported as cancelled. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/backend/uring_internal.h"

static void
an_unasked_cancellation_is_retried(void **state)
{
    struct backend_op op = {.kind = BACKEND_OPEN};
    assert_false(uring_finish(&op, -ECANCELED));
    assert_true(uring_finish(&op, 7));
    assert_int_equal(op.result, 7);
}

static void
a_lasting_lack_of_threads_is_an_error(void **state)
{
    struct backend_op op = {.kind = BACKEND_OPEN};
    for (int attempt = 0; !uring_finish(&op, -ECANCELED); attempt++)
        assert_in_range(attempt, 0, 1000);
    assert_int_equal(op.result, -EAGAIN);
}

static void
a_requested_cancellation_is_reported(void **state)
{
    struct backend_op op = {.kind = BACKEND_OPEN};
    uring_op_of(&op)->cancel_asked = true;
    assert_true(uring_finish(&op, -ECANCELED));
    assert_int_equal(op.result, -SKEIN_ECANCELED);
}

static void
an_interrupted_close_is_not_repeated(void **state)
{
    struct backend_op op = {.kind = BACKEND_CLOSE};
    assert_true(uring_finish(&op, -EINTR));
    assert_int_equal(op.result, 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_unasked_cancellation_is_retried),
        cmocka_unit_test(a_lasting_lack_of_threads_is_an_error),
        cmocka_unit_test(a_requested_cancellation_is_reported),
        cmocka_unit_test(an_interrupted_close_is_not_repeated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
