/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_FILE_STREAM_H
#define SKEIN_FILE_STREAM_H

#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Sequential file I/O with read-ahead and write-behind.
 *
 * Each reader or writer has block_count blocks, and keeps up to that many operations in flight. A
 * writer that outruns the disk waits for a free block (backpressure), and a reader stops reading
 * ahead when its blocks are full. Blocks are aligned to 4096 in memory and in the file, so both
 * work with SKEIN_FILE_DIRECT. Blocks reach the disk in any order, so an error or a crash can leave
 * gaps in the data that was written after the last successful flush.
 *
 * On a pipe, socket or terminal, and for a writer on an O_APPEND descriptor, one operation is in
 * flight at a time, and `offset` and SKEIN_FILE_DIRECT are ignored. A reader of a pipe, socket or
 * terminal reads only when it is asked for bytes that it lacks, and returns what has arrived.
 *
 * The handle is borrowed and must stay open until the stream is closed. One fiber uses a stream, on
 * the shard that opened it. Unless noted otherwise, every function may suspend.
 *
 * A stream neither uses nor moves the descriptor's position. A reader stays at the end once it has
 * reached it, so open a new one to follow a growing file. Writing to a closed pipe may raise
 * SIGPIPE.
 */

struct skein_file_stream_options {
    uint64_t offset;      /* the starting offset in the file */
    uint32_t block_bytes; /* a multiple of 4096, up to 16 MiB; 0: 128 KiB */
    uint32_t block_count; /* 2 to 64; 0: 4 */
    /* For writers: SKEIN_FILE_DSYNC makes each block durable as it is written, and
     * SKEIN_FILE_DIRECT says that the file was opened for direct I/O. */
    uint32_t flags;
    uint64_t reserved[4];
};

#define SKEIN_FILE_STREAM_OPTIONS_INIT SKEIN_ZEROED

/* ---- reading ---- */

struct skein_file_reader;

/*
 * skein_file_reader_open - create a reader and start reading ahead. @options may be NULL. Does not
 * suspend.
 */
struct skein_file_reader *skein_file_reader_open(int handle,
                                                 const struct skein_file_stream_options *options);

/* skein_file_reader_close - wait for the reads in flight, and free the reader. */
void skein_file_reader_close(struct skein_file_reader *reader);

/*
 * skein_file_reader_peek - get the next bytes without consuming them. They are valid until the next
 * call on this reader.
 * **Returns** the number of bytes at *@out_data; 0 at the end of the file; the -errno of a failed
 * read, from then on; -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED, which lose no data.
 */
ssize_t skein_file_reader_peek(struct skein_file_reader *reader, const void **out_data,
                               uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_file_reader_skip - consume @count of the bytes from the last peek. Does not suspend. */
void skein_file_reader_skip(struct skein_file_reader *reader, size_t count);

/*
 * skein_file_reader_read - copy and consume 1 to @count bytes.
 * **Returns** the same as skein_file_reader_peek.
 */
ssize_t skein_file_reader_read(struct skein_file_reader *reader, void *data, size_t count,
                               uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* ---- writing ---- */

struct skein_file_writer;

/*
 * skein_file_writer_open - create a writer. @options may be NULL. With SKEIN_FILE_DIRECT, the
 * offset must be a multiple of 4096. Does not suspend.
 */
struct skein_file_writer *skein_file_writer_open(int handle,
                                                 const struct skein_file_stream_options *options);

/*
 * skein_file_writer_write - buffer all @count bytes, waiting for free blocks.
 * **Returns** 0; the error of an earlier write (-ENOSPC, -EIO ...), which ends all writing and is
 * returned from then on; -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED after accepting *@out_taken bytes.
 * @out_taken may be NULL.
 */
int skein_file_writer_write(struct skein_file_writer *writer, const void *data, size_t count,
                            size_t *out_taken, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_file_writer_flush - wait until all buffered data is written. It is durable only with
 * SKEIN_FILE_DSYNC or after skein_file_sync. With SKEIN_FILE_DIRECT, a last block whose size is
 * no multiple of 4096 goes through the page cache.
 */
int skein_file_writer_flush(struct skein_file_writer *writer) SKEIN_MUST_CHECK;

/*
 * skein_file_writer_close - flush and free the writer, also in a cancelled fiber.
 * **Returns** 0 if every byte was written, or else the first error.
 */
int skein_file_writer_close(struct skein_file_writer *writer) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
