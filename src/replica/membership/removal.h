/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_REMOVAL_H
#define REPLICA_REMOVAL_H

#include <stdbool.h>
#include <stdint.h>

struct replica;

/* What shows that this replica was removed or replaced (member_change_peers.c). */
struct replica_removal {
    bool was_member;       /* this disk was in a configuration */
    bool removed;          /* and is not, nor its node in the roster */
    uint64_t stop_ns;      /* the first group's: it was removed, and stops then; 0: it was not */
    uint64_t addressed_ns; /* when a core last spoke to this disk, since then */
    /* since when, and until when, leaders spoke to a disk that took its place; 0: to this one */
    uint64_t replaced_ns, replaced_until_ns;
};

/* members_note_removed - notice that this node was taken out of roster and configuration. */
void members_note_removed(struct replica *replica);
/* members_note_other_disk - a core named @commit to another disk of this node. When this one lacks
 * it, and no leader speaks to it either, the other one has its place: members_tick ends this one. A
 * new disk hears what is for the one before it, too: nothing that it lacks once it is admitted. */
void members_note_other_disk(struct replica *replica, uint64_t commit);

#endif
