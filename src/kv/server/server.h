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
#include "kv/server/access.h"
#include "kv/server/blocking.h"
#include "kv/server/combine.h"
#include "kv/server/command_stats.h"
#include "kv/server/server_metrics.h"
#include "kv/server/feed.h"
#include "kv/server/pause.h"
#include "kv/server/sentinel.h"
#include "kv/server/slowlog.h"
#include "kv/server/pubsub.h"
#include "kv/server/tracking.h"
#include "kv/server/txn.h"
#include "kv/lua/script_cache.h"
#include "kv/group/layout.h"
#include "kv/machine/machine.h"
#include "replica/replica.h"
#include "skein/net.h"
#include "skein/partition.h"

/*
 * The server: the RESP2 port of a node.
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
 * KV_SERVER_QUERY_COMMANDS_MAX times that for all connections together; KV_SERVER_REPLY_BYTES_MAX
 * bytes of replies being sent to slow readers, above which commands are refused (BUSY, not
 * applied); from half of it on reads with long replies are.
 */

#define KV_SERVER_QUERY_COMMANDS_MAX 16
#define KV_SERVER_REPLY_BYTES_MAX ((uint64_t)1 << 30)
/* Sent at a time. Each holds a buffer, and an old state that would be gone otherwise. */
#define KV_SERVER_SNAPSHOTS_MAX 4u

/* Batches of one turn, each for another partition. */
#define KV_SERVER_BATCHES_MAX 64u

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
    bool is_member; /* of the root */
    bool redirects; /* every client gets MOVED and ASK (conn_redirect.c) */
    enum kv_redis_mode redis_mode;
    const char *cluster_name, *sentinel_names; /* kv/server/sentinel.h; borrowed, may be NULL */
    bool deferred;                             /* nobody is accepted before kv_server_accept */
    /* Sums the statistics of this node's partition replicas. Suspends. It may be NULL. */
    void (*sum_part_replicas)(void *owner, bool may_reuse, struct kv_machine_stats *out_stats);
    /* Calls @visit for each of them in turn, on its own shard. Suspends. It may be NULL. */
    void (*visit_part_replicas)(void *owner, kv_visit_part_replica_fn *visit, void *arg);
    void (*on_close)(void *owner); /* on the server's shard, also for each worker; may be NULL */
    void (*on_subscribe)(void *owner); /* before each subscription; may be NULL */
    void *owner;
    /* 0, 1: all keys are @replica's; up to KV_GROUPS_MAX: they belong to so many groups of its
     * process, by their slots. */
    uint32_t group_count;
    struct skein_addr listen; /* port 0 picks a free one */
    struct kv_limits limits;  /* written into every batch of this node; kv_limits_ok */
    uint64_t command_timeout_ns;
    uint64_t send_timeout_ns; /* a client that does not read its replies for so long is closed */
    uint64_t keepalive_ns;    /* a client whose host is silent for so long is closed; 0: never */
    uint64_t idle_ns;         /* a client that sends nothing for so long is closed; 0: never */
    uint32_t client_count_max;
    uint32_t client_descriptors_max;  /* a further bound on connections; 0: none */
    struct kv_long_reads *long_reads; /* borrowed; NULL: the replica answers every read */
    bool migrates_when_saturated; /* connections go to other shards only if one core is too few */
    struct kv_shortage *shortage; /* borrowed; NULL: writes are never refused for room */
    uint64_t query_bytes_max;
    uint64_t command_bytes_max; /* the replica's, for INFO */
    bool advertised;            /* SKEIN LEADER names the leader: every key is its group's */
    bool allow_plaintext;       /* peers that are not on loopback may be added */
    struct kv_access_options access;
    struct kv_slowlog_options slowlog;
    struct kv_acl_cache
        *acl_cache;              /* kv/server/acl_cache.h; NULL: there are only the files' users */
    struct kv_guard *guard;      /* kv/server/guard.h; NULL: nothing is audited */
    uint32_t event_mask;         /* of keyspace notifications (kv/server/pubsub.h) */
    struct skein_config *config; /* for CONFIG GET and SET; may be NULL */
};

struct kv_server_stats {
    uint64_t connections, rejected;   /* accepted; refused by client_count_max */
    uint64_t commands;                /* of every kind */
    uint64_t batches, failed_batches; /* submitted; answered by an error of the replica */
    uint64_t protocol_errors;
    uint64_t migrations; /* conn_migrate.c */
    uint64_t input_bytes, output_bytes;
    uint64_t commands_last_second; /* in the last full second in which any came */
};

struct kv_open_batch {
    struct wire_writer data;
    struct kv_slots slots;
    uint16_t part; /* its place in the layout */
    bool writes, is_guarded;
};

/* What the servers of the other shards have counted, as of kv_server_collect_stats. */
struct kv_server_others {
    struct kv_server_stats stats;
    struct txn_stats transactions;
    uint64_t commands_per_second;
    uint64_t overflow_count;                /* as in kv_pubsub */
    struct skein_histogram *latency;        /* of their batches and shard 0's; may be NULL */
    uint64_t *data, *local;                 /* as in kv_server_metrics */
    struct kv_command_stats *command_stats; /* may be NULL */
};

/* Of the partitions (server_edition.c). A worker is told by its home. */
struct kv_server_edition {
    uint32_t known; /* all have at least this one */
    bool is_followed, has_older_leader;
    bool lacks_txn;            /* a partition has been seen without transactions */
    uint64_t awaited_until_ns; /* kv_server_transacts; 0: it has not waited yet */
    bool is_root_raised;       /* when that wait began */
};

/* Takes the pushes of migrated subscribers to one other shard (conn_migrate_push.c). */
struct kv_push_forwarder {
    unsigned shard;
    bool is_running;
    struct skein_list migrations;
    struct skein_waitq wake;
};

struct kv_server {
    struct kv_server_options options;
    struct kv_server_stats stats;
    struct kv_server_metrics metrics;
    struct kv_command_stats command_stats;
    struct kv_slowlog slowlog;
    struct skein_scope scope; /* listener and reaper */
    struct skein_list conns;  /* struct kv_conn, oldest first */
    struct skein_list done;   /* to be joined and freed */
    struct skein_waitq reaper_q;
    struct skein_waitq empty_q;
    uint32_t conn_count;
    uint32_t caller_count; /* fibers of the management API that are submitting a command */
    uint64_t next_id;
    uint64_t opened_ns;
    struct kv_blocking *blocking[KV_GROUPS_MAX];
    bool evicting, eviction_freed; /* one client evicts, and the others wait for its result */
    struct skein_waitq evicted_q;
    uint32_t blocked_count;  /* clients that wait in a blocking command */
    uint32_t snapshot_count; /* being sent */
    uint64_t query_bytes;    /* held by all receive buffers */
    uint64_t reply_bytes;    /* of all replies being sent */
    uint64_t second, second_commands;
    struct skein_acceptor acceptor;     /* without a limit: who is too many is told so */
    struct skein_addr addr;             /* of the TLS port if there is no other */
    struct skein_acceptor tls_acceptor; /* if access.tls is set */
    struct skein_addr tls_addr;
    struct kv_access access;
    bool stopping;
    bool reaper_ends;
    char run_id[41];
    uint32_t group_count; /* of the root on this node; 0 on a data node */
    /* This shard's part of the partition library; NULL if the node runs without it. */
    struct partition_shard *partitions;
    struct skein_admin *admin; /* for SKEIN API; NULL until it is open */
    struct kv_layout *layout;
    struct kv_machine_stats part_replica_stats; /* of this node's partition replicas on all shards:
                                                   kv_server_collect_stats */
    /* The batches of the turn under construction (struct kv_turn). */
    struct kv_open_batch batches[KV_SERVER_BATCHES_MAX];
    uint8_t batch_of_part[SKEIN_PARTITION_COUNT_MAX + KV_GROUPS_MAX]; /* 1 + its number; 0: none */
    struct kv_combiner combiner;
    uint32_t waiting_count;     /* clients whose commands are submitted */
    struct kv_far_blocking far; /* kv/server/blocking.h */

    /* Shard 0's server migrates connections to a worker server on each other shard
     * (conn_migrate.c). */
    struct kv_server **workers;
    struct kv_push_forwarder *push_forwarders; /* one for each */
    uint32_t worker_count;
    struct kv_server_load {
        uint64_t measured_ns, cpu_us; /* of the process */
        uint64_t idle_us;             /* of its cores; 0: unknown */
        bool is_saturated;
    } load;
    atomic_uint recall_count; /* a change ends every migration */
    struct kv_server_others others;
    struct kv_server *home;        /* of a worker; only shard 0 may use it */
    const atomic_uint *recalls;    /* of a worker: its home's recall_count */
    uint32_t scripts_recall_count; /* of a worker: since when its scripts are its home's */
    bool root_is_extended; /* of a worker: as keyspace.extended, for all of the root's groups */
    struct kv_server_edition edition;
    struct kv_server_txn txn;

    struct kv_scripts scripts;
    struct kv_lua *compiler; /* for SCRIPT LOAD; NULL until then */
    struct kv_pubsub pubsub;
    struct kv_pause pause;
    struct kv_sentinel sentinel;
    struct kv_tracking tracking;
    struct kv_follower follower;
    struct kv_info_base *info_base; /* the counters at CONFIG RESETSTAT; may be NULL */
    /* A stack of small buffers for commands: the top is in the cache, whoever had it. */
    uint32_t spare_count;
    struct bytes_buf *spares[1024];
};

/* kv_server_is_congested - whether slow readers hold so many replies that commands are refused. */
static inline bool
kv_server_is_congested(const struct kv_server *server)
{
    return server->reply_bytes > KV_SERVER_REPLY_BYTES_MAX;
}

/* kv_server_open - listen and begin to serve. @out_why: one line on failure.
 * **Returns** 0, or as net_listen and skein_spawn. **Runs on** a fiber, suspends. */
int kv_server_open(struct kv_server **out_server, const struct kv_server_options *options,
                   char out_why[512]) SKEIN_MUST_CHECK;
/* kv_server_accept - begin to serve, after options.deferred. **Returns** as skein_spawn. */
int kv_server_accept(struct kv_server *server, char out_why[512]) SKEIN_MUST_CHECK;
/* kv_server_open_workers - give every other shard a worker server, until kv_server_stop. Suspends.
 */
void kv_server_open_workers(struct kv_server *server);
/* kv_server_recall - bring every migrated connection back before its next command. */
void kv_server_recall(struct kv_server *server);
/* kv_server_follow_map - route by @map from now on. */
void kv_server_follow_map(struct kv_server *server, const struct partition_map *map);
/* kv_server_holds, kv_server_leads - whether this node has a replica of @part, and leads it as far
 * as this shard knows. The second needs a map. */
bool kv_server_holds(const struct kv_server *server, const struct kv_part *part);
bool kv_server_leads(const struct kv_server *server, const struct kv_part *part);
/* kv_server_evict - evict keys if the last measurement calls for it (conn_evict.c). Suspends. */
void kv_server_evict(struct kv_server *server);
/* kv_server_stop_accepting - the first phase. Does not suspend; twice does nothing. */
void kv_server_stop_accepting(struct kv_server *server);
/* kv_server_stop - both phases, then free. **Runs on** a fiber, suspends, also a cancelled one. */
void kv_server_stop(struct kv_server *server, uint64_t deadline_ns);
struct skein_acceptor *kv_server_acceptor(struct kv_server *server, bool tls);
/* kv_server_group - the replica of @group, below server->group_count. */
struct replica *kv_server_group(const struct kv_server *server, uint32_t group);
/* kv_server_edition - of commands that every node reads, in every group (kv/command/edition.h). */
uint32_t kv_server_edition(const struct kv_server *server);
/* kv_server_edition_comes - no node is known to lack @edition, so it is worth waiting for. */
bool kv_server_edition_comes(const struct kv_server *server, uint32_t edition);
/* kv_server_transacts - false while some partition has no transactions (kv/server/txn.h). It
 * suspends where that is about to change. */
bool kv_server_transacts(struct kv_server *server);
/* kv_server_follow_editions - there is a map: begin to ask its partitions. */
void kv_server_follow_editions(struct kv_server *server);
/* kv_server_catch_up - wait until this node has applied every write that was acknowledged before
 * the call (conn_snapshot.c). Suspends. Returns as replica_read. */
int kv_server_catch_up(const struct kv_server *server, uint64_t timeout_ns) SKEIN_MUST_CHECK;
/* kv_server_is_partitioned - whether this node knows that the root's groups may lack some keys. It
 * can be true a moment before the layout shows it (conn_snapshot.c). */
bool kv_server_is_partitioned(const struct kv_server *server);
/* kv_server_collect_stats - on shard 0: refresh what the server knows of the other shards.
 * Suspends. */
void kv_server_collect_stats(struct kv_server *server);
/* kv_server_collect_stats_cheaply - the same, but it may reuse the statistics of dormant
 * partitions. Their counts of keys are exact all the same. */
void kv_server_collect_stats_cheaply(struct kv_server *server);
/* kv_server_transactions - those of all shards, as of kv_server_collect_stats. */
struct txn_stats kv_server_transactions(const struct kv_server *server);
/* kv_server_answer_script - INFO, PUBSUB or WAIT, from what this shard knows. A flush is only
 * audited. Does not suspend. */
void kv_server_answer_script(struct kv_server *server, const struct kv_arg *argv, uint32_t argc,
                             struct wire_writer *out);
/* kv_server_count_command - statistics, at @now_ns. */
void kv_server_count_command(struct kv_server *server, uint64_t now_ns);
/* kv_server_commands_per_second - of the last full second. */
uint64_t kv_server_commands_per_second(const struct kv_server *server, uint64_t now_ns);

/* For server.c and server_workers.c: the part that every server has. */
struct kv_server *kv_server_create(const struct kv_server_options *options);
void kv_server_free(struct kv_server *server);
void kv_server_close_workers(struct kv_server *server);
void kv_push_forwarder_start(struct kv_server *server, unsigned shard);

#endif
