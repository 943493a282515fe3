/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/status_msg.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hash/crc32c.h"
#include "base/units.h"
#include "obs/log.h"
#include "peer/durations.h"
#include "peer/previous/previous.h"
#include "replica/digest.h"
#include "replica/upgrade/edition_raise.h"
#include "replica/upgrade/upgrade.h"
#include "peer/liveness/peer_table.h"
#include "replica/membership/indexes.h"
#include "replica/membership/peers.h"
#include "replica/peer/balance.h"
#include "replica/peer/foreign_cluster.h"
#include "replica/peer/sickness.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/state/log.h"
#include "replica/state/reach.h"
#include "replica/state/replica.h"
#include "replica/peer/peer.h"
#include "peer/timeouts.h"
#include "skein/error.h"
#include "skein/shard.h"

#define TIMING_WARNING_GAP_NS (3600 * SECOND_NS)
/* Both values are in election timeouts: how long a node leads before it yields to a node of higher
 * priority, and the time between two transfer attempts. */
#define SETTLED_TIMEOUTS 2u
#define YIELD_TIMEOUTS 10u
/* How many entries a successor may lag by. Some lag must be allowed, because in a busy Raft group a
 * follower never has all entries (deferred_append.h). */
#define BEHIND_MAX 64u

/* If the wall clock jumps by this much relative to the steady clock, the status counts as
 * changed. */
#define CLOCK_JUMP_MS 250u

/* Returns whether this host repeats an unchanged status only rarely. The hosts of partitions never
 * use that mode, because they become dormant instead. */
static bool
is_quiet(const struct host *host)
{
    return !host->options.driver &&
           timeout_keep_alive_ns(host->options.tick_ns) > PEER_KEEP_ALIVE_NS;
}

static uint32_t
digest_without_clock(struct envelope_status_msg status_msg)
{
    struct wire_writer out = {0};
    status_msg.wall_ms = 0;
    envelope_put_status_msg(&out, &status_msg);
    uint32_t digest = crc32c(0, out.data, out.count);
    wire_writer_deinit(&out);
    return digest;
}

/* Returns whether @peer was sent the same status so recently that the repeat can wait for the next
 * turn. */
static bool
knows(const struct host *host, const struct peer *peer, const struct peer_told *now)
{
    const struct peer_told *last = &peer->told;
    uint64_t age_ns = now->at_ns - last->at_ns, expected_ms = last->wall_ms + age_ns / MS_NS;
    return now->digest == last->digest &&
           age_ns + PEER_KEEP_ALIVE_NS < reach_status_gap_ns(host, peer) &&
           now->wall_ms < expected_ms + CLOCK_JUMP_MS && expected_ms < now->wall_ms + CLOCK_JUMP_MS;
}

/* Sends this node's status to @peer. With @only_news, it skips an unchanged status if the peer has
 * agreed to rare repeats. */
static void
tell(struct host *host, struct peer *peer, bool only_news)
{
    const struct peer_profile *own = peer_table_profile(host->nodes, host->options.node);
    struct wire_writer out = {0};
    struct envelope_status_msg status_msg = {.rank = (uint8_t)host->options.election_rank,
                                             .client = own->client_addr,
                                             .load = balance_told(host),
                                             .edition = edition_known(host),
                                             .wall_ms = trusted_own_ms(&host->steady_clock)};
    const struct shortage_report shortage = previous_status_shortage(host->link, peer->node);
    status_msg.shortage = shortage.reasons;
    status_msg.room_bytes = shortage.room_bytes;
    memcpy(status_msg.client_host, own->client_host, sizeof status_msg.client_host);
    status_msg.write_rate = host->room.own_rate;
    status_msg.sync_us = replica_sync_speed(host->groups[0]).median_us;
    status_msg.declines = sickness_declines(host);
    status_msg.complains = peer_table_is_unreliable(host->driver->peer_table, peer->node);
    status_msg.tick_ns = host->options.tick_ns;
    status_msg.election_ticks = host->options.election_ticks;
    status_msg.reach = reach_describe(host);
    twin_tell(host, peer, &status_msg);
    foreign_cluster_claim(host, &status_msg.claim);
    status_msg.is_quiet = is_quiet(host);
    status_msg.release = refusal_own_release(host);
    if (peer->told.is_quiet) {
        const struct peer_told told = {true, digest_without_clock(status_msg), skein_now_ns(),
                                       status_msg.wall_ms};
        if (only_news && !status_msg.first && knows(host, peer, &told))
            return;
        peer->told = told;
    }
    envelope_put_status_msg(&out, &status_msg);
    /* If the status reports that two processes have the peer's node number (twin.c), send it on the
     * standby connection too. The duplicate process has only the connection that it dialled, which
     * may not be the connection in use. */
    if (status_msg.first && host->link->ops->send_aside) {
        struct bytes message = bytes_copy(out.data, out.count);
        (void)host->link->ops->send_aside(host->link, peer->node, message);
        bytes_unref(&message);
    }
    (void)!outbox_send_writer(host, peer->node, &out);
    wire_writer_deinit(&out);
}

static bool
can_tell(struct host *host, const struct peer *peer)
{
    return !peer->is_removed && host_knows(host, peer->node) &&
           host->link->ops->connected(host->link, peer->node);
}

/*
 * Sends the status to the peers that have lost one of their two connections. If a peer's machine
 * has restarted, the other connection is dead too, which shows only when something is sent. An
 * emptied peer must be dialled again before it founds a cluster of its own (link_tcp.c,
 * await_members_ns).
 */
static void
probe_doubted_peers(struct host *host)
{
    for (uint32_t i = 0; i < host->peer_count; i++)
        if (host->status_msg.doubted_mask >> i & 1 && can_tell(host, peer_at(host, i)))
            tell(host, peer_at(host, i), false);
    host->status_msg.doubted_mask = 0;
}

void
status_msg_tick(struct host *host, uint64_t now_ns)
{
    bool is_due = now_ns >= host->status_msg.next_ns;
    if (host->bootstrap.state == BOOTSTRAP_UNINITIALIZED)
        return;
    if (host->status_msg.doubted_mask)
        probe_doubted_peers(host);
    /*
     * Send the status at once when the links change. Otherwise a restored link would block an
     * operator's change for up to a second, and a new peer's unknown clock would delay a new
     * leader's writes.
     */
    uint32_t digest = reach_digest(host) ^ previous_status_version(host->link);
    bool has_same_links = digest == host->status_msg.reach_digest;
    if (!is_due && has_same_links)
        return;
    host->status_msg.reach_digest = digest;
    if (is_due) {
        host->status_msg.next_ns = now_ns + PEER_KEEP_ALIVE_NS;
        /* Called so that an idle node detects wall clock jumps too. */
        (void)trusted_own_ms(&host->steady_clock);
        peer_table_on_remarks(host_table(host), host->options.node,
                              (struct peer_remarks){host->steady_clock.offset_ms});
        balance_measure(host, now_ns);
        balance_turn(host, now_ns);
        sickness_turn(host, now_ns);
    }
    for (uint32_t i = 0; i < host->peer_count; i++)
        if (can_tell(host, peer_at(host, i)))
            tell(host, peer_at(host, i), has_same_links);
    /* The driver repeats the shortage, because the fiber that measures it may wait for the disk. */
    if (reports_of(host->link))
        shortage_offer(reports_of(host->link));
}

/* Warns if this node's election timeout differs much from the leader's. A follower with a much
 * shorter timeout deposes a healthy leader, and a much longer timeout delays a failover. */
static void
compare_timing(struct host *host, uint32_t from, const struct envelope_status_msg *status_msg)
{
    uint64_t own_ns = host->options.election_ticks * host->options.tick_ns;
    uint64_t leaders_ns = status_msg->election_ticks * status_msg->tick_ns;
    const struct raft *raft = host->groups[0]->raft;
    if (leaders_ns == 0 || !timeouts_differ_much(own_ns, leaders_ns) || !raft ||
        replica_raft_node(raft_leader(raft)) != from ||
        skein_now_ns() < host->driver->timing_warning_ns)
        return;
    host->driver->timing_warning_ns = skein_deadline_in(TIMING_WARNING_GAP_NS);
    obs_log(OBS_WARN, "replica", "the election timeout differs much from the leader's",
            "own_ms=%" PRIu64 " leader=%u leader_ms=%" PRIu64
            " fix=\"give all nodes the same --tick-ms and --election-ticks\"",
            own_ns / MS_NS, from, leaders_ns / MS_NS);
}

static void
note_profile(struct peer_profile *profile, const struct envelope_status_msg *status_msg,
             uint64_t keep_alive_ns)
{
    profile->keep_alive_ns = keep_alive_ns;
    profile->client_addr = status_msg->client;
    memcpy(profile->client_host, status_msg->client_host, sizeof profile->client_host);
    profile->links = status_msg->reach;
}

void
status_msg_on_message(struct host *host, uint32_t from, struct bytes message)
{
    struct envelope_status_msg status_msg;
    struct peer *peer = host_peer(host, from);
    if (envelope_get_status_msg(message, &status_msg) < 0) {
        host->counters.undecodable_dropped++;
        return;
    }
    if (!peer)
        return;
    if (refusal_applies(host, status_msg.release)) {
        refusal_note(host, peer, status_msg.edition);
        return;
    }
    peer->is_refused = false;
    foreign_cluster_on_claim(host, from, &status_msg.claim);
    /* Reply at once to a peer's first status, because the peer may not know this node's status
     * yet. */
    bool is_asked = twin_heard(host, peer, &status_msg) || !peer->has_status_msg;
    if (is_asked && host->bootstrap.state != BOOTSTRAP_UNINITIALIZED)
        tell(host, peer, false);
    /* Wake a dormant leader when a peer has restarted. The peer would otherwise learn of the leader
     * only by starting an election. */
    if (is_asked && host->schedule.is_dormant && replica_is_leader(host->groups[0]))
        replica_wake(host->groups[0]);
    peer->has_status_msg = true;
    peer->told.is_quiet = status_msg.is_quiet && is_quiet(host);
    const struct peer_remarks remarks = {trusted_offset_ms(status_msg.wall_ms),
                                         status_msg.complains};
    peer_table_on_remarks(host_table(host), from, remarks);
    peer->rank = status_msg.rank;
    peer->sync_us = status_msg.sync_us;
    peer->declines = status_msg.declines;
    peer->shares_timing = status_msg.tick_ns == host->options.tick_ns &&
                          status_msg.election_ticks == host->options.election_ticks;
    compare_timing(host, from, &status_msg);
    bool news = !edition_covers(peer->edition, status_msg.edition);
    peer->edition = status_msg.edition;
    if (news)
        edition_heard(host);
    if (host->nodes)
        note_profile(peer_table_edit_profile(host->nodes, from), &status_msg,
                     reach_status_gap_ns(host, peer));
    peer->write_rate = status_msg.write_rate;
    peer->load = status_msg.load;
    peer->status_msg_ns = skein_now_ns();
    reach_note_met(host, peer);
    if (replica_is_live_voter(host->groups[0], from))
        previous_status_take(host->link, from,
                             (struct shortage_report){status_msg.shortage, status_msg.room_bytes});
    if (status_msg.complains)
        sickness_on_complaint(host, peer->status_msg_ns);
}

/* Returns the profile of @node, or an empty one if it is no longer a peer. */
static const struct peer_profile *
profile_of(struct host *host, uint32_t node)
{
    bool is_known = node == host->options.node || host_peer(host, node);
    return peer_table_profile(is_known ? host->nodes : NULL, node);
}

struct skein_addr
status_msg_client(struct host *host, uint32_t node)
{
    return profile_of(host, node)->client_addr;
}

void
replica_advertise(struct replica *replica, const struct skein_addr *client_addr)
{
    struct host *host = replica->host;
    peer_table_edit_profile(host->nodes, host->options.node)->client_addr = *client_addr;
    host->status_msg.next_ns = 0;
}

void
replica_advertise_host(struct replica *replica, const char *name)
{
    struct host *host = replica->host;
    struct peer_profile *own = peer_table_edit_profile(host->nodes, host->options.node);
    snprintf(own->client_host, sizeof own->client_host, "%s", name);
    host->status_msg.next_ns = 0;
}

const char *
replica_client_host(struct replica *replica, uint32_t node)
{
    return profile_of(replica->host, node)->client_host;
}

const char *
replica_client_format(struct replica *replica, uint32_t node, char out[REPLICA_PLACE_BYTES])
{
    struct replica_peer place = {.addr = status_msg_client(replica->host, node)};
    snprintf(place.host, sizeof place.host, "%s", replica_client_host(replica, node));
    out[0] = '\0';
    return place.addr.port ? replica_place_format(&place, out) : out;
}

/* Returns whether @peer counts as up. It allows extra time, because once a peer counts as down,
 * clients are redirected and its limits on writes are lifted. */
static bool
is_up(const struct host *host, const struct peer *peer, uint64_t now_ns)
{
    uint64_t extra_ns = peer_table_timeout_ns(host->driver->peer_table, peer->node, TIMEOUT_COMMIT);
    return now_ns - peer->status_msg_ns < replica_lapse_ns(host->groups[0], peer->node) + extra_ns;
}

static bool
is_live_voter(const struct host *host, const struct peer *peer, uint64_t now_ns)
{
    if (peer->is_removed || !is_up(host, peer, now_ns))
        return false;
    int at = members_find(host->groups[0], peer->node);
    return at >= 0 && !(host->groups[0]->config.roles[at] & RAFT_LEARNER);
}

bool
replica_is_live_voter(const void *replica, uint32_t node)
{
    struct host *host = ((const struct replica *)replica)->host;
    const struct peer *peer = host_peer(host, node);
    return peer && is_live_voter(host, peer, skein_now_ns());
}

uint64_t
status_msg_write_rate(const struct host *host, uint64_t now_ns)
{
    uint64_t least = host->room.own_rate;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (peer->write_rate && (least == 0 || peer->write_rate < least) &&
            is_live_voter(host, peer, now_ns))
            least = peer->write_rate;
    }
    return least;
}

uint32_t
replica_nodes(struct replica *replica, struct replica_node out_nodes[REPLICA_NODES_MAX + 1])
{
    const struct host *host = replica->host;
    uint64_t now_ns = skein_now_ns();
    uint32_t count = 0;
    out_nodes[count++] =
        (struct replica_node){.node = host->options.node,
                              .client = status_msg_client(replica->host, host->options.node),
                              .is_witness = host->options.witness,
                              .is_up = true};
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (peer->is_removed || !peer->has_status_msg || members_find(replica, peer->node) < 0)
            continue;
        out_nodes[count++] = (struct replica_node){
            .node = peer->node,
            .client = status_msg_client(replica->host, peer->node),
            .is_witness = witness_is(replica->config.ids[members_find(replica, peer->node)]),
            .is_up = is_up(host, peer, now_ns)};
    }
    return count;
}

static bool
may_lead(const struct replica *replica, const struct raft_status *status, uint32_t place)
{
    const struct raft_peer_status *peer = &status->peers[place];
    return raft_config_is(&replica->config, peer->id, RAFT_VOTER) &&
           !raft_config_is(&replica->config, peer->id, RAFT_WITNESS) &&
           members_answers(replica, replica_raft_node(peer->id)) && peer->state == RAFT_REPLICATE &&
           !quarantine_peer_is_unfit(replica, replica_raft_node(peer->id)) &&
           !replica_peer_declines(replica, replica_raft_node(peer->id)) &&
           peer->match + BEHIND_MAX >= status->hard_state.commit;
}

uint64_t
status_msg_heir(const struct replica *replica, uint32_t node)
{
    struct raft_status status;
    raft_status(replica->raft, &status);
    for (uint32_t i = 0; i < status.peer_count; i++)
        if (replica_raft_node(peer_at(&status, i)->id) == node &&
            node != replica->host->options.node && may_lead(replica, &status, i))
            return peer_at(&status, i)->id;
    return RAFT_NONE;
}

/* Returns the eligible voter with the lowest rank, if that rank is below this node's; otherwise
 * RAFT_NONE. */
static uint64_t
find_better(const struct replica *replica)
{
    struct raft_status status;
    uint32_t best_rank = replica->host->options.election_rank;
    uint64_t best = RAFT_NONE;
    raft_status(replica->raft, &status);
    for (uint32_t i = 0; i < status.peer_count; i++) {
        const struct peer *peer =
            host_peer(replica->host, replica_raft_node(peer_at(&status, i)->id));
        if (!peer || !peer->has_status_msg || peer->rank >= best_rank ||
            !may_lead(replica, &status, i))
            continue;
        best_rank = peer->rank;
        best = peer_at(&status, i)->id;
    }
    return best;
}

static uint64_t
timeout_ns(const struct replica *replica)
{
    return replica->host->options.election_ticks * replica->host->options.tick_ns;
}

bool
status_msg_may_yield(const struct replica *replica)
{
    if (digest_is_lent(replica)) /* the others are being compared */
        return false;
    return replica_is_leader(replica) && replica->applied_term == raft_term(replica->raft) &&
           replica->change.status.state != REPLICA_CHANGE_RUNNING &&
           !raft_config_joint(&replica->config);
}

void
status_msg_has_yielded(struct replica *replica, uint64_t now_ns)
{
    replica->next_yield_ns = now_ns + YIELD_TIMEOUTS * timeout_ns(replica);
}

void
status_msg_yield(struct replica *replica, uint64_t now_ns)
{
    const struct replica_options *options = &replica->host->options;
    if (options->election_rank == 0 || now_ns < replica->next_yield_ns ||
        !replica_is_leader(replica) ||
        now_ns - replica->leader_since_ns < SETTLED_TIMEOUTS * timeout_ns(replica) ||
        !status_msg_may_yield(replica))
        return;
    uint64_t heir = find_better(replica);
    replica->next_yield_ns = now_ns + timeout_ns(replica);
    if (heir == RAFT_NONE)
        return;
    status_msg_has_yielded(replica, now_ns);
    int rc = raft_transfer(replica->raft, heir);
    replica_signal(replica);
    replica_log(replica, OBS_INFO, "transferring leadership to a node of higher priority",
                "to=%u result=%s", replica_raft_node(heir),
                rc < 0 ? skein_error_name(rc) : "begun");
}
