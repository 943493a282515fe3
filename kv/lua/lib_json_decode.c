/* SPDX-License-Identifier: Apache-2.0 */
/* cjson.decode. It builds Lua values directly, so that the limits of a script cover it, and it
 * accepts what lua-cjson accepts: strings of any bytes, and numbers such as 0x10 and inf. */
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "kv/lua/vm_internal.h"

struct decoder {
    lua_State *state;
    const char *begin, *at; /* the text ends with a zero byte */
    int depth;
};

static void
fail(const struct decoder *d, const char *expected, const char *found)
{
    luaL_error(d->state, "Expected %s but found %s at character %d", expected, found,
               (int)(d->at - d->begin) + 1);
}

static bool
begins_number(const char *at)
{
    return *at == '-' || *at == '+' || isdigit((uint8_t)*at) || strncasecmp(at, "inf", 3) == 0 ||
           strncasecmp(at, "nan", 3) == 0;
}

static void
fail_at_token(const struct decoder *d, const char *expected)
{
    static const struct {
        const char *text, *name;
    } tokens[] = {{"{", "T_OBJ_BEGIN"},   {"}", "T_OBJ_END"}, {"[", "T_ARR_BEGIN"},
                  {"]", "T_ARR_END"},     {"\"", "T_STRING"}, {"true", "T_BOOLEAN"},
                  {"false", "T_BOOLEAN"}, {"null", "T_NULL"}, {":", "T_COLON"},
                  {",", "T_COMMA"}};
    const char *found = !*d->at ? "T_END" : begins_number(d->at) ? "T_NUMBER" : "invalid token";
    for (size_t i = 0; i < BASE_COUNT_OF(tokens); i++)
        if (strncmp(d->at, tokens[i].text, strlen(tokens[i].text)) == 0)
            found = tokens[i].name;
    fail(d, expected, found);
}

/* Skips white space, and then @word if it comes next. */
static bool
take(struct decoder *d, const char *word)
{
    while (*d->at == ' ' || *d->at == '\t' || *d->at == '\r' || *d->at == '\n')
        d->at++;
    size_t count = 0;
    for (; word[count]; count++)
        if (d->at[count] != word[count])
            return false;
    d->at += count;
    return true;
}

/* The value of "\uXXXX" at @at, or -1. */
static int32_t
code_unit(const char *at)
{
    char digits[5] = "";
    if (at[0] != '\\' || at[1] != 'u')
        return -1;
    for (int i = 0; i < 4; i++) {
        if (!isxdigit((uint8_t)at[2 + i]))
            return -1;
        digits[i] = at[2 + i];
    }
    return (int32_t)strtol(digits, NULL, 16);
}

static void
decode_unicode(struct decoder *d, const char *expected)
{
    int32_t code = code_unit(d->at);
    bool pair = code >= 0xd800 && code <= 0xdfff;
    if (pair) {
        int32_t low = code < 0xdc00 ? code_unit(d->at + 6) : -1;
        code =
            low >= 0xdc00 && low <= 0xdfff ? 0x10000 + ((code & 0x3ff) << 10 | (low & 0x3ff)) : -1;
    }
    if (code < 0)
        fail(d, expected, "invalid unicode escape code");
    static const uint8_t leads[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (code >= 0x80) + (code >= 0x800) + (code >= 0x10000);
    vm_put_byte(d->state, leads[more] | (uint8_t)(code >> 6 * more));
    while (more-- > 0)
        vm_put_byte(d->state, 0x80 | ((code >> 6 * more) & 0x3f));
    d->at += pair ? 12 : 6;
}

/* The opening quote has been taken. */
static void
decode_string(struct decoder *d, const char *expected)
{
    static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
    size_t begin = vm_of(d->state)->text.count;
    for (;;) {
        size_t plain = strcspn(d->at, "\"\\");
        vm_put(d->state, d->at, plain);
        d->at += plain;
        if (*d->at == '"')
            break;
        if (!*d->at)
            fail(d, expected, "unexpected end of string");
        const char *known = d->at[1] ? strchr(letters, d->at[1]) : NULL;
        if (known) {
            vm_put_byte(d->state, (uint8_t)meanings[known - letters]);
            d->at += 2;
        } else if (d->at[1] == 'u') {
            decode_unicode(d, expected);
        } else {
            fail(d, expected, "invalid escape code");
        }
    }
    d->at++;
    vm_push_text(d->state, begin);
}

static void
decode_number(struct decoder *d)
{
    char *end;
    double number = strtod(d->at, &end);
    const char *digits = d->at + (*d->at == '-');
    bool strict = isdigit((uint8_t)digits[0]) &&
                  (digits[0] != '0' || (!isdigit((uint8_t)digits[1]) && tolower(digits[1]) != 'x'));
    if (end == d->at || (!strict && !vm_of(d->state)->json.decode_invalid))
        fail(d, "value", "invalid number");
    d->at = end;
    lua_pushnumber(d->state, number);
}

static void decode_value(struct decoder *d);

static void
decode_table(struct decoder *d, bool object)
{
    const char *close = object ? "}" : "]";
    if (++d->depth > vm_of(d->state)->json.decode_depth || !lua_checkstack(d->state, 4))
        luaL_error(d->state, "Found too many nested data structures (%d) at character %d", d->depth,
                   (int)(d->at - d->begin));
    lua_newtable(d->state);
    for (int i = 1; !take(d, close); i++) {
        if (i > 1 && !take(d, ","))
            fail_at_token(d, object ? "comma or object end" : "comma or array end");
        if (object) {
            if (!take(d, "\""))
                fail_at_token(d, "object key string");
            decode_string(d, "object key string");
            if (!take(d, ":"))
                fail_at_token(d, "colon");
        } else {
            lua_pushinteger(d->state, i);
        }
        decode_value(d);
        lua_rawset(d->state, -3);
    }
    d->depth--;
}

static void
decode_value(struct decoder *d)
{
    vm_charge(d->state, 10);
    if (take(d, "\""))
        decode_string(d, "value");
    else if (take(d, "{"))
        decode_table(d, true);
    else if (take(d, "["))
        decode_table(d, false);
    else if (take(d, "true"))
        lua_pushboolean(d->state, true);
    else if (take(d, "false"))
        lua_pushboolean(d->state, false);
    else if (take(d, "null"))
        lua_pushlightuserdata(d->state, NULL);
    else if (begins_number(d->at))
        decode_number(d);
    else
        fail_at_token(d, "value");
}

int
vm_json_decode(lua_State *state)
{
    size_t count;
    luaL_argcheck(state, lua_gettop(state) == 1, 1, "expected 1 argument");
    const char *text = luaL_checklstring(state, 1, &count);
    struct decoder d = {.state = state, .begin = text, .at = text};
    if (count >= 2 && (!text[0] || !text[1]))
        return luaL_error(state, "JSON parser does not support UTF-16 or UTF-32");
    vm_charge(state, count / 8);
    decode_value(&d);
    take(&d, "");
    if (*d.at)
        fail_at_token(&d, "the end");
    return 1;
}
