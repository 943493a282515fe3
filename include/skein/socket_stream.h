/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_SOCKET_STREAM_H
#define SKEIN_SOCKET_STREAM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Buffered reading of lines and records, and buffered writing, on a socket handle. skein/stream.h
 * has the same for any kind of stream.
 *
 *     char in[4096], out[4096];
 *     skein_socket_reader_init(&reader, handle, in, sizeof(in));
 *     skein_socket_writer_init(&writer, handle, out, sizeof(out));
 *     while ((n = skein_socket_reader_until(&reader, '\n', &line, deadline_ns)) > 0) {
 *         rc = skein_socket_writer_printf(&writer, deadline_ns, "%zd bytes\n", n);
 *         if (!skein_socket_reader_has(&reader))
 *             rc = skein_socket_writer_flush(&writer, deadline_ns);
 *     }
 *
 * The handle and the buffers are borrowed, and nothing needs to be freed. One fiber may read while
 * another writes.
 *
 * Functions that take a deadline run in a fiber and may suspend. They return the socket's errors:
 * -errno, -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED.
 */

/*
 * ---- reading ----
 *
 * A timeout or cancellation loses no data, so the call can be repeated.
 */

struct skein_socket_reader {
    int handle;
    char *data;
    size_t bytes_max;
    size_t begin, end; /* received and not yet taken: data[begin .. end) */
    bool ended;        /* the peer has shut down */
};

/*
 * skein_socket_reader_init - set up a reader. @bytes, at least 1, limits the length of a line or
 * record.
 */
void skein_socket_reader_init(struct skein_socket_reader *reader, int handle, void *buffer,
                              size_t bytes);

/* skein_socket_reader_has - check whether the buffer holds unread bytes. */
bool skein_socket_reader_has(const struct skein_socket_reader *reader);

/*
 * skein_socket_reader_peek - wait for @count bytes, from 1 to the buffer's size, without consuming
 * them. They are valid until the next call on this reader.
 * **Returns** the number of bytes at *@out_data, which is below @count only at the end of the
 * stream.
 */
ssize_t skein_socket_reader_peek(struct skein_socket_reader *reader, size_t count,
                                 const void **out_data, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_socket_reader_skip - consume @count of the bytes from the last peek. Does not suspend. */
void skein_socket_reader_skip(struct skein_socket_reader *reader, size_t count);

/*
 * skein_socket_reader_until - consume everything up to and including the next byte @last. The text
 * is valid until the next call on this reader.
 * **Returns** the number of bytes at *@out_text; 0 at the end of the stream; -ENODATA if the stream
 * ends without @last (peek shows the rest); -SKEIN_ETOOBIG if the buffer fills without it.
 */
ssize_t skein_socket_reader_until(struct skein_socket_reader *reader, char last,
                                  const char **out_text, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_socket_reader_read - read 1 to @count bytes. A read larger than the buffer bypasses it.
 * **Returns** the number read, or 0 at the end of the stream.
 */
ssize_t skein_socket_reader_read(struct skein_socket_reader *reader, void *data, size_t count,
                                 uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_socket_reader_read_all - read exactly @count bytes. After an error, *@out_taken says how
 * many are in @data; @out_taken may be NULL.
 * **Returns** 0; -ENODATA if the stream ended first.
 */
int skein_socket_reader_read_all(struct skein_socket_reader *reader, void *data, size_t count,
                                 size_t *out_taken, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * ---- writing ----
 *
 * After a socket error the stream is broken, and every later call returns that error.
 */

struct skein_socket_writer {
    int handle;
    char *data;
    size_t bytes_max;
    size_t count; /* written and not yet sent */
    int failure;
};

/* skein_socket_writer_init - set up a writer with a buffer of @bytes, at least 1. */
void skein_socket_writer_init(struct skein_socket_writer *writer, int handle, void *buffer,
                              size_t bytes);

/*
 * skein_socket_writer_write - append to the buffer. Data that does not fit is sent together with
 * the buffer, without copying.
 * **Returns** 0, or the socket's error.
 */
int skein_socket_writer_write(struct skein_socket_writer *writer, const void *data, size_t count,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_socket_writer_printf - append formatted text.
 * **Returns** 0; the socket's error; -SKEIN_ETOOBIG if the text and a NUL exceed the buffer, in
 * which case nothing is written and the stream stays usable.
 */
int skein_socket_writer_printf(struct skein_socket_writer *writer, uint64_t deadline_ns,
                               const char *format, ...) SKEIN_MUST_CHECK
    __attribute__((format(printf, 3, 4)));

/* skein_socket_writer_flush - send the buffered bytes. */
int skein_socket_writer_flush(struct skein_socket_writer *writer,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
