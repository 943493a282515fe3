/* SPDX-License-Identifier: Apache-2.0 */
/* Numbers, times, text and enumerators to and from plain text, whatever the process's locale. */
#include "core/type/type.h"

#include <inttypes.h>
#include <locale.h>
#include <math.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#ifdef __APPLE__
#include <xlocale.h>
#endif

#include "base/mem.h"
#include "base/usage.h"

#define SECOND_IN_NS 1000000000

/* ---- integers and times ---- */

struct range {
    __int128_t min, max;
};

static struct range
range_of(const struct skein_field *field)
{
    __int128_t max = UINT64_MAX >> (64 - 8 * field->item_bytes);
    if (field->kind == SKEIN_KIND_UINT)
        return (struct range){0, max};
    return (struct range){-(max / 2) - 1, max / 2};
}

static bool
store_in_range(const struct skein_field *field, void *item, __int128_t value)
{
    const struct range range = range_of(field);
    field_store(item, field->item_bytes, (uint64_t)value);
    return value >= range.min && value <= range.max;
}

static bool
read_integer(const struct skein_field *field, void *item, const char *text, size_t bytes)
{
    bool is_negative = bytes > 0 && text[0] == '-';
    uint64_t magnitude = 0;
    for (size_t i = is_negative; i < bytes; i++)
        if (text[i] < '0' || text[i] > '9' || __builtin_mul_overflow(magnitude, 10, &magnitude) ||
            __builtin_add_overflow(magnitude, text[i] - '0', &magnitude))
            return false;
    return bytes > is_negative &&
           store_in_range(field, item, is_negative ? -(__int128_t)magnitude : magnitude);
}

static __int128_t
divide_down(__int128_t value, int64_t divisor)
{
    return value / divisor - (value % divisor < 0);
}

static bool
is_word(const char *text, size_t bytes, const char *word)
{
    return (bytes == 0 || word[0] == text[0]) && strlen(word) == bytes &&
           memcmp(text, word, bytes) == 0;
}

/* As in C++, the limits of a time stand for the infinities. An unsigned 0 is simply 1970. */
static bool
read_time(const struct skein_field *field, void *item, const char *text, size_t bytes)
{
    int64_t seconds;
    uint32_t us;
    if (is_word(text, bytes, "infinity"))
        return store_in_range(field, item, range_of(field).max);
    if (is_word(text, bytes, "-infinity"))
        return store_in_range(field, item, INT64_MIN);
    if (skein_json_parse_time(text, bytes, &seconds, &us) < 0)
        return false;
    __int128_t ns = (__int128_t)seconds * SECOND_IN_NS + (__int128_t)us * 1000;
    return store_in_range(field, item, divide_down(ns, field->unit_ns));
}

bool
scalar_format_time(const struct skein_field *field, const void *item,
                   char out_text[SKEIN_JSON_TIME_BYTES])
{
    const uint64_t bits = field_load(item, sizeof(bits), false);
    const __int128_t count = field->kind == SKEIN_KIND_INT ? (__int128_t)(int64_t)bits : bits;
    const __int128_t ns = count * field->unit_ns, seconds = divide_down(ns, SECOND_IN_NS);
    if (count == INT64_MIN || count == range_of(field).max || seconds > INT64_MAX)
        strcpy(out_text, count < 0 ? "-infinity" : "infinity");
    else
        skein_json_format_time((int64_t)seconds, (uint32_t)(ns - seconds * SECOND_IN_NS) / 1000,
                               out_text);
    uint64_t again = 0;
    return read_time(field, &again, out_text, strlen(out_text)) && again == bits;
}

/* ---- real numbers ---- */

static locale_t c_locale;

static void
open_locale(void)
{
    if (!(c_locale = newlocale(LC_ALL_MASK, "C", (locale_t)0)))
        mem_exhausted("there is no memory for the C locale");
}

/* **Returns** NaN unless all of @text is a decimal number. */
static double
parse_real(const char *text, size_t bytes, bool is_float)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, open_locale);
    if (bytes == 0 || strspn(text, "0123456789+-.eE") != bytes)
        return NAN;
    char *end;
    locale_t own = uselocale(c_locale);
    double value = is_float ? strtof(text, &end) : strtod(text, &end);
    uselocale(own);
    return end == text + bytes ? value : NAN;
}

static bool
read_real(const struct skein_field *field, void *item, const char *text, size_t bytes)
{
    double value = parse_real(text, bytes, field->item_bytes == sizeof(float));
    if (field->item_bytes == sizeof(float))
        *(float *)item = (float)value;
    else
        *(double *)item = value;
    return isfinite(value);
}

/* This gives the digits of std::to_chars, because both languages must store the same bytes. */
double
scalar_widen(float value)
{
    if (!isfinite(value) || value == 0)
        return value;
    for (int count = 1;; count++) {
        skein_assert(count <= 9);
        char text[48], *at = text;
        snprintf(text, sizeof(text), "%.*e", count - 1, fabsf(value));
        unsigned nearest = 0;
        for (; *at != 'e'; at++)
            nearest = *at >= '0' && *at <= '9' ? nearest * 10 + (unsigned)(*at - '0') : nearest;
        int power = (int)strtol(at + 1, NULL, 10) - (count - 1);
        /* Above a power of two floats lie further apart, so the next digits up may be the match. */
        for (unsigned digits = nearest; digits <= nearest + 1; digits++) {
            size_t bytes = (size_t)snprintf(text, sizeof(text), "%ue%d", digits, power);
            if (parse_real(text, bytes, true) != fabsf(value))
                continue;
            /* An integer is written in full if an exponent would not make it shorter. */
            bool is_in_full = power >= 0 && power <= (count > 1) + 4;
            return is_in_full ? value : copysign(parse_real(text, bytes, false), value);
        }
    }
}

/* ---- any item ---- */

static int
read_text(const struct skein_field *field, void *item, const char *text, size_t bytes,
          struct skein_arena *arena)
{
    char *out = item;
    if (memchr(text, 0, bytes) || (field->kind == SKEIN_KIND_CHARS && bytes >= field->item_bytes))
        return -SKEIN_EINVALID;
    if (field->kind == SKEIN_KIND_TEXT) {
        if (!(out = skein_arena_alloc(arena, bytes + 1)))
            return -SKEIN_ENOMEM;
        *(char **)item = out;
    }
    *(char *)mempcpy(out, text, bytes) = '\0';
    return 0;
}

static bool
read_enumerator(const struct skein_field *field, void *item, const char *text, size_t bytes)
{
    const struct skein_type *type = field->type();
    for (size_t i = 0; i < type->count; i++) {
        if (type->enumerators[i] && is_word(text, bytes, type->enumerators[i])) {
            field_store(item, field->item_bytes, i);
            return true;
        }
    }
    return false;
}

int
scalar_read(const struct skein_field *field, void *item, const char *text, size_t bytes,
            struct skein_arena *arena)
{
    bool is_valid;
    if (field->kind == SKEIN_KIND_CHARS || field->kind == SKEIN_KIND_TEXT)
        return read_text(field, item, text, bytes, arena);
    if (field->kind == SKEIN_KIND_BOOL) {
        int truth = skein_json_parse_bool(text, bytes);
        *(bool *)item = truth > 0;
        is_valid = truth >= 0;
    } else if (field->kind == SKEIN_KIND_ENUM) {
        is_valid = read_enumerator(field, item, text, bytes);
    } else if (field->kind == SKEIN_KIND_REAL) {
        is_valid = read_real(field, item, text, bytes);
    } else if (field->unit_ns > 0) {
        is_valid = read_time(field, item, text, bytes);
    } else {
        skein_assert(field->kind == SKEIN_KIND_INT || field->kind == SKEIN_KIND_UINT);
        is_valid = read_integer(field, item, text, bytes);
    }
    return is_valid ? 0 : -SKEIN_EINVALID;
}

/* ---- what was expected ---- */

static void
list_enumerators(const struct skein_type *type, char out[SCALAR_PROBLEM_BYTES])
{
    char *at = stpcpy(out, "must be one of:");
    for (size_t i = 0; i < type->count; i++) {
        const char *name = type->enumerators[i];
        if (name && at + strlen(name) + sizeof("  ...") > out + SCALAR_PROBLEM_BYTES) {
            strcpy(at, " ...");
            return;
        }
        if (name)
            at = stpcpy(stpcpy(at, " "), name);
    }
}

/* The problems that need no numbers from the field. **Returns** NULL for the others. */
static const char *
fixed_problem(const struct skein_field *field, const char *text, size_t bytes)
{
    int64_t seconds;
    uint32_t us;
    bool is_float = field->item_bytes == sizeof(float);
    switch (field->kind) {
    case SKEIN_KIND_BOOL:
        return "must be true or false";
    case SKEIN_KIND_BYTE:
        return "must be bytes in base64";
    case SKEIN_KIND_REAL:
        if (!text || !isinf(parse_real(text, bytes, is_float)))
            return "must be a number";
        return is_float ? "must be a number from -3.4e38 to 3.4e38"
                        : "must be a number from -1.7e308 to 1.7e308";
    case SKEIN_KIND_CHARS:
    case SKEIN_KIND_TEXT:
        if (text && !memchr(text, 0, bytes))
            return NULL;
        return text ? "must not contain \\u0000" : "must be a string";
    default:
        if (field->unit_ns == 0)
            return field->kind == SKEIN_KIND_INT && field->item_bytes == 8 ? "must be an integer"
                                                                           : NULL;
        if (!text || skein_json_parse_time(text, bytes, &seconds, &us) < 0)
            return "must be a time such as 2026-11-20T21:00:00Z";
        if (seconds >= 0)
            return "must be an earlier time";
        return field->kind == SKEIN_KIND_UINT ? "must be a time from 1970 on"
                                              : "must be a later time";
    }
}

void
scalar_problem(const struct skein_field *field, const char *text, size_t bytes,
               char out_problem[SCALAR_PROBLEM_BYTES])
{
    const char *fixed = fixed_problem(field, text, bytes);
    if (fixed)
        snprintf(out_problem, SCALAR_PROBLEM_BYTES, "%s", fixed);
    else if (field->kind == SKEIN_KIND_ENUM)
        list_enumerators(field->type(), out_problem);
    else if (field->kind == SKEIN_KIND_CHARS)
        snprintf(out_problem, SCALAR_PROBLEM_BYTES, "must be a string of at most %u bytes",
                 field->item_bytes - 1);
    else
        snprintf(out_problem, SCALAR_PROBLEM_BYTES,
                 "must be an integer from %" PRId64 " to %" PRIu64, (int64_t)range_of(field).min,
                 (uint64_t)range_of(field).max);
}
