/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_BLOCK_H
#define KV_CONN_BLOCK_H

#include "base/bytes.h"
#include "kv/group/layout.h"
#include "kv/server/blocking/blocking.h"
#include "kv/server/blocking/session_pool.h"

struct kv_conn;

/* The clients that wait in a blocking command. */
struct kv_blocked {
    uint32_t count;
    uint32_t node, entered_count; /* the two halves of a waiter's id */
    struct kv_session_pools pools;
    struct kv_moves *moves;                    /* moves.h; NULL while no client waits in one */
    uint64_t move_count;                       /* so far */
    struct kv_blocking *groups[KV_GROUPS_MAX]; /* the queues at the root's Raft groups */
};

/* A blocking command that has waited on another shard, and goes on waiting on shard 0. */
struct kv_block_rest {
    uint64_t waiter_id, deadline_ns;
    struct bytes batch; /* empty: there is none */
};

/* Blocking commands (conn_block.c). kv_conn_may_block - can this command make its client wait? */
bool kv_conn_may_block(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc);
/* kv_conn_block - execute the command just parsed, and put one reply into the buffer. Suspends.
 * Negative: the connection is broken. */
int kv_conn_block(struct kv_conn *conn, struct kv_slots slots,
                  const struct kv_command *command) SKEIN_MUST_CHECK;
bool kv_conn_is_blocked(const struct kv_conn *conn);
/* kv_conn_unblock - end the wait as a timeout or with an error. false: the client is not blocked.
 */
bool kv_conn_unblock(struct kv_conn *conn, bool with_error);
/* kv_conn_refuse_blocked - end a blocking command with NOPERM, unless it is being answered. */
void kv_conn_refuse_blocked(struct kv_conn *conn);
/* kv_conn_follow_layout - a blocked client whose partition has changed since @old attempts its
 * command again, because the replica that it waits at may see no further write. */
void kv_conn_follow_layout(struct kv_conn *conn, const struct kv_layout *old);

#endif
