/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/driver/view.h"

#include "replica/replica.h"
#include "replica/send/send.h"
#include "replica/state/replica.h"

void
replica_watch_view(struct replica *first, struct replica_view_watch *watch)
{
    skein_assert(first->group == 0);
    first->host->view_watch = watch;
    view_end_round(first, watch);
}

void
view_end_round(const struct replica *first, struct replica_view_watch *watch)
{
    uint64_t term = first->raft ? raft_term(first->raft) : 0;
    uint32_t leader = beat_leader(first);
    bool leads = replica_leads(first);
    if (watch->term == term && watch->leader == leader && watch->leads == leads &&
        watch->configured_count == first->follow.configured_count)
        return;
    watch->term = term;
    watch->leader = leader;
    watch->leads = leads;
    watch->configured_count = first->follow.configured_count;
    skein_wake_all(&watch->changed);
}
