/* SPDX-License-Identifier: Apache-2.0 */
/* `bit`: the interface of Lua BitOp, on signed 32-bit numbers. */
#include <math.h>

#include "kv/lua/vm_internal.h"

enum operation { TOBIT, BNOT, BSWAP, BAND, BOR, BXOR, LSHIFT, RSHIFT, ARSHIFT, ROL, ROR };

static uint32_t
bits_at(lua_State *state, int index)
{
    double number = luaL_checknumber(state, index);
    return isfinite(number) ? (uint32_t)(int64_t)fmod(nearbyint(number), 0x1p32) : 0;
}

static uint32_t
combine(enum operation operation, uint32_t a, uint32_t b)
{
    uint32_t n = b & 31;
    switch (operation) {
    case BAND:
        return a & b;
    case BOR:
        return a | b;
    case BXOR:
        return a ^ b;
    case LSHIFT:
        return a << n;
    case RSHIFT:
        return a >> n;
    case ARSHIFT:
        return (uint32_t)((int32_t)a >> n);
    case ROL:
        return a << n | a >> (-n & 31);
    default:
        return a >> n | a << (-n & 31);
    }
}

static int
operate(lua_State *state)
{
    enum operation operation = (enum operation)lua_tointeger(state, lua_upvalueindex(1));
    vm_charge_arguments(state);
    uint32_t value = bits_at(state, 1);
    int last = operation >= LSHIFT ? 2 : operation >= BAND ? lua_gettop(state) : 1;
    for (int i = 2; i <= last; i++)
        value = combine(operation, value, bits_at(state, i));
    if (operation == BNOT)
        value = ~value;
    else if (operation == BSWAP)
        value = __builtin_bswap32(value);
    lua_pushnumber(state, (int32_t)value);
    return 1;
}

static int
bit_tohex(lua_State *state)
{
    uint32_t value = bits_at(state, 1);
    int64_t count = lua_isnone(state, 2) ? 8 : (int32_t)bits_at(state, 2);
    const char *digits = count < 0 ? "0123456789ABCDEF" : "0123456789abcdef";
    char text[8];
    count = count < -8 || count > 8 ? 8 : count < 0 ? -count : count;
    for (int64_t i = count - 1; i >= 0; i--, value >>= 4)
        text[i] = digits[value & 15];
    lua_pushlstring(state, count ? text : "", (size_t)count);
    return 1;
}

void
vm_open_bit(lua_State *state)
{
    static const char *const names[] = {
        [TOBIT] = "tobit",     [BNOT] = "bnot", [BSWAP] = "bswap",   [BAND] = "band",
        [BOR] = "bor",         [BXOR] = "bxor", [LSHIFT] = "lshift", [RSHIFT] = "rshift",
        [ARSHIFT] = "arshift", [ROL] = "rol",   [ROR] = "ror"};
    lua_newtable(state);
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++) {
        lua_pushinteger(state, (lua_Integer)i);
        lua_pushcclosure(state, operate, 1);
        lua_setfield(state, -2, names[i]);
    }
    lua_pushcfunction(state, bit_tohex);
    lua_setfield(state, -2, "tohex");
}
