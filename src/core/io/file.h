/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_FILE_H
#define CORE_IO_FILE_H

#include "core/backend/io_storage.h"
#include "skein/file.h"

/* Internal additions to skein/file.h. */

/* file_version_read - like skein_file_stat for an open file. On a local disk, this needs no helper
 * thread. */
int file_version_read(int handle, struct storage_version *out_version) SKEIN_MUST_CHECK;

/* file_version_of - the same for the file at @path. Its version is known only while the kernel has
 * the path in its cache. */
int file_version_of(const char *path, struct storage_version *out_version) SKEIN_MUST_CHECK;
/* file_version_has_settled - whether @version is known, and any further change would give the file
 * another. */
bool file_version_has_settled(const struct storage_version *version);

/* file_read_buffered - like skein_file_pread for a file that was opened without SKEIN_FILE_DIRECT.
 * It need not suspend if the data is cached. */
ssize_t file_read_buffered(int handle, void *data, size_t count, uint64_t offset) SKEIN_MUST_CHECK;
/* file_close_read - like skein_close for a file that was opened only for reading, and whose
 * @version was read. It need not suspend for a small file. */
void file_close_read(int handle, const struct storage_version *version);

/* What file_send_some is to send. */
struct file_sending {
    int socket, handle;
    uint64_t offset, bytes;
    bool continues; /* an earlier step began the transfer */
    bool is_full;   /* the socket was full after the last step; this step updates it */
    /* The rest applies only to a range in the kernel's cache, so others fail with -EOPNOTSUPP. */
    bool is_cached_only;
    struct iovec prefix; /* goes before the range, and is advanced as far as it has been sent */
};

/*
 * file_send_some - one step of skein_file_send, within the kernel. It waits until @deadline_ns for
 * the socket to take anything.
 * **Returns** how many bytes it has sent, or 0 at the end of the file; -EOPNOTSUPP if the file must
 * be copied; the other errors of skein_file_send.
 */
int64_t file_send_some(struct file_sending *sending, uint64_t deadline_ns) SKEIN_MUST_CHECK;

#endif
