/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_PATH_H
#define CORE_PATH_H

#include <stdint.h>

#include "skein/error.h"

/* file_directory_of - return the directory that contains @path. Free it with mem_free. */
char *file_directory_of(const char *path);

/*
 * file_make_path_unsynced - like skein_file_make_path, for a caller that syncs the directories
 * itself or needs them only briefly. **Returns** how many it has created, or an error.
 */
int file_make_path_unsynced(const char *path, uint32_t mode) SKEIN_MUST_CHECK;

#endif
