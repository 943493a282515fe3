/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Times and booleans as text, in the forms that browsers, scripts and databases send. The calendar
 * is computed here, because the C library's functions take a lock and may read the zone's file.
 */
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/assert.h"
#include "base/usage.h"
#include "skein/json.h"

#define DAY_SECONDS 86400
#define CYCLE_DAYS 146097       /* of 400 years, after which the calendar repeats */
#define DAYS_BEFORE_1970 719528 /* since the year 0 began */

int
skein_json_parse_bool(const char *text, size_t bytes)
{
    static const char *const words[] = {"false", "true", "0",  "1",  "f",
                                        "t",     "off",  "on", "no", "yes"};
    for (size_t i = 0; i < BASE_COUNT_OF(words); i++)
        if (strlen(words[i]) == bytes && strncasecmp(text, words[i], bytes) == 0)
            return (int)(i % 2);
    return -SKEIN_EINVALID;
}

/* ---- the calendar ---- */

static int64_t
divide_down(int64_t value, int64_t divisor)
{
    return value / divisor - (value % divisor < 0);
}

static int64_t
days_before_year(int64_t year)
{
    return year * 365 + divide_down(year + 3, 4) - divide_down(year + 99, 100) +
           divide_down(year + 399, 400);
}

static int
days_in_month(int64_t year, int month)
{
    static const int days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    bool is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    return days[month - 1] + (month == 2 && is_leap);
}

size_t
skein_json_format_time(int64_t seconds, uint32_t us, char out_text[SKEIN_JSON_TIME_BYTES])
{
    USAGE_REQUIRE(us < 1000000, "the microseconds must be less than a second");
    int64_t day = divide_down(seconds, DAY_SECONDS) + DAYS_BEFORE_1970;
    int second = (int)((seconds % DAY_SECONDS + DAY_SECONDS) % DAY_SECONDS), month = 1;
    int64_t year = divide_down(day * 400, CYCLE_DAYS) + 1; /* too high by two at most */
    while (days_before_year(year) > day)
        year--;
    for (day -= days_before_year(year); day >= days_in_month(year, month); month++)
        day -= days_in_month(year, month);
    int bytes = snprintf(out_text, SKEIN_JSON_TIME_BYTES, "%.4lld-%02d-%02dT%02d:%02d:%02d.%06uZ",
                         (long long)year, month, (int)day + 1, second / 3600, second / 60 % 60,
                         second % 60, us);
    skein_assert(bytes < SKEIN_JSON_TIME_BYTES);
    return (size_t)bytes;
}

/* ---- reading a time ---- */

struct rest {
    const char *at, *end;
};

static bool
skip(struct rest *rest, const char *choices)
{
    bool is_found = rest->at < rest->end && *rest->at && strchr(choices, *rest->at);
    rest->at += is_found;
    return is_found;
}

static size_t
digit_count(const struct rest *rest)
{
    const char *at = rest->at;
    while (at < rest->end && *at >= '0' && *at <= '9')
        at++;
    return (size_t)(at - rest->at);
}

static bool
take_digits(struct rest *rest, size_t count, int max, int *out_number)
{
    if (digit_count(rest) < count)
        return false;
    for (*out_number = 0; count > 0; count--)
        *out_number = *out_number * 10 + (*rest->at++ - '0');
    return *out_number <= max;
}

static bool
take_date(struct rest *rest, bool is_bc, int64_t *out_day)
{
    bool is_negative = !is_bc && skip(rest, "-");
    size_t count = digit_count(rest);
    int year, month, day;
    if (count < 4 || count > 9 || !take_digits(rest, count, INT32_MAX, &year) || !skip(rest, "-"))
        return false;
    if (is_bc || is_negative)
        year = is_bc - year;
    if (!take_digits(rest, 2, 12, &month) || month == 0 || !skip(rest, "-") ||
        !take_digits(rest, 2, days_in_month(year, month), &day) || day == 0)
        return false;
    *out_day = days_before_year(year) - DAYS_BEFORE_1970 + day - 1;
    while (--month > 0)
        *out_day += days_in_month(year, month);
    return true;
}

static bool
take_time_of_day(struct rest *rest, int *out_seconds, uint32_t *out_us)
{
    int hour, minute, second = 0;
    if (!take_digits(rest, 2, 23, &hour) || !skip(rest, ":") || !take_digits(rest, 2, 59, &minute))
        return false;
    if (skip(rest, ":")) {
        if (!take_digits(rest, 2, 59, &second))
            return false;
        size_t count = skip(rest, ".,") ? digit_count(rest) : 0;
        for (uint32_t scale = 100000; count > 0; count--, scale /= 10)
            *out_us += (uint32_t)(*rest->at++ - '0') * scale;
    }
    *out_seconds = hour * 3600 + minute * 60 + second;
    return true;
}

static bool
take_zone(struct rest *rest, int *out_seconds)
{
    if (rest->at == rest->end || skip(rest, "Zz"))
        return true;
    skip(rest, " ");
    int sign = skip(rest, "+") ? 1 : -(int)skip(rest, "-"), hour, minute = 0, second = 0;
    if (sign == 0 || !take_digits(rest, 2, 23, &hour))
        return false;
    if ((skip(rest, ":") || digit_count(rest) > 0) && !take_digits(rest, 2, 59, &minute))
        return false;
    if (skip(rest, ":") && !take_digits(rest, 2, 59, &second))
        return false;
    *out_seconds = sign * (hour * 3600 + minute * 60 + second);
    return true;
}

int
skein_json_parse_time(const char *text, size_t bytes, int64_t *out_seconds, uint32_t *out_us)
{
    USAGE_NOT_NULL(out_seconds);
    USAGE_NOT_NULL(out_us);
    if (bytes == 0)
        return -SKEIN_EINVALID;
    bool is_bc = bytes > 3 && memcmp(text + bytes - 3, " BC", 3) == 0;
    struct rest rest = {text, text + bytes - (is_bc ? 3 : 0)};
    int64_t day;
    int second = 0, offset = 0;
    *out_us = 0;
    if (!take_date(&rest, is_bc, &day))
        return -SKEIN_EINVALID;
    if (skip(&rest, "Tt ") &&
        !(take_time_of_day(&rest, &second, out_us) && take_zone(&rest, &offset)))
        return -SKEIN_EINVALID;
    *out_seconds = day * DAY_SECONDS + second - offset;
    return rest.at == rest.end ? 0 : -SKEIN_EINVALID;
}
