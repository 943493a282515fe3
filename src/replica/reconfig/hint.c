/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/reconfig.h"

#include <string.h>

#include "base/sometimes.h"
#include "base/units.h"
#include "raft/codec.h"
#include "raft/inspect.h"
#include "replica/membership/indexes.h"
#include "replica/membership/member_change.h"
#include "replica/reconfig/members.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "skein/shard.h"

/* How long a hint lasts. Peers repeat it while it is needed. It must expire, because a hinted node
 * is accepted as a peer even if it has been removed since. */
#define HINT_NS (10000 * MS_NS)

static uint32_t
leader_of(const struct replica *replica)
{
    return replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
}

static void
send_roster(struct host *host, uint32_t to, bool with_index)
{
    struct wire_writer out = {0};
    const struct replica *first = host->groups[0];
    if (with_index)
        envelope_put_roster_at(&out, host->identity.map.cluster, first->applied_index,
                               &first->roster);
    else
        envelope_put_roster(&out, host->identity.map.cluster, members_roster(first));
    (void)!outbox_send_writer(host, to, &out);
    wire_writer_deinit(&out);
}

void
hint_answer(struct host *host, uint32_t to, bool applies)
{
    const struct replica *first = host->groups[0];
    bool is_plain = roster_is_plain(members_roster(first));
    bool may_be_removed =
        !applies && !host->options.is_partition && !roster_find(&first->roster, to);
    if (is_plain)
        send_roster(host, to, false);
    /* The roster is empty until the members change for the first time. */
    if (first->roster.count && (!is_plain || may_be_removed))
        send_roster(host, to, true);
}

void
hint_offer(struct host *host, struct roster roster)
{
    uint64_t now_ns = skein_now_ns();
    if (!members_lonely(host->groups[0], now_ns))
        return;
    sometimes("members.hint_taken");
    roster_put_missing(&roster, &host->hint.nodes);
    host->hint.nodes = roster;
    host->hint.until_ns = now_ns + HINT_NS;
    members_sync_peers(host);
}

void
hint_on_message(struct host *host, uint32_t from, struct bytes message)
{
    uint8_t cluster[16];
    struct roster roster;
    if (envelope_get_roster(message, cluster, &roster) < 0) {
        host->counters.undecodable_dropped++;
        return;
    }
    if (memcmp(cluster, host->identity.map.cluster, sizeof cluster) == 0)
        hint_offer(host, roster);
}

/* Adds to @nodes those that the newest unapplied member list in the log admits. The entry may be
 * committed, and this node may even have applied it before a restart. */
static void
put_unapplied_members(const struct replica *first, struct roster *nodes)
{
    uint64_t index = first->raft ? raft_figures(first->raft).last_index : 0;
    for (; index > first->applied_index; index--) {
        const struct raft_entry *entry = raft_entry_at(first->raft, index);
        struct raft_conf_change change;
        struct roster listed;
        if (!entry)
            return;
        if (!raft_entry_is_config(entry->type) ||
            raft_decode_conf_change(entry->type, entry->data, &change) < 0 ||
            !change.context.count || roster_decode(change.context, &listed) < 0)
            continue;
        const struct roster *applied = members_roster(first);
        for (uint32_t i = 0; i < applied->count; i++)
            roster_drop(&listed, roster_at(applied, i)->node);
        roster_put_missing(nodes, &listed);
        return;
    }
}

static bool
has_same_nodes(const struct roster *a, const struct roster *b)
{
    for (uint32_t i = 0; i < a->count; i++)
        if (!roster_find(b, roster_at(a, i)->node))
            return false;
    return a->count == b->count;
}

void
hint_tick(struct host *host, uint64_t now_ns)
{
    const struct replica *first = host->groups[0];
    uint32_t leader = leader_of(first);
    if (leader && host->hint.nodes.count == 0)
        return;
    struct roster nodes = {0};
    if (now_ns < host->hint.until_ns ||
        (roster_find(&host->hint.nodes, leader) && !roster_find(members_roster(first), leader)))
        nodes = host->hint.nodes;
    put_unapplied_members(first, &nodes);
    if (has_same_nodes(&nodes, &host->hint.nodes))
        return;
    host->hint.nodes = nodes;
    members_sync_peers(host);
}
