/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_LUA_VM_H
#define KV_LUA_VM_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/wire.h"
#include "resp/arg.h"

/*
 * Lua 5.1 in a sandbox, with the libraries that Redis gives to scripts
 * (docs/design/store.md). It knows nothing of keys or replication: redis.call asks
 * the caller, and the result is a RESP reply.
 *
 * A function here suspends only in the run's `pause`.
 */

#define KV_LUA_TEXT_BYTES_MAX ((size_t)1 << 20)
#define KV_LUA_HEAP_BYTES_MAX ((size_t)256 << 20)
/* A step is one instruction of Lua, or about as much work in a library function. */
#define KV_LUA_STEPS_MAX UINT64_C(400000000)
#define KV_LUA_STEP_BYTES 32u
/* Steps undercount a few instructions, such as a comparison of two huge strings. */
#define KV_LUA_TIME_NS_MAX UINT64_C(5000000000)

/* The error of a script at a limit is KV_LUA_STOPPED followed by the reason. */
#define KV_LUA_STOPPED "ERR the script was stopped and has written nothing: "
#define KV_LUA_OUT_OF_MEMORY "it used too much memory"

enum kv_lua_flag {
    KV_LUA_NO_WRITES = 1,
    KV_LUA_ALLOW_OOM = 2,
    KV_LUA_ALLOW_STALE = 4,
    KV_LUA_NO_CLUSTER = 8,
    KV_LUA_CROSS_SLOT = 16
};
#define KV_LUA_FLAG_COUNT 5
extern const char *const kv_lua_flag_names[KV_LUA_FLAG_COUNT]; /* by bit number */

struct kv_lua;

/* The memory that the running scripts of a node share, on all its shards. */
struct kv_lua_pool {
    _Atomic uint64_t bytes_max; /* 0: only KV_LUA_HEAP_BYTES_MAX limits each script */
    _Atomic uint64_t used_bytes;
};

/* One run of a script or function. */
struct kv_lua_run {
    /* Executes one command. The reply, in RESP3 if @resp3, stays valid until the next call. */
    struct kv_arg (*call)(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc,
                          bool resp3);
    /* For redis.acl_check_cmd: 1 if call would execute the command, 0 if not, -1 if unknown. */
    int (*permits)(struct kv_lua_run *run, const struct kv_arg *argv, uint32_t argc);
    /* NULL, or called every few milliseconds on the caller's stack. It may suspend, and may move
     * the deadline. True stops the script. */
    bool (*pause)(struct kv_lua_run *run);
    uint64_t (*now_ns)(void); /* NULL: only steps are limited */
    uint64_t deadline_ns;
    const struct kv_arg *keys, *args;
    uint32_t key_count, arg_count;
    uint64_t seed;  /* of math.random */
    bool read_only; /* EVAL_RO and FCALL_RO; the no-writes flag sets it */
    bool resp3;     /* the protocol of the result */
    bool is_silent; /* redis.log writes nothing */
    struct wire_writer *out;
    size_t out_bytes_max; /* a longer result is replaced by an error */
    uint64_t steps_max;
    uint64_t steps; /* used so far; call may add to it */
    bool aborted;   /* the run hit a limit, so the caller must undo its writes; call may set it */
    const char *error; /* the reply if call sets `aborted`; NULL: the script wrote too much */
    bool is_full;      /* the limit was that of its writes or its result */
    /* The error while memory is short, else NULL. A script with flags fails with it at once, unless
     * they include no-writes or allow-oom, which reset it. */
    const char *shortage;
    bool late; /* the limit was the deadline; call may set it, and then need not reply */
};

/* kv_lua_open - never NULL. @pool is borrowed, and may be NULL. kv_lua_close accepts NULL. */
struct kv_lua *kv_lua_open(struct kv_lua_pool *pool);
void kv_lua_close(struct kv_lua *vm);

/* kv_lua_eval - run @text, and append one reply to run->out. */
void kv_lua_eval(struct kv_lua *vm, struct kv_lua_run *run, struct kv_arg text);
/* kv_lua_compile - check @text. If it is invalid, append an error reply and return false. */
bool kv_lua_compile(struct kv_lua *vm, struct kv_lua_run *run, struct kv_arg text);

/* A function that a library registers. The views are valid during the visit. */
struct kv_lua_function {
    struct kv_arg name;
    struct kv_arg description; /* data is NULL if there is none */
    uint32_t flags;
};
typedef void kv_lua_visit_fn(void *owner, const struct kv_lua_function *function);

/* kv_lua_library_name - read the name from the first line of @code. On failure, append an error
 * reply to @out and return false. */
bool kv_lua_library_name(struct kv_arg code, struct kv_arg *out_name, struct wire_writer *out);
/* kv_lua_library - load the library @code and visit its functions. On failure, append an error
 * reply and return false. */
bool kv_lua_library(struct kv_lua *vm, struct kv_lua_run *run, struct kv_arg code,
                    kv_lua_visit_fn *visit, void *owner);
/* kv_lua_fcall - call the function @name of the library @code, and append one reply. */
void kv_lua_fcall(struct kv_lua *vm, struct kv_lua_run *run, struct kv_arg code,
                  struct kv_arg name);

#endif
