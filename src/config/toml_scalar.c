/* SPDX-License-Identifier: Apache-2.0 */
/* TOML 1.0: booleans, numbers, dates and times. */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "config/toml.h"

#define DECIMAL "0123456789"

/* Skip digits with single underscores between them. Returns NULL if there are none. */
static const char *
skip_digits(const char *at, const char *digits)
{
    for (;; at++) {
        size_t count = strspn(at, digits);
        if (count == 0)
            return NULL;
        at += count;
        if (*at != '_')
            return at;
    }
}

/* 0x, 0o and 0b. */
static bool
read_prefixed(struct toml *toml, struct value *value, char *word)
{
    int base = word[1] == 'x' ? 16 : word[1] == 'o' ? 8 : 2;
    const char *end = skip_digits(word + 2, base == 16  ? DECIMAL "abcdefABCDEF"
                                            : base == 8 ? "01234567"
                                                        : "01");
    char text[24], *to = word;
    if (!end || *end)
        return false;
    for (const char *at = word + 2; *at; at++)
        if (*at != '_')
            *to++ = *at;
    *to = '\0';
    errno = 0;
    int count = snprintf(text, sizeof(text), "%lld", strtoll(word, NULL, base));
    value->type = VALUE_INTEGER;
    value->text = document_text(toml->document, text, (size_t)count);
    return errno == 0 || toml_fail(toml, "the integer does not fit in 64 bits");
}

static bool
read_number(struct toml *toml, struct value *value, char *word)
{
    const char *start = word + (*word == '+' || *word == '-');
    if (strcmp(start, "inf") == 0 || strcmp(start, "nan") == 0) {
        const char *text = *word == '-' && *start == 'i' ? word : start;
        value->type = VALUE_FLOAT;
        value->text = (struct document_text){text, strlen(text)};
        return true;
    }
    if (word[0] == '0' && word[1] && strchr("xob", word[1]))
        return read_prefixed(toml, value, word);
    const char *whole_end = skip_digits(start, DECIMAL), *at = whole_end;
    if (at && *at == '.')
        at = skip_digits(at + 1, DECIMAL);
    if (at && (*at == 'e' || *at == 'E'))
        at = skip_digits(at + 1 + (at[1] == '+' || at[1] == '-'), DECIMAL);
    if (!at || *at)
        return false;
    if (*start == '0' && whole_end > start + 1)
        return toml_fail(toml,
                         "a number cannot have leading zeros; remove them, or put it in quotes");
    document_set_number(toml->document, value, at == whole_end ? VALUE_INTEGER : VALUE_FLOAT, word,
                        strlen(word));
    errno = 0;
    if (value->type == VALUE_INTEGER)
        (void)!strtoll(value->text.data, NULL, 10);
    return errno == 0 || toml_fail(toml, "the integer does not fit in 64 bits");
}

/* Whether @text begins like @pattern, in which 0 stands for any digit. */
static bool
has_shape(const char *text, const char *pattern)
{
    for (; *pattern; pattern++, text++)
        if (*pattern == '0' ? !isdigit((unsigned char)*text) : *text != *pattern)
            return false;
    return true;
}

static int
two_digits(const char *at)
{
    return (at[0] - '0') * 10 + at[1] - '0';
}

static bool
is_date(const char *at)
{
    static const int days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    int year = two_digits(at) * 100 + two_digits(at + 2);
    int month = two_digits(at + 5), day = two_digits(at + 8);
    bool leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    return month >= 1 && month <= 12 && day >= 1 && day <= days[month - 1] + (leap && month == 2);
}

static bool
is_hour_and_minute(const char *at)
{
    return has_shape(at, "00:00") && two_digits(at) < 24 && two_digits(at + 3) < 60;
}

/* Returns what follows a time of day, or NULL. Second 60 is a leap second. */
static const char *
skip_time(const char *at)
{
    if (!is_hour_and_minute(at) || !has_shape(at + 5, ":00") || two_digits(at + 6) > 60)
        return NULL;
    at += 8;
    return has_shape(at, ".0") ? at + 1 + strspn(at + 1, DECIMAL) : at;
}

static bool
read_moment(struct value *value, char *word)
{
    const char *at = word;
    for (char *c = word; *c; c++)
        *c = (char)(*c == ' ' ? 'T' : toupper((unsigned char)*c));
    value->text = (struct document_text){word, strlen(word)};
    value->type = VALUE_LOCAL_TIME;
    if (has_shape(word, "0000-00-00")) {
        value->type = word[10] ? VALUE_LOCAL_DATETIME : VALUE_LOCAL_DATE;
        if (!is_date(word) || word[10] != 'T')
            return is_date(word) && !word[10];
        at += 11;
    }
    at = skip_time(at);
    if (!at || !*at || value->type == VALUE_LOCAL_TIME)
        return at && !*at;
    value->type = VALUE_DATETIME;
    return strcmp(at, "Z") == 0 ||
           ((*at == '+' || *at == '-') && is_hour_and_minute(at + 1) && !at[6]);
}

bool
toml_scalar(struct toml *toml, struct value *value)
{
    static const char ends[] = " \t\r\n,]}#";
    size_t count = strcspn(toml->at, ends);
    if (count == 0)
        return toml_fail(toml, "expected a value; give one, or remove the key");
    if (has_shape(toml->at, "0000-00-00 00:"))
        count += 1 + strcspn(toml->at + count + 1, ends);
    char *word = text_pool_copy(&toml->document->pool, toml->at, count);
    value->spelling = text_pool_copy(&toml->document->pool, word, count);
    toml->at += count;
    if (strcmp(word, "true") == 0 || strcmp(word, "false") == 0) {
        value->type = VALUE_BOOL;
        value->text = (struct document_text){word, count};
        return true;
    }
    if (has_shape(word, "0000-") || has_shape(word, "00:"))
        return read_moment(value, word) ||
               toml_fail(toml, "not a valid date or time, like 1979-05-27T07:32:00Z");
    /* The value is not repeated, because it may be a password. */
    return read_number(toml, value, word) ||
           document_fail(toml->document, toml->line,
                         "%.64s%sthe value is not a number, true or false; put text, sizes and "
                         "durations in quotes, as in \"64MB\"",
                         value->key.data ? value->key.data : "", value->key.data ? ": " : "");
}
