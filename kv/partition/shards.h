/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SHARDS_H
#define KV_SHARDS_H

#include "cluster/partition/node.h"
#include "kv/backup/export.h"
#include "kv/command/service.h"
#include "kv/group/group.h"
#include "kv/group/long_read.h"
#include "kv/partition/feed.h"
#include "kv/server/server.h"
#include "kv/server/node_options.h"
#include "kv/server/shortage.h"
#include "skein/admin.h"
#include "skein/call.h"

/*
 * The store on the partition library (docs/design/partitions.md).
 *
 *   shards.c   opening and stopping, and the library's hooks
 *   part_replica.c     the machine of one partition on this node
 *   feed.c     what its latest entries have caused, for subscribers and caches on any node
 *   notes.c    reports of shortages between nodes
 *   serve.c    requests that need a partition's replica, but are not commands
 */

/* A replica on this shard, either of a partition or of one of the root's Raft groups. */
struct kv_part_replica {
    struct skein_list link;
    struct kv_shard *shard;
    uint32_t id;
    bool is_home;
    struct kv_slots first_slots; /* For a Raft group of the root, its slots before any fence. */
    struct replica *replica;
    struct kv_feed feed;
    /* These are unused for the root's Raft groups, for which the node runs them itself. */
    struct kv_blocking *blocking;
    struct kv_expirer expirer;
    struct skein_scope scope;
};

struct kv_shard {
    struct kv_shards *shards;
    struct partition_shard *partitions;
    struct kv_server *server; /* NULL once the server is closed */
    struct skein_list part_replicas;
    struct kv_feeds feeds;
    bool is_alone; /* the shard's partition map has only one node */
    /* The totals of the shard's partition replicas, as of the last survey. */
    struct kv_machine_stats stats;
    struct kv_surplus surplus;
    uint64_t stats_ns; /* the time of the last survey with `tends` */
    struct kv_long_reads long_reads;
    struct transfer_sources sources;
};

struct kv_shards {
    /* These fields do not change while the shards run. */
    struct kv_node_options options;
    struct kv_machine_config machine; /* for a partition replica, without its directory */
    struct partition_host *host;
    unsigned count;
    struct kv_shard **of;
    uint64_t feed_bytes_max; /* the limit on the feeds of each shard */
    atomic_bool has_had_subscribers;
    struct reports *reports;
    /* Shard 0 writes these two for holders.c, which reads them on any shard. */
    _Atomic uint8_t own_shortage;    /* SHORT_ bits */
    _Atomic uint64_t own_room_bytes; /* 0 unless it limits this node's own writes */

    /* The remaining fields belong to shard 0. */
    struct skein_scope scope;
    uint64_t room_bytes; /* the available memory, as kv/server/shortage.h last computed it */
    /* Above this much data in memory, the node evicts keys or refuses writes. */
    uint64_t limit_bytes;
    bool evicts;
};

static inline struct kv_shard *
kv_shard_here(const struct kv_shards *shards)
{
    return shards->of[skein_shard_index()];
}

/* ---- shards.c: all of these run on shard 0 and suspend ---- */

/* kv_shards_create - allocate the shards' state without starting anything. Copies @options. */
struct kv_shards *kv_shards_create(const struct kv_node_options *options,
                                   const struct kv_machine_config *machine);
/* kv_shards_start - open this node's partitions for @server and its workers. */
int kv_shards_start(struct kv_shards *shards, struct kv_server *server,
                    struct node_replicas *replicas, char out_why[512]) SKEIN_MUST_CHECK;
/* kv_shards_close - call it after the servers close and before the root. @shards may be NULL. */
void kv_shards_close(struct kv_shards *shards, struct node_replicas *replicas,
                     uint64_t deadline_ns);
/* Callbacks for kv_server_options. */
void kv_shards_collect_stats(void *shards, bool may_reuse, struct kv_machine_stats *out_stats);
void kv_shards_forget_server(void *shards);

/* ---- part_replica.c ---- */

/* The work and the figures that kv/server/shortage.h asks of every partition replica. */
struct kv_survey {
    bool tends; /* free deleted data, and track the use of keys for `policy` */
    enum kv_evict_policy policy;
    bool checkpoints;
    bool may_reuse; /* a shard whose replicas are all dormant may return its last result */
    struct kv_machine_stats stats; /* result: the sum over all replicas */
    struct kv_surplus surplus;     /* result: the surplus of those replicas */
};
/* kv_part_replicas_surplus - @surveyed plus the present surplus of the root's Raft groups. Runs
 * on shard 0. */
struct kv_surplus kv_part_replicas_surplus(struct kv_shards *shards, struct kv_surplus surveyed);
/* kv_part_replicas_survey - run @survey on every partition replica, except for the root's Raft
 * groups. Call it on shard 0. Suspends. */
void kv_part_replicas_survey(struct kv_shards *shards, struct kv_survey *survey);
/* kv_part_replicas_visit - call @visit for each partition replica, except for the root's Raft
 * groups. It is a callback for kv_server_options. */
void kv_part_replicas_visit(void *shards, kv_visit_part_replica_fn *visit, void *arg);
/* kv_part_replicas_expect_work - call replica_expect_work on every shard, to warn the peers of a
 * stall of about @ms. All shards share the heap, so work on it can stall them all. Suspends. */
void kv_part_replicas_expect_work(struct kv_shards *shards, uint64_t ms);
void kv_part_replicas_adopt_root(struct kv_shard *shard, struct replica *root);
void kv_part_replicas_release_root(struct kv_shard *shard);
/* kv_part_replica_of - the entry for @replica, which must be open on this shard. */
struct kv_part_replica *kv_part_replica_of(const struct kv_shard *shard,
                                           const struct replica *replica);
/* These implement the partition library's hooks of the same names. */
int kv_part_replica_open(void *shards, uint32_t id, struct replica_options *options,
                         struct replica **out_replica, char out_why[512]);
int kv_part_replica_rescue(void *shards, struct rescue_options *options,
                           struct rescue_report *out_report, char out_why[512]);
void kv_part_replica_close(void *shards, uint32_t id, struct replica *replica);
int kv_part_replica_open_offline(void *owner, struct replica **out_replica,
                                 const struct replica_machine_ops *ops,
                                 const struct history_chain *chain, const char *dir,
                                 char out_why[512]);
int kv_part_replica_prune(void *shards, struct replica *replica, uint32_t generation,
                          const struct skein_partition_range *keep, struct wire_writer *cursor,
                          uint64_t deadline_ns);
/* kv_part_replica_slots - the slots that the replica certainly owns as of its last applied
 * entry. */
struct kv_slots kv_part_replica_slots(const struct kv_part_replica *part_replica);

/* ---- holders.c ---- */

/* kv_holders_limit - the part of @own, the state of @node, that other nodes' writes must heed. */
struct shortage_report kv_holders_limit(const struct partition_map *map, uint32_t node,
                                        struct shortage_report own);
/* kv_holders_shortage, kv_holders_room - the worst shortage and the least available memory among
 * the nodes that hold @slots. They run on any shard. */
struct short_node kv_holders_shortage(struct kv_shards *shards, struct kv_slots slots);
uint64_t kv_holders_room(void *shards, struct kv_slots slots);

/* ---- serve.c ---- */

/* kv_serve - answer a request of kv/command/service.h. */
int kv_serve(void *shards, uint32_t id, struct replica *replica, struct bytes request,
             struct wire_writer *reply, uint64_t deadline_ns);

#endif
