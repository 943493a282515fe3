/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SCRIPTING_H
#define KV_SCRIPTING_H

#include "kv/compat/scripts.h"
#include "kv/lua/vm.h"
#include "kv/machine/exec.h"
#include "kv/command/route.h"

/*
 * Scripts and functions in the machine (docs/design/0044-lua-and-pubsub.md).
 *
 *   leader:      EVAL ... --Lua, on a fork of the keyspace--> KV_INTERNAL_EFFECTS head reply writes
 *   every node:  executes the writes, and answers with the reply
 *
 * So Lua never runs while the log is applied. A script that only reads may also run in a query.
 */

enum kv_script_mode {
    KV_SCRIPT_REPLAY, /* applying the log, where no Lua runs */
    KV_SCRIPT_QUERY,
    KV_SCRIPT_RESOLVE,    /* on the fork */
    KV_SCRIPT_COORDINATOR /* at a transaction's coordinator (kv/server/txn/execute.c) */
};

/* What the scripts of a batch may take before the leader announces long work and starts again. */
#define KV_SCRIPT_QUICK_STEPS UINT64_C(10000000)
#define KV_SCRIPT_QUICK_NS UINT64_C(100000000)
/* A long query ends before the default timeout of its command, so that the client learns why. */
#define KV_SCRIPT_QUERY_NS UINT64_C(3000000000)
/* Long scripts leave a part of the time that their client still waits, for the reply. */
#define KV_SCRIPT_REPLY_DIVISOR 5u
#define KV_SCRIPT_STEPS_PER_US 100u
/* The head of KV_INTERNAL_EFFECTS: u32 checksum of the original batch | u32 microseconds of work */
#define KV_EFFECTS_HEAD_BYTES 8u

struct replica_command;

/* A machine's state for scripts. None of it is replicated. */
struct kv_scripting {
    struct kv_lua *vm; /* NULL until the first script */
    /* The slots that the machine owns; find_slots, if it is set, knows better. */
    struct kv_slots slots;
    struct kv_slots (*find_slots)(void *owner);
    /* In KV_SCRIPT_COORDINATOR, the commands that a script calls go here instead of kv_exec_run. */
    void (*run)(void *owner, struct kv_exec *exec, const struct kv_command *command,
                const struct kv_arg *argv, uint32_t argc);
    void *owner;
    uint64_t (*now_ns)(void);
    const struct keyspace_listener *listener; /* the real keyspace's, not the fork's */
    uint64_t run_count;
    uint64_t process_bytes_max; /* for kv/command/budget.h; 0: no limit */
    struct kv_lua_pool *pool;   /* borrowed; may be NULL */
    bool is_dry_run;            /* kv/machine/dry_run.h */

    /* The current batch. */
    enum kv_script_mode mode;
    uint64_t steps, steps_max;
    uint64_t deadline_ns; /* by the limit of time, which pauses move; 0 until the first script */
    uint64_t reply_ns;    /* by the command's timeout */
    const struct replica_command *command; /* for its pause; NULL if only libraries are loaded */
    bool is_long;                          /* it has the full limits, and the peers wait */
    size_t traced_bytes;                   /* script_report.h */
    bool ran_out;                          /* of steps or time */
    bool has_read_time; /* a script has called TIME; only the coordinator resets it */
    bool is_elsewhere;  /* it must be run as a transaction (KV_REPLY_ELSEWHERE) */

    /* The current script, while resolving. */
    size_t room_bytes;         /* for its writes and its reply together */
    struct wire_writer writes; /* a batch */
    uint64_t write_steps;
    bool is_full; /* its writes or its result found no room */
    bool undo;    /* it failed, and what it wrote is to be taken back */

    struct wire_writer reply; /* of the command that a script called last */
    struct kv_arg *argv;      /* for executing `writes` */
    size_t argv_capacity;

    struct {
        struct wire_writer description;
        uint64_t since_ns, until_ns;
    } running; /* script_report.h */
};

/* A running script's view of the machine. */
struct kv_script_host {
    struct kv_lua_run run;
    struct kv_exec *exec;
    struct kv_scripting *scripting;
    struct wire_writer result;
    struct wire_writer trace; /* script_report.h */
    int earlier_failure;      /* of the keyspace */
};

void kv_scripting_deinit(struct kv_scripting *scripting);
/* kv_scripting_begin - before a batch that may run scripts. */
void kv_scripting_begin(struct kv_scripting *scripting, enum kv_script_mode mode,
                        const struct replica_command *command, bool is_long);
/* kv_scripting_cost - the steps of that batch so far, or its time in steps if that is more. */
uint64_t kv_scripting_cost(const struct kv_scripting *scripting);

/* kv_script_host_open - false, with the error replied, if no Lua may run here. kv_script_host_close
 * makes host->result the command's reply. */
bool kv_script_host_open(struct kv_script_host *host, struct kv_exec *exec);
void kv_script_host_close(struct kv_script_host *host);
/* kv_script_host_keys - take the keys and arguments of EVAL or FCALL. False: the
 * error is in host->result. */
bool kv_script_host_keys(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc,
                         const char *not_a_number);
/* kv_script_host_write - execute a write, and record it for the other nodes. */
void kv_script_host_write(struct kv_script_host *host, const struct kv_arg *argv, uint32_t argc);

/* kv_function_import - add a library to a keyspace that is not replicated yet. On failure, append
 * an error reply to @out_error and return false. */
bool kv_function_import(struct keyspace *keys, struct kv_scripting *scripting, struct kv_arg code,
                        struct wire_writer *out_error);

#endif
