/* SPDX-License-Identifier: Apache-2.0 */
#include "cluster/compat/peers.h"
#include "cluster/partition/internal.h"
#include "cluster/partition/replica_reports.h"

#define PROBE_NS (500 * PARTITION_MS)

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
