/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_OPEN_H
#define REPLICA_OPEN_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "replica/edition.h"
#include "peer/link.h"
#include "skein/error.h"

/* Opening a replica (replica/replica.h), and its options. */

struct account;
struct crash_log;
struct driver;
struct history_folder;
struct order_origin;
struct progress_board;
struct replica;
struct replica_machine_ops;
struct wal_shared;

#define REPLICA_DRIFT_PPM_MAX 100000u
#define REPLICA_GROUPS_MAX 4096u
#define REPLICA_RANK_MAX 4u

struct replica_options {
    const char *cluster_name; /* 1 to 64 bytes; a directory or peer of another name is refused */
    uint32_t node;            /* this node's number, in peers */
    const struct replica_peer *peers; /* every node of the cluster, this one included */
    uint32_t peer_count;              /* 1 to REPLICA_NODES_MAX */
    /* A data directory whose damage cannot be repaired (docs/design/recovery.md) is refused.
     * Else it is quarantined once a majority serves without it, and the node comes back with a new
     * disk. The owner of a partition's replica sets this until it has that proof itself. */
    bool refuse_damaged;
    /* Polled while replica_open waits for that majority. NULL: it waits 30 election timeouts. */
    bool (*keeps_waiting)(void *arg);
    void *waiting_arg;
    bool join; /* a new directory waits to be admitted, and founds no cluster with others */
    /* This node votes but holds no data, never leads and refuses all requests with -EOPNOTSUPP. It
     * is fixed when the directory is made (replica/membership/witness.h). */
    bool witness;
    const char *data_dir; /* created when absent; its parent must exist */
    /* 0: 1. Groups, each with a machine and a leader of its own, on one log and one link; fixed
     * when the directory is made, and the same on all nodes. At most REPLICA_GROUPS_MAX. */
    uint32_t group_count;
    struct replica_link *link; /* not started; the replica starts and stops (and so frees) it */
    const struct replica_machine_ops *machine_ops;
    void *machine_config;

    uint64_t tick_ns;        /* 50 ms; a heartbeat each tick, an election after 10 to 20 */
    uint32_t election_ticks; /* 10 */
    uint32_t quiesce_ticks;  /* 0: never; idle for so long, a group sleeps: no beats, no timer */
    uint64_t segment_bytes;  /* of the log; 64 MiB */
    uint64_t checkpoint_log_bytes; /* 64 MiB: take a checkpoint when the log has grown by this since
                                      the last, and by a quarter of that if it is large */
    uint64_t scrub_period_ns;      /* log and checkpoint are read again once in so long; 0: never */
    uint64_t checkpoint_entries;   /* or by so many entries; 0: however many */
    uint64_t checkpoint_interval_ns; /* or is so old, and the log has grown at all; 0: never */
    uint32_t checkpoints_kept;       /* files, the newest among them; 0: 1 */
    uint64_t catchup_log_bytes; /* entries kept while a snapshot is sent to who needs them behind
                                   it; 256 MiB */
    uint64_t keep_log_bytes;    /* 16 MiB of entries kept behind a checkpoint for slow followers */
    uint64_t
        snapshot_chunk_bytes; /* of a checkpoint file in one message; 0, and at most: 256 KiB */
    uint64_t checkpoint_spare_bytes_min; /* smaller files are not recycled; 0: 1 MiB */
    uint64_t snapshot_bytes_per_second;  /* sent by this node, backups included; 0: no limit */
    uint32_t snapshot_sends_max;         /* at once, by this node, to peers that answer; others
                                            wait; 0: 2 */
    uint64_t append_bytes_max;           /* of entries in one message to a follower; 0: 1 MiB */
    uint64_t pending_bytes_max; /* 64 MiB of requests waiting here; beyond it -SKEIN_EBUSY */
    uint64_t command_bytes_max; /* 16 MiB; a larger command is -SKEIN_ETOOBIG */
    /* Reads by lease: by how much, in millionths, the clocks of two members may differ in speed; at
     * most REPLICA_DRIFT_PPM_MAX. 0: none. tick_ns and election_ticks are then the same on every
     * member (docs/design/replication.md). */
    uint32_t lease_drift_ppm;
    /* Of the voters that are up, the one of the lowest rank comes to lead
     * (docs/design/replication.md). At most REPLICA_RANK_MAX; the members may differ in it: that
     * is its use. */
    uint32_t election_rank;
    /* The leaders of many groups go where there is least to do, one after the other, when that
     * spares the busiest node so many requests a second (replica/peer/balance.h); 0: they stay. */
    uint64_t balance_load;
    /* 0.0: all that this build and the machine read. Less makes a node of a former build, which
     * says that it reads no more, and stops when it meets more. */
    struct replica_edition edition_max;
    /* A partition's edition does not rise above this one, which is the root's as edition_pack gives
     * it, or 0 while that is unknown. It may be NULL, and outlives the replica. */
    const _Atomic uint32_t *root_edition;
    uint32_t release; /* the release that such a node reports; 0 means SKEIN_VERSION_NUMBER */
    /* The ticket that this node joins with (replica/keys/ticket.h), decoded from its text; copied.
     * Empty: none. */
    struct bytes ticket;
    bool no_metrics;   /* the process has several hosts, and their metrics would collide */
    bool is_partition; /* its owner decides which incarnation counts
                          (replica/peer/foreign_cluster.h) */
    /* Shared with other replicas of this shard; NULL: it has its own. A shared log needs a shared
     * driver and a single group. Both outlive the replica. */
    struct driver *driver;
    struct wal_shared *log;
    /* The node's (disk/crash_log.h), which outlives the replica. A root attaches it to its
     * directory. NULL: the replica never halts at a fatal entry. */
    struct crash_log *crash_log;
    uint32_t partition; /* its number, with is_partition */
    /* The node's (replica/history/folder.h), which outlives the replica; may be NULL. */
    struct history_folder *history;
    struct account *account;         /* likewise (disk/account.h) */
    struct progress_board *progress; /* likewise; NULL: the replica has a board of its own */
    /* The node's (replica/order.h), which outlives the replica; NULL: it has its own. */
    struct order_origin *origin;
    /* With discovery, the number of voters that the node expects, and the operator's current wish,
     * which is borrowed and may be NULL or point to 0 (replica/propose/lone_disk.c). */
    uint32_t expect_count;
    const uint32_t *wanted_voter_count;
};

/*
 * replica_open - lock and read the data directory, start the link and the fibers.
 * Returns as soon as the directory is read; the cluster may not have formed or elected yet.
 * @out_why: one line for a person on failure, with file, place and remedy.
 * **Ownership**: takes @options' link, and stops it when it fails; machine_ops stays in use.
 * **Returns** 0; -SKEIN_EINVALID: options out of range; -SKEIN_EBUSY: another process has the
 * directory; -SKEIN_EIDENTITY: it is another node's, cluster's or number of groups';
 * -SKEIN_EFORMAT: of a later version; -SKEIN_ECORRUPT: damaged; -errno. **Runs on** a fiber,
 * suspends.
 */
int replica_open(struct replica **out_replica, const struct replica_options *options,
                 char out_why[512]) SKEIN_MUST_CHECK;

#endif
