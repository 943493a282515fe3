/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The JSON reader. A value is a span of text that json_check has accepted, without the white space
 * around it. So every string and bracket in it is closed, and the code here relies on that.
 */
#include "core/json/json.h"

#include <stdlib.h>
#include <string.h>

#include "base/text/base64.h"
#include "base/text/hex.h"
#include "base/text/plain.h"
#include "base/mem.h"
#include "base/usage.h"
#include "base/text/utf8.h"

#define ESCAPE_BYTES 6 /* the length of a backslash, a "u" and four digits */
#define REPLACEMENT 0xfffd
/* Up to this many keys of an object are compared in pairs, which is quicker than sorting them. */
#define FEW_KEY_COUNT 16

/* @at is within a string. **Returns** the position after the closing quote. */
static inline const char *
skip_rest_of_string(const char *at, const char *end)
{
    while (*(at = plain_end(at, end, PLAIN_ANY)) != '"')
        at += 2; /* a backslash, and what it escapes */
    return at + 1;
}

static inline const char *
skip_token(const char *at, const char *end)
{
    return *at == '"' ? skip_rest_of_string(at + 1, end) : at + 1;
}

static int
depth_change(char c)
{
    return (c == '[' || c == '{') - (c == ']' || c == '}');
}

#if HAVE_LANES
/* Skips blocks of 16 bytes until *@depth reaches 0, a block has a backslash, or too few bytes are
 * left. It begins and ends outside of strings. */
static inline const char *
skip_blocks(const char *at, const char *end, int *depth)
{
    unsigned in_string = 0; /* has a bit for each byte of the block */
    for (; end - at >= 16; at += 16) {
        lanes block = lanes_load(at);
        if (lanes_found(block == '\\'))
            break;
        /* A byte is within a string if an odd number of quotes precede it. */
        unsigned parity = lanes_positions(block == '"') ^ (in_string >> 15 & 1);
        parity ^= parity << 1;
        parity ^= parity << 2;
        parity ^= parity << 4;
        in_string = parity ^ parity << 8;
        lanes folded = block | ('{' ^ '[');
        unsigned opening = lanes_positions(folded == '{');
        for (unsigned left = (opening | lanes_positions(folded == '}')) & ~in_string; left;
             left &= left - 1) {
            int position = __builtin_ctz(left);
            *depth += opening >> position & 1 ? 1 : -1;
            if (*depth == 0)
                return at + position + 1;
        }
    }
    return in_string >> 15 & 1 ? skip_rest_of_string(at, end) : at;
}
#endif

/* @at is an opening bracket. **Returns** the position after the one that closes it. */
static __attribute__((noinline)) const char *
skip_brackets(const char *at, const char *end)
{
    at++;
    for (int depth = 1; depth > 0; at = skip_token(at, end)) {
#if HAVE_LANES
        at = skip_blocks(at, end, &depth);
        if (depth == 0)
            break;
#endif
        depth += depth_change(*at);
    }
    return at;
}

int
skein_json_parse(const char *text, size_t bytes, struct skein_json_value *out_value)
{
    return skein_json_parse_why(text, bytes, out_value, NULL);
}

int
skein_json_parse_why(const char *text, size_t bytes, struct skein_json_value *out_value,
                     struct skein_json_error *out_error)
{
    USAGE_NOT_NULL(out_value);
    size_t mark_bytes = utf8_mark_bytes(text, bytes);
    text = bytes > 0 ? text + mark_bytes : "";
    bytes -= mark_bytes;
    struct json_fault fault;
    int depth = json_check_where(text, bytes, SKEIN_JSON_DEPTH_MAX, &fault);
    if (depth < 0)
        return out_error ? json_explain_fault(text, bytes, fault, out_error) : depth;
    skein_assert(bytes > 0);
    const char *end = text + bytes;
    while (json_is_space(*text))
        text++;
    while (json_is_space(end[-1]))
        end--;
    *out_value = (struct skein_json_value){text, (size_t)(end - text)};
    return depth;
}

/* Whether @c continues a number, true, false or null. */
static inline bool
continues_word(char c)
{
    return c > ' ' && c != ',' && c != ']' && c != '}';
}

/* @at begins such a word, and a bracket follows before @end. **Returns** the position after it. */
static inline const char *
skip_word(const char *at, const char *end)
{
#if HAVE_LANES
    for (; end - at >= 16; at += 16) {
        lanes block = lanes_load(at), folded = block | ('}' ^ ']');
        uint64_t found = lanes_found((block < ' ' + 1) | (block == ',') | (folded == '}'));
        if (found)
            return at + lanes_first(found);
    }
#endif
    while (continues_word(*at))
        at++;
    return at;
}

bool
skein_json_next(struct skein_json_value outer, struct skein_json_value *item)
{
    USAGE_NOT_NULL(item);
    if (outer.bytes == 0 || depth_change(outer.text[0]) <= 0)
        return false;
    const char *end = outer.text + outer.bytes;
    const char *at = item->text ? item->text + item->bytes : outer.text + 1;
    while (*at == ',' || *at == ':' || json_is_space(*at))
        at++;
    const char *begin = at;
    if (*at == '"') {
        at = skip_rest_of_string(at + 1, end);
    } else if (*at == ']' || *at == '}') {
        return false;
    } else if (*at == '[' || *at == '{') {
        at = skip_brackets(at, end);
    } else {
        at = skip_word(at, end);
    }
    skein_assert(at < end); /* the outer closing bracket is still to come */
    *item = (struct skein_json_value){begin, (size_t)(at - begin)};
    return true;
}

int64_t
skein_json_decode_base64(const char *text, size_t bytes, void *out_data)
{
    ssize_t count = base64_decode(text, bytes, out_data, SIZE_MAX);
    return count < 0 ? -SKEIN_EINVALID : count;
}

size_t
skein_json_compact(struct skein_json_value value, char *out_text)
{
    const char *end = value.text + value.bytes;
    char *out = out_text;
    for (const char *at = value.text; at < end;) {
        const char *run = at;
        while (at < end && !json_is_space(*at))
            at = skip_token(at, end);
        out = mempcpy(out, run, (size_t)(at - run));
        while (at < end && json_is_space(*at))
            at++;
    }
    return (size_t)(out - out_text);
}

/* ---- strings ---- */

static uint32_t
code_unit_at(const char *escape)
{
    uint32_t unit = 0;
    for (int i = 2; i < ESCAPE_BYTES; i++)
        unit = unit << 4 | (uint32_t)hex_digit(escape[i]);
    return unit;
}

static bool
is_surrogate(uint32_t code)
{
    return code >= 0xd800 && code <= 0xdfff;
}

/* Consumes the escape at *@at, or a pair of surrogates. **Returns** its code point. */
static uint32_t
take_escape(const char **at)
{
    char meaning = json_unescape((*at)[1]);
    if (meaning) {
        *at += 2;
        return (uint32_t)meaning;
    }
    uint32_t high = code_unit_at(*at);
    *at += ESCAPE_BYTES;
    if ((high & 0xfc00) != 0xd800 || (*at)[0] != '\\' || (*at)[1] != 'u')
        return high;
    uint32_t low = code_unit_at(*at);
    if ((low & 0xfc00) != 0xdc00)
        return high;
    *at += ESCAPE_BYTES;
    return 0x10000 + ((high & 0x3ff) << 10 | (low & 0x3ff));
}

size_t
skein_json_unquote(struct skein_json_value string, char *out_text)
{
    USAGE_REQUIRE(string.bytes > 0 && string.text[0] == '"',
                  "the value is not a string; check that its text begins with a quote");
    char *out = out_text;
    const char *end = string.text + string.bytes - 1;
    for (const char *at = string.text + 1; at < end;) {
        if (*at == '\\') {
            uint32_t code = take_escape(&at);
            out += utf8_encode(is_surrogate(code) ? REPLACEMENT : code, out);
        } else {
            const char *escape = memchr(at, '\\', (size_t)(end - at));
            size_t bytes = (size_t)((escape ? escape : end) - at);
            memmove(out, at, bytes);
            out += bytes;
            at += bytes;
        }
    }
    return (size_t)(out - out_text);
}

/* ---- the limits of a request's body ---- */

static int
check_escapes(const char *text, struct skein_json_value value, struct skein_json_error *out_error)
{
    const char *at = value.text, *end = at + value.bytes;
    while ((at = memchr(at, '\\', (size_t)(end - at)))) {
        const char *escape = at;
        uint32_t code = take_escape(&at);
        if (code == 0)
            return skein_json_explain(text, escape, "must not contain \\u0000", out_error);
        if (is_surrogate(code))
            return skein_json_explain(text, escape, "has half of a surrogate pair", out_error);
    }
    return 0;
}

struct key {
    const char *text;  /* without escapes */
    const char *colon; /* in the document */
};

static int
compare_keys(const void *a, const void *b)
{
    return strcmp(((const struct key *)a)->text, ((const struct key *)b)->text);
}

/* **Returns** the colon after the later one of two equal keys, or NULL. */
static const char *
find_duplicate(struct key *keys, size_t count)
{
    if (count <= FEW_KEY_COUNT) {
        for (size_t i = 1; i < count; i++)
            for (size_t j = 0; j < i; j++)
                if (keys[i].text[0] == keys[j].text[0] && compare_keys(&keys[i], &keys[j]) == 0)
                    return keys[i].colon;
        return NULL;
    }
    qsort(keys, count, sizeof(*keys), compare_keys);
    for (size_t i = 1; i < count; i++)
        if (compare_keys(&keys[i - 1], &keys[i]) == 0)
            return keys[i].colon > keys[i - 1].colon ? keys[i].colon : keys[i - 1].colon;
    return NULL;
}

/* @keys is a stack of the keys of all open objects, and @texts receives their unescaped text. */
static const char *
find_repeated_key(struct skein_json_value value, struct key *keys, char *texts)
{
    size_t firsts[SKEIN_JSON_DEPTH_MAX], depth = 0, count = 0;
    struct skein_json_value key = {0}; /* the latest string */
    for (const char *at = value.text, *end = at + value.bytes, *next; at < end; at = next) {
        next = skip_token(at, end);
        if (*at == '"') {
            key = (struct skein_json_value){at, (size_t)(next - at)};
        } else if (*at == ':') {
            keys[count++] = (struct key){texts, at};
            texts += skein_json_unquote(key, texts);
            *texts++ = 0;
        } else if (*at == '{') {
            firsts[depth++] = count;
        } else if (*at == '}') {
            skein_assert(depth > 0);
            size_t first = firsts[--depth];
            const char *colon = find_duplicate(keys + first, count - first);
            if (colon)
                return colon;
            count = first;
        }
    }
    return NULL;
}

int
json_check_strict(const char *text, struct skein_json_value value,
                  struct skein_json_error *out_error)
{
    if (check_escapes(text, value, out_error) < 0)
        return -SKEIN_EINVALID;
    const char *end = value.text + value.bytes;
    size_t key_count = 0;
    for (const char *at = value.text; at < end; at = skip_token(at, end))
        key_count += *at == ':';
    if (key_count < 2)
        return 0;
    struct key *keys = mem_try_alloc(key_count * sizeof(*keys) + value.bytes);
    if (!keys)
        return -SKEIN_ENOMEM;
    const char *colon = find_repeated_key(value, keys, (char *)(keys + key_count));
    mem_free(keys);
    return colon ? skein_json_explain(text, colon + 1, "is repeated", out_error) : 0;
}
