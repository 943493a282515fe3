/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_SPACE_H
#define CORE_IO_SPACE_H

#include "core/backend.h"

/* File operations that skein/file.h does not offer. Both suspend, and return 0 or -errno. */

int file_space(const char *path, struct backend_space *out_space) SKEIN_MUST_CHECK;
/* file_link - create a hard link. Like any new name, it is durable once its directory is synced. */
int file_link(const char *from, const char *to) SKEIN_MUST_CHECK;

#endif
