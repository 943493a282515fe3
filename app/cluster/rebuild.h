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
 * - A directory's last state is deleted only on the operator's order. Its history and its spare
 *   checkpoints go if the disk needs that.
 * - A backup is written only into a directory that has its marker, and "done" is said only of a
 * cluster whose founder has that marker. So two restores at once cannot pass for each other.
 * - The progress is on the machines, and not in the folder. So a repetition from any copy of it
 *   finds the new cluster, and touches no directory that belongs to it.
 *
 * Errors are reported as in folder.h.
 */

/* This file in a data directory says that its restore has ended. */
#define REBUILD_DONE "restore-done"

/* A backup that has yet to be chosen and fetched. */
struct rebuild;
struct rebuild_source {
    /* Write the file `backup`. If `backup_id` is set, an earlier run has chosen that one. Otherwise
     * it may set an id that begins with `request`, for a repetition to get. */
    bool (*provide)(struct rebuild_source *source, struct rebuild *rebuild);
    char request[9]; /* is equal when the command is repeated */
};

/* rebuild_from - cluster_rebuild with a @source, which may be NULL. */
int rebuild_from(struct cluster *cluster, struct rebuild_source *source);
/* rebuild_remove_replaced - cluster_remove_replaced on all of the folder's machines. */
int rebuild_remove_replaced(struct cluster *cluster);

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
    struct rebuild_source *source;
    uint64_t backup_bytes;
    uint64_t backup_ms; /* the moment that it has; 0 if only the file can tell */
    char backup_id[33];
    bool is_rdb, was_partitioned;
    struct folder_text marker;
    json_t *view, *fingerprints; /* of a cluster that has a majority; either may be NULL */
    bool has_majority;           /* of some cluster, when the command began */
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
/* site_revision - of the files of @node that lie on the machine, or "". */
struct folder_text site_revision(const struct rebuild *rebuild, const struct site *site,
                                 uint32_t node);
/* rebuild_run_here - run this program with @arguments, which a shell reads. */
bool rebuild_run_here(const struct rebuild *rebuild, const char *arguments);

/* ---- rebuild_backup.c: these change nothing ---- */

/* rebuild_check_backup - get it from the source, if there is one, and identify and verify it. */
bool rebuild_check_backup(struct rebuild *rebuild);
/* rebuild_find_restored - a member of the cluster that was founded from this backup, or NULL. */
struct site *rebuild_find_restored(struct rebuild *rebuild);
/* rebuild_attempt_of - the attempt at this backup for which it was emptied, or 0. */
unsigned long rebuild_attempt_of(const struct rebuild *rebuild, const struct site *site);
/* rebuild_wanted_bytes - the free space with which its node runs well; 0 if it gets no data. */
uint64_t rebuild_wanted_bytes(const struct rebuild *rebuild, const struct site *site);
/* rebuild_check_space - whether the backup can be loaded there. */
bool rebuild_check_space(const struct rebuild *rebuild, const struct site *site);
/* rebuild_print_backup - its date and size, what will differ, and what happens to the old files. */
void rebuild_print_backup(struct rebuild *rebuild);

/* ---- rebuild_plan.c: these change nothing ---- */

/* rebuild_check - find the sites, and check them, the folder and the backup. */
bool rebuild_check(struct rebuild *rebuild);
/* rebuild_choose - from the facts, the founder and the directories that are kept. */
bool rebuild_choose(struct rebuild *rebuild);
/* rebuild_ask - show the plan. **Returns** whether the operator agrees. */
bool rebuild_ask(struct rebuild *rebuild);
bool rebuild_is_confirmed(const struct rebuild *rebuild);
/* rebuild_list_sites - without looking at them. */
void rebuild_list_sites(struct rebuild *rebuild);

#endif
