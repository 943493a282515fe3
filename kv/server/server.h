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
#include "kv/server/access.h"
#include "kv/server/clients.h"
#include "kv/server/shortcut_gate.h"
#include "kv/server/combine.h"
#include "kv/server/command_stats.h"
#include "kv/server/conn/block.h"
#include "kv/server/conn/buffer.h"
#include "kv/server/conn/download.h"
#include "kv/server/conn/script.h"
#include "kv/server/conn/turn.h"
#include "kv/server/pause.h"
#include "kv/server/pubsub.h"
#include "kv/server/sentinel.h"
#include "kv/server/server_edition.h"
#include "kv/server/server_metrics.h"
#include "kv/server/slowlog.h"
#include "kv/server/stats.h"
#include "kv/server/tracking.h"
#include "kv/server/txn.h"
#include "kv/server/workers.h"
#include "kv/group/layout.h"
#include "kv/machine/machine.h"
#include "replica/replica.h"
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

/* It must not suspend. */
typedef void kv_visit_part_replica_fn(void *arg, uint32_t id, struct replica *replica);

struct kv_server_options {
    struct replica *replica; /* of the root, borrowed; NULL on a data node and on other shards */
    uint32_t node;
    bool is_member;        /* of the root */
    bool is_witness;       /* a member without data (conn_witness.c) */
    bool orders_pipelines; /* a turn has one batch (kv/partition/turn_place.c) */
    bool redirects;        /* every client gets MOVED and ASK (conn_redirect.c) */
    enum kv_redis_mode redis_mode;
    enum replica_level read_level; /* of clients that choose none: linearizable or lease */
    uint32_t redis_version;        /* kv/command/version.h */
    const struct kv_fanout_link *fanout_link;  /* NULL: there are no other nodes to ask */
    const char *cluster_name, *sentinel_names; /* kv/server/sentinel.h; borrowed, may be NULL */
    bool deferred;                             /* nobody is accepted before kv_server_accept */
    /* Sums the statistics of this node's partition replicas. Suspends. It may be NULL. */
    void (*sum_part_replicas)(void *owner, bool may_reuse, struct kv_machine_stats *out_stats);
    /* Calls @visit for each of them in turn, on its own shard. Suspends. It may be NULL. */
    void (*visit_part_replicas)(void *owner, kv_visit_part_replica_fn *visit, void *arg);
    void (*on_close)(void *owner); /* on the server's shard, also for each worker; may be NULL */
    void (*on_subscribe)(void *owner); /* before each subscription; may be NULL */
    void *owner;
    /* The Raft groups among which the slots are divided, at most KV_GROUPS_MAX; 0 means 1. */
    uint32_t group_count;
    struct skein_addr listen; /* port 0 picks a free one */
    struct kv_limits limits;  /* written into every batch of this node; kv_limits_ok */
    uint64_t command_timeout_ns;
    uint64_t send_timeout_ns; /* the longest wait for a client to read (conn_output.c) */
    uint64_t keepalive_ns;    /* a client whose host is silent for so long is closed; 0: never */
    uint64_t idle_ns;         /* a client that sends nothing for so long is closed; 0: never */
    uint32_t client_count_max;
    uint32_t client_descriptors_max;  /* a further bound on connections; 0: none */
    struct kv_long_reads *long_reads; /* borrowed; NULL: the replica answers every read */
    bool migrates_when_saturated; /* connections go to other shards only if one core is too few */
    struct kv_shortage *shortage; /* borrowed; NULL: writes are never refused for room */
    struct kv_room *room;         /* kv/command/room.h; borrowed, may be NULL */
    uint64_t process_bytes_max;   /* for kv/command/budget.h; 0: no limit */
    struct kv_lua_pool *script_pool; /* borrowed; may be NULL */
    uint64_t query_bytes_max;
    uint64_t command_bytes_max; /* the replica's */
    struct kv_machine_tap *tap; /* kv/machine/tap.h; may be NULL */
    bool advertised;            /* SKEIN LEADER names the leader: every key is its group's */
    bool allow_plaintext;       /* peers that are not on loopback may be added */
    struct kv_access_options access;
    struct kv_slowlog_options slowlog;
    struct kv_acl_cache *acl_cache; /* NULL if the only users are those from files */
    struct kv_guard *guard;         /* kv/server/guard.h; NULL: nothing is audited */
    uint32_t event_mask;            /* of keyspace notifications (kv/server/pubsub.h) */
    struct skein_config *config;    /* for CONFIG GET and SET; may be NULL */
};

struct kv_server {
    /* What every feature may read. */
    struct kv_server_options options;
    struct skein_scope scope; /* of its background fibers */
    uint64_t opened_ns;
    bool stopping;
    char run_id[41];
    uint32_t group_count; /* of the root on this node; 0 on a data node */
    struct kv_layout *layout;
    struct partition_shard *partitions; /* NULL if the node runs without the partition library */
    struct skein_admin *admin;          /* NULL until it is open */

    /* One part for each feature, declared in that feature's header. A part that the path of every
     * command reads is embedded. A pointer is to a struct that is private to one file, and is NULL
     * until the feature is used. */
    struct kv_ports ports;
    struct kv_clients clients;
    struct kv_access access;
    struct kv_workers workers;
    struct kv_worker worker;
    struct kv_server_edition edition;
    struct kv_turn_batches turn;
    struct kv_combiner combiner, read_combiner;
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
    struct kv_fanout *fanout;
    struct kv_versioned_parts *versioned_parts; /* key_versions.c */

    struct kv_server_stats stats;
    struct kv_command_rate rate;
    struct kv_server_metrics metrics;
    struct kv_command_stats command_stats;
    struct kv_slowlog slowlog;
    struct kv_collected_stats collected;
    struct kv_info_base *info_base; /* the counters at CONFIG RESETSTAT */

    struct kv_buffers buffers;
};

static inline uint64_t
kv_server_reply_bytes_max(const struct kv_server *server)
{
    return kv_budget_bytes(server->options.process_bytes_max, KV_BUDGET_REPLIES);
}

/* The buffer of the largest command always fits, and may have twice its size. */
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
/* kv_server_accept - begin to serve, after options.deferred. **Returns** as skein_spawn. */
int kv_server_accept(struct kv_server *server, char out_why[512]) SKEIN_MUST_CHECK;
/* kv_server_follow_map - route by @map from now on. */
void kv_server_follow_map(struct kv_server *server, const struct partition_map *map);
/* kv_server_holds, kv_server_leads - whether this node has a replica of @part, and leads it as far
 * as this shard knows. The second needs a map. */
bool kv_server_holds(const struct kv_server *server, const struct kv_part *part);
bool kv_server_leads(const struct kv_server *server, const struct kv_part *part);
/* kv_server_stop_accepting - the first phase. Does not suspend; a second call does nothing. */
void kv_server_stop_accepting(struct kv_server *server);
/* kv_server_stop - both phases, then free. **Runs on** a fiber, suspends, also a cancelled one. */
void kv_server_stop(struct kv_server *server, uint64_t deadline_ns);
struct skein_acceptor *kv_server_acceptor(struct kv_server *server, bool tls);
/* kv_server_clients_max - the limit in force: --clients-max, or what the descriptors allow. */
uint32_t kv_server_clients_max(const struct kv_server *server);
/* kv_server_group - the replica of @group, below server->group_count. */
struct replica *kv_server_group(const struct kv_server *server, uint32_t group);
/* kv_server_catch_up - wait until this node has applied every write that was acknowledged before
 * the call (conn_snapshot.c). Suspends. Returns as replica_read. */
int kv_server_catch_up(const struct kv_server *server, uint64_t timeout_ns) SKEIN_MUST_CHECK;
/* kv_server_is_partitioned - whether this node knows that the root's groups may lack some keys. It
 * can be true a moment before the layout shows it (conn_snapshot.c). */
bool kv_server_is_partitioned(const struct kv_server *server);
/* kv_server_answer_script - INFO, PUBSUB or WAIT, from what this shard knows. A flush is only
 * audited. Does not suspend. */
void kv_server_answer_script(struct kv_server *server, const struct kv_arg *argv, uint32_t argc,
                             struct wire_writer *out);
/* For server.c and server_workers.c: the part that every server has. */
struct kv_server *kv_server_create(const struct kv_server_options *options);
void kv_server_free(struct kv_server *server);

#endif
