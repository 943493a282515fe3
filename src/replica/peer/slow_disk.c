/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/slow_disk.h"

#include "obs/log.h"
#include "replica/membership/indexes.h"
#include "replica/peer/status_msg.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* A status message can also be due early. */
#define TURN_NS UINT64_C(900000000)
#define FRESH_NS UINT64_C(3000000000)
/* When all disks recover together, one node is the last to notice. */
#define CONFIRM_TURNS 3u
/* A node declines for this long after it was last slow. Leading may itself be what slows it down,
 * so the time doubles with each episode, until a quiet hour has passed. */
#define DECLINE_NS UINT64_C(30000000000)
#define DOUBLINGS_MAX 6u
#define FORGET_NS UINT64_C(3600000000000)

struct sync_speed
replica_sync_speed(const struct replica *replica)
{
    return replica->host->wal ? wal_sync_speed(replica->host->wal) : (struct sync_speed){0};
}

bool
replica_peer_declines(const struct replica *replica, uint32_t node)
{
    const struct peer *peer = host_peer(replica->host, node);
    return peer && peer->declines;
}

static bool
is_much_faster(const struct peer *peer, uint32_t own_us, uint64_t now_ns)
{
    return !peer->gone && now_ns < peer->status_msg_ns + FRESH_NS &&
           sync_is_much_faster(peer->sync_us, own_us);
}

static bool
is_outpaced(const struct host *host, struct sync_speed own, uint64_t now_ns)
{
    for (uint32_t i = 0; own.is_slow && i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        int at = members_find(host->groups[0], peer->node);
        if (at >= 0 && host->groups[0]->config.roles[at] == RAFT_VOTER &&
            is_much_faster(peer, own.median_us, now_ns))
            return true;
    }
    return false;
}

/* To the fast voter of the highest priority. Each Raft group begins its search at another peer. */
static void
hand_over(struct replica *replica, uint32_t own_us, uint64_t now_ns)
{
    const struct host *host = replica->host;
    const struct peer *best = NULL;
    uint32_t group = host->options.is_partition ? host->options.partition : replica->group;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, (group + i) % host->peer_count);
        if (is_much_faster(peer, own_us, now_ns) && (!best || peer->rank < best->rank) &&
            status_msg_heir(replica, peer->node) != RAFT_NONE)
            best = peer;
    }
    if (!best)
        return;
    int rc = raft_transfer(replica->raft, status_msg_heir(replica, best->node));
    replica_signal(replica);
    obs_log(OBS_WARN, "replica", "hands over to a node with a faster disk",
            "node=%u group=%u to=%u sync_us=%u its_sync_us=%u result=%s", host->options.node, group,
            best->node, own_us, best->sync_us, rc < 0 ? skein_error_name(rc) : "begun");
}

void
slow_disk_turn(struct host *host, uint64_t now_ns)
{
    struct host_slow_disk *slow = &host->slow_disk;
    if (now_ns < slow->next_turn_ns)
        return;
    slow->next_turn_ns = now_ns + TURN_NS;
    struct sync_speed own = replica_sync_speed(host->groups[0]);
    /* Long work on the shard delays the news of a sync, and would move with the leadership. */
    bool is_busy = host->busy.worked_ns && now_ns < host->busy.worked_ns + FRESH_NS;
    if (is_busy || host->stopping || !is_outpaced(host, own, now_ns)) {
        slow->turn_count = 0;
        return;
    }
    /* Writes pause during a transfer, so one that fails is not repeated at once either. */
    if (++slow->turn_count % CONFIRM_TURNS != 0)
        return;
    if (slow->declines_until_ns == 0 || now_ns > slow->declines_until_ns + FORGET_NS)
        slow->doubling_count = 0;
    else if (now_ns >= slow->declines_until_ns && slow->doubling_count < DOUBLINGS_MAX)
        slow->doubling_count++;
    slow->declines_until_ns = now_ns + (DECLINE_NS << slow->doubling_count);
    for (uint32_t i = 0; i < host->group_count; i++)
        if (status_msg_may_yield(host->groups[i]))
            hand_over(host->groups[i], own.median_us, now_ns);
}
