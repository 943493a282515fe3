/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SEND_OUTBOX_H
#define REPLICA_SEND_OUTBOX_H

#include "replica/state/replica.h"

/* Messages to the link. */

/* outbox_flush - what the cores have to say leaves, each node's together; appends that wait for
 * more (deferred_append.h) with the first call at or after outbox_due_ns, which is SKEIN_NEVER when
 * none do.
 */
void outbox_flush(struct host *host);
uint64_t outbox_due_ns(const struct host *host);
/* outbox_send_writer - what @out holds, to @node; empties @out. 0 or the link's answer.
 * outbox_send_ahead - the same, past whatever is longer (peer/link.h). */
int outbox_send_writer(struct host *host, uint32_t node, struct wire_writer *out);
int outbox_send_ahead(struct host *host, uint32_t node, struct wire_writer *out);
/* outbox_send_raft - to the node of its addressee; it leaves with outbox_flush. */
void outbox_send_raft(struct replica *replica, const struct raft_message *message);

#endif
