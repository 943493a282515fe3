/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_FILE_H
#define CORE_IO_FILE_H

#include "skein/file.h"

/* Internal additions to skein/file.h. */

/* file_stat_handle - like skein_file_stat for an open file. On a local disk, this needs no helper
 * thread. */
int file_stat_handle(int handle, struct skein_stat *out_stat) SKEIN_MUST_CHECK;

/*
 * file_send_some - one step of skein_file_send, within the kernel. It waits until @deadline_ns for
 * the socket to take anything. @continues says that an earlier step began the transfer.
 * **Returns** how many bytes it has sent, or 0 at the end of the file; -EOPNOTSUPP if the file must
 * be copied; the other errors of skein_file_send.
 */
int64_t file_send_some(int socket, int handle, uint64_t offset, uint64_t bytes, bool continues,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
