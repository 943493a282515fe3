/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SCRIPTING_H
#define KV_SCRIPTING_H

#include "kv/compat/scripts.h"
#include "kv/lua/vm.h"
#include "kv/machine/exec.h"
#include "kv/command/route.h"

/*
 * Scripts and functions in the machine (docs/design/store.md).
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

/* The limits for the first run of a batch's scripts. If the scripts exceed them, the leader warns
 * its peers that it will be busy, and runs the batch again with the full limits. */
#define KV_SCRIPT_QUICK_STEPS UINT64_C(10000000)
#define KV_SCRIPT_QUICK_NS UINT64_C(100000000)
/* A long query ends before the default timeout of its command, so that the client learns why. */
#define KV_SCRIPT_QUERY_NS UINT64_C(3000000000)
/* Long scripts may not use all the time until their command's timeout. The remaining time divided
 * by this number is kept for delivering the reply. */
#define KV_SCRIPT_REPLY_DIVISOR 5u
#define KV_SCRIPT_STEPS_PER_US 100u
/* The head of KV_INTERNAL_EFFECTS: u32 checksum of the original batch | u32 microseconds of work */
#define KV_EFFECTS_HEAD_BYTES 8u

struct replica_command;

/* A machine's state for scripts. None of it is replicated. */
struct kv_scripting {
    struct kv_lua *vm; /* NULL until the first script */
    /* The slots that the machine owns. If find_slots is set, it updates `slots` before each script
     * runs. */
    struct kv_slots slots;
    struct kv_slots (*find_slots)(void *owner);
    /* In KV_SCRIPT_COORDINATOR, the commands that a script calls go here instead of kv_exec_run. */
    void (*run)(void *owner, struct kv_exec *exec, const struct kv_command *command,
                const struct kv_arg *argv, uint32_t argc);
    void *owner;
    uint64_t (*now_ns)(void);
    /* The listener of the real keyspace, even while scripts run on the fork. */
    const struct keyspace_listener *listener;
    uint64_t run_count;
    uint64_t process_bytes_max; /* for kv/command/budget.h; 0: no limit */
    struct kv_lua_pool *pool;   /* borrowed; may be NULL */
    bool is_dry_run;            /* kv/machine/dry_run.h */

    /* The current batch. */
    enum kv_script_mode mode;
    uint64_t steps, steps_max;
    /* When the scripts reach their time limit, or 0 before the first script. Time spent in pauses
     * and in called commands postpones this deadline. */
    uint64_t deadline_ns;
    uint64_t reply_ns; /* when scripts must end to reply before the command's timeout */
    /* The batch's command, whose `pause` callback long scripts call. It is NULL if only libraries
     * are being loaded. */
    const struct replica_command *command;
    /* The batch runs with the full limits, and the peers have been told to wait for it. */
    bool is_long;
    size_t traced_bytes; /* script_report.h */
    bool ran_out;        /* the scripts have used up their steps or their time */
    bool has_read_time;  /* a script has called TIME; only the coordinator resets it */
    bool is_elsewhere;   /* the batch must run as a transaction (KV_REPLY_ELSEWHERE) */

    /* The current script, while resolving. */
    size_t room_bytes;         /* the space for the script's writes and reply together */
    struct wire_writer writes; /* the script's writes, encoded as a batch */
    uint64_t write_steps;
    bool is_full; /* the script's writes or its result did not fit */
    bool undo;    /* the script failed, and its writes must be rolled back */

    struct wire_writer reply; /* the reply to the last command that the script called */
    struct kv_arg *argv;      /* for executing `writes` */
    size_t argv_capacity;

    struct {
        struct wire_writer description;
        uint64_t since_ns, until_ns;
    } running; /* script_report.h */

    /* At a coordinator, which records no `writes`: the size of those of the batch's scripts. */
    size_t coordinated_bytes;
};

/* A running script's view of the machine. */
struct kv_script_host {
    struct kv_lua_run run;
    struct kv_exec *exec;
    struct kv_scripting *scripting;
    struct wire_writer result;
    struct wire_writer trace; /* script_report.h */
    int earlier_failure;      /* the keyspace's failure from before this script */
};

void kv_scripting_deinit(struct kv_scripting *scripting);
/* kv_scripting_begin - reset the per-batch state. Call it before a batch that may run scripts. */
void kv_scripting_begin(struct kv_scripting *scripting, enum kv_script_mode mode,
                        const struct replica_command *command, bool is_long);
/* kv_scripting_cost - the work of the current batch's scripts so far: their Lua steps, or their run
 * time converted to steps if that is more. */
uint64_t kv_scripting_cost(const struct kv_scripting *scripting);

/* kv_script_host_open - prepare @host to run a script. If no Lua may run here, it replies with an
 * error and returns false. kv_script_host_close makes host->result the command's reply. */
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
