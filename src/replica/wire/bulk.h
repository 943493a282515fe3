/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_WIRE_BULK_H
#define REPLICA_WIRE_BULK_H

#include "base/bytes.h"

/* Which messages between replicas are bulk data, and so are paced (peer/conn/bulk.h). */

struct raft_message;

/* bulk_is_append - whether @message has a large entry that is committed, so that no client waits
 * for it. Such an append is sent in a message of its own, with link_send_bulk. */
bool bulk_is_append(const struct raft_message *message);
/* bulk_is_message - like bulk_is_append, for an encoded message between replicas. */
bool bulk_is_message(struct bytes message);

#endif
