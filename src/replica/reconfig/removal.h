/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REMOVAL_H
#define REPLICA_REMOVAL_H

#include <stdbool.h>
#include <stdint.h>

struct replica;

/* members_note_removed - notice that this node was taken out of roster and configuration. */
void members_note_removed(struct replica *replica);
/* members_note_other_disk - a core named @commit to another disk of this node. When this one lacks
 * it, and no leader speaks to it either, the other one has its place: members_tick ends this one. A
 * new disk hears what is for the one before it, too: nothing that it lacks once it is admitted. */
void members_note_other_disk(struct replica *replica, uint64_t commit);

#endif
