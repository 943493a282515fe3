/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_IO_STORAGE_H
#define CORE_IO_STORAGE_H

#include "core/backend.h"

/* The file operations that differ between systems. They block, and return a count, 0 or -errno. */

/*
 * A flag of a BACKEND_WRITE to a pipe or socket, which says that the caller polls after -EAGAIN. A
 * helper thread then does not wait for the reader, even on a blocking descriptor, if Linux allows.
 */
#define STORAGE_CALLER_POLLS (1u << 31)
/* A flag of a BACKEND_WRITE that need not be aligned, even on a descriptor for direct I/O. */
#define STORAGE_UNALIGNED (1u << 30)
/*
 * A flag of a BACKEND_SEND_FILE that needs no helper thread. It fails with -EOPNOTSUPP unless the
 * range is known to be cached, and with -EAGAIN if the socket is full. If `iov` is not NULL, those
 * bytes are sent first, and the op advances `iov` past them instead of counting them.
 */
#define STORAGE_CACHED_ONLY (1u << 29)
/* A flag of a BACKEND_STAT whose `stat` is the first member of a struct storage_version. */
#define STORAGE_VERSION (1u << 28)
/* A flag of a short BACKEND_READ of a file without O_DIRECT, which is tried from the cache first.
 */
#define STORAGE_BUFFERED (1u << 27)
/* A flag of a BACKEND_CLOSE of a small file on a local disk that was only read. That never waits.
 */
#define STORAGE_QUICK_CLOSE (1u << 26)
/* Freeing a deleted file of up to this size takes much less than a time slice. */
#define STORAGE_QUICK_CLOSE_BYTES_MAX ((uint64_t)1 << 20)

struct storage_version {
    struct skein_stat stat;
    /* These stay 0 unless the file is on a local disk. No call can set the time of the change. */
    uint64_t device, inode, changed_ns;
};

/* storage_sync - return once the data is on the medium, not merely in the drive's cache. */
int storage_sync(int fd, bool data_only);
/* storage_transfer - a BACKEND_READ or BACKEND_WRITE. */
int64_t storage_transfer(const struct backend_op *op);
/* storage_allocate - a BACKEND_ALLOCATE. */
int storage_allocate(const struct backend_op *op);

/*
 * storage_read_cached, storage_stat_cached - if a BACKEND_READ or a BACKEND_STAT can be answered
 * from the kernel's caches without waiting, set op->result and return true. A read may be short.
 */
bool storage_read_cached(struct backend_op *op);
bool storage_stat_cached(struct backend_op *op);
/* storage_is_buffered - whether @fd suits storage_read_cached, which a direct read would block. */
bool storage_is_buffered(int fd);
/* storage_is_on_a_disk - whether @fd is a file or a directory. On Linux it asks no file system. */
bool storage_is_on_a_disk(int fd);
/* storage_lacks_size - whether @fd is a file with a size of 0, as in /proc. It never waits. */
bool storage_lacks_size(int fd);
/* storage_is_slow_to_close - whether @fd is a large file that has been deleted. It never waits. */
bool storage_is_slow_to_close(int fd);

/* ---- flags that a file system may ignore or refuse (these calls do not wait for the disk) ---- */

/* storage_honours_dsync - whether a write with RWF_DSYNC is known to be durable, as on ext4 and
 * XFS. Some FUSE file systems accept the flag and ignore it, so all others get a write and a sync.
 */
bool storage_honours_dsync(int fd);
/*
 * storage_is_refusal - whether @result may mean that RWF_DSYNC was refused, so that the write is
 * worth repeating without that flag.
 */
bool storage_is_refusal(int64_t result);
/*
 * storage_on_opened - turn on O_DIRECT if the BACKEND_OPEN @op asks for it and the file system
 * supports it. The flag is not passed to open, because an open that fails because of the flag would
 * already have created the file.
 */
void storage_on_opened(const struct backend_op *op, int fd);
/*
 * storage_leave_direct - if @result shows that the file system refused an aligned transfer, turn
 * O_DIRECT off and return true. The caller then repeats the transfer once.
 */
bool storage_leave_direct(const struct backend_op *op, int64_t result);

#endif
