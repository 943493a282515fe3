/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The globals of a script. They come from an allow-list, and are read-only so that no script
 * changes what the next one sees. Functions of stock Lua that can crash, or loop where the count
 * hook does not see it, are guarded or replaced.
 */
#include <limits.h>
#include <lualib.h>
#include <string.h>

#include "kv/lua/vm_internal.h"

/* A coroutine has its own hook counter, and may end before the hook is ever called. */
#define COROUTINE_STEPS 200
#define FOREACH_STEPS 20

static int
refuse_write(lua_State *state)
{
    return luaL_error(state, "Attempt to modify a readonly table");
}

static int
refuse_global(lua_State *state)
{
    const char *name = lua_isstring(state, 2) ? lua_tostring(state, 2) : "?";
    return luaL_error(state, "Script attempted to access nonexistent global variable '%s'", name);
}

/* Replaces the table at the top with an empty proxy that reads from it. */
static void
make_read_only(lua_State *state)
{
    int table = lua_gettop(state);
    lua_newtable(state);
    lua_createtable(state, 0, 3);
    lua_pushvalue(state, table);
    lua_setfield(state, -2, "__index");
    lua_pushcfunction(state, refuse_write);
    lua_setfield(state, -2, "__newindex");
    lua_pushboolean(state, false);
    lua_setfield(state, -2, "__metatable");
    lua_setmetatable(state, -2);
    lua_rawgeti(state, LUA_REGISTRYINDEX, VM_READ_ONLY);
    lua_pushvalue(state, -2);
    lua_pushvalue(state, table);
    lua_rawset(state, -3);
    lua_pop(state, 1);
    lua_replace(state, table);
}

/* If argument 1 is a proxy, pushes the table behind it. */
static bool
push_protected(lua_State *state)
{
    luaL_checktype(state, 1, LUA_TTABLE);
    lua_rawgeti(state, LUA_REGISTRYINDEX, VM_READ_ONLY);
    lua_pushvalue(state, 1);
    lua_rawget(state, -2);
    lua_remove(state, -2);
    if (!lua_isnil(state, -1))
        return true;
    lua_pop(state, 1);
    return false;
}

/* A guard keeps the function that it guards as its upvalue. */
static int
call_original(lua_State *state)
{
    return lua_tocfunction(state, lua_upvalueindex(1))(state);
}

static int
guard_write(lua_State *state)
{
    return push_protected(state) ? refuse_write(state) : call_original(state);
}

static int
guard_read(lua_State *state)
{
    if (push_protected(state))
        lua_replace(state, 1);
    return call_original(state);
}

static int
safe_pairs(lua_State *state)
{
    luaL_checktype(state, 1, LUA_TTABLE);
    /* Only a table with a metatable can be a proxy, and the others skip the guard of next. */
    bool guarded = lua_getmetatable(state, 1);
    lua_pushvalue(state, lua_upvalueindex(guarded ? 2 : 1));
    lua_pushvalue(state, 1);
    lua_pushnil(state);
    return 3;
}

/* Charges for the elements that an insertion or removal at argument 2 moves. */
static void
charge_shift(lua_State *state)
{
    vm_make_integers_portable(state, 2, 2);
    int64_t moved = (int64_t)lua_objlen(state, 1) - (int)vm_check_integer(state, 2);
    vm_charge(state, moved > 0 ? (uint64_t)moved : 0);
}

static int
guard_insert(lua_State *state)
{
    luaL_checktype(state, 1, LUA_TTABLE);
    if (lua_gettop(state) == 3)
        charge_shift(state);
    return guard_write(state);
}

static int
guard_remove(lua_State *state)
{
    luaL_checktype(state, 1, LUA_TTABLE);
    vm_make_integers_portable(state, 2, 2);
    if (!lua_isnoneornil(state, 2) && (int)vm_check_integer(state, 2) >= 1)
        charge_shift(state);
    return call_original(state);
}

static int
compare(lua_State *state)
{
    size_t bytes = lua_type(state, 1) == LUA_TSTRING ? lua_objlen(state, 1) : 0;
    vm_charge(state, 4 + bytes / KV_LUA_STEP_BYTES);
    if (lua_isnil(state, lua_upvalueindex(1))) {
        lua_pushboolean(state, lua_lessthan(state, 1, 2));
        return 1;
    }
    lua_pushvalue(state, lua_upvalueindex(1));
    lua_insert(state, 1);
    lua_call(state, 2, 1);
    return 1;
}

static int
guard_sort(lua_State *state)
{
    luaL_checktype(state, 1, LUA_TTABLE);
    lua_settop(state, 2);
    /* The hook counts a comparison written in Lua. */
    if (lua_isnil(state, 2) || lua_iscfunction(state, 2))
        lua_pushcclosure(state, compare, 1);
    return call_original(state);
}

/* With itself as the function, table.foreach can loop without any instruction of Lua. */
static int
guard_foreach(lua_State *state)
{
    vm_charge(state, FOREACH_STEPS);
    vm_check_time(state);
    return call_original(state);
}

static int
guard_arguments(lua_State *state)
{
    vm_charge_arguments(state);
    return call_original(state);
}

static int
guard_char(lua_State *state)
{
    vm_charge_arguments(state);
    vm_make_integers_portable(state, 1, INT_MAX);
    return call_original(state);
}

static int
guard_format(lua_State *state)
{
    vm_charge_arguments(state);
    vm_make_format_portable(state);
    return call_original(state);
}

/* For the functions that take a value, and then up to two integers. */
static int
guard_integers(lua_State *state)
{
    vm_make_integers_portable(state, 2, 3);
    return call_original(state);
}

static int
guard_concat(lua_State *state)
{
    vm_make_integers_portable(state, 3, 4);
    return call_original(state);
}

static int
guard_select(lua_State *state)
{
    vm_make_integers_portable(state, 1, 1);
    return call_original(state);
}

static int
guard_tostring(lua_State *state)
{
    vm_make_nan_portable(state, 1);
    return call_original(state);
}

static int
guard_coroutine(lua_State *state)
{
    vm_charge(state, COROUTINE_STEPS);
    return call_original(state);
}

static int
safe_rep(lua_State *state)
{
    size_t count, begin = vm_of(state)->text.count;
    const char *text = luaL_checklstring(state, 1, &count);
    int64_t times = vm_check_integer(state, 2);
    char block[256];
    if (count && count <= sizeof(block) / 2 && times > (int64_t)sizeof(block)) {
        size_t per_block = sizeof(block) / count;
        for (size_t i = 0; i < per_block; i++)
            memcpy(block + i * count, text, count);
        for (; times >= (int64_t)per_block; times -= (int64_t)per_block)
            vm_put(state, block, per_block * count);
    }
    for (; count && times > 0; times--)
        vm_put(state, text, count);
    vm_push_text(state, begin);
    return 1;
}

static int
safe_unpack(lua_State *state)
{
    luaL_checktype(state, 1, LUA_TTABLE);
    int64_t first = (int)vm_opt_integer(state, 2, 1);
    int64_t last = (int)vm_opt_integer(state, 3, (int)lua_objlen(state, 1));
    int64_t count = last < first ? 0 : last - first + 1;
    if (count >= INT_MAX / 2 || !lua_checkstack(state, (int)count))
        return luaL_error(state, "too many results to unpack");
    vm_charge(state, (uint64_t)count);
    for (int64_t i = first; i <= last; i++)
        lua_rawgeti(state, 1, (int)i);
    return (int)count;
}

/* As in Redis, the error of a failed redis.call is caught as a string. */
static int
safe_pcall(lua_State *state)
{
    struct kv_lua *vm = vm_of(state);
    size_t text_count = vm->text.count;
    luaL_checkany(state, 1);
    bool ok = lua_pcall(state, lua_gettop(state) - 1, LUA_MULTRET, 0) == 0;
    vm->text.count = text_count;
    luaL_checkstack(state, 2, "too many results");
    vm_charge(state, ok ? 4 : 100);
    if (!ok && lua_istable(state, -1)) {
        lua_getfield(state, -1, "err");
        lua_remove(state, lua_isstring(state, -1) ? -2 : -1);
    }
    lua_pushboolean(state, ok);
    lua_insert(state, 1);
    return lua_gettop(state);
}

/* The handler runs after the stack has unwound. Stock Lua would run it inside the count hook,
 * where nothing can stop it. */
static int
safe_xpcall(lua_State *state)
{
    luaL_checkany(state, 2);
    lua_settop(state, 2);
    lua_insert(state, 1);
    bool ok = lua_pcall(state, 0, LUA_MULTRET, 0) == 0;
    luaL_checkstack(state, 2, "too many results");
    vm_charge(state, ok ? 4 : 100);
    if (!ok) {
        lua_pushvalue(state, 1);
        lua_insert(state, -2);
        (void)lua_pcall(state, 1, 1, 0);
    }
    lua_pushboolean(state, ok);
    lua_replace(state, 1);
    return lua_gettop(state);
}

static int
safe_loadstring(lua_State *state)
{
    size_t count;
    const char *text = luaL_checklstring(state, 1, &count);
    if (vm_load(state, text, count, luaL_optstring(state, 2, text)) == 0)
        return 1;
    lua_pushnil(state);
    lua_insert(state, -2);
    return 2;
}

static int
safe_load(lua_State *state)
{
    luaL_checktype(state, 1, LUA_TFUNCTION);
    lua_pushstring(state, luaL_optstring(state, 2, "=(load)"));
    lua_insert(state, 2);
    lua_pushliteral(state, "");
    for (;;) {
        lua_pushvalue(state, 1);
        lua_call(state, 0, 1);
        if (!lua_isstring(state, -1) || !lua_objlen(state, -1))
            break;
        lua_concat(state, 2);
        vm_charge(state, 10);
    }
    lua_pop(state, 1);
    lua_replace(state, 1);
    return safe_loadstring(state);
}

/* A script may run the collector, but not reconfigure it. */
static int
safe_collectgarbage(lua_State *state)
{
    const char *option = luaL_optstring(state, 1, "collect");
    size_t heap_bytes = vm_of(state)->heap.bytes;
    if (strcmp(option, "collect") == 0 || strcmp(option, "step") == 0) {
        vm_charge(state, heap_bytes / 4);
        lua_gc(state, LUA_GCCOLLECT, 0);
    }
    if (strcmp(option, "step") == 0)
        lua_pushboolean(state, true);
    else
        lua_pushnumber(state, strcmp(option, "count") == 0 ? (double)heap_bytes / 1024 : 0);
    return 1;
}

/* POSIX's lrand48, as in Redis, because scripts count on the numbers that follow from a seed. */
static double
draw_fraction(struct kv_lua *vm)
{
    vm->random = (vm->random * UINT64_C(0x5deece66d) + 11) % (UINT64_C(1) << 48);
    return (double)((vm->random >> 17) % INT32_MAX) / INT32_MAX;
}

static int
safe_random(lua_State *state)
{
    double fraction = draw_fraction(vm_of(state));
    int count = lua_gettop(state);
    if (count > 2)
        return luaL_error(state, "wrong number of arguments");
    if (count > 0) {
        int64_t low = count == 2 ? (int)vm_check_integer(state, 1) : 1,
                high = (int)vm_check_integer(state, count);
        luaL_argcheck(state, low <= high, count, "interval is empty");
        fraction = (double)(low + (int64_t)(fraction * (double)(high - low + 1)));
    }
    lua_pushnumber(state, fraction);
    return 1;
}

static int
safe_randomseed(lua_State *state)
{
    vm_of(state)->random = (uint64_t)vm_check_integer(state, 1) << 16 | 0x330e;
    return 0;
}

/* A script has the processor to itself, so the time that passes is its processor time. */
static int
os_clock(lua_State *state)
{
    const struct kv_lua *vm = vm_of(state);
    lua_pushnumber(state, vm->run->now_ns ? (double)(vm->run->now_ns() - vm->begun_ns) / 1e9
                                          : (double)vm->run->steps / 1e8);
    return 1;
}

static void
open_os(lua_State *state)
{
    lua_createtable(state, 0, 1);
    lua_pushcfunction(state, os_clock);
    lua_setfield(state, -2, "clock");
}

/* Replaces the function @name of the table at the top. */
static void
guard(lua_State *state, const char *name, lua_CFunction function)
{
    lua_getfield(state, -1, name);
    lua_pushcclosure(state, function, 1);
    lua_setfield(state, -2, name);
}

/* Makes the table at the top the read-only global @name. The new globals are at index 1. */
static void
install(lua_State *state, const char *name)
{
    make_read_only(state);
    lua_setfield(state, 1, name);
}

static void
open_stock(lua_State *state, lua_CFunction open)
{
    lua_pushcfunction(state, open);
    lua_pushliteral(state, "");
    lua_call(state, 1, 1);
}

static void
open_base(lua_State *state)
{
    static const char *const allowed[] = {
        "assert", "error",  "gcinfo", "getmetatable", "ipairs",   "next",     "rawequal", "rawget",
        "rawset", "select", "type",   "setmetatable", "tonumber", "tostring", "_VERSION"};
    static const luaL_Reg replaced[] = {{"collectgarbage", safe_collectgarbage},
                                        {"load", safe_load},
                                        {"loadstring", safe_loadstring},
                                        {"pcall", safe_pcall},
                                        {"unpack", safe_unpack},
                                        {"xpcall", safe_xpcall},
                                        {NULL, NULL}};
    open_stock(state, luaopen_base);
    lua_settop(state, 1);
    for (size_t i = 0; i < BASE_COUNT_OF(allowed); i++) {
        lua_getglobal(state, allowed[i]);
        lua_setfield(state, 1, allowed[i]);
    }
    luaL_register(state, NULL, replaced);
    guard(state, "rawset", guard_write);
    guard(state, "rawget", guard_read);
    guard(state, "next", guard_read);
    guard(state, "error", guard_integers);
    guard(state, "select", guard_select);
    guard(state, "tonumber", guard_integers);
    guard(state, "tostring", guard_tostring);
    lua_getglobal(state, "next");
    lua_getfield(state, 1, "next");
    lua_pushcclosure(state, safe_pairs, 2);
    lua_setfield(state, 1, "pairs");
    lua_getglobal(state, "coroutine");
    guard(state, "create", guard_coroutine);
    guard(state, "wrap", guard_coroutine);
    install(state, "coroutine");
}

static void
open_standard(lua_State *state)
{
    open_stock(state, luaopen_table);
    guard(state, "concat", guard_concat);
    guard(state, "insert", guard_insert);
    guard(state, "remove", guard_remove);
    guard(state, "sort", guard_sort);
    guard(state, "foreach", guard_foreach);
    guard(state, "foreachi", guard_foreach);
    install(state, "table");

    open_stock(state, luaopen_math);
    guard(state, "ldexp", guard_integers);
    guard(state, "max", guard_arguments);
    guard(state, "min", guard_arguments);
    guard(state, "random", safe_random);
    guard(state, "randomseed", safe_randomseed);
    install(state, "math");

    open_stock(state, luaopen_string);
    guard(state, "byte", guard_integers);
    guard(state, "sub", guard_integers);
    guard(state, "char", guard_char);
    guard(state, "format", guard_format);
    guard(state, "rep", safe_rep);
    lua_pushnil(state);
    lua_setfield(state, -2, "dump");
    vm_add_patterns(state);
    install(state, "string");
    /* The metatable of strings would lead to the writable table. */
    lua_pushliteral(state, "");
    lua_getmetatable(state, -1);
    lua_createtable(state, 0, 1);
    lua_getfield(state, 1, "string");
    lua_setfield(state, -2, "__index");
    make_read_only(state);
    lua_setfield(state, -2, "__metatable");
    lua_settop(state, 1);
}

void
vm_open_sandbox(lua_State *state)
{
    static const struct {
        const char *name;
        void (*open)(lua_State *state);
    } libraries[] = {
        {"redis", vm_open_redis}, {"cjson", vm_open_json}, {"cmsgpack", vm_open_msgpack},
        {"bit", vm_open_bit},     {"os", open_os},         {"struct", vm_open_struct}};
    lua_newtable(state);
    lua_rawseti(state, LUA_REGISTRYINDEX, VM_READ_ONLY);
    lua_newtable(state);
    open_base(state);
    open_standard(state);
    for (size_t i = 0; i < BASE_COUNT_OF(libraries); i++) {
        libraries[i].open(state);
        install(state, libraries[i].name);
    }
    lua_getfield(state, 1, "redis");
    lua_setfield(state, 1, "server");

    lua_createtable(state, 0, 1);
    lua_pushcfunction(state, refuse_global);
    lua_setfield(state, -2, "__index");
    lua_setmetatable(state, 1);
    lua_pushvalue(state, 1);
    make_read_only(state);
    lua_pushvalue(state, -1);
    lua_setfield(state, 1, "_G");
    lua_replace(state, LUA_GLOBALSINDEX);
    lua_rawseti(state, LUA_REGISTRYINDEX, VM_GLOBALS);
}
