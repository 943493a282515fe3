/* SPDX-License-Identifier: Apache-2.0 */
/* The parsers for numbers, fractions, sizes, durations, text, switches and addresses. */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/assert.h"
#include "base/usage.h"
#include "net/addr_name.h"
#include "skein/config.h"

/* Decimal digits only: no sign, no space, no overflow. Returns what follows them, NULL: no number.
 */
static const char *
digits(const char *text, uint64_t *out_value)
{
    uint64_t value = 0;
    const char *at = text;
    for (; *at >= '0' && *at <= '9'; at++) {
        if (__builtin_mul_overflow(value, (uint64_t)10, &value) ||
            __builtin_add_overflow(value, (uint64_t)(*at - '0'), &value))
            return NULL;
    }
    *out_value = value;
    return at == text ? NULL : at;
}

/* The row's `max`, unless the field cannot hold that much. */
static uint64_t
largest(const struct skein_option *option)
{
    uint64_t field_max = option->field_bytes == sizeof(uint32_t) ? UINT32_MAX : UINT64_MAX;
    uint64_t fitting = field_max / (option->scale ? option->scale : 1);
    return option->max < fitting ? option->max : fitting;
}

static int
store(const struct skein_option *option, uint64_t value, void *field)
{
    if (value < option->min || value > largest(option))
        return -SKEIN_EINVALID;
    uint64_t scaled = value * (option->scale ? option->scale : 1);
    if (option->field_bytes == sizeof(uint32_t)) {
        *(uint32_t *)field = (uint32_t)scaled;
        return 0;
    }
    skein_assert(option->field_bytes == sizeof(uint64_t));
    *(uint64_t *)field = scaled;
    return 0;
}

/* "1.5 GiB" is the fraction 15/10 and the unit "GiB". Returns the unit; NULL if there is no number.
 */
static const char *
quantity(const char *text, uint64_t *out_numerator, uint64_t *out_denominator)
{
    const char *at = digits(text, out_numerator);
    *out_denominator = 1;
    if (at && at[0] == '.' && isdigit((unsigned char)at[1])) {
        for (at++; isdigit((unsigned char)*at); at++, *out_denominator *= 10) {
            if (*out_numerator > UINT32_MAX || *out_denominator > UINT32_MAX)
                return NULL;
            *out_numerator = *out_numerator * 10 + (uint64_t)(*at - '0');
        }
    }
    return at && at[0] == ' ' && at[1] ? at + 1 : at;
}

/* Microseconds in a unit of time; 0 if @name is none. */
static uint64_t
unit_us(const char *name)
{
    static const struct {
        const char *name;
        uint64_t us;
    } units[] = {{"us", 1},
                 {"ms", 1000},
                 {"s", 1000000},
                 {"sec", 1000000},
                 {"seconds", 1000000},
                 {"m", 60000000},
                 {"min", 60000000},
                 {"minutes", 60000000},
                 {"h", 3600000000},
                 {"hours", 3600000000},
                 {"d", 86400000000},
                 {"days", 86400000000}};
    for (size_t i = 0; i < BASE_COUNT_OF(units); i++)
        if (strcmp(name, units[i].name) == 0)
            return units[i].us;
    return 0;
}

int
skein_option_number(const struct skein_option *option, const char *text, void *field,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    /* A flag whose name ends in a unit of time, as in --tick-ms, also takes the other units. */
    const char *last_word = strrchr(option->name, '-');
    uint64_t own_us = last_word ? unit_us(last_word + 1) : 0, value, divisor;
    const char *unit = quantity(text, &value, &divisor);
    bool valid = unit && (*unit ? own_us && unit_us(unit) : divisor == 1 || own_us);
    if (valid && *unit)
        valid = !__builtin_mul_overflow(value, unit_us(unit), &value) &&
                !__builtin_mul_overflow(divisor, own_us, &divisor);
    if (valid && value % divisor == 0 && store(option, value / divisor, field) == 0)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "a whole number from %" PRIu64 " to %" PRIu64 "%s",
             option->min, largest(option),
             own_us ? " (or a duration like 250ms, 5s, 2m or 1h in that range)" : "");
    return -SKEIN_EINVALID;
}

/* K, KB, Ki and KiB, in any case, all mean 1024. Returns 0 if @unit is no unit of bytes. */
static uint64_t
unit_bytes(const char *unit)
{
    static const char prefixes[] = "kmgt";
    const char *prefix = *unit ? strchr(prefixes, tolower((unsigned char)*unit)) : NULL;
    if (prefix)
        unit += tolower((unsigned char)unit[1]) == 'i' ? 2 : 1;
    if (*unit && strcasecmp(unit, "b") != 0)
        return 0;
    return prefix ? (uint64_t)1024 << (10 * (prefix - prefixes)) : 1;
}

int
skein_option_bytes(const struct skein_option *option, const char *text, void *field,
                   char out_why[SKEIN_WHY_BYTES_MAX])
{
    uint64_t value, divisor;
    const char *unit = quantity(text, &value, &divisor);
    uint64_t factor = unit ? unit_bytes(unit) : 0;
    if (divisor > 0 && factor >= divisor && !__builtin_mul_overflow(value, factor, &value) &&
        store(option, value / divisor, field) == 0)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "a number of bytes from %" PRIu64 " to %" PRIu64 " (4096, 64K, 16M, 1G)", option->min,
             largest(option));
    return -SKEIN_EINVALID;
}

/* Reads a number such as 1.5, .5, 2e-3 or 25%, and returns what follows it, or NULL. strtod gets
 * only digits and an exponent, because the decimal point that it accepts depends on the locale. */
static const char *
decimal(const char *at, double *out_value)
{
    enum { DIGIT_COUNT_MAX = 64, EXPONENT_MAX = 999 };
    char plain[DIGIT_COUNT_MAX + 16];
    size_t count = 0;
    int exponent = 0;
    for (bool has_point = false; count < DIGIT_COUNT_MAX; at++) {
        if (isdigit((unsigned char)*at)) {
            plain[count++] = *at;
            exponent -= has_point;
        } else if (*at == '.' && !has_point) {
            has_point = true;
        } else {
            break;
        }
    }
    if (count == 0)
        return NULL;
    if (*at == 'e' || *at == 'E') {
        uint64_t power;
        bool is_negative = at[1] == '-';
        at = digits(at + 1 + (is_negative || at[1] == '+'), &power);
        if (!at || power > EXPONENT_MAX)
            return NULL;
        exponent += is_negative ? -(int)power : (int)power;
    }
    at += strspn(at, " ");
    if (*at == '%') {
        exponent -= 2;
        at++;
    }
    snprintf(plain + count, sizeof(plain) - count, "e%d", exponent);
    *out_value = strtod(plain, NULL);
    return at;
}

int
skein_option_fraction(const struct skein_option *option, const char *text, void *field,
                      char out_why[SKEIN_WHY_BYTES_MAX])
{
    USAGE_REQUIRE(option->field_bytes == sizeof(double) || option->field_bytes == sizeof(float),
                  "the option's field has another type; make it a double");
    uint64_t max = option->max ? option->max : 1;
    double value = 0, divisor = 1;
    const char *rest = decimal(text + (*text == '+'), &value);
    if (rest && *rest == '/')
        rest = decimal(rest + 1 + strspn(rest + 1, " "), &divisor);
    if (rest && !*rest && divisor > 0 && value / divisor >= (double)option->min &&
        value / divisor <= (double)max) {
        if (option->field_bytes == sizeof(float))
            *(float *)field = (float)(value / divisor);
        else
            *(double *)field = value / divisor;
        return 0;
    }
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "a number from %" PRIu64 " to %" PRIu64 " (written like 0.25, 25%% or 1/4)",
             option->min, max);
    return -SKEIN_EINVALID;
}

int
skein_option_text(const struct skein_option *option, const char *text, void *field,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    size_t bytes = strlen(text);
    uint64_t max = option->max ? option->max : 4096;
    if (bytes == 0 || bytes > max) {
        snprintf(out_why, SKEIN_WHY_BYTES_MAX, "a text of 1 to %" PRIu64 " bytes", max);
        return -SKEIN_EINVALID;
    }
    *(const char **)field = text;
    return 0;
}

int
skein_option_switch(const struct skein_option *option, const char *text, void *field,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    static const char *const words[] = {"0", "1", "no", "yes", "false", "true", "off", "on"};
    for (size_t i = 0; i < BASE_COUNT_OF(words); i++) {
        if (strcmp(text, words[i]) == 0) {
            *(bool *)field = i % 2 == 1;
            return 0;
        }
    }
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "1 or 0 (or yes, no, true, false, on, off)");
    return -SKEIN_EINVALID;
}

int
skein_option_address(const struct skein_option *option, const char *text, void *field,
                     char out_why[SKEIN_WHY_BYTES_MAX])
{
    char reason[128];
    if (net_addr_parse_name(text, field, reason) == 0)
        return 0;
    snprintf(out_why, SKEIN_WHY_BYTES_MAX, "an address and port like 127.0.0.1:7001 (%s)", reason);
    return -SKEIN_EINVALID;
}

int
skein_option_file(const struct skein_option *option, const char *text, void *field,
                  char out_why[SKEIN_WHY_BYTES_MAX])
{
    return skein_option_text(option, text, field, out_why);
}

int
skein_option_preset(const struct skein_option *option, const char *text, void *field,
                    char out_why[SKEIN_WHY_BYTES_MAX])
{
    /* A body of its own, so that no linker folds it into skein_option_file. */
    const struct skein_option name = {.max = option->max ? option->max : 64};
    return skein_option_text(&name, text, field, out_why);
}
