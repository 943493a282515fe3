/* SPDX-License-Identifier: Apache-2.0 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/units.h"
#include "cluster/partition/operator.h"
#include "kv/command/command.h"
#include "replica/replica.h"
#include "replica/status.h"
#include "replica/txn/participant.h"
#include "skein/call.h"
#include "skein/shard.h"
#include "kv/group/group.h"
#include "kv/server/nodes/census.h"
#include "kv/server/local.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/machine.h"
#include "kv/server/shortage.h"
#include "net/addr.h"
#include "table/compactor.h"

#define SURVEYED_ALWAYS_COUNT_MAX 256u
#define SURVEY_AGE_NS_PER_CLIENT UINT64_C(10000)

/*
 * INFO replies with Redis' sections, for the figures that exist here, and a section `skein` with
 * everything that replica_status knows. Every node takes reads and writes, so `role` is master
 * everywhere. The Raft role is `raft_role` in `skein`. That section also has it as `role`, except
 * in the reply to INFO without arguments, which client libraries parse into one map.
 *
 * With several Raft groups, each count is the total of all groups. Figures of a single group (term,
 * commit, voters, peers) are those of group 0, and a line `group_N` gives the main ones for each
 * group. The role is then leader if the node leads any group.
 *
 * In a partitioned cluster, keys, memory and counts are those of this node's replicas, each of
 * which has a line in the section `partitions`. A data node has no group 0, and its role is `data`.
 */

/* The counters that CONFIG RESETSTAT sets back. */
enum counter {
    CONNECTIONS,
    COMMANDS,
    INPUT_BYTES,
    OUTPUT_BYTES,
    REJECTED,
    EXPIRED,
    EVICTED,
    HITS,
    MISSES,
    OVERFLOWS,
    AUTH_FAILURES,
    DENIED,
    BATCHES, /* the first counter that is not in the section `stats` */
    FAILED_BATCHES,
    PROTOCOL_ERRORS,
    TRANSACTIONS_STARTED,
    TRANSACTIONS_COMMITTED,
    TRANSACTIONS_ABORTED,
    TRANSACTIONS_UNKNOWN,
    TRANSACTION_CONFLICTS,
    COUNTER_COUNT
};

struct view {
    struct kv_server *server;
    struct replica_status status;
    struct kv_machine_stats machine; /* totals of all groups and partition replicas */
    struct partition_map_status map_status;
    struct kv_process process;
    uint64_t counters[COUNTER_COUNT];  /* since CONFIG RESETSTAT */
    struct kv_command_stats *commands; /* also since CONFIG RESETSTAT */
    uint32_t led_count;
    bool for_script;
    bool plain; /* no section was named */
    uint64_t now_ns;
};

struct kv_info_base {
    uint64_t counters[COUNTER_COUNT];
    struct kv_command_stats commands;
    uint64_t calls[]; /* in the order of kv_command_at */
};

static void
read_counters(const struct kv_server *server, uint64_t out[COUNTER_COUNT])
{
    const struct kv_server_stats *stats = &server->stats,
                                 *others = &server->collected.workers.stats;
    const struct txn_stats txn = kv_server_transactions(server);
    uint64_t counters[COUNTER_COUNT] = {
        [CONNECTIONS] = stats->connections,
        [COMMANDS] = stats->commands + others->commands,
        [INPUT_BYTES] = stats->input_bytes + others->input_bytes,
        [OUTPUT_BYTES] = stats->output_bytes + others->output_bytes,
        [REJECTED] = stats->rejected,
        [EXPIRED] = server->collected.part_replicas.expired_total,
        [EVICTED] = server->collected.part_replicas.evicted_total,
        [HITS] = server->collected.part_replicas.hit_total,
        [MISSES] = server->collected.part_replicas.miss_total,
        [OVERFLOWS] = server->pubsub.overflow_count + server->collected.workers.overflow_count,
        [AUTH_FAILURES] = server->access.auth_failure_count,
        [DENIED] = server->access.denied_count,
        [BATCHES] = stats->batches + others->batches,
        [FAILED_BATCHES] = stats->failed_batches + others->failed_batches,
        [PROTOCOL_ERRORS] = stats->protocol_errors + others->protocol_errors,
        [TRANSACTIONS_STARTED] = txn.started,
        [TRANSACTIONS_COMMITTED] = txn.committed,
        [TRANSACTIONS_ABORTED] = txn.aborted,
        [TRANSACTIONS_UNKNOWN] = txn.unknown,
        [TRANSACTION_CONFLICTS] = txn.conflicts};
    for (uint32_t i = 0; i < server->group_count; i++) {
        const struct keyspace *keys = kv_machine_keys(replica_machine(kv_server_group(server, i)));
        counters[EXPIRED] += keys->expired_total;
        counters[EVICTED] += keys->evicted_total;
        counters[HITS] += keys->hit_count;
        counters[MISSES] += keys->miss_count;
    }
    memcpy(out, counters, sizeof(counters));
}

static uint64_t
calls_of(const struct kv_server *server, const struct kv_command *command)
{
    bool is_local = command->kind == KV_LOCAL;
    size_t at = (size_t)(command - (is_local ? kv_local_commands : kv_data_commands));
    const uint64_t *others =
        is_local ? server->collected.workers.local : server->collected.workers.data;
    return (is_local ? server->metrics.local : server->metrics.data)[at] +
           (others ? others[at] : 0);
}

static void
read_command_stats(const struct kv_server *server, struct kv_command_stats *out)
{
    *out = server->command_stats;
    if (server->collected.workers.command_stats)
        kv_stats_combine(out, server->collected.workers.command_stats, 1);
}

void
kv_info_reset(struct kv_server *server)
{
    size_t count = kv_data_command_count + kv_local_command_count;
    kv_server_collect_stats(server);
    if (!server->info_base)
        server->info_base = mem_alloc(sizeof(*server->info_base) + count * sizeof(uint64_t));
    read_counters(server, server->info_base->counters);
    read_command_stats(server, &server->info_base->commands);
    for (size_t i = 0; i < count; i++)
        server->info_base->calls[i] = calls_of(server, kv_command_at(i));
}

/* Formats a size as Redis does, such as "1.50M". */
static void
put_size(struct wire_writer *text, const char *name, uint64_t bytes)
{
    double size = (double)bytes / 1024;
    const char *unit = "KMGTPE";
    for (; size >= 1024; unit++)
        size /= 1024;
    kv_local_printf(text, "%s:%" PRIu64 "\r\n", name, bytes);
    if (bytes < 1024)
        kv_local_printf(text, "%s_human:%" PRIu64 "B\r\n", name, bytes);
    else
        kv_local_printf(text, "%s_human:%.2f%c\r\n", name, size, *unit);
}

static void
info_server(struct wire_writer *text, const struct view *view)
{
    uint64_t uptime = (view->now_ns - view->server->opened_ns) / SECOND_NS;
    char version[KV_REDIS_VERSION_BYTES];
    kv_local_printf(text, "redis_version:%s\r\nredis_mode:%s\r\nserver_name:skein\r\n",
                    kv_redis_version(view->server->options.redis_version, version),
                    kv_local_mode(view->server));
    kv_local_printf(text, "arch_bits:%zu\r\nserver_time_usec:%" PRIu64 "\r\n", 8 * sizeof(void *),
                    skein_wall_ns() / 1000);
    kv_local_printf(text, "os:%s\r\nprocess_id:%" PRIu64 "\r\n", view->process.os,
                    view->process.id);
    kv_local_printf(text, "run_id:%s\r\ntcp_port:%u\r\n", view->server->run_id,
                    view->server->ports.addr.port);
    kv_local_printf(text, "uptime_in_seconds:%" PRIu64 "\r\nuptime_in_days:%" PRIu64 "\r\n", uptime,
                    uptime / 86400);
}

/* Looks at every connection, unless there are many and that was done a moment ago. The more there
 * are, the longer a result is used, so INFO takes a bounded share of the time. */
static const struct kv_clients_survey *
survey_clients(struct kv_clients *clients)
{
    struct kv_clients_survey *survey = &clients->survey;
    uint64_t now_ns = skein_now_ns();
    if (clients->count > SURVEYED_ALWAYS_COUNT_MAX && survey->made_ns &&
        now_ns - survey->made_ns < clients->count * SURVEY_AGE_NS_PER_CLIENT)
        return survey;
    *survey = (struct kv_clients_survey){.made_ns = now_ns};
    list_for_each (link, &clients->open) {
        const struct kv_conn *conn = LIST_ENTRY(link, struct kv_conn, link);
        survey->watching_count += conn->watch != NULL;
        if (conn->input.capacity > survey->input_bytes_max)
            survey->input_bytes_max = conn->input.capacity;
        if (conn->sender.peak_bytes > survey->output_bytes_max)
            survey->output_bytes_max = conn->sender.peak_bytes;
    }
    return survey;
}

static void
info_clients(struct wire_writer *text, const struct view *view)
{
    kv_local_printf(text, "connected_clients:%u\r\nmaxclients:%u\r\nblocked_clients:%u\r\n",
                    view->server->clients.count, kv_server_clients_max(view->server),
                    view->server->blocked.count);
    const struct kv_clients_survey *survey = survey_clients(&view->server->clients);
    kv_local_printf(text,
                    "client_recent_max_input_buffer:%zu\r\nclient_recent_max_output_buffer:%zu\r\n"
                    "watching_clients:%u\r\n",
                    survey->input_bytes_max, survey->output_bytes_max, survey->watching_count);
    kv_local_printf(text, "tracking_clients:%u\r\n", view->server->tracking.tracker_count);
    kv_local_printf(text, "pubsub_clients:%u\r\n", view->server->pubsub.client_count);
    kv_local_printf(text, "query_buffer_bytes:%" PRIu64 "\r\nreply_buffer_bytes:%" PRIu64 "\r\n",
                    view->server->buffers.query_bytes, view->server->buffers.reply_bytes);
}

static void
info_memory(struct wire_writer *text, const struct view *view)
{
    const struct table_stats *table = &view->machine.table;
    const struct kv_shortage *shortage = view->server->options.shortage;
    uint64_t used = table->memory_bytes, resident = view->process.resident_bytes;
    uint64_t peak = shortage ? shortage->highest_memory_bytes : used;
    put_size(text, "used_memory", used);
    put_size(text, "used_memory_rss", resident);
    kv_local_printf(text, "allocator_frag_bytes:%" PRIu64 "\r\n", table_memory().free_bytes);
    put_size(text, "used_memory_peak", peak);
    put_size(text, "used_memory_scripts", view->server->scripts.cache.bytes);
    put_size(text, "total_system_memory", view->process.system_memory_bytes);
    kv_local_printf(text,
                    "used_memory_peak_perc:%.2f%%\r\nused_memory_overhead:%" PRIu64
                    "\r\nmem_fragmentation_ratio:%.2f\r\nmem_allocator:libc\r\n",
                    peak ? 100.0 * (double)used / (double)peak : 100.0,
                    used > table->data_bytes ? used - table->data_bytes : 0,
                    used ? (double)resident / (double)used : 1.0);
    kv_local_printf(text, "used_memory_dataset:%" PRIu64 "\r\nnumber_of_cached_scripts:%u\r\n",
                    table->data_bytes, view->server->scripts.cache.count);
    uint8_t lack = shortage ? shortage->own | shortage->peers : 0;
    put_size(text, "maxmemory", shortage ? kv_shortage_limit(shortage) : 0);
    kv_local_printf(text, "shortage:%s\r\n",
                    lack & SHORT_OF_MEMORY ? "memory"
                    : lack                 ? "disk"
                                           : "none");
    kv_local_printf(text, "maxmemory_policy:%s\r\n",
                    kv_evict_policy_name(shortage ? shortage->policy : 0));
    kv_local_printf(text, "memory_room:%" PRIu64 "\r\n",
                    shortage ? shortage->memory.least_bytes : 0);
}

static void
info_persistence(struct wire_writer *text, const struct view *view)
{
    kv_local_printf(text, "loading:0\r\naof_enabled:1\r\naof_last_write_status:%s\r\n",
                    view->status.phase == REPLICA_FAILED ? "err" : "ok");
    /* Monitoring alerts read these fields, so they report health. Every acknowledged write is on
     * disk, and nothing is saved by forking. */
    kv_local_printf(
        text,
        "async_loading:0\r\nrdb_changes_since_last_save:0\r\nrdb_bgsave_in_progress:0\r\n"
        "rdb_last_save_time:%" PRIu64 "\r\nrdb_last_bgsave_status:%s\r\n"
        "aof_rewrite_in_progress:0\r\n",
        skein_wall_ns() / SECOND_NS, view->status.phase == REPLICA_FAILED ? "err" : "ok");
    kv_local_printf(text, "rdb_saves:%" PRIu64 "\r\n", view->status.checkpoints_taken);
}

static void
info_stats(struct wire_writer *text, const struct view *view)
{
    static const char *const names[BATCHES] = {[CONNECTIONS] = "total_connections_received",
                                               [COMMANDS] = "total_commands_processed",
                                               [INPUT_BYTES] = "total_net_input_bytes",
                                               [OUTPUT_BYTES] = "total_net_output_bytes",
                                               [REJECTED] = "rejected_connections",
                                               [EXPIRED] = "expired_keys",
                                               [EVICTED] = "evicted_keys",
                                               [HITS] = "keyspace_hits",
                                               [MISSES] = "keyspace_misses",
                                               [OVERFLOWS] =
                                                   "client_output_buffer_limit_disconnections",
                                               [AUTH_FAILURES] = "acl_access_denied_auth",
                                               [DENIED] = "acl_access_denied_cmd"};
    struct kv_server *server = view->server;
    for (size_t i = 0; i < BASE_COUNT_OF(names); i++)
        kv_local_printf(text, "%s:%" PRIu64 "\r\n", names[i], view->counters[i]);
    uint64_t error_count = 0;
    for (size_t i = 0; i < KV_STATS_ERROR_CODES; i++)
        error_count += view->commands->error_counts[i];
    kv_local_printf(text, "tracking_total_keys:%" PRIu64 "\r\n", server->tracking.distinct_count);
    kv_local_printf(text, "tracking_total_items:%" PRIu64 "\r\n", server->tracking.key_count);
    kv_local_printf(text, "total_error_replies:%" PRIu64 "\r\n", error_count);
    kv_local_printf(text, "instantaneous_ops_per_sec:%" PRIu64 "\r\n",
                    kv_server_commands_per_second(server, view->now_ns) +
                        server->collected.workers.commands_per_second);
    kv_local_printf(text,
                    "pubsub_channels:%" PRIu64 "\r\npubsub_patterns:%" PRIu64
                    "\r\npubsubshard_channels:%" PRIu64 "\r\n",
                    kv_pubsub_topic_count(&server->pubsub, KV_CHANNEL),
                    kv_pubsub_topic_count(&server->pubsub, KV_PATTERN),
                    kv_pubsub_topic_count(&server->pubsub, KV_SHARD_CHANNEL));
}

static void
info_cpu(struct wire_writer *text, const struct view *view)
{
    kv_local_printf(text,
                    "used_cpu_sys:%.6f\r\nused_cpu_user:%.6f\r\n"
                    "used_cpu_sys_children:0.000000\r\nused_cpu_user_children:0.000000\r\n",
                    (double)view->process.system_us / 1e6, (double)view->process.user_us / 1e6);
}

static void
info_commandstats(struct wire_writer *text, const struct view *view)
{
    const struct kv_info_base *base = view->server->info_base;
    const struct kv_command *command;
    for (size_t i = 0; (command = kv_command_at(i)); i++) {
        const struct kv_command_stat *stat = &view->commands->rows[kv_stats_row(command)];
        uint64_t received = calls_of(view->server, command) - (base ? base->calls[i] : 0);
        uint64_t calls = received > stat->rejected_count ? received - stat->rejected_count : 0;
        if (received)
            kv_local_printf(text,
                            "cmdstat_%s:calls=%" PRIu64 ",usec=%" PRIu64
                            ",usec_per_call=%.2f,rejected_calls=%" PRIu64 ",failed_calls=%" PRIu64
                            "\r\n",
                            command->name, calls, stat->took_ns / 1000,
                            calls ? (double)stat->took_ns / 1000 / (double)calls : 0.0,
                            stat->rejected_count, stat->failed_count);
    }
}

static void
info_errorstats(struct wire_writer *text, const struct view *view)
{
    for (size_t i = 0; kv_stats_error_code(i); i++)
        if (view->commands->error_counts[i])
            kv_local_printf(text, "errorstat_%s:count=%" PRIu64 "\r\n", kv_stats_error_code(i),
                            view->commands->error_counts[i]);
}

static void
info_replication(struct wire_writer *text, const struct view *view)
{
    const struct raft_config *config = &view->status.raft.config;
    kv_local_printf(text, "role:%s\r\nconnected_slaves:%u\r\nmaster_repl_offset:%" PRIu64 "\r\n",
                    view->server->options.is_witness ? "witness"
                                                     : "master", /* load balancers check this */
                    config->count ? config->count - 1 : 0, view->status.raft.applied);
}

/* Redis lists its modules here. Skein has none, so the section is empty. */
static void
info_modules(struct wire_writer *text, const struct view *view)
{
}

static void
info_cluster(struct wire_writer *text, const struct view *view)
{
    kv_local_printf(text, "cluster_enabled:%d\r\n",
                    view->server->options.redis_mode != KV_REDIS_STANDALONE);
}

static void
info_keyspace(struct wire_writer *text, const struct view *view)
{
    for (size_t i = 0; i < KV_DB_COUNT; i++)
        if (view->machine.dbs[i].key_count)
            kv_local_printf(text, "db%zu:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=0\r\n", i,
                            view->machine.dbs[i].key_count,
                            view->machine.dbs[i].expiring_key_count);
}

static void
skein_identity(struct wire_writer *text, const struct view *view)
{
    const struct replica_status *status = &view->status;
    bool leads = view->server->group_count > 1 && view->led_count;
    kv_local_printf(text, "phase:%s\r\nwaiting_for:%.127s\r\nnode:%u\r\nraft_id:%016" PRIx64 "\r\n",
                    replica_phase_name(status->phase), status->waiting_for, status->node,
                    status->raft.id);
    kv_local_printf(text, "cluster_id:");
    for (size_t i = 0; i < sizeof(status->cluster_id); i++)
        kv_local_printf(text, "%02x", status->cluster_id[i]);
    char addr[REPLICA_HOST_BYTES + 8] = "";
    struct replica *root = view->server->options.replica;
    const char *role = root ? raft_role_name(leads ? RAFT_LEADER : status->raft.role) : "data";
    kv_local_printf(text, "\r\nraft_role:%s", role);
    if (!view->plain)
        kv_local_printf(text, "\r\nrole:%s", role);
    kv_local_printf(text, "\r\nleader:%u\r\nleader_addr:%s\r\nvoters:", status->leader_node,
                    root ? replica_client_format(root, status->leader_node, addr) : addr);
    const struct raft_config *config = &status->raft.config;
    const char *between = "";
    for (uint32_t i = 0; i < config->count; i++) {
        if (!(config->roles[i] & RAFT_VOTER))
            continue;
        kv_local_printf(text, "%s%u", between, replica_raft_node(config->ids[i]));
        between = ",";
    }
    kv_local_printf(text, "\r\nedition:%u.%u\r\n", status->edition.log, status->edition.machine);
}

static void
skein_log(struct wire_writer *text, const struct replica_status *status)
{
    const struct raft_status *raft = &status->raft;
    kv_local_printf(text,
                    "term:%" PRIu64 "\r\nvote:%u\r\ncommit:%" PRIu64 "\r\napplied:%" PRIu64 "\r\n",
                    raft->hard_state.term, replica_raft_node(raft->hard_state.vote),
                    raft->hard_state.commit, raft->applied);
    kv_local_printf(text,
                    "log_first:%" PRIu64 "\r\nlog_last:%" PRIu64 "\r\nlog_last_term:%" PRIu64
                    "\r\nlog_memory_bytes:%" PRIu64 "\r\nlog_time_ms:%" PRIu64 "\r\n",
                    raft->first_index, raft->last_index, raft->last_term, raft->log_bytes,
                    status->log_time_ms);
    kv_local_printf(text, "log_writes:%" PRIu64 "\r\nlog_write_bytes:%" PRIu64 "\r\n",
                    status->log_writes, status->log_write_bytes);
    kv_local_printf(text,
                    "checkpoint:%" PRIu64 "\r\ncheckpoints_taken:%" PRIu64
                    "\r\nsnapshots_sent:%" PRIu64 "\r\nsnapshots_installed:%" PRIu64
                    "\r\nlog_repairing:%d\r\nlog_repairs:%" PRIu64 "\r\n",
                    status->checkpoint_index, status->checkpoints_taken, status->snapshots_sent,
                    status->snapshots_installed, status->repairing, status->repairs);
}

static void
skein_traffic(struct wire_writer *text, const struct view *view)
{
    const struct replica_status *status = &view->status;
    const struct replica_link_stats *link = &status->link;
    kv_local_printf(text,
                    "proposals:%" PRIu64 "\r\nreads:%" PRIu64 "\r\nforwarded:%" PRIu64
                    "\r\nbatches:%" PRIu64 "\r\nbatches_failed:%" PRIu64
                    "\r\nprotocol_errors:%" PRIu64 "\r\n",
                    status->proposals, status->reads, status->forwarded, view->counters[BATCHES],
                    view->counters[FAILED_BATCHES], view->counters[PROTOCOL_ERRORS]);
    kv_local_printf(text,
                    "link_sent:%" PRIu64 "\r\nlink_received:%" PRIu64 "\r\nlink_sent_bytes:%" PRIu64
                    "\r\nlink_received_bytes:%" PRIu64 "\r\n",
                    link->sent, link->received, link->sent_bytes, link->received_bytes);
    kv_local_printf(text,
                    "dropped_queue_full:%" PRIu64 "\r\ndropped_unconnected:%" PRIu64
                    "\r\nlink_refused:%" PRIu64 "\r\ndropped_forged:%" PRIu64
                    "\r\ndropped_undecodable:%" PRIu64 "\r\ndropped_senseless:%" PRIu64 "\r\n",
                    link->dropped_queue_full, link->dropped_unconnected, link->refused,
                    status->forged_dropped, status->undecodable_dropped, status->raft.dropped);
    for (uint32_t i = 0; i < status->raft.peer_count; i++) {
        const struct raft_peer_status *peer = &status->raft.peers[i];
        kv_local_printf(text, "peer_%u:state=%s,match=%" PRIu64 ",next=%" PRIu64 ",active=%d\r\n",
                        replica_raft_node(peer->id), kv_local_progress_name(peer->state),
                        peer->match, peer->next, peer->recent_active);
    }
}

static void
put_replica(struct wire_writer *text, const char *kind, uint32_t id, struct replica *replica)
{
    struct replica_status status;
    struct kv_machine_stats machine;
    replica_status(replica, &status);
    kv_machine_stats(replica_machine(replica), &machine);
    kv_local_printf(
        text,
        "%s_%u:role=%s,leader=%u,term=%" PRIu64 ",commit=%" PRIu64 ",applied=%" PRIu64
        ",checkpoint=%" PRIu64 ",keys=%" PRIu64 ",voters=%" PRIu32 ",load=%" PRIu64 "\r\n",
        kind, id, raft_role_name(status.raft.role), status.leader_node, status.raft.hard_state.term,
        status.raft.hard_state.commit, status.raft.applied, status.checkpoint_index,
        machine.key_count, raft_config_count(&status.raft.config, RAFT_VOTER), status.load);
}

static void
skein_groups(struct wire_writer *text, const struct view *view)
{
    kv_local_printf(text, "groups:%u\r\ngroups_led:%u\r\nleaders_moved:%" PRIu64 "\r\n",
                    view->server->group_count, view->led_count, view->status.leaders_moved);
    for (uint32_t i = 0; i < view->server->group_count; i++)
        put_replica(text, "group", i, kv_server_group(view->server, i));
}

/* Visits this node's partition replicas, unless INFO was called by a script. The visit suspends,
 * which a script cannot do, so a script sees only the root's figures. */
static void
visit_part_replicas(const struct view *view, kv_visit_part_replica_fn *visit, void *arg)
{
    const struct kv_server_options *options = &view->server->options;
    if (!view->for_script && view->server->layout->epoch && options->visit_part_replicas)
        options->visit_part_replicas(options->owner, visit, arg);
}

static void
put_part_replica(void *text, uint32_t id, struct replica *replica)
{
    put_replica(text, "partition", id, replica);
}

static void
info_partitions(struct wire_writer *text, const struct view *view)
{
    visit_part_replicas(view, put_part_replica, text);
}

static void
skein_partitions(struct wire_writer *text, const struct view *view)
{
    const struct partition_map_status *map_status = &view->map_status;
    const struct partition_node_summary *self =
        partition_map_status_node(map_status, map_status->node);
    uint32_t moving_count = 0;
    for (uint32_t i = 0; i < map_status->count; i++)
        moving_count += strcmp(map_status->partitions[i].state, "moving") == 0;
    kv_local_printf(text,
                    "shards:%u\r\npartition_epoch:%u\r\npartitions:%u\r\npartitions_moving:%u\r\n"
                    "partitions_held:%u\r\nslots_held:%u\r\n",
                    skein_shard_count(), map_status->epoch, map_status->count, moving_count,
                    self ? self->replica_count : 0,
                    self ? self->slot_count
                         : KV_SLOT_COUNT * !kv_local_is_partitioned(view->server));
}

static void
info_skein(struct wire_writer *text, const struct view *view)
{
    skein_identity(text, view);
    skein_log(text, &view->status);
    skein_traffic(text, view);
    if (view->server->group_count > 1)
        skein_groups(text, view);
    skein_partitions(text, view);
    const struct kv_server_options *options = &view->server->options;
    kv_local_printf(text,
                    "key_bytes_max:%" PRIu64 "\r\nvalue_bytes_max:%" PRIu64
                    "\r\ncommand_bytes_max:%" PRIu64 "\r\nkeys_on_disk:%d\r\n",
                    options->limits.key_bytes_max, options->limits.value_bytes_max,
                    options->command_bytes_max, view->machine.on_disk);
    kv_local_printf(
        text, "keys:%" PRIu64 "\r\nkeys_expiring:%" PRIu64 "\r\ncommands_applied:%" PRIu64 "\r\n",
        view->machine.key_count, view->machine.expiring_key_count, view->machine.commands_total);
}

static void
add_locks(void *arg, uint32_t id, struct replica *replica)
{
    struct txn_status *sum = arg, status;
    txn_status(replica, &status);
    sum->lock_count += status.lock_count;
    sum->parked_count += status.parked_count;
    sum->waits += status.waits;
    sum->recovered += status.recovered;
}

/* The first five figures count transactions that this node coordinates. The others count what its
 * replicas do. */
static void
info_transactions(struct wire_writer *text, const struct view *view)
{
    struct txn_status locks = {0};
    for (uint32_t i = 0; i < view->server->group_count; i++)
        add_locks(&locks, i, kv_server_group(view->server, i));
    visit_part_replicas(view, add_locks, &locks);
    const struct {
        const char *name;
        uint64_t value;
    } counts[] = {{"transactions_total", view->counters[TRANSACTIONS_STARTED]},
                  {"transactions_committed", view->counters[TRANSACTIONS_COMMITTED]},
                  {"transactions_aborted", view->counters[TRANSACTIONS_ABORTED]},
                  {"transactions_unknown", view->counters[TRANSACTIONS_UNKNOWN]},
                  {"transaction_conflicts", view->counters[TRANSACTION_CONFLICTS]},
                  {"transactions_recovered", locks.recovered},
                  {"locks", locks.lock_count},
                  {"lock_waiters", locks.parked_count},
                  {"lock_waits", locks.waits}};
    for (size_t i = 0; i < BASE_COUNT_OF(counts); i++)
        kv_local_printf(text, "%s:%" PRIu64 "\r\n", counts[i].name, counts[i].value);
}

static const struct section {
    const char *name;
    const char *title;
    void (*put)(struct wire_writer *text, const struct view *view);
} sections[] = {
    {"server", "Server", info_server},
    {"clients", "Clients", info_clients},
    {"memory", "Memory", info_memory},
    {"persistence", "Persistence", info_persistence},
    {"stats", "Stats", info_stats},
    {"replication", "Replication", info_replication},
    {"cpu", "CPU", info_cpu},
    {"modules", "Modules", info_modules},
    {"errorstats", "Errorstats", info_errorstats},
    {"cluster", "Cluster", info_cluster},
    {"keyspace", "Keyspace", info_keyspace},
    {"commandstats", "Commandstats", info_commandstats},
    {"transactions", "Transactions", info_transactions},
    {"skein", "Skein", info_skein},
    {"partitions", "Partitions", info_partitions},
};

static bool
section_wanted(const struct section *section, const struct kv_arg *names, uint32_t count)
{
    bool by_default = section->put != info_commandstats && section->put != info_partitions &&
                      section->put != info_transactions;
    for (uint32_t i = 0; i < count; i++)
        if (kv_local_is(&names[i], section->name) || kv_local_is(&names[i], "all") ||
            (by_default && kv_local_is(&names[i], "default")) ||
            kv_local_is(&names[i], "everything"))
            return true;
    return count == 0 && by_default;
}

static void
add_counts(struct replica_status *to, const struct replica_status *from)
{
    to->checkpoints_taken += from->checkpoints_taken;
    to->snapshots_sent += from->snapshots_sent;
    to->snapshots_installed += from->snapshots_installed;
    to->proposals += from->proposals;
    to->reads += from->reads;
    to->forwarded += from->forwarded;
    to->repairs += from->repairs;
    to->repairing |= from->repairing;
    to->raft.log_bytes += from->raft.log_bytes;
    to->raft.dropped += from->raft.dropped;
}

struct part_replica_counts {
    struct replica_status *sum;
    unsigned next_shard; /* the logs of the shards before this one are counted already */
};

/* The partition replicas of a shard share a log, which must be counted only once. The shards are
 * visited in order. */
static void
add_part_replica_counts(void *arg, uint32_t id, struct replica *replica)
{
    struct part_replica_counts *counts = arg;
    struct replica_status status;
    replica_status(replica, &status);
    add_counts(counts->sum, &status);
    if (skein_shard_index() < counts->next_shard || status.log_writes == 0)
        return;
    counts->next_shard = skein_shard_index() + 1;
    counts->sum->log_writes += status.log_writes;
    counts->sum->log_write_bytes += status.log_write_bytes;
}

/* Reads the counters, and subtracts their values at the last CONFIG RESETSTAT. The result is
 * clamped at 0, because a total falls when a replica moves to another node. */
static void
count_since_reset(struct view *view)
{
    const struct kv_info_base *base = view->server->info_base;
    view->commands = mem_alloc(sizeof(*view->commands));
    read_command_stats(view->server, view->commands);
    read_counters(view->server, view->counters);
    if (!base)
        return;
    kv_stats_combine(view->commands, &base->commands, -1);
    for (size_t i = 0; i < COUNTER_COUNT; i++)
        view->counters[i] -=
            view->counters[i] < base->counters[i] ? view->counters[i] : base->counters[i];
}

/* Collects the first Raft group's figures, with the counts summed over all groups. */
static void
look(struct view *view)
{
    struct replica_status status;
    if (!view->for_script) {
        kv_server_collect_stats(view->server);
        partition_map_status(view->server->partitions, 0, &view->map_status);
    }
    view->status.node = view->map_status.node;
    view->status.phase = REPLICA_RUNNING;
    if (view->map_status.epoch == 0)
        snprintf(view->status.waiting_for, sizeof view->status.waiting_for,
                 "the partition map; see skein cluster attach");
    for (uint32_t i = 0; i < view->server->group_count; i++) {
        struct replica *replica = kv_server_group(view->server, i);
        replica_status(replica, &status);
        view->led_count += status.raft.role == RAFT_LEADER;
        if (i == 0)
            view->status = status;
        else
            add_counts(&view->status, &status);
    }
    visit_part_replicas(view, add_part_replica_counts,
                        &(struct part_replica_counts){&view->status});
    kv_group_stats(view->server->options.replica, view->server->group_count, &view->machine);
    kv_stats_add(&view->machine, &view->server->collected.part_replicas);
    count_since_reset(view);
    struct kv_shortage *shortage = view->server->options.shortage;
    if (!shortage)
        return;
    if (view->machine.table.memory_bytes > shortage->highest_memory_bytes)
        shortage->highest_memory_bytes = view->machine.table.memory_bytes;
    if (shortage->resources.measure_process)
        shortage->resources.measure_process(&view->process);
}

static void
put_ratio(struct kv_local *local, const char *name, double part, uint64_t whole)
{
    char text[48];
    int bytes = snprintf(text, sizeof(text), "%.2f", whole ? part / (double)whole : 0.0);
    kv_local_bulk(local, name);
    if (local->conn->resp3)
        kv_local_printf(local->out, ",%s\r\n", text);
    else
        kv_reply_bulk(local->out, text, (size_t)bytes);
}

bool
kv_local_is_memory(const struct kv_arg *argv, uint32_t argc)
{
    return argc == 2 && kv_local_is(&argv[0], "memory") &&
           (kv_local_is(&argv[1], "stats") || kv_local_is(&argv[1], "purge"));
}

static void
memory_stats(struct kv_local *local)
{
    struct view view = {.server = local->server};
    look(&view);
    const struct kv_shortage *shortage = local->server->options.shortage;
    uint64_t used = view.machine.table.memory_bytes, data = view.machine.table.data_bytes;
    uint64_t peak = shortage ? shortage->highest_memory_bytes : used;
    uint64_t key_count = view.machine.key_count;
    const struct {
        const char *name;
        uint64_t value;
    } counts[] = {{"peak.allocated", peak},
                  {"total.allocated", used},
                  {"lua.caches", local->server->scripts.cache.bytes},
                  {"overhead.total", used > data ? used - data : 0},
                  {"keys.count", key_count},
                  {"keys.bytes-per-key", key_count ? used / key_count : 0},
                  {"dataset.bytes", data}};
    kv_local_map(local, BASE_COUNT_OF(counts) + 3);
    for (size_t i = 0; i < BASE_COUNT_OF(counts); i++) {
        kv_local_bulk(local, counts[i].name);
        kv_reply_integer(local->out, (int64_t)counts[i].value);
    }
    put_ratio(local, "dataset.percentage", 100.0 * (double)data, used);
    put_ratio(local, "peak.percentage", 100.0 * (double)used, peak);
    put_ratio(local, "fragmentation", (double)view.process.resident_bytes, used);
    partition_map_status_deinit(&view.map_status);
    mem_free(view.commands);
}

void
kv_local_memory(struct kv_local *local, const struct kv_arg *argv)
{
    const struct kv_shortage *shortage = local->server->options.shortage;
    if (kv_local_is(&argv[1], "stats")) {
        memory_stats(local);
        return;
    }
    table_compactor_hurry();
    if (shortage && shortage->resources.trim_heap)
        shortage->resources.trim_heap();
    wire_put_raw(local->out, "+OK\r\n", 5);
}

/* Replies with the current time, as rdb_last_save_time does, because every acknowledged write is
 * already on disk. */
void
kv_local_lastsave(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    kv_reply_integer(local->out, (int64_t)(skein_wall_ns() / SECOND_NS));
}

void
kv_local_info(struct kv_local *local, const struct kv_arg *argv, uint32_t argc)
{
    struct view view = {.server = local->server,
                        .plain = argc == 1,
                        .for_script = !local->conn,
                        .now_ns = skein_now_ns()};
    struct wire_writer text = {0};
    look(&view);
    for (size_t i = 0; i < BASE_COUNT_OF(sections); i++) {
        if (!section_wanted(&sections[i], argv + 1, argc - 1) ||
            (view.for_script && sections[i].put == info_skein))
            continue;
        kv_local_printf(&text, "%s# %s\r\n", text.count ? "\r\n" : "", sections[i].title);
        if (sections[i].put == info_keyspace && !view.for_script)
            kv_census_count_keys(view.server, &view.machine);
        sections[i].put(&text, &view);
    }
    kv_local_text(local, &text);
    partition_map_status_deinit(&view.map_status);
    mem_free(view.commands);
    wire_writer_deinit(&text);
}
