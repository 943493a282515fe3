/* SPDX-License-Identifier: Apache-2.0 */
/* `struct`: pack, unpack and size of binary records, with the formats that Redis documents. */
#include <ctype.h>
#include <limits.h>
#include <string.h>

#include "kv/lua/vm_internal.h"

#define INTEGER_BYTES_MAX 32

struct format {
    lua_State *state;
    const char *at;
    bool big_endian;
    size_t align_max;
    char type;    /* of the current field */
    size_t bytes; /* of the current field; 0 if its data decides */
};

static struct format
format_of(lua_State *state)
{
    return (struct format){.state = state, .at = luaL_checkstring(state, 1), .align_max = 1};
}

static size_t
take_number(struct format *format, size_t otherwise)
{
    size_t number = isdigit((uint8_t)*format->at) ? 0 : otherwise;
    for (; isdigit((uint8_t)*format->at); format->at++) {
        number = number * 10 + (size_t)(*format->at - '0');
        if (number > INT_MAX)
            luaL_error(format->state, "integral size overflow");
    }
    return number;
}

/* Moves to the next field; false at the end of the format. */
static bool
next_field(struct format *format)
{
    static const char fixed[] = "bBxhHflLTds";
    static const uint8_t fixed_bytes[] = {1, 1, 1, 2, 2, 4, 8, 8, 8, 8, 0};
    for (char type; (type = *format->at);) {
        const char *known = strchr(fixed, type);
        vm_charge(format->state, 2);
        format->at++;
        format->type = type;
        if (known) {
            format->bytes = fixed_bytes[known - fixed];
            return true;
        }
        if (type == 'c' || type == 'i' || type == 'I') {
            format->bytes = take_number(format, type == 'c' ? 1 : 4);
            if (type != 'c' && format->bytes > INTEGER_BYTES_MAX)
                luaL_error(format->state, "integral size %d is larger than limit of %d",
                           (int)format->bytes, INTEGER_BYTES_MAX);
            return true;
        }
        if (type == '<' || type == '>') {
            format->big_endian = type == '>';
        } else if (type == '!') {
            format->align_max = take_number(format, 8);
            if (!format->align_max || (format->align_max & (format->align_max - 1)))
                luaL_error(format->state, "alignment %d is not a power of 2",
                           (int)format->align_max);
        } else if (type != ' ') {
            luaL_argerror(format->state, 1,
                          lua_pushfstring(format->state, "invalid format option '%c'", type));
        }
    }
    return false;
}

static size_t
padding(const struct format *format, size_t offset)
{
    size_t align = format->bytes < format->align_max ? format->bytes : format->align_max;
    if (!align || format->type == 'c')
        return 0;
    return (align - (offset & (align - 1))) & (align - 1);
}

static void
pack_number(const struct format *format, double number)
{
    uint64_t bits =
        number >= 0x1p63 && number < 0x1p64 ? (uint64_t)number : (uint64_t)vm_to_int64(number);
    float single = (float)number;
    if (format->type == 'd')
        bits = wire_load(&number, 8);
    else if (format->type == 'f')
        bits = wire_load(&single, 4);
    for (size_t i = 0; i < format->bytes; i++) {
        size_t place = format->big_endian ? format->bytes - 1 - i : i;
        vm_put_byte(format->state, place < 8 ? (uint8_t)(bits >> 8 * place) : 0);
    }
}

static int
struct_pack(lua_State *state)
{
    struct format format = format_of(state);
    const struct wire_writer *text = &vm_of(state)->text;
    size_t begin = text->count, count;
    int index = 2;
    vm_charge_arguments(state);
    lua_pushnil(state);
    while (next_field(&format)) {
        for (size_t n = padding(&format, text->count - begin); n > 0; n--)
            vm_put_byte(state, 0);
        if (format.type == 'x') {
            vm_put_byte(state, 0);
        } else if (format.type == 'c' || format.type == 's') {
            const char *string = luaL_checklstring(state, index++, &count);
            luaL_argcheck(state, count >= format.bytes, index, "string too short");
            vm_put(state, string, format.bytes ? format.bytes : count + (format.type == 's'));
        } else {
            pack_number(&format, vm_portable_number(luaL_checknumber(state, index++)));
        }
    }
    vm_push_text(state, begin);
    return 1;
}

static double
unpack_number(const struct format *format, const uint8_t *data)
{
    uint64_t bits = 0;
    for (size_t i = 0; i < format->bytes; i++)
        bits = bits << 8 | data[format->big_endian ? i : format->bytes - 1 - i];
    if (format->type == 'd' || format->type == 'f') {
        double number;
        float single;
        memcpy(&number, &bits, sizeof(number));
        memcpy(&single, &bits, sizeof(single));
        return format->type == 'd' ? number : single;
    }
    if (isupper((uint8_t)format->type))
        return (double)bits;
    if (format->bytes > 0 && format->bytes < 8 && bits >> (8 * format->bytes - 1))
        bits |= UINT64_MAX << 8 * format->bytes;
    return (double)(int64_t)bits;
}

/* "c0" takes its length from the value before it, which it replaces. */
static size_t
string_bytes(const struct format *format, const char *data, size_t left)
{
    lua_State *state = format->state;
    if (format->type == 's') {
        const char *end = memchr(data, 0, left);
        if (!end)
            return (size_t)luaL_error(state, "unfinished string in data");
        return (size_t)(end - data);
    }
    if (format->bytes)
        return format->bytes;
    if (lua_gettop(state) == 2 || !lua_isnumber(state, -1))
        luaL_error(state, "format 'c0' needs a previous size");
    size_t bytes = (size_t)vm_to_int64(lua_tonumber(state, -1));
    lua_pop(state, 1);
    luaL_argcheck(state, bytes <= left, 2, "data string too short");
    return bytes;
}

static int
struct_unpack(lua_State *state)
{
    struct format format = format_of(state);
    size_t count;
    const char *data = luaL_checklstring(state, 2, &count);
    lua_Integer first = vm_opt_integer(state, 3, 1);
    luaL_argcheck(state, first > 0, 3, "offset must be 1 or greater");
    size_t at = (size_t)first - 1;
    lua_settop(state, 2);
    while (next_field(&format)) {
        at += padding(&format, at);
        luaL_argcheck(state, at <= count && format.bytes <= count - at, 2, "data string too short");
        luaL_checkstack(state, 2, "too many results");
        size_t bytes = format.bytes;
        if (format.type == 'c' || format.type == 's') {
            bytes = string_bytes(&format, data + at, count - at);
            lua_pushlstring(state, data + at, bytes);
        } else if (format.type != 'x') {
            lua_pushnumber(state, unpack_number(&format, (const uint8_t *)data + at));
        }
        at += bytes + (format.type == 's');
    }
    lua_pushnumber(state, (double)at + 1);
    return lua_gettop(state) - 2;
}

static int
struct_size(lua_State *state)
{
    struct format format = format_of(state);
    size_t bytes = 0;
    while (next_field(&format)) {
        luaL_argcheck(state, format.type != 's', 1, "option 's' has no fixed size");
        luaL_argcheck(state, format.type != 'c' || format.bytes, 1,
                      "option 'c0' has no fixed size");
        bytes += padding(&format, bytes) + format.bytes;
    }
    lua_pushnumber(state, (double)bytes);
    return 1;
}

void
vm_open_struct(lua_State *state)
{
    static const luaL_Reg functions[] = {
        {"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}, {NULL, NULL}};
    lua_newtable(state);
    luaL_register(state, NULL, functions);
}
