/* SPDX-License-Identifier: Apache-2.0 */
/*
 * printf for the fields of a log line. Only the format decides where a field begins and ends, since
 * an argument may be a client's text. Between the format's own quotes an argument is escaped.
 * Elsewhere the whole value is quoted if an argument has put a space or the like into it.
 */
#include "obs/log_fields.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#include "base/amount.h"
#include "base/text/decimal.h"

/* An argument that is not the last is shortened to this, so that it cannot push others out. */
#define ARGUMENT_BYTES_MAX 512

/* The word of the format that is being written. */
struct word {
    size_t value_at; /* where its value begins, or the word itself while it has no name */
    bool has_name, has_argument, needs_quotes, is_in_quotes;
};

void
log_put_raw(struct log_text *out, const char *text, size_t count)
{
    size_t taken = amount_min(count, sizeof(out->text) - 1 - out->count);
    memcpy(out->text + out->count, text, taken);
    out->count += taken;
    out->text[out->count] = '\0';
    out->cut |= taken < count;
}

/* Appends one character. */
static void
put_char(struct log_text *out, char c)
{
    if (out->count + 1 < sizeof(out->text))
        out->text[out->count++] = c;
    else
        out->cut = true;
    out->text[out->count] = '\0';
}

static bool
needs_escape(uint8_t byte)
{
    return byte < ' ' || byte >= 0x7f || byte == '"' || byte == '\\';
}

/* Appends @text as it appears between quotes, with escapes such as \n and \x1b. */
static void
put_escaped(struct log_text *out, const char *text, size_t bytes_max)
{
    static const char plain[] = "\n\r\t\"\\", named[] = "nrt\"\\";
    for (size_t begin = out->count; *text && !out->cut;) {
        if (out->count - begin >= bytes_max) {
            log_put_raw(out, "...", 3);
            return;
        }
        size_t count = 0, count_max = bytes_max - (out->count - begin);
        while (count < count_max && !needs_escape((uint8_t)text[count]))
            count++;
        if (count > 0) {
            log_put_raw(out, text, count);
            text += count;
            continue;
        }
        static const char hex[] = "0123456789abcdef";
        uint8_t byte = (uint8_t)*text++;
        const char *at = strchr(plain, byte);
        if (at)
            log_put_raw(out, (char[]){'\\', named[at - plain]}, 2);
        else
            log_put_raw(out, (char[]){'\\', 'x', hex[byte >> 4], hex[byte & 15]}, 4);
    }
}

static void
put_argument(struct log_text *out, struct word *word, const char *text, size_t bytes_max)
{
    if (word->is_in_quotes) {
        put_escaped(out, text, bytes_max);
        return;
    }
    static const bool splits_value[256] = {
        [0 ... ' '] = true, ['"'] = true, ['\\'] = true, [0x7f] = true};
    size_t count = 0;
    bool needs_quotes = false;
    for (; count < bytes_max && text[count]; count++)
        needs_quotes |=
            splits_value[(uint8_t)text[count]] | (text[count] == '=' && !word->has_name);
    word->needs_quotes |= needs_quotes;
    word->has_argument = true;
    log_put_raw(out, text, count);
    if (text[count])
        log_put_raw(out, "...", 3);
}

static void
quote_value(struct log_text *out, struct word *word, size_t bytes_max)
{
    char value[sizeof(out->text)];
    if (!word->needs_quotes)
        return;
    memcpy(value, out->text + word->value_at, out->count - word->value_at + 1);
    out->count = word->value_at;
    out->cut = word->needs_quotes = false; /* the quoted form is longer, and is cut again */
    put_char(out, '"');
    put_escaped(out, value, bytes_max);
    put_char(out, '"');
}

/* A name cannot be quoted, so one that comes from an argument loses its other characters. */
static void
end_name(struct log_text *out, struct word *word)
{
    for (size_t i = word->value_at; word->has_argument && i < out->count; i++)
        if (!isalnum((uint8_t)out->text[i]) && !strchr(".-", out->text[i]))
            out->text[i] = '_';
    put_char(out, '=');
    *word = (struct word){.value_at = out->count, .has_name = true};
}

/* Appends the characters of the format at @at that mean nothing here, and returns the next. */
static inline const char *
put_ordinary(struct log_text *out, const char *at)
{
    static const bool has_meaning[256] = {
        ['\0'] = true, ['%'] = true, [' '] = true, ['='] = true, ['"'] = true, ['\\'] = true};
    size_t count = out->count;
    while (!has_meaning[(uint8_t)*at] && count + 1 < sizeof(out->text))
        out->text[count++] = *at++;
    out->text[out->count = count] = '\0';
    return at;
}

/* Appends the character of the format at @at, and returns the next. */
static const char *
put_literal(struct log_text *out, struct word *word, const char *at)
{
    size_t count = word->is_in_quotes && at[0] == '\\' && at[1] && at[1] != '%' ? 2 : 1;
    bool ends_word = *at == ' ' && !word->is_in_quotes;
    if (*at == '=' && !word->is_in_quotes && !word->has_name) {
        end_name(out, word);
        return at + 1;
    }
    if (word->needs_quotes && (ends_word || *at == '"'))
        quote_value(out, word, ARGUMENT_BYTES_MAX);
    put_char(out, at[0]);
    if (count == 2)
        put_char(out, at[1]);
    if (ends_word)
        *word = (struct word){.value_at = out->count};
    else if (*at == '"')
        *word = (struct word){out->count, .has_name = true, .is_in_quotes = !word->is_in_quotes};
    return at + count;
}

/* Moves past the arguments of the conversion @spec, such as "%.*s" or "%08lx". */
static void
skip_arguments(const char *spec, va_list *arguments)
{
    char kind = spec[strlen(spec) - 1];
    for (const char *at = spec; (at = strchr(at, '*')); at++)
        (void)va_arg(*arguments, int);
    /* NOLINTBEGIN(bugprone-branch-clone): the branches differ in the type */
    if (kind == '%' || kind == 'm')
        return;
    if (strchr("spn", kind))
        (void)va_arg(*arguments, void *);
    else if (strchr("aefgAEFG", kind) && strchr(spec, 'L'))
        (void)va_arg(*arguments, long double);
    else if (strchr("aefgAEFG", kind))
        (void)va_arg(*arguments, double);
    else if (strstr(spec, "ll") || strchr(spec, 'j'))
        (void)va_arg(*arguments, long long);
    else if (kind != 'c' && strpbrk(spec, "lzt"))
        (void)va_arg(*arguments, long);
    else
        (void)va_arg(*arguments, int);
    /* NOLINTEND(bugprone-branch-clone) */
}

static void
format_next(char out[LOG_LINE_BYTES_MAX + 1], const char *spec, va_list *arguments)
{
    va_list copy;
    va_copy(copy, *arguments);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
    if (vsnprintf(out, LOG_LINE_BYTES_MAX + 1, spec, copy) < 0)
        out[0] = '\0';
#pragma GCC diagnostic pop
    va_end(copy);
}

/*
 * Converts a string or a decimal integer without flags, at a fraction of the cost of vsnprintf.
 * **Returns** its text, and advances *@at and @arguments; or NULL for another conversion.
 */
static const char *
convert_plain(const char **at, va_list *arguments, char digits[2 + DECIMAL_BYTES_MAX])
{
    const char *kind = *at + 1;
    if (*kind == 's') {
        const char *text = va_arg(*arguments, const char *);
        *at = kind + 1;
        return text ? text : "(null)";
    }
    int long_count = *kind == 'z' ? 1 : *kind != 'l' ? 0 : 1 + (kind[1] == 'l');
    kind += long_count;
    uint64_t value;
    /* NOLINTBEGIN(bugprone-branch-clone): the branches differ in the type */
    if (*kind != 'd' && *kind != 'u')
        return NULL;
    if (long_count == 2)
        value = va_arg(*arguments, unsigned long long);
    else if (*kind == 'd')
        value = (uint64_t)(long_count ? va_arg(*arguments, long) : va_arg(*arguments, int));
    else
        value = long_count ? va_arg(*arguments, unsigned long) : va_arg(*arguments, unsigned);
    /* NOLINTEND(bugprone-branch-clone) */
    bool is_negative = *kind == 'd' && (int64_t)value < 0;
    digits[0] = '-';
    digits[1 + decimal_put(digits + 1, is_negative ? 0 - value : value)] = '\0';
    *at = kind + 1;
    return is_negative ? digits : digits + 1;
}

void
log_vput_fields(struct log_text *out, const char *format, va_list given)
{
    struct word word = {.value_at = out->count};
    char spec[32], text[LOG_LINE_BYTES_MAX + 1];
    va_list arguments;
    va_copy(arguments, given);
    for (const char *at = format; *at;) {
        if (!*(at = put_ordinary(out, at)))
            break;
        const char *plain = *at == '%' ? convert_plain(&at, &arguments, text) : NULL;
        if (plain) {
            put_argument(out, &word, plain,
                         strchr(at, '%') ? ARGUMENT_BYTES_MAX : LOG_LINE_BYTES_MAX);
            continue;
        }
        size_t count = *at == '%' ? 1 + strspn(at + 1, "-+ #'0123456789.*$hlLjzt") : 0;
        if (count == 0 || !at[count] || count + 2 > sizeof(spec)) {
            at = put_literal(out, &word, at);
            continue;
        }
        /* Numbered arguments cannot be taken one by one, so they all become one value. */
        if (memchr(at, '$', count)) {
            format_next(text, at, &arguments);
            put_argument(out, &word, text, SIZE_MAX);
            break;
        }
        *(char *)mempcpy(spec, at, count + 1) = '\0';
        at += count + 1;
        format_next(text, spec, &arguments);
        skip_arguments(spec, &arguments);
        put_argument(out, &word, text, strchr(at, '%') ? ARGUMENT_BYTES_MAX : SIZE_MAX);
    }
    quote_value(out, &word, SIZE_MAX);
    va_end(arguments);
}

void
log_put_word(struct log_text *out, const char *text)
{
    put_char(out, ' ');
    struct word word = {.value_at = out->count};
    put_argument(out, &word, text ? text : "(null)", LOG_LINE_BYTES_MAX);
    quote_value(out, &word, SIZE_MAX);
}

void
log_put_fields(struct log_text *out, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    log_vput_fields(out, format, arguments);
    va_end(arguments);
}
