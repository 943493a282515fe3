/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: base64, UTF-8, escapes and URLs agree with their RFCs, and refuse malformed text. */
#include <ctype.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <cmocka.h>

#include "base/assert.h"
#include "base/prng.h"
#include "base/text/base64.h"
#include "base/text/decimal.h"
#include "base/text/escape.h"
#include "base/text/host_port.h"
#include "base/text/url.h"
#include "base/text/utf8.h"

static void
base64(void **state)
{
    static const char *const texts[] = {"", "Zg==", "Zm8=", "Zm9v", "Zm9vYg==", "Zm9vYmE="};
    static const char *const malformed[] = {"Z", "Zg=", "Z===", "Zm 9", "====", "Zm9vYmFyYg=="};
    char text[16], bytes[6];
    for (size_t i = 0; i < BASE_COUNT_OF(texts); i++) {
        assert_int_equal(base64_encode("foobar", i, text), strlen(texts[i]));
        assert_string_equal(text, texts[i]);
        assert_int_equal(base64_decode(text, strlen(text), bytes, sizeof(bytes)), i);
        assert_int_equal(base64_decode(text, strcspn(text, "="), bytes, sizeof(bytes)), i);
        assert_int_equal(strncmp(bytes, "foobar", i), 0);
        assert_int_equal(base64_decode(malformed[i], strlen(malformed[i]), bytes, 6), -1);
    }
}

/* Long texts take the vector path, which must agree with the groups converted one at a time. */
static void
long_base64(void **state)
{
    uint8_t data[100], bytes[sizeof(data)];
    char text[BASE64_TEXT_BYTES(sizeof(data))], expected[sizeof(text)] = "";
    struct prng prng;
    prng_init(&prng, 1);
    for (size_t count = 0; count <= sizeof(data); count++) {
        prng_fill(&prng, data, count);
        for (size_t at = 0; at < count; at += 3)
            base64_encode(data + at, count - at < 3 ? count - at : 3, expected + at / 3 * 4);
        size_t length = base64_encode(data, count, text);
        assert_string_equal(text, expected);
        assert_int_equal(base64_decode(text, length, bytes, count), count);
        assert_memory_equal(bytes, data, count);
    }
    for (size_t at = 0; at < 64; at++) {
        for (int c = 0; c < 256; c++) {
            memset(text, 'Q', 68);
            text[at] = (char)c;
            bool is_digit = (c < 128 && isalnum(c)) || c == '+' || c == '/';
            assert_int_equal(base64_decode(text, 68, bytes, sizeof(bytes)), is_digit ? 51 : -1);
            base64_encode(bytes, 51, expected);
            assert_true(!is_digit || memcmp(expected, text, 68) == 0);
        }
    }
}

static void
utf8(void **state)
{
    static const char *const invalid[] = {"\x80",         "\xc0\xaf",         "\xe0\x9f\xbf",
                                          "\xed\xa0\x80", "\xf0\x8f\xbf\xbf", "\xf4\x90\x80\x80",
                                          "\xf5",         "12345678\xc3",     "\xc3 12345678"};
    const char *valid = "plain text, \xc3\xa9 \xed\x9f\xbf \xf4\x8f\xbf\xbf and more text";
    for (size_t i = 0; i < BASE_COUNT_OF(invalid); i++)
        assert_false(utf8_valid(invalid[i], strlen(invalid[i])));
    for (size_t cut = 0; cut <= strlen(valid); cut++) {
        struct utf8_state pieces = {0};
        assert_true(utf8_feed(&pieces, valid, cut));
        assert_true(utf8_feed(&pieces, valid + cut, strlen(valid) - cut));
        assert_int_equal(pieces.missing_count, 0);
    }
}

/* Long texts are checked in blocks, which must agree with the check of one byte at a time. */
static void
utf8_in_blocks(void **state)
{
    static const uint8_t edges[] = {'a',  0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0, 0xc1,
                                    0xc2, 0xdf, 0xe0, 0xe1, 0xed, 0xf0, 0xf4, 0xf5};
    const size_t count = sizeof(edges);
    uint8_t text[56];
    for (size_t n = 0; n < count * count * count * count; n++) {
        for (size_t at = 14; at < 21; at++) {
            for (size_t i = 0; i < sizeof(text); i++)
                text[i] = i < 8 || i >= 28 ? (uint8_t) "\xd0\xb6"[i % 2] : 'a';
            for (size_t i = 0, rest = n; i < 4; i++, rest /= count)
                text[at + i] = edges[rest % count];
            struct utf8_state single = {0};
            bool is_valid = true;
            for (size_t i = 0; i < 30 && is_valid; i++)
                is_valid = utf8_feed(&single, text + i, 1);
            assert_int_equal(utf8_valid(text, sizeof(text)), is_valid);
        }
    }
}

static void
escapes(void **state)
{
    static const char text[] = "a\"\\\n\b/<\x7f\xc2\x85\0\xc2";
    static const struct {
        unsigned style;
        const char *json;
    } cases[] = {
        {0, "\"a\\\"\\\\\\u000a\\u0008/<\\u007f\xc2\x85\\u0000\xc2\""},
        {ESCAPE_JSON_CJSON, "\"a\\\"\\\\\\n\\b\\/<\\u007f\xc2\x85\\u0000\xc2\""},
        {ESCAPE_JSON_NAMED | ESCAPE_JSON_C1, "\"a\\\"\\\\\\n\\u0008/<\\u007f\\u0085\\u0000\xc2\""},
        {ESCAPE_JSON_LATIN1 | ESCAPE_JSON_SCRIPT,
         "\"a\\\"\\\\\\u000a\\u0008/\\u003c\\u007f\\u00c2\\u0085\\u0000\\u00c2\""},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        struct wire_writer out = {0};
        escape_json_to_wire(&out, text, sizeof(text) - 1, cases[i].style);
        wire_put_u8(&out, 0);
        assert_string_equal((const char *)out.data, cases[i].json);
        wire_writer_deinit(&out);
    }
    char name[16];
    assert_string_equal(escape_name("a\"\x1b", 3, name, sizeof(name)), "a\\x22\\x1b");
    assert_string_equal(escape_name("\n\n\n\n", 4, name, sizeof(name)), "\\x0a\\x0a\\x0a...");
}

static void
assert_span(struct url_span span, const char *text)
{
    assert_int_equal(span.data != NULL, text != NULL);
    assert_int_equal(span.count, text ? strlen(text) : 0);
    if (text && span.data)
        assert_int_equal(strncmp(span.data, text, span.count), 0);
}

static void
urls(void **state)
{
    static const char *const bad[] = {"",     ":1",   "a:",     "a:0",         "a:65536",
                                      "a:1x", "[::1", "[::1]1", "a:4294967297"};
    struct url_span name;
    uint16_t port;
    for (size_t i = 0; i < BASE_COUNT_OF(bad); i++)
        assert_non_null(url_split_host((struct url_span){bad[i], strlen(bad[i])}, &name, &port));
    struct url url = url_split("HTTP://u:p@ss@[::1]:8/a@b?c#d", URL_WEB);
    assert_true(url_has_scheme(&url, "http"));
    assert_span(url.password, "p@ss");
    assert_span(url.target, "/a@b?c");
    assert_null(url_split_host(url.hosts, &name, &port));
    assert_span(name, "::1");
    assert_int_equal(port, 8);
    assert_span(url_split("redis://:a#b@h/0#1", URL_DATABASE).password, "a#b");
    url = url_split("u/1@h", URL_RAW_LOGIN);
    assert_span(url.scheme, NULL);
    assert_span(url.user, "u/1");
    assert_span(url.password, NULL);
    char text[] = "a%2Fb%zz%4";
    assert_false(url_is_encoded((struct url_span){text, strlen(text)}));
    assert_false(url_is_encoded((struct url_span){"%00", 3}));
    text[url_decode((struct url_span){text, strlen(text)}, text)] = 0;
    assert_string_equal(text, "a/b%zz%4");
}

static void
hosts_and_ports(void **state)
{
    static const struct {
        const char *text, *host, *written, *port_text;
        enum host_form form;
        int port;
    } rows[] = {
        {"", "", "", NULL, HOST_PLAIN, -1},
        {"[", "[", "[", NULL, HOST_MALFORMED, -1},
        {"[::1:80", "[::1:80", "[::1:80", NULL, HOST_MALFORMED, -1},
        {"[::1]80", "[::1]80", "[::1]80", NULL, HOST_MALFORMED, -1},
        {"a:", "a", "a", "", HOST_PLAIN, -1},
        {"a:65536", "a", "a", "65536", HOST_PLAIN, -1},
        {"a:99999999999999999999", "a", "a", "99999999999999999999", HOST_PLAIN, -1},
        {"a:+1", "a", "a", "+1", HOST_PLAIN, -1},
        {":0", "", "", "0", HOST_PLAIN, 0},
        {"a.b", "a.b", "a.b", NULL, HOST_PLAIN, -1},
        {"a.b:65535", "a.b", "a.b", "65535", HOST_PLAIN, 65535},
        {"[::1]", "::1", "[::1]", NULL, HOST_BRACKETED, -1},
        {"[fe80::1%2]:7", "fe80::1%2", "[fe80::1%2]", "7", HOST_BRACKETED, 7},
        {"::1:6379", "::1", "::1", "6379", HOST_AMBIGUOUS, 6379},
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct host_port parts = host_port_split(rows[i].text);
        assert_int_equal(parts.form, rows[i].form);
        assert_span(parts.host, rows[i].host);
        assert_span(parts.written, rows[i].written);
        assert_span(parts.port_text, rows[i].port_text);
        assert_int_equal(parts.port, rows[i].port);
    }
    char text[12];
    assert_string_equal(host_port_join(text, sizeof(text), "::1", 80), "[::1]:80");
    assert_string_equal(host_port_join(text, sizeof(text), "a", 80), "a:80");
    assert_true(host_port_copy_host("[::1]:80", text, 4));
    assert_string_equal(text, "::1");
    assert_false(host_port_copy_host("[::1]:80", text, 3));
}

static void
check_decimal(uint64_t value)
{
    char text[DECIMAL_BYTES_MAX + 1] = "", expected[DECIMAL_BYTES_MAX + 1];
    size_t count = (size_t)snprintf(expected, sizeof(expected), "%llu", (unsigned long long)value);
    assert_int_equal(decimal_put(text, value), count);
    assert_string_equal(text, expected);
}

static void
decimals(void **state)
{
    for (uint64_t value = 0; value < 11000; value++)
        check_decimal(value);
    for (uint64_t power = 1; power <= UINT64_MAX / 10; power *= 10) {
        check_decimal(power * 10 - 1);
        check_decimal(power * 10);
    }
    check_decimal(UINT64_MAX);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(base64),          cmocka_unit_test(long_base64), cmocka_unit_test(utf8),
        cmocka_unit_test(utf8_in_blocks),  cmocka_unit_test(escapes),     cmocka_unit_test(urls),
        cmocka_unit_test(hosts_and_ports), cmocka_unit_test(decimals)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
