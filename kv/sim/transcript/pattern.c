/* SPDX-License-Identifier: Apache-2.0 */
/*
 * In a pattern, * is any text, %d a number, %p a positive number, %(3-7) a number in that
 * range, %w a word, and %{name} a word that becomes a variable. After any other %, a character
 * stands for itself.
 */
#include <stdlib.h>
#include <string.h>

#include "kv/sim/transcript/transcript.h"

struct matching {
    struct transcript *transcript;
    bool may_stop; /* before the end of the text */
};

static size_t
span(char kind, const char *text)
{
    size_t digits = strspn(text, "0123456789");
    if (kind == 'p')
        return strspn(text, "0") < digits ? digits : 0;
    return kind == 'd' ? digits : strcspn(text, " ,\"\\[]{}");
}

static bool match(const struct matching *matching, const char *pattern, const char *text);

/* @pattern follows a %. A number takes all its digits, and a word as much as it can. */
static bool
match_class(const struct matching *matching, /* NOLINT(misc-no-recursion) */
            const char *pattern, const char *text)
{
    const char *rest = *pattern == '{' ? pattern + strcspn(pattern, "}") : pattern;
    size_t bytes = span(*pattern, text);
    rest += *rest != '\0';
    while (bytes > 0 && !match(matching, rest, text + bytes))
        bytes = *pattern == 'd' || *pattern == 'p' ? 0 : bytes - 1;
    if (bytes > 0 && *pattern == '{' && matching->transcript) {
        char name[TRANSCRIPT_NAME_BYTES];
        snprintf(name, sizeof name, "%.*s", (int)(rest - pattern - 2), pattern + 1);
        transcript_set(matching->transcript, name, text, bytes);
    }
    return bytes > 0;
}

/* @pattern follows "%(". */
static bool
match_range(const struct matching *matching, /* NOLINT(misc-no-recursion) */
            const char *pattern, const char *text)
{
    char *rest;
    uint64_t low = strtoull(pattern, &rest, 10), number = strtoull(text, NULL, 10);
    uint64_t high = *rest == '-' ? strtoull(rest + 1, &rest, 10) : 0;
    size_t bytes = span('d', text);
    return *rest == ')' && bytes > 0 && number >= low && number <= high &&
           match(matching, rest + 1, text + bytes);
}

static bool
match(const struct matching *matching, /* NOLINT(misc-no-recursion) */
      const char *pattern, const char *text)
{
    for (; *pattern; pattern++, text++) {
        if (*pattern == '*') {
            while (!match(matching, pattern + 1, text))
                if (*text++ == '\0')
                    return false;
            return true;
        }
        if (*pattern == '%' && pattern[1] && strchr("dpw{", pattern[1]))
            return match_class(matching, pattern + 1, text);
        if (*pattern == '%' && pattern[1] == '(')
            return match_range(matching, pattern + 2, text);
        pattern += *pattern == '%' && pattern[1];
        if (*pattern != *text)
            return false;
    }
    return matching->may_stop || *text == '\0';
}

bool
transcript_match(struct transcript *transcript, const char *pattern, const char *text,
                 bool anywhere)
{
    const struct matching matching = {transcript, anywhere};
    while (!match(&matching, pattern, text))
        if (!anywhere || *text++ == '\0')
            return false;
    return true;
}
