/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_INDEXES_H
#define REPLICA_INDEXES_H

#include <stddef.h>

#include "base/assert.h"

/*
 * Checked access to the arrays of nodes. They have room for the largest cluster, and the elements
 * past the count are zero or stale, so not even a sanitizer would notice a wrong index.
 *
 * The macros keep a const qualifier, and may evaluate their first argument twice.
 */

static inline size_t
index_below(size_t index, size_t count)
{
    skein_assert(index < count);
    return index;
}

/* peer_at - a pointer into the peers of a host, of a Raft status, or of any other struct with the
 * fields peers and peer_count. */
#define peer_at(owner, index) (&(owner)->peers[index_below(index, (owner)->peer_count)])

/* view_at - a pointer to what a Raft group knows of its host's peer at @index. */
#define view_at(replica, index) (&(replica)->views[index_below(index, (replica)->host->peer_count)])

/* session_at - a pointer to one of the sessions that a leader remembers of @peer. */
#define session_at(peer, index) (&(peer)->sessions[index_below(index, REPLICA_SESSIONS)])

/* roster_at - a pointer to a member of a roster. */
#define roster_at(roster, index) (&(roster)->peers[index_below(index, (roster)->count)])

/* id_at - the Raft id of a member of a configuration, or of the first members of a cluster. */
#define id_at(config, index) ((config)->ids[index_below(index, (config)->count)])

#endif
