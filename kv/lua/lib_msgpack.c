/* SPDX-License-Identifier: Apache-2.0 */
/* `cmsgpack`: MessagePack (https://msgpack.org), with the choices that Redis' module makes. */
#include <limits.h>
#include <string.h>

#include "kv/lua/vm_internal.h"

/* Deeper tables are packed as nil, which also ends a cycle. */
#define PACK_DEPTH_MAX 16
#define UNPACK_DEPTH_MAX 1000

static void
put_tagged(lua_State *state, uint8_t tag, uint64_t value, size_t bytes)
{
    uint8_t data[9] = {tag};
    for (size_t i = 0; i < bytes; i++)
        data[bytes - i] = (uint8_t)(value >> 8 * i);
    vm_put(state, data, 1 + bytes);
}

/* @fixed holds counts below @fixed_end, and @wide is the tag of a 16-bit count. */
static void
put_count(lua_State *state, size_t count, uint8_t fixed, size_t fixed_end, uint8_t wide)
{
    if (count < fixed_end)
        put_tagged(state, fixed | (uint8_t)count, 0, 0);
    else if (count <= UINT8_MAX && wide == 0xda)
        put_tagged(state, 0xd9, count, 1);
    else
        put_tagged(state, wide + (count > UINT16_MAX), count, count > UINT16_MAX ? 4 : 2);
}

static void
pack_number(lua_State *state, double number)
{
    int64_t whole = vm_to_int64(number);
    float single = (float)number;
    if ((double)whole != number) {
        if (single == number)
            put_tagged(state, 0xca, wire_load(&single, 4), 4);
        else
            put_tagged(state, 0xcb, wire_load(&number, 8), 8);
    } else if (whole >= -32 && whole <= INT8_MAX) {
        put_tagged(state, (uint8_t)whole, 0, 0);
    } else {
        uint64_t magnitude = whole < 0 ? ~(uint64_t)whole << 1 : (uint64_t)whole;
        int order = (magnitude > UINT8_MAX) + (magnitude > UINT16_MAX) + (magnitude > UINT32_MAX);
        put_tagged(state, (uint8_t)((whole < 0 ? 0xd0 : 0xcc) + order), (uint64_t)whole,
                   (size_t)1 << order);
    }
}

static void pack_value(lua_State *state, int depth);

/* A table is an array if its keys are exactly 1 to n. */
static void
pack_table(lua_State *state, int depth)
{
    size_t count = 0;
    double highest = 0;
    bool array = true;
    luaL_checkstack(state, 4, "in function mp_encode_lua_table");
    for (lua_pushnil(state); lua_next(state, -2); lua_pop(state, 1), count++) {
        double key = lua_type(state, -2) == LUA_TNUMBER ? lua_tonumber(state, -2) : 0;
        array = array && key >= 1 && (double)vm_to_int64(key) == key;
        highest = key > highest ? key : highest;
    }
    if (array && highest == (double)count) {
        put_count(state, count, 0x90, 16, 0xdc);
        for (size_t i = 1; i <= count; i++) {
            lua_rawgeti(state, -1, (int)i);
            pack_value(state, depth + 1);
        }
        return;
    }
    put_count(state, count, 0x80, 16, 0xde);
    for (lua_pushnil(state); lua_next(state, -2);) {
        lua_pushvalue(state, -2);
        pack_value(state, depth + 1);
        pack_value(state, depth + 1);
    }
}

/* Pops the value. */
static void
pack_value(lua_State *state, int depth)
{
    int type = lua_type(state, -1);
    if (type == LUA_TSTRING) {
        put_count(state, lua_objlen(state, -1), 0xa0, 32, 0xda);
        vm_put(state, lua_tostring(state, -1), lua_objlen(state, -1));
    } else if (type == LUA_TNUMBER) {
        pack_number(state, vm_portable_number(lua_tonumber(state, -1)));
    } else if (type == LUA_TTABLE && depth < PACK_DEPTH_MAX) {
        pack_table(state, depth);
    } else {
        vm_put_byte(state, type != LUA_TBOOLEAN ? 0xc0 : lua_toboolean(state, -1) ? 0xc3 : 0xc2);
    }
    lua_pop(state, 1);
}

static int
msgpack_pack(lua_State *state)
{
    size_t begin = vm_of(state)->text.count;
    int count = lua_gettop(state);
    luaL_argcheck(state, count > 0, 0, "MessagePack pack needs input.");
    for (int i = 1; i <= count; i++) {
        lua_pushvalue(state, i);
        pack_value(state, 0);
    }
    vm_push_text(state, begin);
    return 1;
}

static const uint8_t *
take(lua_State *state, struct wire_reader *in, size_t bytes)
{
    const uint8_t *data = wire_get_raw(in, bytes);
    if (in->failed)
        luaL_error(state, "Missing bytes in input.");
    return data;
}

static uint64_t
take_uint(lua_State *state, struct wire_reader *in, size_t bytes)
{
    const uint8_t *data = take(state, in, bytes);
    uint64_t value = 0;
    for (size_t i = 0; i < bytes; i++)
        value = value << 8 | data[i];
    return value;
}

static void unpack_value(lua_State *state, struct wire_reader *in, int depth);

static void
unpack_table(lua_State *state, struct wire_reader *in, uint64_t count, bool map, int depth)
{
    lua_newtable(state);
    for (uint64_t i = 1; i <= count; i++) {
        if (map)
            unpack_value(state, in, depth + 1);
        else
            lua_pushnumber(state, (double)i);
        unpack_value(state, in, depth + 1);
        lua_rawset(state, -3);
    }
}

static void
unpack_string(lua_State *state, struct wire_reader *in, size_t count)
{
    lua_pushlstring(state, (const char *)take(state, in, count), count);
}

/* @tag is 0xca to 0xd3. */
static double
unpack_number(lua_State *state, struct wire_reader *in, uint8_t tag)
{
    size_t bytes = tag == 0xca ? 4 : tag == 0xcb ? 8 : (size_t)1 << (tag & 3);
    uint64_t bits = take_uint(state, in, bytes);
    double number;
    float single;
    memcpy(&number, &bits, sizeof(number));
    memcpy(&single, &bits, sizeof(single));
    if (tag <= 0xcb)
        return tag == 0xca ? single : number;
    if (tag < 0xd0)
        return (double)bits;
    return tag == 0xd0   ? (int8_t)bits
           : tag == 0xd1 ? (int16_t)bits
           : tag == 0xd2 ? (int32_t)bits
                         : (double)(int64_t)bits;
}

static void
unpack_value(lua_State *state, struct wire_reader *in, int depth)
{
    if (depth > UNPACK_DEPTH_MAX || !lua_checkstack(state, 4))
        luaL_error(state, "too many or too deeply nested values; use unpack_one or unpack_limit");
    vm_charge(state, 4);
    uint8_t tag = *take(state, in, 1);
    if (tag < 0x80 || tag >= 0xe0)
        lua_pushnumber(state, (int8_t)tag);
    else if (tag < 0xa0)
        unpack_table(state, in, tag & 15, tag < 0x90, depth);
    else if (tag < 0xc0)
        unpack_string(state, in, tag & 31);
    else if (tag == 0xc0)
        lua_pushnil(state);
    else if (tag == 0xc2 || tag == 0xc3)
        lua_pushboolean(state, tag == 0xc3);
    else if (tag >= 0xca && tag <= 0xd3)
        lua_pushnumber(state, unpack_number(state, in, tag));
    else if (tag >= 0xd9 && tag <= 0xdb)
        unpack_string(state, in, take_uint(state, in, (size_t)1 << (tag - 0xd9)));
    else if (tag >= 0xdc)
        unpack_table(state, in, take_uint(state, in, tag & 1 ? 4 : 2), tag >= 0xde, depth);
    else
        luaL_error(state, "Bad data format in input.");
}

/* With @with_offset, the first result is where to go on, or -1 at the end. */
static int
unpack_some(lua_State *state, int limit, int offset, bool with_offset)
{
    size_t count;
    const char *data = luaL_checklstring(state, 1, &count);
    if (offset < 0 || limit < 0)
        return luaL_error(state, "Invalid request to unpack with offset of %d and limit of %d.",
                          offset, limit);
    if ((size_t)offset > count)
        return luaL_error(state, "Start offset %d greater than input length %d.", offset,
                          (int)count);
    struct wire_reader in = wire_reader_of(data + offset, count - (size_t)offset);
    lua_settop(state, 1);
    for (int i = 0; i < limit && wire_left(&in); i++)
        unpack_value(state, &in, 0);
    if (with_offset) {
        lua_pushnumber(state, wire_left(&in) ? (double)(count - wire_left(&in)) : -1);
        lua_insert(state, 2);
    }
    return lua_gettop(state) - 1;
}

static int
msgpack_unpack(lua_State *state)
{
    return unpack_some(state, INT_MAX, 0, false);
}

static int
msgpack_unpack_one(lua_State *state)
{
    return unpack_some(state, 1, (int)vm_opt_integer(state, 2, 0), true);
}

static int
msgpack_unpack_limit(lua_State *state)
{
    return unpack_some(state, (int)vm_check_integer(state, 2), (int)vm_opt_integer(state, 3, 0),
                       true);
}

void
vm_open_msgpack(lua_State *state)
{
    static const luaL_Reg functions[] = {{"pack", msgpack_pack},
                                         {"unpack", msgpack_unpack},
                                         {"unpack_one", msgpack_unpack_one},
                                         {"unpack_limit", msgpack_unpack_limit},
                                         {NULL, NULL}};
    lua_newtable(state);
    luaL_register(state, NULL, functions);
}
