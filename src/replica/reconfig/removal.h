/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REMOVAL_H
#define REPLICA_REMOVAL_H

#include <stdbool.h>
#include <stdint.h>

struct replica;

/* members_note_removed - notice that this node was taken out of roster and configuration. */
void members_note_removed(struct replica *replica);
/* members_note_other_disk - a Raft message with @commit was addressed to another Raft id of this
 * node. If such messages keep coming and are ahead of this replica, another data directory has
 * replaced it, and members_tick stops the node. Late messages to a predecessor are never ahead. */
void members_note_other_disk(struct replica *replica, uint64_t commit);

#endif
