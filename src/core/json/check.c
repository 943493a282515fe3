/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Validates JSON and its UTF-8 in one pass. It does not recurse, because a fiber's stack is small.
 * Each function that takes a token returns the position after it, or NULL if it is malformed.
 */
#include "core/json/json.h"

#include <string.h>

#include "base/assert.h"
#include "base/text/hex.h"
#include "base/text/plain.h"
#include "base/text/utf8.h"
#include "skein/json.h"

/* The end of the text reads as a NUL, which is valid nowhere. */
static inline char
peek(const char *at, const char *end)
{
    return at < end ? *at : '\0';
}

static inline const char *
skip_space(const char *at, const char *end)
{
    while (at < end && json_is_space(*at))
        at++;
    return at;
}

static inline const char *
take_word(const char *at, const char *end, const char *word)
{
    size_t bytes = strlen(word);
    return (size_t)(end - at) >= bytes && memcmp(at, word, bytes) == 0 ? at + bytes : NULL;
}

static inline const char *
take_digits(const char *at, const char *end)
{
    const char *begin = at;
#if HAVE_LANES
    for (; end - at >= 16; at += 16) {
        /* The addition turns the digits into the ten lowest signed bytes. */
        lanes block = (lanes)((unsigned_lanes)lanes_load(at) + (0x80 - '0'));
        uint64_t others = lanes_found(block > -119);
        if (others)
            return at > begin || !(others & 1) ? at + lanes_first(others) : NULL;
    }
#endif
    while (at < end && *at >= '0' && *at <= '9')
        at++;
    return at > begin ? at : NULL;
}

static inline const char *
take_number(const char *at, const char *end)
{
    at += peek(at, end) == '-';
    at = peek(at, end) == '0' ? at + 1 : take_digits(at, end);
    if (at && peek(at, end) == '.')
        at = take_digits(at + 1, end);
    if (!at || (peek(at, end) | 0x20) != 'e')
        return at;
    char sign = peek(++at, end);
    return take_digits(at + (sign == '+' || sign == '-'), end);
}

/* @at is after the backslash. */
static const char *
take_escape(const char *at, const char *end)
{
    if (peek(at, end) != 'u')
        return json_unescape(peek(at, end)) ? at + 1 : NULL;
    for (int i = 0; i < 4; i++)
        if (hex_digit(peek(++at, end)) < 0)
            return NULL;
    return at + 1;
}

/* @at is within a string. Only a string can hold bytes above 127, and a character never spans an
 * escape, so validating each run of plain text validates the whole text. */
static __attribute__((noinline)) const char *
take_rest_of_string(const char *at, const char *end)
{
    while (at && at < end) {
        if (*at == '"')
            return at + 1;
        if (*at == '\\') {
            at = take_escape(at + 1, end);
        } else if ((uint8_t)*at < ' ') {
            return NULL;
        } else if ((uint8_t)*at < 0x80) {
            at = plain_end(at, end, PLAIN_ASCII);
        } else {
            const char *run_end = plain_end(at, end, PLAIN_ANY);
            at = utf8_valid(at, (size_t)(run_end - at)) ? run_end : NULL;
        }
    }
    return NULL;
}

/* @at is the opening quote. */
static inline __attribute__((always_inline)) const char *
take_string(const char *at, const char *end)
{
    at = plain_end(at + 1, end, PLAIN_ASCII);
    return peek(at, end) == '"' ? at + 1 : take_rest_of_string(at, end);
}

static inline const char *
take_key(const char *at, const char *end)
{
    at = skip_space(at, end);
    if (peek(at, end) != '"' || !(at = take_string(at, end)))
        return NULL;
    at = skip_space(at, end);
    return peek(at, end) == ':' ? at + 1 : NULL;
}

static inline const char *
take_scalar(const char *at, const char *end)
{
    switch (peek(at, end)) {
    case '"':
        return take_string(at, end);
    case 't':
        return take_word(at, end, "true");
    case 'f':
        return take_word(at, end, "false");
    case 'n':
        return take_word(at, end, "null");
    default:
        return take_number(at, end);
    }
}

static int
refuse(struct json_fault *out_fault, const char *at, enum json_expected expected)
{
    *out_fault = (struct json_fault){at, expected};
    return -SKEIN_EINVALID;
}

int
json_check_where(const char *text, size_t bytes, unsigned depth_max, struct json_fault *out_fault)
{
    skein_assert(depth_max <= SKEIN_JSON_DEPTH_MAX);
    if (bytes == 0)
        return refuse(out_fault, text, JSON_EXPECTED_VALUE);
    const char *at = text, *end = text + bytes;
    char closers[1 + SKEIN_JSON_DEPTH_MAX]; /* of each open level; level 0 has none */
    closers[0] = '\0';
    for (unsigned depth = 0, deepest = 0;; at++) {
        const char *token = at;
        if (closers[depth] == '}' && !(at = take_key(at, end)))
            return refuse(out_fault, token, JSON_EXPECTED_KEY);
        token = at = skip_space(at, end);
        char first = peek(at, end);
        if (first == '{' || first == '[') {
            if (depth == depth_max)
                return refuse(out_fault, at, JSON_EXPECTED_LESS_DEPTH);
            closers[++depth] = first == '{' ? '}' : ']';
            deepest = depth > deepest ? depth : deepest;
            if (peek(skip_space(at + 1, end), end) != closers[depth])
                continue;
            at++;
        } else if (!(at = take_scalar(at, end))) {
            return refuse(out_fault, token, JSON_EXPECTED_VALUE);
        }
        /* A value has ended. Consume the closing brackets that follow it. */
        for (at = skip_space(at, end); depth > 0 && peek(at, end) == closers[depth]; depth--)
            at = skip_space(at + 1, end);
        if (depth == 0)
            return at == end ? (int)deepest : refuse(out_fault, at, JSON_EXPECTED_END);
        if (peek(at, end) != ',')
            return refuse(out_fault, at,
                          closers[depth] == '}' ? JSON_EXPECTED_BRACE : JSON_EXPECTED_BRACKET);
    }
}

int
json_check(const char *text, size_t bytes, unsigned depth_max)
{
    struct json_fault ignored;
    return json_check_where(text, bytes, depth_max, &ignored);
}
