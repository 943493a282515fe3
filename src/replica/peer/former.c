/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/peer/peer.h"

#include <string.h>

#include "base/units.h"
#include "replica/membership/indexes.h"
#include "replica/peer/contest.h"
#include "replica/peer/foreign_cluster.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "skein/error.h"

/* Several times within the shortest time in which two of them could elect one. */
#define WARNING_NS (200 * MS_NS)

void
former_leave_behind(struct host *host)
{
    if (!host->identity.recovered)
        return;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        peer_at(host, i)->is_left_behind = true;
        roster_drop(&host->configured, peer_at(host, i)->node);
    }
    host->former.left_behind_count = host->peer_count;
}

void
former_tick(struct host *host, uint64_t now_ns)
{
    if (host->former.left_behind_count == 0 || now_ns < host->former.next_warning_ns)
        return;
    host->former.next_warning_ns = now_ns + WARNING_NS;
    for (uint32_t i = 0; i < host->peer_count; i++) {
        uint32_t node = peer_at(host, i)->node;
        struct wire_writer out = {0};
        if (!peer_at(host, i)->is_left_behind || host_knows(host, node) ||
            !host->link->ops->connected(host->link, node))
            continue;
        envelope_put_recovered(&out, host->identity.former, host->identity.map.cluster);
        (void)!outbox_send_writer(host, node, &out);
        wire_writer_deinit(&out);
    }
}

void
former_on_message(struct host *host, uint32_t from, struct bytes message)
{
    uint8_t former[16], cluster[16];
    if (envelope_get_recovered(message, former, cluster) < 0) {
        host->counters.undecodable_dropped++;
        return;
    }
    if (host->identity.state == BOOTSTRAP_UNINITIALIZED)
        return;
    if (host->identity.recovered && memcmp(former, host->identity.former, sizeof former) == 0 &&
        memcmp(cluster, host->identity.map.cluster, sizeof cluster) != 0)
        foreign_cluster_on_recovery(host, from, cluster,
                                    descent_relation(host->identity.map.cluster, cluster));
    if (memcmp(former, host->identity.map.cluster, sizeof former) != 0)
        return;
    /* An emptied node that has only heard of that cluster has nothing to leave behind. */
    if (foreign_cluster_is_unadmitted(host) && host->keys->ticket.count == 0) {
        host->foreign_cluster.successor_node = from;
        driver_signal(host);
        return;
    }
    /* A cluster that has halted at a fatal entry has had leaders, but none that could serve. */
    struct link_claim own;
    foreign_cluster_claim(host, &own);
    bool is_stuck = host->groups[0]->quarantine.cause == QUARANTINE_FATAL_ENTRY && !own.serves;
    if ((!host->former.had_leader || is_stuck) && host->options.is_partition) {
        host_retire(host);
        return;
    }
    if ((!host->former.had_leader && !contest_is_known(host, cluster, from)) || is_stuck) {
        host_fail(host, -SKEIN_EREMOVED,
                  "node %u was left behind: its cluster had lost its quorum and was recovered on "
                  "node %u, as another cluster; writes that only this disk holds are not in that "
                  "cluster. To let the node in, empty its data directory and add it as a new node",
                  host->options.node, from);
        return;
    }
    foreign_cluster_on_recovery(host, from, cluster, DESCENT_SUCCESSOR);
}
