/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_STORAGE_H
#define CORE_IO_STORAGE_H

#include "core/backend.h"

/* The file operations that differ between systems. They block, and return a count, 0 or -errno. */

/* storage_sync - return once the data is on the medium, not merely in the drive's cache. */
int storage_sync(int fd, bool data_only);
/* storage_transfer - a BACKEND_READ or BACKEND_WRITE. */
int64_t storage_transfer(const struct backend_op *op);
/* storage_allocate - a BACKEND_ALLOCATE. */
int storage_allocate(const struct backend_op *op);

#endif
