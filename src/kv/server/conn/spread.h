/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SPREAD_H
#define KV_SPREAD_H

#include "kv/server/conn.h"
#include "kv/server/submit.h"

/*
 * A command for several partitions (enum kv_spread, kv/command/command.h). conn_spread.c divides
 * and submits it, and conn_spread_reply.c makes one reply of those of its pieces.
 *
 * A piece whose partition was split meanwhile keeps the status -SKEIN_EMOVED, and is replaced by
 * further pieces.
 *
 * SCAN's cursor is a number of a root group, times 2^48, plus a hash. Without a map it visits one
 * group after another. With a map it visits all partitions in step, in the order of the hash, so
 * that no split disturbs it; its group is then the last.
 */
struct kv_spreading {
    struct kv_conn *conn;
    const struct kv_command *command;
    const struct kv_arg *argv;
    uint32_t argc;
    uint64_t session, sequence;
    struct kv_call *calls;
    size_t count, capacity;
    uint32_t *call_of; /* for each argument that is a key: 1 + the number of its call */
    bool is_partitioned;
    uint32_t cursor_group, group_count;
};

static inline bool
kv_spread_counts(const struct kv_call *call)
{
    return call->call.status != -SKEIN_EMOVED;
}

/* kv_spread_reply - append the reply. Every call that counts has succeeded. */
void kv_spread_reply(struct kv_spreading *spread);

#endif
