/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A run and its limits. A run has its own stack and heap, and can end in two ways at a limit:
 *
 *   unwound     The count hook or a library function raises a Lua error (vm_charge).
 *   abandoned   Lua is left wherever it is, and its state is dropped (vm_abandon). This is for a
 *               lack of memory, for an error that Lua cannot catch, and for preempted code.
 *
 * Preemption (core/sched/preempt.h) stops work during which neither the hook nor vm_charge runs: a
 * single slow instruction or call of stock Lua, such as a look-up among strings with the same hash.
 *
 * Invariant: while preemption is allowed, nothing calls malloc or anything outside the interpreter.
 */
#include <string.h>

#include "base/mem.h"
#include "core/stack/context.h"
#include "kv/command/reply.h"
#include "kv/lua/vm_internal.h"

/* The stack space that on_own_stack still occupies after a normal run, because it never returns. */
#define STACK_ENTRY_BYTES 2048
#define HOOK_STEPS 100
#define CLOCK_STEPS 4096u
#define ARGUMENT_STEP_BYTES 4u
#define CACHE_BYTES_MAX ((size_t)4 << 20)
/* The size limit of an error message that arises outside a script's own code. Such a message may
 * quote any part of the script's text. */
#define ERROR_BYTES_MAX ((size_t)64 << 10)

#define PAUSE_NS UINT64_C(10000000)
#define PAUSE_STEPS UINT64_C(5000000)

static const char killed[] = "Script killed by user with SCRIPT KILL...";

/* A run on Lua's own stack. */
struct vm_entry {
    struct context caller, own;
    struct kv_lua *vm;
    lua_CFunction body;
    void *arg;
    enum { ENTRY_RUNNING, ENTRY_RETURNED, ENTRY_RAISED, ENTRY_ABANDONED } state;
    struct kv_arg error; /* what was raised; it lies on Lua's stack */
};

void
vm_abandon(struct kv_lua *vm, const char *reason)
{
    vm_forbid_preemption(vm);
    if (!vm->abort_reason)
        vm->abort_reason = reason;
    vm->entry->state = ENTRY_ABANDONED;
    context_switch(&vm->entry->own, &vm->entry->caller, true);
    skein_unreachable();
}

static int
on_panic(lua_State *state)
{
    vm_abandon(vm_of(state), "the interpreter failed");
}

/* Checks the run's deadline, and lets other fibers run if a pause is due. Sets abort_reason if the
 * deadline has passed, or if the script is killed during the pause. */
static void
read_clock(struct kv_lua *vm)
{
    struct kv_lua_run *run = vm->run;
    vm_forbid_preemption(vm);
    vm->clock_steps = run->steps + CLOCK_STEPS;
    uint64_t now_ns = run->now_ns ? run->now_ns() : 0;
    if (!vm->abort_reason && (run->late || now_ns > run->deadline_ns)) {
        vm->abort_reason = "it ran for too long";
        run->late = true;
    }
    /* To pause, switch back to run_entry, which calls run->pause on the fiber's own stack. */
    if (run->pause && !vm->abort_reason &&
        (now_ns >= vm->pause_ns || run->steps >= vm->pause_steps))
        context_switch(&vm->entry->own, &vm->entry->caller, false);
    if (vm->preempt && !vm->abort_reason)
        vm->preempt->has_checked = true;
    vm_allow_preemption(vm);
}

void
vm_abandon_if_late(struct kv_lua *vm)
{
    read_clock(vm);
    if (vm->abort_reason)
        vm_abandon(vm, vm->abort_reason);
}

void
vm_on_preemption(void *owner)
{
    struct kv_lua *vm = owner;
    vm_abandon_if_late(vm);
    vm->preempt->has_checked = false; /* so that the next tick preempts a stuck script again */
}

static void
on_count(lua_State *state, lua_Debug *debug)
{
    read_clock(vm_of(state));
    vm_charge(state, (uint64_t)lua_gethookcount(state));
}

void
vm_check_steps(lua_State *state)
{
    struct kv_lua *vm = vm_of(state);
    if (vm->run->steps > vm->run->steps_max && !vm->abort_reason)
        vm->abort_reason = "it took too many steps";
    if (vm->run->steps >= vm->clock_steps)
        read_clock(vm);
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
    read_clock(vm_of(state));
    vm_charge(state, 0);
}

struct kv_lua *
kv_lua_open(struct kv_lua_pool *pool)
{
    struct kv_lua *vm = mem_zalloc(sizeof(*vm));
    vm->heap.pool = pool && pool->bytes_max ? pool : NULL;
    list_init(&vm->heap.blocks);
    return vm;
}

static void
drop_state(struct kv_lua *vm)
{
    vm_heap_free(vm);
    vm->state = NULL;
    vm->cached_bytes = 0;
}

void
kv_lua_close(struct kv_lua *vm)
{
    if (!vm)
        return;
    skein_assert(!vm->run && !vm->entry);
    drop_state(vm);
    wire_writer_deinit(&vm->text);
    wire_writer_deinit(&vm->argv);
    mem_free(vm->stack);
    mem_free(vm);
}

/* Creates the Lua state. The steps that this takes are not charged to the current run. */
static void
open_state(struct kv_lua *vm)
{
    uint64_t steps = vm->run->steps;
    vm->state = lua_newstate(vm_allocate, vm);
    lua_atpanic(vm->state, on_panic);
    lua_newtable(vm->state);
    lua_rawseti(vm->state, LUA_REGISTRYINDEX, VM_CACHE);
    lua_newtable(vm->state);
    lua_rawseti(vm->state, LUA_REGISTRYINDEX, VM_DRY_RUN_CACHE);
    vm_open_sandbox(vm->state);
    vm->run->steps = steps;
}

static void
on_own_stack(void *arg)
{
    struct vm_entry *entry = arg;
    struct kv_lua *vm = entry->vm;
    context_entered(&entry->caller);
    vm_allow_preemption(vm);
    if (!vm->state)
        open_state(vm);
    lua_settop(vm->state, 0);
    lua_sethook(vm->state, on_count, LUA_MASKCOUNT, HOOK_STEPS);
    bool has_raised = lua_cpcall(vm->state, entry->body, entry->arg) != 0;
    if (has_raised)
        entry->error.data = (const uint8_t *)lua_tolstring(vm->state, -1, &entry->error.count);
    vm_forbid_preemption(vm);
    entry->state = has_raised ? ENTRY_RAISED : ENTRY_RETURNED;
    context_switch(&entry->own, &entry->caller, true);
}

static void
begin_run(struct kv_lua *vm, struct kv_lua_run *run)
{
    vm->run = run;
    vm->abort_reason = NULL;
    vm->preempt = preempt_of_shard();
    if (vm->preempt)
        vm->preempt->has_checked = true;
    vm->begun_ns = run->now_ns ? run->now_ns() : 0;
    vm->pause_ns = vm->begun_ns + PAUSE_NS;
    vm->pause_steps = run->steps + PAUSE_STEPS;
    vm->clock_steps = vm->text.count = 0;
    vm->calls_resp3 = vm->loading = false;
    vm->name = (struct kv_arg){0};
    vm->json = vm_json_defaults;
    struct prng mixer; /* scrambles the seed, because runs have consecutive seeds */
    prng_init(&mixer, run->seed);
    vm->random = prng_next(&mixer);
    vm_heap_begin(vm);
}

static void
run_entry(struct kv_lua *vm, struct vm_entry *entry)
{
    struct kv_lua_run *run = vm->run;
    context_init_self(&entry->caller);
    context_init(&entry->own, vm->stack, VM_STACK_BYTES, on_own_stack, entry);
    vm->entry = entry;
    context_switch(&entry->caller, &entry->own, false);
    while (entry->state == ENTRY_RUNNING) {
        if (run->pause(run))
            vm->abort_reason = killed;
        vm->pause_ns = (run->now_ns ? run->now_ns() : 0) + PAUSE_NS;
        vm->pause_steps = run->steps + PAUSE_STEPS;
        context_switch(&entry->caller, &entry->own, false);
    }
    vm->entry = NULL;
    context_deinit(&entry->own);
    size_t used_bytes = entry->state == ENTRY_ABANDONED ? VM_STACK_BYTES : STACK_ENTRY_BYTES;
    context_forget_stack(vm->stack + VM_STACK_BYTES - used_bytes, used_bytes);
}

static void
reply_failure(const struct kv_lua *vm, struct kv_arg error)
{
    const struct kv_lua_run *run = vm->run;
    if (vm->abort_reason == killed)
        kv_reply_errorf(run->out, "ERR %s It has written nothing", killed);
    else if (run->error)
        kv_reply_error(run->out, run->error);
    else if (vm->abort_reason)
        kv_reply_errorf(run->out, KV_LUA_STOPPED "%s", vm->abort_reason);
    else
        vm_put_line(run->out, '-', (const char *)error.data,
                    error.count < ERROR_BYTES_MAX ? error.count : ERROR_BYTES_MAX);
}

bool
vm_enter(struct kv_lua *vm, struct kv_lua_run *run, lua_CFunction body, void *arg)
{
    struct vm_entry entry = {.vm = vm, .body = body, .arg = arg};
    size_t begin = run->out->count;
    skein_assert(!vm->run && !vm->entry);
    begin_run(vm, run);
    if (!vm->stack)
        vm->stack = mem_try_alloc(VM_STACK_BYTES);
    if (vm->stack)
        run_entry(vm, &entry);
    else
        vm->abort_reason = KV_LUA_OUT_OF_MEMORY;
    skein_assert(!vm->preempt || !vm->preempt->handler);
    run->aborted |= vm->abort_reason != NULL;
    bool ok = entry.state == ENTRY_RETURNED && !vm->abort_reason;
    /* Free an abandoned interpreter before building the reply, which may need its memory. */
    if (entry.state == ENTRY_ABANDONED)
        drop_state(vm);
    if (!ok) {
        run->out->count = begin;
        reply_failure(vm, entry.error);
    }
    /* Drop an interpreter that has grown large. That is quicker than collecting its garbage, and
     * also frees the data that function libraries still reference. */
    if (vm->cached_bytes > CACHE_BYTES_MAX || vm_heap_is_large(vm))
        drop_state(vm);
    vm_heap_end(vm);
    vm->run = NULL;
    return ok;
}
