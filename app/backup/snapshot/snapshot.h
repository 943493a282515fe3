/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_SNAPSHOT_H
#define APP_SNAPSHOT_SNAPSHOT_H

#include "app/backup/history/history.h"
#include "kv/machine/machine.h"

/* The actions of skein snapshot, which skein backup and skein undo use too. They print their
 * errors, and return the exit status, which is 2 for a corrupt file. */

enum snapshot_action { SNAPSHOT_SAVE, SNAPSHOT_VERIFY, SNAPSHOT_RESTORE, SNAPSHOT_LOAD };

struct snapshot_options {
    struct skein_signals *signals; /* save: NULL for the others */
    struct nodes nodes;
    uint64_t timeout_ns;
    const char *data_dir, *cluster_name, *replaces;
    uint32_t node, group_count;
    bool json, reset_clock, without_keys, replace, stale, partial, skip_modules;
    enum kv_store store;
    const char *pattern, *prefix;
    uint32_t db, target_db; /* KV_DB_COUNT: not given */
    bool keep, dry_run, lists_kept;
    const char *at;
    struct history_save past; /* with `at` */
    const char *path;
    bool is_temporary; /* save: `path` is the temporary file for standard output */
    bool is_quiet;     /* print nothing to standard output */
    enum snapshot_action action;
};

/* snapshot_defaults - the options of an action on the file @path, without flags or nodes. */
struct snapshot_options snapshot_defaults(const char *path);
/* snapshot_run - check the options and run their action, as a whole command with its own shard. */
int snapshot_run(struct snapshot_options *options);

/* These need a fiber, and take no pipe. */

/* snapshot_save - it needs a session with the nodes, unless `past.history` is set. */
int snapshot_save(const struct snapshot_options *options);
int snapshot_verify(const struct snapshot_options *options);
/* snapshot_restore - @amendments: as in struct backup_restore. */
int snapshot_restore(const struct snapshot_options *options, struct bytes amendments);

#endif
