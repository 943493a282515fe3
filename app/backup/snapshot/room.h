/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_ROOM_H
#define APP_SNAPSHOT_ROOM_H

#include "app/progress.h"
#include "replica/snapshot/backup.h"

/* snapshot_has_room - whether the disk can hold what a restore to @target writes; if not, it prints
 * how much is missing. Where that is in doubt, it reads the whole backup or RDB file. A file that
 * cannot be read passes, so that the restore says what is wrong with it. @bar shows the progress of
 * @target. Suspends. */
bool snapshot_has_room(const struct backup_restore *target, struct progress_bar *bar);

#endif
