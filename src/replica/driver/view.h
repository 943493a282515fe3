/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_VIEW_H
#define REPLICA_VIEW_H

#include "skein/fiber.h"

/* Waiting for a change of the leader or the members of a host's first Raft group. */

struct replica;

struct replica_view_watch {
    struct skein_waitq changed; /* may also be woken when nothing has changed */
    /* As of the last wake-up. */
    uint64_t term;
    uint32_t leader, configured_count;
    bool leads;
};

/* replica_watch_view - wake @watch from now on. It must outlive the replica. */
void replica_watch_view(struct replica *first, struct replica_view_watch *watch);

/* view_end_round - the driver calls this if there is a watch. */
void view_end_round(const struct replica *first, struct replica_view_watch *watch);

#endif
