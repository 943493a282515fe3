/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_FILES_H
#define SIM_FILES_H

#include "sim/world/disk.h"
#include "skein/sim.h"

/* sim_files_copy - put the real files and folders of @list on @disk, durably and under the same
 * paths. With a NULL disk it only checks that they can be read.
 * **Returns** false with the cause in @out_why. */
bool sim_files_copy(struct sim_disk *disk, const char *list, char out_why[SKEIN_WHY_BYTES_MAX]);

/* sim_files_put - durably replace the file @path, even on a full disk. **Returns** 0 or -errno. */
int sim_files_put(struct sim_disk *disk, const char *path, const void *data, size_t count);

#endif
