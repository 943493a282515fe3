/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_POP_H
#define KV_SERVER_POP_H

#include "kv/command/command.h"
#include "kv/server/blocking/block_session.h"

/*
 * A pop is a batch that may remove something and reply with it. It has such a command
 * (kv_command.takes), or a script that may write, or it is a MULTI that both reads and removes.
 * Its client cannot recover from an unknown outcome, because the element may be gone. So a pop is
 * submitted in a borrowed session, as the attempts of blocking commands are, and waits for its
 * outcome for as long as its client is connected. Without a failure that takes no further commit.
 *
 * A session's replies are replicated state, so every replica must compute the same. The reply of a
 * batch for which that is not certain is held only in memory, like a long one.
 *
 * The caller sets kv_conn.is_popping while it submits a pop, which also tells a transaction's
 * coordinator (kv/server/txn/request.c).
 */

/* kv_pop_may_vary - whether @command is a read whose reply may differ between replicas. One such as
 * SRANDMEMBER, SCAN or MEMORY USAGE depends on more than the log. */
static inline bool
kv_pop_may_vary(const struct kv_command *command)
{
    if (command->kind != KV_READ || command->internal)
        return false;
    return !(command->flags & KV_FLAG_FAST) || !kv_command_has_keys(command) ||
           command->replies == KV_REPLIES_TIME_LEFT;
}

/* What a command contributes to a pop. */
enum kv_pop_role {
    KV_POP_READS = 1,
    KV_POP_REMOVES = 2,
    KV_POP_TAKES = KV_POP_READS | KV_POP_REMOVES
};

/* kv_pop_role_of - commands that run as one are a pop if their roles add up to KV_POP_TAKES. */
static inline uint8_t
kv_pop_role_of(const struct kv_command *command)
{
    if (command->takes || (command->counts_keys && command->kind == KV_WRITE))
        return KV_POP_TAKES;
    if (command->internal)
        return 0;
    if (command->kind == KV_READ)
        return KV_POP_READS;
    return command->uses[0] & KV_KEY_DELETE ? KV_POP_REMOVES : 0;
}

/* kv_pop_is_in - whether the atomic @batch, which this node has built, is a pop. */
bool kv_pop_is_in(struct bytes batch);

/* kv_pop_surely_takes - whether @batch has a command with kv_command.takes. */
bool kv_pop_surely_takes(struct bytes batch);

/* kv_pop_may_learn_outcome - kv_block_may_learn_outcome, for as long as the client of @conn waits.
 */
bool kv_pop_may_learn_outcome(struct kv_conn *conn, uint16_t slot, uint64_t begun_ns);

/* kv_pop_is_awaited - whether @conn submits a pop, and its client is still there. */
bool kv_pop_is_awaited(const struct kv_conn *conn);

/* kv_pop_submit_all - as kv_submit_all, for calls of @conn of which some write is a pop. A write
 * whose outcome is in doubt outlasts @deadline_ns. */
void kv_pop_submit_all(struct kv_conn *conn, struct kv_call *calls, uint32_t count,
                       uint64_t deadline_ns);

#endif
