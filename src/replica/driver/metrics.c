/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>

#include "replica/driver/host.h"
#include "replica/inspect.h"
#include "replica/peer/balance.h"
#include "replica/peer/claim.h"
#include "replica/replica.h"
#include "replica/state/replica.h"
#include "replica/txn/participant.h"
#include "skein/metrics.h"
#include "skein/shard.h"

/* What a row shows of all groups: their sum. */
static int64_t
sum(const struct host *host, int64_t (*of)(const struct replica *replica))
{
    int64_t total = 0;
    for (uint32_t i = 0; i < host->group_count; i++)
        total += of(host->groups[i]);
    return total;
}

static struct raft_figures
figures_of(const struct replica *replica)
{
    return replica->raft ? raft_figures(replica->raft) : (struct raft_figures){0};
}

static struct sessions_stats
session_stats_of(const struct replica *replica)
{
    struct sessions_stats stats;
    sessions_stats(replica->sessions, &stats);
    return stats;
}

static struct txn_status
txn_status_of(const struct replica *replica)
{
    struct txn_status status;
    txn_status(replica, &status);
    return status;
}

#define SUM_READER(NAME, EXPRESSION)                  \
    static int64_t NAME##_of(const struct replica *r) \
    {                                                 \
        return (int64_t)(EXPRESSION);                 \
    }                                                 \
    static int64_t read_##NAME(const void *object)    \
    {                                                 \
        return sum(object, NAME##_of);                \
    }

SUM_READER(leads, replica_leads(r))
SUM_READER(load, balance_of(r))
SUM_READER(commit, figures_of(r).commit)
SUM_READER(last, figures_of(r).last_index)
SUM_READER(applied, r->applied_index)
SUM_READER(log_bytes, figures_of(r).log_bytes)
SUM_READER(invalid, figures_of(r).dropped)
SUM_READER(leader_changes, r->leader_changes)
SUM_READER(entries_applied, r->entries_applied)
SUM_READER(proposals, r->counters.proposals)
SUM_READER(reads, r->counters.reads)
SUM_READER(lease_reads, r->counters.lease_reads)
SUM_READER(follower_reads, r->counters.follower_reads)
SUM_READER(stale_reads, r->counters.stale_reads)
SUM_READER(sessions, session_stats_of(r).count)
SUM_READER(session_reply_bytes, session_stats_of(r).reply_bytes)
SUM_READER(sessions_expired, session_stats_of(r).expired)
SUM_READER(locks, txn_status_of(r).lock_count)
SUM_READER(transaction_records, txn_status_of(r).record_count)
SUM_READER(lock_waiters, txn_status_of(r).parked_count)
SUM_READER(lock_waits, txn_status_of(r).waits)
SUM_READER(transactions_recovered, txn_status_of(r).recovered)
SUM_READER(forwarded, r->counters.forwarded)
SUM_READER(inquiries, r->outcomes.inquiry_count)
SUM_READER(checkpoints, r->counters.checkpoints_taken)
SUM_READER(checkpoint_failures, r->checkpoint.failures)
SUM_READER(checkpoint_failing, r->checkpoint.failure < 0)
SUM_READER(snapshots_sent, r->counters.snapshots_sent)
SUM_READER(states_replaced, r->counters.states_replaced)
SUM_READER(snapshots_installed, r->counters.snapshots_installed)
SUM_READER(scrubbed_bytes, r->counters.scrubbed_bytes)
SUM_READER(scrub_findings, r->counters.scrub_findings)
SUM_READER(snapshots_resumed, r->counters.snapshots_resumed)

static int64_t
read_phase_failed(const void *object)
{
    return ((const struct host *)object)->failure < 0;
}

static int64_t
read_term(const void *object)
{
    const struct host *host = object;
    uint64_t highest = 0;
    for (uint32_t i = 0; i < host->group_count; i++)
        if (host->groups[i]->raft && raft_term(host->groups[i]->raft) > highest)
            highest = raft_term(host->groups[i]->raft);
    return (int64_t)highest;
}

static int64_t
read_members(const void *object)
{
    return ((const struct host *)object)->groups[0]->config.count;
}

static int64_t
read_other_cluster(const void *object)
{
    return replica_foreign_cluster_node(((const struct host *)object)->groups[0]) != 0;
}

static struct replica_link_stats
link_of(const void *object)
{
    const struct host *host = object;
    struct replica_link_stats stats = {0};
    host->link->ops->stats(host->link, &stats);
    return stats;
}

#define LINK_READER(FIELD)                          \
    static int64_t read_##FIELD(const void *object) \
    {                                               \
        return (int64_t)link_of(object).FIELD;      \
    }

LINK_READER(sent)
LINK_READER(received)
LINK_READER(sent_bytes)
LINK_READER(received_bytes)
LINK_READER(dropped_queue_full)
LINK_READER(dropped_unconnected)
LINK_READER(refused)
LINK_READER(welcomed_older)

static const struct skein_metric rows[] = {
    {"skein_replica_leads", "Raft groups that this node leads and serves.", SKEIN_GAUGE,
     .read = read_leads},
    {"skein_replica_load",
     "This node's load as a leader: its requests per second plus its KiB per second.", SKEIN_GAUGE,
     .read = read_load},
    {"skein_replica_leaders_moved_total", "Raft groups transferred to a less busy node.",
     SKEIN_COUNTER, SKEIN_FIELD(struct host, balance.leaders_moved)},
    {"skein_replica_failed", "1 if this node has stopped serving after a disk failure.",
     SKEIN_GAUGE, .read = read_phase_failed},
    {"skein_replica_other_cluster",
     "1 if a node of another cluster with the same name has sent a message in the last 10 s.",
     SKEIN_GAUGE, .read = read_other_cluster, .merge = SKEIN_MERGE_MAX},
    {"skein_replica_term", "The highest current term among this node's Raft groups.", SKEIN_GAUGE,
     .read = read_term, .merge = SKEIN_MERGE_MAX},
    {"skein_replica_members", "Members of the Raft group, as this node knows them.", SKEIN_GAUGE,
     .read = read_members, .merge = SKEIN_MERGE_MAX},
    {"skein_replica_leader_changes_total", "Changes of leader or role this node saw.",
     SKEIN_COUNTER, .read = read_leader_changes},
    {"skein_replica_entries_applied_total", "Log entries applied since the start.", SKEIN_COUNTER,
     .read = read_entries_applied},
    {"skein_replica_commit_index", "The Raft commit index, summed over Raft groups.", SKEIN_GAUGE,
     .read = read_commit},
    {"skein_replica_applied_index", "The last applied log index, summed over Raft groups.",
     SKEIN_GAUGE, .read = read_applied},
    {"skein_replica_last_index", "The last log index, summed over Raft groups.", SKEIN_GAUGE,
     .read = read_last},
    {"skein_replica_log_memory_bytes", "Payload of the log entries kept in memory.", SKEIN_GAUGE,
     .read = read_log_bytes},
    {"skein_replica_pending_bytes",
     "Size of this node's unfinished requests; see --pending-bytes-max.", SKEIN_GAUGE,
     SKEIN_FIELD(struct host, requests.pending_bytes)},
    {"skein_replica_proposals_total", "Writes submitted on this node.", SKEIN_COUNTER,
     .read = read_proposals},
    {"skein_replica_reads_total", "Reads submitted on this node.", SKEIN_COUNTER,
     .read = read_reads},
    {"skein_replica_follower_reads_total",
     "Linearizable reads that this follower answered instead of forwarding them.", SKEIN_COUNTER,
     .read = read_follower_reads},
    {"skein_replica_lease_reads_total", "Lease reads answered without a round trip.", SKEIN_COUNTER,
     .read = read_lease_reads},
    {"skein_replica_stale_reads_total", "Stale reads answered without a round trip.", SKEIN_COUNTER,
     .read = read_stale_reads},
    {"skein_replica_sessions", "Open client sessions for exactly-once writes.", SKEIN_GAUGE,
     .read = read_sessions},
    {"skein_replica_session_reply_bytes", "Size of the replies kept for retries.", SKEIN_GAUGE,
     .read = read_session_reply_bytes},
    {"skein_replica_sessions_expired_total", "Client sessions ended because nobody used them.",
     SKEIN_COUNTER, .read = read_sessions_expired},
    {"skein_replica_locks", "Locks that transactions across partitions hold.", SKEIN_GAUGE,
     .read = read_locks},
    {"skein_replica_transaction_records", "Transactions that hold locks or have just committed.",
     SKEIN_GAUGE, .read = read_transaction_records},
    {"skein_replica_lock_waiters", "Requests that are waiting for a lock.", SKEIN_GAUGE,
     .read = read_lock_waiters},
    {"skein_replica_lock_waits_total", "Requests that had to wait for a lock.", SKEIN_COUNTER,
     .read = read_lock_waits},
    {"skein_replica_transactions_recovered_total",
     "Transactions that were resolved because their coordinator stopped answering.", SKEIN_COUNTER,
     .read = read_transactions_recovered},
    {"skein_replica_forwarded_total", "Requests forwarded to the leader.", SKEIN_COUNTER,
     .read = read_forwarded},
    {"skein_replica_inquiries_total",
     "Times that a peer asked this leader for the outcome of an unanswered forwarded write.",
     SKEIN_COUNTER, .read = read_inquiries},
    {"skein_replica_checkpoints_total", "Checkpoints written.", SKEIN_COUNTER,
     .read = read_checkpoints},
    {"skein_replica_checkpoint_failures_total", "Checkpoints that could not be written.",
     SKEIN_COUNTER, .read = read_checkpoint_failures},
    {"skein_replica_checkpoint_failing",
     "Raft groups whose last checkpoint failed, so that their log keeps growing.", SKEIN_GAUGE,
     .read = read_checkpoint_failing},
    {"skein_replica_scrubbed_bytes_total", "Bytes of checkpoints that were read again and checked.",
     SKEIN_COUNTER, .read = read_scrubbed_bytes},
    {"skein_replica_scrub_findings_total", "Corrupt checkpoints found by scrubbing.", SKEIN_COUNTER,
     .read = read_scrub_findings},
    {"skein_replica_snapshots_sent_total", "Snapshots sent to other nodes.", SKEIN_COUNTER,
     .read = read_snapshots_sent},
    {"skein_replica_states_replaced_total",
     "Times that this node replaced damaged or diverged data with a peer's copy, excluding "
     "partitions.",
     SKEIN_COUNTER, .read = read_states_replaced},
    {"skein_replica_snapshots_installed_total", "Snapshots installed from other nodes.",
     SKEIN_COUNTER, .read = read_snapshots_installed},
    {"skein_replica_snapshot_sent_bytes_total",
     "Bytes of snapshots and backups that left this node.", SKEIN_COUNTER,
     SKEIN_FIELD(struct host, counters.snapshot_bytes_sent)},
    {"skein_replica_snapshots_resumed_total", "Interrupted snapshot transfers that were resumed.",
     SKEIN_COUNTER, .read = read_snapshots_resumed},
    {"skein_link_sent_total", "Messages sent to peers.", SKEIN_COUNTER, .read = read_sent},
    {"skein_link_received_total", "Messages received from peers.", SKEIN_COUNTER,
     .read = read_received},
    {"skein_link_sent_bytes_total", "Bytes sent to peers.", SKEIN_COUNTER, .read = read_sent_bytes},
    {"skein_link_received_bytes_total", "Bytes received from peers.", SKEIN_COUNTER,
     .read = read_received_bytes},
    {"skein_link_refused_total", "Handshakes and frames that broke the peers' protocol.",
     SKEIN_COUNTER, .read = read_refused},
    {"skein_link_welcomed_older_total",
     "Connections accepted from nodes that speak an older version of the protocol.", SKEIN_COUNTER,
     .read = read_welcomed_older},
};

/* Everything that is thrown away, under a reason. */
static const struct {
    const char *reason;
    struct skein_metric row;
} drops[] = {
#define DROP(REASON, ...)                                                                          \
    {                                                                                              \
        REASON,                                                                                    \
        {                                                                                          \
            "skein_link_dropped_total", "Messages dropped, by reason.", SKEIN_COUNTER, __VA_ARGS__ \
        }                                                                                          \
    }
    DROP("queue_full", .read = read_dropped_queue_full),
    DROP("unconnected", .read = read_dropped_unconnected),
    DROP("forged", SKEIN_FIELD(struct host, counters.forged_dropped)),
    DROP("undecodable", SKEIN_FIELD(struct host, counters.undecodable_dropped)),
    DROP("inbox_full", SKEIN_FIELD(struct host, counters.inbox_dropped)),
    DROP("snapshot_busy", SKEIN_FIELD(struct host, counters.chunks_dropped)),
    DROP("senseless", .read = read_invalid),
#undef DROP
};

#define VERDICT_READER(NAME, VERDICT)                   \
    static int64_t read_##NAME(const void *object)      \
    {                                                   \
        const struct host *host = object;               \
        struct replica_link_stats stats = {0};          \
        if (host->link_started)                         \
            host->link->ops->stats(host->link, &stats); \
        return (int64_t)stats.verdicts[VERDICT];        \
    }

VERDICT_READER(unknown_node, LINK_WRONG_NODE)
VERDICT_READER(wrong_key, LINK_WRONG_KEY)
VERDICT_READER(plaintext, LINK_NEEDS_KEY)
VERDICT_READER(ticket_invalid, LINK_TICKET_INVALID)
VERDICT_READER(ticket_expired, LINK_TICKET_EXPIRED)
VERDICT_READER(ticket_used, LINK_TICKET_USED)
VERDICT_READER(ticket_conflict, LINK_TICKET_CONFLICT)
VERDICT_READER(foreign, LINK_OTHER_CLUSTER)
VERDICT_READER(replaced, LINK_REPLACED)

static const struct {
    const char *reason;
    struct skein_metric row;
} denials[] = {
#define DENIAL(NAME)                                                                              \
    {                                                                                             \
#NAME,                                                                                    \
        {                                                                                         \
            "skein_link_denied_total", "Connections of nodes that were not admitted, by reason.", \
                SKEIN_COUNTER, .read = read_##NAME                                                \
        }                                                                                         \
    }
    DENIAL(unknown_node),    DENIAL(wrong_key),      DENIAL(plaintext),
    DENIAL(ticket_invalid),  DENIAL(ticket_expired), DENIAL(ticket_used),
    DENIAL(ticket_conflict), DENIAL(foreign),        DENIAL(replaced),
#undef DENIAL
};

void
host_metrics_open(struct host *host)
{
    struct skein_metrics *metrics = skein_shard_metrics();
    /* A registry that is full has counted it: nothing else is lost. */
    (void)!skein_metrics_add(metrics, host, rows, BASE_COUNT_OF(rows), NULL, 0);
    for (size_t i = 0; i < BASE_COUNT_OF(drops); i++) {
        struct skein_label label = {"reason", drops[i].reason};
        (void)!skein_metrics_add(metrics, host, &drops[i].row, 1, &label, 1);
    }
    for (size_t i = 0; i < BASE_COUNT_OF(denials); i++) {
        struct skein_label label = {"reason", denials[i].reason};
        (void)!skein_metrics_add(metrics, host, &denials[i].row, 1, &label, 1);
    }
}

void
host_metrics_close(struct host *host)
{
    skein_metrics_remove(skein_shard_metrics(), host);
}

/* ---- partitions ---- */

static int64_t
term_of(const struct replica *replica)
{
    return replica->raft ? (int64_t)raft_term(replica->raft) : 0;
}

#define ONE_READER(NAME)                               \
    static int64_t read_one_##NAME(const void *object) \
    {                                                  \
        return NAME##_of(object);                      \
    }

ONE_READER(leads)
ONE_READER(term)
ONE_READER(commit)
ONE_READER(applied)
ONE_READER(leader_changes)
ONE_READER(checkpoint_failing)

/* Few, because a node may have 1,024 partitions. */
static const struct skein_metric partition_rows[] = {
    {"skein_partition_leads", "1 if this node leads the partition and serves it.", SKEIN_GAUGE,
     .read = read_one_leads},
    {"skein_partition_term", "The partition's Raft term.", SKEIN_GAUGE, .read = read_one_term},
    {"skein_partition_commit_index", "The partition's last committed entry.", SKEIN_GAUGE,
     .read = read_one_commit},
    {"skein_partition_applied_index", "The last entry that this replica has applied.", SKEIN_GAUGE,
     .read = read_one_applied},
    {"skein_partition_leader_changes_total", "Changes of leader or role that this replica saw.",
     SKEIN_COUNTER, .read = read_one_leader_changes},
    {"skein_partition_checkpoint_failing", "1 if the partition's last checkpoint failed.",
     SKEIN_GAUGE, .read = read_one_checkpoint_failing},
};

void
replica_add_partition_metrics(const struct replica *replica, uint32_t id)
{
    char number[16];
    snprintf(number, sizeof number, "%u", id);
    (void)!skein_metrics_add(skein_shard_metrics(), replica, partition_rows,
                             BASE_COUNT_OF(partition_rows),
                             &(struct skein_label){"partition", number}, 1);
}
