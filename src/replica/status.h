/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_STATUS_H
#define REPLICA_STATUS_H

#include <stdbool.h>
#include <stdint.h>

#include "raft/raft.h"
#include "replica/edition.h"
#include "peer/link.h"

/* The phase and the counters of a replica (replica/replica.h). */

struct replica;

enum replica_phase {
    REPLICA_FORMING, /* uninitialized; waiting for the other nodes' first start */
    REPLICA_JOINING, /* a new disk; waiting to be admitted */
    REPLICA_RUNNING,
    REPLICA_FAILED /* the log is latched: votes, acknowledges and serves nothing */
};
const char *replica_phase_name(enum replica_phase phase);

struct replica_status {
    enum replica_phase phase;
    uint8_t cluster_id[16];
    struct raft_status raft;
    uint32_t node;
    uint32_t leader_node;            /* 0: unknown */
    struct skein_addr leader_client; /* as it said; port 0: it did not */
    uint64_t log_time_ms;
    uint64_t checkpoint_index;
    uint64_t checkpoints_taken, snapshots_sent, snapshots_installed;
    uint64_t snapshot_bytes_sent;
    uint64_t scrubbed_bytes;        /* of checkpoint files, read again and checked */
    uint64_t scrub_findings;        /* checkpoint files found damaged */
    uint64_t snapshots_resumed;     /* transfers that went on with what was here */
    struct replica_edition edition; /* of the entries that may be written */
    bool repairing;                 /* its log was damaged, and the peers are repairing it */
    uint64_t repairs;               /* damaged logs that the peers have repaired */
    uint64_t states_replaced;       /* quarantined states that a peer's has replaced */
    uint64_t proposals, reads, forwarded;
    uint64_t lease_reads, stale_reads; /* that asked nobody */
    uint64_t follower_reads;           /* with prefers_local, that were not forwarded */
    uint64_t load;                     /* a leader's, in requests a second (balance_load) */
    uint64_t leaders_moved;            /* by this node, for balance */
    uint64_t forged_dropped;           /* messages whose claimed sender is not the link's */
    uint64_t undecodable_dropped;
    uint64_t inbox_dropped;  /* messages: more wait than the inbox may hold */
    uint64_t chunks_dropped; /* of snapshots: more came than is taken at a time */
    uint64_t log_writes, log_write_bytes;
    struct replica_link_stats link;
    char waiting_for[128]; /* which nodes to form the cluster, or lost disks; for a person */
};
void replica_status(struct replica *replica, struct replica_status *out_status);

#endif
