/* SPDX-License-Identifier: Apache-2.0 */
/* Calls to peers of release 0.2.0. */
#include "cluster/compat/peers.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/replica_reports.h"

#define PROBE_NS (500 * MS_NS)

/* Version 0.2.0 sends no report, but two of its calls begin with a read barrier. */
void
compat_probe_replicas(struct partition_shard *shard, bool has_map,
                      struct replica_reports *replica_reports)
{
    struct partition_call *calls = mem_alloc(replica_reports->count * sizeof *calls);
    size_t *places = mem_alloc(replica_reports->count * sizeof *places);
    uint32_t count = 0;
    for (size_t i = 0; i < replica_reports->count; i++) {
        const struct replica_report *replica_report = replica_reports_at(replica_reports, i);
        if (!replica_report->is_older || (!has_map && replica_report->partition > 0))
            continue;
        places[count] = i;
        calls[count++] =
            (struct partition_call){has_map ? PARTITION_GENERATION : PARTITION_MAP_READ,
                                    has_map ? replica_report->partition : PARTITION_DIRECTORY,
                                    replica_report->node,
                                    {.kind = REPLICA_READ}};
    }
    partition_call_all(shard, calls, count, skein_deadline_in(PROBE_NS));
    for (uint32_t i = 0; i < count; i++) {
        if (calls[i].call.status == 0)
            replica_reports->list[places[i]].state = REPLICA_REPORT_CURRENT;
        bytes_unref(&calls[i].call.reply);
    }
    mem_free(places);
    mem_free(calls);
}

/* Version 0.2.0 takes the request for a report as one for a partition that it does not lead. */
int
compat_reply_status(const struct partition_call *call, int status)
{
    if (call->partition == PARTITION_ASK && status == -SKEIN_ENOTLEADER)
        return -SKEIN_EFORMAT;
    return status;
}

/* The next member after @node that has a registry and is up, or 0. */
static uint32_t
next_member(struct partition_shard *shard, uint32_t node)
{
    const struct partition_map *map = partition_shard_map(shard);
    for (uint32_t i = 0; map && i < map->node_count; i++) {
        const struct partition_node *one = partition_node_at(map, i); /* ascending */
        if (one->peer.node > node && (one->flags & PARTITION_NODE_ROOT) &&
            !(one->flags & PARTITION_NODE_NO_DATA) && partition_node_is_up(shard, one->peer.node))
            return one->peer.node;
    }
    return 0;
}

/* Version 0.2.0 refuses the request unread, but another member may be upgraded already. */
void
compat_call_root(struct partition_shard *shard, struct partition_call *call, uint64_t deadline_ns)
{
    const struct replica_call request = call->call;
    do {
        call->call = request;
        partition_call_all(shard, call, 1, deadline_ns);
        if (call->call.status != -SKEIN_EPROTO)
            return;
        call->node = next_member(shard, call->node);
    } while (call->node);
    call->call.status = -SKEIN_EFORMAT;
}
