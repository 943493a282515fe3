/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Whom a round of reads asks. The core sends a read's heartbeat to every peer; a bare quorum is
 * enough, and each peer that is not woken is CPU saved on two nodes. So between two ticks only the
 * peers that answered the last beat soonest are asked. The next tick's beat goes to everybody, so
 * a peer that fell silent delays reads by one tick, and is not asked again until it answers.
 *
 * Heartbeats may be lost, so leaving some out cannot make a read stale (thesis section 6.4).
 */
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/request/reads.h"
#include "replica/state/replica.h"

void
read_round_on_tick(struct replica *replica)
{
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        struct peer_view *peer = view_at(replica, i);
        peer->beat_rank = peer->beat_answered ? peer->beat_rank_next : REPLICA_NO_RANK;
        peer->beat_answered = false;
    }
    replica->reads.beat_answer_count = 0;
    replica->reads.beat_for_all = true;
}

void
read_round_on_answer(struct replica *replica, uint32_t node)
{
    struct peer_view *peer = replica_view(replica, node);
    if (!peer || peer->beat_answered)
        return;
    skein_assert(replica->reads.beat_answer_count < replica->host->peer_count);
    peer->beat_answered = true;
    peer->beat_rank_next = replica->reads.beat_answer_count++;
}

void
read_round_on_lost(struct replica *replica, uint32_t slot)
{
    replica->views[slot].beat_rank = REPLICA_NO_RANK;
}

bool
read_round_spares(struct replica *replica, const struct raft_message *message)
{
    if (message->type != RAFT_HEARTBEAT || message->context == 0 || replica->reads.beat_for_all)
        return false;
    uint64_t ranks[REPLICA_NODES_MAX];
    for (uint32_t i = 0; i < replica->host->peer_count; i++)
        ranks[i] = view_at(replica, i)->beat_rank;
    return replica_has_quorum_before(replica, replica_raft_node(message->to), ranks);
}
