/* SPDX-License-Identifier: Apache-2.0 */
/* `cjson`: encoding, and the settings, which last for one run. lib_json_decode.c has the rest. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/text/decimal.h"
#include "base/text/escape.h"
#include "kv/lua/vm_internal.h"

#define DEPTH_MAX 1000

const struct vm_json_settings vm_json_defaults = {.precision = 14,
                                                  .encode_depth = DEPTH_MAX,
                                                  .decode_depth = DEPTH_MAX,
                                                  .sparse_ratio = 2,
                                                  .sparse_safe = 10,
                                                  .decode_invalid = true};

static void
put_text(lua_State *state, const char *text)
{
    vm_put(state, text, strlen(text));
}

static void
refuse(lua_State *state, int index, const char *why)
{
    luaL_error(state, "Cannot serialise %s: %s", luaL_typename(state, index), why);
}

static void
encode_string(lua_State *state, int index)
{
    size_t count, copied = 0;
    const char *text = lua_tolstring(state, index, &count);
    vm_charge(state, count / 4);
    vm_put_byte(state, '"');
    for (size_t i = 0; i < count; i++) {
        char escape[ESCAPE_JSON_BYTES];
        if (!escape_json_next(text + i, count - i, ESCAPE_JSON_CJSON, escape))
            continue;
        vm_charge(state, 10);
        vm_put(state, text + copied, i - copied);
        put_text(state, escape);
        copied = i + 1;
    }
    vm_put(state, text + copied, count - copied);
    vm_put_byte(state, '"');
}

static void
encode_number(lua_State *state, int index)
{
    const struct vm_json_settings *settings = &vm_of(state)->json;
    double number = lua_tonumber(state, index);
    char text[40];
    if (!isfinite(number) && !settings->encode_invalid)
        refuse(state, index, "must not be NaN or Inf");
    vm_charge(state, 30);
    /* Most numbers are whole, and those that the precision covers need no printf. */
    if (number >= 1 && number < 1e14 && floor(number) == number) {
        size_t count = decimal_put(text, (uint64_t)number);
        if (count <= (size_t)settings->precision) {
            vm_put(state, text, count);
            return;
        }
    }
    snprintf(text, sizeof(text), "%.*g", settings->precision, number);
    put_text(state, isnan(number) ? "nan" : text);
}

/* The highest index if the table at the top is an array, otherwise 0. */
static int64_t
array_length(lua_State *state)
{
    const struct vm_json_settings *settings = &vm_of(state)->json;
    int64_t highest = 0, count = 0;
    for (lua_pushnil(state); lua_next(state, -2); lua_pop(state, 1), count++) {
        double key = lua_type(state, -2) == LUA_TNUMBER ? lua_tonumber(state, -2) : 0;
        if (key < 1 || key > INT32_MAX || floor(key) != key) {
            lua_pop(state, 2);
            return 0;
        }
        highest = (int64_t)key > highest ? (int64_t)key : highest;
    }
    if (!settings->sparse_ratio || highest <= count * settings->sparse_ratio ||
        highest <= settings->sparse_safe)
        return highest;
    if (!settings->sparse_convert)
        refuse(state, -1, "excessively sparse array");
    return 0;
}

static void encode_value(lua_State *state, int depth);

static void
encode_object(lua_State *state, int depth)
{
    const char *separator = "";
    vm_put_byte(state, '{');
    for (lua_pushnil(state); lua_next(state, -2); separator = ",") {
        put_text(state, separator);
        if (lua_type(state, -2) == LUA_TSTRING) {
            encode_string(state, -2);
        } else if (lua_type(state, -2) == LUA_TNUMBER) {
            vm_put_byte(state, '"');
            encode_number(state, -2);
            vm_put_byte(state, '"');
        } else {
            refuse(state, -2, "table key must be a number or string");
        }
        vm_put_byte(state, ':');
        encode_value(state, depth);
    }
    vm_put_byte(state, '}');
}

static void
encode_table(lua_State *state, int depth)
{
    if (depth > vm_of(state)->json.encode_depth || !lua_checkstack(state, 4))
        luaL_error(state, "Cannot serialise, excessive nesting (%d)", depth);
    int64_t length = array_length(state);
    if (!length) {
        encode_object(state, depth);
        return;
    }
    for (int64_t i = 1; i <= length; i++) {
        vm_put_byte(state, i == 1 ? '[' : ',');
        lua_rawgeti(state, -1, (int)i);
        encode_value(state, depth);
    }
    vm_put_byte(state, ']');
}

/* Pops the value. */
static void
encode_value(lua_State *state, int depth)
{
    int type = lua_type(state, -1);
    if (type == LUA_TSTRING)
        encode_string(state, -1);
    else if (type == LUA_TNUMBER)
        encode_number(state, -1);
    else if (type == LUA_TTABLE)
        encode_table(state, depth + 1);
    else if (type == LUA_TBOOLEAN)
        put_text(state, lua_toboolean(state, -1) ? "true" : "false");
    else if (type == LUA_TNIL || type == LUA_TLIGHTUSERDATA)
        put_text(state, "null");
    else
        refuse(state, -1, "type not supported");
    lua_pop(state, 1);
}

static int
json_encode(lua_State *state)
{
    size_t begin = vm_of(state)->text.count;
    luaL_argcheck(state, lua_gettop(state) == 1, 1, "expected 1 argument");
    encode_value(state, 0);
    vm_push_text(state, begin);
    return 1;
}

/* A setting takes argument @index if it is given, and pushes its value. */
static int
integer_setting(lua_State *state, int index, int *setting, int low, int high)
{
    if (!lua_isnoneornil(state, index)) {
        lua_Integer value = vm_check_integer(state, index);
        if (value < low || value > high)
            luaL_argerror(state, index,
                          lua_pushfstring(state, "expected integer between %d and %d", low, high));
        *setting = (int)value;
    }
    lua_pushinteger(state, *setting);
    return 1;
}

static int
switch_setting(lua_State *state, bool *setting)
{
    static const char *const words[] = {"off", "on", NULL};
    if (lua_isboolean(state, 1))
        *setting = lua_toboolean(state, 1);
    else if (!lua_isnoneornil(state, 1))
        *setting = luaL_checkoption(state, 1, NULL, words);
    lua_pushboolean(state, *setting);
    return 1;
}

static int
json_precision(lua_State *state)
{
    return integer_setting(state, 1, &vm_of(state)->json.precision, 1, 14);
}

static int
json_encode_depth(lua_State *state)
{
    return integer_setting(state, 1, &vm_of(state)->json.encode_depth, 1, DEPTH_MAX);
}

static int
json_decode_depth(lua_State *state)
{
    return integer_setting(state, 1, &vm_of(state)->json.decode_depth, 1, DEPTH_MAX);
}

static int
json_encode_invalid(lua_State *state)
{
    return switch_setting(state, &vm_of(state)->json.encode_invalid);
}

static int
json_decode_invalid(lua_State *state)
{
    return switch_setting(state, &vm_of(state)->json.decode_invalid);
}

/* The buffer is managed for all libraries together, so this setting changes nothing. */
static int
json_keep_buffer(lua_State *state)
{
    bool keep = true;
    return switch_setting(state, &keep);
}

static int
json_sparse_array(lua_State *state)
{
    struct vm_json_settings *settings = &vm_of(state)->json;
    lua_settop(state, 3);
    switch_setting(state, &settings->sparse_convert);
    integer_setting(state, 2, &settings->sparse_ratio, 0, INT32_MAX);
    integer_setting(state, 3, &settings->sparse_safe, 0, INT32_MAX);
    return 3;
}

void
vm_open_json(lua_State *state)
{
    static const luaL_Reg functions[] = {{"encode", json_encode},
                                         {"decode", vm_json_decode},
                                         {"encode_number_precision", json_precision},
                                         {"encode_max_depth", json_encode_depth},
                                         {"decode_max_depth", json_decode_depth},
                                         {"encode_invalid_numbers", json_encode_invalid},
                                         {"decode_invalid_numbers", json_decode_invalid},
                                         {"encode_keep_buffer", json_keep_buffer},
                                         {"encode_sparse_array", json_sparse_array},
                                         {NULL, NULL}};
    lua_newtable(state);
    luaL_register(state, NULL, functions);
    lua_pushlightuserdata(state, NULL);
    lua_setfield(state, -2, "null");
}
