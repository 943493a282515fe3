/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Processors differ in the integer that they make of a number out of range, and in the sign of a
 * NaN that arithmetic produces. A reply must not depend on which node leads, so a script gets the
 * results of x86-64 everywhere. Lua's own functions receive arguments that all processors agree on.
 */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "kv/lua/vm_internal.h"

int64_t
vm_to_int64(double number)
{
    return number >= -0x1p63 && number < 0x1p63 ? (int64_t)number : INT64_MIN;
}

int64_t
vm_check_integer(lua_State *state, int index)
{
    return vm_to_int64(luaL_checknumber(state, index));
}

int64_t
vm_opt_integer(lua_State *state, int index, int64_t otherwise)
{
    return lua_isnoneornil(state, index) ? otherwise : vm_check_integer(state, index);
}

double
vm_portable_number(double number)
{
    return isnan(number) ? copysign(number, -1) : number;
}

static void
replace_number(lua_State *state, int index, double number)
{
    lua_pushnumber(state, number);
    lua_replace(state, index);
}

void
vm_make_integers_portable(lua_State *state, int first, int last)
{
    for (int index = first, top = lua_gettop(state); index <= last && index <= top; index++)
        if (vm_to_int64(lua_tonumber(state, index)) == INT64_MIN)
            replace_number(state, index, -0x1p63);
}

void
vm_make_nan_portable(lua_State *state, int index)
{
    if (lua_type(state, index) == LUA_TNUMBER && isnan(lua_tonumber(state, index)))
        replace_number(state, index, vm_portable_number(lua_tonumber(state, index)));
}

/* ---- string.format ---- */

static const char *
skip_some(const char *at, const char *set, size_t count_max)
{
    for (; count_max > 0 && *at && strchr(set, *at); count_max--)
        at++;
    return at;
}

/* Returns the letter of the conversion that begins at @percent. Lua has the same limits. */
static const char *
find_letter(const char *percent)
{
    const char *at = skip_some(skip_some(percent + 1, "-+ #0", 5), "0123456789", 2);
    return *at == '.' ? skip_some(at + 1, "0123456789", 2) : at;
}

/*
 * A negative number wraps around in an unsigned conversion, to a value that no number of Lua can
 * hold. So this formats argument @index itself. **Returns** whether it has replaced it by the text.
 */
static bool
format_unsigned(lua_State *state, int index, const char *percent, const char *letter)
{
    double number = lua_tonumber(state, index);
    if (number > -1 && number < 0x1p64)
        return false;
    char conversion[24], text[128];
    snprintf(conversion, sizeof(conversion), "%.*sll%c", (int)(letter - percent), percent, *letter);
    snprintf(text, sizeof(text), conversion,
             number > 0 ? 0 : (unsigned long long)vm_to_int64(number));
    lua_pushstring(state, text);
    lua_replace(state, index);
    return true;
}

void
vm_make_format_portable(lua_State *state)
{
    size_t count, begin = vm_of(state)->text.count;
    const char *format = luaL_checklstring(state, 1, &count), *end = format + count;
    const char *copied = format, *percent;
    int index = 1, top = lua_gettop(state);
    for (const char *at = format; at < end && (percent = memchr(at, '%', (size_t)(end - at)));) {
        const char *letter = find_letter(percent);
        at = letter + 1;
        if (*letter == '%')
            continue;
        if (++index > top)
            break;
        switch (*letter) {
        case 'c':
            if (!(fabs(lua_tonumber(state, index)) < 0x1p31))
                replace_number(state, index, 0);
            break;
        case 'd':
        case 'i':
            vm_make_integers_portable(state, index, index);
            break;
        case 'o':
        case 'u':
        case 'x':
        case 'X':
            if (!format_unsigned(state, index, percent, letter))
                break;
            vm_put(state, copied, (size_t)(percent - copied));
            vm_put(state, "%s", 2);
            copied = at;
            break;
        default:
            vm_make_nan_portable(state, index);
        }
    }
    if (copied == format)
        return;
    vm_put(state, copied, (size_t)(end - copied));
    vm_push_text(state, begin);
    lua_replace(state, 1);
}
