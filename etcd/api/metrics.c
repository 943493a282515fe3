/* SPDX-License-Identifier: Apache-2.0 */
/* A full registry counts a refusal itself, and the server works without metrics. */
#include "etcd/api/metrics.h"

#include "etcd/api/server.h"
#include "skein/metrics.h"
#include "skein/unstable/metrics.h"

#define KV_SERVICE "/etcdserverpb.KV/"

static const struct skein_histogram_options duration_options = {10000, UINT64_C(60000000000), 1};

/* ---- the server ---- */

static struct skein_replica_status
log_of(const void *server)
{
    struct skein_replica_status status;
    skein_replica_status(skein_node_replica(((const struct etcd_server *)server)->node), &status);
    return status;
}

static int64_t
read_has_leader(const void *server)
{
    return log_of(server).leader_node != 0;
}

static int64_t
read_leads(const void *server)
{
    return log_of(server).leads;
}

static int64_t
read_committed(const void *server)
{
    return (int64_t)log_of(server).commit_index;
}

static int64_t
read_applied(const void *server)
{
    return (int64_t)log_of(server).applied_index;
}

static int64_t
read_alarm(const void *server)
{
    enum etcd_error alarm = etcd_server_alarm(server);
    return alarm == ETCD_CORRUPT ? 2 : alarm == ETCD_NO_SPACE;
}

static int64_t
read_quota(const void *object)
{
    const struct etcd_server *server = object;
    return etcd_memory_quota(&server->memory, server->meta->quota_bytes);
}

#define COUNTER(field) SKEIN_COUNTER, SKEIN_FIELD(struct etcd_server, field)
#define GAUGE(field) SKEIN_GAUGE, SKEIN_FIELD(struct etcd_server, field)
static const struct skein_metric server_rows[] = {
    {"skein_etcd_calls_total", "Calls that have begun.", COUNTER(call_count)},
    {"skein_etcd_failed_calls_total", "Calls that were answered with an error.",
     COUNTER(failed_count)},
    {"skein_etcd_no_space_total", "Writes refused by the quota or the memory limit.",
     COUNTER(metrics.no_space_count)},
    {"skein_etcd_auth_failures_total", "Logins with a wrong name or password.",
     COUNTER(metrics.failed_login_count)},
    {"skein_etcd_alarm", "The active alarm: 1 for NOSPACE, 2 for CORRUPT, or 0 for none.",
     SKEIN_GAUGE, .read = read_alarm},
    {"skein_etcd_quota_bytes", "The quota, or the capacity of the smallest voter if that is lower.",
     SKEIN_GAUGE, .read = read_quota},
    {"skein_etcd_watches", "Watches on this node.", GAUGE(watch_count)},
    {"skein_etcd_events_total", "Events sent to watches.", COUNTER(event_count)},
    {"skein_etcd_indexed_changes_total",
     "Changes that were indexed so that lagging watches can catch up.",
     COUNTER(slices.index.read_count)},

    {"etcd_server_has_leader", "1 if this node knows a leader.", SKEIN_GAUGE,
     .read = read_has_leader},
    {"etcd_server_is_leader", "1 if this node leads.", SKEIN_GAUGE, .read = read_leads},
    {"etcd_server_leader_changes_seen_total", "Leaders that this node has seen.",
     COUNTER(metrics.leader_count)},
    {"etcd_server_proposals_committed_total", "The last committed entry.", SKEIN_COUNTER,
     .read = read_committed},
    {"etcd_server_proposals_applied_total", "The last applied entry.", SKEIN_COUNTER,
     .read = read_applied},
    {"etcd_server_proposals_pending", "Writes of this node that await their outcome.",
     GAUGE(metrics.pending_write_count)},
    {"etcd_server_proposals_failed_total", "Writes of this node whose replication failed.",
     COUNTER(metrics.failed_write_count)},
    {"etcd_network_client_grpc_received_bytes_total", "The size of the clients' requests.",
     COUNTER(metrics.received_bytes)},
    {"etcd_network_client_grpc_sent_bytes_total", "The size of the responses to clients.",
     COUNTER(metrics.sent_bytes)},
};

#define META(field) SKEIN_GAUGE, SKEIN_FIELD(struct etcd_meta, field)
static const struct skein_metric meta_rows[] = {
    {"skein_etcd_revision", "The newest revision on this node.", META(revision)},
    {"skein_etcd_compacted_revision", "The revision of the last compaction.", META(compacted)},
    {"skein_etcd_keys", "Keys that exist.", META(key_count)},
    {"skein_etcd_leases", "Leases that exist.", META(lease_count)},
    {"skein_etcd_live_bytes", "The size of the data that counts toward the quota.",
     META(live_bytes)},
    {"skein_etcd_history_bytes", "The size of the replaced values and deletions that are kept.",
     META(history_bytes)},
    {"skein_etcd_importing", "1 while an import is running and clients are refused.",
     META(is_importing)},
};

/* etcd's alerts divide the size by the quota, so the size is what counts toward the quota. */
static const struct {
    const char *name, *in_etcd;
} aliases[] = {
    {"skein_etcd_live_bytes", "etcd_mvcc_db_total_size_in_bytes"},
    {"skein_etcd_live_bytes", "etcd_mvcc_db_total_size_in_use_in_bytes"},
    {"skein_etcd_quota_bytes", "etcd_server_quota_backend_bytes"},
    {"skein_wal_sync_seconds", "etcd_disk_wal_fsync_duration_seconds"},
    {"skein_link_sent_bytes_total", "etcd_network_peer_sent_bytes_total"},
    {"skein_link_received_bytes_total", "etcd_network_peer_received_bytes_total"},
};

int
etcd_metrics_open(struct etcd_server *server)
{
    struct etcd_metrics *metrics = &server->metrics;
    int rc = skein_histogram_open(&metrics->durations, &duration_options);
    for (size_t i = 0; rc == 0 && i < ETCD_COUNT_OF(aliases); i++)
        rc = skein_metrics_alias(skein_shard_metrics(), aliases[i].name, aliases[i].in_etcd);
    return rc < 0 ? rc
                  : skein_metrics_add(skein_shard_metrics(), server, server_rows,
                                      ETCD_COUNT_OF(server_rows), NULL, 0);
}

void
etcd_metrics_add_state(struct etcd_server *server)
{
    (void)!skein_metrics_add(skein_shard_metrics(), server->meta, meta_rows,
                             ETCD_COUNT_OF(meta_rows), NULL, 0);
}

void
etcd_metrics_close(struct etcd_server *server)
{
    struct etcd_metrics *metrics = &server->metrics;
    skein_metrics_remove(skein_shard_metrics(), server);
    skein_metrics_remove(skein_shard_metrics(), server->meta);
    skein_histogram_close(metrics->durations);
    metrics->durations = NULL;
}

/* ---- calls ---- */

void
etcd_metrics_begin(const struct etcd_call *call)
{
    call->server->call_count++;
    call->server->metrics.received_bytes += call->request.count;
}

void
etcd_metrics_end(const struct etcd_call *call, enum etcd_error error, uint64_t began_ns)
{
    struct etcd_metrics *metrics = &call->server->metrics;
    call->server->failed_count += error && error != ETCD_CANCELED;
    metrics->no_space_count += error == ETCD_NO_SPACE;
    metrics->failed_login_count += error == ETCD_AUTH_FAILED || error == ETCD_NO_PASSWORD_USER;
    if (!call->method->server_streams &&
        strncmp(call->method->grpc_path, KV_SERVICE, strlen(KV_SERVICE)) == 0)
        skein_histogram_record(metrics->durations, skein_now_ns() - began_ns);
}
