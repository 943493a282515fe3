/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/send/deferred_append.h"

#include "base/sometimes.h"
#include "replica/membership/indexes.h"

void
deferred_append_on_accepted(struct replica *replica, uint32_t node, uint64_t index)
{
    struct peer_view *view = replica_view(replica, node);
    if (!view || view->accepted_index == index)
        return;
    view->accepted_index = index;
    view->accepted_order = ++replica->accepted_count;
}

void
deferred_append_prefer(struct replica *replica, uint32_t node)
{
    struct peer_view *view = replica_view(replica, node);
    if (view)
        view->accepted_order = 0;
}

void
deferred_append_hurry(struct replica *replica, uint32_t node)
{
    struct peer_view *view = replica_view(replica, node);
    if (view)
        view->awaits_append = true;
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
        ranks[i] = view->accepted_index == message->index ? view->accepted_order : REPLICA_NO_RANK;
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

void
deferred_append_on_append(struct replica *replica, struct peer *peer,
                          const struct raft_message *message, uint64_t now_ns)
{
    skein_assert(message->type == RAFT_APPEND);
    uint64_t next_expected_ns = now_ns + (now_ns - peer->appended_ns);
    peer->appended_ns = now_ns;
    struct peer_view *view = view_at(replica, (uint32_t)(peer - replica->host->peers));
    if (peer->appends.count == 0)
        peer->appends_due_ns = due_ns(replica->host, now_ns);
    bool is_sparse = next_expected_ns >= peer->appends_due_ns && !buggify("load.appends_are_dense");
    if (is_sparse || view->awaits_append || !is_spare(replica, message))
        peer->appends_due_ns = 0;
    sometimes_if(peer->appends_due_ns != 0, "commit.append_deferred");
    view->awaits_append = false;
}

bool
deferred_append_holds(const struct peer *peer, uint64_t now_ns)
{
    /* Whatever else is said to it wakes it anyway, and may be of no use without the entries. */
    return now_ns < peer->appends_due_ns && peer->signs.count == 0 &&
           peer->appends.count < DEFERRED_APPEND_BYTES_MAX;
}
