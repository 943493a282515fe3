/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Replaces the state of a quarantined replica with a peer's copy, and keeps an unfit replica from
 * leading. A replica is *unfit* if it is quarantined or *odd*, which means that a digest has shown
 * its state to differ. An unfit replica repeatedly sends one message, which reports its condition
 * and names the node from which it wants a copy. Neither side waits for an answer, so a lost
 * message or a restart needs no special handling.
 */
#include "replica/recovery/recovery.h"

#include <string.h>

#include "base/units.h"
#include "raft/inspect.h"
#include "replica/apply/apply.h"
#include "replica/apply/load.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"
#include "replica/request/reads.h"
#include "replica/request/request.h"
#include "replica/send/outbox.h"
#include "replica/snapshot/transfer.h"
#include "peer/timeouts.h"
#include "skein/error.h"
#include "skein/shard.h"

#define ANNOUNCE_NS SECOND_NS
#define VIEW_NS (5 * SECOND_NS)
/* How long an unfit replica waits before it campaigns, in election timeouts. This is longer than a
 * voter of the lowest priority waits. */
#define CAMPAIGN_DELAY (2 * REPLICA_RANK_MAX + 4)

static uint32_t
node_at(const struct replica *replica, uint32_t place)
{
    return replica_raft_node(id_at(&replica->config, place));
}

static bool
is_fit_copy(const struct replica *replica, uint32_t place)
{
    struct replica_link *link = replica->host->link;
    uint32_t node = node_at(replica, place);
    if (!quarantine_is_other_copy(replica, place) || quarantine_peer_is_unfit(replica, node))
        return false;
    /* A follower checks only the connection, because followers hear from each other too rarely. */
    return replica_is_leader(replica) ? members_answers(replica, node)
                                      : link->ops->connected(link, node);
}

/* Returns the position of the first member after @node for which @accepts is true, wrapping around,
 * or -1 if there is none. */
static int
next_member(const struct replica *replica, uint32_t node,
            bool (*accepts)(const struct replica *replica, uint32_t place))
{
    uint32_t first = (uint32_t)(members_find(replica, node) + 1);
    for (uint32_t i = 0; i < replica->config.count; i++)
        if (accepts(replica, (first + i) % replica->config.count))
            return (int)((first + i) % replica->config.count);
    return -1;
}

/* ---- leadership ---- */

static bool
is_heir(const struct replica *replica, uint32_t place)
{
    return is_fit_copy(replica, place) && (replica->config.roles[place] & RAFT_VOTER);
}

/*
 * Delays an unfit replica's campaigns, and transfers its leadership to a fit voter, the *heir*. The
 * replica must still be able to win an election, because it may be the only survivor with the last
 * entries, which it then sends to its heir. If there is no heir, a replica whose digest differs
 * keeps serving. A quarantined replica steps down instead and leaves the Raft group leaderless, so
 * that requests fail cleanly.
 */
static void
avoid_leading(struct replica *replica, uint64_t now_ns)
{
    const struct replica_options *options = &replica->host->options;
    struct quarantine *quarantine = &replica->quarantine;
    uint64_t timeout_ns = options->election_ticks * options->tick_ns;
    int heir = next_member(replica, quarantine->last_heir, is_heir);
    bool is_useless = heir < 0 && quarantine->cause != QUARANTINE_NONE;
    if (!replica_is_leader(replica)) {
        uint32_t stagger = (uint32_t)(members_find(replica, options->node) + 1);
        uint32_t ticks = CAMPAIGN_DELAY * options->election_ticks + 2 * stagger;
        raft_set_election_timeout(replica->raft, is_useless ? UINT32_MAX : ticks);
        quarantine->useless_since_ns = 0;
        /* A quarantined replica without an heir has no election timeout, so it must forget a silent
         * leader explicitly. It would otherwise keep following a leader that has stepped down. */
        if (is_useless && raft_leader(replica->raft) != RAFT_NONE &&
            now_ns > replica->leader_heard_ns + 2 * timeout_ns) {
            raft_step_down(replica->raft);
            replica_signal(replica);
        }
        return;
    }
    if (!is_useless)
        quarantine->useless_since_ns = 0;
    else if (quarantine->useless_since_ns == 0)
        quarantine->useless_since_ns = now_ns;
    /* Step down only after an election timeout, by which time heartbeats have told the followers
     * what is committed. */
    if (is_useless && now_ns - quarantine->useless_since_ns >= timeout_ns) {
        raft_step_down(replica->raft);
        replica_signal(replica);
    }
    if (heir < 0 || now_ns < quarantine->next_transfer_ns)
        return;
    quarantine->last_heir = node_at(replica, (uint32_t)heir);
    quarantine->next_transfer_ns = now_ns + 2 * timeout_ns;
    if (raft_transfer(replica->raft, replica->config.ids[heir]) == 0)
        replica_signal(replica);
}

/* ---- the quarantined replica ---- */

static bool
is_source(const struct replica *replica, uint32_t place)
{
    for (uint32_t i = 0; i < replica->quarantine.distrusted_count; i++)
        if (replica->quarantine.distrusted[i] == node_at(replica, place))
            return false;
    return is_fit_copy(replica, place);
}

static bool
has_copy(const struct replica *replica)
{
    return replica->receive.installed.index > replica->applied_index;
}

static uint32_t
choose_source(struct replica *replica, uint64_t now_ns)
{
    struct quarantine *quarantine = &replica->quarantine;
    const struct snapshot_receive *receive = &replica->receive;
    if (quarantine->cause == QUARANTINE_NONE || has_copy(replica))
        return 0;
    /* Keep the source while its transfer makes progress, because a second sender would abort it. */
    /*
     * A source that makes no progress for TIMEOUT_OPERATION may be unable to send, so the next
     * source is asked. The old source still finishes the checkpoint that it is writing, and sends
     * it when its turn comes again.
     */
    if (receive->transfer &&
        now_ns - receive->progress_ns < timeouts_ns(replica_timeouts(replica), TIMEOUT_OPERATION))
        return receive->from;
    if (quarantine->source && (now_ns < quarantine->source_until_ns || receive->busy))
        return quarantine->source;
    int place = next_member(replica, quarantine->source, is_source);
    /* Ask the leader first, because a leader that sends a copy also keeps the entries that follow
     * that copy. */
    int leader = members_find(replica, replica_raft_node(raft_leader(replica->raft)));
    if (quarantine->source == 0 && leader >= 0 && is_source(replica, (uint32_t)leader))
        place = leader;
    quarantine->source_until_ns =
        now_ns + timeouts_ns(replica_timeouts(replica), TIMEOUT_OPERATION);
    return place < 0 ? 0 : node_at(replica, (uint32_t)place);
}

static void
announce(struct replica *replica, uint64_t now_ns)
{
    struct host *host = replica->host;
    struct quarantine *quarantine = &replica->quarantine;
    uint32_t source = choose_source(replica, now_ns);
    bool is_unfit = quarantine_is_unfit(replica);
    if (now_ns < quarantine->next_announcement_ns && source == quarantine->source &&
        is_unfit == quarantine->is_announced)
        return;
    quarantine->source = source;
    quarantine->is_announced = is_unfit;
    quarantine->next_announcement_ns = now_ns + ANNOUNCE_NS;
    struct envelope_quarantine message = {.group = replica->group,
                                          .cause = (uint8_t)quarantine->cause,
                                          .is_odd = now_ns < quarantine->odd_until_ns,
                                          .source = source,
                                          .applied_index = replica->applied_index};
    memcpy(message.cluster, host->identity.map.cluster, sizeof message.cluster);
    struct wire_writer out = {0};
    /* Send to all peers, because the configuration is frozen during a quarantine and may lack the
     * current leader. */
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (peer->is_removed || peer->edition.log < REPLICA_EDITION_DIGESTS)
            continue;
        envelope_put_quarantine(&out, &message);
        (void)!outbox_send_writer(host, peer->node, &out);
    }
    wire_writer_deinit(&out);
}

static bool
is_every_copy_damaged(struct replica *replica, uint64_t now_ns)
{
    if (replica->quarantine.cause != QUARANTINE_DAMAGED || has_copy(replica))
        return false;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        const struct peer_view *view = replica_view(replica, node_at(replica, i));
        if (quarantine_is_other_copy(replica, i) && !(view && now_ns < view->quarantine.until_ns &&
                                                      view->quarantine.cause == QUARANTINE_DAMAGED))
            return false;
    }
    return true;
}

/*
 * Fails the node if all copies are damaged. Waiting would be an endless outage, whereas a restart
 * may get past a failed read. A peer's report may be out of date, so the condition must last for
 * VIEW_NS, within which every peer has to repeat its report.
 */
static void
give_up_if_hopeless(struct replica *replica, uint64_t now_ns)
{
    struct quarantine *quarantine = &replica->quarantine;
    if (!is_every_copy_damaged(replica, now_ns))
        quarantine->hopeless_since_ns = 0;
    else if (quarantine->hopeless_since_ns == 0)
        quarantine->hopeless_since_ns = now_ns;
    else if (now_ns - quarantine->hopeless_since_ns > VIEW_NS)
        host_fail(replica->host, -SKEIN_ECORRUPT,
                  "%.300s: the table has a damaged value, and every other copy is damaged too; "
                  "start the nodes again, and if that does not help, restore a backup",
                  replica->dir);
}

static void
requeue_all(struct replica *replica, struct skein_list *requests)
{
    while (!list_is_empty(requests))
        request_requeue(replica, LIST_ENTRY(requests->next, struct request, link));
}

/* Takes back the pending requests, which cannot be answered here until the copy has arrived. From
 * the queue they are forwarded to the next leader. */
static void
send_requests_away(struct replica *replica)
{
    apply_forget_proposals(replica, UINT64_MAX);
    requeue_all(replica, &replica->parking.parked);
    list_for_each (link, &replica->reads.batches)
        requeue_all(replica, &LIST_ENTRY(link, struct read_batch, link)->requests);
}

static void
adopt_copy(struct replica *replica)
{
    const struct raft_snapshot copy = replica->receive.installed;
    enum raft_adoption adoption = raft_adopt_snapshot(replica->raft, &copy);
    if (adoption != RAFT_ADOPTED_IN_LOG)
        return; /* Raft's next Ready starts the load, or the next turn tries again */
    load_begin(replica, &copy);
    wal_compact(replica->host->wal, replica->log_group, copy.index, copy.term);
}

void
state_copy_turn(struct replica *replica)
{
    skein_assert(replica->quarantine.cause != QUARANTINE_NONE);
    if (replica->quarantine.has_requests) {
        replica->quarantine.has_requests = false;
        send_requests_away(replica);
    }
    if (has_copy(replica) && !replica->load)
        adopt_copy(replica);
}

/* ---- the peers of a quarantined replica ---- */

/* Appends an empty entry if the log ends at @beyond_index, because the copy must be newer than the
 * state that it replaces. */
static void
extend_log(struct replica *replica, uint64_t beyond_index)
{
    uint64_t index, term;
    if (replica_is_leader(replica) && raft_figures(replica->raft).last_index == beyond_index &&
        raft_propose(replica->raft, (struct bytes){0}, &index, &term) == 0)
        replica_signal(replica);
}

static void
help_peers(struct replica *replica, uint64_t now_ns)
{
    if (quarantine_is_unfit(replica) || replica->load || witness_is_self(replica))
        return;
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        const struct quarantine_view *view = &view_at(replica, i)->quarantine;
        if (now_ns >= view->until_ns || view->cause == QUARANTINE_NONE)
            continue;
        extend_log(replica, view->applied_index);
        if (view->wants_copy && replica->applied_index > view->applied_index)
            snapshot_send_copy(replica, peer_at(replica->host, i)->node, view->applied_index);
    }
}

void
state_copy_on_message(struct host *host, uint32_t from, struct bytes data)
{
    struct envelope_quarantine message;
    struct replica *replica =
        envelope_get_quarantine(data, &message) < 0 ? NULL : host_group(host, message.group);
    if (!replica) {
        host->counters.undecodable_dropped++;
        return;
    }
    struct peer_view *view = replica_view(replica, from);
    if (!view || !replica->raft ||
        memcmp(message.cluster, host->identity.map.cluster, sizeof message.cluster) != 0)
        return;
    view->quarantine = (struct quarantine_view){0};
    if (message.cause == QUARANTINE_NONE && !message.is_odd)
        return;
    view->quarantine = (struct quarantine_view){.until_ns = skein_deadline_in(VIEW_NS),
                                                .applied_index = message.applied_index,
                                                .cause = message.cause,
                                                .wants_copy = message.source == host->options.node};
    replica->quarantine.peers_until_ns = view->quarantine.until_ns;
    replica_signal(replica);
}

/* ---- ticks ---- */

bool
state_copy_is_busy(const struct replica *replica, uint64_t now_ns)
{
    const struct quarantine *quarantine = &replica->quarantine;
    return quarantine->cause != QUARANTINE_NONE || quarantine->is_announced ||
           now_ns < quarantine->odd_until_ns || now_ns < quarantine->peers_until_ns;
}

void
state_copy_tick(struct replica *replica, uint64_t now_ns)
{
    struct quarantine *quarantine = &replica->quarantine;
    if (!state_copy_is_busy(replica, now_ns))
        return;
    help_peers(replica, now_ns);
    if (quarantine_is_unfit(replica))
        avoid_leading(replica, now_ns);
    else if (quarantine->is_announced)
        raft_draw_election_timeout(replica->raft);
    if (quarantine_is_unfit(replica) || quarantine->is_announced)
        announce(replica, now_ns);
    if (quarantine->cause != QUARANTINE_NONE && has_copy(replica) && !replica->load)
        replica_signal(replica);
    give_up_if_hopeless(replica, now_ns);
}
