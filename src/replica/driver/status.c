/* SPDX-License-Identifier: Apache-2.0 */
#include "base/mem.h"
#include "replica/peer/balance.h"
#include "replica/peer/status_msg.h"
#include "replica/reconfig/join_wait.h"
#include "replica/recovery/lost_quorum.h"
#include "replica/replica.h"
#include "replica/send/send.h"
#include "replica/state/replica.h"
#include "replica/submit.h"

#include <stdio.h>
#include <string.h>

const char *
replica_phase_name(enum replica_phase phase)
{
    switch (phase) {
    case REPLICA_FORMING:
        return "forming";
    case REPLICA_JOINING:
        return "joining";
    case REPLICA_RUNNING:
        return "running";
    case REPLICA_FAILED:
        return "failed";
    }
    return "?";
}

const char *
replica_level_name(enum replica_level level)
{
    switch (level) {
    case REPLICA_LINEARIZABLE:
        return "linearizable";
    case REPLICA_LEASE:
        return "lease";
    case REPLICA_FOLLOWER:
        return "follower";
    case REPLICA_STALE:
        return "stale";
    }
    return NULL;
}

void
replica_status(struct replica *replica, struct replica_status *out_status)
{
    skein_assert(replica->host->magic == REPLICA_MAGIC);
    *out_status = replica->counters;
    out_status->forged_dropped = replica->host->counters.forged_dropped;
    out_status->undecodable_dropped = replica->host->counters.undecodable_dropped;
    out_status->inbox_dropped = replica->host->counters.inbox_dropped;
    out_status->snapshot_bytes_sent = replica->host->counters.snapshot_bytes_sent;
    out_status->chunks_dropped = replica->host->counters.chunks_dropped;
    out_status->load = balance_of(replica);
    out_status->leaders_moved = replica->host->balance.leaders_moved;
    out_status->phase = replica->phase;
    out_status->repairing = replica->repairing;
    out_status->node = replica->host->options.node;
    memcpy(out_status->cluster_id, replica->host->identity.map.cluster, 16);
    out_status->log_time_ms = replica->log_time_ms;
    out_status->edition = replica->edition;
    out_status->checkpoint_index = replica->checkpoint.index;
    if (replica->raft) {
        raft_status(replica->raft, &out_status->raft);
        out_status->leader_node = beat_leader(replica);
        out_status->leader_client = status_msg_client(replica->host, out_status->leader_node);
    }
    if (replica->host->wal) {
        struct wal_stats stats;
        wal_stats(replica->host->wal, &stats);
        out_status->log_writes = stats.writes;
        out_status->log_write_bytes = stats.write_bytes;
    }
    if (replica->host->link->ops->stats)
        replica->host->link->ops->stats(replica->host->link, &out_status->link);
    const char *why = join_wait_own(replica->host);
    if (why)
        snprintf(out_status->waiting_for, sizeof out_status->waiting_for, "admission: %.116s", why);
    else if (replica->phase == REPLICA_FORMING)
        bootstrap_waiting_for(&replica->host->bootstrap, out_status->waiting_for,
                              sizeof out_status->waiting_for);
    else if (replica->raft)
        lost_quorum_text(replica, out_status->waiting_for, sizeof out_status->waiting_for);
}

struct replica *
replica_group(struct replica *any, uint32_t group)
{
    return host_group(any->host, group);
}

uint32_t
replica_group_count(const struct replica *any)
{
    return any->host->group_count;
}

uint64_t
replica_leading_term(const struct replica *replica)
{
    return replica_leads(replica) ? raft_term(replica->raft) : 0;
}

enum replica_phase
replica_phase(const struct replica *replica)
{
    return replica->phase;
}

uint32_t
replica_leader(const struct replica *replica)
{
    return replica->raft ? replica_raft_node(raft_leader(replica->raft)) : 0;
}

bool
replica_is_intact(const struct replica *replica)
{
    return replica->phase == REPLICA_RUNNING && !replica->load && !replica->repairing &&
           !replica->receive.transfer && replica->quarantine.cause == QUARANTINE_NONE;
}

uint64_t
replica_load(const struct replica *replica)
{
    return replica->awake ? balance_of(replica) : 0;
}

uint64_t
replica_log_time_ms(const struct replica *replica)
{
    return replica->log_time_ms;
}

void *
replica_machine(struct replica *replica)
{
    return replica->machine;
}

int
replica_failure(const struct replica *replica, char out_why[512])
{
    if (replica->host->failure < 0)
        memcpy(out_why, replica->host->why, 512);
    return replica->host->failure;
}
