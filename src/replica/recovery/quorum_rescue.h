/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_RESCUE_H
#define REPLICA_RESCUE_H

#include "replica/membership/bootstrap.h"
#include "base/wire.h"
#include "replica/machine.h"

/*
 * Recovers a cluster that has permanently lost its quorum, from the directory of one stopped node
 * (docs/design/recovery.md). Without `confirmed`, rescue_run only reports. With it, all
 * entries of the node, even uncommitted ones, become the state of a new cluster of one member.
 *
 *   1. Build the new state in <data_dir>/recovery/, and write its identity last.
 *   2. Move the old state to <data_dir>/before-<incarnation>/, and write the marker `moved`.
 *   3. Move the new state into place, and remove recovery/.
 *
 * After a crash in step 1 the next run starts again, and after a later crash it continues. No node
 * opens the directory while recovery/ exists.
 */

/* What a disk holds of one group. */
struct rescue_group {
    uint64_t term, vote_node;
    uint64_t last_index, last_term;
    uint64_t commit_index;     /* known to be committed; later entries may be too */
    uint64_t checkpoint_index; /* 0: there is none */
    uint64_t promised_index;   /* if above last_index, the corrupt log once reached this index */
};

struct rescue_report {
    char cluster_name[BOOTSTRAP_NAME_BYTES_MAX + 1];
    uint32_t node;
    enum bootstrap_state state;
    uint8_t cluster[16];
    struct rescue_group *groups;
    uint32_t group_count;
    struct raft_config config; /* of group 0, after its last entry */
    uint32_t map_epoch;        /* of the partition map in group 0; 0 if there is none */
    uint32_t generation;       /* of group 0 (replica/fence.h) */
    char damage[512];          /* describes corruption of the log; empty if it is intact */
    bool finished;             /* an earlier run was cut off, and this one finished it */
    uint8_t new_cluster[16];   /* the new cluster's id, once it exists */
    char former_dir[32];       /* where the old state is, in data_dir */
    /* Lines that name the fatal entries, and the writes that are left out of them. */
    struct wire_writer lost_writes;
};
void rescue_report_deinit(struct rescue_report *report);
/* rescue_log_lost_writes - for a caller without a terminal. */
void rescue_log_lost_writes(const struct rescue_report *report);

struct rescue_options {
    const char *data_dir;
    const struct replica_machine_ops *machine_ops;
    void *machine_config;
    bool confirmed;
    uint32_t steps_max; /* 0: all. For tests: stop after so many renames, with -SKEIN_ECANCELED */
    /* Only without `confirmed`: the state is in files that machine_ops cannot read. The report then
     * rests on the log, and may lack the voters. */
    bool skips_state;
    /* machine_ops are a stand-in that applies nothing, so the report believes the node about
     * fatal entries, whatever its build was. */
    bool is_foreign;
    /* Within a running node: its crash log, and the partition's number. */
    struct crash_log *crash_log;
    uint32_t partition;
};

/*
 * rescue_run - **Returns** 0; -SKEIN_EBUSY: a process uses the directory; -SKEIN_ENOTFOUND: there
 * is no identity in it, or it never was in a cluster; -SKEIN_ECORRUPT: the log does not continue
 * the checkpoint; -errno; @out_why: 512 bytes. **Ownership**: rescue_report_deinit, after a failure
 * too.
 * **Runs on** a fiber, suspends.
 */
int rescue_run(const struct rescue_options *options, struct rescue_report *out_report,
               char out_why[512]) SKEIN_MUST_CHECK;

/* rescue_check - **Returns** 0, or -SKEIN_EIDENTITY with advice if a recovery is unfinished. */
int rescue_check(const char *data_dir, char out_why[512]) SKEIN_MUST_CHECK;

/* aside_is_state - whether the file @name in a data directory is part of the node's state. */
bool aside_is_state(const struct replica_machine_ops *ops, const char *name);

#endif
