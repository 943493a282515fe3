/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_RUN_H
#define SIM_RUN_H

#include <stdio.h>

#include "kv/sim/cluster.h"
#include "kv/sim/settings.h"
#include "kv/sim/sites.h"

/*
 * One seed, from the first boot to the verdict.
 *
 *   0 s          faults                30 s   a majority healed    <= 60 s   all healed
 *   |--- safety ------------------------|--- liveness -----------------|--- convergence --> checks
 *
 * Checks in the end: every client got on while a majority was healed; all members come to the same
 * state; every key is read once more; the history is linearizable; memory was bounded; enough was
 * checked.
 */

struct small_world;

struct sim_run_options {
    uint64_t seed;
    /* If it is set, it runs in place of a cluster, and takes only `seed`, `trace` and `log`. */
    const struct small_world *world;
    uint32_t node_count; /* 0: by seed, 3 or 5 */
    uint64_t seconds; /* with faults; 0: 30, or fewer if dense. The liveness phase may be as long,
                         or 30 */
    uint32_t client_count;    /* 0: by seed */
    uint32_t faults_off;      /* a bit for each enum sim_fault that does not happen, and one behind
                                 them for trouble aimed at messages */
    uint32_t fault_steps_max; /* the nemesis rests after so many; 0: it does not */
    struct sim_settings settings; /* what is not as the seed draws it */
    FILE *trace;                  /* NULL: none */
    bool log;                     /* the nodes' log lines to standard error */
    uint32_t group_count;         /* of each node; 0: by seed, mostly 1 */
    bool quiesce;                 /* idle groups sleep, whatever the seed says */
    bool members;    /* three nodes of six begin, and an operator changes the members */
    bool partitions; /* an operator partitions the cluster, and splits, moves and drains */
    bool everything; /* the seed combines all of the store's features, and the operator's tasks */
    bool shuffle;    /* ready fibers run in an order drawn from the seed */
    FILE *history;   /* where the clients' history goes; NULL: nowhere */
    FILE *report;    /* where a history that does not fit is explained; NULL: nowhere */
};

struct sim_run_result {
    enum sim_verdict verdict;
    char reason[768];
    struct sim_mark_set marks; /* by their numbers in sim_sites_table */
    struct sim_contention contention;
    uint64_t checked_ops, failed_ops, unknown_ops;
    uint64_t once_ops, once_attempts; /* writes in sessions that were done, and how often sent */
    uint64_t reads[4];                /* answered ones, by enum replica_level */
    uint64_t simulated_ns, event_count, trace_hash;
    uint64_t compared_count;    /* replies and states, with those of an unreplicated machine */
    uint64_t transaction_count; /* of the workloads with many keys, that were answered */
    uint64_t member_changes;
    uint64_t write_gap_ns_max; /* the longest time without any write acknowledged */
    uint64_t write_ns_max;     /* that an acknowledged write took, while faults may happen */
    uint64_t crashes, exits, elections, joins, repairs, quarantined, checkpoints, snapshots,
        forged_dropped, lost_blocks;
    uint64_t memory_bytes_max;
    uint64_t cas_ops;  /* commands that only they know, answered */
    uint64_t upgrades; /* nodes that were replaced by newer ones */
    uint64_t rotations, tickets_redeemed, tickets_refused, impostors_refused; /* with keys */
    uint32_t group_count;
    uint64_t map_epoch;             /* with partitions; group_count is then their number */
    uint64_t tasks[SIM_TASK_COUNT]; /* that the operator has completed */
    uint64_t midway_elections;      /* new leaders in the middle of an operation of several steps */
    uint64_t stale_tails;           /* followers that followed a leader while they had one */
    char features[128];             /* those that were on, by the names of their settings */
    uint64_t leaders_moved;         /* for balance, by the processes of the end */
    uint32_t busiest_per_mille;     /* of the leaders' work, while faults may happen */
    uint64_t slept;                 /* groups that were seen asleep, at each look */
};

/* sim_run - @out_result is filled in either case. */
void sim_run(const struct sim_run_options *options, struct sim_run_result *out_result);

#endif
