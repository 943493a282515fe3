/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_PREVIOUS_CALL_H
#define PEER_PREVIOUS_CALL_H

#include "peer/call.h"
#include "peer/message.h"

/* Calls to and from the nodes of release 0.10.0 (previous/call.c). These functions run on the shard
 * of the node's link, and do not suspend. */

void previous_calls_open(struct peer_node *self);
void previous_calls_close(struct peer_node *self);

/* previous_call_send - as call_send (peer/call/internal.h). */
int previous_call_send(struct peer_node *self, uint32_t node, enum peer_service service,
                       uint64_t id, struct bytes body, uint64_t wait_ns);

#define PREVIOUS_CALL_SUBJECT_MIN (UINT32_MAX - 1)
/* previous_call_take - look at a message of the partitions that may belong to a call.
 * **Returns** whether it was a request, which the partitions then ignore. */
bool previous_call_take(struct peer_node *self, const struct peer_head *head, struct bytes body);

/* previous_side_take - handle an ENVELOPE_SIDE from the link. */
void previous_side_take(struct peer_node *self, uint32_t from, struct bytes message);

#endif
