/* SPDX-License-Identifier: Apache-2.0 */
/* The state machine's part in blocking commands. It never waits and stores nothing about waiting
 * clients: it only reports them, in log order, to each node's server
 * (kv/server/blocking/blocking.h). */
#include "kv/machine/exec.h"

#include "kv/command/command.h"

KV_EXEC_COMMAND(waiter)
{
    struct keyspace_observer *observer = exec->keys->observer;
    uint64_t id = argv[1].count == 8 ? wire_load(argv[1].data, 8) : 0;
    if (argc == 2)
        exec->waiter = id;
    else if (observer)
        observer->unblocked(observer, id);
}

bool
kv_exec_block(struct kv_exec *exec, enum kv_type type, const struct kv_arg *keys,
              uint32_t key_count, struct kv_arg group, bool claims, uint64_t timeout_ms)
{
    struct keyspace_observer *observer = exec->keys->observer;
    const struct keyspace_waiter waiter = {.id = exec->waiter,
                                           .timeout_ms = timeout_ms,
                                           .db = exec->keys->db,
                                           .type = type,
                                           .keys = keys,
                                           .key_count = key_count,
                                           .group = group,
                                           .claims = claims};
    if (!exec->waiter)
        return false;
    exec->waiter = 0;
    /* A read consumes nothing, so its clients need no order. */
    if (observer && exec->command->kind == KV_WRITE)
        observer->blocked(observer, &waiter);
    if (exec->out) {
        wire_put_u8(exec->out, KV_BLOCKED);
        wire_put_u64(exec->out, timeout_ms);
    }
    return true;
}

bool
kv_exec_timeout_arg(struct kv_exec *exec, struct kv_arg arg, uint64_t *out_ms)
{
    double seconds;
    const char *error = NULL;
    if (!kv_exec_parse_double(arg, &seconds))
        error = "ERR timeout is not a float or out of range";
    else if (seconds * 1000 >= 0x1p63 - (double)exec->keys->time_ms)
        error = "ERR timeout is out of range";
    else if (seconds * 1000 <= -1)
        error = "ERR timeout is negative";
    if (error) {
        kv_exec_error(exec, error);
        return false;
    }
    /* Rounded up, so that a short timeout does not turn into none. */
    *out_ms = seconds > 0 ? (uint64_t)(seconds * 1000) : 0;
    *out_ms += (double)*out_ms < seconds * 1000;
    return true;
}
