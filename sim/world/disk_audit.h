/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_DISK_AUDIT_H
#define SIM_DISK_AUDIT_H

#include "sim/world/disk.h"

/* sim_disk_could_lose - whether a power loss could take bytes of the file at @path, or leave no
 * file of that name. **Returns** false if there is no such file now. */
bool sim_disk_could_lose(struct sim_disk *disk, const char *path);
/* sim_disk_deleted_bytes - the part of sim_disk_used_bytes that becomes free by itself, once the
 * removals of some files are durable. */
uint64_t sim_disk_deleted_bytes(const struct sim_disk *disk);

#endif
