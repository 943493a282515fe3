/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_BLOCK_SESSION_H
#define KV_CONN_BLOCK_SESSION_H

#include "kv/server/blocking/block.h"
#include "kv/server/turn/submit.h"

/* The sessions in which blocking commands make their attempts (conn_block.c). */

/* kv_block_session_borrow - take a spare session of @session->partition, if there is one. */
bool kv_block_session_borrow(struct kv_blocked *blocked, struct kv_block_session *session,
                             uint64_t now_ns);
void kv_block_session_return(struct kv_blocked *blocked, const struct kv_block_session *session);

/* kv_block_may_learn_outcome - whether it is worth asking again about an attempt that began at
 * @begun_ns, and whose outcome in the partition of @slot is unknown at its deadline. It waits for a
 * leader without a limit, until another fiber sets *@has_input_ended. Suspends. */
bool kv_block_may_learn_outcome(struct kv_server *server, uint16_t slot, uint64_t begun_ns,
                                const bool *has_input_ended);

/* kv_conn_awaits_pop - whether @conn is in a blocking command, and its client is still there. */
bool kv_conn_awaits_pop(const struct kv_conn *conn);

/*
 * kv_block_session_settle - decide the outcome of @attempt, which was submitted for @slots. The
 * harmless batch @leave takes the attempt's number in the session. If the number is taken already,
 * the attempt was applied, and repeating it only fetches its reply. Suspends, even if cancelled.
 * **Returns** 0: @attempt has its reply; -SKEIN_ECANCELED: it will never be applied;
 * -SKEIN_EREPEATED: its reply is lost; -SKEIN_EUNKNOWN.
 */
int kv_block_session_settle(struct kv_server *server, struct kv_slots slots,
                            struct replica_call *attempt, struct bytes leave,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* kv_block_session_recover - @attempt has ended with -SKEIN_EREPEATED, so repeat it through each
 * replica of the partition of @slot, until one still holds its reply. @first is the partition that
 * had the slot when the attempt began. Suspends, even if cancelled.
 * **Returns** 0: @attempt has its reply; -SKEIN_EREPEATED: the reply is lost; -SKEIN_EUNKNOWN: a
 * replica was too slow to tell. */
int kv_block_session_recover(struct kv_server *server, uint16_t slot, const struct kv_part *first,
                             struct replica_call *attempt) SKEIN_MUST_CHECK;

#endif
