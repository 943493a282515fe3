/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the times and booleans of browsers, scripts and databases are read, near misses are
 * refused, and the calendar agrees with that of the C library. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include <setjmp.h> /* cmocka.h needs it and what stands above */

#include <cmocka.h>

#include "base/prng.h"
#include "skein/json.h"

static const char *
reread(const char *text)
{
    static char again[SKEIN_JSON_TIME_BYTES];
    int64_t seconds;
    uint32_t us;
    if (skein_json_parse_time(text, strlen(text), &seconds, &us) < 0)
        return "refused";
    skein_json_format_time(seconds, us, again);
    return again;
}

static void
times_are_read(void **state)
{
    static const char *const bad[] = {"",
                                      "2026",
                                      "2026-02-29",
                                      "2026-00-10",
                                      "2026-01-00",
                                      "2026-1-1",
                                      "-026-11-20",
                                      "2026-11-20T",
                                      "2026-11-20T21",
                                      "2026-11-20T24:00",
                                      "2026-11-20T21:00:",
                                      "2026-11-20T21:00.5",
                                      "2026-11-20T21:00+1",
                                      "2026-11-20T21:00+010",
                                      "2026-11-20T21:00+01:",
                                      "2026-11-20T21:00 01:00",
                                      "2026-11-20T21:00Z ",
                                      "1234567890-01-01",
                                      NULL};
    for (const char *const *text = bad; *text; text++)
        assert_string_equal(reread(*text), "refused");
    static const char *const same[] = {"2026-11-20T21:00",
                                       "2026-11-20 21:00:00",
                                       "2026-11-20t21:00z",
                                       "2026-11-20T22:00:00+0100",
                                       "2026-11-20T22:00+01",
                                       "2026-11-20 19:30:00 -0130",
                                       "2026-11-20T22:00:30+01:00:30",
                                       "2026-11-20T21:00:00,000000999+00:00",
                                       NULL};
    for (const char *const *text = same; *text; text++)
        assert_string_equal(reread(*text), "2026-11-20T21:00:00.000000Z");
    assert_string_equal(reread("2024-02-29"), "2024-02-29T00:00:00.000000Z");
    assert_string_equal(reread("0002-12-31 23:59:59.25 BC"), "-0001-12-31T23:59:59.250000Z");
}

static void
the_calendar_is_that_of_libc(void **state)
{
    struct prng prng;
    prng_init(&prng, 1);
    char text[SKEIN_JSON_TIME_BYTES], wanted[128];
    for (int round = 0; round < 20000; round++) {
        time_t seconds = (int64_t)prng_next(&prng) >> (10 + prng_below(&prng, 30));
        struct tm parts;
        assert_non_null(gmtime_r(&seconds, &parts));
        snprintf(wanted, sizeof(wanted), "%.4d-%02d-%02dT%02d:%02d:%02d.000007Z",
                 parts.tm_year + 1900, parts.tm_mon + 1, parts.tm_mday, parts.tm_hour, parts.tm_min,
                 parts.tm_sec);
        assert_int_equal(skein_json_format_time(seconds, 7, text), strlen(wanted));
        assert_string_equal(text, wanted);
        assert_string_equal(reread(text), wanted);
    }
    skein_json_format_time(INT64_MIN, 0, text);
    assert_string_equal(text, "-292277022657-01-27T08:29:52.000000Z");
}

static void
booleans_are_read(void **state)
{
    assert_int_equal(skein_json_parse_bool("", 0), -SKEIN_EINVALID);
    assert_int_equal(skein_json_parse_bool("null", 4), -SKEIN_EINVALID);
    assert_int_equal(skein_json_parse_bool("true", 3), -SKEIN_EINVALID);
    assert_int_equal(skein_json_parse_bool("True", 4), 1);
    assert_int_equal(skein_json_parse_bool("on", 2), 1);
    assert_int_equal(skein_json_parse_bool("False", 5), 0);
    assert_int_equal(skein_json_parse_bool("off", 3), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(times_are_read),
        cmocka_unit_test(the_calendar_is_that_of_libc),
        cmocka_unit_test(booleans_are_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
