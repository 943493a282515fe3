/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_H
#define KV_SERVER_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "base/wire.h"
#include "core/backend.h"
#include "skein/fiber.h"
#include "kv/command/batch.h"
#include "kv/command/budget.h"
#include "kv/server/access/access.h"
#include "kv/server/clients.h"
#include "kv/server/turn/shortcut_gate.h"
#include "kv/server/turn/combine.h"
#include "kv/server/stats/command_stats.h"
#include "kv/server/blocking/block.h"
#include "kv/server/conn/buffer.h"
#include "kv/server/conn/download.h"
#include "kv/server/conn/script.h"
#include "kv/server/turn/stamps.h"
#include "kv/server/turn/turn.h"
#include "kv/server/pause.h"
#include "kv/server/pubsub/pubsub.h"
#include "kv/server/sentinel.h"
#include "kv/server/server_edition.h"
#include "kv/server/stats/server_metrics.h"
#include "kv/server/stats/slowlog.h"
#include "kv/server/stats/stats.h"
#include "kv/server/pubsub/tracking.h"
#include "kv/server/txn.h"
#include "kv/server/workers.h"
#include "kv/group/layout.h"
#include "kv/machine/machine.h"
#include "skein/net.h"
#include "skein/partition.h"

/*
 * The server: the RESP port of a node.
 *
 *   listener fiber --accept--> connection fibers (kv/server/conn.h), each in a scope of its own
 *                                   | done
 *                                   v
 *                              reaper fiber: joins the scope, frees the connection
 *
 * Stop has two phases: first no connection is accepted any more, those that wait for a command are
 * closed and the others finish the batch they are in; at the deadline the rest is cancelled.
 *
 * Limits: client_count_max connections; query_bytes_max bytes of one unparsed command;
 * kv_server_query_bytes_max for all connections together; kv_server_reply_bytes_max bytes of unsent
 * replies, above which commands are refused (BUSY, not applied); from half of that on, reads with
 * long replies are refused.
 */

#define KV_SERVER_QUERY_COMMANDS_MAX 16
/* What kind of Redis server clients are told that this is. */
enum kv_redis_mode {
    KV_REDIS_BOTH, /* standalone in HELLO and redis_mode, but with cluster_enabled and CLUSTER */
    KV_REDIS_STANDALONE,
    KV_REDIS_CLUSTER
};

/* A callback that visits one partition replica. It must not suspend. */
typedef void kv_visit_part_replica_fn(void *arg, uint32_t id, struct replica *replica);

struct kv_server_options {
    /* The root's replica, borrowed. It is NULL on a data node and on other shards. */
    struct replica *replica;
    uint32_t node;
    bool is_member;  /* this node is a member of the root */
    bool is_witness; /* a member without data (conn_witness.c) */
    /* If set, pipelined commands for different partitions may overtake each other
     * (kv/server/turn/turn_order.h). */
    bool reorders_pipelines;
    bool is_following; /* only skein follow may write (conn_following.c) */
    bool redirects;    /* every client gets MOVED and ASK (conn_redirect.c) */
    enum kv_redis_mode redis_mode;
    /* The read level of clients that choose none: linearizable or lease. */
    enum replica_level read_level;
    uint32_t redis_version;                    /* kv/command/version.h */
    struct replica_link *link;                 /* NULL: there are no other nodes to ask */
    const char *cluster_name, *sentinel_names; /* kv/server/sentinel.h; borrowed, may be NULL */
    /* If set, no client is accepted until kv_server_accept is called. */
    bool deferred;
    /* Sums the statistics of this node's partition replicas. Suspends. It may be NULL. */
    void (*sum_part_replicas)(void *owner, bool may_reuse, struct kv_machine_stats *out_stats);
    /* Calls @visit for each partition replica in turn, on that replica's shard. Suspends. It may be
     * NULL. */
    void (*visit_part_replicas)(void *owner, kv_visit_part_replica_fn *visit, void *arg);
    void (*on_close)(void *owner); /* on the server's shard, also for each worker; may be NULL */
    void (*on_subscribe)(void *owner); /* before each subscription; may be NULL */
    void *owner;
    /* The Raft groups among which the slots are divided, at most KV_GROUPS_MAX; 0 means 1. */
    uint32_t group_count;
    struct skein_addr listen; /* port 0 picks a free one */
    /* The size limits that this node writes into every batch. They must pass kv_limits_ok. */
    struct kv_limits limits;
    uint64_t command_timeout_ns;
    uint64_t send_timeout_ns; /* the longest wait for a client to read (conn_output.c) */
    uint64_t keepalive_ns;    /* a client whose host is silent for so long is closed; 0: never */
    uint64_t idle_ns;         /* a client that sends nothing for so long is closed; 0: never */
    uint32_t client_count_max;
    uint32_t client_descriptors_max;  /* a further bound on connections; 0: none */
    struct kv_long_reads *long_reads; /* borrowed; NULL: the replica answers every read */
    /* If set, connections move to other shards only when one core cannot serve them all. */
    bool migrates_when_saturated;
    /* Borrowed. If it is NULL, no write is refused for lack of memory or disk space. */
    struct kv_shortage *shortage;
    struct kv_room *room;                   /* kv/command/room.h; borrowed, may be NULL */
    uint64_t process_bytes_max;             /* for kv/command/budget.h; 0: no limit */
    struct kv_lua_pool *script_pool;        /* borrowed; may be NULL */
    const struct kv_pop_limits *pop_limits; /* borrowed; NULL: the usual ones */
    uint64_t query_bytes_max;
    uint64_t command_bytes_max; /* the replica's limit on the size of a command */
    struct kv_machine_tap *tap; /* kv/machine/tap.h; may be NULL */
    /* If set, SKEIN LEADER names the leader, because all keys belong to that leader's Raft
     * group. */
    bool advertised;
    bool allow_plaintext; /* peers that are not on loopback may be added */
    struct kv_access_options access;
    struct kv_slowlog_options slowlog;
    struct kv_acl_cache *acl_cache; /* NULL if the only users are those from files */
    struct kv_guard *guard;         /* kv/server/access/guard.h; NULL: nothing is audited */
    /* The kinds of keyspace notifications to send (kv/server/pubsub/pubsub.h). */
    uint32_t event_mask;
    struct skein_config *config; /* for CONFIG GET and SET; may be NULL */
};

struct kv_server {
    /* What every feature may read. */
    struct kv_server_options options;
    struct skein_scope scope; /* owns the server's background fibers */
    uint64_t opened_ns;
    bool stopping;
    char run_id[41];
    uint32_t group_count; /* the root's Raft groups on this node; 0 on a data node */
    struct kv_layout *layout;
    struct partition_shard *partitions; /* NULL if the node runs without the partition library */
    struct skein_admin *admin;          /* NULL until it is open */

    /* Each feature keeps its state in one field below, whose type is declared in the feature's
     * header. State that every command reads is embedded. A pointer field refers to a struct that
     * is private to one file, and is NULL until the feature is used. */
    struct kv_ports ports;
    struct kv_clients clients;
    struct kv_access access;
    struct kv_workers workers;
    struct kv_worker worker;
    struct kv_server_edition edition;
    struct kv_turn_batches turn;
    struct kv_combiner combiner, read_combiner, mixed_combiner;
    struct kv_shortcut_gate shortcuts;
    struct kv_server_txn txn;
    struct kv_blocked blocked;
    struct kv_server_scripts scripts;
    struct kv_pubsub pubsub;
    struct kv_tracking tracking;
    struct kv_follower *follower; /* NULL while no client listens */
    struct kv_pause pause;
    struct kv_downloads downloads;
    struct kv_sentinel *sentinel;
    struct kv_eviction *eviction;
    struct kv_census *census;                   /* the latest, or NULL */
    struct kv_versioned_parts *versioned_parts; /* key_versions.c */
    struct kv_log_leads *log_leads;             /* conn_expiry.c */
    struct kv_shared_settings *shared_settings; /* local_settings.c */

    struct kv_server_stats stats;
    struct kv_command_rate rate;
    struct kv_server_metrics metrics;
    struct kv_command_stats command_stats;
    struct kv_slowlog slowlog;
    struct kv_collected_stats collected;
    struct kv_info_base *info_base; /* the counters at CONFIG RESETSTAT */

    struct kv_buffers buffers;
    struct kv_stamps stamps;
    uint32_t bulk_conflict_score; /* rises while ordered pipelines meet each other's locks */
};

static inline uint64_t
kv_server_reply_bytes_max(const struct kv_server *server)
{
    return kv_budget_bytes(server->options.process_bytes_max, KV_BUDGET_REPLIES);
}

/* The limit on unparsed input for all connections together. It is at least twice the limit for one
 * command, because the buffer that holds a command may be twice the command's size. */
static inline uint64_t
kv_server_query_bytes_max(const struct kv_server *server)
{
    uint64_t one = server->options.query_bytes_max, all = KV_SERVER_QUERY_COMMANDS_MAX * one;
    uint64_t budget = kv_budget_bytes(server->options.process_bytes_max, KV_BUDGET_QUERIES);
    budget = budget > 2 * one ? budget : 2 * one;
    return budget < all ? budget : all;
}

/* kv_server_is_congested - whether slow readers hold so many replies that commands are refused. */
static inline bool
kv_server_is_congested(const struct kv_server *server)
{
    return server->buffers.reply_bytes > kv_server_reply_bytes_max(server);
}

/* kv_server_open - listen and begin to serve. @out_why: one line on failure.
 * **Returns** 0, or as net_listen and skein_spawn. **Runs on** a fiber, suspends. */
int kv_server_open(struct kv_server **out_server, const struct kv_server_options *options,
                   char out_why[512]) SKEIN_MUST_CHECK;
/* kv_server_accept - start accepting clients on a server that was opened with options.deferred.
 * **Returns** as skein_spawn. */
int kv_server_accept(struct kv_server *server, char out_why[512]) SKEIN_MUST_CHECK;
/* kv_server_follow_map - route by @map from now on. */
void kv_server_follow_map(struct kv_server *server, const struct partition_map *map);
/* kv_server_holds tells whether this node has a replica of @part. kv_server_leads tells whether
 * this node leads @part, as far as this shard knows, and needs a partition map. */
bool kv_server_holds(const struct kv_server *server, const struct kv_part *part);
bool kv_server_leads(const struct kv_server *server, const struct kv_part *part);
/* kv_server_stop_accepting - run the first phase of stopping: accept no more connections, and close
 * the idle ones. Does not suspend; a second call does nothing. */
void kv_server_stop_accepting(struct kv_server *server);
/* kv_server_stop - stop accepting, let the connections finish until @deadline_ns, cancel the rest,
 * and free the server. **Runs on** a fiber, and suspends even if that fiber is cancelled. */
void kv_server_stop(struct kv_server *server, uint64_t deadline_ns);
struct skein_acceptor *kv_server_acceptor(struct kv_server *server, bool tls);
/* kv_server_clients_max - the limit in force: --clients-max, or what the descriptors allow. */
uint32_t kv_server_clients_max(const struct kv_server *server);
/* kv_server_group - the replica of Raft group @group, which must be below server->group_count. */
struct replica *kv_server_group(const struct kv_server *server, uint32_t group);
/* kv_server_catch_up - wait until this node has applied every write that was acknowledged before
 * the call (conn_snapshot.c). Suspends. Returns as replica_read. */
int kv_server_catch_up(const struct kv_server *server, uint64_t timeout_ns) SKEIN_MUST_CHECK;
/* kv_server_is_partitioned - whether this node knows that some keys may live in partitions outside
 * the root's Raft groups. It can be true a moment before server->layout shows those partitions
 * (conn_snapshot.c). */
bool kv_server_is_partitioned(const struct kv_server *server);
/* kv_server_answer_script - answer a script's call of INFO, PUBSUB or WAIT from this shard's own
 * state. For a flush command, it only writes the audit record. Does not suspend. */
void kv_server_answer_script(struct kv_server *server, const struct kv_arg *argv, uint32_t argc,
                             struct wire_writer *out);
/* These create and free the state that the main server and the workers have in common. Only
 * server.c and server_workers.c use them. */
struct kv_server *kv_server_create(const struct kv_server_options *options);
void kv_server_free(struct kv_server *server);

#endif
