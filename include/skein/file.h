/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_FILE_H
#define SKEIN_FILE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "skein/error.h"
#include "skein/memory.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Files and directories for fibers. The calls read like blocking code, but suspend only the calling
 * fiber.
 *
 *     int handle = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
 *     rc = skein_file_pwrite(handle, data, count, offset, SKEIN_FILE_DSYNC);
 *     rc = skein_close(handle);
 *
 * Every function runs in a fiber on any shard. It returns 0, a count or a handle, or else -errno,
 * -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED. A buffer is never written after its call has returned.
 *
 * Disk operations take no deadline. Once begun, they are waited for even in a cancelled fiber,
 * because the caller could not otherwise know how much was done. A fiber that is already cancelled
 * begins none, except that skein_close, skein_socket_shutdown, skein_socket_release and skein_work
 * always run, so that cleanup needs no shield.
 *
 * These errors are common to all functions:
 * - -EBADF: the handle is not open, or not open for this operation.
 * - -EINVAL: a direct transfer is not aligned, an offset exceeds 2^63, or a range to allocate,
 *   reserve, punch or zero is empty.
 * - -ENOSPC, -EDQUOT: there is no space, and part of the data may have been written.
 * - -EIO: the device failed. Retrying a failed sync does not make the data durable.
 * - -EFBIG: the file would be too large.
 * - -EISDIR, -ENOTDIR, -ENOENT, -EACCES, -EROFS: see open(2).
 *
 * A file that another process truncates just reads short.
 *
 * Without io_uring, a call that waits for another process, as on a named pipe or a full terminal,
 * occupies one of the shard's helper_count threads. To avoid that, open the pipe with O_NONBLOCK
 * and use skein/file_stream.h. A write beyond RLIMIT_FSIZE may raise SIGXFSZ, like write(2).
 */

/*
 * Flags for skein_file_open. SKEIN_FILE_DIRECT needs buffers, offsets and counts aligned to 4096,
 * and is silently ignored if the file system does not support it.
 */
#define SKEIN_FILE_RDONLY 1u
#define SKEIN_FILE_RDWR 2u
#define SKEIN_FILE_CREATE 4u    /* create when absent */
#define SKEIN_FILE_EXCLUSIVE 8u /* with CREATE: -EEXIST when present */
#define SKEIN_FILE_TRUNC 16u
#define SKEIN_FILE_DIRECT 32u
#define SKEIN_FILE_DIRECTORY 64u /* open a directory to sync it; in unlink, rmdir */
/* For writes: the data and the size needed to read it are durable when the call returns. */
#define SKEIN_FILE_DSYNC 128u
/* For skein_file_sync: use fdatasync. */
#define SKEIN_FILE_DATA_ONLY 256u
/* Used internally by skein_file_reserve, skein_file_punch and skein_file_zero. */
#define SKEIN_FILE_RESERVE 512u
#define SKEIN_FILE_PUNCH 1024u
#define SKEIN_FILE_ZERO 2048u

/* The alignment that direct I/O on a file requires. */
struct skein_file_alignment {
    uint32_t memory_bytes; /* the buffer's address */
    uint32_t offset_bytes; /* the offset and the count */
};

struct skein_stat {
    uint64_t size_bytes;
    bool is_directory;
    /* The last change of the content, the size or a directory's entries, in nanoseconds since
     * 1970. An earlier time is negative when cast to int64_t. */
    uint64_t modified_ns;
    uint64_t reserved[2];
};

/* The names in a directory, without . and .., in byte order. */
struct skein_names {
    char **names;
    size_t count;
};

/* ---- files and directories ---- */

/*
 * skein_file_open - open a file with SKEIN_FILE_* @flags. @mode is as in open(2).
 * **Returns** a handle.
 */
int skein_file_open(const char *path, uint32_t flags, uint32_t mode) SKEIN_MUST_CHECK;

/* skein_close - close a file or a socket, also in a cancelled fiber. */
int skein_close(int handle);

/*
 * skein_wait_readable - wait until a socket, pipe, signalfd or terminal is readable. It also
 * returns at the end of input or on an error, which the next read reports.
 */
int skein_wait_readable(int handle, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_file_pread - read @count bytes at @offset.
 * **Returns** the number read, which is smaller only at the end of the file.
 */
ssize_t skein_file_pread(int handle, void *data, size_t count, uint64_t offset) SKEIN_MUST_CHECK;

/* skein_file_pwrite - write all @count bytes at @offset. @flags is 0 or SKEIN_FILE_DSYNC. */
int skein_file_pwrite(int handle, const void *data, size_t count, uint64_t offset,
                      uint32_t flags) SKEIN_MUST_CHECK;

/*
 * skein_file_preadv, skein_file_pwritev - the vectored forms of skein_file_pread and
 * skein_file_pwrite. They modify @iov.
 *
 * The kernel gets 1024 buffers at a time, so an append of more buffers is not atomic.
 */
ssize_t skein_file_preadv(int handle, struct iovec *iov, int iov_count,
                          uint64_t offset) SKEIN_MUST_CHECK;
int skein_file_pwritev(int handle, struct iovec *iov, int iov_count, uint64_t offset,
                       uint32_t flags) SKEIN_MUST_CHECK;

/*
 * skein_file_sync - make a file or directory durable. @flags is 0 (fsync) or SKEIN_FILE_DATA_ONLY.
 */
int skein_file_sync(int handle, uint32_t flags) SKEIN_MUST_CHECK;

/* skein_file_allocate - allocate space for a range, extending the file with zeros if needed. */
int skein_file_allocate(int handle, uint64_t offset, uint64_t bytes) SKEIN_MUST_CHECK;

/* skein_file_reserve - allocate space for a range without changing the file's size. */
int skein_file_reserve(int handle, uint64_t offset, uint64_t bytes) SKEIN_MUST_CHECK;

/*
 * skein_file_punch - free the space of a range, which then reads as zeros. The size is unchanged.
 */
int skein_file_punch(int handle, uint64_t offset, uint64_t bytes) SKEIN_MUST_CHECK;

/* skein_file_zero - zero a range and keep its space, extending the file if needed. */
int skein_file_zero(int handle, uint64_t offset, uint64_t bytes) SKEIN_MUST_CHECK;

/* skein_file_truncate - set the size of a file. */
int skein_file_truncate(int handle, uint64_t bytes) SKEIN_MUST_CHECK;

/* skein_file_stat - get the size, type and modification time of @path, following links. */
int skein_file_stat(const char *path, struct skein_stat *out_stat) SKEIN_MUST_CHECK;

/* skein_file_size - get the size of an open file, even if it has been unlinked. */
int skein_file_size(int handle, uint64_t *out_bytes) SKEIN_MUST_CHECK;

/*
 * skein_file_alignment - get the alignment for direct I/O from statx, or 4096 if it is not
 * reported.
 */
int skein_file_alignment(int handle, struct skein_file_alignment *out_alignment) SKEIN_MUST_CHECK;

/* skein_file_rename - rename a file, without syncing. */
int skein_file_rename(const char *from, const char *to) SKEIN_MUST_CHECK;

/* skein_file_rename_durable - rename a file and sync the directories, so that the new name survives
 * a crash. If a sync fails, the new name is in place but may not be durable. Once the rename has
 * begun, the syncs follow even in a cancelled fiber, so -SKEIN_ECANCELED means that nothing has
 * changed. */
int skein_file_rename_durable(const char *from, const char *to) SKEIN_MUST_CHECK;

/* skein_file_unlink - remove a file, or with SKEIN_FILE_DIRECTORY an empty directory. */
int skein_file_unlink(const char *path, uint32_t flags) SKEIN_MUST_CHECK;

/* skein_file_mkdir - create a directory, like mkdir(2). **Returns** 0; -EEXIST if it exists. */
int skein_file_mkdir(const char *path, uint32_t mode) SKEIN_MUST_CHECK;

/*
 * skein_file_list - list a directory. Free @out_names with skein_names_deinit.
 *
 * It fails with -SKEIN_ETOOBIG for a directory of more than 2^20 entries.
 */
int skein_file_list(const char *path, struct skein_names *out_names) SKEIN_MUST_CHECK;

/* skein_names_deinit - free the result of skein_file_list. */
void skein_names_deinit(struct skein_names *names);

/*
 * skein_file_lock - take an exclusive advisory lock, held until the file is closed.
 * **Returns** 0; -EWOULDBLOCK if it is held through another open of the file, in any process.
 */
int skein_file_lock(int handle) SKEIN_MUST_CHECK;

/* skein_file_sync_directory - open, fsync and close the directory @path. */
int skein_file_sync_directory(const char *path) SKEIN_MUST_CHECK;

/*
 * ---- whole files and directory trees ----
 *
 * A path of more than 4095 bytes fails with -ENAMETOOLONG.
 */

/*
 * skein_file_load - read a whole file into memory, and append a NUL. Free *@out_data with
 * skein_free.
 * **Returns** 0; -SKEIN_ETOOBIG if the file exceeds @bytes_max; -SKEIN_ENOMEM; or an error of
 * opening or reading.
 */
int skein_file_load(const char *path, size_t bytes_max, void **out_data,
                    size_t *out_bytes) SKEIN_MUST_CHECK;

/*
 * skein_file_store - create or replace a file atomically, even across a crash. Its temporary name
 * begins with PATH.new. Fibers of one shard that store the same @path take turns, and among shards
 * and processes the last to finish wins.
 *
 * The file's name must leave space for ".new". Each running call needs a descriptor, so store
 * many files through skein_for_each.
 *
 * **Returns** 0 once the new file is durable; -SKEIN_ECANCELED, with the old file in place;
 * -SKEIN_ETIMEDOUT, likewise, if the fiber's deadline passes while it waits for its turn; or
 * another error, after which the file is either the old or the new one.
 */
int skein_file_store(const char *path, const void *data, size_t bytes,
                     uint32_t mode) SKEIN_MUST_CHECK;

/* skein_file_make_path - create a directory and its missing parents, and sync each name in @path,
 * new or not, so that it survives a power loss. The sync is skipped where a parent cannot be read
 * or its file system cannot sync directories. A failure may leave some of the directories.
 * **Returns** 0, even if it exists; -ENOTDIR if a file or a dangling link is in the way; or an
 * error of skein_file_mkdir or skein_file_sync_directory. */
int skein_file_make_path(const char *path, uint32_t mode) SKEIN_MUST_CHECK;

/*
 * skein_file_remove_tree - remove a file, or a directory and its contents. Symbolic links are
 * removed, not followed. A failure or a cancellation may leave part of the tree, and so may a power
 * loss until the parent directory is synced.
 *
 * @path must not lead through the tree itself. If it ends in ".", the directory is emptied and the
 * call fails with -EINVAL.
 *
 * **Returns** 0; -ENOENT; -SKEIN_ETOOBIG if a directory has more than 2^20 entries; -EINVAL, with
 * nothing removed, if @path ends in ".."; or an error of skein_file_unlink.
 */
int skein_file_remove_tree(const char *path) SKEIN_MUST_CHECK;

/*
 * skein_file_send - send @bytes of the file @handle, from @offset, to the stream socket @socket. It
 * avoids copying where the kernel can. After any error the socket can only be closed. The range
 * need not be aligned, even if the file was opened with SKEIN_FILE_DIRECT.
 * **Returns** 0; -ENODATA if the file ended early, after sending what it had; -SKEIN_ETIMEDOUT,
 * which can come late by the time that the disk takes to read 512 KiB.
 */
int skein_file_send(int socket, int handle, uint64_t offset, uint64_t bytes,
                    uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
