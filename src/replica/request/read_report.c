/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/request/internal.h"

#include <string.h>

#include "base/amount.h"
#include "base/sometimes.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"

/* Usage records are sent once they reach this size. That is far below their limit, so that the next
 * query still has space even if it reads many keys. */
#define PILED_UP_BYTES (REPLICA_USAGE_BYTES_MAX / 16)

static void
send_report(struct replica *replica)
{
    struct host *host = replica->host;
    struct read_report *report = &replica->reads.report;
    const struct peer *leader = host_peer(host, replica_raft_node(raft_leader(replica->raft)));
    skein_assert(report->usage_records.count <= REPLICA_USAGE_BYTES_MAX);
    if (leader) {
        struct wire_writer out = {0};
        struct envelope_read_report message = {
            .group = replica->group,
            .load_bytes = (uint32_t)amount_min(report->load_bytes, UINT32_MAX),
            .usage_records = bytes_borrow(report->usage_records.data, report->usage_records.count)};
        memcpy(message.cluster, host->identity.map.cluster, sizeof message.cluster);
        envelope_put_read_report(&out, &message);
        (void)!outbox_send_writer(host, leader->node, &out);
        wire_writer_deinit(&out);
    }
    wire_writer_deinit(&report->usage_records);
    *report = (struct read_report){0};
}

struct wire_writer *
read_report_usage(struct replica *replica)
{
    if (replica_is_leader(replica))
        return NULL;
    if (replica->reads.report.usage_records.count >= PILED_UP_BYTES)
        send_report(replica);
    return &replica->reads.report.usage_records;
}

void
read_report_send_usage(struct replica *replica)
{
    if (replica->reads.report.usage_records.count > 0)
        send_report(replica);
}

void
read_report_tick(struct replica *replica)
{
    if (replica->reads.report.usage_records.count > 0 || replica->reads.report.load_bytes > 0)
        send_report(replica);
}

void
read_report_on_message(struct host *host, struct bytes message)
{
    const struct replica_machine_ops *ops = host->options.machine_ops;
    struct envelope_read_report report;
    if (envelope_get_read_report(message, &report) < 0) {
        host->counters.undecodable_dropped++;
        return;
    }
    struct replica *replica = host_group(host, report.group);
    if (!replica || !replica->raft || !replica_is_leader(replica) ||
        memcmp(report.cluster, host->identity.map.cluster, sizeof report.cluster) != 0)
        return;
    sometimes("reads.reported");
    replica->load_now.bytes += report.load_bytes;
    if (ops->take_usage_records && !replica->load && !replica_is_halted(replica))
        ops->take_usage_records(replica->machine, report.usage_records);
}
