/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_PREVIOUS_H
#define PEER_PREVIOUS_H

#include "peer/message.h"
#include "peer/shortage.h"

/*
 * Where the layers above meet the calls and reports of release 0.10.0. The next release deletes
 * this folder, and each line that calls a function whose name begins with "previous_".
 *
 * These functions run on the shard of the node's link, and do not suspend.
 */

#define PREVIOUS_CALL_SUBJECT_MIN (UINT32_MAX - 1)
/* previous_call_take - look at a message of the partitions that may belong to a call.
 * **Returns** whether it was a request, which the partitions then ignore. */
bool previous_call_take(struct peer_node *self, const struct peer_head *head, struct bytes body);
/* previous_side_take - handle an ENVELOPE_SIDE from the link. */
void previous_side_take(struct peer_node *self, uint32_t from, struct bytes message);
/* previous_news_use_member - note that the member @node has answered a poll, and so can relay. */
void previous_news_use_member(struct peer_node *self, uint32_t node);

/* A member of that release has shortages in its status messages. These three do nothing for other
 * members, and for the @link of a partition. */

/* previous_status_shortage - what a status message for @node says about this node's shortage. */
struct shortage_report previous_status_shortage(struct replica_link *link, uint32_t node);
/* previous_status_version - a number that changes when those messages must be sent again. */
uint32_t previous_status_version(struct replica_link *link);
void previous_status_take(struct replica_link *link, uint32_t from, struct shortage_report told);

/* A poll of the root, and a reply of PEER_ROOM, have the section REPORT_SPACE in two older fields
 * too: the writable bytes before the partitions' measurements, and the rest after them. */
void previous_space_put_first(struct reports *reports, struct wire_writer *out);
void previous_space_put_rest(struct reports *reports, struct wire_writer *out);
void previous_space_take_first(struct reports *reports, struct wire_reader *in);
/* previous_space_take_rest - skip the second field, without having suspended since the first. If
 * @in ends with it, keep both as the report of @from. **Returns** whether it has done that. */
bool previous_space_take_rest(struct reports *reports, uint32_t from, struct wire_reader *in);

#endif
