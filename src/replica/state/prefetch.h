/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_PREFETCH_H
#define REPLICA_PREFETCH_H

#include "base/mem.h"
#include "replica/state/replica.h"

/*
 * From one beat to the next a thousand groups fall out of the caches, and a walk over them would
 * wait three times for each: for the group, its core, and what the core points to. So a second walk
 * goes PREFETCH_LEAD groups ahead, and with each step fetches one of these for each of three.
 */

#define PREFETCH_LEAD 3u

struct prefetch {
    const struct replica *last, *before;
};

/* prefetch_step - the walk ahead has reached @replica; NULL: a group that does not exist. */
static inline void
prefetch_step(struct prefetch *prefetch, const struct replica *replica)
{
    if (replica) {
        mem_prefetch(replica, offsetof(struct replica, views[2]));
        __builtin_prefetch(&replica->change.status);
    }
    if (prefetch->last && prefetch->last->raft)
        raft_prefetch(prefetch->last->raft);
    if (prefetch->before && prefetch->before->raft)
        raft_prefetch_rest(prefetch->before->raft);
    *prefetch = (struct prefetch){.last = replica, .before = prefetch->last};
}

#endif
