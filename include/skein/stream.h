/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_STREAM_H
#define SKEIN_STREAM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <sys/uio.h>

#include "skein/error.h"
#include "skein/net.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * One interface for ordered, reliable byte streams: TCP and Unix sockets, an in-memory pipe, and
 * whatever a layer or a program adds. A protocol that is written against it runs over all of them.
 *
 *     struct skein_stream *stream;
 *     rc = skein_stream_connect(&stream, &endpoint, NULL, deadline_ns);
 *     rc = skein_stream_write(stream, "ping\n", 5, deadline_ns);
 *     n = skein_stream_read(stream, reply, sizeof(reply), deadline_ns);
 *     skein_stream_close(stream);
 *
 * A stream belongs to the shard that opened it. One fiber may read while another writes; two reads
 * or two writes must not overlap. Every function runs in a fiber and may suspend, unless it says
 * otherwise. Besides the errors that it names, it returns the transport's (-ECONNRESET, -EPIPE
 * ...), and -SKEIN_ETIMEDOUT or -SKEIN_ECANCELED if it takes a deadline.
 */

struct skein_shard;
struct skein_stream;

/* ---- opening ---- */

/*
 * skein_stream_connect - open a TCP or Unix connection to @endpoint. @options may be NULL.
 * **Returns** 0, or an error of skein_net_connect.
 */
int skein_stream_connect(struct skein_stream **out_stream, const struct skein_endpoint *endpoint,
                         const struct skein_net_options *options,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_stream_from_socket - make a stream of a connected socket, such as the result of
 * skein_socket_accept or skein_dial. The stream owns @handle. Does not suspend and does not fail.
 */
struct skein_stream *skein_stream_from_socket(int handle);

/*
 * skein_stream_pipe - open two connected streams in memory, both on the current shard. Each
 * direction buffers up to @buffer_bytes (0 means 64 KiB), then its writer waits. Does not suspend.
 * **Returns** 0; -SKEIN_ENOMEM if the buffers cannot be allocated.
 */
int skein_stream_pipe(struct skein_stream *out_ends[2], size_t buffer_bytes) SKEIN_MUST_CHECK;

/* ---- reading and writing ---- */

/*
 * skein_stream_read - read 1 to @count bytes; @count is at least 1. No byte is lost by a timeout or
 * a cancellation, so the call can be repeated.
 * **Returns** the number of bytes, or 0 once the peer has shut down and everything was read.
 */
ssize_t skein_stream_read(struct skein_stream *stream, void *data, size_t count,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_stream_read_all - read exactly @count bytes. After an error an unknown part was consumed;
 * use a skein_stream_reader to resume instead.
 * **Returns** 0; -SKEIN_EEOF if the stream ended first.
 */
int skein_stream_read_all(struct skein_stream *stream, void *data, size_t count,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_stream_write - write all @count bytes, waiting while the peer is slow (backpressure). After
 * any error an unknown part was sent, and the stream can only be closed. **Returns** 0.
 */
int skein_stream_write(struct skein_stream *stream, const void *data, size_t count,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_stream_writev - like skein_stream_write, for several pieces. It may modify @iov. */
int skein_stream_writev(struct skein_stream *stream, struct iovec *iov, int iov_count,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_stream_shutdown - end the sending direction: the peer reads what was written and then 0.
 * Reading still works and later writes fail. A write that another fiber is waiting in may fail or
 * go on waiting; cancel that fiber to end it. **Returns** 0.
 */
int skein_stream_shutdown(struct skein_stream *stream, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_stream_copy - write everything from @from to @to, until @from ends. Neither is shut down or
 * closed.
 * **Returns** the number of bytes, or an error of skein_stream_read or skein_stream_write.
 */
int64_t skein_stream_copy(struct skein_stream *to, struct skein_stream *from,
                          uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_stream_close - close and free the stream, also in a cancelled fiber. It never waits for the
 * peer, unless SKEIN_SOCKET_LINGER_S asks for that, or a TLS client has only written (skein/tls.h).
 * No other call on the stream may be in progress. @stream may be NULL.
 */
void skein_stream_close(struct skein_stream *stream);

/* ---- the other end ---- */

/*
 * skein_stream_peer - get the address of the other end.
 * **Returns** 0; -EOPNOTSUPP if the stream has no addresses; -ENOTCONN after a reset.
 */
int skein_stream_peer(struct skein_stream *stream,
                      struct skein_endpoint *out_endpoint) SKEIN_MUST_CHECK;

enum skein_identity_kind {
    SKEIN_IDENTITY_NONE,        /* the transport has not authenticated the peer */
    SKEIN_IDENTITY_USER,        /* a local process; the name is "uid:N" */
    SKEIN_IDENTITY_KEY,         /* an Ed25519 key; the name is the key as text */
    SKEIN_IDENTITY_CERTIFICATE, /* a verified X.509 certificate; the name is its subject */
    SKEIN_IDENTITY_NAME,        /* a token, a password or another handshake; it chose the name */
};

#define SKEIN_IDENTITY_KEY_BYTES 32
#define SKEIN_IDENTITY_NAME_BYTES 256

/* What the transport has proved about the peer. */
struct skein_identity {
    enum skein_identity_kind kind;
    /* KEY: the public key. CERTIFICATE: the SHA-256 of its public key. NAME: zero, or what the hook
     * of skein/token.h needs to find the token. Otherwise zero. */
    uint8_t key[SKEIN_IDENTITY_KEY_BYTES];
    char name[SKEIN_IDENTITY_NAME_BYTES];
};

/* skein_stream_identity - get the peer's authenticated identity. Does not fail. */
void skein_stream_identity(struct skein_stream *stream, struct skein_identity *out_identity);

/* skein_stream_protocol - the application protocol that was negotiated (ALPN), or NULL. The text
 * lives as long as the stream. Does not suspend. */
const char *skein_stream_protocol(struct skein_stream *stream);

/* skein_stream_socket - the socket underneath, borrowed, for options and statistics only. Does not
 * suspend. **Returns** the handle; -EOPNOTSUPP if the stream has no socket of its own. */
int skein_stream_socket(struct skein_stream *stream);

/* ---- implementing a stream ---- */

/* Each entry implements the function of the same name. The last four may be NULL. */
struct skein_stream_ops {
    ssize_t (*read)(struct skein_stream *stream, void *data, size_t count, uint64_t deadline_ns);
    int (*writev)(struct skein_stream *stream, struct iovec *iov, int iov_count,
                  uint64_t deadline_ns);
    int (*shutdown)(struct skein_stream *stream, uint64_t deadline_ns);
    void (*close)(struct skein_stream *stream); /* runs shielded from cancellation */
    int (*peer)(struct skein_stream *stream, struct skein_endpoint *out_endpoint);
    void (*identity)(struct skein_stream *stream, struct skein_identity *out_identity);
    const char *(*protocol)(struct skein_stream *stream);
    int (*socket)(struct skein_stream *stream);
    uint64_t reserved[8];
};

/* An implementation embeds this as its first member. A stream that wraps another owns it. */
struct skein_stream {
    const struct skein_stream_ops *ops;
    struct skein_shard *shard;
};

/* skein_stream_init - bind @stream to @ops and to the current shard. Does not suspend. */
void skein_stream_init(struct skein_stream *stream, const struct skein_stream_ops *ops);

/*
 * ---- buffered reading ----
 *
 * A reader returns complete lines and records. It borrows the stream and the buffer, so it needs no
 * clean-up. No byte is lost by a timeout or a cancellation.
 */

struct skein_stream_reader {
    struct skein_stream *stream;
    char *data;
    size_t bytes_max;
    size_t begin, end; /* data[begin .. end) was received and not yet consumed */
    bool ended;        /* the peer has shut down */
};

/* skein_stream_reader_init - set up a reader. @bytes, at least 1, limits lines and records. Does
 * not suspend. */
void skein_stream_reader_init(struct skein_stream_reader *reader, struct skein_stream *stream,
                              void *buffer, size_t bytes);

/* skein_stream_reader_has - whether the buffer holds unconsumed bytes. Does not suspend. */
bool skein_stream_reader_has(const struct skein_stream_reader *reader);

/*
 * skein_stream_reader_peek - wait until @count bytes are buffered, 1 to the size of the buffer.
 * **Returns** the number of bytes at *@out_data, which stay valid until the next call on the
 * reader. It is less than @count only at the end of the stream.
 */
ssize_t skein_stream_reader_peek(struct skein_stream_reader *reader, size_t count,
                                 const void **out_data, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_stream_reader_skip - consume @count of the bytes last peeked at. Does not suspend. */
void skein_stream_reader_skip(struct skein_stream_reader *reader, size_t count);

/*
 * skein_stream_reader_discard - drop the next @count bytes, whether or not they have arrived. After
 * an error, an unknown part of them is gone.
 * **Returns** 0; -ENODATA if the stream ended first; or an error of skein_stream_read.
 */
int skein_stream_reader_discard(struct skein_stream_reader *reader, uint64_t count,
                                uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_stream_reader_until - consume everything up to and including the next @last.
 * **Returns** the number of bytes at *@out_text, which stay valid until the next call on the
 * reader; 0 at the end of the stream; -ENODATA if the stream ends in an incomplete line, which can
 * still be peeked at; -SKEIN_ETOOBIG if the buffer is full and does not contain @last.
 */
ssize_t skein_stream_reader_until(struct skein_stream_reader *reader, char last,
                                  const char **out_text, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_stream_reader_read - like skein_stream_read. Large reads bypass the buffer. */
ssize_t skein_stream_reader_read(struct skein_stream_reader *reader, void *data, size_t count,
                                 uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_stream_reader_read_all - read exactly @count bytes. *@out_taken, which may be NULL, is the
 * number of bytes stored, also after an error.
 * **Returns** 0; -ENODATA if the stream ended first.
 */
int skein_stream_reader_read_all(struct skein_stream_reader *reader, void *data, size_t count,
                                 size_t *out_taken, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * ---- buffered writing ----
 *
 * A writer joins small pieces into one write. It borrows the stream and the buffer. After an error
 * of the stream, every call returns that error.
 */

struct skein_stream_writer {
    struct skein_stream *stream;
    char *data;
    size_t bytes_max;
    size_t count; /* buffered and not yet sent */
    int failure;
};

/* skein_stream_writer_init - set up a writer. @bytes is at least 1. Does not suspend. */
void skein_stream_writer_init(struct skein_stream_writer *writer, struct skein_stream *stream,
                              void *buffer, size_t bytes);

/* skein_stream_writer_write - append to the buffer. Data that does not fit is sent together with
 * the buffer, without a copy. **Returns** 0. */
int skein_stream_writer_write(struct skein_stream_writer *writer, const void *data, size_t count,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_stream_writer_printf - append formatted text. **Returns** 0; -SKEIN_ETOOBIG if the text and
 * a NUL exceed the buffer, in which case nothing is written and the writer stays usable. */
int skein_stream_writer_printf(struct skein_stream_writer *writer, uint64_t deadline_ns,
                               const char *format, ...) SKEIN_MUST_CHECK
    __attribute__((format(printf, 3, 4)));

/* skein_stream_writer_flush - send what is buffered. **Returns** 0. */
int skein_stream_writer_flush(struct skein_stream_writer *writer,
                              uint64_t deadline_ns) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
