/* SPDX-License-Identifier: Apache-2.0 */
#include "db/number.h"

#include <float.h>
#include <locale.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#ifdef __APPLE__
#include <xlocale.h>
#endif

#include "base/text/decimal.h"
#include "base/text/real.h"
#include "base/mem.h"

bool
db_parse_int(const char *text, size_t bytes, int64_t *out_value)
{
    bool negative = bytes > 0 && text[0] == '-';
    size_t at = negative || (bytes > 0 && text[0] == '+');
    int64_t value = 0;
    if (at == bytes)
        return false;
    for (; at < bytes; at++) {
        int digit = text[at] - '0';
        if (digit < 0 || digit > 9 || __builtin_mul_overflow(value, 10, &value) ||
            __builtin_add_overflow(value, negative ? -digit : digit, &value))
            return false;
    }
    *out_value = value;
    return true;
}

size_t
db_format_int(char out[DB_NUMBER_BYTES], int64_t value)
{
    size_t at = 0;
    if (value < 0)
        out[at++] = '-';
    at += decimal_put(out + at, value < 0 ? 0 - (uint64_t)value : (uint64_t)value);
    out[at] = 0;
    return at;
}

static locale_t c_locale;

static void
make_c_locale(void)
{
    c_locale = newlocale(LC_ALL_MASK, "C", (locale_t)0);
    if (!c_locale)
        mem_exhausted("no memory for the C locale");
}

static locale_t
enter_c_locale(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, make_c_locale);
    return uselocale(c_locale);
}

/* Reads a plain decimal of up to DBL_DIG digits. Those digits and their power of ten are exact as
 * doubles, so one division rounds as strtod does (Clinger, "How to read floating point numbers
 * accurately"). */
static bool
parse_short_real(const char *text, double *out_value)
{
    const char *at = text + (*text == '-');
    int64_t digits = 0, divisor = 1;
    int count = 0;
    for (; *at >= '0' && *at <= '9' && count < DBL_DIG; at++, count++)
        digits = digits * 10 + (*at - '0');
    if (*at == '.')
        for (at++; *at >= '0' && *at <= '9' && count < DBL_DIG; at++, count++, divisor *= 10)
            digits = digits * 10 + (*at - '0');
    double magnitude = (double)digits / (double)divisor;
    *out_value = *text == '-' ? -magnitude : magnitude;
    return FLT_EVAL_METHOD == 0 && count > 0 && !*at;
}

bool
db_parse_real(const char *text, double *out_value)
{
    if (parse_short_real(text, out_value))
        return true;
    char *end;
    locale_t before = enter_c_locale();
    *out_value = strtod(text, &end);
    uselocale(before);
    return end != text && *end == 0;
}

/* The form is the shortest, so that 0.1 arrives in a decimal column as 0.1. */
size_t
db_format_real(char out[DB_NUMBER_BYTES], double value)
{
    _Static_assert(DB_NUMBER_BYTES >= REAL_TEXT_BYTES, "a number must fit");
    if (isfinite(value))
        return real_format(out, value);
    return (size_t)snprintf(out, DB_NUMBER_BYTES, "%g", value);
}
