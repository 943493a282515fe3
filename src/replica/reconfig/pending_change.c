/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/reconfig/reconfig.h"

#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "replica/membership/indexes.h"
#include "replica/membership/member_change.h"
#include "replica/replica.h"
#include "replica/send/outbox.h"
#include "replica/state/replica.h"
#include "skein/error.h"

#define PENDING_CHANGE_NS (500 * MS_NS)

static void
tell_all(struct replica *replica)
{
    struct host *host = replica->host;
    const struct replica_change_status *status = &replica->change.status;
    struct envelope_pending_change report = {.term = replica->change.term,
                                             .id = status->id,
                                             .state = (uint8_t)status->state,
                                             .failure = status->failure};
    memcpy(report.cluster, host->identity.map.cluster, sizeof report.cluster);
    snprintf(report.note, sizeof report.note, "%.200s", status->note);
    for (uint32_t i = 0; i < host->peer_count; i++) {
        struct wire_writer out = {0};
        if (peer_at(host, i)->is_removed)
            continue;
        envelope_put_pending_change(&out, &report);
        (void)!outbox_send_writer(host, peer_at(host, i)->node, &out);
        wire_writer_deinit(&out);
    }
}

void
pending_change_tick(struct host *host, uint64_t now_ns)
{
    struct replica *replica = host->groups[0]; /* changes are given to the first Raft group */
    enum replica_change_state state = replica->change.status.state;
    bool again = state == REPLICA_CHANGE_RUNNING && now_ns >= replica->pending_change.next_ns;
    bool another = replica->change.status.id != replica->pending_change.told_id;
    if (state == REPLICA_CHANGE_NONE ||
        (!again && !another && state == replica->pending_change.told_state))
        return;
    replica->pending_change.next_ns = now_ns + PENDING_CHANGE_NS;
    replica->pending_change.told_id = replica->change.status.id;
    replica->pending_change.told_state = state;
    tell_all(replica);
}

void
pending_change_on_message(struct host *host, uint32_t from, struct bytes message)
{
    struct envelope_pending_change report;
    struct replica *replica = host->groups[0];
    if (envelope_get_pending_change(message, &report) < 0 || report.state > REPLICA_CHANGE_FAILED) {
        host->counters.undecodable_dropped++;
        return;
    }
    if (memcmp(report.cluster, host->identity.map.cluster, sizeof report.cluster) != 0 ||
        report.term < replica->pending_change.heard.term)
        return;
    replica->pending_change.heard = report;
    replica->pending_change.heard_from = from;
}

void
replica_change_status(const struct replica *replica, struct replica_change_status *out_status)
{
    const struct envelope_pending_change *heard = &replica->pending_change.heard;
    uint32_t leader = replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
    if (heard->id == 0 || heard->term <= replica->change.term) {
        *out_status = replica->change.status;
        return;
    }
    *out_status = (struct replica_change_status){
        .id = heard->id, .state = heard->state, .failure = heard->failure};
    snprintf(out_status->note, sizeof out_status->note, "%s", heard->note);
    if (heard->state != REPLICA_CHANGE_RUNNING || leader == 0 ||
        raft_term(replica->raft) <= heard->term)
        return;
    out_status->state = REPLICA_CHANGE_FAILED;
    out_status->failure = -SKEIN_ENOTLEADER;
    snprintf(out_status->note, sizeof out_status->note,
             "node %u, which ran the change, lost leadership: send it to node %u again to finish "
             "it (last status: %.100s)",
             replica->pending_change.heard_from, leader, heard->note);
}
