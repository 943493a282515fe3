/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_SNAPSHOT_BACKUP_SIZE_H
#define REPLICA_SNAPSHOT_BACKUP_SIZE_H

#include <stdint.h>

struct backup_progress;

/* backup_table_bytes - about the disk space that the state in a backup or checkpoint takes as
 * tables on disk. It reads all of the file, and suspends. @progress may be NULL.
 * **Returns** 0 if the file cannot be read, which whoever loads it will explain. */
uint64_t backup_table_bytes(const char *path, const struct backup_progress *progress);

#endif
