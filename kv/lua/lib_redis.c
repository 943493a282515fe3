/* SPDX-License-Identifier: Apache-2.0 */
/* The table `redis`, which is also called `server`. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "kv/lua/vm_internal.h"
#include "kv/lua/script_cache.h"
#include "kv/command/version.h"
#include "obs/log.h"

#define CALL_STEPS 100
#define LOG_STEPS 10000

static void
push_error(lua_State *state, const char *text)
{
    vm_push_field(state, "err", text, strlen(text));
}

static int
raise_error(lua_State *state, const char *text)
{
    push_error(state, text);
    return lua_error(state);
}

/* Lua's own conversion keeps only 14 digits. */
static void
replace_number(lua_State *state, int index)
{
    char text[40];
    double number = vm_portable_number(lua_tonumber(state, index));
    int64_t whole = vm_to_int64(number);
    if ((double)whole == number) {
        snprintf(text, sizeof(text), "%" PRId64, whole);
    } else {
        for (int digits = 15; digits <= 17; digits++) {
            snprintf(text, sizeof(text), "%.*g", digits, number);
            if (strtod(text, NULL) == number)
                break;
        }
    }
    lua_pushstring(state, text);
    lua_replace(state, index);
}

static struct kv_arg *
argv_of(const struct kv_lua *vm)
{
    return (struct kv_arg *)(void *)vm->argv.data;
}

/* Fills vm->argv from the stack. Returns an error text, or NULL. */
static const char *
take_arguments(lua_State *state)
{
    struct kv_lua *vm = vm_of(state);
    int count = lua_gettop(state);
    if (vm->loading)
        return "ERR commands cannot be called while a library is being loaded";
    if (count == 0)
        return "ERR Please specify at least one argument for this redis lib call";
    vm_reserve(vm, &vm->argv, (size_t)count * sizeof(struct kv_arg));
    struct kv_arg *argv = argv_of(vm);
    for (int i = 0; i < count; i++) {
        if (!lua_isstring(state, i + 1))
            return "ERR Lua redis lib command arguments must be strings or integers";
        if (lua_type(state, i + 1) == LUA_TNUMBER)
            replace_number(state, i + 1);
        argv[i].data = (const uint8_t *)lua_tolstring(state, i + 1, &argv[i].count);
    }
    return NULL;
}

/* Pushes the reply, and returns whether it is an error. */
static bool
call(lua_State *state)
{
    struct kv_lua *vm = vm_of(state);
    uint32_t argc = (uint32_t)lua_gettop(state);
    const char *why = take_arguments(state);
    if (why) {
        push_error(state, why);
        return true;
    }
    vm_charge_arguments(state);
    vm_charge(state, CALL_STEPS + 20 * (uint64_t)argc);
    vm_forbid_preemption(vm);
    struct kv_arg reply = vm->run->call(vm->run, argv_of(vm), argc, vm->calls_resp3);
    if (vm->run->aborted && vm->heap.pool)
        vm->abort_reason = "it wrote too much for the memory limit of this node";
    else if (vm->run->aborted)
        vm->abort_reason = "it wrote too much; a script or a transaction may write 32 MiB";
    vm_allow_preemption(vm);
    vm_check_time(state);
    vm_charge(state, reply.count / KV_LUA_STEP_BYTES);
    struct wire_reader in = wire_reader_of(reply.data, reply.count);
    vm_push_reply(state, &in);
    return reply.data[0] == '-';
}

static int
redis_call(lua_State *state)
{
    return call(state) ? lua_error(state) : 1;
}

static int
redis_pcall(lua_State *state)
{
    call(state);
    return 1;
}

static int
redis_acl_check_cmd(lua_State *state)
{
    struct kv_lua *vm = vm_of(state);
    const char *why = take_arguments(state);
    if (why)
        return raise_error(state, why);
    vm_charge_arguments(state);
    vm_forbid_preemption(vm);
    int permitted = vm->run->permits(vm->run, argv_of(vm), (uint32_t)lua_gettop(state));
    vm_allow_preemption(vm);
    vm_check_time(state);
    if (permitted < 0)
        return raise_error(state, "ERR Invalid command passed to redis.acl_check_cmd()");
    lua_pushboolean(state, permitted);
    return 1;
}

static int
redis_sha1hex(lua_State *state)
{
    char digest[KV_SHA1_DIGITS + 1];
    size_t count = 0;
    if (lua_gettop(state) != 1)
        return raise_error(state, "ERR wrong number of arguments");
    const char *text = lua_tolstring(state, 1, &count);
    vm_charge(state, 50 + count / 2);
    kv_sha1(text ? text : "", count, digest);
    lua_pushstring(state, digest);
    return 1;
}

static bool
has_one_string(lua_State *state)
{
    if (lua_gettop(state) == 1 && lua_type(state, 1) == LUA_TSTRING)
        return true;
    push_error(state, "ERR wrong number or type of arguments");
    return false;
}

static int
redis_status_reply(lua_State *state)
{
    if (has_one_string(state))
        vm_push_field(state, "ok", lua_tostring(state, 1), lua_objlen(state, 1));
    return 1;
}

/* A message of one word gets the code ERR. */
static int
redis_error_reply(lua_State *state)
{
    if (!has_one_string(state))
        return 1;
    const char *text = lua_tostring(state, 1);
    text += text[0] == '-';
    text = lua_pushfstring(state, "%s%s", strchr(text, ' ') ? "" : "ERR ", text);
    size_t count = strlen(text);
    while (count && (text[count - 1] == '\r' || text[count - 1] == '\n'))
        count--;
    vm_push_field(state, "err", text, count);
    return 1;
}

static int
redis_log(lua_State *state)
{
    static const enum skein_log_level levels[] = {OBS_DEBUG, OBS_DEBUG, OBS_INFO, OBS_WARN};
    int count = lua_gettop(state);
    if (count < 2)
        return raise_error(state, "ERR redis.log() requires two arguments or more.");
    if (!lua_isnumber(state, 1))
        return raise_error(state, "ERR First argument must be a number (log level).");
    lua_Integer level = vm_to_int64(lua_tonumber(state, 1));
    if (level < 0 || level > 3)
        return raise_error(state, "ERR Invalid debug level.");
    char line[400];
    size_t length = 0;
    for (int i = 2; i <= count; i++) {
        const char *text = lua_isstring(state, i) ? lua_tostring(state, i) : "";
        if (i > 2 && length + 1 < sizeof(line))
            line[length++] = ' ';
        /* The text stays one quoted field of one line. */
        for (; *text && length + 1 < sizeof(line); text++)
            line[length++] = (uint8_t)*text < ' ' || strchr("\"\\\x7f", *text) ? '?' : *text;
    }
    line[length] = 0;
    vm_charge(state, level >= 2 ? LOG_STEPS : CALL_STEPS);
    vm_forbid_preemption(vm_of(state));
    if (!vm_of(state)->run->is_silent)
        obs_log(levels[level], "script", "redis.log", "text=\"%s\"", line);
    vm_allow_preemption(vm_of(state));
    return 0;
}

static int
redis_setresp(lua_State *state)
{
    if (lua_gettop(state) != 1)
        return raise_error(state, "ERR redis.setresp() requires one argument.");
    lua_Number version = lua_tonumber(state, 1);
    if (version != 2 && version != 3)
        return raise_error(state, "ERR RESP version must be 2 or 3.");
    vm_of(state)->calls_resp3 = version == 3;
    return 0;
}

/* Every write is replicated, or replicas would differ. */
static int
redis_set_repl(lua_State *state)
{
    if (lua_gettop(state) != 1)
        return raise_error(state, "ERR redis.set_repl() requires one argument.");
    return 0;
}

static int
return_true(lua_State *state)
{
    lua_pushboolean(state, true);
    return 1;
}

/* There is no debugger. */
static int
return_nothing(lua_State *state)
{
    return 0;
}

void
vm_open_redis(lua_State *state)
{
    static const luaL_Reg functions[] = {{"acl_check_cmd", redis_acl_check_cmd},
                                         {"breakpoint", return_nothing},
                                         {"call", redis_call},
                                         {"debug", return_nothing},
                                         {"error_reply", redis_error_reply},
                                         {"log", redis_log},
                                         {"pcall", redis_pcall},
                                         {"register_function", vm_register_function},
                                         {"replicate_commands", return_true},
                                         {"set_repl", redis_set_repl},
                                         {"setresp", redis_setresp},
                                         {"sha1hex", redis_sha1hex},
                                         {"status_reply", redis_status_reply},
                                         {NULL, NULL}};
    static const struct {
        const char *name;
        int value;
    } constants[] = {{"LOG_DEBUG", 0},  {"LOG_VERBOSE", 1},
                     {"LOG_NOTICE", 2}, {"LOG_WARNING", 3},
                     {"REPL_NONE", 0},  {"REPL_AOF", 1},
                     {"REPL_SLAVE", 2}, {"REPL_REPLICA", 2},
                     {"REPL_ALL", 3},   {"REDIS_VERSION_NUM", KV_REDIS_VERSION_NUMBER}};
    lua_newtable(state);
    luaL_register(state, NULL, functions);
    for (size_t i = 0; i < BASE_COUNT_OF(constants); i++) {
        lua_pushinteger(state, constants[i].value);
        lua_setfield(state, -2, constants[i].name);
    }
    lua_pushliteral(state, KV_REDIS_VERSION);
    lua_setfield(state, -2, "REDIS_VERSION");
}
