/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Says where JSON is wrong, and why. The readers keep only a position, so that valid text costs
 * nothing for this. The line, the column and the field are found afterwards, from the text before
 * that position, which is always the beginning of a valid document.
 */
#include "core/json/json.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/text/hex.h"
#include "base/text/utf8.h"
#include "base/usage.h"

#define STRING_OF(number) #number
#define DIGITS_OF(number) STRING_OF(number)

/* ---- where ---- */

static void
find_line(const char *text, const char *at, struct skein_json_error *error)
{
    error->line = error->column = 1;
    for (const char *c = text; c < at; c++) {
        if (*c == '\r' || *c == '\n') {
            error->line += *c == '\r' || c == text || c[-1] != '\r';
            error->column = 1;
        } else if ((*c & 0xc0) != 0x80) {
            error->column++;
        }
    }
}

/* An array or an object that is open at the position. */
struct level {
    const char *key; /* the opening quote of the member's key, once its colon has been passed */
    uint32_t count;  /* the key's length, or the index in an array */
    bool is_object;
};

static size_t
find_levels(const char *text, const char *at, struct level levels[SKEIN_JSON_DEPTH_MAX])
{
    size_t depth = 0;
    const char *string = text, *c = text;
    uint32_t string_bytes = 0;
    for (; c < at; c++) {
        if (*c == '"') {
            for (string = c++; c < at && *c != '"'; c++)
                c += *c == '\\' && c + 1 < at;
            string_bytes = (uint32_t)(c - string - 1);
            if (c == at)
                break;
        } else if ((*c == '[' || *c == '{') && depth < SKEIN_JSON_DEPTH_MAX) {
            levels[depth++] = (struct level){.is_object = *c == '{'};
        } else if (depth == 0) {
            continue;
        } else if (*c == ']' || *c == '}') {
            depth--;
        } else if (*c == ':') {
            levels[depth - 1] = (struct level){string, string_bytes, true};
        } else if (*c == ',') {
            levels[depth - 1].key = NULL;
            levels[depth - 1].count++;
        }
    }
    return depth;
}

void
json_append_member(char field[SKEIN_JSON_FIELD_BYTES], const char *name, size_t bytes)
{
    size_t used = strlen(field);
    snprintf(field + used, SKEIN_JSON_FIELD_BYTES - used, "%s%.*s", used > 0 ? "." : "",
             (int)(bytes < SKEIN_JSON_FIELD_BYTES ? bytes : SKEIN_JSON_FIELD_BYTES), name);
}

void
json_append_index(char field[SKEIN_JSON_FIELD_BYTES], size_t index)
{
    size_t used = strlen(field);
    snprintf(field + used, SKEIN_JSON_FIELD_BYTES - used, "[%zu]", index);
}

void
json_locate(const char *text, const char *at, struct skein_json_error *out_error)
{
    struct level levels[SKEIN_JSON_DEPTH_MAX];
    *out_error = (struct skein_json_error){0};
    text += utf8_mark_bytes(text, (size_t)(at - text));
    find_line(text, at, out_error);
    for (size_t i = 0, depth = find_levels(text, at, levels); i < depth; i++) {
        if (!levels[i].is_object)
            json_append_index(out_error->field, levels[i].count);
        else if (levels[i].key)
            json_append_member(out_error->field, levels[i].key + 1, levels[i].count);
    }
}

int
json_word_error(struct skein_json_error *error, const char *problem)
{
    char position[sizeof(" (line 4294967295, column 4294967295)")] = "";
    if (error->line > 0)
        snprintf(position, sizeof(position), " (line %u, column %u)", error->line, error->column);
    snprintf(error->text, sizeof(error->text), "%s %.300s%s",
             error->field[0] ? error->field : "the JSON", problem, position);
    return -SKEIN_EINVALID;
}

int
skein_json_explain(const char *text, const char *at, const char *problem,
                   struct skein_json_error *out_error)
{
    USAGE_NOT_NULL(problem);
    USAGE_NOT_NULL(out_error);
    USAGE_REQUIRE(text <= at, "the position must lie within the text");
    json_locate(text, at, out_error);
    return json_word_error(out_error, problem);
}

/* ---- why ---- */

static const char *const ends_early = "it ends too early";

static bool
is_escape(const char *at, const char *end)
{
    if (end - at < 2 || at[1] != 'u')
        return end - at >= 2 && json_unescape(at[1]);
    for (int i = 2; i < 6; i++)
        if (end - at <= i || hex_digit(at[i]) < 0)
            return false;
    return true;
}

/* *@at is an opening quote, and moves to the fault, or past the string if there is none. */
static const char *
string_fault(const char **at, const char *end)
{
    const char *c = *at + 1;
    while (c < end && *c != '"') {
        *at = c;
        if (*c == '\\' && !is_escape(c, end))
            return "a backslash must begin an escape such as \\n or \\u00e9, or be doubled";
        if (*c == '\t')
            return "a tab in a string must be written as \\t";
        if (*c == '\n' || *c == '\r')
            return "expected a closing quote; a line break in a string must be written as \\n";
        if ((uint8_t)*c < ' ')
            return "a control character in a string must be escaped, as in \\u001b";
        c += *c == '\\';
        struct utf8_state state = {0};
        do {
            if (c == end || !utf8_feed(&state, c++, 1))
                return "the text must be UTF-8";
        } while (state.missing_count > 0);
    }
    *at = c == end ? end : c + 1;
    return c == end ? "it ends within a string" : NULL;
}

static bool
begins_with(const char *at, const char *end, const char *word)
{
    return (size_t)(end - at) >= strlen(word) && strncasecmp(at, word, strlen(word)) == 0;
}

/* The mistakes that are the same wherever they occur. @text ends at @end, and @at is before it. */
static const char *
common_fault(const char *text, const char *at, const char *end)
{
    const char *before = at;
    while (before > text && json_is_space(before[-1]))
        before--;
    if ((*at == ']' || *at == '}') && before > text && before[-1] == ',')
        return "a comma must not follow the last item";
    if (*at == '\'' || begins_with(at, end, "“"))
        return "a string must be in straight double quotes";
    if (*at == '/' || *at == '#')
        return "JSON has no comments";
    if (*at == '\0' || utf16_marked(at, (size_t)(end - at)))
        return "the text must be UTF-8, without NUL bytes; it may be UTF-16";
    return NULL;
}

static const char *
value_fault(const char *at, const char *end)
{
    if (begins_with(at, end, "true") || begins_with(at, end, "false") ||
        begins_with(at, end, "null") || begins_with(at, end, "none"))
        return "expected true, false or null, in lower case";
    if (begins_with(at, end, "nan") || begins_with(at + (*at == '-'), end, "inf"))
        return "JSON has no NaN and no infinity";
    if (strchr("+-.0123456789", *at))
        return "expected a number such as -12.5 or 1e9";
    return "expected a value, such as a number or a string in double quotes";
}

static const char *
cause_of(const char *text, const char **at, const char *end, enum json_expected expected)
{
    const char *cause;
    bool may_be_string = expected == JSON_EXPECTED_KEY || expected == JSON_EXPECTED_VALUE;
    if (may_be_string && *at < end && **at == '"') {
        if ((cause = string_fault(at, end)))
            return cause;
        while (*at < end && json_is_space(**at))
            ++*at;
        return *at == end ? ends_early : "expected a colon after the key";
    }
    if (*at == end)
        return ends_early;
    if ((cause = common_fault(text, *at, end)))
        return cause;
    if (expected == JSON_EXPECTED_KEY)
        return "expected a key in double quotes";
    if (expected == JSON_EXPECTED_VALUE)
        return value_fault(*at, end);
    if ((*at)[-1] == '0' && **at >= '0' && **at <= '9')
        return "a number must have no leading zero";
    if (expected == JSON_EXPECTED_END)
        return "expected nothing after the first value";
    return expected == JSON_EXPECTED_BRACE ? "expected a comma or }" : "expected a comma or ]";
}

int
json_explain_fault(const char *text, size_t bytes, struct json_fault fault,
                   struct skein_json_error *out_error)
{
    if (bytes == 0)
        return skein_json_explain(text, text, "is empty", out_error);
    const char *at = fault.at, *end = text + bytes;
    while (at < end && json_is_space(*at))
        at++;
    if (fault.expected == JSON_EXPECTED_LESS_DEPTH) {
        json_locate(text, at, out_error);
        out_error->field[0] = '\0'; /* it would be cut off */
        return json_word_error(
            out_error, "is nested too deeply, beyond " DIGITS_OF(SKEIN_JSON_DEPTH_MAX) " levels");
    }
    char problem[128];
    snprintf(problem, sizeof(problem), "is malformed: %s",
             cause_of(text, &at, end, fault.expected));
    return skein_json_explain(text, at, problem, out_error);
}
