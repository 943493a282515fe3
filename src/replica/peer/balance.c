/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/balance.h"

#include <inttypes.h>

#include "base/units.h"
#include "replica/membership/indexes.h"
#include "replica/peer/status_msg.h"
#include "replica/replica.h"
#include "replica/state/log.h"
#include "replica/state/reach.h"
#include "replica/state/replica.h"
#include "skein/error.h"

/* The load decays by 1/FADE each second. */
#define FADE 8u
/* A Raft group's load counts as known once its measured span reaches this time. The span decays
 * like the load, so that takes three measurements, one each second. While the load of any group
 * that it leads is unknown, a node neither gives up nor takes on leadership for balance. */
#define KNOWN_MS 2500u
/* A candidate transfer of leadership, and the improvement in balance that it would bring. */

struct move {
    struct replica *replica;
    uint64_t heir;
    uint64_t load, gain;
};

static bool
is_on(const struct host *host)
{
    return host->group_count > 1 && host->options.balance_load > 0;
}

void
balance_led(struct replica *replica, uint64_t now_ns)
{
    struct host *host = replica->host;
    replica->load_now = (struct group_load){.from_ns = now_ns};
    /* Report this node's load as unknown at once, so that peers do not give it more Raft groups
     * before the new load is measured. */
    if (is_on(host) && replica_is_leader(replica)) {
        host->balance.load = BALANCE_UNKNOWN;
        host->status_msg.next_ns = 0;
    }
}

uint64_t
balance_of(const struct replica *replica)
{
    const struct group_load *load = &replica->load_now;
    if (!replica_is_leader(replica) || load->span_ms == 0)
        return 0;
    return load->faded_bytes / BALANCE_REQUEST_BYTES * 1000 / load->span_ms;
}

void
balance_measure(struct host *host, uint64_t now_ns)
{
    uint64_t total = 0;
    bool known = true;
    /* Sleeping Raft groups have no load, so only the awake groups are measured. */
    list_for_each (link, &host->schedule.awake) {
        struct replica *replica = LIST_ENTRY(link, struct replica, awake_link);
        struct group_load *load = &replica->load_now;
        if (!replica_is_leader(replica))
            continue;
        load->faded_bytes += load->bytes - load->faded_bytes / FADE;
        load->span_ms += (now_ns - load->from_ns) / MS_NS - load->span_ms / FADE;
        load->from_ns = now_ns;
        load->faded_own_bytes += load->own_bytes - load->faded_own_bytes / FADE;
        load->bytes = load->own_bytes = 0;
        known = known && load->span_ms >= KNOWN_MS;
        total += balance_of(replica);
    }
    host->balance.load = known ? total : BALANCE_UNKNOWN;
}

uint64_t
balance_told(const struct host *host)
{
    return is_on(host) ? host->balance.load : BALANCE_UNKNOWN;
}

static bool
has_load(const struct host *host, const struct peer *peer, uint64_t now_ns)
{
    return !peer->is_removed && peer->has_status_msg && peer->load != BALANCE_UNKNOWN &&
           reach_has_fresh_status(host, peer, now_ns);
}

/* Returns whether this node has the highest load, with ties going to the lowest node number. Only
 * that node gives up leadership, so that one node acts at a time. */
static bool
has_most(const struct host *host, uint64_t now_ns)
{
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        if (has_load(host, peer, now_ns) &&
            (peer->load > host->balance.load ||
             (peer->load == host->balance.load && peer->node < host->options.node)))
            return false;
    }
    return true;
}

/*
 * Returns by how much moving a Raft group with @load reduces the load of the busier of two nodes,
 * whose loads differ by @difference. If @load is most of @difference, the gain is small, because
 * the move would only make the other node the busier. Under a constant load, a transferred group
 * therefore never moves back.
 */
static uint64_t
gain_of(uint64_t load, uint64_t difference)
{
    uint64_t left = difference > load ? difference - load : 0;
    return load < left ? load : left;
}

/*
 * Returns whether over three quarters of the load comes from this node's own clients. Such a Raft
 * group stays, because forwarding a write costs a node more than proposing it, and every node
 * applies it either way.
 */
static bool
is_at_its_writers(const struct replica *replica)
{
    const struct group_load *load = &replica->load_now;
    return load->faded_own_bytes > load->faded_bytes - load->faded_bytes / 4;
}

/* Replaces @best if a transfer of some Raft group to @peer would gain more. */
static void
look_for(struct host *host, const struct peer *peer, uint64_t now_ns, struct move *best)
{
    uint64_t difference = host->balance.load - peer->load;
    list_for_each (link, &host->schedule.awake) {
        struct replica *replica = LIST_ENTRY(link, struct replica, awake_link);
        uint64_t load = balance_of(replica), gain = gain_of(load, difference);
        if (gain < host->options.balance_load || gain <= best->gain || is_at_its_writers(replica) ||
            now_ns < replica->next_yield_ns || !status_msg_may_yield(replica))
            continue;
        uint64_t heir = status_msg_heir(replica, peer->node);
        if (heir != RAFT_NONE)
            *best = (struct move){replica, heir, load, gain};
    }
}

void
balance_turn(struct host *host, uint64_t now_ns)
{
    struct move best = {0};
    if (!is_on(host) || host->stopping || host->balance.load == BALANCE_UNKNOWN ||
        now_ns < host->balance.next_ns || !has_most(host, now_ns))
        return;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        const struct peer *peer = peer_at(host, i);
        /* A peer with at least three quarters of this node's load counts as balanced. */
        if (has_load(host, peer, now_ns) && peer->rank == host->options.election_rank &&
            peer->load < host->balance.load - host->balance.load / 4)
            look_for(host, peer, now_ns, &best);
    }
    if (!best.replica)
        return;
    int rc = raft_transfer(best.replica->raft, best.heir);
    status_msg_has_yielded(best.replica, now_ns);
    host->balance.next_ns = now_ns + KNOWN_MS * MS_NS;
    host->balance.leaders_moved += rc == 0;
    replica_signal(best.replica);
    replica_log(best.replica, OBS_INFO, "transferring leadership to a less busy node",
                "to=%u load=%" PRIu64 " of=%" PRIu64 " result=%s", replica_raft_node(best.heir),
                best.load, host->balance.load, rc < 0 ? skein_error_name(rc) : "begun");
}
