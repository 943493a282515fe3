/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/send/deferred_append.h"

#include "base/amount.h"
#include "base/sometimes.h"
#include "replica/membership/indexes.h"
#include "replica/replica.h"

/* Appends that may wait longer must follow each other within this time, and be fewer than this. */
#define GAP_NS_MAX UINT64_C(50000000)
#define LONGER_ENTRY_COUNT_MAX 16u
/* Such appends leave when they are already committed, which shows nothing of who is quickest. So
 * all followers get the first entry after each multiple of this time at once. */
#define RACE_NS UINT64_C(1000000000)
/* The origin of a wave delays its sync for the entries of other leaders (request/wave.h), and so
 * loses every race. But it must sync anyway, whereas the winner would need a sync of its own. */
#define HEAD_START_NS UINT64_C(2000000)

/* The clients of a partition wait at its leader, so none waits for a follower's log. */
static bool
may_wait_longer(const struct host *host)
{
    return host->options.is_partition && host->driver->group_count > 1;
}

void
deferred_append_on_accepted(struct replica *replica, uint32_t node, uint64_t index, uint64_t now_ns)
{
    struct peer_view *view = replica_view(replica, node);
    if (!view || view->accepted_index == index)
        return;
    view->accepted_index = index;
    /* No two times are equal, so that they rank the peers. */
    view->accepted_ns = replica->accepted_ns = amount_max(now_ns, replica->accepted_ns + 1);
}

void
deferred_append_hurry(struct replica *replica, uint32_t node)
{
    struct peer_view *view = replica_view(replica, node);
    if (view)
        view->awaits_append = true;
}

void
deferred_append_to_origin(struct replica *replica, uint32_t node)
{
    struct peer_view *view = replica_view(replica, node);
    if (!view || view->awaits_append)
        return;
    view->awaits_append = true;
    view->accepted_ns = amount_less(view->accepted_ns, HEAD_START_NS);
}

/* A quorum has everything before @message, and had it sooner than its addressee. */
static bool
is_spare(struct replica *replica, const struct raft_message *message)
{
    if (message->entry_count == 0 || message->index != message->commit)
        return false;
    uint64_t ranks[REPLICA_NODES_MAX];
    for (uint32_t i = 0; i < replica->host->peer_count; i++) {
        const struct peer_view *view = view_at(replica, i);
        ranks[i] = view->accepted_index == message->index ? view->accepted_ns : REPLICA_NO_RANK;
    }
    return replica_has_quorum_before(replica, replica_raft_node(message->to), ranks);
}

/* A packet and a sync are saved only if the appends of all groups wait, and leave together. */
static uint64_t
due_ns(const struct host *host, uint64_t now_ns)
{
    if (host->driver->group_count == 1)
        return now_ns + DEFERRED_APPEND_NS_MAX;
    return now_ns + DEFERRED_APPEND_PERIOD_NS - now_ns % DEFERRED_APPEND_PERIOD_NS;
}

/* Whether the next append will probably come too late to join this one. */
static bool
is_sparse(const struct host *host, const struct peer *peer, uint64_t now_ns)
{
    uint64_t gap_ns = now_ns - peer->appended_ns;
    if (!may_wait_longer(host))
        return now_ns + gap_ns >= peer->appends_due_ns;
    return gap_ns >= GAP_NS_MAX || now_ns / RACE_NS != peer->appended_ns / RACE_NS;
}

void
deferred_append_on_append(struct replica *replica, struct peer *peer,
                          const struct raft_message *message, uint64_t now_ns)
{
    skein_assert(message->type == RAFT_APPEND);
    struct peer_view *view = view_at(replica, (uint32_t)(peer - replica->host->peers));
    if (peer->appends.count == 0)
        peer->appends_due_ns = due_ns(replica->host, now_ns);
    bool is_alone = is_sparse(replica->host, peer, now_ns) && !buggify("load.appends_are_dense");
    peer->appended_ns = now_ns;
    if (is_alone || view->awaits_append || !is_spare(replica, message))
        peer->appends_due_ns = 0;
    sometimes_if(peer->appends_due_ns != 0, "commit.append_deferred");
    view->awaits_append = false;
}

void
deferred_append_prolong(struct host *host, struct peer *peer, uint64_t now_ns)
{
    struct replica *replica = host->groups[0];
    if (peer->appends_due_ns == 0 || now_ns < peer->appends_due_ns || !may_wait_longer(host) ||
        !replica_is_leader(replica))
        return;
    struct raft_figures log = raft_figures(replica->raft);
    const struct peer_view *view = view_at(replica, (uint32_t)(peer - host->peers));
    /* An entry that the quickest has not committed for a whole period needs the others. */
    uint64_t quiet_ns_max = log.commit < log.last_index ? DEFERRED_APPEND_PERIOD_NS : GAP_NS_MAX;
    if (now_ns - peer->appended_ns < quiet_ns_max &&
        log.last_index - view->accepted_index < LONGER_ENTRY_COUNT_MAX)
        peer->appends_due_ns = due_ns(host, now_ns);
}

bool
deferred_append_holds(const struct peer *peer, uint64_t now_ns)
{
    /* Whatever else is said to it wakes it anyway, and may be of no use without the entries. */
    return now_ns < peer->appends_due_ns && peer->signs.count == 0 &&
           peer->appends.count < DEFERRED_APPEND_BYTES_MAX;
}
