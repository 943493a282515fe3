/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_BLOCK_SESSION_H
#define KV_CONN_BLOCK_SESSION_H

#include "kv/server/blocking/block.h"
#include "kv/server/turn/submit.h"
#include "replica/session/sessions.h"

/* Writes in the sessions of session_pool.h, and how to learn their outcomes. Blocking commands make
 * their attempts in these (conn_block.c), and the other pops are submitted in them (pop.h). */

/* kv_block_session_next - draw the sequence of the next write in @session. */
static inline uint64_t
kv_block_session_next(struct kv_block_session *session, bool stores_reply)
{
    session->sequence = (session->sequence | SESSIONS_UNSTORED) + 1;
    return session->sequence |= stores_reply ? 0 : SESSIONS_UNSTORED;
}

/* kv_block_may_learn_outcome - whether it is worth asking again about an attempt that began at
 * @begun_ns, and whose outcome in the partition of @slot is unknown at its deadline. It waits for a
 * leader without a limit, until another fiber sets *@has_input_ended. Suspends. */
bool kv_block_may_learn_outcome(struct kv_server *server, uint16_t slot, uint64_t begun_ns,
                                const bool *has_input_ended);

/* kv_conn_awaits_pop - whether @conn is in a blocking command, and its client is still there. */
bool kv_conn_awaits_pop(const struct kv_conn *conn);

/*
 * kv_block_session_decide - decide whether the write with @sequence in @session, whose partition
 * had
 * @slot, is applied. The harmless batch @leave, or one without commands if that is empty, takes the
 * number unless the write has. Suspends, even if cancelled.
 * **Returns** 0: it was applied; -SKEIN_ECANCELED: it never will be; -SKEIN_EREPEATED: the record
 * of its outcome is gone; -SKEIN_EUNKNOWN.
 */
int kv_block_session_decide(struct kv_server *server, uint16_t slot, uint64_t session,
                            uint64_t sequence, struct bytes leave,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * kv_block_session_settle - as kv_block_session_decide, for @attempt, which was submitted for
 * @slots. If it was applied, repeating it only fetches its reply. Suspends, even if cancelled.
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
