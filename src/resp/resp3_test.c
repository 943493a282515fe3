/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: only the nulls of RESP2 become RESP3's, wherever they stand; what only looks like one
 * inside a value stays, and bytes that are no replies are passed on without a read beyond them.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "resp/resp3.h"

/* A copy of its own size, so that the sanitizer sees a read behind it. */
static void
expect(const char *text, size_t begin, const char *wanted)
{
    size_t count = strlen(text);
    uint8_t *data = malloc(count + !count);
    assert_non_null(data);
    memcpy(data, text, count);
    size_t left = kv_resp3_convert(data, count, begin);
    assert_int_equal(left, strlen(wanted));
    assert_memory_equal(data, wanted, left);
    free(data);
}

static void
nulls_are_converted(void **state)
{
    expect("", 0, "");
    expect("+OK\r\n:1\r\n", 0, "+OK\r\n:1\r\n");
    expect("$-1\r\n", 0, "_\r\n");
    expect("*-1\r\n$-1\r\n", 0, "_\r\n_\r\n");
    expect("*3\r\n$1\r\na\r\n$-1\r\n$2\r\nbc\r\n$-1\r\n:5\r\n", 0,
           "*3\r\n$1\r\na\r\n_\r\n$2\r\nbc\r\n_\r\n:5\r\n");
}

static void
values_stay(void **state)
{
    expect("$5\r\n$-1\r\n\r\n$-1\r\n", 0, "$5\r\n$-1\r\n\r\n_\r\n");
    expect("=9\r\ntxt:$-1\r\n\r\n$-1\r\n", 0, "=9\r\ntxt:$-1\r\n\r\n_\r\n");
    expect(":-1\r\n", 0, ":-1\r\n");
}

static void
earlier_replies_stay(void **state)
{
    expect("$-1\r\n$-1\r\n", 5, "$-1\r\n_\r\n");
}

static void
no_replies(void **state)
{
    static const char *const texts[] = {
        "$",  "$5\r\nab",      "$99999999999999999999999999\r\n", "$-1\r",
        "\n", "$x\r\n$-1\r\n", "$18446744073709551615\r\n$-1\r\n"};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++)
        expect(texts[i], 0, texts[i]);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(nulls_are_converted),
        cmocka_unit_test(values_stay),
        cmocka_unit_test(earlier_replies_stay),
        cmocka_unit_test(no_replies),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
