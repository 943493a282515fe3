/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLUSTER_REBUILD_H
#define APP_CLUSTER_REBUILD_H

#include "app/cluster/cluster.h"
#include "app/folder/remote.h"

/*
 * skein cluster restore and recover, in the administrator's folder. Both found a new cluster on one
 * machine, from a backup or from its own data, and let the others join it.
 *
 *   survey -> plan -> ask -> stop -> survey -> plan -> copy -> found -> start -> admit
 *
 * Invariants:
 * - No directory changes until each machine was seen without an old node, or was named as lost.
 * - Nothing is deleted.
 * - The progress is on the machines, and not in the folder. So a repetition from any copy of it
 *   finds the new cluster, and touches no directory that belongs to it.
 *
 * Errors are reported as in folder.h.
 */

/* A machine that is not lost. */
struct site {
    struct folder_machine machine;
    struct folder_text dir;
    bool is_data_node;
    json_t *facts;    /* from skein cluster inspect */
    bool serves;      /* its node had a majority when the command began */
    bool has_new_key; /* some node knows it by another key than the folder's list */
    bool is_kept;     /* its directory belongs to the new cluster already */
};

struct rebuild {
    struct cluster *cluster;
    struct folder folder;
    struct remote remote;
    struct site sites[FOLDER_MACHINES_MAX];
    uint32_t count;
    struct folder_list lost; /* the names of the folder's other machines */
    const char *backup;      /* NULL for a recovery */
    uint64_t backup_bytes;
    char backup_id[33];
    bool has_majority; /* of some cluster, when the command began */
    struct site *founder;
    bool is_founded; /* by an earlier run */
};

#define rebuild_for_each(one, rebuild) \
    for (struct site *one = (rebuild)->sites; one < (rebuild)->sites + (rebuild)->count; one++)

/* ---- rebuild_site.c ---- */

/* site_do - one of the operator's commands. */
bool site_do(const struct rebuild *rebuild, const struct site *site, enum remote_command command);
/* site_run - run @shell's command on the machine. */
bool site_run(const struct rebuild *rebuild, const struct site *site, struct shell shell);
/* site_survey - renew its facts. */
bool site_survey(const struct rebuild *rebuild, struct site *site);
/* site_revision - of the files that lie on the machine, or "". */
struct folder_text site_revision(const struct rebuild *rebuild, const struct site *site);
/* rebuild_run_here - run this program with @arguments, which a shell reads. */
bool rebuild_run_here(const struct rebuild *rebuild, const char *arguments);

/* ---- rebuild_plan.c: these change nothing ---- */

/* rebuild_check - find the sites, and check them, the folder and the backup. */
bool rebuild_check(struct rebuild *rebuild);
/* rebuild_choose - from the facts, the founder and the directories that are kept. */
bool rebuild_choose(struct rebuild *rebuild);
/* rebuild_ask - show the plan. **Returns** whether the operator agrees. */
bool rebuild_ask(struct rebuild *rebuild);

#endif
