/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Nodes watched for all groups together. A group that sleeps has no timer, so nobody in it notices
 * that its leader's node died; the host does, and wakes the group, whose members then elect.
 *
 * The hosts of a shared driver are too many to send beats. Their groups wake when the connection
 * breaks, when a request is not answered at once, or when status messages stay away.
 */
#include "peer/durations.h"
#include "replica/replica.h"
#include "replica/send/send.h"
#include "replica/membership/indexes.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "skein/shard.h"
#include "skein/timer.h"

/* Three of them get lost before anybody believes that the node is gone. */
#define BEATS_PER_TIMEOUT 3
/* One probe serves all the Raft groups that ask for it together. */
#define PROBE_GAP_NS UINT64_C(1000000)

uint64_t
beat_period_ns(const struct host *host)
{
    uint32_t ticks = host->options.election_ticks / BEATS_PER_TIMEOUT;
    return (ticks ? ticks : 1) * host->options.tick_ns;
}

static void
send_beat(struct host *host, const struct peer *peer)
{
    struct wire_writer out = {0};
    wire_put_u8(&out, ENVELOPE_BEAT);
    outbox_send_ahead(host, peer->node, &out);
    wire_writer_deinit(&out);
}

static void
say_here(struct host *host, struct peer *peer, uint64_t now_ns)
{
    /* Nobody's clock or tick is so exact that half a tick were to count. */
    if (now_ns - peer->sent_ns >= beat_period_ns(host) - host->options.tick_ns / 2)
        send_beat(host, peer);
}

static void
wake_led_by(struct host *host, uint32_t node)
{
    for (uint32_t i = 0; i < host->group_count; i++) {
        struct replica *replica = host->groups[i];
        if (replica->raft && !replica->awake &&
            replica_raft_node(raft_leader(replica->raft)) == node)
            replica_wake(replica);
    }
}

void
beat_tick(struct host *host, uint64_t now_ns)
{
    bool beats = !host->options.driver;
    uint64_t timeout_ns =
        beats ? host->options.election_ticks * host->options.tick_ns : PEER_DORMANT_NS * 3 / 2;
    if (host->options.quiesce_ticks == 0 || host->bootstrap.state == BOOTSTRAP_UNINITIALIZED)
        return;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct peer *peer = peer_at(host, i);
        if (peer->is_removed)
            continue;
        if (beats)
            say_here(host, peer, now_ns);
        /* While it is silent a group may still be told to sleep by what it said before. */
        peer->has_missed_beats = now_ns - peer->path.heard_ns > timeout_ns;
        if (peer->has_missed_beats)
            wake_led_by(host, peer->node);
    }
}

static struct peer *
leader_over_quic(const struct replica *replica)
{
    const struct replica_keys *keys = replica->host->link->keys;
    if (!keys || keys->over_tcp)
        return NULL;
    return host_peer(replica->host, replica_raft_node(raft_leader(replica->raft)));
}

void
beat_probe_leader(struct replica *replica)
{
    const struct peer *leader = leader_over_quic(replica);
    if (leader && skein_coarse_now_ns() - leader->sent_ns >= PROBE_GAP_NS)
        send_beat(replica->host, leader);
}

void
beat_tick_group(struct replica *replica, uint64_t now_ns)
{
    const struct peer *leader = leader_over_quic(replica);
    if (leader && !raft_asleep(replica->raft) &&
        now_ns > leader->path.heard_ns + replica->host->options.tick_ns * 9 / 8)
        beat_probe_leader(replica);
    bool is_awaited = replica->awaits || !list_is_empty(&replica->queue);
    if (replica->host->options.driver && is_awaited)
        raft_wake(replica->raft);
}

void
beat_heard(struct host *host, uint32_t node)
{
    struct peer *peer = host_peer(host, node);
    if (peer)
        peer->path.heard_ns = skein_now_ns();
}

uint32_t
beat_leader(const struct replica *replica)
{
    struct host *host = replica->host;
    uint32_t leader = replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
    const struct peer *peer = host_peer(host, leader);
    bool campaigns = raft_config_is(&replica->config, host->raft_id, RAFT_VOTER | RAFT_OUTGOING) &&
                     !witness_is_self(replica) && !replica->repairing;
    if (!peer || campaigns || skein_now_ns() < peer->busy_until_ns)
        return leader;
    /* A leader that sleeps sends no heartbeats, so only its node can be watched. */
    if (host->options.quiesce_ticks)
        return peer->has_missed_beats ? 0 : leader;
    /* A voter has begun an election by then. The time is the driver's, which stands still while
     * long work keeps it from reading the leader's messages. */
    uint64_t patience_ns = 2 * host->options.election_ticks * host->options.tick_ns;
    bool is_heard = host->schedule.next_tick_ns <= replica->leader_heard_ns + patience_ns ||
                    host->schedule.next_tick_ns <= replica->leader_since_ns + patience_ns;
    return is_heard ? leader : 0;
}
