/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_READ_AHEAD_H
#define DISK_READ_AHEAD_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

/*
 * Reads a file from front to back, and keeps the disk busy while the caller works. The kernel does
 * not do that for direct I/O. It takes no more memory than has been read, and at most 4 MiB.
 */

struct read_ahead;

/* read_ahead_open - @handle is borrowed, and the file must not change. */
struct read_ahead *read_ahead_open(int handle, uint64_t offset);
/* read_ahead_next - as skein_file_pread, at the position after the previous call. */
ssize_t read_ahead_next(struct read_ahead *ahead, void *data, size_t count);
/* read_ahead_view - the same without a copy. *@out_data points either to @buffer or to bytes that
 * are valid until the next call. */
ssize_t read_ahead_view(struct read_ahead *ahead, void *buffer, size_t count,
                        const uint8_t **out_data);
/* read_ahead_close - wait for the reads in flight. @ahead may be NULL. */
void read_ahead_close(struct read_ahead *ahead);

#endif
