/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the built-in streams pass the stream suite on the kernel. tests/net runs it simulated. */
#include "tests/conformance/stream_suite.h"
#include "tests/support/net_fixture.h"

static void
builtin(void **state)
{
    net_test_run(stream_suite_builtin);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(builtin)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
