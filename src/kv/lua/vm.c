/* SPDX-License-Identifier: Apache-2.0 */
/* The Lua state, its limits, and running a script in it. */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "core/stack/context.h"
#include "kv/command/command.h"
#include "kv/lua/vm_internal.h"
#include "kv/lua/script_cache.h"

/* The frames of on_own_stack, which never returns. */
#define STACK_ENTRY_BYTES 2048
#define HOOK_STEPS 100
/* The instructions between two hooks go through about this much memory at most. */
#define HOOK_BYTES ((size_t)100 << 20)
#define CLOCK_STEPS 4096u
#define ARGUMENT_STEP_BYTES 4u
#define SOURCE_PIECE_BYTES 1024u
#define TEXT_BYTES_MAX ((size_t)128 << 20)
#define CACHE_BYTES_MAX ((size_t)4 << 20)
#define CACHE_ENTRY_BYTES 512
/* Above this, memory is given back after a run. */
#define IDLE_HEAP_BYTES ((size_t)32 << 20)
#define IDLE_TEXT_BYTES ((size_t)1 << 20)

#define PAUSE_NS UINT64_C(10000000)
#define PAUSE_STEPS UINT64_C(5000000)

#define OUT_OF_MEMORY "it used too much memory"

static const char killed[] = "Script killed by user with SCRIPT KILL...";

/* A run on Lua's own stack. */
struct vm_entry {
    struct context caller, own;
    struct kv_lua *vm;
    struct kv_lua_run *run;
    lua_CFunction body;
    void *arg;
    bool is_done, ok;
};

const char *const kv_lua_flag_names[KV_LUA_FLAG_COUNT] = {"no-writes", "allow-oom", "allow-stale",
                                                          "no-cluster", "allow-cross-slot-keys"};

struct kv_lua *
vm_of(lua_State *state)
{
    void *vm;
    lua_getallocf(state, &vm);
    return vm;
}

static void on_count(lua_State *state, lua_Debug *debug);

static bool
is_late(struct kv_lua *vm)
{
    struct kv_lua_run *run = vm->run;
    vm->clock_steps = run->steps + CLOCK_STEPS;
    uint64_t now_ns = run->now_ns ? run->now_ns() : 0;
    if (!vm->abort_reason && (run->late || now_ns > run->deadline_ns)) {
        vm->abort_reason = "it ran for too long";
        run->late = true;
    }
    /* A fiber can suspend only on its own stack, so vm_enter makes the pause. */
    if (run->pause && !vm->abort_reason &&
        (now_ns >= vm->pause_ns || run->steps >= vm->pause_steps))
        context_switch(&vm->entry->own, &vm->entry->caller, false);
    return run->late;
}

static void
set_hook(struct kv_lua *vm, lua_State *state)
{
    size_t count = HOOK_BYTES / (vm->largest_bytes + 1);
    lua_sethook(state, on_count, LUA_MASKCOUNT, count < HOOK_STEPS ? (int)count + 1 : HOOK_STEPS);
}

/* False if the time is up. Most library functions of stock Lua charge no steps. */
static bool
admit_large(struct kv_lua *vm, size_t bytes)
{
    if (bytes > vm->largest_bytes && !vm->abort_reason) {
        vm->largest_bytes = bytes;
        set_hook(vm, vm->state);
    }
    return !is_late(vm);
}

static void *
allocate(void *owner, void *block, size_t old_bytes, size_t bytes)
{
    struct kv_lua *vm = owner;
    if (!bytes) {
        vm->heap_bytes -= old_bytes;
        mem_free(block);
        return NULL;
    }
    void *moved = NULL;
    if (vm->run && bytes > old_bytes && bytes >= HOOK_BYTES / HOOK_STEPS && !admit_large(vm, bytes))
        return NULL;
    if (bytes <= old_bytes || !vm->run)
        moved = mem_realloc(block, bytes); /* Lua cannot handle a failure here. */
    else if (bytes - old_bytes <= KV_LUA_HEAP_BYTES_MAX &&
             vm->heap_bytes + (bytes - old_bytes) <= KV_LUA_HEAP_BYTES_MAX)
        moved = mem_try_realloc(block, bytes);
    if (!moved) {
        vm->abort_reason = OUT_OF_MEMORY;
        return NULL;
    }
    if (vm->run && bytes > old_bytes)
        vm->run->steps += 8 + (bytes - old_bytes) / KV_LUA_STEP_BYTES;
    vm->heap_bytes += bytes - old_bytes;
    return moved;
}

void
vm_charge(lua_State *state, uint64_t steps)
{
    struct kv_lua *vm = vm_of(state);
    vm->run->steps += steps;
    if (vm->run->steps > vm->run->steps_max && !vm->abort_reason)
        vm->abort_reason = "it took too many steps";
    if (vm->run->steps >= vm->clock_steps)
        (void)is_late(vm);
    if (!vm->abort_reason)
        return;
    /* pcall and coroutines catch the error, so every further instruction raises it again. */
    lua_sethook(state, on_count, LUA_MASKCOUNT, 1);
    lua_pushboolean(state, false);
    lua_error(state);
}

void
vm_charge_arguments(lua_State *state)
{
    uint64_t bytes = 0;
    for (int i = lua_gettop(state); i > 0; i--)
        bytes += lua_type(state, i) == LUA_TSTRING ? lua_objlen(state, i) : 0;
    vm_charge(state, bytes / ARGUMENT_STEP_BYTES);
}

void
vm_check_time(lua_State *state)
{
    (void)is_late(vm_of(state));
    vm_charge(state, 0);
}

static void
on_count(lua_State *state, lua_Debug *debug)
{
    struct kv_lua *vm = vm_of(state);
    (void)is_late(vm);
    vm_charge(state, (uint64_t)lua_gethookcount(state));
    /* Each coroutine has a hook of its own. */
    if (vm->largest_bytes)
        set_hook(vm, state);
}

void
vm_put(lua_State *state, const void *data, size_t count)
{
    struct kv_lua *vm = vm_of(state);
    if (count > TEXT_BYTES_MAX - vm->text.count)
        vm->abort_reason = OUT_OF_MEMORY;
    vm_charge(state, 1 + count / KV_LUA_STEP_BYTES);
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

int64_t
vm_to_int64(double number)
{
    return number >= -0x1p63 && number < 0x1p63 ? (int64_t)number : INT64_MIN;
}

struct kv_lua *
kv_lua_open(void)
{
    struct kv_lua *vm = mem_zalloc(sizeof(*vm));
    vm->stack = mem_alloc(VM_STACK_BYTES);
    vm->state = lua_newstate(allocate, vm);
    lua_newtable(vm->state);
    lua_rawseti(vm->state, LUA_REGISTRYINDEX, VM_CACHE);
    vm_open_sandbox(vm->state);
    return vm;
}

void
kv_lua_close(struct kv_lua *vm)
{
    if (!vm)
        return;
    skein_assert(!vm->run && !vm->entry);
    lua_close(vm->state);
    skein_assert(vm->heap_bytes == 0);
    wire_writer_deinit(&vm->text);
    mem_free(vm->argv);
    mem_free(vm->stack);
    mem_free(vm);
}

static void
release_memory(struct kv_lua *vm)
{
    if (vm->cached_bytes > CACHE_BYTES_MAX || vm->heap_bytes > KV_LUA_HEAP_BYTES_MAX / 2) {
        /* Libraries can keep data in their upvalues, so a large heap also drops the cache. */
        lua_newtable(vm->state);
        lua_rawseti(vm->state, LUA_REGISTRYINDEX, VM_CACHE);
        vm->cached_bytes = 0;
    }
    if (vm->heap_bytes > IDLE_HEAP_BYTES)
        lua_gc(vm->state, LUA_GCCOLLECT, 0);
    if (vm->text.capacity > IDLE_TEXT_BYTES)
        wire_writer_deinit(&vm->text);
}

static bool
run_protected(struct kv_lua *vm, struct kv_lua_run *run, lua_CFunction body, void *arg)
{
    size_t begin = run->out->count;
    skein_assert(!vm->run && lua_gettop(vm->state) == 0);
    vm->run = run;
    vm->abort_reason = NULL;
    vm->begun_ns = run->now_ns ? run->now_ns() : 0;
    vm->pause_ns = vm->begun_ns + PAUSE_NS;
    vm->pause_steps = run->steps + PAUSE_STEPS;
    vm->clock_steps = vm->largest_bytes = vm->text.count = 0;
    vm->calls_resp3 = vm->loading = false;
    vm->name = (struct kv_arg){0};
    vm->json = vm_json_defaults;
    struct prng mixer; /* consecutive runs have consecutive seeds */
    prng_init(&mixer, run->seed);
    vm->random = prng_next(&mixer);
    set_hook(vm, vm->state);
    bool failed = lua_cpcall(vm->state, body, arg) != 0;
    vm->run = NULL;
    run->aborted |= vm->abort_reason != NULL;
    if (failed || vm->abort_reason)
        run->out->count = begin;
    if (vm->abort_reason == killed) {
        kv_reply_errorf(run->out, "ERR %s It has written nothing", killed);
    } else if (run->error) {
        kv_reply_error(run->out, run->error);
    } else if (vm->abort_reason) {
        kv_reply_errorf(run->out, "ERR the script was stopped and has written nothing: %s",
                        vm->abort_reason);
    } else if (failed) {
        size_t count = 0;
        const char *text = lua_tolstring(vm->state, -1, &count);
        vm_put_line(run->out, '-', text, count);
    }
    lua_settop(vm->state, 0);
    release_memory(vm);
    return !failed && !vm->abort_reason;
}

static void
on_own_stack(void *arg)
{
    struct vm_entry *entry = arg;
    context_entered(&entry->caller);
    entry->ok = run_protected(entry->vm, entry->run, entry->body, entry->arg);
    entry->is_done = true;
    context_switch(&entry->own, &entry->caller, true);
}

bool
vm_enter(struct kv_lua *vm, struct kv_lua_run *run, lua_CFunction body, void *arg)
{
    struct vm_entry entry = {.vm = vm, .run = run, .body = body, .arg = arg};
    context_init_self(&entry.caller);
    context_init(&entry.own, vm->stack, VM_STACK_BYTES, on_own_stack, &entry);
    skein_assert(!vm->entry);
    vm->entry = &entry;
    context_switch(&entry.caller, &entry.own, false);
    while (!entry.is_done) {
        if (run->pause(run))
            vm->abort_reason = killed;
        vm->pause_ns = (run->now_ns ? run->now_ns() : 0) + PAUSE_NS;
        vm->pause_steps = run->steps + PAUSE_STEPS;
        context_switch(&entry.caller, &entry.own, false);
    }
    vm->entry = NULL;
    context_deinit(&entry.own);
    context_forget_stack(vm->stack + VM_STACK_BYTES - STACK_ENTRY_BYTES, STACK_ENTRY_BYTES);
    return entry.ok;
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
    if (piece.count == 0 || is_late(vm_of(state)))
        return NULL;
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
    vm_charge(state, 0); /* a text that was cut off must be neither run nor cached */
    return rc;
}

static void
push_arg(lua_State *state, struct kv_arg arg)
{
    lua_pushlstring(state, arg.count ? (const char *)arg.data : "", arg.count);
}

void
vm_cache_find(lua_State *state, struct kv_arg text)
{
    lua_rawgeti(state, LUA_REGISTRYINDEX, VM_CACHE);
    push_arg(state, text);
    lua_rawget(state, -2);
    lua_remove(state, -2);
}

void
vm_cache_add(lua_State *state, struct kv_arg text)
{
    lua_rawgeti(state, LUA_REGISTRYINDEX, VM_CACHE);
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
    vm_put_line(vm->run->out, '-', message, strlen(message));
}

void
vm_call(lua_State *state, int arg_count, struct kv_arg text)
{
    int handler = lua_gettop(state) - arg_count;
    vm_of(state)->error_line = 0;
    lua_pushcfunction(state, on_error);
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
    vm_cache_find(state, text);
    if (lua_isfunction(state, -1))
        return 1;
    if (vm_load(state, (const char *)text.data + line.count, text.count - line.count,
                "@user_script") != 0)
        return vm_fail(state, "ERR Error compiling script (new function): %s",
                       lua_tostring(state, -1));
    vm_cache_add(state, text);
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
