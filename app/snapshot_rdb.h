/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_SNAPSHOT_RDB_H
#define APP_SNAPSHOT_RDB_H

#include "replica/snapshot/backup.h"

/* `skein snapshot verify` and `restore` for a Redis or Valkey RDB file. */

/* snapshot_is_rdb - whether @path can be read and begins like one. */
bool snapshot_is_rdb(const char *path);
/* snapshot_import_rdb - read all of target->path, and if target->data_dir is set, create that
 * directory from it. Prints the outcome, and returns the exit status. Runs in a fiber. */
int snapshot_import_rdb(const struct backup_restore *target, uint32_t group_count, bool json);

#endif
