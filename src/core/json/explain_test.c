/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: each common mistake in JSON is named with its field, its line and its column, and any
 * damaged text gets an explanation without a read beyond its end. */
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

#include "base/assert.h"
#include "base/prng.h"
#include "core/json/json.h"

static int
read_strictly(const char *text, size_t bytes, struct skein_json_error *error)
{
    struct skein_json_value value;
    int rc = skein_json_parse_why(text, bytes, &value, error);
    return rc < 0 ? rc : json_check_strict(text, value, error);
}

static void
mistakes_are_named(void **state)
{
    static const struct {
        const char *text, *field, *cause;
        uint32_t line, column;
    } rows[] = {
        {"", "", "the JSON is empty (line 1, column 1)", 1, 1},
        {" \n", "", "ends too early", 2, 1},
        {"{\"a\":[1,\r\n2,]}", "a[2]", "a comma must not follow", 2, 3},
        {"{\"a\":1,\r}", "", "a comma must not follow", 2, 1},
        {"{\"a\":{\"b,\\\"\":\"caf\xe9\"}}", "a.b,\\\"", "UTF-8", 1, 18},
        {"[\"é\",\"a\tb\"]", "[1]", "a tab", 1, 8},
        {"\xef\xbb\xbf[\"a\n\"]", "[0]", "line break", 1, 4},
        {"[\"\1\"]", "[0]", "control character", 1, 3},
        {"{\"path\":\"C:\\users\"}", "path", "backslash", 1, 12},
        {"[\"abc", "[0]", "ends within a string", 1, 6},
        {"{'a':1}", "", "double quotes", 1, 2},
        {"{a:1}", "", "expected a key", 1, 2},
        {"{\"a\" 1}", "", "expected a colon", 1, 6},
        {"{\"a\":1 \"b\":2}", "a", "expected a comma or }", 1, 8},
        {"[[],{}}", "[1]", "expected a comma or ]", 1, 7},
        {"{\"a\":True}", "a", "lower case", 1, 6},
        {"[-Infinity]", "[0]", "no infinity", 1, 2},
        {"[1.]", "[0]", "expected a number", 1, 2},
        {"[007]", "[0]", "leading zero", 1, 3},
        {"[1 // one\n]", "[0]", "no comments", 1, 4},
        {"{}\n{}", "", "nothing after", 2, 1},
        {"\xff\xfe[", "", "UTF-16", 1, 1},
        {"<html>", "", "expected a value", 1, 1},
        {"\n[{\"a\":1,\"a\":2}]", "[0].a", "[0].a is repeated (line 2, column 13)", 2, 13},
        {"{\"a\":\"\\u0000\"}", "a", "\\u0000", 1, 7},
        {"{\"a\":\"\\ud83e\"}", "a", "surrogate", 1, 7},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        struct skein_json_error error;
        assert_int_equal(read_strictly(rows[i].text, strlen(rows[i].text), &error),
                         -SKEIN_EINVALID);
        if (!strstr(error.text, rows[i].cause) || strcmp(error.field, rows[i].field) != 0 ||
            error.line != rows[i].line || error.column != rows[i].column)
            fail_msg("%s: %s", rows[i].text, error.text);
    }
}

static void
limits_are_named(void **state)
{
    char text[1000];
    struct skein_json_error error;
    memset(text, '[', sizeof(text));
    assert_int_equal(read_strictly(text, sizeof(text), &error), -SKEIN_EINVALID);
    assert_string_equal(error.text,
                        "the JSON is nested too deeply, beyond 128 levels (line 1, column 129)");
    memset(text, 'k', sizeof(text));
    text[0] = '{';
    text[1] = text[997] = '"';
    text[998] = ':';
    assert_int_equal(read_strictly(text, sizeof(text), &error), -SKEIN_EINVALID);
    assert_non_null(strstr(error.text, "(line 1, column 1000)"));
}

static void
a_byte_order_mark_is_skipped(void **state)
{
    struct skein_json_value value;
    assert_int_equal(skein_json_parse("\xef\xbb\xbf [1]", 7, &value), 1);
    assert_int_equal(value.bytes, 3);
    assert_int_equal(skein_json_parse("\xef\xbb\xbf", 3, &value), -SKEIN_EINVALID);

    const char *text = "{\"a\":[1,\n true]}";
    struct skein_json_error error;
    skein_json_explain(text, strstr(text, "true"), "must be a number", &error);
    assert_string_equal(error.text, "a[1] must be a number (line 2, column 2)");
}

static void
any_damage_is_explained(void **state)
{
    static const char sound[] = "{\"a\":[1.5e3,true,null,{\"é\\n\":\"\\u00e9€\"}],\n\"b\":{}}";
    struct prng prng;
    prng_init(&prng, 1);
    for (int round = 0; round < 20000; round++) {
        size_t bytes = 1 + prng_below(&prng, sizeof(sound) - 1), at = prng_below(&prng, bytes);
        char *text = memcpy(malloc(bytes), sound, bytes);
        text[at] = (char)prng_below(&prng, 256);
        struct skein_json_error error;
        if (read_strictly(text, bytes, &error) < 0) {
            assert_in_range(error.line, 1, 3);
            assert_in_range(error.column, 1, bytes + 1);
            assert_non_null(strstr(error.text, "(line "));
        }
        free(text);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(mistakes_are_named),
        cmocka_unit_test(limits_are_named),
        cmocka_unit_test(a_byte_order_mark_is_skipped),
        cmocka_unit_test(any_damage_is_explained),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
