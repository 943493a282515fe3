/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: whatever the calls and their text, the writer gives valid JSON or an error, and the reader
 * takes it apart again. */
#include <math.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

#include "base/mem.h"
#include "base/prng.h"
#include "core/json/json.h"
#include "skein/json.h"

#define REPLACED "\xef\xbf\xbd"

static struct skein_json json;

/* Both also make the writer ready for the next text. */
static void
expect_text(const char *wanted)
{
    const char *text;
    size_t bytes;
    assert_int_equal(skein_json_finish(&json, &text, &bytes, NULL), 0);
    assert_string_equal(text, wanted);
    assert_int_equal(bytes, strlen(wanted));
    skein_json_deinit(&json);
    skein_json_init(&json);
}

static void
expect_error(int code, const char *part)
{
    const char *text = NULL;
    char why[SKEIN_WHY_BYTES_MAX];
    assert_int_equal(skein_json_finish(&json, &text, NULL, why), code);
    assert_null(text);
    assert_non_null(strstr(why, part));
    skein_json_deinit(&json);
    skein_json_init(&json);
}

static void
misplaced_calls_give_no_text(void **state)
{
    expect_error(-SKEIN_EINVALID, "no value");
    skein_json_int(&json, "key", 1);
    expect_error(-SKEIN_EINVALID, "has a key");
    skein_json_object(&json, NULL);
    skein_json_null(&json, NULL);
    skein_json_end(&json);
    expect_error(-SKEIN_EINVALID, "has no key");
    skein_json_bool(&json, NULL, true);
    skein_json_bool(&json, NULL, true);
    expect_error(-SKEIN_EINVALID, "second value");
    skein_json_array(&json, NULL);
    expect_error(-SKEIN_EINVALID, "still open");
    skein_json_null(&json, NULL);
    skein_json_end(&json);
    expect_error(-SKEIN_EINVALID, "without an open");
    mem_fail_at(1);
    skein_json_text(&json, NULL, "a");
    expect_error(-SKEIN_ENOMEM, "memory");
}

static void
depth_is_limited(void **state)
{
    for (int depth = SKEIN_JSON_DEPTH_MAX; depth <= SKEIN_JSON_DEPTH_MAX + 1; depth++) {
        const char *text;
        for (int i = 0; i < depth; i++)
            (i % 3 ? skein_json_array : skein_json_object)(&json, i % 3 == 1 ? "k" : NULL);
        for (int i = 0; i < depth; i++)
            skein_json_end(&json);
        if (depth > SKEIN_JSON_DEPTH_MAX) {
            expect_error(-SKEIN_EINVALID, "nested");
            continue;
        }
        assert_int_equal(skein_json_finish(&json, &text, NULL, NULL), 0);
        assert_int_equal(json_check(text, strlen(text), SKEIN_JSON_DEPTH_MAX),
                         SKEIN_JSON_DEPTH_MAX);
        assert_int_equal(json_check(text, strlen(text), SKEIN_JSON_DEPTH_MAX - 1), -SKEIN_EINVALID);
        skein_json_deinit(&json);
    }
}

static void
raw_values_are_checked(void **state)
{
    static const char *const bad[] = {"",         " ",        "{",          "[1,]",    "{\"a\"}",
                                      "{\"a\":}", "{1:2}",    "{\"a\":1,}", "[1 2]",   "1,2",
                                      "01",       "1.",       "-",          "1e",      "+1",
                                      "tru",      "nulll",    "\"a",        "\"\\x\"", "\"\\u12\"",
                                      "\"a\nb\"", "\"\xff\"", "[}",         "[]]",     "NaN"};
    static const char *const good[] = {"0", "-0.5E+7", " [ ] ", "\"\\u00e9\\/\xc3\xa9\"",
                                       "{ \"a\" : [1, {}, [null]], \"b\": {\"c\": false} }"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        skein_json_raw(&json, NULL, bad[i], strlen(bad[i]));
        expect_error(-SKEIN_EINVALID, "raw value");
    }
    for (size_t i = 0; i < sizeof(good) / sizeof(good[0]); i++) {
        skein_json_raw(&json, NULL, good[i], strlen(good[i]));
        expect_text(good[i]);
    }
}

static void
text_is_escaped(void **state)
{
    skein_json_text_bytes(&json, NULL, "12345678\"\\\n\x1f\0/\x7f\xe2\x82\xac", 18);
    expect_text("\"12345678\\\"\\\\\\n\\u001f\\u0000/\x7f\xe2\x82\xac\"");
    /* A stray byte, an overlong form, a surrogate, and two characters that end too early. */
    skein_json_text(&json, NULL, "\x80 \xc0\xaf \xed\xa0\x80 \xe2\x82\" \xf0\x9f");
    expect_text("\"" REPLACED " " REPLACED REPLACED " " REPLACED REPLACED REPLACED " " REPLACED
                "\\\" " REPLACED "\"");
    skein_json_object(&json, NULL);
    skein_json_text(&json, "\"\xff", NULL);
    skein_json_text_bytes(&json, "", NULL, 0);
    skein_json_base64(&json, "b", "\xff\0a!", 4);
    skein_json_end(&json);
    expect_text("{\"\\\"" REPLACED "\":null,\"\":\"\",\"b\":\"/wBhIQ==\"}");
    char data[6];
    assert_int_equal(skein_json_decode_base64("/wBhIQ==", 8, data), 4);
    assert_memory_equal(data, "\xff\0a!", 4);
    assert_int_equal(skein_json_decode_base64("/wB IQ==", 8, data), -SKEIN_EINVALID);
}

static void
numbers_read_back(void **state)
{
    static const double reals[] = {19.99, 0.1 + 0.2, -1e300, 5e-324, 100, NAN, -INFINITY};
    skein_json_array(&json, NULL);
    skein_json_int(&json, NULL, INT64_MIN);
    skein_json_uint(&json, NULL, UINT64_MAX);
    for (size_t i = 0; i < sizeof(reals) / sizeof(reals[0]); i++)
        skein_json_real(&json, NULL, reals[i]);
    skein_json_end(&json);
    expect_text("[-9223372036854775808,18446744073709551615,19.99,0.30000000000000004,-1e+300,"
                "5e-324,100,null,null]");
}

static void
call_at_random(struct prng *prng, const char *key)
{
    static const char alphabet[] = "aaaaaaaaaaaaaaaa \"\\\n\x01\x80\xbf\xc3\xe2\xed\xf0\xff";
    char text[600];
    size_t bytes = prng_next(prng) % (prng_next(prng) % 8 ? 20 : sizeof(text));
    for (size_t i = 0; i < bytes; i++)
        text[i] = alphabet[prng_next(prng) % sizeof(alphabet)];
    uint64_t choice = prng_next(prng) % 4;
    if (choice == 0)
        skein_json_base64(&json, key, text, bytes);
    else if (choice == 1)
        skein_json_int(&json, key, (int64_t)prng_next(prng));
    else
        skein_json_text_bytes(&json, key, text, bytes);
}

static void
random_calls_give_valid_text(void **state)
{
    static const char *const keys[] = {"k", "k\xe2\"", "a key of much more than thirty-two bytes"};
    struct prng prng;
    prng_init(&prng, 1);
    for (int round = 0; round < 2000; round++) {
        bool is_object = round % 2, is_misplaced = round % 10 == 0;
        (is_object ? skein_json_object : skein_json_array)(&json, NULL);
        for (uint64_t left = 1 + prng_next(&prng) % 30; left > 0; left--)
            call_at_random(&prng, is_object != (is_misplaced && left == 1) ? keys[left % 3] : NULL);
        skein_json_end(&json);
        const char *text;
        size_t bytes;
        assert_int_equal(skein_json_finish(&json, &text, &bytes, NULL) < 0, is_misplaced);
        assert_true(is_misplaced || (json_check(text, bytes, 1) >= 0 && strlen(text) == bytes));
        skein_json_deinit(&json);
    }
}

static void
the_reader_finds_each_item(void **state)
{
    static const char text[] = " { \"\\ud83e\\n\" : [ 1.50 , { } , \"] \\\"\" ] , \"b\":1e400} ";
    static const char *const items[] = {"\"\\ud83e\\n\"", "[1.50,{},\"] \\\"\"]", "\"b\"", "1e400"};
    struct skein_json_value outer, item = {0};
    char out[sizeof(text)];
    for (size_t bytes = 0; bytes < strlen(text) - 1; bytes++)
        assert_int_equal(skein_json_parse(text, bytes, &outer), -SKEIN_EINVALID);
    assert_int_equal(skein_json_parse(text, strlen(text), &outer), 3);
    for (size_t i = 0; i < sizeof(items) / sizeof(items[0]); i++) {
        assert_true(skein_json_next(outer, &item));
        out[skein_json_compact(item, out)] = 0;
        assert_string_equal(out, items[i]);
        if (i == 0) {
            out[skein_json_unquote(item, out)] = 0;
            assert_string_equal(out, REPLACED "\n");
        }
    }
    assert_false(skein_json_next(outer, &item));
    assert_false(skein_json_next(item, &(struct skein_json_value){0}));
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(misplaced_calls_give_no_text),
        cmocka_unit_test(depth_is_limited),
        cmocka_unit_test(raw_values_are_checked),
        cmocka_unit_test(text_is_escaped),
        cmocka_unit_test(numbers_read_back),
        cmocka_unit_test(random_calls_give_valid_text),
        cmocka_unit_test(the_reader_finds_each_item),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
