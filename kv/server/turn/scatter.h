/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SCATTER_H
#define KV_SCATTER_H

#include "kv/server/conn.h"
#include "kv/server/turn/submit.h"

/*
 * A command for several partitions (enum kv_scatter, kv/command/command.h). conn_scatter.c divides
 * it, and conn_scatter_reply.c merges the replies of its pieces.
 *
 * The pieces normally belong to a transaction (kv/server/txn.h). Only the pieces of SCAN, and of
 * other reads that do not need or cannot have a transaction, are submitted independently. Such a
 * piece whose partition was split meanwhile keeps the status -SKEIN_EMOVED, and is replaced by
 * further pieces.
 *
 * SCAN visits all partitions in step, in the order of the hash, so that no split disturbs it. Its
 * cursor is a hash, plus 2^48 times the number of the root's last Raft group. Releases up to 0.4.0
 * gave the lower numbers another meaning, so such a cursor begins the scan again.
 */
struct kv_scatter_gather {
    struct kv_conn *conn;
    const struct kv_command *command;
    const struct kv_arg *argv;
    uint32_t argc;
    struct kv_context context;
    /* A transaction's layout, or NULL for the server's current layout. */
    const struct kv_layout *layout;
    const struct kv_limits *limits; /* a transaction's limits, or NULL for the server's */
    struct kv_call *calls;
    size_t count, capacity;
    uint32_t *call_of;  /* for each argument that is a key: 1 + the number of its call */
    uint64_t scan_base; /* added to SCAN's next hash */
    uint64_t *drawn;    /* counts the random choices of a script, whose runs must repeat them */
};

/* The key browser shows what it can, so its SCAN goes on without the partitions that do not answer.
 * It lists them here, and does not ask them again. Any other client's SCAN fails instead. */
struct kv_scan_gaps {
    uint32_t *partitions; /* owned by the browser */
    size_t count, capacity;
};

static inline const struct kv_limits *
kv_scatter_limits(const struct kv_scatter_gather *scatter)
{
    return scatter->limits ? scatter->limits : &scatter->conn->server->options.limits;
}

static inline bool
kv_scatter_counts(const struct kv_call *call)
{
    return call->call.status != -SKEIN_EMOVED;
}

/* kv_scatter_is_refused - whether the command is an MSET that the machine refuses as a whole. */
bool kv_scatter_is_refused(const struct kv_limits *limits, const struct kv_command *command,
                           const struct kv_arg *argv, uint32_t argc);
/* kv_scatter_divide - make the calls, each a batch of one command. **Returns** 0 or
 * -SKEIN_ENOMEM. */
int kv_scatter_divide(struct kv_scatter_gather *scatter) SKEIN_MUST_CHECK;
/* kv_scatter_reply - append the reply. Every call that was not replaced must have succeeded. */
void kv_scatter_reply(struct kv_scatter_gather *scatter, struct wire_writer *out);
void kv_scatter_deinit(struct kv_scatter_gather *scatter);

/* kv_conn_scatter - execute a command whose keys are in several partitions, or which addresses all
 * partitions, and append one reply. Suspends. */
void kv_conn_scatter(struct kv_conn *conn, const struct kv_command *command,
                     const struct kv_arg *argv, uint32_t argc);

#endif
