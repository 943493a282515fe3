/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SCRIPT_H
#define KV_SCRIPT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "kv/command/batch.h"

/*
 * FROZEN: the interpreter of release 0.1.0, kept to replay its logs and to serve until every
 * node is upgraded. Its results, faults included, must never change. Scripts now run in kv/lua.
 *
 * It is a part of Lua 5.1, the part that the scripts of locks, counters and rate limiters are
 * written in (docs/design/store.md).
 *
 *   text --script_compile.c--> nodes --script_run.c--> a value
 *                                         |
 *                                         +-- script_lib.c: the functions; redis.call asks the host
 *
 * A script is part of the log, so every member has to come to the same end: no clock, no address,
 * no order that hangs on one, and limits that are counted, not measured. When one is passed the
 * script ends with an error; what it had written stays, as in Redis.
 *
 * **Memory** comes from one heap that is thrown away at the end; nothing is collected before.
 * **Recursion** is bounded by SCRIPT_DEPTH_MAX, in the text when it is compiled.
 */

#define SCRIPT_TEXT_BYTES_MAX ((size_t)64 << 10)
#define SCRIPT_HEAP_BYTES_MAX ((size_t)64 << 20)
#define SCRIPT_STEPS_MAX 1000000u
#define SCRIPT_STEP_BYTES 256u /* copied or compared at the price of a step */
#define SCRIPT_DEPTH_MAX 48u
#define SCRIPT_LOCALS_MAX 200u

enum script_type {
    SCRIPT_NIL,
    SCRIPT_BOOLEAN,
    SCRIPT_NUMBER,
    SCRIPT_STRING,
    SCRIPT_TABLE,
    SCRIPT_FUNCTION
};

struct script_value {
    enum script_type type;
    union {
        bool boolean;
        double number;
        struct kv_arg string;
        struct script_table *table;
        uint32_t function; /* enum script_function */
    };
};

struct script_pair {
    struct script_value key, value;
};

/* The values 1 to count, and everything else in the order in which it came. */
struct script_table {
    struct script_value *items;
    uint32_t count, capacity;
    struct script_pair *pairs;
    uint32_t pair_count, pair_capacity;
};

struct script_heap {
    void *blocks;      /* newest first, each with the next one in its first bytes */
    uint8_t *free;     /* in the newest */
    size_t free_bytes; /* ... */
    size_t used_bytes; /* of all that was asked for */
};

struct script;

/* script_host_fn - execute a command of the store for the script; @argv: strings. The reply, as
 * RESP2, is @out_reply's until the next one. false: the command may not be used, see
 * script_fail. */
typedef bool script_host_fn(struct script *script, const struct kv_arg *argv, uint32_t argc,
                            struct kv_arg *out_reply);

struct script {
    struct script_heap heap;
    uint64_t steps;
    bool failed;
    bool lacks_memory; /* it failed because the process has none, which other members may have */
    uint32_t line;     /* of what is executed */
    char error[256];
    /* An error of a command, or of redis.error_reply, that ended the script: as it is. */
    struct kv_arg raised;
    struct script_value locals[SCRIPT_LOCALS_MAX];
    script_host_fn *host;
    void *owner; /* of host */
};

/*
 * script_run - compile @text and carry it out with KEYS and ARGV. @script: zeroed but for host and
 * owner; script_deinit frees what it took. **Returns** false when it failed: the reason is in
 * @script->raised, or else in @script->error. *@out_value is nil when nothing was returned.
 * **Runs on** any fiber with a large stack; does not suspend.
 */
bool script_run(struct script *script, struct kv_arg text, const struct kv_arg *keys,
                uint32_t key_count, const struct kv_arg *args, uint32_t arg_count,
                struct script_value *out_value);
void script_deinit(struct script *script);

#endif
