/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EXEC_COMMANDS_H
#define KV_EXEC_COMMANDS_H

struct kv_arg;
struct kv_exec;

/* The functions that execute commands, in kv/machine/exec_*.c. Related commands share one. */
#define KV_EXEC_COMMAND(name) \
    void kv_exec_cmd_##name(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)

#define ROW(name, function, ...) KV_EXEC_COMMAND(function);
#include "kv/command/data_rows.h"
#undef ROW

/* The internal commands. */
KV_EXEC_COMMAND(edition);
KV_EXEC_COMMAND(effects);
KV_EXEC_COMMAND(evict);
KV_EXEC_COMMAND(guard);
KV_EXEC_COMMAND(install);
KV_EXEC_COMMAND(meta);
KV_EXEC_COMMAND(origin);
KV_EXEC_COMMAND(prune);
KV_EXEC_COMMAND(fetch);
KV_EXEC_COMMAND(shared);
KV_EXEC_COMMAND(since);
KV_EXEC_COMMAND(try);
KV_EXEC_COMMAND(weigh);
KV_EXEC_COMMAND(victims);
KV_EXEC_COMMAND(waiter);

#endif
