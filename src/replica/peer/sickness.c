/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/sickness.h"

#include "base/units.h"
#include "obs/log.h"
#include "peer/liveness/internal.h"
#include "peer/liveness/peer_table.h"
#include "replica/membership/indexes.h"
#include "replica/peer/status_msg.h"
#include "replica/replica.h"
#include "replica/state/reach.h"
#include "replica/state/replica.h"
#include "skein/error.h"
#include "skein/shard.h"

/* The minimum time between health checks (turns). The checks run with each periodic status message,
 * about once a second. This is a little less, because that message can be due early. */
#define TURN_NS UINT64_C(900000000)
#define AFTER_WORK_NS UINT64_C(3000000000)
/* A slow disk must be seen for this many turns, because when all disks recover together, one node
 * is the last to notice. */
#define CONFIRM_TURNS 3u
/* A node declines to lead for this long after it was last sick. Leading may itself be the cause, so
 * the time doubles with each episode, and is reset after an hour without one. */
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
    /* Consult this node's peer table too. A peer that has just returned from an outage has not yet
     * heard that others find it unreliable, so its own status does not decline yet. */
    return (peer && peer->declines) || !peer_table_may_lead(replica_peer_table(replica), node);
}

struct peer_table *
replica_peer_table(const struct replica *replica)
{
    return replica->host->driver->peer_table;
}

bool
sickness_declines(const struct host *host)
{
    uint64_t now_ns = skein_now_ns();
    return now_ns < host->sickness.declines_until_ns ||
           now_ns < peer_table_declines_until_ns(host->driver->peer_table);
}

static bool
is_much_faster(const struct host *host, const struct peer *peer, uint32_t own_us, uint64_t now_ns)
{
    return !peer->is_removed && reach_has_fresh_status(host, peer, now_ns) &&
           sync_is_much_faster(peer->sync_us, own_us);
}

static bool
is_outpaced(const struct host *host, struct sync_speed own, uint64_t now_ns)
{
    for (uint32_t i = 0; own.is_slow && i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        int at = members_find(host->groups[0], peer->node);
        if (at >= 0 && host->groups[0]->config.roles[at] == RAFT_VOTER &&
            is_much_faster(host, peer, own.median_us, now_ns))
            return true;
    }
    return false;
}

/* Returns true at every third consecutive health check that finds the disk slow. This also spaces
 * out retries of a failed leadership transfer, which matters because writes pause during a
 * transfer. */
static bool
confirms_slow_disk(struct host *host, uint64_t now_ns)
{
    /* Do not blame the disk shortly after long work on this shard. Such work makes syncs look slow
     * by delaying their completions, and a new leader would have to do the same work. */
    bool is_busy = host->busy.worked_ns && now_ns < host->busy.worked_ns + AFTER_WORK_NS;
    if (is_busy || !is_outpaced(host, replica_sync_speed(host->groups[0]), now_ns)) {
        host->sickness.turn_count = 0;
        return false;
    }
    return ++host->sickness.turn_count % CONFIRM_TURNS == 0;
}

/* Returns whether a majority finds this node unreliable. A single complaint is not enough, because
 * a node with a bad cable complains about all its peers. */
static bool
is_found_unreliable(const struct host *host, uint64_t now_ns)
{
    const struct raft_config *config = &host->groups[0]->config;
    uint32_t count = 0;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (peer->is_removed || !peer_table_remarks(host_table(host), peer->node).complains ||
            !reach_has_fresh_status(host, peer, now_ns))
            continue;
        int at = members_find(host->groups[0], peer->node);
        count += at >= 0 && (config->roles[at] & RAFT_VOTER);
    }
    return count >= 2 && 2 * count > raft_config_count(config, RAFT_VOTER);
}

static void
decline(struct host_sickness *sickness, uint64_t now_ns)
{
    if (sickness->declines_until_ns == 0 || now_ns > sickness->declines_until_ns + FORGET_NS)
        sickness->doubling_count = 0;
    else if (now_ns >= sickness->declines_until_ns && sickness->doubling_count < DOUBLINGS_MAX)
        sickness->doubling_count++;
    sickness->declines_until_ns = now_ns + (DECLINE_NS << sickness->doubling_count);
}

void
sickness_on_complaint(struct host *host, uint64_t now_ns)
{
    if (!host->driver->peer_table || !is_found_unreliable(host, now_ns))
        return;
    decline(&host->sickness, now_ns);
    if (now_ns >= peer_table_declines_until_ns(host->driver->peer_table))
        obs_log(OBS_WARN, "link", "peers find this node unreliable, so it declines to lead",
                "node=%u seconds=%u why=\"it keeps hanging, is short of CPU, or loses packets\"",
                host->options.node,
                (unsigned)((host->sickness.declines_until_ns - now_ns) / SECOND_NS));
    peer_table_decline(host->driver->peer_table, host->sickness.declines_until_ns);
}

/* Transfers leadership to the healthy voter with the highest priority. Each Raft group starts its
 * search at a different peer, to spread the groups. */
static void
hand_over(struct replica *replica, bool needs_faster_disk, uint64_t now_ns)
{
    const struct host *host = replica->host;
    const struct peer *best = NULL;
    uint32_t own_us = replica_sync_speed(replica).median_us;
    uint32_t group = host->options.is_partition ? host->options.partition : replica->group;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, (group + i) % host->peer_count);
        if (peer->is_removed || (needs_faster_disk && !is_much_faster(host, peer, own_us, now_ns)))
            continue;
        if ((!best || peer->rank < best->rank) && status_msg_heir(replica, peer->node) != RAFT_NONE)
            best = peer;
    }
    if (!best)
        return;
    int rc = raft_transfer(replica->raft, status_msg_heir(replica, best->node));
    const char *result = rc < 0 ? skein_error_name(rc) : "begun";
    replica_signal(replica);
    replica->host->sickness.handed_over_ns = now_ns;
    if (needs_faster_disk)
        obs_log(OBS_WARN, "replica", "transferring leadership to a node with a faster disk",
                "node=%u group=%u to=%u sync_us=%u its_sync_us=%u result=%s", host->options.node,
                group, best->node, own_us, best->sync_us, result);
    else
        obs_log(OBS_INFO, "replica", "transferring leadership to a more reliable node",
                "node=%u group=%u to=%u result=%s", host->options.node, group, best->node, result);
}

/*
 * Returns whether to give up leadership because peers find this node unreliable. A partition relies
 * on the verdict stored for the whole node, because a dormant partition hears few complaints
 * itself. The root Raft group also requires current complaints, so that it does not undo an
 * operator's transfer to a node that has recovered.
 */
static bool
yields_as_unreliable(const struct host *host, uint64_t now_ns)
{
    return now_ns < peer_table_declines_until_ns(host->driver->peer_table) &&
           now_ns >= host->sickness.handed_over_ns + CONFIRM_TURNS * TURN_NS &&
           (host->options.is_partition || is_found_unreliable(host, now_ns));
}

void
sickness_turn(struct host *host, uint64_t now_ns)
{
    if (now_ns < host->sickness.next_turn_ns || host->stopping)
        return;
    host->sickness.next_turn_ns = now_ns + TURN_NS;
    bool has_slow_disk = confirms_slow_disk(host, now_ns);
    if (has_slow_disk)
        decline(&host->sickness, now_ns);
    else if (!yields_as_unreliable(host, now_ns))
        return;
    for (uint32_t i = 0; i < host->group_count; i++)
        if (status_msg_may_yield(host->groups[i]))
            hand_over(host->groups[i], has_slow_disk, now_ns);
}
