/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_CONN_LENT_H
#define KV_CONN_LENT_H

#include "base/sometimes.h"
#include "kv/machine/loans.h"
#include "kv/server/conn.h"

/* Replies whose long values go from the table to the socket without a copy (kv/machine/loans.h). */

/* Below this size, copying a value costs less than referring to it. */
#define KV_LENT_BYTES_MIN ((size_t)16 << 10)

/* kv_conn_wants_loans - asking for loans costs a little, so a server does that only once it has
 * sent a long reply. */
static inline bool
kv_conn_wants_loans(const struct kv_conn *conn)
{
    return (conn->server->buffers.has_sent_long_reply || buggify("reply.asks_for_loans")) &&
           conn->output.mode == KV_REPLIES_ON;
}

/* kv_conn_ask_for_loans - for @call, whose batch has only plain reads, and whose reply nothing
 * interprets before kv_conn_take_loans. */
struct kv_loans *kv_conn_ask_for_loans(struct kv_conn *conn, struct replica_call *call);

/* kv_conn_take_loans - end @loans after @call. If the reply has any, it is moved to @out_reply, for
 * conn_output_send_lent. But it is made whole in @call if it must be converted to RESP3, or if
 * @needs_look is true of some of its text. */
void kv_conn_take_loans(struct kv_conn *conn, struct kv_loans *loans, struct replica_call *call,
                        bool (*needs_look)(struct bytes replies), struct kv_outgoing *out_reply);

#endif
