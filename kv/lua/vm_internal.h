/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LUA_VM_INTERNAL_H
#define KV_LUA_VM_INTERNAL_H

#include <lauxlib.h>
#include <lua.h>

#include "base/list.h"
#include "base/prng.h"
#include "core/sched/preempt.h"
#include "kv/lua/vm.h"

/*
 * Lua reports errors with longjmp, and a run may be abandoned at any instruction (limits.c). So a
 * library function owns no memory: what it needs lives in struct kv_lua or on Lua's stack. It grows
 * a buffer only with vm_reserve, and forbids preemption around a call out of the interpreter.
 */

/* Lua runs on its own stack, larger than any fiber's. Every recursion is bounded: Lua's own to 200
 * C calls and 200 levels of syntax, and the libraries' by their DEPTH_MAX. vm_test.c measures them
 * all together. */
#define VM_STACK_BYTES ((size_t)2 << 20)

/* Fixed indexes in Lua's registry. */
enum vm_slot {
    VM_GLOBALS = 1,   /* the table behind the read-only _G */
    VM_READ_ONLY,     /* maps each read-only proxy to the table behind it */
    VM_CACHE,         /* maps script text or library code to its compiled functions */
    VM_DRY_RUN_CACHE, /* maps library code to separate copies of its functions, for dry runs */
    VM_ON_ERROR,      /* the handler of vm_call, or nil before the first call */
    VM_LOADING        /* the functions of the library being loaded, or nil */
};

struct vm_json_settings {
    int precision, encode_depth, decode_depth;
    int sparse_ratio, sparse_safe;
    bool sparse_convert, encode_invalid, decode_invalid;
};

struct vm_heap {
    struct skein_list blocks;
    size_t bytes, block_count; /* the totals of Lua's live allocations */
    struct kv_lua_pool *pool;  /* NULL: the node has no memory limit */
    /* The current run may use free_bytes of memory without asking the pool, plus the granted_bytes
     * that it has reserved from the pool. */
    size_t free_bytes, granted_bytes;
};

struct kv_lua {
    lua_State *state; /* NULL: the next run opens a new one */
    uint8_t *stack;
    struct vm_heap heap;
    size_t cached_bytes;
    /* Text under construction, used as a stack: a function appends, and then restores count. */
    struct wire_writer text;
    struct wire_writer argv; /* room for the struct kv_arg of one command */

    /* The current run. */
    struct kv_lua_run *run;
    const char *abort_reason;
    struct vm_entry *entry;
    struct preempt *preempt; /* may be NULL */
    uint64_t begun_ns;
    uint64_t pause_ns, pause_steps; /* the next pause is due at this time or step count */
    uint64_t clock_steps;           /* the clock is read again at this step */
    bool calls_resp3;               /* redis.setresp(3) */
    bool loading;                   /* a library's top level is running */
    uint64_t random;                /* the state of math.random */
    struct vm_json_settings json;
    struct kv_arg name; /* for error messages: the function, or empty for a script */
    char error_source[LUA_IDSIZE + 1];
    int error_line; /* 0: unknown */
};

static inline struct kv_lua *
vm_of(lua_State *state)
{
    void *vm;
    lua_getallocf(state, &vm);
    return vm;
}

/* vm_abandon - end the run at once. @reason becomes its abort_reason, unless one is already set. */
_Noreturn void vm_abandon(struct kv_lua *vm, const char *reason);
/* vm_abandon_if_late - like vm_check_time, but abandon the run instead of raising a Lua error. Use
 * it where no Lua error may be raised. */
void vm_abandon_if_late(struct kv_lua *vm);
void vm_on_preemption(void *vm);

static inline void
vm_allow_preemption(struct kv_lua *vm)
{
    if (vm->preempt)
        preempt_allow(vm->preempt, vm_on_preemption, vm);
}

static inline void
vm_forbid_preemption(struct kv_lua *vm)
{
    if (vm->preempt)
        preempt_forbid(vm->preempt);
}

/* heap.c. vm_allocate is Lua's allocator, and vm_reserve makes room for @count more bytes in
 * @buffer. Both abandon the run if there is no memory. */
void *vm_allocate(void *vm, void *data, size_t old_bytes, size_t bytes);
void vm_reserve(struct kv_lua *vm, struct wire_writer *buffer, size_t count);
/* vm_heap_begin, vm_heap_end - call these before and after each run. */
void vm_heap_begin(struct kv_lua *vm);
void vm_heap_end(struct kv_lua *vm);
/* vm_heap_is_large - whether the heap is larger than an idle interpreter may keep. */
bool vm_heap_is_large(const struct kv_lua *vm);
/* vm_heap_free - free every block, whatever state Lua is in. */
void vm_heap_free(struct kv_lua *vm);

/* vm_check_steps - read the clock if that is due, and raise an error if the run has hit a limit. */
void vm_check_steps(lua_State *state);

/* vm_charge_known - like vm_charge, for inner loops, where vm_of would cost more than the work. */
static inline void
vm_charge_known(struct kv_lua *vm, lua_State *state, uint64_t steps)
{
    struct kv_lua_run *run = vm->run;
    run->steps += steps;
    if (run->steps > run->steps_max || run->steps >= vm->clock_steps || vm->abort_reason)
        vm_check_steps(state);
}

/* vm_charge - account for @steps of work. Raises an error once the run has hit a limit. */
static inline void
vm_charge(lua_State *state, uint64_t steps)
{
    vm_charge_known(vm_of(state), state, steps);
}

/* vm_charge_arguments - charge steps for the length of every string argument. Converting a string
 * to a number reads all of it, and one long string can be passed thousands of times. */
void vm_charge_arguments(lua_State *state);
/* vm_check_time - read the clock, and raise an error if the run has hit a limit. Call it after work
 * that is not charged as steps. */
void vm_check_time(lua_State *state);
/* vm_put - append to vm->text, and charge for it. vm_push_text pops everything from @begin on into
 * a Lua string. */
void vm_put(lua_State *state, const void *data, size_t count);
void vm_put_byte(lua_State *state, uint8_t byte);
void vm_push_text(lua_State *state, size_t begin);

/* numbers.c. vm_to_int64 - truncate; INT64_MIN if @number is out of range, as x86 converts it. */
int64_t vm_to_int64(double number);
/* These replace luaL_checkinteger and luaL_optinteger, whose results depend on the processor. */
int64_t vm_check_integer(lua_State *state, int index);
int64_t vm_opt_integer(lua_State *state, int index, int64_t otherwise);
/* vm_portable_number - give a NaN the sign that it has on x86. Call it before that sign can show.
 */
double vm_portable_number(double number);
/* These change the arguments of one of Lua's own functions, so that its result is x86's. */
void vm_make_integers_portable(lua_State *state, int first, int last);
void vm_make_nan_portable(lua_State *state, int index);
void vm_make_format_portable(lua_State *state);

/* vm_enter - run @body in protected mode for @run, with @arg as a light userdata at index 1.
 * Returns false, with an error reply appended, if it raised an error or hit a limit. */
bool vm_enter(struct kv_lua *vm, struct kv_lua_run *run, lua_CFunction body, void *arg);
/* vm_fail - raise an error that becomes the reply as it is. The format is lua_pushfstring's. */
int vm_fail(lua_State *state, const char *format, ...);
/* vm_load - compile source text. Bytecode is refused. Returns as luaL_loadbuffer. */
int vm_load(lua_State *state, const char *text, size_t count, const char *name);
/* vm_cache_find - push what @cache has for @text, or nil. vm_cache_add stores the top value. */
void vm_cache_find(lua_State *state, enum vm_slot cache, struct kv_arg text);
void vm_cache_add(lua_State *state, enum vm_slot cache, struct kv_arg text);
void vm_push_array(lua_State *state, const struct kv_arg *items, uint32_t count);
/* vm_call - call the function below @arg_count arguments, and append its result or its error as the
 * reply. A script is named in errors by the digest of @text. */
void vm_call(lua_State *state, int arg_count, struct kv_arg text);
/* vm_first_line - the "#!" line of @text without its end; empty if there is none. */
struct kv_arg vm_first_line(struct kv_arg text);
/* vm_next_word - take the next word, up to one of @separators, off @line. */
struct kv_arg vm_next_word(struct kv_arg *line, const char *separators);
bool vm_is(struct kv_arg arg, const char *text);
/* vm_flag - the kv_lua_flag of that name, or 0. */
uint32_t vm_flag(struct kv_arg name);
/* vm_obey_flags - apply the flags that a function or script declares, such as no-writes, to the
 * current run. Raises an error if it may not run with those flags. */
void vm_obey_flags(lua_State *state, uint32_t flags);

/* sandbox.c: create the globals. */
void vm_open_sandbox(lua_State *state);

/* reply.c. vm_push_reply converts one RESP reply to Lua, and vm_put_result the top value to RESP.
 */
void vm_push_reply(lua_State *state, struct wire_reader *in);
void vm_put_result(lua_State *state);
/* vm_put_error - append the error @text as the result. */
void vm_put_error(lua_State *state, const char *text);
/* vm_push_field - push the table {[@name] = @text}. */
void vm_push_field(lua_State *state, const char *name, const void *text, size_t count);
/* vm_put_line - a status or error reply; line breaks become spaces. */
void vm_put_line(struct wire_writer *out, char type, const char *text, size_t count);

/* The libraries. vm_add_patterns adds to the table at the top, and the others push a new table. */
void vm_add_patterns(lua_State *state);
void vm_open_redis(lua_State *state);
void vm_open_json(lua_State *state);
void vm_open_msgpack(lua_State *state);
void vm_open_bit(lua_State *state);
void vm_open_struct(lua_State *state);
int vm_json_decode(lua_State *state);
int vm_register_function(lua_State *state);
extern const struct vm_json_settings vm_json_defaults;

#endif
