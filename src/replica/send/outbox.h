/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SEND_OUTBOX_H
#define REPLICA_SEND_OUTBOX_H

#include "replica/state/replica.h"

/* outbox_send_raft - queue @message for its addressee's node until the next outbox_flush. */
void outbox_send_raft(struct replica *replica, const struct raft_message *message);
/* outbox_flush - send the queued messages, except for deferred appends (deferred_append.h). */
void outbox_flush(struct host *host);
/* outbox_due_ns - when the next deferred appends must be sent, or SKEIN_NEVER. */
uint64_t outbox_due_ns(const struct host *host);
/* outbox_send_writer - send the content of @out to @node at once, and empty @out.
 * outbox_send_ahead - the same, but the message may overtake longer ones.
 * **Returns** 0, or the link's error. */
int outbox_send_writer(struct host *host, uint32_t node, struct wire_writer *out);
int outbox_send_ahead(struct host *host, uint32_t node, struct wire_writer *out);

#endif
