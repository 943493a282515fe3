/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_BACKUP_SNAPSHOT_INTERNAL_H
#define APP_BACKUP_SNAPSHOT_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>

#include "app/client/nodes.h"
#include "app/progress.h"
#include "replica/snapshot/backup.h"
#include "replica/snapshot/backup_sink.h"

/* The interfaces of the files in this folder that export only a few functions. */

/* ---- download.c ---- */

struct snapshot_download {
    const struct skein_addr *addr; /* a client address; NULL: use the management API */
    uint64_t timeout_ns;           /* without progress */
    bool is_stale, is_partial;
};

/* snapshot_download - fetch a new backup from a node of any release, and show the progress. The
 * argument is a struct snapshot_download. It leaves the reason empty if the connection to `addr`
 * fails. It runs inside nodes_run. */
backup_make_fn snapshot_download;

/* ---- service.c: the backup of a service whose state is a table ---- */

/* snapshot_restore_without_entries - like backup_restore, but the table is left empty. */
int snapshot_restore_without_entries(const struct backup_restore *target,
                                     struct checkpoint_info *out_info,
                                     char out_why[512]) SKEIN_MUST_CHECK;

/* snapshot_load_entries - write the entries to a running cluster, through its management API. Of
 * the options that select keys, it takes none. It runs inside nodes_run. */
struct snapshot_load;
int snapshot_load_entries(const struct snapshot_load *load, uint64_t *out_count,
                          char out_why[512]) SKEIN_MUST_CHECK;

/* ---- room.c ---- */

/* snapshot_has_room - whether the disk can hold what a restore to @target writes; if not, it prints
 * how much is missing. Where that is in doubt, it reads the whole backup or RDB file. A file that
 * cannot be read passes, so that the restore says what is wrong with it. @bar shows the progress of
 * @target. Suspends. */
bool snapshot_has_room(const struct backup_restore *target, struct progress_bar *bar);

#endif
