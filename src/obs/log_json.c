/* SPDX-License-Identifier: Apache-2.0 */
/* Callers format their fields with printf, so the finished line is the only structure there is. It
 * may be cut short, or have text that is no field. The result is valid JSON in any case. */
#include "obs/log_json.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/assert.h"
#include "base/text/escape.h"
#include "base/text/plain.h"
#include "base/text/utf8.h"

#define WORD_BYTES_MAX 1024

struct rewriter {
    const char *at, *end;
    char *out;
    size_t out_bytes;
};

static inline void
put_bytes(struct rewriter *r, const char *data, size_t count)
{
    skein_assert(r->out_bytes + count <= LOG_JSON_BYTES);
    memcpy(r->out + r->out_bytes, data, count);
    r->out_bytes += count;
}

static inline void
put(struct rewriter *r, const char *text)
{
    put_bytes(r, text, strlen(text));
}

/* The length of the character at the start of @data, or 0 if it is not UTF-8. */
static size_t
character_bytes(const char *data, size_t count)
{
    for (size_t bytes = 1; bytes <= 4 && bytes <= count; bytes++)
        if (utf8_valid(data, bytes))
            return bytes;
    return 0;
}

static void
put_string(struct rewriter *r, const char *data, size_t count)
{
    put(r, "\"");
    for (const char *at = data, *end = data + count; at < end;) {
        size_t bytes = (size_t)(plain_end(at, end, PLAIN_ASCII) - at);
        uint8_t first = (uint8_t)*at;
        if (bytes > 0 || (first >= 0x80 && (bytes = character_bytes(at, (size_t)(end - at))))) {
            put_bytes(r, at, bytes);
            at += bytes;
            continue;
        }
        char escape[ESCAPE_JSON_BYTES] = "?";
        if (first < 0x80)
            (void)escape_json_next(at, 1, 0, escape);
        put(r, escape);
        at++;
    }
    put(r, "\"");
}

/* Undoes an escape of log_fields.c, after its backslash. */
static char
take_escape(struct rewriter *r)
{
    char name = *r->at++;
    if (name == 'x' && r->end - r->at >= 2 && isxdigit((unsigned char)r->at[0]) &&
        isxdigit((unsigned char)r->at[1])) {
        const char digits[] = {r->at[0], r->at[1], '\0'};
        r->at += 2;
        return (char)strtol(digits, NULL, 16);
    }
    switch (name) {
    case 'n':
        return '\n';
    case 'r':
        return '\r';
    case 't':
        return '\t';
    default:
        return name;
    }
}

/* The length of NAME if the text at @at begins with "NAME=", else 0. */
static size_t
name_bytes(const char *at, const char *end)
{
    static const bool is_in_name[256] = {['0' ... '9'] = true, ['A' ... 'Z'] = true,
                                         ['a' ... 'z'] = true, ['_'] = true,
                                         ['.'] = true,         ['-'] = true};
    const char *next = at;
    while (next < end && is_in_name[(uint8_t)*next])
        next++;
    return next < end && *next == '=' ? (size_t)(next - at) : 0;
}

/* Whether the text that is being copied ends before @at. A value keeps its unquoted spaces. */
static bool
ends_before(const struct rewriter *r, const char *at, bool is_value)
{
    return at == r->end || (*at == ' ' && (!is_value || name_bytes(at + 1, r->end) > 0));
}

/* Most texts need no escape, and are copied in one pass. Returns false for any other. */
static bool
copy_plain(struct rewriter *r, bool is_value)
{
    bool is_quoted = r->at < r->end && *r->at == '"';
    const char *at = r->at + is_quoted;
    char *out = r->out + r->out_bytes;
    if (r->out_bytes + (size_t)(r->end - at) + 2 > LOG_JSON_BYTES)
        return false;
    *out++ = '"';
    static const bool is_in_word[256] = {['!'] = true, ['#' ... '['] = true, [']' ... 0x7f] = true};
    for (const char *end = r->end;
         at < end && (is_in_word[(uint8_t)*at] || (is_quoted && *at == ' '));)
        *out++ = *at++;
    *out++ = '"';
    if (is_quoted && (at == r->end || *at++ != '"'))
        return false;
    if (!ends_before(r, at, is_value))
        return false;
    r->at = at + (at < r->end);
    r->out_bytes = (size_t)(out - r->out);
    return true;
}

/* Copies a word, or with @is_value all up to the next field. */
static void
copy_text(struct rewriter *r, bool is_value)
{
    if (copy_plain(r, is_value))
        return;
    char text[WORD_BYTES_MAX];
    size_t count = 0;
    bool is_quoted = false;
    while (r->at < r->end) {
        bool ends = !is_quoted && ends_before(r, r->at, is_value);
        char byte = *r->at++;
        if (ends)
            break;
        if (byte == '"')
            is_quoted = !is_quoted;
        else if (is_quoted && byte == '\\' && r->at < r->end)
            text[count++] = take_escape(r);
        else
            text[count++] = byte;
    }
    put_string(r, text, count);
}

size_t
log_json(const char *line, size_t line_bytes, char out[LOG_JSON_BYTES])
{
    static const char *const heads[] = {"{\"time\":", ",\"level\":", ",\"module\":", ",\"event\":"};
    skein_assert(line_bytes > 0 && line_bytes <= WORD_BYTES_MAX);
    struct rewriter r = {line, line + line_bytes - 1, out};
    for (size_t i = 0; i < sizeof heads / sizeof *heads; i++) {
        put(&r, heads[i]);
        copy_text(&r, false);
    }
    put(&r, ",\"fields\":{");
    for (bool is_first = true; r.at < r.end; is_first = false) {
        size_t count = name_bytes(r.at, r.end);
        if (!is_first)
            put(&r, ",");
        put(&r, "\"");
        if (count > 0) {
            put_bytes(&r, r.at, count);
            r.at += count + 1;
        } else {
            put(&r, "text");
        }
        put(&r, "\":");
        copy_text(&r, true);
    }
    put(&r, "}}\n");
    return r.out_bytes;
}
