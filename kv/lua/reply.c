/* SPDX-License-Identifier: Apache-2.0 */
/* Conversions between RESP replies and Lua values, by Redis' rules. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/command/reply.h"
#include "kv/lua/vm_internal.h"
#include "resp/resp.h"

#define DEPTH_MAX 200
/* At least what a value takes in RESP apart from its text and its elements. */
#define FRAME_BYTES 64u
#define ERROR_SLACK_BYTES 1024u

void
vm_push_field(lua_State *state, const char *name, const void *text, size_t count)
{
    lua_createtable(state, 0, 1);
    lua_pushlstring(state, text, count);
    lua_setfield(state, -2, name);
}

/* Replaces the top value with the table {[@name] = value}. */
static void
wrap(lua_State *state, const char *name)
{
    lua_createtable(state, 0, 1);
    lua_insert(state, -2);
    lua_setfield(state, -2, name);
}

static void
push_aggregate(lua_State *state, struct wire_reader *in, uint8_t type, int count)
{
    bool keyed = type == '%' || type == '~';
    lua_createtable(state, keyed ? 0 : count, keyed ? count : 0);
    for (int i = 1; i <= count; i++) {
        vm_push_reply(state, in);
        if (type == '%')
            vm_push_reply(state, in);
        else if (type == '~')
            lua_pushboolean(state, true);
        if (keyed)
            lua_rawset(state, -3);
        else
            lua_rawseti(state, -2, i);
    }
    if (keyed)
        wrap(state, type == '%' ? "map" : "set");
}

/* The replies come from this program's own commands, so they are well formed. */
void
vm_push_reply(lua_State *state, struct wire_reader *in)
{
    const uint8_t *end = memchr(in->at, '\r', wire_left(in));
    skein_assert(end);
    uint8_t type = in->at[0];
    const char *line = (const char *)in->at + 1;
    size_t length = (size_t)(end - in->at) - 1;
    int64_t number = 0;
    in->at = end + 2;
    luaL_checkstack(state, 4, "reply nested too deep");
    vm_charge(state, 4);
    if (type == '+' || type == '-' || type == '(') {
        vm_push_field(state, type == '+' ? "ok" : type == '-' ? "err" : "big_number", line, length);
    } else if (type == ',') {
        lua_pushnumber(state, strtod(line, NULL));
        wrap(state, "double");
    } else if (type == '#') {
        lua_pushboolean(state, line[0] == 't');
    } else if (type == '_' || !kv_resp_integer(line, length, &number)) {
        lua_pushnil(state);
    } else if (type == ':') {
        lua_pushnumber(state, (double)number);
    } else if (number < 0 && vm_of(state)->calls_resp3) {
        lua_pushnil(state);
    } else if (number < 0) {
        lua_pushboolean(state, false);
    } else if (type == '$' || type == '=') {
        lua_pushlstring(state, (const char *)wire_get_raw(in, (size_t)number + 2), (size_t)number);
    } else {
        push_aggregate(state, in, type, (int)number);
    }
}

void
vm_put_line(struct wire_writer *out, char type, const char *text, size_t count)
{
    wire_put_u8(out, (uint8_t)type);
    for (size_t i = 0; i < count && text[i]; i++)
        wire_put_u8(out, text[i] == '\r' || text[i] == '\n' ? ' ' : (uint8_t)text[i]);
    wire_put_raw(out, "\r\n", 2);
}

struct result {
    lua_State *state;
    struct wire_writer *out;
    size_t end_max;
    size_t capacity; /* of `out`, as it was reserved */
    bool resp3;
};

static void put_value(struct result *result, int depth);

static void
check_size(struct result *result, size_t more_bytes)
{
    struct kv_lua *vm = vm_of(result->state);
    skein_assert(result->out->capacity == result->capacity); /* only vm_reserve may allocate */
    if (result->out->count + more_bytes <= result->end_max)
        return;
    vm->run->is_full = true;
    vm->abort_reason = "its result is too large for --reply-bytes-max or for a log entry";
    vm_charge(result->state, 0);
}

/* Makes room for one value with @text_bytes of text. */
static void
reserve(struct result *result, size_t text_bytes)
{
    check_size(result, text_bytes);
    vm_reserve(vm_of(result->state), result->out, text_bytes + FRAME_BYTES);
    result->capacity = result->out->capacity;
}

static void
put_line(struct result *result, char type, const char *text)
{
    size_t count = strlen(text);
    reserve(result, count);
    vm_put_line(result->out, type, text, count);
}

static void
put_string(struct result *result)
{
    size_t count;
    const char *text = lua_tolstring(result->state, -1, &count);
    reserve(result, count);
    kv_reply_bulk(result->out, text, count);
}

/* Pushes the field @name of the table at the top if it has @type. */
static bool
push_typed(lua_State *state, const char *name, int type)
{
    lua_pushstring(state, name);
    lua_rawget(state, -2);
    if (lua_type(state, -1) == type)
        return true;
    lua_pop(state, 1);
    return false;
}

static void
put_head(struct result *result, char type, size_t count)
{
    char text[32];
    wire_put_raw(result->out, text, (size_t)snprintf(text, sizeof(text), "%c%zu\r\n", type, count));
}

static void
put_double(struct result *result, double number)
{
    char text[40];
    int count = 0;
    for (int digits = 15; digits <= 17; digits++) {
        count = snprintf(text, sizeof(text), "%.*g", digits, number);
        if (strtod(text, NULL) == number)
            break;
    }
    if (result->resp3)
        vm_put_line(result->out, ',', text, (size_t)count);
    else
        kv_reply_bulk(result->out, text, (size_t)count);
}

static void
put_keyed(struct result *result, bool map, int depth)
{
    lua_State *state = result->state;
    size_t count = 0;
    for (lua_pushnil(state); lua_next(state, -2); lua_pop(state, 1))
        count++;
    if (result->resp3)
        put_head(result, map ? '%' : '~', count);
    else
        kv_reply_array(result->out, map ? 2 * count : count);
    for (lua_pushnil(state); lua_next(state, -2);) {
        lua_pushvalue(state, -2);
        put_value(result, depth + 1);
        if (map)
            put_value(result, depth + 1);
        else
            lua_pop(state, 1);
    }
}

static bool
put_verbatim(struct result *result)
{
    lua_State *state = result->state;
    char format[5];
    size_t count;
    if (!push_typed(state, "format", LUA_TSTRING))
        return false;
    snprintf(format, sizeof(format), "%-3.3s:", lua_tostring(state, -1));
    lua_pop(state, 1);
    if (!push_typed(state, "string", LUA_TSTRING))
        return false;
    const char *text = lua_tolstring(state, -1, &count);
    reserve(result, count);
    put_head(result, result->resp3 ? '=' : '$', count + (result->resp3 ? 4 : 0));
    wire_put_raw(result->out, format, result->resp3 ? 4 : 0);
    wire_put_raw(result->out, text, count);
    wire_put_raw(result->out, "\r\n", 2);
    return true;
}

static void
put_big_number(struct result *result)
{
    if (result->resp3)
        put_line(result, '(', lua_tostring(result->state, -1));
    else
        put_string(result);
}

static void
put_array(struct result *result, int depth)
{
    lua_State *state = result->state;
    int count = 0;
    for (bool more = true; more; count += more) {
        lua_rawgeti(state, -1, count + 1);
        more = !lua_isnil(state, -1);
        lua_pop(state, 1);
    }
    kv_reply_array(result->out, (uint64_t)count);
    for (int i = 1; i <= count; i++) {
        lua_rawgeti(state, -1, i);
        put_value(result, depth + 1);
    }
}

static void
put_table(struct result *result, int depth)
{
    lua_State *state = result->state;
    int table = lua_gettop(state);
    if (push_typed(state, "err", LUA_TSTRING)) {
        put_line(result, '-', lua_tostring(state, -1));
    } else if (push_typed(state, "ok", LUA_TSTRING)) {
        put_line(result, '+', lua_tostring(state, -1));
    } else if (push_typed(state, "double", LUA_TNUMBER)) {
        put_double(result, vm_portable_number(lua_tonumber(state, -1)));
    } else if (push_typed(state, "big_number", LUA_TSTRING)) {
        put_big_number(result);
    } else if (push_typed(state, "map", LUA_TTABLE)) {
        put_keyed(result, true, depth);
    } else if (push_typed(state, "set", LUA_TTABLE)) {
        put_keyed(result, false, depth);
    } else if (!push_typed(state, "verbatim_string", LUA_TTABLE) || !put_verbatim(result)) {
        lua_settop(state, table);
        put_array(result, depth);
    }
    lua_settop(state, table);
}

/* Pops the value. */
static void
put_value(struct result *result, int depth)
{
    lua_State *state = result->state;
    int type = lua_type(state, -1);
    vm_charge(state, 4);
    reserve(result, 0);
    if (depth > DEPTH_MAX || !lua_checkstack(state, 8))
        kv_reply_error(result->out, "ERR reached lua stack limit");
    else if (type == LUA_TSTRING)
        put_string(result);
    else if (type == LUA_TNUMBER)
        kv_reply_integer(result->out, vm_to_int64(lua_tonumber(state, -1)));
    else if (type == LUA_TTABLE)
        put_table(result, depth);
    else if (type == LUA_TBOOLEAN && vm_of(state)->calls_resp3 && result->resp3)
        wire_put_raw(result->out, lua_toboolean(state, -1) ? "#t\r\n" : "#f\r\n", 4);
    else if (type == LUA_TBOOLEAN && (vm_of(state)->calls_resp3 || lua_toboolean(state, -1)))
        kv_reply_integer(result->out, lua_toboolean(state, -1));
    else
        kv_reply_null(result->out);
    lua_pop(state, 1);
    check_size(result, 0);
}

static struct result
result_of(lua_State *state)
{
    const struct kv_lua_run *run = vm_of(state)->run;
    return (struct result){.state = state,
                           .out = run->out,
                           .end_max = run->out->count + run->out_bytes_max,
                           .capacity = run->out->capacity,
                           .resp3 = run->resp3};
}

void
vm_put_result(lua_State *state)
{
    struct result result = result_of(state);
    put_value(&result, 0);
}

void
vm_put_error(lua_State *state, const char *text)
{
    struct result result = result_of(state);
    /* An ordinary error is worth more than the complaint that it has no room. */
    result.end_max += ERROR_SLACK_BYTES;
    put_line(&result, '-', text);
}
