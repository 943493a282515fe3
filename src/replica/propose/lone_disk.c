/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A restored cluster begins with one voter. If that node was given further peers, its clients
 * expect a write to survive the loss of a disk, so it takes none until a majority of those peers
 * has joined. Control commands go on, and so the operator can add, replace or remove the peers.
 */
#include "replica/propose/propose.h"

#include "replica/membership/cluster_id.h"
#include "replica/membership/indexes.h"
#include "replica/request/request.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"
#include "replica/timeouts.h"
#include "skein/error.h"

#define LOG_GAP_NS UINT64_C(10000000000)

struct census {
    uint32_t named_count, joined_count;
    bool is_anyone_joining; /* a peer that has not joined answers */
};

/* Counts only the peers that both the options and the member list name. Adding a node to a
 * restored cluster of one therefore stops no writes, and removing the absent peers resumes them. */
static struct census
count_peers(const struct replica *replica)
{
    const struct roster *roster = members_roster(replica);
    struct census census = {0};
    for (uint32_t i = 0; i < roster->count; i++) {
        const struct replica_peer *peer = roster_at(roster, i);
        if (!roster_find(&replica->host->configured, peer->node))
            continue;
        census.named_count++;
        if (members_find(replica, peer->node) >= 0 && !peer->to_promote)
            census.joined_count++;
        else
            census.is_anyone_joining |= members_answers(replica, peer->node);
    }
    return census;
}

static bool
is_restored(const struct host *host)
{
    enum cluster_origin origin = cluster_id_origin(host->identity.map.cluster);
    return !host->options.is_partition && (origin == CLUSTER_COPIED || origin == CLUSTER_RESTORED);
}

/* Whether the queued writes should wait for the peers. The queue moves as a whole, so they cannot
 * wait beside a control command. Each also needs time for its refusal to arrive. */
static bool
is_worth_waiting(const struct replica *replica, struct census census, uint64_t now_ns)
{
    const struct timeouts timeouts = replica_timeouts(replica);
    if (!census.is_anyone_joining &&
        now_ns - replica->leader_since_ns >= timeouts_ns(timeouts, TIMEOUT_FAILOVER))
        return false;
    list_for_each (link, &replica->queue) {
        const struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->is_control ||
            request->deadline_ns < now_ns + timeouts_ns(timeouts, TIMEOUT_ANSWER))
            return false;
    }
    return true;
}

static void
log_refusal(struct replica *replica, struct census census, uint64_t now_ns)
{
    if (now_ns < replica->host->room.next_log_ns)
        return;
    replica->host->room.next_log_ns = now_ns + LOG_GAP_NS;
    replica_log(replica, OBS_WARN,
                "a restored cluster takes no writes until most peers have joined",
                "joined=%u peers=%u fix=\"start the other nodes on empty directories, or go on "
                "without them: skein cluster remove NODE...\"",
                census.joined_count, census.named_count);
}

bool
lone_disk_holds_writes(struct replica *replica, uint64_t now_ns)
{
    /* A node that has yet to be admitted does not know who has joined. */
    if (replica->has_enough_peers || replica->phase != REPLICA_RUNNING)
        return false;
    struct census census = is_restored(replica->host) ? count_peers(replica) : (struct census){0};
    if (census.named_count == 0 || 2 * census.joined_count > census.named_count) {
        replica->has_enough_peers = true;
        return false;
    }
    /* Until a leader has confirmed it, the member list may be an old one. */
    if (raft_leader(replica->raft) == RAFT_NONE)
        return false;
    if (replica->applied_term != raft_term(replica->raft) ||
        is_worth_waiting(replica, census, now_ns))
        return true;
    list_for_each_safe (link, &replica->queue) {
        struct request *request = LIST_ENTRY(link, struct request, link);
        if (request->kind != REPLICA_WRITE || request->is_control)
            continue;
        log_refusal(replica, census, now_ns);
        request_finish(replica, request, -SKEIN_EREFUSED, NULL, 0);
    }
    return false;
}
