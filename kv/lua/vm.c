/* SPDX-License-Identifier: Apache-2.0 */
/* Compiling and running a script, and the helpers that the libraries share. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "kv/lua/vm_internal.h"
#include "kv/lua/script_cache.h"

#define SOURCE_PIECE_BYTES 1024u
#define TEXT_BYTES_MAX ((size_t)128 << 20)
#define CACHE_ENTRY_BYTES 512

const char *const kv_lua_flag_names[KV_LUA_FLAG_COUNT] = {"no-writes", "allow-oom", "allow-stale",
                                                          "no-cluster", "allow-cross-slot-keys"};

void
vm_put(lua_State *state, const void *data, size_t count)
{
    struct kv_lua *vm = vm_of(state);
    if (count > TEXT_BYTES_MAX - vm->text.count)
        vm_abandon(vm, KV_LUA_OUT_OF_MEMORY);
    vm_charge_known(vm, state, 1 + count / KV_LUA_STEP_BYTES);
    vm_reserve(vm, &vm->text, count);
    wire_put_raw(&vm->text, data, count);
}

void
vm_put_byte(lua_State *state, uint8_t byte)
{
    vm_put(state, &byte, 1);
}

void
vm_push_text(lua_State *state, size_t begin)
{
    struct wire_writer *text = &vm_of(state)->text;
    size_t count = text->count - begin;
    text->count = begin;
    lua_pushlstring(state, count ? (const char *)text->data + begin : "", count);
}

int
vm_fail(lua_State *state, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    lua_pushvfstring(state, format, args);
    va_end(args);
    return lua_error(state);
}

/* The parser takes quadratic time for some texts, so it gets them in pieces until the time is up.
 */
static const char *
read_source(lua_State *state, void *owner, size_t *out_count)
{
    struct kv_arg *rest = owner, piece = *rest;
    *out_count = piece.count < SOURCE_PIECE_BYTES ? piece.count : SOURCE_PIECE_BYTES;
    if (piece.count == 0)
        return NULL;
    vm_check_time(state);
    *rest = (struct kv_arg){piece.data + *out_count, piece.count - *out_count};
    return (const char *)piece.data;
}

int
vm_load(lua_State *state, const char *text, size_t count, const char *name)
{
    vm_charge(state, count);
    if (count > KV_LUA_TEXT_BYTES_MAX) {
        lua_pushfstring(state, "a script has at most %d bytes", (int)KV_LUA_TEXT_BYTES_MAX);
        return LUA_ERRSYNTAX;
    }
    /* Lua 5.1 does not verify bytecode. */
    if (count && text[0] == LUA_SIGNATURE[0]) {
        lua_pushliteral(state, "binary chunks are not accepted");
        return LUA_ERRSYNTAX;
    }
    /* The parser does not protect the name from the collector, so it stays on the stack. */
    lua_pushstring(state, name);
    int rc = lua_load(state, read_source, &(struct kv_arg){(const uint8_t *)text, count}, name);
    lua_remove(state, -2);
    vm_charge(state, 0); /* lua_load has caught the error of a limit */
    return rc;
}

static void
push_arg(lua_State *state, struct kv_arg arg)
{
    lua_pushlstring(state, arg.count ? (const char *)arg.data : "", arg.count);
}

void
vm_cache_find(lua_State *state, enum vm_slot cache, struct kv_arg text)
{
    lua_rawgeti(state, LUA_REGISTRYINDEX, (int)cache);
    push_arg(state, text);
    lua_rawget(state, -2);
    lua_remove(state, -2);
}

void
vm_cache_add(lua_State *state, enum vm_slot cache, struct kv_arg text)
{
    lua_rawgeti(state, LUA_REGISTRYINDEX, (int)cache);
    push_arg(state, text);
    lua_pushvalue(state, -3);
    lua_rawset(state, -3);
    lua_pop(state, 1);
    vm_of(state)->cached_bytes += text.count + CACHE_ENTRY_BYTES;
}

void
vm_push_array(lua_State *state, const struct kv_arg *items, uint32_t count)
{
    lua_createtable(state, (int)count, 0);
    for (uint32_t i = 0; i < count; i++) {
        push_arg(state, items[i]);
        lua_rawseti(state, -2, (int)i + 1);
    }
}

/* Records the innermost line of Lua while the stack still exists. */
static int
on_error(lua_State *state)
{
    struct kv_lua *vm = vm_of(state);
    lua_Debug debug;
    for (int level = 1; level <= 3 && lua_getstack(state, level, &debug); level++) {
        if (!lua_getinfo(state, "Sl", &debug) || debug.currentline < 0)
            continue;
        snprintf(vm->error_source, sizeof(vm->error_source), "%s", debug.source);
        vm->error_line = debug.currentline;
        break;
    }
    return 1;
}

/* Lua 5.1 allocates a closure for each push of a C function, so the closure is kept. */
static void
push_on_error(lua_State *state)
{
    lua_rawgeti(state, LUA_REGISTRYINDEX, VM_ON_ERROR);
    if (!lua_isnil(state, -1))
        return;
    lua_pop(state, 1);
    lua_pushcfunction(state, on_error);
    lua_pushvalue(state, -1);
    lua_rawseti(state, LUA_REGISTRYINDEX, VM_ON_ERROR);
}

static void
put_error(lua_State *state, struct kv_arg text)
{
    struct kv_lua *vm = vm_of(state);
    const char *prefix = "ERR ";
    if (lua_istable(state, -1)) {
        lua_pushliteral(state, "err");
        lua_rawget(state, -2);
        prefix = lua_isstring(state, -1) ? "" : prefix;
    }
    const char *message = lua_isstring(state, -1)    ? lua_tostring(state, -1)
                          : lua_isboolean(state, -1) ? (lua_toboolean(state, -1) ? "true" : "false")
                                                     : luaL_typename(state, -1);
    message = lua_pushfstring(state, "%s%s", prefix, message);
    if (vm->error_line) {
        char digest[KV_SHA1_DIGITS + 1];
        kv_sha1(text.data, text.count, digest);
        push_arg(state, vm->name);
        message = lua_pushfstring(state, "%s script: %s, on %s:%d.", message,
                                  vm->name.count ? lua_tostring(state, -1) : digest,
                                  vm->error_source, vm->error_line);
    }
    vm_put_error(state, message);
}

void
vm_call(lua_State *state, int arg_count, struct kv_arg text)
{
    int handler = lua_gettop(state) - arg_count;
    vm_of(state)->error_line = 0;
    push_on_error(state);
    lua_insert(state, handler);
    int rc = lua_pcall(state, arg_count, 1, handler);
    vm_charge(state, 0);
    if (rc == 0)
        vm_put_result(state);
    else
        put_error(state, text);
}

struct kv_arg
vm_first_line(struct kv_arg text)
{
    if (text.count < 2 || memcmp(text.data, "#!", 2) != 0)
        return (struct kv_arg){text.data, 0};
    const uint8_t *end = memchr(text.data, '\n', text.count);
    return (struct kv_arg){text.data, end ? (size_t)(end - text.data) : text.count};
}

struct kv_arg
vm_next_word(struct kv_arg *line, const char *separators)
{
    size_t begin = 0;
    while (begin < line->count && strchr(separators, line->data[begin]))
        begin++;
    size_t end = begin;
    while (end < line->count && !strchr(separators, line->data[end]))
        end++;
    struct kv_arg word = {line->data + begin, end - begin};
    *line = (struct kv_arg){line->data + end, line->count - end};
    return word;
}

bool
vm_is(struct kv_arg arg, const char *text)
{
    return arg.count == strlen(text) && memcmp(arg.data, text, arg.count) == 0;
}

uint32_t
vm_flag(struct kv_arg name)
{
    for (uint32_t i = 0; i < KV_LUA_FLAG_COUNT; i++)
        if (vm_is(name, kv_lua_flag_names[i]))
            return UINT32_C(1) << i;
    return 0;
}

static void
fail_with_word(lua_State *state, const char *message, struct kv_arg word)
{
    push_arg(state, word);
    vm_fail(state, "ERR %s: %s", message, lua_tostring(state, -1));
}

/* "#!lua flags=a,b" */
static uint32_t
parse_flags(lua_State *state, struct kv_arg line)
{
    uint32_t flags = 0;
    struct kv_arg word = vm_next_word(&line, " \t\r");
    if (!vm_is(word, "#!lua"))
        fail_with_word(state, "Unexpected engine in script shebang", word);
    while ((word = vm_next_word(&line, " \t\r")).count) {
        if (word.count < 6 || memcmp(word.data, "flags=", 6) != 0)
            fail_with_word(state, "Unknown lua shebang option", word);
        struct kv_arg list = {word.data + 6, word.count - 6}, name;
        while ((name = vm_next_word(&list, ",")).count) {
            if (!vm_flag(name))
                fail_with_word(state, "Unexpected flag in script shebang", name);
            flags |= vm_flag(name);
        }
    }
    return flags;
}

void
vm_obey_flags(lua_State *state, uint32_t flags)
{
    struct kv_lua_run *run = vm_of(state)->run;
    if (run->read_only && !(flags & KV_LUA_NO_WRITES))
        vm_fail(state, "ERR Can not execute a script with write flag using *_ro command.");
    run->read_only = flags & KV_LUA_NO_WRITES;
    if (run->shortage && !(flags & (KV_LUA_NO_WRITES | KV_LUA_ALLOW_OOM))) {
        run->aborted = true;
        vm_fail(state, "%s", run->shortage);
    }
    run->shortage = NULL;
}

/* Pushes the script's function. */
static int
compile(lua_State *state)
{
    struct kv_arg text = *(const struct kv_arg *)lua_touserdata(state, 1);
    struct kv_arg line = vm_first_line(text);
    if (line.count && line.count == text.count)
        return vm_fail(state, "ERR Invalid script shebang");
    if (line.count)
        vm_obey_flags(state, parse_flags(state, line));
    vm_cache_find(state, VM_CACHE, text);
    if (lua_isfunction(state, -1))
        return 1;
    if (vm_load(state, (const char *)text.data + line.count, text.count - line.count,
                "@user_script") != 0)
        return vm_fail(state, "ERR Error compiling script (new function): %s",
                       lua_tostring(state, -1));
    vm_cache_add(state, VM_CACHE, text);
    return 1;
}

static int
evaluate(lua_State *state)
{
    const struct kv_lua_run *run = vm_of(state)->run;
    compile(state);
    lua_rawgeti(state, LUA_REGISTRYINDEX, VM_GLOBALS);
    vm_push_array(state, run->keys, run->key_count);
    lua_setfield(state, -2, "KEYS");
    vm_push_array(state, run->args, run->arg_count);
    lua_setfield(state, -2, "ARGV");
    lua_pop(state, 1);
    vm_call(state, 0, *(const struct kv_arg *)lua_touserdata(state, 1));
    return 0;
}

void
kv_lua_eval(struct kv_lua *vm, struct kv_lua_run *run, struct kv_arg text)
{
    vm_enter(vm, run, evaluate, &text);
}

bool
kv_lua_compile(struct kv_lua *vm, struct kv_lua_run *run, struct kv_arg text)
{
    return vm_enter(vm, run, compile, &text);
}
