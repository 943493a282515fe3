/* SPDX-License-Identifier: Apache-2.0 */
/* Libraries of functions (FUNCTION LOAD, FCALL). A loaded library is a table from the lower-case
 * name of each function to its record. */
#include <ctype.h>
#include <string.h>
#include <strings.h>

#include "kv/lua/vm_internal.h"

#include "kv/command/reply.h"

#define NAME_BYTES_MAX 256
#define NAME_RULE                                                                          \
    "names can only contain letters, numbers, or underscores(_) and must be at least one " \
    "character long"

enum field { FIELD_NAME = 1, FIELD_CALLBACK, FIELD_DESCRIPTION, FIELD_FLAGS };

struct request {
    struct kv_arg code, name;
    kv_lua_visit_fn *visit;
    void *owner;
};

static bool
is_name(struct kv_arg name)
{
    for (size_t i = 0; i < name.count; i++)
        if (!isalnum(name.data[i]) && name.data[i] != '_')
            return false;
    return name.count > 0 && name.count <= NAME_BYTES_MAX;
}

static struct kv_arg
arg_at(lua_State *state, int index)
{
    struct kv_arg arg = {0};
    if (lua_type(state, index) == LUA_TSTRING)
        arg.data = (const uint8_t *)lua_tolstring(state, index, &arg.count);
    return arg;
}

static void
push_lower(lua_State *state, struct kv_arg name)
{
    size_t begin = vm_of(state)->text.count;
    for (size_t i = 0; i < name.count; i++)
        vm_put_byte(state, (uint8_t)tolower(name.data[i]));
    vm_push_text(state, begin);
}

static bool
refuse(struct wire_writer *out, const char *before, struct kv_arg word, const char *after)
{
    kv_reply_errorf(out, "ERR %s%.*s%s", before, (int)(word.count < 200 ? word.count : 200),
                    word.count ? (const char *)word.data : "", after);
    return false;
}

bool
kv_lua_library_name(struct kv_arg code, struct kv_arg *out_name, struct wire_writer *out)
{
    struct kv_arg line = vm_first_line(code), name = {0}, none = {0}, word;
    if (!line.count)
        return refuse(out, "Missing library metadata", none, "");
    if (line.count == code.count)
        return refuse(out, "Invalid library metadata", none, "");
    struct kv_arg engine = vm_next_word(&line, " \t\r");
    engine = (struct kv_arg){engine.data + 2, engine.count - 2};
    while ((word = vm_next_word(&line, " \t\r")).count) {
        if (word.count < 5 || strncasecmp((const char *)word.data, "name=", 5) != 0)
            return refuse(out, "Invalid metadata value given: ", word, "");
        if (name.data)
            return refuse(out, "Invalid metadata value, name argument was given multiple times",
                          none, "");
        name = (struct kv_arg){word.data + 5, word.count - 5};
    }
    if (!name.data)
        return refuse(out, "Library name was not given", none, "");
    if (!is_name(name))
        return refuse(out, "Library " NAME_RULE, none, "");
    if (engine.count != 3 || strncasecmp((const char *)engine.data, "lua", 3) != 0)
        return refuse(out, "Engine '", engine, "' not found");
    *out_name = name;
    return true;
}

static uint32_t
take_flags(lua_State *state, int index)
{
    uint32_t flags = 0;
    if (lua_isnil(state, index))
        return 0;
    if (!lua_istable(state, index))
        vm_fail(state, "ERR flags argument to redis.register_function must be a table "
                       "representing function flags");
    for (lua_pushnil(state); lua_next(state, index); lua_pop(state, 1)) {
        uint32_t flag = vm_flag(arg_at(state, -1));
        if (!flag)
            vm_fail(state, "ERR unknown flag given");
        flags |= flag;
    }
    return flags;
}

/* Handles redis.register_function{...} with named arguments: replaces the table on the stack by its
 * values, in the order of enum field. */
static void
scatter_arguments(lua_State *state)
{
    static const char *const names[] = {"function_name", "callback", "description", "flags"};
    if (!lua_istable(state, 1))
        vm_fail(state, "ERR calling redis.register_function with a single argument is only "
                       "applicable to Lua table (representing named arguments).");
    for (lua_pushnil(state); lua_next(state, 1); lua_pop(state, 1)) {
        bool known = false;
        for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
            known = known || vm_is(arg_at(state, -2), names[i]);
        if (!known)
            vm_fail(state, "ERR unknown argument given to redis.register_function");
    }
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        lua_getfield(state, 1, names[i]);
    lua_remove(state, 1);
    if (lua_isnil(state, FIELD_NAME))
        vm_fail(state, "ERR redis.register_function must get a function name argument");
    if (lua_isnil(state, FIELD_CALLBACK))
        vm_fail(state, "ERR redis.register_function must get a callback argument");
}

int
vm_register_function(lua_State *state)
{
    if (!vm_of(state)->loading)
        return luaL_error(state, "redis.register_function can only be called on FUNCTION LOAD "
                                 "command");
    if (lua_gettop(state) < 1 || lua_gettop(state) > 2)
        return vm_fail(state, "ERR wrong number of arguments to redis.register_function");
    if (lua_gettop(state) == 1)
        scatter_arguments(state);
    lua_settop(state, FIELD_FLAGS);
    if (lua_type(state, FIELD_NAME) != LUA_TSTRING)
        return vm_fail(state, "ERR first argument to redis.register_function must be a string");
    if (!lua_isfunction(state, FIELD_CALLBACK))
        return vm_fail(state, "ERR second argument to redis.register_function must be a function");
    if (!is_name(arg_at(state, FIELD_NAME)))
        return vm_fail(state, "ERR Library " NAME_RULE);
    lua_pushinteger(state, take_flags(state, FIELD_FLAGS));
    lua_replace(state, FIELD_FLAGS);
    lua_rawgeti(state, LUA_REGISTRYINDEX, VM_LOADING);
    push_lower(state, arg_at(state, FIELD_NAME));
    lua_pushvalue(state, -1);
    lua_rawget(state, -3);
    if (!lua_isnil(state, -1))
        return vm_fail(state, "ERR Function already exists in the library");
    lua_pop(state, 1);
    lua_createtable(state, FIELD_FLAGS, 0);
    for (int field = FIELD_NAME; field <= FIELD_FLAGS; field++) {
        lua_pushvalue(state, field);
        lua_rawseti(state, -2, field);
    }
    lua_rawset(state, -3);
    return 0;
}

/* Clears the globals KEYS and ARGV, which only EVAL scripts have, so that a library cannot see
 * those of an earlier script. */
static void
clear_arguments(lua_State *state)
{
    lua_rawgeti(state, LUA_REGISTRYINDEX, VM_GLOBALS);
    lua_pushnil(state);
    lua_setfield(state, -2, "KEYS");
    lua_pushnil(state);
    lua_setfield(state, -2, "ARGV");
    lua_pop(state, 1);
}

static void
push_library(lua_State *state, struct kv_arg code)
{
    struct kv_lua *vm = vm_of(state);
    size_t skipped = vm_first_line(code).count;
    /* A dry run (is_silent) uses a separate copy of the library, so that it does not change the
     * local variables of the real copy. */
    enum vm_slot cache = vm->run->is_silent ? VM_DRY_RUN_CACHE : VM_CACHE;
    clear_arguments(state);
    vm_cache_find(state, cache, code);
    if (lua_istable(state, -1))
        return;
    lua_newtable(state);
    lua_pushvalue(state, -1);
    lua_rawseti(state, LUA_REGISTRYINDEX, VM_LOADING);
    if (vm_load(state, (const char *)code.data + skipped, code.count - skipped, "@user_function"))
        vm_fail(state, "ERR Error compiling function: %s", lua_tostring(state, -1));
    vm->loading = true;
    if (lua_pcall(state, 0, 0, 0) != 0) {
        if (lua_istable(state, -1))
            lua_getfield(state, -1, "err");
        const char *text = lua_isstring(state, -1) ? lua_tostring(state, -1) : "unknown error";
        vm_fail(state, "ERR Error registering functions: %s%s",
                strncmp(text, "ERR ", 4) == 0 ? "" : "ERR ", text);
    }
    vm->loading = false;
    vm_charge(state, 0);
    lua_pushnil(state);
    if (!lua_next(state, -2))
        vm_fail(state, "ERR No functions registered");
    lua_pop(state, 2);
    vm_cache_add(state, cache, code);
}

static int
visit_library(lua_State *state)
{
    const struct request *request = lua_touserdata(state, 1);
    push_library(state, request->code);
    for (lua_pushnil(state); lua_next(state, -2); lua_pop(state, 4)) {
        lua_rawgeti(state, -1, FIELD_NAME);
        lua_rawgeti(state, -2, FIELD_DESCRIPTION);
        lua_rawgeti(state, -3, FIELD_FLAGS);
        const struct kv_lua_function function = {.name = arg_at(state, -3),
                                                 .description = arg_at(state, -2),
                                                 .flags = (uint32_t)lua_tointeger(state, -1)};
        vm_forbid_preemption(vm_of(state));
        request->visit(request->owner, &function);
        vm_allow_preemption(vm_of(state));
    }
    return 0;
}

bool
kv_lua_library(struct kv_lua *vm, struct kv_lua_run *run, struct kv_arg code,
               kv_lua_visit_fn *visit, void *owner)
{
    struct request request = {.code = code, .visit = visit, .owner = owner};
    return vm_enter(vm, run, visit_library, &request);
}

static int
call_function(lua_State *state)
{
    const struct request *request = lua_touserdata(state, 1);
    struct kv_lua *vm = vm_of(state);
    struct kv_lua_run *run = vm->run;
    push_library(state, request->code);
    push_lower(state, request->name);
    lua_rawget(state, -2);
    if (!lua_istable(state, -1))
        return vm_fail(state, "ERR Function not found");
    lua_rawgeti(state, -1, FIELD_FLAGS);
    vm_obey_flags(state, (uint32_t)lua_tointeger(state, -1));
    vm->name = request->name;
    lua_rawgeti(state, -2, FIELD_CALLBACK);
    vm_push_array(state, run->keys, run->key_count);
    vm_push_array(state, run->args, run->arg_count);
    vm_call(state, 2, request->name);
    return 0;
}

void
kv_lua_fcall(struct kv_lua *vm, struct kv_lua_run *run, struct kv_arg code, struct kv_arg name)
{
    struct request request = {.code = code, .name = name};
    vm_enter(vm, run, call_function, &request);
}
