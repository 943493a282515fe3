/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_REPLACED_H
#define ADMIN_REPLACED_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/* The folders in which a restore or a recovery has set a data directory's old files aside. These
 * functions ask the kernel, and block. */

#define REPLACED_PREFIX "replaced-"

/* replaced_is_name - whether an entry of a data directory is such a folder. */
bool replaced_is_name(const char *name);

/* replaced_walk - visit each regular file at or below @path, without following links. */
typedef void replaced_visit_fn(void *arg, const char *path, const struct stat *file);
void replaced_walk(const char *path, replaced_visit_fn *visit, void *arg);

/* replaced_bytes - the disk space that all such folders of @data_dir take. */
uint64_t replaced_bytes(const char *data_dir);
/* replaced_bytes_of - the same for any entries. @wants must refuse "." and "..". */
uint64_t replaced_bytes_of(const char *data_dir, bool (*wants)(const char *name));

#endif
