/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_CLUSTER_REBUILD_H
#define APP_CLUSTER_REBUILD_H

#include "app/cluster/cluster.h"
#include "app/setup/folder/record.h"
#include "app/setup/folder/remote.h"

/*
 * The commands skein cluster restore and recover, run in a folder of skein setup. Both start a new
 * cluster on one machine, the founder, from a backup or from its own data. The others then join it.
 *
 *   survey -> plan -> ask -> stop -> survey -> plan -> copy -> found -> start -> admit
 *
 * Invariants:
 * - No directory changes until the old node on each machine was seen stopped, or was named as lost.
 * - A directory's last state is deleted only if the operator asks for that. Its history and its
 *   older checkpoints are deleted if the disk lacks space.
 * - A restore writes its backup only into a directory that has its marker, and reports "done" only
 *   if the founder has that marker. So two concurrent restores cannot be confused.
 * - No machine is stopped that holds an unrelated cluster, or a node that the folder does not know.
 * - Progress is recorded on the machines, and not in the folder. So a repeated run, from any copy
 *   of the folder, finds the new cluster and leaves its directories alone.
 *
 * Errors are reported as in folder.h.
 */

/* This file in a data directory says that its restore has ended. */
#define REBUILD_DONE "restore-done"
/* With this value of CLUSTER_REBUILD_VARIABLE, skein cluster inspect also looks for corruption. An
 * older release ignores it, whereas it would refuse a flag. */
#define REBUILD_VERIFY "verify"
/* With this value it prints the node's access records instead, on a line that begins so. */
#define REBUILD_ACCESS "access"
#define REBUILD_ACCESS_LINE "skein-access "
/* Files in a data directory during a restore: that line from before set-aside, and on the founder
 * the changes of the backup's registry. */
#define REBUILD_FORMER_ACCESS ".former-access"
#define REBUILD_AMENDMENTS ".amendments"

/* A backup that has yet to be chosen and fetched. */
struct rebuild;
struct rebuild_source {
    /* Writes the backup to the path rebuild->backup. If rebuild->backup_id is set, an earlier run
     * has chosen that backup. Otherwise the function may set an id that begins with `request`, so
     * that a repeated run gets the same backup. It may also set rebuild->owner. */
    bool (*provide)(struct rebuild_source *source, struct rebuild *rebuild);
    char request[9]; /* a checksum of the request, so a repeated command has the same value */
    bool is_named;   /* the operator has chosen a backup or a timeline, and so its cluster */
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
    json_t *facts;                           /* from skein cluster inspect */
    bool answers;                            /* its node answered when the command began */
    bool has_damaged_log, has_damaged_state; /* known only after site_verify */
    bool serves;                             /* its node had a majority when the command began */
    bool has_new_key;   /* some node lists another key for this machine than the folder does */
    bool is_kept;       /* its directory belongs to the new cluster already */
    bool has_own_files; /* nothing shows that its files came from another folder */
};

/* A copy of a cluster's registry, or of the users and roles of skein-etcd. */
struct rebuild_records {
    uint8_t cluster[CLUSTER_ID_BYTES];
    struct table *table; /* NULL if the records are unknown */
    uint64_t time_ms;    /* the log time of skein-etcd's rows */
};

struct rebuild_contents {
    struct rebuild_records records;
    uint64_t last_write_ms;
    uint32_t partition_count, missing_slot_count;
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
    uint64_t backup_ms; /* the time of the backup's state; 0 if only the file can tell */
    char backup_id[33];
    struct rebuild_contents contents; /* of the backup */
    struct folder_record record;      /* the folder's, with what the machines have added */
    /* The backup's cluster, the bucket's owner, and the cluster whose place a restore takes. Each
     * is all zero if there is none. */
    uint8_t origin[CLUSTER_ID_BYTES], owner[CLUSTER_ID_BYTES], replaced[CLUSTER_ID_BYTES];
    struct rebuild_records present; /* the newest access records that are known */
    struct wire_writer amendments;  /* for registry_amend */
    bool has_new_backup_host;       /* the backups' machine has never had their files */
    bool is_rdb;
    /* For skein-etcd: its newest users, and the backup with those; "" if there is no such copy. */
    struct rebuild_records etcd_present;
    struct folder_text amended;
    int amended_file;
    struct folder_text marker;
    /* Replies of a running cluster that has a majority. Each may be NULL. */
    json_t *view, *fingerprints, *map;
    bool has_majority; /* some cluster had a majority when the command began */
    struct site *founder;
    bool is_founded; /* an earlier run has founded the new cluster */
};

#define rebuild_for_each(one, rebuild) \
    for (struct site *one = (rebuild)->sites; one < (rebuild)->sites + (rebuild)->count; one++)

/* ---- rebuild_site.c ---- */

/* site_do - run @command for the machine, as configured with "skein setup commands". */
bool site_do(const struct rebuild *rebuild, const struct site *site, enum remote_command command);
/* site_run - run @shell's command on the machine. */
bool site_run(const struct rebuild *rebuild, const struct site *site, struct shell shell);
/* site_parse_facts - find the result of skein cluster inspect in a machine's @output, or NULL. */
json_t *site_parse_facts(const char *output);
/* site_survey - inspect the machine again, and update site->facts. */
bool site_survey(const struct rebuild *rebuild, struct site *site);
/* site_verify - site_survey, which also reads the log and the state to find corruption. */
bool site_verify(const struct rebuild *rebuild, struct site *site);
/* site_revision - the revision of @node's configuration files on the machine, or "". */
struct folder_text site_revision(const struct rebuild *rebuild, const struct site *site,
                                 uint32_t node);
/* rebuild_run_here - cluster_run_step, with the new cluster's machines and the folder's login. */
bool rebuild_run_here(const struct rebuild *rebuild, const struct lines *words);

/* ---- rebuild_cluster.c ---- */

/* site_cluster - **Returns** false if the machine's directory holds no cluster. */
bool site_cluster(const struct site *site, uint8_t out_id[CLUSTER_ID_BYTES]);
/* rebuild_check_clusters - compare the folder's record with the surveyed machines. */
bool rebuild_check_clusters(struct rebuild *rebuild);
/* rebuild_check_intent - whether the folder or a flag says what a restore is meant to make. */
bool rebuild_check_intent(const struct rebuild *rebuild);
/* rebuild_check_origin - find the backup's cluster, and check that the operator means it. */
bool rebuild_check_origin(struct rebuild *rebuild);
/* rebuild_knows_origin - whether the folder's cluster continues the backup's, or has copied it. */
bool rebuild_knows_origin(const struct rebuild *rebuild);
void rebuild_choose_replaced(struct rebuild *rebuild);
void rebuild_print_replaced(const struct rebuild *rebuild);
/* rebuild_record_founder - make the founder's cluster the folder's. */
bool rebuild_record_founder(struct rebuild *rebuild);

/* ---- rebuild_access.c ---- */

/* rebuild_copy_records - a table with the rows of @registry, which may be NULL. */
struct table *rebuild_copy_records(struct table *registry);
void rebuild_records_deinit(struct rebuild_records *records);
/* rebuild_read_access - update `present` from the machines' directories. */
bool rebuild_read_access(struct rebuild *rebuild);
/* rebuild_learn_access - the same from the backup at @path. */
void rebuild_learn_access(struct rebuild *rebuild, const char *path);
/* rebuild_amended_fingerprints - those of the records that the new cluster would begin with. */
json_t *rebuild_amended_fingerprints(struct rebuild *rebuild);
/* rebuild_check_access - whether the restore can keep the revocations that are known. */
bool rebuild_check_access(struct rebuild *rebuild);
/* rebuild_send_access - put REBUILD_AMENDMENTS into the founder's emptied directory. */
bool rebuild_send_access(struct rebuild *rebuild);

/* ---- rebuild_etcd.c ---- */

/* rebuild_etcd_learn - update `etcd_present` from the backup at @path, if that can be read. */
bool rebuild_etcd_learn(struct rebuild *rebuild, const char *path);
/* rebuild_etcd_amend - ask the cluster, which still runs, for its users, and make `amended`. */
bool rebuild_etcd_amend(struct rebuild *rebuild);
/* rebuild_etcd_forget - delete the users that the folder has kept for a repeated run. */
bool rebuild_etcd_forget(const struct rebuild *rebuild);

/* ---- rebuild_backup.c: these change nothing ---- */

/* rebuild_read_contents - **Ownership**: rebuild_records_deinit its records. */
struct rebuild_contents rebuild_read_contents(const char *path);

/* rebuild_was_partitioned - whether the backup's cluster, or the one that ran, has partitions. */
bool rebuild_was_partitioned(const struct rebuild *rebuild);
/* rebuild_check_backup - fetch the backup if there is a source, then identify and verify it. */
bool rebuild_check_backup(struct rebuild *rebuild);
/* rebuild_find_restored - a member of the cluster that was founded from this backup, or NULL. */
struct site *rebuild_find_restored(struct rebuild *rebuild);
/* rebuild_attempt_of - the --attempt number with which a restore of this backup emptied @site, or 0
 * if none did. */
unsigned long rebuild_attempt_of(const struct rebuild *rebuild, const struct site *site);
/* rebuild_wanted_bytes - the free disk space that the restored node on @site needs to run well, or
 * 0 if that node gets no data. */
uint64_t rebuild_wanted_bytes(const struct rebuild *rebuild, const struct site *site);
/* rebuild_check_space - whether @site has enough disk space to load the backup. */
bool rebuild_check_space(const struct rebuild *rebuild, const struct site *site);
/* rebuild_print_backup - print the backup's date and size, what the restore will change, and what
 * happens to the old files. */
void rebuild_print_backup(struct rebuild *rebuild);

/* ---- rebuild_plan.c: these change nothing ---- */

/* rebuild_check - find the sites, and check them, the folder and the backup. */
bool rebuild_check(struct rebuild *rebuild);
/* rebuild_choose - use the sites' facts to choose the founder, and the directories to keep. */
bool rebuild_choose(struct rebuild *rebuild);
/* rebuild_ask - show the plan. **Returns** whether the operator agrees. */
bool rebuild_ask(struct rebuild *rebuild);
bool rebuild_is_confirmed(const struct rebuild *rebuild);
/* rebuild_list_sites - fill `sites` and `lost` from the folder, without contacting any machine. */
void rebuild_list_sites(struct rebuild *rebuild);
/* rebuild_heir_of_backups - the site to which the backup job moves because its machine is lost, or
 * NULL. */
const struct site *rebuild_heir_of_backups(const struct rebuild *rebuild);

#endif
