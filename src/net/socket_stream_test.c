/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a reader and a writer over a socket lose, double and invent nothing, whatever the pieces in
 * which bytes come, and say how a stream ended. The same cases in virtual time: tests/net. */
#include "tests/support/net_fixture.h"

#include "tests/support/socket_stream_cases.h"

static void
run_cases(void **state)
{
    unsigned before_count = net_test_descriptor_count();
    net_test_run(stream_cases);
    assert_int_equal(net_test_descriptor_count(), before_count);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(run_cases)};
    return cmocka_run_group_tests_name("stream", tests, NULL, NULL);
}
