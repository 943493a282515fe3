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
    bool is_stale;
};

/* snapshot_download - fetch a new backup from a node of any release, and show the progress. The
 * argument is a struct snapshot_download. It leaves the reason empty if the connection to `addr`
 * fails. It runs inside nodes_run. */
backup_make_fn snapshot_download;

/* ---- room.c ---- */

/* snapshot_has_room - whether the disk can hold what a restore to @target writes; if not, it prints
 * how much is missing. Where that is in doubt, it reads the whole backup or RDB file. A file that
 * cannot be read passes, so that the restore says what is wrong with it. @bar shows the progress of
 * @target. Suspends. */
bool snapshot_has_room(const struct backup_restore *target, struct progress_bar *bar);

#endif
