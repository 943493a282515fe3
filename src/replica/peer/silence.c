/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/peer.h"

#include "base/amount.h"
#include "base/audit_act.h"
#include "base/mutation.h"
#include "base/sometimes.h"
#include "base/units.h"
#include "peer/liveness/internal.h"
#include "peer/liveness/peer_table.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/request/internal.h"
#include "replica/request/forward.h"
#include "replica/request/request.h"
#include "replica/state/reach.h"
#include "skein/shard.h"

/* The recorded longest gap between a leader's messages decays by 1/32 with each message. */
#define GAP_DECAY_DIVISOR 32u

static uint64_t
heartbeat_patience_ns(const struct host *host)
{
    return host->options.tick_ns * 5 / 4;
}

static struct peer *
leader_of(struct replica *replica)
{
    return host_peer(replica->host, replica_raft_node(raft_leader(replica->raft)));
}

static void
depose(struct replica *replica, const struct peer *leader)
{
    struct raft *raft = replica->raft;
    /* Do not start an election if this replica could not serve as the leader, or if the leader has
     * announced that it is busy. */
    if (replica->load || quarantine_is_unfit(replica) || skein_now_ns() < leader->busy_until_ns)
        return;
    if (mutation_on(MUTATION_SILENCE_IS_PROOF)) {
        (void)!raft_step(raft, &(struct raft_message){.type = RAFT_TIMEOUT_NOW,
                                                      .from = raft_leader(raft),
                                                      .to = replica->host->raft_id,
                                                      .term = raft_term(raft)});
    } else if (replica->host->options.lease_drift_ppm == 0) {
        sometimes("silence.leader_suspected");
        audit_act(AUDIT_ACT_DEPOSES, replica, leader, 0);
        raft_report_down(raft, raft_leader(raft));
    }
    replica_signal(replica);
}

static uint64_t
patience_ns(const struct host *host, const struct peer_silence *silence)
{
    return amount_min(amount_max(silence->gap_ns * 3 / 2, host->options.tick_ns / 5),
                      heartbeat_patience_ns(host));
}

void
silence_on_leader(struct replica *replica, struct peer *peer)
{
    const struct host *host = replica->host;
    struct peer_silence *silence = &peer->silence;
    uint64_t gap_ns = amount_min(peer->path.heard_ns - silence->led_ns, host->options.tick_ns);
    if (gap_ns > 0)
        silence->gap_ns = amount_max(gap_ns, silence->gap_ns - silence->gap_ns / GAP_DECAY_DIVISOR);
    silence->led_ns = peer->path.heard_ns;
    silence->overdue_ns =
        raft_asleep(replica->raft) ? 0 : peer->path.heard_ns + patience_ns(host, silence);
}

/*
 * Returns whether a leader's message is overdue, so that the peer should be pinged. A node that is
 * still heard for other partitions needs no ping. After two ticks, silence_tick_group takes over.
 */
static bool
misses_leader(const struct host *host, struct peer *peer, uint64_t now_ns)
{
    struct peer_silence *silence = &peer->silence;
    if (silence->overdue_ns == 0 || now_ns < silence->overdue_ns)
        return false;
    uint64_t due_ns =
        peer_table_heard_ns(host->driver->peer_table, peer->node) + patience_ns(host, silence);
    bool waits_on = now_ns < due_ns && now_ns < silence->led_ns + 2 * host->options.tick_ns;
    silence->overdue_ns = waits_on ? due_ns : 0;
    return now_ns >= due_ns;
}

/* When another member campaigns, this replica checks at once whether the leader is silent. A leader
 * that can send but not receive wins its followers back with each heartbeat, so they can elect
 * another leader only if they all abandon it at the same time. */
void
silence_on_pre_vote(struct replica *replica)
{
    struct peer_table *table = replica->host->driver->peer_table;
    const struct peer *leader = leader_of(replica);
    if (!leader)
        return;
    peer_table_ping(table, leader->node);
    if (peer_table_is_silent(table, leader->node))
        depose(replica, leader);
}

/* Whether a leader that is still heard should be abandoned once more. Its followers may reach their
 * verdicts a heartbeat apart, and then miss each other at the first attempt. The attempts end after
 * an election timeout, because this follower may be the only one that the leader cannot hear. */
static bool
is_newly_silent(const struct host *host, const struct peer *leader, uint64_t now_ns)
{
    if (!leader->silence.is_noticed)
        return false;
    uint64_t since_ns = peer_table_silent_since_ns(host->driver->peer_table, leader->node);
    return since_ns != SKEIN_NEVER &&
           now_ns < since_ns + host->options.election_ticks * host->options.tick_ns;
}

void
silence_tick_group(struct replica *replica, uint64_t now_ns)
{
    const struct host *host = replica->host;
    struct peer_table *table = host->driver->peer_table;
    if (!table)
        return;
    if (!list_is_empty(&replica->forwarded)) {
        const struct request *oldest = LIST_ENTRY(replica->forwarded.next, struct request, link);
        (void)peer_table_await(table, oldest->attempt.target, oldest->timing.sent_ns);
    }
    const struct peer *leader = leader_of(replica);
    uint64_t asked_ns = follower_reads_asked_ns(replica);
    if (leader && asked_ns != 0)
        (void)peer_table_await(table, leader->node, asked_ns);
    if (!leader || raft_asleep(replica->raft))
        return;
    if (now_ns < replica->leader_heard_ns + heartbeat_patience_ns(host)) {
        if (is_newly_silent(host, leader, now_ns))
            depose(replica, leader);
        return;
    }
    if (now_ns >= peer_table_heard_ns(table, leader->node) + host->options.tick_ns / 2)
        peer_table_ping(table, leader->node);
    if (peer_table_is_silent(table, leader->node))
        depose(replica, leader);
}

/* Deposes a silent peer in every Raft group that it leads. This includes sleeping Raft groups, so
 * that their next request finds a leader. */
static void
on_silent(struct host *host, const struct peer *peer)
{
    for (uint32_t i = 0; i < host->group_count; i++) {
        struct replica *replica = host->groups[i];
        if (replica->raft && leader_of(replica) == peer)
            depose(replica, peer);
        if (replica->awake)
            replica_signal(replica);
    }
}

/* Returns whether a member's status message is overdue. All members send them regularly, so a sick
 * member can be detected before it leads. */
static bool
misses_status(struct host *host, struct peer *peer, uint64_t now_ns)
{
    uint64_t last_ns = amount_max(peer->path.heard_ns, peer->silence.missed_ns);
    if (host->options.driver ||
        now_ns < last_ns + reach_status_gap_ns(host, peer) + 2 * host->options.tick_ns)
        return false;
    peer->silence.missed_ns = now_ns;
    return host->link->ops->connected(host->link, peer->node);
}

/* Returns whether this host should probe @peer over the Raft link when a ping is overdue. Pings use
 * their own connection, which may fail while the link works, as with QUIC when TCP is blocked. The
 * hosts of partitions are too many to probe individually, so the mesh probes for them. */
static bool
checks_pings(const struct host *host, const struct peer *peer)
{
    return !host->options.driver && peer->has_status_msg && host->link_started &&
           host->link->ops->connected(host->link, peer->node);
}

/* A peer becomes silent only after a ping, so calm lasts until the next ping is requested. */
static bool
is_calm(const struct host *host)
{
    return host->silence.is_calm &&
           host->silence.ping_count == peer_table_ping_count(host->driver->peer_table);
}

bool
silence_has_work(const struct host *host, uint64_t now_ns)
{
    return now_ns >= host->silence.due_ns || !is_calm(host);
}

void
silence_turn(struct host *host, uint64_t now_ns)
{
    struct peer_table *table = host->driver->peer_table;
    host->silence.ping_count = peer_table_ping_count(table);
    host->silence.is_calm = true;
    for (uint32_t i = 0; table && i < host->peer_count; i++) {
        struct peer *peer = peer_at(host, i);
        if (peer->is_removed)
            continue;
        if (misses_leader(host, peer, now_ns) || misses_status(host, peer, now_ns))
            peer_table_ping(table, peer->node);
        bool was_noticed = peer->silence.is_noticed;
        peer->silence.is_noticed = peer_table_is_silent(table, peer->node);
        if (peer->silence.is_noticed && !was_noticed)
            on_silent(host, peer);
        if (checks_pings(host, peer)) {
            const struct peer_path path = forward_path(host, peer);
            peer_path_check(&path, now_ns);
        }
        if (peer->silence.is_noticed || peer_table_is_pinging(table, peer->node))
            host->silence.is_calm = false;
    }
}

/* Returns when the pings in progress call for a probe or may have made a peer silent. */
static __attribute__((noinline)) uint64_t
next_verdict_ns(struct host *host)
{
    const struct peer_table *table = host->driver->peer_table;
    uint64_t due_ns = SKEIN_NEVER;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct peer *peer = peer_at(host, i);
        if (peer->is_removed)
            continue;
        uint64_t verdict_ns = peer_table_verdict_ns(table, peer->node);
        due_ns = amount_min(due_ns, verdict_ns);
        if (verdict_ns != SKEIN_NEVER && checks_pings(host, peer)) {
            const struct peer_path path = forward_path(host, peer);
            due_ns =
                amount_min(due_ns, amount_max(peer_path_check_ns(&path), skein_deadline_in(MS_NS)));
        }
    }
    return due_ns;
}

uint64_t
silence_due_ns(struct host *host)
{
    uint64_t due_ns = SKEIN_NEVER;
    if (host->driver->peer_table && !host->schedule.is_dormant) {
        if (!is_calm(host))
            due_ns = next_verdict_ns(host);
        for (const struct peer *peer = host->peers; peer < host->peers + host->peer_count; peer++)
            if (peer->silence.overdue_ns != 0 && !peer->is_removed)
                due_ns = amount_min(due_ns, peer->silence.overdue_ns);
    }
    host->silence.due_ns = due_ns;
    return due_ns;
}
