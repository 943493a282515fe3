/* SPDX-License-Identifier: Apache-2.0 */
/* Offers this node's shortage (peer/shortage.h) to the nodes of the map. */
#include "peer/shortage.h"

#include "cluster/partition/internal.h"
#include "cluster/partition/timeouts.h"
#include "peer/durations.h"

/* Near a limit, writes measure far more often than a repeat can be due. */
#define OFFER_GAP_NS (PEER_REPORT_EARLY_NS / 2)

void
partition_offer_shortage(struct partition_shard *shard, unsigned excluded_flags, bool has_changed)
{
    struct partition_host *host = shard->host;
    skein_assert(shard->index == 0);
    if (!shard->map || (!has_changed && skein_now_ns() < host->next_offer_ns))
        return;
    host->next_offer_ns = skein_deadline_in(OFFER_GAP_NS);
    const struct report_timing timing = {partition_timeouts(shard)};
    for (uint32_t i = 0; i < shard->map->node_count; i++) {
        const struct partition_node *node = partition_node_at(shard->map, i);
        if (!(node->flags & (PARTITION_NODE_GONE | excluded_flags)))
            reports_offer(reports_of(host->options.link), REPORT_SHORTAGE, node->peer.node, timing);
    }
}
